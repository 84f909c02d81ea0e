//! The builds of a host, the tasks that use them, and their garbage collection.

mod cache;
pub(super) mod layers;
pub(super) mod manifest;
pub(super) mod order;
mod removed_jobs;

use super::directory::TaskDirectory;
use super::layout::create_directory;
use super::support::run_probe;
use crate::timeouts;
use aurora_base::clock::{self, Timestamp};
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_base::sha256::Sha256;
use aurora_base::sync::Mutex;
use aurora_executor::confined::{Root, remove_tree};
use aurora_executor::root::PROBE_LAYERS;
use aurora_model::{BuildIdentity, TaskId};
use aurora_protocol::order::Order;
use aurora_protocol::usage::STABLE_RUN;
use order::is_key;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, DirEntry};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

/// Marks a complete build.
pub(super) const BUILT: &str = "built";
/// Has a file for each job, whose modification time is the end of its last use of the build.
const JOBS: &str = "jobs";
/// The same for an upload or a cache, of which a job keeps only the last.
const SCRATCH_JOBS: &str = "scratch-jobs";
/// The file in a task directory that stores the [`Usage`], if the task's sandbox has layers.
const USAGE: &str = "builds";
/// The suffix of a stored [`Purpose`] that marks a build result on which a task has run stably.
const STABLE_BUILD_SUFFIX: &str = ", stable";
/// As many as the good versions of a job that the scheduler always keeps.
const KEPT_PER_JOB: usize = 3;
/// The kernel allows 500 layers, and each is an open file while they are mounted.
pub(super) const UPLOAD_LAYERS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct BuildStore {
    pub(super) root: PathBuf,
    executor: PathBuf,
    has_overlay: OnceLock<bool>,
    /// The name of the job and the usage of each active task with a build.
    users: Mutex<BTreeMap<TaskId, (String, Usage)>>,
    claimed: Mutex<BTreeSet<String>>,
    /// The steps that this host runs for the cluster.
    running: Mutex<BTreeSet<String>>,
}

/// What a task uses in the store.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Usage {
    /// Pairs of a key and its purpose. A job keeps the last few for each purpose.
    pub(super) kept: Vec<(String, String)>,
    /// The same for uploads and caches.
    pub(super) scratch: Vec<(String, String)>,
    /// The key of each step so far, and whether its log belongs to the task's own output.
    pub(super) steps: Vec<(String, bool)>,
    /// When an instance got its sandbox, in milliseconds since the epoch.
    pub(super) since_ms: Option<i64>,
    /// Its mounted layers, each with the time of its completion.
    pub(super) mounted: Vec<(String, Option<SystemTime>)>,
    /// The recipe and the result of its [`BuildIdentity`].
    pub(super) identity: Option<(String, String)>,
}

impl Usage {
    pub(super) fn read(task: &TaskDirectory, order: &Order) -> Self {
        if order.runtime.build.is_some() {
            let kept = vec![(order.build_key.clone(), String::new())];
            return Self {
                kept,
                ..Self::default()
            };
        }
        serde_json::from_slice(&task.read_file(USAGE).unwrap_or_default()).unwrap_or_default()
    }

    /// Returns the layers with the results of the first `steps` build steps.
    pub(super) fn results(&self, steps: usize) -> Vec<String> {
        let mut layers = Vec::new();
        for step in 1..=steps {
            let purpose = Purpose::Result(step).to_string();
            // Take the last entry: any earlier entry was left by a failed transfer.
            let last = self.kept.iter().rfind(|it| it.1 == purpose);
            layers.extend(last.map(|it| it.0.clone()));
        }
        layers
    }

    pub(super) fn write(&self, task: &TaskDirectory) -> io::Result<()> {
        task.write_file(USAGE, &serde_json::to_vec(self)?)
    }
}

/// What a job uses a directory of the store for. The numbers identify build steps.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Cache,
    Log(usize),
    Result(usize),
    Step(usize),
    Upload { step: usize, layer: usize },
}

