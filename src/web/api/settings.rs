//! Methods for cluster settings.

use super::respond::{self, Handled, ReadResult, Rejection};
use super::secrets::seal;
use super::{Api, ApiConfig, Origin};
use aurora_base::clock;
use aurora_base::secret::hide;
use aurora_base::sync::Live;
use aurora_engine::command::AdminCommand;
use aurora_engine::view::View;
use aurora_model::settings;
use aurora_net::rt;
use aurora_storage::Tables;
use aurora_storage::secrets::SecretId;
use aurora_storage::settings::{Setting, SettingValue};
use aurora_thrift::api::{
    ListSettingsResult, ResolveImage, ResolveImageResult, SetSetting, SettingSummary, UnsetSetting,
};
use smol::lock::Semaphore;
use std::sync::Arc;

/// A slow registry must not occupy all threads for blocking work.
static REGISTRY_REQUESTS: Semaphore = Semaphore::new(4);

/// Why a setting cannot be stored or used. No message contains a credential.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    /// With a suggestion, if there is a similar name.
    #[error("There is no such setting{0} ('aurora setting list --all' lists them)")]
    Unknown(String),
    #[error(
        "-{name} cannot be a cluster setting. Write it in /etc/aurora/{daemon}.d/local.flags on each host that needs \
         it, and restart aurora-{daemon} there."
    )]
    HostFlag { name: String, daemon: &'static str },
    #[error("The setting {0} has no effect on a Mesos cluster.")]
    Mesos(String),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Registry(String),
}

/// The daemon's part of cluster settings, which depends on its flag tables.
pub trait SettingsSource: std::fmt::Debug + Send + Sync {
    /// The rules that result from the flags and the settings.
    fn api_config(&self) -> Live<ApiConfig>;

    /// Validates the name of a setting, and its value if there is one.
    ///
    /// # Errors
    ///
    /// See [`SettingError`].
    fn check(&self, name: &str, value: Option<&str>) -> Result<(), SettingError>;

    /// Describes every setting, with the hosts that do not follow it.
    fn summaries(&self, tables: &Tables, view: &View) -> Vec<SettingSummary>;

    /// Returns the digest of a tag, or `None` if the settings have no credentials for the image. Blocks.
    ///
    /// # Errors
    ///
    /// The name is malformed, or the registry has failed.
    fn resolve_image(&self, image: &str) -> Result<Option<String>, SettingError>;
}

/// Describes a change for the logs. It has not been validated yet.
pub(super) fn subject(args: &SetSetting) -> Option<String> {
    let name = args.name.as_ref()?;
    Some(match &args.value {
        Some(value) if settings::is_printable(name) => {
            format!("{name}={}", hide(&value.0).escape_debug())
        }
        Some(_) | None => name.escape_debug().to_string(),
    })
}

impl From<SettingError> for Rejection {
    fn from(error: SettingError) -> Self {
        respond::invalid(error.to_string())
    }
}

impl Api {
    /// Enables cluster settings, and follows the rules that result from them.
    #[must_use]
    pub fn with_settings(mut self, source: Arc<dyn SettingsSource>) -> Self {
        self.config = source.api_config();
        self.settings = Some(source);
        self
    }

    fn settings(&self) -> Result<&Arc<dyn SettingsSource>, Rejection> {
        self.settings
            .as_ref()
            .ok_or_else(|| respond::error("This scheduler has no settings."))
    }

    /// Settings can give jobs root access to every host, so they stay protected even if authentication is disabled.
    fn require_settings_operator(&self, origin: Origin<'_>) -> Result<(), Rejection> {
        if self.access.is_open() && !origin.caller.is_root() {
            return Err(respond::invalid(
                "Only root may change settings: use sudo on the host of a scheduler with -local_socket, as in the \
                 packages. Otherwise start the daemon with the flag -NAME=VALUE.",
            ));
        }
        Ok(())
    }

    pub(super) async fn set_setting(&self, origin: Origin<'_>, args: SetSetting) -> Handled {
        self.require_settings_operator(origin)?;
        let name = respond::required(args.name, "name")?;
        self.settings()?
            .check(&name, args.value.as_ref().map(|it| it.0.as_str()))?;
        let text = respond::required(args.value, "value")?.0;
        let value = if settings::is_credential(&name) {
            let cipher = self.cipher()?;
            // No role has an empty name, so this ID cannot collide with that of a user's secret.
            let id = SecretId::new("", "setting", &name);
            SettingValue::Sealed(Arc::new(seal(cipher, id, 1, text.as_bytes())))
        } else {
            SettingValue::Plain(text)
        };
        let setting = Setting {
            name,
            value,
            at: clock::wall(),
            user: origin.user(),
        };
        let command = AdminCommand::SetSetting(Arc::new(setting));
        self.admin(origin, command).await
    }

    pub(super) async fn unset_setting(&self, origin: Origin<'_>, args: UnsetSetting) -> Handled {
        self.require_settings_operator(origin)?;
        let name = respond::required(args.name, "name")?;
        if !self.scheduler.read().await?.settings().contains_key(&name) {
            self.settings()?.check(&name, None)?;
        }
        self.admin(origin, AdminCommand::UnsetSetting(name)).await
    }

    pub(super) async fn list_settings(&self) -> ReadResult {
        let tables = self.scheduler.read().await?;
        let settings = self.settings()?.summaries(&tables, &self.scheduler.view());
        Ok(respond::found(ListSettingsResult { settings }))
    }

    pub(super) async fn resolve_image(&self, args: ResolveImage) -> ReadResult {
        let image = respond::required(args.image, "image")?;
        self.scheduler.read().await?;
        let source = Arc::clone(self.settings()?);
        let permit = REGISTRY_REQUESTS.acquire().await;
        let resolve = move || {
            let _permit = permit;
            source.resolve_image(&image)
        };
        let digest = rt::unblock(resolve).await?;
        Ok(respond::found(ResolveImageResult { digest }))
    }
}
