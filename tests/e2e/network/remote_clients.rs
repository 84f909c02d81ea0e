//! What other machines can reach, and the address under which a service sees them.

use aurora_harness::world::{
    AURORA, WAIT_TIMEOUT, World, client_program, create_shared_dir, exchange, free_ports, role,
    text, wait,
};
use aurora_testkit::{require_program, require_root};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

pub(crate) const HOST_V4: &str = "192.0.2.1";
pub(crate) const HOST_V6: &str = "2001:db8::1";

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

pub(crate) fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", text(&output));
}

/// The network namespace of one machine.
pub(crate) struct Machine(File);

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

    pub(crate) fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let entered = || {
            self.enter();
            work()
        };
        std::thread::scope(|scope| scope.spawn(entered).join().unwrap())
    }

    /// Moves the test's thread to a new host, and returns another machine on its network.
    pub(crate) fn next_to_new_host() -> Option<Self> {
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

/// Waits until the forwarder has its configuration, which a deploy without a watch does not ensure.
fn await_forwarder(port: u16) {
    wait("the forwarder", || {
        exchange(port, b"GET /close HTTP/1.0\r\n\r\n").is_ok()
    });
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
    await_forwarder(tcp);
    await_forwarder(http);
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
                && output.contains("set close_task_ports true"),
            "{output}"
        );
    }
    let reachable = |port| accepts(&other, port);
    assert_eq!(reachable(exposed), [true; 2]);

    world.kill_scheduler();
    world.flags.push("-close_task_ports=true".to_owned());
    world.start_scheduler();
    wait("the port to close", || reachable(exposed) == [false; 2]);
    wait("the other port", || reachable(named) == [true; 2]);
    connect("127.0.0.1", exposed);
    assert!(!text(&world.client(&["doctor"])).contains("task port"));
}

/// Takes a directory and ports. Lists those in the file `ports` there, and listens on them until it is deleted.
const HOLDER: &str = r"
import os, socket, sys, time
directory, ports = sys.argv[1], sys.argv[2:]
servers = [socket.create_server(('::', int(it)), family=socket.AF_INET6, dualstack_ipv6=True) for it in ports]
with open(directory + '/new', 'w') as file:
    file.write(' '.join(ports))
os.rename(directory + '/new', directory + '/ports')
while os.path.exists(directory + '/ports'):
    time.sleep(0.02)
";

/// Starts a cluster that closes task ports, and returns it with another machine.
pub(super) fn closing_cluster(name: &str) -> Option<(World, Machine)> {
    let other = Machine::next_to_new_host()?;
    require_program("nft")?;
    let mut world = World::new(name);
    world.flags.push("-close_task_ports=true".to_owned());
    world.start_scheduler();
    let mut args = world.agent_args();
    args.push("-allow_root_tasks=true".to_owned());
    world.start_agent_as(args);
    world.wait_for_leader();
    Some((world, other))
}

/// Whether the other machine can connect over IPv4 and over IPv6.
pub(super) fn accepts(other: &Machine, port: u16) -> [bool; 2] {
    other.run(|| [HOST_V4, HOST_V6].map(|host| TcpStream::connect((host, port)).is_ok()))
}

pub(super) fn succeed(world: &World, args: &[&str]) {
    let output = world.client(args);
    assert!(output.status.success(), "{}", text(&output));
}

/// Deploys a server whose task port is 7000.
fn deploy_with_target(world: &World) {
    let file = world.path("job.aurora");
    let job = format!(
        "jobs = [Service(role='{}', name='web', command='exec python3 -m http.server -b :: 7000',
  update_config=UpdateConfig(watch_secs=0), expose=Expose('http', 8000, target=7000))]",
        role()
    );
    fs::write(&file, job).unwrap();
    succeed(world, &["deploy", "--yes", file.to_str().unwrap()]);
}

#[test]
fn port_stays_closed_after_a_flush_without_an_agent() {
    let Some((mut world, other)) = closing_cluster("flushed-rules") else {
        return;
    };
    deploy_with_target(&world);
    await_forwarder(8000);
    world.kill_agent();
    // An administrator can still save and load the host's rules.
    shell("saved=$(nft list ruleset); nft flush ruleset; echo \"$saved\" | nft -f -");
    shell("nft flush ruleset");
    assert_eq!(accepts(&other, 7000), [false; 2]);
    connect(HOST_V4, 7000);

    world.start_agent();
    succeed(&world, &["stop", "web"]);
    wait("the removal of all rules", || {
        let tables = Command::new("nft").args(["list", "tables"]).output();
        tables.unwrap().stdout.is_empty()
    });
}

#[test]
fn task_port_opens_to_a_machine_that_joins_the_cluster() {
    let Some((mut world, other)) = closing_cluster("cluster-hosts") else {
        return;
    };
    world.kill_scheduler();
    let args = world.scheduler_args().into_iter();
    world.start_scheduler_as(Vec::from_iter(
        args.map(|it| it.replace("-ip=127.0.0.1", "-ip=0.0.0.0")),
    ));
    world.wait_for_leader();
    deploy_with_target(&world);
    assert_eq!(accepts(&other, 7000), [false; 2]);

    let args = world
        .agent_args()
        .into_iter()
        .map(|it| match it.split_once('=') {
            Some(("-hostname", _)) => "-hostname=other.invalid".to_owned(),
            Some(("-scheduler", _)) => it.replace("127.0.0.1", HOST_V4),
            Some(("-work_dir", _)) => format!("{it}-other"),
            _ => it,
        });
    let args = Vec::from_iter(args);
    let host = Machine(File::open("/proc/thread-self/ns/net").unwrap());
    other.enter();
    let mut agent = world.spawn(Path::new(AURORA), "other-agent", &args);
    host.enter();
    // The cluster does not know its IPv6 address.
    wait("the port to open", || {
        accepts(&other, 7000) == [true, false]
    });
    agent.kill().unwrap();
    agent.wait().unwrap();
    world.kill_agent();
    shell("nft flush ruleset");
    assert_eq!(accepts(&other, 7000), [true, false]);
}

