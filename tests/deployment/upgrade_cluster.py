"""Steps that upgrade three hosts from release 0.9.0 while they run the tutorial under load, and downgrade them once.

The example and the commands are those that 0.9.0 installed, so later changes to the tutorial do not affect them.
"""

import json
import shutil
import uuid

import grow
import tutorial
import upgrade
from hosts import NAMES, documented, wait_for
from load import load
from operations import DAEMONS

PREVIOUS = "0.9.0"
JOINED = "/etc/aurora/joined/scheduler.flags"


def version(host, program="aurora"):
    return host.run(f"{program} --version").split(maxsplit=1)[1]


def running(cluster):
    """The tasks of the services and the edge, and the database's process."""
    tasks = {*cluster.services(), *cluster.tasks("worker", "RUNNING"), *cluster.tasks("https", "RUNNING")}
    return tasks, tutorial.host_of(cluster, "db").run("pgrep -xo postgres")


def stored(cluster):
    """The pins and the secrets, without the columns that depend on the release or the time."""
    listings = (cluster.hosts[0].run(f"aurora {noun} list", "shop").splitlines()[1:] for noun in ("data", "secret"))
    pins, secrets = ([line.split()[:width] for line in it] for it, width in zip(listings, (3, 2), strict=True))
    assert pins and secrets
    return pins, secrets


def replace_packages(cluster, hosts, release, closed=()):
    """Installs other packages on one host after another. No request may fail, and no task may restart."""
    before = running(cluster), stored(cluster)
    with load(cluster):
        for host in hosts:
            upgrade.check_closed(upgrade.install(host, release), *closed)
            upgrade.check_no_markers(host)
            cluster.wait_for_members()
            grow.wait_for_three_voters(cluster)
            assert version(host).startswith(PREVIOUS) == (release == PREVIOUS)
            for daemon in DAEMONS:
                assert version(host, f"/proc/{host.main_pid(daemon)}/exe") == version(host)
    assert (running(cluster), stored(cluster)) == before
    tutorial.check_orders(cluster)


def deploy_greeting(cluster, client):
    """Replaces the web instances and the worker under load."""
    greeting = uuid.uuid4().hex
    edit = f"sed 's/Welcome to the shop/{greeting}/' original.ini > shop.ini"
    with load(cluster):
        client.run(f"cd shop; {edit}; aurora deploy --yes shop.aurora", "shop")
    tutorial.check_greeting(cluster, greeting)


def check_health(cluster):
    for host in cluster.hosts:
        assert host.run("aurora task exec local/shop/prod/web/0 -- psql -Atc 'SELECT user'", "shop") == "shop"
        assert "Listening at" in host.run("aurora task logs local/shop/prod/web/1 2>&1", "shop")
    hosts = json.loads(cluster.follower().run("aurora host list --json", "shop"))
    assert [it["health"] for it in hosts] == ["healthy"] * 3, hosts


def check_nothing_is_planned(client):
    plan = json.loads(client.run("cd shop; aurora deploy --dry-run --json shop.aurora", "shop"))
    actions = {it["job"].split("/")[-1]: it["action"] for it in plan["jobs"]}
    assert actions == dict.fromkeys(["db", "db-backup-pg", "migrate", "web", "worker", "backup"], "unchanged"), plan
    [edge] = json.loads(client.run("aurora edge enable --json"))["jobs"]
    assert edge["action"] == "unchanged", edge


def check_closed(cluster):
    for host in cluster.hosts:
        flags = host.run("aurora host config --all")
        assert "-allow_public_networks=none" in flags and "-close_task_ports=true" in flags, flags
    wait_for("closed task ports", lambda: any("aurora_" in it.run("nft list tables") for it in cluster.hosts))


def old_release_runs_the_tutorial_with_markers(cluster):
    for name in NAMES:
        host = cluster.network.add_host(name, is_member=False)
        upgrade.add_packages(host, PREVIOUS)
        shutil.copy(shutil.which("restic"), host.path("/usr/bin"))
        host.boot()
        upgrade.install(host, PREVIOUS)
        page = host.path("/usr/share/doc/aurora-tools/manual/tutorial.md")
        host.run(f"useradd --create-home shop; {documented(page, 'install -d')}")
        with_backup = documented(page, "RESTIC_REPOSITORY") + documented(page, "secret set backups").splitlines()[1]
        edits = f"{with_backup}; {tutorial.SHORTEN_WATCH}; cp shop.ini original.ini; grep 'edition = 3' shop.aurora"
        host.run(documented(page, "cp -r") + edits, "shop")
        if cluster.hosts:
            grow.join(cluster, host, cluster.hosts[0])
            assert "-allow_public_networks=all" in host.path(JOINED).read_text()
        else:
            host.run(f"touch /etc/aurora/public-networks /etc/aurora/open-task-ports; {upgrade.INITIALIZE}")
            cluster.hosts.append(host)
        cluster.wait_for_members()
    grow.wait_for_three_voters(cluster)
    cluster.follower().run("aurora edge enable")
    tutorial.shop(cluster, f"aurora secret set backups < backups.env; {documented(page, 'aurora secret set')}")
    tutorial.check_greeting(cluster, "Welcome to the shop")
    assert len(cluster.tasks("https", "RUNNING")) == 3


def rolling_upgrade_closes_the_cluster_and_changes_no_job(cluster):
    replace_packages(cluster, cluster.hosts[::-1], "current", ["allow_public_networks", "close_task_ports"])
    check_closed(cluster)
    check_nothing_is_planned(cluster.follower())


def upgraded_cluster_deploys(cluster):
    deploy_greeting(cluster, cluster.follower())
    wait_for("healthy hosts", lambda: check_health(cluster) is None)
    assert upgrade.level(cluster.leader()) == upgrade.LEVEL_MIN


def downgrade_opens_nothing(cluster):
    """The old release takes over the tasks and the job versions that the new one created."""
    replace_packages(cluster, cluster.hosts, PREVIOUS)
    check_closed(cluster)
    wait_for("the agents", lambda: check_health(cluster) is None)
    with load(cluster):
        tutorial.shop(cluster, "aurora job revert web")
    tutorial.check_greeting(cluster, "Welcome to the shop")


def mixed_cluster_deploys(cluster):
    """The new client and agent work with the old leader, which is then upgraded."""
    leader, cluster.desk = cluster.leader(), cluster.follower()
    replace_packages(cluster, [cluster.desk], "current")
    deploy_greeting(cluster, cluster.desk)
    replace_packages(cluster, [leader, *(it for it in cluster.hosts if it not in (leader, cluster.desk))], "current")


def raised_level_changes_no_job(cluster):
    before = running(cluster)
    with load(cluster):
        upgrade.raise_level(cluster)
        cluster.follower().run("sudo aurora host rotate-keys")
    check_nothing_is_planned(cluster.desk)
    assert running(cluster) == before
    # The restart needs the pin and the secret that 0.9.0 stored.
    tutorial.shop(cluster, "aurora job stop db; aurora job start db")
    tutorial.check_orders(cluster)
    wait_for("healthy hosts", lambda: check_health(cluster) is None)
