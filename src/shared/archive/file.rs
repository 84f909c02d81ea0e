//! Stages a single file, and replaces existing files as `cp` does.

use crate::{FileAccess, STAGING_PREFIX, parent};
use aurora_base::missing::MissingOk;
use rustix::fs::lgetxattr;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Seek};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use tempfile::{Builder, TempPath};

/// A file that is being received. Dropping it removes it.
pub(crate) struct StagedFile {
    pub(crate) file: File,
    /// Set only if the file system lacks `O_TMPFILE`, which would leave nothing behind even after SIGKILL.
    name: Option<TempPath>,
}

impl StagedFile {
    /// Creates a staged file in `directory`. The umask applies to `mode`.
    pub(crate) fn create(directory: &Path, mode: u32) -> io::Result<Self> {
        if let Some(file) = FileAccess::create_unnamed(directory, mode) {
            return Ok(Self { file, name: None });
        }
        let mut options = File::options();
        options.read(true).write(true).create_new(true).mode(mode);
        let create = |path: &Path| options.open(path);
        let created = Builder::new()
            .prefix(STAGING_PREFIX)
            .make_in(directory, create);
        let (file, name) = created?.into_parts();
        let name = Some(name);
        Ok(Self { file, name })
    }

    /// Installs the file at `target`, replacing a symlink there.
    pub(crate) fn install(self, access: &FileAccess, target: &Path) -> io::Result<()> {
        let Self { file, name } = self;
        let rename = || {
            let name = match name {
                Some(name) => name,
                None => Builder::new()
                    .prefix(STAGING_PREFIX)
                    .make_in(parent(target), |path| access.link(&file, path))?
                    .into_temp_path(),
            };
            Ok(name.persist(target)?)
        };
        match fs::symlink_metadata(target).missing_ok()? {
            Some(existing) if existing.is_file() => {
                replace(access, &file, target, &existing, rename)
            }
            _ => rename(),
        }
    }
}

/// Gives an existing regular file the content of `new`, and keeps its mode, owner, ACL and hard links. Prefers
/// `rename`, so that readers never see a partial file.
pub(crate) fn replace(
    access: &FileAccess,
    new: &File,
    target: &Path,
    existing: &Metadata,
    rename: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let has_acl = lgetxattr(target, "system.posix_acl_access", &mut [0_u8; 0]).is_ok();
    let can_rename = existing.nlink() == 1 && !has_acl && copy_attributes(existing, new).is_ok();
    // The rename fails on a mount point, and in a directory that is not writable.
    if can_rename && rename().is_ok() {
        return Ok(());
    }
    overwrite(access, new, target)
}

fn copy_attributes(from: &Metadata, to: &File) -> io::Result<()> {
    let own = to.metadata()?;
    if (own.uid(), own.gid()) != (from.uid(), from.gid()) {
        fchown(to, Some(from.uid()), Some(from.gid()))?;
    }
    // New content does not inherit setuid or setgid.
    to.set_permissions(Permissions::from_mode(from.mode() & 0o777))
}

/// Writes the content of `new` into the existing file.
pub(crate) fn overwrite(access: &FileAccess, mut new: &File, target: &Path) -> io::Result<()> {
    new.rewind()?;
    io::copy(&mut new, &mut access.write(target)?).map(drop)
}
