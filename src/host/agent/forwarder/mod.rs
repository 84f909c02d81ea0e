//! Starts, adopts and configures the forwarder of this host.
//!
//! ```text
//! forwarder/routes      the last route table, for use before a scheduler connects
//!          /ID.sock     a forwarder's control socket; ID identifies the executable that it runs
//!          /firewall    the name of the nftables table, while it may exist
//!          /reserved    the exposed ports that other programs hold
//!          /stderr      why the last forwarder failed
//! ```
//!
//! The agent and the forwarder both hold the listeners, so either can restart without refusing a client. After an
//! upgrade the agent starts the new executable and moves the listeners to it. The old process keeps receiving routes,
//! and exits after its last connection.

mod closing;
mod firewall;
mod foreign_sockets;
mod guard;
mod keys;
mod listeners;
mod local;
mod other_ports;
mod outbound;
mod process;
mod reachability;
mod resolver;
mod restrictions;
mod routes;
mod rules;
mod sites;

use crate::edge::Edge;
use crate::host::{ExposedTasks, PortMonitor, TaskHost};
use crate::session::{AgentKey, Routing};
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::frame;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_model::{AgentId, Ports};
use aurora_net::rt;
use aurora_protocol::agent::MESSAGE_BYTES_MAX;
use aurora_protocol::routes::{BlockedPort, RouteTable};
use firewall::Firewall;
use foreign_sockets::ForeignSockets;
use futures_lite::{FutureExt, future};
use keys::LinkKeys;
use listeners::Listeners;
use local::{Networks, Tasks};
use other_ports::OtherPorts;
use process::{Configuration, Process};
use reachability::Reachability;
use resolver::Resolver;
use restrictions::Restrictions;
use rules::Rules;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::task::Poll;

const TABLE_FILE: &str = "routes";
const RESERVED_FILE: &str = "reserved";

/// Keeps the forwarders of one work directory in sync with the route table.
pub(crate) struct Supervisor {
    directory: PathBuf,
    executable: PathBuf,
    agent: AgentId,
    keys: LinkKeys,
    ports: PortMonitor,
    tasks: ExposedTasks,
    pub(crate) edge: Edge,
    firewall: Firewall,
    foreign_sockets: ForeignSockets,
    other_ports: OtherPorts,
    restrictions: Restrictions,
    networks: Networks,
    /// `None` while unknown; a running forwarder is left alone then.
    table: Option<RouteTable>,
    listeners: Listeners,
    resolver: Resolver,
    reachability: Reachability,
    /// Keyed by the name of their control socket.
    processes: BTreeMap<String, Process>,
    next_start: Instant,
    blocked: Vec<BlockedPort>,
}

impl Supervisor {
    pub(crate) fn new(
        work_dir: &Path,
        executable: PathBuf,
        key: AgentKey,
        host: &TaskHost,
    ) -> Self {
        let (directory, agent, tasks) = (
            work_dir.join("forwarder"),
            host.agent_id(),
            host.exposed_tasks(),
        );
        tasks.set_applied(Some(0));
        let reserved = fs::read(directory.join(RESERVED_FILE)).unwrap_or_default();
        let reserved = serde_json::from_slice(&reserved).unwrap_or_default();
        Self {
            table: load(&directory),
            firewall: Firewall::new(&directory, &agent),
            directory,
            executable,
            agent,
            keys: LinkKeys::new(key),
            ports: host.ports(),
            tasks,
            edge: Edge::default(),
            foreign_sockets: ForeignSockets::default(),
            other_ports: OtherPorts::default(),
            restrictions: Restrictions::new(host.data_dir().to_owned()),
            networks: Networks::default(),
            listeners: Listeners::reserving(reserved, clock::now() + timeouts::PORT_RESERVATION),
            resolver: Resolver::default(),
            reachability: Reachability::default(),
            processes: BTreeMap::new(),
            next_start: Instant::ZERO,
            blocked: Vec::new(),
        }
    }

