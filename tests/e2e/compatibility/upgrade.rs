//! Upgrades of three hosts from the binaries of earlier releases. Only 0.9.0 runs beside this release, so only its
//! upgrade is rolling and can be rolled back.

use crate::ensemble::chaos::call_with_retries;
use crate::ensemble::failover::{Ensemble, page};
use aurora_base::version::{FEATURE_LEVEL_FLOOR, feature_level};
use aurora_harness::job::{create, id_of, job_of, kill, status_of, tasks_with_retries};
use aurora_harness::releases;
use aurora_harness::world::{AURORA, World, now, role, text, wait};
use aurora_thrift::api::{ScheduleStatus, ScheduledTask, TaskEvent};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};

const HOSTS: usize = 3;

const WEB: &str = r#"
jobs = [Service(
  cluster='local', role='ROLE', environment='devel', name='web', instances=3,
  update_config=UpdateConfig(batch_size=1, watch_secs=1),
  task=Task(
    processes=[Process(name='run', cmdline='exec sleep 1000 # version VERSION.')],
    resources=Resources(cpu=0.05, ram=8*MB, disk=8*MB)))]
"#;

/// Appends a line to a file in its data directory at each start, and copies that file to SEEN.
const DATABASE: &str = r#"
jobs = [Service(
  cluster='local', role='ROLE', environment='devel', name='db', data=[Data('db')],
  task=Task(
    processes=[Process(name='run', cmdline='cd {{data[db]}}; echo row >> rows; cat rows > SEEN; exec sleep 1000')],
    resources=Resources(cpu=0.05, ram=8*MB, disk=8*MB)))]
"#;

/// Three hosts, each with a scheduler and an agent.
struct Cluster {
    agents: [Option<Child>; HOSTS],
    ensemble: Ensemble,
    old: PathBuf,
    /// The client, which is upgraded after the hosts.
    client: PathBuf,
    /// The version of the job `web` in the latest update.
    web_version: usize,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for mut agent in self.agents.iter_mut().filter_map(Option::take) {
            agent.kill().unwrap();
            agent.wait().unwrap();
        }
    }
}

impl Cluster {
    /// Initializes and starts everything with release `commit`.
    fn of_release(commit: &str, name: &str) -> Self {
        let ports = aurora_harness::world::free_ports::<{ 2 * HOSTS }>();
        let mut ensemble = Ensemble::of(&format!("{name}-{commit}"), &ports);
        let old = releases::install(commit, &ensemble.world.path("old"));
        let backups = ensemble.world.path("backups");
        ensemble.flags = vec![
            format!("-backup_dir={}", backups.display()),
            "-allowed_container_types=DOCKER,MESOS".to_owned(),
        ];
        let mut cluster = Self {
            agents: Default::default(),
            ensemble,
            old: old.clone(),
            client: old.clone(),
            web_version: 0,
        };
        for host in 0..HOSTS {
            let path = format!("--path={}", cluster.ensemble.disk(host).display());
            let args = ["log", "initialize", &path].map(str::to_owned);
            let status = cluster.world().spawn(&old, "initialize", &args).wait();
            assert!(status.unwrap().success());
        }
        (0..HOSTS).for_each(|host| cluster.start_scheduler(host, &old));
        cluster.ensemble.wait_for_leader();
        (0..HOSTS).for_each(|host| cluster.replace_agent(host, &old));
        cluster.wait_until_complete();
        cluster
    }

    fn world(&self) -> &World {
        &self.ensemble.world
    }

    fn start_scheduler(&mut self, host: usize, program: &Path) {
        program.clone_into(&mut self.ensemble.members[host].program);
        self.ensemble.start(host);
    }

    /// Stops a scheduler as a package upgrade does.
    fn stop_scheduler(&mut self, host: usize) {
        self.ensemble.signal(host, Signal::SIGTERM);
        self.ensemble.join(host);
    }

    fn replace_scheduler(&mut self, host: usize, program: &Path) {
        self.stop_scheduler(host);
        self.start_scheduler(host, program);
    }

    fn stop_agent(&mut self, host: usize) {
        if let Some(mut agent) = self.agents[host].take() {
            let pid = Pid::from_raw(agent.id().cast_signed());
            nix::sys::signal::kill(pid, Signal::SIGTERM).unwrap();
            agent.wait().unwrap();
        }
    }

