//! The troubleshooting section of the installation guide: each symptom appears with upstream's message, and its
//! solution works.
//!
//! **Replicated log not initialized**
//!
//! | symptom or solution | test |
//! |---|---|
//! | RPCs and the web UI report `Storage is not READY` | [`uninitialized_scheduler_reports_storage_not_ready`] |
//! | the log repeats `Replica in EMPTY status` | the same |
//! | solution: initialize | the same, and `operation::empty_log_waits_for_initialize_and_restart` |
//! | rationale: a wrong path changes nothing | [`wrong_log_path_does_not_create_new_cluster`] |
//! | rationale: lost disks change nothing | `operation::initialize_does_not_overwrite_existing_data` |
//!
//! **Scheduler not registered**
//!
//! | symptom or solution | test |
//! |---|---|
//! | `Framework has not been registered within the tolerated delay.` | `statistics::unregistered_mesos_scheduler_...` |
//! | solution: correct the address | [`scheduler_registers_after_address_is_corrected`] |
//!
//! **Scheduler not running**
//!
//! | symptom or solution | test |
//! |---|---|
//! | it exits on errors | `operation::full_disk_exits_...` |
//! | it exits deliberately | [`scheduler_resumes_after_deliberate_exit`] |
//! | solution: monit, with the guide's check | [`monit_configuration_contains_documented_check`] |
//! | the same with a real monit | `monit::monit_restarts_only_hung_scheduler` |
//! | solution: supervisord | tests/packages/life.sh |
//! | `GET /health` is not 200 OK | `monit::health_check_fails_while_loop_is_stuck` |

use aurora_harness::job::{create, status_of, tasks};
use aurora_harness::world::{AURORA, World, text, wait};
use aurora_thrift::api::ScheduleStatus;
use std::fs;
use std::path::Path;

const ROLES: &[u8] = br#"[1,"getRoleSummary",1,1,{}]"#;
const JSON: [(&str, &str); 1] = [("Content-Type", "application/vnd.apache.thrift.json")];
const NOT_READY: &str = "Storage is not READY";

#[test]
fn uninitialized_scheduler_reports_storage_not_ready() {
    let mut world = World::uninitialized("trouble");
    let db = world.path("db");
    world.start_scheduler();
    wait("the port", || {
        world.get("/health").is_some_and(|(s, _)| s == 200)
    });
    let (_, response) = world.post("/api", &JSON, ROLES).unwrap();
    assert!(String::from_utf8_lossy(&response).contains(NOT_READY));
    for page in ["/scheduler", "/scheduler/role", "/agents", "/updates"] {
        let (_, body) = world.get(page).unwrap();
        assert!(body.contains(NOT_READY), "{page}: {body}");
    }
    let output = "Replica in EMPTY status";
    wait("upstream's message to be logged twice", || {
        world.scheduler_log().matches(output).count() >= 2
    });
    let log = world.scheduler_log();
    let line = log.lines().find(|line| line.contains(output)).unwrap();
    let command = format!(
        "'sudo aurora-log initialize' (without the packages, add --path={})",
        db.display()
    );
    assert!(line.contains(&command), "the message has no remedy: {line}");
    world.kill_scheduler();

    // Follow the guide.
    fs::create_dir_all(&db).unwrap();
    let out = world.log_tool(&["initialize", &format!("--path={}", db.display())]);
    assert!(out.status.success(), "{}", text(&out));
    world.start_scheduler();
    world.wait_for_leader();
    assert!(!world.get("/scheduler").unwrap().1.contains(NOT_READY));
}

#[test]
fn wrong_log_path_does_not_create_new_cluster() {
    let mut world = World::new("wrongpath");
    world.start_all();
    crate::ensemble::chaos::call_with_retries(
        &world,
        &create("stays", 1, true, "exec sleep 86400"),
        "stays",
    );
    let running = |world: &World| {
        let all = tasks(world).unwrap_or_default();
        all.len() == 1 && status_of(&all[0]) == ScheduleStatus::Running
    };
    wait("the task", || running(&world));
    world.kill_scheduler();
    let mut args = world.scheduler_args();
    args.retain(|arg| !arg.starts_with("-native_log_file_path="));
    args.push(format!(
        "-native_log_file_path={}",
        world.path("dbb").display()
    ));
    let mut child = world.spawn(Path::new(AURORA), "wrong", &args);
    let log = || fs::read_to_string(world.path("wrong.log")).unwrap_or_default();
    wait("its notices", || log().matches("EMPTY status").count() >= 3);
    let (_, response) = world.post("/api", &JSON, ROLES).unwrap();
    assert!(String::from_utf8_lossy(&response).contains(NOT_READY));
    assert!(
        log().contains(&world.path("dbb").display().to_string()),
        "{}",
        log()
    );
    child.kill().unwrap();
    child.wait().unwrap();
    world.start_scheduler();
    world.wait_for_leader();
    wait("the same task to keep running", || running(&world));
}

#[test]
fn scheduler_registers_after_address_is_corrected() {
    let mut world = World::new("corrected");
    let mut args = world.scheduler_args();
    args.push("-mesos_master_address=zk://127.0.0.1:2181/mesos/mster".to_owned());
    args.push("-max_registration_delay=1secs".to_owned());
    let mut child = world.spawn(Path::new(AURORA), "scheduler", &args);
    wait("the scheduler to time out", || {
        child.try_wait().unwrap().is_some()
    });
    assert!(!child.wait().unwrap().success());
    let log = world.scheduler_log();
    let expected = "Framework has not been registered within the tolerated delay.";
    let line = log.lines().find(|line| line.contains(expected)).unwrap();
    assert!(log.contains("-mesos_master_address"), "{line}");
    world.start_all();
    crate::ensemble::chaos::call_with_retries(
        &world,
        &create("works", 1, true, "exec sleep 86400"),
        "works",
    );
    wait("its task", || {
        tasks(&world)
            .unwrap_or_default()
            .iter()
            .any(|t| status_of(t) == ScheduleStatus::Running)
    });
}

#[test]
fn scheduler_resumes_after_deliberate_exit() {
    let mut world = World::new("onpurpose");
    world.start_all();
    crate::ensemble::chaos::call_with_retries(
        &world,
        &create("stays", 1, true, "exec sleep 86400"),
        "stays",
    );
    let id = |world: &World| {
        let all = tasks(world).unwrap_or_default();
        let running = all.iter().find(|t| status_of(t) == ScheduleStatus::Running);
        running.map(aurora_harness::job::id_of)
    };
    wait("the task", || id(&world).is_some());
    let before = id(&world);
    assert_eq!(world.post("/quitquitquit", &[], b"").unwrap().0, 200);
    assert_eq!(world.join_scheduler(), 0);
    // The supervisor's health checks get no response in the meantime.
    assert!(world.get("/health").is_none());
    world.start_scheduler();
    world.wait_for_leader();
    wait("the same task to keep running", || id(&world) == before);
    assert_eq!(world.get("/health").unwrap(), (200, "OK\n".to_owned()));
}

#[test]
fn monit_configuration_contains_documented_check() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/monit");
    // The failure count differs on purpose: ten of Debian's cycles take twenty minutes.
    let (line, _) = crate::monitoring::monit::GUIDE.split_once(" for ").unwrap();
    let has = fs::read_dir(directory).unwrap().any(|file| {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        let words: Vec<&str> = text
            .split_whitespace()
            .filter(|w| *w != "\\" && *w != "#")
            .collect();
        words
            .join(" ")
            .contains(&line.split_whitespace().collect::<Vec<_>>().join(" "))
    });
    assert!(has, "no recipe in {directory} contains the check");
}
