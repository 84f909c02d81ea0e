//! Deployed jobs that no longer pass the checks of a plan or a launch.

use super::*;
use aurora_domain::validate::IsolationPolicy;
use aurora_model::{ExecutorConfig, ExposedPort, TaskConfig};
use aurora_storage::JobState;

/// Returns a cluster whose only job has no task that would show a problem.
fn with_job(state: JobState, change: impl FnOnce(&mut TaskConfig)) -> Cluster {
    let mut config = tasks::config("j", |it| it.is_service = true);
    let job = JobKey::new("r", "prod", "j").unwrap();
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
    let mut cluster = Cluster::new();
    for op in [
        VersionOp::Put(Arc::new(version)),
        VersionOp::SetState { job, state },
    ] {
        cluster.tables.apply(&Op::Version(op)).unwrap();
    }
    cluster
}

fn detail(cluster: &Cluster) -> String {
    cluster.find(K::CannotStart).unwrap().detail.unwrap()
}

#[test]
fn rejected_role_is_reported_unless_the_job_is_killed_or_has_another_host() {
    let rejected = BTreeMap::from([("r".to_owned(), "Unknown user".to_owned())]);
    let mut cluster = with_job(JobState::Killed, |_| {});
    cluster.report.rejected_roles = rejected.clone();
    assert_eq!(cluster.kinds(0), []);
    let mut cluster = with_job(JobState::ScaledToZero, |_| {});
    assert_eq!(cluster.kinds(0), []);
    cluster.report.rejected_roles = rejected;
    assert_eq!(detail(&cluster), "Unknown user");
    cluster.report.host = "other".to_owned();
    assert_eq!(cluster.kinds(0), []);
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
