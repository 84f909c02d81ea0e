//! The daemons as processes: logging, signals, and exposure to other users.

use crate::ensemble::chaos::is_sleeping;
use aurora_harness::job::{create, id_of, status_of, tasks};
use aurora_harness::world::{AURORA, WAIT_TIMEOUT, World, free_port, now, processes_below, wait};
use aurora_thrift::api::ScheduleStatus;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const ROLES: &[u8] = br#"[1,"getRoleSummary",1,1,{}]"#;
const JSON: [(&str, &str); 1] = [("Content-Type", "application/vnd.apache.thrift.json")];

fn signal(child: &Child, signal: Signal) {
    let pid = Pid::from_raw(i32::try_from(child.id()).unwrap());
    kill(pid, signal).unwrap();
}

fn end(mut child: Child, what: &str) {
    signal(&child, Signal::SIGTERM);
    let start = now();
    wait(what, || child.try_wait().unwrap().is_some());
    let took = now() - start;
    assert!(took < Duration::from_secs(15), "{what} took {took:?}");
    assert_eq!(child.wait().unwrap().code(), Some(0), "{what}");
}

/// Starts a scheduler that logs at trace level to the given stderr.
fn with_stderr(world: &World, stderr: Stdio) -> Child {
    Command::new(AURORA)
        .args(world.scheduler_args())
        .arg("-log_level=TRACE")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(stderr)
        .spawn()
        .unwrap()
}

fn closed_stderr(world: &World) -> Child {
    Command::new("sh")
        .args(["-c", "exec \"$@\" 2>&-", "sh", AURORA])
        .args(world.scheduler_args())
        .arg("-log_level=TRACE")
        .spawn()
        .unwrap()
}

#[test]
fn blocked_stderr_does_not_stall_scheduler() {
    let mut world = World::new("stderr");
    for kind in ["closed", "full", "nobody reads", "reader gone"] {
        let mut child = match kind {
            "closed" => closed_stderr(&world),
            "full" => {
                let full = fs::File::options().write(true).open("/dev/full").unwrap();
                with_stderr(&world, full.into())
            }
            _ => with_stderr(&world, Stdio::piped()),
        };
        if kind == "reader gone" {
            drop(child.stderr.take());
        }
        world.wait_for_leader();
        // Several hundred kilobytes of log lines, more than the pipe and the queue can hold.
        for call in 0..1500 {
            let (status, _) = world.post("/api", &JSON, ROLES).unwrap();
            assert_eq!(status, 200, "call {call} with stderr {kind}");
        }
        assert_eq!(world.get("/health").unwrap().0, 200, "stderr {kind}");
        end(child, &format!("a scheduler with stderr {kind} to end"));
    }
}

#[test]
fn log_levels_change_at_runtime() {
    let mut world = World::new("levels");
    world.start_scheduler();
    world.wait_for_leader();
    let lines = |world: &World| world.scheduler_log().matches("getRoleSummary").count();
    world.post("/api", &JSON, ROLES).unwrap();
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    let set = |level: &str| {
        let body = format!("logger=aurora_api&level={level}");
        world.post("/logconfig", &form, body.as_bytes()).unwrap().0
    };
    assert_eq!(lines(&world), 0, "calls are logged at INFO");
    assert_eq!(set("DEBUG"), 303);
    world.post("/api", &JSON, ROLES).unwrap();
    wait("the call to be logged", || lines(&world) == 1);
    assert_eq!(set("INHERIT"), 303);
    world.post("/api", &JSON, ROLES).unwrap();
    assert_eq!(set("DEBUG"), 303);
    world.post("/api", &JSON, ROLES).unwrap();
    wait("the next log line", || lines(&world) >= 2);
    assert_eq!(lines(&world), 2, "a call was logged at INFO");
}

fn running(world: &World) -> Vec<String> {
    let all = tasks(world).unwrap_or_default();
    let running = all
        .iter()
        .filter(|t| status_of(t) == ScheduleStatus::Running);
    running.map(id_of).collect()
}

