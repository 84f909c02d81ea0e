//! Applies operations to the tables and maintains the indexes.

use super::task::{clone_with_capacity, fresh, record};
use super::{AgentLoad, JobTasks, Tables};
use crate::op::{ApplyError, Op};
use crate::reply::CachedReply;
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_model::{
    AgentId, CronJob, CronRun, InstanceId, JobKey, NamedPorts, ScheduledTask, TaskConfig,
    TaskEvent, TaskId,
};
use std::sync::Arc;

/// A callback that receives the old and new values of a task that was created, changed or removed.
type Observer<'a> = &'a mut dyn FnMut(Option<Arc<ScheduledTask>>, Option<Arc<ScheduledTask>>);

impl Tables {
    /// Increments the version after a log entry has been applied.
    pub fn advance(&mut self) {
        self.version += 1;
    }

    /// Sets the version, when loading a snapshot.
    pub fn set_version(&mut self, version: u64) {
        self.version = version;
    }

    /// Sets [`Tables::level`].
    pub fn set_level(&mut self, level: u32) {
        self.level = level;
    }

    /// Applies one operation deterministically.
    ///
    /// # Errors
    ///
    /// The operation does not apply; the tables are unchanged.
    pub fn apply(&mut self, op: &Op) -> Result<(), ApplyError> {
        self.apply_observed(op, &mut |_, _| {})
    }

    /// Applies one operation, and calls `observer` for each task that it affects.
    ///
    /// # Errors
    ///
    /// Same as [`Tables::apply`].
    #[expect(clippy::too_many_lines, reason = "one arm per operation")]
    pub fn apply_observed(&mut self, op: &Op, observer: Observer<'_>) -> Result<(), ApplyError> {
        match op {
            Op::AddTasks {
                config,
                tasks,
                event,
            } => self.add_tasks(config, tasks, event, observer)?,
            Op::AddSecondaryTask {
                config,
                instance,
                task,
                event,
            } => {
                let mut task = fresh(task.clone(), config, *instance, event);
                task.is_secondary = true;
                self.put_new(Arc::new(task), observer)?;
            }
            Op::HandOver { task } => self.hand_over(task, observer)?,
            Op::Assign {
                task,
                agent,
                host,
                ports,
                event,
            } => self.change(task, observer, |task| {
                task.agent = Some(agent.clone());
                task.host = Some(host.clone());
                task.ports.clone_from(ports);
                record(task, event);
            })?,
            Op::ForgetReplies { before } => self.expire_replies(*before),
            Op::NoteCronRun { job, run, cursor } => self.note_cron_run(job, run, *cursor)?,
            Op::RemoveCronJob { job } => drop(self.cron_jobs.remove(job)),
            Op::RemoveTask { task } => self.remove_task(task, observer)?,
            Op::ReplaceTask {
                ancestor,
                task,
                event,
            } => self.replace_task(ancestor, task, event, observer)?,
            Op::RestoreTask(task) => self.put_new(Arc::clone(task), observer)?,
            Op::SetReply { request, response } => self.cache_reply(request, response),
            Op::SetCronJob(job) => {
                self.cron_jobs.insert(job.job.key.clone(), Arc::clone(job));
            }
            Op::SetAgentKey(key) => (self.agent_key, self.framework_id) = (Some(key.into()), None),
            Op::SetFrameworkId(id) => (self.agent_key, self.framework_id) = (None, Some(id.into())),
            Op::RemoveHost { host } => {
                self.hosts.remove(host);
            }
            Op::SetRemovedHost(record) => self.removed_hosts.set(record),
            Op::ReadmitHost { host } => self.removed_hosts.remove(host),
            Op::SetHostKey(record) => self.keys.set(record),
            Op::RemoveHostKey(owner) => self.keys.remove(owner),
            Op::SetRotation(it) => self.keys.rotation = Some(Arc::clone(it)),
            Op::SetRestore(record) => self.restore = Arc::clone(record),
            Op::SetInvitation(it) => drop(self.invitations.insert(it.id, it.clone())),
            Op::RemoveInvitation { id } => drop(self.invitations.remove(id)),
            Op::SetClusterBackup(state) => self.cluster_backup = Arc::clone(state),
            Op::SetSetting(it) => {
                Arc::make_mut(&mut self.settings).insert(it.name.clone(), Arc::clone(it));
            }
            Op::RemoveSetting { name } => drop(Arc::make_mut(&mut self.settings).remove(name)),
            Op::SetAlert(it) => drop(self.alerts.insert(it.problem.key(), Arc::clone(it))),
            Op::RemoveAlert { kind, subject } => {
                drop(self.alerts.remove(&(*kind, subject.clone())))
            }
            Op::SetDataPin(pin) => self.data.set(pin),
            Op::RemoveDataPin { job, instance } => self.data.remove(&(job.clone(), *instance)),
            Op::SetLeader(leader) => self.leader = Some(Arc::new(leader.clone())),
            Op::SetHost(host) => {
                self.hosts.insert(Arc::clone(host));
            }
            Op::SetQuota { role, quota } => {
                self.quotas.insert(role.clone(), *quota);
            }
            Op::SetStatus {
                task,
                event,
                failed,
            } => self.change(task, observer, |task| {
                task.failure_count = task.failure_count.saturating_add(i32::from(*failed));
                record(task, event);
            })?,
            Op::RemoveMaintenance { host } => drop(self.maintenance.remove(host)),
            Op::SetMaintenance(request) => {
                let request = Arc::clone(request);
                self.maintenance.insert(request.host.clone(), request);
            }
            Op::SetSecret(secret) => self.secrets.insert(secret),
            Op::RemoveSecret { id, version } => self.secrets.remove(id, *version),
            Op::Update(op) => self.updates.apply(op)?,
            Op::Version(op) => self.apply_version_op(op)?,
        }
        Ok(())
    }

