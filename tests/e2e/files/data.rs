//! Data directories with the real programs, on two hosts.

use crate::hosts::commands::wait_for;
use crate::images::containers;
use aurora_harness::engine;
use aurora_harness::job;
use aurora_harness::job::status_of;
use aurora_harness::world::{AURORA, World, free_port, kill_all_below, role, text, wait};
use aurora_net::keyring::{Keyring, machine_file};
use aurora_thrift::api::ScheduleStatus as S;
use aurora_thrift::service::{ForceTaskState, Request};
use serde_json::Value;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// Appends a line at each start. A concurrent user of the directory would fail to acquire the lock.
const JOB: &str = "
line = 'cd {{data[pg]}}; exec 9>>lock; flock -n 9 || touch overlap; echo start >> starts; exec sleep 1000'
jobs = [Job(cluster='local', role='ROLE', environment='prod', name='db', service=True, data=[Data('pg')],
            task=Task(processes=[Process(name='main', cmdline=line)],
                      resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB)))]
";

pub(super) struct Agent(Child);

impl Drop for Agent {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

pub(super) struct Cluster {
    pub(super) world: World,
    key: String,
}

impl Cluster {
    pub(super) fn start(name: &str) -> Self {
        let mut world = World::new(name);
        world.flags = vec!["-flapping_task_threshold=1ms".to_owned()];
        fs::write(world.path("db.aurora"), JOB.replace("ROLE", &role())).unwrap();
        world.start_scheduler();
        world.wait_for_leader();
        let key = format!("local/{}/prod/db", role());
        Self { world, key }
    }

    pub(super) fn agent(&self, host: &str) -> Agent {
        let replaced = ["-hostname=", "-observer_port=", "-work_dir="];
        let mut args = self.world.agent_args();
        args.retain(|arg| !replaced.iter().any(|flag| arg.starts_with(flag)));
        args.push(format!("-hostname={host}"));
        args.push(format!("-observer_port={}", free_port()));
        args.push(format!("-work_dir={}", self.world.path(host).display()));
        let agent = Agent(self.world.spawn(Path::new(AURORA), host, &args));
        wait_for(&self.world, host, "/agent/connected", &true.into());
        agent
    }

    fn command(&self, line: &str) -> (bool, String) {
        let file = self.world.path("db.aurora").display().to_string();
        let line = line.replace("KEY", &self.key).replace("FILE", &file);
        let output = self.world.client(&line.split(' ').collect::<Vec<_>>());
        (output.status.success(), text(&output))
    }

    pub(super) fn run(&self, line: &str) -> String {
        let (is_ok, output) = self.command(line);
        assert!(is_ok, "{line}: {output}");
        output
    }

    pub(super) fn fails(&self, line: &str, expected: &str) {
        let (is_ok, output) = self.command(line);
        assert!(!is_ok && output.contains(expected), "{line}: {output}");
    }

    fn wait_for_status(&self, expected: &str) {
        wait(expected, || self.run("job status KEY").contains(expected));
    }

    fn wait_for_advice_to_keep_copy_on(&self, host: &str) {
        let problem = format!("has another copy on {host}");
        wait(&problem, || {
            let report = self.command("doctor").1;
            report.contains(&problem)
                && report.contains("Keep every copy")
                && !report.contains("delete")
        });
        assert!(
            self.run("data list")
                .contains("may be the only current one")
        );
    }

    pub(super) fn list(&self) -> Value {
        serde_json::from_str(&self.run("data list db --json")).unwrap()
    }

    /// Moves only the pin, by disconnecting its host meanwhile.
    fn move_pin(&self, source: Agent, from: &str, to: &str) -> Agent {
        drop(source);
        wait("the disconnect", || {
            self.list()[0]["host_connected"] == false
        });
        assert!(
            self.run(&format!("data move db {to}"))
                .contains("Only the pin has moved")
        );
        self.agent(from)
    }

    pub(super) fn directory(&self, host: &str) -> PathBuf {
        let below = format!("{host}-data/{}/prod/db/0/pg", role());
        self.world.path(&below)
    }

