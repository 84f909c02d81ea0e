//! The event loop, which feeds input to the engine and executes its effects.
//!
//! Each turn takes a bounded amount of input from the log, the driver and clients, runs the engine's due work, and
//! proposes all changes as one entry, so that under load one sync covers many changes. The loop never blocks: work that
//! depends on the log waits in the engine, and input waits in bounded queues.
//!
//! - `inputs` waits for input, and `writer` passes entries to the log.
//! - `agents_key` prevents a scheduler with the wrong agent key from leading.
//! - `decode_ahead` speeds up replay, and `feature_level` handles logs written by newer releases.
//! - `leading` starts, limits and hands over terms, and tracks the current leader.
//! - `reads` confirms reads with a quorum, `publish` builds the view, and `reclaim` frees old views.
//! - `routing` publishes readiness and sends route tables.
//! - `lost_tasks`, `load` and `latency` write the log messages that explain the metrics.

mod agents_key;
mod decode_ahead;
mod feature_level;
mod inputs;
mod latency;
mod leading;
mod load;
mod loop_metrics;
mod lost_tasks;
mod publish;
mod reads;
mod reclaim;
mod registration;
mod routing;
#[cfg(test)]
mod tests;
mod writer;

use super::handle::{Handle, NotReady};
use super::port::LogPort;
use agents_key::KeyCheck;
pub use agents_key::{AgentsKey, SaveKey};
use async_channel::{Receiver, Sender, bounded};
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use aurora_engine::TaskChange;
use aurora_engine::command::SubmitError;
use aurora_engine::command::{SlaDecision, SlaReply, SlaRequest};
use aurora_engine::view::Lifecycle;
use aurora_engine::{Effect, Engine, EngineOptions};
use aurora_net::rt::{self, Backlog, Fiber, Shutdown};
use aurora_protocol::driver::{Driver, DriverEvent};
use aurora_replog::{AppendError, Ballot, LogEvent, LogHandle, Position};
use aurora_storage::Reply;
use aurora_storage::stored::Interner;
use aurora_storage::{Leader, ReplayError, Tables};
use inputs::{Input, Inputs};
use latency::Latency;
use leading::Term;
use loop_metrics::{Kind, LoopMetrics};
use lost_tasks::LostTasks;
pub use publish::SettingsFollower;
use reads::Reads;
use reclaim::Reclaimer;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use writer::Write;

use crate::timeouts;

/// Maximum number of items taken from each queue per turn.
const TAKEN_PER_TURN: usize = 256;

/// Building views may take at most 1/`VIEW_SHARE` of the loop's time. A view lists every pending task, which is slow
/// when there are a hundred thousand.
const VIEW_SHARE: u32 = 20;

/// Number of tasks at which the reclaimer thread pays off.
const MANY_TASKS: usize = 10_000;

/// The settings of the scheduler.
#[derive(Clone, Debug)]
pub struct Options {
    /// The engine's settings.
    pub engine: EngineOptions,
    /// Capacity of the command queue.
    pub queue: usize,
    /// This scheduler's `host:port` for clients, advertised while it leads.
    pub address: String,
    /// This scheduler's `host:port` for agents.
    pub agents_address: String,
    /// The agent key. If `None`, any scheduler may lead.
    pub agents_key: Option<AgentsKey>,
    /// The keys that follow the rotations in the log. `None` without a replica key.
    pub keys: Option<Arc<crate::keys::Keys>>,
    /// Maximum duration of a term before it is handed over, if another scheduler can lead.
    pub max_leading: Duration,
    /// The registration timeout, if the driver must register with a Mesos master (`-max_registration_delay`). The
    /// scheduler stays in LEADER_AWAITING_REGISTRATION until it is registered, and exits on timeout.
    pub awaits_master: Option<Duration>,
    /// The channels to SLA coordinators. If `None`, every coordinator counts as unreachable.
    pub coordinators: Option<SlaCoordinators>,
    /// Applies the cluster's settings. If `None`, they have no effect.
    pub settings: Option<Arc<dyn SettingsFollower>>,
}

