//! The probe result that an update stores, from feature level 10 on.

use super::{batch, encode, required_level, update};
use crate::{Op, UpdateOp};
use aurora_base::clock::Timestamp;
use aurora_model::{ProbeResult, UpdateEvent, UpdateStatus, UpdateStrategy};
use std::sync::Arc;

#[test]
fn probe_result_of_an_update_is_frozen() {
    let mut update = update(UpdateStrategy::Queue { group_size: 1 });
    Arc::make_mut(&mut update).old_probe = Some(ProbeResult {
        status: 301,
        is_loop: true,
    });
    let event = UpdateEvent::new(Timestamp(1), UpdateStatus::RollingForward);
    let ops = vec![Op::Update(UpdateOp::Start { update, event })];
    assert_eq!(required_level(&ops), 10);
    let bytes = hex::encode(encode(&batch(ops), 10));
    // The length of the result, the bitmap of its fields, the status and the flag.
    assert!(bytes.contains("0403ad0201"), "{bytes}");
}
