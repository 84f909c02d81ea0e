//! Misbehaving processes. Whatever they do, the task terminates on time and leaves no processes.

use crate::fixture::{Directory, Task, until};
use aurora_executor::checkpoint::{ProcessEvent, TaskStateRecord};
use nix::sys::signal::{SigSet, Signal};
use std::fs;
use std::path::Path;

fn data(cmdline: &str, more: &str) -> String {
    let cmdline = serde_json::Value::from(cmdline);
    format!(r#"{{"task": {{"processes": [{{"name": "main", "cmdline": {cmdline}{more}}}]}}}}"#)
}

/// Runs `script`, which touches `ready` once it is set up, then kills the task with a short grace period.
fn run_and_kill(name: &str, script: &str) -> (Directory, Task) {
    let directory = Directory::new(name);
    let mut task = Task::run(&directory.0, &data(script, ""), |it| it.kill_wait_ms = 200);
    task.wait_for(TaskStateRecord::Running);
    wait_for_file(&task.sandbox().join("ready"));
    task.kill();
    task.wait_for(TaskStateRecord::Killed);
    (directory, task)
}

fn wait_for_file(path: &Path) {
    until("the file exists", || path.exists().then_some(()));
}

/// Returns the processes whose command line contains `mark`, to find those that cleared their environment.
fn with_mark(mark: &str) -> Vec<i32> {
    let all = aurora_executor::os::proc::all().unwrap();
    let is_marked = |pid: i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line).contains(mark)
    };
    let all = all.into_iter().filter(|it| !it.is_zombie);
    all.map(|it| it.pid).filter(|pid| is_marked(*pid)).collect()
}

#[test]
fn process_in_new_process_group_is_killed() {
    let script =
        "set -m; (trap '' TERM; sleep 1000) & (trap '' TERM; sleep 1000) & touch ready; wait";
    let (_directory, task) = run_and_kill("bad-group", script);
    task.assert_nothing_is_left();
}

#[test]
fn daemon_without_environment_is_killed() {
    let mark = format!("97{}.25", std::process::id());
    let script = format!(
        "(setsid env -i sh -c 'trap \"\" TERM; sleep {mark}; sleep {mark}' </dev/null &); \
         touch ready; sleep 1000"
    );
    let (_directory, _task) = run_and_kill("bad-daemon", &script);
    assert_eq!(with_mark(&mark), Vec::<i32>::new());
}

#[test]
fn rapidly_forking_process_is_killed() {
    let script = "trap '' TERM; touch ready; while :; do setsid sleep 1000 & sleep 0.002; done";
    let (_directory, task) = run_and_kill("bad-fork", script);
    task.assert_nothing_is_left();
}

#[test]
fn self_stopped_process_is_killed() {
    let (_directory, task) = run_and_kill("bad-stop", "touch ready; kill -STOP $$; sleep 1000");
    task.assert_nothing_is_left();
}

#[test]
fn endless_writer_is_killed_and_stops_writing() {
    let script = "(until [ $(stat -c %s .logs/main/0/stdout) -gt 5000000 ]; do sleep 0.01; done; \
                  touch ready) & exec cat /dev/zero";
    let (_directory, task) = run_and_kill("bad-writer", script);
    task.assert_nothing_is_left();
    let log = task.sandbox().join(".logs/main/0/stdout");
    let size = fs::metadata(&log).unwrap().len();
    assert!(size > 5_000_000);
}

#[test]
fn very_long_line_is_logged_exactly() {
    let directory = Directory::new("bad-line");
    let script = "head -c 3000000 /dev/zero | tr '\\0' x; head -c 1000 /dev/urandom >&2";
    let mut task = Task::run(&directory.0, &data(script, ""), |_| {});
    task.wait_for(TaskStateRecord::Finished);
    let log = fs::read(task.sandbox().join(".logs/main/0/stdout")).unwrap();
    assert!(log.len() == 3_000_000 && log.iter().all(|byte| *byte == b'x'));
    let log = fs::metadata(task.sandbox().join(".logs/main/0/stderr")).unwrap();
    assert_eq!(log.len(), 1_000);
}

#[test]
fn crash_loop_stops_after_a_hundred_runs() {
    let directory = Directory::new("bad-loop");
    let more = r#", "max_failures": 0, "min_duration": 0"#;
    let mut task = Task::run(&directory.0, &data("exit 1", more), |_| {});
    task.wait_for(TaskStateRecord::Failed);
    let failed = |it: &&ProcessEvent| matches!(it, ProcessEvent::Failed { return_code: 1 });
    let processes = task.processes();
    let count = processes.iter().map(|it| &it.event).filter(failed).count();
    assert_eq!(count, 100);
}

#[test]
fn daemon_with_many_runs_has_bounded_records_and_logs() {
    let directory = Directory::new("bad-daemon");
    let more = r#", "daemon": true, "max_failures": 0, "min_duration": 0"#;
    let script =
        "echo >>runs; case $(wc -l <runs) in 151) exit 1;; 251) touch last; exec sleep 1000;; esac";
    let mut task = Task::run(&directory.0, &data(script, more), |_| {});
    until("the last run starts", || {
        task.sandbox().join("last").exists().then_some(())
    });
    task.kill();
    task.wait_for(TaskStateRecord::Killed);
    let runs = task.processes().into_iter().map(|it| it.run);
    let late: Vec<u32> = runs.filter(|run| *run >= 100).collect();
    assert_eq!(late, [150, 151, 151, 250]);
    let file = fs::File::open(task.directory.join("recent-runs")).unwrap();
    let recent = aurora_executor::checkpoint::Tail::default().poll(&file);
    assert_eq!(recent.unwrap().len(), 200);
    let logs = task.sandbox().join(".logs/main");
    assert!(!logs.join("149").exists() && logs.join("151").exists());
}

