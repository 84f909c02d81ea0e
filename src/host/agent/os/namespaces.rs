//! Creates namespaces.

use nix::errno::Errno;
use nix::libc;
use std::io;

/// Moves this process into new namespaces. `flags` are `CLONE_NEW*` flags.
pub(crate) fn unshare(flags: libc::c_int) -> io::Result<()> {
    // SAFETY: the call takes an integer, and new namespaces leave memory and descriptors unchanged.
    Errno::result(unsafe { libc::unshare(flags) })?;
    Ok(())
}
