//! Renders the states of jobs as findings. A cause that is usually brief, or that a user requested, is not reported.

use super::outcomes::has_cause;
use super::state::{CauseKind, JobCause, JobHealth, JobStates};
use super::{Facts, Finding, requests};
use crate::timeouts;
use aurora_base::clock::Timestamp;
use aurora_model::{Cause, ProblemKind, TaskKind, UpdateStatus};
use aurora_storage::{JobKind, JobRecord, JobState};
use std::collections::BTreeSet;

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let open = facts.open.iter().cloned();
    let states = JobStates::new(facts.now, facts.tables, facts.view, facts.usage, open);
    let (states, mut found) = (states.for_all_jobs(), Vec::new());
    let keys = states.keys().into_iter();
    for record in keys.filter_map(|key| facts.tables.job_record(key)) {
        let health = states.of(&record);
        if health.causes.is_empty() {
            continue;
        }
        found.extend(requests::finding(facts, &states, &record, &health));
        let job = Job {
            now: facts.now,
            key: format!("{}/{}", facts.leader.cluster, record.key()),
            record: &record,
            health: &health,
        };
        found.extend(job.crash_loop().or_else(|| job.instances_missing()));
        found.extend(health.causes.iter().filter_map(|it| job.other(it)));
    }
    found
}

struct Job<'a> {
    now: Timestamp,
    /// The job key with its cluster, as commands expect it.
    key: String,
    record: &'a JobRecord,
    health: &'a JobHealth,
}

