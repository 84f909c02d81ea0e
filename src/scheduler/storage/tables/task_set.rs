//! The tasks of one host: a persistent set that is cheap to modify and is sorted on read.
//!
//! Tasks are spread over the hosts, so nearly every change hits a set that older tables still share. A tree would then
//! copy a path, and increment and later decrement the reference counts of about thirty IDs that are no longer cached.
//! Here a change prepends a single link to a list.

use aurora_model::TaskId;
use std::fmt;
use std::sync::Arc;

/// The list is compacted when it has this many links more than twice the number of tasks.
const SLACK: usize = 8;

/// A set of task IDs. A clone is cheap and immutable.
#[derive(Clone, Default)]
pub(super) struct TaskSet {
    newest: Option<Arc<Link>>,
    links: usize,
    len: usize,
}

/// The insertion or removal of a task.
struct Link {
    task: TaskId,
    is_added: bool,
    older: Option<Arc<Link>>,
}

impl Drop for Link {
    /// Drops iteratively, since recursion over a long list would overflow the stack.
    fn drop(&mut self) {
        let mut older = self.older.take();
        while let Some(mut link) = older.and_then(Arc::into_inner) {
            older = link.older.take();
        }
    }
}

impl TaskSet {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds a task that is not in the set.
    pub(super) fn insert(&mut self, task: &TaskId) {
        self.len += 1;
        self.link(task, true);
    }

    /// Removes a task that is in the set.
    pub(super) fn remove(&mut self, task: &TaskId) {
        self.len -= 1;
        self.link(task, false);
        if self.links > 2 * self.len + SLACK {
            let mut compact = Self::default();
            self.iter().for_each(|task| compact.insert(task));
            *self = compact;
        }
    }

    fn link(&mut self, task: &TaskId, is_added: bool) {
        self.links += 1;
        self.newest = Some(Arc::new(Link {
            task: task.clone(),
            is_added,
            older: self.newest.take(),
        }));
    }

    /// Returns the tasks, ordered by ID.
    pub(super) fn iter(&self) -> impl Iterator<Item = &TaskId> {
        let mut links = Vec::with_capacity(self.links);
        let newest = self.newest.as_deref();
        links.extend(std::iter::successors(newest, |link| link.older.as_deref()));
        // The sort is stable, so the newest link of each task is kept.
        links.sort_by(|a, b| a.task.cmp(&b.task));
        links.dedup_by(|a, b| a.task == b.task);
        let present = links.into_iter().filter(|link| link.is_added);
        present.map(|link| &link.task)
    }
}

impl fmt::Debug for TaskSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;
    use std::collections::BTreeSet;

    #[test]
    fn clones_are_unaffected_and_history_is_bounded() {
        let mut rng = Rng::from_seed(1);
        let (mut set, mut model) = (TaskSet::default(), BTreeSet::new());
        let mut kept = Vec::new();
        for _ in 0..3_000 {
            let task = TaskId::new(&rng.below(60).to_string());
            if model.remove(&task) {
                set.remove(&task);
            } else {
                set.insert(&task);
                model.insert(task);
            }
            kept.push((set.clone(), model.clone()));
        }
        for (set, model) in kept {
            assert!(set.iter().eq(&model), "{set:?} {model:?}");
            assert_eq!(set.len(), model.len());
            assert!(set.links <= 2 * model.len() + SLACK);
        }
    }

    #[test]
    fn dropping_long_list_preserves_shared_tail() {
        let mut set = TaskSet::default();
        set.insert(&TaskId::new("first"));
        let clone = set.clone();
        (0..200_000).for_each(|number| set.insert(&TaskId::new(&number.to_string())));
        drop(set);
        assert_eq!(format!("{clone:?}"), "{first}");
    }
}
