//! The health model behind the overview page, `aurora status`, `aurora doctor`, metrics and notifications.
//!
//! [`JobStates`] computes the state of each job. [`evaluate`] turns those and the leader's other [`Facts`] into
//! findings. The [`Tracker`] promotes each persistent finding to a problem, and decides which notifications are due.
//! None performs I/O or reads a clock; the daemon's monitor drives them.

mod admission;
pub(crate) mod cluster;
mod cluster_backup;
mod data;
pub mod data_backups;
pub(crate) mod domains;
pub(crate) mod failed_hosts;
mod instances;
mod jobs;
pub(crate) mod keys;
mod message;
mod outcomes;
pub(crate) mod ports;
pub(crate) mod requests;
mod restart;
mod restore;
mod settings;
mod settling;
mod state;
#[cfg(test)]
mod tests;
mod tracker;

pub use admission::{ValidJobs, role_batch, roles_to_check};
pub use cluster::no_leader;
pub use instances::is_failure;
pub use message::{Notification, Payload, Receiver};
pub use state::{CauseKind, JobCause, JobHealth, JobStates};
pub use tracker::{DeliveryError, Tracker};

use crate::timeouts;
use aurora_base::clock::Timestamp;
use aurora_base::{format, terminal};
use aurora_engine::view::{AgentView, View};
use aurora_model::{JobKey, Problem, ProblemKey, ProblemKind, Severity, Subject};
use aurora_protocol::usage::DiskSpace;
use aurora_scheduler::backups::BackupStatus;
use aurora_scheduler::bundles::FilesByJob;
use aurora_scheduler::succession::FormerState;
use aurora_scheduler::usage::Usage;
use aurora_storage::Tables;
use aurora_storage::secrets::SecretCipher;
use aurora_thrift::api::{MemberSummary, SettingSummary};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Maximum length of a summary or detail, in characters. The error of a pull is long, and ends with its remedy.
const LINE_MAX: usize = 1_500;

/// Everything that the model evaluates.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The leader's wall clock.
    pub now: Timestamp,
    /// The committed tables.
    pub tables: &'a Tables,
    /// The leader's view.
    pub view: &'a View,
    /// The members of the log.
    pub members: &'a [MemberSummary],
    /// The latest reports of agents.
    pub reports: &'a [HostReport],
    /// The latest samples of tasks.
    pub usage: &'a Usage,
    /// The leader itself.
    pub leader: &'a Leader,
    /// The open problems. Some have a different threshold for clearing than for opening.
    pub open: &'a BTreeSet<ProblemKey>,
}

impl Facts<'_> {
    fn is_open(&self, kind: ProblemKind, subject: Subject) -> bool {
        self.open.contains(&(kind, subject))
    }

    /// Returns the connected agents, or none on Mesos.
    fn native_agents(&self) -> impl Iterator<Item = &AgentView> {
        let agents = self.view.agents.iter();
        agents.filter(|it| it.connected && !self.leader.uses_mesos)
    }
}

/// The configuration and the local state of the leading scheduler.
#[derive(Clone, Debug, Default)]
pub struct Leader {
    /// The cluster's name, for the commands in remedies.
    pub cluster: String,
    /// The leader's release.
    pub version: String,
    /// Whether tasks run on Mesos.
    pub uses_mesos: bool,
    /// Why the leader has recently rejected an agent, unless it has admitted an agent since.
    pub agent_rejection: Option<String>,
    /// The rules that a plan applies.
    pub config: Arc<crate::ApiConfig>,
    /// Shared between evaluations.
    pub valid_jobs: Arc<ValidJobs>,
    /// Whether the replica key with which it started came in a disk image.
    pub had_image_key: bool,
    /// The name under which clients are sent to it, if its TLS certificate is not valid for that.
    pub uncertified_name: Option<String>,
    /// What is wrong with its security file.
    pub security_file: Option<aurora_access::FileDefect>,
    /// The security and policy flags of each scheduler that has reported them, by peer address.
    pub member_flags: BTreeMap<String, BTreeMap<String, String>>,
    /// The cluster's settings, with the hosts that do not follow them.
    pub settings: Vec<SettingSummary>,
    /// The schedulers that a restore has replaced, by peer address.
    pub lost_schedulers: BTreeMap<String, FormerState>,
    /// The quorum size.
    pub quorum: usize,
    /// Time since it became the leader.
    pub leading_for: Duration,
    pub backups: BackupStatus,
    /// Maximum interval between automatic backups.
    pub backup_interval: Duration,
    /// The jobs whose `Files` could not be repaired.
    pub lost_files: FilesByJob,
    /// `None` without a replica key.
    pub secret_cipher: Option<Arc<SecretCipher>>,
    /// The file systems of the log and the backups.
    pub disks: Vec<DiskSpace>,
    /// Expiry time of the TLS certificate.
    pub certificate_expiry: Option<Timestamp>,
}

/// The part of an agent's report that concerns health.
#[derive(Clone, Debug, Default)]
pub struct HostReport {
    /// The host's name.
    pub host: String,
    /// Offset of the host's clock from the leader's; positive if it is ahead.
    pub clock_offset_ms: i64,
    /// The file systems of the work and data directories.
    pub disks: Vec<DiskSpace>,
    /// Expiry time of the TLS certificate.
    pub certificate_expiry: Option<Timestamp>,
    /// Jobs with a task whose shared memory logind may have deleted, or may delete.
    pub shared_memory_at_risk: BTreeSet<JobKey>,
    /// For each service that has written a database outside its data directories, the database's path.
    pub databases: BTreeMap<JobKey, String>,
    /// For each other service, a path outside its data directories that it has written while serving, if any.
    pub written_files: BTreeMap<JobKey, String>,
}

