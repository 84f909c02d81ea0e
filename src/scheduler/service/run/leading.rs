//! Leadership: starting, ending and handing over terms, and tracking the current leader.

use super::{Loop, RunError};
use crate::port::LogPort;
use async_channel::Sender;
use aurora_base::clock::{self, Instant};
use aurora_base::version::FEATURE_LEVEL_FLOOR;
use aurora_engine::view::Lifecycle;
use aurora_net::rt;
use aurora_replog::Ballot;
use aurora_storage::{Leader, Tables};
use std::sync::Arc;

use crate::timeouts;

/// A term that this scheduler leads.
#[derive(Clone, Copy, Debug)]
pub(super) struct Term {
    pub(super) ballot: Ballot,
    /// Time at which the term is handed over (`-max_leading_duration`).
    ends: Instant,
    /// Deadline for registering with the Mesos master, if there is one.
    pub(super) registered_by: Option<Instant>,
    hand_over: HandOver,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HandOver {
    /// Commands are rejected while entries in flight drain, until this deadline.
    Draining(Instant),
    No,
    /// The handover has been requested from the log.
    InProgress,
}

/// Warns about cron jobs in another zone. Unlike in upstream, they do not follow a change of `-cron_timezone`.
fn warn_of_cron_zones(tables: &Tables, zone: &str) {
    let mut others = tables
        .cron_jobs()
        .filter(|cron| cron.job.cron_timezone.is_none() && *cron.zone != *zone);
    if let Some(first) = others.next() {
        log::warn!(
            "-cron_timezone is {zone}, but {} cron job(s) keep the zone in which they were first scheduled, \
             such as {} ({}); to change it, set the job's cron_timezone, or deschedule and schedule it again",
            others.count() + 1,
            first.job.key,
            first.zone
        );
    }
}

impl<L: LogPort> Loop<L> {
    pub(super) fn lead(&mut self, ballot: Ballot) -> Result<(), RunError> {
        if self.stood_down.is_some() {
            return Ok(());
        }
        // ORDER: before the engine writes anything.
        self.check_level();
        if let Some(level) = self.outdated {
            return Err(RunError::Outdated(level));
        }
        // The engine writes whatever the floor allows. At a lower level, snapshots would silently omit some of it.
        assert!(
            self.log.feature_level() >= FEATURE_LEVEL_FLOOR,
            "the log reaches the floor before it announces a term"
        );
        if self.term.is_some() {
            self.step_down();
        }
        self.follow_keys();
        if !self.may_lead(ballot) {
            return Ok(());
        }
        let now = clock::both();
        self.engine.handle_leading(now)?;
        self.announce(now, ballot);
        self.keep_key(now);
        self.term = Some(Term {
            ballot,
            ends: now.mono + self.options.max_leading,
            registered_by: self.options.awaits_master.map(|delay| now.mono + delay),
            hand_over: HandOver::No,
        });
        self.metrics.leads(now.mono);
        self.enter(Lifecycle::LeaderAwaitingRegistration);
        // ORDER: the driver reads the tables when it accepts agents.
        self.publish_tables(Arc::clone(self.engine.tables()));
        self.begin_term(ballot.round);
        let tables = self.engine.tables();
        log::info!(
            "leading in term {} with {} tasks",
            ballot.round,
            tables.task_count()
        );
        warn_of_cron_zones(tables, self.engine.cron_zone());
        self.handle.set_ready(true);
        self.handle.subscribers().wake();
        Ok(())
    }

    /// Stops leading for good once a restore has replaced the log.
    pub(super) fn check_successor(&mut self) {
        let Some(successor) = self.log.successor().filter(|_| self.stood_down.is_none()) else {
            return;
        };
        let cause = format!("the cluster was restored at {}", successor.leader);
        log::error!("this scheduler stands down: {cause}; 'aurora host join' adds this host to it");
        self.stood_down = Some(cause.into());
        if self.term.is_some() {
            self.step_down();
        }
        (self.stale, self.urgent) = (true, true);
    }

    pub(super) fn step_down(&mut self) {
        log::warn!("no longer the leader");
        self.handle.set_ready(false);
        self.term = None;
        self.engine.handle_discarded();
        self.reclaimer.free(self.snapshot.take());
        self.latency.fail_all();
        self.driver.step_down();
        self.reads.fail_all();
        self.handle.subscribers().disconnect_all();
        self.enter(Lifecycle::StoragePrepared);
    }

