//! The tables: everything that the scheduler stores, with indexes.
//!
//! **Cost.** A task change traverses the task map once, and touches only the indexes whose entry for the task changes;
//! a transition to RUNNING touches none. Map values are small or behind an `Arc`, since a change copies the node that
//! holds them. A job's usage is maintained incrementally, since adding a job would otherwise scan every task of its
//! role. There may be millions of tasks, so event lists have no spare capacity.
//!
//! `change` applies operations, `task` modifies single tasks, `task_set` holds the tasks of a host, `trie` is the map
//! for the large tables, and `load` builds tables from a snapshot.

mod change;
mod deploys;
mod last_runs;
mod load;
mod snapshot;
mod task;
mod task_set;
mod trie;
mod versions;

pub use deploys::MixedApplication;

pub(super) use load::Loader;
pub use snapshot::Snapshot;

use super::alert::Alert;
use super::cluster_backup::ClusterBackup;
use super::data::{DataPin, DataPins};
use super::invitation::Invitation;
use super::keys::HostKeys;
use super::op::Leader;
use super::removed_hosts::RemovedHosts;
use super::reply::CachedReply;
use super::restore::RestoreRecord;
use super::secrets::Secrets;
use super::settings::Settings;
use super::updates::Updates;
use super::versions::JobRecord;
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_model::{
    AgentId, CronJob, HostAttributes, InstanceId, JobKey, MaintenanceRequest, ProblemKey, Quota,
    Resources, ScheduleStatus, ScheduledTask, TaskConfig, TaskId, TaskKind,
};
use aurora_policy::quota::Consumption;
use aurora_policy::temporary;
use imbl::{OrdMap, OrdSet};
use std::ops::Bound;
use std::sync::Arc;
use task_set::TaskSet;
use trie::{Keyed, Trie};

/// The state of the cluster at one point in time. A clone is cheap and immutable.
#[derive(Clone, Debug, Default)]
pub struct Tables {
    /// Number of log entries applied to these tables.
    version: u64,
    /// The feature level at which backups of these tables are written.
    level: u32,
    tasks: Trie<ScheduledTask>,
    jobs: Trie<JobTasks>,
    agents: Trie<AgentLoad>,
    /// Agents with any task, including terminal ones, by host name. The agent of a renamed host appears under every
    /// name that it has had since it last had no tasks.
    by_host: OrdMap<ArcStr, OrdSet<AgentId>>,
    /// Terminal tasks, ordered by the time of their last event.
    ended: OrdSet<(Timestamp, TaskId)>,
    /// Active tasks with exposed ports.
    exposed: OrdSet<TaskId>,
    /// The configurations of the jobs that keep their exposed ports while they have no task.
    port_holders: OrdMap<JobKey, Arc<TaskConfig>>,
    /// The keys of temporary tasks.
    temporary: OrdSet<JobKey>,
    counts: [i64; 19],
    quotas: OrdMap<String, Quota>,
    cron_jobs: OrdMap<JobKey, Arc<CronJob>>,
    hosts: Trie<HostAttributes>,
    cached_replies: OrdMap<String, Arc<CachedReply>>,
    reply_ages: OrdSet<(Timestamp, String)>,
    framework_id: Option<ArcStr>,
    agent_key: Option<ArcStr>,
    leader: Option<Arc<Leader>>,
    maintenance: OrdMap<String, Arc<MaintenanceRequest>>,
    updates: Updates,
    secrets: Secrets,
    records: Trie<JobRecord>,
    /// The encoded size of the configurations in `records`, by role.
    version_bytes: OrdMap<String, u64>,
    data: DataPins,
    removed_hosts: RemovedHosts,
    keys: HostKeys,
    restore: Arc<RestoreRecord>,
    invitations: OrdMap<u64, Invitation>,
    alerts: OrdMap<ProblemKey, Arc<Alert>>,
    cluster_backup: Arc<ClusterBackup>,
    settings: Settings,
}

impl Keyed for ScheduledTask {
    fn key(&self) -> &str {
        self.id.as_str()
    }
}

impl Keyed for JobTasks {
    fn key(&self) -> &str {
        self.job.sort_key()
    }
}

impl Keyed for AgentLoad {
    fn key(&self) -> &str {
        self.agent.as_str()
    }
}

impl Keyed for HostAttributes {
    fn key(&self) -> &str {
        &self.host
    }
}

