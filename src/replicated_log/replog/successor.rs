//! Marks a log that a restore has replaced.
//!
//! The mark is a file, because a replica that returns alone has no quorum to write an entry. It is in the replica's
//! directory, so that it goes wherever the log is moved. A marked replica connects to no peer: its vote could make
//! another one the leader.

use super::handle::LogHandle;
use super::layout;
use aurora_base::clock::Timestamp;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::{durable, tagged_struct};
use std::path::Path;
use std::{fs, io};

const FILE: &str = "replaced";

/// The cluster that has replaced a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Successor {
    /// Its ID, in 32 hexadecimal digits.
    pub cluster: String,
    /// The `host:port` of its leader for clients.
    pub leader: String,
}

tagged_struct!(Successor { 0 cluster, 1 leader });

impl Successor {
    /// Reads the mark of the log in `path`. A corrupt one still counts.
    pub fn load(path: &Path) -> Option<Self> {
        let bytes = fs::read(layout::replica_path(path).join(FILE)).ok()?;
        Some(Decoder::message(&bytes).finish().unwrap_or_default())
    }
}

impl LogHandle {
    /// Returns the cluster that has replaced this log.
    pub fn successor(&self) -> Option<Successor> {
        self.shared.lock().successor.clone()
    }

    /// Whether the log was initialized before `time`, at which the rounds of a log begin.
    pub fn predates(&self, time: Timestamp) -> bool {
        let members = self.ensemble().members;
        members
            .iter()
            .all(|it| it.promised < layout::first_ballot(time))
    }

    /// Marks the log as replaced, and disconnects it from its peers. Blocks while the file is written.
    ///
    /// # Errors
    ///
    /// The file cannot be written. The mark then lasts until the process exits.
    pub fn stand_down(&self, successor: Successor) -> io::Result<()> {
        let bytes = Encoder::message(Vec::new()).finish(&successor);
        let written = durable::write(&layout::replica_path(&self.path), FILE, &bytes);
        self.shared.lock().successor = Some(successor);
        if let Some(network) = &self.network {
            network.isolate();
        }
        self.shared.activity.notify_all();
        written
    }
}
