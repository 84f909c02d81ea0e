//! Queries the source of a move through the leading scheduler. Everything blocks.

use super::{BuildLink, LeaderConnection};
use crate::timeouts;
use aurora_base::clock;
use aurora_net::rt;
use aurora_protocol::builds::BuildAction;
use aurora_protocol::data_transfer::{DataQuery, DataResponse};
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::io::{self, ErrorKind};

pub(crate) struct DataLink {
    link: BuildLink,
    connection: Cell<Option<LeaderConnection>>,
}

impl DataLink {
    pub(crate) fn new(link: BuildLink) -> Self {
        let connection = Cell::default();
        Self { link, connection }
    }

    /// Fails like [`Self::call`] if the task is killed.
    pub(crate) fn check_alive(&self) -> io::Result<()> {
        if (self.link.is_killed)() {
            return Err(io::Error::new(
                ErrorKind::NotConnected,
                "The task was killed.",
            ));
        }
        Ok(())
    }

    /// The error is [`ErrorKind::NotConnected`] if the source stays unreachable, or the task is killed.
    pub(crate) fn call<T: DeserializeOwned>(&self, query: &DataQuery) -> io::Result<T> {
        let deadline = clock::now() + timeouts::DATA_CALL;
        while clock::now() < deadline && !(self.link.is_killed)() {
            match self.attempt(query) {
                Ok(DataResponse::Found(found)) => return Ok(found),
                Ok(DataResponse::Failed(reason)) => {
                    return Err(io::Error::other(format!("On the old host: {reason}")));
                }
                Err(error) if error.kind() != ErrorKind::NotConnected => return Err(error),
                Err(error) => log::debug!("task {}: {error}", self.link.task),
            }
            rt::block_on(rt::sleep(timeouts::DATA_CALL_RETRY_INTERVAL));
        }
        let message =
            "The old host does not respond. Once it is connected, repeat the command to continue.";
        Err(io::Error::new(ErrorKind::NotConnected, message))
    }

    fn attempt<T: DeserializeOwned>(&self, query: &DataQuery) -> io::Result<T> {
        let mut connection = self
            .connection
            .take()
            .map_or_else(|| self.link.connect(), Ok)?;
        let response = self
            .link
            .call(&mut connection, BuildAction::Data(query.clone()))?;
        self.connection.set(Some(connection));
        Ok(response)
    }
}
