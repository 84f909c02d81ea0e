//! Penalties for tasks that repeatedly terminate soon after they start.
//!
//! A penalty depends only on the task history, so every leader computes the same one.

use super::age::Age;
use aurora_base::backoff::Backoff;
use aurora_model::{ScheduleStatus, ScheduledTask, TaskId, TaskKind};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of ancestors examined. Far more than needed to reach the maximum penalty.
const GENERATIONS: usize = 100;

/// The flapping threshold and penalties.
#[derive(Clone, Copy, Debug)]
pub struct Flapping {
    /// The initial and maximum penalty. The penalty doubles with each generation.
    pub backoff: Backoff,
    /// A task whose last active state was shorter than this flapped.
    pub threshold: Duration,
}

/// The way in which a task terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Termination {
    /// The task ran longer than the flapping threshold, was stopped on request, or exited after a batch of work.
    Normal,
    /// Before the threshold.
    Flapped,
    /// The host lost the task or shut down, which is not the task's fault.
    Lost,
}

impl Flapping {
    fn termination(&self, task: &ScheduledTask, age: Age<'_>) -> Termination {
        use ScheduleStatus::{Draining, Killing, Restarting};
        let wanted = |s: ScheduleStatus| matches!(s, Restarting | Killing | Draining);
        let Some(last) = task.events.last() else {
            return Termination::Normal;
        };
        if task.events.iter().any(|e| wanted(e.status)) || task.is_clean_service_exit() {
            return Termination::Normal;
        }
        let was_preempted = task
            .events
            .iter()
            .any(|e| e.status == ScheduleStatus::Preempting);
        let was_killed_by_host = last.status == ScheduleStatus::Killed && !was_preempted;
        if last.status == ScheduleStatus::Lost || was_killed_by_host {
            return Termination::Lost;
        }
        let active = task.events.iter().rev().find(|e| e.status.is_active());
        let lasted = active.map(|active| age(active.at).saturating_sub(age(last.at)));
        match lasted {
            Some(lasted) if lasted < self.threshold => Termination::Flapped,
            _ => Termination::Normal,
        }
    }

    /// Returns the penalty for the replacement of `ended`. It grows with the number of consecutive ancestors that
    /// flapped.
    ///
    /// The chain stops at the first ancestor that `find` does not return.
    pub fn penalty(
        &self,
        ended: &ScheduledTask,
        find: impl Fn(&TaskId) -> Option<Arc<ScheduledTask>>,
        age: Age<'_>,
    ) -> Duration {
        if let Some(delay) = backup_retry_delay(ended) {
            return delay;
        }
        let mut penalty = Duration::ZERO;
        if self.termination(ended, age) != Termination::Flapped {
            return penalty;
        }
        let mut next = ended.ancestor.clone();
        for _ in 0..GENERATIONS {
            let Some(ancestor) = next.as_ref().and_then(&find) else {
                break;
            };
            match self.termination(&ancestor, age) {
                Termination::Normal => break,
                Termination::Lost => {}
                Termination::Flapped => {
                    let grown = self.backoff.double(penalty);
                    if grown == penalty {
                        break;
                    }
                    penalty = grown;
                }
            }
            next.clone_from(&ancestor.ancestor);
        }
        penalty
    }

    /// Returns the event message for a penalty.
    pub fn message(&self, ended: &ScheduledTask, penalty: Duration) -> String {
        let (penalty, threshold) = (format_duration(penalty), format_duration(self.threshold));
        if backup_retry_delay(ended).is_some() {
            return format!("Rescheduled: the backup is tried again in {penalty}");
        }
        format!(
            "Rescheduled, penalized for {penalty} for flapping: it keeps exiting within {threshold} of its start"
        )
    }
}

/// Returns the delay before a failed backup is retried. It applies however long the backup ran, because the cause needs
/// time to clear.
fn backup_retry_delay(ended: &ScheduledTask) -> Option<Duration> {
    if ended.config.runtime.kind() != TaskKind::Backup || ended.status != ScheduleStatus::Failed {
        return None;
    }
    let delays = crate::timeouts::BACKUP_RETRY_DELAYS;
    let earlier = usize::try_from(ended.failure_count - 1).unwrap_or(0);
    Some(delays[earlier.min(delays.len() - 1)])
}

