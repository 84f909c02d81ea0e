//! The containers that tasks run in.

use aurora_base::{tagged_enum, tagged_struct};

/// The container of a task.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Container {
    /// Run by a Docker engine.
    Docker {
        /// The image, `name:tag`.
        image: String,
        /// Parameters for the engine.
        parameters: Vec<DockerParameter>,
    },
    /// Run by the agent itself, in an image's file system if there is one.
    Mesos {
        /// The root file system image. Defaults to the host's file system.
        image: Option<Image>,
        /// Host directories to mount in the container.
        volumes: Vec<Volume>,
    },
}

impl Default for Container {
    fn default() -> Self {
        Self::Mesos {
            image: None,
            volumes: Vec::new(),
        }
    }
}

impl Container {
    /// Returns the container for a task that runs beside the one that holds those ports.
    #[must_use]
    pub fn without_published_ports(&self) -> Self {
        let mut container = self.clone();
        if let Self::Docker { parameters, .. } = &mut container {
            parameters.retain(|it| it.name != "publish");
        }
        container
    }

    /// Returns the name of the unsupported feature that the container uses, if any.
    ///
    /// Checked before a task is accepted, placed or launched: a task with an image must never fall back to the host's
    /// file system.
    pub fn unsupported(&self) -> Option<&'static str> {
        match self {
            Self::Mesos {
                image: Some(Image::Appc { .. }),
                ..
            } => Some("AppC images"),
            Self::Docker { .. } | Self::Mesos { .. } => None,
        }
    }

    /// Whether tasks run in the file system of an image.
    pub fn has_image(&self) -> bool {
        !matches!(self, Self::Mesos { image: None, .. })
    }

    /// Whether a Docker parameter has one of these names.
    pub fn has_parameter(&self, names: &[&str]) -> bool {
        matches!(self, Self::Docker { parameters, .. } if parameters.iter().any(|it| names.contains(&&*it.name)))
    }

    /// Whether a Docker engine runs the tasks.
    pub fn is_docker(&self) -> bool {
        matches!(self, Self::Docker { .. })
    }

    /// Whether tasks use the host's file system without any mounts.
    pub fn is_plain(&self) -> bool {
        matches!(self, Self::Mesos { image: None, volumes } if volumes.is_empty())
    }
}

/// A parameter for a Docker engine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DockerParameter {
    pub name: String,
    pub value: String,
}

impl DockerParameter {
    /// The names of the parameter that selects a network.
    pub const NETWORK: [&str; 2] = ["net", "network"];

    /// The parameters that agents support, named after the long options of `docker run`.
    pub const KNOWN: &[&str] = &[
        "add-host",
        "cap-add",
        "cap-drop",
        "cpu-shares",
        "cpus",
        "cpuset-cpus",
        "device",
        "dns",
        "dns-search",
        "env",
        "group-add",
        "hostname",
        "init",
        "ipc",
        "label",
        "memory",
        "memory-swap",
        "net",
        "network",
        "pid",
        "pids-limit",
        "privileged",
        "publish",
        "read-only",
        "runtime",
        "security-opt",
        "shm-size",
        "sysctl",
        "tmpfs",
        "ulimit",
        "user",
        "volume",
        "workdir",
    ];

    /// Whether agents support this parameter.
    pub fn is_known(&self) -> bool {
        Self::KNOWN.contains(&self.name.as_str())
    }
}

/// A file system image.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Image {
    Appc { name: String, image_id: String },
    Docker { name: String, tag: String },
}

/// A host directory that is mounted in the container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Volume {
    /// The mount point in the container.
    pub container_path: String,
    /// The path on the host.
    pub host_path: String,
    /// Whether tasks may write to it.
    pub mode: VolumeMode,
}

/// The access mode of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VolumeMode {
    ReadOnly,
    ReadWrite,
}

tagged_struct! {
    DockerParameter { 0 name, 1 value }
    Volume { 0 container_path, 1 host_path, 2 mode }
}
tagged_enum! {
    Container { 0 Docker { 0 image, 1 parameters }, 1 Mesos { 0 image, 1 volumes } }
    Image { 0 Appc { 0 name, 1 image_id }, 1 Docker { 0 name, 1 tag } }
    VolumeMode { 0 ReadOnly, 1 ReadWrite }
}
