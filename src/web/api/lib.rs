//! The Thrift services: they authenticate and validate a call, submit a command or read the tables, and build the
//! response.
//!
//! [`Api::call`] handles one decoded call. [`Api::serve`] and [`Api::serve_beta`] handle raw requests for `/api` and
//! `/apibeta`, so their caller only passes headers and bodies and needs no knowledge of Thrift.
#![forbid(unsafe_code)]

mod admin;
mod application;
mod authorize;
mod bundles;
mod call_metrics;
mod change;
mod cluster_backup;
mod cron;
mod data;
mod data_move;
mod decode;
mod dry_run;
mod entry;
mod ephemeral;
mod expose;
mod failed_requests;
mod former_cluster;
pub mod health;
mod hosts;
mod inspection;
mod invitations;
mod isolation;
mod media;
mod outdated_client;
mod overlap;
mod problems;
mod query;
mod read;
mod recovery;
mod redact;
mod respond;
mod secrets;
mod settings;
mod status;
mod summary;
mod temporary;
mod undo;
mod update_changes;
mod update_reads;
mod upstream_backup;
mod validate;
mod versions;

pub use undo::RevertPlan;

pub use entry::ApiReply;
pub use expose::ExposeRules;
pub use hosts::public_ports::drain_warnings;
pub use hosts::{LogMembers, MemberRemoval, MemberRemovalError};
pub use invitations::TokenIssuer;
pub use media::BINARY;
#[cfg(test)]
pub(crate) use media::COMPACT;
#[cfg(test)]
pub(crate) use media::JSON;
pub use problems::Health;
pub use query::{fetch_host, fetch_hosts};
pub use settings::{SettingError, SettingsSource};

use aurora_access::{Access, AccessError, Caller, Entry};
use aurora_base::clock;
use aurora_base::sync::Live;
use aurora_engine::command::request_of;
use aurora_engine::command::{AdminCommand, JobAction, UpdateChange};
use aurora_engine::view::STOOD_DOWN;
use aurora_net::network::PublicNetworks;
use aurora_policy::validate::Rules;
use aurora_scheduler::{Backups, Handle};
use aurora_storage::secrets::SecretCipher;
use aurora_thrift::api::ResponseResult;
use aurora_thrift::api::{Response, ResponseCode, ResponseDetail, ServerInfo};
use aurora_thrift::service::Scope;
use aurora_thrift::stream::Rows;
use aurora_thrift::{Protocol, Request, message};
use std::sync::Arc;
use std::time::Duration;

/// The state of a replica whose log was never initialized.
const EMPTY: &str = "EMPTY";

/// The settings of the services.
#[derive(Clone, Debug, Default)]
pub struct ApiConfig {
    /// `-cluster_name`
    pub cluster_name: String,
    /// `-viz_job_url_prefix`
    pub stats_url_prefix: String,
    /// The rules for jobs.
    pub rules: Rules,
    /// The rules for exposed ports.
    pub expose: ExposeRules,
    /// The value of `-allow_public_networks`.
    pub public_networks: PublicNetworks,
    /// The address that the scheduler listens on, if it serves all anonymous callers by default rather than by an
    /// operator's choice.
    pub open_by_default_at: Option<std::net::IpAddr>,
}

/// The services. Cheap to share behind an `Arc`.
#[derive(Clone, Debug)]
pub struct Api {
    scheduler: Handle,
    cluster_name: String,
    config: Live<ApiConfig>,
    settings: Option<Arc<dyn SettingsSource>>,
    backups: Option<Backups>,
    bundles: Option<aurora_scheduler::bundles::Bundles>,
    access: Arc<Access>,
    secret_cipher: Option<Arc<SecretCipher>>,
    keys: Option<Arc<aurora_scheduler::keys::KeyKeeper>>,
    token_issuer: Option<TokenIssuer>,
    members: Option<Arc<dyn LogMembers>>,
    health: Health,
    inspector: Option<Arc<inspection::Inspector>>,
    turns: Arc<decode::Turns>,
}

/// The origin of a call.
#[derive(Clone, Copy, Debug)]
struct Origin<'a> {
    caller: &'a Caller,
    /// The key under which the reply to a mutating call is cached.
    request_id: Option<&'a str>,
}

