//! `task exec` and `task cp`: lifetime, limits and file semantics, in every kind of task and across releases.

use crate::deploy::stored_jobs::OldCluster;
use crate::images::containers;
use crate::images::containers::{job_file, sleeping};
use aurora_harness::job::{job_of, status_of, tasks_with_retries};
use aurora_harness::world::{AURORA, World, client_program, processes_below, text, wait};
use aurora_harness::{engine, releases};
use aurora_testkit::require_root;
use aurora_thrift::api::ScheduleStatus;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// Ignores SIGHUP, SIGTERM and SIGPIPE, as does an orphan in its own session. `$0` identifies both.
const STUBBORN: &str = r#"trap '' HUP TERM PIPE
(setsid sh -c 'while :; do sleep 1; done' "$0" &)
while :; do echo running; sleep 0.5; done 2>/dev/null"#;

/// Exits with status 3 on request, so that the executor checks its OOM counters.
const SERVICE: &str = "(until [ -e stop ]; do sleep 0.5; done; exit 3); exit 3";

struct Task<'w> {
    world: &'w World,
    client: PathBuf,
    key: String,
}

impl<'w> Task<'w> {
    fn start(world: &'w World, name: &str, container: &str) -> Self {
        let file = job_file(world, SERVICE, &[(name, container)]);
        Self::at(world, &sleeping(world, &file, name))
    }

    fn at(world: &'w World, key: &str) -> Self {
        let (client, key) = (client_program(), key.to_owned());
        Self { world, client, key }
    }

    fn name(&self) -> &str {
        self.key.split('/').nth(3).unwrap()
    }

    fn spawn(&self, args: &[&str]) -> Child {
        let mut command = Command::new(&self.client);
        command.arg("task").args(args).current_dir(&self.world.dir);
        command.env("AURORA_CONFIG_ROOT", &self.world.dir);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(Stdio::piped()).spawn().unwrap()
    }

    fn run(&self, args: &[&str], input: &[u8]) -> Output {
        let mut child = self.spawn(args);
        child.stdin.take().unwrap().write_all(input).unwrap();
        child.wait_with_output().unwrap()
    }

    fn sh(&self, script: &str) -> String {
        let output = self.run(&["exec", &self.key, "--", "sh", "-c", script], b"");
        assert!(output.status.success(), "{script}: {}", text(&output));
        text(&output)
    }

    /// Copies, and checks the exit status. A leading colon marks the path in the task.
    fn cp(&self, status: i32, source: &str, target: &str) -> String {
        let [source, target] = [source, target].map(|path| match path.strip_prefix(':') {
            Some(path) => format!("{}:{path}", self.key),
            None => path.to_owned(),
        });
        let output = self.run(&["cp", &source, &target], b"");
        let printed = text(&output);
        assert_eq!(output.status.code(), Some(status), "{source}: {printed}");
        printed
    }

    fn local(&self, name: &str) -> String {
        fs::read_to_string(self.world.path(name)).unwrap()
    }

    /// Starts [`STUBBORN`], and returns the client and the marker of its processes.
    fn start_stubborn(&self, label: &str) -> (Child, PathBuf) {
        let marker = self.world.path(&format!("{}-{label}-marker", self.name()));
        let words = ["exec", &self.key, "--", "sh", "-c", STUBBORN];
        let mut client = self.spawn(&[&words[..], &[marker.to_str().unwrap()]].concat());
        let stdout = client.stdout.as_mut().unwrap();
        stdout.read_exact(&mut [0; 16]).unwrap();
        (client, marker)
    }

    /// Makes the task fail and returns its last message.
    fn fail(&self) -> String {
        // The task may kill the command before it exits.
        self.run(&["exec", &self.key, "--", "touch", "stop"], b"");
        containers::last_message(&containers::wait_for_terminal_task(self.world, self.name()))
    }
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().cast_signed()), signal).unwrap();
}

fn wait_until_gone(marker: &Path) {
    wait(&format!("the processes of {}", marker.display()), || {
        processes_below(marker).is_empty()
    });
}

fn check_no_process_outlives_its_client(tasks: &[Task<'_>]) {
    let mut commands = Vec::new();
    for task in tasks {
        let mut closed = task.start_stubborn("pipe");
        drop(closed.0.stdout.take());
        commands.push(closed);
        for which in [Signal::SIGTERM, Signal::SIGKILL] {
            let command = task.start_stubborn(which.as_str());
            signal(&command.0, which);
            commands.push(command);
        }
        let marker = task.world.path("background-marker");
        let background = "trap '' HUP; setsid sh -c 'sleep 1000; true'";
        task.sh(&format!("{background} {} &", marker.display()));
        assert!(processes_below(&marker).is_empty());
    }
    for (mut client, marker) in commands {
        assert!(!client.wait().unwrap().success());
        wait_until_gone(&marker);
    }
}

fn check_real_time_signal_is_ignored(task: &Task<'_>) {
    let marker = task.world.path("real-time-marker").display().to_string();
    let mut client = task.spawn(&[
        "exec",
        "-i",
        &task.key,
        "--",
        "sh",
        "-c",
        "echo; cat",
        &marker,
    ]);
    client
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0])
        .unwrap();
    let supervisors = format!("^[^ ]* enter.* {marker}");
    let sent = Command::new("pkill")
        .args(["-40", "-f", &supervisors])
        .status();
    assert!(sent.unwrap().success());
    let output = client.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
}

