//! Creates and deletes data directories. Every method blocks.

use super::super::access_check;
use super::readers::Readers;
use super::users::{IsAlive, LastUser, USER_FILE};
use super::{id_ranges, parents, seeds, stamp};
use crate::files::subdirectories;
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_base::rng::Rng;
use aurora_base::sync::Mutex;
use aurora_executor::confined::remove_tree;
use aurora_executor::engine::EngineSpec;
use aurora_model::{DataClaim, DataDirectory, is_identifier};
use aurora_protocol::data::DataKey;
use aurora_protocol::order::{Identity, Order};
use nix::unistd::Uid;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thiserror::Error;

/// The prefix of directories that are being deleted.
pub(super) const REMOVED: &str = ".removed-";
/// Levels from the root to the directory of an instance.
const DEPTH: usize = 4;

/// Why data directories cannot be used.
#[derive(Debug, Error)]
pub(in crate::host) enum OpenError {
    #[error("The data directory is still in use by {0}.")]
    InUse(String),
    #[error(
        "Data '{name}' is missing on host {host}: {path} does not exist or is not mounted. Mount or restore it, or stop the job and \
         run 'aurora data remove' to start with an empty directory."
    )]
    Missing {
        name: String,
        host: String,
        path: PathBuf,
    },
    #[error(
        "Data '{name}' on host {host} is not current: {reason}. Mount or restore {path}. To use it as it is, run \
         'aurora data move --accept {instance} {host}'."
    )]
    Mismatch {
        name: String,
        host: String,
        path: PathBuf,
        instance: String,
        reason: String,
    },
    #[error("Cannot use data directory {path}: {reason}")]
    Unusable { path: PathBuf, reason: String },
}

