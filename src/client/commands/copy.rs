//! `aurora task cp`: copies files to and from tasks, as a tar stream. The rules are in `aurora_archive`.

use crate::args::{CopyLocation, TaskCp};
use crate::context::Context;
use crate::exec::{Event, InstanceName, RemoteCommand, Selection, TargetTask, signal_status};
use crate::exit::{CommandError, Exit, Outcome};
use crate::session::Session;
use crate::transport::tunnel::socket_pair;
use crate::wait::progress::Progress;
use aurora_archive::{Devices, FileAccess, contents_header, pack, source_name, unpack};
use aurora_protocol::task_calls::{CommandOutput, Output, STEP_BYTES_MAX, Work};
use nix::sys::signal::Signal;
use std::fs::{self, File};
use std::io::{self, Cursor, ErrorKind, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::thread;

/// Path that denotes a tar archive on stdin or stdout.
const STREAM: &str = "-";
/// Maximum number of bytes of messages kept from either side.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// A path in a task.
type Remote = (InstanceName, String);

/// Copies a file or directory.
pub(crate) fn copy(session: &mut Session<'_, '_>, args: &TaskCp) -> Outcome {
    let usage = |text| Err(CommandError::usage(format!("aurora task cp: {text}")));
    let selection = match (&args.task, args.previous) {
        (None, false) => Selection::Latest,
        (None, true) => Selection::Previous,
        (Some(id), false) => Selection::Id(id),
        (Some(_), true) => return usage("--previous and --task are mutually exclusive"),
    };
    // If the other side is a full key, a colon is part of a local file name.
    let sides = [&args.source, &args.target];
    let has_key = sides.iter().any(|it| matches!(it, CopyLocation::Task(..)));
    match sides.map(|side| locate(side, has_key)) {
        [Side::Remote((name, path)), Side::Local(target)] => {
            if target == Path::new(STREAM) && session.ctx.json {
                return usage("--json cannot share stdout with the archive");
            }
            let task = name.find(session, selection)?;
            download(session, &task, &path, target)
        }
        [Side::Local(_), Side::Remote(_)] if selection != Selection::Latest => {
            usage("--previous and --task apply only to copies from a task")
        }
        [Side::Local(source), Side::Remote(target)] => upload(session, source, target),
        [Side::Local(_), Side::Local(_)] => {
            usage("neither path is in a task; write CLUSTER/ROLE/ENV/NAME/INSTANCE:PATH")
        }
        [Side::Remote(_), Side::Remote(_)] => usage(
            "both paths are in tasks; copy via this host, and prefix a local name that contains a colon with ./",
        ),
    }
}

enum Side<'a> {
    Local(&'a Path),
    Remote(Remote),
}

fn locate(location: &CopyLocation, has_key: bool) -> Side<'_> {
    let short =
        |path: &Path| InstanceName::with_path(path.to_str()?).filter(|(_, it)| !it.is_empty());
    match location {
        CopyLocation::Task(task, path) => Side::Remote((task.clone(), path.clone())),
        CopyLocation::Local(path) if has_key => Side::Local(path),
        CopyLocation::Local(path) => short(path).map_or(Side::Local(path), Side::Remote),
    }
}

fn failed(what: &str, reason: impl std::fmt::Display) -> CommandError {
    CommandError::failure(format!("Cannot copy {what}: {reason}"))
}

/// The remote side of a copy. Reading it yields its stdout.
struct Transfer<'t, 'w> {
    command: RemoteCommand,
    ctx: &'t mut Context<'w>,
    progress: Progress,
    received_bytes: u64,
    pending: Cursor<Vec<u8>>,
    stderr: Vec<u8>,
    /// The last event, once it has arrived.
    end: Option<Event>,
}

impl<'t, 'w> Transfer<'t, 'w> {
    fn new(command: RemoteCommand, ctx: &'t mut Context<'w>) -> Self {
        Self {
            command,
            progress: Progress::new(ctx, false),
            ctx,
            received_bytes: 0,
            pending: Cursor::default(),
            stderr: Vec::new(),
            end: None,
        }
    }

    /// Waits for completion, discarding further output.
    fn drain(&mut self) {
        // Reading never fails.
        io::copy(self, &mut io::sink()).unwrap_or_default();
    }

    /// Writes the archive to stdout. Returns false if that fails.
    fn print(&mut self) -> bool {
        let mut buffer = vec![0; STEP_BYTES_MAX];
        while let Ok(count @ 1..) = self.read(&mut buffer) {
            if !self.ctx.write(&buffer[..count]) {
                return false;
            }
        }
        true
    }

    /// Prints the remote side's warnings and returns its outcome, which is success if it has not exited.
    fn finish(self, what: &str) -> Outcome {
        drop(self.progress);
        let stderr = String::from_utf8_lossy(&self.stderr);
        let mut lines: Vec<&str> = stderr.lines().collect();
        let outcome = match self.end {
            Some(Event::Interrupted(signal)) => return Ok(signal_status(signal)),
            Some(Event::Failed(reason)) => Err(self.command.failure(&reason)),
            Some(Event::Exit(1..)) => {
                let aborted = "the copy was interrupted in the task, which may have terminated";
                Err(failed(what, lines.pop().unwrap_or(aborted)))
            }
            _ => Ok(Exit::Ok),
        };
        for line in lines {
            self.ctx.warn(line);
        }
        outcome
    }
}