#[test]
fn ports_of_builds_and_runs_are_closed() {
    let Some((world, other)) = closing_cluster("temporary-ports") else {
        return;
    };
    let (script, shared, file) = (
        world.path("hold.py"),
        world.path("shared"),
        world.path("job.aurora"),
    );
    create_shared_dir(&shared);
    fs::write(&script, HOLDER).unwrap();
    let hold = format!("python3 {} {}", script.display(), shared.display());
    let job = format!(
        "jobs = [Service(role='{}', name='web', command='exec python3 -m http.server -b :: 8000',
  build=Build('{hold} 8000 && mkdir out', output='out'), update_config=UpdateConfig(watch_secs=0),
  expose=Expose('http', 8000, target=8000, public=True), paths={:?})]",
        role(),
        world.dir
    );
    fs::write(&file, job).unwrap();
    // Runs the client, and checks the ports while its command listens on them.
    let check = |args: &[&str], expected: &[bool]| {
        let mut client = Command::new(client_program());
        client.args(args).env("AURORA_CONFIG_ROOT", &world.dir);
        let mut client = client.stdin(Stdio::null()).spawn().unwrap();
        wait("the listeners", || shared.join("ports").exists());
        let ports = fs::read_to_string(shared.join("ports")).unwrap();
        let ports = ports.split(' ').map(|it| it.parse().unwrap());
        let found = Vec::from_iter(ports.map(|port| accepts(&other, port)));
        assert_eq!(
            found,
            Vec::from_iter(expected.iter().map(|it| [*it; 2])),
            "{args:?}"
        );
        let is_public = accepts(&other, 8000);
        fs::remove_file(shared.join("ports")).unwrap();
        assert!(client.wait().unwrap().success());
        is_public
    };
    check(&["deploy", "--yes", file.to_str().unwrap()], &[false]);

    let run = format!("{hold} $PORT");
    let service = check(&["run", "web", "--", "sh", "-c", &run], &[false]);
    assert_eq!(
        service, [true; 2],
        "a run must not close the public service"
    );

    succeed(&world, &["stop", "web"]);
    wait("the service to stop", || {
        TcpStream::connect("127.0.0.1:8000").is_err()
    });
    let run = format!("{hold} $PORT 8000");
    check(&["run", "web", "--", "sh", "-c", &run], &[false, false]);
}

/// Whether a datagram from `sender` arrives at `receiver` under this address.
fn delivers(sender: &UdpSocket, host: &str, receiver: &UdpSocket, timeout: Duration) -> bool {
    let port = receiver.local_addr().unwrap().port();
    receiver.set_read_timeout(Some(timeout)).unwrap();
    sender.send_to(b"x", (host, port)).unwrap();
    receiver.recv(&mut [0; 1]).is_ok()
}

#[test]
fn target_closes_only_the_sockets_of_its_task() {
    let Some((world, other)) = closing_cluster("foreign-sockets") else {
        return;
    };
    let remote = other.run(|| UdpSocket::bind("[::]:53").unwrap());
    let hosts = [&format!("::ffff:{HOST_V4}"), HOST_V6];
    let receives =
        |socket: &UdpSocket, timeout| hosts.map(|host| delivers(&remote, host, socket, timeout));
    let early = UdpSocket::bind("[::]:7001").unwrap();
    // A socket of root belongs to a task only if one of its processes holds it.
    let file = world.path("job.aurora");
    let job = format!(
        "def service(role, address, port):
  command = 'exec python3 -m http.server -b %s %d' % (address, port)
  return Service(role=role, name='web', command=command, update_config=UpdateConfig(watch_secs=0),
    expose=Expose('http', port + 1000, target=port))
jobs = [service('{}', '127.0.0.1', 7001), service('root', '::', 7003)]",
        role()
    );
    fs::write(&file, job).unwrap();
    succeed(&world, &["deploy", "--yes", file.to_str().unwrap()]);
    assert_eq!(receives(&early, WAIT_TIMEOUT), [true; 2]);

    // Services of the host that start after the task.
    let _listeners = [HOST_V4, HOST_V6].map(|host| TcpListener::bind((host, 7001)).unwrap());
    let late = UdpSocket::bind("[::]:7003").unwrap();
    wait("the TCP service", || accepts(&other, 7001) == [true; 2]);
    wait("the UDP service", || {
        receives(&late, Duration::from_millis(200)) == [true; 2]
    });
    assert_eq!(accepts(&other, 7003), [false; 2]);

    // A client whose source port is a target gets its replies at once.
    drop(late);
    wait("the port to close", || {
        let rules = Command::new("nft").args(["list", "ruleset"]).output();
        !text(&rules.unwrap()).contains("udp dport 7003 accept")
    });
    let client = UdpSocket::bind("[::]:7003").unwrap();
    for server in ["::ffff:192.0.2.2", "2001:db8::2"] {
        assert!(delivers(&client, server, &remote, WAIT_TIMEOUT));
    }
    assert_eq!(receives(&client, WAIT_TIMEOUT), [true; 2]);
}
