//! `undoDeploy` and `planRevert`.

use super::respond::{self, Handled, ReadResult, Rejection};
use super::{Api, Origin, authorize, overlap};
use aurora_access::{AccessError, Requirement};
use aurora_base::clock;
use aurora_engine::command::{
    Command, DeployFailure, JobAction, JobCommand, UndoCommand, UpdateRequest,
};
use aurora_model::{JobKey, UNSECURE};
use aurora_policy::update::consequences::describe_vanished_data;
use aurora_policy::update::interrupts_service;
use aurora_policy::validate::Invalid;
use aurora_storage::{
    JobKind, JobRecord, JobState, JobVersion, Reply, ReplyCode, ReplyResult, Tables, UndoneJob,
};
use aurora_thrift::api::{self, PlanRevertResult, RevertJob, UndoDeploy, UndoDeployResult};
use aurora_thrift::convert;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a revert of one job would do.
#[derive(Debug)]
pub struct RevertPlan {
    /// The version that would become current, with its secret values and the current instance count.
    pub version: Arc<JobVersion>,
    pub warnings: Vec<String>,
}

impl From<RevertPlan> for PlanRevertResult {
    fn from(plan: RevertPlan) -> Self {
        Self {
            version: Some(super::versions::to_wire(&plan.version, None)),
            warnings: plan.warnings,
        }
    }
}

impl Api {
    pub(super) async fn undo_deploy(&self, origin: Origin<'_>, args: UndoDeploy) -> Handled {
        let mut command = parse_undo_command(&args, origin.user())?;
        let tables = self.scheduler.read().await?;
        for job in &command.jobs {
            // Without access control, the check that only root may change the edge has covered only the first job.
            if self.access.is_open()
                && job.role() == aurora_model::edge::ROLE
                && !origin.caller.is_root()
            {
                return Err(respond::invalid("Only root may change the edge."));
            }
            let other = command
                .failure
                .as_ref()
                .and_then(|_| method_for_undo(&tables, job));
            for method in other.into_iter().chain(["revertJob"]) {
                match self
                    .access
                    .allow(origin.caller, Requirement::Job { method, job })
                    .await
                {
                    Ok(()) => {}
                    Err(AccessError::Forbidden(text)) => {
                        drop(command.rejections.insert(job.clone(), text))
                    }
                    Err(error) => return Ok(authorize::rejected(&error)),
                }
            }
        }
        let forecast = self.forecast(&tables)?;
        let trial = Command::Undo(Box::new(command.clone()));
        let mut misfits = BTreeMap::new();
        for config in forecast.submitted_configs(clock::both(), &tables, &trial) {
            // Skip the capacity check after a failure: the failed deploy's tasks may hold the resources until this undo
            // stops them.
            let action = command.failure.is_none().then_some(JobAction::Revert(None));
            let job = config.job.clone();
            match self.check_stored_config(&tables, &config, action).await {
                Ok(misfit) => misfits.extend(misfit.map(|it| (job, it))),
                Err(it) if it.0.response_code == Some(api::ResponseCode::InvalidRequest) => {
                    command.rejections.insert(job, it.message());
                }
                Err(rejection) => return Err(rejection),
            }
        }
        let command = Command::Undo(Box::new(command));
        if !args.dry_run {
            return self.submit(origin, command).await;
        }
        let (reply, after) = forecast.outcome(clock::both(), &tables, &command);
        let Some(ReplyResult::Undo(jobs)) = &reply.result else {
            return Err(rejection(reply));
        };
        let mut result = to_wire(jobs);
        for (undone, wire) in jobs.iter().zip(&mut result.jobs) {
            if let Some(record) = after
                .stored_record(&undone.job)
                .filter(|_| undone.obstacle.is_none())
                && self
                    .access
                    .allow(origin.caller, Requirement::Config(&undone.job))
                    .await
                    .is_ok()
            {
                let mut plan = self.describe_revert(&tables, &after, record).await;
                plan.warnings.extend(misfits.remove(&undone.job));
                wire.plan = Some(plan.into());
            }
        }
        Ok(respond::found(result).into())
    }

    pub(super) async fn plan_revert(&self, args: &RevertJob) -> ReadResult {
        let job = respond::asserted_key(args.job.as_ref())?;
        let plan = self
            .simulate_revert(&job, super::versions::revert_target(args)?)
            .await?;
        Ok(respond::found(PlanRevertResult::from(plan)))
    }

    /// Plans a revert for a caller who may read the job's configuration.
    ///
    /// # Errors
    ///
    /// Returns the message with which the revert would be rejected.
    pub async fn revert_plan(&self, job: &JobKey, version: u32) -> Result<RevertPlan, Invalid> {
        let plan = self.simulate_revert(job, Some(version)).await;
        plan.map_err(|it| Invalid::new(it.message()))
    }

