//! Translates operator requests into membership changes for the core.

use crate::peers::PeerInfo;
use crate::wire::Change;
use aurora_paxos::{ChangeError, Configuration, Member, ReplicaId, Status};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the member with the given address or hexadecimal ID.
pub(super) fn member_named(configuration: &Configuration, name: &str) -> Option<ReplicaId> {
    let mut members = configuration.members.iter();
    let named = members.find(|(id, slot)| *slot.address == *name || id.to_string() == name);
    named.map(|(id, _)| *id)
}

pub(super) fn has_member_at(configuration: &Configuration, address: &str) -> bool {
    let mut slots = configuration.members.values();
    slots.any(|slot| *slot.address == *address)
}

/// Whether a change is already in effect.
pub(super) fn is_done(configuration: &Configuration, change: &Change) -> bool {
    match change {
        Change::Add { address } => has_member_at(configuration, address),
        Change::Remove { member } => member_named(configuration, member).is_none(),
        Change::Replace { member, address } => {
            let old = member_named(configuration, member);
            let has_same_address = old
                .and_then(|id| configuration.members.get(&id))
                .is_some_and(|slot| *slot.address == **address);
            has_member_at(configuration, address)
                && (old.is_none() || has_same_address && !member_is_id(member))
        }
        Change::Quorum { size } => configuration.quorum == *size,
        Change::FeatureLevel { level } => configuration.feature_level >= *level,
    }
}

/// Whether a member is specified by ID rather than by address.
fn member_is_id(member: &str) -> bool {
    member.len() == 16 && member.chars().all(|c| c.is_ascii_hexdigit())
}

/// Describes the ensemble for operators, with the members sorted by address.
pub(super) fn describe(configuration: &Configuration) -> String {
    let slots = configuration.members.iter().map(|(id, slot)| {
        if slot.address.is_empty() {
            id.to_string()
        } else {
            slot.address.to_string()
        }
    });
    let mut slots: Vec<String> = slots.collect();
    slots.sort();
    format!(
        "the members are {}; quorum {}",
        slots.join(", "),
        configuration.quorum
    )
}

/// Returns the change that removes the voter `id`, promoting `substitute` in its place if that keeps the number of
/// voters odd.
///
/// # Errors
///
/// If the remaining live voters do not form a quorum. The core checks this too, but detects a closed connection only
/// after a timeout.
pub(super) fn removal(
    configuration: &Configuration,
    id: ReplicaId,
    substitute: Option<(Member, Arc<str>)>,
    is_up: impl Fn(&ReplicaId) -> bool,
) -> Result<aurora_paxos::Change, ChangeError> {
    let change = match substitute.filter(|_| configuration.members.len() % 2 == 1) {
        Some(learner) => aurora_paxos::Change::Promote {
            learners: vec![learner],
            replaces: Some(id),
        },
        None => aurora_paxos::Change::Remove { id },
    };
    let next = change.apply(configuration)?;
    let (up, needed) = (
        next.members.keys().filter(|id| is_up(id)).count(),
        next.quorum,
    );
    if up < needed as usize {
        return Err(ChangeError::NoQuorum { up, needed });
    }
    Ok(change)
}

/// Translates the pending change for the core, or returns the reason why it must wait.
pub(super) fn core_change(
    configuration: &Configuration,
    change: &Change,
    me: ReplicaId,
    known: &BTreeMap<ReplicaId, PeerInfo>,
) -> Result<aurora_paxos::Change, String> {
    let newcomer = |address: &str| {
        let mut known = known.iter();
        let found = known.find(|(id, known)| {
            *known.hello.address == *address && !configuration.members.contains_key(id)
        });
        match found {
            Some((_, known)) if known.pulse.status != Status::Empty => {
                Ok((known.hello.member, Arc::clone(&known.hello.address)))
            }
            Some(_) => Err(format!("the replica at {address} is being created")),
            None => Err(format!(
                "no replica that can join is running at {address}: start one there with the same replica key and with \
                 -native_log_peers listing it and the current members, and check its log"
            )),
        }
    };
    let old = |member: &str| {
        member_named(configuration, member).ok_or_else(|| format!("{member} is not a member"))
    };
    Ok(match change {
        Change::Add { address } => {
            let (member, address) = newcomer(address)?;
            aurora_paxos::Change::Add { member, address }
        }
        Change::Remove { member } => aurora_paxos::Change::Remove { id: old(member)? },
        Change::Replace { member, address } => {
            let old = old(member)?;
            let (member, address) = newcomer(address)?;
            aurora_paxos::Change::Replace {
                old,
                member,
                address,
            }
        }
        Change::Quorum { size } => aurora_paxos::Change::Quorum { size: *size },
        Change::FeatureLevel { level } => {
            // The core allows a member of unknown version, which would be unable to lead afterwards.
            let is_up =
                |id: &ReplicaId| *id == me || known.get(id).is_some_and(|it| it.is_connected);
            if let Some((_, slot)) = configuration.members.iter().find(|(id, _)| !is_up(id)) {
                return Err(format!("{} is not connected", slot.address));
            }
            aurora_paxos::Change::FeatureLevel { level: *level }
        }
    })
}
