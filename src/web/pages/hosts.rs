//! `/agents` and `/agents/HOST`.

use super::job_summary::Severity;
use super::layout::{Context, Page, not_found, render};
use super::links::job_path;
use super::parts::{bar, pager, sorted_by};
use super::{confirm, drain, tasks, text, usage};
use aurora_api::{fetch_host, fetch_hosts};
use aurora_engine::view::AgentView;
use aurora_middleware::path::parameter;
use aurora_middleware::state::Shared;
use aurora_model::{AgentState, Attribute, MaintenanceMode, Resources, ScheduledTask};
use aurora_policy::placement::PendingReason;
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use tide::Request;

/// Number of hosts per page.
const PAGE: usize = 200;
/// Maximum number of active tasks, and of terminal tasks, on a host page.
const TASKS: usize = 200;

/// A host that currently accepts no tasks, with the reason.
pub(super) struct UnavailableAgent {
    host: String,
    state: &'static str,
    reason: String,
    severity: Severity,
}

impl Context {
    /// Reads the mode from the tables, because the view may not reflect a change that was just acknowledged.
    pub(super) fn maintenance_mode(&self, host: &str) -> MaintenanceMode {
        let record = self.tables.host(host);
        record.map_or(MaintenanceMode::None, |it| it.mode)
    }
}

/// Returns the hosts that are disconnected, in maintenance, or offering no resources.
pub(super) fn unavailable(context: &Context) -> Vec<UnavailableAgent> {
    let tables = &context.tables;
    let count = |agent: &AgentView| {
        tables
            .load(&agent.agent)
            .map_or(0, |load| load.task_count())
    };
    let of = |agent: &AgentView| {
        let here = text::count(count(agent), "task", "tasks");
        let mode = context.maintenance_mode(&agent.host);
        let (state, reason, severity) = if !agent.connected {
            let reason = format!("Not responding; the state of its {here} is unknown.");
            ("DISCONNECTED", reason, Severity::Bad)
        } else if let Some(reason) = shortage(agent) {
            ("NO OFFERS", reason.to_owned(), Severity::Waiting)
        } else if mode != MaintenanceMode::None {
            (
                mode_name(mode),
                format!("In maintenance, with {here}."),
                Severity::Waiting,
            )
        } else {
            return None;
        };
        let host = agent.host.clone();
        Some(UnavailableAgent {
            host,
            state,
            reason,
            severity,
        })
    };
    let mut all: Vec<UnavailableAgent> = context.view.agents.iter().filter_map(of).collect();
    // A new leader's view lacks the hosts that were lost before its term.
    for problem in context
        .problems
        .iter()
        .filter(|it| it.kind == aurora_model::ProblemKind::HostDown)
    {
        let host = problem.subject.name();
        if context.view.agents.iter().all(|it| it.host != host) {
            let reason = "It has not connected to this leader.".to_owned();
            all.push(UnavailableAgent {
                host,
                state: "DISCONNECTED",
                reason,
                severity: Severity::Bad,
            });
        }
    }
    all.sort_by_key(|machine| machine.severity);
    all
}

/// Renders a table of unavailable hosts, or nothing if all hosts are in service.
pub(super) fn unavailable_table(all: &[UnavailableAgent], rows: usize) -> Markup {
    html! {
        @if !all.is_empty() {
            h2 #machines { "Hosts out of service" small { (all.len()) } }
            div.scroll { table.stack {
                thead { tr { th { "Host" } th { "State" } th { "Reason" } } }
                tbody { @for host in all.iter().take(rows) { tr {
                    th scope="row" { a href=(crate::observer_root(&host.host)) { (host.host) } }
                    td data-label="State" { span class={ "chip " (host.severity.class()) } { (host.state) } }
                    td data-label="Reason" { (host.reason) }
                } } }
            } }
            @if all.len() > rows { p { a href="/agents" { "all hosts" } } }
        }
    }
}

/// Returns the percentages of a host's CPU, memory and disk that are reserved.
fn shares(agent: &AgentView) -> [i64; 3] {
    let (used, total) = (used_of(agent), agent.total);
    [
        text::percent(used.cpus.0, total.cpus.0),
        text::percent(used.ram_mb, total.ram_mb),
        text::percent(used.disk_mb, total.disk_mb),
    ]
}

