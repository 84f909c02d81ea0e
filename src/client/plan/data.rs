//! Warns about jobs that would start with empty data, and about batch jobs that are skipped although it was replaced.

use super::application::{Application, Leftover};
use super::current::current_version;
use super::current::{data_directories, job_of};
use super::step::{Action, Kind, Step};
use crate::convert;
use crate::exit::Outcome;
use crate::session::{Session, configuration_error};
use aurora_model::{Incoming, JobKey};
use aurora_policy::update::consequences::{describe_detached_data, describe_vanished_data};
use aurora_thrift::api::{DataDirectory, DataStatus, DataUsage, JobConfiguration, ListData};
use std::collections::{BTreeMap, BTreeSet};

const COPY_FROM_WORKDIR: &str = "To copy its files, first read kept-directory.md in the manual";

/// Adds the warnings to a plan.
pub(crate) fn plan(
    session: &mut Session<'_, '_>,
    application: &Application,
    leftovers: &[Leftover],
    steps: &mut [Step],
) {
    let mut listings = BTreeMap::new();
    for at in 0..steps.len() {
        let step = &steps[at];
        if !step.action.is_change() {
            continue;
        }
        if directories_of(&step.job.config).next().is_none() {
            let warnings = detached(step);
            steps[at].replaces_data = !warnings.is_empty();
            steps[at].warnings.extend(warnings);
            continue;
        }
        let cluster = &step.key.cluster;
        let listing = listings.entry(cluster.clone());
        // A user who may deploy may still lack the permission to list data.
        let listing =
            listing.or_insert_with(|| data_directories(session, cluster, ListData::default()));
        let (warnings, sharing) = match listing {
            Ok(directories) => {
                let context = Context {
                    application,
                    leftovers,
                    steps,
                    directories,
                };
                let empty = context.empty_directories(step);
                // After a rename, the warning about the new, empty directory already names the old one.
                let warnings = if empty.is_empty() {
                    detached(step)
                } else {
                    empty
                };
                (warnings, context.missing_owners(step))
            }
            Err(error) => {
                let hint = format!("its data was not checked: {}", error.message);
                steps[at].hints.push(hint);
                continue;
            }
        };
        steps[at].replaces_data = !warnings.is_empty();
        steps[at]
            .warnings
            .extend(warnings.into_iter().chain(sharing));
    }
    for at in 0..steps.len() {
        for (is_new, text) in same_names(&steps[at], steps) {
            if is_new {
                steps[at].warnings.push(text);
            } else {
                steps[at].hints.push(text);
            }
        }
    }
    check_skipped_batches(application, steps);
    for at in 0..steps.len() {
        let warning = missing_build_warning(&steps[at], steps);
        steps[at].warnings.extend(warning);
    }
}

/// Rejects mounting a former working directory at a path, where the program would miss its files and could publish
/// all of them.
pub(crate) fn check_former_workdir(step: &Step) -> Outcome<()> {
    let former = former_workdir(step);
    let mut linked = step.runtime.data_links();
    if !linked.any(|(name, _)| Some(name.as_str()) == former) {
        return Ok(());
    }
    Err(configuration_error(&format!(
        "{}: data '{}' is the whole working directory, so it cannot get another path. Give the Data a new name. \
         {COPY_FROM_WORKDIR}",
        step.key,
        former.unwrap_or_default()
    )))
}

/// Returns the name of the data in which the job's current version keeps its working directory.
fn former_workdir(step: &Step) -> Option<&str> {
    let job = current_version(step.versions.as_ref()?)?;
    directories_of(job)
        .find(|it| it.path.as_deref() == Some("."))?
        .name
        .as_deref()
}

/// Returns the warning for a cron job that runs in a service's working directory, but lacks the service's build.
fn missing_build_warning(step: &Step, steps: &[Step]) -> Option<String> {
    let owner = step.runtime.kept_workdir()?.of.as_ref()?;
    let service = steps
        .iter()
        .find(|it| it.scope() == step.scope() && it.key.job.name() == owner)?;
    let may_mount = service.runtime.has_build_steps() && !service.runtime.disposable.is_empty();
    let lacks_build = may_mount && !step.runtime.has_build_steps();
    (lacks_build && step.action.is_change()).then(|| {
        format!(
            "it finds the disposable directories of the build of {owner}, such as node_modules, empty. If it needs them, \
             give it the same files and build"
        )
    })
}

