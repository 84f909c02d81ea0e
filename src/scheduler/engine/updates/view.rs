//! The engine's state as an updater sees it, and the explanation of a failure.

use super::super::Engine;
use super::overlap;
use crate::jobs::per_host::Vacancies;
use crate::view::Forecast;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::format;
use aurora_model::{
    AgentId, InstanceId, ScheduleStatus, ScheduledTask, TaskConfig, TaskId, UpdateFailure,
    UpdateFailureCause as Cause,
};
use aurora_policy::lifecycle::is_presumed_lost;
use aurora_policy::placement::PendingReason;
use aurora_policy::update::{Availability, InjectedBug, JobView, TurnOutcome, overlap_conflict};
use aurora_storage::UpdateRecord;
use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::time::Duration;

/// The job of an update, for the duration of one turn.
pub(super) struct UpdatedJob<'a> {
    pub(super) engine: &'a Engine,
    pub(super) record: &'a UpdateRecord,
    pub(super) now: Now,
    forecast: OnceCell<Forecast>,
    pub(super) is_batch_ready: OnceCell<bool>,
    pub(super) silent_hosts: OnceCell<Vec<(AgentId, Duration)>>,
    /// Whether the instances cannot complete yet, because the verdict on their requests is still open.
    pub(super) has_open_verdict: OnceCell<bool>,
    /// Whether one more replacement of a switch fits.
    has_room: OnceCell<bool>,
    vacancies: OnceCell<Vacancies<'a>>,
    /// The latest forecast for tasks without data, which holds for all that share their configuration.
    placeable: Cell<Option<(*const TaskConfig, bool)>>,
}

impl<'a> UpdatedJob<'a> {
    pub(super) fn new(engine: &'a Engine, record: &'a UpdateRecord, now: Now) -> Self {
        Self {
            engine,
            record,
            now,
            forecast: OnceCell::new(),
            is_batch_ready: OnceCell::new(),
            silent_hosts: OnceCell::new(),
            has_open_verdict: OnceCell::new(),
            has_room: OnceCell::new(),
            vacancies: OnceCell::new(),
            placeable: Cell::new(None),
        }
    }

    pub(super) fn forecast(&self) -> &Forecast {
        self.forecast.get_or_init(|| self.engine.forecast())
    }

    /// Unlike routing, an update must not assume that an agent is well until it has connected to this leader.
    fn is_reachable(&self, agent: &AgentId) -> bool {
        match self.engine.leader.hosts.get(agent) {
            Some(host) => host.connected,
            // Only on Mesos is an unknown host assumed reachable: Mesos does not announce a host with nothing to offer.
            None => {
                let options = &self.engine.context.options;
                options.agent_reconnect_timeout.is_none() || InjectedBug::TrustUnseenAgents.is_on()
            }
        }
    }

    pub(super) fn is_reachable_task(&self, task: &ScheduledTask) -> bool {
        task.agent
            .as_ref()
            .is_some_and(|agent| self.is_reachable(agent))
    }

    /// Whether an unplaced task's instance may still be running on a host that cannot be reached.
    fn needs_absent_host(&self, task: &ScheduledTask) -> bool {
        let (head, hosts) = (&self.engine.head, &self.engine.leader.hosts);
        if let Some(pin) = head.pin_of(task) {
            return crate::data::pinned_host(pin, head, hosts).is_none();
        }
        let Some(ancestor) = task.ancestor.as_ref().and_then(|id| head.task(id)) else {
            return false;
        };
        // Only a task that was given up without word from its agent can still be running.
        if !is_presumed_lost(ancestor) {
            return false;
        }
        ancestor
            .agent
            .as_ref()
            .is_some_and(|agent| !self.is_reachable(agent))
    }

