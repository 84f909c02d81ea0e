//! Resolves the tags of private images for clients, which never receive the cluster's credentials.

use crate::daemon::flags::cluster_registries;
use aurora_agent::containers::DockerConfig;
use aurora_model::settings::SettingValues;
use aurora_registry::{CredentialSource, Reference, Registry};

/// Returns `None` without credentials for the image, so that a caller can reach only the operator's registries.
pub(super) fn digest(
    values: &SettingValues,
    image: &str,
) -> Result<Option<String>, Box<dyn std::error::Error>> {
    let (image, mut config) = (Reference::parse(image)?, cluster_registries(values)?);
    let Some(DockerConfig::Setting(file)) = &config.docker_config else {
        return Ok(None);
    };
    let credentials = |server: &Reference| Ok(CredentialSource::find(server, file)?.stored);
    if credentials(&image)?.is_none() {
        return Ok(None);
    }
    config.registries.is_interactive = true;
    let digest = Registry::new(&image, &config.registries, &credentials).digest();
    Ok(Some(digest.map_err(|it| config.registries.explain(&it))?))
}
