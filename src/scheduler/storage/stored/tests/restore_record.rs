//! The record of restores, which feature level 7 added.

use super::*;
use crate::RestoreRecord;
use aurora_model::{ProblemKind, Subject};

#[test]
fn stored_bytes_are_frozen_at_level_7() {
    let ops = vec![
        Op::SetRestore(Arc::new(RestoreRecord {
            lost: [("one:8083".to_owned(), Timestamp(1))].into(),
            is_rehearsal: true,
            foreign_agents: [AgentId::new("agent")].into(),
            restored_at: Some(Timestamp(2)),
        })),
        Op::RemoveAlert {
            kind: ProblemKind::FormerScheduler,
            subject: Subject::Cluster,
        },
    ];
    for op in &ops {
        assert_eq!(required_level(std::slice::from_ref(op)), 7, "{op:?}");
    }
    let golden = include_str!("../../../../../tests/fixtures/stored_restore_record.hex").trim();
    let record = batch(ops);
    assert_eq!(hex::encode(encode(&record, 7)), golden);
    assert_eq!(decode(&hex::decode(golden).unwrap()), Ok(record));
}
