//! Leadership transfer. It takes one round trip, whereas failover after a crash takes an election timeout.

use super::ballot::{Ballot, ReplicaId};
use super::coordinator::{HandOver, Role};
use super::message::Body;
use super::replica::Replica;
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use aurora_base::rng::Rng;
use std::collections::BTreeSet;

impl Replica {
    /// Starts a leadership transfer. Stops accepting proposals, waits for those in flight, and sends `TimeoutNow` to
    /// the most up-to-date replica. If that replica is unreachable or not ready, the others are tried in round-robin
    /// order. Returns `false` if there is no eligible successor.
    ///
    /// The term ends with [`super::Effect::Discarded`] when another replica campaigns. If none does within two election
    /// timeouts, this replica remains leader.
    pub fn hand_over(&mut self, now: Instant, rng: &mut Rng) -> bool {
        let until = now + self.options.timing.election * 2;
        let has_successor =
            self.leading().is_some() && self.successor(now, &BTreeSet::new()).is_some();
        if let Role::Leader(leader) = &mut self.role
            && has_successor
            && leader.hand_over.is_none()
        {
            leader.change = None;
            leader.hand_over = Some(HandOver {
                until,
                notified: BTreeSet::new(),
                next: now,
            });
        }
        self.settle(now, rng);
        has_successor
    }

    /// Returns the most up-to-date eligible member that is not in `notified`.
    fn successor(&self, now: Instant, notified: &BTreeSet<ReplicaId>) -> Option<ReplicaId> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let configuration = &self.configured.configuration;
        let timeout = self.options.timing.election * 2;
        let peers = leader.peers.iter().filter(|(id, peer)| {
            let slot = configuration.members.get(id);
            **id != self.me.id
                && !notified.contains(id)
                && slot.is_some_and(|slot| slot.incarnation == peer.incarnation)
                && peer.is_voting
                && now.since(peer.last_contact) < timeout
        });
        let furthest =
            peers.max_by_key(|(_, peer)| (peer.learned, peer.matched, peer.last_contact));
        furthest.map(|(id, _)| *id)
    }

    pub(super) fn poll_hand_over(&mut self, now: Instant, rng: &mut Rng) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        if leader.hand_over.is_none() && self.configured.configuration.counts(self.me) {
            return;
        }
        let none = BTreeSet::new();
        let notified = leader.hand_over.as_ref().map_or(&none, |h| &h.notified);
        let untried = self.successor(now, notified);
        // All have been tried: start over, since one of them may have become ready.
        let starts_over = untried.is_none();
        let successor = untried.or_else(|| self.successor(now, &none));
        let timeout = self.options.timing.heartbeat * 2;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        // A removed leader remains until the change is settled, since its vote may still be needed.
        if leader.is_announced
            && leader.hand_over.is_none()
            && leader.unlearned.is_empty()
            && leader.settled >= self.configured.position
            && !self.configured.configuration.counts(self.me)
        {
            // Removed and no longer needed. The other members have received the watermark.
            let ballot = leader.ballot;
            if let Some(successor) = successor {
                self.send(successor, ballot, Body::TimeoutNow);
            }
            return self.follow(now, rng);
        }
        let is_drained = leader.is_drained(self.acceptor.learned);
        let ballot = leader.ballot;
        let Some(hand_over) = &mut leader.hand_over else {
            return;
        };
        if now >= hand_over.until {
            leader.hand_over = None;
        } else if now >= hand_over.next
            && is_drained
            && let Some(successor) = successor
        {
            if starts_over {
                hand_over.notified.clear();
            }
            hand_over.notified.insert(successor);
            hand_over.next = now + timeout;
            self.send(successor, ballot, Body::TimeoutNow);
        }
    }

    /// Handles the leader's request to take over, which may be the first message of its term that this voter sees.
    pub(super) fn on_timeout_now(&mut self, now: Instant, ballot: Ballot, rng: &mut Rng) {
        let promised = self.acceptor.promised;
        if ballot > promised && injected_bug::is_on("miss-an-election") {
            return;
        }
        if ballot >= promised && matches!(self.role, Role::Follower) && self.may_campaign() {
            // The leader requested this election, so skip the pre-vote.
            self.campaign(now, rng);
        }
    }
}
