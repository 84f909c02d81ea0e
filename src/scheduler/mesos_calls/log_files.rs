//! The files of a log on a Mesos agent.
//!
//! Rotation renames files, and the file API reports no inodes, so a file is identified by the first entry of its time
//! index or, without one, by its first bytes. Files are read by name, so the data is valid only if
//! [`Snapshot::is_current`] holds afterwards.

use crate::files::{Entry, FileApi, RemoteFile, Sandbox};
use aurora_base::missing::MissingOk;
use aurora_base::sync::Mutex;
use aurora_executor::log_index::{IndexReader, ReadAt};
use aurora_protocol::task_calls::LogPosition;
use aurora_tasklog::{LogFiles, Segment};
use std::cell::RefCell;
use std::collections::{BTreeMap, btree_map};
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::sync::Arc;

/// Marks an ID that is the time of the first write. Other IDs consist of a prefix length and 48 bits of the prefix's
/// hash.
const INDEXED: u64 = 1 << 63;
const HASH_BITS: u32 = 48;
const PREFIX_BYTES_MAX: u64 = 1 << 10;
const INDEX_SUFFIX: &str = ".times";
/// An index is searched in many small reads, so it is cached in blocks.
const CACHE_BLOCK_BYTES: u64 = 8 << 10;
const CACHE_BLOCKS_MAX: usize = 64;

/// A task's directory listings, cached on first use.
pub(crate) struct Snapshot {
    api: FileApi,
    sandbox: Sandbox,
    listings: Mutex<BTreeMap<String, Vec<Entry>>>,
    /// File IDs by path.
    ids: Mutex<BTreeMap<String, u64>>,
}

impl Snapshot {
    pub(crate) fn new(api: FileApi, sandbox: Sandbox) -> Arc<Self> {
        Arc::new(Self {
            api,
            sandbox,
            listings: Mutex::default(),
            ids: Mutex::default(),
        })
    }

    /// Returns the entries that the task's user may read. A missing directory has none.
    pub(crate) fn list(&self, path: &str) -> io::Result<Vec<Entry>> {
        Ok(match self.listings.lock().entry(path.to_owned()) {
            btree_map::Entry::Occupied(known) => known.get().clone(),
            btree_map::Entry::Vacant(new) => new.insert(self.fetch(path)?).clone(),
        })
    }

    fn fetch(&self, path: &str) -> io::Result<Vec<Entry>> {
        let mut entries = self.api.list(path).missing_ok()?.unwrap_or_default();
        entries.retain(|entry| self.sandbox.may_read(entry));
        Ok(entries)
    }

    /// Returns whether no log has been rotated since its directory was listed.
    pub(crate) fn is_current(&self) -> bool {
        let listings = self.listings.lock();
        let mut with_files = listings
            .iter()
            .filter(|(_, it)| it.iter().any(Entry::is_file));
        with_files.all(|(path, before)| self.fetch(path).is_ok_and(|now| !is_rotated(before, &now)))
    }
}

/// Whether the files of `before` may no longer match their names or their indexes. A listing is not atomic, and backups
/// often have the same size and modification time, so all backups and the names of all indexes are compared.
fn is_rotated(before: &[Entry], now: &[Entry]) -> bool {
    ["stdout", "stderr"].into_iter().any(|stream| {
        let (backup_prefix, index_prefix) = (format!("{stream}."), format!(".{stream}."));
        let is_backup = |it: &&Entry| it.name.starts_with(&backup_prefix);
        let is_index = |it: &&Entry| it.name.starts_with(&index_prefix) && it.size > 0;
        let [old, new] = [before, now].map(|entries| {
            let current = entries.iter().find(|it| it.name == stream);
            let indexes = entries.iter().filter(is_index).map(|it| &it.name);
            let backups = entries.iter().filter(is_backup);
            (current.map_or(0, |it| it.size), backups, indexes)
        });
        new.0 < old.0 || new.1.ne(old.1) || new.2.ne(old.2)
    })
}

/// One file of a log, and the inode number in the name of its index.
struct LogFile {
    entry: Entry,
    inode: Option<u64>,
}

/// The files of one output of one process.
pub(crate) struct RemoteFiles {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) directory: String,
    /// Whether each run has a directory below `directory`.
    pub(crate) has_runs: bool,
    pub(crate) stream: &'static str,
    /// The offset at which the client resumes. It distinguishes files with the same first bytes.
    pub(crate) resume_offset: u64,
}

