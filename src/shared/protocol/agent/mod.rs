//! The protocol between agents and schedulers.
//!
//! The agent connects to the peer port with the agent key and sends [`AgentMessage::Hello`]. The scheduler replies with
//! [`SchedulerMessage::Welcome`] and the leader's term, or with [`SchedulerMessage::Reject`] and closes the connection.
//! The agent then sends all its tasks as [`AgentMessage::Tasks`]. After that, either side may send any other message at
//! any time, and sends heartbeats when idle.
//!
//! A scheduler that is not the leader keeps the connection open. It sends [`SchedulerMessage::Reject`] whenever it
//! learns of another leader, replies to each heartbeat, and sends [`SchedulerMessage::Welcome`] once it becomes the
//! leader.
//!
//! The agent receives [`SchedulerMessage::Membership`] before the first reply, and whenever the membership changes.
//!
//! Every order carries the leader's term. An agent that has stored a higher term rejects the order, so a leader that
//! was deposed without noticing cannot start or kill anything.
//!
//! Each message is one frame: a version byte, and the [`tagged`](aurora_base::tagged) encoding. A peer skips unknown
//! fields, so anything that an agent must not ignore needs a [`Capability`](aurora_model::Capability).

mod check;
mod membership;

use crate::data::{DataOrder, DataReport};
use crate::housekeeping::Housekeeping;
use crate::routes::{BlockedPort, ContactReport, RouteTable};
use crate::usage::UsageReport;
use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::version::OLDEST_RELEASE;
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::settings::SettingValues;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, LaunchOrder, Ports, ReadPolicy, Resources,
    TaskId, TaskReport, TaskTraffic,
};
pub use membership::Membership;
use std::sync::Arc;
use thiserror::Error;

/// The first byte of every message.
const VERSION: u8 = 1;

/// The first byte of the messages of protocol 1, whose agents are only rejected.
const PROTOCOL_1: u8 = 0;

/// Maximum size of a message, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Maximum number of reports in one [`AgentMessage::Tasks`].
pub const REPORTS_PER_MESSAGE: usize = 1_000;

/// Maximum number of tasks in one [`Order::Reconcile`].
pub const TASKS_PER_RECONCILE: usize = 2_000;

/// Maximum length of a report's message or a rejection reason, in bytes.
pub(crate) const TEXT_BYTES_MAX: usize = 4_096;

/// Sequence number of a report about an unknown task. No later report can follow it.
pub const UNKNOWN_TASK_SEQUENCE: u64 = u64::MAX;

/// The first message from an agent, which describes its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub agent: AgentId,
    /// The current session of the agent.
    pub session: AgentSession,
    /// Distinguishes copies of a work directory: the host's boot ID and the directory's inode.
    pub location: String,
    /// The host name.
    pub host: String,
    /// The total resources that the host offers to tasks.
    pub total: Resources,
    /// The ports available to tasks.
    pub ports: Ports,
    /// The host attributes.
    pub attributes: Vec<Attribute>,
    /// The highest term that the agent has stored. It rejects orders with a lower term.
    pub highest_term: u64,
    /// The agent's state and capabilities.
    pub profile: AgentProfile,
    /// COMPAT: always true, like the next two. A scheduler of 0.9.0 otherwise withholds these functions.
    pub waits_for_leader: bool,
    pub accepts_membership: bool,
    pub reports_usage: bool,
    /// The public addresses of the host's interfaces.
    pub public_addresses: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentMessage {
    /// All exposed ports that the host cannot serve. Sent only after [`Order::Routes`] on the same connection.
    BlockedPorts(Vec<BlockedPort>),
    /// Sent only after a [`RouteTable::agent_key`] on the same connection.
    Contacts(ContactReport),
    /// The reply to an [`Order::Data`].
    Data(DataReport),
    /// A keepalive.
    Heartbeat,
    /// The first message of a connection.
    Hello(Box<Hello>),
    /// A status update for a task.
    Report(TaskReport),
    /// The latest report of each task, sent in one or more messages immediately after the welcome.
    Tasks {
        /// Whether this is the last message of the sequence.
        last: bool,
        reports: Vec<TaskReport>,
    },
    /// All counts of the [watched](crate::routes::Route::is_watched) ports.
    Traffic(Vec<TaskTraffic>),
    /// Sent only after [`Order::ReportUsage`] on the same connection.
    Usage(UsageReport),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchedulerMessage {
    /// A keepalive.
    Heartbeat,
    /// The cluster and its schedulers.
    Membership(Box<Membership>),
    /// An order from the leader.
    Order {
        /// The leader's term.
        term: u64,
        order: Order,
    },
    /// The scheduler is not the leader, or rejects the agent.
    Reject {
        /// The leader's peer address as `host:port`, if known.
        leader: Option<String>,
        /// A human-readable reason.
        reason: String,
    },
    /// The scheduler is the leader and accepts the agent.
    Welcome {
        /// The leader's term.
        term: u64,
        /// The read policy for the observer.
        read_policy: Option<ReadPolicy>,
        /// The highest feature level that the scheduler supports; zero if that is below 10.
        feature_level: u32,
    },
}

/// Order from a scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Confirm that a report has been stored.
    Acknowledge {
        /// The sequence number of the report.
        sequence: u64,
        /// The task of the report.
        task: TaskId,
    },
    /// List or delete data directories.
    Data(DataOrder),
    /// Replace the inputs of periodic work. Only for agents that support [`Order::Settings`].
    Housekeeping(Arc<Housekeeping>),
    /// Kill a task; if it is unknown, report it as lost.
    Kill { task: TaskId },
    /// Start a task.
    Launch {
        /// The task to launch.
        order: Box<LaunchOrder>,
        /// The agent session that the launch was planned for.
        session: AgentSession,
    },
    /// Report these tasks again. Unknown tasks are reported as lost.
    Reconcile { tasks: Vec<TaskId> },
    /// Send a usage report now, and periodically afterwards.
    ReportUsage,
    /// Replace the route table.
    Routes(RouteTable),
    /// Replace the cluster's settings. It precedes the first launch of a connection. Only for agents with
    /// [`Capability::Settings`](aurora_model::Capability::Settings).
    Settings(Arc<SettingValues>),
}

