//! Services with one instance per host.

use super::guarded_updates::guarded;
use super::updates::{start, version};
use super::world::{World, config, create, key};
use crate::command::{AdminCommand, Command, DataCommand, JobAction, JobCommand};
use aurora_model::{
    AgentId, Attribute, Capability, Constraint, ConstraintKind, DataDirectory, PartitionPolicy,
    ScheduleStatus as T, SlaPolicy, TaskConfig, TaskState, UpdateStatus as S,
};
use aurora_storage::ReplyCode;
use std::collections::BTreeSet;

/// Returns a version of the job as validation leaves it.
pub(super) fn per_host(number: i64) -> TaskConfig {
    let mut config = version("j", number);
    (config.is_service, config.runtime.is_per_host) = (true, true);
    config.constraints.insert(Constraint {
        name: "host".to_owned(),
        kind: ConstraintKind::Limit(1),
    });
    config.partition_policy = Some(PartitionPolicy {
        reschedule: false,
        delay_secs: 0,
    });
    config
}

fn without_host(mut config: TaskConfig, host: &str) -> TaskConfig {
    let (negated, values) = (true, [host.to_owned()].into());
    config.constraints.insert(Constraint {
        name: "host".to_owned(),
        kind: ConstraintKind::Value { negated, values },
    });
    config
}

pub(super) fn join(world: &mut World, name: &str) {
    let agent = world.agents.entry(AgentId::new(name)).or_default();
    agent.profile.capabilities = agent.profile.capabilities.with(Capability::Runtime);
    agent.attributes = vec![Attribute {
        name: "host".to_owned(),
        values: [agent.host.as_deref().unwrap_or(name).to_owned()].into(),
    }];
    world.agent_up(name);
    world.run_all();
}

pub(super) fn deployed(config: TaskConfig) -> World {
    deployed_in(World::new(5), config)
}

fn deployed_in(mut world: World, config: TaskConfig) -> World {
    for name in ["a", "b", "c"] {
        join(&mut world, name);
    }
    assert_eq!(deploy(&mut world, config), S::RolledForward);
    world
}

fn deploy(world: &mut World, config: TaskConfig) -> S {
    let update = world.started(&start(config, 1, guarded(1)));
    world.conclude(&update).0
}

/// Lists the host and version of each active task, and its state unless it is running.
fn layout(world: &World) -> String {
    let (tables, job) = (world.tables(), key("j"));
    let tasks = tables.active_tasks_of_job(&job).map(|it| {
        let host = it.host.as_deref().unwrap_or("_");
        let number = it.config.resources.cpus.0 - 100;
        match it.status {
            T::Running => format!("{host}{number}"),
            status => format!("{host}{number}:{status}"),
        }
    });
    let mut tasks: Vec<_> = tasks.collect();
    tasks.sort();
    tasks.join(" ")
}

pub(super) fn control(world: &mut World, config: &TaskConfig, action: JobAction) -> ReplyCode {
    let (job, user) = (config.job.clone(), "jane".to_owned());
    let reply = world.submit(&Command::Job(JobCommand { job, action, user }));
    world.run_all();
    reply.code
}

fn drain(world: &mut World, host: &str) {
    world.submit(&Command::Admin(AdminCommand::DrainHosts {
        hosts: [host.to_owned()].into(),
        default_policy: SlaPolicy::Count {
            count: 0,
            duration_secs: 0,
        },
        timeout_secs: 0,
    }));
    world.run_all();
}

fn activate(world: &mut World, host: &str) {
    let hosts = [host.to_owned()].into();
    world.submit(&Command::Admin(AdminCommand::EndMaintenance { hosts }));
    world.run_all();
}

