//! The address under which a service sees the clients of a public port.

use aurora_harness::releases;
use aurora_harness::world::{World, free_ports, processes_below, role, text, wait};
use aurora_testkit::{require_program, require_root};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd};
use std::process::{Command, Stdio};

const HOST_V4: &str = "192.0.2.1";
const HOST_V6: &str = "2001:db8::1";

/// Listens on loopback only, and responds with the client's address. Closes the connection after `/close`.
const SERVER: &str = r"
import http.server, sys, threading
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    def do_GET(self):
        self.close_connection = self.path == '/close'
        body = self.client_address[0].encode() + b'\n'
        self.wfile.write(b'HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s' % (len(body), body))
    do_POST = do_GET
for port in sys.argv[1:]:
    threading.Thread(target=http.server.ThreadingHTTPServer(('127.0.0.1', int(port)), Handler).serve_forever).start()
";

fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", text(&output));
}

/// The network namespace of one machine.
struct Machine(File);

impl Machine {
    fn new() -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "ip link set lo up; echo; cat"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        output.read_line(&mut String::new()).unwrap();
        let namespace = File::open(format!("/proc/{}/ns/net", child.id())).unwrap();
        child.wait().unwrap();
        Self(namespace)
    }

    /// Moves the calling thread to this machine.
    fn enter(&self) {
        move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    }

    fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let entered = || {
            self.enter();
            work()
        };
        std::thread::scope(|scope| scope.spawn(entered).join().unwrap())
    }

    /// Moves the test's thread to a new host, and returns another machine on its network.
    fn next_to_new_host() -> Option<Self> {
        if !require_root() {
            return None;
        }
        require_program("ip")?;
        Self::new().enter();
        let other = Self::new();
        let path = format!("/proc/{}/fd/{}", std::process::id(), other.0.as_raw_fd());
        let configure = |v4: &str, v6: &str| {
            shell(&format!(
                "ip address add {v4}/24 dev eth0; ip address add {v6}/64 dev eth0 nodad; ip link set eth0 up"
            ));
        };
        shell(&format!(
            "ip link add eth0 type veth peer name eth0 netns {path}"
        ));
        configure(HOST_V4, HOST_V6);
        other.run(|| configure("192.0.2.2", "2001:db8::2"));
        Some(other)
    }
}

/// Deploys the server. Returns its public ports: one in TCP mode and one in HTTP mode.
fn deploy(world: &World) -> [u16; 2] {
    let (server, file, [tcp, http]) = (
        world.path("server.py"),
        world.path("job.aurora"),
        free_ports(),
    );
    fs::write(&server, SERVER).unwrap();
    let (role, server) = (role(), server.display());
    let job = format!(
        "main = Process(name='main', cmdline='exec python3 {server} {{{{thermos.ports[a]}}}} {{{{thermos.ports[b]}}}}')
jobs = [Service(cluster='local', role='{role}', environment='prod', name='peer',
  expose=[Expose('a', {tcp}, public=True), Expose('b', {http}, public=True, check='/')],
  update_config=UpdateConfig(watch_secs=0),
  task=Task(processes=[main], resources=Resources(cpu=0.5, ram=128*MB, disk=16*MB)))]"
    );
    fs::write(&file, job).unwrap();
    let output = world.client(&["deploy", "--yes", file.to_str().unwrap()]);
    assert!(output.status.success(), "{}", text(&output));
    [tcp, http]
}

/// Whether the server has a client that is not its readiness probe.
fn has_connections() -> bool {
    let output = Command::new("ss")
        .args(["-Htn", "src", "127.0.0.1", "dst", HOST_V4])
        .output();
    !output.unwrap().stdout.is_empty()
}

fn connect(host: &str, port: u16) -> TcpStream {
    TcpStream::connect((host, port)).unwrap()
}

