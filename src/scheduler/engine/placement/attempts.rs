//! Task placement attempts.

use super::capacity::is_revocable;
use super::failed_hosts::FailedHosts;
use super::pending::Group;
use super::room::{Claimant, Room};
use super::spread::{Spread, waits_for_hosts};
use crate::hosts::drain_guard::follows_drain;
use crate::hosts::strays::Strays;
use crate::jobs::builds::Builds;
use crate::options::EngineOptions;
use crate::step::{Step, StepResult};
use crate::timers::Timer;
use crate::updates::is_switching;
use crate::{Engine, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::{
    AgentId, InstanceKey, NamedPorts, Resources, ScheduleStatus, ScheduledTask, TaskConfig,
};
use aurora_policy::placement::{
    AgentHost, Demand, HostIndex, Limits, NearestFit, Scan, Search, VetoKind, assign_ports,
    evaluate,
};
use aurora_storage::Tables;
use std::sync::Arc;
use std::time::Duration;

/// The host search of a group. It resumes where the group's last attempt stopped.
struct GroupSearch<'a> {
    group: u64,
    demand: Demand<'a>,
    is_revocable: bool,
    limits: Option<Limits>,
    spread: Spread<'a>,
    builds: Builds,
    /// Without any, the job's history is not read again for each task.
    has_failed_hosts: bool,
    scan: Scan,
    /// Time of the last full scan.
    scanned: Instant,
    nearest: NearestFit,
    /// The host index's change number when preemption last found no capacity.
    searched: Option<u64>,
    /// Number of tasks that this attempt has placed.
    placed: usize,
    /// The instances among them that have a reservation to release.
    placed_with_reservation: Vec<InstanceKey>,
    /// Whether a task that fits is waiting for a host without an instance of its job.
    waits_for_hosts: bool,
}

impl<'a> GroupSearch<'a> {
    fn resume(
        now: Now,
        id: u64,
        group: &Group,
        config: &'a Arc<TaskConfig>,
        limits: Option<Limits>,
        options: &EngineOptions,
        tables: &Tables,
    ) -> Self {
        let failed = FailedHosts::of(tables, config, &|at| now.wall.since(at));
        let mut search = Self {
            group: id,
            demand: Demand::new(config, options.executor_overhead),
            is_revocable: is_revocable(config, options),
            limits,
            spread: Spread::new(&config.job, group.tasks.len()),
            builds: Builds::of(tables, config),
            has_failed_hosts: !failed.hosts.is_empty(),
            scan: Scan {
                seen: group.seen,
                rejected: group.rejected,
                ..Scan::default()
            },
            scanned: group.scanned,
            nearest: group.nearest.clone(),
            searched: group.searched,
            placed: 0,
            placed_with_reservation: Vec::new(),
            waits_for_hosts: false,
        };
        if now.mono.since(search.scanned) >= timeouts::HOST_RESCAN_INTERVAL {
            (search.scan.seen, search.scan.rejected) = (0, 0);
            (search.scanned, search.nearest) = (now.mono, NearestFit::default());
        }
        // A limit constraint's count has fallen, as when a task leaves a rack.
        // Rescan, since unchanged hosts may now fit.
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
        self.placed += 1;
    }