    /// Returns the hosts that are left for the instances of a per-host job that have no task.
    fn vacancies(&self) -> &Vacancies<'a> {
        let (engine, job) = (self.engine, &self.record.key().job);
        let find = || Vacancies::after_unplaced(&engine.head, &engine.connections(self.now), job).0;
        self.vacancies.get_or_init(find)
    }

    /// Returns the message for the event that ends a direction, if it has one.
    pub(super) fn explain_outcome(&self, outcome: &TurnOutcome) -> Option<String> {
        match outcome {
            TurnOutcome::Failed(failure) => Some(self.explain(failure)),
            TurnOutcome::Succeeded => self.watch_summary(),
            TurnOutcome::Pause | TurnOutcome::Working => None,
        }
    }

    fn explain(&self, failure: &UpdateFailure) -> String {
        let instance = failure.instance;
        let task = self.active_task(instance);
        let name = match task.as_ref().and_then(|task| task.host.as_ref()) {
            Some(host) => format!("instance {instance} on {host}"),
            None => format!("instance {instance}"),
        };
        let status = task
            .as_ref()
            .map_or(ScheduleStatus::Pending, |task| task.status);
        let detail = task.as_ref().and_then(|task| self.detail(task));
        let detail = detail.map(|text| format!(": {text}")).unwrap_or_default();
        let deadline = self.record.update().settings.progress_deadline();
        let deadline = format::duration(deadline.unwrap_or_default());
        match failure.cause {
            Cause::TaskExited => format!("Latest failure: instance {instance} exited."),
            Cause::BuildFailed => format!("{name} could not be built"),
            Cause::FailedRequests => self.describe_traffic(),
            Cause::CrashLoop => format!("{name} is in a crash loop{detail}"),
            Cause::Unplaceable if status == ScheduleStatus::Running => {
                let new = self.record.update().desired.as_ref();
                let misfit =
                    new.and_then(|group| self.forecast().misfit(&group.config, instance + 1));
                let reason = misfit.map(|(_, reason)| reason);
                let reason = reason.as_deref().unwrap_or("does not fit on any host");
                format!("{name} keeps running, because the new version {reason}")
            }
            Cause::Unplaceable => format!("{name} does not fit on any host{detail}"),
            Cause::NotReady => {
                format!("{name} is not ready after {deadline}; it is {status}{detail}")
            }
            Cause::HostUnreachable => format!("{name} needs a host that cannot be reached{detail}"),
            Cause::InstanceDown => format!(
                "{name} is still down after {deadline}, so no other instance can be stopped; it is {status}{detail}"
            ),
        }
    }

    /// Returns why a task is in its state.
    fn detail(&self, task: &ScheduledTask) -> Option<String> {
        if let Some(restarting) = self.engine.leader.updates.restarting.get(&task.id) {
            return Some(restarting.latest.describe());
        }
        // The last event of a running task says that it is ready, even if it no longer is.
        match (task.status, self.availability(task)) {
            (ScheduleStatus::Running, Availability::Down) => {
                return Some("it fails its check".to_owned());
            }
            (ScheduleStatus::Running, Availability::Unknown) => {
                return Some("its host cannot be reached".to_owned());
            }
            _ => {}
        }
        let pending = &self.engine.leader.pending;
        let group = match task.status {
            ScheduleStatus::Pending => pending.group_of(task),
            _ => None,
        };
        let text = match group.and_then(|id| pending.get(id)) {
            Some(group) => PendingReason::join(&self.engine.reasons(group, self.now), ", "),
            None => task.events.last()?.message.as_ref()?.to_string(),
        };
        if text.is_empty() {
            return None;
        }
        Some(text)
    }
}

