//! Start and end of a leadership term.

use super::cron::CronQueue;
use super::expiry::{HOUSEKEEPING_INTERVAL, OFFER_INTERVAL};
use super::pending::Pending;
use super::preempt::Preemption;
use super::restore::Restoring;
use super::timers::{Timer, Timers};
use super::{Affinity, Coordination, Effect, Engine, FailingAgents, HostNames, Revocable, Strays};
use crate::command::SubmitError;
use aurora_base::clock::Now;
use aurora_domain::age::Ages;
use aurora_domain::placement::HostIndex;
use aurora_storage::{Replay, Tables};
use std::sync::Arc;
use std::time::Duration;

/// Time for agents to connect to a new leader before drains continue.
const DRAIN_RESUME_DELAY: Duration = Duration::from_secs(5);

impl Engine {
    /// Starts a term by rebuilding the in-memory state from the tables.
    pub(super) fn begin(&mut self, now: Now) {
        let tables = Arc::clone(&self.committed);
        let options = Arc::clone(&self.context.options);
        self.context.ages = Ages::default();
        self.context.observe_clock(now);
        self.host_names = HostNames::of(&tables);
        self.begin_resuming(now);
        for agent in tables.loaded_agents() {
            self.watch_agent(now, agent.clone(), None);
        }
        let at = |after: Duration| now.mono + after;
        self.timers
            .set(at(HOUSEKEEPING_INTERVAL), Timer::Housekeeping);
        self.timers.set(at(OFFER_INTERVAL), Timer::Offers);
        self.timers.set(at(options.reconcile.0), Timer::Reconcile);
        self.timers
            .set(at(options.snapshot_interval), Timer::Snapshot);
        self.timers
            .set(at(options.update_pruning_interval), Timer::PruneUpdates);
        self.abort_superseded_updates(now);
        let pulses = &mut self.context.pulses;
        self.updates.begin(now, &self.head, pulses);
        self.timers
            .set(at(options.maintenance_interval), Timer::Maintenance);
        if self.head.maintenance_requests().next().is_some() {
            self.timers.set(at(DRAIN_RESUME_DELAY), Timer::DrainPace);
        }
        self.timers.set(
            at(options.reconcile_implicitly.0),
            Timer::ReconcileImplicitly,
        );
        if let Some(delay) = options.preemption_initial_delay {
            self.timers.set(at(delay), Timer::Preemption);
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
        self.hosts = HostIndex::default();
        self.cron = CronQueue::default();
        self.pending = Pending::new(self.context.options.max_attempts_per_sec);
        self.resuming = None;
        self.timers = Timers::default();
        self.updates = super::ActiveUpdates::default();
        self.context.pulses.clear();
        self.context.unknown_tasks.clear();
        self.context.kills_unknown = false;
        self.snapshot = None;
        if let Some(token) = self.restoring.take().and_then(Restoring::pending_token) {
            let result = Err(SubmitError::NotReady);
            self.effects.push_back(Effect::Reply { token, result });
        }
        for token in std::mem::take(&mut self.snapshot_waiters) {
            let result = Err(SubmitError::Unknown);
            self.effects.push_back(Effect::Reply { token, result });
        }
        self.coordination = Coordination::default();
        self.unavailable.clear();
        self.blocked_ports.clear();
        self.preemption = Preemption::default();
        self.affinity = Affinity::default();
        self.limit_counts = super::LimitCounts::default();
        self.failing = FailingAgents::default();
        self.strays = Strays::default();
        self.revocable = Revocable::default();
        self.readiness = Arc::default();
        self.unready_seen.clear();
        self.routes = super::Routes::default();
    }
}
