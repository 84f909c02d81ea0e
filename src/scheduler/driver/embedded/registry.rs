//! The leadership term and the connected agents, under one lock. Nothing waits while holding it.

use super::cluster::ClusterState;
use super::routes::Routing;
use async_channel::{Receiver, Sender, TrySendError};
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::settings::SettingValues;
use aurora_model::{AgentId, AgentSession, TaskReport};
use aurora_net::frames::Hangup;
use aurora_net::rt::{Backlog, QueueSender};
use aurora_protocol::agent::{Hello, Membership, Order, SchedulerMessage, TASKS_PER_RECONCILE};
use aurora_protocol::driver::{AgentOffer, DriverCommand, DriverEvent};
use aurora_protocol::housekeeping::Housekeeping;
use aurora_protocol::routes::RouteTable;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A leadership term, as held by the connections that started in it.
#[derive(Clone, Debug)]
pub(super) struct Term {
    /// Increases with each term of this process.
    sequence: u64,
    /// The term number from the log, which agents compare.
    pub(super) number: u64,
    /// Closed when the term ends.
    over: Receiver<()>,
}

impl Term {
    /// Completes when the term ends.
    pub(super) async fn ended(&self) {
        // Nothing is ever sent; closing the channel is the signal.
        if self.over.recv().await.is_ok() {
            log::debug!("unexpected value on the end-of-term channel");
        }
    }
}

/// One established connection of an agent.
#[derive(Clone, Debug)]
pub(super) struct Link {
    /// One item holds the messages of one command.
    pub(super) outbox: QueueSender<Vec<SchedulerMessage>>,
    pub(super) hangup: Hangup,
    /// The peer's address, for log messages.
    pub(super) peer: String,
    /// Set while the agent lacks the latest route table.
    pub(super) needs_routes: Arc<AtomicBool>,
    /// Whether the agent supports [`Order::Settings`].
    pub(super) applies_settings: bool,
}

impl Link {
    fn resend_routes(&self) {
        if !self.needs_routes.swap(true, Ordering::SeqCst) {
            // The empty batch wakes the writer, which then finds the flag set and sends the route table.
            self.outbox.try_send(Vec::new()).unwrap_or_default();
        }
    }
}

#[derive(Debug)]
struct Entry {
    /// Increases with each connection.
    number: u64,
    session: AgentSession,
    place: String,
    host: String,
    last_seen: Instant,
    /// The other places that have claimed this ID during this connection, and since when.
    rivals: BTreeMap<String, Instant>,
    /// `None` while the agent is disconnected but not yet reported as lost.
    link: Option<Link>,
}

/// The reason why an agent is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    pub(super) reason: String,
    pub(super) leader: Option<String>,
    /// Whether the rejection needs an operator's attention, because it will not resolve automatically.
    pub(super) needs_attention: bool,
}

/// The reason why an event was not queued for the scheduler.
#[derive(Debug)]
pub(super) enum SendError {
    /// The queue is full. Contains the event, for a retry.
    Full(Box<DriverEvent>),
    /// The term has ended, or the connection has been replaced.
    Over,
}

#[derive(Debug)]
struct State {
    term: Option<(Term, Sender<()>)>,
    terms: u64,
    connections: u64,
    leader: Option<String>,
    agents: BTreeMap<AgentId, Entry>,
    routing: Routing,
    settings: Option<Arc<SettingValues>>,
    housekeeping: Option<Arc<Housekeeping>>,
    cluster: Option<Arc<ClusterState>>,
    /// Closed, and replaced, when the leader or the membership changes.
    changes: (Sender<()>, Receiver<()>),
}

impl State {
    fn resend_routes(&self) {
        let links = self.agents.values().filter_map(|it| it.link.as_ref());
        links.for_each(Link::resend_routes);
    }

    fn send_settings(&self, agent: &AgentId) {
        if let Some(values) = &self.settings {
            self.configure(agent, Order::Settings(Arc::clone(values)));
        }
    }

