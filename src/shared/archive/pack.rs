//! Writes a file or directory as a tar stream.

use crate::{Attributes, FileAccess, TarWriter, at};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use tar::EntryType;

/// Files up to this size are read to their end first, because those in `/proc` and `/sys` report a wrong size.
const SMALL_BYTES: u64 = 64 << 10;
/// Read limit for such a file.
const SMALL_READ_BYTES_MAX: u64 = 4 << 20;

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
        ErrorKind::NotFound => io::Error::other(format!("{} does not exist", source.display())),
        _ => at(source)(error),
    })?;
    let mut packer = Packer {
        access,
        out: TarWriter::new(out),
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
    packer.out.finish()?;
    match packer.failures {
        0 => Ok(()),
        count => Err(io::Error::other(format!(
            "{count} files could not be read; all others were copied"
        ))),
    }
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
    /// A directory with its entries in reverse order.
    Directory(Vec<OsString>),
    Fifo,
    File(Content),
    Symlink(PathBuf),
    Unsupported,
}

fn list(directory: &Path) -> io::Result<Vec<OsString>> {
    let mut names = crate::tree::names(directory)?;
    names.sort_unstable_by(|a, b| b.cmp(a));
    Ok(names)
}

struct Packer<'a, W: Write> {
    access: &'a FileAccess,
    out: TarWriter<W>,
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
        self.out.add_directory(&first, metadata.into())?;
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
        let attributes = Attributes::from(&metadata);
        match member {
            Member::Directory(entries) => {
                self.out.add_directory(name, attributes)?;
                return Ok(Some(entries));
            }
            Member::Fifo => self
                .out
                .add_header(name, EntryType::Fifo, attributes, 0, None)?,
            Member::File(content) => {
                if let Some(error) = self.add_file(name, content)? {
                    self.fail(path, &error);
                }
            }
            Member::Symlink(target) => {
                self.out
                    .add_header(name, EntryType::Symlink, attributes, 0, Some(&target))?;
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
        let reader = content.head.as_slice().chain(content.file);
        let attributes = Attributes::from(&content.metadata);
        self.out.add_file(name, attributes, content.size, reader)
    }
}
