//! Loads and verifies a backup file.

use crate::{Archive, FilesByJob, needed_files};
use aurora_base::advice;
use aurora_storage::backup::{Backup, BackupError, BackupSummary, Decoder, Header};
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use thiserror::Error;

/// The read buffer size in bytes.
const READ_BUFFER_BYTES: usize = 1 << 20;

/// An error while loading a backup. No state was changed.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The name is not a plain file name.
    #[error(
        "'{id}' is not the name of a backup; copy the file into {dir} and specify only its file name",
        dir = dir.display()
    )]
    Name {
        /// The name that was given.
        id: String,
        /// The backup directory.
        dir: PathBuf,
    },
    /// The file does not exist.
    #[error("Backup {path} does not exist.", path = path.display())]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// A file system operation failed.
    #[error("Failed to read backup {path}: {}", advice::explain_read(path, cause), path = path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        cause: io::Error,
    },
    /// The file is corrupt or is not a backup.
    #[error("Failed to decode backup {path}: it {cause}. Nothing was changed.", path = path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The decoding error.
        cause: BackupError,
    },
}

/// Reads the backup in a file.
///
/// # Errors
///
/// See [`LoadError`].
pub fn load(path: &Path) -> Result<Backup, LoadError> {
    let decoder = feed_tables(path, Decoder::new())?;
    decoder.finish().map_err(corrupt(path))
}

/// An intact backup file.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The backup's header.
    pub header: Header,
    /// Number of bundles in the file.
    pub bundle_count: usize,
    /// The file size.
    pub bytes: u64,
    /// Whether this release can load the tables.
    pub is_loadable: bool,
}

/// Checks every byte of a backup file, including its bundles, without loading the tables.
///
/// # Errors
///
/// See [`LoadError`].
pub fn verify(path: &Path) -> Result<Verified, LoadError> {
    let summary = summarize(path)?;
    let io = io_error(path);
    let archive = Archive::open(path).map_err(&io)?;
    if !archive.is_intact().map_err(&io)? {
        let message = "the content of uploaded Files does not match its digest";
        return Err(io(io::Error::new(io::ErrorKind::InvalidData, message)));
    }
    if let Some(placeholder) = archive.placeholder().map_err(&io)? {
        let decoder = feed(path, placeholder, Decoder::verify_only())?;
        decoder.finish_summary().map_err(corrupt(path))?;
    }
    Ok(Verified {
        is_loadable: summary.is_loadable(),
        header: summary.header,
        bundle_count: archive.ids().count(),
        bytes: archive.metadata().map_err(&io)?.len(),
    })
}

/// Returns the jobs of a backup that could not start after a restore from this file alone. Loads the tables.
///
/// # Errors
///
/// See [`LoadError`].
pub fn lacking_files(path: &Path) -> Result<FilesByJob, LoadError> {
    let tables = load(path)?.tables;
    let archive = Archive::open(path).map_err(io_error(path))?;
    let included: BTreeSet<_> = archive.ids().collect();
    Ok(needed_files(&tables, |id| !included.contains(id)))
}

/// Checks the tables of a backup file.
pub fn summarize(path: &Path) -> Result<BackupSummary, LoadError> {
    let decoder = feed_tables(path, Decoder::verify_only())?;
    decoder.finish_summary().map_err(corrupt(path))
}

fn feed_tables(path: &Path, decoder: Decoder) -> Result<Decoder, LoadError> {
    let archive = Archive::open(path).map_err(io_error(path))?;
    feed(path, archive.tables().map_err(io_error(path))?, decoder)
}

fn feed(path: &Path, mut input: impl Read, mut decoder: Decoder) -> Result<Decoder, LoadError> {
    let mut chunk = vec![0; READ_BUFFER_BYTES];
    loop {
        let count = match input.read(&mut chunk) {
            Ok(0) => return Ok(decoder),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(io_error(path)(error)),
        };
        let bytes = chunk.get(..count).unwrap_or_default();
        decoder.take(bytes).map_err(corrupt(path))?;
    }
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> LoadError {
    move |cause| {
        let path = path.to_path_buf();
        match cause.kind() {
            io::ErrorKind::NotFound => LoadError::Missing { path },
            _ => LoadError::Io { path, cause },
        }
    }
}

fn corrupt(path: &Path) -> impl FnOnce(BackupError) -> LoadError {
    let path = path.to_path_buf();
    move |cause| LoadError::Corrupt { path, cause }
}
