//! Methods that record and list the jobs of an application, and that remove jobs.

use super::respond::{self, Handled, ReadResult};
use super::{Api, Origin};
use aurora_access::Caller;
use aurora_engine::command::{Command, DeployCommand, JobAction, JobCommand};
use aurora_model::job_data::JobData;
use aurora_model::{JobKey, TaskConfig, UpdateSettings, is_identifier};
use aurora_policy::update::check_settings;
use aurora_storage::{Application, JobRecord, JobState, Tables};
use aurora_thrift::api::{
    ApplicationJob, DeployedJob, Deployment, GetApplication, GetApplicationResult,
};
use aurora_thrift::convert;

/// Maximum number of jobs that one call of a deploy may name.
const JOBS_MAX: usize = 10_000;

impl Api {
    /// Submits a change to `job`, under the conditions of a deploy if there is one.
    pub(super) async fn submit_deployed(
        &self,
        origin: Origin<'_>,
        job: JobKey,
        change: Command,
        deployment: Option<Deployment>,
    ) -> Handled {
        let command = match deployment {
            Some(deployment) => {
                let settings = self.deployed_settings(&job, &deployment)?;
                deploy(job, Some(change), deployment, settings)?
            }
            None => change,
        };
        self.submit(origin, command).await
    }

    pub(super) async fn set_job_application(
        &self,
        origin: Origin<'_>,
        args: DeployedJob,
    ) -> Handled {
        let job = respond::asserted_key(args.job.as_ref())?;
        let deployment = respond::required(args.deployment, "deployment")?;
        respond::required(deployment.application.as_ref(), "application")?;
        let settings = self.deployed_settings(&job, &deployment)?;
        let command = deploy(job, None, deployment, settings)?;
        self.submit(origin, command).await
    }

    /// Validates the update settings of a deploy against the job's current version.
    fn deployed_settings(
        &self,
        job: &JobKey,
        deployment: &Deployment,
    ) -> Result<Option<UpdateSettings>, respond::Rejection> {
        let Some(settings) = &deployment.update_settings else {
            return Ok(None);
        };
        let Some(record) = self.scheduler.tables().job_record(job) else {
            return Ok(None);
        };
        let settings = convert::update_settings(settings)?;
        let limit = self.config.get().rules.max_update_failures;
        // The instance count may be about to change, so apply the failure limit to a single instance.
        check_settings(&settings, &record.current().job.task, 1, limit)?;
        Ok(Some(settings))
    }

    pub(super) async fn remove_job(&self, origin: Origin<'_>, args: DeployedJob) -> Handled {
        let job = respond::asserted_key(args.job.as_ref())?;
        let change = Command::Job(JobCommand {
            job: job.clone(),
            action: JobAction::Remove,
            user: origin.user(),
        });
        let deployment = args.deployment.map(|it| Deployment {
            revision: it.revision,
            ..Deployment::default()
        });
        self.submit_deployed(origin, job, change, deployment).await
    }

    pub(super) async fn get_application(
        &self,
        caller: &Caller,
        args: &GetApplication,
    ) -> ReadResult {
        let role = respond::required(args.role.as_deref(), "role")?;
        let environment = respond::required(args.environment.as_deref(), "environment")?;
        let name = respond::required(args.name.as_deref(), "name")?;
        let tables = self.scheduler.read().await?;
        let records: Vec<_> = (tables.stored_records())
            .filter(|it| (it.key().role(), it.key().environment()) == (role, environment))
            .collect();
        let keys = Vec::from_iter(records.iter().map(|it| it.key()));
        // A revision contains a checksum of the configuration, so omit jobs whose configuration is hidden.
        let hidden = self.hidden(caller, keys).await?;
        let mut jobs = Vec::new();
        for record in records.into_iter().filter(|it| !hidden.contains(it.key())) {
            let (key, application) = (record.key(), record.application());
            if let Some(application) = application.filter(|it| it.name == name)
                && *record.state() != JobState::Killed
            {
                jobs.push(ApplicationJob {
                    key: Some(convert::job_key_to_wire(key)),
                    is_explicit: application.is_explicit,
                    revision: Some(tables.revision(key)),
                    // As in a dry run, an anonymous caller may still authenticate for the change.
                    is_protected: caller.is_authenticated()
                        && !self.access.offers(caller, "removeJob", key).await,
                });
            }
        }
        Ok(respond::found(GetApplicationResult {
            jobs,
            is_recorded: true,
        }))
    }
}