impl Read for Transfer<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.pending.read(buffer)?;
            if count > 0 || buffer.is_empty() || self.end.is_some() {
                return Ok(count);
            }
            match self.command.next_event() {
                Event::Output(CommandOutput {
                    output: Output::Stdout,
                    bytes,
                }) => {
                    self.received_bytes += bytes.len() as u64;
                    let text = format!("{} MB", self.received_bytes >> 20);
                    self.progress.show(self.ctx, &text);
                    self.pending = Cursor::new(bytes);
                }
                Event::Output(CommandOutput { bytes, .. }) => {
                    self.stderr.extend(bytes);
                    // The last line is the reason for a failure.
                    let excess = self.stderr.len().saturating_sub(MESSAGE_BYTES_MAX);
                    self.stderr.drain(..excess);
                }
                end => self.end = Some(end),
            }
        }
    }
}

fn download(
    session: &mut Session<'_, '_>,
    task: &TargetTask,
    path: &str,
    target: &Path,
) -> Outcome {
    let what = &format!("{task}:{path}");
    let access = FileAccess::new(Devices::All).map_err(|error| failed(what, error))?;
    let (no_input, _) = io::pipe().map_err(|error| failed(what, error))?;
    if !task.is_active {
        let note = format!("Copying from task {}, which has terminated", task.id);
        session.ctx.info(&note);
    }
    let command = RemoteCommand::start(session, task, Work::Pack(path.to_owned()), None, no_input)?;
    let mut transfer = Transfer::new(command, session.ctx);
    if target == Path::new(STREAM) {
        if !transfer.print() {
            return Ok(signal_status(Signal::SIGPIPE as i32));
        }
        return transfer.finish(what);
    }
    let unpacked = unpack(&access, &mut transfer, Some(Path::new(path)), target);
    if unpacked.is_ok() {
        transfer.drain();
    }
    // A failure in the task is the cause of a truncated archive.
    match (transfer.finish(what)?, unpacked) {
        (Exit::Ok, Err(error)) if error.kind() == ErrorKind::BrokenPipe => {
            Ok(signal_status(Signal::SIGPIPE as i32))
        }
        (Exit::Ok, Err(error)) => Err(failed(what, error)),
        (exit, _) => Ok(exit),
    }
}

/// The source of an upload.
enum Source {
    /// A tar archive on stdin.
    Archive,
    Path(PathBuf),
    /// The spooled contents and name of a pipe or device. A tar header needs the size in advance.
    Spooled(File, PathBuf),
}

impl Source {
    fn open(path: &Path) -> io::Result<Self> {
        if path == Path::new(STREAM) {
            return Ok(Self::Archive);
        }
        let metadata = fs::metadata(path)?;
        if metadata.is_file() || metadata.is_dir() {
            return Ok(Self::Path(path.to_owned()));
        }
        let mut spool = tempfile::tempfile()?;
        io::copy(&mut File::open(path)?, &mut spool)?;
        // On macOS, a file that is opened through /dev/fd shares its position.
        spool.rewind()?;
        spool.set_permissions(metadata.permissions())?;
        Ok(Self::Spooled(spool, path.to_owned()))
    }

    fn write(self, mut out: &UnixStream, warn: &mut dyn FnMut(String)) -> io::Result<()> {
        let (path, named) = match &self {
            Self::Archive => {
                out.write_all(&contents_header())?;
                return io::copy(&mut io::stdin(), &mut out).map(drop);
            }
            Self::Path(path) => (path.clone(), path),
            Self::Spooled(file, named) => (format!("/dev/fd/{}", file.as_raw_fd()).into(), named),
        };
        let access = FileAccess::new(Devices::All)?;
        pack(&access, &path, source_name(named), out, warn)
    }
}

fn upload(session: &mut Session<'_, '_>, source: &Path, (name, mut path): Remote) -> Outcome {
    let is_archive = source == Path::new(STREAM);
    let what = &if is_archive {
        "the uncompressed tar archive on stdin".to_owned()
    } else {
        source.display().to_string()
    };
    let task = name.find(session, Selection::Active)?;
    let source = Source::open(source).map_err(|error| failed(what, error))?;
    if is_archive && !path.ends_with('/') {
        path.push('/');
    }
    let (input, archive) = socket_pair().map_err(|error| failed(what, error))?;
    let command = RemoteCommand::start(session, &task, Work::Unpack(path), None, input)?;
    let (sender, packed) = sync_channel(1);
    thread::spawn(move || {
        let (mut warnings, mut bytes) = (Vec::new(), 0);
        let result = source.write(&archive, &mut |warning| {
            bytes += warning.len();
            warnings.extend((bytes < MESSAGE_BYTES_MAX).then_some(warning));
        });
        // ORDER: before the socket is closed, so that the cause is known when the task reports a truncated archive.
        sender.send((result, warnings)).unwrap_or_default();
    });
    let mut transfer = Transfer::new(command, session.ctx);
    transfer.drain();
    let outcome = transfer.finish(what);
    // Otherwise the thread may be blocked on its source.
    let has_finished = outcome == Ok(Exit::Ok) && !is_archive;
    let packed = if has_finished {
        packed.recv().ok()
    } else {
        packed.try_recv().ok()
    };
    let (result, warnings) = packed.unwrap_or((Ok(()), Vec::new()));
    for warning in warnings {
        session.ctx.warn(&warning);
    }
    let closed = [ErrorKind::BrokenPipe, ErrorKind::ConnectionReset];
    match result {
        Err(error) if !closed.contains(&error.kind()) => Err(failed(what, error)),
        _ => outcome,
    }
}
