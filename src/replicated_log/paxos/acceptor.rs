//! The acceptor's promise and accept rules, on which safety depends.

use super::ballot::Ballot;
use super::entry::{Entry, Position, Run};
use super::status::Status;
use aurora_base::injected_bug;
use std::collections::VecDeque;

/// The state of an acceptor. It is ahead of the disk: records count as held once they are submitted for persistence.
///
/// Invariant: every ballot in `accepted` is at most `promised`. Invariant: the runs in `accepted` are sorted, non-empty
/// and disjoint, every position is above `learned`, and `first <= learned + 1`.
#[derive(Clone, Debug)]
pub(super) struct Acceptor {
    pub(super) status: Status,
    /// No ballot below this one is accepted.
    pub(super) promised: Ballot,
    /// The first retained position.
    pub(super) first: Position,
    /// All entries up to this position are chosen and held.
    pub(super) learned: Position,
    accepted: VecDeque<Run>,
    accepted_bytes: usize,
}

/// The reason why a prepare request, write or heartbeat was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    /// The replica is not voting.
    Ignored(Status),
    /// A higher ballot has been promised.
    Reject(Ballot),
}

/// The changes made by a write.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Accepted {
    /// New runs, to be made durable.
    pub(super) runs: Vec<Run>,
    /// Whether the promise was raised, in which case it must be made durable too.
    pub(super) is_promise_raised: bool,
}

impl Acceptor {
    /// Maximum number of accepted positions above the watermark.
    pub(super) const WINDOW: u64 = 64 * 1024;
    /// Maximum accepted bytes above the watermark before a peer's writes are held back.
    pub(super) const WINDOW_BYTES: usize = 128 << 20;

    pub(super) fn new(
        status: Status,
        promised: Ballot,
        first: Position,
        learned: Position,
        runs: &[Run],
    ) -> Self {
        let mut acceptor = Self {
            status,
            promised,
            first,
            learned,
            accepted: VecDeque::new(),
            accepted_bytes: 0,
        };
        let mut runs: Vec<&Run> = runs.iter().collect();
        // Insert higher ballots last, so that they take precedence.
        runs.sort_by_key(|run| (run.ballot, run.first));
        for run in runs {
            if let Some(run) = run.part(learned.next(), Position(u64::MAX)) {
                acceptor.put(run);
            }
        }
        acceptor
    }

    /// Inserts a run, replacing any entries at its positions.
    fn put(&mut self, run: Run) {
        self.accepted_bytes += run.size_bytes();
        if self.accepted.back().is_none_or(|b| b.last() < run.first) {
            return self.accepted.push_back(run);
        }
        let (before, behind) = (run.first.before(), run.last().next());
        let from = self
            .accepted
            .partition_point(|held| held.last() < run.first);
        let to = self.accepted.partition_point(|held| held.first < behind);
        // Keep the parts of overlapping runs that lie before and after the new one.
        let mut pieces = vec![run];
        for held in self.accepted.drain(from..to) {
            self.accepted_bytes -= held.size_bytes();
            let left = [
                held.part(Position::ZERO, before),
                held.part(behind, Position(u64::MAX)),
            ];
            for piece in left.into_iter().flatten() {
                self.accepted_bytes += piece.size_bytes();
                pieces.push(piece);
            }
        }
        pieces.sort_by_key(|piece| piece.first);
        for (piece, at) in pieces.into_iter().zip(from..) {
            self.accepted.insert(at, piece);
        }
    }

    /// Returns the accepted ballot at a position above the watermark.
    fn ballot_at(&self, position: Position) -> Option<Ballot> {
        let index = self.accepted.partition_point(|run| run.last() < position);
        let run = self.accepted.get(index)?;
        (run.first <= position).then_some(run.ballot)
    }

    /// Returns the entries of `run` above the watermark that are not held under the same ballot
    /// yet.
    fn unaccepted_parts(&self, run: &Run) -> Vec<Run> {
        if run.first > self.end() {
            return vec![run.clone()];
        }
        let is_new = |entry: &Entry| {
            entry.position > self.learned && self.ballot_at(entry.position) != Some(run.ballot)
        };
        Run::collect(run.entries().filter(is_new))
    }

    /// Promises `ballot`. Returns `Ok(true)` if the promise is new and must be made durable.
    ///
    /// The currently promised ballot is granted again, since only its owner uses it and may retry. Any other ballot of
    /// the same round is rejected even if it is higher. As a result no two terms share a round, and recipients of a
    /// coordinator's orders can compare rounds alone.
    pub(super) fn promise(&mut self, ballot: Ballot) -> Result<bool, Rejection> {
        if self.status != Status::Voting && !injected_bug::is_on("promise-while-not-voting") {
            return Err(Rejection::Ignored(self.status));
        }
        let is_low = ballot != self.promised && ballot.round <= self.promised.round;
        let is_low = is_low && !(injected_bug::is_on("share-a-round") && ballot > self.promised);
        if is_low && !injected_bug::is_on("promise-lower-ballot") {
            return Err(Rejection::Reject(self.promised));
        }
        let is_new = ballot > self.promised;
        self.promised = ballot;
        Ok(is_new)
    }

