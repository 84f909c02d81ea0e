//! Scenario tests of the order of backups in a round.

use super::cron::{cron_config, minutes, ok, schedule, start};
use super::world::{World, config, create, key};
use crate::command::{Command, DataCommand};
use crate::data::rounds::round_start_time;
use aurora_base::clock::Timestamp;
use aurora_model::{
    AgentId, Backup, BackupRecord, Capability, CronCollisionPolicy, DataDirectory, TaskConfig,
    TaskState,
};
use aurora_protocol::driver::DriverEvent;
use aurora_testkit::tasks;
use std::collections::BTreeSet;

/// Has the hourly backup jobs `files` and `sql`, of which only the second makes a dump.
fn world() -> World {
    world_with(|_| {})
}

fn world_with(change_sql: impl Fn(&mut TaskConfig)) -> World {
    let mut world = World::new(1);
    let capabilities = [
        Capability::Runtime,
        Capability::Recovery,
        Capability::DataIdentity,
    ];
    let agent = world.agents.entry(AgentId::new("a")).or_default();
    agent.profile.capabilities = capabilities.into_iter().collect();
    world.agent_up("a");
    let directory =
        |name: &str, of: Option<&str>| DataDirectory::new(name.into(), None, of.map(Into::into));
    let own = vec![directory("files", None), directory("sql", None)];
    world.submit(&create(config("site", |it| it.runtime.data = own), 1));
    super::maintenance::run_all(&mut world);
    for (name, dump) in [("files", None), ("sql", Some("dump".to_owned()))] {
        let job = cron_config(name, |it| {
            it.runtime.data = vec![directory(name, Some("site"))];
            it.runtime.backup = Some(Box::new(Backup {
                dump,
                ..Backup::default()
            }));
            if name == "sql" {
                change_sql(it);
            }
        });
        ok(
            &mut world,
            &schedule(job, "0 * * * *", CronCollisionPolicy::CancelNew, 1),
        );
    }
    world
}

/// Lets an hour pass, and ends each task within a minute. The first `failures` of `sql` fail. Returns the jobs of the
/// tasks in their order, and their rounds.
fn run_hour(world: &mut World, mut failures: u32) -> (String, BTreeSet<Option<Timestamp>>) {
    let (mut order, mut rounds) = (Vec::new(), BTreeSet::new());
    for _ in 0..60 {
        minutes(world, 1);
        world.run_until_idle();
        let mut assigned = Vec::new();
        for name in ["files", "sql"] {
            let task = world.tables().active_instance(&key(name), 0).cloned();
            assigned.extend(task.filter(|it| it.agent.is_some()).map(|it| (name, it)));
        }
        assert!(
            assigned.len() <= 1,
            "the files must wait for a running dump"
        );
        if let Some((name, task)) = assigned.pop() {
            order.push(name);
            rounds.insert(round_start_time(&world.tables(), &key(name)));
            let fails = name == "sql" && failures > 0;
            failures -= u32::from(fails);
            let state = if fails {
                TaskState::Failed
            } else {
                TaskState::Finished
            };
            world.pass(std::time::Duration::from_millis(1));
            world.report(&AgentId::new("a"), &task.id, state);
        }
    }
    (order.join(" "), rounds)
}

#[test]
fn files_follow_the_database_and_are_saved_again_after_its_retry() {
    let mut world = world();
    let (order, first) = run_hour(&mut world, 0);
    assert_eq!(order, "sql files");
    let (order, second) = run_hour(&mut world, 4);
    assert!(
        order.ends_with("sql files") && order.matches("files").count() == 2,
        "{order}"
    );
    assert!(first.len() == 1 && second.len() == 1 && first < second && !first.contains(&None));
}

#[test]
fn dump_precedes_a_directory_with_sqlite() {
    let mut world = world();
    ok(&mut world, &start("files"));
    world.run_until_idle();
    let tables = world.tables();
    let task = tables.active_instance(&key("files"), 0).unwrap();
    let mut report = tasks::report(task.id.clone(), 100, TaskState::Finished, world.now.wall);
    let record = BackupRecord {
        has_sqlite: true,
        ..BackupRecord::default()
    };
    report
        .backups
        .insert(tables.pin_of(task).unwrap().claims["files"].id, record);
    let agent = AgentId::new("a");
    world
        .engine
        .handle_driver(world.now, DriverEvent::Status { agent, report });
    world.report(&AgentId::new("a"), &task.id, TaskState::Finished);
    world.run_until_idle();
    assert!(
        world.tables().pin_of(task).unwrap().claims["files"]
            .backup
            .has_sqlite
    );
    assert_eq!(run_hour(&mut world, 0).0, "sql files");
}

#[test]
fn dump_that_cannot_start_does_not_hold_up_the_files() {
    let mut world = world_with(|it| it.resources.ram_mb = 4_096);
    assert_eq!(run_hour(&mut world, 0).0, "files");
}

#[test]
fn backup_that_is_started_as_a_cron_job_is_in_no_round() {
    let mut world = world();
    ok(&mut world, &start("files"));
    assert!(world.tables().active_instance(&key("files"), 0).is_some());
    assert_eq!(round_start_time(&world.tables(), &key("files")), None);
    let (jobs, user) = ([key("sql")].into(), "u".to_owned());
    ok(
        &mut world,
        &Command::Data(DataCommand::BackUp { jobs, user }),
    );
    assert!(round_start_time(&world.tables(), &key("sql")).is_some());
}