/// The tasks of one job, with indexes.
#[derive(Clone, Debug)]
pub struct JobTasks {
    job: JobKey,
    parent: Option<JobKey>,
    active: OrdMap<InstanceId, TaskId>,
    ended: OrdSet<(Timestamp, TaskId)>,
    /// Active tasks that do not represent their instance: secondary tasks, and duplicates from a damaged backup.
    others: OrdSet<(InstanceId, TaskId)>,
    /// Resources that the tasks in `active` use.
    usage: Consumption,
}

impl JobTasks {
    fn new(config: &TaskConfig) -> Self {
        Self {
            job: config.job.clone(),
            parent: temporary::parent(config),
            active: OrdMap::new(),
            ended: OrdSet::new(),
            others: OrdSet::new(),
            usage: Consumption::default(),
        }
    }

    fn ids(&self) -> impl Iterator<Item = &TaskId> {
        let ended = self.ended.iter().map(|(_, id)| id);
        self.active_ids().chain(ended)
    }

    fn active_ids(&self) -> impl Iterator<Item = &TaskId> {
        let others = self.others.iter().map(|(_, id)| id);
        self.active.values().chain(others)
    }

    fn is_empty(&self) -> bool {
        self.active.is_empty() && self.ended.is_empty() && self.others.is_empty()
    }

    /// Adds a task to the indexes. `find` looks up the task that was previously active in its instance.
    fn enter<'a>(
        &mut self,
        task: &ScheduledTask,
        find: impl FnOnce(&TaskId) -> Option<&'a ScheduledTask>,
    ) {
        let id = &task.id;
        if task.status.is_terminal() {
            let at = task.last_event_at().unwrap_or_default();
            self.ended.insert((at, id.clone()));
            return;
        }
        if task.is_secondary {
            self.others.insert((task.instance, id.clone()));
            return;
        }
        self.usage.add(&task.config, 1);
        if let Some(displaced) = self.active.insert(task.instance, id.clone()) {
            if let Some(other) = find(&displaced) {
                self.usage.remove(&other.config);
            }
            self.others.insert((task.instance, displaced));
        }
    }

    /// Returns the job that these tasks belong to, if they are temporary.
    pub fn parent(&self) -> Option<&JobKey> {
        self.parent.as_ref()
    }

    /// Returns the resources that active tasks use.
    pub fn usage(&self) -> &Consumption {
        &self.usage
    }

    /// Returns the number of active tasks.
    pub fn active_count(&self) -> usize {
        self.active.len()
    }

    pub fn highest_active(&self) -> Option<InstanceId> {
        self.active.get_max().map(|(instance, _)| *instance)
    }

    /// Returns the terminal tasks with the time of their last event, oldest first.
    pub fn ended(&self) -> impl DoubleEndedIterator<Item = &(Timestamp, TaskId)> {
        self.ended.iter()
    }

    /// Returns the number of retained terminal tasks.
    pub fn ended_count(&self) -> usize {
        self.ended.len()
    }
}

/// The tasks of an agent, and the resources that they hold.
#[derive(Clone, Debug)]
pub struct AgentLoad {
    agent: AgentId,
    /// The host name at the time of the last assignment.
    host: Option<ArcStr>,
    /// The other host names since the agent last had no tasks. Usually empty.
    earlier: Vec<ArcStr>,
    tasks: TaskSet,
    /// The agent's terminal tasks.
    ended: TaskSet,
    used: Resources,
    executors: u32,
    /// The executors of tasks that reserve CPU.
    executors_with_cpu: u32,
    ports: OrdSet<u16>,
}

impl AgentLoad {
    fn new(agent: &AgentId) -> Self {
        Self {
            agent: agent.clone(),
            host: None,
            earlier: Vec::new(),
            tasks: TaskSet::default(),
            ended: TaskSet::default(),
            used: Resources::default(),
            executors: 0,
            executors_with_cpu: 0,
            ports: OrdSet::new(),
        }
    }

    /// Returns the resources used by the agent's tasks, excluding executor overhead.
    pub fn used(&self) -> Resources {
        self.used
    }

    /// Returns the overhead of all executors, given that of one.
    pub fn overhead(&self, each: Resources) -> Resources {
        Resources {
            cpus: each.times(self.executors_with_cpu).cpus,
            ..each.times(self.executors)
        }
    }

    /// Returns whether this port is assigned to one of the agent's tasks.
    pub fn has_port(&self, port: u16) -> bool {
        self.ports.contains(&port)
    }

