//! An incrementally maintained index of the resources that preemption could free on each host.

use super::victims::VictimFilter;
use crate::placement::AgentHost;
use crate::placement::needs;
use aurora_model::tier::Tiers;
use aurora_model::{AgentId, Resources, ScheduledTask, TaskConfig};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The total resources of a set of tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct HeldResources {
    sum: Resources,
    tasks: u32,
}

impl HeldResources {
    fn add(&mut self, amount: Resources) {
        self.sum = self.sum.plus(amount);
        self.tasks += 1;
    }

    /// Subtracts a task's share.
    fn take(&mut self, amount: Resources) {
        self.sum = self.sum.minus(amount);
        self.tasks = self.tasks.saturating_sub(1);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct AgentUsage {
    /// The host's total resources; zero while it is disconnected.
    total: Resources,
    used: HeldResources,
    preemptible: HeldResources,
}

/// The usage of one role's preemptible tasks, or of its non-preemptible tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RoleUsage {
    priorities: BTreeMap<i32, u32>,
    agents: BTreeMap<AgentId, HeldResources>,
}

/// The resources that could be freed, by host and by role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Index {
    tiers: Tiers,
    overhead: Resources,
    agents: BTreeMap<AgentId, AgentUsage>,
    roles: BTreeMap<(Arc<str>, bool), RoleUsage>,
}

/// A pending task that needs capacity.
#[derive(Clone, Copy, Debug)]
pub struct Preemptor<'a> {
    /// The task's configuration.
    pub config: &'a TaskConfig,
    /// The required resources, including the executor overhead.
    pub need: Resources,
    /// Restricts the search to these hosts, if set.
    pub only: Option<&'a BTreeSet<AgentId>>,
    /// The search starts after this host and wraps around.
    pub after: Option<&'a AgentId>,
}

/// Returns the agent whose resources a task occupies.
fn occupied_agent(task: &ScheduledTask) -> Option<&AgentId> {
    if !task.status.is_assigned() {
        return None;
    }
    task.agent.as_ref()
}

impl Index {
    /// Creates an empty index. `overhead` is the executor overhead per task.
    pub fn new(tiers: Tiers, overhead: Resources) -> Self {
        Self {
            tiers,
            overhead,
            agents: BTreeMap::new(),
            roles: BTreeMap::new(),
        }
    }

    /// Updates a host's total resources.
    pub fn set_host(&mut self, agent_host: &AgentHost) {
        let total = if agent_host.connected {
            agent_host.total
        } else {
            Resources::default()
        };
        self.agents
            .entry(agent_host.agent.clone())
            .or_default()
            .total = total;
    }

    /// Sets a disconnected host's resources to zero.
    pub fn disconnect(&mut self, agent: &AgentId) {
        if let Some(on_agent) = self.agents.get_mut(agent) {
            on_agent.total = Resources::default();
        }
    }

    /// Applies a change of a task.
    pub fn change(&mut self, before: Option<&ScheduledTask>, after: Option<&ScheduledTask>) {
        let old = before.and_then(occupied_agent);
        let new = after.and_then(occupied_agent);
        if old == new {
            return;
        }
        if let (Some(task), Some(agent)) = (before, old) {
            self.remove(&task.config, agent);
        }
        if let (Some(task), Some(agent)) = (after, new) {
            self.add(&task.config, agent);
        }
    }

    fn add(&mut self, config: &TaskConfig, agent: &AgentId) {
        let amount = needs(config, self.overhead);
        let preemptible = VictimFilter::tier(&self.tiers, config).preemptible;
        let on_agent = self.agents.entry(agent.clone()).or_default();
        on_agent.used.add(amount);
        if preemptible {
            on_agent.preemptible.add(amount);
        }
        let key = (Arc::from(config.job.role()), preemptible);
        let of_role = self.roles.entry(key).or_default();
        *of_role.priorities.entry(config.priority).or_default() += 1;
        let held = of_role.agents.entry(agent.clone()).or_default();
        held.add(amount);
    }

