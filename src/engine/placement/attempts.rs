//! Task placement attempts.

use super::affinity::{Affinity, Reserved};
use super::capacity::{is_revocable, needs};
use super::fixed_ports;
use super::holds::Holds;
use super::launches::Launches;
use super::memory::MeasuredMemory;
use super::pending::Group;
use super::preempt::Preemption;
use super::revocable::Revocable;
use super::spread::Spread;
use crate::Engine;
use crate::hosts::drain_guard::follows_drain;
use crate::hosts::failing::FailingAgents;
use crate::hosts::strays::Strays;
use crate::jobs::builds::Builds;
use crate::options::EngineOptions;
use crate::step::{Step, StepResult};
use crate::timers::Timer;
use crate::updates::is_switching;
use aurora_base::clock::{Instant, Now};
use aurora_domain::placement::{
    AgentHost, Demand, HostIndex, Limits, NearestFit, Scan, Search, assign_ports,
};
use aurora_model::{InstanceKey, NamedPorts, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_storage::Tables;
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

/// Interval after which a group rescans all hosts, so that its pending reasons stay current.
const RESCAN_INTERVAL: Duration = Duration::from_secs(600);

/// The host search of a group. It resumes where the group's last attempt stopped.
struct GroupSearch<'a> {
    group: u64,
    demand: Demand<'a>,
    is_revocable: bool,
    limits: Option<Limits>,
    spread: Spread<'a>,
    scan: Scan,
    /// Time of the last full scan.
    scanned: Instant,
    nearest: NearestFit,
    /// The host index's change number when preemption last found no capacity.
    searched: Option<u64>,
}

impl<'a> GroupSearch<'a> {
    fn resume(
        now: Now,
        id: u64,
        group: &Group,
        config: &'a TaskConfig,
        limits: Option<Limits>,
        options: &EngineOptions,
    ) -> Self {
        let mut search = Self {
            group: id,
            demand: Demand {
                config,
                need: needs(config, options.executor_overhead),
            },
            is_revocable: is_revocable(config, options),
            limits,
            spread: Spread::new(&config.job, group.tasks.len()),
            scan: Scan {
                seen: group.seen,
                rejected: group.rejected,
                ..Scan::default()
            },
            scanned: group.scanned,
            nearest: group.nearest.clone(),
            searched: group.searched,
        };
        if now.mono.since(search.scanned) >= RESCAN_INTERVAL {
            (search.scan.seen, search.scan.rejected) = (0, 0);
            (search.scanned, search.nearest) = (now.mono, NearestFit::default());
        }
        if let (Some(limits), Some(before)) = (&search.limits, &group.limits)
            && limits.is_below(before)
        {
            (search.scan.seen, search.scan.rejected) = (0, 0);
            search.searched = None;
        }
        search
    }

    fn record_placement(&mut self, agent_host: &AgentHost) {
        if let Some(limits) = &mut self.limits {
            limits.add(&agent_host.attributes);
        }
        self.spread.add(&agent_host.agent);
    }
}

/// The result of a host search for one task.
enum Placement<'e> {
    /// The task fits on this host.
    Host(&'e AgentHost),
    /// The task must wait for its reserved host.
    Later,
    /// No host fits this task or any identical one.
    Nowhere,
}

/// The engine state that placement depends on.
struct PlacementContext<'e> {
    now: Now,
    options: &'e EngineOptions,
    hosts: &'e HostIndex,
    affinity: &'e Affinity,
    builds: &'e Builds,
    failing: &'e FailingAgents,
    launches: &'e Launches,
    strays: &'e Strays,
    holds: &'e Holds,
    memory: &'e MeasuredMemory,
    preemption: &'e Preemption,
    revocable: &'e Revocable,
}

