//! Job and update actions in the web UI.

use super::confirm::{self, ActionNames, Change};
use super::layout::Context;
use super::links::{crumbs, job_of, job_path, update_path};
use super::{job_versions, text};
use aurora_access::Requirement;
use aurora_middleware::path;
use aurora_middleware::state::Shared;
use aurora_model::{InstanceId, JobKey, UpdateKey, UpdateStatus};
use aurora_storage::Tables;
use futures_lite::future::block_on;
use maud::{Markup, html};
use serde_json::{Value, json};
use tide::{Request, Response};

/// Far longer than any update ID. Pages repeat the field.
const UPDATE_ID_BYTES_MAX: usize = 256;

/// An action on a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobAction {
    Abort,
    Kill,
    Pause,
    Restart,
    Resume,
    Revert,
    RollBack,
    RollingRestart,
    Run,
    Scale,
    Start,
    Stop,
}

impl JobAction {
    const ALL: [Self; 12] = [
        Self::Abort,
        Self::Kill,
        Self::Pause,
        Self::Restart,
        Self::Resume,
        Self::Revert,
        Self::RollBack,
        Self::RollingRestart,
        Self::Run,
        Self::Scale,
        Self::Start,
        Self::Stop,
    ];

    const fn names(self) -> ActionNames {
        let (query, title, method) = match self {
            Self::Abort => ("abort", "Abort", "abortJobUpdate"),
            Self::Kill => ("kill", "Kill", "killTasks"),
            Self::Pause => ("pause", "Pause", "pauseJobUpdate"),
            Self::Restart => ("restart", "Restart", "restartShards"),
            Self::Resume => ("resume", "Resume", "resumeJobUpdate"),
            Self::Revert => ("revert", "Revert", "revertJob"),
            Self::RollBack => ("rollback", "Roll back", "rollbackJobUpdate"),
            Self::RollingRestart => ("rolling-restart", "Restart", "restartJob"),
            Self::Run => ("run", "Run now", "startCronJob"),
            Self::Scale => ("scale", "Scale", "scaleJob"),
            Self::Start => ("start", "Start", "startJob"),
            Self::Stop => ("stop", "Stop", "stopJob"),
        };
        ActionNames {
            query,
            title,
            method,
        }
    }

    fn parse(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|action| action.names().query == name)
    }

    const fn is_of_update(self) -> bool {
        matches!(
            self,
            Self::Abort | Self::Pause | Self::Resume | Self::RollBack
        )
    }
}

/// An action and its target.
#[derive(Clone, Debug)]
struct JobChange {
    action: JobAction,
    job: JobKey,
    /// A single instance, or `None` for all instances.
    instance: Option<InstanceId>,
    /// The update ID, for actions on an update.
    update: Option<String>,
    /// The target of a revert.
    version: Option<u32>,
    /// The instance count to scale to. The confirmation page asks for it.
    count: Option<u32>,
}

impl JobChange {
    /// Parses a query or form. Returns `None` if it is incomplete or invalid.
    fn read(job: &JobKey, fields: &str) -> Option<Self> {
        let field = |name| path::form(fields, name).filter(|value| !value.is_empty());
        let plan = Self {
            action: JobAction::parse(&field("do")?)?,
            job: job.clone(),
            instance: match field("instance") {
                Some(number) => Some(number.parse().ok()?),
                None => None,
            },
            update: field("update").filter(|id| id.len() <= UPDATE_ID_BYTES_MAX),
            version: field("version").and_then(|number| number.parse().ok()),
            count: field("count").and_then(|number| number.parse().ok()),
        };
        let is_complete = plan.action.is_of_update() == plan.update.is_some()
            && (plan.action == JobAction::Revert) == plan.version.is_some();
        is_complete.then_some(plan)
    }

