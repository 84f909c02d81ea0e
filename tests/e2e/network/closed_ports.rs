//! The ports that a job does not name, and those that admit only some users.

use super::remote_clients::{HOST_V4, HOST_V6, accepts, closing_cluster, shell, succeed};
use aurora_harness::world::{World, role, text, wait};
use nix::unistd::User;
use rustix::process::Uid;
use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

/// Listens on the ports in its arguments. Sends each client the first of them.
const SERVER: &str = r"
import socket, sys, threading
def serve(server):
    while True:
        with server.accept()[0] as client:
            try: client.sendall(sys.argv[1].encode())
            except OSError: pass
for port in sys.argv[1:]:
    server = socket.create_server(('::', int(port)), family=socket.AF_INET6, dualstack_ipv6=True)
    threading.Thread(target=serve, args=[server]).start()
";

/// Deploys services, each given by its name, the ports to listen on, and further fields. Returns the output.
fn deploy(world: &World, services: &[(&str, &str, &str)]) -> String {
    let service = |(name, ports, fields): &(&str, &str, &str)| {
        format!(
            "Service(role='{}', name='{name}', command='exec python3 -c \"$CODE\" {ports}', env={{'CODE': {SERVER:?}}}, \
             update_config=UpdateConfig(watch_secs=1), {fields}),",
            role()
        )
    };
    let jobs: String = services.iter().map(service).collect();
    let file = world.path("job.aurora");
    fs::write(&file, format!("jobs = [{jobs}]")).unwrap();
    let output = world.client(&["deploy", "--yes", file.to_str().unwrap()]);
    assert!(output.status.success(), "{}", text(&output));
    text(&output)
}

fn as_user<T: Send>(user: &str, action: impl FnOnce() -> T + Send) -> T {
    let uid = Uid::from_raw(User::from_name(user).unwrap().unwrap().uid.as_raw());
    let switched = || {
        rustix::thread::set_thread_res_uid(uid, uid, uid).unwrap();
        action()
    };
    std::thread::scope(|scope| scope.spawn(switched).join().unwrap())
}

/// Returns the number that the server at an address sends to a user.
fn ask(user: &str, host: &str, port: u16) -> Option<u16> {
    as_user(user, || {
        let answer = std::io::read_to_string(TcpStream::connect((host, port)).ok()?);
        answer.ok()?.parse().ok()
    })
}

fn agent_log(world: &World) -> String {
    fs::read_to_string(world.path("agent.log")).unwrap()
}

/// Waits until the agent's log and `doctor` say that the user `bin` was kept from these ports of these jobs.
fn await_rejections(world: &World, ports: [(u16, &str); 3]) {
    for (port, job) in ports {
        let line = format!("connection of bin to port {port} of {}/prod/{job}", role());
        wait(&line, || agent_log(world).contains(&line));
    }
    assert!(agent_log(world).contains("add 'bin' to the users of that Expose"));
    wait("the note", || {
        let doctor = text(&world.client(&["doctor"]));
        doctor.contains("rejected bin on ") && doctor.contains("add the user to its users")
    });
}

#[test]
fn port_without_http_admits_only_its_role_and_its_users() {
    let Some((mut world, _other)) = closing_cluster("restricted-ports") else {
        return;
    };
    deploy(
        &world,
        &[
            (
                "store",
                "$PORT",
                "expose=Expose('kv', 6379, users=['daemon'])",
            ),
            ("fixed", "5432", "expose=Expose('sql', 5432, target=5432)"),
            (
                "public",
                "$PORT",
                "expose=Expose('mail', 2525, public=True)",
            ),
        ],
    );
    let own = ask("root", "127.0.0.1", 6379).unwrap();
    let everywhere = [
        "127.0.0.1",
        "127.0.0.2",
        "::1",
        "::ffff:127.0.0.1",
        "0.0.0.0",
        HOST_V4,
        HOST_V6,
    ];
    let addresses = |port| Vec::from_iter(everywhere.map(|host| (host, port)));
    let forwarded = ["127.0.0.1", "::1", "0.0.0.0"].map(|host| (host, 6379));
    let store = [addresses(own), forwarded.into()].concat();
    let check = || {
        for (user, has_store, has_fixed) in [
            ("root", true, true),
            (role().as_str(), true, true),
            ("daemon", true, false),
            ("bin", false, false),
        ] {
            for (addresses, expected) in [(&store, has_store), (&addresses(5432), has_fixed)] {
                for (host, port) in addresses {
                    let answer = ask(user, host, *port);
                    assert_eq!(answer.is_some(), expected, "{user} at {host}, {port}");
                }
            }
            assert!(ask(user, "127.0.0.1", 2525).is_some(), "{user}");
        }
    };
    check();
    await_rejections(&world, [(6379, "store"), (own, "store"), (5432, "fixed")]);

    world.kill_agent();
    // An administrator can still save and load the host's rules. Older versions of nft reject a range of one number.
    shell(r"! nft list ruleset | grep -E 'skuid ([0-9]+)-\1 '");
    shell("saved=$(nft list ruleset); nft flush ruleset; echo \"$saved\" | nft -f -");
    shell("nft flush ruleset");
    check();

    world.start_agent();
    deploy(
        &world,
        &[(
            "fixed",
            "5432",
            "expose=Expose('sql', 5432, target=5432, users='bin')",
        )],
    );
    assert_eq!(ask("bin", "127.0.0.1", 5432), Some(5432));
    assert_eq!(ask("daemon", "127.0.0.1", 5432), None);
}

