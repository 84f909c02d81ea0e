//! Access control tests for every route and kind of caller.

use super::fixture::{TestRoutes, cluster, request, site, site_with, unpack};
use aurora_access::fixture::{basic, basic_header};
use aurora_middleware::access::RouteGuard;
use aurora_net::http1::{Handler, HandlerOutcome, Method, Peer};
use aurora_net::network::PublicNetworks;
use aurora_net::rt;
use aurora_protocol::task_calls::{CommandCall, LogQuery, LogStart, TaskCall, TaskPosition, Work};
use aurora_thrift::Request;
use std::net::SocketAddr;
use std::sync::Arc;

/// Returns a path that matches a route pattern.
fn concrete(pattern: &str) -> String {
    let part = |part: &str| {
        if part.starts_with([':', '*']) {
            "x"
        } else {
            part
        }
        .to_owned()
    };
    let parts: Vec<String> = pattern.split('/').map(part).collect();
    parts.join("/")
}

fn status(site: &TestRoutes, method: Method, path: &str, who: Option<&str>) -> u16 {
    let header = who.map(basic_header);
    let headers: Vec<(&str, &str)> = header.iter().map(|it| ("Authorization", &**it)).collect();
    match site.send(method, path, &headers, b"") {
        HandlerOutcome::Reply(response) => response.status,
        HandlerOutcome::Hangup => panic!("{path} closed the connection"),
    }
}

#[test]
fn public_address_needs_a_login_for_every_route_but_the_health_checks() {
    for (access, denied) in [(Arc::default(), 403), (basic(false), 401)] {
        let site = site_with(cluster(), |state| {
            state.access = access;
            state.public_networks = Arc::new(|| PublicNetworks::Only(Vec::new()));
        });
        let send = |method, path: &str, who: Option<&str>| {
            let header = who.map(basic_header);
            let headers = Vec::from_iter(header.iter().map(|it| ("Authorization", &**it)));
            let mut request = request(method, path, &headers, b"");
            request.peer = Peer::from(SocketAddr::from(([203, 0, 113, 1], 1)));
            unpack(rt::block_on(site.adapter.handle(request)))
        };
        for (pattern, methods, _) in site.routes() {
            let method = Method::parse(methods.split(',').next().unwrap()).unwrap();
            let is_health = ["/health", "/livez", "/readyz", "/leaderhealth"].contains(&pattern);
            let (status, headers, _) = send(method, &concrete(pattern), None);
            assert_eq!(status != denied, is_health, "{pattern}: {status}");
            assert_eq!(headers.contains("www-authenticate"), status == 401);
        }
        assert_eq!(send(Method::Get, "/vars", Some("sally:wrong")).0, denied);
        // Without a mechanism, credentials prove nothing.
        let expected = if denied == 401 { 200 } else { 403 };
        assert_eq!(send(Method::Get, "/vars", Some("sally:apple")).0, expected);
    }
}

#[test]
fn every_route_enforces_its_guard() {
    for protects_reads in [false, true] {
        let site = site_with(cluster(), |state| state.access = basic(protects_reads));
        for (index, (pattern, methods, guard)) in site.routes().into_iter().enumerate() {
            let path = concrete(pattern);
            let method = Method::parse(methods.split(',').next().unwrap()).unwrap();
            // A new user name for each attempt avoids the rate limit.
            let wrong = format!("user{index}:wrong");
            for who in [
                None,
                Some(wrong.as_str()),
                Some("steve:password"),
                Some("sally:apple"),
            ] {
                let is_wrong = who == Some(&wrong);
                let expected = match guard {
                    RouteGuard::Public => None,
                    _ if is_wrong => Some(401),
                    RouteGuard::PerRequest => (path == "/whoami" && who.is_none()).then_some(401),
                    RouteGuard::Read | RouteGuard::Internals => {
                        (protects_reads && who.is_none()).then_some(401)
                    }
                    RouteGuard::Operate(_) => match who {
                        None => Some(401),
                        Some("sally:apple") => None,
                        Some(_) => Some(403),
                    },
                };
                let status = status(&site, method, &path, who);
                let rejected = Some(status).filter(|it| matches!(it, 401 | 403));
                assert_eq!(rejected, expected, "{methods} {pattern} {who:?}: {status}");
            }
        }
    }
}

