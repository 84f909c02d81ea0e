//! Opens a replica and starts its run loop.

use super::control::{self, Control};
use super::error::OpenError;
use super::handle::{Command, Commands, LogEvent, LogHandle, ReplicaStatus, Shared};
use super::keyspace::FjallStore;
use super::layout::{self, PathContent};
use super::peers::{Network, NetworkOptions};
use super::reinstate::reinstate;
use super::removals::Removals;
use super::reserve;
use super::run::{Empty, Members, Receivers, Runner, Transport};
use super::successor::Successor;
use super::torn::Torn;
use super::wire::Hello;
use async_channel::{Receiver, Sender};
use aurora_base::advice;
use aurora_base::rng::Rng;
use aurora_base::version;
use aurora_logstore::disk::{Disk, DiskError};
use aurora_logstore::evidence::{EvidenceFile, EvidenceOpenError};
use aurora_logstore::store::{Store, StoreError};
use aurora_logstore::stored::{Evidence, StoredError};
use aurora_logstore::wal::{self, WalStore};
use aurora_net::keyring::Keyring;
use aurora_net::listener::Incoming;
use aurora_net::rt::Worker;
use aurora_paxos::{Incarnation, Member, Options, Position, Recovered, ReplicaId, Status, Timing};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Capacity of the command queue.
const COMMANDS_MAX: usize = 4096;
/// Capacity of the event channel.
const EVENTS_MAX: usize = 1024;

/// Options for opening a replica.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The directory given to `initialize`.
    pub path: PathBuf,
    /// `-native_log_quorum_size`.
    pub quorum_size: u32,
    /// Interval at which an uninitialized replica reports its status.
    pub empty_notice_interval: Duration,
    /// `-native_log_peers`: the `host:port` of every replica, including this one. Empty for a standalone scheduler.
    pub peers: Vec<String>,
    /// `-native_log_join`: members that an empty replica contacts to join.
    pub join: Vec<String>,
    /// The address at which peers reach this replica. Required for it to have peers.
    pub address: String,
    /// `-feature_level_delay`: delay from the start of a term until the log's feature level is raised.
    pub feature_level_delay: Duration,
}

/// The key and incoming connections for peer and control traffic.
#[derive(Debug)]
pub struct NetworkSetup {
    /// The key shared by all replicas, and this replica's own.
    pub keyring: Arc<Keyring>,
    /// Connections for `Protocol::Replica`.
    pub replicas: Receiver<Incoming>,
    /// Connections for `Protocol::Control`.
    pub operators: Receiver<Incoming>,
}

/// Whether `path` holds a replica.
pub fn is_initialized(path: &Path) -> bool {
    layout::replica_path(path).is_dir()
}

/// Whether `path` holds no replica, or one that has never stored an entry. Blocks.
pub fn is_unused(path: &Path) -> bool {
    let is_new = |(_, found): (Disk, Recovered)| {
        let positions = [found.configured, found.learned];
        positions == [Position::ZERO; 2] && found.accepted.is_empty() && !found.needs_incarnation
    };
    !is_initialized(path) || open_disk(path).is_ok_and(is_new)
}

/// Opens the replica in `options.path`. Creates one only when joining an existing ensemble.
///
/// Blocks while the log is read and verified. A missing or empty path is not an error: the status is then `Empty`,
/// reported periodically until the process is restarted on an initialized path or a peer reports that its ensemble has
/// a member at this replica's address. Otherwise the events are all retained entries, followed by `Leading` if the
/// replica is elected.
///
/// Without `setup`, the replica has no network connections.
///
/// # Errors
///
/// See [`OpenError`]. Retrying gives the same error, since the evidence is never adjusted to match.
pub fn open(
    options: LogOptions,
    setup: Option<NetworkSetup>,
    rng: Rng,
) -> Result<(LogHandle, Receiver<LogEvent>), OpenError> {
    let path = options.path.clone();
    let found = match layout::inspect(&path) {
        Ok(PathContent::Empty) => None,
        Ok(PathContent::Foreign(found)) => return Err(OpenError::Foreign { path, found }),
        Ok(PathContent::NotADirectory) => return Err(OpenError::NotADirectory { path }),
        Ok(PathContent::Replica) => match open_disk(&path) {
            Ok(opened) => Some(reinstate(&path, opened)?),
            Err(OpenError::Unproven { cause, .. }) => {
                let names_peers = options.peers.len() > 1 || !options.join.is_empty();
                recover_from_peers(&path, cause, names_peers)?
            }
            Err(error) => return Err(error),
        },
        Err(cause) => return Err(OpenError::Io { path, cause }),
    };
    start(options, setup, found, rng)
}

