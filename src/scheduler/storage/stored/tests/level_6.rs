//! Records with every operation, field and variant that feature level 6 added.

use super::*;
use aurora_model::{
    Network, ProblemKind, RuntimeConfig, Subject, UpdateFailure, UpdateFailureCause,
};

fn ops() -> Vec<Op> {
    let kind = ProblemKind::SharedMemoryAtRisk;
    let subject = Subject::Cluster;
    vec![Op::RemoveAlert { kind, subject }]
}

fn guarded_update_ops() -> Vec<Op> {
    use UpdateFailureCause::{
        CrashLoop, HostUnreachable, InstanceDown, NotReady, TaskExited, Unplaceable,
    };
    let event = |failure| UpdateEvent {
        at: Timestamp(7),
        status: UpdateStatus::RollingBack,
        user: None,
        message: None,
        failure,
        waits_for_build: false,
    };
    let mut update = update(UpdateStrategy::Queue { group_size: 1 });
    let settings = &mut Arc::make_mut(&mut update).settings;
    (settings.guarded, settings.overlap) = (Some(true), true);
    settings.progress_deadline_secs = Some(60);
    let start = UpdateOp::Start {
        update,
        event: event(None),
    };
    let fail = |cause| UpdateOp::Event {
        key: update_key(),
        event: event(Some(UpdateFailure {
            cause,
            instance: 2,
            task: Some(TaskId::new("t-1")),
        })),
    };
    let failures = [
        TaskExited,
        Unplaceable,
        NotReady,
        HostUnreachable,
        InstanceDown,
        CrashLoop,
    ]
    .map(fail);
    failures
        .into_iter()
        .chain([start])
        .map(Op::Update)
        .collect()
}

fn build_failure() -> Op {
    let mut op = guarded_update_ops().remove(0);
    if let Op::Update(UpdateOp::Event { event, .. }) = &mut op {
        event.failure.as_mut().unwrap().cause = UpdateFailureCause::BuildFailed;
    }
    op
}

fn process_failure() -> Op {
    Op::SetStatus {
        task: TaskId::new("t-0"),
        event: TaskEvent {
            failed_process: Some("main".into()),
            ..event(ScheduleStatus::Failed)
        },
        failed: true,
    }
}

fn build_wait() -> Op {
    let mut op = guarded_update_ops().remove(0);
    if let Op::Update(UpdateOp::Event { event, .. }) = &mut op {
        (event.failure, event.waits_for_build) = (None, true);
    }
    op
}

fn access_ops() -> Vec<Op> {
    let remove = |kind| Op::RemoveAlert {
        kind,
        subject: Subject::Cluster,
    };
    [ProblemKind::FlagsDiffer, ProblemKind::ProblemsOmitted]
        .map(remove)
        .into()
}

fn overlap_ops() -> Vec<Op> {
    let secondary = ScheduledTask {
        is_secondary: true,
        ..task()
    };
    vec![
        Op::AddSecondaryTask {
            config: config(3),
            instance: 4,
            task: TaskId::new("t-3"),
            event: event(ScheduleStatus::Pending),
        },
        Op::HandOver {
            task: TaskId::new("t-3"),
        },
        Op::RestoreTask(Arc::new(secondary)),
    ]
}

fn application_ops() -> Vec<Op> {
    let application = crate::Application {
        name: "shop".into(),
        is_explicit: true,
        replaced_data: [update_key().job].into(),
        succeeded_at: None,
        replaced_at: None,
        pending: None,
        confirmations: 3,
        confirmed_at: None,
        last_change: None,
    };
    let set = |application| crate::VersionOp::SetApplication {
        job: update_key().job,
        application,
    };
    Vec::from([Some(application.into()), None].map(set).map(Op::Version))
}

pub(super) fn add_task(change: fn(&mut RuntimeConfig)) -> Op {
    let mut config = TaskConfig::empty(JobKey::new("role", "prod", "job").unwrap());
    change(&mut config.runtime);
    Op::AddTasks {
        config: Arc::new(config),
        tasks: vec![(0, TaskId::new("t-0"))],
        event: event(ScheduleStatus::Pending),
    }
}

fn stop_timeout() -> Op {
    add_task(|it| it.stop_timeout_secs = 600)
}

fn network_ops() -> Vec<Op> {
    vec![
        add_task(|it| it.network = Some(Network::Host)),
        add_task(|it| it.network = Some(Network::Private)),
        add_task(|it| it.image_process.get_or_insert_default().init = Some(false)),
        add_task(|it| it.is_per_host = true),
    ]
}

fn key_ops() -> Vec<Op> {
    use crate::keys::{HostKeyRecord, KeyOwner, KeyState, Rotation};
    let (member, agent) = (
        KeyOwner::Member("a:1".into()),
        KeyOwner::Agent(AgentId::new("b")),
    );
    let set = |(owner, state): (&KeyOwner, _)| {
        let (owner, host, public) = (owner.clone(), "a".into(), "ab12".into());
        Op::SetHostKey(Arc::new(HostKeyRecord {
            owner,
            host,
            public,
            state,
        }))
    };
    let states = [
        (&member, KeyState::Active),
        (&member, KeyState::RemovalAnnounced),
        (&agent, KeyState::AwaitingRevocation),
        (&agent, KeyState::Revoked),
    ];
    let mut ops = Vec::from(states.map(set));
    ops.push(Op::RemoveHostKey(agent));
    ops.push(Op::SetRotation(Arc::new(Rotation {
        replica_key: "cd34".into(),
        grants: [("ab12".into(), vec![1, 2])].into(),
        sealed: vec![3, 4],
        retired_agent_keys: vec!["ef56".into()],
        unsaved_since: Some(Timestamp(7)),
    })));
    let kinds = [
        ProblemKind::DuplicateHost,
        ProblemKind::KeysNotRevoked,
        ProblemKind::KeyNotSaved,
        ProblemKind::DataUnusable,
        ProblemKind::DataCopies,
        ProblemKind::FilesLost,
        ProblemKind::FilesCopiesMissing,
        ProblemKind::SecretsUnreadable,
        ProblemKind::RuntimeMissing,
        ProblemKind::KeysFromImage,
    ];
    ops.extend(kinds.map(|kind| Op::RemoveAlert {
        kind,
        subject: Subject::Cluster,
    }));
    ops
}