tagged_struct! {
    Hello {
        0 agent, 1 session, 2 location, 3 host, 4 total, 5 ports, 6 attributes, 7 highest_term, 8 profile,
        9 waits_for_leader, 10 accepts_membership, 11 reports_usage, 12 public_addresses,
    }
}
tagged_enum! {
    AgentMessage {
        0 Heartbeat,
        1 Hello(hello),
        2 Report(report),
        3 Tasks { 0 last, 1 reports },
        4 Data(report),
        8 BlockedPorts(ports),
        9 Usage(report),
        10 Traffic(counts),
        14 Contacts(report),
    }
    SchedulerMessage {
        0 Heartbeat,
        1 Order { 0 term, 1 order },
        2 Reject { 0 leader, 1 reason },
        3 Welcome { 0 term, 1 read_policy, 2 feature_level },
        4 Membership(membership),
    }
    Order {
        0 Acknowledge { 0 sequence, 1 task },
        1 Kill { 0 task },
        2 Launch { 0 order, 1 session },
        3 Reconcile { 0 tasks },
        4 Routes(table),
        5 Data(order),
        6 ReportUsage,
        12 Settings(values),
        13 Housekeeping(inputs),
    }
}

/// An error decoding a message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProtoError {
    /// The message is well-formed, but contains an invalid value.
    #[error("message with an invalid {what}")]
    Invalid {
        /// The name of the invalid value.
        what: &'static str,
    },
    /// The peer speaks protocol 1.
    #[error("message of a release before {OLDEST_RELEASE}")]
    Protocol1,
    /// The message is malformed.
    #[error("malformed message: {0}")]
    Malformed(#[from] DecodeError),
}

impl AgentMessage {
    /// Encodes the message. Returns `None` if it would exceed [`MESSAGE_BYTES_MAX`].
    pub fn encode(&self) -> Option<Vec<u8>> {
        encode(&*self.truncated())
    }

    /// Decodes and validates a message.
    ///
    /// # Errors
    ///
    /// If the message is malformed or contains an invalid value.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProtoError> {
        let mut message = decode(bytes)?;
        check::agent_message(&mut message)?;
        Ok(message)
    }
}

impl SchedulerMessage {
    /// Encodes the message. Returns `None` if it would exceed [`MESSAGE_BYTES_MAX`].
    pub fn encode(&self) -> Option<Vec<u8>> {
        encode(&*self.truncated())
    }

    /// Decodes and validates a message.
    ///
    /// # Errors
    ///
    /// If the message is malformed or contains an invalid value.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProtoError> {
        let message = decode(bytes)?;
        check::scheduler_message(&message)?;
        Ok(message)
    }
}

/// Encodes a rejection without a leader in protocol 1, so that such an agent logs the reason.
pub fn protocol_1_rejection(reason: &str) -> Vec<u8> {
    const REJECT: u8 = 1;
    let message = (PROTOCOL_1, REJECT, None::<&str>, reason);
    postcard::to_vec(&message).expect("plain values serialize into memory")
}

fn encode(message: &impl Tagged) -> Option<Vec<u8>> {
    let bytes = Encoder::message(vec![VERSION]).finish(message);
    (bytes.len() <= MESSAGE_BYTES_MAX).then_some(bytes)
}

fn decode<T: Tagged>(bytes: &[u8]) -> Result<T, ProtoError> {
    match bytes {
        [VERSION, rest @ ..] => Ok(Decoder::message(rest).finish()?),
        [PROTOCOL_1, ..] => Err(ProtoError::Protocol1),
        _ => Err(ProtoError::Invalid { what: "version" }),
    }
}

#[cfg(test)]
mod tests;
