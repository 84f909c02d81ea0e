//! No running task gives way to one that has yet to build.

use super::guarded_updates::guarded;
use super::maintenance::drain;
use super::temporary::{cluster, hosts, join};
use super::updates::{settings, start};
use super::world::{World, config, create, key, kill};
use crate::command::Command;
use aurora_model::UpdateFailureCause::BuildFailed;
use aurora_model::{Build, ScheduleStatus, ScheduledTask, TaskConfig, TaskState, UpdateStatus};
use std::sync::Arc;

fn service(name: &str, command: &str) -> TaskConfig {
    config(name, |it| {
        it.is_service = true;
        it.runtime.build = Some(Build {
            command: command.to_owned(),
            ..Build::default()
        });
    })
}

pub(super) fn building(world: &World, host: &str) -> Vec<Arc<ScheduledTask>> {
    let tables = world.tables();
    let tasks = tables.tasks_on_host(host);
    let builds = tasks.filter(|it| crate::jobs::builds::is_build(it) && it.status.is_active());
    builds.cloned().collect()
}

#[track_caller]
pub(super) fn end_build(world: &mut World, host: &str, state: TaskState) {
    let tasks = building(world, host);
    assert_eq!(tasks.len(), 1);
    world.report(tasks[0].agent.as_ref().unwrap(), &tasks[0].id, state);
    world.run_until_idle();
    world.skip(2);
}

/// Runs `j` on host `a`. Host `b` has joined since, and is building.
fn grown() -> World {
    let mut world = cluster(&["a"]);
    world.submit(&create(service("j", "one"), 1));
    world.skip(1);
    world.run_all();
    world.skip(61);
    end_build(&mut world, "a", TaskState::Finished);
    join(&mut world, "b");
    world.skip(2);
    world
}

fn fail_over(world: &mut World) {
    world.crash(0);
    world.skip(1);
    for host in ["a", "b"] {
        world.agent_up(host);
        world.skip(1);
    }
}

#[test]
fn update_waits_for_every_host_and_changes_nothing_if_one_fails() {
    for settings in [settings(1), guarded(1)] {
        let mut world = grown();
        end_build(&mut world, "b", TaskState::Finished);
        let (old, command) = (world.member(0), start(service("j", "two"), 1, settings));
        let update = world.started(&command);
        world.skip(1);
        end_build(&mut world, "a", TaskState::Finished);
        fail_over(&mut world);
        end_build(&mut world, "b", TaskState::Failed);
        assert_eq!(
            world.conclude(&update),
            (UpdateStatus::RolledBack, vec![(BuildFailed, 0)])
        );
        assert_eq!(world.member(0), old);

        let update = world.started(&command);
        world.skip(1);
        world.skip(3_000);
        assert_eq!(world.member(0), old);
        assert!(building(&world, "a").is_empty());
        end_build(&mut world, "b", TaskState::Finished);
        assert_eq!(world.conclude(&update).0, UpdateStatus::RolledForward);
    }
}

#[test]
fn interrupted_build_is_told_from_a_failed_one() {
    for (state, is_interrupted) in [(TaskState::Lost, true), (TaskState::Failed, false)] {
        let mut world = grown();
        end_build(&mut world, "b", state);
        let tables = world.tables();
        let record = tables.stored_record(&key("j")).unwrap();
        let failure = world.engine.view().failed_build(&tables, record);
        assert_eq!(failure.unwrap().1, is_interrupted);
    }
}

#[test]
fn drain_waits_until_another_host_has_the_build() {
    for is_forced in [false, true] {
        let mut world = grown();
        let old = world.member(0);
        world.submit(&drain(&["a"], 86_400));
        world.skip(5);
        fail_over(&mut world);
        end_build(&mut world, "b", TaskState::Failed);
        // That attempt predates the drain.
        world.skip(5);
        end_build(&mut world, "b", TaskState::Failed);
        world.skip(900);
        assert_eq!(world.member(0), old);
        assert!(building(&world, "b").is_empty());
        if is_forced {
            world.submit(&drain(&["a"], 0));
        } else {
            world.skip(3_000);
            end_build(&mut world, "b", TaskState::Finished);
        }
        world.skip(5);
        world.skip(5);
        assert_eq!(hosts(&world, "j"), ["b"]);
    }
}

