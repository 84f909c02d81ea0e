//! Finds the task ports that other machines can reach although they are not public.

use super::Finding;
use super::cluster::list;
use aurora_engine::view::View;
use aurora_model::{JobKey, ProblemKind, ScheduleStatus};
use aurora_storage::Tables;
use std::collections::BTreeMap;

/// Returns at most one finding per job. This visits every exposed task, unless all hosts close their ports.
pub(crate) fn open_ports(tables: &Tables, view: &View) -> Vec<Finding> {
    if view.quickstart_host().is_some() {
        return Vec::new();
    }
    if view.closes_task_ports && view.open_ports.is_empty() {
        return Vec::new();
    }
    let mut found = BTreeMap::new();
    for task in tables
        .exposed_tasks()
        .filter(|it| it.status == ScheduleStatus::Running)
    {
        let (runtime, Some(agent), Some(host)) = (&task.config.runtime, &task.agent, &task.host)
        else {
            continue;
        };
        for exposed in runtime
            .expose
            .iter()
            .filter(|_| !runtime.has_private_network())
        {
            let port = task.ports.get(&exposed.name);
            // A task that listens on its public port itself is meant to be reachable there.
            let Some(port) = port.filter(|it| !exposed.is_public || **it != exposed.port) else {
                continue;
            };
            let mut failures = view.open_ports.get(agent).into_iter().flatten();
            let (cause, remedy) = match failures.find(|it| it.port == exposed.port) {
                _ if !view.closes_task_ports => (
                    "this cluster does not close task ports",
                    "Run 'sudo aurora setting set close_task_ports true', or use a firewall",
                ),
                Some(it) => (
                    it.reason.as_str(),
                    "Run that host's agent as root, with the package nftables",
                ),
                None => continue,
            };
            let (ports, _) = found
                .entry(task.job())
                .or_insert((Vec::new(), (cause, remedy)));
            ports.push(format!("{port} on {host}"));
        }
    }
    let finding = |(job, (ports, (cause, remedy))): (&JobKey, (Vec<String>, (&str, &str)))| {
        let summary = format!(
            "{job} is open to other machines at task port {}, unless it listens only on loopback",
            list(ports.iter().map(String::as_str))
        );
        Finding::of_job(ProblemKind::PortOpen, job, &summary, format!("{remedy}."))
            .with_detail(Some(cause))
    };
    found.into_iter().map(finding).collect()
}
