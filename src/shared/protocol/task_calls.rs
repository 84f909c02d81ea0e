//! Task calls: requests from the client to tasks on their hosts, and the responses.
//!
//! The client sends a call to the scheduler, which relays it to the agents that run the tasks. Relaying is stateless:
//! each call carries the position at which the previous one ended. Any call may therefore be lost or repeated, across
//! restarts and failovers, without data being duplicated or skipped.
//!
//! Calls and responses are postcard in a versioned envelope. The types are frozen, and new calls are added as variants
//! at the end. A peer returns an error for a call that it does not support.

use crate::log_details::{self, LogOptions, PartDetails};
use crate::observer::{ObserverCall, ObserverReply};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use crate::timeouts::{
    CALL_HEARTBEAT_INTERVAL as HEARTBEAT_INTERVAL, CALL_IDLE as IDLE_TIMEOUT,
};

/// Maximum size of a message between an agent and the relaying scheduler, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Maximum number of input or output bytes in one step of a command.
pub const STEP_BYTES_MAX: usize = 256 << 10;

/// Maximum number of log bytes in a response.
pub const LOG_BYTES_MAX: u32 = 1 << 20;

/// Maximum duration of an agent's long poll, in milliseconds.
pub const WAIT_MS_MAX: u32 = 5_000;

/// The memory that the lists of a call may take: a base, an amount per byte of the call, and a maximum.
const LISTS_BYTES_BASE: usize = 32 << 10;
const LISTS_BYTES_PER_BYTE: usize = 8;
const LISTS_BYTES_MAX: usize = 16 << 20;

/// The memory for one task of a [`LogQuery`], with its entry in the response.
const TASK_BYTES: usize = 256;

/// Maximum length of [`LogQuery::process`], which is copied for every host. No file name is that long.
const PROCESS_BYTES_MAX: usize = 1 << 10;

#[derive(Serialize, Deserialize)]
enum Envelope<T> {
    V1(T),
}

/// The error for a call or response that this version cannot decode.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("a task call that this version does not support")]
pub struct DecodeError;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskCall {
    /// Read logs.
    Logs(LogQuery),
    /// Start a command alongside a task's processes, or continue one.
    Command(CommandCall),
    /// Read a page or a file of a task for the web UI. Only schedulers send it.
    Observe(ObserverCall),
    /// Start a command in root's share of the host's limits. Only schedulers send it.
    RootCommand(CommandCall),
    /// Ask about a step of a build. Only schedulers send it, and the response is not a [`TaskResponse`].
    Build(crate::builds::BuildCall),
    /// Read data that is being moved. Only schedulers send it, and the response is not a [`TaskResponse`].
    Data(crate::data_transfer::DataCall),
    /// Inspect running tasks. Only schedulers send it.
    Inspect(crate::inspection::InspectionCall),
}

/// The response to a [`TaskCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskResponse {
    /// The output of some of the tasks. The others were not read, and need another call.
    Logs(Vec<TaskLog>),
    /// The call was rejected for this reason.
    Rejected(String),
    Command(CommandProgress),
    /// The task's host is unreachable for this reason. A retry may succeed.
    Unreachable(String),
    Observed(ObserverReply),
    Inspected(Retired),
    FoundV2(Retired),
    Found(Vec<crate::inspection::Findings>),
}

/// The content of a variant that only keeps the numbers of later ones. It has no values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retired {}

/// An output stream of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Output {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// A request for the output of processes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogQuery {
    /// The tasks, in the order in which they are read.
    pub tasks: Vec<TaskPosition>,
    /// The process to read, or `None` for all.
    pub process: Option<String>,
    /// The stream to read, or `None` for both.
    pub output: Option<Output>,
    /// Whether the caller reads to the end instead of following, and therefore accepts unfinished lines.
    pub one_by_one: bool,
    /// How long to wait for new output, in milliseconds.
    pub wait_ms: u32,
    /// Maximum number of log bytes in the response.
    pub bytes_max: u32,
    /// Sent in the trailer.
    #[serde(skip)]
    pub options: LogOptions,
}

/// The read positions in the logs of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskPosition {
    /// The task ID.
    pub task: String,
    /// The position in each log that has been read before.
    pub positions: Vec<LogPosition>,
    /// The starting point for all other logs.
    pub begin: LogStart,
}

/// The starting point for a log that has not been read before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStart {
    /// Start this many lines before the end, or at the beginning if `None`.
    pub last_lines: Option<u32>,
    /// Start no earlier than this time, in milliseconds since the epoch.
    pub since_ms: Option<i64>,
}

