//! This host's own tasks as backends, and their private networks.

use super::foreign_sockets::Owner;
use super::rules::ClosedPorts;
use crate::host::ExposedTask;
use crate::timeouts;
use aurora_executor::network::{ExposedPorts, PrivateNetwork};
use aurora_forwarder::control::{Backend, Stop};
use aurora_forwarder::host_addresses;
use aurora_model::{StopMode, TaskId};
use aurora_net::rt;
use aurora_protocol::routes::{Route, RouteTable};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) type Tasks = BTreeMap<TaskId, ExposedTask>;

/// The tasks that may get connections, by task and exposed port.
pub(super) type Targets = BTreeMap<(TaskId, u16), Backend>;

pub(super) fn targets(tasks: &Tasks) -> Targets {
    let mut targets = Targets::new();
    for (id, task) in tasks.iter().filter(|(_, it)| it.may_serve()) {
        for (exposed, port) in &task.ports {
            let is_ipv6 = task.ipv6_ports.contains(port);
            let ip: IpAddr = if is_ipv6 {
                Ipv6Addr::LOCALHOST.into()
            } else {
                Ipv4Addr::LOCALHOST.into()
            };
            let backend = Backend {
                task: Some(id.clone()),
                is_fallback: !task.is_ready,
                is_private: task.is_private,
                ..Backend::at((ip, *port).into())
            };
            targets.insert((id.clone(), exposed.port), backend);
        }
    }
    targets
}

/// Returns the entries of `table.stops` for this host's tasks whose kill request has arrived.
pub(super) fn stops(table: &RouteTable, tasks: &Tasks) -> Vec<Stop> {
    let mut stops = Vec::new();
    for (id, &mode) in &table.stops {
        let Some(task) = tasks
            .get(id)
            .filter(|it| it.is_withdrawn && !it.is_terminal)
        else {
            continue;
        };
        for (exposed, _) in &task.ports {
            if mode == StopMode::CloseConnections || exposed.may_finish_transfers() {
                stops.push(Stop {
                    task: id.clone(),
                    port: exposed.port,
                    drain_secs: exposed.drain_secs,
                    mode,
                });
            }
        }
    }
    stops
}

/// Returns the ports of stopped jobs that need placeholder sockets, and whether each is public. `fixed` are the ports
/// that tasks bind.
pub(super) fn ports_to_hold(
    table: &RouteTable,
    tasks: &Tasks,
    fixed: &BTreeSet<u16>,
) -> BTreeMap<u16, bool> {
    let mut ports = table.kept_ports.clone();
    if ports.is_empty() {
        return BTreeMap::new();
    }
    // A task needs the scheduler's permission for a privileged port.
    let first = aurora_executor::isolation::first_unprivileged_port();
    ports.retain(|port, _| *port >= first && !fixed.contains(port));
    // The role's own `aurora run` may start the server of a stopped job on its usual port.
    for task in tasks.values().filter(|it| !it.is_terminal) {
        ports.retain(|port, kept| kept.role != task.role || !task.targets.contains(port));
    }
    let ports = ports.into_iter();
    ports.map(|(port, kept)| (port, kept.is_public)).collect()
}

/// Returns the task ports of the host that are not public, each with its exposed port, if it has one.
pub(super) fn ports_to_close(tasks: &Tasks, routes: &[Route]) -> BTreeMap<u16, Option<u16>> {
    let tasks = || tasks.values().filter(|it| !it.is_private);
    let mut ports = BTreeMap::new();
    for task in tasks() {
        let all = task.temporary_ports.iter().chain(&task.targets);
        ports.extend(all.map(|port| (*port, None)));
    }
    // A temporary task may name a port that the forwarder or an instance serves publicly. That port must stay open.
    for route in routes {
        if route.exposed.is_public && !route.is_host_local {
            ports.remove(&route.exposed.port);
        }
    }
    for (exposed, port) in tasks().flat_map(|it| &it.ports) {
        if exposed.is_public && exposed.port == *port {
            ports.remove(port);
        } else {
            ports.insert(*port, Some(exposed.port));
        }
    }
    ports
}

/// Returns the restricted task ports that no other host needs: clients cannot look them up, and use the forwarder.
pub(super) fn unlisted_ports(tasks: &Tasks) -> BTreeSet<u16> {
    let tasks = tasks.values().filter(|it| !it.is_private);
    let mut ports = BTreeSet::new();
    for task in tasks {
        for (exposed, port) in task.ports.iter().filter(|it| it.0.is_restricted()) {
            if exposed.has_hidden_target() || exposed.target.is_none() && !task.is_announced {
                ports.insert(*port);
            }
        }
    }
    ports
}

/// Whether the forwarder listens on a route's port. It does not if a local task has that as one of its `fixed` ports:
/// clients reach that task directly.
pub(super) fn is_forwarded(route: &Route, tasks: &Tasks, fixed: &BTreeSet<u16>) -> bool {
    let port = route.exposed.port;
    let private = tasks.values().filter(|it| it.is_private);
    let mut private = private.flat_map(|it| &it.ports);
    !fixed.contains(&port) && (!route.is_host_local || private.any(|it| it.0.port == port))
}

