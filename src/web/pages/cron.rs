//! The schedule and the runs of a cron job, for its page.

use super::job_summary::Severity;
use super::layout::Context;
use super::text;
use aurora_model::{CronJob, CronOutcome, CronRun, CronTrigger, MISSED_COUNT_MAX, ScheduledTask};
use aurora_policy::cron::next_run;
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum number of terminal tasks searched for the tasks of runs, latest first.
const SEARCHED: usize = 1_000;
/// Maximum number of tasks linked per run.
const LINKED: usize = 3;

/// Renders the outcome of a run as a colored label.
pub(super) fn outcome(run: &CronRun) -> Markup {
    let severity = match run.outcome {
        CronOutcome::Ended { failed: 0, .. } => Severity::Good,
        CronOutcome::Ended { .. } | CronOutcome::Missed { .. } => Severity::Bad,
        CronOutcome::Started { .. } => Severity::Transitioning,
        CronOutcome::Waiting => Severity::Waiting,
        CronOutcome::Cancelled | CronOutcome::Overtaken | CronOutcome::WouldOverlap => {
            Severity::Done
        }
    };
    html! { span class={ "chip " (severity.class()) } { (run.outcome.name()) } }
}

/// Renders the schedule, the next run and the latest runs.
pub(super) fn section(context: &Context, cron: &CronJob) -> Markup {
    let schedule = cron.job.cron_schedule.as_deref().unwrap_or_default();
    let tasks = tasks_of(context, cron);
    html! {
        p {
            "Scheduled " code { (schedule) } " in " (cron.zone)
            span.soft { " \u{b7} " (policy(cron.job.cron_collision_policy)) }
            @if let Some(next) = next_run(cron, context.now) {
                span.soft { " \u{b7} next run " (text::stamp(next)) }
            }
            @if cron.cursor > context.now {
                span.soft {
                    " \u{b7} schedule already evaluated up to " (text::stamp(cron.cursor))
                    " because the clock was ahead"
                }
            }
        }
        @if !cron.runs.is_empty() {
            h2 #runs { "Runs" small { "latest " (cron.runs.len()) } }
            div.scroll { table.stack {
                thead { tr { th { "Due" } th { "Outcome" } th { "Details" } th { "Output" } } }
                tbody { @for run in cron.runs.iter().rev() { tr data-key={ "run " (run.number) } {
                    th scope="row" { (text::stamp(run.at)) }
                    td data-label="Outcome" { (outcome(run)) }
                    td data-label="Details" { (details(run)) }
                    td data-label="Output" { (outputs(context, run, &tasks)) }
                } } }
            } }
        }
    }
}

fn tasks_of(context: &Context, cron: &CronJob) -> Vec<Arc<ScheduledTask>> {
    let tables = &context.tables;
    let key = &cron.job.key;
    let ended = tables
        .job(key)
        .into_iter()
        .flat_map(|job| job.ended().rev());
    let ended = ended.take(SEARCHED).filter_map(|(_, id)| tables.task(id));
    let active = tables.active_tasks_of_job(key).take(SEARCHED);
    active.chain(ended).cloned().collect()
}

/// Renders links to the tasks that were created during a run.
fn outputs(context: &Context, run: &CronRun, tasks: &[Arc<ScheduledTask>]) -> Markup {
    let (from, to) = match run.outcome {
        CronOutcome::Ended { started, ended, .. } => (started, ended),
        CronOutcome::Started { at, .. } => (at, context.now),
        _ => return html! {},
    };
    let of_run = |task: &&Arc<ScheduledTask>| {
        let created = task.events.first().map(|event| event.at);
        created.is_some_and(|at| (from..=to).contains(&at))
    };
    let mut all: Vec<_> = tasks.iter().filter(of_run).collect();
    // Failed tasks are the most relevant, so they come first.
    all.sort_by_key(|task| !aurora_api::health::is_failure(task));
    html! {
        @for task in all.iter().take(LINKED) {
            @if let Some(host) = &task.host {
                span.line { (task.instance) ": " (context.task_links(host, &task.id)) }
                @if aurora_api::health::is_failure(task) { (context.stderr(task)) }
            }
        }
        @if all.is_empty() { span.soft { "tasks pruned from the history" } }
        @if all.len() > LINKED { span.soft { "and " (all.len() - LINKED) " more in the history" } }
    }
}

fn details(run: &CronRun) -> String {
    let by = match &run.trigger {
        CronTrigger::Schedule => String::new(),
        CronTrigger::User(user) => format!("started by {user}; "),
    };
    let what = match run.outcome {
        CronOutcome::Cancelled => "the previous run was still active".to_owned(),
        CronOutcome::Ended {
            started,
            ended,
            failed,
        } => {
            let took = text::age(ended, started);
            match failed {
                0 => format!("took {took}"),
                1 => format!("took {took}; 1 instance failed"),
                _ => format!("took {took}; {failed} instances failed"),
            }
        }
        CronOutcome::Missed { first, count } => {
            let more = if count >= MISSED_COUNT_MAX {
                " or more"
            } else {
                ""
            };
            let first = text::stamp(first);
            format!("{count}{more} since {first}: there was no leader, or a later run replaced it")
        }
        CronOutcome::Overtaken => "an earlier run is still queued".to_owned(),
        CronOutcome::Started { at, instances } => {
            let at = text::stamp(at);
            format!("{instances} instances started at {at}")
        }
        CronOutcome::Waiting => "the previous run is being killed".to_owned(),
        CronOutcome::WouldOverlap => "overlapping runs are no longer allowed".to_owned(),
    };
    by + &what
}

/// Returns the name of a collision policy.
pub fn policy(policy: aurora_model::CronCollisionPolicy) -> &'static str {
    match policy {
        aurora_model::CronCollisionPolicy::CancelNew => "CANCEL_NEW",
        aurora_model::CronCollisionPolicy::KillExisting => "KILL_EXISTING",
        aurora_model::CronCollisionPolicy::RunOverlap => "RUN_OVERLAP",
    }
}
