//! The capabilities and state that an agent advertises.

use super::AgentId;
use super::resources::Resources;
use super::task::TaskConfig;
use aurora_base::{tagged_enum, tagged_newtype, tagged_struct};
use std::collections::{BTreeMap, BTreeSet};

/// An agent feature that a task may require. The discriminant is its bit in [`Capabilities`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// Runs containers through a Docker engine.
    Docker = 0,
    /// Runs images and mounts volumes without an engine.
    Images = 1,
    /// Is aurora's own agent, and implements all of [`RuntimeConfig`](crate::RuntimeConfig). On Mesos, only the
    /// executor's part of it works.
    Runtime = 2,
    /// Serves task pages and sandbox files through the scheduler. No task requires it.
    ObserverRelay = 3,
    /// Implements [`Network::Private`](crate::Network::Private).
    PrivateNetwork = 7,
    /// Probes its host, and reports the next three. A Mesos agent does not.
    Init = 8,
    /// Mounts the layers of an image.
    ImageLayers = 9,
    /// Maps the users of an image, as a job without processes needs unless an engine runs it.
    ImageUsers = 10,
    /// Lets a task bind a [`target`](crate::ExposedPort::target) below 1024, or leaves that to the task's privileges.
    PrivilegedPorts = 11,
    /// Implements [`DataClaim`](crate::DataClaim) and [`DataDirectory::of`](crate::DataDirectory::of).
    DataIdentity = 16,
    /// Gives a task without an image its own view of the host's file system.
    HostView = 20,
    /// Implements [`Isolation`](crate::Isolation).
    Isolation = 21,
    /// Implements [`Backup`](crate::Backup) and [`Incoming`](crate::Incoming).
    Recovery = 23,
    /// Applies the cluster's [settings](crate::settings). No task requires it.
    Settings = 28,
    /// Has Caddy, and configures it for the [edge](crate::edge).
    Edge = 29,
    /// Finishes a [probe](crate::TaskKind::Probe) without starting it.
    Probes = 30,
    /// Marks the agents that schedulers accept: those of 0.9.0 and later.
    Databases = 34,
}

impl Capability {
    /// Returns the reason shown for a task that is pending because agents lack this capability.
    pub fn missing_reason(self) -> &'static str {
        match self {
            Self::Docker => "Agent cannot run Docker containers: start a Docker engine on its host",
            Self::Images => "Agent cannot run images or mount volumes: run the agent as root",
            Self::PrivilegedPorts => {
                "Agent cannot grant an Expose target below 1024, which needs Linux 5.6: let the task listen on its assigned port"
            }
            Self::PrivateNetwork => {
                "Agent cannot give an image a private network: install slirp4netns and nftables, or set network='host'"
            }
            Self::HostView => {
                "Agent cannot create the mount namespace that builds need: see its log"
            }
            Self::Isolation => "Agent cannot isolate tasks: see its log",
            Self::Recovery => "Agent cannot back up, restore or copy data: see its log",
            // The same message is shown for all hosts that lack Caddy, so it covers several distributions.
            Self::Edge => {
                "Caddy is missing: on the host, run 'sudo apt install caddy' or 'sudo dnf install caddy', then \
                 'sudo systemctl disable --now caddy'; if it has no such package, like Ubuntu 22.04 or RHEL without \
                 EPEL, see https://caddyserver.com/docs/install"
            }
            Self::ImageLayers => "Agent cannot mount images: see its log",
            Self::ImageUsers => "Agent cannot run an image without processes: see its log",
            Self::Runtime
            | Self::ObserverRelay
            | Self::Init
            | Self::DataIdentity
            | Self::Settings
            | Self::Probes
            | Self::Databases => {
                "Mesos cannot run this job: deploy it again to see which field needs Aurora's own agents"
            }
        }
    }
}

/// A set of [`Capability`]. Bits from a newer agent are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities(u64);

impl Capabilities {
    /// Both container capabilities.
    pub const CONTAINERS: Self =
        Self(1 << Capability::Docker as u8 | 1 << Capability::Images as u8);

    /// What each of aurora's own agents reports, whatever its host. It has the bits 2 to 6, 8, 16 to 19, 22 and 30 to
    /// 34.
    ///
    /// COMPAT: this includes bits without a [`Capability`], because a scheduler of 0.9.0 requires them.
    pub const OWN_AGENT: Self =
        Self(0b1_1111 << 2 | 1 << 8 | 0b1111 << 16 | 1 << 22 | 0b1_1111 << 30);

    /// Returns the capabilities of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns this set with `capability` added.
    #[must_use]
    pub const fn with(self, capability: Capability) -> Self {
        Self(self.0 | 1 << capability as u8)
    }

    /// Returns whether the set contains `capability`.
    pub const fn has(self, capability: Capability) -> bool {
        self.0 & 1 << capability as u8 != 0
    }

