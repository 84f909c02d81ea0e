//! New directories, which replace those of an instance once they are complete. Every method blocks.

use super::store::{
    DataStore, OpenError, REMOVED, create, create_parents, directory_path, failed, instance_path,
    metadata, parent_of, unusable,
};
use super::users::{IsAlive, LastUser};
use super::{id_ranges, parents, stamp};
use crate::files::subdirectories;
use crate::timeouts;
use aurora_base::clock;
use aurora_base::rng::Rng;
use aurora_executor::confined::remove_tree;
use aurora_executor::os::proc;
use aurora_model::{DataDirectory, Incoming};
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const STAGING_PREFIX: &str = ".incoming-";
const INTERRUPTED: &str =
    "the new copy is gone, after a reboot or another attempt. Repeat the command.";

/// Names the staging directory. The name includes the boot ID, because files are synced only when they are installed,
/// and those from before a power failure may be truncated.
pub(super) fn directory_name(incoming: &Incoming) -> String {
    // A client chooses the ID of a restore. The prefix keeps it from naming the staging directory of a move.
    let kind = if incoming.source().is_some() {
        "move-"
    } else {
        ""
    };
    format!(
        "{STAGING_PREFIX}{kind}{:x}-{:.8}",
        incoming.id,
        proc::boot_id()
    )
}

fn check_replaceable(path: &Path) -> Result<(), OpenError> {
    if stamp::is_mounted(path) {
        let reason =
            "it is a mount point, so it cannot be replaced. Mount the disk at its parent instead.";
        return Err(unusable(path, reason));
    }
    Ok(())
}

fn staged_in(instance: &Path) -> impl Iterator<Item = PathBuf> {
    subdirectories(instance).filter(|it| {
        it.file_name()
            .is_some_and(|it| it.to_string_lossy().starts_with(STAGING_PREFIX))
    })
}

/// Renames a directory that is about to be replaced, and records it in `user`.
fn set_aside(path: &Path, name: &str, user: &mut LastUser) -> io::Result<()> {
    if stamp::is_empty(path) {
        return remove_tree(path);
    }
    let mut now = clock::wall();
    let (name, kept) = loop {
        let time = jiff::Timestamp::from_millisecond(now.as_ms()).unwrap_or_default();
        let name = format!(
            "{name}{}{}",
            Incoming::REPLACED_INFIX,
            time.strftime(Incoming::REPLACED_TIME)
        );
        let kept = path.with_file_name(super::store::escape(&name));
        if !kept.exists() {
            break (name, kept);
        }
        // The name must be unique, and a script can undo a restore within the same second.
        now = now + Duration::from_secs(1);
    };
    fs::rename(path, &kept)?;
    let mut record = stamp::write(&kept, Rng::from_os().next_u64() | 1, Incoming::GENERATION)?;
    record.is_replaced = true;
    user.records.insert(name, record);
    Ok(())
}

/// Syncs the file system of a directory.
fn sync(path: &Path) -> Result<(), OpenError> {
    match File::open(path) {
        // NFS may deny root any access. Skipping the sync is safe there, because closing a file writes it back.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        opened => opened
            .and_then(|it| Ok(rustix::fs::syncfs(it)?))
            .map_err(failed(path)),
    }
}

/// A complete directory that is to become the current one.
pub(super) struct Arrival<'a> {
    pub(super) name: &'a String,
    pub(super) stamp: Option<stamp::Stamp>,
    /// Whether it is in the staging directory. Otherwise an earlier attempt or an operator has put it in place.
    pub(super) is_staged: bool,
}

impl DataStore {
    /// Syncs those directories of an order that someone may have copied here since their last use. Their original is
    /// likely to be deleted once the task runs.
    pub(in crate::host) fn sync_copies(&self, order: &Order) -> Result<(), OpenError> {
        for directory in order
            .runtime
            .data
            .iter()
            .filter(|it| !order.runtime.is_incoming(it))
        {
            let (instance, name) = (parent_of(&self.root, order, directory), &directory.name);
            self.check_parents(&instance)?;
            let path = directory_path(&instance, name)?;
            let last = LastUser::read(&instance).map_err(failed(&instance))?;
            let record = last.as_ref().and_then(|it| it.records.get(name));
            let (found, claim) = (
                stamp::read(&path, record),
                order.data_claims.get(name).copied().unwrap_or_default(),
            );
            // A launch normally gets the next generation. After a move, the scheduler skips several.
            let is_moved = found.is_none_or(|(_, it)| claim.issued.saturating_sub(it) > 1);
            let is_copy =
                is_moved || claim.is_accepted || record.is_none_or(|it| it.is_copied(&path));
            if !is_copy {
                continue;
            }
            // Opening the directory will reject this copy anyway.
            if claim.mismatch(found).is_some() {
                continue;
            }
            if metadata(&path)?.is_some_and(|it| it.is_dir()) {
                sync(&path)?;
            }
        }
        Ok(())
    }

