//! The jobs that a restore concerns, as deployed or from a file.

use super::scope::{Scope, is_lost};
use crate::args::{DataRestore, default_file};
use crate::commands::data_backup::start_round;
use crate::commands::versions::{arguments, await_stop, send, start_request};
use crate::convert;
use crate::exit::{CommandError, Outcome};
use crate::jobfile::LoadedJob;
use crate::key::ClusterJob;
use crate::names::{JobName, statuses};
use crate::plan::current::{current_version, data_directories, job_of, versions};
use crate::session::{JobSource, Session};
use crate::timeouts;
use crate::wait::ports;
use crate::wait::rollout::service;
use aurora_model::RuntimeConfig;
use aurora_thrift::api::{
    GetJobStatuses, JobConfiguration, JobKind, JobState, ListData, ListSecrets, ListSecretsResult,
};
use aurora_thrift::convert::runtime_config;
use aurora_thrift::service::Request;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) struct Job {
    pub(super) key: ClusterJob,
    pub(super) runtime: RuntimeConfig,
    pub(super) instance_count: i32,
    pub(super) is_service: bool,
    pub(super) is_cron: bool,
    application: Option<String>,
    /// Set if it is the deployed version.
    pub(super) state: Option<JobState>,
    /// Set if it is from a file.
    pub(super) loaded: Option<LoadedJob>,
}

impl Job {
    fn new(key: ClusterJob, config: &JobConfiguration, state: Option<JobState>) -> Self {
        let task = config.task_config.as_ref();
        Self {
            key,
            runtime: runtime_config(task.and_then(|it| it.runtime.as_ref())).unwrap_or_default(),
            instance_count: config.instance_count,
            is_service: task.is_some_and(|it| it.is_service),
            is_cron: config.cron_schedule.is_some(),
            application: None,
            state,
            loaded: None,
        }
    }

    /// Identifies the job's application. Within an environment, all jobs without an application count as one
    /// application.
    pub(super) fn application(&self) -> [&str; 3] {
        let job = &self.key.job;
        [
            job.role(),
            job.environment(),
            self.application.as_deref().unwrap_or_default(),
        ]
    }

    pub(super) fn is_beside(&self, other: &ClusterJob) -> bool {
        self.key.job.sibling(other.job.name()).as_ref() == Some(&other.job)
    }

    pub(super) fn uses_data_of(&self, owner: &ClusterJob) -> bool {
        let mut shared = self.runtime.shared_data();
        self.key == *owner
            || shared.any(|(name, _)| self.key.job.sibling(name).as_ref() == Some(&owner.job))
    }

    /// The directory of `owner` that this job backs up.
    pub(super) fn directory_of(&self, owner: &ClusterJob) -> Option<&String> {
        let (_, name) = self.runtime.backed_up()?;
        (self.key != *owner && self.uses_data_of(owner)).then_some(name)
    }
}

/// Returns the jobs in the role and environment of `beside`, or all that the user may read.
pub(super) fn deployed(
    session: &mut Session<'_, '_>,
    cluster: &str,
    beside: Option<&ClusterJob>,
) -> Outcome<Vec<Job>> {
    let query = GetJobStatuses {
        role: beside.map(|it| it.job.role().to_owned()),
        environment: beside.map(|it| it.job.environment().to_owned()),
        ..GetJobStatuses::default()
    };
    let (mut jobs, mut denied) = (Vec::new(), Vec::new());
    for (key, status) in statuses(session, cluster, query)? {
        let found = match versions(session, &key) {
            // A job of another role, such as the edge, must not prevent the restore of the user's own data.
            Err(error) if error.is_denied && beside.is_none() => {
                denied.push((key, error));
                continue;
            }
            result => result?,
        };
        if let Some(config) = found.as_ref().and_then(current_version) {
            // There is nothing to stop in a service that is scaled to zero, or in a batch job that has ended.
            let may_start = status.desired > 0 && status.kind != Some(JobKind::Batch);
            let state = status
                .state
                .filter(|it| *it != JobState::Active || may_start || status.active > 0);
            let application = found.as_ref().and_then(|it| it.application.clone()?.name);
            jobs.push(Job {
                application,
                ..Job::new(key, config, state)
            });
        }
    }
    if denied.is_empty() {
        return Ok(jobs);
    }
    // A user without any job of their own has probably not logged in, or has forgotten sudo.
    if jobs.is_empty() {
        let (_, error) = denied.remove(0);
        return Err(error);
    }
    warn_about_denied(session, cluster, &denied)?;
    Ok(jobs)
}

