"""Wagtail with Celery, Redis and PostgreSQL, in two roles."""

from hosts import wait_for
from load import load

from . import user

SET_SECRETS = "for name in db redis key; do openssl rand -hex 32 | aurora secret set {} $name; done"
CELERY = "aurora run worker -- .venv/bin/celery -A cms"


def can_log_in(cluster, port):
    curl = f"curl -fsS -b cookies -c cookies -o /dev/null localhost:{port}/admin/login/"
    form = "-d username=editor -d password=words -d csrfmiddlewaretoken=$(awk '/csrftoken/ {print $7}' cookies)"
    return user.run(cluster, f"rm -f cookies; {curl}; {curl} {form} -w '%{{http_code}}'") == "302"


def pip_builds_the_site(cluster):
    user.install(cluster, "wagtail", ["postgres:17", "redis:7"])
    user.serve_packages(cluster, "wagtail")
    user.run(cluster, SET_SECRETS.format(""))
    assert "Successfully installed" in user.deploy(cluster)
    assert "Welcome to your new Wagtail site" in user.get(cluster)


def run_creates_a_superuser(cluster):
    # `script` provides the terminal that the password prompt needs. Input before a prompt would be discarded.
    command = "aurora run web -- .venv/bin/django-admin createsuperuser --username editor --email editor@example.test"
    answer = "for prompt in Password: again; do until grep -qs $prompt screen; do sleep 0.2; done; echo words; done"
    user.run(cluster, f"timeout 120 sh -c '{answer}' | script -qefc '{command}' screen")
    assert can_log_in(cluster, 8000)


def minute_of_celery_work_survives_a_deploy(cluster):
    workers = user.running(cluster, "worker")
    work = user.run(cluster, f"{CELERY} call cms.celery.export --args '[60]'")
    wait_for("the work to start", lambda: "export started" in user.run(cluster, "aurora logs worker 2>&1"))
    user.edit(cluster, "cms/settings.py", "Version 1", "Version 2")
    # The worker goes first, so that most of the minute remains when it is told to stop.
    user.deploy(cluster, "worker")
    assert not workers & user.running(cluster, "worker")
    assert user.run(cluster, f"timeout 45 {CELERY} result {work}") == "exported"
    with load(cluster, has_orders=False, is_local=True):
        assert "Building" not in user.deploy(cluster)


def staging_runs_beside_prod(cluster):
    services = "db", "redis", "web", "worker"
    prod, [host] = user.running(cluster, *services), cluster.hosts
    role, option = "shop-staging", "--environment staging"
    host.run(f"useradd --create-home {role}")
    host.run(f"cp -r {user.EXAMPLES}/wagtail app; {SET_SECRETS.format(option)}", role)
    assert f"local/{role}/staging/web" in host.run(f"cd app; aurora deploy {option} 2>&1", role)
    both = user.running(cluster, *services)
    assert prod < both and len(both) == 2 * len(prod)
    assert host.attempt("aurora task exec local/shop/prod/web/0 -- true", role).returncode != 0
    assert can_log_in(cluster, 8000) and not can_log_in(cluster, 8001)


STEPS = [
    pip_builds_the_site,
    run_creates_a_superuser,
    minute_of_celery_work_survives_a_deploy,
    staging_runs_beside_prod,
]
