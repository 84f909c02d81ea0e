//! The lifecycle of one task, from its first process to its terminal state.

use super::checks::{CheckEvent, CheckId, Checks};
use super::definition::{ExposedPorts, TaskDefinition};
use super::effect::{Effect, Endpoint, Run};
use super::exit::Exit;
use super::plan::{Phase, Plan, RunOutcome};
use super::ports::PortChecks;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::failure_text::TIMED_OUT;
use aurora_model::job_data::PlanError;
use aurora_model::{TaskState, restart};
use std::collections::VecDeque;
use std::time::Duration;

/// Top-level processes get the time budget divided by this to stop their own children. After that, all processes are
/// signaled.
const LEADER_BUDGET_DIVISOR: u32 = 2;

/// Reason for killing a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KillReason {
    /// The scheduler requested the kill.
    Instructed,
    /// The executor itself is shutting down.
    ShutDown,
}

impl KillReason {
    fn message(self) -> &'static str {
        match self {
            Self::Instructed => "Instructed to kill task.",
            Self::ShutDown => "Told to shut down executor.",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Active,
    /// `next_check` is `None` while connections are being checked.
    Leaving {
        since: Instant,
        next_check: Option<Instant>,
    },
    /// `until` is `None` until the endpoint has responded.
    Notifying {
        endpoint: Endpoint,
        until: Option<Instant>,
    },
    Cleaning {
        until: Instant,
        next_round: Instant,
        /// Time of the round in which all processes are signaled; `None` afterwards.
        signal_all_at: Option<Instant>,
    },
    Finalizing {
        until: Instant,
    },
    Killing {
        timeout_at: Instant,
        next_round: Instant,
    },
    Down {
        until: Instant,
        is_restart_allowed: bool,
    },
    Terminated,
}

/// Supervises one task.
#[derive(Clone, Debug)]
pub(crate) struct Supervisor {
    plan: Plan,
    stage: Stage,
    effects: VecDeque<Effect>,
    checks: Checks,
    ports: PortChecks,
    /// When the task exceeds its timeout.
    expires: Option<Instant>,
    /// When the task was reported as running, since its last restart.
    running_since: Option<Instant>,
    may_restart: bool,
    /// The delay before the last restart; zero until the task has been down.
    restart_delay: Duration,
    is_unready: bool,
    /// Whether the executor is known to have no children.
    is_childless: bool,
    /// The terminal state and message imposed on the task. One that stops on its own gets them once it has concluded.
    forced: Option<(TaskState, String)>,
    exit: Option<aurora_model::Exit>,
    failed_process: Option<usize>,
}

impl Supervisor {
    /// Starts a task. Its first effects are available immediately.
    ///
    /// # Errors
    ///
    /// The definition has an invalid process plan.
    pub(crate) fn new(definition: TaskDefinition, now: Instant) -> Result<Self, PlanError> {
        let checks = Checks::new(&definition.checks);
        let mut new = Self {
            ports: PortChecks::new(&definition.exposed),
            expires: definition.timeout.map(|timeout| now + timeout),
            may_restart: definition.may_restart,
            plan: Plan::new(definition)?,
            stage: Stage::Active,
            effects: VecDeque::new(),
            checks,
            running_since: None,
            restart_delay: Duration::ZERO,
            is_unready: false,
            is_childless: true,
            forced: None,
            exit: None,
            failed_process: None,
        };
        new.report(TaskState::Starting, None);
        new.step(now);
        Ok(new)
    }

    pub(crate) fn definition(&self) -> &TaskDefinition {
        self.plan.definition()
    }

