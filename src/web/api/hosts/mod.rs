//! Methods that list and remove hosts. A host is a member of the log, an agent, or both under one name.

mod dead;
mod draining;
mod keys;
pub(super) mod merge;
pub(super) mod public_ports;

use super::respond::{self, Handled, ReadResult, Rejection};
use super::{Api, Origin, Outcome};
use aurora_base::address::HostPort;
use aurora_base::clock;
use aurora_engine::command::{AdminCommand, Command, HostRemoval, KeyCommand};
use aurora_engine::view::{AgentView, Lifecycle, View};
use aurora_model::{AgentState, HostAttributes, Resources};
use aurora_scheduler::succession::FormerState;
use aurora_storage::keys::KeyState;
use aurora_storage::{AgentLoad, RemovedHost, Tables};
use aurora_thrift::api::{
    AgentConnection, AgentSummary, HostResources, HostSummary, ListHosts, ListHostsResult,
    MemberRole, MemberSummary, RemoveHost, ResponseCode,
};
use aurora_thrift::service::Request;
use merge::Host;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

/// Maximum number of hosts listed in an error.
const LISTED_MAX: usize = 30;

/// An error while removing a member of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberRemovalError {
    /// The removal is unsafe or impossible.
    Rejected(String),
    /// A retry may succeed.
    Unavailable(String),
}

/// The result of [`LogMembers::remove`]: a summary for the operator.
pub type MemberRemoval<'a> =
    Pin<Box<dyn Future<Output = Result<String, MemberRemovalError>> + Send + 'a>>;

/// The members of the replicated log.
pub trait LogMembers: Debug + Send + Sync {
    /// Voters and learners, as this scheduler sees them.
    fn list(&self) -> Vec<MemberSummary>;

    /// Returns a `host:port` of this scheduler, with the host name that the cluster has adopted.
    fn advertised(&self, endpoint: &str) -> String {
        endpoint.to_owned()
    }

    /// Returns the public addresses of the cluster's schedulers and agents.
    fn public_addresses(&self) -> BTreeSet<IpAddr> {
        BTreeSet::new()
    }

    /// Returns the quorum size.
    fn quorum(&self) -> u32;

    fn feature_level(&self) -> u32;

    /// Whether this scheduler was removed from its cluster, and knows no leader to refer to.
    fn is_cut_off(&self) -> bool {
        false
    }

    /// Returns this scheduler's peer address if the cluster has revoked its keys.
    fn revoked_address(&self) -> Option<String> {
        None
    }

    /// The state of the schedulers that a restore has replaced, by peer address.
    fn lost_schedulers(&self) -> BTreeMap<String, FormerState> {
        BTreeMap::new()
    }

    /// Removes a member, unless that breaks the quorum.
    fn remove<'a>(&'a self, address: &'a str) -> MemberRemoval<'a>;
}

fn resources(it: Resources) -> HostResources {
    HostResources {
        cpus: it.cpus.as_cores(),
        ram_mb: it.ram_mb,
        disk_mb: it.disk_mb,
    }
}

pub(super) fn live_agent<'v>(view: &'v View, record: &HostAttributes) -> Option<&'v AgentView> {
    view.agents.by_id(&record.agent)
}

fn connection(view: &View, record: &HostAttributes) -> AgentConnection {
    let is_settled = view.lifecycle == Lifecycle::Active && clock::now() >= view.reconnect_deadline;
    match live_agent(view, record) {
        Some(agent) if agent.connected => AgentConnection::Connected,
        None if !is_settled => AgentConnection::Unknown,
        _ => AgentConnection::Disconnected,
    }
}

/// Whether an agent is connected, or may yet reconnect to a new leader.
pub(super) fn may_have_agent(tables: &Tables, view: &View) -> bool {
    let mut records = tables.hosts();
    records.any(|it| connection(view, it) != AgentConnection::Disconnected)
}

fn agent_summary(tables: &Tables, view: &View, record: &HostAttributes) -> AgentSummary {
    let (live, load) = (live_agent(view, record), tables.load(&record.agent));
    // An agent that accepts no tasks offers no resources.
    let offering = live.filter(|it| it.profile.state == AgentState::Ready);
    let used = offering.map(|it| it.total.minus(it.free));
    let tasks = load.map_or(0, AgentLoad::task_count);
    AgentSummary {
        id: Some(record.agent.to_string()),
        version: live
            .map(|it| it.profile.version.clone())
            .filter(|it| !it.is_empty()),
        connection: Some(connection(view, record)),
        mode: Some(crate::admin::wire_mode(record.mode)),
        problem: live.and_then(|it| match it.profile.state {
            AgentState::Ready => None,
            AgentState::Draining => Some("agent stopping or paused by SIGUSR1".to_owned()),
            AgentState::DiskPressure(_) => Some("disk full".to_owned()),
        }),
        used: Some(resources(
            used.or(load.map(AgentLoad::used)).unwrap_or_default(),
        )),
        total: offering.map(|it| resources(it.total)),
        tasks: i32::try_from(tasks).unwrap_or(i32::MAX),
        work_dir: live.and_then(|it| it.profile.work_dir.clone()),
    }
}

