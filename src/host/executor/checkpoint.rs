//! The checkpoint: a task's history, appended to only by its executor and tailed by the agent.
//!
//! The file is a sequence of frames, each a versioned record with frozen types. A truncated or corrupt record marks the
//! end of the file: the executor discards it before appending, and a reader waits for the rest. The header is on disk
//! before the first process starts, so a task without a readable header has never been started.

use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::{frame, tagged_enum, tagged_struct};
use aurora_model::Exit;
use nix::fcntl::{FallocateFlags, fallocate};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Maximum size of a record.
const RECORD_BYTES_MAX: usize = 64 << 10;
/// Messages are truncated to this size before they are recorded.
const MESSAGE_BYTES_MAX: usize = 16 << 10;
/// Maximum size of a single read.
const READ_BYTES_MAX: usize = 256 << 10;
/// Preallocated disk space, so that the exit of a task that has filled the disk can still be recorded.
const RESERVE_BYTES: u64 = 64 << 10;

#[derive(Serialize, Deserialize)]
enum Envelope {
    V1(Record),
}

/// The first byte of a version 2 record, which is a [`TaskRecord`] in the [`tagged`](aurora_base::tagged) encoding.
const V2: u8 = 1;

tagged_struct!(TaskRecord { 0 sequence, 1 state, 2 message, 3 at_ms, 4 exit, 5 failed_process, 6 is_down since 10 });
tagged_enum!(TaskStateRecord { 0 Failed, 1 Finished, 2 Killed, 3 Lost, 4 Running, 5 Starting });

/// A checkpoint record. Version 1, frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// An executor has claimed the task.
    Header(Header),
    /// A process changed state.
    Process(ProcessRecord),
    /// The task changed state.
    #[serde(skip_serializing)]
    Task(TaskRecord),
}

/// Identifies the executor that claimed the task. Version 1, frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// Task ID.
    pub task: String,
    /// PID of the executor.
    pub pid: i32,
    /// Start time of that process, in clock ticks since boot.
    pub start_ticks: u64,
    /// Boot ID of the host at that time.
    pub boot_id: String,
    /// Time of the claim, in milliseconds since the epoch.
    pub at_ms: i64,
}

/// A state change of a process. Version 1, frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessRecord {
    /// Process name.
    pub process: String,
    /// Zero-based run number.
    pub run: u32,
    /// The state change.
    pub event: ProcessEvent,
    /// Timestamp, in milliseconds since the epoch.
    pub at_ms: i64,
}

/// A process lifecycle event. Version 1, frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessEvent {
    /// The process started.
    Running {
        /// PID of the shell, which is a session leader.
        pid: i32,
        /// Start time of the shell, in clock ticks since boot.
        start_ticks: u64,
    },
    /// The process exited with status 0.
    Success,
    /// The process exited with a nonzero status.
    Failed {
        /// Exit status.
        return_code: i32,
    },
    /// The process was killed by a signal.
    Killed {
        /// Signal number.
        signal: i32,
    },
    /// The process failed to start.
    NotStarted {
        /// Error message.
        reason: String,
    },
}

/// A task status. Its serde form is version 1, which is only read.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct TaskRecord {
    /// Monotonically increasing sequence number.
    pub sequence: u64,
    pub state: TaskStateRecord,
    /// Reason for the transition.
    pub message: Option<String>,
    /// Timestamp, in milliseconds since the epoch.
    pub at_ms: i64,
    /// How the process that decided the outcome exited. Version 1 has it only in the message.
    #[serde(skip)]
    pub exit: Option<Exit>,
    /// The process that failed the task, unless several did.
    #[serde(skip)]
    pub failed_process: Option<String>,
    /// Whether a running task has no process left, and waits to be ended or restarted. It has crashed if there is a
    /// `failed_process`, and otherwise has exited after a batch of work.
    #[serde(skip)]
    pub is_down: bool,
}

/// Task state. Version 1, frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum TaskStateRecord {
    Failed,
    /// The task completed successfully.
    Finished,
    /// The task was killed.
    Killed,
    /// The task was lost.
    Lost,
    /// The task is running and healthy.
    Running,
    /// The task is being prepared.
    Starting,
}

