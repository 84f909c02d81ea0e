//! The change history of a job, including rejected attempts.
//!
//! The audit log holds the requests that this scheduler received. Changes applied by previous leaders are derived from
//! the tables, where task and update events record the requesting user.

use super::layout::Context;
use super::text;
use arcstr::ArcStr;
use aurora_access::Entry;
use aurora_base::clock::Timestamp;
use aurora_model::{Cause, CronTrigger, JobKey, TaskEvent, UpdateStatus};
use aurora_storage::{Tables, UpdateRecord};
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of changes shown.
const SHOWN: usize = 50;
/// Number of rejected requests shown in addition, so that they cannot displace changes.
const REJECTED_SHOWN: usize = 10;
/// Maximum number of terminal tasks scanned.
const SCANNED: usize = 1_000;
/// Maximum delay between a change and its audit entry, which records the time of the response.
const AUDIT_DELAY_MAX_MS: i64 = 60_000;

/// An applied change, derived from the tables.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Change {
    at: Timestamp,
    method: &'static str,
    user: String,
    /// Additional details.
    details: String,
    /// The scheduler that applied the change.
    scheduler: Option<ArcStr>,
}

/// Returns the API method and user that caused an event, if a user requested it.
fn request(event: &TaskEvent) -> Option<(&'static str, &str)> {
    let method = match event.cause? {
        Cause::CreateJob => "createJob",
        Cause::AddInstances => "addInstances",
        Cause::Restart => "restartShards",
        Cause::Kill => "killTasks",
        _ => return None,
    };
    Some((method, event.actor.as_deref()?))
}

/// Returns the changes to the job's tasks. One change leaves an event with the same timestamp in each affected task.
fn of_tasks(tables: &Tables, key: &JobKey) -> Vec<Change> {
    let ended = tables.job(key).into_iter().flat_map(|it| it.ended().rev());
    let ended = ended.take(SCANNED).filter_map(|(_, id)| tables.task(id));
    let mut found: BTreeMap<_, (usize, &TaskEvent)> = BTreeMap::new();
    for task in tables.active_tasks_of_job(key).chain(ended) {
        for event in &task.events {
            if let Some(request) = request(event) {
                found.entry((event.at, request)).or_insert((0, event)).0 += 1;
            }
        }
    }
    let change = |((at, (method, user)), (count, event)): ((_, (_, &str)), _)| {
        let (count, event): (usize, &TaskEvent) = (count, event);
        let count = text::count(count, "instance", "instances");
        Change {
            at,
            method,
            user: user.to_owned(),
            details: match &event.message {
                // Only a kill carries a user comment.
                Some(message) if event.cause == Some(Cause::Kill) => format!("{count}: {message}"),
                _ => count,
            },
            scheduler: event.scheduler.clone(),
        }
    };
    found.into_iter().map(change).collect()
}

/// Returns the user actions on an update, such as starting, pausing and resuming it.
fn of_update(record: &UpdateRecord) -> Vec<Change> {
    use UpdateStatus as S;
    let mut changes = Vec::new();
    let mut before = None;
    for event in record.events() {
        let method = match (before.replace(event.status), event.status) {
            (None, _) => "startJobUpdate",
            (_, S::RollForwardPaused | S::RollBackPaused) => "pauseJobUpdate",
            (_, S::Aborted) => "abortJobUpdate",
            (Some(S::RollBackPaused | S::RollBackAwaitingPulse), _) => "resumeJobUpdate",
            (_, S::RollingBack) => "rollbackJobUpdate",
            _ => "resumeJobUpdate",
        };
        // Events without a user are the scheduler's own transitions.
        if let Some(user) = &event.user {
            changes.push(Change {
                at: event.at,
                method,
                user: user.to_string(),
                details: event.message.as_deref().unwrap_or_default().to_owned(),
                scheduler: None,
            });
        }
    }
    changes
}

/// Returns all changes to the job that the tables record, oldest first.
fn applied_changes(tables: &Tables, key: &JobKey) -> Vec<Change> {
    let mut changes = of_tasks(tables, key);
    changes.extend(tables.updates().of_job(key).flat_map(|it| of_update(it)));
    let runs = tables.cron_job(key).into_iter().flat_map(|it| &it.runs);
    changes.extend(runs.filter_map(|run| match &run.trigger {
        CronTrigger::Schedule => None,
        CronTrigger::User(user) => Some(Change {
            at: run.at,
            method: "startCronJob",
            user: user.clone(),
            details: String::new(),
            scheduler: None,
        }),
    }));
    changes.sort_by_key(|change| change.at);
    changes
}

/// Whether a call of `method` leaves the same events in the tables as a call of `recorded`.
fn causes(method: &str, recorded: &str) -> bool {
    method == recorded
        || matches!(
            (method, recorded),
            (
                "applySecrets" | "restartJob" | "revertJob",
                "startJobUpdate"
            ) | ("scaleJob", "addInstances" | "killTasks")
                | (
                    "undoDeploy",
                    "startJobUpdate" | "rollbackJobUpdate" | "killTasks"
                )
                | ("applySecrets" | "startJob", "createJob")
                | ("stopJob" | "removeJob", "killTasks")
        )
}

