//! Predicts whether all instances of a job will find a host once they replace its current tasks.

use super::amounts::MaxResources;
use super::build::nearest_reasons;
use super::forecast::Forecast;
use crate::placement::capacity::is_revocable;
use crate::placement::fixed_ports;
use aurora_model::{
    AgentId, ConstraintKind, MaintenanceMode, Resources, ScheduledTask, TaskConfig,
};
use aurora_policy::placement::{AgentHost, Demand, Limits, NearestFit, PendingReason, Rejection};
use aurora_policy::placement::{evaluate, missing_user_reason};
use aurora_policy::preemption::VictimFilter;
use aurora_storage::DataPin;
use std::collections::{BTreeMap, BTreeSet};

/// The most that must happen for a job to fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// The job's own tasks, stopping tasks and victims of preemption exit.
    Nothing,
    /// Hosts return or get the role's user, and batch jobs finish.
    Waiting,
    /// Other services stop.
    StoppingServices,
    /// A host is added or changed.
    OtherHosts,
}

impl Forecast {
    /// Returns what keeps `count` instances from being placed, with a description. `None` if they fit.
    pub fn misfit(&self, config: &TaskConfig, count: u32) -> Option<(Remedy, String)> {
        let connections = self.connections();
        let obstacle = |assumed, count| {
            let trial = Trial::new(self, config, assumed);
            if config.runtime.is_per_host {
                return trial
                    .run_per_host(connections.matching(&self.tables, config))
                    .err();
            }
            trial.run(count).err()
        };
        let mut found = (Remedy::Waiting, obstacle(Remedy::Nothing, count)?);
        let constraints = config.constraints.iter();
        let limits = constraints.filter(|it| matches!(it.kind, ConstraintKind::Limit(_)));
        // A failed trial is no proof with several limit constraints, where another choice of hosts may fit more
        // instances, or with revocable resources, which vary over time.
        let is_uncertain = limits.count() > 1 && obstacle(Remedy::Nothing, 1).is_none();
        if is_uncertain || self.has_unseen_hosts() || is_revocable(config, &self.options) {
            // Right after a failover, an agent that is about to connect may have the room.
            if self.expects_agents {
                return None;
            }
            return Some(found);
        }
        for (assumed, next) in [
            (Remedy::Waiting, Remedy::StoppingServices),
            (Remedy::StoppingServices, Remedy::OtherHosts),
        ] {
            let Some(reason) = obstacle(assumed, count) else {
                break;
            };
            found = (next, reason);
        }
        Some(found)
    }
}

/// A simulated placement of a job's instances.
struct Trial<'a> {
    cluster: &'a Forecast,
    demand: Demand<'a>,
    assumed: Remedy,
    limits: Option<Limits>,
    /// The free resources of the hosts that have received an instance.
    used: BTreeMap<&'a AgentId, Resources>,
    nearest: NearestFit,
    /// An obstacle that is not a veto.
    other: Option<String>,
    most: MaxResources,
}

impl<'a> Trial<'a> {
    fn new(cluster: &'a Forecast, config: &'a TaskConfig, assumed: Remedy) -> Self {
        Self {
            cluster,
            demand: Demand::new(config, cluster.options.executor_overhead),
            assumed,
            limits: Limits::of(config),
            used: BTreeMap::new(),
            nearest: NearestFit::default(),
            other: None,
            most: MaxResources::default(),
        }
    }

    fn run(mut self, count: u32) -> Result<(), String> {
        let config = self.demand.config;
        let (tables, mut placed) = (&self.cluster.tables, 0);
        for pin in (0..count).filter_map(|it| tables.pin_for(config, it)) {
            self.place_pinned(pin)?;
            placed += 1;
        }
        for host in self.hosts() {
            while placed < count && self.place(host) {
                placed += 1;
            }
            if placed == count {
                return Ok(());
            }
        }
        let reason = self.reason("No host is connected");
        Err(match placed {
            0 => format!("does not fit on any host: {reason}"),
            _ => format!("has room for only {placed} of {count} instances: {reason}"),
        })
    }

    /// Places an instance on each host. Without any, the job has a single pending instance.
    fn run_per_host(mut self, hosts: impl Iterator<Item = &'a AgentHost>) -> Result<(), String> {
        let mut hosts = hosts.peekable();
        if hosts.peek().is_none() {
            return self.run(1);
        }
        for host in hosts {
            if !self.place(host) {
                let reason = self.reason("");
                return Err(format!("does not fit on host {}: {reason}", host.host));
            }
        }
        Ok(())
    }

