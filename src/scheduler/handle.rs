//! The rest of the program's access to the scheduler: commands go in, committed tables and the
//! published view come out.

use super::admin::AdminCommand;
use super::agent_views::AgentViews;
use super::changes::{Subscribers, TaskChange, TaskChanges};
use crate::base::clock::{self, Instant};
use crate::base::frame;
use crate::base::stats::{self, Sliding};
use crate::base::sync::Mutex;
use crate::model::{
    AgentId, AgentSession, Attribute, InstanceId, JobConfiguration, JobKey, MaintenanceMode, Ports,
    Resources, ScheduledTask, TaskConfig, TaskId,
};
use crate::storage::Tables;
use async_channel::{Receiver, Sender, TrySendError, bounded};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thiserror::Error;

pub use crate::storage::{Reply, ReplyCode};

use super::update::UpdateCommand;

/// A request for a change. It has been validated as far as that is possible without the tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Adds instances to a job, as copies of one that it has.
    AddInstances {
        /// The job.
        job: JobKey,
        /// The instance to copy.
        instance: InstanceId,
        /// How many; refused unless positive.
        count: i32,
        /// Who asks.
        user: String,
    },
    /// Creates a job that is not a cron job.
    CreateJob {
        /// The job.
        job: JobConfiguration,
        /// Who asks.
        user: String,
    },
    /// Removes a cron job; its active tasks go on.
    DescheduleCronJob {
        /// The job.
        job: JobKey,
        /// Who asks.
        user: String,
    },
    /// Kills instances of a job.
    KillTasks {
        /// The job.
        job: JobKey,
        /// Which instances; empty for all.
        instances: BTreeSet<InstanceId>,
        /// Why, for the tasks' history.
        message: Option<String>,
        /// Who asks.
        user: String,
    },
    /// Restarts instances.
    RestartShards {
        /// The job.
        job: JobKey,
        /// Which instances; never empty.
        shards: BTreeSet<InstanceId>,
        /// Who asks.
        user: String,
    },
    /// A command of an operator.
    Admin(AdminCommand),
    /// Starts or changes a job update.
    Update(UpdateCommand),
    /// Creates or replaces a cron job.
    ScheduleCronJob {
        /// The job.
        job: JobConfiguration,
        /// Whether the job must exist already.
        replace: bool,
        /// Who asks.
        user: String,
    },
    /// Runs a cron job now.
    StartCronJob {
        /// The job.
        job: JobKey,
        /// Who asks.
        user: String,
    },
}

/// The tables cannot be read: not recovered yet, not leading, or stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("Storage is not READY")]
pub struct NotReady;

/// The reason why a command has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SubmitError {
    /// Nothing was done: too many commands wait.
    #[error("too many requests wait")]
    Busy,
    /// Nothing was done: not recovered yet, not leading, or stopped.
    #[error("Storage is not READY")]
    NotReady,
    /// The command may or may not have been done.
    #[error("outcome unknown")]
    Unknown,
}

/// The stage of the scheduler's life, by upstream's names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lifecycle {
    /// Leads and schedules.
    Active,
    /// Has ended.
    Dead,
    /// Not begun.
    #[default]
    Idle,
    /// Leads, and waits for machines or a master.
    LeaderAwaitingRegistration,
    /// Opens its log.
    PreparingStorage,
    /// Its log is open; it waits to lead.
    StoragePrepared,
}

impl Lifecycle {
    /// All stages, in their order.
    pub const ALL: [Self; 6] = [
        Self::Idle,
        Self::PreparingStorage,
        Self::StoragePrepared,
        Self::LeaderAwaitingRegistration,
        Self::Active,
        Self::Dead,
    ];

    /// The name in upper case, as in `scheduler_lifecycle_<name>`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "ACTIVE",
            Self::Dead => "DEAD",
            Self::Idle => "IDLE",
            Self::LeaderAwaitingRegistration => "LEADER_AWAITING_REGISTRATION",
            Self::PreparingStorage => "PREPARING_STORAGE",
            Self::StoragePrepared => "STORAGE_PREPARED",
        }
    }
}

