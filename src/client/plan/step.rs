//! Decides what a deploy does with each job, without changing anything.

use super::changes::Changes;
use super::cron_job;
use super::current::{changes, current_job, current_version, is_equivalent, versions};
use super::request::{Update, numbers, populated, update_diff};
use super::updates::{active, instructions_of, update_details};
use super::updates::{paused, status_of};
use crate::exit::{CommandError, Exit, Outcome};
use crate::jobfile::LoadedJob;
use crate::key::ClusterJob;
use crate::render::fields::Difference;
use crate::session::{Session, configuration_error, instance_of, task_query};
use crate::task::{
    config_of, created_at, is_active, is_per_host, job_runtime, runtime, wire_runtime,
};
use crate::transport::scheduler::{COMMAND_FAILURE, Retry};
use crate::wait::{self, Stopping};
use crate::warnings;
use aurora_model::RuntimeConfig;
use aurora_policy::update::consequences::{major_changes, public_changes};
use aurora_thrift::api::{
    Application, Deployment, FindingKind, FindingSeverity, GetJobVersionsResult, JobConfiguration,
    JobUpdateDetails, JobUpdateKey, JobUpdateSettings, JobUpdateStatus, Misfit, ResponseResult,
    ScheduleStatus, ScheduledTask, TaskConfig, VersionOutcome,
};
use aurora_thrift::convert::runtime_config;
use aurora_thrift::service::{PopulateJobConfig, Request};
use std::collections::BTreeSet;
use std::time::Duration;

/// The kinds of jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Service,
    Batch,
    Cron,
}

impl Kind {
    pub(crate) fn of(config: &JobConfiguration) -> Self {
        if config.cron_schedule.is_some() {
            Self::Cron
        } else if config.task_config.as_ref().is_some_and(|it| it.is_service) {
            Self::Service
        } else {
            Self::Batch
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Batch => "batch",
            Self::Cron => "cron",
        }
    }
}

/// The planned action for a job.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Create a service that has no instances.
    Create,
    /// Start a stopped service.
    Start,
    /// Replace the instances of a service.
    Update,
    /// Only add or remove instances of a service.
    Scale,
    /// Run a batch job.
    Run,
    /// Create or replace a cron job.
    Schedule,
    /// Wait for an active update to the same configuration.
    AwaitUpdate(JobUpdateKey),
    /// Wait for an active run of the same configuration. Holds the job's tasks at planning time.
    AwaitRun(Vec<ScheduledTask>),
    /// Do nothing, except to check that a service is running.
    Unchanged,
}

impl Action {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Start => "start",
            Self::Update => "update",
            Self::Scale => "scale",
            Self::Run => "run",
            Self::Schedule => "schedule",
            Self::AwaitUpdate(_) | Self::AwaitRun(_) => "wait",
            Self::Unchanged => "unchanged",
        }
    }

    /// Returns whether the action submits a change.
    pub(crate) fn is_change(&self) -> bool {
        !matches!(
            self,
            Self::AwaitUpdate(_) | Self::AwaitRun(_) | Self::Unchanged
        )
    }
}

