//! Updates that switch traffic at once. The scheduler simulation combines these rules with random faults.

use super::guarded_updates::guarded;
use super::per_host::{control, join};
use super::readiness::exposed;
use super::updates::{change, start, version};
use super::world::{World, key};
use crate::command::{JobAction, UpdateChange};
use aurora_model::{
    AgentId, Capability, MilliCpus, RequestExample, ScheduleStatus as T, ScheduledTask, StopMode,
    Symptom, TaskConfig, TaskState, TaskTraffic, Traffic, UpdateFailureCause, UpdateKey,
    UpdateSettings, UpdateStatus as S,
};
use aurora_policy::update::RECONNECT_GRACE;
use aurora_protocol::driver::DriverEvent;
use aurora_protocol::routes::RouteTable;
use aurora_protocol::usage::HostMemory;
use aurora_storage::ReplyCode;
use std::collections::BTreeSet;
use std::sync::Arc;

const WATCH_SECS: u64 = 20;
const GB: u64 = 1 << 30;

/// Returns a configuration whose CPU request is its version.
fn web(version: i64) -> TaskConfig {
    let mut config = exposed(8000, 0);
    config.resources.cpus = MilliCpus(100 + version);
    config.runtime.expose[0].check = Some("/".to_owned());
    config.runtime.expose[0].drain_secs = 10;
    config
}

fn version_of(task: &ScheduledTask) -> i64 {
    task.config.resources.cpus.0 - 100
}

fn switch(batch_size: i32) -> UpdateSettings {
    UpdateSettings {
        overlap: true,
        switch: true,
        ..guarded(batch_size)
    }
}

/// Three instances of version 1 that have passed their watch.
struct Service {
    world: World,
    update: UpdateKey,
    routes: Arc<RouteTable>,
}

impl Service {
    fn on(hosts: &[&str]) -> Self {
        let mut world = World::new(1);
        for host in hosts {
            let profile = &mut world.agents.entry(AgentId::new(host)).or_default().profile;
            profile.capabilities = profile.capabilities.with(Capability::Runtime);
            join(&mut world, host);
        }
        let update = world.started(&start(web(1), 3, switch(3)));
        assert_eq!(world.conclude(&update).0, S::RolledForward);
        world.skip(60);
        let routes = world.engine.poll_routes().unwrap();
        Self {
            world,
            update,
            routes,
        }
    }

    /// Returns a service whose version 2 has just taken over.
    fn switched(settings: UpdateSettings) -> Self {
        let mut service = Self::on(&["a"]);
        service.deploy(2, settings);
        service.make_ready(3);
        assert_eq!(service.routed(), "222 (111)");
        service
    }

    fn deploy(&mut self, version: i64, settings: UpdateSettings) {
        self.update = self.world.started(&start(web(version), 3, settings));
        self.world.run_until_idle();
    }

    fn tasks(&self, version: i64, status: T) -> Vec<Arc<ScheduledTask>> {
        let (tables, job) = (self.world.tables(), key("web"));
        let tasks = tables.tasks_of_job(&job);
        tasks
            .filter(|it| version_of(it) == version && it.status == status)
            .cloned()
            .collect()
    }

    fn report(&mut self, task: &ScheduledTask, state: TaskState) {
        self.world
            .report(task.agent.as_ref().unwrap(), &task.id, state);
    }

    fn make_ready(&mut self, count: usize) {
        let starting = (1..9).flat_map(|version| self.tasks(version, T::Starting));
        for task in Vec::from_iter(starting.take(count)) {
            self.report(&task, TaskState::Running);
        }
        self.world.run_until_idle();
    }

    /// The versions of the backends, and in parentheses those of the fallbacks.
    fn routed(&mut self) -> String {
        if let Some(routes) = self.world.engine.poll_routes() {
            self.routes = routes;
        }
        let tables = self.world.tables();
        let versions = |is_fallback| {
            let backends = self.routes.routes[0].backends.iter();
            let backends = backends.filter(|it| it.is_fallback == is_fallback);
            let mut versions =
                Vec::from_iter(backends.map(|it| version_of(tables.task(&it.task).unwrap())));
            versions.sort_unstable();
            String::from_iter(versions.iter().map(ToString::to_string))
        };
        format!("{} ({})", versions(false), versions(true))
    }

