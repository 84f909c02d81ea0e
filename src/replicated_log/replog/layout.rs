//! The files of a replica: their locations, creation and ownership.
//!
//! ```text
//! PATH/replica/evidence    two evidence slots; also the lock
//! PATH/replica/ahead       the write-ahead file, and the reserve beyond its end
//! PATH/replica/store/      the database
//! PATH/files/              owned by the scheduler, which stores the content of `Files` here
//! PATH/keys/               the scheduler's keys, if they cannot be next to PATH
//! PATH/.initializing/      an interrupted initialization; safe to delete
//! PATH/replica.unproven/   a replica that failed verification, kept for inspection
//! PATH/set-aside/N/        the previous contents, from before the host joined a cluster
//! ```
//!
//! `replica` is created by a single rename after its contents are durable, so a partial replica is never visible.

use super::error::InitializeError;
use super::keyspace::FjallStore;
use aurora_base::advice;
use aurora_base::clock::{self, Timestamp};
use aurora_base::missing::MissingOk;
use aurora_base::rng::Rng;
use aurora_logstore::disk::{Disk, InitialState};
use aurora_logstore::evidence::{EvidenceFile, EvidenceOpenError};
use aurora_logstore::wal;
use aurora_net::keys::LOG_KEYS_DIRECTORY;
use aurora_paxos::{Ballot, Configuration, Incarnation, Member, Replica, ReplicaId};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

const REPLICA: &str = "replica";
const UNFINISHED: &str = ".initializing";
const ASIDE: &str = "replica.unproven";
pub(crate) const SET_ASIDE: &str = "set-aside";
/// The subdirectory of the log directory that belongs to the scheduler.
pub const FILES_DIRECTORY: &str = "files";
/// The evidence file in a replica directory.
pub(crate) const EVIDENCE: &str = "evidence";
/// The write-ahead file in a replica directory.
pub(crate) const WAL: &str = "ahead";
/// The database in a replica directory.
pub(crate) const STORE: &str = "store";

/// The result of inspecting a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PathContent {
    /// The directory is empty or does not exist.
    Empty,
    /// The directory contains an unrelated file with this name.
    Foreign(String),
    NotADirectory,
    /// The directory contains a replica.
    Replica,
}

/// Inspects a path without modifying it.
///
/// # Errors
///
/// If it cannot be read.
pub(crate) fn inspect(path: &Path) -> io::Result<PathContent> {
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(PathContent::Empty),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return Ok(PathContent::NotADirectory);
        }
        Err(error) => return Err(error),
    };
    let mut foreign = None;
    for entry in entries {
        let name = entry?.file_name().to_string_lossy().into_owned();
        match name.as_str() {
            REPLICA => return Ok(PathContent::Replica),
            // The path may be the root of a file system.
            UNFINISHED | ASIDE | SET_ASIDE | FILES_DIRECTORY | LOG_KEYS_DIRECTORY
            | "lost+found" => {}
            _ => foreign = Some(name),
        }
    }
    Ok(foreign.map_or(PathContent::Empty, PathContent::Foreign))
}

/// Returns the replica directory in `path`.
pub(crate) fn replica_path(path: &Path) -> PathBuf {
    path.join(REPLICA)
}

/// Returns the directory of the replica that was set aside in `path`.
pub(crate) fn aside_path(path: &Path) -> PathBuf {
    path.join(ASIDE)
}

/// Returns the path of the replica's evidence file.
pub(crate) fn evidence_path(path: &Path) -> PathBuf {
    path.join(REPLICA).join(EVIDENCE)
}

/// Returns the path of the replica's database.
pub(crate) fn store_path(path: &Path) -> PathBuf {
    path.join(REPLICA).join(STORE)
}

/// Opens the write-ahead file in a replica directory. Creates an empty one if the log comes from a release that had
/// none.
///
/// # Errors
///
/// If a file system operation fails.
pub(crate) fn open_wal(directory: &Path) -> io::Result<File> {
    let name = directory.join(WAL);
    let open = || File::options().read(true).write(true).open(&name);
    match open() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            File::create_new(&name)?;
            chown_like(&name, &fs::metadata(directory)?)?;
            // DURABILITY: synced data is lost unless the directory entry is synced too.
            File::open(directory)?.sync_all()?;
            open()
        }
        opened => opened,
    }
}

/// Initializes a replica in `path` that is voting but not yet part of an ensemble.
///
/// When run as root, the new files and directories get the owner of the nearest existing directory.
///
/// # Errors
///
/// See [`InitializeError`].
pub fn initialize(path: &Path, rng: &mut Rng) -> Result<(), InitializeError> {
    let me = Member {
        // Zero is reserved.
        id: ReplicaId(rng.next_u64().max(1)),
        incarnation: Incarnation(0),
    };
    let cluster = (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64());
    let configuration = Configuration {
        feature_level: aurora_base::version::feature_level(),
        ..Configuration::alone(cluster, me)
    };
    let fresh = InitialState::voting(me, configuration, first_ballot(clock::wall()));
    create(path, fresh)
}

