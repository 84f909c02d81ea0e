//! Messages that are held back until the preceding changes are learned.

use super::jobs::secrets;
use super::placement::capacity::is_revocable;
use super::step::{Outgoing, StepContext};
use super::{Effect, Engine, data};
use crate::command::SubmitError;
use aurora_model::{LaunchOrder, ScheduleStatus, ScheduledTask, TaskId};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::Tables;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// COMPAT: below this level, a host may return to an agent that never answers an executor that is down.
const LEADERLESS_RESTART_LEVEL: u32 = 10;

/// The effects that the caller has not polled yet.
#[derive(Debug, Default)]
pub(super) struct EffectQueue(VecDeque<Queued>);

#[derive(Debug)]
enum Queued {
    /// The order is built when it is polled. One entry releases thousands, each with a copy of its job.
    Launch(TaskId),
    Ready(Effect),
}

impl EffectQueue {
    pub(super) fn push_back(&mut self, effect: Effect) {
        self.0.push_back(Queued::Ready(effect));
    }

    pub(super) fn extend(&mut self, effects: impl IntoIterator<Item = Effect>) {
        self.0.extend(effects.into_iter().map(Queued::Ready));
    }

    fn back_mut(&mut self) -> Option<&mut Effect> {
        match self.0.back_mut()? {
            Queued::Launch(_) => None,
            Queued::Ready(effect) => Some(effect),
        }
    }
}

impl Engine {
    /// Returns the next effect.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        loop {
            let effect = match self.effects.0.pop_front()? {
                Queued::Launch(task) => self.launch(&task),
                Queued::Ready(effect) => Some(effect),
            };
            if effect.is_some() {
                return effect;
            }
        }
    }

    pub(super) fn reject(&mut self, outgoing: Outgoing, error: SubmitError) {
        if let Outgoing::Reply { token, .. } = outgoing {
            let result = Err(error);
            self.effects.push_back(Effect::Reply { token, result });
        }
    }

    /// Turns an outbox into effects.
    pub(super) fn release(&mut self, outbox: Vec<Outgoing>) {
        for outgoing in outbox {
            let effect = match outgoing {
                Outgoing::Acknowledge {
                    agent: to,
                    task,
                    sequence,
                } => match self.effects.back_mut() {
                    // Batch the acknowledgments for a reconnected agent into one command.
                    Some(Effect::Driver(DriverCommand::Acknowledge { agent, reports }))
                        if *agent == to =>
                    {
                        reports.push((task, sequence));
                        None
                    }
                    _ => Some(Effect::Driver(DriverCommand::Acknowledge {
                        agent: to,
                        reports: vec![(task, sequence)],
                    })),
                },
                Outgoing::QueryCoordinator(query) => Some(Effect::QueryCoordinator(query)),
                Outgoing::Changed(change) => {
                    self.follow_committed(&change);
                    Some(Effect::Changed(change))
                }
                Outgoing::Kill { agent, task } => {
                    // The task may have been reinstated while this order waited for the log.
                    let is_wanted = self.head.task(&task).is_some_and(|task| {
                        task.status == ScheduleStatus::Running
                            && task.agent.as_ref() == Some(&agent)
                    });
                    (!is_wanted).then_some(Effect::Driver(DriverCommand::Kill { agent, task }))
                }
                Outgoing::Launch { task } => {
                    self.effects.0.push_back(Queued::Launch(task));
                    None
                }
                Outgoing::Readiness(update) => {
                    self.apply_readiness(update);
                    None
                }
                Outgoing::RemoveData(instance) => {
                    self.effects.extend(self.removal_orders(&instance));
                    None
                }
                Outgoing::Reply { token, result } => Some(Effect::Reply { token, result }),
                Outgoing::Restored => Some(Effect::Restored),
            };
            self.effects.extend(effect);
        }
    }

    /// Returns the launch order for a task, addressed to its agent's current session.
    ///
    /// Returns `None` if the task no longer needs it or the agent is disconnected. When the agent reconnects, the task
    /// is found to be missing and is launched then.
    fn launch(&self, task: &TaskId) -> Option<Effect> {
        let task = self.head.task(task)?;
        let is_needed = task.status == ScheduleStatus::Assigned || secrets::may_lack_secrets(task);
        if !is_needed || task.config.container.unsupported().is_some() {
            return None;
        }
        let host = self.leader.hosts.get(task.agent.as_ref()?)?;
        if !host.connected || !host.can_run(&task.config) {
            return None;
        }
        // A task never starts without its secrets. It times out, and its replacement waits for them.
        let secrets = secrets::reader(&self.head, &self.context.options);
        let (values, runtime) = (secrets.values(&task.config).ok()?, &task.config.runtime);
        let entry = |key: &String, name: &String| Some((key.clone(), values.get(name)?.clone()));
        let variables = runtime.secrets.iter().map(|(key, it)| entry(key, &it.name));
        let named = runtime
            .named_secrets
            .iter()
            .map(|it| entry(&it.name, &it.name));
        Some(Effect::Driver(DriverCommand::Launch {
            agent: host.agent.clone(),
            session: host.session,
            order: Box::new(LaunchOrder {
                secret_values: variables.flatten().collect(),
                named_secret_values: named.flatten().collect(),
                is_outage: self.is_outage(task),
                ..order(task, &self.head, &self.context)
            }),
            task: Arc::clone(task),
        }))
    }

    /// Whether no instance serves, because the update that starts `task` has stopped a version that did not answer its
    /// probe with status 500.
    fn is_outage(&self, task: &ScheduledTask) -> bool {
        let tables = &self.head;
        let Some(record) = tables.updates().active_of(task.job()) else {
            return false;
        };
        if record.update().initial.is_empty() || !is_on_trial(task, tables) {
            return false;
        }
        let mut active = tables.active_tasks_of_job(task.job());
        if active.any(|it| it.status == ScheduleStatus::Running) {
            return false;
        }
        let probe_results = self.context.probe_results.get(task.job());
        tables.tasks_of_job(task.job()).any(|old| {
            let probe_result = probe_results.and_then(|it| it.get(&old.id));
            crate::updates::is_working_old_task(record, old)
                && probe_result.is_none_or(|it| it.status != 500)
        })
    }
}

