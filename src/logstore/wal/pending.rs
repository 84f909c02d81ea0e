//! Changes that the write-ahead file holds and the database does not: all readers look here first.

use crate::store::{Batch, Changes, Store, StoreError, Stored, Visit};
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

/// Changes taken at once for a scan.
const PART: usize = 64;

/// The changes of whole commits, in two portions.
#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    newest: Changes,
    /// On their way to the database.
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

    /// Lets the changes so far go to the database next. Nothing may be on its way.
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

    /// The value of a key, if it was changed.
    pub(super) fn value(&self, key: &[u8]) -> Option<Option<Stored>> {
        let sealed = || self.sealed.as_ref()?.get(key);
        self.newest.get(key).or_else(sealed).cloned()
    }

    /// The next changes from `from` on, and the key at which more may begin.
    pub(super) fn part(&self, from: &[u8]) -> (Changes, Option<Vec<u8>>) {
        let mut part = Changes::new();
        let mut end: Option<Vec<u8>> = None;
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
        if let Some(end) = &end {
            part.split_off(end);
        }
        (part, end)
    }
}

/// Passes on what the database holds from `from` on and before `end`, as changed. Returns whether to go on.
pub(super) fn scan_merged(
    database: &dyn Store,
    from: &[u8],
    changes: Changes,
    end: Option<&[u8]>,
    visit: &mut Visit<'_>,
) -> Result<ControlFlow<()>, StoreError> {
    let mut changes = changes.into_iter().peekable();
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
