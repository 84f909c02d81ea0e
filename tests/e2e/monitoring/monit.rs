//! Real monit with the configuration from the installation guide. A scheduler stays healthy under load, and one that
//! hangs or crashes is restarted. Also tests that the health check detects a stuck loop.

use aurora_harness::job::{call, create, kill as kill_job, tasks};
use aurora_harness::world::{AURORA, World, kill_all_below, now, text, wait};
use aurora_testkit::{repository, require_program, require_root, skip, temp_dir};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::Duration;

fn pid_in(world: &World) -> Option<i32> {
    fs::read_to_string(world.path("scheduler.pid"))
        .ok()?
        .trim()
        .parse()
        .ok()
}

/// Returns a script that starts the scheduler and writes a PID file.
fn start_script(world: &World) -> String {
    // The parent script exits immediately.
    let args: Vec<String> = world
        .scheduler_args()
        .into_iter()
        .filter(|arg| !arg.starts_with("-exit_with_parent"))
        .map(|arg| format!("'{arg}'"))
        .collect();
    format!(
        "#!/bin/sh\n'{AURORA}' {} </dev/null >/dev/null 2>>'{}' &\necho $! > '{}'\n",
        args.join(" "),
        world.path("scheduler.log").display(),
        world.path("scheduler.pid").display()
    )
}

fn script(world: &World, name: &str, text: &str) -> String {
    let file = world.path(name);
    fs::write(&file, text).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o700)).unwrap();
    file.display().to_string()
}

/// Returns the guide's configuration verbatim, except for the port and a one-second cycle.
///
/// monit suspends port checks for the start timeout. The default of 30 s would exhaust `wait`.
fn recipe(world: &World) -> String {
    let pid_file = world.path("scheduler.pid").display().to_string();
    let start = script(world, "start", &start_script(world));
    let kill = format!("#!/bin/sh\nkill -9 $(cat '{pid_file}')\n");
    let stop = script(world, "stop", &kill);
    let port = world.http_port;
    let directory = world.dir.display();
    format!(
        "set daemon 1\nset log {directory}/monit.log\nset pidfile {directory}/monit.pid\n\
         set statefile {directory}/monit.state\nset idfile {directory}/monit.id\n\
         check process aurora with pidfile {pid_file}\n\
         start program = \"{start}\" with timeout 10 seconds\nstop program = \"{stop}\"\n\
         {}\n",
        GUIDE.replace("8081", &port.to_string())
    )
}

/// The check from the installation guide, verbatim.
pub(crate) const GUIDE: &str = r#"if failed port 8081 send "GET /health HTTP/1.0\r\n" expect "OK\n" with timeout 2 seconds for 10 cycles then restart"#;

/// Sends a mix of requests from several threads for a few seconds.
fn load(world: &World) {
    let end = now() + Duration::from_secs(8);
    std::thread::scope(|scope| {
        for side in 0..6 {
            let world = world.view();
            scope.spawn(move || {
                let mut round = 0;
                while now() < end {
                    let name = format!("load{side}x{round}");
                    // Without an agent, these tasks stay pending and placement is retried continuously.
                    call(&world, &create(&name, 200, true, "true"), None);
                    tasks(&world);
                    for path in ["/vars", "/scheduler", "/pendingtasks", "/state"] {
                        world.get(path);
                    }
                    if round % 3 == 2 {
                        call(&world, &kill_job(&name), None);
                    }
                    round += 1;
                }
            });
        }
    });
}

