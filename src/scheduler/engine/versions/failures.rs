//! Prevents a revert from selecting a version that passed its update, but was failing when it was replaced.

use super::apply;
use crate::Engine;
use crate::step::Step;
use crate::updates::processes::failed_process;
use aurora_base::clock::Now;
use aurora_model::{JobKey, ScheduleStatus, ScheduledTask, TaskId};
use aurora_policy::update::is_same_config;
use aurora_protocol::usage::{
    FAILURE_WINDOW, FailingVersions, LOOP_FAILURES, ProcessFailure, STABLE_RUN, stable_uptime,
};
use aurora_storage::{JobKind, JobRecord, JobVersion, Reply, VersionOp};
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

impl Engine {
    /// Remembers a crash loop within a task, which leaves no trace in the tables.
    pub(crate) fn record_process_loop(
        &mut self,
        now: Now,
        task: &TaskId,
        failure: &ProcessFailure,
    ) {
        let loops = &mut self.context.process_loops;
        if let Some(task) = self
            .head
            .task(task)
            .filter(|it| failure.is_loop() && failed_process(it, failure).is_some())
        {
            let report = (Arc::clone(&task.config), now.mono + STABLE_RUN);
            if loops.insert(task.job().clone(), report).is_none() {
                loops.retain(|_, (_, until)| *until > now.mono);
            }
        }
    }

    /// Records the versions whose requests are failing, which the tables do not show.
    pub(crate) fn record_failing_versions(&mut self, jobs: FailingVersions) {
        let failing = &mut self.context.failing_versions;
        for (job, version) in jobs {
            match version {
                Some(version) => failing.insert(job, version),
                None => failing.remove(&job),
            };
        }
        failing.retain(|job, _| self.head.stored_record(job).is_some());
    }
}

/// Judges a version that is being replaced.
pub(super) fn demote_if_failing(step: &mut Step<'_>, version: &JobVersion) {
    let reported = step.context.process_loops.get(&version.job.key);
    let has_loop = reported.is_some_and(|(config, until)| {
        *until > step.now.mono && is_same_config(&version.job.task, config)
    });
    if version.is_good
        && version.kind() == JobKind::Service
        && (has_loop || is_failing(step, version))
    {
        set_good(step, version.clone(), false);
    } else if step.context.failing_versions.get(&version.job.key) == Some(&version.number) {
        let marked = JobVersion {
            has_failed_requests: true,
            ..version.clone()
        };
        apply(step, VersionOp::Put(Arc::new(marked)));
    }
}

/// Rejects a default revert `target` whose requests were failing. The user can still name that version, because the
/// cause may lie elsewhere.
pub(super) fn check_default_target(
    step: &Step<'_>,
    record: &JobRecord,
    target: u32,
) -> Result<(), Reply> {
    if record
        .version(target)
        .is_none_or(|it| !it.has_failed_requests)
    {
        return Ok(());
    }
    let key = record.key();
    let command = format!("aurora revert {}/{key}", step.context.options.cluster);
    let mut reply = Reply::invalid(format!(
        "Nothing was reverted: version {target} of {key} failed its requests from its deploy until it was replaced."
    ));
    if let Some(working) = record.previous_working_version() {
        let number = working.number;
        reply.messages.push(format!(
            "To return to the last version that worked, run: {command} {number}"
        ));
    }
    reply.messages.push(format!(
        "To return to version {target} anyway, run: {command} {target}"
    ));
    Err(reply)
}

/// Undoes the demotion of a version that becomes current again. It is judged anew when it is next replaced.
pub(super) fn restore(step: &mut Step<'_>, job: &JobKey, number: u32) {
    let version = step
        .tables
        .stored_record(job)
        .and_then(|it| it.version(number));
    let Some(version) = version else {
        return;
    };
    let restored = JobVersion {
        is_good: version.is_good || version.outcome.is_good(),
        has_failed_requests: false,
        ..JobVersion::clone(version)
    };
    if restored != **version {
        apply(step, VersionOp::Put(Arc::new(restored)));
    }
}

pub(super) fn set_good(step: &mut Step<'_>, version: JobVersion, is_good: bool) {
    apply(
        step,
        VersionOp::Put(Arc::new(JobVersion { is_good, ..version })),
    );
}

/// Whether an instance was in a crash loop, and no task has been stable since. Ended tasks count, because the job may
/// have been stopped in the meantime.
fn is_failing(step: &Step<'_>, version: &JobVersion) -> bool {
    use ScheduleStatus::{Failed, Finished, Running};
    let is_own = |task: &ScheduledTask| is_same_config(&version.job.task, &task.config);
    let has_exited = |task: &ScheduledTask| {
        matches!(task.status, Failed | Finished) && !task.has_succeeded() && is_own(task)
    };
    let ended = |task: &ScheduledTask| {
        let at = task.last_event_at().filter(|_| !task.status.is_active());
        at.unwrap_or(step.now.wall)
    };
    let uptime = |task: &ScheduledTask| {
        let started = task.events.iter().find(|it| it.status == Running);
        started.map_or(Duration::ZERO, |it| ended(task).since(it.at))
    };
    let tasks = || step.tables.tasks_of_job(&version.job.key);
    let ancestor = |task: &ScheduledTask| step.tables.task(task.ancestor.as_ref()?);
    let repeated = tasks().filter(|last| {
        let is_recent = |it: &ScheduledTask| ended(last).since(ended(it)) < FAILURE_WINDOW;
        let latest = successors(Some(*last), |it| ancestor(it)).take(LOOP_FAILURES);
        latest.filter(|it| has_exited(it) && is_recent(it)).count() == LOOP_FAILURES
    });
    repeated.max_by_key(|it| ended(it)).is_some_and(|last| {
        let stable = stable_uptime(uptime(last));
        !tasks().any(|it| ended(it) > ended(last) && uptime(it) >= stable && is_own(it))
    })
}