/// Returns the client's address as the server sees it.
fn seen_as(mut stream: &TcpStream, request: &str) -> String {
    let request = format!("{request} HTTP/1.1\r\nContent-Length: 0\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let body = BufReader::new(stream).lines().nth(3);
    body.expect("the request failed").unwrap()
}

#[test]
fn only_local_clients_appear_as_loopback() {
    let Some(other) = Machine::next_to_new_host() else {
        return;
    };
    let mut world = World::new("remote-clients");
    world.start_all();
    let [tcp, http] = deploy(&world);
    for port in [tcp, http] {
        for host in [HOST_V4, HOST_V6] {
            let remote = other.run(|| connect(host, port));
            assert_eq!(seen_as(&remote, "GET /"), HOST_V4, "{host}");
            if port == http {
                // The next request gets a new connection to the server.
                assert_eq!(seen_as(&remote, "GET /close"), HOST_V4, "{host}");
                wait("the server to close", || !has_connections());
                assert_eq!(seen_as(&remote, "GET /"), HOST_V4, "{host}");
            }
        }
        for host in ["127.0.0.1", "127.0.1.1", "::1", HOST_V4, HOST_V6] {
            assert_eq!(
                seen_as(&connect(host, port), "GET /"),
                "127.0.0.1",
                "{host}"
            );
        }
    }

    // Without an IPv4 address, a remote client waits until the agent adds one.
    world.kill_agent();
    shell(&format!("ip address delete {HOST_V4}/24 dev eth0"));
    let remote = other.run(|| connect(HOST_V6, tcp));
    assert_eq!(seen_as(&connect("::1", tcp), "GET /"), "127.0.0.1");
    world.start_agent();
    assert_eq!(seen_as(&remote, "GET /"), "192.0.0.8");
}

#[test]
fn keep_alive_client_of_a_0_5_0_forwarder_stops_appearing_as_loopback() {
    let Some(other) = Machine::next_to_new_host() else {
        return;
    };
    let mut world = World::new("old-forwarder");
    let old = releases::install("aea4e6b", &world.path("old"));
    world.start_scheduler();
    let mut old_agent = world.spawn(&old, "old-agent", &world.agent_args());
    world.wait_for_leader();
    let [_, http] = deploy(&world);
    let kept = other.run(|| connect(HOST_V4, http));
    assert_eq!(seen_as(&kept, "POST /"), "127.0.0.1");

    old_agent.kill().unwrap();
    old_agent.wait().unwrap();
    world.start_agent();
    wait("the relay", || seen_as(&kept, "POST /") == HOST_V4);
    let new = other.run(|| connect(HOST_V4, http));
    assert_eq!(seen_as(&new, "POST /"), HOST_V4);
    drop(kept);
    wait("the old forwarder to exit", || {
        processes_below(&world.path("agent/forwarder")).len() == 1
    });
}

#[test]
fn open_task_port_is_reported_until_it_is_closed() {
    let Some(other) = Machine::next_to_new_host().filter(|_| require_program("nft").is_some())
    else {
        return;
    };
    let mut world = World::new("closed-ports");
    world.start_all();
    let file = world.path("job.aurora");
    let job = format!(
        "main = Process(name='main', cmdline='exec python3 -m http.server -b :: {{{{thermos.ports[a]}}}}')
other = Process(name='other', cmdline='exec python3 -m http.server -b :: {{{{thermos.ports[b]}}}}')
jobs = [Service(cluster='local', role='{}', environment='prod', name='db', expose=[Expose('a', 5432)],
  update_config=UpdateConfig(watch_secs=0),
  task=Task(processes=[main, other], resources=Resources(cpu=0.5, ram=128*MB, disk=16*MB)))]",
        role()
    );
    fs::write(&file, job).unwrap();
    let deployed = text(&world.client(&["deploy", "--yes", file.to_str().unwrap()]));
    let status = world.client(&[
        "job",
        "status",
        &format!("local/{}/prod/db", role()),
        "--json",
    ]);
    let status: serde_json::Value = serde_json::from_slice(&status.stdout).unwrap();
    let port = |name: &str| {
        status[0]["active"][0]["assignedTask"]["assignedPorts"][name]
            .as_u64()
            .unwrap() as u16
    };
    let (exposed, named) = (port("a"), port("b"));
    let doctor = world.client(&["doctor"]);
    assert!(doctor.status.success(), "{}", text(&doctor));
    for output in [deployed, text(&doctor)] {
        assert!(
            output.contains(&format!("task port {exposed} "))
                && output.contains("-close_task_ports=true"),
            "{output}"
        );
    }
    let reachable = |port| {
        other.run(|| [HOST_V4, HOST_V6].map(|host| TcpStream::connect((host, port)).is_ok()))
    };
    assert_eq!(reachable(exposed), [true; 2]);

    world.kill_scheduler();
    world.flags.push("-close_task_ports=true".to_owned());
    world.start_scheduler();
    wait("the port to close", || reachable(exposed) == [false; 2]);
    wait("the other port", || reachable(named) == [true; 2]);
    connect("127.0.0.1", exposed);
    assert!(!text(&world.client(&["doctor"])).contains("task port"));
}