impl Origin<'_> {
    /// Returns the user name to record in the tables.
    fn user(self) -> String {
        self.caller.name().to_owned()
    }

    /// For a command whose reply must not be cached.
    fn without_request_id(mut self) -> Self {
        self.request_id = None;
        self
    }
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// A regular response.
    Response(Box<Response>),
    /// A successful response whose list is left empty, and the rows to stream into it.
    Listing(Box<Response>, Rows),
    /// The method requires authentication, which is missing or failed. Over HTTP this is not a Thrift response.
    Rejected(AccessError),
    /// A change was submitted and may or may not have been applied, so any response could be wrong.
    Unknown,
}

impl Outcome {
    fn is_ok(&self) -> bool {
        matches!(self, Self::Response(response) if response.response_code == Some(ResponseCode::Ok))
    }

    /// Appends messages to a regular response.
    fn with_notes(mut self, notes: impl IntoIterator<Item = String>) -> Self {
        if let Self::Response(response) = &mut self {
            for message in notes.into_iter().map(Some) {
                response.details.push(ResponseDetail { message });
            }
        }
        self
    }
}

impl From<Response> for Outcome {
    fn from(response: Response) -> Self {
        Self::Response(Box::new(response))
    }
}

impl From<(ResponseResult, Rows)> for Outcome {
    fn from((result, rows): (ResponseResult, Rows)) -> Self {
        Self::Listing(Box::new(respond::found(result)), rows)
    }
}

impl Api {
    /// Creates the services for a scheduler.
    pub fn new(scheduler: Handle, config: ApiConfig) -> Self {
        query::register();
        Self {
            scheduler,
            cluster_name: config.cluster_name.clone(),
            config: Live::new(config),
            settings: None,
            backups: None,
            bundles: None,
            access: Arc::default(),
            secret_cipher: None,
            keys: None,
            token_issuer: None,
            members: None,
            health: Health::default(),
            inspector: None,
            turns: Arc::default(),
        }
    }

    /// Authorizes calls with `access`. Without it, all calls are allowed.
    #[must_use]
    pub fn with_access(mut self, access: Arc<Access>) -> Self {
        self.access = access;
        self
    }

    /// Sets the cipher for secrets. Without one, no secret can be set.
    #[must_use]
    pub fn with_secret_cipher(mut self, cipher: Option<Arc<SecretCipher>>) -> Self {
        self.secret_cipher = cipher;
        self
    }

    /// Enables the backup methods.
    #[must_use]
    pub fn with_backups(mut self, backups: Backups) -> Self {
        self.backups = Some(backups);
        self
    }

    /// Handles a call. A retry of a mutating call with the same `request_id` gets the original response.
    ///
    /// # Cancellation
    ///
    /// A submitted change is applied even if this future is dropped.
    pub async fn call(
        &self,
        caller: &Caller,
        request_id: Option<&str>,
        request: Request,
    ) -> Outcome {
        let (method, scope) = (request.name(), request.scope());
        let title = match scope {
            Scope::Open => method.to_owned(),
            Scope::Job | Scope::Admin => call_metrics::title(&request),
        };
        let start = clock::now();
        let named = request_id.filter(|_| scope != Scope::Open).map(|id| {
            let content = message::encode_call(Protocol::Binary, 0, &secrets::redacted(&request));
            request_of(id, &content)
        });
        let origin = Origin {
            caller,
            request_id: named.as_deref(),
        };
        let job = authorize::job_key(&request).map(call_metrics::job);
        let outcome = match self.admit(caller, &request).await {
            Ok(()) => match self.dispatch(origin, request).await {
                Ok(outcome) => outcome,
                Err(respond::Rejection(response)) => Outcome::Response(response),
            },
            Err(rejected) => rejected,
        };
        let took = clock::now().since(start);
        self.conclude(caller, (method, scope), (&title, job), outcome, took)
            .await
    }

