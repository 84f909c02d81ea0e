"""Steps that check from outside, from other hosts and from tasks what a new installation leaves reachable."""

import contextlib
import json
import os
import shutil
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import images
import setup
from cluster import request
from hosts import NAMES, PROJECT, documented, shell, wait_for
from load import load

DAEMON_PORTS = {8081, 8083, 1338, 32000}
PUBLIC_PORTS = {5432, 8000, 8004}
EDGE_PORT = 8005
PRIVATE_PORTS = {"everywhere": 8001, "ipv4": 8002, "ipv6": 8003}
IN_TASK = "aurora task exec local/shop/prod/shell/0 --"
ETH_P_ALL = 3
SO_RCVBUFFORCE = 33


def is_available():
    return images.is_available() and shutil.which("dockerd") and shutil.which("iptables")


def deploy(cluster, release):
    result = cluster.follower().attempt(f"aurora deploy --bind release={release} /srv/network.aurora", "shop")
    assert result.returncode == 0 and "Warning" not in result.stdout + result.stderr, result


def install_three_hosts(cluster):
    registry = images.start_registry(cluster.network, ["nginx", "postgres"])
    for name in NAMES:
        host = cluster.network.add_host(name)
        host.add_disk("/var/lib/aurora")
        shutil.copy(PROJECT / "tests/deployment/jobs/network.aurora", host.path("/srv"))
        host.boot()
        host.run("useradd --create-home shop")
    mirror = f"-registry_mirrors=http://{registry} -insecure_registries={registry}"
    settings = {"registry_mirrors": [f"http://{registry}"], "insecure_registries": [registry]}
    setup.install_ensemble(cluster, mirror, **settings)
    cluster.client("echo secret | aurora secret set local/shop/prod/db", "shop")
    deploy(cluster, 0)
    report = wait_for("no problems", lambda: cluster.client("aurora doctor", "shop"))
    # The hosts have a memory controller only if the test machine uses cgroup v2, and these jobs keep no files.
    expected = report.count("[cgroups_unavailable]") + report.count("[files_not_persistent]")
    assert "no problems" in report and report.count("NOTE") == expected, report


def responding_ports(host):
    """Probes every port on which a socket of the host listens, whatever its address."""

    def responds(port):
        with contextlib.suppress(OSError), socket.create_connection((host.address, port), 2):
            return port

    listening = {int(line.split()[3].rpartition(":")[2]) for line in host.run("ss -Hltn").splitlines()}
    with ThreadPoolExecutor(len(listening)) as pool:
        return set(pool.map(responds, listening)) - {None}


@contextlib.contextmanager
def capture(host):
    """Yields the packets that pass the host's interface while the block runs."""
    packets, done = [], threading.Event()

    def record():
        while True:
            try:
                packets.append(tap.recv(1 << 17))
            except TimeoutError:
                if done.is_set():
                    return

    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL)) as tap:
        tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        tap.bind((host.id, 0))
        tap.settimeout(0.02)
        thread = threading.Thread(target=record)
        thread.start()
        try:
            yield packets
        finally:
            done.set()
            thread.join()


def check_ports(cluster, expected):
    for host in cluster.hosts:
        assert responding_ports(host) - {EDGE_PORT} == expected, (host.name, responding_ports(host))


def check_discovered_target(cluster):
    """Prometheus can scrape a task port from any host. check_ports shows that it is closed to other machines."""
    for host in cluster.hosts:
        [group] = json.loads(host.run("curl -fsSL localhost:8081/http_sd/shop/prod/everywhere"))
        assert host.run(f"curl -fsS {group['targets'][0]}/name") == "everywhere"


def check_encryption(cluster):
    one, two, _ = cluster.hosts
    with capture(two) as packets:
        for host in cluster.hosts:
            for name, port in PRIVATE_PORTS.items():
                assert host.run(f"curl -fsS localhost:{port}/name?private-marker") == name
        assert "nginx" in one.run("curl -fsS localhost:8000/?private-marker")
        # The capture does see what is sent in clear text.
        assert request(two.address, 8000, "/?public-marker")[0] == 200
        wait_for("the marker", lambda: any(b"public-marker" in it for it in packets))
    assert b"private-marker" not in b"".join(packets)


def check_password(cluster):
    one, two, _ = cluster.hosts
    psql = "psql -w -U postgres -Atc 'SELECT 42' -h"
    image = cluster.network.work / "image"
    clients = {
        "outside": lambda env: shell(f"{env} chroot '{image}' {psql} {one.address} 2>&1 || :"),
        "another host": lambda env: two.run(f"{env} {psql} localhost 2>&1 || :", "shop"),
        "a local user": lambda env: one.run(f"{env} {psql} localhost 2>&1 || :", "shop"),
        "another task": lambda env: one.run(f"{IN_TASK} env {env} {psql} localhost 2>&1 || :", "shop"),
    }
    for name, client in clients.items():
        assert client("PGPASSWORD=secret").endswith("42"), name
        assert "no password supplied" in client("PGPASSWORD="), name


