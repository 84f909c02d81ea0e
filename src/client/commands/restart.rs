//! `aurora job restart`: a switch for a service whose deploys use one, and otherwise upstream's client-driven batches.

use super::versions::{arguments, await_batch, finish, submit};
use super::{check_limits, warn_about_sla_policy};
use crate::args::Restart;
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::hooks::HookedCall;
use crate::key::ClusterJob;
use crate::names::status;
use crate::plan::current::{current_settings, is_equivalent, versions};
use crate::plan::notes::warn_about_files;
use crate::render::name_instances;
use crate::session::{Session, instance_of, show_instances, task_query, wire_instances};
use crate::task::{config_of, expected, id_of, instances_of, is_exclusive};
use crate::timeouts;
use crate::transport::scheduler::Retry;
use crate::tty::InterruptNotice;
use crate::wait::rollout::service;
use crate::wait::{Pace, Waiter};
use aurora_base::clock::Instant;
use aurora_base::format;
use aurora_model::InstanceRange;
use aurora_thrift::api::{
    ACTIVE_STATES, JobKind, JobState, Response, ResponseCode, ResponseResult, RuntimeConfig,
    ScheduleStatus, ScheduledTask,
};
use aurora_thrift::service::{Request, RestartShards};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Restarts instances batch by batch.
pub(crate) fn restart(session: &mut Session<'_, '_>, args: &Restart) -> Outcome {
    let spec = args.spec.resolve(session)?;
    let key = &spec.key;
    check_limits(args.batch_size, args.max_total_failures)?;
    let config = args.config.as_ref().or(args.config_file.as_ref());
    session.read_hooks(key, config, &args.bind, args.read_json)?;
    if args.new_secrets {
        if spec.instances.is_some() || !args.has_default_pace() {
            return Err(CommandError::usage(
                "--new-secrets applies to the whole job, at the pace of its deploys. Omit the instances, --batch-size, \
                 --watch-secs, --max-total-failures and --max-per-instance-failures.",
            ));
        }
        return apply_secrets(session, args, key);
    }
    let tasks = session.active_tasks(key)?;
    let active = instances_of(&tasks);
    if args.strict
        && let Some(wanted) = &spec.instances
    {
        super::require_active(wanted, &active)?;
    }
    let all = || expected(&tasks).filter_map(instance_of).collect();
    let wanted = spec.instances.clone().unwrap_or_else(all);
    if wanted.is_empty() {
        return Err(CommandError::api(format!(
            "Error restarting job {key}:\n\tNo active instances"
        )));
    }
    warn_about_sla_policy(session, &tasks, "Restarting");
    // A job that uses only upstream's fields gets upstream's requests and output.
    if runtime_of(&tasks).is_some() {
        session.ctx.info(
            "A restart applies no changes to the job file or its files, and new secret values only with --new-secrets.",
        );
        warn_about_files(session, key, wire_instances(&wanted))?;
    }
    session.hooked(&hooked_call(args, key, json!(wanted)), |session| {
        let switches = spec.instances.is_none() && should_switch(session, args, key, &tasks)?;
        let notice = InterruptNotice::install();
        if switches {
            notice.set(&format!(
                "Interrupted. A restart that has started continues; see 'aurora status {key}'."
            ));
            switch(session, key)?;
        } else {
            rolling(session, args, key, &wanted, &notice)?;
        }
        notice.remove();
        Ok(Response {
            response_code: Some(ResponseCode::Ok),
            ..Response::default()
        })
    })?;
    session.ctx.report("job", key.to_string());
    session.ctx.report("instances", json!(wanted));
    session.open_job_page(key, args.open_browser)?;
    session
        .ctx
        .print(&format!("Job {key} restarted successfully"));
    Ok(Exit::Ok)
}

fn hooked_call(args: &Restart, key: &ClusterJob, instances: Value) -> HookedCall {
    let mut values = json!({
        "restart_settings": {
            "batch_size": args.batch_size,
            "watch_secs": args.watch_secs,
            "max_per_instance_failures": args.max_per_instance_failures,
            "max_total_failures": args.max_total_failures,
            "health_check_interval_seconds": args.healthcheck_interval_seconds,
        },
    });
    values["shards"] = instances;
    HookedCall::on_job("restart", key, values)
}

