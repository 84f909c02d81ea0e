//! Counts the restarts and failures of a task and of its processes from its checkpoint.

use aurora_base::clock::Timestamp;
use aurora_executor::checkpoint::{ProcessEvent, ProcessRecord, TaskRecord};
use aurora_model::Exit;
use aurora_model::job_data::JobData;
use aurora_protocol::usage::{ProcessFailure, STABLE_RUN};
use std::collections::{BTreeMap, BTreeSet};

/// The restarts of one task.
#[derive(Debug, Default)]
pub(super) struct Restarts {
    pub(super) count: u32,
    /// The highest run number of each process.
    runs: BTreeMap<String, u32>,
    /// The latest failure of each process that has not succeeded since.
    failures: BTreeMap<String, ProcessFailure>,
    /// The names of the ephemeral processes, once they matter.
    ephemeral: Option<BTreeSet<String>>,
    /// The record of a task that is down, until it restarts or terminates.
    pub(super) down: Option<TaskRecord>,
    /// Set when the task goes down. The reader clears it.
    pub(super) was_down: bool,
    /// The latest crash after which the task was restarted. Any other is reported as its terminal state.
    crash: Option<ProcessFailure>,
}

/// Returns the failure of a process whose `previous` one is known.
fn next_failure(
    previous: Option<&ProcessFailure>,
    process: String,
    at: Timestamp,
    exit: Option<Exit>,
) -> ProcessFailure {
    let unstable = previous.filter(|it| at.since(it.restarted_at.unwrap_or(at)) < STABLE_RUN);
    let ran = unstable.and_then(|it| Some(at.since(it.restarted_at?).as_secs()));
    ProcessFailure {
        process,
        streak: unstable.map_or(0, |it| it.streak).saturating_add(1),
        at,
        exit,
        restarted_at: None,
        ran_secs: ran.max(unstable.and_then(|it| it.ran_secs)),
        task_crashes: 0,
    }
}

impl Restarts {
    /// Counts the restarts up to this run. Idempotent, and independent of the order of records.
    pub(super) fn count_run(&mut self, record: &ProcessRecord) {
        let known = self.runs.entry(record.process.clone()).or_default();
        self.count = self.count.saturating_add(record.run.saturating_sub(*known));
        *known = record.run.max(*known);
    }

    pub(super) fn apply_state(&mut self, record: &TaskRecord) {
        self.down = record.is_down.then(|| record.clone());
        self.was_down |= record.is_down;
    }

    /// Counts the restart of a task that was `down`, which replaces the failures of its processes.
    fn restart_task(&mut self, down: TaskRecord, at: Timestamp) {
        self.failures.clear();
        if let Some(process) = down.failed_process {
            self.crash = Some(ProcessFailure {
                restarted_at: Some(at),
                task_crashes: self.task_crashes().saturating_add(1),
                ..next_failure(
                    self.crash.as_ref(),
                    process,
                    Timestamp(down.at_ms),
                    down.exit,
                )
            });
        }
    }

    fn task_crashes(&self) -> u32 {
        self.crash.as_ref().map_or(0, |it| it.task_crashes)
    }

    pub(super) fn apply(&mut self, record: &ProcessRecord) {
        let at = Timestamp(record.at_ms);
        if let Some(down) = self.down.take() {
            self.restart_task(down, at);
        }
        self.count_run(record);
        let exit = match record.event {
            ProcessEvent::Running { .. } => {
                if let Some(failure) = self.failures.get_mut(&record.process) {
                    failure.restarted_at = Some(at);
                }
                return;
            }
            ProcessEvent::Success => return drop(self.failures.remove(&record.process)),
            ProcessEvent::Failed { return_code } => return_code.try_into().ok().map(Exit::Status),
            ProcessEvent::Killed { signal } => signal.try_into().ok().map(Exit::Signal),
            ProcessEvent::NotStarted { .. } => None,
        };
        let previous = self.failures.get(&record.process);
        let failure = ProcessFailure {
            task_crashes: self.task_crashes(),
            ..next_failure(previous, record.process.clone(), at, exit)
        };
        self.failures.insert(record.process.clone(), failure);
    }

    /// Looks up the ephemeral processes in the job's JSON, if there are several failures to choose from.
    pub(super) fn find_ephemeral(&mut self, data: impl FnOnce() -> Option<String>) {
        if self.all_failures().count() > 1 && self.ephemeral.is_none() {
            self.ephemeral = data().map(|data| {
                let processes = JobData::parse(&data).task.processes.into_iter();
                processes
                    .filter(|it| it.ephemeral)
                    .map(|it| it.name)
                    .collect()
            });
        }
    }

    fn all_failures(&self) -> impl Iterator<Item = &ProcessFailure> {
        self.crash.iter().chain(self.failures.values())
    }

    /// Returns the failure to report. An ephemeral helper that fails more often must not hide the main process.
    pub(super) fn latest_failure(&self) -> Option<&ProcessFailure> {
        let latest = self.all_failures().map(|it| it.at).max()?;
        let is_helper = |name| self.ephemeral.iter().any(|it| it.contains(name));
        let failures = self.all_failures();
        failures.max_by_key(|it| (!is_helper(&it.process) && !it.is_over(latest), it.at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_helper_does_not_hide_the_main_process() {
        let mut restarts = Restarts::default();
        let data =
            r#"{"task": {"processes": [{"name": "main"}, {"name": "helper", "ephemeral": true}]}}"#;
        let mut fail = |process: &str, seconds: i64| {
            restarts.apply(&ProcessRecord {
                process: process.to_owned(),
                run: 0,
                event: ProcessEvent::Failed { return_code: 1 },
                at_ms: seconds * 1000,
            });
            restarts.find_ephemeral(|| Some(data.to_owned()));
            restarts.latest_failure().unwrap().process.clone()
        };
        assert_eq!(fail("main", 0), "main");
        assert_eq!(fail("helper", 1), "main");
        assert_eq!(fail("helper", 3_600), "helper");
    }

    #[test]
    fn stable_run_resets_the_streak_and_success_clears_the_failure() {
        let mut restarts = Restarts::default();
        let mut run = |run: u32, seconds: i64, end: ProcessEvent| {
            let start = ProcessEvent::Running {
                pid: 1,
                start_ticks: 1,
            };
            for (event, offset) in [(start, 0), (end, seconds)] {
                restarts.apply(&ProcessRecord {
                    process: "web".to_owned(),
                    run,
                    event,
                    at_ms: (i64::from(run) * 100 + offset) * 1000,
                });
            }
            let streak = restarts.latest_failure().map(|it| it.streak);
            (restarts.count, streak)
        };
        let failed = || ProcessEvent::Failed { return_code: 1 };
        assert_eq!(run(0, 1, failed()), (0, Some(1)));
        assert_eq!(run(1, 1, failed()), (1, Some(2)));
        assert_eq!(run(2, 90, failed()), (2, Some(1)));
        assert_eq!(run(3, 1, ProcessEvent::Success), (3, None));
    }
}
