//! The terminal tasks of a job. Tasks with the same outcome share a row, so that a crash loop does not bury older
//! history.

use super::layout::Context;
use super::links::job_path;
use super::{tasks, text};
use aurora_api::health::is_failure;
use aurora_base::clock::Timestamp;
use aurora_model::{InstanceId, JobKey, ScheduleStatus, ScheduledTask};
use maud::{Markup, html};
use std::collections::HashMap;
use std::sync::Arc;

/// Maximum number of terminal tasks scanned per page.
const SCANNED: usize = 1_000;
/// Maximum number of rows per page.
const ROWS: usize = 100;

/// Tasks of one instance that terminated with the same state and message.
struct Row {
    latest: Arc<ScheduledTask>,
    count: usize,
    first: Timestamp,
    last: Timestamp,
}

/// Returns the rows, latest first, and the start of the next page, if any.
fn rows(
    context: &Context,
    key: &JobKey,
    until: Timestamp,
    only_failed: bool,
) -> (Vec<Row>, Option<Timestamp>) {
    let mut rows: Vec<Row> = Vec::new();
    let mut known: HashMap<(InstanceId, ScheduleStatus, Option<&str>), usize> = HashMap::new();
    let tables = &context.tables;
    let ended = tables
        .job(key)
        .into_iter()
        .flat_map(|job| job.ended().rev());
    for (scanned, (at, id)) in ended.skip_while(|(at, _)| *at > until).enumerate() {
        let Some(task) = tables
            .task(id)
            .filter(|task| !only_failed || is_failure(task))
        else {
            continue;
        };
        if scanned >= SCANNED || rows.len() >= ROWS {
            return (rows, Some(*at));
        }
        let message = tasks::last_message(context, task);
        let index = *known
            .entry((task.instance, task.status, message))
            .or_insert(rows.len());
        match rows.get_mut(index) {
            Some(row) => {
                row.count += 1;
                row.first = *at;
            }
            None => rows.push(Row {
                latest: Arc::clone(task),
                count: 1,
                first: *at,
                last: *at,
            }),
        }
    }
    (rows, None)
}

/// Renders the history section of a job page, or nothing if there are no terminal tasks.
pub(super) fn section(context: &Context, key: &JobKey) -> Markup {
    let Some(count) = context.tables.job(key).map(|job| job.ended_count()) else {
        return html! {};
    };
    if count == 0 {
        return html! {};
    }
    let until_param = context.param("until");
    let until = until_param.as_deref().and_then(text::parse_minute);
    let only_failed = context.param("ended").as_deref() == Some("failed");
    let (rows, next) = rows(
        context,
        key,
        until.unwrap_or(Timestamp(i64::MAX)),
        only_failed,
    );
    html! {
        h2 #ended { "History" small { (text::grouped(count)) " completed tasks retained" } }
        form.inline action={ (context.here) "#ended" } {
            label for="until" { "Before (UTC)" }
            input #until type="datetime-local" name="until" value=[until.map(text::minute)];
            label for="how" { "Outcome" }
            select #how name="ended" {
                option value="" { "any" }
                option value="failed" selected[only_failed] { "failed" }
            }
            button type="submit" { "Show" }
        }
        @if rows.is_empty() { p.soft { "No matching tasks." } }
        @else {
            div.scroll { table.stack {
                thead { tr {
                    th { "Instance" } th { "Outcome" } th { "Reason" } th { "Duration" } th { "When" } th { "Links" }
                } }
                tbody { @for row in &rows { (history_row(context, key, row)) } }
            } }
        }
        @if let Some(next) = next {
            nav.pager aria-label="history" {
                a href={ (context.with("until", &text::minute(next))) "#ended" } { "before " (text::stamp(next)) }
            }
        }
    }
}

fn history_row(context: &Context, key: &JobKey, row: &Row) -> Markup {
    let task = &row.latest;
    let (state, message) = tasks::end(context, task);
    html! {
        tr data-key={ "ended " (task.instance) " " (task.status) " " (text::truncate(message, 80)) } {
            th scope="row" { a href={ (job_path(key)) "/" (task.instance) } { (task.instance) } }
            td data-label="Outcome" {
                (state)
                @if row.count > 1 { " " span.count { (text::grouped(row.count)) " times" } }
            }
            td data-label="Reason" { (text::truncate(message, 300)) @if is_failure(task) { (context.stderr(task)) } }
            td data-label="Duration" { (tasks::run_duration(context, task).unwrap_or_else(|| "never".to_owned())) }
            td data-label="When" {
                (context.ago(row.last)) " ago"
                @if row.count > 1 { span.under { "first " (text::stamp(row.first)) } }
            }
            td data-label="Links" { @if let Some(host) = &task.host { (context.task_links(host, &task.id)) } }
        }
    }
}
