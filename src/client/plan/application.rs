//! The job file as an application: which jobs belong to it, and which have left it.

use super::current::{current_version, versions};
use super::settings;
use super::step::Step;
use crate::convert;
use crate::defaults::DEFAULT_ENVIRONMENT;
use crate::exit::{CommandError, Outcome};
use crate::jobfile::JobFile;
use crate::key::ClusterJob;
use crate::session::Session;
use crate::task::job_runtime;
use crate::transport::scheduler::Retry;
use aurora_model::{JobKey, RuntimeConfig, is_identifier};
use aurora_policy::update::consequences::public_changes;
use aurora_thrift::api::{self, DeployedJob, GetApplication, GetApplicationResult};
use aurora_thrift::service::Request;
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};

/// Names of directories and job files that many projects have.
const COMMON_NAMES: &str = ".aurora api app aurora backend client conf config deploy deployment docker frontend \
                                  infra job jobs main ops prod production server service site src web \
                            cron db dev staging test worker";

/// Whether a name is too common to identify a project.
pub(crate) fn is_common_name(name: &OsStr) -> bool {
    COMMON_NAMES.split(' ').any(|it| it == name)
}

/// The application that a job file defines.
pub(crate) struct Application {
    pub name: String,
    pub is_explicit: bool,
    /// Whether another project is likely to derive the same application name.
    is_ambiguous: bool,
    omits_keys: bool,
    has_default_environment: bool,
    /// All jobs of the file, selected or not. The cluster is left out, because one cluster may have several names.
    pub jobs: BTreeSet<JobKey>,
}

/// A job of the application that the file no longer has.
pub(crate) struct Leftover {
    pub key: ClusterJob,
    pub revision: Option<String>,
    /// Whether the application is explicit both in the file and in the job's record.
    pub is_prunable: bool,
    /// Whether the user lacks the permission to remove it.
    pub is_protected: bool,
    /// The public access that ends when the job is removed. Empty unless the removal is planned.
    pub major_changes: Vec<String>,
}

impl Leftover {
    pub(crate) fn collect_removal_consequences(&mut self, session: &mut Session<'_, '_>) {
        let found = versions(session, &self.key).ok().flatten();
        let current = found.as_ref().and_then(current_version);
        let old = current.map(job_runtime).unwrap_or_default();
        self.major_changes = public_changes(&old, &RuntimeConfig::default());
    }
}

impl Application {
    /// Creates the application of a file. `keys` are those of its jobs that have a valid one.
    ///
    /// # Errors
    ///
    /// Fails if `prune` is set and the file does not reliably identify the application and its jobs.
    pub(crate) fn new(file: &JobFile, keys: &[ClusterJob], prune: bool) -> Outcome<Self> {
        let explicit = file.application.clone().filter(|it| is_identifier(it));
        let problem = if explicit.is_none() {
            Some(
                "application = 'NAME' in the file, made of letters, digits, '_', '-' and '.'. The file's name is not \
                 enough, because unrelated files often share one",
            )
        } else {
            (keys.len() != file.keys().len()).then_some("a valid key for every job of the file")
        };
        if let Some(problem) = problem.filter(|_| prune) {
            let message = format!("--prune needs {problem}.");
            return Err(CommandError::configuration(message));
        }
        Ok(Self {
            is_explicit: explicit.is_some(),
            is_ambiguous: explicit.is_none()
                && file.path().file_stem().is_some_and(is_common_name)
                && directory_name(file).is_some_and(|it| is_common_name(&it)),
            name: explicit.unwrap_or_else(|| implicit_name(file)),
            omits_keys: file.omits_keys,
            has_default_environment: file.has_default_environment,
            jobs: keys.iter().map(|key| key.job.clone()).collect(),
        })
    }

