//! Records with every operation, field and variant that feature level 6 added.

use super::*;
use aurora_model::{ProblemKind, Subject};

fn ops() -> Vec<Op> {
    let kind = ProblemKind::SharedMemoryAtRisk;
    let subject = Subject::Cluster;
    vec![Op::RemoveAlert { kind, subject }]
}

pub(super) fn records() -> Vec<Record> {
    vec![batch(ops())]
}

#[test]
fn every_operation_requires_level_6() {
    for op in ops() {
        assert_eq!(required_level(std::slice::from_ref(&op)), 6, "{op:?}");
    }
}
