//! Decodes and verifies backups.

use super::envelope::{self, Part};
use super::{Backup, Header, MAGIC};
use crate::ApplyError;
use crate::stored::{self, Chunk, MAX_RECORD_BYTES, Record, StoredError};
use crate::tables::Tables;
use aurora_base::frame::{self, FrameError};
use aurora_base::version;
use thiserror::Error;

/// The reason why a backup is invalid. Each message completes the sentence "it ...".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BackupError {
    /// The file does not start with the backup magic.
    #[error("is not an Aurora backup, or its header is corrupt")]
    Foreign,
    /// The file is truncated.
    #[error("is truncated: it ends after {at} bytes")]
    Truncated {
        /// The size of the file.
        at: u64,
    },
    /// A frame has a bad checksum or an impossible length.
    #[error("is corrupt in the frame at byte {at}")]
    Corrupt {
        /// Offset of the frame.
        at: u64,
    },
    /// A frame is intact but has unexpected content.
    #[error("is malformed in the frame at byte {at}")]
    Malformed {
        /// Offset of the frame.
        at: u64,
    },
    /// A chunk is intact but cannot be decoded.
    #[error("cannot be read at byte {at}: {source}")]
    Chunk {
        /// Offset of the chunk.
        at: u64,
        /// The cause.
        source: StoredError,
    },
    /// An operation in a chunk cannot be applied.
    #[error("is inconsistent at byte {at}: {source}")]
    Inconsistent {
        /// Offset of the chunk.
        at: u64,
        /// The cause.
        source: ApplyError,
    },
    /// All frames are intact, but one was changed, omitted or repeated.
    #[error("does not match its final checksum")]
    Sum,
    /// There is data after the trailer.
    #[error("has trailing data at byte {at}")]
    TrailingData {
        /// Offset of the trailing data.
        at: u64,
    },
    /// The backup was written by a newer release.
    #[error("has unsupported version {0}: restore it with the release that wrote it")]
    Version(u32),
}

/// The result of checking a backup without loading it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSummary {
    pub header: Header,
    /// The size in bytes.
    pub bytes: u64,
    /// The checksum of the whole file.
    pub sum: u32,
    /// The feature level of the tables.
    pub level: u32,
}

impl BackupSummary {
    /// Whether this release can load the tables.
    pub fn is_loadable(&self) -> bool {
        self.level <= version::feature_level()
    }
}

#[derive(Debug)]
enum Expected {
    Mark,
    Header,
    /// The chunk with this index; the previous one was not the last.
    Chunk(Header, u32),
    /// The chunk with this index, or the trailer. A newer release wrote the chunks, so only their checksums are known.
    OpaqueChunk(Header, u32),
    End(Header, u32),
    Nothing(Header),
}

/// An incremental backup decoder that accepts input of any size.
#[derive(Debug)]
pub struct Decoder {
    expected: Expected,
    /// Bytes that do not form a complete frame yet.
    buffer: Vec<u8>,
    /// The offset of the buffer in the file.
    at: u64,
    /// The checksum of the bytes before the buffer.
    sum: u32,
    tables: Tables,
    /// Whether to build the tables or only verify the bytes.
    builds_tables: bool,
}

impl Decoder {
    /// Creates a decoder that builds the tables.
    pub fn new() -> Self {
        Self::with_mode(true)
    }

    /// Creates a decoder that only verifies that every frame is intact, decodable and in order. The chunks of a newer
    /// release are verified by their checksums alone.
    pub fn verify_only() -> Self {
        Self::with_mode(false)
    }

    fn with_mode(builds_tables: bool) -> Self {
        Self {
            expected: Expected::Mark,
            buffer: Vec::new(),
            at: 0,
            sum: frame::checksum(&[]),
            tables: Tables::default(),
            builds_tables,
        }
    }

