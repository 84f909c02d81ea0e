//! Mounts an image and makes it the root directory.

use super::overlay::{Overlay, create_directory, map_ids, open_layers};
use super::system::{self, Devices, mount_new};
use super::volume::FileKind;
use super::{ImageSpec, NONE, RootSpec, UNPRIVILEGED};
use super::{add_user, attach, create_as_root, image_root, named, take};
use crate::confined::Root;
use crate::confined::acl::{self, Access};
use crate::isolation::{IdRange, UserNamespace};
use crate::network::RESOLVER_FILE;
use crate::os::Tree;
use crate::{image_user, paths};
use aurora_protocol::order::Identity;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::unistd::{chdir, fchdir, pivot_root};
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

/// The host's configuration of name resolution.
pub(crate) const NETWORK_FILES: [&str; 3] = [RESOLVER_FILE, "/etc/hosts", "/etc/hostname"];

/// The namespaces of an image that runs as built.
pub(super) struct IdMapping {
    pub(super) namespace: UserNamespace,
    /// For mounts in which the role's files belong to the image's user.
    pub(super) role_files: File,
}

/// Setuid programs and file capabilities are safe only in a user namespace.
pub(super) fn root_flags(ids: Option<IdRange>) -> MsFlags {
    ids.map_or(UNPRIVILEGED, |_| MsFlags::MS_NODEV)
}

/// A file of the host in the image.
enum NetworkFile {
    /// For an image that runs as built, whose entrypoint may edit it as under Docker, and for a private network.
    /// Also for the name servers, which the agent updates: a mount would keep a file that the host has replaced.
    Copy(Vec<u8>),
    Mount(Tree),
}

impl NetworkFile {
    fn take_all(
        own: Vec<(&'static Path, String)>,
        is_copied: bool,
    ) -> io::Result<Vec<(&'static Path, Self)>> {
        if !own.is_empty() {
            let copy = |(path, text): (_, String)| (path, Self::Copy(text.into()));
            return Ok(own.into_iter().map(copy).collect());
        }
        let paths = NETWORK_FILES.into_iter().map(Path::new);
        let take = |path| {
            let file = if is_copied || path == Path::new(RESOLVER_FILE) {
                Self::Copy(fs::read(path).map_err(named(path))?)
            } else {
                Self::Mount(take(path)?.restrict(true)?)
            };
            Ok((path, file))
        };
        paths.filter(|it| it.is_file()).map(take).collect()
    }

    /// Lets the agent tell later whether the task has edited its name servers.
    fn record_resolver(files: &[(&Path, Self)]) -> io::Result<()> {
        match files.iter().find(|it| it.0 == Path::new(RESOLVER_FILE)) {
            Some((_, Self::Copy(bytes))) => fs::write(paths::RESOLVER, bytes),
            Some((_, Self::Mount(_))) | None => Ok(()),
        }
    }

    fn put(self, path: &Path) -> io::Result<()> {
        let mut file = image_root()?.entry_with_parents(path)?.create_file(0o644)?;
        match self {
            Self::Copy(bytes) => file.write_all(&bytes),
            Self::Mount(tree) => tree.put(file).map(drop),
        }
    }
}

impl ImageSpec {
    /// Mounts the image, makes it the root, and detaches the host's file system. With IDs, the task runs as
    /// `image_user`.
    pub(super) fn enter(
        &self,
        root: &RootSpec,
        role: &Identity,
        image_user: &str,
        volumes: &[(&Path, FileKind)],
        network_files: Vec<(&'static Path, String)>,
    ) -> io::Result<Option<IdMapping>> {
        let ids = root.ids;
        let layers = root.sandbox.clone().unwrap_or_default();
        let task = std::env::current_dir()?;
        let sandbox = task.join(paths::SANDBOX);
        let task_tree = take(&task)?.restrict(false)?;
        let network_files = NetworkFile::take_all(network_files, ids.is_some())?;
        NetworkFile::record_resolver(&network_files)?;
        let devices = Devices::take()?;
        let file = ids.map(IdRange::create_namespace).transpose()?;
        self.mount(&task.join(paths::LAYER), ids.zip(file.as_ref()), "")?;
        let mut mapping = None;
        if let Some((ids, file)) = ids.zip(file) {
            // ORDER: before /proc is mounted, into which the image's /etc/passwd could be a symlink.
            let user = ids.to_host(&image_user::resolve(
                image_user,
                &Root::chroot(Path::new("."))?,
            )?)?;
            let namespace = UserNamespace { file, ids, user };
            let role_files = namespace.exchange_with(role)?;
            layers.mount(&task, Some(&role_files))?;
            mapping = Some(IdMapping {
                namespace,
                role_files,
            });
        }
        let take_sandbox = || {
            let tree = take(&sandbox)?.restrict(false)?;
            // An overlay cannot be ID-mapped. If the sandbox is one, `layers.mount` has mapped its layers instead.
            if let Some(mapping) = &mapping
                && layers.layers.is_empty()
            {
                map_ids(&tree, &mapping.role_files, &sandbox)?;
            }
            io::Result::Ok(tree)
        };
        let alias_tree = take_sandbox()?;
        let shared_tree = ids.map(|_| take_sandbox()).transpose()?;
        pivot_root(".", ".")?;
        umount2(".", MntFlags::MNT_DETACH)?;
        chdir("/")?;
        let alias = root.layout.image_alias();
        let (task_target, alias_target) = create_as_root(ids, || {
            system::mount_all(devices, ids)?;
            if self.is_read_only {
                mount_new("/tmp", "tmpfs", UNPRIVILEGED, Some("mode=1777"))?;
            }
            if ids.is_none() {
                add_user(role, &root.layout.home(&sandbox))?;
            }
            for (path, file) in network_files {
                file.put(path).map_err(named(path))?;
            }
            // ORDER: before any directory of the host is mounted, so that these paths still name our own file systems.
            for (path, kind) in volumes.iter().filter(|(it, _)| self.tmpfs_of(it).is_some()) {
                // `MountPoints::open` retries as the user and reports the error.
                drop(self.create(path, *kind));
            }
            let create = |path| self.create(path, FileKind::Directory).map_err(named(path));
            Ok((create(&task)?, create(alias)?))
        })?;
        let task_mount = attach(task_tree, task_target).map_err(named(&task))?;
        fchdir(&task_mount)?;
        if let Some(tree) = shared_tree {
            share_sandbox(tree, role).map_err(named(&sandbox))?;
        }
        attach(alias_tree, alias_target).map_err(named(alias))?;
        Ok(mapping)
    }

    /// Returns the executor-created tmpfs that contains a path, if any.
    fn tmpfs_of(&self, path: &Path) -> Option<&'static Path> {
        let all = ["/dev"]
            .into_iter()
            .chain(self.is_read_only.then_some("/tmp"));
        all.map(Path::new).find(|top| path.starts_with(top))
    }

