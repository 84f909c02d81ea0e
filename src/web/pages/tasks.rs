//! Tables of tasks.

use super::job_summary::Severity;
use super::layout::Context;
use super::links::job_path;
use super::parts::{chip, task_chip};
use super::{pending, text};
use aurora_api::health::is_failure;
use aurora_model::{JobKey, ScheduleStatus, ScheduledTask, TaskEvent};
use maud::{Markup, html};
use std::cmp::Reverse;
use std::sync::Arc;

/// Maximum number of characters shown for a message.
const CHARS: usize = 300;
/// Maximum number of tasks of builds and runs on the page of a job.
const TEMPORARY_MAX: usize = 100;

/// Renders one row per task. `with_job` adds the job key, for lists that span several jobs.
pub(super) fn active(context: &Context, tasks: &[Arc<ScheduledTask>], with_job: bool) -> Markup {
    html! {
        div.scroll { table.stack {
            thead { tr {
                th { @if with_job { "Job" } @else { "Instance" } }
                th { "State" } th { "Time in state" } th { "Host" } th { "Reason" } th { "Links" }
            } }
            tbody { @for task in tasks { (active_row(context, task, with_job)) } }
        } }
    }
}

fn active_row(context: &Context, task: &ScheduledTask, with_job: bool) -> Markup {
    let address = format!("{}/{}", job_path(task.job()), task.instance);
    html! {
        tr data-key=(task.id) {
            th scope="row" {
                a href=(address) {
                    @if let Some(kind) = task.config.runtime.kind().label() {
                        (kind) " of " (context.tables.owning_job(task.job()))
                    }
                    @else if with_job { (task.job()) "/" (task.instance) } @else { (task.instance) }
                }
            }
            td data-label="State" { (task_chip(context, task)) }
            td data-label="Time in state" { @if let Some(at) = task.last_event_at() { (context.ago(at)) } }
            td data-label="Host" { @if let Some(host) = &task.host { (context.host_link(host)) } }
            td data-label="Reason" { (pending_reason(context, task)) }
            td data-label="Links" { @if let Some(host) = &task.host { (context.task_links(host, &task.id)) } }
        }
    }
}

pub(super) fn is_build(task: &ScheduledTask) -> bool {
    task.config.runtime.kind().prepares_host()
}

/// Renders the builds and runs of a job: the active ones, then the latest.
pub(super) fn builds_and_runs(context: &Context, job: &JobKey) -> Markup {
    let mut tasks: Vec<_> = context.tables.temporary_tasks_of(job).collect();
    if tasks.is_empty() {
        return html! {};
    }
    tasks.sort_by_key(|it| Reverse((it.status.is_active(), it.last_event_at())));
    html! {
        h2 #builds { "Builds and runs" small { (tasks.len().min(TEMPORARY_MAX)) " of " (tasks.len()) } }
        div.scroll { table.stack {
            thead { tr { th { "Task" } th { "State" } th { "Started" } th { "Host" } th { "Reason" } th { "Links" } } }
            tbody { @for task in tasks.iter().take(TEMPORARY_MAX) {
                tr data-key=(task.id) {
                    th scope="row" { (task.config.runtime.kind().label().unwrap_or_default()) }
                    td data-label="State" { (task_chip(context, task)) }
                    td data-label="Started" { @if let Some(event) = task.events.first() {
                        (context.ago(event.at)) " ago" @if let Some(user) = &event.actor { " by " (user) }
                    } }
                    td data-label="Host" { @if let Some(host) = &task.host { (context.host_link(host)) } }
                    td data-label="Reason" { (pending_reason(context, task)) (details(context, task)) }
                    td data-label="Links" { @if let Some(host) = &task.host { (context.task_links(host, &task.id)) } }
                }
            } }
        } }
    }
}

/// Renders the reason why a task is pending, and the failure of its predecessor.
fn pending_reason(context: &Context, task: &ScheduledTask) -> Markup {
    let tables = &context.tables;
    let before = task.ancestor.as_ref().and_then(|id| tables.task(id));
    let failed = before.filter(|before| is_failure(before));
    let waits = if task.status == ScheduleStatus::Pending {
        pending::reason_of(context, task)
    } else {
        String::new()
    };
    let summary = last_message(context, task);
    // The message of a healthy task is not informative.
    let summary = summary.filter(|_| waits.is_empty() && task.status != ScheduleStatus::Running);
    let probe = (context.app.config.usage).last_probe(task, &context.view.readiness);
    let summary = probe
        .as_deref()
        .map(|it| context.visible(task.job(), it))
        .or(summary);
    html! {
        @if !waits.is_empty() { span.reason { (waits) } }
        @if let Some(summary) = summary { (text::truncate(summary, CHARS)) }
        @if let Some(before) = failed {
            @let last = before.events.last();
            span.under {
                "Previous task failed "
                @if let Some(event) = last { (context.ago(event.at)) " ago" }
                @if let Some(message) = last_message(context, before) { ": " (text::truncate(message, CHARS)) }
                @if let Some(host) = &before.host { " " (context.task_links(host, &before.id)) }
            }
            @if task.status.is_active() { (context.stderr(before)) }
        }
        @if is_failure(task) { (context.stderr(task)) }
        @else if task.status.is_active() { (process_failure(context, task).unwrap_or_default()) }
    }
}

