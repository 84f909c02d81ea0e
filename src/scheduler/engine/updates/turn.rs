//! Executes one turn of an update.

use super::super::Engine;
use super::super::step::Step;
use super::active::{Protection, Rolling};
use super::overlap;
use super::view::UpdatedJob;
use super::{instance_counter, lacks_pulse, pulse_expiry, set_status, set_status_after};
use crate::command::SlaRequest;
use crate::placement::reservations::fits_in_place;
use crate::step::Reason;
use aurora_base::clock::Now;
use aurora_model::{
    AgentId, Cause, InstanceId, InstanceKey, InstanceUpdateEvent, JobKey, ScheduleStatus,
    ScheduledTask, SlaPolicy, UpdateAction, UpdateStatus,
};
use aurora_policy::sla::{Permit, may_kill};
use aurora_policy::update::{
    Direction, InstanceAction, NextStep, Turn, TurnOutcome, awaiting, failed,
};
use aurora_storage::{Op, UpdateOp, UpdateRecord};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::timeouts;

const PULSE_TIMEOUT_MESSAGE: &str = "Pulses from external service have timed out.";

impl Engine {
    /// Advances all marked updates as far as possible.
    pub(crate) fn run_updates(&mut self, now: Now) {
        while !self.is_full() {
            let Some((job, instances)) = self.leader.updates.take(now.mono) else {
                break;
            };
            self.run_update(now, &job, instances);
        }
    }

    fn run_update(&mut self, now: Now, job: &JobKey, mut instances: BTreeSet<InstanceId>) {
        let Some(rolling) = self.leader.updates.rolling.get(job) else {
            return;
        };
        let Some(record) = self.head.updates().get(&rolling.key).cloned() else {
            return;
        };
        let update = record.update();
        if lacks_pulse(update, &self.context.pulses, now) {
            let (to, message) = (awaiting(record.status()), Some(PULSE_TIMEOUT_MESSAGE));
            return self.run_step(now, |step| set_status(step, &update.key, to, None, message));
        }
        if self.roll_back_for_port(now, &record) {
            return;
        }
        if self.hold_for_build(now, &record) {
            let at = now.mono + timeouts::UPDATE_POLL_INTERVAL;
            return self.leader.updates.mark_at(at, job.clone(), None);
        }
        // The updater is taken out of the engine, so that it can change while it borrows the rest.
        let Some(mut rolling) = self.leader.updates.rolling.remove(job) else {
            return;
        };
        let mut effects = TurnEffects::default();
        if rolling.pulse_check <= now.mono
            && let Some(ends) = pulse_expiry(update, &self.context.pulses)
        {
            rolling.pulse_check = ends;
            effects.later.push((ends.since(now.mono), None));
        }
        if rolling.next_poll <= now.mono
            && let Some(polled) = rolling.updater.polled()
        {
            rolling.next_poll = now.mono + timeouts::UPDATE_POLL_INTERVAL;
            effects.later.push((timeouts::UPDATE_POLL_INTERVAL, None));
            instances.extend(polled);
        }
        let view = UpdatedJob::new(self, &record, now);
        if update.settings.switch && view.is_batch_ready() {
            // A switch hands over its whole batch at once, so evaluate all replacements when the last one is ready.
            instances.extend(view.replacements().map(|task| task.instance));
        }
        let turn = rolling.updater.evaluate(instances, &view);
        let explanation = view.explain_outcome(&turn.outcome);
        let absent_standbys = view.absent_standbys();
        if let Some(examples) = view.failed_requests(&turn.outcome) {
            self.leader
                .updates
                .set_failed_requests(&update.key, examples);
        }
        let mut step = Step::new(now, &mut self.context, &self.head);
        apply_turn(&mut step, &mut rolling, &record, &turn, &mut effects);
        if turn.outcome == TurnOutcome::Working {
            overlap::kill(&mut step, absent_standbys);
        }
        apply_outcome(&mut step, &rolling, &record, turn.outcome, explanation);
        self.leader.updates.rolling.insert(job.clone(), rolling);
        let coordination = &mut self.leader.coordination;
        coordination.query(&mut step, effects.sla_requests);
        let done = step.done();
        for (pause, instance) in effects.later {
            self.leader
                .updates
                .mark_at(now.mono + pause, job.clone(), instance);
        }
        if let Some(hold) = self.reservation_time(&record) {
            self.reserve_for_updates(now, effects.reserved, hold);
        }
        self.apply_step(now, done);
    }

