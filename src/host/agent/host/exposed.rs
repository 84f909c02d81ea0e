//! The tasks of this host that have ports to forward or close, or an image, for the forwarder's supervisor.

use super::directory::{History, TaskDirectory};
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_executor::os::proc;
use aurora_executor::readiness::{self, ReadinessRecord};
use aurora_forwarder::control::Stop;
use aurora_model::job_data::JobData;
use aurora_model::{ExposedPort, JobKey, ProbeResult, StopMode, TaskId, TaskReport, TaskState};
use aurora_net::rt::{self, Notified, Notify};
use aurora_protocol::order::Order;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// One such task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExposedTask {
    /// Each exposed port, with the task's port behind it.
    pub(crate) ports: Vec<(ExposedPort, u16)>,
    /// The ports that were assigned to it, if it is a temporary task.
    pub(crate) temporary_ports: Vec<u16>,
    /// Its job's targets in the host's network. A temporary task or a build may listen on them too.
    pub(crate) targets: Vec<u16>,
    /// See [`known_ports`].
    pub(crate) known_ports: BTreeSet<u16>,
    /// See [`aurora_model::RuntimeConfig::closes_other_ports`].
    pub(crate) closes_other_ports: bool,
    /// Whether clients can look up its host and its ports.
    pub(crate) is_announced: bool,
    pub(crate) job: Option<JobKey>,
    pub(crate) role: String,
    pub(crate) uid: u32,
    /// The PID and start time of its executor and its commands, if it has targets or closes other ports.
    pub(crate) processes: BTreeSet<(i32, u64)>,
    pub(crate) is_ready: bool,
    /// See [`ReadinessRecord::is_failure_tolerated`].
    pub(crate) is_failure_tolerated: bool,
    pub(crate) is_terminal: bool,
    /// Whether it is about to be stopped, so that no later report makes it ready again.
    pub(crate) is_withdrawn: bool,
    /// The task's ports whose readiness probe has succeeded on `::1`.
    pub(crate) ipv6_ports: Vec<u16>,
    pub(crate) probe_result: Option<ProbeResult>,
    pub(crate) is_private: bool,
    /// Whether it runs in an image without an engine.
    pub(crate) has_own_image: bool,
    pub(crate) directory: PathBuf,
    /// The host PID of its executor, if it has a private network or its own image.
    pub(crate) executor: Option<i32>,
}

impl ExposedTask {
    fn has_watched_sockets(&self) -> bool {
        self.closes_other_ports || !self.targets.is_empty()
    }

    /// Whether it may get connections. Unless it is ready, it gets only those that no ready task accepts.
    pub(crate) fn may_serve(&self) -> bool {
        self.is_ready || self.is_failure_tolerated && !self.is_withdrawn && !self.is_terminal
    }
}

/// Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExposedTasks(Arc<(Mutex<State>, Notify, Notify)>);

#[derive(Debug, Default)]
struct State {
    tasks: BTreeMap<TaskId, ExposedTask>,
    /// The job of every task on this host.
    jobs: BTreeMap<TaskId, JobKey>,
    /// The tasks that may finish their transfers, each with the time until which its kill is delayed.
    transferring: BTreeMap<TaskId, Option<Instant>>,
    /// Whether all tasks are being stopped, so that none can wait for its transfers.
    is_stopping_all: bool,
    version: u64,
    /// The version that the firewall and the forwarder have; `None` without a supervisor.
    applied: Option<u64>,
    /// Whether the cluster closes task ports, and that works on this host.
    closes_ports: bool,
}

/// Returns the ports on which a task is meant to be reached: those behind an `Expose`, and those that it announces. A
/// job that exposes nothing publishes its named ports itself, as with Apache Aurora.
pub(super) fn known_ports(order: &Order, data: &JobData) -> BTreeSet<u16> {
    let (expose, announce) = (&order.runtime.expose, &data.announce);
    let is_known = |name: &String| {
        announce.is_some() || expose.is_empty() || expose.iter().any(|it| it.name == *name)
    };
    let named = order.ports.iter().filter(|(name, _)| is_known(name));
    let mapped = announce.iter().flat_map(|it| it.portmap.values());
    let fixed = mapped.filter_map(|it| it.parse::<u16>().ok());
    named.map(|(_, port)| *port).chain(fixed).collect()
}

/// Whether a task connects with other UIDs than its role's. The firewall has to admit them before it starts.
pub(super) fn has_other_uids(order: &Order) -> bool {
    let is_other_user = order.identity.is_switched && order.identity.user != order.role;
    (is_other_user || order.runtime.image_process.is_some()) && !order.runtime.has_private_network()
}

