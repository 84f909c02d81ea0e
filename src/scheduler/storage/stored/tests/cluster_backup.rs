//! The stored state of the cluster's backups.

use super::*;
use crate::ClusterBackup;
use crate::secrets::{SecretId, StoredSecret};
use aurora_model::{BackupFault, BackupRecord, ProblemKind, Subject};

fn ops() -> Vec<Op> {
    let settings = |byte| {
        Some(Arc::new(StoredSecret {
            id: SecretId::new("", "", "cluster-backup"),
            version: 1,
            sealed: vec![byte],
            at: Timestamp(2),
            user: String::new(),
        }))
    };
    let state = ClusterBackup {
        other_writer: None,
        series: 3,
        settings: settings(4),
        requested: settings(5),
        is_setup: true,
        rejection: Some("rejection".into()),
        record: BackupRecord {
            has_sqlite: false,
            has_unsafe_sqlite: false,
            maintenance_fault: None,
            repository: 0,
            saved_at: Some(Timestamp(6)),
            checked_at: Some(Timestamp(7)),
            fault: Some(BackupFault::Locked),
        },
        failure: Some("failure".into()),
        omitted: vec!["file".into()],
    };
    let (kind, subject) = (ProblemKind::ClusterBackup, Subject::Cluster);
    vec![
        Op::SetClusterBackup(Arc::new(state)),
        Op::RemoveAlert { kind, subject },
    ]
}

#[test]
fn bytes_are_frozen_at_level_7() {
    let golden = include_str!("../../../../../tests/fixtures/stored_cluster_backup.hex").trim();
    assert_eq!(hex::encode(encode(&batch(ops()), 7)), golden);
    assert_eq!(decode(&hex::decode(golden).unwrap()), Ok(batch(ops())));
    for op in ops() {
        assert_eq!(required_level(&[op]), 7);
    }
}
