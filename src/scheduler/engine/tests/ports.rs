//! The ownership of exposed ports.

use super::guarded_updates::guarded;
use super::per_host::{control, join};
use super::updates::{start, version};
use super::world::{World, create, key};
use crate::command::JobAction;
use aurora_model::{
    AgentId, ExposedPort, JobKey, ScheduleStatus as T, TaskConfig, UpdateSettings,
    UpdateStatus as S,
};
use aurora_protocol::driver::DriverEvent;
use aurora_protocol::routes::BlockedPort;
use aurora_storage::ReplyCode;

fn exposing(number: i64, ports: &[u16]) -> TaskConfig {
    let mut config = version("j", number);
    let exposed = |port: &u16| ExposedPort {
        name: "http".to_owned(),
        port: *port,
        is_public: false,
        check: None,
        uses_proxy_protocol: false,
        users: Vec::new(),
        drain_secs: 0,
        target: None,
        is_http: false,
    };
    (config.is_service, config.runtime.expose) = (true, ports.iter().map(exposed).collect());
    config
}

fn running(config: Option<TaskConfig>) -> World {
    let mut world = World::new(1);
    join(&mut world, "a");
    if let Some(config) = config {
        world.submit(&create(config, 1));
        world.run_all();
    }
    world
}

fn block(world: &mut World, agent: &str, ports: &[u16]) {
    let blocked = |port: &u16| BlockedPort {
        port: *port,
        reason: "in use".to_owned(),
        is_open: false,
    };
    let (agent, ports) = (AgentId::new(agent), ports.iter().map(blocked).collect());
    let event = DriverEvent::BlockedPorts { agent, ports };
    world.engine.handle_driver(world.now, event);
}

#[test]
fn idle_job_keeps_its_port_against_other_roles() {
    let other = |role: &str| TaskConfig {
        job: JobKey::new(role, "prod", "other").unwrap(),
        ..exposing(0, &[8000])
    };
    for action in [JobAction::Stop, JobAction::Scale(0)] {
        let own = exposing(0, &[8000]);
        let mut world = running(Some(own.clone()));
        control(&mut world, &own, action);
        let reply = world.submit(&create(other("stranger"), 1));
        assert!(reply.messages[0].contains("'aurora job remove role/prod/j'"));
        assert_eq!(world.submit(&create(other("role"), 1)).code, ReplyCode::Ok);
        control(&mut world, &other("role"), JobAction::Remove);
        control(&mut world, &own, JobAction::Remove);
        let reply = world.submit(&create(other("stranger"), 1));
        assert_eq!(reply.code, ReplyCode::Ok);
    }
}

#[test]
fn blocked_port_rolls_back_and_leaves_no_route() {
    let tolerant = UpdateSettings {
        max_failed_instances: 5,
        rollback_on_failure: false,
        min_wait_in_running_ms: 0,
        ..guarded(1)
    };
    let (first, added, swapped) = (
        (None, &[81][..]),
        (Some(80), &[80, 81][..]),
        (Some(80), &[81][..]),
    );
    for (old, new) in [first, added, swapped] {
        let mut world = running(old.map(|port| exposing(0, &[port])));
        let command = start(exposing(1, new), 1, tolerant.clone());
        let update = world.started(&command);
        block(&mut world, "a", &[81]);
        assert_eq!(world.conclude(&update).0, S::RolledBack);
        let table = world.engine.poll_routes().unwrap();
        let routed: Vec<_> = table.routes.iter().map(|it| it.exposed.port).collect();
        assert_eq!(routed, Vec::from_iter(old));
        if old.is_some() {
            assert_eq!(world.statuses(&key("j")), [T::Running]);
        }
        block(&mut world, "a", &[]);
        let update = world.started(&command);
        assert_eq!(world.conclude(&update).0, S::RolledForward);
    }
}

#[test]
fn port_that_some_host_can_open_or_that_the_job_already_has_is_no_obstacle() {
    let mut world = running(None);
    join(&mut world, "b");
    for (number, host) in [(1, "a"), (2, "b")] {
        block(&mut world, host, &[80]);
        let update = world.started(&start(exposing(number, &[80]), 1, guarded(1)));
        assert_eq!(world.conclude(&update).0, S::RolledForward);
    }
}

#[test]
fn task_may_hand_over_its_own_port() {
    let (mut unnamed, mut mentioned) = (exposing(0, &[]), exposing(0, &[]));
    unnamed.port_names.clear();
    mentioned
        .runtime
        .env
        .insert("BIND".to_owned(), "0.0.0.0:80".to_owned());
    [unnamed, mentioned].into_iter().for_each(hand_over);
}

fn hand_over(old: TaskConfig) {
    let mut world = running(Some(old));
    let update = world.started(&start(exposing(1, &[80]), 1, guarded(1)));
    block(&mut world, "a", &[80]);
    while world.members() != [(1, T::Starting)] {
        assert_eq!(world.state(&update), S::RollingForward);
        world.learn();
        world.deliver();
        world.pass(std::time::Duration::from_millis(50));
        world.turn();
    }
    block(&mut world, "a", &[]);
    assert_eq!(world.conclude(&update).0, S::RolledForward);
}