#[test]
fn instances_follow_the_matching_hosts() {
    let config = without_host(per_host(1), "e");
    let mut world = deployed(config.clone());
    join(&mut world, "d");
    join(&mut world, "e");
    assert_eq!(layout(&world), "a1 b1 c1 d1");
    drain(&mut world, "b");
    assert_eq!(layout(&world), "a1 c1 d1");
    assert_eq!(world.submit(&start(config, 1, guarded(1))).result, None);
    activate(&mut world, "b");
    assert_eq!(layout(&world), "a1 b1 c1 d1");
    deploy(&mut world, without_host(per_host(2), "a"));
    assert_eq!(layout(&world), "b2 c2 d2 e2");
}

#[test]
fn job_without_hosts_keeps_one_pending_instance() {
    let mut world = deployed(per_host(1));
    for host in ["a", "b", "c"] {
        drain(&mut world, host);
    }
    assert_eq!(layout(&world), "_1:PENDING");
    activate(&mut world, "a");
    activate(&mut world, "c");
    assert_eq!(layout(&world), "a1 c1");
}

#[test]
fn full_host_leaves_an_instance_pending() {
    let mut world = deployed(per_host(1));
    control(&mut world, &per_host(1), JobAction::Stop);
    world.submit(&create(
        config("large", |it| it.resources.ram_mb = 4_050),
        1,
    ));
    world.run_all();
    control(&mut world, &per_host(1), JobAction::Start);
    world.skip(60);
    assert_eq!(layout(&world).matches("PENDING").count(), 1);
    assert_eq!(world.reasons(), ["Insufficient: RAM"]);
    let (_, reason) = world.engine.forecast().misfit(&per_host(2), 1).unwrap();
    assert!(reason.starts_with("does not fit on host "), "{reason}");
}

#[test]
fn dead_host_does_not_hold_up_an_update() {
    for (host, down_secs) in [("a", 0), ("b", 400), ("c", 40)] {
        let world = World::with(5, |it| {
            it.unreachable_agent_grace = std::time::Duration::from_secs(300)
        });
        let mut world = deployed_in(world, per_host(1));
        world.agent_down(host);
        world.skip(down_secs);
        assert_eq!(deploy(&mut world, per_host(2)), S::RolledForward);
        assert_eq!(layout(&world).matches('2').count(), 2);
        // The update has not waited for the grace period of an unreachable agent.
        assert_eq!(layout(&world).contains("KILLING"), down_secs < 300);
        join(&mut world, host);
        world.skip(5);
        world.run_all();
        assert_eq!(layout(&world), "a2 b2 c2");
    }
}

#[test]
fn skipped_host_gets_its_instance_back_during_the_update() {
    for is_already_stopping in [false, true] {
        let world = World::with(5, |it| {
            it.unreachable_agent_grace = std::time::Duration::from_secs(300)
        });
        let mut world = deployed_in(world, per_host(1));
        let first = world.member(0).host.as_deref().unwrap().to_owned();
        world.agent_down(&first);
        world.skip(40);
        if is_already_stopping {
            deploy(&mut world, per_host(3));
        }
        let update = world.started(&start(per_host(2), 1, guarded(1)));
        world.run_all();
        assert_eq!(world.members()[0], (1, T::Killing));
        join(&mut world, &first);
        world.run_all();
        assert_eq!(
            (world.state(&update), world.members()[0]),
            (S::RollingForward, (2, T::Running))
        );
        assert_eq!(world.conclude(&update).0, S::RolledForward);
        assert_eq!(layout(&world), "a2 b2 c2");
    }
}

#[test]
fn change_to_a_fixed_number_replaces_the_instance_of_a_dead_host() {
    let mut world = deployed(per_host(1));
    let first = world.member(0).host.as_deref().unwrap().to_owned();
    world.agent_down(&first);
    world.skip(40);
    let update = world.started(&start(version("j", 2), 3, guarded(1)));
    assert_eq!(world.conclude(&update).0, S::RolledForward);
    assert_eq!(world.members(), [(2, T::Running); 3]);
}

#[test]
fn update_fails_if_every_host_is_dead() {
    let mut world = deployed(per_host(1));
    for host in ["a", "b", "c"] {
        world.agent_down(host);
    }
    world.skip(100);
    assert_eq!(deploy(&mut world, per_host(2)), S::RolledBack);
}