    /// Reports 100 responses for each running task, of which this many are errors for each version.
    fn serve(&mut self, errors: &[(i64, u64)]) {
        let mut counts = Vec::new();
        for &(version, errors) in errors {
            let traffic = Traffic {
                responses: 100,
                errors,
                ..Traffic::default()
            };
            counts.extend(
                self.tasks(version, T::Running)
                    .iter()
                    .map(|it| TaskTraffic {
                        task: it.id.clone(),
                        port: 8000,
                        traffic,
                        total: traffic,
                        examples: Vec::new(),
                        has_responded: true,
                    }),
            );
        }
        self.report_traffic(counts);
    }

    fn report_traffic(&mut self, counts: Vec<TaskTraffic>) {
        let event = DriverEvent::Traffic {
            agent: AgentId::new("a"),
            counts,
        };
        self.world.engine.handle_driver(self.world.now, event);
        self.world.run_until_idle();
    }

    /// Reports that each task on a host uses 1 GB, and that there is room for this many more.
    fn measure(&mut self, host: &str, room: u64) {
        let (agent, tables) = (AgentId::new(host), self.world.tables());
        let tasks = tables
            .tasks_on_agent(&agent)
            .filter(|it| it.status.is_active());
        let memory = HostMemory {
            available_bytes: room * GB + GB / 2,
            tasks: tasks.map(|it| (it.id.clone(), GB)).collect(),
        };
        self.world
            .engine
            .handle_driver(self.world.now, DriverEvent::Memory { agent, memory });
    }

    fn state(&self) -> S {
        self.world.state(&self.update)
    }

    #[track_caller]
    fn assert_back_without_a_start(&mut self) {
        assert_eq!((self.state(), &*self.routed()), (S::RolledBack, "111 ()"));
        let tables = self.world.tables();
        assert_eq!(
            tables
                .tasks_of_job(&key("web"))
                .filter(|it| version_of(it) == 1)
                .count(),
            3
        );
        assert_eq!(version_of_current(&self.world), 1);
    }
}

fn version_of_current(world: &World) -> i64 {
    let record = world.tables().job_record(&key("web")).unwrap();
    record.current().job.task.resources.cpus.0 - 100
}

#[test]
fn watch_waits_for_a_host_whose_reports_have_stopped() {
    for is_back in [true, false] {
        let mut service = Service::switched(switch(3));
        service.serve(&[(1, 0), (2, 0)]);
        service.world.skip(WATCH_SECS + 1);
        assert_eq!(service.routed(), "222 (111)");
        if is_back {
            service.serve(&[(1, 0), (2, 100)]);
            service.assert_back_without_a_start();
            continue;
        }
        service.world.skip(10);
        assert_eq!(service.state(), S::RolledForward);
        let record = service.world.record(&service.update);
        let notice = record.events().last().unwrap().message.clone().unwrap();
        assert!(notice.starts_with("host a stopped reporting"), "{notice}");
    }
}

#[test]
fn replacements_take_over_together_and_the_watch_follows() {
    let mut service = Service::on(&["a"]);
    service.deploy(2, switch(3));
    assert_eq!(service.tasks(2, T::Starting).len(), 3);
    service.make_ready(2);
    service.world.skip(2 * WATCH_SECS);
    assert_eq!(service.routed(), "111 ()");
    assert!(
        !service
            .world
            .tables()
            .is_serving(&service.world.record(&service.update))
    );
    service.make_ready(1);
    assert_eq!(service.routed(), "222 (111)");
    assert!(service.routes.routes[0].is_watched);
    assert!(
        service
            .world
            .tables()
            .is_serving(&service.world.record(&service.update))
    );

    // An old task that lingers with a connection does not delay the verdict.
    service
        .world
        .agents
        .values_mut()
        .for_each(|it| it.stopping = Some(BTreeSet::new()));
    service.world.skip(WATCH_SECS / 2);
    assert_eq!(service.state(), S::RollingForward);
    service.world.skip(WATCH_SECS / 2);
    assert_eq!(
        (service.state(), &*service.routed()),
        (S::RolledForward, "222 ()")
    );
    assert_eq!(service.tasks(1, T::Killing).len(), 3);
    assert!(!service.routes.routes[0].is_watched);
    service.deploy(3, switch(3));
    service.make_ready(3);
    assert_eq!(service.routed(), "333 (222)");
}

#[test]
fn crash_or_rollback_during_the_watch_returns_to_the_standby() {
    let mut service = Service::switched(switch(3));
    let new = service.tasks(2, T::Running).remove(0);
    service.report(&new, TaskState::Failed);
    service.world.run_until_idle();
    service.assert_back_without_a_start();

    let mut service = Service::switched(switch(3));
    service
        .world
        .submit(&change(&service.update, UpdateChange::Rollback));
    service.world.run_until_idle();
    service.assert_back_without_a_start();
}