    /// Hands over a term that has reached its maximum duration, if another scheduler can lead.
    pub(super) fn limit_term(&mut self, now: Instant) {
        let is_alone = self.log.is_alone();
        let max = self.options.max_leading;
        let Some(term) = &mut self.term else {
            return;
        };
        match term.hand_over {
            HandOver::No if now >= term.ends && is_alone => {
                // Upstream's scheduler exits here so that another takes over, but there is no other.
                log::info!(
                    "led for {max:?}; remaining the leader because there is no other scheduler"
                );
                term.ends = now + max;
            }
            HandOver::No if now >= term.ends => {
                log::info!("led for {max:?}; handing over leadership");
                term.hand_over = HandOver::Draining(now + timeouts::SHUTDOWN_DRAIN);
                self.handle.set_ready(false);
            }
            HandOver::Draining(until) if self.engine.is_idle() || now >= until => {
                term.hand_over = HandOver::InProgress;
                let handover = hand_over(Arc::clone(&self.log), self.handover_sender.clone());
                rt::spawn("hand over", handover).detach();
            }
            HandOver::No | HandOver::Draining(_) | HandOver::InProgress => {}
        }
    }

    /// Returns the next deadline of [`Loop::limit_term`] or [`Loop::check_registration`].
    pub(super) fn term_deadline(&self) -> Instant {
        let Some(term) = &self.term else {
            return Instant::NEVER;
        };
        let ends = match term.hand_over {
            HandOver::Draining(until) => until,
            HandOver::No => term.ends,
            HandOver::InProgress => Instant::NEVER,
        };
        ends.min(term.registered_by.unwrap_or(Instant::NEVER))
    }

    /// Resumes leading if the handover failed. If it succeeded, a log event ends the term.
    pub(super) fn handed_over(&mut self, succeeded: bool) {
        let next = clock::now() + self.options.max_leading;
        if let Some(term) = &mut self.term
            && term.hand_over == HandOver::InProgress
            && !succeeded
        {
            log::info!("remaining the leader: no other scheduler is ready to take over");
            term.hand_over = HandOver::No;
            term.ends = next;
            self.handle.set_ready(true);
        }
    }

    /// Hands over leadership before shutdown, so that the others need not wait for a timeout.
    pub(super) async fn hand_over_on_shutdown(&mut self) {
        if self.term.is_none() || self.log.is_alone() {
            return;
        }
        match rt::timeout(timeouts::HANDOVER, self.log.hand_over()).await {
            Ok(true) => log::info!("stepped down: handing over leadership to another scheduler"),
            Ok(false) | Err(_) => log::info!(
                "no other scheduler is ready to take over; a new leader will be elected shortly if a quorum is running"
            ),
        }
    }

    /// Writes this leader's addresses to the log.
    fn announce(&mut self, now: clock::Now, ballot: Ballot) {
        self.announced = self.log.advertised(&self.options.address);
        let leader = Leader {
            term: ballot.round,
            http: self.announced.clone(),
            agents: self.log.advertised(&self.options.agents_address),
        };
        self.engine.announce(now, leader);
    }

    /// Announces this leader again once the cluster has adopted its new name.
    pub(super) fn follow_address(&mut self, now: clock::Now) {
        if let Some(term) = self.term
            && self.announced != self.log.advertised(&self.options.address)
        {
            self.announce(now, term.ballot);
        }
    }

    /// Updates the known leader while following, for the web UI and for redirecting agents.
    pub(super) fn update_known_leader(&mut self) {
        let leader = match self.term {
            Some(_) => None,
            None => self.find_leader(),
        };
        if leader != self.known_leader {
            if self.term.is_none() {
                match &leader {
                    Some(leader) => log::info!("the leader is {}", leader.http),
                    None => log::info!("no leader is known"),
                }
            }
            self.driver
                .set_leader(leader.as_ref().map(|l| l.agents.clone()));
            self.known_leader = leader;
            self.stale = true;
            self.urgent = true;
        }
    }

    /// Returns the leader recorded in the tables, if the log presumes it alive.
    pub(super) fn find_leader(&self) -> Option<Arc<Leader>> {
        let round = self.log.leader().filter(|_| self.stood_down.is_none())?;
        let leader = self.engine.followed()?.leader()?;
        (leader.term == round).then(|| Arc::clone(leader))
    }
}

pub(super) async fn hand_over<L: LogPort>(log: Arc<L>, result: Sender<bool>) {
    let went = rt::timeout(timeouts::HANDOVER, log.hand_over()).await;
    if result.send(went.unwrap_or(false)).await.is_err() {
        log::debug!("the scheduler stopped during a leadership handover");
    }
}
