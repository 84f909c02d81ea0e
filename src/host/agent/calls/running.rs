//! The streams and the state of one `task exec` or `task cp` command.
//!
//! Output is buffered until the client acknowledges it, and the command blocks on its pipe when the buffer is full. So
//! neither a slow client nor a lost connection loses output or grows memory.

use super::process::CommandProcess;
use super::streams::Streams;
use crate::host::CommandLaunch;
use crate::os::Terminal;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_net::rt::{self, Fiber, Notify};
use aurora_protocol::task_calls::{
    self, CommandCall, CommandOutput, CommandProgress, Input, Output, STEP_BYTES_MAX, Work,
};
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use nix::sys::signal::Signal;
use smol::Async;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Buffer limit for output and for input: one step in flight, plus the next.
const BUFFERED_BYTES_MAX: usize = 2 * STEP_BYTES_MAX;
/// Size of a single read.
const READ_BYTES: usize = 64 << 10;

/// The exit status of a command that was closed.
const HUNG_UP: i32 = 128 + Signal::SIGHUP as i32;

/// A command that is running, or whose exit status the client may still request.
pub(super) struct RunningCommand {
    pub(super) process: CommandProcess,
    state: Mutex<State>,
    /// Notified on new output, on free input capacity, and on exit.
    progress: Notify,
    /// Notified on new input and on free output capacity.
    work: Notify,
}

#[derive(Default)]
struct State {
    terminal: Option<Terminal>,
    /// The fibers that own the agent's side of the streams.
    streams: Vec<Fiber<()>>,
    /// Output that the client has not acknowledged.
    output: VecDeque<CommandOutput>,
    output_bytes: usize,
    /// Number of output bytes that the client has acknowledged.
    acknowledged: u64,
    /// Number of open output streams.
    open: usize,
    input: Vec<u8>,
    /// Number of input bytes accepted.
    taken: u64,
    has_all_input: bool,
    /// Sequence number of the last signal.
    signals: u32,
    size: (u16, u16),
    exit: Option<i32>,
    is_terminating: bool,
    is_closed: bool,
    /// When the client last sent a step.
    last_step: Instant,
    has_keepalive: bool,
    /// When the client canceled a step, unless it has reconnected since.
    cancelled: Option<Instant>,
}

/// Records on drop that a step was canceled, unless it is disarmed.
struct CancelGuard<'a>(Option<&'a RunningCommand>);

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some(command) = self.0 {
            command.state.lock().cancelled = Some(clock::now());
        }
    }
}

impl RunningCommand {
    /// Starts a command in a task.
    ///
    /// # Errors
    ///
    /// The command cannot be started.
    pub(super) async fn start(
        launch: CommandLaunch,
        terminal: Option<&task_calls::Terminal>,
    ) -> io::Result<Arc<Self>> {
        let (streams, others) = Streams::open(terminal, &launch.user)?;
        // ORDER: nothing may fail after the start, or the process would go unsupervised.
        let input = Async::new(streams.input)?;
        let outputs = streams.outputs.into_iter();
        let outputs = outputs.map(|(output, file)| Ok((output, Async::new(file)?)));
        let outputs = outputs.collect::<io::Result<Vec<_>>>()?;
        let name = terminal.map(|it| it.name.as_str());
        let (process, exit) = CommandProcess::start(launch, name, others).await?;
        let running = Arc::new(Self {
            process,
            state: Mutex::new(State {
                terminal: streams.terminal,
                size: terminal.map(|it| (it.rows, it.columns)).unwrap_or_default(),
                last_step: clock::now(),
                ..State::default()
            }),
            progress: Notify::default(),
            work: Notify::default(),
        });
        let mut fibers = vec![running.feed(input)];
        fibers.extend(
            outputs
                .into_iter()
                .map(|it| running.read_output(it.0, it.1)),
        );
        running.state.lock().streams = fibers;
        let own = Arc::clone(&running);
        rt::spawn("command exit", async move {
            let termination = own.wait_until(|state| state.is_terminating);
            let status = own.process.wait(exit, termination).await;
            own.state.lock().exit = Some(status);
            own.progress.notify_all();
            own.drain_output().await;
            own.close_streams();
        })
        .detach();
        Ok(running)
    }

    async fn wait_until(&self, is_met: impl Fn(&State) -> bool) {
        loop {
            let progress = self.progress.listen();
            if is_met(&self.state.lock()) {
                return;
            }
            progress.await;
        }
    }