impl<'e> PlacementContext<'e> {
    fn find(
        &self,
        search: &mut GroupSearch<'_>,
        task: &ScheduledTask,
        tables: &Tables,
    ) -> Placement<'e> {
        let (demand, limits) = (&search.demand, search.limits.as_ref());
        let left = |agent_host: &AgentHost| self.revocable.left(tables, agent_host, self.options);
        let rank = |agent_host: &AgentHost| {
            let left = left(agent_host);
            (left.own, left.revocable)
        };
        let is_revocable = search.is_revocable;
        let free = |agent_host: &AgentHost| {
            let held = self
                .strays
                .held(&agent_host.agent, self.options.executor_overhead);
            let left = left(agent_host).seen_by(is_revocable, self.options.revocable);
            let reserved = self.holds.held(tables, &agent_host.agent, demand.config);
            left.minus(held).minus(reserved)
        };
        let is_extra = task.is_secondary && is_switching(tables, task.job());
        let is_closed = |agent_host: &AgentHost| {
            let config = demand.config;
            if is_extra && self.memory.room(tables, &agent_host.agent, &config.job) == 0 {
                return true;
            }
            self.failing.is_closed(&agent_host.agent, config, self.now)
                || self.launches.busy.contains(&agent_host.agent)
                || self.strays.blocks(&agent_host.agent, &config.job)
                || fixed_ports::holder(tables, &agent_host.agent, config).is_some()
                || config
                    .runtime
                    .fixed_ports()
                    .any(|port| self.strays.has_port(&agent_host.agent, port))
        };
        match self.affinity.check(task, self.hosts, demand, limits, free) {
            Reserved::Fits(agent_host) if !is_closed(agent_host) => {
                return Placement::Host(agent_host);
            }
            Reserved::Waits => return Placement::Later,
            Reserved::Fits(_) | Reserved::Nothing => {}
        }
        let group = search.group;
        // A task starts sooner on a host that has its build, which may even fail on another. A drain has probed hosts.
        let is_selective =
            Cell::new(demand.config.runtime.has_build() || follows_drain(tables, task));
        let query = Search {
            demand: *demand,
            limits,
            free,
            skip: |agent_host: &AgentHost| {
                self.preemption
                    .is_reserved_for_others(&agent_host.agent, group)
                    || self.affinity.is_reserved(&agent_host.agent)
                    || is_closed(agent_host)
                    || is_selective.get() && !self.builds.is_preferred(&agent_host.agent)
            },
            order: &self.options.offer_order,
            rank: &rank,
            instances: &|it| search.spread.instances(tables, &it.agent),
        };
        if is_selective.get() {
            let (mut nearest, mut scan) = (NearestFit::default(), search.scan.clone());
            if let Some(host) = self.hosts.find(&query, &mut nearest, &mut scan) {
                return Placement::Host(host);
            }
            is_selective.set(false);
        }
        let found = self
            .hosts
            .find(&query, &mut search.nearest, &mut search.scan);
        found.map_or(Placement::Nowhere, Placement::Host)
    }
}

impl Engine {
    /// Places the first tasks of a group, up to the per-attempt limit and the available capacity.
    pub(crate) fn attempt(&mut self, now: Now, id: u64) {
        if self.skip_attempt(now, id) {
            return;
        }
        let options = Arc::clone(&self.context.options);
        let Some(group) = self.leader.pending.get(id) else {
            return;
        };
        let config = Arc::clone(&group.config);
        let tasks = group.tasks.values().take(options.max_tasks_per_attempt);
        let tried = tasks.len();
        self.leader.limit_counts.track(&self.head, &config);
        let limits = self.limits_for_unpinned(&config);
        let mut search = GroupSearch::resume(now, id, group, &config, limits, &options);
        let pinned = self.place_pinned(now, group);
        let pinned = pinned.map(|found| found.ok().cloned());
        let builds = Builds::of(&self.head, &config);
        let mut placed: Vec<InstanceKey> = Vec::new();
        let mut step = Step::in_place(now, &mut self.context, &mut self.head);
        for task in tasks {
            let task = step.tables.task(task);
            let task = task.filter(|task| task.status == ScheduleStatus::Pending);
            let Some(task) = task.cloned() else {
                continue;
            };
            let context = PlacementContext {
                now,
                options: &options,
                hosts: &self.leader.hosts,
                affinity: &self.leader.affinity,
                builds: &builds,
                failing: &self.leader.failing,
                launches: &self.leader.launches,
                strays: &self.leader.strays,
                holds: &self.leader.holds,
                memory: &self.leader.memory,
                preemption: &self.leader.preemption,
                revocable: &self.leader.revocable,
            };
            let placement = match &pinned {
                Some(only) => only.as_ref().map_or(Placement::Nowhere, Placement::Host),
                None => context.find(&mut search, &task, &step.tables),
            };
            let agent_host = match placement {
                Placement::Host(agent_host) => agent_host,
                Placement::Later => continue,
                Placement::Nowhere => break,
            };
            let Some(ports) = free_ports(&mut step, &config, agent_host, &self.leader.strays)
            else {
                step.context.count("schedule_attempts_failed", 1);
                break;
            };
            step.assign(&task, &agent_host.agent, &agent_host.host, ports);
            crate::data::issue(&mut step, &task, agent_host);
            search.record_placement(agent_host);
            let agent = agent_host.agent.clone();
            self.leader.hosts.record_placement(&agent);
            if let Some(at) = self.leader.failing.record_placement(&agent, &config, now) {
                self.leader.timers.set(at, Timer::Pause { agent });
            }
            placed.push((config.job.clone(), task.instance));
        }
        let done = step.done();
        self.end_attempt(now, search, tried, &placed, done);
    }

