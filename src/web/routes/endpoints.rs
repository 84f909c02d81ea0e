//! The endpoints of running tasks: `/endpoints` for scripts, `/http_sd` for Prometheus.

use aurora_base::address::HostPort;
use aurora_base::clock;
use aurora_base::frame;
use aurora_discovery::endpoints::{Endpoint, Endpoints, Scope};
use aurora_middleware::response::json_response;
use aurora_middleware::state::Shared;
use aurora_middleware::{access, extensions, path, stream};
use aurora_model::JobKey;
use aurora_net::rt;
use futures_lite::FutureExt;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::Duration;
use tide::{Request, Response, StatusCode};

/// Maximum long-poll duration, in seconds.
const WAIT_MAX: u64 = 300;

/// Lists endpoints by job. With `wait` and `version`, responds once the list differs from that version, `wait` seconds
/// have elapsed, or the client disconnects.
pub(super) async fn endpoints(request: Request<Shared>) -> tide::Result {
    let scope = scope(&request)?;
    let wait = wait(&request)?;
    let known = path::query(&request, "version");
    let incoming = extensions::incoming(&request);
    let mut until = clock::now() + wait;
    loop {
        let Some((found, changed)) = request.state().config.live.read(&scope) else {
            return Ok(not_leading());
        };
        let jobs = jobs(&found);
        let version = format!("{:08x}", frame::checksum(jobs.to_string().as_bytes()));
        let left = until.since(clock::now());
        if known.as_ref() != Some(&version) || left.is_zero() {
            return json_response(&request, &json!({"version": version, "jobs": jobs}));
        }
        // Thousands of waiting clients must not hold a copy of the list each.
        drop((found, jobs));
        let change = async { changed.recv().await.unwrap_or_default() };
        let disconnect = async {
            let is_authenticated = access::caller(&request).is_authenticated();
            incoming.disconnect.wait_as(is_authenticated).await;
            until = clock::now();
        };
        change.or(disconnect).or(rt::sleep(left)).await;
    }
}

/// Lists endpoints in the format of Prometheus HTTP service discovery. `port` selects a named port instead of the
/// primary one.
pub(super) async fn http_sd(request: Request<Shared>) -> tide::Result {
    let scope = scope(&request)?;
    let port = path::query(&request, "port");
    let Some((found, _)) = request.state().config.live.read(&scope) else {
        // Prometheus keeps its last list.
        return Ok(not_leading());
    };
    // Streamed, because every target repeats the metadata of its job.
    let groups = found.into_values().flatten().filter_map(move |endpoint| {
        let port = match &port {
            Some(name) => endpoint.ports.get(name).copied(),
            None => endpoint.port,
        };
        Some(group(&endpoint.config.job, &endpoint, port?))
    });
    Ok(stream::json_array(&request, groups))
}

fn not_leading() -> Response {
    let mut response =
        aurora_middleware::response::plain(503, "This scheduler is not the leader.\n".to_owned());
    response.insert_header("retry-after", "1");
    response
}

fn scope(request: &Request<Shared>) -> tide::Result<Scope> {
    let part = |name: &str| match request.param(name) {
        Ok(_) => path::parameter(request, name).map(Some),
        Err(_) => Ok(None),
    };
    Ok(Scope {
        role: part("role")?,
        environment: part("environment")?,
        name: part("job")?,
    })
}

fn wait(request: &Request<Shared>) -> tide::Result<Duration> {
    let Some(text) = path::query(request, "wait") else {
        return Ok(Duration::ZERO);
    };
    let seconds = text.parse().ok().filter(|seconds| *seconds <= WAIT_MAX);
    let seconds = seconds.ok_or_else(|| {
        let reason = format!("wait={text}: expected whole seconds, at most {WAIT_MAX}");
        tide::Error::from_str(StatusCode::BadRequest, reason)
    })?;
    Ok(Duration::from_secs(seconds))
}

fn jobs(found: &Endpoints) -> Value {
    let list = |all: &Vec<Arc<Endpoint>>| all.iter().map(|it| entry(it)).collect();
    let jobs = found.iter().map(|(job, all)| (job.to_string(), list(all)));
    Value::Object(jobs.collect::<Map<_, _>>())
}

fn entry(endpoint: &Endpoint) -> Value {
    json!({
        "instance": endpoint.instance,
        "host": &*endpoint.host,
        "port": endpoint.port,
        "ports": endpoint.ports,
        "task": endpoint.task.as_str(),
    })
}

