//! Task ids, task configurations and stored tasks.

use super::constraint::Constraint;
use super::container::Container;
use super::event::TaskEvent;
use super::host::AgentId;
use super::job::JobKey;
use super::notify::{NotifyFormat, NotifyUrl};
use super::resources::{NamedPorts, Resources};
use super::restart::CLEAN_RUN_MIN;
use super::runtime::RuntimeConfig;
use super::status::ScheduleStatus;
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_base::rng::Rng;
use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::{tagged_enum, tagged_struct};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::sync::Arc;
use std::time::Duration;

/// The unique id of a task: `role-env-name-instance-uuid`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId(ArcStr);

impl TaskId {
    /// Generates an id for an instance of a job. Characters outside `[A-Za-z0-9_-]` become `-`.
    pub fn fresh(job: &JobKey, instance: InstanceId, rng: &mut Rng) -> Self {
        let safe = |c: char| match c {
            'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => c,
            _ => '-',
        };
        let names = [job.role(), job.environment(), job.name()];
        let length: usize = names.iter().map(|name| name.len() + 1).sum();
        let mut text = String::with_capacity(length + 48);
        for name in names {
            text.extend(name.chars().map(safe));
            text.push('-');
        }
        write!(text, "{instance}-").expect("a string accepts every write");
        rng.push_uuid(&mut text);
        Self(text.into())
    }

    /// Wraps an existing id, which need not follow the pattern.
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    /// Returns the id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the id is safe as a directory name. Agents check this before using an id.
    pub fn is_path_safe(&self) -> bool {
        let is_valid = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-');
        (1..=1024).contains(&self.0.len()) && self.0.bytes().all(is_valid)
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The user name that is recorded when authentication is disabled.
pub const UNSECURE: &str = "UNSECURE";

/// The zero-based number of an instance within its job.
pub type InstanceId = u32;

/// Identifies an instance of a job, independently of the task that runs it.
pub type InstanceKey = (JobKey, InstanceId);

/// A key and a value that users attach to a task or an update.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Metadata {
    /// The key; need not be unique.
    pub key: String,
    pub value: String,
}

/// A file that is fetched into the sandbox before the task starts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FetcherUri {
    pub value: String,
    /// Whether an archive is unpacked.
    pub extract: Option<bool>,
    /// Whether the file may be cached for other tasks.
    pub cache: Option<bool>,
    /// The file name in the sandbox.
    pub output_file: Option<String>,
}

/// The executor of a task, and its input.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ExecutorConfig {
    /// The executor's name; `AuroraExecutor` for the built-in one.
    pub name: Option<String>,
    /// The executor's input. For the built-in executor, the job as JSON.
    pub data: Option<String>,
}

impl ExecutorConfig {
    /// The largest `data` that a scheduler accepts, in bytes.
    pub const DATA_BYTES_MAX: usize = 1 << 20;
}

/// The policy for a task whose host is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PartitionPolicy {
    /// Whether the task is marked lost and rescheduled.
    pub reschedule: bool,
    /// Delay before rescheduling, in seconds.
    pub delay_secs: i64,
}

/// The SLA policy of a job: how many instances must stay up during host maintenance.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SlaPolicy {
    /// Delegates the decision to an external coordinator.
    Coordinator {
        /// The coordinator's URL.
        url: String,
        /// The field of the JSON response that holds the decision.
        status_key: String,
    },
    /// A minimum number of instances must have been running for a given duration.
    Count {
        /// Minimum number of instances.
        count: i64,
        /// Minimum uptime in seconds.
        duration_secs: i64,
    },
    /// A minimum percentage of instances must have been running for a given duration.
    Percentage {
        /// Minimum percentage, in thousandths of a percent.
        milli_percent: i64,
        /// Minimum uptime in seconds.
        duration_secs: i64,
    },
}

