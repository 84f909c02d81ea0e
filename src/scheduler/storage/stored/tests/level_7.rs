//! Records with every operation, field and variant that feature level 7 added.

use super::*;
use crate::{Application, DeployedChange, JobVersion, UpdateOp, VersionOp, VersionOutcome};
use aurora_model::{
    Build, ExposedPort, ProblemKind, Subject, Temporary, UpdateEvent, UpdateFailure,
    UpdateFailureCause, UpdateKey, UpdateSettings, UpdateStatus,
};
use std::collections::BTreeSet;

fn temporary_targets() -> Op {
    let mut config = TaskConfig::empty(JobKey::new("role", "prod", "job").unwrap());
    config.runtime.temporary = Some(Temporary {
        incoming: None,
        of: "web".into(),
        is_build: false,
        targets: vec![8000],
    });
    Op::AddTasks {
        config: Arc::new(config),
        tasks: vec![(0, TaskId::new("t-0"))],
        event: event(ScheduleStatus::Pending),
    }
}

/// Returns a version to which `change` adds one field.
fn version(change: impl FnOnce(&mut JobVersion)) -> Op {
    let config = Arc::new(TaskConfig::empty(
        JobKey::new("role", "prod", "job").unwrap(),
    ));
    let job = JobVersion::configuration(&config, 1);
    let mut version = JobVersion::new(job, "user", Timestamp(1), VersionOutcome::Deployed);
    change(&mut version);
    Op::Version(VersionOp::Put(Arc::new(version)))
}

fn last_change() -> Op {
    let application = Application {
        name: "shop".to_owned(),
        is_explicit: true,
        replaced_data: BTreeSet::new(),
        succeeded_at: None,
        replaced_at: None,
        pending: None,
        confirmations: 0,
        confirmed_at: None,
        last_change: Some(DeployedChange {
            deploy: Some("id".to_owned()),
            at: Timestamp(1),
            version: 2,
            earlier: None,
            update: None,
            is_superseded: false,
            missing_job: None,
            follows_batch: false,
            removed_since: Default::default(),
        }),
    };
    Op::Version(VersionOp::SetApplication {
        job: JobKey::new("role", "prod", "job").unwrap(),
        application: Some(application.into()),
    })
}

fn switch() -> Vec<Op> {
    let failure = UpdateOp::Event {
        key: UpdateKey {
            job: JobKey::new("role", "prod", "job").unwrap(),
            id: "id".into(),
        },
        event: UpdateEvent {
            at: Timestamp(1),
            status: UpdateStatus::RollingBack,
            user: None,
            message: None,
            failure: Some(UpdateFailure {
                cause: UpdateFailureCause::FailedRequests,
                instance: 0,
                task: None,
            }),
            waits_for_build: false,
        },
    };
    vec![
        last_change(),
        version(|it| it.settings.insert(UpdateSettings::default()).switch = true),
        version(|it| {
            it.settings
                .insert(UpdateSettings::default())
                .ignores_traffic = true
        }),
        version(|it| {
            Arc::make_mut(&mut it.job.task).runtime.expose = vec![ExposedPort {
                name: "http".to_owned(),
                port: 8000,
                is_public: false,
                check: None,
                uses_proxy_protocol: false,
                users: Vec::new(),
                drain_secs: 10,
                target: None,
                is_http: true,
            }];
        }),
        Op::Update(failure),
    ]
}

fn build_steps() -> Vec<Op> {
    vec![
        version(|it| Arc::make_mut(&mut it.job.task).runtime.rebuild_id = 5),
        version(|it| {
            let step = Build {
                command: "make".to_owned(),
                sees_upload: true,
                ..Build::default()
            };
            Arc::make_mut(&mut it.job.task).runtime.build_steps = vec![step];
        }),
        Op::RemoveAlert {
            kind: ProblemKind::BuildsDiffer,
            subject: Subject::Cluster,
        },
    ]
}

fn isolation() -> Vec<Op> {
    vec![
        version(|it| Arc::make_mut(&mut it.job.task).runtime.isolation = Some(Default::default())),
        version(|it| {
            let paths = vec!["/srv".to_owned()];
            Arc::make_mut(&mut it.job.task).runtime.isolation =
                Some(aurora_model::Isolation { paths });
        }),
        version(|it| Arc::make_mut(&mut it.job.task).runtime.blocked.host = true),
        version(|it| Arc::make_mut(&mut it.job.task).runtime.blocked.link_local = true),
        Op::RemoveAlert {
            kind: ProblemKind::NotIsolated,
            subject: Subject::Cluster,
        },
    ]
}

