"""Steps for the hosts of network.py: which users and machines reach the ports of a role."""

import shutil

from hosts import PROJECT, wait_for
from network import IN_TASK, responding_ports

OTHER_PORT = 9229


def ask(host, user, address, port, prefix=""):
    """Returns the task port that a store of roles.aurora reports, or None."""
    answer = host.attempt(f"{prefix} timeout 10 bash -c 'cat </dev/tcp/{address}/{port}'", user).stdout.strip()
    return int(answer) if answer.isdigit() else None


def check(cluster):
    one, _, three = cluster.hosts
    assigned, shared = (wait_for("the store", lambda it=it: ask(one, None, "localhost", it)) for it in (6379, 6381))
    for host in cluster.hosts:
        wait_for("the routes", lambda it=host: all(ask(it, None, "localhost", port) for port in (6379, 6380, 6381)))
        for address, port, users in [
            ("localhost", 6379, {"dba"}),
            ("localhost", 6380, {"dba"}),
            ("localhost", 6381, {"dba", "shop"}),
            ("three", assigned, {"dba"} if host is three else set()),
            ("three", 6380, {"dba"}),
            ("three", shared, {"dba", "shop"}),
            ("three", OTHER_PORT, {"dba", "shop", "guest"}),
        ]:
            found = {user for user in ("dba", "shop", "guest") if ask(host, user, address, port)}
            assert found == users, (host.name, address, port, found)
    assert not responding_ports(three) & {assigned, shared, 6380, OTHER_PORT}

    wait_for("the image", lambda: ask(one, "dba", "localhost", 6379, "aurora exec local --"))
    assert ask(one, "dba", "localhost", 6379, "aurora exec client --")
    assert ask(one, "shop", "localhost", 6381, IN_TASK)
    for address, port in ("localhost", 6379), ("localhost", 6380), (three.address, 6380), (three.address, assigned):
        assert not ask(one, "shop", address, port, IN_TASK), (address, port)


def ports_admit_only_their_role(cluster):
    one, _, three = cluster.hosts
    for host in cluster.hosts:
        host.run("useradd --create-home dba; useradd --create-home guest")
        shutil.copy(PROJECT / "tests/deployment/jobs/roles.aurora", host.path("/srv"))
    # ufw must not be what closes these ports.
    three.run(f"ufw allow 6380,{OTHER_PORT},31000:31999/tcp")
    output = cluster.client("aurora deploy /srv/roles.aurora 2>&1", "dba")
    assert "does not expose" not in output and "is open to" not in output, output
    check(cluster)
    for line in (
        "connection of guest to port 6379 of dba/prod/assigned, which admits only dba and root; to admit it, add",
        "connection of shop to port 6380 of dba/prod/fixed",
        "from a private network to port 6380 of dba/prod/fixed; connect to localhost:6380",
    ):
        wait_for(line, lambda it=line: it in one.run("journalctl -u aurora-agent; cat /var/log/aurora/*.log || :"), 30)
    wait_for("the note", lambda: "dba/prod/fixed has lately rejected" in one.attempt("aurora doctor", "dba").stdout)


def the_same_holds_after_a_reboot_and_a_restart_of_the_agent(cluster):
    one, _, three = cluster.hosts
    # A network namespace keeps its rules, unlike a machine.
    three.run("systemctl stop aurora-agent; nft flush ruleset")
    three.crash()
    three.boot()
    assert "Status: active" in three.run("ufw status")
    cluster.wait_for_members()
    one.run("systemctl restart aurora-agent")
    check(cluster)
    cluster.client("for job in assigned fixed shared client local; do aurora stop $job; done", "dba")
