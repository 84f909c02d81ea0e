//! Tests of protocol negotiation, call metrics and request ids.

use super::*;

#[test]
fn calls_are_counted_by_method_and_by_code() {
    let count = || {
        let stats = aurora_base::stats::global();
        let work = stats.counter("scheduler_thrift_workload_getConfigSummary");
        let codes = stats.counter("scheduler_thrift_response_OK");
        (work.value(), codes.value())
    };
    let before = count();
    let args = GetConfigSummary {
        job: Some(key("web")),
    };
    let all: &[(&str, &[(u32, State)])] = &[("web", &[(0, State::Running)])];
    respond(tables(all), Request::GetConfigSummary(Box::new(args)));
    let after = count();
    assert!(after.0 > before.0 && after.1 > before.1);
}

#[test]
fn accept_header_selects_the_response_protocol() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let request = Request::GetTierConfigs(Box::default());
    let media = [
        (Protocol::Binary, BINARY),
        (Protocol::Compact, COMPACT),
        (Protocol::Json, JSON),
    ];
    for (incoming, content_type) in media {
        let body = encode_call(incoming, 9, &request);
        for (outgoing, accept) in media {
            let reply = block_on(api.serve(
                &Caller::default(),
                Some(content_type),
                Some(accept),
                None,
                &body,
            ));
            assert_eq!((reply.status, reply.content_type), (200, accept));
            let reply = decode_reply(outgoing, &reply.body).expect("a reply");
            assert_eq!((reply.method.as_str(), reply.seqid), ("getTierConfigs", 9));
            assert!(reply.outcome.is_ok());
        }
    }
}

#[test]
fn only_replies_to_reads_allow_a_repetition() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let caller = Caller::default();
    for (request, is_read) in [
        (Request::GetTierConfigs(Box::default()), true),
        (Request::KillTasks(Box::default()), false),
        (Request::SetQuota(Box::default()), false),
    ] {
        let body = encode_call(Protocol::Binary, 1, &request);
        let thrift = block_on(api.serve(&caller, Some(BINARY), None, None, &body));
        let json = block_on(api.serve_beta(&caller, request.name(), None, b"{}"));
        for reply in [thrift, json] {
            assert_eq!(
                (reply.status, reply.is_read),
                (200, is_read),
                "{}",
                request.name()
            );
        }
    }
}

/// Calls `method` in plain JSON, and returns the status and the body.
fn call_json(api: &Api, caller: &Caller, method: &str, body: &str) -> (u16, String) {
    let reply = block_on(api.serve_beta(caller, method, None, body.as_bytes()));
    (reply.status, String::from_utf8(reply.body).expect("text"))
}

#[test]
fn lists_of_a_call_are_bounded_in_every_protocol() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    for (count, status) in [(10_000, 200), (350_000, 500)] {
        let query = Some(TaskQuery {
            task_ids: vec!["a".to_owned(); count],
            ..TaskQuery::default()
        });
        let request = Request::GetTasksStatus(Box::new(GetTasksStatus { query }));
        for (protocol, media) in Protocol::ALL.into_iter().zip([BINARY, COMPACT, JSON]) {
            let body = encode_call(protocol, 1, &request);
            let reply = block_on(api.serve(&Caller::default(), Some(media), None, None, &body));
            assert_eq!(reply.status, status, "{protocol:?}");
        }
    }
    let body = format!(
        r#"{{"query":{{"jobKeys":[{}{{}}]}}}}"#,
        "{},".repeat(120_000)
    );
    let (status, text) = call_json(&api, &Caller::default(), "getTasksStatus", &body);
    assert!(status == 400 && text.contains("too much memory"), "{text}");
}

#[test]
fn large_change_is_not_decoded_without_authentication() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let api = api.with_access(aurora_access::fixture::basic(false));
    let body = format!(r#"{{"instances":[{}"malformed"]}}"#, "0,".repeat(50_000));
    let sally = Caller::named("sally", Peer::default());
    assert_eq!(call_json(&api, &sally, "killTasks", &body).0, 400);
    assert_eq!(
        call_json(&api, &Caller::default(), "killTasks", &body).0,
        401
    );
}

#[test]
fn large_thrift_change_gets_the_authentication_challenge() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let api = api.with_access(aurora_access::fixture::basic(false));
    let request = Request::KillTasks(Box::new(KillTasks {
        message: Some("x".repeat(100_000)),
        ..KillTasks::default()
    }));
    for protocol in Protocol::ALL {
        let (media, body) = (media::name(protocol), encode_call(protocol, 1, &request));
        let reply = block_on(api.serve(&Caller::default(), Some(media), None, None, &body));
        assert_eq!(reply.status, 401, "{media}");
    }
}

#[test]
fn large_anonymous_call_delays_only_its_own_kind() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let anonymous = Caller::default();
    let sally = Caller::named("sally", Peer::default());
    let running = block_on(api.decode(&anonymous, usize::MAX, |_| Ok(())));
    let is_decoded = |caller, size| {
        let decoding = api.decode(caller, size, |_| Ok(()));
        block_on(smol::future::poll_once(decoding)).is_some()
    };
    assert!(is_decoded(&anonymous, 1) && is_decoded(&sally, usize::MAX));
    assert!(!is_decoded(&anonymous, usize::MAX));
    drop(running);
    assert!(is_decoded(&anonymous, usize::MAX));
}

