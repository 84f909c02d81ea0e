//! Series for each job.

use super::exposition::{Exposition, Labels, metrics};
use super::{cores, flag, interleave, limit, seconds};
use aurora_api::health::JobStates;
use aurora_base::clock::{self, Timestamp};
use aurora_engine::view::View;
use aurora_model::{CronJob, CronOutcome, Durations, JobKey, Problem, Resources};
use aurora_policy::cron::next_run;
use aurora_scheduler::usage::{Amounts, Requests, Usage};
use aurora_storage::{JobKind, JobRecord, Tables};
use std::collections::BTreeSet;

metrics! {
    STATE "job_state" "The state of a job, as in aurora status.",
    DESIRED "job_instances_desired" "Instances that a job should run now.",
    RUNNING "job_instances_running" "Instances of a job that are running.",
    TASK_RESTARTS "job_task_restarts_total" "Tasks that were replaced after they failed, exited or were lost.",
    PROCESS_RESTARTS "job_process_restarts_total" "Restarts of processes within the tasks of a job.",
    CPU_USED "job_cpu_used_cores" "CPU that the tasks of a job use.",
    CPU_RESERVED "job_cpu_reserved_cores" "CPU that the placed tasks of a job reserve.",
    MEMORY_USED "job_memory_used_bytes" "Memory that the tasks of a job use, without inactive page cache.",
    MEMORY_RESERVED "job_memory_reserved_bytes" "Memory that the placed tasks of a job reserve.",
    DISK_USED "job_disk_used_bytes" "Size of the sandboxes of a job.",
    DISK_RESERVED "job_disk_reserved_bytes" "Disk space that the placed tasks of a job reserve.",
    BURST "job_burst" "Whether the tasks of a job may use more of a resource than they reserve.",
    REQUESTS "job_requests_total" "HTTP requests to an exposed port, by how they ended.",
    REQUEST_DURATION "job_request_duration_seconds" "Time from the end of an HTTP request to the start of its response.",
    CRON_SUCCESS "cron_last_success_timestamp_seconds" "When a cron job last succeeded; 0 if no retained run succeeded.",
    CRON_NEXT "cron_next_run_timestamp_seconds" "When the next run of a cron job is due.",
}

pub(super) fn add(
    tables: &Tables,
    view: &View,
    usage: &Usage,
    problems: &[Problem],
    out: &mut Exposition,
) {
    let open = problems.iter().map(Problem::key);
    let states = JobStates::new(clock::wall(), tables, view, usage, open).for_all_jobs();
    let active = tables
        .jobs_from(None)
        .filter(|(_, it)| it.active_count() > 0 && it.parent().is_none());
    let crons = tables.cron_jobs().map(|it| &it.job.key);
    let active: BTreeSet<&JobKey> = active.map(|it| it.0).chain(crons).collect();
    let idle = tables
        .stored_records()
        .filter(|it| it.is_idle() && !active.contains(it.key()));
    let keys = active.iter().copied().chain(idle.map(|it| it.key()));
    let mut keys = interleave(keys.collect(), |it: &&JobKey| it.role());
    limit(&mut keys, "job", out);
    for record in keys.into_iter().filter_map(|key| tables.job_record(key)) {
        let key = record.key();
        // The names of `/http_sd`; Prometheus reserves `job`.
        let labels = [
            ("aurora_role", key.role()),
            ("aurora_environment", key.environment()),
            ("aurora_job", key.name()),
            ("kind", record.current().kind().name()),
        ];
        let state = [("state", states.of(&record).condition.name())];
        out.add(STATE, &[&labels[..], &state].concat(), 1.0);
        add_tasks(tables, &states, &record, usage, &labels, out);
        add_requests(&record, usage, &labels, out);
        let burst = record.current().job.task.runtime.burst;
        for (resource, is_set) in [("memory", burst.ram), ("disk", burst.disk)] {
            out.add(
                BURST,
                &[&labels[..], &[("resource", resource)]].concat(),
                flag(is_set),
            );
        }
        let restarts = view.job_restarts.get(key).copied().unwrap_or(0);
        out.add(TASK_RESTARTS, &labels, restarts as f64);
        if let Some(cron) = tables.cron_job(key) {
            out.add(
                CRON_SUCCESS,
                &labels,
                last_success(cron).map_or(0.0, seconds),
            );
            if let Some(next) = next_run(cron, clock::wall()) {
                out.add(CRON_NEXT, &labels, seconds(next));
            }
        }
    }
}

