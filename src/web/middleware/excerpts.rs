//! Caches of the last lines that tasks wrote, so that pages need not wait for agents.

use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const CACHED_MAX: usize = 128;

/// Identifies an excerpt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub task: TaskId,
    /// A failing process of a running task, with the task's restart count.
    pub process: Option<(String, u32)>,
}

/// One line of a task's output.
#[derive(Debug, PartialEq, Eq)]
pub struct LogLine {
    pub at_ms: Option<i64>,
    pub process: String,
    pub text: String,
}

/// The last lines of all logs of a task.
#[derive(Debug, PartialEq, Eq)]
pub enum LogTail {
    Lines(Vec<LogLine>),
    /// They cannot be read, for this reason.
    Unavailable(String),
}

#[derive(Debug)]
struct Entry<K, V> {
    key: K,
    /// When to fetch it again, unless it is final.
    due: Option<Instant>,
    /// `None` until a fetch has succeeded.
    value: Option<Arc<V>>,
}

/// The most recently requested excerpts.
#[derive(Debug)]
pub struct ExcerptCache<K, V>(Mutex<(VecDeque<Entry<K, V>>, u64)>);

pub type StderrCache = ExcerptCache<Source, String>;
pub type TailCache = ExcerptCache<TaskId, LogTail>;

impl<K, V> Default for ExcerptCache<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone + Eq, V: Eq> ExcerptCache<K, V> {
    /// Increases whenever an excerpt arrives or changes.
    pub fn generation(&self) -> u64 {
        self.0.lock().1
    }

    pub fn get(&self, key: &K) -> Option<Arc<V>> {
        let cache = self.0.lock();
        cache.0.iter().find(|it| it.key == *key)?.value.clone()
    }

    /// Returns whether the caller must fetch the excerpt.
    pub fn claim(&self, key: &K) -> bool {
        let (entries, now) = (&mut self.0.lock().0, clock::now());
        let due = Some(now + timeouts::EXCERPT_RETRY_DELAY);
        if let Some(entry) = entries.iter_mut().find(|it| it.key == *key) {
            let is_due = entry.due.is_some_and(|at| at <= now);
            if is_due {
                entry.due = due;
            }
            return is_due;
        }
        entries.truncate(CACHED_MAX - 1);
        let (key, value) = (key.clone(), None);
        entries.push_front(Entry { key, due, value });
        true
    }

    /// Stores a claimed excerpt. Without a `lifetime` it is final.
    pub fn store(&self, key: &K, value: V, lifetime: Option<Duration>) {
        let (entries, generation) = &mut *self.0.lock();
        if let Some(entry) = entries.iter_mut().find(|it| it.key == *key) {
            *generation += u64::from(entry.value.as_deref() != Some(&value));
            entry.value = Some(Arc::new(value));
            entry.due = lifetime.map(|it| clock::now() + it);
        }
    }
}
