//! Open TCP connections and listening sockets in this network namespace.
//!
//! sock_diag(7) filters in the kernel. `/proc/net` is only the fallback for kernels without it: it formats every
//! TIME_WAIT socket of a busy host, which takes seconds under a task's CPU limit. Even on an idle host, a read walks
//! the whole table of connections, which takes milliseconds.

use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr};

/// ESTABLISHED, SYN_RECV and CLOSE_WAIT. In CLOSE_WAIT, a client that has finished sending may await its response.
const OPEN_STATES: [u8; 3] = [1, 3, 8];
const LISTEN_STATE: u8 = 10;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// The sizes of `nlmsghdr`, and of that with `inet_diag_req_v2`.
const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: u32 = 72;
/// The kernel sends no larger batch of messages.
const BATCH_BYTES: usize = 32_768;

/// Whether a connection to one of these local ports is open. Returns true if that cannot be determined.
pub(crate) fn has_connections(ports: &[u16]) -> bool {
    let found = |port: &u16| query_kernel(*port).or_else(|| search_proc(*port));
    ports.iter().any(|port| found(port).unwrap_or(true))
}

fn query_kernel(port: u16) -> Option<bool> {
    Some(
        has_connection_in_family(libc::AF_INET, port)?
            || has_connection_in_family(libc::AF_INET6, port)?,
    )
}

