//! Revocable resources, which a host may reclaim at any time, and the free amount of each kind.
//!
//! A host offers them in its [`AgentProfile`](aurora_model::AgentProfile), in addition to its non-revocable resources.
//! Tasks of a revocable tier draw their CPU (and memory, with `-enable_revocable_ram`) from the revocable share, and
//! everything else from the non-revocable share. All other tasks use only the non-revocable share. With
//! `-receive_revocable_resources` off, which is the default, nothing is revocable and tasks of such tiers stay pending,
//! as in upstream.
//!
//! Most hosts offer none. For them the totals in the tables suffice, and no task is visited.

use super::capacity::{free, is_revocable, needs};
use crate::options::{EngineOptions, RevocableRules};
use aurora_model::{AgentId, Resources, TaskConfig};
use aurora_policy::placement::AgentHost;
use aurora_storage::Tables;
use imbl::OrdMap;

/// The free resources of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemainingResources {
    /// The free non-revocable resources.
    pub(crate) own: Resources,
    /// The free revocable resources.
    pub(crate) revocable: Resources,
}

impl RemainingResources {
    /// Whether the host is not overcommitted.
    pub(crate) fn is_sound(&self) -> bool {
        let none = Resources::default();
        self.own.fits(&none) && self.revocable.fits(&none)
    }

    /// The part that a task may use.
    fn seen_by(&self, is_revocable: bool, rules: RevocableRules) -> Resources {
        if is_revocable {
            self.own.minus(rules.part(self.own)).plus(self.revocable)
        } else {
            self.own
        }
    }
}

/// The revocable resources of each host that offers any. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Revocable {
    offered: OrdMap<AgentId, Resources>,
}

impl Revocable {
    /// Records the revocable resources that a host currently offers.
    pub(crate) fn set(&mut self, host: &AgentHost, rules: RevocableRules) {
        let (agent, offered) = (&host.agent, rules.part(host.profile.revocable));
        if rules.receive && offered != Resources::default() {
            self.offered.insert(agent.clone(), offered);
        } else {
            self.offered.remove(agent);
        }
    }

    /// Returns the revocable resources that a host offers.
    pub(crate) fn offered_by(&self, agent: &AgentId) -> Resources {
        self.offered.get(agent).copied().unwrap_or_default()
    }

    /// Returns the free resources of a host.
    pub(crate) fn left(
        &self,
        tables: &Tables,
        host: &AgentHost,
        options: &EngineOptions,
    ) -> RemainingResources {
        let all = free(tables, host, options.executor_overhead);
        let Some(offered) = self.offered.get(&host.agent) else {
            return RemainingResources {
                own: all,
                revocable: Resources::default(),
            };
        };
        let held = tables
            .tasks_on_agent(&host.agent)
            .filter(|task| task.status.is_assigned())
            .filter(|task| is_revocable(&task.config, options))
            .map(|task| {
                options
                    .revocable
                    .part(needs(&task.config, options.executor_overhead))
            })
            .fold(Resources::default(), Resources::plus);
        RemainingResources {
            own: all.plus(held),
            revocable: offered.minus(held),
        }
    }

    /// Returns the free resources of a host that a revocable or non-revocable task may use.
    pub(crate) fn free_for(
        &self,
        tables: &Tables,
        host: &AgentHost,
        is_revocable: bool,
        options: &EngineOptions,
    ) -> Resources {
        let left = self.left(tables, host, options);
        left.seen_by(is_revocable, options.revocable)
    }

    /// Returns the resources that killing `victim` would free for a revocable or non-revocable task.
    pub(crate) fn freed(
        &self,
        agent: &AgentId,
        victim: &TaskConfig,
        for_revocable: bool,
        options: &EngineOptions,
    ) -> Resources {
        let held = needs(victim, options.executor_overhead);
        let is_same_share = is_revocable(victim, options) == for_revocable;
        if is_same_share || !self.offered.contains_key(agent) {
            return held;
        }
        // A revocable victim frees disk for a regular task, for example, but its CPU returns to the revocable share.
        held.minus(options.revocable.part(held))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::MilliCpus;

    #[test]
    fn task_uses_revocable_share_only_for_revocable_kinds() {
        let own = Resources {
            cpus: MilliCpus(1_000),
            ram_mb: 100,
            disk_mb: 50,
            ports: 3,
            gpus: 0,
        };
        let revocable = Resources {
            cpus: MilliCpus(200),
            ..Resources::default()
        };
        let left = RemainingResources { own, revocable };
        let rules = RevocableRules::default();
        assert_eq!(left.seen_by(false, rules), own);
        let seen = left.seen_by(true, rules);
        assert_eq!((seen.cpus, seen.ram_mb), (MilliCpus(200), 100));
        assert_eq!((seen.disk_mb, seen.ports), (50, 3));
        // If CPU is not revocable, revocable tasks share the host's regular CPU.
        let plain = RevocableRules {
            cpus: false,
            ..rules
        };
        let none = Resources::default();
        let left = RemainingResources {
            own,
            revocable: none,
        };
        assert_eq!(left.seen_by(true, plain), own);
    }
}
