//! Tests of a forwarder thread with real sockets. The test acts as the agent, the clients and the backends.

mod outcomes;
mod retries;

use crate::control::{self, Backend, Message, Route, Stop};
use crate::{Forwarder, Networks, listen};
use aurora_model::{SecretValue, StopMode, TaskId, Traffic};
use aurora_testkit::{TempDir, temp_dir};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const GET: &str = "GET / HTTP/1.1\r\n\r\n";
const POST: &str = "POST / HTTP/1.1\r\nContent-Length: 1\r\n\r\nx";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const TIMEOUT: Duration = Duration::from_secs(20);

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

pub(crate) fn backend(port: u16) -> Backend {
    Backend::at(loopback(port))
}

pub(crate) fn key(byte: u8) -> SecretValue {
    SecretValue(vec![byte; 32])
}

pub(crate) fn route(port: u16, is_http: bool, backends: Vec<Backend>) -> Route {
    Route {
        clients: None,
        port,
        is_http,
        backends,
        is_watched: false,
    }
}

struct Server(TcpListener);

impl Server {
    fn new() -> Self {
        let listener = TcpListener::bind(loopback(0)).unwrap();
        rustix::net::sockopt::set_socket_timeout(
            &listener,
            rustix::net::sockopt::Timeout::Recv,
            Some(TIMEOUT),
        )
        .unwrap();
        Self(listener)
    }

    fn backend(&self) -> Backend {
        backend(self.0.local_addr().unwrap().port())
    }

    fn accept(&self) -> TcpStream {
        self.0.accept().unwrap().0
    }
}

struct Fixture {
    directory: TempDir,
    agent: OwnedFd,
    listeners: Vec<TcpListener>,
    port: u16,
    is_http: bool,
    /// Sent before each commit.
    extra: Vec<Message>,
    thread: JoinHandle<io::Result<()>>,
}

impl Fixture {
    fn new(is_http: bool, backends: &[Backend]) -> Self {
        Self::with_descriptors(is_http, backends, 1_000)
    }

    fn with_descriptors(is_http: bool, backends: &[Backend], descriptors_max: usize) -> Self {
        let directory = temp_dir("forwarder");
        let path = directory.path().join("control");
        let mut forwarder =
            Forwarder::new(control::bind(&path).unwrap(), Networks::default()).unwrap();
        forwarder.descriptors_max = descriptors_max;
        let listener = listen(loopback(0), &[]).unwrap();
        let mut fixture = Self {
            directory,
            agent: control::connect(&path).unwrap(),
            port: listener.local_addr().unwrap().port(),
            listeners: vec![listener],
            is_http,
            extra: Vec::new(),
            thread: thread::spawn(|| forwarder.run()),
        };
        fixture.read_greeting();
        fixture.set(backends);
        fixture
    }

    fn receive(&self, listeners: &mut Vec<TcpListener>) -> Message {
        rustix::io::ioctl_fionbio(&self.agent, false).unwrap();
        control::receive(&self.agent, listeners).unwrap()
    }

    fn read_greeting(&self) -> Vec<TcpListener> {
        let mut listeners = Vec::new();
        while self.receive(&mut listeners) != Message::Commit {}
        listeners
    }

    fn commit(&self, backends: &[Backend]) {
        let route = route(self.port, self.is_http, backends.to_vec());
        let listeners: Vec<_> = self.listeners.iter().map(AsFd::as_fd).collect();
        for message in &self.extra {
            control::send(&self.agent, message, &[]).unwrap();
        }
        control::send(&self.agent, &Message::Route(route), &[]).unwrap();
        control::send(&self.agent, &Message::Listeners, &listeners).unwrap();
        control::send(&self.agent, &Message::Commit, &[]).unwrap();
    }

