//! Replays learned entries to the owner: all of them at startup, and later any that it has fallen behind on. The
//! replica keeps operating during a replay.
//!
//! A starting replica votes, accepts and learns immediately, so its vote counts if others fail in the meantime. Only
//! its owner has to wait, and the replica does not campaign until the owner is ready to lead.
//!
//! The owner receives entries in order: first those learned before startup, from disk, then those learned since. Only
//! the most recent of the latter are buffered in memory; older ones are evicted and later read from disk. Learning
//! therefore never waits for the replay, however long it takes.
//!
//! Entries truncated during the replay are skipped, and the owner is notified to rebuild its state from the start of
//! the log, as after any missed truncation.
//!
//! A follower whose owner cannot keep up starts another replay. If it stopped receiving entries instead, it would also
//! miss the leader's heartbeats, which follow them in the stream, and two slow owners out of three would end the term.

use super::{ExitReason, OUTBOX_MAX, Reader, Runner};
use crate::handle::LogEvent;
use aurora_base::clock;
use aurora_paxos::{Position, Run};
use std::collections::VecDeque;

/// Maximum number and size of entries buffered during a replay.
const BUFFERED_MAX: usize = OUTBOX_MAX / 2;
const BUFFERED_BYTES: usize = 16 << 20;
/// The owner counts as lagging if more than this many events are waiting for it.
const WARM_EVENTS: usize = 256;

/// The replay of learned entries to the owner.
#[derive(Debug)]
pub(super) struct Replay {
    /// Whether this is the initial replay. No status changes are reported to the owner until it completes.
    is_first: bool,
    /// The first position not yet delivered.
    next: Position,
    /// The last position that must be read from disk. Later entries are buffered in `behind`.
    through: Position,
    is_reading: bool,
    behind: VecDeque<DeferredEntry>,
    buffered_bytes: usize,
}

/// An entry that was learned during the replay.
#[derive(Debug)]
struct DeferredEntry {
    position: Position,
    bytes: usize,
    event: LogEvent,
}

/// The next action of a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// All disk reads are complete; the buffered entries follow.
    Done,
    /// Read this inclusive range.
    Read(Position, Position),
    /// The log has been truncated to this position.
    Skip(Position),
    /// The next entry becomes readable with the next commit.
    Unreadable,
    /// Wait for the read in progress.
    Wait,
}

impl Replay {
    /// Starts the initial replay of the entries from `first` to `learned`.
    pub(super) fn new(first: Position, learned: Position) -> Self {
        Self {
            is_first: true,
            next: first,
            through: learned,
            is_reading: false,
            behind: VecDeque::new(),
            buffered_bytes: 0,
        }
    }

    /// Starts a replay for a lagging owner that has received everything before `next`.
    fn behind(next: Position) -> Self {
        Self {
            is_first: false,
            ..Self::new(next, next.before())
        }
    }

    /// Whether this is the initial replay.
    pub(super) fn is_first(&self) -> bool {
        self.is_first
    }

    /// Buffers an entry learned during the replay. Entries must arrive in order.
    pub(super) fn learned(&mut self, position: Position, event: LogEvent) {
        let bytes = match &event {
            LogEvent::Learned { payload, .. } => payload.len(),
            _ => 0,
        };
        self.buffered_bytes += bytes;
        self.behind.push_back(DeferredEntry {
            position,
            bytes,
            event,
        });
        while self.behind.len() > BUFFERED_MAX || self.buffered_bytes > BUFFERED_BYTES {
            self.evict();
        }
    }

    /// Evicts the oldest buffered entry, which will be read from disk instead.
    fn evict(&mut self) {
        if let Some(oldest) = self.behind.pop_front() {
            self.buffered_bytes -= oldest.bytes;
            self.through = self.through.max(oldest.position);
        }
    }

    /// Skips everything below `first`.
    pub(super) fn skip(&mut self, first: Position) {
        self.next = self.next.max(first);
        self.through = self.through.max(first.before());
        while self.behind.front().is_some_and(|b| b.position < first) {
            self.evict();
        }
    }

    /// Returns the next action. The log starts at `first` and is readable up to `readable`.
    fn next(&self, first: Position, readable: Position) -> Next {
        if self.is_reading {
            return Next::Wait;
        }
        if self.next > self.through {
            return Next::Done;
        }
        if self.next < first {
            return Next::Skip(first);
        }
        match self.through.min(readable) {
            through if self.next > through => Next::Unreadable,
            through => Next::Read(self.next, through),
        }
    }

    /// Completes a read that started at `from`, and returns whether to deliver its entries. They are discarded if the
    /// log now starts later, at `first`, since some may have been deleted.
    fn finish_read(&mut self, from: Position, first: Position) -> bool {
        self.is_reading = false;
        from == self.next && from >= first
    }
}

