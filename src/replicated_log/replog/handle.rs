//! The public interface of the log: a handle for requests, and the resulting events.

use super::ENTRY_BYTES_MAX;
use super::cluster::Owner;
use super::error::AppendError;
use super::peers::{Network, PeerInfo};
use super::successor::Successor;
use super::wire::{Change, Response};
use async_channel::{Receiver, Sender};
use aurora_base::clock;
use aurora_base::sync::Mutex;
use aurora_net::rt::{Notified, Notify};
use aurora_paxos::{Ballot, Configuration, Member, Position, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

pub use super::wire::StatusReport as EnsembleStatus;
pub use aurora_paxos::Status as ReplicaStatus;

/// An event from the log. Events arrive in order on a bounded channel that applies backpressure.
#[derive(Clone, Debug)]
pub enum LogEvent {
    /// The term has ended. In-flight entries may or may not have been appended.
    Discarded {
        /// The term.
        ballot: Ballot,
    },
    /// This replica is now the leader. All earlier entries have been delivered as `Learned`.
    Leading {
        /// The ballot to use for appends.
        ballot: Ballot,
    },
    /// An appended entry is learned: it is immutable and is retained until truncated.
    ///
    /// Positions increase, with gaps for the log's internal entries.
    Learned {
        /// The position of the entry.
        position: Position,
        /// The ballot that it was accepted under.
        ballot: Ballot,
        /// The ticket passed to [`LogHandle::append`], if this replica appended the entry in its current term.
        ticket: Option<u64>,
        /// The appended bytes.
        payload: Arc<[u8]>,
    },
    /// The disk has failed. The process must exit, and recovers on restart.
    Poisoned {
        /// The cause.
        reason: String,
    },
    /// A read cannot be served: this replica is no longer the leader, or cannot confirm that it is.
    ReadFailed {
        /// The token passed to [`LogHandle::read`].
        token: u64,
    },
    /// A read may be served from the entries delivered before this event.
    ReadReady {
        /// The token passed to [`LogHandle::read`].
        token: u64,
    },
    /// The other replicas have rejected this one. The process must exit, and an operator must intervene.
    Rejected {
        /// The cause and the remedy.
        reason: String,
    },
    /// This replica missed truncated entries: the state must be rebuilt from the entries starting at `first`.
    Skipped {
        /// The first retained position.
        first: Position,
    },
    /// The status of the replica. `Empty` is repeated periodically.
    Status(ReplicaStatus),
}

/// Metrics for `/vars`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// The first retained position.
    pub first: u64,
    /// The learned watermark.
    pub learned: u64,
    /// The highest accepted or learned position.
    pub end: u64,
    /// Number of entries accepted by `append` since startup.
    pub appends: u64,
    /// Total size of those entries.
    pub append_bytes: u64,
    /// Number of group commits since startup.
    pub commits: u64,
    /// Total duration of all commits, including syncs.
    pub commit_nanos_total: u64,
    /// Duration of the last commit.
    pub commit_nanos_last: u64,
    /// Duration of the slowest commit.
    pub commit_nanos_max: u64,
    /// Number of queued commands.
    pub queued: u64,
    /// Disk usage, sampled about once a second.
    pub disk_bytes: u64,
    /// Number of journal files.
    pub journals: u64,
}

/// A request to the run loop.
#[derive(Debug)]
pub(super) enum Command {
    Append {
        ballot: Ballot,
        ticket: u64,
        payload: Arc<[u8]>,
    },
    /// A membership change requested by an operator.
    Change {
        change: Change,
        reply: Sender<Response>,
    },
    Close {
        closed: Sender<()>,
    },
    HandOver {
        /// Receives whether a leadership transfer was started.
        done: Sender<bool>,
    },
    Read {
        ballot: Ballot,
        token: u64,
    },
    Truncate {
        ballot: Ballot,
        to: Position,
    },
}

