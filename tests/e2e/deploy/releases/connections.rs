//! Deploys while long connections are open.

use super::{Site, run_cases};
use aurora_harness::world::{WAIT_TIMEOUT, now};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

const BRIEF: &str = "update_config=UpdateConfig(watch_secs=1)";
/// The drain, and time to act on a busy host. The server would hold on for another minute.
const CLOSED: Duration = Duration::from_secs(35);

fn open(site: &Site<'_>, head: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", site.port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    write!(stream, "{head}\r\nHost: localhost\r\n\r\n").unwrap();
    stream
}

/// Returns the number of bytes of the body that arrive, up to `length`.
fn read_body(stream: &TcpStream, length: usize) -> usize {
    let bytes = std::io::BufReader::new(stream)
        .bytes()
        .map_while(Result::ok);
    // The head has no such pair.
    let mut previous = 0;
    let is_body = |byte: &u8| std::mem::replace(&mut previous, *byte) == b'x' && *byte == b'x';
    bytes.filter(is_body).take(length - 1).count() + 1
}

#[test]
fn deploy_lets_transfers_finish_and_does_not_wait_for_streams() {
    run_cases(
        "releases-connections",
        &[
            ("transfers", transfers_finish_but_streams_end),
            ("limited", |site| {
                let fields = format!(
                    "{BRIEF}, stop_timeout_secs=1, expose=Expose('http', {{port}}, http=True, drain_secs=1)"
                );
                site.deploy("one", &fields, 0);
                let download = open(site, "GET /download HTTP/1.1");
                site.deploy("two", &fields, 0);
                assert!(read_body(&download, 30_000) < 30_000);
            }),
            ("first", old_task_stops_first),
            ("posts", keep_alive_client_posts),
            ("plain", |site| {
                // As for gRPC, the forwarder reads nothing, so nothing is judged or closed while the task lives.
                let fields = "expose=Expose('http', {port}, http=False), update_config=UpdateConfig(switch=True, watch_secs=1)";
                site.deploy("one", fields, 0);
                let download = open(site, "GET /download HTTP/1.1");
                assert!(!site.deploy("pages", fields, 0).contains("request"));
                assert_eq!(read_body(&download, 30_000), 30_000);
                assert!(site.status()["requests"].is_null());
            }),
        ],
    );
}

fn transfers_finish_but_streams_end(site: &Site<'_>) {
    // Without the extension, the server would be killed a second after the drain.
    let fields = format!("{BRIEF}, stop_timeout_secs=1");
    site.deploy("one", &fields, 0);
    let [download, last, events, socket, mut upload] = [
        "GET /download HTTP/1.1",
        "GET /download HTTP/1.1\r\nConnection: close",
        "GET /events HTTP/1.1",
        "GET /socket HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket",
        "POST /upload HTTP/1.1\r\nConnection: close\r\nContent-Length: 50",
    ]
    .map(|it| open(site, it));
    thread::scope(|scope| {
        for stream in [&download, &last] {
            scope.spawn(|| assert_eq!(read_body(stream, 30_000), 30_000));
        }
        let streams = [&events, &socket].map(|it| scope.spawn(|| read_body(it, usize::MAX)));
        scope.spawn(|| site.deploy("two", &fields, 0));
        for _ in 0..50 {
            upload.write_all(b"x").unwrap();
            thread::sleep(Duration::from_secs(1));
        }
        assert!(streams.iter().all(thread::ScopedJoinHandle::is_finished));
        let mut response = String::new();
        upload.read_to_string(&mut response).unwrap();
        assert!(response.ends_with("one"), "{response}");
    });
    aurora_harness::world::wait("the old task to stop", || {
        crate::deploy::plans::active(site.world, site.name).len() == 1
    });
}

fn old_task_stops_first(site: &Site<'_>) {
    site.deploy("saves", "data='d'", 0);
    for (command, version) in [("deploy", "two"), ("restart", "two")] {
        let events = open(site, "GET /events HTTP/1.1");
        thread::scope(|scope| {
            scope.spawn(|| {
                if command == "deploy" {
                    site.deploy(version, "data='d'", 0)
                } else {
                    site.run(command)
                }
            });
            let started = now();
            read_body(&events, usize::MAX);
            assert!(now() - started < CLOSED, "{command}");
        });
        site.await_version(version);
    }
    assert!(
        site.directory.join("saved").exists(),
        "the server was killed early"
    );
}

fn keep_alive_client_posts(site: &Site<'_>) {
    site.deploy("one", BRIEF, 0);
    let post = "POST /order HTTP/1.1\r\nContent-Length: 0";
    let mut client = open(site, post);
    thread::scope(|scope| {
        let deploy = scope.spawn(|| site.deploy("two", "", 0));
        let mut response = Vec::new();
        while !deploy.is_finished() {
            response.clear();
            while !response.ends_with(b"\r\n\r\none") && !response.ends_with(b"\r\n\r\ntwo") {
                let mut byte = [0];
                client.read_exact(&mut byte).unwrap();
                response.extend(byte);
            }
            thread::sleep(Duration::from_millis(200));
            write!(client, "{post}\r\nHost: localhost\r\n\r\n").unwrap();
        }
        assert!(response.ends_with(b"two"));
    });
}
