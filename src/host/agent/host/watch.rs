//! The watcher fiber of one task. It starts the executor if necessary, follows it, and decides the task's terminal
//! state if the executor cannot.

use super::directory::to_report;
use super::local_task::{LocalTask, Prepared};
use super::prepare::prepare;
use super::starter::{starter, with_program};
use super::{container, wrapper};
use crate::containers::DockerError;
use crate::files::PrivateSocket;
use crate::os::OrphanProcesses;
use crate::secrets;
use crate::timeouts;
use aurora_base::backoff::Backoff;
use aurora_base::clock::{self, Instant};
use aurora_executor::checkpoint::{Header, TaskRecord};
use aurora_executor::control::Command as Control;
use aurora_executor::os::proc;
use aurora_executor::secrets::Secrets;
use aurora_executor::{flags, paths, readiness};
use aurora_model::TaskState;
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::{AsyncReadExt, AsyncWriteExt, FutureExt};
use std::io;
use std::path::Path;
use std::time::Duration;

/// Maximum attempts to start an executor that fails before it writes its header.
const STARTS_MAX: u32 = 3;
/// Rounds of SIGKILL; a process that survives them is stuck in the kernel.
const SWEEP_ROUNDS: u32 = 200;

/// Watches one task.
pub(super) struct Watch {
    pub(super) task: LocalTask,
    /// Overrides the host's timeout for the executor to exit after a kill.
    pub(super) stop_timeout: Option<Duration>,
    /// Empty for a task that was adopted from a previous agent.
    pub(super) secrets: Secrets,
    /// Whether the task was adopted after a restart of the agent, and still needs its secrets.
    pub(super) lacks_secrets: bool,
}

/// An event while following an executor.
enum Event {
    Timeout,
    Read(io::Result<usize>),
    Woken,
}

/// A failure to start an executor.
enum StartError {
    /// Permanent: the task terminates in this state.
    Permanent(TaskState, String),
    /// Transient: a retry may succeed.
    Transient(io::Error),
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::Transient(error)
    }
}

/// State of an executor, derived from its lock and its checkpoint.
enum ExecutorState {
    Alive,
    Terminal,
    Gone(Box<Header>),
    NeverStarted,
}

/// The [`Watcher`](super::local_task::Watcher) of builds.
pub(super) fn watcher(task: LocalTask, secrets: Secrets) -> futures_lite::future::Boxed<()> {
    let watch = Watch {
        task,
        stop_timeout: None,
        secrets,
        lacks_secrets: false,
    };
    Box::pin(watch.run())
}

impl Watch {
    /// Runs until the task has terminated.
    pub(super) async fn run(self) {
        let (shared, id) = (self.task.shared.clone(), self.task.id.clone());
        let directory = self.task.directory.clone();
        shared.masks.insert(&id, &directory, &self.secrets);
        self.run_to_end().await;
        shared.limiter.end(&id);
        shared.usage.remove(&id);
        shared.exposed.remove(&id);
        shared.lingering.remove(&id);
        rt::unblock(move || {
            container::clean_up(&shared, directory.path());
            shared.ports.release(&id);
            shared.builds.remove_user(&id);
        })
        .await;
    }

