//! Host maintenance and task draining.
//!
//! A drain request is stored exactly as long as its host is DRAINING: the step in which the last task leaves makes the
//! host DRAINED. A task that its SLA policy protects is retried at each poll until the request times out. A job without
//! a policy moves one instance at a time: the next one is drained once the replacement is running. Per-host jobs
//! are drained last. Until the request times out, the [guard](super::drain_guard) keeps tasks that could not move, and
//! a service that deploys side by side [moves in that way](super::drain_overlap).
//!
//! SLA coordinators are queried through effects, with one request in flight per URL, so that a coordinator sees the
//! result of its previous decision before it makes the next.

use super::drain_guard::{DrainGuard, DrainHold};
use super::drain_overlap;
use super::rename::is_former_name;
use crate::command::{SlaDecision, SlaReply, SlaRequest};
use crate::step::{Outgoing, Reason, Step};
use crate::timers::Timer;
use crate::updates::overlap;
use crate::{Engine, StepContext, timeouts};
use aurora_base::clock::Now;
use aurora_base::rng::Rng;
use aurora_base::stats::clean_name;
use aurora_model::{
    Cause, HostAttributes, JobKey, MaintenanceMode, MaintenanceRequest, ScheduleStatus,
    ScheduledTask, SlaPolicy, TaskId,
};
use aurora_policy::maintenance::{awaits_replacement, is_paced, may_drain, remaining_ms};
use aurora_policy::sla::Permit;
use aurora_storage::{Op, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const DRAIN_MESSAGE: &str = "Draining machine for maintenance.";

/// The state of coordinator requests.
#[derive(Debug, Default)]
pub(crate) struct Coordination {
    /// The coordinator URL of each request in flight, by task.
    in_flight: BTreeMap<TaskId, String>,
    /// Tasks for which a request was sent since the last poll.
    round: BTreeSet<TaskId>,
    /// Whether a request had to wait for a busy coordinator.
    starved: bool,
    /// Tasks that had to wait since the last poll. They are retried after every coordinator response, but counted only
    /// once.
    waits: BTreeSet<TaskId>,
    /// Whether [`Timer::DrainPace`] is set.
    is_pacing: bool,
}

impl Coordination {
    /// Sends queries. One for a busy coordinator is retried at the next attempt.
    pub(crate) fn query(&mut self, step: &mut Step<'_>, queries: Vec<SlaRequest>) {
        for query in queries {
            if self.admit(&query, step.context) {
                step.outbox
                    .push(Outgoing::QueryCoordinator(Box::new(query)));
            }
        }
    }

    /// Returns whether the request may be sent now, and if so marks it as in flight.
    fn admit(&mut self, query: &SlaRequest, context: &mut StepContext) -> bool {
        let (task, url) = (&query.task.id, &query.url);
        let most = context.options.coordinators;
        if self.round.contains(task) || self.in_flight.contains_key(task) {
            return false;
        }
        if self.in_flight.len() >= most || self.in_flight.values().any(|busy| busy == url) {
            self.starved = true;
            if self.waits.insert(task.clone()) {
                let (job, instance) = (query.task.job(), query.task.instance);
                let key = format!("{}/{job}/{instance}", context.options.cluster);
                context.count("sla_coordinator_lock_starvation", 1);
                context.count_job(job, format!("sla_coordinator_lock_starvation_{key}"), 1);
            }
            return false;
        }
        context.count("sla_coordinator_attempts", 1);
        self.round.insert(task.clone());
        self.in_flight.insert(task.clone(), url.clone());
        true
    }
}

/// Returns the records of the known hosts among `hosts`.
fn known(tables: &Tables, hosts: &BTreeSet<String>) -> Vec<Arc<HostAttributes>> {
    let known = hosts.iter().filter_map(|host| tables.host(host));
    let current = known.filter(|host| !is_former_name(tables, host));
    current.cloned().collect()
}

fn set_mode(step: &mut Step<'_>, host: &HostAttributes, mode: MaintenanceMode) {
    if mode != MaintenanceMode::Draining {
        remove_request(step, &host.host);
    }
    if host.mode != mode {
        let host = HostAttributes {
            mode,
            ..host.clone()
        };
        step.apply(Op::SetHost(Arc::new(host)));
    }
}

pub(super) fn remove_request(step: &mut Step<'_>, host: &str) {
    if step.tables.maintenance(host).is_some() {
        let tasks = Vec::from_iter(
            step.tables
                .tasks_on_host(host)
                .filter(|it| it.status.is_assigned())
                .cloned(),
        );
        let host = host.to_owned();
        step.apply(Op::RemoveMaintenance { host });
        tasks.iter().for_each(|it| drain_overlap::cancel(step, it));
    }
}

/// Schedules hosts for maintenance. They are then used only if no other host fits.
pub(crate) fn start(step: &mut Step<'_>, hosts: &BTreeSet<String>) {
    let hosts = known(&step.tables, hosts);
    step.context
        .count("thrift_workload_startMaintenance", hosts.len() as u64);
    for host in hosts {
        set_mode(step, &host, MaintenanceMode::Scheduled);
    }
}

/// Returns hosts to service.
pub(crate) fn end(step: &mut Step<'_>, hosts: &BTreeSet<String>) {
    let hosts = known(&step.tables, hosts);
    step.context
        .count("thrift_workload_endMaintenance", hosts.len() as u64);
    for host in hosts {
        set_mode(step, &host, MaintenanceMode::None);
    }
}

/// Drains hosts. Without a timeout, draining starts within this step; otherwise as soon as the step is applied.
pub(crate) fn drain(
    step: &mut Step<'_>,
    hosts: &BTreeSet<String>,
    default_policy: &SlaPolicy,
    timeout_secs: i64,
) {
    let hosts = known(&step.tables, hosts);
    let counter = match timeout_secs {
        ..=0 => "thrift_workload_drainHosts",
        1.. => "thrift_workload_slaDrainHosts",
    };
    step.context.count(counter, hosts.len() as u64);
    for host in hosts {
        if is_empty(&step.tables, &host) {
            set_mode(step, &host, MaintenanceMode::Drained);
            continue;
        }
        set_mode(step, &host, MaintenanceMode::Draining);
        let request = MaintenanceRequest {
            host: host.host.clone(),
            default_policy: default_policy.clone(),
            timeout_secs,
            created: step.now.wall,
        };
        step.apply(Op::SetMaintenance(Arc::new(request)));
        if timeout_secs <= 0 {
            let queries = drain_host(step, &host.host, None).queries;
            debug_assert!(
                queries.is_empty(),
                "a drain without a timeout queries no coordinator"
            );
        }
    }
}

/// Whether no task holds any resources on a host.
fn is_empty(tables: &Tables, host: &HostAttributes) -> bool {
    tables.load(&host.agent).is_none() && !tables.is_host_loaded(&host.host)
}

/// Marks a draining host as DRAINED once its last task has left.
pub(crate) fn left(step: &mut Step<'_>, host: &str) {
    if step.tables.maintenance(host).is_none() {
        return;
    }
    let host = step.tables.host(host).cloned();
    if let Some(host) = host.filter(|host| is_empty(&step.tables, host)) {
        set_mode(step, &host, MaintenanceMode::Drained);
    }
}

/// The reasons why tasks remain on a draining host, other than SLA denials.
#[derive(Default)]
struct Remaining {
    /// Coordinator requests to send.
    queries: Vec<SlaRequest>,
    /// Jobs that are waiting for a replacement, a build or the exit of other tasks.
    waiting: BTreeSet<JobKey>,
}

/// Drains the tasks that may leave a host now.
fn drain_host(step: &mut Step<'_>, host: &str, mut guard: Option<DrainGuard>) -> Remaining {
    use ScheduleStatus::{Assigned, Partitioned, Running, Starting};
    let Some(request) = step.tables.maintenance(host).cloned() else {
        step.context.count("missing_maintenance_request", 1);
        return Remaining::default();
    };
    let stays = |task: &&Arc<ScheduledTask>| {
        matches!(task.status, Assigned | Partitioned | Running | Starting)
    };
    let tasks = step.tables.tasks_on_host(host).filter(stays);
    let mut ids: Vec<TaskId> = tasks.map(|task| task.id.clone()).collect();
    shuffle(&mut ids, &mut step.context.rng);
    let (mut remaining, mut holds) = (Remaining::default(), BTreeMap::new());
    let has_other_tasks = step
        .tables
        .tasks_on_host(host)
        .any(|task| task.status.is_assigned() && !task.config.runtime.is_per_host);
    for id in ids {
        let Some(task) = step.tables.task(&id).filter(stays).cloned() else {
            continue;
        };
        let job = task.job();
        // The other tasks may use a per-host service, such as a log shipper, until they have exited.
        if task.config.runtime.is_per_host && has_other_tasks {
            remaining.waiting.insert(job.clone());
            continue;
        }
        if guard.as_ref().is_some_and(|it| it.end_watch(step, &task)) {
            evict(step, &task, None);
            remaining.waiting.insert(job.clone());
            continue;
        }
        let is_moving = drain_overlap::replacement(&step.tables, job, task.instance).is_some();
        if task.status == Running && !is_moving && remaining.waiting.contains(job) {
            continue;
        }
        if let Some(hold) = guard.as_ref().and_then(|it| it.hold(step, &task)) {
            holds.insert(job.clone(), hold);
            remaining.waiting.insert(job.clone());
            continue;
        }
        let age = |at| step.age(at);
        let all = || step.tables.tasks_of_job(job).map(|task| &**task);
        if !is_moving
            && is_paced(&request, &task, &age)
            && awaits_replacement(&request, &task, all(), &age)
        {
            remaining.waiting.insert(job.clone());
            continue;
        }
        let active = step.tables.active_tasks_of_job(job).map(|task| &**task);
        match may_drain(&step.context.options.sla, &request, &task, active, &age) {
            Permit::Denied => {}
            Permit::Granted => {
                if !evict(step, &task, guard.as_ref()) {
                    holds.insert(job.clone(), DrainHold::Replacement);
                    remaining.waiting.insert(job.clone());
                }
                if let Some(guard) = &mut guard {
                    guard.record_drain(&step.tables, &task);
                }
            }
            Permit::Coordinator { url, status_key } => remaining.queries.push(SlaRequest {
                countdown_ms: Some(remaining_ms(&request, &|at| step.age(at))),
                task,
                url,
                status_key,
            }),
        }
    }
    step.context.drain_holds.set(host, holds);
    remaining
}

/// Stops a task and returns true, or starts its replacement beside it.
fn evict(step: &mut Step<'_>, task: &ScheduledTask, guard: Option<&DrainGuard>) -> bool {
    if guard.is_some_and(|it| it.starts_beside(step, task))
        && overlap::start_beside(step, task, &task.config, Cause::Drain)
    {
        return false;
    }
    // A DRAINING task would get another replacement.
    let to = if drain_overlap::hand_over(step, task) {
        ScheduleStatus::Killing
    } else {
        ScheduleStatus::Draining
    };
    step.transition(&task.id, to, Reason::new(Cause::Drain, DRAIN_MESSAGE));
    true
}

fn shuffle<T>(all: &mut [T], rng: &mut Rng) {
    for i in (1..all.len()).rev() {
        all.swap(i, rng.index(i + 1));
    }
}

impl Engine {
    /// Retries all unfinished drains.
    pub(crate) fn poll_maintenance(&mut self, now: Now) {
        let interval = self.context.options.maintenance_interval;
        self.leader
            .timers
            .set(now.mono + interval, Timer::Maintenance);
        self.leader.coordination.round.clear();
        self.leader.coordination.waits.clear();
        self.drain_all(now);
    }

    /// Continues drains that are waiting for a replacement.
    pub(crate) fn pace_drains(&mut self, now: Now) {
        self.leader.coordination.is_pacing = false;
        self.drain_all(now);
    }

    fn drain_all(&mut self, now: Now) {
        let requests = self.head.maintenance_requests();
        let hosts: Vec<String> = requests.map(|request| request.host.clone()).collect();
        for host in hosts {
            self.drain_one(now, &host);
        }
    }

    /// Drains the tasks that may leave a host, and queries coordinators where required.
    pub(crate) fn drain_one(&mut self, now: Now, host: &str) {
        self.context.connections = self.connections(now);
        let guard = self.drain_guard(now);
        let mut step = Step::new(now, &mut self.context, &self.head);
        left(&mut step, host);
        if step.tables.maintenance(host).is_some() {
            let remaining = drain_host(&mut step, host, guard);
            if !remaining.waiting.is_empty() && !self.leader.coordination.is_pacing {
                self.leader.coordination.is_pacing = true;
                self.leader
                    .timers
                    .set(now.mono + timeouts::DRAIN_PACE_INTERVAL, Timer::DrainPace);
            }
            self.leader.coordination.query(&mut step, remaining.queries);
        }
        let done = step.done();
        self.apply_step(now, done);
    }

    /// Handles an SLA coordinator's response, or the failure of the request.
    pub fn handle_sla_reply(&mut self, now: Now, reply: &SlaReply) {
        if !self.is_leading() {
            return;
        }
        let in_flight = &mut self.leader.coordination.in_flight;
        if in_flight.remove(&reply.task).is_none() {
            return;
        }
        let counter = match reply.decision {
            SlaDecision::Granted => "sla_coordinator_success",
            SlaDecision::Denied => "sla_coordinator_denied",
            SlaDecision::Malformed => "sla_coordinator_user_errors",
            SlaDecision::Unreachable => "sla_coordinator_errors",
        };
        self.context.count(counter, 1);
        if let SlaDecision::Malformed | SlaDecision::Unreachable = reply.decision
            && let Some(task) = self.head.task(&reply.task)
        {
            let (cluster, job) = (&self.context.options.cluster, task.job());
            let name = clean_name(&format!("{counter}_{cluster}/{job}/{}", task.instance));
            self.context.count_job(job, name, 1);
        }
        if reply.decision == SlaDecision::Granted {
            self.handle_sla_grant(now, &reply.task);
        }
        if std::mem::take(&mut self.leader.coordination.starved) {
            self.drain_all(now);
        }
    }

    fn handle_sla_grant(&mut self, now: Now, id: &TaskId) {
        let Some(task) = self.head.task(id).cloned() else {
            return;
        };
        // The host may be back in service by now.
        let Some(host) = task
            .host
            .as_ref()
            .filter(|it| self.head.maintenance(it).is_some())
        else {
            return self.leader.updates.grant(&task);
        };
        // Check again that the task can start elsewhere: other hosts may have filled up since the SLA request.
        let (guard, mut is_moving) = (self.drain_guard(now), false);
        self.context.connections = self.connections(now);
        self.run_step(now, |step| {
            if guard
                .as_ref()
                .is_none_or(|it| it.hold(step, &task).is_none())
            {
                is_moving = !evict(step, &task, guard.as_ref());
            }
        });
        if is_moving {
            let host = host.to_string();
            self.leader.timers.set(now.mono, Timer::Drain { host });
        }
    }

    /// Returns the time left for each task on a draining host, by metric name.
    pub(crate) fn maintenance_countdowns(&self) -> Vec<(String, i64)> {
        let mut all = Vec::new();
        for request in self.committed.maintenance_requests() {
            let ms = remaining_ms(request, &|at| self.context.ages.of(self.seen_at, at));
            let tasks = self.committed.tasks_on_host(&request.host);
            for task in tasks.filter(|task| task.status.is_assigned()) {
                let (job, instance) = (task.job(), task.instance);
                all.push((format!("maintenance_countdown_ms_{job}/{instance}"), ms));
            }
        }
        all
    }
}