/// Covers every method and encoding.
#[test]
fn wrong_password_is_rejected_by_every_method() {
    let site = site_with(cluster(), |state| state.access = basic(false));
    for doc in Request::DOCS {
        let media = ["binary", "compact", "json", "none"];
        let media = media.map(|it| format!("application/vnd.apache.thrift.{it}"));
        let api = media
            .iter()
            .map(|media| ("/api".to_owned(), media.as_str()));
        let beta = (format!("/apibeta/{}", doc.name), "application/json");
        for (index, (path, media)) in api.chain([beta]).enumerate() {
            // A new user name for each attempt avoids the rate limit.
            let wrong = basic_header(&format!("{}{index}:wrong", doc.name));
            let headers = [("Authorization", wrong.as_str()), ("Content-Type", media)];
            let (status, output, _) = unpack(site.send(Method::Post, &path, &headers, b"{}"));
            assert_eq!(status, 401, "{path} {media}");
            assert!(output.contains("www-authenticate: Basic"), "{output}");
        }
    }
}

pub(super) fn command(work: Work) -> TaskCall {
    TaskCall::Command(CommandCall {
        task: "web-0".to_owned(),
        command: "one".to_owned(),
        work,
        terminal: None,
        input: None,
        output_from: None,
        signal: None,
        wait_ms: 0,
    })
}

/// This route performs its own authorization.
#[test]
fn task_calls_require_authorization() {
    let position = TaskPosition {
        task: "web-0".to_owned(),
        positions: Vec::new(),
        begin: LogStart::default(),
    };
    let logs = TaskCall::Logs(LogQuery {
        tasks: vec![position],
        process: None,
        output: None,
        one_by_one: false,
        wait_ms: 0,
        bytes_max: 1,
        options: Default::default(),
    });
    let works = [
        Work::Run(vec!["id".to_owned()]),
        Work::Pack("a".to_owned()),
        Work::Unpack("a".to_owned()),
        Work::Continue,
    ];
    for protects_reads in [false, true] {
        let site = site_with(cluster(), |state| state.access = basic(protects_reads));
        let calls = works.iter().map(|work| (true, command(work.clone())));
        for (index, (changes, call)) in calls.chain([(false, logs.clone())]).enumerate() {
            let wrong = format!("user{index}:wrong");
            let is_guarded = changes || protects_reads;
            for (who, rejected) in [
                (None, 401),
                (Some(wrong.as_str()), 401),
                (Some("becky:letmein"), 403),
                (Some("sally:apple"), 200),
            ] {
                let header = who.map(basic_header);
                let headers = header.iter().map(|it| ("Authorization", &**it));
                let headers: Vec<(&str, &str)> = headers.collect();
                let body = call.encode();
                let (status, _, output) =
                    unpack(site.send(Method::Post, "/tasks", &headers, &body));
                let is_wrong = who == Some(&wrong);
                let expected = if is_guarded || is_wrong {
                    rejected
                } else {
                    200
                };
                assert_eq!(status, expected, "{call:?} {who:?}: {output}");
            }
        }
    }
}

#[test]
fn uploads_require_job_permission() {
    let site = site_with(cluster(), |state| state.access = basic(false));
    let path = format!("/bundles/other/prod/web/{}", "a".repeat(64));
    for (method, end) in [
        (Method::Head, ""),
        (Method::Put, ""),
        (Method::Get, "/entries"),
    ] {
        let path = format!("{path}{end}");
        assert_eq!(status(&site, method, &path, None), 401);
        assert_eq!(status(&site, method, &path, Some("steve:password")), 403);
        // Authorized, but the fixture has no store.
        assert_eq!(status(&site, method, &path, Some("sally:apple")), 501);
    }
}

