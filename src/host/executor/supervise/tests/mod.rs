//! Supervisor tests: scenarios of single tasks, and randomized tasks.

use super::*;
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use aurora_model::TaskState;
use aurora_model::job_data::Process;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::time::Duration;

mod random;
mod readiness;
mod restarts;
mod world;

use world::{World, check, names, process, task};

#[test]
fn invalid_order_is_rejected() {
    let mut definition = task(vec![process("a"), process("b"), process("c")]);
    definition.orders = vec![names(&["a", "b"]), names(&["b", "c", "a"])];
    let error = Supervisor::new(definition, Instant::ZERO).unwrap_err();
    assert_eq!(error.to_string(), "ordering cycle: a < b < c < a");
}

#[test]
fn processes_start_in_order_and_task_finishes() {
    let mut definition = task(vec![process("b"), process("a"), process("free")]);
    definition.orders = vec![names(&["a", "b"])];
    let mut world = World::new(definition);
    assert_eq!(world.runs(), [1, 2]);
    world.exit(1, Exit::Code(0));
    assert_eq!(world.runs(), [0, 2]);
    world.exit(2, Exit::Code(0));
    world.exit(0, Exit::Code(0));
    assert_eq!(world.end(), TaskState::Finished);
    let states: Vec<TaskState> = world.reports.iter().map(|it| it.0).collect();
    let expected = [TaskState::Starting, TaskState::Running, TaskState::Finished];
    assert_eq!(states, expected);
}

#[test]
fn failed_process_is_retried_after_min_duration() {
    let mut one = process("a");
    one.max_failures = 3;
    let mut world = World::new(task(vec![one]));
    for _ in 0..2 {
        world.exit(0, Exit::Code(1));
        assert!(world.runs().is_empty());
        assert!(world.tick());
        assert_eq!(world.runs(), [0]);
    }
    world.exit(0, Exit::Code(1));
    assert_eq!(world.end(), TaskState::Failed);
    let gaps = world.starts.windows(2).map(|it| it[1].1 - it[0].1);
    assert!(gaps.into_iter().all(|gap| gap == Duration::from_secs(5)));
}

#[test]
fn death_by_signal_counts_as_failure() {
    for exit in [Exit::Signal(11), Exit::Signal(9)] {
        let mut one = process("a");
        one.max_failures = 2;
        let mut world = World::new(task(vec![one]));
        world.exit(0, exit);
        assert!(world.tick());
        assert_eq!(world.runs(), [0]);
        world.exit(0, exit);
        assert_eq!(world.end(), TaskState::Failed);
        assert_eq!(world.starts.len(), 2);
    }
}

#[test]
fn process_stopped_with_its_task_is_not_a_failure() {
    let mut world = World::new(task(vec![process("a"), process("b")]));
    world.exit(0, Exit::Signal(11));
    assert_eq!(world.end(), TaskState::Failed);
    let message = world.reports.last().unwrap().1.as_deref();
    let expected = "Task failed. Process 'a' was ended by signal 11 (SIGSEGV).";
    assert_eq!(message, Some(expected));
}

#[test]
fn descendants_are_signaled_after_half_the_budget() {
    let mut world = World::new(task(vec![process("main")]));
    world.waiting.insert(0);
    let before = world.now;
    world.kill();
    while !world.is_over {
        assert!(world.tick());
    }
    assert_eq!(world.end(), TaskState::Killed);
    assert_eq!(world.now - before, Duration::from_secs(30));
    assert_eq!(world.kill_rounds, 0);
}

#[test]
fn daemon_restarts_and_ephemerals_are_not_awaited() {
    let mut again = process("again");
    again.daemon = true;
    again.ephemeral = true;
    let mut world = World::new(task(vec![again, process("main")]));
    world.exit(0, Exit::Code(0));
    assert!(world.tick());
    assert_eq!(world.runs(), [0, 1]);
    world.exit(1, Exit::Code(0));
    assert_eq!(world.end(), TaskState::Finished);
}

