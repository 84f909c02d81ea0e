//! `/structdump`: the stored record of a task or cron job. Also serves the usage pages of `/structdump` and `/mname`.

use super::layout::{Page, render};
use aurora_access::Requirement;
use aurora_base::secret::hide;
use aurora_middleware::access;
use aurora_middleware::path;
use aurora_middleware::path::job_key;
use aurora_middleware::state::Shared;
use aurora_model::{JobKey, TaskId};
use aurora_thrift::convert::{job_configuration_to_wire, scheduled_task_to_wire};
use aurora_thrift::protocol::plain_json;
use maud::html;
use serde_json::Value;
use tide::Request;

/// Renders a page that lists the valid paths.
async fn usage(
    request: Request<Shared>,
    title: &'static str,
    paths: &'static [&str],
) -> tide::Result {
    let build = move |_: &_| {
        let body = html! {
            h1 { (title) }
            p { "Specify a path such as:" }
            ul { @for path in paths { li { code { (path) } } } }
        };
        Page {
            status: 400,
            ..Page::new(title, body)
        }
    };
    render(request, build).await
}

pub async fn struct_usage(request: Request<Shared>) -> tide::Result {
    let paths = &[
        "/structdump/task/{task_id}",
        "/structdump/cron/{role}/{environment}/{job}",
    ];
    usage(request, "Stored record of a task or cron job", paths).await
}

pub async fn mname_usage(request: Request<Shared>) -> tide::Result {
    let paths = &["/mname/{role}/{environment}/{job}/{instance}[/{path}]"];
    usage(
        request,
        "Redirect to the HTTP port of a running instance",
        paths,
    )
    .await
}

pub async fn struct_task(request: Request<Shared>) -> tide::Result {
    let name = path::parameter(&request, "task")?;
    let id = TaskId::new(&name);
    let tables = request.state().config.source.tables();
    let task = tables.task(&id);
    let found = task.map(|task| {
        (
            task.config.job.clone(),
            dump_of(&scheduled_task_to_wire(task)),
        )
    });
    dump(request, format!("Task {name}"), found).await
}

pub async fn struct_cron(request: Request<Shared>) -> tide::Result {
    let part = |name| path::parameter(&request, name);
    let name = format!(
        "{}/{}/{}",
        part("role")?,
        part("environment")?,
        part("job")?
    );
    let tables = request.state().config.source.tables();
    let cron = job_key(&request)?.and_then(|key| tables.cron_job(&key).cloned());
    let found = cron.map(|cron| {
        (
            cron.job.key.clone(),
            dump_of(&job_configuration_to_wire(&cron.job)),
        )
    });
    dump(request, format!("Cron job {name}"), found).await
}

async fn dump(
    request: Request<Shared>,
    title: String,
    found: Option<(JobKey, Value)>,
) -> tide::Result {
    if let Some((job, _)) = &found
        && let Err(rejected) = access::require(&request, Requirement::Config(job), |_| {}).await
    {
        return Ok(rejected);
    }
    let build = move |_: &_| {
        let body = html! {
            h1 { (title) }
            @match &found {
                Some((_, value)) => { pre { (hide(&format!("{value:#}"))) } },
                None => { p { "Entity not found" } },
            }
        };
        // COMPAT: a missing entity is reported with status 200, which the endpoint tests verify.
        Page::new(title, body)
    };
    render(request, build).await
}

/// Converts an API value to human-readable JSON, in which unions name their member.
fn dump_of(value: &impl aurora_thrift::Value) -> Value {
    serde_json::from_slice(&plain_json::to_dump(value)).expect("the encoder produces valid JSON")
}
