//! Reads chosen entries from the store, page by page.

use super::disk::DiskError;
use super::store::Store;
use super::stored;
use aurora_base::injected_bug;
use aurora_paxos::{Ballot, Entry, Position, Run, Value};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// Remembers where the runs of the next page start.
///
/// The run that contains a position may start up to a thousand positions earlier, and a scan reads the value of every
/// key that it passes. With entries as large as those of a snapshot, that would be many times the size of the page.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    /// The position after the last page.
    next: Position,
    /// Entries from `next` to this position are in runs that start at or after `start`. Later entries may have been
    /// written since, so nothing is known about them.
    through: Position,
    start: Position,
}

impl Cursor {
    /// Reads chosen entries from `from` to at most `through`, in order, until about `bytes` have been read or an entry
    /// is missing. Where runs overlap, the highest ballot wins. A page that continues the previous one is limited to
    /// the previous `through`.
    ///
    /// # Errors
    ///
    /// If the store cannot be read.
    pub fn read(
        &mut self,
        store: &dyn Store,
        from: Position,
        through: Position,
        bytes: usize,
    ) -> Result<Vec<Entry>, DiskError> {
        let (start, through) = if from == self.next && from < self.through {
            (self.start, through.min(self.through))
        } else {
            // Runs are ordered by their first position, so the one that contains `from` may start this much earlier.
            let longest = Run::VALUES_MAX as u64;
            (Position(from.0.saturating_sub(longest - 1)), through)
        };
        let mut merge = Merge {
            next: from,
            through,
            pending: BTreeMap::new(),
            entries: Vec::new(),
            bytes_left: bytes,
        };
        let mut result = Ok(());
        let mut passed = Vec::new();
        store.scan(&stored::runs_from(start), &mut |key, value| {
            if stored::run_bounds(key).is_some_and(|(_, ends)| ends < from) {
                return ControlFlow::Continue(());
            }
            match stored::decode_run(key, value) {
                Ok(run) => {
                    passed.push((run.first, run.last()));
                    merge.add(&run)
                }
                Err(error) => {
                    result = Err(error);
                    ControlFlow::Break(())
                }
            }
        })?;
        result?;
        merge.emit_below(through.next());
        let next = merge.next;
        // A page can end inside a run, which the next scan must then visit again.
        let open = passed.into_iter().find(|(_, last)| *last >= next);
        let start = open.map_or(start, |(first, _)| first.min(next));
        *self = Self {
            next,
            through,
            start,
        };
        Ok(merge.entries)
    }
}

/// Merges overlapping runs that arrive sorted by first position.
struct Merge {
    next: Position,
    through: Position,
    pending: BTreeMap<Position, (Ballot, Value)>,
    entries: Vec<Entry>,
    bytes_left: usize,
}

impl Merge {
    fn add(&mut self, run: &Run) -> ControlFlow<()> {
        // No later run starts before this one, so all lower positions are final.
        self.emit_below(run.first);
        if run.first > self.through || self.bytes_left == 0 {
            return ControlFlow::Break(());
        }
        for entry in run.entries() {
            if entry.position < self.next || entry.position > self.through {
                continue;
            }
            let held = self.pending.get(&entry.position);
            let is_higher =
                |held: Ballot| held < entry.ballot || injected_bug::is_on("read-any-ballot");
            if held.is_none_or(|(ballot, _)| is_higher(*ballot)) {
                self.pending
                    .insert(entry.position, (entry.ballot, entry.value));
            }
        }
        ControlFlow::Continue(())
    }

    fn emit_below(&mut self, limit: Position) {
        while self.next < limit && self.bytes_left > 0 {
            let Some((ballot, value)) = self.pending.remove(&self.next) else {
                return;
            };
            self.bytes_left = self.bytes_left.saturating_sub(value.size_bytes());
            let position = self.next;
            self.entries.push(Entry {
                position,
                ballot,
                value,
            });
            self.next = position.next();
        }
    }
}
