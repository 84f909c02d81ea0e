//! Drops root before any network input is read.

use rustix::process::{Gid, Resource, Uid, geteuid, getrlimit, setrlimit};
use rustix::thread::{set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use std::io;

/// No distribution assigns this UID. As `nobody`, the forwarder could be signaled by tasks of that role.
/// `packaging/bin/end-tasks` identifies the forwarder by it.
pub const UID: u32 = 65_533;
const NOGROUP: u32 = 65_534;

/// Raises the descriptor limit, and switches to an unprivileged user if the caller is root. The process must have
/// only one thread.
///
/// # Errors
///
/// The user cannot be changed, for example in a user namespace that does not map it.
pub fn drop_privileges() -> io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit)?;
    if geteuid().is_root() {
        let (uid, gid) = (Uid::from_raw(UID), Gid::from_raw(NOGROUP));
        set_thread_groups(&[])
            .and_then(|()| set_thread_res_gid(gid, gid, gid))
            .and_then(|()| set_thread_res_uid(uid, uid, uid))
            .map_err(|error| io::Error::other(format!("cannot switch to uid {UID}: {error}")))?;
    }
    Ok(set_no_new_privs(true)?)
}
