//! Replays the entries of a log and checks the scheduler's invariants after each one.
//!
//! It shares only the stored format with the scheduler, not its tables, indexes or rules. It checks that:
//! - each version of the tables is produced once, in order;
//! - a task is created once, is assigned once, and makes only valid state transitions with non-decreasing timestamps;
//! - the tasks on a host, executors included, do not exceed its resources, and no port is assigned twice;
//! - all value, negated value and limit constraints of a task hold when it is assigned;
//! - no task is assigned to a host in maintenance;
//! - each job instance has at most one active task that represents it, and at most one replacement beside that;
//! - only a replacement takes over an instance, and the task that it displaces is stopped in the same entry;
//! - a role's production tasks on shared hosts stay within its quota when tasks are added.
#![forbid(unsafe_code)]

use aurora_model::{
    Attribute, ConstraintKind, JobKey, MaintenanceMode, MilliCpus, Resources, ScheduleStatus as S,
    ScheduledTask, TaskConfig, TaskEvent, TaskId,
};
use aurora_protocol::driver::AgentOffer;
use aurora_storage::Op;
use aurora_storage::stored::{Record, decode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of violations to record.
const FAULTS_MAX: usize = 20;

/// Returns the valid successors of a state, not counting deletion.
fn next(from: S) -> &'static [S] {
    match from {
        S::Pending => &[S::Pending, S::Assigned],
        S::Throttled => &[S::Pending],
        S::Assigned => &[
            S::Starting,
            S::Running,
            S::Finished,
            S::Failed,
            S::Killed,
            S::Lost,
            S::Killing,
            S::Preempting,
            S::Restarting,
            S::Draining,
        ],
        S::Starting => &[
            S::Running,
            S::Partitioned,
            S::Finished,
            S::Failed,
            S::Killed,
            S::Lost,
            S::Killing,
            S::Preempting,
            S::Restarting,
            S::Draining,
        ],
        S::Running => &[
            S::Partitioned,
            S::Finished,
            S::Failed,
            S::Killed,
            S::Lost,
            S::Killing,
            S::Preempting,
            S::Restarting,
            S::Draining,
        ],
        S::Preempting | S::Restarting | S::Draining => &[
            S::Finished,
            S::Failed,
            S::Killed,
            S::Lost,
            S::Killing,
            S::Partitioned,
        ],
        S::Killing => &[S::Finished, S::Failed, S::Killed, S::Lost, S::Partitioned],
        S::Partitioned => &[
            S::Assigned,
            S::Starting,
            S::Running,
            S::Finished,
            S::Failed,
            S::Lost,
            S::Killing,
            S::Preempting,
            S::Restarting,
            S::Draining,
        ],
        S::Init | S::Finished | S::Failed | S::Killed | S::Lost => &[],
    }
}

fn is_terminal(status: S) -> bool {
    matches!(status, S::Finished | S::Failed | S::Killed | S::Lost)
}

fn ends(op: &Op, id: &TaskId) -> bool {
    matches!(op, Op::SetStatus { task, event, .. } if task == id && is_terminal(event.status))
}

/// Whether a task in this state occupies resources on its host.
fn occupies_host(status: S) -> bool {
    !is_terminal(status) && !matches!(status, S::Pending | S::Throttled | S::Init)
}

#[derive(Debug)]
struct Task {
    config: Arc<TaskConfig>,
    instance: u32,
    /// Whether the task runs beside the one that represents its instance.
    is_secondary: bool,
    status: S,
    last: i64,
    host: Option<String>,
    ports: Vec<u16>,
}

#[derive(Debug)]
struct Host {
    total: Resources,
    attributes: Vec<Attribute>,
    used: Resources,
    ports: BTreeSet<u16>,
    mode: MaintenanceMode,
}

impl Host {
    fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a String> {
        let named = self.attributes.iter().filter(move |a| a.name == name);
        named.flat_map(|a| a.values.iter())
    }
}

