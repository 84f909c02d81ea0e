//! Overlay mounts: those of images, and the sandbox of a task with build steps or shared uploads.

use super::{UNPRIVILEGED, named};
use crate::confined::remove_tree;
use crate::os::Tree;
use crate::paths;
use nix::mount::MsFlags;
use nix::unistd::{chdir, fchdir};
use rustix::fs::{Mode, OFlags, open, openat};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);
/// With these, the upper directory is the same with and without root, and refers to nothing in the lower ones. Without
/// `volatile`, the end of each task would sync the whole file system.
const SANDBOX_OPTIONS: &str =
    ",userxattr,redirect_dir=nofollow,metacopy=off,index=off,xino=off,volatile";

/// The read-only layers of a sandbox. The sandbox's own directory receives what the task writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SandboxLayers {
    /// The directory that contains all layers.
    pub store: PathBuf,
    /// Topmost first. Empty if the agent has copied them into the sandbox.
    pub layers: Vec<String>,
}

impl SandboxLayers {
    /// Covers the sandbox in the directory `task`. With `ids`, the owners of its files are translated.
    pub(super) fn mount(&self, task: &Path, ids: Option<&File>) -> io::Result<()> {
        if self.layers.is_empty() {
            return Ok(());
        }
        let relative = Path::new(paths::LAYER).join(paths::SANDBOX);
        let (own, work) = (task.join(&relative), relative.join("work"));
        // The kernel rejects a work directory that an earlier attempt has used.
        remove_tree(&own)?;
        fs::create_dir_all(task.join(&work))?;
        let parent = open_mapped(task, ids, &own.join("task"))?;
        let overlay = Overlay {
            lower: open_layers(&self.store, &self.layers, ids, &own)?,
            upper: openat(&parent, paths::SANDBOX, DIRECTORY, Mode::empty())?,
            work: openat(&parent, &work, DIRECTORY, Mode::empty())?,
        };
        let (current, target) = (open_directory(Path::new("."))?, task.join(paths::SANDBOX));
        let mounted = overlay.mount(&target, UNPRIVILEGED, SANDBOX_OPTIONS);
        fchdir(current)?;
        mounted.map_err(named(&target))
    }
}

pub(super) struct Overlay {
    pub(super) lower: Vec<OwnedFd>,
    pub(super) upper: OwnedFd,
    pub(super) work: OwnedFd,
}

impl Overlay {
    /// Changes the working directory. `more` is appended to the options.
    pub(super) fn mount(&self, target: &Path, flags: MsFlags, more: &str) -> nix::Result<()> {
        // The options must fit into one page, so they use descriptors instead of paths.
        chdir("/proc/self/fd")?;
        let name = |directory: &OwnedFd| directory.as_raw_fd().to_string();
        let lower = self.lower.iter().map(name).collect::<Vec<_>>().join(":");
        let (upper, work) = (name(&self.upper), name(&self.work));
        let options = format!("lowerdir={lower},upperdir={upper},workdir={work}{more}");
        let kind = Some("overlay");
        nix::mount::mount(kind, target, kind, flags, Some(options.as_str()))
    }
}

/// Opens the layers in the store at `path`. With `ids`, they are reached through a mount in the directory `own`.
pub(super) fn open_layers(
    path: &Path,
    names: &[String],
    ids: Option<&File>,
    own: &Path,
) -> io::Result<Vec<OwnedFd>> {
    let store = open_mapped(path, ids, &own.join("store"))?;
    // The kernel rejects duplicate directories. The topmost occurrence shadows any lower one.
    let mut seen = BTreeSet::new();
    let mut layers = Vec::new();
    for name in names.iter().filter(|name| seen.insert(*name)) {
        let layer = openat(&store, name.as_str(), DIRECTORY, Mode::empty());
        layers.push(layer.map_err(named(&path.join(name)))?);
    }
    Ok(layers)
}

fn open_directory(path: &Path) -> io::Result<OwnedFd> {
    open(path, DIRECTORY, Mode::empty()).map_err(named(path))
}

fn open_mapped(path: &Path, ids: Option<&File>, mount_point: &Path) -> io::Result<OwnedFd> {
    let directory = open_directory(path)?;
    let Some(ids) = ids else {
        return Ok(directory);
    };
    let tree = Tree::take_top(directory)?;
    map_ids(&tree, ids, path)?;
    tree.put(create_directory(mount_point, 0o700)?)
}

pub(super) fn create_directory(path: &Path, mode: u32) -> io::Result<OwnedFd> {
    match DirBuilder::new().mode(mode).create(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(named(path)(error)),
        Ok(()) | Err(_) => fs::set_permissions(path, Permissions::from_mode(mode))?,
    }
    open_directory(path)
}

pub(super) fn map_ids(tree: &Tree, namespace: &File, path: &Path) -> io::Result<()> {
    tree.map_ids(namespace).map_err(|error| {
        io::Error::other(format!(
            "cannot create an ID-mapped mount of {}: {error}. An image that runs as built needs Linux 5.19, and the \
             agent's work directory and image store on a file system such as ext4, XFS or Btrfs",
            path.display()
        ))
    })
}