/// Serves the list of hosts, most utilized first.
pub async fn hosts(request: Request<Shared>) -> tide::Result {
    render(request, |context| {
        let mut agents: Vec<&AgentView> = context.view.agents.iter().collect();
        let total = agents.iter().filter(|agent| agent.connected).fold(
            (Resources::default(), Resources::default()),
            |(total, used), agent| (total.plus(agent.total), used.plus(used_of(agent))),
        );
        let sort = context.param("sort").unwrap_or_else(|| "full".to_owned());
        match sort.as_str() {
            "name" => agents.sort_by_key(|agent| &agent.host),
            "cores" => agents.sort_by_key(|agent| Reverse(shares(agent)[0])),
            "memory" => agents.sort_by_key(|agent| Reverse(shares(agent)[1])),
            "disk" => agents.sort_by_key(|agent| Reverse(shares(agent)[2])),
            _ => agents.sort_by_key(|agent| Reverse(shares(agent).into_iter().max())),
        }
        let (from, shown) = context.paginate(&agents, PAGE);
        let body = html! {
            h1 { "Hosts" small { (agents.len()) ", most utilized first" } }
            @if agents.is_empty() {
                div.empty-state {
                    h2 { "No agents have registered" }
                    p { "Start " code { "aurora-agent" } " with the cluster's agent key." }
                }
            } @else {
                div.tiles { (meters(total.0, total.1)) }
                (agent_table(context, shown, &sort))
                (pager(context, from, PAGE, agents.len()))
            }
            (unseen(context))
        };
        Page::new("Hosts", body)
    })
    .await
}

/// Returns the resources in use on a host, including executors.
fn used_of(agent: &AgentView) -> Resources {
    agent.total.minus(agent.free)
}

fn agent_table(context: &Context, agents: &[&AgentView], sort: &str) -> Markup {
    let heading = |key, title| sorted_by(context, sort, key, title, false);
    html! {
        div.scroll { table.stack {
            thead { tr {
                (heading("name", "Host")) th { "State" } th.number { "Tasks" }
                (heading("cores", "Cores")) (heading("memory", "Memory")) (heading("disk", "Disk"))
                th { "Attributes" }
            } }
            tbody { @for agent in agents {
                @let tasks = context.tables.load(&agent.agent).map_or(0, |load| load.task_count());
                tr data-key=(agent.agent) {
                    th scope="row" { (context.host_link(&agent.host)) }
                    td data-label="State" { (connection(agent)) " " (mode(context, agent)) }
                    td.number data-label="Tasks" { (tasks) }
                    @for (label, meter) in three_meters(used_of(agent), agent.total) {
                        td data-label=(label) { (meter) }
                    }
                    td.soft data-label="Attributes" { (attributes(&agent.attributes)) }
                }
            } }
        } }
    }
}

/// Returns the reason why a connected agent currently accepts no tasks.
fn shortage(agent: &AgentView) -> Option<&str> {
    match &agent.profile.state {
        AgentState::Ready => None,
        AgentState::Draining => Some("The agent is draining."),
        AgentState::DiskPressure(reason) => Some(reason),
    }
}

fn connection(agent: &AgentView) -> Markup {
    match (agent.connected, shortage(agent)) {
        (true, None) => html! { span.chip.good { "UP" } },
        (true, Some(reason)) => html! { span.chip.waiting { "NO OFFERS" } " " (reason) },
        (false, _) => html! { span.chip.bad { "DISCONNECTED" } },
    }
}

/// Returns upstream's name of a maintenance mode.
const fn mode_name(mode: MaintenanceMode) -> &'static str {
    match mode {
        MaintenanceMode::Drained => "DRAINED",
        MaintenanceMode::Draining => "DRAINING",
        MaintenanceMode::None => "NONE",
        MaintenanceMode::Scheduled => "SCHEDULED",
    }
}

/// Renders the maintenance mode, if any.
fn mode(context: &Context, agent: &AgentView) -> Markup {
    let mode = context.maintenance_mode(&agent.host);
    html! { @if mode != MaintenanceMode::None { span.chip.waiting { (mode_name(mode)) } } }
}

/// Formats attributes as `name=[v1, v2]`, sorted by name.
fn attributes(list: &[Attribute]) -> String {
    let mut shown: Vec<String> = list
        .iter()
        .map(|attribute| {
            let values: Vec<&str> = attribute.values.iter().map(String::as_str).collect();
            format!("{}=[{}]", attribute.name, values.join(", "))
        })
        .collect();
    shown.sort();
    shown.join(", ")
}

/// Renders usage as text and as a bar, which changes color when nearly full.
fn meter(used: &str, total: &str, part: i64, whole: i64) -> Markup {
    let percent = text::percent(part, whole);
    let severity = if percent >= 90 {
        Severity::Waiting
    } else {
        Severity::Good
    };
    html! {
        span.nowrap { (used) span.soft { " of " (total) } }
        (bar(&[(usize::try_from(percent).unwrap_or(0), severity)], 100))
    }
}