/// Renders the latest process failure within a task, unless the process has been stable since.
fn process_failure(context: &Context, task: &ScheduledTask) -> Option<Markup> {
    let (restarts, failure) = context.app.config.usage.read(|store| {
        let sample = store.host(task.agent.as_ref()?)?.task(&task.id)?;
        Some((sample.process_restarts, sample.failure.clone()?))
    })?;
    (!failure.is_over(context.now)).then(|| {
        if !context.shows_config(task.job()) {
            return html! { span.under { "A process failed " (context.placeholder()) } };
        }
        html! {
            span.under {
                "Process " code { (text::truncate(&failure.process, CHARS)) } " failed " (context.ago(failure.at)) " ago"
                @if failure.streak > 1 { ", " (failure.streak) " times in a row" }
            }
            (context.process_stderr(task, &failure.process, restarts))
        }
    })
}

/// Returns how long a task has run, or `None` if it never ran.
pub(super) fn run_duration(context: &Context, task: &ScheduledTask) -> Option<String> {
    let running = |event: &&TaskEvent| event.status == ScheduleStatus::Running;
    let began = task.events.iter().find(running)?.at;
    let ended = task.events.last().filter(|last| last.status.is_terminal());
    Some(text::age(ended.map_or(context.now, |last| last.at), began))
}

/// Renders the tasks of one instance, latest first, each with its events.
pub(super) fn history(context: &Context, tasks: &[Arc<ScheduledTask>]) -> Markup {
    html! {
        div.scroll { table.stack {
            thead { tr {
                th { "State" } th { "Duration" } th { "Last change" } th { "Host" } th { "Reason" } th { "Links" }
            } }
            tbody { @for task in tasks {
                @let last = task.events.last();
                tr data-key=(task.id) {
                    th scope="row" { (task_chip(context, task)) }
                    td data-label="Duration" { (run_duration(context, task).unwrap_or_else(|| "never".to_owned())) }
                    td data-label="Last change" { @if let Some(event) = last { (context.ago(event.at)) " ago" } }
                    td data-label="Host" { @if let Some(host) = &task.host { (context.host_link(host)) } }
                    td data-label="Reason" {
                        (last_message(context, task).unwrap_or(""))
                        @if is_failure(task) { (context.stderr(task)) }
                        (details(context, task))
                    }
                    td data-label="Links" { @if let Some(host) = &task.host { (context.task_links(host, &task.id)) } }
                }
            } }
        } }
    }
}

fn details(context: &Context, task: &ScheduledTask) -> Markup {
    html! {
        details {
            summary { (text::count(task.events.len(), "event", "events")) }
            (timeline(context, task))
            p.soft { "Task " code { (task.id) } }
            @if !task.ports.is_empty() {
                p.soft { "Ports " @for (name, port) in task.listening_ports() { code { (name) "=" (port) } " " } }
            }
            @if let Some(ancestor) = &task.ancestor { p.soft { "Replaces " code { (ancestor) } } }
        }
    }
}

/// Renders a task's events, newest first.
fn timeline(context: &Context, task: &ScheduledTask) -> Markup {
    let events = &task.events;
    html! {
        ol.timeline {
            @for (index, event) in events.iter().enumerate().rev() {
                @let until = events.get(index + 1).map_or(context.now, |next| next.at);
                li {
                    b class=(Severity::of(event.status).class()) { (event.status) } " "
                    time { (text::stamp(event.at)) }
                    span.soft { " for " (text::age(until, event.at)) }
                    @if let Some(message) = &event.message { " \u{b7} " (context.visible(task.job(), message)) }
                    @if let Some(scheduler) = &event.scheduler { span.soft { " \u{b7} by " (scheduler) } }
                }
            }
        }
    }
}

/// Returns the state and message of a terminal task.
pub(super) fn end<'a>(context: &Context, task: &'a ScheduledTask) -> (Markup, &'a str) {
    let summary = last_message(context, task);
    (chip(task.status), summary.unwrap_or(""))
}

/// Returns the message of a task's last event, redacted unless the caller may read it, because it can quote a command
/// and its output.
pub(super) fn last_message<'a>(context: &Context, task: &'a ScheduledTask) -> Option<&'a str> {
    let message = task.events.last()?.message.as_deref()?;
    Some(context.visible(task.job(), message))
}