pub(super) fn unusable(path: &Path, reason: impl ToString) -> OpenError {
    OpenError::Unusable {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

pub(in crate::host) fn failed(path: &Path) -> impl Fn(io::Error) -> OpenError {
    move |error| unusable(path, error)
}

/// The file name for an identifier. A leading dot becomes `+`, which rules out `..` and the agent's own files.
pub(in crate::host) fn escape(identifier: &str) -> String {
    let rest = identifier.strip_prefix('.');
    rest.map_or_else(|| identifier.to_owned(), |rest| format!("+{rest}"))
}

pub(in crate::host) fn unescape(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str()?;
    let identifier = name.replacen('+', ".", 1);
    (is_identifier(&identifier) && escape(&identifier) == name).then_some(identifier)
}

pub(in crate::host) fn instance_path(root: &Path, job: [&str; 3], instance: u32) -> PathBuf {
    let mut path = root.to_owned();
    path.extend(job.map(escape));
    path.join(instance.to_string())
}

/// The parent of an order's directories.
pub(in crate::host) fn instance_of(root: &Path, order: &Order) -> PathBuf {
    let job = [
        &*order.role,
        &*order.environment,
        order.runtime.data_owner(&order.job),
    ];
    instance_path(root, job, order.instance)
}

/// The name of the job that owns one of an order's directories.
fn owner_of<'a>(order: &'a Order, directory: &'a DataDirectory) -> &'a str {
    match &directory.of {
        Some(owner) => owner,
        None => order.runtime.data_owner(&order.job),
    }
}

/// The parent of one of an order's directories, which may belong to another job.
pub(in crate::host) fn parent_of(root: &Path, order: &Order, directory: &DataDirectory) -> PathBuf {
    let job = owner_of(order, directory);
    instance_path(root, [&order.role, &order.environment, job], order.instance)
}

/// The path on the host of one of an order's directories.
pub(in crate::host) fn path_of(root: &Path, order: &Order, directory: &DataDirectory) -> PathBuf {
    let mut parent = parent_of(root, order, directory);
    if let Some(incoming) = order.runtime.incoming()
        && order.runtime.is_incoming(directory)
    {
        parent.push(super::incoming::directory_name(incoming));
    }
    parent.join(escape(&directory.name))
}

/// Whether a directory is the old copy from before a move. The claim alone does not show that if the pin was forgotten,
/// or restored from a backup that predates the move.
fn is_left_behind(record: &stamp::Record, claim: &DataClaim, found: Option<stamp::Stamp>) -> bool {
    if !record.is_superseded {
        return false;
    }
    // An operator has chosen this copy with `aurora data move --accept`.
    if claim.is_accepted {
        return false;
    }
    // A new pin has no generation that could prove the directory current.
    if claim.confirmed == 0 {
        return true;
    }
    // With another stamp, the directory was replaced since it was marked, as by copying the data back.
    found == Some((record.id, record.generation))
}

/// Rejects a directory that must exist and is missing, or that is not the current copy.
fn check_current(
    order: &Order,
    directory: &DataDirectory,
    path: &Path,
    last: Option<&LastUser>,
) -> Result<(), OpenError> {
    let (name, host, path) = (
        directory.name.clone(),
        order.hostname.clone(),
        path.to_owned(),
    );
    if metadata(&path)?.is_none() {
        let must_exist = directory.of.is_some() || order.existing_data.contains(&name);
        if must_exist {
            return Err(OpenError::Missing { name, host, path });
        }
        return Ok(());
    }
    let (record, claim) = (
        last.and_then(|it| it.records.get(&name)),
        order.data_claims.get(&name),
    );
    // The scheduler knows no identity to compare with, as for a directory from an earlier release.
    let Some(mut claim) = claim.copied() else {
        return Ok(());
    };
    let found = stamp::read(&path, record);
    let is_left_behind = record.is_some_and(|it| is_left_behind(it, &claim, found));
    // The record may be ahead of the scheduler, which learns of a generation only with the next survey. A snapshot
    // from between the two is outdated as well.
    if let Some(record) = record.filter(|it| it.id == claim.id) {
        claim.confirmed = claim.confirmed.max(record.generation);
    }
    // `aurora data move --accept` waives the identities of all directories of an instance. If the disk of one of them
    // is not mounted, the task must still not start on the empty mount point.
    let is_unmounted =
        order.existing_data.contains(&name) && record.is_some_and(|it| it.is_unmounted(&path));
    if is_unmounted {
        return Err(OpenError::Missing { name, host, path });
    }
    let reason = match claim.mismatch(found) {
        Some(reason) => reason,
        None if is_left_behind => {
            "a move has left it behind; keep it until the current copy is in use".to_owned()
        }
        None => return Ok(()),
    };
    let job = owner_of(order, directory);
    let instance = format!(
        "{}/{}/{job}/{}",
        order.role, order.environment, order.instance
    );
    Err(OpenError::Mismatch {
        name,
        host,
        path,
        instance,
        reason,
    })
}

/// Makes an empty file system look like a new directory. `initdb` rejects one that contains `lost+found`.
fn take_file_system(path: &Path, user: &Identity) -> io::Result<()> {
    fs::remove_dir(path.join(stamp::LOST_AND_FOUND)).missing_ok()?;
    let directory = File::open(path)?;
    directory.set_permissions(Permissions::from_mode(0o700))?;
    if user.is_switched {
        fchown(&directory, Some(user.uid), Some(user.gid))?;
    }
    directory.sync_all()
}

pub(super) fn directory_path(instance: &Path, name: &str) -> Result<PathBuf, OpenError> {
    if !is_identifier(name) {
        return Err(unusable(instance, format!("{name:?} is not a valid name")));
    }
    Ok(instance.join(escape(name)))
}

pub(super) fn metadata(path: &Path) -> Result<Option<Metadata>, OpenError> {
    path.symlink_metadata().missing_ok().map_err(failed(path))
}

/// Creates a directory with exactly this mode, and makes it durable.
pub(super) fn create(path: &Path, mode: u32, owner: Option<&Identity>) -> io::Result<()> {
    DirBuilder::new().mode(mode).create(path)?;
    let directory = File::open(path)?;
    directory.set_permissions(Permissions::from_mode(mode))?;
    if let Some(owner) = owner {
        fchown(&directory, Some(owner.uid), Some(owner.gid))?;
    }
    directory.sync_all()?;
    path.parent().map_or(Ok(()), durable::sync_directory)
}

/// Creates a directory for the agent's own use, and its parents.
pub(in crate::host) fn create_parents(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|it| !it.exists()).collect();
    let mut downwards = missing.into_iter().rev();
    downwards.try_for_each(|parent| create(parent, 0o755, None))
}

/// Rejects a directory that the task could not write to, as after a copy from a host with other user IDs.
fn check_owner(path: &Path, found: &Metadata, user: &Identity) -> Result<(), OpenError> {
    if !found.is_dir() {
        let reason = "not a directory. Use a mount point instead of a symlink.";
        return Err(unusable(path, reason));
    }
    if user.is_switched && user.uid != 0 && found.uid() != user.uid {
        let (owner, name, shown) = (found.uid(), &user.user, path.display());
        let reason = format!(
            "it belongs to user ID {owner}, not to '{name}'. If it is a mount point, mount it; otherwise run: \
             chown -R {}:{} {shown}",
            user.uid, user.gid
        );
        return Err(unusable(path, reason));
    }
    Ok(())
}

/// The data directories of this host.
#[derive(Debug)]
pub(in crate::host) struct DataStore {
    pub(in crate::host) root: PathBuf,
    /// Makes the check for another user atomic with the change that follows.
    lock: Mutex<()>,
    pub(super) readers: Readers,
    pub(in crate::host) sizes: super::sizes::Sizes,
    /// Held during a survey, which a dead mount can block forever. Holds when one last marked directories.
    pub(in crate::host) surveying: Arc<smol::lock::Mutex<Option<aurora_base::clock::Instant>>>,
}

impl DataStore {
    /// Returns a store at `root`, which is created when a task first needs it.
    pub(in crate::host) fn new(root: PathBuf) -> Self {
        let lock = Mutex::new(());
        Self {
            root,
            lock,
            readers: Readers::default(),
            sizes: Default::default(),
            surveying: Arc::default(),
        }
    }

    /// Prevents tasks from opening directories until the result is dropped.
    pub(in crate::host) fn pause(&self) -> impl Sized {
        self.lock.lock()
    }

    /// Creates the new directories of an order, and makes its task the only user of all of them.
    pub(in crate::host) fn open(
        &self,
        order: &Order,
        task_dir: &Path,
        is_alive: IsAlive<'_>,
    ) -> Result<(), OpenError> {
        let _guard = self.lock.lock();
        self.open_locked(order, task_dir, is_alive)?;
        self.add_reader(order);
        Ok(())
    }

    /// Records that a task has opened its directories, which a restarted agent must repeat.
    pub(in crate::host) fn add_reader(&self, order: &Order) {
        if !order.runtime.data.is_empty() {
            self.readers.add(&self.root, order);
        }
    }

    fn open_locked(
        &self,
        order: &Order,
        task_dir: &Path,
        is_alive: IsAlive<'_>,
    ) -> Result<(), OpenError> {
        // If the task runs as a user of its Docker image, its data need not belong to the role's user.
        let has_image_user = EngineSpec::has_image_user(task_dir);
        for directory in order.runtime.data.iter().filter(|it| it.of.is_some()) {
            if order.runtime.is_incoming(directory) {
                self.open_incoming(order, directory, has_image_user)?;
            } else {
                self.check_shared(order, directory, has_image_user)?;
            }
        }
        if order.runtime.own_data().next().is_none() {
            return Ok(());
        }
        self.open_own(order, task_dir, has_image_user, is_alive)
    }

    fn open_own(
        &self,
        order: &Order,
        task_dir: &Path,
        has_image_user: bool,
        is_alive: IsAlive<'_>,
    ) -> Result<(), OpenError> {
        let instance = instance_of(&self.root, order);
        self.check_parents(&instance)?;
        let last = LastUser::read(&instance).map_err(failed(&instance))?;
        let ids = id_ranges::find(&self.root, &order.role);
        let is_mapped = |found: &Metadata| ids.is_some_and(|it| it.ids().contains(&found.uid()));
        let (mut paths, mut new) = (Vec::new(), Vec::new());
        for directory in order.runtime.data.iter().filter(|it| it.of.is_none()) {
            let name = &directory.name;
            let path = directory_path(&instance, name)?;
            check_current(order, directory, &path, last.as_ref())?;
            let may_be_empty = !order.existing_data.contains(name)
                || order.data_claims.get(name).is_some_and(|it| it.is_accepted);
            // An operator has mounted a new disk for this directory.
            if may_be_empty && stamp::is_mounted(&path) && stamp::is_empty(&path) {
                take_file_system(&path, &order.identity).map_err(failed(&path))?;
            }
            match metadata(&path)? {
                Some(found) if found.is_dir() && (has_image_user || is_mapped(&found)) => {}
                Some(found) => check_owner(&path, &found, &order.identity)?,
                None => new.push((name, path.clone())),
            }
            paths.push(path);
        }
        // After a restart of the agent, a task may open its directories again, and must not wait for itself.
        if last.as_ref().is_none_or(|last| last.task != order.task) {
            LastUser::check_gone(last.as_ref(), &paths, is_alive, task_dir.parent())?;
        }
        create_parents(&instance).map_err(failed(&instance))?;
        if let Some(ids) = ids {
            parents::unmap(&instance, &paths, order, ids).map_err(failed(&instance))?;
        }
        parents::close(&instance, order, has_image_user).map_err(failed(&instance))?;
        let owner = Some(&order.identity).filter(|it| it.is_switched);
        // A task in an image reaches its directories through mounts, and not through their parents.
        if let Some(user) = owner
            && !order.container.has_image()
            && let Some(closed) = access_check::blocking_ancestor(&instance, user)
        {
            let (name, closed) = (&user.user, closed.display());
            let reason = format!("user '{name}' cannot reach it. Run: chmod o+x {closed}");
            return Err(unusable(&instance, reason));
        }
        for (name, path) in new {
            seeds::create_directory(&path, order, name)?;
        }
        let mut user = LastUser::of(order, task_dir);
        user.records = last.map(|it| it.records).unwrap_or_default();
        self.write_generations(order, &paths, &mut user, is_alive)?;
        // Writing the file syncs the instance's directory, and with it the renames above.
        user.write(&instance).map_err(failed(&instance))
    }

    /// Gives the order's own directories, which are at `paths`, their next generation, and records that in `user`.
    fn write_generations(
        &self,
        order: &Order,
        paths: &[PathBuf],
        user: &mut LastUser,
        is_alive: IsAlive<'_>,
    ) -> Result<(), OpenError> {
        debug_assert_eq!(
            order.runtime.own_data().count(),
            paths.len(),
            "each of the task's own directories has a path"
        );
        for (name, path) in order.runtime.own_data().zip(paths) {
            let Some(claim) = order.data_claims.get(name) else {
                continue;
            };
            let old = user.records.get(name);
            let generation = match stamp::read(path, old) {
                // This agent may have advanced the directory beyond the generation that the scheduler has issued.
                Some((id, current)) if id == claim.id => {
                    current.saturating_add(1).max(claim.issued)
                }
                _ => claim.issued,
            };
            let record = match old {
                Some(old) if self.readers.is_in_use(path, is_alive) => {
                    stamp::write_in_use(path, claim.id, generation, old)
                }
                _ => stamp::write(path, claim.id, generation),
            };
            user.records
                .insert(name.clone(), record.map_err(failed(path))?);
        }
        Ok(())
    }

    /// Checks a directory of another job. Nothing is recorded, so its owner never waits for this task.
    fn check_shared(
        &self,
        order: &Order,
        directory: &DataDirectory,
        has_image_user: bool,
    ) -> Result<(), OpenError> {
        let instance = parent_of(&self.root, order, directory);
        self.check_parents(&instance)?;
        let path = directory_path(&instance, &directory.name)?;
        let last = LastUser::read(&instance).map_err(failed(&instance))?;
        check_current(order, directory, &path, last.as_ref())?;
        let (found, user) = (metadata(&path)?.filter(Metadata::is_dir), &order.identity);
        let owner = found
            .ok_or_else(|| unusable(&path, "not a directory"))?
            .uid();
        // The owner does not matter to a backup, whose mount lets it read the files of all the role's users.
        if order.runtime.backup.is_some() {
            return Ok(());
        }
        if !order.container.has_image() && user.is_switched && ![0, owner].contains(&user.uid) {
            let reason = format!(
                "it belongs to user ID {owner}. If its job runs an image, run this job in one too."
            );
            return Err(unusable(&path, reason));
        }
        if has_image_user && !parents::is_sealed(&instance).map_err(failed(&instance))? {
            let reason = "this job runs as a user of its Docker image, who could leave setuid programs there. Run both \
                          jobs as users of their images, or neither.";
            return Err(unusable(&path, reason));
        }
        // After a move, this task may run before the owner's. The copied instance directory may then still be open to
        // all users, or admit a user ID of the old host.
        if !order.container.has_image()
            && user.uid != 0
            && let Err(error) = parents::close(&instance, order, false)
        {
            // Data must remain readable on a disk that has become read-only.
            let instance = instance.display();
            log::warn!("cannot close {instance} to other users: {error}");
        }
        Ok(())
    }

    /// Rejects parents in which another user could replace a directory with a symlink.
    pub(in crate::host) fn check_parents(&self, instance: &Path) -> Result<(), OpenError> {
        if !Uid::effective().is_root() {
            return Ok(());
        }
        let parents: Vec<&Path> = instance.ancestors().take(DEPTH + 1).collect();
        for parent in parents.into_iter().rev() {
            // The root is the operator's choice, and may be a symlink.
            let found = if parent == self.root {
                parent.metadata().missing_ok().map_err(failed(parent))?
            } else {
                metadata(parent)?
            };
            if found.is_some_and(|it| !it.is_dir() || it.uid() != 0 || it.mode() & 0o022 != 0) {
                let shown = parent.display();
                let reason = format!(
                    "it must be a directory that only root can write to. Run: chown root: {shown}; chmod 755 {shown}"
                );
                return Err(unusable(parent, reason));
            }
        }
        Ok(())
    }

    /// Durably renames a directory for deletion, unless it is in use. Returns the path to [`purge`](Self::purge).
    pub(in crate::host) fn retire(
        &self,
        key: &DataKey,
        is_alive: IsAlive<'_>,
    ) -> Result<PathBuf, OpenError> {
        let _guard = self.lock.lock();
        let job = [key.job.role(), key.job.environment(), key.job.name()];
        let instance = instance_path(&self.root, job, key.instance);
        self.check_parents(&instance)?;
        let path = directory_path(&instance, &key.name)?;
        if metadata(&path)?.is_some() {
            let last = LastUser::read(&instance).map_err(failed(&instance))?;
            let last = last.filter(|last| last.names.contains(&key.name));
            LastUser::check_gone(last.as_ref(), std::slice::from_ref(&path), is_alive, None)?;
            if stamp::is_mounted(&path) {
                return Err(unusable(&path, "it is a mount point. Unmount it first."));
            }
            let removed = instance.join(format!("{REMOVED}{}", Rng::from_os().uuid()));
            fs::rename(&path, removed)
                .and_then(|()| durable::sync_directory(&instance))
                .map_err(failed(&path))?;
        }
        Ok(instance)
    }

    /// Deletes the retired directories of an instance, and then its parents if they are empty.
    pub(in crate::host) fn purge(&self, instance: &Path) -> Result<(), OpenError> {
        for path in retired(instance) {
            remove_tree(&path)
                .map_err(failed(&path))
                .inspect_err(|error| log::error!("{error}"))?;
        }
        let _guard = self.lock.lock();
        if subdirectories(instance).next().is_none() {
            fs::remove_file(instance.join(USER_FILE)).unwrap_or_default();
            // Stops at the first parent that has other entries.
            let mut parents = instance.ancestors().take(DEPTH);
            parents.try_for_each(fs::remove_dir).unwrap_or_default();
        }
        Ok(())
    }

    /// Purges every instance that has retired directories.
    pub(in crate::host) fn purge_all(&self) {
        for instance in self.instances() {
            if retired(&instance).next().is_some() && self.check_parents(&instance).is_ok() {
                // `purge` logs its error.
                self.purge(&instance).unwrap_or_default();
            }
        }
    }

    pub(in crate::host) fn instances(&self) -> Vec<PathBuf> {
        let descend =
            |level: Vec<PathBuf>, _| level.iter().flat_map(|it| subdirectories(it)).collect();
        (0..DEPTH).fold(vec![self.root.clone()], descend)
    }
}

fn retired(instance: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(instance).into_iter().flatten().flatten();
    let entries = entries.filter(|it| it.file_name().to_string_lossy().starts_with(REMOVED));
    entries.map(|entry| entry.path())
}