/// The plan for one job.
#[derive(Clone)]
pub(crate) struct Step {
    pub key: ClusterJob,
    pub job: LoadedJob,
    /// The runtime settings of `job`.
    pub runtime: RuntimeConfig,
    /// The same as the scheduler has completed them, for example with the network and the last `--rebuild`.
    pub completed: RuntimeConfig,
    pub kind: Kind,
    pub action: Action,
    /// The number of instances before the deploy.
    pub current_count: usize,
    /// The number of instances that the scheduler has determined for a per-host job.
    pub per_host_count: Option<u32>,
    pub fields: Vec<Difference>,
    /// The changes of its domains, public ports, data and isolation, in words.
    pub major_changes: Vec<String>,
    /// A note on the action, such as the reason why nothing is done.
    pub note: Option<String>,
    /// Risks of the action. The plan shows each on a line of its own.
    pub warnings: Vec<String>,
    /// Why the scheduler could not place all instances.
    pub misfit: Option<(Misfit, String)>,
    /// Other lines for the plan, such as a pointer to a safer setting.
    pub hints: Vec<String>,
    /// An update that must finish its rollback first.
    pub rollback: Option<JobUpdateKey>,
    /// The versions that the plan is based on.
    pub versions: Option<GetJobVersionsResult>,
    /// Whether a batch job runs even if it has succeeded.
    pub is_rerun: bool,
    /// The application to record, if the cluster supports that.
    pub application: Option<Application>,
    /// The application of the job file, for the checks of a plan.
    pub application_name: Option<String>,
    /// Whether neither the file nor the command names the job's role.
    pub has_default_role: bool,
    /// Update settings to store for a version that stays current.
    pub new_settings: Option<JobUpdateSettings>,
    /// Whether the job starts with an empty data directory in place of an earlier one.
    pub replaces_data: bool,
    /// Lists the files of the running tasks that the job's new data starts with.
    pub taken_over: Option<String>,
    /// An earlier update that is still being watched.
    pub watched_update: Option<JobUpdateKey>,
    /// Identifies the deploy in the jobs that it changes, so that a revert finds them.
    pub deploy_id: Option<String>,
    /// The names of the deploy's jobs in this role and environment.
    pub siblings: Vec<String>,
    /// Those that the deploy changes from this step on.
    pub remaining: Vec<String>,
    /// Whether another job of the deploy gets one of its domains.
    pub hands_over_domain: bool,
    /// The update that applying the step has started or joined.
    pub started_update: Option<JobUpdateKey>,
}

impl Step {
    /// Creates a step that does nothing yet.
    pub(crate) fn new(key: ClusterJob, job: LoadedJob) -> Self {
        let runtime = job_runtime(&job.config);
        Self {
            completed: runtime.clone(),
            runtime,
            kind: Kind::of(&job.config),
            action: Action::Unchanged,
            current_count: 0,
            per_host_count: None,
            fields: Vec::new(),
            major_changes: Vec::new(),
            note: None,
            warnings: Vec::new(),
            misfit: None,
            hints: Vec::new(),
            rollback: None,
            versions: None,
            is_rerun: false,
            application: None,
            new_settings: None,
            replaces_data: false,
            taken_over: None,
            watched_update: None,
            deploy_id: None,
            siblings: Vec::new(),
            application_name: None,
            has_default_role: false,
            remaining: Vec::new(),
            hands_over_domain: false,
            started_update: None,
            key,
            job,
        }
    }

    /// Validates the job and compares it with the cluster anew. Waits for stopping tasks, unless there is no `timeout`.
    /// Only a plan that `is_shown` inspects the running tasks, because that waits for their hosts.
    ///
    /// # Errors
    ///
    /// Fails if the scheduler rejects the job or its current state does not allow a deploy.
    pub(crate) fn plan(
        &self,
        session: &mut Session<'_, '_>,
        timeout: Option<Duration>,
        is_shown: bool,
    ) -> Outcome<Self> {
        let deployment = Some(self.planned_deployment());
        let wanted = populated(
            session,
            &self.key.cluster,
            self.job.config.clone(),
            deployment,
        )?;
        super::new_defaults::check(session, &self.key, &self.job)?;
        let step = Self {
            completed: runtime(&wanted),
            is_rerun: self.is_rerun,
            deploy_id: self.deploy_id.clone(),
            siblings: self.siblings.clone(),
            application_name: self.application_name.clone(),
            has_default_role: self.has_default_role,
            ..Self::new(self.key.clone(), self.job.clone())
        };
        let mut update = active(session, &step.key)?;
        loop {
            let mut planned = step.clone();
            let result = planned.compare(session, &wanted, update.clone(), timeout, is_shown);
            // A comparison takes several requests. If the update ends in between, their responses do not fit together.
            if update.is_some() {
                let present = active(session, &step.key)?;
                if present != update {
                    update = present;
                    continue;
                }
            }
            return result.map(|()| planned);
        }
    }