#[test]
fn rollback_skips_a_host_that_was_drained_meanwhile() {
    let mut world = deployed(per_host(1));
    let update = world.started(&start(per_host(2), 1, guarded(1)));
    world.run_all();
    world.skip(20);
    let first = world.member(0).host.clone().unwrap();
    drain(&mut world, &first);
    let task = world.member(1);
    world.report(task.agent.as_ref().unwrap(), &task.id, TaskState::Failed);
    assert_eq!(world.conclude(&update).0, S::RolledBack);
    assert_eq!(world.members(), [(1, T::Running); 2]);
    activate(&mut world, &first);
    assert_eq!(layout(&world), "a1 b1 c1");
}

#[test]
fn tasks_survive_a_failover_and_a_long_partition() {
    let mut world = deployed(per_host(1));
    world.crash(0);
    join(&mut world, "a");
    world.skip(600);
    assert_eq!(layout(&world), "a1 b1:PARTITIONED c1:PARTITIONED");
    for host in ["b", "c", "d"] {
        join(&mut world, host);
    }
    assert_eq!(layout(&world), "a1 b1 c1 d1");
    assert_eq!(world.started.len(), 4);
}

#[test]
fn port_stays_forwarded_until_every_instance_is_per_host() {
    let mut world = World::new(5);
    for name in ["a", "b"] {
        let profile = &mut world.agents.entry(AgentId::new(name)).or_default().profile;
        profile.capabilities = profile.capabilities.with(Capability::Runtime);
        join(&mut world, name);
    }
    let (mut old, mut new) = (per_host(1), per_host(2));
    old.runtime.is_per_host = false;
    for (config, target) in [(&mut old, None), (&mut new, Some(8000))] {
        config.runtime.expose = super::readiness::exposed(8000, 0).runtime.expose;
        config.runtime.expose[0].target = target;
    }
    let first = world.started(&start(old, 2, guarded(1)));
    world.conclude(&first);
    let update = world.started(&start(new, 2, guarded(1)));
    while !layout(&world).contains('2') {
        world.learn();
        world.deliver();
        world.pass(std::time::Duration::from_millis(50));
        world.turn();
    }
    world.learn();
    assert!(!world.engine.poll_routes().unwrap().routes[0].is_host_local);
    assert_eq!(world.conclude(&update).0, S::RolledForward);
    assert!(world.engine.poll_routes().unwrap().routes[0].is_host_local);
}

#[test]
fn reinstalled_host_gets_a_new_instance() {
    let mut world = deployed(per_host(1));
    world.agent_down("b");
    world.skip(600);
    world.agents.entry(AgentId::new("new")).or_default().host = Some("b".into());
    join(&mut world, "new");
    world.skip(5);
    world.run_all();
    assert_eq!(layout(&world), "a1 b1 c1");
}

#[test]
fn update_keeps_instances_on_their_hosts_while_others_join() {
    let mut world = deployed(per_host(1));
    let update = world.started(&start(per_host(2), 1, guarded(1)));
    for name in ["d", "e", "f", "g"] {
        join(&mut world, name);
    }
    assert_eq!(world.conclude(&update).0, S::RolledForward);
    let (tables, job) = (world.tables(), key("j"));
    let first = (0..3).map(|it| {
        tables
            .active_instance(&job, it)
            .unwrap()
            .host
            .clone()
            .unwrap()
    });
    assert_eq!(
        BTreeSet::from_iter(first),
        ["a", "b", "c"].map(Into::into).into()
    );
}