    fn send_housekeeping(&self, agent: &AgentId) {
        if let Some(inputs) = &self.housekeeping {
            self.configure(
                agent,
                Order::Housekeeping(Arc::new(inputs.for_agent(agent))),
            );
        }
    }

    /// Sends an order to an agent if it follows the cluster's settings.
    fn configure(&self, agent: &AgentId, order: Order) {
        let link = self.agents.get(agent).and_then(|it| it.link.as_ref());
        let (Some(link), Some((term, _))) = (link, &self.term) else {
            return;
        };
        // A removed host may still be connected, and must not receive new credentials.
        let is_retired = self
            .cluster
            .as_ref()
            .is_some_and(|it| it.retired.contains(agent));
        if link.applies_settings && !is_retired {
            let term = term.number;
            let messages = vec![SchedulerMessage::Order { term, order }];
            link.outbox.try_send(messages).unwrap_or_default();
        }
    }

    fn notify(&mut self) {
        self.changes.0.close();
        self.changes = async_channel::bounded(1);
    }
}

/// The driver's state.
#[derive(Debug)]
pub(super) struct Registry {
    state: Mutex<State>,
    events: QueueSender<DriverEvent>,
    /// Used to discard the events of a previous term.
    unread: Backlog<DriverEvent>,
}

impl Registry {
    pub(super) fn new(events: QueueSender<DriverEvent>, unread: Backlog<DriverEvent>) -> Self {
        Self {
            state: Mutex::new(State {
                term: None,
                terms: 0,
                connections: 0,
                leader: None,
                agents: BTreeMap::new(),
                routing: Routing::default(),
                settings: None,
                housekeeping: None,
                cluster: None,
                changes: async_channel::bounded(1),
            }),
            events,
            unread,
        }
    }

    pub(super) fn set_leader(&self, leader: Option<String>) {
        let mut state = self.state.lock();
        if state.leader != leader {
            state.leader = leader;
            state.notify();
        }
    }

    /// Returns a channel that closes when the leader or the membership changes.
    pub(super) fn changes(&self) -> Receiver<()> {
        self.state.lock().changes.1.clone()
    }

    pub(super) fn set_cluster(&self, cluster: ClusterState) {
        self.update_cluster(|_| Some(cluster));
    }

    pub(super) fn refresh_cluster(&self) {
        self.update_cluster(|old| old.map(ClusterState::reread));
    }

    /// Reads under the lock, so that an older snapshot cannot replace a newer one.
    fn update_cluster(&self, read: impl FnOnce(Option<&ClusterState>) -> Option<ClusterState>) {
        let mut state = self.state.lock();
        let old = state.cluster.clone();
        let Some(new) = read(old.as_deref()) else {
            return;
        };
        let is_same =
            |it: &ClusterState| it.membership == new.membership && it.retired == new.retired;
        if old.as_deref().is_some_and(is_same) {
            return;
        }
        // The scheduler has ignored a retired agent's offer, so a readmitted one must connect again.
        for agent in old
            .iter()
            .flat_map(|it| it.retired.difference(&new.retired))
        {
            if let Some(link) = state.agents.get(agent).and_then(|it| it.link.as_ref()) {
                link.hangup.hang_up();
            }
        }
        state.cluster = Some(Arc::new(new));
        state.notify();
    }

    /// Returns the membership to send to an agent.
    pub(super) fn membership_for(&self, hello: &Hello) -> Option<Membership> {
        let cluster = self.state.lock().cluster.clone();
        Some(cluster?.for_agent(hello))
    }

    pub(super) fn set_routes(&self, table: Arc<RouteTable>) {
        let mut state = self.state.lock();
        if state.term.is_some() {
            state.routing.table = Some(table);
            state.resend_routes();
        }
    }

