//! The machines, in the order in which they last changed.
//!
//! A group of equal tasks that a machine has refused retries it only after it has changed. As machines are ordered by
//! change, a group remembers one number, up to which all have refused, instead of a list of machines: an attempt
//! looks at those that have changed since, not at the cluster. A machine that is given a task changes and so moves to
//! the end: tasks spread over the machines in turn.
//!
//! Most changes are of this kind, and make no machine better for anyone. So a second number says when a machine last
//! changed in any other way, and a group that every machine has refused looks only at those that did since. Without
//! it, each placed task had all waiting groups look at its machine: 1,000 groups in vain took nine tenths of the time
//! that it takes to place others (`cargo bench --bench placement`, `unschedulable_100k_cost_percent`).
//!
//! A refusal because of a job's own limits may end without a change of the machine, when one of the job's tasks
//! leaves another machine. So a search compares its counts with those of the search before, and starts over if they
//! have fallen.
//!
//! Nothing here but [`MachineIndex::iter`] looks at all machines.

use super::order::{OfferOrder, Ranked};
use super::veto::{Demand, Host, Limits, NearestFit, VetoKind, evaluate};
use arcstr::ArcStr;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, ConstraintKind, MaintenanceMode, Ports,
    Resources, TaskConfig,
};
use foldhash::HashMap;
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most machines that [`MachineIndex::only`] names.
const FEW_MACHINES: usize = 1_000;

/// The most changed machines that are sorted by themselves.
const FEW_CHANGES: usize = 64;

/// A machine that offers itself, or did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// Its agent.
    pub agent: AgentId,
    /// The agent's present run.
    pub session: AgentSession,
    /// Its name.
    pub host: ArcStr,
    /// All that it offers to tasks.
    pub total: Resources,
    /// The ports it gives out.
    pub ports: Ports,
    /// Its properties.
    pub attributes: Vec<Attribute>,
    /// How far it is out of service.
    pub mode: MaintenanceMode,
    /// Whether it is connected.
    pub connected: bool,
    /// The state and abilities of its agent.
    pub profile: AgentProfile,
}

impl Machine {
    /// Whether its agent has every capability that the task needs.
    pub fn can_run(&self, config: &TaskConfig) -> bool {
        self.profile.capabilities.lacking(config).is_none()
    }

    /// The machine as a candidate for placement.
    pub fn candidate(&self) -> Host<'_> {
        Host {
            attributes: &self.attributes,
            mode: self.mode,
            capabilities: self.profile.capabilities,
            missing_users: &self.profile.missing_users,
        }
    }
}

/// All machines.
#[derive(Clone, Debug, Default)]
pub struct MachineIndex {
    /// In the order in which they came. None is ever forgotten: that would give its place to another.
    machines: Vec<(Changed, Arc<Machine>)>,
    /// By hash, as each task that is placed looks its machine up several times.
    places: HashMap<AgentId, usize>,
    /// The same in order, in a map that is cheap to clone.
    by_agent: OrdMap<AgentId, Arc<Machine>>,
    /// The connected ones by when they last changed, with when that was for the better.
    by_change: BTreeMap<u64, (u64, usize)>,
    /// The connected ones by when they last changed in another way than by being given a task.
    by_better: BTreeMap<u64, usize>,
    changes: u64,
    /// The agents of each machine by its name.
    by_host: BTreeMap<ArcStr, BTreeSet<AgentId>>,
    /// The agents that report missing users.
    with_missing_users: BTreeSet<AgentId>,
    /// The machines with each value of each attribute.
    by_attribute: BTreeMap<String, BTreeMap<String, BTreeSet<AgentId>>>,
}

/// When a machine has changed; zero while it is not connected.
#[derive(Clone, Copy, Debug, Default)]
struct Changed {
    last: u64,
    /// In another way than by being given a task.
    better: u64,
}

