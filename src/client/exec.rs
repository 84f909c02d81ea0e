//! Commands beside the processes of a task: their input, output, signals, terminal and exit status, over calls that
//! may each be lost and repeated.
//!
//! One thread asks for output, the other one brings input. Both say how far they have come, so the command goes on
//! through a new leader or a broken connection as if nothing had happened.

use super::context::Settings;
use super::exit::{CommandError, Exit};
use super::http::HttpTransport;
use super::key::TaskInstance;
use super::scheduler::Transport;
use super::session::Session;
use super::tty;
use aurora_base::clock;
use aurora_base::rng::Rng;
use aurora_protocol::task_calls::{
    CommandCall, CommandOutput, CommandProgress, Input, Output, STEP_BYTES_MAX, TaskCall,
    TaskResponse, Terminal, Work,
};
use aurora_thrift::api::{ACTIVE_STATES, ScheduledTask};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a call waits for output.
const WAIT_MS: u32 = 5_000;
/// How much input is read at once.
const INPUT_BYTES: usize = STEP_BYTES_MAX;
/// The pause before a call is repeated.
const TRY_AGAIN: Duration = Duration::from_millis(250);
/// After so long without an answer the command is given up; its agent ends it then.
const LOST_MAX: Duration = Duration::from_secs(60);
/// What Ctrl-C is on a terminal that sends everything.
const INTERRUPT: u8 = 3;

/// A command to run beside the processes of a task.
pub(crate) struct ExecCommand<'a> {
    /// Where.
    pub place: &'a TaskInstance,
    /// What.
    pub work: Work,
    /// The terminal to give it, if any.
    pub terminal: Option<Terminal>,
}

/// Where a command's input comes from.
pub(crate) trait Source: Read + AsFd + Send + 'static {}

impl<T: Read + AsFd + Send + 'static> Source for T {}

/// What both threads know.
#[derive(Debug, Default)]
struct Shared {
    /// Nobody answers at present.
    is_lost: AtomicBool,
    /// The user does not want to wait any more.
    is_given_up: AtomicBool,
    /// The command has ended.
    is_over: AtomicBool,
}

impl ExecCommand<'_> {
    /// Runs the command to its end and returns its exit status. `take` gets its output, and returns false if nobody
    /// wants more.
    ///
    /// # Errors
    ///
    /// It cannot be started, or its end is not known.
    pub(crate) fn run(
        self,
        session: &mut Session<'_, '_>,
        input: impl Source,
        mut take: impl FnMut(&mut Session<'_, '_>, Output, &[u8]) -> bool,
    ) -> Result<i32, CommandError> {
        let key = &self.place.key;
        let task = running_task(session, self.place)?;
        let mut call = CommandCall {
            task,
            command: Rng::from_os().uuid(),
            work: self.work,
            terminal: self.terminal,
            input: None,
            output_from: Some(0),
            signal: None,
            wait_ms: 0,
        };
        // What cannot work is told before the terminal is changed.
        let first = session.ask_tasks(&key.cluster, &TaskCall::Command(call.clone()))?;
        let mut news = news_of(first).map_err(|error| self.place.refused(&error))?;
        call.work = Work::GoOn;
        call.wait_ms = WAIT_MS;
        let (uri, settings) = session.address(&key.cluster)?;
        let shared = Arc::new(Shared::default());
        let signals = tty::hold_signals().map_err(|error| failure(&error))?;
        let bringer = StdinForwarder {
            line: ExecConnection::new(&uri, &settings, &shared),
            call: call.clone(),
            input,
            signals,
        };
        let _raw = call.terminal.is_some().then(tty::RawMode::begin);
        std::thread::spawn(move || bringer.run());
        let mut line = ExecConnection::new(&uri, &settings, &shared);
        let mut from = 0;
        loop {
            for CommandOutput { output, bytes } in &news.output {
                if !take(session, *output, bytes) {
                    return Ok(128 + Signal::SIGPIPE as i32);
                }
                from += bytes.len() as u64;
            }
            if let Some(status) = news.exit {
                shared.is_over.store(true, Ordering::Relaxed);
                return Ok(status);
            }
            call.output_from = Some(from);
            news = line
                .ask(&call)
                .map_err(|error| self.place.refused(&error))?;
        }
    }
}

impl TaskInstance {
    fn refused(&self, why: &str) -> CommandError {
        let message = format!("Cannot run it in {}/{}: {why}", self.key, self.instance);
        CommandError::new(Exit::Api, message)
    }
}

fn failure(error: &io::Error) -> CommandError {
    CommandError::new(Exit::Failure, error.to_string())
}

fn running_task(
    session: &mut Session<'_, '_>,
    place: &TaskInstance,
) -> Result<String, CommandError> {
    let instances = BTreeSet::from([place.instance]);
    let tasks = session.tasks(&place.key, ACTIVE_STATES, Some(&instances), Exit::Api)?;
    let id = |task: &ScheduledTask| task.assigned_task.as_ref()?.task_id.clone();
    tasks.iter().find_map(id).ok_or_else(|| {
        let message = format!("Instance {} of {} does not run", place.instance, place.key);
        CommandError::parameter(message)
    })
}

