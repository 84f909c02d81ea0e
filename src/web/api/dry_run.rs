//! `populateJobConfig` with `dryRun`: the checks of submitting a job, without submitting it.

use super::Api;
use super::respond::{self, ReadResult};
use aurora_base::clock;
use aurora_engine::command::{Command, UpdateCommand};
use aurora_engine::view::{Forecast, Remedy};
use aurora_model::{JobKey, TaskConfig, UNSECURE};
use aurora_policy::cron::Schedule;
use aurora_storage::{ReplyCode, Tables};
use aurora_thrift::api::{
    Deployment, FindingKind, JobConfiguration, JobUpdateRequest, Misfit, PopulateJobResult,
};
use aurora_thrift::convert;
use aurora_thrift::service::PopulateJobConfig;
use std::sync::Arc;

impl Api {
    pub(super) async fn dry_run(&self, args: &PopulateJobConfig) -> ReadResult {
        let description = respond::required(args.description.as_ref(), "description")?;
        let description = without_files(description);
        let job = self.validate_job(&description)?;
        let (task, count) = (Arc::clone(&job.task), job.instance_count);
        let command = self.submission(job, description, args)?;
        let deployment = Deployment {
            siblings: args.deployment.clone().unwrap_or_default().siblings,
            ..Deployment::default()
        };
        let command =
            super::application::deploy(task.job.clone(), Some(command), deployment, None)?;
        let tables = self.scheduler.read().await?;
        let forecast = self.forecast(&tables)?;
        let reply = forecast.dry_run(clock::both(), &tables, &command);
        if reply.code != ReplyCode::Ok {
            return Ok(respond::replied(reply));
        }
        let files = match args.inspect_from.map(u32::try_from) {
            Some(Ok(first)) => self.plan_files(&tables, &task, first, count).await,
            _ => Default::default(),
        };
        let (misfit, misfit_reason) = self.misfit(&forecast, &task, count).unzip();
        let findings = [
            FindingKind::Build.with(self.scheduler.view().build_note(&tables, &task, count)),
            FindingKind::Isolation.with(self.isolation_note(&tables, &task)),
            FindingKind::Domain.with(crate::health::domains::plan_warning(&tables, &task, count)),
            FindingKind::Database.with(files.warning),
            FindingKind::ClosedPorts.with(files.closed_ports),
            FindingKind::TakenOver.with(files.taken_over),
        ];
        Ok(respond::found(PopulateJobResult {
            misfit,
            misfit_reason,
            ..PopulateJobResult::of_findings(findings.into_iter().flatten().collect())
        }))
    }

    /// Returns what keeps `count` instances from being placed, with a description.
    pub(super) fn misfit(
        &self,
        forecast: &Forecast,
        task: &TaskConfig,
        count: u32,
    ) -> Option<(Misfit, String)> {
        let (remedy, reason) = forecast.misfit(task, count)?;
        let misfit = match remedy {
            // Mesos offers omit the resources that other frameworks hold, so the job may still fit later.
            _ if self.config.get().rules.is_mesos => Misfit::Temporary,
            Remedy::Nothing | Remedy::Waiting => Misfit::Temporary,
            Remedy::StoppingServices => Misfit::Occupied,
            Remedy::OtherHosts => Misfit::Permanent,
        };
        Some((misfit, reason))
    }

    /// Returns a forecast for `tables`. Those of the view may predate the caller's previous command.
    pub(super) fn forecast(&self, tables: &Tables) -> Result<Forecast, respond::Rejection> {
        let forecast = self.scheduler.view().forecast.clone();
        let forecast = forecast.map(|it| it.with_tables(tables));
        forecast.ok_or_else(|| respond::transient("The scheduler is starting."))
    }

    /// Returns the command that would submit the job.
    fn submission(
        &self,
        job: aurora_model::JobConfiguration,
        description: JobConfiguration,
        args: &PopulateJobConfig,
    ) -> Result<Command, respond::Rejection> {
        self.check_exposed_ports(&job.task)?;
        let user = UNSECURE.to_owned();
        if let Some(schedule) = &job.cron_schedule {
            Schedule::parse(schedule).map_err(|error| respond::invalid(error.explained()))?;
            let replace = false;
            return Ok(Command::ScheduleCronJob { job, replace, user });
        }
        let Some(settings) = &args.update_settings else {
            return Ok(Command::CreateJob { job, user });
        };
        let request = JobUpdateRequest {
            task_config: description.task_config,
            instance_count: description.instance_count,
            settings: Some(settings.clone()),
            metadata: Vec::new(),
        };
        Ok(Command::Update(UpdateCommand::Start {
            request: Box::new(self.update_request(Some(&request), true)?),
            message: None,
            user,
        }))
    }
}

/// The job of a dry run, and the methods whose permissions its submission needs.
pub(super) fn permissions(args: &PopulateJobConfig) -> Option<(JobKey, Vec<&'static str>)> {
    let description = args
        .description
        .as_ref()
        .filter(|_| args.dry_run == Some(true))?;
    let job = convert::job_key(description.key.as_ref()).ok()?;
    let mut methods = vec![match (&description.cron_schedule, &args.update_settings) {
        (Some(_), _) => "scheduleCronJob",
        (None, Some(_)) => "startJobUpdate",
        (None, None) => "createJob",
    }];
    let runtime = description
        .task_config
        .as_ref()
        .and_then(|it| it.runtime.as_ref());
    if convert::runtime_config(runtime).is_ok_and(|it| it.bundles().next().is_some()) {
        methods.push("uploadFiles");
    }
    Some((job, methods))
}

/// Files are uploaded after planning, so their absence must not fail the check.
fn without_files(description: &JobConfiguration) -> JobConfiguration {
    let mut description = description.clone();
    let task = description.task_config.as_mut();
    if let Some(runtime) = task.and_then(|task| task.runtime.as_mut()) {
        runtime.files.clear();
        for build in runtime.builds_mut() {
            build.inputs.clear();
        }
    }
    description
}