#[test]
fn daemon_with_many_runs_and_lingering_children_spares_the_server() {
    let directory = Directory::new("bad-lingering");
    // Only a child in its own session outlives its run.
    let detach = |script| format!(r#"setsid sh -c "echo >up; {script}" & read line <up"#);
    let server = detach("trap '' PIPE; read line <go; echo late; touch done; exec sleep 1000");
    let server = format!("mkfifo up go; {server}");
    let helper = format!(
        "{}; echo >>runs; [ $(wc -l <runs) -lt 260 ] || {{ echo >go; wait; }}",
        detach("exec sleep 1000")
    );
    let job = serde_json::json!({"task": {
        "processes": [
            {"name": "server", "cmdline": server},
            {"name": "helper", "cmdline": helper, "daemon": true, "min_duration": 0},
        ],
        "constraints": [{"order": ["server", "helper"]}],
    }});
    let mut task = Task::run(&directory.0, &job.to_string(), |_| {});
    let sandbox = task.sandbox();
    until("the server writes", || {
        sandbox.join("done").exists().then_some(())
    });
    task.kill();
    task.wait_for(TaskStateRecord::Killed);
    assert_eq!(task.log("server", 0, "stdout"), "late\n");
    assert_eq!(task.journal().matches("held by children").count(), 1);
}

#[test]
fn closed_streams_and_many_open_files_are_harmless() {
    let directory = Directory::new("bad-files");
    let script = "exec 0<&- 1>&- 2>&-; for n in $(seq 10 200); do eval \"exec $n</dev/null\"; done; \
                  (setsid sleep 1000 &); touch done";
    let mut task = Task::run(&directory.0, &data(script, ""), |_| {});
    task.wait_for(TaskStateRecord::Finished);
    assert!(task.sandbox().join("done").exists());
    task.assert_nothing_is_left();
}

#[test]
fn process_with_replaced_executable_is_killed() {
    let script = "cp \"$(command -v sleep)\" prog; ./prog 1000 & ./prog 1000 & \
                  cp \"$(command -v true)\" other; mv other prog; ./prog; rm prog; touch ready; wait";
    let (_directory, task) = run_and_kill("bad-replace", script);
    task.assert_nothing_is_left();
}

#[test]
fn junk_at_log_paths_only_loses_output() {
    let directory = Directory::new("bad-logs");
    let data = r#"{"task": {"processes": [
        {"name": "first", "cmdline": "mkdir .logs/second; touch .logs/second/0"},
        {"name": "second", "cmdline": "true", "min_duration": 0}],
        "constraints": [{"order": ["first", "second"]}]}}"#;
    let mut task = Task::run(&directory.0, data, |_| {});
    task.wait_for(TaskStateRecord::Finished);
    assert!(
        task.journal().contains("cannot write"),
        "{}",
        task.journal()
    );
    task.assert_nothing_is_left();
}

#[test]
fn fifo_or_symlink_at_log_path_only_loses_output() {
    let directory = Directory::new("bad-pipe");
    // Opening a FIFO without a reader would block, and one with a reader is not a log file either.
    let script = "mkdir -p .logs/silent/0 .logs/read/0 .logs/link/0 && \
                  mkfifo .logs/silent/0/stdout .logs/read/0/stdout && \
                  ln -s ../../../elsewhere .logs/link/0/stdout && \
                  (setsid sleep 1000 < .logs/read/0/stdout &) && echo > .logs/read/0/stdout";
    let script = serde_json::Value::from(script);
    let data = format!(
        r#"{{"task": {{"max_failures": 0, "processes": [{{"name": "first", "cmdline": {script}}},
            {{"name": "silent", "cmdline": "touch silent-ran"}},
            {{"name": "read", "cmdline": "touch read-ran"}},
            {{"name": "link", "cmdline": "touch link-ran"}}],
            "constraints": [{{"order": ["first", "silent"]}}, {{"order": ["first", "read"]}},
                {{"order": ["first", "link"]}}]}}}}"#
    );
    let mut task = Task::run(&directory.0, &data, |_| {});
    task.wait_for(TaskStateRecord::Finished);
    for name in ["silent", "read", "link"] {
        assert!(
            task.journal()
                .contains(&format!("{name}/0/stdout; dropping output"))
        );
        assert!(task.sandbox().join(format!("{name}-ran")).exists());
    }
    assert!(!task.sandbox().join("elsewhere").exists());
    task.assert_nothing_is_left();
}

#[test]
fn child_starts_with_default_signals() {
    let directory = Directory::new("bad-signals");
    let script = "grep -E '^Sig(Blk|Ign)' /proc/self/status";
    let mut task = Task::prepare(&directory.0, &data(script, ""), |_| {});
    // Regardless of what the executor's parent blocks or ignores, including SIGCHLD.
    let blocked = SigSet::from_iter([Signal::SIGTERM, Signal::SIGUSR1]);
    blocked.thread_block().unwrap();
    let starter = ["bash", "-c", "trap '' HUP CHLD; exec \"$0\" \"$@\""];
    let output = task.start_by(&starter, "TEST", "1");
    blocked.thread_unblock().unwrap();
    assert!(output.status.success(), "{}", task.journal());
    task.wait_for(TaskStateRecord::Finished);
    let log = task.log("main", 0, "stdout");
    // Only the first 31; libc reserves some real-time signals.
    let mask = |text: &str| u64::from_str_radix(text, 16).unwrap() & 0x7fff_ffff;
    let masks: Vec<u64> = log
        .split_whitespace()
        .skip(1)
        .step_by(2)
        .map(mask)
        .collect();
    assert_eq!(masks, [0, 0], "{log}");
}
