//! `/scheduler/ROLE/ENVIRONMENT/JOB` and one instance of it.

use super::actions::JobAction;
use super::cron as schedule;
use super::grid::{GridCell, grid};
use super::job_logs::JobLogs;
use super::job_summary::{Severity, kind_of, state_chip};
use super::layout::{Context, Page, not_found, render, render_with};
use super::links::{crumbs, job_of, job_path, update_path};
use super::parts::pager;
use super::update_list::{self, Progress};
use super::{actions, changes, config, history, job_facts, job_versions, tasks, text, usage};
use aurora_api::health::{CauseKind, JobHealth};
use aurora_middleware::access::caller;
use aurora_middleware::path::parameter;
use aurora_middleware::state::Shared;
use aurora_model::{InstanceId, JobCondition, JobKey, ScheduledTask};
use aurora_storage::{JobKind, JobState, UpdateRecord};
use futures_lite::future::zip;
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use tide::Request;

/// Number of active instances per page.
const PAGE: usize = 100;
/// Maximum number of tasks shown for one instance.
const HISTORY_MAX: usize = 200;

/// The instances that have failed recently.
type Failing = BTreeSet<InstanceId>;

/// Serves a job page, or the confirmation page for an action on the job.
pub async fn job(request: Request<Shared>) -> tide::Result {
    if let Some(confirmation) = actions::confirmation(&request).await? {
        return Ok(confirmation);
    }
    let key = match job_of(&request)? {
        Ok(key) => key,
        Err(error) => return render(request, move |_| not_found(&error, Vec::new())).await,
    };
    let (app, caller) = (request.state(), caller(&request));
    let (logs, ()) = zip(
        JobLogs::fetch(app, &caller, &key),
        app.config.usage.refreshed(),
    )
    .await;
    let generation = app.tails.generation();
    render_with(request, generation, move |context| {
        job_page(context, context.tables.owning_job(&key), &logs)
    })
    .await
}

/// Serves the page of one instance, with its task history.
pub async fn instance(request: Request<Shared>) -> tide::Result {
    let key = job_of(&request)?;
    let number = parameter(&request, "instance")?;
    render(request, move |context| match (&key, number.parse()) {
        (Ok(key), Ok(number)) => instance_page(context, key, number),
        _ => not_found("No such instance.", Vec::new()),
    })
    .await
}

fn job_page(context: &Context, key: &JobKey, logs: &JobLogs) -> Page {
    let tables = &context.tables;
    let active: Vec<Arc<ScheduledTask>> = tables.active_tasks_of_job(key).cloned().collect();
    let cron = tables.cron_job(key);
    let record = tables.stored_record(key);
    let is_recorded = record.is_some_and(|it| *it.state() != JobState::Killed);
    let updated = tables.updates().of_job(key).next().is_some();
    let has_tasks = tables.job(key).is_some() || tables.temporary_tasks_of(key).next().is_some();
    if !has_tasks && cron.is_none() && !updated && !is_recorded {
        let text = "No such job, and none of its tasks are in the history.";
        let page = not_found(text, crumbs(key, None));
        // If a job has disappeared, the change history shows who killed it.
        let body =
            html! { (page.body) @if context.shows_config(key) { (changes::of_job(context, key)) } };
        return Page { body, ..page };
    }
    let health = context.job_states().of_key(key);
    let (broken, kind) = (health.failing(), kind_of(tables, key));
    let update = tables.updates().active_of(key);
    let has_failed = health.failures().next().is_some();
    let logs = logs.section(context, key, has_failed);
    let problems = super::problems::section(context, Some(key));
    let requests = super::requests::most_failed(context, key);
    let body = html! {
        h1 { (key.name()) @if tables.job_record(key).is_some() { small { (kind.name()) } } }
        p.lead { (state_chip(&health)) " " (task_counts(&active, &broken)) }
        (causes(context, key, &health))
        (actions::for_job(context, key, &available_actions(context, key, &health), None))
        @if let Some(update) = update { (update_banner(context, update)) }
        // If a task has failed, its logs explain why and come first. Otherwise the problems and their remedies do.
        @if has_failed { (logs) (problems) (requests) } @else { (problems) (requests) (logs) }
        (usage::of_job(context, key))
        (job_facts::section(context, key))
        @if update.is_none() && let Some(latest) = update_list::latest_of(context, key) {
            (update_banner(context, &latest))
        }
        @if let Some(cron) = cron { (schedule::section(context, cron)) }
        (overview(key, &active, &broken))
        (instances(context, &active, &broken))
        (tasks::builds_and_runs(context, key))
        (update_list::of_job(context, key))
        (history::section(context, key))
        (context.private(key, || html! {
            (job_versions::section(context, key))
            (changes::of_job(context, key))
            (config::section(&active, cron.map(|cron| &cron.job.task)))
        }))
    };
    Page::new(key.to_string(), body).with_crumbs(crumbs(key, None))
}

