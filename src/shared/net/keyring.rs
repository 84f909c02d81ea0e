//! A replica's keys across rotations, and the protocol with which a host catches up on a rotation that it missed.
//!
//! A host that is rejected with its old key dials [`Protocol::Renew`]. Its *ticket*, which is derived from an earlier
//! replica key and its own public key, authenticates the scheduler: no other worker knows it. The host key
//! authenticates the host. A removed host has both, but is no longer listed.

use super::frames::{self, ConnectionError};
use super::host_key::HostKey;
use super::keys::{self, KeyKind, SecretKey};
use super::listener::Incoming;
use super::{Protocol, machine, rt};
use crate::timeouts;
use async_channel::Receiver;
use aurora_base::missing::MissingOk;
use aurora_base::sync::Mutex;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::{durable, tagged_enum, tagged_struct};
use smol::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, fs, io};

const MESSAGE_BYTES_MAX: usize = 1 << 16;

/// Why a key file of a replica could not be read or written.
#[derive(Debug, thiserror::Error)]
enum FileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Key(#[from] keys::KeyError),
    #[error("no key")]
    EmptyRing,
    #[error("{error}; {copy} has the new key")]
    StoredElsewhere {
        error: keys::KeyError,
        copy: PathBuf,
    },
}

/// The replica keys of a cluster, and who may have them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Ring {
    /// In hexadecimal, the current one first.
    pub keys: Vec<String>,
    /// The public keys of the members at the last rotation.
    pub members: Vec<String>,
}

impl Ring {
    /// Returns the keys, the current one first.
    pub fn keys(&self) -> impl Iterator<Item = SecretKey> {
        self.keys
            .iter()
            .filter_map(|it| from_hex(KeyKind::Replica, it))
    }
}

/// Decodes a key.
pub fn from_hex(kind: KeyKind, digits: &str) -> Option<SecretKey> {
    Some(SecretKey::from_bytes(
        kind,
        hex::FromHex::from_hex(digits).ok()?,
    ))
}

/// A scheduler's response to a host. Does not implement `Debug`, because it may contain keys.
pub enum Renewal {
    /// The scheduler has nothing for this host.
    Unknown,
    /// The host was removed from the cluster.
    Removed,
    /// For a member of the log.
    Replica(Ring),
    Agent {
        /// The agent key, in hexadecimal.
        key: String,
        /// The fingerprints of its predecessors. A lagging scheduler must not take an agent back to one of them.
        retired: Vec<String>,
    },
}

tagged_struct!(Ring { 0 keys, 1 members });
tagged_enum! {
    Renewal { 0 Unknown, 1 Removed, 2 Replica(ring), 3 Agent { 0 key, 1 retired } }
}

fn ticket_id(public: &str) -> u64 {
    let id = public
        .get(..16)
        .and_then(|it| u64::from_str_radix(it, 16).ok());
    id.unwrap_or_default()
}

fn derive_ticket(replica_key: &SecretKey, id: u64) -> SecretKey {
    SecretKey::from_bytes(
        KeyKind::Token,
        replica_key.derive(&format!("ticket {id:016x}")),
    )
}

/// Requests the current keys from the scheduler at `address`. Any failure counts as [`Renewal::Unknown`].
pub async fn request(address: &str, ticket: SecretKey, host: &Arc<HostKey>) -> Renewal {
    let key = ticket
        .with_id(ticket_id(&host.public()))
        .with_host(Some(Arc::clone(host)));
    let exchange = async {
        let stream = TcpStream::connect(address).await?;
        let mut connection = frames::dial(
            stream,
            Protocol::Renew,
            &key,
            MESSAGE_BYTES_MAX,
            timeouts::KEY_RENEWAL,
        )
        .await?;
        Ok::<_, ConnectionError>(
            Decoder::message(&connection.reader.receive().await?)
                .finish()
                .ok(),
        )
    };
    match rt::timeout(timeouts::KEY_RENEWAL, exchange).await {
        Ok(Ok(Some(renewal))) => renewal,
        _ => Renewal::Unknown,
    }
}

