//! Deployed jobs that no longer pass the checks of a plan or a launch.

use super::*;
use aurora_base::rng::Rng;
use aurora_engine::{Engine, EngineOptions};
use aurora_model::{
    AgentState, Capability, DataDirectory, ExecutorConfig, ExposedPort, InstanceRange, MilliCpus,
    Resources, SecretRef, TaskConfig,
};
use aurora_policy::validate::IsolationPolicy;
use aurora_protocol::driver::DriverEvent;
use aurora_storage::{DataPin, DataState, JobState};

/// Returns a cluster whose only job has no task that would show a problem.
fn with_job(state: JobState, change: impl FnOnce(&mut TaskConfig)) -> Cluster {
    let mut cluster = Cluster::new();
    add_job(&mut cluster, "r", state, change);
    cluster
}

fn add_job(
    cluster: &mut Cluster,
    role: &str,
    state: JobState,
    change: impl FnOnce(&mut TaskConfig),
) {
    let mut config = tasks::config("j", |it| it.is_service = true);
    let job = JobKey::new(role, "prod", "j").unwrap();
    (config.job, config.tier) = (job.clone(), None);
    config.executor = Some(ExecutorConfig {
        name: Some("AuroraExecutor".into()),
        data: Some("{}".into()),
    });
    let needs = &mut config.resources;
    (needs.cpus.0, needs.ram_mb, needs.disk_mb) = (100, 32, 32);
    change(&mut config);
    let config = JobVersion::configuration(&Arc::new(config), 1);
    let version = JobVersion::new(config, "ann", at(0), VersionOutcome::Deployed);
    for op in [
        VersionOp::Put(Arc::new(version)),
        VersionOp::SetState { job, state },
    ] {
        cluster.tables.apply(&Op::Version(op)).unwrap();
    }
}

pub(super) fn exposed(port: u16) -> ExposedPort {
    ExposedPort {
        name: "http".to_owned(),
        port,
        is_public: false,
        check: None,
        uses_proxy_protocol: false,
        users: Vec::new(),
        drain_secs: 10,
        target: None,
        is_http: true,
    }
}

fn detail(cluster: &Cluster) -> String {
    cluster.find(K::CannotStart).unwrap().detail.unwrap()
}

type CheckedRoles = Option<BTreeMap<String, Option<String>>>;

fn checked(role: &str, reason: Option<&str>) -> CheckedRoles {
    Some([(role.to_owned(), reason.map(str::to_owned))].into())
}

/// Replaces the usage buffer with one in which `host` has rejected the role, and then sent the `later` reports.
fn reject_role(cluster: &mut Cluster, host: &str, later: &[CheckedRoles]) {
    let mut store = UsageStore::default();
    for roles in [checked("r", Some("Unknown user"))].iter().chain(later) {
        let report = UsageReport {
            checked_roles: roles.clone(),
            ..UsageReport::default()
        };
        store.handle_report(now(0), &cluster.tables, &AgentId::new(host), host, report);
    }
    cluster.usage = store.into();
}

#[test]
fn rejected_role_is_reported_unless_the_job_is_killed_or_has_another_host() {
    let mut cluster = with_job(JobState::Killed, |_| {});
    reject_role(&mut cluster, "a", &[]);
    assert_eq!(cluster.kinds(0), []);
    let mut cluster = with_job(JobState::ScaledToZero, |_| {});
    assert_eq!(cluster.kinds(0), []);
    reject_role(&mut cluster, "a", &[]);
    assert_eq!(detail(&cluster), "Unknown user");
    reject_role(&mut cluster, "other", &[]);
    assert_eq!(cluster.kinds(0), []);
}

#[test]
fn rejected_role_is_reported_until_its_next_check() {
    let mut cluster = with_job(JobState::ScaledToZero, |_| {});
    for (event, report, is_found) in [
        ("fix", checked("r", None), false),
        ("downgrade", None, false),
        ("next batch", checked("other", None), true),
        ("agent restart", Some(BTreeMap::new()), true),
    ] {
        reject_role(&mut cluster, "a", &[report]);
        assert_eq!(cluster.find(K::CannotStart).is_some(), is_found, "{event}");
    }
    cluster.set_agent(false, "1");
    cluster.usage.retain_roles(&roles_to_check(&cluster.tables));
    assert_eq!(detail(&cluster), "Unknown user");
    cluster.usage.retain_roles(&BTreeSet::new());
    assert_eq!(cluster.find(K::CannotStart), None);
}

