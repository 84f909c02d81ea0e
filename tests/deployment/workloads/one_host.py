"""Node-RED, Tomcat, docker-registry and nginx, each on one host."""

import shutil
import socket
from concurrent.futures import ThreadPoolExecutor

from hosts import wait_for
from load import PORT, load

from . import user
from .download import DOWNLOADS

UPGRADE = (
    b"GET /echo HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
SLOW_START = "<%! public void jspInit() { try { Thread.sleep(60000); } catch (InterruptedException e) {} } %>"
# Soft references fill the heap, and are cleared just before it would overflow.
FILL_HEAP = """<%
java.util.List<Object> kept = new java.util.ArrayList<>();
for (int i = 0; i < 10000; i++) kept.add(new java.lang.ref.SoftReference<>(new byte[100000]));
%>"""


def npm_builds_node_red(cluster):
    user.install(cluster, "node-red")
    user.serve_packages(cluster, "node-red")
    shutil.copy(DOWNLOADS / "node-red/package-lock.json", user.path(cluster, ""))
    assert "Building" in user.deploy(cluster)
    assert user.get(cluster) == "Version 1"


def open_websocket_delays_no_other_client(cluster):
    with ThreadPoolExecutor(1, initializer=cluster.hosts[0].enter_network) as pool:
        websocket = pool.submit(socket.create_connection, ("127.0.0.1", PORT), 60).result()
        websocket.sendall(UPGRADE)
        assert websocket.recv(4096).startswith(b"HTTP/1.1 101")
        user.edit(cluster, "flows.json", "Version 1", "Version 2")
        with websocket, load(cluster, has_orders=False, is_local=True):
            deploy = pool.submit(user.deploy, cluster)
            wait_for("the new version", lambda: user.get(cluster) == "Version 2")
            # The old task still echoes, so nobody had to wait for this connection to end.
            websocket.sendall(b"\x81\x82\0\0\0\0hi")
            assert websocket.makefile("rb").read(4) == b"\x81\x02hi"
            assert "Building" not in deploy.result()


def tomcat_serves(cluster):
    user.install(cluster, "tomcat")
    user.path(cluster, "webapps/ROOT/fill.jsp").write_text(FILL_HEAP)
    user.deploy(cluster)
    assert user.get(cluster) == "Version 1"


def full_heap_fits_the_limit(cluster):
    tasks = user.running(cluster, "tomcat")
    user.get(cluster, "/fill.jsp")
    peak_kb = int(cluster.hosts[0].run("awk '/VmHWM/ {print $2}' /proc/$(pgrep -x java)/status"))
    assert 256 < peak_kb / 1024 < 512, peak_kb
    assert user.running(cluster, "tomcat") == tasks


def slow_start_is_not_a_failure(cluster):
    user.edit(cluster, "webapps/ROOT/index.jsp", "Version 1", SLOW_START + "Version 2")
    with load(cluster, has_orders=False, is_local=True):
        user.deploy(cluster)
    assert user.get(cluster) == "Version 2" and not cluster.tasks("tomcat", "FAILED")


def registry_uses_a_rendered_configuration(cluster):
    user.install(cluster, "registry")
    user.deploy(cluster)
    assert "/data/shop/prod/registry/0/blobs" in user.run(cluster, "aurora exec registry -- cat config.yml")


def blobs_survive_an_update(cluster):
    blobs, tasks = "localhost:5000/v2/app/blobs", user.running(cluster, "registry")
    digest = "sha256:" + user.run(cluster, "head -c 20M /dev/urandom > blob; sha256sum blob").split()[0]
    upload = user.run(cluster, f"curl -fsS -X POST -w '%header{{location}}' {blobs}/uploads/")
    user.run(cluster, f"curl -fsS -T blob '{upload}&digest={digest}'")
    user.edit(cluster, "config.yml", "level: info", "level: warn")
    user.deploy(cluster)
    assert not tasks & user.running(cluster, "registry")
    user.run(cluster, f"curl -fsS {blobs}/{digest} | cmp - blob")


def nginx_forwards_to_a_second_image(cluster):
    user.install(cluster, "nginx", ["nginx:1.27", "scratch:1"])
    user.deploy(cluster, "--bind app_image=scratch:1")
    assert [user.get(cluster, "/count") for _ in range(3)] == ["1", "2", "3"]


def each_container_has_its_own_network(cluster):
    [host] = cluster.hosts
    networks = set(host.run("ps -o netns= -C nginx,counter").split())
    assert len(networks) == 3 and host.run("ps -o netns= 1") not in networks, networks
    assert not host.run("ss -Hltn 'sport = :80'")


def edited_configuration_reaches_the_image(cluster):
    user.edit(cluster, "default.conf", "Version 1", "Version 2")
    with load(cluster, has_orders=False, is_local=True):
        user.deploy(cluster, "--bind app_image=scratch:1")
    assert {user.get(cluster, "/ready") for _ in range(4)} == {"Version 2"}


NODE_RED = [npm_builds_node_red, open_websocket_delays_no_other_client]
TOMCAT = [tomcat_serves, full_heap_fits_the_limit, slow_start_is_not_a_failure]
REGISTRY = [registry_uses_a_rendered_configuration, blobs_survive_an_update]
NGINX = [nginx_forwards_to_a_second_image, each_container_has_its_own_network, edited_configuration_reaches_the_image]
