//! The ports that a job requests.

use super::convert::{items, text};
use super::render::UnboundRef;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The target of a name in the port map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PortTarget {
    /// A named port.
    Name(String),
    /// A fixed port number.
    Number,
}

/// Returns the port names that a job's processes, `env` and `expose` use.
pub(super) fn referenced(job: &Value, open: &[UnboundRef]) -> BTreeSet<String> {
    let exposed = items(&job["expose"]).filter_map(|it| text(&it["name"]));
    passed(open).into_iter().chain(exposed).collect()
}

/// Returns the names of the ports whose numbers are passed to the job's processes.
pub(super) fn passed(open: &[UnboundRef]) -> BTreeSet<String> {
    let fields = [".task.processes[", ".env[", ".entrypoint[", ".command"];
    let requests = |field: &str| fields.iter().any(|it| field.starts_with(it));
    let open = open.iter().filter(|open| requests(&open.field));
    let named = open.filter_map(|open| open.reference.port().map(str::to_owned));
    named.collect()
}

/// Resolves each alias in a port map to its final target. A cycle is an error.
pub(super) fn resolved(portmap: &Value) -> Result<BTreeMap<String, PortTarget>, String> {
    let target_of = |name: &str| portmap[name].as_str();
    let mut ends = BTreeMap::new();
    for name in portmap
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, _)| name)
    {
        let mut seen = vec![name.as_str()];
        let mut last = name.as_str();
        while let Some(target) = target_of(last).filter(|target| *target != last) {
            if let Some(start) = seen.iter().position(|one| *one == target) {
                let cycle = seen.split_off(start).join(" -> ");
                return Err(format!("the port names form a cycle: {cycle} -> {target}"));
            }
            seen.push(target);
            last = target;
        }
        let is_number = !last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit());
        let end = if is_number {
            PortTarget::Number
        } else {
            PortTarget::Name(last.to_owned())
        };
        ends.insert(name.clone(), end);
    }
    Ok(ends)
}

/// Returns the names of the requested ports, sorted.
pub(super) fn requested(
    referenced: &BTreeSet<String>,
    ends: &BTreeMap<String, PortTarget>,
) -> Vec<String> {
    let by_process = referenced.iter().map(|name| {
        ends.get(name)
            .cloned()
            .unwrap_or_else(|| PortTarget::Name(name.clone()))
    });
    let wanted: BTreeSet<String> = by_process
        .chain(ends.values().cloned())
        .filter_map(|end| match end {
            PortTarget::Name(name) => Some(name),
            PortTarget::Number => None,
        })
        .collect();
    wanted.into_iter().collect()
}