    pub(super) fn set_settings(&self, values: Arc<SettingValues>) {
        let mut state = self.state.lock();
        if state.settings.as_ref() != Some(&values) {
            state.settings = Some(values);
            state.agents.keys().for_each(|it| state.send_settings(it));
        }
    }

    pub(super) fn set_housekeeping(&self, inputs: Arc<Housekeeping>) {
        let mut state = self.state.lock();
        let previous = state.housekeeping.replace(Arc::clone(&inputs));
        // The end of a cron run concerns only the hosts of that run and of the previous run.
        let previous = previous.filter(|it| it.has_same_shared_part(&inputs));
        for agent in state.agents.keys() {
            let is_same =
                |it: &Housekeeping| it.last_runs.get(agent) == inputs.last_runs.get(agent);
            if !previous.as_deref().is_some_and(is_same) {
                state.send_housekeeping(agent);
            }
        }
    }

    /// Returns the routes, if `term` is still current.
    pub(super) fn routing(&self, term: &Term) -> Option<Routing> {
        let state = self.state.lock();
        state.leads(term).then(|| state.routing.clone())
    }

    pub(super) fn set_address(&self, agent: &AgentId, address: IpAddr) {
        let mut state = self.state.lock();
        if state.routing.set_address(agent, address) {
            state.resend_routes();
        }
    }

    pub(super) fn request_usage(&self, agent: Option<&AgentId>) {
        let state = self.state.lock();
        let Some(term) = state.term.as_ref().map(|(term, _)| term.number) else {
            return;
        };
        let request = |entry: &Entry| {
            if let Some(link) = &entry.link {
                let order = Order::ReportUsage;
                let messages = vec![SchedulerMessage::Order { term, order }];
                link.outbox.try_send(messages).unwrap_or_default();
            }
        };
        match agent {
            Some(agent) => state.agents.get(agent).into_iter().for_each(request),
            None => state.agents.values().for_each(request),
        }
    }

    pub(super) fn connected(&self) -> usize {
        let state = self.state.lock();
        state.agents.values().filter(|a| a.link.is_some()).count()
    }

    pub(super) fn lead(&self, number: u64) {
        let mut state = self.state.lock();
        self.end_term(&mut state);
        let (running, over) = async_channel::bounded(1);
        state.terms += 1;
        let term = Term {
            sequence: state.terms,
            number,
            over,
        };
        state.term = Some((term, running));
        state.notify();
    }

    pub(super) fn step_down(&self) {
        self.end_term(&mut self.state.lock());
    }

    fn end_term(&self, state: &mut State) {
        if let Some((_, running)) = state.term.take() {
            running.close();
        }
        state.routing.table = None;
        let agents = std::mem::take(&mut state.agents);
        agents
            .values()
            .filter_map(|a| a.link.as_ref())
            .for_each(|l| l.hangup.hang_up());
        // Events are sent under the lock held here, so no more can arrive while draining.
        while self.unread.try_recv().is_ok() {}
    }

    /// Decides whether to admit an agent, and returns the current term if so.
    pub(super) fn admit(&self, hello: &Hello, silence: Duration) -> Result<Term, Rejection> {
        let state = self.state.lock();
        let refuse = |reason: String, needs_attention| {
            Err(Rejection {
                reason,
                leader: state.leader.clone(),
                needs_attention,
            })
        };
        let Some((term, _)) = &state.term else {
            return refuse("this scheduler is not the leader".to_owned(), false);
        };
        if hello.highest_term > term.number {
            let reason = format!(
                "agent {} has accepted a leader of term {}, but this leader has term {}; if the cluster was restored \
                 elsewhere, stop this scheduler; only if this is the current log, remove the file 'fence' from the \
                 agent's work directory and restart it",
                hello.agent, hello.highest_term, term.number
            );
            // The agent retries, so a full queue loses nothing.
            let event = DriverEvent::Outranked(hello.agent.clone());
            self.events.try_send(event).unwrap_or_default();
            return refuse(reason, true);
        }
        if let Some(entry) = state.agents.get(&hello.agent)
            && let Some(link) = &entry.link
            && entry.place != hello.location
            && clock::now().since(entry.last_seen) < silence
        {
            let reason = format!(
                "agent {} on {} is already connected from {} on {}: a work directory was copied. Unless the copy \
                 becomes a new host by itself, remove the file 'agent_id' from it",
                hello.agent, hello.host, link.peer, entry.host
            );
            return refuse(reason, true);
        }
        Ok(term.clone())
    }

