"""Steps that deploy the application on three hosts and operate it."""

import json

from hosts import documented, wait_for
from setup import STATE

JOBS = "/opt/shop/shop.aurora"
DAEMONS = ["aurora-scheduler", "aurora-agent"]


def deploy_application(cluster):
    cluster.client(f"aurora job create local/dba/prod/db {JOBS}", "dba")
    cluster.client(f"aurora job create local/shop/prod/web {JOBS}", "shop")
    cluster.client(f"aurora cron schedule local/shop/prod/report {JOBS}", "shop")
    cluster.wait_until_serving()
    for program, user in ("postgres", "dba"), ("gunicorn", "shop"):
        assert cluster.hosts[2].run(f"ps -o user= -C {program} | sort -u") == user
    assert "Listening at" in cluster.client("aurora task logs local/shop/prod/web/0 2>&1", "shop")
    assert cluster.client("aurora task exec local/dba/prod/db/0 -- id -un", "dba") == "dba"


def anonymous_changes_are_rejected(cluster):
    status, text = cluster.request(cluster.leader(), "/apibeta/snapshot", "{}")
    assert status == 401 or "AUTH_FAILED" in text, (status, text)


def users_cannot_kill_other_roles(cluster):
    with cluster.undisturbed():
        cluster.client("! aurora job killall --no-batching local/dba/prod/db", "shop")


def audit_log_survives_logrotate(cluster):
    script = "logrotate --force /etc/logrotate.d/aurora-*; cat /var/log/aurora/audit*.log"
    records = [json.loads(line) for host in cluster.hosts for line in host.run(script).splitlines()]
    calls = {(record.get("user"), record["method"], record["result"]) for record in records}
    assert {("dba", "createJob", "OK"), ("shop", "killTasks", "AUTH_FAILED")} <= calls, calls


def cron_job_runs_on_schedule(cluster):
    reports = len(cluster.select("reports"))
    wait_for("a new report", lambda: len(cluster.select("reports")) > reports)


def monit_restarts_hung_daemons(cluster):
    host = cluster.follower()
    for port in 8081, 1338:
        # monit uses plain HTTP, and would accept a redirect.
        assert host.run(f"curl -s http://localhost:{port}/health") == "OK"
    for daemon in DAEMONS:
        # A response time shows that monit has found the process and requested /health.
        probe = f"monit -B status {daemon} | grep 'port response time.* ms'"
        wait_for("monit's health check", lambda probe=probe: host.run(probe))
    assert "process is not running" not in host.run("cat /var/log/monit.log")
    hung = {daemon: host.main_pid(daemon) for daemon in DAEMONS}
    with cluster.undisturbed():
        host.run("kill -STOP " + " ".join(map(str, hung.values())))
        wait_for("new daemons", lambda: all(host.main_pid(daemon) not in (0, hung[daemon]) for daemon in DAEMONS))
    for daemon in DAEMONS:
        assert f"'{daemon}' trying to restart" in host.run("cat /var/log/monit.log")


def leader_is_killed(cluster):
    leader = cluster.leader()
    pid = leader.main_pid("aurora-scheduler")
    with cluster.undisturbed():
        leader.run(f"kill -KILL {pid}")
        wait_for("a restart", lambda: leader.main_pid("aurora-scheduler") not in (0, pid))
    cluster.client("aurora cron start local/shop/prod/report", "shop")


def events_keep_their_actor_after_the_failover(cluster):
    for task in cluster.tasks("web", "RUNNING").values():
        created, running = task["taskEvents"][0], task["taskEvents"][-1]
        assert (created["cause"], created["actor"], running["cause"]) == ("CREATE_JOB", "shop", "AGENT_REPORT"), task
    # If monit has noticed the kill too, it restarts the former leader once more.
    wait_for("the level", lambda: "feature level" in cluster.follower().run("sudo aurora-log raise-level"))


def database_host_reboots(cluster):
    host = cluster.hosts[2]
    [task] = cluster.tasks("db", "RUNNING")
    host.shut_down()
    # Only the agent reports KILLED. After a timeout the task would be LOST.
    assert task in cluster.tasks("db", "KILLED")
    assert host.address not in dict(cluster.web_endpoints())
    # The task's final process needed both mounts and the network to write this.
    assert host.path("/disks/archive/shutdown").read_text().endswith("shut down\nOK\n")
    host.boot()
    cluster.wait_for_members()
    cluster.wait_until_serving()


def packages_are_upgraded(cluster):
    with cluster.undisturbed():
        for host in cluster.hosts:
            host.run("sudo apt install /srv/packages/next/*.deb")
            cluster.wait_for_members()
            for daemon in DAEMONS:
                assert host.run(f"/proc/{host.main_pid(daemon)}/exe --version").split()[1] == "99.0.0"


def replace_scheduler_disks(cluster):
    for host in cluster.hosts:
        host.run(f"systemctl stop monit; systemctl stop aurora-scheduler; mv {STATE} /root/old-disk")
    for host in cluster.hosts:
        host.run(f"install -d -o aurora -g aurora -m 0750 {STATE} {STATE}/backups; cp -p old-disk/*.key {STATE}")
        host.run(documented("packaging/manual/backup.md", "aurora-log initialize"))
        host.run("systemctl start --no-block aurora-scheduler monit")
    cluster.wait_for_members()
    assert not cluster.services()


def backup_is_restored_onto_new_disks(cluster):
    with cluster.undisturbed():
        leader = cluster.leader()
        leader.run("aurora_admin scheduler_backup_now local")
        backup = max(leader.path(f"{STATE}/backups").glob("scheduler-backup-*"))
        contents = backup.read_bytes()
        replace_scheduler_disks(cluster)
        leader = cluster.leader()
        leader.path(f"{STATE}/backups/{backup.name}").write_bytes(contents)
        leader.run(f"aurora_admin scheduler_restore --yes local {backup.name}")