    fn remove(&mut self, config: &TaskConfig, agent: &AgentId) {
        let amount = needs(config, self.overhead);
        let preemptible = VictimFilter::tier(&self.tiers, config).preemptible;
        if let Some(on_agent) = self.agents.get_mut(agent) {
            on_agent.used.take(amount);
            if preemptible {
                on_agent.preemptible.take(amount);
            }
        }
        let key = (Arc::from(config.job.role()), preemptible);
        let Some(of_role) = self.roles.get_mut(&key) else {
            return;
        };
        if let Some(count) = of_role.priorities.get_mut(&config.priority) {
            *count -= 1;
            if *count == 0 {
                of_role.priorities.remove(&config.priority);
            }
        }
        if let Some(held) = of_role.agents.get_mut(agent) {
            held.take(amount);
            if held.tasks == 0 {
                of_role.agents.remove(agent);
            }
        }
        if of_role.agents.is_empty() {
            self.roles.remove(&key);
        }
    }

    /// Returns the usage of a task's role, if it includes a task of lower priority.
    fn outranked_usage(&self, config: &TaskConfig, preemptible: bool) -> Option<&RoleUsage> {
        let role: Arc<str> = Arc::from(config.job.role());
        let of_role = self.roles.get(&(role, preemptible))?;
        let (lowest, _) = of_role.priorities.first_key_value()?;
        if *lowest >= config.priority {
            return None;
        }
        Some(of_role)
    }