/// Writes the form that is stored on disk.
impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cache => write!(f, "/cache"),
            Self::Log(step) => write!(f, "/log {step}"),
            Self::Result(step) => write!(f, "/result {step}"),
            Self::Step(step) => write!(f, "/step {step}"),
            Self::Upload { step, layer: 0 } => write!(f, "/upload {step}"),
            Self::Upload { step, layer } => write!(f, "/upload {step}.{layer}"),
        }
    }
}

/// Returns the name of the file that records a job's last use of a directory.
fn use_file_name(job: &str, purpose: &str) -> String {
    format!("{:.16}", Sha256::of(format!("{job}{purpose}")).hex())
}

/// Keeps a key in a set, such as that of the builds that are being run or removed.
pub(super) struct Claim<'a>(&'a Mutex<BTreeSet<String>>, &'a str);

impl<'a> Claim<'a> {
    fn take(set: &'a Mutex<BTreeSet<String>>, key: &'a str) -> Option<Self> {
        let is_free = set.lock().insert(key.to_owned());
        if !is_free {
            return None;
        }
        Some(Self(set, key))
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let was_held = self.0.lock().remove(self.1);
        debug_assert!(was_held, "only its claim releases a key");
    }
}

/// The last use of a build by a job. Without a job, the last change of its directory.
pub(super) struct LastUse {
    key: String,
    job: Option<String>,
    is_scratch: bool,
    at: Timestamp,
}

/// Whether a build is complete. A directory without its order is the remainder of an interrupted removal.
pub(super) fn is_built(directory: &TaskDirectory) -> bool {
    directory.has_order() && directory.path().join(BUILT).exists()
}

pub(super) fn mark_built(directory: &Path) -> io::Result<()> {
    // DURABILITY: sync the files first, or a power failure could leave an incomplete result marked as built.
    rustix::fs::syncfs(fs::File::open(directory)?)?;
    durable::write(directory, BUILT, &[])
}

/// Removes a claimed directory that runs nothing. Blocks.
pub(super) fn remove(directory: &TaskDirectory) -> io::Result<()> {
    if fs::remove_file(directory.path().join(BUILT))
        .missing_ok()?
        .is_some()
    {
        durable::sync_directory(directory.path())?;
    }
    directory.remove()
}

pub(super) fn root_in(work_dir: &Path) -> PathBuf {
    work_dir.join("builds")
}

/// Returns the path of the build store of the agent that runs `task`.
pub(super) fn store_path_for_task(task: &TaskDirectory) -> PathBuf {
    root_in(task.path().ancestors().nth(2).unwrap_or(task.path()))
}

impl BuildStore {
    pub(super) fn new(work_dir: &Path, executor: &Path) -> Self {
        Self {
            root: root_in(work_dir),
            executor: executor.to_owned(),
            has_overlay: OnceLock::new(),
            users: Mutex::default(),
            claimed: Mutex::default(),
            running: Mutex::default(),
        }
    }

    /// Whether layers can be mounted here. The first call blocks.
    pub(super) fn has_overlay(&self) -> bool {
        *self.has_overlay.get_or_init(|| {
            let probed = self.create_private("probe").and_then(|path| {
                remove_tree(&path)?;
                run_probe(&self.executor, PROBE_LAYERS, &path).and(remove_tree(&path))
            });
            if let Err(error) = &probed {
                log::warn!("each task gets a copy of its files, because overlayfs does not work here: {error}");
            }
            probed.is_ok()
        })
    }

    /// Creates a directory that only the agent can enter, unless it exists.
    pub(super) fn create_private(&self, key: &str) -> io::Result<PathBuf> {
        let path = self.root.join(key);
        create_directory(&self.root, 0o711).map_err(io::Error::other)?;
        create_directory(&path, 0o700).map_err(io::Error::other)?;
        Ok(path)
    }

    pub(super) fn is_complete(&self, key: &str) -> bool {
        self.root.join(key).join(BUILT).exists()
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
        Claim::take(&self.claimed, key)
    }

