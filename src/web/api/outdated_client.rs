//! Keeps an outdated client from deploying a job without the current defaults, which the client applies.

use super::respond::{self, Rejection};
use super::{Api, validate};
use aurora_access::Caller;
use aurora_model::{TaskConfig, edge};
use aurora_policy::update::is_same_config;
use aurora_storage::JobState;
use aurora_thrift::{Request, api};
use std::sync::Arc;

/// The `User-Agent` of Apache Aurora's client. Ours sent it too, before it began to send its version.
const UNVERSIONED_AGENT: &str = "Aurora V2";

/// Below this feature level, the upgrade can still be rolled back, so an outdated client may still deploy a job
/// that does not have the current defaults yet.
const LEVEL: u32 = 10;

impl Api {
    /// Rejects a plan or a submission by an outdated client, unless the job already has that configuration.
    pub(super) async fn check_client(
        &self,
        caller: &Caller,
        request: &Request,
    ) -> Result<(), Rejection> {
        let settings = self.config.get();
        // Mesos cannot run a job with a clean working directory, so there its absence shows nothing.
        if caller.user_agent.as_deref() != Some(UNVERSIONED_AGENT) || settings.rules.is_mesos {
            return Ok(());
        }
        let Some((given, count)) = submitted(request) else {
            return Ok(());
        };
        // The method itself rejects an invalid configuration.
        let config = validate::task(&settings.rules, given, u32::try_from(count).unwrap_or(0));
        let Some(mut config) = config.ok().filter(|it| !it.runtime.has_clean_workdir) else {
            return Ok(());
        };
        let tables = self.scheduler.read().await?;
        let record = tables
            .job_record(&config.job)
            .filter(|it| *it.state() != JobState::Killed);
        let stored = record.as_ref().map(|it| &it.current().job.task);
        let drops_defaults = stored.is_some_and(|it| {
            it.runtime.has_clean_workdir
                || it.runtime.is_restricted() && !config.runtime.is_restricted()
        });
        if !drops_defaults && (tables.level() < LEVEL || !is_short(&config)) {
            return Ok(());
        }
        self.choose_network(&mut config);
        self.inherit_rebuild(Some(given), &mut config);
        let mut config = Arc::new(config);
        if let Some(stored) = stored {
            self.resolve_secrets(&mut config).await?;
            if is_same_config(stored, &config) {
                return Ok(());
            }
        }
        Err(respond::invalid(format!(
            "This client is too old for this cluster, and would deploy {} without the current defaults. Upgrade the \
             client.",
            config.job
        )))
    }
}

/// Returns the configuration and the instance count that a request plans or submits.
fn submitted(request: &Request) -> Option<(&api::TaskConfig, i32)> {
    let job = match request {
        Request::PopulateJobConfig(args) if args.dry_run == Some(true) => &args.description,
        Request::CreateJob(args) => &args.description,
        Request::ScheduleCronJob(args) => &args.description,
        Request::ReplaceCronTemplate(args) => &args.config,
        Request::StartJobUpdate(args) => {
            let update = args.request.as_ref()?;
            return Some((update.task_config.as_ref()?, update.instance_count));
        }
        _ => return None,
    };
    let job = job.as_ref()?;
    Some((job.task_config.as_ref()?, job.instance_count))
}

/// Whether a job has a string `command`, an image without processes or isolation, and so should have a clean working
/// directory. Backup jobs and the edge never have one.
fn is_short(config: &TaskConfig) -> bool {
    let runtime = &config.runtime;
    (runtime.has_no_new_privileges || runtime.image_process.is_some() || runtime.is_isolated())
        && runtime.backup.is_none()
        && !edge::is_edge(&config.job)
}
