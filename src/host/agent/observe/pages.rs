//! The observer's HTML pages.

use super::sandbox::Entry;
use super::scheduler_url::SchedulerUrl;
use super::target::Target;
use super::tasks::{Process, Run, RunState, TaskView};
use super::usage::Usage;
use super::{Inner, json};
use aurora_assets::{SCRIPT, STYLE, TAIL};
use aurora_base::format::bytes as size;
use aurora_base::percent::encode;
use aurora_net::http1::Response;
use aurora_protocol::observer::{ObserverReply, PageContent};
use jiff::Timestamp;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use std::os::unix::fs::MetadataExt;

/// Rows per page of a directory or of the runs of a process.
const ROWS: usize = 1000;

/// Returns a static asset.
pub(super) fn asset(name: &str) -> Option<Response> {
    let script = "text/javascript; charset=utf-8";
    match name {
        "observer.css" => Some(Response::bytes(200, "text/css; charset=utf-8", STYLE)),
        "page.js" => Some(Response::bytes(200, script, SCRIPT)),
        "tail.js" => Some(Response::bytes(200, script, TAIL)),
        _ => None,
    }
}

/// The context of a page request.
pub(super) struct PageRequest<'a> {
    pub(super) inner: &'a Inner,
    pub(super) scheduler_url: SchedulerUrl,
}

impl PageRequest<'_> {
    /// Returns the URL of a task's instance in the scheduler's web UI, if known.
    fn instance(&self, task: &TaskView) -> Option<String> {
        let order = &task.order;
        let parts = [&order.role, &order.environment, &order.job].map(|part| encode(part));
        let origin = self.scheduler_url.origin.as_ref()?;
        Some(format!(
            "{origin}/scheduler/{}/{}",
            parts.join("/"),
            order.instance
        ))
    }

    /// Renders the job of a task, as a link if its URL is known.
    fn job(&self, task: &TaskView) -> Markup {
        html! {
            @match self.instance(task) {
                Some(link) => { a href=(link) { (task.job()) } },
                None => { (task.job()) },
            }
        }
    }
}

/// Returns the URL at which `route` shows a `path` in a task's sandbox.
pub(super) fn link(route: &str, task: &TaskView, path: &str) -> String {
    let mut link = format!("/{route}/{}", encode(&task.order.task));
    for part in path.split('/').filter(|p| !p.is_empty()) {
        link.push('/');
        link.push_str(&encode(part));
    }
    link
}

fn time(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(
        |_| String::new(),
        |t| t.strftime("%Y-%m-%d %H:%M:%S").to_string(),
    )
}

pub(super) fn badge(state: &str) -> Markup {
    let severity = match state {
        "ACTIVE" | "FINISHED" | "RUNNING" | "SUCCESS" => "good",
        "FAILED" | "LOST" => "bad",
        "KILLED" | "STARTING" | "WAITING" => "waiting",
        _ => "done",
    };
    html! { span class={ "chip " (severity) } { (state) } }
}

/// Renders a complete HTML document.
fn show(context: &PageRequest<'_>, title: &str, crumbs: &Markup, content: &Markup) -> Response {
    let hostname = &context.inner.hostname;
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " \u{b7} " (hostname) }
                link rel="stylesheet" href="/assets/observer.css";
                script src="/assets/page.js" defer {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                header {
                    a.brand href="/" { "aurora agent" }
                    span.cluster { (hostname) }
                    nav aria-label="main" {
                        @if let Some(origin) = &context.scheduler_url.origin { a href={ (origin) "/scheduler" } { "Cluster" } }
                        a href="/main/active" { "Active tasks" }
                        a href="/main/finished" { "Completed tasks" }
                    }
                }
                p.notice #stale role="alert" data-keep hidden {}
                main #main {
                    nav.crumbs aria-label="breadcrumb" { (crumbs) }
                    h1 { (title) }
                    (content)
                }
                footer { button #pause type="button" data-keep hidden { "Pause auto-refresh" } }
            }
        }
    };
    let response = Response::bytes(200, "text/html; charset=utf-8", page.into_string());
    match &context.scheduler_url.cookie {
        Some(cookie) => response.with("set-cookie", cookie.clone()),
        None => response,
    }
}

