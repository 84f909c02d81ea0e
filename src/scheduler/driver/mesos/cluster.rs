//! The driver's state machine for hosts, which handles every event and command. Sans-IO.
//!
//! Mesos offers free resources, while the scheduler needs each host's total. This module therefore tracks the tasks and
//! their resources. The total is the sum of the current offers, the remainder of an accepted offer that will be offered
//! again, and the resources held by tasks.
//!
//! A launch waits here until its host has an offer. All waiting launches are then started with one call.

use super::events::{AttributeValue, Event, InverseOffer, Offer, Status};
use super::shares::Shares;
use super::task_info::{Launch, TaskInfoError, TaskInfos};
use aurora_base::clock::{self, Instant, Timestamp};
use aurora_base::rng::Rng;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, AgentState, Attribute, Capabilities, MilliCpus,
    ObserverPort, PortRange, Ports, Resources, TaskId, TaskReport, TaskState,
};
use aurora_protocol::driver::{AgentOffer, DriverCommand, DriverEvent, KnownTask, KnownWork};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::timeouts;

/// A Mesos agent never changes its ID, so it has a single session.
const SESSION: AgentSession = AgentSession(0);
/// The attribute with which operators set a non-default observer port.
const OBSERVER_PORT: &str = "observer_port";
/// The master's message for a task whose agent is unknown to it.
const UNKNOWN: &str = "Reconciliation: Task is unknown";
/// The error of an agent with default isolation for a task with an image.
const NO_VOLUMES: &str = "Volumes in ContainerInfo is not supported";
/// Maximum number of tasks in one reconciliation request.
const RECONCILE_BATCH_MAX: usize = 1_000;

/// The offer handling policy.
#[derive(Clone, Debug)]
pub struct OfferRules {
    /// The minimum and maximum time that an unused offer is held. `None` holds it indefinitely.
    pub hold: Option<(Duration, Duration)>,
    /// How long the master withholds a declined offer.
    pub filter: Duration,
}

/// An outstanding offer.
#[derive(Debug)]
struct HeldOffer {
    id: String,
    until: Instant,
}

#[derive(Debug, Default)]
struct Agent {
    host: String,
    attributes: Vec<Attribute>,
    offers: Vec<HeldOffer>,
    shares: Shares,
    /// The remainder of an accepted offer, until it is offered again.
    rest: Option<(Shares, Instant)>,
    /// The non-revocable and revocable resources held by tasks.
    held: [Resources; 2],
    ports: BTreeSet<u16>,
    waiting: VecDeque<(Launch, Instant)>,
    /// The start of the host's scheduled maintenance.
    unavailable: Option<Timestamp>,
    announced: Option<AgentOffer>,
}

/// Pending output, in processing order: calls to the master, then events for the scheduler.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) calls: VecDeque<Value>,
    pub(super) events: VecDeque<DriverEvent>,
}

/// The hosts of a Mesos cluster during one term.
#[derive(Debug)]
pub(super) struct Cluster {
    infos: TaskInfos,
    rules: OfferRules,
    /// The executor overhead that the scheduler adds to each task.
    overhead: Resources,
    rng: Rng,
    agents: BTreeMap<AgentId, Agent>,
    /// The agent of each offer.
    offers: BTreeMap<String, AgentId>,
    tasks: BTreeMap<TaskId, KnownTask>,
    /// Status updates that the scheduler has not stored yet.
    unacknowledged: BTreeMap<(TaskId, u64), String>,
    sequence: u64,
    /// Agents whose offers or launches have changed.
    changed: BTreeSet<AgentId>,
    /// Tasks that the master has not reported yet, and the time of the next reconciliation request.
    unreconciled: BTreeSet<TaskId>,
    next_reconcile: (Instant, Duration),
    needs_implicit_reconcile: bool,
    /// The time by which all live agents should have registered with the master.
    complete_at: Instant,
    ticked: Instant,
    pub(super) outbox: Outbox,
}

