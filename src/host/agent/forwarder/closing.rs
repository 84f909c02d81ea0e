//! Derives the firewall's rules from the route table and this host's tasks.

use super::listeners::LOOPBACK;
use super::local::{self, Tasks};
use super::restrictions::RestrictedPort;
use super::rules::Rules;
use super::{Supervisor, restrictions, routes};
use aurora_executor::os::listening_sockets;
use aurora_protocol::routes::{BlockedPort, Route};
use std::cell::LazyCell;
use std::collections::BTreeSet;

impl Supervisor {
    /// Returns the restricted ports that the forwarder has or is about to get. A program that holds an exposed port
    /// keeps all of its clients.
    pub(super) fn ports_of_forwarder(&self, tasks: &Tasks, fixed: &BTreeSet<u16>) -> BTreeSet<u16> {
        let table = self.table.iter().filter(|it| it.closes_task_ports);
        let routes = table.flat_map(|it| &it.routes);
        let taken = LazyCell::new(|| {
            let addresses = listening_sockets().map(|it| it.address);
            let conflicting =
                addresses.filter(|it| it.ip().is_unspecified() || LOOPBACK.contains(&it.ip()));
            BTreeSet::from_iter(conflicting.map(|it| it.port()))
        });
        let is_held = |route: &&Route| {
            self.listeners.is_public(route.exposed.port).is_some()
                || local::is_forwarded(route, tasks, fixed) && !taken.contains(&route.exposed.port)
        };
        let held = routes.filter(|it| it.is_restricted).filter(is_held);
        held.map(|it| it.exposed.port).collect()
    }

    /// Closes the task ports, and restricts the `forwarded` ones too, unless the table leaves them open. Returns those
    /// for which that failed.
    pub(super) async fn close_ports(
        &mut self,
        tasks: &Tasks,
        forwarded: &BTreeSet<u16>,
    ) -> Vec<BlockedPort> {
        let is_on = self.table.as_ref().is_none_or(|it| it.closes_task_ports);
        let no_tasks = Tasks::new();
        let tasks = if is_on { tasks } else { &no_tasks };
        let (rules, ports) = self.rules(tasks, forwarded).await;
        let result = self.firewall.apply(&rules).await;
        self.tasks.set_closes_ports(is_on && result.is_ok());
        // Without a route table, it is unknown whether the cluster closes task ports at all, so report nothing.
        let (Err(error), Some(_)) = (result, &self.table) else {
            return Vec::new();
        };
        let open = |port| BlockedPort {
            port,
            reason: error.to_string(),
            is_open: true,
        };
        ports.into_iter().map(open).collect()
    }

    /// Returns the rules, and the ports that depend on them. An exposed port stands for the task ports behind it.
    async fn rules(&mut self, tasks: &Tasks, forwarded: &BTreeSet<u16>) -> (Rules, BTreeSet<u16>) {
        let (table, resolver) = (self.table.as_ref(), &self.resolver);
        let mut rules = Rules {
            hosts: routes::outer_addresses(table.iter().flat_map(|it| &it.hosts), resolver),
            ..Rules::default()
        };
        let closed = local::ports_to_close(tasks, table.map_or(&[], |it| &it.routes));
        let mut restricted = restrictions::of_tasks(tasks, &closed);
        let unlisted = local::unlisted_ports(tasks);
        if let Some(table) = table {
            restricted.extend(restrictions::of_routes(
                table,
                forwarded,
                &self.agent,
                resolver,
            ));
        }
        let mut ports = BTreeSet::from_iter(restricted.iter().map(RestrictedPort::number));
        for (port, exposed) in closed {
            let peers = rules.closed.entry(port).or_default();
            if let (Some(table), Some(exposed)) = (table, exposed) {
                *peers = routes::peers(table, exposed, resolver);
                // Any other host has to check its own users, which it cannot while its agent is down.
                if !unlisted.contains(&port) {
                    peers.extend(&rules.hosts);
                }
            }
            ports.insert(exposed.unwrap_or(port));
        }
        let mut owners = local::target_owners(tasks, &rules.closed);
        // A table that closes ports is always stored, so without one no connection is reset.
        let no_tasks = Tasks::new();
        let listeners = self
            .other_ports
            .update(table.map_or(&no_tasks, |_| tasks))
            .await;
        rules.listener_uids = listeners.uids.clone();
        rules.intended = listeners.intended.clone();
        for (port, task) in &listeners.of_tasks {
            rules.closed.insert(*port, rules.hosts.clone());
            rules.found.insert(*port);
            owners.extend(tasks.get(task).map(|it| (*port, it.into())));
        }
        ports.extend(&rules.found);
        rules.foreign = self.foreign_sockets.update(owners).await.clone();
        rules.restrictions = self.restrictions.update(restricted, tasks).await;
        (rules, ports)
    }
}
