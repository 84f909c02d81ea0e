//! Backups of files that include SQLite databases in use.

use super::data_backups::{
    PLAIN, await_doctor, await_run, deploy, inside, is_possible, restic, snapshots,
    use_restic_in_store, with_current_restic, with_repository,
};
use super::data_restores::{deploy_source, shell};
use crate::deploy::plans::{assert_has, run, started};
use aurora_harness::world::{World, text, wait};
use aurora_testkit::require_program;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;

/// Stores an upload, and then a row for it in each of three databases: one with a rollback journal, one with a log that
/// stays open, and one with a log that disappears after each write.
const WRITER: &str = r#"
import os, sqlite3, time
os.chdir(os.environ['DATA'])
os.makedirs('a [b]*', exist_ok=True)
def connect(name, mode):
    database = sqlite3.connect(name, timeout=60, isolation_level=None)
    database.executescript(f'PRAGMA journal_mode = {mode}; CREATE TABLE IF NOT EXISTS rows (name, filler)')
    return database
lasting = [connect('journal', 'DELETE'), connect('a [b]*/$HOME.db', 'WAL')]
while True:
    name = f'upload-{time.time_ns()}'
    with open(name, 'w') as upload:
        upload.write(name)
    brief = connect('brief', 'WAL')
    for database in lasting + [brief]:
        database.execute('INSERT INTO rows VALUES (?, randomblob(9000))', [name])
    brief.close()
    time.sleep(0.05)
"#;
const CHECK: &str = r#"
import os, sqlite3
os.chdir(os.environ['DATA'])
for name, mode in ('journal', 'delete'), ('a [b]*/$HOME.db', 'wal'), ('brief', 'wal'):
    assert not any(os.path.exists(name + it) for it in ('-wal', '-shm', '-journal')), name
    database = sqlite3.connect(name)
    assert database.execute('PRAGMA integrity_check').fetchall() == [('ok',)]
    assert database.execute('PRAGMA journal_mode').fetchone() == (mode,)
    rows = [it for it, in database.execute('SELECT name FROM rows')]
    assert rows and all(open(it).read() == it for it in rows), name
    database.execute('DELETE FROM rows')
"#;

fn deploy_writer(world: &World, settings: &str) {
    let source = format!(
        "base = service(env={{'DATA': '{{{{data[d]}}}}', 'WRITER': {WRITER:?}, 'CHECK': {CHECK:?}}},
                        data=Data('d', backup=backup({settings})))
jobs = [base(name='app', command='exec python3 -c \"$WRITER\"'), base(name='spare', command='exec sleep 600')]"
    );
    deploy_source(world, &source);
}

/// Returns the output of the backup.
fn check_backup(world: &World) -> String {
    let output = run(world, "data backup app", 0);
    let restored = run(world, "data restore spare --from=app --yes", 0);
    assert!(!restored.contains("files changed"), "{restored}");
    shell(
        world,
        "spare",
        "python3 -c \"$CHECK\"; test -z \"$(ls -A $DATA | grep aurora-sqlite)\"",
    );
    output
}

fn check_busy_databases(world: &World) {
    for settings in ["", "allow_changes=True"] {
        deploy_writer(world, settings);
        let output = check_backup(world);
        assert!(!output.contains("like any other file"), "{output}");
    }
    let latest = text(
        &restic(world, "ls latest --host=nobody/devel/app/0/d")
            .output()
            .unwrap(),
    );
    assert_has(&latest, &["/aurora-sqlite/journal", "/aurora-data/upload-"]);
    assert!(
        !latest.contains("-wal") && !latest.contains("/aurora-data/journal"),
        "{latest}"
    );
}

#[test]
fn busy_databases_are_restored_with_the_files_of_their_rows() {
    if is_possible() && require_program("sqlite3").is_some() {
        check_busy_databases(&with_repository(started("sqlite-busy")));
    }
}

#[test]
fn current_restic_saves_busy_databases_alike() {
    if let Some(world) = with_current_restic("sqlite-current") {
        check_busy_databases(&world);
    }
}

