//! The writer thread, which owns the disk and turns queued jobs into one commit with one sync.
//!
//! It waits on a blocking channel. A timed wait on an async channel would set a timer and wake the reactor thread for
//! every commit.

use crate::timeouts;
use async_channel::Sender;
use aurora_base::clock::{self, Instant};
use aurora_logstore::disk::{CommitStats, Disk, DiskError};
use aurora_logstore::store::{Store, StoreError, Usage};
use aurora_net::rt::trim_heap;
use aurora_paxos::{Record, Run, Ticket, Value};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::JoinHandle;

/// Records to make durable.
#[derive(Debug)]
pub(crate) struct Job {
    /// Reported back when the records are durable.
    pub ticket: Ticket,
    pub records: Vec<Record>,
    /// The approximate size of the records.
    pub bytes: usize,
}

/// A report from the writer thread.
#[derive(Debug)]
pub(crate) enum Done {
    /// The disk has failed. Nothing more will be written.
    Failed(String),
    /// Every job up to this ticket is durable.
    Persisted {
        /// The ticket of the last job in the group.
        ticket: Ticket,
        /// Statistics of the group commit.
        committed: CommitStats,
    },
    /// The current disk usage.
    Used(Usage),
}

/// Capacity of the job queue. The sender stays below it.
pub(crate) const JOBS_MAX: usize = 1024;
/// Maximum number of records in one commit.
const GROUP_RECORDS: usize = 4096;
/// No more jobs are added to a commit of this size. Otherwise a backlog would be in memory three times over, and would
/// not fit in the write-ahead file.
const GROUP_BYTES: usize = 1 << 20;
/// Trimming the heap blocks commits and other threads' allocations, so under load it gets 1/`TRIM_SHARE` of the time.
const TRIM_SHARE: u32 = 200;
/// Maximum size of a merged run. Larger ones would cost more in allocation than they save.
const MERGED_BYTES: usize = 128 << 10;
/// Thresholds of deleted bytes for a compaction: an absolute minimum, and a divisor of the disk usage, since compaction
/// rewrites all remaining data.
const COMPACT_BYTES: u64 = 16 << 20;
const COMPACT_PART: u64 = 3;

/// Spawns the writer thread. It exits after the job sender is dropped and all jobs are complete.
///
/// # Errors
///
/// If the thread cannot be spawned.
pub(crate) fn spawn(
    disk: Disk,
    jobs: Receiver<Job>,
    done: Sender<Done>,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name("log-writer".to_owned())
        .spawn(move || {
            let store = Arc::clone(disk.store());
            let mut background = BackgroundWork::default();
            match write(disk, &jobs, &done, &mut background) {
                Ok(()) => final_checkpoint(store.as_ref()),
                Err(reason) => report(&done, Done::Failed(reason)),
            }
            background.join();
        })
}

fn write(
    mut disk: Disk,
    jobs: &Receiver<Job>,
    done: &Sender<Done>,
    background: &mut BackgroundWork,
) -> Result<(), String> {
    let failed = |error: DiskError| error.to_string();
    background.checkpoint(&disk, done);
    let mut behind_since = None;
    let mut taken = None;
    let mut meter = Meter::new(&disk, done);
    while let Some(job) = match taken.take() {
        Some(job) => Some(job),
        None => next_job(&mut disk, jobs, &mut meter).map_err(failed)?,
    } {
        let Job {
            ticket, records, ..
        } = group(job, jobs);
        let committed = disk.commit(merged(records)).map_err(failed)?;
        report(done, Done::Persisted { ticket, committed });
        let now = clock::now();
        let since = *behind_since.get_or_insert(now);
        if !disk.is_evidence_behind() {
            behind_since = None;
        } else if now.since(since) >= timeouts::ATTEST_WITHIN {
            disk.attest().map_err(failed)?;
            behind_since = None;
        }
        meter.committed(&disk, now);
        while disk.needs_sweep() {
            taken = jobs.try_recv().ok();
            if taken.is_some() {
                break;
            }
            disk.sweep().map_err(failed)?;
        }
        background.checkpoint(&disk, done);
        background.compact(&mut disk, done);
    }
    Ok(())
}

