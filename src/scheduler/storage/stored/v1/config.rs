//! Frozen copies of the task configuration types.

use super::pool::invalid;
use crate::stored::StoredError;
use aurora_model::{
    Constraint, ConstraintKind, Container, DockerParameter, ExecutorConfig, FetcherUri, Image,
    JobKey, Metadata, MilliCpus, PartitionPolicy, Resources, SlaPolicy, TaskConfig, Volume,
    VolumeMode,
};
use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(super) struct JobKeyV1(pub String, pub String, pub String);

impl JobKeyV1 {
    pub(super) fn into_model(self) -> Result<JobKey, StoredError> {
        let key = JobKey::new(&self.0, &self.1, &self.2);
        key.map_err(|error| invalid("job key", error))
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct ResourcesV1 {
    milli_cpus: i64,
    ram_mb: i64,
    disk_mb: i64,
    ports: u32,
    gpus: i64,
}

impl ResourcesV1 {
    pub(super) fn into_model(self) -> Resources {
        Resources {
            cpus: MilliCpus(self.milli_cpus),
            ram_mb: self.ram_mb,
            disk_mb: self.disk_mb,
            ports: self.ports,
            gpus: self.gpus,
        }
    }
}

#[derive(Debug, Deserialize)]
enum ConstraintV1 {
    Limit(String, i32),
    Value(String, bool, Vec<String>),
}

#[derive(Debug, Deserialize)]
struct FetcherUriV1 {
    value: String,
    extract: Option<bool>,
    cache: Option<bool>,
    output_file: Option<String>,
}

#[derive(Debug, Deserialize)]
struct ExecutorV1 {
    name: Option<String>,
    data: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) enum SlaPolicyV1 {
    Coordinator(String, String),
    Count(i64, i64),
    Percentage(i64, i64),
}

#[derive(Debug, Deserialize)]
enum ImageV1 {
    Appc(String, String),
    Docker(String, String),
}

#[derive(Debug, Deserialize)]
struct VolumeV1 {
    container_path: String,
    host_path: String,
    read_write: bool,
}

#[derive(Debug, Deserialize)]
enum ContainerV1 {
    Docker(String, Vec<(String, String)>),
    Mesos(Option<ImageV1>, Vec<VolumeV1>),
}

#[derive(Debug, Deserialize)]
pub(super) struct TaskConfigV1 {
    job: JobKeyV1,
    owner: Option<String>,
    is_service: bool,
    priority: i32,
    max_task_failures: i32,
    production: bool,
    tier: Option<String>,
    resources: ResourcesV1,
    port_names: Vec<String>,
    names_gpus: bool,
    constraints: Vec<ConstraintV1>,
    fetcher_uris: Vec<FetcherUriV1>,
    task_links: Vec<(String, String)>,
    contact_email: Option<String>,
    executor: Option<ExecutorV1>,
    metadata: Vec<(String, String)>,
    partition_policy: Option<(bool, i64)>,
    sla_policy: Option<SlaPolicyV1>,
    container: ContainerV1,
}

impl TaskConfigV1 {
    pub(super) fn into_model(self) -> Result<TaskConfig, StoredError> {
        let metadata = |(key, value)| Metadata { key, value };
        // Fields that are newer than version 1 stay empty.
        let mut config = TaskConfig::empty(self.job.into_model()?);
        config.owner = self.owner;
        config.is_service = self.is_service;
        config.priority = self.priority;
        config.max_task_failures = self.max_task_failures;
        config.production = self.production;
        config.tier = self.tier;
        config.resources = self.resources.into_model();
        config.port_names = self.port_names.into_iter().collect();
        config.names_gpus = self.names_gpus;
        config.constraints = self
            .constraints
            .into_iter()
            .map(ConstraintV1::into_model)
            .collect();
        config.fetcher_uris = self
            .fetcher_uris
            .into_iter()
            .map(FetcherUriV1::into_model)
            .collect();
        config.task_links = self.task_links.into_iter().collect();
        config.contact_email = self.contact_email;
        config.executor = self.executor.map(|e| ExecutorConfig {
            name: e.name,
            data: e.data,
        });
        config.metadata = self.metadata.into_iter().map(metadata).collect();
        config.partition_policy =
            self.partition_policy
                .map(|(reschedule, delay_secs)| PartitionPolicy {
                    reschedule,
                    delay_secs,
                });
        config.sla_policy = self.sla_policy.map(SlaPolicyV1::into_model);
        config.container = self.container.into_model();
        Ok(config)
    }
}

impl ConstraintV1 {
    fn into_model(self) -> Constraint {
        let (name, kind) = match self {
            Self::Limit(name, limit) => (name, ConstraintKind::Limit(limit)),
            Self::Value(name, negated, values) => {
                let values = values.into_iter().collect();
                (name, ConstraintKind::Value { negated, values })
            }
        };
        Constraint { name, kind }
    }
}

impl FetcherUriV1 {
    fn into_model(self) -> FetcherUri {
        FetcherUri {
            value: self.value,
            extract: self.extract,
            cache: self.cache,
            output_file: self.output_file,
        }
    }
}

impl SlaPolicyV1 {
    pub(super) fn into_model(self) -> SlaPolicy {
        match self {
            Self::Coordinator(url, status_key) => SlaPolicy::Coordinator { url, status_key },
            Self::Count(count, duration_secs) => SlaPolicy::Count {
                count,
                duration_secs,
            },
            Self::Percentage(milli_percent, duration_secs) => SlaPolicy::Percentage {
                milli_percent,
                duration_secs,
            },
        }
    }
}

impl ContainerV1 {
    fn into_model(self) -> Container {
        match self {
            Self::Docker(image, pairs) => {
                let parameter = |(name, value)| DockerParameter { name, value };
                Container::Docker {
                    image,
                    parameters: pairs.into_iter().map(parameter).collect(),
                }
            }
            Self::Mesos(image, volumes) => Container::Mesos {
                image: image.map(|image| match image {
                    ImageV1::Appc(name, image_id) => Image::Appc { name, image_id },
                    ImageV1::Docker(name, tag) => Image::Docker { name, tag },
                }),
                volumes: volumes.into_iter().map(VolumeV1::into_model).collect(),
            },
        }
    }
}

impl VolumeV1 {
    fn into_model(self) -> Volume {
        Volume {
            container_path: self.container_path,
            host_path: self.host_path,
            mode: if self.read_write {
                VolumeMode::ReadWrite
            } else {
                VolumeMode::ReadOnly
            },
        }
    }
}
