//! Finds the ports that isolated tasks listen on, although their jobs do not name them.
//!
//! The kernel does not announce new sockets, so they are polled. The firewall cannot wait for that, and knows only a
//! socket's user. So no listener of such a task's user answers other machines until it is known to be meant for them.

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
    /// None of the tasks. The socket may answer from this time on.
    OtherAfter(Instant),
}

/// The tasks whose other ports are closed.
#[derive(Debug, Default)]
struct Watched {
    owners: BTreeMap<TaskId, Owner>,
    /// The ports that need no search, because some task of the host has them by name.
    known: BTreeSet<u16>,
    /// See [`Listeners::uids`].
    uids: BTreeSet<u32>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Listeners {
    /// The other ports of the watched tasks.
    pub(super) of_tasks: BTreeMap<u16, TaskId>,
    /// The users whose listeners answer other machines only on the `intended` ports.
    pub(super) uids: BTreeSet<u32>,
    /// The ports that tasks have by name, and those of programs outside the watched tasks.
    pub(super) intended: BTreeSet<u16>,
}

#[derive(Debug, Default)]
pub(super) struct OtherPorts {
    watched: Arc<Watched>,
    /// By port and inode.
    sockets: BTreeMap<(u16, u64), Holder>,
    listeners: Listeners,
}

impl OtherPorts {
    /// Watches these tasks from now on.
    pub(super) async fn update(&mut self, tasks: &Tasks) -> &Listeners {
        let mut watched = Watched::default();
        for (id, task) in tasks.iter().filter(|(_, it)| !it.is_private) {
            watched.known.extend(&task.known_ports);
            watched.known.extend(&task.targets);
            if task.closes_other_ports {
                watched.owners.insert(id.clone(), task.into());
                // Root also runs the host's SSH server, which must never depend on the agent.
                if task.uid != 0 && !task.is_terminal {
                    watched.uids.insert(task.uid);
                }
            }
        }
        self.watched = Arc::new(watched);
        let listeners = self.scan().await;
        let all = listeners.of_tasks.iter();
        for (port, task) in all.filter(|it| !self.listeners.of_tasks.contains_key(it.0)) {
            log::info!(
                "task {task} listens on port {port}, which its job does not expose; closing it to machines outside \
                 the cluster. To open it, add Expose('NAME', {port}, target={port}, public=True)"
            );
        }
        self.listeners = listeners;
        &self.listeners
    }

    /// Completes when [`Self::update`] would return other listeners.
    pub(super) async fn change(&mut self) {
        if self.watched.owners.is_empty() {
            return std::future::pending().await;
        }
        loop {
            rt::tick(timeouts::OTHER_PORT_POLL_INTERVAL).await;
            if self.scan().await != self.listeners {
                return;
            }
        }
    }

    async fn scan(&mut self) -> Listeners {
        // Most polls find nothing, and need no other thread.
        let (found, now) = (self.watched.candidates(), clock::now());
        self.sockets = if found.is_empty() {
            BTreeMap::new()
        } else {
            let (watched, previous) = (Arc::clone(&self.watched), self.sockets.clone());
            let started = self.listeners.uids.clone();
            rt::unblock(move || watched.classify(found, &previous, &started, now)).await
        };
        let mut listeners = Listeners {
            of_tasks: BTreeMap::new(),
            uids: self.watched.uids.clone(),
            intended: self.watched.known.clone(),
        };
        for ((port, _), holder) in &self.sockets {
            match holder {
                Holder::Task(task) => drop(listeners.of_tasks.insert(*port, task.clone())),
                Holder::OtherAfter(time) => {
                    listeners.intended.extend((*time <= now).then_some(port))
                }
            }
        }
        listeners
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

    /// A task starts only after a scan for its user. `started` are the users that have had one. Blocks.
    fn classify(
        &self,
        found: Vec<ListeningSocket>,
        previous: &BTreeMap<(u16, u64), Holder>,
        started: &BTreeSet<u32>,
        now: Instant,
    ) -> BTreeMap<(u16, u64), Holder> {
        let mut sockets = BTreeMap::new();
        for socket in found {
            let key = (socket.address.port(), socket.inode);
            // The user's logins and other tasks have the same UID, so only a search of the processes decides.
            let search = |time| {
                let all = self.owners.iter();
                let mut candidates = all.filter(|(_, it)| it.uids.contains(&socket.uid));
                let found = candidates.find(|(_, it)| it.has_socket(socket.inode));
                found.map_or(Holder::OtherAfter(time), |(task, _)| {
                    Holder::Task(task.clone())
                })
            };
            let holder = match previous.get(&key) {
                Some(Holder::Task(task)) if self.owners.contains_key(task) => {
                    Holder::Task(task.clone())
                }
                Some(Holder::OtherAfter(time))
                    if *time + timeouts::FOREIGN_SOCKET_SETTLED <= now =>
                {
                    Holder::OtherAfter(*time)
                }
                Some(Holder::OtherAfter(time)) => search(*time),
                None if !started.contains(&socket.uid) => search(now),
                Some(Holder::Task(_)) | None => search(now + timeouts::FOREIGN_SOCKET_GRACE),
            };
            sockets.insert(key, holder);
        }
        sockets
    }
}
