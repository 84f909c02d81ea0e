//! Task and host queries.

use super::respond::{self, Rejection};
use crate::timeouts;
use aurora_base::{clock, stats};
use aurora_model::{HostAttributes, JobKey, ScheduledTask, TaskId};
use aurora_storage::{Tables, TaskQuery};
use aurora_thrift::api;
use aurora_thrift::convert;
use aurora_thrift::protocol::plain_json;
use std::sync::Arc;

/// Converts a task query.
///
/// # Errors
///
/// Fails if the query is missing or contains an invalid job key.
pub(super) fn task_query(query: Option<&api::TaskQuery>) -> Result<TaskQuery, Rejection> {
    let query = respond::required(query, "query")?;
    let role = non_blank(query.role.as_deref());
    if let (Some(role), Some(environment), Some(name)) = (role, &query.environment, &query.job_name)
        && JobKey::new(role, environment, name).is_err()
    {
        return Err(bad_key(&format!("{role}/{environment}/{name}")));
    }
    let jobs = query.job_keys.iter().map(|key| {
        convert::job_key(Some(key)).map_err(|_| bad_key(&convert::format_key(Some(key))))
    });
    Ok(TaskQuery {
        role: role.map(str::to_owned),
        environment: query.environment.clone(),
        job_name: query.job_name.clone(),
        task_ids: query.task_ids.iter().map(|id| TaskId::new(id)).collect(),
        statuses: query
            .statuses
            .iter()
            .map(|status| convert::schedule_status(*status))
            .collect(),
        instances: convert::instance_ids(&query.instance_ids),
        hosts: query.slave_hosts.iter().cloned().collect(),
        jobs: jobs.collect::<Result<_, _>>()?,
        offset: usize::try_from(query.offset).unwrap_or(0),
        limit: usize::try_from(query.limit).unwrap_or(0),
    })
}

fn bad_key(key: &str) -> Rejection {
    let shown = respond::excerpt(key);
    respond::error(format!("Invalid job key format: {shown}"))
}

/// Runs a query, and counts it by the index that it uses.
pub(super) fn fetch(query: &TaskQuery, tables: &Tables) -> Vec<Arc<ScheduledTask>> {
    let registry = stats::global();
    let index = query.index();
    registry
        .counter(&format!("task_queries_{index}"))
        .increment();
    let start = clock::now();
    let found = query.run(tables);
    let took = clock::now().since(start);
    registry
        .sliding("mem_storage_fetch_tasks", "nanos")
        .record_nanos(took);
    if took >= timeouts::SLOW_QUERY {
        log::info!(
            "slow task query ({index}): took {took:?} and returned {} tasks",
            found.len()
        );
    }
    found
}

/// Returns the stored attributes of a host. Counted and timed, like [`fetch_hosts`].
pub fn fetch_host<'a>(tables: &'a Tables, host: &str) -> Option<&'a Arc<HostAttributes>> {
    let start = clock::now();
    let found = tables.host(host);
    record(FETCH_HOST, start);
    found
}

/// Returns the stored attributes of all hosts, ordered by name.
pub fn fetch_hosts(tables: &Tables) -> Vec<&Arc<HostAttributes>> {
    let start = clock::now();
    let found = tables.hosts().collect();
    record(FETCH_HOSTS, start);
    found
}

const FETCH_HOST: &str = "attribute_store_fetch_one";
const FETCH_HOSTS: &str = "attribute_store_fetch_all";

fn record(name: &str, start: clock::Instant) {
    let took = clock::now().since(start);
    stats::global().sliding(name, "nanos").record_nanos(took);
}

/// Registers the metrics, so that they are exported from startup.
pub(super) fn register() {
    for index in ["all", "by_host", "by_id", "by_job"] {
        stats::global().counter(&format!("task_queries_{index}"));
    }
    for name in ["mem_storage_fetch_tasks", FETCH_HOST, FETCH_HOSTS] {
        stats::global().sliding(name, "nanos");
    }
    stats::global().counter("thrift_workload_maintenanceStatus");
}

/// Formats a query for messages.
pub(super) fn show(query: &api::TaskQuery) -> String {
    let text = plain_json::to_bytes(query);
    String::from_utf8_lossy(&text).chars().take(1000).collect()
}

/// Treats a blank argument as unset.
pub(super) fn non_blank(text: Option<&str>) -> Option<&str> {
    text.filter(|text| !text.trim().is_empty())
}
