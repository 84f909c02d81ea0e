//! Formats the run history of a job.

use super::quantity;
use crate::session::instance_of;
use crate::task::STOPPING;
use aurora_base::clock::Timestamp as Now;
use aurora_base::format;
use aurora_model::{Exit, MISSED_COUNT_MAX};
use aurora_thrift::api::{ScheduleStatus, ScheduledTask, TERMINAL_STATES, TaskEvent};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Date and time format.
const FULL: &str = "%Y-%m-%d %H:%M:%S";

/// A group of related tasks: a single task of a job, or all tasks of one cron run. A skipped run has no tasks.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    tasks: Vec<ScheduledTask>,
    decision: Option<Decision>,
}

/// The scheduler's decision about a cron run, as reported by `/cron`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Decision {
    /// Sequence number within the job, which also counts skipped runs.
    pub number: usize,
    /// Scheduled time of the run.
    pub at_ms: i64,
    outcome: String,
    started_by: Option<String>,
    /// Time at which its tasks were created, if any were.
    pub started_ms: Option<i64>,
    ended_ms: Option<i64>,
    failed_instances: Option<u32>,
    unplaced_instances: u32,
    first_ms: Option<i64>,
    count: Option<u32>,
}

impl Decision {
    /// Returns the reason why the run has no tasks.
    fn reason(&self, zone: &TimeZone) -> String {
        match self.outcome.as_str() {
            "CANCELLED" => "the previous run was still active".to_owned(),
            "OVERTAKEN" => "an earlier run is still queued".to_owned(),
            "WAITING" => "the previous run is being killed".to_owned(),
            "WOULD_OVERLAP" => "overlapping runs are no longer allowed".to_owned(),
            "MISSED" => {
                let count = self.count.unwrap_or(1);
                let more = if count >= MISSED_COUNT_MAX {
                    " or more"
                } else {
                    ""
                };
                let first = time(self.first_ms.unwrap_or(self.at_ms), zone).strftime(FULL);
                format!(
                    "{count}{more} since {first}: there was no leader, or a later run replaced it"
                )
            }
            _ if self.unplaced_instances > 0 => format!(
                "{} found no host before the next run",
                quantity(self.unplaced_instances, "instance")
            ),
            _ => match self.failed_instances {
                None | Some(0) => "its tasks have been pruned".to_owned(),
                Some(failed) => {
                    let failed = quantity(failed, "instance");
                    format!("{failed} did not succeed; its tasks have been pruned")
                }
            },
        }
    }
}

pub(crate) fn time(at: i64, zone: &TimeZone) -> ZonedDateTime {
    let at = Timestamp::from_millisecond(at).unwrap_or(Timestamp::UNIX_EPOCH);
    at.to_zoned_datetime(zone.clone())
}

fn is_terminal(task: &ScheduledTask) -> bool {
    task.status
        .is_some_and(|status| TERMINAL_STATES.contains(&status))
}

/// Returns the most recent event of a task.
fn last(task: &ScheduledTask) -> Option<&TaskEvent> {
    task.task_events.iter().max_by_key(|event| event.timestamp)
}

/// Returns the last request to stop a task. The final event only has the executor's generic message.
fn stop_request(task: &ScheduledTask) -> Option<&TaskEvent> {
    let is_request = |event: &&TaskEvent| event.status.is_some_and(|it| STOPPING.contains(&it));
    let requests = task.task_events.iter().filter(is_request);
    requests.max_by_key(|event| event.timestamp)
}

/// Returns the trigger of a task's state, such as `DRAIN`.
fn cause(task: &ScheduledTask) -> Option<&str> {
    stop_request(task).or(last(task))?.cause.as_deref()
}

/// Explains a task's state: why it was stopped, and its outcome if that was not the requested kill.
fn reason(task: &ScheduledTask) -> Option<String> {
    let outcome = last(task)?.message.as_deref();
    let request = stop_request(task).and_then(|it| it.message.as_deref());
    match (request, outcome) {
        (Some(request), Some(outcome))
            if request != outcome && task.status != Some(ScheduleStatus::Killed) =>
        {
            Some(format!("{}. {outcome}", request.trim_end_matches('.')))
        }
        _ => request.or(outcome).map(str::to_owned),
    }
}

/// Returns the time at which a task started, or else its creation time.
fn started_at(task: &ScheduledTask) -> Option<i64> {
    let is_begin = |event: &&TaskEvent| {
        matches!(
            event.status,
            Some(ScheduleStatus::Starting | ScheduleStatus::Running)
        )
    };
    let started = task.task_events.iter().filter(is_begin);
    let started = started.map(|event| event.timestamp).min();
    started.or_else(|| task.task_events.iter().map(|event| event.timestamp).min())
}

