//! JSON output, history and shell completion.

use crate::Fixture;
use serde_json::Value;

const KEY: &str = "west/www/prod/hello";

#[test]
fn every_command_has_json() {
    for (line, pointer) in [
        ("job create KEY JOB --bind greeting=hi", "/url"),
        ("job list west/www/*/*", "/0"),
        ("job status KEY", "/0/active/0/assignedTask/taskId"),
        (
            "job inspect KEY JOB --bind greeting=hi",
            "/task/processes/0/cmdline",
        ),
        ("job plan JOB --bind greeting=hi", "/0/changes/0/rule"),
        (
            "job diff KEY JOB --bind greeting=hi",
            "/update/0/fields/0/field",
        ),
        ("job history KEY", "/0/tasks/0/task"),
        ("job kill KEY/0 --no-batching", "/job"),
        ("job killall KEY", "/messages/0"),
        ("job restart KEY --watch-secs=1", "/instances/0"),
        ("job add KEY/0 1", "/instances/0"),
        ("config list JOB", "/0"),
        ("cron start KEY", "/job"),
        ("cron show KEY", "/schedule"),
        ("cron deschedule KEY", "/job"),
        ("cron history KEY", "/0/began"),
        ("quota get west/www", "/quota/resources/0/numCpus"),
        ("sla get-job-uptime KEY", "/0/percentile"),
        ("sla get-task-up-count KEY", "/0/percent_up"),
        ("update start KEY JOB --bind greeting=hi", "/update"),
        ("update list west", "/0/id"),
        ("update info KEY u1", "/updateId"),
        ("update wait KEY u1", "/state"),
        ("update pause KEY", "/job"),
        ("update resume KEY", "/job"),
        ("update abort KEY", "/job"),
        ("update rollback KEY", "/job"),
    ] {
        let fixture = Fixture::new();
        if !line.contains("create") {
            fixture.fake.put("www", "hello", 2);
        }
        if line.starts_with("cron show") {
            fixture.fake.state().schedule = Some("0 3 * * *".to_owned());
        }
        for option in ["--json", "--write-json"] {
            let done = fixture.run(&format!("{} {option}", line.replace("KEY", KEY)));
            assert_eq!(done.status, 0, "{line}: {done:?}");
            let value: Value = serde_json::from_str(&done.out).unwrap();
            let found = value.pointer(pointer).filter(|found| !found.is_null());
            assert!(found.is_some(), "{line}: {value}");
            if line.contains("create") {
                break;
            }
        }
    }
}

#[test]
fn cron_history_includes_skipped_runs() {
    let fixture = Fixture::new();
    fixture.fake.put("www", "hello", 1);
    // Creation time of the fake's first task.
    let started = 1_577_934_246_000_i64;
    let runs = serde_json::json!([
        {"atMs": started + 120_000, "outcome": "CANCELLED"},
        {"atMs": started - 5_000, "outcome": "STARTED", "startedMs": started, "startedBy": "ann"},
        {"atMs": started - 60_000, "outcome": "MISSED", "firstMs": started - 120_000, "count": 2},
        {"atMs": 1_000, "outcome": "FAILED", "startedMs": 1_000, "endedMs": 9_000, "failedInstances": 1},
    ]);
    let page = serde_json::json!({"jobs": {"www/prod/hello": {"runs": runs}}});
    fixture.fake.state().cron = Some(page.to_string());
    let done = fixture.run(&format!("cron history {KEY} --json"));
    let shown: Value = serde_json::from_str(&done.out).unwrap();
    let states: Vec<&str> = (0..4)
        .map(|at| shown[at]["state"].as_str().unwrap())
        .collect();
    assert_eq!(
        states,
        ["CANCELLED", "RUNNING", "MISSED", "FAILED"],
        "{shown}"
    );
    assert_eq!(shown[1]["started_by"], "ann");
    assert_eq!(
        (&shown[0]["began"], &shown[0]["tasks"]),
        (&Value::Null, &serde_json::json!([]))
    );
    let done = fixture.run(&format!("cron history {KEY}"));
    let lines: Vec<&str> = done.out.lines().collect();
    assert!(
        lines[1].contains("CANCELLED  -     the previous run was still active"),
        "{done:?}"
    );
    assert!(lines[3].contains("2 since"), "{done:?}");
    // An older scheduler has no such endpoint, but its tasks are still shown.
    fixture.fake.state().cron = None;
    let done = fixture.run(&format!("cron history {KEY}"));
    assert_eq!((done.status, done.out.lines().count()), (0, 2), "{done:?}");
    assert!(done.err.contains("Skipped runs are not shown"), "{done:?}");
}

#[test]
fn failures_are_reported_as_json() {
    let fixture = Fixture::new();
    let done = fixture.run(&format!("job kill {KEY} --json"));
    assert_eq!(done.status, 6);
    let value: Value = serde_json::from_str(&done.out).unwrap();
    assert_eq!(value["status"], 6);
    assert_eq!(value["error"].as_str().unwrap(), done.err.trim_end());
}

#[test]
fn job_keys_are_completed_part_by_part() {
    let fixture = Fixture::new();
    fixture.fake.put("www", "hello", 2);
    for (word, expected) in [
        ("", "old/\nwest/\n"),
        ("we", "west/\n"),
        ("west/", "west/www/\n"),
        ("west/www/", "west/www/prod/\n"),
        ("west/www/prod/h", "west/www/prod/hello\n"),
        (
            "west/www/prod/hello/",
            "west/www/prod/hello/0\nwest/www/prod/hello/1\n",
        ),
        ("nowhere/", ""),
        ("west/x", ""),
    ] {
        let (status, out, err) = fixture.execute(&["--complete", "job", "killall", word], "");
        assert_eq!(
            (status, out.as_str(), err.as_str()),
            (0, expected, ""),
            "{word}"
        );
    }
}