    /// Tells other hosts to wait for a claimed step.
    pub(super) fn announce<'a>(&'a self, key: &'a str) -> Option<Claim<'a>> {
        Claim::take(&self.running, key)
    }

    pub(super) fn is_claimed(&self, key: &str) -> bool {
        self.claimed.lock().contains(key)
    }

    /// Keeps the build and the uploads of a task, if it has any, until [`Self::remove_user`].
    pub(super) fn add_user(&self, task: &TaskId, order: &Order, usage: Usage) {
        if order.runtime.uses_build_store() {
            self.users
                .lock()
                .insert(task.clone(), (order::job_of(order), usage));
        }
    }

    /// Records when the task's job last used each of its directories, and releases them. Blocks.
    pub(super) fn remove_user(&self, task: &TaskId) {
        let Some((job, mut usage)) = self.users.lock().get(task).cloned() else {
            return;
        };
        // Results on which a task ran stably are also counted on their own, so that a series of failed deploys does
        // not evict the result that a revert needs.
        if usage
            .since_ms
            .is_some_and(|at| clock::wall().since(Timestamp(at)) >= STABLE_RUN)
        {
            let stable = usage
                .kept
                .iter()
                .map(|(key, purpose)| (key.clone(), format!("{purpose}{STABLE_BUILD_SUFFIX}")));
            usage.kept.extend(Vec::from_iter(stable));
        }
        for (marks, all) in [(JOBS, usage.kept), (SCRATCH_JOBS, usage.scratch)] {
            for (key, purpose) in all
                .iter()
                .filter(|(key, _)| is_key(key) && self.is_complete(key))
            {
                let name = format!("{marks}/{}", use_file_name(&job, purpose));
                // Root in a Docker container could have left a symlink there.
                let touch = || {
                    Root::beneath(&self.root.join(key))?
                        .entry_with_parents(Path::new(&name))?
                        .create_file(0o600)
                };
                if let Err(error) = touch() {
                    log::warn!("cannot record the use of build {key}: {error}");
                }
            }
        }
        self.users.lock().remove(task);
    }

    pub(super) fn is_used(&self, key: &str) -> bool {
        let users = self.users.lock();
        let mut used = users
            .values()
            .flat_map(|(_, it)| it.kept.iter().chain(&it.scratch));
        used.any(|(it, _)| it == key)
    }

    pub(super) fn identity(&self, task: &TaskId) -> Option<BuildIdentity> {
        let usage = self.users.lock().get(task)?.1.clone();
        let (recipe, result) = usage.identity?;
        let is_deleted = usage
            .mounted
            .iter()
            .any(|(layer, at)| self.completed_at(layer) != *at);
        Some(BuildIdentity {
            recipe,
            result,
            is_deleted,
        })
    }

    pub(super) fn completed_at(&self, key: &str) -> Option<SystemTime> {
        self.root
            .join(key)
            .join(BUILT)
            .metadata()
            .ok()?
            .modified()
            .ok()
    }

    /// Describes the builds that no active task uses.
    pub(super) fn idle(&self) -> Vec<LastUse> {
        let stamp = |it: DirEntry| {
            let meta = it.metadata().ok()?;
            let at = Timestamp(
                meta.mtime()
                    .saturating_mul(1_000)
                    .saturating_add(meta.mtime_nsec() / 1_000_000),
            );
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
            let count = all.len();
            for (marks, is_scratch) in [(JOBS, false), (SCRATCH_JOBS, true)] {
                let jobs = list(self.root.join(&key).join(marks));
                all.extend(jobs.map(|(job, at)| LastUse {
                    key: key.clone(),
                    job: Some(job),
                    is_scratch,
                    at,
                }));
            }
            if all.len() == count {
                // A running build that no task uses is left from before a restart of the agent. Make it expire at once.
                let is_orphan = self.directory(&key).is_executor_alive().unwrap_or(false);
                let at = if is_orphan { Timestamp(0) } else { at };
                all.push(LastUse {
                    key,
                    job: None,
                    is_scratch: false,
                    at,
                });
            }
        }
        all
    }
}

