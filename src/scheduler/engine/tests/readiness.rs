//! Readiness and route tables.

use super::updates::{settings, start};
use super::world::{World, config, create, key, kill};
use aurora_model::{AgentId, Capability, ExposedPort, PartitionPolicy, ScheduleStatus};
use aurora_model::{JobKey, TaskConfig, TaskReport, TaskState, UpdateSettings};
use aurora_protocol::driver::DriverEvent;
use aurora_protocol::routes::RouteTable;
use std::time::Duration;

pub(super) fn exposed(port: u16, priority: i32) -> TaskConfig {
    config("web", |config| {
        (config.is_service, config.priority) = (true, priority);
        config.partition_policy = Some(PartitionPolicy {
            reschedule: true,
            delay_secs: 60,
        });
        config.runtime.expose = vec![ExposedPort {
            name: "http".to_owned(),
            port,
            is_public: false,
            check: None,
            uses_proxy_protocol: false,
            users: Vec::new(),
            drain_secs: 10,
            target: None,
            is_http: false,
        }];
    })
}

fn with_target(port: u16, target: u16) -> TaskConfig {
    let mut config = exposed(port, 0);
    config.port_names.insert("http".to_owned());
    config.runtime.expose[0].target = Some(target);
    config
}

#[test]
fn privileged_target_avoids_only_hosts_that_cannot_grant_it() {
    use Capability::{Init, PrivilegedPorts, Runtime};
    let old_kernel = [Runtime, Init];
    let new_kernel = [Runtime, Init, PrivilegedPorts];
    for (capabilities, role, target, is_placed) in [
        (&[Runtime][..], "www", 80, true),
        (&old_kernel, "www", 80, false),
        (&old_kernel, "www", 1024, true),
        (&old_kernel, "root", 80, true),
        (&new_kernel, "www", 80, true),
    ] {
        let mut world = World::new(1);
        let profile = &mut world.agents.entry(AgentId::new("a")).or_default().profile;
        profile.capabilities = capabilities.iter().copied().collect();
        world.agent_up("a");
        let mut config = with_target(8000, target);
        config.job = JobKey::new(role, "prod", "web").unwrap();
        world.submit(&create(config, 1));
        world.run_until_idle();
        let found = world.tables().tasks().any(|it| it.status.is_assigned());
        assert_eq!(found, is_placed, "{capabilities:?} {role} {target}");
    }
}

#[test]
fn fixed_port_admits_one_task_per_host() {
    let mut world = World::new(1);
    let profile = &mut world.agents.entry(AgentId::new("a")).or_default().profile;
    profile.capabilities = [Capability::Runtime].into_iter().collect();
    world.agent_up("a");
    world.submit(&create(with_target(8000, 80), 2));
    world.run_until_idle();
    let placed = |world: &World| -> Vec<_> {
        let tables = world.tables();
        let tasks = tables.tasks().filter(|it| it.status.is_assigned());
        tasks.map(|it| (it.id.clone(), it.ports["http"])).collect()
    };
    let first = placed(&world);
    assert_eq!(Vec::from_iter(first.iter().map(|it| it.1)), [80]);
    let table = world.engine.poll_routes().unwrap();
    assert_eq!(table.routes[0].exposed.target, None);
    for (port, target) in [(80, 81), (8001, 8000)] {
        let mut other = with_target(port, target);
        other.job = key("other");
        assert!(crate::check_port_conflicts(&world.tables(), &other, |_| false).is_err());
    }
}

/// Each route as its port and the `is_fallback` of its backends.
fn summary(table: &RouteTable) -> Vec<(u16, Vec<bool>)> {
    let routes = table.routes.iter().map(|route| {
        let backends = route.backends.iter().map(|it| it.is_fallback);
        (route.exposed.port, backends.collect())
    });
    routes.collect()
}

impl World {
    fn with_running_exposed_task() -> Self {
        let mut world = Self::new(1);
        let profile = &mut world.agents.entry(AgentId::new("a")).or_default().profile;
        profile.capabilities = profile.capabilities.with(Capability::Runtime);
        world.agent_up("a");
        world.run_until_idle();
        assert_eq!(world.routes(), None, "an empty log may indicate data loss");
        world.submit(&create(exposed(8000, 0), 1));
        assert_eq!(world.routes(), Some(vec![(8000, vec![])]));
        world.run_until_idle();
        assert_eq!(world.routes(), None, "STARTING is not ready");
        world.transition_all(TaskState::Starting, TaskState::Running);
        assert_eq!(world.routes(), None, "RUNNING is not committed");
        world.run_until_idle();
        assert_eq!(world.routes(), Some(vec![(8000, vec![false])]));
        world
    }

