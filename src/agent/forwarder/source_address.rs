//! Gives an IPv6-only host an IPv4 address, from which the forwarder connects to tasks for remote clients.

use nix::libc;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::io;
use std::net::{IpAddr, Ipv4Addr};

/// The dummy address of RFC 7600, which no network routes.
const DUMMY: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
/// The same in every network namespace.
const LOOPBACK_INDEX: u32 = 1;

/// Handles the forwarder's report that it has no source address for `backend`. Its clients wait in the meantime.
pub(super) fn provide(backend: IpAddr) {
    if backend.is_ipv6() {
        return log::error!(
            "cannot forward remote clients to {backend}: this host has no other IPv6 address; give each agent on \
             this host a -hostname that resolves to an IPv4 address"
        );
    }
    match add_dummy() {
        Ok(()) => log::info!("added {DUMMY} to lo as the source address for remote clients"),
        Err(error) => log::error!(
            "cannot forward remote clients: this host has no IPv4 address except loopback, and adding one failed: \
             {error}; run 'sudo ip address add {DUMMY}/32 dev lo scope host'"
        ),
    }
}

fn add_dummy() -> io::Result<()> {
    let flags = libc::NLM_F_REQUEST | libc::NLM_F_ACK | libc::NLM_F_CREATE | libc::NLM_F_REPLACE;
    let request = [
        // nlmsghdr: length, type, flags, sequence number and port.
        &32_u32.to_ne_bytes()[..],
        &libc::RTM_NEWADDR.to_ne_bytes(),
        &(flags as u16).to_ne_bytes(),
        &[0; 8],
        // ifaddrmsg: family, prefix length, flags, scope and interface.
        &[libc::AF_INET as u8, 32, 0, libc::RT_SCOPE_HOST],
        &LOOPBACK_INDEX.to_ne_bytes(),
        // rtattr: length, type and value.
        &8_u16.to_ne_bytes(),
        &libc::IFA_LOCAL.to_ne_bytes(),
        &DUMMY.octets(),
    ];
    let (family, kind) = (AddressFamily::NETLINK, SocketType::RAW);
    let socket = rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, None)?;
    rustix::net::send(&socket, &request.concat(), SendFlags::empty())?;
    // The kernel has already queued the reply: a header and a negated error number.
    let mut reply = [0; 20];
    rustix::net::recv(&socket, &mut reply, RecvFlags::DONTWAIT)?;
    let [.., a, b, c, d] = reply;
    match i32::from_ne_bytes([a, b, c, d]) {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(-error)),
    }
}
