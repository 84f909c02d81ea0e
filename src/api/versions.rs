//! Methods that list job versions, and that revert, scale, stop and start jobs.

use super::respond::{self, Handled, ReadResult, Rejection};
use super::{Api, Origin};
use aurora_base::clock;
use aurora_engine::command::{Command, JobAction, JobCommand};
use aurora_storage::{JobVersion, VersionOutcome};
use aurora_thrift::api::{self, GetJobVersionsResult, JobArguments, RevertJob, ScaleJob};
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
                .map(|it| to_wire(it))
                .collect(),
            current_version: record.current().number.cast_signed(),
            instance_count: tables.desired_count(&record).cast_signed(),
            is_stopped: tables.is_stopped(&record),
            revision: None,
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
        let version = args.version.map(u32::try_from).transpose();
        let version = version.map_err(|_| respond::invalid("The version must be positive."))?;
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
        let command = Command::Job(command);
        if action != JobAction::Stop {
            self.check_stored_configs(&command).await?;
        }
        self.submit(origin, command).await
    }

    /// Validates the stored versions that a command would deploy, as for a submission. A port permission may have been
    /// revoked since, or file content may have been lost.
    async fn check_stored_configs(&self, command: &Command) -> Result<(), Rejection> {
        let tables = self.scheduler.read().await?;
        let configs = self
            .forecast()?
            .submitted_configs(clock::both(), &tables, command);
        for config in configs {
            self.check_exposed_ports(&config)?;
            self.require_files(&config).await?;
        }
        Ok(())
    }
}

fn to_wire(version: &JobVersion) -> api::JobVersion {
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
        reverts_to: (version.reverts_to != 0).then_some(version.reverts_to.cast_signed()),
        update_id: version.update.as_deref().map(str::to_owned),
    }
}
