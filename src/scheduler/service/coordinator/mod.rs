//! Queries a job's SLA coordinator for permission to kill a task.
//!
//! A job can name its own service to make this decision. The scheduler posts the task to it and reads a boolean from
//! the response. Any other result counts as a denial.

mod lenient;

use crate::SlaCoordinators;
use async_channel::{Receiver, Sender, bounded};
use aurora_base::clock;
use aurora_engine::command::{SlaDecision, SlaReply, SlaRequest};
use aurora_net::rt;
use aurora_net::web::{self, Forbidden, Guard, Web};
use aurora_thrift::convert::scheduled_task_to_wire;
use aurora_thrift::protocol::plain_json;
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use ureq::http::Uri;

/// Capacity of the request queue. The engine has far fewer requests in flight.
const QUEUE: usize = 1_000;
/// Capacity of the reply queue, which is allocated in advance. Further replies wait in their fibers.
const REPLIES_MAX: usize = 16;

/// Maximum size of a response.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// Starts the fiber that queries coordinators. `limit` is the timeout of an entire request
/// (`-sla_coordinator_timeout`). `allowed` returns the current exceptions to the address guard.
pub fn start(
    cluster: &str,
    limit: Duration,
    allowed: impl Fn() -> Vec<SocketAddr> + Send + 'static,
) -> SlaCoordinators {
    let (requests, queue) = rt::queue(QUEUE);
    let (response, replies) = bounded(REPLIES_MAX);
    let cluster: Arc<str> = cluster.into();
    rt::spawn(
        "coordinators",
        serve(cluster, limit, allowed, queue, response),
    )
    .detach();
    SlaCoordinators { requests, replies }
}

async fn serve(
    cluster: Arc<str>,
    limit: Duration,
    allowed: impl Fn() -> Vec<SocketAddr>,
    requests: Receiver<SlaRequest>,
    replies: Sender<SlaReply>,
) {
    while let Ok(sla_request) = requests.recv().await {
        let (cluster, replies) = (Arc::clone(&cluster), replies.clone());
        // COMPAT: existing jobs have coordinators on the scheduler's host, and a denial would stall their updates.
        let guard = Guard::new(allowed()).permit_own_host();
        let querying = async move {
            let decision = query(&cluster, limit, guard, &sla_request).await;
            let task = sla_request.task.id.clone();
            if replies.send(SlaReply { task, decision }).await.is_err() {
                log::debug!("the scheduler stopped before a coordinator responded");
            }
        };
        rt::spawn("coordinator", querying).detach();
    }
}

/// Sends one request and logs the outcome.
async fn query(
    cluster: &str,
    limit: Duration,
    guard: Guard,
    sla_request: &SlaRequest,
) -> SlaDecision {
    let (job, instance) = (sla_request.task.job(), sla_request.task.instance);
    let key = format!("{cluster}/{job}/{instance}");
    let start = clock::now();
    let response = post(&key, limit, guard, sla_request).await;
    let (decision, reason) = match response {
        Ok(true) => (SlaDecision::Granted, "yes".to_owned()),
        Ok(false) => (SlaDecision::Denied, "no".to_owned()),
        Err(Failure::Malformed(reason)) => (SlaDecision::Malformed, reason),
        Err(Failure::Unreachable(reason)) => (SlaDecision::Unreachable, reason),
    };
    let ms = clock::now().since(start).as_millis();
    let level = match decision {
        SlaDecision::Malformed | SlaDecision::Unreachable => log::Level::Warn,
        SlaDecision::Granted | SlaDecision::Denied => log::Level::Info,
    };
    log::log!(
        level,
        "coordinator {} for {key}: {reason} ({ms} ms)",
        sla_request.url
    );
    decision
}

#[derive(Debug)]
enum Failure {
    Malformed(String),
    Unreachable(String),
}

impl From<ureq::Error> for Failure {
    fn from(error: ureq::Error) -> Self {
        let reason = web::explain(&error, None);
        match error {
            ureq::Error::Other(other) if other.is::<Forbidden>() => Self::Malformed(reason),
            _ => Self::Unreachable(reason),
        }
    }
}

async fn post(
    key: &str,
    limit: Duration,
    guard: Guard,
    sla_request: &SlaRequest,
) -> Result<bool, Failure> {
    let (uri, body) = (request_uri(&sla_request.url, key)?, body(key, sla_request)?);
    let response = rt::unblock(move || send(uri, &body, limit, guard)).await?;
    decision(&response, &sla_request.status_key)
}

/// Posts `body` and returns the body of the response. Blocks.
fn send(uri: Uri, body: &str, limit: Duration, guard: Guard) -> Result<Vec<u8>, Failure> {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(limit))
        .http_status_as_error(false)
        .max_redirects(0)
        .user_agent("Aurora");
    let request = Web::filtered(guard).agent(config).post(uri);
    let mut response = request.content_type("application/json").send(body)?;
    match response.status().as_u16() {
        200 => Ok(response
            .body_mut()
            .with_config()
            .limit(RESPONSE_BYTES_MAX)
            .read_to_vec()?),
        status => Err(Failure::Malformed(format!("HTTP status {status}"))),
    }
}