    /// Whether the connected agent with the ID in `hello` has outlived the first attempt of this one by `silence`.
    /// Until then, the connection may be a stale one of the same host, from before a reboot.
    pub(super) fn is_duplicate(&self, hello: &Hello, silence: Duration) -> bool {
        let mut state = self.state.lock();
        let entry = state.agents.get_mut(&hello.agent);
        entry
            .filter(|it| it.place != hello.location)
            .is_some_and(|entry| {
                let first = entry
                    .rivals
                    .entry(hello.location.clone())
                    .or_insert_with(clock::now);
                entry.last_seen > *first + silence
            })
    }

    /// Waits until the scheduler's queue is not full.
    pub(super) async fn wait_for_capacity(&self) {
        self.unread.below(self.events.bound()).await;
    }

    /// Atomically registers an agent's connection, replacing any previous one, and announces the agent.
    ///
    /// Returns the connection number.
    pub(super) fn register(
        &self,
        term: &Term,
        hello: &Hello,
        link: &Link,
        tasks: &[TaskReport],
    ) -> Result<u64, SendError> {
        let mut state = self.state.lock();
        if !state.leads(term) {
            return Err(SendError::Over);
        }
        self.send(DriverEvent::AgentUp {
            offer: offer(hello),
            tasks: tasks.to_vec(),
        })?;
        state.connections += 1;
        let number = state.connections;
        let entry = Entry {
            number,
            session: hello.session,
            place: hello.location.clone(),
            host: hello.host.clone(),
            last_seen: clock::now(),
            rivals: BTreeMap::new(),
            link: Some(link.clone()),
        };
        let old = state.agents.insert(hello.agent.clone(), entry);
        if let Some(old) = old.and_then(|entry| entry.link) {
            old.hangup.hang_up();
        }
        state.send_settings(&hello.agent);
        state.send_housekeeping(&hello.agent);
        if state.routing.table.is_some() {
            link.resend_routes();
        }
        Ok(number)
    }

    fn send(&self, event: DriverEvent) -> Result<(), SendError> {
        self.events.try_send(event).map_err(|error| match error {
            TrySendError::Full(event) => SendError::Full(Box::new(event)),
            TrySendError::Closed(_) => SendError::Over,
        })
    }

    /// Records a message from an agent, and passes its event, if any, to the scheduler.
    pub(super) fn handle_message(
        &self,
        term: &Term,
        agent: &AgentId,
        number: u64,
        event: Option<DriverEvent>,
    ) -> Result<(), SendError> {
        let mut state = self.state.lock();
        let entry = state.entry(term, agent, number).ok_or(SendError::Over)?;
        entry.last_seen = clock::now();
        event.map_or(Ok(()), |event| self.send(event))
    }

    /// Records that a connection has closed. Returns the time of the agent's last message, unless the connection was
    /// replaced.
    pub(super) fn handle_lost(&self, term: &Term, agent: &AgentId, number: u64) -> Option<Instant> {
        let mut state = self.state.lock();
        let entry = state.entry(term, agent, number)?;
        entry.link = None;
        Some(entry.last_seen)
    }