    /// Commits a route, waits until it is applied, and continues as a restarted agent.
    fn set(&mut self, backends: &[Backend]) {
        self.commit(backends);
        rustix::net::shutdown(&self.agent, rustix::net::Shutdown::Write).unwrap();
        while control::receive(&self.agent, &mut Vec::<OwnedFd>::new()).is_ok() {}
        self.agent = control::connect(&self.directory.path().join("control")).unwrap();
        self.listeners = self.read_greeting();
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(loopback(self.port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }
}

/// A client's forwarder, and the server's forwarder behind a link.
struct Hosts {
    near: Fixture,
    far: Fixture,
    server: Server,
}

impl Hosts {
    fn new(is_http: bool) -> Self {
        let (near, far, server) = (
            Fixture::new(is_http, &[]),
            Fixture::new(false, &[]),
            Server::new(),
        );
        let mut hosts = Self { near, far, server };
        hosts.near.extra = vec![Message::Keys(vec![key(1)])];
        hosts.near.set(&[hosts.linked("task")]);
        hosts.serve(Some("task"), 1);
        hosts
    }

    fn linked(&self, task: &str) -> Backend {
        Backend {
            task: Some(TaskId::new(task)),
            link_port: Some(self.far.port),
            ..backend(1)
        }
    }

    /// Makes the server the far host's ready task of this name.
    fn serve(&mut self, task: Option<&str>, key_byte: u8) {
        let target = Backend {
            task: task.map(TaskId::new),
            ..self.server.backend()
        };
        self.far.extra = vec![
            Message::Keys(vec![key(key_byte)]),
            Message::LinkPort(self.far.port),
            Message::Target((self.near.port, target)),
        ];
        self.far.set(&[]);
    }
}

/// Runs a test with a local backend, and with one behind a link.
fn locally_and_linked(is_http: bool, test: impl Fn(&Fixture, &Server)) {
    let server = Server::new();
    test(&Fixture::new(is_http, &[server.backend()]), &server);
    let hosts = Hosts::new(is_http);
    test(&hosts.near, &hosts.server);
}

fn reset(stream: TcpStream) {
    rustix::net::sockopt::set_socket_linger(stream, Some(Duration::ZERO)).unwrap();
}

#[track_caller]
fn expect_reset(mut stream: &TcpStream) {
    assert_eq!(
        stream.read(&mut [0]).unwrap_err().kind(),
        io::ErrorKind::ConnectionReset
    );
}

fn send(mut stream: &TcpStream, text: &str) {
    stream.write_all(text.as_bytes()).unwrap();
}

#[track_caller]
fn expect(mut stream: &TcpStream, text: &str) {
    let mut bytes = vec![0; text.len()];
    stream.read_exact(&mut bytes).unwrap();
    assert_eq!(String::from_utf8_lossy(&bytes), text);
}

#[track_caller]
fn expect_eof(mut stream: &TcpStream) {
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}

#[track_caller]
fn pass(from: &TcpStream, to: &TcpStream, text: &str) {
    send(from, text);
    expect(to, text);
}

#[test]
fn server_may_send_first_and_either_side_may_half_close() {
    locally_and_linked(false, |forwarder, server| {
        for client_closes_first in [true, false] {
            let (client, task) = (forwarder.connect(), server.accept());
            pass(&task, &client, "banner");
            let (first, second) = if client_closes_first {
                (client, task)
            } else {
                (task, client)
            };
            first.shutdown(Shutdown::Write).unwrap();
            expect_eof(&second);
            pass(&second, &first, "still open");
            drop(second);
            expect_eof(&first);
        }
    });
}

#[test]
fn slow_reader_applies_backpressure_without_data_loss() {
    locally_and_linked(false, |forwarder, server| {
        let (mut client, mut task) = (forwarder.connect(), server.accept());
        let data: Vec<u8> = (0..=250).cycle().take(251 * 1_024).collect();
        client
            .set_write_timeout(Some(Duration::from_millis(200)))
            .unwrap();
        let mut sent = 0;
        while let Ok(count) = client.write(&data[sent % data.len()..]) {
            sent += count;
            assert!(sent < 1 << 28, "no backpressure");
        }
        drop(client);
        let mut received = Vec::new();
        task.read_to_end(&mut received).unwrap();
        assert_eq!(received.len(), sent);
        assert!(received.chunks(data.len()).all(|it| data.starts_with(it)));
    });
}

#[test]
fn refused_connection_goes_to_the_fallback_with_a_proxy_header() {
    // Bound without listening, so that it refuses connections and no other test gets the port.
    let closed = rustix::net::socket(
        rustix::net::AddressFamily::INET,
        rustix::net::SocketType::STREAM,
        None,
    )
    .unwrap();
    rustix::net::bind(&closed, &loopback(0)).unwrap();
    let (closed, server) = (Server(closed.into()), Server::new());
    let fallback = Backend {
        is_fallback: true,
        uses_proxy_protocol: true,
        ..server.backend()
    };
    let forwarder = Fixture::new(false, &[closed.backend(), fallback]);
    let client = forwarder.connect();
    send(&client, "data");
    let (from, to) = (client.local_addr().unwrap().port(), forwarder.port);
    expect(
        &server.accept(),
        &format!("PROXY TCP4 127.0.0.1 127.0.0.1 {from} {to}\r\ndata"),
    );
    let warning = forwarder.receive(&mut Vec::new());
    assert!(format!("{warning:?}").contains("refused"), "{warning:?}");
}

#[test]
fn unresponsive_backend_times_out() {
    let (silent, server) = (Server::new(), Server::new());
    // A full backlog drops SYNs, like a dead host.
    rustix::net::listen(&silent.0, 0).unwrap();
    let _filler = TcpStream::connect(silent.backend().address.0).unwrap();
    let fallback = Backend {
        is_fallback: true,
        ..server.backend()
    };
    let forwarder = Fixture::new(false, &[silent.backend(), fallback]);
    pass(&forwarder.connect(), &server.accept(), "data");
}

#[test]
fn connection_is_held_until_a_backend_appears() {
    let (server, mut forwarder) = (Server::new(), Fixture::new(true, &[]));
    let client = forwarder.connect();
    send(&client, POST);
    forwarder.set(&[]);
    forwarder.set(&[server.backend()]);
    expect(&server.accept(), POST);
}

#[test]
fn keep_alive_connection_moves_between_two_requests() {
    let (old, new) = (Server::new(), Server::new());
    let mut forwarder = Fixture::new(true, &[old.backend()]);
    let client = forwarder.connect();
    send(&client, GET);
    let first = old.accept();
    expect(&first, GET);
    pass(&first, &client, &OK[..OK.len() - 1]);
    forwarder.set(&[new.backend()]);
    send(&client, POST);
    pass(&first, &client, "k");
    expect_eof(&first);
    let second = new.accept();
    expect(&second, POST);
    pass(&second, &client, OK);
    // An idle connection leaves immediately, even if the host may be dead.
    forwarder.set(&[Backend {
        is_fallback: true,
        ..new.backend()
    }]);
    expect_eof(&second);
}

#[test]
fn upgraded_connection_stays_with_its_backend() {
    let server = Server::new();
    let mut forwarder = Fixture::new(true, &[server.backend()]);
    let client = forwarder.connect();
    send(&client, GET);
    let task = server.accept();
    expect(&task, GET);
    pass(&task, &client, "HTTP/1.1 101 Switching Protocols\r\n\r\n");
    forwarder.set(&[]);
    pass(&client, &task, GET);
    pass(&task, &client, OK);
    pass(&client, &task, GET);
    drop(task);
    expect_eof(&client);
}

#[test]
fn each_request_is_counted_once_by_how_it_ends() {
    locally_and_linked(true, |forwarder, server| {
        let [answered, closed, left, slow, abandoned, dropped] = [(); 6].map(|()| {
            let client = forwarder.connect();
            send(&client, GET);
            let task = server.accept();
            expect(&task, GET);
            (client, task)
        });
        let drop_twice = |task: TcpStream| {
            drop(task);
            expect(&server.accept(), GET);
        };
        pass(
            &answered.1,
            &answered.0,
            "HTTP/1.1 404 X\r\nContent-Length: 0\r\n\r\n",
        );
        drop_twice(closed.1);
        // The task does not notice that the client has disconnected, and responds later.
        drop(left.0);
        let mut total = Traffic::default();
        let mut count_until = |is_done: fn(&Traffic) -> bool| {
            while !is_done(&total) {
                if let Message::Requests(count) = forwarder.receive(&mut Vec::new()) {
                    total += count.traffic;
                }
            }
            total
        };
        assert_eq!(count_until(|it| it.delayed == 4).waiting(), 4);
        pass(&slow.1, &slow.0, OK);
        send(&left.1, OK);
        drop(abandoned.0);
        drop_twice(dropped.1);
        let total = count_until(|it| it.responses + it.unanswered + it.timed_out() == 6);
        let expected = Traffic {
            responses: 3,
            unanswered: 1,
            client_errors: 1,
            misses: 1,
            delayed: 4,
            abandoned: 1,
            dropped: 1,
            durations: total.durations,
            classified: total.classified,
            ..Traffic::default()
        };
        assert_eq!(
            (total, total.durations.delayed(), total.waiting()),
            (expected, 2, 0)
        );
    });
}

#[test]
fn host_of_a_stopping_task_distinguishes_remote_transfers_from_streams() {
    let Hosts {
        mut near,
        mut far,
        server,
    } = Hosts::new(true);
    let heads = ["Content-Length: 2", "Content-Type: text/event-stream"];
    let [download, events] = heads.map(|header| {
        let client = near.connect();
        send(&client, GET);
        let task = server.accept();
        expect(&task, GET);
        pass(
            &task,
            &client,
            &format!("HTTP/1.1 200 OK\r\n{header}\r\n\r\nx"),
        );
        (client, task)
    });
    near.set(&[]);
    far.extra.push(Message::Stop(Stop {
        task: TaskId::new("task"),
        port: near.port,
        drain_secs: 0,
        mode: StopMode::FinishTransfers,
    }));
    far.set(&[]);
    let await_report = |has_any| {
        while far.receive(&mut Vec::new()) != Message::Transfers((TaskId::new("task"), has_any)) {}
    };
    await_report(true);
    expect_reset(&events.0);
    pass(&download.1, &download.0, "x");
    await_report(false);
}

#[test]
fn task_that_stops_before_its_replacement_loses_only_its_streams() {
    const EVENTS: &str = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n";
    const UPGRADE: &str = "HTTP/1.1 101 Switching Protocols\r\n\r\n";
    const HTTP_2: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    for is_linked in [false, true] {
        let Hosts {
            mut near,
            mut far,
            server,
        } = Hosts::new(true);
        let task = TaskId::new("task");
        if !is_linked {
            near.set(&[Backend {
                task: Some(task.clone()),
                ..server.backend()
            }]);
        }
        let open = |(request, response)| {
            let client = near.connect();
            send(&client, request);
            let task = server.accept();
            expect(&task, request);
            pass(&task, &client, response);
            (client, task)
        };
        let streams = [(GET, EVENTS), (GET, UPGRADE)].map(open);
        let others = [
            (POST, ""),
            (GET, &OK[..OK.len() - 1]),
            (GET, "HTTP/1.0 200 OK\r\n\r\n"),
            (HTTP_2, "settings"),
        ]
        .map(open);
        let stop = Message::Stop(Stop {
            task,
            port: near.port,
            drain_secs: 0,
            mode: StopMode::CloseConnections,
        });
        near.set(&[]);
        let host = if is_linked { &mut far } else { &mut near };
        host.extra.push(stop);
        host.set(&[]);
        for (client, _) in &streams {
            expect_reset(client);
        }
        for (client, task) in &others {
            pass(task, client, "H");
        }
    }
}

#[test]
fn reset_follows_the_last_data_in_both_directions() {
    locally_and_linked(false, |forwarder, server| {
        for is_client_reset in [true, false] {
            let (client, task) = (forwarder.connect(), server.accept());
            pass(&client, &task, "hello");
            let (first, second) = if is_client_reset {
                (client, task)
            } else {
                (task, client)
            };
            send(&first, "half");
            reset(first);
            expect(&second, "half");
            expect_reset(&second);
        }
    });
}

#[test]
fn reset_reaches_a_side_that_is_blocked_in_writing() {
    let server = Server::new();
    let forwarder = Fixture::new(false, &[server.backend()]);
    let fill = |mut stream: &TcpStream, timeout| {
        stream.set_write_timeout(Some(timeout)).unwrap();
        std::iter::repeat_with(|| stream.write(&[0; 65_536]))
            .find_map(Result::err)
            .unwrap()
            .kind()
    };
    let blocked = [true, false].map(|is_client_reset| {
        let (client, task) = (forwarder.connect(), server.accept());
        let (first, second) = if is_client_reset {
            (client, task)
        } else {
            (task, client)
        };
        fill(&first, Duration::from_millis(200));
        reset(first);
        second
    });
    for stream in blocked {
        assert_ne!(
            fill(&stream, Duration::from_secs(120)),
            io::ErrorKind::WouldBlock
        );
    }
}

#[test]
fn exit_of_a_forwarder_resets_both_ends() {
    let hosts = Hosts::new(false);
    let (client, task) = (hosts.near.connect(), hosts.server.accept());
    pass(&task, &client, "half");
    control::send(&hosts.far.agent, &Message::Exit, &[]).unwrap();
    expect_reset(&client);
    expect_reset(&task);
}

#[test]
fn link_reaches_only_the_named_task_and_needs_the_key() {
    for (task, key_byte, reason) in [("successor", 1, "not ready"), ("task", 2, "agent key")] {
        let mut hosts = Hosts::new(false);
        hosts.serve(Some(task), 1);
        // A new forwarder, which has never had the first key.
        hosts.far = Fixture::new(false, &[]);
        hosts.serve(Some(task), key_byte);
        hosts.near.set(&[hosts.linked("task")]);
        let client = hosts.near.connect();
        let warning = format!("{:?}", hosts.near.receive(&mut Vec::new()));
        assert!(warning.contains(reason), "{warning}");
        hosts.serve(Some("task"), 1);
        pass(&client, &hosts.server.accept(), "data");
    }
}

#[test]
fn link_works_while_only_one_host_has_the_new_key() {
    let mut hosts = Hosts::new(false);
    hosts.near.extra = vec![Message::Keys(vec![key(2)])];
    hosts.near.set(&[hosts.linked("task")]);
    pass(&hosts.near.connect(), &hosts.server.accept(), "data");
}

#[test]
fn link_with_a_replaced_shared_key_lasts_while_a_host_has_its_address() {
    let mut hosts = Hosts::new(false);
    let host_at = |ip: [u8; 4], key| {
        let addresses = vec![control::Address((ip, 0).into())];
        Message::Hosts(vec![control::Host { key, addresses }])
    };
    // The far host does not know this key yet.
    hosts
        .near
        .extra
        .push(host_at([127, 0, 0, 1], Some((7, key(7)))));
    hosts.near.set(&[Backend {
        pair: Some(7),
        ..hosts.linked("task")
    }]);
    let (client, server) = (hosts.near.connect(), hosts.server.accept());
    hosts.serve(Some("task"), 2);
    hosts.far.extra.push(host_at([127, 0, 0, 1], None));
    hosts.far.set(&[]);
    pass(&client, &server, "data");
    *hosts.far.extra.last_mut().unwrap() = host_at([192, 0, 2, 1], None);
    hosts.far.set(&[]);
    expect_reset(&server);
}

#[test]
fn keep_alive_client_leaves_a_task_that_only_its_host_knows_to_be_unready() {
    let (mut hosts, other) = (Hosts::new(true), Server::new());
    let fallback = Backend {
        is_fallback: true,
        ..other.backend()
    };
    hosts.near.set(&[hosts.linked("task"), fallback]);
    let client = hosts.near.connect();
    send(&client, GET);
    let task = hosts.server.accept();
    expect(&task, GET);
    pass(&task, &client, OK);
    hosts.serve(None, 1);
    expect_eof(&task);
    send(&client, POST);
    expect(&other.accept(), POST);
}

#[test]
fn idle_connections_to_the_link_port_do_not_lock_out_hosts() {
    let hosts = Hosts::new(false);
    let idle: Vec<_> = (0..200).map(|_| hosts.far.connect()).collect();
    pass(&hosts.near.connect(), &hosts.server.accept(), "data");
    // Evicted, not timed out: a later one is still open.
    expect_reset(&idle[0]);
    idle[199].set_nonblocking(true).unwrap();
    assert_eq!(
        (&idle[199]).read(&mut [0]).unwrap_err().kind(),
        io::ErrorKind::WouldBlock
    );
}

#[test]
fn clients_wait_in_the_backlog_at_the_descriptor_limit() {
    let server = Server::new();
    let forwarder = Fixture::with_descriptors(false, &[server.backend()], 68);
    let first = (forwarder.connect(), server.accept());
    let second = forwarder.connect();
    let warning = forwarder.receive(&mut Vec::new());
    assert!(
        format!("{warning:?}").contains("not accepting"),
        "{warning:?}"
    );
    drop(first);
    pass(&second, &server.accept(), "data");
}

#[test]
fn flooded_port_leaves_descriptors_for_another() {
    let server = Server::new();
    // Room for 16 connections and 2 listeners.
    let mut forwarder = Fixture::with_descriptors(false, &[], 100);
    let other = listen(loopback(0), &[]).unwrap();
    let address = other.local_addr().unwrap();
    forwarder.listeners.push(other);
    forwarder.extra = vec![Message::Route(route(
        address.port(),
        false,
        vec![server.backend()],
    ))];
    forwarder.set(&[server.backend()]);
    let _flood = [(); 12].map(|()| (forwarder.connect(), server.accept()));
    let _excess = TcpStream::connect(loopback(forwarder.port));
    let warning = format!("{:?}", forwarder.receive(&mut Vec::new()));
    assert!(warning.contains("has 12 of 16"), "{warning}");
    // The share is one connection, so the second needs the first one's place.
    for _ in 0..2 {
        let (client, task) = (TcpStream::connect(address).unwrap(), server.accept());
        pass(&client, &task, "data");
        reset(client);
        expect_reset(&task);
    }
}

#[test]
fn exits_after_its_last_listener_and_connection() {
    let server = Server::new();
    let mut forwarder = Fixture::new(false, &[server.backend()]);
    let (client, task) = (forwarder.connect(), server.accept());
    forwarder.listeners.clear();
    forwarder.set(&[]);
    pass(&client, &task, "data");
    drop((client, task));
    forwarder.thread.join().unwrap().unwrap();
}

#[test]
fn public_port_with_outdated_routes_refuses_clients_once_its_agent_is_gone() {
    let gone = Server::new().backend();
    let public = |extra: fn(u16) -> Vec<Message>| {
        let mut fixture = Fixture::new(false, &[]);
        // The kernel would release a port that it has chosen itself.
        let any = |port| SocketAddr::from(([0, 0, 0, 0], port));
        fixture.port = listen(any(0), &[]).unwrap().local_addr().unwrap().port();
        fixture.listeners = vec![listen(any(fixture.port), &[]).unwrap()];
        fixture.extra = extra(fixture.port);
        fixture.set(std::slice::from_ref(&gone));
        fixture
    };
    let local_task = |port| {
        let task = Some(TaskId::new("task"));
        vec![Message::Target((port, Backend { task, ..backend(1) }))]
    };
    let fixtures = [
        public(|_| Vec::new()),
        public(|_| Vec::new()),
        public(local_task),
        Fixture::new(false, std::slice::from_ref(&gone)),
    ];
    let [outdated, with_agent, with_task, private] = &fixtures;
    for fixture in [outdated, with_task, private] {
        rustix::net::shutdown(&fixture.agent, rustix::net::Shutdown::Write).unwrap();
    }
    for client in fixtures.each_ref().map(Fixture::connect) {
        let timeout = crate::timeouts::CLIENT_HOLD + TIMEOUT;
        client.set_read_timeout(Some(timeout)).unwrap();
        expect_reset(&client);
    }
    // A greeting proves that the forwarder has finished the current iteration of its event loop.
    let accepts = |fixture: &Fixture| {
        let agent = control::connect(&fixture.directory.path().join("control")).unwrap();
        rustix::io::ioctl_fionbio(&agent, false).unwrap();
        while control::receive(&agent, &mut Vec::<OwnedFd>::new()).unwrap() != Message::Commit {}
        TcpStream::connect(loopback(fixture.port)).is_ok()
    };
    assert!(accepts(with_agent) && accepts(with_task) && accepts(private));
    assert!(!accepts(outdated));
    assert!(TcpListener::bind(loopback(outdated.port)).is_err());
    let listener = &outdated.listeners[0];
    listen(listener.local_addr().unwrap(), &[listener]).unwrap();
}
