//! Aggregates for job lists, computed from the tables without scanning every task.

use super::layout::Context;
use aurora_api::health::{CauseKind, JobHealth, JobStates};
use aurora_base::format;
use aurora_model::{CronRun, JobCondition, JobKey, Problem, Resources, ScheduleStatus};
use aurora_policy::quota::Consumption;
use aurora_scheduler::usage::Amounts;
use aurora_storage::{JobKind, Tables};
use maud::{Markup, html};
use std::collections::{BTreeMap, HashMap};

/// Severity of a task state, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Needs attention: failed, lost or partitioned.
    Bad,
    /// Waiting for a host.
    Waiting,
    /// In transition between states.
    Transitioning,
    /// Running.
    Good,
    /// Terminated normally.
    Done,
}

impl Severity {
    pub(super) fn of(status: ScheduleStatus) -> Self {
        match status {
            ScheduleStatus::Failed | ScheduleStatus::Lost | ScheduleStatus::Partitioned => {
                Self::Bad
            }
            ScheduleStatus::Finished | ScheduleStatus::Killed => Self::Done,
            ScheduleStatus::Running => Self::Good,
            ScheduleStatus::Assigned
            | ScheduleStatus::Draining
            | ScheduleStatus::Killing
            | ScheduleStatus::Preempting
            | ScheduleStatus::Restarting
            | ScheduleStatus::Starting => Self::Transitioning,
            ScheduleStatus::Init | ScheduleStatus::Pending | ScheduleStatus::Throttled => {
                Self::Waiting
            }
        }
    }

    /// Returns the CSS class.
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Done => "done",
            Self::Good => "good",
            Self::Transitioning => "moving",
            Self::Waiting => "waiting",
        }
    }
}

pub(super) fn kind_of(tables: &Tables, job: &JobKey) -> JobKind {
    if tables.cron_job(job).is_some() {
        return JobKind::Cron;
    }
    let record = tables.job_record(job);
    record.map_or(JobKind::Batch, |it| it.current().kind())
}

/// A group of job states, by which lists are filtered. Those that need attention sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    Broken,
    Waiting,
    Running,
    /// A cron job between its runs.
    Scheduled,
    Ended,
    /// Listed only on request.
    Removed,
}

impl Group {
    pub(super) const ALL: [Self; 6] = [
        Self::Broken,
        Self::Waiting,
        Self::Running,
        Self::Scheduled,
        Self::Ended,
        Self::Removed,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Broken => "broken",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Scheduled => "scheduled",
            Self::Ended => "ended",
            Self::Removed => "removed",
        }
    }

    pub(super) fn of(health: &JobHealth) -> Self {
        use JobCondition as C;
        match health.condition {
            C::Degraded if health.causes[0].kind == CauseKind::Pending => Self::Waiting,
            C::CrashLoop | C::NeverReady | C::Failed | C::Down | C::Failing | C::Degraded => {
                Self::Broken
            }
            C::Pending | C::Starting | C::Stopping => Self::Waiting,
            C::Deploying | C::MixedVersions | C::Recovering | C::Healthy => Self::Running,
            C::Scheduled => Self::Scheduled,
            C::Succeeded | C::ScaledToZero | C::Stopped => Self::Ended,
            C::Killed => Self::Removed,
        }
    }
}

/// Renders the state of a job as a colored label.
pub(super) fn state_chip(health: &JobHealth) -> Markup {
    let severity = match Group::of(health) {
        Group::Broken => Severity::Bad,
        Group::Waiting => Severity::Waiting,
        Group::Running if health.condition == JobCondition::Healthy => Severity::Good,
        Group::Running => Severity::Transitioning,
        Group::Scheduled | Group::Ended | Group::Removed => Severity::Done,
    };
    let name = health.condition.name();
    html! { span class={ "chip " (severity.class()) } data-state=(name) { (name.replace('_', " ")) } }
}

impl Context {
    pub(super) fn job_states(&self) -> JobStates<'_> {
        let (usage, open) = (
            &self.app.config.usage,
            self.problems.iter().map(Problem::key),
        );
        JobStates::new(self.now, &self.tables, &self.view, usage, open)
    }
}

