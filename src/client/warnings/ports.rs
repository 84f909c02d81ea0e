//! Ports on which the task does not seem to listen.

use super::Job;
use aurora_model::ExposedPort;

pub(super) fn numeric_names(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    for ExposedPort { name, port, .. } in &job.runtime.expose {
        if let Ok(name) = name.parse::<u16>() {
            messages.push(format!(
                "exposes port {port} under the name '{name}'. To forward port {name} to {port}, write \
                 Expose('http', {name}, target={port})."
            ));
        }
    }
    messages
}

/// Warns about each `Expose` whose port is never passed to the task, which therefore cannot become ready.
pub(super) fn unused_exposed_ports(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    if job.source.has_unread_templates {
        return messages;
    }
    for exposed in &job.runtime.expose {
        let ExposedPort { name, port, .. } = exposed;
        if exposed.target.is_none() && !job.source.passed_ports.contains(name) {
            messages.push(format!(
                "port {port} is forwarded to {{{{thermos.ports[{name}]}}}}, which no cmdline or env uses. \
                 The task becomes ready only if it listens there, not on {port}; for a fixed port, set `target`. \
                 In a job with `command`, $PORT is the first port of `expose`, unless `env` sets it."
            ));
        }
    }
    messages
}

pub(super) fn unused_announced_port(job: &Job<'_>) -> Option<String> {
    let announce = job.fields.announce.as_ref()?;
    let primary = &announce.primary_port;
    if job.source.referenced_ports.contains(primary) || announce.portmap.contains_key(primary) {
        return None;
    }
    Some(format!(
        "announced port {primary} is neither used by a process nor in the portmap"
    ))
}