/// The result of a search, and the starting point of the next.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// Machines that changed up to here are refused, as far as refusals last.
    pub seen: u64,
    /// Machines that have not changed for the better since are refused, as far as refusals last.
    pub refused: u64,
    /// The refusals met, by kind.
    pub refusals: BTreeMap<VetoKind, Refusals>,
    /// How many machines were looked at.
    pub evaluated: u64,
}

/// The refusals of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    /// How many machines refused.
    pub machines: u64,
    /// How many vetoes they gave: one for each resource that is short.
    pub vetoes: u64,
}

/// A search for a machine.
#[derive(Clone, Copy)]
pub struct Search<'a, F, S> {
    /// The task.
    pub demand: Demand<'a>,
    /// The counts of its job, if it limits any.
    pub limits: Option<&'a Limits>,
    /// What a machine has left.
    pub free: F,
    /// Machines that must not be taken now; to end that, [`MachineIndex::touch`] them.
    pub skip: S,
    /// The order of choice; if empty, the machine is taken that has not changed for longest.
    pub order: &'a [OfferOrder],
    /// What a machine has left, firm and revocable, for the order alone.
    pub rank: &'a dyn Fn(&Machine) -> (Resources, Resources),
}

impl<F, S> Search<'_, F, S> {
    /// Whether a machine comes before one that was found earlier; those about to leave come last.
    fn prefers(&self, new: (bool, &Machine), known: (bool, &Machine)) -> bool {
        let ranked = |machine| {
            let (free, revocable) = (self.rank)(machine);
            Ranked {
                agent: &machine.agent,
                free,
                revocable,
            }
        };
        let by_order = || {
            let (new, known) = (ranked(new.1), ranked(known.1));
            OfferOrder::compare(self.order, &new, &known)
        };
        new.0.cmp(&known.0).then_with(by_order).is_lt()
    }
}

impl MachineIndex {
    /// Enters a machine, or takes its new data.
    pub fn put(&mut self, machine: Machine) {
        let agent = machine.agent.clone();
        let old = self.get(&agent).map(|old| &old.attributes);
        if old != Some(&machine.attributes) {
            let old = old.cloned().unwrap_or_default();
            self.index_attributes(&agent, &old, false);
            self.index_attributes(&agent, &machine.attributes, true);
        }
        if machine.profile.missing_users.is_empty() {
            self.with_missing_users.remove(&agent);
        } else {
            self.with_missing_users.insert(agent.clone());
        }
        let host = machine.host.clone();
        let machine = Arc::new(machine);
        self.by_agent.insert(agent.clone(), Arc::clone(&machine));
        let entry = (Changed::default(), machine);
        if let Some(place) = self.places.get(&agent) {
            let (at, old) = std::mem::replace(&mut self.machines[*place], entry);
            self.by_change.remove(&at.last);
            self.by_better.remove(&at.better);
            if old.host != host
                && let Some(agents) = self.by_host.get_mut(&old.host)
            {
                agents.remove(&agent);
                if agents.is_empty() {
                    self.by_host.remove(&old.host);
                }
            }
        } else {
            self.places.insert(agent.clone(), self.machines.len());
            self.machines.push(entry);
        }
        self.by_host.entry(host).or_default().insert(agent.clone());
        self.touch(&agent);
    }

    /// The machine of an agent.
    pub fn get(&self, agent: &AgentId) -> Option<&Machine> {
        self.places
            .get(agent)
            .map(|place| &*self.machines[*place].1)
    }

    /// The connected machines on which the user of `role` does not exist.
    pub fn without_user(&self, role: &str) -> impl Iterator<Item = &Machine> {
        let machines = self.with_missing_users.iter().filter_map(|it| self.get(it));
        machines.filter(move |it| it.connected && it.profile.missing_users.contains(role))
    }

    /// All machines by agent.
    pub fn iter(&self) -> impl Iterator<Item = &Machine> {
        self.by_agent.values().map(|machine| &**machine)
    }

    /// All machines as they are now, to be looked at later. Nothing is copied.
    pub fn frozen(&self) -> OrdMap<AgentId, Arc<Machine>> {
        self.by_agent.clone()
    }

