//! Changes the owner of a tree.

use rustix::fs::{self, AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid};
use std::io;
use std::ops::RangeInclusive;
use std::os::fd::{AsFd, BorrowedFd};

/// Each level holds a descriptor.
const DEPTH_MAX: usize = 256;

/// Changes the owner of the files in a directory that belong to a user in `from` to the user and group `to`. Does not
/// follow symlinks or cross file systems. The directory itself changes last, so an interrupted transfer can be
/// repeated.
pub fn transfer_ownership(
    directory: impl AsFd,
    from: &RangeInclusive<u32>,
    to: (u32, u32),
) -> io::Result<()> {
    let transfer = Transfer {
        from,
        uid: Uid::from_raw_unchecked(to.0),
        gid: Gid::from_raw_unchecked(to.1),
        device: fs::fstat(&directory)?.st_dev,
    };
    transfer.visit(directory.as_fd(), 0)
}

struct Transfer<'a> {
    from: &'a RangeInclusive<u32>,
    uid: Uid,
    gid: Gid,
    device: u64,
}

impl Transfer<'_> {
    /// Checks and changes the same descriptor, so a concurrent rename cannot substitute another user's file.
    fn visit(&self, file: BorrowedFd<'_>, depth: usize) -> io::Result<()> {
        let stat = fs::fstat(file)?;
        let is_directory = FileType::from_raw_mode(stat.st_mode).is_dir();
        if is_directory && stat.st_dev == self.device {
            if depth == DEPTH_MAX {
                let message = format!("directories are nested more than {DEPTH_MAX} levels deep");
                return Err(io::Error::other(message));
            }
            let listing = fs::openat(file, ".", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
            for entry in Dir::new(listing)?.collect::<Result<Vec<_>, _>>()? {
                let name = entry.file_name();
                if name != c"." && name != c".." {
                    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                    let child = fs::openat(file, name, flags, Mode::empty())?;
                    self.visit(child.as_fd(), depth + 1)?;
                }
            }
        }
        if self.from.contains(&stat.st_uid) {
            let flags = AtFlags::EMPTY_PATH | AtFlags::SYMLINK_NOFOLLOW;
            fs::chownat(file, "", Some(self.uid), Some(self.gid), flags)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::{require_root, temp_dir};
    use std::fs::{File, create_dir_all, write};
    use std::os::unix::fs::{MetadataExt, lchown, symlink};

    #[test]
    fn transfer_skips_other_owners_and_symlink_targets() {
        if !require_root() {
            return;
        }
        let temp = temp_dir("transfer");
        let path = |name: &str| temp.path().join(name);
        create_dir_all(path("top/inner")).unwrap();
        for name in ["outside", "top/inner/own", "top/foreign"] {
            write(path(name), "").unwrap();
        }
        symlink("../outside", path("top/link")).unwrap();
        let changed = ["top", "top/inner", "top/inner/own", "top/link"];
        for name in changed.iter().chain(&["outside"]) {
            lchown(path(name), Some(7), Some(7)).unwrap();
        }
        transfer_ownership(File::open(path("top")).unwrap(), &(7..=8), (9, 10)).unwrap();
        let owner = |name| path(name).symlink_metadata().map(|it| (it.uid(), it.gid()));
        for name in changed {
            assert_eq!(owner(name).unwrap(), (9, 10), "{name}");
        }
        assert_eq!(owner("outside").unwrap(), (7, 7));
        assert_eq!(owner("top/foreign").unwrap(), (0, 0));
    }
}
