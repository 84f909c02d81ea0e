//! The job states and problems that the health model finds.

use super::job::JobKey;
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};

/// The state of a job. If several apply, it has the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobCondition {
    /// Instances, or processes within them, keep failing.
    CrashLoop,
    /// Instances fail before they are ready, or do not finish starting.
    NeverReady,
    /// The last run failed or was missed, or the first deploy failed.
    Failed,
    /// No instance is reachable and ready.
    Down,
    /// Instances are ready, but the requests to them are failing.
    Failing,
    /// Some instances are pending, unreachable or not ready, a port is blocked on some hosts, or a domain is not
    /// served.
    Degraded,
    /// The job is waiting for hosts.
    Pending,
    /// An update is active.
    Deploying,
    /// Some instances do not run the current version.
    MixedVersions,
    /// An instance failed recently, and has not been stable since.
    Recovering,
    /// Some instances are starting.
    Starting,
    /// All instances are running and ready.
    Healthy,
    /// No task is meant to run, but one has not been seen to exit.
    Stopping,
    /// A cron job between its runs.
    Scheduled,
    /// A batch job whose instances have all finished.
    Succeeded,
    /// A service without instances.
    ScaledToZero,
    /// Stopped until it is started again.
    Stopped,
    /// Killed or descheduled.
    Killed,
}

impl JobCondition {
    /// Returns the name used in the API, JSON and metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::CrashLoop => "crash_loop",
            Self::NeverReady => "never_ready",
            Self::Failed => "failed",
            Self::Down => "down",
            Self::Failing => "failing",
            Self::Degraded => "degraded",
            Self::Pending => "pending",
            Self::Deploying => "deploying",
            Self::MixedVersions => "mixed_versions",
            Self::Recovering => "recovering",
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Stopping => "stopping",
            Self::Scheduled => "scheduled",
            Self::Succeeded => "succeeded",
            Self::ScaledToZero => "scaled_to_zero",
            Self::Stopped => "stopped",
            Self::Killed => "killed",
        }
    }
}

/// A class of problem. The order is the order of display: causes come before their effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemKind {
    /// A scheduler has no known leader.
    NoLeader,
    /// The ensemble cannot lose another voter.
    QuorumAtRisk,
    /// A member of the log is unreachable.
    MemberDown,
    /// Other hosts cannot connect to the address of a running scheduler.
    AddressUnreachable,
    /// No agent is connected, and an agent was rejected.
    NoAgent,
    /// The agent of a host is disconnected.
    HostDown,
    /// Several connected hosts have one name.
    DuplicateHost,
    /// A removed host's keys still work.
    KeysNotRevoked,
    /// No operator has verified a copy of the replica key since its rotation.
    KeyNotSaved,
    /// The cluster's keys came in a disk image.
    KeysFromImage,
    /// A work directory or the log is running out of space.
    LowDisk,
    /// The content of a job's `Files` is on no scheduler and in no backup.
    FilesLost,
    /// A voter lacks copies of `Files`.
    FilesCopiesMissing,
    /// The leader's key cannot decrypt some secrets.
    SecretsUnreadable,
    /// Hosts lack what they need to start a job's container again.
    RuntimeMissing,
    /// A deployed job no longer passes the checks of a plan or of a launch.
    CannotStart,
    /// Instances of one version run different results of its build.
    BuildsDiffer,
    /// A drain keeps a task because no other host could start its replacement.
    DrainBlocked,
    /// A job runs without the isolation that the cluster requires.
    NotIsolated,
    /// A data directory is missing, outdated or replaced.
    DataUnusable,
    /// A data directory exists on several hosts.
    DataCopies,
    /// The backup of a data directory has failed or is overdue.
    DataBackup,
    /// A service has written a database outside its data directories.
    DatabaseNotPersistent,
    /// A service has written other files outside its data directories while serving.
    FilesNotPersistent,
    /// Tasks of a job, or processes within them, keep failing.
    CrashLoop,
    /// A job runs fewer instances than it should.
    InstancesMissing,
    /// The HTTP requests to a service are failing.
    RequestsFailing,
    /// A service returns a 4xx status for requests that used to succeed.
    RequestsRejected,
    /// All instances of a service run on one host, although others have room.
    NotSpread,
    /// A host cannot listen on an exposed port. As a note: it has rejected a user there.
    PortBlocked,
    /// Other machines can reach the task port behind an exposed port.
    PortOpen,
    /// The edge is not enabled, or has no valid certificate for a job's domain.
    Domain,
    /// logind may have deleted the shared memory of a running task, or may do so.
    SharedMemoryAtRisk,
    /// The last run of a cron job failed.
    CronFailed,
    /// A scheduled run was not started.
    CronMissed,
    /// A batch job failed.
    RunFailed,
    /// An update was rolled back or failed.
    Rollback,
    /// The last backup failed or is too old.
    BackupStale,
    /// The clock of a host differs from the leader's.
    ClockSkew,
    /// The daemons run different releases.
    VersionSkew,
    /// The schedulers have different security or policy flags.
    FlagsDiffer,
    /// The security file is invalid, or has entries that grant nothing.
    SecurityFile,
    /// A TLS certificate expires soon or has expired.
    CertificateExpiring,
    /// A notification cannot be delivered.
    NotificationFailed,
    /// Some problems of jobs exceed the share of their role, and are not tracked.
    ProblemsOmitted,
    /// A scheduler that a restore has replaced is running again.
    FormerScheduler,
    /// The cluster's backup to a repository failed, is overdue or is incomplete.
    ClusterBackup,
}

