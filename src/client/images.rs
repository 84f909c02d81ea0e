//! Resolves image tags to digests, for `aurora deploy` and for `{{docker.image[NAME][TAG]}}` in job files.
//!
//! A job that references its image by digest runs the same image in all instances, regardless of when they start, and a
//! moved tag shows up as a change to the job.

use crate::clusters::Cluster;
use aurora_base::config_file::{self, Json};
use aurora_registry::{
    CredentialError, CredentialSource, Credentials, Reference, Registry, RegistryError,
    RegistryOptions, Remedy,
};
use serde_json::Value;
use std::path::PathBuf;

/// The default registry, which is omitted from image names.
const DEFAULT: &str = "https://registry-1.docker.io";

/// Reads a cluster's `registry_mirrors` and `insecure_registries`.
///
/// # Errors
///
/// Fails if either is invalid.
pub(crate) fn registry_options(cluster: &Cluster) -> Result<RegistryOptions, String> {
    type Add = fn(&mut RegistryOptions, &str) -> Result<(), aurora_registry::InvalidOption>;
    let mut options = RegistryOptions::default();
    options.is_interactive = true;
    let properties: [(&str, Add); 2] = [
        ("registry_mirrors", RegistryOptions::add_mirror),
        ("insecure_registries", RegistryOptions::add_insecure),
    ];
    for (name, add) in properties {
        let invalid = |reason: &str| format!("{name} of cluster {}: {reason}", cluster.name);
        let entries = match cluster.properties.get(name) {
            None | Some(Value::Null) => continue,
            Some(Value::Array(entries)) => entries.iter().map(Value::as_str).collect(),
            Some(other) => vec![other.as_str()],
        };
        for entry in entries {
            let entry = entry.ok_or_else(|| invalid("expected a list of strings"))?;
            add(&mut options, entry).map_err(|it| invalid(&it.to_string()))?;
        }
    }
    Ok(options)
}

/// Returns the current digest of the image's tag.
///
/// # Errors
///
/// Returns a message with the cause and a remedy.
pub(crate) fn digest(image: &Reference, options: &RegistryOptions) -> Result<String, String> {
    let digest = Registry::new(image, options, &credentials).digest();
    digest.map_err(|error| explain(&error))
}

/// Resolves a name and a tag in the cluster's `docker_registry`. Returns the image name with its digest.
///
/// # Errors
///
/// Returns a message with the cause and the image name.
pub(super) fn resolve(cluster: &Cluster, (name, tag): &(String, String)) -> Result<String, String> {
    let registry = cluster.text("docker_registry");
    let registry = registry.map_err(|error| error.to_string())?;
    let address = registry.unwrap_or(DEFAULT).trim_end_matches('/');
    if address.contains('@') {
        let reason = "the credentials of docker_registry belong in the Docker configuration file";
        return Err(reason.to_owned());
    }
    let (_, host) = address.split_once("://").ok_or_else(|| {
        format!("docker_registry '{address}' of this cluster must start with http:// or https://")
    })?;
    let prefix = if address == DEFAULT {
        String::new()
    } else {
        format!("{host}/")
    };
    let image = Reference::parse(&format!("{prefix}{name}:{tag}"));
    let image = image.map_err(|error| error.to_string())?;
    let options = registry_options(cluster)?;
    let digest = Registry::at(&[address.to_owned()], &image, &options, &credentials).digest();
    let digest =
        digest.map_err(|it| format!("image {name}:{tag} at {address}: {}", explain(&it)))?;
    Ok(format!("{prefix}{name}@{digest}"))
}

fn explain(error: &RegistryError) -> String {
    match error.remedy() {
        Some(Remedy::Credentials) => format!("{error}; use docker login for a private image"),
        Some(Remedy::Insecure) => {
            format!(
                "{error}; to allow this registry, add it to insecure_registries in clusters.json"
            )
        }
        None => error.to_string(),
    }
}

/// Returns the user's credentials as stored by `docker login` or `podman login`.
fn credentials(image: &Reference) -> Result<Option<Credentials>, CredentialError> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|it| !it.is_empty())
            .map(PathBuf::from)
    };
    let docker = variable("DOCKER_CONFIG").or_else(|| Some(variable("HOME")?.join(".docker")));
    let podman = || Some(variable("XDG_RUNTIME_DIR")?.join("containers/auth.json"));
    let paths = [
        docker.map(|it| it.join("config.json")),
        variable("REGISTRY_AUTH_FILE").or_else(podman),
    ];
    for path in paths.into_iter().flatten().filter(|it| it.exists()) {
        let file: Value = config_file::load(path.clone(), |text| Json::new(text).parse())
            .map_err(|it| CredentialError::File(it.to_string()))?;
        let source = CredentialSource::find(image, &file);
        let source = source
            .map_err(|reason| CredentialError::File(format!("{}: {reason}", path.display())))?;
        if let Some(credentials) = source.resolve()? {
            return Ok(Some(credentials));
        }
    }
    Ok(None)
}
