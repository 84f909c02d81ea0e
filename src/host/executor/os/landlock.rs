//! Hides the host's abstract Unix sockets, which belong to its network and not to its file system.

use nix::errno::Errno;
use nix::libc;
use std::io;

/// `LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET`.
const SCOPE: u64 = 1;

/// Limits this process and its descendants to their own abstract sockets. Does nothing before Linux 6.12, or without
/// Landlock.
pub(crate) fn scope_abstract_sockets() -> io::Result<()> {
    // The fields of `struct landlock_ruleset_attr`: handled_access_fs, handled_access_net, scoped.
    let attributes = [0, 0, SCOPE];
    // SAFETY: the kernel only reads `attributes`, whose size is passed.
    let ruleset = unsafe {
        libc::syscall(
            libc::SYS_landlock_create_ruleset,
            attributes.as_ptr(),
            size_of_val(&attributes),
            0,
        )
    };
    let ruleset = match Errno::result(ruleset) {
        Err(Errno::ENOSYS | Errno::EOPNOTSUPP | Errno::E2BIG | Errno::EPERM) => return Ok(()),
        created => i32::try_from(created?).map_err(io::Error::other)?,
    };
    // SAFETY: the call takes only integers.
    let restricted =
        Errno::result(unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset, 0) });
    nix::unistd::close(ruleset)?;
    Ok(restricted.map(drop)?)
}