    fn routes(&mut self) -> Option<Vec<(u16, Vec<bool>)>> {
        self.engine.poll_routes().as_deref().map(summary)
    }

    fn unready(&self) -> usize {
        let readiness = self.engine.view().readiness;
        let tables = self.tables();
        tables.tasks().filter(|it| !readiness.is_ready(it)).count()
    }

    fn report_readiness(&mut self, is_unready: bool) -> TaskReport {
        let fake = self.agents.values_mut().next().unwrap();
        let report = fake.tasks.values_mut().next().unwrap();
        (report.sequence, report.is_unready) = (report.sequence + 1, is_unready);
        let report = report.clone();
        self.deliver_report(report.clone());
        report
    }

    pub(super) fn deliver_report(&mut self, report: TaskReport) {
        let agent = AgentId::new("a");
        let event = DriverEvent::Status { agent, report };
        self.engine.handle_driver(self.now, event);
        self.turn();
    }

    fn wait(&mut self, time: Duration) {
        self.pass(time);
        self.turn();
    }
}

#[test]
fn unready_task_leaves_and_returns_without_log_entries() {
    let mut world = World::with_running_exposed_task();
    let unready = world.report_readiness(true);
    assert_eq!(
        (world.routes(), world.unready()),
        (Some(vec![(8000, vec![])]), 1)
    );
    world.report_readiness(false);
    world.deliver_report(unready);
    assert_eq!(
        (world.routes(), world.unready()),
        (Some(vec![(8000, vec![false])]), 0)
    );
    assert!(world.appending.is_empty());
}

#[test]
fn unready_task_is_a_fallback_only_for_agents_with_links() {
    let mut world = World::with_running_exposed_task();
    world.report_readiness(true);
    world
        .agents
        .values_mut()
        .for_each(|it| it.profile.link_port = Some(32_000));
    world.agent_up("a");
    world.run_until_idle();
    let table = world.engine.poll_routes().unwrap();
    let linked = table.routes[0]
        .linked
        .iter()
        .map(|it| (it.is_fallback, it.link_port));
    assert_eq!(Vec::from_iter(linked), [(true, Some(32_000))]);
    assert_eq!(table.routes[0].backends, []);
}

#[test]
fn closed_ports_admit_agents_without_links_and_the_members_of_a_job() {
    let mut world = World::with(1, |it| it.closes_task_ports = true);
    let current = [Capability::Runtime].into_iter().collect();
    for (agent, capabilities, link_port) in [
        ("a", current, Some(32_000)),
        ("unlinked", Default::default(), None),
    ] {
        let profile = &mut world.agents.entry(AgentId::new(agent)).or_default().profile;
        (profile.capabilities, profile.link_port) = (capabilities, link_port);
        world.agent_up(agent);
    }
    let mut other = with_target(8000, 8001);
    other.job = key("other");
    for config in [with_target(2380, 2380), other] {
        world.submit(&create(config, 1));
    }
    world.run_until_idle();
    let table = world.engine.poll_routes().unwrap();
    let peers =
        |at: usize| Vec::from_iter(table.routes[at].peers.iter().map(|it| it.agent.as_str()));
    assert!(table.closes_task_ports);
    let hosts = Vec::from_iter(table.hosts.iter().map(|it| it.agent.as_str()));
    assert_eq!(hosts, ["a", "unlinked"]);
    assert_eq!(
        (peers(0), peers(1)),
        (vec!["a", "unlinked"], vec!["unlinked"])
    );
    // Another program may listen on the second job's target.
    let task_ports = Vec::from_iter(table.routes.iter().map(|it| it.task_ports.clone()));
    assert_eq!(task_ports, [vec![(AgentId::new("a"), 2380)], vec![]]);
}

#[test]
fn backend_is_removed_on_kill_and_route_on_exit() {
    let mut world = World::with_running_exposed_task();
    world.submit(&kill("web"));
    assert_eq!(world.routes(), Some(vec![(8000, vec![])]));
    world.report_readiness(true);
    let illegal = "scheduler_illegal_task_state_transitions";
    assert_eq!(world.engine.counted(illegal), 0);
    world.run_until_idle();
    assert_eq!(world.routes(), Some(vec![]));
    assert!(world.engine.leader.unready_seen.is_empty());
}

