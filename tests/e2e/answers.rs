//! Answers of a running scheduler to every method, compared with golden files made by Apache's Thrift library.
//! `tests/thrift_oracle/answers.py` holds the questions. `AURORA_WRITE_GOLDEN` writes the files anew.

use crate::job;
use crate::world::{World, text, wait};
use aurora_testkit::skip;
use aurora_thrift::api::Response;
use aurora_thrift::protocol::plain_json;
use aurora_thrift::service::Request;
use std::ffi::OsString;
use std::process::Command;

/// Finds a Python with Apache's library, or says what is skipped.
fn python() -> Option<OsString> {
    let python = std::env::var_os("AURORA_THRIFT_PYTHON");
    if python.is_none() {
        skip("AURORA_THRIFT_PYTHON is not set");
    }
    python
}

fn compare(python: &OsString, world: &World, golden: &str, more: &[String]) {
    let here = env!("CARGO_MANIFEST_DIR");
    let mut command = Command::new(python);
    command
        .arg(format!("{here}/tests/thrift_oracle/answers.py"))
        .arg(format!("--url=http://127.0.0.1:{}", world.http_port))
        .arg(format!("--golden={here}/tests/fixtures/thrift/{golden}"))
        .args(more);
    if std::env::var_os("AURORA_WRITE_GOLDEN").is_some() {
        command.arg("--write");
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{golden}: {}", text(&output));
}

#[test]
fn every_method_answers_as_the_golden_file_says() {
    let Some(python) = python() else { return };
    let mut world = World::new("answers");
    world.start_all();
    wait("the agent to offer itself", || {
        let offers = world.get("/offers");
        offers.is_some_and(|(_, body)| body.contains("hostname"))
    });
    let backups = format!("--backups={}", world.path("backups").display());
    compare(&python, &world, "answers.txt", &[backups]);
}

#[test]
fn before_storage_is_ready_every_method_says_so() {
    let Some(python) = python() else { return };
    let mut world = World::uninitialised("unready");
    world.start_scheduler();
    wait("the API", || {
        let answer = world.post("/apibeta/getTierConfigs", &[], b"");
        answer.is_ok_and(|(status, _)| status == 200)
    });
    compare(&python, &world, "unready.txt", &["--unready".to_owned()]);
}

#[test]
fn a_repeat_in_plain_json_gets_the_first_answer() {
    let mut world = World::new("repeat");
    world.start_scheduler();
    world.wait_for_leader();
    let Request::CreateJob(create) = job::create("once", 1, true, "sleep 1000") else {
        panic!("another call");
    };
    let body = plain_json::to_bytes(&*create);
    let create = |id: Option<&str>| {
        let headers = id.map(|id| ("X-Aurora-Request-Id", id));
        let headers: Vec<_> = headers.into_iter().collect();
        let (status, body) = world.post("/apibeta/createJob", &headers, &body).unwrap();
        assert_eq!(status, 200);
        plain_json::from_bytes::<Response>(&body).unwrap()
    };
    let first = create(Some("one"));
    assert!(job::is_ok(&first), "{first:?}");
    assert_eq!(create(Some("one")), first);
    assert!(!job::is_ok(&create(None)));
}
