//! A command beside a task's processes, from its start until nobody asks for it any more.
//!
//! Its output waits here until the client says that it has arrived, and the command waits at its pipe when too much of
//! it does. So neither a slow client nor a lost connection costs a byte, or memory.

use super::streams::Streams;
use crate::host::ExecMethod;
use crate::os::Terminal;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_net::rt::{self, Fiber, Notify};
use aurora_protocol::task_calls::{
    self, CommandCall, CommandOutput, CommandProgress, Input, Output, STEP_BYTES_MAX,
};
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use smol::Async;
use std::collections::VecDeque;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

/// How much output waits for the client, and how much input for the command.
const KEPT_BYTES_MAX: usize = STEP_BYTES_MAX;
/// How much is read at once.
const READ_BYTES: usize = 64 << 10;
/// How long more output is waited for when some has come.
const GATHER: Duration = Duration::from_millis(2);
/// So long after the end of a command, an output without news counts as ended too.
const LAST_WORDS: Duration = Duration::from_millis(300);

/// A command that nobody has asked for so long is ended, as its client is gone.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);

/// A command that runs, or whose end was not fetched yet.
pub(super) struct RunningCommand {
    /// Also the number of its session and its first process group.
    pid: Pid,
    terminal: Option<Terminal>,
    state: Mutex<State>,
    /// Rung when there is more output or room for input, and at the end.
    news: Notify,
    /// Rung when there is more input, or room for output.
    work: Notify,
}

struct State {
    /// The output that the client may not have yet.
    output: VecDeque<CommandOutput>,
    output_bytes: usize,
    /// How many bytes of output came before that.
    arrived: u64,
    /// How many outputs are open.
    open: usize,
    input: Vec<u8>,
    /// How many bytes of input were taken.
    taken: u64,
    has_all_input: bool,
    /// The number of the last signal.
    signals: u32,
    size: (u16, u16),
    exit: Option<i32>,
    heard: Instant,
}

impl RunningCommand {
    /// Starts a command in a task.
    ///
    /// # Errors
    ///
    /// It cannot be started.
    pub(super) async fn start(
        way: ExecMethod,
        words: &[String],
        asked: Option<&task_calls::Terminal>,
    ) -> io::Result<Arc<Self>> {
        let (streams, others) = Streams::open(asked)?;
        let name = asked.map(|it| it.name.as_str());
        match way {
            ExecMethod::Program(mut command) => {
                let [input, output, errors] = others;
                command.args(words).stdin(input).stdout(output);
                command.stderr(errors).envs(name.map(|it| ("TERM", it)));
                // The agent's copies of the command's side go with it: the end shows only when all are closed.
                let mut child = rt::unblock(move || command.spawn()).await?;
                let pid = Pid::from_raw(i32::try_from(child.id()).map_err(io::Error::other)?);
                let end = async { status(rt::unblock(move || child.wait()).await) };
                Self::carry(pid, streams, asked, end)
            }
            ExecMethod::Container(beside) => {
                let contained = beside.start(words, name, others).await?;
                Self::carry(contained.pid, streams, asked, contained.end())
            }
        }
    }

    /// Begins to carry input and output, and to wait for the end.
    fn carry(
        pid: Pid,
        streams: Streams,
        asked: Option<&task_calls::Terminal>,
        end: impl Future<Output = i32> + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let running = Arc::new(Self {
            pid,
            terminal: streams.terminal,
            state: Mutex::new(State {
                output: VecDeque::new(),
                output_bytes: 0,
                arrived: 0,
                open: 0,
                input: Vec::new(),
                taken: 0,
                has_all_input: false,
                signals: 0,
                size: asked.map(|it| (it.rows, it.columns)).unwrap_or_default(),
                exit: None,
                heard: clock::now(),
            }),
            news: Notify::default(),
            work: Notify::default(),
        });
        let mut fibers = vec![running.feed(Async::new(streams.input)?)];
        for (output, file) in streams.outputs {
            fibers.push(running.listen(output, Async::new(file)?));
        }
        let own = Arc::clone(&running);
        rt::spawn("end of a command", async move {
            let exit = end.await;
            own.state.lock().exit = Some(exit);
            own.news.ring();
            own.wait_for_last_words().await;
            // Whatever holds the streams open writes into nothing from here on.
            drop(fibers);
            own.state.lock().open = 0;
            own.news.ring();
        })
        .detach();
        Ok(running)
    }

    /// Waits until all output was read. A child of the command may hold an output open: then it counts as ended when
    /// nothing comes.
    async fn wait_for_last_words(&self) {
        loop {
            let news = self.news.listen();
            let (is_over, has_room) = {
                let state = self.state.lock();
                (state.open == 0, state.output_bytes < KEPT_BYTES_MAX)
            };
            if is_over || self.silence() > SILENCE_MAX {
                return;
            }
            let is_silent = rt::timeout(LAST_WORDS, news).await.is_err();
            if is_silent && has_room {
                return;
            }
        }
    }

    /// Keeps an output for the client until its end.
    fn listen(
        self: &Arc<Self>,
        output: Output,
        mut stream: impl AsyncRead + Send + Unpin + 'static,
    ) -> Fiber<()> {
        let own = Arc::clone(self);
        own.state.lock().open += 1;
        rt::spawn("output of a command", async move {
            let mut buffer = vec![0; READ_BYTES];
            loop {
                own.wait_for_room().await;
                // A terminal without programs gives an error.
                let count = stream.read(&mut buffer).await.unwrap_or(0);
                let mut state = own.state.lock();
                if count == 0 {
                    state.open = state.open.saturating_sub(1);
                } else {
                    state.output_bytes += count;
                    let bytes = buffer[..count].to_vec();
                    state.output.push_back(CommandOutput { output, bytes });
                }
                drop(state);
                own.news.ring();
                if count == 0 {
                    return;
                }
            }
        })
    }