/// Summary of a job.
#[derive(Clone, Debug)]
pub(super) struct JobRow {
    pub(super) key: JobKey,
    pub(super) health: JobHealth,
    pub(super) group: Group,
    pub(super) waiting: usize,
    pub(super) used: Usage,
    /// The last run of a cron job.
    pub(super) run: Option<CronRun>,
}

/// The CPU and memory that tasks use. Mesos reports no usage, so there it is what they reserve.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) cpu_milli: u64,
    pub(super) memory_bytes: u64,
}

impl Usage {
    fn of_job(context: &Context, job: &JobKey) -> Self {
        let config = &context.app.config;
        let amounts = if config.uses_mesos {
            context.tables.job(job).map(|it| sum(it.usage()).into())
        } else {
            config.usage.read(|it| Some(it.job(job)?.totals.used))
        };
        let amounts: Amounts = amounts.unwrap_or_default();
        Self {
            cpu_milli: amounts.cpu_milli,
            memory_bytes: amounts.memory_bytes,
        }
    }

    /// Returns the titles of the two columns.
    pub(super) fn titles(context: &Context) -> [&'static str; 2] {
        if context.app.config.uses_mesos {
            ["Cores reserved", "Memory reserved"]
        } else {
            ["Cores used", "Memory used"]
        }
    }

    pub(super) fn cells(self, context: &Context) -> Markup {
        let [cpu, memory] = Self::titles(context);
        let cores = self.cpu_milli as f64 / 1000.0;
        // A running task always uses memory, so zero means that no usage was reported.
        let is_known = self.memory_bytes > 0;
        html! {
            td.number data-label=(cpu) { @if is_known { (format!("{cores:.2}")) } @else { "-" } }
            td.number data-label=(memory) { @if is_known { (format::bytes(self.memory_bytes)) } @else { "-" } }
        }
    }
}

/// Returns the total resources of a job's tasks, excluding executors.
fn sum(used: &Consumption) -> Resources {
    let prod = used.prod_shared.plus(used.prod_dedicated);
    prod.plus(used.non_prod_shared)
        .plus(used.non_prod_dedicated)
}

/// Summarizes the jobs that `is_wanted` selects, ordered by key.
pub(super) fn rows(context: &Context, is_wanted: impl Fn(&JobKey) -> bool) -> Vec<JobRow> {
    let (tables, states) = (&context.tables, context.job_states().for_all_jobs());
    // Request fresh usage reports. They arrive in time for the page's next refresh.
    context.app.config.usage.refresh();
    let mut waiting = HashMap::<_, usize>::new();
    for group in &context.view.pending {
        *waiting.entry(&group.config.job).or_default() += group.tasks.len();
    }
    let row = |key: &JobKey| {
        let health = states.of_key(key);
        JobRow {
            key: key.clone(),
            group: Group::of(&health),
            health,
            waiting: waiting.get(key).copied().unwrap_or(0),
            used: Usage::of_job(context, key),
            run: tables.cron_job(key).and_then(|it| it.runs.last().cloned()),
        }
    };
    let keys = states.keys().into_iter();
    keys.filter(|key| is_wanted(key)).map(row).collect()
}

/// Summary of a role.
#[derive(Clone, Debug, Default)]
pub(super) struct RoleRow {
    pub(super) jobs: usize,
    pub(super) active: usize,
    pub(super) broken: usize,
    pub(super) waiting: usize,
    pub(super) used: Usage,
}

/// Summarizes every role that has a job, a cron job or a quota.
pub(super) fn roles(tables: &Tables, jobs: &[JobRow]) -> BTreeMap<String, RoleRow> {
    let mut rows: BTreeMap<String, RoleRow> = BTreeMap::new();
    for (role, _) in tables.quotas() {
        rows.entry(role.clone()).or_default();
    }
    for job in jobs.iter().filter(|it| it.group != Group::Removed) {
        let key = &job.key;
        let row = match rows.get_mut(key.role()) {
            Some(row) => row,
            None => rows.entry(key.role().to_owned()).or_default(),
        };
        row.jobs += 1;
        row.active += job.health.active;
        row.broken += usize::from(job.group == Group::Broken);
        row.waiting += job.waiting;
        row.used.cpu_milli += job.used.cpu_milli;
        row.used.memory_bytes += job.used.memory_bytes;
    }
    rows
}