/// Names the jobs that have lost data which this user cannot restore.
fn warn_about_denied(
    session: &mut Session<'_, '_>,
    cluster: &str,
    denied: &[(ClusterJob, CommandError)],
) -> Outcome<()> {
    let directories = data_directories(session, cluster, ListData::default())?;
    let lost = BTreeSet::from_iter(
        directories
            .iter()
            .filter(|it| is_lost(it))
            .filter_map(job_of),
    );
    let mut skipped = Vec::new();
    for (key, _) in denied.iter().filter(|(key, _)| lost.contains(&key.job)) {
        session.ctx.warn(&format!(
            "Skipped {key}, which has lost data: repeat this command as its role, or with sudo."
        ));
        skipped.push(key.to_string());
    }
    session.ctx.report("skipped", skipped);
    Ok(())
}

/// Returns the key of a job in a file, and that job with its backup jobs.
pub(super) fn from_file(
    session: &mut Session<'_, '_>,
    name: &JobName,
    args: &DataRestore,
) -> Outcome<(ClusterJob, Vec<Job>)> {
    let remedy =
        format!("No job '{name}' is deployed with a Backup, so name its job file with --file.");
    let path = args
        .file
        .clone()
        .map_or_else(|| default_file::find(&remedy), Ok)?;
    let source = JobSource::new(Path::new(&path), &args.bind, path.ends_with(".json"));
    let key = name.resolve_in(session, &source)?;
    let mut loaded = vec![(key.clone(), session.load_job(&key, &source)?)];
    for name in crate::jobfile::backup_job_names(&loaded[0].1) {
        let backup: ClusterJob = format!(
            "{}/{}/{}/{name}",
            key.cluster,
            key.job.role(),
            key.job.environment()
        )
        .parse()?;
        loaded.push((backup.clone(), session.load_job(&backup, &source)?));
    }
    let to_job = |(key, loaded): (ClusterJob, LoadedJob)| {
        let job = Job::new(key, &loaded.config, None);
        Job {
            loaded: Some(loaded),
            ..job
        }
    };
    Ok((key, loaded.into_iter().map(to_job).collect()))
}

pub(super) fn stop(session: &mut Session<'_, '_>, jobs: &[&Job]) -> Outcome<()> {
    for Job { key, .. } in jobs {
        session.ctx.print(&format!("Stopping {key}."));
        send(session, key, &Request::StopJob(arguments(key)))?;
    }
    jobs.iter().try_for_each(|it| await_stop(session, &it.key))
}

/// Starts all jobs before it waits for one, since they may need each other. Returns the failures.
///
/// Only the backup jobs in `with_verified_secret` get the latest value of their secret, which the restore has shown to
/// work. The other jobs keep their deployed values.
pub(super) fn start(
    session: &mut Session<'_, '_>,
    jobs: &[&Job],
    with_verified_secret: &[&ClusterJob],
    is_awaited: impl Fn(&Job) -> bool,
) -> Vec<String> {
    let mut failures = Vec::new();
    for Job { key, .. } in jobs {
        if with_verified_secret.contains(&key)
            && let Err(error) = apply_secret(session, key)
        {
            session.ctx.warn(&format!(
                "{key} keeps the deployed value of its secret: {}",
                error.message
            ));
        }
        session.ctx.print(&format!("Starting {key}."));
        let started = send(session, key, &start_request(key));
        failures.extend(
            started
                .err()
                .map(|it| format!("{key} is still stopped: {}", it.message)),
        );
    }
    if failures.is_empty() {
        failures = await_services(session, jobs, is_awaited);
        // A port conflict is only a warning: the restore did not cause the conflict, and has succeeded.
        for conflict in port_conflicts(session, jobs) {
            session
                .ctx
                .print_error_block(&format!("Warning: {conflict}"));
        }
    }
    failures
}

