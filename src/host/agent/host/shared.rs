//! The shared state of a host: the task table and the channels for changes.

use super::access_check;
use super::build_store::BuildStore;
use super::config::HostConfig;
use super::data_store::DataStore;
use super::directory::TaskDirectory;
use super::disk_space::DiskSpaceMonitor;
use super::ended::EndedLog;
use super::error::HostError;
use super::exposed::ExposedTasks;
use super::identity::{self, file_error};
use super::layout::{Layout, create_directory};
use super::lingering::Lingering;
use super::masks::Masks;
use super::missing_users::MissingUsers;
use super::ports::PortMonitor;
use super::roles::CheckedRoles;
use super::usage::UsageTracker;
use crate::containers::{Docker, ImageStore};
use crate::fetch::Cache;
use crate::files::open_private;
use crate::limits::Limiter;
use crate::settings::TaskPolicy;
use crate::share::WaitingPool;
use crate::timeouts;
use async_channel::{Receiver, Sender};
use aurora_base::clock::{self, Instant, Timestamp};
use aurora_base::durable;
use aurora_base::share::Permit;
use aurora_base::sync::{Live, Mutex};
use aurora_executor::secrets::Secrets;
use aurora_model::{AgentId, TaskId, TaskReport, TaskState};
use aurora_net::rt;
use aurora_protocol::housekeeping::Housekeeping;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Number of concurrent fetches before shares apply; far below the size of the blocking thread pool.
const FETCHES_COMMON: usize = 128;
/// Attempts to lock the work directory. A child that a killed agent had just forked may briefly hold the lock.
const LOCK_ATTEMPTS: u32 = 20;

/// Directories of terminated tasks, with their termination times.
pub(super) type RetainedSandboxes = BTreeSet<(Timestamp, PathBuf)>;

/// A known task.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) directory: TaskDirectory,
    pub(super) report: TaskReport,
    /// Whether its order or verdict is on disk, so that the next agent would adopt it. Unused for builds.
    pub(super) is_stored: bool,
    /// When the scheduler requested the kill.
    pub(super) killed_at: Option<Instant>,
    /// Replaces the message of its KILLED report, because the executor does not know why it is killed.
    pub(super) kill_reason: Option<&'static str>,
    /// Whether another program held one of its ports.
    pub(super) has_port_conflict: bool,
    /// When and why it was marked as failed.
    pub(super) failed: Option<(Instant, String)>,
    /// Whether that was for its disk usage, which a restart in the same sandbox does not reduce.
    pub(super) exceeds_disk: bool,
    /// The highest sequence number that a leader has acknowledged.
    pub(super) acknowledged: u64,
    /// Number of its `task exec` commands; `None` before the first one.
    pub(super) commands: Option<u32>,
    /// The secrets of a resent launch order, until the task's watcher takes them.
    pub(super) resent_secrets: Option<Secrets>,
    /// Wakes the task's watcher fiber.
    pub(super) wake: Sender<()>,
}

