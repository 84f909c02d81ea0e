//! Prevents a cluster restore from resuming a deploy that was only partly applied.

use crate::commands::versions::{arguments, send};
use crate::context::Context;
use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::session::Session;
use aurora_model::JobKey;
use aurora_thrift::service::Request;
use std::collections::BTreeSet;

/// The deploys that were unfinished when a backup of the cluster was made.
#[derive(Debug, Default)]
pub struct UnfinishedDeploys {
    pub applications: BTreeSet<String>,
    /// The batch jobs of these applications that were running at the time of the backup.
    pub batch_jobs: Vec<JobKey>,
}

impl UnfinishedDeploys {
    pub fn warn(&self, ctx: &mut Context<'_>) {
        for name in &self.applications {
            ctx.warn(&format!(
                "This backup is from the middle of a deploy, so the application '{name}' has mixed versions. When its \
                 data is restored, run 'aurora deploy' with the job file of the release that you want. Do not run its \
                 migration alone."
            ));
        }
    }

    /// Stops the batch jobs of unfinished deploys. Otherwise a migration would run again without the rest of its
    /// deploy, and could break the old services.
    pub(super) fn stop_batch_jobs(
        &self,
        session: &mut Session<'_, '_>,
        cluster: &str,
    ) -> Outcome<()> {
        for job in &self.batch_jobs {
            let key = ClusterJob {
                cluster: cluster.to_owned(),
                job: job.clone(),
            };
            session.ctx.print(&format!(
                "Stopping {key}, which the next deploy runs again."
            ));
            send(session, &key, &Request::StopJob(arguments(&key)))?;
        }
        Ok(())
    }
}