    /// Assigns the steps to the application. Returns the jobs that have left it in their roles and environments.
    pub(crate) fn plan(
        &self,
        session: &mut Session<'_, '_>,
        steps: &mut [Step],
        prunes: bool,
    ) -> Outcome<Vec<Leftover>> {
        let mut leftovers = Vec::new();
        for scope in BTreeSet::from_iter(steps.iter().map(Step::scope)) {
            let (cluster, role, environment) = scope.clone();
            let request = Request::GetApplication(Box::new(GetApplication {
                role: Some(role),
                environment: Some(environment),
                name: Some(self.name.clone()),
            }));
            let found: GetApplicationResult = match session.query(&cluster, &request) {
                // Apache Aurora's scheduler has no applications, which only `--prune` needs.
                Err(error) if error.lacks_method && !prunes => continue,
                result => result?.unwrap_or_default(),
            };
            steps
                .iter_mut()
                .filter(|it| it.scope() == scope)
                .for_each(|it| self.assign(it));
            let left = found.jobs.into_iter().filter_map(|it| {
                let job =
                    convert::model_key(it.key.as_ref()?).filter(|job| !self.jobs.contains(job))?;
                let cluster = cluster.clone();
                Some(Leftover {
                    key: ClusterJob { cluster, job },
                    revision: it.revision,
                    is_prunable: self.is_explicit && it.is_explicit,
                    is_protected: it.is_protected,
                    major_changes: Vec::new(),
                })
            });
            leftovers.extend(left);
        }
        let first_change = steps.iter_mut().find(|it| it.action.is_change());
        if let Some(step) = first_change.filter(|_| self.is_ambiguous) {
            step.warnings.push(format!(
                "the application is named '{}' after its directory and file, so another project with these names \
                 replaces its jobs and gets their data. Add application = 'NAME', and deploy once with --adopt",
                self.name
            ));
        }
        self.protect_production_jobs(&mut leftovers);
        Ok(leftovers)
    }

    /// If this file is a copy for staging that leaves some jobs in production by default, returns the staging job that
    /// corresponds to `absent`. `absent` is a deployed job of the application that the file does not have.
    fn staging_copy_of(&self, absent: &JobKey) -> Option<&JobKey> {
        if !self.has_default_environment || absent.environment() != DEFAULT_ENVIRONMENT {
            return None;
        }
        let is_copy = |job: &&JobKey| job.role() == absent.role() && job.name() == absent.name();
        self.jobs.iter().find(is_copy)
    }

    /// A staging copy of a job file does not list production's jobs, so its deploy must not prune those jobs.
    fn protect_production_jobs(&self, leftovers: &mut [Leftover]) {
        let has_copy = |leftover: &Leftover| self.staging_copy_of(&leftover.key.job).is_some();
        if !leftovers.iter().any(has_copy) {
            return;
        }
        for leftover in leftovers {
            leftover.is_prunable &= leftover.key.job.environment() != DEFAULT_ENVIRONMENT;
        }
    }

    /// Rejects a staging copy of a job file that would change a job in production, such as the database.
    pub(crate) fn check_environment(&self, steps: &[Step], leftovers: &[Leftover]) -> Outcome<()> {
        for leftover in leftovers {
            let absent = &leftover.key.job;
            let Some(copy) = self.staging_copy_of(absent) else {
                continue;
            };
            let changes_production = |step: &&Step| {
                let is_change = step.action.is_change() || step.new_settings.is_some();
                let job = &step.key.job;
                is_change && job.role() == absent.role() && job.environment() == DEFAULT_ENVIRONMENT
            };
            if let Some(step) = steps.iter().find(changes_production) {
                return Err(CommandError::configuration(format!(
                    "This file has {copy} in place of {absent}, but would also deploy {}, because a job without \
                     `environment` is in {DEFAULT_ENVIRONMENT}. Nothing was changed.\nSet `environment` in every job, \
                     databases included.",
                    step.key.job
                )));
            }
        }
        Ok(())
    }

