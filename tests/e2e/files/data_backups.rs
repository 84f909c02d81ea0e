//! Backups and restores of data directories, with real restic.

use super::restic_repository;
use crate::deploy::plans::{assert_has, run, started};
use crate::hosts::commands::wait_for;
use crate::images::containers;
use crate::images::image_jobs::set_secret;
use aurora_harness::engine;
use aurora_harness::job::{job_of, status_of, tasks_with_retries};
use aurora_harness::world::{
    WAIT_TIMEOUT, World, create_shared_dir, free_port, text, wait, wait_up_to,
};
use aurora_testkit::{require_program, require_root};
use aurora_thrift::api::ScheduleStatus;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

const NOBODY: u32 = 65_534;
pub(super) const PLAIN: &str = "command='exec sleep 600', env={'DATA': '{{data[d]}}'}";

pub(super) fn is_possible() -> bool {
    require_root() && require_program("restic").is_some()
}

pub(super) fn set_repository(world: &World, password: &str) {
    let path = world.path("store/repository");
    set_secret(
        world,
        "backups",
        &format!(
            "RESTIC_REPOSITORY={}\r\nRESTIC_PASSWORD={password}",
            path.display()
        ),
    );
}

pub(super) fn use_restic_in_store(world: &World) {
    set_repository(
        world,
        &format!("open-sesame\nPATH={}", world.path("store").display()),
    );
}

pub(super) fn with_repository(world: World) -> World {
    restic_repository::create(&world.path("store/repository"));
    with_empty_store(world)
}

/// The first backup has to create the repository.
pub(super) fn with_empty_store(world: World) -> World {
    create_shared_dir(&world.path("store"));
    set_repository(&world, "open-sesame");
    world
}

/// Returns the path of the job file.
pub(super) fn deploy(world: &World, job: &str, backup: &str) -> String {
    let (file, store) = (
        world.path("app.aurora").display().to_string(),
        world.path("store"),
    );
    let path = if job.contains("image") { "'/d', " } else { "" };
    let source = format!(
        "backup = Backup(to=Secret('backups'), paths={store:?}, schedule='0 3 29 2 *')({backup})\n\
         jobs = [Service(name='app', role='nobody', environment='devel', data=Data('d', {path}backup=backup),
                         update_config=UpdateConfig(watch_secs=1), {job})]"
    );
    fs::write(&file, source).unwrap();
    run(world, &format!("deploy {file} app"), 0);
    file
}

pub(super) fn inside(world: &World, instance: u32, script: &str) -> String {
    let output = world.client(&[
        "exec",
        &format!("app/{instance}"),
        "--",
        "sh",
        "-ec",
        &format!("cd $DATA; {script}"),
    ]);
    assert!(output.status.success(), "{}", text(&output));
    text(&output).trim().to_owned()
}

/// Does not wait for the retry of a failure.
pub(super) fn await_run(world: &World) -> String {
    // A locked repository alone is retried for half a minute.
    wait_up_to(3 * WAIT_TIMEOUT, "the backup", || {
        let tasks = tasks_with_retries(world);
        let mut own = tasks.iter().filter(|it| job_of(it) == "app-backup-d");
        own.all(|it| {
            matches!(
                status_of(it),
                ScheduleStatus::Finished | ScheduleStatus::Failed | ScheduleStatus::Throttled
            )
        })
    });
    let status = text(&world.client(&["status", "app-backup-d"]));
    text(&world.client(&["logs", "app-backup-d"])) + &status.replace("\n    ", " ")
}

/// Returns the output of the run.
pub(super) fn back_up(world: &World) -> String {
    run(world, "cron start app-backup-d", 0);
    await_run(world)
}

pub(super) fn restic(world: &World, arguments: &str) -> Command {
    let mut command = Command::new("restic");
    command
        .arg("--no-cache")
        .args(arguments.split(' '))
        .uid(NOBODY)
        .current_dir("/");
    command
        .env("RESTIC_REPOSITORY", world.path("store/repository"))
        .env("RESTIC_PASSWORD", "open-sesame");
    command
}

pub(super) fn snapshots(world: &World) -> Vec<Value> {
    serde_json::from_slice(
        &restic(world, "snapshots --json --no-lock")
            .output()
            .unwrap()
            .stdout,
    )
    .unwrap()
}

pub(super) fn await_doctor(world: &World, expected: &str) {
    wait(expected, || {
        text(&world.client(&["doctor"])).contains(expected)
    });
}