    fn add_tasks(
        &mut self,
        config: &Arc<TaskConfig>,
        tasks: &[(InstanceId, TaskId)],
        event: &TaskEvent,
        observer: Observer<'_>,
    ) -> Result<(), ApplyError> {
        for (_, id) in tasks {
            self.unknown(id)?;
        }
        for (instance, id) in tasks {
            self.put(
                Arc::new(fresh(id.clone(), config, *instance, event)),
                observer,
            );
        }
        Ok(())
    }

    fn hand_over(&mut self, id: &TaskId, observer: Observer<'_>) -> Result<(), ApplyError> {
        let new = self.known(id)?;
        if let Some(old) = self.active_instance(new.job(), new.instance) {
            self.change(&old.id.clone(), observer, |old| old.is_secondary = true)?;
        }
        self.change(id, observer, |new| new.is_secondary = false)
    }

    fn remove_task(&mut self, id: &TaskId, observer: Observer<'_>) -> Result<(), ApplyError> {
        self.known(id)?;
        let old = self.tasks.remove(id.as_str());
        self.index(old.as_deref(), None);
        observer(old, None);
        Ok(())
    }

    fn replace_task(
        &mut self,
        ancestor: &TaskId,
        id: &TaskId,
        event: &TaskEvent,
        observer: Observer<'_>,
    ) -> Result<(), ApplyError> {
        self.unknown(id)?;
        let old = self.known(ancestor)?;
        let mut new = fresh(id.clone(), &old.config, old.instance, event);
        new.failure_count = old.failure_count;
        new.is_secondary = old.is_secondary;
        new.ancestor = Some(ancestor.clone());
        self.put(Arc::new(new), observer);
        Ok(())
    }

    fn note_cron_run(
        &mut self,
        job: &JobKey,
        run: &CronRun,
        cursor: Timestamp,
    ) -> Result<(), ApplyError> {
        let known = self.cron_jobs.get(job);
        let known = known.ok_or_else(|| ApplyError::UnknownCronJob(job.clone()))?;
        let mut cron = CronJob::clone(known);
        cron.cursor = cron.cursor.max(cursor);
        cron.record_run(run.clone());
        self.cron_jobs.insert(job.clone(), Arc::new(cron));
        Ok(())
    }

