//! The versions of a job, for its page.

use super::actions::JobAction;
use super::job_summary::Severity;
use super::layout::Context;
use super::links::{job_path, update_path};
use super::{actions, config};
use aurora_model::{JobKey, UpdateKey};
use aurora_policy::update::consequences::major_changes;
use aurora_storage::{JobKind, JobRecord, JobVersion, VersionOutcome};
use futures_lite::future::block_on;
use maud::{Markup, html};

/// Renders the retained versions, newest first. The caller must be permitted to read the job's configuration.
pub(super) fn section(context: &Context, key: &JobKey) -> Markup {
    let Some(record) = context.tables.job_record(key) else {
        return html! {};
    };
    let can_revert =
        is_revertible(context, &record) && actions::offers(context, key, JobAction::Revert);
    html! {
        h2 #versions { "Versions" small { (record.versions().len()) " retained" } }
        div.scroll { table.stack {
            thead { tr {
                th { "Version" } th { "Outcome" } th { "Created" } th { "Instances" } th { "Changes" } th { "Action" }
            } }
            tbody { @for version in record.versions().iter().rev() { (row(context, &record, version, can_revert)) } }
        } }
    }
}

fn is_revertible(context: &Context, record: &JobRecord) -> bool {
    let update = context.tables.updates().active_of(record.key());
    record.current().kind() != JobKind::Batch && update.is_none_or(|it| it.is_replaceable())
}

/// Returns the last version that worked. After a revert there is none, because it would be the one that was undone.
pub(super) fn revert_target(context: &Context, key: &JobKey) -> Option<u32> {
    let record = context.tables.job_record(key)?;
    if !is_revertible(context, &record) {
        return None;
    }
    if let Some(number) = aurora_engine::unfinished_rollback(&context.tables, &record) {
        return Some(number);
    }
    if record.current().reverts_to != 0 {
        return None;
    }
    Some(record.previous_working_version()?.number)
}

fn row(context: &Context, record: &JobRecord, version: &JobVersion, can_revert: bool) -> Markup {
    let (key, current, number) = (record.key(), record.current(), version.number);
    let previous = record.versions().iter().rfind(|it| it.number < number);
    let (name, severity) = match version.outcome {
        VersionOutcome::InProgress => ("in progress", Severity::Transitioning),
        VersionOutcome::Deployed => ("deployed", Severity::Good),
        VersionOutcome::Succeeded => ("succeeded", Severity::Good),
        VersionOutcome::RolledBack => ("rolled back", Severity::Bad),
        VersionOutcome::Failed => ("failed", Severity::Bad),
        VersionOutcome::Aborted => ("aborted", Severity::Done),
    };
    let mut updates = context.tables.updates().of_job(key).map(|it| it.key());
    let update: Option<&UpdateKey> = updates.find(|it| version.update.as_ref() == Some(&it.id));
    let is_target = can_revert && number != current.number && version.kind() == current.kind();
    html! {
        tr data-key={ "version " (number) } {
            th scope="row" { (number) @if number == current.number { " " span.chip.moving { "current" } } }
            td data-label="Outcome" {
                span class={ "chip " (severity.class()) } { (name) }
                @if version.has_failed_requests { " " span.chip.bad { "failed its requests" } }
            }
            td data-label="Created" { (context.ago(version.created)) " ago by " (version.user) }
            td data-label="Instances" { (version.job.instance_count) }
            td data-label="Changes" {
                @if let Some(message) = context.tables.version_message(version) {
                    q { (super::text::truncate(message, 120)) } " "
                }
                @if version.reverts_to != 0 { "Revert to version " (version.reverts_to) }
                @else if let Some(previous) = previous { (changed_fields(previous, version)) }
                @if let Some(update) = update { " " a href=(update_path(update)) { "details" } }
            }
            td data-label="Action" {
                @if is_target {
                    a.button href={ (job_path(key)) "?do=revert&version=" (number) }
                        aria-label={ "Revert to version " (number) } { "Revert" }
                }
            }
        }
    }
}

fn changed_fields(before: &JobVersion, after: &JobVersion) -> String {
    let mut names = config::changed_fields(&before.job.task, &after.job.task);
    if before.job.cron_schedule != after.job.cron_schedule {
        names.push("Schedule".to_owned());
    }
    super::text::truncate(&names.join(", "), 120)
}

/// Renders the plan of a revert to version `number`.
pub(super) fn revert_preview(context: &Context, key: &JobKey, number: u32) -> Option<Markup> {
    let record = context.tables.job_record(key)?;
    let current = &record.current().job;
    let api = context.app.config.api.planner()?;
    Some(context.private(key, || {
        // Pages are rendered on a blocking thread.
        let plan = match block_on(api.revert_plan(key, number)) {
            Ok(plan) => plan,
            Err(reason) => return html! { p { span.chip.bad { "Rejected" } " " (reason) } },
        };
        let target = &plan.version.job;
        html! {
            @for change in major_changes(key, &current.task.runtime, &target.task.runtime) {
                p { span.chip.bad { "Attention" } " " (change) }
            }
            @for warning in &plan.warnings { p { span.chip.waiting { "Warning" } " " (warning) } }
            @if let Some(schedule) = &target.cron_schedule && target.cron_schedule != current.cron_schedule {
                p { "The schedule will change to " code { (schedule) } "." }
            }
            (config::changes(&current.task, &target.task))
        }
    }))
}
