"""Backups of the tutorial's shop to S3 and SFTP, power cuts, and the loss of every host."""

import json
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import tutorial
from cluster import request
from hosts import PROJECT, documented, shell, wait_for
from load import PORT, load

PAGE = "packaging/manual/data-backups.md"
CONDA = PROJECT / "target/tests/recovery/bin"
DATA = "/var/lib/aurora/data"
S3_KEYS = "AWS_ACCESS_KEY_ID=tester\nAWS_SECRET_ACCESS_KEY=tester-secret\n"
INSTANCE = f"{DATA}/dba/prod/media/0"
CHECKSUM = f"cd {INSTANCE}/uploads; cksum *"
# The project, which is $0, may itself be in /tmp.
WITH_OWN_TMP = 'cd "$0"; mount -t tmpfs tmpfs /tmp; mkdir -p "$0"; mount --no-canonicalize --rbind . "$0"; exec "$@"'
PER_HOST = """
jobs = [Service(name='each', instances='per-host', data=Data('own', backup=Backup(to=Secret('backups'))),
                command='hostname >> {{data[own]}}/hosts; exec sleep infinity')]
"""
SLOW = """
jobs = [Job(name='slow-migrate', command='sleep SECONDS'),
        Service(name='slow-web', command='exec sleep 9SECONDS00', update_config=UpdateConfig(watch_secs=1))]
"""


def is_available():
    return shutil.which("restic") and (CONDA / "weed").exists()


def serve_sftp(host, name):
    """Returns the settings of a repository on that host."""
    host.run("useradd --create-home storage; systemctl unmask ssh; systemctl start ssh")
    host.run("mkdir .ssh; ssh-keygen -q -t ed25519 -N '' -f key; cp key.pub .ssh/authorized_keys", "storage")
    return (
        f"RESTIC_REPOSITORY=sftp:storage@{host.name}:{name}\nRESTIC_PASSWORD=sftp-password\n"
        f"SSH_KNOWN_HOSTS='{host.run(f'ssh-keyscan {host.name}')}'\nSSH_KEY='{host.run('cat key', 'storage')}'\n"
    )


def without_nightly_backup(job_file):
    """The steps count the runs, so none may start on its own."""
    hour = (time.gmtime().tm_hour + 12) % 24
    return job_file.replace("Backup(", f"Backup(schedule='0 {hour} * * *', ")


def s3(cluster, bucket):
    return f"s3:http://{cluster.network.outside}:8333/{bucket}"


def back_up(cluster, job, user="shop", start=None, outcome="FINISHED"):
    def ended():
        return {(name, task["status"]) for name, task in cluster.tasks(job, "FINISHED", "FAILED").items()}

    before = ended()
    (start or (lambda: cluster.client(f"aurora cron start {job}", user)))()
    [(_, status)] = wait_for("the backup", lambda: ended() - before)
    assert status == outcome, cluster.client(f"aurora logs {job} 2>&1", user)


def mount_data(host):
    host.path(DATA).mkdir(exist_ok=True)
    shell(f"mount -o loop,commit=600 data.disk '{host.path(DATA)}'", cwd=host.root.parent)


def cut_power(cluster, host):
    """Loses what was not synced to the disk of the data directories."""
    host.crash()
    shell(f"cp --sparse=always data.disk copy; umount '{host.path(DATA)}'; mv copy data.disk", cwd=host.root.parent)
    mount_data(host)
    host.boot()
    cluster.wait_for_members()


def s3_server_starts(cluster):
    """As late as possible, because SeaweedFS uses half a core even when it is idle."""
    network = cluster.network
    directory = network.directory / "s3"
    directory.mkdir()
    keys = [{"accessKey": "tester", "secretKey": "tester-secret"}]
    users = directory / "users.json"
    users.write_text(json.dumps({"identities": [{"name": "tester", "credentials": keys, "actions": ["Admin"]}]}))
    options = f"-dir={directory} -ip={network.outside} -volume.max=50 -s3 -s3.config={users}"
    # Its parts talk through sockets in /tmp, which would connect them to those of another scenario.
    private = ["unshare", "--mount", "sh", "-ec", WITH_OWN_TMP, PROJECT]
    network.start_server("s3", [*private, CONDA / "weed", "server", *options.split()])
    wait_for("S3", lambda: request(network.outside, 8333, "/")[0] == 403)
    wait_for("a writable volume", lambda: '"fid"' in request(network.outside, 9333, "/dir/assign")[1])


