//! The paths in a sandbox that lead into data directories.
//!
//! Each exists in both the working directory and `HOME`. Without `clean_workdir` these are one directory, so a program
//! may use either name for it, and must still find its data after its job has turned `clean_workdir` on.

use super::open_sandbox;
use crate::backup::has_sqlite_header;
use crate::confined::as_user;
use crate::journal;
use crate::layout::SandboxLayout;
use crate::root::{RootSpec, named};
use aurora_model::DataLink;
use aurora_protocol::order::Order;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Creates the links in the sandbox of the task directory `directory`, in place of any uploads.
pub(super) fn install(order: &Order, directory: &Path, root: Option<&RootSpec>) -> io::Result<()> {
    for (name, link, path) in links(order) {
        let path = path.as_path();
        let target = target_of(order, name, link);
        let target = target.ok_or_else(|| io::Error::other("a data directory is missing"))?;
        // Skip the check for temporary tasks: the user needs `aurora run` to rename the file.
        if link.is_file && order.runtime.has_clean_workdir && order.runtime.temporary.is_none() {
            as_user(&order.identity, || check_not_renamed(name, &target))?;
        }
        // Prefer a mount to a symlink, because programs reject an uploaded file whose real path is outside its
        // directory.
        let mounting = root.filter(|it| it.has_own_root() && !link.is_file);
        let created = as_user(&order.identity, || {
            let entry = open_sandbox(directory)?.entry_with_parents(path)?;
            entry.remove()?;
            match mounting {
                Some(_) => entry.create_directory().map(drop),
                None => entry.create_symlink(&target),
            }
        });
        created.map_err(named(path))?;
        if let Some(root) = mounting {
            root.mount_in_sandbox(&order.identity, &target, path)
                .map_err(named(path))?;
        } else if let Some(root) = root
            && let Err(error) = root.mount_on_itself(&order.identity, path)
        {
            // Old kernels lack the system call. `check` still detects a replaced link.
            journal::note(format_args!("cannot protect {}: {error}", link.path));
        }
    }
    Ok(())
}

/// Fails if the file of a single-file link is missing, and its directory has a database of another name. The job would
/// start with an empty database.
fn check_not_renamed(name: &str, target: &Path) -> io::Result<()> {
    let (Some(directory), Some(file), false) =
        (target.parent(), target.file_name(), target.exists())
    else {
        return Ok(());
    };
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let Some(other) = entries.find(|it| has_sqlite_header(&it.path())) else {
        return Ok(());
    };
    Err(io::Error::other(format!(
        "data '{name}' has the database {:?}, but no {file:?}. Go back to the old name, or rename the file in \
         {{{{data[{name}]}}}} with 'aurora run'. To start empty, give the Data a new name",
        other.file_name()
    )))
}

/// Returns each link with the name of its data, and its path relative to the sandbox.
fn links(order: &Order) -> Vec<(&String, &DataLink, PathBuf)> {
    let mut all = Vec::new();
    for directory in SandboxLayout::of(order).directories() {
        for (name, link) in order.runtime.data_links() {
            all.push((name, link, directory.join(&link.path)));
        }
    }
    all
}

fn target_of(order: &Order, name: &str, link: &DataLink) -> Option<PathBuf> {
    Some(link.target(order.data_path(name)?))
}

/// Fails if the task has replaced a link, so that its writes did not reach the data directory.
pub(crate) fn check_links_intact(order: &Order, sandbox: &Path) -> Result<(), String> {
    let identity = |path: &Path| {
        let found = as_user(&order.identity, || fs::metadata(path)).ok()?;
        Some((found.dev(), found.ino()))
    };
    for (name, link, path) in links(order) {
        let found = identity(&sandbox.join(path));
        let expected = target_of(order, name, link).and_then(|it| identity(&it));
        if found.is_some() && found != expected {
            return Err(format!(
                "The program has replaced {}, which was the link to data '{name}', so the data does not have its \
                 result. Make it write in place, or work in {{{{data[{name}]}}}}.",
                link.path
            ));
        }
    }
    Ok(())
}
