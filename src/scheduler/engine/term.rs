//! Start and end of a leadership term.

use super::admin::restore::Restoring;
use super::hosts::failing::FailingAgents;
use super::hosts::maintenance::Coordination;
use super::hosts::rename::HostNames;
use super::hosts::strays::Strays;
use super::jobs::cron::CronQueue;
use super::jobs::per_host::PerHostJobs;
use super::placement::holds::Holds;
use super::placement::launches::Launches;
use super::placement::limit_counts::LimitCounts;
use super::placement::memory::MeasuredMemory;
use super::placement::pending::Pending;
use super::placement::preempt::Preemption;
use super::placement::reservations::Reservations;
use super::placement::revocable::Revocable;
use super::tasks::resume_tasks::ResumeTasks;
use super::tasks::routes::Routes;
use super::timers::{Timer, Timers};
use super::updates::ActiveUpdates;
use super::{Effect, Engine, Readiness};
use crate::command::SubmitError;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_model::{AgentId, JobKey, TaskId};
use aurora_policy::age::Ages;
use aurora_policy::placement::HostIndex;
use aurora_protocol::routes::{BlockedPort, ContactReport};
use aurora_storage::{Replay, Snapshot, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::timeouts;

/// The in-memory state of one term. It is replaced as a whole, so that nothing leaks into the next term.
#[derive(Debug, Default)]
pub(super) struct LeaderState {
    pub(super) hosts: HostIndex,
    pub(super) cron: CronQueue,
    pub(super) pending: Pending,
    /// The tasks that have not been resumed in this term yet.
    pub(super) resuming: Option<ResumeTasks>,
    /// Time at which the retries of pending groups were last moved forward.
    pub(super) last_retry_soon: Instant,
    /// Time of the last agent disconnect, or the start of the term.
    pub(super) disconnected_at: Instant,
    /// When each agent lost its latest connection in this term.
    pub(super) disconnects: imbl::OrdMap<AgentId, Instant>,
    /// The agents whose connection has closed. They get no tasks, but count as connected until they time out.
    pub(super) unlinked: imbl::OrdSet<AgentId>,
    /// When agents first and last showed a later term, while none was connected.
    pub(super) outranked: Option<(Instant, Instant)>,
    /// Start of the term.
    pub(super) leading_since: Instant,
    pub(super) timers: Timers,
    pub(super) updates: ActiveUpdates,
    pub(super) snapshot: Option<(Snapshot, u64)>,
    /// Commands waiting for the snapshot to complete.
    pub(super) snapshot_waiters: Vec<u64>,
    pub(super) restoring: Option<Restoring>,
    pub(super) coordination: Coordination,
    /// The announced start of unavailability, by host.
    pub(super) unavailable: BTreeMap<String, Timestamp>,
    /// Exposed ports that agents cannot serve. Agents report them again to each leader.
    pub(super) blocked_ports: BTreeMap<AgentId, Vec<BlockedPort>>,
    /// The exposed ports whose task port each agent cannot close.
    pub(super) open_ports: BTreeMap<AgentId, Vec<BlockedPort>>,
    /// The latest report of each agent in this term.
    pub(super) contacts: Arc<BTreeMap<AgentId, ContactReport>>,
    pub(super) preemption: Preemption,
    pub(super) reservations: Reservations,
    pub(super) limit_counts: LimitCounts,
    pub(super) holds: Holds,
    pub(super) memory: MeasuredMemory,
    pub(super) surveys: crate::data::survey::Surveys,
    pub(super) per_host: PerHostJobs,
    /// The time of the latest review of builds that an event has scheduled.
    pub(super) build_review: Instant,
    pub(super) failing: FailingAgents,
    pub(super) launches: Launches,
    pub(super) strays: Strays,
    pub(super) host_names: HostNames,
    pub(super) revocable: Revocable,
    pub(super) readiness: Arc<Readiness>,
    /// The tasks in `readiness`, including those whose update is still waiting for the log.
    pub(super) unready_seen: BTreeSet<TaskId>,
    pub(super) routes: Routes,
    /// The job at which an unfinished history pruning pass resumes.
    pub(super) prune_cursor: Option<JobKey>,
}

impl Engine {
    /// Starts a term by rebuilding the in-memory state from the tables.
    pub(super) fn begin(&mut self, now: Now) {
        let tables = Arc::clone(&self.committed);
        let options = Arc::clone(&self.context.options);
        self.leader.disconnected_at = now.mono;
        self.leader.leading_since = now.mono;
        self.leader.holds = Holds::of(&self.head, self.context.options.executor_overhead);
        self.leader.per_host = PerHostJobs::of(&self.head);
        self.leader.pending = Pending::new(options.max_attempts_per_sec);
        self.context.ages = Ages::default();
        self.context.observe_clock(now);
        self.leader.host_names = HostNames::of(&tables);
        self.begin_resuming(now);
        for agent in tables.loaded_agents() {
            self.watch_agent(now, agent.clone(), None);
        }
        let at = |after: Duration| now.mono + after;
        let timers = &mut self.leader.timers;
        timers.set(at(timeouts::HOUSEKEEPING_INTERVAL), Timer::Housekeeping);
        timers.set(at(timeouts::OFFER_INTERVAL), Timer::Offers);
        timers.set(at(options.reconcile.0), Timer::Reconcile);
        timers.set(at(options.snapshot_interval), Timer::Snapshot);
        timers.set(at(options.update_pruning_interval), Timer::PruneUpdates);
        self.abort_superseded_updates(now);
        let pulses = &mut self.context.pulses;
        self.leader.updates.begin(now, &self.head, pulses);
        let timers = &mut self.leader.timers;
        timers.set(at(options.maintenance_interval), Timer::Maintenance);
        if self.head.maintenance_requests().next().is_some() {
            timers.set(at(timeouts::DRAIN_RESUME_DELAY), Timer::DrainPace);
        }
        timers.set(
            at(options.reconcile_implicitly.0),
            Timer::ReconcileImplicitly,
        );
        if let Some(delay) = options.preemption_initial_delay {
            timers.set(at(delay), Timer::Preemption);
        }
        self.begin_cron(now);
        self.begin_readiness(now);
        self.begin_routes(now);
    }

    /// Ends the term and drops the head.
    pub(super) fn step_down(&mut self) {
        let proposed = std::mem::take(&mut self.in_flight);
        for outgoing in proposed.into_iter().flat_map(|flight| flight.outbox) {
            self.reject(outgoing, SubmitError::Unknown);
        }
        // Changes that were not proposed have certainly not happened.
        let open = std::mem::take(&mut self.open);
        for outgoing in open.outbox {
            self.reject(outgoing, SubmitError::NotReady);
        }
        self.replay = Some(Replay::from(Tables::clone(&self.committed)));
        self.head = Tables::clone(&self.committed);
        let ended = std::mem::take(&mut self.leader);
        self.context.probe_results.clear();
        self.context.pulses.clear();
        self.context.build_heartbeats.clear();
        self.context.drain_holds = Default::default();
        self.context.unknown_tasks.clear();
        self.context.kills_unknown = false;
        if let Some(token) = ended.restoring.and_then(Restoring::pending_token) {
            let result = Err(SubmitError::NotReady);
            self.effects.push_back(Effect::Reply { token, result });
        }
        for token in ended.snapshot_waiters {
            let result = Err(SubmitError::Unknown);
            self.effects.push_back(Effect::Reply { token, result });
        }
    }
}
