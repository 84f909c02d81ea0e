//! The scheduling engine: a state machine that processes commands and agent reports one step at a time.
//!
//! The engine is sans-IO. Callers pass in events with the current time, and [`Engine::poll_effect`] returns the
//! resulting actions.
//!
//! It operates on the *head*: the *committed* tables plus all changes that the log has not learned yet. Steps
//! accumulate in an open batch, which [`Engine::seal`] proposes as one log entry. Each batch in flight holds its
//! resulting tables and an outbox of replies and orders. When the oldest batch is learned, its tables become the
//! committed tables and its outbox is released. A step without changes may have read changes that are still in flight,
//! so its outbox is appended to the newest batch.
//!
//! If a batch is discarded, the engine drops the head, proposes nothing further and steps down. In-memory state (task
//! groups, timers, the host index) is rebuilt from the tables when it becomes leader again.
#![forbid(unsafe_code)]

mod admin;
mod apply_step;
pub mod command;
mod commands;
mod data;
mod expiry;
mod hosts;
mod jobs;
mod options;
mod outbox;
mod placement;
mod step;
mod tasks;
mod term;
#[cfg(test)]
mod tests;
mod timeouts;
mod timers;
mod updates;
mod versions;
pub mod view;

pub use data::backups::{cron_instances, predates_restore};
pub use data::{awaits_shared, check_shared};
pub use hosts::replaced::REPLACED_REMEDY;
pub use jobs::expose::check_port_conflicts;
pub use options::{EngineOptions, RevocableRules};
pub use tasks::readiness::Readiness;
pub use updates::replaced_update;
pub use versions::unfinished_rollback;

use crate::command::{AdminCommand, SlaRequest};
use crate::command::{Command, SubmitError, id_of};
use aurora_base::clock::{Instant, Now};
use aurora_base::rng::Rng;
use aurora_base::version;
use aurora_model::ScheduledTask;
use aurora_protocol::driver::{DriverCommand, DriverEvent};
use aurora_storage::stored::{self, Record};
use aurora_storage::{CachedReply, Leader, Op, Replay, ReplayError, Snapshot, Tables};
use aurora_storage::{Reply, ReplyCode};
use std::collections::VecDeque;
use std::sync::Arc;
use step::{Outgoing, Step, StepContext};
use term::LeaderState;

/// Maximum length of a request id including its digest, in bytes.
const MAX_REQUEST_ID: usize = 256 + DIGEST;

/// Length of a digest, including the preceding space.
const DIGEST: usize = 9;

/// Approximate entry size in bytes at which a batch counts as full.
///
/// Well below the log's maximum entry size, because the last step may overshoot it.
const FULL_BATCH: usize = 2 << 20;

/// The reply to a command that would use up the log's reserve.
const DISK_FULL: &str = "The disk of the leading scheduler is full. Until space is freed, it accepts no new jobs, \
    updates, secrets or snapshots. Run 'aurora doctor' to find the disk; 'aurora job stop' and 'aurora data remove' \
    still work.";

/// The creation, modification or removal of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskChange {
    /// The previous state; `None` for a new task.
    pub before: Option<Arc<ScheduledTask>>,
    /// The new state; `None` if the task was removed.
    pub after: Option<Arc<ScheduledTask>>,
}

impl TaskChange {
    /// Whether the task is temporary. Webhooks and service discovery ignore it.
    pub fn is_temporary(&self) -> bool {
        let mut states = self.before.iter().chain(&self.after);
        states.any(|it| it.config.runtime.temporary.is_some())
    }
}