#[test]
fn instance_with_data_returns_to_its_host() {
    let mut config = per_host(1);
    let (name, path) = ("d".to_owned(), None);
    config.runtime.data = vec![DataDirectory {
        name,
        path,
        of: None,
        link: None,
    }];
    let mut world = deployed(config.clone());
    let first = world.member(0).host.clone().unwrap();
    drain(&mut world, &first);
    join(&mut world, "d");
    assert_eq!(world.member(3).host.as_deref(), Some("d"));
    control(&mut world, &config, JobAction::Stop);
    activate(&mut world, &first);
    assert_eq!(layout(&world), "");
    control(&mut world, &config, JobAction::Start);
    assert_eq!(layout(&world), "a1 b1 c1 d1");
    assert_eq!(world.member(0).host, Some(first));
}

#[test]
fn data_of_a_dead_host_moves_only_to_a_host_without_any() {
    let mut config = per_host(1);
    let (name, path) = ("d".to_owned(), None);
    config.runtime.data = vec![DataDirectory {
        name,
        path,
        of: None,
        link: None,
    }];
    let mut world = deployed(config.clone());
    let [dead, other] = [0, 1].map(|it| world.member(it).host.as_deref().unwrap().to_owned());
    world.agent_down(&dead);
    world.skip(100);
    let move_to = |world: &mut World, host: &str| {
        let (job, instance, host) = (key("j"), 0, host.to_owned());
        world
            .submit(&Command::Data(DataCommand::Move {
                job,
                instance,
                host,
                accept: false,
            }))
            .messages
            .concat()
    };
    assert!(move_to(&mut world, &dead).contains("'aurora host drain'"));
    drain(&mut world, &dead);
    assert_eq!(move_to(&mut world, &dead), "");
    control(&mut world, &config, JobAction::Stop);
    assert!(move_to(&mut world, &other).contains("already has the data of instance 1"));
    join(&mut world, "d");
    assert_eq!(move_to(&mut world, "d"), "");
    control(&mut world, &config, JobAction::Start);
    assert_eq!(world.member(0).host.as_deref(), Some("d"));
}

#[test]
fn revert_works_and_instance_commands_are_rejected() {
    let mut world = deployed(per_host(1));
    let first = world.member(0).host.clone().unwrap();
    drain(&mut world, &first);
    deploy(&mut world, per_host(2));
    control(&mut world, &per_host(2), JobAction::Revert(None));
    let update = world.tables().updates().active_of(&key("j")).cloned();
    assert_eq!(world.conclude(update.unwrap().key()).0, S::RolledForward);
    assert_eq!(world.members(), [(1, T::Running); 2]);
    let scaled = control(&mut world, &per_host(1), JobAction::Scale(5));
    let killed = world.submit(&Command::KillTasks {
        job: key("j"),
        instances: BTreeSet::from([1]),
        message: None,
        user: "jane".to_owned(),
    });
    assert_eq!([scaled, killed.code], [ReplyCode::InvalidRequest; 2]);
}

#[test]
fn drain_stops_the_instance_after_the_other_tasks_have_exited() {
    let mut world = deployed(per_host(1));
    world.submit(&create(config("worker", |it| it.is_service = true), 1));
    world.run_all();
    let worker = world.tables().active_instance(&key("worker"), 0).cloned();
    let worker = worker.unwrap();
    let (agent, host) = (worker.agent.clone().unwrap(), worker.host.clone().unwrap());
    world.agents.get_mut(&agent).unwrap().stopping = Some(BTreeSet::new());
    drain(&mut world, &host);
    assert_eq!(world.statuses(&key("worker")), [T::Draining]);
    assert_eq!(layout(&world), "a1 b1 c1");
    world.report(&agent, &worker.id, TaskState::Killed);
    world.run_until_idle();
    assert!(layout(&world).contains(&format!("{host}1:DRAINING")));
}

#[test]
fn host_that_shuts_down_during_its_watch_is_skipped() {
    let mut world = deployed(per_host(1));
    let update = world.started(&start(per_host(2), 1, guarded(1)));
    world.run_all();
    let host = world.member(0).host.clone().unwrap();
    assert!(layout(&world).contains(&format!("{host}2")));
    world.shut_down_host(&host);
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
}