/// The replayed cluster state.
#[derive(Debug, Default)]
pub struct Validator {
    version: u64,
    term: u64,
    tasks: BTreeMap<TaskId, Task>,
    hosts: BTreeMap<String, Host>,
    instances: BTreeMap<JobKey, BTreeMap<u32, TaskId>>,
    /// The secondary tasks that may still take over their instance.
    replacements: BTreeSet<TaskId>,
    /// The jobs that have had an update that keeps standbys.
    switching: BTreeSet<JobKey>,
    /// The tasks that have lost their instance in the current entry.
    displaced: Vec<TaskId>,
    /// Number of assigned tasks by job, attribute and value.
    spread: BTreeMap<JobKey, BTreeMap<(String, String), i64>>,
    quotas: BTreeMap<String, Resources>,
    production: BTreeMap<String, Resources>,
    placed: u64,
    checked: u64,
    faults: Vec<String>,
}

impl Validator {
    /// Creates a validator for an empty log.
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers a host.
    pub fn host(&mut self, offer: AgentOffer) {
        let host = Host {
            total: offer.total,
            attributes: offer.attributes,
            used: Resources::default(),
            ports: BTreeSet::new(),
            mode: MaintenanceMode::None,
        };
        self.hosts.insert(offer.host, host);
    }

    /// Returns the violations in the order they were found.
    pub fn faults(&self) -> &[String] {
        &self.faults
    }

    /// Returns the number of tasks that occupy a host.
    pub fn placed(&self) -> u64 {
        self.placed
    }

    /// Returns the number of tasks, including terminal ones.
    pub fn tasks(&self) -> usize {
        self.tasks.len()
    }

    /// Returns the number of assignments checked.
    pub fn checked(&self) -> u64 {
        self.checked
    }

    fn fault(&mut self, fault: String) {
        if self.faults.len() < FAULTS_MAX {
            self.faults.push(fault);
        }
    }

    /// Checks the next log entry. Snapshots add no information and are skipped.
    pub fn entry(&mut self, payload: &[u8]) {
        if payload.is_empty() {
            return;
        }
        let (version, ops) = match decode(payload) {
            // In-flight entries of a deposed leader are ignored.
            Ok(Record::Ops { term, .. }) if term < self.term => return,
            Ok(Record::Ops { version, ops, .. }) => (version, ops),
            Ok(Record::Snapshot(_)) => return,
            Err(error) => return self.fault(format!("an entry cannot be read: {error}")),
        };
        if version != self.version + 1 {
            self.fault(format!("version {version} follows {}", self.version));
        }
        self.version = version;
        let mut ops = ops.into_iter().peekable();
        while let Some(op) = ops.next() {
            self.op(op, ops.peek());
        }
        for id in std::mem::take(&mut self.displaced) {
            let status = self.tasks.get(&id).map(|task| task.status);
            if let Some(status) = status.filter(|it| *it != S::Killing && !is_terminal(*it)) {
                self.fault(format!("{id} stays {status} after its handover"));
            }
        }
    }