    /// Returns the ports assigned to the agent's tasks.
    pub fn ports(&self) -> impl Iterator<Item = u16> + '_ {
        self.ports.iter().copied()
    }

    /// Returns the tasks that hold the agent's resources.
    pub fn tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.tasks.iter()
    }

    /// Returns the number of tasks that hold the agent's resources.
    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    /// Adds a task assigned to this agent. Returns the host name if it has changed; after a rename, the agent is
    /// indexed under both names.
    fn enter(&mut self, task: &ScheduledTask) -> Option<ArcStr> {
        let host = task.host.as_ref()?;
        if task.status.is_assigned() {
            self.tasks.insert(&task.id);
            let (resources, executors) = temporary::reservation(&task.config);
            self.used = self.used.plus(resources);
            self.executors += executors;
            if resources.cpus.0 != 0 {
                self.executors_with_cpu += executors;
            }
            self.ports.extend(task.ports.values().copied());
        } else {
            self.ended.insert(&task.id);
        }
        let is_known = self.host.as_ref() == Some(host);
        if is_known {
            return None;
        }
        self.earlier.retain(|earlier| earlier != host);
        self.earlier.extend(self.host.replace(host.clone()));
        Some(host.clone())
    }

    /// Returns the host names under which the agent is indexed.
    fn names(&self) -> impl Iterator<Item = &ArcStr> {
        self.host.iter().chain(&self.earlier)
    }
}

impl Tables {
    /// Returns the number of log entries applied to these tables.
    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn task(&self, id: &TaskId) -> Option<&Arc<ScheduledTask>> {
        self.tasks.get(id.as_str())
    }

