//! `aurora host list`.

use super::{cluster, fetch_settled, no_leader};
use crate::args::HostList;
use crate::exit::{Exit, Outcome};
use crate::session::Session;
use aurora_base::format;
use aurora_thrift::api::{
    AgentConnection, AgentSummary, HostResources, HostSummary, MaintenanceMode, MemberRole,
};
use serde_json::{Value, json};

const UNKNOWN: &str = "-";

fn role(host: &HostSummary) -> &'static str {
    match host.member.as_ref().map(|member| member.role) {
        None => "worker",
        Some(Some(MemberRole::Leader)) => "leader",
        Some(Some(MemberRole::Follower) | None) => "follower",
        Some(Some(MemberRole::Learner)) => "learner",
        Some(Some(MemberRole::Witness)) => "witness",
    }
}

/// Returns the reason, other than maintenance, why an agent accepts no tasks.
pub(super) fn agent_problem(agent: &AgentSummary) -> Option<&str> {
    match agent.connection {
        Some(AgentConnection::Disconnected) => Some("agent down"),
        _ => agent.problem.as_deref(),
    }
}

/// Returns a host's health as one word, with the reasons if it is degraded.
fn health(host: &HostSummary) -> (&'static str, Vec<&str>) {
    let is_member_up = host.member.as_ref().map(|member| member.is_reachable);
    let connection = host.agent.as_ref().and_then(|agent| agent.connection);
    let mut problems = Vec::new();
    problems.extend((is_member_up == Some(false)).then_some("scheduler down"));
    problems.extend(host.member.as_ref().and_then(|it| it.problem.as_deref()));
    problems.extend(
        host.member
            .as_ref()
            .and_then(|it| it.address_problem.as_deref()),
    );
    problems.extend(host.agent.as_ref().and_then(agent_problem));
    match connection {
        _ if host.is_dead() => ("dead", Vec::new()),
        _ if !problems.is_empty() => ("degraded", problems),
        Some(AgentConnection::Unknown) => ("unknown", problems),
        _ => ("healthy", problems),
    }
}

fn maintenance(host: &HostSummary) -> Option<&'static str> {
    match host.agent.as_ref()?.mode? {
        MaintenanceMode::None => None,
        MaintenanceMode::Scheduled => Some("deactivated"),
        MaintenanceMode::Draining => Some("draining"),
        MaintenanceMode::Drained => Some("drained"),
    }
}

fn health_text(host: &HostSummary) -> String {
    let (word, mut parts) = health(host);
    if parts.is_empty() && (word != "healthy" || maintenance(host).is_none()) {
        parts.push(word);
    }
    parts.extend(maintenance(host));
    parts.join(", ")
}

/// Returns the version of the host's daemons, or both versions if they differ.
fn version(host: &HostSummary) -> Option<String> {
    let member = host.member.as_ref().and_then(|it| it.version.clone());
    let agent = host.agent.as_ref().and_then(|it| it.version.clone());
    match (member, agent) {
        (Some(member), Some(agent)) if member != agent => Some(format!("{member} (agent {agent})")),
        (member, agent) => member.or(agent),
    }
}

fn row(host: &HostSummary) -> [String; 9] {
    let agent = host.agent.as_ref();
    let or_unknown = |text: Option<String>| text.unwrap_or_else(|| UNKNOWN.to_owned());
    let capacity = |amount: fn(&HostResources) -> String| {
        let part = |it: &Option<HostResources>| or_unknown(it.as_ref().map(amount));
        or_unknown(agent.map(|it| format!("{}/{}", part(&it.used), part(&it.total))))
    };
    let lag = host.member.as_ref().and_then(|member| member.lag);
    [
        host.name.clone().unwrap_or_default(),
        role(host).to_owned(),
        or_unknown(version(host)),
        health_text(host),
        or_unknown(lag.map(|lag| lag.to_string())),
        capacity(|it| format::decimal(it.cpus)),
        capacity(|it| format::megabytes(it.ram_mb).replace(' ', "")),
        capacity(|it| format::megabytes(it.disk_mb).replace(' ', "")),
        or_unknown(agent.map(|agent| agent.tasks.to_string())),
    ]
}

pub(super) fn table(hosts: &[HostSummary]) -> Vec<String> {
    let head = [
        "HOST", "ROLE", "VERSION", "HEALTH", "LAG", "CPU", "RAM", "DISK", "TASKS",
    ];
    let head = std::iter::once(head.map(str::to_owned));
    let rows: Vec<_> = head.chain(hosts.iter().map(row)).collect();
    format::table(&rows)
}

fn to_json(host: &HostSummary) -> Value {
    let resources =
        |it: &HostResources| json!({"cpus": it.cpus, "ram_mb": it.ram_mb, "disk_mb": it.disk_mb});
    let (health, problems) = health(host);
    json!({
        "host": host.name,
        "role": role(host),
        "health": health,
        "problems": problems,
        "maintenance": maintenance(host),
        "scheduler": host.member.as_ref().map(|it| json!({
            "address": it.address,
            "version": it.version,
            "reachable": it.is_reachable,
            "lag": it.lag,
        })),
        "agent": host.agent.as_ref().map(|it| json!({
            "id": it.id,
            "version": it.version,
            "connected": it.connection == Some(AgentConnection::Connected),
            "used": it.used.as_ref().map(resources),
            "total": it.total.as_ref().map(resources),
            "tasks": it.tasks,
        })),
    })
}

/// Prints all hosts. Without a leader, prints one scheduler's view and fails.
pub(super) fn list(session: &mut Session<'_, '_>, args: &HostList) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref())?;
    let found = fetch_settled(session, &cluster, None)?;
    if session.ctx.json {
        let hosts: Value = found.hosts.iter().map(to_json).collect();
        session.ctx.print_pretty(&hosts);
    } else {
        session.ctx.print_lines(table(&found.hosts));
    }
    if found.has_leader {
        return Ok(Exit::Ok);
    }
    Err(no_leader(&found))
}
