//! Warns that clients may still connect to the public ports of a drained host.
//!
//! The forwarder outlives its agent, but then receives no routes. After the next deploy it has only stopped backends.

use super::connection;
use crate::health::cluster::{is_drained, list};
use aurora_engine::view::View;
use aurora_model::edge::is_edge;
use aurora_protocol::routes::OUTDATED_ROUTES_NOTE;
use aurora_storage::Tables;
use aurora_thrift::api::{AgentConnection, Problem};
use std::collections::BTreeSet;

/// Lists the public ports of all jobs except the edge, or returns `None` if there is nothing to warn about.
fn public_ports(tables: &Tables) -> Option<String> {
    // Clients of a single host have no alternative.
    if tables.hosts().count() < 2 {
        return None;
    }
    let mut ports = BTreeSet::new();
    for task in tables.exposed_tasks().filter(|it| !is_edge(it.job())) {
        let exposed = task.config.runtime.expose.iter();
        ports.extend(exposed.filter(|it| it.is_public).map(|it| it.port));
    }
    if ports.is_empty() {
        return None;
    }
    let ports = Vec::from_iter(ports.iter().map(u16::to_string));
    Some(list(ports.iter().map(String::as_str)))
}

/// Returns the warnings for an operator who is about to drain these hosts.
pub fn drain_warnings<'a>(
    tables: &Tables,
    hosts: impl IntoIterator<Item = &'a String>,
) -> Vec<String> {
    let known = Vec::from_iter(hosts.into_iter().filter_map(|it| tables.host(it)));
    let mut warnings = Vec::new();
    if known.is_empty() {
        return warnings;
    }
    for record in &known {
        if tables
            .tasks_on_agent(&record.agent)
            .any(|it| is_edge(it.job()))
        {
            let host = &record.host;
            warnings.push(format!(
                "{host} will stop serving ports 80 and 443. Point your domains to other hosts."
            ));
        }
    }
    if let Some(ports) = public_ports(tables) {
        let names = list(known.iter().map(|it| it.host.as_str()));
        warnings.push(format!(
            "Take {names} out of your load balancer or DNS. Requests to the public ports ({ports}) of a drained host \
             can fail once its agent or its per-host jobs stop."
        ));
    }
    warnings
}

/// Returns a note for each drained host without an agent. A problem would alert during planned maintenance.
pub(crate) fn notes(tables: &Tables, view: &View) -> Vec<Problem> {
    let mut hosts = Vec::from_iter(tables.hosts().filter(|it| is_drained(it)));
    hosts.retain(|it| connection(view, it) == AgentConnection::Disconnected);
    // Avoid scanning all exposed tasks in the common case.
    if hosts.is_empty() {
        return Vec::new();
    }
    let Some(ports) = public_ports(tables) else {
        return Vec::new();
    };
    let remedy = "Keep that host out of your load balancer or DNS until it is back in service.";
    let mut notes = Vec::new();
    for record in hosts {
        let host = &record.host;
        notes.push(Problem {
            kind: Some(OUTDATED_ROUTES_NOTE.to_owned()),
            subject_type: Some("host".to_owned()),
            subject: Some(host.clone()),
            summary: Some(format!(
                "requests to drained host {host} can fail: its agent is not connected"
            )),
            detail: Some(format!(
                "its public ports ({ports}) do not forward to new instances"
            )),
            remedy: Some(remedy.to_owned()),
            ..Problem::default()
        });
    }
    notes
}
