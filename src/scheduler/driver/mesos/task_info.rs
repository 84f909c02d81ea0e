//! Builds the `TaskInfo` messages that a Mesos master expects.
//!
//! Every executor receives the same data as Apache Aurora's: the API's `AssignedTask` in Thrift's binary protocol.

use super::shares::Shares;
use aurora_base::base64;
use aurora_model::{
    Container, DockerParameter, ExecutorSetup, FetcherUri, Image, LaunchOrder, Resources,
    ScheduledTask, Volume, VolumeMode,
};
use aurora_thrift::Value as _;
use aurora_thrift::convert::scheduled_task_to_wire;
use aurora_thrift::protocol::binary::BinaryOutput;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::timeouts;

/// The name of the default executor.
pub const AURORA_EXECUTOR: &str = "AuroraExecutor";
/// Where executors expect the image, relative to their directory. Upstream's API fixes the name.
const IMAGE_MOUNT_POINT: &str = "taskfs";

/// A program that runs tasks on Mesos agents.
#[derive(Clone, Debug, PartialEq)]
pub struct Executor {
    /// The Mesos `CommandInfo` that starts the executor.
    pub command: Value,
    /// The executor's resource overhead.
    pub resources: Resources,
    /// The prefix of the executor ID, which the task ID follows.
    pub prefix: String,
    /// The volumes for tasks with an image, as Mesos `Volume`s.
    pub volumes: Vec<Value>,
    /// Whether it mounts a job's volumes itself, with the permissions of the job's user.
    pub mounts_volumes: bool,
}

/// The builder of `TaskInfo` messages.
#[derive(Clone, Debug, Default)]
pub struct TaskInfos {
    /// The executors, by the names that jobs use.
    pub executors: BTreeMap<String, Executor>,
    /// Whether tasks of revocable tiers use revocable CPU and revocable memory, respectively.
    pub revocable: [bool; 2],
    /// The cluster's name, if the ports of tasks are announced (`-populate_discovery_info`).
    pub discovery: Option<String>,
}

/// A task to launch.
#[derive(Clone, Debug)]
pub(super) struct Launch {
    pub(super) order: Box<LaunchOrder>,
    pub(super) task: Arc<ScheduledTask>,
}

/// The reason why a `TaskInfo` cannot be built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TaskInfoError {
    /// The offers have insufficient resources.
    InsufficientResources,
    /// The task is invalid for this reason.
    Invalid(String),
}

impl TaskInfos {
    /// Returns whether a task uses revocable CPU and revocable memory, respectively.
    pub(super) fn revocable(&self, order: &LaunchOrder) -> [bool; 2] {
        let is_revocable = order.is_revocable;
        self.revocable.map(|kind| kind && is_revocable)
    }

    /// Returns the executor of a task, or `None` for a Docker task without one.
    pub(super) fn executor(&self, task: &ScheduledTask) -> Result<Option<&Executor>, String> {
        let Some(config) = &task.config.executor else {
            return Ok(None);
        };
        let name = config.name.as_deref().unwrap_or_default();
        let unknown = || {
            format!(
                "Executor '{name}' is not configured in this cluster (-custom_executor_config)."
            )
        };
        self.executors.get(name).map(Some).ok_or_else(unknown)
    }

