//! `-native_log_zk_group_path`: the log's replicas discover each other in ZooKeeper, as upstream's do.
//!
//! Each registers its address. Once all `2 * quorum - 1` are registered and have the same replica key, the list is
//! stored beside the log: later starts need neither ZooKeeper nor the other replicas.

mod key_exchange;
mod roster;

pub(super) use key_exchange::KeyFiles;

use super::exit::Failure;
use super::notify::Notifier;
use crate::daemon::timeouts;
use aurora_base::address::HostPort;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_base::{config_file, durable};
use aurora_net::keys::SecretKey;
use aurora_net::rt::{self, Notify};
use aurora_zookeeper::member::{Endpoint, PREFIX};
use aurora_zookeeper::{Directory, Node, RegistrationEvent, RegistrationThread, Watch, WatchEvent};
use key_exchange::KeyExchange;
use roster::{Entry, Roster};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The discovered replicas and this replica's registration.
#[derive(Debug)]
pub(super) struct Group {
    /// The replicas in the format of `-native_log_peers`.
    pub(super) peers: String,
    /// The host of this replica in `peers`.
    pub(super) host: String,
    pub(super) keeper: RegistrationThread,
}

/// Settings for peer discovery.
#[derive(Clone, Debug)]
pub(super) struct PeerDiscovery {
    pub(super) directory: Directory,
    /// The size of the ensemble.
    pub(super) size: usize,
    pub(super) hostname: String,
    /// The address of the peer port, if it is bound to a single one.
    pub(super) ip: Option<IpAddr>,
    pub(super) port: u16,
    pub(super) log: PathBuf,
    /// The keys that a new ensemble may replace; `None` if the operator manages them.
    pub(super) key_files: Option<KeyFiles>,
}

impl PeerDiscovery {
    /// Registers this replica and waits indefinitely for the others.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be written.
    pub(super) async fn join(
        &self,
        key: &SecretKey,
        notifier: &Notifier,
    ) -> Result<Group, Failure> {
        let file = aurora_net::keys::key_base_path(&self.log).with_extension("peers");
        let stored = config_file::read(&file).ok();
        let host = self.host(stored.as_deref());
        let mut entry = Entry::new(
            Endpoint {
                host: host.clone(),
                port: self.port,
            },
            key,
        );
        if let Some(peers) = stored {
            // Publish no key fingerprint once the peers are known: a rotation would outdate it, and the log's handshake
            // compares the keys anyway.
            entry.fingerprint = None;
            let keeper = self.register(&entry, Arc::default())?;
            return Ok(Group {
                peers: peers.trim().to_owned(),
                host,
                keeper,
            });
        }
        let exchange = self
            .key_files
            .clone()
            .filter(|_| aurora_replog::is_unused(&self.log));
        let exchange = exchange.map(|files| KeyExchange::new(files, key));
        entry.public_key = exchange.as_ref().map(KeyExchange::public_key);
        let (peers, keeper) = self.wait_for_peers(entry, exchange, notifier).await?;
        // Write durably: a list truncated by a power loss would describe a different ensemble.
        store(&file, &peers)
            .map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
        log::info!("found all replicas of the log in ZooKeeper: {peers}");
        Ok(Group {
            peers,
            host,
            keeper,
        })
    }

    /// Returns the host name, or the IP address if the peer port is not reachable by name or the stored list uses the
    /// address.
    fn host(&self, stored: Option<&str>) -> String {
        let Some(ip) = self.ip else {
            return self.hostname.clone();
        };
        let uses_ip = match stored {
            Some(peers) => peers
                .trim()
                .split(',')
                .any(|it| it == format!("{ip}:{}", self.port)),
            None => !HostPort::new(&self.hostname, 0)
                .resolve()
                .any(|it| it.ip() == ip),
        };
        if uses_ip {
            ip.to_string()
        } else {
            self.hostname.clone()
        }
    }

    fn register(&self, entry: &Entry, status: Arc<Status>) -> io::Result<RegistrationThread> {
        let node = Node {
            directory: self.directory.path.clone(),
            name: PREFIX.to_owned(),
            data: entry.encode(),
            replaces_older: false,
        };
        let registration = self.directory.registration(node);
        RegistrationThread::start(registration, move |event| {
            log::debug!("ZooKeeper log group event: {event:?}");
            *status.registration_error.lock() = match event {
                RegistrationEvent::Error(reason) => Some(reason),
                RegistrationEvent::Left | RegistrationEvent::Registered(_) => None,
            };
        })
    }

    async fn wait_for_peers(
        &self,
        mut entry: Entry,
        mut exchange: Option<KeyExchange>,
        notifier: &Notifier,
    ) -> Result<(String, RegistrationThread), Failure> {
        let status = Arc::<Status>::default();
        let mut keeper = self.register(&entry, Arc::clone(&status))?;
        let watched = Arc::clone(&status);
        let _watch = Watch::start(self.directory.clone(), move |event| watched.apply(event))?;
        let mut logged = (String::new(), clock::now());
        loop {
            let changed = status.changed.listen();
            let roster = status.roster.lock().clone();
            if let (Some(exchange), Some(Ok(roster))) = (&mut exchange, &roster)
                && let Some(next) = exchange.advance(&entry, roster, self.size)?
            {
                entry = next;
                let old =
                    std::mem::replace(&mut keeper, self.register(&entry, Arc::clone(&status))?);
                rt::unblock(move || drop(old)).await;
            }
            match roster.map(|roster| roster?.peers(&entry, self.size)) {
                Some(Ok(peers)) => return Ok((peers, keeper)),
                Some(Err(reason)) => {
                    let error = status.registration_error.lock().clone();
                    let reason = error.map_or(reason, |error| format!("cannot register: {error}"));
                    self.report(&reason, &mut logged, notifier);
                }
                None => {}
            }
            rt::timeout(timeouts::PEER_WAIT_WATCHDOG_INTERVAL, changed)
                .await
                .ok();
        }
    }

    fn report(&self, reason: &str, logged: &mut (String, Instant), notifier: &Notifier) {
        let Directory { ensemble, path, .. } = &self.directory;
        let text = format!("Waiting for peers in ZooKeeper at {ensemble}{path}: {reason}");
        notifier.waiting(&text);
        let now = clock::now();
        let interval = if logged.0 == text {
            timeouts::PEER_WAIT_REMINDER_INTERVAL
        } else {
            timeouts::PEER_WAIT_LOG_INTERVAL_MIN
        };
        if now.since(logged.1) >= interval {
            log::warn!("{text}");
            *logged = (text, now);
        }
    }
}

/// The latest state reported by the ZooKeeper threads.
#[derive(Default)]
struct Status {
    roster: Mutex<Option<Result<Roster, String>>>,
    registration_error: Mutex<Option<String>>,
    changed: Notify,
}

impl Status {
    fn apply(&self, event: WatchEvent) {
        *self.roster.lock() = Some(match event {
            WatchEvent::Children(nodes) => Ok(Roster::decode(&nodes)),
            WatchEvent::Error(reason) => Err(format!("{reason}; check -zk_endpoints")),
            WatchEvent::Missing(_) => Ok(Roster::default()),
            WatchEvent::State(_) => return,
        });
        self.changed.notify_all();
    }
}

fn store(file: &Path, peers: &str) -> io::Result<()> {
    let file = std::path::absolute(file)?;
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let directory = file.parent().unwrap_or(Path::new("/"));
    durable::write(directory, &name, format!("{peers}\n").as_bytes())
}
