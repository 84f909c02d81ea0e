//! The task host: opens a work directory and handles requests from the agent's session.

use super::config::HostConfig;
use super::directory::{History, TaskDirectory, to_report};
use super::disk_space::DiskSpaceMonitor;
use super::error::{HostError, LaunchError, UnknownTask};
use super::exposed::ExposedTasks;
use super::identity::{self, file_error};
use super::local_task::LocalTask;
use super::missing_users::MissingUsers;
use super::ports::{PortMonitor, host_ports};
use super::sandboxes;
use super::shared::{RetainedSandboxes, Shared};
use super::watch::Watch;
use super::{container, data_access, launch, limits, lingering};
use crate::settings::Settings;
use crate::timeouts;
use crate::wakeup::Wakeup;
use async_channel::Receiver;
use aurora_base::clock::{self, Timestamp};
use aurora_base::sync::Mutex;
use aurora_executor::checkpoint::TaskRecord;
use aurora_executor::secrets::Secrets;
use aurora_model::settings::SettingValues;
use aurora_model::{AgentId, LaunchOrder, TaskId, TaskReport, TaskState};
use aurora_net::rt::{self, Fiber};
use aurora_protocol::housekeeping::Housekeeping;
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Capacity of the report queue to the session.
const REPORTS_MAX: usize = 1_024;

/// Starts, adopts, monitors and stops executors. Cheap to clone; clones share one host.
#[derive(Clone, Debug)]
pub struct TaskHost {
    pub(super) shared: Arc<Shared>,
    /// Kept outside `shared`, which the fibers hold, so that they stop when the last clone of the host is dropped.
    fibers: Arc<Mutex<BTreeMap<TaskId, Fiber<()>>>>,
}

impl TaskHost {
    /// Opens the work directory and adopts all running executors.
    ///
    /// The receiver gets every new report of every task and must be drained. For earlier reports see
    /// [`TaskHost::reports`]. Blocks while the directories are read.
    ///
    /// # Errors
    ///
    /// The work directory is unusable, or in use by another agent.
    pub fn open(config: HostConfig) -> Result<(Self, Receiver<TaskReport>), HostError> {
        let (sender, reports) = async_channel::bounded(REPORTS_MAX);
        let (sweep, swept) = async_channel::bounded(1);
        let shared = Arc::new(Shared::open(config, sender, sweep)?);
        let fibers = Arc::new(Mutex::new(BTreeMap::new()));
        let host = Self { shared, fibers };
        host.shared.disk_space.check(&host.shared.config.work_dir);
        let eviction_lock = host.shared.images.recover();
        // ORDER: no task opens its data directories until all their possible users are known.
        let paused = host.shared.data.pause();
        let kept = host.adopt_all()?;
        drop((paused, eviction_lock));
        host.shared.builds.close_all();
        host.recover_data();
        let weak = Arc::downgrade(&host.shared);
        rt::spawn("sandboxes", sandboxes::run(weak, swept, kept)).detach();
        rt::spawn("lingering", check_lingering(Arc::downgrade(&host.shared))).detach();
        rt::spawn("roles", watch_roles(Arc::downgrade(&host.shared))).detach();
        host.watch_limits();
        Ok((host, reports))
    }

    /// Answers the leader's call about a step of a build.
    pub(crate) async fn serve_build(&self, call: aurora_protocol::builds::BuildCall) -> Vec<u8> {
        let shared = Arc::clone(&self.shared);
        rt::unblock(move || shared.builds.serve(&call)).await
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.shared.config.settings
    }

    /// Applies the cluster's settings to the tasks that start from now on.
    pub(crate) async fn apply_settings(&self, values: Arc<SettingValues>) {
        let shared = Arc::clone(&self.shared);
        let apply = move || {
            let config = &shared.config;
            config
                .settings
                .apply(&values, &shared.policy, &config.work_dir);
        };
        rt::unblock(apply).await;
    }

    /// Replaces the retention period of sandboxes, and the roles whose users are checked.
    pub fn set_housekeeping(&self, inputs: Arc<Housekeeping>) {
        *self.shared.housekeeping.lock() = Some(inputs);
        self.shared.request_cleanup();
        rt::spawn("roles", check_roles(Arc::clone(&self.shared))).detach();
    }

