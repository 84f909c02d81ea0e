//! The variants that feature level 8 added.

use super::*;
use aurora_model::{ProblemKind, Subject};

#[test]
fn problem_of_a_service_on_one_host_is_frozen() {
    let (kind, subject) = (ProblemKind::NotSpread, Subject::Cluster);
    let ops = vec![Op::RemoveAlert { kind, subject }];
    assert_eq!(required_level(&ops), 8);
    assert!(hex::encode(encode(&batch(ops), 8)).ends_with("3103034200"));
}
