//! Readiness probes, the stop sequence and stop signals of a real executor.

use crate::fixture::{Directory, Task, until};
use aurora_executor::checkpoint::TaskStateRecord;
use aurora_executor::paths;
use aurora_executor::readiness::{ReadinessRecord, last_probe};
use aurora_model::ExposedPort;
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

const SLEEP: &str = "exec sleep 1000";

fn job(cmdline: &str, stop_signal: Option<&str>) -> Value {
    let process = json!({"name": "main", "cmdline": cmdline, "stop_signal": stop_signal});
    json!({"task": {"processes": [process]}, "lifecycle": {}})
}

fn exposed(check: Option<&str>) -> ExposedPort {
    ExposedPort {
        name: "http".to_owned(),
        port: 8000,
        is_public: false,
        check: check.map(str::to_owned),
        uses_proxy_protocol: false,
        users: Vec::new(),
        drain_secs: 120,
        target: None,
        is_http: false,
    }
}

/// Starts a task whose port is served by the test.
fn run_exposed(directory: &Directory, job: &Value, exposed: ExposedPort) -> (Task, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let task = Task::run(&directory.0, &job.to_string(), |order| {
        order.ports = vec![("http".to_owned(), listener.local_addr().unwrap().port())];
        order.runtime.expose = vec![exposed];
    });
    (task, listener)
}

/// Responds to one probe and returns the lines of its request.
fn respond(listener: &TcpListener, status: u16) -> Vec<String> {
    let (mut stream, _) = listener.accept().unwrap();
    let lines = BufReader::new(&stream).lines().map(Result::unwrap);
    let lines = lines.take_while(|line| !line.is_empty()).collect();
    write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n").unwrap();
    lines
}

fn is_unready(task: &Task) -> bool {
    let bytes = fs::read(task.directory.join(paths::READINESS)).unwrap();
    ReadinessRecord::decode(&bytes).is_some_and(|record| record.is_unready)
}

#[test]
fn check_decides_readiness_without_growing_the_checkpoint() {
    let directory = Directory::new("ready-check");
    let port = ExposedPort {
        uses_proxy_protocol: true,
        ..exposed(Some("/up"))
    };
    let (mut task, listener) = run_exposed(&directory, &job(SLEEP, None), port);
    let request = respond(&listener, 503);
    assert!(request[0].starts_with("PROXY TCP4 127.0.0.1 127.0.0.1 "));
    assert_eq!(request[1], "GET /up HTTP/1.1");
    respond(&listener, 302);
    respond(&listener, 404);
    assert_eq!(task.states().len(), 1);
    respond(&listener, 204);
    task.wait_for(TaskStateRecord::Running);
    let records = task.records();
    respond(&listener, 500);
    respond(&listener, 500);
    until("the task is not ready", || is_unready(&task).then_some(()));
    respond(&listener, 200);
    until("the task is ready", || (!is_unready(&task)).then_some(()));
    assert_eq!(task.records(), records);
}

#[test]
fn replacement_is_announced_only_once_it_is_ready() {
    for is_secondary in [false, true] {
        let directory = Directory::new("ready-announce");
        let [service, zookeeper] = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        zookeeper.set_nonblocking(true).unwrap();
        let mut job = job(SLEEP, None);
        job["announce"] = json!({"primary_port": "http"});
        let mut task = Task::run(&directory.0, &job.to_string(), |order| {
            order.ports = vec![("http".to_owned(), service.local_addr().unwrap().port())];
            order.runtime.expose = vec![exposed(Some("/up"))];
            order.flags = format!("--announcer-ensemble={}", zookeeper.local_addr().unwrap());
            order.is_secondary = is_secondary;
        });
        respond(&service, 503);
        respond(&service, 503);
        assert_eq!(zookeeper.accept().is_err(), is_secondary);
        respond(&service, 200);
        task.wait_for(TaskStateRecord::Running);
        until("the executor connects", || zookeeper.accept().ok());
    }
}

#[test]
fn closed_port_fails_the_task_with_the_probe_error() {
    let directory = Directory::new("never-ready");
    let mut job = job(SLEEP, None);
    job["health_check_config"] = json!({"ready_timeout_secs": 1});
    // Connected and so reserved, but not listening.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let mut task = Task::run(&directory.0, &job.to_string(), |order| {
        order.ports = vec![("http".to_owned(), client.local_addr().unwrap().port())];
        order.runtime.expose = vec![exposed(None)];
    });
    let message = task.wait_for(TaskStateRecord::Failed).message.unwrap();
    assert!(message.contains("Connection refused"), "{message}");
    assert_eq!(task.states().len(), 2);
}

