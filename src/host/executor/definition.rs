//! Builds a task definition from an order: parses the job's JSON and substitutes ports and names.

use super::logger::Logger;
use super::mustache::{ReferenceError, Values};
use super::readiness::drain_time;
use crate::supervise::{
    ExposedPorts, HealthPolicy, Lifecycle, PortPolicy, StatusCheck, TaskDefinition,
};
use crate::timeouts;
use aurora_model::failure_text::HEALTH_CHECK;
use aurora_model::job_data::{
    Announcement, FieldError, HealthCheck, HealthChecker, JobData, Process,
};
use aurora_model::{ExposedPort, ImageProcess, TaskKind};
use aurora_protocol::order::Order;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use thiserror::Error;

/// An error in the executor data of an order.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum OrderDataError {
    /// The data is not valid JSON.
    #[error("executor data is not JSON: {0}")]
    NotJson(String),
    /// The data does not match the job schema.
    #[error(transparent)]
    Field(#[from] FieldError),
    /// The data requires a feature that the order does not specify.
    #[error("executor data requires {0}, but the task configuration does not")]
    Unsupported(&'static str),
    /// An exposed port has no number.
    #[error("the exposed port '{0}' is not a port of the task")]
    UnknownPort(String),
    /// A `stop_signal` is invalid.
    #[error("stop_signal '{0}' is not a signal; use a name such as INT or QUIT")]
    UnknownSignal(String),
    /// A template reference cannot be resolved on this host.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
}

/// A health check: a request to the task, or a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HealthProbe {
    Http(HttpProbe),
    Port(PortProbe),
    Shell(String),
}

/// The readiness probe of an exposed port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PortProbe {
    pub(super) number: u16,
    /// A path that must return 2xx. Without it, the port only has to accept connections.
    pub(super) check: Option<String>,
    /// The domain for which `check` is requested, once a request for that domain has passed.
    pub(super) domain: Option<String>,
}

/// An HTTP request to the task and its expected response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HttpProbe {
    pub(super) port: u16,
    pub(super) path: String,
    /// Compared with the trimmed lower-case body, unless empty.
    pub(super) response: String,
    /// Compared with the status, unless zero.
    pub(super) code: u16,
}

/// Configuration of one status check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProbeDefinition {
    pub(super) probe: HealthProbe,
    /// Time after which the check fails.
    pub(super) timeout: Duration,
    /// Whether it counts as passed while the snooze file exists.
    pub(super) can_snooze: bool,
}

/// The task's own shutdown endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ShutdownEndpoints {
    pub(super) port: u16,
    pub(super) quit: String,
    pub(super) abort: String,
}

/// A parsed task, as the executor runs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Definition {
    pub(super) task: TaskDefinition,
    /// The logger of each process.
    pub(super) loggers: Vec<Logger>,
    /// The `stop_signal` of each process.
    pub(super) stop_signals: Vec<Option<Signal>>,
    /// The ports that expect a PROXY protocol header, also from health checks and shutdown requests.
    pub(super) proxied_ports: Vec<u16>,
    /// The probes of the task's status checks, followed by those of its exposed ports.
    pub(super) probes: Vec<ProbeDefinition>,
    pub(super) endpoints: Option<ShutdownEndpoints>,
    /// The job's environment variables, in which secrets and escapes have yet to be replaced.
    pub(super) env: Vec<(String, String)>,
    /// All ports by name.
    pub(super) ports: BTreeMap<String, u16>,
    /// The service discovery registration and its timeout.
    pub(super) announcement: Option<(Announcement, Duration)>,
}