    fn replace_agent(&mut self, host: usize, program: &Path) {
        self.stop_agent(host);
        let name = format!("agent{host}");
        let schedulers: Vec<String> = (0..HOSTS).map(|it| self.ensemble.address(it)).collect();
        let own = [
            format!("-hostname=host{host}"),
            "-observer_port=-1".to_owned(),
            format!("-scheduler={}", schedulers.join(",")),
            format!("-work_dir={}", self.world().path(&name).display()),
        ];
        let flag = |arg: &str| arg.split('=').next().unwrap().to_owned();
        let mut args = self.world().agent_args();
        args.retain(|arg| own.iter().all(|it| flag(it) != flag(arg)));
        args.extend(own);
        self.agents[host] = Some(self.world().spawn(program, &name, &args));
    }

    /// Waits until every scheduler votes and every agent is connected.
    fn wait_until_complete(&self) {
        wait("all schedulers and agents", || {
            let leader = self.ensemble.leader();
            let offers = leader.and_then(|it| page(self.ensemble.members[it].http, "/offers"));
            let count = offers.map_or(0, |it| it.matches("\"hostname\"").count());
            count == HOSTS && self.ensemble.all_vote()
        });
    }

    /// Replaces the binaries of one host during a job update.
    fn replace_host(&mut self, host: usize, program: &Path) {
        self.keep_updating();
        self.replace_scheduler(host, program);
        self.replace_agent(host, program);
        self.wait_until_complete();
    }

    fn client(&self, line: &str) -> Output {
        let port = self.ensemble.members[self.ensemble.wait_for_leader()].http;
        let clusters =
            json!([{"name": "local", "scheduler_uri": format!("http://127.0.0.1:{port}")}]);
        fs::write(self.world().path("clusters.json"), clusters.to_string()).unwrap();
        let mut command = Command::new(&self.client);
        command.args(line.split(' '));
        for variable in ["AURORA_CONFIG_ROOT", "HOME"] {
            command.env(variable, &self.world().dir);
        }
        command.output().unwrap()
    }

    fn run(&self, line: &str) -> String {
        let output = self.client(line);
        assert!(output.status.success(), "{line}: {}", text(&output));
        text(&output)
    }

    fn log_tool(&self, command: &str) -> Output {
        let peer = format!("--peer={}", self.ensemble.address(0));
        let key = format!("--key={}", self.world().path("replica.key").display());
        self.world().log_tool(&[command, &peer, &key])
    }

    #[track_caller]
    fn check_level(&self, level: u32) {
        let status = text(&self.log_tool("status"));
        assert!(status.contains(&format!("level    {level}\n")), "{status}");
    }

    /// Counts a text in the log of a host's scheduler.
    fn logged(&self, host: usize, text: &str) -> usize {
        let log = fs::read_to_string(self.world().path(&format!("scheduler{host}.log")));
        log.unwrap().matches(text).count()
    }

    /// Starts the job `db`, and waits for its first row.
    fn start_database(&self) {
        let (file, seen) = (self.world().path("db.aurora"), self.world().path("seen"));
        let job = DATABASE.replace("SEEN", seen.to_str().unwrap());
        fs::write(&file, job.replace("ROLE", &role())).unwrap();
        let key = format!("local/{}/devel/db", role());
        self.run(&format!("job create {key} {}", file.display()));
        self.wait_for_rows(1);
    }

    fn wait_for_rows(&self, count: usize) {
        wait("the rows of the database", || {
            fs::read_to_string(self.world().path("seen"))
                .is_ok_and(|it| it == "row\n".repeat(count))
        });
    }

    /// The number of updates in a state.
    fn updates(&self, status: &str) -> usize {
        let listed = self.run(&format!("update list --status={status} local"));
        listed.matches("/devel/web").count()
    }

    /// Starts the next update of `web` unless one is in progress.
    fn keep_updating(&mut self) {
        if self.updates("ROLLED_FORWARD") < self.web_version {
            return;
        }
        self.web_version += 1;
        let job = WEB.replace("VERSION", &self.web_version.to_string());
        let file = self.world().path("web.aurora");
        fs::write(&file, job.replace("ROLE", &role())).unwrap();
        self.run(&format!(
            "update start local/{}/devel/web {}",
            role(),
            file.display()
        ));
    }

    fn tasks(&self, job: &str, status: ScheduleStatus) -> Vec<ScheduledTask> {
        let mut tasks = tasks_with_retries(self.world());
        tasks.retain(|task| job_of(task) == job && status_of(task) == status);
        tasks
    }