impl Record {
    /// Whether the record must survive a power failure once flushed.
    ///
    /// DURABILITY: a header must, because it prevents a second start; a terminal state must, because the task is no
    /// longer running. Running processes do not survive a power failure anyway.
    pub(crate) fn is_durable(&self) -> bool {
        match self {
            Self::Header(_) => true,
            Self::Process(_) => false,
            Self::Task(task) => match task.state {
                TaskStateRecord::Failed
                | TaskStateRecord::Finished
                | TaskStateRecord::Killed
                | TaskStateRecord::Lost => true,
                TaskStateRecord::Running | TaskStateRecord::Starting => false,
            },
        }
    }

    /// Appends the record's frame to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let payload = match self {
            Self::Task(state) => Encoder::message(vec![V2]).finish(state),
            Self::Header(_) | Self::Process(_) => postcard::to_vec(&Envelope::V1(self.clone()))
                .expect("serializing to memory cannot fail"),
        };
        frame::encode(&payload, out);
    }

    /// Decodes the record at `offset`. Returns `None` at EOF or if the record is truncated or corrupt.
    pub fn decode(bytes: &[u8], offset: usize) -> Option<(Self, usize)> {
        let (payload, end) = frame::decode(bytes, offset, RECORD_BYTES_MAX).ok()??;
        if let [V2, rest @ ..] = payload {
            return Some((Self::Task(Decoder::message(rest).finish().ok()?), end));
        }
        let Ok((Envelope::V1(mut record), [])) = postcard::take_from_bytes(payload) else {
            return None;
        };
        if let Self::Task(task) = &mut record
            && task.state == TaskStateRecord::Failed
        {
            task.exit = task.message.as_deref().and_then(aurora_model::v1::exit);
        }
        Some((record, end))
    }
}

/// Truncates a message to fit in a record.
pub fn truncate_message(message: &str) -> String {
    message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned()
}

/// Appends records. Failed writes are buffered and retried, so that a full disk does not terminate a task.
#[derive(Debug)]
pub(crate) struct Writer {
    file: File,
    /// Offset of the next record; everything before it is complete.
    offset: u64,
    /// End of the preallocated space.
    reserved: u64,
    pending: Vec<u8>,
    must_sync: bool,
}

impl Writer {
    /// Creates an empty checkpoint in `file`, which may contain a torn record from a crashed executor.
    ///
    /// # Errors
    ///
    /// The file cannot be truncated.
    pub(crate) fn create(file: File) -> io::Result<Self> {
        file.set_len(0)?;
        let mut new = Self {
            file,
            offset: 0,
            reserved: 0,
            pending: Vec::new(),
            must_sync: false,
        };
        new.reserve();
        Ok(new)
    }

    /// Preallocates disk space without changing the file length. Best effort: the task runs even if this fails.
    fn reserve(&mut self) {
        if self.reserved >= self.offset + RESERVE_BYTES / 2 {
            return;
        }
        let until = self.offset + RESERVE_BYTES;
        let (from, length) = (
            self.reserved.cast_signed(),
            (until - self.reserved).cast_signed(),
        );
        if fallocate(
            &self.file,
            FallocateFlags::FALLOC_FL_KEEP_SIZE,
            from,
            length,
        )
        .is_ok()
        {
            self.reserved = until;
        }
    }

    /// Queues a record.
    pub(crate) fn push(&mut self, record: &Record) {
        record.encode(&mut self.pending);
        self.must_sync |= record.is_durable();
    }

    /// Whether any record has yet to be written or synced.
    pub(crate) fn has_pending(&self) -> bool {
        self.must_sync || !self.pending.is_empty()
    }

    /// Writes what is queued, and syncs it if a record has to be durable.
    ///
    /// # Errors
    ///
    /// The file cannot be written or synced. Everything is kept for the next call.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        if !self.pending.is_empty() {
            // A failed write may leave a partial record. Readers stop at it, and the retry overwrites it. Truncating
            // would release the preallocated space to the process that filled the disk.
            self.file.write_all_at(&self.pending, self.offset)?;
            self.offset += self.pending.len() as u64;
            self.pending.clear();
            self.reserve();
        }
        if self.must_sync {
            self.file.sync_data()?;
            self.must_sync = false;
        }
        Ok(())
    }
}

/// Reads a checkpoint incrementally.
#[derive(Debug, Default)]
pub struct Tail {
    offset: u64,
}

impl Tail {
    /// Returns all complete records that were appended since the last call.
    ///
    /// # Errors
    ///
    /// The file cannot be read.
    pub fn poll(&mut self, file: &File) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        loop {
            let length = file.metadata()?.len().saturating_sub(self.offset);
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            let mut bytes = vec![0; length.min(READ_BYTES_MAX)];
            let read = read_up_to(file, &mut bytes, self.offset)?;
            let mut at = 0;
            while let Some((record, next)) = Record::decode(&bytes[..read], at) {
                records.push(record);
                at = next;
            }
            if at == 0 {
                return Ok(records);
            }
            self.offset += at as u64;
        }
    }
}

