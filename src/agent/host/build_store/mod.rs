//! The builds of a host, the tasks that use them, and their garbage collection.

pub(super) mod order;

use super::directory::TaskDirectory;
use super::layout::create_directory;
use aurora_base::clock::Timestamp;
use aurora_base::sha256::Sha256;
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use aurora_protocol::order::Order;
use order::is_key;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirEntry};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Marks a complete build.
pub(super) const BUILT: &str = "built";
/// Has a file for each job, whose modification time is the end of its last use of the build.
const JOBS: &str = "jobs";
/// As many as the good versions of a job that the scheduler always keeps.
const KEPT_PER_JOB: usize = 3;
/// An agent is not notified when a job is removed. A quarterly cron job keeps its build.
const IDLE_MAX: Duration = Duration::from_secs(100 * 86_400);
const IDLE_MAX_LOW_SPACE: Duration = Duration::from_secs(2 * 86_400);
/// Time to read the log of a failed build; a minute while disk space is low.
const IDLE_MIN: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(super) struct BuildStore {
    pub(super) root: PathBuf,
    /// The key and the file in [`JOBS`] of each active task with a build.
    users: Mutex<BTreeMap<TaskId, (String, String)>>,
    claimed: Mutex<BTreeSet<String>>,
}

/// The exclusive right to run or remove a build.
pub(super) struct Claim<'a>(&'a BuildStore, &'a str);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.claimed.lock().remove(self.1);
    }
}

/// The last use of a build by a job. Without a job, the last change of its directory.
pub(super) struct LastUse {
    key: String,
    job: Option<String>,
    at: Timestamp,
}

/// A removal begins with the order.
pub(super) fn is_built(directory: &TaskDirectory) -> bool {
    directory.has_order() && directory.path().join(BUILT).exists()
}

impl BuildStore {
    pub(super) fn new(work_dir: &Path) -> Self {
        Self {
            root: work_dir.join("builds"),
            users: Mutex::default(),
            claimed: Mutex::default(),
        }
    }

    pub(super) fn directory(&self, key: &str) -> TaskDirectory {
        TaskDirectory::at(self.root.join(key))
    }

    /// Whether a task is a build, which the scheduler does not know.
    pub(super) fn contains(&self, task: &TaskDirectory) -> bool {
        task.path().starts_with(&self.root)
    }

    pub(super) fn create(&self, directory: &TaskDirectory, order: &Order) -> io::Result<()> {
        create_directory(&self.root, 0o711).map_err(io::Error::other)?;
        directory.create(Some(&order.identity))?;
        directory.store_order(order)
    }

    /// Closes the builds that an earlier release has left open to other users. Blocks.
    pub(super) fn close_all(&self) {
        for directory in TaskDirectory::list(&self.root).unwrap_or_default() {
            directory.close();
        }
    }

    pub(super) fn claim<'a>(&'a self, key: &'a str) -> Option<Claim<'a>> {
        let is_free = self.claimed.lock().insert(key.to_owned());
        is_free.then(|| Claim(self, key))
    }

    pub(super) fn is_claimed(&self, key: &str) -> bool {
        self.claimed.lock().contains(key)
    }

    /// Keeps the build of a task, if it has one, until [`Self::remove_user`].
    pub(super) fn add_user(&self, task: &TaskId, order: &Order) {
        if is_key(&order.build_key) {
            let name = order
                .runtime
                .temporary
                .as_ref()
                .map_or(&order.job, |it| &it.of);
            let job = Sha256::of(format!("{}/{}/{name}", order.role, order.environment)).hex();
            self.users.lock().insert(
                task.clone(),
                (order.build_key.clone(), format!("{job:.16}")),
            );
        }
    }

    /// Blocks.
    pub(super) fn remove_user(&self, task: &TaskId) {
        let Some((key, job)) = self.users.lock().get(task).cloned() else {
            return;
        };
        let directory = self.directory(&key);
        // Root in a Docker container could have left a symlink there.
        let touch = || {
            let root = aurora_executor::confined::Root::beneath(directory.path())?;
            root.entry_with_parents(&Path::new(JOBS).join(job))?
                .create_file(0o600)
        };
        if is_built(&directory)
            && let Err(error) = touch()
        {
            log::warn!("cannot record the use of build {key}: {error}");
        }
        self.users.lock().remove(task);
    }

    pub(super) fn is_used(&self, key: &str) -> bool {
        self.users.lock().values().any(|(it, _)| it == key)
    }

    /// Describes the builds that no active task uses.
    pub(super) fn idle(&self) -> Vec<LastUse> {
        let stamp = |it: DirEntry| {
            let meta = it.metadata().ok()?;
            let at = Timestamp(meta.mtime().saturating_mul(1_000));
            Some((it.file_name().into_string().ok()?, at))
        };
        let list = |path: PathBuf| {
            fs::read_dir(path)
                .into_iter()
                .flatten()
                .flatten()
                .filter_map(stamp)
        };
        let mut all = Vec::new();
        for (key, at) in
            list(self.root.clone()).filter(|(key, _)| is_key(key) && !self.is_used(key))
        {
            let jobs = list(self.root.join(&key).join(JOBS)).map(|(job, at)| (Some(job), at));
            all.extend(jobs.chain([(None, at)]).map(|(job, at)| LastUse {
                key: key.clone(),
                job,
                at,
            }));
        }
        all
    }
}

/// Returns the builds to remove. Each job keeps those that it used last.
pub(super) fn due(mut uses: Vec<LastUse>, now: Timestamp, is_space_low: bool) -> BTreeSet<String> {
    let (kept_per_job, kept_for) = if is_space_low {
        (1, IDLE_MAX_LOW_SPACE)
    } else {
        (KEPT_PER_JOB, IDLE_MAX)
    };
    let mut due: BTreeSet<_> = uses.iter().map(|it| it.key.clone()).collect();
    let mut counts = BTreeMap::new();
    uses.sort_by_key(|it| Reverse(it.at));
    for LastUse { key, job, at } in uses {
        let rank = job.map(|job| *counts.entry(job).and_modify(|it| *it += 1).or_insert(0));
        let idle_max = match rank {
            Some(rank) if rank < kept_per_job => kept_for,
            Some(_) => Duration::ZERO,
            None if is_space_low => IDLE_MIN / 60,
            None => IDLE_MIN,
        };
        if now.since(at) < idle_max {
            due.remove(&key);
        }
    }
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_job_keeps_its_latest_builds() {
        let now = Timestamp(1_000 * 86_400_000);
        let due = |is_space_low| {
            let uses = [
                ("a", Some("web"), 1),
                ("b", Some("web"), 2),
                ("c", Some("web"), 3),
                ("d", Some("web"), 4),
                ("e", Some("web"), 5),
                ("e", Some("report"), 90),
                ("removed", Some("old"), 101),
                ("failed", None, 1),
                ("new", None, 0),
            ];
            let uses = uses.map(|(key, job, days)| LastUse {
                key: key.to_owned(),
                job: job.map(str::to_owned),
                at: Timestamp(now.0 - days * 86_400_000),
            });
            Vec::from_iter(due(uses.into(), now, is_space_low))
        };
        assert_eq!(due(false), ["d", "failed", "removed"]);
        assert_eq!(due(true), ["b", "c", "d", "e", "failed", "removed"]);
    }
}
