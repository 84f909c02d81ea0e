//! `aurora host`.

pub(crate) mod config;
mod drain;
pub(crate) mod join;
mod list;

use crate::args::{HostActivate, HostRemove, HostVerb};
use crate::exit::{CommandError, Exit, Outcome};
use crate::names::default_cluster;
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler;
use crate::transport::scheduler::Retry;
use crate::wait::progress::Progress;
use aurora_net::keys::{self, KeyKind};
use aurora_thrift::api::{
    HostSummary, Hosts, ListHosts, ListHostsResult, MemberRole, RemoveHost, Response, ResponseCode,
    VerifyKey,
};
use aurora_thrift::service::{EndMaintenance, Request};
use std::path::Path;

pub(crate) fn run(session: &mut Session<'_, '_>, verb: &HostVerb) -> Outcome {
    match verb {
        HostVerb::Invite(args) => join::invite(session, args),
        HostVerb::Join(args) => join::join(session.ctx, args),
        HostVerb::List(args) => list::list(session, args),
        HostVerb::Config(args) => config::config(session.ctx, args),
        HostVerb::Drain(args) => drain::drain(session, args),
        HostVerb::Activate(args) => activate(session, args),
        HostVerb::Remove(args) => remove(session, args),
        HostVerb::RotateKeys(args) => {
            let cluster = cluster(session, args.cluster.as_ref())?;
            let response = session.call(
                &cluster,
                &Request::RotateKeys(Box::default()),
                Retry::Always,
            )?;
            print_outcome(session, response, "Cannot rotate the keys:")
        }
    }
}

/// Returns the cluster specified with `--cluster`, or the default cluster.
pub(super) fn cluster(session: &Session<'_, '_>, named: Option<&String>) -> Outcome<String> {
    if let Some(name) = named {
        return Ok(name.clone());
    }
    default_cluster(session).map_err(|error| match session.cluster_names().as_slice() {
        [] => error,
        several => CommandError::parameter(format!(
            "Several clusters are configured ({}): choose one with --cluster",
            several.join(", ")
        )),
    })
}

/// Lists all hosts, or one. An unknown name is an error that lists the known ones.
pub(super) fn fetch(
    session: &mut Session<'_, '_>,
    cluster: &str,
    host: Option<&str>,
) -> Outcome<ListHostsResult> {
    let host = host.map(str::to_owned);
    let request = Request::ListHosts(Box::new(ListHosts { host }));
    let response = session.call(cluster, &request, Retry::Always)?;
    if response.response_code == Some(ResponseCode::InvalidRequest) {
        return Err(CommandError::parameter(scheduler::details(&response)));
    }
    let heading = scheduler::COMMAND_FAILURE;
    let result = scheduler::expect_ok(session.ctx, response, heading)?;
    let found = result.and_then(|result| result.try_into().ok());
    found.ok_or_else(|| CommandError::missing("hosts"))
}

/// Like [`fetch`], but waits for an election to finish.
fn fetch_settled(
    session: &mut Session<'_, '_>,
    cluster: &str,
    host: Option<&str>,
) -> Outcome<ListHostsResult> {
    let time = session.ctx.time();
    let deadline = time.now() + timeouts::LEADER_WAIT;
    let mut progress = Progress::new(session.ctx, false);
    loop {
        let found = fetch(session, cluster, host)?;
        if found.has_leader || time.now() >= deadline {
            return Ok(found);
        }
        progress.show(session.ctx, "Waiting for a leader");
        time.sleep(timeouts::HOST_POLL_INTERVAL);
    }
}

/// Like [`fetch_settled`], but fails without a leader.
fn fetch_from_leader(
    session: &mut Session<'_, '_>,
    cluster: &str,
    host: Option<&str>,
) -> Outcome<Vec<HostSummary>> {
    let found = fetch_settled(session, cluster, host)?;
    if found.has_leader {
        return Ok(found.hosts);
    }
    Err(no_leader(&found))
}

