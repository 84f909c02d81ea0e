//! Operator commands.

use aurora_model::{AgentId, ProblemKey, Quota, ScheduleStatus, ScheduledTask, SlaPolicy, TaskId};
use aurora_storage::keys::{HostKeyRecord, KeyOwner, Rotation};
use aurora_storage::settings::Setting;
use aurora_storage::{Alert, ClusterBackup, Invitation, InvitationClaim, Tables, TaskQuery};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// An operator command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Binds an invitation to the host that uses it.
    ClaimInvitation {
        /// The invitation.
        id: u64,
        /// The host.
        claim: InvitationClaim,
    },
    /// Moves all tasks off hosts. Unknown hosts are ignored.
    DrainHosts {
        /// The host names.
        hosts: BTreeSet<String>,
        /// The SLA policy for tasks that do not specify one.
        default_policy: SlaPolicy,
        /// Seconds after which SLA policies are ignored; zero or less ignores them immediately.
        timeout_secs: i64,
    },
    /// Returns hosts to service.
    EndMaintenance {
        /// The host names.
        hosts: BTreeSet<String>,
    },
    /// Forces a task into a state, if the transition is legal.
    ForceTaskState {
        task: TaskId,
        /// The state.
        status: ScheduleStatus,
        /// The requesting user.
        user: String,
    },
    /// Stores an invitation for a new host.
    Invite(Invitation),
    /// Changes the keys of hosts.
    Keys(KeyCommand),
    /// Deletes terminal tasks.
    PruneTasks {
        /// Selects the tasks. Must not include active states.
        query: TaskQuery,
    },
    /// Requests the status of the tasks that agents are expected to have.
    ReconcileExplicitly {
        /// Maximum number of tasks per batch.
        batch: Option<usize>,
    },
    /// Requests the status of all tasks that agents have.
    ReconcileImplicitly,
    /// Forgets these hosts after a restore, unless they are connected.
    ForgetLostHosts(BTreeSet<String>),
    /// Removes a host, reschedules its tasks and retires its agents.
    RemoveHost(HostRemoval),
    /// Replaces all stored data with the tables of a backup. The reply is sent once the log has learned all of it; the
    /// scheduler then exits.
    Restore(Restored),
    /// Sets a role's quota.
    SetQuota { role: String, quota: Quota },
    /// Takes a snapshot. The reply is sent when it is complete.
    Snapshot,
    /// Schedules hosts for maintenance. They are then used only if no other host fits.
    StartMaintenance {
        /// The host names.
        hosts: BTreeSet<String>,
    },
    /// Stores the state of the health monitor.
    StoreAlerts(AlertChanges),
    /// Replaces the state of the cluster's backups, unless its series, settings or request differ from `old`.
    ReplaceClusterBackup {
        old: Arc<ClusterBackup>,
        new: Arc<ClusterBackup>,
    },
    /// Store a cluster setting.
    SetSetting(Arc<Setting>),
    /// Remove the cluster setting with this name.
    UnsetSetting(String),
}

/// Changes to the stored alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlertChanges {
    /// The term in which the alerts were loaded.
    pub term: u64,
    /// Alerts to add or replace.
    pub changed: Vec<Arc<Alert>>,
    /// Alerts to remove.
    pub removed: Vec<ProblemKey>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostRemoval {
    /// The host's name.
    pub host: String,
    /// The host's connected agents; empty if it is down.
    pub connected: BTreeSet<AgentId>,
    /// Whether to drop the host's data pins instead of rejecting the request.
    pub forget_data: bool,
    /// The requesting user.
    pub user: String,
}

/// A change to the keys of hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyCommand {
    /// Records the keys that daemons have presented.
    Record(Vec<HostKeyRecord>),
    /// Announces the removal of a member, whose key is revoked once it has left the log.
    AnnounceRemoval {
        /// Its peer address.
        address: String,
        /// The name of its host.
        host: String,
    },
    /// Withdraws that announcement for the member with this address.
    WithdrawRemoval(String),
    /// Drops the record of an address that a member no longer has.
    Forget(KeyOwner),
    /// Replaces the shared keys, and encrypts the secrets again.
    Rotate {
        /// The rotation that this one follows.
        after: Option<Arc<Rotation>>,
        /// The new keys.
        rotation: Arc<Rotation>,
        /// The fingerprint of the new agent key; `None` on Mesos.
        agent_key: Option<String>,
        /// The leaving daemons that do not get the new keys.
        revoked: Vec<KeyOwner>,
    },
    /// Encrypts more of the secrets that did not fit in the entry of a rotation.
    Reseal,
    /// Records that an operator has a copy of the replica key with this fingerprint.
    ConfirmSaved(String),
}

/// The tables of a backup that is to be restored.
#[derive(Clone)]
pub struct Restored(pub Arc<Tables>);

impl PartialEq for Restored {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Restored {}

impl fmt::Debug for Restored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Restored({} tasks)", self.0.task_count())
    }
}

/// A request to an SLA coordinator for permission to kill a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlaRequest {
    pub task: Arc<ScheduledTask>,
    /// The coordinator's URL.
    pub url: String,
    /// The field of the JSON response that holds the decision.
    pub status_key: String,
    /// Milliseconds until the task is killed regardless of the response; `None` if there is no deadline.
    pub countdown_ms: Option<i64>,
}

/// The decision of an SLA coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlaDecision {
    /// The task may be killed.
    Granted,
    /// The task must not be killed yet.
    Denied,
    /// The response contains no decision.
    Malformed,
    /// The request to the coordinator failed.
    Unreachable,
}

/// A coordinator's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlaReply {
    /// The task that the request was for.
    pub task: TaskId,
    pub decision: SlaDecision,
}
