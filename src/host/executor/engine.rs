//! Setup of a task inside a Docker container.
//!
//! The engine applies the user, groups, working directory and capabilities to the executor, which is the container's
//! init process. The executor must therefore apply the job's settings to the task's processes itself.

use super::image::ImageConfig;
use super::image_process::ImageProcessSpec;
use super::image_user;
use super::layout::SandboxLayout;
use super::os::ambient;
use super::paths;
use aurora_base::missing::MissingOk;
use aurora_model::Container;
use aurora_protocol::order::{Identity, Order};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use serde::{Deserialize, Serialize};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

/// The capabilities that the executor keeps if a job drops them. It removes them from the task's processes.
pub const EXECUTOR_CAPABILITIES: [&str; 7] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "KILL",
    "SETGID",
    "SETPCAP",
    "SETUID",
];
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;

/// Properties of a Docker task that the agent resolves before it creates the container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EngineSpec {
    /// The image's configuration.
    pub config: ImageConfig,
    /// The image's `HOME`. The engine fills in a missing one, but for the executor's user.
    pub home: Option<String>,
    /// The user in the image that the processes run as, as `USER[:GROUP]`. `None` for the order's user.
    pub user: Option<String>,
}

impl EngineSpec {
    /// Reads the file in a task directory. It exists only for Docker tasks, except those started by earlier releases.
    ///
    /// # Errors
    ///
    /// The file is unreadable or corrupt.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let bytes = fs::read(directory.join(paths::ENGINE)).missing_ok()?;
        Ok(bytes.map(|it| serde_json::from_slice(&it)).transpose()?)
    }

    /// Whether the task in this directory runs as a user of its Docker image.
    pub fn has_image_user(directory: &Path) -> bool {
        matches!(Self::read(directory), Ok(Some(Self { user: Some(_), .. })))
    }

    /// Sets the order's user, and the capabilities of the children of this process.
    pub(super) fn apply(&self, order: &mut Order) -> io::Result<()> {
        match &self.user {
            Some(user) => {
                order.identity = image_user::resolve(user, &crate::confined::Root::system()?)?
            }
            None => {
                let layout = SandboxLayout::of(order);
                order.identity.home = layout.home(layout.image_alias()).display().to_string();
            }
        }
        if let Some(home) = &self.home {
            order.identity.home.clone_from(home);
        }
        let groups = parameters(order, "group-add").map(image_user::resolve_group);
        let groups = groups.collect::<io::Result<Vec<_>>>()?;
        order.identity.groups.extend(groups);
        // An agent without root starts the executor as its own user, which has no capabilities.
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let mut added = capabilities(parameters(order, "cap-add"));
        let needed = capabilities(EXECUTOR_CAPABILITIES.into_iter());
        let dropped = capabilities(parameters(order, "cap-drop"));
        for capability in (dropped & needed).difference(added) {
            remove_capability_from_bounding_set(capability)?;
        }
        // Docker allows this in a container's own network; tasks use the host's, with the operator's permission.
        if order
            .runtime
            .fixed_ports()
            .any(|it| it < FIRST_UNPRIVILEGED_PORT)
        {
            added |= CapabilitySet::NET_BIND_SERVICE;
        }
        ambient::grant(added)
    }

    /// Transfers the sandbox and the data directories that still belong to `role` to the image's user.
    ///
    /// Other users of the image may read them, because many programs drop privileges. The paths need no confinement: no
    /// process has started yet, and the job could have chosen to run as root.
    pub(super) fn transfer_files(&self, order: &Order, role: &Identity) -> io::Result<()> {
        if self.user.is_none() {
            return Ok(());
        }
        let own = order
            .runtime
            .data
            .iter()
            .filter(|it| it.of.is_none() || order.runtime.is_incoming(it));
        let is_own = |name: &String| own.clone().any(|it| it.name == *name);
        let data = order.data_paths.iter().filter(|(name, _)| is_own(name));
        let data = data.map(|(_, path)| path.as_str());
        for path in data.chain([paths::SANDBOX]) {
            let transfer = || {
                let is_sandbox = path == paths::SANDBOX;
                let path = Path::new(path).join(".");
                if path.metadata()?.uid() != role.uid {
                    return Ok(());
                }
                // Existing data keeps its mode, which PostgreSQL, for example, requires.
                if is_sandbox || fs::read_dir(&path)?.next().is_none() {
                    fs::set_permissions(&path, Permissions::from_mode(0o755))?;
                }
                change_owner(&path, role.uid, &order.identity)
            };
            transfer().map_err(|error: io::Error| {
                io::Error::other(format!("cannot change the owner of {path}: {error}"))
            })?;
        }
        Ok(())
    }
}

/// The values of an order's Docker parameters with this name.
pub fn parameters<'a>(order: &'a Order, name: &'a str) -> impl Iterator<Item = &'a str> {
    let all = match &order.container {
        Container::Docker { parameters, .. } => parameters.as_slice(),
        Container::Mesos { .. } => &[],
    };
    let named = all.iter().filter(move |it| it.name == name);
    named.map(|it| it.value.as_str())
}

/// Changes the owner of one user's files in a tree. The root comes last, so that an interrupted change is repeated.
fn change_owner(top: &Path, from: u32, to: &Identity) -> io::Result<()> {
    if from == to.uid {
        return Ok(());
    }
    let mut directories = vec![top.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.uid() == from {
                lchown(entry.path(), Some(to.uid), Some(to.gid))?;
            }
            if metadata.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    lchown(top, Some(to.uid), Some(to.gid))
}

/// Parses Docker's capability names. The engine has rejected unknown ones.
fn capabilities<'a>(names: impl Iterator<Item = &'a str>) -> CapabilitySet {
    let parse = |name: &str| {
        let name = name.to_ascii_uppercase();
        match name.strip_prefix("CAP_").unwrap_or(&name) {
            "ALL" => Some(CapabilitySet::all()),
            name => CapabilitySet::from_name(name),
        }
    };
    names.filter_map(parse).collect()
}

/// The working directory of a task's processes, unless it is the sandbox.
pub(super) fn working_directory(
    order: &Order,
    image: Option<&ImageProcessSpec>,
) -> Option<PathBuf> {
    let parameter = parameters(order, "workdir").last();
    let is_overridden = order
        .runtime
        .image_process
        .iter()
        .any(|it| it.workdir.is_some());
    let parameter = parameter.filter(|_| !is_overridden).map(PathBuf::from);
    parameter.or_else(|| image.map(|it| it.workdir.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capability_names_have_any_case_and_an_optional_prefix() {
        let parsed = capabilities(["net_admin", "CAP_KILL", "other"].into_iter());
        assert_eq!(parsed, CapabilitySet::NET_ADMIN | CapabilitySet::KILL);
        assert!(capabilities(["all"].into_iter()).contains(parsed));
        let own = capabilities(EXECUTOR_CAPABILITIES.into_iter());
        assert_eq!(own.iter().count(), EXECUTOR_CAPABILITIES.len());
    }
}