/// Rejects a new job whose role is only a default, if another role has that job in the same application. The default
/// name of an application is that of its checkout, so one with the same jobs and this job's command counts too.
///
/// This applies whether or not the caller may read the other job.
pub(super) fn check_second_copy(
    tables: &Tables,
    config: &TaskConfig,
    deployment: &Deployment,
) -> Result<(), respond::Rejection> {
    let job = &config.job;
    let application = deployment.application.as_ref();
    let name = application.and_then(|it| it.name.as_deref());
    let Some(name) = name.filter(|_| deployment.has_default_role) else {
        return Ok(());
    };
    if tables
        .job_record(job)
        .is_some_and(|it| *it.state() != JobState::Killed)
    {
        return Ok(());
    }
    let is_live = |it: &&JobRecord| *it.state() != JobState::Killed;
    let has_siblings = |record: &JobRecord| {
        let names = Vec::from_iter(
            tables
                .application_of(record.key())
                .filter(is_live)
                .map(|it| it.key().name()),
        );
        deployment
            .siblings
            .iter()
            .all(|it| it == job.name() || names.contains(&it.as_str()))
    };
    let mut others = tables.stored_records().map(|it| &**it).filter(is_live);
    let original = others.find_map(|it| {
        let application = &it.application()?.name;
        let is_copy = (it.key().environment(), it.key().name()) == (job.environment(), job.name())
            && (application == name
                || has_same_command(&it.current().job.task, config) && has_siblings(it));
        is_copy.then_some((it.key().role(), application))
    });
    let (own, Some((other, name))) = (job.role(), original) else {
        return Ok(());
    };
    Err(respond::invalid(format!(
        "The role {other} already runs an application '{name}' with such jobs, and the job file names no role. If \
         this is the same application, write role='{other}' in its jobs and application='{name}' above them, and \
         deploy as that user; see \"Share a role\" in remote.md. For another project, or a second copy with its own \
         cron runs and data, write role='{own}'."
    )))
}

fn has_same_command(a: &TaskConfig, b: &TaskConfig) -> bool {
    let commands = |config: &TaskConfig| {
        let data = config.executor.as_ref().and_then(|it| it.data.as_deref());
        let processes = JobData::parse(data.unwrap_or_default()).into_processes();
        Vec::from_iter(processes.map(|it| it.cmdline))
    };
    a.container == b.container
        && a.runtime.image_process == b.runtime.image_process
        && commands(a) == commands(b)
}

pub(super) fn check_job_count(count: usize) -> Result<(), respond::Rejection> {
    if count > JOBS_MAX {
        return Err(respond::invalid(format!(
            "A deploy may have at most {JOBS_MAX} jobs. Select some of them, or split the file."
        )));
    }
    Ok(())
}

fn siblings(job: &JobKey, names: &[String]) -> Result<Vec<JobKey>, respond::Rejection> {
    check_job_count(names.len())?;
    let keys: Option<_> = names.iter().map(|it| job.sibling(it)).collect();
    keys.ok_or_else(|| respond::invalid("The deployment has an invalid job name."))
}

pub(super) fn deploy(
    job: JobKey,
    change: Option<Command>,
    deployment: Deployment,
    update_settings: Option<UpdateSettings>,
) -> Result<Command, respond::Rejection> {
    let application = deployment.application.map(|it| Application {
        name: it.name.unwrap_or_default(),
        is_explicit: it.is_explicit,
        ..Application::default()
    });
    if application.iter().any(|it| !is_identifier(&it.name)) {
        return Err(respond::invalid(
            "An application name must be 1 to 255 letters, digits, '_', '-' or '.'.",
        ));
    }
    if deployment.id.iter().any(|it| !is_identifier(it)) {
        return Err(respond::invalid(
            "The ID of a deploy must be 1 to 255 letters, digits, '_', '-' or '.'.",
        ));
    }
    Ok(Command::Deploy(Box::new(DeployCommand {
        siblings: siblings(&job, &deployment.siblings)?,
        remaining: siblings(&job, &deployment.remaining)?,
        message: super::update_changes::validate_message(deployment.message)?,
        job,
        revision: deployment.revision,
        application,
        replaces_data: deployment.replaces_data,
        id: deployment.id,
        update_settings,
        change,
    })))
}
