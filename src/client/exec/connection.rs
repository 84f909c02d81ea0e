//! Requests for a running command. Each thread has its own connection.

use super::{Event, Shared, signals};
use crate::timeouts;
use crate::transport::http::HttpTransport;
use crate::transport::scheduler::Transport;
use crate::tty;
use aurora_base::clock;
use aurora_protocol::task_calls::{
    CommandCall, CommandProgress, Input, STEP_BYTES_MAX, TaskCall, TaskResponse, WAIT_MS_MAX, Work,
};
use nix::sys::signal::Signal;
use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

/// Ctrl-C on a terminal in raw mode.
const CTRL_C: u8 = 3;

pub(super) fn progress_of(response: TaskResponse) -> Result<CommandProgress, String> {
    match response {
        TaskResponse::Command(progress) => Ok(progress),
        TaskResponse::Unreachable(reason) | TaskResponse::Rejected(reason) => Err(reason),
        _ => Err("the scheduler sent an unexpected response".to_owned()),
    }
}

enum CallError {
    Permanent(String),
    Transient(String),
}

pub(super) struct Connection {
    transport: HttpTransport,
    shared: Arc<Shared>,
}

impl Connection {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            transport: HttpTransport::new(&shared.uri, &shared.settings),
            shared: Arc::clone(shared),
        }
    }

    fn step(&self, work: Work, wait_ms: u32) -> CommandCall {
        CommandCall {
            work,
            wait_ms,
            ..self.shared.step.clone()
        }
    }

    fn call_once(&mut self, call: &[u8]) -> Result<CommandProgress, CallError> {
        let response = self.transport.call_tasks(call);
        match response.map(|bytes| TaskResponse::decode(&bytes)) {
            Ok(Ok(TaskResponse::Unreachable(reason))) => Err(CallError::Transient(reason)),
            Ok(Ok(response)) => progress_of(response).map_err(CallError::Permanent),
            Ok(Err(unknown)) => Err(CallError::Permanent(unknown.to_string())),
            Err(error) if error.is_permanent() => Err(CallError::Permanent(error.to_string())),
            Err(error) => Err(CallError::Transient(error.to_string())),
        }
    }

    /// Retries until there is a response.
    pub(super) fn call(&mut self, call: CommandCall) -> Result<CommandProgress, String> {
        let call = TaskCall::Command(call).encode();
        let since = clock::now();
        loop {
            let result = self.call_once(&call);
            let is_connected = !matches!(result, Err(CallError::Transient(_)));
            let shared = &self.shared;
            shared.is_connected.store(is_connected, Ordering::Relaxed);
            match result {
                Ok(progress) => return Ok(progress),
                Err(CallError::Permanent(reason)) => return Err(reason),
                Err(CallError::Transient(reason)) => {
                    if shared.is_over() || clock::now().since(since) > timeouts::EXEC_RESPONSE {
                        return Err(format!("connection lost: {reason}"));
                    }
                }
            }
            thread::sleep(timeouts::EXEC_RETRY_INTERVAL);
        }
    }

    /// Converts output to events. Blocks while the queue is full, which in turn blocks the command on its pipe.
    pub(super) fn receive_output(mut self) {
        let mut offset = 0;
        let last = loop {
            let mut call = self.step(Work::Continue, WAIT_MS_MAX);
            call.output_from = Some(offset);
            let progress = match self.call(call) {
                Ok(progress) => progress,
                Err(reason) => break Event::Failed(reason),
            };
            for output in progress.output {
                offset += output.bytes.len() as u64;
                if self.shared.events.send(Event::Output(output)).is_err() {
                    return;
                }
            }
            if let Some(status) = progress.exit {
                self.shared.is_over.store(true, Ordering::Relaxed);
                break Event::Exit(status);
            }
        };
        // Fails if the command has been dropped.
        self.shared.events.send(last).unwrap_or_default();
    }

    /// Keeps a request pending at all times, so that the agent detects exactly when this process dies.
    pub(super) fn keep_alive(mut self) {
        while !self.shared.is_over() {
            let next = clock::now() + Duration::from_millis(timeouts::EXEC_KEEPALIVE_MS.into());
            // The other threads report a broken connection.
            drop(self.call(self.step(Work::KeepAlive, timeouts::EXEC_KEEPALIVE_MS)));
            thread::sleep(next.since(clock::now()));
        }
    }

    /// Sends the input until EOF or until the command exits.
    pub(super) fn send_input(mut self, mut input: impl Read + AsFd) {
        let mut buffer = vec![0; STEP_BYTES_MAX];
        let mut offset = 0;
        loop {
            // Reading a terminal from the background would stop this process, even if nothing is typed.
            tty::wait_for_input(input.as_fd());
            if self.shared.is_over() {
                return;
            }
            let count = match input.read(&mut buffer).map_err(|error| error.kind()) {
                Err(ErrorKind::Interrupted | ErrorKind::WouldBlock) => continue,
                read => read.unwrap_or(0),
            };
            let bytes = &buffer[..count];
            let is_lost = !self.shared.is_connected.load(Ordering::Relaxed);
            if is_lost && bytes.contains(&CTRL_C) && self.shared.raw_mode.lock().is_some() {
                return signals::interrupt(&self.shared, Signal::SIGINT);
            }
            if self.send(offset, bytes).is_err() || count == 0 {
                return;
            }
            offset += count as u64;
        }
    }

    /// Sends bytes until the agent has accepted all of them. An empty slice signals EOF.
    fn send(&mut self, offset: u64, bytes: &[u8]) -> Result<(), String> {
        let end = offset + bytes.len() as u64;
        let mut accepted = offset;
        loop {
            let mut call = self.step(Work::Continue, WAIT_MS_MAX);
            call.input = Some(Input {
                offset: accepted,
                bytes: bytes[(accepted - offset) as usize..].to_vec(),
                is_last: bytes.is_empty(),
            });
            accepted = self.call(call)?.input.clamp(accepted, end);
            if accepted == end {
                return Ok(());
            }
        }
    }

    /// Terminates the command. If that fails, the agent does so after its timeout.
    pub(super) fn close(mut self) {
        let (done, finished) = sync_channel::<()>(0);
        thread::spawn(move || {
            let close = TaskCall::Command(self.step(Work::Close, WAIT_MS_MAX));
            drop(self.call_once(&close.encode()));
            drop(done);
        });
        finished
            .recv_timeout(timeouts::EXEC_CLOSE)
            .unwrap_or_default();
    }
}