/// Gives a stopped backup job the latest value of its secret, if it has an earlier one.
fn apply_secret(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    let request = Request::ListSecrets(Box::new(ListSecrets {
        role: Some(key.job.role().to_owned()),
        environment: Some(key.job.environment().to_owned()),
    }));
    // A restore needs no permission to list secrets. Without it, `aurora doctor` reports the earlier value.
    let listed: Option<ListSecretsResult> =
        session.query(&key.cluster, &request).unwrap_or_default();
    let job = convert::job_key(&key.job);
    if listed
        .iter()
        .flat_map(|it| &it.secrets)
        .any(|it| it.outdated_jobs.contains(&job))
    {
        send(session, key, &Request::ApplySecrets(arguments(key)))?;
        session.ctx.print(&format!(
            "{key} now has the latest value of its secret, which has found the backup."
        ));
    }
    Ok(())
}

/// Waits until the services among `jobs` are ready, as a deploy does. Returns the failures.
pub(super) fn await_services(
    session: &mut Session<'_, '_>,
    jobs: &[&Job],
    is_awaited: impl Fn(&Job) -> bool,
) -> Vec<String> {
    let awaited = jobs.iter().filter(|it| it.is_service && is_awaited(it));
    let errors =
        awaited.filter_map(|it| service::await_running(session, &it.key, timeouts::ROLLOUT).err());
    errors.map(|it| it.message).collect()
}

/// Describes the ports of the services among `jobs` that no host forwards.
pub(super) fn port_conflicts(session: &mut Session<'_, '_>, jobs: &[&Job]) -> Vec<String> {
    let mut conflicts = Vec::new();
    for Job { key, runtime, .. } in jobs.iter().filter(|it| it.is_service) {
        let remedy = format!("Free the port, and run '{}aurora restart {key}'.", sudo());
        conflicts.extend(
            ports::check(session, key, runtime, &remedy)
                .err()
                .map(|it| it.message),
        );
    }
    conflicts
}

/// The prefix for a suggested command, which needs the same privileges as the current command.
pub(super) fn sudo() -> &'static str {
    if std::env::var_os("SUDO_USER").is_some() {
        "sudo "
    } else {
        ""
    }
}

pub(super) fn start_commands(jobs: &[&Job]) -> String {
    // A migration that runs without the rest of its deploy can break the services.
    if jobs.iter().any(|job| !job.is_service && !job.is_cron) {
        return "aurora deploy JOB_FILE".to_owned();
    }
    Vec::from_iter(jobs.iter().map(|it| format!("aurora start {}", it.key))).join("; ")
}

/// Backs up the restored data. Otherwise, after restoring an older backup, the next restore would bring back the data
/// that the user has just replaced. `active` lists the jobs that were restarted.
pub(super) fn back_up(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    owners: &[&Job],
    active: &[&Job],
) {
    let is_active = |job: &Job| active.iter().any(|it| it.key == job.key);
    let mut round = BTreeSet::new();
    let mut postponed = BTreeSet::new();
    for owner in owners {
        for job in scope
            .jobs()
            .iter()
            .filter(|it| it.state != Some(JobState::Killed))
        {
            // The backup job of a directory that the owner no longer declares may be left over.
            if job
                .directory_of(&owner.key)
                .is_none_or(|name| owner.runtime.own_data().all(|it| it != name))
            {
                continue;
            }
            if is_active(job) && (is_active(owner) || !owner.is_service) {
                round.insert(job.key.clone());
            } else {
                postponed.insert(&owner.key);
            }
        }
    }
    let round = Vec::from_iter(round);
    if start_round(session, &round).is_err() {
        postponed.extend(owners.iter().map(|it| &it.key));
    } else if !round.is_empty() {
        let names = Vec::from_iter(round.iter().map(ToString::to_string)).join(", ");
        session.ctx.print(&format!(
            "Started {names}, so that the restored data becomes the latest backup."
        ));
    }
    for key in postponed {
        session.ctx.warn(&format!(
            "The latest backup is not the restored one. Once the jobs run: aurora data backup {key}"
        ));
    }
}
