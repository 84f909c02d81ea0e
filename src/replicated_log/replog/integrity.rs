//! Verifies the database files before fjall opens them.
//!
//! fjall trusts some lengths, counts and names on disk. When they are corrupt it panics or fails an
//! allocation, and both abort the process. Other corruption surfaces only in a later compaction.
//! Either would repeat after every restart, so it has to become an error while opening.
//!
//! The verdict depends only on bytes that fjall had synced before it referenced them. Leftovers of
//! a crash or a full disk, such as unreferenced tables and manifests, are ignored. Nothing is written.
//!
//! The formats are those of the fjall and lsm-tree versions pinned in `Cargo.toml`.

use super::torn;
use aurora_base::advice;
use aurora_logstore::store::{self, StoreError};
use lsm_tree::CompressionType;
use lsm_tree::checksum::ChecksummedWriter;
use lsm_tree::table::Block;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Size of the trailer of a manifest or table.
const TRAILER_BYTES: i64 = 38;
/// Far above any real sequence number, and far below 2^63, where fjall panics.
const SEQUENCE_MAX: u64 = 1 << 62;

/// Verifies the database in `store`, if it exists.
///
/// Returns the offset of a batch with impossible lengths in the newest journal. A power cut can
/// leave one, so it is not an error, but it must be cut off before fjall reads it.
///
/// # Errors
///
/// If a file is corrupt or cannot be read.
pub(crate) fn verify(store: &Path) -> Result<Option<u64>, StoreError> {
    verify_files(store).map_err(|(file, error)| {
        let is_environmental = advice::is_environment_error(&error);
        StoreError {
            doing: "verifying the database",
            cause: if is_environmental {
                advice::explain(store::log_path(store), &error)
            } else if error.kind() == ErrorKind::UnexpectedEof {
                format!("{} is corrupt: it is truncated", file.display())
            } else {
                format!("{} is corrupt: {error}", file.display())
            },
            is_environmental,
        }
    })
}

type FileResult<T> = Result<T, (PathBuf, io::Error)>;

/// Runs `check` on `path`, and attaches the path to its error.
fn at<T>(path: &Path, check: impl FnOnce(&Path) -> io::Result<T>) -> FileResult<T> {
    check(path).map_err(|error| (path.to_path_buf(), error))
}

fn ensure(holds: bool, otherwise: &'static str) -> io::Result<()> {
    if holds {
        return Ok(());
    }
    Err(io::Error::new(ErrorKind::InvalidData, otherwise))
}

fn verify_files(store: &Path) -> FileResult<Option<u64>> {
    for keyspace in at(&store.join("keyspaces"), list)? {
        if !keyspace.is_file() {
            verify_keyspace(&keyspace)?;
        }
    }
    let mut torn_at = None;
    for journal in at(store, list)? {
        if journal.extension().is_some_and(|it| it == "jnl")
            && let Some(offset) = at(&journal, verify_journal)?
        {
            let is_newest = at(store, torn::newest_journal)?.as_ref() == Some(&journal);
            at(&journal, |_| ensure(is_newest, "invalid value length"))?;
            torn_at = Some(offset);
        }
    }
    Ok(torn_at)
}

/// Lists a directory. A missing directory is treated as empty.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

fn verify_keyspace(keyspace: &Path) -> FileResult<()> {
    let name = keyspace.file_name().and_then(|name| name.to_str());
    let is_numbered = name.is_some_and(|name| name.parse::<u64>().is_ok());
    at(keyspace, |_| ensure(is_numbered, "invalid keyspace name"))?;
    let (current, tables) = (keyspace.join("current"), keyspace.join("tables"));
    let files = at(&tables, list)?;
    for file in &files {
        at(file, |file| ensure(!file.is_dir(), "it is a directory"))?;
    }
    // Its creation was interrupted; fjall recreates it.
    if files.is_empty() && !at(&current, Path::try_exists)? {
        return Ok(());
    }
    let (version, expected) = at(&current, |path| {
        let file = &mut File::open(path)?;
        let version = u64::from_le_bytes(read(file)?);
        Ok((version, u128::from_le_bytes(read(file)?)))
    })?;
    let manifest = keyspace.join(format!("v{version}"));
    for id in at(&manifest, |path| read_manifest(path, expected))? {
        at(&tables.join(id.to_string()), verify_table)?;
    }
    Ok(())
}

