//! The observer's JSON responses, in upstream's format. Times are seconds since the epoch.

use super::tasks::{Process, Run, RunState, TaskView};
use super::usage::{Meter, Usage};
use serde_json::{Value, json};

fn secs(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

fn ports(task: &TaskView) -> Value {
    let ports = task.order.ports.iter();
    Value::Object(
        ports
            .map(|(name, port)| (name.clone(), json!(port)))
            .collect(),
    )
}

/// Returns the usage of a task's processes, or `None` once it has terminated.
pub(super) fn usage(task: &TaskView, meter: &Meter) -> Option<Usage> {
    let header = task.header.as_ref().filter(|_| task.is_active())?;
    let usage = meter.of_task(header, &task.sandbox)?;
    let disk = meter.disk(&task.sandbox);
    Some(Usage { disk, ..usage })
}

/// Returns the usage of one run, or `None` once it has exited.
pub(super) fn run_usage(task: &TaskView, meter: &Meter, run: &Run) -> Option<Usage> {
    let header = task.header.as_ref().filter(|_| task.is_active())?;
    match run.state {
        RunState::Running(pid) => meter.of_process(header, &task.sandbox, pid, run.start_ticks),
        RunState::Failed(_) | RunState::Killed(_) | RunState::NotStarted(_) | RunState::Success => {
            None
        }
    }
}

/// Usage under upstream's names. `ram` and `rss` are the same, and `status` has no meaning for several
/// processes.
fn used(usage: Option<Usage>) -> Value {
    let usage = usage.unwrap_or_default();
    json!({
        "cpu": usage.cpu,
        "ram": usage.rss,
        "disk": usage.disk,
        "rss": usage.rss,
        "vms": usage.vms,
        "user": usage.user,
        "system": usage.system,
        "nice": Value::Null,
        "status": Value::Null,
        "threads": usage.threads,
    })
}

/// One entry of the list of tasks.
pub(super) fn summary(task: &TaskView, meter: &Meter) -> Value {
    let mut line = used(usage(task, meter));
    let about = json!({
        "task_id": task.order.task,
        "name": task.order.job,
        "role": task.order.role,
        "launch_timestamp": secs(task.order.taken_at_ms),
        "state": task.state(),
        "state_timestamp": secs(task.state_at_ms()),
        "ports": ports(task),
        "resources": resources(task),
    });
    for (name, value) in about.as_object().into_iter().flatten() {
        line[name] = value.clone();
    }
    line
}

fn resources(task: &TaskView) -> Value {
    json!({
        "cpu": task.order.cpus_milli as f64 / 1000.0,
        "ram": task.order.ram_mb.saturating_mul(1 << 20),
        "disk": task.order.disk_mb.saturating_mul(1 << 20),
    })
}

/// Details of one task.
pub(super) fn task(task: &TaskView, meter: &Meter) -> Value {
    let names = |state: &str| -> Vec<&String> {
        let last = |p: &Process| p.runs.last().map_or("WAITING", |r| r.state.name());
        let alike = task.processes.iter().filter(|(_, p)| last(p) == state);
        alike.map(|(name, _)| name).collect()
    };
    json!({
        "task_id": task.order.task,
        "name": task.order.job,
        "user": task.order.identity.user,
        "launch_timestamp": secs(task.order.taken_at_ms),
        "state": task.state(),
        "state_timestamp": secs(task.state_at_ms()),
        "ports": ports(task),
        "resources": resources(task),
        "resource_consumption": used(usage(task, meter)),
        "processes": {
            "waiting": names("WAITING"),
            "running": names("RUNNING"),
            "success": names("SUCCESS"),
            "failed": names("FAILED"),
            "killed": names("KILLED"),
        },
        "task": raw(task),
    })
}

/// The task as the job file describes it.
pub(super) fn raw(task: &TaskView) -> Value {
    let job: Value = serde_json::from_str(&task.order.data).unwrap_or_default();
    job.get("task").cloned().unwrap_or(Value::Null)
}

/// Describes one run of a process, or the latest if no number is given. `used` is present only while it is running.
pub(super) fn run(
    task: &TaskView,
    meter: &Meter,
    name: &str,
    process: &Process,
    number: Option<u32>,
) -> Value {
    let wanted = |r: &&Run| number.is_none_or(|n| r.number == n);
    let Some(run) = process.runs.iter().rev().find(wanted) else {
        return json!({});
    };
    let mut object = json!({
        "process_name": name,
        "process_run": run.number,
        "state": run.state.name(),
    });
    for (name, ms) in [("start_time", run.start_ms), ("stop_time", run.stop_ms)] {
        if let Some(ms) = ms {
            object[name] = secs(ms).into();
        }
    }
    let code = match run.state {
        RunState::Failed(code) => Some(code),
        RunState::Killed(signal) => Some(-signal),
        RunState::NotStarted(_) | RunState::Running(_) | RunState::Success => None,
    };
    if let Some(code) = code {
        object["return_code"] = code.into();
    }
    if let Some(usage) = run_usage(task, meter, run) {
        object["used"] = used(Some(usage));
    }
    object
}

/// Part of a file. The text is HTML-escaped, as upstream's UI expects.
pub(super) fn file_data(offset: i64, bytes: &[u8]) -> Value {
    let text = String::from_utf8_lossy(bytes);
    let data = text.replace('&', "&amp;");
    let data = data.replace('<', "&lt;").replace('>', "&gt;");
    json!({ "offset": offset, "length": bytes.len(), "data": data })
}
