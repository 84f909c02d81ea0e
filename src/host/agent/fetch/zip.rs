//! Unpacks zip archives. The `zip` crate only parses: [`extract`] decides where members may go.

use super::error::Cause;
use super::extract::{self, Guard, member};
use aurora_executor::confined::Root;
use rustix::fs::FileType;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use zip::read::{Config, ZipFileEntry};
use zip::result::ZipError;
use zip::unstable::read::ZipIterable;
use zip::{CompressionMethod, System, ZipReadOptions};

/// Maximum length of a symlink target.
const TARGET_BYTES_MAX: u64 = 4 << 10;

fn corrupt(error: ZipError) -> Cause {
    let message = format!("the zip archive is corrupt: {error}");
    io::Error::new(ErrorKind::InvalidData, message).into()
}

/// Unpacks a zip archive into `root`.
pub(super) fn unpack(file: &File, root: &Root, guard: &mut dyn Guard) -> Result<(), Cause> {
    // Unlike `ZipArchive`, this allocates no index whose size the archive controls.
    let mut archive =
        ZipIterable::try_new(BufReader::new(file), Config::default()).map_err(corrupt)?;
    if archive.len() > extract::MEMBERS_MAX {
        return Err(member(Path::new("?"), "too many members"));
    }
    let entries = archive.files().map_err(corrupt)?;
    while let Some(entry) = entries.next() {
        unpack_member(entry.map_err(corrupt)?, entries.reader_mut(), root, guard)?;
    }
    Ok(())
}

fn unpack_member(
    entry: ZipFileEntry<'_>,
    archive: &mut BufReader<&File>,
    root: &Root,
    guard: &mut dyn Guard,
) -> Result<(), Cause> {
    let name = &PathBuf::from(OsStr::from_bytes(entry.name_raw()));
    guard.check(extract::MEMBER_BYTES)?;
    let Some(destination) = extract::entry_for(root, name)? else {
        return Ok(());
    };
    // `unix_mode` would invent group-writable modes for archives from other systems.
    let mode = match entry.system() {
        System::Unix => entry.external_attributes() >> 16,
        _ => 0,
    };
    let kind = match mode & 0o170_000 {
        0 if entry.name_raw().ends_with(b"/") => FileType::Directory,
        0 => FileType::RegularFile,
        kind => FileType::from_raw_mode(kind),
    };
    match kind {
        FileType::Directory => Ok(destination.create_directory().map(drop)?),
        FileType::Symlink if entry.size() <= TARGET_BYTES_MAX => {
            let mut target = Vec::new();
            copy(entry, name, archive, &mut target, guard)?;
            extract::create_symlink(name, Path::new(OsStr::from_bytes(&target)), &destination)
        }
        FileType::RegularFile => {
            let mode = match mode & 0o777 {
                0 => 0o644,
                mode => mode | 0o600,
            };
            copy(
                entry,
                name,
                archive,
                &mut destination.create_file(mode)?,
                guard,
            )
        }
        _ => Err(member(name, "unsupported file type")),
    }
}

fn copy(
    entry: ZipFileEntry<'_>,
    name: &Path,
    archive: &mut BufReader<&File>,
    to: &mut dyn Write,
    guard: &mut dyn Guard,
) -> Result<(), Cause> {
    if entry.encrypted() {
        return Err(member(name, "encryption is not supported"));
    }
    if !matches!(
        entry.compression(),
        CompressionMethod::Stored | CompressionMethod::Deflated
    ) {
        return Err(member(name, "unsupported compression method"));
    }
    let content = entry.with_reader(archive, ZipReadOptions::new());
    match extract::copy(&mut content.map_err(corrupt)?, to, guard) {
        // A wrong checksum, or more bytes than declared.
        Err(Cause::Io(error)) if error.kind() == ErrorKind::InvalidData => {
            Err(member(name, "checksum or size mismatch"))
        }
        result => result,
    }
}
