//! Binds the exposed ports, so that the forwarder needs no privileges.
//!
//! The port of a stopped job has placeholders instead of listeners, so that no other program gets its clients.

use aurora_base::clock::{self, Instant};
use aurora_executor::os::listening_sockets;
use aurora_forwarder::{is_listening, listen, reserve_address};
use aurora_model::{JobKey, Ports, TaskId};
use aurora_protocol::routes::{BlockedPort, Route};
use nix::errno::Errno;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self as unix, UnixDatagram};

/// A smaller range of task ports cannot spare one for links, which then use the default range.
const SPARE_RANGE_MIN: u32 = 8;
const DEFAULT_RANGE: RangeInclusive<u16> = 31_000..=32_000;

/// The addresses of a port that is not public.
pub(super) const LOOPBACK: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
];

type Sockets = Vec<(SocketAddr, TcpListener)>;

/// The function that opens a socket: [`listen`] or [`reserve_address`].
type OpenSocket = fn(SocketAddr, &[&TcpListener]) -> io::Result<TcpListener>;

/// The listeners or placeholders of each port.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    sockets: BTreeMap<u16, Sockets>,
    /// The one among them that accepts links.
    pub(super) link_port: Option<u16>,
    /// The ports that another program has held.
    foreign: BTreeMap<u16, Holder>,
    /// Shows other agents on this host which ports this one holds.
    markers: BTreeMap<u16, UnixDatagram>,
}

#[derive(Debug)]
enum Holder {
    Agent,
    /// It may only be restarting, so the port stays reserved for it while these tasks serve. Before other tasks start,
    /// the user has had the chance to stop it, or it was their predecessor.
    Program(Vec<TaskId>),
    /// A program held it under the previous agent, and may still be starting, as after a boot.
    Returning(Instant),
}

impl Listeners {
    /// Reserves these ports for the programs that held them, until the deadline.
    pub(super) fn reserving(ports: BTreeSet<u16>, deadline: Instant) -> Self {
        let foreign = ports
            .into_iter()
            .map(|it| (it, Holder::Returning(deadline)));
        Self {
            foreign: foreign.collect(),
            ..Self::default()
        }
    }

