//! Thins out heartbeats that follow each other closely.
//!
//! A leader with nothing in flight tells by a heartbeat what it has learned, and each is answered. With one append
//! after the other that doubles the messages, although the next write tells the same. The protocol bears messages that
//! are late or lost, so only the last of a close series is sent. One that begins a round of reads never waits.

use aurora_base::clock::Instant;
use aurora_paxos::{Ballot, Body, Message};
use std::time::Duration;

/// The least time between two heartbeats of one round: a tenth of the time between those of an idle leader.
const GAP: Duration = Duration::from_millis(5);

/// The heartbeats of one connection.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// Term and round of the last one that was sent, and when another of these may follow.
    sent: Option<((Ballot, u64), Instant)>,
    held: Option<Message>,
}

impl Pacer {
    /// Returns what is to be sent now, of `batch` and of what was held back.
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
                    (self.sent, self.held) = (Some((series, now + GAP)), None);
                }
                Body::Write { .. } => {}
                // Behind a hand-over, it would end the candidacy that this has begun.
                _ => passed.extend(self.held.take()),
            }
            passed.push(message);
        }
        passed
    }

    /// When [`Pacer::pass`] returns what it holds.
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
    fn the_first_of_a_series_leaves_at_once_and_the_last_after_the_gap() {
        let mut pacer = holding();
        assert_eq!(pacer.pass(START + GAP / 2, Vec::new()), []);
        assert_eq!(pacer.deadline(), START + GAP);
        assert_eq!(pacer.pass(START + GAP, Vec::new()), [beat(3, 0)]);
        assert_eq!(pacer.deadline(), Instant::NEVER);
    }

    #[test]
    fn a_new_round_or_term_does_not_wait() {
        let mut elected = beat(3, 0);
        elected.ballot.round += 1;
        for news in [beat(3, 1), elected] {
            let mut pacer = holding();
            assert_eq!(pacer.pass(START, vec![news.clone()]), [news]);
            assert_eq!(pacer.deadline(), Instant::NEVER);
        }
    }

    #[test]
    fn other_short_messages_do_not_overtake_a_heartbeat() {
        let other = Message {
            body: Body::Prepare,
            ..beat(0, 0)
        };
        let passed = holding().pass(START, vec![other.clone()]);
        assert_eq!(passed, [beat(3, 0), other]);
    }
}
