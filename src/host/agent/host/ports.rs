//! Ports of the agent's range that other programs hold.
//!
//! They are excluded from the agent's offer. The whole range is scanned at startup, and again when a task's port is
//! found to be in use just before its executor starts. Only ports that are known to be busy are polled.
//!
//! A port is probed by binding it, because that also finds sockets that the kernel's listings omit. Ports of tasks are
//! never probed after their check, so a probe cannot race with a task's own bind.

use crate::timeouts;
use aurora_base::sync::Mutex;
use aurora_executor::network::ExposedPorts;
use aurora_model::{JobKey, PortRange, Ports, TaskId};
use aurora_net::rt::{self, Notified, Notify};
use aurora_protocol::order::Order;
use futures_lite::FutureExt;
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrStorage, bind, setsockopt, socket, sockopt,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;

/// Schedulers reject an offer with more port ranges.
const RANGES_MAX: usize = 1_000;
/// Maximum number of ports listed in a log line.
const LOGGED_MAX: usize = 20;

/// The busy ports of a host. Clones share one state.
#[derive(Clone, Debug, Default)]
pub struct PortMonitor {
    /// Locked while probing, so that two probes do not conflict with each other.
    claims: Arc<Mutex<Claims>>,
    busy: Arc<Mutex<BTreeSet<u16>>>,
    changed: Arc<Notify>,
    /// The fixed ports of tasks, which the forwarder must leave to them. Never locked while probing.
    fixed: Arc<Mutex<BTreeMap<TaskId, Vec<u16>>>>,
    fixed_changed: Arc<Notify>,
    /// The cluster's exposed ports.
    exposed: Arc<Mutex<BTreeMap<u16, Exposure>>>,
    public: Arc<Mutex<BTreeSet<u16>>>,
}

#[derive(Debug)]
struct Exposure {
    job: JobKey,
    /// Its tasks that may listen on the port themselves, so that the forwarder must not.
    holders: BTreeSet<TaskId>,
}

#[derive(Debug, Default)]
struct Claims {
    range: Ports,
    /// The ports of tasks that may have started.
    tasks: BTreeMap<TaskId, Vec<u16>>,
}

impl PortMonitor {
    /// Sets the range that tasks get their ports from, and scans it. Blocks.
    pub(crate) fn watch(&self, range: Ports) {
        let mut claims = self.claims.lock();
        claims.range = range;
        self.scan(&claims, None);
    }

    /// Reserves the ports of a task that is about to start. Blocks.
    ///
    /// # Errors
    ///
    /// Returns the first port that another program holds.
    pub(super) fn claim(&self, task: &TaskId, ports: Vec<u16>) -> Result<(), u16> {
        let mut claims = self.claims.lock();
        let mut managed = ports.iter().filter(|port| claims.range.contains(**port));
        if let Some(&port) = managed.find(|port| is_bound(**port)) {
            self.scan(&claims, Some(port));
            return Err(port);
        }
        self.set_busy(self.busy().into_iter().filter(|it| !ports.contains(it)));
        claims.tasks.insert(task.clone(), ports);
        Ok(())
    }

    /// Reserves the ports of a task that a previous agent may have started.
    pub(super) fn adopt(&self, task: &TaskId, ports: Vec<u16>) {
        self.claims.lock().tasks.insert(task.clone(), ports);
    }

    /// Releases the ports of a terminated task. Blocks during a scan.
    pub(super) fn release(&self, task: &TaskId) {
        self.claims.lock().tasks.remove(task);
        let mut has_changed = self.fixed.lock().remove(task).is_some();
        for it in self.exposed.lock().values_mut() {
            has_changed |= it.holders.remove(task);
        }
        if has_changed {
            self.fixed_changed.notify_all();
        }
    }

    /// Makes the forwarder close the fixed ports of a task, until the task is released.
    pub(super) fn reserve_fixed(&self, task: &TaskId, ports: Vec<u16>) {
        if !ports.is_empty() {
            self.fixed.lock().insert(task.clone(), ports);
            self.fixed_changed.notify_all();
        }
    }

    /// The ports of tasks that may have started.
    pub(crate) fn claimed(&self) -> BTreeSet<u16> {
        self.claims
            .lock()
            .tasks
            .values()
            .flatten()
            .copied()
            .collect()
    }

    pub(crate) fn fixed(&self) -> BTreeSet<u16> {
        let mut ports: BTreeSet<u16> = self.fixed.lock().values().flatten().copied().collect();
        let exposed = self.exposed.lock();
        ports.extend(
            exposed
                .iter()
                .filter(|it| !it.1.holders.is_empty())
                .map(|it| *it.0),
        );
        ports
    }

    /// Completes when the fixed ports change.
    pub(crate) fn fixed_change(&self) -> Notified {
        self.fixed_changed.listen()
    }

