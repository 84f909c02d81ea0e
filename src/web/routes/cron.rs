//! `/cron`: the cron jobs as JSON.
//!
//! `scheduled` has upstream's format. `jobs` adds each job's next run time and the outcomes of its latest runs.
//! `?job=ROLE/ENVIRONMENT/NAME` selects one job, even a stopped one.

use aurora_base::clock::{self, Timestamp};
use aurora_middleware::path;
use aurora_middleware::response::json_response;
use aurora_middleware::state::Shared;
use aurora_model::{CronJob, CronOutcome, CronRun, CronTrigger, JobKey};
use aurora_pages::collision_policy as policy;
use aurora_policy::cron::{Schedule, next_run};
use serde_json::{Map, Value, json};
use std::sync::Arc;
use tide::Request;

pub(super) async fn cron(request: Request<Shared>) -> tide::Result {
    let tables = request.state().config.source.tables();
    let now = clock::wall();
    let (mut scheduled, mut jobs) = (Map::new(), Map::new());
    let find = |job: JobKey| tables.cron_job(&job).or(tables.stopped_cron_job(&job));
    let found: Vec<&Arc<CronJob>> = match path::query(&request, "job") {
        None => tables.cron_jobs().collect(),
        Some(job) => key(&job).and_then(find).into_iter().collect(),
    };
    let view = request.state().config.source.view();
    for cron in found {
        let key = cron.job.key.to_string();
        let mut shown = job(cron, now);
        if let Some(forecast) = &view.forecast {
            shown["schedulerTimezone"] = forecast.cron_zone().into();
        }
        if tables.cron_job(&cron.job.key).is_some() {
            scheduled.insert(key.clone(), normalized_schedule(cron).into());
        } else {
            shown["stopped"] = true.into();
            shown["nextRunMs"] = Value::Null;
        }
        jobs.insert(key, shown);
    }
    json_response(&request, &json!({ "scheduled": scheduled, "jobs": jobs }))
}

fn key(text: &str) -> Option<JobKey> {
    let parts: Vec<&str> = text.split('/').collect();
    let [role, environment, name] = parts.as_slice() else {
        return None;
    };
    JobKey::new(role, environment, name).ok()
}

/// Returns the normalized schedule, or the original string if it has no such form.
fn normalized_schedule(cron: &CronJob) -> String {
    let given = cron.job.cron_schedule.clone().unwrap_or_default();
    let schedule = Schedule::parse(&given).ok();
    schedule.and_then(|it| it.canonical()).unwrap_or(given)
}

fn job(cron: &CronJob, now: Timestamp) -> Value {
    let runs: Vec<Value> = cron.runs.iter().rev().map(run).collect();
    json!({
        "schedule": cron.job.cron_schedule,
        "timezone": &*cron.zone,
        "collisionPolicy": policy(cron.job.cron_collision_policy),
        "version": cron.version,
        "decidedUpToMs": cron.cursor.as_ms(),
        "nextRunMs": next_run(cron, now).map(Timestamp::as_ms),
        "runs": runs,
    })
}

fn run(run: &CronRun) -> Value {
    let mut shown = json!({
        "number": run.number,
        "atMs": run.at.as_ms(),
        "decidedMs": run.decided.as_ms(),
        "outcome": run.outcome.name(),
    });
    if let CronTrigger::User(user) = &run.trigger {
        shown["startedBy"] = user.as_str().into();
    }
    if run.unplaced > 0 {
        shown["unplacedInstances"] = run.unplaced.into();
    }
    match run.outcome {
        CronOutcome::Ended {
            started,
            ended,
            failed,
        } => {
            shown["startedMs"] = started.as_ms().into();
            shown["endedMs"] = ended.as_ms().into();
            shown["failedInstances"] = failed.into();
        }
        CronOutcome::Missed { first, count } => {
            shown["firstMs"] = first.as_ms().into();
            shown["count"] = count.into();
        }
        CronOutcome::Started { at, instances } => {
            shown["startedMs"] = at.as_ms().into();
            shown["instances"] = instances.into();
        }
        CronOutcome::Cancelled
        | CronOutcome::Overtaken
        | CronOutcome::Waiting
        | CronOutcome::WouldOverlap => {}
    }
    shown
}
