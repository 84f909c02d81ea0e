//! Record encoding: round trips, the frozen format, and corruption.

mod closed_ports;
mod cluster_backup;
mod level_3;
mod level_4;
mod level_5;
mod level_6;
mod level_7;
mod level_8;
mod level_9;
mod old_probe;
mod restore_record;
mod settings;

use super::*;
use crate::{CachedReply, Leader, Reply, ReplyCode, ReplyResult, UpdateOp};
use aurora_base::clock::Timestamp;
use aurora_base::rng::Rng;
use aurora_model::{
    AgentId, Attribute, Cause, Constraint, ConstraintKind, Container, CronCollisionPolicy, CronJob,
    CronOutcome, CronRun, CronTrigger, DockerParameter, ExecutorConfig, Exit, FetcherUri,
    HostAttributes, Image, InstanceConfig, InstanceRange, InstanceUpdateEvent, JobConfiguration,
    JobKey, JobUpdate, MaintenanceMode, MaintenanceRequest, Metadata, MilliCpus, PartitionPolicy,
    PulseStatus, Resources, ScheduleStatus, ScheduledTask, SlaPolicy, TaskConfig, TaskEvent,
    TaskId, UpdateAction, UpdateEvent, UpdateKey, UpdateSettings, UpdateStatus, UpdateStrategy,
    Volume, VolumeMode,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn texts(texts: &[&str]) -> BTreeSet<String> {
    texts.iter().map(|t| (*t).to_owned()).collect()
}

fn resources() -> Resources {
    Resources {
        cpus: MilliCpus(1_500),
        ram_mb: 1_024,
        disk_mb: 2_048,
        ports: 2,
        gpus: 1,
    }
}

fn container(variant: usize) -> Container {
    let volume = |mode| Volume {
        container_path: "/c".into(),
        host_path: "/h".into(),
        mode,
    };
    let image = match variant {
        0 => {
            let parameter = DockerParameter {
                name: "env".into(),
                value: "A=b".into(),
            };
            return Container::Docker {
                image: "repo:1".into(),
                parameters: vec![parameter],
            };
        }
        1 => None,
        2 => Some(Image::Appc {
            name: "n".into(),
            image_id: "i".into(),
        }),
        _ => Some(Image::Docker {
            name: "n".into(),
            tag: "t".into(),
        }),
    };
    Container::Mesos {
        image,
        volumes: vec![volume(VolumeMode::ReadOnly), volume(VolumeMode::ReadWrite)],
    }
}

fn sla_policy(variant: usize) -> Option<SlaPolicy> {
    match variant {
        0 => Some(SlaPolicy::Coordinator {
            url: "http://c".into(),
            status_key: "k".into(),
        }),
        1 => Some(SlaPolicy::Count {
            count: 3,
            duration_secs: 60,
        }),
        2 => Some(SlaPolicy::Percentage {
            milli_percent: 95_000,
            duration_secs: 60,
        }),
        _ => None,
    }
}

fn constraints() -> BTreeSet<Constraint> {
    let constraint = |name: &str, kind| Constraint {
        name: name.into(),
        kind,
    };
    let value = ConstraintKind::Value {
        negated: true,
        values: texts(&["a", "b"]),
    };
    BTreeSet::from([
        constraint("rack", ConstraintKind::Limit(2)),
        constraint("zone", value),
    ])
}

/// Returns a task configuration with every field set. Variants 0 to 3 cover all kinds of containers and policies.
pub(crate) fn config(variant: usize) -> Arc<TaskConfig> {
    // Fields that are newer than the golden files stay empty.
    let mut config =
        TaskConfig::empty(JobKey::new("role", "prod", &format!("job{variant}")).unwrap());
    config.owner = Some("someone".into());
    config.is_service = variant == 0;
    config.priority = -7;
    config.max_task_failures = -1;
    config.production = true;
    config.tier = Some("preferred".into());
    config.resources = resources();
    config.port_names = texts(&["http", "admin"]);
    config.names_gpus = true;
    config.constraints = constraints();
    config.fetcher_uris = BTreeSet::from([FetcherUri {
        value: "http://f".into(),
        extract: Some(true),
        cache: None,
        output_file: Some("out".into()),
    }]);
    config.task_links = BTreeMap::from([("name".to_owned(), "http://l".to_owned())]);
    config.contact_email = Some("a@b".into());
    config.executor = Some(ExecutorConfig {
        name: Some("AuroraExecutor".into()),
        data: Some("{\"a\": 1}".into()),
    });
    config.metadata = BTreeSet::from([Metadata {
        key: "k".into(),
        value: "v".into(),
    }]);
    config.partition_policy = Some(PartitionPolicy {
        reschedule: true,
        delay_secs: 30,
    });
    config.sla_policy = sla_policy(variant);
    config.container = container(variant);
    Arc::new(config)
}

fn event(status: ScheduleStatus) -> TaskEvent {
    TaskEvent {
        message: Some("because".into()),
        scheduler: Some("host".into()),
        ..TaskEvent::new(Timestamp(1_700_000_000_123), status)
    }
}

fn task() -> ScheduledTask {
    ScheduledTask {
        id: TaskId::new("t-2"),
        config: config(1),
        instance: 4,
        status: ScheduleStatus::Running,
        failure_count: 2,
        times_partitioned: 1,
        is_secondary: false,
        ancestor: Some(TaskId::new("t-1")),
        agent: Some(AgentId::new("agent")),
        host: Some("host".into()),
        ports: BTreeMap::from([("http".to_owned(), 31_000)]),
        events: vec![
            event(ScheduleStatus::Pending),
            TaskEvent {
                message: None,
                scheduler: None,
                ..event(ScheduleStatus::Running)
            },
        ],
    }
}

fn task_ops() -> Vec<Op> {
    let id = TaskId::new;
    vec![
        Op::AddTasks {
            config: config(0),
            tasks: vec![(0, id("t-0")), (1, id("t-1"))],
            event: event(ScheduleStatus::Pending),
        },
        Op::Assign {
            task: id("t-0"),
            agent: AgentId::new("agent"),
            host: "host".into(),
            ports: BTreeMap::from([("http".to_owned(), 31_000)]),
            event: event(ScheduleStatus::Assigned),
        },
        Op::SetStatus {
            task: id("t-0"),
            event: event(ScheduleStatus::Failed),
            failed: true,
        },
        Op::ReplaceTask {
            ancestor: id("t-0"),
            task: id("t-3"),
            event: event(ScheduleStatus::Throttled),
        },
        Op::RemoveTask { task: id("t-1") },
        Op::RestoreTask(Arc::new(task())),
    ]
}

fn other_ops() -> Vec<Op> {
    let job = JobKey::new("role", "prod", "cron").unwrap();
    let response = CachedReply {
        at: Timestamp(5),
        reply: Reply::with(ReplyCode::JobUpdatingError, "no")
            .with_result(ReplyResult::Pulse(PulseStatus::Finished)),
    };
    let request = "request".to_owned();
    vec![
        Op::ForgetReplies {
            before: Timestamp(4),
        },
        Op::SetReply { request, response },
        Op::SetCronJob(Arc::new(cron_job(&job))),
        Op::RemoveCronJob { job },
        Op::SetFrameworkId("framework".into()),
        Op::SetHost(Arc::new(HostAttributes {
            host: "host".into(),
            agent: AgentId::new("agent"),
            attributes: vec![Attribute {
                name: "rack".into(),
                values: texts(&["a"]),
            }],
            mode: MaintenanceMode::Drained,
        })),
        Op::SetQuota {
            role: "role".into(),
            quota: resources(),
        },
        Op::AddTasks {
            config: config(2),
            tasks: vec![(7, TaskId::new("t-7"))],
            event: event(ScheduleStatus::Pending),
        },
    ]
}

fn cron_job(key: &JobKey) -> CronJob {
    CronJob {
        job: Arc::new(JobConfiguration {
            key: key.clone(),
            owner: None,
            cron_schedule: Some("* * * * *".into()),
            cron_collision_policy: CronCollisionPolicy::CancelNew,
            task: config(3),
            instance_count: 3,
            cron_timezone: None,
        }),
        zone: "Europe/Berlin".into(),
        version: 7,
        cursor: Timestamp(1_700_000_000_000),
        runs: vec![cron_run(1, CronOutcome::Waiting)],
    }
}

fn cron_run(number: u64, outcome: CronOutcome) -> CronRun {
    CronRun {
        number,
        trigger: match number % 2 {
            0 => CronTrigger::Schedule,
            _ => CronTrigger::User("someone".into()),
        },
        at: Timestamp(1_700_000_000_000),
        decided: Timestamp(1_700_000_000_123),
        outcome,
        unplaced: 0,
        is_of_round: false,
    }
}

fn cron_ops() -> Vec<Op> {
    let (started, ended) = (Timestamp(1_700_000_000_200), Timestamp(1_700_000_000_300));
    let first = Timestamp(1_690_000_000_000);
    let outcomes = [
        CronOutcome::Cancelled,
        CronOutcome::Ended {
            started,
            ended,
            failed: 2,
        },
        CronOutcome::Missed { first, count: 3 },
        CronOutcome::Overtaken,
        CronOutcome::Started {
            at: started,
            instances: 3,
        },
        CronOutcome::Waiting,
        CronOutcome::WouldOverlap,
    ];
    let note = |(number, outcome)| Op::NoteCronRun {
        job: JobKey::new("role", "prod", "cron").unwrap(),
        run: cron_run(number, outcome),
        cursor: Timestamp(1_700_000_000_000),
    };
    (1..).zip(outcomes).map(note).collect()
}

fn maintenance_ops() -> Vec<Op> {
    vec![
        Op::SetMaintenance(Arc::new(MaintenanceRequest {
            host: "host".into(),
            default_policy: SlaPolicy::Percentage {
                milli_percent: 95_000,
                duration_secs: 1_800,
            },
            timeout_secs: 604_800,
            created: Timestamp(1_700_000_000_123),
        })),
        Op::RemoveMaintenance {
            host: "host".into(),
        },
    ]
}

fn update(strategy: UpdateStrategy) -> Arc<JobUpdate> {
    let range = |first, last| vec![InstanceRange { first, last }];
    let group = |variant, first, last| InstanceConfig {
        config: config(variant),
        instances: range(first, last),
    };
    Arc::new(JobUpdate {
        key: update_key(),
        user: "someone".into(),
        metadata: BTreeSet::from([Metadata {
            key: "k".into(),
            value: "v".into(),
        }]),
        initial: vec![group(0, 0, 3), group(1, 4, 4)],
        desired: Some(group(2, 0, 300)),
        settings: UpdateSettings {
            strategy,
            max_per_instance_failures: 1,
            max_failed_instances: 2,
            min_wait_in_running_ms: 3,
            rollback_on_failure: true,
            only: range(0, 300),
            block_if_no_pulses_after_ms: 4,
            sla_aware: true,
            group_size: 5,
            wait_for_batch_completion: true,
            guarded: None,
            progress_deadline_secs: None,
            overlap: false,
            ignores_traffic: false,
            switch: false,
        },
        old_probe: None,
    })
}

fn update_key() -> UpdateKey {
    UpdateKey {
        job: JobKey::new("role", "prod", "job").unwrap(),
        id: "u-1".into(),
    }
}

fn update_ops() -> Vec<Op> {
    let key = update_key;
    let event = UpdateEvent {
        at: Timestamp(7),
        status: UpdateStatus::RollBackAwaitingPulse,
        user: Some("someone".into()),
        message: Some("because".into()),
        failure: None,
        waits_for_build: false,
    };
    let instance = InstanceUpdateEvent {
        instance: 9,
        at: Timestamp(8),
        action: UpdateAction::RollbackFailed,
        message: None,
    };
    let start = |strategy| UpdateOp::Start {
        update: update(strategy),
        event: event.clone(),
    };
    let (group_size, autopause) = (6, true);
    let group_sizes = vec![1, 2];
    let ops = [
        start(UpdateStrategy::Batch {
            group_size,
            autopause,
        }),
        start(UpdateStrategy::Queue { group_size }),
        start(UpdateStrategy::VariableBatch {
            group_sizes,
            autopause,
        }),
        UpdateOp::InstanceEvents {
            key: key(),
            events: vec![instance],
        },
        UpdateOp::Event { key: key(), event },
        UpdateOp::Remove { key: key() },
    ];
    let response = CachedReply {
        at: Timestamp(5),
        reply: Reply::ok().with_result(ReplyResult::Update(key())),
    };
    let request = "request".to_owned();
    let ops = ops.into_iter().map(Op::Update);
    ops.chain([Op::SetReply { request, response }]).collect()
}

/// Returns records of every kind. Append new ones at the end, to match the order in the fixture.
pub(crate) fn records() -> Vec<Record> {
    vec![
        Record::Ops {
            term: 7,
            version: 300,
            ops: task_ops(),
        },
        Record::Snapshot(Chunk {
            version: 299,
            attempt: u64::MAX,
            index: 2,
            last: true,
            ops: other_ops(),
        }),
        Record::Ops {
            term: 7,
            version: 301,
            ops: vec![Op::SetLeader(Leader {
                term: 7,
                http: "one:8081".into(),
                agents: "one:8083".into(),
            })],
        },
        Record::Ops {
            term: 7,
            version: 302,
            ops: maintenance_ops(),
        },
        Record::Ops {
            term: 7,
            version: 303,
            ops: update_ops(),
        },
        Record::Ops {
            term: 7,
            version: 304,
            ops: cron_ops(),
        },
    ]
}

fn batch(ops: Vec<Op>) -> Record {
    let (term, version) = (0, 1);
    Record::Ops { term, version, ops }
}

/// Returns the records that version 2 added.
fn records_v2() -> Vec<Record> {
    let ended = |exit| Op::SetStatus {
        task: TaskId::new("t-0"),
        event: TaskEvent {
            cause: Some(Cause::Kill),
            actor: Some("someone".into()),
            exit: Some(exit),
            ..event(ScheduleStatus::Killed)
        },
        failed: false,
    };
    let host = "host".to_owned();
    let added = vec![
        ended(Exit::Status(0)),
        ended(Exit::Signal(9)),
        Op::SetAgentKey("ab12".into()),
        Op::SetFrameworkId("agents-is-not-special".into()),
        Op::RemoveHost { host },
    ];
    [records(), vec![batch(added)]].concat()
}

/// Returns every record of the fixtures with its level and its stored bytes.
fn all_versions() -> Vec<(Record, u32, Vec<u8>)> {
    macro_rules! fixture {
        ($name:literal) => {
            include_str!(concat!("../../../../../tests/fixtures/", $name, ".hex"))
        };
    }
    let mut all = Vec::new();
    for (level, records, fixture) in [
        (1, records(), fixture!("stored_v1")),
        (2, records_v2(), fixture!("stored_v2")),
        (3, level_3::records(), fixture!("stored_level_3")),
        (4, level_4::records(), fixture!("stored_level_4")),
        (5, level_5::records(), fixture!("stored_level_5")),
        (6, level_6::records(), fixture!("stored_level_6")),
        (7, level_7::records(), fixture!("stored_level_7")),
    ] {
        assert_eq!(fixture.lines().count(), records.len(), "level {level}");
        let stored = records.into_iter().zip(fixture.lines());
        all.extend(stored.map(|(record, line)| (record, level, hex::decode(line).unwrap())));
    }
    all
}

#[test]
fn stored_bytes_are_frozen() {
    for (record, level, bytes) in all_versions() {
        if level > 1 {
            let encoded = hex::encode(encode(&record, level));
            assert_eq!(encoded, hex::encode(&bytes), "level {level}");
        }
        let interned = decode_with(&bytes, &mut Interner::default());
        assert_eq!(interned.as_ref(), Ok(&record));
        assert_eq!(decode(&bytes), Ok(record));
    }
}

#[test]
fn floor_stores_the_records_of_every_lower_level() {
    for (record, ..) in all_versions() {
        let raised = encode(&record, version::FEATURE_LEVEL_FLOOR);
        assert_eq!(decode(&raised), Ok(record));
    }
}

#[test]
fn version_1_stores_agent_key_as_framework_id() {
    // A batch without pooled values, whose one operation is `SetFrameworkId`.
    let mut bytes = Vec::new();
    frame::encode(b"\0\0\0\x01\0\0\x01\x09\x0bagents-ab12", &mut bytes);
    let key = batch(vec![Op::SetAgentKey("ab12".into())]);
    assert_eq!(decode(&bytes), Ok(key));
}

#[test]
fn required_level_follows_the_operations() {
    assert_eq!(required_level(&task_ops()), 1);
    let host = "host".to_owned();
    let removal = [Op::RemoveHost { host }];
    assert_eq!(required_level(&removal), 2);
}

#[test]
fn equal_strings_and_configurations_are_written_once() {
    let add = || Op::AddTasks {
        config: Arc::new(TaskConfig::clone(&config(0))),
        tasks: vec![(0, TaskId::new("t"))],
        event: event(ScheduleStatus::Pending),
    };
    let size = |ops| encode(&batch(ops), version::feature_level()).len();
    let repeat = size(vec![add(), add(), add()]) - size(vec![add(), add()]);
    assert_eq!(repeat, 21);
}

#[test]
fn truncated_and_padded_records_are_rejected() {
    for (.., bytes) in all_versions() {
        for cut in 0..bytes.len() {
            assert!(decode(&bytes[..cut]).is_err());
        }
        let mut padded = bytes.clone();
        padded.push(0);
        assert!(matches!(decode(&padded), Err(StoredError::Length { .. })));
    }
}

#[test]
fn record_above_the_known_level_is_rejected() {
    let record = records().remove(0);
    for version in [2, 3, 127] {
        let (bytes, known) = (encode(&record, version), version - 1);
        let rejected = Err(StoredError::Version { version, known });
        assert_eq!(decode_up_to(&bytes, known, None), rejected);
        assert_eq!(decode_up_to(&bytes, version, None).as_ref(), Ok(&record));
    }
}

#[test]
fn corrupt_payload_with_valid_checksum_never_panics() {
    let mut rng = Rng::from_seed(9);
    let cases = aurora_testkit::by_effort(500, 5_000, 50_000);
    for (.., bytes) in all_versions() {
        let payload = &bytes[frame::HEADER_BYTES..];
        for _ in 0..cases {
            let mut bad = payload.to_vec();
            for _ in 0..=rng.index(3) {
                let at = rng.index(bad.len());
                bad[at] = rng.next_u64() as u8;
            }
            bad.truncate(rng.index(bad.len() * 4));
            let mut framed = Vec::new();
            frame::encode(&bad, &mut framed);
            if let Ok(changed) = decode(&framed) {
                // A corrupt level or field number can yield a field that encoding at the record's level would omit.
                let level = version::feature_level();
                assert_eq!(decode(&encode(&changed, level)), Ok(changed));
            }
        }
    }
}
