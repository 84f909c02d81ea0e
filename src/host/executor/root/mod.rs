//! The file system of a task that has an image, volumes or build steps, or is isolated.
//!
//! The agent stores the layers of an image and writes a [`RootSpec`]. The executor builds the file system in its own
//! mount namespace and moves into it with the task, so nothing has to be unmounted afterwards.
//!
//! The job chooses the image's symlinks and the paths of volumes. Root therefore creates files only in the container's
//! own file systems, mounts by descriptor, and lets no mount hide a path that the executor uses later.
//!
//! For an image that runs as built, ID-mapped mounts translate the owners of files, so a start copies nothing:
//!
//! | files | owner on disk | owner in the container |
//! |---|---|---|
//! | layers | an ID of the image | the same ID |
//! | sandbox and volumes | the role | the image's user |
//! | data directories, changes to the image | an ID of the role's [`IdRange`] | its offset in the range |

mod accounts;
mod host;
mod image;
mod isolated;
mod overlay;
mod support;
mod system;
mod view;
mod volume;

pub(crate) use accounts::add_user;
pub(crate) use image::NETWORK_FILES;
pub use overlay::SandboxLayers;
pub use support::{PROBE_ISOLATION, PROBE_LAYERS, PROBE_VIEW, probe};
pub(crate) use support::{probe_isolation, probe_layers, probe_view};
pub(crate) use system::replace_proc;
pub use view::HostView;

use super::confined::{Root, as_user};
use super::image::ImageConfig;
use super::image_process::ImageProcessSpec;
use super::isolation::{IdRange, UserNamespace};
use super::layout::SandboxLayout;
use super::network::ExposedPorts;
use super::os::{Isolation, Tree, change_mount, scope_abstract_sockets};
use super::paths;
use aurora_base::missing::MissingOk;
use aurora_protocol::order::Identity;
use nix::mount::MsFlags;
use nix::sys::prctl::set_no_new_privs;
use rustix::fs::{Mode, OFlags, open};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use volume::{FileKind, MountPoints};

const UNPRIVILEGED: MsFlags = MsFlags::MS_NOSUID.union(MsFlags::MS_NODEV);
const NONE: Option<&str> = None;

/// The file system that a task sees instead of the host's. Written by the agent for an executor of the same version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootSpec {
    /// The image; without one, the volumes are mounted into the host's file system.
    pub image: Option<ImageSpec>,
    /// Instead of an image, for an isolated task.
    #[serde(default)]
    pub view: Option<HostView>,
    /// Directories and files of the host.
    pub volumes: Vec<MountSpec>,
    /// The role's IDs, if the image runs as built.
    #[serde(default)]
    pub ids: Option<IdRange>,
    /// Present if the task backs up or restores data, and the role has IDs.
    #[serde(default)]
    pub backup: Option<BackupAccess>,
    /// The cluster's exposed ports, if the task has a private network.
    #[serde(flatten)]
    pub exposed: ExposedPorts,
    /// Present if the sandbox has layers. Stored in a separate file, because a build step inherits the layers from
    /// another task.
    #[serde(skip)]
    pub sandbox: Option<SandboxLayers>,
    /// Set by the executor, from the order.
    #[serde(skip)]
    pub layout: SandboxLayout,
}

/// Lets a backup act as every user of the role's images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAccess {
    pub ids: IdRange,
    /// A volume from a Docker engine, whose owners must first be moved into `ids`.
    pub unmapped: Option<PathBuf>,
}

/// An image whose layers are stored on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageSpec {
    /// The directory that contains all layers.
    pub store: PathBuf,
    /// The image's layers in the store, topmost first.
    pub layers: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// The image's command, user and other defaults. May be empty for a job with processes.
    #[serde(default)]
    pub config: ImageConfig,
    /// Whether the task may write only to its sandbox, `/tmp` and volumes.
    pub is_read_only: bool,
}

/// A host directory or file, and its mount point in the task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountSpec {
    /// Path on the host.
    pub outside: PathBuf,
    /// Path in the task.
    pub inside: PathBuf,
    pub is_read_only: bool,
    /// Whether the operator configured it, in which case the user needs no access to the host path.
    pub is_trusted: bool,
    /// Whether it is a data directory of the task.
    #[serde(default)]
    pub is_data: bool,
}

/// Returns a function that adds a path to an error.
pub fn named<E: Into<io::Error>>(what: &Path) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{}: {error}", what.display()))
    }
}

impl RootSpec {
    /// Reads the file in the task directory, which must be the working directory. Returns `None` if the task uses the
    /// host's file system.
    pub(super) fn read() -> io::Result<Option<Self>> {
        Self::read_in(Path::new("."))
    }