    /// Returns the port for links: that of the running forwarder, or else a free one that suits the tasks' `range`.
    pub(crate) async fn open_link(&mut self, range: &Ports) -> Option<u16> {
        self.adopt().await;
        let port = self.listeners.open_link(range, &self.ports.claimed());
        if port.is_none() {
            log::error!(
                "no port is free for links; other hosts connect to this host's tasks without encryption"
            );
        }
        port
    }

    /// Runs until it is dropped, which leaves the forwarder running.
    pub(crate) async fn run(&mut self, routing: &Routing) -> Infallible {
        outbound::maintain(self.tasks.clone())
            .or(self.follow(routing))
            .await
    }

    async fn follow(&mut self, routing: &Routing) -> Infallible {
        let mut apply_at = Instant::ZERO;
        loop {
            let local = self.ports.fixed_change().or(self.tasks.next_change());
            let (routed, resolved) = (
                routing.change(),
                self.resolver.change().or(self.reachability.change()),
            );
            // Apply even an unchanged table: the leader resends it on each connection, which may use a new key.
            if let Some(mut table) = routing.take_table() {
                routes::inherit_links(&mut table, self.table.as_ref(), &self.agent);
                if Some(&table) != self.table.as_ref() {
                    self.store(table).await;
                }
                apply_at = Instant::ZERO;
            }
            if apply_at <= clock::now() || !self.tasks.is_applied() {
                // New rules replace the set with the rejected connections.
                self.restrictions
                    .report_rejections(self.firewall.tables(), routing)
                    .await;
                let (tasks, version) = self.tasks.snapshot();
                apply_at = self.apply(&tasks).await;
                self.tasks.set_applied(Some(version));
                routing.set_blocked_ports(&self.blocked);
                routing.set_enforced_key(self.enforced_key());
            }
            // Poll these first: if `routed` won while one of them was ready too, that notification would be lost.
            let is_stale = async {
                let exit = await_forwarder_exit(
                    &mut self.processes,
                    &self.directory,
                    routing,
                    &self.tasks,
                );
                let accounts = self.restrictions.change(self.firewall.tables(), routing);
                resolved
                    .or(local)
                    .or(exit)
                    .or(self.firewall.next_change())
                    .or(self.foreign_sockets.change())
                    .or(self.other_ports.change())
                    .or(self.networks.address_change())
                    .or(accounts)
                    .await;
                true
            };
            let is_stale = is_stale.or(async {
                routed.or(rt::sleep_until(apply_at)).await;
                false
            });
            if is_stale.await {
                apply_at = Instant::ZERO;
            }
        }
    }

    /// Returns the table's agent key, unless a forwarder may still serve a host that was removed before it.
    fn enforced_key(&self) -> Option<String> {
        let key = self.table.as_ref()?.agent_key.clone()?;
        // Check every socket, because a forwarder that did not accept its configuration is missing from `processes`.
        let is_current = |name: &String| self.processes.contains_key(name);
        let names = process::sockets(&self.directory);
        (self.keys.has_only(&key) && names.iter().all(is_current)).then_some(key)
    }

    /// Terminates all forwarders with their connections. Ports stay closed while their tasks run.
    pub(crate) async fn stop(mut self) {
        if self.tasks.snapshot().0.values().all(|it| it.is_terminal) {
            self.firewall
                .apply(&Rules::default())
                .await
                .unwrap_or_default();
        }
        self.adopt().await;
        for process in self.processes.into_values() {
            process.stop().await;
        }
    }

    async fn store(&mut self, table: RouteTable) {
        let has_ports = !table.routes.is_empty() || !table.kept_ports.is_empty();
        if has_ports || table.closes_task_ports || self.directory.exists() {
            let mut bytes = Vec::new();
            frame::encode(&Encoder::message(Vec::new()).finish(&table), &mut bytes);
            write(&self.directory, TABLE_FILE, bytes).await;
        }
        self.table = Some(table);
    }

