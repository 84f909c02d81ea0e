//! The log lines for tasks that become LOST, whatever the cause.

use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_engine::TaskChange;
use aurora_model::{Cause, ScheduleStatus};
use std::collections::BTreeMap;

/// Maximum number of tasks that are listed in a period. It applies to each cause, so that a frequent cause does not
/// hide a rare one.
const LISTED_MAX: u64 = 1_000;

/// Maximum length of an event's message, which comes from an agent or a user.
const MESSAGE_CHARS_MAX: usize = 500;

/// The tasks that were lost in the current period, which begins with its first loss.
#[derive(Debug, Default)]
pub(super) struct LostTasks {
    period_ends: Option<Instant>,
    by_cause: BTreeMap<&'static str, u64>,
}

impl LostTasks {
    /// Returns the line for a committed change, if it is a loss and the period has room for it.
    pub(super) fn record(&mut self, now: Instant, change: &TaskChange) -> Option<String> {
        let (before, task) = (change.before.as_ref()?, change.after.as_ref()?);
        if task.status != ScheduleStatus::Lost || before.status == ScheduleStatus::Lost {
            return None;
        }
        let event = task.events.last()?;
        let cause = event.cause.map_or("UNKNOWN", Cause::name);
        self.period_ends
            .get_or_insert(now + timeouts::LOG_SUMMARY_PERIOD);
        let count = self.by_cause.entry(cause).or_default();
        *count += 1;
        if *count > LISTED_MAX {
            return None;
        }
        let part = |prefix: &str, text: Option<&str>| {
            text.map_or_else(String::new, |it| {
                format!("{prefix}{it:.MESSAGE_CHARS_MAX$}")
            })
        };
        Some(format!(
            "task {}{}: {} -> LOST ({cause}{}){}",
            task.id,
            part(" on ", task.host.as_deref()),
            before.status,
            part(" by ", event.actor.as_deref()),
            part(": ", event.message.as_deref())
        ))
    }

    /// Ends the period if it is over at `now`. Returns a line if it had tasks that were not listed.
    pub(super) fn summarize(&mut self, now: Instant) -> Option<String> {
        self.period_ends.take_if(|ends| *ends <= now)?;
        let unlisted: Vec<String> = std::mem::take(&mut self.by_cause)
            .into_iter()
            .filter(|(_, count)| *count > LISTED_MAX)
            .map(|(cause, count)| format!("{} ({cause})", count - LISTED_MAX))
            .collect();
        (!unlisted.is_empty()).then(|| {
            format!(
                "more tasks became LOST than this log lists: {}. The metrics tasks_LOST_<job> show their jobs",
                unlisted.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock::Timestamp;
    use aurora_model::{ScheduledTask, TaskEvent};
    use aurora_testkit::tasks;
    use std::sync::Arc;

    fn loss(cause: Cause, message: &str) -> TaskChange {
        let before = tasks::task(0, ScheduleStatus::Running, 0, |_| {});
        let mut after = ScheduledTask::clone(&before);
        after.status = ScheduleStatus::Lost;
        after.events.push(TaskEvent {
            cause: Some(cause),
            message: Some(message.into()),
            ..TaskEvent::new(Timestamp(0), ScheduleStatus::Lost)
        });
        TaskChange {
            before: Some(before),
            after: Some(Arc::new(after)),
        }
    }

    #[test]
    fn mass_loss_is_summarized_and_hides_no_other_cause() {
        let (mut lost, start) = (LostTasks::default(), Instant::ZERO);
        let change = loss(Cause::AgentLost, "gone");
        let lines = (0..100_000).filter_map(|_| lost.record(start, &change));
        assert_eq!(lines.count() as u64, LISTED_MAX);
        let rare = loss(Cause::Timeout, &"x".repeat(1 << 20));
        let line = lost.record(start, &rare).unwrap();
        assert!(line.contains("RUNNING -> LOST (TIMEOUT): xxx"), "{line}");
        assert!(line.len() < 2 * MESSAGE_CHARS_MAX);
        assert_eq!(lost.summarize(start), None);
        let end = start + timeouts::LOG_SUMMARY_PERIOD;
        let summary = lost.summarize(end).unwrap();
        assert!(summary.contains(": 99000 (AGENT_LOST). "), "{summary}");
        assert!(lost.record(end, &change).is_some());
        assert_eq!(lost.summarize(Instant::NEVER), None);
    }

    #[test]
    fn later_changes_of_a_lost_task_are_not_logged() {
        let task = loss(Cause::AgentLost, "gone").after;
        for after in [task.clone(), None] {
            let before = task.clone();
            let line = LostTasks::default().record(Instant::ZERO, &TaskChange { before, after });
            assert_eq!(line, None);
        }
    }
}
