"""Rented servers, whose names resolve to public addresses, as a stranger on the internet sees them."""

import contextlib
import http.client

import upgrade
from hosts import ALL_NAMES, documented, shell, wait_for

V4, V6 = "198.51.100.", "2001:db8:1::"
STRANGERS = f"{V4}254", f"{V6}254"
NEIGHBORS = "10.81.0.254", "100.64.0.254", "fd00:81::254"
PAGES = {8081: ["/scheduler", "/metrics", "/api", "/favicon.ico", "/absent"], 1338: ["/", "/metrics", "/j/task_ids"]}
INITIALIZE = "sudo -u aurora aurora-log initialize --path=/var/lib/aurora/scheduler/db; systemctl restart aurora"


def address_like(source, host):
    """Returns the host's address in the network of `source`."""
    return source.removesuffix("254") + str(ALL_NAMES.index(host.name) + 1)


def get(source, host, port, path, headers=None):
    connection = http.client.HTTPConnection(address_like(source, host), port, timeout=30, source_address=(source, 0))
    with contextlib.closing(connection):
        connection.request("GET", path, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace")


def is_closed_to(source, host, port):
    assert get(source, host, port, "/health")[0] == 200
    responses = [get(source, host, port, path) for path in PAGES[port]]
    return all(status == 403 and "allow_public_networks" in text for status, text in responses)


def is_open_to(source, host, port):
    return get(source, host, port, "/metrics")[0] == 200 and get(source, host, port, PAGES[port][0])[0] in (200, 307)


def check(condition, sources, host, ports=(8081, 1338)):
    for source in sources:
        for port in ports:
            wait_for(f"{host.name}:{port} for {source}", lambda s=source, p=port: condition(s, host, p), timeout=60)


def status_between(client, server, port):
    """Returns the statuses that one host gets from another's public addresses."""
    v4, v6 = (address_like(source, server) for source in STRANGERS)
    curl = "curl -gs -o /dev/null -w '%{http_code} '"
    return client.run(f"{curl} http://{v4}:{port}/metrics; {curl} http://[{v6}]:{port}/metrics")


def boot(cluster, name, release):
    host = cluster.network.add_host(name, is_member=False)
    names = "".join(f"{V4}{number} {it}\n" for number, it in enumerate(ALL_NAMES, 1))
    host.write("/etc/hosts", "127.0.0.1 localhost\n" + names)
    upgrade.add_packages(host, "0.9.0")
    host.boot()
    for source in (*STRANGERS, *NEIGHBORS[1:]):
        suffix = "/64 nodad" if ":" in source else "/24"
        shell(f"ip -n {host.id} address add {address_like(source, host)}{suffix} dev eth0")
    # By default, the daemons listen only for IPv4.
    for daemon in ("scheduler", "agent"):
        host.set_flags(daemon, "ipv6", "-ip=::\n")
    host.run(f"apt install /srv/packages/{release}/*.deb")
    return host


def new_installation_serves_only_health_checks_to_the_internet(cluster):
    for source in (*STRANGERS, *NEIGHBORS[1:]):
        suffix = "/64 nodad" if ":" in source else "/24"
        shell(f"ip address add {source}{suffix} dev br-{cluster.network.name}")
    one = cluster.one = boot(cluster, "one", "current")
    one.set_flags("scheduler", "local", "-trusted_proxies=100.64.0.254\n")
    one.run(INITIALIZE)
    check(is_closed_to, STRANGERS, one)
    check(is_open_to, NEIGHBORS, one)
    wait_for("its own access", lambda: status_between(one, one, 8081) == status_between(one, one, 1338) == "200 200")


def only_a_trusted_proxy_speaks_for_its_visitor(cluster):
    for source, visitor, status in [
        ("100.64.0.254", "203.0.113.9", 403),
        ("100.64.0.254", "10.0.0.9", 200),
        ("10.81.0.254", "203.0.113.9", 200),
        (STRANGERS[0], "10.0.0.9", 403),
    ]:
        assert get(source, cluster.one, 8081, "/scheduler", {"X-Forwarded-For": visitor})[0] == status, source


def hosts_join_from_public_addresses_and_may_read(cluster):
    one = cluster.one
    two, three = boot(cluster, "two", "current"), boot(cluster, "three", "current")
    cluster.two, cluster.three = two, three
    assert status_between(three, one, 8081) == "403 403"
    three.run("systemctl start aurora-agent")
    check(is_closed_to, STRANGERS, three, [1338])
    two.run(one.run("aurora host invite --scheduler"))
    three.run(one.run("aurora host invite"))
    # A follower must learn the addresses of the hosts again.
    two.run("systemctl restart aurora-scheduler")
    check(is_closed_to, STRANGERS, two)
    check(is_closed_to, STRANGERS, three, [1338])
    for client, server, port in [(three, one, 8081), (three, two, 8081), (two, one, 1338), (one, three, 1338)]:
        wait_for("the host's access", lambda it=(client, server, port): status_between(*it) == "200 200")
    three.run("aurora status")


def setting_admits_a_network_on_every_host(cluster):
    command = documented("packaging/manual/security.md", "allow_public_networks")
    cluster.two.run(command.replace("203.0.113.7", f"{V4}0/24"))
    for host, ports in [(cluster.one, (8081, 1338)), (cluster.two, (8081, 1338)), (cluster.three, [1338])]:
        check(is_open_to, STRANGERS[:1], host, ports)
        check(is_closed_to, STRANGERS[1:], host, ports)
    cluster.two.run("aurora setting unset allow_public_networks")
    check(is_closed_to, STRANGERS, cluster.three, [1338])


def agent_stays_closed_without_a_scheduler(cluster):
    cluster.one.run("systemctl stop aurora-scheduler")
    cluster.three.run("systemctl restart aurora-agent")
    check(is_closed_to, STRANGERS, cluster.three, [1338])
    cluster.one.run("systemctl start aurora-scheduler")


def removed_host_is_a_stranger(cluster):
    wait_for("the removal", lambda: cluster.one.run("aurora host remove three") is not None)
    for port in PAGES:
        wait_for("the denial", lambda port=port: status_between(cluster.three, cluster.one, port) == "403 403")
    for host in (cluster.three, cluster.two, cluster.one):
        host.crash()


def new_host_cannot_copy_the_marker_of_an_old_leader(cluster):
    four = cluster.four = boot(cluster, "four", "0.9.0")
    four.run(f"touch /etc/aurora/public-networks; {INITIALIZE}")
    check(is_open_to, STRANGERS, four)
    cluster.newcomer = boot(cluster, "laptop", "current")
    assert "version mismatch" in cluster.newcomer.attempt(four.run("aurora host invite --scheduler")).stderr


def upgrade_closes_both_hosts_and_its_command_opens_them(cluster):
    hosts = four, newcomer = cluster.four, cluster.newcomer
    [command] = upgrade.opening_commands(upgrade.install(four, "current"))
    newcomer.run(wait_for("an invitation", lambda: four.run("aurora host invite --scheduler")))
    for host in hosts:
        check(is_closed_to, STRANGERS, host)
    four.run(command)
    for host in hosts:
        check(is_open_to, STRANGERS, host)
