//! Forms and excerpts of the web UI, through the router.

use crate::fixture::{EVIL, cluster, site, site_with, unpack, web};
use aurora_access::fixture::{basic, basic_header};
use aurora_middleware::state::TaskPeers;
use aurora_model::AgentId;
use aurora_net::http1::Method;
use aurora_protocol::task_calls::{LogPart, LogPosition, LogState, Output, TaskLog, TaskResponse};
use aurora_storage::{JobVersion, Op, VersionOp};
use futures_lite::future::Boxed;
use std::sync::Arc;
use std::time::Duration;

const JOB: &str = "/scheduler/www-data/prod/web";
const SECRET: &str = "0123456789abcdef0123456789abcdef0123";

#[test]
fn confirmation_page_states_effect_and_reuses_csrf_token() {
    let site = site(cluster());
    let (status, headers, page) = site.get(&format!("{JOB}?do=kill&instance=0"));
    assert_eq!(status, 200);
    assert!(
        page.contains("Instance 0 of www-data/prod/web will be killed and not restarted."),
        "{page}"
    );
    let cookie = headers
        .lines()
        .find_map(|it| it.strip_prefix("set-cookie: "));
    let cookie = cookie.unwrap();
    assert!(cookie.ends_with("; SameSite=Strict; HttpOnly"), "{cookie}");
    let secret = cookie.split([';', '=']).nth(1).unwrap();
    assert!(page.contains(&format!("name=\"secret\" value=\"{secret}\"")));
    let known = [("cookie", &*format!("a=b; aurora-form={secret}"))];
    let again = unpack(site.send(Method::Get, &format!("{JOB}?do=restart"), &known, b""));
    assert!(!again.1.contains("set-cookie") && again.2.contains(secret));
    assert_eq!(
        site.get(&format!("{JOB}?do=pause")).0,
        404,
        "the action requires an update ID"
    );
    assert_eq!(site.get(&format!("{JOB}?do=dance")).0, 404);
}

#[test]
fn long_form_input_is_not_repeated() {
    let site = site(cluster());
    for (size, expected) in [(1_000, 404), (100_000, 413)] {
        let form = format!("do=abort&update={}", "x".repeat(size));
        let (status, _, page) = unpack(site.send(Method::Post, JOB, &[], form.as_bytes()));
        assert!(status == expected && !page.contains("xxx"), "{status}");
    }
}

#[test]
fn form_requires_csrf_token_and_same_origin() {
    let site = site(cluster());
    let cookie = format!("aurora-form={SECRET}");
    let form = format!("do=kill&instance=0&secret={SECRET}&id=7");
    let post = |headers: &[(&str, &str)], form: &str| {
        unpack(site.send(Method::Post, JOB, headers, form.as_bytes())).0
    };
    let own = ("cookie", cookie.as_str());
    let host = ("host", "here:8081");
    // The mock API does not return a valid response, so an accepted form results in 409.
    assert_eq!(post(&[own, host], &form), 409);
    assert_eq!(
        post(
            &[
                own,
                host,
                ("origin", "http://here:8081"),
                ("sec-fetch-site", "same-origin")
            ],
            &form
        ),
        409
    );
    assert_eq!(post(&[host], &form), 403);
    assert_eq!(post(&[own, host], "do=kill&secret=guessed"), 403);
    for origin in ["http://here:31000", "null", "http://evil.example"] {
        assert_eq!(
            post(&[own, host, ("origin", origin)], &form),
            403,
            "{origin}"
        );
    }
    assert_eq!(
        post(&[own, host, ("sec-fetch-site", "same-site")], &form),
        403
    );
}

#[test]
fn revert_button_finishes_an_incomplete_rollback() {
    // Version 2 is current. The tasks run it, or were left on version 3.
    for (running, target) in [(2, 1), (3, 2)] {
        let mut cluster = cluster();
        let tables = Arc::make_mut(&mut cluster.tables);
        let record = tables.job_record(&web()).unwrap();
        for number in 1..=3 {
            let mut version = JobVersion::clone(record.current());
            (version.number, version.is_good) = (number, number < 3);
            let task = Arc::make_mut(&mut version.job.task);
            if number != running {
                task.port_names.insert(format!("port{number}"));
            }
            let put = VersionOp::Put(Arc::new(version));
            tables.apply(&Op::Version(put)).unwrap();
        }
        let (job, number) = (web(), 2);
        let select = VersionOp::SetCurrent { job, number };
        tables.apply(&Op::Version(select)).unwrap();
        let page = site(cluster).get(JOB).2;
        let button = format!("version={target}\">Revert<");
        assert!(page.contains(&button), "{page}");
    }
}

struct FailingTask;

impl TaskPeers for FailingTask {
    fn call(&self, _: AgentId, _: Vec<u8>, _: Duration) -> Boxed<std::io::Result<Vec<u8>>> {
        let mut log = TaskLog::without_parts("old-0", LogState::Ended);
        log.parts.push(LogPart {
            bytes: format!("too old\n2\n3\n4\n\x1b[31mhunter2\x1b[0m\n{EVIL}\n").into_bytes(),
            end: LogPosition {
                process: "serve".to_owned(),
                output: Output::Stderr,
                run: 0,
                file: 0,
                offset: 0,
            },
            is_torn: false,
            details: Default::default(),
        });
        Box::pin(async { Ok(TaskResponse::Logs(vec![log]).encode()) })
    }
}

#[test]
fn cached_excerpt_still_requires_output_permission() {
    let site = site_with(cluster(), |state| {
        (state.access, state.tasks) = (basic(true), Arc::new(FailingTask));
    });
    let page = |who| {
        let headers = [("authorization", &*basic_header(who))];
        unpack(site.send(Method::Get, "/scheduler/www-data/prod/web", &headers, b""))
    };
    let mut pages = (0..1_000).map(|_| page("sally:apple").2);
    // Once as the error, and again in the logs.
    let colored = "<span class=\"ansi-fg1\">hunter2</span>";
    let shown = pages
        .find(|it| it.contains("id=\"error\"") && it.contains("too old"))
        .unwrap();
    let (error, logs) = shown.split_once("id=\"logs\"").unwrap();
    assert!(error.contains(colored) && logs.contains(colored));
    assert!(!error.contains("too old") && !shown.contains(EVIL));
    let (status, _, hidden) = page("steve:password");
    assert_eq!((status, hidden.contains("hunter2")), (200, false));
}