#[test]
fn exhausted_ephemeral_counts_as_finished() {
    let (mut first, mut then) = (process("first"), process("then"));
    first.ephemeral = true;
    then.ephemeral = true;
    let mut definition = task(vec![first, then, process("main")]);
    definition.orders = vec![names(&["first", "then"])];
    let mut world = World::new(definition);
    world.exit(0, Exit::Code(1));
    assert_eq!(world.runs(), [1, 2]);
}

#[test]
fn failed_process_blocks_its_successors() {
    let mut definition = task(vec![process("a"), process("b")]);
    definition.orders = vec![names(&["a", "b"])];
    definition.max_failures = 0;
    let mut world = World::new(definition);
    world.exit(0, Exit::Code(1));
    assert_eq!(world.end(), TaskState::Failed);
    assert_eq!(world.starts.len(), 1);
}

#[test]
fn tolerated_failures_do_not_fail_the_task() {
    let mut definition = task(vec![process("a"), process("b"), process("c")]);
    definition.max_failures = 2;
    let mut world = World::new(definition);
    world.exit(0, Exit::Code(1));
    world.exit(1, Exit::Code(0));
    world.exit(2, Exit::Code(0));
    assert_eq!(world.end(), TaskState::Finished);
}

#[test]
fn failed_task_stops_remaining_processes() {
    let mut world = World::new(task(vec![process("a"), process("b")]));
    world.exit(0, Exit::Code(1));
    assert_eq!(world.end(), TaskState::Failed);
    assert!(world.running.is_empty());
}

#[test]
fn concurrency_is_limited() {
    let mut definition = task(vec![process("a"), process("b"), process("c")]);
    definition.max_concurrency = 2;
    let mut world = World::new(definition);
    assert_eq!(world.runs(), [0, 1]);
    world.exit(0, Exit::Code(0));
    assert_eq!(world.runs(), [1, 2]);
}

#[test]
fn final_processes_run_last_and_cannot_fail_the_task() {
    let mut last = process("last");
    last.is_final = true;
    let mut world = World::new(task(vec![last, process("main")]));
    assert_eq!(world.runs(), [1]);
    world.exit(1, Exit::Code(0));
    assert_eq!(world.runs(), [0]);
    world.exit(0, Exit::Code(1));
    assert_eq!(world.end(), TaskState::Finished);
}

#[test]
fn final_processes_are_skipped_when_cleaning_exhausts_budget() {
    let mut last = process("last");
    last.is_final = true;
    let mut slow = process("slow");
    slow.ephemeral = true;
    let mut world = World::new(task(vec![last, process("main"), slow]));
    world.ignores_sigterm.insert(2);
    let before = world.now;
    world.exit(1, Exit::Code(0));
    while !world.is_over {
        assert!(world.tick());
    }
    assert_eq!(world.end(), TaskState::Finished);
    assert_eq!(world.starts.len(), 2);
    assert_eq!(world.now - before, Duration::from_secs(30));
}

#[test]
fn kill_replaces_budget_and_waits_for_orphans() {
    let mut world = World::new(task(vec![process("main")]));
    world.orphans = 1;
    let before = world.now;
    world.kill();
    assert!(!world.is_over);
    world.kill();
    while !world.is_over {
        assert!(world.tick());
    }
    assert_eq!(world.end(), TaskState::Killed);
    assert_eq!(world.now - before, Duration::from_secs(60));
    let message = world.reports.last().unwrap().1.as_deref();
    assert_eq!(message, Some("Instructed to kill task."));
}

#[test]
fn terminal_state_waits_for_all_exits_or_kill_timeout() {
    for dies in [true, false] {
        let mut world = World::new(task(vec![process("main")]));
        (world.orphans, world.is_hanging) = (1, true);
        let before = world.now;
        world.kill();
        while world.now - before < Duration::from_secs(70) {
            assert!(world.tick());
            assert!(!world.is_over, "a process is still running");
        }
        // SIGKILL is repeated, because a stuck process may have forked.
        assert!(world.kill_rounds >= 90, "{}", world.kill_rounds);
        if dies {
            world.orphans = 0;
            assert!(world.tick());
            assert_eq!(world.end(), TaskState::Killed);
            continue;
        }
        while !world.is_over {
            assert!(world.tick());
        }
        assert_eq!(world.end(), TaskState::Killed);
        assert_eq!(world.now - before, Duration::from_secs(90));
    }
}

