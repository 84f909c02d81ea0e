//! `getJobStatuses`: a summary of each job, with the reasons why it needs attention.

use super::Api;
use super::health::{CauseKind, JobCause, JobStates, is_failure};
use super::redact::{self, Hidden};
use super::respond::{self, ReadResult};
use aurora_access::Caller;
use aurora_base::clock::{self, Timestamp};
use aurora_engine::view::View;
use aurora_model::{AgentId, Capability, InstanceId, JobKey, Problem, ScheduledTask};
use aurora_policy::cron;
use aurora_scheduler::usage::{Usage, UsageStore};
use aurora_storage::{JobKind, JobRecord, Tables};
use aurora_thrift::api::{self, GetJobStatuses, GetJobStatusesResult, JobProblem, JobProblemKind};
use aurora_thrift::convert;
use std::collections::BTreeSet;
use std::iter::successors;
use std::sync::Arc;

impl Api {
    pub(super) async fn get_job_statuses(
        &self,
        caller: &Caller,
        args: &GetJobStatuses,
    ) -> ReadResult {
        let tables = self.scheduler.read().await?;
        // Commands that poll one job do not need current usage.
        if args.name.is_none() {
            self.scheduler.usage().refreshed().await;
        }
        let is = |wanted: &Option<String>, part| wanted.as_deref().is_none_or(|it| it == part);
        let (view, problems) = (self.scheduler.view(), self.health.problems());
        let (now, usage) = (clock::wall(), self.scheduler.usage());
        let open = problems.iter().map(Problem::key);
        let states = JobStates::new(now, &tables, &view, usage, open);
        let mut keys = states.keys();
        keys.extend(tables.temporary_jobs().map(|it| tables.owning_job(it)));
        keys.retain(|key| {
            is(&args.role, key.role())
                && is(&args.environment, key.environment())
                && is(&args.name, key.name())
        });
        let has_full_key = args.role.is_some() && args.environment.is_some() && args.name.is_some();
        let context = Context {
            // A caller that waits for one job must ask for the problems of its domains, which the job cannot fix.
            ignores_domains: has_full_key && args.counts_domains != Some(true),
            hidden: self.hidden(caller, keys.clone()).await?,
            tables: &tables,
            states,
            now,
            usage,
            cpu_limiting_agents: cpu_limiting_agents(&tables, &view),
            is_polled: args.name.is_some(),
        };
        let mut statuses = Vec::new();
        for key in keys {
            let Some(mut status) = context.status(key) else {
                continue;
            };
            if let Some(requests) = &mut status.requests {
                requests.most_failed = self.most_failed_requests(caller, key).await;
            }
            statuses.push(status);
        }
        let others = problems.iter().filter(|it| it.subject.job().is_none());
        Ok(respond::found(GetJobStatusesResult {
            statuses,
            cluster_problems: self.visible_problems(caller, others.collect()).await?,
        }))
    }
}

struct Context<'a> {
    tables: &'a Tables,
    states: JobStates<'a>,
    now: Timestamp,
    hidden: Hidden,
    usage: &'a Usage,
    cpu_limiting_agents: BTreeSet<&'a AgentId>,
    /// Whether one job is requested, as by a command that waits for it.
    is_polled: bool,
    ignores_domains: bool,
}

/// Returns the agents that enforce CPU reservations as limits.
fn cpu_limiting_agents<'a>(tables: &Tables, view: &'a View) -> BTreeSet<&'a AgentId> {
    const FLAG: &str = "cgroup_cpu_quota";
    let setting = tables.settings().get(FLAG).and_then(|it| it.open(None));
    let limiting = view.agents.iter().filter(|agent| {
        let profile = &agent.profile;
        let value = profile.own_flags.get(FLAG).or(setting.as_ref());
        value.is_some_and(|it| it == "true")
            && profile.capabilities.has(Capability::Settings)
            && profile.cgroup_error.is_none()
    });
    limiting.map(|it| &it.agent).collect()
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn problem(cause: &JobCause, shows_detail: bool) -> JobProblem {
    use {CauseKind as C, JobProblemKind as K};
    let kind = match cause.kind {
        C::PortUnavailable(_) => K::PortUnavailable,
        C::PortBlocked(_) => K::PortBlocked,
        C::Pending => K::Pending,
        C::RunFailed | C::CronFailed | C::CronMissed(_) => K::RunFailed,
        // Scripts expect this kind for every recent failure.
        C::CrashLoop | C::NeverReady | C::Restarted => K::CrashLoop,
        C::ProcessRepeats => K::Restarted,
        C::Unreachable | C::ReplacementUnreachable | C::StopUnconfirmed => K::Unreachable,
        C::Updating => K::Updating,
        C::UpdateFailed => K::UpdateFailed,
        C::MixedVersions => K::MixedVersions,
        C::NotSpread => K::NotSpread,
        C::FailsOnHost => K::FailsOnHost,
        C::RequestsFailing => K::RequestsFailing,
        C::Domain => K::Domain,
        C::Unready | C::Starting | C::Stopping => K::Unready,
    };
    JobProblem {
        kind: Some(kind),
        message: Some(cause.message(shows_detail)),
        task_id: cause.task.as_ref().map(|it| it.id.to_string()),
        process: cause.process.clone().filter(|_| shows_detail),
        is_external: cause.is_external.then_some(true),
    }
}

