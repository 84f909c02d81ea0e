//! Records with every operation, field and variant that feature level 3 added.

use super::*;
use crate::secrets::{SecretId, StoredSecret};
use crate::{DataPin, DataState, JobState, JobVersion, VersionOp, VersionOutcome};
use aurora_model::{Bundle, DataDirectory, ExposedPort, RuntimeConfig, SecretRef};

fn runtime() -> RuntimeConfig {
    let secret = SecretRef {
        name: "password".into(),
        version: 2,
    };
    RuntimeConfig {
        env: BTreeMap::from([("MODE".into(), "prod".into())]),
        secrets: BTreeMap::from([("PASSWORD".into(), secret)]),
        files: vec![Bundle {
            path: "app".into(),
            digest: "ab".repeat(32),
            size: 10_240,
            ..Bundle::default()
        }],
        data: vec![DataDirectory {
            name: "db".into(),
            path: Some("/var/lib/db".into()),
            of: None,
            link: None,
        }],
        expose: vec![ExposedPort {
            name: "http".into(),
            port: 8_000,
            is_public: true,
            check: Some("/ready".into()),
            uses_proxy_protocol: true,
            users: Vec::new(),
            drain_secs: 30,
            target: None,
            is_http: false,
        }],
        timeout_secs: 600,
        has_stop_signal: true,
        image_process: None,
        stop_timeout_secs: 0,
        network: None,
        ..RuntimeConfig::default()
    }
}

fn key() -> JobKey {
    JobKey::new("role", "prod", "job3").unwrap()
}

fn job() -> JobConfiguration {
    let mut task = TaskConfig::clone(&config(3));
    task.runtime = runtime();
    JobConfiguration {
        task: Arc::new(task),
        cron_timezone: Some("Europe/Berlin".into()),
        ..JobConfiguration::clone(&cron_job(&key()).job)
    }
}

fn task_ops() -> Vec<Op> {
    vec![Op::AddTasks {
        config: job().task,
        tasks: vec![(0, TaskId::new("t-0"))],
        event: TaskEvent {
            cause: Some(Cause::MissingUser),
            ..event(ScheduleStatus::Pending)
        },
    }]
}

fn secret_ops() -> Vec<Op> {
    let id = SecretId::new("role", "prod", "password");
    let secret = StoredSecret {
        id: id.clone(),
        version: 2,
        sealed: vec![1, 2, 255],
        at: Timestamp(5),
        user: "someone".into(),
    };
    vec![
        Op::SetSecret(Arc::new(secret)),
        Op::RemoveSecret { id, version: 1 },
    ]
}

pub(super) fn version_ops() -> Vec<Op> {
    use VersionOutcome as O;
    let number = 4;
    let queue = UpdateStrategy::Queue { group_size: 1 };
    let version = JobVersion {
        message: None,
        has_failed_requests: false,
        number,
        created: Timestamp(5),
        user: "someone".into(),
        job: job(),
        settings: Some(update(queue).settings.clone()),
        update: Some("u-1".into()),
        replaces: 3,
        reverts_to: 2,
        outcome: O::InProgress,
        is_good: true,
    };
    let outcomes = [
        O::Deployed,
        O::Succeeded,
        O::RolledBack,
        O::Failed,
        O::Aborted,
    ];
    let states = [
        JobState::Active,
        JobState::ScaledToZero,
        JobState::Stopped {
            instances: vec![InstanceRange { first: 0, last: 2 }],
            cron: Some(Arc::new(cron_job(&key()))),
        },
        JobState::Killed,
    ];
    let mut ops = vec![VersionOp::Put(Arc::new(version))];
    ops.extend(outcomes.map(|outcome| VersionOp::SetOutcome {
        job: key(),
        number,
        outcome,
    }));
    ops.extend(states.map(|state| VersionOp::SetState { job: key(), state }));
    ops.extend([
        VersionOp::SetCurrent { job: key(), number },
        VersionOp::Evict { job: key(), number },
        VersionOp::Remove { job: key() },
    ]);
    ops.into_iter().map(Op::Version).collect()
}

fn data_ops() -> Vec<Op> {
    let pin = DataPin {
        job: key(),
        instance: 1,
        agent: AgentId::new("agent"),
        host: "host".into(),
        claims: BTreeMap::new(),
        opener: None,
        former_application: None,
        directories: BTreeMap::from([
            ("a".into(), DataState::Unconfirmed(TaskId::new("t-0"))),
            ("b".into(), DataState::Exists),
            ("c".into(), DataState::Removing),
            ("d".into(), DataState::RemovalFailed("busy".into())),
        ]),
    };
    let (job, instance) = pin.key();
    vec![
        Op::SetDataPin(Arc::new(pin)),
        Op::RemoveDataPin { job, instance },
    ]
}

fn groups() -> [Vec<Op>; 4] {
    [task_ops(), secret_ops(), version_ops(), data_ops()]
}

pub(super) fn records() -> Vec<Record> {
    groups().into_iter().map(batch).collect()
}

#[test]
fn every_operation_requires_level_3() {
    for op in groups().concat() {
        assert_eq!(required_level(std::slice::from_ref(&op)), 3, "{op:?}");
    }
}