/// Wraps the content that `route` produced for a task in the page layout.
pub(super) fn frame(
    context: &PageRequest<'_>,
    route: &str,
    task: &TaskView,
    page: &PageContent,
) -> Response {
    let crumbs = html! {
        a href="/" { "Tasks" } " / " (context.job(task))
        @if route != "task" { " / " a href=(link("task", task, "")) { "task" } }
    };
    let content = html! {
        (PreEscaped(&page.html))
        @if page.has_tail { script src="/assets/tail.js" defer {} }
    };
    show(context, &page.title, &crumbs, &content)
}

fn unframed(title: &str, content: Markup) -> ObserverReply {
    ObserverReply::Page(PageContent {
        title: title.to_owned(),
        html: content.into_string(),
        has_tail: false,
    })
}

/// Returns the rows that the query's `from` selects, and links to the neighboring pages.
fn paginate<'a, T>(rows: &'a [T], target: &Target) -> (&'a [T], Markup) {
    let from = target.query("from").and_then(|it| it.parse().ok());
    let from = from.unwrap_or(0).min(rows.len());
    let to = rows.len().min(from + ROWS);
    let pager = html! {
        @if to - from < rows.len() {
            p.pager {
                @if from > 0 { a href={ "?from=" (from.saturating_sub(ROWS)) } rel="prev" { "Previous" } }
                span { (to.min(from + 1)) " to " (to) " of " (rows.len()) }
                @if to < rows.len() { a href={ "?from=" (to) } rel="next" { "Next" } }
            }
        }
    };
    (&rows[from..to], pager)
}

fn agent_status(inner: &Inner) -> Markup {
    html! {
        @if let Some(session) = &inner.session {
            @match session.scheduler() {
                Some(scheduler) => { "Connected to scheduler " code { (scheduler) } "." },
                None => { "Not connected to a scheduler." },
            }
            @if session.is_draining() { " The host is draining and accepts no new tasks." }
            @if let Some(reason) = session.shortage() {
                " The host accepts no new tasks: " (reason) "."
            }
        } @else {
            "Tasks in " code { (inner.work_dir().display()) } "."
        }
    }
}

fn usage_cells(usage: Option<Usage>) -> Markup {
    html! {
        @match usage {
            Some(usage) => {
                td.number data-label="CPU" { (format!("{:.2}", usage.cpu)) }
                td.number data-label="RAM" { (size(usage.rss)) }
            },
            None => { td {} td {} },
        }
    }
}

fn task_table(context: &PageRequest<'_>, shown: &[&TaskView]) -> Markup {
    html! {
        div.scroll { table.stack {
            thead { tr {
                th { "Job" } th { "User" } th { "State" } th.number { "CPU" } th.number { "RAM" }
                th { "Since (UTC)" } th { "Links" }
            } }
            tbody { @for task in shown {
                tr data-key=(task.order.task) {
                    th scope="row" {
                        a href=(link("task", task, "")) { (task.job()) }
                        span.under.mono { (task.order.task) }
                    }
                    td data-label="User" { (task.order.identity.user) }
                    td data-label="State" { (badge(task.state())) }
                    (usage_cells(json::usage(task, &context.inner.meter)))
                    td data-label="Since" { (time(task.state_at_ms())) }
                    td data-label="Links" {
                        a href=(link("logs", task, "")) { "output" } " "
                        a href=(link("browse", task, "")) { "files" }
                    }
                }
            } }
        } }
    }
}