/// A position in one output stream of a process, across all its runs and rotated files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub process: String,
    /// The output stream.
    pub output: Output,
    pub run: u32,
    /// Identifies the file across renames.
    pub file: u64,
    /// The byte offset in the file.
    pub offset: u64,
}

/// The output read from a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskLog {
    /// The task ID.
    pub task: String,
    /// The new output, in the order in which it was written.
    pub parts: Vec<LogPart>,
    /// Whether more output may follow.
    pub state: LogState,
}

/// Whether more output may follow for a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogState {
    /// The host is currently unreachable for this reason.
    Unreachable(String),
    /// The task has terminated, and all its output has been read.
    Ended,
    /// No output is available, for this reason.
    Missing(String),
    /// More output may follow.
    Open,
    /// The host does not have the task, or does not have it yet.
    Absent,
}

/// A part of one log. It consists of complete lines, unless a line is too long or unterminated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPart {
    /// The output of the process.
    #[serde(with = "bytes")]
    pub bytes: Vec<u8>,
    /// The position after this part.
    pub end: LogPosition,
    /// Whether preceding output was lost to rotation.
    pub is_torn: bool,
    /// Sent in the trailer.
    #[serde(skip)]
    pub details: PartDetails,
}

/// A step of a command that runs alongside a task's processes.
///
/// Each step carries the input and output offsets, which makes it idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandCall {
    /// The task ID.
    pub task: String,
    /// The command ID, generated by the client.
    pub command: String,
    /// What to run, unless it is already running.
    pub work: Work,
    /// The terminal of the command, if it has one; its size may change from step to step.
    pub terminal: Option<Terminal>,
    /// Additional input.
    pub input: Option<Input>,
    /// The offset from which to send output, which acknowledges all earlier bytes. With `None`, no output is sent.
    pub output_from: Option<u64>,
    /// The one-based sequence number and the value of the latest signal to send.
    pub signal: Option<(u32, i32)>,
    /// How long to wait for output or exit, in milliseconds.
    pub wait_ms: u32,
}

/// The action of a command step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Continue a command that is already running.
    Continue,
    /// Run a program with its arguments, or a shell if the list is empty.
    Run(Vec<String>),
    /// Write a file or directory of the task as a tar archive. The task may have terminated.
    Pack(String),
    /// Read a tar archive with a single file or directory, and copy that to this path as `cp -r` does.
    Unpack(String),
    /// Report that the client is alive, and wait for `wait_ms`. Cancelling the call reports that it may be gone.
    KeepAlive,
    /// Terminate the command and discard its output. Waits up to `wait_ms` for its processes to exit.
    Close,
}

impl Work {
    /// Whether it starts a command, as opposed to addressing a running one.
    pub fn is_start(&self) -> bool {
        matches!(self, Self::Run(_) | Self::Pack(_) | Self::Unpack(_))
    }
}

/// The terminal of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terminal {
    /// The terminal type, as in `TERM`.
    pub name: String,
    /// The height in lines.
    pub rows: u16,
    /// The width in characters.
    pub columns: u16,
}

/// Input for a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    /// The offset of these bytes in the input.
    pub offset: u64,
    #[serde(with = "bytes")]
    pub bytes: Vec<u8>,
    /// Whether this is the end of the input.
    pub is_last: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandProgress {
    /// Number of input bytes accepted. The rest must be sent again.
    pub input: u64,
    /// The output from the requested offset.
    pub output: Vec<CommandOutput>,
    /// The exit status, following shell conventions, once all output has been delivered.
    pub exit: Option<i32>,
}

/// A chunk of a command's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandOutput {
    /// The output stream.
    pub output: Output,
    #[serde(with = "bytes")]
    pub bytes: Vec<u8>,
}