/// Returns the actions that apply to a job, with the remedies for a failure first.
fn available_actions(context: &Context, key: &JobKey, health: &JobHealth) -> Vec<JobAction> {
    let (tables, kind) = (&context.tables, kind_of(&context.tables, key));
    let mut available = Vec::from_iter(tables.cron_job(key).map(|_| JobAction::Run));
    available.extend(job_versions::revert_target(context, key).map(|_| JobAction::Revert));
    // The scheduler rejects a restart or a kill during an update.
    let has_instances = health.active > 0 && tables.updates().active_of(key).is_none();
    if has_instances {
        let can_roll =
            kind == JobKind::Service && actions::offers(context, key, JobAction::RollingRestart);
        available.push(if can_roll {
            JobAction::RollingRestart
        } else {
            JobAction::Restart
        });
    }
    available.extend(controls(context, key, kind, health));
    let mut temporary = tables.temporary_tasks_of(key);
    if temporary.any(|it| it.status.is_active()) && !available.contains(&JobAction::Stop) {
        available.push(JobAction::Stop);
    }
    available.extend(has_instances.then_some(JobAction::Kill));
    available
}

/// Returns which of stop, start and scale apply to a job.
fn controls(context: &Context, key: &JobKey, kind: JobKind, health: &JobHealth) -> Vec<JobAction> {
    let is_scheduled = context.tables.cron_job(key).is_some();
    let switch = match health.condition {
        // The scheduler rejects start and scale during an update.
        _ if context.tables.updates().active_of(key).is_some() => return vec![JobAction::Stop],
        JobCondition::Stopped => Some(JobAction::Start),
        JobCondition::ScaledToZero => None,
        JobCondition::Stopping => match context.tables.stored_record(key).map(|it| it.state()) {
            Some(JobState::Stopped { .. }) => Some(JobAction::Start),
            Some(JobState::ScaledToZero) => None,
            _ => return Vec::new(),
        },
        _ if health.active > 0 || is_scheduled => Some(JobAction::Stop),
        _ => return Vec::new(),
    };
    let scale = (kind != JobKind::Batch).then_some(JobAction::Scale);
    switch.into_iter().chain(scale).collect()
}

/// Renders the causes of the job's state, and the last error output of a failed task.
fn causes(context: &Context, key: &JobKey, health: &JobHealth) -> Markup {
    let rollback = health.cause(CauseKind::UpdateFailed);
    let stderr = health.failures().chain(rollback).find_map(|cause| {
        let task = cause.task.as_ref()?;
        let stderr = match &cause.process {
            Some(name) => {
                let sample = context.app.config.usage.of_task(task)?;
                context.process_stderr(task, name, sample.process_restarts)
            }
            None => context.stderr(task),
        };
        Some(stderr).filter(|it| !it.0.is_empty())
    });
    html! {
        @if !health.causes.is_empty() {
            ul #causes { @for cause in &health.causes {
                li {
                    (cause.summary)
                    @if let Some(detail) = &cause.detail { ": " (context.visible(key, detail)) }
                }
            } }
        }
        @if let Some(stderr) = stderr {
            div.latest #error tabindex="0" role="group" aria-label="Error output" { (stderr) }
        }
    }
}

/// Counts the active tasks by their state.
fn task_counts(active: &[Arc<ScheduledTask>], broken: &Failing) -> String {
    let fails = broken.len();
    if active.is_empty() {
        return "This job has no active tasks.".to_owned();
    }
    let count = |severity: Severity| {
        let alike = active
            .iter()
            .filter(|task| Severity::of(task.status) == severity);
        alike
            .filter(|task| !broken.contains(&task.instance))
            .count()
    };
    let mut parts = vec![format!(
        "{} of {} running",
        text::grouped(count(Severity::Good)),
        text::grouped(active.len())
    )];
    let mut add = |number: usize, what: &str| {
        if number > 0 {
            parts.push(format!("{} {what}", text::grouped(number)));
        }
    };
    add(fails, "failing");
    add(count(Severity::Waiting), "pending");
    add(count(Severity::Transitioning), "in transition");
    add(count(Severity::Bad), "partitioned");
    parts.join(", ")
}

fn update_banner(context: &Context, record: &UpdateRecord) -> Markup {
    let (progress, is_active) = (Progress::of(record), record.status().is_active());
    let path = update_path(record.key());
    html! {
        div.banner #update {
            (update_list::chip(context, record)) " "
            a href=(path) { (update_list::title(record)) }
            " by " (record.update().user) " " (context.ago(record.created())) " ago. "
            @match update_list::phase(context, record) {
                Some(phase) => (phase),
                None => { (progress.summary(is_active)) "." },
            }
            " " a href={ (path) "#changes" } { "View changes" }
            @if is_active { (progress.bar()) }
            @if actions::offers(context, &record.key().job, JobAction::Pause) {
                (actions::for_update(context, record.key(), record.status()))
            }
        }
    }
}