/// Renders the task list. `shown` starts at `offset` within the `count` tasks of this kind.
pub(super) fn index(
    context: &PageRequest<'_>,
    kind: &str,
    count: usize,
    shown: &[&TaskView],
    offset: usize,
) -> Response {
    let what = if kind == "all" { "" } else { kind };
    let plural = if count == 1 { "task" } else { "tasks" };
    let title = format!("{count} {what} {plural}").replace("  ", " ");
    let next = offset + shown.len();
    let content = html! {
        @if shown.is_empty() {
            p.soft { "No " (what) " tasks here." }
        } @else {
            (task_table(context, shown))
        }
        p.pager {
            @if offset > 0 {
                a href=(format!("/main/{kind}/{}", offset.saturating_sub(shown.len().max(20)))) {
                    "newer"
                } " "
            }
            @if next < count {
                a href=(format!("/main/{kind}/{next}")) { "older" }
                " " (offset + 1) " to " (next) " of " (count)
            }
        }
    };
    show(context, &title, &agent_status(context.inner), &content)
}

pub(super) fn result(run: &Run) -> String {
    match &run.state {
        RunState::Failed(code) => format!("status {code}"),
        RunState::Killed(signal) => format!("signal {signal}"),
        RunState::NotStarted(reason) => reason.clone(),
        RunState::Running(pid) => format!("PID {pid}"),
        RunState::Success => String::new(),
    }
}

fn run_rows(inner: &Inner, task: &TaskView, name: &str, runs: &[Run]) -> Markup {
    let output =
        |run: &Run, kind: &str| link("logs", task, &format!("{}/{}/{kind}", name, run.number));
    html! {
        @for run in runs {
            tr data-key={ (name) " " (run.number) } {
                th scope="row" { a href=(link("process", task, name)) { (name) } }
                td.number data-label="Run" { (run.number) }
                td data-label="State" { (badge(run.state.name())) }
                td data-label="Result" { (result(run)) }
                (usage_cells(json::run_usage(task, &inner.meter, run)))
                td data-label="Started" { (run.start_ms.map(time).unwrap_or_default()) }
                td data-label="Ended" { (run.stop_ms.map(time).unwrap_or_default()) }
                td data-label="Output" {
                    a href=(output(run, "stdout")) { "stdout" } " "
                    a href=(output(run, "stderr")) { "stderr" }
                }
            }
        }
    }
}

fn run_head() -> Markup {
    html! {
        thead { tr {
            th { "Process" } th.number { "Run" } th { "State" } th { "Result" }
            th.number { "CPU" } th.number { "RAM" }
            th { "Started (UTC)" } th { "Ended (UTC)" } th { "Output" }
        } }
    }
}

fn facts(context: &PageRequest<'_>, task: &TaskView) -> Markup {
    let order = &task.order;
    let usage = json::usage(task, &context.inner.meter);
    html! {
        dl.pairs.card {
            div { dt { "State" } dd { (badge(task.state())) } }
            div { dt { "Job" } dd { (context.job(task)) } }
            div { dt { "User" } dd { (order.identity.user) } }
            div {
                dt { "CPU" }
                dd {
                    @if let Some(usage) = usage { (format!("{:.2}", usage.cpu)) " used, " }
                    (order.cpus_milli as f64 / 1000.0) " cores reserved"
                }
            }
            div {
                dt { "RAM" }
                dd {
                    @if let Some(usage) = usage { (size(usage.rss)) " of " }
                    (order.ram_mb) " MB"
                }
            }
            div {
                dt { "Disk" }
                dd {
                    @if let Some(usage) = usage { (size(usage.disk)) " of " }
                    (order.disk_mb) " MB"
                }
            }
            @if let Some(usage) = usage {
                div {
                    dt { "Processes" }
                    dd { (usage.processes) ", " (usage.threads) " threads" }
                }
            }
            @if !order.ports.is_empty() {
                div {
                    dt { "Ports" }
                    dd { @for (name, port) in &order.ports { code { (name) ":" (port) } " " } }
                }
            }
            div {
                dt { "Files" }
                dd {
                    a href=(link("browse", task, "")) { "sandbox" } " "
                    a href=(link("rawtask", task, "")) { "configuration" }
                }
            }
        }
    }
}