    /// Creates a mount point in the image, or in a file system that the executor has created in it.
    fn create(&self, path: &Path, kind: FileKind) -> io::Result<OwnedFd> {
        let top = self.tmpfs_of(path).unwrap_or(Path::new("/"));
        let root = Root::chroot(top)?.one_file_system();
        kind.create(&root, path.strip_prefix(top).unwrap_or(path))
    }

    /// Mounts an overlay of the layers with a writable layer in `own`, and changes into it. `more` is appended to the
    /// options.
    pub(super) fn mount(
        &self,
        own: &Path,
        mapping: Option<(IdRange, &File)>,
        more: &str,
    ) -> io::Result<()> {
        let ids = mapping.map(|(ids, _)| ids);
        create_directory(own, 0o700)?;
        let upper = create_directory(&own.join("upper"), 0o755)?;
        let work = create_directory(&own.join("work"), 0o700)?;
        let merged = own.join("all");
        create_directory(&merged, 0o755)?;
        if let Some(ids) = ids {
            chown(own.join("upper"), Some(ids.first), Some(ids.first))?;
        }
        let lower = open_layers(&self.store, &self.layers, mapping.map(|(_, it)| it), own)?;
        Overlay { lower, upper, work }.mount(&merged, root_flags(ids), more).map_err(|error| {
            let hint = if ids.is_some() && error == Errno::EINVAL {
                "An image that runs as built needs Linux 5.19: upgrade the kernel, give the job processes, or use a \
                 Docker engine"
            } else {
                "The agent's work directory must be on a file system such as ext4, XFS or Btrfs"
            };
            let (layer_dir, error) = (own.display(), io::Error::from(error));
            io::Error::other(format!(
                "cannot mount the image's layers with overlayfs in {layer_dir}: {error}. {hint}"
            ))
        })?;
        Ok(chdir(&merged)?)
    }
}

/// Makes the sandbox accessible to all users of the image, because entrypoints drop privileges before they read
/// `Files`.
///
/// The task directory, which is the working directory, keeps other host users out instead. In the container it is
/// covered by an empty directory that contains only the sandbox; the executor still reaches it by relative paths.
fn share_sandbox(sandbox: Tree, role: &Identity) -> io::Result<()> {
    fs::set_permissions(".", Permissions::from_mode(0o700))?;
    // Without ACL support, only root reaches the sandbox on the host.
    acl::admit_only(Path::new("."), role.uid, Access::Search).unwrap_or_default();
    let task = std::env::current_dir()?;
    mount(NONE, ".", Some("tmpfs"), UNPRIVILEGED, Some("mode=755"))?;
    // No process of the task runs yet, and the resolved path has no symlinks.
    let target = create_directory(&task.join(paths::SANDBOX), 0o755)?;
    sandbox.put(target)?;
    fs::set_permissions(task.join(paths::SANDBOX), Permissions::from_mode(0o755))
}
