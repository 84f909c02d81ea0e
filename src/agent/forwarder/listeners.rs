//! Binds the exposed ports, so that the forwarder needs no privileges.

use aurora_protocol::routes::{BlockedPort, RouteTable};
use nix::errno::Errno;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

/// The listening sockets of each port.
#[derive(Debug, Default)]
pub(super) struct Listeners(BTreeMap<u16, Vec<(SocketAddr, TcpListener)>>);

impl Listeners {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(SocketAddr, TcpListener)> {
        self.0.values().flatten()
    }

    /// Whether the port is bound on all addresses.
    pub(super) fn is_public(&self, port: u16) -> bool {
        let mut sockets = self.0.get(&port).into_iter().flatten();
        sockets.any(|(address, _)| address.ip().is_unspecified())
    }

    /// Adds the sockets of a running forwarder, for ports that have none.
    pub(super) fn adopt(&mut self, sockets: Vec<TcpListener>) {
        let mut adopted = Self::default().0;
        for socket in sockets {
            if let Ok(address) = socket.local_addr() {
                adopted
                    .entry(address.port())
                    .or_default()
                    .push((address, socket));
            }
        }
        adopted.append(&mut self.0);
        self.0 = adopted;
    }

    /// Binds and closes sockets to match the table. Returns the ports that could not be bound.
    pub(super) fn update(&mut self, table: &RouteTable) -> Vec<BlockedPort> {
        let (mut previous, mut blocked) = (std::mem::take(&mut self.0), Vec::new());
        for exposed in table.routes.iter().map(|route| &route.exposed) {
            let (port, is_public) = (exposed.port, exposed.is_public);
            let mut sockets = previous.remove(&port).unwrap_or_default();
            if sockets.first().map(|(it, _)| it.ip().is_unspecified()) != Some(is_public) {
                match bind(port, is_public, &sockets) {
                    Ok(bound) => sockets = bound,
                    Err(reason) => {
                        blocked.push(BlockedPort {
                            port,
                            reason,
                            is_open: false,
                        });
                        // Loopback may keep serving; a port that is no longer public must close.
                        sockets.retain(|_| is_public);
                    }
                }
            }
            if !sockets.is_empty() {
                self.0.insert(port, sockets);
            }
        }
        blocked
    }
}

/// Binds both address families or neither, so that `localhost` cannot reach two different programs.
fn bind(
    port: u16,
    is_public: bool,
    replaced: &[(SocketAddr, TcpListener)],
) -> Result<Vec<(SocketAddr, TcpListener)>, String> {
    let ips: [IpAddr; 2] = if is_public {
        [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]
    } else {
        [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
    };
    let replaced: Vec<_> = replaced.iter().map(|(_, socket)| socket).collect();
    let mut sockets = Vec::new();
    for address in ips.map(|ip| SocketAddr::new(ip, port)) {
        match aurora_forwarder::listen(address, &replaced) {
            Ok(socket) => sockets.push((address, socket)),
            Err(error) if address.is_ipv6() && is_unsupported(&error) => {}
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                return Err(format!("another program is listening on {address}"));
            }
            Err(error) => return Err(format!("cannot listen on {address}: {error}")),
        }
    }
    Ok(sockets)
}

fn is_unsupported(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(Errno::EAFNOSUPPORT | Errno::EADDRNOTAVAIL))
}
