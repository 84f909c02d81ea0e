//! Images and volumes on Mesos.
//!
//! As with upstream's executor, Mesos starts the executor on the host and mounts the image at [`IMAGE_MOUNT_POINT`].
//! The executor uses that as the only layer of the task's root, so it never writes to Mesos' image store. A Docker
//! container is already set up when the executor starts.

use crate::os::unshare_mounts;
use crate::root::{ImageSpec, MountSpec, RootSpec};
use aurora_model::{Container, Volume, VolumeMode};
use aurora_protocol::order::Order;
use serde_json::Value;
use std::path::Path;

/// Relative to the executor's directory. Upstream's API fixes the name.
const IMAGE_MOUNT_POINT: &str = "taskfs";

/// Moves this process into the task's file system. Returns the image, if the task has one.
pub(super) fn enter(order: &Order, info: &Value) -> Result<Option<ImageSpec>, String> {
    let (image, volumes) = match &order.container {
        Container::Docker { .. } => return Ok(Some(docker_image())),
        Container::Mesos { .. } if order.container.is_plain() => return Ok(None),
        Container::Mesos { image, volumes } => (image, volumes),
    };
    let directory = std::env::current_dir().map_err(|error| error.to_string())?;
    let mut root = RootSpec::default();
    if image.is_some() {
        if !Path::new(IMAGE_MOUNT_POINT).is_dir() {
            return Err(
                "The Mesos agent did not provide the image: start it with --image_providers=docker and \
                 --isolation=filesystem/linux,docker/runtime"
                    .to_owned(),
            );
        }
        root.volumes = global_mounts(info, volumes, &directory);
        root.image = Some(ImageSpec {
            store: directory,
            layers: vec![IMAGE_MOUNT_POINT.to_owned()],
            ..ImageSpec::default()
        });
    }
    for volume in volumes {
        let mount = MountSpec {
            outside: volume.host_path.clone().into(),
            inside: volume.container_path.clone().into(),
            is_read_only: volume.mode == VolumeMode::ReadOnly,
            is_trusted: false,
            is_data: false,
        };
        // COMPAT: upstream mounts a relative path below the image's root.
        if image.is_some() && mount.inside.is_relative() {
            let inside = Path::new("/").join(&mount.inside);
            root.volumes.push(MountSpec {
                inside,
                ..mount.clone()
            });
        }
        root.volumes.push(mount);
    }
    unshare_mounts().map_err(|error| {
        format!(
            "Images and volumes need the scheduler's -executor_user=root and CAP_SYS_ADMIN: {error}"
        )
    })?;
    let entered = root.enter(&order.identity, None, Vec::new());
    entered.map_err(|error| format!("Cannot set up the task's file system: {error}"))?;
    Ok(root.image)
}

/// The volumes that Mesos has mounted for the executor, except the image and those of the job.
fn global_mounts(info: &Value, of_job: &[Volume], directory: &Path) -> Vec<MountSpec> {
    let all = info["executor"]["container"]["volumes"].as_array();
    let mount = |volume: &Value| {
        let path = volume["container_path"].as_str()?;
        let is_global =
            path != IMAGE_MOUNT_POINT && of_job.iter().all(|it| it.container_path != path);
        is_global.then(|| MountSpec {
            outside: directory.join(path),
            inside: Path::new("/").join(path),
            is_read_only: volume["mode"] == "RO",
            is_trusted: true,
            is_data: false,
        })
    };
    all.into_iter().flatten().filter_map(mount).collect()
}

/// The image's environment is the executor's, without the variables and the token that Mesos adds.
fn docker_image() -> ImageSpec {
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let is_internal = |name: &str| name.starts_with("MESOS_") || name.starts_with("LIBPROCESS_");
    ImageSpec {
        environment: variables.filter(|(name, _)| !is_internal(name)).collect(),
        ..ImageSpec::default()
    }
}
