"""Steps that upgrade three hosts from release 0.5.0 while they run the tutorial under load, and roll them back.

The example and the commands are those that 0.5.0 installed, so later changes to the tutorial do not affect them.
"""

import json
import re
import uuid

import grow
import tutorial
from hosts import NAMES, PROJECT, RELEASES, documented, wait_for
from load import load
from operations import DAEMONS
from upgrade import add_old_packages, level

OLD_PACKAGES = sorted(RELEASES.glob("aea4e6b/*.deb"))
OLD_LEVEL = 5
LEVEL = int(re.search(r"FEATURE_LEVEL: u32 = (\d+)", (PROJECT / "src/shared/base/version.rs").read_text())[1])


def version(host, program="aurora"):
    return host.run(f"{program} --version").split(maxsplit=1)[1]


def running(cluster):
    """The tasks of the services, and the database's process."""
    tasks = {*cluster.services(), *cluster.tasks("worker", "RUNNING")}
    return tasks, tutorial.host_of(cluster, "db").run("pgrep -xo postgres")


def stored(cluster):
    """The pins and the secrets, without the columns that depend on the release or the time."""
    listings = (cluster.hosts[0].run(f"aurora {noun} list", "shop").splitlines()[1:] for noun in ("data", "secret"))
    pins, secrets = ([line.split()[:width] for line in it] for it, width in zip(listings, (3, 2), strict=True))
    assert pins and secrets
    return pins, secrets


def replace_packages(cluster, hosts, release):
    """Installs other packages on one host after another. No request may fail, and no task may restart."""
    before = running(cluster), stored(cluster)
    with load(cluster):
        for host in hosts:
            output = host.run(f"apt install --allow-downgrades /srv/packages/{release}/*.deb 2>&1")
            assert "the older aurora" not in output, output
            cluster.wait_for_members()
            grow.wait_for_three_voters(cluster)
            assert ("aea4e6bc" in version(host)) == (release == "old")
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


def old_release_runs_the_tutorial(cluster):
    for name in NAMES:
        host = cluster.network.add_host(name, is_member=False)
        add_old_packages(host, OLD_PACKAGES)
        host.boot()
        host.run("apt install /srv/packages/old/*.deb; useradd --create-home shop")
        page = host.path("/usr/share/doc/aurora-tools/manual/tutorial.md")
        host.run(f"{documented(page, 'cp -r')}{tutorial.SHORTEN_WATCH}; cp shop.ini original.ini", "shop")
        # Under 0.5.0, the database breaks when its user logs out.
        host.run("sleep 3600 > /dev/null 2>&1 & echo $! > session", "shop")
        if cluster.hosts:
            grow.join(cluster, host, cluster.hosts[0])
        else:
            host.run("aurora-log initialize --path=/var/lib/aurora/scheduler/db; systemctl restart aurora-scheduler")
            cluster.hosts.append(host)
        cluster.wait_for_members()
    grow.wait_for_three_voters(cluster)
    tutorial.shop(cluster, documented(page, "aurora secret set"))
    tutorial.check_greeting(cluster, "Welcome to the shop")


def mixed_cluster_deploys(cluster):
    """The new client and agent work with the old leader, which is then upgraded."""
    leader, first = cluster.leader(), cluster.follower()
    replace_packages(cluster, [first], "current")
    deploy_greeting(cluster, first)
    replace_packages(cluster, [leader, *(host for host in cluster.hosts if host not in (leader, first))], "current")


def database_of_the_old_release_survives_a_logout(cluster):
    for host in cluster.hosts:
        host.run("kill $(cat ~shop/session)")
    host = tutorial.host_of(cluster, "db")
    wait_for("the logout", lambda: host.run("loginctl show-user shop --value -p State") == "lingering")
    tutorial.check_orders(cluster)


def upgraded_cluster_deploys(cluster):
    cluster.previous_greeting = tutorial.get(cluster.hosts[0], "/").strip()
    deploy_greeting(cluster, cluster.follower())
    wait_for("healthy hosts", lambda: check_health(cluster) is None)
    assert level(cluster.leader()) == OLD_LEVEL


