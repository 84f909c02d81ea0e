//! The initial state of a process: user and groups, signals and cgroup. Also checks that nothing starts before the
//! header is written.

use crate::fixture::{Directory, Task, own_identity, processes_of, until};
use aurora_executor::checkpoint::{ProcessEvent, TaskStateRecord};
use aurora_protocol::order::Identity;
use aurora_testkit::{require_root, skip};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

/// IDs that need not belong to any account.
const USER: u32 = 41_001;
const GROUP: u32 = 41_002;
const GROUPS: [u32; 2] = [41_003, 41_004];

fn one(cmdline: &str, more: &str) -> String {
    let cmdline = serde_json::Value::from(cmdline);
    format!(r#"{{"task": {{"processes": [{{"name": "main", "cmdline": {cmdline}{more}}}]}}}}"#)
}

/// Prepares a task that runs as [`USER`], or returns `None` if the test cannot switch users.
fn of_another_user(root: &Path, data: &str) -> Option<Task> {
    if !require_root() {
        return None;
    }
    fs::set_permissions(root, fs::Permissions::from_mode(0o755)).unwrap();
    let task = Task::prepare(root, data, |order| {
        order.identity = Identity {
            uid: USER,
            gid: GROUP,
            groups: GROUPS.to_vec(),
            is_switched: true,
            ..own_identity()
        };
    });
    fs::set_permissions(&task.directory, fs::Permissions::from_mode(0o755)).unwrap();
    chown(task.sandbox(), Some(USER), Some(GROUP)).unwrap();
    Some(task)
}

/// Whether `program` is installed and works as the test requires.
fn has(program: &[&str]) -> bool {
    let mut command = Command::new(program[0]);
    let done = command.args(&program[1..]).arg("true").output();
    done.is_ok_and(|it| it.status.success())
}

#[test]
fn process_has_only_its_roles_user_and_groups() {
    let root = Directory::new("birth-user");
    let script =
        "grep -E '^(Uid|Gid|Groups):' /proc/self/status; stat -c '%u %g' .logs/main/0/stdout";
    let Some(mut task) = of_another_user(&root.0, &one(script, "")) else {
        return;
    };
    // The executor itself has supplementary groups that the task must not inherit.
    let starter = ["setpriv", "--groups", "41005,41006"];
    let started = if has(&starter) {
        task.start_by(&starter, "TEST", "1")
    } else {
        skip("cannot set supplementary groups with setpriv");
        task.start()
    };
    assert!(started.status.success(), "{}", task.journal());
    task.wait_for(TaskStateRecord::Finished);
    let log = task.log("main", 0, "stdout");
    let words: Vec<&str> = log.split_whitespace().collect();
    let (user, group) = ("41001", "41002");
    let expected = [
        &["Uid:", user, user, user, user][..],
        &["Gid:", group, group, group, group],
        &["Groups:", "41003", "41004"],
        &[user, group],
    ];
    assert_eq!(words, expected.concat(), "{log}");
}

#[test]
fn rotated_logs_are_written_as_the_tasks_user() {
    let root = Directory::new("birth-logs");
    let rotate = r#"{"mode": "rotate", "rotate": {"log_size": 4096, "backups": 2}}"#;
    let closed = root.0.join("closed");
    fs::create_dir(&closed).unwrap();
    fs::set_permissions(&closed, fs::Permissions::from_mode(0o700)).unwrap();
    let data = format!(
        r#"{{"task": {{"processes": [
            {{"name": "first", "cmdline": "mkdir -p .logs; seq 3000; ln -s {} .logs/second",
                "logger": {rotate}}},
            {{"name": "second", "cmdline": "echo x", "logger": {rotate}}}],
            "constraints": [{{"order": ["first", "second"]}}]}}}}"#,
        closed.display()
    );
    let Some(mut task) = of_another_user(&root.0, &data) else {
        return;
    };
    assert!(task.start().status.success(), "{}", task.journal());
    task.wait_for(TaskStateRecord::Finished);
    let logs = task.sandbox().join(".logs/first/0");
    for file in ["", "stderr", "stdout", "stdout.1", "stdout.2"] {
        let meta = fs::metadata(logs.join(file)).unwrap();
        assert_eq!((meta.uid(), meta.gid()), (USER, GROUP), "{file:?}");
        assert_eq!(meta.mode() & 0o666, 0o644, "{file:?}");
    }
    assert_eq!(fs::read_dir(&closed).unwrap().count(), 0);
}

