//! Describes the copies on this host, and advances their generations between launches. Every method blocks.

use super::stamp::{self, Record, Stamp};
use super::store::{DataStore, escape, instance_path, unescape};
use super::users::{IsAlive, LastUser, USER_FILE};
use crate::files::subdirectories;
use crate::timeouts;
use aurora_base::rng::Rng;
use aurora_model::{JobKey, TaskId};
use aurora_protocol::data::{COPIES_PER_REPORT, DataCopy, DataKey};
use std::io;
use std::path::Path;

fn key_of(path: &Path) -> Option<DataKey> {
    let mut parts = path.ancestors().map(unescape);
    let [name, instance, job, environment, role] = [(); 5].map(|()| parts.next()?);
    Some(DataKey {
        job: JobKey::new(&role?, &environment?, &job?).ok()?,
        instance: instance?.parse().ok()?,
        name: name?,
    })
}

/// Whether the generations of an instance were last written at least [`timeouts::GENERATION_INTERVAL`] ago.
fn is_advance_due(instance: &Path) -> bool {
    let metadata = instance.join(USER_FILE).metadata();
    let Ok(written) = metadata.and_then(|it| it.modified()) else {
        return false;
    };
    match written.elapsed() {
        Ok(age) => age >= timeouts::GENERATION_INTERVAL,
        // The clock was set back, and could take long to reach the time of the file again.
        Err(_) => true,
    }
}

/// Returns the stamp to write to a directory that has a record, or `None` to leave it alone.
fn next_stamp(path: &Path, old: &Record, has_written: bool, is_in_use: bool) -> Option<Stamp> {
    let (id, generation) = stamp::read(path, Some(old))?;
    // The directory was replaced by other data or by an older snapshot, which must not become current.
    if id != old.id || generation < old.generation {
        return None;
    }
    // After a crash, a directory's own disk may move to another host without the record, so its attribute must be
    // current. The attribute cannot be written while the directory is in use, so the generation has to wait.
    let must_wait = is_in_use && stamp::is_mounted(path);
    if has_written && !must_wait {
        return Some((id, generation.saturating_add(1)));
    }
    if old.needs_refresh(path, is_in_use) {
        return Some((id, generation));
    }
    None
}

/// Returns a new identity for a directory without a record, such as one from an earlier release, if it `adopts` those.
fn first_stamp(path: &Path, adopts: bool) -> Option<Stamp> {
    if stamp::read(path, None).is_some() || !adopts {
        return None;
    }
    // An empty directory may be the mount point of a missing disk.
    if !path.is_dir() || stamp::is_empty(path) {
        return None;
    }
    // Zero means that a directory has no identity, so a new ID is odd.
    Some((Rng::from_os().next_u64() | 1, 1))
}

impl DataStore {
    /// The directories that the last task of each instance declared. Others, such as an operator's copies, must not
    /// become removable.
    pub(in crate::host) fn list(&self) -> Vec<DataKey> {
        let adoptable = self.copies().filter(|(_, is_adoptable)| *is_adoptable);
        adoptable.map(|(copy, _)| copy.key).collect()
    }

    /// [Advances](Self::advance) the directories that are due.
    pub(in crate::host) fn advance_due(&self, is_alive: IsAlive<'_>) {
        for instance in self.instances() {
            let is_due = is_advance_due(&instance);
            self.advance(&instance, true, is_alive, |task| is_due && is_alive(task));
        }
    }

    /// Describes the directories that tasks have used.
    pub(in crate::host) fn survey(&self) -> Vec<DataCopy> {
        let copies = self.copies().take(COPIES_PER_REPORT);
        copies.map(|(copy, _)| copy).collect()
    }

