//! In-progress copies from tasks. They live in the leader's memory, so a failover aborts them.

use crate::TaskLocation;
use crate::files::FileApi;
use crate::pack::pack;
use async_channel::{Receiver, Sender};
use aurora_base::clock::{self, Instant};
use aurora_base::share::Pool;
use aurora_base::sync::Mutex;
use aurora_net::rt;
use aurora_protocol::task_calls::{
    CommandCall, CommandOutput, CommandProgress, Output, STEP_BYTES_MAX, WAIT_MS_MAX, Work,
};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::Duration;

/// Number of copies before shares apply. Each uses a thread and about 1 MB.
const RUNNING_COMMON: usize = 16;
/// A copy is discarded after this time without a call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The task and the ID of the command.
type Key = (String, String);

pub(crate) struct Copies {
    all: Arc<Mutex<BTreeMap<Key, Copy>>>,
    threads: Arc<Pool>,
}

struct Copy {
    last_call: Instant,
    stream: Arc<smol::lock::Mutex<Stream>>,
}

enum Event {
    Output(CommandOutput),
    Exit(i32),
}

/// The output of a copy. A chunk is kept until the client requests the next one, because a response can be lost.
struct Stream {
    events: Receiver<Event>,
    offset: u64,
    unacknowledged: Option<CommandOutput>,
    exit: Option<i32>,
}

impl Default for Copies {
    fn default() -> Self {
        Self {
            all: Arc::default(),
            threads: Pool::new(RUNNING_COMMON),
        }
    }
}

fn key(call: &CommandCall) -> Key {
    (call.task.clone(), call.command.clone())
}

impl Copies {
    /// Starts packing `path`, unless the call is a retry.
    pub(crate) fn start(
        &self,
        call: &CommandCall,
        role: &str,
        api: FileApi,
        task: TaskLocation,
        path: String,
    ) -> Result<(), String> {
        let mut all = self.all.lock();
        if all.contains_key(&key(call)) {
            return Ok(());
        }
        let permit = self.threads.take(role);
        let permit = permit.map_err(|it| it.explain(role, "copies from Mesos agents"))?;
        let (sender, events) = async_channel::bounded(2);
        let stream = Stream {
            events,
            offset: 0,
            unacknowledged: None,
            exit: None,
        };
        let stream = Arc::new(smol::lock::Mutex::new(stream));
        let last_call = clock::now();
        all.insert(key(call), Copy { last_call, stream });
        let packing = rt::unblock(move || {
            let _permit = permit;
            produce(&api, &task, &path, &sender);
        });
        rt::spawn("copy from Mesos", packing).detach();
        rt::spawn("copy timeout", expire(Arc::clone(&self.all), key(call))).detach();
        Ok(())
    }

    pub(crate) async fn step(&self, call: &CommandCall) -> Result<CommandProgress, String> {
        // Input is discarded.
        let input = call.input.as_ref();
        let mut progress = CommandProgress {
            input: input.map_or(0, |it| it.offset.saturating_add(it.bytes.len() as u64)),
            output: Vec::new(),
            exit: None,
        };
        if call.work == Work::Close {
            self.all.lock().remove(&key(call));
            return Ok(progress);
        }
        let stream = self.all.lock().get_mut(&key(call)).map(|copy| {
            copy.last_call = clock::now();
            Arc::clone(&copy.stream)
        });
        let stream = stream
            .ok_or("the copy from Mesos was aborted by a scheduler failover or a timeout; retry")?;
        if let Some(offset) = call.output_from {
            let mut stream = stream.lock().await;
            let wait = Duration::from_millis(call.wait_ms.min(WAIT_MS_MAX).into());
            stream.advance(offset, wait).await?;
            progress.output.extend(stream.unacknowledged.clone());
            progress.exit = stream.exit;
        }
        Ok(progress)
    }
}