    /// Returns the first capability that the task requires and this set lacks.
    pub fn lacking(self, config: &TaskConfig) -> Option<Capability> {
        let (container, runtime) = (&config.container, &config.runtime);
        let is_probed = self.has(Capability::Init) && !container.is_docker();
        // Validation rejects these on Mesos, but a stored job may come from a cluster with aurora's own agents.
        let needs_own_agent = !runtime.data.is_empty()
            || !runtime.expose.is_empty()
            || !runtime.files.is_empty()
            || runtime.has_secrets()
            || runtime.has_build()
            || runtime.has_clean_workdir
            || runtime.image_process.is_some();
        let needs = [
            (Capability::Runtime, needs_own_agent),
            (Capability::Docker, container.is_docker()),
            (
                Capability::Images,
                !container.is_docker() && !container.is_plain(),
            ),
            (Capability::ImageLayers, is_probed && container.has_image()),
            (
                Capability::ImageUsers,
                is_probed && runtime.image_process.is_some(),
            ),
            (Capability::Isolation, runtime.is_isolated()),
            (
                Capability::HostView,
                runtime.has_build_steps() && !container.has_image(),
            ),
            (
                Capability::Recovery,
                runtime.backup.is_some()
                    || runtime.incoming().is_some()
                    || runtime.creates_data_of_parent(),
            ),
            (Capability::Edge, super::edge::is_edge(&config.job)),
            (
                Capability::PrivilegedPorts,
                is_probed
                    && config.job.role() != "root"
                    && runtime.fixed_ports().any(|it| it < 1_024),
            ),
            (Capability::PrivateNetwork, runtime.has_private_network()),
        ];
        let is_lacking = |(it, is_needed): &(Capability, bool)| *is_needed && !self.has(*it);
        needs.into_iter().find(is_lacking).map(|(it, _)| it)
    }
}

impl FromIterator<Capability> for Capabilities {
    fn from_iter<I: IntoIterator<Item = Capability>>(all: I) -> Self {
        all.into_iter().fold(Self::default(), Self::with)
    }
}

/// Whether an agent accepts new tasks. Its running tasks are not affected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AgentState {
    /// The agent accepts tasks.
    #[default]
    Ready,
    /// The agent was drained by a signal, or its host is shutting down.
    Draining,
    /// The agent has no disk space for another sandbox. Contains the reason.
    DiskPressure(String),
}

impl AgentState {
    /// Returns why the agent accepts no task. Its offer is empty then, which would look like a lack of resources.
    pub fn obstacle(&self) -> Option<String> {
        match self {
            Self::Ready => None,
            Self::Draining => Some("its agent is shutting down".to_owned()),
            Self::DiskPressure(reason) => Some(reason.clone()),
        }
    }
}

/// The location of an agent's observer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ObserverPort {
    #[default]
    Default,
    /// A custom port.
    At(u16),
    /// The observer is disabled or has no fixed port.
    Disabled,
}

/// The state and capabilities of an agent. Unlike attributes, they cannot be matched by constraints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentProfile {
    /// The supported features.
    pub capabilities: Capabilities,
    /// Whether the agent accepts tasks.
    pub state: AgentState,
    /// CPU and memory for revocable tasks, in addition to its total.
    pub revocable: Resources,
    pub observer: ObserverPort,
    /// Roles whose user does not exist on the host. The agent detects them at launch.
    pub missing_users: BTreeSet<String>,
    /// The agent's version; empty on Mesos.
    pub version: String,
    /// The port on which its forwarder accepts the links of other hosts, if a port was free.
    pub link_port: Option<u16>,
    /// The cause and remedy for capabilities that its host lacks, by the discriminant of [`Capability`].
    pub obstacles: BTreeMap<u32, String>,
    /// Whether its work directory was copied from another machine, which may still be running.
    pub is_clone: bool,
    /// Why it has no cgroups, unless they are disabled.
    pub cgroup_error: Option<String>,
    /// Set by a clone. The driver passes it to the scheduler only if that was copied with it.
    pub origin: Option<CloneOrigin>,
    /// Empty on Mesos.
    pub platform: crate::Platform,
    /// Empty without [`Capability::Settings`].
    pub own_flags: crate::settings::OwnFlags,
    /// Whether the agent belongs to `aurora quickstart`, which prints its limitations once. If such an agent cannot
    /// isolate tasks, it reports that obstacle but still accepts isolated tasks.
    pub is_quickstart: bool,
    /// The absolute path of the agent's work directory; `None` on Mesos, or if it is not UTF-8.
    pub work_dir: Option<String>,
}

/// What a clone reports in order to replace its original.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloneOrigin {
    /// The agent that it was copied from.
    pub agent: AgentId,
    /// The ID of the clone's machine. Its boot ID would not do: in a container, a sandboxed service sees the host's.
    pub machine_id: String,
}

impl AgentProfile {
    /// Maximum number of entries in `missing_users`.
    pub const MISSING_USERS_MAX: usize = 256;
}

tagged_newtype!(Capabilities);
tagged_enum! {
    AgentState { 0 Ready, 1 Draining, 2 DiskPressure(reason) }
    ObserverPort { 0 Default, 1 At(port), 2 Disabled }
}
tagged_struct! {
    AgentProfile {
        0 capabilities, 1 state, 2 revocable, 3 observer, 4 missing_users, 5 version, 6 link_port, 7 obstacles,
        8 is_clone, 9 cgroup_error, 10 origin, 11 platform, 12 own_flags, 13 is_quickstart, 14 work_dir,
    }
    CloneOrigin { 0 agent, 1 machine_id }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_for_missing_caddy_covers_apt_and_dnf() {
        let reason = Capability::Edge.missing_reason();
        assert!(reason.contains("'sudo apt install caddy'"), "{reason}");
        assert!(reason.contains("'sudo dnf install caddy'"), "{reason}");
    }
}