impl fmt::Display for Lifecycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Pending tasks with one description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingGroup {
    /// Their description.
    pub config: Arc<TaskConfig>,
    /// The tasks, first to be placed first.
    pub tasks: Vec<TaskId>,
    /// The pause before the next attempt.
    pub penalty: Duration,
    /// The reasons why the best match among the machines was refused; empty if none was tried.
    pub reasons: Vec<String>,
}

/// A machine as the scheduler sees it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentView {
    /// The agent.
    pub agent: AgentId,
    /// Its present run.
    pub session: AgentSession,
    /// The machine's name.
    pub host: String,
    /// Whether it is connected.
    pub connected: bool,
    /// Its properties.
    pub attributes: Vec<Attribute>,
    /// How far it is out of service.
    pub mode: MaintenanceMode,
    /// All that it offers to tasks.
    pub total: Resources,
    /// The ports that it offers, taken ones included.
    pub ports: Ports,
    /// The free part, with executors subtracted.
    pub free: Resources,
    /// The free part of its revocable resources.
    pub revocable: Resources,
}

/// The state of a replica whose program is too old for the log: it accepts entries, but does not
/// apply them and does not lead.
pub const OUTDATED: &str = "OUTDATED";

/// The state of a replica whose scheduler the agents would refuse: it accepts and applies entries,
/// but does not lead.
pub const WRONG_KEY: &str =
    "VOTING, but this scheduler must not lead: its agent.key is not the agents', see its log";

/// The state of the scheduler for pages and statistics. Published a few times a second at most.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The stage of its life.
    pub lifecycle: Lifecycle,
    /// The state of the log's replica, such as `EMPTY` or `VOTING`; [`OUTDATED`] if a newer program has
    /// written the log.
    pub replica: &'static str,
    /// The reason why this scheduler must not lead, with what to do, if somebody has to do
    /// something.
    pub obstacle: Option<Arc<str>>,
    /// The leader's `host:port` for clients, if one is known.
    pub leader: Option<String>,
    /// Tasks that wait for a machine.
    pub pending: Vec<PendingGroup>,
    /// All machines that this leader has seen.
    pub agents: AgentViews,
    /// Running tasks, with their agents, that a log without any job does not know.
    pub unknown_tasks: BTreeMap<TaskId, AgentId>,
    /// Counters and gauges by upstream's names.
    pub counters: BTreeMap<String, i64>,
}

impl View {
    /// The reasons why a pending task waits, joined by commas; empty if none is known.
    ///
    /// Searches all groups; for many tasks use [`View::pending_reasons`].
    pub fn pending_reason(&self, task: &ScheduledTask) -> String {
        reason(self.pending.iter(), task)
    }

    /// The reasons of all pending tasks, prepared for many look-ups.
    pub fn pending_reasons(&self) -> PendingReasons<'_> {
        let mut by_job: BTreeMap<&JobKey, Vec<&PendingGroup>> = BTreeMap::new();
        for group in &self.pending {
            by_job.entry(&group.config.job).or_default().push(group);
        }
        PendingReasons(by_job)
    }
}

/// The reasons why tasks wait, by job.
#[derive(Debug)]
pub struct PendingReasons<'a>(BTreeMap<&'a JobKey, Vec<&'a PendingGroup>>);

impl PendingReasons<'_> {
    /// The same as [`View::pending_reason`].
    pub fn of(&self, task: &ScheduledTask) -> String {
        let groups = self.0.get(task.job());
        reason(groups.into_iter().flatten().copied(), task)
    }
}

fn reason<'a>(mut groups: impl Iterator<Item = &'a PendingGroup>, task: &ScheduledTask) -> String {
    let group = groups
        .find(|group| Arc::ptr_eq(&group.config, &task.config) || group.config == task.config);
    group.map(|g| g.reasons.join(",")).unwrap_or_default()
}

/// The engine's name for a request: the id that its sender gave it and a digest of its content,
/// which tells a repeat from another request with the same id.
pub fn request_of(id: &str, content: &[u8]) -> String {
    format!("{id} {:08x}", frame::checksum(content))
}