    fn cache_reply(&mut self, request: &str, response: &CachedReply) {
        let response = Arc::new(response.clone());
        self.reply_ages.insert((response.at, request.to_owned()));
        if let Some(old) = self
            .cached_replies
            .insert(request.to_owned(), Arc::clone(&response))
            && old.at != response.at
        {
            self.reply_ages.remove(&(old.at, request.to_owned()));
        }
    }

    fn expire_replies(&mut self, before: Timestamp) {
        while let Some((at, request)) = self.reply_ages.get_min().cloned() {
            if at >= before {
                break;
            }
            self.reply_ages.remove_min();
            self.cached_replies.remove(&request);
        }
    }

    fn known(&self, id: &TaskId) -> Result<&Arc<ScheduledTask>, ApplyError> {
        let task = self.task(id);
        task.ok_or_else(|| ApplyError::UnknownTask(id.clone()))
    }

    fn unknown(&self, id: &TaskId) -> Result<(), ApplyError> {
        if self.task(id).is_some() {
            Err(ApplyError::TaskExists(id.clone()))
        } else {
            Ok(())
        }
    }

    /// Replaces a task with a modified copy. Existing references keep the old value.
    fn change(
        &mut self,
        id: &TaskId,
        observer: Observer<'_>,
        change: impl FnOnce(&mut ScheduledTask),
    ) -> Result<(), ApplyError> {
        let unknown = || ApplyError::UnknownTask(id.clone());
        let slot = self.tasks.get_mut(id.as_str()).ok_or_else(unknown)?;
        let mut new = clone_with_capacity(slot);
        change(&mut new);
        let new = Arc::new(new);
        let old = std::mem::replace(slot, Arc::clone(&new));
        self.index(Some(&old), Some(&new));
        observer(Some(old), Some(new));
        Ok(())
    }

    /// Stores a new task. Inserting without checking first saves a second traversal of the map.
    fn put_new(
        &mut self,
        task: Arc<ScheduledTask>,
        observer: Observer<'_>,
    ) -> Result<(), ApplyError> {
        if let Some(old) = self.tasks.insert(Arc::clone(&task)) {
            let id = task.id.clone();
            self.tasks.insert(old);
            return Err(ApplyError::TaskExists(id));
        }
        self.index(None, Some(&task));
        observer(None, Some(task));
        Ok(())
    }

    /// Stores a new or changed task, and updates every index.
    fn put(&mut self, task: Arc<ScheduledTask>, observer: Observer<'_>) {
        let old = self.tasks.insert(Arc::clone(&task));
        self.index(old.as_deref(), Some(&task));
        observer(old, Some(task));
    }

    /// Updates a task's index entries. Unchanged entries are not touched, and most task changes affect none.
    fn index(&mut self, old: Option<&ScheduledTask>, new: Option<&ScheduledTask>) {
        if let Some(old) = old {
            self.counts[old.status as usize] -= 1;
        }
        if let Some(new) = new {
            self.counts[new.status as usize] += 1;
        }
        let (was, is) = (old.map(JobIndexEntry::of), new.map(JobIndexEntry::of));
        if was != is {
            if let Some(old) = old {
                self.leave_job(old);
            }
            if let Some(new) = new {
                self.enter_job(new);
            }
        }
        let (was, is) = (
            old.and_then(AgentIndexEntry::of),
            new.and_then(AgentIndexEntry::of),
        );
        if was != is {
            if let Some(old) = old {
                self.leave_agent(old);
            }
            if let Some(new) = new {
                self.enter_agent(new);
            }
        }
        if let Some(job) = old.filter(|_| new.is_none()).map(ScheduledTask::job)
            && self.job(job).is_some_and(JobTasks::is_empty)
        {
            self.temporary.remove(job);
            self.jobs.remove(job.sort_key());
        }
    }