fn check_streams_and_memory(task: &Task<'_>, has_memory_limit: bool) {
    let script = "cat /dev/stdin >/dev/stdout; echo error >/dev/stderr";
    for flag in ["-it", "-ti", "-i", "-t"] {
        let output = task.run(&["exec", flag, &task.key, "sh", "-c", script], b"input\n");
        assert_eq!(text(&output), "input\nerror\n", "{flag}");
    }
    if has_memory_limit {
        let hog = "x=x; for i in $(seq 28); do x=$x$x; done";
        let output = task.run(&["exec", &task.key, "--", "sh", "-c", hog], b"");
        assert_eq!(output.status.code(), Some(137), "{}", text(&output));
    }
}

fn check_copies(task: &Task<'_>) {
    let name = task.name();
    task.sh("mkdir d; echo text >d/day.log; ln -s $PWD/d/day.log current; echo old >secret; chmod 600 secret");
    assert_eq!(task.cp(0, ":current", "/dev/stdout"), "text\n");
    task.cp(0, ":.", name);
    assert_eq!(task.local(&format!("{name}/d/day.log")), "text\n");
    task.cp(0, &format!("{name}/d/day.log"), ":secret");
    task.cp(0, &format!("{name}/d/."), ":.");
    task.cp(0, &format!("{name}/secret"), ":/dev/null");
    let listed = task.sh("cat secret day.log; ls -l secret");
    assert!(listed.starts_with("text\ntext\n-rw-------"), "{listed}");
    let archive = task.run(&["cp", &format!("{}:d", task.key), "-"], b"");
    task.sh("mkdir e");
    let extracted = task.run(&["cp", "-", &format!("{name}:e")], &archive.stdout);
    assert!(extracted.status.success(), "{}", text(&extracted));
    let piped = task.run(&["cp", "/dev/stdin", &format!("{name}/0:e")], b"piped\n");
    assert!(piped.status.success(), "{}", text(&piped));
    assert_eq!(task.sh("cat e/d/day.log e/stdin"), "text\npiped\n");
    // The job cannot make the agent use its privileges.
    let private = task.world.path("private");
    fs::write(&private, "private").unwrap();
    fs::set_permissions(&private, Permissions::from_mode(0o600)).unwrap();
    task.sh(&format!("ln -s {} trap", private.display()));
    task.cp(4, ":trap", "stolen");
    task.cp(4, "clusters.json", ":trap");
    assert_eq!(task.local("private"), "private");
}

/// Also checks that the OOM kill of a command was not blamed on the task.
fn check_copies_after_failure(task: &Task<'_>, sees_host: bool) {
    let public = format!(":{}", task.world.path("clusters.json").display());
    let status = if sees_host { 0 } else { 4 };
    task.cp(status, &public, "public");
    let message = task.fail();
    assert!(!message.contains("memory"), "{message}");
    task.cp(0, ":current", "after");
    assert_eq!(task.local("after"), "text\n");
    task.cp(status, &public, "public");
    task.cp(4, ":trap", "stolen");
    task.cp(6, "after", ":late");
}

fn has_cgroups(world: &World) -> bool {
    let log = fs::read_to_string(world.path("agent.log")).unwrap();
    log.contains("using cgroups")
}

fn check_agent_death(world: &mut World, keys: &[String]) {
    let start = |key: &String| Task::at(world, key).start_stubborn("agent");
    let commands: Vec<_> = keys.iter().map(start).collect();
    world.kill_agent();
    for (mut client, marker) in commands {
        client.kill().unwrap();
        client.wait().unwrap();
        wait_until_gone(&marker);
    }
}

fn plain_world(name: &str) -> Option<World> {
    require_root().then(|| {
        let mut world = World::new(name);
        world.start_all();
        world
    })
}