#[test]
fn shells_of_another_user_die_with_their_executor() {
    let root = Directory::new("birth-death");
    let Some(mut task) = of_another_user(&root.0, &one("touch here; sleep 1000; true", "")) else {
        return;
    };
    assert!(task.start().status.success(), "{}", task.journal());
    task.wait_for_event("main", |it| matches!(it, ProcessEvent::Running { .. }));
    let here = task.sandbox().join("here");
    until("it runs", || here.exists().then_some(()));
    let shell = task.processes().into_iter().find_map(|it| match it.event {
        ProcessEvent::Running { pid, .. } => Some(pid),
        _ => None,
    });
    let shell = shell.unwrap();
    kill(Pid::from_raw(task.executor()), Signal::SIGKILL).unwrap();
    until("the shell has exited", || {
        let left = aurora_executor::os::proc::stat(shell);
        left.is_none_or(|it| it.is_zombie).then_some(())
    });
    // An agent would kill the shell's children; here the test has to.
    for pid in processes_of(&task.sandbox()) {
        kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap_or_default();
    }
}

#[test]
fn ignored_signals_are_not_inherited() {
    let root = Directory::new("birth-signals");
    let script = "grep '^SigIgn:' /proc/self/status";
    let mut task = Task::prepare(&root.0, &one(script, ""), |_| {});
    let starter = [
        "sh",
        "-c",
        "trap '' HUP QUIT USR1 ALRM TTOU; exec \"$@\"",
        "sh",
    ];
    let started = task.start_by(&starter, "TEST", "1");
    assert!(started.status.success(), "{}", task.journal());
    task.wait_for(TaskStateRecord::Finished);
    let log = task.log("main", 0, "stdout");
    let mask = log.strip_prefix("SigIgn:\t").map(str::trim);
    let mask = mask.and_then(|it| u64::from_str_radix(it, 16).ok());
    // Only the first 31; libc reserves some real-time signals.
    assert_eq!(mask.map(|it| it & 0x7fff_ffff), Some(0), "{log}");
}

#[test]
fn nothing_starts_while_the_header_cannot_be_written() {
    let root = Directory::new("birth-header");
    // File writes fail without killing the process, but directories can still be created.
    let script = "mkdir ran; sleep 1000";
    let mut task = Task::prepare(&root.0, &one(script, ""), |_| {});
    let starter = ["sh", "-c", "trap '' XFSZ; ulimit -f 0; exec \"$@\"", "sh"];
    let started = task.start_by(&starter, "TEST", "1");
    // If the task started anyway, do not leave it running on the host.
    if started.status.success() {
        until("it runs", || {
            let found = processes_of(&task.sandbox()).into_iter().next()?;
            let stat = aurora_executor::os::proc::stat(found)?;
            kill(Pid::from_raw(stat.parent), Signal::SIGKILL).ok()
        });
    }
    assert!(!started.status.success(), "the executor must fail to start");
    assert_eq!(task.records(), []);
    assert!(!task.sandbox().join("ran").exists());
}

#[test]
fn executor_stays_until_terminal_state_is_written() {
    let limit = |pid: i32, bytes: &str| {
        let words = [format!("--pid={pid}"), format!("--fsize={bytes}:unlimited")];
        let done = Command::new("prlimit").args(words).output();
        done.is_ok_and(|it| it.status.success())
    };
    let root = Directory::new("birth-end");
    let mut task = Task::prepare(&root.0, &one("exec sleep 1000", ""), |_| {});
    let starter = ["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"];
    let started = task.start_by(&starter, "TEST", "1");
    assert!(started.status.success(), "{}", task.journal());
    task.wait_for_event("main", |it| matches!(it, ProcessEvent::Running { .. }));
    task.wait_for(TaskStateRecord::Running);
    let executor = task.executor();
    // Simulate a full disk: no file may grow.
    if !limit(executor, "0") {
        skip("cannot set limits with prlimit");
    }
    task.kill();
    until("the process has exited", || {
        processes_of(&task.sandbox()).is_empty().then_some(())
    });
    limit(executor, "unlimited");
    task.wait_for(TaskStateRecord::Killed);
}

#[test]
fn executor_files_are_private_regardless_of_umask() {
    let root = Directory::new("birth-modes");
    let mut task = Task::prepare(&root.0, &one("exec sleep 1000", ""), |_| {});
    let started = task.start_by(&["sh", "-c", "umask 0; exec \"$@\"", "sh"], "TEST", "1");
    assert!(started.status.success(), "{}", task.journal());
    task.wait_for(TaskStateRecord::Running);
    for file in ["checkpoint", "control", "lock"] {
        let mode = fs::metadata(task.directory.join(file)).unwrap().mode();
        assert_eq!(mode & 0o077, 0, "{file}: {mode:o}");
    }
    task.kill();
    task.wait_for(TaskStateRecord::Killed);
}

