//! Runs random tasks to completion and checks their traces against the specification.

use super::world::{Event, World, check, task};
use super::*;

fn any_process() -> impl Strategy<Value = Process> {
    let flags = (any::<bool>(), any::<bool>(), prop::bool::weighted(0.2));
    (0..4u32, flags, 0..3u64).prop_map(|(max_failures, (daemon, ephemeral, is_final), secs)| {
        Process {
            max_failures,
            daemon,
            ephemeral,
            is_final,
            min_duration: Duration::from_secs(secs),
            ..process("")
        }
    })
}

fn any_check() -> impl Strategy<Value = StatusCheck> {
    (1..20u64, 0..3u32, 1..3u32, 0..2u32).prop_map(|(interval, failures, successes, grace)| {
        let mut check = check(interval, failures, successes);
        check.policy.grace_checks = grace;
        check
    })
}

fn any_task() -> impl Strategy<Value = TaskDefinition> {
    let processes = prop::collection::vec(any_process(), 1..6);
    let order = prop::collection::vec(0..6usize, 0..4);
    let orders = prop::collection::vec(order, 0..3);
    let checks = prop::collection::vec(any_check(), 0..3);
    let rest = (0..3u32, 0..3usize, any::<bool>());
    (processes, orders, checks, rest).prop_map(
        |(mut processes, orders, checks, (max_failures, max_concurrency, requests))| {
            for (at, process) in processes.iter_mut().enumerate() {
                process.name = at.to_string();
            }
            let mut definition = task(processes);
            definition.checks = checks;
            definition.max_failures = max_failures;
            definition.max_concurrency = max_concurrency;
            definition.lifecycle = requests.then_some(Lifecycle {
                graceful_wait: Duration::from_secs(5),
                shutdown_wait: Duration::from_secs(5),
            });
            // Drop each ordering constraint that would make the plan invalid.
            for order in orders {
                let kept = definition.orders.clone();
                definition
                    .orders
                    .push(order.iter().map(usize::to_string).collect());
                if Supervisor::new(definition.clone(), Instant::ZERO).is_err() {
                    definition.orders = kept;
                }
            }
            definition
        },
    )
}

/// Runs a task to completion with random events and returns the final state.
fn run_to_completion(definition: TaskDefinition, seed: u64) -> World {
    let mut rng = Rng::from_seed(seed);
    let mut world = World::new(definition);
    let kill_after = rng.below(2_000);
    // Some tasks are mostly healthy, and others exhaust the limits of their checks.
    let failure_odds = [2, 12][rng.index(2)];
    for step in 0.. {
        assert!(step < 20_000, "the task did not terminate");
        if world.is_over {
            break;
        }
        world.supervisor.check_invariants();
        if step == kill_after {
            world.kill();
        }
        if rng.one_in(10) {
            let reached = rng.one_in(2);
            world.supervisor.handle_posted(world.now, reached);
            world.settle();
        }
        let open: Vec<CheckId> = world.open.iter().copied().collect();
        for id in open {
            if rng.one_in(3) {
                let failure = rng.one_in(failure_odds).then_some("no");
                world.complete_check(id.0, failure);
            }
        }
        if world.is_over {
            break;
        }
        if rng.one_in(30) {
            world.orphans += 1;
        }
        if rng.one_in(200) {
            world.unstartable.insert(rng.index(6));
        }
        if rng.one_in(20) {
            world.ignores_sigterm.insert(rng.index(6));
            world.waiting.insert(rng.index(6));
        }
        let runs = world.runs();
        if !runs.is_empty() && !rng.one_in(3) {
            let exit = match rng.below(4) {
                0 => Exit::Code(1),
                1 => Exit::Signal(9),
                _ => Exit::Code(0),
            };
            let process = runs[rng.index(runs.len())];
            world.exit(process, exit);
        } else {
            world.tick();
        }
    }
    world
}

/// The state of a process, derived only from the trace.
#[derive(Clone, Copy, Debug, Default)]
struct ObservedProcess {
    starts: u32,
    failures: u32,
    runs: bool,
    finished: bool,
    failed: bool,
    ended_at: Option<Instant>,
}