def storage_is_prepared(cluster):
    cluster.storage = cluster.network.add_host("laptop", is_member=False)
    cluster.storage.boot()
    cluster.sftp = serve_sftp(cluster.storage, "disk/uploads")
    cluster.storage.run("mkdir /home/storage/disk; mount -t tmpfs -o size=1g tmpfs /home/storage/disk")
    for host in cluster.hosts:
        shutil.copy(shutil.which("restic"), host.path("/usr/bin"))
        host.shut_down()
        shell("truncate -s 1G data.disk; mkfs.ext4 -q data.disk", cwd=host.root.parent)
        mount_data(host)
        host.boot()
    cluster.wait_for_members()


def files_are_backed_up_to_sftp(cluster):
    host = cluster.follower()
    host.write("/home/dba/app/media.aurora", without_nightly_backup(documented(PAGE, "name='media'")))
    host.write("/home/dba/backups.env", cluster.sftp)
    host.run("chown -R dba: /home/dba/app")
    commands = documented(PAGE, "aurora secret set")
    back_up(cluster, "media-backup-uploads", "dba", lambda: host.run(f"cd app; {commands}", "dba"))
    fill = f"cd {INSTANCE}/uploads; head -c 100M /dev/urandom | split -b 1M; sync -f ."
    cluster.files = tutorial.host_of(cluster, "media").run(f"{fill}; {CHECKSUM}", "dba")


def full_repository_is_a_problem(cluster):
    cluster.storage.run("mount -o remount,size=1m /home/storage/disk")
    back_up(cluster, "media-backup-uploads", "dba", outcome="FAILED")
    wait_for("the problem", lambda: "is full" in cluster.follower().attempt("aurora doctor", "dba").stdout)
    cluster.storage.run("mount -o remount,size=1g /home/storage/disk")


def check_files(cluster):
    cluster.follower().attempt("aurora start media; aurora start media-backup-uploads", "dba")
    found = wait_for("the service", lambda: cluster.client(f"aurora exec media -- sh -c '{CHECKSUM}'", "dba"))
    assert found == cluster.files
    # A task accepts commands before it is reported as running.
    wait_for("its state", lambda: cluster.tasks("media", "RUNNING"))


def interrupt(cluster, command, host):
    """Cuts the power of a host as soon as the command has begun to write its new directory."""
    client = next(it for it in cluster.hosts if it is not host)
    with ThreadPoolExecutor() as pool:
        pool.submit(client.attempt, command, "dba")
        first = wait_for("a file", lambda: list(host.path(INSTANCE).glob(".incoming*/uploads/*")), interval=0.01)[0]
        # Otherwise the copy could end before the host does.
        host.freeze()
        assert first.parent.exists()
        cut_power(cluster, host)


def power_cut_during_a_backup_loses_nothing(cluster):
    host = tutorial.host_of(cluster, "media")
    locks = Path(f"/proc/{cluster.storage.init}/root/home/storage/disk/uploads/locks")

    def start():
        # The failed backup may have left one. An incomplete lock has a longer name.
        old = set(locks.iterdir())
        cluster.client("aurora cron start media-backup-uploads", "dba")
        wait_for("the lock", lambda: set(locks.glob("?" * 64)) - old, interval=0.05)
        host.freeze()
        cut_power(cluster, host)

    # The run continues after the boot, past its own stale lock.
    back_up(cluster, "media-backup-uploads", "dba", start)
    check_files(cluster)


def power_cuts_during_and_after_a_restore_lose_nothing(cluster):
    host = tutorial.host_of(cluster, "media")
    restore = documented(PAGE, "aurora data restore media").strip() + " --yes"
    interrupt(cluster, restore, host)
    check_files(cluster)
    cluster.client(restore, "dba")
    cut_power(cluster, host)
    check_files(cluster)
    assert host.run(f"cd $(ls -d {INSTANCE}/uploads.before-* | head -1); cksum *") == cluster.files


