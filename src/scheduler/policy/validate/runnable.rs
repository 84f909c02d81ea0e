//! Rejects tasks that would not run as configured.

use super::{Invalid, reject};
use aurora_model::job_data::JobData;
use aurora_model::{Container, DockerParameter, ExecutorConfig, TaskConfig};

/// Checks that the task's container is supported, so that the task does not run directly on the host instead.
///
/// # Errors
///
/// Fails if the container is unsupported, appears only in the executor data, or has an invalid volume.
pub fn check_runnable(config: &TaskConfig) -> Result<(), Invalid> {
    if let Some(what) = config.container.unsupported() {
        return reject(format!(
            "{what} are not supported by aurora. Use a Docker image."
        ));
    }
    let is_only_in_data =
        config.container.is_plain() && config.executor.as_ref().is_some_and(has_container_in_data);
    if is_only_in_data {
        return reject(
            "The executor data specifies a container, but the task has none. Set the task's 'container' field as well.",
        );
    }
    check_volumes(&config.container)
}

/// Whether the executor data specifies a container. Some clients set it only there.
fn has_container_in_data(executor: &ExecutorConfig) -> bool {
    let data = executor.data.as_deref().unwrap_or_default();
    data.contains("\"container\"") && JobData::parse(data).container.feature().is_some()
}

fn check_volumes(container: &Container) -> Result<(), Invalid> {
    let Container::Mesos { volumes, .. } = container else {
        return Ok(());
    };
    for volume in volumes {
        if !volume.host_path.starts_with('/') {
            return reject(format!(
                "A volume's host path must be absolute: '{}'.",
                volume.host_path
            ));
        }
        let parts = volume.container_path.split('/');
        let is_plain = parts.clone().all(|part| part != "..");
        if !is_plain || parts.filter(|part| !part.is_empty()).count() == 0 {
            return reject(format!(
                "A volume's container path must name a directory, without '..': '{}'.",
                volume.container_path
            ));
        }
    }
    Ok(())
}

/// Checks that agents support the parameters of a Docker container.
pub(super) fn check_parameters(parameters: &[DockerParameter]) -> Result<(), Invalid> {
    let unknown = parameters.iter().find(|it| !it.is_known());
    match unknown {
        None => check_published(parameters),
        Some(it) => reject(format!(
            "Docker parameter '{}' is not supported. The supported long options of 'docker run' are: {}.",
            it.name.chars().take(300).collect::<String>(),
            DockerParameter::KNOWN.join(", ")
        )),
    }
}

/// Rejects a port mapping in the host's network, where the engine would discard it.
fn check_published(parameters: &[DockerParameter]) -> Result<(), Invalid> {
    let mut networks = parameters
        .iter()
        .filter(|it| DockerParameter::NETWORK.contains(&&*it.name));
    let is_mapping = |it: &DockerParameter| {
        let mut ports = it.value.split('/').next().unwrap_or_default().rsplit(':');
        it.name == "publish" && ports.next() != ports.next()
    };
    if networks.next_back().is_none_or(|it| it.value == "host") && parameters.iter().any(is_mapping)
    {
        return reject(
            "Docker parameter 'publish' has no effect in the host's network. Use Expose(NAME, PORT, target=...), \
             or add the parameter network=bridge.",
        );
    }
    Ok(())
}