/// The keys of one replica.
pub struct Keyring {
    /// The current replica key. Its clones follow a rotation.
    pub key: SecretKey,
    /// The file of that key.
    pub key_file: PathBuf,
    /// `None` if it cannot be stored.
    pub host: Option<Arc<HostKey>>,
    /// Whether the replica has ever been copied from another machine.
    pub is_clone: bool,
    ring_file: PathBuf,
    ring: Mutex<Ring>,
    is_revoked: AtomicBool,
    /// Whether the files lack the current keys.
    is_unsaved: AtomicBool,
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keyring")
    }
}

/// Returns the file that describes the machine of the replica in `log`.
pub fn machine_file(log: &Path) -> PathBuf {
    companion_file(
        &std::path::absolute(log).unwrap_or_default(),
        "host-key.machine",
    )
}

fn companion_file(log: &Path, extension: &str) -> PathBuf {
    keys::with_suffix(&keys::key_base_path(log), extension)
}

/// Returns the file that exists if the replica in `log` was copied from another machine.
fn clone_marker(log: &Path) -> PathBuf {
    companion_file(log, "host-key.cloned")
}

fn open_host_key(log: &Path, address: &str) -> Result<HostKey, FileError> {
    let file = companion_file(log, "host-key");
    let record = machine_file(log);
    let name = record.file_name().unwrap_or_default().to_string_lossy();
    let directory = file.parent().unwrap_or(&file);
    let disown = || {
        // DURABILITY: `machine::claim` syncs the directory afterwards, when it writes the new record.
        fs::write(clone_marker(log), [])?;
        fs::remove_file(&file).missing_ok().map(drop)
    };
    if let Some(facts) = machine::claim(directory, &name, address, disown)? {
        log::warn!(
            "{name} was copied from another machine ({facts} changed); generating a new one",
            name = file.file_name().unwrap_or_default().display()
        );
    }
    Ok(HostKey::open(&file)?)
}

impl Keyring {
    /// Opens the files next to the `log` directory. If a rotation has replaced `key`, continues with its successor.
    pub fn open(key: SecretKey, key_file: PathBuf, log: &Path, address: &str) -> Arc<Self> {
        let log = &std::path::absolute(log.components().as_path()).unwrap_or_default();
        let host = open_host_key(log, address).inspect_err(|error| {
            log::error!(
                "this replica has no host key, so the cluster's keys cannot be rotated: {error}"
            );
        });
        let keyring = Self {
            ring: Mutex::new(Ring {
                keys: vec![hex::encode(key.bytes())],
                members: Vec::new(),
            }),
            ring_file: companion_file(log, "keyring"),
            host: host.ok().map(Arc::new),
            is_clone: clone_marker(log).exists(),
            key,
            key_file,
            is_revoked: AtomicBool::new(false),
            is_unsaved: AtomicBool::new(false),
        };
        let stored = fs::read(&keyring.ring_file).unwrap_or_default();
        keyring.adopt(Decoder::message(&stored).finish().unwrap_or_default());
        Arc::new(keyring)
    }

    /// Deletes the identity of a stopped replica that is about to join a cluster. Returns the file of its earlier keys,
    /// which must not stay in place.
    pub fn reset(log: &Path) -> PathBuf {
        drop(fs::remove_file(companion_file(log, "host-key")));
        drop(fs::remove_file(machine_file(log)));
        drop(fs::remove_file(clone_marker(log)));
        companion_file(log, "keyring")
    }

    /// Returns the current and the earlier keys.
    pub fn ring(&self) -> Ring {
        self.ring.lock().clone()
    }

    /// Returns the ticket of the host with this public key.
    pub fn ticket(&self, public: &str) -> SecretKey {
        derive_ticket(&self.key, ticket_id(public))
    }

