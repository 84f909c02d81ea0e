//! Keeps other users from taking the scheduler's ports while systemd restarts it.
//!
//! systemd's file descriptor store holds a placeholder for each port: a socket that is bound but never listens. If it
//! held the listener, connections to a dead scheduler would hang in the backlog instead of failing over. `SO_REUSEPORT`
//! lets only the same user bind next to the placeholder. systemd closes it when the service is stopped.

use super::notify::Notifier;
use nix::sys::socket::sockopt::{ReuseAddr, ReusePort};
use nix::sys::socket::{self, AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

/// The first descriptor that systemd passes.
const FIRST_FD: i32 = 3;

/// The names of the placeholders that systemd held when this process started.
fn stored_names() -> Vec<String> {
    let is_ours = std::env::var("LISTEN_PID") == Ok(std::process::id().to_string());
    let names = std::env::var("LISTEN_FDNAMES").ok().filter(|_| is_ours);
    let names = names.iter().flat_map(|it| it.split_terminator(':'));
    names.map(str::to_owned).collect()
}

/// Closes the inherited copies of the placeholders, so that systemd can release a port. Call it once, at startup.
pub(super) fn close_inherited() {
    for (fd, _) in (FIRST_FD..).zip(stored_names()) {
        nix::unistd::close(fd).unwrap_or_default();
    }
}

/// Listens on `address`. Under systemd, also holds it, and releases the previous address of `flag`.
pub(super) fn listen(flag: &str, address: SocketAddr) -> io::Result<TcpListener> {
    let (notifier, stored) = (Notifier::from_env(), stored_names());
    let port = format!("-{}", address.port());
    // systemd does not allow colons, as in IPv6 addresses, in the name of a stored descriptor.
    let name = format!("{flag}-{}{port}", address.ip()).replace(':', "_");
    let release = |name: &String| notifier.remove_fd(name);
    let same_port = || stored.iter().filter(|it| it.ends_with(&port));
    let listener = if same_port().next().is_some() {
        // Only sockets of one user can share a port. After a change of `User=`, release the stored placeholder, or it
        // would block every further start.
        let shared = bind_shared(address).inspect_err(|error| {
            if error.kind() == io::ErrorKind::AddrInUse {
                same_port().for_each(release);
            }
        })?;
        socket::listen(&shared, Backlog::MAXALLOWABLE)?;
        shared.into()
    } else {
        TcpListener::bind(address)?
    };
    if notifier.is_enabled() && address.port() != 0 && !stored.contains(&name) {
        let held = placeholder(&listener).and_then(|it| notifier.store_fd(&name, it.as_fd()));
        if let Err(error) = held {
            log::warn!("cannot hold {address} across restarts: {error}");
        }
    }
    let is_outdated = |it: &&String| it.starts_with(flag) && **it != name;
    stored.iter().filter(is_outdated).for_each(release);
    Ok(listener)
}

fn placeholder(listener: &TcpListener) -> io::Result<OwnedFd> {
    socket::setsockopt(listener, ReusePort, &true)?;
    let placeholder = bind_shared(listener.local_addr()?)?;
    // If `SO_REUSEADDR` stayed on, any user could bind the port while nothing listens on it.
    socket::setsockopt(&placeholder, ReuseAddr, &false)?;
    Ok(placeholder)
}

fn bind_shared(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::Inet,
        SocketAddr::V6(_) => AddressFamily::Inet6,
    };
    let shared = socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    socket::setsockopt(&shared, ReuseAddr, &true)?;
    socket::setsockopt(&shared, ReusePort, &true)?;
    socket::bind(shared.as_raw_fd(), &SockaddrStorage::from(address))?;
    Ok(shared)
}