/// Returns the exit status of a task, which is that of the process that caused it to fail.
fn exit_status(task: &ScheduledTask) -> Option<i32> {
    if task.status == Some(ScheduleStatus::Finished) {
        return Some(0);
    }
    let event = last(task)?;
    if event.cause.is_some() {
        return event.exit_status;
    }
    // Apache Aurora's scheduler sends only the message.
    let exit = event.message.as_deref().and_then(aurora_model::v1::exit);
    event
        .exit_status
        .or(exit.and_then(Exit::status).map(i32::from))
}

impl Run {
    /// Creates a run from its tasks and the scheduler's decision. At least one of the two must be present.
    pub(crate) fn new(mut tasks: Vec<ScheduledTask>, decision: Option<Decision>) -> Self {
        tasks.sort_by_key(|task| (instance_of(task), started_at(task)));
        Self { tasks, decision }
    }

    /// Returns the start time in milliseconds, or `None` if the run never started.
    fn started_at(&self) -> Option<i64> {
        let first = self.tasks.iter().filter_map(started_at).min();
        first.or_else(|| self.decision.as_ref()?.started_ms)
    }

    /// Returns the sort key: the actual start time, or else the scheduled one.
    pub(crate) fn at(&self) -> i64 {
        let due = || self.decision.as_ref().map(|it| it.at_ms);
        self.started_at().or_else(due).unwrap_or_default()
    }

    /// Returns the end time, or `None` while the run is active.
    fn end(&self) -> Option<i64> {
        if self.tasks.is_empty() {
            return self.decision.as_ref()?.ended_ms;
        }
        if !self.tasks.iter().all(is_terminal) {
            return None;
        }
        let ends = self.tasks.iter().filter_map(last);
        ends.map(|event| event.timestamp).max()
    }

    /// Returns the task that determines the run's result: the latest task of an unsuccessful instance, if there is one.
    fn decisive(&self) -> Option<&ScheduledTask> {
        let mut newest = BTreeMap::new();
        for task in &self.tasks {
            newest.insert(instance_of(task), task);
        }
        let is_successful = |task: &&&ScheduledTask| task.status == Some(ScheduleStatus::Finished);
        let bad = newest.values().find(|task| !is_successful(task));
        bad.or_else(|| newest.values().next()).copied()
    }

    fn instances(&self) -> String {
        let instances = self.tasks.iter().filter_map(instance_of).collect();
        super::diff::ranges(&instances).replace(['[', ']'], "")
    }

    /// Returns whether an instance was never scheduled. Its task is deleted, so the remaining tasks do not reflect the
    /// outcome.
    fn is_unplaced(&self) -> bool {
        self.decision.iter().any(|it| it.unplaced_instances > 0)
    }

    fn state(&self) -> Option<&str> {
        match self.decisive().filter(|_| !self.is_unplaced()) {
            Some(task) => task.status.map(|status| status.name()),
            None => self.decision.as_ref().map(|it| it.outcome.as_str()),
        }
    }

    /// Returns the reason for the run's state, or `None` if it is running.
    fn reason(&self, zone: &TimeZone) -> Option<String> {
        let Some(task) = self.decisive().filter(|_| !self.is_unplaced()) else {
            return self.decision.as_ref().map(|it| it.reason(zone));
        };
        reason(task).filter(|_| task.status != Some(ScheduleStatus::Running))
    }

    /// Formats the run as JSON, with times in milliseconds.
    pub(crate) fn json(&self, zone: &TimeZone) -> Value {
        let task = |task: &ScheduledTask| {
            let assigned = task.assigned_task.as_ref();
            let end = last(task).filter(|_| is_terminal(task));
            json!({
                "task": assigned.and_then(|it| it.task_id.as_ref()),
                "instance": instance_of(task),
                "host": assigned.and_then(|it| it.slave_host.as_ref()),
                "state": task.status.map(|status| status.name()),
                "began": started_at(task),
                "ended": end.map(|event| event.timestamp),
                "exit_status": exit_status(task),
                "reason": reason(task),
                "cause": cause(task),
            })
        };
        let mut shown = json!({
            "began": self.started_at(),
            "ended": self.end(),
            "state": self.state(),
            "exit_status": self.decisive().and_then(exit_status),
            "reason": self.reason(zone),
            "cause": self.decisive().and_then(cause),
            "tasks": self.tasks.iter().map(task).collect::<Vec<_>>(),
        });
        if let Some(decision) = &self.decision {
            shown["due"] = decision.at_ms.into();
            shown["started_by"] = decision.started_by.as_deref().into();
        }
        shown
    }

