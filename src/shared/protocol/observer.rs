//! Requests to an agent's observer, which the scheduler's UI relays as [task calls](crate::task_calls).
//!
//! Each request concerns one task, which the scheduler has authorized. Replies carry no status codes or headers: the
//! scheduler chooses those. The types are frozen; new variants go at the end.

use crate::task_calls::bytes;
use serde::{Deserialize, Serialize};

/// Maximum size of a [`FileChunk`], in bytes.
pub const CHUNK_BYTES_MAX: u64 = 512 << 10;

/// Time after which an agent reports that it is busy, in milliseconds.
pub const TIMEOUT_MS: u64 = 10_000;

/// A request about one task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObserverCall {
    /// The task ID.
    pub task: String,
    pub request: ObserverRequest,
}

/// The kinds of [`ObserverCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObserverRequest {
    /// Identify the job of a task that the scheduler has pruned from its history.
    Identify,
    /// Serve `/ROUTE/TASK/PATH?QUERY`.
    Get {
        /// The first segment of the observer's path, such as `logs`.
        route: String,
        /// The segments after the task id, percent-encoded.
        path: String,
        /// The query, percent-encoded.
        query: String,
    },
    /// Read a chunk of a sandbox file.
    Read {
        /// The path in the sandbox.
        path: String,
        /// The [`FileChunk::inode`] of the previous chunk, so that a download never mixes two files.
        inode: Option<u64>,
        /// The position of the first byte.
        offset: u64,
    },
}

/// The reply to an [`ObserverCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObserverReply {
    /// The host has no sandbox for the task.
    NoSandbox,
    /// The task has no such page or file.
    NotFound,
    /// The request is invalid, for this reason.
    Invalid(String),
    /// The task's job and instance.
    Identity {
        /// The job's role.
        role: String,
        /// The job's environment.
        environment: String,
        /// The job's name.
        name: String,
        instance: u32,
    },
    Page(PageContent),
    /// A JSON document.
    Json(String),
    /// A redirect to another path of the observer.
    Redirect(String),
    /// A part of a file.
    Chunk(FileChunk),
}

/// The content of a page, without the layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageContent {
    /// The heading, as text.
    pub title: String,
    /// HTML whose links are relative to the observer's root.
    pub html: String,
    /// Whether the page shows a file and needs the script that follows it.
    pub has_tail: bool,
}

/// A part of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileChunk {
    /// Identifies the file across renames.
    pub inode: u64,
    /// The file's current size.
    pub size: u64,
    /// The bytes from the requested offset; empty at the end of the file.
    #[serde(with = "bytes")]
    pub bytes: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task_calls::{TaskCall, TaskResponse};

    #[test]
    fn encoding_is_frozen() {
        let text = str::to_owned;
        let call = |request| {
            let task = text("t");
            TaskCall::Observe(ObserverCall { task, request }).encode()
        };
        assert_eq!(call(ObserverRequest::Identify), b"\0\x02\x01t\0");
        let (route, path, query) = (text("r"), text("p"), text("q"));
        let get = ObserverRequest::Get { route, path, query };
        assert_eq!(call(get), b"\0\x02\x01t\x01\x01r\x01p\x01q");
        let read = ObserverRequest::Read {
            path: text("p"),
            inode: Some(3),
            offset: 4,
        };
        assert_eq!(call(read), b"\0\x02\x01t\x02\x01p\x01\x03\x04");

        let identity = ObserverReply::Identity {
            role: text("r"),
            environment: text("e"),
            name: text("n"),
            instance: 5,
        };
        let page = ObserverReply::Page(PageContent {
            title: text("t"),
            html: text("h"),
            has_tail: true,
        });
        let chunk = ObserverReply::Chunk(FileChunk {
            inode: 1,
            size: 2,
            bytes: b"x".to_vec(),
        });
        for (reply, expected) in [
            (ObserverReply::NoSandbox, &b"\0"[..]),
            (ObserverReply::NotFound, b"\x01"),
            (ObserverReply::Invalid(text("i")), b"\x02\x01i"),
            (identity, b"\x03\x01r\x01e\x01n\x05"),
            (page, b"\x04\x01t\x01h\x01"),
            (ObserverReply::Json(text("1")), b"\x05\x011"),
            (ObserverReply::Redirect(text("/")), b"\x06\x01/"),
            (chunk, b"\x07\x01\x02\x01x"),
        ] {
            let encoded = TaskResponse::Observed(reply).encode();
            assert_eq!(encoded, [b"\0\x04", expected].concat());
        }
    }
}
