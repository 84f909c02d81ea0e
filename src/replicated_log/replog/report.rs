//! Builds the ensemble status report from local knowledge.

use super::handle::PublishedState;
use super::peers::PeerInfo;
use super::wire::{MemberStatus, Role, StatusReport};
use aurora_base::clock::Instant;
use aurora_paxos::{Ballot, Configuration, Member, MemberSlot, Position, ReplicaId};
use std::collections::BTreeMap;

/// Reports every member and every connected replica.
pub(super) fn report(
    shown: &PublishedState,
    known: &BTreeMap<ReplicaId, PeerInfo>,
    now: Instant,
) -> StatusReport {
    let ensemble = &shown.ensemble;
    let empty = BTreeMap::new();
    let configuration = ensemble.effective(known).map(|it| &**it);
    let slots = configuration.map_or(&empty, |c| &c.members);
    let leader = shown.leader.map(|ballot| ballot.replica);
    let role = |id: ReplicaId| match slots.get(&id) {
        None => Role::Learner,
        Some(_) if leader == Some(id) => Role::Leader,
        Some(_) => Role::Follower,
    };
    let mut members = Vec::new();
    let is_known = !ensemble.address.is_empty() || configuration.is_some();
    if is_known {
        members.push(own(shown, role(ensemble.me.id)));
    }
    for (id, slot) in slots {
        if *id != ensemble.me.id {
            members.push(other(*id, Some(slot), known.get(id), role(*id), now));
        }
    }
    for (id, peer) in known {
        if !slots.contains_key(id) && peer.is_connected {
            members.push(other(*id, None, Some(peer), Role::Learner, now));
        }
    }
    members.sort_by(|a, b| a.address.cmp(&b.address));
    StatusReport {
        cluster: configuration.map_or(0, |c| c.cluster),
        is_formed: ensemble.is_formed,
        quorum: configuration.map_or(0, |c: &Configuration| c.quorum),
        feature_level: ensemble
            .configuration
            .as_ref()
            .map_or(0, |c| c.feature_level),
        reporter: ensemble.me,
        members,
    }
}

fn own(shown: &PublishedState, role: Role) -> MemberStatus {
    MemberStatus {
        member: shown.ensemble.me,
        address: shown.ensemble.adopted_address().to_string(),
        role,
        status: Some(shown.status),
        promised: shown.ensemble.promised,
        first: Position(shown.stats.first),
        learned: Position(shown.stats.learned),
        end: Position(shown.stats.end),
        silent_ms: 0,
        is_connected: true,
    }
}

fn other(
    id: ReplicaId,
    slot: Option<&MemberSlot>,
    known: Option<&PeerInfo>,
    role: Role,
    now: Instant,
) -> MemberStatus {
    let incarnation = slot.map(|slot| slot.incarnation).unwrap_or_default();
    let member = Member { id, incarnation };
    let address = slot
        .map(|slot| slot.address.to_string())
        .unwrap_or_default();
    let Some(known) = known else {
        return MemberStatus {
            member,
            address,
            role,
            status: None,
            promised: Ballot::ZERO,
            first: Position::ZERO,
            learned: Position::ZERO,
            end: Position::ZERO,
            silent_ms: u64::MAX,
            is_connected: false,
        };
    };
    let silent = now.since(known.last_contact).as_millis();
    MemberStatus {
        member: known.hello.member,
        address: if address.is_empty() {
            known.hello.address.to_string()
        } else {
            address
        },
        role,
        status: Some(known.pulse.status),
        promised: known.pulse.promised,
        first: known.pulse.first,
        learned: known.pulse.learned,
        end: known.pulse.end,
        silent_ms: u64::try_from(silent).unwrap_or(u64::MAX),
        is_connected: known.is_connected,
    }
}