#[test]
fn sighup_is_ignored_and_sigterm_keeps_tasks_running() {
    let mut world = World::new("signals");
    world.start_all();
    let pids = world.path("pids");
    let line = format!("echo $$ >> {}; exec sleep 86400", pids.display());
    let request = create("stays", 2, true, &line);
    crate::ensemble::chaos::call_with_retries(&world, &request, "stays");
    wait("the tasks", || running(&world).len() == 2);
    wait("the processes", || {
        let started = fs::read_to_string(&pids).unwrap_or_default();
        let pids = started.lines().map(|it| it.parse().unwrap());
        pids.filter(|it| is_sleeping(*it)).count() == 2
    });
    let (scheduler, agent) = world.take();
    for child in [&scheduler, &agent] {
        signal(child, Signal::SIGHUP);
    }
    let body = world.post("/api", &JSON, ROLES).unwrap();
    assert_eq!(body.0, 200, "SIGHUP terminated the scheduler");
    end(agent, "the agent to end");
    end(scheduler, "the scheduler to exit");
    let before = fs::read_to_string(&pids).unwrap();
    for pid in before.lines() {
        assert!(is_sleeping(pid.parse().unwrap()), "{pid} is gone");
    }
    world.start_all();
    wait("the same tasks", || running(&world).len() == 2);
    assert_eq!(
        fs::read_to_string(&pids).unwrap(),
        before,
        "a task was restarted"
    );
}

#[test]
fn key_is_never_exposed() {
    let mut world = World::new("secrets");
    world.start_all();
    crate::ensemble::chaos::call_with_retries(
        &world,
        &create("one", 1, true, "exec sleep 86400"),
        "one",
    );
    wait("the task", || running(&world).len() == 1);
    let key = fs::read_to_string(world.path("agent.key")).unwrap();
    // The longest word of the file is the key itself.
    let key = key.split_whitespace().max_by_key(|w| w.len()).unwrap();
    assert!(key.len() >= 32, "{key}");
    let mut seen = Vec::new();
    for page in ["/vars", "/vars.json", "/scheduler", "/agents", "/logconfig"] {
        seen.push((page.to_owned(), world.get(page).unwrap().1));
    }
    for file in ["scheduler.log", "agent.log"] {
        let text = fs::read_to_string(world.path(file)).unwrap();
        seen.push((file.to_owned(), text));
    }
    for pid in processes_below(&world.dir) {
        for file in ["cmdline", "environ"] {
            let bytes = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
            let text = String::from_utf8_lossy(&bytes).into_owned();
            seen.push((format!("{file} of {pid}"), text));
        }
    }
    for (place, text) in seen {
        assert!(!text.contains(key), "{place} exposes the key");
    }
}

#[test]
fn startup_completes_while_ensemble_peers_are_missing() {
    let world = World::new("forming");
    let path = world.path("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let other = free_port();
    let peers = format!(
        "-native_log_peers=127.0.0.1:{},127.0.0.1:{other}",
        world.peer_port
    );
    let child = Command::new(AURORA)
        .args(world.scheduler_args())
        .args([&peers, "-native_log_quorum_size=2"])
        .env("NOTIFY_SOCKET", &path)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut buffer = [0; 4096];
    let start = now();
    let output = loop {
        assert!(now() - start < WAIT_TIMEOUT, "startup did not complete");
        let length = manager.recv(&mut buffer).unwrap();
        let output = String::from_utf8_lossy(&buffer[..length]).into_owned();
        if output.starts_with("READY=1") {
            break output;
        }
    };
    let missing = format!("127.0.0.1:{other} is not responding");
    assert!(output.contains(&missing), "{output}");
    end(child, "a scheduler that waits for others to end");
}

#[test]
fn low_open_file_limit_is_raised_and_logged() {
    let mut world = World::new("files");
    let lowered = "ulimit -Sn 128 && ulimit -Hn 512 && exec \"$@\"";
    let mut args = ["-c", lowered, "sh", AURORA].map(str::to_owned).to_vec();
    args.extend(world.scheduler_args());
    world.start_scheduler_by(Path::new("sh"), &args);
    world.wait_for_leader();
    let limits = fs::read_to_string(format!("/proc/{}/limits", world.scheduler_pid())).unwrap();
    let files = limits
        .lines()
        .find_map(|it| it.strip_prefix("Max open files"));
    let soft = files.and_then(|it| it.split_whitespace().next());
    assert_eq!(soft, Some("512"), "{limits}");
    let expected = "may open only 512 files, which is enough for 96 agents";
    wait("the limit to be logged", || {
        world.scheduler_log().contains(expected)
    });
}