fn order(task: &ScheduledTask, tables: &Tables, context: &StepContext) -> LaunchOrder {
    let (config, options) = (&task.config, &context.options);
    let executor = config.executor.as_ref();
    let pairs = config
        .metadata
        .iter()
        .map(|m| (m.key.clone(), m.value.clone()));
    LaunchOrder {
        task: task.id.clone(),
        job: task.job().clone(),
        instance: task.instance,
        executor: executor.and_then(|e| e.name.clone()).unwrap_or_default(),
        data: executor.and_then(|e| e.data.clone()).unwrap_or_default(),
        resources: config.resources,
        ports: task.ports.clone(),
        metadata: pairs.collect(),
        is_revocable: is_revocable(config, options),
        feature_level: context.level,
        container: config.container.clone(),
        setup: options.executor.clone(),
        uris: config.fetcher_uris.iter().cloned().collect(),
        // Only the scheduler needs `is_per_host`.
        runtime: aurora_model::RuntimeConfig {
            is_per_host: false,
            ..config.runtime.clone()
        },
        secret_values: BTreeMap::new(),
        named_secret_values: BTreeMap::new(),
        existing_data: data::existing(tables, task),
        is_secondary: task.is_secondary,
        is_on_trial: is_on_trial(task, tables),
        is_outage: false,
        data_claims: data::claims(tables, task),
        seed_task: data::seed::seed_task(tables, task).map(|it| it.id.clone()),
        round: data::rounds::round_start_time(tables, task.job()),
        restarts_without_leader: context.level >= LEADERLESS_RESTART_LEVEL
            && config.is_service
            && config.runtime.is_short_form()
            && config.runtime.temporary.is_none(),
    }
}

/// Whether a task runs a version that its update has yet to prove, or runs on a host that a drain has yet to prove.
fn is_on_trial(task: &ScheduledTask, tables: &Tables) -> bool {
    // Only HTTP ports use the flag.
    if !task.config.runtime.has_http_port() && task.config.runtime.domains.is_empty() {
        return false;
    }
    let Some(record) = tables.updates().active_of(task.job()) else {
        // A drain's replacement must serve as well as the task that it would stop.
        return task.is_secondary;
    };
    let update = record.update();
    // A scale-up adds instances of a version that the job already runs, so there is nothing to prove.
    let mut others = tables.active_tasks_of_job(task.job());
    let is_known = update.initial.is_empty() && others.any(|it| !update.affects(it.instance));
    update.desired_config(task.instance) == Some(&task.config) && !is_known
}
