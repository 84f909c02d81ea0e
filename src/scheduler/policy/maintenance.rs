//! Host maintenance: decides which tasks may be drained now.

use super::age::Age;
use super::sla::{Permit, SlaRules, may_kill};
use aurora_model::{MaintenanceRequest, ScheduleStatus, ScheduledTask};
use std::time::Duration;

use crate::timeouts;

/// Returns the milliseconds until tasks are drained regardless of SLA policies. Zero or less means that the timeout has
/// expired.
pub fn remaining_ms(request: &MaintenanceRequest, age: Age<'_>) -> i64 {
    let since = i64::try_from(age(request.created).as_millis()).unwrap_or(i64::MAX);
    let all = request.timeout_secs.saturating_mul(1_000);
    all.saturating_sub(since)
}

/// Decides whether `task` may be drained from the host of `request`.
///
/// The task's SLA policy takes precedence over the request's. A request without a timeout ignores both. `active` yields
/// the active tasks of the task's job.
pub fn may_drain<'a>(
    rules: &SlaRules,
    request: &MaintenanceRequest,
    task: &ScheduledTask,
    active: impl Iterator<Item = &'a ScheduledTask>,
    age: Age<'_>,
) -> Permit {
    if remaining_ms(request, age) <= 0 {
        return Permit::Granted;
    }
    let policy = task.config.sla_policy.as_ref();
    let policy = policy.unwrap_or(&request.default_policy);
    may_kill(rules, policy, task, active, age)
}

/// Whether `task` is drained only while the other instances of its job are running: see [`awaits_replacement`].
///
/// Pacing does not apply if the job has its own SLA policy or the request's timeout has expired, or to a per-host
/// job, whose instances are not replaced.
pub fn is_paced(request: &MaintenanceRequest, task: &ScheduledTask, age: Age<'_>) -> bool {
    let is_undecided = || task.config.sla_policy.is_none() && remaining_ms(request, age) > 0;
    task.status == ScheduleStatus::Running
        && !task.config.runtime.is_per_host
        && (request.timeout_secs <= 0 || is_undecided())
}

/// Whether `task` must stay because another instance of its job is stopping or starting.
///
/// `tasks` yields all tasks of the job, including terminal ones, which show when the last instance was drained.
pub fn awaits_replacement<'a>(
    request: &MaintenanceRequest,
    task: &ScheduledTask,
    tasks: impl Iterator<Item = &'a ScheduledTask>,
    age: Age<'_>,
) -> bool {
    use ScheduleStatus::{Draining, Partitioned, Pending, Running};
    let mut waited = age(request.created);
    let mut is_any_down = false;
    for other in tasks {
        let drains = other.events.iter().filter(|it| it.status == Draining);
        waited = drains.map(|it| age(it.at)).fold(waited, Duration::min);
        let is_stuck = || other.last_event_at().map(age) >= Some(timeouts::DRAIN_PLACEMENT);
        match other.status {
            Pending if is_stuck() && other.config == task.config => return false,
            Running | Partitioned => {}
            status => is_any_down |= status.is_active(),
        }
    }
    is_any_down && waited < timeouts::DRAIN_REPLACEMENT
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock::Timestamp;
    use aurora_model::SlaPolicy;
    use aurora_testkit::tasks;

    #[test]
    fn sla_applies_until_timeout_and_task_policy_wins() {
        let count = |count| SlaPolicy::Count {
            count,
            duration_secs: 0,
        };
        let request = MaintenanceRequest {
            host: "h".into(),
            default_policy: count(0),
            timeout_secs: 10,
            created: Timestamp(1_000),
        };
        let rules = SlaRules {
            for_non_production: true,
            min_instances: 0,
        };
        let plain = tasks::task(0, ScheduleStatus::Running, 0, |_| {});
        let bound = tasks::task(1, ScheduleStatus::Running, 0, |c| {
            c.sla_policy = Some(count(1))
        });
        let other = tasks::task(2, ScheduleStatus::Starting, 0, |_| {});
        let ask = |task: &ScheduledTask, at| {
            may_drain(
                &rules,
                &request,
                task,
                [task, &*other].into_iter(),
                &|then| Timestamp(at).since(then),
            )
        };
        assert_eq!(ask(&plain, 5_000), Permit::Granted);
        assert_eq!(ask(&bound, 5_000), Permit::Denied);
        assert_eq!(
            remaining_ms(&request, &|at| Timestamp(5_000).since(at)),
            6_000
        );
        assert_eq!(ask(&bound, 11_000), Permit::Granted);
    }
}
