//! Tests of resource limits and process cleanup, with cgroups where the host provides them, and without.

use crate::fixture::{Directory, TIMEOUT, executor_path, until};
use aurora_agent::host::{HostConfig, TaskHost};
use aurora_base::clock;
use aurora_executor::checkpoint::{Record, Tail};
use aurora_executor::os::proc;
use aurora_model::{JobKey, LaunchOrder, Resources, TaskId, TaskReport, TaskState};
use aurora_net::rt;
use aurora_testkit::skip;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, Uid};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const TASK: &str = "t";
/// The parent cgroup of the tests, separate from that of installed agents.
const CGROUP_ROOT: &str = "aurora-test";
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

struct World {
    /// `None` only while it is being reopened.
    host: Option<TaskHost>,
    reports: async_channel::Receiver<TaskReport>,
    work_dir: PathBuf,
}

fn config(root: &Path) -> HostConfig {
    let mut config = HostConfig::new(root.join("work"), executor_path(), "one.example");
    config.kill_wait = Duration::from_secs(5);
    config.limits.cgroup_root = Some(CGROUP_ROOT.to_owned());
    config.limits.executor_memory = 8 << 20;
    config.limits.memory_interval = CHECK_INTERVAL;
    config.limits.disk_interval = CHECK_INTERVAL;
    config
}

/// Whether cgroups are available. Reports the test as skipped if not.
fn has_cgroups() -> bool {
    let name = format!("probe-{}", aurora_base::rng::Rng::from_os().uuid());
    match aurora_agent::cgroup::Cgroups::open(CGROUP_ROOT, &name) {
        Ok(groups) => {
            groups.remove_if_empty();
            true
        }
        Err(reason) => {
            skip(reason);
            false
        }
    }
}

impl World {
    fn open(config: HostConfig) -> Self {
        let work_dir = config.work_dir.clone();
        let (host, reports) = crate::host::open_host(&config);
        Self {
            host: Some(host),
            reports,
            work_dir: fs::canonicalize(work_dir).unwrap(),
        }
    }

    fn host(&self) -> &TaskHost {
        self.host.as_ref().unwrap()
    }

    /// Simulates an agent restart on the same work directory.
    fn reopen(&mut self, config: HostConfig) {
        self.host = None;
        let (host, reports) = crate::host::open_host(&config);
        (self.host, self.reports) = (Some(host), reports);
    }