/// State of a host.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) config: HostConfig,
    /// Supersedes the same fields of `config`.
    pub(super) policy: Live<TaskPolicy>,
    pub(super) agent_id: AgentId,
    pub(super) tasks_dir: PathBuf,
    pub(super) layout: Layout,
    pub(super) disk_space: DiskSpaceMonitor,
    pub(super) lingering: Lingering,
    /// Whether isolated jobs run without isolation, which only `aurora quickstart` allows.
    pub(super) skips_isolation: AtomicBool,
    /// Whether the agent is connected to the leader of its own cluster.
    pub(super) has_leader: AtomicBool,
    pub(super) masks: Arc<Masks>,
    pub(super) missing_users: MissingUsers,
    pub(super) checked_roles: CheckedRoles,
    /// `None` until a leader has sent it.
    pub(super) housekeeping: Mutex<Option<Arc<Housekeeping>>>,
    pub(super) ports: PortMonitor,
    pub(super) exposed: ExposedTasks,
    pub(super) limiter: Limiter,
    pub(super) usage: UsageTracker,
    /// Limits inspections to one thread, even if a disk hangs.
    pub(super) inspecting: Arc<smol::lock::Mutex<()>>,
    /// Read-locked while files are copied from the sandbox of an ended task, and write-locked by the garbage collector.
    pub(super) ended_sandboxes: Arc<smol::lock::RwLock<()>>,
    /// Limits concurrent fetches, as each occupies a thread.
    fetches: WaitingPool,
    /// The fetch cache, if enabled.
    pub(super) cache: Option<Arc<Cache>>,
    /// Runs tasks with Docker containers.
    pub(super) docker: Docker,
    /// Images of tasks that run without an engine.
    pub(super) images: ImageStore,
    pub(super) data: DataStore,
    pub(super) builds: BuildStore,
    tasks: Mutex<BTreeMap<TaskId, Entry>>,
    pub(super) ended: Mutex<EndedLog>,
    /// Acknowledged tasks that wait for the next write of `ended`.
    pub(super) ending: Mutex<Vec<TaskId>>,
    pub(super) term: Mutex<u64>,
    reports: Sender<TaskReport>,
    /// Directories of forgotten tasks that the garbage collector has not seen yet.
    pub(super) forgotten: Mutex<RetainedSandboxes>,
    /// Wakes the garbage collector.
    pub(super) sweep: Sender<()>,
    /// Locked as long as the host is open.
    _lock: File,
}

fn open_lock(path: &Path) -> Result<File, HostError> {
    let file = open_private(path).map_err(file_error(path))?;
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => {
                std::thread::sleep(timeouts::WORK_DIR_LOCK_RETRY_DELAY)
            }
            Err(TryLockError::Error(error)) => return Err(file_error(path)(error)),
        }
    }
    Err(HostError::InUse(path.to_owned()))
}

/// Opens the fetch cache. It is optional: without it, fetches are only slower.
fn open_cache(config: &HostConfig, agent: &AgentId) -> Option<Arc<Cache>> {
    if config.fetch_cache_bytes == 0 {
        return None;
    }
    let own = || config.work_dir.join("fetched");
    let directory = config.fetch_cache_dir.clone().unwrap_or_else(own);
    match Cache::open(&directory, agent.as_str(), config.fetch_cache_bytes) {
        Ok(cache) => Some(Arc::new(cache)),
        Err(error) => {
            let directory = directory.display();
            log::error!(
                "the fetch cache is disabled: {directory}: {error}; use -fetcher_cache_dir to choose another directory"
            );
            None
        }
    }
}

impl Shared {
    /// Waits until `role` may start another fetch.
    pub(super) async fn fetch_permit(&self, role: &str) -> Permit {
        self.fetches.acquire(role).await
    }