    /// Decodes the next bytes.
    ///
    /// # Errors
    ///
    /// The bytes are not a valid backup. The decoder must not be used after an error.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.buffer.extend_from_slice(bytes);
        let mut used = 0;
        while let Some(end) = self.frame(used)? {
            let taken = self.buffer.get(used..end).unwrap_or_default();
            self.sum = frame::checksum_append(self.sum, taken);
            self.at += taken.len() as u64;
            used = end;
        }
        self.buffer.drain(..used);
        Ok(())
    }

    /// Finishes decoding and returns the backup.
    ///
    /// # Errors
    ///
    /// The input is truncated, or the tables do not match the header.
    pub fn finish(self) -> Result<Backup, BackupError> {
        let at = self.at;
        let (summary, mut tables) = self.ended()?;
        if tables.task_count() as u64 != summary.header.tasks {
            return Err(BackupError::Malformed { at });
        }
        tables.set_version(summary.header.version);
        let header = summary.header;
        Ok(Backup { header, tables })
    }

    /// Like [`Decoder::finish`], for a decoder that only verifies.
    ///
    /// # Errors
    ///
    /// The input is truncated.
    pub fn finish_summary(self) -> Result<BackupSummary, BackupError> {
        self.ended().map(|(summary, _)| summary)
    }

    fn ended(self) -> Result<(BackupSummary, Tables), BackupError> {
        let bytes = self.at + self.buffer.len() as u64;
        match self.expected {
            Expected::Nothing(header) => {
                let summary = BackupSummary {
                    header,
                    bytes,
                    sum: self.sum,
                    level: self.tables.level(),
                };
                Ok((summary, self.tables))
            }
            Expected::Chunk(..)
            | Expected::OpaqueChunk(..)
            | Expected::End(..)
            | Expected::Header
            | Expected::Mark => Err(BackupError::Truncated { at: bytes }),
        }
    }

    /// Decodes the frame at offset `used` in the buffer. Returns its end, or `None` if it is incomplete.
    fn frame(&mut self, used: usize) -> Result<Option<usize>, BackupError> {
        let rest = self.buffer.get(used..).unwrap_or_default();
        let at = self.at;
        if let Expected::Mark = self.expected {
            let have = rest.len().min(MAGIC.len());
            if rest.get(..have) != MAGIC.get(..have) {
                return Err(BackupError::Foreign);
            }
            if have < MAGIC.len() {
                return Ok(None);
            }
            self.expected = Expected::Header;
            return Ok(Some(used + have));
        }
        if let Expected::Nothing(_) = self.expected {
            return if rest.is_empty() {
                Ok(None)
            } else {
                Err(BackupError::TrailingData { at })
            };
        }
        let found = frame::decode(rest, 0, MAX_RECORD_BYTES).map_err(|error| match error {
            FrameError::Checksum { .. } | FrameError::TooLong { .. } => BackupError::Corrupt { at },
        })?;
        let Some((payload, length)) = found else {
            return Ok(None);
        };
        let level = stored::level_of(payload);
        let next = match std::mem::replace(&mut self.expected, Expected::Mark) {
            Expected::Header => match envelope::decode(payload, at)? {
                Part::Header(header) => Expected::Chunk(header, 0),
                Part::End { .. } => return Err(BackupError::Malformed { at }),
            },
            Expected::Chunk(header, 0)
                if !self.builds_tables && level > version::feature_level() =>
            {
                self.tables.set_level(level);
                Expected::OpaqueChunk(header, 1)
            }
            // Skip the chunks of a newer feature level. The trailer reads as level 1, so it does not match this arm.
            Expected::OpaqueChunk(header, index) if level == self.tables.level() => {
                Expected::OpaqueChunk(header, index + 1)
            }
            Expected::Chunk(header, index) => {
                let whole = rest.get(..length).unwrap_or_default();
                let record = stored::decode(whole);
                let record = record.map_err(|source| match source {
                    StoredError::Version { version, .. } => BackupError::Version(version),
                    source => BackupError::Chunk { at, source },
                })?;
                let Record::Snapshot(chunk) = record else {
                    return Err(BackupError::Malformed { at });
                };
                self.tables.set_level(level);
                self.chunk(header, index, &chunk)?
            }
            Expected::End(header, count) | Expected::OpaqueChunk(header, count) => {
                match envelope::decode(payload, at)? {
                    Part::End { chunks, sum } if chunks == count && sum == self.sum => {
                        Expected::Nothing(header)
                    }
                    Part::End { .. } => return Err(BackupError::Sum),
                    Part::Header(_) => return Err(BackupError::Malformed { at }),
                }
            }
            Expected::Mark | Expected::Nothing(_) => return Err(BackupError::Malformed { at }),
        };
        self.expected = next;
        Ok(Some(used + length))
    }

    fn chunk(
        &mut self,
        header: Header,
        index: u32,
        chunk: &Chunk,
    ) -> Result<Expected, BackupError> {
        let at = self.at;
        if (chunk.version, chunk.index) != (header.version, index) {
            return Err(BackupError::Malformed { at });
        }
        if self.builds_tables {
            for op in &chunk.ops {
                let applied = self.tables.apply(op);
                applied.map_err(|source| BackupError::Inconsistent { at, source })?;
            }
        }
        let next = index + 1;
        Ok(if chunk.last {
            Expected::End(header, next)
        } else {
            Expected::Chunk(header, next)
        })
    }
}

impl Default for Decoder {
    fn default() -> Self {
        Self::new()
    }
}
