//! Starts, adopts and configures the forwarder of this host.
//!
//! ```text
//! forwarder/routes      the last route table, for use before a scheduler connects
//!          /ID.sock     a forwarder's control socket; ID identifies the executable that it runs
//!          /stderr      why the last forwarder failed
//! ```
//!
//! The agent and the forwarder both hold the listeners, so either can restart without refusing a client. After an
//! upgrade the agent starts the new executable and moves the listeners to it. The old process keeps receiving routes,
//! and exits after its last connection.

mod listeners;
mod process;
mod resolver;

use crate::host::PortMonitor;
use crate::session::Routing;
use aurora_base::clock::{self, Instant};
use aurora_base::frame;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_forwarder::control::{self, Address};
use aurora_model::AgentId;
use aurora_net::rt;
use aurora_protocol::agent::MESSAGE_BYTES_MAX;
use aurora_protocol::routes::{Backend, BlockedPort, RouteTable};
use futures_lite::{FutureExt, future};
use listeners::Listeners;
use process::Process;
use resolver::Resolver;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

const TABLE_FILE: &str = "routes";
/// Interval between attempts to bind a port, resolve a host or start a forwarder.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the forwarders of one work directory in sync with the route table.
pub(crate) struct Supervisor {
    directory: PathBuf,
    executable: PathBuf,
    agent: AgentId,
    ports: PortMonitor,
    /// `None` while unknown; a running forwarder is left alone then.
    table: Option<RouteTable>,
    listeners: Listeners,
    resolver: Resolver,
    /// Keyed by the name of their control socket.
    processes: BTreeMap<String, Process>,
    next_start: Instant,
    blocked: Vec<BlockedPort>,
}

impl Supervisor {
    pub(crate) fn new(
        work_dir: &Path,
        executable: PathBuf,
        agent: AgentId,
        ports: PortMonitor,
    ) -> Self {
        let directory = work_dir.join("forwarder");
        Self {
            table: load(&directory),
            directory,
            executable,
            agent,
            ports,
            listeners: Listeners::default(),
            resolver: Resolver::default(),
            processes: BTreeMap::new(),
            next_start: Instant::ZERO,
            blocked: Vec::new(),
        }
    }

    /// Runs until it is dropped, which leaves the forwarder running.
    pub(crate) async fn run(&mut self, routing: &Routing) -> Infallible {
        let mut apply_at = Instant::ZERO;
        loop {
            let reserved = self.ports.fixed_change();
            let (routed, resolved) = (routing.change(), self.resolver.change());
            if let Some(table) = routing
                .take_table()
                .filter(|it| Some(it) != self.table.as_ref())
            {
                self.store(table).await;
                apply_at = Instant::ZERO;
            }
            if apply_at <= clock::now() {
                apply_at = self.apply().await;
                routing.set_blocked_ports(&self.blocked);
            }
            let is_stale = async {
                routed.or(rt::sleep_until(apply_at)).await;
                false
            };
            let is_stale = is_stale.or(async {
                resolved.or(reserved).or(self.next_exit()).await;
                true
            });
            if is_stale.await {
                apply_at = Instant::ZERO;
            }
        }
    }

    /// Terminates all forwarders with their connections.
    pub(crate) async fn stop(mut self) {
        self.adopt().await;
        for process in self.processes.into_values() {
            process.stop().await;
        }
    }

