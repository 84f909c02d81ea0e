"""Steps that grow one host to three with `aurora host`, lose hosts, and shrink to one. They edit no configuration."""

import json
import shutil
import sys
import time
import uuid

import tutorial
from cluster import request
from hosts import PROJECT, documented, wait_for, wait_for_switch
from load import load
from setup import STATE, enable_ssh_access

SITE_PORT = 8001
SITE = "local/shop/prod/site/0"


def copy_site(host):
    shutil.copytree(PROJECT / "tests/deployment/site", host.path("/opt/site"))
    host.run("chmod -R a+rX /opt/site")
    host.run("cp -r /opt/site .", "shop")


def new_host(cluster, name, install="apt install /srv/packages/current/*.deb"):
    """Boots a host that is not part of the cluster yet."""
    host = cluster.network.add_host(name, is_member=False)
    host.boot()
    host.run(f"{install}; useradd --create-home shop")
    copy_site(host)
    return host


def join(cluster, host, inviter, role="--scheduler"):
    command = inviter.run(documented("packaging/manual/hosts.md", "host invite").replace("--scheduler", role))
    started = time.monotonic()
    host.run(command)
    sys.stdout.write(f"# {host.name} joined in {time.monotonic() - started:.1f} s\n")
    if host not in cluster.hosts:
        cluster.hosts.append(host)
    return command


def listing(host):
    return {row["host"]: row for row in json.loads(host.run("aurora host list --json", "shop"))}


def roles(host):
    return sorted(row["role"] for row in listing(host).values())


def wait_for_three_voters(cluster):
    wait_for("three voters", lambda: roles(cluster.hosts[0]) == ["follower", "follower", "leader"])


def deploy_site(client, server):
    """Deploys new content as an ordinary user of `client`, and reads it from `server`."""
    text = uuid.uuid4().hex
    client.run(f"cd site; printf {text} > text; aurora deploy site.aurora", "shop")
    assert wait_for("the port", lambda: request(server.address, SITE_PORT, "/"), 30)[0] == 200
    wait_for_switch(lambda: request(server.address, SITE_PORT, "/"), (200, text))


def one_host_runs_the_shop(cluster):
    tutorial.install_one_host(cluster)
    [host] = cluster.hosts
    host.run(documented(tutorial.PAGE, "useradd").splitlines()[-1])
    host.run(documented(tutorial.PAGE, "cp -r"), "shop")
    tutorial.shop(cluster, f"{tutorial.SHORTEN_WATCH}\n{documented(tutorial.PAGE, 'aurora secret set')}")
    copy_site(host)


def two_hosts_join_under_load(cluster):
    [one] = cluster.hosts
    two, three = new_host(cluster, "two"), new_host(cluster, "three")
    # As the README's installation does.
    three.run("aurora-log initialize --path=/var/lib/aurora/scheduler/db; systemctl restart aurora-scheduler")
    daemons, services = [one.main_pid(unit) for unit in ("aurora-scheduler", "aurora-agent")], cluster.services()
    with load(cluster):
        command = join(cluster, two, one)
        assert roles(two) == ["leader", "learner"]
        two.run(command)
        reused = three.attempt(command)
        assert reused.returncode != 0 and "used" in reused.stderr, reused
        join(cluster, three, two)
        wait_for_three_voters(cluster)
    assert [one.main_pid(unit) for unit in ("aurora-scheduler", "aurora-agent")] == daemons
    assert cluster.services() == services
    tutorial.check_orders(cluster)
    for host in cluster.hosts:
        assert not host.run("dpkg --verify aurora-scheduler aurora-executor aurora-tools | grep /etc/ || :")
        wait_for("the status", lambda it=host: it.run("systemctl status aurora-agent | grep 'Status:.*onnected to'"))


def installation_is_private(cluster):
    follower = cluster.follower()
    deploy_site(follower, follower)
    [task] = cluster.tasks("site", "RUNNING")
    host = tutorial.host_of(cluster, "site")
    assert request(host.address, 1338, f"/download/{task}/private")[0] == 403
    assert "gunicorn" not in json.dumps(cluster.query("/apibeta/getTasksStatus", '{"query": {}}'))
    status, page = cluster.request(cluster.leader(), "/scheduler/shop/prod/site")
    assert status == 200 and "RUNNING" in page and "gunicorn" not in page
    follower.run("useradd --create-home other")
    assert follower.attempt(f"aurora task logs {SITE}", "other").returncode != 0
    assert "Listening at" in follower.run(f"aurora task logs {SITE} 2>&1", "shop")


def laptop_works_through_ssh(cluster):
    server = cluster.follower()
    laptop = new_host(cluster, "laptop", "install /srv/packages/aurora-cli /usr/local/bin/aurora")
    enable_ssh_access(laptop, "shop", server)
    deploy_site(laptop, server)
    laptop.run(f"aurora task logs -f {SITE} > followed 2>&1 & echo $! > pid", "shop")
    request(server.address, SITE_PORT, "/followed")
    # Both streams were opened by name after `starting` was written.
    wait_for("the followed log", lambda: laptop.run("grep starting followed && grep /followed followed", "shop"))
    laptop.run("kill $(cat pid)", "shop")
    assert laptop.run(f"echo hello | aurora task exec {SITE} -- cat /dev/stdin", "shop") == "hello"
    assert laptop.run(f"aurora task cp {SITE}:. sandbox >&2; cat sandbox/private", "shop") == "private"
    laptop.run(f"aurora task cp site {SITE}:copy; aurora task cp {SITE}:copy back; diff -r site back", "shop")
    laptop.write("/usr/local/bin/browser", '#!/bin/sh\nexec curl -fsSL -c cookies -o page "$1"\n')
    laptop.path("/usr/local/bin/browser").chmod(0o755)
    laptop.run("BROWSER=browser aurora ui local/shop/prod/site > served 2>&1 & echo $! > pid", "shop")
    wait_for("the job's page", lambda: laptop.run("grep -c shop/prod/site page && grep -ci running page", "shop"))
    laptop.run("kill $(cat pid)", "shop")
    logins = server.run("journalctl --sync; journalctl | grep 'Accepted publickey'")
    assert len(logins.splitlines()) == 8, f"not one per command:\n{logins}"
    wait_for("ssh to exit", lambda: not laptop.run("pgrep -x ssh || :"))
    laptop.run("aurora job stop site", "shop")
    laptop.destroy()