    fn launch(&self, cmdline: &str, ram_mb: i64, disk_mb: i64) {
        let cmdline = serde_json::Value::from(cmdline);
        self.launch_json(
            &format!(r#"{{"name": "main", "cmdline": {cmdline}}}"#),
            ram_mb,
            disk_mb,
        );
    }

    fn launch_json(&self, processes: &str, ram_mb: i64, disk_mb: i64) {
        self.launch_with(processes, ram_mb, disk_mb, |_| {});
    }

    fn launch_with(
        &self,
        processes: &str,
        ram_mb: i64,
        disk_mb: i64,
        change: impl FnOnce(&mut LaunchOrder),
    ) {
        let mut order = LaunchOrder {
            task: TaskId::new(TASK),
            job: JobKey::new("nobody", "test", "job").unwrap(),
            data: format!(r#"{{"task": {{"processes": [{processes}]}}}}"#),
            resources: Resources {
                ram_mb,
                disk_mb,
                ..Resources::default()
            },
            ..aurora_testkit::agents::launch_order()
        };
        change(&mut order);
        rt::block_on(self.host().launch(order)).unwrap();
    }

    fn kill(&self) {
        rt::block_on(self.host().kill(&TaskId::new(TASK))).unwrap();
    }

    fn wait(&self, state: TaskState) -> TaskReport {
        let deadline = clock::now() + TIMEOUT;
        loop {
            let last = self.host().reports().pop();
            if let Some(report) = last.clone().filter(|it| it.state == state) {
                return report;
            }
            let left = deadline.since(clock::now());
            let next = rt::block_on(rt::timeout(left, self.reports.recv()));
            next.unwrap_or_else(|_| panic!("not {state:?}: {last:?}"))
                .unwrap();
        }
    }

    fn directory(&self) -> PathBuf {
        self.work_dir.join("tasks").join(TASK)
    }

    fn sandbox(&self) -> PathBuf {
        self.directory().join("sandbox")
    }

    fn output(&self, process: &str) -> String {
        let path = self.sandbox().join(format!(".logs/{process}/0/stdout"));
        fs::read_to_string(path).unwrap_or_default()
    }

    fn executor(&self) -> i32 {
        let file = File::open(self.directory().join("checkpoint")).unwrap();
        match Tail::default().poll(&file).unwrap().first() {
            Some(Record::Header(header)) => header.pid,
            other => panic!("{other:?}"),
        }
    }

    fn kill_executor(&self) {
        kill(Pid::from_raw(self.executor()), Signal::SIGKILL).unwrap();
    }

    /// Returns the directories of the task's cgroups, in every hierarchy.
    fn groups(&self) -> Vec<PathBuf> {
        let own = self.host().agent_id().as_str().to_owned();
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let mounted = mounts.lines().filter(|line| line.contains(" - cgroup"));
        let at = mounted.filter_map(|line| line.split(' ').nth(4));
        // Look under the root, and under the cgroup that was delegated to these tests.
        let lines = fs::read_to_string("/proc/self/cgroup").unwrap();
        let line = lines.lines().find_map(|line| line.strip_prefix("0::/"));
        let delegated = line.and_then(|it| it.strip_suffix("/agent"));
        let tops = at.flat_map(|at| {
            let own = delegated.map(|own| Path::new(at).join(own));
            own.into_iter().chain([PathBuf::from(at)])
        });
        tops.map(|top| top.join(CGROUP_ROOT).join(&own).join("t-t"))
            .filter(|path| path.exists())
            .collect()
    }

    fn processes(&self) -> usize {
        let of = |path: PathBuf| fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default();
        let counts = self.groups().into_iter().map(|it| of(it).lines().count());
        counts.max().unwrap_or(0)
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // Do not leave the processes of a failed test on the host.
        rt::block_on(self.host().kill(&TaskId::new(TASK))).unwrap_or_default();
        let is_over = || {
            self.host()
                .reports()
                .iter()
                .all(|it| it.state.is_terminal())
        };
        until("the task has terminated", || is_over().then_some(()));
    }
}

/// Counts all processes with this argument.
fn with_argument(argument: &str) -> usize {
    let has = |pid: i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0)
            .any(|it| it == argument.as_bytes())
    };
    let all = proc::all().unwrap();
    all.iter().filter(|it| !it.is_zombie && has(it.pid)).count()
}

#[test]
fn oom_kill_reports_limit_and_peak() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("hog");
    let world = World::open(config(&root.0));
    world.launch("tail /dev/zero", 16, 0);
    let end = world.wait(TaskState::Failed);
    assert_eq!(
        end.message.as_deref(),
        Some(
            "Task used more memory than requested. \
             Memory limit exceeded: limit 24 MB, peak 24 MB. Raise `ram`."
        )
    );
    assert_eq!(world.groups(), Vec::<PathBuf>::new());
}

#[test]
fn oom_kill_fails_the_task_even_if_its_shell_survives() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("hog-child");
    let world = World::open(config(&root.0));
    world.launch("tail /dev/zero; sleep 1000", 16, 0);
    let end = world.wait(TaskState::Failed).message.unwrap();
    assert!(end.contains("Memory limit exceeded: limit 24 MB"), "{end}");
}