/// The state of a status check, derived only from the trace.
#[derive(Clone, Copy, Debug, Default)]
struct ObservedCheck {
    /// Completed regular probes.
    attempts: u32,
    consecutive_successes: u32,
    consecutive_failures: u32,
    has_succeeded: bool,
    has_passed: bool,
    /// When the next regular probe is due.
    due: Option<Instant>,
    /// Whether the probe in progress started before that, so that its failure does not count.
    is_early: bool,
}

/// Checks a trace against the specification, independently of the supervisor.
struct Checker<'a> {
    definition: &'a TaskDefinition,
    seen: Vec<ObservedProcess>,
    checks: Vec<ObservedCheck>,
    /// Whether regular processes may no longer start.
    is_ending: bool,
    must_be: Option<TaskState>,
}

impl Checker<'_> {
    fn regular(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.seen.len()).filter(|at| !self.definition.processes[*at].is_final)
    }

    fn is_complete(&self) -> bool {
        let counts = |at: &usize| !self.definition.processes[*at].ephemeral;
        let mut all = self.regular().filter(counts);
        all.all(|at| self.seen[at].finished || self.seen[at].failed)
    }

    fn has_too_many_failures(&self) -> bool {
        let failed = self.regular().filter(|at| self.seen[*at].failed).count();
        let limit = self.definition.max_failures as usize;
        limit != 0 && failed >= limit
    }

    fn start(&mut self, now: Instant, run: Run) {
        let at = run.process;
        let process = &self.definition.processes[at];
        let seen = self.seen[at];
        assert!(
            !seen.runs && !seen.finished && !seen.failed,
            "{run:?} {seen:?}"
        );
        assert_eq!(run.number, seen.starts);
        assert!(seen.failures < 100);
        let rest = seen
            .ended_at
            .is_none_or(|end| now - end >= process.min_duration);
        assert!(rest, "{run:?} started too early");
        let running = self.seen.iter().filter(|it| it.runs).count();
        let limit = self.definition.max_concurrency;
        assert!(
            limit == 0 || running < limit,
            "{run:?} exceeds the concurrency limit"
        );
        for order in &self.definition.orders {
            for pair in order.windows(2).filter(|pair| pair[1] == process.name) {
                let first: usize = pair[0].parse().unwrap();
                assert!(
                    self.seen[first].finished,
                    "{run:?} started before {first} finished"
                );
            }
        }
        if process.is_final {
            assert!(
                self.regular().all(|at| !self.seen[at].runs),
                "{run:?} too early"
            );
            self.is_ending = true;
        } else {
            assert!(
                !self.is_ending,
                "{run:?} started while the task was terminating"
            );
            assert!(
                !self.is_complete() && !self.has_too_many_failures(),
                "{run:?} for nothing"
            );
        }
        self.seen[at].starts += 1;
        self.seen[at].runs = true;
    }

    fn end(&mut self, now: Instant, at: usize, exit: Exit) {
        let process = &self.definition.processes[at];
        // A process that is stopped with its task has not failed.
        let is_stopped = !process.is_final && self.is_outcome_decided();
        let seen = &mut self.seen[at];
        assert!(seen.runs);
        seen.runs = false;
        seen.ended_at = Some(now);
        if is_stopped {
            return;
        }
        match exit {
            Exit::Code(0) => seen.finished = !process.daemon,
            Exit::Code(_) | Exit::Signal(_) => {
                seen.failures += 1;
                let is_spent = process.max_failures != 0 && seen.failures >= process.max_failures;
                seen.finished = is_spent && process.ephemeral;
                seen.failed = is_spent && !process.ephemeral;
            }
        }
        seen.failed |= !seen.finished && seen.failures >= 100;
    }

    fn check_started(&mut self, now: Instant, id: CheckId) {
        let check = &mut self.checks[id.0];
        check.is_early = check.due.is_some_and(|due| now < due);
        assert!(
            !check.is_early || !check.has_succeeded,
            "{id:?} ran early after its first success"
        );
    }

    fn checked(&mut self, now: Instant, id: CheckId, is_good: bool) {
        let policy = self.definition.checks[id.0].policy;
        let check = &mut self.checks[id.0];
        if check.is_early && !is_good {
            return;
        }
        check.due = Some(now + policy.interval);
        check.attempts += u32::from(!check.is_early);
        if is_good {
            check.consecutive_failures = 0;
            check.consecutive_successes += 1;
            check.has_succeeded = true;
            check.has_passed |= check.consecutive_successes >= policy.min_consecutive_successes;
            return;
        }
        check.consecutive_successes = 0;
        check.consecutive_failures += u32::from(check.attempts > policy.grace_checks);
        if check.consecutive_failures > policy.max_consecutive_failures {
            self.expect_failure();
        }
    }

    /// A check that has used up its attempts without passing fails the task when its next probe is due.
    fn advance_to(&mut self, now: Instant) {
        let is_exhausted = |(check, seen): (&StatusCheck, &ObservedCheck)| {
            let policy = check.policy;
            let limit = policy.grace_checks
                + policy.max_consecutive_failures
                + policy.min_consecutive_successes;
            !seen.has_passed && seen.attempts > limit && seen.due.is_some_and(|due| due <= now)
        };
        let mut checks = self.definition.checks.iter().zip(&self.checks);
        if checks.any(is_exhausted) {
            self.expect_failure();
        }
    }

    fn expect_failure(&mut self) {
        if !self.is_outcome_decided() {
            self.is_ending = true;
            self.must_be = Some(TaskState::Failed);
        }
    }

    /// Whether the task is terminating, or its plan has completed or failed.
    fn is_outcome_decided(&self) -> bool {
        self.is_ending || self.is_complete() || self.has_too_many_failures()
    }

    fn report(&mut self, state: TaskState) {
        match state {
            TaskState::Running => {
                assert!(
                    self.checks.iter().all(|check| check.has_passed),
                    "RUNNING was reported before the task was healthy"
                );
            }
            TaskState::Starting => {}
            end => {
                assert!(
                    self.seen.iter().all(|it| !it.runs),
                    "{end:?} was reported while a process was running"
                );
                assert!(
                    self.must_be.is_none_or(|it| it == end),
                    "{end:?}: {:?}",
                    self.must_be
                );
                let is_good = self.is_complete() && !self.has_too_many_failures();
                assert!(
                    end != TaskState::Finished || is_good,
                    "FINISHED was reported for an unfinished task"
                );
            }
        }
    }
}