    /// Starts a service that has an instance on every host and records the id of each of its processes.
    fn start_service(&self, name: &'static str) -> Service {
        let pids = self.world().path(&format!("{name}.pids"));
        let line = format!("echo $$ >> {}; exec sleep 1000", pids.display());
        call_with_retries(self.world(), &create(name, 6, true, &line), name);
        let read = || fs::read_to_string(&pids).unwrap_or_default();
        let running = || self.tasks(name, ScheduleStatus::Running);
        wait(name, || running().len() == 6 && read().lines().count() == 6);
        Service {
            name,
            tasks: running().iter().map(id_of).collect(),
            pids: read(),
        }
    }

    /// Runs a job until it fails, and returns its last event.
    fn fail(&self, name: &str, cmdline: &str) -> TaskEvent {
        call_with_retries(self.world(), &create(name, 1, false, cmdline), name);
        wait(name, || {
            !self.tasks(name, ScheduleStatus::Failed).is_empty()
        });
        self.last_event(name)
    }

    fn last_event(&self, failed_job: &str) -> TaskEvent {
        let mut task = self.tasks(failed_job, ScheduleStatus::Failed).remove(0);
        task.task_events.pop().unwrap()
    }

    /// Takes a backup and renames it.
    fn back_up(&self, name: &str) -> String {
        let backups = self.world().path("backups");
        let list = || {
            fs::read_dir(&backups)
                .into_iter()
                .flatten()
                .map(|it| it.unwrap().path())
        };
        let before: BTreeSet<PathBuf> = list().collect();
        self.run("admin scheduler_backup_now local");
        let name = format!("scheduler-backup-{name}");
        let written = list().find(|path| !before.contains(path)).unwrap();
        fs::rename(written, backups.join(&name)).unwrap();
        name
    }

    /// Asserts that the leader reads a backup, and finds the service's tasks in it.
    fn check_backup(&self, backup: &str, service: &Service) {
        self.run(&format!("admin scheduler_stage_recovery local {backup}"));
        let printed = self.run("admin scheduler_print_recovery_tasks local");
        assert!(
            service.tasks.iter().all(|id| printed.contains(id)),
            "{printed}"
        );
        self.run("admin scheduler_unload_recovery local");
    }

    /// Asserts that a service still has its first tasks and processes.
    fn check_undisturbed(&self, service: &Service) {
        let running = self.tasks(service.name, ScheduleStatus::Running);
        let running: BTreeSet<String> = running.iter().map(id_of).collect();
        assert_eq!(running, service.tasks);
        let pids = fs::read_to_string(self.world().path(&format!("{}.pids", service.name)));
        assert_eq!(pids.unwrap(), service.pids);
        for pid in service.pids.lines() {
            let name = fs::read_to_string(format!("/proc/{pid}/comm"));
            assert_eq!(name.unwrap(), "sleep\n");
        }
    }

    /// Kills a service. Its agents report KILLED only if they can read its orders and checkpoints.
    fn kill_service(&self, service: &Service) {
        call_with_retries(
            self.world(),
            &kill(service.name),
            &format!("kill-{}", service.name),
        );
        let killed = || self.tasks(service.name, ScheduleStatus::Killed).len();
        wait("the kill", || killed() == service.tasks.len());
    }

    /// Waits for the last update, and asserts that every update succeeded and no task was lost.
    fn check_updates(&self) {
        wait("the update", || {
            self.updates("ROLLED_FORWARD") == self.web_version
        });
        let version = format!("version {}.", self.web_version);
        let running = format!("{:?}", self.tasks("web", ScheduleStatus::Running));
        assert_eq!(running.matches(&version).count(), 3, "{running}");
        let all = tasks_with_retries(self.world());
        assert!(
            all.iter().all(|it| status_of(it) != ScheduleStatus::Lost),
            "{all:?}"
        );
    }
}

struct Service {
    name: &'static str,
    tasks: BTreeSet<String>,
    pids: String,
}