fn host_summary(tables: &Tables, view: &View, host: Host<'_>) -> HostSummary {
    HostSummary {
        name: Some(host.name),
        member: host.member,
        agent: host.record.map(|it| agent_summary(tables, view, it)),
        draining: Vec::new(),
    }
}

/// The record of a host that was removed under this name or member address.
fn removal_record<'t>(tables: &'t Tables, name: &str) -> Option<&'t Arc<RemovedHost>> {
    let removed = tables.removed_hosts();
    let by_address = || removed.get(HostPort::parse_with_port(name)?.host);
    removed.get(name).or_else(by_address)
}

fn unknown_host(tables: &Tables, hosts: &[Host<'_>], name: &str) -> Rejection {
    if removal_record(tables, name).is_some() {
        return respond::invalid(format!(
            "{name} was removed from the cluster. 'aurora host invite' prints the command that adds it again."
        ));
    }
    let names = hosts.iter().take(LISTED_MAX).map(|it| it.name.as_str());
    let mut known = names.collect::<Vec<_>>().join(", ");
    if hosts.len() > LISTED_MAX {
        known.push_str(&format!(" and {} more", hosts.len() - LISTED_MAX));
    }
    let shown = respond::excerpt(name);
    respond::invalid(format!("Unknown host '{shown}'. The hosts are: {known}"))
}

impl Api {
    /// Adds the members of the log to `listHosts` and `removeHost`.
    #[must_use]
    pub fn with_members(mut self, members: Arc<dyn LogMembers>) -> Self {
        self.members = Some(members);
        self
    }

    /// Returns the response of a scheduler that was removed from its cluster, and `None` on any other.
    pub(crate) fn respond_if_cut_off(
        &self,
        request: Option<&Request>,
    ) -> Option<Result<Outcome, &'static str>> {
        let members = self.members.as_ref().filter(|it| it.is_cut_off())?;
        // An operator who removes the host that they are logged in to has no other way to learn the outcome.
        if let Some(Request::RemoveHost(args)) = request
            && let Some((name, address)) = args.host.as_ref().zip(members.revoked_address())
            && merge::is_name_of(name, &address)
        {
            let message = format!(
                "{name} is removed, and its keys are revoked. Save a new copy of replica.key from a remaining scheduler."
            );
            return Some(Ok(respond::with(ResponseCode::Ok, [message]).into()));
        }
        Some(Err(
            "this scheduler was removed from its cluster; use another, or run 'aurora host join'\n",
        ))
    }

    pub(super) fn log_members(&self) -> Vec<MemberSummary> {
        self.members.iter().flat_map(|it| it.list()).collect()
    }

    pub(super) async fn list_hosts(&self, args: &ListHosts) -> ReadResult {
        let read = self.scheduler.read().await;
        let (has_leader, view, members) = (read.is_ok(), self.scheduler.view(), self.log_members());
        // The list matters most without a quorum, so a member responds with its local state.
        let tables = match read {
            Err(_) if members.len() > 1 => self.scheduler.tables(),
            read => read?,
        };
        let mut hosts = merge::merge(&tables, members);
        let named = args.host.as_deref().filter(|_| has_leader);
        if let Some(name) = named {
            let index = hosts.iter().position(|it| it.is_named(name));
            let index = index.ok_or_else(|| unknown_host(&tables, &hosts, name))?;
            hosts = vec![hosts.swap_remove(index)];
        }
        let summary = |host: Host<'_>| HostSummary {
            draining: match host.record {
                Some(record) if named.is_some() => draining::instances(&tables, &view, record),
                _ => Vec::new(),
            },
            ..host_summary(&tables, &view, host)
        };
        Ok(respond::found(ListHostsResult {
            hosts: hosts.into_iter().map(summary).collect(),
            has_leader,
            quorum: self
                .members
                .as_ref()
                .map_or(1, |it| it.quorum().cast_signed()),
        }))
    }

    /// Removes a host's scheduler from the log, and describes the result.
    async fn remove_member(
        &self,
        origin: Origin<'_>,
        members: &dyn LogMembers,
        address: &str,
        host: &str,
    ) -> Result<String, Rejection> {
        let announce = async |command| match self.key_keeper() {
            Ok(_) => self
                .admin(origin, AdminCommand::Keys(command))
                .await
                .map(drop),
            Err(_) => Ok(()),
        };
        // ORDER: record the scheduler's host first. Once the member has left the log, nothing else may link the two.
        announce(KeyCommand::AnnounceRemoval {
            address: address.to_owned(),
            host: host.to_owned(),
        })
        .await?;
        match members.remove(address).await {
            Ok(summary) => Ok(summary),
            Err(MemberRemovalError::Rejected(reason)) => {
                announce(KeyCommand::WithdrawRemoval(address.to_owned())).await?;
                Err(respond::invalid(format!(
                    "The quorum needs its scheduler: {reason}"
                )))
            }
            Err(MemberRemovalError::Unavailable(reason)) => Err(respond::transient(reason)),
        }
    }

    /// Checks the agent's side of a removal, before the log's side makes it irreversible.
    fn plan_removal(
        &self,
        tables: &Tables,
        host: &Host<'_>,
        mut removal: HostRemoval,
    ) -> Result<HostRemoval, Rejection> {
        let view = self.scheduler.view();
        let is_undecided = |it: &HostAttributes| {
            tables.load(&it.agent).is_some() && connection(&view, it) == AgentConnection::Unknown
        };
        if host.record.is_some_and(is_undecided) {
            let message = format!(
                "the agent on {} may still reconnect after a failover",
                host.name
            );
            return Err(respond::transient(message));
        }
        removal.host.clone_from(&host.name);
        let agents = view
            .agents
            .iter()
            .filter(|it| it.connected && it.host == host.name);
        removal.connected = agents.map(|it| it.agent.clone()).collect();
        removal
            .check(tables)
            .map_err(|it| respond::invalid(it.to_string()))?;
        Ok(removal)
    }

    /// Removes the member first, because only the log can determine whether the quorum survives. Both steps are
    /// idempotent, so a retry completes an interrupted removal. A `WARNING` response requests a retry after the leader
    /// has removed itself.
    pub(super) async fn remove_host(&self, origin: Origin<'_>, args: RemoveHost) -> Handled {
        if args.is_after_restore == Some(true) {
            return self.forget_lost_hosts(origin, args.lost_hosts).await;
        }
        let name = respond::required(args.host, "host")?;
        let tables = self.scheduler.read().await?;
        let mut hosts = merge::merge(&tables, self.log_members());
        hosts.extend(key_holder(&tables, &name));
        let Some(host) = hosts.iter().find(|it| it.is_named(&name)) else {
            if !self.leave_unlisted(origin, &name).await? {
                removal_record(&tables, &name)
                    .ok_or_else(|| unknown_host(&tables, &hosts, &name))?;
            }
            let notes = [format!("{name} is removed.")]
                .into_iter()
                .chain(self.revoke_keys().await?);
            return Ok(respond::with(ResponseCode::Ok, notes).into());
        };
        let removal = HostRemoval {
            forget_data: args.forget_data,
            user: origin.user(),
            ..HostRemoval::default()
        };
        let removal = self.plan_removal(&tables, host, removal)?;
        let command = Command::Admin(AdminCommand::RemoveHost(removal));
        // A cached reply could hide that the second step is still due.
        let origin = origin.without_request_id();
        let mut notes = Vec::new();
        if let Some((members, member)) = self.members.as_ref().zip(host.member.as_ref()) {
            if host.record.is_none() {
                // Record the name first; otherwise removing the member would erase its last trace before a retry
                // arrives.
                self.submit(origin, command.clone()).await?;
            }
            let address = member.address.as_deref().unwrap_or_default();
            notes.push(
                self.remove_member(origin, &**members, address, &host.name)
                    .await?,
            );
            if member.role == Some(MemberRole::Leader) {
                let message = format!(
                    "{} was the leader; the next one completes the removal.",
                    host.name
                );
                return Ok(respond::with(ResponseCode::Warning, [message]).into());
            }
        }
        let outcome = self.submit(origin, command).await?;
        if outcome.is_ok() {
            notes.push(format!("{} is removed.", host.name));
            notes.extend(self.revoke_keys().await?);
        }
        Ok(outcome.with_notes(notes))
    }
}

/// A scheduler that is no longer listed may still hold the keys.
fn key_holder<'a>(tables: &Tables, name: &str) -> Option<Host<'a>> {
    let mut keys = tables.keys().all();
    let found = keys.find(|it| it.host == name && it.state == KeyState::Active)?;
    Some(Host {
        name: found.host.clone(),
        member: None,
        record: None,
    })
}
