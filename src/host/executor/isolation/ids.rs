//! The mapping between the users of an image and IDs of the host.

use crate::os::create_user_namespace;
use crate::paths;
use aurora_protocol::order::Identity;
use nix::sys::prctl::set_dumpable;
use nix::unistd::{Gid, Uid, setfsgid, setfsuid, setgroups, setresgid, setresuid};
use rustix::thread::{self, LinkNameSpaceType, move_into_link_name_space};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::ops::RangeInclusive;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::path::Path;

/// The range of host user and group IDs that IDs 0 to 65535 in a role's images map to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    /// The ID of the image's root.
    pub first: u32,
}

impl IdRange {
    /// The number of IDs in a range.
    pub const SIZE: u32 = 1 << 16;

    pub fn ids(self) -> RangeInclusive<u32> {
        self.first..=self.first.saturating_add(Self::SIZE - 1)
    }

    /// Creates a user namespace with this range.
    pub(crate) fn create_namespace(self) -> io::Result<File> {
        let map = format!("0 {} {}", self.first, Self::SIZE);
        create_user_namespace(&map, &map).map_err(|error| {
            io::Error::other(format!(
                "cannot create a user namespace with the IDs from {}: {error}. The sysctl \
                 user.max_user_namespaces must allow one, and the agent must not run in a user namespace itself",
                self.first
            ))
        })
    }

    /// Translates a user of the image to host IDs.
    pub(crate) fn to_host(self, user: &Identity) -> io::Result<Identity> {
        let translated = translate(user, |id| (id < Self::SIZE).then(|| self.first + id));
        translated.ok_or_else(|| {
            io::Error::other(format!(
                "user '{}' has a user or group ID above 65535; choose another user",
                user.user
            ))
        })
    }

    /// Runs `work` as the host's root, except that new files belong to the image's root.
    pub(crate) fn create_as_root<T>(self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let capabilities = thread::capabilities(None)?;
        let gid = setfsgid(Gid::from_raw(self.first));
        let uid = setfsuid(Uid::from_raw(self.first));
        // The change has cleared the capabilities for file access.
        let raised = thread::set_capabilities(None, capabilities);
        let result = raised.map_err(io::Error::from).and_then(|()| work());
        setfsuid(uid);
        setfsgid(gid);
        result
    }
}

fn translate(user: &Identity, map: impl Fn(u32) -> Option<u32>) -> Option<Identity> {
    let groups = user.groups.iter().map(|id| map(*id));
    Some(Identity {
        uid: map(user.uid)?,
        gid: map(user.gid)?,
        groups: groups.collect::<Option<_>>()?,
        is_switched: true,
        ..user.clone()
    })
}

/// An ID map that exchanges two IDs and keeps all others.
fn exchange_map(one: u32, other: u32) -> String {
    let (low, high) = (one.min(other), one.max(other));
    let extents = [
        (0, 0, low),
        (low, high, 1),
        (low + 1, low + 1, (high - low).saturating_sub(1)),
        (high, low, u32::from(low != high)),
        (high + 1, high + 1, u32::MAX - high - 1),
    ];
    let used = extents.into_iter().filter(|(_, _, count)| *count > 0);
    used.map(|(inside, outside, count)| format!("{inside} {outside} {count}\n"))
        .collect()
}

/// A user namespace whose root is the role, and which has the users of its images too. A repository therefore gets
/// owners that mean the same on every host: 0 for the role, 65536 for an image's root, and otherwise the image's ID.
#[derive(Debug)]
pub(super) struct BackupNamespace(File);

impl BackupNamespace {
    pub(super) fn create(ids: IdRange, role: &Identity) -> io::Result<Self> {
        let (first, size) = (ids.first, IdRange::SIZE);
        let map = |own| format!("0 {own} 1\n1 {} {}\n{size} {first} 1", first + 1, size - 1);
        create_user_namespace(&map(role.uid), &map(role.gid)).map(Self)
    }