fn check_skipped_batches(application: &Application, steps: &mut [Step]) {
    let replaced = steps.iter().filter(|it| it.replaces_data);
    let replaced: Vec<_> = replaced
        .map(|it| (it.scope(), it.key.job.clone()))
        .collect();
    let is_skipped = |it: &&mut Step| it.kind == Kind::Batch && it.action == Action::Unchanged;
    for step in steps.iter_mut().filter(is_skipped) {
        let earlier = step.versions.iter().flat_map(|it| &it.replaced_data);
        let earlier = earlier
            .filter_map(convert::model_key)
            .filter(|it| application.jobs.contains(it));
        let planned = replaced.iter().filter(|(scope, _)| *scope == step.scope());
        let jobs: BTreeSet<_> = earlier.chain(planned.map(|(_, job)| job.clone())).collect();
        if !jobs.is_empty() {
            let names = Vec::from_iter(jobs.iter().map(JobKey::name)).join(", ");
            step.rerun_or_warn(&format!(
                "its latest run predates the replacement of the data of {names}"
            ));
            // The job is planned again before it is applied, without this check. The flag keeps the decision to run.
            step.is_rerun = step.action == Action::Run;
        }
    }
}

pub(super) fn directories_of(job: &JobConfiguration) -> impl Iterator<Item = &DataDirectory> {
    let runtime = job.task_config.iter().flat_map(|it| &it.runtime);
    runtime.flat_map(|it| &it.data)
}

fn declared(job: &JobConfiguration) -> BTreeSet<&str> {
    let own = directories_of(job).filter(|it| it.of.is_none());
    own.filter_map(|it| it.name.as_deref()).collect()
}

/// Returns the jobs of the step's role and environment that have or declare the directory `name`, and their instances.
fn owners(
    step: &Step,
    name: &str,
    steps: &[Step],
    directories: &[DataStatus],
) -> BTreeMap<String, i32> {
    let stored = directories
        .iter()
        .filter(|it| it.name.as_deref() == Some(name));
    let stored = stored.filter_map(|it| Some((job_of(it)?, it.instance + 1)));
    let planned = steps
        .iter()
        .filter(|it| it.key.cluster == step.key.cluster && declared(&it.job.config).contains(name));
    let planned = planned.map(|it| (it.key.job.clone(), it.job.config.instance_count));
    let (own, mut found) = (&step.key.job, BTreeMap::new());
    for (job, count) in stored.chain(planned) {
        if job != *own && (job.role(), job.environment()) == (own.role(), own.environment()) {
            let known = found.entry(job.name().to_owned()).or_default();
            *known = count.max(*known);
        }
    }
    found
}

/// Describes each data directory whose name another job of the deploy also declares. The flag is set for new
/// directories.
fn same_names(step: &Step, steps: &[Step]) -> Vec<(bool, String)> {
    let before = declared_before(step);
    let describe = |name: &str| {
        let other = owners(step, name, steps, &[]).into_keys().next()?;
        let text = format!(
            "data '{name}' is not the directory of that name in {other}: each job has its own. To share one, declare \
             Data('{name}', of='OWNER') in the job that does not own it"
        );
        Some((step.action.is_change() && !before.contains(name), text))
    };
    declared(&step.job.config)
        .into_iter()
        .filter_map(describe)
        .collect()
}

/// Returns the directories of a job's current version, if the job has ever run.
fn declared_before(step: &Step) -> BTreeSet<&str> {
    let versions = step.versions.as_ref();
    let has_run = versions.filter(|it| it.versions.iter().any(|it| it.has_succeeded));
    has_run
        .and_then(current_version)
        .map(declared)
        .unwrap_or_default()
}

/// Returns a warning for each directory that a job has used and no longer declares.
fn detached(step: &Step) -> Vec<String> {
    declared_before(step)
        .difference(&declared(&step.job.config))
        .map(|name| describe_detached_data(name))
        .collect()
}

struct Context<'a> {
    application: &'a Application,
    leftovers: &'a [Leftover],
    steps: &'a [Step],
    /// The directories of the cluster.
    directories: &'a [DataStatus],
}

