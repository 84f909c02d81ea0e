//! An index of hosts, ordered by their last change.
//!
//! A group of identical tasks that a host has vetoed retries that host only after it changes. Because hosts are ordered
//! by change, a group stores one sequence number, up to which all hosts have vetoed it, instead of a list of hosts. An
//! attempt therefore visits only the hosts that changed since, not the whole cluster. Placing a task on a host is a
//! change and moves the host to the end, which spreads tasks round-robin.
//!
//! Most changes are placements, which never make a host more suitable. A second sequence number therefore records a
//! host's last change of any other kind (an improvement), and a group that every host has vetoed visits only the hosts
//! that improved since. Without it, every placement makes all pending groups reevaluate the host; with 1,000
//! unschedulable groups, that took 90% of the placement time (`cargo bench --bench placement`,
//! `unschedulable_100k_cost_percent`).
//!
//! A veto from a job's limit constraint can be lifted without any change to the host, when one of the job's tasks
//! leaves another host. A search therefore compares its counts with those of the previous search, and restarts if they
//! have decreased.
//!
//! If the first suitable host already has an instance of the job, a search visits a few more for one with fewer.
//!
//! Only [`HostIndex::iter`] visits all hosts.

use super::order::{OfferOrder, Ranked};
use super::veto::{Demand, Host, Limits, NearestFit, VetoKind, evaluate};
use arcstr::ArcStr;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, Capability, ConstraintKind, MaintenanceMode,
    Ports, Resources, TaskConfig,
};
use foldhash::HashMap;
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;

/// Maximum number of hosts that [`HostIndex::only`] returns.
const FEW_HOSTS: usize = 1_000;

/// Maximum number of improved hosts that are collected and sorted separately.
const FEW_CHANGES: usize = 64;

/// Maximum number of further hosts that a search visits to spread a job's instances.
const SPREAD_LOOKAHEAD: usize = 16;

/// A host whose agent is or was connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentHost {
    pub agent: AgentId,
    /// The agent's current session.
    pub session: AgentSession,
    /// The host name.
    pub host: ArcStr,
    /// The total resources offered to tasks.
    pub total: Resources,
    /// The ports offered to tasks.
    pub ports: Ports,
    pub attributes: Vec<Attribute>,
    pub mode: MaintenanceMode,
    pub connected: bool,
    /// The agent's state and capabilities.
    pub profile: AgentProfile,
}

impl AgentHost {
    /// Whether its agent has every capability that the task needs.
    pub fn can_run(&self, config: &TaskConfig) -> bool {
        self.profile.capabilities.lacking(config).is_none()
    }

    /// Returns true if the agent has a capability.
    pub fn supports(&self, capability: Capability) -> bool {
        self.profile.capabilities.has(capability)
    }

    /// Returns the host as a placement candidate.
    pub fn candidate(&self) -> Host<'_> {
        Host {
            attributes: &self.attributes,
            mode: self.mode,
            capabilities: self.profile.capabilities,
            missing_users: &self.profile.missing_users,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct HostIndex {
    /// In registration order. Entries are never removed, so that their indexes stay valid.
    hosts: Vec<(Changed, Arc<AgentHost>)>,
    /// A hash map, because each placement looks up its host several times.
    indexes: HashMap<AgentId, usize>,
    /// The same hosts in an ordered map that is cheap to clone.
    by_agent: OrdMap<AgentId, Arc<AgentHost>>,
    /// Connected hosts by last change, with the sequence number of their last improvement.
    by_change: BTreeMap<u64, (u64, usize)>,
    /// Connected hosts by last improvement, which is any change other than a placement.
    by_improvement: BTreeMap<u64, usize>,
    changes: u64,
    /// The agents on each host, by host name.
    by_host: BTreeMap<ArcStr, BTreeSet<AgentId>>,
    /// The agents that report missing users.
    with_missing_users: BTreeSet<AgentId>,
    /// The agents by attribute name and value.
    by_attribute: BTreeMap<String, BTreeMap<String, BTreeSet<AgentId>>>,
}

/// The sequence numbers of a host's changes; zero while it is disconnected.
#[derive(Clone, Copy, Debug, Default)]
struct Changed {
    last: u64,
    /// The last change other than a placement.
    improved: u64,
}

/// The result of a search, and the starting point of the next.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// Hosts whose last change is at or before this number have vetoed the task, and static vetoes still apply.
    pub seen: u64,
    /// Hosts that have not improved since this number have vetoed the task, and static vetoes still apply.
    pub rejected: u64,
    /// The rejections encountered, by kind.
    pub rejections: BTreeMap<VetoKind, RejectionCounts>,
    /// Number of hosts evaluated.
    pub evaluated: u64,
}

/// Counters for one kind of rejection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RejectionCounts {
    /// Number of hosts that rejected the task.
    pub hosts: u64,
    /// Number of vetoes. Each insufficient resource counts as one.
    pub vetoes: u64,
}

