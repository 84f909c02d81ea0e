//! The state that the session shares with the forwarder's supervisor.

use crate::timeouts;
use crate::wakeup::Wakeup;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::{PortTraffic, TaskId, TaskTraffic};
use aurora_net::rt::{Notified, Notify};
use aurora_protocol::routes::{BlockedPort, ContactReport, RouteTable};
use aurora_protocol::usage::{
    REJECTED_CLIENTS_PER_REPORT, REPORT_INTERVAL, RejectedClient, TASKS_PER_REPORT,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The leader's latest route table, and what the forwarder reports about its ports. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routing(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    table: Mutex<Option<RouteTable>>,
    blocked_ports: Mutex<Vec<BlockedPort>>,
    counts: Mutex<Counts>,
    requests: Mutex<Requests>,
    /// Each with the time until which it is reported.
    rejected_clients: Mutex<BTreeMap<RejectedClient, Instant>>,
    has_news: Wakeup,
    contacts: Mutex<ContactReport>,
    /// Whether the latest table has requested them.
    reports_contacts: AtomicBool,
    change: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    /// The ports that the leader watches. A restarted agent may get counts before it has heard of any.
    watched: BTreeSet<u16>,
    latest: BTreeMap<(u16, TaskId), TaskTraffic>,
}

/// The counts of HTTP requests for the next usage report.
#[derive(Debug, Default)]
struct Requests {
    counts: BTreeMap<(u16, Option<TaskId>), PortTraffic>,
    since: Instant,
}

impl Requests {
    /// Without a leader, counts pile up. Reported all at once, they would look like a burst.
    fn discard_if_old(&mut self) {
        if self.counts.is_empty() || clock::now().since(self.since) > REPORT_INTERVAL {
            self.counts = BTreeMap::new();
            self.since = clock::now();
        }
    }
}

impl Routing {
    /// Replaces any table that the supervisor has not taken yet.
    pub(super) fn set_table(&self, table: RouteTable) {
        let watched = table.routes.iter().filter(|it| it.is_watched);
        let watched: BTreeSet<_> = watched.map(|it| it.exposed.port).collect();
        let mut counts = self.0.counts.lock();
        counts.latest.retain(|(port, _), _| watched.contains(port));
        counts.watched = watched;
        drop(counts);
        self.0
            .reports_contacts
            .store(table.agent_key.is_some(), Ordering::Relaxed);
        *self.0.table.lock() = Some(table);
        self.0.change.notify_all();
    }

    pub(crate) fn take_table(&self) -> Option<RouteTable> {
        self.0.table.lock().take()
    }

    pub(crate) fn set_blocked_ports(&self, ports: &[BlockedPort]) {
        *self.0.blocked_ports.lock() = ports.to_vec();
        self.0.change.notify_all();
    }

    pub(super) fn blocked_ports(&self) -> Vec<BlockedPort> {
        self.0.blocked_ports.lock().clone()
    }

    pub(crate) fn set_enforced_key(&self, fingerprint: Option<String>) {
        self.0.contacts.lock().agent_key = fingerprint;
        self.0.change.notify_all();
    }

    pub(super) fn set_unreachable(&self, schedulers: Vec<String>) {
        self.0.contacts.lock().unreachable = schedulers;
        self.0.change.notify_all();
    }

    /// Returns the report, if the leader accepts one.
    pub(super) fn contacts(&self) -> Option<ContactReport> {
        let is_requested = self.0.reports_contacts.load(Ordering::Relaxed);
        is_requested.then(|| self.0.contacts.lock().clone())
    }

    pub(crate) fn set_traffic(&self, count: TaskTraffic) {
        let key = (count.port, count.task.clone());
        self.0.counts.lock().latest.insert(key, count);
        self.0.change.notify_all();
    }

    /// Returns the counts of the watched ports, if any port is watched.
    pub(super) fn traffic(&self) -> Option<Vec<TaskTraffic>> {
        let counts = self.0.counts.lock();
        let all = counts.latest.values();
        let watched = all.filter(|it| counts.watched.contains(&it.port));
        (!counts.watched.is_empty()).then(|| watched.cloned().collect())
    }

    pub(crate) fn add_requests(&self, count: PortTraffic) {
        let mut requests = self.0.requests.lock();
        requests.discard_if_old();
        let key = (count.port, count.task.clone());
        if let Some(sum) = requests.counts.get_mut(&key) {
            sum.traffic += count.traffic;
            for example in count.examples {
                example.add_to(&mut sum.examples);
            }
        } else {
            requests.counts.insert(key, count);
        }
        self.0.has_news.signal();
    }

    pub(super) fn take_requests(&self) -> Vec<PortTraffic> {
        let mut requests = self.0.requests.lock();
        requests.discard_if_old();
        self.0.has_news.clear();
        let counts = std::mem::take(&mut requests.counts).into_values();
        counts.take(TASKS_PER_REPORT).collect()
    }

    /// Records that a user was kept from an exposed port.
    pub(crate) fn add_rejected_client(&self, port: u16, user: Option<String>) {
        let until = clock::now() + timeouts::REJECTION_RETENTION;
        self.0
            .rejected_clients
            .lock()
            .insert(RejectedClient { port, user }, until);
        self.0.has_news.signal();
    }

    pub(super) fn rejected_clients(&self) -> Vec<RejectedClient> {
        let mut clients = self.0.rejected_clients.lock();
        clients.retain(|_, until| clock::now() < *until);
        clients
            .keys()
            .take(REJECTED_CLIENTS_PER_REPORT)
            .cloned()
            .collect()
    }

    /// Completes once there are request counts or rejections to report. Only one caller may wait.
    pub(super) async fn wait_for_news(&self) {
        self.0.has_news.wait().await;
    }

    /// Completes when any routing state other than those changes.
    pub(crate) fn change(&self) -> Notified {
        self.0.change.listen()
    }
}
