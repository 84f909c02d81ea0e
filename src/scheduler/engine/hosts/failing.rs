//! Backoff for hosts that lose tasks soon after launch.
//!
//! A host with a full disk or a broken executor always has free capacity, and would attract task after task while other
//! hosts could run them. After a loss, the host is therefore paused with exponential backoff starting at one second;
//! then a single trial task tests it. Because the task itself may be at fault, the pause applies only to identical
//! tasks until the host also loses a task of a second job. This state exists only in memory and is reset on failover.

use crate::timers::Timer;
use crate::{Engine, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::{AgentId, ScheduleStatus, ScheduledTask, TaskConfig, TaskReport, TaskState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The recovery state of a host that has lost tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AgentHealth {
    /// The host lost its last task.
    Lost,
    /// A trial task has been placed on the host.
    OnTrial,
    /// The trial task is running.
    Proven,
}

/// The recent losses of a host.
#[derive(Debug)]
struct Losses {
    /// Number of consecutive losses. Losses within one backoff period count once.
    count: u32,
    last: Instant,
    pause: Duration,
    /// No affected task is placed on the host before this time.
    until: Instant,
    health: AgentHealth,
    /// The configurations of the latest lost tasks of at most two jobs.
    lost: Vec<Arc<TaskConfig>>,
}

/// The hosts that have recently lost tasks.
#[derive(Debug, Default)]
pub(crate) struct FailingAgents(BTreeMap<AgentId, Losses>);

impl FailingAgents {
    /// Whether a host is paused for this configuration.
    pub(crate) fn is_closed(&self, agent: &AgentId, config: &TaskConfig, now: Now) -> bool {
        let losses = self.0.get(agent);
        losses.is_some_and(|losses| now.mono < losses.until && losses.apply_to(config))
    }

    /// Records a placement on a host. If it starts a trial, returns the time until which other tasks wait for the
    /// outcome.
    pub(crate) fn record_placement(
        &mut self,
        agent: &AgentId,
        config: &TaskConfig,
        now: Now,
    ) -> Option<Instant> {
        let losses = self.0.get_mut(agent);
        let losses = losses.filter(|it| it.health != AgentHealth::Proven && it.apply_to(config))?;
        losses.health = AgentHealth::OnTrial;
        losses.until = now.mono + timeouts::FAILING_HOST_TRIAL;
        Some(losses.until)
    }

    /// Returns the hosts that are paused for this configuration.
    pub(crate) fn closed(&self, config: &TaskConfig, now: Now) -> impl Iterator<Item = &AgentId> {
        let closed = self.0.iter();
        let closed = closed.filter(move |(_, it)| now.mono < it.until && it.apply_to(config));
        closed.map(|(agent, _)| agent)
    }
}

impl Losses {
    fn apply_to(&self, config: &TaskConfig) -> bool {
        let same = |lost: &Arc<TaskConfig>| std::ptr::eq(&**lost, config) || **lost == *config;
        self.lost.len() > 1 || self.lost.iter().any(same)
    }
}

impl Engine {
    /// Updates a host's health from a task report. `before` is the task before the report was applied.
    pub(crate) fn update_host_health(
        &mut self,
        now: Now,
        before: &ScheduledTask,
        report: &TaskReport,
    ) {
        use ScheduleStatus::{Assigned, Running, Starting};
        let Some(agent) = &before.agent else {
            return;
        };
        let began = before.last_event_at().unwrap_or_default();
        let is_launch = matches!(before.status, Assigned | Starting);
        let is_new = is_launch
            || before.status == Running
                && self.context.ages.of(now, began) < timeouts::EARLY_LOSS_WINDOW;
        let losses = self.leader.failing.0.get_mut(agent);
        let losses =
            losses.filter(|it| it.health != AgentHealth::Proven && it.apply_to(&before.config));
        match (report.state, losses) {
            (TaskState::Lost, _) if is_new => self.record_loss(now, agent, &before.config),
            // Without an earlier loss, the failure would be attributed to the task.
            (TaskState::Failed, Some(_)) if is_launch => {
                self.record_loss(now, agent, &before.config);
            }
            (TaskState::Running | TaskState::Finished, Some(losses))
                if is_launch && now.mono >= losses.last + losses.pause =>
            {
                (losses.health, losses.until) = (AgentHealth::Proven, now.mono);
                self.reopen(now, agent);
            }
            _ => {}
        }
    }

    fn record_loss(&mut self, now: Now, agent: &AgentId, config: &Arc<TaskConfig>) {
        let losses = self
            .leader
            .failing
            .0
            .entry(agent.clone())
            .or_insert(Losses {
                count: 0,
                last: now.mono,
                pause: Duration::ZERO,
                until: now.mono,
                health: AgentHealth::Proven,
                lost: Vec::new(),
            });
        if now.mono.since(losses.last) >= timeouts::FAILING_HOST_RESET {
            (losses.count, losses.pause) = (0, Duration::ZERO);
            losses.lost.clear();
        }
        losses.lost.retain(|lost| lost.job != config.job);
        losses.lost.insert(0, Arc::clone(config));
        losses.lost.truncate(2);
        // Tasks placed before the first loss are counted together with it.
        if losses.count == 0 || now.mono >= losses.last + losses.pause {
            losses.pause = timeouts::FAILING_HOST_BACKOFF.next(losses.pause, &mut self.context.rng);
            (losses.count, losses.last) = (losses.count + 1, now.mono);
        }
        losses.health = AgentHealth::Lost;
        losses.until = losses.last + losses.pause;
        let (at, agent) = (losses.until, agent.clone());
        self.leader.timers.set(at, Timer::Pause { agent });
    }

    /// Resumes a host if its backoff has expired.
    pub(crate) fn pause_ends(&mut self, now: Now, agent: &AgentId) {
        let losses = self.leader.failing.0.get_mut(agent);
        if let Some(losses) = losses.filter(|losses| losses.until <= now.mono) {
            // The trial task was not lost.
            if losses.health == AgentHealth::OnTrial {
                losses.health = AgentHealth::Proven;
            }
            self.reopen(now, agent);
        }
    }

    /// Lets groups that skipped the host retry it.
    pub(crate) fn reopen(&mut self, now: Now, agent: &AgentId) {
        self.leader.hosts.touch(agent);
        self.on_capacity_freed(now);
    }

    /// Resets the backoff of a host whose agent has restarted, since it may have been repaired.
    pub(crate) fn reset_backoff(&mut self, agent: &AgentId) {
        self.leader.failing.0.remove(agent);
    }
}
