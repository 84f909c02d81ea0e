//! The job that Aurora's executor receives as JSON in [`ExecutorConfig::data`](crate::ExecutorConfig).
//!
//! Every reader of that JSON uses [`JobData`]; a new field is one entry in this file. Unknown fields are ignored. The
//! defaults match the client's `schema.json`, because other clients may omit fields.

mod plan;
mod read;

pub use plan::{PlanError, predecessors};
pub use read::{FieldError, Positive};

use read::{FromJson, Parsed, child, objects};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

objects! {
    /// The executor's view of a job.
    JobData {
        /// The container that the job requests.
        container: ContainerRequest,
        /// Service discovery registration.
        announce: Option<Announcement>,
        health_check_config: HealthCheck,
        /// Graceful shutdown. An empty object disables it.
        lifecycle: Lifecycle = Lifecycle { http: Some(HttpLifecycle::default()) },
        /// The processes and their limits.
        task: Task,
    }

    /// The processes of a task, their order and their limits.
    Task {
        processes: Vec<Process>,
        /// Ordering constraints.
        constraints: Vec<OrderConstraint> = Vec::new(),
        /// Number of failed processes that fails the task; 0 means unlimited.
        max_failures: u32 = 1,
        /// Maximum number of concurrent processes; 0 means unlimited.
        max_concurrency: u32 = 0,
        /// Time for cleanup and final processes.
        finalization_wait: Duration = Duration::from_secs(30),
    }

    /// One command of a task.
    Process {
        /// Unique in the task; names its log directory.
        name: String,
        /// The command line for the shell.
        cmdline: String,
        /// Number of failed runs that fails the process; 0 means unlimited.
        max_failures: u32 = 1,
        /// Restarts after every success.
        daemon: bool = false,
        /// The task does not wait for it.
        ephemeral: bool = false,
        /// Minimum delay between the end of a run and the start of the next.
        min_duration: Duration = Duration::from_secs(5),
        /// Runs after the regular processes.
        is_final as "final": bool = false,
        /// Replaces the cluster's log settings as a whole.
        logger: Option<LogSettings>,
        /// The signal that replaces SIGTERM, without the `SIG` prefix.
        stop_signal: Option<String>,
    }

    /// A chain of processes.
    OrderConstraint {
        /// Each process starts after the previous one has finished.
        order: Vec<String> = Vec::new(),
    }

    /// The log settings of a process.
    LogSettings {
        /// The output destination.
        destination: Destination = Destination::File,
        /// Whether files are rotated.
        mode: LogMode = LogMode::Standard,
        /// The rotation limits.
        rotate: RotatePolicy,
    }

    /// Log rotation limits.
    RotatePolicy {
        /// File size in bytes that triggers rotation.
        log_size: Positive = Positive(100 << 20),
        /// Number of rotated files to keep.
        backups: Positive = Positive(5),
    }

    /// Health check settings.
    HealthCheck {
        /// Delay between checks.
        interval_secs: Duration = Duration::from_secs(10),
        /// Grace period in which failures do not count.
        initial_interval_secs: Duration = Duration::from_secs(15),
        /// Consecutive failures that are tolerated.
        max_consecutive_failures: u32 = 0,
        /// Consecutive successes required for the task to become RUNNING.
        min_consecutive_successes: u32 = 1,
        /// Timeout of one check.
        timeout_secs: Duration = Duration::from_secs(1),
        /// Time for exposed ports to become ready.
        ready_timeout_secs: Option<Duration>,
        /// The kind of check.
        health_checker: HealthChecker,
    }

    /// The kind of health check.
    HealthChecker {
        /// Takes precedence over `http`.
        shell: Option<ShellChecker>,
        /// Applies if the task has a port named `health`.
        http: HttpChecker,
    }

    /// A health check by command.
    ShellChecker {
        /// Passes if it exits with status 0.
        shell_command: String,
    }

    /// A health check by HTTP request.
    HttpChecker {
        /// The request path.
        endpoint: String = "/health".to_owned(),
        /// The expected body; empty accepts any.
        expected_response: String = "ok".to_owned(),
        /// The expected status; 0 does not compare it.
        expected_response_code: u32 = 0,
    }

    /// Graceful shutdown settings.
    Lifecycle {
        /// Endpoints to call before any signal is sent.
        http: Option<HttpLifecycle>,
    }

    /// The shutdown endpoints of a task.
    HttpLifecycle {
        /// The name of their port.
        port: String = "health".to_owned(),
        /// The first endpoint.
        graceful_shutdown_endpoint: String = "/quitquitquit".to_owned(),
        /// The second endpoint.
        shutdown_endpoint: String = "/abortabortabort".to_owned(),
        /// Delay after the first request.
        graceful_shutdown_wait_secs: Duration = Duration::from_secs(5),
        /// Delay after the second request.
        shutdown_wait_secs: Duration = Duration::from_secs(5),
    }

    /// Service discovery settings (`announce = Announcer(...)`).
    Announcement {
        /// The name of the service's port.
        primary_port: String = "http".to_owned(),
        /// Aliases for port names or numbers.
        portmap: BTreeMap<String, String> = BTreeMap::new(),
        /// A ZooKeeper path that replaces the default.
        zk_path: Option<String>,
    }

    /// The container in the executor data. The one that takes effect is in the task configuration.
    ContainerRequest {
        /// A Docker container.
        docker: Option<Value>,
        image: Option<Value>,
        /// Mounted volumes.
        volumes: Vec<Value> = Vec::new(),
    }
}

impl JobData {
    /// Parses executor data leniently. Invalid fields get their defaults.
    pub fn parse(data: &str) -> Self {
        Self::from_value(&serde_json::from_str(data).unwrap_or_default()).0
    }