impl Stream {
    /// Moves to the chunk at `offset`, and waits for it.
    async fn advance(&mut self, offset: u64, wait: Duration) -> Result<(), String> {
        let sent = self.unacknowledged.as_ref().map_or(0, |it| it.bytes.len());
        if offset == self.offset + sent as u64 {
            (self.offset, self.unacknowledged) = (offset, None);
        } else if offset != self.offset {
            return Err(format!("the output at offset {offset} is not available"));
        }
        if self.unacknowledged.is_none() && self.exit.is_none() {
            match rt::timeout(wait, self.events.recv()).await {
                Ok(Ok(Event::Output(output))) => self.unacknowledged = Some(output),
                Ok(Ok(Event::Exit(status))) => self.exit = Some(status),
                Ok(Err(_)) => self.exit = Some(1),
                Err(_) => {}
            }
        }
        Ok(())
    }
}

async fn expire(all: Arc<Mutex<BTreeMap<Key, Copy>>>, key: Key) {
    loop {
        let deadline = all.lock().get(&key).map(|it| it.last_call + IDLE_TIMEOUT);
        match deadline.filter(|deadline| *deadline > clock::now()) {
            Some(deadline) => rt::sleep_until(deadline).await,
            None => return drop(all.lock().remove(&key)),
        }
    }
}

/// Behaves like the copy helper of our own agent: the last line of stderr is the reason for a failure.
fn produce(api: &FileApi, task: &TaskLocation, path: &str, events: &Sender<Event>) {
    let mut warn = |line: String| {
        let written = Pipe(events, Output::Stderr).write_all(format!("{line}\n").as_bytes());
        // Fails only if the client is gone, which the next archive write detects.
        written.unwrap_or_default();
    };
    let result = pack(api, task, path, Pipe(events, Output::Stdout), &mut warn);
    let status = result
        .map_err(|error| warn(error.to_string()))
        .map_or(1, |()| 0);
    drop(events.send_blocking(Event::Exit(status)));
}

struct Pipe<'a>(&'a Sender<Event>, Output);

impl Write for Pipe<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(STEP_BYTES_MAX);
        let (output, bytes) = (self.1, bytes[..count].to_vec());
        let sent = self
            .0
            .send_blocking(Event::Output(CommandOutput { output, bytes }));
        sent.map(|()| count)
            .map_err(|_| ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_of_one_role_leave_room_for_others() {
        let copies = Copies::default();
        let _running = [(); RUNNING_COMMON].map(|()| copies.threads.take("a").unwrap());
        let start = |role: &str| {
            let call = CommandCall {
                task: role.to_owned(),
                command: String::new(),
                work: Work::Continue,
                terminal: None,
                input: None,
                output_from: None,
                signal: None,
                wait_ms: 0,
            };
            let task = TaskLocation {
                directory: String::new(),
                status: aurora_model::ScheduleStatus::Running,
                is_docker: false,
            };
            rt::block_on(async {
                copies.start(&call, role, FileApi::unreachable(), task, ".".to_owned())
            })
        };
        assert!(start("a").unwrap_err().contains("a has 16 of 16"));
        assert_eq!([start("b"), start("root")], [Ok(()), Ok(())]);
    }

    #[test]
    fn chunk_is_resent_until_next_is_requested() {
        let (sender, events) = async_channel::bounded(3);
        for text in ["ab", "c"] {
            Pipe(&sender, Output::Stdout)
                .write_all(text.as_bytes())
                .unwrap();
        }
        sender.send_blocking(Event::Exit(0)).unwrap();
        let mut stream = Stream {
            events,
            offset: 0,
            unacknowledged: None,
            exit: None,
        };
        let mut read = |offset| {
            rt::block_on(stream.advance(offset, IDLE_TIMEOUT))?;
            let bytes = stream.unacknowledged.clone().map(|it| it.bytes);
            Ok::<_, String>((bytes.unwrap_or_default(), stream.exit))
        };
        for (offset, text, exit) in [
            (0, "ab", None),
            (0, "ab", None),
            (2, "c", None),
            (3, "", Some(0)),
        ] {
            assert_eq!(read(offset), Ok((text.into(), exit)));
        }
        assert!(read(0).is_err());
    }
}
