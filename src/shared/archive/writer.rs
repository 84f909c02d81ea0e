//! Writes the members of a tar stream.
//!
//! `tar::Builder` is not used: it corrupts the archive if a file changes size, and writes the end-of-archive marker on
//! drop, which would make a failed copy look complete.

use crate::BLOCK_BYTES;
use std::fs::Metadata;
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use tar::{EntryType, Header};

const BUFFER_BYTES: usize = 256 << 10;
/// Length of the name fields in a header.
const NAME_BYTES: usize = 100;

/// The metadata that a copy preserves.
#[derive(Clone, Copy, Debug)]
pub struct Attributes {
    /// The permission bits.
    pub mode: u32,
    /// The modification time since the epoch.
    pub modified_secs: i64,
}

impl From<&Metadata> for Attributes {
    fn from(metadata: &Metadata) -> Self {
        Self {
            mode: metadata.mode(),
            modified_secs: metadata.mtime(),
        }
    }
}

/// A tar stream that is complete only after [`TarWriter::finish`].
pub struct TarWriter<W: Write> {
    out: BufWriter<W>,
}

impl<W: Write> TarWriter<W> {
    /// Starts an archive.
    pub fn new(out: W) -> Self {
        let out = BufWriter::with_capacity(BUFFER_BYTES, out);
        Self { out }
    }

    /// Adds a directory without its entries.
    pub fn add_directory(&mut self, name: &Path, attributes: Attributes) -> io::Result<()> {
        self.add_header(name, EntryType::Directory, attributes, 0, None)
    }

    /// Adds `size` bytes of `content`. Returns the read error, if the rest had to be filled with zeros.
    pub fn add_file(
        &mut self,
        name: &Path,
        attributes: Attributes,
        size: u64,
        content: impl Read,
    ) -> io::Result<Option<io::Error>> {
        self.add_header(name, EntryType::Regular, attributes, size, None)?;
        let mut reader = content.take(size);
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

    /// Writes the end-of-archive marker.
    pub fn finish(mut self) -> io::Result<()> {
        self.out.write_all(&[0; 2 * BLOCK_BYTES])?;
        self.out.flush()
    }

    pub(crate) fn add_header(
        &mut self,
        name: &Path,
        kind: EntryType,
        attributes: Attributes,
        size: u64,
        link: Option<&Path>,
    ) -> io::Result<()> {
        let name = name.as_os_str().as_bytes();
        let link = link.map_or(&[][..], |it| it.as_os_str().as_bytes());
        self.add_long_name(EntryType::GNULongName, name)?;
        self.add_long_name(EntryType::GNULongLink, link)?;
        let mut header = header(name, kind, size);
        fill(&mut header.as_old_mut().linkname, link);
        header.set_mode(attributes.mode & 0o777);
        header.set_mtime(attributes.modified_secs.try_into().unwrap_or(0));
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
