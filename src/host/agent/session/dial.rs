//! Dials one scheduler until it becomes the leader.
//!
//! A follower replies with the leader's address, if known, and keeps the connection open. It notifies the agent when
//! the leader changes, and welcomes the agent as soon as it becomes the leader itself. An agent therefore learns of a
//! new leader directly from that leader, even if the old one has stopped responding.

use super::wire::{LinkError, flush_with_timeout};
use super::{OfferState, SessionConfig, SessionStatus, hello};
use crate::runner::TaskRunner;
use async_channel::{Receiver, Sender};
use aurora_base::backoff::Backoff;
use aurora_base::rng::Rng;
use aurora_model::ReadPolicy;
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection, ConnectionError};
use aurora_net::keyring::Renewal;
use aurora_net::keys::{KeyKind, SecretKey};
use aurora_net::noise::HandshakeError;
use aurora_net::rt;
use aurora_protocol::agent::{AgentMessage, MESSAGE_BYTES_MAX, Membership, SchedulerMessage};
use aurora_protocol::routes::RouteTable;
use futures_lite::FutureExt;
use smol::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

/// Multiplier for the maximum backoff while another scheduler serves this host.
const SERVED_FACTOR: u32 = 15;
/// Multiplier for the heartbeat interval of a connection to a follower.
const WAITING_FACTOR: u32 = 5;
/// Number of missed heartbeats that closes such a connection.
const MISSED_HEARTBEATS_MAX: u32 = 3;

/// A leader, and the connection on which it welcomed the agent.
#[derive(Debug)]
pub(super) struct LeaderConnection {
    pub(super) scheduler: String,
    pub(super) term: u64,
    pub(super) read_policy: Option<ReadPolicy>,
    pub(super) membership: Option<Membership>,
    /// Whether it leads another cluster, in which the agent is only a guest: see [`super::search`].
    pub(super) is_guest: bool,
    /// As in its welcome.
    pub(super) feature_level: u32,
    pub(super) connection: Connection,
    /// The offer that was sent to it.
    pub(super) sent_offer: OfferState,
}

impl LeaderConnection {
    /// Whether the leader has sent nothing that only a supported release sends.
    pub(super) fn may_be_outdated(&self) -> bool {
        let membership = self.membership.as_ref();
        self.feature_level == 0 && membership.is_none_or(|it| it.public_networks.is_none())
    }
}

/// An event from a scheduler connection.
#[derive(Debug)]
pub(super) enum DialEvent {
    /// The scheduler is unreachable, or has closed the connection.
    Failed {
        scheduler: String,
        reason: String,
    },
    /// The scheduler responds, but does not serve the agent.
    Rejected {
        scheduler: String,
        reason: String,
        leader: Option<String>,
        membership: Option<Membership>,
    },
    /// The serving leader's membership has changed.
    Updated(Membership),
    Welcomed(Box<LeaderConnection>),
}

/// Stops the tasks of a host that was removed or replaced, which run elsewhere by now, and closes its exposed ports.
/// Does nothing while a leader serves the host.
pub(super) async fn end_tasks(runner: &impl TaskRunner, status: &SessionStatus) {
    if status.scheduler().is_some() {
        return;
    }
    status.routing.set_table(RouteTable {
        closes_task_ports: true,
        ..RouteTable::default()
    });
    for report in runner
        .stored_reports()
        .iter()
        .filter(|it| !it.state.is_terminal())
    {
        // An unknown task has already ended.
        drop(runner.kill(&report.task).await);
    }
}

/// Dials one scheduler.
pub(super) struct Dialer<R> {
    pub(super) scheduler: String,
    pub(super) runner: R,
    pub(super) config: Arc<SessionConfig>,
    pub(super) status: SessionStatus,
    pub(super) events: Sender<DialEvent>,
    /// Interrupts the backoff.
    pub(super) wake: Receiver<()>,
}

impl<R: TaskRunner> Dialer<R> {
    /// Runs until the scheduler has welcomed the agent. The first attempt is made after `delay`.
    pub(super) async fn run(self, mut delay: Duration) {
        let timing = self.config.timing;
        let mut rng = Rng::from_os();
        loop {
            let woken = async {
                // A closed channel means that the search has been dropped.
                self.wake.recv().await.unwrap_or_default();
                // Two schedulers that each report the other as the leader must not cause a busy loop.
                rt::sleep(timing.backoff_delay).await;
                true
            };
            let slept = async {
                rt::sleep(delay).await;
                false
            };
            if slept.or(woken).await {
                delay = Duration::ZERO;
            }
            let mut has_waited = false;
            let event = match self.dial(&mut has_waited).await {
                Ok(welcomed) => DialEvent::Welcomed(Box::new(welcomed)),
                Err(reason) => DialEvent::Failed {
                    scheduler: self.scheduler.clone(),
                    reason: reason.to_string(),
                },
            };
            let is_over = matches!(event, DialEvent::Welcomed(_));
            if self.events.send(event).await.is_err() || is_over {
                return;
            }
            if has_waited {
                delay = Duration::ZERO;
            }
            let longest = match self.status.scheduler() {
                Some(_) => timing.backoff_delay_max * SERVED_FACTOR,
                None => timing.backoff_delay_max,
            };
            delay = Backoff::new(timing.backoff_delay, longest).next(delay, &mut rng);
        }
    }