/// A condition that becomes a problem once it has lasted for `grace`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The problem. The tracker sets `since`.
    pub problem: Problem,
    /// Shorter occurrences are ignored.
    pub grace: Duration,
}

impl Finding {
    fn new(kind: ProblemKind, subject: Subject, summary: &str, remedy: impl Into<String>) -> Self {
        let problem = Problem {
            kind,
            subject,
            severity: Severity::Warning,
            summary: one_line(summary),
            detail: None,
            remedy: remedy.into(),
            since: Timestamp::default(),
        };
        let grace = Duration::ZERO;
        Self { problem, grace }
    }

    fn of_cluster(kind: ProblemKind, summary: &str, remedy: impl Into<String>) -> Self {
        Self::new(kind, Subject::Cluster, summary, remedy)
    }

    fn of_job(kind: ProblemKind, job: &JobKey, summary: &str, remedy: impl Into<String>) -> Self {
        Self::new(kind, Subject::Job(job.clone()), summary, remedy)
    }

    fn into_note(mut self) -> Self {
        self.problem.severity = Severity::Note;
        self
    }

    fn critical_if(mut self, is_critical: bool) -> Self {
        if is_critical {
            self.problem.severity = Severity::Critical;
        }
        self
    }

    fn with_detail(mut self, detail: Option<&str>) -> Self {
        self.problem.detail = detail.map(one_line).filter(|it| !it.is_empty());
        self
    }

    fn after(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }
}

/// The result of [`evaluate`].
#[derive(Clone, Debug, Default)]
pub struct Evaluation {
    /// At most one for each kind and subject.
    pub findings: Vec<Finding>,
    /// Open problems that cannot be checked now, and therefore do not clear.
    pub unknown: BTreeSet<ProblemKey>,
}

/// Finds all current issues. The cost grows with the number of jobs and hosts, but not with the number of tasks.
pub fn evaluate(facts: &Facts<'_>) -> Evaluation {
    let mut findings = cluster::findings(facts);
    findings.extend(restart::findings(facts));
    findings.extend(admission::findings(facts));
    findings.extend(restore::findings(facts));
    findings.extend(settings::findings(facts));
    findings.extend(jobs::findings(facts));
    findings.extend(requests::client_error_notes(
        facts.tables,
        facts.usage,
        &facts.leader.cluster,
    ));
    findings.extend(data::findings(facts));
    findings.extend(domains::findings(facts));
    for backup in data_backups::findings(facts) {
        // A backup runs as a cron job. Its finding is more specific than that job's `CronFailed`, and replaces it.
        findings.retain(|it| {
            it.problem.kind != ProblemKind::CronFailed
                || it.problem.subject != backup.problem.subject
        });
        findings.push(backup);
    }
    findings.extend(keys::findings(facts));
    findings.extend(cluster_backup::finding(facts));
    findings.extend(restore::second_cluster_finding(facts));
    // If `close_task_ports` is off, open ports are expected, and `get_problems` lists them only as notes.
    if facts.view.closes_task_ports {
        findings.extend(ports::open_ports(facts.tables, facts.view));
    }
    findings.sort_by_cached_key(|it| (it.problem.key(), it.problem.severity));
    findings.dedup_by_key(|it| it.problem.key());
    let last_batch = admission::last_batch_delay(facts.tables);
    let unknown = facts
        .open
        .iter()
        .filter(|key| is_unknown(facts, key, last_batch));
    Evaluation {
        findings,
        unknown: unknown.cloned().collect(),
    }
}

fn is_unknown(facts: &Facts<'_>, (kind, subject): &ProblemKey, last_batch: Duration) -> bool {
    use ProblemKind as K;
    let is_new_leader = facts.leader.leading_for < timeouts::LEADER_WARM_UP;
    match kind {
        K::LowDisk | K::ClockSkew | K::CertificateExpiring => {
            is_new_leader || matches!(subject, Subject::Host(it) if cluster::is_lost(facts, it))
        }
        K::CrashLoop | K::InstancesMissing | K::PortBlocked | K::VersionSkew => is_new_leader,
        K::NotificationFailed | K::PortOpen | K::SharedMemoryAtRisk => is_new_leader,
        K::DuplicateHost | K::FlagsDiffer | K::FormerScheduler => is_new_leader,
        K::NoAgent => is_new_leader && facts.native_agents().next().is_none(),
        // A new leader restarts the grace period of each omitted finding, so it takes longer to count them again.
        K::ProblemsOmitted => facts.leader.leading_for < 4 * timeouts::LEADER_WARM_UP,
        K::AddressUnreachable | K::NotSpread | K::DatabaseNotPersistent => is_new_leader,
        K::FilesNotPersistent | K::RequestsRejected => false,
        K::RequestsFailing => requests::is_unknown(facts, subject),
        K::CannotStart => facts.leader.leading_for < last_batch + timeouts::LEADER_WARM_UP,
        K::KeysNotRevoked | K::KeyNotSaved | K::KeysFromImage => false,
        K::NoLeader | K::QuorumAtRisk | K::MemberDown | K::HostDown | K::BackupStale => false,
        K::FilesLost | K::FilesCopiesMissing | K::RuntimeMissing | K::BuildsDiffer => is_new_leader,
        K::SecretsUnreadable | K::SecurityFile | K::ClusterBackup | K::DataBackup => false,
        K::DataUnusable | K::DataCopies | K::Domain | K::DrainBlocked => is_new_leader,
        K::CronFailed | K::CronMissed | K::RunFailed | K::Rollback | K::NotIsolated => false,
    }
}

/// Returns the first line of untrusted text from a task or agent, truncated and without control characters.
fn one_line(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default().chars();
    let printable = line.map(|c| if terminal::is_control(c) { ' ' } else { c });
    format::shorten(&String::from_iter(printable), LINE_MAX)
}