/// The parameters of a host search.
#[derive(Clone, Copy)]
pub struct Search<'a, F, S> {
    /// The task.
    pub demand: Demand<'a>,
    /// The job's task counts, if it has limit constraints.
    pub limits: Option<&'a Limits>,
    /// Returns a host's free resources.
    pub free: F,
    /// Selects the hosts to skip. Call [`HostIndex::touch`] when a host is no longer skipped.
    pub skip: S,
    /// The ranking criteria. If empty, the least recently changed host is chosen.
    pub order: &'a [OfferOrder],
    /// Returns a host's free non-revocable and revocable resources, for ranking only.
    pub rank: &'a dyn Fn(&AgentHost) -> (Resources, Resources),
    /// Returns the number of the job's other instances on a host. Among hosts of equal rank, the lowest is chosen.
    pub instances: &'a dyn Fn(&AgentHost) -> usize,
}

/// Whether a host that has passed the filter is scheduled for maintenance.
fn is_leaving(agent_host: &AgentHost) -> bool {
    agent_host.mode != MaintenanceMode::None
}

impl<F, S> Search<'_, F, S> {
    /// Whether only a host with fewer of the job's instances could rank before this one.
    fn is_good_enough(&self, agent_host: &AgentHost) -> bool {
        self.order.is_empty() && !is_leaving(agent_host)
    }

    /// Whether `new` ranks before `known`. Hosts scheduled for maintenance rank last.
    fn prefers(&self, new: &AgentHost, known: &AgentHost) -> bool {
        let ranked = |agent_host| {
            let (free, revocable) = (self.rank)(agent_host);
            Ranked {
                agent: &agent_host.agent,
                free,
                revocable,
            }
        };
        let by_order = || {
            let (new, known) = (ranked(new), ranked(known));
            OfferOrder::compare(self.order, &new, &known)
        };
        let by_instances = || (self.instances)(new).cmp(&(self.instances)(known));
        let order = is_leaving(new).cmp(&is_leaving(known)).then_with(by_order);
        order.then_with(by_instances).is_lt()
    }
}

impl HostIndex {
    /// Inserts or replaces a host.
    pub fn put(&mut self, agent_host: AgentHost) {
        let agent = agent_host.agent.clone();
        let old = self.get(&agent).map(|old| &old.attributes);
        if old != Some(&agent_host.attributes) {
            let old = old.cloned().unwrap_or_default();
            self.index_attributes(&agent, &old, false);
            self.index_attributes(&agent, &agent_host.attributes, true);
        }
        if agent_host.profile.missing_users.is_empty() {
            self.with_missing_users.remove(&agent);
        } else {
            self.with_missing_users.insert(agent.clone());
        }
        let host = agent_host.host.clone();
        let agent_host = Arc::new(agent_host);
        self.by_agent.insert(agent.clone(), Arc::clone(&agent_host));
        let entry = (Changed::default(), agent_host);
        if let Some(index) = self.indexes.get(&agent) {
            let (at, old) = std::mem::replace(&mut self.hosts[*index], entry);
            self.by_change.remove(&at.last);
            self.by_improvement.remove(&at.improved);
            if old.host != host
                && let Some(agents) = self.by_host.get_mut(&old.host)
            {
                agents.remove(&agent);
                if agents.is_empty() {
                    self.by_host.remove(&old.host);
                }
            }
        } else {
            self.indexes.insert(agent.clone(), self.hosts.len());
            self.hosts.push(entry);
        }
        self.by_host.entry(host).or_default().insert(agent.clone());
        self.touch(&agent);
    }

