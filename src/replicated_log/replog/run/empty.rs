//! An uninitialized replica. It joins an ensemble that has a member slot at its address, or the one given by
//! `-native_log_join`.

use super::members::{self, Members};
use super::{Receivers, Runner};
use crate::error::OpenError;
use crate::handle::{Command, LogEvent, ReplicaStatus};
use crate::open;
use crate::peers::{PeerEvent, PeerInfo};
use crate::timeouts;
use crate::wire::{Hello, Keepalive, Rejection, Response};
use async_channel::TrySendError;
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use aurora_net::rt;
use aurora_paxos::{Ballot, Configuration, Member, Options, Position, Status};
use futures_lite::FutureExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// A replica that has no on-disk state yet.
pub(crate) struct Empty {
    /// The log directory.
    pub path: PathBuf,
    /// Interval at which the `Empty` status is reported.
    pub interval: Duration,
    /// The identity to use when joining an ensemble.
    pub member: Member,
    /// The core options to use after joining.
    pub options: Options,
    /// The channel endpoints of the run loop.
    pub receivers: Receivers,
    /// The ensemble as described by the flags.
    pub members: Members,
    /// Randomness for the replica after it has joined.
    pub rng: Rng,
}

/// An input of the loop.
enum Input {
    Command(Option<Command>),
    Due,
    Peer(PeerEvent),
}

/// Returns the keepalive of an empty replica.
fn pulse() -> Keepalive {
    Keepalive {
        sequence: 0,
        promised: Ballot::ZERO,
        status: Status::Empty,
        is_leading: false,
        first: Position::FIRST,
        learned: Position::ZERO,
        end: Position::ZERO,
    }
}

impl Empty {
    /// Returns the `Hello` of an empty replica.
    pub(crate) fn hello(members: &Members, member: Member) -> Hello {
        // A placeholder cluster that is never formed.
        let configuration = Configuration::alone(0, member);
        members.hello(member, &configuration, false, pulse())
    }

    /// Runs until all handles are dropped, the log is closed, or the joined replica exits.
    pub(crate) async fn run(self) {
        if let Some(transport) = &self.receivers.transport {
            transport.network.listen(transport.incoming.clone());
        }
        let mut notice = Instant::ZERO;
        loop {
            let now = clock::now();
            if now >= notice {
                notice = now + self.interval;
                if !self.report_empty() {
                    return;
                }
            }
            let peers = self.dial();
            if let Some(peer) = peers.iter().find(|peer| self.admits(peer)) {
                return self.join_ensemble(&peer.hello).await;
            }
            // A new leader is visible only in keepalives, which produce no events, so poll.
            let poll = (!peers.is_empty()).then(|| now + timeouts::LEADER_POLL_INTERVAL);
            match self.input(notice.min(poll.unwrap_or(Instant::NEVER))).await {
                Input::Command(None | Some(Command::Close { .. })) => return self.close(),
                Input::Command(Some(Command::Change { reply, .. })) => {
                    let text = "this replica is not initialized and is not the leader".to_owned();
                    members::respond(&reply, Response::Failed { text });
                }
                Input::Command(Some(command)) => members::reject(command),
                Input::Peer(PeerEvent::Rejected { address, rejection }) => match rejection {
                    Rejection::Foreign(reason)
                    | Rejection::RolledBack(reason)
                    | Rejection::Twice(reason) => {
                        self.report(format!("rejected by {address}: {reason}"));
                    }
                    Rejection::Duplicate | Rejection::Yourself => {}
                },
                Input::Due
                | Input::Peer(
                    PeerEvent::Foreign(_)
                    | PeerEvent::Gone(_)
                    | PeerEvent::Hello
                    | PeerEvent::Message(_)
                    | PeerEvent::Profile(_)
                    | PeerEvent::CapacityAvailable,
                ) => {}
            }
        }
    }