    /// Finds a host for an unpinned task.
    fn find<'h>(
        &mut self,
        room: &Room<'_>,
        hosts: &'h HostIndex,
        task: &ScheduledTask,
    ) -> Placement<'h> {
        let request = Request {
            room,
            demand: self.demand,
            limits: self.limits.as_ref(),
            is_revocable: self.is_revocable,
            needs_measured_memory: task.is_secondary && is_switching(room.tables, task.job()),
        };
        if let Some(placement) = request.on_reserved_host(hosts, task) {
            return placement;
        }
        let claimant = Claimant::Unpinned { group: self.group };
        let rank = |host: &AgentHost| {
            let left = room.leader.revocable.left(room.tables, host, room.options);
            (left.own, left.revocable)
        };
        let (builds, spread) = (&self.builds, &self.spread);
        let instances = |host: &AgentHost| spread.instances(room.tables, &host.agent);
        let age = |at| room.now.wall.since(at);
        let failed = self
            .has_failed_hosts
            .then(|| FailedHosts::of(room.tables, &task.config, &age));
        let failed = failed.unwrap_or_default();
        // Among hosts with as many instances, one without a failure comes first.
        let load =
            |host: &AgentHost| 2 * instances(host) + usize::from(failed.contains(&host.agent));
        let search =
            |is_skipped: &dyn Fn(&AgentId) -> bool, nearest: &mut NearestFit, scan: &mut Scan| {
                let query = Search {
                    demand: request.demand,
                    limits: request.limits,
                    free: |host: &AgentHost| request.free(host),
                    skip: |host: &AgentHost| {
                        request.is_closed(host, claimant) || is_skipped(&host.agent)
                    },
                    order: &room.options.offer_order,
                    rank: &rank,
                    instances: &load,
                };
                hosts.find(&query, nearest, scan)
            };
        // Uses a copy of the scan state, or the full search would treat the hosts skipped here as rejected.
        let Scan { seen, rejected, .. } = self.scan;
        let search_some = |is_skipped: &dyn Fn(&AgentId) -> bool| {
            let mut scan = Scan {
                seen,
                rejected,
                ..Scan::default()
            };
            search(is_skipped, &mut NearestFit::default(), &mut scan)
        };
        let mut found = None;
        // A task starts sooner on a host that has its build. After a drain, it prefers a host that passed the probe.
        if self.demand.config.runtime.has_build() || follows_drain(room.tables, task) {
            found = search_some(&|agent| !builds.is_preferred(agent));
        }
        let Some(mut host) =
            found.or_else(|| search(&|_| false, &mut self.nearest, &mut self.scan))
        else {
            return Placement::Nowhere;
        };
        // If the job has failed on every suitable host, they take turns.
        let avoided = failed.avoided();
        if let Some(rank) = avoided.iter().position(|it| **it == host.agent) {
            let mut counts = (rank + 1..=avoided.len()).rev();
            let other =
                counts.find_map(|count| search_some(&|agent| avoided[..count].contains(&agent)));
            host = other.unwrap_or(host);
        }
        if instances(host) > 0 && waits_for_hosts(room, task) {
            self.waits_for_hosts = true;
            return Placement::Later;
        }
        Placement::Host(host)
    }
}

/// The result of a host search for one task.
enum Placement<'e> {
    /// The task fits on this host.
    Host(&'e AgentHost),
    /// The task must wait for its reserved host, or for hosts that are about to return.
    Later,
    /// No host fits this task or any identical one.
    Nowhere,
}

/// What one unpinned task asks of a host.
struct Request<'a> {
    room: &'a Room<'a>,
    demand: Demand<'a>,
    limits: Option<&'a Limits>,
    is_revocable: bool,
    /// A switch runs a second set of tasks, which can exhaust a host although their reservations fit.
    needs_measured_memory: bool,
}

