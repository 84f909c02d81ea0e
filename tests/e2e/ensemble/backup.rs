//! Backup and restore, with upstream's multi-step procedure and with the single command.

use super::failover::Ensemble;
use super::forward::succeed;
use aurora_harness::job;
use aurora_harness::job::{Outcome, create, id_of, job_of, status_of};
use aurora_harness::world::{AURORA, World, exchange, text, wait};
use aurora_thrift::api::ScheduleStatus;
use aurora_thrift::service::Request;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output};

/// A scheduler that is killed when dropped.
struct Scheduler(Child);

impl Drop for Scheduler {
    fn drop(&mut self) {
        // It may have exited already.
        self.0.kill().unwrap_or_default();
        self.0.wait().unwrap();
    }
}

impl Scheduler {
    fn start(world: &World, flags: &[&str]) -> Self {
        let mut args = world.scheduler_args();
        args.extend(flags.iter().map(|flag| (*flag).to_owned()));
        Self(world.spawn(Path::new(AURORA), "scheduler", &args))
    }

    fn join(mut self) -> Option<i32> {
        wait("the scheduler to exit", || {
            self.0.try_wait().unwrap().is_some()
        });
        self.0.wait().unwrap().code()
    }
}

fn try_admin(world: &World, line: &str) -> Output {
    let mut args = vec!["admin"];
    args.extend(line.split_whitespace());
    world.client(&args)
}

fn admin(world: &World, line: &str) -> String {
    let output = try_admin(world, line);
    assert!(output.status.success(), "{line}: {}", text(&output));
    text(&output)
}

fn submit(world: &World, request: &Request) {
    wait("an answer", || match job::call(world, request, None) {
        Outcome::Responded(response) if job::is_transient(&response) => false,
        Outcome::Responded(response) => {
            assert!(job::is_ok(&response), "{response:?}");
            true
        }
        Outcome::Unknown => false,
    });
}

/// Returns a service that appends its PID to a file at every start.
fn service(world: &World, name: &str, instances: i32) -> Request {
    let starts = world.path(&format!("{name}.starts"));
    let line = format!("echo $$ >> {}; exec sleep 1000", starts.display());
    create(name, instances, true, &line)
}

/// Returns the PIDs of all starts of a job.
fn starts(world: &World, name: &str) -> Vec<u32> {
    let lines = fs::read_to_string(world.path(&format!("{name}.starts"))).unwrap_or_default();
    lines.lines().map(|line| line.parse().unwrap()).collect()
}

fn is_alive(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

fn running(world: &World, name: &str) -> BTreeSet<String> {
    let tasks = job::tasks(world).unwrap_or_default();
    let of = tasks
        .iter()
        .filter(|it| job_of(it) == name && status_of(it) == ScheduleStatus::Running);
    of.map(id_of).collect()
}

fn wait_for(world: &World, name: &str, count: usize) -> BTreeSet<String> {
    wait("the processes", || starts(world, name).len() == count);
    let mut found = BTreeSet::new();
    wait("the tasks to run", || {
        found = running(world, name);
        found.len() == count
    });
    found
}

fn wait_for_leader(world: &World) {
    wait("the scheduler to lead", || {
        world.get("/leaderhealth").is_some_and(|(s, _)| s == 200)
    });
}

/// Addresses a scheduler that may not be the leader.
const BYPASS: &str = "--bypass-leader-redirect local";

fn newest_backup(listed: &str) -> String {
    let mut names = listed
        .lines()
        .filter(|it| it.starts_with("scheduler-backup-"));
    names.next_back().expect(listed).to_owned()
}

fn delete_files_below(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            fs::remove_dir_all(path).unwrap()
        } else {
            fs::remove_file(path).unwrap()
        }
    }
}

/// Replaces the log with an empty one, as in upstream's procedure.
fn reinitialize(world: &World) {
    delete_files_below(&world.path("db"));
    let path = format!("--path={}", world.path("db").display());
    let mesos_log = world.path("mesos-log");
    std::os::unix::fs::symlink(AURORA, &mesos_log).unwrap();
    let tool = Command::new(mesos_log)
        .args(["initialize", &path])
        .output()
        .unwrap();
    assert!(tool.status.success(), "{}", text(&tool));
}

