//! Version 1 of order files has no fields for containers and revocable tasks. It reserves three metadata keys instead.

use aurora_model::{Container, DockerParameter, Image, Volume, VolumeMode};
use serde::Deserialize;

/// The value is a [`ContainerSpec`] as JSON.
const CONTAINER: &str = "org.apache.aurora.container";
/// Accompanies [`CONTAINER`]. Its value is unused.
const REQUIRES: &str = "org.apache.aurora.requires";
/// The value is `true`.
const REVOCABLE: &str = "org.apache.aurora.revocable";

type Pairs = Vec<(String, String)>;

/// The fields that are encoded as metadata.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Embedded {
    pub(super) container: Container,
    pub(super) mounts: Vec<Volume>,
    pub(super) is_revocable: bool,
}

#[derive(Default, Deserialize)]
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

#[derive(Deserialize)]
struct VolumeSpec {
    inside: String,
    outside: String,
    is_read_only: bool,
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
    /// Removes these fields from metadata. Returns `None` if the container is malformed: the task must not run
    /// without it.
    pub(super) fn split(pairs: &mut Pairs) -> Option<Self> {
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
    fn containers_are_read() {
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
        let list = |path| format!(r#"[{{"inside":"{path}","outside":"/h","is_read_only":true}}]"#);
        let (own, all) = (list("/a"), list("/all"));
        for (container, spec) in [
            (
                docker,
                format!(
                    r#"{{"docker":["n:1",[["env","A=1"]]],"image":null,"volumes":[],"mounts":{all}}}"#
                ),
            ),
            (
                with_image,
                format!(r#"{{"docker":null,"image":["n","1"],"volumes":{own},"mounts":{all}}}"#),
            ),
            (
                mesos(None),
                format!(r#"{{"docker":null,"image":null,"volumes":{own},"mounts":[]}}"#),
            ),
        ] {
            let mut pairs = vec![
                pair("k", "v"),
                pair(REVOCABLE, "true"),
                pair(REQUIRES, "Containers"),
                pair(CONTAINER, &spec),
            ];
            let expected = Embedded {
                mounts: if container.has_image() {
                    volumes("/all")
                } else {
                    Vec::new()
                },
                container,
                is_revocable: true,
            };
            assert_eq!(Embedded::split(&mut pairs), Some(expected));
            assert_eq!(pairs, [pair("k", "v")]);
        }
    }

    #[test]
    fn malformed_container_is_rejected() {
        let mut pairs = vec![pair(CONTAINER, r#"{"docker": 3}"#)];
        assert_eq!(Embedded::split(&mut pairs), None);
    }
}