    /// The ports that are reserved for other programs.
    pub(super) fn reserved(&self) -> BTreeSet<u16> {
        let programs = self
            .foreign
            .iter()
            .filter(|(_, it)| !matches!(it, Holder::Agent));
        programs.map(|(port, _)| *port).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(SocketAddr, TcpListener)> {
        self.sockets.values().flatten()
    }

    /// Whether the port has listeners on all addresses; `None` if it has no listeners.
    pub(super) fn is_public(&self, port: u16) -> Option<bool> {
        listens_publicly(self.sockets.get(&port)?)
    }

    pub(super) fn has_placeholders(&self) -> bool {
        self.iter().any(|(_, socket)| !is_listening(socket))
    }

    /// Adds the sockets of a running forwarder, for ports that have none.
    pub(super) fn adopt(&mut self, sockets: Vec<TcpListener>, link_port: Option<u16>) {
        let mut adopted = Self::default().sockets;
        for socket in sockets {
            if let Ok(address) = socket.local_addr() {
                adopted
                    .entry(address.port())
                    .or_default()
                    .push((address, socket));
            }
        }
        adopted.append(&mut self.sockets);
        self.sockets = adopted;
        self.link_port = self.link_port.or(link_port);
    }

    /// Binds the link port, unless it was adopted. It is the highest free one in the range of task ports, which a
    /// firewall between the hosts has always had to allow.
    pub(super) fn open_link(&mut self, range: &Ports, claimed: &BTreeSet<u16>) -> Option<u16> {
        if self.link_port.is_some() {
            return self.link_port;
        }
        let others = DEFAULT_RANGE.filter(|it| !range.contains(*it) && !claimed.contains(it));
        let spare = range
            .free(claimed)
            .filter(|_| range.count() >= SPARE_RANGE_MIN);
        let candidates: Vec<u16> = others.chain(spare).collect();
        let try_bind = |it| Some((it, bind(it, true, &[], listen).ok()?));
        let (port, sockets) = candidates.into_iter().rev().find_map(try_bind)?;
        self.sockets.insert(port, sockets);
        self.link_port = Some(port);
        self.link_port
    }

    /// Binds and closes sockets to match the routes. Returns the ports that could not be bound. `local` lists a job's
    /// tasks on this host, one of which may be the program that holds its port. `kept` are the ports to hold, and
    /// whether each is public.
    pub(super) fn update<'a>(
        &mut self,
        routes: impl Iterator<Item = &'a Route>,
        kept: &BTreeMap<u16, bool>,
        local: impl Fn(&JobKey) -> Vec<TaskId>,
    ) -> Vec<BlockedPort> {
        let (mut previous, mut blocked) = (std::mem::take(&mut self.sockets), Vec::new());
        self.sockets
            .extend(self.link_port.and_then(|it| previous.remove_entry(&it)));
        let mut foreign = std::mem::take(&mut self.foreign);
        for route in routes {
            let (port, is_public) = (route.exposed.port, route.exposed.is_public);
            let mut sockets = previous.remove(&port).unwrap_or_default();
            if listens_publicly(&sockets) != Some(is_public) {
                // ORDER: list the tasks before the bind, because one that holds the port may exit right after it.
                let mut tasks = local(&route.job);
                tasks.extend(route.all_backends().map(|it| it.task.clone()));
                match self.bind_unless_reserved(route, tasks, &sockets, foreign.remove(&port)) {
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
                self.sockets.insert(port, sockets);
            }
        }
        for (&port, &is_public) in kept {
            let sockets = previous.remove(&port).unwrap_or_default();
            self.hold_unless_reserved(port, is_public, sockets, foreign.remove(&port));
        }
        self.markers
            .retain(|port, _| self.sockets.contains_key(port));
        for port in self.sockets.keys() {
            if let (Entry::Vacant(entry), Ok(address)) = (self.markers.entry(*port), marker(*port))
                && let Ok(socket) = UnixDatagram::bind_addr(&address)
            {
                entry.insert(socket);
            }
        }
        blocked
    }

    /// Replaces a port's `sockets` with placeholders, unless the port is reserved for another program that has held it.
    fn hold_unless_reserved(
        &mut self,
        port: u16,
        is_public: bool,
        sockets: Sockets,
        holder: Option<Holder>,
    ) {
        let has_expired = matches!(holder, Some(Holder::Returning(at)) if clock::now() >= at);
        if let Some(holder) = holder.filter(|_| !has_expired) {
            self.foreign.insert(port, holder);
            return;
        }
        let is_held = sockets.first().is_some_and(|(address, socket)| {
            !is_listening(socket) && address.ip().is_unspecified() == is_public
        });
        if is_held {
            self.sockets.insert(port, sockets);
            return;
        }
        match bind(port, is_public, &sockets, reserve_address) {
            Ok(held) => drop(self.sockets.insert(port, held)),
            Err(_) if sockets.is_empty() && is_marked(port) => {
                self.foreign.insert(port, Holder::Agent);
            }
            Err(error) if listening_sockets().any(|it| it.address.port() == port) => {
                log::warn!("cannot hold port {port} for its stopped job: {error}");
                self.foreign.insert(port, Holder::Program(Vec::new()));
            }
            // For example, the last connections of a task that had the port as its target are still in TIME_WAIT.
            Err(error) => log::debug!("cannot hold port {port} yet: {error}"),
        }
    }

    /// Whether a stopped job's port needs no further attempt to bind it: the port is bound, or is left to another
    /// program.
    pub(super) fn is_settled(&self, port: u16) -> bool {
        let holder = self.foreign.get(&port);
        self.sockets.contains_key(&port)
            || matches!(holder, Some(Holder::Agent | Holder::Program(_)))
    }

    fn bind_unless_reserved(
        &mut self,
        route: &Route,
        tasks: Vec<TaskId>,
        replaced: &[(SocketAddr, TcpListener)],
        holder: Option<Holder>,
    ) -> Result<Sockets, String> {
        let port = route.exposed.port;
        let bound = bind(port, route.exposed.is_public, replaced, listen);
        let (holder, reason) = match (bound, holder) {
            (Err(error), _) if error.kind() != io::ErrorKind::AddrInUse => {
                return Err(error.to_string());
            }
            (Err(error), Some(Holder::Agent)) => (Holder::Agent, error.to_string()),
            (Err(error), _) if replaced.is_empty() && is_marked(port) => {
                (Holder::Agent, error.to_string())
            }
            (Err(error), _) => (Holder::Program(tasks), error.to_string()),
            (Ok(_), Some(Holder::Program(seen))) if !tasks.is_empty() && seen == tasks => {
                let reason = "it is reserved for another program that was listening there; if that is gone for good, \
                              restart the job";
                (Holder::Program(seen), reason.to_owned())
            }
            (Ok(_), Some(Holder::Returning(deadline))) if clock::now() < deadline => {
                let reason = "it is briefly reserved for another program that was listening there before this host's \
                              agent started";
                (Holder::Returning(deadline), reason.to_owned())
            }
            (Ok(sockets), _) => return Ok(sockets),
        };
        self.foreign.insert(port, holder);
        Err(reason)
    }
}

fn listens_publicly(sockets: &Sockets) -> Option<bool> {
    let (address, socket) = sockets.first()?;
    is_listening(socket).then(|| address.ip().is_unspecified())
}

fn marker(port: u16) -> io::Result<unix::SocketAddr> {
    unix::SocketAddr::from_abstract_name(aurora_protocol::routes::port_marker(port))
}

fn is_marked(port: u16) -> bool {
    let connect = || UnixDatagram::unbound()?.connect_addr(&marker(port)?);
    connect().is_ok()
}

/// Binds both address families or neither, so that `localhost` cannot reach two different programs.
fn bind(
    port: u16,
    is_public: bool,
    replaced: &[(SocketAddr, TcpListener)],
    open: OpenSocket,
) -> io::Result<Sockets> {
    let ips: [IpAddr; 2] = if is_public {
        [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]
    } else {
        LOOPBACK
    };
    let replaced: Vec<_> = replaced.iter().map(|(_, socket)| socket).collect();
    let mut sockets = Vec::new();
    for address in ips.map(|ip| SocketAddr::new(ip, port)) {
        match open(address, &replaced) {
            Ok(socket) => sockets.push((address, socket)),
            Err(error) if address.is_ipv6() && is_unsupported(&error) => {}
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                return Err(io::Error::new(
                    error.kind(),
                    format!("another program is listening on {address}"),
                ));
            }
            Err(error) => {
                return Err(io::Error::other(format!(
                    "cannot listen on {address}: {error}"
                )));
            }
        }
    }
    Ok(sockets)
}