/// Creates a replica in the empty directory `path`, which need not exist.
fn create(path: &Path, fresh: InitialState) -> Result<(), InitializeError> {
    let failed = |cause: io::Error| InitializeError::Io {
        path: path.to_path_buf(),
        cause: advice::explain(path, &cause),
    };
    ensure_empty(path)?;
    let nearest = nearest_existing(path);
    let owner = fs::metadata(&nearest).map_err(failed)?;
    create_directories(path, &nearest, &owner).map_err(failed)?;
    // The directory lock serializes concurrent initializations; the loser fails the second check.
    let directory = File::open(path).map_err(failed)?;
    directory.lock().map_err(failed)?;
    ensure_empty(path)?;
    publish_replica(path, &directory, &owner, fresh).map_err(failed)
}

/// Creates a replica and renames it into place in `path`.
fn publish_replica(
    path: &Path,
    directory: &File,
    owner: &fs::Metadata,
    fresh: InitialState,
) -> io::Result<()> {
    let unfinished = path.join(UNFINISHED);
    create_replica(&unfinished, owner, fresh)?;
    fs::rename(&unfinished, path.join(REPLICA))?;
    // DURABILITY: the rename commits the replica, so it must survive a power failure.
    directory.sync_all()
}

/// Creates a replica in an empty `path` that must catch up from its peers before voting.
///
/// # Errors
///
/// See [`InitializeError`].
pub(crate) fn create_joining(path: &Path, me: Member) -> Result<(), InitializeError> {
    create(path, InitialState::joining(me, false))
}

/// Sets aside a replica that failed verification and, if `me` is known, creates an empty replica with that identity in
/// its place. Returns the new path of the old replica.
///
/// Deletes any replica that was set aside earlier.
///
/// # Errors
///
/// If a file system operation fails. A partially created replica is ignored.
pub(crate) fn set_aside(path: &Path, me: Option<Member>) -> io::Result<PathBuf> {
    let owner = fs::metadata(path)?;
    let directory = File::open(path)?;
    let aside = path.join(ASIDE);
    fs::remove_dir_all(&aside).missing_ok()?;
    fs::rename(path.join(REPLICA), &aside)?;
    directory.sync_all()?;
    if let Some(me) = me {
        publish_replica(path, &directory, &owner, InitialState::joining(me, true))?;
    }
    Ok(aside)
}

/// Replaces the replica in `path` with the one that was set aside. Both must be closed.
///
/// # Errors
///
/// If a file system operation fails.
pub(crate) fn restore_aside(path: &Path) -> io::Result<()> {
    let (aside, replica) = (aside_path(path), replica_path(path));
    let flags = RenameFlags::EXCHANGE;
    let replaced = match renameat_with(CWD, &aside, CWD, &replica, flags) {
        // No atomic exchange on this kernel or file system. A crash between the renames leaves no replica,
        // but keeps the one that was set aside.
        Err(Errno::INVAL | Errno::NOSYS) => {
            let unfinished = path.join(UNFINISHED);
            fs::rename(&replica, &unfinished)?;
            fs::rename(&aside, &replica)?;
            unfinished
        }
        exchanged => exchanged.map(|()| aside)?,
    };
    // DURABILITY: the swap must be on disk before the replica votes.
    File::open(path)?.sync_all()?;
    fs::remove_dir_all(replaced)
}

fn ensure_empty(path: &Path) -> Result<(), InitializeError> {
    let path_buf = path.to_path_buf();
    match inspect(path) {
        Ok(PathContent::Empty) => Ok(()),
        Ok(PathContent::Foreign(found)) => Err(InitializeError::Foreign {
            path: path_buf,
            found,
        }),
        Ok(PathContent::NotADirectory) => Err(InitializeError::NotADirectory { path: path_buf }),
        Ok(PathContent::Replica) => match EvidenceFile::open(&evidence_path(path)) {
            Err(EvidenceOpenError::InUse) => Err(InitializeError::InUse { path: path_buf }),
            Ok(_) | Err(EvidenceOpenError::Io(_)) => {
                Err(InitializeError::AlreadyInitialized { path: path_buf })
            }
        },
        Err(cause) => Err(InitializeError::Io {
            cause: advice::explain(path, &cause),
            path: path_buf,
        }),
    }
}

/// Returns `path` or its nearest existing ancestor.
fn nearest_existing(path: &Path) -> PathBuf {
    for ancestor in path.ancestors() {
        if ancestor.as_os_str().is_empty() {
            break;
        }
        if ancestor.exists() {
            return ancestor.to_path_buf();
        }
    }
    PathBuf::from(".")
}

