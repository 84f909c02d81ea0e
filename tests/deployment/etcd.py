"""Steps that run etcd, whose members only become ready together, and which needs two of its three for every write."""

import base64
import contextlib
import itertools
import json
import shutil
import threading

from cluster import request
from hosts import PROJECT, wait_for

PORT = 2379
# etcd drops a proposal that arrives while it transfers its leadership, and expects the client to repeat it.
DROPPED = ("request timed out", "leader changed", "proposal dropped")


def deploy(host, release, *options):
    return host.attempt(f"aurora deploy --bind release={release} {' '.join(options)} /srv/etcd.aurora", "shop")


def call(host, method, **fields):
    encoded = {name: base64.b64encode(value.encode()).decode() for name, value in fields.items()}
    return request(host.address, PORT, f"/v3/kv/{method}", json.dumps(encoded))


def releases(cluster):
    """Returns the release that each member's process has."""
    script = "tr '\\0' '\\n' < /proc/$(pgrep -x etcd)/environ | sed -n 's/^RELEASE=//p'"
    return [host.run(script) for host in cluster.hosts]


@contextlib.contextmanager
def writing(cluster, hosts):
    """Writes through each host's exposed port in turn while the block runs. No write may fail."""
    done, failures = threading.Event(), []

    def write():
        for host in itertools.cycle(hosts):
            if done.wait(0.1):
                return
            key = f"key{len(cluster.orders)}"
            try:
                status, text = call(host, "put", key=key, value="x")
                if any(it in text for it in DROPPED):
                    status, text = call(host, "put", key=key, value="x")
                assert status == 200, text
                cluster.orders.add(key)
            except Exception as error:
                failures.append(f"{host.name}: {error!r}")

    before, thread = len(cluster.orders), threading.Thread(target=write, daemon=True)
    thread.start()
    try:
        yield
        wait_for("the writes", lambda: failures or len(cluster.orders) > before + 5)
    finally:
        done.set()
        thread.join()
    assert not failures, failures
    stored = json.loads(call(hosts[0], "range", key="key", range_end="kez")[1])
    assert int(stored["count"]) == len(cluster.orders)


def members_form_a_cluster(cluster):
    for host in cluster.hosts:
        shutil.copy(PROJECT / "tests/deployment/jobs/etcd.aurora", host.path("/srv"))
    result = deploy(cluster.follower(), 1)
    assert result.returncode == 0, result
    assert releases(cluster) == ["1"] * 3


def update_fails_no_write(cluster):
    with writing(cluster, cluster.hosts):
        result = deploy(cluster.follower(), 2)
    assert result.returncode == 0, result
    assert releases(cluster) == ["2"] * 3


def update_with_a_host_down_keeps_the_quorum(cluster):
    victim = cluster.leader()
    survivors = [host for host in cluster.hosts if host is not victim]
    members = [host.run("pgrep -x etcd") for host in survivors]
    victim.crash()
    for host in survivors:
        wait_for("etcd's election", lambda host=host: call(host, "put", key="elected")[0] == 200)
    cluster.leader()
    with writing(cluster, survivors):
        result = deploy(survivors[0], 3, "--timeout=15s")
    assert result.returncode != 0 and "rolled back" in result.stderr, result
    assert [host.run("pgrep -x etcd") for host in survivors] == members
    wait_for("the status", lambda: "degraded" in survivors[1].run("aurora status", "shop"))
    victim.boot()
    cluster.wait_for_members()
    wait_for("the returning member", lambda: releases(cluster) == ["2"] * 3)
    wait_for("its readiness", lambda: len(cluster.tasks("etcd", "RUNNING")) == 3)
    with writing(cluster, cluster.hosts):
        result = deploy(victim, 3)
    assert result.returncode == 0, result
    assert releases(cluster) == ["3"] * 3