    pub fn get(&self, agent: &AgentId) -> Option<&AgentHost> {
        self.indexes.get(agent).map(|index| &*self.hosts[*index].1)
    }

    /// Returns the connected hosts on which the user of `role` does not exist.
    pub fn without_user(&self, role: &str) -> impl Iterator<Item = &AgentHost> {
        let hosts = self.with_missing_users.iter().filter_map(|it| self.get(it));
        hosts.filter(move |it| it.connected && it.profile.missing_users.contains(role))
    }

    /// Iterates over all hosts, ordered by agent id.
    pub fn iter(&self) -> impl Iterator<Item = &AgentHost> {
        self.by_agent.values().map(|agent_host| &**agent_host)
    }

    /// Returns a snapshot of all hosts without copying them.
    pub fn snapshot(&self) -> OrdMap<AgentId, Arc<AgentHost>> {
        self.by_agent.clone()
    }

    /// Modifies a host, copying it if it is shared.
    fn change(&mut self, index: usize, change: impl FnOnce(&mut AgentHost)) {
        let agent_host = &mut self.hosts[index].1;
        change(Arc::make_mut(agent_host));
        self.by_agent
            .insert(agent_host.agent.clone(), Arc::clone(agent_host));
    }

    /// Marks a host as disconnected. It stays in the index but is no longer offered.
    pub fn disconnect(&mut self, agent: &AgentId) {
        if let Some(&index) = self.indexes.get(agent) {
            self.change(index, |agent_host| agent_host.connected = false);
            let at = &mut self.hosts[index].0;
            self.by_change.remove(&at.last);
            self.by_improvement.remove(&at.improved);
            *at = Changed::default();
        }
    }

    /// Sets the maintenance mode of all agents on this host.
    pub fn set_mode(&mut self, host: &str, mode: MaintenanceMode) {
        let agents = self.by_host.get(host).cloned().unwrap_or_default();
        for agent in &agents {
            if let Some(index) = self.indexes.get(agent) {
                self.change(*index, |agent_host| agent_host.mode = mode);
            }
        }
        agents.iter().for_each(|agent| self.touch(agent));
    }

    /// Records a change of the host, so that the groups that it vetoed retry it.
    pub fn touch(&mut self, agent: &AgentId) {
        let Some(index) = self.indexes.get(agent) else {
            return;
        };
        let (at, agent_host) = &mut self.hosts[*index];
        if !agent_host.connected {
            return;
        }
        self.by_change.remove(&at.last);
        self.by_improvement.remove(&at.improved);
        self.changes += 1;
        (at.last, at.improved) = (self.changes, self.changes);
        self.by_change.insert(self.changes, (self.changes, *index));
        self.by_improvement.insert(self.changes, *index);
        debug_assert_eq!(
            self.by_change.len(),
            self.by_improvement.len(),
            "both orders list each connected host once"
        );
    }

    /// Records a placement on the host. This moves it to the end but does not count as an improvement.
    pub fn record_placement(&mut self, agent: &AgentId) {
        let Some(index) = self.indexes.get(agent) else {
            return;
        };
        let (at, agent_host) = &mut self.hosts[*index];
        if agent_host.connected
            && let Some(entry) = self.by_change.remove(&at.last)
        {
            self.changes += 1;
            at.last = self.changes;
            self.by_change.insert(self.changes, entry);
        }
    }

    /// Returns the hosts that changed after `seen` and improved after `rejected`, ordered by last change, each with
    /// that change's sequence number.
    fn changed(&self, seen: u64, rejected: u64) -> impl Iterator<Item = (u64, &AgentHost)> {
        let (few, all) = match self.few_improved(seen, rejected) {
            Some(few) => (few, btree_map::Range::default()),
            None => (Vec::new(), self.by_change.range(seen + 1..)),
        };
        let open = all.filter(move |(_, (improved, _))| *improved > rejected);
        let open = open.map(move |(at, (_, index))| (*at, &*self.hosts[*index].1));
        few.into_iter().chain(open)
    }