    fn watch_limits(&self) {
        let config = &self.shared.config.limits;
        let weak = || Arc::downgrade(&self.shared);
        let starts = self.shared.limiter.sampled_starts();
        let memory = limits::watch_memory(weak(), starts, config.memory_interval);
        rt::spawn("memory", memory).detach();
        let full = Wakeup::default();
        rt::spawn(
            "disk",
            limits::watch_disk(weak(), full.clone(), config.disk_interval),
        )
        .detach();
        rt::spawn("room", limits::watch_disk_space(weak(), full)).detach();
        rt::spawn("strays", limits::remove_strays(self.shared.clone())).detach();
    }

    /// Adopts all task directories. Returns those of tasks that are terminal and acknowledged.
    fn adopt_all(&self) -> Result<RetainedSandboxes, HostError> {
        let tasks_dir = &self.shared.tasks_dir;
        let mut kept = RetainedSandboxes::new();
        for directory in TaskDirectory::list(tasks_dir).map_err(file_error(tasks_dir))? {
            directory.close();
            let path = directory.entry().to_owned();
            if let Some(at) = self.adopt(directory).map_err(file_error(&path))? {
                kept.insert((at, path));
            }
        }
        let adopted = self.shared.all_reports().len();
        if adopted > 0 {
            log::info!("found {adopted} tasks in {}", tasks_dir.display());
        }
        Ok(kept)
    }

    /// Adopts one directory. If its task is terminal and acknowledged, returns the time it terminated.
    fn adopt(&self, directory: TaskDirectory) -> io::Result<Option<Timestamp>> {
        let path = directory.path();
        let order = directory.read_order()?;
        let name = directory.entry().file_name().unwrap_or_default();
        let name = name.to_str().unwrap_or_default();
        let mut history = History::default();
        let states = directory.read_history(&mut history)?;
        // An executor that wrote the header has already read its order, so the agent does not need it.
        let began = history.header.as_ref().map(|header| header.task.as_str());
        let ordered = order.as_ref().map(|order| order.task.as_str());
        let task = TaskId::new(ordered.or(began).unwrap_or(name));
        if order.is_some() {
            self.shared.layout.add(&directory);
        }
        if let Some(at) = self.shared.ended.lock().ended_at(&task) {
            container::clean_up(&self.shared, path);
            return Ok(Some(at));
        }
        let verdict = directory.read_verdict()?;
        if ordered.or(began).is_none() && verdict.is_none() {
            if directory.has_order() {
                log::error!(
                    "the order in {} is corrupt; the task is lost",
                    path.display()
                );
                let record = directory.store_verdict(
                    None,
                    TaskState::Lost,
                    "The task's order file is corrupt.",
                )?;
                self.register_adopted(&task, &directory, Some(&record));
                return Ok(None);
            }
            // The previous agent exited before it accepted the task, so nothing depends on it. Remove it before orders
            // arrive, as one may be for the same task.
            directory.remove()?;
            return Ok(None);
        }
        let last = verdict.as_ref().or(states.last());
        let is_terminal = last.is_some_and(|last| to_report(&task, last).state.is_terminal());
        if let Some(order) = order.as_ref().filter(|_| !is_terminal) {
            // ORDER: before its reports, and before the forwarder is configured.
            self.shared.exposed.add(&task, order, &directory);
            self.shared.exposed.refresh(&task, &directory, &mut history);
        }
        let Some(woken) = self.register_adopted(&task, &directory, last) else {
            log::error!("{} is a duplicate directory of task {task}", path.display());
            return Ok(None);
        };
        if is_terminal {
            container::clean_up(&self.shared, path);
        } else {
            // ORDER: before the session starts, or the first report would relist an unready task.
            if let Some(report) = directory.read_readiness(&task, &mut history)? {
                self.shared.record_report(&report);
            }
            self.shared.images.resume(path);
            if let Some(order) = &order {
                self.resume_resources(&task, order, &directory);
                self.watch_run(&task, &order.runtime);
            }
            let lacks_secrets = order.as_ref().is_some_and(|it| it.runtime.has_secrets());
            let flags = order.map(|order| order.flags).unwrap_or_default();
            let stop_timeout = launch::stop_timeout(&flags);
            let mut task = LocalTask::new(&self.shared, task, directory, woken);
            task.history = history;
            self.watch(Watch {
                task,
                stop_timeout,
                secrets: Secrets::default(),
                lacks_secrets,
            });
        }
        Ok(None)
    }