#[test]
fn task_that_fails_a_check_is_no_fallback_beside_a_working_standby() {
    let mut service = Service::switched(switch(3));
    let new = service.tasks(2, T::Running).remove(0);
    let mut standbys = service.tasks(1, T::Running).into_iter();
    let standby = standbys.find(|it| it.instance == new.instance).unwrap();
    for (task, is_listed) in [(&new, false), (&standby, true)] {
        service.world.set_task_unready(task, true);
        service.world.run_until_idle();
        assert_eq!(service.routed(), "22 (111)");
        let mut backends = service.routes.routes[0].all_backends();
        assert_eq!(backends.any(|it| it.task == new.id), is_listed);
    }
}

#[test]
fn tolerated_failure_returns_only_its_instance() {
    let mut service = Service::switched(UpdateSettings {
        max_failed_instances: 1,
        ..switch(3)
    });
    let new = service.tasks(2, T::Running).remove(0);
    service.report(&new, TaskState::Failed);
    service.world.skip(WATCH_SECS);
    assert_eq!(
        (service.state(), &*service.routed()),
        (S::RolledForward, "122 ()")
    );
}

#[test]
fn failed_requests_roll_back_with_the_figures() {
    let mut service = Service::switched(switch(3));
    service.serve(&[(1, 1), (2, 50)]);
    service.assert_back_without_a_start();
    let record = service.world.record(&service.update);
    let event = &record.events()[1];
    assert_eq!(
        event.failure.as_ref().unwrap().cause,
        UpdateFailureCause::FailedRequests
    );
    let expected = "the new version failed 150 of 300 requests (150 with a 5xx status); the \
                    previous version failed 3 of 300";
    assert_eq!(event.message.as_deref(), Some(expected));

    // The counts of that attempt do not fail the next one.
    service.deploy(2, switch(3));
    assert_eq!(service.world.conclude(&service.update).0, S::RolledForward);
}

#[test]
fn requests_do_not_fail_an_improvement_or_an_update_that_ignores_them() {
    for (ignores_traffic, old_errors) in [(false, 100), (true, 0)] {
        let mut service = Service::switched(UpdateSettings {
            ignores_traffic,
            ..switch(3)
        });
        for _ in 0..WATCH_SECS {
            service.serve(&[(1, old_errors), (2, 50)]);
            service.world.skip(1);
        }
        assert_eq!(service.state(), S::RolledForward);
    }
}

#[test]
fn new_leader_waits_for_the_counts_before_it_ends_a_watch() {
    let mut service = Service::switched(switch(3));
    service.world.skip(WATCH_SECS / 2);
    service
        .world
        .pass(std::time::Duration::from_secs(WATCH_SECS));
    service.world.crash(0);
    service.world.agent_up("a");
    service.world.run_until_idle();
    assert_eq!(service.routed(), "222 (111)");
    service.serve(&[(1, 0), (2, 100)]);
    service.assert_back_without_a_start();
}

#[test]
fn host_that_is_lost_during_the_watch_does_not_fail_it() {
    let mut service = Service::on(&["a", "b", "c"]);
    service.deploy(
        2,
        UpdateSettings {
            min_wait_in_running_ms: 30_000,
            ..switch(3)
        },
    );
    service.make_ready(3);
    service.world.agent_down("b");
    assert_eq!(
        service.world.conclude(&service.update),
        (S::RolledForward, vec![])
    );
    assert!(service.tasks(1, T::Running).is_empty());
}

#[test]
fn host_that_stays_down_does_not_reach_a_short_deadline() {
    for (has_counts, deadline) in [(false, 5), (true, 5), (true, 60)] {
        let mut service = Service::on(&["a", "b", "c"]);
        service.deploy(
            2,
            UpdateSettings {
                progress_deadline_secs: Some(deadline),
                min_wait_in_running_ms: 10_000,
                ..switch(3)
            },
        );
        service.make_ready(3);
        assert_eq!(service.routed(), "222 (111)");
        if has_counts {
            service.serve(&[(1, 0), (2, 0)]);
        }
        service.world.agent_down("a");
        // Each takes four seconds.
        for _ in 0..10 {
            service.world.skip(1);
        }
        assert_eq!(service.state(), S::RolledForward, "{has_counts} {deadline}");
    }
}