    pub(super) fn wait_for_starts(&self, host: &str, count: usize) {
        let directory = self.directory(host);
        wait(&format!("start {count} on {host}"), || {
            let starts = fs::read_to_string(directory.join("starts")).unwrap_or_default();
            let tasks = job::tasks(&self.world).unwrap_or_default();
            starts.lines().count() == count && tasks.iter().any(|it| status_of(it) == S::Running)
        });
        assert!(!directory.join("overlap").exists());
    }
}

#[test]
fn data_stays_on_its_host_until_it_is_moved_or_removed() {
    let cluster = Cluster::start("data-life");
    let one = cluster.agent("one");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 1);
    let directory = cluster.directory("one");
    let found = directory.metadata().unwrap();
    let user = nix::unistd::User::from_name(&role()).unwrap().unwrap();
    assert_eq!(
        (found.uid(), found.mode() & 0o7777),
        (user.uid.as_raw(), 0o700)
    );
    let two = cluster.agent("two");
    cluster.fails("data remove db --yes", "in use");
    cluster.fails("data move db two", "in use");

    let drained = cluster.run("admin sla_host_drain local --hosts=one --force_drain_timeout=1s");
    assert!(
        drained.contains("/db/0 is pinned to one by its data 'pg'"),
        "{drained}"
    );
    cluster.wait_for_status("Data 'pg' is on host one: the host is drained");
    cluster.run("admin host_activate local --hosts=one");
    cluster.wait_for_starts("one", 2);

    // The pin was moved before the data was copied, so the task waits for the directory.
    cluster.run("job killall KEY");
    assert_eq!(cluster.list()[0]["state"], "IDLE");
    let _one = cluster.move_pin(one, "one", "two");
    cluster.run("job create KEY FILE");
    cluster.wait_for_status("Data 'pg' is missing on host two");
    let (from, to) = (cluster.world.path("one-data"), cluster.world.path("copy"));
    let copied = Command::new("cp").arg("-a").args([&from, &to]).status();
    assert!(copied.unwrap().success());
    fs::rename(to, cluster.world.path("two-data")).unwrap();
    cluster.wait_for_starts("two", 3);

    // The first host still has the older copy.
    cluster.run("job killall KEY");
    let two = cluster.move_pin(two, "two", "one");
    wait("the fault", || {
        cluster
            .run("data list")
            .contains("unusable: it is an older copy")
    });
    cluster.wait_for_advice_to_keep_copy_on("two");
    wait("the size", || {
        cluster.list()[0]["copy"]["size_bytes"].as_u64() > Some(0)
    });
    cluster.run("job create KEY FILE");
    cluster.wait_for_status("Data 'pg' on host one is not current");
    cluster.run("data move --accept db one");
    cluster.wait_for_starts("one", 3);
    cluster.run("job killall KEY");
    cluster.run("data move --accept db two");
    cluster.fails("data remove db", "--yes");
    drop(two);
    wait("the disconnect", || {
        cluster.list()[0]["host_connected"] == false
    });
    cluster.fails("data remove db/0 pg --yes", "stays queued");
    assert!(cluster.directory("two").exists());
    let _two = cluster.agent("two");
    wait("the deletion", || cluster.list()[0].is_null());
    assert!(!cluster.directory("two").exists());
    assert!(directory.join("starts").exists());
    assert!(cluster.world.scheduler_log().contains("removeData"));
}

/// Changes two facts in a daemon's record of its machine, so that it takes itself for a clone.
fn pretend_copied(record: &Path) {
    let facts = fs::read_to_string(record).unwrap();
    let facts = facts
        .replace("name ", "name former-")
        .replace("directory ", "directory 1");
    fs::write(record, facts).unwrap();
}