def upgrade_is_rolled_back(cluster):
    """The old release takes over the tasks and the job versions that the new one created."""
    for host in cluster.hosts:
        host.run("rm /etc/aurora/open-task-ports; systemctl restart aurora-scheduler")
    wait_for("closed ports", lambda: any("aurora_" in it.run("nft list tables") for it in cluster.hosts))
    # What a scheduler inherits when it joins.
    inherited = "/etc/aurora/joined/scheduler.flags"
    cluster.hosts[0].write(inherited, "-close_task_ports=true\n-private_image_networks=false\n")
    replace_packages(cluster, list(cluster.hosts), "old")
    assert cluster.hosts[0].path(inherited).read_text() == ""
    assert not any("aurora_" in it.run("nft list tables") for it in cluster.hosts)
    # An old agent reconnects once when the link port becomes free.
    wait_for("the agents", lambda: check_health(cluster) is None)
    with load(cluster):
        tutorial.shop(cluster, "aurora job revert web")
    tutorial.check_greeting(cluster, cluster.previous_greeting)


def level_is_raised_after_a_second_upgrade(cluster):
    replace_packages(cluster, list(cluster.hosts), "current")
    assert not any(it.path("/etc/aurora/open-task-ports").exists() for it in cluster.hosts)
    with load(cluster):
        cluster.follower().run(documented("packaging/manual/upgrade.md", "raise-level"))
    assert level(cluster.leader()) == LEVEL > OLD_LEVEL
    with load(cluster):
        cluster.follower().run("sudo aurora host rotate-keys")
    # The restart needs the pin and the secret that 0.5.0 stored.
    tutorial.shop(cluster, "aurora job stop db; aurora job start db")
    tutorial.check_orders(cluster)
    wait_for("healthy hosts", lambda: check_health(cluster) is None)


def downgrade_keeps_an_unreadable_file_from_hiding_its_guard(cluster):
    host, file = cluster.follower(), "/etc/default/aurora-scheduler"
    host.set_flags("scheduler", "local", "-require_login_to_read=true\n")
    host.run(f"chmod 0600 {file}")
    host.attempt("apt install --allow-downgrades /srv/packages/old/*.deb")
    result = host.attempt("sudo -u aurora env AURORA_PRINT_FLAGS=1 aurora-scheduler-startup")
    assert result.returncode != 0 and "then rename it back" in result.stderr, result
    rename = result.stderr.splitlines()[-1]
    assert "Permission denied" in host.attempt(rename).stderr
    host.run(f"f={file}.unreadable; chgrp aurora $f; chmod 0640 $f; {rename}")
    assert "does not read drop-in files" in host.attempt("sudo -u aurora aurora-scheduler-startup").stderr
    host.run("ln -s /root/hidden /etc/aurora/scheduler.d/local-link.flags")
    for directory in "/root", "/etc/aurora/scheduler.d", "/etc/aurora":
        mode = host.run(f"stat -c %a {directory}; chmod 0000 {directory}")
        result = host.attempt("sudo -u aurora env AURORA_PRINT_FLAGS=1 aurora-scheduler-startup")
        assert result.returncode != 0 and "does not read drop-in files" in result.stderr, (directory, result)
        host.run(f"chmod {mode} {directory}")
    host.run("rm /etc/aurora/*.d/local*")
    host.run("apt install /srv/packages/current/*.deb; systemctl restart aurora-scheduler aurora-agent")
    cluster.wait_for_members()