/// Has the scheduler deploy the latest values of the job's secrets, and waits for the result.
fn apply_secrets(session: &mut Session<'_, '_>, args: &Restart, key: &ClusterJob) -> Outcome {
    session.ctx.report("job", key.to_string());
    let before = status(session, key)?;
    if before.kind == Some(JobKind::Service) {
        warn_about_files(session, key, Vec::new())?;
    }
    session.hooked(&hooked_call(args, key, Value::Null), |session| {
        let result = submit(session, key, &Request::ApplySecrets(arguments(key)))?;
        if let Some(ResponseResult::StartJobUpdateResult(started)) = result {
            let update = started
                .key
                .ok_or_else(|| CommandError::missing("update key"))?;
            session.ctx.report("update", update.id.clone());
            let end = service::follow(session, key, &update, service::Reached::End, timeouts::ROLLOUT)?;
            end.map_err(|mut error| {
                error.message += "\nOnly the values of secrets have changed. They are still the latest ones, which the \
                                  next deploy applies too. If one is wrong, correct it with 'aurora secret set'.";
                error
            })?;
        } else if before.kind == Some(JobKind::Batch) {
            let after = status(session, key)?;
            let is_idle = matches!(after.state, Some(JobState::Stopped | JobState::Killed));
            if after.version != before.version && !is_idle {
                await_batch(session, key)?;
            }
        }
        Ok(Response {
            response_code: Some(ResponseCode::Ok),
            ..Response::default()
        })
    })?;
    session.open_job_page(key, args.open_browser)?;
    finish(session, key)
}

/// Whether to restart the whole job with a switch. Warns if its deploys use one and this restart cannot.
fn should_switch(
    session: &mut Session<'_, '_>,
    args: &Restart,
    key: &ClusterJob,
    tasks: &[ScheduledTask],
) -> Outcome<bool> {
    if !deploys_switch(session, key, tasks)? {
        return Ok(false);
    }
    // A switch gives all instances one version, so it must not restart a job that runs several, as with a canary.
    let remedy = if has_mixed_versions(session, key)? {
        "first deploy or revert the job: its instances run different versions"
    } else if args.has_default_pace() {
        return Ok(true);
    } else {
        "omit --batch-size, --watch-secs, --max-total-failures and --max-per-instance-failures"
    };
    // A switch would stop such a job's tasks first too, so the remedy would not help.
    if tasks.first().and_then(config_of).is_some_and(is_exclusive) {
        return Ok(false);
    }
    let cost = if instances_of(tasks).len() <= args.batch_size as usize {
        "is unavailable"
    } else {
        "has fewer instances"
    };
    session.ctx.warn(&format!(
        "This restart stops tasks first, so {} {cost} until their replacements are ready. To keep the old tasks \
         serving, {remedy}.",
        key.job.name()
    ));
    Ok(false)
}