    /// Makes this process the namespace's root, and returns that user.
    pub(super) fn enter(&self, role: &Identity) -> io::Result<Identity> {
        // ORDER: set the role's groups before entering the user namespace, which does not map their IDs.
        setgroups(&Vec::from_iter(
            role.groups.iter().copied().map(Gid::from_raw),
        ))?;
        set_dumpable(false)?;
        move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::User))?;
        let (uid, gid) = (Uid::from_raw(0), Gid::from_raw(0));
        setresgid(gid, gid, gid)?;
        setresuid(uid, uid, uid)?;
        Ok(Identity::default())
    }
}

/// The user namespace of an image that runs as built.
#[derive(Debug)]
pub(crate) struct UserNamespace {
    pub(crate) file: File,
    pub(crate) ids: IdRange,
    /// The image's user, with host IDs.
    pub(crate) user: Identity,
}

/// Lets `task exec` and `task cp` join the namespace.
#[derive(Serialize, Deserialize)]
struct NamespaceRecord {
    /// The executor's descriptor of the namespace.
    fd: RawFd,
    user: String,
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
    home: String,
}

impl UserNamespace {
    /// Creates the namespace for mounts in which the files of `role` belong to the image's user, and vice versa.
    pub(crate) fn exchange_with(&self, role: &Identity) -> io::Result<File> {
        let uids = exchange_map(role.uid, self.user.uid);
        create_user_namespace(&uids, &exchange_map(role.gid, self.user.gid))
    }

    /// Records the namespace in the task directory, which must be the working directory.
    pub(crate) fn save(&self) -> io::Result<()> {
        let record = NamespaceRecord {
            fd: self.file.as_raw_fd(),
            user: self.user.user.clone(),
            uid: self.user.uid,
            gid: self.user.gid,
            groups: self.user.groups.clone(),
            home: self.user.home.clone(),
        };
        fs::write(paths::USER_NAMESPACE, serde_json::to_vec(&record)?)
    }

    /// Opens the namespace that an executor has recorded.
    pub(super) fn open(directory: &Path, executor: &str, ids: IdRange) -> io::Result<Self> {
        let record = fs::read(directory.join(paths::USER_NAMESPACE))?;
        let record: NamespaceRecord = serde_json::from_slice(&record)?;
        Ok(Self {
            file: File::open(format!("/proc/{executor}/fd/{}", record.fd))?,
            ids,
            user: Identity {
                user: record.user,
                uid: record.uid,
                gid: record.gid,
                groups: record.groups,
                home: record.home,
                is_switched: true,
            },
        })
    }

    /// Moves this process into the namespace. Returns `user` with its IDs inside the namespace.
    pub(super) fn enter(&self, user: &Identity) -> io::Result<Identity> {
        // Until it calls exec, this process holds the executor's memory and file descriptors.
        set_dumpable(false)?;
        move_into_link_name_space(self.file.as_fd(), Some(LinkNameSpaceType::User))?;
        let inside = translate(user, |id| id.checked_sub(self.ids.first));
        inside.ok_or_else(|| io::ErrorKind::InvalidInput.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exchange_map_covers_every_id_once() {
        for (one, other, expected) in [
            (9, 5, "0 0 5\n5 9 1\n6 6 3\n9 5 1\n10 10 4294967285\n"),
            (0, 1, "0 1 1\n1 0 1\n2 2 4294967293\n"),
            (3, 3, "0 0 3\n3 3 1\n4 4 4294967291\n"),
        ] {
            assert_eq!(exchange_map(one, other), expected);
        }
    }

    #[test]
    fn user_outside_the_range_is_rejected() {
        let ids = IdRange { first: 1 << 20 };
        let user = |uid, group| Identity {
            uid,
            groups: vec![group],
            ..Identity::default()
        };
        let mapped = ids.to_host(&user(65_535, 1)).unwrap();
        assert_eq!(mapped.uid, *ids.ids().end());
        assert_eq!(mapped.groups, [ids.first + 1]);
        assert!(ids.to_host(&user(65_536, 0)).is_err());
        assert!(ids.to_host(&user(0, 65_536)).is_err());
    }
}