    pub(super) fn enter_job(&mut self, task: &ScheduledTask) {
        if task.status.is_terminal() {
            let at = task.last_event_at().unwrap_or_default();
            self.ended.insert((at, task.id.clone()));
        } else if !task.config.runtime.expose.is_empty() && task.config.runtime.temporary.is_none()
        {
            self.exposed.insert(task.id.clone());
        }
        let find = |other: &TaskId| self.tasks.get(other.as_str()).map(|other| &**other);
        let (key, fresh) = (task.job().sort_key(), || JobTasks::new(&task.config));
        if task.config.runtime.temporary.is_some() {
            self.temporary.insert(task.job().clone());
        }
        self.jobs.upsert(key, fresh, |job| job.enter(task, find));
    }

    fn leave_job(&mut self, task: &ScheduledTask) {
        let id = &task.id;
        if !task.config.runtime.expose.is_empty() {
            self.exposed.remove(id);
        }
        let Some(job) = self.jobs.get_mut(task.job().sort_key()).map(Arc::make_mut) else {
            return;
        };
        if task.status.is_terminal() {
            let ended = (task.last_event_at().unwrap_or_default(), id.clone());
            job.ended.remove(&ended);
            self.ended.remove(&ended);
        } else if job.active.get(&task.instance) == Some(id) {
            job.active.remove(&task.instance);
            job.usage.remove(&task.config);
        } else {
            job.others.remove(&(task.instance, id.clone()));
        }
    }

    fn enter_agent(&mut self, task: &ScheduledTask) {
        let Some(agent) = task.agent.as_ref().filter(|_| task.host.is_some()) else {
            return;
        };
        let (key, fresh) = (agent.as_str(), || AgentLoad::new(agent));
        if let Some(host) = self.agents.upsert(key, fresh, |load| load.enter(task)) {
            let agents = self.by_host.entry(host).or_default();
            agents.insert(agent.clone());
        }
    }

    fn leave_agent(&mut self, task: &ScheduledTask) {
        let Some(agent) = task.agent.as_ref().filter(|_| task.host.is_some()) else {
            return;
        };
        let Some(load) = self.agents.get_mut(agent.as_str()).map(Arc::make_mut) else {
            return;
        };
        if task.status.is_assigned() {
            load.tasks.remove(&task.id);
            let (resources, executors) = aurora_policy::temporary::reservation(&task.config);
            load.used = load.used.minus(resources);
            load.executors -= executors;
            if resources.cpus.0 != 0 {
                load.executors_with_cpu -= executors;
            }
            for port in task.ports.values() {
                load.ports.remove(port);
            }
        } else {
            load.ended.remove(&task.id);
        }
        if load.tasks.is_empty() && load.ended.is_empty() {
            for host in load.names() {
                if let Some(agents) = self.by_host.get_mut(host) {
                    agents.remove(agent);
                    if agents.is_empty() {
                        self.by_host.remove(host);
                    }
                }
            }
            self.agents.remove(agent.as_str());
        }
    }
}

/// The entry of a task in its job's index.
#[derive(PartialEq)]
enum JobIndexEntry {
    Active(InstanceId),
    Secondary(InstanceId),
    Ended(Timestamp),
}

impl JobIndexEntry {
    fn of(task: &ScheduledTask) -> Self {
        if task.status.is_terminal() {
            Self::Ended(task.last_event_at().unwrap_or_default())
        } else if task.is_secondary {
            Self::Secondary(task.instance)
        } else {
            Self::Active(task.instance)
        }
    }
}

/// The entry of a task in its agent's index.
#[derive(PartialEq)]
struct AgentIndexEntry<'a> {
    agent: &'a AgentId,
    host: Option<&'a ArcStr>,
    holds: bool,
    ports: &'a NamedPorts,
}

impl<'a> AgentIndexEntry<'a> {
    fn of(task: &'a ScheduledTask) -> Option<Self> {
        let agent = task.agent.as_ref()?;
        Some(Self {
            agent,
            host: task.host.as_ref(),
            holds: task.status.is_assigned(),
            ports: &task.ports,
        })
    }
}