impl Request<'_> {
    fn free(&self, host: &AgentHost) -> Resources {
        let Room { leader, tables, .. } = *self.room;
        let held = leader.holds.held(tables, &host.agent, self.demand.config);
        self.room.unused(host, self.is_revocable).minus(held)
    }

    fn is_closed(&self, host: &AgentHost, claimant: Claimant) -> bool {
        let Room { leader, tables, .. } = *self.room;
        let (agent, config) = (&host.agent, self.demand.config);
        if self.room.obstacle(agent, config, claimant).is_some() {
            return true;
        }
        if self.needs_measured_memory && leader.memory.room(tables, agent, &config.job) == 0 {
            return true;
        }
        // A stray of another job may still listen on a port that is free in the tables.
        let mut ports = config.runtime.fixed_ports();
        ports.any(|port| leader.strays.has_port(agent, port))
    }

    /// Tries the host that an update has reserved for the task. Returns `None` if any host may be used.
    fn on_reserved_host<'h>(
        &self,
        hosts: &'h HostIndex,
        task: &ScheduledTask,
    ) -> Option<Placement<'h>> {
        let agent = self.room.leader.reservations.host_of_instance(task)?;
        let host = hosts.get(agent)?;
        if !host.connected {
            return None;
        }
        let free = || self.free(host);
        match evaluate(&self.demand, &host.candidate(), self.limits, free) {
            // Waiting for a drained host would only delay the update.
            Some(rejection) if rejection.kind() == VetoKind::Maintenance => None,
            Some(_) => Some(Placement::Later),
            None if self.is_closed(host, Claimant::Returning) => None,
            None => Some(Placement::Host(host)),
        }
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
        let mut search = GroupSearch::resume(now, id, group, &config, limits, &options, &self.head);
        let pinned = self.place_pinned(now, group);
        let pinned = pinned.map(|found| found.ok().cloned());
        let mut step = Step::in_place(now, &mut self.context, &mut self.head);
        for task in tasks {
            let task = match step.tables.task(task) {
                Some(task) if task.status == ScheduleStatus::Pending => Arc::clone(task),
                _ => continue,
            };
            let room = Room {
                now,
                options: &options,
                leader: &self.leader,
                tables: &step.tables,
            };
            let placement = match &pinned {
                Some(Some(host_of_data)) => Placement::Host(host_of_data),
                // The task waits for its data, or for the host that has it.
                Some(None) => Placement::Nowhere,
                None => search.find(&room, &self.leader.hosts, &task),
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
            crate::data::issue(&mut step, &task);
            search.record_placement(agent_host);
            let agent = agent_host.agent.clone();
            self.leader.hosts.record_placement(&agent);
            if let Some(at) = self.leader.failing.record_placement(&agent, &config, now) {
                self.leader.timers.set(at, Timer::Pause { agent });
            }
            if self.leader.reservations.host_of_instance(&task).is_some() {
                let instance = (config.job.clone(), task.instance);
                search.placed_with_reservation.push(instance);
            }
        }
        let done = step.done();
        self.end_attempt(now, search, tried, done);
    }

    /// Whether every host has vetoed a group, and a search would only repeat those vetoes.
    fn is_stuck(&self, now: Now, group: &Group) -> bool {
        // A limit can be lifted, and data can become available, without a change to any host.
        if group.limits.is_some() || !group.config.runtime.data.is_empty() {
            return false;
        }
        // Searches skip reserved hosts, but one of them may be reserved for a task of this group.
        if self.leader.reservations.count_for_instances() > 0 {
            return false;
        }
        if now.mono.since(group.scanned) >= timeouts::HOST_RESCAN_INTERVAL {
            return false;
        }
        !self.leader.hosts.has_improved_since(group.rejected)
    }

    /// Fails an attempt without a search if the group is stuck or lacks a secret. Returns whether it did.
    fn skip_attempt(&mut self, now: Now, id: u64) -> bool {
        let Some(group) = self.leader.pending.get(id) else {
            return false;
        };
        let must_wait =
            self.is_stuck(now, group) || self.unavailable_secrets(&group.config).is_some();
        if !must_wait {
            return false;
        }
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
        debug_assert!(placed <= tried, "a task is placed at most once");
        let group = self.leader.pending.get(id);
        let last = group.map_or(Duration::ZERO, |it| it.penalty);
        self.count_attempt(scan, last, tried, placed);
        let options = &self.context.options;
        let penalty = match placed {
            0 => options.schedule_penalty.next(last, &mut self.context.rng),
            _ => options.first_schedule_delay,
        };
        self.leader.pending.postpone(now.mono, id, penalty);
    }

    /// Applies the step of an attempt that covered `tried` tasks, and schedules the group's next attempt.
    fn end_attempt(&mut self, now: Now, search: GroupSearch<'_>, tried: usize, done: StepResult) {
        let id = search.group;
        self.postpone(now, id, &search.scan, tried, search.placed);
        if let Some(group) = self.leader.pending.get_mut(id) {
            (group.seen, group.rejected) = (search.scan.seen, search.scan.rejected);
            (group.scanned, group.nearest) = (search.scanned, search.nearest);
            (group.limits, group.searched) = (search.limits, search.searched);
            group.waits_for_hosts = search.waits_for_hosts;
        }
        if search.waits_for_hosts {
            let delay = timeouts::HOST_BOOT_POLL_INTERVAL;
            self.leader.pending.postpone(now.mono, id, delay);
        }
        self.apply_step(now, done);
        self.end_reservations(now, &search.placed_with_reservation);
        if search.placed == 0 {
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
    // In a private network, the task keeps its host ports here, and the agent substitutes the fixed `target` ports.
    if config.runtime.has_private_network() {
        return Some(ports);
    }
    for exposed in &config.runtime.expose {
        if let Some(port) = exposed.target {
            ports.insert(exposed.name.clone(), port);
        }
    }
    Some(ports)
}