/// Returns the builds to remove. Each job keeps those that it used last.
pub(super) fn due(mut uses: Vec<LastUse>, now: Timestamp, is_space_low: bool) -> BTreeSet<String> {
    let (kept_per_job, kept_for) = if is_space_low {
        (1, timeouts::BUILD_IDLE_MAX_LOW_SPACE)
    } else {
        (KEPT_PER_JOB, timeouts::BUILD_IDLE_MAX)
    };
    let mut due: BTreeSet<_> = uses.iter().map(|it| it.key.clone()).collect();
    let mut counts = BTreeMap::new();
    uses.sort_by_key(|it| Reverse(it.at));
    for LastUse {
        key,
        job,
        is_scratch,
        at,
    } in uses
    {
        let rank = job.map(|job| *counts.entry(job).and_modify(|it| *it += 1).or_insert(0));
        let idle_max = match rank {
            // A job keeps only its latest upload or cache, and none while disk space is low.
            Some(0) if is_scratch && !is_space_low => timeouts::BUILD_IDLE_MAX_SCRATCH,
            Some(rank) if rank < kept_per_job && !is_scratch => kept_for,
            Some(_) => Duration::ZERO,
            // No job has used it, as after a failed build. Its log stays for a while.
            None if is_space_low => timeouts::BUILD_IDLE_MIN / 60,
            None => timeouts::BUILD_IDLE_MIN,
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
    fn usage_with_missing_fields_stays_readable() {
        let usage: Usage = serde_json::from_str(r#"{"kept": [["key", "/step 1"]]}"#).unwrap();
        assert_eq!(usage.kept.len(), 1);
    }

    #[test]
    fn unsynced_cache_of_another_boot_is_discarded() {
        let scratch = aurora_testkit::temp_dir("build-cache");
        let store = BuildStore::new(scratch.path(), Path::new("executor"));
        let directory = store.directory("cache");
        let file = directory.sandbox().join("package");
        let open = || store.open_cache("cache", &Order::default()).unwrap();
        open();
        fs::write(&file, "").unwrap();
        open();
        assert!(file.exists());
        fs::write(directory.path().join(BUILT), "another boot").unwrap();
        open();
        assert!(!file.exists());
    }

    #[test]
    fn failed_deploys_do_not_evict_the_result_for_a_revert() {
        let scratch = aurora_testkit::temp_dir("build-eviction");
        let store = BuildStore::new(scratch.path(), Path::new("executor"));
        let task = TaskId::new("task");
        let key = |version: usize| format!("{version:024}");
        for version in 0..KEPT_PER_JOB + 2 {
            fs::write(store.create_private(&key(version)).unwrap().join(BUILT), "").unwrap();
            let usage = Usage {
                kept: vec![(key(version), "/result 1".to_owned())],
                // Only the first version has run.
                since_ms: (version == 0).then_some(0),
                ..Usage::default()
            };
            store
                .users
                .lock()
                .insert(task.clone(), ("web".to_owned(), usage));
            store.remove_user(&task);
        }
        let mut uses = store.idle();
        // The times of files are too coarse to order the versions.
        for it in &mut uses {
            it.at = Timestamp(it.key.parse().unwrap());
        }
        assert_eq!(due(uses, Timestamp(1_000), false), [key(1)].into());
    }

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
                ("x", Some("cache"), 1),
                ("y", Some("cache"), 2),
            ];
            let uses = uses.map(|(key, job, days)| LastUse {
                key: key.to_owned(),
                job: job.map(str::to_owned),
                is_scratch: job == Some("cache"),
                at: Timestamp(now.0 - days * 86_400_000),
            });
            Vec::from_iter(due(uses.into(), now, is_space_low))
        };
        assert_eq!(due(false), ["d", "failed", "removed", "y"]);
        assert_eq!(
            due(true),
            ["b", "c", "d", "e", "failed", "removed", "x", "y"]
        );
    }
}