#[test]
fn rollback_does_not_wait_for_the_host_of_a_standby() {
    let mut service = Service::on(&["a", "b", "c"]);
    service.measure("b", 0);
    service.deploy(2, switch(3));
    service.make_ready(3);
    service.world.agent_down("b");
    service.serve(&[(1, 0), (2, 100)]);
    assert_eq!(service.routed(), "11 (12)");
    service.world.skip(RECONNECT_GRACE.as_secs() + 1);
    assert_eq!(service.routed(), "11 (2)");
    service.make_ready(1);
    assert_eq!(
        (service.state(), &*service.routed()),
        (S::RolledBack, "111 ()")
    );
}

#[test]
fn standbys_stay_while_the_host_of_an_idle_new_task_is_silent() {
    let mut service = Service::switched(switch(3));
    service.report_traffic(Vec::new());
    service.world.skip(WATCH_SECS + 1);
    assert_eq!(service.routed(), "222 (111)");
    service.report_traffic(Vec::new());
    service.world.skip(2);
    assert_eq!(service.state(), S::RolledForward);
}

#[test]
fn job_without_a_port_expects_no_reports() {
    let mut service = Service::on(&["a"]);
    for number in [1, 2] {
        let config = version("worker", number);
        service.update = service.world.started(&start(config, 1, switch(1)));
        service.world.run_all();
        // The last report for the watch of another job.
        service.report_traffic(Vec::new());
        service.world.skip(WATCH_SECS + 1);
        assert_eq!(service.state(), S::RolledForward);
    }
}

#[test]
fn watch_reports_what_it_has_seen() {
    for (has_requests, expected) in [
        (false, "no request was answered"),
        (true, "300 requests, none failed"),
    ] {
        let mut service = Service::switched(switch(3));
        for _ in 0..WATCH_SECS {
            if has_requests {
                service.serve(&[(2, 0)]);
            }
            service.world.skip(1);
        }
        let record = service.world.record(&service.update);
        let last = record.events().last().unwrap();
        assert_eq!(last.status, S::RolledForward);
        assert!(
            last.message.as_deref().unwrap().starts_with(expected),
            "{last:?}"
        );
    }
}

#[test]
fn watch_on_which_nothing_succeeds_waits_for_a_third_request() {
    for (failures, expected) in [(2, S::RolledForward), (3, S::RolledBack)] {
        let mut service = Service::switched(switch(3));
        let count = |service: &Service, version, responses, errors| {
            let traffic = Traffic {
                responses,
                errors,
                ..Traffic::default()
            };
            let example = RequestExample {
                symptom: Symptom::Error,
                request: "GET /secret".to_owned(),
                status: 500,
                count: 1,
            };
            let task = service.tasks(version, T::Running)[0].id.clone();
            TaskTraffic {
                task,
                port: 8000,
                traffic,
                total: traffic,
                examples: vec![example],
                has_responded: true,
            }
        };
        let (old, start) = (count(&service, 1, 1, 0), service.world.now.mono);
        while service.state() == S::RollingForward {
            let secs = service.world.now.mono.since(start).as_secs();
            let failures = if secs <= WATCH_SECS { 1 } else { failures };
            service.report_traffic(vec![old.clone(), count(&service, 2, failures, failures)]);
            service.world.pass(std::time::Duration::from_secs(1));
            service.world.run_until_idle();
            assert!(secs < WATCH_SECS + 15);
        }
        assert_eq!(service.state(), expected);
        let shown = service.world.engine.view().failed_requests;
        assert_eq!(shown.len(), usize::from(expected == S::RolledBack));
        assert!(!format!("{:?}", service.world.record(&service.update)).contains("/secret"));
    }
}

#[test]
fn old_task_finishes_its_transfers_unless_its_replacement_waits() {
    for (room, expected) in [
        (3, StopMode::FinishTransfers),
        (0, StopMode::CloseConnections),
    ] {
        let mut service = Service::on(&["a"]);
        service
            .world
            .agents
            .values_mut()
            .for_each(|it| it.stopping = Some(BTreeSet::new()));
        service.measure("a", room);
        service.deploy(2, switch(3));
        service.make_ready(3);
        service.world.skip(WATCH_SECS + 1);
        service.routed();
        let stopping = service.tasks(1, T::Killing);
        assert!(!stopping.is_empty());
        assert_eq!(
            service.routes.stops,
            stopping
                .iter()
                .map(|it| (it.id.clone(), expected))
                .collect()
        );

        // The scheduler must not give the task up meanwhile.
        service.world.skip(330);
        assert_eq!(
            service.tasks(1, T::Lost).is_empty(),
            expected == StopMode::FinishTransfers
        );
    }
}

