//! Prepares the directory that Mesos creates for an executor and calls the sandbox.
//!
//! Fetched files and mounts stay where Mesos put them. Upstream makes the task's user the owner of the directory, which
//! would let that user replace the files that the executor and the observer trust. Here the user's group can only read
//! it.

use crate::confined::acl::{self, Access};
use crate::paths;
use aurora_base::missing::MissingOk;
use aurora_base::rng::Rng;
use aurora_protocol::order::{Identity, Order};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

/// The executor's output, which the Mesos agent creates.
const OUTPUT_FILES: [&str; 2] = ["stdout", "stderr"];
/// Names that the executor or the observer trusts. Fetched files with these names move into the sandbox.
const RESERVED: [&str; 9] = [
    paths::CHECKPOINT,
    paths::CONTROL,
    paths::LAYER,
    paths::LOCK,
    paths::ORDER,
    paths::READINESS,
    paths::RECENT_RUNS,
    paths::SHARED_MEMORY_LIMIT,
    paths::VERDICT,
];

/// Creates the sandbox in `directory`, which must be canonical, and transfers the job's fetched files to its user.
pub(super) fn prepare(directory: &Path, order: &Order, info: &Value) -> io::Result<()> {
    let user = &order.identity;
    if user.is_switched {
        // A fetched archive with an entry for "." may have changed owner and mode.
        lchown(directory, Some(0), None)?;
        set_mode(directory, 0o700)?;
    }
    let sandbox = create_sandbox(directory)?;
    let mounts = mount_points(&fs::read("/proc/self/mountinfo")?);
    let own = executor_files(info);
    // With symlinks in the sandbox, the `cp ../FILE .` of a job written for upstream would fail.
    let needs_links = !order.data.contains("../");
    for entry in fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()? {
        let (name, path, metadata) = (entry.file_name(), entry.path(), entry.metadata()?);
        if path == sandbox || mounts.contains(&path) {
            continue;
        }
        if RESERVED.iter().any(|reserved| name == *reserved) {
            fs::rename(path, sandbox.join(name))?;
            continue;
        }
        if user.is_switched && !metadata.is_symlink() {
            set_mode(&path, metadata.permissions().mode() & 0o700)?;
        }
        if own.iter().any(|own| name == *own) {
            continue;
        }
        chown_tree(&path, user, &mounts)?;
        let link = sandbox.join(&name);
        if needs_links && link.symlink_metadata().is_err() {
            symlink(Path::new("..").join(name), link)?;
        }
    }
    chown_tree(&sandbox, user, &mounts)?;
    if user.is_switched {
        set_mode(&sandbox, 0o700)?;
        // ORDER: last, so that no other task of this user can swap a path while root walks the tree.
        if !acl::admit_only(directory, user.uid, Access::Read)? {
            lchown(directory, None, Some(user.gid))?;
            set_mode(directory, 0o750)?;
        }
    } else if order.container.is_docker() {
        // COMPAT: as upstream, for processes that switch to a user of the image.
        set_mode(&sandbox, 0o755)?;
        set_mode(directory, 0o755).unwrap_or_default();
    }
    Ok(())
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Keeps a directory of that name, which may contain mounts. Any other file moves into the new one.
fn create_sandbox(directory: &Path) -> io::Result<PathBuf> {
    let sandbox = directory.join(paths::SANDBOX);
    match sandbox.symlink_metadata().missing_ok()? {
        None => fs::create_dir(&sandbox)?,
        Some(metadata) if metadata.is_dir() => {}
        Some(_) => {
            let staging = directory.join(Rng::from_os().uuid());
            fs::create_dir(&staging)?;
            fs::rename(&sandbox, staging.join(paths::SANDBOX))?;
            fs::rename(staging, &sandbox)?;
        }
    }
    Ok(sandbox)
}

/// The names of the executor's own files. The job's files are never fetched as executable.
fn executor_files(info: &Value) -> Vec<&str> {
    let uris = info["executor"]["command"]["uris"].as_array();
    let uris = uris.into_iter().flatten();
    let own = uris.filter(|uri| uri["executable"] == true);
    let own = own.filter_map(|uri| uri["value"].as_str()?.rsplit('/').next());
    own.chain(OUTPUT_FILES).collect()
}

/// Parses `/proc/self/mountinfo`, which unlike `statx` shows bind mounts on every kernel.
fn mount_points(table: &[u8]) -> BTreeSet<PathBuf> {
    let lines = table.split(|byte| *byte == b'\n');
    let fields = lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4));
    let unescape = |field: &[u8]| {
        let mut parts = field.split(|byte| *byte == b'\\');
        let mut path = parts.next().unwrap_or_default().to_vec();
        for (octal, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
            path.push(octal.iter().fold(0, |sum, digit| (sum << 3) | (digit & 7)));
            path.extend(rest);
        }
        PathBuf::from(OsString::from_vec(path))
    };
    fields.map(unescape).collect()
}

/// Changes the owner recursively, without following symlinks or entering mounts.
fn chown_tree(path: &Path, user: &Identity, mounts: &BTreeSet<PathBuf>) -> io::Result<()> {
    if !user.is_switched || mounts.contains(path) {
        return Ok(());
    }
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            chown_tree(&entry?.path(), user, mounts)?;
        }
    }
    lchown(path, Some(user.uid), Some(user.gid))
}

#[cfg(test)]
mod tests {
    use super::super::users::identity_of;
    use super::*;
    use std::os::unix::fs::MetadataExt;

    fn order(data: &str) -> Order {
        Order {
            identity: identity_of("nobody").unwrap(),
            data: data.to_owned(),
            ..Order::default()
        }
    }

    #[test]
    fn fetched_files_cannot_replace_executor_files() {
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
        for name in fetched.into_iter().chain(["stdout", "other"]) {
            symlink(&outside, run.join(name)).unwrap();
        }
        let order = order("");
        prepare(&run, &order, &Value::Null).unwrap();
        for name in fetched {
            assert!(!run.join(name).is_symlink(), "{name}");
            let moved = run.join(paths::SANDBOX).join(name);
            assert_eq!(moved.symlink_metadata().unwrap().uid(), order.identity.uid);
        }
        assert_eq!(state(), before);
    }

    #[test]
    fn fetched_files_stay_and_are_linked_unless_the_job_uses_the_parent() {
        for (command, is_linked) in [("cat file", true), ("cp ../file .", false)] {
            let run = tempfile::tempdir().unwrap();
            fs::write(run.path().join("file"), "").unwrap();
            prepare(run.path(), &order(command), &Value::Null).unwrap();
            assert!(run.path().join("file").is_file());
            assert_eq!(run.path().join("sandbox/file").exists(), is_linked);
        }
    }

    #[test]
    fn mount_points_are_unescaped() {
        let table =
            b"1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:1 /v /a\\040b\\134 rw - ext4 /dev/a rw\n";
        assert_eq!(mount_points(table), ["/".into(), "/a b\\".into()].into());
    }
}