/// The id in a name made by [`request_of`], with the space after it; the rest is the digest.
pub(super) fn id_of(request: &str) -> Option<&str> {
    request.rfind(' ').map(|space| &request[..=space])
}

/// The place where a read is answered.
pub(super) type Reader = Sender<Result<Arc<Tables>, NotReady>>;

/// A command on its way to the engine.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) request: Option<String>,
    pub(super) command: Command,
    /// When it was handed in.
    pub(super) at: Instant,
    /// Closed without a reply: the outcome is unknown.
    pub(super) reply: Sender<Result<Reply, SubmitError>>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<Published>,
    followers: Subscribers,
    /// The loop's last turn, in nanoseconds of the monotonic clock.
    turned: AtomicU64,
}

#[derive(Debug)]
struct Published {
    tables: Arc<Tables>,
    ready: bool,
    view: Arc<View>,
}

/// The rest of the program's access to the scheduler. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    shared: Arc<Shared>,
    /// Boxed, as the queue keeps its whole length in memory from the start.
    commands: Sender<Box<Submission>>,
    reads: Sender<Reader>,
    /// Whether no other scheduler could lead, as the log sees it now.
    is_alone: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("shared", &self.shared)
            .finish_non_exhaustive()
    }
}

/// The receiving ends of a handle's queues.
#[derive(Debug)]
pub(super) struct Receivers {
    pub(super) commands: Receiver<Box<Submission>>,
    pub(super) reads: Receiver<Reader>,
}

impl Handle {
    /// The committed tables as they are now; empty before the log was read. Weakly consistent.
    pub fn tables(&self) -> Arc<Tables> {
        Arc::clone(&self.lock().tables)
    }

    /// Committed tables that are at least as new as this call. In an ensemble, a quorum first
    /// confirms that this scheduler still leads.
    ///
    /// # Errors
    ///
    /// The scheduler does not lead, has not read all of its log yet, or has stopped.
    pub async fn read(&self) -> Result<Arc<Tables>, NotReady> {
        static TIMED: OnceLock<Sliding> = OnceLock::new();
        let timed =
            TIMED.get_or_init(|| stats::global().sliding("mem_storage_read_operation", "nanos"));
        let start = clock::now();
        let read = self.read_confirmed().await;
        timed.record_nanos(clock::now().since(start));
        read
    }

    async fn read_confirmed(&self) -> Result<Arc<Tables>, NotReady> {
        // Nobody else can lead: what is committed here is all there is.
        let is_alone = (self.is_alone)();
        {
            let state = self.lock();
            if !state.ready {
                return Err(NotReady);
            }
            if is_alone {
                return Ok(Arc::clone(&state.tables));
            }
        }
        let (reader, answer) = bounded(1);
        if self.reads.send(reader).await.is_err() {
            return Err(NotReady);
        }
        answer.recv().await.unwrap_or(Err(NotReady))
    }

    /// Runs a command in one step. The reply comes only when its changes are learned by the log.
    ///
    /// A `request_id`, made by [`request_of`], that was answered within the last 15 minutes gets
    /// the same reply again and changes nothing. Another request with the same id is refused.
    ///
    /// # Errors
    ///
    /// See [`SubmitError`]: nothing was done, except for [`SubmitError::Unknown`].
    ///
    /// # Cancellation
    ///
    /// The command is carried out even if the caller goes away.
    pub async fn submit(
        &self,
        request_id: Option<String>,
        command: Command,
    ) -> Result<Reply, SubmitError> {
        let ready = self.lock().ready;
        if !ready {
            return Err(SubmitError::NotReady);
        }
        let (reply, answer) = bounded(1);
        let submission = Submission {
            request: request_id,
            command,
            at: clock::now(),
            reply,
        };
        match self.commands.try_send(Box::new(submission)) {
            Ok(()) => answer.recv().await.unwrap_or(Err(SubmitError::Unknown)),
            Err(TrySendError::Full(_)) => Err(SubmitError::Busy),
            Err(TrySendError::Closed(_)) => Err(SubmitError::NotReady),
        }
    }