def downgrade_keeps_shell_files_from_being_skipped(cluster):
    """Without drop-in files, all settings are in the shell files."""
    host, file, link = cluster.follower(), "/etc/default/aurora-scheduler", "/etc/default/thermos"
    scheduler = "sudo -u aurora env AURORA_PRINT_FLAGS=1 aurora-scheduler-startup"
    agent = "AURORA_PRINT_FLAGS=1 aurora-agent-startup"
    host.run(f"chmod 0600 {file}; mv {link} /srv/unmounted; ln -s /srv/settings {link}")
    host.attempt("apt install --allow-downgrades /srv/packages/old/*.deb")
    assert "0.5.0" in host.run("aurora --version")
    for startup, remedy in (scheduler, "then rename it back"), (agent, "Restore that file"):
        result = host.attempt(startup)
        assert result.returncode != 0 and remedy in result.stderr, result
    host.run(f"chmod 0644 {file}.unreadable; mv {file}.unreadable {file}; {scheduler}")
    host.run("cp /srv/unmounted /srv/settings; echo OBSERVER_PORT=1339 >> /srv/settings")
    assert "-observer_port=1339" in host.run(agent)
    host.run(f"mv /srv/unmounted {link}")
    host.run("apt install /srv/packages/current/*.deb; systemctl restart aurora-scheduler aurora-agent")
    cluster.wait_for_members()


def downgrade_does_not_stop_a_working_scheduler(cluster):
    """Calls the package's script directly, as dpkg does."""
    host, file = cluster.follower(), "/etc/default/aurora-scheduler"
    prerm = f"/var/lib/dpkg/info/aurora-scheduler.prerm upgrade 0.5.0; test ! -e {file}.unreadable"
    host.run(f"chown :adm {file}; chmod 0640 {file}; touch /etc/aurora/skip-unreadable; {prerm}")
    unit = "/etc/systemd/system/aurora-scheduler.service.d"
    host.run(f"rm /etc/aurora/skip-unreadable; mkdir -p {unit}")
    host.write(f"{unit}/groups.conf", "[Service]\nSupplementaryGroups=adm\n")
    host.run(f"systemctl daemon-reload; {prerm}")
    # Without this file, the installation looks like one of 0.5.0.
    host.run("mv /usr/share/aurora/private-by-default /srv; cp -a /etc/aurora /srv/etc")
    host.run("rm /etc/aurora/downgraded; /var/lib/dpkg/info/aurora-scheduler.preinst upgrade 0.5.0")
    assert host.path("/etc/aurora/open-task-ports").exists()
    assert not host.path("/etc/aurora/skip-unreadable").exists()
    host.run("mv /srv/private-by-default /usr/share/aurora; rm -r /etc/aurora; mv /srv/etc /etc/aurora")
    # Under another supervisor, the unit's group does not help.
    host.run("systemctl disable --now aurora-scheduler")
    assert "a downgrade renamed" in host.attempt(prerm).stderr
    host.run(f"mv {file}.unreadable {file}; chmod 0644 {file}; rm /etc/aurora/downgraded")
    host.run("systemctl enable --now aurora-scheduler")
    cluster.wait_for_members()


def downgrade_reports_flags_that_the_old_release_rejects(cluster):
    """Runs last, because the downgraded daemons fail."""
    host = cluster.follower()
    host.append("/etc/default/aurora-scheduler", 'EXTRA_SCHEDULER_ARGS="-allowed_container_types=DOCKER,MESOS"\n')
    host.append("/etc/default/thermos", "EXTRA_THERMOS_OBSERVER_ARGS=\"-attributes='rack:a'\"\n")
    host.append("/etc/default/aurora-scheduler", 'EXTRA_SCHEDULER_ARGS="$EXTRA_SCHEDULER_ARGS -allow_burst=false"\n')
    host.run("mkdir -p /etc/aurora/joined; echo -local_users_own_roles=true >> /etc/aurora/joined/scheduler.flags")
    host.set_flags("scheduler", "local", "-require_login_to_read=true\n")
    result = host.attempt("apt install --allow-downgrades /srv/packages/old/*.deb 2>&1")
    assert "does not read drop-in files" in result.stdout, result
    assert "does not read drop-in files" in host.attempt("sudo -u aurora aurora-scheduler-startup").stderr
    assert "-allow_burst=false" in result.stdout and "-local_users_own_roles=true" in result.stdout, result
    host.run("! grep own_roles /etc/aurora/joined/scheduler.flags")
    assert set(re.findall(r"^    (-\w+)", result.stdout, re.M)) == {"-allowed_container_types", "-attributes"}, result
