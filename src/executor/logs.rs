//! Copies the output of processes from pipes to files, for those whose files are rotated or shared.
//!
//! It is part of the executor's one poll loop, so [`Logs::pump`] returns after a bounded time. A stream that has held
//! the loop up, as its disk was slow, then rests for as long: half of the time stays free for everything else. A
//! process that writes faster than that waits at its pipe, as it would at a file.
//!
//! The task's user can replace the files by links. So all work on them is done with that user's file permissions.

use super::confined::as_user;
use super::journal;
use super::log_file::{LogFile, LogFileEvent, Rotation};
use super::logger::{Destination, Logger};
use super::paths::CONSOLE;
use crate::supervise::Run;
use aurora_base::clock::{self, Instant};
use aurora_protocol::order::Identity;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The most bytes that are read at once.
const READ_BYTES: usize = 64 << 10;
/// How long one call of [`Logs::pump`] may take.
const PUMP_TIME: Duration = Duration::from_millis(50);
/// A write that takes longer makes its stream rest.
const SLOW_WRITE: Duration = Duration::from_millis(100);
/// The most bytes that are taken from a stream at the end of its process.
const DRAIN_BYTES_MAX: usize = 1 << 20;
/// How long that may take.
const DRAIN_TIME: Duration = Duration::from_secs(2);
/// How many streams the children of ended processes may hold open; beyond that the oldest is closed.
const LINGERING_MAX: usize = 64;
/// The names of the streams.
const NAMES: [&str; 2] = ["stdout", "stderr"];

#[derive(Debug)]
struct Stream {
    run: Run,
    /// Which of [`NAMES`].
    which: usize,
    pipe: File,
    file: Option<LogFile>,
    is_shared: bool,
    /// The process has ended; a child of it holds the pipe.
    is_lingering: bool,
    rests_until: Option<Instant>,
}

/// All streams of a task.
#[derive(Debug)]
pub(super) struct Logs {
    directory: PathBuf,
    user: Identity,
    streams: Vec<Stream>,
    consoles: [LogFile; 2],
    buffer: Vec<u8>,
    /// The stream whose turn it is.
    turn: usize,
}

impl Logs {
    /// The logs of a task, in `directory`, which is made if missing. Those that its processes share are always
    /// rotated, by `shared`: a log that nobody asked for must not grow for ever.
    pub(super) fn new(directory: PathBuf, identity: &Identity, shared: Rotation) -> Self {
        let console = |name: &str| {
            let path = directory.join(CONSOLE).join(name);
            LogFile::new(path, Some(shared))
        };
        let consoles = NAMES.map(console);
        Self {
            directory,
            user: identity.clone(),
            streams: Vec::new(),
            consoles,
            buffer: Vec::new(),
            turn: 0,
        }
    }

    /// Takes over the streams of a run.
    ///
    /// # Errors
    ///
    /// The pipes cannot be used. Files that cannot be used are only noted.
    pub(super) fn add(
        &mut self,
        run: Run,
        process: &str,
        logger: Logger,
        pipes: Vec<OwnedFd>,
    ) -> nix::Result<()> {
        let own = self.directory.join(process).join(run.number.to_string());
        let is_shared = logger.destination != Destination::File;
        let has_file = logger.destination != Destination::Console;
        if has_file {
            make_directory(&own, &self.user);
        }
        if is_shared {
            make_directory(&self.directory.join(CONSOLE), &self.user);
        }
        let rotation = logger.rotates.then(|| logger.rotation());
        for (which, pipe) in pipes.into_iter().enumerate() {
            fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
            let mut file = has_file.then(|| LogFile::new(own.join(NAMES[which]), rotation));
            if let Some(file) = &mut file {
                write(file, &[], &self.user, clock::now());
            }
            self.streams.push(Stream {
                run,
                which,
                pipe: File::from(pipe),
                file,
                is_shared,
                is_lingering: false,
                rests_until: None,
            });
        }
        Ok(())
    }

