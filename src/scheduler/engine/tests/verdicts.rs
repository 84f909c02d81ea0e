//! What the engine makes of probes and failed requests, apart from the watch of an update.

use super::guarded_updates::guarded;
use super::per_host::join;
use super::readiness::exposed;
use super::updates::{change, start, version, with_job};
use super::world::{World, key};
use crate::command::{Command, JobAction, JobCommand, UpdateChange};
use aurora_model::{AgentId, Capability, MilliCpus, ProbeResult, TaskConfig, UpdateStatus};
use aurora_protocol::driver::{DriverCommand, DriverEvent};
use aurora_protocol::usage::FailingVersions;
use aurora_storage::ReplyCode;
use std::time::Duration;

fn web(version: i64) -> TaskConfig {
    let mut config = exposed(8000, 0);
    config.resources.cpus = MilliCpus(100 + version);
    config.runtime.expose[0].is_http = true;
    config
}

fn deploy(world: &mut World, number: i64) {
    let update = world.started(&start(version("j", number), 1, guarded(1)));
    assert_eq!(world.conclude(&update).0, UpdateStatus::RolledForward);
}

fn revert(target: Option<u32>) -> Command {
    Command::Job(JobCommand {
        job: key("j"),
        action: JobAction::Revert(target),
        user: "jane".to_owned(),
    })
}

fn report_failing(world: &mut World, version: Option<u32>) {
    let jobs = FailingVersions::from([(key("j"), version)]);
    let event = DriverEvent::FailingVersions(jobs);
    world.engine.handle_driver(world.now, event);
}

fn is_marked(world: &World, number: u32) -> bool {
    let record = world.tables().job_record(&key("j")).unwrap();
    record.version(number).unwrap().has_failed_requests
}

#[test]
fn version_that_has_recovered_is_not_marked() {
    let mut world = with_job(1);
    deploy(&mut world, 1);
    report_failing(&mut world, Some(2));
    report_failing(&mut world, None);
    deploy(&mut world, 2);
    assert!(!is_marked(&world, 2));
}

#[test]
fn marked_version_is_reverted_to_only_by_its_number() {
    let mut world = with_job(1);
    deploy(&mut world, 1);
    report_failing(&mut world, Some(2));
    deploy(&mut world, 2);
    assert_eq!(world.submit(&revert(None)).code, ReplyCode::InvalidRequest);
    assert_eq!(world.submit(&revert(Some(2))).code, ReplyCode::Ok);
}

#[test]
fn version_loses_its_mark_when_a_rollback_returns_to_it() {
    let mut world = with_job(1);
    deploy(&mut world, 1);
    report_failing(&mut world, Some(2));
    let update = world.started(&start(version("j", 2), 1, guarded(1)));
    assert!(is_marked(&world, 2));
    world.submit(&change(&update, UpdateChange::Rollback));
    assert_eq!(world.conclude(&update).0, UpdateStatus::RolledBack);
    assert!(!is_marked(&world, 2));
}

#[test]
fn stopped_version_is_an_outage_unless_its_probe_got_status_500() {
    for (status, is_outage) in [(200, true), (404, true), (500, false)] {
        let mut world = World::new(1);
        let agent = AgentId::new("a");
        let profile = &mut world.agents.entry(agent.clone()).or_default().profile;
        profile.capabilities = profile.capabilities.with(Capability::Runtime);
        join(&mut world, "a");
        let first = world.started(&start(web(1), 1, guarded(1)));
        world.conclude(&first);
        let reports = &mut world.agents.get_mut(&agent).unwrap().tasks;
        let report = reports.values_mut().next().unwrap();
        report.sequence += 1;
        report.probe_result = Some(ProbeResult {
            status,
            is_loop: false,
        });
        let report = report.clone();
        let event = DriverEvent::Status { agent, report };
        world.engine.handle_driver(world.now, event);

        world.command(None, &start(web(2), 1, guarded(1)));
        let launch = (0..100).find_map(|_| {
            world.turn();
            world.learn();
            if let Some(DriverCommand::Launch { order, .. }) = world.orders.front() {
                return Some(order.is_outage);
            }
            world.deliver();
            world.pass(Duration::from_millis(100));
            None
        });
        assert_eq!(launch, Some(is_outage), "{status}");
    }
}
