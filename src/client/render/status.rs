//! Formats tasks for `job status`.

use super::to_json;
use crate::key::{ClusterJob, PartialKey};
use crate::session::instance_of;
use crate::task::{created_at, id_of, is_active, is_pending};
use crate::temporary::TemporaryTask;
use aurora_thrift::api::{Mode, Resource, ScheduleStatus, ScheduledTask, TaskConfig, TaskEvent};
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A job with its active and inactive tasks, each sorted by instance.
#[derive(Clone, Debug)]
pub(crate) struct JobTasks {
    key: ClusterJob,
    active: Vec<ScheduledTask>,
    inactive: Vec<ScheduledTask>,
    pub temporary: Vec<TemporaryTask>,
}

impl JobTasks {
    /// Sorts the tasks of a job.
    pub(crate) fn new(key: ClusterJob, mut tasks: Vec<ScheduledTask>) -> Self {
        for task in &mut tasks {
            task.task_events.sort_by_key(|e| e.timestamp);
        }
        tasks.sort_by_key(|task| (instance_of(task), created_at(task)));
        let (active, inactive) = tasks.into_iter().partition(is_active);
        Self {
            key,
            active,
            inactive,
            temporary: Vec::new(),
        }
    }

    /// Returns whether any task is pending.
    pub(crate) fn is_pending(&self) -> bool {
        self.active.iter().any(is_pending)
    }

    /// Appends the pending reasons, keyed by task ID, to the messages of the tasks' events.
    pub(crate) fn explain(&mut self, reasons: &BTreeMap<String, String>) {
        for task in &mut self.active {
            let reason = reasons.get(id_of(task));
            if let (Some(event), Some(reason)) = (task.task_events.last_mut(), reason)
                && event.status == Some(ScheduleStatus::Pending)
            {
                event.message = Some(match event.message.take() {
                    Some(message) => format!("{message} ({reason})"),
                    None => reason.clone(),
                });
            }
        }
    }
}

/// Upstream's suffix for an event without a message. Scripts may expect it, but it is omitted on a terminal.
pub(crate) const NO_MESSAGE: &str = ": None";

/// Formats a job as lines, with times in `zone`. Events without a message end with `no_message`.
pub(crate) fn text(job: &JobTasks, zone: &TimeZone, no_message: &str) -> Vec<String> {
    let mut out = Vec::new();
    for (name, tasks) in [("Active", &job.active), ("Inactive", &job.inactive)] {
        out.push(format!("{name} tasks ({}):", tasks.len()));
        for task in tasks {
            self::task(&mut out, task, zone, no_message);
        }
    }
    out
}

fn task(out: &mut Vec<String>, task: &ScheduledTask, zone: &TimeZone, no_message: &str) {
    let assigned = task.assigned_task.clone().unwrap_or_default();
    let config = assigned.task.clone().unwrap_or_default();
    let job = config.job.clone().unwrap_or_default();
    let or_none = |text: Option<&str>| text.unwrap_or("None").to_owned();
    let mut line = |text: String| out.push(format!("\t{text}"));
    let place = assigned
        .slave_host
        .as_deref()
        .map(|host| format!(" on {host}"));
    line(format!(
        "Task role: {}, env: {}, name: {}, instance: {}, status: {}{}",
        or_none(job.role.as_deref()),
        or_none(job.environment.as_deref()),
        or_none(job.name.as_deref()),
        assigned.instance_id,
        or_none(task.status.map(|s| s.name())),
        place.unwrap_or_default(),
    ));
    line(format!("  {}", resources(&config)));
    if !assigned.assigned_ports.is_empty() {
        let ports = assigned.assigned_ports.iter();
        let ports: Vec<String> = ports
            .map(|(name, port)| format!("u'{name}': {port}"))
            .collect();
        line(format!("  assigned ports: {{{}}}", ports.join(", ")));
        let (count, max) = (task.failure_count, config.max_task_failures);
        line(format!("  failure count: {count} (max {max})"));
    }
    line("  events:".to_owned());
    for event in &task.task_events {
        line(format!("   {}", self::event(event, zone, no_message)));
    }
    if let Some(probe) = &task.last_probe {
        line(format!("  last probe: {probe}"));
    }
    if !config.metadata.is_empty() {
        line("  metadata:".to_owned());
        for pair in &config.metadata {
            let (key, value) = (pair.key.as_deref(), pair.value.as_deref());
            line(format!(
                "\t  (key: '{}', value: '{}')",
                or_none(key),
                or_none(value)
            ));
        }
    }
}

fn resources(config: &TaskConfig) -> String {
    let shown = |resource: &Resource| match resource {
        Resource::NumCpus(n) => (0, format!("CPU: {n} core(s)")),
        Resource::RamMb(n) => (1, format!("RAM: {n} MB")),
        Resource::DiskMb(n) => (2, format!("Disk: {n} MB")),
        Resource::NamedPort(name) => (3, format!("Port: {name}")),
        Resource::NumGpus(n) => (4, format!("GPU: {n} GPU(s)")),
    };
    let mut all: Vec<(u8, String)> = config.resources.iter().map(shown).collect();
    all.sort();
    all.into_iter()
        .map(|(_, text)| text)
        .collect::<Vec<_>>()
        .join(", ")
}