impl JobView for UpdatedJob<'_> {
    fn active_task(&self, instance: InstanceId) -> Option<Arc<ScheduledTask>> {
        let job = &self.record.key().job;
        let task = self.engine.head.active_instance(job, instance)?;
        Some(Arc::clone(self.task_to_watch(task)))
    }

    fn active_tasks(&self) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        self.engine.head.active_tasks_of_job(&self.record.key().job)
    }

    fn task(&self, id: &TaskId) -> Option<&Arc<ScheduledTask>> {
        self.engine.head.task(id)
    }

    fn availability(&self, task: &ScheduledTask) -> Availability {
        let is_unknown = match &task.agent {
            Some(agent) => task.status == ScheduleStatus::Partitioned || !self.is_reachable(agent),
            None => self.needs_absent_host(task),
        };
        if is_unknown {
            return Availability::Unknown;
        }
        if self.engine.is_down(self.now, task) {
            return Availability::Down;
        }
        Availability::Up
    }

    fn will_place(&self, task: &ScheduledTask) -> bool {
        // Another instance runs two tasks during its overlap, and frees the room of one after its handover.
        let mut secondary = self.engine.head.secondary_tasks(task.job());
        if secondary.any(|other| other.instance != task.instance && other.agent.is_some()) {
            return true;
        }
        let forecast = self.forecast();
        // A pinned task fits only on the host of its data, so it cannot use the result cached for its configuration.
        if self.engine.head.is_pinned(task) {
            return forecast.will_place(task);
        }
        let config = Arc::as_ptr(&task.config);
        if let Some((known, will_place)) = self.placeable.get()
            && known == config
        {
            return will_place;
        }
        let will_place = forecast.will_place(task);
        self.placeable.set(Some((config, will_place)));
        will_place
    }

    fn can_replace(&self, old: &ScheduledTask, config: &Arc<TaskConfig>) -> bool {
        let (head, hosts) = (&self.engine.head, &self.engine.leader.hosts);
        // With `overlap`, the replacement may already occupy its room.
        if overlap::replacement(head, old.job(), old.instance).is_some() {
            return true;
        }
        if self.keeps_for_ports(old) {
            return false;
        }
        // Mesos does not announce a full host, so the forecast cannot see the room that `old` would free.
        if let Some(agent) = &old.agent
            && hosts.get(agent).is_none()
        {
            return true;
        }
        let new = ScheduledTask {
            config: Arc::clone(config),
            ..old.clone()
        };
        self.forecast().will_place_without(&new, old)
    }

    fn needs_task(&self, instance: InstanceId, config: &TaskConfig) -> bool {
        !config.runtime.is_per_host || self.vacancies().clone().claim(instance, config)
    }

    fn is_on_failed_host(&self, task: &ScheduledTask) -> bool {
        // Only per-host instances are skipped on a failed host. Others can move to another host.
        if !task.config.runtime.is_per_host {
            return false;
        }
        let is_gone = |agent| !self.is_reachable(agent) && !self.engine.expects_agents(self.now);
        if task.status != ScheduleStatus::Partitioned && !task.agent.iter().any(is_gone) {
            return false;
        }
        // If all hosts have failed, skipping them would let the update succeed without having run anywhere.
        self.vacancies().is_served
    }

    fn waits_for_reports(&self) -> bool {
        self.waits_for_ports() || self.waits_for_counts()
    }

    fn has_replacement(&self, instance: InstanceId) -> bool {
        let new = overlap::replacement(&self.engine.head, &self.record.key().job, instance);
        new.is_some_and(|task| task.agent.is_some())
    }

    fn can_start_beside(&self, task: &ScheduledTask, config: &TaskConfig) -> bool {
        // Treat a task on an unreachable host as serving, whatever its last state. A switch has all instances in one
        // batch, so unlike plain `overlap` it could otherwise stop all such tasks at once.
        let is_cut_off = task.agent.is_some() && !self.is_reachable_task(task);
        if !is_cut_off && !overlap::may_be_serving(task) {
            return false;
        }
        overlap::may_start_beside(&self.engine.head, task, config)
            && *self.has_room.get_or_init(|| self.room(config, 1) > 0)
    }

    fn room(&self, config: &TaskConfig, wanted: usize) -> usize {
        let mut initial = self.record.update().initial.iter();
        if initial.any(|old| overlap_conflict(&old.config, config).is_some()) {
            return 0;
        }
        let used = self.engine.head.consumption(config.job.role());
        let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
        self.forecast().switch_room(config, wanted, &used) as usize
    }

    fn is_freeing_room(&self) -> bool {
        let mut tasks = self.engine.head.secondary_tasks(&self.record.key().job);
        tasks.any(|task| task.status == ScheduleStatus::Killing && self.is_reachable_task(task))
    }

    fn traffic_failure(&self) -> Option<UpdateFailure> {
        self.judge_probe().or_else(|| self.judge_traffic())
    }

    fn expects_agent(&self, task: &ScheduledTask) -> bool {
        task.status == ScheduleStatus::Running
            && self.engine.expects_agents(self.now)
            && self.availability(task) == Availability::Unknown
    }

    fn restarting_for(&self, task: &ScheduledTask) -> Option<Duration> {
        self.engine.restarting_for(self.now, task)
    }

    fn now(&self) -> Instant {
        self.now.mono
    }

    fn age(&self, at: Timestamp) -> Duration {
        self.engine.context.ages.of(self.now, at)
    }

    fn idle_time(&self) -> Duration {
        self.age(self.record.modified())
    }

    fn term_age(&self) -> Duration {
        self.now.mono.since(self.engine.leader.leading_since)
    }
}
