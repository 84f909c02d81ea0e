//! Has agents inspect running services, for the notes of `aurora doctor` and the warnings of a plan.
//!
//! Nothing is stored or sent to receivers. A host that is slow or disconnected contributes no results.

use super::Api;
use crate::{ephemeral, timeouts};
use aurora_access::Caller;
use aurora_base::terminal::escape_line;
use aurora_model::{AgentId, JobKey, ReadPolicy, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_net::rt;
use aurora_protocol::inspection::{
    CONFLICT_NOTE, Findings, InspectionCall, InspectionScope, PORTS_NOTE, TASKS_PER_CALL,
};
use aurora_protocol::task_calls::{IDLE_TIMEOUT, TaskCall, TaskResponse};
use aurora_scheduler::bundles::CallAgent;
use aurora_storage::Tables;
use aurora_thrift::api::Problem;
use aurora_thrift::convert;
use aurora_thrift::service::GetProblems;
use smol::lock::Semaphore;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// Limits concurrent inspections, so that they cannot use up all the calls that an agent accepts at a time.
const CONCURRENT_MAX: usize = 16;
/// The number of instances that are inspected while a command waits. A sample suffices, because all instances run the
/// same program.
const SAMPLE_INSTANCES: usize = 8;

pub(super) type Inspected<'a> = (&'a ScheduledTask, Findings);

pub(super) struct Inspector {
    call: Arc<CallAgent>,
    permits: Semaphore,
}

impl fmt::Debug for Inspector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Inspector")
    }
}

impl Inspector {
    /// Returns the results in the order of their instances.
    async fn inspect<'a>(
        &self,
        mut tasks: Vec<&'a ScheduledTask>,
        scope: InspectionScope,
    ) -> Vec<Inspected<'a>> {
        let Ok(_permit) = rt::timeout(timeouts::INSPECTION, self.permits.acquire()).await else {
            return Vec::new();
        };
        // Inspect the first instances of all jobs first, so that one large job cannot use up a host's time limit.
        tasks.sort_by_key(|it| it.instance);
        let mut by_agent = BTreeMap::<&AgentId, Vec<String>>::new();
        for task in &tasks {
            if let Some(agent) = &task.agent {
                by_agent.entry(agent).or_default().push(task.id.to_string());
            }
        }
        let mut calls = Vec::new();
        for (agent, mut ids) in by_agent {
            ids.truncate(TASKS_PER_CALL);
            let call = request_inspection(Arc::clone(&self.call), agent.clone(), ids, scope);
            // Time out here: the call's own timeout would close the connection, which logs and commands share.
            calls.push((
                agent,
                rt::spawn("inspection", rt::timeout(timeouts::INSPECTION, call)),
            ));
        }
        let mut results = BTreeMap::new();
        for (agent, call) in calls {
            let found = call.join().await.ok().flatten().unwrap_or_default();
            results.extend(found.into_iter().map(|it| ((agent, it.task.clone()), it)));
        }
        let with_result = |task: &'a ScheduledTask| {
            let found = results.remove(&(task.agent.as_ref()?, task.id.to_string()))?;
            Some((task, found))
        };
        tasks.into_iter().filter_map(with_result).collect()
    }
}

async fn request_inspection(
    call: Arc<CallAgent>,
    agent: AgentId,
    tasks: Vec<String>,
    scope: InspectionScope,
) -> Option<Vec<Findings>> {
    let request = TaskCall::Inspect(InspectionCall { tasks, scope });
    let bytes = call(agent, request.encode(), IDLE_TIMEOUT).await.ok()?;
    match TaskResponse::decode(&bytes).ok()? {
        TaskResponse::Found(found) => Some(found),
        _ => None,
    }
}

impl Api {
    /// Enables the inspection of running services.
    #[must_use]
    pub fn with_inspection(mut self, call: CallAgent) -> Self {
        let call = Arc::new(call);
        let permits = Semaphore::new(CONCURRENT_MAX);
        self.inspector = Some(Arc::new(Inspector { call, permits }));
        self
    }

