"""Steps on a server that was installed from the packages of release 0.1.0."""

import json
import shutil

from hosts import RELEASES, documented, wait_for

OLD_PACKAGES = sorted(RELEASES.glob("8173d58/*.deb"))

JOBS = """
def job(name, cmdline, **more):
  task = Task(processes=[Process(name=name, cmdline=cmdline)], resources=Resources(cpu=0.1, ram=128*MB, disk=16*MB))
  return Job(cluster='local', role='shop', environment='prod', name=name, task=task, **more)

jobs = [job(name, 'exec gunicorn -b :{{thermos.ports[http]}} wsgiref.simple_server:demo_app', service=True)
        for name in ('old', 'new')]
jobs += [job('migrate', 'exec psql -h /nonexistent')]
"""


def create(host, name):
    host.run(f"aurora job create local/shop/prod/{name} /opt/jobs.aurora", "shop")


def level(host):
    return json.loads(host.run("aurora-log status --peer=localhost:8083 --json"))["feature_level"]


def add_old_packages(host, packages):
    host.path("/srv/packages/old").mkdir()
    for package in packages:
        shutil.copy(package, host.path("/srv/packages/old"))


def install(cluster, release):
    """Replaces the packages of the only host with those in /srv/packages/RELEASE."""
    [host] = cluster.hosts
    before = host.run("aurora-scheduler --version")
    host.run(f"apt install --allow-downgrades /srv/packages/{release}/*.deb")
    cluster.wait_for_members()
    assert host.run("aurora-scheduler --version") != before


def serving(cluster, name):
    """Waits until the job responds. Returns its task IDs."""
    [host] = cluster.hosts
    tasks = wait_for(name, lambda: cluster.tasks(name, "RUNNING"))
    for task in tasks.values():
        port = task["assignedTask"]["assignedPorts"]["http"]
        wait_for("gunicorn", lambda port=port: "Hello world" in host.run(f"curl -sS localhost:{port}"))
    return set(tasks)


def replace_packages(cluster, release, *jobs):
    """Installs other packages, and checks that the jobs keep their tasks and processes."""
    [host] = cluster.hosts

    def state():
        return [serving(cluster, job) for job in jobs], host.run("pgrep gunicorn")

    before = state()
    install(cluster, release)
    assert state() == before


def install_old_release(cluster):
    host = cluster.network.add_host("one")
    add_old_packages(host, OLD_PACKAGES)
    host.write("/opt/jobs.aurora", JOBS)
    host.boot()
    host.run("useradd --create-home shop; apt install /srv/packages/old/*.deb")
    host.run("aurora-log initialize --path=/var/lib/aurora/scheduler/db; systemctl restart aurora-scheduler")
    cluster.wait_for_members()
    create(host, "old")


def upgrade_is_rolled_back(cluster):
    [host] = cluster.hosts
    replace_packages(cluster, "current", "old")
    create(host, "new")
    assert level(host) == 1
    replace_packages(cluster, "old", "old", "new")
    assert host.run("aurora-scheduler --version").endswith("0.1.0")


def level_is_raised_after_the_upgrade(cluster):
    [host] = cluster.hosts
    replace_packages(cluster, "current", "old", "new")
    host.run(documented("packaging/manual/upgrade.md", "raise-level"))
    assert level(host) > 1
    assert host.run("aurora task exec local/shop/prod/old/0 -- id -un", "shop") == "shop"
    create(host, "migrate")
    wait_for("the failure", lambda: cluster.tasks("migrate", "FAILED"))
    host.run("systemctl restart aurora-scheduler")
    [task] = cluster.tasks("migrate", "FAILED").values()
    created, failed = task["taskEvents"][0], task["taskEvents"][-1]
    assert (created["cause"], created["actor"]) == ("CREATE_JOB", "shop"), created
    assert (failed["cause"], failed["exitStatus"]) == ("AGENT_REPORT", 2), failed