fn add_tasks(
    tables: &Tables,
    states: &JobStates<'_>,
    record: &JobRecord,
    usage: &Usage,
    labels: &Labels<'_>,
    out: &mut Exposition,
) {
    let (mut active, mut running, mut placed) = (0_u32, 0_u32, 0_u32);
    let mut reserved = Resources::default();
    for task in tables.active_tasks_of_job(record.key()) {
        active += 1;
        running += u32::from(states.is_running(task));
        if task.agent.is_some() {
            placed += 1;
            reserved = reserved.plus(task.config.resources);
        }
    }
    let desired = match record.current().kind() {
        _ if tables.is_stopped(record) => 0,
        JobKind::Service => tables.desired_count(record),
        // An instance that has finished is not missing.
        JobKind::Batch | JobKind::Cron => active,
    };
    let reserved = Amounts::from(reserved);
    let measured = usage
        .read(|it| it.job(record.key()).copied())
        .unwrap_or_default();
    let mut add = |metric, value| out.add(metric, labels, value);
    add(DESIRED, desired.into());
    add(RUNNING, running.into());
    add(CPU_RESERVED, cores(reserved.cpu_milli));
    add(MEMORY_RESERVED, reserved.memory_bytes as f64);
    add(DISK_RESERVED, reserved.disk_bytes as f64);
    add(PROCESS_RESTARTS, measured.process_restarts as f64);
    // Unknown usage is absent rather than zero.
    let used = match (placed, measured.totals.task_count) {
        (0, _) => Amounts::default(),
        (_, 0) => return,
        _ => measured.totals.used,
    };
    add(CPU_USED, cores(used.cpu_milli));
    add(MEMORY_USED, used.memory_bytes as f64);
    add(DISK_USED, used.disk_bytes as f64);
}

fn add_requests(record: &JobRecord, usage: &Usage, labels: &Labels<'_>, out: &mut Exposition) {
    let ports = record.current().job.task.runtime.expose.iter();
    for exposed in ports.filter(|it| it.speaks_http()) {
        let total = usage.read(|it| {
            it.requests(record.key())?
                .totals
                .get(&exposed.port)
                .copied()
        });
        let total = total.unwrap_or_default();
        let port = exposed.port.to_string();
        let labels = [labels, &[("port", &port)]].concat();
        let requests = Requests::of(&total);
        let responses = ["2xx", "3xx", "4xx", "5xx"]
            .into_iter()
            .zip(requests.by_class);
        let others = [
            ("unanswered", requests.unanswered),
            ("timed_out", requests.timed_out),
        ];
        for (outcome, count) in responses.chain(others) {
            out.add(
                REQUESTS,
                &[&labels[..], &[("outcome", outcome)]].concat(),
                count as f64,
            );
        }
        let bounds = Durations::BOUNDS_MS.map(|ms| ms as f64 / 1e3);
        let buckets = bounds
            .into_iter()
            .chain([f64::INFINITY])
            .zip(total.durations.buckets);
        out.add_histogram(
            REQUEST_DURATION,
            &labels,
            buckets,
            requests.micros as f64 / 1e6,
        );
    }
}

fn last_success(cron: &CronJob) -> Option<Timestamp> {
    let successes = cron.runs.iter().filter_map(|run| match run.outcome {
        CronOutcome::Ended {
            failed: 0, ended, ..
        } if run.unplaced == 0 => Some(ended),
        _ => None,
    });
    successes.max()
}