#[test]
fn kill_of_terminating_task_shortens_budget_and_reports_killed() {
    let mut last = process("last");
    last.is_final = true;
    let mut slow = process("slow");
    slow.ephemeral = true;
    let mut definition = task(vec![last, process("main"), slow]);
    definition.finalization_wait = Duration::from_secs(1_000);
    // Kill during cleaning, and during finalization.
    for is_cleaning in [true, false] {
        let mut world = World::new(definition.clone());
        if is_cleaning {
            world.ignores_sigterm.insert(2);
        }
        world.ignores_sigterm.insert(0);
        world.exit(1, Exit::Code(0));
        assert_eq!(world.runs(), [if is_cleaning { 2 } else { 0 }]);
        let before = world.now;
        world.kill();
        while !world.is_over {
            assert!(world.tick());
        }
        assert_eq!(world.end(), TaskState::Killed);
        assert_eq!(world.now - before, Duration::from_secs(60));
        // A shorter budget is not extended.
        let mut short = definition.clone();
        short.finalization_wait = Duration::from_secs(7);
        let mut world = World::new(short);
        if is_cleaning {
            world.ignores_sigterm.insert(2);
        }
        world.exit(1, Exit::Code(0));
        let before = world.now;
        world.kill();
        while !world.is_over {
            assert!(world.tick());
        }
        assert_eq!(world.now - before, Duration::from_secs(7));
    }
}

#[test]
fn shutdown_endpoints_are_called_before_signals() {
    let mut definition = task(vec![process("main")]);
    definition.lifecycle = Some(Lifecycle {
        graceful_wait: Duration::from_secs(5),
        shutdown_wait: Duration::from_secs(7),
    });
    let mut world = World::new(definition.clone());
    let before = world.now;
    world.kill();
    assert_eq!(world.posts, [Endpoint::Quit]);
    world.supervisor.handle_posted(world.now, true);
    assert!(world.tick());
    assert_eq!(world.now - before, Duration::from_secs(5));
    assert_eq!(world.posts, [Endpoint::Quit, Endpoint::Abort]);
    assert_eq!(world.runs(), [0]);
    world.supervisor.handle_posted(world.now, true);
    assert!(world.tick());
    assert_eq!(world.now - before, Duration::from_secs(12));
    assert_eq!(world.end(), TaskState::Killed);
    // A task that exits on request is not signaled, and an unreachable endpoint gets no grace period.
    let mut world = World::new(definition.clone());
    world.kill();
    world.supervisor.handle_posted(world.now, true);
    world.exit(0, Exit::Code(0));
    assert_eq!(world.end(), TaskState::Killed);
    let mut world = World::new(definition);
    let before = world.now;
    world.kill();
    for _ in 0..2 {
        world.supervisor.handle_posted(world.now, false);
        world.settle();
    }
    assert_eq!(world.end(), TaskState::Killed);
    assert_eq!(world.now, before);
}

#[test]
fn health_checks_decide_running_and_failed() {
    let mut definition = task(vec![process("main")]);
    definition.checks = vec![check(10, 1, 1)];
    let mut world = World::new(definition);
    assert_eq!((world.reports.len(), world.checks), (1, 1));
    world.complete_check(0, None);
    assert_eq!(world.reports[1].1.as_deref(), Some("Task is healthy."));
    for round in 2..4 {
        assert!(world.tick());
        assert_eq!(world.checks, round);
        world.complete_check(0, Some("no"));
    }
    assert_eq!(world.end(), TaskState::Failed);
    let message = world.reports.last().unwrap().1.as_deref();
    assert_eq!(message, Some("Failed health check! no"));
}

#[test]
fn all_checks_must_pass_and_any_can_fail_the_task() {
    let mut definition = task(vec![process("main")]);
    let announced = StatusCheck {
        failure: "",
        ..check(1, 0, 2)
    };
    definition.checks = vec![check(10, 0, 1), announced];
    let mut world = World::new(definition);
    assert_eq!((world.reports.len(), world.checks), (1, 2));
    world.complete_check(0, None);
    world.complete_check(1, None);
    assert_eq!(
        world.reports.len(),
        1,
        "one check still needs a second success"
    );
    assert!(world.tick());
    world.complete_check(1, None);
    assert_eq!(world.reports[1].0, TaskState::Running);
    assert!(world.tick());
    world.complete_check(1, Some("Not announced."));
    assert_eq!(world.end(), TaskState::Failed);
    let message = world.reports.last().unwrap().1.as_deref();
    assert_eq!(message, Some("Not announced."));
}

