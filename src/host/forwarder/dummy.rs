//! Dummy addresses, from which the forwarder connects to a task for remote clients if the network has no other.

use nix::libc;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The dummy address of RFC 7600, which no network routes.
pub const V4: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 0, 8));
/// An address in the dummy prefix of RFC 9780.
pub const V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x100, 0, 0, 1, 0, 0, 0, 8));
/// The same in every network namespace.
const LOOPBACK_INDEX: u32 = 1;

/// The dummy address in the family of `ip`.
pub fn like(ip: IpAddr) -> IpAddr {
    if ip.is_ipv4() { V4 } else { V6 }
}

/// Encodes an attribute of a netlink message.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = 4 + value.len() as u16;
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Adds an address to the interface `lo` of this thread's network.
///
/// # Errors
///
/// The caller lacks `CAP_NET_ADMIN`, or the address family is disabled.
pub fn add(ip: IpAddr) -> io::Result<()> {
    let (family, attributes) = match ip {
        IpAddr::V4(ip) => (
            [libc::AF_INET as u8, 32],
            attribute(libc::IFA_LOCAL, &ip.octets()),
        ),
        IpAddr::V6(ip) => {
            // Valid forever but never preferred, so that other programs do not get it as their source.
            let lifetimes = [0, u32::MAX, 0, 0].map(u32::to_ne_bytes).concat();
            let lifetimes = attribute(libc::IFA_CACHEINFO, &lifetimes);
            let address = attribute(libc::IFA_LOCAL, &ip.octets());
            ([libc::AF_INET6 as u8, 128], [address, lifetimes].concat())
        }
    };
    let flags = libc::NLM_F_REQUEST | libc::NLM_F_ACK | libc::NLM_F_CREATE | libc::NLM_F_REPLACE;
    let request = [
        // nlmsghdr: length, type, flags, sequence number and port.
        &(24 + attributes.len() as u32).to_ne_bytes()[..],
        &libc::RTM_NEWADDR.to_ne_bytes(),
        &(flags as u16).to_ne_bytes(),
        &[0; 8],
        // ifaddrmsg: family, prefix length, flags, scope and interface.
        &family,
        &[libc::IFA_F_NODAD as u8, libc::RT_SCOPE_HOST],
        &LOOPBACK_INDEX.to_ne_bytes(),
        &attributes,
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
