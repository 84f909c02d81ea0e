//! What the forwarder reports about requests that have succeeded before.

use super::*;
use aurora_model::{Outcomes, RequestExample};

#[test]
fn response_succeeds_only_with_its_whole_body() {
    const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n";
    const EVENTS: &str =
        "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n";
    let server = Server::new();
    let backend = Backend {
        task: Some(TaskId::new("task")),
        ..server.backend()
    };
    let forwarder = Fixture::new(true, &[backend]);
    for (path, parts) in [
        (
            "/page",
            &["HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\no", "k"][..],
        ),
        ("/page", &[CHUNKED, "0\r\n\r\n"]),
        (
            "/page",
            &["HTTP/1.1 200 OK\r\n\r\nends with the connection"],
        ),
        ("/events", &[EVENTS]),
        (
            "/page?a",
            &["HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\no"],
        ),
        ("/page?b", &[CHUNKED]),
        ("/new", &[CHUNKED]),
        ("/wp-login.php", &["HTTP/1.0 404 X\r\n\r\n"]),
        ("/page", &["HTTP/1.0 500 X\r\nContent-Length: 2\r\n\r\no"]),
    ] {
        let client = forwarder.connect();
        let request = format!("GET {path} HTTP/1.1\r\nConnection: close\r\n\r\n");
        send(&client, &request);
        let task = server.accept();
        expect(&task, &request);
        parts.iter().for_each(|part| pass(&task, &client, part));
        drop(task);
        expect_eof(&client);
    }
    let mut total = Traffic::default();
    let mut examples = Vec::<RequestExample>::new();
    while total.outcomes().errors == 0 {
        if let Message::Requests(count) = forwarder.receive(&mut Vec::new()) {
            total += count.traffic;
            count
                .examples
                .into_iter()
                .for_each(|it| it.add_to(&mut examples));
        }
    }
    let expected = Outcomes {
        succeeded: 4,
        errors: 1,
        broken: 2,
        unknown_failures: 1,
        ..Outcomes::default()
    };
    assert_eq!((total.outcomes(), total.truncated), (expected, 3));
    let shown = Vec::from_iter(
        examples
            .iter()
            .map(|it| (it.request.as_str(), it.status, it.count)),
    );
    assert_eq!(
        shown,
        [
            ("GET /page", 200, 2),
            ("GET /new", 200, 1),
            ("GET /page", 500, 1)
        ]
    );
}

#[test]
fn visitor_of_a_proxy_that_keeps_failing_counts_once() {
    let server = Server::new();
    let backend = Backend {
        task: Some(TaskId::new("task")),
        ..server.backend()
    };
    let forwarder = Fixture::new(true, &[backend]);
    for (visitor, status) in [
        ("a", 200),
        ("bot", 500),
        ("bot", 500),
        ("bot", 500),
        ("b", 500),
    ] {
        let client = forwarder.connect();
        let request = format!("GET /search HTTP/1.1\r\nX-Real-Ip: {visitor}\r\n\r\n");
        send(&client, &request);
        let task = server.accept();
        expect(&task, &request);
        let response = format!("HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n");
        pass(&task, &client, &response);
    }
    let mut total = Traffic::default();
    while total.responses < 5 {
        if let Message::Requests(count) = forwarder.receive(&mut Vec::new()) {
            total += count.traffic;
        }
    }
    assert_eq!((total.outcomes().errors, total.outcomes().repeated), (2, 2));
}

#[test]
fn response_that_a_server_gives_up_for_a_slow_client_has_not_failed() {
    let server = Server::new();
    let backend = Backend {
        task: Some(TaskId::new("task")),
        ..server.backend()
    };
    let forwarder = Fixture::new(true, &[backend]);
    let request = "GET / HTTP/1.1\r\nConnection: close\r\n\r\n";
    let client = forwarder.connect();
    send(&client, request);
    let mut task = server.accept();
    expect(&task, request);
    send(
        &task,
        "HTTP/1.1 200 OK\r\nContent-Length: 9000000000\r\n\r\n",
    );
    let write_timeout = Duration::from_secs(1);
    task.set_write_timeout(Some(write_timeout)).unwrap();
    while task.write_all(&[0; 1 << 16]).is_ok() {}
    drop(task);
    io::copy(&mut &client, &mut io::sink()).unwrap();

    // The report with this failure follows any count of the first response.
    let client = forwarder.connect();
    send(&client, request);
    let task = server.accept();
    expect(&task, request);
    pass(
        &task,
        &client,
        "HTTP/1.0 500 X\r\nContent-Length: 0\r\n\r\n",
    );
    let mut total = Traffic::default();
    while total.outcomes().errors == 0 {
        if let Message::Requests(count) = forwarder.receive(&mut Vec::new()) {
            total += count.traffic;
        }
    }
    assert_eq!((total.outcomes().broken, total.truncated), (0, 0));
}
