//! The members of an ensemble that a scheduler waits for, in words for `systemctl status` and the log.
//!
//! An ensemble is formed once, by all members that the flags name: each agrees for good to one list of members,
//! so that they can never become two ensembles. A majority would not be enough. Two majorities that form at the
//! same time share a member, which agrees to one of them; the rest of the other would be left without an
//! ensemble. Waiting for the others is no fault of this machine, so its start counts as done.

use aurora_net::rt::{self, Shutdown};
use aurora_replog::{EnsembleStatus, LogHandle, MemberStatus, ReplicaStatus, Role};
use futures_lite::FutureExt;
use std::time::Duration;

/// The time without a leader before the log mentions it, and between two mentions.
const SILENCE: Duration = Duration::from_secs(60);

/// The members that this scheduler may have to wait for.
#[derive(Clone, Debug)]
pub(crate) struct AwaitedMembers {
    log: LogHandle,
    /// The members that the flags name, this scheduler among them; empty if it is alone.
    named: Vec<String>,
}

impl AwaitedMembers {
    /// The members of this log, `named` by the flags.
    pub(crate) fn new(log: LogHandle, named: Vec<String>) -> Self {
        Self { log, named }
    }

    /// Whether this scheduler is one of several.
    pub(crate) fn has_peers(&self) -> bool {
        self.named.len() > 1
    }

    /// The members that this scheduler waits for, in words; `None` if there is a leader or it is alone.
    pub(crate) fn reason(&self) -> Option<String> {
        let is_led = self.log.leader().is_some();
        (self.has_peers() && !is_led).then(|| reason(&self.log.ensemble(), &self.named))
    }

    /// Logs the reason for as long as it lasts. Runs until `shutdown`.
    pub(crate) async fn tell(self, shutdown: Shutdown) {
        if !self.has_peers() {
            return;
        }
        let telling = async {
            loop {
                rt::sleep(SILENCE).await;
                // An ensemble that is not formed yet logs that itself.
                let is_silent = self.log.ensemble().is_formed;
                if let Some(reason) = self.reason().filter(|_| is_silent) {
                    log::warn!("{reason}; tasks run on, and nothing is decided meanwhile");
                }
            }
        };
        telling.or(shutdown.wait()).await;
    }
}

fn reason(ensemble: &EnsembleStatus, named: &[String]) -> String {
    let at = |address: &String| ensemble.members.iter().find(|it| it.address == **address);
    if !ensemble.is_formed {
        let missing = named.iter().filter_map(|address| match at(address) {
            Some(member) if member.status == Some(ReplicaStatus::Empty) => {
                Some(format!("{address} is not initialised"))
            }
            Some(member) if member.is_connected => None,
            Some(_) | None => Some(format!("{address} does not answer")),
        });
        return match join(missing) {
            missing if missing.is_empty() => "Forming the ensemble".to_owned(),
            missing => format!("Waiting to form the ensemble, once all are there: {missing}"),
        };
    }
    let members = || {
        ensemble
            .members
            .iter()
            .filter(|it| it.role != Role::Learner)
    };
    let silent = |it: &&MemberStatus| !it.is_connected;
    let answering = members().filter(|it| it.is_connected).count();
    if answering >= ensemble.quorum as usize {
        return "Waiting for a leader".to_owned();
    }
    let missing = members().filter(silent);
    format!(
        "Waiting for a leader: {} of {} schedulers have to be there; {}",
        ensemble.quorum,
        members().count(),
        join(missing.map(|it| format!("{} does not answer", it.address)))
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
            asked: Default::default(),
            members,
        }
    }

    #[test]
    fn those_who_are_waited_for_are_named_with_what_they_lack() {
        let named = ["one:1", "two:1", "three:1"].map(str::to_owned);
        let voting = Some(ReplicaStatus::Voting);
        let unformed = ensemble(
            false,
            vec![
                member("one:1", Some(ReplicaStatus::Starting), true),
                member("two:1", Some(ReplicaStatus::Empty), true),
            ],
        );
        let said = reason(&unformed, &named);
        assert!(
            said.ends_with("two:1 is not initialised, three:1 does not answer"),
            "{said}"
        );
        let formed = ensemble(
            true,
            vec![
                member("one:1", voting, true),
                member("two:1", voting, false),
                member("three:1", None, false),
            ],
        );
        let said = reason(&formed, &named);
        assert!(said.contains("2 of 3 schedulers"), "{said}");
        assert!(
            said.ends_with("two:1 does not answer, three:1 does not answer"),
            "{said}"
        );
    }
}
