//! Writes a file or directory as a tar stream.
//!
//! `tar::Builder` is not used: it corrupts the archive if a file changes size, and writes the end-of-archive marker on
//! drop, which would make a failed copy look complete.

use crate::{BLOCK_BYTES, FileAccess, at};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use tar::{EntryType, Header};

const BUFFER_BYTES: usize = 256 << 10;
/// Files up to this size are read to their end first, because those in `/proc` and `/sys` report a wrong size.
const SMALL_BYTES: u64 = 64 << 10;
/// Most that is read of such a file.
const SMALL_READ_BYTES_MAX: u64 = 4 << 20;
/// Length of the name fields in a header.
const NAME_BYTES: usize = 100;

/// Writes `source` to `out`, with `name` as in [`source_name`](crate::source_name).
///
/// A symlink is followed only if it is the source itself. A growing file is copied up to the size that it had when it
/// was opened. `warn` receives a message for each file that is skipped.
///
/// # Errors
///
/// The source or a file in it is unreadable. In the latter case the archive is complete and has all other files.
pub fn pack(
    access: &FileAccess,
    source: &Path,
    name: Option<&OsStr>,
    out: impl Write,
    warn: &mut dyn FnMut(String),
) -> io::Result<()> {
    let metadata = fs::metadata(source).map_err(|error| match error.kind() {
        ErrorKind::NotFound => io::Error::other(format!("there is no {}", source.display())),
        _ => at(source)(error),
    })?;
    let mut packer = Packer {
        access,
        out: BufWriter::with_capacity(BUFFER_BYTES, out),
        warn,
        failures: 0,
    };
    if metadata.is_dir() {
        packer.add_tree(source, name, &metadata)?;
    } else {
        let name = Path::new(name.unwrap_or_default());
        let content = Content::open(access, source).map_err(at(source))?;
        if let Some(error) = packer.add_file(name, content)? {
            return Err(at(source)(error));
        }
    }
    packer.out.write_all(&[0; 2 * BLOCK_BYTES])?;
    packer.out.flush()?;
    match packer.failures {
        0 => Ok(()),
        count => Err(io::Error::other(format!(
            "{count} of its files could not be read; all others were copied"
        ))),
    }
}

/// A header that turns the tar archive after it into the contents of a directory.
pub fn contents_header() -> Vec<u8> {
    let mut header = header(b"./", EntryType::Directory, 0);
    header.set_mode(0o755);
    header.set_cksum();
    header.as_bytes().to_vec()
}

fn header(name: &[u8], kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    fill(&mut header.as_old_mut().name, name);
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0);
    header.set_uid(0);
    header.set_gid(0);
    header
}

fn fill(field: &mut [u8; NAME_BYTES], name: &[u8]) {
    let length = name.len().min(NAME_BYTES);
    field[..length].copy_from_slice(&name[..length]);
}

/// An open file and the number of bytes to copy.
struct Content {
    head: Vec<u8>,
    file: File,
    size: u64,
    metadata: Metadata,
}

impl Content {
    fn open(access: &FileAccess, path: &Path) -> io::Result<Self> {
        let file = access.read(path)?;
        let metadata = file.metadata()?;
        let (mut head, mut size) = (Vec::new(), metadata.len());
        if size <= SMALL_BYTES {
            size = (&file).take(SMALL_READ_BYTES_MAX).read_to_end(&mut head)? as u64;
            if size == SMALL_READ_BYTES_MAX {
                size = file.metadata()?.len();
                if size < SMALL_READ_BYTES_MAX {
                    return Err(io::Error::other(
                        "the file reports no size and exceeds 4 MiB; read it with `aurora task exec`",
                    ));
                }
            }
        }
        Ok(Self {
            head,
            file,
            size,
            metadata,
        })
    }
}

enum Member {
    /// With its entries, last first.
    Directory(Vec<OsString>),
    Fifo,
    File(Content),
    Symlink(PathBuf),
    Unsupported,
}

fn list(directory: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable_by(|a, b| b.cmp(a));
    Ok(names)
}

struct Packer<'a, W: Write> {
    access: &'a FileAccess,
    out: BufWriter<W>,
    warn: &'a mut dyn FnMut(String),
    failures: usize,
}

