//! Builds an order from the task that a Mesos agent launches.

use super::users;
use crate::flags::ExecutorFlags;
use aurora_base::base64;
use aurora_base::clock;
use aurora_model::{RuntimeConfig, TaskConfig};
use aurora_protocol::order::Order;
use aurora_thrift::Value as _;
use aurora_thrift::api::AssignedTask;
use aurora_thrift::protocol::binary::BinaryInput;
use serde_json::Value;

/// A resource's amount in thousandths.
fn milli(task: &Value, name: &str) -> i64 {
    let all = task["resources"].as_array().into_iter().flatten();
    let named = all.filter(|it| it["name"] == name);
    let sum: f64 = named.filter_map(|it| it["scalar"]["value"].as_f64()).sum();
    (sum * 1_000.0).round() as i64
}

fn is_revocable(task: &Value) -> bool {
    let mut all = task["resources"].as_array().into_iter().flatten();
    all.any(|it| it["revocable"].is_object())
}

/// Converts a `TaskInfo`. The error message is shown to the task's owner.
pub(super) fn order(info: &Value, hostname: &str, flags: &ExecutorFlags) -> Result<Order, String> {
    let data = info["data"].as_str().and_then(base64::decode);
    let data = data.ok_or("The task data is missing or has an unknown format")?;
    let assigned = AssignedTask::read(&mut BinaryInput::new(&data));
    let assigned = assigned.map_err(|error| format!("The task data is corrupt: {error}"))?;
    let config = assigned.task.ok_or("The task has no configuration")?;
    let converted = aurora_thrift::convert::task_config(&config);
    let TaskConfig {
        container, runtime, ..
    } = converted.map_err(|error| format!("Invalid task configuration: {error}"))?;
    let job = config.job.ok_or("The task has no job key")?;
    let executor = config.executor_config.unwrap_or_default();
    let role = job.role.unwrap_or_default();
    let identity = match &flags.execute_as_user {
        Some(user) => users::identity_of(user)?,
        // COMPAT: upstream runs processes as the user of a Docker container.
        None if flags.nosetuid || container.is_docker() => users::own_identity(),
        None => users::identity_of(&role)?,
    };
    let metadata = config.metadata.into_iter();
    let metadata = metadata.map(|pair| {
        let text = |part: Option<String>| part.unwrap_or_default();
        (text(pair.key), text(pair.value))
    });
    let ports = assigned.assigned_ports.into_iter();
    let ports = ports.filter_map(|(name, port)| Some((name, u16::try_from(port).ok()?)));
    let kill_wait = RuntimeConfig::DEFAULT_STOP_TIMEOUT;
    let kill_wait = flags.stop_timeout.map_or(kill_wait, |it| it.min(kill_wait));
    let destination = format!("{:?}", flags.logger.destination);
    Ok(Order {
        task: assigned.task_id.unwrap_or_default(),
        role,
        environment: job.environment.unwrap_or_default(),
        job: job.name.unwrap_or_default(),
        instance: assigned.instance_id.cast_unsigned(),
        executor: executor.name.unwrap_or_default(),
        data: executor.data.unwrap_or_default(),
        cpus_milli: milli(info, "cpus"),
        ram_mb: milli(info, "mem") / 1_000,
        disk_mb: milli(info, "disk") / 1_000,
        gpus: milli(info, "gpus") / 1_000,
        ports: ports.collect(),
        metadata: metadata.collect(),
        hostname: hostname.to_owned(),
        identity,
        kill_wait_ms: u64::try_from(kill_wait.as_millis()).unwrap_or(u64::MAX),
        taken_at_ms: clock::wall().as_ms(),
        is_revocable: is_revocable(info),
        runtime,
        container,
        // Log readers need the destination to locate the files.
        flags: format!("--runner-logger-destination={}", destination.to_lowercase()),
        ..Order::default()
    })
}
