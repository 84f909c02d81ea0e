//! Migration to and from a Mesos cluster, with the manual's steps and commands.

use crate::cluster::{Mesos, arguments, start_scheduler, wait_until_registered};
use crate::lifecycle::{count, lines, service, submit};
use aurora_harness::job::{self, create, id_of, kill};
use aurora_harness::world::{World, text, wait};
use aurora_testkit::skip;
use aurora_thrift::api::ScheduleStatus as S;
use std::fs;
use std::net::TcpListener;
use std::process::Command;

const BACKUP: &str = "scheduler-backup-2020-09-13-12-27";

/// Writes a backup of the running scheduler in Apache Aurora's format. Returns `false` if the Thrift library is
/// missing.
fn write_backup(world: &World, framework: &str) -> bool {
    let Some(python) = std::env::var_os("AURORA_THRIFT_PYTHON") else {
        skip("AURORA_THRIFT_PYTHON is not set");
        return false;
    };
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/thrift_oracle/backup.py");
    let url = format!("http://127.0.0.1:{}/api", world.http_port);
    let mut command = Command::new(python);
    command.arg(program).arg(world.path(BACKUP));
    let out = command.args([&*url, framework]).output().unwrap();
    assert!(out.status.success(), "{}", text(&out));
    true
}

#[test]
fn running_apache_aurora_tasks_are_taken_over() {
    let mut world = World::new("mesos-moving");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    submit(&world, &create("web", 2, true, &service(&world, "starts")));
    wait("the service to run", || {
        count(&world, "web", S::Running) == 2
    });
    let framework = mesos.state()["frameworks"][0]["id"].clone();
    if !write_backup(&world, framework.as_str().unwrap()) {
        return;
    }
    let ids = |world: &World| {
        let tasks = job::tasks(world).unwrap_or_default();
        let mut ids: Vec<String> = tasks.iter().map(id_of).collect();
        ids.sort();
        ids
    };
    let before = ids(&world);
    world.kill_scheduler();

    move_over(&mut world, &mesos);
    wait_until_registered(&world);
    assert_eq!(ids(&world), before);
    assert_eq!(count(&world, "web", S::Running), 2);
    let state = mesos.state();
    assert_eq!(state["frameworks"].as_array().map(Vec::len), Some(1));
    assert_eq!(state["frameworks"][0]["id"], framework);
    let quota = world.client(&["quota", "get", "local/www"]);
    assert!(text(&quota).contains("16"), "{}", text(&quota));
    // The new scheduler controls them.
    submit(&world, &kill("web"));
    wait("the service to terminate", || {
        count(&world, "web", S::Killed) == 2
    });
    assert_eq!(lines(&world, "starts"), 2);
    submit(&world, &create("since", 1, true, &service(&world, "since")));
    wait("a new service", || count(&world, "since", S::Running) == 1);

    go_back(&mut world, &mesos);
    assert_eq!(mesos.state()["frameworks"][0]["id"], framework);
}

/// Steps 2 to 5.
fn move_over(world: &mut World, mesos: &Mesos) {
    // Restore the backup into a new log, without a master.
    put_log_aside(world);
    let path = format!("--path={}", world.path("db").display());
    let out = world.log_tool(&["initialize", &path]);
    assert!(out.status.success(), "{}", text(&out));
    let args = arguments(world, mesos);
    let mut waiting = args.clone();
    waiting.retain(|arg| !arg.starts_with("-mesos_master_address="));
    // A listener that never responds keeps the scheduler unregistered.
    let silent = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let address = silent.local_addr().unwrap();
    waiting.push(format!("-mesos_master_address={address}"));
    waiting.push("-max_registration_delay=1hrs".to_owned());
    world.start_scheduler_as(waiting);
    fs::create_dir_all(world.path("backups")).unwrap();
    fs::copy(world.path(BACKUP), world.path("backups").join(BACKUP)).unwrap();
    let view = world.view();
    let restore = ["admin", "scheduler_restore", "local", BACKUP, "--yes"];
    let restoring = std::thread::spawn(move || view.client(&restore));
    assert_eq!(world.join_scheduler(), 0);

    // The last step, for which the command waits.
    world.start_scheduler_as(args);
    let out = restoring.join().unwrap();
    assert!(out.status.success(), "{}", text(&out));
    assert!(
        text(&out).contains("with 2 active task(s)"),
        "{}",
        text(&out)
    );
}

/// Rolls back: the old scheduler kills the tasks started since the migration and restarts the missing ones.
fn go_back(world: &mut World, mesos: &Mesos) {
    world.kill_scheduler();
    fs::remove_dir_all(world.path("db")).unwrap();
    for name in LOG {
        fs::rename(world.path("old").join(name), world.path(name)).unwrap();
    }
    start_scheduler(world, mesos);
    wait("the old service to run again", || {
        count(world, "web", S::Running) == 2 && lines(world, "starts") == 4
    });
    admin(world, "reconcile_tasks --type=implicit local");
    let is_alone = || {
        mesos.state()["frameworks"][0]["tasks"]
            .as_array()
            .map(Vec::len)
            == Some(2)
    };
    wait("the new service to terminate", is_alone);
    assert_eq!(lines(world, "since"), 1);
}

/// The files that make up a scheduler's log.
const LOG: [&str; 2] = ["db", "replica.key"];

fn put_log_aside(world: &World) {
    let aside = world.path("old");
    fs::create_dir(&aside).unwrap();
    for name in LOG {
        fs::rename(world.path(name), aside.join(name)).unwrap();
    }
}

fn admin(world: &World, command: &str) {
    let words: Vec<&str> = ["admin"].into_iter().chain(command.split(' ')).collect();
    let out = world.client(&words);
    assert!(out.status.success(), "{command}: {}", text(&out));
}

/// The host has the same name with both drivers, as in a real migration.
#[test]
fn cluster_migrates_to_mesos_agents_and_back() {
    let mut world = World::new("mesos-change");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    let mut agent = world.agent_args();
    agent.retain(|arg| !arg.starts_with("-hostname="));
    agent.push("-hostname=localhost".to_owned());
    world.start_scheduler();
    world.start_agent_as(agent);
    world.wait_for_leader();
    submit(&world, &create("web", 2, true, &service(&world, "starts")));
    let runs = |world: &World, started: usize| {
        wait("the service to run", || {
            count(world, "web", S::Running) == 2 && lines(world, "starts") == started
        });
    };
    runs(&world, 2);
    for started in [4, 6] {
        admin(&world, "host_drain --hosts=localhost local");
        wait("the tasks to be pending", || {
            count(&world, "web", S::Pending) == 2
        });
        world.kill_scheduler();
        if started == 4 {
            start_scheduler(&mut world, &mesos);
        } else {
            world.start_scheduler();
            world.wait_for_leader();
        }
        admin(&world, "host_activate --hosts=localhost local");
        runs(&world, started);
    }
}