    fn close_streams(&self) {
        let mut state = self.state.lock();
        let streams = (std::mem::take(&mut state.streams), state.terminal.take());
        (state.open, state.has_all_input) = (0, true);
        state.input = Vec::new();
        drop(state);
        drop(streams);
        self.progress.notify_all();
    }

    /// Waits until all output has been read. A child of the command may hold a stream open, so an idle stream counts as
    /// closed.
    async fn drain_output(&self) {
        loop {
            let progress = self.progress.listen();
            let (is_over, has_capacity) = {
                let state = self.state.lock();
                (state.open == 0, state.output_bytes < BUFFERED_BYTES_MAX)
            };
            if is_over {
                return;
            }
            let is_silent = rt::timeout(timeouts::OUTPUT_IDLE, progress).await.is_err();
            if is_silent && has_capacity {
                return;
            }
        }
    }

    /// Buffers an output stream for the client until EOF.
    fn read_output(
        self: &Arc<Self>,
        output: Output,
        mut stream: impl AsyncRead + Send + Unpin + 'static,
    ) -> Fiber<()> {
        let own = Arc::clone(self);
        own.state.lock().open += 1;
        rt::spawn("command output", async move {
            let mut buffer = vec![0; READ_BYTES];
            loop {
                own.wait_for_capacity().await;
                // Reading a pty fails once no process has it open.
                let count = stream.read(&mut buffer).await.unwrap_or(0);
                let mut state = own.state.lock();
                if count == 0 || state.open == 0 {
                    state.open = state.open.saturating_sub(1);
                } else {
                    state.output_bytes += count;
                    let bytes = buffer[..count].to_vec();
                    state.output.push_back(CommandOutput { output, bytes });
                }
                drop(state);
                own.progress.notify_all();
                if count == 0 {
                    return;
                }
            }
        })
    }

    async fn wait_for_capacity(&self) {
        loop {
            let work = self.work.listen();
            if self.state.lock().output_bytes < BUFFERED_BYTES_MAX {
                return;
            }
            work.await;
        }
    }

    /// Writes the client's input to the command until EOF.
    fn feed(self: &Arc<Self>, mut stream: impl AsyncWrite + Send + Unpin + 'static) -> Fiber<()> {
        let own = Arc::clone(self);
        rt::spawn("command input", async move {
            loop {
                let work = own.work.listen();
                let (bytes, is_last) = {
                    let mut state = own.state.lock();
                    (std::mem::take(&mut state.input), state.has_all_input)
                };
                if bytes.is_empty() {
                    if is_last {
                        return;
                    }
                    work.await;
                    continue;
                }
                own.progress.notify_all();
                if stream.write_all(&bytes).await.is_err() {
                    // The command has closed its stdin: discard further input, as a shell pipeline would.
                    own.state.lock().has_all_input = true;
                    return;
                }
            }
        })
    }

    /// Applies a step and returns the progress, waiting up to `wait` for some.
    pub(super) async fn step(&self, call: &CommandCall, wait: Duration) -> CommandProgress {
        self.apply(call);
        let mut guard = CancelGuard(Some(self));
        if matches!(call.work, Work::Close | Work::KeepAlive) {
            let is_done = self.wait_until(State::is_done);
            rt::timeout(wait, is_done).await.unwrap_or_default();
        }
        let progress = self.transfer(call, wait).await;
        guard.0 = None;
        progress
    }

    async fn transfer(&self, call: &CommandCall, wait: Duration) -> CommandProgress {
        let until = clock::now() + wait;
        let mut has_gathered = false;
        loop {
            let progress = self.progress.listen();
            let input = self.take_input(call.input.as_ref());
            let (output, exit) = match call.output_from {
                Some(from) => self.output(from),
                None => (Vec::new(), None),
            };
            let wants_input = call.input.as_ref().is_some_and(|it| !it.bytes.is_empty());
            let is_taken = wants_input && input > call.input.as_ref().map_or(0, |it| it.offset);
            let has_progress = is_taken || !output.is_empty() || exit.is_some();
            let has_exited = self.state.lock().exit.is_some();
            let left = until.since(clock::now());
            let is_waiting = wants_input || call.output_from.is_some();
            let bytes: usize = output.iter().map(|it| it.bytes.len()).sum();
            if !has_gathered && exit.is_none() && (1..STEP_BYTES_MAX / 2).contains(&bytes) {
                // Bulk output arrives in many pieces, and one response per piece would be slow.
                has_gathered = true;
                rt::sleep(timeouts::OUTPUT_BATCH_DELAY).await;
                continue;
            }
            if has_progress
                || !is_waiting
                || left.is_zero()
                || (has_exited && call.output_from.is_none())
            {
                return CommandProgress {
                    input,
                    output,
                    exit,
                };
            }
            rt::timeout(left, progress).await.unwrap_or_default();
        }
    }