#[test]
fn all_roles_are_checked_in_batches() {
    let mut cluster = Cluster::new();
    for index in 0..600 {
        add_job(
            &mut cluster,
            &format!("r{index}"),
            JobState::ScaledToZero,
            |_| {},
        );
    }
    let roles = roles_to_check(&cluster.tables);
    let batches =
        [0, 60, 120, 180].map(|secs| role_batch(roles.clone(), Duration::from_secs(secs)));
    assert_eq!(batches.each_ref().map(BTreeSet::len), [256, 256, 88, 256]);
    assert_eq!(BTreeSet::from_iter(batches.into_iter().flatten()), roles);
    // A new leader keeps the problems of its predecessor until it has all results.
    cluster.open.insert((K::CannotStart, Subject::Job(job())));
    for (secs, unknown_count) in [(134, 1), (135, 0)] {
        cluster.leader.leading_for = Duration::from_secs(secs);
        assert_eq!(cluster.evaluate(0).unknown.len(), unknown_count);
    }
}

#[test]
fn settings_that_forbid_a_job_are_reported_until_they_allow_it() {
    let mut cluster = with_job(JobState::ScaledToZero, |it| {
        it.names_gpus = true;
        it.runtime.expose = vec![exposed(80)];
    });
    assert!(detail(&cluster).ends_with("set allow_privileged_ports r:80"));
    Arc::make_mut(&mut cluster.leader.config).expose.privileged = [("r".to_owned(), 80)].into();
    assert!(detail(&cluster).ends_with("set allow_gpu_resource true"));
    Arc::make_mut(&mut cluster.leader.config).rules.allow_gpus = true;
    assert_eq!(cluster.kinds(0), []);
    let required = IsolationPolicy::new(&["*"], &[], Vec::new()).unwrap();
    Arc::make_mut(&mut cluster.leader.config).rules.isolation = required;
    assert_eq!(cluster.kinds(0), [K::NotIsolated]);
}

#[test]
fn valid_job_is_checked_again_when_it_or_a_setting_changes() {
    let mut cluster = with_job(JobState::ScaledToZero, |_| {});
    assert_eq!(cluster.kinds(0), []);
    let changed = with_job(JobState::ScaledToZero, |it| it.names_gpus = true);
    // A reader may still hold the previous record.
    let _previous = std::mem::replace(&mut cluster.tables, changed.tables);
    assert_eq!(cluster.kinds(0), [K::CannotStart]);
    Arc::make_mut(&mut cluster.leader.config).rules.allow_gpus = true;
    assert_eq!(cluster.kinds(0), []);
    Arc::make_mut(&mut cluster.leader.config).rules.allow_gpus = false;
    assert_eq!(cluster.kinds(0), [K::CannotStart]);
}

fn stopped(count: u32) -> JobState {
    JobState::Stopped {
        instances: InstanceRange::of(0..count),
        cron: None,
    }
}

fn with_ram(ram_mb: i64) -> Resources {
    Resources {
        cpus: MilliCpus(8_000),
        ram_mb,
        disk_mb: 10_000,
        ..Resources::default()
    }
}

#[test]
fn stopped_job_is_reported_if_its_port_is_taken() {
    let expose = |it: &mut TaskConfig| it.runtime.expose = vec![exposed(8000)];
    let mut cluster = with_job(stopped(1), expose);
    assert_eq!(cluster.kinds(0), []);
    let other = tasks::task(0, S::Running, 0, expose);
    cluster.tables.apply(&Op::RestoreTask(other)).unwrap();
    assert!(detail(&cluster).starts_with("Port 8000 is"));
}

