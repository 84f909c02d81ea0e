"""Steps that upgrade a host on which release 0.7.0 has set up a domain, and restore that release's restic backups.

The same host then gets release 0.8.0 and the album of upgrade_data.py.
"""

import json
import shutil

import domains
import recovery
import upgrade
from hosts import PROJECT, shell, wait_for
from setup import CERTIFY
from upgrade_application import app

RELEASES = "0.7.0", "0.8.0"
BACKUPS = "/srv/backups"
ENTRY = f"{recovery.DATA}/shop/prod/journal/0/entries/latest"
STOPPED_PORT = 8001
# It has a file of its own, because a deploy would start it.
STOPPED_JOB = f"""edition = 2
jobs = [Service(name='preview', command='exec python3 -m http.server $PORT', expose={STOPPED_PORT},
                update_config=UpdateConfig(watch_secs=1))]
"""
# The commands with JSON fields that tests/e2e/interfaces.py cannot run.
RESTIC_COMMANDS = "aurora backup status --json", "aurora data restore local/shop/prod/journal --list --json"


def served(cluster):
    """The page, the ID of each build step's result, the secret and the data, through the edge."""

    def read(path):
        status, body = domains.fetch(cluster, cluster.hosts[0], domains.OTHER, f"/{path}")
        assert status == 200, (path, status, body)
        return body.strip()

    return {path.split("/")[-1]: read(path) for path in ("site/page", "libraries", "assets", "word", "entries/latest")}


def tasks(cluster):
    running = [set(cluster.tasks(job, "RUNNING")) for job in ("journal", "https")]
    assert all(running), running
    return running, cluster.hosts[0].run("pgrep -x caddy; pgrep -f '^python3 -m http.server'")


def settings(cluster):
    listed = json.loads(cluster.hosts[0].run("aurora setting list --json"))
    return {it["name"]: (it["value"], it["readable"], it["updated"], it["differs_on"]) for it in listed}


def check_unchanged(cluster):
    """Everything is as 0.7.0 left it."""
    [host] = cluster.hosts
    [edge] = json.loads(host.run("aurora edge enable --json"))["jobs"]
    assert edge["action"] == "unchanged", edge
    assert served(cluster) == cluster.served
    assert settings(cluster) == cluster.settings
    assert tasks(cluster) == cluster.running
    assert not cluster.tasks("preview", "PENDING", "ASSIGNED", "STARTING", "RUNNING")
    assert host.attempt(f"curl -m 10 localhost:{STOPPED_PORT}").returncode == 7, "the connection was not refused"


def check_port_is_held(host):
    listen = f"""python3 -c 'import socket; socket.create_server(("127.0.0.1", {STOPPED_PORT}))'"""
    # Polling with a bind could take the port before the agent does.
    wait_for("the agent to hold the port", lambda: host.run(f"grep @aurora-port-{STOPPED_PORT} /proc/net/unix"))
    assert "already in use" in host.attempt(listen, "shop").stderr


def restore_on_an_empty_host(cluster, release):
    """Restores the backups as that release left them, and checks the site."""
    [host] = cluster.hosts
    host.run("apt purge 'aurora*'; rm -rf /etc/aurora /var/lib/aurora/*; test -z \"$(pgrep -x caddy)\"")
    host.run(f"rm -r {BACKUPS}; mv {BACKUPS}.{release} {BACKUPS}")
    upgrade.check_closed(upgrade.install(host, "current"))
    # The restore waits this long for the tasks of the lost agent.
    host.set_flags("scheduler", "grace", "-unreachable_agent_grace=3secs\n")
    output = host.run(recovery.with_password(f"aurora backup restore --from {BACKUPS}/cluster --yes 2>&1"))
    assert "-public_reads=true is not restored" in output and "set allow_public_networks all" in output, output
    upgrade.check_no_markers(host)
    assert cluster.request(host, "/state")[0] == 403
    assert "-rotate_task_logs=false" in host.run("aurora host config")
    restored = wait_for("the site", lambda: served(cluster))
    # Backups do not have the results of builds.
    assert {it for it in restored if restored[it] != cluster.served[it]} == {"libraries", "assets"}, restored
    cluster.served, cluster.running = restored, tasks(cluster)
    check_unchanged(cluster)