impl RemoteFiles {
    /// Updates the file ID in the client's position, since a file's ID becomes more specific as it grows.
    pub(crate) fn resume(&mut self, position: &mut LogPosition) -> io::Result<()> {
        self.resume_offset = position.offset;
        // ORDER: before the files of the run. Otherwise a run could appear complete without its last output.
        self.runs()?;
        let files = self.files(position.run)?;
        if let Some(at) = self.find(position.run, &files, position.file)? {
            position.file = self.id(position.run, &files[at])?;
        }
        Ok(())
    }

    fn run_directory(&self, run: u32) -> String {
        if self.has_runs {
            format!("{}/{run}", self.directory)
        } else {
            self.directory.clone()
        }
    }

    /// Returns the files of a run, newest first. An empty file has no identity, so it is listed only if there are no
    /// others.
    fn files(&self, run: u32) -> io::Result<Vec<LogFile>> {
        let mut entries = self.snapshot.list(&self.run_directory(run))?;
        entries.retain(Entry::is_file);
        let numbered = |entry: &Entry| {
            let number = match entry.name.strip_prefix(self.stream)? {
                "" => 0_u32,
                suffix => suffix.strip_prefix('.')?.parse().ok()?,
            };
            Some((number, entry.clone()))
        };
        let mut files: BTreeMap<u32, Entry> = entries.iter().filter_map(numbered).collect();
        if files.values().any(|it| it.size > 0) {
            files.retain(|_, it| it.size > 0);
        }
        let mut indexes = self.indexes(run, &entries);
        // The executor writes the index first.
        if indexes.len() > files.len() && !files.contains_key(&0) {
            indexes.pop();
        }
        let paired = files.into_values().map(|entry| LogFile {
            inode: indexes.pop().filter(|_| entry.size > 0),
            entry,
        });
        Ok(paired.collect())
    }

    /// Returns the inode numbers in the index file names, oldest first.
    fn indexes(&self, run: u32, entries: &[Entry]) -> Vec<u64> {
        let prefix = format!(".{}.", self.stream);
        let parse = |entry: &Entry| {
            let number = entry
                .name
                .strip_prefix(&prefix)?
                .strip_suffix(INDEX_SUFFIX)?;
            Some((entry.attributes().modified_secs, number.parse().ok()?))
        };
        let written = entries.iter().filter(|it| it.size > 0);
        let mut indexes: Vec<(i64, u64)> = written.filter_map(parse).collect();
        // Modification times are whole seconds, so only ties cost a request.
        indexes.sort_unstable();
        for ties in indexes.chunk_by_mut(|a, b| a.0 == b.0) {
            ties.sort_by_cached_key(|(_, inode)| self.indexed_id(run, *inode));
        }
        indexes.into_iter().map(|(_, inode)| inode).collect()
    }

    fn open_index(&self, run: u32, inode: u64) -> Option<RemoteFile> {
        let directory = self.run_directory(run);
        let name = aurora_executor::log_index::file_name(self.stream, inode);
        let entries = self.snapshot.list(&directory).ok()?;
        let entry = entries.iter().find(|it| it.name == name)?;
        Some(self.snapshot.api.open(&directory, entry))
    }

    fn indexed_id(&self, run: u32, inode: u64) -> Option<u64> {
        let key = format!("{}/{inode}", self.run_directory(run));
        let mut ids = self.snapshot.ids.lock();
        if let btree_map::Entry::Vacant(new) = ids.entry(key.clone()) {
            let first = IndexReader::new(self.open_index(run, inode)?).first()?;
            new.insert(INDEXED | first.stamp.steady_us);
        }
        ids.get(&key).copied()
    }

    fn prefix_id(&self, run: u32, file: &LogFile, count: u64) -> io::Result<u64> {
        let remote = self
            .snapshot
            .api
            .open(&self.run_directory(run), &file.entry);
        let prefix = remote.read_part(0, count.min(PREFIX_BYTES_MAX))?;
        let mut hasher = DefaultHasher::new();
        hasher.write(&prefix);
        Ok(((prefix.len() as u64) << HASH_BITS) | (hasher.finish() >> (u64::BITS - HASH_BITS)))
    }

    fn id(&self, run: u32, file: &LogFile) -> io::Result<u64> {
        let indexed = file.inode.and_then(|inode| self.indexed_id(run, inode));
        indexed.map_or_else(|| self.prefix_id(run, file, file.entry.size), Ok)
    }

