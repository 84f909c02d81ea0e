//! Cluster settings as a source of flags: their validation, and their precedence on a host.

use super::files::PRESET;
use super::policy::canonical_value;
use super::{
    AGENT_FLAGS, Flag, SCHEDULER_FLAGS, SchedulerPolicy, Source, Values, agent_policy, find,
};
use crate::daemon::exit::Failure;
use aurora_api::SettingError;
use aurora_base::{argv, format};
use aurora_model::settings::{self, NAMES, OwnFlags, SettingValues};

/// The drop-in file into which a restore copies the flags of the former leader.
pub(crate) const RESTORED_FILE: &str = "restored.flags";
/// The drop-in file in which a package upgrade keeps an earlier default.
const UPGRADE_FILE: &str = "00-upgrade.flags";

/// A flag that can be a setting.
#[derive(Clone, Copy)]
pub(crate) struct Settable {
    pub flag: &'static Flag,
    pub is_for_agents: bool,
}

impl Settable {
    pub(crate) fn named(name: &str) -> Result<Self, SettingError> {
        let of_scheduler = find(SCHEDULER_FLAGS, name);
        let Some(flag) = of_scheduler.or_else(|| find(AGENT_FLAGS, name)) else {
            let nearest = argv::nearest(name, NAMES.iter().copied());
            return Err(SettingError::Unknown(argv::did_you_mean(nearest)));
        };
        let is_for_agents = of_scheduler.is_none();
        if !NAMES.contains(&name) {
            let daemon = if is_for_agents { "agent" } else { "scheduler" };
            return Err(SettingError::HostFlag {
                name: name.to_owned(),
                daemon,
            });
        }
        Ok(Self {
            flag,
            is_for_agents,
        })
    }

    /// Returns the defaults of the flag's daemon, with only this setting.
    fn alone(self, value: &str) -> Result<Values, Failure> {
        let table = if self.is_for_agents {
            AGENT_FLAGS
        } else {
            SCHEDULER_FLAGS
        };
        let mut flags = Values {
            table,
            ..Values::default()
        };
        flags.set(self.flag, value.to_owned(), &Source::Cluster)?;
        Ok(flags)
    }

    /// Validates a value with the parsers of its daemon.
    pub(crate) fn check(self, value: &str) -> Result<(), Failure> {
        let name = self.flag.name;
        let limit = settings::bytes_max(name);
        if value.len() > limit {
            let limit = format::bytes(limit as u64);
            return Err(Failure::new(format!(
                "-{name}: the value is larger than {limit}"
            )));
        }
        let is_allowed =
            |it: char| !it.is_control() || it.is_whitespace() && settings::is_file(name);
        if !value.chars().all(is_allowed) {
            return Err(Failure::new(format!(
                "-{name}: the value contains a control character"
            )));
        }
        let mut flags = self.alone(value)?;
        if self.is_for_agents {
            return agent_policy::options(&flags).map(drop);
        }
        flags.given.insert("cluster_name", "any".to_owned());
        SchedulerPolicy::new(&flags, &Default::default(), &Default::default()).map(drop)
    }

    /// Returns a value in the form of [`Values::own_flags`].
    pub(crate) fn canonical(self, value: &str) -> Option<String> {
        Some(canonical_value(&self.alone(value).ok()?, self.flag))
    }
}

impl Values {
    /// Whether an operator wrote the flag on this host.
    pub(super) fn is_own(&self, name: &str) -> bool {
        match self.source(name) {
            None | Some(Source::Cluster | Source::Joined(..) | Source::Package) => false,
            Some(Source::CommandLine) => true,
            // A restored scheduler flag may have come from the former leader's join, not from an operator. A join
            // copies no agent policy, so restored agent flags do count.
            Some(Source::DropIn(file, _)) => {
                let is_generated = file.ends_with(RESTORED_FILE) || file.ends_with(UPGRADE_FILE);
                !is_generated || find(SCHEDULER_FLAGS, name).is_none()
            }
            Some(Source::Shell(_)) => self.is_changed(name) || !PRESET.contains(&name),
        }
    }

    /// The flags that take precedence over settings.
    pub(crate) fn own_flags(&self) -> OwnFlags {
        let own = self
            .table
            .iter()
            .filter(|it| NAMES.contains(&it.name) && self.is_own(it.name));
        own.map(|it| (it.name.to_owned(), canonical_value(self, it)))
            .collect()
    }

    /// Returns these flags with the settings that apply to this daemon.
    pub(crate) fn with_settings(&self, values: &SettingValues) -> Self {
        let mut flags = self.clone();
        for (name, value) in &values.by_name {
            if let Ok(setting) = Settable::named(name)
                && self.has(name)
                && !self.is_own(name)
                && let Err(error) = flags.add_setting(setting, value)
            {
                log::error!("ignoring a cluster setting that is invalid on this host: {error}");
            }
        }
        flags
    }

    fn add_setting(&mut self, setting: Settable, value: &str) -> Result<(), Failure> {
        setting.check(value)?;
        Ok(self.set(setting.flag, value.to_owned(), &Source::Cluster)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::remedy_tests::SCHEDULER;

    #[test]
    fn every_setting_is_a_flag_of_exactly_one_daemon() {
        for name in NAMES {
            assert_ne!(
                find(SCHEDULER_FLAGS, name).is_some(),
                find(AGENT_FLAGS, name).is_some(),
                "{name}"
            );
        }
    }

    #[test]
    fn only_flags_that_an_operator_wrote_take_precedence() {
        let drop_ins: [(&str, &[u8]); 3] = [
            (UPGRADE_FILE, b"-rotate_task_logs=false"),
            ("local.flags", b"-allow_burst=true"),
            (RESTORED_FILE, b"-max_tasks_per_job=5"),
        ];
        for (family, line) in [
            ("deb", "EXTRA_SCHEDULER_ARGS=-allow_gpu_resource=false"),
            ("rpm", "AURORA_FLAGS+=(-allow_gpu_resource=false)"),
        ] {
            let flags = SCHEDULER.start(family, line, &drop_ins).unwrap();
            assert_eq!(
                Vec::from_iter(flags.own_flags().keys()),
                ["allow_burst", "allow_gpu_resource"]
            );
        }
    }
}
