//! Finds a task's open ports that its owner may assume to be closed. The agent's firewall closes only the ports behind
//! an `Expose`.

use aurora_executor::os::{listening_sockets, proc};
use aurora_protocol::order::Order;
use std::collections::BTreeSet;

const PORTS_MAX: usize = 8;

/// Finds nothing for a task in a private network, whose sockets are not in the host's socket table.
pub(super) fn find_undeclared_ports(pids: &[i32], order: &Order) -> Vec<u16> {
    let sockets = pids.iter().copied().flat_map(proc::sockets_of);
    let inodes = BTreeSet::from_iter(sockets.map(|(_, inode)| inode));
    if inodes.is_empty() {
        return Vec::new();
    }
    // A job that exposes nothing publishes its named ports itself, as with Apache Aurora.
    let expose = &order.runtime.expose;
    let is_known = |name: &str| expose.is_empty() || expose.iter().any(|it| it.name == name);
    let mut ports = BTreeSet::new();
    for socket in listening_sockets().filter(|it| inodes.contains(&it.inode)) {
        let port = socket.address.port();
        let is_declared = order.ports.iter().any(|it| it.1 == port && is_known(&it.0));
        if !is_declared && !socket.address.ip().to_canonical().is_loopback() {
            ports.insert(port);
        }
    }
    ports.into_iter().take(PORTS_MAX).collect()
}