    async fn run_to_end(mut self) {
        let mut starts = 0;
        let mut last_error = String::new();
        let mut delay = timeouts::EXECUTOR_POLL_MIN;
        loop {
            match self.executor_state().await {
                Ok(ExecutorState::Terminal) => return,
                Ok(ExecutorState::Alive) => {
                    delay = self.follow_then_sleep(delay).await;
                }
                Ok(ExecutorState::Gone(header)) => return self.clean_up(&header).await,
                Ok(ExecutorState::NeverStarted) => {
                    if self.task.killed_at().is_some() || starts >= STARTS_MAX {
                        if self.abort_start(&last_error).await {
                            return;
                        }
                        rt::sleep(timeouts::EXECUTOR_POLL_MAX).await;
                        continue;
                    }
                    // Boxed, or its large state would stay allocated for as long as the task runs.
                    match Box::pin(self.try_start(&mut starts)).await {
                        Ok(()) => {}
                        Err(StartError::Permanent(state, message)) => {
                            if self.end_unstarted(state, &message).await {
                                return;
                            }
                        }
                        Err(StartError::Transient(error)) => {
                            last_error = error.to_string();
                            self.task
                                .wait_or_woken(timeouts::EXECUTOR_RETRY_DELAY)
                                .await;
                        }
                    }
                }
                Err(error) => {
                    log::warn!(
                        "task {}: {}: {error}",
                        self.task.id,
                        self.task.directory.path().display()
                    );
                    rt::sleep(timeouts::EXECUTOR_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Prepares the task and starts its executor. Counts the attempt in `starts`.
    async fn try_start(&mut self, starts: &mut u32) -> Result<(), StartError> {
        if std::mem::take(&mut self.lacks_secrets) {
            self.await_resent_secrets().await;
            if self.task.killed_at().is_some() {
                return Ok(());
            }
        }
        let (stage, result) = match prepare(&self.task, &self.secrets, watcher).await {
            Ok(Prepared::Ready(order)) => ("start executor", self.start_with_secrets(&order).await),
            Ok(Prepared::Killed) => return Ok(()),
            Ok(Prepared::Lost(reason)) => {
                return Err(StartError::Permanent(TaskState::Lost, reason));
            }
            Ok(Prepared::Finished(message)) => {
                return Err(StartError::Permanent(TaskState::Finished, message));
            }
            Ok(Prepared::Failed(reason)) => {
                return Err(StartError::Permanent(TaskState::Failed, reason));
            }
            Err(error) => ("prepare", Err(error.into())),
        };
        *starts += 1;
        if let Err(StartError::Transient(error)) = &result {
            log::warn!("task {}: cannot {stage}: {error}", self.task.id);
        }
        result
    }

    /// Waits for the scheduler to resend the secrets, which it does when the agent connects.
    async fn await_resent_secrets(&mut self) {
        let deadline = clock::now() + timeouts::SECRETS_RESEND_WAIT;
        let task = &self.task;
        while task.killed_at().is_none() && clock::now() < deadline {
            let resent = task.shared.with(&task.id, |it| it.resent_secrets.take());
            if let Some(secrets) = resent.flatten() {
                task.shared
                    .masks
                    .insert(&task.id, &task.directory, &secrets);
                self.secrets = secrets;
                return;
            }
            task.wait_or_woken(deadline.since(clock::now())).await;
        }
    }

    /// Follows a live executor, then sleeps for `delay`, because it is about to release its lock or to start listening.
    /// Returns the next delay.
    async fn follow_then_sleep(&mut self, delay: Duration) -> Duration {
        let started = clock::now();
        if let Err(error) = self.follow().await {
            log::debug!("task {}: control socket: {error}", self.task.id);
        }
        let was_long = clock::now() > started + timeouts::EXECUTOR_POLL_MAX;
        let delay = if was_long {
            timeouts::EXECUTOR_POLL_MIN
        } else {
            delay
        };
        rt::sleep(delay).await;
        Backoff::new(timeouts::EXECUTOR_POLL_MIN, timeouts::EXECUTOR_POLL_MAX).double(delay)
    }

    async fn publish(&self, record: &TaskRecord) {
        let report = to_report(&self.task.id, record);
        self.task.shared.publish(report).await;
    }

    async fn executor_state(&mut self) -> io::Result<ExecutorState> {
        if let Some(verdict) = self.task.directory.read_verdict()? {
            self.publish(&verdict).await;
            return Ok(ExecutorState::Terminal);
        }
        // ORDER: check the lock first. An executor writes everything before it releases the lock.
        let is_alive = self.task.directory.is_executor_alive()?;
        if self.task.publish_updates().await? {
            return Ok(ExecutorState::Terminal);
        }
        Ok(match (is_alive, self.task.history.header.clone()) {
            (true, _) => ExecutorState::Alive,
            (false, Some(header)) => ExecutorState::Gone(Box::new(header)),
            (false, None) => ExecutorState::NeverStarted,
        })
    }

    /// Starts the executor, serving the task's secrets in the meantime.
    async fn start_with_secrets(&mut self, order: &Order) -> Result<(), StartError> {
        if !order.runtime.has_secrets() {
            return self.start(order).await;
        }
        if self.secrets.missing(order).is_some() {
            return Err(StartError::Permanent(
                TaskState::Lost,
                secrets::LOST.to_owned(),
            ));
        }
        let socket = PrivateSocket::bind(self.task.directory.path(), paths::AGENT_SECRETS)?;
        let message = self.secrets.encode();
        // A start is never canceled: without the socket, the executor exits with an error.
        let serving = async move {
            secrets::serve(&socket, &message).await;
            drop(socket);
            std::future::pending().await
        };
        self.start(order).or(serving).await
    }

    /// Starts the executor and waits until it has claimed the task. It fails if another executor already has.
    async fn start(&mut self, order: &Order) -> Result<(), StartError> {
        let words = flags::split(&order.flags).map_err(io::Error::other)?;
        if order.container.is_docker() {
            let started = container::start(&mut self.task, order, &words).await;
            return started.map_err(|error| match error {
                DockerError::Unavailable(reason) => StartError::Transient(io::Error::other(reason)),
                DockerError::Invalid(reason) => StartError::Permanent(TaskState::Failed, reason),
            });
        }
        if let Some(wrapper) = &order.wrapper {
            return Ok(wrapper::run(&mut self.task, Path::new(wrapper), words).await?);
        }
        let (shared, id) = (self.task.shared.clone(), self.task.id.clone());
        let directory = self.task.directory.clone();
        let status = rt::unblock(move || {
            let mut command = starter(&shared.config.executor_path, &directory, words)?;
            command.envs([paths::MALLOC_TUNABLES]);
            let confinement = shared.limiter.confine(&id)?;
            confinement.apply_to_executor(&mut command);
            command
                .status()
                .map_err(|error| with_program(&command, &error))
        });
        let status = status.await?;
        if status.success() {
            return Ok(());
        }
        let reason = format!("{status}: {}", self.task.last_log_line());
        Err(io::Error::other(reason).into())
    }

    /// Follows a live executor until it closes the connection.
    async fn follow(&mut self) -> io::Result<()> {
        let mut stream = self.task.directory.connect(paths::CONTROL).await?;
        let mut may_lack_mask = self.secrets.0.is_empty();
        let mut is_killed = false;
        let mut sent_failure = None;
        let mut sent_answer = None;
        let mut transfers_ended = None;
        loop {
            self.task.forget_memory_failure();
            if let Some(answer) = self.task.answer_if_down()
                && sent_answer.as_ref() != Some(&answer)
            {
                if answer.1 == Control::Restart {
                    log::warn!(
                        "task {}: it has ended while there is no leader; restarting it",
                        self.task.id
                    );
                }
                stream.write_all(&answer.1.clone().encode()).await?;
                sent_answer = Some(answer);
            }
            let failed = self.task.failed();
            if let Some((at, reason)) = &failed
                && sent_failure != Some(*at)
            {
                stream
                    .write_all(&Control::Fail(reason.clone()).encode())
                    .await?;
                sent_failure = Some(*at);
            }
            let killed_at = self.task.killed_at();
            if let Some(at) = killed_at
                && !is_killed
            {
                let exposed = &self.task.shared.exposed;
                let id = &self.task.id;
                // ORDER: the executor stops the task once it has no connections, so no new one may arrive after that.
                exposed.withdraw(id).await;
                transfers_ended = exposed.wait_for_transfers(id, at).await.then(clock::now);
                stream.write_all(&Control::Kill.encode()).await?;
                is_killed = true;
            }
            let ending_since = killed_at.into_iter().chain(failed.map(|it| it.0)).min();
            let ending_since = ending_since.max(transfers_ended);
            let mut buffer = [0; 64];
            let read = async { Event::Read(stream.read(&mut buffer).await) };
            let woken = async {
                rt::next(&self.task.woken).await;
                Event::Woken
            };
            let timer = async {
                self.wait_until_overdue(ending_since).await;
                Event::Timeout
            };
            match read.or(woken).or(timer).await {
                Event::Read(Ok(0)) => return Ok(()),
                Event::Read(Ok(_)) => {
                    // Ask for the mask of secrets only now: the executor's first message shows that
                    // it serves its sockets.
                    if std::mem::take(&mut may_lack_mask) {
                        Box::pin(self.recover_mask()).await;
                    }
                    if self.task.publish_updates().await? {
                        return Ok(());
                    }
                }
                Event::Read(Err(error)) => return Err(error),
                Event::Woken => {}
                Event::Timeout => return self.kill_executor().await,
            }
        }
    }

    async fn recover_mask(&self) {
        let LocalTask {
            shared,
            id,
            directory,
            ..
        } = &self.task;
        let order = directory.read_order().ok().flatten();
        if let Some(order) = order.filter(|it| shared.masks.of(it).is_err()) {
            match secrets::recover(directory, &order).await {
                Ok(secrets) => shared.masks.insert(id, directory, &secrets),
                Err(error) => log::warn!(
                    "task {id}: cannot read its secrets, so its logs will not be quoted: {error}"
                ),
            }
        }
    }

    /// Completes once the executor should have stopped a task that is ending.
    async fn wait_until_overdue(&self, ending_since: Option<Instant>) {
        let Some(since) = ending_since else {
            return std::future::pending().await;
        };
        let config = &self.task.shared.config;
        let stop = match self.stop_timeout {
            // The executor has the same timeout and needs a moment to act.
            Some(own) => own + timeouts::EXECUTOR_STOP_SLACK,
            None => config.stop_timeout.max(config.kill_wait),
        };
        rt::sleep_until(since + stop).await;
        // Few tasks get this far. Reading the order earlier would delay the kills of other tasks.
        rt::sleep_until(since + stop + self.read_extra_stop_time()).await;
    }

    /// Returns the time that the job adds to the host's timeout.
    fn read_extra_stop_time(&self) -> Duration {
        let order = self.task.directory.read_order().ok().flatten();
        let runtime = order.map(|it| it.runtime).unwrap_or_default();
        // Draining connections must not shorten the time for the shutdown itself.
        let drain = runtime.expose.iter().map(readiness::drain_time).max();
        runtime.stop_timeout() + drain.map_or(Duration::ZERO, |it| timeouts::WITHDRAWAL + it)
    }

    /// Kills an executor that has not terminated its task in time.
    async fn kill_executor(&mut self) -> io::Result<()> {
        self.task.publish_updates().await?;
        let Some(header) = &self.task.history.header else {
            return Ok(());
        };
        log::warn!(
            "task {}: timed out waiting for the executor to stop it; killing the executor",
            self.task.id
        );
        self.task.directory.kill_executor(header)?;
        rt::sleep(timeouts::EXECUTOR_RETRY_DELAY).await;
        Ok(())
    }

    /// Terminates a task whose executor exited without reporting a terminal state, and kills all its processes.
    async fn clean_up(mut self, header: &Header) {
        let failure = self.task.failure();
        let host_oom = self.task.shared.limiter.host_oom_message(&self.task.id);
        self.task.kill_cgroup().await;
        // PIDs from before a reboot are meaningless.
        let is_rebooted = header.boot_id != proc::boot_id();
        if !is_rebooted {
            let sandbox = self.task.directory.sandbox();
            let mut sessions = self.task.history.sessions();
            // PIDs from a Docker container are meaningless on the host, and root in the container can forge them.
            if sandbox.with_file_name(paths::CONTAINER).exists() {
                sessions.clear();
            }
            let leftovers = OrphanProcesses::new(&sandbox, sessions, header.start_ticks);
            let mut was_empty = false;
            for round in 0.. {
                let sweep = leftovers.clone();
                match rt::unblock(move || sweep.kill()).await {
                    Ok(0) if was_empty => break,
                    // A process in the middle of `exec` has no environment, so one scan can miss it.
                    Ok(0) => was_empty = true,
                    Ok(count) if round >= SWEEP_ROUNDS => {
                        log::error!("task {}: {count} processes survived SIGKILL", self.task.id);
                        break;
                    }
                    Ok(_) => was_empty = false,
                    Err(error) => log::warn!("task {}: {error}", self.task.id),
                }
                rt::sleep(timeouts::ORPHAN_SWEEP_INTERVAL).await;
            }
        }
        let (state, message) = match (self.task.killed_at(), failure.as_deref()) {
            (Some(_), _) => (TaskState::Killed, "Instructed to kill task."),
            (None, Some(reason)) => (TaskState::Failed, reason),
            (None, None) if is_rebooted => (TaskState::Lost, "The host was rebooted."),
            (None, None) => {
                let host_oom = host_oom.as_deref();
                let reason = host_oom.unwrap_or("Executor terminated unexpectedly.");
                (TaskState::Lost, reason)
            }
        };
        self.publish_verdict(state, message).await;
    }

    /// Terminates a task that was never started. Returns whether that succeeded.
    async fn abort_start(&mut self, last_error: &str) -> bool {
        let (state, message) = match self.task.killed_at() {
            Some(_) => (
                TaskState::Killed,
                "Task killed during initialization.".to_owned(),
            ),
            None => {
                let own = last_error.is_empty().then(|| self.task.last_log_line());
                let last_error = own.as_deref().unwrap_or(last_error);
                let message =
                    format!("Task initialization failed: the executor did not start. {last_error}");
                (TaskState::Lost, message.trim_end().to_owned())
            }
        };
        self.end_unstarted(state, &message).await
    }

    async fn end_unstarted(&mut self, state: TaskState, message: &str) -> bool {
        match self.task.directory.store_verdict_unstarted(state, message) {
            Ok(Some(record)) => {
                self.task.kill_cgroup().await;
                // Kill any wrapper left by a previous agent. It can no longer start an executor.
                let wrapper_dir = self.task.directory.path().join(paths::WRAPPER);
                if let Err(error) = rt::unblock(move || wrapper::kill(&wrapper_dir)).await {
                    log::warn!("task {}: cannot kill its wrapper: {error}", self.task.id);
                }
                self.publish(&record).await;
                true
            }
            Ok(None) => false,
            Err(error) => {
                self.pause_after_store_error(&error).await;
                false
            }
        }
    }

    async fn pause_after_store_error(&self, error: &io::Error) {
        let task = &self.task.id;
        log::warn!("task {task}: cannot store its terminal state: {error}");
        rt::sleep(timeouts::VERDICT_RETRY_DELAY).await;
    }

    /// Stores the task's terminal state, then publishes it.
    async fn publish_verdict(&mut self, state: TaskState, message: &str) {
        loop {
            let last: Option<&TaskRecord> = self.task.history.last.as_ref();
            match self.task.directory.store_verdict(last, state, message) {
                Ok(record) => return self.publish(&record).await,
                Err(error) => self.pause_after_store_error(&error).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_of_a_running_task_is_small() {
        fn size<F>(_: fn(Watch) -> F) -> usize {
            size_of::<F>()
        }
        assert!(size(Watch::run) < 5 << 10, "{}", size(Watch::run));
    }
}