/// Creates `path` and its missing ancestors from the top down, syncing each parent.
fn create_directories(path: &Path, nearest: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let missing: Vec<&Path> = path
        .ancestors()
        .take_while(|ancestor| *ancestor != nearest && !ancestor.as_os_str().is_empty())
        .collect();
    for directory in missing.into_iter().rev() {
        create_directory(directory, owner)?;
        let above = directory.parent().filter(|p| !p.as_os_str().is_empty());
        File::open(above.unwrap_or(Path::new(".")))?.sync_all()?;
    }
    Ok(())
}

/// Creates one directory, tolerating concurrent creation.
///
/// The directory appears atomically with the right owner. If a crash could leave it with the wrong owner, a retry would
/// give that owner to everything below it too.
fn create_directory(directory: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let name = directory.file_name().unwrap_or_default();
    let mut draft = std::ffi::OsString::from(".");
    draft.push(name);
    draft.push(format!(".{}.new", std::process::id()));
    let draft = directory.with_file_name(draft);
    fs::remove_dir(&draft).missing_ok()?;
    fs::create_dir(&draft)?;
    let made = chown_like(&draft, owner).and_then(|()| publish(&draft, directory));
    if made.is_err() {
        // Report the original error, not a cleanup failure.
        fs::remove_dir(&draft).unwrap_or_default();
    }
    match made {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made,
    }
}

/// Renames a finished directory into place, unless the target exists.
fn publish(draft: &Path, directory: &Path) -> io::Result<()> {
    let flags = RenameFlags::NOREPLACE;
    match renameat_with(CWD, draft, CWD, directory, flags) {
        // Some kernels and file systems lack this flag. A plain rename can replace only an empty directory.
        Err(Errno::INVAL | Errno::NOSYS) => fs::rename(draft, directory),
        renamed => Ok(renamed?),
    }
}

/// Returns the initial ballot of a new log, whose round is the Unix time in milliseconds.
///
/// Agents reject orders with a lower ballot than they have seen, so a log that replaces a lost one must not start below
/// it. Milliseconds suffice, since no log sustains one election per millisecond. Seconds would not: an ensemble that is
/// destroyed and immediately recreated, as in a recovery drill, holds its first elections within a second.
///
/// If the clock was set back or is before 1970, the new log may start below the old one. If it is far in the future,
/// the round is capped at the highest value that other replicas accept.
pub(crate) fn first_ballot(now: Timestamp) -> Ballot {
    Ballot {
        round: u64::try_from(now.as_ms())
            .unwrap_or(0)
            .min(Replica::ROUNDS_BEGIN_BELOW),
        ..Ballot::ZERO
    }
}

fn create_replica(directory: &Path, owner: &fs::Metadata, fresh: InitialState) -> io::Result<()> {
    fs::remove_dir_all(directory).missing_ok()?;
    DirBuilder::new().mode(0o750).create(directory)?;
    let failed = |error: aurora_logstore::store::StoreError| io::Error::other(error.to_string());
    let store = FjallStore::open(&directory.join(STORE)).map_err(failed)?;
    let evidence = Disk::create(&store, fresh).map_err(failed)?;
    // The database writes in the background, so close it before its files are synced and moved.
    drop(store);
    EvidenceFile::create(&directory.join(EVIDENCE), &evidence)?;
    wal::zero_fill(&File::create_new(directory.join(WAL))?, wal::FILE_BYTES)?;
    chown_and_sync_tree(directory, owner)
}

/// Recursively changes the owner of `path` to `owner` and syncs it, children first.
fn chown_and_sync_tree(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            chown_and_sync_tree(&entry?.path(), owner)?;
        }
    }
    chown_like(path, owner)?;
    File::open(path)?.sync_all()
}

/// Changes the owner of `path` to match `owner`, if running as root.
fn chown_like(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let is_root = nix::unistd::geteuid().is_root();
    let own = fs::metadata(path)?;
    if !is_root || (own.uid() == owner.uid() && own.gid() == owner.gid()) {
        return Ok(());
    }
    std::os::unix::fs::chown(path, Some(owner.uid()), Some(owner.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recreated_log_starts_above_rounds_of_lost_log() {
        let made = clock::wall();
        let lost = first_ballot(made);
        let elections = 9;
        let recreated = first_ballot(Timestamp(made.as_ms() + 10));
        assert!(recreated.round > lost.round + elections);
        // Older releases used the time in seconds, which is also lower.
        assert!(lost.round > u64::try_from(made.as_ms() / 1000).unwrap() * 2);
        // The round is acceptable to other replicas for any clock value.
        assert_eq!(first_ballot(Timestamp(-5)).round, 0);
        let far = first_ballot(Timestamp(i64::MAX)).round;
        assert_eq!(far, Replica::ROUNDS_BEGIN_BELOW);
    }
}