impl Cluster {
    pub(super) fn new(
        infos: TaskInfos,
        rules: OfferRules,
        overhead: Resources,
        known: KnownWork,
    ) -> Self {
        let mut new = Self {
            infos,
            rules,
            overhead,
            rng: Rng::from_os(),
            agents: BTreeMap::new(),
            offers: BTreeMap::new(),
            tasks: BTreeMap::new(),
            unacknowledged: BTreeMap::new(),
            // Derived from the clock, so that it increases across terms.
            sequence: u64::try_from(clock::wall().as_ms()).unwrap_or(0) << 8,
            changed: BTreeSet::new(),
            unreconciled: BTreeSet::new(),
            next_reconcile: (Instant::NEVER, Duration::ZERO),
            needs_implicit_reconcile: false,
            complete_at: Instant::ZERO,
            ticked: Instant::ZERO,
            outbox: Outbox::default(),
        };
        for host in known.hosts {
            let agent = new.agents.entry(host.agent).or_default();
            (agent.host, agent.attributes) = (host.host, host.attributes);
        }
        for task in known.tasks {
            // The host is assumed to be up until the master reports otherwise, because full hosts are in no offer.
            new.changed.insert(task.agent.clone());
            new.hold(task);
        }
        new
    }

    fn hold(&mut self, task: KnownTask) {
        if self.tasks.contains_key(&task.task) {
            return;
        }
        let at = self.agents.entry(task.agent.clone()).or_default();
        let needs = task.needs;
        at.held = [at.held[0].plus(needs[0]), at.held[1].plus(needs[1])];
        at.ports.extend(&task.ports);
        self.tasks.insert(task.task.clone(), task);
    }

    /// Releases a task's resources. The scheduler receives the smaller total before the terminal status; otherwise it
    /// could assign resources that the master has not offered again.
    fn free(&mut self, task: &TaskId) {
        self.unreconciled.remove(task);
        let Some(held) = self.tasks.remove(task) else {
            return;
        };
        if let Some(at) = self.agents.get_mut(&held.agent) {
            let needs = held.needs;
            at.held = [at.held[0].minus(needs[0]), at.held[1].minus(needs[1])];
            at.ports.retain(|port| !held.ports.contains(port));
            self.announce(&held.agent);
        }
    }

    /// Reports a host's total resources to the scheduler, if they have changed.
    fn announce(&mut self, id: &AgentId) {
        let Some(agent) = self.agents.get_mut(id) else {
            return;
        };
        // A host that has not been in an offer and runs no task is still unknown.
        if agent.host.is_empty() {
            return;
        }
        let offer = agent.offer(id);
        if agent.announced.as_ref() != Some(&offer) {
            agent.announced = Some(offer.clone());
            self.emit(DriverEvent::AgentOffers(offer));
        }
    }

    /// Handles a new subscription. Earlier offers are invalid, and tasks may have terminated in the meantime.
    pub(super) fn subscribed(&mut self, now: Instant) {
        self.disconnected();
        self.unreconciled = self.tasks.keys().cloned().collect();
        self.next_reconcile = (now, Duration::ZERO);
        self.complete_at = now + timeouts::AGENT_REREGISTRATION;
    }

    pub(super) fn disconnected(&mut self) {
        self.next_reconcile.0 = Instant::NEVER;
        self.outbox.calls.clear();
        self.offers.clear();
        for (id, agent) in &mut self.agents {
            if !agent.offers.is_empty() || agent.rest.is_some() {
                agent.drop_offers();
                self.changed.insert(id.clone());
            }
        }
    }

    pub(super) fn command(&mut self, now: Instant, command: DriverCommand) {
        match command {
            DriverCommand::Acknowledge { agent, reports } => {
                for report in reports {
                    if let Some(uuid) = self.unacknowledged.remove(&report) {
                        self.acknowledge(&agent, &report.0, &uuid);
                    }
                }
            }
            // Jobs with data are rejected on Mesos.
            DriverCommand::Data { .. } => {}
            DriverCommand::Kill { agent, task } => self.kill(&agent, &task),
            DriverCommand::Launch {
                agent, order, task, ..
            } => {
                let waiting = &mut self.agents.entry(agent.clone()).or_default().waiting;
                waiting.push_back((Launch { order, task }, now + timeouts::LAUNCH_OFFER));
                self.changed.insert(agent);
            }
            DriverCommand::Reconcile { tasks, .. } if tasks.is_empty() => {
                self.needs_implicit_reconcile = true
            }
            DriverCommand::Reconcile { agent, tasks } => {
                // Launches that are waiting for an offer have not reached the master.
                let waiting = self.agents.get(&agent).map(|agent| &agent.waiting);
                let waits = |task: &TaskId| {
                    let mut all = waiting.into_iter().flatten();
                    all.any(|(launch, _)| launch.order.task == *task)
                };
                let requested = tasks.into_iter().filter(|task| !waits(task));
                let requested: Vec<_> = requested.map(|task| (task, agent.clone())).collect();
                self.reconcile(&requested);
            }
        }
    }

