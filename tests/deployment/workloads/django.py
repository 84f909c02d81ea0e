"""A Django project goes from its source directory to production, on a small host."""

import os
import statistics
import time

from hosts import wait_for, wait_for_switch
from load import load

from . import user

# Linux leaves about 960 MB of 1 GB, and the agent offers half of so little.
SMALL_HOST = "-resources=cpus:1;mem:480"
EDITS = int(os.environ.get("AURORA_EDITS", 5 if os.environ.get("AURORA_LONG") == "1" else 1))
TARGET_SECS = 15


def two_commands_deploy_the_project(cluster):
    user.install(cluster, "django", ["postgres:17"], SMALL_HOST)
    user.serve_packages(cluster, "django")
    user.run(cluster, "openssl rand -hex 16 | aurora secret set db")
    output = user.deploy(cluster)
    assert "Building" in output and "Successfully installed" in output and "local/shop/prod/web" in output, output
    assert user.index_log(cluster).count("GET /gunicorn") == 1, "the jobs did not share one build"
    assert user.get(cluster) == "Version 1"
    assert len(user.running(cluster, "db", "web", "worker")) == 4


def edit_needs_no_build_and_fails_no_request(cluster):
    database, downloads, durations = user.running(cluster, "db"), user.index_log(cluster), []
    with load(cluster, is_local=True):
        for version in range(2, EDITS + 2):
            user.edit(cluster, "cms/urls.py", f"Version {version - 1}", f"Version {version}")
            started = time.monotonic()
            output = user.deploy(cluster)
            durations.append(time.monotonic() - started)
            assert "Building" not in output, output
            wait_for_switch(lambda: {user.get(cluster) for _ in range(4)}, {f"Version {version}"})
    listing = ", ".join(f"{it:.1f}" for it in durations)
    print(f"# deploy of an edit: median {statistics.median(durations):.1f} s of {listing}; target {TARGET_SECS} s")
    assert user.index_log(cluster) == downloads and user.running(cluster, "db") == database
    assert len(cluster.tasks("migrate", "FINISHED")) == EDITS + 1
    assert set(user.get_json(cluster, "/orders")) == cluster.orders


def worker_ships_an_order(cluster):
    user.run(cluster, "curl -fsS -d hat localhost:8000/orders")
    cluster.orders.add("hat")
    wait_for("the worker", lambda: user.get_json(cluster, "/orders")["hat"])


def failing_build_changes_nothing(cluster):
    def state():
        versions = user.run(cluster, "for job in migrate web worker; do aurora job versions --json $job; done")
        return versions, user.running(cluster, "db", "web", "worker"), set(cluster.tasks("migrate", "FINISHED"))

    before = state()
    user.edit(cluster, "requirements.txt", "celery", "misspelled")
    with load(cluster, is_local=True):
        result = user.attempt(cluster, "aurora deploy 2>&1")
    assert result.returncode != 0 and "No matching distribution found for misspelled" in result.stdout, result
    assert state() == before
    user.edit(cluster, "requirements.txt", "misspelled", "celery")
    assert "Building" not in user.deploy(cluster)
    assert state()[1] == before[1]


def run_gives_a_console(cluster):
    script = "print(Order.objects.count()); raise SystemExit(7)"
    result = user.attempt(cluster, f"aurora run migrate -- .venv/bin/python manage.py shell -v 0 -c '{script}'")
    assert (result.returncode, result.stdout) == (7, f"{len(cluster.orders)}\n"), result
    user.run(cluster, "cd; head -c 300000 /dev/urandom > sent; aurora run web -- cat < sent > echoed; cmp sent echoed")


STEPS = [
    two_commands_deploy_the_project,
    edit_needs_no_build_and_fails_no_request,
    worker_ships_an_order,
    failing_build_changes_nothing,
    run_gives_a_console,
]