    fn resume_resources(&self, task: &TaskId, order: &Order, directory: &TaskDirectory) {
        let shared = &self.shared;
        shared.limiter.resume(task, order, &directory.sandbox());
        shared.lingering.add(task, order, directory.path());
        shared.builds.add_user(
            task,
            order,
            super::build_store::Usage::read(directory, order),
        );
        if shared.with(task, |entry| entry.report.has_data) == Some(true) {
            shared.data.add_reader(order);
        }
        if order.runtime.backup.is_some() {
            self.serve_backup(task, directory);
        }
        shared.ports.adopt(task, host_ports(order));
        let fixed = order.runtime.fixed_ports().collect();
        shared.ports.reserve_fixed(task, fixed);
    }

    fn register_adopted(
        &self,
        task: &TaskId,
        directory: &TaskDirectory,
        last: Option<&TaskRecord>,
    ) -> Option<Receiver<()>> {
        let woken = self.shared.register(task, directory, clock::wall())?;
        self.shared.with(task, |entry| entry.is_stored = true);
        data_access::restore_flag(&self.shared, task, directory.path());
        if let Some(last) = last {
            let mut report = to_report(task, last);
            self.shared.add_data(&mut report);
            self.shared.record_report(&report);
        }
        Some(woken)
    }

    /// Starts the fiber that follows a task to its end.
    fn watch(&self, watch: Watch) {
        let id = watch.task.id.clone();
        self.fibers
            .lock()
            .insert(id, rt::spawn("task", watch.run()));
    }

    pub(crate) fn masks(&self) -> Arc<super::Masks> {
        Arc::clone(&self.shared.masks)
    }

    /// Returns the parent of all task directories.
    pub(crate) fn tasks_dir(&self) -> &Path {
        &self.shared.tasks_dir
    }

    /// Whether a task is known and not terminal.
    pub(crate) fn is_alive(&self, task: &TaskId) -> bool {
        self.shared.is_alive(task)
    }

    /// Returns the monitor of free disk space.
    pub(crate) fn disk_space(&self) -> DiskSpaceMonitor {
        self.shared.disk_space.clone()
    }

    /// Returns the roles whose user does not exist on this host.
    pub(crate) fn missing_users(&self) -> MissingUsers {
        self.shared.missing_users.clone()
    }

    pub(crate) fn cgroup_error(&self) -> Option<String> {
        self.shared.limiter.cgroup_error.clone()
    }

    /// Returns the monitor of ports that other programs hold.
    pub(crate) fn ports(&self) -> PortMonitor {
        self.shared.ports.clone()
    }

