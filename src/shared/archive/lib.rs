//! Tar streams: a reader for untrusted archives, and the two halves of `aurora task cp`.
//!
//! The client and the agent's copy helper run the same code, so a copy follows the same rules in both directions.
//! [`pack`] writes a file or directory as an archive whose first member is its root. A root named `DIR/.` stands for
//! the contents of the directory. [`unpack`] stages the archive next to the target and installs it only after the
//! end-of-archive marker, so an interrupted stream changes nothing.
//!
//! Both access files with the permissions of the calling process. The archive is untrusted: it cannot choose a path
//! outside the target, and no symlink below the target is followed.

mod access;
mod file;
mod listing;
mod pack;
mod reader;
#[cfg(test)]
mod tests;
mod tree;
mod unpack;
mod writer;

pub use access::{Devices, FileAccess};
pub use listing::{Listing, list};
pub use pack::pack;
pub use reader::{TarMember, read_tar};
pub use tree::is_alias;
pub use unpack::{block_staging, unpack};
pub use writer::{Attributes, TarWriter, contents_header};

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

const BLOCK_BYTES: usize = 512;
/// Prefix of staged files and directories.
const STAGING_PREFIX: &str = ".aurora-cp.";

/// The name that a source gets in a target directory; `None` for `DIR/.`, `..` and `/`, whose contents are copied.
pub fn source_name(source: &Path) -> Option<&OsStr> {
    let mut parts = source.as_os_str().as_bytes().rsplit(|byte| *byte == b'/');
    let last = parts.find(|part| !part.is_empty())?;
    (last != b"." && last != b"..").then(|| OsStr::from_bytes(last))
}

/// Adds the path to an error.
fn at<E: Into<io::Error>>(path: &Path) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{}: {error}", path.display()))
    }
}

/// The directory that contains `path`.
fn parent(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}
