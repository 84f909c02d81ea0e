//! Opens connections to backends: selects the network, the source address and the keys.

use crate::control::Backend;
use crate::dummy;
use crate::networks::Networks;
use crate::socket::{Socket, tcp_socket};
use crate::source::{self, Origin, Sources};
use crate::trust::Trust;
use aurora_base::clock::Instant;
use aurora_model::TaskId;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

/// What the forwarder needs to reach its backends.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    pub(crate) sources: Sources,
    pub(crate) networks: Networks,
    /// The ready tasks of this host, by task and exposed port.
    pub(crate) targets: BTreeMap<(TaskId, u16), Backend>,
    pub(crate) trust: Trust,
}

impl Dialer {
    /// Returns the source address for a client: `None` if there is none, and `Some(None)` for the kernel's choice.
    pub(crate) fn source(
        &mut self,
        backend: &Backend,
        origin: Origin,
        now: Instant,
    ) -> Option<Option<IpAddr>> {
        let ip = backend.address.0.ip();
        match origin {
            _ if backend.is_private => Some(Some(dummy::like(ip))),
            Origin::Remote(local) if source::is_loopback(ip) && backend.link_port.is_none() => {
                self.sources.pick(local, backend.address, now).map(Some)
            }
            Origin::Local | Origin::Remote(_) => Some(None),
        }
    }

    /// Starts connecting to the backend, or to the link port of its host.
    pub(crate) fn connect(
        &mut self,
        backend: &Backend,
        origin: Origin,
        now: Instant,
    ) -> io::Result<Socket> {
        let source = self
            .source(backend, origin, now)
            .ok_or(io::ErrorKind::AddrNotAvailable)?;
        let mut address = backend.address.0;
        address.set_port(backend.link_port.unwrap_or(address.port()));
        let socket = match backend.task.as_ref().filter(|_| backend.is_private) {
            Some(task) => self.networks.socket(task, address.is_ipv6())?,
            None => tcp_socket(address.is_ipv6())?,
        };
        let socket = Socket::connect(socket, address, source)?;
        if origin != Origin::Local && backend.link_port.is_none() {
            socket.reject_loopback_source()?;
        }
        Ok(socket)
    }
}
