//! Packs a [`Tree`] into tar archives that depend only on names, content and executable bits.

use super::parts::SplitPoints;
use super::review::Contents;
use super::tree::{Entry, Tree, parents};
use aurora_archive::Listing;
use aurora_base::format;
use aurora_base::sha256::Sha256;
use aurora_thrift::api::Bundle;
use std::cmp::Reverse;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use tar::{Builder, EntryType, Header};

/// 2000-01-01. Not 0, because the zip format and tools that write it reject times before 1980.
const MODIFIED: u64 = 946_684_800;
pub(super) const BLOCK: u64 = 512;
const END_OF_ARCHIVE: [u8; 2 * BLOCK as usize] = [0; _];
const BUFFER_BYTES: usize = 128 << 10;
const CHUNKS_QUEUED_MAX: usize = 8;
const LARGEST_SHOWN: usize = 5;

/// The size of a tree, computed without reading its files.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// A lower bound of the archive's size.
    pub size: u64,
    /// The number of entries.
    pub count: usize,
    /// The largest top-level entries, including their contents.
    largest: Vec<(PathBuf, u64)>,
    /// Sockets, pipes and devices, which are not packed.
    pub skipped: Vec<PathBuf>,
    split_points: SplitPoints,
}

impl Usage {
    pub(super) fn measure(tree: &Tree) -> Result<Self, String> {
        let mut usage = Self::default();
        let depth = tree.target.iter().count();
        tree.walk(&mut |entry| {
            let kind = entry.metadata.file_type();
            if !kind.is_file() && !kind.is_dir() && !kind.is_symlink() {
                usage.skipped.push(entry.source.to_owned());
                return Ok(());
            }
            let content = if kind.is_file() {
                entry.metadata.len()
            } else {
                0
            };
            let size = BLOCK + content.next_multiple_of(BLOCK);
            if tree.has_parts && kind.is_file() {
                usage.split_points.add_file(entry.target, content);
            }
            usage.count += 1;
            usage.size = usage.size.saturating_add(size);
            let level = entry.target.iter().count();
            if level == depth + 1 {
                usage.keep_largest();
                usage.largest.push((entry.target.to_owned(), 0));
            }
            if let Some((_, total)) = usage.largest.last_mut() {
                *total = total.saturating_add(size);
            }
            Ok(())
        })?;
        usage.keep_largest();
        Ok(usage)
    }

    fn keep_largest(&mut self) {
        self.largest.sort_by_key(|(_, size)| Reverse(*size));
        self.largest.truncate(LARGEST_SHOWN);
    }

    /// Returns the error message for an archive of `size` bytes that exceeds `limit`.
    pub(super) fn over_limit(&self, size: u64, limit: u64) -> String {
        let mut lines = vec![format!(
            "{} exceeds the limit of {}; exclude files in .auroraignore, or run: \
             sudo aurora setting set max_files_size SIZE",
            format::bytes(size),
            format::bytes(limit),
        )];
        let line = |(path, size): &(PathBuf, u64)| {
            format!("{:>9}  {}", format::bytes(*size), path.display())
        };
        lines.extend(self.largest.iter().map(line));
        lines.join("\n")
    }
}

/// A complete tar archive with some of the entries of a tree, and the directories above them.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) digest: String,
    /// The part's byte offset in [`Archive::file`].
    pub(super) offset: u64,
    pub(super) size: u64,
}

/// A packed tree. It is a snapshot in an unnamed temporary file, so the upload matches the digest and the plan even if
/// the files change in between.
#[derive(Debug)]
pub(crate) struct Archive {
    /// The path in the working directory.
    pub(super) path: String,
    pub(super) parts: Vec<Part>,
    pub(super) size: u64,
    pub(super) file: File,
    pub(super) usage: Usage,
    pub(super) tree: Tree,
    /// Read when the first job is reviewed.
    pub(super) contents: OnceLock<Contents>,
}

impl Archive {
    pub(super) fn pack(tree: &Tree, usage: Usage) -> Result<Self, String> {
        let failed = |error| temporary_file_error(&error).to_string();
        let (chunks, unhashed) = sync_channel(CHUNKS_QUEUED_MAX);
        // Hash in a second thread: without SHA instructions, it takes as long as the rest of the packing.
        let hashing = std::thread::spawn(move || hash_parts(&unhashed));
        let writer = HashingWriter {
            file: tempfile::tempfile().map_err(failed)?,
            chunks,
        };
        let mut builder = Builder::new(BufWriter::with_capacity(BUFFER_BYTES, writer));
        let split_points = usage.split_points.paths(usage.size);
        tree.walk(&mut |entry| {
            if split_points.contains(entry.target) {
                begin_part(&mut builder, entry.target)?;
            }
            append(&mut builder, entry)
        })?;
        let written = builder.into_inner().and_then(|it| Ok(it.into_inner()?));
        let HashingWriter { file, chunks } = written.map_err(|error| error.to_string())?;
        chunks
            .send(Chunk::EndOfPart)
            .expect("hashing does not panic");
        drop(chunks);
        let parts = hashing.join().expect("hashing does not panic");
        let path = tree.target.to_string_lossy();
        Ok(Self {
            path: if path.is_empty() {
                ".".to_owned()
            } else {
                path.into_owned()
            },
            size: parts.iter().map(|it| it.size).sum(),
            parts,
            file,
            usage,
            tree: tree.clone(),
            contents: OnceLock::new(),
        })
    }

