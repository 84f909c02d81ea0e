"""Steps that upgrade a host from release 0.6.0 while it runs a build, shared data and an image, and roll it back."""

import re
import shutil

import images
from hosts import PROJECT, RELEASES, documented, wait_for
from upgrade import add_old_packages, install, level
from upgrade_cluster import LEVEL

OLD_PACKAGES = sorted(RELEASES.glob("7180edc/*.deb"))
OLD_LEVEL = 6
# The client of the old release, as on a laptop or a backup host that is upgraded later.
OLD_CLIENT = "/opt/old/aurora"
SERVICES = "notes", "counter"


def app(cluster, script):
    return cluster.hosts[0].run(f"cd app; {script}", "shop")


def served(cluster):
    """The page, the ID of its build, and the counter in the image's data."""
    return wait_for("the services", lambda: app(cluster, "curl -fsS localhost:8000/{page,id} localhost:8090").split())


def tasks(cluster):
    return [set(cluster.tasks(job, "RUNNING")) for job in SERVICES]


def check_fields_remain(old, new):
    """Compares the JSON output of two releases."""
    old_fields, new_fields = (set(re.findall(r'"(\w+)":', it)) for it in (old, new))
    assert old_fields and old_fields <= new_fields, (old, new)


def check_shared_data(cluster, client="aurora"):
    """The cron job reads every start of the service, and a temporary task reads what the cron job wrote."""
    finished = set(cluster.tasks("count", "FINISHED"))
    app(cluster, f"{client} cron start count")
    wait_for("the cron job", lambda: set(cluster.tasks("count", "FINISHED")) - finished)
    assert app(cluster, f"{client} run notes -- tail -n 1 '{{{{data[rows]}}}}/counts'") == str(cluster.starts)


def restart_services(cluster, client="aurora"):
    """They must find their build and their data again."""
    before = served(cluster)
    for job in SERVICES:
        app(cluster, f"{client} stop {job}; {client} start {job}")
    cluster.starts += 1
    assert served(cluster) == before
    check_shared_data(cluster, client)


def deploy_page(cluster, text, client="aurora"):
    _, build, count = served(cluster)
    app(cluster, f"echo {text} > page; {client} deploy --yes")
    cluster.starts += 1
    page, new_build, new_count = served(cluster)
    assert (page, new_count) == (text, count) and new_build != build


def replace_packages(cluster, release):
    before = tasks(cluster), served(cluster)
    install(cluster, release)
    assert (tasks(cluster), served(cluster)) == before


def old_release_runs_the_application(cluster):
    registry = images.start_registry(cluster.network, ["scratch"])
    host = cluster.network.add_host("one")
    host.add_disk("/var/lib/aurora")
    add_old_packages(host, OLD_PACKAGES)
    shutil.copy(PROJECT / "tests/deployment/jobs/notes.aurora", host.path("/srv"))
    host.boot()
    host.run("apt install /srv/packages/old/*.deb; useradd --create-home shop")
    host.run(f"install -D /usr/bin/aurora {OLD_CLIENT}")
    host.set_flags("agent", "local", images.use_mirror(host, registry).replace(" ", "\n"))
    host.run("aurora-log initialize --path=/var/lib/aurora/scheduler/db")
    host.run("systemctl restart aurora-scheduler aurora-agent")
    cluster.wait_for_members()
    host.run("mkdir app; cd app; cp /srv/notes.aurora .; echo first > page; aurora deploy --yes", "shop")
    cluster.starts = 1
    assert host.run("curl -fsS localhost:8090/count") == "1"
    check_shared_data(cluster)
    host.run("aurora backup save old.backup")


def upgrade_changes_no_job(cluster):
    replace_packages(cluster, "current")
    before = tasks(cluster)
    app(cluster, f"aurora deploy --yes; {OLD_CLIENT} deploy --yes")
    assert tasks(cluster) == before
    assert level(cluster.hosts[0]) == OLD_LEVEL
    old, new = (cluster.hosts[0].run(f"{it} host config --all --json") for it in (OLD_CLIENT, "aurora"))
    check_fields_remain(old, new)
    check_shared_data(cluster)
    restart_services(cluster)
    deploy_page(cluster, "second")


def old_release_takes_over_again(cluster):
    [host] = cluster.hosts
    # Until the level rises, backups must suit the old schedulers.
    assert " 0 task(s)" not in host.run(f"{OLD_CLIENT} backup save new.backup")
    replace_packages(cluster, "old")
    restart_services(cluster)


def old_client_works_after_the_level_has_risen(cluster):
    [host] = cluster.hosts
    replace_packages(cluster, "current")
    host.run(documented("packaging/manual/upgrade.md", "raise-level"))
    assert level(host) == LEVEL > OLD_LEVEL
    deploy_page(cluster, "third", OLD_CLIENT)
    restart_services(cluster, OLD_CLIENT)
    assert "GET /page" in app(cluster, f"{OLD_CLIENT} logs notes 2>&1")
    app(cluster, f"{OLD_CLIENT} status; {OLD_CLIENT} data list")
    wait_for("a healthy cluster", lambda: host.run(f"aurora doctor; {OLD_CLIENT} doctor"))


def backups_of_the_old_client_are_restored(cluster):
    [host] = cluster.hosts
    host.run(f"{OLD_CLIENT} backup save latest.backup")
    for file, page in ("old.backup", "first"), ("latest.backup", "third"):
        host.run(f"aurora backup restore --yes {file}")
        wait_for(f"the page of {file}", lambda page=page: served(cluster)[::2] == [page, "1"])