/// Checks that an empty staging area, a missing backup and a corrupt backup fail with upstream's messages.
fn try_bad_backups(world: &World, backup: &str) {
    let none = try_admin(world, &format!("scheduler_commit_recovery {BYPASS}"));
    assert!(!none.status.success());
    assert!(text(&none).contains("No backup loaded."), "{}", text(&none));
    let bytes = fs::read(world.path("backups").join(backup)).unwrap();
    fs::write(world.path("backups/scheduler-backup-cut"), &bytes[1..]).unwrap();
    for bad in ["scheduler-backup-none", "scheduler-backup-cut"] {
        let rejected = try_admin(world, &format!("scheduler_stage_recovery {BYPASS} {bad}"));
        assert!(!rejected.status.success());
        let output = text(&rejected);
        assert!(
            output.contains("does not exist.") || output.contains("Failed to decode backup"),
            "{output}"
        );
    }
}

/// Restores a backup that contains `tasks`, omitting the task `dropped`.
fn recover(world: &World, backup: &str, tasks: &BTreeSet<String>, dropped: &str) {
    let run = |command: &str| admin(world, command);
    run(&format!("scheduler_stage_recovery {BYPASS} {backup}"));
    let printed = run(&format!("scheduler_print_recovery_tasks {BYPASS}"));
    for id in tasks {
        assert!(printed.contains(id.as_str()), "{printed}");
    }
    run(&format!(
        "scheduler_delete_recovery_tasks {BYPASS} {dropped}"
    ));
    let printed = run(&format!("scheduler_print_recovery_tasks {BYPASS}"));
    assert!(!printed.contains(dropped), "{printed}");
    run(&format!("scheduler_commit_recovery {BYPASS}"));
}

#[test]
fn upstream_recovery_procedure_restores_backup() {
    let mut world = World::new("procedure");
    let dir = format!("-backup_dir={}", world.path("backups").display());
    let scheduler = Scheduler::start(&world, &[&dir]);
    world.start_agent();
    wait_for_leader(&world);
    submit(&world, &service(&world, "kept", 2));
    submit(&world, &service(&world, "dropped", 1));
    let kept = wait_for(&world, "kept", 2);
    let dropped = wait_for(&world, "dropped", 1);
    admin(&world, "scheduler_backup_now local");
    let backup = newest_backup(&admin(&world, "scheduler_list_backups local"));
    submit(&world, &service(&world, "later", 1));
    wait_for(&world, "later", 1);
    drop(scheduler);
    // Clean up and reinitialize while the scheduler is partially disabled.
    let flags = [
        dir.as_str(),
        "-mesos_master_address=zk://localhost:1111/mesos/master",
        "-max_registration_delay=360mins",
        "-reconciliation_initial_delay=365days",
    ];
    drop(Scheduler::start(&world, &flags));
    reinitialize(&world);
    let scheduler = Scheduler::start(&world, &flags);
    wait("the leader to wait for registration", || {
        let vars = world.get("/vars").map(|(_, body)| body);
        let waits = "scheduler_lifecycle_LEADER_AWAITING_REGISTRATION 1";
        vars.is_some_and(|vars| vars.contains(waits))
    });
    try_bad_backups(&world, &backup);
    let all = &kept | &dropped;
    recover(&world, &backup, &all, dropped.first().unwrap());
    assert_eq!(scheduler.join(), Some(0));
    // Undo the preparation.
    let _scheduler = Scheduler::start(&world, &[&dir]);
    wait_for_leader(&world);
    wait("tasks missing from the backup to be killed", || {
        let gone = |name| starts(&world, name).iter().all(|pid| !is_alive(*pid));
        gone("later") && gone("dropped")
    });
    assert_eq!(wait_for(&world, "kept", 2), kept);
    assert!(starts(&world, "kept").iter().all(|pid| is_alive(*pid)));
    let vars = world.get("/vars").unwrap().1;
    assert!(vars.contains("scheduler_backup_failed 0"), "{vars}");
}