    /// Chooses the action for a job whose active update, if any, is `update`.
    fn compare(
        &mut self,
        session: &mut Session<'_, '_>,
        wanted: &TaskConfig,
        update: Option<JobUpdateKey>,
        timeout: Option<Duration>,
        is_shown: bool,
    ) -> Outcome<()> {
        if update.is_none() && self.kind != Kind::Cron {
            self.warnings
                .extend(await_kills(session, &self.key, timeout)?);
        }
        // Read before the comparison, so that a change in between invalidates the plan.
        self.versions = versions(session, &self.key)?;
        let current = current_job(session, &self.key)?;
        let updating = update.as_ref().map(|_| Kind::Service);
        self.check_kind(current.as_ref().map(Kind::of).or(updating))?;
        match self.kind {
            Kind::Service => self.plan_service(session, wanted, update)?,
            Kind::Batch => self.plan_batch(session, wanted)?,
            Kind::Cron => self.plan_cron(current, wanted),
        }
        if let Some(versions) = self.versions.clone().filter(|it| it.is_stopped) {
            self.note_stopped(&versions, wanted);
        }
        self.add_job_warnings(wanted);
        // During a rollback the scheduler would reject the dry run, as it would any update.
        if self.action.is_change() && self.rollback.is_none() {
            self.dry_run(session, is_shown)?;
        } else if self.action == Action::Update && is_shown {
            super::notes::warn_about_files(session, &self.key, Vec::new())?;
        }
        if self.action.is_change() {
            self.collect_update_consequences();
        }
        super::overlap::annotate(session, self)
    }

    /// Returns the job's current version, unless the step creates the job. A version that has failed does not count
    /// either, because one of its warnings may explain the failure.
    pub(crate) fn deployed(&self) -> Option<&JobConfiguration> {
        let is_created = match self.action {
            Action::Create => true,
            // A removed job keeps its versions, but not its application.
            Action::Run | Action::Schedule => self.recorded_application().is_none(),
            _ => false,
        };
        let current = super::current::find_current(self.versions.as_ref()?)?;
        if is_created || current.outcome == Some(VersionOutcome::Failed) {
            return None;
        }
        current.configuration.as_ref()
    }

    /// Adds the lines of the table of warnings. `wanted` is the task as the scheduler has completed it.
    pub(super) fn add_job_warnings(&mut self, wanted: &TaskConfig) {
        let lines = warnings::lines_in_plan(&self.job, wanted, self.deployed());
        self.warnings.extend(lines.warnings);
        self.hints.extend(lines.notes);
    }

    pub(super) fn collect_update_consequences(&mut self) {
        let current = self.versions.as_ref().and_then(current_version);
        let exists = self.action != Action::Create || self.recorded_application().is_some();
        self.major_changes = match current
            .filter(|_| exists)
            .map(|it| runtime_config(wire_runtime(it)))
        {
            Some(Ok(old)) => {
                self.hints.extend(super::new_defaults::notes(&old, self));
                major_changes(&self.key.job, &old, &self.completed)
            }
            _ => public_changes(&RuntimeConfig::default(), &self.completed),
        };
    }

    pub(crate) fn count(&self) -> u32 {
        let fixed = u32::try_from(self.job.config.instance_count).unwrap_or(0);
        self.per_host_count.unwrap_or(fixed)
    }

    /// Returns the request that updates a service.
    pub(crate) fn update(&self) -> Outcome<Update> {
        Ok(Update {
            deployment: Some(self.deployment()),
            ..Update::new(&self.job.config, self.update_settings()?)
        })
    }

    /// Returns the conditions under which the scheduler applies the step.
    pub(crate) fn deployment(&self) -> Deployment {
        Deployment {
            revision: self.versions.as_ref().and_then(|it| it.revision.clone()),
            application: self.application.clone(),
            replaces_data: self.replaces_data,
            id: self.deploy_id.clone(),
            update_settings: self.new_settings.clone(),
            message: None,
            siblings: self.siblings.clone(),
            remaining: self.remaining.clone(),
            has_default_role: self.has_default_role,
        }
    }

    /// Like [`Step::deployment`], for the checks of a plan, which precede the assignment of the application.
    fn planned_deployment(&self) -> Deployment {
        let application = Application {
            name: self.application_name.clone(),
            is_explicit: false,
        };
        Deployment {
            application: Some(application),
            ..self.deployment()
        }
    }

    /// Returns whether two plans saw the same state of the job.
    pub(crate) fn has_same_basis(&self, other: &Self) -> bool {
        let basis = |step: &Self| step.versions.as_ref()?.revision.clone();
        basis(self) == basis(other)
    }

