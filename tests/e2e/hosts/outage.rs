//! Tasks during an outage of the scheduler, the agent, an executor or the whole host.

use crate::ensemble::chaos::{
    batch_line, call_with_retries, is_sleeping, read_record, service_line,
};
use aurora_harness::job::{create, id_of, job_of, status_of, tasks};
use aurora_harness::world::{World, processes_below, wait};
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn of_job(world: &World, job: &str) -> Vec<ScheduledTask> {
    let all = tasks(world).unwrap_or_default();
    all.into_iter().filter(|t| job_of(t) == job).collect()
}

/// Returns the IDs of a job's tasks in the given state.
fn ids(world: &World, job: &str, status: ScheduleStatus) -> Vec<String> {
    let all = of_job(world, job);
    let alike = all.iter().filter(|t| status_of(t) == status);
    alike.map(id_of).collect()
}

fn kill_hard(pid: u32) {
    let pid = Pid::from_raw(i32::try_from(pid).unwrap());
    // It may have exited together with another process.
    kill(pid, Signal::SIGKILL).unwrap_or_default();
}

fn start_counts(world: &World) -> BTreeMap<String, usize> {
    let (starts, _) = read_record(&world.path("judge"));
    starts
        .into_iter()
        .map(|(id, pids)| (id, pids.len()))
        .collect()
}

#[test]
fn task_exits_during_scheduler_outage_are_reported_later() {
    let mut world = World::new("outage");
    let record_file = world.path("judge");
    world.start_all();
    let go = world.path("go");
    let waits = format!(
        "until [ -e {} ]; do sleep 0.05; done; {}",
        go.display(),
        batch_line(&record_file)
    );
    call_with_retries(
        &world,
        &create("steady", 2, true, &service_line(&record_file)),
        "steady",
    );
    call_with_retries(&world, &create("waits", 3, false, &waits), "waits");
    wait("all tasks", || {
        ids(&world, "steady", ScheduleStatus::Running).len() == 2
            && ids(&world, "waits", ScheduleStatus::Running).len() == 3
    });
    let steady = ids(&world, "steady", ScheduleStatus::Running);
    let before = read_record(&record_file).0;

    world.kill_scheduler();
    world.kill_agent();
    world.start_agent();
    fs::write(&go, "").unwrap();
    wait("the batch job to finish", || {
        read_record(&record_file).1.len() == 3
    });
    // The first agent observed the exit; the second reads it from disk.
    for _ in 0..2 {
        world.kill_agent();
        world.start_agent();
    }
    world.start_scheduler();
    world.wait_for_leader();
    wait("the exits to be reported", || {
        ids(&world, "waits", ScheduleStatus::Finished).len() == 3
    });
    wait("the service", || {
        ids(&world, "steady", ScheduleStatus::Running) == steady
    });
    assert_eq!(of_job(&world, "waits").len(), 3, "a task was run again");
    assert!(start_counts(&world).values().all(|count| *count == 1));
    for (id, pids) in before {
        assert!(pids.iter().all(|pid| is_sleeping(*pid)), "{id} is gone");
    }
}

#[test]
fn task_of_killed_executor_is_replaced_without_overlap() {
    let mut world = World::new("executor");
    let record_file = world.path("judge");
    world.start_all();
    // Once with the agent running and once with it stopped. Use two jobs to avoid the flapping penalty.
    for (round, job) in ["first", "second"].into_iter().enumerate() {
        call_with_retries(
            &world,
            &create(job, 1, true, &service_line(&record_file)),
            job,
        );
        wait("the task", || {
            let running = ids(&world, job, ScheduleStatus::Running);
            running.len() == 1 && read_record(&record_file).0.contains_key(&running[0])
        });
        let old = ids(&world, job, ScheduleStatus::Running).remove(0);
        let old_pid = read_record(&record_file).0[&old][0];
        if round == 1 {
            world.kill_agent();
        }
        let directory = fs::canonicalize(world.path("agent/tasks").join(&old)).unwrap();
        let name = format!("--task-dir={}", directory.display());
        let executors: Vec<u32> = processes_below(&world.dir)
            .into_iter()
            .filter(|pid| {
                let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
                String::from_utf8_lossy(&line).contains(&name)
            })
            .collect();
        assert_eq!(executors.len(), 1, "expected one executor per task");
        kill_hard(executors[0]);
        if round == 1 {
            world.start_agent();
        }
        wait("another task", || {
            let running = ids(&world, job, ScheduleStatus::Running);
            running.len() == 1
                && running[0] != old
                && read_record(&record_file).0.contains_key(&running[0])
        });
        assert!(!is_sleeping(old_pid), "the old process is still running");
        assert!(start_counts(&world).values().all(|count| *count == 1));
        assert!(ids(&world, job, ScheduleStatus::Lost).contains(&old));
    }
}