/// A message between an agent and the scheduler that relays calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallMessage {
    /// The agent's first message, with its ID.
    Hello(String),
    /// A keepalive.
    Heartbeat,
    /// A numbered call, from the scheduler.
    Call(u64, #[serde(with = "bytes")] Vec<u8>),
    /// The response to the call with this number, from the agent.
    Response(u64, #[serde(with = "bytes")] Vec<u8>),
    /// Cancels the call with this number, from the scheduler.
    Cancel(u64),
}

impl TaskLog {
    /// Creates a log without any output.
    pub fn without_parts(task: &str, state: LogState) -> Self {
        Self {
            task: task.to_owned(),
            parts: Vec::new(),
            state,
        }
    }

    /// Whether the log has new output or a state that ends the wait.
    pub fn has_update(&self) -> bool {
        let is_open = matches!(self.state, LogState::Absent | LogState::Open);
        !self.parts.is_empty() || !is_open
    }
}

/// Serializes bytes as a slice instead of one by one. The encoding is identical, and much faster.
pub(crate) mod bytes {
    use serde::de::{Deserializer, Error, Visitor};
    use serde::ser::Serializer;

    struct BytesVisitor;

    impl Visitor<'_> for BytesVisitor {
        type Value = Vec<u8>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("bytes")
        }

        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
            Ok(bytes.to_vec())
        }
    }

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(bytes)
    }

    pub(crate) fn deserialize<'d, D: Deserializer<'d>>(from: D) -> Result<Vec<u8>, D::Error> {
        from.deserialize_bytes(BytesVisitor)
    }
}

fn encode<T: Serialize>(value: T) -> Vec<u8> {
    postcard::to_vec(&Envelope::V1(value)).expect("plain values serialize into memory")
}

/// Returns the message and its trailer.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), DecodeError> {
    let (Envelope::V1(value), trailer) =
        postcard::take_from_bytes(bytes).map_err(|_| DecodeError)?;
    Ok((value, trailer))
}

/// Reads a value from the start of `bytes`, and advances them.
fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, DecodeError> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|_| DecodeError)?;
    *bytes = rest;
    Ok(value)
}

/// Adds the memory for the lists of an encoded call to `total`, without allocating, and advances `bytes` past the call.
/// Fails for any call whose layout it does not know.
fn measure_lists(bytes: &mut &[u8], total: &mut usize) -> Result<(), DecodeError> {
    let mut add = |count: usize, size| {
        *total = total.saturating_add(count.saturating_mul(size));
        // A call above the limit is rejected anyway, so return 0 to skip reading its elements.
        if *total > LISTS_BYTES_MAX { 0 } else { count }
    };
    match take::<Envelope<u32>>(bytes)? {
        // `TaskCall::Logs`
        Envelope::V1(0) => {
            for _ in 0..add(take(bytes)?, TASK_BYTES) {
                let (_task, positions): (&str, usize) = take(bytes)?;
                for _ in 0..add(positions, size_of::<LogPosition>()) {
                    take::<(&str, Output, u32, u64, u64)>(bytes)?;
                }
                take::<LogStart>(bytes)?;
            }
            let (process, ..) = take::<(Option<&str>, Option<Output>, bool, u32, u32)>(bytes)?;
            if process.is_some_and(|it| it.len() > PROCESS_BYTES_MAX) {
                *total = usize::MAX;
            }
        }
        // `TaskCall::Command`, whose only list is in `Work::Run`
        Envelope::V1(1) => {
            let strings = match take::<(&str, &str, u32)>(bytes)?.2 {
                0 | 4 | 5 => 0,
                1 => add(take(bytes)?, size_of::<String>()),
                2 | 3 => 1,
                _ => return Err(DecodeError),
            };
            for _ in 0..strings {
                take::<&str>(bytes)?;
            }
            take::<(Option<(&str, u16, u16)>, Option<(u64, &[u8], bool)>)>(bytes)?;
            take::<(Option<u64>, Option<(u32, i32)>, u32)>(bytes)?;
        }
        // `TaskCall::Observe`, which has no lists
        Envelope::V1(2) => drop(take::<ObserverCall>(bytes)?),
        Envelope::V1(_) => return Err(DecodeError),
    }
    Ok(())
}

impl TaskCall {
    /// Decodes a call, or returns `None` if it would take too much memory for its size. An element of a list can take a
    /// hundred times more memory than input.
    ///
    /// # Errors
    ///
    /// If it is malformed or from a newer version.
    pub fn decode_untrusted(bytes: &[u8]) -> Result<Option<Self>, DecodeError> {
        let mut total = 0;
        let measured = measure_lists(&mut &*bytes, &mut total);
        if total > LISTS_BYTES_MAX.min(LISTS_BYTES_BASE + LISTS_BYTES_PER_BYTE * bytes.len()) {
            return Ok(None);
        }
        measured.and_then(|()| Self::decode(bytes)).map(Some)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = encode(self);
        if let Self::Logs(query) = self {
            log_details::append_options(&mut bytes, query.options);
        }
        bytes
    }

    /// Decodes a call.
    ///
    /// # Errors
    ///
    /// If it is malformed or from a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (mut call, trailer) = decode(bytes)?;
        if let Self::Logs(query) = &mut call {
            query.options = log_details::read_options(trailer);
        }
        Ok(call)
    }
}