def check_outbound(cluster):
    fetch = "bash -c 'exec 3<>/dev/tcp/{}/{} && printf \"GET {} HTTP/1.0\\r\\n\\r\\n\" >&3 && cat <&3'"
    one = cluster.hosts[0]
    assert "200 OK" in one.run(f"{IN_TASK} {fetch.format(cluster.network.outside, 5000, '/v2/')}", "shop")
    assert one.run(f"{IN_TASK} {fetch.format('localhost', 8003, '/name')}", "shop").endswith("ipv6")
    for address in "localhost", one.address:
        assert one.run(f"{IN_TASK} bash -c 'cat </dev/tcp/{address}/8004'", "shop") == one.address
    assert one.run("bash -c 'cat </dev/tcp/localhost/8004'") == "127.0.0.1"
    # The host's own loopback ports are not the task's.
    assert one.attempt(f"{IN_TASK} {fetch.format('localhost', 8081, '/')}", "shop").returncode != 0


def check_update(cluster):
    before = cluster.tasks("web", "RUNNING")
    with load(cluster, has_orders=False):
        deploy(cluster, min(before))
    after = cluster.tasks("web", "RUNNING")
    assert not before.keys() & after.keys()
    assert [it["assignedTask"]["slaveHost"] for it in after.values()] == ["two", "two"]


def check_all(cluster, expected_ports):
    check_ports(cluster, expected_ports)
    check_encryption(cluster)
    check_discovered_target(cluster)
    check_password(cluster)
    check_outbound(cluster)
    check_update(cluster)


def only_public_ports_are_reachable(cluster):
    check_all(cluster, DAEMON_PORTS | PUBLIC_PORTS)


def per_host_job_sees_its_clients_and_stays_on_its_hosts(cluster):
    one, two, three = cluster.hosts
    for host in one, three:
        with socket.create_connection((host.address, EDGE_PORT), 10) as edge:
            assert edge.recv(99).decode() == cluster.network.outside
    assert EDGE_PORT not in responding_ports(two)


def ports_are_closed_again_after_a_flush_of_the_rules(cluster):
    one = cluster.hosts[0]
    one.run("nft flush ruleset")
    wait_for("the rules", lambda: "aurora_" in one.run("nft list tables"))
    check_ports(cluster, DAEMON_PORTS | PUBLIC_PORTS)


def traffic_continues_without_agents(cluster):
    with load(cluster, has_orders=False):
        for host in cluster.hosts:
            host.run("systemctl stop aurora-agent; nft flush ruleset")
        check_ports(cluster, DAEMON_PORTS - {1338} | PUBLIC_PORTS)
        check_encryption(cluster)
        for host in cluster.hosts:
            host.run("systemctl start aurora-agent")
        cluster.wait_for_members()


def the_same_holds_beside_docker(cluster):
    logs = []
    for host in cluster.hosts:
        directory = host.root.parent / "docker"
        directory.mkdir()
        (directory / "config").write_text(json.dumps({"deprecated-key-path": str(directory / "key")}))
        # Only the host's network matters. A PID namespace ends the engine's own daemons with it.
        command = ["nsenter", f"--net=/run/netns/{host.id}", "unshare", "--mount-proc", "--pid", "--kill-child"]
        command += ["sh", "-c", 'mount -t tmpfs run /run; exec dockerd "$@"', "sh", "--storage-driver=vfs"]
        command += [f"--config-file={directory}/config", f"--data-root={directory}/data"]
        logs.append(cluster.network.start_server(f"{host.name}-docker", command))
    # It adds its rules one at a time.
    wait_for("Docker's startup", lambda: all("API listen on" in it.read_text() for it in logs))
    assert all("-A POSTROUTING" in foreign_rules(it) for it in cluster.hosts)
    check_beside_other_rules(cluster, DAEMON_PORTS | PUBLIC_PORTS)


def the_same_holds_with_ufw(cluster):
    allow = documented("packaging/manual/security.md", "ufw allow")
    for host in cluster.hosts:
        # The hosts are in this network, and the test is not. It reads the API and uses the public ports.
        host.run(allow.replace("10.0.0.0/24", "10.81.0.0/28"))
        host.run("ufw allow 8081,1338,5432,8000,8004/tcp; ufw --force enable")
    check_beside_other_rules(cluster, {8081, 1338} | PUBLIC_PORTS)


def foreign_rules(host):
    return host.run("iptables -S; iptables -t nat -S")


def check_beside_other_rules(cluster, expected_ports):
    check_ports(cluster, expected_ports)
    before = list(map(foreign_rules, cluster.hosts))
    check_all(cluster, expected_ports)
    assert (after := list(map(foreign_rules, cluster.hosts))) == before, (before, after)


def firewall_that_blocks_links_is_reported(cluster):
    three = cluster.hosts[2]
    three.run("ufw insert 1 deny 32000/tcp")
    report = f"cannot connect to {three.address}:32000"
    wait_for("the report", lambda: report in " ".join(three.run("aurora status", "shop").split()))
    three.run("ufw delete deny 32000/tcp")
    wait_for("the recovery", lambda: "32000" not in three.run("aurora status", "shop"))


def open_port_is_reported_and_purge_removes_the_rules(cluster):
    one, two, _ = cluster.hosts
    nft = two.path("/usr/sbin/nft")
    os.rename(nft, nft.with_name("nft.off"))
    cluster.client("aurora job restart local/shop/prod/ipv4", "shop")
    doctor = "status=0; aurora doctor || status=$?; test $status = 1"
    report = wait_for("the problem", lambda: "ipv4 is open" in (it := one.run(doctor)) and it)
    assert "[port_open" in report and "shop/prod/ipv4 is open" in report and "package nftables" in report, report
    one.run("apt purge aurora-executor")
    assert "aurora" not in one.run("nft list tables")
    wait_for("the helpers to exit", lambda: one.attempt("pgrep -l 'slirp|aurora-sockets'").returncode == 1, 30)