/// The configuration of a task. Identical instances share one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TaskConfig {
    pub job: JobKey,
    /// The user who submitted the job.
    pub owner: Option<String>,
    /// Whether the task is a service, which is rescheduled whenever it terminates.
    pub is_service: bool,
    /// Priority within a role.
    pub priority: i32,
    /// Maximum number of failures of a non-service task; -1 means unlimited.
    pub max_task_failures: i32,
    /// Derived from the tier: neither preemptible nor revocable.
    pub production: bool,
    /// The tier; set once validated.
    pub tier: Option<String>,
    /// The required resources. Named ports are only counted here.
    pub resources: Resources,
    pub port_names: BTreeSet<String>,
    /// Whether the client specified a GPU count, even zero.
    pub names_gpus: bool,
    /// Scheduling constraints.
    pub constraints: BTreeSet<Constraint>,
    /// Files to fetch.
    pub fetcher_uris: BTreeSet<FetcherUri>,
    /// Links to display.
    pub task_links: BTreeMap<String, String>,
    /// The contact email address.
    pub contact_email: Option<String>,
    /// The executor and its input.
    pub executor: Option<ExecutorConfig>,
    /// Keys and values that users attach.
    pub metadata: BTreeSet<Metadata>,
    /// The policy that applies while the host is unreachable.
    pub partition_policy: Option<PartitionPolicy>,
    /// The SLA policy for maintenance and SLA-aware updates.
    pub sla_policy: Option<SlaPolicy>,
    pub container: Container,
    /// The environment, files, data directories and exposed ports.
    pub runtime: RuntimeConfig,
    /// The destination of notifications about the job.
    pub notify: Option<NotifyUrl>,
    /// The format of those notifications, if the job specifies one.
    pub notify_format: Option<NotifyFormat>,
    /// Distinguishes the tasks of a rolling restart from those that they replace. It is 0 in a submitted job.
    pub restart_id: u32,
}

impl TaskConfig {
    /// Whether the task needs more of its host than a plain process does.
    pub fn needs_namespaces(&self) -> bool {
        !self.container.is_plain() || self.runtime.has_build_steps() || self.runtime.is_isolated()
    }

    /// The size of the executor's data in bytes.
    pub fn executor_data_len(&self) -> usize {
        let data = self.executor.as_ref().and_then(|it| it.data.as_ref());
        data.map_or(0, String::len)
    }

    /// Creates a configuration for `job` with all other fields empty.
    pub fn empty(job: JobKey) -> Self {
        Self {
            job,
            owner: None,
            is_service: false,
            priority: 0,
            max_task_failures: 0,
            production: false,
            tier: None,
            resources: Resources::default(),
            port_names: BTreeSet::new(),
            names_gpus: false,
            constraints: BTreeSet::new(),
            fetcher_uris: BTreeSet::new(),
            task_links: BTreeMap::new(),
            contact_email: None,
            executor: None,
            metadata: BTreeSet::new(),
            partition_policy: None,
            sla_policy: None,
            container: Container::default(),
            runtime: RuntimeConfig::default(),
            notify: None,
            notify_format: None,
            restart_id: 0,
        }
    }
}

/// A stored task. There may be millions, so its strings are shared and take one word each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledTask {
    pub id: TaskId,
    /// The task configuration.
    pub config: Arc<TaskConfig>,
    /// The instance number.
    pub instance: InstanceId,
    /// The current state.
    pub status: ScheduleStatus,
    /// Number of failures of this task and its ancestors.
    pub failure_count: i32,
    /// Number of times the task was partitioned.
    pub times_partitioned: i32,
    /// The task that this one replaced.
    pub ancestor: Option<TaskId>,
    /// The assigned agent.
    pub agent: Option<AgentId>,
    /// The assigned host.
    pub host: Option<ArcStr>,
    /// The assigned ports.
    pub ports: NamedPorts,
    /// The event history, oldest first.
    pub events: Vec<TaskEvent>,
    /// Whether another task represents the instance. In an update with `overlap`, this holds for the new task until
    /// the handover, and for the old one after it. A secondary task gets no traffic, except as a standby.
    pub is_secondary: bool,
}

