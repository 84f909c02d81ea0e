//! Unpacks archives into a sandbox.
//!
//! Device nodes are rejected, and setuid, setgid and sticky bits are dropped.

use super::error::Cause;
use super::extract::{
    self, Guard, MEMBER_BYTES, MEMBERS_MAX, copy, create_symlink, entry_for, member,
};
use super::unpacked::Unpacked;
use super::unpacker::Unpacker;
use super::zip;
use aurora_archive::{TarMember, read_tar};
use aurora_executor::confined::Root;
use aurora_protocol::order::Identity;
use flate2::read::MultiGzDecoder;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::Path;
use tar::EntryType;

/// Large enough for many small archive members, each of which would otherwise take several reads.
const BUFFER_BYTES: usize = 256 << 10;

/// The format of a file, derived from its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Not an archive.
    Plain,
    /// A single compressed file.
    Gz,
    Tar,
    /// Decompressed by the system's `bzip2`.
    TarBz2,
    TarGz,
    /// Decompressed by the system's `xz`.
    TarXz,
    Zip,
}

impl Kind {
    pub(super) fn of_name(name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        let ends = |all: &[&str]| all.iter().any(|end| name.ends_with(end));
        if ends(&[".tar"]) {
            Self::Tar
        } else if ends(&[".tar.gz", ".tgz"]) {
            Self::TarGz
        } else if ends(&[".tar.bz2", ".tbz2"]) {
            Self::TarBz2
        } else if ends(&[".tar.xz", ".txz"]) {
            Self::TarXz
        } else if ends(&[".gz"]) {
            Self::Gz
        } else if ends(&[".zip"]) {
            Self::Zip
        } else {
            Self::Plain
        }
    }
}

fn reader(file: &File, kind: Kind, identity: &Identity) -> io::Result<Box<dyn Read>> {
    let mut file = file.try_clone()?;
    file.rewind()?;
    Ok(match kind {
        Kind::Gz | Kind::TarGz => Box::new(MultiGzDecoder::new(BufReader::new(file))),
        Kind::TarBz2 => Box::new(Unpacker::start("bzip2", file, identity)?),
        Kind::TarXz => Box::new(Unpacker::start("xz", file, identity)?),
        Kind::Plain | Kind::Tar | Kind::Zip => {
            Box::new(BufReader::with_capacity(BUFFER_BYTES, file))
        }
    })
}

/// Unpacks an archive into `root` on behalf of a user. `name` is the path of the archive as if it were in `root`.
pub(super) fn unpack(
    file: &File,
    name: &Path,
    kind: Kind,
    root: &Root,
    identity: &Identity,
    guard: &mut dyn Guard,
) -> Result<(), Cause> {
    match kind {
        Kind::Plain => return Ok(()),
        Kind::Gz => {
            let entry = root
                .entry(name)?
                .sibling(name.file_stem().unwrap_or_default())?;
            let mut unpacked = entry.create_file(0o644)?;
            return copy(&mut reader(file, kind, identity)?, &mut unpacked, guard);
        }
        Kind::Zip => return zip::unpack(file, root, guard),
        Kind::Tar | Kind::TarBz2 | Kind::TarGz | Kind::TarXz => {}
    }
    let mut count = 0;
    read_tar(reader(file, kind, identity)?, |found| {
        count += 1;
        if count > MEMBERS_MAX {
            return Err(member(Path::new("?"), "too many members"));
        }
        unpack_member(found, root, guard)
    })
}

/// Sets the times of the members of a tar archive that has been unpacked, and lists them in `unpacked`. This is a
/// second pass, because creating a member changes the time of its directory. `directory` is `root` in the sandbox.
pub(super) fn set_times(
    mut file: &File,
    root: &Root,
    directory: &Path,
    secs: i64,
    unpacked: &mut Unpacked,
    guard: &mut dyn Guard,
) -> Result<(), Cause> {
    file.rewind()?;
    for found in tar::Archive::new(file).entries_with_seek()? {
        guard.check(0)?;
        let found = found?;
        let path = found.path()?;
        if !found.header().entry_type().is_pax_global_extensions()
            && let Some(entry) = entry_for(root, &path)?
        {
            entry.set_times(secs)?;
            unpacked.add(&directory.join(path), &entry)?;
        }
    }
    Ok(())
}

fn unpack_member(
    found: &mut TarMember<'_, '_>,
    root: &Root,
    guard: &mut dyn Guard,
) -> Result<(), Cause> {
    let name = found.path()?.into_owned();
    let kind = found.header().entry_type();
    guard.check(MEMBER_BYTES)?;
    if kind.is_pax_global_extensions() {
        return Ok(());
    }
    let Some(entry) = entry_for(root, &name)? else {
        return Ok(());
    };
    let target = found.link_name()?.unwrap_or_default().into_owned();
    match kind {
        EntryType::Directory => Ok(entry.create_directory().map(drop)?),
        EntryType::Regular | EntryType::Continuous => {
            let mode = found.header().mode()? & 0o777 | 0o600;
            copy(found, &mut entry.create_file(mode)?, guard)
        }
        EntryType::Symlink => create_symlink(&name, &target, &entry),
        EntryType::Link => {
            let old = extract::find_file(root, &target);
            let old = old.ok_or_else(|| member(&name, "hard link target not found"))?;
            Ok(entry.create_hard_link(&old)?)
        }
        _ => Err(member(&name, "unsupported file type")),
    }
}
