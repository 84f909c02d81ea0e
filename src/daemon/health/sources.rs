//! Collects the facts of the health model from the running scheduler.

use crate::daemon::flags::SchedulerPlan;
use crate::daemon::services::Services;
use crate::daemon::settings::LiveSettings;
use aurora_access::Access;
use aurora_api::health::{self, Evaluation, Facts, HostReport, Leader};
use aurora_api::{LogMembers, SettingsSource};
use aurora_base::clock::Timestamp;
use aurora_base::version;
use aurora_driver::embedded::EmbeddedDriver;
use aurora_engine::EngineOptions;
use aurora_model::{ProblemKey, history};
use aurora_net::tls::ServerTls;
use aurora_protocol::housekeeping::Housekeeping;
use aurora_replog::LogHandle;
use aurora_scheduler::bundles::Bundles;
use aurora_scheduler::usage::{HostUsage, TaskUsage};
use aurora_scheduler::{Backups, Handle};
use aurora_storage::secrets::SecretCipher;
use aurora_storage::{JobKind, JobState, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The monitor's data sources.
pub(super) struct Sources {
    pub(super) scheduler: Handle,
    pub(super) log: LogHandle,
    access: Arc<Access>,
    cluster: String,
    members: Arc<dyn LogMembers>,
    agents: EmbeddedDriver,
    backups: Backups,
    backup_interval: Duration,
    bundles: Bundles,
    secret_cipher: Option<Arc<SecretCipher>>,
    log_path: PathBuf,
    tls: Option<ServerTls>,
    uses_mesos: bool,
    pub(super) settings: Arc<LiveSettings>,
    had_image_key: bool,
    retention: Duration,
    valid_jobs: Arc<health::ValidJobs>,
    executor_flags: String,
}

impl Sources {
    pub(super) fn new(plan: &SchedulerPlan, services: &Services) -> Self {
        Self {
            scheduler: services.scheduler.clone(),
            log: services.log.clone(),
            access: Arc::clone(&services.access),
            cluster: plan.cluster.clone(),
            members: Arc::clone(&services.cluster) as _,
            agents: services.agents.clone(),
            backups: services.backups.clone(),
            backup_interval: plan.health.backup_interval,
            bundles: services.bundles.clone(),
            secret_cipher: plan.engine.secret_cipher.clone(),
            log_path: plan.log.path.clone(),
            tls: plan.tls.clone(),
            uses_mesos: plan.mesos.is_some(),
            settings: Arc::clone(&services.settings),
            retention: sandbox_retention(&plan.engine),
            valid_jobs: Arc::default(),
            executor_flags: plan.engine.executor.flags.clone(),
            had_image_key: plan
                .replica_key
                .as_ref()
                .is_some_and(|(key, file)| aurora_net::machine::is_key_from_image(key, file)),
        }
    }

    /// Runs here because it visits every job, which would delay the scheduler's loop.
    pub(super) fn update_housekeeping(&self, tables: &Tables, leading_for: Duration) {
        let roles = health::roles_to_check(tables);
        self.scheduler.usage().retain_roles(&roles);
        let mut last_runs = BTreeMap::<_, BTreeSet<_>>::new();
        for task in tables.last_runs() {
            if let Some(agent) = &task.agent {
                last_runs
                    .entry(agent.clone())
                    .or_default()
                    .insert(task.id.clone());
            }
        }
        self.scheduler.usage().set_housekeeping(Housekeeping {
            last_runs,
            built_jobs: built_jobs(tables),
            retention_secs: self.retention.as_secs(),
            roles: health::role_batch(roles, leading_for),
            executor_flags: self.executor_flags.clone(),
        });
    }

    fn uncertified_name(&self) -> Option<String> {
        let view = self.scheduler.view();
        let host = aurora_base::address::HostPort::parse(view.leader.as_ref()?)?.host;
        (!self.tls.as_ref()?.is_valid_for(host)).then(|| host.to_owned())
    }

    pub(super) fn evaluate_as_leader(
        &self,
        now: Timestamp,
        tables: &Tables,
        leading_for: Duration,
        open: &BTreeSet<ProblemKey>,
    ) -> Evaluation {
        let members = self.log.members().into_iter();
        let flags = members.filter_map(|it| Some((it.address, it.settings?.flags.clone())));
        let leader = Leader {
            member_flags: flags.collect(),
            cluster: self.cluster.clone(),
            version: version::version().to_owned(),
            uses_mesos: self.uses_mesos,
            agent_rejection: self.agents.last_rejection(),
            config: self.settings.api.get(),
            valid_jobs: Arc::clone(&self.valid_jobs),
            settings: self.settings.summaries(tables, &self.scheduler.view()),
            had_image_key: self.had_image_key,
            uncertified_name: self.uncertified_name(),
            security_file: self.access.file_defect(),
            quorum: self.members.quorum() as usize,
            leading_for,
            lost_schedulers: self.members.lost_schedulers(),
            backups: self.backups.status(),
            backup_interval: self.backup_interval,
            lost_files: self.bundles.lost_files(tables),
            secret_cipher: self.secret_cipher.clone(),
            disks: [self.log_path.as_path(), self.backups.dir()]
                .into_iter()
                .filter_map(aurora_agent::limits::disk_space)
                .collect(),
            certificate_expiry: self.tls.as_ref().and_then(ServerTls::expiry),
        };
        let usage = self.scheduler.usage();
        let reports: Vec<_> = usage.read(|it| it.hosts().map(|(_, host)| report(host)).collect());
        health::evaluate(&Facts {
            now,
            tables,
            view: &self.scheduler.view(),
            members: &self.members.list(),
            reports: &reports,
            usage,
            leader: &leader,
            open,
        })
    }

    /// Detects a missing leader. Of the schedulers that can reach each other, only the first reports it, so that only
    /// one notification is sent.
    pub(super) fn evaluate_without_leader(&self, is_open: bool) -> Evaluation {
        let (members, view) = (self.log.members(), self.scheduler.view());
        let first = members.iter().find(|it| it.is_reachable && !it.is_witness);
        let is_responsible = is_open || first.is_some_and(|it| it.is_local);
        let is_expected = self.log.standing() == aurora_replog::Standing::Voter;
        let is_missing = is_expected && !members.iter().any(|it| it.is_leader && it.is_reachable);
        let finding = (is_responsible && is_missing).then(|| {
            health::no_leader(&self.members.list(), self.members.quorum() as usize, &view)
        });
        Evaluation {
            findings: finding.into_iter().collect(),
            ..Evaluation::default()
        }
    }
}

/// An installation that has shortened the history to save memory must not lose output by an upgrade.
fn sandbox_retention(options: &EngineOptions) -> Duration {
    options.retention().max(history::RETENTION)
}

fn report(host: &HostUsage) -> HostReport {
    let at_risk = host.tasks.iter().filter(|it| it.is_shared_memory_at_risk);
    let database = |it: &TaskUsage| Some((it.job.clone(), it.database.as_deref()?.to_owned()));
    let file = |it: &TaskUsage| Some((it.job.clone(), it.written_file.as_deref()?.to_owned()));
    HostReport {
        databases: host.tasks.iter().filter_map(database).collect(),
        written_files: host.tasks.iter().filter_map(file).collect(),
        host: host.host.clone(),
        clock_offset_ms: host.clock_offset_ms,
        disks: host.disks.clone(),
        certificate_expiry: host.certificate_expiry,
        shared_memory_at_risk: at_risk.map(|it| it.job.clone()).collect(),
    }
}

/// See [`Housekeeping::built_jobs`].
fn built_jobs(tables: &Tables) -> Option<BTreeSet<String>> {
    let mut jobs = BTreeSet::new();
    for record in tables.stored_records() {
        let versions = record.versions();
        // A first deploy that is rolled back removes its service, but the next attempt still needs that service's
        // builds.
        let is_established = record.current().kind() != JobKind::Service
            || versions.iter().any(|it| it.outcome.is_good());
        let uses_store = versions
            .iter()
            .any(|it| it.job.task.runtime.uses_build_store());
        if uses_store && is_established && *record.state() != JobState::Killed {
            jobs.insert(record.key().to_string());
        }
    }
    (jobs.len() <= Housekeeping::BUILT_JOBS_MAX).then_some(jobs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandboxes_are_kept_as_long_as_records_and_at_least_a_week() {
        let days = |count: u64| Duration::from_secs(count * 86_400);
        for (min, max, expected) in [(0, 2, 7), (0, 30, 30), (10, 2, 10)] {
            let options = EngineOptions {
                history_min_retention: days(min),
                history_retention: days(max),
                ..EngineOptions::default()
            };
            assert_eq!(sandbox_retention(&options), days(expected));
        }
    }
}