    fn op(&mut self, op: Op, next: Option<&Op>) {
        match op {
            Op::AddTasks {
                config,
                tasks,
                event,
            } => {
                for (instance, id) in tasks {
                    self.make(id, Arc::clone(&config), instance, false, &event);
                }
                self.check_quota(&config);
            }
            Op::AddSecondaryTask {
                config,
                instance,
                task,
                event,
            } => {
                if !self
                    .instances
                    .get(&config.job)
                    .is_some_and(|it| it.contains_key(&instance))
                {
                    self.fault(format!("{task} has no task to replace"));
                }
                self.make(task, Arc::clone(&config), instance, true, &event);
                self.check_quota(&config);
            }
            Op::HandOver { task } => self.hand_over(&task),
            Op::Update(aurora_storage::UpdateOp::Start { update, .. })
                if update.settings.switch =>
            {
                self.switching.insert(update.key.job.clone());
            }
            Op::Assign {
                task,
                host,
                ports,
                event,
                ..
            } => {
                // A run that only delivers its result takes no room.
                if self.reinstate(&task, &host, &event) && next.is_some_and(|it| ends(it, &task)) {
                    return self.transition(&task, &event);
                }
                self.assign(&task, &host, ports.into_values().collect(), &event);
            }
            Op::SetStatus { task, event, .. } => self.transition(&task, &event),
            Op::RemoveTask { task } => self.forget(&task),
            Op::ReplaceTask {
                ancestor,
                task,
                event,
            } => match self.tasks.get(&ancestor) {
                Some(old) => {
                    let (config, instance) = (Arc::clone(&old.config), old.instance);
                    self.make(task, config, instance, old.is_secondary, &event);
                }
                None => self.fault(format!("{task} replaces {ancestor}, which is unknown")),
            },
            Op::RestoreTask(task) => self.restore(&task),
            Op::SetLeader(leader) => self.term = leader.term,
            Op::SetQuota { role, quota } => drop(self.quotas.insert(role, quota)),
            Op::SetHost(host) => {
                if let Some(machine) = self.hosts.get_mut(&host.host) {
                    machine.attributes.clone_from(&host.attributes);
                    machine.mode = host.mode;
                }
            }
            _ => {}
        }
    }

    fn restore(&mut self, task: &ScheduledTask) {
        self.fault(format!("{} is restored outside of a snapshot", task.id));
    }

    fn hand_over(&mut self, id: &TaskId) {
        let (true, Some(new)) = (self.withdraw(id), self.tasks.get_mut(id)) else {
            return self.fault(format!("{id} takes over, but is not a replacement"));
        };
        new.is_secondary = false;
        let of_job = self.instances.entry(new.config.job.clone()).or_default();
        if let Some(displaced) = of_job.insert(new.instance, id.clone())
            && let Some(old) = self.tasks.get_mut(&displaced)
        {
            old.is_secondary = true;
            if old.status == S::Running && self.switching.contains(&old.config.job) {
                self.replacements.insert(displaced);
            } else {
                self.displaced.push(displaced);
            }
        }
    }

    /// Ends a task's role as a replacement. Returns whether it had that role.
    fn withdraw(&mut self, id: &TaskId) -> bool {
        self.replacements.remove(id)
    }

    fn make(
        &mut self,
        id: TaskId,
        config: Arc<TaskConfig>,
        instance: u32,
        is_secondary: bool,
        event: &TaskEvent,
    ) {
        if !matches!(event.status, S::Pending | S::Throttled) {
            self.fault(format!("{id} begins as {}", event.status));
        }
        let job = config.job.clone();
        let other = if is_secondary {
            // A standby has another configuration.
            let is_rival = |other: &Task| {
                (&other.config.job, other.instance) == (&job, instance)
                    && (other.config == config || !self.switching.contains(&job))
            };
            let mut others = self.replacements.iter();
            let rival = others
                .find(|it| self.tasks.get(*it).is_some_and(is_rival))
                .cloned();
            self.replacements.insert(id.clone());
            rival
        } else {
            self.instances
                .entry(job)
                .or_default()
                .insert(instance, id.clone())
        };
        if let Some(other) = other {
            self.fault(format!(
                "{id} has the place of {other}, which has not ended"
            ));
        }
        if counts(&config) {
            let used = self.production.entry(config.job.role().into()).or_default();
            *used = used.plus(config.resources);
        }
        let task = Task {
            config,
            instance,
            is_secondary,
            status: event.status,
            last: event.at.0,
            host: None,
            ports: Vec::new(),
        };
        if self.tasks.insert(id.clone(), task).is_some() {
            self.fault(format!("{id} is made twice"));
        }
    }