#[test]
fn monit_restarts_only_hung_scheduler() {
    let Some(monit) = require_program("monit") else {
        return;
    };
    let world = World::new("realmonit");
    let rc = script(&world, "monitrc", &recipe(&world));
    let started = Command::new(world.path("start")).status().unwrap();
    assert!(started.success());
    wait("the scheduler to lead", || {
        world.get("/leaderhealth").is_some_and(|(s, _)| s == 200)
    });
    let first = pid_in(&world).unwrap();
    let mut child = Command::new(monit)
        .args(["-I", "-v", "-c", &rc])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let log = || fs::read_to_string(world.path("monit.log")).unwrap_or_default();
    wait("monit to run three checks", || {
        log().matches("successfully received: 'HTTP/1.").count() >= 3
    });
    let healthy = log();
    assert!(!healthy.contains("failed protocol test"), "{healthy}");
    assert_eq!(pid_in(&world), Some(first), "the scheduler was restarted");

    load(&world);
    let looks = |log: &str| log.matches("successfully received: 'HTTP/1.").count();
    let before = looks(&log());
    wait("the next monit check", || looks(&log()) > before);
    assert_eq!(
        pid_in(&world),
        Some(first),
        "the health check failed under load: {}",
        log()
    );

    let mut last = first;
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        nix::sys::signal::kill(Pid::from_raw(last), signal).unwrap();
        wait("monit to restart the scheduler", || {
            pid_in(&world).is_some_and(|pid| pid != last)
        });
        wait("the scheduler to lead again", || {
            world.get("/leaderhealth").is_some_and(|(s, _)| s == 200)
        });
        last = pid_in(&world).unwrap();
    }
    assert!(log().contains("failed protocol test"));
    child.kill().unwrap();
    child.wait().unwrap();
    kill_all_below(&world.dir);
}

/// Suspends one thread of a process until stdin is closed. It must be idle, or it could hold a lock of other threads.
const HOLD: &str = r"
import ctypes, os, sys, time
pid, name = sys.argv[1:]
for thread in os.listdir('/proc/%s/task' % pid):
    with open('/proc/%s/task/%s/comm' % (pid, thread)) as comm:
        if comm.read().strip() == name:
            break
else:
    sys.exit('no thread ' + name)
libc = ctypes.CDLL(None, use_errno=True)
SEIZE, INTERRUPT, DETACH, ALL_THREADS = 0x4206, 0x4207, 17, 0x40000000
FUTEX, WAITS = {'x86_64': '202', 'aarch64': '98'}[os.uname().machine], (0, 9)
while True:
    for request in SEIZE, INTERRUPT:
        if libc.ptrace(request, int(thread), None, None) != 0:
            sys.exit(os.strerror(ctypes.get_errno()))
    os.waitpid(int(thread), ALL_THREADS)
    with open('/proc/%s/task/%s/syscall' % (pid, thread)) as file:
        call = file.read().split()
    if call[0] == FUTEX and int(call[2], 16) & 0x7f in WAITS:
        break
    libc.ptrace(DETACH, int(thread), None, None)
    time.sleep(0.01)
print('held', flush=True)
sys.stdin.read()
";

#[test]
fn health_check_fails_while_loop_is_stuck() {
    let mut world = World::new("stuck");
    world.start_all();
    let is = |path: &str, status: u16| world.get(path).is_some_and(|(s, _)| s == status);
    assert!(is("/health", 200) && is("/livez", 200));
    let pid = world.scheduler_pid().to_string();
    let mut holder = Command::new("python3")
        .args(["-c", HOLD, &pid, "scheduler"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = String::new();
    let mut out = BufReader::new(holder.stdout.take().unwrap());
    out.read_line(&mut output).unwrap();
    if output != "held\n" {
        skip("ptrace is not permitted");
        holder.wait().unwrap();
        return;
    }
    wait("the health check to fail", || is("/health", 503));
    assert_eq!(world.get("/health").unwrap().1, "SICK\n");
    assert!(is("/livez", 503));
    assert!(is("/vars", 200), "the port must still respond");
    let (status, verbose) = world.get("/readyz?verbose").unwrap();
    assert_eq!(status, 503);
    assert!(verbose.contains("[-]loop not ready"), "{verbose}");
    drop(holder.stdin.take());
    holder.wait().unwrap();
    wait("the health check to recover", || is("/health", 200));
    assert!(is("/readyz", 200));
}

#[test]
fn setup_delivers_alerts_and_keeps_existing_configuration() {
    if !require_root()
        || require_program("monit").is_none()
        || require_program("aiosmtpd").is_none()
    {
        return;
    }
    let output = Command::new("unshare")
        .args(["--net", "--mount-proc", "--pid", "--kill-child", "sh"])
        .arg("tests/e2e/monitoring/setup_monit.sh")
        .current_dir(repository())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn init_script_stops_a_hung_daemon_and_reports_no_false_status() {
    if !require_root() {
        return;
    }
    let directory = temp_dir("init-functions");
    let output = Command::new("unshare")
        .args(["--mount-proc", "--pid", "--kill-child", "sh"])
        .arg("tests/e2e/monitoring/init_functions.sh")
        .arg(directory.path())
        .current_dir(repository())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
}