#[test]
fn signal_is_distinguished_from_status_and_counts_as_failure() {
    let root = Directory::new("birth-signal");
    // Runs end by two signals, one of them real-time, and finally succeed.
    let script = "mark() { touch $1; kill -$2 $$; sleep 1000; }; \
                  [ -e one ] || mark one 9; [ -e two ] || mark two 40; [ -e three ] || mark three 15";
    let more = r#", "max_failures": 4, "min_duration": 0"#;
    let mut task = Task::run(&root.0, &one(script, more), |_| {});
    task.wait_for(TaskStateRecord::Finished);
    let events = task.processes().into_iter().map(|it| it.event);
    let ends: Vec<_> = events
        .filter(|it| !matches!(it, ProcessEvent::Running { .. }))
        .collect();
    let expected = [
        ProcessEvent::Killed { signal: 9 },
        ProcessEvent::Killed { signal: 40 },
        ProcessEvent::Killed { signal: 15 },
        ProcessEvent::Success,
    ];
    assert_eq!(ends, expected);
}

/// Returns the cgroup v2 mount point, with or without controllers.
fn version_two() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let mut lines = mounts
        .lines()
        .map(|line| line.split(' ').collect::<Vec<_>>());
    let found = lines.find(|line| line[2] == "cgroup2")?;
    Some(PathBuf::from(found[1]))
}

#[test]
fn executor_and_processes_start_in_the_given_cgroup() {
    let Some(top) = version_two() else {
        return skip("cgroup v2 is not mounted");
    };
    let group = top.join(format!("aurora-birth-{}", std::process::id()));
    if let Err(reason) = fs::create_dir(&group) {
        return skip(format_args!("{}: {reason}", group.display()));
    }
    let root = Directory::new("birth-group");
    let mut task = Task::prepare(
        &root.0,
        &one("grep ^0: /proc/self/cgroup; sleep 1000", ""),
        |_| {},
    );
    let started = task.start_with("AURORA_CGROUP", &group.display().to_string());
    assert!(started.status.success(), "{}", task.journal());
    let log = task.sandbox().join(".logs/main/0/stdout");
    let own = until("it wrote", || {
        let text = fs::read_to_string(&log).ok();
        text.filter(|it| it.ends_with('\n'))
    });
    let inside = fs::read_to_string(group.join("cgroup.procs")).unwrap();
    let executor = task.executor().to_string();
    task.kill();
    task.wait_for(TaskStateRecord::Killed);
    until("the cgroup is empty", || fs::remove_dir(&group).ok());
    let leaf = group.file_name().unwrap().to_str().unwrap();
    assert!(own.trim().ends_with(leaf), "{own}");
    assert!(inside.lines().any(|pid| pid == executor), "{inside}");
    assert!(inside.lines().count() >= 2, "{inside}");
}

#[test]
fn missing_cgroup_prevents_the_start() {
    let root = Directory::new("birth-nowhere");
    let mut task = Task::prepare(&root.0, &one("touch ran", ""), |_| {});
    let group = root.0.join("no-such-group").display().to_string();
    assert!(!task.start_with("AURORA_CGROUP", &group).status.success());
    assert_eq!(task.records(), []);
    assert!(!task.sandbox().join("ran").exists());
}

#[test]
fn plain_command_behaves_as_under_the_shell() {
    let run = |cmdline: &str| {
        let tasks = Directory::new("birth-plain");
        let mut task = Task::prepare(&tasks.0, &one(cmdline, ""), |_| {});
        for (name, text) in [("bare", "echo $0 $1"), ("script", "#!/bin/sh\necho $0 $1")] {
            fs::write(task.sandbox().join(name), text).unwrap();
            fs::set_permissions(task.sandbox().join(name), fs::Permissions::from_mode(0o755))
                .unwrap();
        }
        task.start();
        let ended = |it: &Task| it.states().into_iter().nth(2);
        task.wait("the end", ended);
        let event = task.processes().remove(1).event;
        let output = task.log("main", 0, "stdout") + &task.log("main", 0, "stderr");
        let output = output.replace(tasks.0.to_str().unwrap(), "");
        // Its value depends on the version of bash.
        let lines = output.lines().filter(|it| !it.starts_with("SHLVL="));
        let mut lines = Vec::from_iter(lines.map(str::to_owned));
        let order = lines.clone();
        lines.sort();
        ((event, lines), order)
    };
    for cmdline in [
        "env",
        "exec env",
        "./script a",
        "exec ./script a",
        "./bare a",
        "no-such-program",
        "/etc/passwd",
        "grep -e SigIgn -e SigBlk -e Umask /proc/self/status",
    ] {
        let (plain, shell) = (run(cmdline), run(&format!(" {cmdline}")));
        assert!(!plain.0.1.is_empty(), "{cmdline}");
        assert_eq!(plain.0, shell.0, "{cmdline}");
        // Only the order of the variables shows which way a command took.
        assert!(cmdline != "env" || plain.1 != shell.1);
    }
}