fn data_backups() -> Vec<Op> {
    use aurora_model::{
        Backup, BackupFault, BackupRecord, DataClaim, Incoming, IncomingStep as S, Retention,
    };
    let backup = Backup {
        runs_in_sharer: false,
        database: None,
        dump: Some("a".into()),
        restore: Some("b".into()),
        is_offline: true,
        allows_changes: true,
        keep: Retention::USUAL,
    };
    let record = BackupRecord {
        has_sqlite: false,
        has_unsafe_sqlite: false,
        maintenance_fault: None,
        repository: 3,
        saved_at: Some(Timestamp(1)),
        checked_at: Some(Timestamp(2)),
        fault: Some(BackupFault::Changed),
    };
    let pin = crate::DataPin {
        job: JobKey::new("role", "prod", "db").unwrap(),
        instance: 0,
        agent: AgentId::new("agent"),
        host: "host".into(),
        directories: [("a".into(), crate::DataState::Exists)].into(),
        claims: [(
            "a".into(),
            DataClaim {
                backup: record,
                ..DataClaim::default()
            },
        )]
        .into(),
        opener: None,
        former_application: None,
    };
    let mut ops = vec![
        version(|it| Arc::make_mut(&mut it.job.task).runtime.backup = Some(Box::new(backup))),
        version(|it| Arc::make_mut(&mut it.job.task).runtime.expendable_data = vec!["a".into()]),
        Op::SetDataPin(Arc::new(pin)),
        Op::RemoveAlert {
            kind: ProblemKind::DataBackup,
            subject: Subject::Cluster,
        },
    ];
    for step in [S::Run, S::Serve, S::Install, S::Move(AgentId::new("agent"))] {
        let incoming = Some(Box::new(Incoming {
            origins: Default::default(),
            returning: None,
            copy_of: None,
            id: 3,
            step,
            filled: vec!["a".into()],
        }));
        let temporary = Temporary {
            incoming,
            of: "db".into(),
            is_build: false,
            targets: Vec::new(),
        };
        ops.push(version(|it| {
            Arc::make_mut(&mut it.job.task).runtime.temporary = Some(temporary)
        }));
    }
    ops
}

fn domains() -> Vec<Op> {
    vec![
        version(|it| Arc::make_mut(&mut it.job.task).runtime.domains = ["a.test".into()].into()),
        Op::RemoveAlert {
            kind: ProblemKind::Domain,
            subject: Subject::Cluster,
        },
    ]
}

pub(super) fn records() -> Vec<Record> {
    vec![
        batch(vec![temporary_targets()]),
        batch(switch()),
        batch(build_steps()),
        batch(isolation()),
        batch(data_backups()),
        batch(domains()),
    ]
}

#[test]
fn problem_of_a_blocked_drain_is_frozen() {
    let ops = vec![Op::RemoveAlert {
        kind: ProblemKind::DrainBlocked,
        subject: Subject::Cluster,
    }];
    assert_eq!(required_level(&ops), 7);
    assert_eq!(
        hex::encode(encode(&batch(ops), 7)),
        "0b000000bfc36c850600080601013103033a00"
    );
}

#[test]
fn every_operation_requires_level_7() {
    for op in switch()
        .into_iter()
        .chain(build_steps())
        .chain(domains())
        .chain(isolation())
        .chain(data_backups())
        .chain([temporary_targets()])
    {
        assert_eq!(required_level(std::slice::from_ref(&op)), 7, "{op:?}");
    }
}

#[test]
fn restart_id_is_frozen() {
    let ops = vec![version(|it| Arc::make_mut(&mut it.job.task).restart_id = 5)];
    assert_eq!(required_level(&ops), 7);
    assert_eq!(
        hex::encode(encode(&batch(ops), 7)),
        "3f00000041568e8506003c0601011800368e060204757365722b3904726f6c650470726f64036a6f\
         620000188181900204726f6c650470726f64036a6f62010001010005010101"
    );
}

#[test]
fn address_problem_is_frozen() {
    let (kind, subject) = (ProblemKind::AddressUnreachable, Subject::Cluster);
    let ops = vec![Op::RemoveAlert { kind, subject }];
    assert_eq!(required_level(&ops), 7);
    assert!(hex::encode(encode(&batch(ops), 7)).ends_with("3103033b00"));
}

#[test]
fn problem_of_a_job_that_cannot_start_is_frozen() {
    let (kind, subject) = (ProblemKind::CannotStart, Subject::Cluster);
    let ops = vec![Op::RemoveAlert { kind, subject }];
    assert_eq!(required_level(&ops), 7);
    assert!(hex::encode(encode(&batch(ops), 7)).ends_with("3103034100"));
}

#[test]
fn time_of_an_unchanged_deploy_is_frozen() {
    let mut op = last_change();
    if let Op::Version(VersionOp::SetApplication {
        application: Some(it),
        ..
    }) = &mut op
    {
        (it.last_change, it.confirmed_at) = (None, Some(Timestamp(1)));
    }
    assert_eq!(required_level(std::slice::from_ref(&op)), 7);
    let bytes = hex::encode(encode(&batch(vec![op]), 7));
    assert!(bytes.ends_with("230473686f70010102"), "{bytes}");
}
