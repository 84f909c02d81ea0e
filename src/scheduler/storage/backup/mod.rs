//! Backups: a point-in-time copy of the tables, encoded as a file.
//!
//! A file consists of magic bytes followed by frames (length, CRC-32C): a header, the chunks of a [`Snapshot`] in the
//! log's encoding, and a trailer with the number of chunks and the checksum of everything before it. A file with a
//! missing trailer or a single flipped bit is rejected entirely. The chunks use the feature level of the log, so the
//! previous release can read every backup taken before the level was raised. The header and the trailer are
//! frozen, so every release can verify the backups of later ones.
//!
//! This module performs no I/O: [`Encoder`] yields buffers to write, and [`Decoder`] consumes buffers that were read.
//! Both hold one chunk at a time, regardless of the size of the backup.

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
const MAGIC: &[u8] = b"aurora backup\n";

/// The header of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Time at which the backup was taken.
    pub taken: Timestamp,
    /// The name of the cluster (`-cluster_name`).
    pub cluster: String,
    /// The release that wrote the backup.
    pub program: String,
    /// The version of the tables.
    pub version: u64,
    /// Number of tasks, including terminal ones.
    pub tasks: u64,
}

impl Header {
    /// Creates the header for a backup of `tables`.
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

/// A fully decoded backup.
#[derive(Clone, Debug)]
pub struct Backup {
    pub header: Header,
    /// The restored tables.
    pub tables: Tables,
}

/// Encodes a backup incrementally. The tables are shared, not copied.
#[derive(Debug)]
pub struct Encoder {
    header: Option<Header>,
    level: u32,
    snapshot: Snapshot,
    chunks: u32,
    /// The checksum of all output so far.
    sum: u32,
    ended: bool,
}

impl Encoder {
    /// Starts a backup of `tables`, which must match `header`.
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

    fn emit(&mut self, bytes: Vec<u8>) -> Option<Vec<u8>> {
        self.sum = frame::checksum_append(self.sum, &bytes);
        Some(bytes)
    }
}

impl Iterator for Encoder {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(header) = self.header.take() {
            let mut bytes = MAGIC.to_vec();
            envelope::encode(Part::Header(header), &mut bytes);
            return self.emit(bytes);
        }
        if let Some(chunk) = self.snapshot.next_chunk() {
            self.chunks += 1;
            return self.emit(stored::encode(&Record::Snapshot(chunk), self.level));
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
        self.emit(bytes)
    }
}