#[test]
fn restart_without_a_leader_is_not_blamed_for_an_earlier_oom_kill() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("hog-restart");
    let world = World::open(config(&root.0));
    // Only the agent notices the first kill, because the shell survives it.
    let cmdline = "mkdir first && { tail /dev/zero; sleep 1000; }; mkdir second && exit 3; mkdir third; sleep 1000";
    let process = format!(r#"{{"name": "main", "cmdline": "{cmdline}"}}"#);
    world.launch_with(&process, 16, 0, |it| it.restarts_without_leader = true);
    until("the third run", || {
        world.sandbox().join("third").metadata().ok()
    });
    world.kill();
    world.wait(TaskState::Killed);
    let file = File::open(world.directory().join("checkpoint")).unwrap();
    let mut crashes = Vec::new();
    for record in Tail::default().poll(&file).unwrap() {
        if let Record::Task(task) = record
            && task.is_down
        {
            crashes.push(task.message.unwrap().contains("Memory limit exceeded"));
        }
    }
    assert_eq!(crashes, [true, false]);
}

#[test]
fn task_over_its_disk_limit_is_not_restarted_without_a_leader() {
    let root = Directory::new("disk-restart");
    let world = World::open(config(&root.0));
    let process =
        r#"{"name": "main", "cmdline": "head -c 3000000 /dev/urandom > big; sleep 1000"}"#;
    world.launch_with(process, 64, 1, |it| it.restarts_without_leader = true);
    let end = world.wait(TaskState::Failed).message.unwrap();
    assert!(end.contains("Disk limit exceeded"), "{end}");
}

#[test]
fn executor_reports_oom_kill_when_the_shell_fails() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("hog-shell");
    let mut unpolled = config(&root.0);
    unpolled.limits.memory_interval = Duration::from_secs(3_600);
    let world = World::open(unpolled);
    world.launch("tail /dev/zero; exit 3", 16, 0);
    let end = world.wait(TaskState::Failed).message.unwrap();
    assert!(end.contains("Memory limit exceeded: limit 24 MB"), "{end}");
}

#[test]
fn oom_kill_is_reported_after_executor_death() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("hog-later");
    let mut unpolled = config(&root.0);
    unpolled.limits.memory_interval = Duration::from_secs(3_600);
    let world = World::open(unpolled);
    world.launch("tail /dev/zero; touch survived; sleep 1000", 16, 0);
    until("the memory hog has been killed", || {
        world.sandbox().join("survived").exists().then_some(())
    });
    // The executor's state is lost, but the cgroup's counters remain.
    world.kill_executor();
    let end = world.wait(TaskState::Failed).message.unwrap();
    assert!(end.contains("Memory limit exceeded: limit 24 MB"), "{end}");
    assert_eq!(world.groups(), Vec::<PathBuf>::new());
}

#[test]
fn manual_kill_is_not_reported_as_oom() {
    let root = Directory::new("by-hand");
    let world = World::open(config(&root.0));
    world.launch("sh -c 'kill -9 $$'; exit 3", 16, 0);
    let end = world.wait(TaskState::Failed);
    let expected = "Task failed. Process 'main' failed with status 3.";
    assert_eq!(end.message.as_deref(), Some(expected));
}

#[test]
fn without_cgroups_memory_is_sampled() {
    let root = Directory::new("sampled");
    let mut config = config(&root.0);
    // A new task is sampled before the interval has passed.
    config.limits.memory_interval = Duration::from_secs(3_600);
    config.limits.cgroup_root = None;
    let world = World::open(config);
    world.launch("(head -c 80000000 /dev/zero; sleep 1000) | tail", 16, 0);
    let end = world.wait(TaskState::Failed).message.unwrap();
    assert!(
        end.contains("Memory limit exceeded: limit 24 MB, peak "),
        "{end}"
    );
}

#[test]
fn fork_bomb_is_bounded_and_killed_with_its_task() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("bomb");
    let mut config = config(&root.0);
    config.limits.pids = 40;
    // The host must survive the test even if the cgroup has no PID limit.
    config.limits.processes_of_user = 2_000;
    let world = World::open(config);
    let bomb =
        "bomb() { touch bombed; bomb | bomb & sleep 0.01; bomb; }; bomb 2> /dev/null; sleep 1000";
    world.launch(bomb, 256, 0);
    until("the fork bomb has started", || {
        (world.processes() >= 20).then_some(())
    });
    for _ in 0..20 {
        assert!(world.processes() <= 40, "{}", world.processes());
    }
    world.kill();
    world.wait(TaskState::Killed);
    assert_eq!(world.groups(), Vec::<PathBuf>::new());
}

