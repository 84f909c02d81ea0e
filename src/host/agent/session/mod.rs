//! The agent's side of its connection to the leading scheduler.
//!
//! [`run`] dials all known schedulers until one welcomes it, reports the local tasks, and executes that scheduler's
//! orders. It stays connected to the others, so that a new leader can take over immediately. Tasks keep running without
//! a connection, and unacknowledged reports are resent on the next one.
//!
//! - `search` finds the leader; `dial` handles one scheduler, from connecting to its welcome.
//! - `members` stores the schedulers that the agent has learned; `key` reads the key file.
//! - `link` is the connection to the leader: it sends all task states, then runs a reading and a writing half.
//! - `wire` sends and receives single messages.
//! - `order_handler` executes orders, except those of a deposed leader.
//! - `report_forwarder` passes the host's reports to the current connection, if any.
//! - `routing` passes route tables to the forwarder's supervisor, and blocked ports back.
//! - `usage_reporter` decides when usage reports are sent.
//! - `ledger` tracks the reports that the scheduler has not acknowledged.
//! - `drain` is the switch that stops the host from offering resources.

mod dial;
mod drain;
mod key;
mod ledger;
mod link;
mod members;
mod order_handler;
mod report_forwarder;
mod routing;
mod search;
mod usage_reporter;
mod wire;

use super::host::{
    DiskSpaceMonitor, MissingUsers, PortMonitor, Support, SupportMonitor, offered_ports,
};
use super::runner::TaskRunner;
use crate::read_policy::StoredReadPolicy;
use crate::timeouts;
use async_channel::Receiver;
use aurora_base::backoff::Backoff;
use aurora_base::rng::Rng;
use aurora_base::sync::Mutex;
use aurora_base::version;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, AgentState, Attribute, Capabilities, Capability,
    CloneOrigin, ObserverPort, Ports, Resources, TaskReport,
};
use aurora_net::network::is_public;
use aurora_net::rt::{self, Notified, Notify, Shutdown};
use aurora_protocol::agent::Hello;
use dial::LeaderConnection;
pub use drain::Drain;
use futures_lite::FutureExt;
pub use key::AgentKey;
use link::{Change, CloseReason};
pub use members::forget_members;
pub(crate) use members::public_networks;
use report_forwarder::ReportForwarder;
pub(crate) use routing::Routing;
use search::Search;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Timeouts and intervals of a session.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Timeout for each of connecting, the handshake, and the response to the hello.
    pub connect: Duration,
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// Idle time after which a connection is considered dead.
    pub dead_after: Duration,
    /// Time after which an unacknowledged report is resent.
    pub resend_after: Duration,
    /// Initial reconnect backoff.
    pub backoff_delay: Duration,
    /// Maximum reconnect backoff.
    pub backoff_delay_max: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(5),
            heartbeat: Duration::from_secs(2),
            dead_after: Duration::from_secs(7),
            resend_after: Duration::from_secs(10),
            backoff_delay: Duration::from_millis(50),
            backoff_delay_max: Duration::from_secs(2),
        }
    }
}

/// The schedulers to dial, and the description of this host.
#[derive(Clone, Debug)]
pub struct SessionConfig {
    /// The schedulers' peer addresses, `host:port`; never empty.
    pub schedulers: Vec<String>,
    /// The shared agent key.
    pub key: AgentKey,
    /// Identifies this run of the agent.
    pub session: AgentSession,
    /// Identifies this copy of the work directory.
    pub work_dir_identity: String,
    /// The path of the work directory, unless it is not UTF-8.
    pub work_dir: Option<String>,
    /// Host name.
    pub host: String,
    /// Total resources offered to tasks.
    pub total: Resources,
    /// Ports offered to tasks, in ascending order and without overlaps.
    pub ports: Ports,
    /// Host attributes.
    pub attributes: Vec<Attribute>,
    /// CPU and memory for revocable tasks, in addition to `total`.
    pub revocable: Resources,
    pub observer: ObserverPort,
    /// The port on which the forwarder accepts links.
    pub link_port: Option<u16>,
    /// Timeouts and intervals.
    pub timing: Timing,
}

/// Shared status of the session. Cheap to clone; clones share one state.
#[derive(Clone, Debug, Default)]
pub struct SessionStatus {
    scheduler: Arc<Mutex<Option<String>>>,
    /// Notified when the connected scheduler changes.
    change: Arc<Notify>,
    /// A one-line summary of the connection state, and its change notifier.
    summary: Arc<(Mutex<String>, Notify)>,
    /// Notified when this agent turns out to be a copy of a connected one.
    pub(crate) duplicate: Arc<Notify>,
    /// The directory in which learned schedulers are stored, if any.
    pub(crate) work_dir: Option<PathBuf>,
    drain: Drain,
    disk_space: DiskSpaceMonitor,
    /// Reported to the scheduler, so that it places the tasks of these roles elsewhere.
    pub(crate) missing_users: MissingUsers,
    /// The ports that other programs hold are excluded from the offer.
    pub(crate) ports: PortMonitor,
    docker_socket: Option<PathBuf>,
    pub(crate) support: SupportMonitor,
    pub(crate) routing: Routing,
    pub(crate) read_policy: StoredReadPolicy,
}

