//! The messages between agents and schedulers.
//!
//! The agent dials the peers' port, with the agents' key. It sends [`AgentMessage::Hello`]. The scheduler answers
//! [`SchedulerMessage::Welcome`] with the leader's term, or [`SchedulerMessage::Refuse`] and closes the connection.
//! Then the agent sends all its tasks as [`AgentMessage::Tasks`]. After that, both sides may send anything else at
//! any time, and send heartbeats when there is nothing else to send.
//!
//! An agent that sends a heartbeat right after its hello is willing to wait. A scheduler that does not lead keeps
//! the connection of such an agent: it sends [`SchedulerMessage::Refuse`] whenever it learns of another leader,
//! answers each heartbeat, and sends [`SchedulerMessage::Welcome`] once it leads itself. Older agents and
//! schedulers work without this: they ignore the heartbeat, and a refusal ends the connection.
//!
//! Every order carries the leader's term. An agent that has stored a higher one refuses it, so a leader that was
//! deposed without noticing cannot start or kill anything.
//!
//! On the wire, each message is one frame with a postcard `Envelope::V1` of the frozen types in `v1`, which call
//! the term `ballot`. Names, lengths, amounts and ranges are checked before a message becomes a value.

mod convert;
mod v1;

use aurora_model::{
    AgentId, AgentSession, Attribute, LaunchOrder, Ports, Resources, TaskId, TaskReport,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

/// The version of the protocol that this program speaks.
pub const VERSION: u32 = 1;

/// Largest message in bytes.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Most reports in one [`AgentMessage::Tasks`].
pub const REPORTS_PER_MESSAGE: usize = 1_000;

/// Most tasks in one [`Order::Reconcile`].
pub const TASKS_PER_RECONCILE: usize = 2_000;

/// Most bytes of a report's message, or of the reason of a refusal.
pub const TEXT_BYTES_MAX: usize = 4_096;

/// Sequence number of a report about an unknown task. No later report can follow it.
pub const UNKNOWN_TASK_SEQUENCE: u64 = u64::MAX;

/// First message of an agent, which describes its machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The version it speaks.
    pub version: u32,
    /// Its name.
    pub agent: AgentId,
    /// Its present run.
    pub session: AgentSession,
    /// Identifies a copy of a work directory: the boot id of the machine and the directory's inode.
    pub place: String,
    /// The machine's name.
    pub host: String,
    /// All resources that the machine gives to tasks.
    pub total: Resources,
    /// The ports it gives out.
    pub ports: Ports,
    /// Its properties.
    pub attributes: Vec<Attribute>,
    /// The highest term that it has stored. It obeys nobody below.
    pub highest_term: u64,
}

/// Message from an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentMessage {
    /// I am still here.
    Heartbeat,
    /// The first words.
    Hello(Hello),
    /// News of a task.
    Report(TaskReport),
    /// The latest report of each task, in one or several messages, right after the welcome.
    Tasks {
        /// Whether these are the last ones.
        last: bool,
        /// The reports.
        reports: Vec<TaskReport>,
    },
}

/// Message from a scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchedulerMessage {
    /// I am still here.
    Heartbeat,
    /// Something to do.
    Order {
        /// The leader's term.
        term: u64,
        /// What to do.
        order: Order,
    },
    /// The scheduler does not lead, or rejects the agent.
    Refuse {
        /// Where the leader listens for agents, `host:port`, if that is known.
        leader: Option<String>,
        /// Why, for people.
        reason: String,
    },
    /// The scheduler leads and accepts the agent.
    Welcome {
        /// The leader's term.
        term: u64,
    },
}

/// Order from a scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// A report is stored.
    Acknowledge {
        /// Its number.
        sequence: u64,
        /// Its task.
        task: TaskId,
    },
    /// Kill a task; if it is unknown, report it as lost.
    Kill {
        /// The task.
        task: TaskId,
    },
    /// Start a task.
    Launch {
        /// What to run.
        order: Box<LaunchOrder>,
        /// The session it was planned for.
        session: AgentSession,
    },
    /// Report these tasks again; those that are not known are lost.
    Reconcile {
        /// The tasks.
        tasks: Vec<TaskId>,
    },
}

/// Error in the bytes of a message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProtoError {
    /// The format is right, but a value is not allowed.
    #[error("message with an invalid {what}")]
    Invalid {
        /// The value.
        what: &'static str,
    },
    /// Bytes follow the message.
    #[error("message ends at byte {at} and {rest} bytes follow")]
    Trailing {
        /// Where it ends.
        at: usize,
        /// How many follow.
        rest: usize,
    },
    /// The bytes do not follow the format of any version that is known here.
    #[error("message of {length} bytes is not readable: {cause}")]
    Unreadable {
        /// How many bytes came.
        length: usize,
        /// What the decoder says.
        cause: postcard::Error,
    },
}

impl AgentMessage {
    /// The bytes to send, or `None` if they would be over [`MESSAGE_BYTES_MAX`].
    pub fn encode(&self) -> Option<Vec<u8>> {
        encode(&v1::AgentEnvelope::V1(self.into()))
    }

    /// The message in these bytes.
    ///
    /// # Errors
    ///
    /// Anything that the other side would not send.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProtoError> {
        let v1::AgentEnvelope::V1(message) = decode(bytes)?;
        message.try_into()
    }
}

impl SchedulerMessage {
    /// The bytes to send, or `None` if they would be over [`MESSAGE_BYTES_MAX`].
    pub fn encode(&self) -> Option<Vec<u8>> {
        encode(&v1::SchedulerEnvelope::V1(self.into()))
    }

    /// The message in these bytes.
    ///
    /// # Errors
    ///
    /// Anything that the other side would not send.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProtoError> {
        let v1::SchedulerEnvelope::V1(message) = decode(bytes)?;
        message.try_into()
    }
}

fn encode(envelope: &impl Serialize) -> Option<Vec<u8>> {
    let bytes = postcard::to_allocvec(envelope).expect("all types of the protocol can be written");
    (bytes.len() <= MESSAGE_BYTES_MAX).then_some(bytes)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ProtoError> {
    let (value, rest) =
        postcard::take_from_bytes(bytes).map_err(|cause| ProtoError::Unreadable {
            length: bytes.len(),
            cause,
        })?;
    if rest.is_empty() {
        return Ok(value);
    }
    Err(ProtoError::Trailing {
        at: bytes.len() - rest.len(),
        rest: rest.len(),
    })
}

#[cfg(test)]
mod tests;
