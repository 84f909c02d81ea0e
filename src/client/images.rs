//! Resolves image tags to digests, for `aurora deploy` and for `{{docker.image[NAME][TAG]}}` in job files.
//!
//! A job that references its image by digest runs the same image in all instances, regardless of when they start, and a
//! moved tag shows up as a change to the job.

use crate::clusters::Cluster;
use crate::session::Session;
use crate::transport::scheduler::Retry;
use aurora_base::config_file::{self, Json};
use aurora_registry::{
    CredentialError, CredentialSource, Credentials, Reference, Registry, RegistryError,
    RegistryOptions, Remedy,
};
use aurora_thrift::api::{ListSettingsResult, ResolveImage, ResolveImageResult, ResponseResult};
use aurora_thrift::service::Request;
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

/// Why an image tag could not be resolved to a digest.
pub(crate) struct ResolveError {
    /// The cause and a remedy.
    pub message: String,
    /// Whether the registry has reported that the tag does not exist.
    pub is_missing: bool,
}

impl From<String> for ResolveError {
    fn from(message: String) -> Self {
        Self {
            message,
            is_missing: false,
        }
    }
}

/// Returns the current digest of the image's tag, using the cluster's settings in addition to `options`.
///
/// # Errors
///
/// Fails if neither this client nor the scheduler can resolve the tag.
pub(crate) fn digest(
    session: &mut Session<'_, '_>,
    cluster: &str,
    image: &Reference,
    mut options: RegistryOptions,
) -> Result<String, ResolveError> {
    let settings = call_quietly::<ListSettingsResult>(
        session,
        cluster,
        &Request::ListSettings(Box::default()),
    );
    let mut has_credentials = false;
    // Apache Aurora's scheduler has no settings.
    for setting in settings
        .unwrap_or_default()
        .settings
        .into_iter()
        .filter(|it| it.is_set)
    {
        let name = setting.name.unwrap_or_default();
        has_credentials |= name == "docker_config";
        add_setting(&mut options, &name, &setting.value.unwrap_or_default())
            .map_err(|it| it.to_string())?;
    }
    let error = match Registry::new(image, &options, &credentials).digest() {
        Ok(digest) => return Ok(digest),
        Err(error) => ResolveError {
            message: explain(&error, &options),
            is_missing: error.is_missing(),
        },
    };
    if !has_credentials {
        return Err(error);
    }
    let args = ResolveImage {
        image: Some(image.to_string()),
    };
    let request = Request::ResolveImage(Box::new(args));
    match call_quietly::<ResolveImageResult>(session, cluster, &request) {
        Ok(result) => result.digest.ok_or(error),
        Err(message) => Err(ResolveError { message, ..error }),
    }
}

/// Returns the result of a call, or its messages. Prints nothing.
fn call_quietly<T: TryFrom<ResponseResult>>(
    session: &mut Session<'_, '_>,
    cluster: &str,
    request: &Request,
) -> Result<T, String> {
    let response = session
        .call(cluster, request, Retry::Always)
        .map_err(|it| it.to_string())?;
    let messages = Vec::from_iter(response.details.into_iter().filter_map(|it| it.message));
    response
        .result
        .and_then(|it| it.try_into().ok())
        .ok_or_else(|| messages.join("; "))
}

fn add_setting(
    options: &mut RegistryOptions,
    name: &str,
    value: &str,
) -> Result<(), Box<dyn std::error::Error>> {
    let mut items = value.split(',').map(str::trim).filter(|it| !it.is_empty());
    match name {
        "insecure_registries" => items.try_for_each(|it| options.add_insecure(it))?,
        "registry_mirrors" => items.try_for_each(|it| options.add_mirror(it))?,
        "registry_ca_file" => {
            options.authorities = aurora_net::tls::parse_certificates(name, value)?
        }
        _ => {}
    }
    Ok(())
}

/// Resolves a name and a tag in the cluster's `docker_registry`. Returns the image name with its digest.
///
/// # Errors
///
/// Returns a message with the cause and the image name.
pub(super) fn resolve(
    session: &mut Session<'_, '_>,
    cluster: &Cluster,
    (name, tag): &(String, String),
) -> Result<String, String> {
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
    let found = match Registry::at(&[address.to_owned()], &image, &options, &credentials).digest() {
        // Ask for the cluster's registry settings only after a failure, so that loading normally needs no scheduler.
        Err(error) if error.remedy().is_some() => {
            digest(session, &cluster.name, &image, options).map_err(|it| it.message)
        }
        found => found.map_err(|it| it.to_string()),
    };
    let digest = found.map_err(|it| format!("image {name}:{tag} at {address}: {it}"))?;
    Ok(format!("{prefix}{name}@{digest}"))
}

fn explain(error: &RegistryError, options: &RegistryOptions) -> String {
    let text = options.explain(error);
    match error.remedy() {
        Some(Remedy::Credentials) => format!("{text} or use docker login"),
        Some(Remedy::Insecure(_)) | None => text,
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
