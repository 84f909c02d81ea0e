//! The scheduler's options that cluster settings can change.

use super::scheduler_options::{api_config, engine_options, executor_setup};
use super::{HealthOptions, Values, health, policy};
use crate::daemon::exit::Failure;
use aurora_api::ApiConfig;
use aurora_engine::EngineOptions;
use std::collections::BTreeMap;

pub(crate) struct SchedulerPolicy {
    pub engine: EngineOptions,
    pub api: ApiConfig,
    pub health: HealthOptions,
    pub files_bytes_max: u64,
    /// The flags that the leader compares between schedulers.
    pub compared: BTreeMap<String, String>,
}

impl SchedulerPolicy {
    /// Converts the flags. Whatever comes from keys, other files or Mesos is kept from the given options.
    pub(crate) fn new(
        flags: &Values,
        engine: &EngineOptions,
        api: &ApiConfig,
    ) -> Result<Self, Failure> {
        let (executor, _) = executor_setup(flags)?;
        let mut new_api = api_config(flags, engine.tiers.clone())?;
        new_api.rules.executors.clone_from(&api.rules.executors);
        new_api.rules.is_mesos = api.rules.is_mesos;
        Ok(Self {
            engine: EngineOptions {
                secret_cipher: engine.secret_cipher.clone(),
                executor_overhead: engine.executor_overhead,
                agent_reconnect_timeout: engine.agent_reconnect_timeout,
                ..engine_options(flags, &engine.scheduler, executor, engine.tiers.clone())?
            },
            api: new_api,
            health: health::options(flags)?,
            files_bytes_max: flags.size("max_files_size"),
            compared: policy::canonical(flags),
        })
    }
}
