//! Decides which UIDs of this host may connect to the restricted ports, and logs the rejected connections.

use super::guard::Guard;
use super::local::Tasks;
use super::resolver::Resolver;
use super::routes;
use super::rules::{Place, REJECTED_SET, Restriction};
use crate::host::read_id_ranges;
use crate::timeouts;
use aurora_executor::isolation::IdRange;
use aurora_executor::network::HELPER_ID;
use aurora_forwarder::control::Clients;
use aurora_model::AgentId;
use aurora_net::rt;
use aurora_protocol::routes::RouteTable;
use nix::unistd::{Uid, User};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// A port that only some users may connect to.
#[derive(Clone, Debug)]
pub(super) struct RestrictedPort {
    place: Place,
    port: u16,
    /// The exposed port that it belongs to.
    pub(super) exposed: u16,
    clients: Clients,
}

/// Returns the restricted ports of this host's tasks.
pub(super) fn of_tasks(tasks: &Tasks) -> Vec<RestrictedPort> {
    let mut found = Vec::new();
    for task in tasks
        .values()
        .filter(|it| !it.is_private && !it.is_terminal)
    {
        for (exposed, port) in task.ports.iter().filter(|it| it.0.is_restricted()) {
            found.extend(task.job.iter().map(|job| RestrictedPort {
                place: Place::LocalTask,
                port: *port,
                exposed: exposed.port,
                clients: Clients::new(job, exposed),
            }));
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
            exposed,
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
        let running = tasks.values().filter(|it| is_listed(&it.role));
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
    /// The UIDs and ports in the firewall's set, which have been logged.
    logged: BTreeSet<(u32, u16)>,
}

impl Restrictions {
    pub(super) fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            ports: Vec::new(),
            users: Users::default(),
            logged: BTreeSet::new(),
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
        let looked_up = rt::unblock(move || {
            let with_uid = |name: String| match User::from_name(&name) {
                Ok(Some(user)) => Some((name, user.uid.as_raw())),
                Ok(None) | Err(_) => name.parse().ok().map(|uid| (name, uid)),
            };
            Users {
                accounts: names.into_iter().filter_map(with_uid).collect(),
                // No image starts while this file is invalid, and its task reports why.
                images: read_id_ranges(&data_dir).unwrap_or_default(),
            }
        });
        self.users = looked_up.await;
        let rule = |it: &RestrictedPort| Restriction {
            place: it.place,
            port: it.port,
            uids: self.users.uids(&it.clients, tasks),
        };
        self.ports.iter().map(rule).collect()
    }

    /// Whether some user has no account on this host, which may be created later.
    pub(super) fn lacks_account(&self) -> bool {
        let mut names = self.ports.iter().flat_map(|it| &it.clients.users);
        names.any(|it| !self.users.accounts.contains_key(it))
    }

    /// Logs what the firewall's `tables` reject, once a minute for each user and port.
    pub(super) async fn log_rejections(&mut self, tables: Vec<String>) -> Infallible {
        if self.ports.is_empty() || tables.is_empty() {
            std::future::pending::<()>().await;
        }
        loop {
            rt::tick(timeouts::REJECTION_POLL_INTERVAL).await;
            self.log_new_rejections(tables.clone()).await;
        }
    }

    pub(super) async fn log_new_rejections(&mut self, tables: Vec<String>) {
        if self.ports.is_empty() {
            return;
        }
        let (logged, images) = (self.logged.clone(), self.users.images.clone());
        let read = rt::unblock(move || {
            let rejected = read_rejected(&tables);
            let new = rejected.difference(&logged);
            let new = Vec::from_iter(new.map(|(uid, port)| (name_of(*uid, &images), *port)));
            (rejected, new)
        });
        let (rejected, new) = read.await;
        self.logged = rejected;
        for (user, port) in new {
            // Tasks on different hosts may have the same port.
            let ports = self.ports.iter().filter(|it| it.port == port);
            let message = |it: &RestrictedPort| match &user {
                Some(user) => it.clients.rejection(port, user),
                None => format!(
                    "rejected a connection from a private network to port {port} of {}; connect to localhost:{} instead",
                    it.clients.job, it.exposed
                ),
            };
            for message in BTreeSet::from_iter(ports.map(message)) {
                log::warn!("{message}");
            }
        }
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