#[test]
fn single_command_restores_ensemble_after_disk_loss() {
    let mut ensemble = Ensemble::new("drill");
    ensemble.start_all();
    ensemble.wait_for_leader();
    let http_ports: Vec<String> = ensemble
        .world
        .http_ports
        .iter()
        .map(|port| format!("http://127.0.0.1:{port}"))
        .collect();
    let clusters = format!(
        r#"[{{"name": "local", "scheduler_uri": "{}"}}]"#,
        http_ports.join(",")
    );
    fs::write(ensemble.world.path("clusters.json"), clusters).unwrap();
    submit(&ensemble.world, &service(&ensemble.world, "kept", 3));
    let kept = wait_for(&ensemble.world, "kept", 3);
    admin(&ensemble.world, "scheduler_backup_now local");
    let backup = newest_backup(&admin(&ensemble.world, "scheduler_list_backups local"));
    submit(&ensemble.world, &service(&ensemble.world, "later", 1));
    let later = wait_for(&ensemble.world, "later", 1);
    for index in 0..3 {
        ensemble.kill(index);
    }
    for index in 0..3 {
        fs::remove_dir_all(ensemble.disk(index)).unwrap();
        ensemble.initialize(index);
        ensemble.start(index);
    }
    let leader = ensemble.wait_for_leader();
    let log = ensemble.world.path(&format!("scheduler{leader}.log"));
    wait("the tasks to be held", || {
        let text = fs::read_to_string(&log).unwrap_or_default();
        text.contains("4 running tasks are unknown to this log")
    });
    let output = admin(
        &ensemble.world,
        &format!("scheduler_restore local {backup} --yes"),
    );
    assert!(output.contains("has 3 active task(s)"), "{output}");
    assert!(output.contains("1 running task(s) are not in"), "{output}");
    assert!(output.contains(later.first().unwrap().as_str()), "{output}");
    assert_eq!(ensemble.join(leader), 0);
    // Restart it, as a supervisor would.
    ensemble.start(leader);
    ensemble.wait_for_leader();
    wait("tasks missing from the backup to be killed", || {
        let pids = starts(&ensemble.world, "later");
        pids.iter().all(|pid| !is_alive(*pid))
    });
    assert_eq!(wait_for(&ensemble.world, "kept", 3), kept);
    let pids = starts(&ensemble.world, "kept");
    assert!(pids.iter().all(|pid| is_alive(*pid)), "{pids:?}");
    let tasks = job::tasks_with_retries(&ensemble.world);
    assert!(tasks.iter().all(|task| job_of(task) == "kept"));
}

#[test]
fn corrupt_standalone_log_error_names_newest_valid_backup() {
    let world = World::new("damaged");
    let scheduler = Scheduler::start(&world, &[]);
    wait_for_leader(&world);
    admin(&world, "scheduler_backup_now local");
    let backup = newest_backup(&admin(&world, "scheduler_list_backups local"));
    drop(scheduler);
    let newer = world.path("backups/scheduler-backup-9999-01-01-00-00");
    fs::write(newer, "damaged").unwrap();
    // Remove the database but keep the evidence file.
    fs::remove_dir_all(world.path("db/replica/store")).unwrap();
    let output = Command::new(AURORA)
        .args(world.scheduler_args())
        .output()
        .unwrap();
    assert!(!output.status.success());
    let captured = text(&output);
    assert!(
        captured.contains(&format!(
            "newest valid backup in {}",
            world.path("backups").display()
        )),
        "{captured}"
    );
    assert!(
        captured.contains("1 newer one(s) are corrupt"),
        "{captured}"
    );
    assert!(
        captured.contains(&format!("aurora_admin scheduler_restore local {backup}")),
        "{captured}"
    );
}

