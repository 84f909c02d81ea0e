//! The root directory of a task without an image: the host's files, and the sandbox at a fixed path.
//!
//! An agent without root cannot create that mount point on the host, so the task gets a root directory of its own.

use super::{NONE, named};
use crate::os::{acquire_capabilities, unshare_mounts};
use crate::paths;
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
    Ok(mount(
        NONE,
        "/",
        NONE,
        MsFlags::MS_REC | MsFlags::MS_SLAVE,
        NONE,
    )?)
}

/// Assembles the root directory on `staging`, and moves into it. The working directory keeps its path.
pub(super) fn enter(sandbox: &Path, staging: &Path) -> io::Result<()> {
    let current = std::env::current_dir()?;
    let alias = staging.join(paths::HOST_SANDBOX_ALIAS.trim_start_matches('/'));
    mount(
        Some("tmpfs"),
        staging,
        Some("tmpfs"),
        MsFlags::empty(),
        Some("mode=755"),
    )?;
    // Otherwise the new root would appear in itself.
    mount(NONE, staging, NONE, MsFlags::MS_UNBINDABLE, NONE)?;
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
    // A file in the root directory would vanish with the task.
    mount(
        NONE,
        ".",
        NONE,
        MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY,
        NONE,
    )?;
    mount(NONE, ".", NONE, MsFlags::MS_PRIVATE, NONE)?;
    // Unlike pivot_root, this also works on a host that runs from its initial RAM disk.
    mount(Some("."), "/", NONE, MsFlags::MS_MOVE, NONE)?;
    chroot(".")?;
    Ok(chdir(&current)?)
}
