//! `/utilization`: resources of active tasks in total, by role and by job. Executors are not counted.

use super::layout::{Page, render};
use aurora_middleware::path;
use aurora_middleware::response::plain;
use aurora_middleware::state::Shared;
use aurora_model::{Resources, ScheduledTask};
use aurora_policy::quota;
use aurora_storage::Tables;
use maud::html;
use std::collections::BTreeMap;
use tide::Request;

/// The metrics: name in paths, and title.
const METRICS: [(&str, &str); 4] = [
    ("total_consumed", "Total consumed"),
    ("dedicated_consumed", "Dedicated consumed"),
    ("quota_consumed", "Quota consumed"),
    ("free_pool_consumed", "Free pool consumed"),
];

/// Whether a task counts toward a metric. Quota applies only to production tasks on shared hosts.
fn counts(metric: &str, task: &ScheduledTask) -> bool {
    let dedicated = quota::is_dedicated(&task.config);
    let production = task.config.production;
    match metric {
        "dedicated_consumed" => dedicated,
        "quota_consumed" => !dedicated && production,
        "free_pool_consumed" => !dedicated && !production,
        _ => true,
    }
}

/// Sums the resources of the active tasks that count toward a metric, grouped by `name`.
fn sums(
    tables: &Tables,
    metric: &str,
    name: impl Fn(&ScheduledTask) -> Option<String>,
) -> BTreeMap<String, Resources> {
    let mut sums: BTreeMap<String, Resources> = BTreeMap::new();
    let active = tables
        .tasks()
        .filter(|task| task.status.is_active() && task.config.runtime.temporary.is_none());
    for task in active.filter(|task| counts(metric, task)) {
        if let Some(name) = name(task) {
            let sum = sums.entry(name).or_default();
            *sum = sum.plus(task.config.resources);
        }
    }
    sums
}

/// A row of a page, with a link to the next level.
struct Row {
    name: String,
    link: Option<String>,
    sum: Resources,
}

/// Builds the page. `what` is the heading of the first column.
fn page(title: &str, what: &str, rows: &[Row]) -> Page {
    let body = html! {
        h1 { (title) }
        div.scroll {
            table.stack {
                thead {
                    tr {
                        th { (what) } th.number { "CPU" } th.number { "RAM (MB)" } th.number { "Disk (MB)" }
                    }
                }
                tbody {
                    @for row in rows {
                        tr {
                            td {
                                @match &row.link {
                                    Some(link) => { a href=(link) { (row.name) } },
                                    None => { (row.name) },
                                }
                            }
                            td.number data-label="CPU" { (row.sum.cpus.0 / 1000) }
                            td.number data-label="RAM (MB)" { (row.sum.ram_mb) }
                            td.number data-label="Disk (MB)" { (row.sum.disk_mb) }
                        }
                    }
                }
            }
        }
    };
    Page::new(title, body)
}

pub async fn utilization(request: Request<Shared>) -> tide::Result {
    render(request, |context| {
        let all = METRICS.map(|(metric, title)| {
            let sums = sums(&context.tables, metric, |_| Some(String::new()));
            Row {
                name: title.to_owned(),
                link: Some(format!("/utilization/{metric}")),
                sum: sums.into_values().next().unwrap_or_default(),
            }
        });
        page("Utilization", "Metric", &all)
    })
    .await
}

fn metric_of(request: &Request<Shared>) -> tide::Result<Option<(&'static str, &'static str)>> {
    let requested = path::parameter(request, "metric")?.to_ascii_lowercase();
    Ok(METRICS.into_iter().find(|(metric, _)| *metric == requested))
}

pub async fn utilization_by_role(request: Request<Shared>) -> tide::Result {
    let Some((metric, title)) = metric_of(&request)? else {
        return Ok(plain(400, "Invalid metric type.\n"));
    };
    render(request, move |context| {
        let role = |task: &ScheduledTask| Some(task.job().role().to_owned());
        let sums = sums(&context.tables, metric, role).into_iter();
        let rows = sums.map(|(name, sum)| Row {
            link: Some(format!("/utilization/{metric}/{}", path::encode(&name))),
            name,
            sum,
        });
        page(title, "Role", &rows.collect::<Vec<_>>())
    })
    .await
}

pub async fn utilization_by_job(request: Request<Shared>) -> tide::Result {
    let Some((metric, title)) = metric_of(&request)? else {
        return Ok(plain(400, "Invalid metric type.\n"));
    };
    let role = path::parameter(&request, "role")?;
    render(request, move |context| {
        let job = |task: &ScheduledTask| {
            let key = task.job();
            (key.role() == role).then(|| key.name().to_owned())
        };
        let sums = sums(&context.tables, metric, job).into_iter();
        let rows = sums.map(|(name, sum)| Row {
            name,
            link: None,
            sum,
        });
        page(
            &format!("{title} by {role}"),
            "Job",
            &rows.collect::<Vec<_>>(),
        )
    })
    .await
}
