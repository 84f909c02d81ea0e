//! Decides whether an SLA policy allows an instance to be killed.

use crate::age::Age;
use aurora_model::{ScheduleStatus, ScheduledTask, SlaPolicy};
use std::time::Duration;

/// Selects the jobs that SLA policies protect. The defaults match those of the flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlaRules {
    /// Whether policies also apply to non-production tasks (`-sla_aware_kill_non_prod`).
    pub for_non_production: bool,
    /// Minimum number of active instances for count and percentage policies to apply
    /// (`-min_required_instances_for_sla_check`).
    pub min_instances: u32,
}

impl Default for SlaRules {
    fn default() -> Self {
        Self {
            for_non_production: false,
            min_instances: 20,
        }
    }
}

/// The result of an SLA check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Permit {
    /// The instance may be killed now.
    Granted,
    /// The instance must stay; the check may be retried later.
    Denied,
    /// A coordinator must be queried.
    Coordinator {
        /// The coordinator's URL.
        url: String,
        /// The response field that holds the decision.
        status_key: String,
    },
}

/// Decides whether `task` may be killed now under `policy`.
///
/// `active` yields the job's active tasks, including `task`. Regardless of the policy, one instance may be killed if
/// all others have been up long enough; otherwise an unsatisfiable policy would block maintenance forever. A
/// coordinator policy applies regardless of the job's tier and size.
pub fn may_kill<'a>(
    rules: &SlaRules,
    policy: &SlaPolicy,
    task: &ScheduledTask,
    active: impl Iterator<Item = &'a ScheduledTask>,
    age: Age<'_>,
) -> Permit {
    let (long, enough): (i64, Box<dyn Fn(i64, i64) -> bool>) = match policy {
        SlaPolicy::Coordinator { url, status_key } => {
            return Permit::Coordinator {
                url: url.clone(),
                status_key: status_key.clone(),
            };
        }
        SlaPolicy::Count {
            count,
            duration_secs,
        } => {
            let count = *count;
            let enough = move |up, total: i64| up >= count.min(total - 1);
            (*duration_secs, Box::new(enough))
        }
        SlaPolicy::Percentage {
            milli_percent,
            duration_secs,
        } => {
            let share = *milli_percent;
            (
                *duration_secs,
                Box::new(move |up, total| reaches(up, total, share)),
            )
        }
    };
    if !task.config.production && !rules.for_non_production {
        return Permit::Granted;
    }
    let long = Duration::from_secs(u64::try_from(long).unwrap_or(0));
    let (mut up, mut total) = (0_i64, 0_i64);
    for other in active {
        total += 1;
        if other.id != task.id && is_up(other, long, age) {
            up += 1;
        }
    }
    if total < i64::from(rules.min_instances) || enough(up, total) {
        Permit::Granted
    } else {
        Permit::Denied
    }
}

/// Whether `up` out of `total` is at least `share` thousandths of a percent. A share that would leave no instance to
/// kill is treated as all but one.
fn reaches(up: i64, total: i64, share: i64) -> bool {
    const WHOLE: i64 = 100_000;
    let spare = (WHOLE - share).saturating_mul(total) / WHOLE;
    if spare < 1 {
        return up >= total - 1;
    }
    up.saturating_mul(WHOLE) >= share.saturating_mul(total)
}

/// Whether a task has been running for longer than `long`.
fn is_up(task: &ScheduledTask, long: Duration, age: Age<'_>) -> bool {
    let running = |status| status == ScheduleStatus::Running;
    running(task.status)
        && task
            .events
            .iter()
            .rev()
            .find(|event| running(event.status))
            .is_some_and(|event| age(event.at) > long)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock::Timestamp;
    use aurora_testkit::tasks;
    use std::sync::Arc;

    const NOW: Timestamp = Timestamp(1_000_000);

    /// Creates `all` tasks, of which `up` have run for 60 s and the rest for 10 s.
    fn job(production: bool, up: usize, all: usize) -> Vec<Arc<ScheduledTask>> {
        (0..all)
            .map(|i| {
                let since = if i < up { 60 } else { 10 };
                let at = NOW.0 - since * 1_000;
                tasks::task(i, ScheduleStatus::Running, at, |c| {
                    c.production = production;
                })
            })
            .collect()
    }

    fn check(policy: &SlaPolicy, tasks: &[Arc<ScheduledTask>]) -> Permit {
        let rules = SlaRules::default();
        let last = tasks.last().unwrap();
        may_kill(&rules, policy, last, tasks.iter().map(|t| &**t), &|at| {
            NOW.since(at)
        })
    }

    fn count(count: i64) -> SlaPolicy {
        SlaPolicy::Count {
            count,
            duration_secs: 30,
        }
    }

    fn percentage(percent: i64) -> SlaPolicy {
        SlaPolicy::Percentage {
            milli_percent: percent * 1_000,
            duration_secs: 30,
        }
    }

    #[test]
    fn other_instances_must_exceed_the_policy_duration() {
        assert_eq!(check(&count(15), &job(true, 15, 20)), Permit::Granted);
        assert_eq!(check(&count(15), &job(true, 14, 20)), Permit::Denied);
        assert_eq!(check(&percentage(75), &job(true, 15, 20)), Permit::Granted);
        assert_eq!(check(&percentage(75), &job(true, 14, 20)), Permit::Denied);
        let exactly = SlaPolicy::Count {
            count: 1,
            duration_secs: 60,
        };
        assert_eq!(check(&exactly, &job(true, 19, 20)), Permit::Denied);
    }

    #[test]
    fn instance_under_check_does_not_count_as_up() {
        let tasks = job(true, 20, 20);
        assert_eq!(check(&count(19), &tasks), Permit::Granted);
        assert_eq!(check(&count(19), &job(true, 18, 20)), Permit::Denied);
    }

    #[test]
    fn one_instance_may_be_killed_if_all_others_are_up() {
        for policy in [count(20), count(500), percentage(100), percentage(99)] {
            assert_eq!(
                check(&policy, &job(true, 19, 20)),
                Permit::Granted,
                "{policy:?}"
            );
            assert_eq!(
                check(&policy, &job(true, 18, 20)),
                Permit::Denied,
                "{policy:?}"
            );
        }
    }

    #[test]
    fn only_coordinators_protect_small_and_non_production_jobs() {
        assert_eq!(check(&count(19), &job(true, 0, 19)), Permit::Granted);
        assert_eq!(check(&count(19), &job(false, 0, 20)), Permit::Granted);
        let rules = SlaRules {
            for_non_production: true,
            ..SlaRules::default()
        };
        let tasks = job(false, 0, 20);
        let all = tasks.iter().map(|t| &**t);
        assert_eq!(
            may_kill(&rules, &count(19), &tasks[0], all, &|at| NOW.since(at)),
            Permit::Denied
        );
        let coordinator = SlaPolicy::Coordinator {
            url: "http://c".into(),
            status_key: "drain".into(),
        };
        assert!(matches!(
            check(&coordinator, &job(false, 0, 1)),
            Permit::Coordinator { .. }
        ));
    }
}
