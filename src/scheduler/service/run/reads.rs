//! Linearizable reads, using the read index technique.
//!
//! The leader of an ensemble may have been deposed without noticing. A read therefore completes only after a quorum has
//! confirmed the term, in a round that started after the read arrived. One round serves all waiting reads; those that
//! arrive during a round wait for the next.

use crate::handle::{NotReady, Reader};
use crate::port::LogPort;
use async_channel::{Receiver, Sender};
use aurora_replog::Ballot;
use aurora_storage::Tables;
use std::sync::Arc;

/// The pending reads.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Reads waiting for the next round.
    waiting: Vec<Reader>,
    /// The token of the round in progress, and the reads that it serves.
    round: Option<(u64, Vec<Reader>)>,
    /// Reads whose round was confirmed. They complete at the end of the turn.
    confirmed: Vec<Reader>,
    rounds: u64,
}

impl Reads {
    pub(super) fn add(&mut self, reader: Reader) {
        self.waiting.push(reader);
    }

    /// Starts a round if reads are waiting and none is in progress, and returns its token.
    pub(super) fn begin(&mut self) -> Option<u64> {
        if self.round.is_some() || self.waiting.is_empty() {
            return None;
        }
        self.rounds += 1;
        self.round = Some((self.rounds, std::mem::take(&mut self.waiting)));
        Some(self.rounds)
    }

    /// Marks the round with this token as confirmed.
    pub(super) fn confirm(&mut self, token: u64) {
        if let Some((_, readers)) = self.round.take_if(|(round, _)| *round == token) {
            self.confirmed.extend(readers);
        }
    }

    /// Fails the reads of a failed round.
    pub(super) fn fail(&mut self, token: u64) {
        if let Some((_, readers)) = self.round.take_if(|(round, _)| *round == token) {
            reject(readers);
        }
    }

    /// Fails all reads, because this scheduler is no longer the leader.
    pub(super) fn fail_all(&mut self) {
        reject(std::mem::take(&mut self.waiting));
        reject(std::mem::take(&mut self.confirmed));
        if let Some((_, readers)) = self.round.take() {
            reject(readers);
        }
    }

    /// Removes and returns the confirmed reads.
    pub(super) fn take_confirmed(&mut self) -> Vec<Reader> {
        std::mem::take(&mut self.confirmed)
    }
}

fn reject(readers: Vec<Reader>) {
    for reader in readers {
        reply(&reader, Err(NotReady));
    }
}

pub(super) fn reply(reader: &Reader, result: Result<Arc<Tables>, NotReady>) {
    if reader.try_send(result).is_err() {
        log::debug!("dropping the result of a read: the request was canceled");
    }
}

/// Requests read rounds from the log. Runs in its own fiber, because the log may block callers until the event loop has
/// consumed its events.
pub(super) async fn request_rounds<L: LogPort>(
    log: Arc<L>,
    rounds: Receiver<(Ballot, u64)>,
    failures: Sender<u64>,
) {
    while let Ok((ballot, token)) = rounds.recv().await {
        if log.read(ballot, token).await.is_err() && failures.send(token).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_channel::bounded;

    #[test]
    fn read_waits_for_a_round_started_after_it() {
        let mut reads = Reads::default();
        let (first, first_reply) = bounded(1);
        let (second, second_reply) = bounded(1);
        reads.add(first);
        let round = reads.begin().unwrap();
        reads.add(second);
        assert_eq!(reads.begin(), None, "one round at a time");
        reads.confirm(round + 1);
        assert!(
            reads.take_confirmed().is_empty(),
            "the token belongs to another round"
        );
        reads.confirm(round);
        assert_eq!(reads.take_confirmed().len(), 1);
        let next = reads.begin().unwrap();
        assert_ne!(next, round);
        reads.fail(next);
        assert!(matches!(second_reply.try_recv(), Ok(Err(NotReady))));
        assert!(first_reply.try_recv().is_err(), "taken, not refused");
    }

    #[test]
    fn stepping_down_fails_every_read() {
        let mut reads = Reads::default();
        let responses: Vec<_> = (0..3)
            .map(|n| {
                let (reader, reply) = bounded(1);
                reads.add(reader);
                if n < 2 {
                    let round = reads.begin();
                    if n == 0 {
                        reads.confirm(round.unwrap());
                    }
                }
                reply
            })
            .collect();
        reads.fail_all();
        for reply in responses {
            assert!(matches!(reply.try_recv(), Ok(Err(NotReady))));
        }
    }
}
