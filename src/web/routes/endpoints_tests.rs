//! The status, content type and body of a GET for every upstream endpoint. Comments name the tests with more detailed
//! checks.

use super::fixture::{Fixed, TestRoutes, cluster, site, site_with, unpack};
use aurora_base::clock::Instant;
use aurora_engine::view::{Lifecycle, View};
use aurora_net::http1::{Body, HandlerOutcome, Method};
use std::sync::Arc;

const TEXT: &str = "text/plain";
const JSON: &str = "application/json";
const HTML: &str = "text/html";

/// Path, status, content type and a fragment of the body.
type Row = (&'static str, u16, &'static str, &'static str);

const GETS: &[Row] = &[
    ("/", 302, "", ""),
    ("/index.html", 302, "", ""),
    // routes_tests: vars_are_served_as_sorted_lines_and_json
    ("/vars", 200, TEXT, "task_store_RUNNING 1"),
    ("/vars.json", 200, JSON, "\"task_store_RUNNING\":1"),
    // See the tests in `graph`.
    ("/graphdata/", 200, JSON, "["),
    ("/graphview", 200, HTML, "<form"),
    ("/graphview/index.html", 200, HTML, "<form"),
    // routes_tests: health_fails_only_when_engine_is_stuck
    ("/health", 200, TEXT, "OK\n"),
    // routes_tests: leaderhealth_reports_leadership
    (
        "/leaderhealth",
        200,
        TEXT,
        "Current status: This is the leading scheduler.\n\n",
    ),
    // routes_tests: process_routes_report_metrics_threads_and_services
    ("/threads", 200, TEXT, "Name: "),
    ("/contention", 200, TEXT, "Locked threads:"),
    ("/services", 200, JSON, "\"state\":\"RUNNING\""),
    ("/metrics", 200, TEXT, "aurora_task_store_running 1"),
    // routes_tests: logconfig_sets_log_levels
    ("/logconfig", 200, HTML, "root"),
    // routes_tests: stored_state_can_be_inspected
    ("/structdump", 400, HTML, "/structdump/task/{task_id}"),
    ("/structdump/task/web-0", 200, HTML, "web-0"),
    ("/structdump/task/none", 200, HTML, "Entity not found"),
    ("/structdump/cron/a/b/c", 200, HTML, "Entity not found"),
    ("/state", 200, JSON, "\"agents\":{\"agent-1\":["),
    ("/utilization", 200, HTML, "Total consumed"),
    ("/utilization/total_consumed", 200, HTML, "www-data"),
    ("/utilization/Free_Pool_Consumed/www-data", 200, HTML, "web"),
    ("/utilization/none", 400, TEXT, "Invalid metric type."),
    ("/agents", 200, HTML, "agent-1"),
    ("/slaves", 200, HTML, "agent-1"),
    // See the tests in `cron`.
    ("/cron", 200, JSON, "{\"scheduled\":{}"),
    ("/maintenance", 200, JSON, "\"DRAINING\":{}"),
    // routes_tests: mname_redirects_to_http_port_of_running_instance
    ("/mname", 400, HTML, "/mname/{role}"),
    ("/mname/www-data/prod/web/0", 307, "", ""),
    (
        "/mname/www-data/prod/web/1",
        404,
        TEXT,
        "The selected instance is currently in state PENDING",
    ),
    // routes_tests: tables_are_served_as_json
    ("/offers", 200, JSON, "\"hostname\":\"host-1\""),
    ("/pendingtasks", 200, JSON, "\"penaltyMs\":2000"),
    // See the tests in `endpoints`.
    ("/endpoints", 200, JSON, "\"www-data/prod/web\":[{"),
    ("/endpoints/www-data/prod", 200, JSON, "\"port\":31000"),
    ("/http_sd", 200, JSON, "\"host-1:31000\""),
    ("/http_sd/www-data", 200, JSON, "\"host-1:31000\""),
    ("/quotas", 200, JSON, "{\"ops\":{\"cpu_cores\":0.25"),
    (
        "/tiers",
        200,
        JSON,
        "{\"default\":\"preemptible\",\"tiers\":{\"preemptible\":",
    ),
    ("/apibeta", 303, "", ""),
    ("/apihelp/index.html", 200, HTML, "getTasksStatus"),
    // See the tests in `aurora_pages::apiclient`.
    ("/apiclient/", 302, "", ""),
    ("/apiclient/api.html", 200, HTML, "getTasksStatus"),
    (
        "/apiclient/api_types.js",
        200,
        "application/javascript",
        "JobKey",
    ),
    (
        "/apiclient/ReadOnlyScheduler.js",
        200,
        "application/javascript",
        "getTasksStatus",
    ),
    (
        "/apiclient/AuroraAdmin.js",
        200,
        "application/javascript",
        "setQuota",
    ),
    ("/apiclient/storage.js", 404, TEXT, "404"),
    // The end-to-end tests call every method through /api and /apibeta.
    ("/api", 200, "application/x-test", "None"),
    ("/scheduler", 200, HTML, "www-data"),
    ("/scheduler/www-data/prod/web", 200, HTML, "RUNNING"),
    ("/updates", 200, HTML, ""),
];

/// Paths that accept a POST; all others reject it.
const POSTS: &[&str] = &[
    "/api",
    "/logconfig",
    "/mname/www-data/prod/web/0",
    "/mname/www-data/prod/web/1",
    "/scheduler/www-data/prod/web",
];

fn content_type(headers: &str) -> &str {
    let mut lines = headers.lines();
    lines
        .find_map(|line| line.strip_prefix("content-type: "))
        .unwrap_or("")
}

#[test]
fn every_endpoint_returns_expected_content_type() {
    let site = site(cluster());
    for (path, status, kind, part) in GETS {
        let (found, headers, body) = site.get(path);
        assert_eq!(found, *status, "{path}: {body}");
        assert!(body.contains(part), "{path}: {body}");
        if !kind.is_empty() {
            assert!(
                content_type(&headers).starts_with(kind),
                "{path}: {headers}"
            );
        }
    }
}

#[test]
fn head_response_matches_get() {
    let site = site(cluster());
    for (path, status, kind, _) in GETS {
        let HandlerOutcome::Reply(response) = site.send(Method::Head, path, &[], b"") else {
            panic!("{path}: no answer");
        };
        assert_eq!(response.status, *status, "{path}");
        let mut headers = response.headers.iter();
        let found = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        assert!(
            kind.is_empty() || found.is_some_and(|(_, v)| v.starts_with(kind)),
            "{path}"
        );
    }
}

#[test]
fn read_only_endpoints_reject_post() {
    let site = site(cluster());
    for (path, ..) in GETS.iter().filter(|(path, ..)| !POSTS.contains(path)) {
        for method in [Method::Post, Method::Put, Method::Delete] {
            let (status, headers, body) = unpack(site.send(method, path, &[], b""));
            assert_eq!(status, 405, "{method:?} {path}: {body}");
            assert!(headers.contains("allow: GET, HEAD\n"), "{path}: {headers}");
        }
    }
    for path in ["/quitquitquit", "/abortabortabort", "/apibeta/getJobs"] {
        let (status, headers, _) = site.get(path);
        assert_eq!(status, 405, "{path}");
        assert!(headers.contains("allow: POST\n"), "{path}: {headers}");
    }
    for (path, allowed) in [
        ("/api", "GET, HEAD, POST, OPTIONS"),
        ("/logconfig/", "GET, HEAD, POST"),
        ("/mname/a/b/c/0/x/y", "GET, HEAD, PUT, POST, DELETE"),
        ("/mname/a/b/c/0", "GET, HEAD, PUT, POST, DELETE"),
    ] {
        let (status, headers, _) = unpack(site.send(Method::Patch, path, &[], b""));
        assert_eq!(status, 405, "{path}");
        assert!(
            headers.contains(&format!("allow: {allowed}\n")),
            "{path}: {headers}"
        );
    }
    assert!(!site.shutdown.is_fired());
}

#[test]
fn mname_redirects_every_method_supported_upstream() {
    let site = site(cluster());
    for method in [Method::Get, Method::Post, Method::Put, Method::Delete] {
        let target = "/mname/www-data/prod/web/0/x?y=z";
        let (status, headers, _) = unpack(site.send(method, target, &[], b""));
        assert_eq!(status, 307, "{method:?}");
        assert!(
            headers.contains("location: http://host-1:31000/x?y=z\n"),
            "{headers}"
        );
    }
}

const CORS: [&str; 3] = [
    "access-control-allow-origin: http://here.example\n",
    "access-control-allow-methods: DELETE,GET,HEAD,OPTIONS,POST,PUT\n",
    "access-control-allow-headers: Accept,Content-Type,Origin,X-Requested-With\n",
];

#[test]
fn cors_flag_allows_cross_origin_api_calls() {
    let origin = Some("http://here.example".to_owned());
    let open_site = site_with(cluster(), |state| state.cors_origin = origin);
    let closed_site = site(cluster());
    for method in [Method::Options, Method::Get, Method::Post, Method::Head] {
        let headers_of = |site: &TestRoutes, path| {
            let headers = [
                ("Sec-Fetch-Site", "same-site"),
                ("Origin", "http://here.example"),
            ];
            let (status, headers, _) = unpack(site.send(method, path, &headers, b""));
            (status, headers.to_ascii_lowercase())
        };
        let (status, headers) = headers_of(&open_site, "/api");
        assert_eq!(status, 200, "{method:?}");
        for line in CORS {
            assert!(
                headers.contains(&line.to_ascii_lowercase()),
                "{method:?}: {headers}"
            );
        }
        assert!(
            !headers_of(&closed_site, "/api")
                .1
                .contains("access-control")
        );
        // CORS applies only to the API.
        for path in ["/vars", "/apibeta/getJobs"] {
            assert!(
                !headers_of(&open_site, path).1.contains("access-control"),
                "{path}"
            );
        }
    }
}

#[test]
fn cross_site_post_is_limited_to_api_and_configured_origin() {
    let here = "http://here.example";
    let invited = |origin: &str| {
        let origin = Some(origin.to_owned());
        site_with(cluster(), |state| state.cors_origin = origin)
    };
    let post = |site: &TestRoutes, path: &str, origin: &str| {
        let headers = [("Sec-Fetch-Site", "cross-site"), ("Origin", origin)];
        unpack(site.send(Method::Post, path, &headers, b"")).0
    };
    let site = invited(here);
    assert_eq!(post(&site, "/api", here), 200);
    assert_eq!(post(&site, "/api", "http://elsewhere.example"), 403);
    for path in ["/quitquitquit", "/logconfig", "/apibeta/killTasks"] {
        assert_eq!(post(&site, path, here), 403, "{path}");
    }
    assert!(!site.shutdown.is_fired());
    assert_eq!(post(&invited("*"), "/api", "http://elsewhere.example"), 200);
}

#[test]
fn table_endpoints_are_unavailable_without_leader() {
    let view = View {
        lifecycle: Lifecycle::StoragePrepared,
        ..View::default()
    };
    let site = site(Fixed {
        tables: Arc::default(),
        view: Arc::new(view),
        last_turn: Instant::ZERO,
    });
    for path in [
        "/offers",
        "/quotas?role=a",
        "/maintenance",
        "/state",
        "/cron",
        "/utilization",
    ] {
        let (status, headers, body) = site.get(path);
        assert_eq!(status, 503, "{path}");
        assert!(headers.contains("retry-after: 1\n"), "{headers}");
        assert!(body.starts_with("There is no leading scheduler"), "{body}");
        let bypass = [("Bypass-Leader-Redirect", "")];
        assert_eq!(
            unpack(site.send(Method::Get, path, &bypass, b"")).0,
            200,
            "{path}"
        );
    }
    // These routes work without a leader.
    for path in [
        "/scheduler",
        "/updates",
        "/agents",
        "/api",
        "/vars",
        "/health",
    ] {
        assert_eq!(site.get(path).0, 200, "{path}");
    }
}

#[test]
fn large_responses_are_compressed_if_client_accepts_gzip() {
    let site = site(cluster());
    let packed = |method, path: &str, accept: &str| {
        let HandlerOutcome::Reply(response) =
            site.send(method, path, &[("Accept-Encoding", accept)], b"")
        else {
            panic!("{path}: no answer");
        };
        let Body::Bytes(bytes) = &response.body else {
            panic!("{path}: streamed");
        };
        let matches_text = response
            .headers
            .iter()
            .any(|(n, v)| n == "content-encoding" && v == "gzip");
        assert_eq!(matches_text, bytes.starts_with(&[0x1f, 0x8b]), "{path}");
        matches_text
    };
    for path in ["/vars", "/vars.json", "/scheduler", "/metrics"] {
        assert!(packed(Method::Get, path, "gzip, deflate"), "{path}");
        assert!(!packed(Method::Get, path, "identity"), "{path}");
    }
    assert!(
        !packed(Method::Get, "/health", "gzip"),
        "short responses must not be compressed"
    );
}

#[test]
fn tiers_endpoint_returns_configured_tiers() {
    use aurora_model::tier::{Tier, Tiers};
    let tier = Tier {
        preemptible: false,
        revocable: true,
    };
    let tiers = Tiers::new("only", [("only".to_owned(), tier)].into()).unwrap();
    let site = site_with(cluster(), |state| state.tiers = tiers);
    let expected = r#"{"default":"only","tiers":{"only":{"preemptible":false,"revocable":true}}}"#;
    assert_eq!(site.get("/tiers").2, expected);
}

#[test]
fn offers_list_revocable_resources_separately() {
    let (_, _, body) = site(cluster()).get("/offers");
    let offers: serde_json::Value = serde_json::from_str(&body).unwrap();
    let resources = offers[0]["resources"].as_array().unwrap();
    let (shared, own): (Vec<_>, Vec<_>) =
        resources.iter().partition(|r| r.get("revocable").is_some());
    assert_eq!(shared.len(), 1, "{body}");
    assert_eq!(shared[0]["scalar"]["value"], 0.5);
    assert_eq!(own[0]["scalar"]["value"], 3.75);
    // One of the four ports is in use.
    let ports = own
        .iter()
        .find(|resource| resource["name"] == "ports")
        .unwrap();
    let expected =
        serde_json::json!([{"begin": 30_999, "end": 30_999}, {"begin": 31_001, "end": 31_002}]);
    assert_eq!(ports["ranges"]["range"], expected);
}