impl<W: Write> Packer<'_, W> {
    fn add_tree(
        &mut self,
        source: &Path,
        name: Option<&OsStr>,
        metadata: &Metadata,
    ) -> io::Result<()> {
        let entries = list(source).map_err(at(source))?;
        let (root, first) = match name {
            Some(name) => (PathBuf::from(name), PathBuf::from(name)),
            None => {
                // The name is for receivers that do not know the `DIR/.` form.
                let real = fs::canonicalize(source).unwrap_or_default();
                let name = Path::new(real.file_name().unwrap_or("files".as_ref()));
                (name.to_owned(), name.join("."))
            }
        };
        self.add_header(&first, EntryType::Directory, metadata, 0, None)?;
        let mut stack = vec![(PathBuf::new(), entries)];
        while let Some((directory, entries)) = stack.last_mut() {
            let Some(entry) = entries.pop() else {
                stack.pop();
                continue;
            };
            let relative = directory.join(entry);
            if let Some(entries) = self.add(&source.join(&relative), &root.join(&relative))? {
                stack.push((relative, entries));
            }
        }
        Ok(())
    }

    fn inspect(&self, path: &Path) -> io::Result<(Member, Metadata)> {
        let metadata = fs::symlink_metadata(path)?;
        let member = match metadata.file_type() {
            kind if kind.is_dir() => Member::Directory(list(path)?),
            kind if kind.is_file() => Member::File(Content::open(self.access, path)?),
            kind if kind.is_symlink() => Member::Symlink(fs::read_link(path)?),
            kind if kind.is_fifo() => Member::Fifo,
            _ => Member::Unsupported,
        };
        Ok((member, metadata))
    }

    /// Adds one entry of a directory, and returns its own entries if it has any. Only write errors are fatal.
    fn add(&mut self, path: &Path, name: &Path) -> io::Result<Option<Vec<OsString>>> {
        let (member, metadata) = match self.inspect(path) {
            Ok(found) => found,
            // A running task may delete files at any time.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                self.fail(path, &error);
                return Ok(None);
            }
        };
        match member {
            Member::Directory(entries) => {
                self.add_header(name, EntryType::Directory, &metadata, 0, None)?;
                return Ok(Some(entries));
            }
            Member::Fifo => self.add_header(name, EntryType::Fifo, &metadata, 0, None)?,
            Member::File(content) => {
                if let Some(error) = self.add_file(name, content)? {
                    self.fail(path, &error);
                }
            }
            Member::Symlink(target) => {
                self.add_header(name, EntryType::Symlink, &metadata, 0, Some(&target))?;
            }
            Member::Unsupported => {
                (self.warn)(format!("{}: skipped a socket or device", path.display()));
            }
        }
        Ok(None)
    }

    fn fail(&mut self, path: &Path, error: &io::Error) {
        self.failures += 1;
        (self.warn)(format!("{}: {error}", path.display()));
    }

    /// Returns the read error, if the rest of the file had to be filled with zeros.
    fn add_file(&mut self, name: &Path, content: Content) -> io::Result<Option<io::Error>> {
        let size = content.size;
        self.add_header(name, EntryType::Regular, &content.metadata, size, None)?;
        let mut reader = content.head.as_slice().chain(content.file).take(size);
        let mut buffer = vec![0; size.min(BUFFER_BYTES as u64) as usize];
        let mut failure = None;
        while reader.limit() > 0 && failure.is_none() {
            match reader.read(&mut buffer) {
                Ok(0) => failure = Some(io::Error::other("the file shrank during the copy")),
                Ok(count) => self.out.write_all(&buffer[..count])?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => failure = Some(error),
            }
        }
        io::copy(&mut io::repeat(0).take(reader.limit()), &mut self.out)?;
        self.pad(size)?;
        Ok(failure)
    }

    fn add_header(
        &mut self,
        name: &Path,
        kind: EntryType,
        metadata: &Metadata,
        size: u64,
        link: Option<&Path>,
    ) -> io::Result<()> {
        let name = name.as_os_str().as_bytes();
        let link = link.map_or(&[][..], |it| it.as_os_str().as_bytes());
        self.add_long_name(EntryType::GNULongName, name)?;
        self.add_long_name(EntryType::GNULongLink, link)?;
        let mut header = header(name, kind, size);
        fill(&mut header.as_old_mut().linkname, link);
        header.set_mode(metadata.mode() & 0o777);
        header.set_mtime(metadata.mtime().try_into().unwrap_or(0));
        header.set_cksum();
        self.out.write_all(header.as_bytes())
    }

    fn add_long_name(&mut self, kind: EntryType, name: &[u8]) -> io::Result<()> {
        if name.len() < NAME_BYTES {
            return Ok(());
        }
        let size = name.len() as u64 + 1;
        let mut header = header(b"././@LongLink", kind, size);
        header.set_cksum();
        self.out
            .write_all(&[header.as_bytes(), name, &[0]].concat())?;
        self.pad(size)
    }

    fn pad(&mut self, size: u64) -> io::Result<()> {
        let count = size.next_multiple_of(BLOCK_BYTES as u64) - size;
        self.out.write_all(&[0; BLOCK_BYTES][..count as usize])
    }
}
