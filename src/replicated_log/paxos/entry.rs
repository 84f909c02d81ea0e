//! The contents of the log: positions, values, runs, and the ensemble's configuration.

use super::ballot::{Ballot, Incarnation, Member, ReplicaId};
use super::quorum;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// An index in the log. The first entry is at 1; 0 precedes all entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position(pub u64);

impl Position {
    /// The position before the first entry.
    pub const ZERO: Self = Self(0);
    /// The position of the first entry.
    pub const FIRST: Self = Self(1);

    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous position, saturating at [`Position::ZERO`].
    pub const fn before(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns this position advanced by `count`.
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A member's entry in a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSlot {
    /// The incarnation whose votes count.
    pub incarnation: Incarnation,
    /// The member's peer address as `host:port`. Empty if it has none.
    pub address: Arc<str>,
}

/// The voters and the quorum size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// Identifies the ensemble; replicas of another ensemble are rejected.
    pub cluster: u128,
    /// The feature level that every member supports. Nothing newer is written.
    pub feature_level: u32,
    /// The voters, each with the incarnation whose votes count.
    pub members: BTreeMap<ReplicaId, MemberSlot>,
    /// The quorum size; more than half of the voters.
    pub quorum: u32,
}

impl Configuration {
    /// Maximum number of members.
    pub(crate) const MEMBERS_MAX: usize = 15;

    /// Creates a configuration of `slots` with a simple majority quorum.
    pub fn majority(
        cluster: u128,
        slots: impl IntoIterator<Item = (ReplicaId, MemberSlot)>,
    ) -> Self {
        let members: BTreeMap<_, _> = slots.into_iter().collect();
        let quorum = quorum::majority(members.len());
        Self {
            cluster,
            feature_level: 1,
            members,
            quorum,
        }
    }

    /// Creates a single-member configuration with no address.
    pub fn alone(cluster: u128, member: Member) -> Self {
        let slot = MemberSlot {
            incarnation: member.incarnation,
            ..MemberSlot::default()
        };
        Self::majority(cluster, [(member.id, slot)])
    }

    /// Whether `member` is a voter in its given incarnation.
    pub fn counts(&self, member: Member) -> bool {
        let slot = self.members.get(&member.id);
        slot.is_some_and(|slot| slot.incarnation == member.incarnation)
    }

    /// Whether any two quorums intersect, and the quorum and ensemble sizes are within bounds.
    pub fn is_valid(&self) -> bool {
        let size = self.members.len();
        let quorum = self.quorum as usize;
        size <= Self::MEMBERS_MAX && quorum <= size && 2 * quorum > size
    }
}

/// A configuration and the position of its entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configured {
    /// Position of the entry.
    pub position: Position,
    /// The configuration in effect after that entry.
    pub configuration: Arc<Configuration>,
}

/// The value at one position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// An opaque payload from the owner.
    Append(Arc<[u8]>),
    /// A new configuration, effective after this entry.
    Configure(Arc<Configuration>),
    /// A no-op that fills a gap or marks the start of a term.
    Nop,
    /// Entries below `to` are no longer needed.
    Truncate {
        /// The first retained position.
        to: Position,
    },
}

impl Value {
    /// Returns the configuration that this value sets, if any.
    pub fn configuration(&self) -> Option<&Arc<Configuration>> {
        match self {
            Self::Configure(configuration) => Some(configuration),
            Self::Append(_) | Self::Nop | Self::Truncate { .. } => None,
        }
    }

    /// Returns the approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        32 + match self {
            Self::Append(bytes) => bytes.len(),
            Self::Configure(configuration) => 32 + configuration.members.len() * 64,
            Self::Nop | Self::Truncate { .. } => 0,
        }
    }
}

/// A value at its position, with the ballot it was accepted under.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The log position.
    pub position: Position,
    /// The ballot that it was accepted under.
    pub ballot: Ballot,
    pub value: Value,
}

/// Values at consecutive positions under one ballot. Never empty once stored or sent.
///
/// Cheap to clone: the disk record, the peer messages and the owner's event share the values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The ballot of all values.
    pub ballot: Ballot,
    /// Position of the first value.
    pub first: Position,
    /// The values, one per position.
    pub values: Arc<[Value]>,
}

impl Run {
    /// Maximum number of values in a run. Bounds the search for the run that covers a position.
    pub const VALUES_MAX: usize = 1024;
    /// Soft limit on the size of a run.
    pub const BYTES_SOFT: usize = 1 << 20;

    /// Returns the position of the last value.
    pub fn last(&self) -> Position {
        self.first.plus(self.values.len() as u64).before()
    }

    /// Returns the approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        self.values.iter().map(Value::size_bytes).sum()
    }

    /// Returns the entries in order.
    pub fn entries(&self) -> impl Iterator<Item = Entry> + '_ {
        self.values.iter().zip(0..).map(|(value, index)| Entry {
            position: self.first.plus(index),
            ballot: self.ballot,
            value: value.clone(),
        })
    }

    /// Returns the value at `position`, if the run covers it.
    pub fn at(&self, position: Position) -> Option<&Value> {
        let index = position.0.checked_sub(self.first.0)?;
        self.values.get(usize::try_from(index).ok()?)
    }

    /// Returns the part of the run in `from..=to`, or `None` if that is empty.
    pub fn part(&self, from: Position, to: Position) -> Option<Self> {
        if from <= self.first && to >= self.last() {
            return Some(self.clone());
        }
        let (from, to) = (from.max(self.first), to.min(self.last()));
        if from > to {
            return None;
        }
        let start = usize::try_from(from.0 - self.first.0).ok()?;
        let end = usize::try_from(to.0 - self.first.0).ok()?;
        Some(Self {
            ballot: self.ballot,
            first: from,
            values: self.values.get(start..=end)?.into(),
        })
    }

    /// Splits values at consecutive positions into as few runs as possible.
    pub fn cut(ballot: Ballot, first: Position, values: Vec<Value>) -> Vec<Self> {
        let bytes: usize = values.iter().map(Value::size_bytes).sum();
        if (1..=Self::VALUES_MAX).contains(&values.len()) && bytes <= Self::BYTES_SOFT {
            return vec![Self {
                ballot,
                first,
                values: values.into(),
            }];
        }
        let entries = values.into_iter().zip(first.0..).map(|(value, at)| Entry {
            position: Position(at),
            ballot,
            value,
        });
        Self::collect(entries)
    }

    /// Groups entries into as few runs as possible, each consecutive, bounded in size and of one ballot.
    pub fn collect(entries: impl IntoIterator<Item = Entry>) -> Vec<Self> {
        let mut runs: Vec<Self> = Vec::new();
        let mut values: Vec<Value> = Vec::new();
        let mut head = (Ballot::ZERO, Position::ZERO);
        let mut bytes = 0;
        let mut close = |(ballot, first): (Ballot, Position), values: &mut Vec<Value>| {
            if !values.is_empty() {
                runs.push(Self {
                    ballot,
                    first,
                    values: values.drain(..).collect(),
                });
            }
        };
        for entry in entries {
            let size = entry.value.size_bytes();
            let continues = head.0 == entry.ballot
                && head.1.plus(values.len() as u64) == entry.position
                && values.len() < Self::VALUES_MAX
                && bytes + size <= Self::BYTES_SOFT;
            if !continues {
                close(head, &mut values);
                head = (entry.ballot, entry.position);
                bytes = 0;
            }
            values.push(entry.value);
            bytes += size;
        }
        close(head, &mut values);
        runs
    }
}
