//! Machines that lose tasks soon after their start get no new ones for a while.
//!
//! A machine with a full disk or a broken executor always has room, and would be given task after
//! task while others could run them. So after a loss it pauses, for a second at first and longer
//! each time; then one task shows whether the machine works again. As the fault may be the task's
//! own, the pause holds only for equal tasks until tasks of a second job are lost there. All this
//! is only in memory: a new leader begins without it.

use super::Engine;
use super::timers::Timer;
use aurora_base::backoff::Backoff;
use aurora_base::clock::{Instant, Now};
use aurora_model::{AgentId, ScheduleStatus, ScheduledTask, TaskConfig, TaskReport, TaskState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The first pause, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// How long other tasks wait for the outcome of the first one after a pause.
const TRIAL: Duration = Duration::from_secs(10);

/// A task that is lost so soon after its start counts against its machine.
const SOON: Duration = Duration::from_secs(60);

/// A machine that has lost nothing for so long is trusted again.
const FORGIVEN: Duration = Duration::from_secs(600);

/// The trust that a machine runs what it is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AgentHealth {
    /// It has lost its last task.
    Lost,
    /// One task was given to it since.
    OnTrial,
    /// That task runs.
    Proven,
}

/// The losses of a machine.
#[derive(Debug)]
struct Losses {
    /// How many in a row, those of one pause counted once.
    count: u32,
    last: Instant,
    pause: Duration,
    /// Until then it gets nothing.
    until: Instant,
    trust: AgentHealth,
    /// The descriptions of lost tasks, the latest of each job; at most two.
    lost: Vec<Arc<TaskConfig>>,
}

/// The machines that have lost tasks lately.
#[derive(Debug, Default)]
pub(super) struct FailingAgents(BTreeMap<AgentId, Losses>);

impl FailingAgents {
    /// Whether a machine must not get such a task now.
    pub(super) fn is_closed(&self, agent: &AgentId, config: &TaskConfig, now: Now) -> bool {
        let losses = self.0.get(agent);
        losses.is_some_and(|losses| now.mono < losses.until && losses.concern(config))
    }

    /// Notes that such a task was given to a machine. If the machine has to prove itself, other
    /// tasks wait for the outcome until the time that is returned.
    pub(super) fn note_placed(
        &mut self,
        agent: &AgentId,
        config: &TaskConfig,
        now: Now,
    ) -> Option<Instant> {
        let losses = self.0.get_mut(agent);
        let losses = losses.filter(|it| it.trust != AgentHealth::Proven && it.concern(config))?;
        losses.trust = AgentHealth::OnTrial;
        losses.until = now.mono + TRIAL;
        Some(losses.until)
    }

    /// The machines that must not get such a task now.
    pub(super) fn closed(&self, config: &TaskConfig, now: Now) -> impl Iterator<Item = &AgentId> {
        let closed = self.0.iter();
        let closed = closed.filter(move |(_, it)| now.mono < it.until && it.concern(config));
        closed.map(|(agent, _)| agent)
    }
}

impl Losses {
    fn concern(&self, config: &TaskConfig) -> bool {
        let same = |lost: &Arc<TaskConfig>| std::ptr::eq(&**lost, config) || **lost == *config;
        self.lost.len() > 1 || self.lost.iter().any(same)
    }
}

impl Engine {
    /// Judges a machine by its report about a task, which was as `before`.
    pub(super) fn judge_machine(&mut self, now: Now, before: &ScheduledTask, report: &TaskReport) {
        use ScheduleStatus::{Assigned, Running, Starting};
        let Some(agent) = &before.agent else {
            return;
        };
        let began = before.last_event_at().unwrap_or_default();
        let is_launch = matches!(before.status, Assigned | Starting);
        let is_new =
            is_launch || before.status == Running && self.context.ages.of(now, began) < SOON;
        let losses = self.failing.0.get_mut(agent);
        let losses =
            losses.filter(|it| it.trust != AgentHealth::Proven && it.concern(&before.config));
        match (report.state, losses) {
            (TaskState::Lost, _) if is_new => self.note_loss(now, agent, &before.config),
            // Without an earlier loss this would be the task's own fault.
            (TaskState::Failed, Some(_)) if is_launch => {
                self.note_loss(now, agent, &before.config);
            }
            (TaskState::Running | TaskState::Finished, Some(losses))
                if is_launch && now.mono >= losses.last + losses.pause =>
            {
                (losses.trust, losses.until) = (AgentHealth::Proven, now.mono);
                self.reopen(now, agent);
            }
            _ => {}
        }
    }

    fn note_loss(&mut self, now: Now, agent: &AgentId, config: &Arc<TaskConfig>) {
        let losses = self.failing.0.entry(agent.clone()).or_insert(Losses {
            count: 0,
            last: now.mono,
            pause: Duration::ZERO,
            until: now.mono,
            trust: AgentHealth::Proven,
            lost: Vec::new(),
        });
        if now.mono.since(losses.last) >= FORGIVEN {
            (losses.count, losses.pause) = (0, Duration::ZERO);
            losses.lost.clear();
        }
        losses.lost.retain(|lost| lost.job != config.job);
        losses.lost.insert(0, Arc::clone(config));
        losses.lost.truncate(2);
        // Tasks that it was given before the first loss count with that one.
        if losses.count == 0 || now.mono >= losses.last + losses.pause {
            let pauses = Backoff::new(PAUSES.0, PAUSES.1);
            losses.pause = pauses.next(losses.pause, &mut self.context.rng);
            (losses.count, losses.last) = (losses.count + 1, now.mono);
        }
        losses.trust = AgentHealth::Lost;
        losses.until = losses.last + losses.pause;
        let (at, agent) = (losses.until, agent.clone());
        self.timers.set(at, Timer::Pause { agent });
    }

    /// Ends a pause if its time is over.
    pub(super) fn pause_ends(&mut self, now: Now, agent: &AgentId) {
        let losses = self.failing.0.get_mut(agent);
        if let Some(losses) = losses.filter(|losses| losses.until <= now.mono) {
            // The task that it was given to try was not lost.
            if losses.trust == AgentHealth::OnTrial {
                losses.trust = AgentHealth::Proven;
            }
            self.reopen(now, agent);
        }
    }

    /// Lets tasks that were kept from the machine try it again.
    fn reopen(&mut self, now: Now, agent: &AgentId) {
        self.machines.touch(agent);
        self.room_was_made(now);
    }

    /// Forgets the losses of a machine whose agent was started again: somebody may have repaired
    /// it.
    pub(super) fn trust_again(&mut self, agent: &AgentId) {
        self.failing.0.remove(agent);
    }
}