    /// Creates a new directory for a task, unless an earlier task has.
    pub(super) fn open_incoming(
        &self,
        order: &Order,
        directory: &DataDirectory,
        has_image_user: bool,
    ) -> Result<(), OpenError> {
        debug_assert!(
            order.runtime.is_incoming(directory),
            "only a directory that the task replaces is staged"
        );
        let incoming = order.runtime.incoming().expect("the directory is incoming");
        let instance = parent_of(&self.root, order, directory);
        self.check_parents(&instance)?;
        if order.runtime.backup.is_some() {
            check_replaceable(&directory_path(&instance, &directory.name)?)?;
        }
        let staging = instance.join(directory_name(incoming));
        for name in &incoming.filled {
            metadata(&directory_path(&staging, name)?)?
                .ok_or_else(|| unusable(&instance, INTERRUPTED))?;
        }
        let (path, is_new) = (
            directory_path(&staging, &directory.name)?,
            !instance.exists(),
        );
        let prepare = || {
            create_parents(&staging)?;
            // A task that restores files has the backup job's configuration, which does not say what user the owning
            // job runs as. It therefore leaves the access to an existing instance as it is.
            if is_new || order.runtime.backup.is_none() {
                parents::close(&instance, order, has_image_user)?;
            }
            if !path.exists() {
                create(
                    &path,
                    0o700,
                    Some(&order.identity).filter(|it| it.is_switched),
                )?;
            }
            if let Some(ids) = id_ranges::find(&self.root, &order.role)
                && order.runtime.backup.is_none()
            {
                return parents::unmap(&staging, std::slice::from_ref(&path), order, ids);
            }
            Ok(())
        };
        prepare().map_err(failed(&path))
    }

    /// Replaces the directories of an instance with the new ones. Can be repeated after an interruption.
    pub(in crate::host) fn install(
        &self,
        order: &Order,
        task_dir: &Path,
        is_alive: IsAlive<'_>,
    ) -> Result<(), OpenError> {
        let owner = order.runtime.incoming_owner().expect("the task installs");
        let instance = instance_path(
            &self.root,
            [&order.role, &order.environment, owner],
            order.instance,
        );
        self.replace_with_staged(order, task_dir, &instance, is_alive)?;
        parents::close(&instance, order, false).map_err(failed(&instance))?;
        self.discard_incoming(&instance, is_alive, |_| true);
        Ok(())
    }

    /// Assigns identities to the staged directories, and installs each one that is not installed yet.
    pub(super) fn replace_with_staged(
        &self,
        order: &Order,
        task_dir: &Path,
        instance: &Path,
        is_alive: IsAlive<'_>,
    ) -> Result<(), OpenError> {
        let incoming = order.runtime.incoming().expect("the task installs");
        let found = self.stamps(instance, &incoming.filled)?;
        let arrivals = Vec::from_iter(incoming.identities().map(|(name, id)| {
            let stamp = Some((id, Incoming::GENERATION));
            Arrival {
                name,
                stamp,
                is_staged: found.get(name) != Some(&stamp),
            }
        }));
        self.replace(order, task_dir, instance, &arrivals, is_alive)
    }

    /// Returns the directories that exist, with their identity and generation.
    pub(super) fn stamps(
        &self,
        instance: &Path,
        names: &[String],
    ) -> Result<BTreeMap<String, Option<stamp::Stamp>>, OpenError> {
        self.check_parents(instance)?;
        let last = LastUser::read(instance).map_err(failed(instance))?;
        let mut found = BTreeMap::new();
        for name in names {
            let path = directory_path(instance, name)?;
            let record = last.as_ref().and_then(|it| it.records.get(name));
            if metadata(&path)?.is_some() && record.is_none_or(|it| !it.is_unmounted(&path)) {
                found.insert(name.clone(), stamp::read(&path, record));
            }
        }
        Ok(found)
    }

