//! The latest output of a job's tasks, in the order in which it was written.
//!
//! Each agent merges the logs of a task, and the page merges the tasks. Lines that arrive late appear at its next
//! refresh.

use super::layout::Context;
use super::stderr::{LINE_CHARS_MAX, colored, tail_query};
use super::tasks::is_build;
use super::{relay, text};
use crate::timeouts;
use aurora_access::Caller;
use aurora_base::clock::Timestamp;
use aurora_middleware::excerpts::{LogLine, LogTail};
use aurora_middleware::state::Shared;
use aurora_middleware::tasks::call_agent;
use aurora_model::{AgentId, JobKey, ScheduleStatus, ScheduledTask};
use aurora_net::rt;
use aurora_protocol::task_calls::{LogPart, LogState, TaskCall, TaskResponse};
use aurora_storage::Tables;
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

const LINES: usize = 50;
const ACTIVE_TASKS_MAX: usize = 10;
const ENDED_TASKS_MAX: usize = 3;

/// The tasks whose output a page shows.
#[derive(Default)]
pub(super) struct JobLogs {
    tasks: Vec<Arc<ScheduledTask>>,
    /// Whether the caller may not read some output.
    is_restricted: bool,
}

impl JobLogs {
    /// Requests the output that `caller` may read, and waits briefly for it.
    pub(super) async fn fetch(app: &Shared, caller: &Caller, job: &JobKey) -> Self {
        let (config, tables) = (&app.config, app.config.source.tables());
        let (job, mut logs) = (tables.owning_job(job), Self::default());
        let (done, finished) = async_channel::bounded::<()>(1);
        for task in latest_tasks(&tables, job) {
            let Some(agent) = task.agent.clone() else {
                continue;
            };
            let policy = relay::output_policy(config, &agent);
            if !config.access.shows_output(policy, caller, job).await {
                logs.is_restricted = true;
                continue;
            }
            if app.tails.claim(&task.id) {
                let reading = read(Arc::clone(app), agent, Arc::clone(&task), caller.clone());
                let done = done.clone();
                rt::spawn("job logs", async move { drop((reading.await, done)) }).detach();
            }
            logs.tasks.push(task);
        }
        drop(done);
        rt::timeout(timeouts::PAGE_WAIT, finished.recv()).await.ok();
        logs
    }

    /// Renders the output of the current tasks, followed by the output of earlier tasks. In a failed job the earlier
    /// tasks show the cause, so they are not separated.
    pub(super) fn section(&self, context: &Context, job: &JobKey, has_failed: bool) -> Markup {
        if self.tasks.is_empty() {
            let is_anonymous = !context.caller.is_authenticated();
            let can_log_in = is_anonymous && context.app.config.access.challenge().is_some();
            return html! {
                @if self.is_restricted {
                    p.soft {
                        "Logs " (context.placeholder())
                        @if can_log_in && context.shows_config(job) { " " a href="?login=true" { "Log in" } }
                    }
                }
            };
        }
        let tails = Vec::from_iter(self.tasks.iter().map(|it| context.app.tails.get(&it.id)));
        let (mut lines, mut notes) = (Vec::new(), BTreeSet::new());
        for (task, tail) in self.tasks.iter().zip(&tails) {
            match tail.as_deref() {
                Some(LogTail::Lines(own)) => lines.extend(own.iter().map(|it| (&**task, it))),
                Some(LogTail::Unavailable(reason)) => {
                    notes.insert(format!("Cannot read a task on {}: {reason}", host(task)));
                }
                None => {
                    notes.insert(format!("Waiting for {}.", host(task)));
                }
            }
        }
        lines.sort_by_key(|(_, line)| line.at_ms);
        let tables = &context.tables;
        let is_merged = has_failed || !self.tasks.iter().any(|it| is_current(tables, it));
        let (current, earlier): (Vec<_>, Vec<_>) = lines
            .into_iter()
            .partition(|(task, _)| is_merged || is_current(tables, task));
        html! {
            h2 #logs { "Logs" small { "live, times in UTC" } }
            div.latest.lines #lines tabindex="0" role="group" aria-labelledby="logs" {
                div {
                    (render_lines(context, &current))
                    @if current.is_empty() && notes.is_empty() { "No output yet." }
                }
            }
            @if !earlier.is_empty() {
                details #earlier {
                    summary #earlier-title { "Output of earlier tasks" }
                    div.latest.lines tabindex="0" role="group" aria-labelledby="earlier-title" {
                        div { (render_lines(context, &earlier)) }
                    }
                }
            }
            p.under {
                @for note in notes { span.line { (text::truncate(&note, LINE_CHARS_MAX)) } }
                "The last lines of " (text::count(self.tasks.len(), "recent task", "recent tasks"))
                ". For more, run " code { "aurora logs " (job) }
            }
        }
    }
}