/// An action for the caller to perform. Effects must be executed in order.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Query an SLA coordinator, and call [`Engine::handle_sla_reply`] whatever the outcome.
    QueryCoordinator(Box<SlaRequest>),
    /// Append an entry to the log.
    Append {
        /// Identifies the entry when it is learned or discarded. Never reused.
        ticket: u64,
        entry: Entry,
    },
    /// Notify task subscribers of a change that the log has learned.
    Changed(TaskChange),
    /// Send a command to the driver.
    Driver(DriverCommand),
    /// Publish these committed tables to readers.
    Publish(Arc<Tables>),
    /// Reply to a command.
    Reply {
        /// Identifies the command.
        token: u64,
        result: Result<Reply, SubmitError>,
    },
    /// A backup restore has replaced all state, so this scheduler must exit.
    Restored,
    /// A snapshot of these tables has started.
    Snapshot(Arc<Tables>),
    /// Truncate the log up to a position that a completed snapshot covers.
    Truncate {
        /// The last position that is no longer needed.
        position: u64,
    },
}

/// A log entry before encoding. Encoding costs a tenth of the time of a placement, so the log writer does it.
#[derive(Clone, Debug)]
pub struct Entry {
    record: Record,
    level: u32,
}

impl Entry {
    /// Creates an entry for a log at this feature level.
    pub fn new(record: Record, level: u32) -> Self {
        Self { record, level }
    }

    pub fn encode(&self) -> Vec<u8> {
        stored::encode(&self.record, self.level)
    }
}

/// Changes that have not been proposed yet, with their outbox.
#[derive(Debug, Default)]
struct OpenBatch {
    ops: Vec<Op>,
    /// Estimated encoded size of the ops, in bytes.
    weight: usize,
    outbox: Vec<Outgoing>,
}

/// A batch that has been proposed but not yet learned.
#[derive(Debug)]
struct InFlightBatch {
    ticket: u64,
    /// The resulting tables; `None` for a snapshot chunk, unless it completes a restore.
    tables: Option<Arc<Tables>>,
    outbox: Vec<Outgoing>,
    /// The position to truncate up to, if this chunk completes a snapshot.
    truncate: Option<u64>,
}

/// The scheduler's state machine. See the crate documentation.
#[derive(Debug)]
pub struct Engine {
    context: StepContext,
    /// The log replay state while following; `None` while leading.
    replay: Option<Replay>,
    committed: Arc<Tables>,
    /// The position of the entry that produced the committed tables.
    position: u64,
    head: Tables,
    open: OpenBatch,
    in_flight: VecDeque<InFlightBatch>,
    next_ticket: u64,
    effects: outbox::EffectQueue,
    /// Empty while following.
    leader: LeaderState,
    /// Whether the driver is receiving host events.
    receives_host_events: bool,
    /// Whether the log's reserve must be saved for the commands that free disk space.
    is_disk_full: bool,
    /// The time of the last [`Engine::handle_timeout`].
    seen_at: Now,
}

impl Engine {
    /// Creates a follower with empty tables.
    pub fn new(options: EngineOptions, rng: Rng) -> Self {
        let options = Arc::new(options);
        Self {
            leader: LeaderState::default(),
            context: StepContext {
                options,
                rng,
                level: version::feature_level(),
                connections: Default::default(),
                process_loops: Default::default(),
                failing_versions: Default::default(),
                probe_results: Default::default(),
                pulses: Default::default(),
                build_heartbeats: Default::default(),
                drain_holds: Default::default(),
                unknown_tasks: Default::default(),
                kills_unknown: false,
                counters: Default::default(),
                job_counters: Default::default(),
                ages: Default::default(),
                set_back: None,
            },
            replay: Some(Replay::default()),
            committed: Arc::default(),
            position: 0,
            head: Tables::default(),
            open: OpenBatch::default(),
            in_flight: VecDeque::new(),
            next_ticket: 1,
            effects: outbox::EffectQueue::default(),
            receives_host_events: true,
            is_disk_full: false,
            seen_at: Now::default(),
        }
    }

    /// Whether the engine is the leader.
    pub fn is_leading(&self) -> bool {
        self.replay.is_none()
    }

    /// Sets whether the driver is receiving host events.
    pub fn set_receives_host_events(&mut self, is_receiving: bool) {
        self.receives_host_events = is_receiving;
    }