    /// Describes the effect of the action.
    fn summary(&self, tables: &Tables) -> String {
        let job = &self.job;
        let all = tables.job(job).map_or(0, |tasks| tasks.active_count());
        let instances = match self.instance {
            Some(instance) => format!("Instance {instance}"),
            None => format!("All {}", text::count(all, "instance", "instances")),
        };
        match self.action {
            JobAction::Abort => format!(
                "The update of {job} will stop immediately. Some instances will run the new configuration and others \
                 the old one."
            ),
            JobAction::Kill => {
                format!("{instances} of {job} will be killed and not restarted.")
            }
            JobAction::Pause => {
                format!(
                    "The update of {job} will not change any more instances until it is resumed."
                )
            }
            JobAction::Restart if self.instance.is_some() => {
                format!("{instances} of {job} will be killed and restarted.")
            }
            JobAction::Restart => format!(
                "{instances} of {job} will be killed simultaneously and restarted, causing downtime. Use \
                 \u{201c}aurora job restart\u{201d} to restart them in batches."
            ),
            JobAction::Resume => {
                format!("The update of {job} will continue with the next instances.")
            }
            JobAction::Revert => format!(
                "{job} will be reverted to the configuration of version {}. Running instances of a service are \
                 replaced by a rolling update. The instance count stays. So do the values of secrets, unless they \
                 are the only difference.",
                self.version.unwrap_or_default()
            ),
            JobAction::RollBack => format!(
                "The updated instances of {job} will be rolled back to their previous configuration."
            ),
            JobAction::RollingRestart => format!(
                "The tasks of {job} will be replaced. If its deploys switch traffic, the old tasks serve until the new \
                 ones are ready. Otherwise one instance is down at a time. The restart ends if a new task fails. The \
                 version and secret values are not changed."
            ),
            JobAction::Run => {
                format!("A run of {job} will start now, in addition to its scheduled runs.")
            }
            JobAction::Scale => format!(
                "{job} will have this number of instances. Scaling down kills the highest instances and keeps their \
                 data. The next deploy restores the number in the job file."
            ),
            JobAction::Start => format!("{job} will start again with its current version."),
            JobAction::Stop => format!(
                "All tasks of {job} will be killed, no new ones will start, and an active update is aborted. Its \
                 versions and data are kept, so it can be started again."
            ),
        }
    }
}

impl Change for JobChange {
    fn parse(request: &Request<Shared>, fields: &str) -> tide::Result<Option<Self>> {
        Ok(job_of(request)?
            .ok()
            .and_then(|job| Self::read(&job, fields)))
    }

    fn names(&self) -> ActionNames {
        self.action.names()
    }

    fn subject(&self) -> &str {
        self.job.name()
    }

    fn consequence(&self, context: &Context) -> Markup {
        let preview = |number| job_versions::revert_preview(context, &self.job, number);
        html! {
            p.lead { (self.summary(&context.tables)) }
            (self.version.and_then(preview).unwrap_or_default())
        }
    }

    fn inputs(&self, context: &Context) -> Markup {
        let record = context.tables.job_record(&self.job);
        html! {
            @if self.action == JobAction::Scale {
                label for="count" { "Instances" }
                input #count type="number" name="count" min="0" required
                    value=[record.map(|it| context.tables.desired_count(&it))];
            }
        }
    }