#[test]
fn unreachable_task_stays_a_fallback_when_partitioned() {
    let mut world = World::with_running_exposed_task();
    world.agent_down("a");
    assert_eq!(
        (world.routes(), world.unready()),
        (Some(vec![(8000, vec![true])]), 1)
    );
    world.wait(world.options.unreachable_agent_grace);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("web")), [ScheduleStatus::Partitioned]);
    assert_eq!(world.routes(), None);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.routes(), Some(vec![(8000, vec![false])]));
}

#[test]
fn lost_task_is_a_fallback_while_its_replacement_waits_for_the_agent() {
    for has_survived in [true, false] {
        let mut world = World::with_running_exposed_task();
        world.agent_down("a");
        for _ in 0..2 {
            world.wait(world.options.unreachable_agent_grace);
            world.run_until_idle();
        }
        assert!(world.statuses(&key("web")).contains(&ScheduleStatus::Lost));
        assert_eq!(world.routes(), Some(vec![(8000, vec![true])]));
        world.crash(0);
        world.run_until_idle();
        assert_eq!(world.routes(), Some(vec![(8000, vec![true])]));
        if !has_survived {
            world.transition_all(TaskState::Running, TaskState::Lost);
        }
        world.agent_up("a");
        world.run_until_idle();
        let backends = Vec::from_iter(has_survived.then_some(false));
        assert_eq!(world.routes(), Some(vec![(8000, backends)]));
    }
}

#[test]
fn task_that_an_update_cannot_stop_stays_a_fallback() {
    let mut world = World::with_running_exposed_task();
    world.agent_down("a");
    let fallback = Some(vec![(8000, vec![true])]);
    assert_eq!(world.routes(), fallback);
    world.submit(&start(exposed(8000, 1), 1, settings(1)));
    assert_eq!(world.routes(), fallback, "the kill order has not arrived");
    world.crash(0);
    world.run_until_idle();
    assert_eq!(world.routes(), fallback);
    world.wait(world.options.unreachable_agent_grace);
    world.run_until_idle();
    assert!(
        world
            .statuses(&key("web"))
            .contains(&ScheduleStatus::Pending)
    );
    assert_eq!(
        world.routes(),
        fallback,
        "only the list of hosts has changed"
    );
    world.crash(0);
    world.run_until_idle();
    assert_eq!(world.routes(), fallback);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.routes(), Some(vec![(8000, vec![])]));
}

#[test]
fn killed_task_is_no_fallback() {
    let mut world = World::with_running_exposed_task();
    world.agent_down("a");
    world.submit(&kill("web"));
    assert_eq!(world.routes(), Some(vec![(8000, vec![])]));
}

#[test]
fn rebooted_host_does_not_relist_its_lost_task() {
    let mut world = World::with_running_exposed_task();
    world.agent_down("a");
    world.transition_all(TaskState::Running, TaskState::Lost);
    world.agent_up("a");
    assert_eq!(world.unready(), 1);
}

#[test]
fn new_leader_waits_for_readiness_before_its_first_table() {
    let mut world = World::with_running_exposed_task();
    world.report_readiness(true);
    world.crash(0);
    assert_eq!(world.routes(), None);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.routes(), Some(vec![(8000, vec![])]));
}

#[test]
fn new_leader_delists_only_after_the_reconnect_timeout() {
    let mut world = World::with_running_exposed_task();
    world.crash(0);
    world.wait(Duration::from_secs(7));
    assert_eq!(
        (world.routes(), world.unready()),
        (Some(vec![(8000, vec![false])]), 0)
    );
    world.wait(Duration::from_secs(1));
    assert_eq!(
        (world.routes(), world.unready()),
        (Some(vec![(8000, vec![true])]), 1)
    );
}

#[test]
fn route_spans_the_update_of_a_single_instance() {
    for port in [8000, 9000] {
        let mut world = World::with_running_exposed_task();
        let settings = UpdateSettings {
            min_wait_in_running_ms: 100,
            ..settings(1)
        };
        world.submit(&start(exposed(port, 1), 1, settings));
        let mut last = vec![(8000, vec![false])];
        for _ in 0..200 {
            world.deliver();
            world.transition_all(TaskState::Starting, TaskState::Running);
            world.learn();
            world.wait(Duration::from_millis(50));
            last = world.routes().unwrap_or(last);
            let is_updating = world.tables().updates().active().next().is_some();
            assert!(
                !is_updating || last.iter().any(|it| it.0 == 8000),
                "{last:?}"
            );
        }
        assert_eq!(last, [(port, vec![false])]);
    }
}
