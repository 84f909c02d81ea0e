//! Predictions for deploying clients: whether a pending task will be placed, and whether a command would succeed.
//!
//! They are computed on the reader's thread from a snapshot of the engine's state, so they do not slow down the event
//! loop.

use crate::command::{Command, UpdateRequest};
use crate::hosts::strays::Strays;
use crate::jobs::expose;
use crate::jobs::per_host::Connections;
use crate::placement::capacity::is_revocable;
use crate::placement::fixed_ports;
use crate::placement::holds::Holds;
use crate::placement::memory::MeasuredMemory;
use crate::placement::revocable::Revocable;
use crate::step::Step;
use crate::{Engine, EngineOptions, commands, updates};
use aurora_base::clock::Now;
use aurora_base::rng::Rng;
use aurora_model::{AgentId, Resources, ScheduledTask, TaskConfig};
use aurora_policy::placement::{AgentHost, Demand, Limits, evaluate};
use aurora_policy::preemption::VictimFilter;
use aurora_policy::quota::{self, Consumption};
use aurora_policy::update::{Diff, RECONNECT_GRACE};
use aurora_storage::{Op, Reply, ReplyCode, Tables};
use imbl::OrdMap;
use std::sync::Arc;

/// A snapshot of the engine's state. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Forecast {
    pub(super) options: Arc<EngineOptions>,
    pub(super) hosts: OrdMap<AgentId, Arc<AgentHost>>,
    revocable: Revocable,
    holds: Holds,
    memory: MeasuredMemory,
    drain_holds: super::DrainHolds,
    pub(super) strays: Strays,
    pub(super) taken_at: Now,
    pub(super) tables: Tables,
    /// Whether an agent may be about to reconnect.
    pub(super) expects_agents: bool,
}

impl Engine {
    pub(crate) fn forecast(&self) -> Forecast {
        Forecast {
            options: Arc::clone(&self.context.options),
            hosts: self.leader.hosts.snapshot(),
            revocable: self.leader.revocable.clone(),
            holds: self.leader.holds.clone(),
            memory: self.leader.memory.clone(),
            drain_holds: self.context.drain_holds.clone(),
            strays: self.leader.strays.clone(),
            taken_at: self.seen_at,
            tables: self.head.clone(),
            expects_agents: self.expects_agents(self.seen_at),
        }
    }

    /// Whether an agent may be about to reconnect.
    pub(crate) fn expects_agents(&self, now: Now) -> bool {
        now.mono.since(self.leader.disconnected_at) < RECONNECT_GRACE
    }
}

impl super::View {
    /// Computes the changes that an update would make.
    ///
    /// # Errors
    ///
    /// Returns the rejection of an update to a per-host configuration.
    pub fn update_diff(&self, tables: &Tables, request: &UpdateRequest) -> Result<Diff, Reply> {
        updates::update_diff(tables, &self.connections(), request)
    }

    pub(crate) fn connections(&self) -> Connections {
        let connections = self.forecast.as_ref().map(Forecast::connections);
        connections.unwrap_or_default()
    }
}

impl Forecast {
    /// Replaces the tables of the snapshot.
    #[must_use]
    pub fn with_tables(mut self, tables: &Tables) -> Self {
        self.tables.clone_from(tables);
        self
    }

    /// Returns the default time zone of new cron jobs.
    pub fn cron_zone(&self) -> &str {
        &self.options.cron_zone
    }

    /// Whether a pending task will be placed without intervention: after a failover or an agent restart, once other
    /// tasks have stopped, or by preemption.
    pub fn will_place(&self, task: &ScheduledTask) -> bool {
        // The task shares data that is on another host, or that no task is creating.
        if crate::data::check_shared(&self.tables, &task.config, task.instance).is_err()
            && !crate::data::awaits_shared(&self.tables, &task.config, task.instance)
        {
            return false;
        }
        let config = &*task.config;
        let demand = Demand::new(config, self.options.executor_overhead);
        let limits = self.lasting_limits(config);
        let pin = self.tables.pin_of(task);
        // A replacement usually fits where the previous task runs, and on a full cluster only there.
        let own = task.agent.as_ref().and_then(|it| self.hosts.get(it));
        for host in own.into_iter().chain(self.hosts.values()) {
            if !self.is_expected(host) {
                continue;
            }
            // The task's data is on another host.
            if let Some(pin) = pin
                && !crate::data::matches_pin(host, pin)
            {
                continue;
            }
            if let Some(conflict) = fixed_ports::conflict(&self.tables, &host.agent, config)
                && !conflict.holder.status.is_stopping()
            {
                continue;
            }
            let capacity = || self.eventual_capacity(host, config, self.preempts());
            if evaluate(&demand, &host.candidate(), limits.as_ref(), capacity).is_none() {
                return true;
            }
        }
        self.expects_unseen_hosts()
    }

