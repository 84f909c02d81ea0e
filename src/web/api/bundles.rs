//! The check that a submitted job's `Files` are durable.

use super::Api;
use super::respond::{self, Rejection};
use aurora_engine::command::{Command, UpdateCommand};
use aurora_model::TaskConfig;
use aurora_scheduler::bundles::{BundleError, BundleId, Bundles};

impl Api {
    /// Checks the `Files` of submitted jobs against `bundles`.
    #[must_use]
    pub fn with_bundles(mut self, bundles: Bundles) -> Self {
        self.bundles = Some(bundles);
        self
    }

    /// Rejects a command whose new configuration references a bundle that is not on a quorum.
    pub(super) async fn require_bundles(&self, command: &Command) -> Result<(), Rejection> {
        let change = match command {
            Command::Deploy(deploy) => deploy.change.as_ref(),
            _ => None,
        };
        let config = match change.unwrap_or(command) {
            Command::CreateJob { job, .. } | Command::ScheduleCronJob { job, .. } => &job.task,
            Command::Update(UpdateCommand::Start { request, .. }) => &request.config,
            _ => return Ok(()),
        };
        self.require_files(config).await
    }

    /// Rejects a configuration that references a bundle that is not on a quorum.
    pub(super) async fn require_files(&self, config: &TaskConfig) -> Result<(), Rejection> {
        let (Some(bundles), Some(_)) = (&self.bundles, config.runtime.bundles().next()) else {
            return Ok(());
        };
        // Only the leader knows the current members.
        self.scheduler.read().await?;
        for bundle in config.runtime.bundles() {
            let found = match BundleId::new(config.job.role(), &bundle.digest) {
                Some(id) => bundles.ensure_durable(&id).await,
                None => Err(BundleError::Missing),
            };
            let files = format!("Files('{}') of {}", bundle.path.escape_debug(), config.job);
            return Err(match found {
                Ok(size) if size == bundle.size => continue,
                Ok(size) => respond::invalid(format!(
                    "{files} is {size} bytes, but the job specifies {}.",
                    bundle.size
                )),
                Err(BundleError::Missing) => respond::invalid(format!(
                    "{files} is not uploaded. Run aurora deploy with the job file to upload it."
                )),
                Err(BundleError::Unavailable(reason)) => {
                    respond::transient(format!("{files} is not durable yet: {reason}"))
                }
                Err(error) => respond::error(format!("{files} is not durable: {error}")),
            });
        }
        Ok(())
    }
}
