//! The findings about restricted ports.

use super::*;
use aurora_model::ExposedPort;
use aurora_protocol::usage::RejectedClient;

/// Returns a cluster whose port 6379 admits `users`, and whose host has rejected the user `blog` there.
fn rejecting(users: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.view.closes_task_ports = true;
    let exposed = ExposedPort {
        name: "redis".to_owned(),
        port: 6379,
        is_public: false,
        check: None,
        uses_proxy_protocol: false,
        users: users.iter().map(|it| (*it).to_owned()).collect(),
        drain_secs: 0,
        target: None,
        is_http: false,
    };
    let task = tasks::task(0, S::Running, at(0).as_ms(), |it| {
        it.runtime.expose = vec![exposed.clone()]
    });
    cluster.tables.apply(&Op::RestoreTask(task)).unwrap();
    let report = UsageReport {
        at: at(0),
        rejected_clients: vec![RejectedClient {
            port: 6379,
            user: Some("blog".to_owned()),
        }],
        ..UsageReport::default()
    };
    let mut store = UsageStore::default();
    store.handle_report(now(0), &cluster.tables, &AgentId::new("a"), "a", report);
    cluster.usage = store.into();
    cluster
}

fn notes(cluster: &Cluster) -> Vec<Finding> {
    super::super::ports::rejection_notes(&cluster.tables, &cluster.view, &cluster.usage)
}

#[test]
fn rejected_user_is_a_note_until_it_is_admitted() {
    let mut cluster = rejecting(&["shop"]);
    let note = notes(&cluster).remove(0).problem;
    assert_eq!(
        note.detail.as_deref(),
        Some("rejected blog on a at port 6379")
    );
    assert_eq!(note.severity, Severity::Note);
    cluster.view.closes_task_ports = false;
    assert_eq!(notes(&cluster), []);
    assert_eq!(notes(&rejecting(&["blog"])), []);
}