    /// The published view.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.lock().view)
    }

    /// All changes of tasks from now on, while this scheduler leads. [`Handle::tables`] are at least as new as a
    /// change that has arrived.
    ///
    /// An empty batch says that a term has begun. The channel closes when something was missed: when the follower is
    /// too far behind, and when the term ends. Then follow again, and look at the tables.
    pub fn follow_tasks(&self) -> Receiver<TaskChanges> {
        self.shared.followers.follow()
    }

    pub(super) fn tell_changes(&self, changes: Vec<TaskChange>) {
        self.shared.followers.tell(changes);
    }

    pub(super) fn wake_followers(&self) {
        self.shared.followers.wake();
    }

    pub(super) fn cut_followers(&self) {
        self.shared.followers.cut();
    }

    /// The time of the loop's last turn. It turns at least once a second unless it is stuck.
    pub fn last_turn(&self) -> Instant {
        Instant::from_nanos(self.shared.turned.load(Ordering::Relaxed))
    }

    /// A handle and the receiving ends of its queues.
    pub(super) fn new(
        queue: usize,
        is_alone: impl Fn() -> bool + Send + Sync + 'static,
    ) -> (Self, Receivers) {
        let (commands, submissions) = bounded(queue);
        let (reads, readers) = bounded(queue);
        let shared = Arc::new(Shared {
            state: Mutex::new(Published {
                tables: Arc::default(),
                ready: false,
                view: Arc::default(),
            }),
            followers: Subscribers::default(),
            turned: AtomicU64::new(0),
        });
        let handle = Self {
            shared,
            commands,
            reads,
            is_alone: Arc::new(is_alone),
        };
        let arrivals = Receivers {
            commands: submissions,
            reads: readers,
        };
        (handle, arrivals)
    }

    /// Returns the tables from before, which may take long to free.
    pub(super) fn publish_tables(&self, tables: Arc<Tables>) -> Arc<Tables> {
        std::mem::replace(&mut self.lock().tables, tables)
    }

    /// Returns the view from before.
    pub(super) fn publish_view(&self, view: View) -> Arc<View> {
        std::mem::replace(&mut self.lock().view, Arc::new(view))
    }

    pub(super) fn set_ready(&self, ready: bool) {
        self.lock().ready = ready;
    }

    pub(super) fn turned(&self, now: Instant) {
        self.shared.turned.store(now.as_nanos(), Ordering::Relaxed);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Published> {
        self.shared.state.lock()
    }
}

#[cfg(test)]
impl Handle {
    /// A handle for tests, of a scheduler whose storage is not ready.
    pub fn unready() -> Self {
        Self::new(1, || true).0
    }

    /// Sets the time of the loop's last turn, for tests.
    pub fn turn_for_test(&self, now: Instant) {
        self.turned(now);
    }

    /// Puts a command into the queue whatever the loop's state, for tests.
    ///
    /// False if the queue is closed.
    pub(super) fn force(&self, submission: Submission) -> bool {
        self.commands.try_send(Box::new(submission)).is_ok()
    }

    /// Puts a read into the queue whatever the loop's state, for tests. False if the queue is
    /// closed.
    pub(super) fn force_read(&self, reader: Reader) -> bool {
        self.reads.try_send(reader).is_ok()
    }

    /// A handle for tests, with fixed tables and view, and `answer` in place of an engine.
    pub fn scripted(
        tables: Tables,
        view: View,
        answer: impl Fn(Option<String>, Command) -> Result<Reply, SubmitError> + Send + 'static,
    ) -> Self {
        let (handle, Receivers { commands, .. }) = Self::new(16, || true);
        handle.publish_tables(Arc::new(tables));
        handle.publish_view(view);
        handle.set_ready(true);
        let fiber = crate::rt::spawn("scripted scheduler", async move {
            while let Ok(submission) = commands.recv().await {
                let result = answer(submission.request, submission.command);
                submission.reply.send(result).await.unwrap();
            }
        });
        fiber.detach();
        handle
    }
}