    fn call(&mut self, call: Value) {
        self.outbox.calls.push_back(call);
    }

    fn emit(&mut self, event: DriverEvent) {
        self.outbox.events.push_back(event);
    }

    fn acknowledge(&mut self, agent: &AgentId, task: &TaskId, uuid: &str) {
        self.call(json!({"type": "ACKNOWLEDGE", "acknowledge": {
            "agent_id": {"value": agent.as_str()},
            "task_id": {"value": task.as_str()},
            "uuid": uuid,
        }}));
    }

    /// Requests reconciliation of tasks. Each includes its agent, which the master echoes if it does not know the task.
    fn reconcile(&mut self, tasks: &[(TaskId, AgentId)]) {
        for some in tasks.chunks(RECONCILE_BATCH_MAX) {
            let task = |(task, agent): &(TaskId, AgentId)| {
                json!({
                    "task_id": {"value": task.as_str()},
                    "agent_id": {"value": agent.as_str()},
                })
            };
            let requested: Vec<Value> = some.iter().map(task).collect();
            self.call(json!({"type": "RECONCILE", "reconcile": {"tasks": requested}}));
        }
    }

    fn kill(&mut self, agent: &AgentId, task: &TaskId) {
        let waiting = self.agents.get_mut(agent).map(|agent| &mut agent.waiting);
        if let Some(waiting) = waiting
            && let Some(at) = waiting
                .iter()
                .position(|(launch, _)| launch.order.task == *task)
        {
            waiting.remove(at);
            return self.report(agent, task, TaskState::Killed, None, None);
        }
        self.call(json!({"type": "KILL", "kill": {
            "task_id": {"value": task.as_str()},
            "agent_id": {"value": agent.as_str()},
        }}));
    }

    fn report(
        &mut self,
        agent: &AgentId,
        task: &TaskId,
        state: TaskState,
        message: Option<String>,
        status: Option<&Status>,
    ) {
        self.sequence += 1;
        let at = status.and_then(|it| it.timestamp);
        let ms = at.map(|seconds| (seconds * 1_000.0) as i64);
        let at = ms.map_or_else(clock::wall, Timestamp);
        let report = TaskReport {
            message,
            exit: status.and_then(Status::exit),
            failed_process: status.and_then(Status::failed_process),
            ..TaskReport::new(task.clone(), self.sequence, state, at)
        };
        let agent = agent.clone();
        self.emit(DriverEvent::Status { agent, report });
    }

    pub(super) fn event(&mut self, now: Instant, event: Event) {
        match event.kind.as_str() {
            "OFFERS" => {
                for offer in event.offers.offers {
                    self.offered(now, offer);
                }
            }
            "RESCIND" => {
                let offer = event.rescind.offer_id.value;
                if let Some(agent) = self.offers.remove(&offer) {
                    self.rescinded(&agent, &offer);
                }
            }
            "UPDATE" if self.is_premature(now, &event.update.status) => {
                let task = TaskId::new(&event.update.status.task_id.value);
                self.unreconciled.insert(task);
                self.next_reconcile.0 = self.next_reconcile.0.min(now + self.next_reconcile.1);
            }
            "UPDATE" => self.updated(event.update.status),
            "FAILURE" if event.failure.executor_id.is_none() => {
                if let Some(agent) = event.failure.agent_id {
                    self.lost(&AgentId::new(&agent.value));
                }
            }
            "INVERSE_OFFERS" => self.unavailable(event.inverse_offers.inverse_offers),
            _ => {}
        }
    }

    fn offered(&mut self, now: Instant, offer: Offer) {
        let id = AgentId::new(&offer.agent_id.value);
        let agent = self.agents.entry(id.clone()).or_default();
        agent.host = offer.hostname;
        agent.attributes = attributes(offer.attributes);
        agent.shares.add(&offer.resources);
        agent.rest = None;
        let until = match self.rules.hold {
            Some((least, most)) => now + self.rng.duration(least, most),
            None => Instant::NEVER,
        };
        self.offers.insert(offer.id.value.clone(), id.clone());
        agent.offers.push(HeldOffer {
            id: offer.id.value,
            until,
        });
        let from = offer.unavailability.map(|it| it.start.nanoseconds);
        self.report_unavailable(&id, from);
        self.changed.insert(id);
    }

