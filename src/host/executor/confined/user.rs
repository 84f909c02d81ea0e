//! Temporary use of another user's credentials.
//!
//! Credentials belong to a thread in Linux. These are the raw system calls: libc's wrappers would change all threads.

use super::resolve::{READ, Root};
use aurora_protocol::order::Identity;
use rustix::process::{self, DumpableBehavior, Gid, Signal, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use std::fs::File;
use std::io;
use std::path::Path;

/// Runs `work` with the effective user and groups of a task, and without capabilities. Affects only the calling
/// thread. `work` must not start threads or processes.
pub fn as_user<T>(user: &Identity, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    if !user.is_switched || user.uid == process::geteuid().as_raw() {
        return work();
    }
    let _saved = switch(user.uid, user.gid, &user.groups)?;
    work()
}

/// Whether a path exists and is visible to the user.
pub(crate) fn exists_for(user: &Identity, path: &Path) -> bool {
    as_user(user, || path.metadata()).is_ok()
}

/// Opens a path beneath a sandbox for reading; the caller checks the file type. Root acts as the sandbox's owner,
/// who may have linked or moved another user's file into it.
pub fn open_as_owner(sandbox: &Path, path: &Path) -> io::Result<File> {
    as_owner(sandbox, |root| Ok(root.open(path, READ)?.into()))
}

/// Runs `work` beneath a sandbox, as its owner.
pub fn as_owner<T>(sandbox: &Path, work: impl FnOnce(Root) -> io::Result<T>) -> io::Result<T> {
    let root = Root::beneath(sandbox)?;
    let owner = rustix::fs::fstat(&root.directory)?;
    let is_foreign = process::geteuid().is_root() && owner.st_uid != 0;
    let _saved = is_foreign
        .then(|| switch(owner.st_uid, owner.st_gid, &[]))
        .transpose()?;
    work(root)
}

fn switch(uid: u32, gid: u32, groups: &[u32]) -> io::Result<SavedCredentials> {
    // The kernel reads this ID as "leave unchanged".
    if uid == u32::MAX || gid == u32::MAX {
        return Err(io::Error::other("invalid user or group ID"));
    }
    let own_groups = process::getgroups()?;
    let groups: Vec<Gid> = groups
        .iter()
        .copied()
        .map(Gid::from_raw_unchecked)
        .collect();
    set_thread_groups(&groups)?;
    let saved = SavedCredentials {
        uid: process::geteuid(),
        gid: process::getegid(),
        groups: own_groups,
        death_signal: process::parent_process_death_signal().unwrap_or(None),
        is_dumpable: process::dumpable_behavior() == Ok(DumpableBehavior::Dumpable),
    };
    set_thread_res_gid(None, Gid::from_raw(gid), None)?;
    // Unlike setfsuid, this drops all effective capabilities. The real ID stays, so the user cannot signal or trace us.
    set_thread_res_uid(None, Uid::from_raw(uid), None)?;
    Ok(saved)
}

/// Restores a thread's credentials when dropped, and the two settings that the kernel resets with them.
struct SavedCredentials {
    uid: Uid,
    gid: Gid,
    groups: Vec<Gid>,
    death_signal: Option<Signal>,
    is_dumpable: bool,
}

impl Drop for SavedCredentials {
    fn drop(&mut self) {
        set_thread_res_uid(None, self.uid, None)
            .and_then(|()| set_thread_res_gid(None, self.gid, None))
            .and_then(|()| set_thread_groups(&self.groups))
            .expect("a thread can always restore its saved IDs");
        if self.death_signal.is_some() {
            process::set_parent_process_death_signal(self.death_signal).unwrap_or_default();
        }
        if self.is_dumpable {
            process::set_dumpable_behavior(DumpableBehavior::Dumpable).unwrap_or_default();
        }
    }
}