    /// Rejects the jobs of another application if the file has default keys: most projects have a `web` and a `db`.
    pub(crate) fn check_ownership(&self, steps: &[Step]) -> Outcome<()> {
        let is_other = |it: &&String| self.omits_keys && **it != self.name;
        for step in steps {
            let owner = step.recorded_application().and_then(|it| it.name.as_ref());
            if let Some(owner) = owner.filter(is_other) {
                return Err(CommandError::failure(format!(
                    "{} belongs to the application '{owner}', but this file is '{}'. Nothing was changed.\nIf this is \
                     the same project, add application = '{owner}' to the file. Otherwise rename the job, or replace \
                     it with --adopt.",
                    step.key, self.name
                )));
            }
        }
        Ok(())
    }

    /// Warns about a job of another application, which full keys or `--adopt` allow a file to take over.
    fn takeover_warning(&self, step: &Step) -> Option<String> {
        let recorded = step.recorded_application()?;
        let owner = recorded.name.as_ref()?;
        if *owner == self.name {
            return None;
        }
        let moves = format!(
            "the job moves from application '{owner}' to '{}'",
            self.name
        );
        if step.action.is_change() {
            return Some(format!(
                "{moves}; if '{owner}' is another project, this replaces its job"
            ));
        }
        // Renaming a file changes an implicit name, which is harmless for an unchanged job.
        recorded.is_explicit.then_some(moves)
    }

    fn assign(&self, step: &mut Step) {
        step.warnings.extend(self.takeover_warning(step));
        step.application = Some(api::Application {
            name: Some(self.name.clone()),
            is_explicit: self.is_explicit,
        });
    }
}

/// Returns the name of the file's directory, if the default application name includes the directory.
fn directory_name(file: &JobFile) -> Option<OsString> {
    let real = file
        .path()
        .canonicalize()
        .ok()
        .filter(|_| file.omits_keys)?;
    Some(real.parent()?.file_name()?.to_owned())
}

/// Returns the file's name without its extension. With default keys, its directory tells two projects apart.
fn implicit_name(file: &JobFile) -> String {
    let stem = file.path().file_stem().unwrap_or("_".as_ref());
    let name = match directory_name(file).filter(|it| it != stem) {
        Some(directory) => format!("{}.{}", directory.display(), stem.display()),
        None => stem.display().to_string(),
    };
    let valid = |it: char| {
        if is_identifier(&it.to_string()) {
            it
        } else {
            '_'
        }
    };
    name.chars().map(valid).take(255).collect()
}

/// Records the application and the update settings of a job that is not submitted, which also keeps an older deploy
/// from changing it. A denial is at most a warning, because deploying an unchanged job needs no permission.
pub(crate) fn record(session: &mut Session<'_, '_>, step: &Step) -> Outcome<()> {
    let wanted = step.application.as_ref();
    if step.action.is_change() || wanted.is_none() {
        return Ok(());
    }
    let request = Request::SetJobApplication(Box::new(DeployedJob {
        job: Some(convert::job_key(&step.key.job)),
        deployment: Some(step.deployment()),
    }));
    let key = &step.key;
    if step.new_settings.is_none() {
        let heading = format!("Warning: the application of {key} was not recorded:");
        if let Err(error) = session.call_ok(&key.cluster, &request, Retry::ById, &heading)
            && wanted != step.recorded_application()
        {
            session.ctx.print_error_block(&error.message);
        }
        return Ok(());
    }
    let heading = format!("The update_config of {key} was not stored:");
    let Err(error) = session.call_ok(&key.cluster, &request, Retry::ById, &heading) else {
        return Ok(());
    };
    // A concurrent deploy of the same file may have stored them.
    if settings::are_stored(session, step)? {
        return Ok(());
    }
    if !error.is_denied {
        return Err(error);
    }
    session
        .ctx
        .print_error_block(&format!("Warning: {}", error.message));
    Ok(())
}