/// The receiving end of the command queue.
///
/// Dropping it drains the queue. Each command holds the channel on which its caller waits, and the queue would
/// otherwise keep those alive as long as any handle exists.
pub(super) struct Commands(Receiver<Command>);

impl Commands {
    pub(super) fn new(queue: Receiver<Command>) -> Self {
        Self(queue)
    }
}

impl Deref for Commands {
    type Target = Receiver<Command>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Drop for Commands {
    fn drop(&mut self) {
        self.0.close();
        while let Ok(command) = self.0.try_recv() {
            drop(command);
        }
    }
}

/// The state that the run loop publishes.
#[derive(Clone, Debug)]
pub(super) struct PublishedState {
    pub(super) status: ReplicaStatus,
    pub(super) leading: Option<Ballot>,
    /// The ballot of the presumed leader.
    pub(super) leader: Option<Ballot>,
    /// Whether this replica is the leader and the only member of its latest configuration.
    pub(super) is_alone: bool,
    /// Whether the owner declines to lead: see [`LogHandle::stand_aside`].
    pub(super) stands_aside: bool,
    pub(super) stats: LogStats,
    pub(super) ensemble: Ensemble,
    pub(super) owner: Option<Arc<dyn Owner>>,
    pub(super) successor: Option<Successor>,
}

impl PublishedState {
    /// Clears the leadership state when the loop exits.
    pub(super) fn retire(&mut self) {
        self.leading = None;
        self.leader = None;
        self.is_alone = false;
        // The owner holds a handle, so this breaks a reference cycle.
        self.owner = None;
    }
}

/// The locally known state of the ensemble.
#[derive(Clone, Debug, Default)]
pub(super) struct Ensemble {
    pub(super) me: Member,
    pub(super) address: Arc<str>,
    pub(super) configuration: Option<Arc<Configuration>>,
    /// Configurations that an election also needs a quorum of. Empty while a leader is known.
    pub(super) unlearned: Vec<Arc<Configuration>>,
    pub(super) is_formed: bool,
    pub(super) promised: Ballot,
    pub(super) removed: BTreeSet<ReplicaId>,
    /// The reasons why learners cannot be promoted, or why this replica cannot join.
    pub(super) obstacles: BTreeMap<ReplicaId, String>,
    /// The reasons why the leader has not adopted the new addresses of voters.
    pub(super) move_obstacles: BTreeMap<ReplicaId, String>,
}

impl Ensemble {
    /// Returns the address that the cluster uses for this replica: the stored one, until it has adopted a new one.
    pub(super) fn adopted_address(&self) -> &Arc<str> {
        let Some(voters) = self.configuration.as_ref().map(|it| &it.members) else {
            return &self.address;
        };
        // A standalone scheduler uses a new address at once, because no other voter has to confirm it.
        let is_waiting = voters.len() > 1 || self.move_obstacles.contains_key(&self.me.id);
        let is_new = voters.values().all(|it| it.address != self.address);
        match voters.get(&self.me.id) {
            Some(slot) if is_waiting && is_new && !slot.address.is_empty() => &slot.address,
            Some(_) | None => &self.address,
        }
    }

    /// Returns the configuration to report: the first that lacks a connected quorum, and otherwise the learned one.
    pub(super) fn effective(
        &self,
        known: &BTreeMap<ReplicaId, PeerInfo>,
    ) -> Option<&Arc<Configuration>> {
        let is_up =
            |id: &&ReplicaId| **id == self.me.id || known.get(id).is_some_and(|it| it.is_connected);
        let mut all = self.configuration.iter().chain(&self.unlearned);
        let blocked = all.find(|it| it.members.keys().filter(is_up).count() < it.quorum as usize);
        blocked.or(self.configuration.as_ref())
    }
}

#[derive(Debug)]
pub(super) struct Shared {
    state: Mutex<PublishedState>,
    /// Notified after each iteration of the run loop.
    pub(super) activity: Notify,
}

impl Shared {
    pub(super) fn new(status: ReplicaStatus) -> Self {
        let state = Mutex::new(PublishedState {
            status,
            leading: None,
            leader: None,
            is_alone: false,
            stands_aside: false,
            stats: LogStats::default(),
            ensemble: Ensemble::default(),
            owner: None,
            successor: None,
        });
        let activity = Notify::default();
        Self { state, activity }
    }

