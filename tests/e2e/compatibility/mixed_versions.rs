//! Two versions in one ensemble. Entries are written in a format that all members can read. A member that is too old
//! for the log stores its entries, but neither applies them nor leads.

use crate::ensemble::chaos::call_with_retries;
use crate::ensemble::failover::{Ensemble, page, status};
use aurora_base::version;
use aurora_harness::job::{create, id_of, tasks};
use aurora_harness::releases;
use aurora_harness::world::{AURORA, World, text, wait};
use aurora_thrift::api::ScheduleStatus;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns a copy of the binary with a different version and feature level, patched as `packaging/build` does.
pub(super) fn stamped(directory: &Path, version: &str, level: u32) -> PathBuf {
    let mark = "aurora's stamp: ";
    // Unoptimized code takes many seconds to search the binary.
    let mut grep = Command::new("grep");
    grep.args(["-abFo", mark, AURORA]).env("LC_ALL", "C");
    let found = text(&grep.output().unwrap());
    assert_eq!(
        found.lines().count(),
        1,
        "the stamp must occur exactly once"
    );
    let offset: usize = found.split_once(':').unwrap().0.parse().unwrap();
    let program = directory.join(format!("aurora-{version}"));
    fs::copy(AURORA, &program).unwrap();
    let file = fs::File::options().write(true).open(&program).unwrap();
    let stamp = format!("{version:<32}{level:03}");
    file.write_all_at(stamp.as_bytes(), (offset + mark.len()) as u64)
        .unwrap();
    program
}

fn level(ensemble: &Ensemble, index: usize) -> Option<u32> {
    let peer = format!("--peer=127.0.0.1:{}", ensemble.peer(index));
    let key = format!("--key={}", ensemble.world.path("replica.key").display());
    let out = ensemble.world.log_tool(&["status", &peer, &key, "--json"]);
    let report: serde_json::Value = serde_json::from_str(&text(&out)).ok()?;
    report.get("feature_level")?.as_u64()?.try_into().ok()
}

fn running(world: &World) -> Vec<String> {
    let mut running = Vec::new();
    for task in tasks(world).unwrap_or_default() {
        if task.status == Some(ScheduleStatus::Running) {
            running.push(id_of(&task));
        }
    }
    running.sort();
    running
}

/// Starts one more job. Returns all running tasks, old and new.
fn run(ensemble: &Ensemble, name: &str, before: &[String]) -> Vec<String> {
    call_with_retries(
        &ensemble.world,
        &create(name, 1, true, "sleep 100000"),
        name,
    );
    let mut now = Vec::new();
    wait("the job to run", || {
        now = running(&ensemble.world);
        now.len() == before.len() + 1
    });
    let goes_on = |task: &String| now.contains(task);
    assert!(before.iter().all(goes_on), "a task was restarted");
    now
}

fn is_outdated(ensemble: &Ensemble, index: usize) -> bool {
    let body = page(ensemble.members[index].http, "/readyz?verbose");
    body.is_some_and(|body| body.contains("replica OUTDATED"))
}

fn replace(ensemble: &mut Ensemble, index: usize, program: &Path) {
    ensemble.kill(index);
    ensemble.members[index].program = program.to_owned();
    ensemble.start(index);
}

/// `old` is a program whose feature level is `old_level`.
fn upgrade_and_downgrade_one_member(mut ensemble: Ensemble, old: &Path, old_level: u32) {
    // The fixture initializes the logs with the real binary, so the new version needs its level.
    let current = version::feature_level();
    let new = stamped(&ensemble.world.dir, "1.1.0-rc1", current);
    let printed = Command::new(&new)
        .args(["scheduler", "--version"])
        .output()
        .unwrap();
    let expected = format!("aurora-scheduler 1.1.0-rc1 ({})", aurora::daemon::COMMIT);
    assert_eq!(text(&printed).trim(), expected);
    ensemble.flags = vec!["-feature_level_delay=0secs".to_owned()];
    for (index, program) in [&new, &new, old].into_iter().enumerate() {
        program.clone_into(&mut ensemble.members[index].program);
    }

    // A log starts at the feature level of the binary that initializes it.
    fs::remove_dir_all(ensemble.disk(2)).unwrap();
    let path = format!("--path={}", ensemble.disk(2).display());
    let mut initialize = Command::new(old);
    let output = initialize
        .args(["log", "initialize", &path])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));

    // A member that is waiting for its peers is healthy.
    ensemble.start(0);
    let alone = ensemble.members[0].http;
    wait("the first scheduler to start", || {
        status(alone, "/leaderhealth") == Some(502)
    });
    assert_eq!(status(alone, "/health"), Some(200));
    ensemble.start(1);
    ensemble.start(2);
    ensemble.start_agent();
    let leader = ensemble.wait_for_leader();
    wait("all replicas to vote", || ensemble.all_vote());
    let tasks_run = run(&ensemble, "first", &[]);
    assert_eq!(
        level(&ensemble, leader),
        Some(old_level),
        "one member does not support a higher level"
    );

    // The level rises once all members support it.
    replace(&mut ensemble, 2, &new);
    wait("the feature level to be raised", || {
        level(&ensemble, 0) == Some(current)
    });
    ensemble.wait_for_leader();
    let mut tasks_run = run(&ensemble, "second", &tasks_run);

    // After a downgrade, the member cannot read the log but stays up.
    replace(&mut ensemble, 2, old);
    wait("the old version to detect the new level", || {
        is_outdated(&ensemble, 2)
    });
    let http = ensemble.members[2].http;
    assert_eq!(status(http, "/health"), Some(200));
    assert_ne!(status(http, "/leaderhealth"), Some(200));
    // It forms a quorum with either of the other members, but never leads.
    for index in [0, 1] {
        ensemble.kill(1 - index);
        wait("the new version to lead", || {
            status(ensemble.members[index].http, "/leaderhealth") == Some(200)
        });
        tasks_run = run(&ensemble, &format!("with{index}"), &tasks_run);
        ensemble.start(1 - index);
        wait("a new version to vote again", || {
            let body = page(ensemble.members[1 - index].http, "/readyz?verbose");
            body.is_some_and(|body| body.contains("replica VOTING"))
        });
    }
    assert!(is_outdated(&ensemble, 2));

    // After another upgrade, it applies the whole log and can lead.
    replace(&mut ensemble, 2, &new);
    wait("all replicas to vote", || ensemble.all_vote());
    wait("the same tasks to run", || {
        running(&ensemble.world) == tasks_run
    });
}

#[test]
fn rolling_upgrade_tolerates_outdated_member() {
    let ensemble = Ensemble::new("versions");
    let level = version::feature_level() - 1;
    let old = stamped(&ensemble.world.dir, "1.0.0", level);
    upgrade_and_downgrade_one_member(ensemble, &old, level);
}

#[test]
fn rolling_upgrade_tolerates_member_of_0_9_0() {
    let ensemble = Ensemble::new("versions-c00c051");
    let old = releases::install("c00c051", &ensemble.world.path("old"));
    upgrade_and_downgrade_one_member(ensemble, &old, 9);
}
