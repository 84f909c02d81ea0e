//! Decides which UIDs of this host may connect to the restricted ports, and reports the rejected connections.

use super::guard::Guard;
use super::local::Tasks;
use super::resolver::Resolver;
use super::routes;
use super::rules::{Place, REJECTED_SET, Restriction};
use crate::host::read_id_ranges;
use crate::session::Routing;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_executor::isolation::IdRange;
use aurora_executor::network::HELPER_ID;
use aurora_forwarder::control::Clients;
use aurora_model::{AgentId, ExposedPort};
use aurora_net::rt;
use aurora_protocol::routes::RouteTable;
use nix::unistd::{Uid, User};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// A port that only some users may connect to.
#[derive(Clone, Debug)]
pub(super) struct RestrictedPort {
    place: Place,
    port: u16,
    /// The exposed port that it belongs to; `None` for a temporary task.
    exposed: Option<u16>,
    clients: Clients,
}

impl RestrictedPort {
    /// The port under which problems are reported.
    pub(super) fn number(&self) -> u16 {
        self.exposed.unwrap_or(self.port)
    }

    /// Returns the line for the log. A private network has no `user`.
    fn rejection(&self, user: Option<&str>) -> String {
        let (port, job) = (self.port, &self.clients.job);
        match (self.exposed, user) {
            // Other hosts reach an assigned port only if it is announced.
            (Some(exposed), Some(user)) if self.place != Place::LocalTask && exposed != port => {
                format!(
                    "{}; then connect to localhost:{exposed}",
                    self.clients.rejection(port, user)
                )
            }
            (Some(_), Some(user)) => self.clients.rejection(port, user),
            (Some(exposed), None) => format!(
                "rejected a connection from a private network to port {port} of {job}; connect to \
                 localhost:{exposed} instead"
            ),
            (None, _) => format!(
                "rejected a connection of {} to port {port} of {job}; connect to a command of aurora run as its role \
                 or as root",
                user.unwrap_or("a private network")
            ),
        }
    }
}

/// Returns the restricted ports of this host's tasks. That includes those that are `closed` only for a temporary task,
/// which may run a job's server on its data.
pub(super) fn of_tasks(tasks: &Tasks, closed: &BTreeMap<u16, Option<u16>>) -> Vec<RestrictedPort> {
    let mut found = Vec::new();
    for task in tasks
        .values()
        .filter(|it| !it.is_private && !it.is_terminal)
    {
        let Some(job) = &task.job else { continue };
        let mut add = |port: &u16, exposed: Option<&ExposedPort>| {
            found.push(RestrictedPort {
                place: Place::LocalTask,
                port: *port,
                exposed: exposed.map(|it| it.port),
                clients: Clients::new(job, exposed.map_or(&[], |it| &it.users)),
            });
        };
        for (exposed, port) in task.ports.iter().filter(|it| it.0.is_restricted()) {
            add(port, Some(exposed));
        }
        let all = task.temporary_ports.iter().chain(&task.targets);
        all.filter(|it| closed.get(it) == Some(&None))
            .for_each(|it| add(it, None));
    }
    // Runs do not reserve their targets. If two roles have one port, either may be the one that listens there.
    let owners = Vec::from_iter(found.iter().map(|it| (it.port, it.clients.users.clone())));
    for it in found.iter_mut().filter(|it| it.exposed.is_none()) {
        if owners
            .iter()
            .any(|(port, users)| *port == it.port && *users != it.clients.users)
        {
            it.clients.users.clear();
        }
    }
    found
}

/// Returns the restricted ports of other hosts' tasks, and those among the `forwarded` ones.
pub(super) fn of_routes(
    table: &RouteTable,
    forwarded: &BTreeSet<u16>,
    own: &AgentId,
    resolver: &Resolver,
) -> Vec<RestrictedPort> {
    let mut found = Vec::new();
    for route in &table.routes {
        let (exposed, Some(clients)) = (route.exposed.port, routes::clients(table, route)) else {
            continue;
        };
        let mut places = Vec::from_iter(forwarded.get(&exposed).map(|it| (Place::Forwarder, *it)));
        for (agent, port) in route.task_ports.iter().filter(|it| it.0 != *own) {
            let hosts = table.hosts.iter().filter(|it| it.agent == *agent);
            let ips = routes::outer_addresses(hosts, resolver).into_iter();
            places.extend(ips.map(|ip| (Place::RemoteTask(ip), *port)));
        }
        found.extend(places.into_iter().map(|(place, port)| RestrictedPort {
            place,
            port,
            exposed: Some(exposed),
            clients: clients.clone(),
        }));
    }
    found
}

/// The UIDs behind the names of users.
#[derive(Debug, Default)]
struct Users {
    accounts: BTreeMap<String, u32>,
    images: Vec<(String, IdRange)>,
}

impl Users {
    /// A role's task may run as another user, and its image as any in the role's range.
    fn uids(&self, clients: &Clients, tasks: &Tasks) -> Vec<RangeInclusive<u32>> {
        let is_listed = |name: &String| clients.users.contains(name);
        let accounts = clients.users.iter().filter_map(|it| self.accounts.get(it));
        let running = tasks.values();
        let running = running.filter(|it| !it.is_private && is_listed(&it.role));
        let single = BTreeSet::from_iter(accounts.copied().chain(running.map(|it| it.uid)));
        let images = self.images.iter().filter(|it| is_listed(&it.0));
        let single = single.into_iter().map(|it| it..=it);
        single.chain(images.map(|it| it.1.ids())).collect()
    }
}

