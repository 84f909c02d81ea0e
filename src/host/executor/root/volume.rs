//! Volumes and data directories, and their mount points.

use super::image::IdMapping;
use super::{MountSpec, attach, create_as_root, image_root, named, take};
use crate::confined::{Root, as_user, transfer_ownership};
use crate::isolation::{IdRange, UserNamespace};
use crate::journal;
use crate::os::Tree;
use aurora_protocol::order::Identity;
use rustix::fs::{Dir, FileType, Mode, OFlags, fchmod, fstat, openat};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

/// A mount point must be of the same kind as its volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    Directory,
    File,
}

impl FileKind {
    pub(super) fn of(tree: &Tree) -> io::Result<Self> {
        Ok(if tree.is_directory()? {
            Self::Directory
        } else {
            Self::File
        })
    }

    /// Opens a mount point, which is created if it is missing.
    pub(super) fn create(self, root: &Root, path: &Path) -> io::Result<OwnedFd> {
        match (self.open(root, path), self) {
            (Err(error), Self::Directory) if error.kind() == ErrorKind::NotFound => {
                root.create_directories(path)
            }
            (Err(error), Self::File) if error.kind() == ErrorKind::NotFound => {
                Ok(root.entry_with_parents(path)?.create_file(0o644)?.into())
            }
            (opened, _) => opened,
        }
    }

    fn open(self, root: &Root, path: &Path) -> io::Result<OwnedFd> {
        let opened = root.open(path, OFlags::PATH)?;
        let is_directory = FileType::from_raw_mode(fstat(&opened)?.st_mode).is_dir();
        let message = match (self, is_directory) {
            (Self::Directory, true) | (Self::File, false) => return Ok(opened),
            (Self::Directory, false) => "expected a directory, found a file",
            (Self::File, true) => {
                "the mount point is a directory, but the volume is a file; add a file name"
            }
        };
        Err(io::Error::other(message))
    }
}

/// Creates paths in a task's file system.
pub(super) struct MountPoints<'a> {
    /// The user of the task's processes.
    pub(super) user: &'a Identity,
    pub(super) has_own_root: bool,
    pub(super) ids: Option<IdRange>,
    pub(super) workdir: PathBuf,
}

impl MountPoints<'_> {
    /// Opens a mount point. It is created in an image or the sandbox, and must exist on the host.
    pub(super) fn open(&self, path: &Path, kind: FileKind) -> io::Result<OwnedFd> {
        let create_as_user = |path| as_user(self.user, || kind.create(&Root::system()?, path));
        if path.is_relative() {
            return create_as_user(&self.workdir.join(path));
        }
        if !self.has_own_root {
            return as_user(self.user, || kind.open(&Root::system()?, path)).map_err(|error| {
                let hint = "without an image, the path of a volume must exist on the host";
                io::Error::other(format!("{hint}: {error}"))
            });
        }
        match create_as_root(self.ids, || kind.create(&image_root()?, path)) {
            // Other mounts may contain the host's files.
            Err(error) if error.kind() == ErrorKind::CrossesDevices => create_as_user(path),
            created => created,
        }
    }

    pub(super) fn create_working_directory(&self, path: &Path) -> io::Result<()> {
        match self.open(path, FileKind::Directory) {
            // The image's root may be able to enter it, with capabilities that `as_user` lacks.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
            opened => opened.map(drop),
        }
    }
}

impl MountSpec {
    /// Clones the path with the permissions of the user, who may have placed a symlink in it.
    pub(super) fn take(&self, user: &Identity) -> io::Result<Tree> {
        let tree = if self.is_trusted {
            take(&self.outside)?
        } else {
            let opened = as_user(user, || Root::system()?.open(&self.outside, OFlags::PATH));
            let opened = opened.map_err(named(&self.outside)).map_err(|error| {
                let reason = format!("user '{}' cannot mount it: {error}", user.user);
                io::Error::new(error.kind(), reason)
            })?;
            Tree::take(opened).map_err(named(&self.outside))?
        };
        tree.restrict(self.is_read_only)
    }

    pub(super) fn mount(
        &self,
        tree: Tree,
        target: &OwnedFd,
        role: &Identity,
        mapping: Option<&IdMapping>,
    ) -> io::Result<()> {
        // NFS and some other file systems have no ID-mapped mounts. Their files remain usable as for any other user.
        if let Some(mapping) = mapping.filter(|_| !self.is_data)
            && let Err(error) = tree.map_ids(&mapping.role_files)
        {
            let (path, role) = (self.outside.display(), &role.user);
            journal::note(format_args!(
                "{path} does not support ID-mapped mounts ({error}): the image's user does not own the files of \
                 '{role}' in it"
            ));
        }
        let mounted = attach(tree, target)?;
        match mapping.filter(|_| self.is_data) {
            Some(mapping) => adopt_data(&mounted, target, role, &mapping.namespace),
            None => Ok(()),
        }
    }
}

/// Moves a data directory that belongs to the role into the role's ID range. This happens once: when the directory is
/// new, or when its job had processes until now.
fn adopt_data(
    data: &OwnedFd,
    mount_point: &OwnedFd,
    role: &Identity,
    namespace: &UserNamespace,
) -> io::Result<()> {
    if fstat(data)?.st_uid != role.uid {
        return Ok(());
    }
    let (user, ids) = (&namespace.user, namespace.ids);
    let mut owner = (user.uid, user.gid);
    let data = openat(data, ".", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
    // Like a Docker volume, it inherits owner and mode from the image's directory, which the entrypoint may rely on.
    let template = fstat(mount_point)?;
    if ids.ids().contains(&template.st_uid) && ids.ids().contains(&template.st_gid) {
        if user.uid == ids.first {
            owner = (template.st_uid, template.st_gid);
        }
        // Only `.` and `..`.
        if Dir::read_from(&data)?.nth(2).is_none() {
            fchmod(&data, Mode::from_raw_mode(template.st_mode) | Mode::RWXU)?;
        }
    }
    transfer_ownership(data, &(role.uid..=role.uid), owner)
}