/// Merges the queued jobs into the first one.
fn group(mut group: Job, jobs: &Receiver<Job>) -> Job {
    while group.records.len() < GROUP_RECORDS
        && group.bytes < GROUP_BYTES
        && let Ok(job) = jobs.try_recv()
    {
        group.ticket = job.ticket;
        group.records.extend(job.records);
        group.bytes += job.bytes;
    }
    group
}

/// Checkpoints everything to the database, which is all that older releases read.
fn final_checkpoint(store: &dyn Store) {
    if let Err(error) = store.checkpoint_all() {
        log::warn!(
            "the log is intact, but its latest entries are only in the write-ahead file, which older releases cannot \
             read: {error}"
        );
    }
}

/// Store maintenance that does not block commits. Each kind runs on its own temporary thread.
#[derive(Default)]
struct BackgroundWork {
    checkpointing: Option<JoinHandle<()>>,
    compacting: Option<JoinHandle<()>>,
}

impl BackgroundWork {
    fn checkpoint(&mut self, disk: &Disk, done: &Sender<Done>) {
        if is_idle(self.checkpointing.as_ref()) && disk.store().needs_checkpoint() {
            self.checkpointing = start("log-settle", disk, done, |store| store.checkpoint());
        }
    }

    fn compact(&mut self, disk: &mut Disk, done: &Sender<Done>) {
        if is_idle(self.compacting.as_ref()) && is_compaction_due(disk) {
            self.compacting = start("log-compact", disk, done, |store| store.compact());
        }
    }

    fn join(self) {
        [self.checkpointing, self.compacting]
            .into_iter()
            .flatten()
            .for_each(join);
    }
}

fn is_idle(thread: Option<&JoinHandle<()>>) -> bool {
    thread.is_none_or(JoinHandle::is_finished)
}

/// Runs `work` on a new thread. If spawning fails, a later commit retries.
fn start(
    name: &str,
    disk: &Disk,
    done: &Sender<Done>,
    work: fn(&dyn Store) -> Result<(), StoreError>,
) -> Option<JoinHandle<()>> {
    let (store, done) = (Arc::clone(disk.store()), done.clone());
    let thread = std::thread::Builder::new().name(name.to_owned());
    let work = move || {
        report(
            &done,
            match work(store.as_ref()) {
                Ok(()) => Done::Used(store.usage()),
                Err(error) => Done::Failed(error.to_string()),
            },
        );
    };
    thread.spawn(work).ok()
}

/// Reports disk usage once per interval while commits arrive, and once after the last. Freed heap memory is returned to
/// the system at the same times, but less often under load if that is slow.
struct Meter<'a> {
    done: &'a Sender<Done>,
    reported_at: Instant,
    trim_due: Instant,
    is_behind: bool,
}

impl<'a> Meter<'a> {
    fn new(disk: &Disk, done: &'a Sender<Done>) -> Self {
        let mut meter = Self {
            done,
            reported_at: clock::now(),
            trim_due: Instant::ZERO,
            is_behind: false,
        };
        meter.report(disk);
        meter
    }

    fn committed(&mut self, disk: &Disk, now: Instant) {
        self.is_behind = true;
        if now.since(self.reported_at) >= timeouts::DISK_USAGE_INTERVAL {
            self.reported_at = now;
            if now >= self.trim_due {
                self.report(disk);
            } else {
                report(self.done, Done::Used(disk.store().usage()));
            }
        }
    }

    fn report(&mut self, disk: &Disk) {
        self.is_behind = false;
        report(self.done, Done::Used(disk.store().usage()));
        let began = clock::now();
        trim_heap();
        self.trim_due = began + clock::now().since(began) * TRIM_SHARE;
    }
}

