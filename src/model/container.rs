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
        /// The image with the file system; without one, the machine's own is used.
        image: Option<Image>,
        /// Directories of the machine that are visible inside.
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
    /// The part of the container that is not supported; `None` if tasks run as it asks.
    ///
    /// Checked before a task is accepted, placed or launched: one with an image must never run in
    /// the machine's own file system instead.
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

    /// Whether a Docker engine runs the tasks.
    pub fn is_docker(&self) -> bool {
        matches!(self, Self::Docker { .. })
    }

    /// Whether tasks see the machine as it is.
    pub fn is_plain(&self) -> bool {
        matches!(self, Self::Mesos { image: None, volumes } if volumes.is_empty())
    }
}

/// A parameter for a Docker engine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DockerParameter {
    /// Its name.
    pub name: String,
    /// Its value.
    pub value: String,
}

impl DockerParameter {
    /// The names that agents know, as `docker run` has them in their long form.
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

    /// Whether agents know a parameter of this name.
    pub fn is_known(&self) -> bool {
        Self::KNOWN.contains(&self.name.as_str())
    }
}

/// A file system image.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Image {
    /// By name and image id.
    Appc {
        /// The image's name.
        name: String,
        /// The image's id.
        image_id: String,
    },
    /// By name and tag.
    Docker {
        /// The image's name.
        name: String,
        /// The image's tag.
        tag: String,
    },
}

/// A directory of the machine that is visible in the container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Volume {
    /// Its path in the container.
    pub container_path: String,
    /// Its path on the machine.
    pub host_path: String,
    /// Whether tasks may write to it.
    pub mode: VolumeMode,
}

/// The access to a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VolumeMode {
    /// Only read.
    ReadOnly,
    /// Read and written.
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
