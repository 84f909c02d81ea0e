//! What a task runs in, as orders carry it: a pair in their metadata.
//!
//! Orders of the first version have no field for it, and agents and executors of that version live on. They refuse a
//! task that names a requirement; newer ones read the pair beside it.

use super::order::Order;
use aurora_model::{Container, DockerParameter, Image, LaunchOrder, Volume, VolumeMode};
use serde::{Deserialize, Serialize};

/// The metadata key of the pair.
const KEY: &str = "org.apache.aurora.container";
/// The requirement that stands beside it, in words for the owners of tasks on older agents.
const REQUIREMENT: &str = "Containers";
/// Reports of an executor in a container have numbers above this one. Those below are the agent's, from the time in
/// which it fetched the image.
pub const AGENT_REPORTS_MAX: u64 = 999;

/// The highest number that a report of the agent about this task may have.
pub fn last_report_of_agent(order: &Order) -> u64 {
    match ContainerSpec::of(order) {
        Some(_) => AGENT_REPORTS_MAX,
        None => 0,
    }
}

/// A container, and what every task with an image sees.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The image that a Docker engine runs, and the parameters for that.
    #[serde(default)]
    pub docker: Option<(String, Vec<(String, String)>)>,
    /// Name and tag of the image that the agent runs.
    #[serde(default)]
    pub image: Option<(String, String)>,
    /// The task's volumes.
    #[serde(default)]
    pub volumes: Vec<VolumeSpec>,
    /// The cluster's volumes for all tasks with an image.
    #[serde(default)]
    pub mounts: Vec<VolumeSpec>,
}

/// A directory of the machine that a task sees.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Its path for the task.
    pub inside: String,
    /// Its path on the machine.
    pub outside: String,
    /// Whether the task may only read it.
    pub is_read_only: bool,
}

impl From<&Volume> for VolumeSpec {
    fn from(volume: &Volume) -> Self {
        Self {
            inside: volume.container_path.clone(),
            outside: volume.host_path.clone(),
            is_read_only: volume.mode == VolumeMode::ReadOnly,
        }
    }
}

impl From<VolumeSpec> for Volume {
    fn from(spec: VolumeSpec) -> Self {
        Self {
            container_path: spec.inside,
            host_path: spec.outside,
            mode: if spec.is_read_only {
                VolumeMode::ReadOnly
            } else {
                VolumeMode::ReadWrite
            },
        }
    }
}

impl ContainerSpec {
    /// The container of a launch; none if the task sees the machine as it is.
    fn of_launch(order: &LaunchOrder) -> Option<Self> {
        let mounts = order.setup.mounts.iter().map(Into::into).collect();
        match &order.container {
            Container::Docker { image, parameters } => {
                let pair = |it: &DockerParameter| (it.name.clone(), it.value.clone());
                Some(Self {
                    docker: Some((image.clone(), parameters.iter().map(pair).collect())),
                    mounts,
                    ..Self::default()
                })
            }
            Container::Mesos { image, volumes } => {
                let image = match image {
                    Some(Image::Docker { name, tag }) => Some((name.clone(), tag.clone())),
                    // No scheduler launches such a task.
                    Some(Image::Appc { name, image_id }) => Some((name.clone(), image_id.clone())),
                    None => None,
                };
                let new = Self {
                    mounts: if image.is_some() { mounts } else { Vec::new() },
                    image,
                    volumes: volumes.iter().map(Into::into).collect(),
                    docker: None,
                };
                (new != Self::default()).then_some(new)
            }
        }
    }

    fn into_model(self) -> (Container, Vec<Volume>) {
        let volumes = |all: Vec<VolumeSpec>| all.into_iter().map(Into::into).collect();
        let container = match self.docker {
            Some((image, parameters)) => Container::Docker {
                image,
                parameters: parameters
                    .into_iter()
                    .map(|(name, value)| DockerParameter { name, value })
                    .collect(),
            },
            None => Container::Mesos {
                image: self.image.map(|(name, tag)| Image::Docker { name, tag }),
                volumes: volumes(self.volumes),
            },
        };
        (container, volumes(self.mounts))
    }

