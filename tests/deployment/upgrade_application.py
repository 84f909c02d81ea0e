"""Steps that upgrade a host that has a task of release 0.1.0, and a build, shared data and an image of 0.6.0."""

import shutil

import images
import operations
import upgrade
from hosts import PROJECT, wait_for

RELEASES = "0.1.0", "0.6.0"
SERVICES = "notes", "counter"
HOST_CONFIG = "aurora host config --all --json"

JOBS = """
def job(name, cmdline, **more):
  task = Task(processes=[Process(name=name, cmdline=cmdline)], resources=Resources(cpu=0.1, ram=128*MB, disk=16*MB))
  return Job(cluster='local', role='shop', environment='prod', name=name, task=task, **more)

jobs = [job('old', 'exec gunicorn -b :{{thermos.ports[http]}} wsgiref.simple_server:demo_app', service=True),
        job('migrate', 'exec psql -h /nonexistent')]
"""


def app(cluster, script):
    return cluster.hosts[0].run(f"cd app; {script}", "shop")


def create(host, name):
    host.run(f"aurora job create local/shop/prod/{name} /opt/jobs.aurora", "shop")


def served(cluster):
    """The page, the ID of its build, and the counter in the image's data."""
    return wait_for("the services", lambda: app(cluster, "curl -fsS localhost:8000/{page,id} localhost:8090").split())


def running(cluster):
    """The tasks, the processes of the oldest, and what the services respond."""
    [host] = cluster.hosts
    [task] = wait_for("the oldest job", lambda: cluster.tasks("old", "RUNNING")).values()
    port = task["assignedTask"]["assignedPorts"]["http"]
    wait_for("gunicorn", lambda: "Hello world" in host.run(f"curl -sS localhost:{port}"))
    tasks = [set(cluster.tasks(job, "RUNNING")) for job in ("old", *SERVICES)]
    return tasks, host.run("pgrep gunicorn"), served(cluster)


def check_shared_data(cluster):
    """The cron job reads every start of the service, and a temporary task reads what the cron job wrote."""
    finished = set(cluster.tasks("count", "FINISHED"))
    app(cluster, "aurora cron start count")
    wait_for("the cron job", lambda: set(cluster.tasks("count", "FINISHED")) - finished)
    assert app(cluster, "aurora run notes -- tail -n 1 '{{data[rows]}}/counts'") == str(cluster.starts)


def open_installation_of_the_first_release_runs_a_job(cluster):
    cluster.registry = images.start_registry(cluster.network, ["scratch"])
    host = cluster.network.add_host("one")
    host.add_disk("/var/lib/aurora")
    upgrade.add_packages(host, *RELEASES)
    host.write("/opt/jobs.aurora", JOBS)
    shutil.copy(PROJECT / "tests/deployment/jobs/notes.aurora", host.path("/srv"))
    host.boot()
    upgrade.install(host, "0.1.0")
    host.run(f"useradd --create-home shop; rm /var/lib/aurora/scheduler/protected; {upgrade.INITIALIZE}")
    cluster.wait_for_members()
    create(host, "old")
    wait_for("the job", lambda: cluster.tasks("old", "RUNNING"))


def later_release_adds_markers_and_runs_the_application(cluster):
    [host] = cluster.hosts
    upgrade.move_on(cluster, "0.6.0")
    host.run("cd /etc/aurora; ls unprotected public-reads unrotated-task-logs open-task-ports host-networks")
    host.set_flags("agent", "local", images.use_mirror(host, cluster.registry).replace(" ", "\n"))
    host.run("systemctl restart aurora-agent")
    cluster.wait_for_members()
    host.run("mkdir app; cd app; cp /srv/notes.aurora .; echo first > page; aurora deploy --yes", "shop")
    cluster.starts = 1
    assert host.run("curl -fsS localhost:8090/count") == "1"
    host.run("aurora backup save old.backup")
    cluster.running, cluster.configuration = running(cluster), host.attempt(HOST_CONFIG).stdout


def upgrade_is_refused_while_the_daemons_run(cluster):
    [host] = cluster.hosts
    state = "dpkg-query -W -f '${Status} ${Version}\n' 'aurora*'; aurora --version; ls /etc/aurora"
    before = host.run(state)
    result = host.attempt("apt install /srv/packages/current/*.deb 2>&1")
    assert result.returncode != 0 and "sudo systemctl stop aurora-scheduler aurora-agent" in result.stdout, result
    assert host.run(state) == before
    host.run("apt-get check; dpkg --verify aurora-tools aurora-scheduler aurora-executor")
    cluster.wait_for_members()
    assert running(cluster) == cluster.running


def upgrade_closes_the_installation_and_keeps_the_tasks(cluster):
    [host] = cluster.hosts
    output = upgrade.upgrade_directly(cluster)
    closed = "protected_mode", "public_reads", "allow_public_networks", "close_task_ports", "private_image_networks"
    upgrade.check_closed(output, *closed)
    operations.anonymous_changes_are_rejected(cluster)
    assert cluster.request(host, "/state")[0] == 403
    assert "-rotate_task_logs=false" in host.run("aurora host config")
    upgrade.check_fields_remain(cluster.configuration, host.run(HOST_CONFIG))
    upgrade.raise_level(cluster)
    assert running(cluster) == cluster.running
    assert host.run("aurora task exec local/shop/prod/old/0 -- id -un", "shop") == "shop"
    assert "GET /page" in app(cluster, "aurora logs notes 2>&1")
    wait_for("a healthy cluster", lambda: host.run("aurora doctor"))


def services_restart_with_their_build_and_data(cluster):
    for job in SERVICES:
        app(cluster, f"aurora stop {job}; aurora start {job}")
    cluster.starts += 1
    assert served(cluster) == cluster.running[-1]
    check_shared_data(cluster)


def events_have_their_causes_after_a_restart(cluster):
    [host] = cluster.hosts
    create(host, "migrate")
    wait_for("the failure", lambda: cluster.tasks("migrate", "FAILED"))
    host.run("systemctl restart aurora-scheduler")
    [task] = cluster.tasks("migrate", "FAILED").values()
    created, failed = task["taskEvents"][0], task["taskEvents"][-1]
    assert (created["cause"], created["actor"]) == ("CREATE_JOB", "shop"), created
    assert (failed["cause"], failed["exitStatus"]) == ("AGENT_REPORT", 2), failed


def deploy_moves_the_jobs_once_the_file_states_their_isolation(cluster):
    _, build, count = served(cluster)
    result = cluster.hosts[0].attempt("cd app; echo second > page; aurora deploy --yes", "shop")
    assert result.returncode != 0 and "isolate" in result.stderr, result
    choices = "isolate=True, clean_workdir=True"
    app(cluster, f"""sed -Ei "s/name='(notes|count)',/& {choices},/" notes.aurora; aurora deploy --yes""")
    cluster.starts += 1
    page, new_build, new_count = served(cluster)
    assert (page, new_count) == ("second", count) and new_build != build
    check_shared_data(cluster)


def version_of_the_old_release_is_reverted_to(cluster):
    cluster.hosts[0].run("aurora backup save latest.backup")
    app(cluster, "aurora revert notes")
    cluster.starts += 1
    assert served(cluster)[::2] == ["first", "1"]
    check_shared_data(cluster)


def backups_of_both_releases_are_restored(cluster):
    [host] = cluster.hosts
    for file, page in ("latest.backup", "second"), ("old.backup", "first"):
        host.run(f"aurora backup restore --yes {file}")
        wait_for(f"the page of {file}", lambda page=page: served(cluster)[::2] == [page, "1"])
