//! Copies the directories of an instance from another host, or from another job on this one. Everything blocks.
//!
//! Both hosts produce the same [`listing`] of equal trees. It drives the copy, verifies it, and checks a copy that
//! someone else has made.
//!
//! A moved copy gets the identity and generation of its original, and only its first task raises that. The original
//! therefore stays usable if a move ends between the installation and the change of the pin.

mod attributes;
mod listing;
mod source;
mod target;

use super::incoming::{self, Arrival};
use super::store::{
    DataStore, OpenError, create, create_parents, directory_path, instance_of, instance_path,
    unusable,
};
use super::users::IsAlive;
use super::{id_ranges, parents, stamp};
use crate::fetch::DataLink;
use attributes::Owners;
use aurora_executor::confined::{Root, remove_tree};
use aurora_executor::isolation::IdRange;
use aurora_model::{Incoming, SiblingInstance, TaskId};
use aurora_protocol::data_transfer::{Barrier, DataQuery, Original};
use aurora_protocol::order::Order;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use target::SourceDirectory;

#[derive(Debug, thiserror::Error)]
pub(in crate::host) enum MoveError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Ids(#[from] id_ranges::AssignError),
    #[error(
        "Neither host has the current copy of '{0}'. Mount or restore it, or use the new host's copy with --accept."
    )]
    NotCurrent(String),
    #[error(
        "The copy differs from the original at {0}. Stop whatever changes it, and repeat the command."
    )]
    Changed(String),
    #[error(
        "The disk at {0} differs from the original, and a mount point cannot be replaced. Mount the disk at its \
         parent, or copy the files yourself."
    )]
    Mounted(String),
}

/// The work of a task that moves data to this host, or copies the data of another job.
pub(in crate::host) struct Move<'a> {
    pub(in crate::host) store: &'a DataStore,
    pub(in crate::host) order: &'a Order,
    pub(in crate::host) task_dir: &'a Path,
    pub(in crate::host) link: &'a DataLink,
    pub(in crate::host) is_alive: IsAlive<'a>,
    pub(in crate::host) progress: &'a dyn Fn(String),
}