/// Whether a task has neither ended nor been replaced.
fn is_current(tables: &Tables, task: &ScheduledTask) -> bool {
    let update = tables.updates().active_of(&task.config.job);
    let is_standby = update.is_some_and(|it| it.is_standby(task));
    !task.status.is_terminal() && task.status != ScheduleStatus::Killing && !is_standby
}

fn host(task: &ScheduledTask) -> &str {
    task.host.as_deref().unwrap_or_default()
}

/// Selects the tasks that changed last. In a crash loop, the error is in those that have ended.
fn latest_tasks(tables: &Tables, job: &JobKey) -> Vec<Arc<ScheduledTask>> {
    let builds = tables.temporary_tasks_of(job).filter(|it| is_build(it));
    let own = tables
        .active_tasks_of_job(job)
        .chain(tables.secondary_tasks(job));
    let mut tasks = Vec::from_iter(own.chain(builds).filter(|it| it.status.is_assigned()));
    tasks.sort_by_key(|it| Reverse(it.last_event_at()));
    tasks.truncate(ACTIVE_TASKS_MAX);
    let ended = tables.job(job).into_iter().flat_map(|it| it.ended().rev());
    tasks.extend(
        ended
            .take(ENDED_TASKS_MAX)
            .filter_map(|(_, id)| tables.task(id)),
    );
    tasks.into_iter().rev().cloned().collect()
}

fn render_lines(context: &Context, lines: &[(&ScheduledTask, &LogLine)]) -> Markup {
    let lines = &lines[lines.len().saturating_sub(LINES)..];
    let names_process = lines
        .windows(2)
        .any(|it| it[0].1.process != it[1].1.process);
    // A refresh matches lines by key, so unique keys preserve the user's text selection when new lines arrive.
    let mut counts = HashMap::<i64, usize>::new();
    let mut key = |at_ms| {
        let count = counts.entry(at_ms).or_default();
        *count += 1;
        format!("{at_ms} {count}")
    };
    html! {
        @for (task, line) in lines {
            div data-key=[line.at_ms.map(&mut key)] {
                span.soft {
                    @if let Some(at) = line.at_ms.map(Timestamp) {
                        time datetime=(text::rfc3339(at)) { (text::clock(context.now, at)) } " "
                    }
                    @if is_build(task) { "build" }
                    @else { (task.instance) @if names_process { " " (line.process) } }
                    " | "
                }
                (colored(&line.text))
            }
        }
    }
}

async fn read(app: Shared, agent: AgentId, task: Arc<ScheduledTask>, caller: Caller) {
    let mut query = tail_query(&task.id, LINES);
    query.options.times = true;
    let (parts, state) = match call_agent(
        &app,
        agent,
        &TaskCall::Logs(query),
        timeouts::EXCERPT_FETCH,
        &caller,
    )
    .await
    {
        TaskResponse::Logs(mut logs) => match logs.pop() {
            Some(log) => (log.parts, log.state),
            None => return,
        },
        TaskResponse::Unreachable(reason) | TaskResponse::Rejected(reason) => {
            (Vec::new(), LogState::Unreachable(reason))
        }
        TaskResponse::Command(_)
        | TaskResponse::FoundV2(_)
        | TaskResponse::Found(_)
        | TaskResponse::Inspected(_)
        | TaskResponse::Observed(_) => {
            return;
        }
    };
    let lifetime = (state != LogState::Ended).then_some(timeouts::EXCERPT_TTL);
    let tail = match state {
        LogState::Unreachable(reason) | LogState::Missing(reason) => LogTail::Unavailable(reason),
        LogState::Absent if task.status.is_terminal() => {
            LogTail::Unavailable("it has no sandbox".to_owned())
        }
        LogState::Open | LogState::Ended | LogState::Absent => LogTail::Lines(last_lines(&parts)),
    };
    app.tails.store(&task.id, tail, lifetime);
}

fn last_lines(parts: &[LogPart]) -> Vec<LogLine> {
    let mut lines = Vec::new();
    for part in parts.iter().rev() {
        let mut offset = part.bytes.len();
        let pieces = part.bytes.split_inclusive(|it| *it == b'\n');
        for piece in pieces.rev().take(LINES - lines.len()) {
            offset -= piece.len();
            let line = String::from_utf8_lossy(piece);
            // A progress bar redraws its line after each carriage return, so show only the last state.
            let shown = line.trim_end().rsplit('\r').next().unwrap_or_default();
            lines.push(LogLine {
                at_ms: part.details.time_at(offset),
                process: text::truncate(&part.end.process, LINE_CHARS_MAX),
                text: text::truncate(shown, LINE_CHARS_MAX),
            });
        }
    }
    lines.reverse();
    lines
}
