//! `aurora data restore`.

mod jobs;
mod tasks;

use crate::args::DataRestore;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::names::default_cluster;
use crate::plan::current::{data_directories, job_of};
use crate::render::history::time;
use crate::session::Session;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_base::rng::Rng;
use aurora_restic::SavedCopy;
use aurora_thrift::api::{DataStatus, JobState, ListData, StartRestore};
use jobs::Job;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tasks::{Part, Restore};

/// The cluster's side of a restore.
struct Scope {
    /// `None` for all jobs.
    target: Option<ClusterJob>,
    deployed: Vec<Job>,
    /// Replaces the deployed versions of the target and its backup jobs.
    from_file: Option<Vec<Job>>,
    directories: Vec<DataStatus>,
}

/// The directories to restore for one instance, each with its backup job.
struct Wanted<'a> {
    owner: &'a Job,
    instance: i32,
    backups: BTreeMap<&'a String, &'a Job>,
}

impl Scope {
    fn read(session: &mut Session<'_, '_>, args: &DataRestore) -> Result<Self, CommandError> {
        let (mut target, mut from_file) = (None, None);
        if let Some(name) = args.target.as_ref().map(|it| &it.job) {
            let key = match name.resolve(session) {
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

    fn directories_of(&self, owner: &Job) -> impl Iterator<Item = &DataStatus> {
        self.directories
            .iter()
            .filter(|it| job_of(it).as_ref() == Some(&owner.key.job))
    }

    fn select(&self, args: &DataRestore) -> Vec<Wanted<'_>> {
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
    fn unrecoverable(&self, wanted: &[Wanted<'_>]) -> Vec<String> {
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

    fn is_selected(&self, job: &Job) -> bool {
        match &self.target {
            Some(key) => job.key == *key,
            None => job.state != Some(JobState::Killed),
        }
    }

    /// Only a person may give up a host, and only for one instance at a time.
    fn check(
        &self,
        key: &ClusterJob,
        wanted: &[Wanted<'_>],
        args: &DataRestore,
    ) -> Result<(), CommandError> {
        let Some(first) = wanted.first() else {
            return Err(CommandError::parameter(format!(
                "{key} has no such Data with a Backup."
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

fn is_lost(directory: &DataStatus) -> bool {
    !directory.is_host_connected || directory.fault.is_some()
}

fn has_backup(session: &mut Session<'_, '_>, key: &ClusterJob) -> Result<bool, CommandError> {
    let jobs = jobs::deployed(session, &key.cluster, Some(key))?;
    Ok(jobs.iter().any(|it| it.directory_of(key).is_some()))
}

/// Returns the last copy up to `at`. Those of the pinned directory come first, since another cluster may have a job of
/// the same name.
fn choose(copies: &[SavedCopy], at: Option<i64>) -> Option<&SavedCopy> {
    // Times are shown in whole seconds.
    let candidates = copies
        .iter()
        .filter(|it| at.is_none_or(|at| it.time_ms / 1_000 <= at / 1_000));
    candidates.max_by_key(|it| (it.is_of_pinned, it.time_ms))
}

fn describe(session: &Session<'_, '_>, copy: &SavedCopy) -> String {
    let at = time(copy.time_ms, &session.ctx.settings.zone).strftime("%Y-%m-%dT%H:%M:%S");
    let age = format::duration(session.ctx.time().wall().since(Timestamp(copy.time_ms)));
    let caveat = if copy.is_consistent {
        ""
    } else {
        "; files changed while it was made"
    };
    format!("{at}, {age} old (snapshot {:.8}{caveat})", copy.id)
}

/// Reads the repositories of an instance, and prints the backups that it would get, or all.
fn plan<'a>(
    session: &mut Session<'_, '_>,
    wanted: &Wanted<'a>,
    args: &DataRestore,
    shown: &mut Vec<Value>,
) -> Result<(Restore<'a>, Vec<Part<'a>>), CommandError> {
    let (owner, instance) = (wanted.owner, wanted.instance);
    let at = args
        .at
        .map(|it| super::logs::instant_of(it, session.ctx))
        .transpose()?;
    let request = StartRestore {
        instance,
        host: args.host.clone(),
        id: Rng::from_os().next_u64().cast_signed(),
        names: wanted.backups.keys().map(|it| (*it).clone()).collect(),
        ..StartRestore::default()
    };
    let (mut restore, mut parts) = (Restore { owner, request }, Vec::new());
    for (name, job) in wanted.backups.clone() {
        let copies = restore.list(session, job)?;
        let Some(chosen) = choose(&copies, at) else {
            let oldest = copies
                .first()
                .map(|it| format!(" from then. The oldest is of {}", describe(session, it)));
            return Err(CommandError::failure(format!(
                "The repository has no backup of '{name}'{}.",
                oldest.unwrap_or_default()
            )));
        };
        if chosen.is_dump && !args.list && job.runtime.backup.iter().all(|it| it.restore.is_none())
        {
            return Err(CommandError::failure(format!(
                "The backup of '{name}' is a dump, so its Backup needs `restore`."
            )));
        }
        let host = restore.request.host.clone().unwrap_or_default();
        for copy in copies.iter().filter(|it| args.list || *it == chosen) {
            session.ctx.print(&format!(
                "'{name}' of {}/{instance} on {host}: backup of {}",
                owner.key,
                describe(session, copy)
            ));
            shown.push(json!({
                "job": owner.key.to_string(), "instance": instance, "name": name, "host": host,
                "snapshot": copy.id, "time_ms": copy.time_ms, "consistent": copy.is_consistent,
            }));
        }
        parts.push(Part {
            name,
            job,
            copy: chosen.clone(),
        });
    }
    Ok((restore, parts))
}

pub(super) fn restore(session: &mut Session<'_, '_>, args: &DataRestore) -> Outcome {
    if args.all == args.target.is_some() {
        return Err(CommandError::usage("Specify either a job or --all"));
    }
    let scope = Scope::read(session, args)?;
    let (mut failures, mut planned, mut shown) = (Vec::new(), Vec::new(), Vec::new());
    let wanted = scope.select(args);
    for line in scope.unrecoverable(&wanted) {
        session.ctx.warn(&line);
    }
    scope
        .target
        .iter()
        .try_for_each(|key| scope.check(key, &wanted, args))?;
    for wanted in &wanted {
        match plan(session, wanted, args, &mut shown) {
            Ok(restore) => planned.push(restore),
            Err(error) => failures.push(not_restored(wanted.owner, wanted.instance, &error)),
        }
    }
    session.ctx.report("backups", shown);
    // After a disaster, one lost directory must not hold up the others.
    if !args.list && !planned.is_empty() && (args.all || failures.is_empty()) {
        failures.extend(apply(session, &scope, planned, args.yes)?);
    }
    if !failures.is_empty() {
        return Err(CommandError::failure(failures.join("\n")));
    }
    if wanted.is_empty() {
        session.ctx.print("No directory with a backup is missing.");
    }
    Ok(Exit::Ok)
}

fn not_restored(owner: &Job, instance: i32, error: &CommandError) -> String {
    format!(
        "Cannot restore {}/{instance}:\n{}",
        owner.key, error.message
    )
}

/// Stops the jobs, restores, and starts them again, on the old data where a restore failed. Returns the failures.
fn apply(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    planned: Vec<(Restore<'_>, Vec<Part<'_>>)>,
    is_confirmed: bool,
) -> Result<Vec<String>, CommandError> {
    let users = scope.deployed.iter().filter(|job| {
        planned
            .iter()
            .any(|(it, _)| job.uses_data_of(&it.owner.key))
    });
    let [mut active, stopped] = [JobState::Active, JobState::Stopped]
        .map(|state| Vec::from_iter(users.clone().filter(|it| it.state == Some(state))));
    if !active.is_empty() {
        let names = Vec::from_iter(active.iter().map(|it| it.key.job.name())).join(", ");
        session.ctx.print(&format!(
            "Stopped meanwhile, and until 'aurora start' if this is interrupted: {names}"
        ));
    }
    if !is_confirmed {
        super::data::confirm(
            session,
            "Restore these backups? The current directories are kept.",
            "restored",
        )?;
    }
    let mut failures = Vec::from_iter(jobs::stop(session, &active).err().map(|it| it.message));
    let is_stopped = failures.is_empty();
    for (mut restore, mut parts) in planned.into_iter().filter(|_| is_stopped) {
        let (owner, instance) = (restore.owner, restore.request.instance);
        let existed = scope
            .directories_of(owner)
            .find(|it| it.instance == instance);
        if let Err(error) = restore.complete(session, &mut parts) {
            failures.push(not_restored(owner, instance, &error));
            // Without a pin, it would start empty.
            active.retain(|it| existed.is_some() || it.key != owner.key);
            continue;
        }
        let kept = existed
            .filter(|it| !is_lost(it))
            .map(|_| " 'aurora data list' shows what it has replaced.");
        session.ctx.print(&format!(
            "Restored {}/{instance}.{}",
            owner.key,
            kept.unwrap_or_default()
        ));
    }
    failures.extend(jobs::start(session, &active, failures.is_empty()));
    for Job { key, .. } in stopped {
        session
            .ctx
            .print(&format!("Still stopped; run: aurora start {key}"));
    }
    Ok(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_of_the_pinned_directory_come_first() {
        let copies = [(1_500, false), (2_500, true), (3_500, true), (4_500, false)].map(
            |(time_ms, is_of_pinned)| SavedCopy {
                id: String::new(),
                time_ms,
                is_dump: false,
                is_consistent: true,
                is_of_pinned,
            },
        );
        let chosen =
            [None, Some(2_000), Some(1_000), Some(0)].map(|at| Some(choose(&copies, at)?.time_ms));
        assert_eq!(chosen, [Some(3_500), Some(2_500), Some(1_500), None]);
    }
}
