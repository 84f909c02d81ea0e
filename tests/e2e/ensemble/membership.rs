//! Membership changes under load, as described in `apache-operations.md`: the ensemble grows from one member to
//! seven, replaces a dead member, shrinks, and finally loses its quorum permanently. No acknowledged change is lost,
//! and tasks keep running.

use super::chaos::{Job, Stopping, load, retry_all_requests, verify_final_state};
use super::failover::{Ensemble, start_steady_job};
use aurora_harness::world::{free_ports, text, wait};
use nix::sys::signal::Signal;
use std::fs;
use std::path::Path;
use std::process::Output;
use std::sync::atomic::AtomicBool;

/// Seven members, and a replacement.
const HOSTS: usize = 8;

/// Runs `aurora-log replica` against the member `at`.
fn tool(ensemble: &Ensemble, at: usize, command: &[&str]) -> Output {
    let peer = format!("--peer={}", ensemble.address(at));
    let key = format!("--key={}", ensemble.world.path("replica.key").display());
    let args = [command, &[peer.as_str(), key.as_str()]].concat();
    ensemble.world.log_tool(&args)
}

/// Makes a change and returns the command's output.
pub(crate) fn change(ensemble: &Ensemble, at: usize, command: &[&str]) -> String {
    let out = tool(ensemble, at, command);
    assert!(out.status.success(), "{command:?}: {}", text(&out));
    text(&out)
}

/// Starts a scheduler with these flags.
fn start(ensemble: &mut Ensemble, index: usize, named: &[usize], quorum: u32) {
    ensemble.members[index].named = named.to_vec();
    ensemble.members[index].quorum = quorum;
    ensemble.start(index);
}

fn stop(ensemble: &mut Ensemble, index: usize) {
    ensemble.signal(index, Signal::SIGTERM);
    assert_eq!(ensemble.join(index), 0);
}

/// Waits until there are `size` members, all of which vote.
fn wait_for(ensemble: &Ensemble, size: usize) {
    let what = format!("{size} members that vote");
    wait(&what, || ensemble.votes(size));
}

fn add(ensemble: &mut Ensemble, index: usize) {
    let named: Vec<usize> = (0..=index).collect();
    start(ensemble, index, &named, named.len() as u32 / 2 + 1);
    let member = format!("--member={}", ensemble.address(index));
    let output = change(ensemble, 0, &["add-member", &member]);
    assert!(output.contains(&ensemble.address(index)), "{output}");
}

/// Grows from one member to seven and shrinks to three, while jobs are created and killed.
fn change_everything(ensemble: &mut Ensemble) {
    // Upstream's procedure: raise the quorum size on the existing member, then start the new ones, initialized or not.
    stop(ensemble, 0);
    start(ensemble, 0, &[0, 1, 2], 2);
    ensemble.initialize(1);
    for index in [1, 2] {
        start(ensemble, index, &[0, 1, 2], 2);
    }
    wait_for(ensemble, 3);
    // Add members with empty disks by command.
    for index in 3..7 {
        add(ensemble, index);
    }
    wait_for(ensemble, 7);
    // Replace a leader that is permanently lost.
    let dead = ensemble.wait_for_leader();
    let left: Vec<usize> = (0..7).filter(|index| *index != dead).collect();
    ensemble.kill(dead);
    let flags = [left.as_slice(), &[7]].concat();
    start(ensemble, 7, &flags, 4);
    let (old, new) = (
        format!("--member={}", ensemble.address(dead)),
        format!("--with={}", ensemble.address(7)),
    );
    let output = change(ensemble, left[0], &["replace-member", &old, &new]);
    assert!(output.contains(&ensemble.address(7)), "{output}");
    wait_for(ensemble, 7);
    // Shrink to three by removing the leader each time.
    for _ in 0..4 {
        let gone = ensemble.wait_for_leader();
        let member = format!("--member={}", ensemble.address(gone));
        let output = change(ensemble, gone, &["remove-member", &member]);
        assert!(!output.contains(&ensemble.address(gone)), "{output}");
        assert!(!output.contains("nothing to change"), "{output}");
        stop(ensemble, gone);
    }
    wait_for(ensemble, 3);
}

/// Loses two of three disks. The operator forces a new ensemble from the survivor, which then grows again.
fn lose_the_quorum(ensemble: &mut Ensemble) {
    let left: Vec<usize> = (0..HOSTS)
        .filter(|index| ensemble.members[*index].child.is_some())
        .collect();
    let [kept, lost, other] = left[..] else {
        panic!("three run: {left:?}");
    };
    for index in [lost, other] {
        ensemble.kill(index);
        fs::remove_dir_all(ensemble.disk(index)).unwrap();
    }
    stop(ensemble, kept);
    let path = format!("--path={}", ensemble.disk(kept).display());
    let requested = ensemble.world.log_tool(&["force-new-ensemble", &path]);
    let output = text(&requested);
    assert!(!requested.status.success(), "{output}");
    let loss = output
        .split_whitespace()
        .find(|word| word.starts_with("--accept-loss="));
    let command = ["force-new-ensemble", &path, loss.unwrap()];
    let forced = ensemble.world.log_tool(&command);
    assert!(forced.status.success(), "{}", text(&forced));
    start(ensemble, kept, &[kept, lost, other], 2);
    ensemble.wait_for_leader();
    for index in [lost, other] {
        start(ensemble, index, &[kept, lost, other], 2);
        let member = format!("--member={}", ensemble.address(index));
        change(ensemble, kept, &["add-member", &member]);
    }
    wait_for(ensemble, 3);
}

/// Runs `act` while jobs are created and killed. Returns the jobs.
pub(crate) fn under_load(
    ensemble: &mut Ensemble,
    record_file: &Path,
    act: impl FnOnce(&mut Ensemble),
) -> Vec<Job> {
    let stop = AtomicBool::new(false);
    let view = ensemble.world.view();
    std::thread::scope(|scope| {
        let (view, stop) = (&view, &stop);
        let stopping = Stopping(stop);
        let loader = scope.spawn(move || load(view, record_file, 0, stop));
        act(ensemble);
        drop(stopping);
        loader.join().unwrap()
    })
}

#[test]
fn ensemble_grows_shrinks_and_recovers_from_quorum_loss() {
    let ports = free_ports::<{ 2 * HOSTS }>();
    let mut ensemble = Ensemble::of("membership", &ports);
    let record_file = ensemble.world.path("judge");
    ensemble.initialize(0);
    start(&mut ensemble, 0, &[], 1);
    ensemble.start_agent();
    ensemble.wait_for_leader();
    let before = start_steady_job(&ensemble, &record_file);

    let jobs = under_load(&mut ensemble, &record_file, change_everything);
    println!("{} jobs", jobs.len() + 1);
    ensemble.wait_for_leader();
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);

    lose_the_quorum(&mut ensemble);
    retry_all_requests(&ensemble.world, &jobs);
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);
}