#[test]
fn clone_gets_the_data_only_if_the_only_scheduler_was_copied_with_it() {
    let mut cluster = Cluster::start("data-restored");
    let mut agent = cluster.agent("one");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 1);

    // The whole machine is restored, first under its name and then under another one.
    for (host, starts) in [("one", 2), ("two", 3)] {
        drop(agent);
        cluster.world.kill_scheduler();
        kill_all_below(&cluster.world.path("one"));
        pretend_copied(&machine_file(&cluster.world.path("db")));
        pretend_copied(&cluster.world.path("one/machine"));
        for suffix in ["", "-data"] {
            let [from, to] = ["one", host].map(|it| cluster.world.path(&format!("{it}{suffix}")));
            fs::rename(from, to).unwrap();
        }
        cluster.world.start_scheduler();
        cluster.world.wait_for_leader();
        agent = cluster.agent(host);
        cluster.wait_for_starts(host, starts);
    }
    assert!(!cluster.run("host list").contains("one"));
    cluster.run("host rotate-keys");

    // Only the agent is copied, so its original may still be running.
    cluster.run("job killall KEY");
    drop(agent);
    cluster.world.kill_scheduler();
    Keyring::reset(&cluster.world.path("db"));
    pretend_copied(&cluster.world.path("two/machine"));
    cluster.world.start_scheduler();
    cluster.world.wait_for_leader();
    let _clone = cluster.agent("two");
    cluster.wait_for_advice_to_keep_copy_on("two");
    cluster.run("job create KEY FILE");
    cluster.wait_for_status("only a clone of it is connected");
}

#[test]
fn next_task_waits_for_the_processes_of_a_reset_work_directory() {
    let cluster = Cluster::start("data-reset");
    let one = cluster.agent("one");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 1);
    let first = job::id_of(&job::tasks_with_retries(&cluster.world)[0]);
    let survivors = aurora_harness::world::processes_below(&cluster.world.path("one/tasks"));
    drop(one);
    fs::remove_dir_all(cluster.world.path("one")).unwrap();
    wait("the disconnect", || {
        cluster.list()[0]["host_connected"] == false
    });
    let _one = cluster.agent("one");
    // Avoids waiting for the old agent's timeout.
    let lose = Request::ForceTaskState(Box::new(ForceTaskState {
        task_id: Some(first),
        status: Some(S::Lost),
    }));
    job::call(&cluster.world, &lose, None);
    cluster.wait_for_status("still in use by process");
    for pid in survivors {
        let pid = nix::unistd::Pid::from_raw(pid.cast_signed());
        nix::sys::signal::kill(pid, nix::sys::signal::SIGKILL).unwrap_or_default();
    }
    cluster.wait_for_starts("one", 2);
    cluster.run("job killall KEY");
    let removed = cluster.run("data remove KEY --yes");
    assert!(removed.contains("Deleted 'pg'"), "{removed}");
    assert!(!cluster.directory("one").exists());
}

/// A job that copies the service's file, and keeps the directory open.
const SHARING: &str = "
reader = Process(name='main', cmdline='cd {{data[pg]}}; cp starts backup; exec sleep 1000')
jobs += [jobs[0](name='backup', data=[Data('pg', of='db')], task=jobs[0].task()(processes=[reader]))]
";

#[test]
fn run_is_listed_while_it_uses_the_data_of_a_stopped_job() {
    let cluster = Cluster::start("data-run");
    let _one = cluster.agent("one");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 1);
    cluster.run("stop db");
    let sharer = || {
        cluster.list()[0]["shared_by"][0]
            .as_str()
            .map(str::to_owned)
    };
    assert_eq!(sharer(), None);
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.command("run db -- sleep 120"));
        wait("the run", || sharer().is_some());
        cluster.run(&format!(
            "job killall local/{}/prod/{}",
            role(),
            sharer().unwrap()
        ));
    });
    wait("the end of the run", || sharer().is_none());
}

