"""The packages refuse an upgrade from 0.9.0 that would run tasks twice, or leave the scheduler down."""

import json
import shutil

import upgrade
from hosts import RELEASES, wait_for

CONFIGURATION = "/etc/default/aurora-scheduler"


def check_refused(host, reason):
    state = "dpkg-query -W -f '${Status} ${Version}\n' 'aurora*'"
    before = host.run(state)
    result = host.attempt("apt install /srv/packages/current/*.deb 2>&1")
    assert result.returncode != 0 and reason in result.stdout, result
    assert host.run(state) == before
    host.run("systemctl is-active aurora-scheduler")


def old_agent(host):
    agents = [it["agent"] for it in json.loads(host.run("aurora host list --json")) if it["host"] == "forgotten"]
    assert agents
    return agents[0]


def forgotten_worker_prevents_the_upgrade(cluster):
    host = cluster.network.add_host("one")
    upgrade.add_packages(host, "0.9.0")
    shutil.copytree(RELEASES / upgrade.COMMITS["0.8.0"], host.path("/opt/old"))
    host.boot()
    upgrade.install(host, "0.9.0")
    host.run(upgrade.INITIALIZE)
    cluster.wait_for_members()
    host.run(
        "systemd-run --unit=forgotten /opt/old/aurora agent -hostname=forgotten -observer_port=1339"
        " -scheduler=localhost:8083 -work_dir=/var/lib/forgotten -agent_key_file=/var/lib/aurora/scheduler/agent.key"
    )
    wait_for("the old agent", lambda: old_agent(host)["connected"])
    check_refused(host, "another host of the cluster")
    host.run("systemctl stop forgotten")
    # The host may just not have reconnected yet.
    check_refused(host, "try again in a minute")
    wait_for("its absence", lambda: not old_agent(host)["connected"])
    host.run("touch -d '1 minute ago' /run/aurora-upgrade-refused")


def skipped_configuration_prevents_the_upgrade(cluster):
    [host] = cluster.hosts
    host.run(f"touch /etc/aurora/skip-unreadable; chmod 0600 {CONFIGURATION}")
    check_refused(host, "which it could not read")


def upgrade_succeeds_once_both_are_corrected(cluster):
    [host] = cluster.hosts
    host.run(f"chmod 0644 {CONFIGURATION}; rm /etc/aurora/skip-unreadable")
    upgrade.install(host, "current")
    upgrade.check_no_markers(host)
    cluster.leader()