/// Starts a replica on an opened disk, or without one.
pub(super) fn start(
    options: LogOptions,
    setup: Option<NetworkSetup>,
    mut found: Option<(Disk, Recovered)>,
    rng: Rng,
) -> Result<(LogHandle, Receiver<LogEvent>), OpenError> {
    let path = options.path.clone();
    let removals = Removals::load(&path);
    if let Some((_, recovered)) = &mut found {
        check_quorum(&options, recovered, &removals)?;
        // A new single-replica log stores its address in its first entry.
        let members = &mut recovered.configuration.members;
        if recovered.configured == Position::ZERO && members.len() == 1 {
            for slot in members.values_mut() {
                slot.address = options.address.as_str().into();
            }
        }
    }
    let opening = OpenContext::new(options, removals, setup);
    let opened = match found {
        Some((disk, recovered)) => opening.start(disk, recovered, rng),
        None => Ok(opening.wait(rng)),
    };
    opened.map_err(|cause| OpenError::Io { path, cause })
}

/// Sets aside a replica that failed verification and opens an empty one in its place, which recovers from its peers as
/// a new incarnation. Returns `None` if the identity is lost too; a new replica may then join at the same address.
///
/// Fails for a replica without other members, since the lost data exists nowhere else. If the ensemble size is also
/// unreadable, `names_peers` (whether the flags list any peers) decides.
pub(super) fn recover_from_peers(
    path: &Path,
    cause: DiskError,
    names_peers: bool,
) -> Result<Option<(Disk, Recovered)>, OpenError> {
    let io = |cause| OpenError::Io {
        path: path.to_path_buf(),
        cause,
    };
    let evidence = EvidenceFile::open(&layout::evidence_path(path));
    let newest = match &evidence {
        Ok(file) => file.newest().ok(),
        Err(EvidenceOpenError::InUse) => {
            return Err(OpenError::InUse {
                path: path.to_path_buf(),
            });
        }
        Err(EvidenceOpenError::Io(_)) => None,
    };
    // Opening the database may modify it, so avoid that for a replica that clearly has no peers.
    let is_standalone = !names_peers && newest.is_some_and(|it| it.members.unwrap_or(1) == 1);
    if is_standalone || !member_count(path, newest).map_or(names_peers, |count| count > 1) {
        return Err(OpenError::Unproven {
            path: path.to_path_buf(),
            cause,
        });
    }
    let me = newest.map(|evidence| evidence.me);
    let aside = layout::set_aside(path, me).map_err(io)?;
    drop(evidence);
    log::error!(
        "the replica in {} cannot prove that it still holds everything it has acknowledged: {cause}. That data is not \
         used for voting; it is kept in {} for inspection, and the replica recovers from its peers{}. The disk may be \
         failing, or files were removed, restored or copied manually",
        path.display(),
        aside.display(),
        match me {
            Some(_) => " as a new incarnation",
            None => " under a new identity",
        }
    );
    match me {
        Some(_) => open_disk(path).map(Some),
        None => Ok(None),
    }
}

/// Returns the ensemble size according to the readable parts of a replica.
fn member_count(path: &Path, evidence: Option<Evidence>) -> Option<usize> {
    // fjall would create a missing database.
    let store_path = Some(layout::store_path(path)).filter(|it| it.is_dir());
    let database = store_path.and_then(|it| FjallStore::open(&it).ok());
    let store = database.and_then(|it| wrap_with_wal(path, &layout::replica_path(path), it).ok());
    Disk::member_count(store.as_ref().map(|store| store as &dyn Store), evidence)
}

/// Creates and opens a replica in an empty path that must catch up before voting.
pub(super) fn create_joining(path: &Path, me: Member) -> Result<(Disk, Recovered), OpenError> {
    layout::create_joining(path, me).map_err(|error| OpenError::Io {
        path: path.to_path_buf(),
        cause: std::io::Error::other(error.to_string()),
    })?;
    open_disk(path)
}

/// Opens and verifies the existing replica in `path`.
pub(super) fn open_disk(path: &Path) -> Result<(Disk, Recovered), OpenError> {
    open_directory(path, &layout::replica_path(path))
}