    /// Reads parsed JSON. Invalid fields get their defaults and are returned as errors.
    pub fn from_value(job: &Value) -> (Self, Vec<FieldError>) {
        let mut errors = Vec::new();
        let job = if job.is_object() { job } else { &Value::Null };
        (child(job, format_args!(""), None, &mut errors), errors)
    }

    /// The processes that have a name.
    pub fn into_processes(self) -> impl Iterator<Item = Process> {
        let processes = self.task.processes.into_iter();
        processes.filter(|process| !process.name.is_empty())
    }
}

impl Task {
    /// The chain of process names of each constraint.
    pub fn orders(&self) -> Vec<Vec<String>> {
        self.constraints.iter().map(|it| it.order.clone()).collect()
    }
}

impl ContainerRequest {
    /// Names the requested feature, for errors. `None` if the task runs in the host's file system.
    pub fn feature(&self) -> Option<&'static str> {
        if self.docker.is_some() || self.image.is_some() {
            return Some("container images");
        }
        (!self.volumes.is_empty()).then_some("volumes")
    }
}

impl Announcement {
    /// Returns the assigned ports and the aliases that resolve to a number. An assigned port wins over an alias.
    pub fn ports(&self, mut ports: BTreeMap<String, u16>) -> BTreeMap<String, u16> {
        loop {
            let known = ports.len();
            for (name, target) in &self.portmap {
                if let Some(number) = target.parse().ok().or_else(|| ports.get(target).copied()) {
                    ports.entry(name.clone()).or_insert(number);
                }
            }
            if ports.len() == known {
                return ports;
            }
        }
    }
}

/// The destination of a process's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Destination {
    /// Both the process's log files and the task's.
    Both,
    /// The task's log files, which all processes share.
    Console,
    /// The process's own log files.
    #[default]
    File,
    /// Output is discarded.
    None,
}

impl Destination {
    /// The valid names, for errors.
    pub const NAMES: &str = "file, console, both or none";

    /// Parses a name.
    pub fn of_name(name: &str) -> Option<Self> {
        match name {
            "both" => Some(Self::Both),
            "console" => Some(Self::Console),
            "file" => Some(Self::File),
            "none" => Some(Self::None),
            _ => None,
        }
    }
}

impl FromJson for Destination {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        value
            .as_str()
            .and_then(Self::of_name)
            .ok_or("must be file, console, both or none")
    }
}

/// Whether log files are rotated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogMode {
    /// Files are rotated by size.
    Rotate,
    /// Files grow without limit.
    #[default]
    Standard,
}

impl LogMode {
    /// The valid names, for errors.
    pub const NAMES: &str = "standard or rotate";

    /// Parses a name.
    pub fn of_name(name: &str) -> Option<Self> {
        match name {
            "rotate" => Some(Self::Rotate),
            "standard" => Some(Self::Standard),
            _ => None,
        }
    }
}

impl FromJson for LogMode {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        value
            .as_str()
            .and_then(Self::of_name)
            .ok_or("must be standard or rotate")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn port_aliases_resolve_through_other_aliases() {
        let job = r#"{"announce": {"primary_port": "web", "portmap":
            {"a": "b", "b": "web", "stats": "8080", "admin": 81, "lost": "nowhere", "web": "1"}}}"#;
        let found = JobData::parse(job).announce.unwrap();
        assert_eq!(found.primary_port, "web");
        let ports = found.ports(BTreeMap::from([("web".into(), 31_000)]));
        let named = [
            ("a", 31_000),
            ("admin", 81),
            ("b", 31_000),
            ("stats", 8080),
            ("web", 31_000),
        ];
        assert_eq!(
            ports,
            named.map(|(name, port)| (name.to_owned(), port)).into()
        );
    }

    #[test]
    fn announcement_is_optional() {
        for job in [
            "{}",
            "[]",
            r#"{"announce": null}"#,
            r#"{"announce": 1}"#,
            "no JSON",
        ] {
            assert_eq!(JobData::parse(job).announce, None, "{job}");
        }
        let empty = JobData::parse(r#"{"announce": {}}"#).announce.unwrap();
        assert_eq!(empty.primary_port, "http");
    }

    #[test]
    fn invalid_fields_get_defaults_and_do_not_hide_others() {
        let processes = json!([7, {"name": "a", "cmdline": "b", "max_failures": -1, "final": 1}]);
        let (job, errors) = JobData::from_value(&json!({"task": {"processes": processes}}));
        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        let expected = [
            "task.processes[0]: must be an object",
            "task.processes[1].max_failures: must be a non-negative integer",
        ];
        assert_eq!(errors, expected);
        let read = job
            .into_processes()
            .map(|it| (it.name, it.max_failures, it.is_final));
        assert_eq!(read.collect::<Vec<_>>(), [("a".to_owned(), 1, true)]);
    }

    #[test]
    fn scalars_may_be_strings_and_null_is_absent() {
        let process = json!({"name": 1, "cmdline": "b", "max_failures": " 3", "daemon": "True",
            "min_duration": "0.5", "ephemeral": null, "logger": null});
        let (job, errors) = JobData::from_value(&json!({"task": {"processes": [process]}}));
        assert_eq!(errors, []);
        let expected = Process {
            name: "1".to_owned(),
            cmdline: "b".to_owned(),
            max_failures: 3,
            daemon: true,
            min_duration: Duration::from_millis(500),
            ..Process::default()
        };
        assert_eq!(job.task.processes, [expected]);
    }

    #[test]
    fn only_an_empty_lifecycle_disables_shutdown_endpoints() {
        assert!(JobData::parse("{}").lifecycle.http.is_some());
        assert_eq!(JobData::parse(r#"{"lifecycle": {}}"#).lifecycle.http, None);
    }
}