    /// Sets whether the log's disk is full, and returns the previous value.
    pub fn set_disk_full(&mut self, is_full: bool) -> bool {
        std::mem::replace(&mut self.is_disk_full, is_full)
    }

    /// The committed tables.
    pub fn tables(&self) -> &Arc<Tables> {
        &self.committed
    }

    /// Returns the number of tasks in memory, as leader or follower.
    pub fn task_count(&self) -> usize {
        let replayed = self.replay.as_ref().map(Replay::task_count);
        replayed.unwrap_or(self.head.task_count())
    }

    /// Starts leading. The whole log must have been replayed.
    ///
    /// # Errors
    ///
    /// Fails if the log is incomplete, in which case the engine cannot lead.
    pub fn handle_leading(&mut self, now: Now) -> Result<(), ReplayError> {
        let Some(replay) = self.replay.take() else {
            return Ok(());
        };
        if let Err(error) = replay.check_complete() {
            self.replay = Some(replay);
            return Err(error);
        }
        self.head = replay.tables().clone();
        self.head.set_level(self.context.level);
        self.committed = Arc::new(self.head.clone());
        self.effects
            .push_back(Effect::Publish(Arc::clone(&self.committed)));
        self.begin(now);
        Ok(())
    }

    /// Sets the feature level of new entries, which all members must be able to read. Defaults to this release's level.
    pub fn set_level(&mut self, level: u32) {
        let is_changed = std::mem::replace(&mut self.context.level, level) != level;
        self.head.set_level(level);
        if is_changed && self.replay.is_none() {
            // Deploy plans read the level from the published tables. Publish now, since an idle cluster writes nothing.
            let in_flight = self.in_flight.iter_mut().flat_map(|it| &mut it.tables);
            for tables in in_flight.chain([&mut self.committed]) {
                Arc::make_mut(tables).set_level(level);
            }
            self.effects
                .push_back(Effect::Publish(Arc::clone(&self.committed)));
        }
    }

    /// Writes this scheduler's address to the log, so that followers can redirect clients to it.
    pub fn announce(&mut self, now: Now, leader: Leader) {
        self.store(now, Op::SetLeader(leader));
    }

    /// Returns the tables replayed so far, while this scheduler is a follower.
    pub fn followed(&self) -> Option<&Tables> {
        self.replay.as_ref().map(Replay::tables)
    }

    /// Handles an entry that the log has learned.
    ///
    /// # Errors
    ///
    /// Fails if the entry is inconsistent with earlier ones. The engine must not be used afterward.
    pub fn handle_learned(
        &mut self,
        position: u64,
        ticket: Option<u64>,
        payload: &[u8],
    ) -> Result<(), ReplayError> {
        if let Some(replay) = &mut self.replay {
            replay.entry(payload)?;
            self.position = position;
            return Ok(());
        }
        if payload.is_empty() {
            return Ok(());
        }
        let next = self.in_flight.front().map(|flight| flight.ticket);
        let expected = next.filter(|next| Some(*next) == ticket);
        let Some(flight) = expected.and_then(|_| self.in_flight.pop_front()) else {
            // Another scheduler wrote to the log while this one was leading. Replaying the entry reports any
            // inconsistency.
            let replay = Replay::from(Tables::clone(&self.committed));
            self.step_down();
            self.replay.insert(replay).entry(payload)?;
            return Ok(());
        };
        if let Some(tables) = flight.tables {
            // Snapshots truncate the log up to this position, and readers order tables by their version.
            assert!(position > self.position, "entries are learned in order");
            assert!(
                tables.version() > self.committed.version(),
                "versions increase"
            );

            self.leader
                .routes
                .handle_table_change(&self.committed, &tables);
            self.committed = tables;
            self.position = position;
            self.effects
                .push_back(Effect::Publish(Arc::clone(&self.committed)));
        }
        if let Some(position) = flight.truncate {
            self.effects.push_back(Effect::Truncate { position });
        }
        self.release(flight.outbox);
        Ok(())
    }