    /// Whether a peer's `run` fits in the window. Bounds the memory that a coordinator can consume on this replica.
    pub(super) fn has_capacity_for(&self, run: &Run) -> bool {
        run.last().0 <= self.learned.0.saturating_add(Self::WINDOW)
            && self.accepted_bytes <= Self::WINDOW_BYTES
    }

    /// Promises the ballot of an elected leader, whether or not this acceptor took part in the election. Returns
    /// `Ok(true)` if the promise is new and must be made durable.
    pub(super) fn follow(&mut self, ballot: Ballot) -> Result<bool, Rejection> {
        if self.status != Status::Voting && !injected_bug::is_on("accept-while-not-voting") {
            return Err(Rejection::Ignored(self.status));
        }
        if ballot < self.promised && !injected_bug::is_on("accept-lower-ballot") {
            return Err(Rejection::Reject(self.promised));
        }
        let is_new = ballot > self.promised && !injected_bug::is_on("raise-promise-unstored");
        if !injected_bug::is_on("accept-without-promise") {
            self.promised = ballot;
        }
        Ok(is_new)
    }

    /// Accepts `run`. Positions that are already learned, or accepted under the same ballot, are unchanged.
    pub(super) fn write(&mut self, run: &Run) -> Result<Accepted, Rejection> {
        // The classic Paxos rule, which the Mesos log omits: accepting implies promising.
        let is_promise_raised = self.follow(run.ballot)?;
        let runs = self.unaccepted_parts(run);
        for run in &runs {
            self.put(run.clone());
        }
        Ok(Accepted {
            runs,
            is_promise_raised,
        })
    }

    /// Returns the accepted runs starting at `from`, in order.
    pub(super) fn accepted_from(&self, from: Position) -> impl Iterator<Item = Run> + '_ {
        let index = self.accepted.partition_point(|run| run.last() < from);
        let runs = self.accepted.range(index..);
        runs.filter_map(move |run| run.part(from, Position(u64::MAX)))
    }

    /// Returns the highest accepted or learned position.
    pub(super) fn end(&self) -> Position {
        self.accepted.back().map_or(self.learned, Run::last)
    }

    /// Returns the size of the entries that are accepted but not yet learned.
    pub(super) fn accepted_bytes(&self) -> usize {
        self.accepted_bytes
    }

    /// Advances the watermark toward `to`, over contiguous entries of `ballot`. Returns those entries.
    pub(super) fn learn_accepted(&mut self, ballot: Ballot, to: Position) -> Vec<Run> {
        let mut runs = Vec::new();
        while let Some(run) = self.accepted.front()
            && run.first == self.learned.next()
            && run.first <= to
            && (run.ballot == ballot || injected_bug::is_on("learn-any-ballot"))
        {
            let last = run.last().min(to);
            runs.extend(run.part(run.first, last));
            self.learned = last;
            self.drop_learned();
        }
        runs
    }

    /// Drops accepted entries up to the watermark.
    fn drop_learned(&mut self) {
        while let Some(run) = self.accepted.front_mut()
            && run.first <= self.learned
        {
            let bytes = run.size_bytes();
            match run.part(self.learned.next(), Position(u64::MAX)) {
                Some(rest) => {
                    self.accepted_bytes -= bytes - rest.size_bytes();
                    *run = rest;
                }
                None => {
                    self.accepted_bytes -= bytes;
                    self.accepted.pop_front();
                }
            }
        }
    }

    /// Learns chosen entries that directly follow the watermark. Returns them, and the subset not already held under
    /// the same ballot, which must be made durable.
    pub(super) fn learn_chosen(&mut self, runs: &[Run]) -> (Vec<Run>, Vec<Run>) {
        let (mut learned, mut new) = (Vec::new(), Vec::new());
        for run in runs {
            if run.first > self.learned.next() && !injected_bug::is_on("learn-over-a-gap") {
                break;
            }
            let Some(run) = run.part(self.learned.next(), Position(u64::MAX)) else {
                continue;
            };
            if !injected_bug::is_on("learn-without-storing") {
                new.extend(self.unaccepted_parts(&run));
            }
            self.learned = run.last();
            self.drop_learned();
            learned.push(run);
        }
        (learned, new)
    }

    /// Discards everything below `first`, even if not learned here, since the log has been truncated there.
    pub(super) fn skip_to(&mut self, first: Position) {
        self.first = first;
        self.learned = self.learned.max(first.before());
        self.drop_learned();
    }

    /// Panics if an invariant is violated. Checks only the newest runs, since simulations call this for every message.
    pub(super) fn check_invariants(&self) {
        const RUNS_MAX: usize = 32;
        let skipped = self.accepted.len().saturating_sub(RUNS_MAX);
        let mut above = match skipped.checked_sub(1).and_then(|at| self.accepted.get(at)) {
            Some(run) => run.last().max(self.learned),
            None => self.learned,
        };
        for run in self.accepted.range(skipped..) {
            assert!(!run.values.is_empty(), "empty run at {}", run.first);
            assert!(
                run.first > above,
                "run at {} does not start after {above}",
                run.first
            );
            above = run.last();
            assert!(
                run.ballot <= self.promised,
                "{} at {} exceeds promise {}",
                run.ballot,
                run.first,
                self.promised
            );
        }
        if skipped == 0 {
            let bytes: usize = self.accepted.iter().map(Run::size_bytes).sum();
            assert_eq!(bytes, self.accepted_bytes);
        }
    }
}
