//! The engine's settings.

use arcstr::ArcStr;
use aurora_base::backoff::Backoff;
use aurora_model::tier::Tiers;
use aurora_model::{ExecutorSetup, MilliCpus, Resources, restart};
use aurora_policy::flapping::Flapping;
use aurora_policy::placement::OfferOrder;
use aurora_policy::sla::SlaRules;
use aurora_storage::secrets::SecretCipher;
use std::sync::Arc;
use std::time::Duration;

/// The engine's settings. The defaults are upstream's where it has the setting.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// The cluster name, used in per-instance metrics.
    pub cluster: Arc<str>,
    /// This scheduler's host name, recorded in task events.
    pub scheduler: ArcStr,
    /// The resources that an executor uses in addition to its task. The built-in executor is small; upstream's default
    /// is 0.25 cores and 128 MB.
    pub executor_overhead: Resources,
    /// The executor launch settings.
    pub executor: ExecutorSetup,
    /// Decrypts secrets; `None` without a replica key.
    pub secret_cipher: Option<Arc<SecretCipher>>,
    /// Whether hosts close the ports of tasks to other machines and users (`-close_task_ports`).
    pub closes_task_ports: bool,
    /// Maximum number of instances per job.
    pub max_tasks_per_job: u32,
    /// Maximum bytes of one role's job versions, and separately of its secrets.
    pub max_role_storage: u64,
    /// Maximum number of tasks placed per attempt.
    pub max_tasks_per_attempt: usize,
    /// Number of ASSIGNED tasks at which a host is skipped, until half of them have started. The last attempt may
    /// exceed it.
    pub max_launches_per_host: usize,
    /// Maximum number of attempts per second, with a burst of one second's worth; `None` for no limit.
    pub max_attempts_per_sec: Option<u32>,
    /// Delay before a new group's first attempt, which lets more tasks join it.
    pub first_schedule_delay: Duration,
    /// Backoff between attempts that place nothing.
    pub schedule_penalty: Backoff,
    /// Period over which the first attempts after startup are spread.
    pub max_startup_delay: Duration,
    /// The default time zone of new cron jobs.
    pub cron_zone: Arc<str>,
    /// Maximum age of a missed cron run that is still started.
    pub cron_catch_up: Duration,
    /// Penalties for flapping tasks.
    pub flapping: Flapping,
    /// Timeout for the ASSIGNED, KILLING, RESTARTING, PREEMPTING and DRAINING states.
    pub transient_timeout: Duration,
    /// Backoff between kill retries.
    pub kill_retry: Backoff,
    /// Time that an agent may be disconnected before its tasks become PARTITIONED (`-unreachable_agent_grace`).
    pub unreachable_agent_grace: Duration,
    /// How long agents may take to connect to a new leader before their tasks leave service discovery. `None` if the
    /// driver tracks agents across terms.
    pub agent_reconnect_timeout: Option<Duration>,
    /// Initial delay and interval of explicit reconciliation.
    pub reconcile: (Duration, Duration),
    /// Minimum retention of terminal tasks.
    pub history_min_retention: Duration,
    /// Maximum retention of terminal tasks.
    pub history_retention: Duration,
    /// Number of terminal tasks per job above which they are pruned early.
    pub history_per_job: usize,
    /// Maximum number of terminal tasks in the cluster that are older than two days.
    pub history_old_max: Option<usize>,
    /// Retention of cached replies, which deduplicate retried requests.
    pub reply_retention: Duration,
    /// Interval between snapshots.
    pub snapshot_interval: Duration,
    /// Maximum number of log entries in flight.
    pub window: usize,
    /// The tiers of the cluster.
    pub tiers: Tiers,
    /// The rules for applying SLA policies during drains.
    pub sla: SlaRules,
    /// Interval between checks of draining hosts.
    pub maintenance_interval: Duration,
    /// Lead time for draining a host before its announced unavailability.
    pub unavailability_threshold: Duration,
    /// Maximum number of concurrent coordinator requests.
    pub coordinators: usize,
    /// Maximum number of tasks per explicit reconciliation batch.
    pub reconcile_batch: usize,
    /// Delay between reconciliation batches.
    pub reconcile_batch_delay: Duration,
    /// Initial delay and interval of implicit reconciliation.
    pub reconcile_implicitly: (Duration, Duration),
    /// Delay before the first preemption search; `None` disables preemption.
    pub preemption_initial_delay: Option<Duration>,
    /// Interval between preemption searches.
    pub preemption_interval: Duration,
    /// Time that a task must be pending before it may preempt others.
    pub preemption_delay: Duration,
    /// Maximum number of a group's tasks for which one search preempts others.
    pub preemption_batch: usize,
    /// Time that a host stays reserved for a group after a preemption.
    pub reservation: Duration,
    /// The host ranking criteria; empty for round-robin.
    pub offer_order: Vec<OfferOrder>,
    /// The kinds of resources that may be revocable.
    pub revocable: RevocableRules,
    /// Time that a host stays reserved for an instance being updated; `None` disables update affinity.
    pub update_affinity: Option<Duration>,
    /// Backoff between an update's attempts to kill an instance that an SLA policy protects.
    pub sla_kill_retry: Backoff,
    /// Retention of terminal updates, measured from their start.
    pub update_history: Duration,
    /// Number of updates per job above which terminal ones are pruned early.
    pub updates_per_job: usize,
    /// Interval between scans for expired updates.
    pub update_pruning_interval: Duration,
}

