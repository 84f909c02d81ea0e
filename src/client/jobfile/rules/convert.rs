//! Converts a rendered job for the API.

use super::node::ValidationError;
use super::{pyjson, schema};
use crate::jobfile::{AURORA_EXECUTOR, LoadedKey};
use crate::key::MAX_INSTANCES;
use aurora_model::RuntimeConfig;
use aurora_thrift::api::{
    AppcImage, Constraint, Container, CoordinatorSlaPolicy, CountSlaPolicy, CronCollisionPolicy,
    DockerContainer, DockerImage, DockerParameter, ExecutorConfig, Identity, Image,
    JobConfiguration, JobKey, LimitConstraint, MesosContainer, Metadata, Mode, NotifyUrl,
    PartitionPolicy, PercentageSlaPolicy, Resource, SlaPolicy, TaskConfig, TaskConstraint,
    ValueConstraint, Volume,
};
use aurora_thrift::convert::runtime_config_to_wire;
use serde_json::Value;
use std::collections::BTreeSet;

const MIB: i64 = 1024 * 1024;

pub(super) fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

pub(super) fn integer(value: &Value) -> i64 {
    value.as_i64().unwrap_or_default()
}

pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns a field of the job as a 32-bit integer.
fn int32(job: &Value, name: &str, lowest: i32) -> Result<i32, ValidationError> {
    let value = integer(&job[name]);
    i32::try_from(value)
        .ok()
        .filter(|value| *value >= lowest)
        .ok_or_else(|| {
            let message = format!("{value} is out of range: expected {lowest} to {}", i32::MAX);
            ValidationError::new(format!(".{name}"), message)
        })
}

fn instance_count(job: &Value) -> Result<i32, ValidationError> {
    let count = &job["instances"];
    // The API requires a number, which the scheduler ignores.
    if count == RuntimeConfig::PER_HOST {
        return Ok(1);
    }
    if count
        .as_f64()
        .is_some_and(|count| count > MAX_INSTANCES as f64)
    {
        let message = format!(
            "{count} exceeds the limit of {MAX_INSTANCES}, and the scheduler accepts at most -max_tasks_per_job (4000 \
             by default)"
        );
        return Err(ValidationError::new(".instances", message));
    }
    int32(job, "instances", 1)
}

/// Converts a validated job. `ports` are its requested ports.
pub(super) fn config(
    job: &Value,
    key: &LoadedKey,
    user: &str,
    ports: &[String],
    runtime: &RuntimeConfig,
    executor_data: &str,
) -> Result<JobConfiguration, ValidationError> {
    let key = Some(JobKey {
        role: Some(key.role.clone()),
        environment: Some(key.environment.clone()),
        name: Some(key.name.clone()),
    });
    let owner = Some(Identity {
        user: Some(user.to_owned()),
    });
    Ok(JobConfiguration {
        key: key.clone(),
        owner: owner.clone(),
        cron_schedule: text(&job["cron_schedule"]),
        cron_collision_policy: Some(collision_policy(&job["cron_collision_policy"])?),
        instance_count: instance_count(job)?,
        task_config: Some(TaskConfig {
            job: key,
            owner,
            is_service: job["service"] == true,
            priority: int32(job, "priority", -i32::MAX)?,
            max_task_failures: int32(job, "max_task_failures", -i32::MAX)?,
            production: job["production"] == true,
            tier: text(&job["tier"]),
            contact_email: text(&job["contact"]),
            resources: resources(job, ports)?,
            constraints: constraints(&job["constraints"])?,
            metadata: metadata(&job["metadata"]),
            partition_policy: job.get("partition_policy").map(|policy| PartitionPolicy {
                reschedule: policy["reschedule"] == true,
                delay_secs: integer(&policy["delay_secs"]),
            }),
            sla_policy: job.get("sla_policy").map(sla_policy),
            container: Some(container(&job["container"])),
            executor_config: Some(ExecutorConfig {
                name: text(&job["executor_config"]["name"]),
                data: Some(executor_data.to_owned()),
            }),
            runtime: runtime_config_to_wire(runtime),
            notify: notify_url(&job["notify"]["url"])?,
            notify_format: notify_format(&job["notify"]["format"])?,
            ..TaskConfig::default()
        }),
        chooses_isolation: (!job["isolate"].is_null() || !job["network_allow"].is_null())
            .then_some(true),
        cron_timezone: text(&job["cron_timezone"]),
    })
}

fn notify_format(given: &Value) -> Result<Option<String>, ValidationError> {
    let parsed = given
        .as_str()
        .map(aurora_model::NotifyFormat::parse)
        .transpose();
    parsed.map_err(|rule| ValidationError::new(".notify.format", rule.to_string()))?;
    Ok(text(given))
}

fn notify_url(given: &Value) -> Result<Option<NotifyUrl>, ValidationError> {
    let Some(url) = text(given) else {
        return Ok(text(&given["name"]).map(NotifyUrl::Secret));
    };
    aurora_model::NotifyUrl::check(&url)
        .map_err(|rule| ValidationError::new(".notify.url", rule.to_string()))?;
    Ok(Some(NotifyUrl::Url(url)))
}

fn collision_policy(value: &Value) -> Result<CronCollisionPolicy, ValidationError> {
    match text(value).unwrap_or_default().to_uppercase().as_str() {
        "KILL_EXISTING" => Ok(CronCollisionPolicy::KillExisting),
        "CANCEL_NEW" => Ok(CronCollisionPolicy::CancelNew),
        "RUN_OVERLAP" => Ok(CronCollisionPolicy::RunOverlap),
        other => Err(ValidationError::new(
            ".cron_collision_policy",
            format!("expected one of KILL_EXISTING, CANCEL_NEW, RUN_OVERLAP, got '{other}'"),
        )),
    }
}

