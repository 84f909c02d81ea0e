//! Each broken release is rolled back or reported.

use super::{DOMAIN, Site, UNWATCHED, run_cases};
use crate::deploy::plans::{assert_has, key, run};
use aurora_harness::world::{text, wait};

#[test]
fn release_that_fails_its_requests_is_rolled_back() {
    run_cases(
        "releases-rolled-back",
        &[
            ("hangs", |site| {
                drop(site.start("one", "", 500, "GET /page"));
                let _visitors = site.visit_impatiently(500, "GET /page");
                site.assert_rolled_back("hangs", "", &["left waiting", "GET /page (no response)"]);
            }),
            ("truncated", |site| {
                let _visitors = site.start("one", "", 500, "GET /page");
                site.assert_rolled_back("truncated", "", &["GET /page (status 200, cut short)"]);
            }),
            ("route", one_route_of_five),
            ("instance", |site| {
                let _visitors = site.start("one", "instances=3", 100, "GET /page");
                site.assert_rolled_back(
                    "instance",
                    "instances=3, update_config=UpdateConfig(watch_secs=60)",
                    &[],
                );
            }),
            ("secret", |site| {
                let _visitors = site.start("secret", "", 500, "GET /page");
                site.assert_rolled_back(
                    "secret.2",
                    "env={'PASSWORD': 'wrong'}",
                    &["GET /page (status 500)"],
                );
            }),
            ("quiet", |site| {
                let _visitors = site.start("one", "", 3_000, "GET /page");
                site.assert_rolled_back("pages", "", &["the previous version failed 0 of"]);
                let output = site.deploy("pages", UNWATCHED, 0);
                assert!(!output.contains("requests"), "{output}");
            }),
            ("worker", worker_dies_within_the_time_of_the_watch),
        ],
    );
}

fn one_route_of_five(site: &Site<'_>) {
    let _visitors = site.start(
        "one",
        "",
        50,
        "GET /a, GET /b, GET /c, GET /d, GET /cart/hidden?token=unseen",
    );
    let patient = "update_config=UpdateConfig(watch_secs=60)";
    let output = site.assert_rolled_back(
        "route",
        patient,
        &["Failed request: GET /cart/hidden (status 500)"],
    );
    assert!(
        !output.contains("unseen") && !output.contains("GET /a"),
        "{output}"
    );
    let message = site.await_message("rollback", "firing").to_string();
    let (_, metrics) = site.world.get("/metrics").unwrap();
    for stored in [
        message,
        metrics,
        site.run("update info"),
        site.run("status"),
        site.world.scheduler_log(),
    ] {
        assert!(!stored.contains("/cart"), "{stored}");
    }
}

fn worker_dies_within_the_time_of_the_watch(site: &Site<'_>) {
    let jobs =
        |command: &str| format!("web, base(name='queue', service=True, command='{command}')");
    assert_eq!(site.deploy_with("one", "", &jobs("exec sleep 600")).0, 0);
    let patient = "update_config=UpdateConfig(watch_secs=15)";
    let (status, output) = site.deploy_with(
        "two",
        patient,
        &jobs("sleep 10; echo cannot load >&2; exit 1"),
    );
    assert_eq!(status, 4, "{output}");
    assert_has(
        &output,
        &[
            "cannot load",
            "failed before the deploy ended",
            "Rolled back: worker, queue",
        ],
    );
    site.await_version("one");
    assert_has(
        &run(site.world, &format!("status {}", key("queue")), 0),
        &["healthy"],
    );
}

fn missing_pages_pass_only_with_a_check(site: &Site<'_>) {
    let _visitors = site.start("one", "", 500, "GET /page");
    let output = site.deploy("missing", "", 4);
    assert_has(&output, &["the probe gets status 404, but got 200"]);
    site.await_version("one");
    let output = site.deploy("missing", "expose=Expose('http', {port}, check='/up')", 0);
    assert_has(&output, &["some that worked before"]);
    let note = site.await_message("requests_rejected", "firing");
    assert_eq!(note["severity"], "note");
    assert!(!note.to_string().contains("/page"), "{note}");
    assert_has(&site.run("status"), &["healthy", "GET /page (status 404)"]);
    assert_has(
        &text(&site.world.client(&["doctor"])),
        &["requests_rejected"],
    );
}

fn loses_its_page(site: &Site<'_>, version: &str, reason: &str) {
    let fields = format!("{DOMAIN}, update_config=UpdateConfig(watch_secs=1)");
    site.deploy("one", &fields, 0);
    let output = site.deploy(version, &fields, 4);
    assert_has(&output, &[reason, "rolled back", "check='/health'"]);
    site.await_version("one");
}

