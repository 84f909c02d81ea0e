//! Tests of the server over loopback sockets.

use super::message::{Body, Handler, HandlerOutcome, Request, Response};
use super::{Drained, Limits, PIECE_BYTES, SMALL_BODY_BYTES, serve};
use crate::rt::{self, Fiber, Shutdown, ShutdownTrigger};
use async_channel::{Receiver, Sender};
use std::io::{self, Read, Write};
use std::net::{Shutdown as Half, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A handler that responds by path. `/slow` blocks on a gate.
pub(super) struct Echo {
    entered: Sender<()>,
    gate: Receiver<()>,
}

impl Echo {
    pub(super) fn new() -> (Self, Receiver<()>, Sender<()>) {
        let (entered, has_entered) = async_channel::bounded(16);
        let (open, gate) = async_channel::bounded(16);
        (Self { entered, gate }, has_entered, open)
    }
}

impl Handler for Echo {
    async fn handle(&self, request: Request) -> HandlerOutcome {
        match request.path() {
            "/echo" => Response::bytes(200, "application/octet-stream", request.body).into(),
            "/hangup" => HandlerOutcome::Hangup,
            "/split" => Response::text(302, "")
                .with("location", "/x\r\nset-cookie: a=b")
                .into(),
            "/own" => Response::text(200, "").with("content-length", "5").into(),
            "/stream" => {
                let text: &[u8] = b"data: 1\n\ndata: 2\n\n";
                Response {
                    body: Body::Stream(Box::pin(text)),
                    ..Response::empty(200)
                }
                .into()
            }
            "/big" => Response::bytes(200, "text/plain", vec![b'x'; 32 << 20]).into(),
            "/nothing" => Response::empty(204).into(),
            "/poll" => {
                self.entered.send(()).await.unwrap();
                let is_authenticated = self.is_authenticated(&request).await;
                request.disconnect.wait_as(is_authenticated).await;
                Response::text(200, "released\n").into()
            }
            "/slow" => {
                self.entered.send(()).await.unwrap();
                // A test may end without opening the gate.
                self.gate.recv().await.unwrap_or_default();
                Response::text(200, "slow\n").into()
            }
            _ => Response::text(200, "OK\n").into(),
        }
    }

    async fn is_authenticated(&self, request: &Request) -> bool {
        request.headers.first("authorization").is_some()
    }
}

/// A server on an ephemeral port.
struct TestServer {
    address: SocketAddr,
    trigger: ShutdownTrigger,
    entered: Receiver<()>,
    open: Sender<()>,
    server: Fiber<io::Result<Drained>>,
}

fn start(limits: Limits) -> TestServer {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (trigger, shutdown) = Shutdown::new();
    let (echo, entered, open) = Echo::new();
    let server = rt::spawn(
        "test server",
        serve(listener, Arc::new(echo), limits, shutdown),
    );
    TestServer {
        address,
        trigger,
        entered,
        open,
        server,
    }
}

/// Returns limits with long timeouts. A test shortens only those that it expects to expire.
fn long_timeouts() -> Limits {
    Limits {
        head_timeout: TIMEOUT,
        body_timeout: TIMEOUT,
        idle_timeout: TIMEOUT,
        line_grace: TIMEOUT,
        drain_timeout: TIMEOUT,
        ..Limits::default()
    }
}

fn connect(rig: &TestServer) -> TcpStream {
    let stream = TcpStream::connect(rig.address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(TIMEOUT)).unwrap();
    stream
}

fn read_to_end(mut stream: &TcpStream) -> String {
    let mut text = Vec::new();
    stream
        .read_to_end(&mut text)
        .expect("the server responds and closes the connection in time");
    String::from_utf8(text).unwrap()
}

/// Sends `bytes` and returns everything received until the server closes the connection.
fn exchange(rig: &TestServer, bytes: &[u8]) -> String {
    let mut stream = connect(rig);
    stream.write_all(bytes).unwrap();
    read_to_end(&stream)
}

/// Like [`exchange`], for a server whose head timeout may close a new connection before `bytes` are sent.
fn exchange_in_time(rig: &TestServer, bytes: &[u8]) -> String {
    let attempt = |_| {
        let (mut stream, mut text) = (connect(rig), String::new());
        stream.write_all(bytes).ok()?;
        stream.read_to_string(&mut text).ok()?;
        Some(text).filter(|it| !it.is_empty())
    };
    (0..10).find_map(attempt).expect("a response")
}

/// Reads one response with a Content-Length, and leaves the connection open.
fn read_response(mut stream: &TcpStream) -> String {
    let mut text = Vec::new();
    let mut byte = [0];
    while !text.ends_with(b"\r\n\r\n") {
        stream
            .read_exact(&mut byte)
            .expect("a response arrives in time");
        text.push(byte[0]);
    }
    let head = String::from_utf8(text).unwrap();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "))
        .map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    stream.read_exact(&mut body).unwrap();
    head + std::str::from_utf8(&body).unwrap()
}

#[track_caller]
fn assert_status(response: &str, status: u16) {
    assert!(
        response.starts_with(&format!("HTTP/1.1 {status} ")),
        "{response:?}"
    );
}

const CLOSE: &str = "Host: a\r\nConnection: close\r\n\r\n";

#[test]
fn http_1_0_without_host_is_served_and_closed() {
    let rig = start(long_timeouts());
    let response = exchange(&rig, b"GET /health HTTP/1.0\r\n\r\n");
    assert_status(&response, 200);
    assert!(response.ends_with("\r\n\r\nOK\n"), "{response:?}");
    assert!(response.contains("connection: close\r\n"));
}

#[test]
fn bare_request_line_is_served_after_grace_period() {
    let rig = start(Limits {
        line_grace: Duration::from_millis(50),
        ..long_timeouts()
    });
    assert!(exchange(&rig, b"GET /health HTTP/1.0\r\n").ends_with("OK\n"));
}

#[test]
fn bare_request_line_is_served_on_half_close() {
    let rig = start(long_timeouts());
    let mut stream = connect(&rig);
    stream.write_all(b"GET /health HTTP/1.0\r\n").unwrap();
    stream.shutdown(Half::Write).unwrap();
    assert!(read_to_end(&stream).ends_with("OK\n"));
}

#[test]
fn bare_http_1_1_request_line_times_out() {
    let rig = start(Limits {
        line_grace: Duration::from_millis(1),
        head_timeout: Duration::from_millis(50),
        ..long_timeouts()
    });
    assert_status(&exchange_in_time(&rig, b"GET /health HTTP/1.1\r\n"), 408);
    assert_status(&exchange_in_time(&rig, b"POST /health HTTP/1.0\r\n"), 408);
}

#[test]
fn http_1_0_keep_alive_is_honored() {
    let rig = start(long_timeouts());
    let mut stream = connect(&rig);
    for _ in 0..2 {
        stream
            .write_all(b"GET /health HTTP/1.0\r\nHost: a\r\nConnection: Keep-Alive\r\n\r\n")
            .unwrap();
        let response = read_response(&stream);
        assert_status(&response, 200);
        assert!(response.contains("connection: keep-alive\r\n"));
    }
}

#[test]
fn invalid_requests_are_rejected_and_closed() {
    let rig = start(long_timeouts());
    for (request, status) in [
        ("GET / HTTP/1.1\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400),
        ("\x16\x03\x01\x02\x00garbage\r\n\r\n", 400),
        ("GET /\r\n\r\n", 400),
        ("BREW / HTTP/1.1\r\nHost: a\r\n\r\n", 501),
        ("GET / HTTP/2.0\r\nHost: a\r\n\r\n", 505),
        (
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n",
            400,
        ),
        (
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc",
            400,
        ),
        (
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: +3\r\n\r\nabc",
            400,
        ),
        (
            "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip, chunked\r\n\r\n",
            501,
        ),
        (
            "POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
            400,
        ),
        (
            "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
            400,
        ),
        (
            "POST / HTTP/1.1\r\nHost: a\r\nExpect: cake\r\nContent-Length: 1\r\n\r\n",
            417,
        ),
        ("GET / HTTP/1.1\nHost: a\n\n", 400),
        ("GET / HTTP/1.1\r\nHost: a\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost : a\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: a\r\n folded\r\n\r\n", 400),
        ("GET health HTTP/1.1\r\nHost: a\r\n\r\n", 400),
    ] {
        let response = exchange(&rig, request.as_bytes());
        assert_status(&response, status);
        assert!(response.contains("connection: close\r\n"), "{request:?}");
    }
}

#[test]
fn pipelined_requests_are_served_in_order() {
    let rig = start(long_timeouts());
    let response = exchange(
        &rig,
        format!("GET / HTTP/1.1\r\nHost: a\r\n\r\nPOST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\ntwoGET /nothing HTTP/1.1\r\n{CLOSE}").as_bytes(),
    );
    let statuses: Vec<_> = response
        .match_indices("HTTP/1.1 ")
        .map(|(at, _)| &response[at + 9..at + 12])
        .collect();
    assert_eq!(statuses, ["200", "200", "204"]);
    assert!(response.contains("\r\n\r\ntwoHTTP/1.1 204"), "{response:?}");
}

#[test]
fn heads_up_to_limit_are_accepted() {
    let rig = start(long_timeouts());
    for (size, status) in [(7_000, 200), (20_000, 200), (50_000, 431)] {
        let fill = "x".repeat(size);
        let response = exchange(
            &rig,
            format!("GET / HTTP/1.1\r\nFill: {fill}\r\n{CLOSE}").as_bytes(),
        );
        assert_status(&response, status);
    }
    let many = "a: b\r\n".repeat(101);
    assert_status(
        &exchange(&rig, format!("GET / HTTP/1.1\r\n{many}{CLOSE}").as_bytes()),
        431,
    );
}

#[test]
fn unterminated_header_is_rejected_at_limit() {
    let rig = start(long_timeouts());
    let mut stream = connect(&rig);
    stream.write_all(b"GET / HTTP/1.1\r\nX: ").unwrap();
    stream.write_all(&[b'x'; 40_000]).unwrap();
    assert_status(&read_response(&stream), 431);
}

#[test]
fn slow_heads_and_bodies_get_408() {
    let rig = start(Limits {
        head_timeout: Duration::from_millis(50),
        body_timeout: Duration::from_millis(50),
        ..long_timeouts()
    });
    assert_status(&exchange_in_time(&rig, b"GET / HT"), 408);
    let response = exchange_in_time(
        &rig,
        b"POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhel",
    );
    assert_status(&response, 408);
}

#[test]
fn idle_connection_is_closed_without_response() {
    let rig = start(Limits {
        head_timeout: Duration::from_millis(20),
        ..long_timeouts()
    });
    assert_eq!(exchange(&rig, b""), "");
    let rig = start(Limits {
        idle_timeout: Duration::from_millis(20),
        ..long_timeouts()
    });
    let response = exchange(&rig, b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_status(&response, 200);
    assert!(
        response.ends_with("OK\n"),
        "no data may follow the response"
    );
}

#[test]
fn oversized_body_gets_413_while_peer_keeps_sending() {
    let rig = start(Limits {
        body_bytes_max: 1000,
        ..long_timeouts()
    });
    let body = "x".repeat(1000);
    let fits = format!("POST /echo HTTP/1.1\r\nContent-Length: 1000\r\n{CLOSE}{body}");
    assert!(exchange(&rig, fits.as_bytes()).ends_with(&body));
    let mut stream = connect(&rig);
    stream
        .write_all(b"POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 900000\r\n\r\n")
        .unwrap();
    stream.write_all(&vec![b'x'; 900_000]).unwrap();
    assert_status(&read_response(&stream), 413);
    let chunks = "fff\r\n".to_owned() + &"x".repeat(0xfff);
    let coded = format!("POST /echo HTTP/1.1\r\nTransfer-Encoding: chunked\r\n{CLOSE}{chunks}");
    assert_status(&exchange(&rig, coded.as_bytes()), 413);
}

const LARGE: usize = 2 * PIECE_BYTES;

/// Returns limits whose budget fits one body of [`LARGE`] bytes.
fn tight_budget() -> Limits {
    Limits {
        body_bytes_max: LARGE,
        bodies_bytes_max: LARGE,
        budget_timeout: TIMEOUT,
        transfer_grace: TIMEOUT,
        ..long_timeouts()
    }
}

fn post(path: &str, size: usize, headers: &str) -> Vec<u8> {
    let body = "x".repeat(size);
    format!("POST {path} HTTP/1.1\r\nContent-Length: {size}\r\n{headers}{CLOSE}{body}").into()
}

fn post_chunked(size: usize) -> Vec<u8> {
    let chunks = format!("{size:x}\r\n{}\r\n0\r\n\r\n", "x".repeat(size));
    format!("POST /echo HTTP/1.1\r\nTransfer-Encoding: chunked\r\n{CLOSE}{chunks}").into()
}

/// Announces a body of [`LARGE`] bytes, and sends `count` of them.
fn stall(rig: &TestServer, count: usize) -> TcpStream {
    let mut stream = connect(rig);
    let request = post("/echo", LARGE, "Expect: 100-continue\r\n");
    stream.write_all(&request[..request.len() - LARGE]).unwrap();
    assert_status(&read_response(&stream), 100);
    stream.write_all(&vec![b'x'; count]).unwrap();
    stream
}

#[test]
fn exhausted_budget_rejects_only_large_anonymous_requests() {
    let rig = start(Limits {
        budget_timeout: Duration::from_millis(10),
        ..tight_budget()
    });
    let _stalled = stall(&rig, PIECE_BYTES);
    let mut running = connect(&rig);
    running.write_all(&post("/slow", LARGE, "")).unwrap();
    rig.entered.recv_blocking().unwrap();
    for request in [post("/echo", LARGE, ""), post_chunked(LARGE)] {
        let response = exchange(&rig, &request);
        assert_status(&response, 503);
        assert!(response.contains("retry-after: 1\r\n"), "{response}");
    }
    for request in [
        post("/echo", SMALL_BODY_BYTES, ""),
        post_chunked(SMALL_BODY_BYTES),
        post("/echo", LARGE, "Authorization: x\r\n"),
    ] {
        assert_status(&exchange(&rig, &request), 200);
    }
}

#[test]
fn large_request_waits_for_the_budget() {
    let rig = start(tight_budget());
    let (mut first, mut second) = (connect(&rig), connect(&rig));
    first.write_all(&post("/slow", LARGE, "")).unwrap();
    rig.entered.recv_blocking().unwrap();
    second.write_all(&post_chunked(LARGE)).unwrap();
    assert_status(&exchange(&rig, &post("/", 0, "")), 200);
    second.set_nonblocking(true).unwrap();
    let error = second.peek(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    second.set_nonblocking(false).unwrap();
    rig.open.send_blocking(()).unwrap();
    assert_status(&read_to_end(&first), 200);
    assert!(read_to_end(&second).ends_with(&"x".repeat(LARGE)));
}

#[test]
fn slow_peer_loses_its_reservation_to_a_waiting_request() {
    let rig = start(Limits {
        transfer_grace: Duration::ZERO,
        ..tight_budget()
    });
    let mut sender = stall(&rig, LARGE - 1);
    assert_status(&exchange(&rig, b"GET / HTTP/1.0\r\n\r\n"), 200);
    sender.write_all(b"x").unwrap();
    assert_status(&read_to_end(&sender), 200);

    // Only one of them fits.
    let senders = [(); 2].map(|()| stall(&rig, LARGE - 1));
    let (evicted, statuses) = std::sync::mpsc::sync_channel(2);
    for sender in &senders {
        let (sender, evicted) = (sender.try_clone().unwrap(), evicted.clone());
        std::thread::spawn(move || {
            let mut status = String::new();
            drop(sender.take(12).read_to_string(&mut status));
            drop(evicted.send(status));
        });
    }
    assert_eq!(statuses.recv().unwrap(), "HTTP/1.1 503");
}

#[test]
fn longest_waiting_connection_is_evicted_when_buffers_are_full() {
    let rig = start(Limits {
        buffers_bytes_max: 30_000,
        ..long_timeouts()
    });
    let padding = format!("Padding: {}\r\n", "x".repeat(20_000));
    let mut poll = connect(&rig);
    poll.write_all(&post("/poll", 0, &padding)).unwrap();
    rig.entered.recv_blocking().unwrap();
    let mut sender = connect(&rig);
    let request = post("/", 1, &format!("{padding}Expect: 100-continue\r\n"));
    // Let the poll start to wait first.
    assert_status(&exchange(&rig, &post("/", 0, "")), 200);
    sender.write_all(&request[..request.len() - 1]).unwrap();
    assert!(read_to_end(&poll).ends_with("released\n"));
    assert_status(&read_response(&sender), 100);
    let mut head = connect(&rig);
    head.write_all(&request[..15_000]).unwrap();
    assert_status(&read_to_end(&sender), 503);
    assert_status(&exchange(&rig, &post("/", 100, "")), 200);
}

#[test]
fn authenticated_long_poll_is_not_charged() {
    let rig = start(Limits {
        buffers_bytes_max: 30_000,
        ..long_timeouts()
    });
    let padding = format!("Padding: {}\r\n", "x".repeat(20_000));
    let poll = |headers: &str| {
        let mut stream = connect(&rig);
        stream.write_all(&post("/poll", 0, headers)).unwrap();
        rig.entered.recv_blocking().unwrap();
        assert_status(&exchange(&rig, &post("/", 0, "")), 200);
        stream
    };
    let authenticated = poll(&format!("{padding}Authorization: x\r\n"));
    let anonymous = [poll(&padding), poll(&padding)];
    assert!(read_to_end(&anonymous[0]).ends_with("released\n"));
    authenticated.set_nonblocking(true).unwrap();
    let error = authenticated.peek(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn expect_continue_gets_100_before_body() {
    let rig = start(long_timeouts());
    let mut stream = connect(&rig);
    stream
        .write_all(
            b"POST /echo HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n",
        )
        .unwrap();
    assert_eq!(read_response(&stream), "HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(b"hello").unwrap();
    assert!(read_response(&stream).ends_with("\r\n\r\nhello"));
}

#[test]
fn expect_continue_with_oversized_body_gets_413() {
    let rig = start(Limits {
        body_bytes_max: 10,
        ..long_timeouts()
    });
    let response = exchange(
        &rig,
        b"POST /echo HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 11\r\n\r\n",
    );
    assert_status(&response, 413);
}

#[test]
fn chunked_uploads_and_streams_work() {
    let rig = start(long_timeouts());
    let coded = "POST /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2;x=y\r\nde\r\n0\r\nTrailer: t\r\n\r\n";
    let response = exchange(
        &rig,
        format!("{coded}GET /stream HTTP/1.1\r\n{CLOSE}").as_bytes(),
    );
    assert!(
        response.contains("\r\n\r\nabcdeHTTP/1.1 200 OK"),
        "{response:?}"
    );
    assert!(
        response.ends_with("\r\n\r\n12\r\ndata: 1\n\ndata: 2\n\n\r\n0\r\n\r\n"),
        "{response:?}"
    );
    let response = exchange(
        &rig,
        b"GET /stream HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
    );
    assert!(
        response.ends_with("close\r\n\r\ndata: 1\n\ndata: 2\n\n"),
        "{response:?}"
    );
}

#[test]
fn head_response_has_length_but_no_body() {
    let rig = start(long_timeouts());
    let response = exchange(&rig, format!("HEAD / HTTP/1.1\r\n{CLOSE}").as_bytes());
    assert_status(&response, 200);
    assert!(
        response.contains("content-length: 3\r\n") && response.ends_with("\r\n\r\n"),
        "{response:?}"
    );
}

#[test]
fn response_splitting_headers_cause_500() {
    let rig = start(long_timeouts());
    for path in ["/split", "/own"] {
        let response = exchange(
            &rig,
            format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes(),
        );
        assert_status(&response, 500);
        assert!(!response.contains("set-cookie"), "{response:?}");
    }
}

#[test]
fn hangup_sends_no_response() {
    let rig = start(long_timeouts());
    assert_eq!(
        exchange(&rig, b"GET /hangup HTTP/1.1\r\nHost: a\r\n\r\n"),
        ""
    );
}

#[test]
fn connection_over_limit_gets_503() {
    let rig = start(Limits {
        connections_max: 1,
        ..long_timeouts()
    });
    let mut first = connect(&rig);
    first
        .write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    assert_status(&read_response(&first), 200);
    assert_status(&exchange(&rig, b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"), 503);
    first
        .write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    assert_status(&read_response(&first), 200);
}

#[test]
fn peer_that_stops_reading_is_dropped() {
    let rig = start(Limits {
        write_timeout: Duration::from_millis(50),
        ..long_timeouts()
    });
    let mut stream = connect(&rig);
    stream
        .write_all(b"GET /big HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    stream.peek(&mut [0]).unwrap();
    rig.trigger.fire();
    // Nothing is read here, so the server can only finish by dropping the connection.
    assert_eq!(rt::block_on(rig.server.join()).unwrap(), Drained { cut: 0 });
    let mut taken = Vec::new();
    let end = stream.read_to_end(&mut taken);
    assert!(
        end.is_err() || taken.len() < 32 << 20,
        "the response must be incomplete"
    );
}

#[test]
fn shutdown_finishes_requests_and_closes_idle_connections() {
    let rig = start(long_timeouts());
    let mut idle = connect(&rig);
    idle.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    assert_status(&read_response(&idle), 200);
    let mut busy = connect(&rig);
    busy.write_all(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    rt::block_on(rig.entered.recv()).unwrap();
    rig.trigger.fire();
    assert_eq!(read_to_end(&idle), "");
    rt::block_on(rig.open.send(())).unwrap();
    let response = read_to_end(&busy);
    assert!(
        response.contains("connection: close\r\n") && response.ends_with("slow\n"),
        "{response:?}"
    );
    assert_eq!(rt::block_on(rig.server.join()).unwrap(), Drained { cut: 0 });
    assert!(
        TcpStream::connect(rig.address).is_err(),
        "the listener must be closed"
    );
}

/// Returns a connection that was accepted before the shutdown and has sent nothing.
fn connect_before_shutdown(rig: &TestServer) -> TcpStream {
    let new = connect(rig);
    let mut used = connect(rig);
    used.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    assert_status(&read_response(&used), 200);
    rig.trigger.fire();
    assert_eq!(read_to_end(&used), "");
    new
}

#[test]
fn shutdown_serves_the_first_request_of_a_new_connection() {
    let rig = start(Limits {
        first_request_grace: TIMEOUT,
        ..long_timeouts()
    });
    let mut new = connect_before_shutdown(&rig);
    new.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
    assert_status(&read_to_end(&new), 200);
}

#[test]
fn shutdown_closes_a_new_connection_that_stays_silent() {
    let rig = start(long_timeouts());
    assert_eq!(read_to_end(&connect_before_shutdown(&rig)), "");
    assert_eq!(rt::block_on(rig.server.join()).unwrap(), Drained { cut: 0 });
}

#[test]
fn requests_exceeding_drain_timeout_are_aborted() {
    let rig = start(Limits {
        drain_timeout: Duration::from_millis(50),
        ..long_timeouts()
    });
    let mut busy = connect(&rig);
    busy.write_all(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    rt::block_on(rig.entered.recv()).unwrap();
    rig.trigger.fire();
    assert_eq!(rt::block_on(rig.server.join()).unwrap(), Drained { cut: 1 });
    assert_eq!(read_to_end(&busy), "");
}

#[test]
fn half_close_releases_long_poll_without_cancelling_requests() {
    let rig = start(long_timeouts());
    let mut stream = connect(&rig);
    stream
        .write_all(b"GET /poll HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    rig.entered.recv_blocking().unwrap();
    stream
        .write_all(b"POST /slow HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
        .unwrap();
    stream.shutdown(Half::Write).unwrap();
    assert!(read_response(&stream).ends_with("released\n"));
    rt::block_on(rt::timeout(TIMEOUT, rig.entered.recv()))
        .unwrap()
        .unwrap();
    rig.open.try_send(()).unwrap();
    assert!(read_to_end(&stream).ends_with("slow\n"));
}