/// Returns the tags of a snapshot, with only the length of those values that differ between runs.
fn tags_of(snapshot: &Value) -> Vec<String> {
    let tags = snapshot["tags"].as_array().unwrap().iter();
    let mut tags = Vec::from_iter(tags.map(|it| match it.as_str().unwrap().split_once('=') {
        Some((name, value)) if name != "size" => format!("{name}:{}", value.len()),
        _ => it.as_str().unwrap().to_owned(),
    }));
    tags.sort();
    tags
}

/// Later releases must restore these snapshots.
#[test]
fn layout_of_a_snapshot_with_databases_is_stable() {
    if !is_possible() || require_program("sqlite3").is_none() {
        return;
    }
    let world = with_repository(started("sqlite-layout"));
    // The added files make the passes differ, so that the last one needs a confirmation.
    let job = "command='cd $DATA; while sleep 0.1; do touch added-$(date +%s%N); done', env={'DATA': '{{data[d]}}'}";
    deploy(&world, job, "");
    inside(&world, 0, "mkdir sub; touch sub/db-journal; printf abc > sub/upload
        sqlite3 sub/db 'PRAGMA page_size = 512; PRAGMA journal_mode = TRUNCATE; CREATE TABLE a (b)'");
    run(&world, "data backup app", 0);
    let mut all = snapshots(&world);
    all.sort_by_key(|it| it["paths"].as_array().unwrap().len());
    let [confirmation, copy] = &all[..] else {
        panic!("{all:?}");
    };
    assert_eq!(
        tags_of(copy),
        [
            "after:64",
            "aurora-data",
            "identity:16",
            "round:13",
            "size=1027"
        ]
    );
    assert_eq!(
        tags_of(confirmation),
        ["aurora-data", "confirms:64", "identity:16", "round:13"]
    );
    let id = copy["id"].as_str().unwrap();
    assert_has(
        &confirmation["tags"].to_string(),
        &[&format!("confirms={id}")],
    );
    assert!(
        all.iter()
            .all(|it| it["hostname"] == "nobody/devel/app/0/d")
    );
    let listed = text(&restic(&world, &format!("ls {id}")).output().unwrap());
    let paths = listed
        .lines()
        .filter(|it| it.starts_with('/') && !it.contains("/added-"));
    assert_eq!(
        Vec::from_iter(paths),
        [
            "/aurora-data",
            "/aurora-data/sub",
            "/aurora-data/sub/upload",
            "/aurora-sqlite",
            "/aurora-sqlite/sub",
            "/aurora-sqlite/sub/db"
        ]
    );
}

fn with_wrapper(name: &str, script: &str) -> World {
    let world = with_repository(started(name));
    let wrapper = world.path("store/restic");
    fs::write(&wrapper, script).unwrap();
    fs::set_permissions(wrapper, fs::Permissions::from_mode(0o755)).unwrap();
    use_restic_in_store(&world);
    world
}

/// Starts each pass only after the application has removed a file.
const RESTIC_AFTER_REMOVAL: &str = r#"#!/bin/sh
PATH=/usr/local/bin:/usr/bin:/bin
if [ "$1 $3" = 'backup /aurora-data' ]; then
    before=$(ls $3 | sed -n 1p)
    while [ -e "$3/$before" ]; do sleep 0.05; done
fi
exec restic "$@"
"#;

#[test]
fn removed_file_makes_a_backup_inconsistent_and_the_command_fail() {
    if !is_possible() {
        return;
    }
    let world = with_wrapper("sqlite-removed", RESTIC_AFTER_REMOVAL);
    let job = "command='cd {{data[d]}}; touch 0; while sleep 0.3; do old=$(ls); touch $(date +%s%N); rm $old; done'";
    deploy(&world, job, "");
    let output = run(&world, "data backup app", 4);
    assert_has(
        &output,
        &["has no good copy", "Files changed during the copy, such as"],
    );
}

/// Starts each pass only after a whole iteration of the application's loop.
const RESTIC_AFTER_GROWTH: &str = r#"#!/bin/sh
PATH=/usr/local/bin:/usr/bin:/bin
if [ "$1 $3" = 'backup /aurora-data' ]; then
    before=$(wc -l < $3/log)
    while [ $(wc -l < $3/log) -lt $((before + 2)) ]; do sleep 0.05; done
fi
exec restic "$@"
"#;

#[test]
fn only_one_file_may_grow_during_a_backup() {
    if !is_possible() {
        return;
    }
    let world = with_wrapper("sqlite-log", RESTIC_AFTER_GROWTH);
    let job = "command='cd $DATA; while date >> log; do test -f store && date >> store; sleep 0.1; done', \
        env={'DATA': '{{data[d]}}'}";
    deploy(&world, job, "");
    inside(&world, 0, "echo mark >> log");
    run(&world, "data backup app", 0);
    inside(&world, 0, "rm log");
    run(&world, "data restore app --yes", 0);
    assert_eq!(inside(&world, 0, "grep mark log"), "mark");
    inside(&world, 0, "touch store");
    assert_has(&run(&world, "data backup app", 4), &["has no good copy"]);
}

/// Lets the application delete a row and its file after the database was copied, and before restic reads anything.
const RESTIC_AFTER_DELETION: &str = r#"#!/bin/sh
PATH=/usr/local/bin:/usr/bin:/bin
if [ "$1 $3" = 'backup /aurora-data' ]; then
    touch "$(dirname "$0")/begun"
    while [ -e "$3/upload" ]; do sleep 0.05; done
fi
exec restic "$@"
"#;

#[test]
fn database_is_copied_again_if_a_file_vanishes_before_the_first_pass() {
    if !is_possible() || require_program("sqlite3").is_none() {
        return;
    }
    let world = with_wrapper("sqlite-deleted", RESTIC_AFTER_DELETION);
    deploy(&world, PLAIN, "");
    inside(
        &world,
        0,
        "touch upload; sqlite3 db 'CREATE TABLE uploads AS SELECT 1'",
    );
    run(&world, "cron start app-backup-d", 0);
    wait("the first pass", || world.path("store/begun").exists());
    inside(&world, 0, "sqlite3 db 'DELETE FROM uploads'; rm upload");
    assert_has(&await_run(&world), &["Saved nobody/devel/app/0/d."]);
    run(&world, "data restore app --yes", 0);
    assert_eq!(
        inside(&world, 0, "sqlite3 db 'SELECT count(*) FROM uploads'; ls"),
        "0\ndb"
    );
}

#[test]
fn database_that_cannot_be_copied_is_saved_like_other_files() {
    if !is_possible() || require_program("sqlite3").is_none() {
        return;
    }
    let world = with_repository(started("sqlite-fallback"));
    deploy(&world, PLAIN, "disk='64MB'");
    // The transaction exceeds the cache, so the crash leaves a database that only its journal can repair.
    let script = "sqlite3 idle 'CREATE TABLE a AS SELECT 1'; cksum idle > sum; chmod 640 idle
        cp idle large; truncate -s 40M large
        sqlite3 crashed 'CREATE TABLE a AS SELECT 2 AS b'
        sqlite3 crashed 'PRAGMA cache_size = 1; BEGIN; UPDATE a SET b = randomblob(900000)' \
            '.shell kill -9 $PPID' || test -s crashed-journal";
    inside(&world, 0, script);
    let output = run(&world, "data backup app", 0);
    assert_has(
        &output,
        &[
            "crashed",
            "unfinished transaction",
            "large",
            "half of the Backup's `disk`",
        ],
    );
    assert!(!output.contains("\\n"), "{output}");
    await_doctor(&world, "reads like any other file");
    wait("the expiry of the first pass", || {
        snapshots(&world).len() == 1
    });
    run(&world, "data restore app --yes", 0);
    let found = "cksum idle | cmp - sum; stat -c %a idle; stat -c %s large; sqlite3 crashed 'SELECT b FROM a'";
    assert_eq!(inside(&world, 0, found), "640\n41943040\n2");
}