/// Renders the page of a task.
pub(super) fn task(context: &PageRequest<'_>, task: &TaskView) -> ObserverReply {
    let inner = context.inner;
    let content = html! {
        (facts(context, task))
        h2 { "Processes" }
        div.scroll { table.stack {
            (run_head())
            tbody { @for (name, process) in &task.processes {
                @if process.runs.is_empty() {
                    tr {
                        th scope="row" { (name) } td {} td data-label="State" { (badge("WAITING")) }
                        td {} td {} td {} td {} td {} td {}
                    }
                }
                (run_rows(inner, task, name, process.runs.last().map_or(&[], std::slice::from_ref)))
            } }
        } }
        h2 { "History" }
        ol.timeline {
            @for state in &task.states {
                li {
                    time { (time(state.at_ms)) } " " (badge(&format!("{:?}", state.state).to_uppercase())) " "
                    (state.message.as_deref().unwrap_or_default())
                }
            }
        }
    };
    unframed(&task.order.task, content)
}

/// Renders the page of a process with all its runs.
pub(super) fn process(
    context: &PageRequest<'_>,
    task: &TaskView,
    name: &str,
    process: &Process,
    target: &Target,
) -> ObserverReply {
    let (runs, pager) = paginate(&process.runs, target);
    let content = html! {
        pre.card { (process.cmdline) }
        div.scroll { table.stack {
            (run_head())
            tbody { (run_rows(context.inner, task, name, runs)) }
        } }
        (pager)
    };
    unframed(name, content)
}

fn mode(entry: &Entry) -> String {
    let kind = match () {
        () if entry.meta.is_dir() => 'd',
        () if entry.meta.is_symlink() => 'l',
        () => '-',
    };
    let bits = entry.meta.mode();
    let letters = "rwxrwxrwx".chars().enumerate();
    let letters = letters.map(|(n, c)| if bits >> (8 - n) & 1 == 1 { c } else { '-' });
    std::iter::once(kind).chain(letters).collect()
}

/// Renders a directory of the sandbox.
pub(super) fn browse(
    task: &TaskView,
    path: &str,
    entries: &[Entry],
    target: &Target,
) -> ObserverReply {
    let (entries, pager) = paginate(entries, target);
    let at = |name: &str| format!("{path}/{name}");
    let up = path.rsplit_once('/').map_or("", |(up, _)| up);
    let content = html! {
        div.scroll { table.stack {
            thead { tr {
                th { "Name" } th.number { "Size" } th { "Modified (UTC)" } th { "Mode" }
                th.number { "Owner" } th { "Links" }
            } }
            tbody {
                @if !path.is_empty() {
                    tr { th scope="row" { a href=(link("browse", task, up)) { ".. (up)" } }
                        td {} td {} td {} td {} td {} }
                }
                @for entry in entries {
                    tr {
                        th.mono scope="row" {
                            @if entry.meta.is_dir() {
                                a href=(link("browse", task, &at(&entry.name))) { (entry.name) "/" }
                            } @else {
                                a href=(link("file", task, &at(&entry.name))) { (entry.name) }
                            }
                        }
                        td.number data-label="Size" { @if entry.meta.is_file() { (size(entry.meta.len())) } }
                        td data-label="Modified" { (time(entry.meta.mtime().saturating_mul(1000))) }
                        td.mono data-label="Mode" { (mode(entry)) }
                        td.number data-label="Owner" { (entry.meta.uid()) }
                        td data-label="Links" {
                            @if entry.meta.is_file() {
                                a href=(link("download", task, &at(&entry.name))) aria-label={ "download " (entry.name) } { "download" }
                            }
                        }
                    }
                }
            }
        } }
        @if entries.is_empty() { p.soft { "This directory is empty." } }
        (pager)
    };
    unframed(&format!("/{path}"), content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_human_readable() {
        let read = [0, 1023, 1536, 20 << 20, 3 << 40].map(size);
        assert_eq!(read, ["0 B", "1023 B", "1.5 KB", "20 MB", "3.0 TB"]);
    }
}
