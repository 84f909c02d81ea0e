//! The lifecycle of one agent connection.

use super::Shared;
use super::registry::{Link, Rejection, SendError, Term};
use async_channel::Receiver;
use aurora_base::version::OLDEST_RELEASE;
use aurora_base::{clock, version};
use aurora_model::{AgentId, Capability, TaskReport, TaskState};
use aurora_net::frames::{Connection, ConnectionError, FrameReader, FrameWriter};
use aurora_net::listener::Incoming;
use aurora_net::noise::HandshakeError;
use aurora_net::rt::{self, Alarm, Backlog};
use aurora_protocol::agent::{
    AgentMessage, Hello, MESSAGE_BYTES_MAX, Membership, Order, ProtoError, SchedulerMessage,
    UNKNOWN_TASK_SEQUENCE, protocol_1_rejection,
};
use aurora_protocol::driver::DriverEvent;
use futures_lite::{FutureExt, future};
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thiserror::Error;

use crate::timeouts;

/// Maximum number of tasks per agent.
const TASKS_MAX: usize = 200_000;

/// Number of buffered bytes that triggers a flush.
const BATCH_BYTES: usize = 256 << 10;

/// The reason why a connection was closed.
#[derive(Debug, Error)]
enum LinkError {
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("no message received for {0:?}")]
    TimedOut(Duration),
    #[error("{0}")]
    Proto(#[from] ProtoError),
    #[error("the connection was replaced, or this scheduler stepped down")]
    Replaced,
    #[error("the agent is not reading messages")]
    Stuck,
    #[error("the agent has more than {TASKS_MAX} tasks")]
    TooManyTasks,
    #[error("the agent unexpectedly sent {0}")]
    Unexpected(&'static str),
}

/// Serves one connection until it closes, then reports the agent as lost unless it reconnects.
pub(super) async fn serve(shared: &Shared, unauthenticated: Incoming) {
    let peer = unauthenticated.peer();
    let local = unauthenticated.local().map(|address| address.ip());
    let (mut connection, _slot) = match unauthenticated
        .handshake(&shared.key, MESSAGE_BYTES_MAX)
        .await
    {
        Ok(established) => established,
        Err(error) => {
            if let ConnectionError::Handshake(HandshakeError::WrongKey(_)) = error {
                let reason = format!(
                    "the agent at {} has another agent.key",
                    peer.ip().to_canonical()
                );
                *shared.last_rejection.lock() = Some((clock::now(), reason));
            }
            if let Some(muted) = shared.handshake_errors.admit(clock::now()) {
                log::warn!(
                    "agent connection from {peer}: {error} ({muted} similar messages suppressed)"
                );
            }
            return;
        }
    };
    let mut greeted = match greet(shared, &mut connection, peer.ip()).await {
        Ok(Some(greeted)) => greeted,
        Ok(None) => return,
        // The agent was only waiting, and has found another scheduler or was stopped.
        Err(LinkError::Connection(ConnectionError::Closed)) => return,
        Err(error) => {
            log::warn!("agent connection from {peer}: {error}");
            return;
        }
    };
    let is_local = peer.ip().to_canonical().is_loopback() || Some(peer.ip()) == local;
    if !is_local || !is_cloned_with_scheduler(shared, &greeted.hello) {
        greeted.hello.profile.origin = None;
    }
    let term = greeted.term.clone();
    serve_agent(shared, connection, greeted, peer, local)
        .or(term.ended())
        .await;
}

/// Whether an agent with a local connection was copied with the only scheduler. The address alone does not show that
/// it runs on this machine, as it may use a tunnel. Neither does the machine ID, which copies may share.
fn is_cloned_with_scheduler(shared: &Shared, hello: &Hello) -> bool {
    let (Some(cluster), Some(origin)) = (shared.cluster.get(), &hello.profile.origin) else {
        return false;
    };
    cluster.is_sole_clone_on(&origin.machine_id)
}

/// An agent that has been admitted.
struct AcceptedAgent {
    hello: Hello,
    term: Term,
    membership: MembershipFeed,
}

/// Tracks which membership an agent has received.
struct MembershipFeed {
    /// The public key that the agent has proven.
    proven: Option<String>,
    sent: Option<Membership>,
}

impl MembershipFeed {
    /// Returns the message to send if the membership has changed.
    fn poll(&mut self, shared: &Shared, hello: &Hello) -> Option<SchedulerMessage> {
        let ticket = shared
            .cluster
            .get()
            .zip(self.proven.as_ref())
            .and_then(|(it, key)| it.ticket(key));
        let is_agent_duplicate = shared
            .registry
            .is_duplicate(hello, shared.options.agent_timeout);
        let current = shared.registry.membership_for(hello).map(|it| Membership {
            ticket,
            is_agent_duplicate,
            ..it
        });
        let changed = current.filter(|it| self.sent.as_ref() != Some(it))?;
        self.sent = Some(changed.clone());
        Some(SchedulerMessage::Membership(Box::new(changed)))
    }
}

fn record_addresses(shared: &Shared, hello: &Hello, peer: IpAddr) {
    shared.registry.set_address(&hello.agent, peer);
    // Include the peer address, because behind NAT it is not among the host's own addresses.
    let mut addresses = vec![peer.to_canonical()];
    for text in &hello.public_addresses {
        addresses.extend(text.parse::<IpAddr>());
    }
    if let Some(cluster) = shared.cluster.get()
        && cluster.set_addresses(&hello.agent, addresses)
    {
        // Do not broadcast at once, or each of many agents that start together would cause a message to all others.
        shared.new_addresses.notify_all();
    }
}

/// Receives the hello and replies to it. Returns `None` if the agent was rejected.
///
/// A follower notifies the agent of each new leader, and welcomes it as soon as it becomes the leader itself. This
/// spares thousands of agents the search after a failover.
async fn greet(
    shared: &Shared,
    connection: &mut Connection,
    peer: IpAddr,
) -> Result<Option<AcceptedAgent>, LinkError> {
    let timeout = shared.options.timeout;
    let hello = match receive(&mut connection.reader, timeout).await {
        Ok(AgentMessage::Hello(hello)) => *hello,
        Ok(_) => return Err(LinkError::Unexpected("a message before its hello")),
        Err(LinkError::Proto(ProtoError::Protocol1)) => {
            let reason = outdated(peer.to_canonical()).reason;
            report_rejection(shared, &reason);
            connection.writer.feed(&protocol_1_rejection(&reason));
            flush(&mut connection.writer, timeout).await?;
            connection.writer.close().await?;
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    // ORDER: before the membership, on which an agent may end its tasks or take a new ID.
    if !hello.profile.capabilities.has(Capability::Databases) {
        reject(shared, connection, outdated(&hello.host)).await?;
        return Ok(None);
    }
    let (mut notified, proven) = (None, connection.host());
    let mut membership = MembershipFeed { proven, sent: None };
    loop {
        // ORDER: subscribe before the admission check, so that no change is missed.
        let changes = shared.registry.changes();
        let proven = membership.proven.as_deref();
        let identified = check_identity(shared, &hello, proven);
        let is_genuine = identified.is_ok();
        let admitted = shared.registry.admit(&hello, shared.options.agent_timeout);
        let admitted = admitted.and_then(|term| identified.map(|()| term));
        // A copy of an agent must not take over the address of the original.
        if is_genuine
            && !admitted
                .as_ref()
                .is_err_and(|rejection| rejection.needs_attention)
        {
            record_addresses(shared, &hello, peer);
        }
        if let Some(message) = membership.poll(shared, &hello) {
            send(&mut connection.writer, &message, timeout).await?;
        }
        let rejection = match admitted {
            Ok(term) => {
                *shared.last_rejection.lock() = None;
                let welcome = SchedulerMessage::Welcome {
                    term: term.number,
                    read_policy: Some(shared.options.read_policy),
                    feature_level: version::feature_level(),
                };
                send(&mut connection.writer, &welcome, timeout).await?;
                return Ok(Some(AcceptedAgent {
                    hello,
                    term,
                    membership,
                }));
            }
            Err(rejection) if rejection.needs_attention => {
                reject(shared, connection, rejection).await?;
                return Ok(None);
            }
            Err(rejection) => rejection,
        };
        let Rejection { reason, leader, .. } = rejection;
        let is_new_leader = leader.is_some() && notified != leader;
        if is_new_leader || notified.is_none() {
            notified.clone_from(&leader);
            let response = SchedulerMessage::Reject { leader, reason };
            send(&mut connection.writer, &response, timeout).await?;
        }
        wait_for_change(connection, &changes, timeout).await?;
    }
}

/// Checks that the peer is the agent that it claims to be, and that this cluster may have that agent.
fn check_identity(shared: &Shared, hello: &Hello, proven: Option<&str>) -> Result<(), Rejection> {
    let cause = match shared.cluster.get() {
        Some(cluster) if cluster.is_foreign(&hello.agent) => {
            "belongs to the cluster of which this one is a rehearsal; use a new host"
        }
        Some(cluster) if !cluster.permits(&hello.agent, proven) => {
            "does not have the host key that the cluster has recorded for it; restore the original file 'host.key' \
             in its work directory, or remove the file 'agent_id' there to make it a new host"
        }
        Some(_) | None => return Ok(()),
    };
    Err(Rejection {
        reason: format!("agent {} on {} {cause}", hello.agent, hello.host),
        leader: None,
        needs_attention: true,
    })
}

fn outdated(host: impl Display) -> Rejection {
    Rejection {
        reason: format!(
            "the agent on {host} is older than {OLDEST_RELEASE}, which this scheduler does not support; stop that \
             agent, upgrade aurora on its host, and start the agent again"
        ),
        leader: None,
        needs_attention: true,
    }
}

/// Replies to the heartbeats of a waiting agent until the leader or the membership changes.
async fn wait_for_change(
    connection: &mut Connection,
    changes: &Receiver<()>,
    timeout: Duration,
) -> Result<(), LinkError> {
    loop {
        let notified = async {
            // Closing the channel is the signal.
            changes.recv().await.unwrap_or_default();
            Ok(None)
        };
        let received = async {
            receive(&mut connection.reader, timeouts::WAITING_AGENT_SILENCE)
                .await
                .map(Some)
        };
        match notified.or(received).await? {
            None => return Ok(()),
            Some(AgentMessage::Heartbeat) => {
                let heartbeat = SchedulerMessage::Heartbeat;
                send(&mut connection.writer, &heartbeat, timeout).await?;
            }
            Some(_) => return Err(LinkError::Unexpected("a message before the welcome")),
        }
    }
}

fn report_rejection(shared: &Shared, reason: &str) {
    *shared.last_rejection.lock() = Some((clock::now(), reason.to_owned()));
    if let Some(muted) = shared.rejections.admit(clock::now()) {
        log::error!("rejected an agent: {reason} ({muted} similar messages suppressed)");
    }
}

async fn reject(
    shared: &Shared,
    connection: &mut Connection,
    rejection: Rejection,
) -> Result<(), LinkError> {
    let Rejection { reason, leader, .. } = rejection;
    report_rejection(shared, &reason);
    let message = SchedulerMessage::Reject { leader, reason };
    send(&mut connection.writer, &message, shared.options.timeout).await?;
    Ok(connection.writer.close().await?)
}

async fn serve_agent(
    shared: &Shared,
    connection: Connection,
    greeted: AcceptedAgent,
    peer: SocketAddr,
    local: Option<IpAddr>,
) {
    let AcceptedAgent {
        hello,
        term,
        membership,
    } = greeted;
    let (hello, term) = (&hello, &term);
    let Connection {
        mut reader,
        writer,
        hangup,
    } = connection;
    let (agent, host) = (&hello.agent, &hello.host);
    // The queue is unbounded, because a slow agent must not block the scheduler. Its producers limit what they add.
    let (outbox, orders) = rt::queue(usize::MAX);
    let link = Link {
        outbox,
        hangup: hangup.clone(),
        peer: peer.to_string(),
        needs_routes: Arc::default(),
        applies_settings: hello.profile.capabilities.has(Capability::Settings),
    };
    let number = match register(shared, &mut reader, hello, term, &link).await {
        Ok(number) => number,
        Err(LinkError::Connection(ConnectionError::Closed) | LinkError::Replaced) => {
            return log::debug!("agent {agent} on {host} disconnected before registering");
        }
        Err(error) => return log::warn!("agent {agent} on {host}: {error}"),
    };
    log::info!("agent {agent} on {host} connected from {peer}");
    if let Some(cluster) = shared.cluster.get() {
        cluster.present(agent, &hello.host, membership.proven.as_deref());
    }
    if shared.usage.get().is_some() {
        shared.registry.request_usage(Some(agent));
    }
    let registration = Registration {
        shared,
        term,
        agent,
        host: &hello.host,
        number,
        needs_routes: &link.needs_routes,
        local,
    };
    let running = registration.run(reader, writer, orders.into());
    let reason = running
        .or(send_memberships(shared, hello, membership, &link))
        .await;
    hangup.hang_up();
    if let Some(received) = shared.registry.handle_lost(term, agent, number) {
        let timeout = shared.options.agent_timeout;
        log::info!(
            "agent {agent} on {} disconnected: {reason}; waiting for it to reconnect",
            hello.host
        );
        while let Err(SendError::Full(_)) = shared.registry.report_disconnected(term, agent, number)
        {
            shared.registry.wait_for_capacity().await;
        }
        rt::sleep_until(received + timeout).await;
        registration.report_down().await;
    }
}

/// Queues every change of the membership for a connected agent.
async fn send_memberships(
    shared: &Shared,
    hello: &Hello,
    mut feed: MembershipFeed,
    link: &Link,
) -> LinkError {
    loop {
        // ORDER: before the poll, so that no change is missed.
        let changes = shared.registry.changes();
        if let Some(message) = feed.poll(shared, hello)
            && link.outbox.try_send(vec![message]).is_err()
        {
            return LinkError::Stuck;
        }
        changes.recv().await.unwrap_or_default();
    }
}

/// Receives the list of the agent's tasks, and announces the agent.
async fn register(
    shared: &Shared,
    reader: &mut FrameReader,
    hello: &Hello,
    term: &Term,
    link: &Link,
) -> Result<u64, LinkError> {
    let mut tasks: Vec<TaskReport> = Vec::new();
    loop {
        match receive(reader, shared.options.timeout).await? {
            AgentMessage::Tasks { last, reports } => {
                tasks.extend(reports);
                if tasks.len() > TASKS_MAX {
                    return Err(LinkError::TooManyTasks);
                }
                if last {
                    break;
                }
            }
            AgentMessage::Heartbeat => {}
            _ => {
                return Err(LinkError::Unexpected("a message before its task list"));
            }
        }
    }
    loop {
        // All agents connect to a new leader simultaneously, so a task list is not copied until the queue has capacity.
        shared.registry.wait_for_capacity().await;
        match shared.registry.register(term, hello, link, &tasks) {
            Ok(number) => return Ok(number),
            Err(SendError::Full(_)) => {}
            Err(SendError::Over) => return Err(LinkError::Replaced),
        }
    }
}

/// A registered connection.
struct Registration<'a> {
    shared: &'a Shared,
    term: &'a Term,
    agent: &'a AgentId,
    host: &'a str,
    number: u64,
    needs_routes: &'a AtomicBool,
    /// The address at which the agent reaches this host.
    local: Option<IpAddr>,
}

impl Registration<'_> {
    /// Runs the reader and the writer until either stops.
    async fn run(
        &self,
        reader: FrameReader,
        writer: FrameWriter,
        orders: Backlog<Vec<SchedulerMessage>>,
    ) -> LinkError {
        let reading = async {
            match self.read_loop(reader, &orders).await {
                Ok(()) => LinkError::Replaced,
                Err(error) => error,
            }
        };
        let writing = async {
            match self.write_loop(writer, &orders).await {
                Ok(()) => LinkError::Stuck,
                Err(error) => error,
            }
        };
        reading.or(writing).await
    }

    async fn read_loop(
        &self,
        mut reader: FrameReader,
        orders: &Backlog<Vec<SchedulerMessage>>,
    ) -> Result<(), LinkError> {
        let silence = self.shared.options.agent_timeout;
        // Thousands of agents each send a message every two seconds, so avoid creating a timer per message.
        let mut alarm = Alarm::default();
        loop {
            let received = async { Ok(reader.receive().await?) };
            let late = async {
                alarm.until(clock::now() + silence).await;
                Err(LinkError::TimedOut(silence))
            };
            let message = AgentMessage::decode(&received.or(late).await?)?;
            let agent = self.agent.clone();
            let event = match message {
                AgentMessage::BlockedPorts(ports) => {
                    Some(DriverEvent::BlockedPorts { agent, ports })
                }
                AgentMessage::Contacts(report) => Some(DriverEvent::Contacts { agent, report }),
                AgentMessage::Data(report) => Some(DriverEvent::Data { agent, report }),
                AgentMessage::Heartbeat => None,
                AgentMessage::Report(report) => Some(DriverEvent::Status { agent, report }),
                AgentMessage::Traffic(counts) => Some(DriverEvent::Traffic { agent, counts }),
                AgentMessage::Usage(report) => {
                    if let Some(memory) = report.memory() {
                        let agent = self.agent.clone();
                        self.emit(Some(DriverEvent::Memory { agent, memory }))
                            .await?;
                    }
                    let failures = report.recent_failures();
                    if let Some(sink) = self.shared.usage.get() {
                        let jobs = sink.handle_report(self.agent, self.host, report);
                        self.emit((!jobs.is_empty()).then_some(DriverEvent::FailingVersions(jobs)))
                            .await?;
                    }
                    (!failures.is_empty())
                        .then_some(DriverEvent::ProcessFailures { agent, failures })
                }
                AgentMessage::Hello(_) => return Err(LinkError::Unexpected("a second hello")),
                AgentMessage::Tasks { .. } => {
                    return Err(LinkError::Unexpected("a second task list"));
                }
            };
            // Pause while too many orders are queued. If the agent never reads them, the writer's timeout ends this.
            orders.below(self.shared.options.orders).await;
            self.emit(event).await?;
            // Another message may always be ready, so yield to let the writer run.
            future::yield_now().await;
        }
    }

    /// Passes an event to the scheduler. Waits while the queue is full, which applies backpressure to the agent.
    async fn emit(&self, mut event: Option<DriverEvent>) -> Result<(), LinkError> {
        let registry = &self.shared.registry;
        loop {
            match registry.handle_message(self.term, self.agent, self.number, event) {
                Ok(()) => return Ok(()),
                Err(SendError::Full(back)) => {
                    event = Some(*back);
                    // Retry periodically: each attempt marks the agent as seen, so backpressure cannot time it out.
                    let refresh = rt::sleep(self.shared.options.agent_timeout / 10);
                    registry.wait_for_capacity().or(refresh).await;
                }
                Err(SendError::Over) => return Err(LinkError::Replaced),
            }
        }
    }

    async fn write_loop(
        &self,
        mut writer: FrameWriter,
        orders: &Backlog<Vec<SchedulerMessage>>,
    ) -> Result<(), LinkError> {
        let timeout = self.shared.options.agent_timeout;
        let heartbeat = (timeout / 4).min(timeouts::AGENT_HEARTBEAT_MAX);
        loop {
            let quiet = async {
                rt::tick(heartbeat).await;
                Ok(vec![SchedulerMessage::Heartbeat])
            };
            let Ok(mut messages) = orders.recv().or(quiet).await else {
                return Ok(());
            };
            loop {
                self.feed_routes(&mut writer);
                for message in messages {
                    match message.encode() {
                        Some(bytes) => writer.feed(&bytes),
                        None => self.reject_oversized(message).await?,
                    }
                    if writer.buffered() >= BATCH_BYTES {
                        flush(&mut writer, timeout).await?;
                    }
                }
                match orders.try_recv() {
                    Ok(next) => messages = next,
                    Err(_) => break,
                }
            }
            flush(&mut writer, timeout).await?;
        }
    }

    /// Writes the route table if it has changed.
    fn feed_routes(&self, writer: &mut FrameWriter) {
        if !self.needs_routes.swap(false, Ordering::SeqCst) {
            return;
        }
        let routing = self.shared.registry.routing(self.term);
        let Some(table) = routing.and_then(|it| it.table_for(self.local)) else {
            return;
        };
        let (term, order) = (self.term.number, Order::Routes(table));
        match (SchedulerMessage::Order { term, order }).encode() {
            Some(bytes) => writer.feed(&bytes),
            None => log::error!(
                "the route table exceeds {MESSAGE_BYTES_MAX} bytes; agent {} keeps its previous one",
                self.agent
            ),
        }
    }

    /// Reports the task of an oversized order as lost. Only a launch can exceed the message limit.
    async fn reject_oversized(&self, message: SchedulerMessage) -> Result<(), LinkError> {
        let SchedulerMessage::Order {
            order: Order::Launch { order, .. },
            ..
        } = message
        else {
            log::error!("a message to agent {} exceeds the size limit", self.agent);
            return Err(LinkError::Stuck);
        };
        let report = TaskReport {
            message: Some(format!(
                "its task configuration exceeds {MESSAGE_BYTES_MAX} bytes"
            )),
            ..TaskReport::new(
                order.task,
                UNKNOWN_TASK_SEQUENCE,
                TaskState::Lost,
                clock::wall(),
            )
        };
        self.emit(Some(DriverEvent::Status {
            agent: self.agent.clone(),
            report,
        }))
        .await
    }

    async fn report_down(&self) {
        let (registry, agent, host) = (&self.shared.registry, self.agent, self.host);
        loop {
            match registry.report_down(self.term, agent, self.number) {
                Ok(()) => {
                    let timeout = self.shared.options.agent_timeout;
                    log::warn!("lost agent {agent} on {host}: no message received for {timeout:?}");
                    if let Some(sink) = self.shared.usage.get() {
                        sink.handle_lost(agent);
                    }
                    return;
                }
                Err(SendError::Full(_)) => registry.wait_for_capacity().await,
                // The agent has reconnected.
                Err(SendError::Over) => return,
            }
        }
    }
}

async fn receive(reader: &mut FrameReader, timeout: Duration) -> Result<AgentMessage, LinkError> {
    let bytes = rt::timeout(timeout, reader.receive())
        .await
        .map_err(|_| LinkError::TimedOut(timeout))??;
    Ok(AgentMessage::decode(&bytes)?)
}

async fn send(
    writer: &mut FrameWriter,
    message: &SchedulerMessage,
    timeout: Duration,
) -> Result<(), LinkError> {
    writer.feed(&message.encode().ok_or(LinkError::Stuck)?);
    flush(writer, timeout).await
}

async fn flush(writer: &mut FrameWriter, timeout: Duration) -> Result<(), LinkError> {
    rt::timeout(timeout, writer.flush())
        .await
        .map_err(|_| LinkError::Stuck)??;
    Ok(())
}