#[test]
fn server_of_a_run_admits_only_its_role() {
    let Some((world, _other)) = closing_cluster("restricted-run") else {
        return;
    };
    deploy(
        &world,
        &[("db", "5432", "expose=Expose('sql', 5432, target=5432)")],
    );
    succeed(&world, &["stop", "db"]);
    let command = [
        "run",
        "db",
        "--",
        "sh",
        "-c",
        r#"exec python3 -c "$CODE" 5432"#,
    ];
    let mut client = world.client_command(&command).spawn().unwrap();
    wait("the server", || ask(&role(), "127.0.0.1", 5432).is_some());
    assert_eq!(ask("bin", "127.0.0.1", 5432), None);
    client.kill().unwrap();
    client.wait().unwrap();
}

/// Sends each client the listener's port.
fn serve(address: &str) {
    let listener = TcpListener::bind(address).unwrap();
    std::thread::spawn(move || {
        let port = listener.local_addr().unwrap().port().to_string();
        for mut client in listener.incoming().flatten() {
            client.write_all(port.as_bytes()).unwrap_or_default();
        }
    });
}

fn serve_as(user: &str, address: &str) {
    as_user(user, || serve(address));
}

#[test]
fn job_cannot_keep_users_from_a_program_of_the_host() {
    let Some((world, _other)) = closing_cluster("restricted-foreign") else {
        return;
    };
    serve("127.0.0.1:6379");
    let file = world.path("job.aurora");
    let job = format!(
        "jobs = [Service(role='{}', name='idle', command='sleep 600',
  expose=[Expose('kv', 6379), Expose('sql', 5433, target=5432)])]",
        role()
    );
    fs::write(&file, job).unwrap();
    let key = format!("local/{}/prod/idle", role());
    succeed(&world, &["update", "start", &key, file.to_str().unwrap()]);
    wait("the rules", || {
        ask("bin", "127.0.0.1", 5432);
        agent_log(&world).contains("connection of bin to port 5432")
    });
    assert_eq!(ask("bin", "127.0.0.1", 6379), Some(6379));
    serve("127.0.0.1:5432");
    wait("the later program", || {
        ask("bin", "127.0.0.1", 5432).is_some()
    });
}

#[test]
fn isolated_task_has_its_other_ports_closed() {
    let Some((mut world, other)) = closing_cluster("other-ports") else {
        return;
    };
    let named = "{{thermos.ports[admin]}} $PORT";
    let public = |port| format!("expose=Expose('a', {port}, public=True)");
    let output = deploy(
        &world,
        &[
            ("second", &format!("{named} 9229"), &public(8001)),
            ("worker", "9230", ""),
            (
                "announced",
                &format!("{named} 9231"),
                &format!("{}, announce=Announcer(primary_port='a')", public(8002)),
            ),
            (
                "shared",
                "$PORT 9232",
                &format!("{}, isolate=False", public(8003)),
            ),
        ],
    );
    let [admin, announced] = [8001, 8002].map(|it| ask("root", "127.0.0.1", it).unwrap());
    let closed = [admin, 9229, 9230, 9231];
    for port in closed {
        wait("the port to close", || accepts(&other, port) == [false; 2]);
        assert!(ask("bin", HOST_V4, port).is_some(), "{port}");
    }
    // The task that is not isolated has the same user.
    for port in [8001, announced, 9232] {
        assert_eq!(accepts(&other, port), [true; 2], "{port}");
    }
    for output in [output, text(&world.client(&["doctor"]))] {
        assert_eq!(
            output.matches("which its job does not expose").count(),
            1,
            "{output}"
        );
        assert!(output.contains("listens on 9232"), "{output}");
    }
    assert!(agent_log(&world).contains("Expose('NAME', 9229, target=9229, public=True)"));

    let fields = format!("{}, isolate=True", public(8003));
    let output = deploy(&world, &[("shared", "$PORT 9232", &fields)]);
    assert!(output.contains("this closes port 9232"), "{output}");

    // A restart of the agent leaves no gap, even after a flush.
    world.kill_agent();
    shell("nft flush ruleset");
    world.start_agent();
    wait("the agent", || {
        assert_eq!(closed.map(|it| accepts(&other, it)), [[false; 2]; 4]);
        world
            .client(&["exec", "worker", "--", "true"])
            .status
            .success()
    });

    deploy(
        &world,
        &[(
            "worker",
            "9230",
            "expose=Expose('debug', 9230, target=9230, public=True)",
        )],
    );
    assert_eq!(accepts(&other, 9230), [true; 2]);
}

