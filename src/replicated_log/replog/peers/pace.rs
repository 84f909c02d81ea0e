//! Coalesces heartbeats that are sent in quick succession.
//!
//! A leader with nothing in flight sends a heartbeat to announce its watermark, and each heartbeat gets a response.
//! With sequential appends this doubles the number of messages, although the next write carries the same information.
//! The protocol tolerates late and lost messages, so only the last heartbeat of a burst is sent. A heartbeat that
//! starts a read round is never delayed.

use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_paxos::{Ballot, Body, Message};

/// Paces the heartbeats of one connection.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// Term and round of the last heartbeat sent, and the earliest time for another with the same values.
    sent: Option<((Ballot, u64), Instant)>,
    held: Option<Message>,
}

impl Pacer {
    /// Returns the messages to send now, from `batch` and the held heartbeat.
    pub(super) fn pass(&mut self, now: Instant, batch: Vec<Message>) -> Vec<Message> {
        let mut passed = Vec::with_capacity(batch.len());
        for message in self.held.take().into_iter().chain(batch) {
            match message.body {
                Body::Heartbeat { round, .. } => {
                    let series = (message.ballot, round);
                    if self
                        .sent
                        .is_some_and(|(last, next)| last == series && now < next)
                    {
                        self.held = Some(message);
                        continue;
                    }
                    (self.sent, self.held) = (Some((series, now + timeouts::HEARTBEAT_GAP)), None);
                }
                Body::Write { .. } => {}
                // A heartbeat delivered after `TimeoutNow` would abort the campaign that it started.
                _ => passed.extend(self.held.take()),
            }
            passed.push(message);
        }
        passed
    }

    /// Returns the time at which [`Pacer::pass`] releases the held heartbeat.
    pub(super) fn deadline(&self) -> Instant {
        let waits = self.held.as_ref().and(self.sent);
        waits.map_or(Instant::NEVER, |(_, next)| next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_paxos::{Member, Position};

    const START: Instant = Instant::ZERO;

    fn beat(learned: u64, round: u64) -> Message {
        let learned = Position(learned);
        Message {
            from: Member::default(),
            ballot: Ballot::ZERO,
            body: Body::Heartbeat { learned, round },
        }
    }

    fn holding() -> Pacer {
        let mut pacer = Pacer::default();
        let series = vec![beat(1, 0), beat(2, 0), beat(3, 0)];
        assert_eq!(pacer.pass(START, series), [beat(1, 0)]);
        pacer
    }

    #[test]
    fn first_heartbeat_is_sent_immediately_and_last_after_gap() {
        let mut pacer = holding();
        assert_eq!(
            pacer.pass(START + timeouts::HEARTBEAT_GAP / 2, Vec::new()),
            []
        );
        assert_eq!(pacer.deadline(), START + timeouts::HEARTBEAT_GAP);
        assert_eq!(
            pacer.pass(START + timeouts::HEARTBEAT_GAP, Vec::new()),
            [beat(3, 0)]
        );
        assert_eq!(pacer.deadline(), Instant::NEVER);
    }

    #[test]
    fn new_round_or_term_is_not_delayed() {
        let mut elected = beat(3, 0);
        elected.ballot.round += 1;
        for event in [beat(3, 1), elected] {
            let mut pacer = holding();
            assert_eq!(pacer.pass(START, vec![event.clone()]), [event]);
            assert_eq!(pacer.deadline(), Instant::NEVER);
        }
    }

    #[test]
    fn other_short_messages_do_not_overtake_held_heartbeat() {
        let other = Message {
            body: Body::Prepare,
            ..beat(0, 0)
        };
        let passed = holding().pass(START, vec![other.clone()]);
        assert_eq!(passed, [beat(3, 0), other]);
    }
}
