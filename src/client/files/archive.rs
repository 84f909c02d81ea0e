//! Packs a [`Tree`] into a tar archive that depends only on names, content and executable bits.

use super::review::Contents;
use super::tree::{Entry, Tree};
use aurora_archive::Listing;
use aurora_base::format;
use aurora_base::sha256::Sha256;
use aurora_thrift::api::Bundle;
use std::cmp::Reverse;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use tar::{Builder, EntryType, Header};

/// 2000-01-01. Not 0, because the zip format and tools that write it reject times before 1980.
const MODIFIED: u64 = 946_684_800;
pub(super) const BLOCK: u64 = 512;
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

/// A packed tree. It is a snapshot in an unnamed temporary file, so the upload matches the digest and the plan even if
/// the files change in between.
#[derive(Debug)]
pub(crate) struct Archive {
    /// The path in the sandbox.
    pub(super) path: String,
    pub(super) digest: String,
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
        let (chunks, unhashed) = sync_channel::<Vec<u8>>(CHUNKS_QUEUED_MAX);
        // Hash in a second thread: without SHA instructions, it takes as long as the rest of the packing.
        let hashing = std::thread::spawn(move || {
            let mut hash = Sha256::default();
            unhashed.iter().for_each(|chunk| hash.update(&chunk));
            hash.hex()
        });
        let writer = HashingWriter {
            file: tempfile::tempfile().map_err(failed)?,
            chunks,
            size: 0,
        };
        let mut builder = Builder::new(BufWriter::with_capacity(BUFFER_BYTES, writer));
        tree.walk(&mut |entry| append(&mut builder, entry))?;
        let written = builder.into_inner().and_then(|it| Ok(it.into_inner()?));
        let HashingWriter { file, chunks, size } = written.map_err(|error| error.to_string())?;
        drop(chunks);
        let path = tree.target.to_string_lossy();
        Ok(Self {
            path: if path.is_empty() {
                ".".to_owned()
            } else {
                path.into_owned()
            },
            digest: hashing.join().expect("hashing does not panic"),
            size,
            file,
            usage,
            tree: tree.clone(),
            contents: OnceLock::new(),
        })
    }

    /// Visits the packed entries.
    pub(super) fn read(
        &self,
        mut visit: impl FnMut(&mut tar::Entry<'_, &File>) -> io::Result<()>,
    ) -> io::Result<()> {
        (&self.file).rewind()?;
        let mut archive = tar::Archive::new(&self.file);
        archive
            .entries_with_seek()?
            .try_for_each(|it| visit(&mut it?))
    }

    pub(super) fn list(&self) -> io::Result<Listing> {
        (&self.file).rewind()?;
        aurora_archive::list(io::BufReader::new(&self.file))
    }

    /// The reference to it in a job's configuration.
    pub(super) fn bundle(&self) -> Bundle {
        Bundle {
            path: Some(self.path.clone()),
            digest: Some(self.digest.clone()),
            size: self.size.cast_signed(),
            to: self.tree.mount.as_ref().map(|it| it.display().to_string()),
            ..Bundle::default()
        }
    }
}

fn append(builder: &mut Builder<impl Write>, entry: &Entry<'_>) -> io::Result<()> {
    let header = |kind, mode, size| {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(size);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(MODIFIED);
        header
    };
    if entry.metadata.is_dir() {
        let mut header = header(EntryType::Directory, 0o755, 0);
        builder.append_data(&mut header, entry.target, io::empty())?;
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

struct HashingWriter {
    file: File,
    chunks: SyncSender<Vec<u8>>,
    size: u64,
}

impl Write for HashingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file
            .write_all(bytes)
            .map_err(|error| temporary_file_error(&error))?;
        self.chunks.send(bytes.to_vec()).map_err(io::Error::other)?;
        self.size += bytes.len() as u64;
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
