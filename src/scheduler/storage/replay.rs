//! Rebuilds the tables from log entries.
//!
//! A truncated log starts in the middle: its first changes apply to tables that only a later snapshot contains. Every
//! change record carries the table version that it produces, so changes that arrive early are buffered until their
//! snapshot is loaded. An unfinished snapshot is ignored.
//!
//! A deposed leader may leave entries that are chosen late or never, independently of each other. Such an entry may
//! survive on a single replica until a later leader recovers it. It then appears in the log after a gap or after
//! changes of later terms, although it was computed against different tables. Its caller received an unknown outcome,
//! so it may be skipped: it is applied only if it is the immediate next change and no later term has changed anything.
//! Every replica reads the same log and therefore skips the same entries.

use super::op::{ApplyError, Op};
use super::stored::{Chunk, Record, StoredError, decode};
use super::tables::{Loader, Tables};
use thiserror::Error;

/// The reason why entries cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReplayError {
    /// A change cannot be applied.
    #[error("failed to apply change {version}: {source}")]
    Apply {
        /// The version that the change should produce.
        version: u64,
        /// The cause.
        source: ApplyError,
    },
    /// The beginning of the log is missing.
    #[error("the log is missing the changes before {first}: only changes up to {have} are present")]
    Incomplete {
        /// The version of the first buffered change.
        first: u64,
        /// The version of the tables.
        have: u64,
    },
    /// A change is a duplicate or out of order.
    #[error("duplicate change {version}: the tables are already at version {have}")]
    Repeated {
        /// The version that the change should produce.
        version: u64,
        /// The version of the tables.
        have: u64,
    },
    /// The entry cannot be decoded.
    #[error(transparent)]
    Stored(#[from] StoredError),
}

#[derive(Debug)]
struct Partial {
    version: u64,
    attempt: u64,
    next: u32,
    loader: Loader,
}

#[derive(Debug)]
struct Changes {
    term: u64,
    version: u64,
    ops: Vec<Op>,
}

/// Rebuilds the tables from entries in log order.
#[derive(Debug, Default)]
pub struct Replay {
    tables: Tables,
    partial: Option<Partial>,
    /// Changes whose base version has not been reached yet.
    waiting: Vec<Changes>,
}

impl Replay {
    /// Continues from these tables.
    pub fn from(tables: Tables) -> Self {
        Self {
            tables,
            ..Self::default()
        }
    }

    /// Returns the tables built so far.
    pub fn tables(&self) -> &Tables {
        &self.tables
    }

    /// Returns the number of tasks in memory, including those of a partially loaded snapshot.
    pub fn task_count(&self) -> usize {
        let loading = self.partial.as_ref().map(|it| it.loader.task_count());
        self.tables.task_count() + loading.unwrap_or(0)
    }

    /// Applies the next entry. Empty entries are ignored.
    ///
    /// # Errors
    ///
    /// See [`ReplayError`]. The replay must not continue after an error.
    pub fn entry(&mut self, payload: &[u8]) -> Result<(), ReplayError> {
        if payload.is_empty() {
            return Ok(());
        }
        self.record(decode(payload)?)
    }

    /// Applies the next entry, already decoded.
    ///
    /// # Errors
    ///
    /// Same as [`Replay::entry`].
    pub fn record(&mut self, record: Record) -> Result<(), ReplayError> {
        match record {
            Record::Ops { term, version, ops } => self.changes(Changes { term, version, ops }),
            Record::Snapshot(chunk) => self.chunk(chunk),
        }
    }

    /// Checks that the start of the log was present. Any changes still buffered then come from a deposed leader.
    ///
    /// # Errors
    ///
    /// [`ReplayError::Incomplete`].
    pub fn check_complete(&self) -> Result<(), ReplayError> {
        match self.waiting.first() {
            None => Ok(()),
            Some(_) if self.tables.version() > 0 => Ok(()),
            Some(first) => Err(ReplayError::Incomplete {
                first: first.version,
                have: self.tables.version(),
            }),
        }
    }

    fn changes(&mut self, changes: Changes) -> Result<(), ReplayError> {
        let have = self.tables.version();
        let version = changes.version;
        if changes.term < self.tables.term() {
            // A later leader has already written changes that do not build on this one.
            return Ok(());
        }
        if version <= have {
            return Err(ReplayError::Repeated { version, have });
        }
        if version > have + 1 {
            self.waiting.push(changes);
            return Ok(());
        }
        apply_all(&mut self.tables, version, &changes.ops)?;
        self.tables.advance();
        // This change closed a gap. Buffered changes that expected a different predecessor can never apply.
        let term = self.tables.term();
        self.waiting
            .retain(|waits| waits.version > version && waits.term >= term);
        Ok(())
    }

