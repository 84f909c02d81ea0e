//! The page of an update: `/scheduler/ROLE/ENVIRONMENT/JOB/update/ID`.

use super::config::changes;
use super::grid::{GridCell, grid};
use super::job_summary::Severity;
use super::layout::{Context, Page, not_found, render};
use super::links::crumbs;
use super::links::job_of;
use super::links::job_path;
use super::tasks::last_message;
use super::update_list::{Progress, chip, phase, status_name, status_severity, title};
use super::{actions, text};
use aurora_api::health::is_failure;
use aurora_middleware::path::parameter;
use aurora_middleware::state::Shared;
use aurora_model::{
    InstanceId, InstanceRange, ScheduledTask, UpdateAction, UpdateKey, UpdateStrategy,
};
use aurora_storage::UpdateRecord;
use maud::{Markup, html};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tide::Request;

/// Maximum number of instance events shown.
const EVENTS: usize = 200;
/// Maximum number of failed instances shown.
const EXPLAINED: usize = 100;
/// Maximum number of terminal tasks searched for failures, latest first.
const SEARCHED: usize = 5_000;
/// Maximum number of previous configurations compared.
const COMPARED: usize = 10;

/// Serves the page of an update.
pub async fn update(request: Request<Shared>) -> tide::Result {
    let job = job_of(&request)?;
    let id = parameter(&request, "id")?;
    render(request, move |context| {
        let record = job.ok().and_then(|job| {
            let id = Arc::from(id.as_str());
            let key = UpdateKey { job, id };
            context.tables.updates().get(&key).cloned()
        });
        match record {
            Some(record) => page(context, &record),
            None => not_found(
                "No such update. It may have been pruned from the history.",
                Vec::new(),
            ),
        }
    })
    .await
}

fn page(context: &Context, record: &UpdateRecord) -> Page {
    let (update, key) = (record.update(), record.key());
    let progress = Progress::of(record);

    let message = record.events().front().and_then(|it| it.message.as_deref());
    let message = message.map(|it| context.visible(&key.job, it));
    let body = html! {
        h1 { (title(record)) " of " (key.job.name()) " " (chip(context, record)) }
        p.lead { (progress.summary(record.status().is_active())) }
        (progress.bar())
        @if let Some(phase) = phase(context, record) { p { (phase) } }
        (actions::for_update(context, key, record.status()))
        p {
            "Started by " b { (update.user) } " " (context.ago(record.created())) " ago"
            "; last change " (context.ago(record.modified())) " ago."
            @if let Some(message) = message { " \u{201c}" (message) "\u{201d}" }
        }
        (failures(context, record))
        (instances(record))
        (context.private(&key.job, || html! { (differences(record)) (settings(record)) (events(record)) }))
    };
    let crumbs = crumbs(&key.job, Some("update".to_owned()));
    Page::new(format!("Update of {}", key.job), body).with_crumbs(crumbs)
}

/// Renders the instances that failed or were rolled back, each with its last failure since the update started.
fn failures(context: &Context, record: &UpdateRecord) -> Markup {
    use UpdateAction::{RollbackFailed, UpdateFailed};
    let failed_in_update = |instance: &InstanceId| {
        record.has_action(*instance, UpdateFailed) || record.has_action(*instance, RollbackFailed)
    };
    let mut tasks: BTreeMap<InstanceId, &Arc<ScheduledTask>> = BTreeMap::new();
    let job = context.tables.job(&record.key().job);
    let ended = job.into_iter().flat_map(|job| job.ended().rev());
    for (at, id) in ended.take(SEARCHED) {
        if *at < record.created() {
            break;
        }
        let Some(task) = context.tables.task(id) else {
            continue;
        };
        let is_new = record
            .update()
            .desired
            .as_ref()
            .is_some_and(|desired| desired.config == task.config);
        if is_failure(task) && is_new && record.has_any_action(task.instance) {
            tasks.entry(task.instance).or_insert(task);
        }
    }
    let failed = record
        .instances_with_latest(UpdateFailed)
        .chain(record.instances_with_latest(RollbackFailed));
    let mut all: BTreeSet<InstanceId> = failed.collect();
    all.extend(tasks.keys().copied());
    html! {
        @if !all.is_empty() {
            h2 { "Failed instances" small { (all.len()) } }
            div.scroll { table.stack {
                thead { tr { th { "Instance" } th { "Reason" } th { "When" } th { "Output" } } }
                tbody { @for instance in all.iter().take(EXPLAINED) {
                    @let task = tasks.get(instance);
                    @let last = task.and_then(|task| task.events.last());
                    tr {
                        th scope="row" {
                            a href={ (job_path(&record.key().job)) "/" (instance) } { (instance) }
                            @if !failed_in_update(instance) { span.under { "after its update" } }
                        }
                        td data-label="Reason" {
                            (task.and_then(|task| last_message(context, task))
                                .unwrap_or("The instance did not start in time, or its task was pruned from the history."))
                            @if let Some(task) = task.filter(|it| it.status.is_terminal()) { (context.stderr(task)) }
                        }
                        td data-label="When" { @if let Some(event) = last { (context.ago(event.at)) " ago" } }
                        td data-label="Output" {
                            @if let Some((host, task)) = task.and_then(|task| Some((task.host.as_deref()?, task))) {
                                (context.task_links(host, &task.id))
                            }
                        }
                    }
                } }
            } }
        }
    }
}

