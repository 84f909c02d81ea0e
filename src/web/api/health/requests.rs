//! Reports a service whose HTTP requests are failing. Nothing is restarted or rolled back for that.

use super::state::{CauseKind, JobCause, JobHealth, JobStates};
use super::{Facts, Finding};
use crate::timeouts;
use aurora_base::format;
use aurora_model::{JobCondition, ProblemKind, Subject};
use aurora_policy::requests::{Incident, describe_failures};
use aurora_scheduler::usage::{Usage, UsageStore};
use aurora_storage::{JobRecord, JobState, Tables, VersionOutcome};

fn latest_incident(usage: &Usage, record: &JobRecord) -> Option<Incident> {
    record.current().job.task.runtime.domain_port()?;
    usage.read(|it| it.requests(record.key())?.log.failing().copied())
}

/// Returns the failures of the version that is serving. The failures of a replaced version are ignored.
fn serving_version_incident(states: &JobStates<'_>, record: &JobRecord) -> Option<Incident> {
    let failing = latest_incident(states.usage, record)?;
    states.tables.active_tasks_of_job(record.key()).next()?;
    let current = record.current();
    let is_replacing =
        current.outcome == VersionOutcome::InProgress && current.replaces == failing.version;
    (is_replacing || failing.version == current.number).then_some(failing)
}

/// Whether the problem was opened under an earlier leader, and this leader has neither confirmed nor resolved it.
fn is_inherited(tables: &Tables, usage: &Usage, record: &JobRecord) -> bool {
    let key = (
        ProblemKind::RequestsFailing,
        Subject::Job(record.key().clone()),
    );
    let mut problems = tables.alerts().map(|it| &it.problem);
    if !problems
        .any(|it| it.kind == key.0 && it.subject == key.1 && it.since > record.current().created)
    {
        return false;
    }
    let is_known = |store: &UsageStore| {
        let log = &store.requests(record.key())?.log;
        Some(log.failing().is_some() || log.is_working(record.current().number))
    };
    let has_port = record.current().job.task.runtime.domain_port().is_some();
    has_port && *record.state() == JobState::Active && usage.read(is_known) != Some(true)
}

pub(super) fn cause(states: &JobStates<'_>, record: &JobRecord) -> Option<JobCause> {
    if states.is_open(ProblemKind::RequestsFailing, record.key())
        && is_inherited(states.tables, states.usage, record)
    {
        let summary = "has failed its requests, and too few have succeeded since";
        return Some(JobCause::new(CauseKind::RequestsFailing, summary));
    }
    let failing = serving_version_incident(states, record)?;
    let tally = failing.tally();
    let mut summary = format!(
        "failed {} of {} requests in {} ({})",
        tally.failures,
        tally.requests,
        format::duration(failing.span),
        describe_failures(&failing.outcomes)
    );
    if began_with_deploy(record, &failing) {
        summary += &format!(", beginning with the deploy of version {}", failing.version);
    }
    Some(
        JobCause::new(CauseKind::RequestsFailing, &summary)
            .external_if(failing.may_predate_version()),
    )
}

fn began_with_deploy(record: &JobRecord, failing: &Incident) -> bool {
    failing.first_version == Some(record.current().number) && record.previous_good().is_some()
}

fn has_new_secrets(record: &JobRecord) -> bool {
    let Some(previous) = record.previous_good() else {
        return false;
    };
    let current = &record.current().job.task.runtime;
    let mut earlier = previous.job.task.runtime.secret_refs();
    earlier.any(|old| {
        current
            .secret_refs()
            .any(|it| it.name == old.name && it != old)
    })
}

pub(super) fn finding(
    facts: &Facts<'_>,
    states: &JobStates<'_>,
    record: &JobRecord,
    health: &JobHealth,
) -> Option<Finding> {
    let cause = health.cause(CauseKind::RequestsFailing)?;
    let job = record.key();
    // A service that crashes or is down is reported by a more specific problem.
    if health.condition != JobCondition::Failing
        && !states.is_open(ProblemKind::RequestsFailing, job)
    {
        return None;
    }
    let failing = serving_version_incident(states, record)?;
    let key = format!("{}/{job}", facts.leader.cluster);
    let is_new = began_with_deploy(record, &failing);
    let mixed = facts.tables.mixed_applications();
    let next = if mixed.iter().any(|it| it.behind.contains(&job)) {
        "A deploy has not reached it yet, but may have run a migration. Unless that deploy is still running, run \
         'aurora deploy' again."
            .to_owned()
    } else if is_new && has_new_secrets(record) {
        format!(
            "That deploy has changed a secret. Check its value, and whatever else must know it, such as a database. \
             'aurora restart --new-secrets {key}' applies a corrected value."
        )
    } else if is_new {
        format!("Then deploy a fix, or return to the previous version with 'aurora revert {key}'.")
    } else {
        format!("Check what it depends on. If it is stuck, run 'aurora restart {key}'.")
    };
    let summary = format!("{job} {}", cause.summary);
    let remedy = format!(
        "Read 'aurora status {key}', which lists the requests, and 'aurora logs {key}'. {next}"
    );
    Some(
        Finding::of_job(ProblemKind::RequestsFailing, job, &summary, remedy)
            .critical_if(failing.is_severe),
    )
}

/// Describes each service that answers far more requests with a 4xx status than usual. Visitors can cause such
/// responses.
pub(crate) fn client_error_notes(tables: &Tables, usage: &Usage, cluster: &str) -> Vec<Finding> {
    let rejecting = usage.read(|store| {
        let all = store.all_requests();
        Vec::from_iter(all.filter_map(|(job, it)| Some((job.clone(), *it.log.rejecting()?))))
    });
    let mut notes = Vec::new();
    for (job, rejecting) in rejecting {
        let is_current = tables
            .job_record(&job)
            .is_some_and(|it| it.current().number == rejecting.version);
        if !is_current || tables.active_tasks_of_job(&job).next().is_none() {
            continue;
        }
        let tally = rejecting.tally();
        let mut summary = format!(
            "{job} answered {} of {} requests in {} with a 4xx status, although they had worked before",
            tally.failures,
            tally.requests,
            format::duration(rejecting.span)
        );
        if let Some(version) = rejecting.first_version {
            summary += &format!(", beginning with the deploy of version {version}");
        }
        let remedy = format!(
            "'aurora status {cluster}/{job}' lists the requests. Old browser tabs, bots and removed pages cause this too."
        );
        notes.push(
            Finding::of_job(ProblemKind::RequestsRejected, &job, &summary, remedy).into_note(),
        );
    }
    notes
}

/// Whether a new leader, or a new version, has yet to get the requests that show whether the problem is over.
pub(super) fn is_unknown(facts: &Facts<'_>, subject: &Subject) -> bool {
    let Some(record) = subject.job().and_then(|it| facts.tables.job_record(it)) else {
        return false;
    };
    let updates = facts.tables.updates().of_job(record.key());
    let is_new = updates
        .map(|it| it.modified())
        .max()
        .is_some_and(|at| facts.now.since(at) < timeouts::REQUESTS_WARM_UP);
    // The failures that began with a version end with a revert from it.
    let is_reverted = |it: &Incident| {
        record.current().reverts_to != 0 && it.first_version == Some(record.current().replaces)
    };
    is_inherited(facts.tables, facts.usage, &record)
        || is_new && latest_incident(facts.usage, &record).is_some_and(|it| !is_reverted(&it))
}