impl ExposedTasks {
    pub(super) fn add(&self, task: &TaskId, order: &Order, directory: &TaskDirectory) {
        let number = |it: &ExposedPort| {
            Some((
                it.clone(),
                order.ports.iter().find(|port| port.0 == it.name)?.1,
            ))
        };
        let data = JobData::parse(&order.data);
        let mut new = ExposedTask {
            ports: order.runtime.expose.iter().filter_map(number).collect(),
            targets: order.runtime.job_targets(),
            known_ports: known_ports(order, &data),
            closes_other_ports: order.runtime.closes_other_ports,
            is_announced: data.announce.is_some(),
            job: super::ports::job_of(order),
            role: order.role.clone(),
            uid: order.identity.uid,
            is_private: order.runtime.has_private_network(),
            has_own_image: order.container.has_image() && !order.container.is_docker(),
            directory: directory.path().to_owned(),
            ..ExposedTask::default()
        };
        if order.runtime.temporary.is_some() {
            new.temporary_ports = super::ports::host_ports(order);
        }
        let job = new.job.clone().map(|it| (task.clone(), it));
        self.0.0.lock().jobs.extend(job);
        let has_ports =
            !new.ports.is_empty() || !new.temporary_ports.is_empty() || !new.targets.is_empty();
        let is_watched = new.closes_other_ports || has_ports || has_other_uids(order);
        if new.is_private || new.has_own_image || is_watched {
            self.change(|tasks| tasks.insert(task.clone(), new).is_none());
        }
    }

    /// Closes the ports of `parent` for the task that runs its build, and waits until that is applied.
    pub(super) async fn add_build(&self, build: &TaskId, parent: &Order) {
        let new = ExposedTask {
            targets: parent.runtime.job_targets(),
            closes_other_ports: parent.runtime.closes_other_ports,
            role: parent.role.clone(),
            uid: parent.identity.uid,
            ..ExposedTask::default()
        };
        if new.has_watched_sockets() || has_other_uids(parent) {
            self.change(|tasks| tasks.insert(build.clone(), new).is_none());
            self.wait_until_applied().await;
        }
    }

    /// Records a process whose sockets, and those of its descendants, belong to a task.
    pub(crate) fn add_process(&self, task: &TaskId, process: (i32, u64)) {
        self.update(task, |it| {
            if it.has_watched_sockets() && it.processes.insert(process) {
                it.processes.retain(|(pid, _)| proc::stat(*pid).is_some());
            }
        });
    }

    pub(super) fn remove(&self, task: &TaskId) {
        self.0.0.lock().jobs.remove(task);
        self.change(|tasks| tasks.remove(task).is_some());
    }

    /// Returns the tasks of a job on this host.
    pub(crate) fn of_job(&self, job: &JobKey) -> Vec<TaskId> {
        let state = self.0.0.lock();
        let tasks = state.jobs.iter().filter(|(_, it)| *it == job);
        tasks.map(|(task, _)| task.clone()).collect()
    }

    pub(super) fn note_report(&self, report: &TaskReport) {
        self.update(&report.task, |it| {
            it.is_ready =
                report.state == TaskState::Running && !report.is_unready && !it.is_withdrawn;
            it.is_terminal = report.state.is_terminal();
        });
    }

    /// Waits until this host's forwarder, through which other hosts connect too, sends no new clients to a task.
    pub(super) async fn withdraw(&self, task: &TaskId) {
        let mut is_forwarded = false;
        self.update(task, |it| {
            is_forwarded = !it.ports.is_empty();
            if is_forwarded {
                (it.is_ready, it.is_withdrawn) = (false, true);
            }
        });
        if !is_forwarded {
            return;
        }
        let applied = rt::timeout(timeouts::WITHDRAWAL, self.wait_until_applied());
        if applied.await.is_err() {
            log::warn!("task {task}: stopping it although the forwarder may still send it clients");
        }
    }

    pub(crate) fn set_transferring(&self, stops: &[Stop]) {
        let mut state = self.0.0.lock();
        let known = std::mem::take(&mut state.transferring);
        for stop in stops
            .iter()
            .filter(|it| it.mode == StopMode::FinishTransfers)
        {
            let until = known.get(&stop.task).copied().flatten();
            state.transferring.insert(stop.task.clone(), until);
        }
    }

    /// Handles a forwarder's report. Two forwarders run after an upgrade, so a report without transfers does not cancel
    /// the transfers of the other forwarder.
    pub(crate) fn note_transfers(&self, task: &TaskId, has_any: bool) {
        match self.0.0.lock().transferring.get_mut(task) {
            Some(until) if has_any => *until = Some(clock::now() + timeouts::TRANSFER_REPORT),
            Some(until @ None) => *until = Some(clock::now()),
            Some(Some(_)) | None => {}
        }
    }

    pub(crate) fn skip_transfers(&self) {
        self.0.0.lock().is_stopping_all = true;
    }

