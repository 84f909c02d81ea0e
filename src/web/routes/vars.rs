//! `/vars` and `/vars.json`.

use aurora_access::Requirement;
use aurora_base::clock;
use aurora_base::stats::Value;
use aurora_engine::view::{Lifecycle, View};
use aurora_middleware::response::json_response;
use aurora_middleware::state::Shared;
use aurora_model::ScheduleStatus;
use aurora_storage::Tables;
use serde_json::{Map, Number};
use std::collections::BTreeMap;
use tide::Request;

/// Collects all metrics by name.
pub(super) fn collect(app: &Shared) -> BTreeMap<String, Value> {
    let start = clock::now();
    let (view, tables) = (app.config.source.view(), app.config.source.tables());
    let mut out = BTreeMap::new();
    collect_tables(&tables, &mut out);
    collect_view(&view, &mut out);
    out.append(&mut app.config.stats.snapshot());
    app.process.collect(&mut out);
    let took = clock::now().since(start);
    let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
    let scrapes = app.config.stats.sliding("variable_scrape", "micros");
    scrapes.record(micros);
    out
}

fn collect_tables(tables: &Tables, out: &mut BTreeMap<String, Value>) {
    for status in ScheduleStatus::ALL {
        out.insert(
            format!("task_store_{status}"),
            Value::Int(tables.count(status)),
        );
    }
    let mut put = |name: &str, count: usize| {
        out.insert(name.to_owned(), Value::Count(count as u64));
    };
    put("mem_storage_attribute_size", tables.hosts().count());
    put("mem_storage_cron_size", tables.cron_jobs().count());
    put("mem_storage_update_size", tables.updates().count());
    put(
        "mem_storage_maintenance_size",
        tables.maintenance_requests().count(),
    );
    put("mem_storage_quota_size", tables.quotas().count());
    put("task_store_index_job_items", tables.jobs().count());
    out.insert(
        "storage_committed_entries".to_owned(),
        Value::Count(tables.version()),
    );
}

fn collect_view(view: &View, out: &mut BTreeMap<String, Value>) {
    for lifecycle in Lifecycle::ALL {
        let here = i64::from(lifecycle == view.lifecycle);
        out.insert(format!("scheduler_lifecycle_{lifecycle}"), Value::Int(here));
    }
    let registered = i64::from(view.lifecycle == Lifecycle::Active);
    out.insert("framework_registered".to_owned(), Value::Int(registered));
    let offers = view.agents.connected();
    out.insert("outstanding_offers".to_owned(), Value::Count(offers as u64));
    // The engine's own counters override the values derived here.
    for (name, value) in &view.counters {
        out.insert(name.clone(), Value::Int(*value));
    }
}

/// Returns the metrics that the caller may read. Flags count as configuration and need an additional permission.
async fn readable(request: &Request<Shared>) -> BTreeMap<String, Value> {
    let app = request.state();
    let caller = aurora_middleware::access::caller(request);
    let mut vars = collect(app);
    if app
        .config
        .access
        .allow(&caller, Requirement::Internals)
        .await
        .is_err()
    {
        vars.retain(|name, _| !name.starts_with("flag_"));
    }
    vars
}

pub(super) async fn text(request: Request<Shared>) -> tide::Result {
    let mut lines: Vec<String> = readable(&request)
        .await
        .into_iter()
        .map(|(name, value)| format!("{name} {}", one_line(&value)))
        .collect();
    lines.sort();
    Ok(aurora_middleware::response::plain(200, lines.join("\n")))
}

fn one_line(value: &Value) -> String {
    value.to_string().replace(['\n', '\r'], " ")
}

pub(super) async fn json(request: Request<Shared>) -> tide::Result {
    let vars: Map<String, serde_json::Value> = readable(&request)
        .await
        .into_iter()
        .map(|(name, value)| (name, json_of(value)))
        .collect();
    json_response(&request, &serde_json::Value::Object(vars))
}

fn json_of(value: Value) -> serde_json::Value {
    match value {
        Value::Count(value) => value.into(),
        Value::Float(value) => Number::from_f64(value).into(),
        Value::Int(value) => value.into(),
        Value::Text(value) => value.into(),
    }
}
