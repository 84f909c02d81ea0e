//! Validation of task configurations.

use super::bounds;
use super::runnable::{check_parameters, check_runnable};
use super::runtime::populate_per_host;
use super::{Invalid, Rules, reject};
use aurora_model::{ConstraintKind, Container, NotifyUrl, TaskConfig, is_identifier};
use std::collections::BTreeSet;
use std::fmt;

/// A container type, as named in flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ContainerType {
    /// Run by a Docker engine.
    Docker,
    /// Run by the agent.
    Mesos,
}

impl ContainerType {
    /// Parses a case-insensitive name.
    pub fn from_name(name: &str) -> Option<Self> {
        let kinds = [Self::Docker, Self::Mesos];
        let found = |kind: &Self| kind.to_string().eq_ignore_ascii_case(name);
        kinds.into_iter().find(found)
    }
}

impl fmt::Display for ContainerType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Docker => "DOCKER",
            Self::Mesos => "MESOS",
        })
    }
}

/// The resources that a task may specify only once, in the order in which messages list them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    Cpu,
    Gpu,
    /// Memory.
    Ram,
    Disk,
}

impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "CPU",
            Self::Gpu => "GPU",
            Self::Ram => "RAM",
            Self::Disk => "disk",
        })
    }
}

fn shown(text: &str) -> String {
    text.chars().take(300).collect()
}

impl Rules {
    /// Validates the task configuration of a job with `instances` instances, and fills in the tier, `production` and
    /// links to well-known ports. `repeated` lists the resources that the client specified more than once.
    ///
    /// # Errors
    ///
    /// Returns the first violated rule. `config` may have been partially modified.
    pub fn populate(
        &self,
        config: &mut TaskConfig,
        instances: u32,
        repeated: &BTreeSet<ResourceKind>,
    ) -> Result<(), Invalid> {
        bounds::check(config)?;
        self.populate_tier(config)?;
        self.check_executor(config)?;
        check_dedicated(config)?;
        self.check_container(config)?;
        self.check_resources(config, repeated)?;
        if !config.fetcher_uris.is_empty() && !self.allow_fetcher {
            return Err(Invalid::lifted_by(
                "enable_mesos_fetcher",
                true,
                "Mesos Fetcher for individual jobs is disabled in this cluster.",
            ));
        }
        self.check_volumes(config)?;
        populate_per_host(config)?;
        self.check_sla(config, instances)?;
        self.populate_runtime(config)?;
        super::kept_workdir::check_instances(config, instances)?;
        self.isolation.check(config)?;
        check_notify(config)?;
        populate_links(config);
        Ok(())
    }

    fn populate_tier(&self, config: &mut TaskConfig) -> Result<(), Invalid> {
        if let Some(tier) = &config.tier
            && !is_identifier(tier)
        {
            return reject(format!("Tier contains illegal characters: {}", shown(tier)));
        }
        let default = || self.tiers.default_name().to_owned();
        let name = config.tier.get_or_insert_with(default);
        let Some(tier) = self.tiers.get(name) else {
            return reject(format!("Invalid tier '{name}' in TaskConfig."));
        };
        config.production = tier.is_production();
        Ok(())
    }

    fn check_executor(&self, config: &TaskConfig) -> Result<(), Invalid> {
        let Some(executor) = &config.executor else {
            return match config.container {
                Container::Docker { .. } => Ok(()),
                Container::Mesos { .. } => reject("Configuration may not be null."),
            };
        };
        match &executor.name {
            None => reject("Executor name may not be left unset."),
            Some(name) if !self.executors.contains(name) => reject(format!(
                "Configuration for executor '{}' doesn't exist.",
                shown(name)
            )),
            Some(_) => Ok(()),
        }
    }

