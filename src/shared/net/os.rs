//! Identifies the user at the other end of a Unix socket.
#![cfg_attr(
    target_os = "linux",
    expect(unsafe_code, reason = "SO_PEERGROUPS has no safe wrapper")
)]

use std::io;
use std::os::unix::net::UnixStream;

/// A supplementary group of every isolated task, which the task cannot drop.
pub const ISOLATED_GID: u32 = 65_531;

/// Returns `None` for an isolated task, which does not act for its user.
#[cfg(target_os = "linux")]
pub(crate) fn peer_user(stream: &UnixStream) -> io::Result<Option<u32>> {
    use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
    let uid = getsockopt(stream, PeerCredentials)?.uid();
    Ok((!peer_groups(stream)?.contains(&ISOLATED_GID)).then_some(uid))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn peer_user(stream: &UnixStream) -> io::Result<Option<u32>> {
    Ok(Some(nix::unistd::getpeereid(stream)?.0.as_raw()))
}

#[cfg(target_os = "linux")]
fn peer_groups(stream: &UnixStream) -> io::Result<Vec<u32>> {
    use nix::errno::Errno;
    use nix::libc::{SO_PEERGROUPS, SOL_SOCKET, getsockopt};
    let (fd, mut bytes) = (std::os::fd::AsRawFd::as_raw_fd(stream), 0);
    loop {
        let mut groups = vec![0_u32; bytes as usize / size_of::<u32>()];
        // SAFETY: the kernel writes at most `bytes`, the size of the vector. If that is too small, it updates `bytes`.
        let result = unsafe {
            getsockopt(
                fd,
                SOL_SOCKET,
                SO_PEERGROUPS,
                groups.as_mut_ptr().cast(),
                &raw mut bytes,
            )
        };
        match Errno::result(result) {
            Err(Errno::ERANGE) => {}
            // A kernel without SO_PEERGROUPS cannot isolate tasks either, so the peer is not an isolated task.
            Ok(_) | Err(Errno::ENOPROTOOPT) => return Ok(groups),
            Err(error) => return Err(error.into()),
        }
    }
}
