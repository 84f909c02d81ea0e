//! How hosts agree on the one that runs a step of a build, and pass on its result.
//!
//! An agent sends a [`BuildRequest`] on its connection for [bundles](crate::bundles). The leader stores nothing: it
//! turns the request into [task calls](crate::task_calls) to other agents. The types are frozen, like those.

use serde::{Deserialize, Serialize};

/// Maximum size of the content in one [`Chunk`], and of the paths that request it.
pub const CHUNK_BYTES_MAX: u64 = 768 << 10;

/// An agent's request to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildRequest {
    /// A task of that agent. It grants access to the results of its role.
    pub task: String,
    /// The hash of everything that determines the step.
    pub key: String,
    pub action: BuildAction,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildAction {
    /// Returns a [`Location`].
    Locate {
        /// The age of the task. An earlier failure may have been fixed, so it does not count.
        age_ms: u64,
        /// The agents whose copy is damaged, or that stay silent.
        excluded: Vec<String>,
    },
    /// Returns a [`Chunk`] from this agent.
    Read(String, ChunkQuery),
    /// Asks the source of a task that moves data. The key is unused.
    Data(crate::data_transfer::DataQuery),
}

/// The leader's call to an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildCall {
    pub role: String,
    pub key: String,
    pub query: BuildQuery,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildQuery {
    /// Returns a [`StepState`].
    State { age_ms: u64 },
    /// Returns a [`Chunk`].
    Read(ChunkQuery),
}

/// One result of a step. Steps need not be reproducible, so a key may have several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StepResult {
    /// The start of the step, in milliseconds since the epoch.
    pub started_ms: i64,
    /// SHA-256 of the manifest, which has the digest of each file.
    pub digest: String,
    pub manifest_bytes: u64,
}

/// What one host knows about a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepState {
    Absent,
    Running,
    Failed(String),
    Stored(StepResult),
}

/// Where an agent gets the result of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Location {
    /// The agent must run the step. It closes the connection once its state is [`StepState::Running`].
    Nowhere,
    /// These agents may have the result, but did not respond.
    Unknown(Vec<String>),
    Running {
        host: String,
    },
    Failed {
        host: String,
        message: String,
    },
    Stored {
        agent: String,
        host: String,
        result: StepResult,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkQuery {
    pub digest: String,
    pub ranges: Vec<FileRange>,
}

/// A part of a result's manifest, or of one of its files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRange {
    #[serde(with = "crate::task_calls::bytes")]
    pub path: Vec<u8>,
    pub offset: u64,
    pub length: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Chunk {
    /// The bytes of all ranges.
    Content(#[serde(with = "crate::task_calls::bytes")] Vec<u8>),
    /// The agent has no intact copy, for this reason.
    Damaged(String),
}
