//! `/updates`, and the update tables of other pages.

use super::job_summary::Severity;
use super::layout::{Context, Page, render};
use super::links::{job_path, update_path};
use super::parts::{bar, pager};
use super::text;
use aurora_middleware::state::Shared;
use aurora_model::{InstanceRange, JobKey, JobUpdate, ScheduleStatus, UpdateAction, UpdateStatus};
use aurora_storage::UpdateRecord;
use maud::{Markup, html};
use std::cmp::Reverse;
use std::sync::Arc;
use tide::Request;

/// Number of completed updates per page.
const PAGE: usize = 100;
/// How long a failed update stays on the overview page.
const RECENT_MS: i64 = 24 * 3_600_000;

/// Progress of an update, as instance counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) total: usize,
    pub(super) updated: usize,
    pub(super) in_progress: usize,
    pub(super) failed: usize,
    pub(super) rolled_back: usize,
}

impl Progress {
    pub(super) fn of(record: &UpdateRecord) -> Self {
        let count = |action| record.count_latest(action) as usize;
        Self {
            total: instances_of(record.update()),
            updated: count(UpdateAction::Updated),
            in_progress: count(UpdateAction::Updating) + count(UpdateAction::RollingBack),
            failed: count(UpdateAction::UpdateFailed) + count(UpdateAction::RollbackFailed),
            rolled_back: count(UpdateAction::RolledBack),
        }
    }

    /// Describes the progress, for example `7 of 12 updated, 1 failed, 4 remaining`.
    pub(super) fn summary(self, is_active: bool) -> String {
        let mut parts = vec![format!(
            "{} of {} updated",
            text::grouped(self.updated),
            text::grouped(self.total)
        )];
        let mut add = |number: usize, what: &str| {
            if number > 0 {
                parts.push(format!("{} {what}", text::grouped(number)));
            }
        };
        add(self.failed, "failed");
        add(self.rolled_back, "rolled back");
        add(
            self.in_progress,
            if is_active {
                "in progress"
            } else {
                "interrupted"
            },
        );
        let touched = self.updated + self.failed + self.rolled_back + self.in_progress;
        let left = self.total.saturating_sub(touched);
        add(left, if is_active { "remaining" } else { "unchanged" });
        parts.join(", ")
    }

    pub(super) fn bar(self) -> Markup {
        let parts = [
            (self.updated, Severity::Good),
            (self.failed, Severity::Bad),
            (self.rolled_back, Severity::Waiting),
            (self.in_progress, Severity::Transitioning),
        ];
        bar(&parts, self.total)
    }
}

/// Returns the number of instances that an update covers.
fn instances_of(update: &JobUpdate) -> usize {
    let groups = update.initial.iter().chain(&update.desired);
    let mut ranges: Vec<InstanceRange> = groups.flat_map(|group| group.instances.clone()).collect();
    ranges.sort();
    let mut count = 0;
    let mut next = 0_u64;
    for range in ranges {
        let first = u64::from(range.first).max(next);
        let end = u64::from(range.last) + 1;
        count += end.saturating_sub(first);
        next = next.max(end);
    }
    usize::try_from(count).unwrap_or(usize::MAX)
}

/// Returns the severity of an update. One that completed with failed instances does not count as a success.
pub(super) fn severity(record: &UpdateRecord) -> Severity {
    match record.status() {
        UpdateStatus::RolledForward if Progress::of(record).failed > 0 => Severity::Bad,
        status => status_severity(status),
    }
}

pub(super) fn status_severity(status: UpdateStatus) -> Severity {
    match status {
        UpdateStatus::RollingForward => Severity::Transitioning,
        UpdateStatus::RollingBack
        | UpdateStatus::RollForwardPaused
        | UpdateStatus::RollBackPaused
        | UpdateStatus::RollForwardAwaitingPulse
        | UpdateStatus::RollBackAwaitingPulse => Severity::Waiting,
        UpdateStatus::RolledForward => Severity::Good,
        UpdateStatus::RolledBack | UpdateStatus::Failed | UpdateStatus::Error => Severity::Bad,
        UpdateStatus::Aborted => Severity::Done,
    }
}

/// Names the state of an update in the words of `aurora status`.
pub(super) const fn status_name(status: UpdateStatus) -> &'static str {
    match status {
        UpdateStatus::RollingForward => "deploying",
        UpdateStatus::RollingBack => "rolling back",
        UpdateStatus::RollForwardPaused => "paused",
        UpdateStatus::RollBackPaused => "rollback paused",
        UpdateStatus::RollForwardAwaitingPulse | UpdateStatus::RollBackAwaitingPulse => {
            "waiting for a pulse"
        }
        UpdateStatus::RolledForward => "deployed",
        UpdateStatus::RolledBack => "rolled back",
        UpdateStatus::Failed | UpdateStatus::Error => "failed",
        UpdateStatus::Aborted => "aborted",
    }
}

pub(super) fn chip(context: &Context, record: &UpdateRecord) -> Markup {
    let (status, severity) = (record.status(), severity(record));
    html! {
        span class={ "chip " (severity.class()) } {
            @if context.tables.is_serving(record) { "watching" } @else { (status_name(status)) }
            @if severity == Severity::Bad && status == UpdateStatus::RolledForward { " with failures" }
        }
    }
}

pub(super) fn title(record: &UpdateRecord) -> &'static str {
    if record.is_restart() {
        "Rolling restart"
    } else {
        "Update"
    }
}

