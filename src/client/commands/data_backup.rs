//! `aurora data backup`.

use super::remove::jobs_of_file;
use crate::args::{DataBackup, DataTarget, default_file};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::plan::current::{current_version, data_directories, job_of, versions};
use crate::session::{JobSource, Session};
use crate::task::job_runtime;
use crate::transport::scheduler::Retry;
use crate::wait::rollout::backups;
use aurora_thrift::api::{DataStatus, ListData};
use aurora_thrift::service::{BackupRound, Request, StartCronJob};
use serde_json::json;
use std::collections::BTreeSet;

fn selected_jobs(session: &mut Session<'_, '_>, args: &DataBackup) -> Outcome<Vec<ClusterJob>> {
    let path = match &args.target {
        Some(DataTarget::Job(name)) if name.instance.is_some() => {
            return Err(CommandError::usage(
                "A backup covers all instances, so omit the number",
            ));
        }
        Some(DataTarget::Job(name)) => {
            let key = name.job.resolve_preferring(
                session,
                args.environment.as_deref(),
                crate::names::is_listed,
            )?;
            return Ok(vec![key]);
        }
        Some(DataTarget::File(path)) => path.clone(),
        None => default_file::find("Specify a job, or a job file.")?,
    };
    let source = JobSource::new(path.as_ref(), &args.bind, false);
    jobs_of_file(session, &source, args.environment.as_deref())
}

/// Returns the directories that the jobs own or share.
fn data_directories_of(
    session: &mut Session<'_, '_>,
    jobs: &[ClusterJob],
) -> Outcome<Vec<DataStatus>> {
    let mut used = BTreeSet::new();
    for key in jobs {
        let found = versions(session, key)?;
        let current = found.as_ref().and_then(current_version);
        for directory in current.map(job_runtime).unwrap_or_default().data {
            let owner = directory.of.as_deref().unwrap_or(key.job.name());
            used.insert((key.job.sibling(owner), Some(directory.name)));
        }
    }
    let mut directories = data_directories(session, &jobs[0].cluster, ListData::default())?;
    crate::plan::support::check_level(&jobs[0].cluster, &directories)?;
    directories.retain(|it| used.contains(&(job_of(it), it.name.clone())));
    Ok(directories)
}

fn backup_job(cluster: &str, directory: &DataStatus) -> Option<ClusterJob> {
    let job = job_of(directory)?.sibling(directory.backup_job.as_ref()?)?;
    let cluster = cluster.to_owned();
    Some(ClusterJob { cluster, job })
}

fn directory_label(directory: &DataStatus) -> String {
    let name = super::data::text(&directory.name);
    let job = job_of(directory);
    let job = job.map(|it| it.to_string()).unwrap_or_default();
    format!("'{name}' of {job}/{}", directory.instance)
}

/// Starts backup jobs. The jobs of one role and environment start as one round, which is
/// a set of backups that are restored together.
pub(super) fn start_round(session: &mut Session<'_, '_>, jobs: &[ClusterJob]) -> Outcome<()> {
    let is_same_round =
        |a: &ClusterJob, b: &ClusterJob| a.job.sibling(b.job.name()).as_ref() == Some(&b.job);
    for round in jobs.chunk_by(is_same_round) {
        let names = round.iter().map(|it| it.job.name().to_owned());
        let request = Request::StartCronJob(Box::new(StartCronJob {
            job: Some(convert::job_key(&round[0].job)),
            round: Some(BackupRound {
                jobs: names.collect(),
            }),
        }));
        session.call_ok(
            &round[0].cluster,
            &request,
            Retry::ById,
            "Cannot start the backup:",
        )?;
    }
    Ok(())
}

pub(super) fn run(session: &mut Session<'_, '_>, args: &DataBackup) -> Outcome {
    let selected = selected_jobs(session, args)?;
    let cluster = &selected[0].cluster;
    let directories = data_directories_of(session, &selected)?;
    let jobs = BTreeSet::from_iter(directories.iter().filter_map(|it| backup_job(cluster, it)));
    let jobs = Vec::from_iter(jobs);
    if jobs.is_empty() {
        return Err(CommandError::parameter(
            "Found no data with a Backup. Name the job that has the Data, or give that \
             backup=Backup(to=Secret('backups')) and deploy. 'aurora data list' shows the directories.",
        ));
    }
    for directory in &directories {
        if directory.backup_job.is_none() && directory.needs_backup == Some(true) {
            session.ctx.warn(&format!(
                "{} has no Backup, and is not saved.",
                directory_label(directory)
            ));
        }
    }
    // A backup that is running may have read its files before the user's last change.
    let earlier = backups::await_idle(session, &jobs)?;
    start_round(session, &jobs)?;
    let mut failures = backups::await_round(session, &jobs, &earlier)?;
    let mut saved = Vec::new();
    for directory in data_directories_of(session, &selected)? {
        let Some(key) = backup_job(cluster, &directory) else {
            continue;
        };
        let is_same = |it: &&DataStatus| directory_label(it) == directory_label(&directory);
        let before = directories
            .iter()
            .find(is_same)
            .and_then(|it| it.backup_timestamp_ms);
        if let Some(fault) = &directory.backup_fault {
            let output = backups::last_output(session, &key);
            let message = || {
                format!(
                    "{} has no good copy: {fault}.{output}",
                    directory_label(&directory)
                )
            };
            failures.entry(key).or_insert_with(message);
        } else if directory.backup_timestamp_ms != before {
            session
                .ctx
                .print(&format!("Saved {}.", directory_label(&directory)));
            saved.push(json!({
                "job": job_of(&directory).map(|it| format!("{cluster}/{it}")), "instance": directory.instance,
                "name": directory.name, "backup_time_ms": directory.backup_timestamp_ms,
            }));
            if directory.has_unsafe_sqlite == Some(true) {
                let output = backups::last_output(session, &key);
                session.ctx.print_error_block(&format!(
                    "Warning: it has a database that was read like any other file.{output}"
                ));
            }
        } else if !failures.contains_key(&key) {
            session.ctx.warn(&format!(
                "{} was not saved, because that instance is not running.",
                directory_label(&directory)
            ));
        }
    }
    session.ctx.report("saved", saved);
    if failures.is_empty() {
        return Ok(Exit::Ok);
    }
    let failures = Vec::from_iter(failures.into_values()).join("\n");
    Err(CommandError::failure(format!(
        "The backup failed.\n{failures}"
    )))
}
