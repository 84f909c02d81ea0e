//! Publishes the leading scheduler in ZooKeeper, where upstream's clients look for it.
//!
//! Who leads is decided by the log alone. A lost session costs the entry for a moment, and nobody their scheduler.

use aurora_base::stats;
use aurora_engine::view::Lifecycle;
use aurora_net::rt::{self, Shutdown};
use aurora_scheduler::Handle;
use aurora_zookeeper::member::{Endpoint, Member};
use aurora_zookeeper::{Access, Ensemble, Registration, RegistrationEvent, RegistrationThread};
use futures_lite::FutureExt;
use std::collections::BTreeMap;
use std::time::Duration;

/// How often it looks who leads.
const LOOK: Duration = Duration::from_millis(100);

/// Where the leader is published.
#[derive(Clone, Debug)]
pub(super) struct Advertisement {
    pub(super) ensemble: Ensemble,
    pub(super) access: Access,
    pub(super) session_timeout: Duration,
    /// The directory of the server set.
    pub(super) path: String,
    /// The name of our HTTP port there.
    pub(super) endpoint: String,
}

/// Keeps the entry while this scheduler leads, until `shutdown`.
pub(super) async fn advertise(
    advertisement: Advertisement,
    place: (String, u16),
    handle: Handle,
    shutdown: Shutdown,
) {
    let mut keeper = None;
    while !shutdown.is_fired() {
        let leads = handle.view().lifecycle == Lifecycle::Active;
        if leads && keeper.is_none() {
            let registration = registration(&advertisement, &place);
            keeper = match RegistrationThread::start(registration, tell(&advertisement)) {
                Ok(keeper) => Some(keeper),
                Err(error) => {
                    log::warn!("cannot publish this scheduler in ZooKeeper: {error}");
                    None
                }
            };
        } else if !leads && let Some(keeper) = keeper.take() {
            rt::unblock(move || drop(keeper)).await;
        }
        rt::sleep(LOOK).or(shutdown.wait()).await;
    }
    rt::unblock(move || drop(keeper)).await;
}

fn registration(advertisement: &Advertisement, (host, port): &(String, u16)) -> Registration {
    let place = Endpoint {
        host: host.clone(),
        port: *port,
    };
    let member = Member {
        service_endpoint: place.clone(),
        additional_endpoints: BTreeMap::from([(advertisement.endpoint.clone(), place)]),
        shard: None,
    };
    let node = member.node(advertisement.path.clone(), true);
    let (ensemble, timeout) = (
        advertisement.ensemble.clone(),
        advertisement.session_timeout,
    );
    Registration::new(ensemble, &advertisement.access, timeout, node)
}

/// The states of a connection, as upstream names them.
const STATES: [&str; 5] = ["CONNECTED", "SUSPENDED", "RECONNECTED", "LOST", "READ_ONLY"];

/// Logs what happens, each trouble once, and counts it under upstream's names.
fn tell(advertisement: &Advertisement) -> impl FnMut(RegistrationEvent) + Send + 'static {
    let servers = advertisement.ensemble.to_string();
    let mut trouble = String::new();
    move |notice| match notice {
        RegistrationEvent::Left => set_state("LOST"),
        RegistrationEvent::Registered(path) => {
            log::info!("published as the leader in ZooKeeper at {servers}: {path}");
            set_state(if trouble.is_empty() {
                "CONNECTED"
            } else {
                "RECONNECTED"
            });
            trouble.clear();
        }
        RegistrationEvent::Trouble(why) if why == trouble => {}
        RegistrationEvent::Trouble(why) => {
            log::warn!("ZooKeeper at {servers}: {why}; this scheduler leads on");
            set_state("SUSPENDED");
            trouble = why;
        }
    }
}

/// Makes the statistics, which are there with or without a ZooKeeper.
pub(super) fn declare() {
    for state in STATES {
        let name = format!("zk_connection_state_{state}");
        stats::global().gauge(&name).set(0);
        stats::global().counter(&format!("{name}_counter"));
    }
}

fn set_state(now: &str) {
    for state in STATES {
        let name = format!("zk_connection_state_{state}");
        stats::global().gauge(&name).set(i64::from(state == now));
    }
    let name = format!("zk_connection_state_{now}_counter");
    stats::global().counter(&name).increment();
}