    /// Replaces a machine by a changed copy.
    fn change(&mut self, place: usize, change: impl FnOnce(&mut Machine)) {
        let machine = &mut self.machines[place].1;
        change(Arc::make_mut(machine));
        self.by_agent
            .insert(machine.agent.clone(), Arc::clone(machine));
    }

    /// Marks a machine as no longer connected: it is not offered, but its data stay.
    pub fn disconnect(&mut self, agent: &AgentId) {
        if let Some(&place) = self.places.get(agent) {
            self.change(place, |machine| machine.connected = false);
            let at = &mut self.machines[place].0;
            self.by_change.remove(&at.last);
            self.by_better.remove(&at.better);
            *at = Changed::default();
        }
    }

    /// Sets how far the machines of this name are out of service.
    pub fn set_mode(&mut self, host: &str, mode: MaintenanceMode) {
        let agents = self.by_host.get(host).cloned().unwrap_or_default();
        for agent in &agents {
            if let Some(place) = self.places.get(agent) {
                self.change(*place, |machine| machine.mode = mode);
            }
        }
        agents.iter().for_each(|agent| self.touch(agent));
    }

    /// Notes a change of the machine, so that groups that it has refused try again.
    pub fn touch(&mut self, agent: &AgentId) {
        let Some(place) = self.places.get(agent) else {
            return;
        };
        let (at, machine) = &mut self.machines[*place];
        if !machine.connected {
            return;
        }
        self.by_change.remove(&at.last);
        self.by_better.remove(&at.better);
        self.changes += 1;
        (at.last, at.better) = (self.changes, self.changes);
        self.by_change.insert(self.changes, (self.changes, *place));
        self.by_better.insert(self.changes, *place);
    }

    /// Notes that the machine was given a task: it moves to the end, and is no better for anyone.
    pub fn note_placed(&mut self, agent: &AgentId) {
        let Some(place) = self.places.get(agent) else {
            return;
        };
        let (at, machine) = &mut self.machines[*place];
        if machine.connected
            && let Some(entry) = self.by_change.remove(&at.last)
        {
            self.changes += 1;
            at.last = self.changes;
            self.by_change.insert(self.changes, entry);
        }
    }

    /// Returns the machines that changed after `seen`, and for the better after `refused`, in the order of their last
    /// changes, each with the number of that change.
    fn changed(&self, seen: u64, refused: u64) -> impl Iterator<Item = (u64, &Machine)> {
        let get = |place: &usize| &self.machines[*place];
        let better = self.by_better.range(refused + 1..).map(|(_, place)| place);
        let mut few: Vec<(u64, &Machine)> = match refused {
            0 => Vec::new(),
            _ => better
                .take(FEW_CHANGES + 1)
                .map(get)
                .map(|(at, machine)| (at.last, &**machine))
                .collect(),
        };
        let are_few = refused > 0 && few.len() <= FEW_CHANGES;
        if are_few {
            few.retain(|(at, _)| *at > seen);
            few.sort_unstable_by_key(|(at, _)| *at);
        } else {
            few.clear();
        }
        let all = self.by_change.range(seen + 1..);
        let open = all.filter(move |(_, (better, _))| *better > refused);
        let open = open.map(move |(at, (_, place))| (*at, &*get(place).1));
        few.into_iter()
            .chain((!are_few).then_some(open).into_iter().flatten())
    }

    /// Whether a connected machine has changed for the better after the change of this number.
    pub fn is_any_better(&self, since: u64) -> bool {
        let last = self.by_better.last_key_value();
        last.is_some_and(|(at, _)| *at > since)
    }

    /// The number of the latest change.
    pub fn latest(&self) -> u64 {
        self.changes
    }

    /// How many machines are connected.
    pub fn connected(&self) -> usize {
        self.by_change.len()
    }

