//! Admission checks for peers. No message from a rejected replica reaches the core.

use crate::wire::{Hello, Keepalive, Rejection};
use aurora_paxos::{Ballot, Member, Status};
use std::collections::BTreeMap;

/// Maximum number of replicas tracked.
const REMEMBERED_MAX: usize = 256;

/// The latest state that each replica has reported.
#[derive(Debug, Default)]
pub(crate) struct PeerHistory(BTreeMap<(u128, Member), ReportedState>);

#[derive(Clone, Copy, Debug, Default)]
struct ReportedState {
    sequence: u64,
    promised: Ballot,
    /// The boot ID of the process that reported it.
    boot: u64,
}

impl PeerHistory {
    /// Records the state of the replica identified by `hello`.
    pub(crate) fn note(&mut self, hello: &Hello, pulse: &Keepalive) {
        let key = (hello.cluster, hello.member);
        if pulse.status != Status::Voting {
            return;
        }
        if self.0.len() >= REMEMBERED_MAX && !self.0.contains_key(&key) {
            // Only an authenticated peer that fabricates replica IDs can reach this limit.
            self.0.pop_first();
        }
        let shown = self.0.entry(key).or_default();
        if pulse.sequence >= shown.sequence {
            shown.boot = hello.boot;
        }
        shown.sequence = shown.sequence.max(pulse.sequence);
        shown.promised = shown.promised.max(binding_promise(pulse));
    }

    /// Checks whether `me` may communicate with `them`.
    ///
    /// # Errors
    ///
    /// The rejection to send to the peer.
    pub(crate) fn check(&self, me: &Hello, them: &Hello) -> Result<(), Rejection> {
        if them.boot == me.boot {
            return Err(Rejection::Yourself);
        }
        if them.member.id == me.member.id {
            // The original keeps running and rejects the copy.
            let stays = is_original(me, me, them).unwrap_or(them.uptime_ms <= me.uptime_ms);
            return Err(if stays {
                Rejection::Twice(duplicate_message(them, &me.address))
            } else {
                Rejection::Duplicate
            });
        }
        if me.is_formed && them.is_formed && me.cluster != them.cluster {
            return Err(Rejection::Foreign(format!(
                "the scheduler at {} belongs to cluster {:032x} and the one at {} to another cluster, {:032x}, so \
                 they ignore each other. If one of them is meant to join the other, stop the new one, move its \
                 -native_log_file_path away and restart it without initializing it, or run aurora host join there",
                me.address, me.cluster, them.address, them.cluster
            )));
        }
        // A non-voting replica has no promise to keep. Frames from one process on two connections may arrive out of
        // order, so only a different process can have rolled back.
        if them.pulse.status == Status::Voting
            && let Some(shown) = self.0.get(&(them.cluster, them.member))
            && shown.boot != them.boot
            && (shown.sequence > them.pulse.sequence
                || shown.promised > binding_promise(&them.pulse))
        {
            return Err(Rejection::RolledBack(format!(
                "the replica {} at {} reports write {} and promise {}, but previously reported write {} and promise \
                 {}: its -native_log_file_path was restored, or is a copy. It must not vote with this data. Stop it, \
                 move the directory away and restart it; it then recovers from the other replicas automatically",
                them.member.id,
                them.address,
                them.pulse.sequence,
                them.pulse.promised,
                shown.sequence,
                shown.promised
            )));
        }
        Ok(())
    }
}

/// Given two processes with the same ID, returns whether `first` is the original, that is, has the address that `me`
/// stores for that ID. `None` if both or neither have it.
pub(super) fn is_original(me: &Hello, first: &Hello, second: &Hello) -> Option<bool> {
    let stored = me.address_of(first.member.id);
    let [first, second] = [first, second].map(|it| stored == Some(&it.address));
    (first != second).then_some(first)
}

/// Returns the error message for a new replica that has the address of a running member.
pub(super) fn address_in_use(address: &str) -> String {
    format!(
        "a running member of the cluster already has the address {address}. Give the new scheduler \
         its own -hostname or -peer_port, or stop the old one if the new one replaces it"
    )
}

/// Returns the replica's binding promise. The initial round of its own log is not binding, and its first real promise
/// may be lower.
fn binding_promise(pulse: &Keepalive) -> Ballot {
    if pulse.promised.is_unowned() {
        return Ballot::ZERO;
    }
    pulse.promised
}

