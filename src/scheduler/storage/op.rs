//! Operations: every change to the tables, represented as data.

use super::alert::Alert;
use super::cluster_backup::ClusterBackup;
use super::data::DataPin;
use super::invitation::Invitation;
use super::keys::{HostKeyRecord, KeyOwner, Rotation};
use super::removed_hosts::RemovedHost;
use super::reply::CachedReply;
use super::restore::RestoreRecord;
use super::secrets::{SecretId, StoredSecret};
use super::settings::Setting;
use super::updates::UpdateOp;
use super::versions::VersionOp;
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{
    AgentId, CronJob, CronRun, HostAttributes, InstanceId, JobKey, MaintenanceRequest, NamedPorts,
    ProblemKind, Quota, ScheduledTask, Subject, TaskConfig, TaskEvent, TaskId, UpdateKey,
};
use std::sync::Arc;
use thiserror::Error;

/// A change to the tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Adds tasks that share a configuration and a first event.
    AddTasks {
        /// The task configuration.
        config: Arc<TaskConfig>,
        /// The instance and ID of each task.
        tasks: Vec<(InstanceId, TaskId)>,
        /// The first event, which sets the tasks' status.
        event: TaskEvent,
    },
    /// Adds a [secondary](ScheduledTask::is_secondary) task to an instance.
    AddSecondaryTask {
        /// The task configuration.
        config: Arc<TaskConfig>,
        instance: InstanceId,
        task: TaskId,
        /// The first event, which sets the task's status.
        event: TaskEvent,
    },
    /// Lets a secondary task represent its instance. The task that did so becomes secondary.
    HandOver {
        /// The secondary task.
        task: TaskId,
    },
    /// Assigns a task to an agent.
    Assign {
        task: TaskId,
        agent: AgentId,
        /// The agent's host.
        host: ArcStr,
        /// The assigned ports.
        ports: NamedPorts,
        /// The event; its status becomes the task's.
        event: TaskEvent,
    },
    /// Drops cached replies older than a given time.
    ForgetReplies {
        /// The cutoff time.
        before: Timestamp,
    },
    /// Records a decision about a cron run, or its outcome.
    NoteCronRun {
        job: JobKey,
        /// The run. Replaces any run with the same number.
        run: CronRun,
        /// The job's new cursor. The cursor never moves backward.
        cursor: Timestamp,
    },
    RemoveCronJob {
        job: JobKey,
    },
    RemoveTask {
        task: TaskId,
    },
    /// Replaces a terminal task with a new one that has the same configuration, instance and `is_secondary`.
    ReplaceTask {
        /// The terminal task.
        ancestor: TaskId,
        task: TaskId,
        /// The first event, which sets the new task's status.
        event: TaskEvent,
    },
    /// Restores a complete task from a snapshot.
    RestoreTask(Arc<ScheduledTask>),
    /// Caches a reply for retries of its request.
    SetReply {
        /// The request ID.
        request: String,
        response: CachedReply,
    },
    /// Stores a cron job.
    SetCronJob(Arc<CronJob>),
    /// Stores the Mesos framework ID. Replaces the fingerprint of the agent key.
    SetFrameworkId(String),
    /// Stores the attributes of a host.
    SetHost(Arc<HostAttributes>),
    /// Sets a role's quota.
    SetQuota {
        role: String,
        quota: Quota,
    },
    /// Changes the state of a task.
    SetStatus {
        task: TaskId,
        /// The event; its status becomes the task's.
        event: TaskEvent,
        /// Whether this counts as a failure.
        failed: bool,
    },
    /// Stores the current leader and its addresses.
    SetLeader(Leader),
    /// Removes a host's maintenance request.
    RemoveMaintenance {
        /// The host name.
        host: String,
    },
    /// Stores a request to drain a host.
    SetMaintenance(Arc<MaintenanceRequest>),
    /// Changes job updates.
    Update(UpdateOp),
    /// Changes the versions or the state of a job.
    Version(VersionOp),
    /// Stores the fingerprint of the agent key. Replaces the framework ID, since a cluster has only one of the two.
    SetAgentKey(String),
    /// Stores the data directories of an instance.
    SetDataPin(Arc<DataPin>),
    /// Removes the pin of an instance.
    RemoveDataPin {
        job: JobKey,
        instance: InstanceId,
    },
    /// Removes the record of a host.
    RemoveHost {
        /// The host name.
        host: String,
    },
    /// Records the removal of a host, and retires its agents.
    SetRemovedHost(Arc<RemovedHost>),
    /// Deletes the record of a host's removal.
    ReadmitHost {
        /// The host name.
        host: String,
    },
    /// Stores an invitation for a new host.
    SetInvitation(Invitation),
    RemoveInvitation {
        /// The invitation ID.
        id: u64,
    },
    /// Stores the public key of a daemon.
    SetHostKey(Arc<HostKeyRecord>),
    /// Removes the public key of a daemon.
    RemoveHostKey(KeyOwner),
    /// Stores the last rotation of the shared keys.
    SetRotation(Arc<Rotation>),
    /// Stores a problem and the state of its notifications.
    SetAlert(Arc<Alert>),
    RemoveAlert {
        kind: ProblemKind,
        /// The subject of its problem.
        subject: Subject,
    },
    /// Stores a version of a secret.
    SetSecret(Arc<StoredSecret>),
    /// Removes a version of a secret.
    RemoveSecret {
        id: SecretId,
        version: u64,
    },
    /// Stores the lasting effects of restores.
    SetRestore(Arc<RestoreRecord>),
    /// Replaces the state of the cluster's backups.
    SetClusterBackup(Arc<ClusterBackup>),
    /// Adds or replaces a cluster setting.
    SetSetting(Arc<Setting>),
    RemoveSetting {
        name: String,
    },
}

