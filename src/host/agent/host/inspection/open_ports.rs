//! Finds a task's open ports that its owner may assume to be closed. Unless the task is isolated, the agent's firewall
//! closes only the ports behind an `Expose`.

use crate::host::exposed::{ExposedTasks, known_ports};
use aurora_executor::os::{listening_sockets, proc};
use aurora_model::job_data::JobData;
use aurora_protocol::order::Order;
use std::collections::BTreeSet;

const PORTS_MAX: usize = 8;

/// Finds nothing for a task in a private network, whose sockets are not in the host's socket table.
pub(super) fn find_undeclared_ports(pids: &[i32], order: &Order, tasks: &ExposedTasks) -> Vec<u16> {
    if tasks.closes_other_ports(order) {
        return Vec::new();
    }
    let sockets = pids.iter().copied().flat_map(proc::sockets_of);
    let inodes = BTreeSet::from_iter(sockets.map(|(_, inode)| inode));
    if inodes.is_empty() {
        return Vec::new();
    }
    let known = known_ports(order, &JobData::parse(&order.data));
    let mut ports = BTreeSet::new();
    for socket in listening_sockets().filter(|it| inodes.contains(&it.inode)) {
        let port = socket.address.port();
        if !known.contains(&port) && !socket.address.ip().to_canonical().is_loopback() {
            ports.insert(port);
        }
    }
    ports.into_iter().take(PORTS_MAX).collect()
}