    /// Returns all tasks, including terminal ones, ordered by ID.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        self.tasks.iter()
    }

    /// Returns the tasks after this ID, or all tasks for `None`, ordered by ID.
    pub fn tasks_after(&self, id: Option<&TaskId>) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        self.tasks.iter_after(id.map(TaskId::as_str))
    }

    /// Returns the active tasks that expose a port.
    pub fn exposed_tasks(&self) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        self.exposed.iter().filter_map(|id| self.task(id))
    }

    pub fn invitation(&self, id: u64) -> Option<&Invitation> {
        self.invitations.get(&id)
    }

    /// Returns the open and recently resolved problems.
    pub fn alerts(&self) -> impl Iterator<Item = &Arc<Alert>> {
        self.alerts.values()
    }

    /// Returns all invitations for new hosts.
    pub fn invitations(&self) -> impl Iterator<Item = &Invitation> {
        self.invitations.values()
    }

    /// Returns whether no job of any kind is stored, not even a finished one.
    pub fn is_blank(&self) -> bool {
        self.tasks.is_empty()
            && self.cron_jobs.is_empty()
            && self.updates.count() == 0
            && self.records.is_empty()
    }

    /// Returns the number of tasks.
    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    /// Returns all tasks of a job: active ones by instance, secondary ones, then terminal ones, oldest first.
    pub fn tasks_of_job(&self, job: &JobKey) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        let ids = self.job(job).into_iter().flat_map(|job| job.ids());
        ids.filter_map(|id| self.task(id))
    }

    /// Returns the active tasks of a job, ordered by instance. Excludes secondary tasks.
    pub fn active_tasks_of_job(&self, job: &JobKey) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        let ids = self.job(job).into_iter().flat_map(|j| j.active.values());
        ids.filter_map(|id| self.task(id))
    }

    /// Returns the active task that represents an instance.
    pub fn active_instance(
        &self,
        job: &JobKey,
        instance: InstanceId,
    ) -> Option<&Arc<ScheduledTask>> {
        let id = self.job(job)?.active.get(&instance)?;
        self.task(id)
    }

    /// Returns the active [secondary](ScheduledTask::is_secondary) tasks of a job, ordered by instance.
    pub fn secondary_tasks(&self, job: &JobKey) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        self.secondary_in(self.job(job), 0)
    }

    /// Returns the active secondary tasks of one instance.
    pub fn secondary_tasks_of(
        &self,
        job: &JobKey,
        instance: InstanceId,
    ) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        let tasks = self.secondary_in(self.job(job), instance);
        tasks.take_while(move |task| task.instance == instance)
    }

    pub(crate) fn secondary_in<'a>(
        &'a self,
        job: Option<&'a JobTasks>,
        first: InstanceId,
    ) -> impl Iterator<Item = &'a Arc<ScheduledTask>> + use<'a> {
        let job = job.filter(|job| !job.others.is_empty());
        let others = job.map(|job| job.others.range((first, TaskId::new(""))..));
        let tasks = others
            .into_iter()
            .flatten()
            .filter_map(|(_, id)| self.task(id));
        tasks.filter(|task| task.is_secondary)
    }

    /// Returns the tasks assigned to the host with this name, including terminal ones.
    pub fn tasks_on_host<'a>(
        &'a self,
        host: &'a str,
    ) -> impl Iterator<Item = &'a Arc<ScheduledTask>> {
        let agents = self.by_host.get(host).into_iter().flatten();
        let loads = agents.filter_map(|agent| self.agents.get(agent.as_str()));
        let ids = loads.flat_map(|load| load.tasks.iter().chain(load.ended.iter()));
        let tasks = ids.filter_map(|id| self.task(id));
        // An agent may have tasks that were assigned under another host name.
        tasks.filter(move |task| task.host.as_deref() == Some(host))
    }

    /// Returns the tasks that hold resources of an agent.
    pub fn tasks_on_agent(&self, agent: &AgentId) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        let ids = self
            .agents
            .get(agent.as_str())
            .into_iter()
            .flat_map(|a| a.tasks.iter());
        ids.filter_map(|id| self.task(id))
    }

    /// Returns whether any task holds resources of the host with this name.
    pub fn is_host_loaded(&self, host: &str) -> bool {
        let mut agents = self.by_host.get(host).into_iter().flatten();
        agents.any(|agent| match self.load(agent) {
            None => false,
            Some(load) if load.earlier.is_empty() => true,
            Some(_) => self
                .tasks_on_agent(agent)
                .any(|task| task.host.as_deref() == Some(host)),
        })
    }

    /// Returns the tasks of an agent and their resources, or `None` if it has no assigned tasks.
    pub fn load(&self, agent: &AgentId) -> Option<&AgentLoad> {
        let load = self.agents.get(agent.as_str()).map(|load| &**load);
        load.filter(|load| !load.tasks.is_empty())
    }

    /// Returns the agents that have assigned tasks.
    pub fn loaded_agents(&self) -> impl Iterator<Item = &AgentId> {
        let loaded = self.agents.iter().filter(|load| !load.tasks.is_empty());
        loaded.map(|load| &load.agent)
    }

    /// Returns the jobs that have any task, including terminal ones, in order. Excludes cron jobs without tasks, and
    /// the keys of temporary tasks.
    pub fn jobs(&self) -> impl Iterator<Item = &JobKey> {
        let jobs = self.jobs.iter().filter(|tasks| tasks.parent.is_none());
        jobs.map(|tasks| &tasks.job)
    }

    /// Returns the keys of temporary tasks.
    pub fn temporary_jobs(&self) -> impl Iterator<Item = &JobKey> {
        self.temporary.iter()
    }

    /// Returns the tasks of a job's builds and runs, including terminal ones. The job need not exist.
    pub fn temporary_tasks_of(&self, job: &JobKey) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        let keys = [true, false].into_iter().flat_map(move |is_build| {
            let prefix = temporary::name_prefix(job, is_build);
            let first = JobKey::new(job.role(), job.environment(), &prefix);
            first.into_iter().flat_map(|first| {
                let keys = self.temporary.range(first.clone()..);
                keys.take_while(move |it| it.sort_key().starts_with(first.sort_key()))
            })
        });
        let own = keys.filter(move |it| self.owning_job(it) == job);
        own.flat_map(|it| self.tasks_of_job(it))
    }

    /// Returns the tasks that move the data of an instance, including those that have ended.
    pub fn moves_of<'a>(
        &'a self,
        job: &'a JobKey,
        instance: InstanceId,
    ) -> impl Iterator<Item = &'a Arc<ScheduledTask>> {
        self.temporary_tasks_of(job).filter(move |task| {
            task.instance == instance && task.config.runtime.kind() == TaskKind::Move
        })
    }

    /// Returns the keys of the runs and other jobs whose tasks are using a job's data.
    pub fn data_users(&self, job: &JobKey) -> Vec<&JobKey> {
        if self.data().of_job(job).next().is_none() {
            return Vec::new();
        }
        let uses_data = |task: &Arc<ScheduledTask>| {
            task.shared_data_in_use()
                .any(|(owner, _)| owner == job.name())
        };
        let keys = self.jobs.iter_from(job.role()).map(|it| &it.job);
        keys.take_while(|it| it.role() == job.role())
            .filter(|it| it.environment() == job.environment())
            .filter(|it| self.tasks_of_job(it).any(uses_data))
            .collect()
    }

    /// Returns the job whose permissions apply to the tasks with this key.
    pub fn owning_job<'a>(&'a self, job: &'a JobKey) -> &'a JobKey {
        self.job(job).and_then(JobTasks::parent).unwrap_or(job)
    }

    /// Returns the keys that have any task, even a temporary one, with their tasks, in order, starting at `first`.
    pub fn jobs_from(&self, first: Option<&JobKey>) -> impl Iterator<Item = (&JobKey, &JobTasks)> {
        let jobs = self.jobs.iter_from(first.map_or("", JobKey::sort_key));
        jobs.map(|tasks| (&tasks.job, &**tasks))
    }

    /// Returns the jobs of a role that have any task, in order.
    pub fn jobs_of_role<'a>(&'a self, role: &'a str) -> impl Iterator<Item = &'a JobKey> + 'a {
        self.tasks_of_role(role).map(|(job, _)| job)
    }

    /// Returns the jobs of a role that have any task, with their tasks, in order.
    pub(crate) fn tasks_of_role<'a>(
        &'a self,
        role: &'a str,
    ) -> impl Iterator<Item = (&'a JobKey, &'a JobTasks)> + 'a {
        let jobs = self
            .jobs
            .iter_from(role)
            .map(|tasks| (&tasks.job, &**tasks));
        jobs.take_while(move |(job, _)| job.role() == role)
            .filter(|(_, tasks)| tasks.parent.is_none())
    }

    /// Returns the indexed tasks of a job.
    pub fn job(&self, job: &JobKey) -> Option<&JobTasks> {
        self.jobs.get(job.sort_key()).map(|job| &**job)
    }

    /// Returns all terminal tasks with the time of their last event, oldest first.
    pub fn ended(&self) -> impl Iterator<Item = &(Timestamp, TaskId)> {
        self.ended.iter()
    }

    /// Returns the tasks that terminated after this time, oldest first.
    pub fn ended_after(
        &self,
        at: Timestamp,
    ) -> impl DoubleEndedIterator<Item = &(Timestamp, TaskId)> {
        let from = (Timestamp(at.0.saturating_add(1)), TaskId::new(""));
        self.ended.range(from..)
    }

    /// Returns the number of tasks in this state.
    pub fn count(&self, status: ScheduleStatus) -> i64 {
        self.counts[status as usize]
    }

    /// Returns a role's quota, if one is set.
    pub fn quota(&self, role: &str) -> Option<Quota> {
        self.quotas.get(role).copied()
    }

    /// Returns all quotas, ordered by role.
    pub fn quotas(&self) -> impl Iterator<Item = (&String, &Quota)> {
        self.quotas.iter()
    }

    pub fn cron_job(&self, job: &JobKey) -> Option<&Arc<CronJob>> {
        self.cron_jobs.get(job)
    }

    /// Returns all cron jobs, ordered by key.
    pub fn cron_jobs(&self) -> impl Iterator<Item = &Arc<CronJob>> {
        self.cron_jobs.values()
    }

    pub fn host(&self, host: &str) -> Option<&Arc<HostAttributes>> {
        self.hosts.get(host)
    }

    /// Returns all hosts, ordered by name.
    pub fn hosts(&self) -> impl Iterator<Item = &Arc<HostAttributes>> {
        self.hosts.iter()
    }

    pub fn keys(&self) -> &HostKeys {
        &self.keys
    }

    /// Returns the hosts that operators have removed.
    pub fn removed_hosts(&self) -> &RemovedHosts {
        &self.removed_hosts
    }

    /// Returns the lasting effects of restores.
    pub fn restore(&self) -> &RestoreRecord {
        &self.restore
    }

    /// Whether this cluster is a trial copy, which must have no effect outside its own hosts.
    pub fn is_rehearsal(&self) -> bool {
        self.restore.is_rehearsal
    }

    /// Returns the maintenance request of a host, which exists exactly while the host is DRAINING.
    pub fn maintenance(&self, host: &str) -> Option<&Arc<MaintenanceRequest>> {
        self.maintenance.get(host)
    }

    /// Returns all maintenance requests, ordered by host.
    pub fn maintenance_requests(&self) -> impl Iterator<Item = &Arc<MaintenanceRequest>> {
        self.maintenance.values()
    }

    pub fn cached_reply(&self, request: &str) -> Option<&Arc<CachedReply>> {
        self.cached_replies.get(request)
    }

    /// Returns the IDs of the requests with a cached reply that start with `prefix`.
    pub fn cached_requests_with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let requests = self.cached_replies.range::<_, str>(from);
        requests
            .map(|(request, _)| request.as_str())
            .take_while(move |request| request.starts_with(prefix))
    }

    /// Returns all cached replies, ordered by request ID.
    pub fn cached_replies(&self) -> impl Iterator<Item = (&String, &Arc<CachedReply>)> {
        self.cached_replies.iter()
    }

    /// Returns the time and request ID of each cached reply, oldest first.
    pub fn reply_times(&self) -> impl Iterator<Item = &(Timestamp, String)> {
        self.reply_ages.iter()
    }

    /// Like [`Tables::reply_times`], but only for replies cached after this time.
    pub fn replies_cached_after(
        &self,
        at: Timestamp,
    ) -> impl Iterator<Item = &(Timestamp, String)> {
        let from = (Timestamp(at.0.saturating_add(1)), String::new());
        self.reply_ages.range(from..)
    }

    /// Returns the term of the last leader that changed these tables, or zero.
    pub fn term(&self) -> u64 {
        self.leader().map_or(0, |leader| leader.term)
    }

    /// Returns the most recent leader.
    pub fn leader(&self) -> Option<&Arc<Leader>> {
        self.leader.as_ref()
    }

    /// Returns the encrypted secrets.
    pub fn secrets(&self) -> &Secrets {
        &self.secrets
    }

    /// Returns the job updates.
    pub fn updates(&self) -> &Updates {
        &self.updates
    }

    pub fn cluster_backup(&self) -> &Arc<ClusterBackup> {
        &self.cluster_backup
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn data(&self) -> &DataPins {
        &self.data
    }

    /// Returns the pin that decides the host of a task with data: its own, or else that of a job whose data it shares.
    pub fn pin_of(&self, task: &ScheduledTask) -> Option<&Arc<DataPin>> {
        self.pin_for(&task.config, task.instance)
    }

    /// Like [`Self::pin_of`], for an instance that may have no task.
    pub fn pin_for(&self, config: &TaskConfig, instance: InstanceId) -> Option<&Arc<DataPin>> {
        self.own_pin_for(config, instance).or_else(|| {
            self.shared_pin(
                &config.job,
                instance,
                config.runtime.shared_data().next()?.0,
            )
        })
    }

    /// Returns the pin of a task's instance, if the task declares directories of its own.
    pub fn own_pin(&self, task: &ScheduledTask) -> Option<&Arc<DataPin>> {
        self.own_pin_for(&task.config, task.instance)
    }

    /// Like [`Self::own_pin`], for an instance that may have no task.
    pub fn own_pin_for(&self, config: &TaskConfig, instance: InstanceId) -> Option<&Arc<DataPin>> {
        config.runtime.own_data().next()?;
        match &config.runtime.temporary {
            Some(run) => self.shared_pin(&config.job, instance, &run.of),
            None => self.data.get(&config.job, instance),
        }
    }

    /// Returns the pin of an instance of the job `owner` in the role and environment of `job`.
    pub fn shared_pin(
        &self,
        job: &JobKey,
        instance: InstanceId,
        owner: &str,
    ) -> Option<&Arc<DataPin>> {
        self.data.get(&job.sibling(owner)?, instance)
    }

    /// Whether a task and its replacements can run only on the host of their data.
    pub fn is_pinned(&self, task: &ScheduledTask) -> bool {
        self.pin_of(task).is_some()
    }

    /// Returns the Mesos framework ID.
    pub fn framework_id(&self) -> Option<&str> {
        self.framework_id.as_deref()
    }

    /// Returns the fingerprint of the cluster's agent key.
    pub fn agent_key(&self) -> Option<&str> {
        self.agent_key.as_deref()
    }

    /// Returns the feature level of the log or backup that these tables come from, but at least the floor, which can
    /// store everything that lower levels can.
    pub fn level(&self) -> u32 {
        self.level.max(aurora_base::version::FEATURE_LEVEL_FLOOR)
    }
}
