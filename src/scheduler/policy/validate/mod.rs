//! Validates jobs against the cluster's rules and fills in defaults.
//!
//! These are pure functions over parsed configurations, and their messages are part of the API. The instance limit
//! depends on a job's existing instances, so the scheduler checks it.

mod bounds;
mod environment;
mod image_process;
mod isolation;
mod job_build;
mod kept_paths;
pub mod kept_workdir;
mod runnable;
mod runtime;
mod sla;
mod task;

pub use environment::{BadPattern, EnvironmentRule};
pub use isolation::IsolationPolicy;
pub use runnable::check_runnable;
pub use task::{ContainerType, ResourceKind};

use aurora_model::tier::Tiers;
use aurora_model::{DockerParameter, JobKey, is_identifier};
use std::collections::BTreeSet;
use std::time::Duration;
use thiserror::Error;

/// A validation error, addressed to the user who submitted the job.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct Invalid {
    /// The reason. Matches upstream's message where there is one.
    pub message: String,
    /// The flag or command that lifts the restriction. It is sent separately, so the message stays upstream's.
    pub remedy: Option<String>,
}

impl Invalid {
    /// Creates an error without a remedy.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            remedy: None,
        }
    }

    /// Creates an error for a restriction that a cluster setting lifts. No period follows the command, because it would
    /// be copied with it.
    pub fn lifted_by(
        setting: &str,
        value: impl std::fmt::Display,
        message: impl Into<String>,
    ) -> Self {
        let command = aurora_base::advice::set_setting(setting, value);
        Self {
            message: message.into(),
            remedy: Some(format!("To allow it, run: {command}")),
        }
    }
}

/// Rejects a job with this message.
///
/// # Errors
///
/// Always fails.
pub fn reject<T>(message: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid::new(message))
}

/// The validation rules of a cluster, built from flags.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The allowed job environments (`-allowed_job_environments`).
    pub environments: EnvironmentRule,
    /// The tiers (`-tier_config`).
    pub tiers: Tiers,
    /// The allowed executor names.
    pub executors: BTreeSet<String>,
    /// Whether tasks run on Mesos instead of Aurora's own agents.
    pub is_mesos: bool,
    /// The allowed container types (`-allowed_container_types`).
    pub container_types: BTreeSet<ContainerType>,
    /// `-allow_docker_parameters`
    pub allow_docker_parameters: bool,
    /// The parameters for Docker containers that specify none (`-default_docker_parameters`).
    pub default_docker_parameters: Vec<DockerParameter>,
    /// `-require_docker_use_executor`
    pub require_docker_use_executor: bool,
    /// `-allow_burst`
    pub allow_burst: bool,
    /// `-require_isolation` and `-allow_paths`
    pub isolation: IsolationPolicy,
    /// `-allow_gpu_resource`
    pub allow_gpus: bool,
    /// `-enable_mesos_fetcher`
    pub allow_fetcher: bool,
    /// `-allow_container_volumes`
    pub allow_volumes: bool,
    /// Whether non-production jobs may have SLA policies (`-sla_aware_kill_non_prod`).
    pub sla_for_non_production: bool,
    /// Minimum instance count for count and percentage policies (`-min_required_instances_for_sla_check`).
    pub sla_min_instances: u32,
    /// Maximum duration of an SLA policy (`-max_sla_duration_secs`).
    pub sla_max_duration: Duration,
    /// Maximum number of failures that an update may tolerate across all instances (`-max_update_instance_failures`).
    pub max_update_failures: i64,
}

impl Default for Rules {
    /// The flags' defaults.
    fn default() -> Self {
        Self {
            environments: EnvironmentRule::default(),
            tiers: Tiers::default(),
            executors: BTreeSet::from(["AuroraExecutor".to_owned()]),
            is_mesos: false,
            container_types: BTreeSet::from([ContainerType::Mesos]),
            allow_docker_parameters: false,
            default_docker_parameters: Vec::new(),
            require_docker_use_executor: true,
            allow_burst: true,
            isolation: IsolationPolicy::default(),
            allow_gpus: false,
            allow_fetcher: false,
            allow_volumes: false,
            sla_for_non_production: false,
            sla_min_instances: 20,
            sla_max_duration: Duration::from_secs(2 * 3600),
            max_update_failures: 20_000,
        }
    }
}

/// Maximum combined length of role, environment and name. They must fit into a task's directory name together with the
/// instance number and a UUID.
const JOB_KEY_MAX: usize = 200;

impl Rules {
    /// Validates the key of a new job.
    ///
    /// # Errors
    ///
    /// Fails if the environment is not allowed or the key is too long.
    pub fn check_key(&self, key: &JobKey) -> Result<(), Invalid> {
        if !aurora_model::edge::is_edge(key) {
            self.environments.check(key.environment())?;
        }
        check_key_length(key)
    }
}

/// Checks that a job key is short enough to be part of task ids.
///
/// # Errors
///
/// Fails if the key is too long.
pub fn check_key_length(key: &JobKey) -> Result<(), Invalid> {
    let len = key.role().len() + key.environment().len() + key.name().len();
    if len > JOB_KEY_MAX {
        return Err(Invalid::new(format!(
            "Job key {key} is too long: role, environment and name are limited to {JOB_KEY_MAX} characters in total."
        )));
    }
    Ok(())
}

/// Validates the name of a job's owner.
///
/// # Errors
///
/// Fails if the name is not an identifier.
pub fn check_owner(user: &str) -> Result<(), Invalid> {
    if is_identifier(user) {
        return Ok(());
    }
    let shown: String = user.chars().take(300).collect();
    Err(Invalid::new(format!(
        "Job user contains illegal characters: {shown}"
    )))
}

#[cfg(test)]
mod tests;