/// Explains why a cluster has no leader. A leaderless listing always contains all hosts, regardless of the request.
fn no_leader(found: &ListHostsResult) -> CommandError {
    let members = found.hosts.iter().filter_map(|it| it.member.as_ref());
    let voters = members.filter(|it| it.role != Some(MemberRole::Learner));
    let (up, down): (Vec<_>, Vec<_>) = voters.partition(|it| it.is_reachable);
    let message = if usize::try_from(found.quorum).is_ok_and(|quorum| up.len() < quorum) {
        let missing: Vec<&str> = down.iter().filter_map(|it| it.address.as_deref()).collect();
        format!(
            "This scheduler has no quorum: {} of {} voting members are reachable, and {} are needed. It can change \
             nothing, including the membership. {}",
            up.len(),
            up.len() + down.len(),
            found.quorum,
            aurora_model::quorum_remedy(&missing.join(", "))
        )
    } else {
        "The cluster has no leader, although a quorum is reachable. Check 'systemctl status aurora-scheduler' on \
         the schedulers."
            .to_owned()
    };
    CommandError::api(message)
}

/// Returns the name of a host that runs an agent. For a known host without one, prints a notice and returns `None`.
fn agent_host(session: &mut Session<'_, '_>, cluster: &str, host: &str) -> Outcome<Option<String>> {
    let found = fetch_from_leader(session, cluster, Some(host))?.pop();
    let found = found.ok_or_else(|| CommandError::missing("host"))?;
    let name = found.name.unwrap_or_default();
    session.ctx.report("host", name.as_str());
    if found.agent.is_none() {
        let line = format!("{name} has no agent, so it runs no tasks.");
        session.ctx.print(&line);
        return Ok(None);
    }
    Ok(Some(name))
}

fn only(host: &str) -> Hosts {
    Hosts {
        host_names: vec![host.to_owned()],
    }
}

fn activate(session: &mut Session<'_, '_>, args: &HostActivate) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref())?;
    let Some(host) = agent_host(session, &cluster, &args.host)? else {
        return Ok(Exit::Ok);
    };
    let hosts = Some(only(&host));
    let request = Request::EndMaintenance(Box::new(EndMaintenance { hosts }));
    let heading = format!("Cannot activate {host}:");
    session.call_ok(&cluster, &request, Retry::Always, &heading)?;
    session.ctx.print(&format!("{host} is active."));
    for found in fetch(session, &cluster, Some(&host))?.hosts {
        if let Some(problem) = found.agent.as_ref().and_then(list::agent_problem) {
            let line = format!("{host} accepts no tasks yet: {problem}");
            session.ctx.warn(&line);
        }
    }
    Ok(Exit::Ok)
}

fn remove(session: &mut Session<'_, '_>, args: &HostRemove) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref())?;
    let request = Request::RemoveHost(Box::new(RemoveHost {
        host: Some(args.host.clone()),
        forget_data: args.forget_data,
        ..RemoveHost::default()
    }));
    // Fail early if there is no leader. Without a quorum, the removal itself would be retried for minutes.
    fetch_from_leader(session, &cluster, None)?;
    let response = loop {
        let response = session.call(&cluster, &request, Retry::Always)?;
        if response.response_code != Some(ResponseCode::Warning) {
            break response;
        }
        session.ctx.info(&scheduler::details(&response));
        session.ctx.time().sleep(timeouts::HOST_POLL_INTERVAL);
    };
    session.ctx.report("host", args.host.as_str());
    print_outcome(session, response, &format!("Cannot remove {}:", args.host))
}

/// Runs `aurora backup verify-key`.
pub(super) fn verify_key(
    session: &mut Session<'_, '_>,
    file: &Path,
    named: Option<&String>,
) -> Outcome {
    let key =
        keys::load(file, KeyKind::Replica).map_err(|it| CommandError::failure(it.to_string()))?;
    let (cluster, fingerprint) = (cluster(session, named)?, Some(key.fingerprint()));
    let request = Request::VerifyKey(Box::new(VerifyKey { fingerprint }));
    let heading = format!("{}:", file.display());
    session.call_ok(&cluster, &request, Retry::Always, &heading)?;
    session.ctx.print(&format!(
        "{} is the current replica key of cluster {cluster}.",
        file.display()
    ));
    Ok(Exit::Ok)
}

fn print_outcome(session: &mut Session<'_, '_>, response: Response, heading: &str) -> Outcome {
    if response.response_code != Some(ResponseCode::Ok) {
        scheduler::expect_ok(session.ctx, response, heading)?;
        return Ok(Exit::Api);
    }
    for message in response.details.into_iter().filter_map(|it| it.message) {
        session.ctx.print_block(&message);
    }
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests;
