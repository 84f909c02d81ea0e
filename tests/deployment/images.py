"""Steps that run real images without an engine, from a registry that mirrors Docker Hub."""

import json
import os
import re
import shutil
import sys

from cluster import request
from hosts import CURL_AS_ROOT, PROJECT, shell, wait_for

EXAMPLE = "/usr/share/doc/aurora-tools/examples/images.aurora"
PSQL = "PGPASSWORD=secret psql -h localhost -p 15432 -U postgres -Atc"
REDIS = "aurora task exec local/shop/devel/redis/0 -- redis-cli"


def is_available():
    return shutil.which("docker-registry") and os.path.exists(os.environ.get("AURORA_TEST_IMAGES", "") + "/index.json")


def start_registry(network, names=()):
    address, directory = f"{network.outside}:5000", network.directory / "registry"
    directory.mkdir(parents=True)
    storage = {"filesystem": {"rootdirectory": str(directory)}}
    (directory / "config").write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": address}}))
    network.start_server("registry", ["docker-registry", "serve", directory / "config"])
    wait_for("the registry", lambda: request(network.outside, 5000, "/v2/")[0] == 200)
    shell(f"'{sys.executable}' -B tests/images/push.py {address} {' '.join(names)}", cwd=PROJECT)
    return address


def use_mirror(host, registry):
    """Configures the client, and returns the flags for the agent."""
    settings = {"registry_mirrors": [f"http://{registry}"], "insecure_registries": [registry]}
    clusters = [{"name": "local", "scheduler_uri": "http://localhost:8081", **settings}]
    host.write("/etc/aurora/clusters.json", json.dumps(clusters))
    return f"-registry_mirrors=http://{registry} -insecure_registries={registry}"


def install_one_host(cluster):
    registry = start_registry(cluster.network, ["nginx", "postgres", "redis", "scratch"])
    host = cluster.network.add_host("one")
    host.add_disk("/var/lib/aurora")
    shutil.copy(PROJECT / "tests/deployment/jobs/stores.aurora", host.path("/srv"))
    host.boot()
    host.run("apt install /srv/packages/current/*.deb; useradd --create-home shop")
    flags = use_mirror(host, registry)
    host.append("/etc/default/thermos", f'EXTRA_THERMOS_OBSERVER_ARGS="{flags}"\n')
    host.run("aurora-log initialize --path=/var/lib/aurora/scheduler/db")
    host.run("systemctl restart aurora-scheduler aurora-agent")
    cluster.wait_for_members()


def four_images_serve(cluster):
    [host] = cluster.hosts
    # The mirror has only the tag latest.
    host.run(rf"sed -E 's/(nginx|redis):[0-9.]+/\1/' {EXAMPLE} > images.aurora; cp /srv/stores.aurora .", "shop")
    host.run("echo secret | aurora secret set local/shop/prod/db", "shop")
    host.run("aurora deploy images.aurora & aurora deploy stores.aurora; wait $!", "shop")
    # A proxy of another user reaches the web server, but not the databases.
    other = "setpriv --reuid=www-data --regid=www-data --clear-groups"
    assert "Welcome to nginx" in host.run(f"{other} curl -fsS localhost:8080")
    for port in 6379, 15432:
        host.run(f"bash -c ': </dev/tcp/127.0.0.1/{port}'", "shop")
        assert "refused" in host.attempt(f"{other} bash -c ': </dev/tcp/127.0.0.1/{port}'").stderr
    assert host.run("curl -fsS localhost:8090/count") == "1"
    host.run(f"{PSQL} 'CREATE TABLE orders AS SELECT 42'")
    assert redis(host, "set order 42") == "OK"
    assert host.run("bash -c 'exec 3<>/dev/tcp/localhost/6379; echo PING >&3; head -1 <&3'") == "+PONG"
    assert '"GET / ' in host.run("aurora task logs local/shop/devel/nginx", "shop")
    assert "@sha256:" in host.run(f"""{CURL_AS_ROOT}/apibeta/getTasksStatus -d '{{"query": {{"jobName": "nginx"}}}}'""")


def redis(host, command):
    return host.run(f"{REDIS} {command}", "shop")


def root_in_an_image_is_not_root_on_the_host(cluster):
    [host] = cluster.hosts
    assert host.run("aurora task exec local/shop/devel/nginx/0 -- id -u", "shop") == "0"
    mounts = host.run("aurora task exec local/shop/devel/nginx/0 -- cat /proc/mounts", "shop")
    assert re.search("/sys/fs/cgroup(/memory cgroup| cgroup2) ro,", mounts), mounts
    users = {int(it) for it in host.run("ps -o uid= -C nginx,postgres,redis-server,counter").split()}
    assert {it - min(users) for it in users} == {0, 101, 999, 65532} and min(users) > 65535, users


def check_data(host):
    def has_data():
        answers = host.run(f"{PSQL} 'TABLE orders'"), redis(host, "get order"), host.run("curl -fsS localhost:8090")
        return answers == ("42", "42", "1") and "nginx" in host.run("curl -fsS localhost:8080")

    wait_for("the data", has_data)


def data_survives_an_update(cluster):
    [host] = cluster.hosts
    services = set(cluster.tasks("postgres", "RUNNING"))
    host.run("aurora deploy stores.aurora", "shop")
    assert set(cluster.tasks("postgres", "RUNNING")) == services
    host.run("""sed -i "s/'RELEASE': '1'/'RELEASE': '2'/" stores.aurora; aurora deploy stores.aurora""", "shop")
    assert not services & set(cluster.tasks("postgres", "RUNNING"))
    check_data(host)


def containers_outlive_a_package_upgrade(cluster):
    [host] = cluster.hosts
    before = host.run("pgrep -xo nginx; pgrep -xo postgres")
    host.run("apt install /srv/packages/next/*.deb")
    cluster.wait_for_members()
    check_data(host)
    assert host.run("pgrep -xo nginx; pgrep -xo postgres") == before


def data_survives_a_reboot_without_the_registry(cluster):
    [host] = cluster.hosts
    cluster.network.stop_servers()
    host.shut_down()
    host.boot()
    cluster.wait_for_members()
    check_data(host)
    assert "not properly shut down" not in host.run("aurora task logs local/shop/prod/postgres 2>&1", "shop")
