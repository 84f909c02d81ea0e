//! Bundles inside backup files. All functions here block.
//!
//! A backup with bundles consists of a magic string, then a header frame (name and size) and the content of each
//! bundle, then an empty frame, then a regular backup. The tables come last, so that a truncated file is always
//! rejected.
//!
//! *Wrapped* backups, which releases 0.7.0 to 0.9.0 sent for a plain `GET /backup`, are only read. Their tables take
//! the place of the last bundle, marked by a third field in its header, and a placeholder with blank tables follows.

use aurora_base::frame;
use aurora_base::sha256::Sha256;
use aurora_protocol::bundles::{BundleId, CHUNK_BYTES, decode, encode};
use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, SeekFrom, Take, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

const MAGIC: &[u8] = b"aurora backup with files\n";
/// An upper bound on the size of a header frame.
const HEADER_BYTES_MAX: usize = 512;

/// A bundle in a backup.
#[derive(Debug)]
pub struct Entry {
    /// Its role and digest.
    pub id: BundleId,
    /// Its size in bytes.
    pub size: u64,
    /// The position of its content in the file.
    pub offset: u64,
}

/// An open backup file.
#[derive(Debug)]
pub struct Archive {
    file: File,
    /// The bundles, in file order.
    pub entries: Vec<Entry>,
    tables_offset: u64,
    /// The position of the actual tables, if they are wrapped.
    wrapped_tables: Option<Range<u64>>,
}

impl Archive {
    /// Reads the list of bundles, which is empty for any other file.
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut archive = Self {
            file: File::open(path)?,
            entries: Vec::new(),
            tables_offset: 0,
            wrapped_tables: None,
        };
        if archive.read_at(0, MAGIC.len())? != MAGIC {
            return Ok(archive);
        }
        let mut at = MAGIC.len() as u64;
        loop {
            let bytes = archive.read_at(at, HEADER_BYTES_MAX)?;
            let Ok(Some((header, length))) = frame::decode(&bytes, 0, HEADER_BYTES_MAX) else {
                let message = format!("it is truncated or corrupt at or before byte {at}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            };
            let offset = at + length as u64;
            if header.is_empty() {
                archive.tables_offset = offset;
                return Ok(archive);
            }
            let (id, size) = decode(header)?;
            at = offset.saturating_add(size);
            if let Ok((_, _, true)) = decode::<(BundleId, u64, bool)>(header) {
                archive.wrapped_tables = Some(offset..at);
            } else {
                archive.entries.push(Entry { id, size, offset });
            }
        }
    }

    fn section(&self, offset: u64, limit: u64) -> io::Result<Take<&File>> {
        (&self.file).seek(SeekFrom::Start(offset))?;
        Ok((&self.file).take(limit))
    }

    fn read_at(&self, offset: u64, limit: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.section(offset, limit as u64)?
            .read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Returns the part of the file that holds the tables.
    pub fn tables(&self) -> io::Result<Take<&File>> {
        match &self.wrapped_tables {
            Some(range) => self.section(range.start, range.end - range.start),
            None => self.section(self.tables_offset, u64::MAX),
        }
    }

    /// Returns the placeholder of a wrapped backup.
    pub(crate) fn placeholder(&self) -> io::Result<Option<Take<&File>>> {
        if self.wrapped_tables.is_none() {
            return Ok(None);
        }
        self.section(self.tables_offset, u64::MAX).map(Some)
    }

    /// Reads the content of a bundle.
    pub fn for_each_chunk<E: From<io::Error>>(
        &self,
        entry: &Entry,
        mut visit: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut buffer = vec![0; CHUNK_BYTES];
        for start in (0..entry.size).step_by(CHUNK_BYTES) {
            let chunk = &mut buffer[..(entry.size - start).min(CHUNK_BYTES as u64) as usize];
            self.file.read_exact_at(chunk, entry.offset + start)?;
            visit(chunk)?;
        }
        Ok(())
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &BundleId> {
        self.entries.iter().map(|it| &it.id)
    }

    /// Returns the metadata of the file.
    pub fn metadata(&self) -> io::Result<Metadata> {
        self.file.metadata()
    }

    /// Whether every bundle matches its digest.
    pub fn is_intact(&self) -> io::Result<bool> {
        for entry in &self.entries {
            let mut hash = Sha256::default();
            self.for_each_chunk(entry, |chunk| hash.write_all(chunk))?;
            if hash.hex() != entry.id.digest() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns the bytes that precede a bundle's content.
pub fn bundle_header(id: &BundleId, size: u64, is_first: bool) -> Vec<u8> {
    let mut bytes = if is_first { MAGIC.to_vec() } else { Vec::new() };
    frame::encode(&encode(&(id, size)), &mut bytes);
    bytes
}

/// Returns the bytes that follow the last bundle.
pub fn section_end() -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::encode(&[], &mut bytes);
    bytes
}
