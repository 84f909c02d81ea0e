//! The reasons for a wait, in every command that shows them.

use crate::Fixture;
use aurora_thrift::api::{JobProblem, JobProblemKind, JobStatus, ScheduleStatus};

/// Returns a fixture with two instances that stay pending for the given number of queries.
fn with_pending(queries: u32) -> Fixture {
    let fixture = Fixture::new();
    fixture.fake.put("www", "hello", 3);
    let mut state = fixture.fake.state();
    state.pending_queries = queries;
    for task in &mut state.tasks[1..] {
        task.status = Some(ScheduleStatus::Pending);
        task.task_events.truncate(1);
    }
    drop(state);
    fixture
}

#[test]
fn status_shows_pending_reason() {
    let done = with_pending(9).run("job status west/www/prod/hello");
    let reasons = done.out.matches(" PENDING: Insufficient: cpu\n").count();
    assert_eq!((done.status, reasons), (0, 2), "{}", done.out);
    // The first event of the running task.
    assert_eq!(done.out.matches(" PENDING: None\n").count(), 1);
}

#[test]
fn update_info_shows_pending_reasons() {
    let done = with_pending(9).run("update info west/www/prod/hello u1");
    let end = "Pending instances:\n  [1-2]: Insufficient: cpu\n";
    assert!(done.out.ends_with(end), "{}", done.out);
    let fixture = with_pending(0);
    let done = fixture.run("update info west/www/prod/hello u1");
    assert!(!done.out.contains("Pending"), "{}", done.out);
    // The note in the update's history.
    let noted = "INSTANCE_UPDATING\n      message: Waiting for a host: Insufficient: cpu\n";
    assert!(done.out.ends_with(noted), "{}", done.out);
    let json = fixture.run("update info west/www/prod/hello u1 --write-json");
    let json: serde_json::Value = serde_json::from_str(&json.out).unwrap();
    let message = &json["instance_update_events"][0]["message"];
    assert_eq!(message, "Waiting for a host: Insufficient: cpu");
}

#[test]
fn update_wait_shows_pending_reasons() {
    let done = with_pending(4).run("update wait west/www/prod/hello u1");
    let out = "Current state ROLLING_FORWARD\nCurrent state ROLLED_FORWARD\n";
    let err = " INFO] Waiting: pending instances [1-2]: Insufficient: cpu\n";
    done.expect(0, out, err);
}

#[test]
fn paced_restart_shows_pending_reason() {
    let done = with_pending(4).run("restart west/www/prod/hello/1");
    let line = "Waiting for instance 1 to stay up (Insufficient: cpu)\n";
    assert!(done.err.contains(line), "{}", done.err);
}

#[test]
fn slow_stop_shows_an_unreachable_host_with_few_queries() {
    let fixture = Fixture::new();
    fixture.fake.put("www", "hello", 1);
    let mut state = fixture.fake.state();
    state.tasks[0].status = Some(ScheduleStatus::Killing);
    let config = state.tasks[0].assigned_task.clone().unwrap().task.unwrap();
    state.statuses.push(JobStatus {
        key: config.job,
        problems: vec![JobProblem {
            kind: Some(JobProblemKind::Unreachable),
            message: Some("host one is unreachable".to_owned()),
            ..JobProblem::default()
        }],
        ..JobStatus::default()
    });
    drop(state);
    let done = fixture.run("job start west/www/prod/hello");
    let shown = done.err.matches("host one is unreachable").count();
    assert_eq!((done.status, shown), (9, 11), "{}", done.err);
    assert!(done.err.contains("; waited 1m 30s)"), "{}", done.err);
    let calls = fixture.fake.calls();
    let queries = calls.iter().filter(|it| *it == "getJobStatuses").count();
    assert!(queries * 5 < calls.len(), "{queries} of {}", calls.len());
}
