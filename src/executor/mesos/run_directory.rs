//! Prepares the directory that Mesos creates for an executor, with mode 0750 and the executor's user as owner.
//!
//! The task's user must traverse it to reach the sandbox. Upstream makes that user its owner, who could then replace
//! the files that the executor and the observer trust. Here the user's group gets search permission only.

use crate::paths;
use aurora_base::rng::Rng;
use aurora_protocol::order::Identity;
use serde_json::Value;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, lchown};
use std::path::Path;

/// The executor's output, which the Mesos agent creates.
const OUTPUT_FILES: [&str; 2] = ["stdout", "stderr"];

/// Creates the sandbox in `directory`, moves the job's fetched files into it, and makes the rest private.
pub(super) fn prepare(directory: &Path, user: &Identity, info: &Value) -> io::Result<()> {
    if user.is_switched {
        // A fetched archive with an entry for "." may have changed owner and mode.
        lchown(directory, Some(0), None)?;
        fs::set_permissions(directory, Permissions::from_mode(0o700))?;
    }
    let uris = info["executor"]["command"]["uris"].as_array();
    let uris = uris.into_iter().flatten();
    let own = uris.filter(|uri| uri["executable"] == true);
    let own = own.filter_map(|uri| uri["value"].as_str()?.rsplit('/').next());
    let own: Vec<&str> = own.chain(OUTPUT_FILES).collect();
    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    // A fetched file may have any name, including that of the sandbox or the checkpoint.
    let staging = directory.join(Rng::from_os().uuid());
    DirBuilder::new().mode(0o700).create(&staging)?;
    for entry in entries {
        let (name, metadata) = (entry.file_name(), entry.metadata()?);
        if !own.iter().any(|own| name == *own) {
            fs::rename(entry.path(), staging.join(name))?;
        } else if user.is_switched && !metadata.is_symlink() {
            let private = metadata.permissions().mode() & 0o700;
            fs::set_permissions(entry.path(), Permissions::from_mode(private))?;
        }
    }
    let sandbox = directory.join(paths::SANDBOX);
    fs::rename(staging, &sandbox)?;
    if user.is_switched {
        chown_tree(&sandbox, user)?;
        // ORDER: last, so that no other task of this user can swap a path while root walks the tree.
        lchown(directory, None, Some(user.gid))?;
        fs::set_permissions(directory, Permissions::from_mode(0o710))?;
    }
    Ok(())
}

/// Changes the owner recursively, without following symlinks.
fn chown_tree(path: &Path, user: &Identity) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            chown_tree(&entry?.path(), user)?;
        }
    }
    lchown(path, Some(user.uid), Some(user.gid))
}

#[cfg(test)]
mod tests {
    use super::super::users::identity_of;
    use super::*;
    use std::os::unix::fs::{MetadataExt, symlink};

    #[test]
    fn fetched_files_cannot_take_the_place_of_executor_files() {
        let temp = tempfile::tempdir().unwrap();
        let (run, outside) = (temp.path().join("run"), temp.path().join("outside"));
        fs::create_dir(&run).unwrap();
        fs::write(&outside, "").unwrap();
        let state = || {
            fs::metadata(&outside)
                .map(|it| (it.uid(), it.mode()))
                .unwrap()
        };
        let before = state();
        let fetched = [paths::ORDER, paths::CHECKPOINT, paths::SANDBOX];
        for name in fetched.into_iter().chain(["stdout"]) {
            symlink(&outside, run.join(name)).unwrap();
        }
        let user = identity_of("nobody").unwrap();
        prepare(&run, &user, &Value::Null).unwrap();
        for name in fetched {
            assert!(!run.join(name).is_symlink(), "{name}");
            let moved = run.join(paths::SANDBOX).join(name);
            assert_eq!(moved.symlink_metadata().unwrap().uid(), user.uid);
        }
        assert_eq!(state(), before);
    }
}