    /// Returns the only machines that have the attributes that the task demands; `None` if there may be many.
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
        let few = count <= FEW_MACHINES;
        few.then(|| sets.into_iter().flatten().cloned().collect())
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

    /// Finds a machine for a task among those that changed after `scan.seen`.
    ///
    /// Machines that will soon be out of service are taken only if no other is suitable. If `search.limits` count
    /// less than in an earlier search, that one's refusals do not count any more: see [`Limits::is_below`].
    pub fn find<F, S>(
        &self,
        search: &Search<'_, F, S>,
        nearest: &mut NearestFit,
        scan: &mut Scan,
    ) -> Option<&Machine>
    where
        F: Fn(&Machine) -> Resources,
        S: Fn(&Machine) -> bool,
    {
        let mut last_resort: Option<(bool, &Machine)> = None;
        for (at, machine) in self.changed(scan.seen, scan.refused) {
            if (search.skip)(machine) {
                // This refusal lasts, as a machine that is no longer kept for others counts as changed.
                if last_resort.is_none() {
                    scan.seen = at;
                }
                continue;
            }
            scan.evaluated += 1;
            let host = machine.candidate();
            let free = || (search.free)(machine);
            let Some(refusal) = evaluate(&search.demand, &host, search.limits, free) else {
                let is_leaving = machine.mode != MaintenanceMode::None;
                if !is_leaving && search.order.is_empty() {
                    return Some(machine);
                }
                let is_first =
                    last_resort.is_none_or(|known| search.prefers((is_leaving, machine), known));
                if is_first {
                    last_resort = Some((is_leaving, machine));
                }
                continue;
            };
            let met = scan.refusals.entry(refusal.kind()).or_default();
            met.machines += 1;
            met.vetoes += refusal.count() as u64;
            // Only an unbroken run of refusals may be skipped the next time.
            if last_resort.is_none() {
                scan.seen = at;
            }
            nearest.offer(&refusal);
        }
        if last_resort.is_none() {
            scan.refused = self.changes;
        }
        last_resort.map(|(_, machine)| machine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{Constraint, JobKey, MilliCpus};
    use aurora_testkit::tasks;

    fn machine(name: &str, mode: MaintenanceMode) -> Machine {
        Machine {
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

    /// The machine found for a task of so many cores, where each machine has one.
    fn find(machines: &MachineIndex, cores: i64, scan: &mut Scan) -> Option<String> {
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
            free: |_: &Machine| of(one),
            skip: |machine: &Machine| machine.agent.as_str() == "kept",
            order: &[],
            rank: &|_: &Machine| Default::default(),
        };
        let found = machines.find(&search, &mut NearestFit::default(), scan);
        found.map(|machine| machine.host.to_string())
    }

    #[test]
    fn a_machine_that_refused_is_not_asked_again_until_it_changes() {
        let mut machines = MachineIndex::default();
        for name in ["a", "b", "c"] {
            machines.put(machine(name, MaintenanceMode::None));
        }
        let mut scan = Scan::default();
        assert_eq!(find(&machines, 2, &mut scan), None);
        assert_eq!((scan.evaluated, scan.seen), (3, machines.latest()));
        assert_eq!(find(&machines, 2, &mut scan), None);
        assert_eq!(scan.evaluated, 3);
        machines.touch(&AgentId::new("b"));
        assert_eq!(find(&machines, 1, &mut scan), Some("b".to_owned()));
        assert_eq!(scan.evaluated, 4);
    }

    #[test]
    fn who_was_refused_by_all_does_not_look_at_machines_that_were_given_tasks() {
        let mut machines = MachineIndex::default();
        let names: Vec<String> = (0..200).map(|n| format!("m{n:03}")).collect();
        for name in &names {
            machines.put(machine(name, MaintenanceMode::None));
        }
        let mut scan = Scan::default();
        assert_eq!(find(&machines, 2, &mut scan), None);
        assert_eq!((scan.evaluated, scan.refused), (200, machines.latest()));
        for name in &names {
            machines.note_placed(&AgentId::new(name));
        }
        assert_eq!(find(&machines, 1, &mut scan), None);
        assert_eq!(scan.evaluated, 200, "none of them is any better");
        // What else happens to one counts, however often it was given a task before or after.
        machines.touch(&AgentId::new("m007"));
        machines.note_placed(&AgentId::new("m003"));
        machines.note_placed(&AgentId::new("m007"));
        assert_eq!(find(&machines, 1, &mut scan), Some("m007".to_owned()));
        // Also where many did: in the order of their last changes.
        for name in names.iter().rev() {
            machines.touch(&AgentId::new(name));
        }
        machines.note_placed(&AgentId::new("m199"));
        assert_eq!(find(&machines, 1, &mut scan), Some("m198".to_owned()));
        // And whoever is new may take any.
        assert_eq!(
            find(&machines, 1, &mut Scan::default()),
            Some("m198".to_owned())
        );
        machines.disconnect(&AgentId::new("m198"));
        assert_eq!(find(&machines, 1, &mut scan), Some("m197".to_owned()));
    }

    #[test]
    fn a_machine_that_is_kept_for_others_is_looked_at_once_it_is_not() {
        let mut machines = MachineIndex::default();
        machines.put(machine("kept", MaintenanceMode::None));
        let mut scan = Scan::default();
        assert_eq!(find(&machines, 1, &mut scan), None);
        assert_eq!((scan.evaluated, scan.seen), (0, machines.latest()));
        machines.touch(&AgentId::new("kept"));
        assert!(scan.seen < machines.latest());
    }

    #[test]
    fn demands_on_attributes_name_the_machines_that_come_into_question() {
        let mut machines = MachineIndex::default();
        let with = |name: &str, racks: &[&str]| Machine {
            attributes: vec![Attribute {
                name: "rack".into(),
                values: racks.iter().map(|rack| (*rack).to_owned()).collect(),
            }],
            ..machine(name, MaintenanceMode::None)
        };
        machines.put(with("a", &["1"]));
        machines.put(with("b", &["1", "2"]));
        machines.put(with("c", &["3"]));
        let only = |machines: &MachineIndex, values: &[&str], negated| {
            let mut config = config();
            config.constraints.insert(Constraint {
                name: "rack".into(),
                kind: ConstraintKind::Value {
                    negated,
                    values: values.iter().map(|value| (*value).to_owned()).collect(),
                },
            });
            let agents = machines.only(&config)?;
            Some(
                agents
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(","),
            )
        };
        assert_eq!(only(&machines, &["1"], false).as_deref(), Some("a,b"));
        assert_eq!(only(&machines, &["2", "3"], false).as_deref(), Some("b,c"));
        assert_eq!(only(&machines, &["4"], false).as_deref(), Some(""));
        assert_eq!(only(&machines, &["1"], true), None);
        machines.put(with("b", &["3"]));
        assert_eq!(only(&machines, &["1"], false).as_deref(), Some("a"));
        assert_eq!(only(&machines, &["3"], false).as_deref(), Some("b,c"));
    }

    #[test]
    fn machines_take_turns_and_those_about_to_leave_come_last() {
        let mut machines = MachineIndex::default();
        machines.put(machine("leaving", MaintenanceMode::Scheduled));
        machines.put(machine("a", MaintenanceMode::None));
        machines.put(machine("b", MaintenanceMode::None));
        let mut turns = Vec::new();
        for _ in 0..4 {
            let name = find(&machines, 1, &mut Scan::default()).unwrap();
            machines.touch(&AgentId::new(&name));
            turns.push(name);
        }
        assert_eq!(turns, ["a", "b", "a", "b"]);
        machines.disconnect(&AgentId::new("a"));
        machines.set_mode("b", MaintenanceMode::Drained);
        assert_eq!(
            find(&machines, 1, &mut Scan::default()),
            Some("leaving".to_owned())
        );
        assert_eq!(machines.connected(), 2);
    }
}