/// The part of the agent's profile that changes at run time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OfferState {
    drains: bool,
    shortage: Option<String>,
    has_engine: bool,
    original: Option<AgentId>,
    support: Support,
    missing_users: BTreeSet<String>,
    busy_ports: BTreeSet<u16>,
}

impl SessionStatus {
    /// Returns the status before the first connection. The host offers no resources while `drain` is on or `disk_space`
    /// is short of space, and accepts Docker tasks while `docker_socket` exists.
    pub fn new(drain: Drain, disk_space: DiskSpaceMonitor, docker_socket: Option<PathBuf>) -> Self {
        Self {
            drain,
            disk_space,
            docker_socket,
            ..Self::default()
        }
    }

    /// Returns the reason why no task can be stored on this host, if any.
    pub(crate) fn shortage(&self) -> Option<String> {
        self.disk_space.shortage()
    }

    fn offering(&self) -> OfferState {
        OfferState {
            drains: self.is_draining(),
            shortage: self.shortage(),
            has_engine: self.has_engine(),
            original: self.work_dir.as_deref().and_then(crate::host::original_id),
            support: self.support.current(),
            missing_users: self.missing_users.roles(),
            busy_ports: self.ports.busy(),
        }
    }

    fn has_engine(&self) -> bool {
        self.docker_socket.as_ref().is_some_and(|it| it.exists())
    }

    /// Waits until the offer differs from `sent_offer`.
    async fn differs_from(&self, sent_offer: &OfferState) {
        let drain = self.drain.differs_from(sent_offer.drains);
        let engine = async {
            while self.has_engine() == sent_offer.has_engine
                && self.support.current() == sent_offer.support
            {
                rt::tick(timeouts::CAPABILITY_POLL_INTERVAL).await;
                self.support.refresh().await;
            }
        };
        let disk_space = self.disk_space.differs_from(&sent_offer.shortage);
        let users = self.missing_users.differs_from(&sent_offer.missing_users);
        let ports = self.ports.differs_from(&sent_offer.busy_ports);
        drain.or(disk_space).or(engine).or(users).or(ports).await;
    }

    /// Whether the host is draining.
    pub(crate) fn is_draining(&self) -> bool {
        self.drain.is_on()
    }

    /// Returns the connected scheduler, as `host:port`.
    pub fn scheduler(&self) -> Option<String> {
        self.scheduler.lock().clone()
    }

    /// Returns a future that completes when [`SessionStatus::scheduler`] changes.
    pub fn change(&self) -> Notified {
        self.change.listen()
    }

    /// Describes the connected scheduler, or why there is none.
    pub fn summary(&self) -> String {
        self.summary.0.lock().clone()
    }

    /// Returns a future that completes when [`SessionStatus::summary`] changes.
    pub(crate) fn summary_change(&self) -> Notified {
        self.summary.1.listen()
    }

    fn set_summary(&self, summary: String) {
        if self.summary() != summary {
            *self.summary.0.lock() = summary;
            self.summary.1.notify_all();
        }
    }

    fn set(&self, scheduler: Option<&str>) {
        *self.scheduler.lock() = scheduler.map(str::to_owned);
        self.change.notify_all();
    }
}

/// Maintains a connection to the leading scheduler until `shutdown`.
///
/// `reports` is the host's report receiver; it is drained whether or not there is a connection.
///
/// # Panics
///
/// If no scheduler is configured.
pub async fn run<R: TaskRunner>(
    runner: R,
    reports: Receiver<TaskReport>,
    config: SessionConfig,
    status: SessionStatus,
    shutdown: Shutdown,
) {
    assert!(!config.schedulers.is_empty(), "no scheduler is configured");
    let forwarder = ReportForwarder::default();
    let config = Arc::new(config);
    let serving = serve_forever(&runner, &forwarder, &config, &status);
    let forwarding = forwarder.run(&reports);
    serving.or(forwarding).or(shutdown.wait()).await;
    status.set(None);
}

