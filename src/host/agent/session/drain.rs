//! Draining: an operator stops new tasks from being placed on this host. The state is stored in the work directory.

use crate::wakeup::Wakeup;
use aurora_base::missing::MissingOk;
use aurora_base::sync::Mutex;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Marker file that keeps the host draining across restarts.
const FILE: &str = "draining";

/// The drain switch. While it is on, the host offers no resources, and running tasks continue. Clones share one state.
#[derive(Clone, Debug, Default)]
pub struct Drain(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    is_on: AtomicBool,
    is_host_shutting_down: AtomicBool,
    file: Mutex<Option<PathBuf>>,
    changed: Wakeup,
}

impl Drain {
    /// Restores the state from `work_dir`, where later changes are also stored.
    pub(crate) fn open(&self, work_dir: &Path) {
        let file = work_dir.join(FILE);
        if file.exists() {
            self.0.is_on.store(true, Ordering::Release);
        }
        *self.0.file.lock() = Some(file);
    }

    /// Whether the host is draining.
    pub fn is_on(&self) -> bool {
        self.0.is_on.load(Ordering::Acquire) || self.is_host_shutting_down()
    }

    /// Drains until the agent exits, and makes it stop its tasks first. Not stored: the host accepts tasks again
    /// after it boots.
    pub fn begin_host_shutdown(&self) {
        self.0.is_host_shutting_down.store(true, Ordering::Release);
        self.0.changed.signal();
    }

    pub(crate) fn is_host_shutting_down(&self) -> bool {
        self.0.is_host_shutting_down.load(Ordering::Acquire)
    }

    /// Turns draining on or off. The change takes effect even if it cannot be stored.
    ///
    /// # Errors
    ///
    /// The file cannot be written or removed.
    pub fn set(&self, on: bool) -> io::Result<()> {
        self.0.is_on.store(on, Ordering::Release);
        self.0.changed.signal();
        let file = self.0.file.lock();
        match file.as_ref() {
            None => Ok(()),
            Some(file) if on => fs::write(file, ""),
            Some(file) => fs::remove_file(file).missing_ok().map(drop),
        }
    }

    /// Waits until the state differs from `reported`.
    pub(super) async fn differs_from(&self, reported: bool) {
        while self.is_on() == reported {
            self.0.changed.wait().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_net::rt;

    use aurora_testkit::temp_dir;

    #[test]
    fn drain_state_persists_and_wakes_waiters() {
        let temp = temp_dir("drain");
        let dir = temp.path();
        let drain = Drain::default();
        drain.open(dir);
        drain.set(true).unwrap();
        rt::block_on(drain.differs_from(false));
        let next = Drain::default();
        next.open(dir);
        assert!(next.is_on());
        next.set(false).unwrap();
        next.set(false).unwrap();
        let last = Drain::default();
        last.open(dir);
        assert!(!last.is_on());
    }
}
