//! Checks that the link ports of other hosts accept connections, so that a firewall is reported before a client hangs.

use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_forwarder::control::Route;
use aurora_net::rt::{self, Notified, Notify};
use aurora_protocol::routes::BlockedPort;
use smol::Async;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

/// A route with instances on more hosts is not checked, which bounds the cost in a large cluster.
const CHECKED_MAX: usize = 3;

/// The error of the last check of each address, and when the next one is due.
type Checks = BTreeMap<SocketAddr, (Option<String>, Instant)>;

#[derive(Clone, Debug, Default)]
pub(super) struct Reachability(Arc<(Mutex<Checks>, Notify)>);

impl Reachability {
    /// Completes when a check has finished.
    pub(super) fn change(&self) -> Notified {
        self.0.1.listen()
    }

    /// Starts the checks that are due. Returns the ports whose instances are all behind unreachable links, and the time
    /// of the next check.
    pub(super) fn update(&self, routes: &[Route]) -> (Vec<BlockedPort>, Instant) {
        let mut checks = self.0.0.lock();
        let (mut previous, mut blocked) = (std::mem::take(&mut *checks), Vec::new());
        for route in routes {
            // Skip fallbacks: an update has taken their traffic away, or the leader reports their host itself.
            let preferred = route.backends.iter().filter(|it| !it.is_fallback);
            let links = preferred.map(|it| Some(SocketAddr::new(it.address.0.ip(), it.link_port?)));
            let links = links.collect::<Option<BTreeSet<_>>>();
            let mut errors = Vec::new();
            for address in links
                .filter(|it| it.len() <= CHECKED_MAX)
                .unwrap_or_default()
            {
                let known = || previous.remove(&address).unwrap_or_default();
                let (error, due) = checks.entry(address).or_insert_with(known);
                if *due <= clock::now() {
                    *due = Instant::NEVER;
                    rt::spawn("link check", self.clone().check(address)).detach();
                }
                errors.push(error.as_ref().map(|it| (address, it.clone())));
            }
            if let Some([(address, error), ..]) =
                errors.into_iter().collect::<Option<Vec<_>>>().as_deref()
            {
                let reason = format!(
                    "cannot connect to {address}, where the instance's host accepts links: {error}; a firewall must \
                     admit this host there, as the profile aurora-cluster does"
                );
                blocked.push(BlockedPort {
                    port: route.port,
                    reason,
                    is_open: false,
                });
            }
        }
        (
            blocked,
            checks
                .values()
                .map(|it| it.1)
                .min()
                .unwrap_or(Instant::NEVER),
        )
    }

    async fn check(self, address: SocketAddr) {
        let error =
            match rt::timeout(timeouts::LINK_CHECK, Async::<TcpStream>::connect(address)).await {
                Ok(connected) => connected.err().map(|it| it.to_string()),
                Err(_) => Some("timed out".to_owned()),
            };
        let due = clock::now()
            + if error.is_some() {
                timeouts::FAILED_LINK_CHECK_INTERVAL
            } else {
                timeouts::LINK_CHECK_INTERVAL
            };
        if let Some(entry) = self.0.0.lock().get_mut(&address) {
            *entry = (error, due);
        }
        self.0.1.notify_all();
    }
}
