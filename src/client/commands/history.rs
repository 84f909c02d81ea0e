//! `aurora job history` and `aurora cron history`: past runs with their duration and outcome. For cron jobs, also
//! skipped runs and the reasons.

use crate::args::{CronHistory, JobHistory};
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::plan::cron_job::CronStatus;
use crate::render::history::{Decision, Run, table};
use crate::render::quantity;
use crate::session::Session;
use crate::task::id_of;
use crate::temporary;
use aurora_thrift::api::ScheduledTask;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Shows the tasks of a job, newest first, and then its builds and runs.
pub(crate) fn job(session: &mut Session<'_, '_>, args: &JobHistory) -> Outcome {
    let spec = args.spec.resolve(session)?;
    let key = &spec.key;
    // COMPAT: JSON output omits builds and runs, because scripts take each item for a task of the job itself.
    let (tasks, mut temporary) = match spec.instances.as_ref() {
        None if !session.ctx.json => session.tasks_and_temporary(key, &[])?,
        instances => (session.tasks(key, &[], instances)?, Vec::new()),
    };
    // A job whose first build has failed has no tasks.
    if !tasks.is_empty() || temporary.is_empty() {
        let runs = tasks.into_iter().map(|task| Run::new(vec![task], None));
        show(session, key, runs.collect(), args.limit)?;
    }
    temporary.truncate(args.limit);
    if let Some(lines) = temporary::listing(&temporary, session.ctx.time().wall()) {
        session.ctx.print_lines(lines);
    }
    Ok(Exit::Ok)
}

/// Returns the scheduler's decisions about recent runs. A failure is only a warning, since the tasks are still useful.
fn decisions(session: &mut Session<'_, '_>, key: &ClusterJob) -> Vec<Decision> {
    match CronStatus::read(session, key) {
        Ok(status) => status.runs,
        Err(error) => {
            let text = format!("Skipped runs are not shown. {error}");
            session.ctx.warn_block(&text);
            Vec::new()
        }
    }
}

/// Shows the runs of a cron job, newest first. All tasks from one trigger form one run.
pub(crate) fn cron(session: &mut Session<'_, '_>, args: &CronHistory) -> Outcome {
    let key = &args.key.resolve(session)?;
    let tasks = session.all_tasks(key)?;
    let decisions = decisions(session, key);
    show(session, key, runs(tasks, decisions), args.limit)
}

/// Describes the part of a job's history that is missing from `tasks`, if there is evidence of one.
pub(super) fn gaps(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    tasks: &[ScheduledTask],
) -> Option<String> {
    // Only a note depends on it, so a failure must not withhold the logs.
    let decisions = CronStatus::read(session, key).unwrap_or_default().runs;
    let total = decisions.iter().map(|it| it.number).max().unwrap_or(0);
    let skipped = decisions
        .iter()
        .filter(|it| it.started_ms.is_none())
        .count();
    let retained = runs(tasks.to_vec(), Vec::new()).len();
    if retained + skipped < total {
        let missing = total - retained;
        let total = quantity(total as u64, "run");
        return Some(format!("{missing} of {total} expired or never started"));
    }
    let ids: BTreeSet<&str> = tasks.iter().map(id_of).collect();
    let mut ancestors = tasks.iter().filter_map(|it| it.ancestor_id.as_deref());
    ancestors
        .any(|id| !ids.contains(id))
        .then(|| "earlier tasks have expired".to_owned())
}

/// Groups tasks into runs and attaches the scheduler's decision to each.
fn runs(tasks: Vec<ScheduledTask>, decisions: Vec<Decision>) -> Vec<Run> {
    let mut parents: BTreeMap<String, String> = BTreeMap::new();
    let mut created_at: BTreeMap<String, i64> = BTreeMap::new();
    for task in &tasks {
        let id = id_of(task).to_owned();
        created_at.insert(id.clone(), first_time(task));
        if let Some(ancestor) = &task.ancestor_id {
            parents.insert(id, ancestor.clone());
        }
    }
    let (started, others): (Vec<_>, Vec<_>) = decisions
        .into_iter()
        .partition(|it| it.started_ms.is_some());
    let started = started
        .into_iter()
        .map(|it| (it.started_ms.unwrap_or_default(), it));
    let mut started: BTreeMap<i64, Decision> = started.collect();
    let mut runs: BTreeMap<i64, Vec<ScheduledTask>> = BTreeMap::new();
    for task in tasks {
        let mut first = id_of(&task).to_owned();
        while let Some(ancestor) = parents
            .get(&first)
            .filter(|id| created_at.contains_key(*id))
        {
            first = ancestor.clone();
        }
        let mut begin = created_at.get(&first).copied().unwrap_or_default();
        if parents.contains_key(&first) {
            // The run's first tasks have been pruned.
            let run = started.range(..=begin).next_back();
            begin = run.map_or(begin, |(started, _)| *started);
        }
        runs.entry(begin).or_default().push(task);
    }
    let with_tasks = runs
        .into_iter()
        .map(|(begin, tasks)| Run::new(tasks, started.remove(&begin)));
    let mut all: Vec<Run> = with_tasks.collect();
    let without = started.into_values().chain(others);
    all.extend(without.map(|decision| Run::new(Vec::new(), Some(decision))));
    all
}

fn first_time(task: &ScheduledTask) -> i64 {
    let times = task.task_events.iter().map(|event| event.timestamp);
    times.min().unwrap_or_default()
}

fn show(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    mut runs: Vec<Run>,
    limit: usize,
) -> Outcome {
    if runs.is_empty() {
        let message = format!("{key} has not run, or its history has been pruned");
        return Err(CommandError::parameter(message));
    }
    runs.sort_by_key(|run| std::cmp::Reverse(run.at()));
    runs.truncate(limit);
    let zone = session.ctx.settings.zone.clone();
    if session.ctx.json {
        let runs: Vec<Value> = runs.iter().map(|run| run.json(&zone)).collect();
        session.ctx.print_pretty(&Value::from(runs));
        return Ok(Exit::Ok);
    }
    let now = session.ctx.time().wall();
    session.ctx.print_lines(table(&runs, now, &zone));
    Ok(Exit::Ok)
}