    fn row(&self, now: i64, zone: &TimeZone) -> [String; 7] {
        let begin = time(self.at(), zone);
        let end = |at: i64| {
            let at = time(at, zone);
            let is_same_day = at.date() == begin.date();
            let format = if is_same_day { "%H:%M:%S" } else { FULL };
            at.strftime(format).to_string()
        };
        let none = || "-".to_owned();
        [
            begin.strftime(FULL).to_string(),
            self.started_at().map_or_else(none, |started_at| {
                span(self.end().unwrap_or(now) - started_at)
            }),
            self.end().map_or_else(none, end),
            Some(self.instances())
                .filter(|all| !all.is_empty())
                .unwrap_or_else(none),
            self.state().map_or_else(none, str::to_owned),
            self.decisive()
                .and_then(exit_status)
                .map_or_else(none, |status| status.to_string()),
            self.reason(zone).unwrap_or_default().replace('\n', " "),
        ]
    }
}

/// Formats a duration using its two largest units.
fn span(millis: i64) -> String {
    format::compact_duration(Duration::from_millis(millis.max(0).unsigned_abs()))
}

/// Formats runs as a table.
pub(crate) fn table(runs: &[Run], now: Now, zone: &TimeZone) -> Vec<String> {
    let head = [
        "BEGAN",
        "TOOK",
        "ENDED",
        "INSTANCES",
        "STATE",
        "EXIT",
        "REASON",
    ];
    let mut rows = vec![head.map(str::to_owned)];
    rows.extend(runs.iter().map(|run| run.row(now.0, zone)));
    format::table(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::AssignedTask;

    fn task(instance: i32, events: &[(i64, ScheduleStatus, Option<&str>)]) -> ScheduledTask {
        let event =
            |(timestamp, status, message): &(i64, ScheduleStatus, Option<&str>)| TaskEvent {
                timestamp: *timestamp,
                status: Some(*status),
                message: message.map(str::to_owned),
                ..TaskEvent::default()
            };
        ScheduledTask {
            assigned_task: Some(AssignedTask {
                instance_id: instance,
                ..AssignedTask::default()
            }),
            status: events.last().map(|(_, status, _)| *status),
            task_events: events.iter().map(event).collect(),
            ..ScheduledTask::default()
        }
    }

    #[test]
    fn worst_instance_determines_run_result() {
        use ScheduleStatus as S;
        let reason = "Task failed. Process 'dump' failed with status 3.";
        let good = task(
            0,
            &[
                (1_000, S::Pending, None),
                (2_000, S::Running, None),
                (9_000, S::Finished, None),
            ],
        );
        let bad = task(
            1,
            &[(2_500, S::Running, None), (67_000, S::Failed, Some(reason))],
        );
        let run = Run::new(vec![bad, good.clone()], None);
        let rows = table(&[run, Run::new(vec![good], None)], Now(0), &TimeZone::UTC);
        let expected = [
            "BEGAN                TOOK   ENDED     INSTANCES  STATE     EXIT  REASON".to_owned(),
            format!("1970-01-01 00:00:02  1m05s  00:01:07  0-1        FAILED    3     {reason}"),
            "1970-01-01 00:00:02  7s     00:00:09  0          FINISHED  0".to_owned(),
        ];
        assert_eq!(rows, expected);
    }

    #[test]
    fn stopped_task_reports_last_stop_request() {
        use ScheduleStatus as S;
        let restart = (1, S::Restarting, Some("Restarted by ann"));
        let kill = (2, S::Killing, Some("Killed by bob"));
        let killed = (3, S::Killed, Some("Instructed to kill task."));
        let lost = (3, S::Lost, Some("Task timed out"));
        for (events, expected) in [
            (&[restart, killed][..], "Restarted by ann"),
            (&[restart, kill, killed], "Killed by bob"),
            (&[kill, lost], "Killed by bob. Task timed out"),
            (&[kill], "Killed by bob"),
        ] {
            assert_eq!(reason(&task(0, events)).unwrap(), expected);
        }
    }

    #[test]
    fn active_run_has_no_end_time() {
        let run = Run::new(vec![task(0, &[(0, ScheduleStatus::Running, None)])], None);
        assert_eq!(run.json(&TimeZone::UTC)["ended"], Value::Null);
        assert_eq!(run.row(7_500_000, &TimeZone::UTC)[1], "2h05m");
        assert_eq!(span(400), "0s");
    }
}