    async fn wait_for_room(&self) {
        loop {
            let work = self.work.listen();
            if self.state.lock().output_bytes < KEPT_BYTES_MAX {
                return;
            }
            work.await;
        }
    }

    /// Gives the command its input until the end.
    fn feed(self: &Arc<Self>, mut stream: impl AsyncWrite + Send + Unpin + 'static) -> Fiber<()> {
        let own = Arc::clone(self);
        rt::spawn("input of a command", async move {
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
                own.news.ring();
                if stream.write_all(&bytes).await.is_err() {
                    // It does not read any more: what comes is dropped, as by a shell's pipe.
                    own.state.lock().has_all_input = true;
                    return;
                }
            }
        })
    }

    /// Does what a step says and returns what is new. Waits for that no longer than `wait`.
    pub(super) async fn step(&self, call: &CommandCall, wait: Duration) -> CommandProgress {
        self.tell(call);
        let until = clock::now() + wait;
        let mut has_gathered = false;
        loop {
            let news = self.news.listen();
            let input = self.take_input(call.input.as_ref());
            let (output, exit) = match call.output_from {
                Some(from) => self.output(from),
                None => (Vec::new(), None),
            };
            let wants_input = call.input.as_ref().is_some_and(|it| !it.bytes.is_empty());
            let is_taken = wants_input && input > call.input.as_ref().map_or(0, |it| it.offset);
            let is_news = is_taken || !output.is_empty() || exit.is_some();
            let has_ended = self.state.lock().exit.is_some();
            let left = until.since(clock::now());
            let asks = wants_input || call.output_from.is_some();
            let bytes: usize = output.iter().map(|it| it.bytes.len()).sum();
            if !has_gathered && exit.is_none() && (1..STEP_BYTES_MAX / 2).contains(&bytes) {
                // Much output comes in many pieces: an answer for each would be slow.
                has_gathered = true;
                rt::sleep(GATHER).await;
                continue;
            }
            if is_news || !asks || left.is_zero() || (has_ended && call.output_from.is_none()) {
                return CommandProgress {
                    input,
                    output,
                    exit,
                };
            }
            rt::timeout(left, news).await.unwrap_or_default();
        }
    }

    /// Passes signals and a new size on.
    fn tell(&self, call: &CommandCall) {
        let mut state = self.state.lock();
        state.heard = clock::now();
        if let (Some(own), Some(asked)) = (&self.terminal, &call.terminal) {
            let size = (asked.rows, asked.columns);
            if size != state.size && own.resize(size.0, size.1).is_ok() {
                state.size = size;
            }
        }
        if let Some((number, signal)) = call.signal
            && number > state.signals
        {
            state.signals = number;
            if let (Ok(signal), None) = (Signal::try_from(signal), state.exit) {
                // It may have just ended.
                killpg(self.pid, signal).unwrap_or_default();
            }
        }
    }

    /// Takes as much input as there is room for. Returns how much was taken in all.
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
        let room = KEPT_BYTES_MAX.saturating_sub(state.input.len());
        let count = if is_closed {
            new.len()
        } else {
            new.len().min(room)
        };
        if !is_closed {
            state.input.extend_from_slice(&new[..count]);
        }
        state.taken += count as u64;
        state.has_all_input |= input.is_last && count == new.len();
        let taken = state.taken;
        drop(state);
        self.work.ring();
        taken
    }

    /// The output from the byte `from` on, all before which has arrived, and the exit status behind its end.
    fn output(&self, from: u64) -> (Vec<CommandOutput>, Option<i32>) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        while state.arrived < from
            && let Some(CommandOutput { bytes: first, .. }) = state.output.front_mut()
        {
            let gone = usize::try_from(from - state.arrived).unwrap_or(usize::MAX);
            let gone = gone.min(first.len());
            first.drain(..gone);
            let is_empty = first.is_empty();
            state.arrived += gone as u64;
            state.output_bytes -= gone;
            if is_empty {
                state.output.pop_front();
            }
        }
        let found = state.output.iter().cloned().collect();
        let is_over = state.output.is_empty() && state.open == 0;
        let exit = state.exit.filter(|_| is_over);
        drop(guard);
        self.work.ring();
        (found, exit)
    }

    /// For how long nobody has asked for it.
    pub(super) fn silence(&self) -> Duration {
        clock::now().since(self.state.lock().heard)
    }

    /// Whether it has ended.
    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().exit.is_some()
    }

    /// Ends it as a terminal that is closed does, or for good.
    pub(super) fn end(&self, is_final: bool) {
        let state = self.state.lock();
        if state.exit.is_none() {
            let signal = if is_final {
                Signal::SIGKILL
            } else {
                Signal::SIGHUP
            };
            killpg(self.pid, signal).unwrap_or_default();
        }
    }
}

/// The exit status as shells number it.
fn status(ended: io::Result<ExitStatus>) -> i32 {
    const UNKNOWN: i32 = 255;
    match ended {
        Ok(status) => status
            .code()
            .or_else(|| Some(128 + status.signal()?))
            .unwrap_or(UNKNOWN),
        Err(_) => UNKNOWN,
    }
}
