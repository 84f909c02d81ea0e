//! One task on this host, as seen by its watcher fiber.

use super::data_store;
use super::directory::{History, TaskDirectory, to_report};
use super::shared::Shared;
use crate::fetch::BuildLink;
use crate::timeouts;
use async_channel::Receiver;
use aurora_base::clock;
use aurora_base::clock::Instant;
use aurora_executor::paths;
use aurora_executor::secrets::Secrets;
use aurora_model::TaskId;
use aurora_model::{TaskReport, TaskState};
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::FutureExt;
use futures_lite::future::Boxed;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The outcome of preparing a task.
pub(super) enum Prepared {
    /// The task cannot run, for this reason.
    Failed(String),
    /// The task needed nothing but its preparation.
    Finished(String),
    /// The task was killed during preparation.
    Killed,
    /// The task cannot run on this host, for this reason, but may run elsewhere.
    Lost(String),
    /// The executor can be started.
    Ready(Box<Order>),
}

/// Runs a task to its end. Preparation receives it as a value, because a build is itself a task that needs preparing.
pub(super) type Watcher = fn(LocalTask, Secrets) -> Boxed<()>;

/// Cancels a fetch when dropped.
#[derive(Default)]
pub(super) struct Cancel(pub(super) Arc<AtomicBool>);

impl Drop for Cancel {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A task with its directory, its history and its entry in the host's table.
pub(super) struct LocalTask {
    pub(super) shared: Arc<Shared>,
    pub(super) id: TaskId,
    pub(super) directory: TaskDirectory,
    /// Signals that the table entry has changed.
    pub(super) woken: Receiver<()>,
    pub(super) history: History,
}

impl LocalTask {
    pub(super) fn new(
        shared: &Arc<Shared>,
        id: TaskId,
        directory: TaskDirectory,
        woken: Receiver<()>,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            id,
            directory,
            woken,
            history: History::default(),
        }
    }

    /// Returns the link over which the task reads from other hosts.
    pub(super) fn link(&self, key: &str) -> io::Result<BuildLink> {
        let (shared, id) = (self.shared.clone(), self.id.clone());
        let source = shared.config.bundles.clone();
        Ok(BuildLink {
            source: source.ok_or_else(|| io::Error::other("the task needs a scheduler"))?,
            task: id.to_string(),
            key: key.to_owned(),
            is_killed: Arc::new(move || {
                shared.with(&id, |it| it.killed_at.is_some()) != Some(false)
            }),
        })
    }

    /// Returns when the scheduler requested the kill, if it has.
    pub(super) fn killed_at(&self) -> Option<Instant> {
        self.shared.with(&self.id, |entry| entry.killed_at)?
    }

    /// Returns when and why the task was marked as failed.
    pub(super) fn failed(&self) -> Option<(Instant, String)> {
        self.shared.with(&self.id, |entry| entry.failed.clone())?
    }

    /// Returns the task's failure message: the recorded one, or else an OOM kill in its cgroup.
    pub(super) fn failure(&self) -> Option<String> {
        let noted = self.failed().map(|(_, reason)| reason);
        let counted = || Some(self.shared.limiter.memory_exceeded(&self.id)?.to_string());
        noted.or_else(counted)
    }

    /// Waits until the task is killed.
    pub(super) async fn wait_for_kill(&self) {
        while self.killed_at().is_none() {
            self.woken.recv().await.unwrap_or_default();
        }
    }

    /// Waits until the entry changes, for at most `limit`.
    pub(super) async fn wait_or_woken(&self, limit: Duration) {
        let woken = async {
            // A closed channel means that the task was forgotten, so there is nothing to wait for.
            self.woken.recv().await.unwrap_or_default();
        };
        woken.or(rt::sleep(limit)).await;
    }