/// Formats a duration for display.
fn format_duration(duration: Duration) -> String {
    let secs = duration.as_secs();
    match (secs / 60, secs % 60) {
        (0, 0) => format!("{} ms", duration.as_millis()),
        (0, 1) => "1 sec".to_owned(),
        (0, secs) => format!("{secs} secs"),
        (1, 0) => "1 min".to_owned(),
        (mins, 0) => format!("{mins} mins"),
        (1, secs) => format!("1 min {secs} secs"),
        (mins, secs) => format!("{mins} mins {secs} secs"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ScheduleStatus as S;
    use aurora_base::clock::Timestamp;
    use aurora_model::JobKey;
    use aurora_testkit::tasks;
    use std::collections::BTreeMap;

    fn task(name: u64, history: &[(i64, S)]) -> Arc<ScheduledTask> {
        let config = tasks::minimal_config(JobKey::new("r", "e", "j").unwrap());
        let event = |(secs, status): &(i64, S)| tasks::event(*status, Timestamp(secs * 1_000));
        Arc::new(ScheduledTask {
            id: TaskId::new(&name.to_string()),
            config: Arc::new(config),
            instance: 0,
            status: S::Failed,
            failure_count: 0,
            times_partitioned: 0,
            is_secondary: false,
            ancestor: name.checked_sub(1).map(|n| TaskId::new(&n.to_string())),
            agent: None,
            host: None,
            ports: BTreeMap::new(),
            events: history.iter().map(event).collect(),
        })
    }

    fn flapping() -> Flapping {
        Flapping {
            backoff: Backoff::new(Duration::from_secs(30), Duration::from_secs(300)),
            threshold: Duration::from_secs(300),
        }
    }

    /// A time after all events of the test histories.
    const NOW: Timestamp = Timestamp(100_000_000);

    fn penalty(task: &ScheduledTask, ancestors: &[(i64, S)]) -> Duration {
        let find = |id: &TaskId| Some(self::task(id.as_str().parse().unwrap(), ancestors));
        flapping().penalty(task, find, &|at| NOW.since(at))
    }

    const SHORT: [(i64, S); 2] = [(0, S::Running), (1, S::Failed)];

    #[test]
    fn task_flaps_if_it_terminates_early_without_a_kill() {
        let flapped = |history: &[(i64, S)]| !penalty(&task(1, history), &SHORT).is_zero();
        assert!(flapped(&[
            (0, S::Pending),
            (9_000, S::Running),
            (9_299, S::Failed)
        ]));
        assert!(!flapped(&[
            (0, S::Pending),
            (9_000, S::Running),
            (9_300, S::Failed)
        ]));
        assert!(flapped(&[
            (0, S::Running),
            (9, S::Preempting),
            (10, S::Killed)
        ]));
        for wanted in [S::Restarting, S::Killing, S::Draining] {
            assert!(!flapped(&[(0, S::Running), (9, wanted), (10, S::Killed)]));
        }
        assert!(!flapped(&[(0, S::Running), (9, S::Killed)]));
        assert!(!flapped(&[]));
    }

    #[test]
    fn penalty_doubles_per_flapping_ancestor_up_to_limit() {
        let secs = |generation| penalty(&task(generation, &SHORT), &SHORT).as_secs();
        let penalties = [0, 1, 2, 3, 4, 5, 11].map(secs);
        assert_eq!(penalties, [0, 30, 60, 120, 240, 300, 300]);
        let pruned = flapping().penalty(&task(5, &SHORT), |_| None, &|at| NOW.since(at));
        assert!(pruned.is_zero());
    }

    #[test]
    fn lost_task_neither_adds_nor_resets_penalty() {
        let lost = [(0, S::Assigned), (1, S::Lost)];
        assert!(penalty(&task(5, &lost), &SHORT).is_zero());
        assert!(penalty(&task(5, &SHORT), &lost).is_zero());
        let find = |id: &TaskId| {
            let generation: u64 = id.as_str().parse().unwrap();
            let history = if generation == 4 { lost } else { SHORT };
            Some(task(generation, &history))
        };
        let behind = flapping().penalty(&task(5, &SHORT), find, &|at| NOW.since(at));
        assert!(behind > Duration::from_secs(30), "{behind:?}");
    }

    #[test]
    fn durations_use_readable_units() {
        let messages =
            [500, 32_859, 60_000, 86_100].map(|ms| format_duration(Duration::from_millis(ms)));
        assert_eq!(messages, ["500 ms", "32 secs", "1 min", "1 min 26 secs"]);
    }
}
