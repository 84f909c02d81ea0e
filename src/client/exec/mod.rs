//! Client side of `task exec` and `task cp`: input, output, signals and exit status.
//!
//! Every request carries its stream offsets and can be retried, so a command survives a failover or a broken
//! connection. Output, input, signals and the keepalive each have a thread, so that a blocked output reader delays none
//! of the others.

mod connection;
mod signals;
mod target;

use super::exit::{CommandError, Exit, Outcome};
pub(crate) use super::names::InstanceName;
use super::session::Session;
use super::tty::{self, RawMode};
use crate::timeouts;
use aurora_base::rng::Rng;
use aurora_base::sync::Mutex;
use aurora_protocol::task_calls::{
    CommandCall, CommandOutput, Output, TaskCall, TaskResponse, Terminal, WAIT_MS_MAX, Work,
};
use connection::{Connection, progress_of};
use std::io::Read;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;
pub(crate) use target::{Selection, TargetTask};

const STDERR_BYTES_MAX: usize = 8 << 10;

/// An event of a running command.
pub(crate) enum Event {
    Output(CommandOutput),
    /// The exit status, delivered after all output.
    Exit(i32),
    /// The outcome is unknown for the given reason.
    Failed(String),
    /// The client received a terminating signal.
    Interrupted(i32),
}

/// State shared by all threads.
struct Shared {
    uri: String,
    settings: super::context::Settings,
    /// No-op step that serves as the template for all others.
    step: CommandCall,
    events: SyncSender<Event>,
    /// Whether requests are currently succeeding.
    is_connected: AtomicBool,
    /// Whether the command needs no further requests.
    is_over: AtomicBool,
    /// The signal that is terminating the client, or zero.
    interrupt: AtomicI32,
    raw_mode: Mutex<Option<RawMode>>,
    closed: Once,
}

impl Shared {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Restores the terminal, and terminates the command unless it has exited.
    fn close(self: &Arc<Self>) {
        self.closed.call_once(|| {
            drop(self.raw_mode.lock().take());
            if !self.is_over.swap(true, Ordering::Relaxed) {
                Connection::new(self).close();
            }
        });
    }
}

/// A command in a task. Dropping it terminates the command.
pub(crate) struct RemoteCommand {
    shared: Arc<Shared>,
    events: Receiver<Event>,
    /// Instance name for error messages.
    instance_name: String,
}

impl RemoteCommand {
    /// Starts a command. Takes over signal handling for the process, so no other thread may be running yet.
    ///
    /// # Errors
    ///
    /// Fails if the command cannot be started.
    pub(crate) fn start(
        session: &mut Session<'_, '_>,
        target: &TargetTask,
        work: Work,
        terminal: Option<Terminal>,
        input: impl Read + AsFd + Send + 'static,
    ) -> Outcome<Self> {
        let cluster = &target.key.cluster;
        let (uri, settings) = session.address(cluster)?;
        let (sender, events) = sync_channel(8);
        let shared = Arc::new(Shared {
            uri,
            settings,
            step: new_command(&target.id),
            events: sender,
            is_connected: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            interrupt: AtomicI32::new(0),
            raw_mode: Mutex::new(None),
            closed: Once::new(),
        });
        let held = tty::block_signals();
        let held = held.map_err(|error| CommandError::new(Exit::Failure, error.to_string()))?;
        let forwards = matches!(work, Work::Run(_));
        signals::start(&shared, held, forwards, terminal.clone());
        let has_terminal = terminal.is_some();
        let first = TaskCall::Command(CommandCall {
            work,
            terminal,
            ..shared.step.clone()
        });
        let instance_name = target.to_string();
        progress_of(call_when_reachable(
            session,
            cluster,
            &first,
            timeouts::EXEC_START,
        )?)
        .map_err(|reason| failed(&instance_name, &reason))?;
        shared.is_connected.store(true, Ordering::Relaxed);
        // ORDER: after the start, so that its errors are printed on a normal terminal.
        *shared.raw_mode.lock() = has_terminal.then(RawMode::enable);
        let [keepalive, sender, receiver] = [(); 3].map(|()| Connection::new(&shared));
        thread::spawn(move || keepalive.keep_alive());
        thread::spawn(move || sender.send_input(input));
        thread::spawn(move || receiver.receive_output());
        Ok(Self {
            shared,
            events,
            instance_name,
        })
    }

