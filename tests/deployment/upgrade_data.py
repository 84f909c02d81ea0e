"""Steps for a service of release 0.8.0 that has data in its tree, on the host of upgrade_web.py."""

import shlex
import shutil

import recovery
import upgrade
import upgrade_web
from hosts import PROJECT, wait_for
from upgrade_web import BACKUPS

BACKUP_JOBS = "album-backup-db", "album-backup-media"
WRITE = """import sqlite3, sys
with sqlite3.connect('db.sqlite3') as db:
    db.execute('CREATE TABLE IF NOT EXISTS captions (text)')
    db.execute('DELETE FROM captions')
    db.execute('INSERT INTO captions VALUES (?)', sys.argv[1:])
open('media/photo', 'w').write(sys.argv[1])
"""
READ = "import sqlite3; print(*sqlite3.connect('db.sqlite3').execute('SELECT text FROM captions').fetchone())"
# It has JSON fields that tests/e2e/interfaces.py cannot produce.
LIST = "aurora data restore local/shop/prod/album --list --json"


def app(cluster, script):
    return cluster.hosts[0].run(f"cd album; {script}", "shop")


def write(cluster, text):
    app(cluster, f"aurora exec album -- python3 -c {shlex.quote(WRITE)} {text}")


def served(cluster):
    def read():
        found = {it: app(cluster, f"curl -fsS localhost:8002/{it}") for it in ("page", "build", "media/photo")}
        return found | {"caption": app(cluster, f"aurora exec album -- python3 -c {shlex.quote(READ)}")}

    return wait_for("the album", read)


def tasks(cluster):
    return set(cluster.tasks("album", "RUNNING")), cluster.hosts[0].run("pgrep -f '^python3 -m http.server'")


def status_with_requests(cluster):
    return wait_for("the requests", lambda: "period_secs" in (it := app(cluster, "aurora status --json")) and it)


def next_release_serves_the_album(cluster):
    [host] = cluster.hosts
    upgrade.move_on(cluster, "0.8.0")
    shutil.copy(PROJECT / "tests/deployment/jobs/album.aurora", host.path("/srv"))
    host.run("mkdir album; cp /srv/album.aurora album; echo first > album/page", "shop")
    app(cluster, "aurora deploy --yes; echo second > page; aurora deploy --yes")
    write(cluster, "saved")
    cluster.album, cluster.album_tasks = served(cluster), tasks(cluster)
    assert [cluster.album[it] for it in ("page", "media/photo", "caption")] == ["second", "saved", "saved"]
    cluster.status = status_with_requests(cluster)
    # That includes the processes of the album.
    cluster.running = upgrade_web.tasks(cluster)


def next_release_backs_up_the_album_and_the_cluster(cluster):
    [host] = cluster.hosts
    for job in BACKUP_JOBS:
        recovery.back_up(cluster, job)
    host.run(f"aurora backup now; cp -a {BACKUPS} {BACKUPS}.0.8.0")
    cluster.documents |= {it: host.run(it) for it in (LIST, "aurora backup status --json")}


def album_is_unchanged(cluster):
    assert (served(cluster), tasks(cluster)) == (cluster.album, cluster.album_tasks)
    upgrade.check_fields_remain(cluster.status, status_with_requests(cluster))


def old_backups_of_the_album_are_restored(cluster):
    write(cluster, "later")
    assert served(cluster) == cluster.album | {"media/photo": "later", "caption": "later"}
    app(cluster, "aurora data restore album --yes")
    assert served(cluster) == cluster.album


def check_page(cluster, page):
    found = served(cluster)
    assert found == cluster.album | {"page": page, "build": found["build"]}, found


def album_is_reverted_and_then_moved_with_its_data(cluster):
    app(cluster, "aurora revert album")
    check_page(cluster, "first")
    app(cluster, "echo third > page; aurora deploy --yes")
    check_page(cluster, "third")


def cluster_backup_with_the_album_is_restored_on_an_empty_host(cluster):
    upgrade_web.restore_on_an_empty_host(cluster, "0.8.0")
    check_page(cluster, "second")