/// Describes the build, the switch or the watch, if the update is in one of them.
pub(super) fn phase(context: &Context, record: &UpdateRecord) -> Option<Markup> {
    let (tables, job, update) = (&context.tables, &record.key().job, record.update());
    if record.events().last()?.waits_for_build {
        return Some(
            html! { "Waiting for the " a href={ (job_path(job)) "#builds" } { "build" } "." },
        );
    }
    let running = || {
        tables
            .secondary_tasks(job)
            .filter(|it| it.status == ScheduleStatus::Running)
    };
    if tables.is_serving(record) {
        let since = tables
            .active_tasks_of_job(job)
            .filter_map(|it| it.last_event_at())
            .max()?;
        let standbys = running().filter(|it| record.is_standby(it)).count();
        return Some(html! {
            "Traffic has switched to the new tasks, which have been watched for " (context.ago(since))
            " of " (update.settings.min_wait_in_running_ms / 1_000) "s."
            @if standbys > 0 { " " (text::count(standbys, "old task is", "old tasks are")) " on standby." }
        });
    }
    let new = tables
        .secondary_tasks(job)
        .filter(|it| record.is_replacement(it))
        .count();
    let ready = running().filter(|it| record.is_replacement(it)).count();
    let awaits_switch =
        update.settings.switch && record.status() == UpdateStatus::RollingForward && new > 0;
    awaits_switch.then(|| {
        html! { "Traffic will switch when the new tasks are ready: " (ready) " of " (new) " so far." }
    })
}

pub(super) fn newest<'a>(
    all: impl Iterator<Item = &'a Arc<UpdateRecord>>,
) -> Vec<Arc<UpdateRecord>> {
    let mut all: Vec<Arc<UpdateRecord>> = all.cloned().collect();
    all.sort_by_key(|record| Reverse(record.created()));
    all
}

/// Returns a job's latest update, if it was created within the last day.
pub(super) fn latest_of(context: &Context, job: &JobKey) -> Option<Arc<UpdateRecord>> {
    let all = context.tables.updates().of_job(job);
    let latest = all.max_by_key(|record| record.created())?;
    let age = context.now.as_ms() - latest.created().as_ms();
    (age < RECENT_MS).then(|| Arc::clone(latest))
}

/// Returns the active updates, and those that failed within the last day and that no later deploy has repaired.
pub(super) fn noteworthy(context: &Context) -> Vec<Arc<UpdateRecord>> {
    let since = context.now.as_ms() - RECENT_MS;
    let updates = context.tables.updates();
    let is_open_failure = |record: &UpdateRecord| {
        let repairs = |other: &Arc<UpdateRecord>| {
            other.created() > record.created()
                && !other.is_restart()
                && severity(other) == Severity::Good
        };
        record.modified().as_ms() > since
            && severity(record) == Severity::Bad
            && !updates.of_job(&record.key().job).any(repairs)
    };
    let all = updates.all();
    let mut noted = newest(all.filter(|it| it.status().is_active() || is_open_failure(it)));
    noted.sort_by_key(|record| !record.status().is_active());
    noted
}

/// Serves the list of all updates.
pub async fn updates(request: Request<Shared>) -> tide::Result {
    render(request, |context| {
        let all = newest(context.tables.updates().all());
        let (active, ended): (Vec<_>, Vec<_>) = all
            .into_iter()
            .partition(|record| record.status().is_active());
        let (from, shown) = context.paginate(&ended, PAGE);
        let body = html! {
            h1 { "Updates" }
            h2 { "In progress" small { (active.len()) } }
            @if active.is_empty() { p.soft { "No updates in progress." } }
            @else { (table(context, &active, true)) }
            @if !ended.is_empty() { h2 { "Completed" small { (ended.len()) } } (table(context, shown, true)) }
            (pager(context, from, PAGE, ended.len()))
        };
Page::new("Updates", body)
    })
    .await
}

/// Renders the updates of a job, or nothing if there are none.
pub(super) fn of_job(context: &Context, job: &JobKey) -> Markup {
    let all = newest(context.tables.updates().of_job(job));
    html! {
        @if !all.is_empty() {
            h2 #updates { "Updates" small { "latest first" } }
            (table(context, &all[..all.len().min(PAGE)], false))
        }
    }
}

pub(super) fn table(context: &Context, records: &[Arc<UpdateRecord>], with_job: bool) -> Markup {
    html! {
        div.scroll { table.stack {
            thead { tr {
                th { @if with_job { "Job" } @else { "Update" } }
                th { "State" } th { "Progress" } th { "User" } th { "Started" }
            } }
            tbody { @for record in records {
                @let progress = Progress::of(record);
                tr data-key={ "update " (record.key().id) } {
                    th scope="row" {
                        a href=(update_path(record.key())) {
                            @if with_job { (record.key().job) } @else { (text::stamp(record.created())) }
                        }
                        @let message = record.events().front().and_then(|event| event.message.as_deref());
                        @if let Some(message) = message.map(|it| context.visible(&record.key().job, it)) {
                            span.under { (text::truncate(message, 120)) }
                        }
                    }
                    td data-label="State" { (chip(context, record)) }
                    td data-label="Progress" {
                        (progress.summary(record.status().is_active())) (progress.bar())
                    }
                    td data-label="User" { (record.update().user) }
                    td data-label="Started" { (context.ago(record.created())) " ago" }
                }
            } }
        } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_summary_lists_instance_counts() {
        let progress = Progress {
            total: 12,
            updated: 7,
            failed: 1,
            in_progress: 2,
            ..Progress::default()
        };
        assert_eq!(
            progress.summary(true),
            "7 of 12 updated, 1 failed, 2 in progress, 2 remaining"
        );
        assert_eq!(
            progress.summary(false),
            "7 of 12 updated, 1 failed, 2 interrupted, 2 unchanged"
        );
    }
}
