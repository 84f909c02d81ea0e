//! Selects the directories to restore.

use super::jobs::{self, Job};
use super::replaced::ReplacedName;
use super::tasks::Restore;
use crate::args::{DataRestore, DataTarget};
use crate::commands::remove::jobs_of_file;
use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::names::{JobName, default_cluster};
use crate::plan::current::{data_directories, job_of};
use crate::session::{JobSource, Session};
use aurora_model::JobKey;
use aurora_thrift::api::{DataStatus, JobState, ListData};
use std::collections::{BTreeMap, BTreeSet};

/// The cluster's side of a restore.
pub(super) struct Scope {
    /// The job that the user has named, or the jobs of a job file. Empty for all jobs.
    pub(super) targets: Vec<ClusterJob>,
    pub(super) deployed: Vec<Job>,
    /// Replaces the deployed versions of the target and its backup jobs.
    from_file: Option<Vec<Job>>,
    pub(super) directories: Vec<DataStatus>,
}

/// The directories to restore for one instance, each with its backup job.
pub(super) struct Wanted<'a> {
    pub(super) owner: &'a Job,
    pub(super) instance: i32,
    pub(super) backups: BTreeMap<&'a String, &'a Job>,
}

impl Scope {
    pub(super) fn read(session: &mut Session<'_, '_>, args: &DataRestore) -> Outcome<Self> {
        let (targets, from_file) = match &args.target {
            Some(DataTarget::Job(name)) => {
                let (key, from_file) = resolve_target_job(session, &name.job, args)?;
                (vec![key], from_file)
            }
            Some(DataTarget::File(path)) => {
                let source = JobSource::new(path.as_ref(), &args.bind, false);
                (
                    jobs_of_file(session, &source, args.environment.as_deref())?,
                    None,
                )
            }
            None => (Vec::new(), None),
        };
        let cluster = match targets.first() {
            Some(key) => key.cluster.clone(),
            None => default_cluster(session)?,
        };
        // A job file may have several roles.
        let beside = targets
            .first()
            .filter(|first| targets.iter().all(|it| it.job.role() == first.job.role()));
        let directories = data_directories(session, &cluster, ListData::default())?;
        crate::plan::support::check_level(&cluster, &directories)?;
        Ok(Self {
            deployed: jobs::deployed(session, &cluster, beside)?,
            directories,
            targets,
            from_file,
        })
    }

    /// The jobs whose configuration the restore uses.
    pub(super) fn jobs(&self) -> &[Job] {
        self.from_file.as_ref().unwrap_or(&self.deployed)
    }

    pub(super) fn find_data_directory(
        &self,
        job: &JobKey,
        instance: i32,
        name: &String,
    ) -> Option<&DataStatus> {
        let mut directories = self.directories.iter();
        directories.find(|it| {
            (job_of(it).as_ref(), it.instance, it.name.as_ref())
                == (Some(job), instance, Some(name))
        })
    }

    /// Returns a data directory that the restored instance had before the restore.
    pub(super) fn data_directory_before_restore(
        &self,
        restore: &Restore<'_>,
    ) -> Option<&DataStatus> {
        self.directories_of(restore.owner)
            .find(|it| it.instance == restore.request.instance)
    }

    /// The instances of a job to restore.
    pub(super) fn instances(&self, owner: &Job, args: &DataRestore) -> BTreeSet<i32> {
        if let Some(only) = args.instance() {
            return [only].into();
        }
        let existing = self.directories_of(owner).map(|it| it.instance);
        existing.chain(0..owner.instance_count).collect()
    }

    pub(super) fn directories_of(&self, owner: &Job) -> impl Iterator<Item = &DataStatus> {
        self.directories
            .iter()
            .filter(|it| job_of(it).as_ref() == Some(&owner.key.job))
    }