    /// Handles an entry that was decoded on another thread, while this scheduler is a follower.
    ///
    /// # Errors
    ///
    /// See [`Engine::handle_learned`].
    pub fn handle_followed(&mut self, position: u64, record: Record) -> Result<(), ReplayError> {
        if let Some(replay) = &mut self.replay {
            replay.record(record)?;
            self.position = position;
        }
        Ok(())
    }

    /// Restarts the replay. This replica fell behind a truncation, so the following entries start with a snapshot.
    pub fn handle_skipped(&mut self) {
        if let Some(replay) = &mut self.replay {
            *replay = Replay::default();
        }
    }

    /// Steps down. Entries in flight may or may not be learned.
    pub fn handle_discarded(&mut self) {
        if self.is_leading() {
            self.step_down();
        }
    }

    /// Runs a command. The result is an [`Effect::Reply`] with this token.
    ///
    /// A repeated `request` gets the cached reply and changes nothing.
    pub fn handle_command(
        &mut self,
        now: Now,
        token: u64,
        request: Option<&str>,
        command: &Command,
    ) {
        if !self.is_leading() || self.is_restoring() {
            let result = Err(SubmitError::NotReady);
            self.effects.push_back(Effect::Reply { token, result });
            return;
        }
        if self.is_disk_full
            && command.adds_data()
            && request.is_none_or(|it| self.head.cached_reply(it).is_none())
        {
            let reply = Reply::with(ReplyCode::Error, DISK_FULL);
            self.open.outbox.push(Outgoing::reply(token, reply));
            return;
        }
        if let Command::Admin(AdminCommand::Restore(restored)) = command {
            self.restore(now, token, request, Arc::clone(&restored.0));
            return;
        }
        if let Command::Admin(command) = command
            && self.operate(now, token, command)
        {
            return;
        }
        let known = match request {
            Some(request) if request.len() > MAX_REQUEST_ID => {
                Some(Reply::invalid("The request id is too long."))
            }
            Some(request) => match self.head.cached_reply(request) {
                Some(response) => Some(response.reply.clone()),
                None if self.is_reused_id(request) => {
                    let message = "The request id was already used for a different request.";
                    Some(Reply::invalid(message))
                }
                None => None,
            },
            None => None,
        };
        match known {
            Some(reply) => self.open.outbox.push(Outgoing::reply(token, reply)),
            None => self.run_command(now, token, request, command),
        }
    }

    /// Whether a different request already used the same id, so that its cached reply does not apply.
    fn is_reused_id(&self, request: &str) -> bool {
        let Some(id) = id_of(request) else {
            return false;
        };
        let mut alike = self.head.cached_requests_with_prefix(id);
        alike.any(|known| id_of(known) == Some(id))
    }

    fn run_command(&mut self, now: Now, token: u64, request: Option<&str>, command: &Command) {
        let rejection = self.reject_over_unknown_tasks(command);
        if let Some(reply) = rejection.or_else(|| self.reject_if_replaced(now, command)) {
            self.open.outbox.push(Outgoing::reply(token, reply));
            return;
        }
        self.context.connections = self.connections(now);
        let mut step = Step::new(now, &mut self.context, &self.head);
        let reply = commands::run_at_level(&mut step, command);
        if tasks::temporary::must_wait(&step, command, &reply) {
            let result = Err(SubmitError::Reconnecting);
            self.effects.push_back(Effect::Reply { token, result });
            return;
        }
        if reply.code != ReplyCode::Ok {
            // Roll back the failed step; only its reply is kept.
            step = Step::new(now, &mut self.context, &self.head);
        }
        if let Some(request) = request {
            step.apply(Op::SetReply {
                request: request.to_owned(),
                response: CachedReply {
                    at: now.wall,
                    reply: reply.clone(),
                },
            });
        }
        // The reply must be in the step's own outbox: a full batch is proposed immediately, and a client whose change
        // is in that batch must never get `NotReady`.
        step.outbox.push(Outgoing::reply(token, reply));
        let done = step.done();
        self.apply_step(now, done);
    }