#[test]
fn drain_checks_an_earlier_result_and_needs_every_host() {
    let mut world = grown();
    end_build(&mut world, "b", TaskState::Finished);
    join(&mut world, "c");
    let old = world.member(0);
    world.submit(&drain(&["a"], 86_400));
    world.skip(5);
    end_build(&mut world, "b", TaskState::Finished);
    end_build(&mut world, "c", TaskState::Failed);
    let reply = world.submit(&restart());
    assert!(reply.messages[0].contains("a is draining"), "{reply:?}");
    let mut edited = service("j", "one");
    edited.priority += 1;
    let update = world.started(&start(edited, 1, settings(1)));
    world.skip(5);
    end_build(&mut world, "c", TaskState::Failed);
    assert_eq!(world.conclude(&update).0, UpdateStatus::RolledBack);
    assert_eq!(world.member(0), old);
}

#[test]
fn restart_prefers_a_host_with_the_build() {
    let mut world = grown();
    for _ in 0..3 {
        let old = world.member(0);
        world.submit(&restart());
        world.skip(5);
        world.skip(5);
        world.run_all();
        let new = world.member(0);
        assert_ne!(new.id, old.id);
        assert_eq!(
            (new.status, &new.host),
            (ScheduleStatus::Running, &old.host)
        );
    }
}

#[test]
fn host_catches_up_one_build_at_a_time_and_is_remembered() {
    let mut world = grown();
    world.submit(&create(service("k", "two"), 1));
    world.skip(61);
    for host in ["a", "b", "b"] {
        end_build(&mut world, host, TaskState::Finished);
    }
    fail_over(&mut world);
    world.skip(3_600);
    assert!(building(&world, "a").is_empty() && building(&world, "b").is_empty());
    world.agent_down("b");
    world.agent_up("b");
    world.skip(2);
    (0..2).for_each(|_| end_build(&mut world, "b", TaskState::Finished));
    assert!(building(&world, "a").is_empty() && building(&world, "b").is_empty());
    world.submit(&kill("j"));
    world.submit(&kill("k"));
    world.skip(5);
    world.skip(700);
    assert_eq!(world.tables().temporary_jobs().count(), 0);
}

fn restart() -> Command {
    Command::RestartShards {
        job: key("j"),
        shards: [0].into(),
        user: "me".to_owned(),
    }
}

#[test]
fn build_ends_with_the_update_that_needed_it() {
    let mut world = grown();
    world.skip(100);
    end_build(&mut world, "b", TaskState::Finished);
    let update = world.started(&start(service("j", "two"), 1, guarded(1)));
    world.skip(1);
    world.skip(100);
    assert_eq!(building(&world, "b").len(), 1);
    end_build(&mut world, "a", TaskState::Failed);
    assert_eq!(world.conclude(&update).0, UpdateStatus::RolledBack);
    world.skip(2);
    assert!(building(&world, "b").is_empty());
}

#[test]
fn build_ends_without_its_client() {
    use crate::command::{TemporaryCommand, TemporaryKind};
    let request = |name, kind| {
        Command::Temporary(Box::new(TemporaryCommand {
            key: key(name),
            kind,
            user: aurora_model::UNSECURE.to_owned(),
        }))
    };
    let build = |command| {
        TemporaryKind::Build(aurora_storage::JobVersion::configuration(
            &Arc::new(service("j", command)),
            1,
        ))
    };
    let mut world = cluster(&["a"]);
    world.submit(&request("j-build-old", build("one")));
    world.skip(20);
    assert_eq!(hosts(&world, "j-build-old"), ["a"]);
    world.skip(20);
    assert!(hosts(&world, "j-build-old").is_empty());
    world.submit(&request("j-build-new", build("two")));
    for _ in 0..5 {
        world.submit(&request("j-build-new", TemporaryKind::AwaitBuild(key("j"))));
        world.skip(20);
    }
    assert_eq!(hosts(&world, "j-build-new"), ["a"]);
    world.submit(&request("j-build-again", build("two")));
    world.submit(&request(
        "j-build-again",
        TemporaryKind::AwaitBuild(key("j")),
    ));
    world.skip(20);
    assert_eq!(hosts(&world, "j-build-new"), ["a"]);
    world.skip(11);
    assert!(building(&world, "a").is_empty());
}
