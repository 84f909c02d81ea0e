//! The addresses, the latest build and the backups of a job.

use super::layout::Context;
use super::links::job_path;
use super::parts::task_chip;
use aurora_api::health::data_backups::{BackupJobs, record_of};
use aurora_model::{JobKey, RuntimeConfig};
use maud::{Markup, html};

/// Renders the facts that apply to a job.
pub(super) fn section(context: &Context, job: &JobKey) -> Markup {
    let Some(record) = context.tables.job_record(job) else {
        return html! {};
    };
    let runtime = &record.current().job.task.runtime;
    let ports = Vec::from_iter(runtime.expose.iter().map(|it| it.port.to_string()));
    let tasks = context.tables.temporary_tasks_of(job);
    let builds = tasks.filter(|it| it.config.runtime.has_build() && super::tasks::is_build(it));
    let build = builds.max_by_key(|it| (it.status.is_active(), it.last_event_at()));
    html! {
        dl.card.pairs #facts {
            div { dt { "Version" } dd { (record.current().number) } }
            @if !runtime.domains.is_empty() { div {
                dt { "Domains" }
                @for name in &runtime.domains { dd { a href={ "https://" (name) } rel="noreferrer" { (name) } } }
            } }
            @if !ports.is_empty() { div { dt { "Exposed ports" } dd { (ports.join(", ")) } } }
            @if let Some(task) = build { div {
                dt { a href="#builds" { "Latest build" } }
                dd { (task_chip(context, task)) " " (context.ago(task.last_event_at().unwrap_or_default())) " ago" }
            } }
            @for name in runtime.own_data().filter(|_| context.shows_config(job)) {
                div { dt { "Backup of " (name) } dd { (backup(context, job, runtime, name)) } }
            }
        }
    }
}

/// Renders the age of a directory's last backup. With several instances, the oldest one counts.
fn backup(context: &Context, job: &JobKey, runtime: &RuntimeConfig, name: &String) -> Markup {
    let pins = context.tables.data().of_job(job);
    let pins = Vec::from_iter(pins.filter(|it| it.directories.contains_key(name)));
    let Some(oldest) = pins.iter().min_by_key(|it| record_of(it, name).saved_at) else {
        return html! { span.soft { "no data yet" } };
    };
    let fault = pins.iter().find_map(|it| record_of(it, name).fault);
    html! {
        @match record_of(oldest, name).saved_at {
            Some(at) => { (context.ago(at)) " ago" },
            None if runtime.needs_data(name) => { span.reason { "never" } },
            None => { span.soft { "turned off" } },
        }
        @if let Some(fault) = fault { span.line.reason { (fault.cause()) } }
        @if let Some(key) = BackupJobs::of(&context.tables).get(oldest, name) {
            span.under { "by job " a href=(job_path(key)) { (key.name()) } }
        }
    }
}
