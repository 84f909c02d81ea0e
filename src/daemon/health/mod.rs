//! The health monitor: evaluates the model every few seconds, publishes the problems and sends notifications.
//!
//! The leader stores an alert in the log, sends its message, and stores that it was delivered. A crash between the
//! last two steps repeats the message with the same ID. A missing leader cannot be stored, so each scheduler tracks
//! that problem in memory.

mod delivery;
mod sources;

use super::flags::SchedulerPlan;
use super::services::Services;
use crate::daemon::timeouts;
use aurora_api::Health;
use aurora_api::health::Tracker;
use aurora_base::clock::{self, Instant};
use aurora_engine::command::{AdminCommand, AlertChanges, Command};
use aurora_engine::view::Lifecycle;
use aurora_model::Problem;
use aurora_net::rt;
use aurora_storage::ReplyCode;
use delivery::{Delivered, Delivery};
use futures_lite::FutureExt;
use sources::Sources;
use std::collections::BTreeSet;
use std::time::Duration;

/// In a large cluster the interval is at least this multiple of the evaluation time, up to
/// [`timeouts::HEALTH_INTERVAL_MAX`].
const COST_FACTOR: u32 = 50;

/// Starts the monitor and returns a handle to its problems.
pub(super) fn start(plan: &SchedulerPlan, services: &Services) -> Health {
    let shutdown = services.shutdown.clone();
    let (health, delivery) = (Health::default(), Delivery::new(plan));
    let monitor = Monitor {
        sources: Sources::new(plan, services),
        health: health.clone(),
        leaderless: Tracker::new([], delivery.has_cluster_url()),
        delivery,
        term: None,
    };
    rt::spawn_dedicated(
        "health",
        async move { shutdown.wait().or(monitor.run()).await },
    )
    .detach();
    health
}

struct Monitor {
    sources: Sources,
    health: Health,
    delivery: Delivery,
    /// Tracks only a missing leader.
    leaderless: Tracker,
    /// Set while this scheduler is the leader.
    term: Option<Term>,
}

struct Term {
    number: u64,
    started: Instant,
    tracker: Tracker,
}

impl Monitor {
    async fn run(mut self) {
        loop {
            let next = rt::next_tick(self.evaluate());
            self.flush().await;
            while let Ok(delivered) =
                rt::timeout(next.since(clock::now()), self.delivery.next()).await
            {
                self.handle_delivered(delivered);
                self.flush().await;
            }
        }
    }

    fn follow_settings(&mut self) {
        self.delivery
            .set_options(&self.sources.settings.health.get());
        let leading = self.term.iter_mut().map(|it| &mut it.tracker);
        for tracker in leading.chain([&mut self.leaderless]) {
            tracker.set_has_cluster_url(self.delivery.has_cluster_url());
        }
    }

    /// Evaluates the health model and returns the interval until the next evaluation.
    fn evaluate(&mut self) -> Duration {
        let now = clock::both();
        // ORDER: read the view first, so that the tables are at least as new as the start of the term.
        let lifecycle = self.sources.scheduler.view().lifecycle;
        let tables = self.sources.scheduler.tables();
        self.follow_settings();
        let is_open = self.leaderless.problems().next().is_some();
        let evaluation = self.sources.evaluate_without_leader(is_open);
        self.leaderless.handle_evaluation(now, evaluation, &tables);
        let is_leading = matches!(
            lifecycle,
            Lifecycle::Active | Lifecycle::LeaderAwaitingRegistration
        );
        self.term
            .take_if(|it| !is_leading || it.number != tables.term());
        let mut problems = Vec::from_iter(self.leaderless.problems().cloned());
        if is_leading {
            let term = self.term.get_or_insert_with(|| Term {
                number: tables.term(),
                started: now.mono,
                tracker: Tracker::new(tables.alerts(), self.delivery.has_cluster_url()),
            });
            let open = term.tracker.problems().map(Problem::key).collect();
            let leading_for = now.mono.since(term.started);
            self.sources.update_housekeeping(&tables, leading_for);
            let evaluation = self
                .sources
                .evaluate_as_leader(now.wall, &tables, leading_for, &open);
            term.tracker.handle_evaluation(now, evaluation, &tables);
            problems.extend(term.tracker.problems().cloned());
            log_changes(&self.health.problems(), &problems);
        } else {
            problems.extend(Health::stored(&tables));
        }
        self.health.publish(tables.term(), problems);
        let is_settled = is_leading || self.sources.scheduler.view().leader.is_some();
        let mut trackers = self
            .term
            .iter()
            .map(|it| &it.tracker)
            .chain([&self.leaderless]);
        let is_idle = is_settled && trackers.all(Tracker::is_idle);
        let cost = clock::now().since(now.mono) * COST_FACTOR;
        cost.clamp(
            if is_idle {
                timeouts::HEALTH_IDLE_INTERVAL
            } else {
                timeouts::HEALTH_BUSY_INTERVAL
            },
            timeouts::HEALTH_INTERVAL_MAX,
        )
    }

    /// Stores the changed alerts, and starts the notifications that are due.
    async fn flush(&mut self) {
        let (scheduler, tables) = (&self.sources.scheduler, self.sources.scheduler.tables());
        self.leaderless.handle_saved(u32::MAX);
        for notification in self.leaderless.poll_notifications(clock::now()) {
            self.delivery.start(None, notification, &tables);
        }
        let Some(Term {
            number, tracker, ..
        }) = &mut self.term
        else {
            return;
        };
        let level = self.sources.log.feature_level();
        let (changed, removed) = tracker.unsaved(level);
        if !changed.is_empty() || !removed.is_empty() {
            let changes = AlertChanges {
                term: *number,
                changed,
                removed,
            };
            let command = Command::Admin(AdminCommand::StoreAlerts(changes));
            match rt::timeout(timeouts::HEALTH_LOG_ACCESS, scheduler.submit(None, command)).await {
                Ok(Ok(reply)) if reply.code == ReplyCode::Ok => tracker.handle_saved(level),
                _ => return,
            }
        }
        // The read confirms the term: a deposed leader must not send what its successor sends.
        if tracker.has_undelivered()
            && let Ok(Ok(tables)) = rt::timeout(timeouts::HEALTH_LOG_ACCESS, scheduler.read()).await
            && tables.term() == *number
        {
            for notification in tracker.poll_notifications(clock::now()) {
                self.delivery.start(Some(*number), notification, &tables);
            }
        }
    }

    fn handle_delivered(
        &mut self,
        Delivered {
            term,
            notification,
            outcome,
        }: Delivered,
    ) {
        let tracker = match (term, &mut self.term) {
            (None, _) => &mut self.leaderless,
            (Some(sender), Some(current)) if sender == current.number => &mut current.tracker,
            (Some(_), _) => return,
        };
        tracker.handle_outcome(clock::now(), &notification, outcome);
    }
}

fn log_changes(before: &[Problem], after: &[Problem]) {
    let [old, new] = [before, after].map(|it| BTreeSet::from_iter(it.iter().map(Problem::key)));
    for problem in after.iter().filter(|it| !old.contains(&it.key())) {
        log::info!("problem detected: {}", problem.summary);
    }
    for problem in before.iter().filter(|it| !new.contains(&it.key())) {
        log::info!("problem cleared: {}", problem.summary);
    }
}
