//! Reads the nodes of a directory, such as the members of a server set.

use super::access::Access;
use super::directory::{Directory, DirectoryReader, WatchEvent};
use super::ensemble::Ensemble;
use aurora_base::clock;
use std::time::Duration;
use thiserror::Error;

/// An error reading a directory.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The directory does not exist.
    #[error("ZooKeeper at {0} has no node {1}")]
    Missing(Ensemble, String),
    /// No server responded in time, or the request was rejected.
    #[error("ZooKeeper at {0} cannot be read: {1}")]
    Unreachable(Ensemble, String),
}

/// Reads the nodes of `directory` whose names start with `prefix`, sorted by name. Times out after `limit`.
///
/// # Errors
///
/// See [`ReadError`].
pub fn read_children(
    ensemble: &Ensemble,
    directory: &str,
    prefix: &'static str,
    limit: Duration,
) -> Result<Vec<Vec<u8>>, ReadError> {
    let mut reader = DirectoryReader::new(Directory {
        ensemble: ensemble.clone(),
        access: Access::default(),
        session_timeout: limit,
        path: directory.to_owned(),
        prefix,
    });
    let until = clock::now() + limit;
    let unreachable = |reason| Err(ReadError::Unreachable(ensemble.clone(), reason));
    let mut last_error = "no server responded in time".to_owned();
    let result = loop {
        if clock::now() >= until {
            break unreachable(last_error);
        }
        match reader.advance(until, None) {
            Some(WatchEvent::Children(children)) => break Ok(children),
            Some(WatchEvent::Error(reason)) if reader.is_connected() => break unreachable(reason),
            Some(WatchEvent::Error(reason)) => last_error = reason,
            Some(WatchEvent::Missing(path)) => {
                break Err(ReadError::Missing(ensemble.clone(), path));
            }
            Some(WatchEvent::State(_)) | None => {}
        }
    };
    reader.close();
    result
}