#[test]
fn stopped_job_needs_quota_for_all_instances() {
    let mut cluster = with_job(stopped(2), |it| it.production = true);
    for (ram_mb, kinds) in [(63, vec![K::CannotStart]), (64, vec![])] {
        let (role, quota) = ("r".into(), with_ram(ram_mb));
        cluster.tables.apply(&Op::SetQuota { role, quota }).unwrap();
        assert_eq!(cluster.kinds(0), kinds);
    }
}

#[test]
fn job_without_instances_is_reported_if_its_secret_is_removed() {
    let secret = SecretRef {
        name: "token".to_owned(),
        version: 1,
    };
    let cluster = with_job(JobState::ScaledToZero, |it| {
        it.runtime.named_secrets.push(secret)
    });
    let summary = cluster.find(K::CannotStart).unwrap().summary;
    assert!(summary.ends_with("secrets is unavailable"), "{summary}");
}

/// Replaces the view with that of an engine whose hosts have so much memory.
fn set_hosts(cluster: &mut Cluster, hosts: &[(&str, i64)]) {
    set_hosts_in_state(cluster, hosts, &AgentState::Ready);
}

fn set_hosts_in_state(cluster: &mut Cluster, hosts: &[(&str, i64)], state: &AgentState) {
    let mut engine = Engine::new(EngineOptions::default(), Rng::from_seed(0));
    engine.handle_leading(now(0)).unwrap();
    for (host, ram_mb) in hosts {
        let mut offer = agents::offer(AgentId::new(host), host);
        offer.total = with_ram(*ram_mb);
        offer.profile.state = state.clone();
        offer.profile.capabilities = [Capability::Runtime].into_iter().collect();
        engine.handle_driver(
            now(0),
            DriverEvent::AgentUp {
                offer,
                tasks: Vec::new(),
            },
        );
    }
    cluster.view = engine.view();
    cluster.view.forecast = engine
        .view()
        .forecast
        .map(|it| it.with_tables(&cluster.tables));
}

#[test]
fn stopped_job_needs_hosts_for_all_instances() {
    let mut cluster = with_job(stopped(2), |it| it.resources.ram_mb = 1_000);
    set_hosts(&mut cluster, &[("a", 1_500), ("b", 1_500)]);
    assert_eq!(cluster.find(K::CannotStart), None);
    set_hosts(&mut cluster, &[("a", 1_500)]);
    assert!(detail(&cluster).contains("only 1 of 2 instances"));
}

#[test]
fn host_that_offers_nothing_for_a_while_is_not_too_small() {
    let mut cluster = with_job(stopped(1), |it| it.resources.ram_mb = 1_000);
    for state in [
        AgentState::Draining,
        AgentState::DiskPressure("full".to_owned()),
    ] {
        set_hosts_in_state(&mut cluster, &[("a", 1_500)], &state);
        assert_eq!(cluster.find(K::CannotStart), None, "{state:?}");
    }
}

#[test]
fn running_job_must_fit_on_the_host_of_its_data() {
    let mut cluster = with_job(JobState::Active, |it| {
        it.resources.ram_mb = 1_000;
        it.runtime.data = vec![DataDirectory {
            name: "db".to_owned(),
            path: None,
            of: None,
            link: None,
        }];
    });
    let record = cluster.tables.stored_records().next().unwrap();
    let config = TaskConfig::clone(&record.current().job.task);
    let pin = DataPin {
        job: config.job.clone(),
        instance: 0,
        agent: AgentId::new("a"),
        host: "a".to_owned(),
        directories: [("db".to_owned(), DataState::Exists)].into(),
        claims: BTreeMap::new(),
        opener: None,
        former_application: None,
    };
    let task = tasks::task(0, S::Running, 0, |it| *it = config);
    for op in [Op::SetDataPin(Arc::new(pin)), Op::RestoreTask(task)] {
        cluster.tables.apply(&op).unwrap();
    }
    set_hosts(&mut cluster, &[("a", 1_500), ("b", 500)]);
    assert_eq!(cluster.find(K::CannotStart), None);
    set_hosts(&mut cluster, &[("a", 500), ("b", 1_500)]);
    assert!(detail(&cluster).contains("host a, which has the data"));
}