    /// Like `read`, for any task directory.
    pub fn read_in(directory: &Path) -> io::Result<Option<Self>> {
        let bytes = fs::read(directory.join(paths::ROOT)).missing_ok()?;
        let mut root: Option<Self> = bytes.map(|it| serde_json::from_slice(&it)).transpose()?;
        if let Some(bytes) = fs::read(directory.join(paths::SANDBOX_LAYERS)).missing_ok()? {
            root.get_or_insert_default().sandbox = Some(serde_json::from_slice(&bytes)?);
        }
        Ok(root)
    }

    pub(super) fn has_own_root(&self) -> bool {
        self.image.is_some() || self.view.is_some()
    }

    pub(super) fn isolation(&self) -> Isolation {
        if self.has_own_root() {
            Isolation::All
        } else if self.volumes.is_empty() {
            // `enter` creates the mount namespace later, in a way that needs neither root nor a recent kernel.
            Isolation::None
        } else {
            Isolation::Mounts
        }
    }

    /// Keeps the mounts of this process from reaching the host.
    fn separate(&self) -> io::Result<()> {
        if self.isolation() == Isolation::None {
            return host::unshare();
        }
        // Record the host PID while the host's /proc is mounted. If that fails, the agent scans all processes.
        drop(
            fs::read_link("/proc/self")
                .and_then(|pid| std::os::unix::fs::symlink(pid, paths::HOST_PID)),
        );
        // An isolated task must see what the host mounts later below the job's `paths`.
        let propagation = if self.view.is_some() {
            MsFlags::MS_SLAVE
        } else {
            MsFlags::MS_PRIVATE
        };
        Ok(change_mount("/", MsFlags::MS_REC | propagation)?)
    }

    /// Builds the file system and moves this process into it. The task directory keeps its path and remains the working
    /// directory. Needs the namespaces of [`Self::isolation`]. Returns the user namespace if the image runs as built.
    /// If there are `network_files`, the image gets them instead of the host's.
    pub(super) fn enter(
        &self,
        role: &Identity,
        process: Option<&ImageProcessSpec>,
        network_files: Vec<(&'static Path, String)>,
    ) -> io::Result<Option<UserNamespace>> {
        self.separate()?;
        let (task, layers) = (
            std::env::current_dir()?,
            self.sandbox.clone().unwrap_or_default(),
        );
        // With an ID range, the layers are mounted later, once the image's user, who owns their files, is known.
        if self.ids.is_none() {
            layers.mount(&task, None)?;
        }
        let mut volumes = Vec::new();
        for volume in &self.volumes {
            let tree = volume.take(role)?;
            if let Some(backup) = self
                .backup
                .as_ref()
                .filter(|it| it.unmapped.as_ref() == Some(&volume.outside))
            {
                tree.map_ids(backup.ids.create_namespace()?)
                    .map_err(named(&volume.outside))?;
            }
            volumes.push((volume, FileKind::of(&tree)?, tree));
        }
        let mapping = match &self.image {
            Some(image) => {
                let paths = volumes.iter().map(|(it, kind, _)| (&*it.inside, *kind));
                let user = process.map_or("", |it| &it.user);
                image.enter(self, role, user, &Vec::from_iter(paths), network_files)?
            }
            None => None,
        };
        if let Some(view) = &self.view {
            let own = self
                .volumes
                .iter()
                .filter(|it| it.is_trusted && it.outside.is_dir());
            let own = Vec::from_iter(own.map(|it| &*it.inside));
            view.enter(role, self.layout, &own)?;
        }
        let points = MountPoints {
            user: mapping.as_ref().map_or(role, |it| &it.namespace.user),
            has_own_root: self.has_own_root(),
            ids: self.ids,
            workdir: self.workdir_for_mounts(&task),
        };
        for (volume, kind, tree) in volumes {
            let target = points.open(&volume.inside, kind);
            let mounted = target.and_then(|it| volume.mount(tree, &it, role, mapping.as_ref()));
            mounted.map_err(named(&volume.inside))?;
        }
        if let Some(path) = process.map(|it| &it.workdir) {
            points.create_working_directory(path).map_err(named(path))?;
        }
        if let Some(alias) = self.sandbox_alias().filter(|_| !self.has_own_root()) {
            let staging = task.join(paths::LAYER).join("root");
            host::mount_sandbox_at_alias(&task.join(paths::SANDBOX), alias, &staging)?;
        }
        match &mapping {
            Some(mapping) => mapping.namespace.save()?,
            None if self.isolation() == Isolation::None => {}
            // A setuid program would mistake the job's files for system configuration.
            None => set_no_new_privs()?,
        }
        Ok(mapping.map(|it| it.namespace))
    }

    /// Returns the alias of the sandbox in the task's own root file system.
    fn sandbox_alias(&self) -> Option<&'static Path> {
        match self.image {
            Some(_) => Some(self.layout.image_alias()),
            None => self.layout.fixed_sandbox(),
        }
    }