impl CallMessage {
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes a message.
    ///
    /// # Errors
    ///
    /// If it is malformed or from a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(decode(bytes)?.0)
    }
}

impl TaskResponse {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = encode(self);
        if let Self::Logs(logs) = self {
            log_details::append_details(&mut bytes, logs);
        }
        bytes
    }

    /// Decodes a response.
    ///
    /// # Errors
    ///
    /// If it is malformed or from a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (mut response, trailer) = decode(bytes)?;
        if let Self::Logs(logs) = &mut response {
            log_details::read_details(trailer, logs);
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_encoding_is_frozen() {
        let position = LogPosition {
            process: "p".to_owned(),
            output: Output::Stderr,
            run: 2,
            file: 3,
            offset: 4,
        };
        let call = TaskCall::Logs(LogQuery {
            tasks: vec![TaskPosition {
                task: "t".to_owned(),
                positions: vec![position.clone()],
                begin: LogStart {
                    last_lines: Some(5),
                    since_ms: Some(-1),
                },
            }],
            process: None,
            output: Some(Output::Stdout),
            one_by_one: true,
            wait_ms: 6,
            bytes_max: 7,
            options: LogOptions::default(),
        });
        let bytes = call.encode();
        let expected = [
            0, 0, 1, 1, b't', 1, 1, b'p', 1, 2, 3, 4, 1, 5, 1, 1, 0, 1, 0, 1, 6, 7,
        ];
        assert_eq!(bytes, expected);
        assert_eq!(TaskCall::decode(&bytes), Ok(call));
        let log = TaskLog {
            task: "t".to_owned(),
            parts: vec![LogPart {
                bytes: b"x".to_vec(),
                end: position,
                is_torn: true,
                details: PartDetails::default(),
            }],
            state: LogState::Missing("m".to_owned()),
        };
        let response = TaskResponse::Logs(vec![log]);
        let bytes = response.encode();
        let expected = [
            0, 0, 1, 1, b't', 1, 1, b'x', 1, b'p', 1, 2, 3, 4, 1, 2, 1, b'm',
        ];
        assert_eq!(bytes, expected);
        assert_eq!(TaskResponse::decode(&bytes), Ok(response));
        let rejected = TaskResponse::Rejected("r".to_owned());
        assert_eq!(rejected.encode(), [0, 1, 1, b'r']);
    }

    #[test]
    fn log_trailers_are_frozen_and_optional() {
        let call = [0, 0, 0, 0, 0, 1, 6, 7, /* trailer */ 0, 1, 0];
        let Ok(TaskCall::Logs(query)) = TaskCall::decode(&call) else {
            panic!("expected a log query");
        };
        assert!(query.options.partial_lines && !query.options.times);
        assert_eq!(TaskCall::Logs(query).encode(), call);
        let future = [&call[..8], &[9, 9]].concat();
        assert_eq!(TaskCall::decode(&future), TaskCall::decode(&call[..8]));
        let message = [0, 0, 1, 1, b't', 1, 1, b'x', 1, b'p', 1, 2, 3, 4, 1, 1];
        let response = [&message[..], &[0, 1, 1, 0, 2, 0, 1, 10, 4, 0]].concat();
        let Ok(TaskResponse::Logs(logs)) = TaskResponse::decode(&response) else {
            panic!("logs");
        };
        let details = &logs[0].parts[0].details;
        assert!(details.is_unterminated && !details.is_caught_up);
        assert_eq!([3, 4].map(|at| details.time_at(at)), [Some(5), None]);
        assert_eq!(TaskResponse::Logs(logs).encode(), response);
    }

    #[test]
    fn command_encoding_is_frozen() {
        let call = TaskCall::Command(CommandCall {
            task: "t".to_owned(),
            command: "c".to_owned(),
            work: Work::Run(vec!["x".to_owned()]),
            terminal: Some(Terminal {
                name: "v".to_owned(),
                rows: 1,
                columns: 2,
            }),
            input: Some(Input {
                offset: 3,
                bytes: b"i".to_vec(),
                is_last: true,
            }),
            output_from: Some(4),
            signal: Some((5, 6)),
            wait_ms: 7,
        });
        let expected = [
            0, 1, 1, b't', 1, b'c', 1, 1, 1, b'x', 1, 1, b'v', 1, 2, 1, 3, 1, b'i', 1, 1, 4, 1, 5,
            12, 7,
        ];
        assert_eq!(call.encode(), expected);
        let response = TaskResponse::Command(CommandProgress {
            input: 1,
            output: vec![CommandOutput {
                output: Output::Stderr,
                bytes: b"e".to_vec(),
            }],
            exit: Some(2),
        });
        assert_eq!(response.encode(), [0, 2, 1, 1, 1, 1, b'e', 1, 4]);
        assert_eq!(CallMessage::Call(1, vec![9]).encode(), [0, 2, 1, 1, 9]);
        assert_eq!(CallMessage::Response(1, vec![9]).encode(), [0, 3, 1, 1, 9]);
        assert_eq!(CallMessage::Cancel(1).encode(), [0, 4, 1]);
        for work in [
            Work::Continue,
            Work::Pack(String::new()),
            Work::Unpack(String::new()),
            Work::KeepAlive,
            Work::Close,
        ] {
            let number = match work {
                Work::Continue => 0,
                Work::Run(_) => 1,
                Work::Pack(_) => 2,
                Work::Unpack(_) => 3,
                Work::KeepAlive => 4,
                Work::Close => 5,
            };
            assert_eq!(encode(work)[1], number);
        }
    }

    fn log_call(tasks: usize, task: &str, logs: usize, process: &str) -> Vec<u8> {
        let position = LogPosition {
            process: process.to_owned(),
            output: Output::Stderr,
            run: 0,
            file: 1 << 14,
            offset: 0,
        };
        let task = TaskPosition {
            task: task.to_owned(),
            positions: vec![position; logs],
            begin: LogStart::default(),
        };
        let query = LogQuery {
            tasks: vec![task; tasks],
            process: Some(process.to_owned()),
            output: None,
            one_by_one: false,
            wait_ms: 0,
            bytes_max: 0,
            options: LogOptions::default(),
        };
        TaskCall::Logs(query).encode()
    }

    fn run_call(count: usize, argument: &str) -> Vec<u8> {
        let call = CommandCall {
            task: "t".to_owned(),
            command: "c".to_owned(),
            work: Work::Run(vec![argument.to_owned(); count]),
            terminal: None,
            input: None,
            output_from: None,
            signal: None,
            wait_ms: 0,
        };
        TaskCall::Command(call).encode()
    }

    #[test]
    fn only_implausible_lists_are_oversized() {
        let id = "r-e-j-0-01234567-89ab-cdef-0123-456789abcdef";
        let cases = [
            (log_call(4_000, id, 40, "a"), false),
            (log_call(50_000, id, 0, "a"), false),
            (run_call(100_000, "ab"), false),
            (log_call(1_000, "", 0, "a"), true),
            (log_call(70_000, id, 0, "a"), true),
            (log_call(1, id, 400_000, "a"), true),
            (log_call(1, id, 0, &"a".repeat(2_000)), true),
            (run_call(10_000, ""), true),
        ];
        for (index, (call, expected)) in cases.iter().enumerate() {
            let is_oversized = TaskCall::decode_untrusted(call).unwrap().is_none();
            assert_eq!(is_oversized, *expected, "case {index}");
        }
    }

    #[test]
    fn measuring_consumes_every_valid_call() {
        let text = || "text".to_owned();
        let works = [
            Work::Continue,
            Work::Run(vec![text(); 2]),
            Work::Pack(text()),
            Work::Unpack(text()),
            Work::KeepAlive,
            Work::Close,
        ];
        let commands = works.map(|work| {
            encode(TaskCall::Command(CommandCall {
                task: text(),
                command: text(),
                work,
                terminal: Some(Terminal {
                    name: text(),
                    rows: 300,
                    columns: 300,
                }),
                input: Some(Input {
                    offset: 300,
                    bytes: vec![0xff; 3],
                    is_last: true,
                }),
                output_from: Some(300),
                signal: Some((300, -9)),
                wait_ms: 300,
            }))
        });
        let others = [
            log_call(2, "t", 2, "p"),
            vec![0, 0, 0, 0, 0, 1, 6, 7],
            run_call(0, ""),
        ];
        for call in commands.iter().chain(&others) {
            let mut rest = &call[..];
            measure_lists(&mut rest, &mut 0).unwrap();
            assert_eq!(rest, decode::<TaskCall>(call).unwrap().1);
            assert!(measure_lists(&mut &call[..call.len() - 1], &mut 0).is_err());
        }
    }

    #[test]
    fn unknown_versions_and_variants_are_rejected() {
        for bytes in [&[][..], &[1], &[0, 99], &[0xff; 20]] {
            assert!(TaskCall::decode(bytes).is_err());
            assert!(measure_lists(&mut &*bytes, &mut 0).is_err());
        }
    }
}
