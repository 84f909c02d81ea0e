//! The leader's policy for voters that report a new address, as after a rename of their host.
//!
//! Such a voter stays connected by dialing the others, which proves nothing about its address. The leader therefore
//! has each other replica connect there, and the stored address stays in use until all of them have.

use super::Runner;
use super::change::has_member_at;
use crate::control;
use crate::peers::{Network, PeerInfo};
use crate::timeouts;
use crate::wire::{Request, Response};
use async_channel::Receiver;
use aurora_base::clock::Instant;
use aurora_net::keys::SecretKey;
use aurora_net::rt::{self, Fiber};
use aurora_paxos::{Change, ReplicaId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The surveys in progress, by voter and new address.
pub(super) type Moves = BTreeMap<(ReplicaId, Arc<str>), (Fiber<()>, Receiver<Verdict>)>;

pub(super) enum Verdict {
    Adopt,
    /// The stored address stays, for this reason.
    Keep(String),
    /// Like `Keep`, but a replica fails to connect to that address too.
    Unreachable(String),
}

/// Another replica, whose connection attempt counts.
enum Observer {
    /// This replica, with its address.
    Local(Arc<str>),
    Remote {
        /// Two if it is moving too, and none if it is down.
        addresses: Vec<Arc<str>>,
        /// Its stored address, unless it is a learner.
        voter: Option<Arc<str>>,
    },
}

/// The result of all observers for one address.
enum Reach {
    ByAll,
    /// No attempt has failed, but this voter did not respond.
    Unconfirmed(Arc<str>),
    Failed(String),
}

struct Survey {
    id: ReplicaId,
    key: SecretKey,
    observers: Vec<Observer>,
}

impl Survey {
    async fn decide(&self, old: &str, new: &str) -> Verdict {
        let reach = self.check(new).await;
        let is_old_lost = async || matches!(self.check(old).await, Reach::Failed(_));
        match reach {
            Reach::ByAll => Verdict::Adopt,
            // Waiting would keep the cluster on an address that is known not to work.
            Reach::Unconfirmed(_) if is_old_lost().await => Verdict::Adopt,
            Reach::Unconfirmed(voter) => Verdict::Keep(format!(
                "{voter} is not responding, and has not confirmed {new}"
            )),
            Reach::Failed(reason) if is_old_lost().await => {
                Verdict::Unreachable(format!("{reason}; {old} does not work either"))
            }
            Reach::Failed(reason) => Verdict::Keep(reason),
        }
    }

    async fn check(&self, address: &str) -> Reach {
        let mut reach = Reach::ByAll;
        for observer in &self.observers {
            let (response, voter) = match observer {
                Observer::Local(own) => (
                    Some((own, control::reach(self.id, address, &self.key).await)),
                    &None,
                ),
                Observer::Remote { addresses, voter } => {
                    (self.request(addresses, address).await, voter)
                }
            };
            match (response, voter) {
                (Some((from, Response::Later { text })), _) => {
                    return Reach::Failed(format!("{from} cannot connect to {address}: {text}"));
                }
                (None, Some(voter)) => reach = Reach::Unconfirmed(Arc::clone(voter)),
                (Some(_), _) | (None, None) => {}
            }
        }
        reach
    }

    /// Returns the first address of an observer that responds, with its response.
    async fn request<'a>(
        &self,
        observer: &'a [Arc<str>],
        address: &str,
    ) -> Option<(&'a Arc<str>, Response)> {
        let request = Request::Reach {
            id: self.id,
            address: address.to_owned(),
        };
        for at in observer {
            let sent = control::send_request(at, &self.key, &request);
            if let Ok(Ok(response)) = rt::timeout(timeouts::SURVEY_REQUEST, sent).await {
                return Some((at, response));
            }
        }
        None
    }
}