    /// Returns for how long the host of a stopped task is reserved for its replacement, if at all.
    fn reservation_time(&self, record: &UpdateRecord) -> Option<Duration> {
        if let Some(configured) = self.context.options.update_affinity {
            return Some(configured);
        }
        let desired = record.update().desired.as_ref()?;
        if desired.config.runtime.is_per_host {
            return Some(timeouts::PER_HOST_HOLD);
        }
        None
    }
}

/// The results of a turn other than table changes.
#[derive(Default)]
struct TurnEffects {
    /// Instance events that are not stored yet.
    events: Vec<InstanceUpdateEvent>,
    /// Instances to reevaluate after a delay.
    later: Vec<(Duration, Option<InstanceId>)>,
    /// Coordinator requests to send.
    sla_requests: Vec<SlaRequest>,
    /// Hosts to reserve for the instances that ran on them.
    reserved: Vec<(InstanceKey, AgentId)>,
}

/// Counts attempts to kill an instance that an SLA policy protects.
fn count_sla_kill(step: &mut Step<'_>, what: &str, task: &ScheduledTask) {
    let name = format!("updates_sla_kill_{what}_{}", task.job());
    step.context.count_job(task.job(), name, 1);
}

/// Executes the actions of a turn and stores its events.
fn apply_turn(
    step: &mut Step<'_>,
    rolling: &mut Rolling,
    record: &UpdateRecord,
    turn: &Turn,
    effects: &mut TurnEffects,
) {
    debug_assert!(rolling.key == *record.key(), "a turn belongs to one update");
    for act in &turn.actions {
        if let Some(action) = act.event
            && must_record(rolling, record, &effects.events, act.instance, action)
        {
            let event = instance_event(step, record, act.instance, action, None);
            effects.events.push(event);
        }
        // A failed update changes no further instances in this direction.
        if matches!(turn.outcome, TurnOutcome::Failed(_)) {
            continue;
        }
        if act.event == Some(rolling.updater.direction().started()) {
            skip_penalty(step, rolling, act.instance);
        }
        if act.event == Some(UpdateAction::UpdateFailed) {
            overlap::hand_back(step, record, act.instance);
        }
        // The instance is done, has failed, or has given up its turn.
        if act.step == NextStep::Nothing {
            overlap::kill_secondary(step, &rolling.key.job, act.instance);
        }
        apply_action(step, rolling, record, act, effects);
    }
    let events = std::mem::take(&mut effects.events);
    if !events.is_empty() {
        for event in &events {
            step.context.count(instance_counter(event.action), 1);
        }
        let key = rolling.key.clone();
        step.apply(Op::Update(UpdateOp::InstanceEvents { key, events }));
    }
}

/// Whether an instance event belongs in the update's history. `unsaved` has the earlier events of this turn.
fn must_record(
    rolling: &Rolling,
    record: &UpdateRecord,
    unsaved: &[InstanceUpdateEvent],
    instance: InstanceId,
    action: UpdateAction,
) -> bool {
    // After a pause or a failover, the new updater repeats the events of the previous one.
    if record.has_action(instance, action) {
        return false;
    }
    if action == rolling.updater.direction().started() {
        return true;
    }
    // An instance that needed no change has no start event, and gets none for its completion either.
    record.has_any_action(instance) || unsaved.iter().any(|earlier| earlier.instance == instance)
}

