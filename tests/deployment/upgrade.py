"""The packages of earlier releases, and what the upgrade scenarios share."""

import json
import re
import shutil

from hosts import PROJECT, RELEASES, documented
from operations import DAEMONS

COMMITS = {"0.1.0": "8173d58", "0.6.0": "7180edc", "0.7.0": "90b6073", "0.8.0": "1571d8e", "0.9.0": "c00c051"}
LEVEL = int(re.search(r"FEATURE_LEVEL: u32 = (\d+)", (PROJECT / "src/shared/base/version.rs").read_text())[1])
LEVEL_MIN = 9
PAGE = "packaging/manual/upgrade.md"
INITIALIZE = "aurora-log initialize --path=/var/lib/aurora/scheduler/db; systemctl restart aurora-scheduler"


def packages(release):
    return sorted(RELEASES.glob(f"{COMMITS[release]}/*.deb"))


def add_packages(host, *releases):
    for release in releases:
        host.path(f"/srv/packages/{release}").mkdir()
        for package in packages(release):
            shutil.copy(package, host.path(f"/srv/packages/{release}"))


def install(host, release):
    """Installs the packages in /srv/packages/RELEASE. Returns apt's output."""
    return host.run(f"apt install --allow-downgrades /srv/packages/{release}/*.deb 2>&1")


def level(host):
    return json.loads(host.run("aurora-log status --peer=localhost:8083 --json"))["feature_level"]


def opening_commands(output):
    """The command that follows each thing that an upgrade has closed."""
    return re.findall(r"^Closed: .*\s+(.*\S)", output, re.M)


def check_closed(output, *flags):
    commands = opening_commands(output)
    assert len(commands) == len(flags) and all(map(str.__contains__, commands, flags)), output


def check_no_markers(host):
    files = {it.name for it in host.path("/etc/aurora").iterdir() if it.is_file()}
    assert files == {"clusters.json"}, files


def move_on(cluster, release):
    """Upgrades the only host from one earlier release to another."""
    [host] = cluster.hosts
    install(host, release)
    cluster.wait_for_members()
    host.run("aurora-log raise-level")


def upgrade_directly(cluster):
    """Upgrades the only host from a release before 0.9.0, as the manual describes. Returns apt's output."""
    [host] = cluster.hosts
    host.run(documented(PAGE, "systemctl stop"))
    output = install(host, "current")
    assert "stays stopped" in output and not host.main_pid(DAEMONS[0]), output
    host.run(documented(PAGE, "systemctl start"))
    cluster.wait_for_members()
    cluster.leader()
    assert level(host) == LEVEL_MIN
    check_no_markers(host)
    return output


def raise_level(cluster):
    cluster.follower().run(documented(PAGE, "raise-level"))
    assert level(cluster.leader()) == LEVEL > LEVEL_MIN


def check_fields_remain(old, new):
    """Compares the JSON output of two releases."""
    old_fields, new_fields = (set(re.findall(r'"(\w+)":', it)) for it in (old, new))
    assert old_fields and old_fields <= new_fields, (old, new)