/// Returns the closed targets, each with the tasks that may listen on it.
pub(super) fn target_owners(tasks: &Tasks, closed: &ClosedPorts) -> BTreeMap<u16, Owner> {
    // The target port of an `aurora run` may be another task's assigned port, whose socket must not count as foreign.
    let mut assigned = BTreeSet::<u16>::new();
    for task in tasks.values().filter(|it| !it.is_private) {
        let exposed = task.ports.iter().map(|(_, port)| port);
        assigned.extend(exposed.filter(|it| !task.targets.contains(it)));
        assigned.extend(&task.temporary_ports);
    }
    let is_watched = |port: &&u16| closed.contains_key(port) && !assigned.contains(*port);
    let mut owners = BTreeMap::<u16, Owner>::new();
    for task in tasks.values() {
        for port in task.targets.iter().filter(is_watched) {
            let owner = owners.entry(*port).or_default();
            owner.uids.insert(task.uid);
            owner.processes.extend(&task.processes);
        }
    }
    owners
}

/// The private networks of running tasks.
#[derive(Default)]
pub(super) struct Networks {
    pub(super) open: BTreeMap<TaskId, PrivateNetwork>,
    /// The host's addresses at the last update.
    addresses: Vec<IpAddr>,
}

impl Networks {
    /// Completes when the host's addresses have changed, if a network blocks them.
    pub(super) async fn address_change(&self) {
        if !self.open.values().any(|it| it.blocked.host) {
            return std::future::pending().await;
        }
        loop {
            rt::tick(timeouts::HOST_ADDRESS_POLL_INTERVAL).await;
            if rt::unblock(host_addresses).await != self.addresses {
                return;
            }
        }
    }

    /// Opens the networks of new tasks, and makes these ports available in all. Returns whether that succeeded.
    pub(super) async fn update(&mut self, tasks: &Tasks, exposed: ExposedPorts) -> bool {
        let running = tasks
            .iter()
            .filter(|(_, it)| it.is_private && !it.is_terminal)
            .filter_map(|(id, it)| Some((id.clone(), it.directory.clone(), it.executor?)));
        let (running, mut previous): (Vec<_>, _) =
            (running.collect(), std::mem::take(&mut self.open));
        if running.is_empty() {
            return true;
        }
        let updated = rt::unblock(move || {
            let (mut networks, mut is_complete) = (BTreeMap::new(), true);
            let addresses = host_addresses();
            for (id, directory, executor) in running {
                let opened = previous
                    .remove(&id)
                    .map_or_else(|| PrivateNetwork::open(&directory, executor, &exposed), Ok);
                let result = opened.and_then(|it| {
                    networks
                        .entry(id.clone())
                        .or_insert(it)
                        .update(&exposed, &addresses)
                });
                // The executor of a short task may just have exited.
                if let Err(error) = result
                    && aurora_executor::os::proc::stat(executor).is_some_and(|it| !it.is_zombie)
                {
                    log::warn!(
                        "task {id}: cannot connect its private network to the exposed ports: {error}"
                    );
                    is_complete = false;
                }
            }
            (networks, addresses, is_complete)
        });
        let (networks, addresses, is_complete) = updated.await;
        (self.open, self.addresses) = (networks, addresses);
        is_complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_protocol::routes::KeptPort;

    #[test]
    fn kept_port_is_released_only_for_a_task_of_its_role() {
        let kept = KeptPort {
            role: "dba".to_owned(),
            is_public: false,
        };
        let table = RouteTable {
            kept_ports: [(5432, kept)].into(),
            ..RouteTable::default()
        };
        for (role, is_held) in [("dba", false), ("shop", true)] {
            let task = ExposedTask {
                role: role.to_owned(),
                targets: vec![5432],
                ..ExposedTask::default()
            };
            let tasks = Tasks::from([(TaskId::new("run"), task)]);
            let held = ports_to_hold(&table, &tasks, &BTreeSet::new());
            assert_eq!(held.contains_key(&5432), is_held);
        }
    }
    use aurora_model::ExposedPort;

    #[test]
    fn target_of_a_run_does_not_open_the_assigned_port_of_another_task() {
        let exposed = ExposedPort {
            name: "http".to_owned(),
            port: 8000,
            is_public: false,
            check: None,
            uses_proxy_protocol: false,
            users: Vec::new(),
            drain_secs: 0,
            target: None,
            is_http: false,
        };
        let service = ExposedTask {
            ports: vec![(exposed, 31_005)],
            ..ExposedTask::default()
        };
        let command = ExposedTask {
            temporary_ports: vec![31_006],
            ..ExposedTask::default()
        };
        let intruder = ExposedTask {
            targets: vec![7000, 31_005, 31_006],
            ..ExposedTask::default()
        };
        let tasks = [("a", service), ("b", command), ("c", intruder)];
        let tasks = Tasks::from(tasks.map(|(id, task)| (TaskId::new(id), task)));
        let closed = ports_to_close(&tasks, &[]).into_keys();
        let closed: ClosedPorts = closed.map(|port| (port, BTreeSet::new())).collect();
        assert_eq!(closed.len(), 3);
        assert_eq!(
            Vec::from_iter(target_owners(&tasks, &closed).into_keys()),
            [7000]
        );
    }
}