    /// The pipes to wait for.
    pub(super) fn fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let awake = self.streams.iter().filter(|it| it.rests_until.is_none());
        awake.map(|it| it.pipe.as_fd())
    }

    /// When the next stream has rested.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.streams.iter().filter_map(|it| it.rests_until).min()
    }

    /// Copies what the pipes hold, for a bounded time.
    pub(super) fn pump(&mut self) {
        if self.streams.is_empty() {
            return;
        }
        let begin = clock::now();
        for stream in &mut self.streams {
            stream.rests_until = stream.rests_until.filter(|due| *due > begin);
        }
        let mut idle = 0;
        while idle < self.streams.len() && clock::now().since(begin) < PUMP_TIME {
            self.turn %= self.streams.len();
            let at = self.turn;
            if self.streams[at].rests_until.is_some() {
                idle += 1;
                self.turn += 1;
                continue;
            }
            match self.carry(at) {
                CopyOutcome::Bytes(_) => {
                    idle = 0;
                    self.turn += 1;
                }
                CopyOutcome::Nothing => {
                    idle += 1;
                    self.turn += 1;
                }
                CopyOutcome::End => {
                    self.streams.remove(at);
                }
            }
        }
    }

    /// Copies the last output of a run that has ended.
    pub(super) fn finish_run(&mut self, run: Run) {
        self.drain(|stream| stream.run == run);
        for stream in self.streams.iter_mut().filter(|it| it.run == run) {
            stream.is_lingering = true;
        }
        let lingering = self.streams.iter().filter(|it| it.is_lingering).count();
        for _ in LINGERING_MAX..lingering {
            if let Some(at) = self.streams.iter().position(|it| it.is_lingering) {
                self.streams.remove(at);
            }
        }
    }

    /// Copies the last output of a task that has ended.
    pub(super) fn finish(&mut self) {
        self.drain(|_| true);
        self.streams.clear();
    }

    fn drain(&mut self, is_due: impl Fn(&Stream) -> bool) {
        let late = clock::now() + DRAIN_TIME;
        let mut at = 0;
        while at < self.streams.len() {
            let mut left = DRAIN_BYTES_MAX;
            let is_over = loop {
                if !is_due(&self.streams[at]) || left == 0 || clock::now() >= late {
                    break false;
                }
                match self.carry(at) {
                    CopyOutcome::Bytes(count) => left = left.saturating_sub(count),
                    CopyOutcome::Nothing => break false,
                    CopyOutcome::End => break true,
                }
            };
            if is_over {
                drop(self.streams.remove(at))
            } else {
                at += 1
            }
        }
    }

    /// Reads once, and writes that to the stream's files.
    fn carry(&mut self, at: usize) -> CopyOutcome {
        self.buffer.resize(READ_BYTES, 0);
        let stream = &mut self.streams[at];
        let count = match stream.pipe.read(&mut self.buffer) {
            Ok(0) => return CopyOutcome::End,
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return CopyOutcome::Nothing,
            Err(error) if error.kind() == ErrorKind::Interrupted => return CopyOutcome::Bytes(0),
            Err(_) => return CopyOutcome::End,
        };
        let bytes = &self.buffer[..count];
        let before = clock::now();
        let console = stream.is_shared.then_some(&mut self.consoles[stream.which]);
        for file in stream.file.iter_mut().chain(console) {
            write(file, bytes, &self.user, before);
        }
        let after = clock::now();
        let took = after.since(before);
        if took >= SLOW_WRITE {
            stream.rests_until = Some(after + took);
        }
        CopyOutcome::Bytes(count)
    }
}

enum CopyOutcome {
    Bytes(usize),
    End,
    Nothing,
}

/// Makes a directory. A failure shows again when a file in it is opened.
fn make_directory(path: &Path, user: &Identity) {
    if let Err(error) = as_user(user, || fs::create_dir_all(path)) {
        journal::note(format_args!("cannot make {}: {error}", path.display()));
    }
}

fn write(file: &mut LogFile, bytes: &[u8], user: &Identity, now: Instant) {
    let news = as_user(user, || Ok(file.write(now, bytes)));
    let path = file.path().display();
    match news.unwrap_or_else(|error| Some(LogFileEvent::Stopped(error))) {
        Some(LogFileEvent::Resumed(dropped)) => journal::note(format_args!(
            "{path} is written again; {dropped} bytes are lost"
        )),
        Some(LogFileEvent::Stopped(error)) => journal::note(format_args!(
            "cannot write {path}, the task goes on without it: {error}"
        )),
        None => {}
    }
}
