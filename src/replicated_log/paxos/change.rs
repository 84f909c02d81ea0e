//! Membership changes, and the configuration that results from each.

use super::ballot::{Incarnation, Member, ReplicaId};
use super::entry::{Configuration, MemberSlot};
use super::quorum;
use std::sync::Arc;
use thiserror::Error;

/// A change to the ensemble. Changes are made one at a time, each in its own entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Add a member. The change is appended once the new replica has nearly caught up.
    Add {
        member: Member,
        /// The peer address of the new member.
        address: Arc<str>,
    },
    /// Allow entries that need this feature level.
    FeatureLevel {
        /// The level. Every member must be able to read it.
        level: u32,
    },
    /// Change the address of a member.
    Move {
        /// The member.
        id: ReplicaId,
        address: Arc<str>,
    },
    /// Promote learners to voters in one entry, so that an ensemble grows from one member to three without ever
    /// requiring two of two. Unlike `Add`, this fails instead of waiting for a learner that is not ready.
    Promote {
        /// The learners, with their addresses.
        learners: Vec<(Member, Arc<str>)>,
        /// A member to remove in the same entry.
        replaces: Option<ReplicaId>,
    },
    /// Set the quorum size.
    Quorum {
        /// At least a majority and at most the number of members.
        size: u32,
    },
    /// Readmit a member that has lost its state.
    Rejoin {
        /// The member.
        id: ReplicaId,
        incarnation: Incarnation,
    },
    /// Remove a member.
    Remove {
        /// The member.
        id: ReplicaId,
    },
    /// Replace a permanently failed member with a new replica.
    Replace {
        /// The failed member.
        old: ReplicaId,
        member: Member,
        /// The peer address of the new member.
        address: Arc<str>,
    },
}

/// The reason why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeError {
    #[error("replica {0} is already a member")]
    AlreadyMember(ReplicaId),
    /// Another change is in progress.
    #[error("another ensemble change is in progress")]
    Busy,
    /// A member does not support the requested level, or a joining replica does not support the current one.
    #[error("cannot use feature level {level}: replica {id} supports up to level {reads}")]
    FeatureLevel {
        /// The requested or current level.
        level: u32,
        /// The replica that does not support it.
        id: ReplicaId,
        /// The highest level that the replica supports.
        reads: u32,
    },
    /// The replica is the last member.
    #[error("the last member cannot be removed")]
    LastMember,
    /// The old or the new configuration has too few members that are reachable and up to date.
    #[error(
        "only {up} replicas are up and up to date, but {needed} are required: start the stopped replicas, or wait for \
         them to catch up"
    )]
    NoQuorum {
        /// Number of available members.
        up: usize,
        /// Number of members required.
        needed: u32,
    },
    /// This replica is not the leader.
    #[error("not the leader")]
    NotLeader,
    #[error("replica {0} is not a member")]
    NotMember(ReplicaId),
    /// The joining replica has not started or has not caught up.
    #[error("replica {0} is not running, or has not caught up with the log yet")]
    NotReady(ReplicaId),
    /// The quorum would be less than a majority or more than the number of members.
    #[error(
        "a quorum of {size} is not possible with {members} members: use a value from {least} (the majority) to \
         {members}"
    )]
    Quorum {
        /// The requested size.
        size: u32,
        /// The number of members.
        members: usize,
        /// The smallest majority.
        least: u32,
    },
    /// The feature level or incarnation is not higher than the current one.
    #[error("{0} is not higher than the current value")]
    Stale(u32),
    /// The ensemble would exceed the maximum size.
    #[error("an ensemble can have at most {} members", Configuration::MEMBERS_MAX)]
    TooMany,
}

impl Change {
    /// Whether the change waits for a joining replica to start and catch up.
    pub(super) fn waits_for_newcomer(&self) -> bool {
        matches!(
            self,
            Self::Add { .. } | Self::Rejoin { .. } | Self::Replace { .. }
        )
    }