#[test]
fn commands_are_limited_and_exit_with_client_or_agent() {
    let Some(mut world) = plain_world("exec") else {
        return;
    };
    let task = Task::start(&world, "plain", "");
    check_streams_and_memory(&task, has_cgroups(&world));
    for name in [
        "plain",
        "plain/0",
        "nobody/devel/plain",
        "nobody/devel/plain/0",
    ] {
        for args in [&["logs", name][..], &["exec", name, "true"]] {
            let output = task.run(args, b"");
            assert!(output.status.success(), "{args:?}: {}", text(&output));
        }
    }
    // More than the limit of concurrent commands.
    for _ in 0..65 {
        task.sh("true");
    }
    let keys = [task.key.clone()];
    check_no_process_outlives_its_client(&[task]);
    let tasks = tasks_with_retries(&world);
    let states: Vec<_> = tasks.iter().map(|it| (job_of(it), status_of(it))).collect();
    assert!(matches!(states[..], [(_, ScheduleStatus::Running)]));
    check_agent_death(&mut world, &keys);
}

#[test]
fn copies_behave_like_cp_and_leave_nothing_after_an_interrupt() {
    let Some(world) = plain_world("copy") else {
        return;
    };
    let task = Task::start(&world, "plain", "");
    check_copies(&task);
    let has_staging = |names: String| names.contains(".aurora-cp.");
    let local_names = || {
        text(
            &Command::new("ls")
                .arg("-A")
                .arg(&world.dir)
                .output()
                .unwrap(),
        )
    };
    task.sh("mkdir big; truncate -s 100G big/file");
    let mut download = task.spawn(&["cp", "plain:big", "."]);
    wait("the download", || has_staging(local_names()));
    signal(&download, Signal::SIGINT);
    assert!(!download.wait().unwrap().success());
    assert!(!has_staging(local_names()) && !world.path("big").exists());
    task.sh("rm -r big");
    let archive = task.run(&["cp", "plain:d", "-"], b"").stdout;
    let mut upload = task.spawn(&["cp", "-", "plain:e"]);
    let without_end = &archive[..archive.len() - 1024];
    upload
        .stdin
        .as_ref()
        .unwrap()
        .write_all(without_end)
        .unwrap();
    wait("the upload", || has_staging(task.sh("ls -A e")));
    signal(&upload, Signal::SIGTERM);
    wait("the client", || upload.try_wait().unwrap().is_some());
    wait("the cleanup", || !has_staging(task.sh("ls -A e")));
    check_copies_after_failure(&task, true);
    // The instance runs again, and the sandbox of the failed task is still there.
    let next = Task::start(&world, "plain", "");
    next.cp(4, ":current", "next");
    let previous = next.run(&["cp", "--previous", "plain:current", "previous"], b"");
    assert!(previous.status.success(), "{}", text(&previous));
}

#[test]
fn commands_and_copies_work_in_images_and_docker_containers() {
    let Some(engine) = engine::start("exec") else {
        return;
    };
    let mut world = containers::world("exec-containers", &engine, &[], &[]);
    let (name, tag) = &engine.image;
    let image = format!("Mesos(image=DockerImage(name='{name}', tag='{tag}'))");
    let docker = format!("Docker(image='{name}:{tag}')");
    let start = |name: &str, container: &str| Task::start(&world, name, container);
    let tasks = [start("image", &image), start("docker", &docker)];
    check_real_time_signal_is_ignored(&tasks[0]);
    check_no_process_outlives_its_client(&tasks);
    for task in &tasks {
        check_streams_and_memory(task, has_cgroups(&world));
        check_copies(task);
        check_copies_after_failure(task, false);
    }
    let keys = [start("image2", &image).key, start("docker2", &docker).key];
    check_agent_death(&mut world, &keys);
}

#[test]
fn commands_and_copies_reach_a_task_of_an_old_executor() {
    if !require_root() {
        return;
    }
    let old = OldCluster::start("exec-releases", "8173d58");
    let key = Task::start(&old.world, "plain", "").key;
    let world = old.upgrade();
    let previous = releases::install("c00c051", &world.path("previous"));
    fs::create_dir_all(world.path("tree/sub")).unwrap();
    fs::write(world.path("tree/sub/file"), "text").unwrap();
    let check = |world: &World, client: &Path, label: &str| {
        let mut task = Task::at(world, &key);
        client.clone_into(&mut task.client);
        let echo = || task.run(&["exec", &key, "--", "echo", "up"], b"");
        wait("the agent", || echo().stdout == b"up\n");
        let output = task.run(&["exec", &key, "--", "sh", "-c", "cat; exit 7"], b"input");
        assert_eq!(
            (output.status.code(), text(&output)),
            (Some(7), "input".into())
        );
        task.cp(0, "tree/.", &format!(":{label}"));
        task.cp(0, &format!(":{label}"), label);
        task.cp(0, &format!(":{label}/sub/file"), label);
        for path in ["sub/file", "file"] {
            assert_eq!(task.local(&format!("{label}/{path}")), "text", "{label}");
        }
    };
    check(&world, Path::new(AURORA), "new-client");
    check(&world, &previous, "previous-client");
}