    /// Locks the work directory and loads its state, except for the tasks.
    pub(super) fn open(
        config: HostConfig,
        reports: Sender<TaskReport>,
        sweep: Sender<()>,
    ) -> Result<Self, HostError> {
        create_directory(&config.work_dir, 0o755)?;
        let work_dir = fs::canonicalize(&config.work_dir).map_err(file_error(&config.work_dir))?;
        let lock = open_lock(&work_dir.join("lock"))?;
        let tasks_dir = work_dir.join("tasks");
        create_directory(&tasks_dir, 0o711)?;
        durable::sync_directory(&work_dir).map_err(file_error(&work_dir))?;
        let agent_id = identity::open_agent_id(&work_dir, &config.hostname)?;
        let ended = EndedLog::open(&work_dir).map_err(file_error(&work_dir))?;
        let term = identity::read_fence(&work_dir)?;
        let is_root = nix::unistd::Uid::effective().is_root();
        if !is_root {
            log::info!(
                "the agent is not root: all tasks run as its own user, regardless of their role"
            );
        }
        for warning in access_check::warnings(&tasks_dir, is_root) {
            log::warn!("{warning}");
        }
        let config = HostConfig { work_dir, ..config };
        config.settings.open(&config.work_dir);
        let policy = Live::new(config.policy());
        let usage = UsageTracker::default();
        Ok(Self {
            limiter: Limiter::open(policy.clone(), agent_id.as_str()),
            layout: Layout::open(&config.work_dir, &agent_id),
            disk_space: DiskSpaceMonitor::default(),
            lingering: Lingering::new(&config, usage.changes.clone()),
            skips_isolation: AtomicBool::default(),
            has_leader: AtomicBool::default(),
            usage,
            inspecting: Arc::default(),
            ended_sandboxes: Arc::default(),
            masks: Arc::default(),
            missing_users: MissingUsers::default(),
            checked_roles: CheckedRoles::default(),
            housekeeping: Mutex::default(),
            ports: PortMonitor::default(),
            exposed: ExposedTasks::default(),
            fetches: WaitingPool::new(FETCHES_COMMON),
            cache: open_cache(&config, &agent_id),
            docker: Docker::new(policy.clone()),
            images: ImageStore::new(policy.clone(), &config.work_dir),
            data: DataStore::new(config.data_dir.clone()),
            builds: BuildStore::new(&config.work_dir, &config.executor_path),
            config,
            policy,
            agent_id,
            tasks_dir,
            tasks: Mutex::default(),
            ended: Mutex::new(ended),
            ending: Mutex::default(),
            term: Mutex::new(term),
            reports,
            forgotten: Mutex::default(),
            sweep,
            _lock: lock,
        })
    }

    /// Whether a task is known and not terminal.
    pub(super) fn is_alive(&self, task: &TaskId) -> bool {
        let alive = self.with(task, |entry| !entry.report.state.is_terminal());
        alive.unwrap_or(false)
    }

    /// Adds a task to the table. Returns the channel that wakes its fiber, or `None` if the task is already known.
    pub(super) fn register(
        &self,
        task: &TaskId,
        directory: &TaskDirectory,
        at: Timestamp,
    ) -> Option<Receiver<()>> {
        let mut tasks = self.tasks.lock();
        if tasks.contains_key(task) {
            return None;
        }
        let (wake, woken) = async_channel::bounded(1);
        let report = TaskReport::new(task.clone(), 0, TaskState::Starting, at);
        let entry = Entry {
            directory: directory.clone(),
            report,
            is_stored: false,
            killed_at: None,
            kill_reason: None,
            has_port_conflict: false,
            failed: None,
            exceeds_disk: false,
            acknowledged: 0,
            commands: None,
            resent_secrets: None,
            wake,
        };
        tasks.insert(task.clone(), entry);
        Some(woken)
    }

    /// Wakes the sandbox garbage collector.
    pub(super) fn request_cleanup(&self) {
        // If the channel is full, a wakeup is already pending.
        self.sweep.try_send(()).unwrap_or_default();
    }

    /// Requests that the watcher of a task kills it. Returns whether the task is known.
    pub(super) fn kill(&self, task: &TaskId) -> bool {
        let known = self.with(task, |entry| {
            entry.killed_at.get_or_insert_with(clock::now);
            // If the channel is full, a wakeup is pending; if it is closed, the task has terminated.
            entry.wake.try_send(()).unwrap_or_default();
        });
        known.is_some()
    }

    /// Wakes the watchers of the tasks that are not ready, which include those that are down.
    pub(super) fn wake_unready(&self) {
        for entry in self.tasks.lock().values().filter(|it| it.report.is_unready) {
            entry.wake.try_send(()).unwrap_or_default();
        }
    }

    /// Returns whether the task was known.
    pub(super) fn remove(&self, task: &TaskId) -> bool {
        self.tasks.lock().remove(task).is_some()
    }

