//! Methods that record and list the jobs of an application, and that remove jobs.

use super::respond::{self, Handled, ReadResult};
use super::{Api, Origin};
use aurora_access::Caller;
use aurora_engine::command::{Command, DeployCommand, JobAction, JobCommand};
use aurora_model::{JobKey, is_identifier};
use aurora_storage::{Application, JobState};
use aurora_thrift::api::{
    ApplicationJob, DeployedJob, Deployment, GetApplication, GetApplicationResult,
};
use aurora_thrift::convert;
use std::collections::BTreeSet;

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
            Some(deployment) => deploy(job, Some(change), deployment)?,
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
        self.submit(origin, deploy(job, None, deployment)?).await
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
        let keys = tables.stored_records().map(|it| it.key());
        let keys: Vec<_> = keys
            .filter(|it| (it.role(), it.environment()) == (role, environment))
            .collect();
        // A revision contains a checksum of the configuration.
        let hidden = self.hidden(caller, keys).await?;
        let records = tables.stored_records();
        let jobs = records
            .filter(|it| !hidden.contains(it.key()))
            .filter_map(|record| {
                let (key, application) = (record.key(), record.application()?);
                let is_member = (key.role(), key.environment(), &*application.name)
                    == (role, environment, name);
                (is_member && *record.state() != JobState::Killed).then(|| ApplicationJob {
                    key: Some(convert::job_key_to_wire(key)),
                    is_explicit: application.is_explicit,
                    revision: Some(tables.revision(key)),
                })
            });
        Ok(respond::found(GetApplicationResult {
            jobs: jobs.collect(),
            is_recorded: tables.level() >= Application::LEVEL,
        }))
    }
}

fn deploy(
    job: JobKey,
    change: Option<Command>,
    deployment: Deployment,
) -> Result<Command, respond::Rejection> {
    let application = deployment.application.map(|it| Application {
        name: it.name.unwrap_or_default(),
        is_explicit: it.is_explicit,
        replaced_data: BTreeSet::new(),
    });
    if application.iter().any(|it| !is_identifier(&it.name)) {
        return Err(respond::invalid(
            "An application name must be 1 to 255 letters, digits, '_', '-' or '.'.",
        ));
    }
    Ok(Command::Deploy(Box::new(DeployCommand {
        job,
        revision: deployment.revision,
        application,
        replaces_data: deployment.replaces_data,
        change,
    })))
}