/// Renders the CPU, memory and disk meters.
fn three_meters(used: Resources, total: Resources) -> [(&'static str, Markup); 3] {
    let sized = |used, total| meter(&text::size(used), &text::size(total), used, total);
    let (used_cores, all_cores) = (text::cores(used.cpus), text::cores(total.cpus));
    [
        (
            "Cores",
            meter(&used_cores, &all_cores, used.cpus.0, total.cpus.0),
        ),
        ("Memory", sized(used.ram_mb, total.ram_mb)),
        ("Disk", sized(used.disk_mb, total.disk_mb)),
    ]
}

fn meters(total: Resources, used: Resources) -> Markup {
    html! {
        @for (label, meter) in three_meters(used, total) {
            div.tile { span { (label) " reserved" } " " (meter) }
        }
    }
}

/// Renders the stored hosts that have not connected to this leader.
fn unseen(context: &Context) -> Markup {
    let agents = context.view.agents.iter();
    let seen: BTreeSet<&str> = agents.map(|agent| agent.host.as_str()).collect();
    let unseen: Vec<_> = fetch_hosts(&context.tables)
        .into_iter()
        .filter(|host| !seen.contains(host.host.as_str()))
        .collect();
    html! {
        @if !unseen.is_empty() {
            h2 { "Known hosts that have not connected to this leader" small { (unseen.len()) } }
            div.scroll { table.stack {
                thead { tr { th { "Host" } th { "Maintenance" } th { "Attributes" } } }
                tbody { @for host in unseen.iter().take(PAGE) { tr {
                    th scope="row" { (context.host_link(&host.host)) }
                    td data-label="Maintenance" { (mode_name(host.mode)) }
                    td data-label="Attributes" { (attributes(&host.attributes)) }
                } } }
            } }
        }
    }
}

/// Serves the page of a host, with its tasks.
pub async fn host(request: Request<Shared>) -> tide::Result {
    if let Some(confirmation) = confirm::page::<drain::HostChange>(&request).await? {
        return Ok(confirmation);
    }
    let host = parameter(&request, "host")?;
    request.state().config.usage.refreshed().await;
    render(request, move |context| host_page(context, &host)).await
}

fn host_page(context: &Context, host: &str) -> Page {
    let crumbs = vec![
        ("Hosts".to_owned(), Some("/agents".to_owned())),
        (host.to_owned(), None),
    ];
    let agent = context.view.agents.iter().find(|agent| agent.host == host);
    let all: Vec<Arc<ScheduledTask>> = context.tables.tasks_on_host(host).cloned().collect();
    if agent.is_none() && all.is_empty() && fetch_host(&context.tables, host).is_none() {
        return not_found("No such host.", crumbs);
    }
    let (mut active, mut ended): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|task| task.status.is_active());
    let count = active.len();
    active.sort_by_key(|task| Reverse(task.config.resources.cpus));
    active.truncate(TASKS);
    ended.sort_by_key(|task| Reverse(task.last_event_at()));
    ended.truncate(TASKS);
    let body = html! {
        h1 { (host) }
        @if let Some(agent) = agent { (about(context, agent)) }
        (drain::buttons(context, host))
        (usage::of_host(context, host))
        h2 { "Active tasks" small { (count) ", largest first" } }
        @if active.is_empty() { p.soft { "No active tasks." } }
        @else { (tasks::active(context, &active, true)) }
        @if let Some(agent) = agent { (candidates(context, agent)) }
        @if !ended.is_empty() {
            h2 { "Completed tasks" small { "latest " (ended.len()) } }
            (tasks::active(context, &ended, true))
        }
    };
    Page::new(host, body).with_crumbs(crumbs)
}

fn about(context: &Context, agent: &AgentView) -> Markup {
    html! {
        p {
            (connection(agent)) " " (mode(context, agent)) " "
            @if let Some(pages) = context.observer_url(&agent.host, "/") { a href=(pages) { "open the observer" } }
            @else if !agent.connected { "The host is unreachable, so the state of its tasks is unknown." }
        }
        div.tiles { (meters(agent.total, used_of(agent))) }
        p.soft { "agent " code { (agent.agent) } " session " code { (agent.session.0) } }
        @if !agent.attributes.is_empty() { p.soft { (attributes(&agent.attributes)) } }
    }
}

/// Renders the pending jobs whose tasks fit this host's free resources, regardless of other vetoes.
fn candidates(context: &Context, agent: &AgentView) -> Markup {
    let groups = context.view.pending.iter();
    let fitting: Vec<_> = groups
        .filter(|group| agent.free.fits(&group.config.resources))
        .collect();
    html! {
        @if agent.connected && !fitting.is_empty() {
            h2 { "Pending jobs that fit this host" small { (fitting.len()) } }
            ul.plain { @for group in fitting.iter().take(PAGE) { li {
                a href=(job_path(&group.config.job)) { (group.config.job) }
                " " span.soft { (PendingReason::join(&group.reasons, ", ")) }
            } } }
        }
    }
}