    /// Computes [`Self::changed`] without visiting the hosts that only received tasks. `None` if many have improved.
    fn few_improved(&self, seen: u64, rejected: u64) -> Option<Vec<(u64, &AgentHost)>> {
        // No host has rejected this task group yet, so every host counts as improved.
        if rejected == 0 {
            return None;
        }
        let mut few = Vec::new();
        for (_, index) in self.by_improvement.range(rejected + 1..) {
            if few.len() == FEW_CHANGES {
                return None;
            }
            let (at, agent_host) = &self.hosts[*index];
            few.push((at.last, &**agent_host));
        }
        few.retain(|(at, _)| *at > seen);
        few.sort_unstable_by_key(|(at, _)| *at);
        Some(few)
    }

    /// Whether any connected host has improved after change number `since`.
    pub fn has_improved_since(&self, since: u64) -> bool {
        let last = self.by_improvement.last_key_value();
        last.is_some_and(|(at, _)| *at > since)
    }

    /// The number of the latest change.
    pub fn latest(&self) -> u64 {
        self.changes
    }

    /// Returns the number of connected hosts.
    pub fn connected(&self) -> usize {
        self.by_change.len()
    }

    /// Returns the hosts that can satisfy the task's value constraints, or `None` if these do not narrow the search to
    /// a few.
    pub fn only(&self, config: &TaskConfig) -> Option<BTreeSet<AgentId>> {
        let none = BTreeSet::new();
        let demanded = config.constraints.iter().filter_map(|constraint| {
            let ConstraintKind::Value {
                negated: false,
                values,
            } = &constraint.kind
            else {
                return None;
            };
            let named = self.by_attribute.get(&constraint.name);
            let of_value = |value| named.and_then(|named| named.get(value)).unwrap_or(&none);
            let sets: Vec<&BTreeSet<AgentId>> = values.iter().map(of_value).collect();
            let count: usize = sets.iter().map(|set| set.len()).sum();
            Some((count, sets))
        });
        let (count, sets) = demanded.min_by_key(|(count, _)| *count)?;
        if count > FEW_HOSTS {
            return None;
        }
        Some(sets.into_iter().flatten().cloned().collect())
    }

    fn index_attributes(&mut self, agent: &AgentId, attributes: &[Attribute], present: bool) {
        for attribute in attributes {
            let named = self.by_attribute.entry(attribute.name.clone()).or_default();
            for value in &attribute.values {
                let agents = named.entry(value.clone()).or_default();
                if present {
                    agents.insert(agent.clone())
                } else {
                    agents.remove(agent)
                };
                if agents.is_empty() {
                    named.remove(value);
                }
            }
        }
    }

