//! Describes the ensemble members that a scheduler is waiting for, for `systemctl status` and the log.
//!
//! An ensemble is formed once, by all members listed in the flags: each permanently agrees to one member list, so that
//! they can never form two ensembles. A majority would not be enough: two majorities that form concurrently share a
//! member, which agrees to one of them and leaves the rest of the other without an ensemble. Waiting for the other
//! members is not a fault of this host, so its startup counts as complete.

use crate::daemon::timeouts;
use aurora_net::rt::{self, Shutdown};
use aurora_replog::{
    EnsembleStatus, LogHandle, LogOptions, MemberStatus, ReplicaStatus, Role, Standing,
};
use futures_lite::FutureExt;

const REMOVED: &str =
    "Removed from the cluster: stop this service, or join the cluster again with an empty log";

/// The members that this scheduler may have to wait for.
#[derive(Clone, Debug)]
pub(crate) struct AwaitedMembers {
    log: LogHandle,
    /// `-native_log_peers`.
    named: Vec<String>,
    /// `-native_log_join`.
    join: Vec<String>,
}

impl AwaitedMembers {
    /// Creates the member list for a log that was opened with `options`.
    pub(crate) fn new(log: LogHandle, options: &LogOptions) -> Self {
        Self {
            log,
            named: options.peers.clone(),
            join: options.join.clone(),
        }
    }

    /// Returns whether this scheduler has peers, according to the stored membership or else the flags.
    pub(crate) fn has_peers(&self) -> bool {
        let is_unformed = self.log.standing() == Standing::Joining;
        self.log.has_other_voters() || (is_unformed && self.named.len() > 1)
    }

    /// Returns the reason why this scheduler does not vote or has no leader, or `None` if neither applies.
    pub(crate) fn reason(&self) -> Option<String> {
        let is_led = self.log.leader().is_some();
        let is_empty = self.log.status() == ReplicaStatus::Empty;
        match self.log.standing() {
            Standing::Removed => Some(REMOVED.to_owned()),
            Standing::Learner if is_led => Some("Learner: does not vote yet".to_owned()),
            Standing::Joining if is_empty && !self.join.is_empty() => Some(self.joining()),
            Standing::Joining | Standing::Learner | Standing::Voter => {
                let waits = self.has_peers() && !is_led && !is_empty;
                waits.then(|| reason(&self.log.ensemble(), &self.named))
            }
        }
    }

    fn joining(&self) -> String {
        let obstacle = self.log.members().into_iter().find_map(|it| it.obstacle);
        let check =
            "check that the cluster has a leader, is reachable and has the same replica.key";
        let advice = obstacle.as_deref().unwrap_or(check);
        format!("Waiting to join through {}: {advice}", self.join.join(", "))
    }

    /// Periodically logs the reason while it persists. Runs until `shutdown`.
    pub(crate) async fn log_periodically(self, shutdown: Shutdown) {
        let logging = async {
            loop {
                rt::sleep(timeouts::NO_LEADER_WARNING_INTERVAL).await;
                // The log itself reports forming, joining and removal.
                let is_voter = self.log.standing() == Standing::Voter;
                if let Some(reason) = self.reason().filter(|_| is_voter) {
                    log::warn!("{reason}; tasks keep running, but no changes can be made");
                }
            }
        };
        logging.or(shutdown.wait()).await;
    }
}

fn reason(ensemble: &EnsembleStatus, named: &[String]) -> String {
    let at = |address: &String| ensemble.members.iter().find(|it| it.address == **address);
    if !ensemble.is_formed {
        let missing = named.iter().filter_map(|address| match at(address) {
            Some(member) if member.status == Some(ReplicaStatus::Empty) => {
                Some(format!("{address} is not initialized"))
            }
            Some(member) if member.is_connected => None,
            Some(_) | None => Some(format!("{address} is not responding")),
        });
        return match join(missing) {
            missing if missing.is_empty() => "Forming the ensemble".to_owned(),
            missing => format!("Waiting for all members to form the ensemble: {missing}"),
        };
    }
    // Learners do not count toward the quorum, so their absence cannot be the cause.
    let members = || {
        ensemble
            .members
            .iter()
            .filter(|it| it.role != Role::Learner)
    };
    let silent = |it: &&MemberStatus| !it.is_connected;
    let connected = members().filter(|it| it.is_connected).count();
    if connected >= ensemble.quorum as usize {
        return "Waiting for a leader".to_owned();
    }
    let missing = members().filter(silent);
    format!(
        "Waiting for a leader: {} of {} schedulers must be reachable; {}",
        ensemble.quorum,
        members().count(),
        join(missing.map(|it| format!("{} is not responding", it.address)))
    )
}

fn join(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_replog::{Ballot, Position};

    fn member(address: &str, status: Option<ReplicaStatus>, is_connected: bool) -> MemberStatus {
        MemberStatus {
            member: Default::default(),
            address: address.to_owned(),
            role: Role::Follower,
            status,
            promised: Ballot::ZERO,
            first: Position::ZERO,
            learned: Position::ZERO,
            end: Position::ZERO,
            silent_ms: 0,
            is_connected,
        }
    }

    fn ensemble(is_formed: bool, members: Vec<MemberStatus>) -> EnsembleStatus {
        EnsembleStatus {
            cluster: 1,
            is_formed,
            quorum: 2,
            feature_level: 1,
            reporter: Default::default(),
            members,
        }
    }

    #[test]
    fn reason_lists_missing_members_and_causes() {
        let named = ["one:1", "two:1", "three:1"].map(str::to_owned);
        let voting = Some(ReplicaStatus::Voting);
        let unformed = ensemble(
            false,
            vec![
                member("one:1", Some(ReplicaStatus::Starting), true),
                member("two:1", Some(ReplicaStatus::Empty), true),
            ],
        );
        let message = reason(&unformed, &named);
        assert!(
            message.ends_with("two:1 is not initialized, three:1 is not responding"),
            "{message}"
        );
        let formed = ensemble(
            true,
            vec![
                member("one:1", voting, true),
                member("two:1", voting, false),
                member("three:1", None, false),
            ],
        );
        let message = reason(&formed, &named);
        assert!(message.contains("2 of 3 schedulers"), "{message}");
        assert!(
            message.ends_with("two:1 is not responding, three:1 is not responding"),
            "{message}"
        );
    }
}
