//! Copies the output of processes from pipes to log files, and records when it was written.
//!
//! Every process that logs gets two pipes, regardless of its logger: reopening a pipe by name appends, whereas
//! reopening a file truncates it. An edge-triggered epoll reports pipes in the order in which they became readable,
//! which is the order of the timestamps. Writes to both pipes between two reads cannot be ordered more precisely.
//!
//! This is part of the executor's single poll loop, so [`Logs::pump`] returns after a bounded time. After a slow write
//! it pauses for the same duration, which leaves half of the time for health checks. A faster process blocks on its
//! pipe.
//!
//! The task's user can replace the files with links, so all file access uses that user's credentials.

mod clock;
mod file;
mod log;
mod store;
#[cfg(test)]
mod tests;

use super::confined::as_user;
use super::definition::Definition;
use super::journal;
use super::os::{MappedBuffer, Output, reopenable_pipe};
use crate::supervise::Run;
use crate::timeouts;
use aurora_base::clock::{Instant, both, now};
use aurora_protocol::order::{Identity, Order};
use clock::OutputClock;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::stat::{Mode, umask};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, PipeReader, PipeWriter, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use store::{LogStore, Source};

/// Size of the copy buffer, equal to the default pipe capacity.
const BUFFER_BYTES: usize = 64 << 10;
/// This much of the buffer may stay resident.
const RESIDENT_BYTES: usize = 4 << 10;
/// Reads per stream when its process exits: enough for the largest pipe, yet finite if a child keeps writing.
const DRAIN_READS_MAX: usize = 32;
/// Maximum number of streams that children of exited processes may hold open.
const LINGERING_MAX: usize = 512;

#[derive(Debug)]
struct Stream {
    source: Source,
    pipe: PipeReader,
    /// Whether the process has exited while one of its children still holds the pipe.
    is_lingering: bool,
}

/// All streams of a task.
#[derive(Debug)]
pub(super) struct Logs {
    user: Identity,
    store: LogStore,
    clock: OutputClock,
    epoll: Epoll,
    /// Keyed by an ID that increases with each new stream.
    streams: BTreeMap<u64, Stream>,
    next_id: u64,
    /// Whether [`LINGERING_MAX`] has been exceeded, which is logged only once.
    has_closed_excess: bool,
    /// The streams with unread output, earliest first.
    ready: VecDeque<u64>,
    buffer: MappedBuffer,
    release_at: Option<Instant>,
    paused_until: Option<Instant>,
}

impl Logs {
    /// Prepares the logs of a task in `directory`, which is created on demand.
    pub(super) fn new(directory: &Path, order: &Order, job: &Definition) -> io::Result<Self> {
        let names = job.task.processes.iter().map(|it| it.name.as_str());
        let names: Vec<&str> = names.collect();
        Ok(Self {
            user: order.identity.clone(),
            store: LogStore::new(
                directory,
                &names,
                &job.loggers,
                crate::logger::disk_mb(order),
            ),
            clock: OutputClock::new(both()),
            epoll: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?,
            streams: BTreeMap::new(),
            next_id: 0,
            has_closed_excess: false,
            ready: VecDeque::new(),
            buffer: MappedBuffer::new(BUFFER_BYTES)?,
            release_at: None,
            paused_until: None,
        })
    }

    /// Also writes console output to the executor's stdout and stderr, which Mesos collects.
    pub(super) fn echo_console(&mut self) {
        self.store.echoes_console = true;
    }

    /// Creates the streams and files of a run that is about to start.
    ///
    /// # Errors
    ///
    /// The pipes cannot be created. Unusable files are only reported in the executor's log.
    pub(super) fn open(&mut self, run: Run) -> io::Result<Output> {
        if !self.store.keeps_output(run.process) {
            return Ok(Output::Nothing);
        }
        Ok(Output::Streams {
            stdout: self.open_stream(Source { run, stream: 0 })?,
            stderr: self.open_stream(Source { run, stream: 1 })?,
        })
    }

    fn open_stream(&mut self, source: Source) -> io::Result<PipeWriter> {
        let (pipe, writer) = reopenable_pipe()?;
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let id = self.next_id;
        self.next_id += 1;
        let interest = EpollFlags::EPOLLIN | EpollFlags::EPOLLET;
        self.epoll.add(&pipe, EpollEvent::new(interest, id))?;
        let stream = Stream {
            source,
            pipe,
            is_lingering: false,
        };
        self.streams.insert(id, stream);
        self.write(id, source, 0);
        Ok(writer)
    }

