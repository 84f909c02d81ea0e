//! Version 1 of launch messages and order files has no fields for containers and revocable tasks. It reserves three
//! metadata keys instead.

use aurora_model::{Container, DockerParameter, Image, Volume, VolumeMode};
use serde::{Deserialize, Serialize};

/// The value is a [`ContainerSpec`] as JSON.
const CONTAINER: &str = "org.apache.aurora.container";
/// Makes an agent reject the task if it cannot read [`CONTAINER`].
const REQUIRES: &str = "org.apache.aurora.requires";
/// The value is `true`.
const REVOCABLE: &str = "org.apache.aurora.revocable";

type Pairs = Vec<(String, String)>;

/// The fields that are encoded as metadata.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Embedded {
    pub(crate) container: Container,
    pub(crate) mounts: Vec<Volume>,
    pub(crate) is_revocable: bool,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct ContainerSpec {
    /// Image and parameters for a Docker engine.
    docker: Option<(String, Pairs)>,
    /// Name and tag of an image that the agent runs.
    image: Option<(String, String)>,
    volumes: Vec<VolumeSpec>,
    /// The cluster's volumes for all tasks with an image.
    mounts: Vec<VolumeSpec>,
}

#[derive(Serialize, Deserialize)]
struct VolumeSpec {
    inside: String,
    outside: String,
    is_read_only: bool,
}

fn to_specs(volumes: Vec<Volume>) -> Vec<VolumeSpec> {
    let spec = |volume: Volume| VolumeSpec {
        inside: volume.container_path,
        outside: volume.host_path,
        is_read_only: volume.mode == VolumeMode::ReadOnly,
    };
    volumes.into_iter().map(spec).collect()
}

fn from_specs(specs: Vec<VolumeSpec>) -> Vec<Volume> {
    let volume = |spec: VolumeSpec| Volume {
        container_path: spec.inside,
        host_path: spec.outside,
        mode: if spec.is_read_only {
            VolumeMode::ReadOnly
        } else {
            VolumeMode::ReadWrite
        },
    };
    specs.into_iter().map(volume).collect()
}

fn is_reserved((key, _): &(String, String)) -> bool {
    [CONTAINER, REQUIRES, REVOCABLE].contains(&key.as_str())
}

impl Embedded {
    /// Appends these fields to a job's metadata. The job's own use of a reserved key is dropped.
    pub(crate) fn join(self, metadata: &Pairs) -> Pairs {
        let mut pairs = metadata.clone();
        pairs.retain(|pair| !is_reserved(pair));
        if self.is_revocable {
            pairs.push((REVOCABLE.to_owned(), "true".to_owned()));
        }
        if self.container.is_plain() {
            return pairs;
        }
        let mut spec = ContainerSpec::default();
        if self.container.has_image() {
            spec.mounts = to_specs(self.mounts);
        }
        match self.container {
            Container::Docker { image, parameters } => {
                let parameters = parameters.into_iter().map(|it| (it.name, it.value));
                spec.docker = Some((image, parameters.collect()));
            }
            Container::Mesos { image, volumes } => {
                spec.volumes = to_specs(volumes);
                spec.image = image.map(|image| match image {
                    Image::Docker { name, tag } => (name, tag),
                    // No scheduler launches such a task.
                    Image::Appc { name, image_id } => (name, image_id),
                });
            }
        }
        let json = serde_json::to_string(&spec).expect("plain values serialize to JSON");
        pairs.push((REQUIRES.to_owned(), "Containers".to_owned()));
        pairs.push((CONTAINER.to_owned(), json));
        pairs
    }

    /// Removes these fields from metadata. Returns `None` if the container is malformed: the task must not run
    /// without it.
    pub(crate) fn split(pairs: &mut Pairs) -> Option<Self> {
        let value = |key| pairs.iter().rfind(|it| it.0 == key).map(|it| it.1.as_str());
        let is_revocable = value(REVOCABLE) == Some("true");
        let spec: ContainerSpec = match value(CONTAINER) {
            Some(json) => serde_json::from_str(json).ok()?,
            None => ContainerSpec::default(),
        };
        pairs.retain(|pair| !is_reserved(pair));
        let parameter = |(name, value)| DockerParameter { name, value };
        let container = match spec.docker {
            Some((image, parameters)) => Container::Docker {
                image,
                parameters: parameters.into_iter().map(parameter).collect(),
            },
            None => Container::Mesos {
                image: spec.image.map(|(name, tag)| Image::Docker { name, tag }),
                volumes: from_specs(spec.volumes),
            },
        };
        Some(Self {
            container,
            mounts: from_specs(spec.mounts),
            is_revocable,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn containers_round_trip() {
        let volumes = |path: &str| {
            vec![Volume {
                container_path: path.to_owned(),
                host_path: "/h".to_owned(),
                mode: VolumeMode::ReadOnly,
            }]
        };
        let (name, value) = pair("env", "A=1");
        let docker = Container::Docker {
            image: "n:1".to_owned(),
            parameters: vec![DockerParameter { name, value }],
        };
        let (name, tag) = pair("n", "1");
        let mesos = |image| Container::Mesos {
            image,
            volumes: volumes("/a"),
        };
        let with_image = mesos(Some(Image::Docker { name, tag }));
        for container in [Container::default(), docker, with_image, mesos(None)] {
            let embedded = |has_mounts: bool| Embedded {
                container: container.clone(),
                mounts: if has_mounts {
                    volumes("/all")
                } else {
                    Vec::new()
                },
                is_revocable: true,
            };
            let metadata = vec![pair("k", "v")];
            let mut pairs = embedded(true).join(&metadata);
            let requires = pairs.contains(&pair(REQUIRES, "Containers"));
            assert_eq!(requires, !container.is_plain(), "{pairs:?}");
            let expected = embedded(container.has_image());
            assert_eq!(Embedded::split(&mut pairs), Some(expected));
            assert_eq!(pairs, metadata);
        }
    }

    #[test]
    fn job_metadata_cannot_set_reserved_keys() {
        let spec = r#"{"docker": ["x", [["privileged", "true"]]]}"#;
        let forged = vec![pair(CONTAINER, spec), pair(REVOCABLE, "true")];
        assert_eq!(Embedded::default().join(&forged), []);
    }

    #[test]
    fn malformed_container_is_rejected() {
        let mut pairs = vec![pair(CONTAINER, r#"{"docker": 3}"#)];
        assert_eq!(Embedded::split(&mut pairs), None);
    }
}
