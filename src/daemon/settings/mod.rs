//! Applies the cluster's settings to the running scheduler.

mod images;
mod summary;

use super::flags::settings::Settable;
use super::flags::{HealthOptions, SchedulerPlan, SchedulerPolicy, Values};
use aurora_api::{ApiConfig, SettingError, SettingsSource};
use aurora_base::clock;
use aurora_base::sync::{Live, Mutex};
use aurora_engine::EngineOptions;
use aurora_engine::view::View;
use aurora_model::settings::{NAMES, SettingValues};
use aurora_net::tls;
use aurora_replog::{LogHandle, SchedulerSettings};
use aurora_scheduler::SettingsFollower;
use aurora_storage::Tables;
use aurora_storage::settings::Settings;
use aurora_thrift::api::SettingSummary;
use std::fmt;
use std::sync::Arc;

/// This scheduler's flags, and the options that result from them and the settings.
pub(super) struct LiveSettings {
    flags: Values,
    /// The engine's options at startup.
    engine: EngineOptions,
    log: LogHandle,
    /// This scheduler's URL, which its peers receive with its flags.
    url: String,
    pub(super) api: Live<ApiConfig>,
    pub(super) health: Live<HealthOptions>,
    files_bytes_max: Live<u64>,
    /// The last table of which every value could be decrypted. A key may arrive later than its value.
    decrypted: Mutex<Settings>,
    applied: Mutex<Option<SettingValues>>,
}

impl LiveSettings {
    pub(super) fn new(plan: &SchedulerPlan, url: String, log: &LogHandle) -> Arc<Self> {
        Arc::new(Self {
            flags: plan.flags.clone(),
            engine: plan.engine.clone(),
            log: log.clone(),
            url,
            api: Live::new(plan.api.clone()),
            health: Live::new(plan.health.clone()),
            files_bytes_max: plan.bundles.bytes_max.clone(),
            decrypted: Mutex::default(),
            applied: Mutex::default(),
        })
    }

    /// Returns the decrypted settings if they have changed.
    fn poll(&self, stored: &Settings) -> Option<SettingValues> {
        let mut decrypted = self.decrypted.lock();
        if Arc::ptr_eq(&decrypted, stored) {
            return None;
        }
        let cipher = self.engine.secret_cipher.as_deref();
        let readable = stored
            .values()
            .filter_map(|it| Some((it.name.clone(), it.open(cipher)?)));
        let values = SettingValues {
            by_name: readable.collect(),
        };
        if values.by_name.len() == stored.len() {
            *decrypted = Arc::clone(stored);
        }
        let previous = self.applied.lock().replace(values.clone());
        (previous.as_ref() != Some(&values)).then_some(values)
    }
}

impl SettingsFollower for LiveSettings {
    fn follow(&self, tables: &Tables) -> Option<(EngineOptions, SettingValues)> {
        let mut values = self.poll(tables.settings())?;
        let flags = self.flags.with_settings(&values);
        let policy = SchedulerPolicy::new(&flags, &self.engine, &self.api.get());
        let policy = policy
            .inspect_err(|error| log::error!("cannot apply the cluster's settings: {error}"))
            .ok()?;
        self.api.set(policy.api);
        self.health.set(policy.health);
        self.files_bytes_max.set(policy.files_bytes_max);
        self.log.set_settings(SchedulerSettings {
            url: self.url.clone(),
            flags: policy.compared,
            own_flags: self.flags.own_flags(),
        });
        values.by_name.retain(|name, _| !flags.has(name));
        Some((policy.engine, values))
    }
}

impl SettingsSource for LiveSettings {
    fn api_config(&self) -> Live<ApiConfig> {
        self.api.clone()
    }

    fn check(&self, name: &str, value: Option<&str>) -> Result<(), SettingError> {
        let setting = Settable::named(name)?;
        let is_mesos = self.api.get().rules.is_mesos;
        if is_mesos && setting.is_for_agents {
            return Err(SettingError::Mesos(name.to_owned()));
        }
        // The Mesos driver builds the executor's command line once at startup, so a setting could not change it.
        if is_mesos && name == "rotate_task_logs" {
            return Err(SettingError::HostFlag {
                name: name.to_owned(),
                daemon: "scheduler",
            });
        }
        if name == "edge_certificates_file" {
            reject_expired(name, value.unwrap_or_default())?;
        }
        let checked = value.map_or(Ok(()), |it| setting.check(it));
        checked.map_err(|it| SettingError::Invalid(it.to_string()))
    }

    fn summaries(&self, tables: &Tables, view: &View) -> Vec<SettingSummary> {
        let mut schedulers = summary::peers(&self.log);
        schedulers.push((self.engine.scheduler.to_string(), self.flags.own_flags()));
        let agents = summary::agents(view);
        let all = NAMES.iter().filter_map(|it| Settable::named(it).ok());
        all.map(|it| {
            let hosts = if it.is_for_agents {
                &agents
            } else {
                &schedulers
            };
            summary::of(it, tables, self.engine.secret_cipher.as_deref(), hosts)
        })
        .collect()
    }

    fn resolve_image(&self, image: &str) -> Result<Option<String>, SettingError> {
        let values = self.applied.lock().clone().unwrap_or_default();
        images::digest(&values, image).map_err(|it| SettingError::Registry(it.to_string()))
    }
}

/// An expired certificate would replace valid ones. Hosts do not check this, or one expiry would disable the others.
fn reject_expired(name: &str, pem: &str) -> Result<(), SettingError> {
    for (number, pair) in (1..).zip(tls::split_key_pairs(name, pem).unwrap_or_default()) {
        if tls::leaf_expiry(&pair).is_some_and(|it| it < clock::wall()) {
            return Err(SettingError::Invalid(format!(
                "-{name}: entry {number} has expired; renew or remove it"
            )));
        }
    }
    Ok(())
}

impl fmt::Debug for LiveSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LiveSettings").finish_non_exhaustive()
    }
}