impl Definition {
    /// Parses the job of an order. `logger` is the default for processes that specify none.
    ///
    /// # Errors
    ///
    /// A field or a reference is invalid.
    pub(super) fn parse(order: &Order, logger: Logger) -> Result<Self, OrderDataError> {
        let mut job = job_json(order)?;
        let (ports, values) = fill_references(order, &mut job)?;
        let (mut job, errors) = JobData::from_value(&job);
        job.announce.take_if(|_| order.runtime.temporary.is_some());
        let health = job.health_check_config;
        let policy = health_policy(&health);
        let probe = health_probe(health.health_checker.clone(), &ports).filter(|_| !is_idle(order));
        let shutdown = job.lifecycle.http.filter(|_| !is_idle(order));
        let shutdown = shutdown.and_then(|http| Some((*ports.get(&http.port)?, http)));
        // Only fields that take effect fail the task.
        let is_ignored = |error: &FieldError| {
            let within = |path| error.path.starts_with(path);
            within(".container")
                || within(".announce")
                || within(".lifecycle.http.") && shutdown.is_none()
                || within(".health_check_config.health_checker.http")
                    && !matches!(probe, Some(HealthProbe::Http(_)))
        };
        if let Some(error) = errors.into_iter().find(|error| !is_ignored(error)) {
            return Err(error.into());
        }
        let logger = |process: &Process| process.logger.as_ref().map_or(logger, Logger::from);
        let announce_timeout =
            health.initial_interval_secs + policy.interval * policy.max_consecutive_failures;
        let mut definition = Self {
            loggers: job.task.processes.iter().map(logger).collect(),
            stop_signals: stop_signals(&job.task.processes)?,
            proxied_ports: Vec::new(),
            task: TaskDefinition {
                orders: job.task.orders(),
                processes: job.task.processes,
                max_failures: job.task.max_failures,
                max_concurrency: job.task.max_concurrency as usize,
                finalization_wait: job.task.finalization_wait,
                kill_wait: Duration::from_millis(order.kill_wait_ms),
                signals_all: true,
                lifecycle: shutdown.as_ref().map(|(_, http)| Lifecycle {
                    graceful_wait: http.graceful_shutdown_wait_secs,
                    shutdown_wait: http.shutdown_wait_secs,
                }),
                checks: Vec::from_iter(probe.as_ref().map(|_| StatusCheck {
                    failure: HEALTH_CHECK,
                    policy,
                })),
                exposed: ExposedPorts::default(),
                is_announced: job.announce.is_some(),
                is_idle: is_idle(order),
                may_restart: order.restarts_without_leader,
                timeout: (order.runtime.timeout_secs > 0)
                    .then(|| seconds(order.runtime.timeout_secs)),
            },
            probes: Vec::from_iter(probe.map(|probe| ProbeDefinition {
                probe,
                timeout: health.timeout_secs,
                can_snooze: true,
            })),
            endpoints: shutdown.map(|(port, http)| ShutdownEndpoints {
                port,
                quit: http.graceful_shutdown_endpoint,
                abort: http.shutdown_endpoint,
            }),
            env: values.fill_variables(&order.runtime.env)?,
            ports,
            announcement: job.announce.map(|it| (it, announce_timeout)),
        };
        definition.expose(&order.runtime.expose, &health)?;
        definition.task.exposed.is_outage = order.is_outage;
        definition
            .task
            .apply_stop_timeout(order.runtime.stop_timeout());
        Ok(definition)
    }

    /// Adds the exposed ports and their probes.
    fn expose(&mut self, all: &[ExposedPort], health: &HealthCheck) -> Result<(), OrderDataError> {
        for exposed in all {
            let unknown = || OrderDataError::UnknownPort(exposed.name.clone());
            let number = *self.ports.get(&exposed.name).ok_or_else(unknown)?;
            let default = timeouts::READY.max(health.initial_interval_secs);
            self.task.exposed.ready_timeout = health.ready_timeout_secs.unwrap_or(default);
            self.task.exposed.ports.push(PortPolicy {
                name: exposed.name.clone(),
                number,
                drain: drain_time(exposed),
            });
            let check = exposed.check.clone();
            self.probes.push(ProbeDefinition {
                probe: HealthProbe::Port(PortProbe {
                    number,
                    check,
                    domain: None,
                }),
                timeout: timeouts::PORT_PROBE.max(health.timeout_secs),
                can_snooze: false,
            });
            if exposed.uses_proxy_protocol {
                self.proxied_ports.push(number);
            }
        }
        Ok(())
    }
}

