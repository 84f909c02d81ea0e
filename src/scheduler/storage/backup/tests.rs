//! Backup encoding: round trips, the frozen format, truncation and corruption.

use super::*;
use crate::Op;
use crate::stored::tests::{config, records};
use aurora_model::{
    AgentId, Attribute, HostAttributes, JobKey, MaintenanceMode, Quota, ScheduleStatus,
    ScheduledTask, TaskConfig, TaskEvent, TaskId,
};
use std::collections::BTreeSet;

fn task(config: &Arc<TaskConfig>, id: &str, instance: u32) -> Op {
    let event = |status, at| TaskEvent {
        scheduler: Some("s".into()),
        ..TaskEvent::new(Timestamp(at), status)
    };
    Op::RestoreTask(Arc::new(ScheduledTask {
        id: TaskId::new(id),
        config: Arc::clone(config),
        instance,
        status: ScheduleStatus::Running,
        failure_count: 1,
        times_partitioned: 0,
        is_secondary: false,
        ancestor: None,
        agent: Some(AgentId::new("agent")),
        host: Some("host".into()),
        ports: [("http".into(), 31_000)].into_iter().collect(),
        events: vec![
            event(ScheduleStatus::Pending, 5),
            event(ScheduleStatus::Running, 9),
        ],
    }))
}

/// Returns tables that are all non-empty.
fn small() -> Tables {
    let mut tables = Tables::default();
    let mut ops = vec![
        Op::SetFrameworkId("framework".into()),
        Op::SetHost(Arc::new(HostAttributes {
            host: "host".into(),
            agent: AgentId::new("agent"),
            attributes: vec![Attribute {
                name: "rack".into(),
                values: BTreeSet::from(["r1".to_owned()]),
            }],
            mode: MaintenanceMode::Scheduled,
        })),
        Op::SetQuota {
            role: "role".into(),
            quota: Quota::default(),
        },
    ];
    let config = config(0);
    ops.extend((0..3).map(|i| task(&config, &format!("task-{i}"), i)));
    for op in &ops {
        tables.apply(op).unwrap();
    }
    // Reuse the cron jobs, updates, replies and orders from the tests of the stored format.
    for record in records() {
        let (Record::Ops { ops, .. } | Record::Snapshot(stored::Chunk { ops, .. })) = record;
        for op in ops {
            // Ops that do not apply are skipped.
            tables.apply(&op).unwrap_or_default();
        }
    }
    tables.set_version(77);
    tables
}

fn header(tables: &Tables) -> Header {
    Header {
        program: "0.1.0".to_owned(),
        ..Header::of(tables, "cluster", Timestamp(1_700_000_000_000))
    }
}

fn encoded(tables: &Tables) -> Vec<u8> {
    Encoder::new(header(tables), Arc::new(tables.clone()))
        .flatten()
        .collect()
}

fn decoded(bytes: &[u8]) -> Result<Backup, BackupError> {
    let mut decoder = Decoder::new();
    decoder.take(bytes)?;
    decoder.finish()
}

fn verified(bytes: &[u8]) -> Result<BackupSummary, BackupError> {
    let mut decoder = Decoder::verify_only();
    decoder.take(bytes)?;
    decoder.finish_summary()
}

/// Returns the entire contents of the tables.
fn contents(tables: &Tables) -> Vec<stored::Chunk> {
    let mut snapshot = Snapshot::new(Arc::new(tables.clone()), 0);
    std::iter::from_fn(|| snapshot.next_chunk()).collect()
}

#[test]
fn backup_round_trips_with_any_input_size() {
    let tables = small();
    let bytes = encoded(&tables);
    for portion in [1, 2, 7, 1_000, bytes.len()] {
        let mut decoder = Decoder::new();
        for part in bytes.chunks(portion) {
            decoder.take(part).unwrap();
        }
        let backup = decoder.finish().unwrap();
        assert_eq!(backup.header, header(&tables));
        assert_eq!(contents(&backup.tables), contents(&tables));
        assert_eq!(backup.tables.version(), 77);
    }
    let looked = verified(&bytes).unwrap();
    assert_eq!(looked.bytes, bytes.len() as u64);
    assert_eq!(looked.sum, frame::checksum(&bytes));
}

#[test]
fn multi_chunk_backup_round_trips() {
    let mut tables = Tables::default();
    let mut large = TaskConfig::clone(&config(0));
    large.executor.as_mut().unwrap().data = Some("x".repeat(1 << 20));
    for job in 0..9 {
        large.job = JobKey::new("role", "prod", &format!("large-{job}")).unwrap();
        let config = Arc::new(large.clone());
        tables
            .apply(&task(&config, &format!("large-{job}"), 0))
            .unwrap();
    }
    let config = config(1);
    for i in 0..2_100 {
        tables
            .apply(&task(&config, &format!("many-{i}"), i))
            .unwrap();
    }
    tables.set_version(5);
    let portions: Vec<Vec<u8>> = Encoder::new(header(&tables), Arc::new(tables.clone())).collect();
    assert!(portions.len() > 9, "{}", portions.len());
    let longest = portions.iter().map(Vec::len).max().unwrap();
    // Far below the log's maximum entry size.
    assert!(longest < 4 << 20, "{longest}");
    let backup = decoded(&portions.concat()).unwrap();
    assert_eq!(backup.tables.task_count(), 2_109);
    assert_eq!(contents(&backup.tables), contents(&tables));
}