    /// Declines all offers of an agent when one is rescinded. Tracking resources per offer would not be worth the
    /// complexity.
    fn rescinded(&mut self, id: &AgentId, offer: &str) {
        let Some(agent) = self.agents.get_mut(id) else {
            return;
        };
        agent.offers.retain(|held| held.id != offer);
        let others: Vec<String> = agent.offers.iter().map(|held| held.id.clone()).collect();
        agent.drop_offers();
        self.decline(&others, Duration::ZERO);
        self.changed.insert(id.clone());
    }

    fn decline(&mut self, offers: &[String], filter: Duration) {
        if offers.is_empty() {
            return;
        }
        let ids = self.release(offers.iter());
        let filters = json!({"refuse_seconds": filter.as_secs_f64()});
        self.call(json!({"type": "DECLINE", "decline": {"offer_ids": ids, "filters": filters}}));
    }

    /// Forgets offers, and returns their IDs as a call lists them.
    fn release<'a>(&mut self, offers: impl Iterator<Item = &'a String>) -> Vec<Value> {
        let mut ids = Vec::new();
        for offer in offers {
            self.offers.remove(offer);
            ids.push(json!({"value": offer}));
        }
        ids
    }

    fn lost(&mut self, id: &AgentId) {
        if let Some(agent) = self.agents.get_mut(id) {
            agent.drop_offers();
            agent.announced = None;
            self.emit(DriverEvent::AgentDown {
                agent: id.clone(),
                session: SESSION,
            });
        }
    }

    /// Whether this status may only mean that the task's agent has not registered with the master yet.
    fn is_premature(&self, now: Instant, status: &Status) -> bool {
        // A framework that is not partition-aware receives `TASK_LOST` in both cases.
        let is_unknown = match status.state.as_str() {
            "TASK_LOST" => status.message.as_deref() == Some(UNKNOWN),
            state => state == "TASK_UNKNOWN",
        };
        let is_held = || self.tasks.contains_key(&TaskId::new(&status.task_id.value));
        now < self.complete_at && is_unknown && is_held()
    }

    fn updated(&mut self, status: Status) {
        let task = TaskId::new(&status.task_id.value);
        let holder = self.tasks.get(&task).map(|held| held.agent.clone());
        let named = status.agent_id.as_ref().map(|id| AgentId::new(&id.value));
        self.unreconciled.remove(&task);
        let Some(agent) = named.or(holder) else {
            return;
        };
        let state = match status.state.as_str() {
            "TASK_STAGING" | "TASK_STARTING" => TaskState::Starting,
            "TASK_RUNNING" => TaskState::Running,
            "TASK_FINISHED" => TaskState::Finished,
            "TASK_FAILED" => TaskState::Failed,
            "TASK_KILLED" => TaskState::Killed,
            "TASK_UNREACHABLE" | "TASK_UNKNOWN" => {
                self.emit(DriverEvent::TaskUnreachable {
                    agent,
                    task,
                    message: status.message,
                });
                return;
            }
            "TASK_KILLING" => {
                // The task is still running. The scheduler knows this, because it ordered the kill.
                if let Some(uuid) = status.uuid {
                    self.acknowledge(&agent, &task, &uuid);
                }
                return;
            }
            _ => TaskState::Lost,
        };
        if state.is_terminal() {
            self.free(&task);
        } else if self
            .agents
            .get(&agent)
            .is_some_and(|agent| agent.announced.is_none())
        {
            // The agent has returned.
            self.changed.insert(agent.clone());
        }
        let message = message(status.message.clone(), &status.reason);
        self.report(&agent, &task, state, message, Some(&status));
        if let Some(uuid) = status.uuid {
            self.unacknowledged.insert((task, self.sequence), uuid);
        }
    }

    fn unavailable(&mut self, offers: Vec<InverseOffer>) {
        let mut ids = Vec::new();
        for offer in offers {
            ids.push(json!({"value": offer.id.value}));
            if let Some(agent) = offer.agent_id {
                let start = offer.unavailability.start.nanoseconds;
                self.report_unavailable(&AgentId::new(&agent.value), Some(start));
            }
        }
        // COMPAT: accepting only signals to the operator that the scheduler has seen the offer. Upstream accepts all of
        // them.
        self.call(json!({
            "type": "ACCEPT_INVERSE_OFFERS",
            "accept_inverse_offers": {"inverse_offer_ids": ids},
        }));
    }

    fn report_unavailable(&mut self, agent: &AgentId, start_ns: Option<i64>) {
        let from = start_ns.map(|ns| Timestamp(ns / 1_000_000));
        if let Some(agent) = self.agents.get_mut(agent)
            && !agent.host.is_empty()
            && agent.unavailable != from
        {
            agent.unavailable = from;
            let host = agent.host.clone();
            self.emit(DriverEvent::Unavailable { host, from });
        }
    }

    /// Starts all possible launches and reports changes. Call it once all pending input has been processed.
    pub(super) fn settle(&mut self, now: Instant) {
        if now.since(self.ticked) >= timeouts::EXPIRY_INTERVAL {
            self.ticked = now;
            self.expire(now);
        }
        if now >= self.next_reconcile.0 {
            self.reconcile_remaining(now);
        }
        for id in std::mem::take(&mut self.changed) {
            self.start_waiting(now, &id);
            self.announce(&id);
        }
        if std::mem::take(&mut self.needs_implicit_reconcile) {
            self.call(json!({"type": "RECONCILE", "reconcile": {"tasks": []}}));
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        (self.ticked + timeouts::EXPIRY_INTERVAL).min(self.next_reconcile.0)
    }

    fn reconcile_remaining(&mut self, now: Instant) {
        let holder = |task: &TaskId| Some((task.clone(), self.tasks.get(task)?.agent.clone()));
        let left: Vec<_> = self.unreconciled.iter().filter_map(holder).collect();
        if left.is_empty() {
            self.next_reconcile.0 = Instant::NEVER;
            return;
        }
        self.reconcile(&left);
        let delay = timeouts::RECONCILE_BACKOFF.double(self.next_reconcile.1);
        self.next_reconcile = (now + delay, delay);
    }

    /// Declines expired offers, and fails launches that have timed out.
    fn expire(&mut self, now: Instant) {
        let (mut declined, mut late) = (Vec::new(), Vec::new());
        for (id, agent) in &mut self.agents {
            if agent.rest.as_ref().is_some_and(|(_, until)| now >= *until) {
                agent.rest = None;
                self.changed.insert(id.clone());
            }
            if agent.offers.iter().any(|held| now >= held.until) {
                declined.extend(agent.offers.iter().map(|held| held.id.clone()));
                agent.drop_offers();
                self.changed.insert(id.clone());
            }
            agent.waiting.retain(|(launch, until)| {
                let is_late = now >= *until;
                if is_late {
                    late.push((id.clone(), launch.order.task.clone()));
                }
                !is_late
            });
        }
        self.decline(&declined, self.rules.filter);
        for (agent, task) in late {
            let reason =
                "The master did not offer the host's free resources again in time.".to_owned();
            self.report(&agent, &task, TaskState::Lost, Some(reason), None);
        }
    }

    /// Starts as many of a host's waiting launches as its offers allow, with one call.
    fn start_waiting(&mut self, now: Instant, id: &AgentId) {
        let Some(agent) = self.agents.get_mut(id) else {
            return;
        };
        if agent.offers.is_empty() || agent.waiting.is_empty() {
            return;
        }
        let (mut infos, mut started, mut invalid) = (Vec::new(), Vec::new(), Vec::new());
        let waiting = std::mem::take(&mut agent.waiting);
        for (launch, until) in waiting {
            match self.infos.build(&launch, &mut agent.shares) {
                Ok(info) => {
                    infos.push(info);
                    started.push(launch);
                }
                Err(TaskInfoError::InsufficientResources) => {
                    agent.waiting.push_back((launch, until))
                }
                Err(TaskInfoError::Invalid(reason)) => invalid.push((launch, reason)),
            }
        }
        for (launch, reason) in invalid {
            let task = &launch.order.task;
            self.report(id, task, TaskState::Failed, Some(reason), None);
        }
        if infos.is_empty() {
            return;
        }
        self.accept(now, id, &infos);
        for launch in started {
            let task = self.known(id, &launch);
            self.hold(task);
        }
    }

    fn accept(&mut self, now: Instant, id: &AgentId, infos: &[Value]) {
        let Some(agent) = self.agents.get_mut(id) else {
            return;
        };
        let offers = std::mem::take(&mut agent.offers);
        agent.rest = Some((std::mem::take(&mut agent.shares), now + timeouts::REOFFER));
        let ids = self.release(offers.iter().map(|held| &held.id));
        self.call(json!({"type": "ACCEPT", "accept": {
            "offer_ids": ids,
            "operations": [{"type": "LAUNCH", "launch": {"task_infos": infos}}],
            // Request the remainder back immediately.
            "filters": {"refuse_seconds": 0.0},
        }}));
    }

    /// Returns the resources that the scheduler accounts to a launched task.
    fn known(&self, agent: &AgentId, launch: &Launch) -> KnownTask {
        let order = &launch.order;
        let all = match launch.task.config.executor {
            Some(_) => order.resources.plus(self.overhead),
            None => order.resources,
        };
        let [cpus, ram] = self.infos.revocable(order);
        let revocable = Resources {
            cpus: if cpus { all.cpus } else { MilliCpus(0) },
            ram_mb: if ram { all.ram_mb } else { 0 },
            ..Resources::default()
        };
        KnownTask {
            agent: agent.clone(),
            task: order.task.clone(),
            needs: [all.minus(revocable), revocable],
            ports: order.ports.values().copied().collect(),
        }
    }
}