#[test]
fn mutating_routes_are_guarded_by_default() {
    let site = site(cluster());
    let mut free = Vec::new();
    for (pattern, methods, guard) in site.routes() {
        let only_reads = methods.contains("GET") || methods == "OPTIONS";
        // These redirect to the task's own port.
        let is_checked = only_reads || pattern.starts_with("/mname/");
        let requests = matches!(guard, RouteGuard::Operate(_) | RouteGuard::PerRequest);
        assert!(is_checked || requests, "{methods} {pattern}: {guard:?}");
        if guard == RouteGuard::Public {
            free.push(pattern);
        }
    }
    free.sort_unstable();
    let expected = [
        "/api",
        aurora_pages::STYLE_PATH,
        aurora_pages::SCRIPT_PATH,
        aurora_pages::TAIL_PATH,
        "/favicon.ico",
        "/health",
        "/leaderhealth",
        "/livez",
        "/readyz",
    ];
    assert_eq!(free, expected);
}

#[test]
fn every_mutating_route_checks_the_origin() {
    let site = site_with(cluster(), |state| {
        state.access = basic(false);
        state.cors_origin = Some("*".to_owned());
    });
    let sally = basic_header("sally:apple");
    for (pattern, methods, _) in site.routes() {
        let method = Method::parse(methods.split(',').next().unwrap()).unwrap();
        for (origin, fetch_site, is_foreign) in [
            ("http://other.example", None, true),
            ("http://here:31000", None, true),
            ("http://here:8081.example", None, true),
            ("null", None, true),
            ("http://here:31000", Some("same-site"), true),
            ("http://other.example", Some("cross-site"), true),
            ("http://here:8081", None, false),
            ("https://proxy.example", Some("same-origin"), false),
        ] {
            let mut headers = vec![
                ("Host", "here:8081"),
                ("Origin", origin),
                ("Authorization", &sally),
            ];
            headers.extend(fetch_site.map(|it| ("Sec-Fetch-Site", it)));
            let HandlerOutcome::Reply(response) =
                site.send(method, &concrete(pattern), &headers, b"")
            else {
                panic!("{pattern} closed the connection");
            };
            let expected =
                is_foreign && !matches!(method, Method::Get | Method::Head | Method::Options);
            assert_eq!(
                response.status == 403,
                expected,
                "{methods} {pattern} {origin}"
            );
        }
    }
}

#[test]
fn exec_and_copy_are_audited_with_instance_program_and_path() {
    let access = basic(false);
    let site = site_with(cluster(), |state| state.access = access.clone());
    let send = |who: &str, work: Work| {
        let headers = [("Authorization", &*basic_header(who))];
        site.send(Method::Post, "/tasks", &headers, &command(work).encode());
        serde_json::to_string(&access.audit.of_job("www-data/prod/web")[0]).unwrap()
    };
    let psql = Work::Run(vec!["psql".to_owned(), "secret".to_owned()]);
    for (work, details) in [
        (psql, r#""program":"psql","subject":"exec in"#),
        (
            Work::Run(Vec::new()),
            r#""program":"(shell)","subject":"exec in"#,
        ),
        (
            Work::Pack("a/b".to_owned()),
            r#""path":"a/b","subject":"copy from"#,
        ),
        (
            Work::Unpack("c".to_owned()),
            r#""path":"c","subject":"copy to"#,
        ),
    ] {
        for (who, result) in [("sally:apple", "OK"), ("becky:letmein", "AUTH_FAILED")] {
            let line = send(who, work.clone());
            let expected = format!(r#""instance":0,{details} web-0","result":"{result}""#);
            assert!(
                line.contains(&expected) && !line.contains("secret"),
                "{line}"
            );
            assert_eq!(send("sally:apple", Work::Continue), line);
        }
    }
    // Rejected requests do not evict accepted ones from the job page.
    for _ in 0..60 {
        send("becky:letmein", Work::Run(Vec::new()));
    }
    let page = site.get("/scheduler/www-data/prod/web").2;
    assert!(page.contains("sally") && page.contains("becky"), "{page}");
}
