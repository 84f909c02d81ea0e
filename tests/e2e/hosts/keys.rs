//! A scheduler with a wrong or missing agent key never becomes the leader and reports the remedy. Tasks keep running.

use crate::ensemble::chaos::call_with_retries;
use crate::ensemble::failover::{Ensemble, page, status};
use aurora_harness::job::{create, id_of, status_of, tasks};
use aurora_harness::world::{AURORA, World, text, wait};
use aurora_thrift::api::ScheduleStatus;
use std::fs;
use std::path::Path;

fn make_key(world: &World, directory: &str) -> std::path::PathBuf {
    let directory = world.path(directory);
    fs::create_dir(&directory).unwrap();
    let path = format!("--path={}", directory.join("db").display());
    let out = world.log_tool(&["initialize", &path]);
    assert!(out.status.success(), "{}", text(&out));
    directory.join("agent.key")
}

fn running(world: &World) -> Vec<String> {
    let all = tasks(world).unwrap_or_default();
    let running = all
        .iter()
        .filter(|task| status_of(task) == ScheduleStatus::Running);
    running.map(id_of).collect()
}

/// Starts a service and returns its task ID.
fn run_one(world: &World) -> Vec<String> {
    call_with_retries(world, &create("one", 1, true, "exec sleep 86400"), "one");
    wait("the task", || running(world).len() == 1);
    running(world)
}

fn obstacle(http: u16) -> Option<String> {
    let output = page(http, "/readyz?verbose")?;
    output.contains("must not lead").then_some(output)
}

#[test]
fn scheduler_with_wrong_agent_key_votes_but_never_leads() {
    let mut ensemble = Ensemble::new("agents-key");
    ensemble.start_all();
    ensemble.wait_for_leader();
    let task = run_one(&ensemble.world);
    wait("all replicas to vote", || ensemble.all_vote());

    // The third host was reinstalled, so its package generated a new key.
    ensemble.kill(2);
    let log = ensemble.world.path("scheduler2.log");
    let before = fs::read_to_string(&log).unwrap().len();
    ensemble.members[2].agents_key = Some(make_key(&ensemble.world, "third"));
    ensemble.start(2);
    let third = ensemble.members[2].http;
    wait("the third scheduler to report the key mismatch", || {
        obstacle(third).is_some()
    });
    assert_eq!(status(third, "/readyz"), Some(503));
    assert_eq!(status(third, "/health"), Some(200));
    for leader in [0, 1] {
        // Only the other scheduler with the key can lead, with the third one's vote.
        ensemble.kill(leader);
        wait("the other scheduler to lead", || {
            ensemble.leader() == Some(1 - leader)
        });
        ensemble.start(leader);
        wait("all replicas to vote again", || ensemble.all_vote());
    }
    ensemble.kill(0);
    ensemble.kill(1);
    ensemble.start(0);
    wait("the scheduler with the key to lead", || {
        ensemble.leader() == Some(0)
    });
    wait("the task", || running(&ensemble.world) == task);
    let output = || fs::read_to_string(&log).unwrap().split_off(before);
    wait("the third scheduler to log the remedy", || {
        output().contains("-agent_key_replaces=")
    });
    assert!(!output().contains("leading in term"), "{}", output());

    // With the correct key, it becomes the only eligible leader.
    ensemble.kill(2);
    ensemble.members[2].agents_key = None;
    ensemble.start(2);
    ensemble.start(1);
    wait("all replicas to vote", || ensemble.all_vote());
    assert_eq!(obstacle(third), None);
    let other = make_key(&ensemble.world, "other");
    for index in [0, 1] {
        ensemble.kill(index);
        ensemble.members[index].agents_key = Some(other.clone());
        ensemble.start(index);
    }
    wait("the third scheduler to lead", || {
        ensemble.leader() == Some(2)
    });
    wait("the same task", || running(&ensemble.world) == task);
}

fn start_with(world: &World, flags: &[&str]) -> std::process::Child {
    let mut args = world.scheduler_args();
    args.extend(flags.iter().map(|flag| (*flag).to_owned()));
    world.spawn(Path::new(AURORA), "scheduler", &args)
}

#[test]
fn existing_log_gets_new_agent_key_only_on_request() {
    let mut world = World::new("key-lost");
    let key = world.path("agent.key");
    let mut scheduler = start_with(&world, &[]);
    world.start_agent();
    world.wait_for_leader();
    let task = run_one(&world);
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
    let kept = fs::read(&key).unwrap();
    fs::remove_file(&key).unwrap();

    let mut scheduler = start_with(&world, &[]);
    wait("the key problem to be reported", || {
        obstacle(world.http_port).is_some()
    });
    assert!(!key.exists(), "a key was generated that no agent has");
    let mut flag = None;
    wait("the remedy to be logged", || {
        let log = world.scheduler_log();
        let line = log
            .lines()
            .find(|line| line.contains("agent.key is missing"));
        let mut words = line.unwrap_or_default().split_whitespace();
        let word = words.find(|word| word.starts_with("-agent_key_replaces="));
        flag = word.map(str::to_owned);
        flag.is_some()
    });
    let flag = flag.unwrap();
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();

    // Restore the file with a byte order mark and CRLF, as a Windows editor would save it.
    let kept = String::from_utf8(kept).unwrap();
    fs::write(&key, format!("\u{feff}{}\r\n\r\n", kept.trim())).unwrap();
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o640);
    fs::set_permissions(&key, mode).unwrap();
    let mut scheduler = start_with(&world, &[]);
    world.wait_for_leader();
    wait("the same task", || running(&world) == task);
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();

    // The key is permanently lost: generate a new one and give it to the agent.
    fs::remove_file(&key).unwrap();
    let mut scheduler = start_with(&world, &[&flag]);
    world.wait_for_leader();
    assert_ne!(fs::read_to_string(&key).unwrap(), kept);
    world.kill_agent();
    world.start_agent();
    wait("the same task with the new key", || running(&world) == task);
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
}