impl ProblemKind {
    /// All kinds in order, except those of [notes](Severity::Note).
    pub const ALL: [Self; 45] = [
        Self::NoLeader,
        Self::QuorumAtRisk,
        Self::MemberDown,
        Self::AddressUnreachable,
        Self::NoAgent,
        Self::HostDown,
        Self::DuplicateHost,
        Self::KeysNotRevoked,
        Self::KeyNotSaved,
        Self::KeysFromImage,
        Self::LowDisk,
        Self::FilesLost,
        Self::FilesCopiesMissing,
        Self::SecretsUnreadable,
        Self::RuntimeMissing,
        Self::CannotStart,
        Self::BuildsDiffer,
        Self::DrainBlocked,
        Self::NotIsolated,
        Self::DataUnusable,
        Self::DataCopies,
        Self::DataBackup,
        Self::DatabaseNotPersistent,
        Self::CrashLoop,
        Self::InstancesMissing,
        Self::RequestsFailing,
        Self::NotSpread,
        Self::PortBlocked,
        Self::PortOpen,
        Self::Domain,
        Self::SharedMemoryAtRisk,
        Self::CronFailed,
        Self::CronMissed,
        Self::RunFailed,
        Self::Rollback,
        Self::BackupStale,
        Self::ClockSkew,
        Self::VersionSkew,
        Self::FlagsDiffer,
        Self::SecurityFile,
        Self::CertificateExpiring,
        Self::NotificationFailed,
        Self::ProblemsOmitted,
        Self::FormerScheduler,
        Self::ClusterBackup,
    ];

    /// Returns the name used in JSON and metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoLeader => "no_leader",
            Self::QuorumAtRisk => "quorum_at_risk",
            Self::MemberDown => "member_down",
            Self::AddressUnreachable => "address_unreachable",
            Self::NoAgent => "no_agent",
            Self::HostDown => "host_down",
            Self::DuplicateHost => "duplicate_host",
            Self::KeysNotRevoked => "keys_not_revoked",
            Self::KeyNotSaved => "key_not_saved",
            Self::KeysFromImage => "keys_from_image",
            Self::LowDisk => "low_disk",
            Self::FilesLost => "files_lost",
            Self::FilesCopiesMissing => "files_copies_missing",
            Self::SecretsUnreadable => "secrets_unreadable",
            Self::RuntimeMissing => "runtime_missing",
            Self::CannotStart => "cannot_start",
            Self::BuildsDiffer => "builds_differ",
            Self::DrainBlocked => "drain_blocked",
            Self::NotIsolated => "not_isolated",
            Self::DataUnusable => "data_unusable",
            Self::DataCopies => "data_copies",
            Self::DataBackup => "data_backup",
            Self::DatabaseNotPersistent => "database_not_persistent",
            Self::FilesNotPersistent => "files_not_persistent",
            Self::CrashLoop => "crash_loop",
            Self::InstancesMissing => "instances_missing",
            Self::RequestsFailing => "requests_failing",
            Self::RequestsRejected => "requests_rejected",
            Self::NotSpread => "not_spread",
            Self::PortBlocked => "port_blocked",
            Self::PortOpen => "port_open",
            Self::Domain => "domain",
            Self::SharedMemoryAtRisk => "shared_memory_at_risk",
            Self::CronFailed => "cron_failed",
            Self::CronMissed => "cron_missed",
            Self::RunFailed => "run_failed",
            Self::Rollback => "rollback",
            Self::BackupStale => "backup_stale",
            Self::ClockSkew => "clock_skew",
            Self::VersionSkew => "version_skew",
            Self::FlagsDiffer => "flags_differ",
            Self::SecurityFile => "security_file",
            Self::CertificateExpiring => "certificate_expiring",
            Self::NotificationFailed => "notification_failed",
            Self::ProblemsOmitted => "problems_omitted",
            Self::FormerScheduler => "former_scheduler",
            Self::ClusterBackup => "cluster_backup",
        }
    }
}