fn is_compaction_due(disk: &mut Disk) -> bool {
    // Querying the store's size takes system calls, which is too costly for every commit.
    if disk.swept_bytes() < COMPACT_BYTES || disk.store().is_disk_full() {
        return false;
    }
    // Compacting during a sweep rewrites data that is about to be deleted, so raise the threshold. It cannot be
    // skipped, since truncations may never stop.
    let parts = if disk.needs_sweep() { 2 } else { 1 };
    let part = disk.store().usage().disk_bytes / COMPACT_PART * parts;
    disk.take_swept_bytes(COMPACT_BYTES.max(part)).is_some()
}

/// Waits for a job, writing deferred evidence and reporting usage while idle. Returns `None` once the sender is
/// dropped.
fn next_job(
    disk: &mut Disk,
    jobs: &Receiver<Job>,
    meter: &mut Meter<'_>,
) -> Result<Option<Job>, DiskError> {
    if disk.is_evidence_behind() {
        match jobs.recv_timeout(timeouts::ATTEST_IDLE) {
            Ok(job) => return Ok(Some(job)),
            Err(RecvTimeoutError::Timeout) => disk.attest()?,
            Err(RecvTimeoutError::Disconnected) => {
                disk.attest()?;
                return Ok(None);
            }
        }
    }
    if meter.is_behind {
        match jobs.recv_timeout(timeouts::DISK_USAGE_INTERVAL) {
            Ok(job) => return Ok(Some(job)),
            Err(RecvTimeoutError::Timeout) => meter.report(disk),
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
        }
    }
    Ok(jobs.recv().ok())
}

/// Merges contiguous runs, so that the store holds fewer and longer ones.
fn merged(records: Vec<Record>) -> Vec<Record> {
    let mut out: Vec<Record> = Vec::with_capacity(records.len());
    let mut growing: Option<OpenRun> = None;
    for record in records {
        let Record::Run(run) = record else {
            out.push(record);
            continue;
        };
        if let Some(grown) = &mut growing
            && grown.can_append(&run)
        {
            grown.add(&run);
            continue;
        }
        out.extend(growing.replace(OpenRun::new(run)).map(OpenRun::finish));
    }
    out.extend(growing.map(OpenRun::finish));
    out
}

/// A run that later runs may extend.
struct OpenRun {
    run: Run,
    bytes: usize,
    values: Vec<Value>,
}

impl OpenRun {
    fn new(run: Run) -> Self {
        Self {
            bytes: run.size_bytes(),
            run,
            values: Vec::new(),
        }
    }

    fn len(&self) -> usize {
        self.values.len().max(self.run.values.len())
    }

    fn can_append(&self, next: &Run) -> bool {
        self.run.ballot == next.ballot
            && self.run.first.plus(self.len() as u64) == next.first
            && self.len() + next.values.len() <= Run::VALUES_MAX
            && self.bytes + next.size_bytes() <= MERGED_BYTES
    }

    fn add(&mut self, next: &Run) {
        if self.values.is_empty() {
            self.values.extend_from_slice(&self.run.values);
        }
        self.values.extend_from_slice(&next.values);
        self.bytes += next.size_bytes();
    }

    fn finish(mut self) -> Record {
        if !self.values.is_empty() {
            self.run.values = self.values.into();
        }
        Record::Run(self.run)
    }
}

fn report(done: &Sender<Done>, event: Done) {
    if done.send_blocking(event).is_err() {
        // The run loop has exited, so there is no recipient.
        log::debug!("dropping a report from the log's writer: the run loop has exited");
    }
}

/// Waits for a thread of the log to exit.
pub(crate) fn join(thread: JoinHandle<()>) {
    if thread.join().is_err() {
        log::error!("a thread of the log panicked");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_is_split_into_commits_with_last_ticket() {
        let (sender, jobs) = std::sync::mpsc::sync_channel(10);
        for number in 1..=10 {
            let job = Job {
                ticket: Ticket(number),
                records: vec![Record::NeedsIncarnation],
                bytes: GROUP_BYTES / 4,
            };
            sender.send(job).unwrap();
        }
        let groups = jobs.try_iter().map(|first| group(first, &jobs));
        let groups: Vec<_> = groups.map(|it| (it.ticket.0, it.records.len())).collect();
        assert_eq!(groups, [(4, 4), (8, 4), (10, 2)]);
    }
}