def crash(cluster, victim):
    """Returns the other hosts, once they report the loss."""
    victim.crash()
    survivors = [host for host in cluster.hosts if host is not victim]
    wait_for("the loss", lambda: listing(survivors[0])[victim.name]["health"] == "dead")
    return survivors


def every_survivor_deploys(cluster):
    for victim in cluster.hosts:
        survivors = crash(cluster, victim)
        for host in survivors:
            deploy_site(host, host)
        survivors[0].run("aurora job stop site", "shop")
        victim.boot()
        cluster.wait_for_members()
        wait_for("healthy hosts", lambda: {it["health"] for it in listing(cluster.hosts[0]).values()} == {"healthy"})
    tutorial.check_orders(cluster)


def dead_host_is_replaced(cluster):
    one, two, three = cluster.hosts
    four = new_host(cluster, "four")
    join(cluster, four, three, role="")
    assert "worker" in roles(one)
    replica_key = one.path(f"{STATE}/replica.key").read_text().split()[-1]
    assert not four.run(f"grep -rls {replica_key} /etc /var/lib/aurora || :")
    cluster.hosts.remove(two)
    crash(cluster, two)
    with load(cluster, hosts=[one]):
        # A task on it would be another reason for the rejection.
        one.run("sudo aurora host drain three")
        refused = one.attempt("sudo aurora host remove three")
        assert refused.returncode != 0 and "quorum" in refused.stderr, refused
        one.run("sudo aurora host activate three")
        three.run(documented("packaging/manual/hosts.md", "host remove"))
        join(cluster, four, one)
        wait_for_three_voters(cluster)
    assert set(listing(four)) == {"one", "three", "four"}
    deploy_site(four, four)


def renamed_scheduler_does_not_split_the_cluster(cluster):
    one, *others = cluster.hosts
    one.shut_down()
    one.name = "uno"
    cluster.network.addresses[one.name] = one.address
    one.write("/etc/hostname", "uno\n")
    one.append("/etc/hosts", "127.0.1.1 uno\n")
    one.boot()
    wait_for("the problem", lambda: "was renamed to uno:8083" in others[0].attempt("aurora doctor").stdout)

    def leads():
        leader = cluster.leader()
        if leader is not one:
            leader.run("systemctl restart aurora-scheduler")
        return leader is one

    wait_for("the renamed scheduler to lead", leads)
    cluster.wait_for_members()
    tutorial.check_orders(cluster)
    assert listing(others[0])["uno"]["scheduler"]["address"] == "one:8083"
    for host in others:
        host.append("/etc/hosts", f"{one.address} uno\n")
    wait_for("the new address", lambda: listing(others[0])["uno"]["scheduler"]["address"] == "uno:8083")


def cluster_shrinks_to_one(cluster):
    one, *others = cluster.hosts
    refused = others[0].attempt(f"sudo aurora host remove {one.name}")
    assert refused.returncode != 0 and "shop/prod/db" in refused.stdout + refused.stderr, refused
    with load(cluster, hosts=[one]):
        for host in others:
            host.run(f"sudo aurora host drain {host.name}; sudo aurora host remove {host.name}")
            cluster.hosts.remove(host)
    cluster.removed = others
    assert roles(one) == ["leader"]
    one.shut_down()
    one.boot()
    cluster.wait_for_members()
    tutorial.check_orders(cluster)
    deploy_site(one, one)
    assert roles(one) == ["leader"]


def removed_hosts_can_do_nothing(cluster):
    """Their daemons keep running: a scheduler, and a worker that has joined once more."""
    [one], (scheduler, worker) = cluster.hosts, cluster.removed
    command = join(cluster, worker, one, role="")
    deploy_site(one, worker)
    one.run(f"sudo aurora host drain {worker.name}; sudo aurora host remove {worker.name}")
    cluster.hosts.remove(worker)
    wait_for("the revocation", lambda: "this host was removed" in worker.run("systemctl status aurora-agent"))
    wait_for("its ports to close", lambda: not worker.run(f"ss -Hltn sport = {SITE_PORT}"))
    assert worker.attempt(f"{command} --timeout 10s").returncode != 0
    assert scheduler.attempt("printf x | timeout 8 aurora secret set shop/prod/planted").returncode != 0
    assert scheduler.run("systemctl is-active aurora-scheduler") == "active"
    assert "planted" not in one.run("aurora secret list")
    for name in ("agent.key", "replica.key"):
        key = one.path(f"{STATE}/{name}").read_text().split()[-1]
        assert not any(it.run(f"grep -rls {key} /etc /var/lib/aurora || :") for it in cluster.removed), name
    assert roles(one) == ["leader"]
    deploy_site(one, one)
