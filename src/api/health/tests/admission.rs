//! Deployed jobs that no longer pass the checks of a plan or a launch.

use super::*;
use aurora_domain::validate::IsolationPolicy;
use aurora_model::{ExecutorConfig, ExposedPort, TaskConfig};
use aurora_storage::JobState;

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
        it.runtime.expose = vec![ExposedPort {
            name: "http".to_owned(),
            port: 80,
            is_public: false,
            check: None,
            uses_proxy_protocol: false,
            drain_secs: 10,
            target: None,
            is_http: true,
        }];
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