    /// Waits for the next event. Only [`Event::Output`] is followed by another one.
    pub(crate) fn next_event(&self) -> Event {
        match self.shared.interrupt.load(Ordering::Relaxed) {
            0 => self.events.recv().expect("`shared` holds a sender"),
            signal => Event::Interrupted(signal),
        }
    }

    /// Returns the error for [`Event::Failed`].
    pub(crate) fn failure(&self, reason: &str) -> CommandError {
        failed(&self.instance_name, reason)
    }
}

impl Drop for RemoteCommand {
    fn drop(&mut self) {
        self.shared.close();
    }
}

/// Runs a command without input, and returns its stdout. Its stderr is the error if it fails. Unlike
/// [`RemoteCommand`], this leaves signals alone.
pub(crate) fn capture(
    session: &mut Session<'_, '_>,
    cluster: &str,
    task: &str,
    words: &[&str],
) -> Outcome<Vec<u8>> {
    let mut step = CommandCall {
        work: Work::Run(words.iter().map(|it| (*it).to_owned()).collect()),
        output_from: Some(0),
        wait_ms: WAIT_MS_MAX,
        ..new_command(task)
    };
    let (mut stdout, mut stderr, mut offset) = (Vec::new(), Vec::new(), 0);
    loop {
        let response = call_when_reachable(
            session,
            cluster,
            &TaskCall::Command(step.clone()),
            timeouts::EXEC_FAILOVER,
        )?;
        let progress =
            progress_of(response).map_err(|reason| failed("its temporary task", &reason))?;
        for CommandOutput { output, bytes } in progress.output {
            offset += bytes.len() as u64;
            match output {
                Output::Stdout => stdout.extend(bytes),
                Output::Stderr => stderr.extend(bytes),
            }
        }
        stderr.drain(..stderr.len().saturating_sub(STDERR_BYTES_MAX));
        (step.work, step.output_from) = (Work::Continue, Some(offset));
        let Some(status) = progress.exit else {
            continue;
        };
        let text = String::from_utf8_lossy(&stderr).trim_end().to_owned();
        return match (status, text.is_empty()) {
            (0, true) => Ok(stdout),
            (0, false) => {
                session.ctx.print_error_block(&text);
                Ok(stdout)
            }
            (_, true) => Err(CommandError::failure(format!(
                "The command was ended with status {status}."
            ))),
            (_, false) => Err(CommandError::failure(text)),
        };
    }
}

/// Returns an empty call with a new command ID.
fn new_command(task: &str) -> CommandCall {
    CommandCall {
        task: task.to_owned(),
        command: Rng::from_os().uuid(),
        work: Work::Continue,
        terminal: None,
        input: None,
        output_from: None,
        signal: None,
        wait_ms: 0,
    }
}

/// Sends a call. The agent recognizes a retry by the command's ID.
fn call_when_reachable(
    session: &mut Session<'_, '_>,
    cluster: &str,
    call: &TaskCall,
    timeout: Duration,
) -> Outcome<TaskResponse> {
    let time = session.ctx.time();
    let deadline = time.now() + timeout;
    loop {
        match session.call_tasks(cluster, call)? {
            TaskResponse::Unreachable(_) if time.now() < deadline => {
                time.sleep(timeouts::EXEC_RETRY_INTERVAL)
            }
            response => return Ok(response),
        }
    }
}

fn failed(instance_name: &str, reason: &str) -> CommandError {
    CommandError::api(format!(
        "Failed to run the command in {instance_name}: {reason}"
    ))
}

/// Returns the exit status of a process killed by `signal`.
pub(crate) fn signal_status(signal: i32) -> Exit {
    Exit::Child(u8::try_from(128 + signal).unwrap_or(u8::MAX))
}