    /// Only new tasks are checked against the quota, because it may be lowered below current usage.
    fn check_quota(&mut self, config: &TaskConfig) {
        if !counts(config) {
            return;
        }
        let role = config.job.role();
        let quota = self.quotas.get(role).copied().unwrap_or_default();
        let used = self.production.get(role).copied().unwrap_or_default();
        if used.cpus > quota.cpus || used.ram_mb > quota.ram_mb || used.disk_mb > quota.disk_mb {
            self.fault(format!("{role} uses {used:?} of its quota {quota:?}"));
        }
    }

    /// Lets a LOST task resume on its own host. Returns whether the event does that.
    fn reinstate(&mut self, id: &TaskId, host: &str, event: &TaskEvent) -> bool {
        let is_lost = |task: &Task| task.status == S::Lost && task.host.as_deref() == Some(host);
        if event.status == S::Running
            && self.tasks.get(id).is_some_and(is_lost)
            && let Some(task) = self.tasks.remove(id)
        {
            let with = |status| TaskEvent {
                status,
                ..event.clone()
            };
            self.make(
                id.clone(),
                task.config,
                task.instance,
                task.is_secondary,
                &with(S::Pending),
            );
            self.transition(id, &with(S::Assigned));
            return true;
        }
        false
    }

    fn assign(&mut self, id: &TaskId, host: &str, ports: Vec<u16>, event: &TaskEvent) {
        self.checked += 1;
        let Some(task) = self.tasks.get(id) else {
            return self.fault(format!("{id} is given to {host}, but is unknown"));
        };
        if let Some(first) = &task.host {
            let fault = format!("{id} is given to {host}, but {first} has it");
            return self.fault(fault);
        }
        let config = Arc::clone(&task.config);
        if ports.len() != config.port_names.len() {
            self.fault(format!("{id} gets {} ports", ports.len()));
        }
        self.check_constraints(id, &config, host);
        let Some(machine) = self.hosts.get_mut(host) else {
            return self.fault(format!("{id} is given to {host}, which does not exist"));
        };
        machine.used = machine.used.plus(need(&config));
        let mut faults = Vec::new();
        if [MaintenanceMode::Draining, MaintenanceMode::Drained].contains(&machine.mode) {
            faults.push(format!("{id} is given to {host}, which is out of service"));
        }
        if !machine.total.fits(&machine.used) {
            let (used, total) = (machine.used, machine.total);
            faults.push(format!("{host} has {total:?} and gives {used:?}"));
        }
        for port in &ports {
            if !machine.ports.insert(*port) {
                faults.push(format!("{host} gives port {port} twice"));
            }
        }
        if let Some(task) = self.tasks.get_mut(id) {
            task.host = Some(host.to_owned());
            task.ports = ports;
        }
        self.placed += 1;
        self.spread(&config.job, host, 1);
        faults.into_iter().for_each(|fault| self.fault(fault));
        self.transition(id, event);
    }

    fn check_constraints(&mut self, id: &TaskId, config: &TaskConfig, host: &str) {
        let Some(machine) = self.hosts.get(host) else {
            return;
        };
        let spread = self.spread.get(&config.job);
        let mut faults = Vec::new();
        let dedicated = config.constraints.iter().any(|c| c.name == "dedicated");
        if machine.values("dedicated").next().is_some() && !dedicated {
            faults.push(format!("{id} is given to {host}, which is for others"));
        }
        for constraint in &config.constraints {
            let name = &constraint.name;
            match &constraint.kind {
                ConstraintKind::Value { negated, values } => {
                    if machine.values(name).any(|v| values.contains(v)) == *negated {
                        faults.push(format!("{id} is given to {host} in spite of {name}"));
                    }
                }
                ConstraintKind::Limit(limit) => {
                    let mut any = false;
                    for value in machine.values(name) {
                        any = true;
                        let key = (name.clone(), value.clone());
                        let count = spread.and_then(|s| s.get(&key)).copied().unwrap_or(0);
                        if count >= i64::from(*limit) {
                            let fault = format!(
                                "{id} is given to {host}: {name}={value} has {count}, limit {limit}"
                            );
                            faults.push(fault);
                        }
                    }
                    if !any {
                        faults.push(format!("{id} is given to {host}, which has no {name}"));
                    }
                }
            }
        }
        faults.into_iter().for_each(|fault| self.fault(fault));
    }