    async fn store(&mut self, table: RouteTable) {
        let (directory, is_empty) = (self.directory.clone(), table.routes.is_empty());
        let mut bytes = Vec::new();
        frame::encode(&Encoder::message(Vec::new()).finish(&table), &mut bytes);
        self.table = Some(table);
        if is_empty && !directory.exists() {
            return;
        }
        // DURABILITY: a sync would delay the table. A file that a power failure has corrupted is ignored.
        let stored = rt::unblock(move || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&directory)?;
            let temporary = directory.join("routes.new");
            fs::write(&temporary, bytes)?;
            fs::rename(temporary, directory.join(TABLE_FILE))
        });
        if let Err(error) = stored.await {
            log::warn!(
                "cannot store the route table in {}: {error}",
                self.directory.display()
            );
        }
    }

    /// Applies the table. Returns the time of the next retry.
    async fn apply(&mut self) -> Instant {
        let Some(mut table) = self.table.clone() else {
            return Instant::NEVER;
        };
        let (routes, mut is_complete) = self.resolve(&table).await;
        is_complete &= self.adopt().await;
        // A local task with the same fixed port serves this host itself. Its backend may outlast it briefly, and
        // the forwarder must not connect to its own listener.
        let fixed = self.ports.fixed();
        table.routes.retain(|route| {
            let port = route.exposed.port;
            let is_local = |it: &Backend| it.agent == self.agent && it.port == port;
            !fixed.contains(&port) && !route.backends.iter().any(is_local)
        });
        let mut blocked = self.listeners.update(&table);
        let active = match self.active().await {
            Ok(active) => active,
            Err(error) => {
                // Refusing clients is better than leaving them in a backlog that nobody accepts from.
                self.listeners = Listeners::default();
                let reason = format!("cannot start the forwarder: {error}");
                let block = |port| BlockedPort {
                    port,
                    reason: reason.clone(),
                    is_open: false,
                };
                blocked = routes.iter().map(|it| block(it.port)).collect();
                None
            }
        };
        // ORDER: the new forwarder accepts before the old one stops.
        let mut names: Vec<String> = self.processes.keys().cloned().collect();
        names.sort_by_key(|name| Some(name) != active.as_ref());
        let successor = active.as_ref().and_then(|it| self.processes.get(it));
        let can_relay = successor.is_some_and(|it| it.detects_remote_clients);
        for name in names {
            let listeners = Some(&self.listeners).filter(|_| Some(&name) == active.as_ref());
            let Some(process) = self.processes.get_mut(&name) else {
                continue;
            };
            let relayed = (can_relay && !process.detects_remote_clients)
                .then(|| relay_public_ports(&routes, &self.listeners));
            let routes = relayed.as_ref().unwrap_or(&routes);
            if let Err(error) = process.configure(routes, listeners).await {
                log::debug!("cannot configure forwarder {name}: {error}");
                self.processes.remove(&name);
                is_complete = false;
            }
        }
        self.set_blocked(blocked);
        if is_complete && self.blocked.is_empty() {
            Instant::NEVER
        } else {
            clock::now() + RETRY_INTERVAL
        }
    }

    fn set_blocked(&mut self, blocked: Vec<BlockedPort>) {
        for BlockedPort { port, reason, .. } in
            blocked.iter().filter(|it| !self.blocked.contains(it))
        {
            log::error!("cannot forward port {port}: {reason}; retrying every {RETRY_INTERVAL:?}");
        }
        for BlockedPort { port, .. } in &self.blocked {
            if blocked.iter().all(|it| it.port != *port) {
                log::info!("port {port} is no longer blocked");
            }
        }
        self.blocked = blocked;
    }

    /// Returns the routes for the forwarder, and whether every backend has an address.
    async fn resolve(&self, table: &RouteTable) -> (Vec<control::Route>, bool) {
        let backends = table.routes.iter().flat_map(|route| &route.backends);
        let remote = backends.filter(|it| it.agent != self.agent);
        self.resolver
            .refresh(remote.map(|it| it.host.as_str()).collect())
            .await;
        let mut is_complete = true;
        let mut resolve = |backend: &Backend| {
            let ip = self.address_of(backend);
            is_complete &= ip.is_some();
            Some(control::Backend {
                address: Address((ip?.to_canonical(), backend.port).into()),
                is_fallback: backend.is_fallback,
                uses_proxy_protocol: backend.uses_proxy_protocol,
            })
        };
        let routes = table.routes.iter().map(|route| control::Route {
            port: route.exposed.port,
            is_http: route.exposed.check.is_some(),
            backends: route.backends.iter().filter_map(&mut resolve).collect(),
        });
        (routes.collect(), is_complete)
    }

    fn address_of(&self, backend: &Backend) -> Option<IpAddr> {
        if backend.agent == self.agent {
            return Some(Ipv4Addr::LOCALHOST.into());
        }
        let resolved = self.resolver.get(&backend.host);
        let observed = backend.address.as_ref().and_then(|it| it.parse().ok());
        // A name that resolves to loopback is correct only for another agent on this host.
        resolved
            .filter(|ip| !ip.is_loopback())
            .or(observed)
            .or(resolved)
    }

    /// Connects to running forwarders and takes their listeners. Returns whether all of them responded.
    async fn adopt(&mut self) -> bool {
        let mut is_complete = true;
        for name in process::sockets(&self.directory) {
            if self.processes.contains_key(&name) {
                continue;
            }
            match Process::adopt(&self.directory, &name).await {
                Ok(Some((process, listeners))) => {
                    self.listeners.adopt(listeners);
                    self.processes.insert(name, process);
                }
                Ok(None) => {}
                Err(error) => {
                    log::warn!("forwarder {name} is not responding: {error}");
                    is_complete = false;
                }
            }
        }
        is_complete
    }

    /// Returns the forwarder that gets the listeners, and starts it if necessary.
    async fn active(&mut self) -> io::Result<Option<String>> {
        if self.listeners.is_empty() {
            return Ok(None);
        }
        match (self.start_current().await, self.processes.keys().next()) {
            (Ok(name), _) => Ok(Some(name)),
            (Err(error), Some(older)) => {
                log::warn!(
                    "keeping the running forwarder, because a new one cannot start: {error}"
                );
                Ok(Some(older.clone()))
            }
            (Err(error), None) => Err(error),
        }
    }

    async fn start_current(&mut self) -> io::Result<String> {
        let name = process::socket_name(&self.executable)?;
        // The socket of a forwarder that has exited is gone by now. One that does not respond still accepts clients.
        if !self.processes.contains_key(&name) && !self.directory.join(&name).exists() {
            rt::sleep_until(self.next_start).await;
            self.next_start = clock::now() + RETRY_INTERVAL;
            let process = Process::start(&self.executable, &self.directory, &name).await?;
            log::info!("started the forwarder");
            self.processes.insert(name.clone(), process);
        }
        Ok(name)
    }

    /// Logs the forwarders' warnings until one of them exits.
    async fn next_exit(&mut self) {
        let name = future::poll_fn(|context| {
            let mut processes = self.processes.iter();
            let exited = processes.find(|(_, it)| it.poll_exit(context).is_ready());
            exited.map_or(Poll::Pending, |(name, _)| Poll::Ready(name.clone()))
        });
        let name = name.await;
        if self
            .processes
            .remove(&name)
            .is_some_and(|it| it.has_listeners())
        {
            log::error!(
                "the forwarder exited unexpectedly; restarting it. {}",
                process::stderr(&self.directory)
            );
        } else {
            log::info!("the forwarder exited after its last connection");
        }
    }
}

/// Returns the routes for a forwarder of 0.5.0, whose keep-alive clients may stay for days. Between two requests it
/// moves them to the active forwarder, which treats them as remote.
fn relay_public_ports(routes: &[control::Route], listeners: &Listeners) -> Vec<control::Route> {
    let mut routes = routes.to_vec();
    for route in routes.iter_mut().filter(|it| listeners.is_public(it.port)) {
        // A PROXY header has the client's real address, which the relay would lose.
        if !route.backends.iter().any(|it| it.uses_proxy_protocol) {
            route.backends = vec![control::Backend {
                address: Address((control::RELAY, route.port).into()),
                is_fallback: false,
                uses_proxy_protocol: false,
            }];
        }
    }
    routes
}

fn load(directory: &Path) -> Option<RouteTable> {
    let bytes = fs::read(directory.join(TABLE_FILE)).ok()?;
    let (payload, _) = frame::decode(&bytes, 0, MESSAGE_BYTES_MAX).ok()??;
    Decoder::message(payload).finish().ok()
}
