//! Receives a tar stream, and chooses its destination by the rules of `cp -r`.

use crate::file::{StagedFile, overwrite};
use crate::tree::{StagedTree, conflict};
use crate::{BLOCK_BYTES, FileAccess, TarMember, at, parent, read_tar, source_name};
use aurora_base::missing::MissingOk;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, SystemTime};
use tar::EntryType;

const BUFFER_BYTES: usize = 256 << 10;

/// Read-locked while staged files exist.
static STAGING: RwLock<()> = RwLock::new(());

/// Waits until this process has no staged files, and prevents new ones. While the guard exists, the process can be
/// killed without leaving any behind. The caller must have closed the stream.
pub fn block_staging() -> RwLockWriteGuard<'static, ()> {
    STAGING.write().unwrap_or_else(PoisonError::into_inner)
}

fn begin_staging() -> RwLockReadGuard<'static, ()> {
    STAGING.read().unwrap_or_else(PoisonError::into_inner)
}

/// The data received so far.
enum Staged {
    File(StagedFile, PathBuf),
    /// A file for the symlink at this path, which the user specified.
    Linked(StagedFile, PathBuf),
    Tree(StagedTree),
    /// A file that was written directly to its target.
    Written,
}

/// Copies the root of an archive to `target`, or into it if that is a directory. `source` is the path that was packed;
/// it determines the name of the copy, so that the sender cannot. Without it, the name in the archive is used.
///
/// # Errors
///
/// The archive is truncated or unsafe, or the target is not writable.
pub fn unpack(
    access: &FileAccess,
    archive: impl Read,
    source: Option<&Path>,
    target: &Path,
) -> io::Result<()> {
    let mut archive = BufReader::with_capacity(BUFFER_BYTES, archive);
    // ORDER: the guard is dropped after what it guards.
    let mut guard = None;
    let mut staged = None;
    read_tar(&mut archive, |member| match &mut staged {
        None => {
            let root = member.path()?.into_owned();
            let destination = Destination::of(source.unwrap_or(&root), target);
            staged = Some(destination.receive(access, member, &mut guard)?);
            Ok(())
        }
        Some(Staged::Tree(tree)) => tree.add(member),
        Some(_) => Err(io::Error::other("the archive has more than one root")),
    })?;
    // The reader stops at the first block of the end-of-archive marker, but also at the end of a truncated stream.
    let end = archive.read_exact(&mut [0; BLOCK_BYTES]);
    match end.ok().and(staged).ok_or_else(truncated)? {
        Staged::File(file, path) => file.install(access, &path).map_err(at(&path)),
        Staged::Linked(file, path) => overwrite(access, &file.file, &path).map_err(at(&path)),
        Staged::Tree(tree) => tree.install(access),
        Staged::Written => Ok(()),
    }
}

fn truncated() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the transfer is incomplete")
}

/// The path of the copy.
struct Destination {
    path: PathBuf,
    /// Whether the user specified this path. Only then is a symlink followed, because an earlier copy may have created
    /// it.
    is_explicit: bool,
}

impl Destination {
    fn of(source: &Path, target: &Path) -> Self {
        let is_directory = target.is_dir();
        let name = source_name(source).filter(|_| is_directory);
        Self {
            path: match name {
                Some(name) => target.join(name),
                // The dot resolves a symlink.
                None if is_directory => target.join("."),
                None => target.to_owned(),
            },
            is_explicit: name.is_none(),
        }
    }

    fn receive(
        self,
        access: &FileAccess,
        root: &mut TarMember<'_, '_>,
        guard: &mut Option<RwLockReadGuard<'static, ()>>,
    ) -> io::Result<Staged> {
        let path = &self.path;
        let existing = fs::symlink_metadata(path).missing_ok().map_err(at(path))?;
        let is_directory = root.header().entry_type().is_dir();
        if existing
            .as_ref()
            .is_some_and(|it| it.is_dir() != is_directory)
        {
            return Err(conflict(path, is_directory));
        }
        match root.header().entry_type() {
            EntryType::Directory => {
                *guard = Some(begin_staging());
                let directory = existing.map_or(parent(path), |_| path);
                StagedTree::create(directory, path.clone(), root).map(Staged::Tree)
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let received = self.receive_file(access, root, guard);
                received.map_err(at(path))
            }
            _ => Err(io::Error::other(
                "the source is a symlink or special file; specify a regular file or a directory",
            )),
        }
    }

    fn receive_file(
        &self,
        access: &FileAccess,
        root: &mut TarMember<'_, '_>,
        guard: &mut Option<RwLockReadGuard<'static, ()>>,
    ) -> io::Result<Staged> {
        let path = &self.path;
        let bytes = path.as_os_str().as_bytes();
        if bytes.ends_with(b"/") || bytes.ends_with(b"/.") {
            return Err(io::Error::other("not a directory"));
        }
        let is_linked = self.is_explicit && path.is_symlink();
        let existing = if is_linked {
            Some(fs::metadata(path)?)
        } else {
            fs::symlink_metadata(path)
                .ok()
                .filter(|it| !it.is_symlink())
        };
        if existing.as_ref().is_none_or(|it| it.is_file()) {
            let real = is_linked.then(|| fs::canonicalize(path).ok()).flatten();
            let mode = existing
                .as_ref()
                .map_or(root.header().mode()?, |it| it.mode());
            *guard = Some(begin_staging());
            match StagedFile::create(parent(real.as_ref().unwrap_or(path)), mode & 0o777) {
                Ok(staged) => {
                    receive_content(root, &staged.file)?;
                    let kind = if is_linked {
                        Staged::Linked
                    } else {
                        Staged::File
                    };
                    return Ok(kind(staged, path.clone()));
                }
                // A writable file may be in a directory that is not.
                Err(error) if existing.is_some() && is_read_only(&error) => *guard = None,
                Err(error) => return Err(error),
            }
        }
        write_content(root, &access.write(path)?).map(|()| Staged::Written)
    }
}

fn is_read_only(error: &io::Error) -> bool {
    use ErrorKind::{NotFound, PermissionDenied, ReadOnlyFilesystem};
    // `/proc` reports NotFound.
    [NotFound, PermissionDenied, ReadOnlyFilesystem].contains(&error.kind())
}

pub(crate) fn modified(member: &TarMember<'_, '_>) -> Option<SystemTime> {
    let seconds = member.header().mtime().ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}

/// Fills a new file, and sets its modification time.
pub(crate) fn receive_content(member: &mut TarMember<'_, '_>, file: &File) -> io::Result<()> {
    write_content(member, file)?;
    if let Some(time) = modified(member) {
        // Not every file system supports it.
        file.set_modified(time).unwrap_or_default();
    }
    Ok(())
}

fn write_content(member: &mut TarMember<'_, '_>, file: &File) -> io::Result<()> {
    let size = member.size();
    let mut file = BufWriter::with_capacity(size.clamp(1, BUFFER_BYTES as u64) as usize, file);
    if io::copy(member, &mut file)? != size {
        return Err(truncated());
    }
    file.flush()
}