/// Stops all hosts of a release whose log has `level`, and starts them with this one.
fn upgrade_directly(commit: &str, level: u32) {
    let mut cluster = Cluster::of_release(commit, "direct");
    let new = Path::new(AURORA);
    let first = cluster.start_service("first");
    let has_data = level >= 6;
    if has_data {
        cluster.start_database();
    }
    // One part of the state is in a snapshot, and the other in the entries after it.
    cluster.run("admin scheduler_snapshot local");
    cluster.fail("exit3", "exit 3");
    cluster.run("admin set_quota local someone 7 70MB 700MB");
    let old_backup = cluster.back_up("old");
    cluster.check_level(level);
    cluster.keep_updating();

    (0..HOSTS).for_each(|host| cluster.stop_agent(host));
    (0..HOSTS).for_each(|host| cluster.stop_scheduler(host));
    (0..HOSTS).for_each(|host| cluster.start_scheduler(host, new));
    (0..HOSTS).for_each(|host| cluster.replace_agent(host, new));
    cluster.client = new.to_owned();
    cluster.wait_until_complete();
    cluster.check_level(FEATURE_LEVEL_FLOOR);
    let check_old_state = |cluster: &Cluster| {
        cluster.check_undisturbed(&first);
        assert_eq!(cluster.last_event("exit3").exit_status, Some(3));
        assert!(cluster.run("quota get local/someone").contains("700 MB"));
    };
    check_old_state(&cluster);
    cluster.check_updates();
    cluster.check_backup(&old_backup, &first);

    // Records of the floor follow the old ones in the log, and survive restarts and a snapshot.
    assert_eq!(cluster.fail("abort", "kill -ABRT $$").exit_signal, Some(6));
    (0..2).for_each(|host| cluster.replace_host(host, new));
    cluster.run("admin scheduler_snapshot local");
    cluster.replace_host(2, new);
    let aborted = cluster.last_event("abort");
    assert_eq!(aborted.cause.as_deref(), Some("AGENT_REPORT"));
    check_old_state(&cluster);
    cluster.check_updates();
    cluster.check_backup(&cluster.back_up("new"), &first);

    cluster.run("admin set_quota local someone 8 80MB 800MB");
    let leader = cluster.ensemble.wait_for_leader();
    cluster.run(&format!(
        "admin scheduler_stage_recovery local {old_backup}"
    ));
    // The leader exits, with or without a reply.
    cluster.client("admin scheduler_commit_recovery local");
    cluster.ensemble.join(leader);
    cluster.start_scheduler(leader, new);
    cluster.wait_until_complete();
    cluster.check_level(FEATURE_LEVEL_FLOOR);
    check_old_state(&cluster);
    if has_data {
        let key = format!("local/{}/devel/db", role());
        cluster.run(&format!("job restart --watch-secs=1 {key}"));
        cluster.wait_for_rows(2);
    }
    cluster.kill_service(&first);
}

#[test]
fn release_8001a82_is_upgraded_directly() {
    upgrade_directly("8001a82", 1);
}

#[test]
fn release_8173d58_is_upgraded_directly() {
    upgrade_directly("8173d58", 1);
}

#[test]
fn release_aea4e6b_is_upgraded_directly() {
    upgrade_directly("aea4e6b", 5);
}

#[test]
fn release_7180edc_is_upgraded_directly() {
    upgrade_directly("7180edc", 6);
}

#[test]
fn release_90b6073_is_upgraded_directly() {
    upgrade_directly("90b6073", 7);
}

#[test]
fn release_1571d8e_is_upgraded_directly() {
    upgrade_directly("1571d8e", 8);
}

#[test]
fn release_c00c051_is_upgraded_directly() {
    upgrade_directly("c00c051", 9);
}

#[test]
fn level_is_raised_while_a_member_is_dead() {
    const REJECTION: &str = "runs a release before 0.9.0 (feature level 8)";
    let mut cluster = Cluster::of_release("1571d8e", "dead");
    let (old, new) = (cluster.old.clone(), Path::new(AURORA));
    let first = cluster.start_service("first");

    // One upgraded member neither raises the level nor stops the others.
    cluster.replace_scheduler(0, new);
    wait("the error on all hosts", || {
        (0..HOSTS).all(|host| cluster.logged(host, REJECTION) > 0)
    });
    // The test's requests go to the first scheduler that runs, even if it knows no leader.
    cluster.ensemble.world.http_ports.reverse();
    let second = cluster.start_service("second");
    cluster.ensemble.world.http_ports.reverse();
    cluster.check_level(8);

    cluster.ensemble.kill(2);
    cluster.replace_scheduler(1, new);
    (0..HOSTS).for_each(|host| cluster.replace_agent(host, new));
    cluster.client = new.to_owned();
    cluster.ensemble.wait_for_leader();
    cluster.check_level(FEATURE_LEVEL_FLOOR);
    cluster.run("admin scheduler_snapshot local");

    // Each side reports the other once, although the old release keeps dialing.
    fs::remove_file(cluster.world().path("scheduler2.log")).unwrap();
    let before = cluster.logged(1, REJECTION);
    cluster.start_scheduler(2, &old);
    let started = now();
    wait("the error on both sides", || {
        cluster.logged(2, REJECTION) > 0 && cluster.logged(1, REJECTION) > before
    });
    let third = cluster.start_service("third");
    let intervals = 1 + (now() - started).as_secs() as usize / 30;
    assert!(cluster.logged(1, REJECTION) <= before + intervals);
    assert!(cluster.logged(2, REJECTION) <= 2 * intervals);
    assert!(!cluster.ensemble.all_vote());

    // After its upgrade, it forms a quorum with one other member.
    cluster.replace_scheduler(2, new);
    cluster.wait_until_complete();
    cluster.ensemble.kill(1);
    cluster.ensemble.wait_for_leader();
    cluster.check_level(FEATURE_LEVEL_FLOOR);
    for service in [&first, &second, &third] {
        cluster.check_undisturbed(service);
    }
    cluster.kill_service(&first);
}

