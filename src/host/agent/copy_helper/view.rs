//! Gives the copy helper the file system and the permissions of a task.
//!
//! No path that the job controls is resolved before the privileges are dropped.

use crate::host::TaskDirectory;
use crate::os::unshare;
use aurora_executor::engine::EngineSpec;
use aurora_executor::isolation::Restrictions;
use aurora_executor::layout::SandboxLayout;
use aurora_executor::os::{acquire_capabilities, proc, set_ids};
use aurora_executor::paths::SANDBOX_ALIAS;
use aurora_protocol::order::Order;
use nix::libc::CLONE_NEWNS;
use nix::mount::{MsFlags, mount};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Uid, chdir, chroot, fchdir};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Changes the root directory and the user. Returns the path of the sandbox in that root.
pub(super) fn enter(
    directory: &TaskDirectory,
    order: &Order,
    executor: Option<(i32, u64)>,
) -> io::Result<PathBuf> {
    let layout = SandboxLayout::of(order);
    let is_root = Uid::effective().is_root();
    let sandbox = directory.sandbox();
    let mut user = order.identity.clone();
    if EngineSpec::has_image_user(directory.path()) {
        // The executor has resolved the user in the image, and made it the owner of the sandbox.
        let owner = sandbox.symlink_metadata()?;
        (user.uid, user.gid, user.groups) = (owner.uid(), owner.gid(), Vec::new());
    }
    let mut restrictions = None;
    match executor {
        Some((pid, start_ticks)) => {
            restrictions = Restrictions::of_task(directory.path(), &pid.to_string(), &mut user)?;
            enter_root_of(pid, start_ticks)?;
        }
        // The task's root directory ended with its executor. Its paths and symlinks must not lead to host files.
        None if order.has_own_root() => enter_sandbox_only(directory.path(), &sandbox, layout)?,
        None => {}
    }
    if let Some(restrictions) = restrictions {
        restrictions.apply(&user)?;
    } else if is_root {
        set_ids(&user)?;
    }
    if order.container.is_docker() || !is_root {
        // Root in a container has few capabilities; those of a user namespace were only needed above.
        let files = CapabilitySet::CHOWN | CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
        let kept = if is_root {
            files
        } else {
            CapabilitySet::empty()
        };
        let kept = kept & capabilities(None)?.effective;
        let sets = CapabilitySets {
            effective: kept,
            permitted: kept,
            inheritable: CapabilitySet::empty(),
        };
        set_capabilities(None, sets)?;
    }
    let has_fixed_path = layout.is_clean() && (executor.is_some() || order.has_own_root());
    if has_fixed_path {
        return Ok(layout.path_seen_by_task(&sandbox).to_owned());
    }
    Ok(sandbox)
}

/// Enters the root directory of a process, with all its mounts.
fn enter_root_of(pid: i32, start_ticks: u64) -> io::Result<()> {
    if fs::read_link(format!("/proc/{pid}/ns/mnt"))? == fs::read_link("/proc/self/ns/mnt")? {
        return Ok(());
    }
    let root = File::open(format!("/proc/{pid}/root"))?;
    // ORDER: after the open, because process IDs are reused.
    if proc::stat(pid).is_none_or(|it| it.start_ticks != start_ticks) {
        return Err(io::Error::other("the task has just terminated; retry"));
    }
    fchdir(root)?;
    acquire_capabilities()?;
    Ok(chroot(".")?)
}

/// Builds a root directory that contains only the sandbox, under both of its paths.
fn enter_sandbox_only(directory: &Path, sandbox: &Path, layout: SandboxLayout) -> io::Result<()> {
    const NONE: Option<&str> = None;
    acquire_capabilities()?;
    unshare(CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
    // The current directory remains accessible below the new mount.
    chdir(sandbox)?;
    let tmpfs = Some("tmpfs");
    mount(tmpfs, directory, tmpfs, MsFlags::empty(), Some("mode=755"))?;
    umask(Mode::from_bits_truncate(0o022));
    let alias = if layout.is_clean() {
        layout.path_seen_by_task(sandbox)
    } else {
        Path::new(SANDBOX_ALIAS)
    };
    for path in [sandbox, alias] {
        let target = directory.join(path.strip_prefix("/").unwrap_or(path));
        fs::create_dir_all(&target)?;
        mount(Some("."), &target, NONE, MsFlags::MS_BIND, NONE)?;
    }
    chdir(directory)?;
    Ok(chroot(".")?)
}