/// Requests the sockets in these states, and returns the netlink socket from which to read the response. Port 0 selects
/// all ports.
fn request_socket_dump(family: i32, states: &[u8], port: u16) -> Option<File> {
    let mut request = Vec::from(REQUEST_BYTES.to_ne_bytes());
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend(((libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16).to_ne_bytes());
    request.resize(HEADER_BYTES, 0);
    request.extend([family as u8, libc::IPPROTO_TCP as u8, 0, 0]);
    let states: u32 = states.iter().map(|state| 1 << state).sum();
    request.extend(states.to_ne_bytes());
    request.extend(port.to_be_bytes());
    request.resize(REQUEST_BYTES as usize, 0);

    // The kernel queues its response during the write.
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let protocol = SockProtocol::NetlinkSockDiag;
    let mut socket =
        File::from(socket(AddressFamily::Netlink, SockType::Raw, flags, protocol).ok()?);
    socket.write_all(&request).ok()?;
    Some(socket)
}

fn has_connection_in_family(family: i32, port: u16) -> Option<bool> {
    let mut socket = request_socket_dump(family, &OPEN_STATES, port)?;
    // Only the first message matters: a socket, or the end of the list with an error number.
    let mut response = [0; HEADER_BYTES + 4];
    socket.read_exact(&mut response).ok()?;
    let kind = u16::from_ne_bytes([response[4], response[5]]);
    let is_empty = i32::from(kind) == libc::NLMSG_DONE && response[HEADER_BYTES..] == [0; 4];
    (is_empty || kind == SOCK_DIAG_BY_FAMILY).then_some(!is_empty)
}

fn search_proc(port: u16) -> Option<bool> {
    let suffix = format!(":{port:04X}");
    let is_open = |line: String| {
        let mut fields = line.split_ascii_whitespace();
        let state = |hex| u8::from_str_radix(hex, 16).is_ok_and(|it| OPEN_STATES.contains(&it));
        fields.nth(1).is_some_and(|local| local.ends_with(&suffix))
            && fields.nth(1).is_some_and(state)
    };
    let search = |path| {
        let lines = BufReader::new(File::open(path).ok()?).lines();
        Some(lines.map_while(Result::ok).any(is_open))
    };
    // The second file is missing without IPv6.
    Some(search("/proc/net/tcp")? || search("/proc/net/tcp6").unwrap_or(false))
}

/// A TCP socket in the state LISTEN.
#[derive(Debug, PartialEq, Eq)]
pub struct ListeningSocket {
    pub address: SocketAddr,
    pub uid: u32,
    pub inode: u64,
}

/// Returns all listening sockets.
pub fn listening_sockets() -> impl Iterator<Item = ListeningSocket> {
    let families = [
        (libc::AF_INET, "/proc/net/tcp"),
        (libc::AF_INET6, "/proc/net/tcp6"),
    ];
    families
        .into_iter()
        .flat_map(|(family, path)| query_listening(family).unwrap_or_else(|| read_listening(path)))
}

fn query_listening(family: i32) -> Option<Vec<ListeningSocket>> {
    let mut socket = request_socket_dump(family, &[LISTEN_STATE], 0)?;
    let mut found = Vec::new();
    let mut batch = vec![0; BATCH_BYTES];
    loop {
        let size = socket.read(&mut batch).ok().filter(|it| *it > 0)?;
        let mut rest = &batch[..size];
        while !rest.is_empty() {
            let length = u32::from_ne_bytes(field(rest, 0)?) as usize;
            let body = rest.get(HEADER_BYTES..length)?;
            match u16::from_ne_bytes(field(rest, 4)?) {
                SOCK_DIAG_BY_FAMILY => found.push(decode_listening(family, body)?),
                kind if i32::from(kind) == libc::NLMSG_DONE && field(body, 0)? == [0; 4] => {
                    return Some(found);
                }
                _ => return None,
            }
            rest = rest.get(length.next_multiple_of(4)..)?;
        }
    }
}

/// Decodes an `inet_diag_msg`.
fn decode_listening(family: i32, message: &[u8]) -> Option<ListeningSocket> {
    let ip = if family == libc::AF_INET {
        IpAddr::from(field::<4>(message, 8)?)
    } else {
        IpAddr::from(field::<16>(message, 8)?)
    };
    Some(ListeningSocket {
        address: SocketAddr::new(ip.to_canonical(), u16::from_be_bytes(field(message, 4)?)),
        uid: u32::from_ne_bytes(field(message, 64)?),
        inode: u32::from_ne_bytes(field(message, 68)?).into(),
    })
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// The kernel lists listening sockets first, so most of a busy host's file is never read.
fn read_listening(path: &str) -> Vec<ListeningSocket> {
    let Ok(file) = File::open(path) else {
        return Vec::new();
    };
    let lines = BufReader::new(file).lines().skip(1);
    lines
        .map_while(|line| parse_listening(&line.ok()?))
        .collect()
}

fn parse_listening(line: &str) -> Option<ListeningSocket> {
    const LISTEN: &str = "0A";
    let fields = Vec::from_iter(line.split_ascii_whitespace());
    let [_, local, _, LISTEN, _, _, _, uid, _, inode, ..] = fields[..] else {
        return None;
    };
    let (hex, port) = local.split_once(':')?;
    // The address is printed as 32-bit words in the host's byte order.
    let mut bytes = Vec::new();
    for at in (0..hex.len()).step_by(8) {
        let word = u32::from_str_radix(hex.get(at..at + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(ListeningSocket {
        address: SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?),
        uid: uid.parse().ok()?,
        inode: inode.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::skip;
    use std::net::{TcpListener, TcpStream};

    fn counts_until_the_server_closes(is_open: fn(u16) -> Option<bool>) {
        // The second listener gets IPv4 connections on an IPv6 socket.
        let listeners = ["127.0.0.1:0", "[::ffff:127.0.0.1]:0"].map(TcpListener::bind);
        for listener in listeners.into_iter().flatten() {
            let port = listener.local_addr().unwrap().port();
            assert_eq!(is_open(port), Some(false));
            let client = TcpStream::connect(("127.0.0.1", port)).unwrap();
            let (server, _) = listener.accept().unwrap();
            assert_eq!(is_open(port), Some(true));
            drop(client);
            assert_eq!(is_open(port), Some(true));
            drop(server);
            assert_eq!(is_open(port), Some(false));
        }
    }

    #[test]
    fn sock_diag_finds_open_connections() {
        if query_kernel(1).is_none() {
            return skip("the kernel has no sock_diag for TCP");
        }
        counts_until_the_server_closes(query_kernel);
    }

    #[test]
    fn sock_diag_and_proc_find_the_same_listeners() {
        for (family, path, addresses) in [
            (libc::AF_INET, "/proc/net/tcp", ["127.0.0.2:0", "0.0.0.0:0"]),
            (
                libc::AF_INET6,
                "/proc/net/tcp6",
                ["[::1]:0", "[::ffff:127.0.0.2]:0"],
            ),
        ] {
            // More than one batch of messages.
            let all = addresses.into_iter().cycle().take(400);
            let listeners = Vec::from_iter(all.flat_map(TcpListener::bind));
            let Some(from_kernel) = query_listening(family) else {
                assert_eq!(has_connection_in_family(family, 1), None);
                return skip("the kernel has no sock_diag for TCP");
            };
            let from_proc = read_listening(path);
            for listener in &listeners {
                let mut address = listener.local_addr().unwrap();
                address.set_ip(address.ip().to_canonical());
                let inode = rustix::fs::fstat(listener).unwrap().st_ino;
                let uid = rustix::process::geteuid().as_raw();
                let expected = ListeningSocket {
                    address,
                    uid,
                    inode,
                };
                assert!(from_kernel.contains(&expected), "{expected:?}");
                assert!(from_proc.contains(&expected), "{expected:?}");
            }
        }
    }

    #[test]
    fn proc_finds_open_connections() {
        counts_until_the_server_closes(search_proc);
    }
}
