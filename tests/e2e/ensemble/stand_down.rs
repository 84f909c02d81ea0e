//! A restore onto a new log, while the cluster of the backup is running or before it returns.

use super::failover::Ensemble;
use crate::hosts::commands::wait_for;
use aurora_harness::world::{World, role, text, wait};
use serde_json::json;
use std::fs;
use std::net::TcpListener;
use std::path::Path;

fn output(world: &World, line: &str) -> String {
    text(&world.client(&Vec::from_iter(line.split(' '))))
}

#[track_caller]
fn succeed(world: &World, line: &str) -> String {
    let output = world.client(&Vec::from_iter(line.split(' ')));
    assert!(output.status.success(), "{line}: {}", text(&output));
    text(&output)
}

fn wait_for_doctor(world: &World, part: &str) {
    wait(part, || output(world, "doctor").contains(part));
}

/// The running processes of the job that [`deploy_and_save`] has created, in whichever cluster.
fn copies(old: &World) -> Vec<String> {
    let pids = fs::read_to_string(old.path("pids")).unwrap_or_default();
    let running = pids
        .lines()
        .filter(|it| Path::new("/proc").join(it).exists());
    running.map(str::to_owned).collect()
}

fn deploy_and_save(old: &World) {
    let (role, dir) = (role(), old.dir.display());
    let jobs = format!(
        "key = dict(cluster='local', role='{role}', environment='prod')\n\
         jobs = [Service(name='web', command='echo $$ >>{dir}/pids; exec sleep 600', isolate=False, **key),\n\
         Job(name='nightly', command='true', cron_schedule='0 3 1 1 *', **key)]\n"
    );
    fs::write(old.path("jobs.aurora"), jobs).unwrap();
    wait_for(old, "127.0.0.1", "/agent/connected", &true.into());
    // This also records the keys of all members.
    succeed(old, "host rotate-keys");
    succeed(old, &format!("deploy --yes {dir}/jobs.aurora"));
    wait("the task", || copies(old).len() == 1);
    succeed(old, &format!("backup save {dir}/saved"));
}

/// Returns a host with an empty log, and with the keys and the backup of `old`.
fn new_host(name: &str, old: &World) -> World {
    let new = World::new(name);
    for file in ["agent.key", "replica.key", "saved"] {
        fs::copy(old.path(file), new.path(file)).unwrap();
    }
    new
}

fn restore_command(world: &World, options: &str) -> String {
    format!("backup restore {}{options}", world.path("saved").display())
}

fn restore(world: &mut World, options: &str) -> String {
    let (view, line) = (world.view(), restore_command(world, options));
    let restoring = std::thread::spawn(move || succeed(&view, &line));
    world.join_scheduler();
    world.start_scheduler();
    restoring.join().unwrap()
}

fn start_old(name: &str) -> World {
    let mut old = World::new(name);
    old.start_all();
    deploy_and_save(&old);
    old
}

fn start_old_ensemble(name: &str) -> Ensemble {
    let mut old = Ensemble::new(name);
    let uris = Vec::from_iter(
        old.members
            .iter()
            .map(|it| format!("http://127.0.0.1:{}", it.http)),
    );
    let clusters = json!([{"name": "local", "scheduler_uri": uris.join(",")}]);
    fs::write(old.world.path("clusters.json"), clusters.to_string()).unwrap();
    old.start_all();
    // A rotation is rejected while the leader lacks the key of a member.
    wait("all replicas to vote", || old.all_vote());
    deploy_and_save(&old.world);
    old
}

#[test]
fn lost_scheduler_stands_down_after_its_removal_and_stays_down() {
    let mut old = start_old("lost");
    let mut new = new_host("lost-new", &old);
    old.kill_scheduler();
    new.start_scheduler();
    new.wait_for_leader();
    let address = format!("127.0.0.1:{}", old.peer_port);
    let question = output(&new, &restore_command(&new, ""));
    assert!(
        question.contains(&format!("unreachable: {address}")),
        "{question}"
    );
    assert!(question.contains("confirm with --yes"), "{question}");
    restore(&mut new, " --yes");
    succeed(&new, &format!("host remove {address}"));
    succeed(&new, "host rotate-keys");
    new.kill_scheduler();
    new.start_scheduler();

    assert_eq!(copies(&old).len(), 1);
    old.start_scheduler();
    wait("the old task to end", || copies(&old).is_empty());
    wait_for_doctor(&new, "has returned and stood down");
    new.kill_scheduler();
    old.kill_scheduler();
    old.start_scheduler();
    wait_for_doctor(&old, &format!("restored at 127.0.0.1:{}", new.http_port));
    let rejection = output(&old, "stop web");
    assert!(
        rejection.contains("restored on another host"),
        "{rejection}"
    );
}