fn is_unsupported(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(Errno::EAFNOSUPPORT | Errno::EADDRNOTAVAIL))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{AgentId, ExposedPort};
    use aurora_protocol::routes::Backend;

    fn route(port: u16, task: &str) -> Route {
        Route {
            job: JobKey::new("role", "prod", "db").unwrap(),
            exposed: ExposedPort {
                name: "sql".to_owned(),
                port,
                is_public: false,
                check: None,
                uses_proxy_protocol: false,
                users: Vec::new(),
                drain_secs: 0,
                target: None,
                is_http: false,
            },
            backends: vec![Backend {
                task: TaskId::new(task),
                agent: AgentId::new("other"),
                host: "other".to_owned(),
                address: None,
                port: 31_000,
                is_fallback: false,
                uses_proxy_protocol: false,
                link_port: None,
                is_agent_unknown: false,
            }],
            linked: Vec::new(),
            peers: Vec::new(),
            is_host_local: false,
            is_http: false,
            is_watched: false,
            domains: Default::default(),
            is_restricted: false,
            task_ports: Vec::new(),
        }
    }

    #[test]
    fn port_of_another_program_stays_reserved_until_the_tasks_change() {
        let daemon = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, mut listeners) = (daemon.local_addr().unwrap().port(), Listeners::default());
        let mut reasons = |task| {
            Vec::from_iter(
                listeners
                    .update([route(port, task)].iter(), &BTreeMap::new(), |_| Vec::new())
                    .into_iter()
                    .map(|it| it.reason),
            )
        };
        assert!(reasons("a")[0].contains("is listening"));
        drop(daemon);
        assert!(reasons("a")[0].contains("reserved") && reasons("a")[0].contains("reserved"));
        assert_eq!(reasons("b"), [""; 0]);
    }

    fn keep(listeners: &mut Listeners, port: u16, is_public: bool) {
        let kept = [(port, is_public)].into();
        assert_eq!(listeners.update([].iter(), &kept, |_| Vec::new()), []);
    }

    #[test]
    fn kept_port_refuses_clients_and_other_programs_until_its_job_runs_again() {
        for is_public in [false, true] {
            let address = TcpListener::bind("127.0.0.1:0")
                .unwrap()
                .local_addr()
                .unwrap();
            let port = address.port();
            let mut listeners = Listeners::default();
            let mut routes = [route(port, "a")];
            routes[0].exposed.is_public = is_public;
            for _ in 0..2 {
                keep(&mut listeners, port, is_public);
                let refusal = std::net::TcpStream::connect(address).unwrap_err();
                assert_eq!(refusal.kind(), io::ErrorKind::ConnectionRefused);
                for ip in ["127.0.0.1", "0.0.0.0", "::"] {
                    assert!(TcpListener::bind((ip, port)).is_err(), "{ip}");
                }
                assert_eq!(listeners.is_public(port), None);
                let none = BTreeMap::new();
                assert_eq!(listeners.update(routes.iter(), &none, |_| Vec::new()), []);
                std::net::TcpStream::connect(address).unwrap();
            }
            listeners.update([].iter(), &BTreeMap::new(), |_| Vec::new());
            TcpListener::bind(address).unwrap();
        }
    }

    #[test]
    fn kept_port_of_another_program_is_not_taken_while_that_restarts() {
        let daemon = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = daemon.local_addr().unwrap();
        let mut listeners = Listeners::default();
        keep(&mut listeners, address.port(), false);
        drop(daemon);
        keep(&mut listeners, address.port(), false);
        TcpListener::bind(address).unwrap();
    }

    #[test]
    fn kept_port_is_bound_once_a_non_listening_socket_is_closed() {
        let address = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let port = address.port();
        let mut listeners = Listeners::default();
        let leftover = reserve_address(address, &[]).unwrap();
        keep(&mut listeners, port, false);
        assert!(!listeners.is_settled(port) && listeners.reserved().is_empty());
        drop(leftover);
        keep(&mut listeners, port, false);
        assert!(listeners.is_settled(port) && TcpListener::bind(address).is_err());
    }

    #[test]
    fn reservation_ends_with_the_jobs_previous_task() {
        let old = TcpListener::bind("127.0.0.1:0").unwrap();
        let (routes, mut listeners) = (
            [route(old.local_addr().unwrap().port(), "new")],
            Listeners::default(),
        );
        assert_eq!(
            listeners
                .update(routes.iter(), &BTreeMap::new(), |_| vec![TaskId::new(
                    "old"
                )])
                .len(),
            1
        );
        drop(old);
        assert_eq!(
            listeners.update(routes.iter(), &BTreeMap::new(), |_| Vec::new()),
            []
        );
    }

    #[test]
    fn port_from_before_a_restart_is_reserved_until_the_deadline() {
        for (deadline, is_reserved) in [(Instant::NEVER, true), (Instant::ZERO, false)] {
            let port = TcpListener::bind("127.0.0.1:0")
                .unwrap()
                .local_addr()
                .unwrap()
                .port();
            let mut listeners = Listeners::reserving([port].into(), deadline);
            for task in ["a", "b"] {
                listeners.update([route(port, task)].iter(), &BTreeMap::new(), |_| Vec::new());
                assert_eq!(listeners.is_public(port).is_none(), is_reserved);
                assert_eq!(listeners.reserved().contains(&port), is_reserved);
            }
        }
    }
}
