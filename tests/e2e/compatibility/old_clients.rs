//! Clients that are older than their scheduler.

use super::mixed_versions::stamped;
use crate::ensemble::failover::Ensemble;
use crate::ensemble::forward::{deploy_and_inspect, job, prepare, succeed};
use aurora_base::version::feature_level;
use aurora_harness::job::tasks_with_retries;
use aurora_harness::releases;
use aurora_harness::world::{AURORA, World, role, text, wait};
use serde_json::json;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

fn client(world: &World, program: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).current_dir(&world.dir);
    command.env("AURORA_CONFIG_ROOT", &world.dir);
    command.env("HOME", &world.dir).stdin(Stdio::null());
    command
}

/// Starts a cluster whose scheduler is `program`, with a log at that program's level.
fn start(name: &str, program: impl FnOnce(&World) -> std::path::PathBuf) -> World {
    let mut world = World::uninitialized(name);
    let program = program(&world);
    succeed(&mut client(
        &world,
        &program,
        &["log", "initialize", "--path=db"],
    ));
    world.flags = vec![format!("-backup_dir={}", world.path("backups").display())];
    world.start_scheduler_by(&program, &world.scheduler_args());
    world.start_agent();
    world.wait_for_leader();
    world
}

/// Restores the file `saved` with `program`, and restarts the scheduler as a supervisor would.
fn restore(world: &mut World, program: &Path, scheduler: &Path) -> String {
    let mut command = client(world, program, &["backup", "restore", "--yes", "saved"]);
    let restoring = std::thread::spawn(move || succeed(&mut command));
    world.join_scheduler();
    world.start_scheduler_by(scheduler, &world.scheduler_args());
    restoring.join().unwrap()
}

fn assert_corruption_is_detected(world: &World, program: &Path) {
    let bytes = fs::read(world.path("saved")).unwrap();
    // In the upload and in the tables.
    for at in [bytes.len() / 2, bytes.len() - 600, bytes.len() - 1] {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        for corrupt in [&flipped, &bytes[..at]] {
            fs::write(world.path("damaged"), corrupt).unwrap();
            let mut verify = client(world, program, &["backup", "verify", "damaged"]);
            let output = text(&verify.output().unwrap());
            assert!(output.contains("is not a usable backup"), "{at}: {output}");
        }
    }
}

/// The commit of 0.9.0.
const PREVIOUS: &str = "c00c051";

#[test]
fn client_of_0_9_0_deploys_saves_and_restores() {
    let mut world = start("client-previous", |_| AURORA.into());
    let (old, new) = (
        releases::install(PREVIOUS, &world.path("old")),
        Path::new(AURORA),
    );
    let run = |world: &World, program: &Path, line: &str| {
        let line = line.replace("JOB", &job());
        succeed(&mut client(
            world,
            program,
            &Vec::from_iter(line.split(' ')),
        ))
    };
    prepare(&world);
    deploy_and_inspect(&world, |args| client(&world, &old, args));
    for line in [
        "status",
        "host list",
        "data list",
        "job status JOB",
        "job restart --watch-secs=1 JOB",
    ] {
        run(&world, &old, line);
    }

    let saved = run(&world, &old, "backup save saved");
    assert!(saved.contains(", 2 task(s), 1 Files upload(s)"), "{saved}");
    let verified = run(&world, &old, "backup verify saved");
    assert!(
        verified.contains("to check that the backup has the uploads of all its jobs"),
        "{verified}"
    );
    let verified = run(&world, new, "backup verify saved");
    assert!(
        verified.contains(", 2 task(s), 1 Files upload(s)"),
        "{verified}"
    );
    assert_corruption_is_detected(&world, new);
    assert_corruption_is_detected(&world, &old);

    // Without the upload, a download must not replace the complete backup.
    world.kill_scheduler();
    fs::remove_dir_all(world.path("db/files")).unwrap();
    world.start_scheduler();
    world.wait_for_leader();
    let rejected = client(&world, &old, &["backup", "save", "saved"])
        .output()
        .unwrap();
    assert!(
        !rejected.status.success() && text(&rejected).contains("It lacks 1 Files upload(s)"),
        "{}",
        text(&rejected)
    );

    run(&world, &old, "job killall --no-batching JOB");
    restore(&mut world, &old, new);
    wait("the restored job", || {
        run(&world, new, "job list local").contains("web")
    });
    let again = run(&world, new, "backup save again");
    assert!(again.contains("1 Files upload(s)"), "{again}");
}