/// Deploys a service that listens on the ports 9233 and, with MPTCP, 9235. It does so only after the agent was killed.
fn listen_without_agent(world: &mut World, role: &str) {
    let code = "import socket, time
socket.create_server(('127.0.0.1', 9234)).accept()
plain = socket.create_server(('::', 9233), family=socket.AF_INET6, dualstack_ipv6=True, backlog=1)
try: multipath = socket.socket(proto=262)
except OSError: multipath = socket.socket()
multipath.bind(('', 9235)); multipath.listen()
time.sleep(600)";
    let file = world.path("late.aurora");
    let job = format!(
        "jobs = [Service(role='{role}', name='late', command='exec python3 -c \"$CODE\"', env={{'CODE': {code:?}}}, \
        update_config=UpdateConfig(watch_secs=1))]"
    );
    fs::write(&file, job).unwrap();
    succeed(world, &["deploy", "--yes", file.to_str().unwrap()]);
    world.kill_agent();
    wait("the task", || TcpStream::connect("127.0.0.1:9234").is_ok());
    wait("the listeners", || {
        TcpStream::connect("127.0.0.1:9235").is_ok()
    });
}

#[test]
fn other_port_is_closed_before_the_agent_finds_it() {
    let Some((mut world, other)) = closing_cluster("early-client") else {
        return;
    };
    serve_as(&role(), "0.0.0.0:9240");
    listen_without_agent(&mut world, &role());
    serve("0.0.0.0:9241");
    let answers = |host: &str, port| {
        let address = SocketAddr::new(host.parse().unwrap(), port);
        other.run(|| TcpStream::connect_timeout(&address, Duration::from_millis(300)).is_ok())
    };
    // More attempts than the listener's queue holds.
    for (host, port) in [(HOST_V4, 9233), (HOST_V6, 9233), (HOST_V4, 9235)].repeat(4) {
        assert!(!answers(host, port), "{host}, {port}");
    }
    // Programs outside the task: an earlier one of its user, and a later one of another.
    assert_eq!([9240, 9241].map(|it| accepts(&other, it)[0]), [true; 2]);
    shell("saved=$(nft list ruleset); nft flush ruleset; echo \"$saved\" | nft -f -");

    world.start_agent();
    serve_as(&role(), "0.0.0.0:9242");
    assert_eq!(
        [9233, 9240, 9242].map(|it| accepts(&other, it)[0]),
        [false, true, true]
    );
}

#[test]
fn client_of_a_root_task_that_was_faster_than_the_agent_loses_its_connection() {
    let Some((mut world, other)) = closing_cluster("early-root-client") else {
        return;
    };
    listen_without_agent(&mut world, "root");
    let mut client = other.run(|| TcpStream::connect((HOST_V4, 9233)).unwrap());
    world.start_agent();
    client.set_nonblocking(true).unwrap();
    wait("the reset", || client.write_all(b"x").is_err());
}

#[test]
fn saved_table_of_a_removed_job_is_deleted_at_the_start() {
    let Some((mut world, _other)) = closing_cluster("saved-table") else {
        return;
    };
    deploy(&world, &[("worker", "9230", "")]);
    let saved = world.path("saved.nft");
    shell(&format!("nft list ruleset > '{}'", saved.display()));
    succeed(&world, &["stop", "worker"]);
    let has_table = || {
        let tables = Command::new("nft").args(["list", "tables"]).output();
        text(&tables.unwrap()).contains("aurora_")
    };
    wait("the deletion", || !has_table());
    world.kill_agent();
    shell(&format!("nft -f '{}'", saved.display()));
    assert!(has_table());
    world.start_agent();
    wait("the second deletion", || !has_table());
}