    /// The state remains consistent even if a thread panicked while holding the lock.
    pub(super) fn lock(&self) -> MutexGuard<'_, PublishedState> {
        self.state.lock()
    }
}

/// A handle to the log. Cheap to clone; the log closes when the last handle is dropped.
#[derive(Clone)]
pub struct LogHandle {
    pub(super) commands: Sender<Command>,
    pub(super) shared: Arc<Shared>,
    pub(super) network: Option<Network>,
    pub(super) path: Arc<Path>,
}

impl std::fmt::Debug for LogHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogHandle")
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}

impl LogHandle {
    /// Returns the voting status of the replica.
    pub fn status(&self) -> ReplicaStatus {
        self.shared.lock().status
    }

    /// Returns this replica's address if its peers have revoked its keys.
    pub fn revoked_address(&self) -> Option<String> {
        let is_revoked = self.network.as_ref().is_some_and(Network::is_revoked);
        is_revoked.then(|| self.shared.lock().ensemble.address.to_string())
    }

    /// Whether this replica was removed from its cluster, and knows no leader to refer to.
    pub fn is_cut_off(&self) -> bool {
        let is_revoked = self.network.as_ref().is_some_and(Network::is_revoked);
        let shown = self.shared.lock();
        shown.leader.is_none()
            && (is_revoked || shown.ensemble.removed.contains(&shown.ensemble.me.id))
    }

    /// Whether the replica's disk is full, so that further entries use up its reserve.
    pub fn is_disk_full(&self) -> bool {
        super::reserve::is_disk_full(&self.path)
    }

    /// Returns this replica's ballot if it is the leader.
    pub fn leading(&self) -> Option<Ballot> {
        self.shared.lock().leading
    }

    /// Appends `payload` under `ballot`. Waits while the queue is full.
    ///
    /// `Ok` means that the entry is queued. It is later delivered as [`LogEvent::Learned`] with `ticket`, in append
    /// order, unless the term ends with [`LogEvent::Discarded`], in which case its outcome is unknown. Events apply
    /// backpressure, so another fiber must receive them while this call waits.
    ///
    /// # Errors
    ///
    /// If the entry has not been appended and never will be.
    ///
    /// # Cancellation
    ///
    /// If the future is dropped before it completes, nothing is appended.
    pub async fn append(
        &self,
        ballot: Ballot,
        ticket: u64,
        payload: Vec<u8>,
    ) -> Result<(), AppendError> {
        if payload.len() > ENTRY_BYTES_MAX {
            return Err(AppendError::TooLarge {
                bytes: payload.len(),
                limit: ENTRY_BYTES_MAX,
            });
        }
        self.send_request(
            ballot,
            Command::Append {
                ballot,
                ticket,
                // Copy here, while the data is in this CPU's cache, rather than on the log's thread.
                payload: payload.into(),
            },
        )
        .await
    }

    /// Discards all entries below `to`, which must be learned. The truncation is itself a log entry.
    ///
    /// # Errors
    ///
    /// As for [`LogHandle::append`], and if `to` is beyond the end.
    pub async fn truncate(&self, ballot: Ballot, to: Position) -> Result<(), AppendError> {
        let learned = Position(self.shared.lock().stats.learned);
        if to > learned.next() {
            return Err(AppendError::BeyondEnd { to, learned });
        }
        self.send_request(ballot, Command::Truncate { ballot, to })
            .await
    }

