//! The triage steps of upstream's monitoring guide find something in the daemons' logs, at the default level.

use crate::ensemble::chaos::call_with_retries;
use aurora_harness::job::{create, id_of, job_of, status_of, tasks_with_retries};
use aurora_harness::world::{World, wait};
use aurora_thrift::api::ScheduleStatus;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

fn await_line(world: &World, log: &str, parts: &[&str]) {
    wait(&format!("{parts:?} in {log}"), || {
        let text = std::fs::read_to_string(world.path(log)).unwrap();
        text.lines()
            .any(|line| parts.iter().all(|it| line.contains(it)))
    });
}

fn await_task(world: &World, job: &str, status: ScheduleStatus) -> String {
    let mut found = None;
    wait(&format!("{job} to be {status:?}"), || {
        let mut tasks = tasks_with_retries(world).into_iter();
        found = tasks.find(|it| job_of(it) == job && status_of(it) == status);
        found.is_some()
    });
    id_of(&found.unwrap())
}

#[test]
fn timed_out_task_can_be_traced() {
    let mut world = World::new("triage-lost");
    let timeout = "-transient_task_state_timeout=2secs";
    world.flags.push(timeout.to_owned());
    world.start_all();
    call_with_retries(&world, &create("web", 1, true, "exec sleep 999"), "web");
    await_task(&world, "web", ScheduleStatus::Running);
    let agent = Pid::from_raw(world.agent_pid().try_into().unwrap());
    kill(agent, Signal::SIGSTOP).unwrap();
    call_with_retries(&world, &create("late", 1, true, "exec sleep 999"), "late");
    let id = await_task(&world, "late", ScheduleStatus::Lost);
    kill(agent, Signal::SIGCONT).unwrap();
    let timed_out = "ASSIGNED -> LOST (TIMEOUT): Task timed out";
    await_line(&world, "scheduler.log", &[&id, timed_out]);
    await_line(&world, "agent.log", &[&id, "order to launch"]);
    await_line(&world, "agent.log", &[&id, "order to kill"]);
}

#[test]
fn status_500_is_logged_with_its_cause() {
    let mut world = World::new("triage-500");
    world.start_scheduler();
    world.wait_for_leader();
    let json = [("Content-Type", "application/vnd.apache.thrift.json")];
    assert_eq!(world.post("/api?token=apple", &json, b"[").unwrap().0, 500);
    let parts = ["POST /api from 127.0.0.1", "status 500: malformed Thrift"];
    await_line(&world, "scheduler.log", &parts);
    assert!(!world.scheduler_log().contains("apple"));
}