/// The current leader's announcement of its term and addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub term: u64,
    /// The leader's `host:port` for clients.
    pub http: String,
    /// The leader's `host:port` for agents.
    pub agents: String,
}

/// An operation that cannot be applied, which means that the log and the tables are inconsistent.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ApplyError {
    /// There is no such cron job.
    #[error("cron job {0} does not exist")]
    UnknownCronJob(JobKey),
    /// The job has no stored versions.
    #[error("job {0} has no versions")]
    UnknownJob(JobKey),
    /// A task with this ID already exists.
    #[error("task {0} already exists")]
    TaskExists(TaskId),
    /// There is no such task.
    #[error("task {0} does not exist")]
    UnknownTask(TaskId),
    /// There is no such update.
    #[error("update {0} does not exist")]
    UnknownUpdate(UpdateKey),
    /// An update with this key already exists.
    #[error("update {0} already exists")]
    UpdateExists(UpdateKey),
}

tagged_enum! {
    Op {
        0 AddTasks { 0 config, 1 tasks, 2 event },
        1 Assign { 0 task, 1 agent, 2 host, 3 ports, 4 event },
        2 ForgetReplies { 0 before },
        3 NoteCronRun { 0 job, 1 run, 2 cursor },
        4 RemoveCronJob { 0 job },
        5 RemoveTask { 0 task },
        6 ReplaceTask { 0 ancestor, 1 task, 2 event },
        7 RestoreTask(task),
        8 SetReply { 0 request, 1 response },
        9 SetCronJob(job),
        10 SetFrameworkId(id),
        11 SetHost(host),
        12 SetQuota { 0 role, 1 quota },
        13 SetStatus { 0 task, 1 event, 2 failed },
        14 SetLeader(leader),
        15 RemoveMaintenance { 0 host },
        16 SetMaintenance(request),
        17 Update(op),
        18 SetAgentKey(fingerprint),
        19 RemoveHost { 0 host } since 2,
        20 SetSecret(secret) since 3,
        21 RemoveSecret { 0 id, 1 version } since 3,
        24 Version(op) since 3,
        28 SetDataPin(pin) since 3,
        29 RemoveDataPin { 0 job, 1 instance } since 3,
        36 SetInvitation(invitation) since 4,
        37 RemoveInvitation { 0 id } since 4,
        40 SetRemovedHost(host) since 4,
        41 ReadmitHost { 0 host } since 4,
        48 SetAlert(alert) since 5,
        49 RemoveAlert { 0 kind, 1 subject } since 5,
        56 AddSecondaryTask { 0 config, 1 instance, 2 task, 3 event } since 6,
        57 HandOver { 0 task } since 6,
        68 SetHostKey(record) since 6,
        69 RemoveHostKey(owner) since 6,
        70 SetRotation(rotation) since 6,
        88 SetRestore(record) since 7,
        92 SetClusterBackup(state) since 7,
        104 SetSetting(setting) since 7,
        105 RemoveSetting { 0 name } since 7,
    }
}
tagged_struct!(Leader { 0 term, 1 http, 2 agents });
