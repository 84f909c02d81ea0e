//! Waits for backup jobs that were started together as a round.

use super::failure::{Failure, output};
use super::watch::Watch;
use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::session::Session;
use crate::task::{changed_at, has_exited, host_of, id_of, is_active, newest};
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A backup may wait for another backup, which may take hours.
const NO_TIMEOUT: Duration = Duration::MAX;

fn has_host(task: &ScheduledTask) -> bool {
    is_active(task) && host_of(task).is_some()
}

/// Waits until none of `jobs` is making a backup. Returns the IDs of all tasks of these jobs.
pub(crate) fn await_idle(
    session: &mut Session<'_, '_>,
    jobs: &[ClusterJob],
) -> Outcome<BTreeSet<String>> {
    let mut earlier = BTreeSet::new();
    let mut remaining = jobs.iter();
    while let Some(key) = remaining.next() {
        let mut watch = Watch::new(session, key, NO_TIMEOUT);
        loop {
            let tasks = watch.poll(session)?;
            earlier.extend(tasks.iter().map(|it| id_of(it).to_owned()));
            let running = Vec::from_iter(tasks.iter().filter(|it| has_host(it)));
            if running.is_empty() {
                break;
            }
            watch.check(session, "waiting for an earlier backup", &running)?;
            watch.pause(session);
            // Check all jobs again: the running backup round may continue with a job that was already checked.
            remaining = jobs.iter();
        }
    }
    Ok(earlier)
}

/// Waits until each job has finished or has failed once, ignoring its `earlier` tasks. Returns the failures.
pub(crate) fn await_round(
    session: &mut Session<'_, '_>,
    jobs: &[ClusterJob],
    earlier: &BTreeSet<String>,
) -> Outcome<BTreeMap<ClusterJob, String>> {
    let mut failures = BTreeMap::new();
    let mut watched = None::<(&ClusterJob, Watch<'_>)>;
    let mut was_idle = false;
    loop {
        let mut busy = Vec::new();
        for key in jobs {
            if failures.contains_key(key) {
                continue;
            }
            let mut tasks = session.all_tasks(key)?;
            tasks.retain(|it| !earlier.contains(id_of(it)));
            if let Some(task) = find_failed_task(&tasks) {
                let failure = Failure::of_task(session, key, task);
                failures.insert(key.clone(), failure.into_error(key, "").message);
            } else if tasks.iter().any(is_active) {
                busy.push((key, tasks));
            } else if tasks.is_empty() {
                failures.insert(key.clone(), format!("{key}: its run was cancelled."));
            }
        }
        // Show the progress of a job that is running on a host.
        busy.sort_by_key(|(_, tasks)| !tasks.iter().any(has_host));
        let Some((key, tasks)) = busy.first() else {
            // Poll once more: the end of one job may have restarted another job that was already polled.
            if !std::mem::replace(&mut was_idle, true) {
                continue;
            }
            return Ok(failures);
        };
        was_idle = false;
        watched.take_if(|it| it.0 != *key);
        let (_, watch) = watched.get_or_insert_with(|| (key, Watch::new(session, key, NO_TIMEOUT)));
        let awaited = Vec::from_iter(tasks.iter().filter(|it| is_active(it)));
        if let Some(obstacle) = watch.check(session, "backing up", &awaited)? {
            let failure = Failure::of_obstacle(session, key, &obstacle);
            failures.insert((*key).clone(), failure.into_error(key, "").message);
        }
        watch.pause(session);
    }
}

/// Returns a task that has failed, or whose instance has ended without success.
fn find_failed_task(tasks: &[ScheduledTask]) -> Option<&ScheduledTask> {
    let is_unsuccessful =
        |it: &&ScheduledTask| !is_active(it) && it.status != Some(ScheduleStatus::Finished);
    let attempt = tasks
        .iter()
        .filter(is_unsuccessful)
        .find(|it| has_exited(it));
    attempt.or_else(|| newest(tasks).into_values().find(is_unsuccessful))
}

/// Returns the end of the output of a job's latest task, with a newline before each line.
pub(crate) fn last_output(session: &mut Session<'_, '_>, key: &ClusterJob) -> String {
    let mut tasks = session.all_tasks(key).unwrap_or_default();
    tasks.retain(|it| !is_active(it));
    match tasks.iter().max_by_key(|it| changed_at(it)) {
        Some(task) => output(session, key, task, None),
        None => String::new(),
    }
}