#[derive(Debug)]
pub(super) struct Restrictions {
    data_dir: PathBuf,
    ports: Vec<RestrictedPort>,
    users: Users,
    next_lookup: Instant,
    /// The UIDs and ports in the firewall's set, each with the time at which it is logged again.
    logged: BTreeMap<(u32, u16), Instant>,
}

impl Restrictions {
    pub(super) fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            ports: Vec::new(),
            users: Users::default(),
            next_lookup: Instant::ZERO,
            logged: BTreeMap::new(),
        }
    }

    /// Looks up the users of these ports, and returns the firewall's rules.
    pub(super) async fn update(
        &mut self,
        ports: Vec<RestrictedPort>,
        tasks: &Tasks,
    ) -> Vec<Restriction> {
        self.ports = ports;
        if self.ports.is_empty() {
            return Vec::new();
        }
        let names = self.ports.iter().flat_map(|it| it.clients.users.clone());
        let (names, data_dir) = (BTreeSet::from_iter(names), self.data_dir.clone());
        let looked_up = rt::unblock(move || Users {
            accounts: names.into_iter().filter_map(with_uid).collect(),
            // No image starts while this file is invalid, and its task reports why.
            images: read_id_ranges(&data_dir).unwrap_or_default(),
        });
        self.users = looked_up.await;
        let rule = |it: &RestrictedPort| Restriction {
            place: it.place,
            port: it.port,
            uids: self.users.uids(&it.clients, tasks),
        };
        self.ports.iter().map(rule).collect()
    }

    /// Completes when a user has got an account on this host. Until then, reports what the firewall's `tables` reject.
    pub(super) async fn change(&mut self, tables: Vec<String>, routing: &Routing) {
        if self.ports.is_empty() || tables.is_empty() {
            return std::future::pending().await;
        }
        loop {
            rt::tick(timeouts::REJECTION_POLL_INTERVAL).await;
            self.report_rejections(tables.clone(), routing).await;
            if clock::now() >= self.next_lookup {
                self.next_lookup = clock::now() + timeouts::FIREWALL_RETRY_INTERVAL;
                let names = self.ports.iter().flat_map(|it| it.clients.users.clone());
                let missing =
                    BTreeSet::from_iter(names.filter(|it| !self.users.accounts.contains_key(it)));
                if rt::unblock(move || missing.into_iter().any(|it| with_uid(it).is_some())).await {
                    return;
                }
            }
        }
    }

    /// Logs and reports each user and port once a minute.
    pub(super) async fn report_rejections(&mut self, tables: Vec<String>, routing: &Routing) {
        if self.ports.is_empty() {
            return;
        }
        let rejected = read_rejected(&tables);
        // A busy client is back in the set before a poll can see that its entry has expired.
        let now = clock::now();
        self.logged
            .retain(|key, next| rejected.contains(key) && now < *next);
        let new = Vec::from_iter(
            rejected
                .into_iter()
                .filter(|it| !self.logged.contains_key(it)),
        );
        if new.is_empty() {
            return;
        }
        let next = now + timeouts::REJECTION_LOG_INTERVAL;
        let logged = Vec::from_iter(new.iter().map(|it| (*it, next)));
        let images = self.users.images.clone();
        let with_name = move |(uid, port)| (name_of(uid, &images), port);
        let new = rt::unblock(move || Vec::from_iter(new.into_iter().map(with_name))).await;
        self.logged.extend(logged);
        for (user, port) in new {
            // Tasks on different hosts may have the same port.
            let ports = self.ports.iter().filter(|it| it.port == port);
            for exposed in ports.clone().filter_map(|it| it.exposed) {
                routing.add_rejected_client(exposed, user.clone());
            }
            for message in BTreeSet::from_iter(ports.map(|it| it.rejection(user.as_deref()))) {
                log::warn!("{message}");
            }
        }
    }
}

fn with_uid(name: String) -> Option<(String, u32)> {
    match User::from_name(&name) {
        Ok(Some(user)) => Some((name, user.uid.as_raw())),
        Ok(None) | Err(_) => name.parse().ok().map(|uid| (name, uid)),
    }
}

/// A table that has just been flushed has nothing to report.
fn read_rejected(tables: &[String]) -> BTreeSet<(u32, u16)> {
    let Ok(socket) = Guard::open() else {
        return BTreeSet::new();
    };
    let keys = tables.iter().flat_map(|it| socket.keys(it, REJECTED_SET));
    let parse = |key: Vec<u8>| {
        let (uid, rest) = key.split_first_chunk()?;
        let port = u16::from_be_bytes(*rest.first_chunk()?);
        Some((u32::from_ne_bytes(*uid), port))
    };
    keys.flatten().filter_map(parse).collect()
}

/// Returns the entry of `users` that would admit a UID. All private networks share one, so there is none for it.
fn name_of(uid: u32, images: &[(String, IdRange)]) -> Option<String> {
    if uid == HELPER_ID {
        return None;
    }
    let role = images.iter().find(|it| it.1.ids().contains(&uid));
    let account = || Some(User::from_uid(Uid::from_raw(uid)).ok()??.name);
    let name = role.map(|it| it.0.clone()).or_else(account);
    Some(name.unwrap_or_else(|| uid.to_string()))
}
