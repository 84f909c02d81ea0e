//! `/scheduler`, the overview page: failing jobs, pending tasks, updates and unavailable hosts.

use super::job_summary::{self, Group, JobRow, RoleRow, Usage, roles};
use super::layout::{Context, Page, render};
use super::links::{job_path, role_path, update_path};
use super::{hosts, pending, problems, text, update_list};
use aurora_api::health::is_failure;
use aurora_middleware::state::Shared;
use aurora_middleware::state::is_serving;
use aurora_model::{JobKey, Problem, ProblemKind, ScheduleStatus, ScheduledTask};
use maud::{Markup, html};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tide::Request;

/// Maximum number of rows in each section.
const SECTION_ROWS_MAX: usize = 25;
/// The period in which failures are counted.
const HOUR: Duration = Duration::from_secs(3_600);

pub async fn now(request: Request<Shared>) -> tide::Result {
    render(request, |context| {
        let mut jobs = job_summary::rows(context, |_| true);
        let roles = roles(&context.tables, &jobs);
        jobs.retain(|it| it.group == Group::Broken);
        let updates = update_list::noteworthy(context);
        let unavailable = hosts::unavailable(context);
        // A failed update stays listed for a day, but counts only while it is a problem.
        let active = updates.iter().filter(|it| it.status().is_active()).count();
        let headline = headline(context, &jobs, active, unavailable.len());
        let body = html! {
            h1 { (headline) }
            (numbers(context))
            (problems::section(context, None))
            (broken(context, &jobs))
            (pending::section(context, SECTION_ROWS_MAX))
            @if !updates.is_empty() {
                h2 { "Updates" small { a href="/updates" { "all updates" } } }
                (update_list::table(context, &updates[..updates.len().min(SECTION_ROWS_MAX)], true))
            }
            (hosts::unavailable_table(&unavailable, SECTION_ROWS_MAX))
            (role_table(context, &roles))
        };
        Page::new(headline, body)
    })
    .await
}

/// Summarizes the state of the cluster in one sentence.
fn headline(context: &Context, broken: &[JobRow], updates: usize, unavailable: usize) -> String {
    let waiting: BTreeSet<_> = context.view.pending.iter().map(|g| &g.config.job).collect();
    let mut parts = Vec::new();
    let mut add = |number: usize, one: &str, many: &str| {
        if number > 0 {
            parts.push(text::count(number, one, many));
        }
    };
    let count = |kind| context.problems.iter().filter(|it| it.kind == kind).count();
    add(
        count(ProblemKind::MemberDown),
        "scheduler is down",
        "schedulers are down",
    );
    add(broken.len(), "job is broken", "jobs are broken");
    add(
        waiting.len(),
        "job is waiting for a host",
        "jobs are waiting for hosts",
    );
    add(
        unavailable,
        "host is out of service",
        "hosts are out of service",
    );
    let is_broken = |job: &JobKey| broken.binary_search_by(|it| it.key.cmp(job)).is_ok();
    let is_counted = |it: &&Problem| match it.kind {
        ProblemKind::MemberDown | ProblemKind::HostDown => true,
        ProblemKind::Rollback | ProblemKind::NotificationFailed => false,
        _ => (it.subject.job()).is_some_and(|job| waiting.contains(job) || is_broken(job)),
    };
    let others = context.problems.iter().filter(|it| !is_counted(it)).count();
    if others > 0 {
        let other = if parts.is_empty() { "" } else { "other " };
        let (one, many) = (
            format!("{other}problem needs attention"),
            format!("{other}problems need attention"),
        );
        parts.push(text::count(others, &one, &many));
    }
    if let Some(last) = parts.pop() {
        return if parts.is_empty() {
            last
        } else {
            format!("{} and {last}", parts.join(", "))
        };
    }
    if !is_serving(context.view.lifecycle) {
        return "Cluster state is not available yet".to_owned();
    }
    match (context.tables.is_blank(), updates) {
        (true, _) => "No jobs yet".to_owned(),
        (false, 0) => "No problems found".to_owned(),
        (false, _) => "No problems found; updates are in progress".to_owned(),
    }
}

fn numbers(context: &Context) -> Markup {
    let count = |status| usize::try_from(context.tables.count(status)).unwrap_or(0);
    let running = count(ScheduleStatus::Running);
    let connected = context.view.agents.iter().filter(|agent| agent.connected);
    html! {
        p.soft {
            (text::count(running, "task running", "tasks running")) " on "
            a href="/agents" { (text::count(connected.count(), "host", "hosts")) }
            ". " a href="/jobs?kind=cron" { "Cron jobs and their last runs" }
        }
    }
}