    fn check_container(&self, config: &mut TaskConfig) -> Result<(), Invalid> {
        let kind = match &mut config.container {
            Container::Docker { image, parameters } => {
                if image.is_empty() {
                    return reject("A container must specify an image.");
                }
                if !parameters.is_empty() && !self.allow_docker_parameters {
                    return Err(Invalid::lifted_by(
                        "allow_docker_parameters",
                        true,
                        "This scheduler is configured to disallow Docker parameters.",
                    ));
                }
                check_parameters(parameters)?;
                if parameters.is_empty() {
                    parameters.clone_from(&self.default_docker_parameters);
                }
                if config.executor.is_none() && self.require_docker_use_executor {
                    return Err(Invalid::lifted_by(
                        "require_docker_use_executor",
                        false,
                        "This scheduler is configured to require an executor for Docker-based \
                         tasks.",
                    ));
                }
                ContainerType::Docker
            }
            Container::Mesos { .. } => ContainerType::Mesos,
        };
        if !self.container_types.contains(&kind) {
            return Err(Invalid::lifted_by(
                "allowed_container_types",
                "DOCKER,MESOS",
                format!("This scheduler is not configured to allow the container type {kind}"),
            ));
        }
        check_runnable(config)
    }

    fn check_resources(
        &self,
        config: &TaskConfig,
        repeated: &BTreeSet<ResourceKind>,
    ) -> Result<(), Invalid> {
        if !repeated.is_empty() {
            let names: Vec<String> = repeated.iter().map(ToString::to_string).collect();
            return reject(format!(
                "Multiple resource values are not supported for {}",
                names.join(", ")
            ));
        }
        let needs = &config.resources;
        // Without CPU burst, the reservation is also the limit, and a task with a limit of zero could not run.
        let cpus_min = i64::from(!config.runtime.burst.cpu);
        let amounts = [
            ("num_cpus", needs.cpus.0, cpus_min),
            ("ram_mb", needs.ram_mb, 1),
            ("disk_mb", needs.disk_mb, 1),
        ];
        for (name, amount, min) in amounts {
            if amount < min {
                return reject(format!("{name} must be greater than 0.0"));
            }
        }
        if config.names_gpus && !self.allow_gpus {
            return Err(Invalid::lifted_by(
                "allow_gpu_resource",
                true,
                "GPU resource support is disabled in this cluster.",
            ));
        }
        Ok(())
    }

    pub(super) fn check_volumes(&self, config: &TaskConfig) -> Result<(), Invalid> {
        match &config.container {
            Container::Mesos { volumes, .. } if !volumes.is_empty() && !self.allow_volumes => {
                Err(Invalid::lifted_by(
                    "allow_container_volumes",
                    true,
                    "This scheduler is configured to disallow container volumes.",
                ))
            }
            Container::Mesos { .. } | Container::Docker { .. } => Ok(()),
        }
    }
}

/// A job may use only hosts that are dedicated to its own role or to all roles (`*`).
fn check_dedicated(config: &TaskConfig) -> Result<(), Invalid> {
    let dedicated = config
        .constraints
        .iter()
        .filter(|constraint| constraint.name == "dedicated");
    for constraint in dedicated {
        let ConstraintKind::Value { values, .. } = &constraint.kind else {
            return reject("A dedicated constraint must be of value type.");
        };
        let mut all = values.iter();
        let (Some(value), None) = (all.next(), all.next()) else {
            return reject("A dedicated constraint must have exactly one value");
        };
        let role = value.split('/').next().unwrap_or_default();
        if role != "*" && role != config.job.role() {
            return reject(format!(
                "Only {} may use hosts dedicated for that role.",
                shown(role)
            ));
        }
    }
    Ok(())
}

/// Adds links for the well-known HTTP ports if the client specified no links.
fn populate_links(config: &mut TaskConfig) {
    if !config.task_links.is_empty() {
        return;
    }
    for port in ["health", "http"] {
        if config.port_names.contains(port) {
            let link = format!("http://%host%:%port:{port}%");
            config.task_links.insert(port.to_owned(), link);
        }
    }
}

fn check_notify(config: &TaskConfig) -> Result<(), Invalid> {
    match &config.notify {
        Some(NotifyUrl::Plain(url)) => {
            NotifyUrl::check(url).or_else(|rule| reject(format!("The url of Notify {rule}.")))
        }
        Some(NotifyUrl::Secret(name)) if !is_identifier(name) => reject(
            "The secret name in Notify must have 1 to 255 ASCII letters, digits, '_', '-' or '.'.",
        ),
        None if config.notify_format.is_some() => reject("Notify has a format but no url."),
        Some(NotifyUrl::Secret(_)) | None => Ok(()),
    }
}