async fn serve_forever<R: TaskRunner>(
    runner: &R,
    forwarder: &ReportForwarder,
    config: &Arc<SessionConfig>,
    status: &SessionStatus,
) {
    let mut rng = Rng::from_os();
    let backoff = Backoff::new(config.timing.backoff_delay, config.timing.backoff_delay_max);
    let mut search = Search::start(runner, config, status);
    let mut successor: Option<Box<LeaderConnection>> = None;
    loop {
        let welcomed = match successor.take() {
            Some(welcomed) => *welcomed,
            None => search.find().await,
        };
        let (scheduler, term) = (welcomed.scheduler.clone(), welcomed.term);
        if welcomed.sent_offer != status.offering() {
            // The offer changed while this connection was waiting, so the scheduler has stale values.
            drop(welcomed);
            search.resume(&scheduler, Duration::ZERO);
            continue;
        }
        if let Some(policy) = welcomed.read_policy.filter(|_| !welcomed.is_guest) {
            status.read_policy.set(policy).await;
        }
        let membership = welcomed.membership.as_ref().filter(|_| !welcomed.is_guest);
        let ticket = membership.and_then(|it| it.ticket.clone());
        config.key.set_ticket(ticket).await;
        log::info!("connected to scheduler {scheduler}, which leads in term {term}");
        status.set(Some(&scheduler));
        let sent_offer = welcomed.sent_offer.clone();
        let other = async {
            status.differs_from(&sent_offer).await;
            Change::Offer
        };
        let sinks = (&status.routing, search.updates());
        let change = other.or(search.next());
        runner.set_has_leader(!welcomed.is_guest);
        let end = link::serve(runner, forwarder, config, sinks, welcomed, change).await;
        runner.set_has_leader(false);
        status.set(None);
        let mut backoff_delay = Duration::ZERO;
        match end {
            CloseReason::Left(Change::Leader(welcomed)) => {
                log::info!(
                    "switching from scheduler {scheduler} to the new leader {}",
                    welcomed.scheduler
                );
                successor = Some(welcomed);
            }
            CloseReason::Left(Change::Adopted) => {
                log::info!("scheduler {scheduler} now has jobs; reconnecting as its agent");
            }
            CloseReason::Left(Change::Offer) => {
                log::info!("this host's offer has changed; reconnecting to scheduler {scheduler}");
            }
            CloseReason::Lost(reason) => {
                log::info!(
                    "lost the connection to scheduler {scheduler}: {reason}; tasks keep running"
                );
                backoff_delay = backoff.next(backoff_delay, &mut rng);
            }
        }
        search.resume(&scheduler, backoff_delay);
    }
}

fn capabilities(offering: &OfferState) -> Capabilities {
    let support = &offering.support;
    let assumed = [
        Capability::PrivilegedPorts,
        Capability::HostView,
        Capability::Isolation,
        Capability::Recovery,
    ];
    assumed
        .into_iter()
        .chain(offering.has_engine.then_some(Capability::Docker))
        .filter(|it| !support.obstacles.contains_key(&(*it as u32)))
        .chain(support.is_quickstart.then_some(Capability::Isolation))
        .fold(
            support.capabilities.union(Capabilities::OWN_AGENT),
            Capabilities::with,
        )
}

fn public_addresses() -> Vec<String> {
    let mut addresses = aurora_forwarder::host_addresses();
    addresses.retain(|it| is_public(*it));
    addresses.iter().map(ToString::to_string).collect()
}

/// Builds the hello, the first message of a connection, which describes this host.
pub fn hello<R: TaskRunner>(runner: &R, config: &SessionConfig, offering: &OfferState) -> Hello {
    let state = match &offering.shortage {
        Some(reason) => AgentState::DiskPressure(reason.clone()),
        None if offering.drains => AgentState::Draining,
        None => AgentState::Ready,
    };
    let own_flags = runner.own_flags();
    let mut capabilities = capabilities(offering);
    if own_flags.is_some() {
        capabilities = capabilities.with(Capability::Settings);
    }
    Hello {
        agent: runner.agent_id(),
        session: config.session,
        location: config.work_dir_identity.clone(),
        host: config.host.clone(),
        total: config.total,
        ports: offered_ports(&config.ports, &offering.busy_ports),
        attributes: config.attributes.clone(),
        highest_term: runner.highest_term(),
        public_addresses: public_addresses(),
        profile: AgentProfile {
            capabilities,
            own_flags: own_flags.unwrap_or_default(),
            state,
            revocable: config.revocable,
            observer: config.observer,
            missing_users: offering.missing_users.clone(),
            version: version::version().to_owned(),
            obstacles: offering.support.obstacles.clone(),
            link_port: config.link_port,
            is_clone: offering.original.is_some(),
            origin: offering.original.clone().map(|agent| CloneOrigin {
                agent,
                machine_id: aurora_net::machine::id(),
            }),
            cgroup_error: offering.support.cgroup_error.clone(),
            platform: crate::host::platform(),
            is_quickstart: offering.support.is_quickstart,
            work_dir: config.work_dir.clone(),
        },
        waits_for_leader: true,
        accepts_membership: true,
        reports_usage: true,
    }
}
