//! Checks the scheduler's decisions against the log and the agents, independently of the engine.

use crate::agents::Agent;
use aurora_model::{
    Cause, InstanceId, ScheduleStatus, ScheduledTask, TaskId, TaskState, UpdateKey, UpdateStatus,
};
use aurora_protocol::routes::RouteTable;
use aurora_storage::stored::{Record, decode};
use aurora_storage::{Op, Tables, UpdateOp};
use aurora_validator::Validator;
use std::collections::BTreeMap;

/// A broken guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// A serving task was stopped although the batch size was used up.
    TooManyDown,
    /// An update continued after an instance exceeded its failure limit.
    FailureIgnored,
    /// A task that serves on an unreachable host lost its route.
    RouteDropped,
    /// With `overlap` and enough room, a serving task was stopped before its replacement had been ready.
    StoppedBeforeStart,
    /// An old task was killed at a switch, instead of staying as a standby.
    StandbyKilled,
    /// A rollback has not restored the last version that passed.
    WrongWayBack,
    /// A replacement that had not taken over was not killed when its update ended.
    ReplacementLeft,
    /// The validator has found a fault, such as a second replacement of one instance.
    InvalidLog,
    NoEnd,
    /// The instances do not have the configuration that the update's state implies.
    WrongEnd,
    GoodReleaseFailed,
    BadReleaseDeployed,
    NoConvergence,
    /// A run was placed again, although a connected agent had its result.
    RunRepeated,
    /// A job kept failing on one host beside others that could run it.
    FailedHostChosen,
}

#[derive(Default)]
pub struct Checker {
    /// The result of the committed entries.
    pub tables: Tables,
    pub validator: Validator,
    /// Whether the hosts can hold a replacement beside every task.
    pub has_room: bool,
    /// The runs that have finished, with their hosts.
    pub finished: BTreeMap<TaskId, usize>,
    /// The task that the latest handover has displaced.
    displaced: Option<TaskId>,
    /// The last task that represented each instance on a host.
    placed: BTreeMap<InstanceId, TaskId>,
    /// The crashes of the latest update's tasks.
    crashes: BTreeMap<InstanceId, i32>,
}

fn is_running(agent: &Agent, task: &TaskId) -> bool {
    agent
        .tasks
        .get(task)
        .is_some_and(|it| it.state == TaskState::Running)
}

fn has_run(task: &ScheduledTask) -> bool {
    let mut events = task.events.iter();
    events.any(|it| it.status == ScheduleStatus::Running)
}

impl Checker {
    /// Applies an entry, at the moment of its decisions.
    pub fn entry(&mut self, entry: &[u8], agents: &[Agent]) -> Result<(), Violation> {
        let Record::Ops { ops, .. } = decode(entry).unwrap() else {
            return Ok(());
        };
        for op in &ops {
            match op {
                Op::Update(UpdateOp::Start { .. }) => self.crashes.clear(),
                Op::Assign { task, .. } => {
                    let ancestor = self.tables.task(task).unwrap().ancestor.as_ref();
                    let host = ancestor.and_then(|it| self.finished.get(it));
                    if host.is_some_and(|it| agents[*it].connected.is_some()) {
                        return Err(Violation::RunRepeated);
                    }
                }
                Op::HandOver { task } => {
                    let new = self.tables.task(task).unwrap();
                    let old = self.tables.active_instance(new.job(), new.instance);
                    self.displaced = old.map(|it| it.id.clone());
                }
                Op::SetStatus { task, event, .. } => {
                    let task = self.tables.task(task).unwrap().clone();
                    match (event.status, event.cause) {
                        (ScheduleStatus::Killing, Some(Cause::Update)) => {
                            self.check_kill(&task, agents)?
                        }
                        (
                            ScheduleStatus::Draining | ScheduleStatus::Killing,
                            Some(Cause::Drain),
                        ) => self.check_move(&task, agents)?,
                        (ScheduleStatus::Failed, _) => self.count_crash(&task),
                        _ => {}
                    }
                }
                _ => {}
            }
            self.tables.apply(op).unwrap();
            if let Op::Assign { task, .. } | Op::HandOver { task } = op
                && let task = self.tables.task(task).unwrap()
                && task.agent.is_some()
                && !task.is_secondary
                && task.config.is_service
            {
                self.placed.insert(task.instance, task.id.clone());
            }
        }
        self.displaced = None;
        self.validator.entry(entry);
        if !self.validator.faults().is_empty() {
            return Err(Violation::InvalidLog);
        }
        let mut tasks = self.tables.exposed_tasks();
        let is_moving = |task: &ScheduledTask| {
            let old = self.tables.active_instance(task.job(), task.instance);
            let old = old.filter(|it| !it.status.is_stopping());
            old.and_then(|it| self.tables.maintenance(it.host.as_ref()?))
                .is_some()
        };
        if self.tables.updates().active().next().is_none()
            && tasks
                .any(|it| it.is_secondary && it.status != ScheduleStatus::Killing && !is_moving(it))
        {
            return Err(Violation::ReplacementLeft);
        }
        Ok(())
    }