    fn chunk(&mut self, chunk: Chunk) -> Result<(), ReplayError> {
        if chunk.version <= self.tables.version() {
            return Ok(());
        }
        let mut partial = match self.partial.take() {
            Some(partial)
                if (partial.version, partial.attempt, partial.next)
                    == (chunk.version, chunk.attempt, chunk.index) =>
            {
                partial
            }
            _ if chunk.index == 0 => Partial {
                version: chunk.version,
                attempt: chunk.attempt,
                next: 0,
                loader: Loader::default(),
            },
            _ => return Ok(()),
        };
        let failed = |source| ReplayError::Apply {
            version: chunk.version,
            source,
        };
        for op in chunk.ops {
            partial.loader.apply(op).map_err(failed)?;
        }
        partial.next += 1;
        if !chunk.last {
            self.partial = Some(partial);
            return Ok(());
        }
        self.tables = partial.loader.finish();
        self.tables.set_version(partial.version);
        for changes in std::mem::take(&mut self.waiting) {
            if changes.version > self.tables.version() {
                self.changes(changes)?;
            }
        }
        Ok(())
    }
}

fn apply_all(tables: &mut Tables, version: u64, ops: &[Op]) -> Result<(), ReplayError> {
    for op in ops {
        let applied = tables.apply(op);
        applied.map_err(|source| ReplayError::Apply { version, source })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Snapshot;
    use crate::op::Leader;
    use std::sync::Arc;

    fn encode(record: &Record) -> Vec<u8> {
        crate::stored::encode(record, aurora_base::version::feature_level())
    }

    /// Encodes a `SetLeader` change. `mark` distinguishes it from others with the same term and version.
    fn change(term: u64, version: u64, mark: &str) -> Vec<u8> {
        encode(&Record::Ops {
            term,
            version,
            ops: vec![Op::SetLeader(Leader {
                term,
                http: mark.to_owned(),
                agents: String::new(),
            })],
        })
    }

    fn mark(replay: &Replay) -> &str {
        &replay.tables().leader().unwrap().http
    }

    fn replayed(entries: &[Vec<u8>]) -> Replay {
        let mut replay = Replay::default();
        for entry in entries {
            replay.entry(entry).unwrap();
        }
        replay
    }

    #[test]
    fn deposed_leader_entry_after_gap_is_skipped() {
        // The leader of term 1 had 3 and 4 in flight, and only 4 was chosen.
        let mut replay = replayed(&[change(1, 1, "a"), change(1, 2, "b"), change(1, 4, "lost")]);
        assert_eq!((replay.tables().version(), mark(&replay)), (2, "b"));
        replay.check_complete().unwrap();
        // The next leader continues from the common prefix.
        replay.entry(&change(2, 3, "c")).unwrap();
        assert_eq!((replay.tables().version(), mark(&replay)), (3, "c"));
        // The surviving entry now has the right version, but the wrong predecessor.
        replay.entry(&change(1, 4, "lost")).unwrap();
        assert_eq!((replay.tables().version(), mark(&replay)), (3, "c"));
        replay.entry(&change(1, 3, "lost")).unwrap();
        replay.entry(&change(2, 4, "d")).unwrap();
        assert_eq!((replay.tables().version(), mark(&replay)), (4, "d"));
    }

    #[test]
    fn late_entry_without_gap_or_later_term_is_applied() {
        let replay = replayed(&[change(1, 1, "a"), Vec::new(), change(1, 2, "late")]);
        assert_eq!((replay.tables().version(), mark(&replay)), (2, "late"));
    }

    #[test]
    fn very_first_change_may_be_lost() {
        let mut replay = replayed(&[change(1, 2, "lost")]);
        assert!(
            replay.check_complete().is_err(),
            "the log may start at a different position"
        );
        replay.entry(&change(2, 1, "a")).unwrap();
        replay.check_complete().unwrap();
        replay.entry(&change(2, 2, "b")).unwrap();
        assert_eq!((replay.tables().version(), mark(&replay)), (2, "b"));
    }

    #[test]
    fn buffered_changes_are_checked_against_snapshot() {
        let base = replayed(&[change(1, 1, "a"), change(2, 2, "b")]);
        let mut snapshot = Snapshot::new(Arc::new(base.tables().clone()), 7);
        let mut log = vec![
            change(1, 3, "lost"),
            change(2, 3, "c"),
            change(2, 5, "lost"),
        ];
        while let Some(chunk) = snapshot.next_chunk() {
            log.push(encode(&Record::Snapshot(chunk)));
        }
        let replay = replayed(&log);
        replay.check_complete().unwrap();
        assert_eq!((replay.tables().version(), mark(&replay)), (3, "c"));
    }

    #[test]
    fn duplicate_change_within_term_is_an_error() {
        let mut replay = replayed(&[change(1, 1, "a"), change(1, 2, "b")]);
        let again = replay.entry(&change(1, 2, "b"));
        assert_eq!(
            again,
            Err(ReplayError::Repeated {
                version: 2,
                have: 2
            })
        );
    }
}
