//! The directory in memory for the files of a task that contain secrets.
//!
//! It is a tmpfs in the task's own mount namespace. logind cannot see it, and the kernel frees it with the task's last
//! process. An executor that may not mount uses a directory in `/dev/shm` instead, which [`linger`](crate::linger)
//! protects, and which the executor and the agent both remove.

use crate::confined::{Root, as_user, remove_tree};
use crate::os::{change_mount, unshare_mounts};
use crate::paths;
use crate::root::named;
use aurora_base::rng::Rng;
use aurora_protocol::order::{Identity, Order};
use nix::mount::{MsFlags, mount};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

/// The mount point in an image, whose `/dev` is always writable.
pub const IMAGE_MOUNT: &str = "/dev/.secrets";
/// The options of the tmpfs. An engine mounts it before the task's user is known.
pub const MOUNT_OPTIONS: &str = "size=64m,mode=1777";
const SHARED_PREFIX: &str = "/dev/shm/aurora-secrets-";

/// Whether a file of the task may contain a secret.
pub fn is_needed(order: &Order) -> bool {
    let runtime = &order.runtime;
    !runtime.secret_files.is_empty()
        || !runtime.named_secrets.is_empty() && runtime.files.iter().any(|it| it.is_rendered)
}

#[derive(Default)]
pub(super) struct MemoryDirectory {
    /// Empty if the task does not need the directory.
    path: PathBuf,
    file_count: usize,
}

impl MemoryDirectory {
    /// `task` is the task directory.
    pub(super) fn create(order: &Order, task: &Path) -> io::Result<Self> {
        if !is_needed(order) {
            return Ok(Self::default());
        }
        let (own, slave) = (
            task.join(paths::SECRET_FILES),
            MsFlags::MS_REC | MsFlags::MS_SLAVE,
        );
        let path = if order.container.is_docker() {
            IMAGE_MOUNT.into()
        } else if order.has_own_root() {
            mount_tmpfs(IMAGE_MOUNT.into())?
        } else if unshare_mounts().is_ok() && change_mount("/", slave).is_ok() {
            mount_tmpfs(own)?
        } else {
            create_shared(&own, &order.identity)?
        };
        let found = as_user(&order.identity, || statfs(&path).map_err(named(&path)))?;
        if found.filesystem_type() != TMPFS_MAGIC {
            let message = "secret files must stay in memory; mount a tmpfs on the parent directory";
            return Err(named(&path)(io::Error::other(message)));
        }
        Ok(Self {
            path,
            file_count: 0,
        })
    }

    /// Creates a file with the same name as `link`, and returns it with its path. Must run as the task's user.
    pub(super) fn create_file(&mut self, link: &Path, mode: u32) -> io::Result<(File, PathBuf)> {
        self.file_count += 1;
        let name =
            Path::new(&self.file_count.to_string()).join(link.file_name().unwrap_or_default());
        let entry = Root::beneath(&self.path)?
            .one_file_system()
            .entry_with_parents(&name)?;
        Ok((entry.create_file(mode)?, self.path.join(name)))
    }
}

/// The job cannot redirect the parent of `path`.
fn mount_tmpfs(path: PathBuf) -> io::Result<PathBuf> {
    let (kind, flags) = (Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV);
    fs::create_dir(&path).map_err(named(&path))?;
    mount(kind, &path, kind, flags, Some(MOUNT_OPTIONS)).map_err(named(&path))?;
    Ok(path)
}

fn create_shared(record: &Path, user: &Identity) -> io::Result<PathBuf> {
    let path = PathBuf::from(format!("{SHARED_PREFIX}{}", Rng::from_os().uuid()));
    // ORDER: record the path before creating it, so that the agent can remove it even if this process is killed.
    symlink(&path, record).map_err(named(record))?;
    as_user(user, || DirBuilder::new().mode(0o700).create(&path)).map_err(named(&path))?;
    Ok(path)
}

/// Removes the directory in `/dev/shm` that a task directory records, if any.
pub(super) fn remove(task: &Path) -> io::Result<()> {
    let record = task.join(paths::SECRET_FILES);
    let path = fs::read_link(&record).unwrap_or_default();
    // Some tasks can write to their task directory and redirect the link, so check its target before removing it.
    match path.to_str().and_then(|it| it.strip_prefix(SHARED_PREFIX)) {
        Some(id) if !id.contains('/') => remove_tree(&path),
        _ => Ok(()),
    }
}
