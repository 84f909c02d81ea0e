"""Steps that inject each kind of problem into three hosts with TLS, and see it appear and clear."""

import contextlib
import json
import shutil

import setup
from hosts import PROJECT, wait_for
from monitors import Monitors

DEPLOY = "aurora deploy faults.aurora"
REPORT = "shop/prod/report"


def everywhere(cluster, script, user=None):
    for host in cluster.hosts:
        host.run(script, user)


@contextlib.contextmanager
def problems(cluster, *expected):
    """Waits for the problems, runs the block that remedies them, and waits until they have cleared."""
    cluster.monitors.expect(cluster.scraped, expected, are_present=True)
    yield
    cluster.monitors.expect(cluster.scraped, expected, are_present=False)


def other_follower(cluster):
    leader = cluster.leader()
    return next(host for host in cluster.hosts if host not in (leader, cluster.scraped))


def healthy_cluster_has_no_problems(cluster):
    cluster.monitors = monitors = Monitors(cluster)
    for host in cluster.hosts:
        flags = f"-notify_url={monitors.url}/cluster -cron_catch_up_window=10secs"
        host.append("/etc/default/aurora-scheduler", f'EXTRA_SCHEDULER_ARGS="$EXTRA_SCHEDULER_ARGS {flags}"\n')
        shutil.copy(PROJECT / "tests/deployment/jobs/faults.aurora", host.path("/srv"))
        host.run("mkdir /srv/faults")
        host.run("cp /srv/faults.aurora .", "shop")
    setup.enable_tls_and_authentication(cluster)
    # A follower: one target must suffice.
    cluster.scraped = host = cluster.follower()
    monitors.start_prometheus(host)
    host.run(f"echo {monitors.url}/job | aurora secret set local/shop/prod/chat; {DEPLOY}", "shop")
    host.run("aurora cron start local/shop/prod/report", "shop")
    host.run("aurora_admin scheduler_backup_now local")
    wait_for("a healthy cluster", lambda: monitors.doctor(host) == [])


def every_dashboard_query_returns_data(cluster):
    dashboard = json.loads(cluster.scraped.path("/usr/share/aurora/grafana/aurora.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    assert len(queries) > 20
    for query in queries:
        wait_for(query, lambda query=query: any(it["value"][1] != "NaN" for it in cluster.monitors.query(query)))


def failing_jobs_and_hosts_are_reported(cluster):
    """Independent problems are injected together, because each takes up to a minute to appear or clear."""
    client, host = cluster.scraped, other_follower(cluster)
    everywhere(cluster, "touch /srv/faults/worker /srv/faults/report")
    client.run("aurora job restart local/shop/prod/worker --watch-secs=0 || :", "shop")
    client.run("aurora cron start local/shop/prod/report", "shop")
    edit = "s/http.server/missing/; s/watch_secs=2/watch_secs=15/"
    assert client.attempt(f"sed '{edit}' faults.aurora > bad; aurora deploy bad web", "shop").returncode

    everywhere(cluster, f"chmod 0500 {setup.STATE}/backups")
    client.run("! aurora_admin scheduler_backup_now local")
    host.run(
        """
        mkdir -p /var/lib/aurora/data; mount -t tmpfs -o size=10m small /var/lib/aurora/data
        fallocate -l 9500k /var/lib/aurora/data/filler
        cp /etc/default/thermos /root
        echo "export LD_PRELOAD=$(ls /usr/lib/*/faketime/libfaketimeMT.so.1)" >> /etc/default/thermos
        echo 'export FAKETIME=+30 FAKETIME_DONT_FAKE_MONOTONIC=1' >> /etc/default/thermos
        """
    )
    setup.issue_certificate(cluster, host, days=10)
    host.run("systemctl restart aurora-agent")
    of_jobs = ("crash_loop", "shop/prod/worker"), ("cron_failed", REPORT), ("rollback", "shop/prod/web")
    of_host = ((kind, host.name) for kind in ("low_disk", "clock_skew", "certificate_expiring"))
    with problems(cluster, *of_jobs, *of_host, ("backup_stale", "")):
        everywhere(cluster, "rm /srv/faults/*")
        client.run("aurora cron start local/shop/prod/report", "shop")
        client.run(f"sed -i 's/ram=64/ram=65/' faults.aurora; {DEPLOY} web worker", "shop")
        everywhere(cluster, f"chmod 0750 {setup.STATE}/backups")
        client.run("aurora_admin scheduler_backup_now local")
        setup.issue_certificate(cluster, host)
        host.run("rm /var/lib/aurora/data/filler; cp thermos /etc/default; systemctl restart aurora-agent")
    own = [(it["kind"], it["status"]) for path, it in cluster.monitors.messages if path == "/job"]
    assert own == [("crash_loop", "firing"), ("crash_loop", "resolved")], own


def stopped_job_is_not_a_problem(cluster):
    cluster.scraped.run("aurora job stop local/shop/prod/worker", "shop")
    wait_for("a healthy cluster", lambda: cluster.monitors.doctor(cluster.scraped) == [])


def lost_leader_is_reported_after_the_failover(cluster):
    while (host := cluster.leader()) is cluster.scraped:
        host.run("systemctl restart aurora-scheduler")
        cluster.wait_for_members()
    cluster.monitors.messages.clear()
    host.crash()
    with problems(cluster, ("host_down", host.name), ("member_down", f"{host.name}:8083"), ("quorum_at_risk", "")):
        host.boot()
    cluster.wait_for_members()


def outage_and_missed_cron_run_are_reported(cluster):
    survivor, monitors = cluster.scraped, cluster.monitors
    others = [host for host in cluster.hosts if host is not survivor]
    # A slow failover in the previous step may have missed a run too.
    wait_for("no missed run", lambda: monitors.statuses("cron_missed", REPORT)[-1:] != ["firing"], timeout=300)
    monitors.messages.clear()
    others[0].append("/etc/monit/monitrc", "set daemon 2\n")
    # The other checks would restart the scheduler.
    others[0].run("cp /usr/share/aurora/monit/aurora-doctor /etc/monit/conf.d/; monit reload")
    for host in others:
        host.run("systemctl kill --signal=KILL aurora-scheduler; systemctl stop aurora-scheduler")
    with problems(cluster, ("no_leader", "")):
        # Not earlier: a surviving leader can still propose a run, which is then learned after the outage.
        minute = survivor.run("date +%M")
        assert "daemon_down" in {it["kind"] for it in monitors.doctor(others[0])}
        wait_for("monit's alert", lambda: others[0].run("grep 'status failed (2)' /var/log/monit.log"))
        wait_for(
            "a missed run", lambda: survivor.run("date +%M") != minute and 12 < int(survivor.run("date +%-S")) < 45
        )
        for host in others:
            host.run("systemctl start --no-block aurora-scheduler")
        # It is shown for only a minute, which may be over once the outage has cleared everywhere.
        monitors.expect(survivor, [("cron_missed", REPORT)], are_present=True)


def version_skew_is_reported(cluster):
    first = other_follower(cluster)
    others = [host for host in cluster.hosts if host is not first]
    first.run("apt install /srv/packages/next/*.deb")
    with problems(cluster, ("version_skew", "")):
        for host in others:
            cluster.wait_for_members()
            host.run("apt install /srv/packages/next/*.deb")


def everything_has_cleared(cluster):
    cluster.monitors.expect(cluster.scraped, [("cron_missed", REPORT)], are_present=False)
    wait_for("a healthy cluster", lambda: cluster.monitors.doctor(cluster.scraped) == [])
    wait_for("no alert", lambda: cluster.monitors.query("ALERTS") == [])