    /// Sets the exposed ports that new private networks start with.
    pub(crate) fn set_exposed(&self, ports: BTreeMap<u16, JobKey>) {
        let mut exposed = self.exposed.lock();
        exposed.retain(|port, it| ports.get(port) == Some(&it.job));
        for (port, job) in ports {
            let holders = BTreeSet::new();
            exposed.entry(port).or_insert(Exposure { job, holders });
        }
    }

    pub(crate) fn set_public(&self, ports: BTreeSet<u16>) {
        *self.public.lock() = ports;
    }

    pub(crate) fn exposed(&self) -> ExposedPorts {
        let public = self.public.lock().clone();
        ExposedPorts {
            all: self.exposed.lock().keys().copied().collect(),
            public,
        }
    }

    /// Makes the forwarder close the ports that another version of a task's job exposes, if the task may listen there
    /// itself. Returns them.
    pub(super) fn take_back(&self, task: &TaskId, order: &Order) -> Vec<u16> {
        let (job, mut taken) = (job_of(order), Vec::new());
        for (port, it) in self.exposed.lock().iter_mut() {
            if Some(&it.job) == job.as_ref()
                && order
                    .runtime
                    .may_listen_on(*port, !order.ports.is_empty(), &order.data)
            {
                it.holders.insert(task.clone());
                taken.push(*port);
                self.fixed_changed.notify_all();
            }
        }
        taken
    }

    pub(crate) fn busy(&self) -> BTreeSet<u16> {
        self.busy.lock().clone()
    }

    /// Waits until the busy ports differ from `reported`, polling them in the meantime.
    pub(crate) async fn differs_from(&self, reported: &BTreeSet<u16>) {
        loop {
            let changed = self.changed.listen();
            if *self.busy.lock() != *reported {
                return;
            }
            if reported.is_empty() {
                changed.await;
                continue;
            }
            let monitor = self.clone();
            let poll = async {
                rt::sleep(timeouts::BUSY_PORT_POLL_INTERVAL).await;
                rt::unblock(move || monitor.refresh()).await;
            };
            poll.or(changed).await;
        }
    }

    fn scan(&self, claims: &Claims, known: Option<u16>) {
        let claimed = claims.tasks.values().flatten().copied().collect();
        let bound = claims.range.free(&claimed).filter(|port| is_bound(*port));
        self.set_busy(bound.chain(known));
    }

    fn refresh(&self) {
        let _probing = self.claims.lock();
        self.set_busy(self.busy().into_iter().filter(|port| is_bound(*port)));
    }

    fn set_busy(&self, ports: impl Iterator<Item = u16>) {
        let ports: BTreeSet<u16> = ports.collect();
        let previous = std::mem::replace(&mut *self.busy.lock(), ports.clone());
        if ports == previous {
            return;
        }
        let added: Vec<_> = ports.difference(&previous).take(LOGGED_MAX).collect();
        if !added.is_empty() {
            let count = ports.len();
            log::warn!(
                "other programs hold {count} port(s) of the task range, including {added:?}; \
                 they are not offered until they are released"
            );
        }
        self.changed.notify_all();
    }
}

pub(super) fn job_of(order: &Order) -> Option<JobKey> {
    JobKey::new(&order.role, &order.environment, &order.job).ok()
}

pub(super) fn is_edge(order: &Order) -> bool {
    job_of(order).is_some_and(|it| aurora_model::edge::is_edge(&it))
}

/// The ports of this host that a task uses.
pub(super) fn host_ports(order: &Order) -> Vec<u16> {
    let ports = order.ports.iter().map(|(_, port)| *port);
    ports
        .filter(|_| !order.runtime.has_private_network())
        .collect()
}

/// The ports of `range` that are not `busy`.
pub(crate) fn offered_ports(range: &Ports, busy: &BTreeSet<u16>) -> Ports {
    if busy.is_empty() {
        return range.clone();
    }
    let mut ranges: Vec<PortRange> = Vec::new();
    for port in range.free(busy) {
        match ranges.last_mut() {
            Some(range) if range.last.checked_add(1) == Some(port) => range.last = port,
            _ => ranges.push(PortRange {
                first: port,
                last: port,
            }),
        }
    }
    ranges.truncate(RANGES_MAX);
    Ports(ranges)
}

/// Whether a TCP or UDP socket has this port on any local address.
fn is_bound(port: u16) -> bool {
    is_in_use(port, SockType::Stream) || is_in_use(port, SockType::Datagram)
}

