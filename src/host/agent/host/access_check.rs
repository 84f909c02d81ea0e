//! Permission checks for the users of tasks: they must reach their sandboxes and run programs there, and must not
//! have access to the cluster's keys.

use aurora_executor::confined::as_user;
use aurora_protocol::order::Identity;
use nix::sys::statvfs::{FsFlags, statvfs};
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// User and group ID of `nobody`.
const NOBODY: u32 = 65_534;

/// Returns the topmost ancestor of `directory` that `user` cannot traverse.
pub(super) fn blocking_ancestor<'a>(directory: &'a Path, user: &Identity) -> Option<&'a Path> {
    let is_closed = |it: &&Path| {
        let inside = it.join(".").metadata();
        inside.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };
    as_user(user, || Ok(directory.ancestors().filter(is_closed).last())).ok()?
}

/// Rejects a user who owns or can read a key, and could therefore run tasks as any role.
pub(super) fn check_keys(keys: &[PathBuf], user: &Identity) -> Result<(), String> {
    // Root is governed by its own flag, and an unprivileged agent cannot switch users.
    if !user.is_switched || user.uid == 0 {
        return Ok(());
    }
    let name = &user.user;
    for key in keys {
        // An owner can change the mode.
        let is_owner = key.metadata().is_ok_and(|it| it.uid() == user.uid);
        let is_reader = as_user(user, || match File::open(key) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied || !key.exists() => Ok(false),
            opened => opened.map(|_| true),
        });
        let key = key.display();
        let failed = |error| format!("Cannot check whether user '{name}' can read {key}: {error}");
        if is_owner || is_reader.map_err(failed)? {
            return Err(format!(
                "User '{name}' owns or can read the cluster key {key}. Use another role, revoke that access, or \
                 run 'sudo aurora setting set allow_key_access_tasks true' to allow it."
            ));
        }
    }
    Ok(())
}

/// Returns the cause and remedy if `user` cannot reach a sandbox under `directory`.
pub(super) fn sandbox_access_error(directory: &Path, user: &Identity) -> Option<String> {
    let switched = user.is_switched.then_some(user)?;
    let closed = blocking_ancestor(directory, switched)?.display();
    let user = &user.user;
    Some(format!(
        "User '{user}' cannot reach the sandbox: no search permission on {closed}. On that host, run chmod o+x \
         {closed}, or give the agent another -work_dir."
    ))
}

/// Returns startup warnings about permissions that would make tasks fail.
pub(super) fn warnings(directory: &Path, is_root: bool) -> Vec<String> {
    let mut all = Vec::new();
    let nobody = Identity {
        user: "nobody".to_owned(),
        uid: NOBODY,
        gid: NOBODY,
        groups: Vec::new(),
        home: "/".to_owned(),
        is_switched: true,
    };
    if is_root && let Some(closed) = blocking_ancestor(directory, &nobody) {
        let closed = closed.display();
        all.push(format!(
            "tasks of most users will fail: their sandboxes are under {closed}, which other users cannot traverse; \
             run chmod o+x {closed}, or choose another -work_dir"
        ));
    }
    if statvfs(directory).is_ok_and(|disk| disk.flags().contains(FsFlags::ST_NOEXEC)) {
        let directory = directory.display();
        all.push(format!(
            "tasks cannot run programs in their sandboxes: {directory} is on a file system that is mounted noexec; \
             run mount -o remount,exec \"$(findmnt -no TARGET -T {directory})\", or choose another -work_dir"
        ));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_executor::confined::fixture::{set_acl, unprivileged_user};
    use aurora_testkit::require_root;
    use aurora_testkit::temp_dir;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, chown};

    #[test]
    fn inaccessible_ancestor_is_reported_with_remedy() {
        if !require_root() {
            return;
        }
        let scratch = temp_dir("access");
        let (home, tasks) = (
            scratch.path().join("home"),
            scratch.path().join("home/agent/tasks"),
        );
        fs::create_dir_all(&tasks).unwrap();
        let user = Identity {
            user: "alice".to_owned(),
            uid: 70_001,
            gid: 70_001,
            groups: vec![70_001],
            home: "/".to_owned(),
            is_switched: true,
        };
        fs::set_permissions(&home, Permissions::from_mode(0o700)).unwrap();
        let reason = sandbox_access_error(&tasks, &user).unwrap();
        let remedy = format!("chmod o+x {},", home.display());
        assert!(
            reason.contains("'alice'") && reason.contains(&remedy),
            "{reason}"
        );
        let message = warnings(&tasks, true);
        assert!(message.iter().any(|it| it.contains(&remedy)), "{message:?}");
        // An agent that is not root runs all tasks as itself.
        let own = Identity {
            is_switched: false,
            ..user.clone()
        };
        assert_eq!(sandbox_access_error(&tasks, &own), None);
        assert!(
            warnings(&tasks, false)
                .iter()
                .all(|it| !it.contains("chmod"))
        );
        fs::set_permissions(&home, Permissions::from_mode(0o711)).unwrap();
        assert_eq!(sandbox_access_error(&tasks, &user), None);
    }

    #[test]
    fn key_access_by_owner_group_or_acl_is_rejected() {
        if !require_root() {
            return;
        }
        let (scratch, user) = (temp_dir("keys"), unprivileged_user());
        let key = scratch.path().join("replica.key");
        let keys = [scratch.path().join("missing"), key.clone()];
        fs::write(&key, "").unwrap();
        for (uid, gid, mode, is_allowed) in [
            (user.uid, 0, 0o000, false),
            (0, user.gid, 0o640, false),
            (0, user.groups[0], 0o640, false),
            (0, user.gid, 0o600, true),
            (0, 0, 0o640, true),
        ] {
            chown(&key, Some(uid), Some(gid)).unwrap();
            fs::set_permissions(&key, Permissions::from_mode(mode)).unwrap();
            let result = check_keys(&keys, &user);
            assert_eq!(result.is_ok(), is_allowed, "{uid}:{gid} {mode:o}");
        }
        set_acl(&key, 4, 0);
        assert!(
            check_keys(&keys, &user)
                .unwrap_err()
                .contains("replica.key")
        );
        let unswitched = Identity {
            is_switched: false,
            ..user
        };
        assert_eq!(check_keys(&keys, &unswitched), Ok(()));
    }
}