/// The urgency of a problem. The most urgent sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Something is down, or the next failure stops the cluster.
    Critical,
    /// Something needs attention.
    Warning,
    /// A guess that something may need attention. It is sent to receivers once, and is otherwise not a problem.
    Note,
}

impl Severity {
    /// Returns the name used in JSON and metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Note => "note",
        }
    }
}

/// The subject of a problem.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Subject {
    /// The cluster as a whole.
    Cluster,
    /// A member of the log, by its peer address.
    Member(String),
    /// A host with an agent.
    Host(String),
    Job(JobKey),
}

impl Subject {
    /// Returns the type name used in JSON and metric labels.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Member(_) => "member",
            Self::Host(_) => "host",
            Self::Job(_) => "job",
        }
    }

    /// The address, host name or job key; empty for the cluster.
    pub fn name(&self) -> String {
        match self {
            Self::Cluster => String::new(),
            Self::Member(name) | Self::Host(name) => name.clone(),
            Self::Job(job) => job.to_string(),
        }
    }

    /// Returns the job key if the subject is a job.
    pub fn job(&self) -> Option<&JobKey> {
        match self {
            Self::Job(job) => Some(job),
            Self::Cluster | Self::Member(_) | Self::Host(_) => None,
        }
    }
}

/// Identifies a problem while it lasts, and when it recurs.
pub type ProblemKey = (ProblemKind, Subject);

/// A condition that needs the attention of an operator or job owner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Problem {
    /// The class of the problem.
    pub kind: ProblemKind,
    /// The affected object.
    pub subject: Subject,
    /// The urgency.
    pub severity: Severity,
    /// One line that names the subject. Anyone who may read job states may see it.
    pub summary: String,
    /// The cause, if known. It may quote a task or a path, so the read policy applies.
    pub detail: Option<String>,
    /// The suggested action.
    pub remedy: String,
    /// Time of first detection.
    pub since: Timestamp,
}

impl Problem {
    /// Returns the key that identifies the problem.
    pub fn key(&self) -> ProblemKey {
        (self.kind, self.subject.clone())
    }
}

/// The advice for a scheduler that reaches no quorum. It cannot tell a partition from an outage, and forcing a new
/// ensemble during a partition would split the cluster.
pub fn quorum_remedy(unreachable: &str) -> String {
    format!(
        "Run 'aurora doctor' on the hosts of {unreachable}, and start the schedulers that are down. If they are \
         running, check the network and the firewall for the peer ports. Running tasks continue meanwhile. Only if \
         their disks are lost, see ensemble.md in the manual."
    )
}

tagged_enum! {
    ProblemKind {
        0 NoLeader, 1 QuorumAtRisk, 2 MemberDown, 3 HostDown, 4 LowDisk, 5 CrashLoop, 6 InstancesMissing,
        7 PortBlocked, 8 CronFailed, 9 CronMissed, 10 RunFailed, 11 Rollback, 12 BackupStale, 13 ClockSkew,
        14 VersionSkew, 15 CertificateExpiring, 16 NotificationFailed, 17 SharedMemoryAtRisk since 6,
        18 PortOpen since 6, 19 FlagsDiffer since 6, 24 ProblemsOmitted since 6,
        29 DuplicateHost since 6, 30 KeysNotRevoked since 6, 31 KeyNotSaved since 6,
        38 FilesLost since 6, 39 FilesCopiesMissing since 6, 40 SecretsUnreadable since 6, 41 RuntimeMissing since 6,
        32 DataUnusable since 6, 33 DataCopies since 6, 34 KeysFromImage since 6, 48 SecurityFile since 6,
        49 BuildsDiffer since 7, 50 NotIsolated since 7, 55 DataBackup since 7, 56 Domain since 7,
        58 DrainBlocked since 7,
        59 AddressUnreachable since 7,
        60 FormerScheduler since 7,
        64 ClusterBackup since 7,
        65 CannotStart since 7,
        66 NotSpread since 8, 67 RequestsFailing since 8, 68 DatabaseNotPersistent since 8,
        69 FilesNotPersistent since 9, 70 NoAgent since 9, 71 RequestsRejected since 9,
    }
    Severity { 0 Critical, 1 Warning, 2 Note since 9 }
    Subject { 0 Cluster, 1 Member(address), 2 Host(name), 3 Job(job) }
}
tagged_struct!(Problem { 0 kind, 1 subject, 2 severity, 3 summary, 4 detail, 5 remedy, 6 since });
