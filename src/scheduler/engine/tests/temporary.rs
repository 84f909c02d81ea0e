//! The temporary tasks of builds and of `aurora run`.

use super::maintenance::{drain, run_all};
use super::world::{World, config, create, key, kill, total};
use crate::command::{
    Command, DataCommand, JobAction, JobCommand, SubmitError, TemporaryCommand, TemporaryKind,
};
use aurora_model::{
    AgentId, Build, Capability, DataDirectory, ScheduleStatus as S, TaskConfig, TaskState,
};
use aurora_policy::update::RECONNECT_GRACE;
use aurora_storage::{JobVersion, Reply, ReplyCode};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(super) fn cluster(hosts: &[&str]) -> World {
    let mut world = World::new(1);
    hosts.iter().for_each(|it| join(&mut world, it));
    world
}

pub(super) fn join(world: &mut World, host: &str) {
    use Capability::{DataIdentity, Runtime};
    let fake = world.agents.entry(AgentId::new(host)).or_default();
    fake.profile.capabilities = [Runtime, DataIdentity].into_iter().collect();
    fake.host = Some(host.to_owned());
    world.agent_up(host);
}

/// A service with data, of which one instance fits on a host.
fn db() -> TaskConfig {
    config("db", |c| {
        c.is_service = true;
        (c.port_names, c.resources.ports) = (BTreeSet::new(), 0);
        c.resources.cpus.0 = total().cpus.0 * 3 / 4;
        c.runtime.build = Some(Build::default());
        let (name, path, of) = ("pg".to_owned(), None, None);
        c.runtime.data = vec![DataDirectory {
            name,
            path,
            of,
            link: None,
        }];
    })
}

fn command(name: &str, kind: TemporaryKind) -> Command {
    let (key, user) = (key(name), "me".to_owned());
    Command::Temporary(Box::new(TemporaryCommand { key, kind, user }))
}

fn start(world: &mut World, name: &str, kind: TemporaryKind) -> Reply {
    world.submit(&command(name, kind))
}

/// Disconnects an agent for longer than the command waits for it.
fn disconnect(world: &mut World, agent: &str, kind: TemporaryKind) {
    world.agent_down(agent);
    let token = world.command(None, &command("early", kind));
    world.turn();
    assert_eq!(world.replies[&token], Err(SubmitError::Reconnecting));
    assert!(hosts(world, "early").is_empty());
    world.pass(RECONNECT_GRACE);
}

fn run(instance: Option<u32>) -> TemporaryKind {
    let job = key("db");
    TemporaryKind::Run { job, instance }
}

fn build(instances: u32) -> TemporaryKind {
    TemporaryKind::Build(JobVersion::configuration(&Arc::new(db()), instances))
}

pub(super) fn hosts(world: &World, name: &str) -> Vec<String> {
    let (tables, job) = (world.tables(), key(name));
    let tasks = tables.active_tasks_of_job(&job);
    tasks
        .filter_map(|it| Some(it.host.as_ref()?.to_string()))
        .collect()
}

#[track_caller]
fn assert_rejected(reply: &Reply, part: &str) {
    assert_eq!(reply.code, ReplyCode::InvalidRequest);
    assert!(reply.messages[0].contains(part), "{reply:?}");
}

#[test]
fn build_runs_on_eligible_hosts_and_takes_no_capacity() {
    let mut world = cluster(&["a", "b", "drained", "gone"]);
    world.agent_up("old");
    disconnect(&mut world, "gone", build(1));
    // Another agent's reconnect does not renew the wait for a host that is down.
    world.agent_down("b");
    world.agent_up("b");
    world.submit(&drain(&["drained"], 0));
    start(&mut world, "first", build(1));
    assert_eq!(hosts(&world, "first"), ["a", "b"]);
    world.submit(&create(db(), 1));
    run_all(&mut world);
    assert_eq!(world.statuses(&key("db")), [S::Running]);
    start(&mut world, "pinned", build(1));
    assert_eq!(hosts(&world, "pinned"), hosts(&world, "db"));
    start(&mut world, "grown", build(2));
    assert_eq!(hosts(&world, "grown"), ["a", "b"]);
}

#[test]
fn run_shares_the_data_of_the_chosen_instance() {
    let mut world = cluster(&["a", "b"]);
    assert_rejected(&start(&mut world, "t", run(None)), "does not exist");
    world.submit(&create(db(), 2));
    run_all(&mut world);
    assert_rejected(&start(&mut world, "t", run(None)), "such as db/0");
    assert_rejected(&start(&mut world, "t", run(Some(2))), "no instance 2");
    let placed = hosts(&world, "db");
    disconnect(&mut world, &placed[0], run(Some(0)));
    assert_rejected(&start(&mut world, "t", run(Some(0))), "not connected");
    start(&mut world, "t", run(Some(1)));
    assert_eq!(hosts(&world, "t"), placed[1..]);
    assert!(world.tables().data().get(&key("t"), 1).is_none());
    world.submit(&kill("db"));
    let remove = Command::Data(DataCommand::Remove {
        job: key("db"),
        instances: BTreeSet::from([1]),
        names: BTreeSet::new(),
        forget: false,
    });
    assert_rejected(&world.submit(&remove), "in use by role/prod/t");
}