    pub fn handle_driver(&mut self, now: Now, event: DriverEvent) {
        // Agents resend to the next leader whatever they report during a restore.
        if !self.is_leading() || self.is_restoring() {
            return;
        }
        match event {
            DriverEvent::AgentDisconnected(agent) => drop(self.leader.unlinked.insert(agent)),
            DriverEvent::AgentDown { agent, session } => self.agent_down(now, &agent, session),
            DriverEvent::AgentOffers(offer) if self.is_retired(&offer.agent) => {}
            DriverEvent::AgentUp { offer, tasks } if self.is_retired(&offer.agent) => {
                self.retired_agent_up(now, &offer.agent, &tasks);
            }
            DriverEvent::BlockedPorts { agent, .. }
            | DriverEvent::Contacts { agent, .. }
            | DriverEvent::Memory { agent, .. }
            | DriverEvent::Traffic { agent, .. }
                if self.is_retired(&agent) => {}
            DriverEvent::AgentOffers(offer) => self.agent_offers(now, offer),
            DriverEvent::AgentUp { offer, tasks } => self.agent_up(now, offer, &tasks),
            DriverEvent::BlockedPorts { agent, ports } => {
                self.record_blocked_ports(agent, ports);
            }
            DriverEvent::Contacts { agent, report } => {
                Arc::make_mut(&mut self.leader.contacts).insert(agent, report);
            }
            DriverEvent::Data { agent, report } => self.data_report(now, &agent, report),
            DriverEvent::FailingVersions(jobs) => self.record_failing_versions(jobs),
            DriverEvent::Memory { agent, memory } => self.leader.memory.set(agent, memory),
            DriverEvent::Traffic { agent, counts } => self.record_traffic(now, agent, counts),
            DriverEvent::Outranked(agent) => self.handle_outranked(now, &agent),
            DriverEvent::ProcessFailures { agent, failures } => {
                for (task, failure) in failures {
                    self.record_process_loop(now, &task, &failure);
                    self.handle_process_failure(now, &agent, &task, failure);
                }
            }
            DriverEvent::Status { agent, report } => self.status(now, &agent, &report),
            DriverEvent::TaskUnreachable {
                agent,
                task,
                message,
            } => self.task_unreachable(now, &agent, &task, message),
            DriverEvent::Unavailable { host, from } => self.handle_unavailable(now, host, from),
            // The event loop handles these.
            DriverEvent::Failed(_)
            | DriverEvent::FrameworkNeeded { .. }
            | DriverEvent::Registered
            | DriverEvent::Replaced(_)
            | DriverEvent::Unregistered => {}
        }
    }

    /// Runs all work that is due.
    pub fn handle_timeout(&mut self, now: Now) {
        if !self.is_leading() || self.is_restoring() {
            return;
        }
        self.seen_at = now;
        self.context.observe_clock(now);
        self.resume_tasks(now);
        while let Some(timer) = self.leader.timers.pop(now.mono) {
            self.expire(now, timer);
        }
        self.run_updates(now);
        self.review_per_host_jobs(now);
        self.run_cron(now);
        self.review_holds(now);
        while !self.is_full() {
            let Some(group) = self.leader.pending.take_due(now.mono) else {
                break;
            };
            self.attempt(now, group);
        }
    }

