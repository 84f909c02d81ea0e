//! Process scheduling: ordering, failures, restarts and concurrency.

use super::definition::TaskDefinition;
use super::exit::Exit;
use aurora_base::clock::Instant;
use aurora_model::job_data::{PlanError, predecessors};

/// Maximum number of failed runs of a process. After that it has failed, regardless of its own limits.
const FAILURES_MAX: u32 = 100;

/// The two plans of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Regular,
    Final,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProcessState {
    /// May run (again) from this instant.
    Waiting(Instant),
    /// Running.
    Active,
    /// Needs no further run.
    Finished,
    /// Will not run again.
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunOutcome {
    Exit(Exit),
    /// The process failed to start, for this reason.
    NotStarted(String),
}

#[derive(Clone, Debug)]
struct Entry {
    state: ProcessState,
    /// Number of runs started. Wraps around, because a daemon has no limit.
    runs: u32,
    failures: u32,
    last: Option<RunOutcome>,
}

/// The state of both plans.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    definition: TaskDefinition,
    before: Vec<Vec<usize>>,
    entries: Vec<Entry>,
}

impl Plan {
    pub(super) fn new(definition: TaskDefinition) -> Result<Self, PlanError> {
        let before = predecessors(&definition.processes, &definition.orders)?;
        let fresh = Entry {
            state: ProcessState::Waiting(Instant::ZERO),
            runs: 0,
            failures: 0,
            last: None,
        };
        let entries = vec![fresh; definition.processes.len()];
        Ok(Self {
            definition,
            before,
            entries,
        })
    }

    /// Starts both plans over. Run numbers continue, because they name the logs.
    pub(super) fn reset(&mut self, now: Instant) {
        for entry in &mut self.entries {
            (entry.state, entry.failures, entry.last) = (ProcessState::Waiting(now), 0, None);
        }
    }

    /// The process that stands for the whole task: one that has failed, or else the last that the task needs.
    pub(super) fn main_process(&self) -> usize {
        let regular = self.members(Phase::Regular);
        let needed = regular.filter(|at| !self.definition.processes[*at].ephemeral);
        self.failed().next().or(needed.last()).unwrap_or(0)
    }

    pub(super) fn definition(&self) -> &TaskDefinition {
        &self.definition
    }

