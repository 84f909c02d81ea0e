"""etcd, node_exporter, dnsmasq and Caddy, each with an instance on every host."""

import etcd
from cluster import request
from hosts import shell, wait_for
from setup import CERTIFY

from . import user


def etcd_forms_with_the_defaults(cluster):
    user.install(cluster, "etcd")
    for name in "two", "three":
        user.add_agent(cluster, name)
    # The test writes from outside the cluster.
    user.edit(cluster, "etcd.aurora", "check=", "public=True, check=")
    user.deploy(cluster)
    assert len(user.running(cluster, "etcd")) == 3


def etcd_keeps_its_quorum_in_an_update(cluster):
    members = user.running(cluster, "etcd")
    user.edit(cluster, "etcd.aurora", "'1h'", "'2h'")
    with etcd.writing(cluster, cluster.hosts):
        user.deploy(cluster)
    assert len(user.running(cluster, "etcd") - members) == 3


def exports_metrics(host, path="/metrics"):
    return f'nodename="{host.name}"' in request(host.address, 9100, path)[1]


def exporter_starts_on_a_new_host(cluster):
    one = user.install(cluster, "node-exporter")
    user.deploy(cluster)
    two = user.add_agent(cluster, "two")
    wait_for("the new exporter", lambda: exports_metrics(two))
    assert exports_metrics(one)


def drained_host_does_not_block_a_deploy(cluster):
    one, two = cluster.hosts
    one.run("aurora host drain two")
    user.edit(cluster, "node-exporter.aurora", "$PORT", "$PORT --web.telemetry-path=/new")
    user.deploy(cluster)
    assert exports_metrics(one, "/new")
    one.run("aurora host activate two")
    wait_for("the returning exporter", lambda: exports_metrics(two, "/new"))


def check_answers(cluster, address):
    for client in cluster.hosts:
        for server in "127.0.0.1", *(host.address for host in cluster.hosts):
            for transport in "-U", "-T":
                assert client.run(f"host {transport} -t A shop.internal {server}").endswith(address)


def dnsmasq_answers_on_every_host(cluster):
    user.install(cluster, "dnsmasq", privileged_ports=[53])
    user.add_agent(cluster, "two")
    user.deploy(cluster)
    check_answers(cluster, "192.0.2.1")


def new_record_reaches_every_host(cluster):
    user.edit(cluster, "dnsmasq.conf", "192.0.2.1", "192.0.2.2")
    user.deploy(cluster)
    check_answers(cluster, "192.0.2.2")


def visit(cluster, host, site):
    """Starts on port 80, and follows the redirect to HTTPS."""
    options = f"--noproxy '*' --connect-to ::{host.address}: --cacert '{user.path(cluster, 'cert.pem')}'"
    return shell(f"curl -fsSL {options} http://{site}.example.test")


def caddy_serves_three_sites_and_sees_its_clients(cluster):
    user.install(cluster, "caddy", privileged_ports=[80, 443])
    user.add_agent(cluster, "two")
    names = "-subj /CN=sites -addext 'subjectAltName=DNS:*.example.test'"
    user.run(cluster, f"{CERTIFY} {names} -keyout key.pem -out cert.pem")
    cluster.secrets.append(user.path(cluster, "key.pem").read_text())
    user.run(cluster, "aurora secret set tls < key.pem; rm key.pem")
    user.deploy(cluster)
    for host in cluster.hosts:
        pages = [visit(cluster, host, site) for site in ("www", "old", "ip")]
        assert pages == ["Welcome", "Welcome", cluster.network.outside], pages


def key_is_a_private_file_in_memory(cluster):
    [key] = cluster.secrets
    assert user.attempt(cluster, "aurora exec edge/0 -- cat key.pem").stdout == key
    assert user.run(cluster, "aurora exec edge/0 -- stat -Lc %U:%a key.pem") == "shop:600"
    for host in cluster.hosts:
        user.check_not_on_disk(host, key.splitlines()[2])


ETCD = [etcd_forms_with_the_defaults, etcd_keeps_its_quorum_in_an_update]
EXPORTER = [exporter_starts_on_a_new_host, drained_host_does_not_block_a_deploy]
DNSMASQ = [dnsmasq_answers_on_every_host, new_record_reaches_every_host]
CADDY = [caddy_serves_three_sites_and_sees_its_clients, key_is_a_private_file_in_memory]
