//! Publishes the leading scheduler in ZooKeeper, where upstream's clients discover it.
//!
//! Leadership is decided by the log alone. A lost session removes the entry briefly, but does not affect the leader.

use crate::daemon::timeouts;
use async_channel::Sender;
use aurora_base::clock::{self, Instant};
use aurora_base::stats;
use aurora_engine::view::Lifecycle;
use aurora_net::rt::{self, Shutdown};
use aurora_scheduler::Handle;
use aurora_zookeeper::member::{Endpoint, Member};
use aurora_zookeeper::{
    ConnectionState, Directory, Registration, RegistrationEvent, RegistrationThread, Watch,
    WatchEvent,
};
use futures_lite::FutureExt;
use std::collections::BTreeMap;

/// The ZooKeeper location at which the leader is published.
#[derive(Clone, Debug)]
pub(super) struct Advertisement {
    /// The server set.
    pub(super) directory: Directory,
    /// Endpoint name of the HTTP port.
    pub(super) endpoint: String,
}

/// Maintains the entry while this scheduler is the leader, until `shutdown`.
pub(super) async fn advertise(
    advertisement: Advertisement,
    (host, port): (String, u16),
    handle: Handle,
    shutdown: Shutdown,
) {
    let endpoint = Endpoint { host, port };
    let (sender, reports) = async_channel::bounded(1);
    // Followers watch as well, so that the connection gauges are meaningful on every scheduler.
    let report = report_watch(endpoint.clone(), sender);
    let _watch = Watch::start(advertisement.directory.clone(), report)
        .inspect_err(|error| log::warn!("cannot watch ZooKeeper: {error}"));
    let (mut keeper, mut others, mut conflict_due) = (None, String::new(), Instant::NEVER);
    while !shutdown.is_fired() {
        // ORDER: before the view is read, so that no change is missed.
        let changed = handle.on_lifecycle_change();
        let leads = handle.view().lifecycle == Lifecycle::Active;
        if leads && keeper.is_none() {
            let registration = registration(&advertisement, &endpoint);
            keeper = match RegistrationThread::start(registration, log_registration(&advertisement))
            {
                Ok(keeper) => Some(keeper),
                Err(error) => {
                    log::warn!("cannot publish this scheduler in ZooKeeper: {error}");
                    None
                }
            };
        } else if !leads && let Some(keeper) = keeper.take() {
            rt::unblock(move || drop(keeper)).await;
        }
        conflict_due = report_conflict(if leads { &others } else { "" }, conflict_due);
        let mut due = conflict_due;
        if leads && keeper.is_none() {
            due = due.min(clock::now() + timeouts::ADVERTISE_RETRY_DELAY);
        }
        let reported = async { others = rt::next(&reports).await };
        let woken = changed.or(reported).or(rt::sleep_until(due));
        woken.or(shutdown.wait()).await;
    }
    rt::unblock(move || drop(keeper)).await;
}

/// Logs other published leaders if `due` has passed, and returns the next due time.
fn report_conflict(rivals: &str, due: Instant) -> Instant {
    if rivals.is_empty() {
        return Instant::NEVER;
    }
    let now = clock::now();
    if due == Instant::NEVER {
        return now + timeouts::LEADER_CONFLICT_GRACE;
    }
    if now < due {
        return due;
    }
    log::error!(
        "{rivals:?} is also published as the leader at -serverset_path, so clients may reach the wrong \
         scheduler; give each cluster its own path"
    );
    now + timeouts::LEADER_CONFLICT_REMINDER_INTERVAL
}

fn registration(advertisement: &Advertisement, endpoint: &Endpoint) -> Registration {
    let member = Member {
        service_endpoint: endpoint.clone(),
        additional_endpoints: BTreeMap::from([(advertisement.endpoint.clone(), endpoint.clone())]),
        shard: None,
    };
    let directory = &advertisement.directory;
    directory.registration(member.node(directory.path.clone(), true))
}

/// Logs each registration, and each error once.
fn log_registration(
    advertisement: &Advertisement,
) -> impl FnMut(RegistrationEvent) + Send + 'static {
    let servers = advertisement.directory.ensemble.to_string();
    let mut last_error = String::new();
    move |notice| match notice {
        RegistrationEvent::Left => {}
        RegistrationEvent::Registered(path) => {
            log::info!("published as the leader in ZooKeeper at {servers}: {path}");
            last_error.clear();
        }
        RegistrationEvent::Error(reason) if reason == last_error => {}
        RegistrationEvent::Error(reason) => {
            log::warn!("ZooKeeper at {servers}: {reason}; this scheduler remains the leader");
            last_error = reason;
        }
    }
}

/// Updates the connection gauges, and sends the addresses of published schedulers other than `own`.
fn report_watch(own: Endpoint, others: Sender<String>) -> impl FnMut(WatchEvent) + Send + 'static {
    move |event| {
        let nodes = match event {
            WatchEvent::Children(nodes) => nodes,
            WatchEvent::Error(_) | WatchEvent::Missing(_) => Vec::new(),
            WatchEvent::State(state) => return set_state(state),
        };
        let endpoints = nodes
            .iter()
            .filter_map(|node| Some(Member::decode(node)?.service_endpoint));
        let foreign = endpoints.filter(|it| *it != own);
        let addresses = Vec::from_iter(foreign.map(|it| format!("{}:{}", it.host, it.port)));
        drop(others.force_send(addresses.join(", ")));
    }
}

/// Connection states, using upstream's names.
const STATES: [&str; 5] = ["CONNECTED", "SUSPENDED", "RECONNECTED", "LOST", "READ_ONLY"];

/// Registers the metrics, which are exported whether or not ZooKeeper is configured.
pub(super) fn register_metrics() {
    for state in STATES {
        let name = format!("zk_connection_state_{state}");
        stats::global().gauge(&name).set(0);
        stats::global().counter(&format!("{name}_counter"));
    }
}

fn set_state(state: ConnectionState) {
    let now = match state {
        ConnectionState::Connected => "CONNECTED",
        ConnectionState::Lost => "LOST",
        ConnectionState::Reconnected => "RECONNECTED",
        ConnectionState::Suspended => "SUSPENDED",
    };
    log::info!("ZooKeeper connection state: {now}");
    for state in STATES {
        let name = format!("zk_connection_state_{state}");
        stats::global().gauge(&name).set(i64::from(state == now));
    }
    let name = format!("zk_connection_state_{now}_counter");
    stats::global().counter(&name).increment();
}