    /// Returns the next time at which [`Engine::handle_timeout`] must be called.
    pub fn deadline(&self) -> Instant {
        if !self.is_leading() || self.is_restoring() {
            return Instant::NEVER;
        }
        if self.leader.resuming.is_some() {
            return Instant::ZERO;
        }
        let leader = &self.leader;
        let timer = leader.timers.deadline().unwrap_or(Instant::NEVER);
        if self.is_full() {
            return timer;
        }
        let work = [
            leader.pending.deadline(),
            leader.updates.deadline(),
            leader.per_host.deadline(),
            leader.cron.deadline(),
        ];
        work.into_iter().flatten().fold(timer, Instant::min)
    }

    /// Whether input must pause until the log learns another entry.
    pub fn is_full(&self) -> bool {
        self.is_restoring() || self.open.weight >= FULL_BATCH && !self.has_window()
    }

    /// Whether no batch is open or in flight.
    pub fn is_idle(&self) -> bool {
        let open = &self.open;
        self.in_flight.is_empty() && open.ops.is_empty() && open.outbox.is_empty()
    }

    /// Proposes the open batch, if the in-flight window allows it.
    pub fn seal(&mut self) {
        if !self.is_leading() {
            return;
        }
        if self.open.ops.is_empty() {
            let outbox = std::mem::take(&mut self.open.outbox);
            match self.in_flight.back_mut() {
                Some(flight) => flight.outbox.extend(outbox),
                None => self.release(outbox),
            }
        } else if self.has_window() {
            self.head.advance();
            let open = std::mem::take(&mut self.open);
            let record = Record::Ops {
                term: self.head.term(),
                version: self.head.version(),
                ops: open.ops,
            };
            let tables = Some(Arc::new(self.head.clone()));
            self.propose(record, tables, open.outbox, None);
        }
        match self.leader.restoring {
            Some(_) => self.propose_restore(),
            None => self.propose_snapshot(),
        }
    }

    fn has_window(&self) -> bool {
        self.in_flight.len() < self.context.options.window
    }

    fn propose(
        &mut self,
        record: Record,
        tables: Option<Arc<Tables>>,
        outbox: Vec<Outgoing>,
        truncate: Option<u64>,
    ) {
        let (ticket, entry) = (self.next_ticket, Entry::new(record, self.context.level));
        self.next_ticket += 1;
        self.in_flight.push_back(InFlightBatch {
            ticket,
            tables,
            outbox,
            truncate,
        });
        self.effects.push_back(Effect::Append { ticket, entry });
    }

    /// Starts a snapshot of the committed tables, unless one is in progress.
    pub(crate) fn begin_snapshot(&mut self) {
        if self.is_leading() && self.leader.snapshot.is_none() && self.committed.version() > 0 {
            // On a full disk, a snapshot would use up the log's reserved space.
            // Still trigger the backup, which may go to another disk.
            if !self.is_disk_full {
                let attempt = self.context.rng.next_u64();
                let snapshot = Snapshot::new(Arc::clone(&self.committed), attempt);
                self.leader.snapshot = Some((snapshot, self.position));
            }
            let tables = Arc::clone(&self.committed);
            self.effects.push_back(Effect::Snapshot(tables));
        }
    }

    /// Proposes the next snapshot chunk. Only one is in flight at a time, so that other entries can interleave.
    fn propose_snapshot(&mut self) {
        let waits = self.in_flight.iter().any(|flight| flight.tables.is_none());
        if waits || !self.has_window() {
            return;
        }
        let Some((snapshot, position)) = &mut self.leader.snapshot else {
            return;
        };
        let position = *position;
        let Some(chunk) = snapshot.next_chunk() else {
            self.leader.snapshot = None;
            return;
        };
        let truncate = chunk.last.then_some(position);
        let mut outbox = Vec::new();
        if truncate.is_some() {
            let waiters = std::mem::take(&mut self.leader.snapshot_waiters);
            let ok = |token| Outgoing::reply(token, Reply::ok());
            outbox.extend(waiters.into_iter().map(ok));
            self.leader.snapshot = None;
            self.context.count("scheduler_log_snapshots", 1);
        }
        self.propose(Record::Snapshot(chunk), None, outbox, truncate);
    }
}