const TOO_OLD: &str = "This client is too old for this cluster";

/// Writes a file with a short job, whose last arguments are `fields`.
fn write_short_job(world: &World, first_line: &str, fields: &str) {
    let role = role();
    let file = format!(
        "{first_line}\njobs = [Service(cluster='local', role='{role}', environment='prod', name='web', \
         command='sleep 1000', update_config=UpdateConfig(watch_secs=1), {fields})]"
    );
    fs::write(world.path("short.aurora"), file).unwrap();
}

#[track_caller]
fn assert_too_old(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(
        !output.status.success() && text(&output).contains(TOO_OLD),
        "{command:?}: {}",
        text(&output)
    );
}

#[test]
fn short_job_without_the_current_defaults_is_rejected() {
    let world = start("outdated-clients", |_| AURORA.into());
    let job = job();
    for (commit, first_line) in [
        ("7180edc", "edition = 2"),
        ("1571d8e", "edition = 2"),
        (PREVIOUS, ""),
    ] {
        let old = releases::install(commit, &world.path(commit));
        write_short_job(&world, first_line, "");
        assert_too_old(&mut client(&world, &old, &["deploy", "short.aurora"]));
        assert_too_old(&mut client(
            &world,
            &old,
            &["job", "create", &job, "short.aurora"],
        ));
    }
    assert_eq!(tasks_with_retries(&world), []);
}

#[test]
fn client_of_0_9_0_needs_edition_3_also_through_a_follower() {
    let mut ensemble = Ensemble::new("outdated-follower");
    for index in 0..3 {
        let socket = ensemble.world.path(&format!("socket{index}"));
        ensemble.flags = vec![format!("-local_socket={}", socket.display())];
        ensemble.start(index);
    }
    ensemble.start_agent();
    let follower = (ensemble.wait_for_leader() + 1) % 3;
    let world = &ensemble.world;
    let uri = format!("http://127.0.0.1:{}", ensemble.members[follower].http);
    let clusters = json!([{"name": "local", "scheduler_uri": uri}]);
    fs::write(world.path("clusters.json"), clusters.to_string()).unwrap();
    let old = releases::install(PREVIOUS, &world.path("old"));
    let client = |args: &[&str]| {
        let mut command = client(world, &old, args);
        command.env(
            "AURORA_SCHEDULER_SOCKET",
            world.path(&format!("socket{follower}")),
        );
        command
    };
    write_short_job(world, "", "");
    assert_too_old(&mut client(&["deploy", "short.aurora"]));
    write_short_job(world, "edition = 3", "isolate=False");
    succeed(&mut client(&["deploy", "short.aurora"]));

    // The client gives backup jobs the layout of Apache Aurora.
    fs::write(
        world.path("repository"),
        "RESTIC_REPOSITORY=/srv/backups\nRESTIC_PASSWORD=swordfish\n",
    )
    .unwrap();
    let secret = format!("local/{}/prod/backups", role());
    let value = fs::File::open(world.path("repository")).unwrap();
    succeed(client(&["secret", "set", &secret]).stdin(value));
    let data = "isolate=False, data=Data('rows', backup=Backup(to=Secret('backups')))";
    write_short_job(world, "edition = 3", data);
    let plan = succeed(&mut client(&["deploy", "--dry-run", "short.aurora"]));
    assert!(plan.contains("web-backup-rows"), "{plan}");
}

#[test]
fn client_saves_and_restores_a_backup_of_a_later_level() {
    let mut world = start("later-level", |world| {
        stamped(&world.dir, "99.0.0", feature_level() + 1)
    });
    let (current, later) = (Path::new(AURORA), world.path("aurora-99.0.0"));
    let saved = succeed(&mut client(&world, current, &["backup", "save", "saved"]));
    assert!(
        saved.trim_end().contains("written by aurora 99.0.0\n"),
        "{saved}"
    );
    let verified = succeed(&mut client(&world, current, &["backup", "verify", "saved"]));
    assert!(
        verified.contains("upgrade this client to 99.0.0"),
        "{verified}"
    );
    restore(&mut world, current, &later);
}
