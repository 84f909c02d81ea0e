//! Finds the ports that isolated tasks listen on, although their jobs do not name them.
//!
//! The kernel does not announce new sockets, so they are polled.

use super::foreign_sockets::Owner;
use super::local::Tasks;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_executor::os::{ListeningSocket, listening_sockets};
use aurora_model::TaskId;
use aurora_net::rt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Holder {
    Task(TaskId),
    /// None of the tasks. The socket was first seen at this time.
    Other(Instant),
}

/// The tasks whose other ports are closed.
#[derive(Debug, Default)]
struct Watched {
    owners: BTreeMap<TaskId, Owner>,
    /// The ports that need no search, because some task of the host has them by name.
    known: BTreeSet<u16>,
}

#[derive(Debug, Default)]
pub(super) struct OtherPorts {
    watched: Arc<Watched>,
    /// By port and inode.
    sockets: BTreeMap<(u16, u64), Holder>,
    ports: BTreeMap<u16, TaskId>,
}

impl OtherPorts {
    /// Watches these tasks from now on. Returns their other ports.
    pub(super) async fn update(&mut self, tasks: &Tasks) -> &BTreeMap<u16, TaskId> {
        let mut watched = Watched::default();
        for (id, task) in tasks.iter().filter(|(_, it)| !it.is_private) {
            watched.known.extend(&task.known_ports);
            watched.known.extend(&task.targets);
            if task.closes_other_ports {
                watched.owners.insert(id.clone(), task.into());
            }
        }
        self.watched = Arc::new(watched);
        let ports = self.scan().await;
        for (port, task) in ports.iter().filter(|it| !self.ports.contains_key(it.0)) {
            log::info!(
                "task {task} listens on port {port}, which its job does not expose; closing it to machines outside \
                 the cluster. To open it, add Expose('NAME', {port}, target={port}, public=True)"
            );
        }
        self.ports = ports;
        &self.ports
    }

    /// Completes when [`Self::update`] would return other ports.
    pub(super) async fn change(&mut self) {
        if self.watched.owners.is_empty() {
            return std::future::pending().await;
        }
        loop {
            rt::tick(timeouts::OTHER_PORT_POLL_INTERVAL).await;
            if self.scan().await != self.ports {
                return;
            }
        }
    }

    async fn scan(&mut self) -> BTreeMap<u16, TaskId> {
        // Most polls find nothing, and need no other thread.
        let found = self.watched.candidates();
        let (watched, previous) = (Arc::clone(&self.watched), self.sockets.clone());
        self.sockets = if found.is_empty() {
            BTreeMap::new()
        } else {
            rt::unblock(move || watched.classify(found, &previous, clock::now())).await
        };
        let own = |((port, _), holder): (&(u16, u64), &Holder)| match holder {
            Holder::Task(task) => Some((*port, task.clone())),
            Holder::Other(_) => None,
        };
        self.sockets.iter().filter_map(own).collect()
    }
}

impl Watched {
    /// Returns the listeners that may be other ports of these tasks.
    fn candidates(&self) -> Vec<ListeningSocket> {
        if self.owners.is_empty() {
            return Vec::new();
        }
        let is_candidate = |socket: &ListeningSocket| {
            !socket.address.ip().is_loopback()
                && !self.known.contains(&socket.address.port())
                && self.owners.values().any(|it| it.uids.contains(&socket.uid))
        };
        listening_sockets().filter(is_candidate).collect()
    }

    /// Blocks.
    fn classify(
        &self,
        found: Vec<ListeningSocket>,
        previous: &BTreeMap<(u16, u64), Holder>,
        now: Instant,
    ) -> BTreeMap<(u16, u64), Holder> {
        let mut sockets = BTreeMap::new();
        for socket in found {
            let key = (socket.address.port(), socket.inode);
            // The user's logins and other tasks have the same UID, so only a search of the processes decides.
            let search = |seen| {
                let all = self.owners.iter();
                let mut candidates = all.filter(|(_, it)| it.uids.contains(&socket.uid));
                let found = candidates.find(|(_, it)| it.has_socket(socket.inode));
                found.map_or(Holder::Other(seen), |(task, _)| Holder::Task(task.clone()))
            };
            let holder = match previous.get(&key) {
                Some(Holder::Task(task)) if self.owners.contains_key(task) => {
                    Holder::Task(task.clone())
                }
                Some(Holder::Other(seen)) if *seen + timeouts::FOREIGN_SOCKET_SETTLED <= now => {
                    Holder::Other(*seen)
                }
                // A task may listen before the agent knows its processes.
                Some(Holder::Other(seen)) => search(*seen),
                Some(Holder::Task(_)) | None => search(now),
            };
            sockets.insert(key, holder);
        }
        sockets
    }
}
