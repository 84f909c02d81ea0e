//! Growing an ensemble with `-native_log_join`, and misconfigured new members, as described in
//! `apache-operations.md`.

use super::chaos::verify_final_state;
use super::failover::{Ensemble, page, start_steady_job};
use super::membership::{change, under_load};
use aurora_harness::releases;
use aurora_harness::world::{AURORA, free_ports, wait};
use std::fs;

/// Exit status of a scheduler that its peers reject.
const REJECTED: i32 = 72;

/// Returns three stopped schedulers with the packaged defaults. The first has an initialized log.
pub(crate) fn with_default_flags(name: &str) -> Ensemble {
    let mut ensemble = Ensemble::of(name, &free_ports::<6>());
    for member in &mut ensemble.members {
        (member.named, member.quorum) = (Vec::new(), 1);
    }
    ensemble.initialize(0);
    ensemble
}

/// Starts a scheduler. All but the first have `-native_log_join`.
pub(crate) fn start(ensemble: &mut Ensemble, index: usize) {
    let flags = ensemble.flags.clone();
    if index > 0 {
        let join = format!("-native_log_join={}", ensemble.address(0));
        ensemble.flags.push(join);
    }
    ensemble.start(index);
    ensemble.flags = flags;
}

pub(crate) fn wait_for_log(ensemble: &Ensemble, index: usize, text: &str) {
    let path = ensemble.world.path(&format!("scheduler{index}.log"));
    wait(&format!("scheduler {index} to log {text:?}"), || {
        fs::read_to_string(&path).is_ok_and(|log| log.contains(text))
    });
}

fn wait_for_standing(ensemble: &Ensemble, index: usize, standing: &str) {
    let line = format!("scheduler_log_{standing} 1");
    wait(&format!("scheduler {index} to report {line}"), || {
        let vars = page(ensemble.members[index].http, "/vars");
        vars.is_some_and(|vars| vars.lines().any(|it| it == line))
    });
}

fn grow_and_shrink(ensemble: &mut Ensemble) {
    start(ensemble, 1);
    wait_for_standing(ensemble, 1, "learner");
    start(ensemble, 2);
    for index in 0..3 {
        wait("three voters", || ensemble.votes(3));
        ensemble.kill(index);
        ensemble.wait_for_leader();
        start(ensemble, index);
    }
    wait("three voters", || ensemble.votes(3));
    for index in [0, 1] {
        let member = format!("--member={}", ensemble.address(index));
        change(ensemble, 2, &["remove-member", &member]);
    }
    for index in 0..3 {
        ensemble.kill(index);
        start(ensemble, index);
    }
    wait_for_standing(ensemble, 0, "removed");
    wait_for_standing(ensemble, 1, "removed");
    assert_eq!(ensemble.wait_for_leader(), 2);
}

#[test]
fn standalone_scheduler_grows_and_shrinks_without_flag_changes() {
    let mut ensemble = with_default_flags("growth");
    let record_file = ensemble.world.path("judge");
    start(&mut ensemble, 0);
    ensemble.start_agent();
    ensemble.wait_for_leader();
    let before = start_steady_job(&ensemble, &record_file);
    let jobs = under_load(&mut ensemble, &record_file, grow_and_shrink);
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);
}

#[test]
fn upgraded_standalone_scheduler_admits_new_members() {
    let mut ensemble = with_default_flags("growth-upgrade");
    let old = releases::install("8173d58", &ensemble.world.path("old"));
    fs::remove_dir_all(ensemble.disk(0)).unwrap();
    let path = format!("--path={}", ensemble.disk(0).display());
    let mut initialize = std::process::Command::new(&old);
    let initialized = initialize.args(["log", "initialize", &path]).output();
    assert!(initialized.unwrap().status.success());
    ensemble.members[0].program = old;
    start(&mut ensemble, 0);
    ensemble.wait_for_leader();
    start(&mut ensemble, 1);
    wait_for_log(&ensemble, 1, "runs a release before 0.9.0");

    ensemble.kill(0);
    ensemble.members[0].program = AURORA.into();
    start(&mut ensemble, 0);
    start(&mut ensemble, 2);
    wait("three voters", || ensemble.votes(3));
    ensemble.kill(0);
    ensemble.wait_for_leader();
}

#[test]
fn accidentally_initialized_member_exits_and_then_joins() {
    let mut ensemble = with_default_flags("growth-mistake");
    let record_file = ensemble.world.path("judge");
    start(&mut ensemble, 0);
    ensemble.start_agent();
    ensemble.wait_for_leader();
    let before = start_steady_job(&ensemble, &record_file);
    ensemble.initialize(1);
    ensemble.start(1);
    wait_for_standing(&ensemble, 1, "voter");

    // The manual procedure: the same list on both, and a restart.
    for index in [0, 1] {
        ensemble.kill(index);
        let member = &mut ensemble.members[index];
        (member.named, member.quorum) = (vec![0, 1, 2], 2);
        ensemble.start(index);
    }
    assert_eq!(ensemble.join(1), REJECTED);
    wait_for_log(&ensemble, 1, "restart it without initializing it");
    assert_eq!(ensemble.wait_for_leader(), 0);

    fs::remove_dir_all(ensemble.disk(1)).unwrap();
    ensemble.start(1);
    wait("two voters", || ensemble.votes(2));
    verify_final_state(&ensemble.world, &record_file, &[], &before);
}