fn resources(job: &Value, ports: &[String]) -> Result<Vec<Resource>, ValidationError> {
    let got = &job["task"]["resources"];
    if got.is_null() {
        return Err(ValidationError::new(
            ".task.resources",
            "is required and not set; a job with `command` instead of processes needs none",
        ));
    }
    let cpu = got["cpu"].as_f64().unwrap_or_default();
    let (ram, disk) = (integer(&got["ram"]) / MIB, integer(&got["disk"]) / MIB);
    let is_unreserved = cpu == 0.0 && super::short::burst(job)?.cpu;
    for (name, enough, least) in [
        ("cpu", cpu > 0.0 || is_unreserved, "more than 0"),
        ("ram", ram > 0, "at least 1 MB"),
        ("disk", disk > 0, "at least 1 MB"),
    ] {
        if !enough {
            return Err(ValidationError::new(
                format!(".task.resources.{name}"),
                format!("must be {least}, got {}", pyjson::text(&got[name])),
            ));
        }
    }
    let mut resources = vec![
        Resource::NumCpus(cpu),
        Resource::RamMb(ram),
        Resource::DiskMb(disk),
    ];
    let gpus = integer(&got["gpu"]);
    resources.extend((gpus > 0).then_some(Resource::NumGpus(gpus)));
    resources.extend(ports.iter().cloned().map(Resource::NamedPort));
    Ok(resources)
}

fn constraints(given: &Value) -> Result<Vec<Constraint>, ValidationError> {
    let mut constraints = Vec::new();
    for (name, value) in given.as_object().into_iter().flatten() {
        let value = value.as_str().unwrap_or_default();
        let limit = value
            .strip_prefix("limit:")
            .filter(|digits| !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()));
        let constraint = if let Some(digits) = limit {
            let limit = digits.parse().map_err(|_| {
                let message = format!("{digits} is out of range");
                ValidationError::new(format!(".constraints[{name}]"), message)
            })?;
            TaskConstraint::Limit(LimitConstraint { limit })
        } else {
            let words = value.strip_prefix('!');
            TaskConstraint::Value(ValueConstraint {
                negated: words.is_some(),
                values: words
                    .unwrap_or(value)
                    .split(',')
                    .map(str::to_owned)
                    .collect(),
            })
        };
        constraints.push(Constraint {
            name: Some(name.clone()),
            constraint: Some(constraint),
        });
    }
    Ok(constraints)
}

/// Sorts the pairs and removes duplicates.
fn metadata(given: &Value) -> Vec<Metadata> {
    let pairs = items(given).map(|pair| (text(&pair["key"]), text(&pair["value"])));
    let pairs = BTreeSet::from_iter(pairs).into_iter();
    pairs.map(|(key, value)| Metadata { key, value }).collect()
}

fn sla_policy(policy: &Value) -> SlaPolicy {
    let duration_secs = integer(&policy["duration_secs"]);
    if let Some(percentage) = policy["percentage"].as_f64() {
        SlaPolicy::PercentageSlaPolicy(PercentageSlaPolicy {
            percentage,
            duration_secs,
        })
    } else if let Some(count) = policy["count"].as_i64() {
        SlaPolicy::CountSlaPolicy(CountSlaPolicy {
            count,
            duration_secs,
        })
    } else {
        SlaPolicy::CoordinatorSlaPolicy(CoordinatorSlaPolicy {
            coordinator_url: text(&policy["coordinator_url"]),
            status_key: text(&policy["status_key"]),
        })
    }
}

fn container(given: &Value) -> Container {
    let given = given.get("docker").unwrap_or(given);
    if given["image"].is_string() {
        let parameter = |it: &Value| DockerParameter {
            name: text(&it["name"]),
            value: text(&it["value"]),
        };
        return Container::Docker(DockerContainer {
            image: text(&given["image"]),
            parameters: items(&given["parameters"]).map(parameter).collect(),
        });
    }
    Container::Mesos(MesosContainer {
        image: given.get("image").map(image),
        volumes: items(&given["volumes"]).map(volume).collect(),
    })
}

fn image(image: &Value) -> Image {
    let [name, tag, image_id] = ["name", "tag", "image_id"].map(|key| text(&image[key]));
    match image_id {
        Some(_) => Image::Appc(AppcImage { name, image_id }),
        None => Image::Docker(DockerImage { name, tag }),
    }
}

fn volume(volume: &Value) -> Volume {
    let is_writable = volume["mode"] == "RW";
    Volume {
        container_path: text(&volume["container_path"]),
        host_path: text(&volume["host_path"]),
        mode: Some(if is_writable { Mode::Rw } else { Mode::Ro }),
    }
}

/// Returns the data for the job's executor. Ours receives the job as JSON, without `instances`, `update_config` and the
/// extensions, which have their own API fields.
pub(super) fn executor_data(job: &Value) -> String {
    if job["executor_config"]["name"] != AURORA_EXECUTOR {
        return text(&job["executor_config"]["data"]).unwrap_or_default();
    }
    let mut inner = job.clone();
    if let Some(members) = inner.as_object_mut() {
        members.retain(|name, _| name != "instances" && name != "update_config");
        members.retain(|name, _| !schema::job().is_extension(name));
    }
    pyjson::dumps(&inner)
}