    /// Returns the next effect.
    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// The time for the next call of [`Supervisor::handle_timeout`], if one is needed.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let stage = match self.stage {
            Stage::Active if self.definition().is_idle => None,
            Stage::Active => {
                let next_start = self.plan.next_start(Phase::Regular);
                let (ready_by, next_probe) = (self.ready_by(), self.ports.deadline());
                let all = [next_start, self.expires, ready_by, next_probe];
                all.into_iter().flatten().min()
            }
            Stage::Leaving { next_check, .. } => next_check,
            Stage::Notifying { until, .. } => until,
            Stage::Cleaning {
                until, next_round, ..
            } => Some(until.min(next_round)),
            Stage::Finalizing { until } => {
                let next = self.plan.next_start(Phase::Final);
                Some(next.map_or(until, |next| next.min(until)))
            }
            Stage::Killing {
                timeout_at,
                next_round,
            } => Some(timeout_at.min(next_round)),
            Stage::Down {
                until,
                is_restart_allowed,
            } => is_restart_allowed.then_some(until),
            Stage::Terminated => None,
        };
        stage.into_iter().chain(self.checks.deadline()).min()
    }

    /// Whether the task has been reported as running since its last restart.
    pub(crate) fn has_started(&self) -> bool {
        self.running_since.is_some()
    }

    /// Handles the start of a run.
    pub(crate) fn handle_started(&mut self, now: Instant, run: Run) {
        debug_assert_eq!(self.plan.active_run(run.process), Some(run.number));
        if !self.has_started() && self.stage == Stage::Active {
            self.ports.begin(now);
            self.update_readiness(now);
        }
        self.step(now);
    }

    /// Handles a run that could not start. It counts as a failed run.
    pub(crate) fn handle_start_failed(&mut self, now: Instant, run: Run, reason: String) {
        if self.plan.active_run(run.process) == Some(run.number) {
            self.plan
                .end_run(now, run.process, RunOutcome::NotStarted(reason));
        }
        self.step(now);
    }

    /// Handles the exit of a run's leader. The resulting effects must be applied before the leader is reaped.
    pub(crate) fn handle_exit(&mut self, now: Instant, run: Run, exit: Exit) {
        if self.plan.active_run(run.process) != Some(run.number) {
            return;
        }
        match self.stage {
            Stage::Active | Stage::Finalizing { .. } => {
                // Kill whatever remains in its process group.
                self.effects.push_back(Effect::Sweep(run));
                self.plan.end_run(now, run.process, RunOutcome::Exit(exit));
            }
            // The task is stopping, so this exit is not a failure.
            Stage::Leaving { .. }
            | Stage::Notifying { .. }
            | Stage::Killing { .. }
            | Stage::Down { .. }
            | Stage::Terminated => {
                self.plan.stop_run(now, run.process);
            }
            Stage::Cleaning { .. } => {
                self.plan.stop_run(now, run.process);
                // Signal its orphans now, so that they get the rest of the budget.
                self.effects.push_back(Effect::Terminate);
            }
        }
        self.step(now);
    }

    /// Records that the executor has no children left. Idempotent.
    pub(crate) fn handle_childless(&mut self, now: Instant) {
        if self.plan.active().next().is_none() && !self.is_childless {
            self.is_childless = true;
            self.step(now);
        }
    }

    /// Handles expired deadlines.
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.step(now);
    }

    /// Handles the result of the last [`Effect::Post`]. The grace period applies only if the request was accepted.
    pub(crate) fn handle_posted(&mut self, now: Instant, is_accepted: bool) {
        let Stage::Notifying {
            endpoint,
            until: None,
        } = self.stage
        else {
            return;
        };
        let wait = match (self.definition().lifecycle, endpoint) {
            (Some(lifecycle), Endpoint::Quit) if is_accepted => lifecycle.graceful_wait,
            (Some(lifecycle), Endpoint::Abort) if is_accepted => lifecycle.shutdown_wait,
            _ => Duration::ZERO,
        };
        self.stage = Stage::Notifying {
            endpoint,
            until: Some(now + wait),
        };
        self.step(now);
    }

    /// Returns the result to pass to [`Self::handle_checked`] for a probe that got this HTTP status.
    pub(crate) fn record_probe_status(
        &mut self,
        now: Instant,
        check: CheckId,
        status: Option<u16>,
        failure: Option<String>,
    ) -> Option<String> {
        match check.0.checked_sub(self.definition().checks.len()) {
            Some(port) => self.ports.record_status(now, port, status, failure),
            None => failure,
        }
    }

    /// Handles the result of a check; `None` is a success.
    pub(crate) fn handle_checked(&mut self, now: Instant, check: CheckId, failure: Option<String>) {
        if self.stage != Stage::Active {
            return;
        }
        match check.0.checked_sub(self.definition().checks.len()) {
            Some(port) => self.ports.handle_probed(now, port, failure),
            None => {
                let event = self.checks.handle_checked(now, check, failure);
                self.handle_check_event(now, event);
            }
        }
        if self.stage == Stage::Active {
            self.update_readiness(now);
        }
        self.step(now);
    }

    /// Handles the result of [`Effect::CheckConnections`].
    pub(crate) fn handle_connections(&mut self, now: Instant, has_connections: bool) {
        let Stage::Leaving { since, .. } = self.stage else {
            return;
        };
        if has_connections {
            let delay =
                (now.since(since) / 10).clamp(timeouts::DRAIN_POLL_MIN, timeouts::DRAIN_POLL_MAX);
            let ports = self.definition().exposed.ports.iter();
            let ends = ports.map(|port| since + port.drain);
            let next_check = ends.max().map(|end| end.min(now + delay));
            self.stage = Stage::Leaving { since, next_check };
        } else {
            self.stop_processes(now);
        }
        self.step(now);
    }

    /// Kills the task. Safe to call while it is already terminating.
    pub(crate) fn kill(&mut self, now: Instant, reason: KillReason) {
        let end = || (TaskState::Killed, reason.message().to_owned());
        self.forbid_restart();
        match self.stage {
            Stage::Active => self.shut_down(now, end()),
            Stage::Leaving { .. } => drop(self.forced.get_or_insert_with(end)),
            Stage::Cleaning {
                until,
                next_round,
                signal_all_at,
            } => {
                let budget = self.definition().kill_wait;
                self.forced.get_or_insert_with(end);
                self.stage = Stage::Cleaning {
                    until: until.min(now + budget),
                    next_round,
                    signal_all_at: signal_all_at
                        .map(|at| at.min(now + budget / LEADER_BUDGET_DIVISOR)),
                };
            }
            Stage::Finalizing { until } => {
                let until = until.min(now + self.definition().kill_wait);
                self.forced.get_or_insert_with(end);
                self.stage = Stage::Finalizing { until };
            }
            // The task is already being killed, or its outcome is final.
            Stage::Notifying { .. }
            | Stage::Killing { .. }
            | Stage::Down { .. }
            | Stage::Terminated => {}
        }
        self.step(now);
    }

    /// Makes the task terminate instead of going down, or at once if it is down.
    pub(crate) fn forbid_restart(&mut self) {
        self.may_restart = false;
        self.end_if_down();
    }

    /// Terminates a task that is down, with the outcome that it had then.
    pub(crate) fn end_if_down(&mut self) {
        if matches!(self.stage, Stage::Down { .. }) {
            self.end();
        }
    }

    /// Lets a task that is down restart after its backoff.
    pub(crate) fn allow_restart(&mut self) {
        if let Stage::Down {
            is_restart_allowed, ..
        } = &mut self.stage
        {
            *is_restart_allowed = true;
        }
    }

    /// Fails the task with this message, for example after an exceeded limit, unless it is already terminating.
    pub(crate) fn fail(&mut self, now: Instant, message: String) {
        self.force_outcome(now, (TaskState::Failed, message));
    }

    /// Marks the task as lost with this message because of a host problem, unless it is already terminating.
    pub(crate) fn mark_lost(&mut self, now: Instant, message: String) {
        self.force_outcome(now, (TaskState::Lost, message));
    }

    fn force_outcome(&mut self, now: Instant, end: (TaskState, String)) {
        if self.stage == Stage::Active {
            self.shut_down(now, end);
        }
        self.step(now);
    }

    /// Whether the task is unready only because its health check has failed, and not yet too often.
    pub(crate) fn is_failure_tolerated(&self) -> bool {
        self.stage == Stage::Active && self.is_unready && self.ports.failure().is_none()
    }

    fn report(&mut self, state: TaskState, message: Option<String>) {
        self.effects.push_back(Effect::Report { state, message });
    }

    /// Reports RUNNING once all checks have passed, and changes of readiness afterwards.
    fn update_readiness(&mut self, now: Instant) {
        let port_failure = self.ports.failure();
        if !self.has_started() && port_failure.is_none() {
            // Not earlier: a health check that fails on a closed port would delay the task by a whole interval.
            self.checks.begin(now);
            if self.checks.have_passed() {
                self.report_running(now);
            }
        }
        let failure = port_failure.or_else(|| self.checks.failure());
        if self.has_started() && failure.is_some() != self.is_unready {
            self.is_unready = failure.is_some();
            self.effects.push_back(Effect::Readiness(failure));
        }
    }

    fn report_running(&mut self, now: Instant) {
        let definition = self.definition();
        let message = if !definition.checks.is_empty() {
            "Task is healthy."
        } else if !definition.exposed.ports.is_empty() {
            "Task is ready."
        } else {
            "No health-check defined, task is assumed healthy."
        };
        self.running_since = Some(now);
        self.report(TaskState::Running, Some(message.to_owned()));
    }

    /// Returns the deadline for the ports to become ready. Readiness never fails a running task.
    fn ready_by(&self) -> Option<Instant> {
        self.ports
            .startup_deadline()
            .filter(|_| !self.has_started())
    }

    /// The message of an active task that has exceeded a timeout.
    fn timeout_message(&self, now: Instant) -> Option<String> {
        let is_due = |deadline: Option<Instant>| deadline.is_some_and(|it| it <= now);
        if is_due(self.ready_by()) {
            return Some(self.ports.timeout_message());
        }
        let timeout = self.definition().timeout.filter(|_| is_due(self.expires))?;
        Some(format!("{TIMED_OUT} {timeout:?} (timeout_secs)."))
    }

    fn handle_check_event(&mut self, now: Instant, event: Option<CheckEvent>) {
        match event {
            None => {}
            Some(CheckEvent::Failed(message)) => self.shut_down(now, (TaskState::Failed, message)),
            Some(CheckEvent::Begin(check)) => self.effects.push_back(Effect::Check(check)),
        }
    }

    fn stop_checks(&mut self) {
        if self.checks.stop() | self.ports.stop() {
            self.effects.push_back(Effect::StopChecks);
        }
    }

    /// Starts terminating an active task.
    fn shut_down(&mut self, now: Instant, end: (TaskState, String)) {
        self.forced.get_or_insert(end);
        self.leave(now);
    }

    /// Leaves the active stage. A discoverable task is first withdrawn from traffic.
    fn leave(&mut self, now: Instant) {
        self.stop_checks();
        self.withdraw_starts(now);
        let definition = self.definition();
        let is_exposed = !definition.exposed.ports.is_empty();
        let announced = definition.is_announced.then_some(timeouts::ENDPOINTS_DELAY);
        let delay = announced.max(is_exposed.then_some(timeouts::ROUTES_DELAY));
        let Some(delay) = delay.filter(|_| self.has_started()) else {
            return self.stop_processes(now);
        };
        self.effects.push_back(Effect::Leave);
        self.stage = Stage::Leaving {
            since: now,
            next_check: Some(now + delay),
        };
    }

    /// Checks the ports whose drain time has not expired.
    fn check_connections(&mut self, now: Instant, since: Instant) {
        let ports = self.definition().exposed.ports.iter();
        let draining = ports.filter(|port| now < since + port.drain);
        let draining: Vec<u16> = draining.map(|port| port.number).collect();
        if draining.is_empty() {
            return self.stop_processes(now);
        }
        self.effects.push_back(Effect::CheckConnections(draining));
        self.stage = Stage::Leaving {
            since,
            next_check: None,
        };
    }

    fn stop_processes(&mut self, now: Instant) {
        if self.forced.is_none() {
            self.enter_cleaning(now, self.definition().finalization_wait);
        } else if self.definition().lifecycle.is_some() {
            self.call_endpoint(Endpoint::Quit);
        } else {
            self.enter_cleaning(now, self.definition().kill_wait);
        }
    }

    fn call_endpoint(&mut self, endpoint: Endpoint) {
        self.stage = Stage::Notifying {
            endpoint,
            until: None,
        };
        self.effects.push_back(Effect::Post(endpoint));
    }

    /// Cancels starts that have not been polled yet: a terminating task starts nothing.
    fn withdraw_starts(&mut self, now: Instant) {
        let plan = &mut self.plan;
        self.effects.retain(|effect| match effect {
            Effect::Start(run) => {
                plan.cancel_start(now, run.process);
                false
            }
            _ => true,
        });
    }

    fn enter_cleaning(&mut self, now: Instant, budget: Duration) {
        if !self.is_childless {
            self.effects.push_back(Effect::Terminate);
        }
        let halfway = now + budget / LEADER_BUDGET_DIVISOR;
        self.stage = Stage::Cleaning {
            until: now + budget,
            next_round: now + timeouts::SIGNAL_INTERVAL,
            signal_all_at: self.definition().signals_all.then_some(halfway),
        };
    }

    fn enter_killing(&mut self, now: Instant) {
        if !self.is_childless {
            self.effects.push_back(Effect::KillAll);
        }
        self.stage = Stage::Killing {
            timeout_at: now + timeouts::KILL,
            next_round: now + timeouts::SIGNAL_INTERVAL,
        };
    }

    /// The exit of the process that decided the outcome. `None` until the task has concluded, and if it was killed.
    pub(crate) fn exit(&self) -> Option<aurora_model::Exit> {
        self.exit
    }

    /// The process to name in a report of `state`: the one that failed the task by itself.
    pub(crate) fn failed_process(&self, state: TaskState) -> Option<String> {
        let at = self.failed_process.filter(|_| state == TaskState::Failed)?;
        Some(self.definition().processes[at].name.clone())
    }

    /// Decides the outcome once the processes have stopped. Nothing restarts beside one that is stuck in the kernel.
    fn conclude(&mut self, now: Instant, is_empty: bool) {
        self.exit = self.plan.exit().filter(|_| self.forced.is_none());
        self.failed_process = self.plan.failed_process().filter(|_| self.forced.is_none());
        let natural = || {
            if self.plan.is_healthy() {
                (TaskState::Finished, "Task finished.".to_owned())
            } else {
                let reason = self.plan.failure().map(|reason| format!(" {reason}"));
                let message = format!("Task failed.{}", reason.unwrap_or_default());
                (TaskState::Failed, message)
            }
        };
        let (state, message) = self.forced.take().unwrap_or_else(natural);
        self.forced = Some((state, message.clone()));
        let has_ever_run = self.has_started() || !self.restart_delay.is_zero();
        if self.may_restart && has_ever_run && is_empty {
            self.go_down(now, state, message);
        } else {
            self.end();
        }
    }

    fn go_down(&mut self, now: Instant, state: TaskState, message: String) {
        let ran = self
            .running_since
            .map_or(Duration::ZERO, |it| now.since(it));
        let is_clean = state == TaskState::Finished && ran >= restart::CLEAN_RUN_MIN;
        if is_clean || ran >= restart::FLAPPING_THRESHOLD {
            self.restart_delay = Duration::ZERO;
        }
        self.restart_delay = restart::BACKOFF.double(self.restart_delay);
        let process = &self.definition().processes[self.plan.main_process()];
        // A lost task is the fault of its host.
        let crashed = (!is_clean && state != TaskState::Lost).then(|| process.name.clone());
        self.effects.push_back(Effect::Down { message, crashed });
        self.stage = Stage::Down {
            until: now + self.restart_delay,
            is_restart_allowed: false,
        };
    }

    fn restart(&mut self, now: Instant) {
        self.plan.reset(now);
        let definition = self.plan.definition();
        self.checks = Checks::new(&definition.checks);
        self.ports = PortChecks::new(&ExposedPorts {
            is_outage: false,
            ..definition.exposed.clone()
        });
        self.expires = definition.timeout.map(|timeout| now + timeout);
        (self.running_since, self.is_unready) = (None, false);
        (self.forced, self.exit, self.failed_process) = (None, None, None);
        self.effects.push_back(Effect::Restart);
        self.stage = Stage::Active;
    }

    fn end(&mut self) {
        let (state, message) = self.forced.take().expect("the task has concluded");
        self.report(state, Some(message));
        self.effects.push_back(Effect::End);
        self.stage = Stage::Terminated;
    }

    fn start_runnable(&mut self, now: Instant, phase: Phase) {
        while let Some((process, number)) = self.plan.poll_start(now, phase) {
            self.is_childless = false;
            self.effects
                .push_back(Effect::Start(Run { process, number }));
        }
    }

    /// Advances the task as far as possible.
    fn step(&mut self, now: Instant) {
        loop {
            let before = self.stage;
            self.advance(now);
            if self.stage == before {
                break;
            }
        }
        while let Some(event) = self.checks.poll(now) {
            self.handle_check_event(now, Some(event));
        }
        while let Some(port) = self.ports.poll(now) {
            let check = CheckId(self.definition().checks.len() + port);
            self.effects.push_back(Effect::Check(check));
        }
        self.check_invariants();
    }

    fn advance_active(&mut self, now: Instant) {
        if self.definition().is_idle {
            self.update_readiness(now);
        } else if self.plan.is_complete(Phase::Regular) || !self.plan.is_healthy() {
            self.leave(now);
        } else if let Some(message) = self.timeout_message(now) {
            self.shut_down(now, (TaskState::Failed, message));
        } else {
            self.start_runnable(now, Phase::Regular);
        }
    }

    fn advance(&mut self, now: Instant) {
        let nothing_runs = self.plan.active().next().is_none();
        match self.stage {
            Stage::Active => self.advance_active(now),
            Stage::Leaving { .. } if nothing_runs => self.stop_processes(now),
            Stage::Leaving { since, next_check } => {
                if next_check.is_some_and(|due| due <= now) {
                    self.check_connections(now, since);
                }
            }
            Stage::Notifying { endpoint, until } => {
                let is_over = until.is_some_and(|until| until <= now);
                if nothing_runs || (is_over && endpoint == Endpoint::Abort) {
                    self.enter_cleaning(now, self.definition().kill_wait);
                } else if is_over {
                    self.call_endpoint(Endpoint::Abort);
                }
            }
            Stage::Cleaning {
                until,
                next_round,
                signal_all_at,
            } => {
                if nothing_runs && self.is_childless {
                    self.stage = Stage::Finalizing { until };
                } else if until <= now {
                    self.enter_killing(now);
                } else if next_round <= now {
                    let is_for_all = signal_all_at.is_some_and(|at| at <= now);
                    self.effects.push_back(if is_for_all {
                        Effect::TerminateAll
                    } else {
                        Effect::Terminate
                    });
                    self.stage = Stage::Cleaning {
                        until,
                        next_round: now + timeouts::SIGNAL_INTERVAL,
                        signal_all_at: signal_all_at.filter(|_| !is_for_all),
                    };
                }
            }
            Stage::Finalizing { until } => {
                let is_over =
                    self.plan.is_complete(Phase::Final) || self.plan.is_deadlocked(Phase::Final);
                if is_over || until <= now {
                    self.enter_killing(now);
                } else {
                    self.start_runnable(now, Phase::Final);
                }
            }
            Stage::Killing {
                timeout_at,
                next_round,
            } => {
                let is_empty = nothing_runs && self.is_childless;
                if is_empty || timeout_at <= now {
                    self.conclude(now, is_empty);
                } else if next_round <= now {
                    self.effects.push_back(Effect::KillAll);
                    self.stage = Stage::Killing {
                        timeout_at,
                        next_round: now + timeouts::SIGNAL_INTERVAL,
                    };
                }
            }
            Stage::Down { .. } if self.deadline().is_some_and(|at| at <= now) => self.restart(now),
            Stage::Down { .. } | Stage::Terminated => {}
        }
    }

    /// Asserts the invariants that hold after every call.
    #[doc(hidden)]
    pub(crate) fn check_invariants(&self) {
        self.plan.check_invariants();
        let processes = &self.definition().processes;
        for at in self.plan.active() {
            assert!(
                processes[at].is_final || !matches!(self.stage, Stage::Finalizing { .. }),
                "a regular process is running during finalization"
            );
            assert!(
                !processes[at].is_final
                    || matches!(
                        self.stage,
                        Stage::Terminated | Stage::Killing { .. } | Stage::Finalizing { .. }
                    ),
                "a final process is running before finalization"
            );
        }
        assert!(
            self.checks.deadline().is_none() || self.stage == Stage::Active,
            "a health check is scheduled for a terminating task"
        );
    }
}