/// Renders the failing jobs. Services with all instances down come first.
fn broken(context: &Context, jobs: &[JobRow]) -> Markup {
    let mut rows: Vec<(&JobRow, &ScheduledTask)> = jobs
        .iter()
        .filter_map(|job| {
            let mut tasks = job.health.failures().filter_map(|it| it.task.as_deref());
            Some((job, tasks.find(|it| it.status.is_terminal())?))
        })
        .collect();
    rows.sort_by_cached_key(|(job, _)| {
        let active = job.health.active;
        (active == 0, active > job.health.failing().len())
    });
    html! {
        @if !rows.is_empty() {
            h2 #broken { "Failed tasks" small { (rows.len()) } }
            div.scroll { table.stack {
                thead { tr {
                    th { "Job" } th { "Instances" } th { "Failures in the last hour" }
                    th { "Last reason" } th { "Output" }
                } }
                tbody {
                    @for (job, last) in rows.iter().take(SECTION_ROWS_MAX) {
                        (broken_row(context, job, last))
                    }
                }
            } }
            @if rows.len() > SECTION_ROWS_MAX {
                p { a href="/jobs?state=broken" { "all " (rows.len()) " broken jobs" } }
            }
        }
    }
}

fn broken_row(context: &Context, job: &JobRow, last: &ScheduledTask) -> Markup {
    let (key, failing) = (&job.key, job.health.failing());
    let which = match (failing.first(), failing.len()) {
        (None, _) => "last run failed".to_owned(),
        (Some(only), 1) => format!("instance {only}"),
        (Some(_), number) => format!("{number} of {} instances", job.health.active),
    };
    let ended = context
        .tables
        .job(key)
        .into_iter()
        .flat_map(|it| it.ended().rev());
    let recent = ended
        .take_while(|(at, _)| context.now.since(*at) < HOUR)
        .take(10_000);
    let failures =
        recent.filter(|(_, id)| context.tables.task(id).is_some_and(|it| is_failure(it)));
    let host = last.host.as_deref();
    let output = host.and_then(|host| context.task_page(host, "logs", &last.id));
    let deployed = update_list::latest_of(context, key);
    html! {
        tr data-key={ "broken " (key) } {
            th scope="row" {
                a href=(job_path(key)) { (key) }
                @if let Some(record) = deployed {
                    span.under {
                        a href=(update_path(record.key())) { "updated" } " "
                        (context.ago(record.created())) " ago"
                    }
                }
            }
            td data-label="Instances" { span.count.bad { (which) } }
            td.number data-label="Failures in the last hour" { (failures.count()) }
            td data-label="Last reason" {
                (reason(context, last))
                span.under {
                    (context.ago(last.last_event_at().unwrap_or_default())) " ago"
                    @if let Some(host) = host { " on " (context.host_link(host)) }
                }
                (context.stderr(last))
            }
            td data-label="Output" {
                @match output {
                    Some(output) => { a.button href=(output) aria-label={ "stderr of " (key) } { "stderr" } },
                    None => { a href={ (job_path(key)) "#ended" } { "history" } },
                }
            }
        }
    }
}

/// Returns the message of a task's last event.
fn reason(context: &Context, task: &ScheduledTask) -> String {
    let message = super::tasks::last_message(context, task);
    let message = message.unwrap_or("No reason was reported.");
    text::truncate(message, 300)
}

fn role_table(context: &Context, rows: &BTreeMap<String, RoleRow>) -> Markup {
    if rows.is_empty() {
        return html! {
            div.empty-state {
                p {
                    "In the directory of your project, run " code { "aurora init" } " and " code { "aurora deploy" } "."
                }
            }
        };
    }
    let some = |number: usize, class: &str| {
        html! {
            @if number == 0 { span.zero { "0" } } @else { span class={ "count " (class) } { (text::grouped(number)) } }
        }
    };
    html! {
        h2 { "Roles" small { (rows.len()) } }
        div.scroll { table.stack {
            thead { tr {
                th { "Role" } th.number { "Jobs" } th.number { "Broken" } th.number { "Tasks" }
                th.number { "Waiting" } @for title in Usage::titles(context) { th.number { (title) } }
            } }
            tbody { @for (role, row) in rows {
                tr {
                    th scope="row" { a href=(role_path(role)) { (role) } }
                    td.number data-label="Jobs" { (row.jobs) }
                    td.number data-label="Broken" { (some(row.broken, "bad")) }
                    td.number data-label="Tasks" { (text::grouped(row.active)) }
                    td.number data-label="Waiting" { (some(row.waiting, "waiting")) }
                    (row.used.cells(context))
                }
            } }
        } }
    }
}