    pub(crate) fn recorded_application(&self) -> Option<&Application> {
        self.versions.as_ref()?.application.as_ref()
    }

    /// Returns the cluster, role and environment.
    pub(crate) fn scope(&self) -> (String, String, String) {
        let ClusterJob { cluster, job } = &self.key;
        (cluster.clone(), job.role().into(), job.environment().into())
    }

    /// Handles a batch job that has succeeded, but whose effect may be gone.
    pub(crate) fn rerun_or_warn(&mut self, reason: &str) {
        if self.job.job["rerun"] == true {
            self.action = Action::Run;
            self.note = Some(format!("runs again, because {reason}"));
            return;
        }
        let job = &self.key.job;
        self.warnings.push(format!(
            "skipped, although {reason}. To run it, add --rerun {job}"
        ));
    }

    fn update_settings(&self) -> Outcome<JobUpdateSettings> {
        self.job
            .update
            .clone()
            .map_err(|reason| configuration_error(&reason.to_string()))
    }

    fn check_kind(&self, current: Option<Kind>) -> Outcome<()> {
        let Some(current) = current.filter(|kind| *kind != self.kind) else {
            return Ok(());
        };
        let key = &self.key;
        Err(CommandError::failure(format!(
            "{key} is a {} job in the cluster, but a {} job in the file. A deploy never changes the kind of a \
             job: run \"aurora job remove {key}\" first, or give the job another name.",
            current.name(),
            self.kind.name(),
        )))
    }

    /// Records that a stopped job will be started, and how it differs from its stopped version.
    fn note_stopped(&mut self, versions: &GetJobVersionsResult, wanted: &TaskConfig) {
        if self.action == Action::Create {
            self.action = Action::Start;
        } else if self.action != Action::Schedule {
            return;
        }
        self.note = Some("the job is currently stopped".to_owned());
        self.fields = self.changes_from(versions, wanted);
    }

    /// Returns the differences from the job's current version.
    pub(super) fn changes_from(
        &self,
        versions: &GetJobVersionsResult,
        wanted: &TaskConfig,
    ) -> Vec<Difference> {
        let fields = current_version(versions).and_then(|old| match self.kind {
            Kind::Cron => cron_job::changes(old, &self.job.config, wanted),
            Kind::Batch | Kind::Service => Some(changes(old.task_config.as_ref()?, wanted)),
        });
        fields.unwrap_or_default()
    }

    fn plan_service(
        &mut self,
        session: &mut Session<'_, '_>,
        wanted: &TaskConfig,
        update: Option<JobUpdateKey>,
    ) -> Outcome<()> {
        let key = &self.key;
        let diff = update_diff(session, &key.cluster, &self.update()?)?;
        let takes_over = diff.takes_over == Some(true);
        let diff = Changes::new(&diff, wanted);
        (self.current_count, self.fields) = (diff.current_count(), diff.fields());
        let count = self.current_count + diff.add.len() - diff.remove.len();
        self.per_host_count = self.completed.is_per_host.then_some(count as u32);
        self.action = if self.current_count == 0 {
            Action::Create
        } else if !diff.update.is_empty() {
            Action::Update
        } else if diff.add.is_empty() && diff.remove.is_empty() {
            Action::Unchanged
        } else {
            Action::Scale
        };
        match update {
            Some(update) => self.plan_with_update(session, wanted, &diff, update, takes_over),
            None => Ok(()),
        }
    }

    fn plan_with_update(
        &mut self,
        session: &mut Session<'_, '_>,
        wanted: &TaskConfig,
        diff: &Changes,
        update: JobUpdateKey,
        takes_over: bool,
    ) -> Outcome<()> {
        use JobUpdateStatus as S;
        let key = &self.key;
        let details = update_details(session, &key.cluster, update.clone())?.unwrap_or_default();
        self.watched_update = details.is_serving.map(|_| update.clone());
        if takes_over {
            self.action = Action::Update;
            self.note = Some("ends the update that is in progress".to_owned());
            return Ok(());
        }
        match status_of(&details) {
            Some(S::RollForwardPaused | S::RollBackPaused) => return Err(paused(key)),
            Some(S::RollForwardAwaitingPulse | S::RollingForward | S::RolledForward) => {
                if !leads_to(&details, diff, wanted, self.count()) {
                    return Err(CommandError::failure(format!(
                        "{key} is being updated to another configuration. Wait with \"aurora update wait {key}\" \
                         or undo it with \"aurora update rollback {key}\", then deploy again."
                    )));
                }
                self.action = Action::AwaitUpdate(update);
                self.note = Some("an update to this configuration is in progress".to_owned());
            }
            _ => {
                // The rollback may still remove instances that match the file now.
                if self.action == Action::Unchanged {
                    self.action = Action::Update;
                }
                self.rollback = Some(update);
                self.note = Some("after the rollback that is in progress".to_owned());
            }
        }
        Ok(())
    }