fn news_of(answer: TaskResponse) -> Result<CommandProgress, String> {
    match answer {
        TaskResponse::Command(news) => Ok(news),
        TaskResponse::Away(why) | TaskResponse::Refused(why) => Err(why),
        TaskResponse::Logs(_) | TaskResponse::Observed(_) => {
            Err("the scheduler has answered another question".to_owned())
        }
    }
}

/// One side's way to the scheduler.
struct ExecConnection {
    transport: HttpTransport,
    shared: Arc<Shared>,
}

impl ExecConnection {
    fn new(uri: &str, settings: &Settings, shared: &Arc<Shared>) -> Self {
        Self {
            transport: HttpTransport::new(uri, settings),
            shared: Arc::clone(shared),
        }
    }

    /// Asks until there is an answer.
    fn ask(&mut self, call: &CommandCall) -> Result<CommandProgress, String> {
        let bytes = TaskCall::Command(call.clone()).encode();
        let since = clock::now();
        loop {
            let answer = self.transport.ask_tasks(&bytes);
            let answer = answer.map(|answer| TaskResponse::decode(&answer));
            let why = match answer {
                Ok(Ok(TaskResponse::Away(why))) => why,
                Ok(Ok(answer)) => {
                    self.shared.is_lost.store(false, Ordering::Relaxed);
                    return news_of(answer);
                }
                Ok(Err(unknown)) => return Err(unknown.to_string()),
                Err(error) if error.is_permanent() => return Err(error.to_string()),
                Err(error) => error.to_string(),
            };
            self.shared.is_lost.store(true, Ordering::Relaxed);
            let is_given_up = self.shared.is_given_up.load(Ordering::Relaxed);
            if is_given_up || clock::now().since(since) > LOST_MAX {
                return Err(format!("the connection is lost: {why}"));
            }
            std::thread::sleep(TRY_AGAIN);
        }
    }
}

/// Brings input, signals and the size of the terminal to the command.
struct StdinForwarder<T> {
    line: ExecConnection,
    call: CommandCall,
    input: T,
    signals: SignalFd,
}

impl<T: Source> StdinForwarder<T> {
    /// Runs until all input is there, or the program ends.
    fn run(mut self) {
        self.call.output_from = None;
        let mut buffer = vec![0; INPUT_BYTES];
        let mut offset = 0;
        let mut has_more = true;
        while let Ok((is_readable, is_told)) = self.wait(has_more) {
            if is_told && !self.tell() {
                return;
            }
            if !is_readable {
                continue;
            }
            let count = match self.input.read(&mut buffer) {
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(_) => 0,
            };
            let bytes = &buffer[..count];
            if self.line.shared.is_over.load(Ordering::Relaxed) {
                return;
            }
            if self.line.shared.is_lost.load(Ordering::Relaxed) && bytes.contains(&INTERRUPT) {
                self.line.shared.is_given_up.store(true, Ordering::Relaxed);
            }
            has_more = count > 0;
            if !self.bring(offset, bytes) {
                return;
            }
            offset += count as u64;
        }
    }

    /// Waits for input, if there may be more, or a signal.
    fn wait(&self, has_more: bool) -> Result<(bool, bool), Errno> {
        let mut fds = vec![PollFd::new(self.signals.as_fd(), PollFlags::POLLIN)];
        if has_more {
            fds.push(PollFd::new(self.input.as_fd(), PollFlags::POLLIN));
        }
        loop {
            match poll(&mut fds, PollTimeout::NONE) {
                Ok(_) => break,
                Err(Errno::EINTR) => {}
                Err(error) => return Err(error),
            }
        }
        let is_ready = |fd: &PollFd<'_>| fd.revents().is_some_and(|it| !it.is_empty());
        Ok((fds.get(1).is_some_and(is_ready), is_ready(&fds[0])))
    }

    /// Returns false if nobody takes it any more.
    fn bring(&mut self, offset: u64, bytes: &[u8]) -> bool {
        let end = offset + bytes.len() as u64;
        let mut taken = offset;
        loop {
            let rest = &bytes[usize::try_from(taken - offset).unwrap_or(bytes.len())..];
            self.call.input = Some(Input {
                offset: taken,
                bytes: rest.to_vec(),
                is_last: bytes.is_empty(),
            });
            match self.line.ask(&self.call) {
                Ok(news) => taken = news.input.clamp(taken, end),
                Err(_) => return false,
            }
            if taken >= end {
                self.call.input = None;
                return true;
            }
        }
    }

    /// Passes signals on. Returns false if nobody takes them any more.
    fn tell(&mut self) -> bool {
        while let Ok(Some(info)) = self.signals.read_signal() {
            let number = i32::try_from(info.ssi_signo).unwrap_or(0);
            if number == Signal::SIGWINCH as i32 {
                if let (Some(terminal), Some((rows, columns))) =
                    (&mut self.call.terminal, tty::size())
                {
                    (terminal.rows, terminal.columns) = (rows, columns);
                }
            } else {
                if self.line.shared.is_lost.load(Ordering::Relaxed) {
                    self.line.shared.is_given_up.store(true, Ordering::Relaxed);
                }
                let count = self.call.signal.map_or(0, |(count, _)| count);
                self.call.signal = Some((count + 1, number));
            }
            if self.line.ask(&self.call).is_err() {
                return false;
            }
        }
        true
    }
}