    /// Returns the notes on the services that `caller` may read and that `args` selects.
    pub(super) async fn inspection_notes(
        &self,
        caller: &Caller,
        tables: &Tables,
        args: &GetProblems,
    ) -> Vec<Problem> {
        let Some(inspector) = &self.inspector else {
            return Vec::new();
        };
        let only = convert::job_key(args.job.as_ref()).ok();
        let jobs = match &only {
            Some(job) => vec![job],
            None => tables.jobs_from(None).map(|it| it.0).collect(),
        };
        // A failing authorizer must not hide the problems of the cluster.
        let Ok(hidden) = self.hidden(caller, jobs.clone()).await else {
            return Vec::new();
        };
        let mut tasks = Vec::new();
        for job in jobs.into_iter().filter(|it| !hidden.contains(*it)) {
            // The notes name the files of the tasks.
            if caller.is_authenticated()
                || self
                    .access
                    .shows_output(ReadPolicy::Public, caller, job)
                    .await
            {
                tasks.extend(running_services(tables, job));
            }
        }
        if !args.instances.is_empty() {
            let selected = BTreeSet::from_iter(args.instances.iter().map(|it| i64::from(*it)));
            tasks.retain(|it| selected.contains(&i64::from(it.instance)));
        }
        let scope = if only.is_some() {
            tasks.sort_by_key(|it| it.instance);
            tasks.truncate(SAMPLE_INSTANCES);
            InspectionScope::Files
        } else {
            InspectionScope::FilesAndLibraries
        };
        let mut by_job = BTreeMap::<_, Vec<_>>::new();
        for (task, found) in inspector.inspect(tasks, scope).await {
            by_job.entry(task.job()).or_default().push((task, found));
        }
        let mut notes = Vec::new();
        for results in by_job.values() {
            notes.extend(ephemeral::ephemeral_data_note(results, None));
            notes.extend(conflict_note(results));
            notes.extend(ephemeral::incomplete_search_note(results));
            // The remedy for a replaced library is a restart, which a job with a missing program would not survive.
            notes.extend(missing_path_note(results).or_else(|| library_note(results)));
            notes.extend(ports_note(results));
        }
        notes
    }

    /// Returns a plan's findings about the files of the tasks that it stops: the tasks from instance `first` on. The
    /// job then has `count` instances of the `next` configuration.
    pub(super) async fn plan_files(
        &self,
        tables: &Tables,
        next: &TaskConfig,
        first: u32,
        count: u32,
    ) -> PlannedFiles {
        let Some(inspector) = &self.inspector else {
            return PlannedFiles::default();
        };
        let mut tasks = running_services(tables, &next.job);
        if tasks.is_empty() {
            return PlannedFiles {
                warning: ephemeral::uncopied_files_warning(tables, next),
                ..PlannedFiles::default()
            };
        }
        tasks.retain(|it| it.instance >= first);
        let mut results = inspector.inspect(tasks, InspectionScope::Files).await;
        let forecast = self.forecast(tables).ok();
        let mut taken_over = BTreeSet::new();
        let mut sources = Vec::new();
        for (task, found) in &mut results {
            found
                .ephemeral_paths
                .retain(|it| !next.runtime.is_disposable(Path::new(&it.path)));
            if let Some(forecast) = forecast.as_ref().filter(|_| task.instance < count) {
                let seeded =
                    ephemeral::take_seeded_paths(found, &forecast.seeded_paths(task, next));
                if !seeded.is_empty() {
                    sources.push(&task.id);
                }
                taken_over.extend(seeded);
            }
        }
        let found = ephemeral::ephemeral_data_note(&results, Some((next, count)));
        let mut texts = Vec::new();
        for note in found
            .into_iter()
            .chain(ephemeral::incomplete_search_note(&results))
        {
            texts.push(format!(
                "{}. {}",
                note.detail.unwrap_or_default(),
                note.remedy.unwrap_or_default()
            ));
        }
        PlannedFiles {
            closed_ports: closed_ports_warning(&results, next)
                .filter(|_| self.scheduler.view().closes_task_ports),
            warning: (!texts.is_empty()).then(|| texts.join(" Also, ")),
            taken_over: sources.first().map(|task| {
                let others = if sources.len() > 1 { " and others" } else { "" };
                format!(
                    "{}, from task {task}{others}",
                    ephemeral::describe_all(&taken_over)
                )
            }),
        }
    }
}

/// What becomes of the files that a job's tasks have written outside its data.
#[derive(Default)]
pub(super) struct PlannedFiles {
    /// Describes the files that are lost.
    pub(super) warning: Option<String>,
    /// Lists the files that are copied into new data directories.
    pub(super) taken_over: Option<String>,
    /// Names the open ports of those tasks that the next ones will have closed.
    pub(super) closed_ports: Option<String>,
}