    /// The metadata of a launch with the pair for its container, if it has one. Nobody else can add that pair.
    pub fn join(order: &LaunchOrder) -> Vec<(String, String)> {
        let mut pairs = order.metadata.clone();
        pairs.retain(|(name, _)| name != KEY);
        if let Some(spec) = Self::of_launch(order) {
            let text = serde_json::to_string(&spec).expect("plain values are JSON");
            pairs.push((LaunchOrder::REQUIRES.to_owned(), REQUIREMENT.to_owned()));
            pairs.push((KEY.to_owned(), text));
        }
        pairs
    }

    /// Takes the container out of metadata. A pair that is not understood leaves its requirement there, so that the
    /// task is refused.
    pub fn split(pairs: &mut Vec<(String, String)>) -> (Container, Vec<Volume>) {
        let Some(spec) = Self::find(pairs) else {
            return (Container::default(), Vec::new());
        };
        let own = |(name, value): &(String, String)| {
            name == KEY || name == LaunchOrder::REQUIRES && value == REQUIREMENT
        };
        pairs.retain(|pair| !own(pair));
        spec.into_model()
    }

    fn find(pairs: &[(String, String)]) -> Option<Self> {
        let (_, text) = pairs.iter().find(|(name, _)| name == KEY)?;
        serde_json::from_str(text).ok()
    }

    /// The container of a stored order; none if its task sees the machine as it is.
    pub fn of(order: &Order) -> Option<Self> {
        Self::find(&order.metadata)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{ExecutorSetup, JobKey, Resources, TaskId};

    fn order(container: Container) -> LaunchOrder {
        LaunchOrder {
            task: TaskId::new("t"),
            job: JobKey::new("r", "prod", "j").unwrap(),
            instance: 0,
            executor: String::new(),
            data: String::new(),
            resources: Resources::default(),
            ports: Default::default(),
            metadata: vec![("k".to_owned(), "v".to_owned())],
            container,
            setup: ExecutorSetup {
                mounts: vec![volume("/all")],
                ..ExecutorSetup::default()
            },
            uris: Vec::new(),
        }
    }

    fn volume(path: &str) -> Volume {
        Volume {
            container_path: path.to_owned(),
            host_path: "/h".to_owned(),
            mode: VolumeMode::ReadOnly,
        }
    }

    #[test]
    fn every_container_comes_through_metadata_as_it_was() {
        let image = Some(Image::Docker {
            name: "n".to_owned(),
            tag: "1".to_owned(),
        });
        let parameter = DockerParameter {
            name: "env".to_owned(),
            value: "A=1".to_owned(),
        };
        for (container, has_mounts) in [
            (Container::default(), false),
            (
                Container::Docker {
                    image: "n:1".to_owned(),
                    parameters: vec![parameter],
                },
                true,
            ),
            (
                Container::Mesos {
                    image,
                    volumes: vec![volume("/a")],
                },
                true,
            ),
            (
                Container::Mesos {
                    image: None,
                    volumes: vec![volume("/a")],
                },
                false,
            ),
        ] {
            let order = order(container.clone());
            let mut pairs = ContainerSpec::join(&order);
            let requires = pairs.iter().any(|(name, _)| name == LaunchOrder::REQUIRES);
            assert_eq!(requires, !container.is_plain(), "{pairs:?}");
            let (got, mounts) = ContainerSpec::split(&mut pairs);
            assert_eq!(got, container);
            assert_eq!(!mounts.is_empty(), has_mounts);
            assert_eq!(pairs, order.metadata);
        }
    }

    #[test]
    fn a_job_cannot_name_a_container_in_its_metadata() {
        let mut forged = order(Container::default());
        let spec = r#"{"docker": ["x", [["privileged", "true"]]]}"#;
        forged.metadata.push((KEY.to_owned(), spec.to_owned()));
        let mut pairs = ContainerSpec::join(&forged);
        assert_eq!(
            ContainerSpec::split(&mut pairs),
            (Container::default(), Vec::new())
        );
    }

    #[test]
    fn what_is_not_understood_stays_a_requirement() {
        let mut pairs = ContainerSpec::join(&order(Container::Docker {
            image: "n".to_owned(),
            parameters: Vec::new(),
        }));
        let last = pairs.len() - 1;
        pairs[last].1 = r#"{"docker": 3}"#.to_owned();
        ContainerSpec::split(&mut pairs);
        assert!(pairs.iter().any(|(name, _)| name == LaunchOrder::REQUIRES));
    }
}
