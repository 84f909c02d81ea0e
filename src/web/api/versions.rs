//! Methods that list job versions, and that revert, restart, scale, stop and start jobs.

use super::respond::{self, Handled, ReadResult, Rejection};
use super::{Api, Origin, Outcome};
use aurora_base::clock;
use aurora_engine::command::{Command, JobAction, JobCommand};
use aurora_model::TaskConfig;
use aurora_storage::{JobKind, JobVersion, Tables, VersionOutcome};
use aurora_thrift::api::{
    self, GetJobVersionsResult, JobArguments, Misfit, ResponseCode, RevertJob, ScaleJob,
};
use aurora_thrift::convert;

impl Api {
    pub(super) async fn get_job_versions(&self, args: &JobArguments) -> ReadResult {
        let job = respond::asserted_key(args.job.as_ref())?;
        let tables = self.scheduler.read().await?;
        let result = tables.job_record(&job).map(|record| GetJobVersionsResult {
            versions: record
                .versions()
                .iter()
                .rev()
                .map(|it| to_wire(it, tables.version_message(it)))
                .collect(),
            current_version: record.current().number.cast_signed(),
            instance_count: tables.desired_count(&record).cast_signed(),
            is_stopped: tables.is_stopped(&record),
            revision: None,
            last_change: record.last_change().map(|change| api::DeployedChange {
                deploy_id: change.deploy.clone(),
                is_undoable: true,
                timestamp_ms: change.at.as_ms(),
                version: (change.version != 0).then_some(change.version.cast_signed()),
            }),
            previous_good_version: record.previous_good().map(|it| it.number.cast_signed()),
            application: record.application().map(|it| api::Application {
                name: Some(it.name.clone()),
                is_explicit: it.is_explicit,
            }),
            replaced_data: (record.application().iter())
                .flat_map(|it| it.replaced_data.iter().map(convert::job_key_to_wire))
                .collect(),
        });
        Ok(respond::found(GetJobVersionsResult {
            revision: Some(tables.revision(&job)),
            ..result.unwrap_or_default()
        }))
    }

    pub(super) async fn revert_job(&self, origin: Origin<'_>, args: RevertJob) -> Handled {
        let version = revert_target(&args)?;
        self.control_job(origin, args.job, JobAction::Revert(version))
            .await
    }

    pub(super) async fn scale_job(&self, origin: Origin<'_>, args: ScaleJob) -> Handled {
        let count = u32::try_from(respond::required(args.instance_count, "instanceCount")?);
        let count = count.map_err(|_| respond::invalid("Instance count must not be negative."))?;
        self.control_job(origin, args.job, JobAction::Scale(count))
            .await
    }

    pub(super) async fn control_job(
        &self,
        origin: Origin<'_>,
        job: Option<api::JobKey>,
        action: JobAction,
    ) -> Handled {
        let command = JobCommand {
            job: respond::asserted_key(job.as_ref())?,
            action,
            user: origin.user(),
        };
        let warning = match action {
            JobAction::Stop => None,
            _ => self.check_stored_configs(&command).await?,
        };
        let warning = warning.map(|it| format!("Warning: {it}"));
        let mut outcome = self.submit(origin, Command::Job(command)).await?;
        if let Outcome::Response(response) = &mut outcome
            && response.response_code == Some(ResponseCode::Ok)
        {
            response
                .details
                .extend(respond::with(ResponseCode::Ok, warning).details);
        }
        Ok(outcome)
    }

    /// Validates the stored versions that a command would deploy, as for a submission. A port permission may have been
    /// revoked since, file content may have been lost, or hosts may have changed. Returns a warning if the tasks would
    /// stay pending.
    pub(super) async fn check_stored_configs(
        &self,
        command: &JobCommand,
    ) -> Result<Option<String>, Rejection> {
        let tables = self.scheduler.read().await?;
        let forecast = self.forecast(&tables)?;
        let configs =
            forecast.submitted_configs(clock::both(), &tables, &Command::Job(command.clone()));
        let mut warning = None;
        for config in &configs {
            warning = self
                .check_stored_config(&tables, config, Some(command.action))
                .await?;
        }
        Ok(warning)
    }

    /// Validates one stored configuration. Without an `action`, does not check whether the tasks fit.
    pub(super) async fn check_stored_config(
        &self,
        tables: &Tables,
        config: &TaskConfig,
        action: Option<JobAction>,
    ) -> Result<Option<String>, Rejection> {
        self.check_exposed_ports(config)?;
        self.config.get().rules.isolation.check(config)?;
        self.require_files(config).await?;
        let job = &config.job;
        let (Some(action), Some(record)) = (action, tables.job_record(job)) else {
            return Ok(None);
        };
        let count = match (action, tables.desired_count(&record)) {
            (JobAction::Scale(count), _) => count,
            // A killed service starts with its recorded count.
            (_, 0) => record.current().job.instance_count,
            (_, count) => count,
        };
        // Only the revert or restart of a service stops tasks to make room for new ones.
        let stops_tasks = matches!(
            action,
            JobAction::Revert(_) | JobAction::Restart | JobAction::ApplySecrets
        ) && record.current().kind() == JobKind::Service;
        match self.misfit(&self.forecast(tables)?, config, count) {
            Some((Misfit::Permanent | Misfit::Occupied, reason)) if stops_tasks => {
                Err(respond::invalid(match action {
                    JobAction::Restart | JobAction::ApplySecrets => {
                        format!("Job {job} was not restarted, because it {reason}")
                    }
                    _ => format!("Job {job} was not reverted, because that version {reason}"),
                }))
            }
            found => Ok(found.map(|(_, reason)| format!("the job currently {reason}"))),
        }
    }
}

pub(super) fn revert_target(args: &RevertJob) -> Result<Option<u32>, Rejection> {
    let version = args.version.map(u32::try_from).transpose();
    version.map_err(|_| respond::invalid("The version must be positive."))
}

pub(super) fn to_wire(version: &JobVersion, message: Option<&str>) -> api::JobVersion {
    let outcome = match version.outcome {
        VersionOutcome::InProgress => api::VersionOutcome::InProgress,
        VersionOutcome::Deployed => api::VersionOutcome::Deployed,
        VersionOutcome::Succeeded => api::VersionOutcome::Succeeded,
        VersionOutcome::RolledBack => api::VersionOutcome::RolledBack,
        VersionOutcome::Failed => api::VersionOutcome::Failed,
        VersionOutcome::Aborted => api::VersionOutcome::Aborted,
    };
    let settings = version.settings.as_ref();
    api::JobVersion {
        number: version.number.cast_signed(),
        created_timestamp_ms: version.created.as_ms(),
        user: Some(version.user.clone()),
        configuration: Some(convert::job_configuration_to_wire(&version.job)),
        settings: settings.map(convert::update_settings_to_wire),
        outcome: Some(outcome),
        has_succeeded: version.is_good,
        has_failed_requests: version.has_failed_requests.then_some(true),
        reverts_to: (version.reverts_to != 0).then_some(version.reverts_to.cast_signed()),
        message: message.map(str::to_owned),
        update_id: version.update.as_deref().map(str::to_owned),
    }
}
