//! Tests of host removal.

use super::maintenance::{drain, on, run_all};
use super::world::{World, config, create, key};
use crate::command::{AdminCommand, Command, HostRemoval};
use aurora_model::{AgentId, Capability, DataDirectory, ScheduleStatus as S, TaskConfig};
use aurora_storage::ReplyCode;
use std::time::Duration;

fn remove(host: &str, change: impl FnOnce(&mut HostRemoval)) -> Command {
    let mut removal = HostRemoval {
        host: host.to_owned(),
        ..HostRemoval::default()
    };
    change(&mut removal);
    Command::Admin(AdminCommand::RemoveHost(removal))
}

fn live(removal: &mut HostRemoval) {
    removal.connected.insert(AgentId::new(&removal.host));
}

/// A service that runs on host `a`, and an empty host `b`.
fn world(change: impl FnOnce(&mut TaskConfig)) -> World {
    let mut world = World::new(1);
    for name in ["a", "b"] {
        let agent = world.agents.entry(AgentId::new(name)).or_default();
        agent.profile.capabilities = [Capability::Runtime].into_iter().collect();
    }
    world.agent_up("a");
    let mut config = config("j", change);
    config.is_service = true;
    world.submit(&create(config, 1));
    run_all(&mut world);
    world.agent_up("b");
    world
}

fn settle(world: &mut World) {
    world.pass(Duration::from_secs(60));
    run_all(world);
}

#[test]
fn dead_host_is_removed_and_its_returning_tasks_are_killed() {
    let mut world = world(|_| {});
    world.agent_down("a");
    world.submit(&drain(&["a"], 0));
    for _ in 0..2 {
        assert_eq!(world.submit(&remove("a", |_| {})).code, ReplyCode::Ok);
    }
    settle(&mut world);
    assert_eq!((on(&world, "a"), on(&world, "b")), (0, 1));
    assert!(world.tables().maintenance("a").is_none());
    world.submit(&Command::Admin(AdminCommand::Snapshot));
    world.crash(0);
    world.agent_up("a");
    world.submit(&create(config("other", |_| {}), 1));
    settle(&mut world);
    assert!(world.agents[&AgentId::new("a")].tasks.is_empty());
    assert!(world.tables().host("a").is_none());
    assert_eq!(world.statuses(&key("other")), [S::Pending]);
}

#[test]
fn live_host_must_be_empty_and_gets_no_tasks_until_readmitted() {
    let mut world = world(|_| {});
    let rejection = world.submit(&remove("a", live));
    assert!(rejection.messages[0].contains("aurora host drain a"));
    assert_eq!(world.submit(&remove("b", live)).code, ReplyCode::Ok);
    world.submit(&drain(&["a"], 0));
    settle(&mut world);
    assert_eq!(on(&world, "b"), 0);
    assert_eq!(world.engine.view().agents.len(), 1);
    let now = world.now;
    world
        .engine
        .run_step(now, |step| crate::hosts::removal::readmit(step, "b"));
    world.agent_up("b");
    settle(&mut world);
    assert_eq!(on(&world, "b"), 1);
}

#[test]
fn pinned_data_is_listed_and_dropped_only_on_request() {
    let (name, path) = ("pg".to_owned(), None);
    let mut world = world(|it| {
        it.runtime.data = vec![DataDirectory {
            name,
            path,
            of: None,
            link: None,
        }]
    });
    world.agent_down("a");
    let rejection = world.submit(&remove("a", |_| {}));
    assert_eq!(rejection.code, ReplyCode::InvalidRequest);
    assert!(rejection.messages[0].contains("/j/0: pg"), "{rejection:?}");
    let reply = world.submit(&remove("a", |it| it.forget_data = true));
    assert!(reply.messages[0].contains("/j/0: pg"), "{reply:?}");
    settle(&mut world);
    assert_eq!(world.tables().data().get(&key("j"), 0).unwrap().host, "b");
}

fn with_data(config: &mut TaskConfig) {
    let directory = |name: &str| DataDirectory::new(name.into(), None, None);
    config.runtime.data = vec![directory("cache"), directory("rows")];
    config.runtime.expendable_data = vec!["cache".into()];
}

#[test]
fn lost_host_is_not_awaited_but_its_data_is() {
    let mut world = world(with_data);
    let forget = Command::Admin(AdminCommand::ForgetLostHosts(["a".to_owned()].into()));
    world.submit(&forget);
    assert_eq!(world.statuses(&key("j")), [S::Running]);
    world.crash(0);
    world.agent_up("b");
    world.submit(&Command::Admin(AdminCommand::ForgetLostHosts([].into())));
    assert_eq!(world.statuses(&key("j")), [S::Running]);
    world.submit(&forget);
    let tables = world.tables();
    assert_eq!(
        Vec::from_iter(tables.hosts().map(|it| it.host.as_str())),
        ["b"]
    );
    assert_eq!(
        tables.active_instance(&key("j"), 0).unwrap().status,
        S::Pending
    );
    let pin = tables.data().get(&key("j"), 0).unwrap();
    assert_eq!(Vec::from_iter(pin.directories.keys()), ["rows"]);
}

#[test]
fn removed_host_does_not_return_with_an_older_backup() {
    let mut world = world(|_| {});
    let backup = world.tables();
    world.agent_down("a");
    world.submit(&remove("a", |_| {}));
    world.submit(&Command::Admin(AdminCommand::Restore(
        crate::command::Restored(backup),
    )));
    let tables = world.tables();
    assert!(tables.host("a").is_none());
    assert_eq!(
        tables.active_instance(&key("j"), 0).unwrap().status,
        S::Pending
    );
}
