//! The audit log: one line for each requested change, whether accepted or rejected.
//!
//! Lines are JSON. They are written to a rotated file or to the journal, and the most recent ones are kept in memory
//! for the web UI. A dedicated thread writes them, so that a slow disk does not delay requests.
//!
//! Anyone can cause a rejected request, so rejected entries have separate quotas and never evict accepted ones.

mod sink;
#[cfg(test)]
mod tests;

pub use sink::AuditError;

use super::{AccessError, Caller};
use aurora_base::clock::{self, Timestamp};
use aurora_base::secret::hide;
use aurora_base::sync::Mutex;
use serde::{Deserialize, Serialize};
use sink::Sink;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;

/// Numbers of accepted and rejected entries kept in memory for the web UI.
const ACCEPTED_KEPT: usize = 2_000;
const REJECTED_KEPT: usize = 500;

/// Size limit of each field, in bytes.
const FIELD_MAX: usize = 1_024;

/// Capacity of the write queue. When it is full, further changes wait for the disk.
const QUEUE: usize = 4_096;

/// One requested change.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// Time of the response, in UTC and RFC 3339 format.
    pub time: String,
    /// The user on whose behalf the request was made.
    pub user: String,
    /// The user who acted on behalf of `user`, if different.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The user that the caller failed to authenticate as, or to act for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claimed_user: Option<String>,
    /// The client's address.
    pub address: String,
    /// The scheduler that forwarded the request, if it did not come directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    pub method: String,
    /// The affected job, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// The instance of an exec or copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<u32>,
    /// The program of an exec, without its arguments, which may be secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// The path of a copy inside the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Other affected objects, such as instances, hosts or a role.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subject: String,
    /// The response code, such as `OK` or `AUTH_FAILED`.
    pub result: String,
    /// The response message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

impl Entry {
    /// Returns the time of the response, or the epoch if it cannot be parsed.
    pub fn at(&self) -> Timestamp {
        let time: Result<jiff::Timestamp, _> = self.time.parse();
        Timestamp(time.map_or(0, jiff::Timestamp::as_millisecond))
    }

    /// Creates an entry with the current time. `result` is the response code and message.
    pub fn new(caller: &Caller, method: &str, job: Option<String>, result: (&str, &str)) -> Self {
        Self {
            time: jiff::Timestamp::from_millisecond(clock::wall().as_ms())
                .unwrap_or_default()
                .to_string(),
            user: caller.name().to_owned(),
            by: caller.acts_by().map(str::to_owned),
            address: caller.peer().to_string(),
            via: caller.via.as_deref().map(str::to_owned),
            method: method.to_owned(),
            job,
            result: result.0.to_owned(),
            message: hide(result.1).into_owned(),
            ..Self::default()
        }
    }

    /// Creates an entry for a rejected request, with the current time.
    pub fn rejected(caller: &Caller, method: &str, rejection: &AccessError) -> Self {
        Self::new(
            caller,
            method,
            None,
            (rejection.code(), &rejection.to_string()),
        )
    }

    /// Whether the request was, or may have been, executed.
    pub fn is_accepted(&self) -> bool {
        matches!(&*self.result, "OK" | "WARNING" | "UNKNOWN")
    }

    fn truncate(&mut self) {
        // Exhaustive, so that a new field cannot stay unbounded.
        let Self {
            time,
            user,
            by,
            claimed_user,
            address,
            via,
            method,
            job,
            instance: _,
            program,
            path,
            subject,
            result,
            message,
        } = self;
        let optional = [by, claimed_user, via, job, program, path]
            .into_iter()
            .flatten();
        for field in optional.chain([time, user, address, method, subject, result, message]) {
            if field.len() > FIELD_MAX {
                // Keep both ends: padding must not hide the file name at the end of a path.
                let half = (FIELD_MAX - "...".len()) / 2;
                let head = (0..=half).rev().find_map(|end| field.get(..end));
                let tail = (field.len() - half..).find_map(|start| field.get(start..));
                *field = format!(
                    "{}...{}",
                    head.unwrap_or_default(),
                    tail.unwrap_or_default()
                );
            }
        }
    }
}

/// The latest entries, with sequence numbers that order them across both queues.
#[derive(Debug, Default)]
struct RecentEntries {
    accepted: VecDeque<(u64, Arc<Entry>)>,
    rejected: VecDeque<(u64, Arc<Entry>)>,
    sequence: u64,
}

impl RecentEntries {
    /// Truncates the fields of `entry`, stores it and returns it.
    fn push(&mut self, mut entry: Entry) -> Arc<Entry> {
        entry.truncate();
        let (queue, capacity) = if entry.is_accepted() {
            (&mut self.accepted, ACCEPTED_KEPT)
        } else {
            (&mut self.rejected, REJECTED_KEPT)
        };
        if queue.len() == capacity {
            queue.pop_front();
        }
        let entry = Arc::new(entry);
        self.sequence += 1;
        queue.push_back((self.sequence, Arc::clone(&entry)));
        entry
    }
}

/// Destination of the audit log, in addition to memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditTarget {
    /// The systemd journal, through its native socket.
    Journal(PathBuf),
    File(PathBuf),
}

impl AuditTarget {
    /// Path of the system journal's socket.
    pub const JOURNAL: &str = "/run/systemd/journal/socket";
}

#[derive(Debug, Default)]
pub struct AuditLog {
    last: Mutex<RecentEntries>,
    writer: Mutex<Option<Writer>>,
}

#[derive(Debug)]
struct Writer {
    lines: async_channel::Sender<Arc<Entry>>,
    thread: JoinHandle<()>,
}

impl AuditLog {
    /// Opens the log and, if the target is a file, loads its latest entries. Blocks.
    ///
    /// # Errors
    ///
    /// If the target is not writable.
    pub fn open(target: &AuditTarget) -> Result<Self, AuditError> {
        let mut last = RecentEntries::default();
        let mut sink = Sink::open(target, sink::LIMITS, &mut last)?;
        let (lines, queued) = async_channel::bounded::<Arc<Entry>>(QUEUE);
        let write = move || {
            while let Ok(entry) = queued.recv_blocking() {
                sink.write(&entry);
            }
        };
        let name = "audit log".to_owned();
        let thread = std::thread::Builder::new().name(name).spawn(write)?;
        Ok(Self {
            last: Mutex::new(last),
            writer: Mutex::new(Some(Writer { lines, thread })),
        })
    }

    /// Adds an entry.
    pub async fn record(&self, entry: Entry) {
        let entry = self.last.lock().push(entry);
        let lines = self.writer.lock().as_ref().map(|it| it.lines.clone());
        if let Some(lines) = lines {
            // The channel is closed only at shutdown, after the last request.
            lines.send(entry).await.ok();
        }
    }

    /// Returns the latest entries for a job (`role/environment/name`), newest first.
    pub fn of_job(&self, job: &str) -> Vec<Arc<Entry>> {
        let last = self.last.lock();
        let all = last.accepted.iter().chain(&last.rejected);
        let mut found: Vec<_> = all.filter(|it| it.1.job.as_deref() == Some(job)).collect();
        found.sort_by_key(|(sequence, _)| sequence);
        found.iter().rev().map(|it| Arc::clone(&it.1)).collect()
    }

    /// Flushes the queued entries. Blocks.
    pub fn close(&self) {
        if let Some(Writer { lines, thread }) = self.writer.lock().take() {
            lines.close();
            if thread.join().is_err() {
                log::error!("audit log writer failed; the last entries may be lost");
            }
        }
    }
}
