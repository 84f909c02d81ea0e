//! Tests of the task host: launch, adoption and termination.

use crate::fixture::{Directory, TIMEOUT, executor_path, processes_of, until};
use aurora_agent::TaskRunner;
use aurora_agent::host::{HostConfig, HostError, LaunchError, TaskHost};
use aurora_base::clock::{self, Instant};
use aurora_executor::checkpoint::{Record, Tail};
use aurora_executor::confined::as_user;
use aurora_executor::paths;
use aurora_model::{JobKey, LaunchOrder, TaskId, TaskReport, TaskState};
use aurora_net::rt;
use aurora_protocol::housekeeping::Housekeeping;
use aurora_protocol::order::Identity;
use aurora_testkit::require_root;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, Uid};
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct Agent {
    pub host: TaskHost,
    pub reports: async_channel::Receiver<TaskReport>,
    work_dir: PathBuf,
}

pub(crate) fn config(root: &Path) -> HostConfig {
    let mut config = HostConfig::new(root.join("work"), executor_path(), "one.example");
    config.kill_wait = Duration::from_secs(5);
    config
}

/// A non-root user that exists on every host.
pub(crate) fn role() -> &'static str {
    "nobody"
}

pub(crate) fn data(cmdline: &str) -> String {
    let cmdline = serde_json::Value::from(cmdline);
    format!(r#"{{"task": {{"processes": [{{"name": "main", "cmdline": {cmdline}}}]}}}}"#)
}

pub(crate) fn order(task: &str, data: &str) -> LaunchOrder {
    LaunchOrder {
        task: TaskId::new(task),
        job: JobKey::new(role(), "test", "job").unwrap(),
        data: data.to_owned(),
        ..aurora_testkit::agents::launch_order()
    }
}

/// Opens a host. A dropped one keeps its lock until its blocking work has ended, which takes long under emulation.
pub(crate) fn open_host(config: &HostConfig) -> (TaskHost, async_channel::Receiver<TaskReport>) {
    until("the work directory is free", || {
        match TaskHost::open(config.clone()) {
            Err(HostError::InUse(_)) => None,
            result => Some(result.unwrap()),
        }
    })
}

impl Agent {
    pub(crate) fn open(config: HostConfig) -> Self {
        let work_dir = config.work_dir.clone();
        let (host, reports) = open_host(&config);
        Self {
            host,
            reports,
            work_dir: fs::canonicalize(work_dir).unwrap(),
        }
    }

    pub(crate) fn launch(&self, task: &str, cmdline: &str) -> Result<(), LaunchError> {
        rt::block_on(self.host.launch(order(task, &data(cmdline))))
    }

    pub(crate) fn kill(&self, task: &str) {
        rt::block_on(self.host.kill(&TaskId::new(task))).unwrap();
    }

    pub(crate) fn known(&self, task: &str) -> Option<TaskReport> {
        let mut all = self.host.reports().into_iter();
        all.find(|it| it.task.as_str() == task)
    }

    /// Waits until the task reports a state.
    pub(crate) fn wait(&self, task: &str, state: TaskState) -> TaskReport {
        let deadline: Instant = clock::now() + TIMEOUT;
        loop {
            if let Some(report) = self.known(task).filter(|it| it.state == state) {
                return report;
            }
            let left = deadline.since(clock::now());
            let next = rt::block_on(rt::timeout(left, self.reports.recv()));
            next.unwrap_or_else(|_| panic!("{task} is not {state:?}: {:?}", self.known(task)))
                .unwrap();
        }
    }

    pub(crate) fn acknowledge(&self, report: &TaskReport) {
        rt::block_on(self.host.acknowledge(&report.task, report.sequence));
    }

    pub(crate) fn directory(&self, task: &str) -> PathBuf {
        self.work_dir.join("tasks").join(task)
    }

    pub(crate) fn sandbox(&self, task: &str) -> PathBuf {
        self.directory(task).join("sandbox")
    }

    pub(crate) fn executor(&self, task: &str) -> i32 {
        let file = File::open(self.directory(task).join("checkpoint")).unwrap();
        match Tail::default().poll(&file).unwrap().first() {
            Some(Record::Header(header)) => header.pid,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn kill_executor(&self, task: &str) {
        kill(Pid::from_raw(self.executor(task)), Signal::SIGKILL).unwrap();
    }

    pub(crate) fn reopen(self, config: HostConfig) -> Self {
        drop(self.host);
        drop(self.reports);
        Self::open(config)
    }

    pub(crate) fn lines(&self, task: &str, file: &str) -> usize {
        let text = fs::read_to_string(self.sandbox(task).join(file)).unwrap_or_default();
        text.lines().count()
    }
}

#[test]
fn other_users_cannot_enter_a_sandbox_or_build_of_any_mode() {
    if !require_root() {
        return;
    }
    let root = Directory::new("host-closed");
    let agent = Agent::open(config(&root.0));
    let script = "chmod 777 .; touch opened; until [ -e go ]; do sleep 0.01; done; ls $PWD/out/";
    let mut order = order("t", &data(script));
    order.runtime.build = Some(aurora_model::Build {
        command: "chmod 777 .; mkdir out".to_owned(),
        outputs: vec!["out".to_owned()],
        ..Default::default()
    });
    rt::block_on(agent.host.launch(order)).unwrap();
    let sandbox = agent.sandbox("t");
    until("the task runs", || sandbox.join("opened").metadata().ok());
    let output = fs::read_link(sandbox.join("out")).unwrap();
    let sandboxes = [&sandbox, output.parent().unwrap()];
    let same_group = Identity {
        uid: 70_001,
        gid: sandbox.metadata().unwrap().gid(),
        is_switched: true,
        ..Identity::default()
    };
    let are_open = || sandboxes.map(|it| as_user(&same_group, || fs::read_dir(it)).is_ok());
    assert_eq!(are_open(), [false, false]);
    // As an earlier release leaves them.
    for parent in sandboxes.map(|it| it.parent().unwrap()) {
        rustix::fs::removexattr(parent, "system.posix_acl_access").unwrap();
        fs::set_permissions(parent, fs::Permissions::from_mode(0o711)).unwrap();
    }
    assert_eq!(are_open(), [true, true]);
    let agent = agent.reopen(config(&root.0));
    assert_eq!(are_open(), [false, false]);
    fs::write(sandbox.join("go"), "").unwrap();
    agent.wait("t", TaskState::Finished);
}

#[test]
fn task_runs_as_its_role_and_finishes() {
    let root = Directory::new("host-run");
    let agent = Agent::open(config(&root.0));
    agent.launch("t", "id -u; id -G; pwd; umask").unwrap();
    let end = agent.wait("t", TaskState::Finished);
    assert_eq!(end.message.as_deref(), Some("Task finished."));
    let log = fs::read_to_string(agent.sandbox("t").join(".logs/main/0/stdout")).unwrap();
    let mut lines = log.lines();
    if Uid::effective().is_root() {
        assert_ne!(lines.next(), Some("0"));
        let groups = lines.next().unwrap();
        assert!(!groups.split(' ').any(|group| group == "0"), "{groups}");
        let sandbox = fs::canonicalize(agent.sandbox("t")).unwrap();
        let sandbox = sandbox.display().to_string();
        assert_eq!(lines.next(), Some(sandbox.as_str()));
        assert_eq!(lines.next(), Some("0022"));
    }
}

#[test]
fn killed_task_reports_killed_and_leaves_no_processes() {
    let root = Directory::new("host-kill");
    let agent = Agent::open(config(&root.0));
    agent.launch("t", "sleep 1000 & sleep 1000").unwrap();
    agent.wait("t", TaskState::Running);
    agent.kill("t");
    agent.kill("t");
    agent.wait("t", TaskState::Killed);
    agent.kill("t");
    assert_eq!(processes_of(&agent.sandbox("t")), Vec::<i32>::new());
}

#[test]
fn kill_right_after_launch_is_not_lost() {
    let root = Directory::new("host-early");
    let agent = Agent::open(config(&root.0));
    for round in 0..8 {
        let name = format!("t{round}");
        agent.launch(&name, "sleep 1000").unwrap();
        agent.kill(&name);
        agent.wait(&name, TaskState::Killed);
        assert_eq!(processes_of(&agent.sandbox(&name)), Vec::<i32>::new());
    }
}

#[test]
fn terminated_task_is_never_restarted() {
    let root = Directory::new("host-again");
    let agent = Agent::open(config(&root.0));
    agent.launch("t", "echo x >> trace").unwrap();
    let end = agent.wait("t", TaskState::Finished);
    agent.launch("t", "echo x >> trace").unwrap();
    // Acknowledging an earlier report does not acknowledge the terminal one.
    let earlier = TaskReport {
        sequence: end.sequence - 1,
        ..end.clone()
    };
    agent.acknowledge(&earlier);
    assert_eq!(agent.known("t"), Some(end.clone()));
    agent.acknowledge(&end);
    assert!(agent.known("t").is_none());
    let again = agent.launch("t", "echo x >> trace");
    assert!(matches!(again, Err(LaunchError::Ended(_))), "{again:?}");
    let agent = agent.reopen(config(&root.0));
    assert!(
        agent.known("t").is_none(),
        "the terminated task must not be reported again"
    );
    let again = agent.launch("t", "echo x >> trace");
    assert!(matches!(again, Err(LaunchError::Ended(_))), "{again:?}");
    assert_eq!(agent.lines("t", "trace"), 1);
}

#[test]
fn running_task_outlives_the_agent_and_is_adopted() {
    let root = Directory::new("host-adopt");
    let agent = Agent::open(config(&root.0));
    let id = agent.host.agent_id();
    agent
        .launch("t", "echo x >> trace; exec sleep 1000")
        .unwrap();
    let before = agent.wait("t", TaskState::Running);
    until("it wrote", || {
        (agent.lines("t", "trace") == 1).then_some(())
    });
    let executor = agent.executor("t");
    let agent = agent.reopen(config(&root.0));
    assert_eq!(agent.host.agent_id(), id);
    assert_eq!(agent.known("t"), Some(before));
    assert_eq!(agent.executor("t"), executor);
    agent.kill("t");
    agent.wait("t", TaskState::Killed);
    assert_eq!(agent.lines("t", "trace"), 1);
}

#[test]
fn exit_during_agent_downtime_is_reported() {
    let root = Directory::new("host-absent");
    let agent = Agent::open(config(&root.0));
    agent
        .launch("t", "until [ -e go ]; do sleep 0.01; done; exit 7")
        .unwrap();
    agent.wait("t", TaskState::Running);
    let (sandbox, executor) = (agent.sandbox("t"), agent.executor("t"));
    drop(agent);
    fs::write(sandbox.join("go"), "").unwrap();
    until("the executor has exited", || {
        let stat = aurora_executor::os::proc::stat(executor);
        stat.is_none_or(|it| it.is_zombie).then_some(())
    });
    let agent = Agent::open(config(&root.0));
    assert_eq!(agent.known("t").unwrap().state, TaskState::Failed);
}

#[test]
fn killed_executor_loses_the_task_and_its_processes() {
    let root = Directory::new("host-sigkill");
    let agent = Agent::open(config(&root.0));
    let script =
        "(setsid bash -c 'trap \"\" TERM; touch away; sleep 1000' &); touch here; sleep 1000";
    agent.launch("t", script).unwrap();
    agent.wait("t", TaskState::Running);
    let sandbox = agent.sandbox("t");
    until("both run", || {
        (sandbox.join("here").exists() && sandbox.join("away").exists()).then_some(())
    });
    agent.kill_executor("t");
    let end = agent.wait("t", TaskState::Lost);
    assert_eq!(
        end.message.as_deref(),
        Some("Executor terminated unexpectedly.")
    );
    assert_eq!(processes_of(&sandbox), Vec::<i32>::new());
}

#[test]
fn without_cgroups_orphan_is_found_by_its_session() {
    let root = Directory::new("host-session");
    let mut config = config(&root.0);
    config.limits.cgroup_root = None;
    let agent = Agent::open(config);
    // Neither its parent nor its environment identifies its task.
    let script = "env -i sh -c 'echo $$ > pid; exec sleep 1000' & sleep 1000; true";
    agent.launch("t", script).unwrap();
    let file = agent.sandbox("t").join("pid");
    let pid: i32 = until("it runs", || {
        let text = fs::read_to_string(&file).ok();
        text.filter(|it| it.ends_with('\n'))?.trim().parse().ok()
    });
    agent.kill_executor("t");
    agent.wait("t", TaskState::Lost);
    let left = aurora_executor::os::proc::stat(pid);
    assert!(left.is_none_or(|it| it.is_zombie), "{left:?}");
}

#[test]
fn executor_death_during_agent_downtime_is_cleaned_up() {
    let root = Directory::new("host-both");
    let agent = Agent::open(config(&root.0));
    agent
        .launch("t", "(setsid sleep 1000 &); touch here; sleep 1000")
        .unwrap();
    let running = agent.wait("t", TaskState::Running);
    let sandbox = agent.sandbox("t");
    until("it runs", || sandbox.join("here").exists().then_some(()));
    let executor = agent.executor("t");
    drop(agent);
    kill(Pid::from_raw(executor), Signal::SIGKILL).unwrap();
    let agent = Agent::open(config(&root.0));
    let end = agent.wait("t", TaskState::Lost);
    assert!(end.sequence > running.sequence);
    assert_eq!(processes_of(&sandbox), Vec::<i32>::new());
    let agent = agent.reopen(config(&root.0));
    assert_eq!(agent.known("t"), Some(end));
}

#[test]
fn unstarted_order_is_started_once_after_restart() {
    let root = Directory::new("host-unstarted");
    let agent = Agent::open(config(&root.0));
    agent.launch("t", "echo x >> trace").unwrap();
    agent.wait("t", TaskState::Finished);
    let order = fs::read(agent.directory("t").join("order")).unwrap();
    let sandbox = agent.sandbox("t");
    drop(agent);
    // Simulate an agent crash between storing the order and starting the executor.
    for file in ["checkpoint", "lock", "control"] {
        fs::remove_file(root.0.join("work/tasks/t").join(file)).unwrap();
    }
    fs::write(root.0.join("work/tasks/t/order"), order).unwrap();
    fs::remove_file(sandbox.join("trace")).unwrap();
    let agent = Agent::open(config(&root.0));
    agent.wait("t", TaskState::Finished);
    let agent = agent.reopen(config(&root.0));
    assert_eq!(agent.known("t").unwrap().state, TaskState::Finished);
    assert_eq!(agent.lines("t", "trace"), 1);
}

#[test]
fn corrupt_order_of_unstarted_task_is_reported_lost() {
    let root = Directory::new("host-damaged");
    let agent = Agent::open(config(&root.0));
    let work = root.0.join("work/tasks/t");
    drop(agent);
    fs::create_dir_all(work.join("sandbox")).unwrap();
    fs::write(work.join("order"), "junk").unwrap();
    let agent = Agent::open(config(&root.0));
    let end = agent.known("t").unwrap();
    assert_eq!(end.state, TaskState::Lost);
    assert_eq!(
        end.message.as_deref(),
        Some("The task's order file is corrupt.")
    );
    let again = agent.reopen(config(&root.0));
    assert_eq!(again.known("t"), Some(end));
}

#[test]
fn executor_flags_can_select_another_user() {
    if !require_root() {
        return;
    }
    let root = Directory::new("host-user");
    let mut config = config(&root.0);
    config.allow_root_tasks = true;
    let agent = Agent::open(config);
    let other = nix::unistd::User::from_name("daemon").unwrap().unwrap();
    for (task, flags, expected) in [
        ("u", "--execute-as-user=daemon", other.uid.as_raw()),
        ("r", "--nosetuid", 0),
    ] {
        let mut order = order(task, &data("id -u"));
        order.setup.flags = flags.to_owned();
        rt::block_on(agent.host.launch(order)).unwrap();
        agent.wait(task, TaskState::Finished);
        let log = agent.sandbox(task).join(".logs/main/0/stdout");
        let user = fs::read_to_string(log).unwrap();
        assert_eq!(user.trim(), expected.to_string(), "{flags}");
    }
}

#[test]
fn directory_without_an_order_is_discarded() {
    let root = Directory::new("host-half");
    fs::create_dir_all(root.0.join("work/tasks/t/sandbox")).unwrap();
    let agent = Agent::open(config(&root.0));
    assert!(agent.known("t").is_none());
    agent.launch("t", "true").unwrap();
    agent.wait("t", TaskState::Finished);
}

#[test]
fn disallowed_role_fails_and_unknown_role_is_rejected() {
    let root = Directory::new("host-role");
    let agent = Agent::open(config(&root.0));
    if !require_root() {
        return;
    }
    let launch = |task, role| {
        let mut order = order(task, &data("true"));
        order.job = JobKey::new(role, "test", "job").unwrap();
        rt::block_on(agent.host.launch(order))
    };
    launch("a", "root").unwrap();
    let reason = agent.wait("a", TaskState::Failed).message.unwrap();
    assert!(reason.contains("as root"), "{reason}");
    let rejected = launch("b", "no-such-user-here");
    assert!(matches!(rejected, Err(LaunchError::MissingUser(_))));
    let agent = agent.reopen(config(&root.0));
    assert_eq!(agent.known("a").unwrap().state, TaskState::Failed);
}

#[test]
fn path_unsafe_task_ids_are_rejected() {
    let root = Directory::new("host-path");
    let agent = Agent::open(config(&root.0));
    for id in ["../x", "", "a/b", ".", "a\0b"] {
        let rejected = agent.launch(id, "true");
        assert!(matches!(rejected, Err(LaunchError::UnsafeId(_))), "{id}");
    }
}

#[test]
fn long_ids_and_long_work_directories_work() {
    let root = Directory::new("host-long");
    let mut config = config(&root.0);
    config.work_dir = root.0.join("d".repeat(200)).join("e".repeat(100));
    let agent = Agent::open(config.clone());
    let id = format!("{}-{}", "j".repeat(600), "unique");
    agent.launch(&id, "exec sleep 1000").unwrap();
    agent.wait(&id, TaskState::Running);
    let agent = agent.reopen(config);
    agent.kill(&id);
    agent.wait(&id, TaskState::Killed);
}

#[test]
fn missing_executor_is_reported_after_bounded_retries() {
    let root = Directory::new("host-missing");
    let mut config = config(&root.0);
    config.executor_path = root.0.join("nothing");
    let agent = Agent::open(config);
    agent.launch("t", "true").unwrap();
    let end = agent.wait("t", TaskState::Lost);
    assert!(end.message.unwrap().contains("did not start"));
}

#[test]
fn stopped_executor_does_not_block_a_kill() {
    let root = Directory::new("host-stopped");
    let mut config = config(&root.0);
    config.kill_wait = Duration::from_millis(100);
    config.stop_timeout = Duration::from_millis(200);
    let agent = Agent::open(config);
    agent.launch("t", "sleep 1000").unwrap();
    agent.wait("t", TaskState::Running);
    kill(Pid::from_raw(agent.executor("t")), Signal::SIGSTOP).unwrap();
    agent.kill("t");
    agent.wait("t", TaskState::Killed);
    assert_eq!(processes_of(&agent.sandbox("t")), Vec::<i32>::new());
}

#[test]
fn work_directory_is_locked_and_stores_the_term() {
    let root = Directory::new("host-lock");
    let agent = Agent::open(config(&root.0));
    assert!(TaskHost::open(config(&root.0)).is_err());
    rt::block_on(agent.host.store_term(7)).unwrap();
    rt::block_on(agent.host.store_term(3)).unwrap();
    assert_eq!(agent.host.highest_term(), 7);
    let agent = agent.reopen(config(&root.0));
    assert_eq!(agent.host.highest_term(), 7);
    // A term that cannot be stored is not accepted; a later attempt stores it.
    let in_the_way = root.0.join("work/fence.new");
    fs::create_dir(&in_the_way).unwrap();
    rt::block_on(agent.host.store_term(9)).unwrap_err();
    assert_eq!(agent.host.highest_term(), 7);
    fs::remove_dir(&in_the_way).unwrap();
    rt::block_on(agent.host.store_term(9)).unwrap();
    let agent = agent.reopen(config(&root.0));
    assert_eq!(agent.host.highest_term(), 9);
}

#[test]
fn terminal_sandboxes_are_removed_by_count_successes_first() {
    let root = Directory::new("host-gc");
    let mut config = config(&root.0);
    config.sandbox_count_max = 2;
    let agent = Agent::open(config.clone());
    agent.launch("failure", "false").unwrap();
    agent.acknowledge(&agent.wait("failure", TaskState::Failed));
    let agent = agent.reopen(config);
    for task in ["a", "b", "c"] {
        agent.launch(task, "true").unwrap();
        let end = agent.wait(task, TaskState::Finished);
        agent.acknowledge(&end);
    }
    until("two sandboxes remain", || {
        let left = fs::read_dir(root.0.join("work/tasks")).unwrap().count();
        // Each has a directory and a link.
        (left == 4).then_some(())
    });
    assert!(agent.sandbox("failure").exists() && agent.sandbox("c").exists());
    agent.host.set_housekeeping(retention(0));
    until("the leader's period applies", || {
        (!agent.sandbox("failure").exists()).then_some(())
    });
}

#[test]
fn terminal_sandboxes_are_removed_by_the_size_of_their_logs() {
    let root = Directory::new("host-gc-size");
    let mut config = config(&root.0);
    // Two logs fit, in addition to that of the last task.
    config.sandbox_log_bytes_max = 2_500_000;
    let agent = Agent::open(config);
    for (task, status, end) in [
        ("a", 1, TaskState::Failed),
        ("b", 0, TaskState::Finished),
        ("c", 0, TaskState::Finished),
        ("d", 0, TaskState::Finished),
    ] {
        // A file system cannot compress random bytes.
        let script = format!("head -c 1000000 /dev/urandom; exit {status}");
        agent.launch(task, &script).unwrap();
        agent.acknowledge(&agent.wait(task, end));
    }
    until("the oldest success is removed", || {
        (!agent.sandbox("b").exists()).then_some(())
    });
    for task in ["a", "c", "d"] {
        assert!(agent.sandbox(task).exists(), "{task}");
    }
}

fn retention(retention_secs: u64) -> Arc<Housekeeping> {
    Arc::new(Housekeeping {
        retention_secs,
        ..Housekeeping::default()
    })
}

#[test]
fn many_concurrent_tasks_each_run_once() {
    let root = Directory::new("host-many");
    let agent = Agent::open(config(&root.0));
    let names: Vec<String> = (0..30).map(|n| format!("t{n}")).collect();
    for name in &names {
        agent.launch(name, "echo x >> trace").unwrap();
    }
    for name in &names {
        agent.wait(name, TaskState::Finished);
        assert_eq!(agent.lines(name, "trace"), 1);
    }
}

#[test]
fn short_and_long_directory_names_are_both_adopted() {
    let root = Directory::new("host-short");
    let agent = Agent::open(config(&root.0));
    let long = "x".repeat(200);
    let tasks = ["old", long.as_str()];
    for task in tasks {
        agent.launch(task, "exec sleep 1000").unwrap();
        agent.wait(task, TaskState::Running);
    }
    // A stored directory may have the task's name instead of a link.
    let short = fs::canonicalize(agent.directory("old")).unwrap();
    fs::remove_file(agent.directory("old")).unwrap();
    fs::rename(short, agent.directory("old")).unwrap();
    let real = fs::canonicalize(agent.directory(&long)).unwrap();
    assert_eq!(real.file_name().unwrap().len(), 10);
    let mut config = config(&root.0);
    config.sandbox_age_max = Some(Duration::ZERO);
    let agent = agent.reopen(config);
    // The agent's own period takes precedence.
    agent.host.set_housekeeping(retention(86_400));
    assert_eq!(agent.host.reports().len(), 2);
    for task in tasks {
        rt::block_on(agent.host.kill(&TaskId::new(task))).unwrap();
        agent.acknowledge(&agent.wait(task, TaskState::Killed));
    }
    until("directories and links are removed", || {
        let mut left = fs::read_dir(root.0.join("work/tasks")).unwrap();
        left.next().is_none().then_some(())
    });
}

#[test]
fn stop_timeout_of_the_job_overrides_those_of_the_host() {
    let root = Directory::new("host-stop-timeout");
    let mut config = config(&root.0);
    config.kill_wait = Duration::from_millis(50);
    config.stop_timeout = Duration::from_millis(100);
    let agent = Agent::open(config);
    let script = "trap 'sleep 1; touch finished; exit' TERM; touch ready; sleep 1000 & wait";
    let mut order = order("t", &data(script));
    order.runtime.stop_timeout_secs = 600;
    rt::block_on(agent.host.launch(order)).unwrap();
    let has = |name: &str| agent.sandbox("t").join(name).exists();
    until("the trap is set", || has("ready").then_some(()));
    agent.kill("t");
    agent.wait("t", TaskState::Killed);
    assert!(has("finished"));
}

/// The scheduler resends a launch only until the first report, so an earlier report would let a crash lose the task.
#[test]
fn task_is_reported_only_once_its_order_is_stored() {
    let root = Directory::new("host-stored");
    let agent = Agent::open(config(&root.0));
    let is_listed = |task: &TaskId| {
        let reports = TaskRunner::stored_reports(&agent.host);
        reports.iter().any(|it| it.task == *task)
    };
    let is_found = |task: &TaskId| TaskRunner::stored_report(&agent.host, task).is_some();
    let mut tasks = Vec::new();
    for number in 0..10 {
        let task = TaskId::new(&format!("t{number}"));
        std::thread::scope(|scope| {
            let launch = scope.spawn(|| agent.launch(task.as_str(), "true").unwrap());
            while !launch.is_finished() {
                if is_listed(&task) || is_found(&task) {
                    let order = agent.directory(task.as_str()).join(paths::ORDER);
                    assert!(order.exists(), "{task} is reported without an order");
                }
                std::thread::yield_now();
            }
        });
        assert!(is_listed(&task) && is_found(&task), "{task}");
        agent.wait(task.as_str(), TaskState::Finished);
        tasks.push(task);
    }
    let agent = agent.reopen(config(&root.0));
    let adopted = TaskRunner::stored_reports(&agent.host);
    assert_eq!(Vec::from_iter(adopted.into_iter().map(|it| it.task)), tasks);
}
