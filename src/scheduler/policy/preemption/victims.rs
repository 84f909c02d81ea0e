//! Victim selection on one host.

use aurora_model::tier::{Tier, Tiers};
use aurora_model::{Resources, ScheduleStatus, ScheduledTask, TaskConfig};
use std::cmp::Reverse;
use std::sync::Arc;

/// Decides which tasks a pending task may preempt.
#[derive(Clone, Copy, Debug)]
pub struct VictimFilter<'a> {
    /// The pending task.
    pub waiting: &'a TaskConfig,
    /// The tiers of the cluster.
    pub tiers: &'a Tiers,
}

impl VictimFilter<'_> {
    /// Returns the task's tier, or the default tier if it is unset or unknown.
    pub(super) fn tier(tiers: &Tiers, config: &TaskConfig) -> Tier {
        tiers.of(config.tier.as_deref())
    }

    /// Whether `victim` may be preempted.
    pub fn can_preempt(&self, victim: &TaskConfig) -> bool {
        // A run or a build reserves only ports, so killing it would free nothing.
        if victim.runtime.temporary.is_some() {
            return false;
        }
        let is_waiting_preemptible = Self::tier(self.tiers, self.waiting).preemptible;
        let is_victim_preemptible = Self::tier(self.tiers, victim).preemptible;
        if is_waiting_preemptible != is_victim_preemptible {
            return is_victim_preemptible;
        }
        // Each role chooses its own priorities, so they mean nothing to another.
        victim.job.role() == self.waiting.job.role() && self.waiting.priority > victim.priority
    }
}

/// Returns the tasks to preempt so that `need` fits, given the host's `free` resources, or `None` if all eligible tasks
/// together are insufficient.
///
/// The largest tasks are chosen first, compared by CPU, memory, disk, ports and GPUs, with ties going to the lower
/// priority. Tasks that are already stopping are not chosen. `freed` returns the resources that killing a task
/// releases.
pub fn choose<'a>(
    eligible: &VictimFilter<'_>,
    need: &Resources,
    free: Resources,
    tasks: impl Iterator<Item = &'a Arc<ScheduledTask>>,
    freed: impl Fn(&TaskConfig) -> Resources,
) -> Option<Vec<Arc<ScheduledTask>>> {
    use ScheduleStatus::{Assigned, Running, Starting};
    let mut victims: Vec<(Resources, &Arc<ScheduledTask>)> = tasks
        .filter(|task| matches!(task.status, Assigned | Starting | Running))
        .filter(|task| eligible.can_preempt(&task.config))
        .map(|task| (freed(&task.config), task))
        .collect();
    victims.sort_by(|(a, x), (b, y)| {
        let key = |r: &Resources| Reverse((r.cpus, r.ram_mb, r.disk_mb, r.ports, r.gpus));
        key(a)
            .cmp(&key(b))
            .then_with(|| x.config.priority.cmp(&y.config.priority))
            .then_with(|| x.id.cmp(&y.id))
    });
    let mut capacity = free;
    let mut chosen = Vec::new();
    for (held, task) in victims {
        if capacity.fits(need) {
            break;
        }
        capacity = capacity.plus(held);
        chosen.push((held, task));
    }
    if !capacity.fits(need) {
        return None;
    }
    // A task that was chosen for its CPU is spared if a later one, chosen for its memory, frees enough of both.
    chosen.retain(|(held, _)| {
        let without = capacity.minus(*held);
        // Subtraction saturates ports at zero.
        let spared = held.ports <= capacity.ports && without.fits(need);
        if spared {
            capacity = without;
        }
        !spared
    });
    debug_assert!(capacity.fits(need), "sparing victims leaves enough room");
    let tasks = chosen.into_iter().map(|(_, task)| Arc::clone(task));
    Some(tasks.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{JobKey, MilliCpus};
    use aurora_testkit::tasks;

    fn task(
        instance: usize,
        cpus: i64,
        ram_mb: i64,
        change: impl FnOnce(&mut TaskConfig),
    ) -> Arc<ScheduledTask> {
        tasks::task(instance, ScheduleStatus::Running, 0, |c| {
            c.resources = Resources {
                cpus: MilliCpus(cpus),
                ram_mb,
                ..Resources::default()
            };
            change(c);
        })
    }

    fn preferred(c: &mut TaskConfig) {
        c.tier = Some("preferred".into());
    }

    #[test]
    fn tier_precedes_priority_and_priority_applies_within_role() {
        let tiers = Tiers::default();
        let can_preempt = |waiting: &TaskConfig, victim: &TaskConfig| {
            let tiers = &tiers;
            VictimFilter { waiting, tiers }.can_preempt(victim)
        };
        let of = |name: &str, role: &str, tier: &str, priority| {
            tasks::config(name, |c| {
                c.job = JobKey::new(role, "e", name).unwrap();
                c.tier = Some(tier.to_owned());
                c.priority = priority;
            })
        };
        let production = of("p", "r", "preferred", 0);
        for tier in ["preemptible", "revocable"] {
            assert!(can_preempt(&production, &of("v", "other", tier, 9)));
            assert!(!can_preempt(&of("v", "r", tier, 9), &production));
        }
        for tier in ["preferred", "preemptible"] {
            let high = of("h", "r", tier, 2);
            assert!(can_preempt(&high, &of("l", "r", tier, 1)));
            assert!(!can_preempt(&high, &of("l", "r", tier, 2)));
            assert!(!can_preempt(&high, &of("l", "other", tier, 1)));
        }
    }

    fn chosen(
        need: (i64, i64),
        free: (i64, i64),
        tasks: &[Arc<ScheduledTask>],
    ) -> Option<Vec<u32>> {
        let amount = |(cpus, ram_mb): (i64, i64)| Resources {
            cpus: MilliCpus(cpus),
            ram_mb,
            ..Resources::default()
        };
        let waiting = tasks::config("w", preferred);
        let eligible = VictimFilter {
            waiting: &waiting,
            tiers: &Tiers::default(),
        };
        let none = Resources::default();
        let freed = |victim: &TaskConfig| crate::placement::needs(victim, none);
        let victims = choose(&eligible, &amount(need), amount(free), tasks.iter(), freed)?;
        Some(victims.iter().map(|task| task.instance).collect())
    }

    #[test]
    fn largest_victims_are_chosen_until_task_fits() {
        let tasks = [
            task(0, 1_000, 10, |_| {}),
            task(1, 3_000, 10, |_| {}),
            task(2, 2_000, 10, |_| {}),
            task(3, 9_000, 10, preferred),
        ];
        assert_eq!(chosen((3_000, 10), (0, 0), &tasks), Some(vec![1]));
        assert_eq!(chosen((5_000, 10), (0, 0), &tasks), Some(vec![1, 2]));
        assert_eq!(chosen((5_000, 10), (1_500, 0), &tasks), Some(vec![1, 2]));
        assert_eq!(chosen((6_500, 10), (500, 0), &tasks), Some(vec![1, 2, 0]));
        assert_eq!(chosen((6_501, 10), (500, 0), &tasks), None);
        assert_eq!(chosen((500, 0), (500, 0), &tasks), Some(vec![]));
    }

    #[test]
    fn unnecessary_victims_are_spared() {
        // The first has the most CPU but no memory; the second has enough of both.
        let tasks = [task(0, 3_000, 0, |_| {}), task(1, 2_000, 100, |_| {})];
        assert_eq!(chosen((2_000, 100), (0, 0), &tasks), Some(vec![1]));
    }
}