    pub(super) fn select(&self, args: &DataRestore) -> Vec<Wanted<'_>> {
        let jobs = self.jobs();
        let mut all = Vec::new();
        for owner in jobs.iter().filter(|it| self.is_selected(it)) {
            for instance in self.instances(owner, args) {
                let mut backups = BTreeMap::from_iter(
                    jobs.iter()
                        .filter_map(|it| Some((it.directory_of(&owner.key)?, it))),
                );
                backups.retain(|name, _| {
                    owner.runtime.own_data().any(|it| it == *name)
                        && args.name.iter().all(|it| it == *name)
                });
                if args.all {
                    let lost = self
                        .directories_of(owner)
                        .filter(|it| it.instance == instance && is_lost(it));
                    let lost = BTreeSet::from_iter(lost.filter_map(|it| it.name.as_ref()));
                    backups.retain(|name, _| lost.contains(name));
                }
                if !backups.is_empty() {
                    all.push(Wanted {
                        owner,
                        instance,
                        backups,
                    });
                }
            }
        }
        all
    }

    /// Describes the lost directories that their jobs will still wait for.
    pub(super) fn unrecoverable(&self, wanted: &[Wanted<'_>]) -> Vec<String> {
        let mut lines = Vec::new();
        for job in self.deployed.iter().filter(|it| self.is_selected(it)) {
            for DataStatus { instance, name, .. } in self
                .directories_of(job)
                .filter(|it| is_lost(it) && it.backup_job.is_none())
            {
                let (key, name) = (&job.key, name.clone().unwrap_or_default());
                let is_restored = wanted
                    .iter()
                    .any(|it| it.owner.key == *key && it.backups.contains_key(&name));
                if !is_restored && job.runtime.own_data().any(|it| *it == name) {
                    lines.push(format!(
                        "'{name}' of {key}/{instance} is lost and has no backup, so the job waits. To start it empty, \
                         stop the job and run: aurora data remove --forget {key}/{instance} {name}"
                    ));
                }
            }
        }
        lines
    }

    fn backup_count(&self, wanted: &Wanted<'_>) -> usize {
        let own = self
            .directories_of(wanted.owner)
            .filter(|it| it.instance == wanted.instance);
        own.filter(|it| it.backup_job.is_some()).count()
    }

    /// Returns the stopped jobs that use selected data with a backup. An interrupted restore may have stopped them.
    pub(super) fn stopped(&self) -> Vec<&Job> {
        let mut owners = Vec::from_iter(self.deployed.iter().filter(|it| self.is_selected(it)));
        owners.retain(|it| {
            !self.targets.is_empty() || self.directories_of(it).any(|it| it.backup_job.is_some())
        });
        let stopped = self
            .deployed
            .iter()
            .filter(|it| it.state == Some(JobState::Stopped));
        stopped
            .filter(|job| owners.iter().any(|it| job.uses_data_of(&it.key)))
            .collect()
    }

    /// Returns the hosts with a copy of a directory that was changed after `time_ms`.
    pub(super) fn hosts_with_later(
        &self,
        restore: &Restore<'_>,
        name: &String,
        time_ms: i64,
    ) -> Vec<&str> {
        let found =
            self.find_data_directory(&restore.owner.key.job, restore.request.instance, name);
        let copies = found
            .into_iter()
            .flat_map(|it| it.copy.iter().chain(&it.other_copies));
        copies
            .filter(|it| it.changed_ms > Some(time_ms))
            .filter_map(|it| it.host.as_deref())
            .collect()
    }

    pub(super) fn is_selected(&self, job: &Job) -> bool {
        if self.targets.is_empty() {
            return job.state != Some(JobState::Killed);
        }
        self.targets.contains(&job.key)
    }

    /// Returns the other jobs that have backed-up data in the application of a target.
    pub(super) fn other_owners(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for job in self.deployed.iter().filter(|it| !self.is_selected(it)) {
            let mut selected = self.deployed.iter().filter(|it| self.is_selected(it));
            if job.state != Some(JobState::Killed)
                && selected.any(|it| it.application() == job.application())
                && self.directories_of(job).any(|it| it.backup_job.is_some())
            {
                names.push(job.key.job.name());
            }
        }
        names
    }

    /// Only a person may give up a host, and only for one instance at a time.
    pub(super) fn check(&self, wanted: &[Wanted<'_>], args: &DataRestore) -> Outcome<()> {
        let subject = match (&args.target, self.targets.first()) {
            (Some(DataTarget::File(path)), _) => path.clone(),
            (_, Some(key)) => key.to_string(),
            (_, None) => return Ok(()),
        };
        if wanted.is_empty() {
            return Err(CommandError::parameter(format!(
                "{subject} has no such Data with a Backup. For shared data, name its owner."
            )));
        }
        wanted
            .iter()
            .try_for_each(|it| self.check_host(it, wanted.len(), args))
    }

    /// `count` is the number of instances to restore.
    fn check_host(&self, wanted: &Wanted<'_>, count: usize, args: &DataRestore) -> Outcome<()> {
        let key = &wanted.owner.key;
        let away = self
            .directories_of(wanted.owner)
            .find(|it| it.instance == wanted.instance && !it.is_host_connected);
        match (&args.host, away) {
            (Some(_), _) if count > 1 => Err(CommandError::parameter(format!(
                "--host needs one instance, such as {key}/{}.",
                wanted.instance
            ))),
            (Some(_), Some(_)) if args.name.is_some() && self.backup_count(wanted) > 1 => {
                Err(CommandError::parameter(
                    "All directories of an instance must be on one host, so omit --name.",
                ))
            }
            (
                None,
                Some(DataStatus {
                    instance,
                    host: Some(host),
                    ..
                }),
            ) if !args.list => Err(CommandError::failure(format!(
                "The data of {key}/{instance} is on {host}, which is not connected. If that host is gone for good, \
                 choose another one with --host."
            ))),
            _ => Ok(()),
        }
    }
}

pub(super) fn is_lost(directory: &DataStatus) -> bool {
    !directory.is_host_connected || directory.fault.is_some()
}

/// Returns the key of a job. Also returns the jobs from the job file if the deployed jobs lack the backup
/// configuration.
fn resolve_target_job(
    session: &mut Session<'_, '_>,
    name: &JobName,
    args: &DataRestore,
) -> Outcome<(ClusterJob, Option<Vec<Job>>)> {
    let deployed = name.resolve(session);
    // Restoring a `before-TIME` directory needs no backup configuration.
    if ReplacedName::of(args).is_some() {
        return Ok((deployed?, None));
    }
    if let Ok(key) = &deployed
        && args.file.is_none()
        && has_backup(session, key)?
    {
        return Ok((key.clone(), None));
    }
    match (jobs::from_file(session, name, args), deployed) {
        (Ok((key, jobs)), _) => Ok((key, Some(jobs))),
        // Copying another job's directory needs no backup configuration.
        (Err(_), Ok(key)) if args.from.is_some() && args.file.is_none() => Ok((key, None)),
        (Err(error), _) => Err(error),
    }
}

fn has_backup(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<bool> {
    let jobs = jobs::deployed(session, &key.cluster, Some(key))?;
    Ok(jobs.iter().any(|it| it.directory_of(key).is_some()))
}