    /// Returns the replicas that become voters through this change.
    pub(super) fn newcomers(&self) -> Vec<Member> {
        match self {
            Self::Add { member, .. } | Self::Replace { member, .. } => vec![*member],
            Self::Promote { learners, .. } => learners.iter().map(|(member, _)| *member).collect(),
            Self::Rejoin { id, incarnation } => vec![Member {
                id: *id,
                incarnation: *incarnation,
            }],
            Self::FeatureLevel { .. }
            | Self::Move { .. }
            | Self::Quorum { .. }
            | Self::Remove { .. } => Vec::new(),
        }
    }

    /// Returns the configuration after the change.
    ///
    /// # Errors
    ///
    /// If `present` does not allow the change.
    pub fn apply(&self, present: &Configuration) -> Result<Configuration, ChangeError> {
        let mut next = present.clone();
        match self {
            Self::Add { member, address } => next.add_member(*member, address)?,
            Self::FeatureLevel { level } => {
                if *level <= present.feature_level {
                    return Err(ChangeError::Stale(*level));
                }
                next.feature_level = *level;
            }
            Self::Move { id, address } => {
                let slot = next.members.get_mut(id);
                let slot = slot.ok_or(ChangeError::NotMember(*id))?;
                slot.address = Arc::clone(address);
            }
            Self::Promote { learners, replaces } => {
                for (member, address) in learners {
                    next.add_member(*member, address)?;
                }
                if let Some(old) = replaces {
                    next.remove_member(*old)?;
                }
            }
            Self::Quorum { size } => next.quorum = *size,
            Self::Rejoin { id, incarnation } => {
                let slot = next.members.get_mut(id);
                let slot = slot.ok_or(ChangeError::NotMember(*id))?;
                // An incarnation that has voted must never be readmitted.
                if *incarnation <= slot.incarnation {
                    return Err(ChangeError::Stale(incarnation.0));
                }
                slot.incarnation = *incarnation;
            }
            Self::Remove { id } => next.remove_member(*id)?,
            Self::Replace {
                old,
                member,
                address,
            } => {
                next.remove_member(*old)?;
                next.add_member(*member, address)?;
            }
        }
        if next.members.is_empty() {
            return Err(ChangeError::LastMember);
        }
        if next.members.len() > Configuration::MEMBERS_MAX {
            return Err(ChangeError::TooMany);
        }
        if next.members.len() != present.members.len() {
            next.quorum = resized_quorum(present, next.members.len());
        }
        next.check_quorum(next.quorum, quorum::majority(next.members.len()))?;
        Ok(next)
    }
}

/// Returns the quorum for an ensemble of `size`: the smallest majority, or a larger operator-configured quorum, clamped
/// to the valid range.
fn resized_quorum(present: &Configuration, size: usize) -> u32 {
    let majority = quorum::majority(size);
    if present.quorum == quorum::majority(present.members.len()) {
        return majority;
    }
    let all = u32::try_from(size).unwrap_or(u32::MAX);
    present.quorum.clamp(majority, all)
}

impl Configuration {
    fn add_member(&mut self, member: Member, address: &Arc<str>) -> Result<(), ChangeError> {
        let slot = MemberSlot {
            incarnation: member.incarnation,
            address: Arc::clone(address),
        };
        match self.members.insert(member.id, slot) {
            Some(_) => Err(ChangeError::AlreadyMember(member.id)),
            None => Ok(()),
        }
    }

    fn remove_member(&mut self, id: ReplicaId) -> Result<(), ChangeError> {
        let slot = self.members.remove(&id);
        slot.map(drop).ok_or(ChangeError::NotMember(id))
    }

    /// Checks that an operator-specified quorum size, such as `-native_log_quorum_size`, is between `least` and the
    /// number of members.
    ///
    /// # Errors
    ///
    /// The size is out of range.
    pub fn check_quorum(&self, size: u32, least: u32) -> Result<(), ChangeError> {
        let members = self.members.len();
        let all = u32::try_from(members).unwrap_or(u32::MAX);
        if (least..=all).contains(&size) {
            return Ok(());
        }
        Err(ChangeError::Quorum {
            size,
            members,
            least,
        })
    }
}
