//! Changes that are in the write-ahead file but not yet in the database. Readers check these first.

use crate::store::{Batch, Changes, Store, StoreError, Stored, Visit};
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

/// Number of changes that a scan copies at a time.
const PART: usize = 64;

/// The changes of complete commits, in two generations.
#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    newest: Changes,
    /// The changes being checkpointed.
    sealed: Option<Arc<Changes>>,
}

impl PendingChanges {
    pub(super) fn add(&mut self, batch: Batch) {
        let puts = batch.puts.into_iter();
        self.newest
            .extend(puts.map(|(key, value)| (key, Some(value))));
        let removes = batch.removes.into_iter();
        self.newest.extend(removes.map(|key| (key, None)));
    }

    /// Seals the current changes for the next checkpoint. No checkpoint may be pending.
    pub(super) fn seal(&mut self) {
        if !self.newest.is_empty() {
            self.sealed = Some(Arc::new(std::mem::take(&mut self.newest)));
        }
    }

    pub(super) fn sealed(&self) -> Option<Arc<Changes>> {
        self.sealed.clone()
    }

    pub(super) fn forget_sealed(&mut self) {
        self.sealed = None;
    }

    /// Returns the new value of a key, if it has a pending change.
    pub(super) fn value(&self, key: &[u8]) -> Option<Option<Stored>> {
        let sealed = || self.sealed.as_ref()?.get(key);
        self.newest.get(key).or_else(sealed).cloned()
    }

    /// Returns the next changes starting at `from`, and the key at which to resume.
    pub(super) fn part(&self, from: &[u8]) -> (Changes, Option<Vec<u8>>) {
        let mut part = Changes::new();
        let mut end: Option<Vec<u8>> = None;
        // The newest changes come last, so that they replace sealed ones with the same key.
        for changes in self.sealed.as_deref().into_iter().chain([&self.newest]) {
            let mut rest = changes.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
            let next = rest.by_ref().take(PART);
            part.extend(next.map(|(key, value)| (key.clone(), value.clone())));
            if let Some((key, _)) = rest.next()
                && end.as_ref().is_none_or(|end| key < end)
            {
                end = Some(key.clone());
            }
        }
        // Beyond the earlier cutoff, one of the two maps is unread, so the part could be stale or incomplete.
        if let Some(end) = &end {
            part.split_off(end);
        }
        (part, end)
    }
}

/// Visits the database's records in `from..end` with `changes` applied. Returns whether to continue.
pub(super) fn scan_merged(
    database: &dyn Store,
    from: &[u8],
    changes: Changes,
    end: Option<&[u8]>,
    visit: &mut Visit<'_>,
) -> Result<ControlFlow<()>, StoreError> {
    let mut changes = changes.into_iter().peekable();
    // The scan also stops at `end`, which must not be mistaken for the visitor's request to stop.
    let mut flow = ControlFlow::Continue(());
    database.scan(from, &mut |key, value| {
        if end.is_some_and(|end| key >= end) {
            return ControlFlow::Break(());
        }
        while let Some((added, value)) = changes.next_if(|(added, _)| added.as_slice() < key) {
            if let Some(value) = value {
                flow = visit(&added, &value);
                if flow.is_break() {
                    return flow;
                }
            }
        }
        flow = match changes.next_if(|(changed, _)| changed == key) {
            Some((_, Some(value))) => visit(key, &value),
            Some((_, None)) => ControlFlow::Continue(()),
            None => visit(key, value),
        };
        flow
    })?;
    for (key, value) in changes {
        if flow.is_continue()
            && let Some(value) = value
        {
            flow = visit(&key, &value);
        }
    }
    Ok(flow)
}
