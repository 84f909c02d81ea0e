//! Preflight checks of a join. None of them changes the host or consumes the token.

use super::contact::{self, CallError, Contact};
use super::installation::{DIRECTORY, Installation, Membership, SCHEDULER_FLAGS_FILE, generated};
use super::names::HostEntry;
use super::settings::{self, Inherited};
use super::wire::{Cluster, LocalLog, Request, Response};
use crate::daemon::flags::{certificate_name_warning, system_hostname};
use aurora_base::address::{HostPort, UrlParts, resolves_to_local_host};
use aurora_base::version;
use aurora_client::context::Context;
use aurora_replog::Successor;
use std::net::TcpListener;

/// The flags that define an ensemble without a join.
pub(super) const ENSEMBLE_FLAGS: [&str; 4] = [
    "native_log_join",
    "native_log_peers",
    "native_log_quorum_size",
    "native_log_zk_group_path",
];

/// The remedy for a host of another cluster. It deletes nothing, because a restored cluster has a new log and possibly
/// new keys, but still needs the data directories on this host.
fn how_to_leave(local: &Installation) -> String {
    let paths = local.log_path().into_iter().chain([DIRECTORY.into()]);
    let moves = paths.filter(|it| it.exists());
    let mut steps = Vec::from_iter(moves.map(|it| format!("move {} away", it.display())));
    if local.scheduler.is_some() {
        steps.insert(0, "stop aurora-scheduler".to_owned());
    }
    if configured_scheduler(local).is_some() {
        steps.push("remove the agent's flag -scheduler".to_owned());
    }
    format!(
        "Leaving that cluster stops this host's tasks, except those that the new cluster has restored. Data \
         directories stay, but jobs and secrets are not carried over. If that cluster still runs, first use \
         'aurora backup save' there, save its keys, and use 'aurora host remove' if it has other hosts. Then {}, and \
         run this command again",
        steps.join(", ")
    )
}

/// Returns a scheduler on another host that the operator has configured for the agent.
pub(super) fn configured_scheduler(local: &Installation) -> Option<&str> {
    let is_local = |it: HostPort<'_>| resolves_to_local_host(it.host);
    let mut schedulers = local.agent.list("scheduler");
    schedulers.find(|it| !HostPort::parse_with_port(it).is_some_and(is_local))
}

/// Returns the name under which this host joins.
pub(super) fn host_name(
    local: &Installation,
    advertise: Option<&str>,
    previous: Option<&Membership>,
) -> Result<String, String> {
    let daemons = local.scheduler.iter().chain([&local.agent]);
    let configured: Vec<&str> = daemons.filter_map(|it| it.text("hostname")).collect();
    let chosen = advertise.or(configured.first().copied());
    let name = match chosen.or(previous.map(|it| it.host.as_str())) {
        Some(name) => name.to_owned(),
        None => system_hostname().map_err(|error| error.to_string())?,
    };
    if let Some(other) = configured.iter().find(|it| **it != name) {
        return Err(format!(
            "this host would join as {name}, but a daemon has -hostname={other} in its configuration; remove that flag"
        ));
    }
    if !super::is_host_name(&name) {
        return Err(format!(
            "'{name}' is not a host name or IP address; choose one with --advertise, without a port"
        ));
    }
    Ok(name)
}

/// Requires the same release as the leader. A different patch version only yields a warning.
pub(super) fn version(cluster: &Cluster) -> Result<Option<String>, String> {
    let (own, own_level) = (version::version(), version::feature_level());
    let (other, level) = (&cluster.version, cluster.feature_level);
    if own_level != level || !own.split('.').take(2).eq(other.split('.').take(2)) {
        return Err(format!(
            "version mismatch: this host has {own} (feature level {own_level}), and the cluster's leader has \
             {other} (feature level {level}); install {other} on this host"
        ));
    }
    Ok((own != other).then(|| format!("this host has version {own}, and the leader has {other}")))
}

/// Returns whether the leader knows this host's agent under the host's name.
pub(super) fn is_known_agent(local: &Installation, cluster: &Cluster) -> bool {
    let id = local.agent_id();
    cluster.agents.iter().any(|it| Some(&it.id) == id.as_ref())
}

/// Whether this host's scheduler has stood down for `cluster`.
fn is_replaced_by(local: &Installation, cluster: &Cluster) -> bool {
    let successor = local.log_path().and_then(|it| Successor::load(&it));
    successor.is_some_and(|it| it.cluster == cluster.id)
}

