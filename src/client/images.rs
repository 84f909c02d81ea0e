//! Finds out what the tag of an image stands for: `{{docker.image[NAME][TAG]}}` in job files.
//!
//! The job then names the image by its content. So all its instances run the same one, whenever they start, and a tag
//! that has moved is a change of the job.

use aurora_base::config_file::{self, Json};
use aurora_registry::{Credentials, Reference, Registry};
use std::path::PathBuf;

/// The registry of clusters that name none. Images leave it out.
const DEFAULT: &str = "https://registry-1.docker.io";

/// Asks the cluster's registry, an address, for an image, given as name and tag. Returns the name of what it has now.
///
/// # Errors
///
/// The reason, with the image's name.
pub(super) fn resolve(
    registry: Option<&str>,
    (name, tag): &(String, String),
) -> Result<String, String> {
    let address = registry.unwrap_or(DEFAULT).trim_end_matches('/');
    let is_default = address == DEFAULT;
    let (_, host) = address.split_once("://").ok_or_else(|| {
        format!("docker_registry '{address}' of this cluster must begin with http:// or https://")
    })?;
    let prefix = if is_default {
        String::new()
    } else {
        format!("{host}/")
    };
    // For Docker's own registry, a short name is that of one of its own images.
    let image = format!("{prefix}{name}:{tag}");
    let image = Reference::parse(&image).map_err(|error| error.to_string())?;
    // A public image needs no login, so an unusable file matters only if the request fails.
    let (login, hint) = match login(&image) {
        Ok(Some(login)) => (Some(login), String::new()),
        Ok(None) => (
            None,
            "; docker login stores one for a private image".to_owned(),
        ),
        Err(error) => (None, format!("; {error}")),
    };
    let digest = Registry::at(address, &image, login.as_ref()).digest();
    let digest =
        digest.map_err(|error| format!("image {name}:{tag} at {address}: {error}{hint}"))?;
    Ok(format!("{prefix}{name}@{digest}"))
}

/// The user's own login, where `docker login` stores it.
fn login(image: &Reference) -> Result<Option<Credentials>, String> {
    let own = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".docker"));
    let path = own.or_else(home).map(|it| it.join("config.json"));
    let Some(path) = path.filter(|path| path.exists()) else {
        return Ok(None);
    };
    let file: serde_json::Value = config_file::load(path, |text| Json::new(text).parse())?;
    Ok(Credentials::find(image, &file.to_string()))
}