/// Builds a target group. Each target has its own group because its labels are unique.
fn group(job: &JobKey, endpoint: &Endpoint, port: u16) -> Value {
    let host = &endpoint.host;
    let target = HostPort::new(host, port).to_string();
    let mut labels = Map::new();
    let mut label = |name: String, value: &str| drop(labels.insert(name, value.into()));
    label("aurora_role".to_owned(), job.role());
    label("aurora_environment".to_owned(), job.environment());
    label("aurora_job".to_owned(), job.name());
    label("aurora_instance".to_owned(), &endpoint.instance.to_string());
    label("__meta_aurora_host".to_owned(), host);
    label("__meta_aurora_task".to_owned(), endpoint.task.as_str());
    for pair in &endpoint.config.metadata {
        let letter = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
        let key: String = pair.key.chars().map(letter).collect();
        label(format!("__meta_aurora_metadata_{key}"), &pair.value);
    }
    json!({"targets": [target], "labels": labels})
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{cluster, site, site_with};
    use aurora_discovery::endpoints::EndpointRegistry;
    use aurora_model::{Metadata, ScheduledTask, TaskId};
    use aurora_net::http1::{Body, HandlerOutcome, Method, Response};
    use futures_lite::AsyncReadExt;
    use serde_json::Value;
    use std::sync::Arc;
    use std::thread;

    fn json((status, _, body): (u16, String, String)) -> Value {
        assert_eq!(status, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    #[test]
    fn running_tasks_are_listed_by_job() {
        let site = site(cluster());
        let all = json(site.get("/endpoints"));
        let web = &all["jobs"]["www-data/prod/web"];
        assert_eq!(web.as_array().unwrap().len(), 1, "instance 1 is PENDING");
        assert_eq!(web[0]["host"], "host-1");
        assert_eq!(web[0]["port"], 31_000);
        assert_eq!(web[0]["ports"]["http"], 31_000);
        assert_eq!(json(site.get("/endpoints/www-data/prod/web")), all);
        let none = json(site.get("/endpoints/www-data/devel"));
        assert_eq!(none["jobs"], serde_json::json!({}));
        assert_eq!(site.get("/endpoints?wait=1h").0, 400);
    }

    #[test]
    fn prometheus_gets_targets_with_labels() {
        let site = site(cluster());
        let groups = json(site.get("/http_sd"));
        assert_eq!(groups[0]["targets"], serde_json::json!(["host-1:31000"]));
        assert_eq!(groups[0]["labels"]["aurora_job"], "web");
        assert_eq!(groups[0]["labels"]["aurora_instance"], "0");
        assert_eq!(json(site.get("/http_sd?port=admin")), serde_json::json!([]));
    }

    #[test]
    fn large_target_list_is_streamed() {
        let source = cluster();
        let mut task = ScheduledTask::clone(source.tables.task(&TaskId::new("web-0")).unwrap());
        let (key, value) = ("large".to_owned(), "x\n".repeat(8_000));
        Arc::make_mut(&mut task.config)
            .metadata
            .insert(Metadata { key, value });
        let copy = |instance| {
            Arc::new(ScheduledTask {
                instance,
                ..task.clone()
            })
        };
        let tasks: Vec<_> = (0..30).map(copy).collect();
        let site = site_with(source, |state| state.live.renew(tasks.iter()));
        let [compact, pretty] = ["/http_sd", "/http_sd?pretty=true"].map(|target| {
            let HandlerOutcome::Reply(Response {
                body: Body::Stream(mut body),
                ..
            }) = site.send(Method::Get, target, &[], b"")
            else {
                panic!("not streamed");
            };
            let mut text = String::new();
            aurora_net::rt::block_on(body.read_to_string(&mut text)).unwrap();
            text
        });
        let groups: Value = serde_json::from_str(&compact).unwrap();
        assert_eq!(groups.as_array().unwrap().len(), 30);
        assert!(pretty == format!("{groups:#}"));
    }

    #[test]
    fn long_poll_returns_on_change_or_failover() {
        let source = cluster();
        let task = source
            .tables
            .tasks()
            .find(|task| task.id.as_str() == "web-0");
        let task = Arc::clone(task.unwrap());
        let live = Arc::<EndpointRegistry>::default();
        live.renew(source.tables.tasks());
        let site = site_with(source, |state| state.live = Arc::clone(&live));
        let version = json(site.get("/endpoints"))["version"].clone();
        let wait = format!("/endpoints?wait=300&version={}", version.as_str().unwrap());
        thread::scope(|scope| {
            let waiting = scope.spawn(|| json(site.get(&wait)));
            while live.readers() == 0 {
                thread::yield_now();
            }
            live.set(&task);
            assert_eq!(live.readers(), 1, "nothing has changed");
            live.remove(&task);
            let changed = waiting.join().unwrap();
            assert_eq!(changed["jobs"], serde_json::json!({}));
            assert_ne!(changed["version"], version);
        });
        live.set(&task);
        thread::scope(|scope| {
            let waiting = scope.spawn(|| site.get(&wait).0);
            while live.readers() == 0 {
                thread::yield_now();
            }
            live.close();
            assert_eq!(waiting.join().unwrap(), 503);
        });
    }
}