#[test]
fn probes_look_like_visitors() {
    run_cases(
        "releases-probes",
        &[
            ("missing", missing_pages_pass_only_with_a_check),
            ("circle", |site| {
                loses_its_page(site, "circle", "in a circle")
            }),
            ("session", |site| {
                let fields = format!("{DOMAIN}, update_config=UpdateConfig(watch_secs=1)");
                for version in ["one", "session"] {
                    site.deploy(version, &fields, 0);
                }
            }),
            ("away", |site| {
                loses_its_page(site, "away", "to an internal address")
            }),
            ("port", |site| {
                loses_its_page(site, "port", "to an internal address")
            }),
            ("alone", |site| {
                let fields = format!("{DOMAIN}, data='d'");
                site.deploy("one", &fields, 0);
                assert_has(
                    &site.deploy("localhost", &fields, 4),
                    &["allows its host name"],
                );
                site.await_version("one");
                let output = site.deploy("localhost", &format!("{fields}, {UNWATCHED}"), 0);
                assert_has(
                    &output,
                    &[
                        "the probe for alone.example.com gets status 400, but got 200 before",
                        "\"aurora doctor\" shows the remedy",
                    ],
                );
                let status = site.status();
                assert_eq!(
                    (&status["health"], &status["problems"][0]["kind"]),
                    (&"degraded".into(), &"domain".into())
                );
            }),
            ("django", |site| {
                let fields = format!("{DOMAIN}, update_config=UpdateConfig(watch_secs=1)");
                site.deploy("one-domain", &fields, 0);
                let brief = format!(
                    "{fields}, health_check_config=HealthCheckConfig(ready_timeout_secs=10)"
                );
                assert_has(
                    &site.deploy("pages-all", &brief, 4),
                    &["(as django.example.com) returned status 500"],
                );
                // The later probes must pass too, with whichever name the first one did.
                for (version, check) in [("two-domain", "/up"), ("localhost", "/local")] {
                    site.deploy(
                        version,
                        &format!("{DOMAIN}, expose=Expose('http', {{port}}, check='{check}')"),
                        0,
                    );
                    assert_eq!(site.get("/").1, version);
                    assert!(!site.run("status").contains("not ready"));
                }
            }),
        ],
    );
}

#[test]
fn release_that_the_watch_cannot_judge_is_reported() {
    run_cases(
        "releases-reported",
        &[
            ("data", service_with_data_answers_500),
            ("stuck", service_hangs_long_after_its_deploy),
            ("long", |site| {
                let _visitors = site.start("one", "data='d'", 500, "GET /page");
                let (status, output) = site.deploy_with(
                    "pages",
                    "data='d'",
                    "web, base(name='import', command='sleep 75')",
                );
                assert_eq!((status, site.get("/").1.as_str()), (4, "pages"), "{output}");
                assert_has(&output, &["with a 5xx status", "is not rolled back"]);
            }),
            ("crashes", |site| {
                site.deploy("crashes-15", "update_config=UpdateConfig(watch_secs=1)", 0);
                site.await_message("crash_loop", "firing");
            }),
            ("leaks", |site| {
                site.deploy(
                    "leaks-15",
                    "ram=64*MB, update_config=UpdateConfig(watch_secs=1)",
                    0,
                );
                assert_has(
                    &site.await_message("crash_loop", "firing").to_string(),
                    &["Memory limit exceeded"],
                );
            }),
            ("slow", |site| {
                let _visitors = site.start("one", "", 500, "GET /page");
                let slow = || {
                    let quick = site.metric("job_request_duration_seconds_bucket", "le=\"0.25\"");
                    site.metric("job_request_duration_seconds_count", "") - quick
                };
                let before = slow();
                assert_has(&site.deploy("slow", "", 0), &["requests, none failed"]);
                wait("the slow requests", || slow() >= before + 10.0);
            }),
            ("posts", |site| {
                let requests = "GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, GET /, \
                                POST /order";
                let _visitors = site.start("one", "", 200, requests);
                site.deploy("posts", UNWATCHED, 0);
                wait("the failures", || {
                    site.metric("job_requests_total", "5xx") >= 3.0
                });
                assert!(site.metric("job_requests_total", "2xx") >= 30.0);
                assert!(site.status()["requests"]["failed"].as_u64() > Some(0));
                assert_has(&site.run("status"), &["healthy", "requests: ", "% failed"]);
            }),
        ],
    );
}

fn service_with_data_answers_500(site: &Site<'_>) {
    let _visitors = site.start("one", "data='d'", 500, "GET /private");
    site.deploy("pages", "data='d'", 0);
    let message = site.await_message("requests_failing", "firing");
    assert_eq!(message["severity"], "critical");
    let revert = format!("aurora revert {}", key(site.name));
    assert_has(
        &message.to_string(),
        &[
            "with a 5xx status",
            "beginning with the deploy of version 2",
            &revert,
        ],
    );
    assert!(!message.to_string().contains("/private"));
    let status = site.status();
    assert_eq!(
        (&status["health"], &status["version"], &status["restarts"]),
        (&"failing".into(), &2.into(), &0.into())
    );
    assert_has(
        &text(&site.world.client(&["doctor"])),
        &["requests_failing", &revert],
    );

    site.run("revert");
    site.await_message("requests_failing", "resolved");
    assert_eq!(site.messages("requests_failing").len(), 2);
    assert_eq!(site.status()["health"], "healthy");
}

fn service_hangs_long_after_its_deploy(site: &Site<'_>) {
    site.deploy("one", "", 0);
    let _visitors = site.visit_impatiently(1_000, "GET /");
    site.set_flag("deadlock", true);
    let message = site.await_message("requests_failing", "firing").to_string();
    assert_has(&message, &["left waiting", "aurora restart"]);
    assert!(!message.contains("revert"), "{message}");
    site.set_flag("deadlock", false);
    site.await_message("requests_failing", "resolved");
    assert_eq!(site.status()["restarts"], 0);
}
