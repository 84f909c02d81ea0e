//! Provides the keys of a new log, wherever its directory is.

use super::log_tool::{AGENT_KEY, REPLICA_KEY};
use aurora_net::keys::{self, KeyKind, LOG_KEYS_DIRECTORY};
use nix::unistd::{AccessFlags, Uid, access};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown, symlink};
use std::path::{Path, PathBuf};

/// The origin of a key file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum KeyOrigin {
    Existing,
    Generated,
    /// The key file is a symlink to this key, which the package generated.
    Linked(PathBuf),
}

/// Changes the owner of the packaged scheduler's log directory to the owner of `state`, unless the directory is in use.
/// The top directory of a new disk belongs to root.
pub(super) fn chown_to_scheduler(log: &Path, state: &Path) -> io::Result<()> {
    if !Uid::effective().is_root() || !log.parent().is_some_and(Path::exists) {
        return Ok(());
    }
    if !log.exists() {
        DirBuilder::new().mode(0o750).create(log)?;
    }
    let is_empty = fs::read_dir(log)?
        .flatten()
        .all(|it| it.file_name() == "lost+found");
    if is_empty && fs::metadata(log)?.uid() == 0 {
        let owner = fs::metadata(state)?;
        chown(log, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}

/// Creates a key directory inside `log` if the scheduler cannot write to the parent of `log`. Existing keys stay where
/// they are.
pub(super) fn prepare_directory(log: &Path, is_packaged: bool) -> io::Result<()> {
    let has_keys = [AGENT_KEY, REPLICA_KEY]
        .iter()
        .any(|it| keys::file_of_log(log, it).exists());
    let inside = log.join(LOG_KEYS_DIRECTORY);
    let (Some(parent), false) = (log.parent(), has_keys || inside.exists()) else {
        return Ok(());
    };
    let owner = fs::metadata(log)?;
    // Root may write anywhere, but the packaged scheduler does not run as root.
    let is_foreign = is_packaged && fs::metadata(parent)?.uid() != owner.uid();
    if is_foreign || access(parent, AccessFlags::W_OK).is_err() {
        DirBuilder::new().mode(0o750).create(&inside)?;
        if Uid::effective().is_root() {
            chown(&inside, Some(owner.uid()), Some(owner.gid()))?;
        }
        aurora_base::durable::sync_directory(log)?;
    }
    Ok(())
}

/// Symlinks each key that `log` lacks to the same key in `state`, so that the keys from a join or a restore replace the
/// keys that the package generated.
pub(super) fn link_missing_keys(log: &Path, state: &Path) -> io::Result<()> {
    chown_to_scheduler(log, state)?;
    if !log.exists() {
        return Ok(());
    }
    prepare_directory(log, true)?;
    for name in [AGENT_KEY, REPLICA_KEY] {
        link_missing_key(&keys::file_of_log(log, name), state)?;
    }
    Ok(())
}

/// Makes a missing `key` a link to the key of that name in `state`, if there is one. Returns the target.
fn link_missing_key(key: &Path, state: &Path) -> io::Result<Option<PathBuf>> {
    let (Some(directory), Some(name)) = (key.parent(), key.file_name()) else {
        return Ok(None);
    };
    let packaged = state.join(name);
    if key.exists() || !packaged.exists() {
        return Ok(None);
    }
    symlink(&packaged, key)?;
    aurora_base::durable::sync_directory(directory)?;
    Ok(Some(packaged))
}

/// Creates the key file `key` of `log`, unless it exists. The packaged scheduler's log gets a link to the key in its
/// `state` directory, which the host's agent reads too.
pub(super) fn ensure_key_file(
    log: &Path,
    key: &Path,
    kind: KeyKind,
    state: Option<&Path>,
) -> Result<KeyOrigin, String> {
    if key.exists() {
        return Ok(KeyOrigin::Existing);
    }
    if let Some(state) = state {
        let linked =
            link_missing_key(key, state).map_err(|error| format!("{}: {error}", key.display()))?;
        if let Some(packaged) = linked {
            return Ok(KeyOrigin::Linked(packaged));
        }
    }
    let owner = fs::metadata(log).map_err(|error| format!("{}: {error}", log.display()))?;
    let owner = Uid::effective()
        .is_root()
        .then(|| (owner.uid(), owner.gid()));
    keys::generate_for(key, kind, owner).map_err(|error| error.to_string())?;
    Ok(KeyOrigin::Generated)
}