#[test]
fn tasks_are_replaced_after_host_loses_all_processes() {
    let mut world = World::new("reboot");
    let record_file = world.path("judge");
    world.start_all();
    call_with_retries(
        &world,
        &create("steady", 3, true, &service_line(&record_file)),
        "steady",
    );
    call_with_retries(
        &world,
        &create("done", 2, false, &batch_line(&record_file)),
        "done",
    );
    wait("all tasks", || {
        ids(&world, "steady", ScheduleStatus::Running).len() == 3
            && ids(&world, "done", ScheduleStatus::Finished).len() == 2
            && read_record(&record_file).0.len() == 5
    });
    let old = ids(&world, "steady", ScheduleStatus::Running);
    world.kill_scheduler();
    world.kill_agent();
    for pid in processes_below(&world.dir) {
        kill_hard(pid);
    }
    wait("the host to be empty", || {
        processes_below(&world.dir).is_empty()
    });
    world.start_all();
    wait("the service to run again", || {
        let running = ids(&world, "steady", ScheduleStatus::Running);
        running.len() == 3 && running.iter().all(|id| !old.contains(id))
    });
    assert_eq!(ids(&world, "done", ScheduleStatus::Finished).len(), 2);
    assert_eq!(of_job(&world, "done").len(), 2, "a finished task ran again");
    assert!(start_counts(&world).values().all(|count| *count == 1));
}

#[test]
fn late_agent_keeps_its_task_or_stops_it_before_the_replacement_starts() {
    let mut world = World::new("late-agent");
    let mut args = world.scheduler_args();
    args.retain(|arg| !arg.starts_with("-unreachable_agent_grace"));
    args.push("-unreachable_agent_grace=1secs".to_owned());
    world.start_scheduler_as(&args);
    world.start_agent();
    world.wait_for_leader();
    let starts = |job: &str| fs::read_to_string(world.path(job)).unwrap();
    let service = |job: &str| {
        let file = world.path(job);
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        let line = format!(
            "trap 'sleep 2; exit' TERM; exec 9>>{}; flock -n 9 && echo alone >&9 || echo twice >&9; \
             while :; do sleep 0.2; done",
            file.display()
        );
        create(job, 1, true, &line)
    };
    let recreated = service("recreated");
    call_with_retries(&world, &service("kept"), "kept");
    call_with_retries(&world, &recreated, "recreated");
    let jobs = ["kept", "recreated"];
    let all_have =
        |world: &World, status| jobs.iter().all(|job| ids(world, job, status).len() == 1);
    wait("both tasks", || {
        all_have(&world, ScheduleStatus::Running) && jobs.map(starts) == ["alone\n"; 2]
    });
    let kept = ids(&world, "kept", ScheduleStatus::Running);

    world.kill_agent();
    wait("the grace period", || {
        all_have(&world, ScheduleStatus::Lost)
    });
    call_with_retries(&world, &aurora_harness::job::kill("recreated"), "kill");
    call_with_retries(&world, &recreated, "again");
    world.kill_scheduler();
    world.start_scheduler_as(&args);
    let mut renamed = world.agent_args();
    renamed.retain(|arg| !arg.starts_with("-hostname"));
    renamed.push("-hostname=localhost".to_owned());
    world.start_agent_as(renamed);
    let starts = |job: &str| fs::read_to_string(world.path(job)).unwrap();
    wait("the replacement", || {
        starts("recreated").lines().count() == 2
    });
    assert_eq!(jobs.map(starts), ["alone\n", "alone\nalone\n"]);
    assert_eq!(ids(&world, "kept", ScheduleStatus::Running), kept);
    let task = of_job(&world, "kept").remove(0).assigned_task.unwrap();
    assert_eq!(task.slave_host.as_deref(), Some("localhost"));
}