def old_release_serves_the_site(cluster):
    host = cluster.network.add_host("one")
    host.add_disk("/var/lib/aurora")
    upgrade.add_packages(host, *RELEASES)
    shutil.copy(shutil.which("restic"), host.path("/usr/bin"))
    shutil.copy(PROJECT / "tests/deployment/jobs/journal.aurora", host.path("/srv"))
    host.write("/srv/preview.aurora", STOPPED_JOB)
    host.write("/etc/systemd/system/aurora-scheduler.service.d/backups.conf", f"[Service]\nReadWritePaths={BACKUPS}\n")
    host.path(BACKUPS).mkdir()
    host.boot()
    upgrade.install(host, "0.7.0")
    host.run("useradd --create-home shop; touch /etc/aurora/public-reads /etc/aurora/unrotated-task-logs")
    host.run(f"install -d -o shop {BACKUPS}/data; install -d -o aurora {BACKUPS}/cluster")
    host.run(upgrade.INITIALIZE)
    cluster.wait_for_members()

    # Pebble cannot validate this name, so only the secret setting has a certificate for it.
    domains.use_pebble(cluster)
    names = f"-subj /CN=own -addext subjectAltName=DNS:{domains.OTHER}"
    shell(f"{CERTIFY} {names} -keyout key.pem -out chain.pem", cwd=host.path("/root"))
    cluster.trust.load_verify_locations(host.path("/root/chain.pem"))
    host.run("cat chain.pem key.pem | aurora setting set edge_certificates_file; aurora edge enable")

    host.run("aurora deploy /srv/preview.aurora; aurora stop preview; mkdir -p app/site", "shop")
    app(cluster, "cp /srv/journal.aurora .; echo first > site/page; touch requirements")
    app(cluster, f"printf 'RESTIC_REPOSITORY={BACKUPS}/data\nRESTIC_PASSWORD=x\n' | aurora secret set backups")
    app(cluster, f"echo swordfish | aurora secret set word; aurora deploy; echo saved > {ENTRY}")
    cluster.served = wait_for("the site", lambda: served(cluster))
    assert [cluster.served[it] for it in ("page", "word", "latest")] == ["first", "swordfish", "saved"], cluster.served
    cluster.running, cluster.settings = tasks(cluster), settings(cluster)
    assert set(cluster.settings) == {"acme_server", "acme_ca_file", "edge_certificates_file"}


def old_release_backs_up_the_data_and_the_cluster(cluster):
    [host] = cluster.hosts
    recovery.back_up(cluster, "journal-backup-entries")
    host.run(recovery.with_password(f"aurora backup setup {BACKUPS}/cluster"))
    # Later releases will add their own backups.
    host.run(f"cp -a {BACKUPS} {BACKUPS}.0.7.0")
    cluster.documents = {it: host.run(it) for it in RESTIC_COMMANDS}


def upgrade_changes_no_task(cluster):
    upgrade.check_closed(upgrade.upgrade_directly(cluster), "public_reads", "allow_public_networks")
    check_unchanged(cluster)
    check_port_is_held(cluster.hosts[0])


def raised_level_changes_no_task(cluster):
    [host] = cluster.hosts
    upgrade.raise_level(cluster)
    check_unchanged(cluster)
    host.run("aurora backup now")
    for command, old in cluster.documents.items():
        upgrade.check_fields_remain(old, host.run(command))


def stopped_job_starts(cluster):
    [host] = cluster.hosts
    host.run("aurora start preview", "shop")
    wait_for("its port", lambda: host.run(f"curl -fsS localhost:{STOPPED_PORT}"))
    host.run("aurora stop preview", "shop")


def old_data_backup_is_restored_and_the_old_build_reused(cluster):
    app(cluster, f"echo later > {ENTRY}")
    assert served(cluster)["latest"] == "later"
    app(cluster, "aurora data restore journal --yes")
    # This is a new task.
    assert wait_for("the site", lambda: served(cluster)) == cluster.served


def deploy_moves_the_site_with_its_data(cluster):
    app(cluster, "sed -i 's/data=Data/clean_workdir=True, &/' journal.aurora; echo second > site/page; aurora deploy")
    edited = wait_for("the edit", lambda: (it := served(cluster))["page"] == "second" and it)
    assert {it for it in edited if edited[it] != cluster.served[it]} - {"libraries"} == {"page", "assets"}, edited


def oldest_cluster_backup_is_restored_on_an_empty_host(cluster):
    restore_on_an_empty_host(cluster, "0.7.0")