#[test]
fn errors_do_not_repeat_large_input() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let name = "x".repeat(1 << 20);
    let job = r#"{"role":"www","environment":"prod","name":"web"}"#;
    let body = format!(r#"{{"key":{{"job":{job},"id":"{name}"}}}}"#);
    let (_, text) = call_json(&api, &Caller::default(), "getJobUpdateDetails", &body);
    assert!(text.contains("xxx...") && text.len() < 100_000);
    let body = format!(r#"[1,"{name}",1,1,{{}}]"#);
    let reply = block_on(api.serve(&Caller::default(), None, None, None, body.as_bytes()));
    assert!(
        reply
            .body
            .starts_with(b"malformed Thrift: method name is too long")
    );
}

#[test]
fn malformed_requests_get_http_errors() {
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let reply = block_on(api.serve(&Caller::default(), Some("text/plain"), None, None, b""));
    assert_eq!(reply.status, 415);
    assert_eq!(reply.body, b"Unsupported Content-Type: text/plain");
    let reply = block_on(api.serve(&Caller::default(), None, None, None, b"[1,\"getJobs\""));
    assert_eq!(reply.status, 500);
    assert!(String::from_utf8_lossy(&reply.body).contains("at byte 12"));
    let reply = block_on(api.serve(
        &Caller::default(),
        None,
        Some(BINARY),
        None,
        b"[1,\"getAll\",1,5,{}]",
    ));
    assert_eq!((reply.status, reply.content_type), (200, BINARY));
    let reply = decode_reply(Protocol::Binary, &reply.body).expect("an exception");
    let exception = reply.outcome.expect_err("no such method");
    assert_eq!(
        exception.message.as_deref(),
        Some("Invalid method name: 'getAll'")
    );
}

#[test]
fn plain_json_calls_use_named_parameters() {
    let all: &[(&str, &[(u32, State)])] = &[("web", &[(0, State::Running), (1, State::Failed)])];
    let (api, _) = services(tables(all), View::default(), Ok(Reply::ok()));
    let beta = |method: &str, body: &str| {
        let reply = block_on(api.serve_beta(&Caller::default(), method, None, body.as_bytes()));
        assert_eq!(reply.content_type, "application/json");
        let response = plain_json::from_bytes::<Response>(&reply.body).expect("a response");
        (reply.status, response)
    };
    let (status, response) = beta("getTasksStatus", "{\"query\":{\"statuses\":[\"RUNNING\"]}}");
    assert_eq!((status, tasks_in(response).len()), (200, 1));
    let (status, response) = beta("getRoleSummary", "");
    assert_eq!(
        (status, code_and_messages(&response).0),
        (200, ResponseCode::Ok)
    );
    for (method, body, status, message) in [
        ("getAll", "", 404, "Method getAll does not exist."),
        (
            "getJobs",
            "[]",
            400,
            "Request data must be a JSON object of method parameters.",
        ),
        ("getJobs", "{", 400, "Request must be valid JSON"),
        (
            "getJobs",
            "{\"ownerRole\":7}",
            400,
            "Failed to parse parameter ownerRole",
        ),
    ] {
        let (found, response) = beta(method, body);
        assert_eq!(found, status, "{method} {body}");
        assert!(
            code_and_messages(&response).1[0].starts_with(message),
            "{response:?}"
        );
    }
}

#[test]
fn request_id_is_bound_to_the_request_content() {
    let (seen, reported) = async_channel::bounded(10);
    let handle = Handle::scripted(Tables::default(), View::default(), move |id, _| {
        seen.try_send(id).unwrap();
        Ok(Reply::ok())
    });
    let api = Api::new(handle, ApiConfig::default());
    let kill = |name: &str| {
        let key = JobKey {
            role: Some("role".into()),
            environment: Some("prod".into()),
            name: Some(name.into()),
        };
        let args = KillTasks {
            job: Some(key),
            ..KillTasks::default()
        };
        Request::KillTasks(Box::new(args))
    };
    for (id, name) in [
        (Some("id"), "a"),
        (Some("id"), "a"),
        (Some("id"), "b"),
        (None, "a"),
    ] {
        block_on(api.call(&Caller::default(), id, kill(name)));
    }
    let json = br#"{"job": {"role": "role", "environment": "prod", "name": "a"}}"#;
    block_on(api.serve_beta(&Caller::default(), "killTasks", Some("id"), json));
    let next = || reported.try_recv().unwrap();
    let (first, again, other, none) = (next(), next(), next(), next());
    assert_eq!(first, next(), "plain JSON must yield the same request ID");
    assert!(
        first.as_ref().is_some_and(|id| id.starts_with("id ")),
        "{first:?}"
    );
    assert_eq!(first, again);
    assert_ne!(first, other);
    assert_eq!(none, None);
}