def power_cuts_during_and_after_a_move_lose_nothing(cluster):
    source = tutorial.host_of(cluster, "media")
    target = next(it for it in cluster.hosts if it is not source)
    move = documented("packaging/manual/data.md", "data move").replace("db2", target.name).replace(" db", " media")
    # The power is cut before the start.
    move = move.removesuffix("aurora start media\n")
    interrupt(cluster, move, target)
    check_files(cluster)
    cluster.client(move, "dba")
    cut_power(cluster, target)
    check_files(cluster)
    assert tutorial.host_of(cluster, "media") is target


def host_that_is_down_does_not_stop_the_other_backups(cluster):
    client = cluster.follower()
    client.write("/home/dba/each.aurora", without_nightly_backup(PER_HOST))
    client.run("aurora deploy each.aurora", "dba")
    down = next(it for it in cluster.hosts if it not in (client, cluster.leader()))

    def run(total):
        client.run("aurora cron start each-backup-own", "dba")
        wait_for("the backups", lambda: len(cluster.tasks("each-backup-own", "FINISHED")) == total)

    down.shut_down()
    run(2)
    run(4)
    down.boot()
    wait_for("the last one", lambda: len(cluster.tasks("each-backup-own", "FINISHED")) == 5)
    cluster.wait_for_members()


def shop_and_cluster_are_backed_up_to_s3_under_writes(cluster):
    tutorial.edit(cluster, f"echo 'RESTIC_REPOSITORY={s3(cluster, 'shop')}\nRESTIC_PASSWORD=x\n{S3_KEYS}' >backups.env")
    commands, database = documented(tutorial.PAGE, "secret set backups"), set(cluster.tasks("db", "RUNNING"))
    with load(cluster):
        wait_for("orders", lambda: len(cluster.orders) > 30)
        saved = set(cluster.orders)
        back_up(cluster, "db-backup-pg", start=lambda: tutorial.shop(cluster, commands))
        cluster.follower().run(with_password(cluster_command(cluster, "backup setup")))
    assert set(cluster.tasks("db", "RUNNING")) == database
    assert " ago" in tutorial.shop(cluster, "aurora data list db")
    cluster.orders = saved


def migration_is_deployed_after_the_backup(cluster):
    change = """execute("ALTER TABLE orders ADD COLUMN IF NOT EXISTS note text")"""
    for host in cluster.hosts:
        path = host.path("/home/shop/shop/app/migrate.py")
        path.write_text(f"{path.read_text()}{change}\n")
    tutorial.edit(cluster, "sed -i \"s/(item) VALUES (%s)/(item, note) VALUES (%s, '')/\" app/app.py")
    tutorial.edit(cluster, tutorial.SHORTEN_WATCH)
    tutorial.shop(cluster, "aurora deploy shop.aurora")
    control = "Package: shop-fonts\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n"
    for host in cluster.hosts:
        host.run(f"mkdir -p p/DEBIAN; printf '{control}' > p/DEBIAN/control; dpkg-deb -b p p.deb; dpkg -i p.deb")
    cluster.follower().run("aurora backup now")


def cluster_command(cluster, text):
    command = documented("packaging/manual/backup.md", text).strip().removeprefix("sudo ")
    return command.replace("s3:s3.example.com/cluster", s3(cluster, "cluster"))


def with_password(command, password="cluster-password"):
    return f"RESTIC_PASSWORD={password} {' '.join(S3_KEYS.split())} {command}"


