//! The root directory of a task without an image: the host's files, and the sandbox at a fixed path.
//!
//! Where the mount point cannot be created on the host, as without root, the task gets a root directory of its own.

use super::{NONE, named};
use crate::os::{acquire_capabilities, change_mount, mount_tmpfs, unshare_mounts};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::unistd::{chdir, chroot};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

const BIND: MsFlags = MsFlags::MS_BIND.union(MsFlags::MS_REC);

/// Moves this process into a mount namespace that still receives the host's later mounts.
pub(super) fn unshare() -> io::Result<()> {
    acquire_capabilities()?;
    unshare_mounts()?;
    Ok(change_mount("/", MsFlags::MS_REC | MsFlags::MS_SLAVE)?)
}

/// Mounts the sandbox at its fixed path, `alias`.
pub(super) fn mount_sandbox_at_alias(
    sandbox: &Path,
    alias: &Path,
    staging: &Path,
) -> io::Result<()> {
    if !nix::unistd::Uid::effective().is_root() || create_mount_point(alias).is_err() {
        fs::create_dir_all(staging)?;
        return replace_root(sandbox, alias, staging);
    }
    mount(Some(sandbox), alias, NONE, BIND, NONE).map_err(named(alias))
}

/// Removing a mount point would unmount it in all tasks, so it is not left empty.
fn create_mount_point(path: &Path) -> io::Result<()> {
    let note = path.join("README");
    if note.exists() {
        return Ok(());
    }
    fs::create_dir_all(path)?;
    fs::write(
        note,
        "Each task of aurora sees its own files here. Do not remove this directory while tasks run.\n",
    )
}

/// Assembles a root directory on `staging`, and moves into it. The working directory keeps its path. Unmounts of the
/// host's top-level directories no longer reach this process.
pub(super) fn replace_root(sandbox: &Path, alias: &Path, staging: &Path) -> io::Result<()> {
    let current = std::env::current_dir()?;
    let alias = staging.join(alias.strip_prefix("/").unwrap_or(alias));
    mount_tmpfs(staging, MsFlags::empty())?;
    // Otherwise the recursive bind mounts below would include `staging`, and the new root would appear in itself.
    change_mount(staging, MsFlags::MS_UNBINDABLE)?;
    for entry in fs::read_dir("/")? {
        let entry = entry?;
        let (source, target, kind) = (
            entry.path(),
            staging.join(entry.file_name()),
            entry.file_type()?,
        );
        if kind.is_symlink() {
            symlink(fs::read_link(&source)?, &target)?;
            continue;
        } else if kind.is_dir() {
            fs::create_dir(&target)?;
        } else {
            File::create(&target)?;
        }
        match mount(Some(&source), &target, NONE, BIND, NONE) {
            // A removed entry or a broken network mount must not stop every task.
            Ok(()) | Err(Errno::ENOENT | Errno::ESTALE | Errno::ENOTCONN) => {}
            Err(error) => return Err(named(&source)(error)),
        }
    }
    fs::create_dir_all(&alias)?;
    mount(Some(sandbox), &alias, NONE, BIND, NONE).map_err(named(sandbox))?;
    chdir(staging)?;
    // Make the new root read-only: it is a tmpfs, so a file written there would vanish with the task.
    change_mount(
        ".",
        MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY,
    )?;
    change_mount(".", MsFlags::MS_PRIVATE)?;
    // Unlike pivot_root, this also works on a host that runs from its initial RAM disk.
    mount(Some("."), "/", NONE, MsFlags::MS_MOVE, NONE)?;
    chroot(".")?;
    Ok(chdir(&current)?)
}
