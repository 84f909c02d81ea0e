//! Identifies the user at the other end of a loopback connection.
//!
//! A browser sends its cookie to every port of 127.0.0.1, including ports owned by other local users. This check makes
//! a leaked cookie or token useless to them.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::process::Command;

/// The kernel's table is not a snapshot, so a read can miss a socket.
const ATTEMPTS: usize = 3;

/// Returns whether the connection from `peer` to `port` belongs to this user or root. This function blocks.
pub(super) fn is_trusted(peer: Option<SocketAddr>, port: u16) -> bool {
    let Some(SocketAddr::V4(peer)) = peer else {
        return false;
    };
    let server = SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
    if cfg!(target_os = "macos") {
        return is_own("/usr/sbin/lsof", peer, server);
    }
    let find = |local, remote| {
        let mut tables = ["/proc/net/tcp", "/proc/net/tcp6"]
            .iter()
            .cycle()
            .take(2 * ATTEMPTS);
        tables.find_map(|it| owner(&fs::read_to_string(it).ok()?, local, remote))
    };
    match find(peer, server) {
        Some(uid) => uid == 0 || uid == nix::unistd::geteuid().as_raw(),
        // Where even the listener is not listed, as on WSL 1, the token is the only protection.
        None => find(server, SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0)).is_none(),
    }
}

/// Asks `lsof` whether a process of this user has the connection open.
fn is_own(lsof: &str, peer: SocketAddrV4, server: SocketAddrV4) -> bool {
    let mut command = Command::new(lsof);
    // With -b, it does not wait for unreachable network file systems.
    command.args(["-b", "-w", "-n", "-P", "-Fn", "-a"]);
    command.arg(format!("-u{}", nix::unistd::geteuid()));
    command.arg(format!("-iTCP:{}", peer.port()));
    let expected = format!("n{peer}->{server}");
    command.output().is_ok_and(|it| {
        String::from_utf8_lossy(&it.stdout)
            .lines()
            .any(|line| line == expected)
    })
}

/// Finds the uid of a socket in a table in the format of `/proc/net/tcp`.
fn owner(table: &str, local: SocketAddrV4, remote: SocketAddrV4) -> Option<u32> {
    let [local, remote] = [local, remote].map(|it| {
        format!(
            "{:08X}:{:04X}",
            u32::from_ne_bytes(it.ip().octets()),
            it.port()
        )
    });
    table.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, from, to, _, _, _, _, uid, _, inode, ..] = fields[..] else {
            return None;
        };
        // A closed socket has no inode, and is listed as root's.
        let is_match = from.ends_with(&local) && to.ends_with(&remote) && inode != "0";
        is_match.then(|| uid.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn lsof_finds_only_the_connecting_end() {
        if aurora_testkit::require_program("lsof").is_none() {
            return;
        }
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        // Until it is accepted, no process has the other end.
        let [peer, server] = [client.local_addr().unwrap(), address]
            .map(|it| SocketAddrV4::new(Ipv4Addr::LOCALHOST, it.port()));
        // On Linux, `lsof` reads the same kernel table, and so can miss a socket too.
        assert!((0..ATTEMPTS).any(|_| is_own("lsof", peer, server)));
        assert!(!is_own("lsof", server, peer));
        assert!(!is_own("/missing", peer, server));
    }

    #[test]
    fn closed_socket_has_no_owner() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        let (_served, peer) = listener.accept().unwrap();
        assert!(is_trusted(Some(peer), address.port()));
        drop(client);
        assert!(!is_trusted(Some(peer), address.port()));
    }
}