    /// Renews the client's lease, and applies a new terminal size, a signal or a request to close.
    fn apply(&self, call: &CommandCall) {
        let mut state = self.state.lock();
        state.last_step = clock::now();
        state.has_keepalive |= call.work == Work::KeepAlive;
        // Other steps may have been in flight when the client died.
        if call.work == Work::KeepAlive || !state.has_keepalive {
            state.cancelled = None;
        }
        if let (Some(own), Some(requested)) = (&state.terminal, &call.terminal) {
            let size = (requested.rows, requested.columns);
            if size != state.size && own.resize(size.0, size.1).is_ok() {
                state.size = size;
            }
        }
        let signal = call.signal.filter(|(number, _)| *number > state.signals);
        state.signals = signal.map_or(state.signals, |(number, _)| number);
        drop(state);
        let signal = signal.and_then(|(_, signal)| Signal::try_from(signal).ok());
        if call.work == Work::Close {
            self.close();
        } else if let Some(signal) = signal {
            self.process.signal(signal);
        }
    }

    /// Accepts as much input as fits into the buffer. Returns the total number of bytes accepted.
    fn take_input(&self, input: Option<&Input>) -> u64 {
        let mut state = self.state.lock();
        let Some(input) = input else {
            return state.taken;
        };
        let known = state.taken.checked_sub(input.offset);
        let Some(new) = known.and_then(|known| input.bytes.get(usize::try_from(known).ok()?..))
        else {
            return state.taken;
        };
        let is_closed = state.has_all_input || state.exit.is_some();
        let capacity = BUFFERED_BYTES_MAX.saturating_sub(state.input.len());
        let count = if is_closed {
            new.len()
        } else {
            new.len().min(capacity)
        };
        if !is_closed {
            state.input.extend_from_slice(&new[..count]);
        }
        state.taken += count as u64;
        state.has_all_input |= input.is_last && count == new.len();
        let taken = state.taken;
        drop(state);
        self.work.notify_all();
        taken
    }

    /// Acknowledges the output before offset `from` and returns the rest, plus the exit status once no output is left.
    fn output(&self, from: u64) -> (Vec<CommandOutput>, Option<i32>) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        while state.acknowledged < from
            && let Some(CommandOutput { bytes: first, .. }) = state.output.front_mut()
        {
            let gone = usize::try_from(from - state.acknowledged).unwrap_or(usize::MAX);
            let gone = gone.min(first.len());
            first.drain(..gone);
            let is_empty = first.is_empty();
            state.acknowledged += gone as u64;
            state.output_bytes -= gone;
            if is_empty {
                state.output.pop_front();
            }
        }
        let mut total = 0;
        let fits = |piece: &&CommandOutput| {
            total += piece.bytes.len();
            total <= STEP_BYTES_MAX
        };
        let found = state.output.iter().take_while(fits).cloned().collect();
        let is_over = state.output.is_empty() && state.open == 0;
        let exit = state.exit.filter(|_| is_over);
        let exit = exit.map(|status| if state.is_closed { HUNG_UP } else { status });
        drop(guard);
        self.work.notify_all();
        if exit.is_some() {
            self.progress.notify_all();
        }
        (found, exit)
    }

    /// Returns when the client last sent a step, and when it canceled one after that.
    pub(super) fn client_activity(&self) -> (Instant, Option<Instant>) {
        let state = self.state.lock();
        (state.last_step, state.cancelled)
    }

    /// Whether the command's processes have exited and the client has received all output.
    pub(super) fn is_done(&self) -> bool {
        self.state.lock().is_done()
    }

    /// Terminates the command. The client still receives the output, except that of a copy.
    pub(super) fn terminate(&self) {
        self.state.lock().is_terminating = true;
        self.progress.notify_all();
        // The copy helper removes its staged files when its streams close.
        if self.process.is_copy() && self.state.lock().exit.is_none() {
            self.close_streams();
        }
    }

    /// Terminates the command and discards its output.
    pub(super) fn close(&self) {
        self.close_streams();
        let mut state = self.state.lock();
        (state.output, state.output_bytes) = (VecDeque::new(), 0);
        // The output is incomplete, so a client that reconnects must not see success.
        state.is_closed = true;
        drop(state);
        self.terminate();
    }
}

impl State {
    fn is_done(&self) -> bool {
        self.exit.is_some() && self.open == 0 && self.output.is_empty()
    }
}