    /// The descriptor that becomes readable when there is output.
    pub(super) fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.paused_until.is_none().then(|| self.epoll.0.as_fd())
    }

    /// When to call [`Self::pump`] even without new output.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let backlog = (!self.ready.is_empty()).then_some(Instant::ZERO);
        self.paused_until.or(backlog).or(self.release_at)
    }

    /// Copies pending output from the pipes, for a bounded time.
    pub(super) fn pump(&mut self) {
        let start = now();
        self.paused_until.take_if(|until| *until <= start);
        if self.release_at.take_if(|due| *due <= start).is_some() {
            self.buffer.release();
        }
        self.collect_ready();
        while self.paused_until.is_none()
            && now().since(start) < timeouts::LOG_PUMP
            && self.copy_next()
        {}
    }

    /// Copies the remaining output of a run whose process has exited.
    pub(super) fn finish_run(&mut self, run: Run) {
        self.drain(|stream| stream.source.run == run);
        for stream in self.streams.values_mut() {
            stream.is_lingering |= stream.source.run == run;
        }
        while let Some(id) = self.excess_stream() {
            if !std::mem::replace(&mut self.has_closed_excess, true) {
                journal::note(format_args!(
                    "more than {LINGERING_MAX} streams are held by children of exited processes; closing the oldest"
                ));
            }
            self.close(id);
        }
    }

    /// If too many streams linger, returns the oldest one of the process that has the most. The oldest of all may
    /// belong to a server that has daemonized, which would die of SIGPIPE.
    fn excess_stream(&self) -> Option<u64> {
        let mut by_process = BTreeMap::<_, Vec<u64>>::new();
        for (id, stream) in self.streams.iter().filter(|(_, it)| it.is_lingering) {
            let process = stream.source.run.process;
            by_process.entry(process).or_default().push(*id);
        }
        let total: usize = by_process.values().map(Vec::len).sum();
        let most = by_process.into_values().max_by_key(Vec::len)?;
        (total > LINGERING_MAX).then(|| most[0])
    }

    /// Copies the remaining output of a terminated task.
    pub(super) fn finish(&mut self) {
        self.drain(|_| true);
        self.streams.clear();
        self.ready.clear();
    }

    /// Drains the pipes selected by `is_due`. The others are read in turn too, to preserve the order.
    fn drain(&mut self, is_due: impl Fn(&Stream) -> bool) {
        self.collect_ready();
        for _ in 0..DRAIN_READS_MAX {
            let mut ready = self.ready.iter().filter_map(|id| self.streams.get(id));
            if !ready.any(&is_due) {
                return;
            }
            for _ in 0..self.ready.len() {
                self.copy_next();
            }
        }
    }

    fn collect_ready(&mut self) {
        let mut events = [EpollEvent::empty(); 16];
        loop {
            let count = self.epoll.wait(&mut events, EpollTimeout::ZERO);
            let known = self.ready.len();
            for event in &events[..count.unwrap_or(0)] {
                if !self.ready.contains(&event.data()) {
                    self.ready.push_back(event.data());
                }
            }
            if count != Ok(events.len()) || self.ready.len() == known {
                return;
            }
        }
    }

    /// Copies one buffer from the stream that has waited longest. Returns false if none is ready.
    fn copy_next(&mut self) -> bool {
        let Some(id) = self.ready.pop_front() else {
            return false;
        };
        let Some(stream) = self.streams.get_mut(&id) else {
            return true;
        };
        let source = stream.source;
        let (count, is_closed) = read_available(&mut stream.pipe, self.buffer.bytes());
        // ORDER: before the slow write, while epoll still discards events for the output just read.
        self.collect_ready();
        if count > 0 {
            self.write(id, source, count);
        }
        if is_closed {
            self.close(id);
        } else if count == BUFFER_BYTES && !self.ready.contains(&id) {
            self.ready.push_back(id);
        }
        true
    }

    /// Writes the first `count` bytes of the buffer.
    fn write(&mut self, id: u64, source: Source, count: usize) {
        let time = self.clock.tick(id, both());
        let bytes = &self.buffer.bytes()[..count];
        let written = as_process(&self.user, || self.store.write(source, bytes, time));
        if let Err(error) = written {
            journal::note(format_args!("dropped {count} bytes of output: {error}"));
        }
        let end = now();
        let took = end.since(time.now);
        if took >= timeouts::SLOW_LOG_WRITE {
            self.paused_until = Some(end + took);
        }
        if count > RESIDENT_BYTES {
            self.release_at = Some(end + timeouts::LOG_BUFFER_RELEASE_DELAY);
        }
    }

    fn close(&mut self, id: u64) {
        let Some(stream) = self.streams.remove(&id) else {
            return;
        };
        if let Err(error) = as_process(&self.user, || self.store.close(stream.source)) {
            journal::note(format_args!("cannot close a log: {error}"));
        }
    }
}

/// Runs `work` with the credentials and the umask of the task's processes.
fn as_process(user: &Identity, work: impl FnOnce()) -> io::Result<()> {
    as_user(user, || {
        let own = umask(Mode::from_bits_truncate(0o022));
        work();
        umask(own);
        Ok(())
    })
}

/// Reads until the pipe is empty or the buffer is full. Returns the count, and whether all writers have closed.
fn read_available(pipe: &mut PipeReader, buffer: &mut [u8]) -> (usize, bool) {
    let mut count = 0;
    while count < buffer.len() {
        match pipe.read(&mut buffer[count..]) {
            Ok(0) => return (count, true),
            Ok(read) => count += read,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return (count, error.kind() != ErrorKind::WouldBlock),
        }
    }
    (count, false)
}