/// Transitions the update if the turn has ended or paused it. `explanation` describes its end.
fn apply_outcome(
    step: &mut Step<'_>,
    rolling: &Rolling,
    record: &UpdateRecord,
    outcome: TurnOutcome,
    explanation: Option<String>,
) {
    let explanation = explanation.as_deref();
    let (to, message, failure) = match outcome {
        TurnOutcome::Working => return,
        TurnOutcome::Pause => (
            UpdateStatus::RollForwardPaused,
            Some("Update auto paused"),
            None,
        ),
        TurnOutcome::Succeeded => match rolling.updater.direction() {
            Direction::Forward => (UpdateStatus::RolledForward, explanation, None),
            Direction::Back => (UpdateStatus::RolledBack, None, None),
        },
        TurnOutcome::Failed(failure) => {
            let rollback = record.update().settings.rollback_on_failure;
            (
                failed(record.status(), rollback),
                explanation,
                Some(failure),
            )
        }
    };
    set_status_after(step, &rolling.key, to, None, message, failure);
}

/// Clears the flapping penalty of an instance whose turn starts and that already has its target configuration.
/// Otherwise a rollback would wait minutes for a penalty from before the update.
fn skip_penalty(step: &mut Step<'_>, rolling: &Rolling, instance: InstanceId) {
    let task = step.tables.active_instance(&rolling.key.job, instance);
    if let Some(task) = task.cloned()
        && task.status == ScheduleStatus::Throttled
        && rolling.updater.target(instance) == Some(&task.config)
    {
        step.transition(&task.id, ScheduleStatus::Pending, Cause::Update.into());
    }
}

pub(super) fn instance_event(
    step: &Step<'_>,
    record: &UpdateRecord,
    instance: InstanceId,
    action: UpdateAction,
    message: Option<&str>,
) -> InstanceUpdateEvent {
    let last = record.events().last().map(|event| event.at);
    InstanceUpdateEvent {
        instance,
        at: step.now.wall.max(last.unwrap_or_default()),
        action,
        message: message.map(Into::into),
    }
}

fn apply_action(
    step: &mut Step<'_>,
    rolling: &mut Rolling,
    record: &UpdateRecord,
    act: &InstanceAction,
    effects: &mut TurnEffects,
) {
    let (job, instance) = (&record.key().job, act.instance);
    match act.step {
        NextStep::Nothing | NextStep::Wait => {}
        NextStep::Watch(rest) => effects.later.push((rest, Some(instance))),
        NextStep::Add => {
            if let Some(config) = rolling.updater.target(instance).cloned() {
                step.add_tasks(&config, std::iter::once(instance), Cause::Update.into());
            }
        }
        NextStep::StartBeside => {
            let task = step.tables.active_instance(job, instance).cloned();
            if let (Some(task), Some(next)) = (task, rolling.updater.target(instance)) {
                overlap::start_beside(step, &task, next, Cause::Update);
            }
        }
        NextStep::Kill => {
            if let Some(task) = step.tables.active_instance(job, instance).cloned() {
                replace(step, rolling, record, &task, effects);
            }
        }
    }
}

/// Takes the next step toward the end of an instance's current task.
fn replace(
    step: &mut Step<'_>,
    rolling: &mut Rolling,
    record: &UpdateRecord,
    task: &Arc<ScheduledTask>,
    effects: &mut TurnEffects,
) {
    let (instance, settings) = (task.instance, &record.update().settings);
    let next = rolling.updater.target(instance).cloned();
    // A switch starts its replacements earlier. If this instance has none by now, none can start beside its task.
    let tries_overlap = settings.overlap && !settings.switch;
    if tries_overlap
        && let Some(next) = &next
        && overlap::may_be_serving(task)
        && overlap::start_beside(step, task, next, Cause::Update)
    {
        return;
    }
    if !passes_sla_check(step, rolling, record, task, effects) {
        return;
    }
    let is_placed = overlap::hand_over(step, task, Cause::Update);
    // In a switch, the old task keeps running as a standby.
    if overlap::begin_watch(step, record, task) {
        return;
    }
    let reason = Reason::new(
        Cause::Update,
        format!("Killed for job update {}", record.key().id),
    );
    step.transition(&task.id, ScheduleStatus::Killing, reason);
    // A replacement that has a host does not need the room of the old task, and neither does a removed instance.
    if is_placed {
        return;
    }
    let Some(next) = next else {
        return;
    };
    if settings.switch && task.status == ScheduleStatus::Running {
        let action = rolling.updater.direction().started();
        let text = "No second task can run beside the previous one, so that stops first.";
        effects
            .events
            .push(instance_event(step, record, instance, action, Some(text)));
    }
    // Without a reservation, another job could take the room between the stop and the start.
    if let Some(agent) = &task.agent
        && task.status.is_assigned()
        && (next.runtime.is_per_host || fits_in_place(&task.config, &next))
    {
        let key = (task.job().clone(), instance);
        effects.reserved.push((key, agent.clone()));
    }
}