#[test]
fn returning_member_gives_a_survivor_no_quorum() {
    let mut old = start_old_ensemble("survivor");
    let mut new = new_host("survivor-new", &old.world);
    (0..3).for_each(|it| old.kill(it));
    old.start(0);
    new.start_scheduler();
    new.wait_for_leader();
    wait("the survivor", || {
        output(&new, &restore_command(&new, "")).contains("without a quorum")
    });
    restore(&mut new, " --yes");
    old.start(1);
    wait("the old task to end", || copies(&old.world).is_empty());
    wait_for_doctor(
        &new,
        &format!(
            "{}, which a restore has replaced, has returned",
            old.address(1)
        ),
    );
    wait_for_doctor(&old.world, "1 of 3 voting members are reachable");
}

#[test]
fn adopted_worker_keeps_its_task_when_an_ensemble_returns_and_claims_the_address() {
    let mut old = start_old_ensemble("claimed");
    let mut new = new_host("claimed-new", &old.world);
    (0..3).for_each(|it| old.kill(it));
    let fence_file = old.world.path("agent/fence");
    let (before, fence) = (copies(&old.world), fs::read(&fence_file).unwrap());
    new.peer_port = old.peer(0);
    new.start_scheduler();
    new.wait_for_leader();
    restore(&mut new, " --yes");
    wait("the adoption", || fs::read(&fence_file).unwrap() != fence);
    new.kill_scheduler();
    (1..3).for_each(|it| old.start(it));
    old.wait_for_leader();
    new.start_scheduler();
    wait("both to stand down", || {
        output(&new, "doctor").matches("and stood down").count() == 2
    });
    // Without a leader, the agent hears only from the former schedulers.
    new.kill_scheduler();
    wait_for_doctor(&old.world, "has stood down");
    assert_eq!(copies(&old.world), before);
}

#[test]
fn live_cluster_is_not_replaced_and_retired_keys_cannot_stop_it() {
    let mut old = start_old("live");
    let (mut new, before) = (new_host("live-new", &old), copies(&old));
    succeed(&old, "host rotate-keys");
    new.start_scheduler();
    new.wait_for_leader();
    let rejection = output(&new, &restore_command(&new, " --yes"));
    assert!(rejection.contains("is still running"), "{rejection}");
    let rejection = output(&old, &restore_command(&old, " --yes --rehearse"));
    assert!(rejection.contains("a rehearsal would stop"), "{rejection}");

    old.kill_scheduler();
    restore(&mut new, " --yes");
    old.start_scheduler();
    wait_for_doctor(&new, "does not stand down");
    assert_eq!(copies(&old), before);
}

#[test]
fn later_restore_on_the_former_host_wins() {
    let mut old = start_old("back");
    let mut new = new_host("back-new", &old);
    old.kill_scheduler();
    new.start_scheduler();
    new.wait_for_leader();
    restore(&mut new, " --yes");
    succeed(&new, "host rotate-keys");
    succeed(
        &new,
        &format!("backup save {}", old.path("saved").display()),
    );
    new.kill_scheduler();
    fs::copy(new.path("replica.key"), old.path("replica.key")).unwrap();
    old.start_scheduler();
    old.wait_for_leader();
    restore(&mut old, " --yes");
    // At another address, the earlier restore gives its order without getting one.
    let port = std::mem::replace(&mut new.peer_port, new.observer_port);
    new.start_scheduler();
    new.wait_for_leader();
    succeed(&new, "admin scheduler_snapshot local");
    new.kill_scheduler();
    new.peer_port = port;
    new.start_scheduler();
    wait_for_doctor(&old, "has returned and stood down");
    assert_eq!(copies(&old).len(), 1);
}

#[test]
fn rehearsal_has_no_effect_outside_its_hosts() {
    let mut old = start_old("rehearsed");
    let (mut new, before) = (new_host("rehearsal", &old), copies(&old));
    old.kill_scheduler();
    old.kill_agent();
    // Stands for both the former scheduler and the receiver of notifications.
    let outside = TcpListener::bind(("127.0.0.1", old.peer_port)).unwrap();
    outside.set_nonblocking(true).unwrap();
    new.flags
        .push(format!("-notify_url=http://127.0.0.1:{}/", old.peer_port));
    new.start_scheduler();
    new.wait_for_leader();
    restore(&mut new, " --yes --rehearse");
    let status = output(&new, "status");
    assert_eq!(status.matches("stopped").count(), 2, "{status}");
    wait_for_doctor(&new, "is a rehearsal");

    old.peer_port = new.peer_port;
    old.start_agent();
    wait("the rejection", || {
        new.scheduler_log().contains("this one is a rehearsal")
    });
    assert_eq!(copies(&old), before);
    new.start_agent();
    wait("the agent", || new.path("agent/fence").exists());
    succeed(&new, &format!("job start local/{}/prod/web", role()));
    wait("the trial task", || copies(&old).len() == 2);
    new.kill_agent();
    wait_for_doctor(&new, "CRITICAL");
    succeed(&new, "admin scheduler_snapshot local");
    assert!(outside.accept().is_err());

    drop(outside);
    assert!(restore(&mut new, " --yes").contains("are unreachable"));
    assert!(!output(&new, "doctor").contains("rehearsal"));
}
