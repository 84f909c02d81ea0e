//! Starts job updates.

use super::super::commands::check_size;
use super::super::step::{Outgoing, Step};
use super::{overlap, probes, takeover, transition_counter};
use crate::command::UpdateRequest;
use crate::hosts::drain_overlap;
use crate::jobs::per_host;
use crate::jobs::per_host::Connections;
use crate::tasks::readiness::ReadinessUpdate;
use aurora_model::{InstanceConfig, JobKey, JobUpdate, UpdateEvent, UpdateKey, UpdateStatus};
use aurora_policy::quota;
use aurora_policy::update::{Diff, diff, irrelevant_instances};
use aurora_storage::{Op, ReplyResult, Tables, UpdateOp};
use aurora_storage::{Reply, ReplyCode};
use std::sync::Arc;

/// Starts an update to the configuration in `request`. The job need not exist yet.
pub(super) fn start(
    step: &mut Step<'_>,
    request: &UpdateRequest,
    message: Option<&str>,
    user: &str,
) -> Result<Reply, Reply> {
    let job = &request.config.job;
    if step.tables.cron_job(job).is_some() {
        let message = "Cron jobs may only be created/updated by calling scheduleCronJob.";
        return Err(Reply::invalid(message));
    }
    let mut diff = changes(step, request)?;
    if !diff.is_empty() {
        // The update would take a drain's replacement for a standby.
        drain_overlap::cancel_all(step, job);
    }
    if let Some(previous) = takeover::replaced_update(&step.tables, request) {
        takeover::take_over(step, &previous, &mut diff, request.instance_count, user);
    } else if diff.is_empty() {
        let message = "Job is unchanged by proposed update.";
        return Ok(Reply::with(ReplyCode::Ok, message));
    }
    check_size(step, 0, request.instance_count)?;
    let update = Arc::new(planned(step, request, &diff, user));
    check_quota(step, &update)?;
    check_no_active_update(step, job)?;
    let status = match super::pulse_timeout(&update) {
        Some(_) => UpdateStatus::RollForwardAwaitingPulse,
        None => UpdateStatus::RollingForward,
    };
    let event = UpdateEvent {
        user: Some(user.into()),
        message: message.map(Into::into),
        ..UpdateEvent::new(step.now.wall, status)
    };
    let key = update.key.clone();
    // The agents try to open new ports now, so that a blocked one is found before an old task stops.
    if update.settings.progress_deadline().is_some() && !request.config.runtime.expose.is_empty() {
        step.outbox
            .push(Outgoing::Readiness(ReadinessUpdate::Ports));
    }
    step.apply(Op::Update(UpdateOp::Start { update, event }));
    // An update that this one took over from may have left replacements behind.
    overlap::kill_unused(step, job);
    step.context.count(transition_counter(status), 1);
    let count = request.instance_count.into();
    step.context.count("thrift_workload_startJobUpdate", count);
    Ok(Reply::ok().with_result(ReplyResult::Update(key)))
}

/// Computes the update's diff. Rejects selected instances that the update could not change.
fn changes(step: &Step<'_>, request: &UpdateRequest) -> Result<Diff, Reply> {
    let (tables, job) = (&step.tables, &request.config.job);
    let (only, count) = (&request.settings.only, request.instance_count);
    let active = |i| tables.active_instance(job, i).is_some();
    let irrelevant_ids = irrelevant_instances(only, active, count);
    if !irrelevant_ids.is_empty() {
        let ids: Vec<String> = irrelevant_ids.iter().map(ToString::to_string).collect();
        return Err(Reply::invalid(format!(
            "The update request attempted to update specific instances, but some are irrelevant to \
             the update and current job state: [{}]",
            ids.join(", ")
        )));
    }
    update_diff(tables, &step.context.connections, request)
}

/// Computes the changes that an update would make.
pub(crate) fn update_diff(
    tables: &Tables,
    connections: &Connections,
    request: &UpdateRequest,
) -> Result<Diff, Reply> {
    let (config, only) = (&request.config, &request.settings.only);
    if config.runtime.is_per_host {
        return per_host::update_diff(tables, connections, config, only);
    }
    let tasks = tables.active_tasks_of_job(&config.job);
    let running = tasks.map(|task| (task.instance, Arc::clone(&task.config)));
    Ok(diff(running, config, request.instance_count, only))
}

fn planned(step: &mut Step<'_>, request: &UpdateRequest, diff: &Diff, user: &str) -> JobUpdate {
    let instances = diff.desired();
    let mut settings = request.settings.clone();
    if request.config.runtime.is_per_host {
        // Tolerate fewer failures than there are hosts, or a version that fails on all of them would pass.
        let hosts = step
            .context
            .connections
            .matching(&step.tables, &request.config);
        let all_but_one = i32::try_from(hosts.count().saturating_sub(1)).unwrap_or(i32::MAX);
        settings.max_failed_instances = settings.max_failed_instances.min(all_but_one);
    }
    let initial = diff.initial();
    let old_probe = probes::old_probe(&step.tables, &step.context.probe_results, &initial);
    JobUpdate {
        key: UpdateKey {
            job: request.config.job.clone(),
            id: step.context.rng.uuid().into(),
        },
        user: user.to_owned(),
        metadata: request.metadata.clone(),
        initial,
        desired: (!instances.is_empty()).then(|| InstanceConfig {
            config: Arc::clone(&request.config),
            instances,
        }),
        settings,
        old_probe: old_probe.filter(|_| step.context.level >= probes::OLD_PROBE_LEVEL),
    }
}

/// Checks the role's quota as if the update were active.
fn check_quota(step: &Step<'_>, update: &Arc<JobUpdate>) -> Result<(), Reply> {
    let Some(desired) = &update.desired else {
        return Ok(());
    };
    let role = update.key.job.role();
    let mut tables = step.tables.clone();
    let event = UpdateEvent::new(step.now.wall, UpdateStatus::RollingForward);
    let update = Arc::clone(update);
    let op = Op::Update(UpdateOp::Start { update, event });
    let applied = tables.apply(&op);
    applied.expect("the update's id is fresh");
    let quota = tables.quota(role).unwrap_or_default();
    let consumption = tables.consumption(role);
    quota::check_update(quota, &consumption, Some(&desired.config))
        .map_err(|details| crate::commands::over_quota(role, &details))
}

fn check_no_active_update(step: &Step<'_>, job: &JobKey) -> Result<(), Reply> {
    let Some(other) = step.tables.updates().active_of(job) else {
        return Ok(());
    };
    let active = UpdateStatus::ALL.into_iter().filter(|s| s.is_active());
    let names: Vec<&str> = active.map(UpdateStatus::name).collect();
    let message = format!(
        "An active update already exists for this job, please terminate it before starting another. \
         Active updates are those in states [{}]",
        names.join(", ")
    );
    Err(Reply::invalid(message).with_result(ReplyResult::Update(other.key().clone())))
}