/// The queues to and from the fiber that queries SLA coordinators. Every request gets a reply.
#[derive(Clone, Debug)]
pub struct SlaCoordinators {
    /// Outgoing requests.
    pub requests: rt::QueueSender<SlaRequest>,
    /// Incoming replies.
    pub replies: Receiver<SlaReply>,
}

/// The reason why the scheduler stopped on its own. The process must then exit.
#[derive(Debug, Error)]
pub enum RunError {
    /// The driver failed fatally.
    #[error("{0}")]
    Driver(String),
    /// Another scheduler has taken over the hosts.
    #[error("{0}")]
    Replaced(String),
    /// The log rejected an entry.
    #[error("the log rejected an entry: {0}")]
    Append(AppendError),
    /// The log's disk failed.
    #[error("the log has failed: {0}")]
    Poisoned(String),
    /// The scheduler did not register with a Mesos master in time.
    #[error("Framework has not been registered within the tolerated delay.")]
    NotRegistered,
    /// The other replicas of the log rejected this one.
    #[error("{0}")]
    Refused(String),
    /// The log's entries are inconsistent.
    #[error("the log cannot be replayed: {0}")]
    Replay(#[from] ReplayError),
    /// This release is too old to lead the log.
    #[error("leading this log requires a release with feature level {0}")]
    Outdated(u32),
    /// A backup restore was committed. The next leader starts from it.
    #[error("a recovery was committed")]
    Restored,
    /// The driver or the log stopped.
    #[error("{0} has stopped")]
    SourceEnded(&'static str),
}

/// Starts the scheduler on an open log and driver.
///
/// The fiber exits on `shutdown` or with a fatal error. The handle then reports [`Lifecycle::Dead`].
pub fn start(
    options: Options,
    log: LogHandle,
    log_events: Receiver<LogEvent>,
    driver: Arc<dyn Driver>,
    driver_events: Backlog<DriverEvent>,
    shutdown: Shutdown,
) -> (Handle, Fiber<Result<(), RunError>>) {
    // A generic function would put the loop into the calling crate, which the packages optimize for size.
    start_on(options, log, log_events, driver, driver_events, shutdown)
}

fn start_on<L: LogPort>(
    options: Options,
    log: L,
    log_events: Receiver<LogEvent>,
    driver: Arc<dyn Driver>,
    driver_events: Backlog<DriverEvent>,
    shutdown: Shutdown,
) -> (Handle, Fiber<Result<(), RunError>>) {
    let log = Arc::new(log);
    let port = Arc::clone(&log);
    let level_if_alone = move || port.is_alone().then(|| port.feature_level());
    let (handle, arrivals) = Handle::new(options.queue, level_if_alone);
    // Larger than the engine's window, so that the loop never blocks on this queue.
    let (writes, to_write) = bounded(options.engine.window + 16);
    let (rejections, rejected) = bounded(16);
    let writing = writer::write(Arc::clone(&log), to_write, rejections);
    rt::spawn("log writer", writing).detach();
    let (rounds, round_queue) = bounded(4);
    let (fail, unread) = bounded(4);
    let reading = reads::request_rounds(Arc::clone(&log), round_queue, fail);
    rt::spawn("quorum reads", reading).detach();
    let (handover_sender, handed_over) = bounded(1);
    let coordinators = options.coordinators.as_ref();
    let responded = coordinators.map(|coordinators| coordinators.replies.clone());
    let key_check = options.agents_key.clone().map(KeyCheck::new);
    let scheduler = Loop {
        engine: Engine::new(options.engine.clone(), Rng::from_os()),
        options,
        handle: handle.clone(),
        inputs: Inputs {
            sla_replies: responded,
            commands: arrivals.commands,
            driver: driver_events,
            handed_over,
            log: log_events,
            reads: arrivals.reads,
            rejected,
            shutdown,
            failed_reads: unread,
        },
        driver,
        log,
        writes,
        rounds,
        reads: Reads::default(),
        key: key_check,
        has_replayed: false,
        term: None,
        known_leader: None,
        announced: String::new(),
        handover_sender,
        is_registered: false,
        lifecycle: Lifecycle::PreparingStorage,
        replica: "STARTING",
        outdated: None,
        stood_down: None,
        replies: BTreeMap::new(),
        latency: Latency::default(),
        metrics: LoopMetrics::default(),
        lost_tasks: LostTasks::default(),
        changes: Vec::new(),
        interner: Interner::default(),
        reclaimer: Reclaimer::default(),
        snapshot: None,
        next_token: 0,
        published_at: Instant::ZERO,
        view_pause: timeouts::VIEW_INTERVAL,
        routes_due: Instant::ZERO,
        disk_check_due: Instant::ZERO,
        stale: true,
        urgent: false,
        unknown_tasks: 0,
    };
    // Run on a dedicated thread, so that a long turn delays neither health checks nor the log's heartbeats, and health
    // checks can detect a stuck loop.
    let fiber = rt::spawn_dedicated("scheduler", scheduler.run());
    (handle, fiber)
}

struct Loop<L> {
    options: Options,
    engine: Engine,
    handle: Handle,
    inputs: Inputs,
    driver: Arc<dyn Driver>,
    log: Arc<L>,
    writes: Sender<Write>,
    /// Read rounds to request from the log.
    rounds: Sender<(Ballot, u64)>,
    reads: Reads,
    /// The agent key check.
    key: Option<KeyCheck>,
    /// Whether the entries that the log held at startup have been replayed.
    has_replayed: bool,
    /// The current term, while leading.
    term: Option<Term>,
    /// The current leader, if it is another scheduler and is known.
    known_leader: Option<Arc<Leader>>,
    /// The address for clients that this scheduler has announced as the leader.
    announced: String,
    handover_sender: Sender<bool>,
    /// Whether the driver is registered and can use its hosts.
    is_registered: bool,
    lifecycle: Lifecycle,
    replica: &'static str,
    /// The feature level required to read the log, if this release does not support it.
    outdated: Option<u32>,
    /// Names the cluster that has replaced this one. This scheduler never leads again.
    stood_down: Option<Arc<str>>,
    replies: BTreeMap<u64, Sender<Result<Reply, SubmitError>>>,
    latency: Latency,
    metrics: LoopMetrics,
    lost_tasks: LostTasks,
    /// Task changes that the log has learned in this turn.
    changes: Vec<TaskChange>,
    interner: Interner,
    reclaimer: Reclaimer,
    /// The tables of the snapshot in progress. Held here so that the engine does not pay for dropping them.
    snapshot: Option<Arc<Tables>>,
    next_token: u64,
    /// Time at which the view was last published.
    published_at: Instant,
    /// Minimum delay until the view is published again.
    view_pause: Duration,
    /// The earliest time for the next route table.
    routes_due: Instant,
    /// The earliest time for the next check of the log's disk.
    disk_check_due: Instant,
    stale: bool,
    /// Whether the view must be published immediately, because responses to clients depend on it.
    urgent: bool,
    /// The number of unknown tasks in the last view.
    unknown_tasks: usize,
}

impl<L: LogPort> Loop<L> {
    async fn run(mut self) -> Result<(), RunError> {
        self.publish();
        let result = self.run_until_shutdown().await;
        self.handle.set_ready(false);
        self.log_unlisted_losses(Instant::NEVER);
        self.hand_over_on_shutdown().await;
        if self.term.take().is_some() {
            self.driver.step_down();
        }
        self.reads.fail_all();
        self.reject_queued();
        self.enter(Lifecycle::Dead);
        self.handle.subscribers().disconnect_all();
        self.publish();
        result
    }

    /// Rejects all queued reads and commands during shutdown.
    fn reject_queued(&mut self) {
        self.inputs.reads.close();
        while let Ok(reader) = self.inputs.reads.try_recv() {
            reads::reply(&reader, Err(NotReady));
        }
        self.inputs.commands.close();
        while let Ok(submission) = self.inputs.commands.try_recv() {
            if submission
                .reply
                .try_send(Err(SubmitError::NotReady))
                .is_err()
            {
                log::debug!("a queued command was rejected, but its request was canceled");
            }
        }
    }

    async fn run_until_shutdown(&mut self) -> Result<(), RunError> {
        let mut end = Instant::NEVER;
        let mut alarm = rt::Alarm::default();
        loop {
            let now = clock::now();
            if end != Instant::NEVER && (self.engine.is_idle() || now >= end) {
                return Ok(());
            }
            let full = self.engine.is_full();
            let deadline = self.deadline(now).min(end);
            let input = match end {
                Instant::NEVER => self.inputs.next(full, deadline, &mut alarm).await?,
                // During shutdown, wait only for entries in flight.
                _ => self.inputs.last(end, &mut alarm).await?,
            };
            if matches!(input, Input::Shutdown) {
                self.handle.set_ready(false);
                end = clock::now() + timeouts::SHUTDOWN_DRAIN;
            }
            let began = clock::now();
            self.check_disk(began);
            self.check_successor();
            let is_agent_event = matches!(input, Input::Driver(_));
            self.take(input)?;
            if end == Instant::NEVER {
                let agent_time = if is_agent_event {
                    clock::now().since(began)
                } else {
                    Duration::ZERO
                };
                self.take_more(agent_time)?;
            }
            self.act()?;
        }
    }

    fn deadline(&self, now: Instant) -> Instant {
        let view = if self.stale {
            self.published_at + self.view_pause
        } else {
            Instant::NEVER
        };
        let turn = match self.term {
            None if !self.log.is_alone() => now + timeouts::LEADER_POLL_INTERVAL,
            Some(_) if self.log.is_alone() => rt::next_tick(timeouts::STANDALONE_TURN_INTERVAL_MAX),
            None | Some(_) => now + timeouts::TURN_INTERVAL_MAX,
        };
        let deadline = self.engine.deadline().min(self.term_deadline());
        let deadline = deadline.min(self.routes_deadline());
        deadline.min(view).min(turn)
    }

    /// Takes a bounded amount of further input of each kind. `agent_time` is the time that this turn has already spent
    /// on agent events.
    fn take_more(&mut self, agent_time: Duration) -> Result<(), RunError> {
        let mut events = Vec::new();
        while events.len() < TAKEN_PER_TURN
            && let Ok(event) = self.inputs.log.try_recv()
        {
            events.push(event);
        }
        self.take_events(events)?;
        for _ in 0..TAKEN_PER_TURN {
            if self.engine.is_full() {
                break;
            }
            let Ok(submission) = self.inputs.commands.try_recv() else {
                break;
            };
            self.take(Input::Command(submission))?;
        }
        let began = clock::now();
        for _ in 0..TAKEN_PER_TURN {
            let is_late = agent_time + clock::now().since(began) >= timeouts::AGENT_TIME_PER_TURN;
            if self.engine.is_full() || is_late {
                break;
            }
            let Ok(event) = self.inputs.driver.try_recv() else {
                break;
            };
            self.take(Input::Driver(event))?;
        }
        while let Ok(reader) = self.inputs.reads.try_recv() {
            self.take(Input::Read(reader))?;
        }
        Ok(())
    }

    fn take(&mut self, input: Input) -> Result<(), RunError> {
        let now = clock::both();
        match input {
            Input::Command(submission) => {
                self.next_token += 1;
                self.metrics.waited(now.mono, submission.at);
                self.replies.insert(self.next_token, submission.reply);
                let request = submission.request.as_deref();
                let command = self.with_own_key(submission.command);
                // ORDER: the log raises its feature level without an event,
                // and the command may already rely on the new level.
                self.check_level();
                self.engine
                    .handle_command(now, self.next_token, request, &command);
                self.metrics.taken(Kind::Change, now.mono);
            }
            Input::SlaReply(responded) => self.engine.handle_sla_reply(now, &responded),
            Input::Driver(event) => {
                let kind = match &event {
                    DriverEvent::AgentOffers(_) | DriverEvent::AgentUp { .. } => Kind::Offer,
                    DriverEvent::Status { report, .. } => {
                        self.metrics.delivered(now.wall, report.at);
                        Kind::StatusUpdate
                    }
                    DriverEvent::TaskUnreachable { .. } => Kind::StatusUpdate,
                    _ => Kind::Change,
                };
                self.take_driver(now, event)?;
                self.metrics.taken(kind, now.mono);
            }
            Input::Log(event) => self.take_log(event)?,
            Input::HandedOver(succeeded) => self.handed_over(succeeded),
            // A read does not change the view.
            Input::Read(reader) => {
                match self.term {
                    Some(_) => self.reads.add(reader),
                    None => reads::reply(&reader, Err(NotReady)),
                }
                return Ok(());
            }
            Input::ReadFailed(token) => self.reads.fail(token),
            Input::AppendRejected(rejected) if Some(rejected.ballot) == self.ballot() => {
                match rejected.error {
                    AppendError::NotCoordinator => self.step_down(),
                    // The log's last event, or the closing of its channel, gives the reason.
                    AppendError::Closed => {}
                    error => return Err(RunError::Append(error)),
                }
            }
            Input::AppendRejected(_) | Input::Shutdown | Input::Timeout => return Ok(()),
        }
        self.stale = true;
        Ok(())
    }

    fn take_log(&mut self, event: LogEvent) -> Result<(), RunError> {
        match event {
            LogEvent::Discarded { ballot } if self.ballot() == Some(ballot) => self.step_down(),
            LogEvent::Discarded { ballot } => self.note_discarded(ballot),
            LogEvent::Leading { ballot } => self.lead(ballot)?,
            LogEvent::Learned {
                position,
                ticket,
                payload,
                ..
            } => {
                if let Some(line) = self.latency.learned(clock::now(), ticket) {
                    log::info!("{line}");
                }
                if ticket.is_none() {
                    self.metrics.read(payload.len());
                }
                self.learn(position, ticket, &payload)?;
                if self.term.is_some() && !self.engine.is_leading() {
                    self.step_down();
                }
            }
            LogEvent::Poisoned { reason } => return Err(RunError::Poisoned(reason)),
            LogEvent::Rejected { reason } => return Err(RunError::Refused(reason)),
            LogEvent::ReadFailed { token } => self.reads.fail(token),
            LogEvent::ReadReady { token } => self.reads.confirm(token),
            LogEvent::Skipped { .. } => self.engine.handle_skipped(),
            LogEvent::Status(status) => {
                // The first status arrives before the replay, and the next one after it.
                self.has_replayed |= self.lifecycle != Lifecycle::PreparingStorage;
                if self.outdated.is_none() {
                    self.replica = status.name();
                }
                if self.lifecycle == Lifecycle::PreparingStorage {
                    self.metrics.prepared();
                    self.enter(Lifecycle::StoragePrepared);
                }
            }
        }
        Ok(())
    }

    fn enter(&mut self, lifecycle: Lifecycle) {
        if self.lifecycle != lifecycle {
            log::info!("scheduler lifecycle: {} -> {lifecycle}", self.lifecycle);
            self.lifecycle = lifecycle;
            self.stale = true;
            self.urgent = true;
        }
    }

    fn check_disk(&mut self, now: Instant) {
        if now < self.disk_check_due {
            return;
        }
        self.disk_check_due = now + timeouts::DISK_CHECK_INTERVAL;
        let is_full = self.log.is_disk_full();
        match (self.engine.set_disk_full(is_full), is_full) {
            (false, true) => log::error!(
                "the disk of the log is full; its reserve is kept for stopping jobs and removing data. Free some \
                 space before the reserve runs out"
            ),
            (true, false) => log::info!("the disk of the log has free space again"),
            (false, false) | (true, true) => {}
        }
    }

    fn check_size(&mut self) {
        if self.engine.task_count() >= MANY_TASKS {
            self.reclaimer.start();
        }
    }

    /// Runs the engine's due work and executes its effects.
    fn act(&mut self) -> Result<(), RunError> {
        let now = clock::both();
        self.stale |= self.engine.deadline() <= now.mono;
        self.check_size();
        self.check_level();
        self.follow_keys();
        self.check_key(now.mono)?;
        self.follow_address(now);
        self.log_unlisted_losses(now.mono);
        self.metrics.log_load(now.mono);
        self.run_due_work(now);
        self.engine.seal();
        // ORDER: a task leaves the routes before its kill order is sent.
        self.send_routes();
        while let Some(effect) = self.engine.poll_effect() {
            self.execute(now.mono, effect)?;
        }
        self.publish_readiness();
        self.handle
            .subscribers()
            .notify(std::mem::take(&mut self.changes));
        self.limit_term(now.mono);
        self.check_registration(now.mono)?;
        self.update_known_leader();
        self.read()?;
        self.handle.turned(now.mono);
        self.urgent |= self.engine.take_has_new_failed_requests();
        if self.stale && now.mono.since(self.published_at) >= self.view_pause {
            self.publish();
        } else if self.urgent {
            self.publish_view();
        }
        Ok(())
    }

    fn log_unlisted_losses(&mut self, now: Instant) {
        if let Some(line) = self.lost_tasks.summarize(now) {
            log::warn!("{line}");
        }
    }

    fn execute(&mut self, now: Instant, effect: Effect) -> Result<(), RunError> {
        match effect {
            Effect::Append { ticket, entry } => {
                if let Some(ballot) = self.ballot() {
                    self.latency.proposed(clock::now(), ticket);
                    self.write(Write::Append {
                        ballot,
                        ticket,
                        entry,
                    })?;
                }
            }
            Effect::QueryCoordinator(query) => self.query_coordinator(*query),
            Effect::Changed(change) => {
                if let Some(line) = self.lost_tasks.record(now, &change) {
                    log::warn!("{line}");
                }
                if !change.is_temporary() {
                    self.changes.push(change);
                }
            }
            Effect::Driver(command) => self.driver.command(command),
            Effect::Publish(tables) => self.publish_tables(tables),
            Effect::Reply { token, result } => {
                if let Some(reply) = self.replies.remove(&token)
                    && reply.try_send(result).is_err()
                {
                    log::debug!("dropping the reply to command {token}: the request was canceled");
                }
            }
            Effect::Restored => return Err(RunError::Restored),
            Effect::Snapshot(tables) => {
                self.metrics.snapshot_begins();
                self.snapshot = Some(tables);
            }
            Effect::Truncate { position } => {
                self.metrics.snapshot_ends();
                self.reclaimer.free(self.snapshot.take());
                if let Some(ballot) = self.ballot() {
                    let to = Position(position + 1);
                    self.write(Write::Truncate { ballot, to })?;
                }
            }
        }
        Ok(())
    }

    /// Completes the confirmed reads and starts the next round.
    fn read(&mut self) -> Result<(), RunError> {
        for reader in self.reads.take_confirmed() {
            reads::reply(&reader, Ok(Arc::clone(self.engine.tables())));
        }
        if let Some(ballot) = self.ballot()
            && let Some(token) = self.reads.begin()
        {
            // Only one round is in flight at a time, so the queue cannot be full.
            let sent = self.rounds.try_send((ballot, token));
            sent.map_err(|_| RunError::SourceEnded("the log's reader"))?;
        }
        Ok(())
    }

    fn ballot(&self) -> Option<Ballot> {
        self.term.map(|term| term.ballot)
    }

    fn query_coordinator(&mut self, query: SlaRequest) {
        let task = query.task.id.clone();
        let sent = match &self.options.coordinators {
            Some(coordinators) => coordinators.requests.try_send(query).is_ok(),
            None => false,
        };
        if !sent {
            let decision = SlaDecision::Unreachable;
            let responded = SlaReply { task, decision };
            self.engine.handle_sla_reply(clock::both(), &responded);
        }
    }

    /// Queues a write to the log. The queue is larger than the engine's window, so it is full only if the writer has
    /// exited or the log has stopped accepting entries.
    fn write(&mut self, write: Write) -> Result<(), RunError> {
        let sent = self.writes.try_send(write);
        sent.map_err(|_| RunError::SourceEnded("the log's writer"))
    }
}
