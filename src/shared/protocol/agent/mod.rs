//! The protocol between agents and schedulers.
//!
//! The agent connects to the peer port with the agent key and sends [`AgentMessage::Hello`]. The scheduler replies with
//! [`SchedulerMessage::Welcome`] and the leader's term, or with [`SchedulerMessage::Reject`] and closes the connection.
//! The agent then sends all its tasks as [`AgentMessage::Tasks`]. After that, either side may send any other message at
//! any time, and sends heartbeats when idle.
//!
//! A scheduler that is not the leader keeps the connection of an agent with [`Hello::waits_for_leader`] open. It sends
//! [`SchedulerMessage::Reject`] whenever it learns of another leader, replies to each heartbeat, and sends
//! [`SchedulerMessage::Welcome`] once it becomes the leader.
//!
//! An agent with [`Hello::accepts_membership`] receives [`SchedulerMessage::Membership`] before the first reply, and
//! whenever the membership changes.
//!
//! Every order carries the leader's term. An agent that has stored a higher term rejects the order, so a leader that
//! was deposed without noticing cannot start or kill anything.
//!
//! Each message is one frame whose first byte is its [`Version`]. A scheduler replies in the version of the hello. A
//! version 1 scheduler closes the connection on a version 2 hello, and the agent reconnects with version 1. Version 2
//! is the [`tagged`](aurora_base::tagged) encoding: a peer skips unknown fields, so anything that an agent must not
//! ignore needs a [`Capability`](aurora_model::Capability).

mod check;
mod membership;
mod v1;

use crate::data::{DataOrder, DataReport};
use crate::housekeeping::Housekeeping;
use crate::routes::{BlockedPort, ContactReport, RouteTable};
use crate::usage::UsageReport;
use aurora_base::tagged::{DecodeError, Decoder, Encoder};
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::settings::SettingValues;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, LaunchOrder, Ports, ReadPolicy, Resources,
    TaskId, TaskReport, TaskTraffic,
};
pub use membership::Membership;
use std::sync::Arc;
use thiserror::Error;

/// A version of the protocol. Its number is the first byte of every message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Release 0.1.0.
    V1 = 0,
    /// Release 0.2.0 and later.
    V2 = 1,
}

impl Version {
    /// Returns the version of an encoded message.
    ///
    /// # Errors
    ///
    /// If the message is empty or has an unknown version.
    pub fn of(bytes: &[u8]) -> Result<Self, ProtoError> {
        match bytes.first() {
            Some(0) => Ok(Self::V1),
            Some(1) => Ok(Self::V2),
            _ => Err(ProtoError::Invalid { what: "version" }),
        }
    }
}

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
    /// Whether the agent stays connected to a scheduler that is not the leader.
    pub waits_for_leader: bool,
    /// Whether the agent supports [`SchedulerMessage::Membership`].
    pub accepts_membership: bool,
    /// Whether the agent supports [`Order::ReportUsage`].
    pub reports_usage: bool,
    /// The public addresses of the host's interfaces.
    pub public_addresses: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentMessage {
    /// All exposed ports that the host cannot serve. Sent only after [`Order::Routes`] on the same connection,
    /// because older schedulers reject it.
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
    /// All counts of the [watched](crate::routes::Route::is_watched) ports. Older schedulers watch none.
    Traffic(Vec<TaskTraffic>),
    /// Sent only after [`Order::ReportUsage`] on the same connection, because older schedulers reject it.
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
        /// The read policy for the observer; `None` before release 0.4.0.
        read_policy: Option<ReadPolicy>,
    },
}

impl SchedulerMessage {
    /// Creates a [`SchedulerMessage::Welcome`] with only the term, as older schedulers send it.
    pub fn welcome(term: u64) -> Self {
        Self::Welcome {
            term,
            read_policy: None,
        }
    }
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
    /// Send a usage report now, and periodically afterwards. Only for agents with [`Hello::reports_usage`].
    ReportUsage,
    /// Replace the route table. Only for agents with [`Capability::Runtime`](aurora_model::Capability::Runtime).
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
        3 Welcome { 0 term, 1 read_policy },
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
    /// The message is malformed.
    #[error("malformed message: {0}")]
    Malformed(#[from] DecodeError),
}

impl AgentMessage {
    /// Encodes the message. Returns `None` if it would exceed [`MESSAGE_BYTES_MAX`].
    pub fn encode(&self, version: Version) -> Option<Vec<u8>> {
        let message = &*self.truncated();
        within_limit(match version {
            Version::V1 => v1::encode(&v1::AgentEnvelope::V1(message.into())),
            Version::V2 => Encoder::message(vec![version as u8]).finish(message),
        })
    }

    /// Decodes and validates a message of any version.
    ///
    /// # Errors
    ///
    /// If the message is malformed or contains an invalid value.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProtoError> {
        let mut message = match Version::of(bytes)? {
            Version::V1 => v1::decode(bytes).and_then(|v1::AgentEnvelope::V1(it)| it.try_into())?,
            Version::V2 => Decoder::message(&bytes[1..]).finish()?,
        };
        check::agent_message(&mut message)?;
        Ok(message)
    }
}

impl SchedulerMessage {
    /// Encodes the message. Returns `None` if it would exceed [`MESSAGE_BYTES_MAX`].
    pub fn encode(&self, version: Version) -> Option<Vec<u8>> {
        let message = &*self.truncated();
        within_limit(match version {
            Version::V1 => v1::encode(&v1::SchedulerEnvelope::V1(message.into())),
            Version::V2 => Encoder::message(vec![version as u8]).finish(message),
        })
    }

    /// Decodes and validates a message of any version.
    ///
    /// # Errors
    ///
    /// If the message is malformed or contains an invalid value.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProtoError> {
        let message = match Version::of(bytes)? {
            Version::V1 => {
                v1::decode(bytes).and_then(|v1::SchedulerEnvelope::V1(it)| it.try_into())?
            }
            Version::V2 => Decoder::message(&bytes[1..]).finish()?,
        };
        check::scheduler_message(&message)?;
        Ok(message)
    }
}

fn within_limit(bytes: Vec<u8>) -> Option<Vec<u8>> {
    (bytes.len() <= MESSAGE_BYTES_MAX).then_some(bytes)
}

#[cfg(test)]
mod tests;
