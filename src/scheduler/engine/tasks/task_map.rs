//! A hash map keyed by task id.

use aurora_model::TaskId;
use foldhash::quality::FixedState;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher};

/// Number of shards. They grow independently, since resizing one map of a million entries would cause a long pause.
const SHARDS: usize = 256;

/// A sharded hash map keyed by task id. It is never iterated.
///
/// Ids of one job share a long prefix, and each comparison dereferences two strings. A lookup in an ordered map of a
/// million tasks needs about twenty comparisons, which accounted for a seventh of placement time
/// (`cargo bench --bench million`).
#[derive(Debug)]
pub(crate) struct TaskMap<V> {
    shards: Vec<HashMap<Key, V, BuildHasherDefault<IdentityHasher>>>,
}

impl<V> Default for TaskMap<V> {
    fn default() -> Self {
        Self { shards: Vec::new() }
    }
}

impl<V> TaskMap<V> {
    /// Inserts a value and returns the previous one.
    pub(crate) fn insert(&mut self, task: &TaskId, value: V) -> Option<V> {
        if self.shards.is_empty() {
            self.shards.resize_with(SHARDS, HashMap::default);
        }
        let key = Key::of(task);
        self.shards[key.shard()].insert(key, value)
    }

    /// Removes the value of an id and returns it.
    pub(crate) fn remove(&mut self, task: &TaskId) -> Option<V> {
        let key = Key::of(task);
        let shard = self.shards.get_mut(key.shard())?;
        let value = shard.remove(&key);
        // Release the memory of an empty shard.
        if shard.is_empty() && shard.capacity() > 0 {
            *shard = HashMap::default();
        }
        value
    }
}

/// A task's id with its hash.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Key(u64, TaskId);

impl Key {
    fn of(task: &TaskId) -> Self {
        Self(FixedState::default().hash_one(task), task.clone())
    }

    /// Selects the shard, using different hash bits from those that the shard itself uses.
    fn shard(&self) -> usize {
        usize::try_from(self.0 >> 32).unwrap_or(0) % SHARDS
    }
}

impl std::hash::Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0);
    }
}

/// Passes a precomputed hash through.
#[derive(Clone, Copy, Debug, Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = self.0.rotate_left(5) ^ number;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn id(number: u32) -> TaskId {
        TaskId::new(&format!("role-devel-job-{number}-0f0e0d0c-0b0a"))
    }

    #[test]
    fn similar_ids_spread_across_shards() {
        let mut map = TaskMap::default();
        assert_eq!(map.remove(&id(1)), None);
        for number in 0..10_000 {
            assert_eq!(map.insert(&id(number), number), None);
        }
        assert_eq!(map.insert(&id(7), 8), Some(7));
        let sizes = map.shards.iter().map(HashMap::len);
        assert!(sizes.clone().min() > Some(10), "a shard is underused");
        assert!(sizes.max() < Some(100), "a shard is overused");
        let numbers: BTreeSet<u64> = (0..10_000).map(|number| Key::of(&id(number)).0).collect();
        assert_eq!(numbers.len(), 10_000, "the keys must be distinct");
        assert_eq!(map.remove(&id(7)), Some(8));
        assert_eq!(map.remove(&id(7)), None);
        for number in (0..10_000).filter(|number| *number != 7) {
            assert_eq!(map.remove(&id(number)), Some(number));
        }
        let room: usize = map.shards.iter().map(HashMap::capacity).sum();
        assert_eq!(room, 0, "memory was not released");
    }
}