#[test]
fn wrong_port_and_address_are_named_without_failing_the_task() {
    const SERVER: &str = "exec python3 -c \"
import os, socket, time
port, sockets = int(os.environ['PORT']), []
for step, address in enumerate([('127.0.0.1', 0), ('127.0.0.2', port), ('127.0.0.1', port)]):
    sockets.append(socket.create_server(address))
    while not os.path.exists(os.environ['STEPS'] + '/step%d' % step):
        time.sleep(0.05)
\"";
    let directory = Directory::new("wrong-port");
    // Keeps the number from being assigned to a socket on all addresses.
    let reserved = TcpListener::bind("127.0.0.3:0").unwrap();
    let port = reserved.local_addr().unwrap().port();
    let mut task = Task::run(&directory.0, &job(SERVER, None).to_string(), |order| {
        order.ports = vec![("http".to_owned(), port)];
        order.runtime.expose = vec![exposed(None)];
        order.runtime.env.extend([
            ("PORT".to_owned(), port.to_string()),
            ("STEPS".to_owned(), directory.0.display().to_string()),
        ]);
    });
    for (step, expected) in [
        ("step0", format!("but not on $PORT ({port})")),
        ("step1", format!("listens on 127.0.0.2:{port}")),
    ] {
        until(&expected, || {
            let bytes = fs::read(task.directory.join(paths::READINESS)).ok()?;
            last_probe(&bytes).filter(|it| it.contains(&expected))
        });
        fs::write(directory.0.join(step), "").unwrap();
    }
    task.wait_for(TaskStateRecord::Running);
}

#[test]
fn signal_waits_for_open_connections() {
    let directory = Directory::new("drain");
    // The probe stays in the listener's backlog, which counts as an open connection.
    let (mut task, listener) = run_exposed(&directory, &job(SLEEP, None), exposed(None));
    task.wait_for(TaskStateRecord::Running);
    task.kill();
    until("the task is marked not ready", || {
        is_unready(&task).then_some(())
    });
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(task.processes().len(), 1);
    drop(listener);
    task.wait_for(TaskStateRecord::Killed);
}

/// Like PostgreSQL, it must get the signal, and its worker must not. It uses `sigwait`, because Python can miss a
/// signal that arrives just before it sleeps.
const SERVER: &str = r#"
import os, signal, time
assert signal.SIG_IGN not in map(signal.getsignal, (signal.SIGINT, signal.SIGQUIT))
stop = {signal.SIGINT, signal.SIGQUIT, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, stop)
worker = os.fork()
if worker:
    open('started', 'w').close()
number = signal.sigwait(stop)
print('main' if worker else 'worker', number.name, flush=True)
if worker:
    time.sleep(0.3)
    os.kill(worker, signal.SIGKILL)
    os.wait()
"#;

#[test]
fn stop_signal_passes_shells_but_spares_workers() {
    let ignoring = ["sh", "-c", "trap '' INT QUIT; exec \"$@\"", "-"];
    for (signal, cmdline) in [
        ("INT", "sh db.sh"),
        ("INT", "sh -c 'sh db.sh; true'; true"),
        ("QUIT", "sleep 1000 & sh db.sh | cat; true"),
    ] {
        let directory = Directory::new("stop-signal");
        let data = job(cmdline, Some(signal)).to_string();
        let mut task = Task::prepare(&directory.0, &data, |_| {});
        fs::write(task.sandbox().join("server.py"), SERVER).unwrap();
        fs::write(task.sandbox().join("db.sh"), "exec python3 server.py").unwrap();
        assert!(task.start_by(&ignoring, "TEST", "1").status.success());
        let started = task.sandbox().join("started");
        until("the task has started", || started.exists().then_some(()));
        task.kill();
        task.wait_for(TaskStateRecord::Killed);
        let output = task.log("main", 0, "stdout");
        assert_eq!(output, format!("main SIG{signal}\n"), "{cmdline}");
        assert!(!task.journal().contains("killing processes"), "{cmdline}");
    }
}

#[test]
fn timeout_stops_the_task_with_its_stop_signal() {
    let directory = Directory::new("timeout");
    let data = job(SLEEP, Some("USR1")).to_string();
    let mut task = Task::run(&directory.0, &data, |order| order.runtime.timeout_secs = 1);
    let message = task.wait_for(TaskStateRecord::Failed).message.unwrap();
    assert_eq!(message, "Task timed out after 1s (timeout_secs).");
    let signal = nix::sys::signal::Signal::SIGUSR1 as i32;
    let killed = aurora_executor::checkpoint::ProcessEvent::Killed { signal };
    assert_eq!(task.processes()[1].event, killed);
}
