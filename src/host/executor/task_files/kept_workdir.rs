//! Gives a task a working directory and a `HOME` that are stored in a data directory.
//!
//! Both are mounted over those of the sandbox, at its fixed path. The build's directories, the templates and the secret
//! files are then mounted from the sandbox, so that the data has only their empty mount points. Symlinks would not
//! work: programs find their project by the real path of their code, and would write to the sandbox.

use super::{list_templates, open_sandbox};
use crate::confined::{Root, as_user};
use crate::layout::SandboxLayout;
use crate::paths;
use crate::root::{RootSpec, named};
use aurora_base::missing::MissingOk;
use aurora_protocol::order::Order;
use rustix::fs::{FileType, OFlags, fstat};
use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Does nothing for a task that does not keep its working directory. `directory` is the task directory.
pub(super) fn install(order: &Order, directory: &Path) -> io::Result<()> {
    let Some(data) = order.runtime.kept_workdir() else {
        return Ok(());
    };
    let missing = || io::Error::other("a data directory is missing");
    let kept = order.data_path(&data.name).ok_or_else(missing)?;
    let user = &order.identity;
    let layout = SandboxLayout::of(order);
    let Some(fixed) = layout.fixed_sandbox() else {
        return as_user(user, || link(order, directory, kept));
    };
    for name in layout.directories() {
        let (source, target) = as_user(user, || {
            let open = |parent| {
                Root::beneath(parent)?
                    .without_symlinks()
                    .open(name, OFlags::PATH)
            };
            Ok((open(kept).map_err(named(&kept.join(name)))?, open(fixed)?))
        })?;
        RootSpec::bind(source, target)?;
    }
    let sandbox = directory.join(paths::SANDBOX);
    for path in task_paths(order, directory)? {
        let ends = as_user(user, || open_source_and_mount_point(&sandbox, fixed, &path));
        if let Some((source, target)) = ends.map_err(named(&path))? {
            RootSpec::bind(source, target).map_err(named(&path))?;
        }
    }
    Ok(())
}

/// Replaces both directories of the sandbox with symlinks, for a task without a mount namespace.
fn link(order: &Order, directory: &Path, kept: &Path) -> io::Result<()> {
    let sandbox = open_sandbox(directory)?;
    for name in SandboxLayout::of(order).directories() {
        let entry = sandbox.entry(name)?;
        entry.remove()?;
        entry.create_symlink(&kept.join(name))?;
    }
    Ok(())
}

/// Returns the paths that the task gets from its own sandbox, relative to the sandbox.
fn task_paths(order: &Order, directory: &Path) -> io::Result<Vec<PathBuf>> {
    let list = fs::read(paths::BUILD_DIRECTORIES)
        .missing_ok()?
        .unwrap_or_default();
    let names = list.split(|it| *it == 0).filter(|it| !it.is_empty());
    let mut all = Vec::from_iter(names.map(|it| PathBuf::from(OsStr::from_bytes(it))));
    let templates = as_user(&order.identity, || {
        list_templates(&open_sandbox(directory)?, order)
    })?;
    for (path, kind) in templates {
        if !kind.is_dir() {
            all.push(path);
        }
    }
    let layout = SandboxLayout::of(order);
    all.extend(
        order
            .runtime
            .secret_files
            .iter()
            .map(|it| layout.resolved(&it.path)),
    );
    Ok(all)
}

/// Opens a path in the sandbox, and its mount point. Returns `None` if the sandbox lacks the path, or if the mount
/// would hide a file of the program.
fn open_source_and_mount_point(
    sandbox: &Path,
    fixed: &Path,
    path: &Path,
) -> io::Result<Option<(OwnedFd, OwnedFd)>> {
    // A file with a secret is a symlink into memory.
    let Some(source) = Root::system()?
        .open(&sandbox.join(path), OFlags::PATH)
        .missing_ok()?
    else {
        return Ok(None);
    };
    let is_directory = FileType::from_raw_mode(fstat(&source)?.st_mode).is_dir();
    let kept = Root::beneath(fixed)?.without_symlinks();
    let entry = kept.entry_with_parents(path)?;
    match entry.stat() {
        None if is_directory => drop(entry.create_directory()?),
        None => drop(entry.create_file(0o600)?),
        Some(found) => {
            let kind = FileType::from_raw_mode(found.st_mode);
            let is_mount_point = if is_directory {
                kind.is_dir()
            } else {
                kind.is_file() && found.st_size == 0
            };
            if !is_mount_point {
                return Ok(None);
            }
        }
    }
    Ok(Some((source, kept.open(path, OFlags::PATH)?)))
}
