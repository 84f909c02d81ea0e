//! New directories, which replace those of an instance once they are complete. Every method blocks.

use super::store::{
    DataStore, OpenError, REMOVED, create, create_parents, directory_path, failed, instance_path,
    metadata, parent_of, subdirectories, unusable,
};
use super::users::{IsAlive, LastUser};
use super::{id_ranges, parents, stamp};
use aurora_base::clock;
use aurora_base::rng::Rng;
use aurora_executor::confined::remove_tree;
use aurora_executor::os::proc;
use aurora_model::{DataDirectory, Incoming};
use aurora_protocol::order::Order;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PREFIX: &str = ".incoming-";
/// New directories that no task has used for this long are abandoned. The next task may first pull an image and build.
const ABANDONED_AFTER: Duration = Duration::from_secs(2 * 3_600);
const INTERRUPTED: &str =
    "the new copy is gone, after a reboot or another attempt. Repeat the command.";

/// The files are synced only when they are installed, so those from before a reboot must not be found.
pub(super) fn directory_name(incoming: &Incoming) -> String {
    format!("{PREFIX}{:x}-{:.8}", incoming.id, proc::boot_id())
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
            .is_some_and(|it| it.to_string_lossy().starts_with(PREFIX))
    })
}

/// Renames a directory that is about to be replaced, and records it in `user`.
fn set_aside(path: &Path, name: &str, user: &mut LastUser) -> io::Result<()> {
    if stamp::is_empty(path) {
        return remove_tree(path);
    }
    let now = jiff::Timestamp::from_millisecond(clock::wall().as_ms()).unwrap_or_default();
    let name = format!("{name}.before-{}", now.strftime("%Y%m%d-%H%M%S"));
    let kept = path.with_file_name(super::store::escape(&name));
    fs::rename(path, &kept)?;
    let mut record = stamp::write(
        &kept,
        Rng::from_os().next_u64() | 1,
        Incoming::GENERATION,
        None,
    )?;
    record.is_replaced = true;
    user.records.insert(name, record);
    Ok(())
}

impl DataStore {
    /// Creates a new directory for a task, unless an earlier task has.
    pub(super) fn open_incoming(
        &self,
        order: &Order,
        directory: &DataDirectory,
        has_image_user: bool,
    ) -> Result<(), OpenError> {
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
            // The task of a backup job does not know whom the owner admits.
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
            match id_ranges::find(&self.root, &order.role)
                .filter(|_| order.runtime.backup.is_none())
            {
                Some(ids) => parents::unmap(&staging, std::slice::from_ref(&path), order, ids),
                None => Ok(()),
            }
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
        let (incoming, owner) = order
            .runtime
            .incoming()
            .zip(order.runtime.incoming_owner())
            .expect("the task installs");
        let instance = instance_path(
            &self.root,
            [&order.role, &order.environment, owner],
            order.instance,
        );
        self.check_parents(&instance)?;
        let staging = instance.join(directory_name(incoming));
        // DURABILITY: before any rename. It may take long, so the lock is not held yet.
        File::open(&instance)
            .and_then(|it| Ok(rustix::fs::syncfs(it)?))
            .map_err(failed(&instance))?;
        let guard = self.pause();
        let last = LastUser::read(&instance).map_err(failed(&instance))?;
        let mut user = LastUser::of(order, task_dir);
        if let Some(last) = last.clone() {
            (user.names, user.records) = (last.names, last.records);
        }
        let mut pending = Vec::new();
        for (name, id) in incoming.identities() {
            let (new, path) = (
                directory_path(&staging, name)?,
                directory_path(&instance, name)?,
            );
            let is_done =
                stamp::read(&path, user.records.get(name)) == Some((id, Incoming::GENERATION));
            if !is_done && metadata(&new)?.is_none() {
                return Err(unusable(&instance, INTERRUPTED));
            }
            check_replaceable(&path)?;
            let earlier = last.as_ref().filter(|it| it.task != order.task);
            LastUser::check_gone(earlier, &[path.clone(), new.clone()], is_alive, None)?;
            pending.push((name, id, (!is_done).then_some(new), path));
        }
        let replace = || {
            for (name, id, new, path) in pending {
                if let Some(new) = new {
                    stamp::write(&new, id, Incoming::GENERATION, None)?;
                    if path.exists() {
                        set_aside(&path, name, &mut user)?;
                    }
                    fs::rename(new, &path)?;
                }
                user.records.insert(
                    name.clone(),
                    stamp::write(&path, id, Incoming::GENERATION, None)?,
                );
                if !user.names.contains(name) {
                    user.names.push(name.clone());
                }
            }
            parents::close(&instance, order, false)?;
            // Also syncs the renames.
            user.write(&instance)
        };
        replace().map_err(failed(&instance))?;
        drop(guard);
        self.discard_incoming(&instance, is_alive, |_| true);
        Ok(())
    }

    /// Deletes what earlier attempts have left, so that it does not fill the disk for an order's new directories.
    pub(in crate::host) fn make_room(&self, order: &Order, is_alive: IsAlive<'_>) {
        let directory = order
            .runtime
            .data
            .iter()
            .find(|it| order.runtime.is_incoming(it));
        if let Some((incoming, directory)) = order.runtime.incoming().zip(directory) {
            let instance = parent_of(&self.root, order, directory);
            self.discard_incoming(&instance, is_alive, |it| {
                !it.ends_with(directory_name(incoming))
            });
        }
    }

    pub(in crate::host) fn discard_abandoned(&self, is_alive: IsAlive<'_>) {
        let is_abandoned = |path: &Path| {
            let modified = path.metadata().and_then(|it| it.modified());
            modified.is_ok_and(|it| it.elapsed().is_ok_and(|it| it > ABANDONED_AFTER))
        };
        for instance in self.instances() {
            self.discard_incoming(&instance, is_alive, is_abandoned);
        }
    }

    fn discard_incoming(
        &self,
        instance: &Path,
        is_alive: IsAlive<'_>,
        is_due: impl Fn(&Path) -> bool,
    ) {
        for staging in staged_in(instance).filter(|_| self.check_parents(instance).is_ok()) {
            let guard = self.pause();
            if self.readers.is_in_use(&staging, is_alive) {
                let now = nix::sys::time::TimeSpec::UTIME_NOW;
                drop(File::open(&staging).map(|it| nix::sys::stat::futimens(it, &now, &now)));
                continue;
            }
            let removed = instance.join(format!("{REMOVED}{}", Rng::from_os().uuid()));
            if is_due(&staging) && fs::rename(&staging, removed).is_ok() {
                drop(guard);
                // The error is logged.
                self.purge(instance).unwrap_or_default();
            }
        }
    }
}