pub(crate) fn read_up_to(file: &File, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut read = 0;
    while read < bytes.len() {
        match file.read_at(&mut bytes[read..], offset + read as u64) {
            Ok(0) => break,
            Ok(n) => read += n,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::skip;
    use std::fs::OpenOptions;
    use tempfile::tempfile;

    fn records() -> Vec<Record> {
        let event = |event| {
            Record::Process(ProcessRecord {
                process: "main".to_owned(),
                run: 1,
                event,
                at_ms: 2,
            })
        };
        vec![
            Record::Header(Header {
                task: "t".to_owned(),
                pid: 300,
                start_ticks: 4,
                boot_id: "b".to_owned(),
                at_ms: 5,
            }),
            event(ProcessEvent::Running {
                pid: 6,
                start_ticks: 7,
            }),
            event(ProcessEvent::Success),
            event(ProcessEvent::Failed { return_code: 8 }),
            event(ProcessEvent::Killed { signal: 9 }),
            event(ProcessEvent::NotStarted {
                reason: "r".to_owned(),
            }),
            Record::Task(TaskRecord {
                sequence: 10,
                state: TaskStateRecord::Starting,
                message: Some("m".to_owned()),
                at_ms: 11,
                exit: None,
                failed_process: None,
                is_down: false,
            }),
        ]
    }

    #[test]
    fn encoding_is_stable() {
        let mut payloads = Vec::new();
        for record in records() {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            let hex: Vec<String> = bytes[8..].iter().map(|it| format!("{it:02x}")).collect();
            payloads.push(hex.concat());
        }
        let expected = [
            "00000174d8040401620a",
            "0001046d61696e01000c0704",
            "0001046d61696e010104",
            "0001046d61696e01021004",
            "0001046d61696e01031204",
            "0001046d61696e0104017204",
        ];
        assert_eq!(payloads[..6], expected);
        // The state in version 1.
        let mut bytes = Vec::new();
        frame::encode(&[0, 2, 10, 5, 1, 1, b'm', 22], &mut bytes);
        assert_eq!(Record::decode(&bytes, 0).unwrap().0, records()[6]);
    }

    #[test]
    fn exit_is_a_field_and_is_recovered_from_the_message_of_version_1() {
        let file = tempfile().unwrap();
        let mut writer = Writer::create(file.try_clone().unwrap()).unwrap();
        let failed = |message: &str, exit| TaskRecord {
            sequence: 1,
            state: TaskStateRecord::Failed,
            message: Some(message.to_owned()),
            at_ms: 2,
            exit,
            failed_process: None,
            is_down: false,
        };
        let old = "Task failed. Process 'p' failed with status 3.";
        let reworded = failed("m", Some(Exit::Signal(6)));
        writer.push(&Record::Task(reworded.clone()));
        assert_eq!(
            writer.pending[8..],
            [V2, 10, 31, 1, 0, 1, 1, b'm', 4, 1, 1, 6]
        );
        let payload = [&[0, 2, 1, 0, 1, old.len() as u8], old.as_bytes(), &[4]].concat();
        frame::encode(&payload, &mut writer.pending);
        writer.flush().unwrap();
        let expected = [reworded, failed(old, Some(Exit::Status(3)))].map(Record::Task);
        assert_eq!(Tail::default().poll(&file).unwrap(), expected);
    }

    #[test]
    fn tail_returns_new_records_and_skips_torn_ones() {
        let file = tempfile().unwrap();
        let mut writer = Writer::create(file.try_clone().unwrap()).unwrap();
        let mut tail = Tail::default();
        for record in records() {
            writer.push(&record);
            assert_eq!(tail.poll(&file).unwrap(), []);
            writer.flush().unwrap();
            assert_eq!(tail.poll(&file).unwrap(), [record]);
        }
        let length = file.metadata().unwrap().len();
        for cut in 0..length {
            file.set_len(cut).unwrap();
            let whole = Tail::default().poll(&file).unwrap();
            assert!(whole.len() < records().len());
            assert_eq!(whole, records()[..whole.len()]);
        }
    }

    #[test]
    fn failed_write_is_retried() {
        let file = tempfile().unwrap();
        let mut writer = Writer::create(file.try_clone().unwrap()).unwrap();
        let device = |name| OpenOptions::new().write(true).open(name).unwrap();
        let good = std::mem::replace(&mut writer.file, device("/dev/full"));
        for record in &records()[..3] {
            writer.push(record);
        }
        let error = writer.flush().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}");
        assert!(writer.has_pending());
        writer.file = good;
        writer.push(&records()[3]);
        writer.flush().unwrap();
        assert!(!writer.has_pending());
        assert_eq!(Tail::default().poll(&file).unwrap(), records()[..4]);
    }

    #[test]
    fn failed_sync_stays_pending() {
        let file = tempfile().unwrap();
        let mut writer = Writer::create(file.try_clone().unwrap()).unwrap();
        // Writes to /dev/null succeed, but fsync fails.
        let device = OpenOptions::new().write(true).open("/dev/null").unwrap();
        let good = std::mem::replace(&mut writer.file, device);
        let [header, running, .., starting] = &records()[..] else {
            panic!("too few records");
        };
        for record in [running, starting] {
            writer.push(record);
            writer.flush().unwrap();
            assert!(!writer.has_pending());
        }
        writer.push(header);
        assert!(writer.flush().is_err());
        assert!(writer.has_pending());
        writer.file = good;
        writer.flush().unwrap();
        assert!(!writer.has_pending());
    }

    #[test]
    fn headers_and_terminal_states_are_durable() {
        let durable: Vec<bool> = records().iter().map(Record::is_durable).collect();
        assert_eq!(durable, [true, false, false, false, false, false, false]);
        use TaskStateRecord::{Failed, Finished, Killed, Lost, Running, Starting};
        for state in [Failed, Finished, Killed, Lost, Running, Starting] {
            let record = Record::Task(TaskRecord {
                exit: None,
                failed_process: None,
                is_down: false,
                sequence: 1,
                state,
                message: None,
                at_ms: 0,
            });
            let is_end = !matches!(state, Running | Starting);
            assert_eq!(record.is_durable(), is_end, "{state:?}");
        }
    }

    #[test]
    fn preallocation_grows_with_the_file() {
        use std::os::unix::fs::MetadataExt;
        let file = tempfile().unwrap();
        let mut writer = Writer::create(file.try_clone().unwrap()).unwrap();
        let keep = FallocateFlags::FALLOC_FL_KEEP_SIZE;
        if fallocate(tempfile().unwrap(), keep, 0, 4_096).is_err() {
            return skip("the file system does not support fallocate");
        }
        let end = &records()[6];
        while writer.offset < 3 * RESERVE_BYTES {
            let taken = file.metadata().unwrap().blocks() * 512;
            let ahead = taken.saturating_sub(writer.offset);
            assert!(ahead >= RESERVE_BYTES / 2, "{ahead} at {}", writer.offset);
            for _ in 0..50 {
                writer.push(end);
            }
            writer.flush().unwrap();
            assert_eq!(file.metadata().unwrap().len(), writer.offset);
        }
    }

    #[test]
    fn bad_checksum_or_trailing_bytes_are_rejected() {
        let mut good = Vec::new();
        records()[1].encode(&mut good);
        assert!(Record::decode(&good, 0).is_some());
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert_eq!(Record::decode(&bad, 0), None, "byte {at}");
        }
        // Trailing bytes indicate a different version.
        let mut long = Vec::new();
        let payload = [&good[frame::HEADER_BYTES..], &[0]].concat();
        frame::encode(&payload, &mut long);
        assert_eq!(Record::decode(&long, 0), None);
    }

    #[test]
    fn new_checkpoint_discards_old_contents() {
        let file = tempfile().unwrap();
        let mut old = Vec::new();
        records().iter().for_each(|record| record.encode(&mut old));
        file.write_all_at(&old, 0).unwrap();
        let mut writer = Writer::create(file.try_clone().unwrap()).unwrap();
        assert_eq!(Tail::default().poll(&file).unwrap(), []);
        writer.push(&records()[0]);
        writer.flush().unwrap();
        assert_eq!(Tail::default().poll(&file).unwrap(), records()[..1]);
    }

    #[test]
    fn messages_are_truncated_at_char_boundary() {
        let long = "ä".repeat(MESSAGE_BYTES_MAX);
        assert_eq!(truncate_message(&long).len(), MESSAGE_BYTES_MAX);
        assert_eq!(
            truncate_message(&format!("x{long}")).len(),
            MESSAGE_BYTES_MAX - 1
        );
    }
}