    /// Switches to `ring` if it contains the current key, so that keys only move forward and a key that an operator has
    /// installed stays. Returns whether it does. Blocks while the files are written.
    pub fn adopt(&self, ring: Ring) -> bool {
        let mut own = self.ring.lock();
        debug_assert!(!own.keys.is_empty(), "a replica always has a key");
        if !ring.keys.contains(&own.keys[0]) {
            return false;
        }
        let Some(newest) = ring.keys().next() else {
            return false;
        };
        if *own != ring {
            let is_rotated = newest.bytes() != self.key.bytes();
            if let Err(error) = self.store(&ring) {
                log::error!("cannot store the rotated replica key: {error}");
            } else if is_rotated {
                log::info!(
                    "the replica key was rotated; {} has the new one",
                    self.key_file.display()
                );
            }
            self.key.rotate(newest.bytes());
        }
        *own = ring;
        true
    }

    /// Writes the files again if that has failed, as on a full disk. Returns whether they are current. Blocks.
    pub fn repair(&self) -> bool {
        if !self.is_unsaved.load(Ordering::Relaxed) {
            return true;
        }
        self.store(&self.ring.lock()).is_ok()
    }

    fn store(&self, ring: &Ring) -> Result<(), FileError> {
        self.is_unsaved.store(true, Ordering::Relaxed);
        let name = self
            .ring_file
            .file_name()
            .unwrap_or_default()
            .to_string_lossy();
        let directory = self.ring_file.parent().unwrap_or(&self.ring_file);
        let bytes = Encoder::message(Vec::new()).finish(ring);
        if !fs::read(&self.ring_file).is_ok_and(|it| it == bytes) {
            durable::write(directory, &name, &bytes)?;
        }
        let newest = ring.keys().next().ok_or(FileError::EmptyRing)?;
        let copy = self.ring_file.with_extension("replica.key");
        if let Err(error) = keys::update(&self.key_file, &newest) {
            // The key file may be read-only. Operators still need the new key in a file, to restore backups with it.
            keys::update(&copy, &newest)?;
            return Err(FileError::StoredElsewhere { error, copy });
        }
        if copy != self.key_file {
            drop(fs::remove_file(copy));
        }
        self.is_unsaved.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Asks a replica that has rejected this one's key for its successor.
    pub async fn renew(&self, address: &str) -> Renewal {
        let Some(host) = &self.host else {
            return Renewal::Unknown;
        };
        match request(address, self.ticket(&host.public()), host).await {
            // Ignore a ring that lacks this replica's key: it does not come from a rotation of that key.
            Renewal::Replica(ring) if !self.adopt(ring.clone()) => Renewal::Unknown,
            Renewal::Removed => {
                self.is_revoked.store(true, Ordering::Relaxed);
                Renewal::Removed
            }
            renewal => renewal,
        }
    }

    /// Whether another replica has reported that this one was removed.
    pub fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::Relaxed)
    }

    /// Serves renewals until the listener closes. `other` responds to the public keys that are not those of members.
    pub async fn serve(
        self: Arc<Self>,
        connections: Receiver<Incoming>,
        other: impl Fn(&str) -> Renewal + Clone + Send + 'static,
    ) {
        while let Ok(mut incoming) = connections.recv().await {
            let (ring, other) = (self.ring(), other.clone());
            let serving = async move {
                let id = incoming.read_token_id().await?;
                // The host may have missed several rotations, so its ticket can be from any earlier key.
                let tickets = Vec::from_iter(ring.keys().map(|key| derive_ticket(&key, id)));
                let (mut connection, _slot) = incoming.handshake_any(&tickets, 0).await?;
                let renewal = match connection.host().filter(|it| ticket_id(it) == id) {
                    Some(host) if ring.members.contains(&host) => Renewal::Replica(ring),
                    Some(host) => other(&host),
                    None => Renewal::Unknown,
                };
                let bytes = Encoder::message(Vec::new()).finish(&renewal);
                connection.writer.send(&bytes).await
            };
            rt::spawn("renewal", async {
                drop(rt::timeout(timeouts::KEY_RENEWAL, serving).await)
            })
            .detach();
        }
    }
}
