//! Finds the domains that are not served: the edge is not enabled, or it has no valid certificate.

use super::cluster::list;
use super::{Facts, Finding};
use aurora_model::{ProblemKind, TaskConfig, edge};
use aurora_storage::Tables;
use std::collections::BTreeSet;

const WEEKLY_CERTIFICATES: u32 = 5;
const ENABLE: &str = "Run 'sudo aurora edge enable', once for the cluster.";

fn is_enabled(tables: &Tables) -> bool {
    // An update stops a task before it adds the next one, so an enabled edge may briefly have none.
    edge::job().is_some_and(|job| {
        tables.active_tasks_of_job(&job).next().is_some()
            || tables.updates().active_of(&job).is_some()
    })
}

pub(crate) fn plan_warning(tables: &Tables, config: &TaskConfig, count: u32) -> Option<String> {
    let has_own_source = ["acme_server", "edge_certificates_file"]
        .iter()
        .any(|it| tables.settings().contains_key(*it));
    if edge::is_edge(&config.job) && count > WEEKLY_CERTIFICATES && !has_own_source {
        return Some(format!(
            "Each host needs its own certificate, but Let's Encrypt issues only {WEEKLY_CERTIFICATES} per name and \
             week. Leave out hosts with --except."
        ));
    }
    let mut running = tables.active_tasks_of_job(&config.job);
    if edge::is_edge(&config.job) && running.any(|it| it.config.constraints != config.constraints) {
        return Some(
            "Caddy restarts on each host in turn, which refuses connections for a few seconds."
                .to_owned(),
        );
    }
    if config.runtime.domains.is_empty() || is_enabled(tables) {
        return None;
    }
    Some(format!("Nothing serves its domain yet. {ENABLE}"))
}

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let (tables, mut found) = (facts.tables, Vec::new());
    let is_enabled = is_enabled(tables);
    let hosts = edge_hosts(tables);
    for record in tables.stored_records() {
        let (job, config) = (record.key(), &record.current().job.task);
        if config.runtime.domains.is_empty() || tables.active_tasks_of_job(job).next().is_none() {
            continue;
        }
        if is_enabled {
            found.extend(certificate(facts, &hosts, config));
        } else {
            let names = list(config.runtime.domains.iter().map(String::as_str));
            let summary =
                format!("{job} is not served as {names}, because the edge is not running");
            found.push(Finding::of_job(ProblemKind::Domain, job, &summary, ENABLE));
        }
    }
    found
}

/// Returns the hosts that run the edge. The reports of other hosts are outdated.
fn edge_hosts(tables: &Tables) -> BTreeSet<&str> {
    let Some(edge) = edge::job() else {
        return BTreeSet::new();
    };
    tables
        .active_tasks_of_job(&edge)
        .filter_map(|it| it.host.as_deref())
        .collect()
}

fn certificate(facts: &Facts<'_>, hosts: &BTreeSet<&str>, config: &TaskConfig) -> Option<Finding> {
    let mut faults = Vec::new();
    for name in &config.runtime.domains {
        for report in facts
            .reports
            .iter()
            .filter(|it| hosts.contains(it.host.as_str()))
        {
            if let Some(fault) = report.certificate_faults.get(name) {
                let is_still_valid = fault.expiry.is_some_and(|it| it > facts.now);
                faults.push((
                    is_still_valid,
                    name.as_str(),
                    report.host.as_str(),
                    fault.reason.as_str(),
                ));
            }
        }
    }
    // Report certificates that expire soon only if none is already invalid: `false` sorts first.
    let &(is_still_valid, _, _, reason) = faults.iter().min()?;
    faults.retain(|it| it.0 == is_still_valid);
    let names = list(BTreeSet::from_iter(faults.iter().map(|it| it.1)).into_iter());
    let hosts = list(BTreeSet::from_iter(faults.iter().map(|it| it.2)).into_iter());
    let job = &config.job;
    let summary = if is_still_valid {
        format!("the certificate of {job} for {names} on {hosts} expires soon")
    } else {
        format!("{job} has no valid certificate for {names} on {hosts}")
    };
    let remedy = "Point the name's A and AAAA records only to running hosts of the edge, and open their ports 80 and \
                  443; check the setting acme_server. The edge tries again. Renew a supplied certificate with \
                  'sudo aurora setting set edge_certificates_file FILE'.";
    let finding = Finding::of_job(ProblemKind::Domain, job, &summary, remedy);
    Some(
        finding
            .with_detail(Some(reason))
            .critical_if(!is_still_valid),
    )
}
