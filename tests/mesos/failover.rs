//! The framework ID survives scheduler failovers, and changes only after the master has removed the framework.

use crate::cluster::{Mesos, arguments, start_scheduler, wait_until_registered};
use crate::lifecycle::{count, lines, service, submit};
use aurora_harness::job::{create, status_of, tasks};
use aurora_harness::world::{World, free_ports, text, wait};
use aurora_thrift::api::ScheduleStatus as S;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const SIZE: usize = 3;

/// Starts an ensemble whose schedulers share the files of `world`.
fn start_ensemble(world: &World, mesos: &Mesos) -> Vec<(World, Vec<String>)> {
    let peers: [u16; SIZE] = free_ports();
    let named = peers.map(|port| format!("127.0.0.1:{port}")).join(",");
    let start = |(index, (peer, http)): (usize, (u16, u16))| {
        let mut member = world.view();
        (member.peer_port, member.http_port) = (peer, http);
        member.http_ports = vec![http];
        let disk = world.path(&format!("db{index}")).display().to_string();
        let out = world.log_tool(&["initialize", &format!("--path={disk}")]);
        assert!(out.status.success(), "{}", text(&out));
        let mut args = arguments(&member, mesos);
        args.retain(|arg| !arg.starts_with("-native_log_file_path="));
        args.extend([
            format!("-native_log_file_path={disk}"),
            format!("-native_log_peers={named}"),
            "-native_log_quorum_size=2".to_owned(),
        ]);
        member.start_scheduler_as(&args);
        (member, args)
    };
    let ports: [u16; SIZE] = free_ports();
    let ports = peers.into_iter().zip(ports);
    ports.enumerate().map(start).collect()
}

fn leads(member: &World) -> bool {
    member
        .get("/leaderhealth")
        .is_some_and(|(status, _)| status == 200)
}

/// Waits for a registered leader other than `but`.
fn wait_for_leader(all: &[(World, Vec<String>)], but: Option<usize>) -> usize {
    let mut found = None;
    wait("a leader", || {
        let mut others = (0..all.len()).filter(|at| Some(*at) != but);
        found = others.find(|at| leads(&all[*at].0));
        found.is_some()
    });
    let leader = found.unwrap();
    wait_until_registered(&all[leader].0);
    leader
}

/// A new task shows that scheduler, master and agent work together.
fn run_one(world: &World, name: &str) {
    submit(world, &create(name, 1, false, "true"));
    wait("a new task", || count(world, name, S::Finished) == 1);
}

#[test]
fn framework_fails_over_and_stale_leader_does_not_reclaim_it() {
    let world = World::uninitialized("mesos-ensemble");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    let mut all = start_ensemble(&world, &mesos);
    let first = wait_for_leader(&all, None);
    submit(
        &all[first].0,
        &create("web", 2, true, &service(&world, "starts")),
    );
    wait("the service to run", || {
        count(&all[first].0, "web", S::Running) == 2
    });
    let framework = mesos.state()["frameworks"][0]["id"].clone();

    // While suspended, it does not learn of the new leader.
    let pid = Pid::from_raw(i32::try_from(all[first].0.scheduler_pid()).unwrap());
    kill(pid, Signal::SIGSTOP).unwrap();
    let second = wait_for_leader(&all, Some(first));
    run_one(&all[second].0, "over");
    let taken_over = mesos.state()["frameworks"][0]["reregistered_time"].clone();
    assert!(taken_over.is_f64(), "{taken_over}");

    kill(pid, Signal::SIGCONT).unwrap();
    // It exits or becomes a follower, depending on which event arrives first. Without the third member, the quorum
    // depends on it.
    let (member, args) = &mut all[first];
    wait("the old leader to step down", || !leads(member));
    member.kill_scheduler();
    member.start_scheduler_as(&*args);
    wait("the old leader to become a follower", || {
        member.get("/leaderhealth").is_some_and(|it| it.0 == 503)
    });
    let third = SIZE - first - second;
    all[third].0.kill_scheduler();
    run_one(&all[second].0, "together");
    let state = mesos.state();
    assert_eq!(state["frameworks"].as_array().map(Vec::len), Some(1));
    assert_eq!(state["frameworks"][0]["id"], framework);
    assert_eq!(state["frameworks"][0]["reregistered_time"], taken_over);
    assert_eq!(count(&all[second].0, "web", S::Running), 2);
    assert_eq!(lines(&world, "starts"), 2);
    for (member, _) in &mut all {
        member.kill_scheduler();
    }
}

/// Whether exactly two tasks are running, both started after the first `before` starts.
fn has_restarted(world: &World, before: usize) -> bool {
    let all = tasks(world).unwrap_or_default();
    let active = all.iter().filter(|it| status_of(it) == S::Running).count();
    active == 2 && lines(world, "starts") == before + 2
}

#[test]
fn removed_framework_reregisters_and_taken_over_one_exits() {
    let mut world = World::new("mesos-burnt");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    // Shorten the failover timeout from weeks to one second.
    let flag = "-framework_failover_timeout=1secs".to_owned();
    world.flags.push(flag);
    start_scheduler(&mut world, &mesos);
    submit(&world, &create("web", 2, true, &service(&world, "starts")));
    wait("the service to run", || has_restarted(&world, 0));
    let id = |state: &serde_json::Value| state["frameworks"][0]["id"].as_str().map(str::to_owned);
    let first = id(&mesos.state()).unwrap();

    mesos.tear_down(&first);
    wait("the service to run again", || has_restarted(&world, 2));
    let second = id(&mesos.state()).unwrap();
    assert_ne!(first, second);
    let message = "the Mesos master has removed this framework and all its tasks";
    assert_eq!(world.scheduler_log().matches(message).count(), 1);

    world.kill_scheduler();
    wait("the master to remove the framework", || {
        id(&mesos.state()).is_none()
    });
    start_scheduler(&mut world, &mesos);
    wait("the service to run once more", || has_restarted(&world, 4));
    assert_eq!(world.scheduler_log().matches(message).count(), 2);
    let state = mesos.state();
    assert_eq!(state["frameworks"].as_array().map(Vec::len), Some(1));
    let ended = state["completed_frameworks"].as_array().unwrap();
    let ended: Vec<_> = ended.iter().filter_map(|it| it["id"].as_str()).collect();
    assert!(ended.contains(&&*first) && ended.contains(&&*second));

    // If another scheduler subscribes with the same ID, this one exits as a deposed leader.
    const NOT_LEADER: i32 = 71;
    let third = id(&state).unwrap();
    let _other = mesos.take_over(&third);
    assert_eq!(world.join_scheduler(), NOT_LEADER);
    let message = format!("another scheduler has taken over the framework {third}");
    assert!(world.scheduler_log().contains(&message));
}