impl Context<'_> {
    fn status(&self, key: &JobKey) -> Option<api::JobStatus> {
        let tables = self.tables;
        let mut status = if let Some(record) = tables.job_record(key) {
            self.recorded_status(&record)
        } else {
            tables.temporary_tasks_of(key).next()?;
            let health = self.states.of_key(key);
            api::JobStatus {
                key: Some(convert::job_key_to_wire(key)),
                state: Some(health.lifecycle),
                health: Some(health.condition.name().to_owned()),
                ..api::JobStatus::default()
            }
        };
        let active = tables
            .temporary_tasks_of(key)
            .filter(|it| it.status.is_active());
        status.temporary_tasks = active
            .map(|it| convert::scheduled_task_to_wire(it))
            .collect();
        status.temporary_tasks.iter_mut().for_each(redact::task);
        if self.is_polled {
            let users = tables.data_users(key).into_iter();
            let users: BTreeSet<_> = users.map(|it| tables.owning_job(it)).collect();
            status.data_users = users.into_iter().map(convert::job_key_to_wire).collect();
        }
        Some(status)
    }

    fn recorded_status(&self, record: &JobRecord) -> api::JobStatus {
        let (tables, key, current) = (self.tables, record.key(), record.current());
        let is_shown = !self.hidden.contains(key);
        let mut health = self.states.of(record);
        if self.ignores_domains {
            health.ignore_domains(record);
        }
        let mut tasks: Vec<_> = tables.active_tasks_of_job(key).collect();
        tasks.retain(|it| !health.excused.contains(&it.instance));
        let running = tasks.iter().filter(|it| self.states.is_running(it));
        let problems = health.causes.iter().map(|it| problem(it, is_shown));
        let next_run = tables
            .cron_job(key)
            .and_then(|it| cron::next_run(it, self.now));
        let exposed = current.job.task.runtime.expose.iter();
        let is_desired = |it: &&InstanceId| tables.instances_after_update(key, true).contains(it);
        let desired = tables
            .desired_count(record)
            .saturating_sub(health.excused.iter().filter(is_desired).count() as u32);
        api::JobStatus {
            key: Some(convert::job_key_to_wire(key)),
            kind: Some(match current.kind() {
                JobKind::Service => api::JobKind::Service,
                JobKind::Batch => api::JobKind::Batch,
                JobKind::Cron => api::JobKind::Cron,
            }),
            state: Some(health.lifecycle),
            health: Some(health.condition.name().to_owned()),
            is_failing: health.is_failing(record),
            is_settling: (self.is_polled && self.states.is_settling(key)).then_some(true),
            running: count(running.count()),
            active: count(tasks.len()),
            desired: desired.cast_signed(),
            version: current.number.cast_signed(),
            restarts: count(tasks.iter().map(|task| self.restarts(task)).sum()),
            exposed_ports: exposed.map(|it| i32::from(it.port)).collect(),
            domains: current.job.task.runtime.domains.iter().cloned().collect(),
            next_cron_run_ms: next_run.map(|at| at.as_ms()),
            problems: problems.collect(),
            usage: self.usage(key).filter(|_| !tasks.is_empty()),
            requests: current
                .job
                .task
                .runtime
                .domain_port()
                .and_then(|_| self.requests(key)),
            ..api::JobStatus::default()
        }
    }

    fn usage(&self, job: &JobKey) -> Option<api::JobUsage> {
        let totals = self.usage.read(|it| it.job(job).copied())?.totals;
        let (mut is_cpu_limited, mut is_memory_limited) = (true, true);
        for task in self.tables.active_tasks_of_job(job) {
            if let Some(agent) = &task.agent {
                let burst = task.config.runtime.burst;
                is_cpu_limited &= !burst.cpu && self.cpu_limiting_agents.contains(agent);
                is_memory_limited &= !burst.ram;
            }
        }
        (totals.task_count > 0).then(|| api::JobUsage {
            cpus: totals.used.cpu_milli as f64 / 1000.0,
            reserved_cpus: totals.reserved.cpu_milli as f64 / 1000.0,
            memory_bytes: totals.used.memory_bytes.cast_signed(),
            reserved_memory_bytes: totals.reserved.memory_bytes.cast_signed(),
            is_cpu_limited: Some(is_cpu_limited),
            is_memory_limited: Some(is_memory_limited),
        })
    }

    fn requests(&self, job: &JobKey) -> Option<api::JobRequests> {
        let read = |store: &UsageStore| Some(store.job_history(job)?.recent_requests(clock::now()));
        let (requests, period) = self.usage.read(read)?;
        Some(api::JobRequests {
            period_secs: period.as_secs_f64(),
            count: requests.count().cast_signed(),
            failed: requests.failures().cast_signed(),
            timed_out: requests.timed_out.cast_signed(),
            most_failed: None,
        })
    }

    /// Returns how often an instance was replaced or restarted after a failure since it was deployed or started.
    fn restarts(&self, task: &Arc<ScheduledTask>) -> usize {
        let ancestor = |task: &&Arc<ScheduledTask>| self.tables.task(task.ancestor.as_ref()?);
        let failures = successors(ancestor(&task), ancestor).filter(|it| is_failure(it));
        // The stored count survives pruning, but omits lost tasks and services that exit with 0.
        let stored = usize::try_from(task.failure_count).unwrap_or(0);
        let latest = self.usage.of_task(task).and_then(|it| it.failure);
        failures.count().max(stored) + latest.map_or(0, |it| it.task_crashes as usize)
    }
}