    /// Requests confirmation that this replica is still the leader of `ballot` and has learned every entry acknowledged
    /// so far. Waits while the queue is full.
    ///
    /// The result is [`LogEvent::ReadReady`] with `token`, delivered after every entry that it covers, or
    /// [`LogEvent::ReadFailed`]. Concurrent reads share one round trip to the peers.
    ///
    /// # Errors
    ///
    /// If the request was not queued. No event will follow.
    ///
    /// # Cancellation
    ///
    /// If the future is dropped before it completes, nothing is requested.
    pub async fn read(&self, ballot: Ballot, token: u64) -> Result<(), AppendError> {
        self.send_request(ballot, Command::Read { ballot, token })
            .await
    }

    /// Returns the ballot of the presumed leader, which may be this replica.
    ///
    /// Returns `None` if there has been no contact with a leader for an election timeout.
    pub fn leader(&self) -> Option<Ballot> {
        self.shared.lock().leader
    }

    /// Whether this replica is the leader and the only member, taking any pending change into account.
    pub fn is_alone(&self) -> bool {
        self.shared.lock().is_alone
    }

    /// Sets whether the owner is unable to act as leader. The replica still votes and accepts but does not campaign; a
    /// current term continues.
    pub fn stand_aside(&self, stands_aside: bool) {
        self.shared.lock().stands_aside = stands_aside;
    }

    /// Returns the feature level of the log, which no entry exceeds. While this replica leads, it is at least
    /// [`FEATURE_LEVEL_FLOOR`](aurora_base::version::FEATURE_LEVEL_FLOOR).
    pub fn feature_level(&self) -> u32 {
        let shown = self.shared.lock();
        let configuration = shown.ensemble.configuration.as_ref();
        configuration.map_or(1, |it| it.feature_level)
    }

    /// Transfers leadership to another replica once it has learned all appended entries. Returns `false` if no
    /// successor is available or this replica is not the leader.
    pub async fn hand_over(&self) -> bool {
        let (done, is_done) = async_channel::bounded(1);
        if self
            .commands
            .send(Command::HandOver { done })
            .await
            .is_err()
        {
            return false;
        }
        is_done.recv().await.unwrap_or(false)
    }

    /// Returns the status of the ensemble as seen from this replica.
    pub fn ensemble(&self) -> EnsembleStatus {
        let shown = self.shared.lock().clone();
        let known = self
            .network
            .as_ref()
            .map(Network::known)
            .unwrap_or_default();
        super::report::report(&shown, &known, clock::now())
    }

    async fn send_request(&self, ballot: Ballot, command: Command) -> Result<(), AppendError> {
        if self.commands.is_closed() {
            return Err(AppendError::Closed);
        }
        if self.leading() != Some(ballot) {
            return Err(AppendError::NotCoordinator);
        }
        let sent = self.commands.send(command).await;
        sent.map_err(|_| AppendError::Closed)
    }

    /// Returns metrics for `/vars`. Never waits for the disk.
    pub fn stats(&self) -> LogStats {
        LogStats {
            queued: self.commands.len() as u64,
            ..self.shared.lock().stats
        }
    }

    /// Completes when the log's state may have changed, so that observers need not poll an idle log.
    pub fn on_activity(&self) -> Notified {
        self.shared.activity.listen()
    }

    /// Completes all pending writes, stops the writer thread and closes the files.
    ///
    /// Entries still in the queue are dropped. Does nothing if the log is already closed.
    pub async fn close(&self) {
        let (closed, is_closed) = async_channel::bounded(1);
        if self.commands.send(Command::Close { closed }).await.is_ok() {
            // Nothing is ever sent: the run loop drops the sender when it exits.
            is_closed.recv().await.unwrap_or_default();
        }
    }
}

impl LogStats {
    pub(super) fn count_commit(&mut self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.commits += 1;
        self.commit_nanos_last = nanos;
        self.commit_nanos_total = self.commit_nanos_total.saturating_add(nanos);
        self.commit_nanos_max = self.commit_nanos_max.max(nanos);
    }
}