    /// Returns the distinct hosts on which preempting all eligible victims might free enough resources.
    pub fn candidates<'a>(&'a self, preemptor: &Preemptor<'a>) -> Vec<&'a AgentId> {
        let preemptible = VictimFilter::tier(&self.tiers, preemptor.config).preemptible;
        let of_role = self.outranked_usage(preemptor.config, preemptible);
        // A preemptible task finds victims only in its own role.
        if preemptible && of_role.is_none() {
            return Vec::new();
        }
        let fits = |agent: &AgentId, on_agent: &AgentUsage| {
            // The host is too small even when empty, or is disconnected.
            if !on_agent.total.fits(&preemptor.need) {
                return false;
            }
            let mut capacity = on_agent.total.minus(on_agent.used.sum);
            // Subtraction saturates ports at zero; the victims' ports are added regardless.
            if !preemptible {
                capacity = capacity.plus(on_agent.preemptible.sum);
            }
            if !capacity.fits(&preemptor.need)
                && let Some(held) = of_role.and_then(|of_role| of_role.agents.get(agent))
            {
                capacity = capacity.plus(held.sum);
            }
            capacity.fits(&preemptor.need)
        };
        let fitting = |agent: &AgentId| {
            let (agent, on_agent) = self.agents.get_key_value(agent)?;
            if !fits(agent, on_agent) {
                return None;
            }
            Some(agent)
        };
        let mut found: Vec<&AgentId> = match (preemptor.only, of_role) {
            (Some(only), _) => only.iter().filter_map(fitting).collect(),
            (None, Some(of_role)) if preemptible => {
                of_role.agents.keys().filter_map(fitting).collect()
            }
            (None, _) => {
                let all = self.agents.iter();
                all.filter(|(a, on)| fits(a, on)).map(|(a, _)| a).collect()
            }
        };
        if let Some(after) = preemptor.after {
            let start = found.partition_point(|agent| *agent <= after);
            found.rotate_left(start);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;
    use aurora_model::{AgentSession, JobKey, MilliCpus, Ports, ScheduleStatus};
    use aurora_testkit::tasks;

    fn agent(number: u64) -> AgentId {
        AgentId::new(&format!("a{number}"))
    }

    fn agent_host(number: u64) -> AgentHost {
        AgentHost {
            agent: agent(number),
            session: AgentSession(1),
            host: format!("h{number}").into(),
            total: Resources {
                cpus: MilliCpus(8_000),
                ram_mb: 1_000,
                ..Resources::default()
            },
            ports: Ports::default(),
            attributes: Vec::new(),
            mode: Default::default(),
            connected: true,
            profile: aurora_model::AgentProfile::default(),
        }
    }

    fn random_config(rng: &mut Rng) -> TaskConfig {
        let tier = ["preferred", "preemptible", "revocable"][rng.index(3)];
        let role = ["x", "y"][rng.index(2)];
        let (cpus, priority) = (500 * (1 + rng.below(6)), rng.below(3));
        tasks::config("j", |c| {
            c.job = JobKey::new(role, "e", "j").unwrap();
            c.tier = Some(tier.to_owned());
            c.priority = i32::try_from(priority).unwrap();
            c.resources.cpus = MilliCpus(i64::try_from(cpus).unwrap());
        })
    }

    /// No host with sufficient victims is missed, and the totals match the tasks.
    #[test]
    fn candidates_include_every_host_with_sufficient_victims() {
        for seed in 0..200 {
            let rng = &mut Rng::from_seed(seed);
            let mut index = Index::new(Tiers::default(), Resources::default());
            let mut tasks: Vec<Arc<ScheduledTask>> = Vec::new();
            for number in 0..6 {
                index.set_host(&agent_host(number));
            }
            for instance in 0..60 {
                if rng.one_in(3) && !tasks.is_empty() {
                    let gone = tasks.swap_remove(rng.index(tasks.len()));
                    index.change(Some(&gone), None);
                    continue;
                }
                let mut task = tasks::task(instance, ScheduleStatus::Running, 0, |_| {});
                let new = Arc::make_mut(&mut task);
                new.config = Arc::new(random_config(rng));
                new.agent = Some(agent(rng.below(6)));
                index.change(None, Some(&task));
                tasks.push(task);
            }
            let mut waiting = random_config(rng);
            waiting.resources.cpus = MilliCpus(4_000);
            let need = waiting.resources;
            let preemptor = Preemptor {
                config: &waiting,
                need,
                only: None,
                after: Some(&agent(rng.below(6))),
            };
            let found = index.candidates(&preemptor);
            for number in 0..6 {
                let here = || tasks.iter().filter(|t| t.agent == Some(agent(number)));
                let used = here().fold(Resources::default(), |sum, t| sum.plus(t.config.resources));
                let eligible = VictimFilter {
                    waiting: &waiting,
                    tiers: &Tiers::default(),
                };
                let free = agent_host(number).total.minus(used);
                let freed = |victim: &TaskConfig| needs(victim, Resources::default());
                let victims = super::super::choose(&eligible, &need, free, here(), freed);
                let listed = found.iter().filter(|a| ***a == agent(number)).count();
                let has_candidate = here().any(|task| eligible.can_preempt(&task.config));
                if victims.is_some() && has_candidate {
                    assert_eq!(listed, 1, "seed {seed}, host {number}");
                }
                assert!(listed <= 1);
            }
            for task in tasks.drain(..) {
                index.change(Some(&task), None);
            }
            assert!(index.roles.is_empty(), "seed {seed}");
            let empty = |on: &AgentUsage| {
                on.used == HeldResources::default() && on.preemptible == HeldResources::default()
            };
            assert!(index.agents.values().all(empty), "seed {seed}");
        }
    }

    #[test]
    fn disconnected_and_excluded_hosts_are_not_candidates() {
        let mut index = Index::new(Tiers::default(), Resources::default());
        for number in 0..3 {
            index.set_host(&agent_host(number));
            let mut task = tasks::task(0, ScheduleStatus::Running, 0, |_| {});
            Arc::make_mut(&mut task).agent = Some(agent(number));
            index.change(None, Some(&task));
        }
        index.disconnect(&agent(1));
        let waiting = tasks::config("w", |c| c.tier = Some("preferred".into()));
        let mut preemptor = Preemptor {
            config: &waiting,
            need: waiting.resources,
            only: None,
            after: None,
        };
        assert_eq!(index.candidates(&preemptor), [&agent(0), &agent(2)]);
        let last = agent(0);
        preemptor.after = Some(&last);
        assert_eq!(index.candidates(&preemptor), [&agent(2), &agent(0)]);
        let only = BTreeSet::from([agent(1), agent(2)]);
        preemptor.only = Some(&only);
        assert_eq!(index.candidates(&preemptor), [&agent(2)]);
    }
}
