//! Keeps other users out of the directories that a job owns.
//!
//! The mode of such a directory protects nothing: `tar x`, `cp -a` and `rsync -a` replace it. Its parent therefore
//! belongs to the agent, and admits only the job's user.

use aurora_executor::confined::acl::{self, Access};
use nix::unistd::Uid;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::sync::Once;

fn set_mode(parent: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(parent, Permissions::from_mode(mode))
}

/// Whether all users can enter a parent, as in a work directory from before 0.7.0.
pub(super) fn is_open(parent: &Path) -> bool {
    parent.metadata().is_ok_and(|it| it.mode() & 0o001 != 0)
}

/// Closes a parent to all but the agent and the user `uid`, whose primary group is `gid`. That user's running
/// processes never lose access.
pub(super) fn admit(parent: &Path, uid: u32, gid: u32, access: Access) -> io::Result<()> {
    // An agent that is not root runs all tasks as its own user, so nobody else needs access.
    if !Uid::effective().is_root() {
        return set_mode(parent, 0o700);
    }
    let bits = access as u32;
    // A task of root may switch to any user, as web servers and databases do.
    if uid == 0 {
        acl::remove(parent)?;
        return set_mode(parent, 0o700 | bits << 3 | bits);
    }
    if acl::admit_only(parent, uid, access)? {
        return Ok(());
    }
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        log::warn!(
            "the file system of {} has no POSIX ACLs, so only the primary group of a role protects its files; give \
             each role a group of its own, or enable ACLs",
            parent.display()
        );
    });
    chown(parent, None, Some(gid))?;
    set_mode(parent, 0o700 | bits << 3)
}

/// Closes a parent to all but root.
pub(super) fn admit_nobody(parent: &Path) -> io::Result<()> {
    chown(parent, None, Some(0))?;
    acl::remove(parent)?;
    set_mode(parent, 0o710)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_executor::confined::as_user;
    use aurora_executor::confined::fixture::unprivileged_user;
    use aurora_protocol::order::Identity;
    use aurora_testkit::{require_root, skip, temp_dir};
    use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

    #[test]
    fn file_system_without_acls_admits_the_primary_group() {
        if !require_root() {
            return;
        }
        let (scratch, user) = (temp_dir("barrier"), unprivileged_user());
        let parent = scratch.path();
        if mount("ramfs", parent, "ramfs", MountFlags::empty(), None).is_err() {
            return skip("cannot mount a ramfs");
        }
        let other = Identity {
            uid: user.uid + 10,
            gid: user.gid + 10,
            ..user.clone()
        };
        let can_enter = |it| as_user(it, || parent.join(".").metadata()).is_ok();
        let admitted = admit(parent, user.uid, user.gid, Access::Search)
            .map(|()| [&user, &other].map(can_enter));
        let closed = admit_nobody(parent).map(|()| can_enter(&user));
        unmount(parent, UnmountFlags::DETACH).unwrap();
        assert_eq!((admitted.unwrap(), closed.unwrap()), ([true, false], false));
    }
}