/// Replaces the references in a job. Returns its ports, including aliases, and the values of all references.
fn fill_references(
    order: &Order,
    job: &mut Value,
) -> Result<(BTreeMap<String, u16>, Values), OrderDataError> {
    let (unfilled, _) = JobData::from_value(job);
    // A task that expects its own file system must not run in the host's.
    let is_plain = order.container.is_plain();
    if let Some(feature) = unfilled.container.feature().filter(|_| is_plain) {
        return Err(OrderDataError::Unsupported(feature));
    }
    let assigned = order.ports.iter().cloned().collect();
    let ports = unfilled.announce.unwrap_or_default().ports(assigned);
    let values = values(order, &ports);
    if is_idle(order) {
        // `aurora run` takes only the ports from the job. This placeholder process is never started.
        *job = json!({"task": {"processes": [{"name": "run", "cmdline": ""}]}});
    }
    for section in ["task", "health_check_config", "lifecycle"] {
        if let Some(section) = job.get_mut(section) {
            values.fill_json(section)?;
        }
    }
    Ok((ports, values))
}

/// Whether the task starts none of its job's processes, like the task of `aurora run` or of a data move.
pub(super) fn is_idle(order: &Order) -> bool {
    match order.runtime.kind() {
        TaskKind::Run | TaskKind::RestoreRun | TaskKind::RestoreInstall | TaskKind::Move => true,
        TaskKind::Regular
        | TaskKind::Backup
        | TaskKind::Build
        | TaskKind::Probe
        | TaskKind::RestoreServe => false,
    }
}

