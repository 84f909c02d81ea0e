//! Containers for tasks with an image or volumes.
//!
//! The executor runs inside as the init process, and works as for any other task: it holds the lock, writes the
//! checkpoint and listens in the task directory, which is mounted at its host path.
//!
//! [`docker`] creates the container through the HTTP API of a Docker engine ([`engine`]). Without an engine, the image
//! is pulled from its registry into a [`store`], and the executor sets up the file system and namespaces itself: see
//! [`RootSpec`](aurora_executor::root::RootSpec).
//!
//! [`exec`] starts additional commands in a Docker container.

mod credentials;
pub(crate) mod docker;
mod docker_disk;
mod docker_user;
mod engine;
mod exec;
mod layer;
mod linkage;
mod parameters;
mod store;
mod zstd;

pub use credentials::DockerConfig;
pub(crate) use docker::Docker;
pub(super) use docker::{DockerError, StartOptions, name_of};
pub(crate) use docker_disk::image_changes;
pub use docker_user::DockerImageUser;
pub(super) use exec::{ContainerCommand, ContainerExec, send_streams};
pub(super) use store::ImageStore;

use aurora_model::Container;
use aurora_protocol::order::Identity;
use aurora_registry::RegistryOptions;
use std::path::{Path, PathBuf};

/// Settings for containers.
#[derive(Clone, Debug)]
pub struct ContainerConfig {
    /// The socket of the Docker engine.
    pub docker_socket: PathBuf,
    /// The Docker tasks that run as their image's user.
    pub docker_image_user: DockerImageUser,
    /// Registry credentials, in the format of Docker's `config.json`.
    pub docker_config: Option<DockerConfig>,
    /// Mirrors and insecure registries, for images without an engine.
    pub registries: RegistryOptions,
    /// The image store for tasks without an engine; defaults to a subdirectory of the work directory.
    pub image_store_dir: Option<PathBuf>,
    /// Size limit of the image store, in bytes.
    pub image_store_bytes: u64,
    /// Whether tasks in these images may write only to their sandbox, `/tmp` and volumes.
    pub is_image_read_only: bool,
}

impl ContainerConfig {
    /// The directory of the image store.
    pub(crate) fn image_store(&self, work_dir: &Path) -> PathBuf {
        let own = || work_dir.join("images");
        self.image_store_dir.clone().unwrap_or_else(own)
    }
}

/// Whether a host directory contains the engine's socket. Access to the socket gives full control of the host, so no
/// task may mount it.
pub(super) fn holds_socket(directory: &Path, socket: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    real(socket).starts_with(real(directory))
}

/// Returns the user of a task's files and processes: `own`, unless the Docker parameter `user` has numeric IDs. A name
/// in that parameter is resolved in the container.
pub(super) fn user_of(container: &Container, own: Identity) -> Identity {
    let Container::Docker { parameters, .. } = container else {
        return own;
    };
    let user = parameters.iter().rev().find(|it| it.name == "user");
    match user.and_then(|it| numeric_user(&it.value)) {
        Some(user) => Identity {
            home: own.home,
            is_switched: own.is_switched,
            ..user
        },
        None => own,
    }
}

/// Parses `UID[:GID]`, where `root` is 0.
fn numeric_user(text: &str) -> Option<Identity> {
    let (name, group) = text.split_once(':').unwrap_or((text, ""));
    let number = |text: &str| match text {
        "root" => Some(0),
        _ => text.parse().ok(),
    };
    let gid = number(if group.is_empty() { name } else { group })?;
    Some(Identity {
        user: name.to_owned(),
        uid: number(name)?,
        gid,
        groups: vec![gid],
        ..Identity::default()
    })
}

impl Default for ContainerConfig {
    fn default() -> Self {
        Self {
            docker_socket: PathBuf::from("/var/run/docker.sock"),
            docker_image_user: DockerImageUser::default(),
            docker_config: None,
            registries: RegistryOptions::default(),
            image_store_dir: None,
            image_store_bytes: 10 << 30,
            is_image_read_only: false,
        }
    }
}