#[test]
fn each_instance_is_restored_and_keeps_what_it_replaces() {
    if !is_possible() {
        return;
    }
    let world = with_empty_store(started("backup-files"));
    let file = deploy(&world, PLAIN, "");
    await_doctor(&world, "has no backup");
    run(&world, "scale app 2", 0);
    for instance in 0..2 {
        inside(
            &world,
            instance,
            &format!("echo {instance} > row; ln -s row link; test -z \"$AURORA_REPOSITORY\""),
        );
    }
    assert_has(
        &back_up(&world),
        &["Saved nobody/devel/app/1/d.", "Checked"],
    );
    assert_eq!(run(&world, "data list", 0).matches(" ago").count(), 2);
    let page = world.get("/scheduler/nobody/devel/app").unwrap().1;
    assert_has(&page, &["Backup of d</dt><dd><time", ">app-backup-d</a>"]);
    assert_eq!(snapshots(&world).len(), 2);
    inside(&world, 1, "echo later > row");
    assert_has(
        &run(&world, "data restore app/1 --at=1d --yes", 4),
        &["The oldest is"],
    );
    assert_has(
        &text(&world.client(&["data", "restore", "app/1"])),
        &["old (snapshot", "--yes"],
    );
    run(&world, "data restore app/1 --yes", 0);
    assert_eq!(inside(&world, 1, "touch row new; cat link"), "1");
    let mut listed = Value::Null;
    wait("the survey", || {
        listed = serde_json::from_str(&run(&world, "data list --json", 0)).unwrap();
        listed[2]["copy"].is_object()
    });
    let (name, path) = (&listed[2]["name"], &listed[2]["copy"]["path"]);
    assert_eq!(
        fs::read_to_string(format!("{}/row", path.as_str().unwrap())).unwrap(),
        "later\n"
    );
    run(
        &world,
        &format!("data remove app {} --yes", name.as_str().unwrap()),
        0,
    );

    // A cluster that has never seen the job.
    let other = started("backup-files-other");
    set_secret(
        &other,
        "backups",
        &format!(
            "RESTIC_REPOSITORY={:?}\nRESTIC_PASSWORD=open-sesame",
            world.path("store/repository")
        ),
    );
    wait_for(&other, "127.0.0.1", "/agent/connected", &true.into());
    run(&other, &format!("data restore app --yes --file={file}"), 0);
    run(&other, &format!("deploy {file}"), 0);
    assert_eq!(inside(&other, 0, "cat row"), "0");
}

#[test]
fn rejected_backup_is_not_restored_again() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("backup-rollback"));
    deploy(&world, PLAIN, "");
    for row in ["good", "bad"] {
        inside(&world, 0, &format!("echo {row} > row"));
        back_up(&world);
    }
    let first = snapshots(&world).remove(0);
    let restore = format!("data restore app --at={}", first["time"].as_str().unwrap());
    let saved: jiff::Timestamp = first["time"].as_str().unwrap().parse().unwrap();
    wait("the survey", || {
        let listed: Value = serde_json::from_str(&run(&world, "data list --json", 0)).unwrap();
        listed[0]["copy"]["changed_ms"].as_i64() > Some(saved.as_millisecond())
    });
    let plan = text(&world.client(&Vec::from_iter(restore.split(' '))));
    assert_has(&plan, &["has later changes"]);
    run(&world, &format!("{restore} --yes"), 0);
    await_run(&world);
    let output = run(&world, "data restore app --yes", 0);
    assert_eq!(inside(&world, 0, "cat row"), "good");
    assert!(!output.contains("started empty"), "{output}");

    // A user who has gone back too far must not get the same copy again.
    run(&world, &format!("{restore} --yes"), 0);
    await_run(&world);
    let rejected: jiff::Timestamp = snapshots(&world)[1]["time"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let soon_after = rejected + std::time::Duration::from_secs(1);
    let output = run(
        &world,
        &format!("data restore app --at={soon_after} --yes"),
        4,
    );
    assert_has(&output, &["more than one history"]);
}

/// Starts each pass only after the file has changed, however long its writer stalls.
const RESTIC_AFTER_CHANGE: &str = r#"#!/bin/sh
PATH=/usr/local/bin:/usr/bin:/bin
if [ "$1" = backup ]; then
    before=$(cksum "$3/mapped")
    while [ "$(cksum "$3/mapped")" = "$before" ]; do sleep 0.05; done
fi
exec restic "$@"
"#;

#[test]
fn changing_files_are_reported_and_only_own_copies_expire() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("backup-changes"));
    let wrapper = world.path("store/restic");
    fs::write(&wrapper, RESTIC_AFTER_CHANGE).unwrap();
    fs::set_permissions(wrapper, fs::Permissions::from_mode(0o755)).unwrap();
    use_restic_in_store(&world);
    let job = r#"command="""exec python3 -c "
