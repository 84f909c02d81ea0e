//! The endpoints `/files/browse` and `/files/read` of a Mesos agent. All functions block.
//!
//! The agent reads as root and follows symlinks, as long as they stay in the executor's directory. It reports neither
//! links nor inodes.

use aurora_archive::Attributes;
use aurora_base::percent;
use aurora_base::sync::Mutex;
use aurora_driver::mesos::AgentClient;
use aurora_executor::log_index::ReadAt;
use aurora_executor::paths;
use aurora_net::rt;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Visitor};
use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

/// Error message for a task without a directory.
pub(crate) const NO_SANDBOX: &str = "its Mesos agent has no sandbox for it";

/// An error after which no file of the agent can be read.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// A permanent error.
    Denied(String),
    Unreachable(String),
}

/// A connection to one agent. Clones share it.
#[derive(Clone)]
pub(crate) struct FileApi(Arc<Mutex<Result<AgentClient, Failure>>>);

/// An entry of a directory, or the target of a symlink in it.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) struct Entry {
    /// File name. The agent sends the full path.
    #[serde(rename = "path", deserialize_with = "file_name")]
    pub(crate) name: String,
    pub(crate) size: u64,
    mtime: f64,
    /// Mode string in the format of `ls -l`.
    mode: String,
    #[serde(rename = "uid")]
    pub(crate) owner: String,
}

impl Entry {
    pub(crate) fn is_directory(&self) -> bool {
        self.mode.starts_with('d')
    }

    pub(crate) fn is_file(&self) -> bool {
        self.mode.starts_with('-')
    }

    pub(crate) fn attributes(&self) -> Attributes {
        let bits = self.mode.bytes().skip(1);
        Attributes {
            mode: bits.fold(0, |mode, bit| (mode << 1) | u32::from(bit != b'-')),
            modified_secs: self.mtime as i64,
        }
    }
}

/// The directory in which the processes of a task run.
#[derive(Clone, Debug)]
pub(crate) struct Sandbox {
    pub(crate) path: String,
    /// `None` if this is the executor's directory itself, because the executor has created no sandbox.
    pub(crate) entry: Option<Entry>,
}

impl Sandbox {
    /// Finds the sandbox among the entries of the executor's directory.
    pub(crate) fn find(directory: &str, entries: &[Entry]) -> Self {
        let is_sandbox = |it: &&Entry| it.name == paths::SANDBOX && it.is_directory();
        let entry = entries.iter().find(is_sandbox).cloned();
        let path = match entry {
            Some(_) => format!("{directory}/{}", paths::SANDBOX),
            None => directory.to_owned(),
        };
        Self { path, entry }
    }

    /// Returns whether the task's user may read `entry`. A symlink can point to the executor's private files.
    pub(crate) fn may_read(&self, entry: &Entry) -> bool {
        let is_public = entry.attributes().mode & 0o004 != 0;
        let is_owner = |own: &Entry| own.owner == entry.owner || own.owner == "root";
        is_public || self.entry.as_ref().is_none_or(is_owner)
    }
}

impl FileApi {
    pub(crate) fn new(client: AgentClient) -> Self {
        Self(Arc::new(Mutex::new(Ok(client))))
    }

    #[cfg(test)]
    pub(crate) fn unreachable() -> Self {
        Self(Arc::new(Mutex::new(Err(Failure::Unreachable(
            String::new(),
        )))))
    }

    /// Returns the error that makes all further requests fail, if any.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.0.lock().as_ref().err().cloned()
    }

    /// Lists a directory, sorted by name. A file has no entries.
    pub(crate) fn list(&self, path: &str) -> io::Result<Vec<Entry>> {
        self.get(&format!("/files/browse?path={}", percent::encode(path)))
    }

    pub(crate) fn open(&self, directory: &str, entry: &Entry) -> RemoteFile {
        RemoteFile {
            api: self.clone(),
            path: percent::encode(&format!("{directory}/{}", entry.name)),
            size: entry.size,
            position: 0,
        }
    }

    fn get<T: DeserializeOwned>(&self, target: &str) -> io::Result<T> {
        let mut state = self.0.lock();
        let failure = match state
            .as_mut()
            .map(|client| rt::block_on(client.get(target)))
        {
            Ok(Ok(response)) => match response.status {
                200 => return Ok(serde_json::from_slice(&response.body)?),
                404 => return Err(ErrorKind::NotFound.into()),
                400 => {
                    return Err(io::Error::other(
                        "Mesos does not follow symlinks out of the sandbox",
                    ));
                }
                status @ (401 | 403) => Failure::Denied(format!(
                    "its Mesos agent denies access (HTTP {status}): add the principal of \
                     -framework_authentication_file to the agent's --http_credentials and access_sandboxes ACL, \
                     or use `aurora task ssh`"
                )),
                500 => {
                    let reason = String::from_utf8_lossy(&response.body);
                    return Err(io::Error::other(reason.trim().to_owned()));
                }
                status => Failure::Unreachable(format!("its Mesos agent returned HTTP {status}")),
            },
            Ok(Err(why)) => Failure::Unreachable(why.to_string()),
            Err(failure) => failure.clone(),
        };
        *state = Err(failure.clone());
        let (Failure::Denied(why) | Failure::Unreachable(why)) = failure;
        Err(io::Error::other(why))
    }
}

/// A file accessed by name, which may be replaced by another file at any time.
pub(crate) struct RemoteFile {
    api: FileApi,
    /// Percent-encoded.
    path: String,
    size: u64,
    position: u64,
}

impl RemoteFile {
    /// Makes one request, which returns at most 16 pages.
    fn read_some(&self, offset: u64, count: u64) -> io::Result<Vec<u8>> {
        #[derive(Deserialize)]
        struct Chunk {
            #[serde(deserialize_with = "raw_bytes")]
            data: Vec<u8>,
        }
        let target = format!(
            "/files/read?offset={offset}&length={count}&path={}",
            self.path
        );
        let Chunk { mut data } = self.api.get(&target)?;
        data.truncate(count as usize);
        Ok(data)
    }
}

impl ReadAt for RemoteFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.size)
    }

    fn read_part(&self, offset: u64, count: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let read = bytes.len() as u64;
            if read == count || offset + read >= self.size {
                return Ok(bytes);
            }
            let more = self.read_some(offset + read, count - read)?;
            if more.is_empty() {
                return Ok(bytes);
            }
            bytes.extend(more);
        }
    }
}

impl Read for RemoteFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.read_some(self.position, buffer.len() as u64)?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }
}

/// Mesos writes bytes into JSON strings unchanged, whether or not they are UTF-8.
fn raw_bytes<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    struct RawBytes;

    impl Visitor<'_> for RawBytes {
        type Value = Vec<u8>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a string")
        }

        fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
            Ok(bytes.to_vec())
        }
    }

    from.deserialize_bytes(RawBytes)
}

fn file_name<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let path = raw_bytes(from)?;
    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    Ok(String::from_utf8_lossy(name).into_owned())
}
