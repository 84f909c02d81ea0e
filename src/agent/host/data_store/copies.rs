//! Describes the copies on this host, and advances their generations between launches. Every method blocks.

use super::stamp;
use super::store::{DataStore, escape, instance_path, subdirectories, unescape};
use super::users::{IsAlive, LastUser, USER_FILE};
use aurora_base::rng::Rng;
use aurora_model::{JobKey, TaskId};
use aurora_protocol::data::{COPIES_PER_REPORT, DataCopy, DataKey};
use std::io;
use std::path::Path;
use std::time::Duration;

/// How often a running task outdates the earlier copies of its directories. Each time costs an entry in the log.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(600);

fn key_of(path: &Path) -> Option<DataKey> {
    let mut parts = path.ancestors().map(unescape);
    let [name, instance, job, environment, role] = [(); 5].map(|()| parts.next()?);
    Some(DataKey {
        job: JobKey::new(&role?, &environment?, &job?).ok()?,
        instance: instance?.parse().ok()?,
        name: name?,
    })
}

impl DataStore {
    /// The directories that the last task of each instance declared. Others, such as an operator's copies, must not
    /// become removable.
    pub(in crate::host) fn list(&self) -> Vec<DataKey> {
        let declared = self.copies().filter(|(_, is_declared)| *is_declared);
        declared.map(|(copy, _)| copy.key).collect()
    }

    /// [Advances](Self::advance) the directories that are due.
    pub(in crate::host) fn advance_due(&self, is_alive: IsAlive<'_>) {
        for instance in self.instances() {
            let written = instance
                .join(USER_FILE)
                .metadata()
                .and_then(|it| it.modified());
            let is_due =
                written.is_ok_and(|it| !it.elapsed().is_ok_and(|it| it < ADVANCE_INTERVAL));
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
                let (id, generation) = match (stamp::read(&path, record), record) {
                    (Some((id, now)), Some(old)) if id == old.id && now >= old.generation => {
                        // After a crash, a disk of its own may move to another host without the record. Its
                        // attribute must then be current, and that cannot change while the directory is in use.
                        let must_wait = is_in_use && stamp::is_mounted(&path);
                        if has_written && !must_wait {
                            (id, now.saturating_add(1))
                        } else if old.needs_refresh(&path, is_in_use) {
                            (id, now)
                        } else {
                            return None;
                        }
                    }
                    (None, None) if adopts && path.is_dir() && !stamp::is_empty(&path) => {
                        (Rng::from_os().next_u64() | 1, 1)
                    }
                    _ => return None,
                };
                Some((name.clone(), path, id, generation, is_in_use))
            };
            Vec::from_iter(last.names.iter().filter_map(next))
        };
        // ORDER: a dead mount must block this first look, and not the holder of the lock.
        if LastUser::read(instance).is_ok_and(|it| it.is_some_and(|it| !due(&it).is_empty())) {
            self.update(instance, |last| {
                for (name, path, id, generation, is_in_use) in due(last) {
                    let in_use = last.records.get(&name).filter(|_| is_in_use);
                    let record = stamp::write(&path, id, generation, in_use)?;
                    last.records.insert(name, record);
                }
                Ok(())
            });
        }
    }

    /// Records that a copy is outdated, so that it is not adopted once its instance has no pin.
    pub(in crate::host) fn supersede(&self, key: &DataKey, generation: u64) {
        let job = [key.job.role(), key.job.environment(), key.job.name()];
        self.update(&instance_path(&self.root, job, key.instance), |last| {
            let record = last.records.get_mut(&key.name);
            // A task may have opened it since the survey.
            if let Some(record) = record.filter(|it| it.generation == generation) {
                record.is_superseded = true;
            }
            Ok(())
        });
    }

    /// Changes the record of an instance. A failure only delays the detection of an outdated copy.
    fn update(&self, instance: &Path, change: impl FnOnce(&mut LastUser) -> io::Result<()>) {
        let _guard = self.pause();
        let updated = LastUser::read(instance).and_then(|old| {
            let Some(old) = old.filter(|_| self.check_parents(instance).is_ok()) else {
                return Ok(());
            };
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
                let found = stamp::read(&path, record);
                let (id, generation) =
                    found.or((is_declared || record.is_some()).then_some((0, 0)))?;
                let is_unmounted = record.is_some_and(|it| it.is_unmounted(&path));
                let fault = unsafe_parent
                    .clone()
                    .or_else(|| is_unmounted.then(|| "its disk is not mounted".to_owned()));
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
                Some((
                    copy,
                    is_declared && record.is_none_or(|it| !it.is_superseded),
                ))
            })
        })
    }
}
