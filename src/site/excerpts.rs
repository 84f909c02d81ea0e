//! A cache of the last lines that failed tasks wrote to stderr.

use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Delay before an unavailable excerpt is requested again.
const RETRY_DELAY: Duration = Duration::from_secs(30);

const CACHED_MAX: usize = 128;

/// Identifies an excerpt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub task: TaskId,
    /// A failing process of a running task, with the task's restart count.
    pub process: Option<(String, u32)>,
}

#[derive(Debug)]
struct Entry {
    source: Source,
    requested: Instant,
    /// `None` while it is being fetched, or if that failed.
    text: Option<Arc<str>>,
}

/// The most recently requested excerpts.
#[derive(Debug, Default)]
pub struct StderrCache(Mutex<(VecDeque<Entry>, u64)>);

impl StderrCache {
    /// Increases whenever an excerpt arrives.
    pub fn generation(&self) -> u64 {
        self.0.lock().1
    }

    pub fn text(&self, source: &Source) -> Option<Arc<str>> {
        let cache = self.0.lock();
        cache.0.iter().find(|it| it.source == *source)?.text.clone()
    }

    /// Returns whether the caller must fetch the excerpt.
    pub fn claim(&self, source: &Source) -> bool {
        let (entries, now) = (&mut self.0.lock().0, clock::now());
        entries.retain(|it| it.text.is_some() || now.since(it.requested) < RETRY_DELAY);
        if entries.iter().any(|it| it.source == *source) {
            return false;
        }
        entries.truncate(CACHED_MAX - 1);
        entries.push_front(Entry {
            source: source.clone(),
            requested: now,
            text: None,
        });
        true
    }

    pub fn store(&self, source: &Source, text: String) {
        let (entries, generation) = &mut *self.0.lock();
        if let Some(entry) = entries.iter_mut().find(|it| it.source == *source) {
            entry.text = Some(text.into());
            *generation += 1;
        }
    }
}
