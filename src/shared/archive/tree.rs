//! Stages a directory, and merges it into the target.

use crate::file::replace;
use crate::unpack::{modified, receive_content};
use crate::{FileAccess, STAGING_PREFIX, TarMember, at, parent};
use aurora_base::missing::MissingOk;
use rustix::fs::{Mode, OFlags, open};
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{
    DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, symlink,
};
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;
use tar::EntryType;
use tempfile::{Builder, TempDir};

/// The owner's permissions, which a directory keeps until it is installed.
const OWNER: u32 = 0o700;

/// A directory that is being received. Dropping it removes it.
pub(crate) struct StagedTree {
    /// Private, so that only the archive can create symlinks in it.
    _staging: TempDir,
    root: PathBuf,
    target: PathBuf,
    /// The name of the root in the archive.
    prefix: PathBuf,
    directories: Vec<Directory>,
}

/// The attributes of a directory, which are applied last.
struct Directory {
    relative: PathBuf,
    inode: u64,
    mode: u32,
    modified: Option<SystemTime>,
}

fn unsafe_path(path: &Path) -> io::Error {
    let path = path.display();
    io::Error::other(format!("the archive member {path} is outside the target"))
}

fn normalize(path: &Path) -> io::Result<PathBuf> {
    let parts = path.components().filter(|it| *it != Component::CurDir);
    let normal = |part| match part {
        Component::Normal(name) => Ok(name),
        _ => Err(unsafe_path(path)),
    };
    parts.map(normal).collect()
}

impl StagedTree {
    /// Creates a staged tree in `directory`, from the first member of the archive.
    pub(crate) fn create(
        directory: &Path,
        target: PathBuf,
        root: &TarMember<'_, '_>,
    ) -> io::Result<Self> {
        let staging = Builder::new()
            .prefix(STAGING_PREFIX)
            .permissions(Permissions::from_mode(OWNER))
            .tempdir_in(directory);
        // Reports the directory instead of the temporary name.
        let staging = staging.map_err(|error| at(directory)(error.kind()))?;
        let mut tree = Self {
            root: staging.path().join("root"),
            _staging: staging,
            target,
            prefix: normalize(&root.path()?)?,
            directories: Vec::new(),
        };
        tree.add_directory(PathBuf::new(), root)?;
        Ok(tree)
    }

    /// Maps a name in the archive to a path below the root. Creates missing parents, and rejects symlinks among them.
    fn resolve(&self, name: &Path) -> io::Result<PathBuf> {
        let normal = normalize(name)?;
        let relative = normal.strip_prefix(&self.prefix);
        let relative = relative.map_err(|_| unsafe_path(name))?;
        let mut path = self.root.clone();
        for part in relative.parent().into_iter().flatten() {
            path.push(part);
            match fs::symlink_metadata(&path).missing_ok()? {
                None => fs::create_dir(&path)?,
                Some(found) if found.is_dir() => {}
                Some(_) => return Err(unsafe_path(name)),
            }
        }
        Ok(relative.to_owned())
    }

    pub(crate) fn add(&mut self, member: &mut TarMember<'_, '_>) -> io::Result<()> {
        let relative = self.resolve(&member.path()?)?;
        let target = self.target.join(&relative);
        if is_alias(&self.root.join(&relative)) {
            return Err(at(&target)(io::Error::other(
                "another name in the source differs only in case or Unicode form, and this file system cannot store \
                 both; copy them separately, or use - as the target to get a tar archive",
            )));
        }
        self.create_member(relative, member).map_err(at(&target))
    }