    /// Returns the directory that holds the data directories, and the ID ranges of roles.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.shared.config.data_dir
    }

    /// Returns the tasks that the forwarder serves.
    pub(crate) fn exposed_tasks(&self) -> ExposedTasks {
        self.shared.exposed.clone()
    }

    /// Returns this agent's ID, which is generated once and stored in the work directory.
    pub fn agent_id(&self) -> AgentId {
        self.shared.agent_id.clone()
    }

    /// Accepts a task: stores it durably, then starts it. Does nothing for a known task.
    ///
    /// A failure after the task was stored is delivered as a report (FAILED or LOST), not as an error. The same applies
    /// to a role that may not run tasks on this host.
    ///
    /// # Errors
    ///
    /// The task was not started and never will be.
    ///
    /// # Cancellation
    ///
    /// The task may or may not be accepted.
    pub async fn launch(&self, order: LaunchOrder) -> Result<(), LaunchError> {
        let task = order.task.clone();
        if !task.is_path_safe() {
            return Err(LaunchError::UnsafeId(task));
        }
        if self.shared.ended.lock().ended_at(&task).is_some() {
            return Err(LaunchError::Ended(task));
        }
        let role = order.job.role();
        if launch::lacks_user(&order).await && self.shared.missing_users.add(role) {
            return Err(LaunchError::MissingUser(role.to_owned()));
        }
        let directory = TaskDirectory::for_launch(&self.shared.tasks_dir, &task);
        let Some(woken) = self.shared.register(&task, &directory, clock::wall()) else {
            return Ok(());
        };
        let (done, result) = async_channel::bounded(1);
        let host = self.clone();
        // Run in a separate fiber, so that cancellation cannot leave a partial launch.
        rt::spawn("launch", async move {
            let accepted = host.accept(order, directory, woken).await;
            drop(done.send(accepted).await);
        })
        .detach();
        let interrupted = || Err(io::ErrorKind::Interrupted.into());
        let accepted = result.recv().await.unwrap_or_else(|_| interrupted());
        accepted.map_err(|source| LaunchError::Storage { task, source })
    }

    /// Passes the secrets of a resent launch order to its task, which may have been waiting for them since the agent
    /// restarted.
    pub fn supply_secrets(&self, mut order: LaunchOrder) {
        let secrets = Secrets::take(&mut order);
        self.shared.with(&order.task, |entry| {
            entry.resent_secrets = Some(secrets);
            entry.wake.try_send(()).unwrap_or_default();
        });
    }

    async fn accept(
        &self,
        mut order: LaunchOrder,
        directory: TaskDirectory,
        woken: Receiver<()>,
    ) -> io::Result<()> {
        let task = order.task.clone();
        if self.shared.skips_isolation.load(Ordering::Relaxed) {
            order.runtime.isolation = None;
        }
        self.watch_run(&task, &order.runtime);
        let stop_timeout = launch::stop_timeout(&order.setup.flags);
        let is_backup = order.runtime.backup.is_some();
        let secrets = Secrets::take(&mut order);
        let (shared, task_dir) = (self.shared.clone(), directory.clone());
        let stored = rt::unblock(move || launch::store(&shared, &task_dir, &order)).await;
        if stored.is_ok() {
            self.shared.with(&task, |entry| entry.is_stored = true);
        }
        match stored {
            Ok(None) => {
                if is_backup {
                    self.serve_backup(&task, &directory);
                }
                let task = LocalTask::new(&self.shared, task, directory, woken);
                self.watch(Watch {
                    task,
                    stop_timeout,
                    secrets,
                    lacks_secrets: false,
                });
                Ok(())
            }
            Ok(Some(verdict)) => {
                self.shared.publish(to_report(&task, &verdict)).await;
                Ok(())
            }
            Err(error) => {
                self.shared.remove(&task);
                if self
                    .shared
                    .disk_space
                    .record_write_error(&self.shared.config.work_dir, &error)
                {
                    self.shared.request_cleanup();
                }
                Err(error)
            }
        }
    }

    /// Kills a task. Has no effect if it is terminating or terminal. The terminal state is delivered as a report.
    ///
    /// # Errors
    ///
    /// The task is unknown.
    pub async fn kill(&self, task: &TaskId) -> Result<(), UnknownTask> {
        let is_known = self.shared.kill(task);
        is_known
            .then_some(())
            .ok_or_else(|| UnknownTask(task.clone()))
    }

    /// Reads a task's settings from its stored order.
    pub(crate) async fn runtime(&self, task: &TaskId) -> Option<aurora_model::RuntimeConfig> {
        let directory = self.shared.with(task, |entry| entry.directory.clone())?;
        let order = rt::unblock(move || directory.read_order()).await;
        Some(order.ok()??.runtime)
    }

    /// Sets the message that a task reports when it is killed. It is not stored.
    pub(crate) fn set_kill_reason(&self, task: &TaskId, reason: &'static str) {
        self.shared
            .with(task, |entry| entry.kill_reason = Some(reason));
    }

    /// Returns the latest report of every known task, including those that are still being stored.
    ///
    /// A task that was accepted but has not reported yet is `Starting` with sequence 0.
    pub fn reports(&self) -> Vec<TaskReport> {
        self.shared.all_reports()
    }

    /// Returns the latest report of every task that would survive a crash of the agent.
    pub(crate) fn stored_reports(&self) -> Vec<TaskReport> {
        self.shared.reports_where(|entry| entry.is_stored)
    }

    /// Returns the latest report of a task, if it is stored.
    pub(crate) fn stored_report(&self, task: &TaskId) -> Option<TaskReport> {
        self.shared
            .with(task, |entry| entry.is_stored.then(|| entry.report.clone()))?
    }

    /// Records that the scheduler has stored a report. If the report was terminal, the task is forgotten: its ID is
    /// stored as terminated, and its sandbox is retained for a while. A task that is down terminates.
    pub async fn acknowledge(&self, task: &TaskId, sequence: u64) {
        self.note_acknowledged(task, sequence);
        let due = self.shared.with(task, |entry| {
            let is_end = entry.report.state.is_terminal() && entry.report.sequence == sequence;
            is_end.then(|| entry.directory.entry().to_owned())
        });
        let Some(Some(path)) = due else {
            return;
        };
        let (shared, ended) = (self.shared.clone(), task.clone());
        self.shared.ending.lock().push(task.clone());
        let recorded = rt::unblock(move || {
            // Concurrent acknowledgements share one sync: the first to get the lock writes the IDs of all.
            let (mut log, at) = (shared.ended.lock(), clock::wall());
            let waiting = std::mem::take(&mut *shared.ending.lock());
            if !waiting.is_empty() {
                log.append(&waiting, at)?;
            }
            let failed = || io::Error::other("the write that included it has failed");
            log.ended_at(&ended).ok_or_else(failed)
        });
        match recorded.await {
            Ok(at) => self.forget(task, at, path),
            // The task stays known, so it is reported and acknowledged again.
            Err(error) => log::warn!("task {task}: cannot record its termination: {error}"),
        }
    }

    fn forget(&self, task: &TaskId, at: Timestamp, path: PathBuf) {
        // A repeated acknowledgement may run concurrently.
        if !self.shared.remove(task) {
            return;
        }
        if let Some(fiber) = self.fibers.lock().remove(task) {
            // The fiber may still be cleaning up after the task.
            fiber.detach();
        }
        self.shared.forgotten.lock().insert((at, path));
        self.shared.request_cleanup();
    }

    /// Returns the highest stored leader term, or zero if there is none.
    pub fn highest_term(&self) -> u64 {
        *self.shared.term.lock()
    }

    /// Stores a leader's term durably, if it is higher than the stored one.
    ///
    /// # Errors
    ///
    /// The file cannot be written; the order that carried the term must not be executed.
    pub async fn store_term(&self, term: u64) -> Result<(), HostError> {
        let shared = self.shared.clone();
        rt::unblock(move || {
            let mut highest = shared.term.lock();
            if term > *highest {
                identity::write_fence(&shared.config.work_dir, term)?;
                *highest = term;
            }
            Ok(())
        })
        .await
    }
}

/// Checks the users of all tasks, beginning with the adopted ones, until the host is closed.
async fn check_lingering(shared: std::sync::Weak<Shared>) {
    while let Some(host) = shared.upgrade() {
        lingering::check(&host.lingering).await;
        drop(host);
        rt::tick(timeouts::LINGER_CHECK_INTERVAL).await;
    }
}

/// Repeats the user checks of a launch, until the host is closed.
async fn watch_roles(shared: std::sync::Weak<Shared>) {
    loop {
        rt::tick(timeouts::ROLE_CHECK_INTERVAL).await;
        let Some(host) = shared.upgrade() else { return };
        check_roles(host).await;
    }
}

async fn check_roles(host: Arc<Shared>) {
    let inputs = host.housekeeping.lock().clone().unwrap_or_default();
    if inputs.roles.is_empty() && host.checked_roles.results().is_empty() {
        return;
    }
    let check = move || {
        let rejection = |role: &str| launch::identity(&host, role, &inputs.executor_flags).err();
        if host.checked_roles.check(&inputs.roles, rejection) {
            host.usage.signal_change();
        }
    };
    rt::unblock(check).await;
}