    /// Finds a host for a task among the hosts that changed after `scan.seen`.
    ///
    /// Hosts scheduled for maintenance are chosen only if no other fits. If the counts in `search.limits` have
    /// decreased since an earlier search, that search's vetoes are stale: see [`Limits::is_below`].
    pub fn find<F, S>(
        &self,
        search: &Search<'_, F, S>,
        nearest: &mut NearestFit,
        scan: &mut Scan,
    ) -> Option<&AgentHost>
    where
        F: Fn(&AgentHost) -> Resources,
        S: Fn(&AgentHost) -> bool,
    {
        let mut best: Option<&AgentHost> = None;
        let mut lookahead = SPREAD_LOOKAHEAD;
        for (at, agent_host) in self.changed(scan.seen, scan.rejected) {
            debug_assert!(agent_host.connected, "only connected hosts are offered");
            if best.is_some_and(|it| search.is_good_enough(it)) {
                if lookahead == 0 {
                    break;
                }
                lookahead -= 1;
            }
            if (search.skip)(agent_host) {
                // Safe to skip next time too, because releasing a reservation counts as a change.
                if best.is_none() {
                    scan.seen = at;
                }
                continue;
            }
            scan.evaluated += 1;
            let host = agent_host.candidate();
            let free = || (search.free)(agent_host);
            let Some(rejection) = evaluate(&search.demand, &host, search.limits, free) else {
                if search.is_good_enough(agent_host) && (search.instances)(agent_host) == 0 {
                    return Some(agent_host);
                }
                if best.is_none_or(|known| search.prefers(agent_host, known)) {
                    best = Some(agent_host);
                }
                continue;
            };
            let met = scan.rejections.entry(rejection.kind()).or_default();
            met.hosts += 1;
            met.vetoes += rejection.count() as u64;
            // Only a contiguous prefix of rejections may be skipped next time.
            if best.is_none() {
                scan.seen = at;
            }
            nearest.offer(&rejection);
        }
        if best.is_none() {
            scan.rejected = self.changes;
        }
        best
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{Constraint, JobKey, MilliCpus};
    use aurora_testkit::tasks;

    fn agent_host(name: &str, mode: MaintenanceMode) -> AgentHost {
        AgentHost {
            agent: AgentId::new(name),
            session: AgentSession(1),
            host: name.into(),
            total: Resources::default(),
            ports: Ports::default(),
            attributes: Vec::new(),
            mode,
            connected: true,
            profile: AgentProfile::default(),
        }
    }

    fn config() -> TaskConfig {
        tasks::minimal_config(JobKey::new("r", "e", "j").unwrap())
    }

    /// Finds a host for a task that needs `cores`, where each host has one core.
    fn find(hosts: &HostIndex, cores: i64, scan: &mut Scan) -> Option<String> {
        let (config, one) = (config(), MilliCpus(1_000));
        let of = |cpus| Resources {
            cpus,
            ..Resources::default()
        };
        let demand = Demand {
            config: &config,
            need: of(MilliCpus(cores * 1_000)),
        };
        let search = Search {
            demand,
            limits: None,
            free: |_: &AgentHost| of(one),
            skip: |agent_host: &AgentHost| agent_host.agent.as_str() == "kept",
            order: &[],
            rank: &|_: &AgentHost| Default::default(),
            instances: &|it: &AgentHost| usize::from(it.host.starts_with("used")),
        };
        let found = hosts.find(&search, &mut NearestFit::default(), scan);
        found.map(|agent_host| agent_host.host.to_string())
    }

    #[test]
    fn vetoing_host_is_not_retried_until_it_changes() {
        let mut hosts = HostIndex::default();
        for name in ["a", "b", "c"] {
            hosts.put(agent_host(name, MaintenanceMode::None));
        }
        let mut scan = Scan::default();
        assert_eq!(find(&hosts, 2, &mut scan), None);
        assert_eq!((scan.evaluated, scan.seen), (3, hosts.latest()));
        assert_eq!(find(&hosts, 2, &mut scan), None);
        assert_eq!(scan.evaluated, 3);
        hosts.touch(&AgentId::new("b"));
        assert_eq!(find(&hosts, 1, &mut scan), Some("b".to_owned()));
        assert_eq!(scan.evaluated, 4);
    }

    #[test]
    fn fully_vetoed_group_ignores_placements() {
        let mut hosts = HostIndex::default();
        let names: Vec<String> = (0..200).map(|n| format!("m{n:03}")).collect();
        for name in &names {
            hosts.put(agent_host(name, MaintenanceMode::None));
        }
        let mut scan = Scan::default();
        assert_eq!(find(&hosts, 2, &mut scan), None);
        assert_eq!((scan.evaluated, scan.rejected), (200, hosts.latest()));
        for name in &names {
            hosts.record_placement(&AgentId::new(name));
        }
        assert_eq!(find(&hosts, 1, &mut scan), None);
        assert_eq!(scan.evaluated, 200, "the group must remain vetoed");
        // Any other change counts, regardless of placements before or after it.
        hosts.touch(&AgentId::new("m007"));
        hosts.record_placement(&AgentId::new("m003"));
        hosts.record_placement(&AgentId::new("m007"));
        assert_eq!(find(&hosts, 1, &mut scan), Some("m007".to_owned()));
        // Many improved hosts are also visited in order of their last change.
        for name in names.iter().rev() {
            hosts.touch(&AgentId::new(name));
        }
        hosts.record_placement(&AgentId::new("m199"));
        assert_eq!(find(&hosts, 1, &mut scan), Some("m198".to_owned()));
        // A new group may use any host.
        assert_eq!(
            find(&hosts, 1, &mut Scan::default()),
            Some("m198".to_owned())
        );
        hosts.disconnect(&AgentId::new("m198"));
        assert_eq!(find(&hosts, 1, &mut scan), Some("m197".to_owned()));
    }

    #[test]
    fn reserved_host_is_evaluated_after_release() {
        let mut hosts = HostIndex::default();
        hosts.put(agent_host("kept", MaintenanceMode::None));
        let mut scan = Scan::default();
        assert_eq!(find(&hosts, 1, &mut scan), None);
        assert_eq!((scan.evaluated, scan.seen), (0, hosts.latest()));
        hosts.touch(&AgentId::new("kept"));
        assert!(scan.seen < hosts.latest());
    }

    #[test]
    fn value_constraints_narrow_candidate_hosts() {
        let mut hosts = HostIndex::default();
        let with = |name: &str, racks: &[&str]| AgentHost {
            attributes: vec![Attribute {
                name: "rack".into(),
                values: racks.iter().map(|rack| (*rack).to_owned()).collect(),
            }],
            ..agent_host(name, MaintenanceMode::None)
        };
        hosts.put(with("a", &["1"]));
        hosts.put(with("b", &["1", "2"]));
        hosts.put(with("c", &["3"]));
        let only = |hosts: &HostIndex, values: &[&str], negated| {
            let mut config = config();
            config.constraints.insert(Constraint {
                name: "rack".into(),
                kind: ConstraintKind::Value {
                    negated,
                    values: values.iter().map(|value| (*value).to_owned()).collect(),
                },
            });
            let agents = hosts.only(&config)?;
            Some(
                agents
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(","),
            )
        };
        assert_eq!(only(&hosts, &["1"], false).as_deref(), Some("a,b"));
        assert_eq!(only(&hosts, &["2", "3"], false).as_deref(), Some("b,c"));
        assert_eq!(only(&hosts, &["4"], false).as_deref(), Some(""));
        assert_eq!(only(&hosts, &["1"], true), None);
        hosts.put(with("b", &["3"]));
        assert_eq!(only(&hosts, &["1"], false).as_deref(), Some("a"));
        assert_eq!(only(&hosts, &["3"], false).as_deref(), Some("b,c"));
    }

    #[test]
    fn hosts_rotate_and_maintenance_hosts_come_last() {
        let mut hosts = HostIndex::default();
        hosts.put(agent_host("leaving", MaintenanceMode::Scheduled));
        hosts.put(agent_host("a", MaintenanceMode::None));
        hosts.put(agent_host("b", MaintenanceMode::None));
        let mut turns = Vec::new();
        for _ in 0..4 {
            let name = find(&hosts, 1, &mut Scan::default()).unwrap();
            hosts.touch(&AgentId::new(&name));
            turns.push(name);
        }
        assert_eq!(turns, ["a", "b", "a", "b"]);
        hosts.disconnect(&AgentId::new("a"));
        hosts.set_mode("b", MaintenanceMode::Drained);
        assert_eq!(
            find(&hosts, 1, &mut Scan::default()),
            Some("leaving".to_owned())
        );
        assert_eq!(hosts.connected(), 2);
    }

    #[test]
    fn spreading_visits_a_bounded_number_of_hosts() {
        for (used, expected) in [(SPREAD_LOOKAHEAD, "free"), (1_000, "used0")] {
            let mut hosts = HostIndex::default();
            let names = (0..used).map(|n| format!("used{n}"));
            for name in names.chain(["free".to_owned()]) {
                hosts.put(agent_host(&name, MaintenanceMode::None));
            }
            let mut scan = Scan::default();
            assert_eq!(find(&hosts, 1, &mut scan).unwrap(), expected);
            assert_eq!(
                (scan.evaluated, scan.seen),
                (SPREAD_LOOKAHEAD as u64 + 1, 0)
            );
        }
    }
}
