//! Translates the leader's route table for the edge.

use super::local::Tasks;
use super::{Supervisor, routes};
use crate::edge::Sites;
use aurora_model::edge;
use aurora_protocol::routes::{Route, RouteTable};

impl Supervisor {
    pub(super) fn sites(&self, table: &RouteTable, tasks: &Tasks) -> Sites {
        let mut sites = Sites::default();
        let own = edge::job()
            .map(|it| self.tasks.of_job(&it))
            .unwrap_or_default();
        let Some(task) = own
            .iter()
            .filter_map(|it| tasks.get(it))
            .find(|it| !it.is_terminal)
        else {
            return sites;
        };
        sites.task = Some(task.directory.clone());
        let edge_routes = table.routes.iter().filter(|it| edge::is_edge(&it.job));
        for backend in edge_routes.flat_map(Route::all_backends) {
            if backend.agent == self.agent {
                sites.is_listed = task.is_ready;
            } else {
                sites.peers.extend(routes::address(backend, &self.resolver));
            }
        }
        let mut served = Vec::from_iter(table.routes.iter().filter(|it| self.is_served(it, tasks)));
        // While a job changes its port, two routes have its domains. The one with more ready tasks sorts last and wins.
        served
            .sort_by_cached_key(|route| route.all_backends().filter(|it| !it.is_fallback).count());
        for route in served {
            for name in &route.domains {
                sites.ports.insert(name.clone(), route.exposed.port);
            }
        }
        sites
    }

    /// If another program holds the port on loopback, a domain would publish that program.
    fn is_served(&self, route: &Route, tasks: &Tasks) -> bool {
        let port = route.exposed.port;
        let mut direct = tasks
            .values()
            .filter(|it| it.may_serve() && it.targets.contains(&port));
        self.listeners.is_public(port).is_some() || direct.next().is_some()
    }
}