    /// Returns the directory in which volumes with a relative path are mounted.
    fn workdir_for_mounts(&self, task: &Path) -> PathBuf {
        let sandbox = task.join(paths::SANDBOX);
        // Without a root of its own, the fixed path is mounted later, along with the volumes.
        if self.layout.is_clean() && self.has_own_root() {
            return self.layout.workdir(self.layout.path_seen_by_task(&sandbox));
        }
        self.layout.workdir(sandbox)
    }

    /// Mounts a directory of the task's own root at a path in the sandbox. Valid after [`Self::enter`].
    pub(super) fn mount_in_sandbox(
        &self,
        user: &Identity,
        source: &Path,
        path: &Path,
    ) -> io::Result<()> {
        let own = std::env::current_dir()?.join(paths::SANDBOX);
        for sandbox in [Some(&*own), self.sandbox_alias()].into_iter().flatten() {
            let (source, target) = as_user(user, || {
                let source = Root::system()?.open(source, OFlags::PATH)?;
                Ok((source, Root::beneath(sandbox)?.open(path, OFlags::PATH)?))
            })?;
            attach(Tree::take(source)?, target)?;
        }
        Ok(())
    }

    /// Bind-mounts `source` on `target`, both of which were opened as the task's user. Valid after [`Self::enter`].
    pub(super) fn bind(source: OwnedFd, target: OwnedFd) -> io::Result<()> {
        attach(Tree::take(source)?, target).map(drop)
    }

    /// Makes a symlink in the sandbox a mount point, so that removing it or renaming a file over it fails with `EBUSY`.
    /// Valid after [`Self::enter`].
    pub(super) fn mount_on_itself(&self, user: &Identity, path: &Path) -> io::Result<()> {
        let sandbox = std::env::current_dir()?.join(paths::SANDBOX);
        let link = as_user(user, || {
            Root::beneath(&sandbox)?.open(path, OFlags::PATH | OFlags::NOFOLLOW)
        })?;
        // The kernel protects a mount point under all its paths in this namespace, so the sandbox's alias needs no
        // second mount.
        Tree::take_top(&link)?.put(&link).map(drop)
    }

    /// Makes the root directory read-only, if that is configured. Must be called after the last change to it.
    pub(super) fn finish(&self) -> io::Result<()> {
        if self.view.is_some() || self.image.as_ref().is_some_and(|image| image.is_read_only) {
            let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
            change_mount("/", flags | image::root_flags(self.ids))?;
        }
        if self.view.is_some() {
            // Restrict the executor instead of each process, so that the task's processes can share abstract sockets.
            scope_abstract_sockets()?;
        }
        Ok(())
    }
}

/// Whether a mount would hide `/proc`, `/dev`, the task directory or one of the executor's files in it.
fn is_reserved(path: &Path, task: &Path) -> bool {
    // The current directory is `/` until the task directory itself is mounted.
    let is_in_task = task != Path::new("/") && path.starts_with(task);
    path.starts_with("/proc")
        || path == Path::new("/dev")
        || task.starts_with(path)
        || is_in_task && !path.starts_with(task.join(paths::SANDBOX))
}

fn real_path(opened: impl AsFd) -> io::Result<PathBuf> {
    fs::read_link(format!("/proc/self/fd/{}", opened.as_fd().as_raw_fd()))
}

/// Mounts a tree, unless the target is reserved.
fn attach(tree: Tree, target: impl AsFd) -> io::Result<OwnedFd> {
    let real = real_path(&target)?;
    if is_reserved(&real, &std::env::current_dir()?) {
        return Err(io::Error::other(format!(
            "cannot mount on {}: the executor needs /proc, /dev and the task directory; choose another path",
            real.display()
        )));
    }
    tree.put(target)
}

/// Clones a trusted path of the host.
fn take(path: &Path) -> io::Result<Tree> {
    let opened = open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    Tree::take(opened.map_err(named(path))?).map_err(named(path))
}

/// Returns the image's root, excluding anything mounted in it. Valid after `pivot_root`.
pub(crate) fn image_root() -> io::Result<Root> {
    Ok(Root::system()?.one_file_system())
}

/// Runs `work` as root. New files belong to the image's root.
pub(crate) fn create_as_root<T>(
    ids: Option<IdRange>,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    match ids {
        Some(ids) => ids.create_as_root(work),
        None => work(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_cannot_replace_the_executors_files() {
        for (path, expected) in [
            ("/proc/sys", true),
            ("/dev", true),
            ("/dev/shm", false),
            ("/var", true),
            ("/var/task/readiness", true),
            ("/var/task/sandbox/file", false),
            ("/var/other", false),
        ] {
            let found = is_reserved(Path::new(path), Path::new("/var/task"));
            assert_eq!(found, expected, "{path}");
        }
    }
}
