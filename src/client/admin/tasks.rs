//! Lists, prunes and reconciles tasks.

use super::command::ParsedCommand;
use super::hosts::listed;
use super::{Admin, fail};
use crate::exit::Outcome;
use crate::render::to_json;
use crate::transport::scheduler::Retry;
use aurora_base::terminal;
use aurora_thrift::api::ScheduleStatusResult;
use aurora_thrift::api::{
    ACTIVE_STATES, ExplicitReconciliationSettings, ScheduleStatus, ScheduledTask, TaskQuery,
};
use aurora_thrift::service::{
    GetTasksStatus, GetTasksWithoutConfigs, NoArguments, PruneTasks, Request,
    TriggerExplicitTaskReconciliation,
};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

const FORMAT: &str = "%role%/%name%/%instanceId% %status%";

fn states(text: &str) -> Outcome<Vec<ScheduleStatus>> {
    let state = |name: String| {
        let upper = name.to_ascii_uppercase();
        ScheduleStatus::from_name(&upper).ok_or_else(|| fail(format!("{name} is not a task state")))
    };
    listed(text).into_iter().map(state).collect()
}

pub(super) fn prune(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let query = TaskQuery {
        statuses: states(given.option("states").unwrap_or_default())?,
        role: given.option("role").map(str::to_owned),
        environment: given.option("env").map(str::to_owned),
        limit: given.number("limit")?.unwrap_or(0),
        ..TaskQuery::default()
    };
    let request = Request::PruneTasks(Box::new(PruneTasks { query: Some(query) }));
    admin.call(&request, Retry::ById)?;
    admin.print("Tasks pruned.");
    Ok(())
}

pub(super) fn reconcile(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let batch_size: Option<i32> = given.number("batch_size")?;
    let request = match given.option("type").unwrap_or("explicit") {
        "explicit" => {
            let settings = Some(ExplicitReconciliationSettings { batch_size });
            let args = TriggerExplicitTaskReconciliation { settings };
            Request::TriggerExplicitTaskReconciliation(Box::new(args))
        }
        "implicit" => Request::TriggerImplicitTaskReconciliation(Box::new(NoArguments)),
        other => {
            let message = format!("--type={other}: expected explicit or implicit");
            return Err(fail(message));
        }
    };
    admin.call(&request, Retry::Always).map(|_| ())
}

pub(super) fn query(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let named = |index| Some(given.word(index).to_owned()).filter(|word| !word.is_empty());
    let (role, job) = (named(1), named(2));
    let states = states(given.option("states").unwrap_or("RUNNING"))?;
    let is_expensive = role.is_none()
        || job.is_none()
        || states.is_empty()
        || states.iter().any(|state| !ACTIVE_STATES.contains(state));
    if is_expensive && !given.is_on("force") {
        return Err(fail(
            "--force is required for queries without a role or a job, or for states that are not active",
        ));
    }
    let shard = |text: String| {
        let number = text.parse::<i32>();
        number.map_err(|_| fail(format!("--shards: {text} is not an instance")))
    };
    let shards = listed(given.option("shards").unwrap_or_default());
    let query = Some(TaskQuery {
        role,
        job_name: job,
        statuses: states,
        instance_ids: shards.into_iter().map(shard).collect::<Result<_, _>>()?,
        ..TaskQuery::default()
    });
    let format = given.option("listformat").unwrap_or(FORMAT);
    // Executor data can be a megabyte per task.
    let request = if format.contains("%data%") {
        Request::GetTasksStatus(Box::new(GetTasksStatus { query }))
    } else {
        Request::GetTasksWithoutConfigs(Box::new(GetTasksWithoutConfigs { query }))
    };
    let found: ScheduleStatusResult = admin.query(&request)?.unwrap_or_default();
    for task in &found.tasks {
        let line = show(format, &flat(task)).map_err(fail)?;
        admin.session.ctx.print_raw(&line);
    }
    Ok(())
}

/// Optional fields of a task. Upstream's tool shows missing ones as `None`.
const OPTIONAL: [&str; 10] = [
    "ancestorId",
    "contactEmail",
    "data",
    "partitionPolicy",
    "slaPolicy",
    "slaveHost",
    "slaveId",
    "taskId",
    "tier",
    "user",
];

/// Returns the fields of a task and its nested structs, keyed by unqualified name.
fn flat(task: &ScheduledTask) -> BTreeMap<String, String> {
    let json = to_json(task);
    let absent = OPTIONAL.map(|name| (name.to_owned(), "None".to_owned()));
    let mut all = BTreeMap::from(absent);
    if let Value::Object(fields) = &json {
        flatten(fields, &mut all);
    }
    // `name` means the job's name, not that of its executor or image.
    if let Some(Value::Object(key)) = json.pointer("/assignedTask/task/job") {
        flatten(key, &mut all);
    }
    let status = task.status.map_or("", ScheduleStatus::name);
    all.insert("status".to_owned(), status.to_owned());
    all
}

fn flatten(fields: &Map<String, Value>, all: &mut BTreeMap<String, String>) {
    // These JSON objects are maps, not nested structs.
    const MAPS: [&str; 2] = ["assignedPorts", "taskLinks"];
    for (name, value) in fields {
        match value {
            Value::Object(inner) if !MAPS.contains(&name.as_str()) => flatten(inner, all),
            Value::String(text) => {
                all.insert(name.clone(), text.clone());
            }
            other => {
                all.insert(name.clone(), other.to_string());
            }
        }
    }
}

/// Replaces each `%key%` in a line. An unknown key is an error.
fn show(format: &str, values: &BTreeMap<String, String>) -> Result<String, String> {
    let mut line = String::new();
    let mut parts = format.split('%');
    line.push_str(parts.next().unwrap_or_default());
    while let Some(key) = parts.next() {
        let Some(after) = parts.next() else {
            // A single `%`.
            line.push('%');
            line.push_str(key);
            break;
        };
        let Some(value) = values.get(key) else {
            let known: Vec<&str> = values.keys().map(String::as_str).collect();
            let known = known.join(", ");
            return Err(format!(
                "Unknown format {format}: '{key}' is not one of {known}"
            ));
        };
        // Only values are escaped: the format may use control characters as separators.
        line.push_str(&terminal::escape_line(value));
        line.push_str(after);
    }
    Ok(line)
}