#[test]
fn failed_requests_are_reported_if_nothing_shows_that_the_old_version_worked() {
    let mut service = Service::switched(switch(3));
    for standby in service.tasks(1, T::Running) {
        service.report(&standby, TaskState::Failed);
    }
    service.world.run_until_idle();
    for _ in 0..WATCH_SECS {
        service.serve(&[(2, 100)]);
        service.world.skip(1);
    }
    let record = service.world.record(&service.update);
    let last = record.events().last().unwrap();
    assert_eq!(last.status, S::RolledForward);
    let message = last.message.as_deref().unwrap();
    assert!(message.contains("failed 300 of 300"), "{message}");
}

#[test]
fn deploy_during_the_watch_keeps_the_way_back() {
    let mut service = Service::switched(switch(3));
    let first = service.update.clone();
    service.deploy(3, switch(3));
    assert_eq!(
        (service.world.state(&first), &*service.routed()),
        (S::Aborted, "222 (111)")
    );
    service.make_ready(3);
    assert_eq!(service.routed(), "333 (111)");
    assert!(service.tasks(2, T::Running).is_empty());
    service.serve(&[(1, 0), (3, 100)]);
    service.assert_back_without_a_start();

    // The same holds if the third version never takes over.
    let mut service = Service::switched(switch(3));
    service.deploy(3, switch(1));
    let new = service.tasks(3, T::Starting).remove(0);
    service.report(&new, TaskState::Failed);
    service.world.run_until_idle();
    service.assert_back_without_a_start();
}

#[test]
fn revert_ends_a_switch_at_any_point_but_a_repeated_request_does_not() {
    for ready in [0, 3] {
        let mut service = Service::on(&["a"]);
        service.deploy(2, switch(3));
        service.make_ready(ready);
        service.world.submit(&start(web(2), 3, switch(3)));
        assert_eq!(service.state(), S::RollingForward);
        assert_eq!(
            control(&mut service.world, &web(1), JobAction::Revert(None)),
            ReplyCode::Ok
        );
        assert_eq!(
            (service.state(), &*service.routed()),
            (S::Aborted, "111 ()")
        );
        service.world.skip(2 * WATCH_SECS);
        assert!(service.world.tables().updates().active().next().is_none());
        assert!(service.tasks(1, T::Killed).is_empty() && service.tasks(2, T::Running).is_empty());
        assert_eq!(version_of_current(&service.world), 1);
        let record = service.world.tables().job_record(&key("web")).unwrap();
        assert_eq!(
            record.current().reverts_to,
            1,
            "a repeated revert must be rejected"
        );
    }
}

#[test]
fn resumed_watch_waits_for_the_counts() {
    let mut service = Service::switched(switch(3));
    service
        .world
        .submit(&change(&service.update, UpdateChange::Pause));
    service.world.skip(2 * WATCH_SECS);
    service
        .world
        .command(None, &change(&service.update, UpdateChange::Resume));
    service.world.run_until_idle();
    service.serve(&[(1, 0), (2, 100)]);
    service.assert_back_without_a_start();
}

#[test]
fn surplus_instance_is_a_standby_during_the_watch() {
    let mut service = Service::on(&["a"]);
    service.update = service.world.started(&start(web(2), 2, switch(2)));
    service.world.run_until_idle();
    service.make_ready(2);
    assert_eq!(service.routed(), "22 (111)");
    assert_eq!(service.world.conclude(&service.update).0, S::RolledForward);
    assert_eq!(service.routed(), "22 ()");
}

#[test]
fn job_that_cannot_overlap_stops_one_instance_at_a_time() {
    let mut service = Service::on(&["a", "b", "c"]);
    let mut config = web(2);
    config.runtime.data = vec![aurora_model::DataDirectory {
        name: "d".to_owned(),
        path: None,
        of: None,
        link: None,
    }];
    service.world.started(&start(config, 3, switch(3)));
    service.world.run_until_idle();
    assert_eq!(service.routed(), "11 ()");
}

