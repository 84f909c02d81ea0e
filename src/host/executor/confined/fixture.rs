//! Test support: malformed archives, and a directory whose surroundings must not change.
#![expect(clippy::unwrap_used, reason = "test code")]

use crate::confined::remove_tree;
use aurora_base::rng::Rng;
use aurora_protocol::order::Identity;
use nix::unistd::{getegid, geteuid};
use std::fmt::Display;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tar::{Builder, EntryType, Header};
use tempfile::TempDir;

/// A user who owns no files.
pub fn unprivileged_user() -> Identity {
    Identity {
        user: "stranger".to_owned(),
        uid: 70_001,
        gid: 70_002,
        groups: vec![70_003],
        home: "/".to_owned(),
        is_switched: true,
    }
}

/// Sets a POSIX ACL with these permissions for [`unprivileged_user`] and for others.
pub fn set_acl(path: &Path, user: u16, others: u16) {
    let mut value = 2_u32.to_le_bytes().to_vec();
    // The tags of the owner, a named user, the group, the mask and others.
    for (tag, permissions) in [(1_u16, 7), (2, user), (4, 0), (16, 7), (32, others)] {
        value.extend([tag.to_le_bytes(), permissions.to_le_bytes()].concat());
        value.extend(unprivileged_user().uid.to_le_bytes());
    }
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(path, "system.posix_acl_access", &value, flags).unwrap();
}

/// Builds a tar archive without validating names. The third field is the content, or the target of a link.
pub fn archive<S: AsRef<str>>(members: &[(S, EntryType, S)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for (name, kind, content) in members {
        let (name, mut content) = (name.as_ref().as_bytes(), content.as_ref().as_bytes());
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name);
        if matches!(kind, EntryType::Link | EntryType::Symlink) {
            header.as_old_mut().linkname[..content.len()].copy_from_slice(content);
            content = b"";
        }
        header.set_entry_type(*kind);
        header.set_mode(0o6755);
        header.set_mtime(1_000);
        header.set_uid(geteuid().as_raw().into());
        header.set_gid(getegid().as_raw().into());
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content).unwrap();
    }
    builder.into_inner().unwrap()
}

/// Occasionally truncates an archive or flips a bit in it.
pub fn corrupt(mut bytes: Vec<u8>, rng: &mut Rng) -> Vec<u8> {
    let at = rng.index(bytes.len());
    match rng.below(10) {
        0 => bytes.truncate(at),
        1 => bytes[at] ^= 1 << rng.below(8),
        _ => {}
    }
    bytes
}

/// A target directory with monitored surroundings. It is nested deeply, so that even broken code stays in the
/// temporary directory.
pub struct MonitoredDir {
    top: TempDir,
    target: PathBuf,
}

impl MonitoredDir {
    /// Creates the directories.
    #[expect(clippy::new_without_default, reason = "it creates files")]
    pub fn new() -> Self {
        let top = TempDir::new().unwrap();
        let parent = top.path().join("n/".repeat(12));
        fs::create_dir_all(parent.join("a")).unwrap();
        for file in ["a/b", "b"] {
            fs::write(parent.join(file), "outside").unwrap();
        }
        Self {
            top,
            target: parent.join("t"),
        }
    }

    /// Returns a random path, drawn from so few names that paths often collide.
    pub fn path(&self, rng: &mut Rng) -> String {
        let odd = ["..", "..", ".", ".wh.a", ".wh...", ".wh..", ".wh..wh..opq"];
        let mut path = PathBuf::new();
        for _ in 0..=rng.below(2) {
            let names: &[&str] = if rng.one_in(7) {
                &odd
            } else {
                &["a", "b", "c"]
            };
            path.push(names[rng.index(names.len())]);
        }
        if rng.one_in(12) {
            path = self.target.with_file_name(path);
        }
        path.display().to_string()
    }

    /// Returns random members for [`archive`]. Many are links that point outside the target.
    pub fn members(&self, rng: &mut Rng) -> Vec<(String, EntryType, String)> {
        use EntryType::{Char, Directory, GNULongName, Link, Regular, Symlink, XHeader};
        let count = 1 + rng.below(5);
        let member = |_| {
            let kinds: &[_] = if rng.one_in(20) {
                &[Char, GNULongName, XHeader]
            } else {
                &[Directory, Link, Regular, Regular, Symlink, Symlink, Symlink]
            };
            let outside = ["..", "../a", "../b"][rng.index(3)];
            let target = match rng.below(4) {
                0 => outside.to_owned(),
                1 => self.target.join(outside).display().to_string(),
                _ => self.path(rng),
            };
            (self.path(rng), kinds[rng.index(kinds.len())], target)
        };
        (0..count).map(member).collect()
    }

    /// Runs `work` on the empty target. Asserts that neither it nor the cleanup changes anything outside.
    pub fn check<T>(&self, case: impl Display, work: impl FnOnce(&Path) -> T) -> T {
        let before = self.snapshot(self.top.path());
        fs::create_dir(&self.target).unwrap();
        let result = work(&self.target);
        assert_eq!(self.snapshot(self.top.path()), before, "case {case}");
        remove_tree(&self.target).unwrap();
        assert_eq!(
            self.snapshot(self.top.path()),
            before,
            "cleanup of case {case}"
        );
        result
    }

    fn snapshot(&self, path: &Path) -> Vec<String> {
        let it = path.symlink_metadata().unwrap();
        let mut lines = vec![format!(
            "{path:?} {:o} {}:{}",
            it.mode(),
            it.uid(),
            it.gid()
        )];
        if it.is_dir() {
            let children = fs::read_dir(path).unwrap().map(|it| it.unwrap().path());
            let outside = children.filter(|child| *child != self.target);
            lines.extend(outside.flat_map(|child| self.snapshot(&child)));
        } else {
            lines.push(format!("{:?}", (it.nlink(), it.mtime(), fs::read(path))));
        }
        lines
    }
}
