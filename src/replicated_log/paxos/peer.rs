//! A leader's replication state for one peer.

use super::ballot::Incarnation;
use super::entry::Position;
use super::status::Status;
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The replication progress of a peer in its latest known incarnation.
///
/// A peer receives entries in two ways. In-flight entries are sent as they are proposed. Learned entries that it lacks
/// are read from disk in catch-up batches, each sent after it has learned the previous one.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) incarnation: Incarnation,
    /// Highest position up to which the peer has durably accepted all entries under this ballot.
    pub(super) matched: Position,
    /// Runs accepted beyond a gap, as a map from first to last position.
    ahead: BTreeMap<Position, Position>,
    /// Highest in-flight position sent to the peer.
    pub(super) sent: Position,
    /// Entries up to this position must be sent as catch-up batches, unless the peer has learned them.
    pub(super) feed_to: Position,
    /// First position of the catch-up batch in flight.
    pub(super) feeding: Option<Position>,
    /// The peer's durable watermark, once reported.
    pub(super) learned: Option<Position>,
    /// Time of the last message in this term, or the start of the term.
    pub(super) last_contact: Instant,
    /// The latest read round that the peer has acknowledged.
    pub(super) round: u64,
    /// Whether the peer reports that it is voting. Non-voters receive only catch-up batches.
    pub(super) is_voting: bool,
    /// The highest feature level that the peer reports.
    pub(super) feature_level: Option<u32>,
    /// The address of a replica that has sent a join request.
    pub(super) joins: Option<Arc<str>>,
    fed: StallDetector,
    written: StallDetector,
}

impl Peer {
    /// Creates a peer. Entries up to `matched` need no acknowledgement; entries up to `sent` are sent as catch-up
    /// batches.
    pub(super) fn new(
        now: Instant,
        incarnation: Incarnation,
        matched: Position,
        sent: Position,
    ) -> Self {
        Self {
            incarnation,
            matched,
            ahead: BTreeMap::new(),
            sent,
            feed_to: sent,
            feeding: None,
            learned: None,
            last_contact: now,
            round: 0,
            is_voting: true,
            feature_level: None,
            joins: None,
            fed: StallDetector::default(),
            written: StallDetector::default(),
        }
    }

    /// Records a message from the peer. Returns `false` if a newer incarnation has already been seen.
    ///
    /// An older incarnation's acknowledgements were lost with its disk, so they stop counting at the first message from
    /// a newer one.
    pub(super) fn record_contact(&mut self, now: Instant, incarnation: Incarnation) -> bool {
        if incarnation < self.incarnation && !injected_bug::is_on("hear-older-incarnations") {
            return false;
        }
        if incarnation > self.incarnation {
            let (joins, sent) = (self.joins.take(), self.sent);
            *self = Self::new(now, incarnation, Position::ZERO, sent);
            self.joins = joins;
        }
        self.last_contact = now;
        true
    }

    /// Records an acknowledgement of `first..=last`. `next` is the first position not yet proposed.
    ///
    /// After a connection loss, acknowledgements may arrive out of order. Those beyond a gap are kept until it is
    /// filled; otherwise each loss would force retransmission of all later entries.
    pub(super) fn accepted(&mut self, first: Position, last: Position, next: Position) {
        if last >= next || last < first {
            return;
        }
        if first <= self.matched.next() || injected_bug::is_on("acknowledge-over-a-gap") {
            self.matched = last.max(self.matched);
            self.close_gaps();
        } else if self.ahead.len() < Self::AHEAD_MAX || self.ahead.contains_key(&first) {
            let held = self.ahead.entry(first).or_insert(last);
            *held = last.max(*held);
        }
    }

    /// Maximum number of acknowledgements kept beyond a gap. Further ones are dropped and their entries retransmitted.
    const AHEAD_MAX: usize = 1024;

    /// Advances `matched` over runs that have become contiguous.
    fn close_gaps(&mut self) {
        while let Some(entry) = self.ahead.first_entry()
            && *entry.key() <= self.matched.next()
        {
            self.matched = entry.remove().max(self.matched);
        }
    }

    /// Records the peer's watermark. Entries up to it are chosen, so they need no acknowledgement.
    ///
    /// This holds only up to this leader's own watermark (`own`): beyond it, a later term may have chosen values that
    /// differ from this leader's.
    pub(super) fn progressed(&mut self, learned: Position, own: Position) {
        self.learned = Some(learned);
        let is_bounded = !injected_bug::is_on("count-what-others-learned");
        let known = if is_bounded {
            learned.min(own)
        } else {
            learned
        };
        self.sent = self.sent.max(known);
        self.matched = self.matched.max(known);
        self.close_gaps();
        if self.feeding.is_some_and(|from| learned >= from) {
            self.feeding = None;
        }
    }