import mmap, os, time
file = open('{{data[d]}}/mapped', 'w+b'); file.truncate(8); pages = mmap.mmap(file.fileno(), 8)
while True: pages[:] = os.urandom(8); time.sleep(0.05)" """"#;
    deploy(&world, job, "");
    assert_has(&back_up(&world), &["may be inconsistent"]);
    await_doctor(&world, "files kept changing");
    assert!(!run(&world, "data list", 0).contains(" ago"));
    let own = snapshots(&world)[0]["tags"][1].as_str().unwrap().to_owned();
    for identity in [&own, "identity=other"] {
        let mut old = restic(
            &world,
            &format!(
                "backup /etc/passwd --host=nobody/devel/app/0/d --tag=aurora-data,{identity},dump"
            ),
        );
        assert!(
            old.arg("--time=2020-01-01 00:00:00")
                .output()
                .unwrap()
                .status
                .success()
        );
    }
    deploy(
        &world,
        job,
        "allow_changes=True, keep_daily=1, keep_weekly=0, keep_monthly=0",
    );
    assert!(!back_up(&world).contains("Checked"));
    await_doctor(&world, "no problems");
    assert!(!run(&world, "data list", 0).contains("earlier settings"));
    let left = Vec::from_iter(snapshots(&world).iter().map(|it| it["tags"][1].clone()));
    assert_eq!(left, ["identity=other", &own, &own]);
}

#[test]
fn only_a_complete_dump_counts_and_only_a_complete_restore_switches() {
    if !is_possible() {
        return;
    }
    check_dumps(with_repository(started("backup-dump")));
}

#[test]
fn current_restic_treats_dumps_alike() {
    if let Some(world) = with_current_restic("backup-current") {
        check_dumps(world);
    }
}

pub(super) fn with_current_restic(name: &str) -> Option<World> {
    let program = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/target/tests/recovery/bin/restic"
    );
    let world = with_empty_store(is_possible().then(|| started(name))?);
    if fs::copy(program, world.path("store/restic")).is_err() {
        aurora_testkit::skip("no restic from conda-forge");
        return None;
    }
    use_restic_in_store(&world);
    Some(world)
}

fn check_dumps(world: World) {
    let port = free_port();
    let job = format!(
        "command='exec python3 -m http.server $PORT', expose={port}, env={{'DATA': '{{{{data[d]}}}}'}}"
    );
    let commands = |restore: &str| {
        format!("dump='sh /tmp/dump | cat', restore='cat > {{{{data[d]}}}}/row; {restore}'")
    };
    deploy(&world, &job, &commands("false"));
    for (script, expected) in [("seq 500000; exit 3", "status 3"), ("true", "is empty")] {
        inside(&world, 0, &format!("echo '{script}' > /tmp/dump"));
        assert_has(&back_up(&world), &[expected]);
    }
    // As if it ran out of memory.
    inside(
        &world,
        0,
        "echo '[ ! -e /tmp/begun ] || exit 3; seq 500000; touch /tmp/begun; sleep 600' > /tmp/dump",
    );
    run(&world, "cron start app-backup-d", 0);
    inside(
        &world,
        0,
        "timeout 60 sh -c 'until [ -e /tmp/begun ]; do sleep 0.1; done'",
    );
    wait("the backup to be reported as running", || {
        let mut tasks = tasks_with_retries(&world).into_iter();
        tasks.any(|it| job_of(&it) == "app-backup-d" && status_of(&it) == ScheduleStatus::Running)
    });
    world.client(&[
        "exec",
        "app-backup-d",
        "--",
        "pkill",
        "-KILL",
        "-x",
        "executor",
    ]);
    await_run(&world);
    assert_has(
        &run(&world, "data restore app --list", 4),
        &["has no backup"],
    );
    inside(
        &world,
        0,
        "echo 'echo saved' > /tmp/dump; echo current > row",
    );
    assert_has(&back_up(&world), &["Saved"]);
    assert_eq!(snapshots(&world).len(), 1);
    assert_has(&run(&world, "data restore app --yes", 4), &["status 1"]);
    super::data_restores::await_cleanup(&world);
    let reaches_only_itself = format!("curl -fs localhost:$PORT; ! curl -sm 1 localhost:{port}");
    deploy(&world, &job, &commands(&reaches_only_itself));
    assert_has(&run(&world, "data list", 0), &["with earlier settings"]);
    await_doctor(&world, "no backup with its present repository");
    assert_eq!(inside(&world, 0, "cat row"), "current");
    run(&world, "data restore app --yes", 0);
    assert_eq!(inside(&world, 0, "cat row"), "saved");
}

#[test]
fn faults_of_the_repository_are_named() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("backup-faults"));
    let expect = |backup: &str, cause: &str| {
        deploy(&world, PLAIN, backup);
        assert_has(&back_up(&world), &[cause]);
        await_doctor(&world, cause);
    };
    expect("paths=[]", "outside the backup's paths");
    let mut holder = restic(&world, "backup -q --stdin")
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let is_lock = |it: fs::DirEntry| it.file_name().len() == 64;
    wait("the lock", || {
        fs::read_dir(world.path("store/repository/locks"))
            .unwrap()
            .flatten()
            .any(is_lock)
    });
    holder.kill().unwrap();
    holder.wait().unwrap();
    expect("", "is locked");
    await_doctor(&world, "is saved, but");
    assert_has(&run(&world, "data list", 0), &[" ago"]);
    restic(&world, "backup /etc/passwd --tag=aurora-cluster")
        .output()
        .unwrap();
    expect("", "the cluster and a job share");
    set_repository(&world, "wrong");
    expect("", "password does not open");
    fs::remove_dir_all(world.path("store/repository")).unwrap();
    expect("", "there is no repository");
    run(&world, "scale app 2", 0);
    back_up(&world);
    assert!(!world.path("store/repository/config").exists());
    set_secret(
        &world,
        "backups",
        &format!(
            "RESTIC_REPOSITORY=sftp://127.0.0.1:{}/a\nRESTIC_PASSWORD=x",
            free_port()
        ),
    );
    expect("", "is unreachable");
}

#[test]
fn stopped_backup_becomes_overdue() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("backup-overdue"));
    deploy(&world, PLAIN, "schedule='* * * * *'");
    run(&world, "stop app-backup-d", 0);
    await_doctor(&world, "is not being backed up");
    assert_has(
        &run(&world, "data restore --all", 0),
        &["Still stopped", "app-backup-d"],
    );
    std::thread::sleep(std::time::Duration::from_secs(90));
    await_doctor(&world, "is overdue");
}

#[test]
fn files_of_images_are_restored() {
    let Some(engine) = is_possible().then(|| engine::start("backup")).flatten() else {
        return;
    };
    for (name, container) in [
        ("backup-image", "image='NAME'"),
        ("backup-docker", "container=Docker(image='NAME')"),
    ] {
        let world = with_repository(containers::world(
            name,
            &engine,
            &[],
            &["-docker_image_user=always"],
        ));
        let container = container.replace("NAME", &engine.name());
        deploy(
            &world,
            &format!(
                "{container}, user='root', network='host', command='exec sleep 600', env={{'DATA': '/d'}}"
            ),
            "",
        );
        inside(
            &world,
            0,
            "umask 077; echo a > a; echo b > b; busybox chown 777:29 b .",
        );
        assert_has(&back_up(&world), &["Saved"]);
        inside(&world, 0, "rm a b");
        run(&world, "data restore app --yes", 0);
        assert_eq!(inside(&world, 0, "cat a b"), "a\nb");
        if name == "backup-image" {
            assert_eq!(
                inside(&world, 0, "busybox stat -c %u:%g a b ."),
                "0:0\n777:29\n777:29"
            );
        }
    }
}

#[test]
fn rehearsal_restores_data_and_writes_to_no_repository() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("backup-original"));
    deploy(&world, PLAIN, "");
    inside(&world, 0, "echo saved > row");
    back_up(&world);
    let file = world.path("cluster.backup").display().to_string();
    run(&world, &format!("backup save {file}"), 0);
    let mut trial = World::new("backup-rehearsal");
    for key in ["agent.key", "replica.key"] {
        fs::copy(world.path(key), trial.path(key)).unwrap();
    }
    trial.start_all();
    let client = trial.view();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            run(
                &client,
                &format!("backup restore --rehearse --yes {file}"),
                0,
            )
        });
        trial.join_scheduler();
        trial.start_scheduler();
    });
    wait_for(&trial, "127.0.0.1", "/agent/connected", &true.into());
    run(&trial, "data restore app --yes --host=127.0.0.1", 0);
    run(&trial, "start app", 0);
    assert_eq!(inside(&trial, 0, "cat row"), "saved");
    run(&trial, "start app-backup-d", 0);
    assert_has(
        &text(&trial.client(&["cron", "start", "app-backup-d"])),
        &["writes to no repository"],
    );
}
