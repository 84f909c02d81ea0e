//! Selects the directories to restore.

use super::jobs::{self, Job};
use super::source::Replaced;
use crate::args::DataRestore;
use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::names::default_cluster;
use crate::plan::current::{data_directories, job_of};
use crate::session::Session;
use aurora_thrift::api::{DataStatus, JobState, ListData};
use std::collections::{BTreeMap, BTreeSet};

/// The cluster's side of a restore.
pub(super) struct Scope {
    /// `None` for all jobs.
    pub(super) target: Option<ClusterJob>,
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
        let (mut target, mut from_file) = (None, None);
        if let Some(name) = args.target.as_ref().map(|it| &it.job) {
            let key = match name.resolve(session) {
                // A directory that was set aside needs no backup.
                resolved if Replaced::of(args).is_some() => resolved?,
                Ok(key) if args.file.is_none() && has_backup(session, &key)? => key,
                _ => {
                    let (key, jobs) = jobs::from_file(session, name, args)?;
                    from_file = Some(jobs);
                    key
                }
            };
            target = Some(key);
        }
        let cluster = match &target {
            Some(key) => key.cluster.clone(),
            None => default_cluster(session)?,
        };
        Ok(Self {
            deployed: jobs::deployed(session, &cluster, target.as_ref())?,
            directories: data_directories(session, &cluster, ListData::default())?,
            target,
            from_file,
        })
    }

    pub(super) fn directories_of(&self, owner: &Job) -> impl Iterator<Item = &DataStatus> {
        self.directories
            .iter()
            .filter(|it| job_of(it).as_ref() == Some(&owner.key.job))
    }

    /// Whether the cluster has yet to finish its upgrade to feature level 8.
    pub(super) fn lacks_lineage(&self) -> bool {
        self.directories
            .iter()
            .any(|it| it.has_lineage != Some(true))
    }

    pub(super) fn select(&self, args: &DataRestore) -> Vec<Wanted<'_>> {
        let (jobs, mut all) = (
            self.from_file.as_ref().unwrap_or(&self.deployed),
            Vec::new(),
        );
        for owner in jobs.iter().filter(|it| self.is_selected(it)) {
            let mut instances =
                BTreeSet::from_iter(self.directories_of(owner).map(|it| it.instance));
            instances.extend(0..owner.instance_count);
            if let Some(only) = args.target.as_ref().and_then(|it| it.instance) {
                instances = [only.cast_signed()].into();
            }
            for instance in instances {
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
            self.target.is_some() || self.directories_of(it).any(|it| it.backup_job.is_some())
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
        wanted: &Wanted<'_>,
        name: &String,
        time_ms: i64,
    ) -> Vec<&str> {
        let found = self
            .directories_of(wanted.owner)
            .find(|it| it.instance == wanted.instance && it.name.as_ref() == Some(name));
        let copies = found
            .into_iter()
            .flat_map(|it| it.copy.iter().chain(&it.other_copies));
        copies
            .filter(|it| it.changed_ms > Some(time_ms))
            .filter_map(|it| it.host.as_deref())
            .collect()
    }

    fn is_selected(&self, job: &Job) -> bool {
        match &self.target {
            Some(key) => job.key == *key,
            None => job.state != Some(JobState::Killed),
        }
    }

    /// Only a person may give up a host, and only for one instance at a time.
    pub(super) fn check(
        &self,
        key: &ClusterJob,
        wanted: &[Wanted<'_>],
        args: &DataRestore,
    ) -> Outcome<()> {
        let Some(first) = wanted.first() else {
            return Err(CommandError::parameter(format!(
                "{key} has no such Data with a Backup. For shared data, name its owner."
            )));
        };
        let is_wanted = |instance| wanted.iter().any(|it| it.instance == instance);
        let away = self
            .directories_of(first.owner)
            .find(|it| is_wanted(it.instance) && !it.is_host_connected);
        match (&args.host, away) {
            (Some(_), _) if wanted.len() > 1 => Err(CommandError::parameter(format!(
                "--host needs one instance, such as {key}/{}.",
                first.instance
            ))),
            (Some(_), Some(_)) if args.name.is_some() && self.backup_count(first) > 1 => {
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

fn has_backup(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<bool> {
    let jobs = jobs::deployed(session, &key.cluster, Some(key))?;
    Ok(jobs.iter().any(|it| it.directory_of(key).is_some()))
}
