//! Job lists: `/jobs`, `/scheduler/ROLE` and `/scheduler/ROLE/ENVIRONMENT`. The filter and sort order are part of the
//! URL.

use super::job_summary::{Group, JobRow, Usage, kind_of, state_chip};
use super::layout::{Context, Page, not_found, render};
use super::links::job_path;
use super::links::role_path;
use super::parts::{bar, pager, sorted_by};
use super::{cron, job_summary, text};
use aurora_middleware::path::parameter;
use aurora_middleware::state::Shared;
use aurora_model::{JobKey, Resources};
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::HashMap;
use tide::Request;

/// Number of jobs per page.
const PAGE: usize = 100;

/// The subset of jobs that a page lists.
#[derive(Clone, Copy, Default)]
struct Scope<'a> {
    role: Option<&'a str>,
    environment: Option<&'a str>,
}

/// Serves the list of all jobs.
pub async fn jobs(request: Request<Shared>) -> tide::Result {
    render(request, |context| {
        let title = "Jobs".to_owned();
        let list = list(context, Scope::default());
        let body =
            html! { h1 { (title) } (list.unwrap_or_else(|| html! { p.soft { "No jobs yet." } })) };
        Page::new(title, body)
    })
    .await
}

/// Serves the page of a role.
pub async fn role(request: Request<Shared>) -> tide::Result {
    let role = parameter(&request, "role")?;
    render(request, move |context| role_page(context, &role, None)).await
}

/// Serves the page of one environment of a role.
pub async fn environment(request: Request<Shared>) -> tide::Result {
    let role = parameter(&request, "role")?;
    let environment = parameter(&request, "environment")?;
    render(request, move |context| {
        role_page(context, &role, Some(&environment))
    })
    .await
}

fn role_page(context: &Context, role: &str, environment: Option<&str>) -> Page {
    let mut crumbs = vec![("Jobs".to_owned(), Some("/jobs".to_owned()))];
    match environment {
        Some(environment) => {
            crumbs.push((role.to_owned(), Some(role_path(role))));
            crumbs.push((environment.to_owned(), None));
        }
        None => crumbs.push((role.to_owned(), None)),
    }
    let quota = context.tables.quota(role);
    let role_only = Some(role);
    let scope = Scope {
        role: role_only,
        environment,
    };
    let list = list(context, scope);
    if list.is_none() && quota.is_none() {
        return not_found("This role has no jobs.", crumbs);
    }
    let title = environment.unwrap_or(role).to_owned();
    let body = html! {
        h1 { (title) }
        (quota_tiles(context, role, quota))
        (list.unwrap_or_else(|| html! { p.soft { "This role has no jobs." } }))
    };
    Page::new(title, body).with_crumbs(crumbs)
}

/// Renders a role's quota usage.
fn quota_tiles(context: &Context, role: &str, quota: Option<Resources>) -> Markup {
    let Some(quota) = quota else {
        return html! { p.soft { "This role has no quota, so production jobs are rejected." } };
    };
    let used = context.tables.consumption(role).prod_shared;
    let tile = |title: &str, used: i64, all: i64, show: fn(i64) -> String| {
        let percent = usize::try_from(text::percent(used, all)).unwrap_or(0);
        let severity = if percent >= 90 {
            job_summary::Severity::Waiting
        } else {
            job_summary::Severity::Good
        };
        html! {
            div.tile {
                span { (title) }
                b { (show(used)) small { " of " (show(all)) } }
                (bar(&[(percent, severity)], 100))
            }
        }
    };
    let cores = |amount| text::cores(aurora_model::MilliCpus(amount));
    html! {
        div.tiles {
            (tile("CPU quota", used.cpus.0, quota.cpus.0, cores))
            (tile("Memory quota", used.ram_mb, quota.ram_mb, text::size))
            (tile("Disk quota", used.disk_mb, quota.disk_mb, text::size))
        }
    }
}

/// Returns whether the job key contains the lowercase search term, ignoring case.
pub(super) fn matches(key: &JobKey, term: &str) -> bool {
    term.is_empty() || key.to_string().to_lowercase().contains(term)
}