impl Context<'_> {
    /// Returns a warning for each shared directory that some instance would wait for.
    fn missing_owners(&self, step: &Step) -> Vec<String> {
        // The deploy waits for each job in turn, so a later one creates its data in time only for a cron job.
        let earlier = self
            .steps
            .iter()
            .take_while(|it| it.key != step.key || step.kind == Kind::Cron);
        let earlier = &self.steps[..earlier.count()];
        let warning = |it: &DataDirectory| {
            let (name, owner) = it.name.as_ref().zip(it.of.as_ref())?;
            let found = owners(step, name, earlier, self.directories)
                .remove(owner)
                .unwrap_or_default();
            (found < step.job.config.instance_count).then(|| {
                format!("instance {found} cannot start until instance {found} of {owner} has created data '{name}'. Check the names in Data, and deploy {owner} first")
            })
        };
        directories_of(&step.job.config)
            .filter_map(warning)
            .collect()
    }

    /// Returns a warning for each directory of a job that would be created in place of an earlier one.
    fn empty_directories(&self, step: &Step) -> Vec<String> {
        let key = &step.key.job;
        let kept = self
            .directories
            .iter()
            .filter(|it| it.usage != Some(DataUsage::Removing));
        let mut beside: Vec<_> = kept
            .filter_map(|it| Some((job_of(it)?, it.name.as_deref()?, it)))
            .collect();
        beside
            .retain(|(job, ..)| (job.role(), job.environment()) == (key.role(), key.environment()));
        let before = declared_before(step);
        let warning = |name: &str| {
            if beside.iter().any(|it| it.0 == *key && it.1 == name) {
                return None;
            }
            let old = beside
                .iter()
                .filter(|(_, name, _)| !name.contains(Incoming::REPLACED_INFIX))
                .filter(|(job, _, it)| self.may_precede(step, name, job, it));
            let restore = match old.clone().find(|it| it.1 == name) {
                Some((job, ..)) => format!(
                    ". Or, before this deploy, stop the jobs that use it, and copy it with \"aurora data restore {} \
                     --from={}\"",
                    key.name(),
                    job.name()
                ),
                None => String::new(),
            };
            let old: BTreeSet<_> = old
                .map(|(job, name, _)| format!("'{name}' of {}", job.name()))
                .collect();
            if old.is_empty() {
                return (step.kind == Kind::Service && before.contains(name))
                    .then(|| describe_vanished_data(name));
            }
            let old = Vec::from_iter(old).join(", ");
            if step
                .runtime
                .kept_workdir()
                .is_some_and(|it| it.name == name)
            {
                return Some(format!(
                    "data '{name}' is new, while {old} stays behind. After a rename, go back to the old names of the \
                     job and the Data{restore}. To bring in the files of other data, first read kept-directory.md in \
                     the manual"
                ));
            }
            if former_workdir(step).is_some() && step.runtime.kept_workdir().is_none() {
                return Some(format!(
                    "data '{name}' is new, while {old} stays behind. {COPY_FROM_WORKDIR}"
                ));
            }
            let is_seeded = step.runtime.seeded_data().any(|it| it.0 == name);
            let start = if is_seeded { "is new" } else { "starts empty" };
            Some(format!(
                "data '{name}' {start}, while {old} stays behind. Data belongs to the names of its job and \
                 directory: to keep using it, keep both names{restore}"
            ))
        };
        declared(&step.job.config)
            .into_iter()
            .filter_map(warning)
            .collect()
    }

    /// Returns whether a directory of `job` may be what the step's new directory `name` was called before.
    fn may_precede(&self, step: &Step, name: &str, job: &JobKey, directory: &DataStatus) -> bool {
        let old = directory.name.as_deref().unwrap_or_default();
        let is_job = |it: &crate::key::ClusterJob| it.cluster == step.key.cluster && it.job == *job;
        if let Some(owner) = self.steps.iter().find(|it| is_job(&it.key)) {
            let is_dropped = !declared(&owner.job.config).contains(old);
            return is_dropped && (owner.key == step.key || old == name);
        }
        let has_left = self.leftovers.iter().any(|it| is_job(&it.key));
        let former = directory.former_application.as_ref();
        let is_unrelated =
            self.application.is_explicit && former.is_some_and(|it| *it != self.application.name);
        // The job may be removed, or predate the recording of applications.
        let may_have_left = !self.application.jobs.contains(job)
            && directory.application.is_none()
            && !is_unrelated
            && directory.usage != Some(DataUsage::InUse);
        has_left || may_have_left && old == name
    }
}