/// Verifies a manifest against its checksum, and returns the ids of its tables.
fn read_manifest(path: &Path, expected: u128) -> io::Result<Vec<u64>> {
    let file = &mut BufReader::new(File::open(path)?);
    ensure(checksum(file)? == expected, "checksum mismatch")?;
    let mut ids = Vec::new();
    for section in sections(file)?.iter().filter(|it| it.name == b"tables") {
        file.seek(SeekFrom::Start(section.offset))?;
        let [levels] = read(file)?;
        for _ in 0..levels {
            let [runs] = read(file)?;
            for _ in 0..runs {
                for _ in 0..u32::from_le_bytes(read(file)?) {
                    ids.push(u64::from_le_bytes(read(file)?));
                    // Checksum type, checksum and sequence number.
                    file.seek_relative(25)?;
                }
            }
        }
    }
    Ok(ids)
}

/// Verifies every block of a table.
///
/// The manifest's checksum of the whole table is not used: lsm-tree computes it wrongly after a
/// short write, which a nearly full disk can cause.
fn verify_table(path: &Path) -> io::Result<()> {
    let file = &mut BufReader::new(File::open(path)?);
    for section in sections(file)? {
        if section.name == b"table_version" {
            continue;
        }
        file.seek(SeekFrom::Start(section.offset))?;
        let mut blocks = file.take(section.length);
        while blocks.limit() > 0 {
            match Block::from_reader(&mut blocks, CompressionType::None) {
                Err(lsm_tree::Error::Io(error)) => return Err(error),
                block => ensure(block.is_ok(), "block checksum mismatch")?,
            }
        }
    }
    Ok(())
}

/// A named part of a manifest or table.
struct Section {
    name: Vec<u8>,
    offset: u64,
    length: u64,
}

/// Verifies and reads the table of contents at the end of a manifest or table.
fn sections(file: &mut BufReader<File>) -> io::Result<Vec<Section>> {
    let size = file.get_ref().metadata()?.len();
    ensure(size >= TRAILER_BYTES.unsigned_abs(), "it is truncated")?;
    let end = file.seek(SeekFrom::End(-TRAILER_BYTES))?;
    ensure(read(file)? == *b"SFA!\x01\x00", "invalid trailer")?;
    let expected = u128::from_le_bytes(read(file)?);
    let start = u64::from_le_bytes(read(file)?);
    ensure(start < end, "invalid trailer")?;
    file.seek(SeekFrom::Start(start))?;
    let actual = checksum(&mut file.take(end - start))?;
    ensure(actual == expected, "table of contents checksum mismatch")?;
    // The count follows four magic bytes.
    file.seek(SeekFrom::Start(start + 4))?;
    let mut sections = Vec::new();
    for _ in 0..u32::from_le_bytes(read(file)?) {
        let offset = u64::from_le_bytes(read(file)?);
        let length = u64::from_le_bytes(read(file)?);
        let mut name = vec![0; u16::from_le_bytes(read(file)?).into()];
        file.read_exact(&mut name)?;
        sections.push(Section {
            name,
            offset,
            length,
        });
    }
    Ok(sections)
}

/// Checks the journal fields that fjall uses without a checksum. Returns the offset of the first
/// batch with an impossible value length.
fn verify_journal(path: &Path) -> io::Result<Option<u64>> {
    let metadata = fs::symlink_metadata(path)?;
    ensure(metadata.is_file(), "it is not a regular file")?;
    match scan_journal(&mut BufReader::new(File::open(path)?), metadata.len()) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        scanned => scanned,
    }
}

fn scan_journal(file: &mut BufReader<File>, size: u64) -> io::Result<Option<u64>> {
    let mut batch = 0;
    loop {
        match read(file)? {
            // Start of a batch: item count, sequence number.
            [1] => {
                file.seek_relative(4)?;
                let sequence = u64::from_le_bytes(read(file)?);
                ensure(sequence < SEQUENCE_MAX, "invalid sequence number")?;
            }
            // Item: kind, compression, keyspace, three lengths, key, value.
            [2] => {
                file.seek_relative(10)?;
                let key = u16::from_le_bytes(read(file)?);
                let plain = u32::from_le_bytes(read(file)?);
                let stored = u32::from_le_bytes(read(file)?);
                if plain != stored || u64::from(stored) > size {
                    return Ok(Some(batch));
                }
                file.seek_relative(i64::from(key) + i64::from(stored))?;
            }
            // End of a batch: checksum, magic bytes.
            [3] => {
                file.seek_relative(12)?;
                batch = file.stream_position()?;
            }
            // Cleared keyspace.
            [4] => file.seek_relative(8)?,
            // fjall stops reading here too.
            _ => return Ok(None),
        }
    }
}

fn read<const N: usize>(reader: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn checksum(reader: &mut impl Read) -> io::Result<u128> {
    let mut hasher = ChecksummedWriter::new(io::sink());
    io::copy(reader, &mut hasher)?;
    Ok(hasher.checksum().into_u128())
}