/// Renders one page of the jobs in `scope`, with filters. Returns `None` if the scope has no jobs.
fn list(context: &Context, scope: Scope<'_>) -> Option<Markup> {
    let mut rows = job_summary::rows(context, |key| {
        scope.role.is_none_or(|it| key.role() == it)
            && scope.environment.is_none_or(|it| key.environment() == it)
    });
    if rows.is_empty() {
        return None;
    }
    let term = context.param("q").unwrap_or_default().to_lowercase();
    let kind = context.param("kind");
    let is_cron = |key: &JobKey| context.tables.cron_job(key).is_some();
    rows.retain(|it| {
        matches(&it.key, &term) && (kind.as_deref() != Some("cron") || is_cron(&it.key))
    });
    // A cron job stays scheduled while it runs or fails.
    let is_in =
        |row: &JobRow, state| row.group == state || state == Group::Scheduled && is_cron(&row.key);
    let counts = Group::ALL.map(|state| rows.iter().filter(|row| is_in(row, state)).count());
    let is_listed = |row: &JobRow| row.group != Group::Removed;
    let all = rows.iter().filter(|row| is_listed(row)).count();
    let state = context.param("state");
    if let Some(name) = &state {
        let wanted = Group::ALL.into_iter().find(|it| it.name() == name);
        rows.retain(|row| wanted.is_some_and(|state| is_in(row, state)));
    } else {
        rows.retain(is_listed);
    }
    let sort = context.param("sort").unwrap_or_default();
    match sort.as_str() {
        "name" => {}
        "tasks" => rows.sort_by_key(|row| Reverse(row.health.active)),
        "cores" => rows.sort_by_key(|row| Reverse(row.used.cpu_milli)),
        "memory" => rows.sort_by_key(|row| Reverse(row.used.memory_bytes)),
        _ => rows.sort_by_key(|row| (row.group, row.health.condition)),
    }
    // Grouping by application would break the order of a list that is sorted by size.
    let is_grouped = !matches!(sort.as_str(), "tasks" | "cores" | "memory")
        && rows.iter().any(|row| application(context, row).is_some());
    if is_grouped {
        // An application takes the position of its first job.
        let mut positions = HashMap::new();
        for (position, row) in rows.iter().enumerate() {
            positions
                .entry(application(context, row))
                .or_insert(position);
        }
        rows.sort_by_cached_key(|row| positions[&application(context, row)]);
    }
    let (from, shown) = context.paginate(&rows, PAGE);
    Some(html! {
        (filters(context, state.as_deref(), all, &counts))
        @if shown.is_empty() { p.soft { "No matching jobs." } }
        @else { (table(context, shown, &sort, is_grouped)) }
        (pager(context, from, PAGE, rows.len()))
    })
}

/// Returns the role, the environment and the name of the application that deployed a job.
fn application<'a>(context: &'a Context, row: &JobRow) -> Option<[&'a str; 3]> {
    let record = context.tables.stored_record(&row.key)?;
    let key = record.key();
    Some([key.role(), key.environment(), &record.application()?.name])
}

fn application_heading(context: &Context, row: &JobRow) -> Markup {
    html! {
        tr.group { th scope="rowgroup" colspan="7" {
            @match application(context, row) {
                Some([role, environment, name]) => {
                    @if context.shows_config(&row.key) { (name) } @else { "Application" }
                    " " span.soft { "in " (role) "/" (environment) }
                },
                None => "Other jobs",
            }
        } }
    }
}

fn filters(context: &Context, now: Option<&str>, all: usize, counts: &[usize]) -> Markup {
    let link = |name: &str, title: &str, number: usize| {
        let is_now = now.unwrap_or_default() == name;
        html! {
            a.filter href=(context.with("state", name)) aria-current=[is_now.then_some("true")] {
                (title) " " span.soft { (text::grouped(number)) }
            }
        }
    };
    let kept = ["state", "sort", "kind"].map(|name| (name, context.param(name)));
    html! {
        nav.filters aria-label="state" {
            (link("", "all", all))
            @for (state, number) in Group::ALL.into_iter().zip(counts) {
                @if *number > 0 || now == Some(state.name()) { (link(state.name(), state.name(), *number)) }
            }
        }
        form.inline action=(context.here) {
            @for (name, value) in kept {
                @if let Some(value) = value { input type="hidden" name=(name) value=(value); }
            }
            label for="filter" { "Name contains" }
            input #filter type="search" name="q" value=(context.param("q").unwrap_or_default());
            button type="submit" { "Filter" }
        }
    }
}

fn table(context: &Context, rows: &[JobRow], sort: &str, is_grouped: bool) -> Markup {
    let groups =
        rows.chunk_by(|a, b| !is_grouped || application(context, a) == application(context, b));
    let sort = if sort.is_empty() { "state" } else { sort };
    let heading = |key, title| sorted_by(context, sort, key, title, false);
    let number = |key, title| sorted_by(context, sort, key, title, true);
    let [cpu, memory] = Usage::titles(context);
    html! {
        div.scroll { table.stack {
            thead { tr {
                (heading("name", "Job")) (heading("state", "State")) th { "Kind" } (number("tasks", "Tasks"))
                (number("cores", cpu)) (number("memory", memory)) th { "Last run" }
            } }
            @for group in groups { tbody {
                @if is_grouped { (application_heading(context, &group[0])) }
                @for row in group { (job_row(context, row)) }
            } }
        } }
    }
}

fn job_row(context: &Context, row: &JobRow) -> Markup {
    let (failing, active) = (row.health.failing().len(), row.health.active);
    let detail = match row.group {
        _ if failing > 0 => format!("{failing} of {}", active.max(failing)),
        Group::Waiting if row.waiting > 0 => text::count(row.waiting, "task", "tasks"),
        _ => String::new(),
    };
    let run = row.run.as_ref();
    html! {
        tr data-key=(row.key) {
            th scope="row" { a href=(job_path(&row.key)) { (row.key) } }
            td data-label="State" {
                (state_chip(&row.health))
                @if !detail.is_empty() { " " span.soft { (detail) } }
            }
            td.soft.nowrap data-label="Kind" { (kind_of(&context.tables, &row.key).name()) }
            td.number data-label="Tasks" { (text::grouped(active)) }
            (row.used.cells(context))
            td data-label="Last run" {
                @if let Some(run) = run {
                    a href={ (job_path(&row.key)) "#runs" } { (cron::outcome(run)) }
                    " " (context.ago(run.at)) " ago"
                }
            }
        }
    }
}