#[test]
fn fully_detached_process_is_killed_with_the_executor() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("escape");
    let world = World::open(config(&root.0));
    let argument = format!("100{}", std::process::id());
    let script = format!("cd /; (setsid env -i /bin/sleep {argument} &); exec sleep 1000");
    world.launch(&script, 64, 0);
    until("the process has detached", || {
        (with_argument(&argument) == 1).then_some(())
    });
    world.kill_executor();
    world.wait(TaskState::Lost);
    assert_eq!(with_argument(&argument), 0);
    assert_eq!(world.groups(), Vec::<PathBuf>::new());
}

#[test]
fn orphaned_cgroup_is_killed_and_removed() {
    if !has_cgroups() {
        return;
    }
    let root = Directory::new("stray");
    let mut world = World::open(config(&root.0));
    let argument = format!("200{}", std::process::id());
    world.launch(&format!("exec sleep {argument}"), 64, 0);
    world.wait(TaskState::Running);
    until("it sleeps", || {
        (with_argument(&argument) == 1).then_some(())
    });
    // Simulate a lost task directory: the cgroup exists, but its task is unknown.
    let beside = |it: &PathBuf| it.with_file_name("t-stray");
    let strays: Vec<PathBuf> = world.groups().iter().map(beside).collect();
    let mut child = std::process::Command::new("/bin/sleep")
        .arg("1000")
        .spawn()
        .unwrap();
    for stray in &strays {
        fs::create_dir_all(stray).unwrap();
        fs::write(stray.join("cgroup.procs"), child.id().to_string()).unwrap();
    }
    world.reopen(config(&root.0));
    child.wait().unwrap();
    until("the orphaned cgroup is removed", || {
        strays.iter().all(|it| !it.exists()).then_some(())
    });
    assert_eq!(with_argument(&argument), 1);
    world.kill();
    world.wait(TaskState::Killed);
    assert_eq!(with_argument(&argument), 0);
}

#[test]
fn disk_limit_failure_reports_reserved_and_used() {
    let root = Directory::new("disk");
    let world = World::open(config(&root.0));
    world.launch("head -c 3000000 /dev/zero > big; sleep 1000", 0, 2);
    let end = world.wait(TaskState::Failed).message.unwrap();
    // The file may be measured while it is still growing.
    let used = end.strip_prefix("Disk limit exceeded.  Reserved 2097152 bytes vs used ");
    let used = used.and_then(|it| it.strip_suffix(" bytes."));
    let used: u64 = used.and_then(|it| it.parse().ok()).unwrap_or(0);
    assert!((2_097_153..3_100_000).contains(&used), "{end}");
}

#[test]
fn disk_failure_reports_unrotated_log_and_remedy() {
    let root = Directory::new("disk-log");
    let world = World::open(config(&root.0));
    world.launch("head -c 3000000 /dev/zero >&2; sleep 1000", 0, 2);
    let end = world.wait(TaskState::Failed).message.unwrap();
    let advice = "the largest is .logs/main/0/stderr. Set logger=Logger(mode='rotate')";
    assert!(
        end.starts_with("Disk limit exceeded.  Reserved 2097152 bytes vs used "),
        "{end}"
    );
    assert!(
        end.contains(" bytes. Unrotated logs take ") && end.contains(advice),
        "{end}"
    );
}

#[test]
fn disk_limit_is_enforced_on_a_small_file_system() {
    let root = Directory::new("tmpfs");
    let at = root.0.join("work");
    fs::create_dir(&at).unwrap();
    let options = Some("size=16m,mode=755");
    let mounted = mount(Some("none"), &at, Some("tmpfs"), MsFlags::empty(), options);
    if let Err(reason) = mounted {
        return skip(format_args!("cannot mount a tmpfs: {reason}"));
    }
    let world = World::open(config(&root.0));
    let script = "while :; do head -c 500000 /dev/zero >> big || exit 1; sleep 0.05; done";
    world.launch(script, 0, 2);
    let end = world.wait(TaskState::Failed).message.unwrap();
    drop(world);
    umount2(&at, MntFlags::MNT_DETACH).unwrap();
    assert!(
        end.starts_with("Disk limit exceeded.  Reserved 2097152 "),
        "{end}"
    );
}