fn event(event: &TaskEvent, zone: &TimeZone, no_message: &str) -> String {
    let at = super::history::time(event.timestamp, zone).strftime("%Y-%m-%d %H:%M:%S");
    let status = event.status.map_or("None", |s| s.name());
    match &event.message {
        // The scheduler puts the reason for a kill on a second line.
        Some(message) if event.status == Some(ScheduleStatus::Killing) => {
            format!("{at} {status}: {}", message.replacen('\n', " ", 1))
        }
        Some(message) => format!("{at} {status}: {message}"),
        None => format!("{at} {status}{no_message}"),
    }
}

/// Formats jobs as JSON.
pub(crate) fn json(jobs: &[JobTasks]) -> String {
    let group = |tasks: &[ScheduledTask]| tasks.iter().map(task_json).collect::<Vec<_>>();
    let all: Vec<Value> = jobs
        .iter()
        .map(|job| {
            let mut value = json!({
                "job": job.key.to_string(),
                "active": group(&job.active),
                "inactive": group(&job.inactive),
            });
            if !job.temporary.is_empty() {
                value["builds_and_runs"] = job.temporary.iter().map(TemporaryTask::json).collect();
            }
            value
        })
        .collect();
    serde_json::to_string_pretty(&all).unwrap_or_default()
}

/// Formats the JSON output for a key that matches no job.
pub(crate) fn nothing_json(key: &PartialKey) -> String {
    json!({"jobspec": key.to_string(), "error": "No matching jobs found"}).to_string()
}

fn task_json(task: &ScheduledTask) -> Value {
    let mut value = to_json(task);
    if let Some(config) = value.pointer_mut("/assignedTask/task") {
        as_numbers(config);
        if let Some(config) = config.as_object_mut() {
            // The query omits the executor data, and the name alone is not useful.
            config.shift_remove("executorConfig");
            for flag in ["isService", "production"] {
                if let Some(number) = config.get(flag).and_then(Value::as_i64) {
                    config.insert(flag.to_owned(), Value::Bool(number != 0));
                }
            }
        }
    }
    value
}

/// Converts booleans and enums to their numeric wire values, as scripts written for upstream's client expect.
fn as_numbers(value: &mut Value) {
    match value {
        Value::Bool(on) => *value = Value::from(u8::from(*on)),
        Value::Array(items) => items.iter_mut().for_each(as_numbers),
        Value::Object(fields) => {
            for (name, field) in fields {
                let mode = field.as_str().and_then(Mode::from_name);
                match mode {
                    Some(mode) if name == "mode" => *field = Value::from(mode.number()),
                    _ => as_numbers(field),
                }
            }
        }
        Value::Null | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::{AssignedTask, JobKey, Metadata};

    fn sample() -> ScheduledTask {
        let text = |text: &str| Some(text.to_owned());
        ScheduledTask {
            assigned_task: Some(AssignedTask {
                task_id: text("id"),
                slave_host: text("host1"),
                task: Some(TaskConfig {
                    job: Some(JobKey {
                        role: text("www"),
                        environment: text("prod"),
                        name: text("hello"),
                    }),
                    is_service: true,
                    max_task_failures: 1,
                    resources: vec![
                        Resource::NamedPort("http".to_owned()),
                        Resource::DiskMb(4096),
                        Resource::NumCpus(0.5),
                        Resource::RamMb(2048),
                    ],
                    metadata: vec![Metadata {
                        key: text("k"),
                        value: text("v"),
                    }],
                    ..TaskConfig::default()
                }),
                assigned_ports: [("http".to_owned(), 31000)].into(),
                instance_id: 3,
                ..AssignedTask::default()
            }),
            status: Some(ScheduleStatus::Running),
            task_events: vec![
                TaskEvent {
                    timestamp: 1_577_934_246_000,
                    status: Some(ScheduleStatus::Running),
                    ..TaskEvent::default()
                },
                TaskEvent {
                    timestamp: 1_577_934_245_000,
                    status: Some(ScheduleStatus::Pending),
                    message: text("waits"),
                    ..TaskEvent::default()
                },
            ],
            ..ScheduledTask::default()
        }
    }

    #[test]
    fn formats_running_task_with_ports_and_metadata() {
        let job = JobTasks::new("west/www/prod/hello".parse().unwrap(), vec![sample()]);
        let expected = "Active tasks (1):
\tTask role: www, env: prod, name: hello, instance: 3, status: RUNNING on host1
\t  CPU: 0.5 core(s), RAM: 2048 MB, Disk: 4096 MB, Port: http
\t  assigned ports: {u'http': 31000}
\t  failure count: 0 (max 1)
\t  events:
\t   2020-01-02 03:04:05 PENDING: waits
\t   2020-01-02 03:04:06 RUNNING: None
\t  metadata:
\t\t  (key: 'k', value: 'v')
Inactive tasks (0):";
        assert_eq!(text(&job, &TimeZone::UTC, NO_MESSAGE).join("\n"), expected);
    }

    #[test]
    fn json_uses_state_names_and_boolean_flags() {
        let job = JobTasks::new("west/www/prod/hello".parse().unwrap(), vec![sample()]);
        let value: Value = serde_json::from_str(&json(&[job])).unwrap();
        let task = &value[0]["active"][0];
        assert_eq!(task["status"], "RUNNING");
        assert_eq!(task["taskEvents"][0]["status"], "PENDING");
        assert_eq!(task["assignedTask"]["task"]["isService"], true);
        assert_eq!(task["assignedTask"]["task"]["production"], false);
        assert_eq!(task["assignedTask"]["assignedPorts"]["http"], 31000);
        assert!(task["assignedTask"]["task"].get("executorConfig").is_none());
        assert_eq!(value[0]["job"], "west/www/prod/hello");
    }
}