    /// Dials the peers listed in the flags, and their fellow members to find the leader. Returns the connected peers
    /// that belong to an ensemble.
    fn dial(&self) -> Vec<PeerInfo> {
        let Some(transport) = &self.receivers.transport else {
            return Vec::new();
        };
        let mut peers: Vec<PeerInfo> = transport.network.known().into_values().collect();
        peers.retain(|peer| peer.is_connected && peer.hello.is_formed);
        let mut addresses = self.members.peers() | &self.members.join;
        if !self.members.join.is_empty() {
            let voters = peers.iter().flat_map(|peer| peer.hello.voters());
            addresses.extend(voters.map(|slot| Arc::clone(&slot.address)));
        }
        addresses.retain(|address| !address.is_empty());
        transport.network.dial(&addresses);
        peers
    }

    /// Logs and publishes why this replica cannot join, if the reason is new.
    fn report(&self, obstacle: String) {
        let mut shown = self.receivers.shared.lock();
        let obstacles = &mut shown.ensemble.obstacles;
        if obstacles.values().all(|known| *known != obstacle) {
            log::warn!("cannot join the cluster: {obstacle}");
            obstacles.insert(self.member.id, obstacle);
        }
    }

    /// Logs and reports the `Empty` status. Returns `false` if the event receiver was dropped.
    fn report_empty(&self) -> bool {
        if self.members.join.is_empty() {
            log::info!(
                "Replica in EMPTY status: the replicated log in {} has not been initialized. {}",
                self.path.display(),
                aurora_base::advice::initialize_log(
                    Some(&self.path),
                    self.members.peers().len() > 1
                )
            );
        } else {
            let join: Vec<&str> = self.members.join.iter().map(|it| &**it).collect();
            log::info!(
                "Replica in EMPTY status: waiting to join through {}",
                join.join(", ")
            );
        }
        let status = LogEvent::Status(ReplicaStatus::Empty);
        match self.receivers.events.try_send(status) {
            Err(TrySendError::Closed(_)) => {
                self.close();
                false
            }
            Ok(()) | Err(TrySendError::Full(_)) => true,
        }
    }

    async fn input(&self, due: Instant) -> Input {
        let command = async { Input::Command(self.receivers.commands.recv().await.ok()) };
        let due = async {
            rt::sleep(due.since(clock::now())).await;
            Input::Due
        };
        let events = self.receivers.transport.as_ref().map(|it| &it.events);
        let events = async { Input::Peer(rt::next(events).await) };
        command.or(events).or(due).await
    }

    /// Whether the ensemble of `peer` has a member slot at this address, or accepts this replica as a learner.
    fn admits(&self, peer: &PeerInfo) -> bool {
        let address = self.members.address();
        let has_slot = peer.hello.slots.iter().any(|slot| slot.address == *address);
        let may_join = !self.members.join.is_empty();
        // A replica without peers may be waiting for a restore, which a leftover learner must not prevent.
        let is_trusted = peer.pulse.is_leading || (has_slot && self.members.peers().len() > 1);
        !address.is_empty() && is_trusted && (has_slot || may_join)
    }

    /// Creates the on-disk state and runs as a replica that must catch up before voting.
    async fn join_ensemble(mut self, hello: &Hello) {
        log::info!(
            "joining the ensemble {:032x} of {} as replica {}",
            hello.cluster,
            hello.address,
            self.member.id
        );
        self.members.home = Some(hello.cluster);
        let (path, member) = (self.path.clone(), self.member);
        let opened = rt::unblock(move || open::create_joining(&path, member)).await;
        let events = self.receivers.events.clone();
        let path = self.path.clone();
        let started = opened.and_then(|(disk, recovered)| {
            let (options, receivers) = (self.options, self.receivers);
            Runner::new(disk, recovered, options, receivers, self.members, self.rng)
                .map_err(|cause| OpenError::Io { path, cause })
        });
        match started {
            Ok(runner) => runner.run().await,
            Err(error) => {
                let reason = format!("cannot join the ensemble: {error}");
                log::error!("{reason}");
                if events.send(LogEvent::Poisoned { reason }).await.is_err() {
                    log::debug!("the log is closed");
                }
            }
        }
    }

    fn close(&self) {
        self.receivers.shared.lock().retire();
        if let Some(transport) = &self.receivers.transport {
            transport.network.close();
        }
    }
}