    async fn report_rejection(
        &self,
        reason: &str,
        leader: Option<String>,
        membership: Option<&Membership>,
    ) {
        let event = DialEvent::Rejected {
            scheduler: self.scheduler.clone(),
            reason: reason.to_owned(),
            leader,
            membership: membership.cloned(),
        };
        drop(self.events.send(event).await);
    }

    /// Connects, sends the hello, and waits for a welcome for as long as the scheduler keeps the connection open.
    async fn dial(&self, has_waited: &mut bool) -> Result<LeaderConnection, LinkError> {
        let timeout = self.config.timing.connect;
        let mut connection = self.connect().await?;
        let sent_offer = self.status.offering();
        let hello = hello(&self.runner, &self.config, &sent_offer);
        let hello = AgentMessage::Hello(Box::new(hello));
        self.send(&mut connection, &hello).await?;
        let mut rejection: Option<String> = None;
        let (mut missed_heartbeats, mut membership) = (0, None);
        loop {
            let limit = match rejection {
                Some(_) => self.config.timing.heartbeat * WAITING_FACTOR,
                None => timeout,
            };
            let bytes = match rt::timeout(limit, connection.reader.receive()).await {
                Ok(Ok(bytes)) => bytes,
                // A scheduler that rejects the agent, closes the connection after sending the reason.
                Ok(Err(error)) => {
                    return Err(rejection.map_or(LinkError::NoReply(error), LinkError::Rejected));
                }
                Err(_) if rejection.is_none() || missed_heartbeats >= MISSED_HEARTBEATS_MAX => {
                    return Err(LinkError::ReadTimeout(limit * (missed_heartbeats + 1)));
                }
                Err(_) => {
                    missed_heartbeats += 1;
                    self.send(&mut connection, &AgentMessage::Heartbeat).await?;
                    continue;
                }
            };
            match SchedulerMessage::decode(&bytes)? {
                SchedulerMessage::Heartbeat => (*has_waited, missed_heartbeats) = (true, 0),
                SchedulerMessage::Reject { leader, reason } => {
                    self.report_rejection(&reason, leader, membership.as_ref())
                        .await;
                    rejection = Some(reason);
                }
                SchedulerMessage::Membership(new) => {
                    membership = Some(*new);
                    if let Some(reason) = &rejection {
                        self.report_rejection(reason, None, membership.as_ref())
                            .await;
                    }
                }
                SchedulerMessage::Welcome {
                    term,
                    read_policy,
                    feature_level,
                } => {
                    let highest = self.runner.highest_term();
                    if term < highest {
                        return Err(LinkError::Deposed { term, highest });
                    }
                    return Ok(LeaderConnection {
                        scheduler: self.scheduler.clone(),
                        term,
                        read_policy,
                        feature_level,
                        membership,
                        is_guest: false,

                        connection,
                        sent_offer,
                    });
                }
                SchedulerMessage::Order { .. } => {
                    return Err(LinkError::Unexpected("order before the welcome"));
                }
            }
        }
    }

    async fn send(&self, to: &mut Connection, message: &AgentMessage) -> Result<(), LinkError> {
        to.writer
            .feed(&message.encode().ok_or(LinkError::WriteTimeout)?);
        flush_with_timeout(&mut to.writer, self.config.timing.connect).await
    }

    async fn connect(&self) -> Result<Connection, LinkError> {
        use HandshakeError::{Closed, Io, WrongKey};
        loop {
            let (keys, file_error) = self.config.key.candidates();
            for key in keys {
                let with_host = key.clone().with_host(self.config.key.host());
                match self.connect_with(&with_host).await {
                    Ok(connection) => {
                        self.config.key.set_accepted(key);
                        return Ok(connection);
                    }
                    Err(ConnectionError::Handshake(WrongKey(_))) => {}
                    Err(error @ ConnectionError::Handshake(Closed | Io(_))) => {
                        return Err(LinkError::HandshakeClosed(error));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            match self.config.key.renew(&self.scheduler).await {
                Renewal::Agent { .. } => {}
                Renewal::Removed => {
                    end_tasks(&self.runner, &self.status).await;
                    return Err(LinkError::Removed);
                }
                Renewal::Unknown | Renewal::Replica(_) => {
                    let wrong_key = ConnectionError::from(WrongKey(KeyKind::Agent));
                    return Err(file_error.map_or(wrong_key.into(), LinkError::Key));
                }
            }
        }
    }

    async fn connect_with(&self, key: &SecretKey) -> Result<Connection, ConnectionError> {
        let timeout = self.config.timing.connect;
        let stream = rt::timeout(timeout, TcpStream::connect(&self.scheduler))
            .await
            .map_err(|_| ConnectionError::TimedOut {
                what: "connecting",
                limit: timeout,
            })?
            .map_err(ConnectionError::Io)?;
        frames::dial(stream, Protocol::Agent, key, MESSAGE_BYTES_MAX, timeout).await
    }
}
