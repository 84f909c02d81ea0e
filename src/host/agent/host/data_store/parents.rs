//! Decides who may enter the directory of an instance, which is the [`barrier`] of its data. Every function blocks.

use super::super::barrier;
use super::id_ranges;
use super::store::{DataStore, escape, unescape};
use super::users::LastUser;
use crate::files::subdirectories;
use aurora_executor::confined::acl::Access;
use aurora_executor::confined::transfer_ownership;
use aurora_executor::isolation::IdRange;
use aurora_protocol::data_transfer::Barrier;
use aurora_protocol::order::Order;
use nix::unistd::{Uid, User};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The mode of an instance's directory once root in a Docker container could create setuid programs in its data.
const SEALED_MODE: u32 = 0o700;

/// Whether an instance is closed to all other users, as by [`SEALED_MODE`]. Only an operator may open it again.
pub(super) fn is_sealed(instance: &Path) -> io::Result<bool> {
    Ok(instance.metadata()?.mode() & 0o077 == 0)
}

/// Closes the directory of an order's instance to all that its task does not need.
pub(super) fn close(instance: &Path, order: &Order, has_image_user: bool) -> io::Result<()> {
    if has_image_user {
        return fs::set_permissions(instance, Permissions::from_mode(SEALED_MODE));
    }
    if is_sealed(instance)? {
        return Ok(());
    }
    let user = &order.identity;
    let is_root_in_image = order.container.has_image() && user.uid == 0;
    // Such a task reaches its data through a mount, so no user of the host needs to enter.
    if has_id_range(order) || is_root_in_image {
        return barrier::admit_nobody(instance);
    }
    // Some programs open the parent of their directory, to sync it.
    barrier::admit(instance, user.uid, user.gid, Access::Read)
}

pub(super) fn barrier_of(instance: &Path) -> Barrier {
    match instance.metadata().map(|it| it.mode() & 0o777) {
        // An agent that is not root uses this mode for all data, so there it does not mean sealed.
        Ok(SEALED_MODE) if Uid::effective().is_root() => Barrier::Sealed,
        Ok(0o710) => Barrier::Nobody,
        _ => Barrier::Role,
    }
}

/// Closes the directory of an instance as it is closed on the host that its data comes from.
pub(super) fn close_like(instance: &Path, order: &Order, original: Barrier) -> io::Result<()> {
    if original == Barrier::Nobody && !is_sealed(instance)? {
        return barrier::admit_nobody(instance);
    }
    close(instance, order, original == Barrier::Sealed)
}

fn has_id_range(order: &Order) -> bool {
    order.runtime.image_process.is_some() && !order.container.is_docker()
}

/// Returns the data at `paths` to the role's user if the job no longer runs with its ID range. The executor moves data
/// into the range, because only it knows the image's user.
pub(super) fn unmap(
    instance: &Path,
    paths: &[PathBuf],
    order: &Order,
    ids: IdRange,
) -> io::Result<()> {
    if has_id_range(order) {
        return Ok(());
    }
    for path in subdirectories(instance) {
        let found = path.metadata()?;
        if !ids.ids().contains(&found.uid()) {
            continue;
        }
        // Even setting the same mode would disturb a backup that is reading the directory.
        if found.mode() & 0o7777 != 0o700 {
            fs::set_permissions(&path, Permissions::from_mode(0o700))?;
        }
        if paths.contains(&path) {
            let role = (order.identity.uid, order.identity.gid);
            transfer_ownership(File::open(&path)?, &ids.ids(), role)?;
        }
    }
    Ok(())
}

impl DataStore {
    /// Closes the instances that an earlier release has left open.
    pub(in crate::host) fn close_all(&self) {
        let instances = self.instances().into_iter();
        for instance in instances.filter(|it| barrier::is_open(it)) {
            // ORDER: before the lock. A dead mount blocks forever, and with the lock would block all launches.
            let Some((uid, gid)) = self.user_of(&instance) else {
                continue;
            };
            let _guard = self.pause();
            if barrier::is_open(&instance)
                && self.check_parents(&instance).is_ok()
                && let Err(error) = barrier::admit(&instance, uid, gid, Access::Read)
            {
                log::warn!(
                    "cannot close {} to other users: {error}",
                    instance.display()
                );
            }
        }
    }

    /// Infers the user and primary group of an instance's tasks from the owner of its data. Returns `None` for root.
    fn user_of(&self, instance: &Path) -> Option<(u32, u32)> {
        let role = unescape(instance.ancestors().nth(3)?).filter(|it| it != "root")?;
        let ids = id_ranges::find(&self.root, &role);
        let is_host_user = |uid| uid != 0 && ids.is_none_or(|it| !it.ids().contains(&uid));
        let last = LastUser::read(instance).unwrap_or_default();
        let names = last.into_iter().flat_map(|it| it.names);
        let declared = names.map(|it| instance.join(escape(&it)));
        let found = declared
            .chain(subdirectories(instance))
            .filter_map(|it| it.symlink_metadata().ok())
            .find(|it| is_host_user(it.uid()))?;
        let account = User::from_uid(Uid::from_raw(found.uid())).unwrap_or_default();
        let gid = account.map_or(found.gid(), |it| it.gid.as_raw());
        Some((found.uid(), gid))
    }
}
