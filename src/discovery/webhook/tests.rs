//! A real socket on this machine as the receiver.

use super::*;
use aurora_base::clock::Timestamp;
use aurora_model::{AgentId, ExecutorConfig, JobKey, MilliCpus, Resources, TaskConfig, TaskEvent};
use aurora_testkit::tasks;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{self, SyncSender as Tell};
use std::thread;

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

/// Takes one request after the other, each on a connection of its own, and answers with these statuses.
fn serve(listener: TcpListener, statuses: Vec<u16>, tell: Tell<String>) {
    for status in statuses {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"}}") {
            let mut part = [0; 4096];
            let read = stream.read(&mut part).unwrap();
            assert!(read > 0, "the request ended early");
            request.extend_from_slice(&part[..read]);
        }
        let answer =
            format!("HTTP/1.1 {status} X\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
        stream.write_all(answer.as_bytes()).unwrap();
        tell.send(String::from_utf8(request).unwrap()).unwrap();
    }
}

fn webhook(port: u16) -> Webhook {
    let text = format!(
        r#"{{"headers": {{"Content-Type": "application/x-test"}}, "timeoutMsec": 5000,
            "targetURL": "http://127.0.0.1:{port}/hook", "statuses": ["RUNNING"]}}"#
    );
    let pause = Duration::from_millis(1);
    let config = WebhookConfig::parse(&text).unwrap();
    Webhook::with_pauses(config, Backoff::new(pause, pause))
}

#[test]
fn a_change_is_posted_as_upstream_does_until_it_is_taken() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let webhook = webhook(listener.local_addr().unwrap().port());
    let (tell, requests) = mpsc::sync_channel(8);
    let mut killed = ScheduledTask::clone(&task(0));
    killed.status = ScheduleStatus::Killed;
    webhook.tell(Some(ScheduleStatus::Running), &Arc::new(killed));
    webhook.tell(Some(ScheduleStatus::Running), &task(0));
    webhook.tell(Some(ScheduleStatus::Starting), &task(0));
    let server = thread::spawn(move || serve(listener, vec![503, 429, 200, 404, 200], tell));
    let first = requests.recv().unwrap();
    let (head, body) = first.split_once("\r\n\r\n").unwrap();
    let head = head.to_lowercase();
    assert!(head.starts_with("post /hook http/1.1"), "{head}");
    assert!(
        head.contains("\r\ncontent-type: application/x-test"),
        "{head}"
    );
    assert!(head.contains("\r\ntimestamp: 1"), "{head}");
    assert_eq!(
        body,
        include_str!("../../../tests/fixtures/webhook.json").trim()
    );
    for _ in 0..2 {
        let again = requests.recv().unwrap();
        assert_eq!(again.split_once("\r\n\r\n").unwrap().1, body);
    }
    // A refusal is no reason to try again.
    webhook.tell(None, &task(4));
    webhook.tell(None, &task(8));
    for id in ["web-4", "web-8"] {
        let next = requests.recv().unwrap();
        assert!(
            next.contains(id) && next.ends_with(r#","oldState":{"value":"INIT"}}"#),
            "{next}"
        );
    }
    server.join().unwrap();
}

#[test]
fn what_waits_for_a_receiver_that_is_gone_is_bounded_and_the_oldest_goes() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    drop(listener);
    let webhook = webhook(port);
    let before = webhook.dropped.value();
    // All in one lane.
    let same = task(0);
    for _ in 0..WAITING + 10 {
        webhook.tell(None, &same);
    }
    webhook.tell(None, &task(4));
    let dropped = webhook.dropped.value() - before;
    // One may have left the queue to be sent.
    assert!((10..=11).contains(&dropped), "{dropped}");
    assert_eq!(webhook.lanes[lane_of(&same.id)].len(), WAITING);
}