/// Simulates a move to another host by copying only the backup and the agent key. Returns the new scheduler's flags.
fn move_scheduler(world: &mut World, backup: &str) -> Vec<String> {
    let new = world.path("new");
    fs::create_dir(&new).unwrap();
    let from = world.path("backups").join(backup);
    fs::create_dir(new.join("backups")).unwrap();
    fs::rename(from, new.join("backups").join(backup)).unwrap();
    fs::remove_dir_all(world.path("db")).unwrap();
    let path = format!("--path={}", new.join("db").display());
    let out = world.log_tool(&["initialize", &path]);
    assert!(out.status.success(), "{}", text(&out));
    let [http, peer, observer] = aurora_harness::world::free_ports();
    (world.http_port, world.peer_port, world.observer_port) = (http, peer, observer);
    world.http_ports = vec![http];
    let clusters = format!(r#"[{{"name": "local", "scheduler_uri": "http://127.0.0.1:{http}"}}]"#);
    fs::write(world.path("clusters.json"), clusters).unwrap();
    let mut flags = world.scheduler_args();
    let changed = ["-hostname", "-native_log"];
    flags.retain(|arg| !changed.iter().any(|it| arg.starts_with(it)));
    flags.push("-hostname=new-scheduler.invalid".to_owned());
    flags.push(format!(
        "-native_log_file_path={}",
        new.join("db").display()
    ));
    flags
}

/// The new host has a different name, ports and paths, and the agent is renamed too.
#[test]
fn backup_restores_with_different_names_and_addresses() {
    let mut world = World::new("moved");
    world.start_all();
    submit(&world, &service(&world, "kept", 2));
    let kept = wait_for(&world, "kept", 2);
    admin(&world, "scheduler_backup_now local");
    let backup = newest_backup(&admin(&world, "scheduler_list_backups local"));
    submit(&world, &service(&world, "later", 1));
    wait_for(&world, "later", 1);
    world.kill_scheduler();
    world.kill_agent();
    let flags = move_scheduler(&mut world, &backup);
    let start = |world: &World| Scheduler(world.spawn(Path::new(AURORA), "scheduler", &flags));
    let scheduler = start(&world);
    wait_for_leader(&world);
    let mut flags_of_agent = world.agent_args();
    flags_of_agent.retain(|arg| !arg.starts_with("-hostname"));
    flags_of_agent.push("-hostname=new-agent.invalid".to_owned());
    world.start_agent_as(flags_of_agent);
    wait("the tasks to be held", || {
        world
            .scheduler_log()
            .contains("3 running tasks are unknown to this log")
    });
    let view = world.view();
    let line = format!("scheduler_restore local {backup} --yes");
    let restoring = std::thread::spawn(move || admin(&view, &line));
    assert_eq!(scheduler.join(), Some(0));
    // The command waits for a supervisor to restart the scheduler.
    assert!(
        !restoring.is_finished(),
        "the backup must not be served yet"
    );
    let scheduler = start(&world);
    let output = restoring.join().unwrap();
    assert!(output.contains("1 running task(s) are not in"), "{output}");
    assert!(
        output.contains("is available again, with 2 active task(s)."),
        "{output}"
    );
    wait("tasks missing from the backup to be killed", || {
        let pids = starts(&world, "later");
        pids.iter().all(|pid| !is_alive(*pid))
    });
    assert_eq!(wait_for(&world, "kept", 2), kept);
    let pids = starts(&world, "kept");
    assert_eq!(pids.len(), 2, "the tasks were restarted");
    assert!(pids.iter().all(|pid| is_alive(*pid)), "{pids:?}");
    // New tasks are assigned to the host under its new name.
    submit(&world, &service(&world, "after", 1));
    wait_for(&world, "after", 1);
    let all = job::tasks_with_retries(&world);
    let after = all.iter().find(|task| job_of(task) == "after").unwrap();
    let host = after.assigned_task.as_ref().unwrap().slave_host.clone();
    assert_eq!(host.as_deref(), Some("new-agent.invalid"));
    drop(scheduler);
}

#[test]
fn wrapped_backup_restores_whole_and_plain_download_is_never_incomplete() {
    let mut world = World::new("backup-wrapped");
    world.flags = vec![format!("-backup_dir={}", world.path("backups").display())];
    world.start_scheduler();
    world.wait_for_leader();
    let wrapped = aurora_testkit::repository().join("tests/fixtures/backup_wrapped.bin");
    let mut restore = world.client_command(&["backup", "restore", "--yes"]);
    let restoring = std::thread::spawn(move || succeed(restore.arg(wrapped)));
    world.join_scheduler();
    world.start_scheduler();
    restoring.join().unwrap();
    world.wait_for_leader();
    let quota = succeed(&mut world.client_command(&["quota", "get", "local/www"]));
    assert!(quota.contains("700 MB"), "{quota}");

    let download = |world: &World| {
        let request = b"GET /backup HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n";
        exchange(world.http_port, request).unwrap()
    };
    let (status, _, body) = download(&world);
    assert_eq!(status, 200);
    let saved = world.path("saved");
    fs::write(&saved, body).unwrap();
    let verified = succeed(world.client_command(&["backup", "verify"]).arg(&saved));
    assert!(
        verified.contains(", 2 task(s), 1 Files upload(s)"),
        "{verified}"
    );

    world.kill_scheduler();
    fs::remove_dir_all(world.path("db/files")).unwrap();
    fs::remove_dir_all(world.path("backups")).unwrap();
    world.start_scheduler();
    world.wait_for_leader();
    let (status, _, body) = download(&world);
    let message = String::from_utf8_lossy(&body);
    assert!(
        status == 409 && message.contains("www/prod/web"),
        "{message}"
    );
    // The remedy of the message.
    let mut save = world.client_command(&["backup", "save"]);
    let output = text(&save.arg(&saved).output().unwrap());
    assert!(world.path("saved.incomplete").exists(), "{output}");
}

#[test]
fn backups_follow_their_interval_without_snapshots() {
    let mut world = World::new("backup-interval");
    world.flags = vec!["-backup_interval=1secs".to_owned()];
    world.start_scheduler();
    wait("three backups", || {
        world
            .scheduler_log()
            .matches("wrote and verified backup")
            .count()
            >= 3
    });
    let names = fs::read_dir(world.path("backups")).unwrap().flatten();
    let mut names = names.map(|it| it.file_name().into_string().unwrap());
    assert!(names.any(|it| it.starts_with("scheduler-backup-")));
}