fn body(key: &str, sla_request: &SlaRequest) -> Result<String, Failure> {
    // COMPAT: the field is named taskConfig but holds the entire task.
    let task = plain_json::to_bytes(&scheduled_task_to_wire(&sla_request.task));
    let task: Value = serde_json::from_slice(&task).map_err(|error| {
        Failure::Unreachable(format!("failed to encode the task as JSON: {error}"))
    })?;
    let mut body = serde_json::json!({
        "taskConfig": task,
        "task": key,
    });
    if let Some(countdown) = sla_request.countdown_ms {
        body["forceMaintenanceCountdownMs"] = countdown.to_string().into();
    }
    Ok(body.to_string())
}

/// Reads the boolean field `key`, or `drain` if the key is empty. As in upstream, a string is also accepted, and only
/// `true` grants permission.
fn decision(body: &[u8], key: &str) -> Result<bool, Failure> {
    let key = match key {
        "" => "drain",
        key => key,
    };
    let response = lenient::read(&String::from_utf8_lossy(body))
        .map_err(|error| Failure::Malformed(format!("response is not valid JSON: {error}")))?;
    match response.get(key) {
        Some(Value::Bool(value)) => Ok(*value),
        Some(Value::String(value)) => Ok(value.eq_ignore_ascii_case("true")),
        _ => Err(Failure::Malformed(format!(
            "response has no boolean field '{key}'"
        ))),
    }
}

/// Adds the task's key to the query of a coordinator's URL.
fn request_uri(url: &str, key: &str) -> Result<Uri, Failure> {
    let url = url.split('#').next().unwrap_or_default();
    let separator = if url.contains('?') { '&' } else { '?' };
    let uri: Uri = format!("{url}{separator}task={key}")
        .parse()
        .unwrap_or_default();
    if !matches!(uri.scheme_str(), Some("http" | "https")) {
        return Err(Failure::Malformed(
            "not a valid http:// or https:// URL".to_owned(),
        ));
    }
    // Formatting adds the path that `http://host?query` lacks.
    Ok(uri.to_string().parse().unwrap_or(uri))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_is_added_to_the_query() {
        let uri = |url| request_uri(url, "a/0").map(|uri| uri.to_string());
        assert_eq!(
            uri("http://c:80/b?x=1@2#y").unwrap(),
            "http://c:80/b?x=1@2&task=a/0"
        );
        assert_eq!(uri("https://[::1]").unwrap(), "https://[::1]/?task=a/0");
        for bad in ["ftp://c/", "c", "http:///x", "http://a b/"] {
            assert!(uri(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn decision_requires_a_boolean_field() {
        let of = |body: &str, key: &str| decision(body.as_bytes(), key).ok();
        assert_eq!(of(r#"{"drain": true}"#, ""), Some(true));
        assert_eq!(of(r#"{"drain": true, "k": false}"#, "k"), Some(false));
        // Python dictionary syntax, handwritten and as printed.
        assert_eq!(of(r#"{"drain":True}"#, ""), Some(true));
        assert_eq!(of("{'drain': False}", ""), Some(false));
        assert_eq!(of(r#"{"drain": "true"}"#, ""), Some(true));
        assert_eq!(of(r#"{"drain": "yes"}"#, ""), Some(false));
        for bad in ["", "[]", "true", "{}", r#"{"drain": 1}"#, "{drain: null}"] {
            assert_eq!(of(bad, ""), None, "{bad}");
        }
    }

    #[test]
    fn forbidden_address_gets_no_connection() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        // This guard forbids loopback, so that even a failing test reaches only its own listener.
        let guard = Guard::new(Vec::new());
        let uri = request_uri(&url, "a").unwrap();
        let result = send(uri, "{}", Duration::from_secs(60), guard);
        let Err(Failure::Malformed(reason)) = &result else {
            panic!("{result:?}");
        };
        assert!(reason.contains("notify_allowed_addresses"), "{reason}");
        assert!(listener.accept().is_err());
    }

    #[test]
    fn plain_http_needs_status_200_within_the_timeout() {
        use std::io::{BufRead, BufReader, Write};
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            for status in [200, 302] {
                let (mut stream, _) = listener.accept().unwrap();
                let mut request = Vec::new();
                BufReader::new(&stream)
                    .read_until(b'}', &mut request)
                    .unwrap();
                assert!(request.starts_with(b"POST /?task=a HTTP/1.1"));
                let response = format!("HTTP/1.0 {status} X\r\nLocation: /\r\n\r\nyes");
                stream.write_all(response.as_bytes()).unwrap();
            }
            listener
        });
        let post = |ms| {
            send(
                request_uri(&url, "a").unwrap(),
                "{}",
                Duration::from_millis(ms),
                Guard::new(Vec::new()).permit_own_host(),
            )
        };
        assert_eq!(post(60_000).unwrap(), b"yes");
        assert!(matches!(post(60_000), Err(Failure::Malformed(_))));
        let _silent = server.join().unwrap();
        assert!(matches!(post(50), Err(Failure::Unreachable(_))));
    }
}