/// Removes the changes that also appear in the audit log. Each entry matches at most one change.
fn without_audited(mut changes: Vec<Change>, audited: &[Arc<Entry>]) -> Vec<Change> {
    let mut done: Vec<&Entry> = audited.iter().map(|it| &**it).collect();
    done.retain(|entry| entry.result == "OK");
    // The log is ordered newest first.
    done.reverse();
    changes.retain(|change| {
        let is_it = |entry: &&Entry| {
            let later = entry.at().0 - change.at.0;
            let is_alike = causes(&entry.method, change.method) && entry.user == change.user;
            is_alike && (0..=AUDIT_DELAY_MAX_MS).contains(&later)
        };
        match done.iter().position(is_it) {
            Some(at) => drop(done.remove(at)),
            None => return true,
        }
        false
    });
    changes
}

/// Renders the changes section of a job page, or nothing if there are no changes.
pub(super) fn of_job(context: &Context, key: &JobKey) -> Markup {
    let mut audited = context.app.config.access.audit.of_job(&key.to_string());
    let others = without_audited(applied_changes(&context.tables, key), &audited);
    // An update that requires pulses receives them constantly.
    audited.retain(|it| it.method != "pulseJobUpdate" || it.result != "OK");
    let row = |it: &Arc<Entry>| (it.at(), audited_row(context, it));
    let rejected = audited.iter().filter(|it| !it.is_accepted());
    let audited = audited.iter().filter(|it| it.is_accepted()).map(row);
    let has_others = !others.is_empty();
    let others = others.iter().map(|it| (it.at, other_row(context, it)));
    let mut rows: Vec<(Timestamp, Markup)> = audited.chain(others).collect();
    rows.sort_by_key(|(at, _)| Reverse(*at));
    rows.truncate(SHOWN);
    rows.extend(rejected.take(REJECTED_SHOWN).map(row));
    rows.sort_by_key(|(at, _)| Reverse(*at));
    html! {
        @if !rows.is_empty() {
            h2 id="changes" { "Changes" small { "newest first" } }
            div.scroll {
                table.stack {
                    thead { tr { th { "Time" } th { "User" } th { "Source" } th { "Method" } th { "Result" } } }
                    tbody { @for (_, row) in &rows { (row) } }
                }
            }
            @if has_others {
                p.soft {
                    "Changes without an address were handled by another scheduler, or before a restart. "
                    "That scheduler's audit log lists all requests from that time, including rejected ones."
                }
            }
        }
    }
}

fn audited_row(context: &Context, change: &Entry) -> Markup {
    html! {
        tr {
            th scope="row" { (context.ago(change.at())) " ago" }
            td data-label="User" {
                (change.user)
                @if let Some(by) = &change.by { " (by " (by) ")" }
            }
            td data-label="Source" { (change.address) }
            td data-label="Method" title=(change.subject) { (change.method) }
            td data-label="Result" { (change.result) " " (text::truncate(&change.message, 200)) }
        }
    }
}

fn other_row(context: &Context, change: &Change) -> Markup {
    html! {
        tr {
            th scope="row" { (context.ago(change.at)) " ago" }
            td data-label="User" { (change.user) }
            td data-label="Source" {
                @if let Some(scheduler) = &change.scheduler { "via scheduler " (scheduler) }
            }
            td data-label="Method" { (change.method) }
            td data-label="Result" { "OK " (text::truncate(&change.details, 200)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_access::Caller;
    use aurora_net::http1::Peer;

    fn change(at: i64, method: &'static str, user: &str) -> Change {
        Change {
            at: Timestamp(at),
            method,
            user: user.to_owned(),
            details: String::new(),
            scheduler: None,
        }
    }

    #[test]
    fn request_is_derived_from_cause_not_message() {
        let event = |cause, actor: Option<&str>| TaskEvent {
            message: Some("Killed by cronScheduler".into()),
            cause: Some(cause),
            actor: actor.map(Into::into),
            ..TaskEvent::new(Timestamp(1), aurora_model::ScheduleStatus::Killing)
        };
        let killed = event(Cause::Kill, Some("sally"));
        assert_eq!(request(&killed), Some(("killTasks", "sally")));
        assert_eq!(request(&event(Cause::CronCollision, None)), None);
        assert_eq!(request(&event(Cause::AgentReport, None)), None);
    }

    #[test]
    fn audited_change_is_listed_once() {
        let entry = |method: &str, user: &str, result: &str| {
            let caller = Caller::named(user, Peer::default());
            Arc::new(Entry::new(&caller, method, None, (result, "")))
        };
        let audited = [
            entry("killTasks", "sally", "OK"),
            entry("restartShards", "sally", "AUTH_FAILED"),
        ];
        let now = audited[0].at().0;
        let changes = vec![
            change(now - AUDIT_DELAY_MAX_MS - 1, "killTasks", "sally"),
            change(now - 3, "killTasks", "sally"),
            change(now - 2, "killTasks", "jim"),
            change(now - 2, "restartShards", "sally"),
            change(now - 1, "killTasks", "sally"),
        ];
        let mut expected = changes.clone();
        expected.remove(1);
        assert_eq!(without_audited(changes, &audited), expected);
    }
}
