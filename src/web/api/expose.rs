//! Decides whether a job may expose its ports, and reports the hosts that cannot serve them.

use super::{Api, validate};
use aurora_engine::check_port_conflicts;
use aurora_engine::view::{AgentView, View};
use aurora_model::job_data::JobData;
use aurora_model::{Capability, DockerParameter, Network, ObserverPort, TaskConfig, edge};
use aurora_policy::validate::{Invalid, reject};
use aurora_thrift::api::{JobConfiguration, JobProblemKind};
use std::collections::BTreeSet;
use std::sync::Arc;

/// An invalid entry of `-allow_privileged_ports`.
#[derive(Debug, thiserror::Error)]
#[error("'{0}' is not ROLE:PORT with a port from 1 to 1023")]
pub struct InvalidGrant(String);

/// The feature level at which a job can store that its other ports are closed.
const OTHER_PORTS_LEVEL: u32 = 10;
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;
const DEFAULT_OBSERVER_PORT: u16 = 1_338;

/// Restrictions on the ports that jobs may expose.
#[derive(Clone, Debug, Default)]
pub struct ExposeRules {
    /// Roles and the ports below 1024 that they may expose (`-allow_privileged_ports`).
    pub privileged: BTreeSet<(String, u16)>,
    /// The ports of the scheduler.
    pub reserved: BTreeSet<u16>,
    /// Whether a new job that runs an image as built gets a private network (`-private_image_networks`).
    pub has_private_networks: bool,
}

impl ExposeRules {
    /// Parses `ROLE:PORT,...`.
    ///
    /// # Errors
    ///
    /// Fails if an entry is malformed.
    pub fn parse_privileged(text: &str) -> Result<BTreeSet<(String, u16)>, InvalidGrant> {
        let parse = |entry: &str| {
            let (role, port) = entry.split_once(':')?;
            let port = port
                .parse()
                .ok()
                .filter(|it| (1..FIRST_UNPRIVILEGED_PORT).contains(it))?;
            aurora_model::is_identifier(role).then(|| (role.to_owned(), port))
        };
        let entries = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        entries
            .map(|it| parse(it).ok_or_else(|| InvalidGrant(it.to_owned())))
            .collect()
    }

    /// Checks that a job may use each of its exposed and fixed ports.
    pub(crate) fn check_job(
        &self,
        config: &TaskConfig,
        agents: &[AgentView],
    ) -> Result<(), Invalid> {
        let exposed = config.runtime.expose.iter().map(|it| it.port);
        for port in exposed.chain(config.runtime.fixed_ports()) {
            // By enabling the edge, the operator has allowed it to use these privileged ports.
            if edge::is_edge(&config.job) && [edge::HTTP_PORT, edge::HTTPS_PORT].contains(&port) {
                continue;
            }
            self.check(config.job.role(), port, agents)?;
        }
        Ok(())
    }

    fn check(&self, role: &str, port: u16, agents: &[AgentView]) -> Result<(), Invalid> {
        if port < FIRST_UNPRIVILEGED_PORT && !self.privileged.contains(&(role.to_owned(), port)) {
            // The setting replaces its earlier value, so it must repeat the other entries.
            let others = self.privileged.iter();
            let others: String = others.map(|it| format!(",{}:{}", it.0, it.1)).collect();
            return reject(format!(
                "Port {port} is below 1024 and needs an operator's permission; run: \
                 sudo aurora setting set allow_privileged_ports {role}:{port}{others}"
            ));
        }
        let taken = |by: &str| {
            reject(format!(
                "Port {port} cannot be exposed: {by}. Choose another port."
            ))
        };
        if self.reserved.contains(&port) {
            return taken("the scheduler listens on it");
        }
        for agent in agents.iter().filter(|it| it.connected) {
            let host = &agent.host;
            if let Some(range) = agent
                .ports
                .0
                .iter()
                .find(|it| (it.first..=it.last).contains(&port))
            {
                return taken(&format!(
                    "host {host} assigns ports {}-{} to tasks",
                    range.first, range.last
                ));
            }
            let observer = match agent.profile.observer {
                ObserverPort::Default => Some(DEFAULT_OBSERVER_PORT),
                ObserverPort::At(port) => Some(port),
                ObserverPort::Disabled => None,
            };
            if observer == Some(port) || agent.profile.link_port == Some(port) {
                return taken(&format!("the agent on {host} listens on it"));
            }
        }
        Ok(())
    }
}

