//! Machine-readable views of stored tasks: `/state` and `/mname`.

use aurora_base::frame;
use aurora_middleware::path::job_key;
use aurora_middleware::response::json_response;
use aurora_middleware::response::plain;
use aurora_middleware::response::redirect;
use aurora_middleware::state::Shared;
use aurora_middleware::{access, path};
use aurora_model::{JobKey, ScheduledTask, TaskConfig};
use aurora_thrift::Value as Thrift;
use aurora_thrift::convert::task_config_to_wire;
use aurora_thrift::protocol::plain_json;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use tide::Request;

/// Converts an API value to JSON.
pub(super) fn json_of(value: &impl Thrift) -> Value {
    serde_json::from_slice(&plain_json::to_bytes(value)).expect("the encoder produces valid JSON")
}

/// Returns a name for a task configuration that is unique within its job, and the configuration as JSON.
fn config_name(config: &TaskConfig) -> (String, Value) {
    let wire = task_config_to_wire(config);
    let text = plain_json::to_bytes(&wire);
    let hash = frame::checksum(&text);
    (format!("{}-{hash:08x}", config.job), json_of(&wire))
}

/// Lists the tasks of each agent, with their configurations. Omits jobs that the caller is not permitted to read.
pub(super) async fn state(request: Request<Shared>) -> tide::Result {
    let tables = request.state().config.source.tables();
    let (rules, caller) = (&request.state().config.access, access::caller(&request));
    let jobs: Vec<&JobKey> = tables.jobs().collect();
    let hidden = match rules.hidden_jobs(&caller, jobs).await {
        Ok(hidden) => hidden,
        Err(error) => return Ok(access::rejection_response(rules, &error)),
    };
    let mut configs = Map::new();
    let mut agents: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    // Tasks of a job share their configuration, which is listed only once.
    let mut last: Option<(*const TaskConfig, String)> = None;
    for task in tables.tasks().filter(|task| task.status.is_assigned()) {
        let Some(agent) = &task.agent else { continue };
        if hidden.contains(&task.config.job) || task.config.runtime.temporary.is_some() {
            continue;
        }
        let at = std::sync::Arc::as_ptr(&task.config);
        let name = match &last {
            Some((known, name)) if *known == at => name.clone(),
            _ => {
                let (name, config) = config_name(&task.config);
                configs.insert(name.clone(), config);
                last = Some((at, name.clone()));
                name
            }
        };
        agents
            .entry(agent.as_str().to_owned())
            .or_default()
            .push(name.into());
    }
    json_response(
        &request,
        &json!({ "taskConfigs": configs, "agents": agents }),
    )
}

/// Redirects to the HTTP port of a running instance.
pub(super) async fn mname(request: Request<Shared>) -> tide::Result {
    let tables = request.state().config.source.tables();
    let instance = path::parameter(&request, "instance")?.parse().ok();
    let task = match (job_key(&request)?, instance) {
        (Some(key), Some(instance)) => tables.active_instance(&key, instance).cloned(),
        _ => None,
    };
    let Some(task) = task else {
        return Ok(plain(404, "No such live instance found.\n"));
    };
    Ok(match web_endpoint(&task) {
        Ok((host, port)) => {
            let rest = request.param("forward").unwrap_or_default();
            let query = request.url().query();
            let query = query.map(|q| format!("?{q}")).unwrap_or_default();
            redirect(307, &format!("http://{host}:{port}/{rest}{query}"))
        }
        Err(reason) => plain(404, reason),
    })
}

/// Port names that indicate an HTTP server, in order of preference.
const WEB_PORTS: [&str; 5] = ["health", "http", "HTTP", "web", "admin"];

fn web_endpoint(task: &ScheduledTask) -> Result<(&str, u16), String> {
    if task.status.name() != "RUNNING" {
        return Err(format!(
            "The selected instance is currently in state {}\n",
            task.status
        ));
    }
    let port = WEB_PORTS.iter().find_map(|name| {
        let mut ports = task.ports.iter();
        ports
            .find(|(known, _)| known.as_ref() as &str == *name)
            .map(|(_, port)| *port)
    });
    match (task.host.as_deref(), port) {
        (Some(host), Some(port)) => Ok((host, port)),
        _ => Err("The task does not have a registered http port.\n".to_owned()),
    }
}