/// Renders one cell for each active instance.
fn overview(key: &JobKey, active: &[Arc<ScheduledTask>], broken: &Failing) -> Markup {
    let square = |task: &Arc<ScheduledTask>| {
        let fails = broken.contains(&task.instance);
        GridCell {
            instance: task.instance,
            severity: if fails {
                Severity::Bad
            } else {
                Severity::of(task.status)
            },
            state: if fails { "failing" } else { task.status.name() },
        }
    };
    let squares: Vec<GridCell> = active.iter().map(square).collect();
    let job = job_path(key);
    html! {
        @if squares.len() > 1 {
            (grid(
                &squares,
                |instance| format!("{job}/{instance}"),
                |first, last| format!("{job}?instances={first}-{last}#instances"),
            ))
        }
    }
}

/// Filter for the instances on the page.
struct Filter {
    show: Option<String>,
    host: Option<String>,
    instances: Option<(InstanceId, InstanceId)>,
}

impl Filter {
    fn of(context: &Context) -> Self {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((first.trim().parse().ok()?, last.trim().parse().ok()?))
        };
        Self {
            show: context.param("show"),
            host: context.param("machine"),
            instances: context.param("instances").as_deref().and_then(range),
        }
    }

    fn matches(&self, task: &ScheduledTask, broken: &Failing) -> bool {
        let fails = broken.contains(&task.instance);
        let shown = match self.show.as_deref() {
            Some("failing") => fails,
            Some("running") => !fails && Severity::of(task.status) == Severity::Good,
            Some("waiting") => !fails && Severity::of(task.status) == Severity::Waiting,
            _ => true,
        };
        let host = task.host.as_deref().unwrap_or_default();
        shown
            && self.host.as_deref().is_none_or(|it| host.contains(it))
            && self
                .instances
                .is_none_or(|(first, last)| (first..=last).contains(&task.instance))
    }
}

/// Renders the active instances, failing ones first, with a filter form.
fn instances(context: &Context, active: &[Arc<ScheduledTask>], broken: &Failing) -> Markup {
    if active.is_empty() {
        return html! {};
    }
    let filter = Filter::of(context);
    let matches = |task: &&Arc<ScheduledTask>| filter.matches(task, broken);
    let mut listed: Vec<Arc<ScheduledTask>> = active.iter().filter(matches).cloned().collect();
    // Instances that are not running are the most relevant, so they come first.
    listed.sort_by_key(|task| {
        let runs = Severity::of(task.status) == Severity::Good;
        (!broken.contains(&task.instance), runs)
    });
    let (from, shown) = context.paginate(&listed, PAGE);
    html! {
        h2 #instances { "Instances" small { (text::grouped(listed.len())) ", non-running first" } }
        @if active.len() > 10 { (filter_form(context)) }
        @if shown.is_empty() { p.soft { "No matching instances." } }
        @else { (tasks::active(context, shown, false)) }
        (pager(context, from, PAGE, listed.len()))
    }
}

fn filter_form(context: &Context) -> Markup {
    let show = context.param("show").unwrap_or_default();
    let value = |name: &str| context.param(name).unwrap_or_default();
    html! {
        form.inline action={ (context.here) "#instances" } {
            label for="show" { "Show" }
            select #show name="show" {
                @for (name, title) in [("", "all"), ("failing", "failing"), ("waiting", "waiting"), ("running", "running")] {
                    option value=(name) selected[show == name] { (title) }
                }
            }
            label for="machine" { "on host" }
            input #machine name="machine" value=(value("machine"));
            label for="numbers" { "instances" }
            input #numbers name="instances" value=(value("instances")) placeholder="0-99" size="9";
            button type="submit" { "Show" }
        }
    }
}

fn instance_page(context: &Context, key: &JobKey, number: InstanceId) -> Page {
    let tables = &context.tables;
    let mut history: Vec<Arc<ScheduledTask>> = tables
        .tasks_of_job(key)
        .filter(|task| task.instance == number)
        .cloned()
        .collect();
    if history.is_empty() {
        return not_found(
            "This job has no such instance.",
            crumbs(key, Some(number.to_string())),
        );
    }
    history.sort_by_key(|task| Reverse((task.status.is_active(), task.last_event_at())));
    let newest = &history[0];
    let now = std::slice::from_ref(newest);
    let shown = &history[..history.len().min(HISTORY_MAX)];
    let body = html! {
        h1 { (key.name()) " / " (number) }
        @if newest.status.is_active() {
            (actions::for_job(context, key, &[JobAction::Restart, JobAction::Kill], Some(number)))
            (tasks::active(context, now, false))
        }
        h2 { "Task history" small { (text::count(history.len(), "task", "tasks")) " retained" } }
        (tasks::history(context, shown))
        h2 { "Configuration" }
        (context.private(key, || html! { div.card { (config::facts(&newest.config)) } }))
    };
    Page::new(format!("{key}/{number}"), body).with_crumbs(crumbs(key, Some(number.to_string())))
}