    /// Reports that orders cannot reach an agent, unless it has reconnected.
    pub(super) fn report_disconnected(
        &self,
        term: &Term,
        agent: &AgentId,
        number: u64,
    ) -> Result<(), SendError> {
        let mut state = self.state.lock();
        state.entry(term, agent, number).ok_or(SendError::Over)?;
        self.send(DriverEvent::AgentDisconnected(agent.clone()))
    }

    /// Reports an agent that has not reconnected as down.
    pub(super) fn report_down(
        &self,
        term: &Term,
        agent: &AgentId,
        number: u64,
    ) -> Result<(), SendError> {
        let mut state = self.state.lock();
        let entry = state.entry(term, agent, number).ok_or(SendError::Over)?;
        let session = entry.session;
        self.send(DriverEvent::AgentDown {
            agent: agent.clone(),
            session,
        })?;
        state.agents.remove(agent);
        Ok(())
    }

    pub(super) fn command(&self, command: DriverCommand) {
        let state = self.state.lock();
        let Some(term) = state.term.as_ref().map(|(term, _)| term.number) else {
            log::debug!("dropped an order: this scheduler is not the leader");
            return;
        };
        let (agent, orders) = orders(command);
        let Some(entry) = state.agents.get(&agent) else {
            log::debug!("dropped an order: agent {agent} is unknown");
            return;
        };
        let Some(link) = &entry.link else {
            log::debug!("dropped an order: agent {agent} is not connected");
            return;
        };
        let mut messages = Vec::with_capacity(orders.len());
        for order in orders {
            if is_for_another_session(&order, entry.session) {
                // The scheduler has not seen the new session yet, but will: its announcement, which does not list this
                // task, is in the event queue.
                log::debug!("dropped a launch for a previous session of agent {agent}");
                continue;
            }
            messages.push(SchedulerMessage::Order { term, order });
        }
        if !messages.is_empty() && link.outbox.try_send(messages).is_err() {
            log::debug!("dropped an order: the connection to agent {agent} is closed");
        }
    }
}

impl State {
    fn leads(&self, term: &Term) -> bool {
        self.term
            .as_ref()
            .is_some_and(|(t, _)| t.sequence == term.sequence)
    }

    /// Returns the agent's entry, if its current connection has this number.
    fn entry(&mut self, term: &Term, agent: &AgentId, number: u64) -> Option<&mut Entry> {
        if !self.leads(term) {
            return None;
        }
        self.agents.get_mut(agent).filter(|e| e.number == number)
    }
}

fn offer(hello: &Hello) -> AgentOffer {
    AgentOffer {
        agent: hello.agent.clone(),
        session: hello.session,
        host: hello.host.clone(),
        total: hello.total,
        ports: hello.ports.clone(),
        attributes: hello.attributes.clone(),
        profile: hello.profile.clone(),
    }
}

fn is_for_another_session(order: &Order, present: AgentSession) -> bool {
    matches!(order, Order::Launch { session, .. } if *session != present)
}

/// Returns the target agent of a command, and its orders.
fn orders(command: DriverCommand) -> (AgentId, Vec<Order>) {
    match command {
        DriverCommand::Acknowledge { agent, reports } => {
            let order = |(task, sequence)| Order::Acknowledge { sequence, task };
            (agent, reports.into_iter().map(order).collect())
        }
        DriverCommand::Data { agent, order } => (agent, vec![Order::Data(order)]),
        DriverCommand::Kill { agent, task } => (agent, vec![Order::Kill { task }]),
        DriverCommand::Launch {
            agent,
            session,
            order,
            ..
        } => (agent, vec![Order::Launch { order, session }]),
        DriverCommand::Reconcile { agent, tasks } if tasks.is_empty() => {
            (agent, vec![Order::Reconcile { tasks }])
        }
        DriverCommand::Reconcile { agent, tasks } => {
            let part = |tasks: &[_]| Order::Reconcile {
                tasks: tasks.to_vec(),
            };
            (agent, tasks.chunks(TASKS_PER_RECONCILE).map(part).collect())
        }
    }
}