    fn plan_batch(&mut self, session: &mut Session<'_, '_>, wanted: &TaskConfig) -> Outcome<()> {
        let key = &self.key;
        let tasks = session.tasks_with_configs(key, task_query(&key.job, &[], None))?;
        let count = self.count();
        // Read after the tasks, so that a run that finishes in between appears as either active or succeeded.
        self.versions = versions(session, key)?;
        let has_hooks = session.hooks.apply_to(&self.job);
        let is_wanted = |old: &TaskConfig| {
            let mut old = old.clone();
            // Metadata that a hook added must not make a migration run again.
            if has_hooks {
                old.metadata.retain(|it| wanted.metadata.contains(it));
            }
            is_equivalent(&old, wanted)
        };
        let is_same = |task: &ScheduledTask| config_of(task).is_some_and(is_wanted);
        let is_finished = |task: &ScheduledTask| task.status == Some(ScheduleStatus::Finished);
        let covers_all = |filter: &dyn Fn(&ScheduledTask) -> bool| {
            let matching = tasks.iter().filter(|it| filter(it) && is_same(it));
            let found: BTreeSet<u32> = matching.filter_map(instance_of).collect();
            (0..count).all(|instance| found.contains(&instance))
        };
        let running: Vec<_> = tasks.iter().filter(|it| is_active(it)).collect();
        self.current_count = running.len();
        if !running.is_empty() {
            // Later jobs must not be deployed while a run that they may depend on is active.
            if !running.into_iter().all(is_same)
                || !covers_all(&|it| is_active(it) || is_finished(it))
            {
                return Err(CommandError::failure(format!(
                    "{key} is still running with another configuration or instance count. Wait for it to finish, or \
                     run \"aurora job killall {key}\", then deploy again."
                )));
            }
            self.note = Some("a run of this configuration is in progress".to_owned());
            self.action = Action::AwaitRun(tasks);
        } else if let Some(number) = self.succeeded_version(&is_wanted) {
            self.skip_batch(number);
        } else if self.versions.is_none() && !self.is_rerun && covers_all(&is_finished) {
            self.note = Some("already succeeded".to_owned());
        } else {
            let last = tasks
                .iter()
                .max_by_key(|it| created_at(it))
                .and_then(config_of);
            self.fields = last.map(|it| changes(it, wanted)).unwrap_or_default();
            self.action = Action::Run;
        }
        Ok(())
    }

    /// Finds a matching version that has succeeded. Any retained version counts, not only the last: after going back
    /// from B to A, A's migration must not run again.
    fn succeeded_version(&self, is_wanted: &dyn Fn(&TaskConfig) -> bool) -> Option<i32> {
        let versions = self.versions.as_ref().filter(|_| !self.is_rerun)?;
        let is_same = |old: &JobConfiguration| {
            Kind::of(old) == Kind::Batch
                && old.instance_count == self.job.config.instance_count
                && old.task_config.as_ref().is_some_and(is_wanted)
        };
        let mut succeeded = versions.versions.iter().filter(|it| it.has_succeeded);
        let found = succeeded.find(|it| it.configuration.as_ref().is_some_and(is_same));
        found.map(|version| version.number)
    }

    /// Skips a batch job that has succeeded as version `number`.
    fn skip_batch(&mut self, number: i32) {
        self.note = Some(format!("already succeeded as version {number}"));
        let latest = self.versions.as_ref().and_then(|it| it.versions.first());
        match latest.map(|it| (it.number, it.outcome)) {
            Some((latest, _)) if latest != number => {
                self.rerun_or_warn(&format!("its latest run was of version {latest}"));
            }
            Some((_, Some(VersionOutcome::Succeeded))) => {}
            _ => self.rerun_or_warn("its latest run did not succeed"),
        }
    }