/// Returns the error message for a second process with the same identity.
pub(crate) fn duplicate_message(them: &Hello, elsewhere: &str) -> String {
    format!(
        "the replica {} is already running at {elsewhere}: the disk of the one at {} is a copy of its disk. Stop the \
         copy, move its -native_log_file_path away and restart it; it then joins as a new replica",
        them.member.id, them.address
    )
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use aurora_paxos::{Incarnation, Position, ReplicaId};

    pub(crate) fn hello(id: u64, boot: u64) -> Hello {
        Hello {
            cluster: 7,
            is_formed: true,
            member: Member {
                id: ReplicaId(id),
                incarnation: Incarnation(0),
            },
            address: format!("h{id}:1").into(),
            boot,
            uptime_ms: 1000 - boot,
            peers: Default::default(),
            quorum: 2,
            feature_level: 1,
            slots: Vec::new(),
            pulse: Keepalive {
                sequence: 10,
                promised: Ballot::ZERO,
                status: Status::Voting,
                is_leading: false,
                first: Position(1),
                learned: Position(0),
                end: Position(0),
            },
        }
    }

    #[test]
    fn rollback_is_rejected_except_for_non_voters_and_new_incarnations() {
        let (me, mut them) = (hello(1, 1), hello(2, 2));
        let mut history = PeerHistory::default();
        assert_eq!(history.check(&me, &them), Ok(()));
        history.note(&them, &them.pulse);
        assert_eq!(history.check(&me, &them), Ok(()));
        them.pulse.sequence = 9;
        assert_eq!(
            history.check(&me, &them),
            Ok(()),
            "sent earlier, received later"
        );
        them.boot = 4;
        let rejected = history.check(&me, &them);
        assert!(
            matches!(rejected, Err(Rejection::RolledBack(reason)) if reason.contains("move the"))
        );
        them.pulse.status = Status::Recovering;
        assert_eq!(history.check(&me, &them), Ok(()));
        history.note(&them, &them.pulse);
        them.pulse.status = Status::Voting;
        them.member.incarnation = Incarnation(1);
        assert_eq!(history.check(&me, &them), Ok(()));
        // A lower promise is a rollback too.
        let mut again = hello(3, 3);
        again.pulse.promised = Ballot::ZERO.above(ReplicaId(1));
        history.note(&again, &again.pulse);
        again.pulse.promised = Ballot::ZERO;
        again.boot = 5;
        let rejected = history.check(&me, &again);
        assert!(matches!(rejected, Err(Rejection::RolledBack(_))));
        // The initial round of its own log is not a promise, however high it is.
        again.pulse.promised = Ballot {
            round: 1 << 40,
            ..Ballot::ZERO
        };
        let rejected = history.check(&me, &again);
        assert!(matches!(rejected, Err(Rejection::RolledBack(_))));
        let mut newcomer = again.clone();
        newcomer.member.id = ReplicaId(4);
        history.note(&newcomer, &newcomer.pulse);
        newcomer.pulse.promised = Ballot::ZERO.above(ReplicaId(1));
        newcomer.boot = 6;
        assert_eq!(history.check(&me, &newcomer), Ok(()));
    }

    #[test]
    fn foreign_copied_and_self_connections_are_rejected() {
        let history = PeerHistory::default();
        let me = hello(1, 1);
        assert_eq!(history.check(&me, &hello(1, 1)), Err(Rejection::Yourself));
        let copy = history.check(&me, &hello(1, 2));
        assert!(matches!(copy, Err(Rejection::Twice(_))));
        let original = history.check(&hello(1, 2), &me);
        assert_eq!(original, Err(Rejection::Duplicate));
        let mut other = hello(2, 2);
        other.cluster = 8;
        let foreign = history.check(&me, &other);
        assert!(matches!(foreign, Err(Rejection::Foreign(_))));
        other.is_formed = false;
        assert_eq!(history.check(&me, &other), Ok(()));
    }

    #[test]
    fn copy_at_another_address_is_rejected_even_if_started_first() {
        let (mut original, mut copy) = (hello(1, 2), hello(1, 1));
        original.slots = vec![crate::wire::MemberSlot {
            member: original.member,
            address: original.address.clone(),
        }];
        copy.slots.clone_from(&original.slots);
        copy.address = "copy:1".into();
        let history = PeerHistory::default();
        let rejected = history.check(&original, &copy);
        assert!(matches!(rejected, Err(Rejection::Twice(_))));
        assert_eq!(history.check(&copy, &original), Err(Rejection::Duplicate));
    }

    #[test]
    fn history_is_bounded() {
        let mut history = PeerHistory::default();
        for id in 1..10_000 {
            let them = hello(id, 2);
            history.note(&them, &them.pulse);
        }
        assert!(history.0.len() <= REMEMBERED_MAX);
    }
}
