//! How the target of a move reads the directories of its source, through the relay for [builds](crate::builds).
//!
//! The source keeps no state, so any query can be repeated after a failover or a restart. The types are frozen.

use crate::builds::FileRange;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The leader's call to the source. It takes the instance from the task that asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataCall {
    /// The role, environment and name.
    pub job: [String; 3],
    pub instance: u32,
    pub names: Vec<String>,
    pub query: DataQuery,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataQuery {
    /// Returns the [`Original`], whose tasks run as this user. Fails while it is in use.
    Describe(String),
    /// Returns a [`Page`] of this directory.
    List(String, Position),
    /// Returns the [`Bytes`] of all these ranges in this directory.
    Read(String, Vec<FileRange>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataResponse<T> {
    Found(T),
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bytes(#[serde(with = "crate::task_calls::bytes")] pub Vec<u8>);

/// The directories of an instance on the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    /// Those that exist, with their identity and generation if they have them.
    pub directories: BTreeMap<String, Option<(u64, u64)>>,
    /// The user and group ID of the role.
    pub user: Option<(u32, u32)>,
    /// The start of the role's ID range.
    pub first_id: Option<u32>,
    pub barrier: Barrier,
}

/// Whom the directory of an instance admits besides root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Barrier {
    Role,
    Nobody,
    /// Nobody, permanently: the files have the owners of a Docker image.
    Sealed,
}

/// Where a listing continues. The default is its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub path: Vec<u8>,
    /// Zero before [`Part::Begin`], `u64::MAX` before [`Part::End`], and otherwise the offset of a block.
    pub offset: u64,
}

/// A section of a listing, which is depth-first and sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub items: Vec<Item>,
    pub next: Option<Position>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    #[serde(with = "crate::task_calls::bytes")]
    pub path: Vec<u8>,
    pub part: Part,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    Begin(Kind),
    /// Blocks of zeros are omitted.
    Block {
        offset: u64,
        length: u64,
        digest: [u8; 32],
    },
    /// Follows the content, because writing that changes times and clears mode bits.
    End(Attributes),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    Directory,
    File {
        size: u64,
        /// The device and inode, if it has several names.
        inode: Option<(u64, u64)>,
    },
    Symlink(Vec<u8>),
    Pipe,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    /// Includes the file type.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Seconds and nanoseconds.
    pub modified: (i64, i64),
    pub extended: BTreeMap<Vec<u8>, Vec<u8>>,
}