    fn create_member(
        &mut self,
        relative: PathBuf,
        member: &mut TarMember<'_, '_>,
    ) -> io::Result<()> {
        let path = self.root.join(&relative);
        let kind = member.header().entry_type();
        if kind.is_dir() {
            return self.add_directory(relative, member);
        }
        if kind.is_pax_global_extensions() {
            return Ok(());
        }
        // As in tar, the last member with a name wins.
        fs::remove_file(&path).missing_ok()?;
        let mode = member.header().mode()? & 0o777;
        let link = member.link_name()?.unwrap_or_default().into_owned();
        match kind {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let mut options = File::options();
                let file = options.write(true).create_new(true).mode(mode).open(path)?;
                receive_content(member, &file)
            }
            EntryType::Symlink => symlink(link, path),
            EntryType::Link => fs::hard_link(self.root.join(self.resolve(&link)?), path),
            EntryType::Fifo => create_fifo(&path, mode),
            // Devices are never created.
            _ => Ok(()),
        }
    }

    fn add_directory(&mut self, relative: PathBuf, member: &TarMember<'_, '_>) -> io::Result<()> {
        let path = self.root.join(&relative);
        let mode = member.header().mode()? & 0o777;
        if !fs::symlink_metadata(&path).is_ok_and(|it| it.is_dir()) {
            DirBuilder::new().mode(mode | OWNER).create(&path)?;
        }
        self.directories.push(Directory {
            relative,
            inode: fs::symlink_metadata(&path)?.ino(),
            mode,
            modified: modified(member),
        });
        Ok(())
    }

    /// Moves the tree to its target. Existing directories keep their attributes and their other files.
    pub(crate) fn install(self, access: &FileAccess) -> io::Result<()> {
        check_conflicts(&self.root, &self.target)?;
        merge(access, &self.root, &self.target)?;
        for directory in self.directories.iter().rev() {
            // The content is complete, and some file systems support neither modes nor times.
            directory.apply(&self.target).unwrap_or_default();
        }
        Ok(())
    }
}

impl Directory {
    fn apply(&self, root: &Path) -> io::Result<()> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = File::from(open(root.join(&self.relative), flags, Mode::empty())?);
        let found = directory.metadata()?;
        if found.ino() != self.inode {
            return Ok(());
        }
        if let Some(time) = self.modified {
            directory.set_modified(time)?;
        }
        let mode = found.mode() & (self.mode | !OWNER);
        directory.set_permissions(Permissions::from_mode(mode))
    }
}

/// Whether `path` exists only under another spelling, which the file system takes for the same name.
pub fn is_alias(path: &Path) -> bool {
    let is_unlisted = |name| names(parent(path)).is_ok_and(|all| all.iter().all(|it| it != name));
    fs::symlink_metadata(path).is_ok() && path.file_name().is_some_and(is_unlisted)
}

fn create_fifo(path: &Path, mode: u32) -> io::Result<()> {
    let mode = nix::sys::stat::Mode::from_bits_truncate(mode as _);
    Ok(nix::unistd::mkfifo(path, mode)?)
}

pub(crate) fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    let entries = fs::read_dir(directory)?;
    entries.map(|entry| Ok(entry?.file_name())).collect()
}

pub(crate) fn conflict(target: &Path, is_source_directory: bool) -> io::Error {
    let (old, new) = if is_source_directory {
        ("non-directory", "directory")
    } else {
        ("directory", "non-directory")
    };
    let target = target.display();
    io::Error::other(format!("cannot overwrite the {old} {target} with a {new}"))
}

/// Runs before the merge, so that a conflict changes nothing and no symlink is entered.
fn check_conflicts(from: &Path, to: &Path) -> io::Result<()> {
    let Some(existing) = fs::symlink_metadata(to).missing_ok().map_err(at(to))? else {
        return Ok(());
    };
    let is_directory = fs::symlink_metadata(from)?.is_dir();
    if is_directory != existing.is_dir() {
        return Err(conflict(to, is_directory));
    }
    if is_directory {
        for name in names(from)? {
            check_conflicts(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}

fn merge(access: &FileAccess, from: &Path, to: &Path) -> io::Result<()> {
    if !move_entry(access, from, to).map_err(at(to))? {
        for name in names(from)? {
            merge(access, &from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}

/// Returns false for a directory whose entries have to be moved one by one.
fn move_entry(access: &FileAccess, from: &Path, to: &Path) -> io::Result<bool> {
    let staged = fs::symlink_metadata(from)?;
    let rename = || fs::rename(from, to);
    match fs::symlink_metadata(to).missing_ok()? {
        Some(existing) if existing.is_dir() && staged.is_dir() => return Ok(false),
        Some(existing) if existing.is_file() && staged.is_file() => {
            replace(access, &File::open(from)?, to, &existing, rename)?;
            return Ok(true);
        }
        _ => {}
    }
    match rename() {
        // A volume is mounted below the target.
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
        moved => return moved.map(|()| true),
    }
    let mode = staged.mode() & 0o777;
    if staged.is_dir() {
        DirBuilder::new().mode(mode).create(to)?;
        return Ok(false);
    }
    fs::remove_file(to).missing_ok()?;
    if staged.is_symlink() {
        symlink(fs::read_link(from)?, to)?;
    } else if staged.file_type().is_fifo() {
        create_fifo(to, mode)?;
    } else {
        fs::copy(from, to)?;
    }
    Ok(true)
}