/// Whether a task may be killed now. If not, schedules a retry.
fn passes_sla_check(
    step: &mut Step<'_>,
    rolling: &mut Rolling,
    record: &UpdateRecord,
    task: &Arc<ScheduledTask>,
    effects: &mut TurnEffects,
) -> bool {
    let Some(policy) = sla_policy(rolling, record, task.instance) else {
        return true;
    };
    let instance = task.instance;
    let action = rolling.updater.direction().started();
    let protection = rolling.protected.get(&instance).copied();
    // A task change can cause a turn before the backoff ends. The retry is already scheduled.
    if let Some(Protection::Denied(_, until)) = protection
        && step.now.mono < until
    {
        return false;
    }
    let text = "Checking SLA before continuing.";
    if protection.is_none() && !has_event(record, instance, action, text) {
        let notice = instance_event(step, record, instance, action, Some(text));
        effects.events.push(notice);
    }
    count_sla_kill(step, "attempt", task);
    let permit = match protection {
        Some(Protection::Granted) => Permit::Granted,
        _ if task.status.is_assigned() => {
            let active = step.tables.active_tasks_of_job(task.job());
            let active = active.map(|task| &**task);
            may_kill(&step.context.options.sla, &policy, task, active, &|at| {
                step.age(at)
            })
        }
        // Killing a task that has no host yet takes nothing down.
        _ => Permit::Granted,
    };
    if permit == Permit::Granted {
        rolling.protected.remove(&instance);
        let text = "SLA check passed, continuing.";
        let notice = instance_event(step, record, instance, action, Some(text));
        effects.events.push(notice);
        count_sla_kill(step, "success", task);
        return true;
    }
    if let Permit::Coordinator { url, status_key } = permit {
        effects.sla_requests.push(SlaRequest {
            task: Arc::clone(task),
            url,
            status_key,
            countdown_ms: None,
        });
    }
    let last = match protection {
        Some(Protection::Denied(pause, _)) => pause,
        Some(Protection::Granted) | None => Duration::ZERO,
    };
    let backoff = step.context.options.sla_kill_retry;
    let pause = backoff.next(last, &mut step.context.rng);
    let until = step.now.mono + pause;
    let rejected = Protection::Denied(pause, until);
    rolling.protected.insert(instance, rejected);
    effects.later.push((pause, Some(instance)));
    false
}

/// Whether this event and message were already recorded for the instance since the update last started rolling.
pub(super) fn has_event(
    record: &UpdateRecord,
    instance: InstanceId,
    action: UpdateAction,
    text: &str,
) -> bool {
    let mut events = record.instance_events_since_change();
    events
        .any(|e| e.instance == instance && e.action == action && e.message.as_deref() == Some(text))
}

/// Returns the SLA policy that the update must respect for an instance, if any.
fn sla_policy(rolling: &Rolling, record: &UpdateRecord, instance: InstanceId) -> Option<SlaPolicy> {
    let update = record.update();
    if !update.settings.sla_aware {
        return None;
    }
    let config = match rolling.updater.direction() {
        Direction::Forward => update.desired.as_ref().map(|group| &group.config),
        Direction::Back => rolling.updater.target(instance),
    };
    config?.sla_policy.clone()
}