/// Rejects a host whose agent belongs to another cluster.
pub(super) fn other_cluster(
    local: &Installation,
    previous: Option<&Membership>,
    cluster: &Cluster,
) -> Result<(), String> {
    let fingerprint = local.agent_key().map(|key| key.fingerprint());
    if fingerprint.as_ref() == Some(&cluster.agent_key_fingerprint)
        || is_replaced_by(local, cluster)
    {
        return Ok(());
    }
    let other = match previous {
        Some(previous) if previous.cluster_id == cluster.id => None,
        Some(previous) => previous.schedulers.first().map(String::as_str),
        // A manually configured agent that has connected before.
        None if aurora_agent::host::has_fence(&local.work_dir()) => configured_scheduler(local),
        None => None,
    };
    other.map_or(Ok(()), |scheduler| {
        Err(format!(
            "this host belongs to another cluster, with the scheduler {scheduler}. {}",
            how_to_leave(local)
        ))
    })
}

/// The action to take on the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogAction {
    /// There is no local log.
    Nothing,
    /// The log became a member in an earlier join and still is one.
    Keep,
    /// The log belongs to another cluster and has no jobs, has stood down, or is the stale copy of a removed member.
    SetAside,
}

pub(super) fn log(local: &Installation, cluster: &Cluster) -> Result<LogAction, String> {
    if is_replaced_by(local, cluster) {
        return Ok(LogAction::SetAside);
    }
    let has_joined = generated(SCHEDULER_FLAGS_FILE).exists();
    log_action(local.log()?.as_ref(), cluster, has_joined, || {
        how_to_leave(local)
    })
}

fn log_action(
    log: Option<&LocalLog>,
    cluster: &Cluster,
    has_joined: bool,
    remedy: impl FnOnce() -> String,
) -> Result<LogAction, String> {
    let Some(log) = log else {
        return Ok(LogAction::Nothing);
    };
    let is_member = cluster.members.iter().any(|it| it.replica == log.replica);
    if is_member && has_joined && cluster.invites_scheduler {
        Ok(LogAction::Keep)
    } else if is_member {
        Err(format!(
            "this host is already a scheduler of cluster {}. Run this command on the new host; to change this \
             host's role, remove it with 'aurora host remove' first. If this is a clone of a scheduler, stop its \
             aurora-scheduler, move its log directory away and delete /etc/aurora/joined",
            cluster.name
        ))
    } else if log.cluster == cluster.id {
        // The stale copy of a removed member. The cluster has the current state, so its content does not matter.
        Ok(LogAction::SetAside)
    } else if log.has_peers {
        Err(format!(
            "this host is a scheduler of another cluster. {}",
            remedy()
        ))
    } else if let Some(content) = &log.content {
        Err(format!(
            "this host has its own cluster with jobs: its log holds {content}. {}",
            remedy()
        ))
    } else {
        Ok(LogAction::SetAside)
    }
}

/// Rejects the name of a live agent or scheduler. A dead host may be replaced under its name.
pub(super) fn name(local: &Installation, cluster: &Cluster, host: &str) -> Result<(), String> {
    let (id, own) = (local.agent_id(), local.peer_address(host));
    let mut agents = cluster.agents.iter().filter(|it| it.is_connected);
    let mut members = cluster.members.iter().filter(|it| it.is_connected);
    // An interrupted join leaves a scheduler that is connected but has no log yet.
    let may_be_own = generated(SCHEDULER_FLAGS_FILE).exists();
    if agents.any(|it| Some(&it.id) != id.as_ref())
        || !may_be_own && members.any(|it| HostPort::parse_with_port(&it.address) == own)
    {
        return Err(format!(
            "the name {host} is in use by another host of cluster {}; rename this host, or choose a name with \
             --advertise",
            cluster.name
        ));
    }
    Ok(())
}

/// Checks the configuration of a joining scheduler, and returns the flags that it inherits.
pub(super) fn scheduler(
    local: &Installation,
    cluster: &Cluster,
    host: &str,
) -> Result<Inherited, String> {
    let missing =
        "this token is for a scheduler, but the aurora-scheduler package is not installed";
    let flags = local.scheduler.as_ref().ok_or(missing)?;
    let mut conflicting = ["mesos_master_address"].into_iter().chain(ENSEMBLE_FLAGS);
    let changed = conflicting.find(|it| flags.is_changed(it));
    if let Some((name, source)) = changed.and_then(|name| Some((name, flags.source(name)?))) {
        return Err(format!(
            "{source} sets -{name}, which conflicts with joining; restore its default and run this command again"
        ));
    }
    let mut inherited =
        settings::inherit(&cluster.flags, flags, "/etc/aurora/scheduler.d/local.flags")?;
    inherited
        .warnings
        .extend(certificate_name_warning(flags, host));
    Ok(inherited)
}