fn data_ops() -> Vec<Op> {
    let claim = aurora_model::DataClaim {
        origin: None,
        backup: Default::default(),
        id: 7,
        confirmed: 1,
        issued: 2,
        is_accepted: true,
    };
    let pin = crate::DataPin {
        job: JobKey::new("role", "prod", "db").unwrap(),
        instance: 1,
        agent: AgentId::new("agent"),
        host: "host".into(),
        directories: [("a".into(), crate::DataState::Exists)].into(),
        claims: [("a".into(), claim)].into(),
        opener: Some(TaskId::new("t-0")),
        former_application: None,
    };
    let share = |it: &mut RuntimeConfig| {
        let (name, path, of) = ("a".into(), None, Some("db".into()));
        it.data = vec![aurora_model::DataDirectory {
            name,
            path,
            of,
            link: None,
        }];
    };
    vec![Op::SetDataPin(Arc::new(pin)), add_task(share)]
}

fn source_ops() -> Vec<Op> {
    use aurora_model::{Build, Bundle, Burst, SecretFile, SecretRef, Temporary};
    fn bundle(change: fn(&mut Bundle)) -> Vec<Bundle> {
        let mut bundle = Bundle::default();
        change(&mut bundle);
        vec![bundle]
    }
    vec![
        add_task(|it| {
            it.burst = Burst {
                cpu: true,
                ram: true,
                disk: true,
            }
        }),
        add_task(|it| it.has_no_new_privileges = true),
        add_task(|it| {
            it.build = Some(Build {
                sees_upload: false,
                command: "make".into(),
                inputs: bundle(|it| it.size = 1),
                outputs: vec!["out".into()],
                env: [("A".into(), "b".into())].into(),
            })
        }),
        add_task(|it| {
            it.named_secrets.push(SecretRef {
                name: "db".into(),
                version: 2,
            })
        }),
        add_task(|it| {
            it.secret_files.push(SecretFile {
                name: "db".into(),
                path: "key".into(),
                variable: Some("KEY".into()),
            })
        }),
        add_task(|it| {
            it.temporary = Some(Temporary {
                incoming: None,
                of: "web".into(),
                is_build: true,
                targets: Vec::new(),
            })
        }),
        add_task(|it| it.files = bundle(|it| it.to = Some("/etc/a".into()))),
        add_task(|it| it.files = bundle(|it| it.is_rendered = true)),
        add_task(|it| it.files = bundle(|it| it.modified_secs = 7)),
    ]
}

fn notify_ops() -> Vec<Op> {
    use aurora_model::NotifyFormat::{GoogleChat, Json, Ntfy, Teams};
    let with_format = |format| {
        let mut op = add_task(|_| {});
        if let Op::AddTasks { config, .. } = &mut op {
            Arc::make_mut(config).notify_format = Some(format);
        }
        op
    };
    let alert = crate::Alert {
        problem: aurora_model::Problem {
            kind: ProblemKind::SecurityFile,
            subject: Subject::Cluster,
            severity: aurora_model::Severity::Warning,
            summary: "summary".into(),
            detail: None,
            remedy: "remedy".into(),
            since: Timestamp(7),
        },
        resolved: None,
        recurrences: 0,
        job_url: None,
        job_format: Some(Teams),
        sent_to_cluster: None,
        sent_to_job: None,
    };
    let mut ops = Vec::from([Json, Ntfy, GoogleChat, Teams].map(with_format));
    ops.push(Op::SetAlert(Arc::new(alert)));
    ops
}

#[test]
fn stop_timeout_requires_level_6() {
    assert_eq!(required_level(&[stop_timeout()]), 6);
}

pub(super) fn records() -> Vec<Record> {
    vec![
        batch(ops()),
        batch(guarded_update_ops()),
        batch(overlap_ops()),
        batch(application_ops()),
        batch(vec![stop_timeout()]),
        batch(network_ops()),
        batch(data_ops()),
        batch(key_ops()),
        batch(source_ops()),
        batch(vec![build_failure()]),
        batch(access_ops()),
        batch(notify_ops()),
        batch(vec![process_failure()]),
        batch(vec![build_wait()]),
    ]
}

#[test]
fn every_operation_requires_level_6() {
    for op in ops()
        .into_iter()
        .chain(guarded_update_ops())
        .chain(overlap_ops())
        .chain(application_ops())
        .chain(network_ops())
        .chain(key_ops())
        .chain(data_ops())
        .chain(source_ops())
        .chain(notify_ops())
        .chain([process_failure(), build_wait()])
    {
        assert_eq!(required_level(std::slice::from_ref(&op)), 6, "{op:?}");
    }
}