impl ScheduledTask {
    pub fn job(&self) -> &JobKey {
        &self.config.job
    }

    /// Returns how long a terminal task was running, if it ever was.
    pub fn run_time(&self) -> Option<Duration> {
        let mut events = self.events.iter();
        let started = events.find(|it| it.status == ScheduleStatus::Running)?;
        Some(self.last_event_at()?.since(started.at))
    }

    /// Whether this task of a service has exited with status 0 after some work, as a queue's worker does to free its
    /// memory. Such an exit is not a failure.
    ///
    /// COMPAT: for a job of Apache Aurora, every exit of a service is a failure.
    pub fn is_clean_service_exit(&self) -> bool {
        self.status == ScheduleStatus::Finished
            && self.config.is_service
            && self.config.runtime.is_short_form()
            && self.run_time().is_some_and(|it| it >= CLEAN_RUN_MIN)
    }

    /// Whether the task has exited with status 0, and was meant to.
    pub fn has_succeeded(&self) -> bool {
        self.status == ScheduleStatus::Finished
            && (!self.config.is_service || self.is_clean_service_exit())
    }

    /// The directories of other jobs that the task may have open, as the owner's name and the directory's name.
    pub fn shared_data_in_use(&self) -> impl Iterator<Item = (&String, &String)> {
        let runtime = &self.config.runtime;
        let parent = runtime.temporary.as_ref().map(|it| &it.of);
        let shared = runtime
            .data
            .iter()
            .filter_map(move |it| Some((it.of.as_ref().or(parent)?, &it.name)));
        shared.filter(|_| self.status.is_assigned())
    }

    /// Returns the ports that the task listens on. In a private network, its targets replace the assigned ones.
    pub fn listening_ports(&self) -> NamedPorts {
        let mut ports = self.ports.clone();
        for exposed in &self.config.runtime.expose {
            if let (Some(port), Some(target)) = (ports.get_mut(&exposed.name), exposed.target) {
                *port = target;
            }
        }
        ports
    }

    /// Returns the time of the last event.
    pub fn last_event_at(&self) -> Option<Timestamp> {
        self.events.last().map(|e| e.at)
    }
}

tagged_struct! {
    Metadata { 0 key, 1 value }
    FetcherUri { 0 value, 1 extract, 2 cache, 3 output_file }
    ExecutorConfig { 0 name, 1 data }
    PartitionPolicy { 0 reschedule, 1 delay_secs }
    TaskConfig shared {
        0 job, 1 owner, 2 is_service, 3 priority, 4 max_task_failures, 5 production, 6 tier, 7 resources,
        8 port_names, 9 names_gpus, 10 constraints, 11 fetcher_uris, 12 task_links, 13 contact_email,
        14 executor, 15 metadata, 16 partition_policy, 17 sla_policy, 18 container,
        19 runtime since 3, 20 notify since 5, 21 notify_format since 6, 22 restart_id since 7,
    }
    ScheduledTask {
        0 id, 1 config, 2 instance, 3 status, 4 failure_count, 5 times_partitioned, 6 ancestor, 7 agent,
        8 host, 9 ports, 10 events, 11 is_secondary since 6,
    }
}
tagged_enum! {
    SlaPolicy {
        0 Coordinator { 0 url, 1 status_key },
        1 Count { 0 count, 1 duration_secs },
        2 Percentage { 0 milli_percent, 1 duration_secs },
    }
}

/// A plain string: ids rarely repeat in a record, so references would only cost time.
impl Tagged for TaskId {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(self.as_str());
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.scalar().map(Self::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_ids_are_path_safe() {
        let job = JobKey::new("www.data", "prod", "web.1").unwrap();
        let id = TaskId::fresh(&job, 3, &mut Rng::from_seed(1));
        assert!(id.as_str().starts_with("www-data-prod-web-1-3-"), "{id}");
        assert!(id.is_path_safe());
        assert!(!TaskId::new("../x").is_path_safe());
        assert!(JobKey::new("a", "b", "c d").is_err());
    }
}