    /// Builds a `TaskInfo` and allocates its resources from `shares`, which are unchanged if the task does not fit.
    pub(super) fn build(
        &self,
        launch: &Launch,
        shares: &mut Shares,
    ) -> Result<Value, TaskInfoError> {
        let (order, task) = (&launch.order, &launch.task);
        let id = order.task.as_str();
        let executor = self.executor(task).map_err(TaskInfoError::Invalid)?;
        let revocable = self.revocable(order);
        let mut left = shares.clone();
        let mut own = take(&mut left, order.resources, revocable)
            .ok_or(TaskInfoError::InsufficientResources)?;
        for port in order.ports.values() {
            own.push(
                left.take_port(*port)
                    .ok_or(TaskInfoError::InsufficientResources)?,
            );
        }
        let overhead = executor.map(|it| it.resources).unwrap_or_default();
        let executor_resources =
            take(&mut left, overhead, revocable).ok_or(TaskInfoError::InsufficientResources)?;
        *shares = left;
        let job = &order.job;
        let (role, environment, name) = (job.role(), job.environment(), job.name());
        let mut info = json!({
            "name": format!("{role}/{environment}/{name}"),
            "task_id": {"value": id},
            "agent_id": {"value": task.agent.as_ref().map(|agent| agent.as_str())},
            "resources": own,
            "labels": {"labels": labels(task)},
        });
        let mut command = executor.map_or_else(|| json!({"shell": false}), |it| it.command.clone());
        add_uris(&mut command, &order.uris);
        // Without an executor, Mesos runs the image's entrypoint.
        let launcher = match executor {
            None => &mut info,
            Some(executor) => {
                let source = format!("{role}.{environment}.{name}.{}", order.instance);
                info["data"] = base64::encode(&assigned_task(task)).into();
                info["executor"] = json!({
                    "type": "CUSTOM",
                    "executor_id": {"value": format!("{}{id}", executor.prefix)},
                    "name": order.executor,
                    "source": source,
                    "labels": {"labels": [{"key": "source", "value": source}]},
                    "resources": executor_resources,
                });
                if order.runtime.stop_timeout_secs > 0 {
                    // A Mesos agent that shuts an executor down destroys its container after this time.
                    let grace = order.runtime.stop_timeout() + timeouts::SHUTDOWN_SLACK;
                    let nanoseconds = u64::try_from(grace.as_nanos()).unwrap_or(u64::MAX);
                    info["executor"]["shutdown_grace_period"] = json!({"nanoseconds": nanoseconds});
                }
                &mut info["executor"]
            }
        };
        launcher["command"] = command;
        if let Some(container) = container(executor, &task.config.container) {
            launcher["container"] = container;
        }
        if let Some(cluster) = &self.discovery {
            info["discovery"] = discovery(order, cluster);
        }
        Ok(info)
    }
}

/// Converts a volume to its Mesos representation.
pub fn volume(volume: &Volume) -> Value {
    let mode = match volume.mode {
        VolumeMode::ReadOnly => "RO",
        VolumeMode::ReadWrite => "RW",
    };
    json!({"host_path": volume.host_path, "container_path": volume.container_path, "mode": mode})
}

/// Returns the `ContainerInfo` of a task with an image. Other tasks get none, because an agent with default isolation
/// rejects volumes.
fn container(executor: Option<&Executor>, requested: &Container) -> Option<Value> {
    let mut volumes = executor.map(|it| it.volumes.clone()).unwrap_or_default();
    match requested {
        Container::Docker { image, parameters } => {
            let parameter = |it: &DockerParameter| json!({"key": it.name, "value": it.value});
            let parameters: Vec<Value> = parameters.iter().map(parameter).collect();
            Some(json!({
                "type": "DOCKER",
                "docker": {"image": image, "parameters": parameters},
                "volumes": volumes,
            }))
        }
        Container::Mesos {
            image,
            volumes: own,
        } => {
            let image = match image.as_ref()? {
                Image::Docker { name, tag } => {
                    let separator = if tag.starts_with("sha256:") { '@' } else { ':' };
                    json!({"type": "DOCKER", "docker": {"name": format!("{name}{separator}{tag}")}})
                }
                Image::Appc { name, image_id } => {
                    json!({"type": "APPC", "appc": {"name": name, "id": image_id}})
                }
            };
            if !executor.is_some_and(|it| it.mounts_volumes) {
                volumes.extend(own.iter().map(volume));
            }
            volumes
                .push(json!({"container_path": IMAGE_MOUNT_POINT, "image": image, "mode": "RO"}));
            Some(json!({"type": "MESOS", "mesos": {}, "volumes": volumes}))
        }
    }
}