#[test]
fn release_c00c051_below_the_floor_is_raised_and_rolled_back() {
    let mut cluster = Cluster::of_release("1571d8e", "below");
    let previous = releases::install("c00c051", &cluster.world().path("previous"));
    let first = cluster.start_service("first");
    (0..HOSTS).for_each(|host| cluster.replace_host(host, &previous));
    cluster.client.clone_from(&previous);
    cluster.check_level(8);

    (0..HOSTS).for_each(|host| cluster.replace_host(host, Path::new(AURORA)));
    cluster.check_level(FEATURE_LEVEL_FLOOR);
    cluster.run("admin scheduler_snapshot local");
    let backup = cluster.back_up("new");

    (0..HOSTS).for_each(|host| cluster.replace_host(host, &previous));
    cluster.check_backup(&backup, &first);
    cluster.check_updates();
    cluster.check_undisturbed(&first);
}

#[test]
fn release_c00c051_is_upgraded_and_rolled_back() {
    let mut cluster = Cluster::of_release("c00c051", "rolling");
    let (old, new) = (cluster.old.clone(), Path::new(AURORA));
    let first = cluster.start_service("first");
    cluster.fail("exit3", "exit 3");
    cluster.run("admin set_quota local someone 7 70MB 700MB");
    let old_backup = cluster.back_up("old");

    (0..HOSTS).for_each(|host| cluster.replace_host(host, new));
    cluster.check_level(9);
    cluster.check_undisturbed(&first);
    cluster.check_backup(&old_backup, &first);
    assert_eq!(cluster.last_event("exit3").exit_status, Some(3));
    let second = cluster.start_service("second");
    cluster.run("admin scheduler_snapshot local");
    let new_backup = cluster.back_up("new");

    (0..HOSTS).for_each(|host| cluster.replace_host(host, &old));
    cluster.check_undisturbed(&first);
    cluster.check_undisturbed(&second);
    cluster.check_backup(&new_backup, &second);
    cluster.kill_service(&second);

    (1..HOSTS).for_each(|host| cluster.replace_host(host, new));
    let rejected = cluster.log_tool("raise-level");
    assert!(!rejected.status.success(), "{}", text(&rejected));
    assert!(
        text(&rejected).contains("Check that every scheduler"),
        "{}",
        text(&rejected)
    );
    cluster.replace_host(0, new);
    cluster.client = new.to_owned();
    let raised = cluster.log_tool("raise-level");
    assert_eq!(
        text(&raised),
        format!("the cluster is at feature level {}\n", feature_level())
    );

    // Records of the new level follow the old ones in the log, and survive restarts and a snapshot.
    assert_eq!(cluster.fail("abort", "kill -ABRT $$").exit_signal, Some(6));
    (0..2).for_each(|host| cluster.replace_host(host, new));
    cluster.run("admin scheduler_snapshot local");
    cluster.replace_host(2, new);
    assert_eq!(
        cluster.last_event("abort").cause.as_deref(),
        Some("AGENT_REPORT")
    );
    assert_eq!(cluster.last_event("abort").exit_signal, Some(6));
    assert!(cluster.run("quota get local/someone").contains("700 MB"));
    cluster.check_backup(&old_backup, &first);
    cluster.check_updates();
    cluster.check_undisturbed(&first);
    cluster.kill_service(&first);
}