    fn spread(&mut self, job: &JobKey, host: &str, by: i64) {
        let Some(machine) = self.hosts.get(host) else {
            return;
        };
        if let Some(limited) = self.spread.get_mut(job) {
            for attribute in &machine.attributes {
                for value in &attribute.values {
                    let key = (attribute.name.clone(), value.clone());
                    *limited.entry(key).or_default() += by;
                }
            }
            return;
        }
        let new = machine.attributes.iter().flat_map(|attribute| {
            let key = |value: &String| ((attribute.name.clone(), value.clone()), by);
            attribute.values.iter().map(key)
        });
        self.spread.insert(job.clone(), new.collect());
    }

    fn transition(&mut self, id: &TaskId, event: &TaskEvent) {
        let Some(task) = self.tasks.get_mut(id) else {
            return self.fault(format!("{id} becomes {}, but is unknown", event.status));
        };
        let (from, last) = (task.status, task.last);
        let may_switch = self.switching.contains(&task.config.job);
        (task.status, task.last) = (event.status, event.at.0);
        if event.at.0 < last {
            self.fault(format!(
                "{id} becomes {} before it was {from}",
                event.status
            ));
        }
        // A task that takes over in a switch gets an event, from which its watch counts.
        let starts_watch = (from, event.status) == (S::Running, S::Running)
            && event.cause == Some(aurora_model::Cause::Update)
            && may_switch;
        if !next(from).contains(&event.status) && !starts_watch {
            self.fault(format!("{id} goes from {from} to {}", event.status));
        }
        if event.status == S::Killing {
            self.withdraw(id);
        }
        if is_terminal(event.status) {
            self.leave(id);
        } else if !occupies_host(event.status) && occupies_host(from) {
            self.fault(format!("{id} gives up its machine as {}", event.status));
        }
    }

    /// Releases the resources of a terminal or deleted task.
    fn leave(&mut self, id: &TaskId) {
        self.withdraw(id);
        let Some(task) = self.tasks.get_mut(id) else {
            return;
        };
        let (config, instance) = (Arc::clone(&task.config), task.instance);
        let (machine, ports) = (task.host.clone(), std::mem::take(&mut task.ports));
        if let Some(of_job) = self.instances.get_mut(&config.job)
            && of_job.get(&instance) == Some(id)
        {
            of_job.remove(&instance);
        }
        if counts(&config)
            && let Some(used) = self.production.get_mut(config.job.role())
        {
            *used = used.minus(config.resources);
        }
        let Some(host) = machine else {
            return;
        };
        self.placed -= 1;
        self.spread(&config.job, &host, -1);
        if let Some(machine) = self.hosts.get_mut(&host) {
            machine.used = machine.used.minus(need(&config));
            for port in ports {
                machine.ports.remove(&port);
            }
        }
    }

    fn forget(&mut self, id: &TaskId) {
        match self.tasks.get(id).map(|task| task.status) {
            Some(status) if is_terminal(status) => {}
            Some(S::Pending | S::Throttled | S::Killing) => self.leave(id),
            Some(status) => self.fault(format!("{id} is forgotten while it is {status}")),
            None => self.fault(format!("{id} is forgotten, but is unknown")),
        }
        self.tasks.remove(id);
    }
}

/// Whether the task counts toward the quota: production tasks on shared hosts do.
fn counts(config: &TaskConfig) -> bool {
    config.production && !config.constraints.iter().any(|c| c.name == "dedicated")
}

/// Returns the resources of a task, including the executor overhead of 0.01 cores and 8 MB.
fn need(config: &TaskConfig) -> Resources {
    let executor = match config.executor {
        Some(_) => Resources {
            cpus: MilliCpus(10),
            ram_mb: 8,
            ..Resources::default()
        },
        None => Resources::default(),
    };
    config.resources.plus(executor)
}