/// Allocates all resources except ports, which are allocated by number.
///
/// `revocable` selects whether CPU and memory come from revocable resources.
fn take(shares: &mut Shares, amount: Resources, revocable: [bool; 2]) -> Option<Vec<Value>> {
    let mut taken = shares.take("cpus", amount.cpus.0, revocable[0])?;
    let whole = |amount: i64| amount.saturating_mul(1_000);
    taken.extend(shares.take("mem", whole(amount.ram_mb), revocable[1])?);
    taken.extend(shares.take("disk", whole(amount.disk_mb), false)?);
    taken.extend(shares.take("gpus", whole(amount.gpus), false)?);
    Some(taken)
}

fn add_uris(command: &mut Value, uris: &[FetcherUri]) {
    let uri = |uri: &FetcherUri| {
        json!({
            "value": uri.value,
            "executable": false,
            "extract": uri.extract.unwrap_or(true),
            "cache": uri.cache.unwrap_or(false),
            "output_file": uri.output_file,
        })
    };
    if !uris.is_empty() {
        let own = command.get("uris").and_then(Value::as_array);
        let all = own
            .into_iter()
            .flatten()
            .cloned()
            .chain(uris.iter().map(uri));
        command["uris"] = all.collect();
    }
}

fn labels(task: &ScheduledTask) -> Vec<Value> {
    let config = &task.config;
    let tier = config.tier.iter();
    let tier = tier.map(|tier| json!({"key": "org.apache.aurora.tier", "value": tier}));
    let metadata = config.metadata.iter().map(|pair| {
        let key = format!("org.apache.aurora.metadata.{}", pair.key);
        json!({"key": key, "value": pair.value})
    });
    tier.chain(metadata).collect()
}

fn discovery(order: &LaunchOrder, cluster: &str) -> Value {
    let job = &order.job;
    let ports = order.ports.iter();
    let ports = ports.map(|(name, port)| json!({"number": port, "name": name, "protocol": "TCP"}));
    json!({
        "visibility": "CLUSTER",
        "name": format!("{}.{}.{}", job.name(), job.environment(), job.role()),
        "environment": job.environment(),
        "location": cluster,
        "ports": {"ports": ports.collect::<Vec<_>>()},
    })
}

fn assigned_task(task: &ScheduledTask) -> Vec<u8> {
    let mut out = BinaryOutput::default();
    if let Some(assigned) = scheduled_task_to_wire(task).assigned_task {
        assigned.write(&mut out);
    }
    out.into_bytes()
}

/// Returns the configuration of our own executor, or of the program that an operator has substituted for it.
pub fn aurora_executor(
    setup: &ExecutorSetup,
    resources: Resources,
    home_in_sandbox: bool,
    volumes: Vec<Value>,
) -> Executor {
    const SANDBOX: &str = "${MESOS_SANDBOX=.}";
    const INSTALLED: &str = "/usr/lib/aurora/aurora-executor";
    let home = if home_in_sandbox {
        format!("HOME={SANDBOX} ")
    } else {
        String::new()
    };
    let flags = &setup.flags;
    // Mesos copies it into each sandbox, so that it is also available in any image.
    let program = setup.path.as_deref().unwrap_or(INSTALLED);
    let name = program.rsplit('/').next().unwrap_or(program);
    let start = format!("{home}{SANDBOX}/{name} {flags}");
    let all = std::iter::once(program).chain(setup.resources.iter().map(String::as_str));
    let uris = all.map(|file| json!({"value": file, "executable": true, "extract": false}));
    Executor {
        command: json!({"value": start.trim(), "uris": uris.collect::<Vec<_>>()}),
        resources,
        prefix: "thermos-".to_owned(),
        volumes,
        mounts_volumes: is_own_executor(setup),
    }
}

/// Whether the executor is ours, judging by its file names.
pub fn is_own_executor(setup: &ExecutorSetup) -> bool {
    let is_own = |path: &String| path.rsplit('/').next() == Some("aurora-executor");
    setup.path.as_ref().is_none_or(is_own) || setup.resources.iter().any(is_own)
}