def every_host_is_lost_and_a_new_one_takes_over(cluster):
    for host in cluster.hosts:
        host.crash()
    cluster.hosts.clear()
    host = cluster.network.add_host("four")
    # A newer restic, and other user IDs.
    shutil.copy(CONDA / "restic", host.path("/usr/bin"))
    host.boot()
    host.run("apt install /srv/packages/current/*.deb; useradd -m -u 2001 other")
    restore = cluster_command(cluster, "--from")
    assert "password does not open" in host.attempt(with_password(restore, "wrong")).stderr

    def follow(output, program):
        commands = [it.strip().removeprefix("sudo ") for it in output.splitlines() if it.startswith("  ")]
        commands = [it for it in commands if it.startswith(program)]
        host.run("; ".join(commands))
        return len(commands)

    needs = host.attempt(with_password(restore) + " < /dev/null").stdout
    assert "\n  shop-fonts" in needs and follow(needs, "useradd") == 2, needs
    # As if a package that the restore has asked for had started its own server.
    host.run("systemd-run --unit=squatter python3 -m http.server 5432")
    wait_for("the other server", lambda: host.run("curl -fsS localhost:5432"))
    result = host.attempt(with_password(restore) + " --yes")
    advice = "sudo systemctl disable --now squatter"
    assert result.returncode and advice in result.stdout and advice in result.stderr, result
    assert "port 5432 is not forwarded" in result.stderr, result
    [restart] = re.findall("Free the port, and run '(.*)'", result.stderr)
    host.run(f"systemctl stop squatter; {restart}")
    wait_for("the database", lambda: host.run("pg_isready -h localhost"))
    # One host has room for one of three instances.
    assert result.stderr.count("Cannot restore") == 2 and "one instance per host" in result.stderr, result
    assert result.stderr.count("WARN") == 1 and "is not valid for four" in result.stderr, result
    # That makes five commands.
    assert follow(result.stdout, "aurora start") == 1
    assert wait_for("an order", lambda: host.run(f"curl -fsS -d hat localhost:{PORT}/orders")) == "ordered"
    assert "is down" not in host.attempt("aurora doctor").stdout
    hosts = wait_for("the instance", lambda: host.run(f"grep -B9 four {DATA}/dba/prod/each/*/own/hosts"))
    assert not hosts.startswith("four"), "it has started empty"
    wait_for("the problem", lambda: "new hosts get no instance" in host.attempt("aurora doctor").stdout)
    other_role = host.attempt("aurora data restore --all --yes --json", "shop")
    assert other_role.returncode == 0 and "Skipped local/dba/prod/each," in other_role.stderr, other_role
    assert "local/dba/prod/each" in json.loads(other_role.stdout)["skipped"], other_role
    stored = wait_for("the orders", lambda: tutorial.get(host, "/orders"))
    assert cluster.orders and not cluster.orders - set(stored.split()), "orders from before the backup are missing"
    wait_for("the service", lambda: host.attempt("aurora exec media -- true", "dba").returncode == 0)
    assert host.run(f"aurora exec media -- sh -c '{CHECKSUM}'", "dba") == cluster.files


def backup_from_the_middle_of_a_deploy_runs_no_migration(cluster):
    def deploy(host, seconds, ending=""):
        host.write("/home/shop/slow.aurora", SLOW.replace("SECONDS", str(seconds)))
        host.run(f"aurora deploy slow.aurora {ending}", "shop")

    [old] = cluster.hosts
    old.run("aurora remove each each-backup-own; aurora data backup db; aurora data backup media")
    deploy(old, 0)
    deploy(old, 600, "> /dev/null 2>&1 &")
    wait_for("the migration", lambda: " 1/1 " in old.run("aurora status slow-migrate"))
    old.run("aurora backup now")
    old.crash()
    cluster.hosts.clear()
    host = cluster.network.add_host("five")
    shutil.copy(CONDA / "restic", host.path("/usr/bin"))
    host.boot()
    host.run("apt install /srv/packages/current/*.deb; useradd -m shop; useradd -m dba")
    output = host.run(with_password(cluster_command(cluster, "--from")) + " --yes 2>&1")
    assert output.index("middle of a deploy") < output.index("Restoring"), output
    assert "The services are running" in output and "aurora start" not in output.split("Restored")[-1], output
    assert host.run(f"curl -fsS -d cap localhost:{PORT}/orders") == "ordered"
    assert "stopped" in host.attempt("aurora status slow-migrate").stdout
    deploy(host, 1)
    assert "mixed versions" not in host.attempt("aurora doctor").stdout
