"""Steps that restore a lone scheduler with TLS on another host, and then bring the lost host back."""

import shutil

from grow import new_host
from hosts import documented, wait_for
from setup import STATE, issue_certificate

JOURNAL = "/var/lib/aurora/data/shop/prod/journal/0/log/starts"
RESTART = "systemctl restart aurora-scheduler aurora-agent"
WRONG_NAME = "is not valid for one"


def host_with_tls(cluster, name):
    host = new_host(cluster, name)
    issue_certificate(cluster, host)
    host.run("cd /etc/aurora; chown root:aurora scheduler.key; chmod 0640 scheduler.key")
    for daemon in "scheduler", "agent":
        host.set_flags(daemon, "security", documented("packaging/manual/security.md", "-tls_certificate_file"))
    return host


def initialize(host):
    host.run(f"aurora-log initialize --path={STATE}/db; {RESTART}")
    wait_for("the leader", lambda: "leader" in host.run("aurora host list"))


def lost_scheduler_is_restored_on_another_host(cluster):
    old, new = (host_with_tls(cluster, name) for name in ("one", "two"))
    initialize(old)
    old.write("/home/shop/journal.aurora", documented("packaging/manual/data.md", "name='journal'"))
    old.run("aurora deploy --yes journal.aurora", "shop")
    old.run(f"echo precious >> {JOURNAL}; aurora backup save /srv/saved")
    assert "with sudo" in old.attempt("aurora backup verify /srv/saved", "shop").stderr
    for path in "/srv/saved", f"{STATE}/agent.key", f"{STATE}/replica.key":
        shutil.copy(old.path(path), new.path(path))
    old.crash()
    new.run(f"chown aurora:aurora {STATE}/*.key")
    initialize(new)
    assert "you confirm that they are lost" in new.run("aurora backup restore /srv/saved --yes")
    wait_for("the job", lambda: "journal" in new.run("aurora status"))


def returned_host_is_told_to_keep_its_data(cluster):
    old, new = cluster.network.hosts
    old.boot()
    cluster.join_command = new.run("aurora host invite --scheduler")
    wait_for("the stand-down", lambda: "keep their data" in old.attempt("aurora doctor").stdout)


def certificate_of_another_host_is_reported(cluster):
    old, new = cluster.network.hosts
    for name in "scheduler.pem", "scheduler.key":
        shutil.copyfile(new.path(f"/etc/aurora/{name}"), old.path(f"/etc/aurora/{name}"))
    assert WRONG_NAME in old.attempt("aurora host config").stdout
    joined = old.attempt(cluster.join_command)
    assert joined.returncode == 0 and WRONG_NAME in joined.stderr, joined
    assert WRONG_NAME in old.attempt("aurora doctor").stdout
    assert "is not valid for" not in new.run("aurora host config")


def job_continues_with_its_data(cluster):
    _, new = cluster.network.hosts
    wait_for("the job", lambda: "precious" in new.run("aurora logs journal", "shop"))


def joined_host_moves_to_a_cluster_with_other_keys(cluster):
    old, new = cluster.network.hosts
    new.crash()
    other = new_host(cluster, "three")
    initialize(other)
    command = other.run("aurora host invite")
    error = old.attempt(command).stderr
    assert f"stop aurora-scheduler, move {STATE}/db away, move /etc/aurora/joined away, and run" in error, error
    old.run(f"systemctl stop aurora-scheduler; mv {STATE}/db /etc/aurora/joined /srv; {command}")
    assert "precious" in old.path(JOURNAL).read_text()