    fn members(&self, phase: Phase) -> impl Iterator<Item = usize> + '_ {
        (0..self.entries.len())
            .filter(move |at| self.definition.processes[*at].is_final == (phase == Phase::Final))
    }

    fn state(&self, at: usize) -> ProcessState {
        self.entries[at].state
    }

    /// Returns the zero-based number of the active run.
    pub(super) fn active_run(&self, at: usize) -> Option<u32> {
        (self.state(at) == ProcessState::Active).then(|| self.entries[at].runs.wrapping_sub(1))
    }

    pub(super) fn active(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.entries.len()).filter(|at| self.state(*at) == ProcessState::Active)
    }

    fn is_unblocked(&self, at: usize) -> bool {
        self.before[at]
            .iter()
            .all(|first| self.state(*first) == ProcessState::Finished)
    }

    /// Returns the next process that may start now, with the number of its run, and marks it as running.
    pub(super) fn poll_start(&mut self, now: Instant, phase: Phase) -> Option<(usize, u32)> {
        let limit = self.definition.max_concurrency;
        if limit != 0 && self.active().count() >= limit {
            return None;
        }
        let due =
            |at: &usize| matches!(self.state(*at), ProcessState::Waiting(from) if from <= now);
        let at = self
            .members(phase)
            .find(|at| due(at) && self.is_unblocked(*at))?;
        let entry = &mut self.entries[at];
        let run = entry.runs;
        entry.state = ProcessState::Active;
        entry.runs = run.wrapping_add(1);
        Some((at, run))
    }

    /// Reverts a run from `poll_start` that has not been started.
    pub(super) fn cancel_start(&mut self, now: Instant, at: usize) {
        let entry = &mut self.entries[at];
        debug_assert_eq!(entry.state, ProcessState::Active);
        entry.state = ProcessState::Waiting(now);
        entry.runs = entry.runs.wrapping_sub(1);
    }

    /// Returns the earliest start time among the processes that wait only for their restart delay.
    pub(super) fn next_start(&self, phase: Phase) -> Option<Instant> {
        let limit = self.definition.max_concurrency;
        if limit != 0 && self.active().count() >= limit {
            return None;
        }
        self.members(phase)
            .filter(|at| self.is_unblocked(*at))
            .filter_map(|at| match self.state(at) {
                ProcessState::Waiting(from) => Some(from),
                ProcessState::Active | ProcessState::Failed | ProcessState::Finished => None,
            })
            .min()
    }

    /// Ends the active run of `at`. A failure to start counts as a failure. So does death by a signal: regardless of
    /// the sender, the work is not done, and restarting it indefinitely would be worse.
    pub(super) fn end_run(&mut self, now: Instant, at: usize, end: RunOutcome) {
        let process = &self.definition.processes[at];
        let entry = &mut self.entries[at];
        let restart = ProcessState::Waiting(now + process.min_duration);
        let mut next = if end == RunOutcome::Exit(Exit::Code(0)) {
            if process.daemon {
                restart
            } else {
                ProcessState::Finished
            }
        } else {
            entry.failures += 1;
            let is_spent = process.max_failures != 0 && entry.failures >= process.max_failures;
            match (is_spent, process.ephemeral) {
                (false, _) => restart,
                (true, true) => ProcessState::Finished,
                (true, false) => ProcessState::Failed,
            }
        };
        if matches!(next, ProcessState::Waiting(_)) && entry.failures >= FAILURES_MAX {
            next = ProcessState::Failed;
        }
        entry.last = Some(end);
        entry.state = next;
    }

    /// Ends the active run of `at` because the task is terminating. It counts as neither a failure nor a success.
    pub(super) fn stop_run(&mut self, now: Instant, at: usize) {
        self.entries[at].state = ProcessState::Waiting(now);
    }

    /// Whether every non-ephemeral process has finished or failed.
    pub(super) fn is_complete(&self, phase: Phase) -> bool {
        self.members(phase).all(|at| {
            self.definition.processes[at].ephemeral
                || matches!(
                    self.state(at),
                    ProcessState::Finished | ProcessState::Failed
                )
        })
    }

    /// Whether no process is running or can start, although the plan is incomplete.
    pub(super) fn is_deadlocked(&self, phase: Phase) -> bool {
        !self.is_complete(phase)
            && self.active().next().is_none()
            && self.next_start(phase).is_none()
    }

    /// Whether the regular plan has succeeded or can still succeed.
    pub(super) fn is_healthy(&self) -> bool {
        let failed = self.failed().count();
        let limit = self.definition.max_failures as usize;
        !self.is_deadlocked(Phase::Regular) && (limit == 0 || failed < limit)
    }

    fn failed(&self) -> impl Iterator<Item = usize> {
        self.members(Phase::Regular)
            .filter(|at| self.state(*at) == ProcessState::Failed)
    }

    /// The regular process that has failed, if it is the only one.
    pub(super) fn failed_process(&self) -> Option<usize> {
        let mut failed = self.failed();
        failed.next().filter(|_| failed.next().is_none())
    }

    /// The exit of the process that [`Plan::failure`] describes, or status 0 if the plan has not failed.
    pub(super) fn exit(&self) -> Option<aurora_model::Exit> {
        if self.is_healthy() {
            return Some(aurora_model::Exit::Status(0));
        }
        let failed = self.failed().next()?;
        match self.entries[failed].last.as_ref()? {
            RunOutcome::Exit(Exit::Code(code)) => {
                u8::try_from(*code).ok().map(aurora_model::Exit::Status)
            }
            RunOutcome::Exit(Exit::Signal(signal)) => {
                u8::try_from(*signal).ok().map(aurora_model::Exit::Signal)
            }
            RunOutcome::NotStarted(_) => None,
        }
    }

    /// Describes the failure of the regular plan, if it has failed.
    pub(super) fn failure(&self) -> Option<String> {
        let mut failed = self.failed();
        let at = failed.next()?;
        let (entry, more) = (&self.entries[at], failed.count());
        let what = match entry.last.as_ref()? {
            RunOutcome::NotStarted(reason) => format!("could not be started: {reason}"),
            RunOutcome::Exit(exit) => exit.to_string(),
        };
        let what = if entry.failures >= FAILURES_MAX {
            format!("failed {FAILURES_MAX} times, which is the limit; the last run {what}")
        } else {
            what
        };
        let times = match entry.failures {
            0 | 1 | FAILURES_MAX => String::new(),
            failures => format!(" in the last of {failures} failed runs"),
        };
        let others = match more {
            0 => String::new(),
            1 => ", and one more process failed".to_owned(),
            more => format!(", and {more} more processes failed"),
        };
        let name = &self.definition.processes[at].name;
        Some(format!("Process '{name}' {what}{times}{others}."))
    }

    /// Asserts the plan's invariants.
    pub(super) fn check_invariants(&self) {
        let limit = self.definition.max_concurrency;
        let active = self.active().count();
        assert!(
            limit == 0 || active <= limit,
            "{active} processes are running, but the limit is {limit}"
        );
        for at in self.active() {
            assert!(
                self.is_unblocked(at),
                "process {at} is running before its predecessors have finished"
            );
        }
        for entry in &self.entries {
            assert!(entry.failures <= FAILURES_MAX, "{entry:?}");
        }
    }
}