    fn plan_cron(&mut self, current: Option<JobConfiguration>, wanted: &TaskConfig) {
        self.action = Action::Schedule;
        let Some(current) = current else {
            return;
        };
        self.current_count = usize::try_from(current.instance_count).unwrap_or(0);
        match cron_job::changes(&current, &self.job.config, wanted) {
            Some(fields) => self.fields = fields,
            None => self.action = Action::Unchanged,
        }
    }

    /// Runs the checks that happen only on submission: permissions, quota, limits, update settings and cron schedule.
    fn dry_run(&mut self, session: &mut Session<'_, '_>, is_shown: bool) -> Outcome<()> {
        let settings = (self.kind == Kind::Service).then(|| self.update_settings());
        // Any other change stops only the instances beyond the new count.
        let first_stopped = match self.action {
            Action::Update => 0,
            _ => i32::try_from(self.count()).unwrap_or(i32::MAX),
        };
        let request = Request::PopulateJobConfig(Box::new(PopulateJobConfig {
            description: Some(self.job.config.clone()),
            dry_run: Some(true),
            update_settings: settings.transpose()?,
            inspect_from: is_shown.then_some(first_stopped),
            deployment: Some(self.planned_deployment()),
        }));
        let result = session.call_ok(&self.key.cluster, &request, Retry::Always, COMMAND_FAILURE);
        if let Some(ResponseResult::PopulateJobResult(found)) = result? {
            self.misfit = found.misfit.zip(found.misfit_reason.clone());
            for finding in found.into_findings() {
                if finding.kind == Some(FindingKind::TakenOver) {
                    let files = finding.text.unwrap_or_default();
                    self.hints.push(format!(
                        "the new data takes over what the service has written: {files}"
                    ));
                    self.taken_over = Some(files);
                    continue;
                }
                match finding.severity {
                    Some(FindingSeverity::Note) => self.hints.extend(finding.text),
                    Some(FindingSeverity::Warning) | None => self.warnings.extend(finding.text),
                }
            }
        }
        Ok(())
    }
}

/// Waits for tasks that are being killed. They count as active, so a job that was just stopped would look unchanged.
/// Returns a warning instead if there is no `timeout`.
fn await_kills(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    timeout: Option<Duration>,
) -> Outcome<Option<String>> {
    let Some(timeout) = timeout else {
        let stopping = Stopping::Instances.tasks(session, key)?;
        let warning = "this plan counts tasks that are still stopping. A deploy waits for them, so its plan may differ";
        return Ok(stopping.first().map(|_| warning.to_owned()));
    };
    let status = |_: &_| "waiting for killed tasks to exit".to_owned();
    if wait::await_kills(session, key, timeout, Stopping::Instances, status)?.is_none() {
        return Ok(None);
    }
    let message =
        format!("{key} has tasks that are still being killed; see \"aurora job status {key}\"");
    Err(CommandError::new(Exit::Timeout, message))
}

/// Returns whether an active update results in `count` instances of `wanted`. `diff` is the current difference from
/// that state.
fn leads_to(details: &JobUpdateDetails, diff: &Changes, wanted: &TaskConfig, count: u32) -> bool {
    let Some(instructions) = instructions_of(details) else {
        return false;
    };
    let desired = instructions.desired_state.as_ref();
    let config = desired.and_then(|group| group.task.as_ref());
    let kept = numbers(desired.iter().flat_map(|group| &group.instances));
    let initial = numbers(
        instructions
            .initial_state
            .iter()
            .flat_map(|it| &it.instances),
    );
    if is_per_host(wanted) {
        // Hosts may have joined or left since the update started.
        return config.map_or(diff.update.is_empty(), |it| is_equivalent(it, wanted));
    }
    config.is_none_or(|config| is_equivalent(config, wanted))
        && kept.iter().all(|instance| *instance < count)
        && initial.difference(&kept).all(|instance| *instance >= count)
        && diff
            .affected()
            .all(|it| kept.contains(it) || initial.contains(it))
}