impl EngineOptions {
    /// How long a terminal task is kept, unless a limit is reached.
    pub fn retention(&self) -> Duration {
        self.history_retention.max(self.history_min_retention)
    }
}

impl Default for EngineOptions {
    fn default() -> Self {
        let (secs, mins) = (Duration::from_secs, |m: u64| Duration::from_secs(60 * m));
        Self {
            cluster: "cluster".into(),
            scheduler: "localhost".into(),
            executor_overhead: Resources {
                cpus: MilliCpus(10),
                ram_mb: 8,
                ..Resources::default()
            },
            executor: ExecutorSetup::default(),
            secret_cipher: None,
            closes_task_ports: false,
            max_tasks_per_job: 4_000,
            max_role_storage: 128 << 20,
            max_tasks_per_attempt: 100,
            max_launches_per_host: 256,
            max_attempts_per_sec: None,
            first_schedule_delay: Duration::from_millis(1),
            schedule_penalty: Backoff::new(secs(1), mins(1)),
            max_startup_delay: Duration::ZERO,
            cron_zone: "GMT".into(),
            cron_catch_up: mins(15),
            flapping: Flapping {
                backoff: restart::BACKOFF,
                threshold: restart::FLAPPING_THRESHOLD,
            },
            transient_timeout: mins(5),
            kill_retry: Backoff::new(secs(15), mins(5)),
            unreachable_agent_grace: secs(75),
            agent_reconnect_timeout: Some(secs(8)),
            reconcile: (mins(1), mins(60)),
            history_min_retention: mins(60),
            history_retention: aurora_model::history::RETENTION,
            history_per_job: aurora_model::history::TASKS_PER_JOB,
            history_old_max: Some(10_000),
            reply_retention: mins(15),
            snapshot_interval: mins(60),
            window: 32,
            tiers: Tiers::default(),
            sla: SlaRules::default(),
            maintenance_interval: mins(1),
            unavailability_threshold: mins(6),
            coordinators: 10,
            reconcile_batch: 1_000,
            reconcile_batch_delay: Duration::from_secs(5),
            reconcile_implicitly: (mins(31), mins(60)),
            preemption_initial_delay: Some(mins(3)),
            preemption_interval: mins(1),
            preemption_delay: mins(3),
            preemption_batch: 5,
            reservation: mins(3),
            offer_order: Vec::new(),
            revocable: RevocableRules::default(),
            update_affinity: None,
            sla_kill_retry: Backoff::new(mins(1), mins(5)),
            update_history: mins(30 * 24 * 60),
            updates_per_job: 10,
            update_pruning_interval: mins(15),
        }
    }
}

/// The kinds of resources that may be revocable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevocableRules {
    /// Whether revocable resources are used at all (`-receive_revocable_resources`).
    pub receive: bool,
    /// CPU (`-enable_revocable_cpus`).
    pub cpus: bool,
    /// Memory (`-enable_revocable_ram`).
    pub ram: bool,
}

impl Default for RevocableRules {
    fn default() -> Self {
        Self {
            receive: false,
            cpus: true,
            ram: false,
        }
    }
}

impl RevocableRules {
    /// Returns the revocable part of `amount`.
    pub(super) fn part(self, amount: Resources) -> Resources {
        Resources {
            cpus: if self.cpus { amount.cpus } else { MilliCpus(0) },
            ram_mb: if self.ram { amount.ram_mb } else { 0 },
            ..Resources::default()
        }
    }
}