    /// Publishes new states from the checkpoint. Returns whether the task has terminated.
    pub(super) async fn publish_updates(&mut self) -> io::Result<bool> {
        let records = self.directory.read_history(&mut self.history)?;
        self.shared
            .exposed
            .refresh(&self.id, &self.directory, &mut self.history);
        for record in records {
            let mut report = to_report(&self.id, &record);
            if report.state == TaskState::Running {
                self.shared.limiter.note_running(&self.id);
            }
            if report.state.is_terminal() {
                // No process of a task may survive its terminal report.
                self.remove_cgroup_after_exit().await;
                report.generations = close_data(self).await;
            }
            // Skip builds, because `Builder` adds the same advice to their failure message.
            if report.state == TaskState::Failed
                && !self.shared.builds.contains(&self.directory)
                && let Some(message) = report.message.take()
            {
                let message = super::isolation::explain(&self.directory, message).await;
                report.message = Some(self.directory.add_failure_hint(message));
            }
            self.shared.publish(report).await;
        }
        if let Some(report) = self.directory.read_readiness(&self.id, &mut self.history)? {
            self.shared.publish(report).await;
        }
        if let Some((pid, start_ticks)) = self.history.executor(&self.directory) {
            let limiter = &self.shared.limiter;
            limiter.set_executor(&self.id, pid, start_ticks);
            let (restarts, probe) = (&mut self.history.restarts, self.directory.read_last_probe());
            restarts.find_ephemeral(|| Some(self.directory.read_order().ok()??.data));
            if !self.shared.builds.contains(&self.directory) {
                self.shared.usage.update(&self.id, restarts, probe);
            }
        }
        let last = self.history.last.as_ref();
        Ok(last.is_some_and(|last| to_report(&self.id, last).state.is_terminal()))
    }

    /// Like [`Self::kill_cgroup`], but the executor first gets a moment to exit on its own.
    async fn remove_cgroup_after_exit(&self) {
        let (mut delay, mut waited) = (Duration::ZERO, Duration::ZERO);
        while waited < timeouts::EXECUTOR_EXIT {
            delay = timeouts::EXECUTOR_EXIT_BACKOFF.double(delay);
            rt::sleep(delay).await;
            waited += delay;
            let (shared, task) = (self.shared.clone(), self.id.clone());
            if rt::unblock(move || shared.limiter.remove_empty_cgroup(&task)).await {
                return;
            }
        }
        self.kill_cgroup().await;
    }

    /// Kills all processes in the task's cgroup and removes it.
    pub(super) async fn kill_cgroup(&self) {
        let (shared, task) = (self.shared.clone(), self.id.clone());
        rt::unblock(move || shared.limiter.kill_cgroup(&task)).await;
    }

    /// Returns the last line of the executor's log, or a note that it is empty, with the likely reason.
    pub(super) fn last_log_line(&self) -> String {
        let line = self.directory.last_log_line();
        if !line.is_empty() {
            return line;
        }
        let shared = &self.shared;
        shared.disk_space.check(&shared.config.work_dir);
        let journal = self.directory.path().join(paths::JOURNAL);
        let silent = format!("it logged nothing to {}", journal.display());
        let reason = shared
            .disk_space
            .shortage()
            .map(|reason| format!("{silent}: {reason}"));
        reason.unwrap_or(silent)
    }
}

/// Reports to the scheduler what the task is waiting for.
pub(super) async fn report(task: &LocalTask, order: &Order, message: String) {
    let last = task.shared.with(&task.id, |entry| entry.report.sequence);
    let sequence = last.unwrap_or(0) + 1;
    if sequence <= order.reserved_sequence {
        let report = TaskReport {
            message: Some(message),
            ..TaskReport::new(
                task.id.clone(),
                sequence,
                TaskState::Starting,
                clock::wall(),
            )
        };
        task.shared.publish(report).await;
    }
}

/// Outdates the copies that were made while a task ran, and returns the new generations for its terminal report.
async fn close_data(task: &LocalTask) -> BTreeMap<u64, u64> {
    if task.shared.with(&task.id, |entry| entry.report.has_data) != Some(true) {
        return BTreeMap::new();
    }
    let (shared, id, directory) = (task.shared.clone(), task.id.clone(), task.directory.clone());
    let closed = rt::unblock(move || {
        let order = directory.read_order().ok()??;
        let is_alive = |it: &TaskId| shared.is_alive(it);
        data_store::close(
            &shared.data,
            &shared.config.data_dir,
            &order,
            &id,
            &is_alive,
        )
    });
    rt::timeout(timeouts::DATA_ORDER, closed)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()
}