impl Job<'_> {
    fn finding(&self, kind: ProblemKind, what: &str, remedy: String) -> Finding {
        let job = self.record.key();
        let summary = format!("{job} {what}");
        Finding::of_job(kind, job, &summary, remedy)
    }

    fn failure_remedy(&self) -> String {
        let key = &self.key;
        if aurora_model::edge::is_edge(self.record.key()) {
            return format!(
                "Stop whatever else uses ports 80 and 443 on that host, usually with 'sudo systemctl disable --now \
                 caddy'. 'sudo aurora doctor' and 'sudo aurora logs {key}' have the details."
            );
        }
        if self.health.cause(CauseKind::Updating).is_some() {
            return format!(
                "Read 'aurora logs {key}'. If the update is not yet rolling back, run \
                 'aurora update rollback {key}'."
            );
        }
        let revert = self
            .record
            .previous_good()
            .map(|_| format!(", or run 'aurora revert {key}'"));
        format!(
            "Read 'aurora logs {key}'. Then deploy a fix{}. If the cause was outside the job, \
             'aurora restart {key}' retries at once.",
            revert.unwrap_or_default()
        )
    }

    fn crash_loop(&self) -> Option<Finding> {
        // A backup job has a limited number of attempts, and a separate problem reports why they fail.
        if self.record.current().job.task.runtime.kind() == TaskKind::Backup {
            return None;
        }
        let mut loops = self.health.causes.iter().filter(|it| it.is_loop);
        let failing: BTreeSet<_> = loops.clone().flat_map(|it| &it.instances).collect();
        let (cause, failing, active) = (loops.next()?, failing.len(), self.health.active);
        let what = match cause.kind {
            CauseKind::NeverReady => "is never ready",
            _ => "is in a crash loop",
        };
        let what = format!("{what} ({failing} of {active} instances)");
        let found = self.finding(ProblemKind::CrashLoop, &what, self.failure_remedy());
        let found = found.with_detail(cause.detail.as_deref());
        Some(found.critical_if(failing >= active))
    }

    fn instances_missing(&self) -> Option<Finding> {
        // Pending tasks are normal for batch jobs and backups. An overdue backup is reported separately.
        let current = self.record.current();
        if current.kind() == JobKind::Batch || current.job.task.runtime.backup.is_some() {
            return None;
        }
        let (kind, health) = (ProblemKind::InstancesMissing, self.health);
        let (up, active) = (health.active.saturating_sub(health.missing), health.active);
        let found = if let Some(cause) = health.cause(CauseKind::NeverReady) {
            let what = format!(
                "is never ready ({} of {active} instances)",
                cause.instances.len()
            );
            let found = self.finding(kind, &what, self.failure_remedy());
            found.with_detail(cause.detail.as_deref())
        } else {
            let cause = health.causes.iter().find(|it| it.kind.is_missing())?;
            let remedy = match cause.kind {
                CauseKind::Unready => self.failure_remedy(),
                _ if !current.job.task.runtime.data.is_empty() => format!(
                    "'aurora status {}' shows what they are waiting for. If the host of their data is gone for \
                     good, 'aurora data restore --all' brings back what has a backup.",
                    self.key
                ),
                _ => format!(
                    "'aurora status {}' shows what they are waiting for. Restore or add a host, or reduce the \
                     job's resources or instances.",
                    self.key
                ),
            };
            let found = self.finding(kind, &format!("has {up} of {active} instances up"), remedy);
            let found = found.with_detail(Some(&cause.message(true)));
            found.after(timeouts::RESCHEDULE_GRACE)
        };
        Some(found.critical_if(up == 0))
    }

    /// Renders a cause that does not belong to instances.
    fn other(&self, cause: &JobCause) -> Option<Finding> {
        use CauseKind as K;
        let (key, is_active) = (&self.key, *self.record.state() == JobState::Active);
        let found = match cause.kind {
            K::PortUnavailable(port) | K::PortBlocked(port) if is_active => {
                let what = format!("cannot expose port {port}");
                let remedy = format!(
                    "Stop the program that uses the port on that host and run 'aurora restart {key}', or expose \
                     another port. If the host cannot connect to another, open that one's firewall."
                );
                let found = self.finding(ProblemKind::PortBlocked, &what, remedy);
                let found = found
                    .with_detail(Some(&cause.summary))
                    .after(timeouts::RESCHEDULE_GRACE);
                return Some(found.critical_if(cause.kind == K::PortUnavailable(port)));
            }
            K::CronFailed => {
                let remedy = match &cause.task {
                    Some(task) if has_cause(task, Cause::CronCollision) => format!(
                        "Read 'aurora logs {key}'. If a run needs that long, schedule the job less often, or set \
                         cron_collision_policy='CANCEL_NEW' and timeout_secs to skip the next run instead."
                    ),
                    Some(task) if !task.status.is_terminal() => format!(
                        "If it hangs, run 'aurora stop {key}' and 'aurora start {key}'. Set timeout_secs to the time \
                         that a run may take."
                    ),
                    Some(_) => format!(
                        "Read 'aurora logs {key}', fix the cause, and run 'aurora cron start {key}'."
                    ),
                    None => format!(
                        "No output of that run is available. Run it again with 'aurora cron start {key}', and check \
                         'aurora status {key}', which also shows why a run finds no host."
                    ),
                };
                self.finding(
                    ProblemKind::CronFailed,
                    "failed in its last cron run",
                    remedy,
                )
            }
            K::CronMissed(count) => {
                let what = format!("missed {count} cron run(s) while no scheduler was leading");
                let remedy = format!("Run 'aurora cron start {key}', or wait for its next run.");
                self.finding(ProblemKind::CronMissed, &what, remedy)
            }
            K::RunFailed if is_active => {
                let ended = cause.task.as_ref()?.last_event_at();
                ended.filter(|at| self.now.since(*at) < timeouts::FAILED_RUN_REPORTED)?;
                // Do not suggest killing or removing the job: that forgets its successful runs, so a later deploy could
                // repeat a migration.
                let remedy =
                    format!("Read 'aurora logs {key}', fix the cause, and deploy it again.");
                self.finding(ProblemKind::RunFailed, "failed", remedy)
            }
            K::UpdateFailed if is_active => self.rollback(cause)?,
            K::NotSpread => {
                let active = self.health.active;
                let what = format!("depends on one host, which runs all of its {active} instances");
                let remedy = format!(
                    "Run 'aurora restart {key}' to spread them. If they belong on that host, say so in the job's \
                     constraints."
                );
                let found = self.finding(ProblemKind::NotSpread, &what, remedy);
                found.after(timeouts::HOST_CHANGE_GRACE)
            }
            _ => return None,
        };
        Some(found.with_detail(cause.detail.as_deref()))
    }

    fn rollback(&self, cause: &JobCause) -> Option<Finding> {
        let (update, key) = (cause.update.as_ref()?, &self.key);
        let (status, age) = (update.status(), self.now.since(update.modified()));
        let mut events = update.events().iter();
        let rollback = events.find(|it| it.status == UpdateStatus::RollingBack);
        let was_requested = rollback.is_some_and(|it| it.user.is_some());
        if update.is_restart() && !was_requested && age < timeouts::ROLLBACK_REPORTED {
            let remedy = format!(
                "Read 'aurora logs --history {key}', fix the cause, and run 'aurora restart {key}'."
            );
            return Some(self.finding(
                ProblemKind::Rollback,
                "could not be restarted, and kept its old tasks",
                remedy,
            ));
        }
        let has_failed = matches!(status, UpdateStatus::Failed | UpdateStatus::Error);
        let what = match (self.health.cause(CauseKind::MixedVersions), status) {
            (Some(mixed), _) => format!(
                "has mixed versions: {}, and {}",
                cause.summary, mixed.summary
            ),
            (None, UpdateStatus::RolledBack)
                if !was_requested && age < timeouts::ROLLBACK_REPORTED =>
            {
                "was rolled back after a failed update".to_owned()
            }
            (None, _) if has_failed && age < timeouts::FAILED_UPDATE_SHOWN => {
                "has a failed update that was not fully rolled back".to_owned()
            }
            (None, _) => return None,
        };
        let mixed = self.health.cause(CauseKind::MixedVersions);
        let revert = mixed
            .map(|_| format!(", or run 'aurora revert {key}'"))
            .unwrap_or_default();
        let mut failures = update.events().iter().filter_map(|it| it.failure.as_ref());
        let has_expired = cause.task.is_none() && failures.any(|it| it.task.is_some());
        let logs = if has_expired {
            "No output of the failed task is available.".to_owned()
        } else {
            format!("Read 'aurora logs --history {key}'.")
        };
        let remedy = format!("{logs} Fix the cause or undo the change, and deploy again{revert}.");
        let found = self.finding(ProblemKind::Rollback, &what, remedy);
        Some(found.critical_if(has_failed))
    }
}
