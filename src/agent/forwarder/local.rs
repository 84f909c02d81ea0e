//! This host's own tasks as backends, and their private networks.

use super::firewall::ClosedPorts;
use crate::host::ExposedTask;
use aurora_executor::network::PrivateNetwork;
use aurora_forwarder::control::Backend;
use aurora_model::{ExposedPort, TaskId};
use aurora_net::rt;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) type Tasks = BTreeMap<TaskId, ExposedTask>;

/// The ready tasks, by task and exposed port.
pub(super) type Targets = BTreeMap<(TaskId, u16), Backend>;

pub(super) fn targets(tasks: &Tasks) -> Targets {
    let mut targets = Targets::new();
    for (id, task) in tasks.iter().filter(|(_, it)| it.is_ready) {
        for (exposed, port) in &task.ports {
            let is_ipv6 = task.ipv6_ports.contains(port);
            let ip: IpAddr = if is_ipv6 {
                Ipv6Addr::LOCALHOST.into()
            } else {
                Ipv4Addr::LOCALHOST.into()
            };
            let backend = Backend {
                task: Some(id.clone()),
                is_private: task.is_private,
                ..Backend::at((ip, *port).into())
            };
            targets.insert((id.clone(), exposed.port), backend);
        }
    }
    targets
}

/// Returns the task ports of the host that are not public, each with its exposed port.
pub(super) fn ports_to_close(tasks: &Tasks) -> impl Iterator<Item = &(ExposedPort, u16)> {
    let ports = tasks
        .values()
        .filter(|it| !it.is_private)
        .flat_map(|it| &it.ports);
    ports.filter(|(exposed, port)| !exposed.is_public || exposed.port != *port)
}

/// Returns the ports to close. `peers` gives the addresses that may reach the task ports behind an exposed port.
pub(super) fn closed_ports(tasks: &Tasks, peers: impl Fn(u16) -> BTreeSet<IpAddr>) -> ClosedPorts {
    ports_to_close(tasks)
        .map(|(exposed, port)| (*port, peers(exposed.port)))
        .collect()
}

/// The private networks of running tasks.
#[derive(Default)]
pub(super) struct Networks(pub(super) BTreeMap<TaskId, PrivateNetwork>);

impl Networks {
    /// Opens the networks of new tasks, and makes these ports available in all. Returns whether that succeeded.
    pub(super) async fn update(&mut self, tasks: &Tasks, exposed: BTreeSet<u16>) -> bool {
        let running = tasks
            .iter()
            .filter(|(_, it)| !it.is_terminal)
            .filter_map(|(id, it)| Some((id.clone(), it.directory.clone(), it.executor?)));
        let (running, mut previous): (Vec<_>, _) = (running.collect(), std::mem::take(&mut self.0));
        if running.is_empty() {
            return true;
        }
        let updated = rt::unblock(move || {
            let (mut networks, mut is_complete) = (BTreeMap::new(), true);
            for (id, directory, executor) in running {
                let opened = previous
                    .remove(&id)
                    .map_or_else(|| PrivateNetwork::open(&directory, executor, &exposed), Ok);
                let result = opened
                    .and_then(|it| networks.entry(id.clone()).or_insert(it).redirect(&exposed));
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
            (networks, is_complete)
        });
        let (networks, is_complete) = updated.await;
        self.0 = networks;
        is_complete
    }
}