/// Opens and verifies a replica directory of the log in `path`.
pub(super) fn open_directory(
    path: &Path,
    directory: &Path,
) -> Result<(Disk, Recovered), OpenError> {
    let evidence = lock(path, directory)?;
    open_verified(path, directory, evidence).map_err(|cause| {
        let path = path.to_path_buf();
        match cause {
            // The stored data is intact and must not be set aside.
            DiskError::Evidence(_)
            | DiskError::Store(StoreError {
                is_environmental: true,
                ..
            })
            | DiskError::Stored(StoredError::Newer { .. }) => OpenError::Io {
                path,
                cause: std::io::Error::other(cause.to_string()),
            },
            cause => OpenError::Unproven { path, cause },
        }
    })
}

/// Opens the evidence file of a replica directory, which locks the replica.
pub(super) fn lock(path: &Path, directory: &Path) -> Result<EvidenceFile, OpenError> {
    let path = path.to_path_buf();
    EvidenceFile::open(&directory.join(layout::EVIDENCE)).map_err(|error| match error {
        EvidenceOpenError::InUse => OpenError::InUse { path },
        EvidenceOpenError::Io(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let cause = DiskError::Unproven("the evidence file is missing".to_owned());
            OpenError::Unproven { path, cause }
        }
        EvidenceOpenError::Io(cause) => OpenError::Io { path, cause },
    })
}

/// Opens a database and verifies it against the evidence, tolerating a last write torn by a power failure.
fn open_verified(
    path: &Path,
    directory: &Path,
    evidence: EvidenceFile,
) -> Result<(Disk, Recovered), DiskError> {
    // fjall would create a missing database.
    let store_path = directory.join(layout::STORE);
    if !store_path.is_dir() {
        return Err(DiskError::Unproven("the database is missing".to_owned()));
    }
    // A single replica acknowledges nothing before its evidence is written. With deferred evidence, only a write that
    // never fully reached the disk is known to be unacknowledged.
    let is_alone = evidence.newest()?.members == Some(1);
    let may_cut = |torn: &Torn| is_alone || torn.has_unwritten_sector();
    let (database, torn) = FjallStore::open_torn(&store_path, may_cut)?;
    let store = wrap_with_wal(path, directory, database);
    let opened = store.and_then(|store| Disk::open(Arc::new(store), evidence));
    if let Some(torn) = torn {
        match &opened {
            Ok((disk, _)) => log::warn!(
                "the last write before a crash or power failure was incomplete: its {} bytes are dropped. Nothing \
                 acknowledged is lost: the log ends with commit {}, as expected",
                torn.byte_count(),
                disk.sequence()
            ),
            Err(_) => {
                if let Err(error) = torn.restore() {
                    log::warn!("failed to restore the end of the journal: {error}");
                }
            }
        }
    }
    opened
}

/// Wraps the database of a replica directory with its write-ahead file.
fn wrap_with_wal(
    path: &Path,
    directory: &Path,
    database: FjallStore,
) -> Result<WalStore, DiskError> {
    let file = layout::open_wal(directory).map_err(|error| StoreError {
        doing: "opening the write-ahead file",
        cause: advice::explain(path, &error),
        is_environmental: true,
    })?;
    if let Err(error) = reserve::allocate(&directory.join(layout::WAL)) {
        log::warn!(
            "cannot allocate the log's reserve, so a full disk may stop the scheduler: {}",
            advice::explain(path, &error)
        );
    }
    WalStore::open(
        Arc::new(database),
        Box::new(file),
        wal::FILE_BYTES,
        path.to_path_buf(),
    )
}

/// Rejects a quorum size that implies different guarantees than the log provides. Flags that merely predate the last
/// membership change are accepted, since the stored quorum always applies.
fn check_quorum(
    options: &LogOptions,
    recovered: &Recovered,
    removals: &Removals,
) -> Result<(), OpenError> {
    let is_formed = recovered.configured > Position::ZERO;
    let (given, stored) = (options.quorum_size, recovered.configuration.quorum);
    let (members, named) = (recovered.configuration.members.len(), options.peers.len());
    let is_standalone = members == 1
        && recovered.status == Status::Voting
        && recovered.configuration.counts(recovered.me)
        && removals.is_empty();
    let fits_peers = (named / 2 + 1..=named).contains(&(given as usize));
    let fits_log = (stored as usize..=members.max(named)).contains(&(given as usize));
    // A replica that is not yet formed uses the flags, which have already been validated against each other.
    let is_open = !is_formed && members == 1 && named > 1;
    if is_open || fits_peers || fits_log || (named == 0 && given > 0 && !is_standalone) {
        return Ok(());
    }
    Err(OpenError::Quorum {
        given,
        stored,
        members,
    })
}

