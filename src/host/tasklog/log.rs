//! A log as a sequence of files, wherever they are stored.

use aurora_executor::log_index::{IndexReader, ReadAt};
use aurora_model::mask::Mask;
use aurora_protocol::task_calls::Output;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// One output stream of one process.
pub struct Log {
    /// The process name, or the shared console directory.
    pub process: String,
    /// The output stream.
    pub output: Output,
    /// Access to the log's files.
    pub files: Box<dyn LogFiles>,
    /// Set if the output is read to be quoted, and may contain secrets.
    pub mask: Option<Arc<Mask>>,
}

/// Access to the files of one log. All methods block.
pub trait LogFiles: Send + Sync {
    /// The numbers of the runs, in ascending order.
    fn runs(&self) -> io::Result<Vec<u32>>;

    /// Opens the files of a run, oldest first. Starts at the file with the ID `wanted` if that still exists.
    fn open(&self, run: u32, wanted: Option<u64>) -> io::Result<Vec<Segment>>;

    /// Opens the time index of a file. Executors before 0.4.0 write none.
    fn index(&self, segment: &Segment) -> Option<IndexReader>;
}

/// One file of a log, with its metadata at the time it was opened.
pub struct Segment {
    /// Identifies the file across rotations.
    pub id: u64,
    /// The open file.
    pub file: Box<dyn ReadAt>,
    /// The run that wrote it.
    pub run: u32,
    /// Size in bytes.
    pub length: u64,
    /// Modification time since the epoch.
    pub modified_ms: i64,
    /// The inode in the name of its index, if known.
    pub inode: Option<u64>,
}

impl Segment {
    /// Describes a file on this host.
    pub fn of_file(file: File, run: u32) -> io::Result<Self> {
        let meta = file.metadata()?;
        let born = meta.created().ok();
        let born = born.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        let born = born.map_or(0, |it| it.as_nanos() as u64);
        let seconds_ms = meta.mtime().saturating_mul(1_000);
        Ok(Self {
            id: meta.ino().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ born,
            file: Box::new(file),
            run,
            length: meta.len(),
            modified_ms: seconds_ms.saturating_add(meta.mtime_nsec() / 1_000_000),
            inode: Some(meta.ino()),
        })
    }

    /// Reads up to `count` of the bytes that the file had when it was opened.
    pub fn read(&self, offset: u64, count: u64) -> io::Result<Vec<u8>> {
        let left = self.length.saturating_sub(offset);
        self.file.read_part(offset, count.min(left))
    }
}

/// The name of the newest file of an output.
pub fn stream_name(output: Output) -> &'static str {
    match output {
        Output::Stdout => "stdout",
        Output::Stderr => "stderr",
    }
}
