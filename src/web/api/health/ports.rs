//! Finds the ports that other machines or other users can reach although they should not, and those that reject a user.

use super::Finding;
use super::cluster::list;
use aurora_engine::view::View;
use aurora_model::{JobKey, ProblemKind, ScheduleStatus};
use aurora_protocol::usage::RejectedClient;
use aurora_scheduler::usage::Usage;
use aurora_storage::Tables;
use std::collections::BTreeMap;

const HOST_REMEDY: &str = "Run that host's agent as root, with the package nftables";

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
                Some(it) => (it.reason.as_str(), HOST_REMEDY),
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
    let mut unrestricted = unrestricted_ports(tables, view);
    unrestricted.retain(|job, _| !found.contains_key(job));
    let findings = found.into_iter().map(finding);
    findings.chain(unrestricted.into_values()).collect()
}

/// A restricted port is on every host, and each has to check its own users.
fn unrestricted_ports<'a>(tables: &'a Tables, view: &View) -> BTreeMap<&'a JobKey, Finding> {
    let mut found = BTreeMap::new();
    for (agent, failures) in &view.open_ports {
        let host = view.agents.iter().find(|it| it.agent == *agent);
        let host = host.map_or(agent.as_str(), |it| &it.host);
        for task in tables.exposed_tasks() {
            let (job, expose) = (task.job(), &task.config.runtime.expose);
            let is_restricted = |port| {
                expose
                    .iter()
                    .any(|it| it.port == port && it.is_restricted())
            };
            if let Some(failure) = failures.iter().find(|it| is_restricted(it.port)) {
                found.entry(job).or_insert_with(|| {
                    let summary = format!(
                        "{job} is open to other users at port {} on {host}",
                        failure.port
                    );
                    Finding::of_job(
                        ProblemKind::PortOpen,
                        job,
                        &summary,
                        format!("{HOST_REMEDY}."),
                    )
                    .with_detail(Some(failure.reason.as_str()))
                });
            }
        }
    }
    found
}

/// Returns a note for each job whose restricted port has lately rejected a user. That may be intended, so it is no
/// problem.
pub(crate) fn rejection_notes(tables: &Tables, view: &View, usage: &Usage) -> Vec<Finding> {
    let mut by_port = BTreeMap::<u16, Vec<(String, RejectedClient)>>::new();
    usage.read(|store| {
        for (_, report) in store.hosts().filter(|_| view.closes_task_ports) {
            for client in &report.rejected_clients {
                let clients = by_port.entry(client.port).or_default();
                clients.push((report.host.clone(), client.clone()));
            }
        }
    });
    if by_port.is_empty() {
        return Vec::new();
    }
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for task in tables.exposed_tasks() {
        let expose = task.config.runtime.expose.iter();
        for exposed in expose.filter(|it| it.is_restricted()) {
            // A report outlasts the deploy that admits its user.
            let mut clients = by_port.remove(&exposed.port).unwrap_or_default();
            clients.retain(|(_, it)| it.user.iter().all(|user| !exposed.users.contains(user)));
            found.entry(task.job()).or_default().extend(clients);
        }
    }
    let note = |(job, clients): (&JobKey, Vec<(String, RejectedClient)>)| {
        let (_, first) = clients.first()?;
        let describe = |(host, it): &(String, RejectedClient)| {
            let user = it.user.as_deref().unwrap_or("a private network");
            format!("{user} on {host} at port {}", it.port)
        };
        let rejected = Vec::from_iter(clients.iter().map(describe));
        let detail = format!("rejected {}", list(rejected.iter().map(String::as_str)));
        let summary = format!("{job} has lately rejected connections to a restricted port");
        let remedy = rejection_remedy(first);
        let finding = Finding::of_job(ProblemKind::PortBlocked, job, &summary, remedy);
        Some(finding.with_detail(Some(&detail)).into_note())
    };
    found.into_iter().filter_map(note).collect()
}

fn rejection_remedy(client: &RejectedClient) -> String {
    match client.user {
        Some(_) => "To admit that user, set http=True in the Expose if the port speaks HTTP. Otherwise add the \
                    user to its users."
            .to_owned(),
        None => format!("Let that task connect to localhost:{}, not to a host's address.", client.port),
    }
}
