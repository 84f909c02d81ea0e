//! Tests with a local socket as the receiver.

use super::*;
use aurora_base::clock::Timestamp;
use aurora_model::{
    AgentId, ExecutorConfig, JobKey, MilliCpus, Resources, TaskConfig, TaskEvent, TaskId,
};
use aurora_testkit::tasks;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

fn task(number: u32) -> Arc<ScheduledTask> {
    let config = TaskConfig {
        owner: Some("ann".to_owned()),
        tier: Some("preemptible".to_owned()),
        resources: Resources {
            cpus: MilliCpus(100),
            ram_mb: 16,
            disk_mb: 8,
            ports: 1,
            gpus: 0,
        },
        port_names: BTreeSet::from(["http".to_owned()]),
        executor: Some(ExecutorConfig {
            name: Some("AuroraExecutor".to_owned()),
            data: Some("{}".to_owned()),
        }),
        ..tasks::minimal_config(JobKey::new("www", "prod", "web").unwrap())
    };
    Arc::new(ScheduledTask {
        id: TaskId::new(&format!("web-{number}")),
        config: Arc::new(config),
        instance: number,
        status: ScheduleStatus::Running,
        failure_count: 0,
        times_partitioned: 0,
        is_secondary: false,
        ancestor: None,
        agent: Some(AgentId::new("agent")),
        host: Some("host".into()),
        ports: BTreeMap::from([("http".to_owned(), 31_000)]),
        events: vec![TaskEvent {
            scheduler: Some("aurora".into()),
            ..tasks::event(ScheduleStatus::Running, Timestamp(1_464_992_060_258))
        }],
    })
}

pub(super) fn event(number: u32) -> Event {
    Event {
        before: ScheduleStatus::Starting,
        task: task(number),
    }
}

/// Reads one request per connection and responds with the next status. Status 0 sends no response. Responses to
/// the path `/hook/busy` request a pause of one day.
fn serve(listener: TcpListener, statuses: Vec<u16>, requests: SyncSender<String>) {
    let mut unanswered = Vec::new();
    for status in statuses {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"}}") {
            let mut part = [0; 4096];
            let read = stream.read(&mut part).unwrap();
            assert!(read > 0, "the request was truncated");
            request.extend_from_slice(&part[..read]);
        }
        if status == 0 {
            unanswered.push(stream);
        } else {
            let is_busy = request.starts_with(b"POST /hook/busy");
            let pause = if is_busy {
                "retry-after: 86400\r\n"
            } else {
                ""
            };
            let response = format!(
                "HTTP/1.1 {status} X\r\n{pause}content-length: 0\r\nconnection: close\r\n\r\n"
            );
            stream.write_all(response.as_bytes()).unwrap();
        }
        requests.send(String::from_utf8(request).unwrap()).unwrap();
    }
}

/// Starts a receiver. Returns its configuration and its requests.
fn receiver(statuses: Vec<u16>, timeout_ms: u32) -> (WebhookConfig, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, requests) = mpsc::sync_channel(8);
    thread::spawn(move || serve(listener, statuses, sender));
    (config(port, timeout_ms), requests)
}

fn config(port: u16, timeout_ms: u32) -> WebhookConfig {
    let text = format!(
        r#"{{"headers": {{"Content-Type": "application/x-test"}}, "timeoutMsec": {timeout_ms},
            "targetURL": "http://127.0.0.1:{port}/hook", "statuses": ["RUNNING"]}}"#
    );
    WebhookConfig::parse(&text).unwrap()
}

fn next(requests: &Receiver<String>) -> String {
    requests.recv_timeout(Duration::from_secs(60)).unwrap()
}

#[test]
fn retries_have_same_id_and_payload() {
    let (config, requests) = receiver(vec![503, 429, 200, 200], 30_000);
    let delay = Duration::from_millis(1);
    let webhook = Webhook::with_backoff(config, Backoff::new(delay, delay));
    let mut killed = ScheduledTask::clone(&task(0));
    killed.status = ScheduleStatus::Killed;
    webhook.publish(Some(ScheduleStatus::Running), &Arc::new(killed));
    webhook.publish(Some(ScheduleStatus::Running), &task(0));
    webhook.publish(Some(ScheduleStatus::Starting), &task(0));
    for _ in 0..3 {
        let request = next(&requests);
        let (head, body) = request.split_once("\r\n\r\n").unwrap();
        let head = head.to_lowercase();
        for part in [
            "post /hook http/1.1",
            "\r\ncontent-type: application/x-test",
            "\r\ntimestamp: 1",
            "\r\nx-aurora-event-id: web-0:1:1464992060258",
            &format!("\r\ncontent-length: {}", body.len()),
        ] {
            assert!(head.contains(part), "{head}");
        }
        let golden = include_str!("../../../../tests/fixtures/webhook.json");
        assert_eq!(body, golden.trim());
    }
    webhook.publish(None, &task(4));
    assert!(next(&requests).ends_with(r#","oldState":{"value":"INIT"}}"#));
}

#[test]
fn slow_receiver_gets_later_events_before_any_retry() {
    let (config, requests) = receiver(vec![0, 0], 1_000);
    let delay = Duration::from_secs(600);
    let webhook = Webhook::with_backoff(config, Backoff::new(delay, delay));
    webhook.publish(None, &task(0));
    webhook.publish(Some(ScheduleStatus::Partitioned), &task(0));
    assert!(next(&requests).contains("INIT"));
    assert!(next(&requests).contains("PARTITIONED"));
}

#[test]
fn refused_connection_does_not_count_as_sent() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let post = Post::new(Arc::new(config(
        listener.local_addr().unwrap().port(),
        5_000,
    )));
    drop(listener);
    let outcome = post.send(&event(0));
    assert!(matches!(outcome, Outcome::Unreachable(_)), "{outcome:?}");
}

#[test]
fn retry_after_is_bounded_and_pauses_only_its_url() {
    let bound = Duration::from_secs(900);
    for (status, is_paused) in [(429, true), (503, true), (500, false), (200, false)] {
        let (config, _requests) = receiver(vec![status], 1);
        let address = config.authority.parse().unwrap();
        let sender = NotificationSender::new(vec![address]);
        let (url, start) = (format!("{}/busy", config.url), clock::now());
        let outcome = sender.send(UrlSource::Job, &url, "id", &[], "{{}}".to_owned());
        assert_eq!(outcome == Outcome::Throttled(status, bound), is_paused);
        assert_eq!(sender.pause(start + bound / 2, &url).is_some(), is_paused);
        assert_eq!(sender.pause(start, &config.url), None);
        assert_eq!(sender.pause(clock::now() + bound, &url), None);
    }
}