#[test]
fn terminal_state_is_reported_on_a_full_disk() {
    let root = Directory::new("full");
    let at = root.0.join("work");
    fs::create_dir(&at).unwrap();
    let options = Some("size=4m,mode=755");
    let mounted = mount(Some("none"), &at, Some("tmpfs"), MsFlags::empty(), options);
    if let Err(reason) = mounted {
        return skip(format_args!("cannot mount a tmpfs: {reason}"));
    }
    let mut config = config(&root.0);
    config.limits.disk_interval = Duration::ZERO;
    let world = World::open(config.clone());
    // Its runs repeatedly fail on the full disk, and each is recorded.
    let processes = r#"{"name": "hog", "max_failures": 20, "min_duration": 0,
        "cmdline": "[ -e big ] || head -c 9000000 /dev/zero > big; echo x >> more || exit 7"}"#;
    world.launch_json(processes, 64, 0);
    let end = world.wait(TaskState::Failed);
    let message = end.message.clone().unwrap();
    let expected = "Task failed. Process 'hog' failed with status ";
    assert!(message.starts_with(expected), "{message}");
    let full = fs::write(at.join("one-more"), vec![1; 64 << 10]);
    assert!(full.is_err(), "the disk must be full");
    // The task is not forgotten while its termination cannot be stored.
    let acknowledge = |world: &World| {
        rt::block_on(world.host().acknowledge(&end.task, end.sequence));
    };
    acknowledge(&world);
    assert_eq!(world.host().reports(), std::slice::from_ref(&end));
    drop(world);
    let world = World::open(config);
    assert_eq!(world.wait(TaskState::Failed), end);
    fs::remove_file(world.sandbox().join("big")).unwrap();
    acknowledge(&world);
    assert_eq!(world.host().reports(), []);
    drop(world);
    umount2(&at, MntFlags::MNT_DETACH).unwrap();
}

