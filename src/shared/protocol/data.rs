//! Orders and reports about the data directories of a host.
//!
//! An agent handles orders in sequence and reports only in reply.

use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{InstanceId, JobKey};

/// Maximum number of directories in one [`DataReport::Found`].
pub const DIRECTORIES_PER_REPORT: usize = 1_000;

/// Maximum number of directories in one [`DataReport::Copies`].
pub const COPIES_PER_REPORT: usize = 5_000;

/// Identifies a data directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataKey {
    pub job: JobKey,
    pub instance: InstanceId,
    /// The name in `Data(NAME)`.
    pub name: String,
}

/// A copy of a data directory, as its host found it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataCopy {
    /// The directory.
    pub key: DataKey,
    /// Its path on the host.
    pub path: String,
    /// Its disk usage in bytes, once that has been measured.
    pub size: Option<u64>,
    /// When one of its files was last modified, as of that measurement.
    pub changed_ms: Option<i64>,
    /// Its identity, or zero if it has none.
    pub id: u64,
    /// Its generation, or zero if it has no identity.
    pub generation: u64,
    /// Why the host would not use it, regardless of its age.
    pub fault: Option<String>,
}

/// An order about data directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataOrder {
    /// Report the directories on the host, if there are any.
    List,
    /// Delete a directory, unless it is in use.
    Remove(DataKey),
    /// Describe the directories.
    Survey {
        /// Whether to store identities and generations. Only a 0.9.0 leader below feature level 6 turns it off.
        marks: bool,
    },
    /// Mark a copy as outdated. Has no reply, and is sent only in response to a survey.
    Supersede {
        /// The directory.
        key: DataKey,
        /// The generation that the survey found.
        generation: u64,
    },
}

/// The reply to a [`DataOrder`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataReport {
    /// Some of the directories on the host.
    Found(Vec<DataKey>),
    /// The directories on the host, up to [`COPIES_PER_REPORT`].
    Copies(Vec<DataCopy>),
    /// The outcome of a deletion.
    Removed {
        /// The directory.
        key: DataKey,
        /// The error, or `None` if the directory no longer exists.
        error: Option<String>,
    },
}

tagged_struct!(DataKey { 0 job, 1 instance, 2 name });
tagged_struct!(DataCopy { 0 key, 1 path, 2 size, 3 id, 4 generation, 5 fault, 6 changed_ms });
tagged_enum! {
    DataOrder { 0 List, 1 Remove(key), 2 Survey { 0 marks }, 3 Supersede { 0 key, 1 generation } }
    DataReport { 0 Found(keys), 1 Removed { 0 key, 1 error }, 2 Copies(copies) }
}