#[test]
fn job_that_shares_data_does_not_delay_its_owner() {
    let cluster = Cluster::start("data-shared");
    let _one = cluster.agent("one");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 1);
    let file = JOB.replace("ROLE", &role()) + SHARING;
    fs::write(cluster.world.path("db.aurora"), &file).unwrap();
    cluster.run(&format!("job create local/{}/prod/backup FILE", role()));
    let backup = cluster.directory("one").join("backup");
    wait("the backup", || {
        fs::read(&backup).is_ok_and(|it| it == b"start\n")
    });
    cluster.run("job killall KEY");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 2);
    cluster.run("job killall KEY");
    cluster.fails("data remove db --yes", "prod/backup");
    cluster.fails("data remove db", "The data is in use");
    let listed = cluster.run("data list");
    assert!(listed.contains("in use, shared with backup"), "{listed}");
    let cron = file.replace(
        "of='db')]",
        "of='gone')], service=False, cron_schedule='0 3 1 1 *'",
    );
    fs::write(
        cluster.world.path("db.aurora"),
        cron.replace("'backup'", "'nightly'"),
    )
    .unwrap();
    cluster.run(&format!("cron schedule local/{}/prod/nightly FILE", role()));
    wait("the problem", || {
        cluster
            .command("doctor")
            .1
            .contains("nightly could not start")
    });
    for (declared, expected) in [
        (
            ", of='bd'",
            "cannot start until instance 0 of bd has created data 'pg'",
        ),
        ("", "no longer shares data 'pg' of db"),
    ] {
        let alone = file
            .replace(", of='db'", declared)
            .replace("jobs +=", "jobs =");
        fs::write(cluster.world.path("db.aurora"), alone).unwrap();
        let plan = cluster.command("deploy --dry-run FILE").1;
        assert!(plan.contains(expected), "{plan}");
    }
    let reversed = "jobs = [Job(name='migrate', command='true', data=Data('d', of='web')),\n\
Service(name='web', command='sleep 60', data=Data('d'))]";
    fs::write(cluster.world.path("db.aurora"), reversed).unwrap();
    let plan = cluster.command("deploy --dry-run FILE").1;
    assert!(plan.contains("deploy web first"), "{plan}");
}

#[test]
fn copy_from_the_last_run_is_outdated_and_is_not_adopted_later() {
    let cluster = Cluster::start("data-live-copy");
    let one = cluster.agent("one");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 1);
    let (from, to) = (
        cluster.world.path("one-data"),
        cluster.world.path("two-data"),
    );
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&from, &to])
            .status()
            .unwrap()
            .success()
    );
    cluster.run("job killall KEY");
    let two = cluster.agent("two");
    let record = cluster.directory("two").with_file_name(".user");
    wait("the mark", || {
        fs::read_to_string(&record)
            .unwrap()
            .contains("\"is_superseded\":true")
    });
    let _one = cluster.move_pin(one, "one", "two");
    cluster.run("job create KEY FILE");
    cluster.wait_for_status("older copy (generation 1 instead of 2)");
    cluster.run("job killall KEY");
    cluster.run("data move db one");
    cluster.run("data remove db --yes");
    drop(two);
    wait_for(&cluster.world, "two", "/agent/connected", &false.into());
    let _two = cluster.agent("two");
    cluster.run("admin sla_host_drain local --hosts=one --force_drain_timeout=1s");
    cluster.run("job create KEY FILE");
    cluster.wait_for_status("a move has left it behind");
    cluster.run("data move --accept db two");
    cluster.wait_for_starts("two", 2);
}

#[test]
fn data_is_mounted_in_containers() {
    let Some(engine) = engine::start("data") else {
        return;
    };
    let world = containers::world("data-containers", &engine, &[], &[]);
    let (name, tag) = &engine.image;
    let data = "data=[Data('a', path='/srv/a'), Data('b')]";
    let docker = format!("Docker(image='{name}:{tag}'), {data}");
    let image = format!("Mesos(image=DockerImage(name='{name}', tag='{tag}')), {data}");
    let jobs = [("docker", docker.as_str()), ("image", image.as_str())];
    let line = "echo {{data[a]}} > /srv/a/file && echo b > {{data[b]}}/file";
    let file = containers::job_file(&world, line, &jobs);
    for (name, _) in jobs {
        let created = containers::create(&world, &file, name);
        let task = containers::wait_for_terminal_task(&world, name);
        let message = containers::last_message(&task);
        assert_eq!(status_of(&task), S::Finished, "{created}{message}");
        let instance = world.path(&format!("agent-data/nobody/devel/{name}/0"));
        let read = |name: &str| fs::read_to_string(instance.join(name).join("file")).unwrap();
        assert_eq!((&*read("a"), &*read("b")), ("/srv/a\n", "b\n"));
    }
}
