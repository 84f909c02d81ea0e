//! The replicas that were removed from the ensemble.
//!
//! A configuration lists only voters, so it cannot distinguish a removed replica from a learner
//! that waits for promotion, and a replica that was down during its removal never learns it from
//! the log. Each replica therefore keeps this list in a file, and merges it with its peers' lists.
//! Consensus does not depend on it: it only prevents promotions and candidacies.

use super::layout;
use super::wire::MEMBERS_MAX;
use aurora_base::durable;
use aurora_paxos::{Configuration, Position, ReplicaId};
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

/// The file in the replica's directory: one line `ID POSITION` for each removal.
const FILE: &str = "removed";

/// The latest removals, each with the log position at which it happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Removals(BTreeMap<ReplicaId, Position>);

impl Removals {
    /// Reads the list of the log in `path`. Peers restore whatever is missing or unreadable.
    pub(crate) fn load(path: &Path) -> Self {
        let text = fs::read_to_string(layout::replica_path(path).join(FILE)).unwrap_or_default();
        let parse = |line: &str| {
            let (id, position) = line.split_once(' ')?;
            let id = ReplicaId(u64::from_str_radix(id, 16).ok()?);
            Some((id, Position(position.parse().ok()?)))
        };
        text.lines().filter_map(parse).collect()
    }

    pub(crate) fn save(&self, path: &Path) -> io::Result<()> {
        let lines: Vec<String> = self.iter().map(|(id, at)| format!("{id} {at}\n")).collect();
        durable::write(&layout::replica_path(path), FILE, lines.concat().as_bytes())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ReplicaId, Position)> + '_ {
        self.0.iter().map(|(id, at)| (*id, *at))
    }

    /// Returns the replicas that count as removed under the configuration at position `configured`. A later
    /// `add-member` overrides a removal.
    pub(crate) fn in_force<'a>(
        &'a self,
        configuration: &'a Configuration,
        configured: Position,
    ) -> impl Iterator<Item = ReplicaId> + 'a {
        let is_back = move |id, at| configured > at && configuration.members.contains_key(&id);
        let removed = self.iter().filter(move |(id, at)| !is_back(*id, *at));
        removed.map(|(id, _)| id)
    }
}

impl FromIterator<(ReplicaId, Position)> for Removals {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, Position)>>(removals: I) -> Self {
        let mut removals: Vec<_> = removals.into_iter().collect();
        // Every replica keeps the same subset, so that merging converges.
        removals.sort_unstable_by_key(|(id, at)| std::cmp::Reverse((*at, *id)));
        let mut newest = BTreeMap::new();
        for (id, at) in removals {
            if newest.len() < MEMBERS_MAX {
                newest.entry(id).or_insert(at);
            }
        }
        Self(newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_paxos::MemberSlot;

    #[test]
    fn only_later_configuration_overrides_removal() {
        let id = ReplicaId(1);
        let removals: Removals = [(id, Position(3)), (id, Position(9))].into_iter().collect();
        let seated = Configuration::majority(1, [(id, MemberSlot::default())]);
        assert_eq!(removals.in_force(&seated, Position(5)).count(), 1);
        assert_eq!(removals.in_force(&seated, Position(10)).count(), 0);
    }

    #[test]
    fn latest_removals_are_kept() {
        let removals: Removals = (1..200).map(|n| (ReplicaId(n), Position(n))).collect();
        assert_eq!(removals.iter().count(), MEMBERS_MAX);
        assert_eq!(removals.iter().last().unwrap().1, Position(199));
    }
}
