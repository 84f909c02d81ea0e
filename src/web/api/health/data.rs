//! Finds data directories that a task could not use, or that exist on several hosts.

use super::{Facts, Finding};
use crate::ephemeral::{DATABASE_SUMMARY, FILES_SUMMARY};
use aurora_model::{JobKey, ProblemKind};
use aurora_storage::DataPin;

fn blocked_cron_jobs(facts: &Facts<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    // Other jobs show this as a pending task, but a cron job has none until its next run.
    for cron in facts
        .tables
        .cron_jobs()
        .filter(|it| it.job.task.runtime.backup.is_none())
    {
        let config = &cron.job.task;
        let mut instances = (0..cron.job.instance_count)
            .take_while(|_| !config.runtime.data.is_empty())
            .filter(|it| !aurora_engine::awaits_shared(facts.tables, config, *it));
        if let Some(reason) =
            instances.find_map(|it| aurora_engine::check_shared(facts.tables, config, it).err())
        {
            let summary = format!("the next run of {} could not start", config.job);
            findings.push(Finding::of_job(
                ProblemKind::DataUnusable,
                &config.job,
                &summary,
                format!("{reason}."),
            ));
        }
    }
    findings
}

/// A per-host job has no pending task that would show this.
fn awaited_restore(facts: &Facts<'_>, pin: &DataPin) -> Option<Finding> {
    let runtime = &facts
        .tables
        .active_tasks_of_job(&pin.job)
        .next()?
        .config
        .runtime;
    let mut agents = facts.view.agents.iter();
    if !runtime.is_per_host
        || !aurora_engine::predates_restore(facts.tables, pin)
        || agents.any(|it| it.connected && pin.accepts(&it.agent, &it.host, it.profile.is_clone))
    {
        return None;
    }
    let instance = format!("{}/{}", pin.job, pin.instance);
    let summary = format!("the data of {instance} is not restored, so new hosts get no instance");
    let remedy = format!(
        "Add a host and run 'aurora data restore --all', or give it up with 'aurora data remove --forget {instance}'."
    );
    Some(Finding::of_job(
        ProblemKind::DataUnusable,
        &pin.job,
        &summary,
        remedy,
    ))
}

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let mut findings = blocked_cron_jobs(facts);
    for pin in facts.tables.data().iter() {
        findings.extend(awaited_restore(facts, pin));
        for name in pin.directories.keys() {
            let copies = facts.view.data_copies(pin, name);
            let (instance, host) = (format!("{}/{}", pin.job, pin.instance), &pin.host);
            let finding = |kind, what: &str, remedy: &str| {
                let summary = format!("data '{name}' of {instance} on {host} {what}");
                let remedy = format!(
                    "{remedy} To use another copy as it is, stop the job and run 'aurora data move --accept {instance} HOST'."
                );
                Finding::of_job(kind, &pin.job, &summary, remedy)
            };
            if let Some(fault) = &copies.fault {
                let found = finding(
                    ProblemKind::DataUnusable,
                    &format!("cannot be used: {fault}"),
                    "Mount or restore it.",
                );
                findings.push(
                    found.critical_if(
                        facts
                            .tables
                            .active_instance(&pin.job, pin.instance)
                            .is_some(),
                    ),
                );
            }
            if !copies.others.is_empty() {
                let hosts = super::cluster::list(copies.others.iter().map(|(host, _)| *host));
                let remedy = if copies.others.iter().any(|(_, it)| copies.has_replaced(it)) {
                    "The data in use was restored or replaced, so that copy may have changes that exist nowhere else. \
                     'aurora data list' shows all copies, and when each was last changed."
                } else if copies.has_current() {
                    "'aurora data list' shows the generation of each copy. Unless the hosts share that storage, \
                     delete the ones that you no longer need."
                } else {
                    "Keep every copy: the pinned host has not reported a current one. 'aurora data list' shows their \
                     generations."
                };
                findings.push(finding(
                    ProblemKind::DataCopies,
                    &format!("has another copy on {hosts}"),
                    remedy,
                ));
            }
        }
    }
    findings
}

pub(super) fn ephemeral_database(job: &JobKey, path: &str) -> Finding {
    ephemeral_finding(
        ProblemKind::DatabaseNotPersistent,
        DATABASE_SUMMARY,
        job,
        path,
    )
}

/// Only a note, because the files may be thumbnails or sessions that the service can create again.
pub(super) fn ephemeral_files(job: &JobKey, path: &str) -> Finding {
    ephemeral_finding(ProblemKind::FilesNotPersistent, FILES_SUMMARY, job, path).into_note()
}

/// The remedy names no path, because the read policy does not apply to remedies. `aurora doctor` gets a remedy with the
/// path.
fn ephemeral_finding(kind: ProblemKind, summary: &str, job: &JobKey, path: &str) -> Finding {
    let summary = format!("{job} {summary}");
    let remedy = "Declare it in the job's data, as in Data('NAME', 'PATH'). 'aurora doctor' prints the path, and how to \
                  keep what is there now.";
    let detail = format!("it has written {path} outside a data directory");
    Finding::of_job(kind, job, &summary, remedy).with_detail(Some(&detail))
}