#[test]
fn batch_size_and_measured_memory_limit_the_additional_tasks() {
    for (batch_size, room, expected) in [(3, 9, 3), (2, 9, 2), (3, 2, 2), (3, 1, 1), (3, 0, 0)] {
        let mut service = Service::on(&["a"]);
        service.measure("a", room);
        service.deploy(2, switch(batch_size));
        let (mut most, mut least) = (0, 3);
        while service.state().is_active() {
            let tables = service.world.tables();
            let job = key("web");
            let active = tables.tasks_of_job(&job).filter(|it| it.status.is_active());
            most = most.max(active.count() - 3);
            least = least.min(service.routed().find(' ').unwrap());
            service.make_ready(3);
        }
        let serving = if room == 0 { 2 } else { 3 };
        assert_eq!(
            (service.state(), most, least),
            (S::RolledForward, expected, serving),
            "{batch_size} {room}"
        );
    }
}

#[test]
fn replacements_avoid_a_host_that_is_short_of_memory() {
    let mut service = Service::on(&["a", "b"]);
    service.measure("a", 0);
    service.measure("b", 3);
    service.deploy(2, switch(3));
    let hosts = Vec::from_iter(
        service
            .tasks(2, T::Starting)
            .iter()
            .map(|it| it.host.clone().unwrap()),
    );
    assert_eq!(hosts, ["b"; 3]);
}

#[test]
fn way_back_from_a_deploy_during_a_revert_is_the_restored_version() {
    let mut service = Service::switched(switch(3));
    service.world.skip(WATCH_SECS);
    control(&mut service.world, &web(1), JobAction::Revert(None));
    service.make_ready(3);
    assert_eq!(service.routed(), "111 (222)");
    service.deploy(3, switch(3));
    service.make_ready(3);
    assert_eq!(service.routed(), "333 (111)");
}

#[test]
fn new_leader_waits_for_a_host_that_it_has_not_seen_and_names_it() {
    let mut service = Service::switched(switch(3));
    join(&mut service.world, "edge");
    service.world.run_until_idle();
    service.world.skip(1);
    service.world.crash(0);
    service.world.skip(1);
    service.world.agent_up("a");
    service.world.skip(WATCH_SECS + 1);
    assert_eq!(service.state(), S::RollingForward);
    service.world.skip(10);
    let record = service.world.record(&service.update);
    let notice = record.events().last().unwrap().message.clone().unwrap();
    assert!(
        notice.starts_with("host edge stopped reporting"),
        "{notice}"
    );
}

#[test]
fn replacement_that_is_assigned_to_a_crashed_host_starts_elsewhere() {
    let mut service = Service::on(&["a", "b", "c"]);
    service.world.crash_host_during("b", |world| {
        service.update = world.started(&start(web(2), 3, switch(3)));
    });
    service.make_ready(3);
    assert_eq!(service.tasks(2, T::Assigned).len(), 1);
    service.world.skip(75);
    assert!(service.tasks(2, T::Assigned).is_empty());
    assert_eq!(
        service.world.conclude(&service.update),
        (S::RolledForward, vec![])
    );
}

#[test]
fn host_that_shuts_down_during_the_watch_does_not_fail_it() {
    // With the larger size, no other host has room for the instance.
    for (ram_mb, running) in [(100, 3), (3_000, 2)] {
        let mut service = Service::on(&["a", "b", "c"]);
        let mut config = web(2);
        config.resources.ram_mb = ram_mb;
        let update = service.world.started(&start(config, 3, switch(3)));
        service.world.run_all();
        assert_eq!(service.routed(), "222 (111)");
        service.world.shut_down_host("b");
        assert_eq!(service.tasks(2, T::Killed).len(), 1);
        assert_eq!(service.world.conclude(&update), (S::RolledForward, vec![]));
        assert_eq!(service.tasks(2, T::Running).len(), running);
    }
}

#[test]
fn domain_never_leads_to_a_version_without_one() {
    let mut service = Service::on(&["a"]);
    let is_public = |service: &mut Service| {
        service.routed();
        !service.routes.routes[0].domains.is_empty()
    };
    let mut public = web(2);
    public.runtime.domains.insert("shop.example.com".to_owned());
    let update = service.world.started(&start(public, 3, switch(3)));
    service.make_ready(0);
    assert!(!is_public(&mut service));
    service.make_ready(3);
    assert_eq!(service.routed(), "222 (111)");
    assert!(is_public(&mut service));
    service.world.conclude(&update);

    service.deploy(3, switch(3));
    assert!(is_public(&mut service));
    service.make_ready(3);
    assert!(!is_public(&mut service));
}