    /// Makes directories durable and current, and keeps those that they replace.
    pub(super) fn replace(
        &self,
        order: &Order,
        task_dir: &Path,
        instance: &Path,
        arrivals: &[Arrival<'_>],
        is_alive: IsAlive<'_>,
    ) -> Result<(), OpenError> {
        let incoming = order.runtime.incoming().expect("the task installs");
        let staging = instance.join(directory_name(incoming));
        let mut paths = Vec::new();
        for arrival in arrivals {
            let path = directory_path(instance, arrival.name)?;
            let new = match &incoming.returning {
                Some(name) => directory_path(instance, name)?,
                None => directory_path(&staging, arrival.name)?,
            };
            if arrival.is_staged {
                metadata(&new)?.ok_or_else(|| unusable(instance, INTERRUPTED))?;
                check_replaceable(&path)?;
            }
            // DURABILITY: before any rename. It may take long, so the lock is not held yet.
            sync(new.parent().filter(|_| arrival.is_staged).unwrap_or(&path))?;
            paths.push([new, path]);
        }
        let _guard = self.pause();
        let last = LastUser::read(instance).map_err(failed(instance))?;
        let earlier = last.as_ref().filter(|it| it.task != order.task);
        LastUser::check_gone(earlier, paths.as_flattened(), is_alive, None)?;
        let mut user = LastUser::of(order, task_dir);
        if let Some(last) = last {
            (user.names, user.records) = (last.names, last.records);
        }
        user.records
            .retain(|name, _| incoming.returning.as_ref() != Some(name));
        let mut replace = || {
            for (arrival, [new, path]) in arrivals.iter().zip(&paths) {
                let name = arrival.name;
                let mark = |at| {
                    arrival
                        .stamp
                        .map(|(id, generation)| stamp::write(at, id, generation))
                };
                if arrival.is_staged {
                    mark(new).transpose()?;
                    if path.exists() {
                        set_aside(path, name, &mut user)?;
                    }
                    fs::rename(new, path)?;
                }
                match mark(path).transpose()? {
                    Some(record) => user.records.insert(name.clone(), record),
                    None => user.records.remove(name),
                };
                if !user.names.contains(name) {
                    user.names.push(name.clone());
                }
            }
            // Writing the file syncs the instance's directory, and with it the renames above.
            user.write(instance)
        };
        replace().map_err(failed(instance))
    }

    /// Returns the staging directory in which the order's task receives new data directories.
    fn staging_directory(&self, order: &Order) -> Option<PathBuf> {
        let mut directories = order.runtime.data.iter();
        let directory = directories.find(|it| order.runtime.is_incoming(it))?;
        let instance = parent_of(&self.root, order, directory);
        Some(instance.join(directory_name(order.runtime.incoming()?)))
    }

    /// Deletes what earlier attempts have left, so that it does not fill the disk for an order's new directories.
    pub(in crate::host) fn make_room(&self, order: &Order, is_alive: IsAlive<'_>) {
        if let Some(own) = self.staging_directory(order)
            && let Some(instance) = own.parent()
        {
            self.discard_incoming(instance, is_alive, |it| it != own);
        }
    }

    /// Deletes the staged directories of an order. Returns whether a running task still prevents the deletion.
    pub(in crate::host) fn discard_staged(&self, order: &Order, is_alive: IsAlive<'_>) -> bool {
        let Some(own) = self.staging_directory(order) else {
            return false;
        };
        let is_in_use = self.readers.is_in_use(&own, is_alive);
        if let Some(instance) = own.parent() {
            self.discard_incoming(instance, is_alive, |it| it == own);
        }
        is_in_use
    }

    pub(in crate::host) fn discard_abandoned(&self, is_alive: IsAlive<'_>) {
        let is_abandoned = |path: &Path| {
            let modified = path.metadata().and_then(|it| it.modified());
            modified.is_ok_and(|it| {
                it.elapsed()
                    .is_ok_and(|it| it > timeouts::INCOMING_DATA_IDLE)
            })
        };
        for instance in self.instances() {
            self.discard_incoming(&instance, is_alive, is_abandoned);
        }
    }

    pub(super) fn discard_incoming(
        &self,
        instance: &Path,
        is_alive: IsAlive<'_>,
        is_due: impl Fn(&Path) -> bool,
    ) {
        for staging in staged_in(instance) {
            // Another user could redirect the deletion with a symlink.
            if self.check_parents(instance).is_err() {
                continue;
            }
            let guard = self.pause();
            if self.readers.is_in_use(&staging, is_alive) {
                // Restart the time after which it counts as abandoned.
                let now = nix::sys::time::TimeSpec::UTIME_NOW;
                drop(File::open(&staging).map(|it| nix::sys::stat::futimens(it, &now, &now)));
                continue;
            }
            let removed = instance.join(format!("{REMOVED}{}", Rng::from_os().uuid()));
            if is_due(&staging) && fs::rename(&staging, removed).is_ok() {
                drop(guard);
                // `purge` logs its error.
                self.purge(instance).unwrap_or_default();
            }
        }
    }
}