impl Runner {
    /// Updates the stored addresses of voters that now listen elsewhere. A stored address changes only once a peer is
    /// connected, because it distinguishes a standalone scheduler from a copy of its disk.
    pub(super) fn follow_moves(
        &mut self,
        now: Instant,
        network: &Network,
        connected: &BTreeMap<ReplicaId, PeerInfo>,
    ) {
        let own = (self.core.me().id, Arc::clone(self.members.address()));
        let others = connected
            .iter()
            .map(|(id, it)| (*id, Arc::clone(&it.hello.address)));
        let mut running = std::mem::take(&mut self.moves);
        for (id, new) in std::iter::once(own).chain(others) {
            let configuration = self.core.configuration();
            let is_new = !new.is_empty() && !has_member_at(configuration, &new);
            let Some(slot) = configuration.members.get(&id).filter(|_| is_new) else {
                continue;
            };
            let old = Arc::clone(&slot.address);
            if old.is_empty() {
                // COMPAT: releases before 0.4.0 stored no address for a standalone scheduler.
                self.apply_verdict(now, id, &new, Verdict::Adopt);
            } else if !connected.is_empty() {
                let (fiber, verdict) =
                    running.remove(&(id, Arc::clone(&new))).unwrap_or_else(|| {
                        start(self.survey(id, network, connected), old, Arc::clone(&new))
                    });
                let is_finished = verdict.is_closed();
                if let Ok(verdict) = verdict.try_recv() {
                    self.apply_verdict(now, id, &new, verdict);
                }
                if !is_finished {
                    self.moves.insert((id, new), (fiber, verdict));
                }
            }
        }
    }

    /// Drops the state of moves, which only the leader keeps.
    pub(super) fn forget_moves(&mut self) {
        self.moves.clear();
        self.shared.lock().ensemble.move_obstacles.clear();
    }

    fn survey(
        &self,
        id: ReplicaId,
        network: &Network,
        connected: &BTreeMap<ReplicaId, PeerInfo>,
    ) -> Survey {
        let voters = &self.core.configuration().members;
        let learners = connected
            .keys()
            .filter(|it| !voters.contains_key(it) && !self.members.is_removed(**it));
        let observer = |other: &ReplicaId| {
            if *other == self.core.me().id {
                return Observer::Local(Arc::clone(self.members.address()));
            }
            let voter = voters.get(other).map(|it| Arc::clone(&it.address));
            let mut addresses = Vec::new();
            if let Some(peer) = connected.get(other) {
                addresses.push(Arc::clone(&peer.hello.address));
                addresses.extend(voter.clone().filter(|it| *it != peer.hello.address));
            }
            Observer::Remote { addresses, voter }
        };
        let others = voters.keys().chain(learners).filter(|it| **it != id);
        Survey {
            id,
            key: network.key().clone(),
            observers: others.map(observer).collect(),
        }
    }

    fn apply_verdict(&mut self, now: Instant, id: ReplicaId, new: &Arc<str>, verdict: Verdict) {
        let Some(ballot) = self.core.leading() else {
            return;
        };
        // An unreachable leader hands over, or it would consider all agents lost and replace their running tasks.
        let must_yield = id == self.core.me().id && matches!(verdict, Verdict::Unreachable(_));
        if must_yield && self.handing_over.is_none() {
            self.handle_hand_over_request(async_channel::bounded(1).0);
        }
        match verdict {
            Verdict::Adopt if self.members.has_pending_change() => {}
            Verdict::Adopt => {
                self.shared.lock().ensemble.move_obstacles.remove(&id);
                let change = Change::Move {
                    id,
                    address: Arc::clone(new),
                };
                if let Err(error) = self.core.change(now, ballot, change, &mut self.rng) {
                    log::debug!("cannot update the address of {id} yet: {error}");
                }
            }
            Verdict::Keep(reason) | Verdict::Unreachable(reason) => {
                let previous = self
                    .shared
                    .lock()
                    .ensemble
                    .move_obstacles
                    .insert(id, reason.clone());
                if previous.as_ref() != Some(&reason) {
                    log::warn!("replica {id} keeps its previous address: {reason}");
                }
            }
        }
    }
}

/// Starts a survey. Its channel closes when the next one is due.
fn start(survey: Survey, old: Arc<str>, new: Arc<str>) -> (Fiber<()>, Receiver<Verdict>) {
    let (done, verdict) = async_channel::bounded(1);
    let surveying = async move {
        drop(done.send(survey.decide(&old, &new).await).await);
        rt::sleep(timeouts::SURVEY_INTERVAL).await;
    };
    (rt::spawn("address survey", surveying), verdict)
}