fn has_mixed_versions(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<bool> {
    // `Session::tasks` omits the executor's configuration, which contains the command.
    let tasks = session.tasks_with_configs(key, task_query(&key.job, ACTIVE_STATES, None))?;
    let kept = expected(&tasks).filter(|it| it.status != Some(ScheduleStatus::Killing));
    let mut configs = Vec::from_iter(kept.filter_map(config_of));
    configs.dedup_by(|a, b| is_equivalent(a, b));
    Ok(configs.len() > 1)
}

fn runtime_of(tasks: &[ScheduledTask]) -> Option<&RuntimeConfig> {
    config_of(tasks.first()?)?.runtime.as_ref()
}

fn deploys_switch(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    tasks: &[ScheduledTask],
) -> Outcome<bool> {
    if runtime_of(tasks).is_none_or(|it| it.expose.is_empty()) {
        return Ok(false);
    }
    let found = versions(session, key)?.unwrap_or_default();
    Ok(current_settings(&found).is_some_and(|it| it.switch == Some(true)))
}

fn switch(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    // Suggest restarting single instances only if the user lacks the separate permission for a switch. After any other
    // rejection, a stopped instance might not start again.
    let remedy =
        format!("\nTo stop and start single instances instead, name them: aurora restart {key}/0");
    let result =
        submit(session, key, &Request::RestartJob(arguments(key))).map_err(|mut error| {
            if error.is_denied {
                error.message += &remedy;
            }
            error
        })?;
    let update = match result {
        Some(ResponseResult::StartJobUpdateResult(started)) => started.key,
        _ => None,
    };
    let update = update.ok_or_else(|| CommandError::missing("update key"))?;
    service::await_update(session, key, &update, timeouts::ROLLOUT)
}

fn rolling(
    session: &mut Session<'_, '_>,
    args: &Restart,
    key: &ClusterJob,
    wanted: &BTreeSet<u32>,
    notice: &InterruptNotice,
) -> Outcome<()> {
    let mut queue: VecDeque<u32> = wanted.iter().copied().collect();
    let mut failures: BTreeMap<u32, u32> = BTreeMap::new();
    let mut abandoned: BTreeSet<u32> = BTreeSet::new();
    session.ctx.info(&format!(
        "Each instance must stay up for {} s (--watch-secs)",
        args.watch_secs
    ));
    let announce = |queue: &VecDeque<u32>| {
        let rest = remainder(key, queue);
        notice.set(&format!(
            "Interrupted. Tasks that were stopped start again.{rest}"
        ));
        rest
    };
    while !queue.is_empty() {
        announce(&queue);
        let size = queue.len().min(args.batch_size as usize);
        let batch: BTreeSet<u32> = queue.drain(..size).collect();
        let shown = show_instances(&batch);
        session.ctx.info(&format!("Restarting instances: {shown}"));
        let request = Request::RestartShards(Box::new(RestartShards {
            job: Some(convert::job_key(&key.job)),
            shard_ids: wire_instances(&batch),
        }));
        let heading = format!("Error restarting job {key}:");
        // Restarting an instance twice is harmless; upstream retries this call too.
        session.call_ok(&key.cluster, &request, Retry::Always, &heading)?;
        let rest = announce(&queue);
        let explain = |error: CommandError| CommandError::new(error.exit, error.message + &rest);
        let failed = watch(session, args, key, &batch).map_err(explain)?;
        for instance in &failed {
            let count = failures.entry(*instance).or_default();
            *count += 1;
            if *count > args.max_per_instance_failures {
                abandoned.insert(*instance);
            } else {
                queue.push_back(*instance);
            }
        }
        if !failed.is_empty() {
            let shown = name_instances(&failed);
            session
                .ctx
                .warn(&format!("Restarted {shown} did not stay up"));
        }
        if i64::try_from(abandoned.len()).unwrap_or(i64::MAX) > args.max_total_failures {
            let shown = name_instances(&abandoned);
            return Err(CommandError::failure(format!(
                "Restart of job {key} stopped: {shown} failed too often"
            )));
        }
    }
    Ok(())
}

/// Returns a line that explains how to restart the instances in `queue`, if there are any.
fn remainder(key: &ClusterJob, queue: &VecDeque<u32>) -> String {
    if queue.is_empty() {
        return String::new();
    }
    let instances: BTreeSet<u32> = queue.iter().copied().collect();
    let named = name_instances(&instances);
    let ranges = InstanceRange::of(instances);
    let list = format::range_list(ranges.iter().map(|it| (it.first, it.last))).replace(' ', "");
    format!("\nNot restarted: {named}. To continue, repeat the command for {key}/{list}")
}

/// The state of a watched instance.
#[derive(Clone, Debug, PartialEq, Eq)]
enum WatchState {
    Unseen,
    Up { since: Instant, task_id: String },
}

/// Watches a batch until each instance has stayed up or failed. Returns the failed instances.
fn watch(
    session: &mut Session<'_, '_>,
    args: &Restart,
    key: &ClusterJob,
    batch: &BTreeSet<u32>,
) -> Outcome<BTreeSet<u32>> {
    let time = session.ctx.time();
    let stay = Duration::from_secs(u64::from(args.watch_secs));
    // A zero interval would flood the scheduler.
    let interval = Duration::from_secs(u64::from(args.healthcheck_interval_seconds.max(1)));
    let mut open: BTreeMap<u32, WatchState> =
        batch.iter().map(|i| (*i, WatchState::Unseen)).collect();
    let mut failed = BTreeSet::new();
    Waiter::new(session, Pace::Fixed(interval), true).until(session, |session, waiter| {
        let running = session.tasks(key, &[ScheduleStatus::Running], Some(batch))?;
        let now = time.now();
        for task in &running {
            observe(task, now, stay, &mut open, &mut failed);
        }
        if open.is_empty() {
            return Ok(Some(()));
        }
        let awaited = name_instances(&open.keys().copied().collect());
        let mut text = format!("Waiting for {awaited} to stay up");
        if running.len() < batch.len()
            && let Some(reason) = waiter.delay_reason(session, key)
        {
            text += &format!(" ({reason})");
        }
        waiter.show(session, &text);
        Ok(None)
    })?;
    Ok(failed)
}

fn observe(
    task: &ScheduledTask,
    now: Instant,
    stay: Duration,
    open: &mut BTreeMap<u32, WatchState>,
    failed: &mut BTreeSet<u32>,
) {
    let id = id_of(task).to_owned();
    let Some(instance) = instance_of(task) else {
        return;
    };
    let Some(watched) = open.get_mut(&instance) else {
        return;
    };
    match watched {
        WatchState::Unseen => {
            *watched = WatchState::Up {
                since: now,
                task_id: id,
            };
        }
        WatchState::Up { task_id, .. } if *task_id != id => {
            open.remove(&instance);
            failed.insert(instance);
        }
        WatchState::Up { since, .. } => {
            if now.since(*since) > stay {
                open.remove(&instance);
            }
        }
    }
}
