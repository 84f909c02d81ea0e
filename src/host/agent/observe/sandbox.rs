//! File access confined to a sandbox, whose owner may create symlinks that lead out of it.

use aurora_executor::confined::open_as_owner;
use aurora_executor::log_index::ReadAt;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Component, Path, PathBuf};

/// Maximum number of bytes read for one response.
pub(crate) const CHUNK_BYTES_MAX: u64 = 1 << 20;

/// Maximum number of directory entries listed.
const ENTRIES_MAX: usize = 10_000;

/// A directory entry.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) name: String,
    /// Metadata of the entry itself; links are not followed.
    pub(crate) meta: Metadata,
}

/// An open file, or the entries of a directory.
#[derive(Debug)]
pub(crate) enum Opened {
    Directory(Vec<Entry>),
    File(File),
}

/// Opens `path` under `root`, as its owner. Symlinks are followed only within `root`.
///
/// # Errors
///
/// The path does not exist, leads outside, or is neither a regular file nor a directory.
pub(crate) fn open_below(root: &Path, path: &str) -> io::Result<Opened> {
    classify(open_as_owner(root, &clean(path)?)?)
}

/// Normalizes a path. Rejects absolute paths and `..`.
fn clean(path: &str) -> io::Result<PathBuf> {
    let mut clean = PathBuf::from(".");
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => clean.push(name),
            Component::CurDir => {}
            Component::ParentDir | Component::RootDir | Component::Prefix(_) => {
                return Err(io::ErrorKind::NotFound.into());
            }
        }
    }
    Ok(clean)
}

fn classify(file: File) -> io::Result<Opened> {
    let meta = file.metadata()?;
    if meta.is_file() {
        return Ok(Opened::File(file));
    }
    if !meta.is_dir() {
        return Err(io::ErrorKind::NotFound.into());
    }
    // Use the descriptor, because the path may now resolve elsewhere.
    let by_number = format!("/proc/self/fd/{}", file.as_raw_fd());
    let mut entries = Vec::new();
    for entry in fs::read_dir(by_number)?.take(ENTRIES_MAX) {
        let entry = entry?;
        // An entry may be deleted concurrently.
        if let (Ok(name), Ok(meta)) = (entry.file_name().into_string(), entry.metadata()) {
            entries.push(Entry { name, meta });
        }
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Opened::Directory(entries))
}

/// Opens a regular file below `root`.
///
/// # Errors
///
/// Those of [`open_below`], or the path is a directory.
pub(crate) fn open_file(root: &Path, path: &str) -> io::Result<File> {
    match open_below(root, path)? {
        Opened::File(file) => Ok(file),
        Opened::Directory(_) => Err(io::ErrorKind::NotFound.into()),
    }
}

/// Reads part of a file, at most [`CHUNK_BYTES_MAX`] bytes.
///
/// # Errors
///
/// The file cannot be read.
pub(crate) fn read_part(file: &File, offset: u64, length: Option<u64>) -> io::Result<Vec<u8>> {
    let left = file.metadata()?.len().saturating_sub(offset);
    let length = length.unwrap_or(u64::MAX).min(CHUNK_BYTES_MAX).min(left);
    file.read_part(offset, length)
}

#[cfg(test)]
mod tests {
    use super::*;

    use aurora_testkit::temp_dir;
    use nix::sys::stat::Mode;
    use std::os::unix::fs::symlink;

    fn sandbox(top: &Path) -> PathBuf {
        let root = top.join("sandbox");
        fs::create_dir_all(root.join("dir")).unwrap();
        fs::create_dir_all(top.join("sandbox2")).unwrap();
        fs::write(top.join("secret"), "secret").unwrap();
        fs::write(top.join("sandbox2/secret"), "secret").unwrap();
        fs::write(root.join("dir/file"), "0123456789").unwrap();
        symlink("dir/file", root.join("inside")).unwrap();
        symlink("../secret", root.join("outside")).unwrap();
        symlink(top.join("secret"), root.join("absolute")).unwrap();
        symlink("..", root.join("up")).unwrap();
        symlink("/proc/self/root", root.join("magic")).unwrap();
        nix::unistd::mkfifo(&root.join("pipe"), Mode::S_IRWXU).unwrap();
        root
    }

    #[test]
    fn only_files_inside_the_sandbox_are_readable() {
        let temp = temp_dir("observe");
        let root = sandbox(temp.path());
        for good in ["dir/file", "inside", "./dir//file"] {
            let file = open_file(&root, good).unwrap();
            assert_eq!(read_part(&file, 2, Some(3)).unwrap(), b"234", "{good}");
        }
        for bad in [
            "../secret",
            "/etc/passwd",
            "dir/../../secret",
            "outside",
            "absolute",
            "up/secret",
            "up/sandbox2/secret",
            "magic/etc/passwd",
            "pipe",
            "none",
            "dir",
            "dir/file/x",
            "a\0b",
        ] {
            assert!(open_file(&root, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn directories_are_listed_without_following_links() {
        let temp = temp_dir("observe");
        let Opened::Directory(entries) = open_below(&sandbox(temp.path()), "").unwrap() else {
            panic!("a directory");
        };
        let names: Vec<&str> = entries.iter().map(|e| e.name.as_str()).collect();
        assert_eq!(
            names,
            [
                "absolute", "dir", "inside", "magic", "outside", "pipe", "up"
            ]
        );
        assert!(entries[0].meta.is_symlink());
    }

    #[test]
    fn reads_past_eof_are_empty() {
        let temp = temp_dir("observe");
        let file = open_file(&sandbox(temp.path()), "dir/file").unwrap();
        assert_eq!(read_part(&file, 20, None).unwrap(), b"");
        assert_eq!(read_part(&file, 8, None).unwrap(), b"89");
        assert_eq!(read_part(&file, u64::MAX, Some(5)).unwrap(), b"");
    }
}
