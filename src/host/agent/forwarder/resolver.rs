//! Resolves the hosts of backends in the background, so that a slow name server does not delay route tables.

use crate::timeouts;
use aurora_base::address::HostPort;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_net::rt::{self, Notified, Notify};
use futures_lite::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Debug, Default)]
struct Entry {
    /// The last successful result.
    ip: Option<IpAddr>,
    /// [`Instant::NEVER`] during a lookup.
    expires: Instant,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Resolver {
    cache: Arc<Mutex<BTreeMap<String, Entry>>>,
    change: Arc<Notify>,
}

impl Resolver {
    pub(super) fn get(&self, host: &str) -> Option<IpAddr> {
        self.cache.lock().get(host)?.ip
    }

    /// Completes when an address changes.
    pub(super) fn change(&self) -> Notified {
        self.change.listen()
    }

    /// Resolves the hosts that are new or expired, and drops all others. Waits briefly for the new ones.
    pub(super) async fn refresh(&self, hosts: BTreeSet<&str>) {
        let (running, finished) = async_channel::bounded::<()>(1);
        self.cache
            .lock()
            .retain(|host, _| hosts.contains(host.as_str()));
        for host in hosts {
            let mut cache = self.cache.lock();
            let is_new = !cache.contains_key(host);
            let entry = cache.entry(host.to_owned()).or_default();
            if entry.expires <= clock::now() {
                entry.expires = Instant::NEVER;
                let (resolver, host) = (self.clone(), host.to_owned());
                let running = is_new.then(|| running.clone());
                let lookup = rt::unblock(move || {
                    resolver.lookup(&host, is_new);
                    drop(running);
                });
                rt::spawn("resolver", lookup).detach();
            }
        }
        drop(running);
        let finished = async { finished.recv().await.unwrap_or_default() };
        finished.or(rt::sleep(timeouts::DNS_FIRST_LOOKUP)).await;
    }

    fn lookup(&self, host: &str, is_new: bool) {
        // Many servers listen on IPv4 only.
        let ips = HostPort::new(host, 0).resolve().map(|it| it.ip());
        let ip = ips.min_by_key(|it| (it.is_loopback(), it.is_ipv6()));
        if ip.is_none() && is_new {
            log::warn!(
                "cannot resolve {host}; forwarding to the address that the scheduler reports, if any"
            );
        }
        if let Some(entry) = self.cache.lock().get_mut(host) {
            entry.expires =
                clock::now() + ip.map_or(timeouts::DNS_FAILURE_TTL, |_| timeouts::DNS_TTL);
            if ip.is_some() && ip != entry.ip {
                entry.ip = ip;
                self.change.notify_all();
            }
        }
    }
}
