//! Finds the sockets that other programs have on the targets of tasks.
//!
//! A job chooses its targets, and need not bind them. A firewall rule that matched only the port would let it cut off
//! any service of the host, even one that starts later. The kernel does not announce new sockets, so they are polled.

use crate::host::ExposedTask;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_executor::os::proc;
use aurora_net::rt;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr};

/// The state of a listener in `/proc/net/tcp`.
const TCP_LISTEN: &str = "0A";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Protocol {
    Tcp,
    Udp,
}

impl Protocol {
    /// Its name in `/proc/net` and in nftables.
    fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// Where a socket receives traffic. An unspecified address stands for all addresses of its family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Endpoint {
    pub(super) protocol: Protocol,
    pub(super) ip: IpAddr,
    pub(super) port: u16,
}

impl Endpoint {
    /// The nftables expression that matches its traffic.
    pub(super) fn to_match(self) -> String {
        let destination = match self.ip {
            IpAddr::V4(ip) if ip.is_unspecified() => "meta nfproto ipv4".to_owned(),
            IpAddr::V6(ip) if ip.is_unspecified() => "meta nfproto ipv6".to_owned(),
            IpAddr::V4(ip) => format!("ip daddr {ip}"),
            IpAddr::V6(ip) => format!("ip6 daddr {ip}"),
        };
        format!("{destination} {} dport {}", self.protocol.name(), self.port)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Socket {
    endpoint: Endpoint,
    uid: u32,
    inode: u64,
}

/// The tasks that have one target.
#[derive(Clone, Debug, Default)]
pub(super) struct Owner {
    pub(super) uids: BTreeSet<u32>,
    /// The roots of their process trees, each with its start time.
    pub(super) processes: BTreeSet<(i32, u64)>,
}

impl From<&ExposedTask> for Owner {
    fn from(task: &ExposedTask) -> Self {
        Self {
            uids: [task.uid].into(),
            processes: task.processes.clone(),
        }
    }
}

impl Owner {
    fn holds(&self, socket: &Socket) -> bool {
        // A task's UID proves ownership, unless it is root, which also runs the host's services. Other sockets need a
        // search of the task's processes, because a container has users of its own.
        socket.uid != 0 && self.uids.contains(&socket.uid) || self.has_socket(socket.inode)
    }

    /// Whether one of their processes has this socket. Blocks.
    pub(super) fn has_socket(&self, inode: u64) -> bool {
        let mut processes = Vec::new();
        for (pid, start_ticks) in &self.processes {
            if let Some(root) = proc::stat(*pid).filter(|it| it.start_ticks == *start_ticks) {
                processes.push(root);
                processes.extend(proc::descendants_of(*pid).unwrap_or_default());
            }
        }
        let mut sockets = processes.iter().flat_map(|it| proc::sockets_of(it.pid));
        sockets.any(|(_, found)| found == inode)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ownership {
    Own,
    ForeignAfter(Instant),
}

#[derive(Clone, Debug, Default)]
pub(super) struct ForeignSockets {
    /// By target.
    owners: BTreeMap<u16, Owner>,
    sockets: BTreeMap<Socket, Ownership>,
    endpoints: BTreeSet<Endpoint>,
}

impl ForeignSockets {
    /// Watches these targets from now on. Returns the endpoints that other programs have there.
    pub(super) async fn update(&mut self, owners: BTreeMap<u16, Owner>) -> &BTreeSet<Endpoint> {
        let next = self.scan(owners).await;
        for Endpoint { protocol, ip, port } in next.endpoints.difference(&self.endpoints) {
            let protocol = protocol.name();
            log::info!("another program uses {protocol} port {port} on {ip}, so it stays open");
        }
        *self = next;
        &self.endpoints
    }

    /// Completes when [`Self::update`] would return other endpoints.
    pub(super) async fn change(&mut self) {
        if self.owners.is_empty() {
            return std::future::pending().await;
        }
        loop {
            rt::tick(timeouts::FOREIGN_SOCKET_POLL_INTERVAL).await;
            let next = self.scan(self.owners.clone()).await;
            self.sockets = next.sockets;
            if next.endpoints != self.endpoints {
                return;
            }
        }
    }

    async fn scan(&self, owners: BTreeMap<u16, Owner>) -> Self {
        if owners.is_empty() {
            return Self::default();
        }
        let previous = self.clone();
        rt::unblock(move || previous.classify(list_sockets(), owners, clock::now())).await
    }

    fn classify(&self, found: Vec<Socket>, owners: BTreeMap<u16, Owner>, now: Instant) -> Self {
        let mut sockets = BTreeMap::new();
        let (mut own, mut foreign) = (Vec::new(), Vec::new());
        for socket in found {
            let port = socket.endpoint.port;
            let Some(owner) = owners.get(&port) else {
                continue;
            };
            let ownership = match self.sockets.get(&socket) {
                Some(Ownership::Own) => Ownership::Own,
                // Stop checking a socket that has long been foreign: `holds` reads all of the owner's descriptors.
                Some(Ownership::ForeignAfter(time))
                    if *time + timeouts::FOREIGN_SOCKET_SETTLED <= now =>
                {
                    Ownership::ForeignAfter(*time)
                }
                _ if owner.holds(&socket) => Ownership::Own,
                Some(known) => *known,
                None if self.owners.contains_key(&port) => {
                    Ownership::ForeignAfter(now + timeouts::FOREIGN_SOCKET_GRACE)
                }
                // This is the port's first scan. A task starts only after that, so no grace period is needed.
                None => Ownership::ForeignAfter(now),
            };
            match ownership {
                Ownership::Own => own.push(socket.endpoint),
                Ownership::ForeignAfter(time) if time <= now => foreign.push(socket.endpoint),
                Ownership::ForeignAfter(_) => {}
            }
            sockets.insert(socket, ownership);
        }
        Self {
            owners,
            sockets,
            endpoints: with_ipv4(&foreign, &own),
        }
    }
}

/// A socket on `::` also receives IPv4, which `/proc` does not show. It cannot if a task has the port for IPv4.
fn with_ipv4(foreign: &[Endpoint], own: &[Endpoint]) -> BTreeSet<Endpoint> {
    let mut endpoints = BTreeSet::from_iter(foreign.iter().copied());
    for endpoint in foreign.iter().filter(|it| it.ip.is_unspecified()) {
        let is_same_port =
            |it: &&Endpoint| (it.protocol, it.port) == (endpoint.protocol, endpoint.port);
        if !own.iter().filter(is_same_port).any(|it| it.ip.is_ipv4()) {
            let ip = Ipv4Addr::UNSPECIFIED.into();
            endpoints.insert(Endpoint { ip, ..*endpoint });
        }
    }
    endpoints
}

/// Returns the host's TCP listeners and UDP sockets, including those of the kernel, such as WireGuard's.
fn list_sockets() -> Vec<Socket> {
    let mut sockets = Vec::new();
    for protocol in [Protocol::Tcp, Protocol::Udp] {
        for family in ["", "6"] {
            // The host may lack IPv6.
            let Ok(file) = File::open(format!("/proc/net/{}{family}", protocol.name())) else {
                continue;
            };
            for line in BufReader::new(file).lines().map_while(Result::ok).skip(1) {
                let fields = Vec::from_iter(line.split_whitespace());
                // The listeners come first, and there may be very many connections.
                if protocol == Protocol::Tcp && fields.get(3) != Some(&TCP_LISTEN) {
                    break;
                }
                sockets.extend(parse_socket(protocol, &fields));
            }
        }
    }
    sockets
}

fn parse_socket(protocol: Protocol, fields: &[&str]) -> Option<Socket> {
    let (address, port) = fields.get(1)?.split_once(':')?;
    // The address is printed as 32-bit words in the host's byte order.
    let mut bytes = Vec::new();
    for start in (0..address.len()).step_by(8) {
        let word = u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(Socket {
        endpoint: Endpoint { protocol, ip, port },
        uid: fields.get(7)?.parse().ok()?,
        inode: fields.get(9)?.parse().ok()?,
    })
}
