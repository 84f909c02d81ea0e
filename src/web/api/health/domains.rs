//! Finds the domains that are not served: the edge is not enabled or has no valid certificate, another job has claimed
//! the domain, or the application rejects it.

use super::cluster::list;
use super::state::{CauseKind, JobCause, JobStates};
use super::{Facts, Finding};
use aurora_base::clock::Timestamp;
use aurora_engine::view::View;
use aurora_model::{JobKey, ProblemKind, ScheduleStatus, Severity, TaskConfig, edge};
use aurora_scheduler::usage::{Usage, UsageStore};
use aurora_storage::{JobRecord, Tables};
use std::collections::BTreeSet;

const CERTIFICATES_PER_WEEK_MAX: u32 = 5;
const ENABLE_EDGE_REMEDY: &str = "Run 'sudo aurora edge enable', once for the cluster.";

fn is_enabled(tables: &Tables) -> bool {
    // An update stops a task before it starts the next, so an enabled edge may briefly have no task.
    edge::job().is_some_and(|job| {
        tables.active_tasks_of_job(&job).next().is_some()
            || tables.updates().active_of(&job).is_some()
    })
}

pub(crate) fn plan_warning(tables: &Tables, config: &TaskConfig, count: u32) -> Option<String> {
    let has_own_source = ["acme_server", "edge_certificates_file"]
        .iter()
        .any(|it| tables.settings().contains_key(*it));
    if edge::is_edge(&config.job) && count > CERTIFICATES_PER_WEEK_MAX && !has_own_source {
        return Some(format!(
            "Each host needs its own certificate, but Let's Encrypt issues only {CERTIFICATES_PER_WEEK_MAX} per name \
             and week. Leave out hosts with --except."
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
    Some(format!(
        "Nothing serves its domain yet. {ENABLE_EDGE_REMEDY}"
    ))
}

/// Returns a domain of this job that is routed to a newer job, after a move that was interrupted or undone.
fn domain_taken_over<'a>(
    tables: &'a Tables,
    record: &'a JobRecord,
) -> Option<(&'a String, &'a JobKey)> {
    // During a move, the job has yet to release the domain.
    if record.pending_change().is_some_and(|it| it.is_open) {
        return None;
    }
    let domains = &record.current().job.task.runtime.domains;
    for other in tables.application_of(record.key()) {
        let job = other.key();
        let is_lost =
            |name: &&String| other.domain_claimed_at(name) > record.domain_claimed_at(name);
        if let Some(name) = domains.iter().find(is_lost)
            && tables
                .active_tasks_of_job(job)
                .any(|it| it.status == ScheduleStatus::Running)
        {
            return Some((name, job));
        }
    }
    None
}

/// What is wrong with the domains of a job.
struct DomainFault {
    /// The description, as the part of a sentence that follows the job's key.
    description: String,
    reason: Option<String>,
    remedy: &'static str,
    severity: Severity,
    /// Whether visitors can still reach the job.
    is_served: bool,
}

fn diagnose_job_domains(
    now: Timestamp,
    tables: &Tables,
    view: &View,
    usage: &Usage,
    record: &JobRecord,
) -> Option<DomainFault> {
    let domains = &record.current().job.task.runtime.domains;
    if domains.is_empty() || tables.active_tasks_of_job(record.key()).next().is_none() {
        return None;
    }
    if let Some((name, other)) = domain_taken_over(tables, record) {
        return Some(DomainFault {
            description: format!("is not served as {name}, because {other} has taken it over"),
            reason: None,
            remedy: "Deploy one of the two jobs without the domain, or remove it.",
            severity: Severity::Warning,
            is_served: false,
        });
    }
    if is_enabled(tables) {
        let hosts = edge_hosts(tables);
        let fault = usage.read(|store| certificate_fault(now, store, &hosts, domains));
        return fault.or_else(|| misconfiguration(tables, view, usage, record));
    }
    let names = list(domains.iter().map(String::as_str));
    Some(DomainFault {
        description: format!("is not served as {names}, because the edge is not running"),
        reason: None,
        remedy: ENABLE_EDGE_REMEDY,
        severity: Severity::Warning,
        is_served: false,
    })
}

/// Returns the fault of an application whose tasks all respond to visitors only with an error or a redirect loop.
fn misconfiguration(
    tables: &Tables,
    view: &View,
    usage: &Usage,
    record: &JobRecord,
) -> Option<DomainFault> {
    let probe_results = view.probe_results.get(record.key())?;
    let mut misconfiguration = None;
    for task in tables.active_tasks_of_job(record.key()) {
        misconfiguration = Some(
            probe_results
                .get(&task.id)
                .filter(|it| it.is_misconfigured())?,
        );
    }
    // A WebSocket-only server also rejects the probe, so check whether real requests succeed.
    let has_served = |store: &UsageStore| {
        let requests = store.requests(record.key());
        requests.is_some_and(|it| it.has_served(record.current().number))
    };
    if !misconfiguration?.is_loop && usage.read(has_served) {
        return None;
    }
    let name = record.current().job.task.runtime.domains.first()?;
    let (description, remedy) = if misconfiguration?.is_loop {
        (
            format!("redirects the visitors of {name} in a circle or to an internal address"),
            "Make it trust the header X-Forwarded-Proto, and check its setting for its own URL. If it needs a cookie, \
             name another page with Expose(check=...). Then deploy.",
        )
    } else {
        (
            format!("answers the visitors of {name} with status 400"),
            "Allow that host name in the application, as with Django's ALLOWED_HOSTS, and turn its debugging off. If \
             only its first page is meant to fail, name another with Expose(check=...).",
        )
    };
    Some(DomainFault {
        description,
        reason: None,
        remedy,
        severity: Severity::Warning,
        is_served: false,
    })
}

/// Returns the reason why visitors cannot reach a job under one of its domains.
pub(super) fn unreachable_domain_cause(
    states: &JobStates<'_>,
    record: &JobRecord,
) -> Option<JobCause> {
    let fault = diagnose_job_domains(states.now, states.tables, states.view, states.usage, record)
        .filter(|it| !it.is_served)?;
    // The cause is external: issuing a certificate takes time, and a deploy provides neither the certificate nor the
    // edge.
    let cause = JobCause::new(CauseKind::Domain, &fault.description).external_if(true);
    Some(cause.with_detail(fault.reason.as_deref()))
}

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for record in facts.tables.stored_records() {
        if let Some(fault) =
            diagnose_job_domains(facts.now, facts.tables, facts.view, facts.usage, record)
        {
            let job = record.key();
            let is_critical = fault.severity == Severity::Critical;
            let finding = Finding::of_job(
                ProblemKind::Domain,
                job,
                &format!("{job} {}", fault.description),
                fault.remedy,
            );
            found.push(
                finding
                    .with_detail(fault.reason.as_deref())
                    .critical_if(is_critical),
            );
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

fn certificate_fault(
    now: Timestamp,
    store: &UsageStore,
    hosts: &BTreeSet<&str>,
    domains: &BTreeSet<String>,
) -> Option<DomainFault> {
    let mut faults = Vec::new();
    for (_, report) in store
        .hosts()
        .filter(|(_, it)| hosts.contains(it.host.as_str()))
    {
        for name in domains {
            if let Some(fault) = report.certificate_faults.get(name) {
                let is_still_valid = fault.expiry.is_some_and(|it| it > now);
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
    let (description, severity) = if is_still_valid {
        (
            format!("has a certificate for {names} on {hosts} that expires soon"),
            Severity::Warning,
        )
    } else {
        (
            format!("has no valid certificate for {names} on {hosts}"),
            Severity::Critical,
        )
    };
    let remedy = "Point the name's A and AAAA records only to running hosts of the edge, and open their ports 80 and \
                  443; check the setting acme_server. The edge tries again. Renew a supplied certificate with \
                  'sudo aurora setting set edge_certificates_file FILE'.";
    Some(DomainFault {
        description,
        reason: Some(reason.to_owned()),
        remedy,
        severity,
        is_served: is_still_valid,
    })
}