#[test]
fn version_1_is_frozen() {
    let golden = include_str!("../../../../tests/fixtures/backup_v1.hex");
    let digits: Vec<char> = golden.chars().filter(|c| !c.is_whitespace()).collect();
    let byte = |pair: &[char]| u8::from_str_radix(&String::from_iter(pair), 16).unwrap();
    let golden: Vec<u8> = digits.chunks(2).map(byte).collect();
    let backup = decoded(&golden).expect("existing backups must remain readable");
    assert_eq!(backup.header.cluster, "cluster");
    assert_eq!(backup.header.version, 77);
    let tables = &backup.tables;
    let task = tables.task(&TaskId::new("task-2")).unwrap();
    assert_eq!(task.status, ScheduleStatus::Running);
    assert_eq!(task.config, config(0));
    assert_eq!(tables.quota("role").unwrap().ram_mb, 1_024);
    assert!(tables.framework_id().is_some());
    assert_eq!(tables.host("host").unwrap().mode, MaintenanceMode::Drained);
    assert_eq!(contents(tables), contents(&small()));
    // The next backup of these tables is at the floor, and loses nothing.
    assert_eq!(tables.level(), version::FEATURE_LEVEL_FLOOR);
    let again = decoded(&encoded(tables)).unwrap();
    assert_eq!(contents(&again.tables), contents(tables));
    // Its magic bytes and header are the same.
    let mut parts = Encoder::new(backup.header.clone(), Arc::new(backup.tables));
    assert!(golden.starts_with(&parts.next().unwrap()));
}

#[test]
fn backup_keeps_the_level_of_its_tables() {
    for level in version::FEATURE_LEVEL_FLOOR..=version::feature_level() {
        let mut tables = small();
        tables.apply(&Op::SetAgentKey("ab12".into())).unwrap();
        tables.set_level(level);
        let read = decoded(&encoded(&tables)).unwrap().tables;
        assert_eq!((read.level(), read.agent_key()), (level, Some("ab12")));
        assert_eq!(contents(&read), contents(&tables));
    }
}

#[test]
fn truncated_backup_is_rejected() {
    let bytes = encoded(&small());
    for cut in 0..bytes.len() {
        let error = BackupError::Truncated { at: cut as u64 };
        assert_eq!(decoded(&bytes[..cut]).unwrap_err(), error);
        assert_eq!(verified(&bytes[..cut]).unwrap_err(), error);
    }
}

#[test]
fn backup_with_flipped_bit_is_rejected() {
    let mut bytes = encoded(&small());
    for at in 0..bytes.len() {
        for bit in 0..8 {
            bytes[at] ^= 1 << bit;
            assert!(verified(&bytes).is_err(), "bit {bit} of byte {at}");
            bytes[at] ^= 1 << bit;
        }
        bytes[at] = !bytes[at];
        assert!(decoded(&bytes).is_err(), "byte {at}");
        bytes[at] = !bytes[at];
    }
    decoded(&bytes).unwrap();
}

#[test]
fn reordered_missing_or_extra_frames_are_rejected() {
    let mut tables = small();
    let config = config(1);
    for i in 0..1_200 {
        tables
            .apply(&task(&config, &format!("many-{i}"), i))
            .unwrap();
    }
    let header = header(&tables);
    let portions: Vec<Vec<u8>> = Encoder::new(header, Arc::new(tables)).collect();
    assert!(portions.len() >= 5);
    decoded(&portions.concat()).unwrap();
    for at in 0..portions.len() {
        let mut without = portions.clone();
        without.remove(at);
        assert!(decoded(&without.concat()).is_err(), "{at}");
        let mut doubled = portions.clone();
        doubled.insert(at, portions[at].clone());
        assert!(decoded(&doubled.concat()).is_err(), "{at}");
        let mut swapped = portions.clone();
        swapped.swap(at, (at + 1) % portions.len());
        assert!(decoded(&swapped.concat()).is_err(), "{at}");
    }
    let mut longer = portions.concat();
    let at = longer.len() as u64;
    longer.push(0);
    assert_eq!(
        decoded(&longer).unwrap_err(),
        BackupError::TrailingData { at }
    );
}

#[test]
fn foreign_file_is_distinguished_from_corruption() {
    assert_eq!(decoded(b"\x0f\x00\x02").unwrap_err(), BackupError::Foreign);
    assert_eq!(decoded(b"").unwrap_err(), BackupError::Truncated { at: 0 });
    let mut later = MAGIC.to_vec();
    frame::encode(&[1, 2, 3], &mut later);
    assert_eq!(decoded(&later).unwrap_err(), BackupError::Version(2));
}

#[test]
fn backup_of_a_newer_release_is_verified_but_not_loaded() {
    let level = version::feature_level() + 1;
    let mut tables = small();
    tables.set_level(level);
    let mut portions: Vec<Vec<u8>> = Encoder::new(header(&tables), Arc::new(tables)).collect();
    let bytes = portions.concat();
    let summary = verified(&bytes).unwrap();
    assert_eq!((summary.level, summary.is_loadable()), (level, false));
    assert_eq!(decoded(&bytes).unwrap_err(), BackupError::Version(level));
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        assert!(verified(&flipped).is_err(), "bit flipped at {at}");
        assert!(verified(&bytes[..at]).is_err(), "truncated at {at}");
    }
    portions.insert(1, portions[1].clone());
    assert_eq!(verified(&portions.concat()), Err(BackupError::Sum));
}