    fn count_crash(&mut self, task: &ScheduledTask) {
        let record = self.tables.updates().active().next();
        let desired = record.and_then(|it| it.update().desired.as_ref());
        if desired.is_some_and(|it| it.config == task.config) {
            *self.crashes.entry(task.instance).or_default() += 1;
        }
    }

    fn check_move(&self, victim: &ScheduledTask, agents: &[Agent]) -> Result<(), Violation> {
        let is_up = |task: &ScheduledTask| agents.iter().any(|it| is_running(it, &task.id));
        let is_cancelled = victim.is_secondary && self.displaced.as_ref() != Some(&victim.id);
        if is_cancelled
            || !self.has_room
            || victim.status != ScheduleStatus::Running
            || !is_up(victim)
        {
            return Ok(());
        }
        let successor = self.tables.active_instance(victim.job(), victim.instance);
        let has_moved = successor.is_some_and(|it| it.id != victim.id && is_up(it));
        has_moved.then_some(()).ok_or(Violation::StoppedBeforeStart)
    }

    fn check_kill(&self, victim: &ScheduledTask, agents: &[Agent]) -> Result<(), Violation> {
        let is_cancelled = victim.is_secondary && self.displaced.as_ref() != Some(&victim.id);
        if is_cancelled || !agents.iter().any(|agent| is_running(agent, &victim.id)) {
            return Ok(());
        }
        let record = self.tables.updates().active().next().unwrap();
        let update = record.update();
        let successor = self.tables.active_instance(victim.job(), victim.instance);
        if update.settings.switch
            && record.status() == UpdateStatus::RollingForward
            && victim.status == ScheduleStatus::Running
            && update.initial_config(victim.instance) == Some(&victim.config)
            && successor
                .is_some_and(|it| it.id != victim.id && it.status == ScheduleStatus::Running)
        {
            return Err(Violation::StandbyKilled);
        }
        if successor.is_some_and(|it| it.id != victim.id && has_run(it)) {
            return Ok(());
        }
        if update.settings.overlap && self.has_room && has_run(victim) {
            return Err(Violation::StoppedBeforeStart);
        }
        let is_up = |task: &ScheduledTask| {
            let mut reachable = agents.iter().filter(|agent| !agent.is_partitioned);
            task.status != ScheduleStatus::Killing
                && reachable.any(|agent| is_running(agent, &task.id))
        };
        let tasks = self.tables.active_tasks_of_job(victim.job());
        let up = tasks
            .filter(|task| task.id != victim.id && is_up(task))
            .count();
        let down = update.desired.as_ref().unwrap().count() as usize - up;
        let allowed = if update.settings.switch {
            1
        } else {
            update.settings.group_size as usize
        };
        if down > allowed {
            return Err(Violation::TooManyDown);
        }
        Ok(())
    }

    /// Checks the state after a leader has done all that is due.
    pub fn check_idle(
        &self,
        routes: Option<&RouteTable>,
        agents: &[Agent],
    ) -> Result<(), Violation> {
        if let Some(record) = self.tables.updates().active().next() {
            let limit = record.update().settings.max_per_instance_failures;
            if record.status() == UpdateStatus::RollingForward
                && self.crashes.values().any(|it| *it > limit)
            {
                return Err(Violation::FailureIgnored);
            }
        }
        let Some(routes) = routes else {
            return Ok(());
        };
        for task in self.placed.values().filter_map(|id| self.tables.task(id)) {
            let is_cut_off = agents
                .iter()
                .any(|it| it.is_partitioned && is_running(it, &task.id));
            let mut backends = routes.routes.iter().flat_map(|route| &route.backends);
            if has_run(task) && is_cut_off && !backends.any(|it| it.task == task.id) {
                return Err(Violation::RouteDropped);
            }
        }
        Ok(())
    }

    /// Checks the configurations with which an update has left the instances.
    pub fn check_end(&self, key: &UpdateKey) -> Result<(), Violation> {
        let record = self.tables.updates().get(key).unwrap();
        let update = record.update();
        let groups = match record.status() {
            UpdateStatus::RolledForward => update.desired.as_slice(),
            UpdateStatus::RolledBack => &update.initial,
            _ => &[],
        };
        let is_right = groups.iter().all(|group| {
            let mut tasks = group
                .instances()
                .map(|i| self.tables.active_instance(&key.job, i));
            tasks.all(|task| task.is_some_and(|it| it.config == group.config))
        });
        is_right.then_some(()).ok_or(Violation::WrongEnd)
    }
}