    /// Fails an attempt without a search if every host has vetoed the group and none has improved since, or if a secret
    /// is unavailable. Returns whether the attempt was skipped.
    fn skip_attempt(&mut self, now: Now, id: u64) -> bool {
        let is_stuck = |group: &&Group| {
            group.limits.is_none()
                && group.config.runtime.data.is_empty()
                && now.mono.since(group.scanned) < RESCAN_INTERVAL
                && !self.leader.hosts.has_improved_since(group.rejected)
                && self.leader.affinity.len() == 0
        };
        let must_wait =
            |group: &&Group| is_stuck(group) || self.unavailable_secrets(&group.config).is_some();
        let Some(group) = self.leader.pending.get(id).filter(must_wait) else {
            return false;
        };
        let tried = group
            .tasks
            .len()
            .min(self.context.options.max_tasks_per_attempt);
        self.postpone(now, id, &Scan::default(), tried, 0);
        self.report_pending_to_update(now, id);
        true
    }

    /// Records an attempt in the metrics and schedules the group's next one.
    fn postpone(&mut self, now: Now, id: u64, scan: &Scan, tried: usize, placed: usize) {
        let last = self
            .leader
            .pending
            .get(id)
            .map(|g| g.penalty)
            .unwrap_or_default();
        self.count_attempt(scan, last, tried, placed);
        let options = &self.context.options;
        let penalty = match placed {
            0 => options.schedule_penalty.next(last, &mut self.context.rng),
            _ => options.first_schedule_delay,
        };
        self.leader.pending.postpone(now.mono, id, penalty);
    }

    /// Applies the step of an attempt that covered `tried` tasks, and schedules the group's next attempt.
    fn end_attempt(
        &mut self,
        now: Now,
        search: GroupSearch<'_>,
        tried: usize,
        placed: &[InstanceKey],
        done: StepResult,
    ) {
        let id = search.group;
        self.postpone(now, id, &search.scan, tried, placed.len());
        if let Some(group) = self.leader.pending.get_mut(id) {
            (group.seen, group.rejected) = (search.scan.seen, search.scan.rejected);
            (group.scanned, group.nearest) = (search.scanned, search.nearest);
            (group.limits, group.searched) = (search.limits, search.searched);
        }
        self.apply_step(now, done);
        self.end_reservations(now, placed);
        if placed.is_empty() {
            self.report_pending_to_update(now, id);
        }
    }

    fn count_attempt(&mut self, scan: &Scan, penalty: Duration, tried: usize, placed: usize) {
        self.context.count("schedule_attempts_fired", tried as u64);
        self.context
            .count("schedule_attempts_no_match", (tried - placed) as u64);
        let waited = u64::try_from(penalty.as_millis()).unwrap_or(u64::MAX);
        self.context
            .count("scheduled_task_penalty_ms_total", waited);
        self.context.count("scheduled_task_penalty_events", 1);
        self.context.count("veto_evaluated_offers", scan.evaluated);
        for (kind, met) in &scan.rejections {
            self.context.count(kind.counter(), met.vetoes);
            // The aggregate counters count hosts, not individual vetoes.
            let group = if kind.is_dynamic() {
                "scheduling_veto_dynamic"
            } else {
                "scheduling_veto_static"
            };
            self.context.count(group, met.hosts);
        }
    }
}

/// Assigns free host ports to a task's port names. Returns `None` if there are too few.
pub(crate) fn free_ports(
    step: &mut Step<'_>,
    config: &TaskConfig,
    agent_host: &AgentHost,
    strays: &Strays,
) -> Option<NamedPorts> {
    if config.port_names.is_empty() {
        return Some(NamedPorts::new());
    }
    let load = step.tables.load(&agent_host.agent);
    let taken = |port| {
        load.is_some_and(|load| load.has_port(port)) || strays.has_port(&agent_host.agent, port)
    };
    let rng = &mut step.context.rng;
    let mut ports = assign_ports(&config.port_names, &agent_host.ports, taken, rng)?;
    // In a private network, the agent substitutes the targets.
    for exposed in &config.runtime.expose {
        if let Some(port) = exposed
            .target
            .filter(|_| !config.runtime.has_private_network())
        {
            ports.insert(exposed.name.clone(), port);
        }
    }
    Some(ports)
}
