//! Installs seccomp filters, and handles the system calls that a filter passes to the executor.

use nix::errno::Errno;
use nix::libc::{self, sock_filter};
use nix::sys::socket::{AddressFamily, SockaddrLike, SockaddrStorage, getsockname};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

/// Installs a filter without setting `no_new_privs`, which would disable setuid programs and file capabilities.
pub(crate) fn install_filter(filter: &[sock_filter]) -> io::Result<()> {
    install(filter, 0)?;
    Ok(())
}

fn install(filter: &[sock_filter], flags: libc::c_ulong) -> nix::Result<RawFd> {
    let program = libc::sock_fprog {
        len: u16::try_from(filter.len()).map_err(|_| Errno::E2BIG)?,
        filter: filter.as_ptr().cast_mut(),
    };
    // Before Linux 5.16, a filter without this flag also turns on slow speculation mitigations.
    let flags = flags | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    let mode = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: the kernel only reads the program.
    let result = unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) };
    RawFd::try_from(Errno::result(result)?).map_err(|_| Errno::EOVERFLOW)
}

/// Receives the system calls for which a filter returns `SECCOMP_RET_USER_NOTIF`.
#[derive(Debug)]
pub(crate) struct SeccompListener(pub(crate) OwnedFd);

impl SeccompListener {
    /// Installs a filter in this process.
    pub(crate) fn install(filter: &[sock_filter]) -> io::Result<Self> {
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
        // Prevents a signal from restarting a call that was already performed. Requires Linux 5.19.
        let fd = match install(filter, flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV) {
            Err(Errno::EINVAL) => install(filter, flags),
            installed => installed,
        }?;
        // SAFETY: the kernel has just created the descriptor for this process.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd) }))
    }

    /// Receives a call. Blocks unless the descriptor is readable.
    pub(crate) fn receive(&self) -> nix::Result<libc::seccomp_notif> {
        // SAFETY: all zeroes is a valid value of this C structure, and the kernel requires it.
        let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        let request = libc::SECCOMP_IOCTL_NOTIF_RECV;
        // SAFETY: the pointer is to the structure that this request fills.
        Errno::result(unsafe { libc::ioctl(self.0.as_raw_fd(), request, &raw mut call) })?;
        Ok(call)
    }

    /// Whether the caller is still waiting, which proves that its PID has not been reused.
    pub(crate) fn is_pending(&self, id: u64) -> bool {
        let request = libc::SECCOMP_IOCTL_NOTIF_ID_VALID;
        // SAFETY: this request reads one integer.
        unsafe { libc::ioctl(self.0.as_raw_fd(), request, &raw const id) == 0 }
    }

    /// Completes a call with a result. Without one, the kernel runs the call with the caller's own privileges.
    pub(crate) fn respond(&self, id: u64, result: Option<nix::Result<()>>) {
        let (error, flags) = match result {
            Some(Ok(())) => (0, 0),
            Some(Err(errno)) => (-(errno as i32), 0),
            None => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
        };
        let mut response = libc::seccomp_notif_resp {
            id,
            val: 0,
            error,
            flags,
        };
        let request = libc::SECCOMP_IOCTL_NOTIF_SEND;
        // SAFETY: the pointer is to the structure that this request reads. It fails only if the caller is gone.
        unsafe { libc::ioctl(self.0.as_raw_fd(), request, &raw mut response) };
    }
}

impl AsFd for SeccompListener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Binds an IPv4 or IPv6 socket to the bytes of a `sockaddr`. Returns `None` for any other descriptor.
pub(crate) fn bind_raw(socket: &OwnedFd, address: &[u8]) -> Option<nix::Result<()>> {
    let own: SockaddrStorage = getsockname(socket.as_raw_fd()).ok()?;
    if !matches!(own.family()?, AddressFamily::Inet | AddressFamily::Inet6) {
        return None;
    }
    let length = libc::socklen_t::try_from(address.len()).ok()?;
    // SAFETY: the kernel only reads `length` bytes of the address.
    let result = unsafe { libc::bind(socket.as_raw_fd(), address.as_ptr().cast(), length) };
    Some(Errno::result(result).map(drop))
}