    /// Raises the generation of the directories of an instance's last task if it `has_written`. If it `adopts`, also
    /// gives an identity to those that have content and no identity yet. Attributes that are behind catch up.
    pub(in crate::host) fn advance(
        &self,
        instance: &Path,
        adopts: bool,
        is_alive: IsAlive<'_>,
        has_written: impl Fn(&TaskId) -> bool,
    ) {
        let due = |last: &LastUser| {
            let has_written = has_written(&TaskId::new(&last.task));
            let next = |name: &String| {
                let (path, record) = (instance.join(escape(name)), last.records.get(name));
                let is_in_use = self.readers.is_in_use(&path, is_alive);
                let (id, generation) = match record {
                    Some(old) => next_stamp(&path, old, has_written, is_in_use)?,
                    None => first_stamp(&path, adopts)?,
                };
                Some((name.clone(), path, id, generation, is_in_use))
            };
            Vec::from_iter(last.names.iter().filter_map(next))
        };
        // ORDER: look without the lock first. A dead mount blocks forever, and with the lock would block all launches.
        let Ok(Some(last)) = LastUser::read(instance) else {
            return;
        };
        if due(&last).is_empty() {
            return;
        }
        self.update(instance, |last| {
            for (name, path, id, generation, is_in_use) in due(last) {
                let record = match last.records.get(&name) {
                    Some(old) if is_in_use => stamp::write_in_use(&path, id, generation, old)?,
                    _ => stamp::write(&path, id, generation)?,
                };
                last.records.insert(name, record);
            }
            Ok(())
        });
    }

    /// Records that a copy is outdated, so that it is not adopted once its instance has no pin.
    pub(in crate::host) fn supersede(&self, key: &DataKey, generation: u64) {
        let job = [key.job.role(), key.job.environment(), key.job.name()];
        self.update(&instance_path(&self.root, job, key.instance), |last| {
            let record = last.records.get_mut(&key.name);
            // With another generation, a task has opened the copy since the survey, and it is current again.
            if let Some(record) = record
                && record.generation == generation
            {
                record.is_superseded = true;
            }
            Ok(())
        });
    }

    /// Changes the record of an instance. A failure only delays the detection of an outdated copy.
    fn update(&self, instance: &Path, change: impl FnOnce(&mut LastUser) -> io::Result<()>) {
        let _guard = self.pause();
        let updated = LastUser::read(instance).and_then(|old| {
            let Some(old) = old else {
                return Ok(());
            };
            // Another user could redirect the write with a symlink. The survey reports that as a fault.
            if self.check_parents(instance).is_err() {
                return Ok(());
            }
            let mut new = old.clone();
            change(&mut new)?;
            if new == old {
                Ok(())
            } else {
                new.write(instance)
            }
        });
        if let Err(error) = updated {
            log::warn!(
                "cannot update the generations in {}: {error}",
                instance.display()
            );
        }
    }

    /// Returns the directories that tasks have used, and whether an instance without a pin may adopt them.
    fn copies(&self) -> impl Iterator<Item = (DataCopy, bool)> {
        self.instances().into_iter().flat_map(|instance| {
            let last = LastUser::read(&instance).unwrap_or_default();
            let unsafe_parent = self.check_parents(&instance).err().map(|it| it.to_string());
            subdirectories(&instance).filter_map(move |path| {
                let key = key_of(&path)?;
                let record = last.as_ref().and_then(|it| it.records.get(&key.name));
                let is_declared = last.as_ref().is_some_and(|it| it.names.contains(&key.name))
                    || record.is_some_and(|it| it.is_replaced);
                let (id, generation) = match stamp::read(&path, record) {
                    Some(stamp) => stamp,
                    None if is_declared || record.is_some() => (0, 0),
                    // No task is known to have used it. It may be an operator's own copy.
                    None => return None,
                };
                let is_unmounted = record.is_some_and(|it| it.is_unmounted(&path));
                let fault = match &unsafe_parent {
                    Some(reason) => Some(reason.clone()),
                    None if is_unmounted => Some("its disk is not mounted".to_owned()),
                    None => None,
                };
                let (size, path) = (None, path.display().to_string());
                let copy = DataCopy {
                    key,
                    path,
                    size,
                    changed_ms: None,
                    id,
                    generation,
                    fault,
                };
                let is_superseded = record.is_some_and(|it| it.is_superseded);
                Some((copy, is_declared && !is_superseded))
            })
        })
    }
}