#[test]
fn restart_does_not_duplicate_check_in_progress() {
    let mut again = process("main");
    again.max_failures = 0;
    again.min_duration = Duration::ZERO;
    let mut definition = task(vec![again]);
    definition.checks = vec![check(10, 5, 1)];
    let mut world = World::new(definition);
    world.exit(0, Exit::Code(1));
    assert_eq!((world.starts.len(), world.checks), (2, 1));
    world.complete_check(0, None);
    assert_eq!(world.reports[1].0, TaskState::Running);
}

#[test]
fn failure_message_includes_process_and_exit() {
    let message = |world: &World| world.reports.last().unwrap().1.clone().unwrap();
    let mut world = World::new(task(vec![process("main")]));
    world.exit(0, Exit::Code(3));
    let expected = "Task failed. Process 'main' failed with status 3.";
    assert_eq!(message(&world), expected);
    let culprit = |world: &World| world.supervisor.failed_process(TaskState::Failed);
    assert_eq!(culprit(&world).as_deref(), Some("main"));
    let mut twice = process("main");
    twice.max_failures = 2;
    let mut definition = task(vec![twice, process("other")]);
    definition.max_failures = 2;
    let mut world = World::new(definition);
    world.exit(1, Exit::Code(4));
    world.exit(0, Exit::Code(1));
    while !world.runs().contains(&0) {
        assert!(world.tick());
    }
    world.exit(0, Exit::Code(2));
    let expected = "Task failed. Process 'main' failed with status 2 in the last of 2 failed runs, \
                    and one more process failed.";
    assert_eq!(message(&world), expected);
    assert_eq!(culprit(&world), None);
    let mut definition = task(vec![process("main")]);
    definition.processes[0].max_failures = 0;
    let mut world = World::new(definition);
    for _ in 0..100 {
        world.exit(0, Exit::Code(3));
        world.tick();
    }
    let expected = "Task failed. Process 'main' failed 100 times, which is the limit; the last run failed \
                    with status 3.";
    assert_eq!(message(&world), expected);
}

/// Two processes are due together, and the first fails to start, which fails the task.
#[test]
fn terminating_task_starts_no_process() {
    let mut definition = task(vec![process("0"), process("1")]);
    definition.processes[0].max_failures = 1;
    let mut world = World::new(definition.clone());
    assert_eq!(world.starts.len(), 2);
    world = World::with_unstartable(definition, [0]);
    assert_eq!(world.starts.iter().map(|it| it.0).collect::<Vec<_>>(), [0]);
    while !world.is_over {
        assert!(world.tick(), "nothing moves");
    }
    assert_eq!(world.end(), TaskState::Failed);
}

#[test]
fn successful_runs_of_a_daemon_are_unlimited() {
    let mut definition = task(vec![process("helper")]);
    definition.processes[0].daemon = true;
    definition.processes[0].max_failures = 0;
    let mut world = World::new(definition);
    for run in 0..300 {
        assert!(!world.is_over, "run {run}");
        world.exit(0, Exit::Code(i32::from(run >= 200)));
        world.tick();
    }
    assert_eq!(world.end(), TaskState::Failed);
}

#[test]
fn stop_timeout_is_not_shortened_by_signaling_children() {
    let timeout = Duration::from_secs(200);
    for is_killed in [true, false] {
        let mut definition = task(vec![process("worker"), process("other")]);
        definition.apply_stop_timeout(timeout);
        let mut world = World::new(definition);
        world.waiting.insert(0);
        let start = world.now;
        if is_killed {
            world.kill();
        } else {
            world.exit(1, Exit::Code(1));
        }
        while world.runs().contains(&0) {
            assert!(world.tick());
        }
        assert_eq!(world.now.since(start), timeout);
    }
}
