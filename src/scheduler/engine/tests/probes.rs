//! The verdict on a new version whose probe no longer gets its page.

use super::guarded_updates::guarded;
use super::per_host::join;
use super::readiness::exposed;
use super::updates::{settings, start};
use super::world::{World, key};
use crate::command::{Command, JobAction, JobCommand};
use aurora_model::{
    AgentId, Capability, MilliCpus, ProbeResult, TaskConfig, TaskState, UpdateKey, UpdateSettings,
    UpdateStatus as S,
};

/// Stands for a redirect loop.
const LOOP: u16 = 308;

fn web(version: i64, check: Option<&str>) -> TaskConfig {
    let mut config = exposed(8000, 0);
    config.resources.cpus = MilliCpus(100 + version);
    config.runtime.expose[0].is_http = true;
    config.runtime.expose[0].check = check.map(str::to_owned);
    config
}

/// The settings of an update that stops first, of one that overlaps, and of a switch.
fn modes() -> [UpdateSettings; 3] {
    [(false, false), (true, false), (true, true)].map(|(overlap, switch)| UpdateSettings {
        overlap,
        switch,
        ..guarded(if switch { 3 } else { 1 })
    })
}

/// A service whose version 1 has one instance for each status of its probe.
fn with_site(statuses: &[u16], check: Option<&str>) -> World {
    let mut world = World::new(1);
    let profile = &mut world.agents.entry(AgentId::new("a")).or_default().profile;
    profile.capabilities = profile.capabilities.with(Capability::Runtime);
    join(&mut world, "a");
    let update = world.started(&start(web(1, check), statuses.len() as u32, guarded(1)));
    assert_eq!(finish(&mut world, &update, statuses), S::RolledForward);
    world
}

/// Runs an update to its end. `statuses` has the probe result of each instance's new tasks.
fn finish(world: &mut World, update: &UpdateKey, statuses: &[u16]) -> S {
    for _ in 0..30 {
        if !world.state(update).is_active() {
            break;
        }
        world.run_until_idle();
        let reports = Vec::from_iter(world.agents[&AgentId::new("a")].tasks.values().cloned());
        for mut report in reports
            .into_iter()
            .filter(|it| it.state == TaskState::Starting)
        {
            let instance = world.tables().task(&report.task).unwrap().instance;
            let is_forward = world.state(update) == S::RollingForward;
            let status = if is_forward {
                statuses[instance as usize]
            } else {
                200
            };
            let is_loop = status == LOOP;
            report.probe_result = Some(ProbeResult { status, is_loop });
            (report.sequence, report.state) = (report.sequence + 1, TaskState::Running);
            let fake = world.agents.values_mut().next().unwrap();
            fake.tasks.insert(report.task.clone(), report.clone());
            world.deliver_report(report);
        }
        world.skip(20);
    }
    world.state(update)
}

fn deploy(world: &mut World, config: TaskConfig, settings: UpdateSettings, statuses: &[u16]) -> S {
    let update = world.started(&start(config, statuses.len() as u32, settings));
    finish(world, &update, statuses)
}

#[test]
fn release_fails_if_its_probe_loses_a_page_that_every_old_instance_had() {
    for (old, new, expected) in [
        (&[200][..], &[404][..], S::RolledBack),
        (&[302], &[400], S::RolledBack),
        (&[200], &[LOOP], S::RolledBack),
        (&[200, 200, 200], &[200, 404, 200], S::RolledBack),
        (&[200], &[401], S::RolledForward),
        (&[200], &[403], S::RolledForward),
        (&[404], &[404], S::RolledForward),
        (&[LOOP], &[404], S::RolledForward),
        (&[404, 200], &[200, 404], S::RolledForward),
    ] {
        for settings in modes() {
            let mut world = with_site(old, None);
            let found = deploy(&mut world, web(2, None), settings.clone(), new);
            assert_eq!(found, expected, "{old:?} {new:?} {settings:?}");
        }
    }
}

#[test]
fn only_the_same_page_of_a_guarded_update_is_compared() {
    let unwatched = UpdateSettings {
        ignores_traffic: true,
        ..guarded(1)
    };
    for (old, new, settings, expected) in [
        (Some("/up"), Some("/up"), guarded(1), S::RolledBack),
        (None, Some("/up"), guarded(1), S::RolledForward),
        (Some("/up"), None, guarded(1), S::RolledForward),
        (None, None, unwatched, S::RolledForward),
        (None, None, settings(1), S::RolledForward),
    ] {
        let mut world = with_site(&[200], old);
        let found = deploy(&mut world, web(2, new), settings, &[404]);
        assert_eq!(found, expected, "{old:?} {new:?}");
    }
}

#[test]
fn revert_and_restart_are_not_rolled_back() {
    for action in [JobAction::Revert(None), JobAction::Restart] {
        let mut world = with_site(&[404], None);
        let found = deploy(&mut world, web(2, None), guarded(1), &[200]);
        assert_eq!(found, S::RolledForward);
        let update = world.started(&Command::Job(JobCommand {
            job: key("web"),
            action,
            user: "jane".to_owned(),
        }));
        assert_eq!(finish(&mut world, &update, &[404]), S::RolledForward);
    }
}

#[test]
fn new_leader_still_knows_the_old_probe_and_names_the_remedy() {
    let [stopping, _, switching] = modes();
    // At level 9 nothing is stored, and only a running old task is reported again.
    for (level, settings) in [(10, stopping), (9, switching)] {
        let mut world = with_site(&[200], None);
        world.engine.set_level(level);
        let update = world.started(&start(web(2, None), 1, settings));
        world.run_until_idle();
        let is_stored = world.record(&update).update().old_probe.is_some();
        assert_eq!(is_stored, level == 10);
        world.crash(0);
        world.agent_up("a");
        assert_eq!(finish(&mut world, &update, &[404]), S::RolledBack);
        let record = world.record(&update);
        let expected = "the new version has lost the page /: the probe gets status 404, but got 200 before. If that is \
                        intended, give the port a `check` with a path that works, as in Expose(..., check='/health'). \
                        If the old version has lost the page too, run 'aurora restart' first";
        assert_eq!(record.events()[1].message.as_deref(), Some(expected));
    }
}