impl Agent {
    fn drop_offers(&mut self) {
        self.offers.clear();
        self.shares = Shares::default();
        self.rest = None;
    }

    fn offer(&self, id: &AgentId) -> AgentOffer {
        let free = match &self.rest {
            Some((rest, _)) if self.offers.is_empty() => rest,
            Some(_) | None => &self.shares,
        };
        let mut ports = free.ports();
        let held = self.ports.iter().map(|port| PortRange {
            first: *port,
            last: *port,
        });
        ports.0.extend(held);
        ports.0.sort_unstable();
        let ports = join(ports);
        let mut total = free.sum(false).plus(self.held[0]);
        total.ports = ports.count();
        AgentOffer {
            agent: id.clone(),
            session: SESSION,
            host: self.host.clone(),
            total,
            ports,
            attributes: self.attributes.clone(),
            profile: AgentProfile {
                // Mesos does not advertise containerizers; it fails a task that its agent cannot run.
                capabilities: Capabilities::CONTAINERS,
                state: AgentState::Ready,
                revocable: free.sum(true).plus(self.held[1]),
                observer: observer(&self.attributes),
                ..AgentProfile::default()
            },
        }
    }
}

/// Merges adjacent sorted ranges, so that equal port sets compare equal.
fn join(ports: Ports) -> Ports {
    let mut joined: Vec<PortRange> = Vec::new();
    for range in ports.0 {
        match joined.last_mut() {
            Some(last) if u32::from(range.first) <= u32::from(last.last) + 1 => {
                last.last = last.last.max(range.last);
            }
            Some(_) | None => joined.push(range),
        }
    }
    Ports(joined)
}