impl Runner {
    /// Advances the replay, if there is one and the outbox is empty. Returns `false` if there is none or it is waiting
    /// for the disk.
    pub(super) fn advance_replay(&mut self) -> bool {
        let mut has_progressed = self.replay.is_some();
        while self.outbox.is_empty()
            && let Some(replay) = &mut self.replay
        {
            match replay.next(self.core.first(), self.core.readable()) {
                Next::Done => self.end_replay(),
                Next::Read(from, through) => {
                    replay.is_reading = true;
                    self.read(Reader::Owner(from), from, through);
                }
                Next::Skip(first) => {
                    replay.skip(first);
                    self.outbox.push_back(LogEvent::Skipped { first });
                }
                Next::Unreadable => {
                    self.core.flush();
                    has_progressed = false;
                    break;
                }
                Next::Wait => {
                    has_progressed = false;
                    break;
                }
            }
        }
        // Ignore `stand_aside` until the recovered entries are learned again. After a crash, every scheduler may
        // decline to lead only because it lacks one of them, such as a key rotation, and without a leader none would
        // learn it. An elected scheduler can still decline the term.
        let stands_aside =
            self.shared.lock().stands_aside && self.core.learned() >= self.recovered_end;
        let is_warm = self.replay.is_none()
            && !stands_aside
            && !self.members.is_removed(self.core.me().id)
            && (self.core.is_alone() || self.outbox.len() + self.events.len() <= WARM_EVENTS);
        self.core.set_warm(clock::now(), is_warm, &mut self.rng);
        has_progressed
    }

    fn end_replay(&mut self) {
        let Some(replay) = self.replay.take() else {
            return;
        };
        if replay.is_first {
            let status = self.core.shown_status();
            self.publish_status(status);
            self.outbox.push_back(LogEvent::Status(status));
            let took = clock::now().since(self.started).as_secs_f64();
            log::info!("replayed the log in {took:.3} s");
        }
        let behind = replay.behind.into_iter().map(|b| b.event);
        self.outbox.extend(behind);
    }

    /// Starts a replay at `next` if a follower's owner is not keeping up with its events.
    pub(super) fn fall_behind(&mut self, next: Position) {
        if self.replay.is_none() && self.outbox.len() >= OUTBOX_MAX && self.follows() {
            self.replay = Some(Replay::behind(next));
            // ORDER: before any other input is handled. Otherwise this replica might become leader, and its owner would
            // see the new term before the entries that await replay.
            self.core.set_warm(clock::now(), false, &mut self.rng);
        }
    }

    /// Whether another replica is the leader and the owner has no appends in flight.
    pub(super) fn follows(&self) -> bool {
        let me = self.core.me().id;
        let is_led = self.core.leader().is_some_and(|led| led.replica != me);
        is_led && self.in_flight.is_empty()
    }

