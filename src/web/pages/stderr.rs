//! The last lines that a failed task wrote to stderr, shown beside the failure.
//!
//! They are fetched from the task's agent and cached. A page waits only briefly: lines that arrive later appear at
//! its next refresh.

use super::layout::Context;
use crate::relay;
use crate::timeouts;
use aurora_assets::ansi::{self, Style};
use aurora_base::clock::{self};
use aurora_middleware::excerpts::Source;
use aurora_middleware::state::Shared;
use aurora_middleware::tasks;
use aurora_model::{AgentId, ScheduledTask, TaskId};
use aurora_net::rt;
use aurora_protocol::log_details::LogOptions;
use aurora_protocol::task_calls::{
    LogQuery, LogStart, LogState, Output, TaskCall, TaskPosition, TaskResponse,
};
use futures_lite::future::block_on;
use maud::{Markup, html};
use std::sync::Arc;
use std::time::Duration;

const LINES: usize = 5;
/// Leaves enough lines once those of a shutdown are removed.
const FETCHED_LINES: usize = 20;
/// What gunicorn logs after a worker's exception. These lines would push it out of the excerpt.
const SHUTDOWN_MESSAGES: [&str; 7] = [
    "] Worker exiting (pid: ",
    ") exited with code 3",
    ") exited with code 4",
    ") was sent SIGTERM!",
    "] Shutting down: Master",
    "] Reason: Worker failed to boot.",
    "] Reason: App failed to load.",
];
pub(super) const LINE_CHARS_MAX: usize = 300;
/// Maximum number of bytes requested from an agent.
const FETCH_BYTES_MAX: u32 = 256 << 10;
const EXCERPTS_PER_PAGE: usize = 10;
/// The excerpts shown and the time spent on them for one page.
#[derive(Debug, Default)]
pub(super) struct StderrBudget {
    shown: Vec<TaskId>,
    waited: Duration,
}

impl Context {
    /// Renders the last stderr lines of a task. Renders nothing if there are none, if the page already shows
    /// them, or if the caller lacks the output permission.
    pub(super) fn stderr(&self, task: &ScheduledTask) -> Markup {
        self.excerpt(task, None).unwrap_or_default()
    }

    /// Like [`Self::stderr`], for a process that has failed within a running task.
    pub(super) fn process_stderr(&self, task: &ScheduledTask, name: &str, restarts: u32) -> Markup {
        let process = Some((name.to_owned(), restarts));
        self.excerpt(task, process).unwrap_or_default()
    }

    fn excerpt(&self, task: &ScheduledTask, process: Option<(String, u32)>) -> Option<Markup> {
        let (agent, mut budget) = (task.agent.as_ref()?, self.stderr_budget.borrow_mut());
        if budget.shown.len() >= EXCERPTS_PER_PAGE || budget.shown.contains(&task.id) {
            return None;
        }
        let config = &self.app.config;
        let policy = relay::output_policy(config, agent);
        let job = self.tables.owning_job(task.job());
        if !block_on(config.access.shows_output(policy, &self.caller, job)) {
            return None;
        }
        budget.shown.push(task.id.clone());
        // A task that is still starting may print its error later, so its cached excerpt must expire.
        let lifetime =
            (process.is_none() && task.status.is_active()).then_some(timeouts::EXCERPT_TTL);
        let task = task.id.clone();
        let source = Source { task, process };
        if self.app.stderr.claim(&source) {
            let (start, (done, finished)) = (clock::now(), async_channel::bounded::<()>(1));
            let fetching = fetch(
                Arc::clone(&self.app),
                agent.clone(),
                source.clone(),
                self.caller.clone(),
                lifetime,
            );
            rt::spawn(
                "stderr excerpt",
                async move { drop((fetching.await, done)) },
            )
            .detach();
            let limit = timeouts::PAGE_WAIT.saturating_sub(budget.waited);
            block_on(rt::timeout(limit, finished.recv())).ok();
            budget.waited += clock::now().since(start);
        }
        let text = self.app.stderr.get(&source).filter(|it| !it.is_empty())?;
        Some(html! {
            pre.stderr title="The last lines of stderr" { (colored(&text)) }
        })
    }
}

/// Renders output with its terminal colors.
pub(super) fn colored(text: &str) -> Markup {
    html! {
        @for span in ansi::spans(text, &mut Style::default()) {
            span class=(span.style.classes()) { (span.text) }
        }
    }
}

/// Returns a query for the last `lines` of each log of a task, with its secrets masked.
pub(super) fn tail_query(task: &TaskId, lines: usize) -> LogQuery {
    LogQuery {
        tasks: vec![TaskPosition {
            task: task.to_string(),
            positions: Vec::new(),
            begin: LogStart {
                last_lines: Some(lines as u32),
                since_ms: None,
            },
        }],
        process: None,
        output: None,
        one_by_one: true,
        wait_ms: 0,
        bytes_max: FETCH_BYTES_MAX,
        options: LogOptions::QUOTED,
    }
}

async fn fetch(
    app: Shared,
    agent: AgentId,
    source: Source,
    caller: aurora_access::Caller,
    lifetime: Option<Duration>,
) {
    let query = LogQuery {
        process: source.process.as_ref().map(|it| it.0.clone()),
        output: Some(Output::Stderr),
        ..tail_query(&source.task, FETCHED_LINES)
    };
    let response = tasks::call_agent(
        &app,
        agent,
        &TaskCall::Logs(query),
        timeouts::EXCERPT_FETCH,
        &caller,
    )
    .await;
    if let TaskResponse::Logs(logs) = response {
        if let Some(LogState::Missing(reason)) = logs.first().map(|it| &it.state) {
            return app
                .stderr
                .store(&source, format!("Logs are unavailable: {reason}"), lifetime);
        }
        let parts = logs.iter().flat_map(|it| &it.parts);
        let bytes: Vec<u8> = parts.flat_map(|it| it.bytes.iter().copied()).collect();
        app.stderr.store(
            &source,
            last_lines(&String::from_utf8_lossy(&bytes)),
            lifetime,
        );
    }
}

fn is_shutdown_message(line: &str) -> bool {
    line.starts_with('[') && SHUTDOWN_MESSAGES.iter().any(|it| line.contains(it))
}

fn last_lines(text: &str) -> String {
    let lines = text.rsplit(['\n', '\r']).filter(|it| !it.trim().is_empty());
    let skipped = lines.clone().position(|it| !is_shutdown_message(it));
    let mut lines: Vec<_> = lines
        .skip(skipped.unwrap_or(0))
        .take(LINES)
        .map(|it| super::text::truncate(it, LINE_CHARS_MAX))
        .collect();
    lines.reverse();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpt_omits_only_a_trailing_shutdown() {
        let shutdown = "[10:00:00] [8] [INFO] Worker exiting (pid: 8)\n\
                        [10:00:00] [7] [ERROR] Worker (pid:8) exited with code 3\n\
                        [10:00:00] [7] [ERROR] Shutting down: Master\n\
                        [10:00:00] [7] [ERROR] Reason: Worker failed to boot.";
        assert_eq!(last_lines(&format!("KeyError\n{shutdown}\n")), "KeyError");
        assert_eq!(last_lines(shutdown), shutdown);
        let later_error = format!("{shutdown}\nNo space left on device");
        assert_eq!(last_lines(&later_error), later_error);
    }
}