/// The parts of a replica that do not depend on whether it has a disk.
struct OpenContext {
    path: PathBuf,
    interval: Duration,
    options: Options,
    members: Members,
    setup: Option<NetworkSetup>,
    commands: Sender<Command>,
    command_rx: Receiver<Command>,
    events: Sender<LogEvent>,
    event_rx: Receiver<LogEvent>,
    boot_rng: Rng,
    /// A dedicated high-priority thread for the log and its connections. On a thread shared with clients, a few large
    /// responses in a row would delay heartbeats and trigger an election.
    worker: Worker,
}

impl OpenContext {
    fn new(options: LogOptions, removals: Removals, setup: Option<NetworkSetup>) -> Self {
        let (commands, command_rx) = async_channel::bounded(COMMANDS_MAX);
        let (events, event_rx) = async_channel::bounded(EVENTS_MAX);
        let address: Arc<str> = options.address.as_str().into();
        let has_peers = options.peers.len() > 1;
        // Nonces must differ between processes, even if a test passes the same seed.
        let mut boot_rng = Rng::from_os();
        let members = Members::new(&options, removals, &mut boot_rng);
        Self {
            path: options.path,
            interval: options.empty_notice_interval,
            options: Options {
                timing: Timing::default(),
                address,
                feature_level: version::feature_level(),
                feature_level_floor: version::FEATURE_LEVEL_FLOOR,
                feature_level_delay: options.feature_level_delay,
                has_peers,
            },
            members,
            setup,
            commands,
            command_rx,
            events,
            event_rx,
            boot_rng,
            worker: Worker::start_urgent("log"),
        }
    }

    /// Connects the run loop to the handles and the peers.
    fn connect(&mut self, hello: Hello, status: ReplicaStatus) -> (LogHandle, Receivers) {
        let shared = Arc::new(Shared::new(status));
        shared.lock().ensemble.me = hello.member;
        shared.lock().ensemble.address = Arc::clone(&hello.address);
        shared.lock().successor = Successor::load(&self.path);
        let mut transport = None;
        let mut network = None;
        if let Some(setup) = self.setup.take() {
            let (connected, events, entries) = Network::new(NetworkOptions {
                keyring: Arc::clone(&setup.keyring),
                hello,
                shared: Arc::clone(&shared),
                rng: Rng::from_seed(self.boot_rng.next_u64()),
                worker: self.worker.clone(),
            });
            if shared.lock().successor.is_some() {
                connected.isolate();
            }
            let control = Control {
                key: setup.keyring.key.clone(),
                commands: self.commands.downgrade(),
                shared: Arc::clone(&shared),
                network: connected.clone(),
            };
            let serving = control::serve(control, setup.operators);
            aurora_net::rt::spawn("operators", serving).detach();
            network = Some(connected.clone());
            transport = Some(Transport {
                network: connected,
                events,
                entries,
                incoming: setup.replicas,
            });
        }
        let handle = LogHandle {
            commands: self.commands.clone(),
            shared: Arc::clone(&shared),
            network,
            path: self.path.as_path().into(),
        };
        let receivers = Receivers {
            commands: Commands::new(self.command_rx.clone()),
            events: self.events.clone(),
            shared,
            transport,
            worker: self.worker.clone(),
        };
        (handle, receivers)
    }

    /// Starts a replica that has on-disk state.
    fn start(
        mut self,
        disk: Disk,
        recovered: Recovered,
        rng: Rng,
    ) -> std::io::Result<(LogHandle, Receiver<LogEvent>)> {
        let hello = self.members.first_hello(&disk, &recovered);
        let (handle, receivers) = self.connect(hello, ReplicaStatus::Recovering);
        let mut shown = handle.shared.lock();
        shown.ensemble.configuration = Some(Arc::new(recovered.configuration.clone()));
        shown.ensemble.is_formed = recovered.configured > Position::ZERO;
        drop(shown);
        let event_rx = self.event_rx;
        let runner = Runner::new(disk, recovered, self.options, receivers, self.members, rng)?;
        self.worker.spawn("replicated log", runner.run()).detach();
        Ok((handle, event_rx))
    }

    /// Starts an uninitialized replica.
    fn wait(mut self, rng: Rng) -> (LogHandle, Receiver<LogEvent>) {
        let member = Member {
            id: ReplicaId(self.boot_rng.next_u64().max(1)),
            incarnation: Incarnation(0),
        };
        let hello = Empty::hello(&self.members, member);
        let (handle, receivers) = self.connect(hello, ReplicaStatus::Empty);
        let empty = Empty {
            path: self.path,
            interval: self.interval,
            member,
            options: self.options,
            receivers,
            members: self.members,
            rng,
        };
        self.worker.spawn("empty replica", empty.run()).detach();
        (handle, self.event_rx)
    }
}
