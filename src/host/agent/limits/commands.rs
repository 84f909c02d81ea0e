//! Cgroups for `task exec` and `task cp`.
//!
//! Commands are not in their task's cgroup, where an OOM kill would fail the task. All commands of one kind and task
//! share a second cgroup with the same limits, and each has its own child cgroup, so that it can be killed
//! individually. The shared cgroup is named like that of a task, so the next agent removes it as an orphan.

use crate::cgroup::{CgroupLimits, Cgroups, TaskCgroup};
use aurora_base::rng::Rng;
use aurora_base::sync::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

/// Rounds of SIGKILL, which take about 7 seconds.
const KILL_ROUNDS: u32 = 100;

/// Copies have their own cgroup, because they may outlive the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CommandKind {
    Copy,
    Exec,
}

/// A cgroup whose processes are killed on drop, which blocks.
#[derive(Debug)]
struct OwnedCgroup(TaskCgroup);

impl Drop for OwnedCgroup {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill(KILL_ROUNDS) {
            log::warn!("cannot remove the cgroup of a command: {error}");
        }
    }
}

/// The cgroup of one command. Dropping it kills the remaining processes, which blocks.
#[derive(Debug)]
pub(crate) struct CommandCgroup {
    own: OwnedCgroup,
    _shared: Arc<OwnedCgroup>,
}

impl CommandCgroup {
    pub(super) fn files(&self) -> Vec<PathBuf> {
        self.own.0.cgroup_files()
    }
}

/// The shared cgroups, by task.
#[derive(Debug, Default)]
pub(super) struct CommandCgroups(Mutex<BTreeMap<(String, CommandKind), Weak<OwnedCgroup>>>);

fn unique_name() -> String {
    format!("command.{:016x}", Rng::from_os().next_u64())
}

impl CommandCgroups {
    pub(super) fn create(
        &self,
        cgroups: &Cgroups,
        task: &str,
        kind: CommandKind,
        limits: &CgroupLimits,
    ) -> io::Result<CommandCgroup> {
        let mut all = self.0.lock();
        all.retain(|_, cgroup| cgroup.strong_count() > 0);
        let entry = all.entry((task.to_owned(), kind)).or_default();
        let shared = match entry.upgrade() {
            Some(shared) => shared,
            None => {
                let cgroup = cgroups.task(&unique_name());
                cgroup.create(limits)?;
                Arc::new(OwnedCgroup(cgroup))
            }
        };
        *entry = Arc::downgrade(&shared);
        drop(all);
        Ok(CommandCgroup {
            own: OwnedCgroup(shared.0.create_child(&unique_name())?),
            _shared: shared,
        })
    }

    /// Kills the `task exec` commands of a task, before its successor needs its ports and data.
    pub(super) fn kill(&self, task: &str) {
        let key = (task.to_owned(), CommandKind::Exec);
        let shared = self.0.lock().get(&key).and_then(Weak::upgrade);
        if let Some(shared) = shared {
            shared.0.kill_once();
        }
    }
}