    /// Records a call in the metrics and the audit log, and completes its response.
    async fn conclude(
        &self,
        caller: &Caller,
        (method, scope): (&'static str, Scope),
        (title, job): (&str, Option<String>),
        outcome: Outcome,
        took: Duration,
    ) -> Outcome {
        let result = call_metrics::call(method, title, scope, caller, &outcome, took);
        if scope != Scope::Open {
            let mut entry = Entry::new(caller, method, job, (&result.0, &result.1));
            entry.subject = title[method.len()..].trim().to_owned();
            self.access.audit.record(entry).await;
        }
        match outcome {
            Outcome::Response(mut response) => {
                let is_transient = response.response_code == Some(ResponseCode::ErrorTransient);
                match is_transient.then(|| self.scheduler.view().replica) {
                    Some(EMPTY) => *response = respond::never_initialized(),
                    Some(STOOD_DOWN) => *response = respond::stood_down(),
                    Some(_) | None => {}
                }
                response.server_info = Some(self.server_info());
                Outcome::Response(response)
            }
            Outcome::Listing(mut response, rows) => {
                response.server_info = Some(self.server_info());
                Outcome::Listing(response, rows)
            }
            other => other,
        }
    }

    #[expect(clippy::too_many_lines, reason = "one line per method")]
    async fn dispatch(&self, by: Origin<'_>, request: Request) -> respond::Handled {
        use Request as R;
        use UpdateChange as To;
        self.check_client(by.caller, &request).await?;
        let change = |to, key, message| self.change_update(by, to, key, message);
        Ok(match request {
            R::GetRoleSummary(_) => self.get_role_summary().await?.into(),
            R::GetJobSummary(args) => self.get_job_summary(by.caller, &args).await?.into(),
            R::GetTasksStatus(args) => self.get_tasks_status(by.caller, &args).await?.into(),
            R::GetTasksWithoutConfigs(args) => self
                .get_tasks_without_configs(by.caller, &args)
                .await?
                .into(),
            R::GetPendingReason(args) => self.get_pending_reason(&args).await?.into(),
            R::GetConfigSummary(args) => self.get_config_summary(&args).await?.into(),
            R::GetJobs(args) => self.get_jobs(by.caller, &args).await?.into(),
            R::GetQuota(args) => self.get_quota(&args).await?.into(),
            R::PopulateJobConfig(args) if args.dry_run == Some(true) => {
                self.dry_run(&args).await?.into()
            }
            R::PopulateJobConfig(args) => self.populate_job_config(&args).await?.into(),
            R::GetJobUpdateSummaries(args) => self.get_job_update_summaries(&args).await?.into(),
            R::GetJobUpdateDetails(args) => self.get_job_update_details(by.caller, &args).await?,
            R::GetJobUpdateDiff(args) => self.get_job_update_diff(&args).await?.into(),
            R::GetTierConfigs(_) => self.get_tier_configs().into(),
            R::CreateJob(args) => self.create_job(by, *args).await?,
            R::ScheduleCronJob(it) => {
                self.schedule_cron_job(by, it.description, false, it.deployment)
                    .await?
            }
            R::DescheduleCronJob(args) => self.deschedule_cron_job(by, *args).await?,
            R::StartCronJob(args) => self.start_cron_job(by, *args).await?,
            R::RestartShards(args) => self.restart_shards(by, *args).await?,
            R::KillTasks(args) => self.kill_tasks(by, *args).await?,
            R::AddInstances(args) => self.add_instances(by, *args).await?,
            R::ReplaceCronTemplate(args) => {
                self.schedule_cron_job(by, args.config, true, None).await?
            }
            R::StartJobUpdate(args) => self.start_job_update(by, *args).await?,
            R::PauseJobUpdate(it) => change(To::Pause, it.key, it.message).await?,
            R::ResumeJobUpdate(it) => change(To::Resume, it.key, it.message).await?,
            R::AbortJobUpdate(it) => change(To::Abort, it.key, it.message).await?,
            R::RollbackJobUpdate(it) => change(To::Rollback, it.key, it.message).await?,
            R::PulseJobUpdate(args) => self.pulse_job_update(by, *args).await?,
            R::GetJobVersions(args) => self.get_job_versions(&args).await?.into(),
            R::GetJobStatuses(args) => self.get_job_statuses(by.caller, &args).await?.into(),
            R::GetProblems(args) => self.get_problems(by.caller, &args).await?.into(),
            R::RevertJob(args) => self.revert_job(by, *args).await?,
            R::PlanRevert(args) => self.plan_revert(&args).await?.into(),
            R::UndoDeploy(args) => self.undo_deploy(by, *args).await?,
            R::ScaleJob(args) => self.scale_job(by, *args).await?,
            R::RestartJob(args) => self.control_job(by, args.job, JobAction::Restart).await?,
            R::StopJob(args) => self.control_job(by, args.job, JobAction::Stop).await?,
            R::StartJob(args) => self.control_job(by, args.job, JobAction::Start).await?,
            R::ApplySecrets(it) => {
                self.control_job(by, it.job, JobAction::ApplySecrets)
                    .await?
            }
            R::RemoveJob(args) => self.remove_job(by, *args).await?,
            R::SetJobApplication(args) => self.set_job_application(by, *args).await?,
            R::GetApplication(args) => self.get_application(by.caller, &args).await?.into(),
            R::StartBuild(args) => self.start_build(by, *args).await?,
            R::StartRestore(args) => self.start_restore(by, *args).await?,
            R::StartRun(args) => self.start_run(by, *args).await?,
            R::SetSecret(args) => self.set_secret(by, *args).await?,
            R::RemoveSecret(args) => self.remove_secret(by, &args).await?,
            R::ListSecrets(args) => self.list_secrets(by, &args).await?.into(),
            R::SetQuota(args) => self.set_quota(by, *args).await?,
            R::ForceTaskState(args) => self.force_task_state(by, *args).await?,
            R::PerformBackup(_) => self.perform_backup().await?.into(),
            R::ListBackups(_) => self.list_backups().await?.into(),
            R::StageRecovery(args) => self.stage_recovery(&args).await?.into(),
            R::QueryRecovery(args) => self.query_recovery(&args)?.into(),
            R::DeleteRecoveryTasks(args) => self.delete_recovery_tasks(&args)?.into(),
            R::CommitRecovery(_) => self.commit_recovery(by).await?,
            R::UnloadRecovery(_) => self.unload_recovery()?.into(),
            R::StartMaintenance(args) => self.start_maintenance(by, *args).await?,
            R::DrainHosts(args) => self.drain_hosts(by, *args).await?,
            R::MaintenanceStatus(args) => self.maintenance_status(&args).await?.into(),
            R::EndMaintenance(args) => self.end_maintenance(by, *args).await?,
            R::SlaDrainHosts(args) => self.sla_drain_hosts(by, *args).await?,
            R::Snapshot(_) => self.admin(by, AdminCommand::Snapshot).await?,
            R::TriggerExplicitTaskReconciliation(args) => self.reconcile(by, *args).await?,
            R::TriggerImplicitTaskReconciliation(_) => {
                self.admin(by, AdminCommand::ReconcileImplicitly).await?
            }
            R::PruneTasks(args) => self.prune_tasks(by, *args).await?,
            R::ListHosts(args) => self.list_hosts(&args).await?.into(),
            R::RemoveHost(args) => self.remove_host(by, *args).await?,
            R::RotateKeys(_) => self.rotate_keys(by).await?,
            R::VerifyKey(args) => self.verify_key(by, *args).await?,
            R::StartClusterBackup(args) => self.start_cluster_backup(by, *args).await?,
            R::GetClusterBackup(_) => self.get_cluster_backup(by).await?,
            R::DisableClusterBackup(_) => self.disable_cluster_backup(by).await?,
            R::SetSetting(args) => self.set_setting(by, *args).await?,
            R::UnsetSetting(args) => self.unset_setting(by, *args).await?,
            R::ListSettings(_) => self.list_settings().await?.into(),
            R::ResolveImage(args) => self.resolve_image(*args).await?.into(),
            R::InviteHost(args) => self.invite_host(by, &args).await?,
            R::ListData(args) => self.list_data(&args).await?.into(),
            R::RemoveData(args) => self.remove_data(by, *args).await?,
            R::MoveData(args) => self.move_data(by, *args).await?,
        })
    }

    fn server_info(&self) -> ServerInfo {
        ServerInfo {
            cluster_name: Some(self.cluster_name.clone()),
            stats_url_prefix: Some(self.config.get().stats_url_prefix.clone()),
        }
    }
}

#[cfg(test)]
mod key_tests;
#[cfg(test)]
mod recovery_tests;
#[cfg(test)]
mod tests;
mod timeouts;
#[cfg(test)]
mod update_tests;