impl Api {
    /// Validates a job, and fills in its defaults.
    pub(super) fn validate_job(
        &self,
        description: &JobConfiguration,
    ) -> Result<aurora_model::JobConfiguration, Invalid> {
        let mut job = validate::job(&self.config.get().rules, description)?;
        self.choose_network(Arc::make_mut(&mut job.task));
        self.inherit_rebuild(
            description.task_config.as_ref(),
            Arc::make_mut(&mut job.task),
        );
        Ok(job)
    }

    /// Applies the cluster's default network. A stored job keeps a private one, and its host's if it never chose that.
    /// An isolated task is in the host's network, with its other ports closed.
    pub(super) fn choose_network(&self, config: &mut TaskConfig) {
        config.runtime.closes_other_ports =
            config.runtime.is_isolated() && self.scheduler.tables().level() >= OTHER_PORTS_LEVEL;
        let has_default = |it: &TaskConfig| {
            it.runtime.image_process.is_some()
                && !it.container.has_parameter(&DockerParameter::NETWORK)
        };
        if !has_default(config) || config.runtime.network.is_some() {
            return;
        }
        let tables = self.scheduler.tables();
        let stored = tables.job_record(&config.job);
        let stored = stored
            .as_ref()
            .map(|it| &it.current().job.task)
            .filter(|it| has_default(it));
        let is_private = self.config.get().expose.has_private_networks;
        config.runtime.network = match stored.map(|it| it.runtime.network) {
            Some(kept @ (None | Some(Network::Private))) => kept,
            Some(Some(Network::Host)) | None => is_private.then_some(Network::Private),
        };
    }

    /// Checks the exposed ports of a job that is planned or submitted.
    pub(super) fn check_exposed_ports(&self, config: &TaskConfig) -> Result<(), Invalid> {
        let data = config.executor.as_ref().and_then(|it| it.data.as_deref());
        if config.runtime.has_private_network()
            && data.is_some_and(|it| JobData::parse(it).announce.is_some())
        {
            return reject(
                "announce needs network='host', because nothing but an Expose reaches a private network.",
            );
        }
        let container = &config.container;
        if config.runtime.has_private_network()
            && (container.has_parameter(&DockerParameter::NETWORK)
                || container.has_parameter(&["publish"]))
        {
            return reject(
                "The Docker parameters network and publish need network='host'. In a private network, use Expose.",
            );
        }
        let view = self.scheduler.view();
        self.config.get().expose.check_job(config, &view.agents)?;
        // Only the engine knows whether a deploy moves a domain, so conflicts of domains are left to the engine.
        check_port_conflicts(&self.scheduler.tables(), config, |_| true)
            .map_err(|it| Invalid::new(it.to_string()))
    }
}

/// Describes the hosts that cannot serve a port, if there are any.
pub(super) fn blocked_port(
    view: &View,
    port: u16,
    is_private: bool,
) -> Option<(JobProblemKind, String)> {
    if view.blocked_ports.is_empty() && !is_private {
        return None;
    }
    let is_serving =
        |it: &&AgentView| it.connected && it.profile.capabilities.has(Capability::Runtime);
    let agents = view.agents.iter().filter(is_serving);
    let mut blocked = agents.clone().filter_map(|agent| {
        let mut reports = view.blocked_ports.get(&agent.agent).into_iter().flatten();
        let reason = reports
            .find(|it| it.port == port)
            .map(|it| it.reason.as_str());
        let is_unreachable = is_private && agent.profile.link_port.is_none();
        let no_link = "its agent found no free port for links, which a private network needs; free one and restart it";
        Some((&agent.host, reason.or(is_unreachable.then_some(no_link))?))
    });
    let (host, reason) = blocked.next()?;
    let others = blocked.count();
    let kind = if others + 1 == agents.count() {
        JobProblemKind::PortUnavailable
    } else {
        JobProblemKind::PortBlocked
    };
    let hosts = match others {
        0 => host.clone(),
        _ => format!("{host} and {others} more"),
    };
    Some((
        kind,
        format!("port {port} is not forwarded on {hosts}: {reason}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn privileged_port_is_allowed_only_to_its_role() {
        let rules = ExposeRules {
            privileged: ExposeRules::parse_privileged("shop:80, mail:25").unwrap(),
            ..ExposeRules::default()
        };
        for (role, port, is_allowed) in [
            ("shop", 80, true),
            ("shop", 25, false),
            ("www", 1_023, false),
            ("www", 1_024, true),
        ] {
            assert_eq!(
                rules.check(role, port, &[]).is_ok(),
                is_allowed,
                "{role}:{port}"
            );
        }
        for text in ["80", "shop", "shop:0", "shop:8080", ":80", "*:80"] {
            assert!(ExposeRules::parse_privileged(text).is_err(), "{text}");
        }
    }
}