    async fn simulate_revert(
        &self,
        job: &JobKey,
        number: Option<u32>,
    ) -> Result<RevertPlan, Rejection> {
        let command = JobCommand {
            job: job.clone(),
            action: JobAction::Revert(number),
            user: UNSECURE.to_owned(),
        };
        let misfit = self.check_stored_configs(&command).await?;
        let tables = self.scheduler.read().await?;
        let (reply, after) =
            self.forecast(&tables)?
                .outcome(clock::both(), &tables, &Command::Job(command));
        let record = after
            .job_record(job)
            .filter(|_| reply.code == ReplyCode::Ok);
        let record = record.ok_or_else(|| rejection(reply))?;
        let mut plan = self.describe_revert(&tables, &after, &record).await;
        plan.warnings.extend(misfit);
        Ok(plan)
    }

    /// Describes a revert that changes `tables` into `after`, in which the job has `record`.
    async fn describe_revert(
        &self,
        tables: &Tables,
        after: &Tables,
        record: &JobRecord,
    ) -> RevertPlan {
        let version = Arc::clone(record.current());
        let mut warnings = Vec::new();
        let task = &version.job.task;
        let count = after.desired_count(record);
        if record
            .version(version.reverts_to)
            .is_some_and(|it| !it.is_good || it.has_failed_requests)
        {
            warnings.push(
                "that version did not pass its deploy, or was failing when it was replaced"
                    .to_owned(),
            );
        }
        for name in task.runtime.own_data() {
            let mut pins = tables.data().of_job(record.key());
            // A cron job gets its data only with its first run.
            if version.kind() == JobKind::Service
                && !pins.any(|it| it.directories.contains_key(name))
            {
                warnings.push(describe_vanished_data(name));
            }
        }
        warnings.extend(self.isolation_note(tables, task));
        warnings.extend(crate::health::domains::plan_warning(tables, task, count));
        if version.kind() == JobKind::Service && !record.is_idle() {
            warnings.extend(self.plan_files(tables, task, 0, count).await.warning);
            warnings.extend(self.interruption_warning(tables, &version, count));
        }
        RevertPlan { version, warnings }
    }

    /// Describes an update to `version` that stops tasks before their replacements are ready, if that matters.
    fn interruption_warning(
        &self,
        tables: &Tables,
        version: &JobVersion,
        count: u32,
    ) -> Option<String> {
        let request = UpdateRequest {
            config: Arc::clone(&version.job.task),
            instance_count: count,
            settings: version.settings.clone()?,
            metadata: Default::default(),
        };
        let settings = &request.settings;
        let count = count as usize;
        let interrupted =
            interrupts_service(&request.config.runtime, settings, count).then_some(count);
        if !settings.overlap {
            return aurora_thrift::overlap::describe(false, Some(interrupted?), None);
        }
        let diff = self.scheduler.view().update_diff(tables, &request).ok()?;
        let (forecast, _) =
            overlap::forecast(&self.forecast(tables).ok()?, tables, &request, &diff);
        aurora_thrift::overlap::describe(true, interrupted, Some(forecast))
    }
}

fn rejection(reply: Reply) -> Rejection {
    Rejection(Box::new(respond::replied(reply)))
}

/// Returns the method whose permission a job needs besides `revertJob`, to return to its state before its last deploy.
fn method_for_undo(tables: &Tables, job: &JobKey) -> Option<&'static str> {
    let record = tables.stored_record(job)?;
    let earlier = record.last_change()?.earlier.as_ref()?;
    match earlier.state {
        _ if record.earlier_version().is_none() => Some("removeJob"),
        JobState::Stopped { .. } => Some("stopJob"),
        JobState::Active if earlier.count == tables.desired_count(record) => None,
        _ => Some("scaleJob"),
    }
}

fn job_keys(jobs: &[api::JobKey]) -> Result<Vec<JobKey>, Rejection> {
    super::application::check_job_count(jobs.len())?;
    jobs.iter()
        .map(|it| respond::asserted_key(Some(it)))
        .collect()
}

fn parse_undo_command(args: &UndoDeploy, user: String) -> Result<UndoCommand, Rejection> {
    let jobs = job_keys(&args.jobs)?;
    let failure = match &args.failure {
        Some(failure) => Some(DeployFailure {
            job: respond::asserted_key(failure.job.as_ref())?,
            changed: job_keys(&failure.changed)?,
            is_unchanged: failure.is_unchanged,
            has_run_batch: failure.has_run_batch,
        }),
        None => None,
    };
    Ok(UndoCommand {
        id: respond::required(args.deploy_id.clone(), "deployId")?,
        jobs,
        failure,
        rejections: BTreeMap::new(),
        user,
    })
}

pub(super) fn to_wire(jobs: &[UndoneJob]) -> UndoDeployResult {
    let convert = |it: &UndoneJob| api::UndoneJob {
        job: Some(convert::job_key_to_wire(&it.job)),
        version: (it.version != 0).then_some(it.version.cast_signed()),
        update: it.update.as_deref().map(|id| api::JobUpdateKey {
            job: Some(convert::job_key_to_wire(&it.job)),
            id: Some(id.to_owned()),
        }),
        is_rollback: it.is_rollback,
        plan: None,
        obstacle: it.obstacle.clone(),
    };
    UndoDeployResult {
        jobs: jobs.iter().map(convert).collect(),
    }
}
