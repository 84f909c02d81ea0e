//! Explains the failed probes of a starting task that listens in the wrong place.
//!
//! This never fails a task: a server may open a port for metrics or clustering long before the exposed one.

use super::definition::Definition;
use super::os::{ListeningSocket, listening_sockets, proc};
use crate::supervise::CheckId;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::ExposedPort;
use aurora_model::failure_text::WRONG_LISTENER;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// Keeps the remedy within the length limit of a probe result.
const LISTED_MAX: usize = 4;

/// The listening sockets as of the last scan.
#[derive(Debug, Default)]
pub(super) struct TaskSockets {
    due: Option<Instant>,
    /// The addresses of the task's processes.
    own: Vec<SocketAddr>,
    /// The ports on which a probe reaches any process.
    reachable: Vec<u16>,
}

impl TaskSockets {
    /// Returns where the task listens instead, and the remedy, if `check` probes a closed port.
    pub(super) fn explain(
        &mut self,
        now: Instant,
        check: CheckId,
        definition: &Definition,
        exposed: &[ExposedPort],
    ) -> Option<String> {
        let exposed = exposed.get(check.0.checked_sub(definition.task.checks.len())?)?;
        let number = *definition.ports.get(&exposed.name)?;
        if now >= *self.due.get_or_insert(now + timeouts::PORT_SCAN_INTERVAL) {
            self.scan(now);
        }
        if self.reachable.contains(&number) {
            return None;
        }
        if let Some(address) = self.own.iter().find(|it| it.port() == number) {
            return Some(format!(
                "{WRONG_LISTENER} {address}, but is reached through localhost. Make it listen on 127.0.0.1 or \
                 0.0.0.0"
            ));
        }
        let mut others = BTreeSet::from_iter(self.own.iter().map(SocketAddr::port));
        others.retain(|port| !definition.ports.values().any(|named| named == port));
        let variable = ("PORT".to_owned(), number.to_string());
        describe(exposed, number, &others, definition.env.contains(&variable))
    }

    fn scan(&mut self, now: Instant) {
        *self = Self {
            due: Some(now + timeouts::PORT_SCAN_INTERVAL),
            ..Self::default()
        };
        let processes = proc::descendants_of(std::process::id().cast_signed()).unwrap_or_default();
        let sockets = processes.iter().flat_map(|it| proc::sockets_of(it.pid));
        let inodes = BTreeSet::from_iter(sockets.map(|(_, inode)| inode));
        if inodes.is_empty() {
            return;
        }
        for ListeningSocket { address, inode, .. } in listening_sockets() {
            let ip = address.ip();
            if ip.is_unspecified() || ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST {
                self.reachable.push(address.port());
            }
            if inodes.contains(&inode) {
                self.own.push(address);
            }
        }
    }
}

fn describe(
    exposed: &ExposedPort,
    number: u16,
    others: &BTreeSet<u16>,
    has_port_variable: bool,
) -> Option<String> {
    let name = &exposed.name;
    let first = others.first()?;
    let listed = Vec::from_iter(others.iter().take(LISTED_MAX).map(u16::to_string)).join(" and ");
    let wanted = if exposed.target.is_some() {
        number.to_string()
    } else if has_port_variable {
        format!("$PORT ({number})")
    } else {
        format!("{{{{thermos.ports[{name}]}}}} ({number})")
    };
    let fixed = ExposedPort {
        target: Some(*first),
        ..exposed.clone()
    };
    Some(format!(
        "{WRONG_LISTENER} port {listed}, but not on {wanted}. Make it listen there, or expose its port as {}",
        fixed.to_job_file()
    ))
}