fn observer(attributes: &[Attribute]) -> ObserverPort {
    let named = attributes.iter().find(|it| it.name == OBSERVER_PORT);
    let Some(port) = named.and_then(|it| it.values.first()) else {
        return ObserverPort::Default;
    };
    // Mesos formats every number with a fraction.
    let port = port.strip_suffix(".0").unwrap_or(port).parse();
    port.map_or(ObserverPort::Disabled, ObserverPort::At)
}

/// Converts the attributes that constraints can use. As in upstream, sets and ranges are ignored.
fn attributes(offered: Vec<AttributeValue>) -> Vec<Attribute> {
    let mut all: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for attribute in offered {
        let scalar = attribute.scalar.map(|scalar| format!("{:?}", scalar.value));
        if let Some(value) = attribute.text.map(|text| text.value).or(scalar) {
            all.entry(attribute.name).or_default().insert(value);
        }
    }
    let attribute = |(name, values)| Attribute { name, values };
    all.into_iter().map(attribute).collect()
}

fn message(message: Option<String>, reason: &str) -> Option<String> {
    let message = message.filter(|text| !text.is_empty());
    match (message, reason) {
        (_, "REASON_EXECUTOR_UNREGISTERED") => None,
        (None, "REASON_CONTAINER_LIMITATION_MEMORY") => {
            Some("Task used more memory than requested.".to_owned())
        }
        (None, "REASON_CONTAINER_LIMITATION_DISK") => {
            Some("Task used more disk than requested.".to_owned())
        }
        (Some(text), _) if text.contains(NO_VOLUMES) => Some(format!(
            "{text}. For images, start the Mesos agent with --image_providers=docker and \
             --isolation=filesystem/linux,docker/runtime"
        )),
        (message, _) => message,
    }
}