    fn input_error(&self) -> Option<&'static str> {
        let is_missing = self.action == JobAction::Scale && self.count.is_none();
        is_missing
            .then_some("Enter the number of instances in digits, such as 3. Nothing was changed.")
    }

    fn requirement(&self) -> Requirement<'_> {
        Requirement::Job {
            method: self.action.names().method,
            job: &self.job,
        }
    }

    fn result_path(&self) -> String {
        let job = job_path(&self.job);
        match (&self.update, self.instance) {
            (Some(id), _) => update_path(&UpdateKey {
                job: self.job.clone(),
                id: id.as_str().into(),
            }),
            (None, Some(instance)) => format!("{job}/{instance}"),
            (None, None) => job,
        }
    }

    fn crumbs(&self) -> Vec<(String, Option<String>)> {
        crumbs(&self.job, None)
    }

    fn parameters(&self, tables: &Tables) -> Value {
        let key = json!({
            "role": self.job.role(), "environment": self.job.environment(), "name": self.job.name(),
        });
        let active = tables
            .active_tasks_of_job(&self.job)
            .map(|task| task.instance);
        match (self.action, self.instance) {
            (
                JobAction::RollingRestart | JobAction::Run | JobAction::Start | JobAction::Stop,
                _,
            ) => json!({ "job": key }),
            (JobAction::Scale, _) => json!({"job": key, "instanceCount": self.count}),
            (JobAction::Revert, _) => json!({"job": key, "version": self.version}),
            (JobAction::Kill, one) => {
                json!({"job": key, "instances": Vec::from_iter(one), "message": "From the web page"})
            }
            (JobAction::Restart, Some(one)) => json!({"job": key, "shardIds": [one]}),
            (JobAction::Restart, None) => {
                json!({"job": key, "shardIds": active.collect::<Vec<_>>()})
            }
            _ => json!({"key": {"job": key, "id": self.update}, "message": "From the web page"}),
        }
    }
}

/// Renders buttons for the `actions` that the caller is permitted to use. `target` is appended to their query.
fn buttons(context: &Context, job: &JobKey, actions: &[JobAction], target: &str) -> Markup {
    let caller = &context.caller;
    let is_offered = |it: &&JobAction| offers(context, job, **it);
    let offered: Vec<_> = actions.iter().filter(is_offered).collect();
    html! {
        @if !offered.is_empty() {
            p.actions { @for action in offered {
                a.button href={
                    (job_path(job)) "?do=" (action.names().query) (target)
                    @if *action == JobAction::Revert && let Some(number) = job_versions::revert_target(context, job) {
                        "&version=" (number)
                    }
                } { (action.names().title) } " "
            } }
        } @else if !actions.is_empty() {
            p.soft {
                @if caller.is_authenticated() { "User " (caller.name()) " does not have permission to change this job." }
                @else { "To change this job from the browser, open the web UI with " code { "aurora ui" } "." }
            }
        }
    }
}

/// Renders the buttons for a job, or for one of its instances.
pub(super) fn for_job(
    context: &Context,
    job: &JobKey,
    actions: &[JobAction],
    instance: Option<InstanceId>,
) -> Markup {
    let target = instance.map(|number| format!("&instance={number}"));
    buttons(context, job, actions, &target.unwrap_or_default())
}

/// Renders the buttons that apply to an update in the given state.
pub(super) fn for_update(context: &Context, key: &UpdateKey, status: UpdateStatus) -> Markup {
    let actions: &[JobAction] = match status {
        _ if !status.is_active() => &[],
        UpdateStatus::RollingBack | UpdateStatus::RollBackAwaitingPulse => {
            &[JobAction::Pause, JobAction::Abort]
        }
        UpdateStatus::RollBackPaused => &[JobAction::Resume, JobAction::Abort],
        UpdateStatus::RollForwardPaused => {
            &[JobAction::Resume, JobAction::RollBack, JobAction::Abort]
        }
        _ => &[JobAction::Pause, JobAction::RollBack, JobAction::Abort],
    };
    let target = format!("&update={}", path::encode(&key.id));
    buttons(context, &key.job, actions, &target)
}

/// Whether to offer the caller an action on `job`.
pub(super) fn offers(context: &Context, job: &JobKey, action: JobAction) -> bool {
    let access = &context.app.config.access;
    // Pages are rendered on a blocking thread.
    block_on(access.offers(&context.caller, action.names().method, job))
}

/// Returns the confirmation page, if the query requests a change.
pub(super) async fn confirmation(request: &Request<Shared>) -> tide::Result<Option<Response>> {
    confirm::page::<JobChange>(request).await
}

/// Handles the form of a confirmation page.
pub async fn act(request: Request<Shared>) -> tide::Result {
    confirm::submit::<JobChange>(request).await
}