    /// Returns the paths at which new data directories would start with the files of `task` in an update to `next`.
    pub fn seeded_paths<'c>(
        &self,
        task: &ScheduledTask,
        next: &'c TaskConfig,
    ) -> Vec<&'c aurora_model::DataLink> {
        match task.agent.as_ref().and_then(|it| self.hosts.get(it)) {
            Some(host) => crate::data::seed::paths_to_seed(&self.tables, task, host, next),
            None => Vec::new(),
        }
    }

    /// Whether a host is connected or may be about to reconnect.
    fn is_expected(&self, host: &AgentHost) -> bool {
        host.connected || self.expects_agents
    }

    /// Whether hosts of unknown size may be about to connect, as after a failover. Any task might fit on them.
    fn expects_unseen_hosts(&self) -> bool {
        self.expects_agents && self.has_unseen_hosts()
    }

    /// Whether preemption is enabled.
    pub(super) fn preempts(&self) -> bool {
        self.options.preemption_initial_delay.is_some()
    }

    /// Whether a pending task will be placed if `other` is stopped.
    pub(crate) fn will_place_without(&self, task: &ScheduledTask, other: &ScheduledTask) -> bool {
        let mut without = self.clone();
        let task_id = other.id.clone();
        let removed = without.tables.apply(&Op::RemoveTask { task: task_id });
        // Stopping a task cannot be undone, so only hosts that are connected count.
        without.expects_agents = false;
        removed.is_ok() && without.will_place(task)
    }

    /// Whether `count` more tasks will fit without preemption. They must have neither data nor fixed ports.
    pub fn has_room(&self, config: &TaskConfig, count: u32) -> bool {
        self.room(config, count, |_| u64::MAX) == count
    }

    /// Returns how many replacements of a switch fit beside the job's tasks, up to `wanted`. Unlike
    /// [`Self::has_room`], it considers the measured memory, and the quota of a role that has `used` so much.
    pub fn switch_room(&self, config: &TaskConfig, wanted: u32, used: &Consumption) -> u32 {
        let by_memory = |agent: &AgentId| self.memory.room(&self.tables, agent, &config.job);
        let on_hosts = self.room(config, wanted, by_memory);
        let quota = self.tables.quota(config.job.role()).unwrap_or_default();
        let is_allowed = |count: &u32| quota::check_addition(quota, used, config, *count).is_ok();
        (1..=on_hosts).rev().find(is_allowed).unwrap_or(0)
    }

    /// Returns how many more tasks will fit, up to `wanted` in total and `most` on each host.
    fn room(&self, config: &TaskConfig, wanted: u32, most: impl Fn(&AgentId) -> u64) -> u32 {
        let demand = Demand::new(config, self.options.executor_overhead);
        let mut limits = self.lasting_limits(config);
        let mut count = 0;
        for agent_host in self.hosts.values().filter(|it| self.is_expected(it)) {
            let host = agent_host.candidate();
            let mut free = self.eventual_capacity(agent_host, config, false);
            for _ in 0..most(&agent_host.agent) {
                if count == wanted || evaluate(&demand, &host, limits.as_ref(), || free).is_some() {
                    break;
                }
                count += 1;
                free = free.minus(demand.need);
                if let Some(limits) = &mut limits {
                    limits.add(&agent_host.attributes);
                }
            }
            if count == wanted {
                return count;
            }
        }
        if self.expects_unseen_hosts() {
            return wanted;
        }
        count
    }

    pub(super) fn connections(&self) -> Connections {
        Connections {
            hosts: self.hosts.clone(),
            expects_agents: self.expects_agents,
            ..Connections::default()
        }
    }

    /// Runs a command on a copy of `tables` and returns its reply. Nothing is stored.
    pub fn dry_run(&self, now: Now, tables: &Tables, command: &Command) -> Reply {
        self.simulate(now, tables, command).0
    }

    /// The configurations that a command would start, schedule or update to. Empty if it would be rejected.
    pub fn submitted_configs(
        &self,
        now: Now,
        tables: &Tables,
        command: &Command,
    ) -> Vec<Arc<TaskConfig>> {
        let (reply, ops, _) = self.simulate(now, tables, command);
        if reply.code != ReplyCode::Ok {
            return Vec::new();
        }
        let mut configs: Vec<_> = expose::submitted_configs(&ops).cloned().collect();
        configs.dedup();
        configs
    }

    /// Like [`Self::dry_run`], and also returns the tables that the command would leave if it succeeds.
    pub fn outcome(&self, now: Now, tables: &Tables, command: &Command) -> (Reply, Tables) {
        let (reply, _, tables) = self.simulate(now, tables, command);
        (reply, tables)
    }

    fn simulate(&self, now: Now, tables: &Tables, command: &Command) -> (Reply, Vec<Op>, Tables) {
        let mut engine = Engine::new(EngineOptions::clone(&self.options), Rng::from_seed(0));
        engine.set_level(tables.level());
        engine.context.connections = self.connections();
        engine.context.drain_holds = self.drain_holds.clone();
        let mut step = Step::new(now, &mut engine.context, tables);
        let reply = commands::run_at_level(&mut step, command);
        (reply, step.ops, step.tables)
    }

    /// Whether a host has not connected to this leader yet, so that nothing is known about its resources.
    pub(super) fn has_unseen_hosts(&self) -> bool {
        let mut hosts = self.tables.hosts();
        self.hosts.is_empty() || hosts.any(|host| !self.hosts.contains_key(&host.agent))
    }

    /// Counts the job's limits without its stopping tasks.
    pub(super) fn lasting_limits(&self, config: &TaskConfig) -> Option<Limits> {
        let mut limits = Limits::of(config)?;
        let tasks = self.tables.active_tasks_of_job(&config.job);
        let tasks = tasks.chain(self.tables.secondary_tasks(&config.job));
        let staying = tasks.filter(|task| task.status.is_assigned() && !task.status.is_stopping());
        for host in staying.filter_map(|task| self.tables.host(task.host.as_ref()?)) {
            limits.add(&host.attributes);
        }
        Some(limits)
    }

    /// Returns the resources that a host will have for a task once stopping tasks and eligible victims have exited.
    pub(super) fn eventual_capacity(
        &self,
        agent_host: &AgentHost,
        config: &TaskConfig,
        preempts: bool,
    ) -> Resources {
        let victims = VictimFilter {
            waiting: config,
            tiers: &self.options.tiers,
        };
        let (holds, tables) = (&self.holds, &self.tables);
        let held = holds.held_by_others(tables, &agent_host.agent, &config.job);
        let leaves = |task: &ScheduledTask| {
            let exits =
                task.status.is_stopping() || (preempts && victims.can_preempt(&task.config));
            if !exits {
                return false;
            }
            // A job may use its own holds.
            if *task.job() == config.job {
                return true;
            }
            // A restarting database, for example, keeps its room for its next task.
            if task.status.is_stopping() && holds.will_keep(tables, task) {
                return false;
            }
            !holds.covers(tables, task)
        };
        self.capacity_without(agent_host, config, leaves)
            .minus(held)
    }

    /// Returns the resources that a host will have for a task once the tasks that `leaves` selects have exited.
    pub(super) fn capacity_without(
        &self,
        agent_host: &AgentHost,
        config: &TaskConfig,
        leaves: impl Fn(&ScheduledTask) -> bool,
    ) -> Resources {
        let options = &*self.options;
        let is_revocable = is_revocable(config, options);
        let (agent, revocable) = (&agent_host.agent, &self.revocable);
        let mut capacity = revocable.free_for(&self.tables, agent_host, is_revocable, options);
        for task in self.tables.tasks_on_agent(agent).filter(|it| leaves(it)) {
            capacity = capacity.plus(revocable.freed(agent, &task.config, is_revocable, options));
        }
        capacity
    }
}