impl Move<'_> {
    /// Returns a summary. Can be repeated after an interruption.
    pub(in crate::host) fn run(&self) -> Result<String, MoveError> {
        let Self {
            store,
            order,
            is_alive,
            ..
        } = *self;
        let instance = instance_of(&store.root, order);
        store.make_room(order, is_alive);
        store.add_reader(order);
        let result = match order.runtime.incoming().and_then(|it| it.copy_of.as_ref()) {
            Some(source) => self.copy_from_other_job(source, &instance),
            None => self.receive(&instance),
        };
        store.readers.remove(&TaskId::new(&order.task));
        // After a lost connection the files stay, so that the next attempt can continue the copy.
        let is_interrupted =
            matches!(&result, Err(MoveError::Io(it)) if it.kind() == ErrorKind::NotConnected);
        if !is_interrupted {
            store.discard_incoming(&instance, is_alive, |_| true);
        }
        result
    }

    fn receive(&self, instance: &Path) -> Result<String, MoveError> {
        let store = self.store;
        let order = self.order;
        let link = self.link;
        let incoming = order.runtime.incoming().expect("the task moves data");
        let describe = DataQuery::Describe(order.identity.user.clone());
        let original: Original = link.call(&describe)?;
        let (own, owners) = (
            store.stamps(instance, &incoming.filled)?,
            &self.owners(&original)?,
        );
        let staging = create_staging(instance, incoming)?;
        let (mut arrivals, mut summary) = (Vec::new(), Vec::new());
        for name in &incoming.filled {
            let claim = order.data_claims.get(name).copied().unwrap_or_default();
            let [there, here] = [&original.directories, &own].map(|all| {
                all.get(name)
                    .copied()
                    .filter(|it| claim.mismatch(*it).is_none())
            });
            let stamp = there
                .or(here)
                .ok_or_else(|| MoveError::NotCurrent(name.clone()))?;
            let directory = self.source_directory(name, owners, None);
            let path = directory_path(instance, name)?;
            let (is_staged, outcome) = match there {
                Some(_) => plan_directory_copy(&directory, &path, own.contains_key(name))?,
                None => (
                    false,
                    "is current only on the new host, and was not compared",
                ),
            };
            if is_staged {
                copy_verified(&directory, &directory_path(&staging, name)?)?;
            }
            summary.push(format!("'{name}' {outcome}."));
            arrivals.push(Arrival {
                name,
                stamp,
                is_staged,
            });
        }
        if link.call::<Original>(&describe)?.directories != original.directories {
            return Err(MoveError::Changed("its generation".to_owned()));
        }
        (self.progress)("Syncing the disk.".to_owned());
        // If the source has no directory left, as after its disk was moved here, it has no permissions to copy.
        if !original.directories.is_empty() {
            parents::close_like(instance, order, original.barrier)?;
        }
        store.replace(order, self.task_dir, instance, &arrivals, self.is_alive)?;
        Ok(summary.join(" "))
    }

    /// Installs copies of another job's directories. They get new identities, and the originals stay.
    fn copy_from_other_job(
        &self,
        source: &SiblingInstance,
        instance: &Path,
    ) -> Result<String, MoveError> {
        let store = self.store;
        let order = self.order;
        let incoming = order.runtime.incoming().expect("the task installs");
        let job = [&*order.role, &order.environment, &source.job];
        let original = instance_path(&store.root, job, source.instance);
        let before =
            store.stamps_of_idle_directories(&original, &incoming.filled, self.is_alive)?;
        store.check_parents(instance)?;
        let staging = create_staging(instance, incoming)?;
        let barrier = parents::barrier_of(&original);
        let owners = Owners {
            user: None,
            group: None,
            range: None,
            is_root_only: barrier == Barrier::Sealed,
        };
        for name in &incoming.filled {
            let path = directory_path(&original, name)?;
            if !before.contains_key(name) {
                return Err(unusable(&path, "it does not exist, or is not mounted").into());
            }
            let directory = self.source_directory(name, &owners, Some(Root::beneath(&path)?));
            copy_verified(&directory, &directory_path(&staging, name)?)?;
        }
        if store.stamps(&original, &incoming.filled)? != before {
            return Err(MoveError::Changed("its generation".to_owned()));
        }
        (self.progress)("Syncing the disk.".to_owned());
        self.link.check_alive()?;
        parents::close_like(instance, order, barrier)?;
        store.replace_with_staged(order, self.task_dir, instance, self.is_alive)?;
        Ok("The data was copied and verified.".to_owned())
    }

    fn source_directory<'d>(
        &'d self,
        name: &'d str,
        owners: &'d Owners,
        local_root: Option<Root>,
    ) -> SourceDirectory<'d> {
        SourceDirectory {
            link: self.link,
            local_root,
            name,
            owners,
            progress: self.progress,
        }
    }

    fn owners(&self, original: &Original) -> Result<Owners, MoveError> {
        let (own, is_sealed) = (&self.order.identity, original.barrier == Barrier::Sealed);
        // The user of a Docker image may have the role's ID by chance, and must keep that number on this host.
        let role = if is_sealed { None } else { original.user };
        let range = original.first_id.map(|first| {
            id_ranges::assign(&self.store.root, &self.order.role)
                .map(|own| (IdRange { first }, own))
        });
        Ok(Owners {
            user: role.map(|it| (it.0, own.uid)),
            group: role.map(|it| (it.1, own.gid)),
            range: range.transpose()?,
            is_root_only: is_sealed,
        })
    }
}

/// Creates the directory for the copies, which only the agent can enter, unless an earlier attempt has created it.
fn create_staging(instance: &Path, incoming: &Incoming) -> io::Result<PathBuf> {
    let staging = instance.join(incoming::directory_name(incoming));
    if !staging.exists() {
        create_parents(instance)?;
        create(&staging, 0o700, None)?;
    }
    Ok(staging)
}

/// Returns whether a directory must be copied to `path`, and the outcome to report.
fn plan_directory_copy(
    directory: &SourceDirectory<'_>,
    path: &Path,
    exists: bool,
) -> Result<(bool, &'static str), MoveError> {
    if exists && directory.difference(path, true)?.is_none() {
        Ok((false, "was already there, and equals the original"))
    } else if stamp::is_mounted(path) {
        Err(MoveError::Mounted(path.display().to_string()))
    } else if exists && !stamp::is_empty(path) {
        Ok((
            true,
            "was copied and verified; 'aurora data list' shows the different copy that it replaced",
        ))
    } else {
        Ok((true, "was copied and verified"))
    }
}

fn copy_verified(directory: &SourceDirectory<'_>, copy: &Path) -> Result<(), MoveError> {
    let is_continued = copy.exists();
    directory.copy_to(copy)?;
    match directory.difference(copy, false)? {
        None => Ok(()),
        // The original may have changed since the earlier attempt.
        Some(_) if is_continued => {
            remove_tree(copy)?;
            copy_verified(directory, copy)
        }
        Some(path) => Err(MoveError::Changed(path.display().to_string())),
    }
}
