//! Docker tasks that run as a user of their image, which may be root.
//!
//! The engine does not map IDs, so root in such a container owns the files of the host's root. It must neither change
//! the files that the agent trusts, nor leave a setuid program where the host's users can run it.

use super::docker::EXECUTOR;
use crate::files::append_private;
use aurora_base::missing::MissingOk;
use aurora_executor::engine::{EngineSpec, parameters};
use aurora_executor::image::ImageConfig;
use aurora_executor::paths;
use aurora_protocol::order::Order;
use serde_json::Value;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

/// The directory for the executor's sockets, if the task directory is read-only for it.
const SOCKETS: &str = "sockets";
/// The files that the executor writes.
const FILES: [&str; 5] = [
    paths::CHECKPOINT,
    paths::JOURNAL,
    paths::LOCK,
    paths::READINESS,
    paths::RECENT_RUNS,
];

/// The Docker tasks that run as their image's user instead of their role (`-docker_image_user`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DockerImageUser {
    /// No task.
    #[default]
    Never,
    /// Tasks without processes.
    Entrypoint,
    /// All tasks, as in Apache Aurora.
    Always,
}

impl DockerImageUser {
    /// Parses the flag's value.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "never" => Some(Self::Never),
            "entrypoint" => Some(Self::Entrypoint),
            "always" => Some(Self::Always),
            _ => None,
        }
    }

    fn applies_to(self, order: &Order) -> bool {
        match self {
            Self::Never => false,
            Self::Entrypoint => order.runtime.image_process.is_some() || order.executor.is_empty(),
            Self::Always => true,
        }
    }

    /// Selects the user of a task. `config` is the `Config` of its inspected image.
    ///
    /// # Errors
    ///
    /// The job requests a user that is not allowed.
    pub(crate) fn spec(self, order: &Order, config: &Value) -> Result<EngineSpec, String> {
        let image = ImageConfig::from_json(config);
        let overrides = order.runtime.image_process.as_ref();
        let requested = overrides.and_then(|it| it.user.as_deref());
        let user = match (requested, parameters(order, "user").last()) {
            (Some(user), _) if self.applies_to(order) => Some(user),
            (Some(user), _) => {
                return Err(format!(
                    "The job's user '{user}' is not allowed with Docker on {}: run \
                     'sudo aurora setting set docker_image_user entrypoint', or run the image without an engine.",
                    order.hostname
                ));
            }
            // A numeric user has already been applied to the order.
            (None, Some(user)) => super::numeric_user(user).is_none().then_some(user),
            (None, None) => self.applies_to(order).then_some(image.user.as_str()),
        };
        if user.is_some() && !nix::unistd::Uid::effective().is_root() {
            return Err(
                "Running as a user of the image requires an agent that runs as root.".to_owned(),
            );
        }
        let variables = config["Env"].as_array().into_iter().flatten();
        let mut homes = variables.filter_map(|it| it.as_str()?.strip_prefix("HOME="));
        Ok(EngineSpec {
            user: user.map(str::to_owned),
            home: homes.next_back().map(str::to_owned),
            config: image,
        })
    }
}

/// The entries of the task directory that the container may write to.
pub(super) fn writable_entries() -> impl Iterator<Item = &'static str> {
    FILES.into_iter().chain([SOCKETS, paths::SANDBOX])
}

/// Makes a task directory inaccessible to the host's users, and creates its [`writable_entries`].
pub(super) fn protect(directory: &Path) -> io::Result<()> {
    fs::set_permissions(directory, Permissions::from_mode(0o700))?;
    fs::create_dir_all(directory.join(SOCKETS))?;
    // The engine cannot create a mount point in a read-only mount.
    for name in FILES.into_iter().chain([EXECUTOR]) {
        append_private(&directory.join(name))?;
    }
    for name in [paths::CONTROL, paths::EXECUTOR_SECRETS] {
        let link = directory.join(name);
        if link.symlink_metadata().missing_ok()?.is_none() {
            symlink(Path::new(SOCKETS).join(name), link)?;
        }
    }
    Ok(())
}