/// Whether a TCP socket has this port on an address of an interface. One on another loopback address, such as the
/// 127.0.0.53 of systemd-resolved, need not conflict. Only root can check a port below 1024.
pub(super) fn is_listening(port: u16) -> bool {
    let mut addresses = aurora_forwarder::host_addresses();
    addresses.push(Ipv4Addr::LOCALHOST.into());
    addresses
        .into_iter()
        .any(|ip| try_bind((ip, port).into(), SockType::Stream) == Err(Errno::EADDRINUSE))
}

fn is_in_use(port: u16, kind: SockType) -> bool {
    // The IPv6 wildcard conflicts with addresses of both families. IPv4 is for hosts without IPv6.
    let ipv6 = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
    let ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    let result = match try_bind(ipv6, kind) {
        Err(error) if error != Errno::EADDRINUSE => try_bind(ipv4, kind),
        result => result,
    };
    result == Err(Errno::EADDRINUSE)
}

fn try_bind(address: SocketAddr, kind: SockType) -> Result<(), Errno> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::Inet,
        SocketAddr::V6(_) => AddressFamily::Inet6,
    };
    let socket = socket(family, kind, SockFlag::SOCK_CLOEXEC, None)?;
    if address.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
    }
    // Ignores connections of an earlier server in TIME_WAIT. With UDP it would share the port instead.
    setsockopt(&socket, sockopt::ReuseAddr, &(kind == SockType::Stream))?;
    bind(socket.as_raw_fd(), &SockaddrStorage::from(address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::time::Duration;

    fn range(first: u16, last: u16) -> PortRange {
        PortRange { first, last }
    }

    #[test]
    fn every_protocol_and_address_is_detected() {
        for address in [
            "127.0.0.1:0",
            "127.0.0.2:0",
            "0.0.0.0:0",
            "[::1]:0",
            "[::]:0",
        ] {
            // The host may lack IPv6.
            if let Ok(socket) = TcpListener::bind(address) {
                assert!(is_bound(socket.local_addr().unwrap().port()), "{address}");
            }
            if let Ok(socket) = UdpSocket::bind(address) {
                assert!(is_bound(socket.local_addr().unwrap().port()), "{address}");
            }
        }
    }

    #[test]
    fn fixed_port_may_be_in_use_on_another_address() {
        for (address, expected) in [
            ("0.0.0.0:0", true),
            ("127.0.0.1:0", true),
            ("127.0.0.53:0", false),
        ] {
            let listener = TcpListener::bind(address).unwrap();
            assert_eq!(
                is_listening(listener.local_addr().unwrap().port()),
                expected,
                "{address}"
            );
        }
    }

    #[test]
    fn port_is_taken_back_only_while_its_job_exposes_it() {
        let (monitor, task) = (PortMonitor::default(), TaskId::new("t"));
        let [role, environment, job] = ["r", "prod", "own"].map(str::to_owned);
        let order = Order {
            role,
            environment,
            job,
            ..Order::default()
        };
        for (next_owner, is_kept) in [("other", false), ("own", true)] {
            let expose =
                |name| monitor.set_exposed([(80, JobKey::new("r", "prod", name).unwrap())].into());
            expose("own");
            assert_eq!(monitor.take_back(&task, &order), [80]);
            expose(next_owner);
            assert_eq!(monitor.fixed().contains(&80), is_kept);
        }
        monitor.release(&task);
        assert!(monitor.fixed().is_empty());
    }

    #[test]
    fn time_wait_connections_do_not_hold_a_port() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        drop((listener.accept().unwrap(), client, listener));
        // A child that another test forks holds the listener until its exec.
        let is_free = |_| {
            std::thread::sleep(Duration::from_millis(10));
            !is_bound(address.port())
        };
        assert!((0..500).any(is_free));
    }

    #[test]
    fn only_ports_held_by_other_programs_are_busy() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let (monitor, task) = (PortMonitor::default(), TaskId::new("a"));
        monitor.adopt(&task, vec![port]);
        monitor.watch(Ports(vec![range(port, port)]));
        assert_eq!(monitor.busy(), BTreeSet::new());
        monitor.release(&task);
        assert_eq!(monitor.claim(&TaskId::new("b"), vec![port]), Err(port));
        monitor.refresh();
        assert_eq!(monitor.busy(), BTreeSet::from([port]));
    }

    #[test]
    fn offer_omits_busy_ports_within_the_protocol_limit() {
        let all = Ports(vec![range(10, 14), range(65_534, 65_535)]);
        let offered = offered_ports(&all, &BTreeSet::from([10, 12]));
        let expected = [range(11, 11), range(13, 14), range(65_534, 65_535)];
        assert_eq!(offered.0, expected);
        let every_other = (1..9_000).step_by(2).collect();
        let offered = offered_ports(&Ports(vec![range(1, 9_000)]), &every_other);
        assert_eq!(offered.0.len(), RANGES_MAX);
    }
}
