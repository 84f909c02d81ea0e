//! Problems in the configuration of this host's daemons, and in the programs that they run.

use super::{DAEMON_DOWN, UNREACHABLE, critical, fetch};
use crate::DaemonConfig;
use crate::session::Session;
use crate::transport::local;
use aurora_base::address::UrlParts;
use aurora_base::secret::hide;
use aurora_model::{BackupFault, Severity};
use aurora_thrift::api::Problem;
use std::path::Path;

fn warning(daemon: &DaemonConfig, kind: &str, state: &str, detail: &str, remedy: &str) -> Problem {
    let summary = format!("the configuration of {} on this host {state}", daemon.name);
    Problem {
        severity: Some(Severity::Warning.name().to_owned()),
        subject_type: Some("daemon".to_owned()),
        subject: Some(daemon.name.to_owned()),
        ..critical(kind, &summary, detail, remedy)
    }
}

pub(super) fn problems(daemon: &DaemonConfig) -> impl Iterator<Item = Problem> {
    let invalid = daemon.error.iter();
    let invalid = invalid.map(|it| ("config_invalid", "prevents its next start", it));
    let ignored = daemon.warnings.iter();
    let ignored = ignored.map(|it| ("config_ignored", "has a mistake", it));
    let remedy =
        "Correct it, check the result with 'sudo aurora host config', and restart the daemon.";
    let found = invalid.chain(ignored);
    found.map(move |(kind, state, detail)| warning(daemon, kind, state, detail, remedy))
}

pub(super) fn notes(daemon: &DaemonConfig) -> impl Iterator<Item = Problem> {
    let unreadable = daemon.unreadable.first();
    let unreadable = unreadable.map(|it| format!("you cannot read {}", it.display()));
    let unchecked = daemon.unchecked.clone().or(unreadable).map(|detail| {
        let remedy = match daemon.unchecked {
            Some(_) => "Run this command with sudo in a terminal, not from a confined service.",
            None => "Run this command with sudo.",
        };
        let state = "was not checked";
        warning(daemon, "config_unchecked", state, &detail, remedy)
    });
    let changed = daemon.changed.as_ref().map(|file| {
        let detail = format!("{} has changed since the daemon started", file.display());
        let remedy = "Check it with 'sudo aurora host config', and restart the daemon.";
        warning(
            daemon,
            "config_changed",
            "may not be in effect",
            &detail,
            remedy,
        )
    });
    unchecked.into_iter().chain(changed)
}

/// Reports an outdated restic only as a note, because this host may make no backups. Failed backups are problems.
pub(super) fn outdated_restic() -> Option<Problem> {
    let detail = aurora_restic::outdated()?;
    let fault = BackupFault::NotInstalled;
    let summary = "restic on this host is too old for backups";
    Some(Problem {
        severity: Some(Severity::Warning.name().to_owned()),
        ..critical("restic_outdated", summary, &detail, fault.remedy())
    })
}

fn first_local(uri: &str) -> Option<&str> {
    uri.split(',').find(|it| local::is_local(it))
}

/// If `cluster` was not `found` at its local address, fetches the problems and notes from the scheduler's own `url`.
pub(super) fn fetch_from_other_port(
    session: &mut Session<'_, '_>,
    cluster: &str,
    url: &str,
    found: &[Problem],
) -> Option<(Vec<Problem>, Vec<Problem>)> {
    let is_absent = |it: &Problem| matches!(it.kind.as_deref(), Some(DAEMON_DOWN | UNREACHABLE));
    let (uri, _) = session.address(cluster).ok()?;
    // Check a list even if one of its schedulers responded: remote ones hide a wrong local port,
    // but cannot identify local users.
    let home = first_local(&uri)?;
    if !found.iter().any(is_absent) && home == uri {
        return None;
    }
    // If a cluster entry already has the local scheduler's port, `cluster` may be meant for a different scheduler.
    let port = |url: &str| UrlParts::split(url).host_port()?.port;
    let is_same = |other: &str| port(other) == port(url);
    let names = session.cluster_names();
    let mut addresses = names.iter().filter_map(|it| session.address(it).ok());
    if addresses.any(|it| first_local(&it.0).is_some_and(is_same)) {
        return None;
    }
    // A local address that responds is correct despite its different port: it may be a proxy.
    if home != uri
        && !fetch(session, cluster, Some(home))
            .ok()?
            .0
            .iter()
            .any(is_absent)
    {
        return None;
    }
    let (mut problems, notes) = fetch(session, cluster, Some(&format!("{url}/"))).ok()?;
    if problems.iter().any(is_absent) {
        return None;
    }
    let (joined, own) = (
        "/etc/aurora/joined/clusters.json",
        "/etc/aurora/clusters.json",
    );
    let remedy = if home == uri {
        format!("Set scheduler_uri to {url} in {own}.")
    } else {
        let file = if Path::new(joined).exists() {
            joined
        } else {
            own
        };
        let home = hide(home.trim_end_matches('/'));
        format!("Replace {home} with {url} in {file}, and keep the other addresses.")
    };
    let moved = critical(
        UNREACHABLE,
        &format!("the scheduler on this host is at {url}, where clients do not look for it"),
        &format!("cluster {cluster} has the address {}", hide(&uri)),
        &remedy,
    );
    problems.insert(0, moved);
    Some((problems, notes))
}