fn closed_ports_warning(results: &[Inspected<'_>], next: &TaskConfig) -> Option<String> {
    let is_closed = |port: &&u16| {
        next.runtime.closes_other_ports && next.runtime.targets().all(|it| it != **port)
    };
    let mut ports = BTreeSet::new();
    for (task, found) in results {
        // A named port gets a new number with every task, so no client relies on it.
        let fixed = found
            .undeclared_ports
            .iter()
            .filter(|it| task.ports.values().all(|named| named != *it));
        ports.extend(fixed.filter(is_closed));
    }
    let first: u16 = *ports.first()?;
    Some(format!(
        "this closes port {} to machines outside the cluster, because the job does not expose it. To keep it open, add \
         Expose('NAME', {first}, target={first}, public=True)",
        Vec::from_iter(ports.iter().map(u16::to_string)).join(", ")
    ))
}

/// Returns a job's running service tasks. Other tasks end by themselves, and are not expected to keep their files.
fn running_services<'a>(tables: &'a Tables, job: &'a JobKey) -> Vec<&'a ScheduledTask> {
    let tasks = tables.active_tasks_of_job(job).map(|it| &**it);
    tasks
        .filter(|it| it.config.is_service && it.status == ScheduleStatus::Running)
        .collect()
}

fn missing_path_note(results: &[Inspected<'_>]) -> Option<Problem> {
    let (task, path) = results
        .iter()
        .find_map(|it| Some((it.0, it.1.missing_path.as_ref()?)))?;
    let summary = "cannot start again after a restart, a crash or a reboot";
    let detail = format!(
        "instance {} uses {}, which no longer exists on {}",
        task.instance,
        escape_line(path),
        task.host.as_deref().unwrap_or_default()
    );
    let remedy = "Keep it running until you have put that back, or deploy a version that does not need it. If a build \
                  refers to it, use 'aurora deploy --rebuild'. Dump a database while its old server still runs.";
    Some(note(
        "cannot_restart",
        task.job(),
        summary,
        detail,
        remedy.to_owned(),
    ))
}

fn conflict_note(results: &[Inspected<'_>]) -> Option<Problem> {
    let (task, found) = results.iter().find(|it| it.1.conflict_count > 0)?;
    let job = task.job();
    let mut names = Vec::from_iter(found.conflicts.iter().map(|it| escape_line(it)));
    let unnamed = found.conflict_count.saturating_sub(names.len());
    if unnamed > 0 {
        names.push(format!("{unnamed} more"));
    }
    let summary = "does not have its release's version of some files";
    let detail = format!(
        "both the program and a release have changed {}, so the program's version stays",
        names.join(", ")
    );
    let remedy = "If the program's version is data, such as a database or its journal, take the file out of the \
                  release. If it is only a cache, list it in the job's disposable. Otherwise stop the job, and replace \
                  it as kept-directory.md in the manual shows.";
    Some(note(CONFLICT_NOTE, job, summary, detail, remedy.to_owned()))
}

fn library_note(results: &[Inspected<'_>]) -> Option<Problem> {
    let (task, path) = results
        .iter()
        .find_map(|it| Some((it.0, it.1.replaced_library.as_ref()?)))?;
    let job = task.job();
    let instance = task.instance;
    let summary = "still runs a library or program that has been replaced";
    let host = task.host.as_deref().unwrap_or_default();
    let detail = format!(
        "instance {instance} on {host} uses the old {}",
        escape_line(path)
    );
    let remedy = if results.iter().any(|it| it.1.user_data().is_some()) {
        format!("Save its data, which a restart loses. Then run 'aurora restart {job}'.")
    } else {
        format!(
            "Run 'aurora restart {job}'. If its build needs a version that is gone, use \
             'aurora deploy --rebuild' instead."
        )
    };
    Some(note("library_replaced", job, summary, detail, remedy))
}

fn ports_note(results: &[Inspected<'_>]) -> Option<Problem> {
    let (task, found) = results
        .iter()
        .find(|it| !it.1.undeclared_ports.is_empty())?;
    let ports = &found.undeclared_ports;
    let host = task.host.as_deref().unwrap_or_default();
    let detail = format!(
        "instance {} on {host} listens on {}, which its job does not expose, so only a firewall closes it",
        task.instance,
        Vec::from_iter(ports.iter().map(u16::to_string)).join(", ")
    );
    // A named port gets a new number with every task, so refer to it by name.
    let expose = match task.ports.iter().find(|it| *it.1 == ports[0]) {
        Some((name, _)) => format!("Expose('{}', PORT)", escape_line(name)),
        None => format!("Expose('NAME', {0}, target={0})", ports[0]),
    };
    let remedy = format!(
        "Make it listen on 127.0.0.1, or add {expose}, which closes it to other machines unless it has public=True. \
         For who can connect then, see expose.md."
    );
    let summary = "has a port that is open to other machines";
    Some(note(PORTS_NOTE, task.job(), summary, detail, remedy))
}

pub(super) fn note(
    kind: &str,
    job: &JobKey,
    summary: &str,
    detail: String,
    remedy: String,
) -> Problem {
    Problem {
        kind: Some(kind.to_owned()),
        subject_type: Some("job".to_owned()),
        subject: Some(job.to_string()),
        summary: Some(format!("{job} {summary}")),
        detail: Some(detail),
        remedy: Some(remedy),
        ..Problem::default()
    }
}

/// Merges each note into the matching problem. The note replaces the problem's detail and remedy, which cannot name
/// tasks or paths.
pub(super) fn merge_notes_into_problems(problems: &mut [Problem], notes: &mut Vec<Problem>) {
    for problem in problems {
        let is_same = |it: &Problem| (&it.kind, &it.subject) == (&problem.kind, &problem.subject);
        if let Some(at) = notes.iter().position(is_same) {
            let note = notes.remove(at);
            problem.detail = note.detail;
            problem.remedy = note.remedy;
        }
    }
}