    /// Waits while a task that no longer gets traffic finishes its downloads and uploads. Returns whether the task is
    /// allowed to finish them.
    pub(super) async fn wait_for_transfers(&self, task: &TaskId, killed_at: Instant) -> bool {
        let unreported = clock::now() + timeouts::TRANSFER_REPORT;
        let end = || {
            let state = self.0.0.lock();
            let until = state
                .transferring
                .get(task)
                .filter(|_| !state.is_stopping_all)?;
            Some(
                until
                    .unwrap_or(unreported)
                    .min(killed_at + StopMode::TRANSFERS_MAX),
            )
        };
        let may_wait = end().is_some();
        while end().is_some_and(|end| clock::now() < end) {
            rt::sleep(timeouts::TRANSFER_POLL_INTERVAL).await;
        }
        may_wait
    }

    pub(super) fn probe_result(&self, task: &TaskId) -> Option<ProbeResult> {
        self.0.0.lock().tasks.get(task)?.probe_result
    }

    /// Reads what a running executor has recorded.
    pub(super) fn refresh(&self, task: &TaskId, directory: &TaskDirectory, history: &mut History) {
        if self.0.0.lock().tasks.contains_key(task) {
            let executor = history.executor(directory);
            if let Some(process) = executor {
                self.add_process(task, process);
            }
            let executor = executor.map(|(pid, _)| pid);
            let file = directory.read_readiness_file();
            self.update(task, |it| {
                it.executor = executor.filter(|_| it.is_private || it.has_own_image);
                it.ipv6_ports = readiness::ipv6_ports(&file);
                it.probe_result = readiness::probe_result(&file);
                if let Some(record) = ReadinessRecord::decode(&file) {
                    it.is_failure_tolerated = record.is_failure_tolerated;
                }
            });
        }
    }

    fn update(&self, task: &TaskId, update: impl FnOnce(&mut ExposedTask)) {
        self.change(|tasks| {
            tasks.get_mut(task).is_some_and(|it| {
                let before = it.clone();
                update(it);
                *it != before
            })
        });
    }

    fn change(&self, has_changed: impl FnOnce(&mut BTreeMap<TaskId, ExposedTask>) -> bool) {
        let (state, changed, _) = &*self.0;
        let mut state = state.lock();
        if has_changed(&mut state.tasks) {
            state.version += 1;
            changed.notify_all();
        }
    }

    /// Waits until all changes so far are applied. A task may then listen: its ports are closed, and the forwarder no
    /// longer sends the clients of an earlier task to them.
    pub(super) async fn wait_until_applied(&self) {
        let (state, _, applied) = &*self.0;
        let wanted = state.lock().version;
        let waiting = async {
            loop {
                let change = applied.listen();
                if state.lock().applied.is_none_or(|it| it >= wanted) {
                    return;
                }
                change.await;
            }
        };
        rt::timeout(timeouts::FORWARDER_APPLY, waiting)
            .await
            .unwrap_or_default();
    }

    /// Returns the tasks and their version.
    pub(crate) fn snapshot(&self) -> (BTreeMap<TaskId, ExposedTask>, u64) {
        let state = self.0.0.lock();
        (state.tasks.clone(), state.version)
    }

    /// Completes when the tasks change.
    pub(crate) fn next_change(&self) -> Notified {
        self.0.1.listen()
    }

    pub(crate) fn is_applied(&self) -> bool {
        let state = self.0.0.lock();
        state.applied == Some(state.version)
    }

    pub(crate) fn set_closes_ports(&self, closes_ports: bool) {
        self.0.0.lock().closes_ports = closes_ports;
    }

    /// Whether the host closes the ports of this task that are not [known](known_ports).
    pub(super) fn closes_other_ports(&self, order: &Order) -> bool {
        order.runtime.closes_other_ports && self.0.0.lock().closes_ports
    }

    /// `None` means that the supervisor has stopped, which ends all waits for it.
    pub(crate) fn set_applied(&self, version: Option<u64>) {
        self.0.0.lock().applied = version;
        self.0.2.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_report_does_not_make_a_withdrawn_task_ready() {
        let (tasks, id) = (ExposedTasks::default(), TaskId::new("web"));
        let exposed = ExposedPort {
            name: "http".to_owned(),
            port: 8000,
            is_public: false,
            check: None,
            uses_proxy_protocol: false,
            users: Vec::new(),
            drain_secs: 0,
            target: None,
            is_http: false,
        };
        let task = ExposedTask {
            ports: vec![(exposed, 31_000)],
            ..ExposedTask::default()
        };
        tasks.change(|all| all.insert(id.clone(), task).is_none());
        let is_ready = || tasks.snapshot().0[&id].is_ready;
        let running = TaskReport::new(id.clone(), 1, TaskState::Running, clock::wall());
        tasks.note_report(&running);
        assert!(is_ready());

        rt::block_on(tasks.withdraw(&id));
        assert!(!is_ready());
        tasks.note_report(&running);
        assert!(!is_ready());
    }
}