#[test]
fn log_pauses_on_a_full_disk_and_resumes() {
    let root = Directory::new("full-log");
    let at = root.0.join("work");
    fs::create_dir(&at).unwrap();
    let options = Some("size=4m,mode=755");
    let mounted = mount(Some("none"), &at, Some("tmpfs"), MsFlags::empty(), options);
    if let Err(reason) = mounted {
        return skip(format_args!("cannot mount a tmpfs: {reason}"));
    }
    let mut config = config(&root.0);
    config.limits.disk_interval = Duration::ZERO;
    let world = World::open(config);
    let script = "head -c 9000000 /dev/zero > big; yes lost | head -c 3000000; touch full; \
                  until [ -e go ]; do sleep 0.01; done; \
                  until grep -q found .logs/main/0/stdout; do echo found; sleep 0.05; done";
    let logger = r#""logger": {"mode": "rotate", "rotate": {"log_size": 100000000}}"#;
    let cmdline = serde_json::Value::from(script);
    let process = format!(r#"{{"name": "main", "cmdline": {cmdline}, {logger}}}"#);
    world.launch_json(&process, 64, 0);
    let sandbox = world.sandbox();
    until("the disk is full", || {
        let journal =
            fs::read_to_string(world.directory().join("executor.log")).unwrap_or_default();
        (sandbox.join("full").exists() || journal.contains("dropping output")).then_some(())
    });
    fs::remove_file(sandbox.join("big")).unwrap();
    fs::write(sandbox.join("go"), "").unwrap();
    world.wait(TaskState::Finished);
    let output = world.output("main");
    // The lines before and after the gap are complete.
    assert!(output.ends_with("found\n"), "{}", output.len());
    assert!(
        output
            .lines()
            .all(|it| ["lost", "found", "", "los", "lo", "l"].contains(&it))
    );
    drop(world);
    umount2(&at, MntFlags::MNT_DETACH).unwrap();
}

#[test]
fn processes_have_rlimits_and_a_minimal_environment() {
    let root = Directory::new("plain");
    let mut config = config(&root.0);
    config.limits.open_files = 321;
    config.limits.processes_of_user = 4_321;
    let world = World::open(config);
    world.launch(
        "ulimit -n; ulimit -u; ulimit -c; ulimit -Hn; ulimit -Hu; ulimit -Hc; env | cut -d= -f1 | sort",
        64,
        0,
    );
    world.wait(TaskState::Finished);
    let output = world.output("main");
    let lines: Vec<&str> = output.lines().collect();
    // The hard limits prevent raising them again.
    assert_eq!(lines[..6], ["321", "4321", "0", "321", "4321", "0"]);
    // The shell adds its own variables, and the names of the locale variables depend on the host.
    assert!(
        ["LANG", "LC_ALL", "LC_CTYPE"]
            .iter()
            .any(|it| lines.contains(it))
    );
    let other = |it: &&&str| {
        ["OLDPWD", "PWD", "SHLVL", "_", "LANG", "LANGUAGE"].contains(*it) || it.starts_with("LC_")
    };
    let given: Vec<_> = lines[6..].iter().filter(|it| !other(it)).collect();
    assert_eq!(given, [&"HOME", &"LOGNAME", &"PATH", &"USER"]);
}

#[test]
fn sandbox_is_private_and_its_profile_is_sourced() {
    let root = Directory::new("sandbox");
    let world = World::open(config(&root.0));
    let processes = r#"
        {"name": "first", "cmdline": "echo export COLOUR=green > .thermos_profile"},
        {"name": "second", "min_duration": 0, "max_failures": 90,
         "cmdline": "sleep 0.05; test \"$COLOUR\" && echo $COLOUR $HOME $BASH_ENV > seen"}"#;
    world.launch_json(processes, 64, 0);
    world.wait(TaskState::Finished);
    let sandbox = fs::canonicalize(world.sandbox()).unwrap();
    let seen = fs::read_to_string(sandbox.join("seen")).unwrap();
    let at = sandbox.display();
    assert_eq!(seen, format!("green {at} {at}/.thermos_profile\n"));
    let meta = fs::metadata(&sandbox).unwrap();
    assert_eq!(meta.mode() & 0o7777, 0o700);
    if Uid::effective().is_root() {
        let nobody = nix::unistd::User::from_name("nobody").unwrap().unwrap();
        let expected = (nobody.uid.as_raw(), nobody.gid.as_raw());
        assert_eq!((meta.uid(), meta.gid()), expected);
        let logs = fs::metadata(sandbox.join(".logs/first/0/stdout")).unwrap();
        assert_eq!((logs.uid(), logs.gid()), expected);
    }
}

#[test]
fn task_gets_its_cgroups_limits_and_oom_score() {
    let root = Directory::new("inside");
    let mut config = config(&root.0);
    config.limits.is_cpu_capped = true;
    config.limits.pids = 77;
    let world = World::open(config);
    let script = "cat /proc/self/oom_score_adj; cat /proc/self/cgroup; echo end; exec sleep 1000";
    let process = format!(
        r#"{{"name": "main", "cmdline": {}}}"#,
        serde_json::Value::from(script)
    );
    world.launch_with(&process, 16, 0, |order| {
        order.resources.cpus = aurora_model::MilliCpus(1_500);
    });
    let output = until("it wrote", || {
        Some(world.output("main")).filter(|it| it.ends_with("end\n"))
    });
    let mut lines = output.lines();
    // An agent's OOM protection is not inherited.
    let score = fs::read_to_string("/proc/self/oom_score_adj").unwrap();
    let score: i32 = score.trim().parse().unwrap();
    assert_eq!(lines.next(), Some(score.max(0).to_string().as_str()));
    if has_cgroups() {
        // Every cgroup that was created contains the task, and all its processes.
        let groups = world.groups();
        assert!(!groups.is_empty());
        let executor = world.executor();
        for group in &groups {
            let inside = fs::read_to_string(group.join("cgroup.procs")).unwrap();
            let inside: Vec<i32> = inside.lines().filter_map(|it| it.parse().ok()).collect();
            assert!(
                inside.contains(&executor),
                "{}: {inside:?}",
                group.display()
            );
            assert!(inside.len() >= 2, "{}: {inside:?}", group.display());
        }
        let inside = lines.filter(|line| line.ends_with("/t-t")).count();
        assert_eq!(inside, groups.len(), "{output}");
        let read = |names: &[&str]| {
            let of = |name: &&str| {
                groups
                    .iter()
                    .find_map(|it| fs::read_to_string(it.join(name)).ok())
            };
            names.iter().find_map(of).map(|it| it.trim().to_owned())
        };
        let memory = read(&["memory.max", "memory.limit_in_bytes"]);
        assert_eq!(memory, Some((24 << 20).to_string()));
        assert_eq!(read(&["pids.max"]), Some("77".to_owned()));
        let quota = read(&["cpu.max"]).or_else(|| read(&["cpu.cfs_quota_us"]));
        let quota = quota.unwrap_or_default();
        assert!(
            ["150000", "150000 100000"].contains(&quota.as_str()),
            "{quota}"
        );
        let weight = read(&["cpu.weight", "cpu.shares"]).unwrap_or_default();
        assert!(["59", "1536"].contains(&weight.as_str()), "{weight}");
    }
    world.kill();
    world.wait(TaskState::Killed);
}

/// A revocable task has the lowest CPU weight and is OOM-killed first.
#[test]
fn revocable_task_has_lowest_priority() {
    let root = Directory::new("lent");
    let world = World::open(config(&root.0));
    let shown = root.0.join("shown");
    fs::create_dir_all(&shown).unwrap();
    fs::set_permissions(&shown, std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
    let line = format!(
        "cat /proc/self/oom_score_adj > {0}/score; cat /proc/self/cgroup > {0}/groups; exec sleep 600",
        shown.display()
    );
    let line = serde_json::Value::from(line);
    let processes = format!(r#"{{"name": "main", "cmdline": {line}}}"#);
    world.launch_with(&processes, 64, 64, |order| {
        order.resources.cpus = aurora_model::MilliCpus(2_000);
        order.is_revocable = true;
    });
    world.wait(TaskState::Running);
    let read = |name: &str| {
        let text = fs::read_to_string(shown.join(name)).ok();
        text.filter(|text| text.ends_with('\n'))
    };
    let score = until("the task has written its OOM score", || read("score"));
    assert_eq!(score.trim(), "900");
    if has_cgroups() {
        let groups = until("the task has written its cgroups", || read("groups"));
        match weight_of(&groups) {
            Some(found) => assert!(["1", "2"].contains(&found.as_str()), "{found}: {groups}"),
            None => skip("the CPU weight of the cgroup is not visible"),
        }
    }
    world.kill();
    world.wait(TaskState::Killed);
}

/// Returns the CPU weight of the cgroup listed in `/proc/PID/cgroup`, for v1 or v2.
fn weight_of(groups: &str) -> Option<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let mounted = |kind: &str, option: &str| {
        let mut lines = mounts
            .lines()
            .map(|line| line.split(' ').collect::<Vec<_>>());
        let found = lines.find(|line| line[2] == kind && line[3].split(',').any(|o| o == option));
        found.map(|line| PathBuf::from(line[1]))
    };
    for line in groups.lines() {
        let parts: Vec<&str> = line.splitn(3, ':').collect();
        let directory = parts[2].trim_start_matches('/');
        let file = match parts[1] {
            "" => mounted("cgroup2", "rw").map(|top| top.join(directory).join("cpu.weight")),
            names if names.split(',').any(|name| name == "cpu") => {
                mounted("cgroup", "cpu").map(|top| top.join(directory).join("cpu.shares"))
            }
            _ => None,
        };
        if let Some(text) = file.and_then(|file| fs::read_to_string(file).ok()) {
            return Some(text.trim().to_owned());
        }
    }
    None
}
