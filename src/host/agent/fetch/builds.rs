//! Finds and reads the result of a step through the leading scheduler. Everything blocks.

use super::BundleSource;
use aurora_net::frames::Connection;
use aurora_protocol::builds::{
    BuildAction, BuildRequest, CHUNK_BYTES_MAX, Chunk, ChunkQuery, FileRange, Location,
};
use aurora_protocol::bundles::{Request, decode, encode};
use serde::de::DeserializeOwned;
use std::collections::VecDeque;
use std::io::{self, Cursor, ErrorKind, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;

/// What a range costs besides its path and content. It also limits the files that the sender opens for one chunk.
const RANGE_BYTES: u64 = 512;

/// The requests of one task about one step. An error that a retry may fix is [`ErrorKind::NotConnected`].
#[derive(Clone)]
pub(crate) struct BuildLink {
    pub(crate) source: BundleSource,
    pub(crate) task: String,
    pub(crate) key: String,
    pub(crate) is_killed: Arc<dyn Fn() -> bool + Send + Sync>,
}

/// The leader's address, and a connection to it.
pub(crate) struct LeaderConnection(String, Connection);

fn transient(error: io::Error) -> io::Error {
    io::Error::new(ErrorKind::NotConnected, error)
}

impl BuildLink {
    pub(super) fn connect(&self) -> io::Result<LeaderConnection> {
        let leader = self.source.leader().ok_or(ErrorKind::NotConnected)?;
        let connection = self.source.connect(&leader).map_err(transient)?;
        Ok(LeaderConnection(leader, connection))
    }

    pub(super) fn call<T: DeserializeOwned>(
        &self,
        to: &mut LeaderConnection,
        action: BuildAction,
    ) -> io::Result<T> {
        if (self.is_killed)() {
            return Err(ErrorKind::NotConnected.into());
        }
        let LeaderConnection(leader, connection) = to;
        let (task, key) = (self.task.clone(), self.key.clone());
        let request = encode(&Request::Build(BuildRequest { task, key, action }));
        self.source
            .step(leader, connection.writer.send(&request))
            .map_err(transient)?;
        decode(
            &self
                .source
                .step(leader, connection.reader.receive())
                .map_err(transient)?,
        )
    }

    /// While the returned connection is open, the leader chooses no other host.
    pub(crate) fn locate(
        &self,
        age_ms: u64,
        excluded: Vec<String>,
    ) -> io::Result<(Location, LeaderConnection)> {
        let mut connection = self.connect()?;
        let location = self.call(&mut connection, BuildAction::Locate { age_ms, excluded })?;
        Ok((location, connection))
    }

    /// Returns the concatenated content of files of these sizes.
    pub(crate) fn read<'a>(
        &'a self,
        holder: &'a str,
        digest: &'a str,
        files: impl IntoIterator<Item = (PathBuf, u64)>,
    ) -> io::Result<RemoteFiles<'a>> {
        let whole = |(path, length): (PathBuf, u64)| FileRange {
            path: path.into_os_string().into_vec(),
            offset: 0,
            length,
        };
        Ok(RemoteFiles {
            link: self,
            connection: self.connect()?,
            holder,
            digest,
            pending: files
                .into_iter()
                .map(whole)
                .filter(|it| it.length > 0)
                .collect(),
            chunk: Cursor::default(),
        })
    }
}

pub(crate) struct RemoteFiles<'a> {
    link: &'a BuildLink,
    connection: LeaderConnection,
    holder: &'a str,
    digest: &'a str,
    pending: VecDeque<FileRange>,
    chunk: Cursor<Vec<u8>>,
}

impl RemoteFiles<'_> {
    fn next_ranges(&mut self) -> Vec<FileRange> {
        let (mut ranges, mut room) = (Vec::new(), CHUNK_BYTES_MAX);
        while let Some(next) = self.pending.front_mut() {
            room = room.saturating_sub(RANGE_BYTES + next.path.len() as u64);
            if room == 0 {
                break;
            }
            let length = next.length.min(room);
            ranges.push(FileRange {
                length,
                ..next.clone()
            });
            room -= length;
            next.offset += length;
            next.length -= length;
            if next.length == 0 {
                self.pending.pop_front();
            }
        }
        ranges
    }
}

impl Read for RemoteFiles<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 && !self.pending.is_empty() {
            let query = ChunkQuery {
                digest: self.digest.to_owned(),
                ranges: self.next_ranges(),
            };
            let action = BuildAction::Read(self.holder.to_owned(), query);
            match self.link.call(&mut self.connection, action)? {
                Chunk::Content(bytes) => self.chunk = Cursor::new(bytes),
                Chunk::Damaged(reason) => {
                    return Err(io::Error::new(ErrorKind::InvalidData, reason));
                }
            }
        }
        self.chunk.read(buffer)
    }
}