/// Replaces the references in the command of `aurora run`. That of `task exec` is literal.
pub(super) fn command_words(
    order: &Order,
    words: &[String],
) -> Result<Vec<String>, OrderDataError> {
    if !is_idle(order) {
        return Ok(words.to_vec());
    }
    let values = reference_values(order)?;
    words.iter().map(|it| Ok(values.fill(it)?)).collect()
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

fn stop_signals(processes: &[Process]) -> Result<Vec<Option<Signal>>, OrderDataError> {
    let parse = |name: &String| {
        let signal = format!("SIG{name}").parse();
        signal.map_err(|_| OrderDataError::UnknownSignal(name.clone()))
    };
    let signal = |process: &Process| process.stop_signal.as_ref().map(parse).transpose();
    processes.iter().map(signal).collect()
}

/// Whether the order is for a Docker task that an API client has submitted without executor data.
fn has_no_executor(order: &Order) -> bool {
    order.executor.is_empty() && order.container.is_docker()
}

/// Parses the executor data. The command of an image becomes the job's only process.
fn job_json(order: &Order) -> Result<Value, OrderDataError> {
    let only = |name: &str| json!([{"name": name, "cmdline": ""}]);
    if has_no_executor(order) {
        return Ok(json!({"task": {"processes": only(&order.job)}}));
    }
    let job = serde_json::from_str(&order.data);
    let mut job: Value = job.map_err(|error| OrderDataError::NotJson(error.to_string()))?;
    if order.runtime.image_process.is_some()
        && let Some(job) = job.as_object_mut()
        && let Value::Object(task) = job.entry("task").or_insert(json!({}))
    {
        task.insert("processes".to_owned(), only(ImageProcess::NAME));
    }
    Ok(job)
}

/// The job's overrides of its image, with references resolved. `None` for a job with processes.
pub(super) fn image_overrides(order: &Order) -> Result<Option<ImageProcess>, OrderDataError> {
    let Some(mut overrides) = order.runtime.image_process.clone() else {
        return Ok(has_no_executor(order).then(ImageProcess::default));
    };
    let values = reference_values(order)?;
    let entrypoint = overrides.entrypoint.iter_mut().flatten();
    for word in entrypoint.chain(&mut overrides.command) {
        *word = values.fill(word)?;
    }
    Ok(Some(overrides))
}

/// Returns the values of the task's references, except secrets.
pub(super) fn reference_values(order: &Order) -> Result<Values, OrderDataError> {
    Ok(fill_references(order, &mut job_json(order)?)?.1)
}

fn values(order: &Order, ports: &BTreeMap<String, u16>) -> Values {
    let mut values: BTreeMap<String, String> = ports
        .iter()
        .map(|(name, number)| (format!("thermos.ports[{name}]"), number.to_string()))
        .collect();
    for (name, value) in [
        ("thermos.task_id", order.task.clone()),
        ("thermos.user", order.identity.user.clone()),
        ("mesos.instance", order.instance.to_string()),
        ("mesos.hostname", order.hostname.clone()),
        ("mesos.role", order.role.clone()),
    ] {
        values.insert(name.to_owned(), value);
    }
    let data = order.data_paths.iter();
    values.extend(data.map(|(name, path)| (format!("data[{name}]"), path.clone())));
    Values(values)
}

fn health_policy(health: &HealthCheck) -> HealthPolicy {
    let interval = health.interval_secs;
    HealthPolicy {
        // A zero interval would run checks in a busy loop.
        interval: interval.max(timeouts::HEALTH_CHECK_INTERVAL_MIN),
        grace_checks: if interval.is_zero() {
            0
        } else {
            health
                .initial_interval_secs
                .div_duration_f64(interval)
                .ceil() as u32
        },
        max_consecutive_failures: health.max_consecutive_failures,
        min_consecutive_successes: health.min_consecutive_successes.max(1),
    }
}

fn health_probe(checker: HealthChecker, ports: &BTreeMap<String, u16>) -> Option<HealthProbe> {
    if let Some(shell) = checker.shell {
        return Some(HealthProbe::Shell(shell.shell_command));
    }
    Some(HealthProbe::Http(HttpProbe {
        port: *ports.get("health")?,
        path: checker.http.endpoint,
        response: checker.http.expected_response.trim().to_lowercase(),
        code: u16::try_from(checker.http.expected_response_code).unwrap_or(u16::MAX),
    }))
}

#[cfg(test)]
mod tests {
    use super::super::logger::Destination;
    use aurora_protocol::order::Identity;

    fn order(data: &str) -> Order {
        Order {
            task: "www-prod-web-0-x".to_owned(),
            role: "www".to_owned(),
            environment: "prod".to_owned(),
            job: "web".to_owned(),
            instance: 3,
            executor: "AuroraExecutor".to_owned(),
            data: data.to_owned(),
            cpus_milli: 250,
            ram_mb: 64,
            disk_mb: 128,
            gpus: 0,
            ports: vec![("http".to_owned(), 31_000)],
            metadata: vec![("k".to_owned(), "v".to_owned())],
            hostname: "one.example".to_owned(),
            identity: Identity {
                user: "www".to_owned(),
                uid: 33,
                gid: 33,
                groups: vec![33, 4],
                home: "/srv".to_owned(),
                is_switched: true,
            },
            kill_wait_ms: 60_000,
            ..Order::default()
        }
    }

    use super::*;

    const JOB: &str = r#"{
        "announce": {"portmap": {"aurora": "http", "health": "aurora"}, "primary_port": "http"},
        "health_check_config": {"initial_interval_secs": 15.0, "interval_secs": 10.0,
            "max_consecutive_failures": 2, "health_checker": {"http": {"endpoint": "/up"}}},
        "lifecycle": {"http": {"port": "http", "graceful_shutdown_wait_secs": 7}},
        "unknown": [1],
        "task": {"constraints": [{"order": ["fetch", "serve"]}], "finalization_wait": 3,
            "processes": [
                {"name": "fetch", "cmdline": "get {{mesos.instance}}"},
                {"name": "serve", "cmdline": "run {{thermos.ports[http]}}", "daemon": true,
                 "max_failures": 0, "min_duration": 1}]}}"#;

    #[test]
    fn job_is_parsed_with_defaults_and_substitutions() {
        let definition = Definition::parse(&order(JOB), Logger::default()).unwrap();
        let task = &definition.task;
        assert_eq!(task.orders, [["fetch", "serve"]]);
        assert_eq!(task.processes[0].cmdline, "get 3");
        assert_eq!(task.processes[0].max_failures, 1);
        assert_eq!(task.processes[0].min_duration, Duration::from_secs(5));
        assert_eq!(task.processes[1].cmdline, "run 31000");
        assert!(task.processes[1].daemon);
        assert_eq!(task.finalization_wait, Duration::from_secs(3));
        assert_eq!(task.checks[0].policy.grace_checks, 2);
        let Some(HealthProbe::Http(probe)) = definition.probes.first().map(|it| &it.probe) else {
            panic!("expected an HTTP probe");
        };
        assert_eq!((probe.port, probe.path.as_str()), (31_000, "/up"));
        assert_eq!(
            task.lifecycle.unwrap().graceful_wait,
            Duration::from_secs(7)
        );
        assert_eq!(definition.endpoints.unwrap().abort, "/abortabortabort");
    }

    #[test]
    fn env_and_commands_resolve_ports_instance_and_data() {
        let mut order = order(&JOB.replace("get {{mesos.instance}}", "get {{data[pg]}}"));
        order.data_paths = vec![("pg".to_owned(), "/d/pg".to_owned())];
        let mut parse = |text: &str| {
            order.runtime.env.insert("A".to_owned(), text.to_owned());
            Definition::parse(&order, Logger::default())
        };
        let text = "{{thermos.ports[aurora]}} {{mesos.instance}} {{data[pg]}} {{&data[pg]}}";
        let definition = parse(text).unwrap();
        assert_eq!(definition.env[0].1, "31000 3 /d/pg {{&data[pg]}}");
        assert_eq!(definition.task.processes[0].cmdline, "get /d/pg");
        assert!(parse("{{thermos.ports[x]}}").is_err());
        assert!(parse("{{data[x]}}").is_err());
    }

    #[test]
    fn every_field_of_a_job_is_read() {
        let data = r#"{
            "health_check_config": {"initial_interval_secs": 21, "interval_secs": 7, "timeout_secs": 3,
                "max_consecutive_failures": 4, "min_consecutive_successes": 5,
                "health_checker": {"shell": {"shell_command": "ask"}}},
            "lifecycle": {"http": {"port": "http", "graceful_shutdown_endpoint": "/q",
                "shutdown_endpoint": "/a", "graceful_shutdown_wait_secs": 8, "shutdown_wait_secs": 9}},
            "task": {"max_failures": 6, "max_concurrency": 2, "finalization_wait": 11, "processes": [
                {"name": "a", "cmdline": "b", "max_failures": 12, "daemon": true, "ephemeral": true,
                 "min_duration": 13},
                {"name": "c", "cmdline": "d", "final": true}]}}"#;
        let definition = Definition::parse(&order(data), Logger::default()).unwrap();
        let seconds = Duration::from_secs;
        let process = |name: &str, cmdline: &str| Process {
            name: name.to_owned(),
            cmdline: cmdline.to_owned(),
            ..Process::default()
        };
        let expected = TaskDefinition {
            processes: vec![
                Process {
                    max_failures: 12,
                    daemon: true,
                    ephemeral: true,
                    min_duration: seconds(13),
                    ..process("a", "b")
                },
                Process {
                    is_final: true,
                    ..process("c", "d")
                },
            ],
            orders: Vec::new(),
            max_failures: 6,
            max_concurrency: 2,
            finalization_wait: seconds(11),
            kill_wait: seconds(60),
            signals_all: true,
            lifecycle: Some(Lifecycle {
                graceful_wait: seconds(8),
                shutdown_wait: seconds(9),
            }),
            checks: vec![StatusCheck {
                failure: "Failed health check! ",
                policy: HealthPolicy {
                    interval: seconds(7),
                    grace_checks: 3,
                    max_consecutive_failures: 4,
                    min_consecutive_successes: 5,
                },
            }],
            exposed: ExposedPorts::default(),
            is_announced: false,
            is_idle: false,
            may_restart: false,
            timeout: None,
        };
        assert_eq!(definition.task, expected);
        let probe = ProbeDefinition {
            probe: HealthProbe::Shell("ask".to_owned()),
            timeout: seconds(3),
            can_snooze: true,
        };
        assert_eq!(definition.probes, [probe]);
        let endpoints = ShutdownEndpoints {
            port: 31_000,
            quit: "/q".to_owned(),
            abort: "/a".to_owned(),
        };
        assert_eq!(definition.endpoints, Some(endpoints));
    }

    #[test]
    fn errors_include_the_field_path() {
        for (data, text) in [
            ("", "not JSON"),
            ("{}", "task.processes: is missing"),
            (
                r#"{"container": {"image": "x"}}"#,
                "requires container images",
            ),
            (r#"{"container": {"volumes": [{}]}}"#, "requires volumes"),
            (
                r#"{"task": {"processes": 1}}"#,
                "task.processes: must be a list",
            ),
            (
                r#"{"task": {"processes": [{"name": "a"}]}}"#,
                "task.processes[0].cmdline: is missing",
            ),
            (
                r#"{"task": {"processes": [{"name": "a", "cmdline": "{{thermos.ports[x]}}"}]}}"#,
                "thermos.ports[x]",
            ),
            (
                r#"{"task": {"processes": [{"name": "a", "cmdline": "b", "logger": {"mode": "x"}}]}}"#,
                "task.processes[0].logger.mode: must be standard",
            ),
            (
                r#"{"task": {"processes": [{"name": "a", "cmdline": "b",
                    "logger": {"mode": "rotate", "rotate": {"log_size": 0}}}]}}"#,
                "task.processes[0].logger.rotate.log_size: must be",
            ),
            (
                r#"{"task": {"max_failures": -1, "processes": []}}"#,
                "task.max_failures: must be",
            ),
        ] {
            let error = Definition::parse(&order(data), Logger::default());
            let error = error.unwrap_err().to_string();
            assert!(error.contains(text), "{data}: {error}");
        }
    }

    #[test]
    fn invalid_fields_fail_the_task_only_if_they_take_effect() {
        for field in [
            r#""lifecycle": {"http": {"shutdown_wait_secs": -1}}"#,
            r#""health_check_config": {"health_checker": {"http": {"expected_response_code": -1}}}"#,
        ] {
            let rest = r#""announce": 1, "container": 1, "task": {"processes": []}"#;
            let mut order = order(&format!("{{{field}, {rest}}}"));
            assert!(
                Definition::parse(&order, Logger::default()).is_ok(),
                "{field}"
            );
            order.ports.push(("health".to_owned(), 31_001));
            assert!(
                Definition::parse(&order, Logger::default()).is_err(),
                "{field}"
            );
        }
    }

    #[test]
    fn process_logger_replaces_the_default_entirely() {
        let data = r#"{"task": {"processes": [
            {"name": "a", "cmdline": "b"},
            {"name": "c", "cmdline": "d", "logger": {"mode": "rotate", "rotate": {"backups": 2}}}
        ]}}"#;
        let default = Logger {
            destination: Destination::Both,
            log_bytes: 7,
            ..Logger::default()
        };
        let definition = Definition::parse(&order(data), default).unwrap();
        let own = Logger {
            rotates: true,
            backups: 2,
            ..Logger::default()
        };
        assert_eq!(definition.loggers, [default, own]);
    }
}