    fn hosts(&self) -> impl Iterator<Item = &'a AgentHost> + use<'a> {
        let cluster = self.cluster;
        let includes_down = self.assumed >= Remedy::Waiting || cluster.expects_agents;
        let removed = cluster.tables.removed_hosts();
        let hosts = cluster.hosts.values().map(|it| &**it);
        hosts.filter(move |it| (it.connected || includes_down) && !removed.is_retired(&it.agent))
    }

    fn place_pinned(&mut self, pin: &DataPin) -> Result<(), String> {
        let hosts = self.hosts().filter(|it| crate::data::matches_pin(it, pin));
        let fits = match hosts.max_by_key(|it| (it.connected, it.agent == pin.agent)) {
            Some(host) => self.place(host),
            // The host of the data is down, and may have room when it returns.
            None => self.assumed >= Remedy::Waiting,
        };
        if fits {
            return Ok(());
        }
        let DataPin { instance, host, .. } = pin;
        let reason = self.reason("its agent is not connected");
        Err(format!(
            "does not fit on host {host}, which has the data of instance {instance}: {reason}"
        ))
    }

    /// Places one instance on a host, or records why that is impossible.
    fn place(&mut self, agent_host: &'a AgentHost) -> bool {
        let (Demand { config, need }, agent) = (self.demand, &agent_host.agent);
        let no_users = BTreeSet::new();
        let mut host = agent_host.candidate();
        if self.assumed >= Remedy::Waiting {
            // Assume that, given time, maintenance ends and the operator creates the role's user.
            host.mode = MaintenanceMode::None;
            host.missing_users = &no_users;
        }
        let used = self.used.get(agent).copied();
        let free = used.unwrap_or_else(|| self.capacity(agent_host));
        if let Some(rejection) = evaluate(&self.demand, &host, self.limits.as_ref(), || free) {
            self.record(agent_host, &rejection);
            return false;
        }
        if let Some(port) = self.taken_port(agent) {
            self.other = Some(format!("only one task per host can listen on port {port}"));
            return false;
        }
        // The instances of a batch job can run one after another.
        if config.is_service {
            self.used.insert(agent, free.minus(need));
            if let Some(limits) = &mut self.limits {
                limits.add(&agent_host.attributes);
            }
        }
        true
    }

    /// Returns a fixed port of the job that will not be free on a host.
    fn taken_port(&self, agent: &AgentId) -> Option<u16> {
        let config = self.demand.config;
        if let Some(conflict) = fixed_ports::conflict(&self.cluster.tables, agent, config)
            && !self.leaves(conflict.holder)
        {
            return Some(conflict.port);
        }
        // This trial has already placed an instance on the host, which takes the job's fixed ports.
        if self.used.contains_key(agent) {
            return config.runtime.fixed_ports().next();
        }
        None
    }

    /// Whether a task is assumed to free its resources.
    fn leaves(&self, task: &ScheduledTask) -> bool {
        let (waiting, options) = (self.demand.config, &self.cluster.options);
        let victims = VictimFilter {
            waiting,
            tiers: &options.tiers,
        };
        // The deploy replaces the job's own tasks.
        if *task.job() == waiting.job || task.status.is_stopping() {
            return true;
        }
        if self.cluster.preempts() && victims.can_preempt(&task.config) {
            return true;
        }
        match self.assumed {
            Remedy::Nothing => false,
            Remedy::Waiting => !task.config.is_service,
            Remedy::StoppingServices | Remedy::OtherHosts => true,
        }
    }

    fn capacity(&self, agent_host: &AgentHost) -> Resources {
        self.cluster
            .capacity_without(agent_host, self.demand.config, |task| self.leaves(task))
    }

    fn record(&mut self, agent_host: &AgentHost, rejection: &Rejection<'_>) {
        let config = self.demand.config;
        let overhead = self.demand.need.minus(config.resources);
        if let Rejection::Short { free, .. } = rejection {
            self.most.free = self.most.free.max_each(free.minus(overhead));
        }
        if *rejection == Rejection::MissingUser {
            self.other = Some(missing_user_reason(config.job.role(), &agent_host.host));
        }
        self.nearest.offer(rejection);
    }

    fn reason(&self, default: &str) -> String {
        let requested = &self.demand.config.resources;
        let overhead = self.demand.need.minus(*requested);
        let totals = self.hosts().map(|it| it.total.minus(overhead));
        let total = totals.fold(Resources::default(), Resources::max_each);
        let mut reasons = nearest_reasons(&self.nearest, self.hosts(), self.demand.config);
        reasons.extend(self.other.clone().map(PendingReason::Text));
        let text = PendingReason::join(&reasons, ", ");
        match (MaxResources { total, ..self.most }).explain_all(&reasons, requested) {
            Some(amounts) => format!("{text} ({amounts})"),
            None if text.is_empty() => default.to_owned(),
            None => text,
        }
    }
}