    /// Handles entries read for the owner, starting at `from`.
    pub(super) fn handle_replay_read(
        &mut self,
        from: Position,
        runs: &[Run],
    ) -> Option<ExitReason> {
        let first = self.core.first();
        let replay = self.replay.as_mut()?;
        if !replay.finish_read(from, first) {
            return None;
        }
        let Some(last) = runs.last() else {
            let missing = format!("the entry at position {from} is missing");
            return Some(ExitReason::Poisoned(missing));
        };
        replay.next = last.last().next();
        for run in runs {
            // These entries carry no tickets, since the owner is not waiting for any of them.
            let outbox = &mut self.outbox;
            super::effects::events_of(run, |_, event| outbox.push_back(event));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;
    use aurora_paxos::Ballot;
    use std::collections::BTreeSet;
    use std::sync::Arc;

    /// The events that the owner sees.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum OwnerEvent {
        Entry(u64),
        BeginsAt(u64),
    }

    /// A model of a log that keeps changing during the replay.
    struct World {
        rng: Rng,
        replay: Option<Replay>,
        first: u64,
        learned: u64,
        readable: u64,
        /// Positions that hold an entry for the owner.
        owned: BTreeSet<u64>,
        /// The range being read.
        reading: Option<(u64, u64)>,
        outbox: VecDeque<OwnerEvent>,
        taken: Vec<OwnerEvent>,
        /// Number of entries evicted from the buffer.
        evict: usize,
        /// Number of times that the owner has fallen behind.
        late: usize,
        payload: Arc<[u8]>,
    }

    impl World {
        fn new(seed: u64) -> Self {
            let mut rng = Rng::from_seed(seed);
            let learned = rng.below(60);
            let first = 1 + rng.below(learned + 1);
            let owned = (1..=learned).filter(|_| !rng.one_in(5)).collect();
            Self {
                replay: Some(Replay::new(Position(first), Position(learned))),
                first,
                learned,
                readable: learned,
                owned,
                reading: None,
                outbox: VecDeque::new(),
                taken: vec![OwnerEvent::BeginsAt(first)],
                evict: 0,
                late: 0,
                payload: vec![0; if rng.one_in(2) { 1 } else { 20_000 }].into(),
                rng,
            }
        }

        fn learn(&mut self, count: u64) {
            for _ in 0..count {
                self.learned += 1;
                let at = self.learned;
                if self.rng.one_in(5) {
                    continue;
                }
                self.owned.insert(at);
                if self.replay.is_none() && self.outbox.len() >= 100 {
                    self.late += 1;
                    self.replay = Some(Replay::behind(Position(at)));
                }
                let Some(replay) = &mut self.replay else {
                    self.outbox.push_back(OwnerEvent::Entry(at));
                    continue;
                };
                let event = LogEvent::Learned {
                    position: Position(at),
                    ballot: Ballot::ZERO,
                    ticket: None,
                    payload: Arc::clone(&self.payload),
                };
                let through = replay.through;
                replay.learned(Position(at), event);
                self.evict += usize::from(replay.through > through);
                assert!(
                    replay.behind.len() <= BUFFERED_MAX && replay.buffered_bytes <= BUFFERED_BYTES
                );
            }
        }

        /// Simulates a truncation beyond this replica's watermark.
        fn fall_behind(&mut self) {
            let first = self.learned + 1 + self.rng.below(5) + 1;
            (self.learned, self.first) = (first - 1, first);
            if let Some(replay) = &mut self.replay {
                replay.skip(Position(first));
            }
            self.outbox.push_back(OwnerEvent::BeginsAt(first));
        }

        fn advance(&mut self) {
            while self.outbox.is_empty()
                && let Some(replay) = &mut self.replay
            {
                match replay.next(Position(self.first), Position(self.readable)) {
                    Next::Done => {
                        let behind = self.replay.take().map(|r| r.behind).unwrap_or_default();
                        let entries = behind.into_iter().map(|b| OwnerEvent::Entry(b.position.0));
                        self.outbox.extend(entries);
                    }
                    Next::Read(from, through) => {
                        assert!(through.0 <= self.readable, "not available yet");
                        replay.is_reading = true;
                        self.reading = Some((from.0, through.0));
                    }
                    Next::Skip(first) => {
                        replay.skip(first);
                        self.outbox.push_back(OwnerEvent::BeginsAt(first.0));
                    }
                    Next::Unreadable | Next::Wait => return,
                }
            }
        }

        fn has_read(&mut self) {
            let Some((from, through)) = self.reading.take() else {
                return;
            };
            let through = through.min(from + self.rng.below(30));
            let Some(replay) = &mut self.replay else {
                return;
            };
            if !replay.finish_read(Position(from), Position(self.first)) {
                return;
            }
            replay.next = Position(through + 1);
            let read = self.owned.range(from..=through);
            self.outbox.extend(read.map(|at| OwnerEvent::Entry(*at)));
        }

        fn step(&mut self) {
            match self.rng.below(12) {
                0 if self.rng.one_in(8) => self.learn(2_500),
                0 | 1 => {
                    let count = self.rng.below(9);
                    self.learn(count);
                }
                2 if self.learned >= self.first && self.rng.one_in(4) => {
                    self.first += self.rng.below(self.learned - self.first + 1);
                }
                3 if self.rng.one_in(30) => self.fall_behind(),
                4 | 5 => self.readable += self.rng.below(self.learned - self.readable + 1),
                6 | 7 => self.has_read(),
                8..=10 => {
                    let count = self.rng.index(40).min(self.outbox.len());
                    self.taken.extend(self.outbox.drain(..count));
                }
                _ => {}
            }
            self.advance();
        }

        fn finish(&mut self) {
            for _ in 0..100_000 {
                self.readable = self.learned;
                self.has_read();
                self.taken.extend(self.outbox.drain(..));
                self.advance();
                if self.replay.is_none() && self.outbox.is_empty() {
                    return;
                }
            }
            panic!("the replay did not finish: {:?}", self.replay);
        }

        /// Checks that the owner received every entry after each skip, in order and exactly once.
        fn check(&self) {
            let mut next = 0;
            for event in &self.taken {
                match *event {
                    OwnerEvent::BeginsAt(first) => next = first,
                    OwnerEvent::Entry(at) => {
                        assert_eq!(self.owned.range(next..).next(), Some(&at));
                        next = at + 1;
                    }
                }
            }
            assert_eq!(self.owned.range(next..).next(), None);
        }
    }

    #[test]
    fn owner_receives_every_entry_once_and_in_order() {
        let (mut restarts, mut evict, mut late) = (0, 0, 0);
        for seed in 0..400 {
            let mut world = World::new(seed);
            for _ in 0..1 + world.rng.below(600) {
                world.step();
            }
            world.finish();
            world.check();
            let begins = world
                .taken
                .iter()
                .filter(|t| matches!(t, OwnerEvent::BeginsAt(_)));
            restarts += begins.count() - 1;
            evict += usize::from(world.evict > 0);
            late += world.late;
        }
        // All of these cases must have been exercised.
        assert!(
            restarts > 100 && evict > 20 && late > 50,
            "{restarts} {evict} {late}"
        );
    }
}
