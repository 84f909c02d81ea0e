//! Translates the leader's route table for the forwarder.

use super::keys::Hosts;
use super::local::Targets;
use super::resolver::Resolver;
use aurora_forwarder::control;
use aurora_model::AgentId;
use aurora_protocol::routes::{Backend, Peer, Route, RouteTable};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Completes the backends whose agent the leader does not know, from the previous table. Others are dropped, because
/// their traffic could only go in clear text.
pub(super) fn inherit_links(table: &mut RouteTable, previous: Option<&RouteTable>, own: &AgentId) {
    let known = previous
        .iter()
        .flat_map(|it| &it.routes)
        .flat_map(|it| it.all_backends());
    let known: BTreeMap<_, _> = known.map(|it| (&it.agent, it.link_port)).collect();
    let complete = |it: &mut Backend| {
        if it.is_agent_unknown && it.agent != *own {
            let Some(port) = known.get(&it.agent) else {
                return false;
            };
            it.link_port = *port;
        }
        true
    };
    for route in &mut table.routes {
        route.backends.retain_mut(complete);
        route.linked.retain_mut(complete);
    }
}

/// Returns the other hosts that the table names.
pub(super) fn hosts<'a>(table: &'a RouteTable, own: &AgentId) -> BTreeSet<&'a str> {
    let backends = table
        .routes
        .iter()
        .flat_map(|it| it.all_backends())
        .map(|it| (&it.agent, &it.host));
    let peers = table
        .routes
        .iter()
        .flat_map(|it| &it.peers)
        .chain(&table.hosts)
        .map(|it| (&it.agent, &it.host));
    let others = backends.chain(peers).filter(|(agent, _)| *agent != own);
    others.map(|(_, host)| host.as_str()).collect()
}

/// Returns who may connect to a route's port, unless everyone may.
pub(super) fn clients(table: &RouteTable, route: &Route) -> Option<control::Clients> {
    let is_restricted = table.closes_task_ports && route.is_restricted;
    is_restricted.then(|| control::Clients::new(&route.job, &route.exposed.users))
}

/// Returns the addresses of the hosts that reach the task ports behind an exposed port even if those are restricted.
pub(super) fn peers(table: &RouteTable, port: u16, resolver: &Resolver) -> BTreeSet<IpAddr> {
    let routes = table.routes.iter().filter(|it| it.exposed.port == port);
    outer_addresses(routes.flat_map(|it| &it.peers), resolver)
}

/// Returns the addresses of these hosts, without loopback.
pub(super) fn outer_addresses<'a>(
    hosts: impl IntoIterator<Item = &'a Peer>,
    resolver: &Resolver,
) -> BTreeSet<IpAddr> {
    let addresses = hosts.into_iter().flat_map(|it| addresses(it, resolver));
    addresses.filter(|it| !it.is_loopback()).collect()
}

pub(super) fn addresses(peer: &Peer, resolver: &Resolver) -> impl Iterator<Item = IpAddr> {
    [resolver.get(&peer.host), observed(&peer.address)]
        .into_iter()
        .flatten()
}

/// Returns the public ports, without those that another program of this host may hold.
pub(super) fn public_ports(table: &RouteTable, is_held: impl Fn(&u16) -> bool) -> BTreeSet<u16> {
    let public = table.routes.iter().filter(|it| it.exposed.is_public);
    let ports = public.map(|it| it.exposed.port);
    ports.filter(is_held).collect()
}

fn observed(address: &Option<String>) -> Option<IpAddr> {
    address.as_ref()?.parse().ok()
}

/// Returns the address of a backend on another host.
pub(super) fn address(backend: &Backend, resolver: &Resolver) -> Option<IpAddr> {
    let resolved = resolver.get(&backend.host);
    // A name that resolves to loopback is correct only for another agent on this host.
    let ip = resolved
        .filter(|ip| !ip.is_loopback())
        .or(observed(&backend.address))
        .or(resolved)?;
    Some(ip.to_canonical())
}

/// Returns the routes for the forwarder, and whether every backend has an address. This host's own tasks count only
/// while they are among its `targets`, whatever the table says.
pub(super) fn resolve(
    table: &RouteTable,
    own: &AgentId,
    targets: &Targets,
    hosts: &Hosts,
    resolver: &Resolver,
) -> (Vec<control::Route>, bool) {
    let mut is_complete = true;
    let mut routes = Vec::new();
    for route in &table.routes {
        let port = route.exposed.port;
        let linked = route
            .linked
            .iter()
            .filter(|it| it.agent == *own || it.link_port.is_some());
        let backends = route.backends.iter().chain(linked);
        let backends = backends
            .filter(|it| !route.is_host_local || it.agent == *own)
            .filter_map(|backend| {
                let base = if backend.agent == *own {
                    targets.get(&(backend.task.clone(), port))?.clone()
                } else {
                    let ip = address(backend, resolver);
                    is_complete &= ip.is_some();
                    control::Backend {
                        task: Some(backend.task.clone()),
                        link_port: backend.link_port,
                        pair: hosts
                            .get(&backend.agent)
                            .and_then(|it| Some(it.key.as_ref()?.0)),
                        ..control::Backend::at((ip?, backend.port).into())
                    }
                };
                Some(control::Backend {
                    is_fallback: backend.is_fallback || base.is_fallback,
                    uses_proxy_protocol: backend.uses_proxy_protocol,
                    ..base
                })
            });
        routes.push(control::Route {
            port,
            is_http: route.is_http || route.exposed.speaks_http(),
            is_watched: route.is_watched,
            clients: clients(table, route),
            backends: backends.collect(),
        });
    }
    (routes, is_complete)
}