    /// Reads or changes the entry of a task.
    pub(super) fn with<T>(&self, task: &TaskId, access: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        self.tasks.lock().get_mut(task).map(access)
    }

    pub(super) fn all_reports(&self) -> Vec<TaskReport> {
        self.reports_where(|_| true)
    }

    pub(super) fn reports_where(&self, is_wanted: fn(&Entry) -> bool) -> Vec<TaskReport> {
        let tasks = self.tasks.lock();
        let scheduled = tasks
            .values()
            .filter(|it| is_wanted(it) && !self.builds.contains(&it.directory));
        scheduled.map(|entry| entry.report.clone()).collect()
    }

    /// Records a report in the table without publishing it. Returns whether it is new.
    pub(super) fn record_report(&self, report: &TaskReport) -> bool {
        let update = |entry: &mut Entry| {
            let is_new = report.sequence > entry.report.sequence;
            if is_new {
                self.exposed.note_report(report);
                entry.report = TaskReport {
                    has_data: entry.report.has_data,
                    probe_result: self.exposed.probe_result(&report.task),
                    ..report.clone()
                };
            }
            is_new
        };
        self.with(&report.task, update).unwrap_or(false)
    }

    /// Adds what the checkpoint does not record about a task's data.
    pub(super) fn add_data(&self, report: &mut TaskReport) {
        report.has_data = self.with(&report.task, |entry| entry.report.has_data) == Some(true);
        if report.has_data && report.state.is_terminal() {
            report.backups =
                super::backups::results(&TaskDirectory::of(&self.tasks_dir, &report.task));
        }
    }

    /// Frees the disk space of a restore, if `report` shows that the restore has failed.
    fn discard_failed_restore(self: &Arc<Self>, report: &TaskReport) {
        let task = TaskDirectory::of(&self.tasks_dir, &report.task);
        let Some(order) = super::backups::failed_restore(&task, report.state) else {
            return;
        };
        let shared = Arc::clone(self);
        let discard = move || {
            shared
                .data
                .discard_staged(&order, &|it| shared.is_alive(it))
        };
        let retry = async move {
            // A server that was loading a dump may still be stopping.
            while rt::unblock(discard.clone()).await {
                rt::sleep(timeouts::BACKUP_POLL_INTERVAL).await;
            }
        };
        rt::spawn("failed restore", retry).detach();
    }

    /// Records a report in the table and sends it to the session.
    pub(super) async fn publish(self: &Arc<Self>, mut report: TaskReport) {
        if report.state == TaskState::Killed
            && let Some(Some(reason)) = self.with(&report.task, |entry| entry.kill_reason)
        {
            report.message = Some(reason.to_owned());
        }
        self.add_data(&mut report);
        report.probe_result = self.exposed.probe_result(&report.task);
        report.has_port_conflict = report.state == TaskState::Lost
            && self.with(&report.task, |entry| entry.has_port_conflict) == Some(true);
        let is_build = self.with(&report.task, |entry| self.builds.contains(&entry.directory));
        if self.record_report(&report) && is_build == Some(false) {
            if report.has_data && report.state.is_terminal() || report.state == TaskState::Failed {
                self.discard_failed_restore(&report);
            }
            // Without a receiver the agent is shutting down; the next agent recovers the report from disk.
            drop(self.reports.send(report).await);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_channel::bounded;
    use futures_lite::future::{block_on, poll_once};

    #[test]
    fn hanging_fetches_of_one_role_delay_no_other() {
        let temp = aurora_testkit::temp_dir("fetches");
        let config = HostConfig::new(temp.path().join("work"), "/bin/false".into(), "h1");
        let shared = Shared::open(config, bounded(1).0, bounded(1).0).unwrap();
        let take = |role| block_on(poll_once(shared.fetch_permit(role)));
        let held = Vec::from_iter(std::iter::from_fn(|| take("a")));
        assert_eq!((held.len(), take("b").is_some()), (FETCHES_COMMON, true));
    }
}