#[test]
fn stop_names_an_unreachable_host_with_data() {
    for is_down in [false, true] {
        let mut world = cluster(&["a"]);
        world.submit(&create(db(), 1));
        run_all(&mut world);
        if is_down {
            world.agent_down("a");
        }
        let reply = format!("{:?}", world.submit(&control(JobAction::Stop)));
        assert_eq!(reply.contains("Host a is unreachable"), is_down, "{reply}");
    }
}

#[test]
fn temporary_task_is_not_a_job_and_is_pruned_instead_of_replaced() {
    let mut world = cluster(&["a"]);
    start(&mut world, "t", build(1));
    run_all(&mut world);
    world.transition_all(TaskState::Running, TaskState::Lost);
    world.run_until_idle();
    let tables = world.tables();
    assert_eq!((tables.task_count(), tables.count(S::Lost)), (1, 1));
    assert!(tables.job_record(&key("t")).is_none() && tables.jobs().next().is_none());
    assert_eq!(*tables.owning_job(&key("t")), key("db"));
    assert_rejected(&world.submit(&create(config("t", |_| {}), 1)), "temporary");
    world.pass(Duration::from_secs(700));
    world.turn();
    world.run_until_idle();
    assert_eq!(world.tables().task_count(), 0);
    assert_eq!(world.tables().temporary_jobs().count(), 0);
}

#[test]
fn limit_on_runs_does_not_block_a_build() {
    let mut world = cluster(&["a"]);
    world.submit(&create(db(), 1));
    run_all(&mut world);
    for number in 0..32 {
        assert_eq!(
            start(&mut world, &format!("t{number}"), run(None)),
            Reply::ok()
        );
    }
    assert_rejected(&start(&mut world, "t", run(None)), "limit of 32");
    assert_eq!(start(&mut world, "t", build(1)), Reply::ok());
}

fn control(action: JobAction) -> Command {
    let (job, user) = (key("db"), "me".to_owned());
    Command::Job(JobCommand { job, action, user })
}

/// Returns the names of the builds and runs of `db` that are in this state.
fn names(world: &World, status: S) -> Vec<String> {
    let (tables, job) = (world.tables(), key("db"));
    let tasks = tables
        .temporary_tasks_of(&job)
        .filter(|it| it.status == status);
    tasks.map(|it| it.job().name().to_owned()).collect()
}

#[test]
fn builds_and_runs_end_with_their_job() {
    for end in [
        control(JobAction::Stop),
        control(JobAction::Remove),
        kill("db"),
    ] {
        let mut world = cluster(&["a"]);
        let assert_ends = |world: &mut World, count: usize| {
            start(
                world,
                "db-run-build-1",
                TemporaryKind::AwaitBuild(key("db-run")),
            );
            run_all(world);
            assert_eq!(names(world, S::Running).len(), count);
            assert_eq!(world.submit(&end).code, ReplyCode::Ok);
            assert!(names(world, S::Running).is_empty(), "{end:?}");
            world.skip(5);
        };
        // Its key has the same prefix, but it belongs to another job.
        let other = Arc::new(TaskConfig {
            job: key("db-run"),
            ..db()
        });
        start(
            &mut world,
            "db-run-build-1",
            TemporaryKind::Build(JobVersion::configuration(&other, 1)),
        );
        start(&mut world, "db-build-1", build(1));
        assert_ends(&mut world, 1);
        assert!(world.tables().job_record(&key("db")).is_none());

        world.submit(&create(db(), 1));
        run_all(&mut world);
        start(&mut world, "db-build-2", build(1));
        start(&mut world, "db-run-1", run(None));
        assert_ends(&mut world, 2);
        start(&mut world, "db-run-2", run(None));
        assert_ends(&mut world, 1);
        assert_eq!(world.statuses(&key("db-run-build-1")), [S::Running]);
    }
}

#[test]
fn latest_builds_and_runs_stay_until_the_job_is_removed() {
    let mut world = cluster(&["a"]);
    world.submit(&create(db(), 1));
    run_all(&mut world);
    start(&mut world, "db-build-1", build(1));
    for number in (1..8).rev() {
        start(&mut world, &format!("db-run-{number}"), run(None));
        run_all(&mut world);
        world.submit(&control(JobAction::Stop));
        world.skip(5);
    }
    world.skip(700);
    assert_eq!(
        names(&world, S::Killed).join(" "),
        "db-build-1 db-run-1 db-run-2 db-run-3 db-run-4 db-run-5"
    );
    world.submit(&control(JobAction::Remove));
    world.skip(700);
    assert_eq!(world.tables().temporary_jobs().count(), 0);
}