    /// Returns the position in `files` of the file that had this ID.
    fn find(&self, run: u32, files: &[LogFile], id: u64) -> io::Result<Option<usize>> {
        let prefix_bytes = id >> HASH_BITS;
        if prefix_bytes == 0 {
            // The run had written nothing.
            return Ok(files.len().checked_sub(1));
        }
        for (at, file) in files.iter().enumerate() {
            let is_match = if id & INDEXED == 0 {
                file.entry.size >= self.resume_offset
                    && self.prefix_id(run, file, prefix_bytes)? == id
            } else {
                self.id(run, file)? == id
            };
            if is_match {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}

impl LogFiles for RemoteFiles {
    fn runs(&self) -> io::Result<Vec<u32>> {
        if !self.has_runs {
            return Ok(vec![0]);
        }
        let entries = self.snapshot.list(&self.directory)?;
        let mut runs: Vec<u32> = entries
            .iter()
            .filter_map(|it| it.name.parse().ok())
            .collect();
        runs.sort_unstable();
        Ok(runs)
    }

    fn open(&self, run: u32, wanted: Option<u64>) -> io::Result<Vec<Segment>> {
        let mut files = self.files(run)?;
        if let Some(id) = wanted
            && let Some(at) = self.find(run, &files, id)?
        {
            files.truncate(at + 1);
        }
        let segment = |file: &LogFile| {
            let modified_secs = file.entry.attributes().modified_secs;
            Ok(Segment {
                id: self.id(run, file)?,
                file: Box::new(
                    self.snapshot
                        .api
                        .open(&self.run_directory(run), &file.entry),
                ),
                run,
                length: file.entry.size,
                // Round up to the end of the second, so that `--since` skips nothing.
                modified_ms: modified_secs.saturating_mul(1_000).saturating_add(999),
                inode: file.inode,
            })
        };
        files.iter().rev().map(segment).collect()
    }

    fn index(&self, segment: &Segment) -> Option<IndexReader> {
        Some(IndexReader::new(CachedFile {
            file: self.open_index(segment.run, segment.inode?)?,
            blocks: RefCell::default(),
        }))
    }
}

/// A block cache for reads that do not cross a block boundary.
struct CachedFile {
    file: RemoteFile,
    blocks: RefCell<BTreeMap<u64, Vec<u8>>>,
}

impl ReadAt for CachedFile {
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn read_part(&self, offset: u64, count: u64) -> io::Result<Vec<u8>> {
        let within = offset % CACHE_BLOCK_BYTES;
        let mut blocks = self.blocks.borrow_mut();
        if blocks.len() > CACHE_BLOCKS_MAX {
            blocks.clear();
        }
        let block = match blocks.entry(offset - within) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => {
                new.insert(self.file.read_part(offset - within, CACHE_BLOCK_BYTES)?)
            }
        };
        let rest = block.get(within as usize..).unwrap_or_default();
        Ok(rest[..rest.len().min(count as usize)].to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `NAME=SIZE` words. All files have the same modification time.
    fn listing(text: &str) -> Vec<Entry> {
        let entry = |word: &str| {
            let (path, size) = word.split_once('=').unwrap();
            let json = format!(
                r#"{{"path": "{path}", "size": {size}, "mtime": 1, "mode": "-rw-r--r--", "uid": "www"}}"#
            );
            serde_json::from_str(&json).unwrap()
        };
        text.split(' ').map(entry).collect()
    }

    const ONE_BACKUP: &str = ".stdout.7.times=9 .stdout.8.times=9 stdout=10 stdout.1=99";

    #[test]
    fn appended_output_is_not_a_rotation() {
        let grown = ".stdout.7.times=9 .stdout.8.times=18 other=1 stdout=20 stdout.1=99";
        assert!(!is_rotated(&listing(ONE_BACKUP), &listing(grown)));
    }

    #[test]
    fn rotation_is_detected_when_sizes_and_times_repeat() {
        for now in [
            ".stdout.7.times=9 .stdout.8.times=9 stdout=10 stdout.1=99 stdout.2=99",
            ".stdout.8.times=9 .stdout.9.times=9 stdout=10 stdout.1=99",
            ".stdout.7.times=9 .stdout.8.times=9 stdout=5 stdout.1=99",
        ] {
            assert!(is_rotated(&listing(ONE_BACKUP), &listing(now)), "{now}");
        }
    }

    #[test]
    fn listing_that_missed_an_index_is_outdated() {
        for before in [
            ".stdout.7.times=9 stdout=10 stdout.1=99",
            ".stdout.7.times=9 .stdout.8.times=0 stdout=10 stdout.1=99",
        ] {
            assert!(
                is_rotated(&listing(before), &listing(ONE_BACKUP)),
                "{before}"
            );
        }
    }
}
