//! Backups: the tables of one moment as the bytes of a file, and back.
//!
//! A file is a mark, then frames (length, CRC-32C): a header, the chunks of a [`Snapshot`] as the log holds
//! them, and an end with the number of chunks and the checksum of everything before it. A file without its end,
//! or with a single changed bit, is refused as a whole. The chunks have the feature level of the log, so the
//! previous release can read every backup taken before the level rose.
//!
//! No input or output here: [`Encoder`] returns portions to write, and [`Decoder`] takes portions that were
//! read. Both hold one chunk at a time, whatever the size of the backup.

mod decode;
mod envelope;
#[cfg(test)]
mod tests;

pub use decode::{BackupError, BackupSummary, Decoder};

use super::stored::{self, Record};
use super::tables::{Snapshot, Tables};
use aurora_base::clock::Timestamp;
use aurora_base::{frame, version};
use envelope::Part;
use std::sync::Arc;

/// The first bytes of every backup.
const MARK: &[u8] = b"aurora backup\n";

/// The header of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// When it was taken.
    pub taken: Timestamp,
    /// The name of its cluster (`-cluster_name`).
    pub cluster: String,
    /// The version of the program that wrote it.
    pub program: String,
    /// The version of the tables it holds.
    pub version: u64,
    /// How many tasks it holds, ended ones among them.
    pub tasks: u64,
}

impl Header {
    /// Makes the header for a backup of `tables` by this program.
    pub fn of(tables: &Tables, cluster: &str, taken: Timestamp) -> Self {
        Self {
            taken,
            cluster: cluster.to_owned(),
            program: version::version().to_owned(),
            version: tables.version(),
            tasks: tables.task_count() as u64,
        }
    }
}

/// A whole backup that has been read.
#[derive(Clone, Debug)]
pub struct Backup {
    /// Its header.
    pub header: Header,
    /// The tables it holds.
    pub tables: Tables,
}

/// Encodes a backup in portions. The tables are shared, not copied.
#[derive(Debug)]
pub struct Encoder {
    header: Option<Header>,
    level: u32,
    snapshot: Snapshot,
    chunks: u32,
    /// The checksum of all portions so far.
    sum: u32,
    ended: bool,
}

impl Encoder {
    /// Starts the backup of `tables` that `header` was made for.
    pub fn new(header: Header, tables: Arc<Tables>) -> Self {
        Self {
            header: Some(header),
            level: tables.level(),
            snapshot: Snapshot::new(tables, 0),
            chunks: 0,
            sum: frame::checksum(&[]),
            ended: false,
        }
    }

    fn give(&mut self, bytes: Vec<u8>) -> Option<Vec<u8>> {
        self.sum = frame::checksum_on(self.sum, &bytes);
        Some(bytes)
    }
}

impl Iterator for Encoder {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(header) = self.header.take() {
            let mut bytes = MARK.to_vec();
            envelope::encode(Part::Header(header), &mut bytes);
            return self.give(bytes);
        }
        if let Some(chunk) = self.snapshot.next_chunk() {
            self.chunks += 1;
            return self.give(stored::encode(&Record::Snapshot(chunk), self.level));
        }
        if std::mem::replace(&mut self.ended, true) {
            return None;
        }
        let mut bytes = Vec::new();
        let end = Part::End {
            chunks: self.chunks,
            sum: self.sum,
        };
        envelope::encode(end, &mut bytes);
        self.give(bytes)
    }
}