/// Returns the color and the name of an instance's state after `action`.
const fn describe(action: Option<UpdateAction>) -> (Severity, &'static str) {
    match action {
        Some(UpdateAction::Updated) => (Severity::Good, "updated"),
        Some(UpdateAction::RolledBack) => (Severity::Waiting, "rolled back"),
        Some(UpdateAction::Updating) => (Severity::Transitioning, "updating"),
        Some(UpdateAction::RollingBack) => (Severity::Transitioning, "rolling back"),
        Some(UpdateAction::UpdateFailed | UpdateAction::RollbackFailed) => {
            (Severity::Bad, "failed")
        }
        None => (Severity::Done, "remaining"),
    }
}

/// Renders every instance of the update, colored by its latest action.
fn instances(record: &UpdateRecord) -> Markup {
    let update = record.update();
    let groups = update.initial.iter().chain(&update.desired);
    let all: BTreeSet<InstanceId> = groups.flat_map(|group| group.instances()).collect();
    let square = |instance: InstanceId| {
        let (severity, state) = describe(record.latest(instance));
        GridCell {
            instance,
            severity,
            state,
        }
    };
    let squares: Vec<GridCell> = all.into_iter().map(square).collect();
    let job = job_path(&record.key().job);
    html! {
        h2 { "Instances" small { (text::grouped(squares.len())) } }
        (grid(
            &squares,
            |instance| format!("{job}/{instance}"),
            |first, last| format!("{job}?instances={first}-{last}"),
        ))
    }
}

/// Renders the configuration changes for each group of instances that shared a previous configuration.
fn differences(record: &UpdateRecord) -> Markup {
    let update = record.update();
    let Some(desired) = &update.desired else {
        return html! { h2 #changes { "Changes" } p { "Instances are removed; the remaining ones are unchanged." } };
    };
    let before = |instance: InstanceId| update.initial.iter().any(|group| group.contains(instance));
    let added: Vec<InstanceId> = desired.instances().filter(|it| !before(*it)).collect();
    html! {
        h2 #changes { "Changes" }
        @if !added.is_empty() { p { "New instances: " (text::ranges(&InstanceRange::of(added))) } }
        @for group in update.initial.iter().take(COMPARED) {
            @if update.initial.len() > 1 { p.soft { "Instances " (text::ranges(&group.instances)) } }
            (changes(&group.config, &desired.config))
        }
    }
}

fn settings(record: &UpdateRecord) -> Markup {
    let update = record.update();
    let settings = &update.settings;
    let strategy = match &settings.strategy {
        UpdateStrategy::Batch { group_size, .. } => format!("batches of {group_size}"),
        UpdateStrategy::Queue { group_size } => format!("{group_size} at a time"),
        UpdateStrategy::VariableBatch { group_sizes, .. } => format!("batches of {group_sizes:?}"),
    };
    let seconds = settings.min_wait_in_running_ms / 1_000;
    html! {
        details {
            summary { "Settings" }
            p {
                "Strategy: " (strategy) ". Each instance must stay up for " (seconds) " s and may fail "
                (settings.max_per_instance_failures) " times; up to " (settings.max_failed_instances)
                " instances may fail."
                @if settings.rollback_on_failure { " The update is rolled back on failure." }
                @if settings.block_if_no_pulses_after_ms > 0 {
                    " It requires a pulse every " (settings.block_if_no_pulses_after_ms / 1_000) " s."
                }
            }
            p.soft { "Update " code { (record.key().id) } }
            @for pair in &update.metadata { p.soft { (pair.key) ": " (pair.value) } }
        }
    }
}

fn events(record: &UpdateRecord) -> Markup {
    let of_instances = record.instance_events();
    html! {
        details {
            summary { "Events" }
            ol.timeline {
                @for event in record.events().iter().rev() { li {
                    b class=(status_severity(event.status).class()) { (status_name(event.status)) } " "
                    time { (text::stamp(event.at)) }
                    @if let Some(user) = &event.user { span.soft { " by " (user) } }
                    @if let Some(message) = &event.message { " \u{b7} " (message) }
                } }
            }
            @if !of_instances.is_empty() {
                p.soft { "Instance events: latest " (of_instances.len().min(EVENTS)) " of " (of_instances.len()) }
                ol.timeline { @for event in of_instances.iter().rev().take(EVENTS) { li {
                    a href={ (job_path(&record.key().job)) "/" (event.instance) } { (event.instance) }
                    " " b { (describe(Some(event.action)).1) } " " time { (text::stamp(event.at)) }
                    @if let Some(message) = &event.message { " \u{b7} " (message) }
                } } }
            }
        }
    }
}