    /// Visits the packed entries. A directory is visited once for each part that contains the directory.
    pub(super) fn read(
        &self,
        mut visit: impl FnMut(&mut tar::Entry<'_, &File>) -> io::Result<()>,
    ) -> io::Result<()> {
        (&self.file).rewind()?;
        let mut archive = tar::Archive::new(&self.file);
        archive.set_ignore_zeros(true);
        archive
            .entries_with_seek()?
            .try_for_each(|it| visit(&mut it?))
    }

    pub(super) fn list(&self) -> io::Result<Listing> {
        let mut listing = Listing::new();
        for part in &self.parts {
            (&self.file).seek(SeekFrom::Start(part.offset))?;
            let content = io::BufReader::new((&self.file).take(part.size));
            listing.append(&mut aurora_archive::list(content)?);
        }
        Ok(listing)
    }

    /// The references to this archive in a job's configuration, one for each part.
    pub(super) fn bundles(&self) -> impl Iterator<Item = Bundle> {
        self.parts.iter().map(|part| Bundle {
            path: Some(self.path.clone()),
            digest: Some(part.digest.clone()),
            size: part.size.cast_signed(),
            to: self.tree.mount.as_ref().map(|it| it.display().to_string()),
            ..Bundle::default()
        })
    }
}

fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(MODIFIED);
    header
}

/// Ends the current part, and starts a new part with the parent directories of `first`.
fn begin_part(builder: &mut Builder<BufWriter<HashingWriter>>, first: &Path) -> io::Result<()> {
    let writer = builder.get_mut();
    writer.write_all(&END_OF_ARCHIVE)?;
    writer.flush()?;
    let chunks = &writer.get_ref().chunks;
    chunks.send(Chunk::EndOfPart).map_err(io::Error::other)?;
    parents(first).try_for_each(|it| append_directory(builder, it))
}

fn append_directory(builder: &mut Builder<impl Write>, path: &Path) -> io::Result<()> {
    builder.append_data(
        &mut header(EntryType::Directory, 0o755, 0),
        path,
        io::empty(),
    )
}

fn append(builder: &mut Builder<impl Write>, entry: &Entry<'_>) -> io::Result<()> {
    if entry.metadata.is_dir() {
        append_directory(builder, entry.target)?;
    } else if entry.metadata.is_symlink() {
        let mut header = header(EntryType::Symlink, 0o777, 0);
        builder.append_link(&mut header, entry.target, fs::read_link(entry.source)?)?;
    } else if entry.metadata.is_file() {
        let file = File::open(entry.source)?;
        let before = file.metadata()?;
        let mode = if before.mode() & 0o100 == 0 {
            0o644
        } else {
            0o755
        };
        let mut header = header(EntryType::Regular, mode, before.len());
        let mut content = (&file).take(before.len());
        builder.append_data(&mut header, entry.target, &mut content)?;
        let after = file.metadata()?;
        if content.limit() > 0
            || after.len() != before.len()
            || after.modified()? != before.modified()?
        {
            let message = "changed while being read; retry, or exclude it in .auroraignore";
            return Err(io::Error::other(message));
        }
    }
    Ok(())
}

enum Chunk {
    Bytes(Vec<u8>),
    EndOfPart,
}

fn hash_parts(chunks: &Receiver<Chunk>) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut hash = Sha256::default();
    let mut offset = 0;
    let mut size = 0;
    for chunk in chunks {
        match chunk {
            Chunk::Bytes(bytes) => {
                size += bytes.len() as u64;
                hash.update(bytes);
            }
            Chunk::EndOfPart => {
                let digest = std::mem::take(&mut hash).hex();
                parts.push(Part {
                    digest,
                    offset,
                    size,
                });
                offset += size;
                size = 0;
            }
        }
    }
    parts
}

struct HashingWriter {
    file: File,
    chunks: SyncSender<Chunk>,
}

impl Write for HashingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file
            .write_all(bytes)
            .map_err(|error| temporary_file_error(&error))?;
        let chunk = Chunk::Bytes(bytes.to_vec());
        self.chunks.send(chunk).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn temporary_file_error(error: &io::Error) -> io::Error {
    io::Error::other(format!(
        "cannot write the archive to {}: {error}; set TMPDIR to a directory with free space",
        std::env::temp_dir().display()
    ))
}
