//! Reads and sets aside a replica that no scheduler has open.

use super::error::OpenError;
use super::layout::{self, FILES_DIRECTORY, PathContent, SET_ASIDE};
use super::open::open_disk;
use aurora_base::durable::sync_directory;
use aurora_base::missing::MissingOk;
use aurora_logstore::cursor::Cursor;
use aurora_paxos::{Entry, Value};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
#[error("{log} was copied from another member ({facts} changed), and must not vote in its place. To add this machine \
     as a new host, move {log} away, delete /etc/aurora/joined and run 'aurora host join'. If it replaces the \
     original and has its address, delete {file}", log = .path.display(), file = .machine_file.display())]
pub struct CopiedLog {
    path: PathBuf,
    machine_file: PathBuf,
    facts: String,
}

/// Approximate number of bytes held in memory at a time.
const PAGE_BYTES: usize = 1 << 20;

/// The identity of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID.
    pub cluster: u128,
    /// The replica ID.
    pub replica: u64,
    /// The ensemble size.
    pub member_count: usize,
}

/// Calls `visit` with the payload of every entry in order, including entries that are accepted but not learned. Returns
/// `None` if `path` holds no replica.
///
/// # Errors
///
/// The replica is in use or corrupt, or `path` contains unrelated files.
pub fn read(path: &Path, mut visit: impl FnMut(&[u8])) -> Result<Option<Identity>, OpenError> {
    let failed = |cause| OpenError::Io {
        path: path.to_owned(),
        cause,
    };
    let path = path.to_owned();
    let (disk, recovered) = match layout::inspect(&path).map_err(failed)? {
        PathContent::Empty => return Ok(None),
        PathContent::Foreign(found) => return Err(OpenError::Foreign { path, found }),
        PathContent::NotADirectory => return Err(OpenError::NotADirectory { path }),
        PathContent::Replica => open_disk(&path)?,
    };
    let mut visit = |entry: &Entry| {
        if let Value::Append(payload) = &entry.value {
            visit(payload);
        }
    };
    let (mut next, mut cursor) = (recovered.first, Cursor::default());
    while next <= recovered.learned {
        let page = cursor.read(disk.store().as_ref(), next, recovered.learned, PAGE_BYTES);
        let page = page.map_err(|error| failed(io::Error::other(error.to_string())))?;
        let missing = || failed(io::Error::other(format!("entry {next} is missing")));
        next = page.last().ok_or_else(missing)?.position.next();
        page.iter().for_each(&mut visit);
    }
    crate::tool::pending(&recovered).values().for_each(visit);
    Ok(Some(Identity {
        cluster: recovered.configuration.cluster,
        replica: recovered.me.id.0,
        member_count: recovered.configuration.members.len(),
    }))
}

/// Rejects a clone of a member's machine, which would take the member's vote and could lead without being reachable.
///
/// # Errors
///
/// Returns the cause and the remedy.
pub fn check_original(path: &Path, address: &str) -> Result<(), CopiedLog> {
    let file = aurora_net::keyring::machine_file(path);
    let has_peers =
        |_: &String| read(path, |_| ()).is_ok_and(|it| it.is_some_and(|it| it.member_count > 1));
    match aurora_net::machine::evidence_of_clone(&file, address).filter(has_peers) {
        None => Ok(()),
        Some(facts) => Err(CopiedLog {
            path: path.to_owned(),
            machine_file: file,
            facts,
        }),
    }
}

/// Moves the replica and its associated files into a new directory, and returns its path. The directory is inside
/// `path`, since that may be a mount point.
///
/// # Errors
///
/// If a file system operation fails. The replica is moved last, so an interrupted call can be retried.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let numbered = (1..).map(|number: u32| path.join(SET_ASIDE).join(number.to_string()));
    let target = numbered.into_iter().find(|it| !it.exists());
    let target = target.ok_or(io::ErrorKind::AlreadyExists)?;
    fs::create_dir_all(&target)?;
    for entry in [
        layout::aside_path(path),
        path.join(FILES_DIRECTORY),
        layout::replica_path(path),
    ] {
        let name = entry.file_name().unwrap_or_default();
        fs::rename(&entry, target.join(name)).missing_ok()?;
    }
    for directory in [&target, &path.join(SET_ASIDE), path] {
        sync_directory(directory)?;
    }
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;

    #[test]
    fn set_aside_empties_the_path_and_keeps_every_replica() {
        let temp = aurora_testkit::temp_dir("offline");
        let identity = |path: &Path| read(path, |_| ()).unwrap();
        let replicas = [1, 2].map(|seed| {
            layout::initialize(temp.path(), &mut Rng::from_seed(seed)).unwrap();
            let before = identity(temp.path()).unwrap();
            (before, set_aside(temp.path()).unwrap())
        });
        assert_eq!(identity(temp.path()), None);
        for (before, target) in replicas {
            assert_eq!(identity(&target), Some(before));
        }
    }
}