/// Checks connectivity in both directions between this host and every live member. Returns the members' client URLs.
pub(super) fn reachability(
    local: &Installation,
    cluster: &Cluster,
    contact: &Contact,
    entries: &[HostEntry],
    ctx: &mut Context<'_>,
) -> Result<Vec<String>, String> {
    let listener = local.peer_listener().filter(|_| cluster.invites_scheduler);
    // Stands in for a scheduler that is not running. If one is running, binding fails and it receives the probes.
    let _listener = listener.map(TcpListener::bind);
    let request = Request::Probe {
        claim: contact.claim.clone(),
        host: contact.host.clone(),
        port: listener.map(|it| it.1),
    };
    let mut urls = Vec::new();
    for member in cluster.members.iter().filter(|it| it.is_connected) {
        let by_ip = entries.iter().find_map(|it| it.substitute(&member.address));
        let address = by_ip.as_ref().unwrap_or(&member.address);
        let probed = contact::retry(|| contact::call(address, &contact.token, &request));
        let (url, source, error) = match probed {
            Ok(Response::Probed { url, source, error }) => (url, source, error),
            Ok(_) => return Err(contact::unexpected(address).into()),
            Err(CallError::Unsupported(_)) if member.is_witness => continue,
            Err(error) => return Err(format!("this host must reach every scheduler: {error}")),
        };
        urls.push(resolvable_url(url, &member.address));
        let Some(error) = error else {
            continue;
        };
        let problem = format!(
            "the scheduler {address} cannot reach this host: {error}. To join under an address instead of a name, \
             add --advertise={source}"
        );
        if cluster.invites_scheduler {
            return Err(problem);
        }
        // Schedulers never connect to a worker, but other hosts forward exposed ports to it.
        ctx.warn(&format!(
            "exposed ports and links need this host's name, but {problem}"
        ));
    }
    Ok(urls)
}

/// Replaces the host of `url` with that of the member's `address` if it cannot be resolved here.
fn resolvable_url(url: String, address: &str) -> String {
    let parts = UrlParts::split(&url);
    let unresolvable = parts.host_port().filter(|it| it.resolve().next().is_none());
    match (
        parts.scheme,
        unresolvable,
        HostPort::parse_with_port(address),
    ) {
        (Some(scheme), Some(HostPort { port, .. }), Some(HostPort { host, .. })) => {
            format!("{scheme}://{}", HostPort { host, port })
        }
        _ => url,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::join::wire::Member;

    #[test]
    fn version_must_match_except_patch_number() {
        let (own, level) = (version::version(), version::feature_level());
        let check = |other: &str, feature_level| {
            version(&Cluster {
                version: other.into(),
                feature_level,
                ..Cluster::default()
            })
        };
        assert_eq!(check(own, level), Ok(None));
        assert!(check(&format!("{own}1"), level).unwrap().is_some());
        for (other, level) in [("99.0.0", level), (own, level + 1)] {
            let error = check(other, level).unwrap_err();
            let is_named = error.contains("version mismatch") && error.contains(other);
            assert!(is_named, "{error}");
        }
    }

    #[test]
    fn only_log_without_unique_content_is_set_aside() {
        let cluster = Cluster {
            id: "ours".into(),
            members: vec![Member {
                replica: 1,
                ..Member::default()
            }],
            invites_scheduler: true,
            ..Cluster::default()
        };
        for (id, replica, has_peers, has_jobs, has_joined, expected) in [
            ("other", 2, false, false, false, "SetAside"),
            ("other", 2, false, true, false, "holds job a/b/c"),
            ("other", 2, true, false, true, "another cluster"),
            ("ours", 2, true, true, true, "SetAside"),
            ("ours", 1, true, true, true, "Keep"),
            ("ours", 1, false, false, false, "already a scheduler"),
        ] {
            let log = LocalLog {
                cluster: id.into(),
                replica,
                has_peers,
                content: has_jobs.then(|| "job a/b/c".into()),
            };
            let action = format!(
                "{:?}",
                log_action(Some(&log), &cluster, has_joined, String::new)
            );
            assert!(action.contains(expected), "{log:?}: {action}");
        }
    }
}