fn check_trace(definition: &TaskDefinition, world: &World) {
    let mut checker = Checker {
        definition,
        seen: vec![ObservedProcess::default(); definition.processes.len()],
        checks: vec![ObservedCheck::default(); definition.checks.len()],
        is_ending: false,
        must_be: None,
    };
    let mut killed_at = None;
    for (now, event) in &world.trace {
        checker.advance_to(*now);
        match *event {
            Event::CheckStarted(id) => checker.check_started(*now, id),
            Event::Checked(id, is_good) => checker.checked(*now, id, is_good),
            Event::End(at, exit) => checker.end(*now, at, exit),
            Event::Kill if checker.is_outcome_decided() => {}
            Event::Kill => {
                killed_at = Some(*now);
                checker.is_ending = true;
                checker.must_be = Some(TaskState::Killed);
            }
            Event::NotStarted(at) => checker.end(*now, at, Exit::Code(1)),
            Event::Report(state) => checker.report(state),
            Event::Start(run) => checker.start(*now, run),
        }
    }
    let states: Vec<TaskState> = world.reports.iter().map(|it| it.0).collect();
    assert_eq!(states[0], TaskState::Starting);
    let middle = &states[1..states.len() - 1];
    assert!(
        middle.is_empty() || middle == [TaskState::Running],
        "{states:?}"
    );
    assert!(states.last().unwrap().is_terminal());
    assert!(
        !states.contains(&TaskState::Killed) || world.trace.iter().any(|it| it.1 == Event::Kill)
    );
    if let Some(killed_at) = killed_at {
        let requests = definition
            .lifecycle
            .map_or(Duration::ZERO, |it| it.graceful_wait + it.shutdown_wait);
        let took = world.now - killed_at;
        assert!(
            took <= requests + definition.kill_wait,
            "a kill took {took:?}"
        );
    }
}

proptest! {
    // The default of 256 cases rarely reaches the limits of a check.
    #![proptest_config(ProptestConfig::with_cases(5_000))]

    #[test]
    fn every_task_terminates_once_without_leftover_processes(definition in any_task(), seed in any::<u64>()) {
        let world = run_to_completion(definition.clone(), seed);
        prop_assert!(world.running.is_empty() && world.is_over);
        check_trace(&definition, &world);
    }
}
