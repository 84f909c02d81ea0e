//! The leader's term: reads, leadership transfers and leader changes.

use super::Runner;
use super::members::respond;
use crate::handle::LogEvent;
use crate::timeouts;
use async_channel::Sender;
use aurora_base::clock::Instant;
use aurora_paxos::Ballot;

/// A leadership transfer in progress.
pub(super) struct PendingHandOver {
    done: Sender<bool>,
    deadline: Instant,
}

impl Runner {
    /// Requests a linearizable read.
    pub(super) fn handle_read_request(&mut self, ballot: Ballot, token: u64) {
        if self.core.leading() == Some(ballot) {
            self.core
                .read(aurora_base::clock::now(), token, &mut self.rng);
        } else {
            self.outbox.push_back(LogEvent::ReadFailed { token });
        }
    }

    /// Starts a leadership transfer.
    pub(super) fn handle_hand_over_request(&mut self, done: Sender<bool>) {
        let now = aurora_base::clock::now();
        if self.core.leading().is_none() || self.core.is_alone() {
            return respond(&done, false);
        }
        if !self.core.hand_over(now, &mut self.rng) {
            return respond(&done, false);
        }
        self.handing_over = Some(PendingHandOver {
            done,
            deadline: now + timeouts::HAND_OVER,
        });
    }

    pub(super) fn expire_hand_over(&mut self, now: Instant) {
        if self
            .handing_over
            .as_ref()
            .is_some_and(|it| now >= it.deadline)
        {
            self.handed_over(false);
        }
    }

    fn handed_over(&mut self, is_done: bool) {
        if let Some(handing_over) = self.handing_over.take() {
            respond(&handing_over.done, is_done);
        }
    }

    /// Handles a change of the known leader.
    pub(super) fn leader_changed(&mut self, leader: Option<Ballot>) {
        let me = self.core.me().id;
        self.members.due = Instant::ZERO;
        match leader {
            Some(ballot) if ballot.replica == me => {
                log::info!("this replica leads the log with ballot {ballot}");
            }
            Some(ballot) => {
                let slot = self.core.configuration().members.get(&ballot.replica);
                let address = slot.map_or("an unknown address", |slot| &*slot.address);
                log::info!("the replica at {address} leads the log with ballot {ballot}");
            }
            None if self.handing_over.is_some() => {
                log::info!(
                    "this replica has stepped down to transfer leadership to another replica"
                );
            }
            None => {
                let configuration = self.core.configuration();
                let (quorum, members) = (configuration.quorum, configuration.members.len());
                log::info!(
                    "the log has no known leader: an election needs {quorum} of {members} replicas to be connected"
                );
            }
        }
        if leader.is_none_or(|ballot| ballot.replica != me) {
            self.handed_over(true);
        }
    }
}