    /// Records the peer's status. Non-voters ignore writes, so when the peer starts voting, everything is resent above
    /// its watermark, or above this leader's (`own`) if that is lower (see [`Peer::progressed`]).
    pub(super) fn record_status(&mut self, status: Status, learned: Position, own: Position) {
        let is_voting = status == Status::Voting;
        if is_voting && !self.is_voting {
            let known = self.learned.unwrap_or_default().max(learned);
            self.sent = known.min(own);
            self.feed_to = self.feed_to.max(learned);
        }
        self.is_voting = is_voting;
    }

    /// Returns the number of entries by which the peer lags behind `learned`.
    pub(super) fn lag(&self, learned: Position) -> u64 {
        let own = self.learned.unwrap_or_default();
        learned.0.saturating_sub(own.0)
    }

    /// Schedules retransmission after a few ticks without progress: of the catch-up batch if the peer has not learned
    /// more, and of in-flight entries if it has not accepted more. `learned` is the leader's watermark.
    ///
    /// The two are tracked separately, since a peer that accepts in-flight entries may still be waiting for a batch.
    pub(super) fn rewind_if_stuck(&mut self, learned: Position, next: Position) {
        let Some(own) = self.learned else {
            return;
        };
        let is_fed = self.feeding.is_some() || own < self.feed_to.min(learned);
        if self.fed.is_stuck(own, is_fed) {
            self.feeding = None;
        }
        let has_all = self.matched.next() >= next || !self.is_voting;
        if self.written.is_stuck(self.matched, !has_all) {
            self.feeding = None;
            self.feed_to = learned;
            // Acknowledged entries are not resent. Entries learned beyond this leader's watermark do not count (see
            // `progressed`), so they must still be sent and acknowledged.
            self.sent = self.sent.min(learned.max(self.matched));
        }
    }
}

/// Detects stalled progress.
#[derive(Clone, Copy, Debug, Default)]
struct StallDetector {
    at: Position,
    ticks: u32,
}

impl StallDetector {
    /// Number of ticks without progress before a retransmission.
    const TICKS: u32 = 3;

    /// Called once per tick. Returns `true` every few ticks while `at` is unchanged although `should_move` is set.
    fn is_stuck(&mut self, at: Position, should_move: bool) -> bool {
        if self.at != at || !should_move {
            *self = Self { at, ticks: 0 };
            return false;
        }
        self.ticks = (self.ticks + 1) % Self::TICKS;
        self.ticks == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn out_of_order_acks_count_once_gap_is_filled() {
        let at = Position;
        let mut peer = Peer::new(Instant::ZERO, Incarnation(0), at(4), at(4));
        for (first, last) in [(7, 7), (9, 12), (8, 8), (12, 12)] {
            peer.accepted(at(first), at(last), at(20));
            assert_eq!(peer.matched, at(4));
        }
        // An acknowledgement of positions that were never proposed is ignored.
        peer.accepted(at(13), at(20), at(20));
        peer.accepted(at(5), at(6), at(20));
        assert_eq!(peer.matched, at(12));
        assert!(peer.ahead.is_empty());
        for first in 100..5000 {
            peer.accepted(at(2 * first), at(2 * first), at(20_000));
        }
        assert_eq!(peer.ahead.len(), Peer::AHEAD_MAX);
        // A new incarnation resets all progress.
        assert!(peer.record_contact(Instant::ZERO, Incarnation(1)));
        assert!(peer.ahead.is_empty());
        assert_eq!(peer.matched, Position::ZERO);
    }

    #[test]
    fn new_voter_is_resent_entries_above_leader_watermark() {
        let at = Position;
        let mut peer = Peer::new(Instant::ZERO, Incarnation(0), at(4), at(4));
        peer.record_status(Status::Recovering, at(2), at(4));
        peer.sent = at(9);
        peer.record_status(Status::Voting, at(8), at(4));
        assert_eq!(peer.sent, at(4));
        // For a peer that is already voting, `sent` is not rewound.
        peer.sent = at(9);
        peer.record_status(Status::Voting, at(8), at(4));
        assert_eq!(peer.sent, at(9));
    }

    #[test]
    fn stalled_peer_is_resent_entries_above_leader_watermark() {
        let at = Position;
        let mut peer = Peer::new(Instant::ZERO, Incarnation(0), at(4), at(4));
        // Writes up to position 9 were lost; meanwhile the peer learned chosen entries from other replicas.
        peer.sent = at(9);
        peer.progressed(at(8), at(4));
        assert_eq!(peer.matched, at(4));
        for _ in 0..=StallDetector::TICKS {
            peer.rewind_if_stuck(at(4), at(10));
        }
        assert_eq!(peer.sent, at(4));
    }
}
