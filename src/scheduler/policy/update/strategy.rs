//! Batch sizes of the update strategies.

use aurora_model::UpdateStrategy;

/// Returns how many instances may be started next, which can be more than are idle.
///
/// `total` is the number that were idle when the updater was created. `forward` is false during a rollback, which
/// undoes variable batches in reverse order.
pub(crate) fn free_slots(
    strategy: &UpdateStrategy,
    forward: bool,
    total: usize,
    idle: usize,
    working: usize,
) -> usize {
    let size = |size: i32| usize::try_from(size).unwrap_or(0).max(1);
    match strategy {
        UpdateStrategy::Queue { group_size } => size(*group_size).saturating_sub(working),
        // Unlike a queue, a batch starts only when the previous one is complete.
        _ if working > 0 => 0,
        UpdateStrategy::Batch { group_size, .. } => size(*group_size),
        UpdateStrategy::VariableBatch { group_sizes, .. } => {
            let sizes: Vec<usize> = group_sizes.iter().map(|s| size(*s)).collect();
            if forward {
                forward_batch_size(&sizes, total.saturating_sub(idle))
            } else {
                rollback_batch_size(&sizes, idle)
            }
        }
    }
}

/// The size of the batch that comes after `done` instances.
fn forward_batch_size(sizes: &[usize], done: usize) -> usize {
    let mut sum = 0_usize;
    for size in sizes {
        sum = sum.saturating_add(*size);
        if sum > done {
            return *size;
        }
    }
    sizes.last().copied().unwrap_or(1)
}

/// Returns the size of the most recent batch, given that `rest` instances have been updated.
fn rollback_batch_size(sizes: &[usize], mut rest: usize) -> usize {
    for size in sizes {
        if rest <= *size {
            return rest;
        }
        rest -= size;
    }
    let last = sizes.last().copied().unwrap_or(1);
    match rest % last {
        0 => last,
        part => part,
    }
}