    /// Applies the table and the state of this host's tasks. Returns the time of the next retry.
    async fn apply(&mut self, tasks: &Tasks) -> Instant {
        let table = self.table.clone();
        if let Some(table) = &table {
            self.resolver
                .refresh(routes::hosts(table, &self.agent))
                .await;
        }
        // ORDER: a restricted port has its rules before it has a listener.
        let fixed = self.ports.fixed();
        let held = self.ports_of_forwarder(tasks, &fixed);
        let open = self.close_ports(tasks, &held).await;
        let (mut blocked, mut retry_at) = match &table {
            Some(table) => self.forward(table, tasks, &fixed).await,
            None => (Vec::new(), Instant::NEVER),
        };
        if let Some(table) = &table {
            self.edge.set_sites(self.sites(table, tasks));
        }
        if held != self.ports_of_forwarder(tasks, &fixed) {
            retry_at = Instant::ZERO;
        }
        if !open.is_empty() {
            retry_at = retry_at.min(clock::now() + timeouts::FIREWALL_RETRY_INTERVAL);
        }
        blocked.extend(open);
        self.set_blocked(blocked);
        retry_at
    }

    /// Configures the forwarders. Returns the ports that cannot be served, and the time of the next retry.
    async fn forward(
        &mut self,
        table: &RouteTable,
        tasks: &Tasks,
        fixed: &BTreeSet<u16>,
    ) -> (Vec<BlockedPort>, Instant) {
        let targets = local::targets(tasks);
        let hosts = self.keys.hosts(table, &self.resolver);
        let (routes, mut is_complete) =
            routes::resolve(table, &self.agent, &targets, &hosts, &self.resolver);
        let jobs = table
            .routes
            .iter()
            .map(|it| (it.exposed.port, it.job.clone()));
        self.ports.set_exposed(jobs.collect());
        is_complete &= self.adopt().await;
        let reserved = self.listeners.reserved();
        let forwarded = table.routes.iter();
        let forwarded = forwarded.filter(|it| local::is_forwarded(it, tasks, fixed));
        let kept = local::ports_to_hold(table, tasks, fixed);
        let mut blocked = self
            .listeners
            .update(forwarded, &kept, |it| self.tasks.of_job(it));
        is_complete &= kept.keys().all(|it| self.listeners.is_settled(*it));
        if reserved != self.listeners.reserved() {
            let ports = json!(self.listeners.reserved()).to_string();
            write(&self.directory, RESERVED_FILE, ports.into()).await;
        }
        let is_held = |it: &u16| fixed.contains(it) || self.listeners.is_public(*it) == Some(true);
        self.ports.set_public(routes::public_ports(table, is_held));
        is_complete &= self.networks.update(tasks, self.ports.exposed()).await;
        let guard = self.firewall.guard.clone();
        let has_ports = !routes.is_empty() || self.listeners.has_placeholders();
        let is_needed = has_ports || !targets.is_empty() || guard.is_some();
        let active = match self.active(is_needed).await {
            Ok(active) => active,
            Err(error) => {
                // Refusing clients is better than leaving them in a backlog that nobody accepts from.
                self.listeners
                    .update(std::iter::empty(), &kept, |_| Vec::new());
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
        let stops = local::stops(table, tasks);
        self.tasks.set_transferring(&stops);
        let current = Configuration {
            stops,
            routes,
            targets,
            keys: self.keys.shared(),
            hosts: hosts.into_values().collect(),
            guard,
        };
        is_complete &= self.configure(&current, active).await;
        let (unreachable, mut retry_at) = self.reachability.update(&current.routes);
        if !is_complete || !blocked.is_empty() {
            retry_at = retry_at.min(clock::now() + timeouts::FORWARDER_RETRY_INTERVAL);
        }
        blocked.extend(unreachable);
        (blocked, retry_at)
    }

    /// Sends the configuration to every forwarder, and the listeners to the `active` one. Returns whether all took it.
    async fn configure(&mut self, current: &Configuration, active: Option<String>) -> bool {
        let mut is_complete = true;
        // ORDER: the new forwarder accepts before the old one stops.
        let mut names: Vec<String> = self.processes.keys().cloned().collect();
        names.sort_by_key(|name| Some(name) != active.as_ref());
        for name in names {
            let listeners = (Some(&name) == active.as_ref()).then_some(&self.listeners);
            let Some(process) = self.processes.get_mut(&name) else {
                continue;
            };
            if let Err(error) = process
                .configure(current.clone(), listeners, &self.networks)
                .await
            {
                log::debug!("cannot configure forwarder {name}: {error}");
                self.processes.remove(&name);
                is_complete = false;
            }
        }
        is_complete
    }

    fn set_blocked(&mut self, blocked: Vec<BlockedPort>) {
        for BlockedPort {
            port,
            reason,
            is_open,
        } in blocked.iter().filter(|it| !self.blocked.contains(it))
        {
            if *is_open {
                log::error!(
                    "cannot close the task ports behind port {port} to other machines: {reason}"
                );
            } else {
                log::error!("cannot forward port {port}: {reason}; retrying");
            }
        }
        for BlockedPort { port, .. } in self.blocked.iter().filter(|it| !it.is_open) {
            if blocked.iter().all(|it| it.port != *port || it.is_open) {
                log::info!("port {port} is no longer blocked");
            }
        }
        self.blocked = blocked;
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
                    self.listeners.adopt(listeners, process.link_port);
                    if process.identifies_hosts {
                        self.processes.insert(name, process);
                        continue;
                    }
                    // The agent holds its listeners now, so new clients wait for the current forwarder.
                    log::warn!(
                        "stopping an unsupported forwarder; its open connections are closed"
                    );
                    process.stop().await;
                    // The next attempt removes its socket.
                    is_complete = false;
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
    async fn active(&mut self, is_needed: bool) -> io::Result<Option<String>> {
        if !is_needed {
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
            self.next_start = clock::now() + timeouts::FORWARDER_RETRY_INTERVAL;
            let process = Process::start(&self.executable, &self.directory, &name).await?;
            log::info!("started the forwarder");
            self.processes.insert(name.clone(), process);
        }
        Ok(name)
    }
}

/// Handles the forwarders' messages until one of them exits.
async fn await_forwarder_exit(
    processes: &mut BTreeMap<String, Process>,
    directory: &Path,
    routing: &Routing,
    tasks: &ExposedTasks,
) {
    let name = future::poll_fn(|context| {
        let exited = processes
            .iter()
            .find(|(_, it)| it.poll_exit(routing, tasks, context).is_ready());
        exited.map_or(Poll::Pending, |(name, _)| Poll::Ready(name.clone()))
    });
    let name = name.await;
    if processes.remove(&name).is_some_and(|it| it.has_listeners()) {
        log::error!(
            "the forwarder exited unexpectedly; restarting it. {}",
            process::stderr(directory)
        );
    } else {
        log::info!("the forwarder exited after its last connection");
    }
}

async fn write(directory: &Path, name: &str, bytes: Vec<u8>) {
    let (directory, path) = (directory.to_owned(), directory.join(name));
    // DURABILITY: a sync would delay the routes. A file that a power failure has corrupted is ignored.
    rt::unblock(move || {
        let temporary = path.with_extension("new");
        let written = create_directory(&directory).and_then(|()| fs::write(&temporary, bytes));
        if let Err(error) = written.and_then(|()| fs::rename(temporary, &path)) {
            log::warn!("cannot write {}: {error}", path.display());
        }
    })
    .await;
}

fn create_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
}

fn load(directory: &Path) -> Option<RouteTable> {
    let bytes = fs::read(directory.join(TABLE_FILE)).ok()?;
    let (payload, _) = frame::decode(&bytes, 0, MESSAGE_BYTES_MAX).ok()??;
    Decoder::message(payload).finish().ok()
}
