//! `aurora job kill` and `aurora job killall`.

use super::{check_limits, warn_about_sla_policy};
use crate::args::{Kill, KillAll};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::hooks::HookedCall;
use crate::key::ClusterJob;
use crate::session::{Session, instance_of, show_instances, wire_instances};
use crate::task::{config_of, instances_of, is_per_host};
use crate::timeouts;
use crate::transport::scheduler::Retry;
use crate::wait::{TargetState, await_temporary_kills, wait};
use aurora_thrift::api::{ACTIVE_STATES, ScheduleStatus, ScheduledTask};
use aurora_thrift::service::{KillTasks, Request};
use serde_json::json;
use std::collections::BTreeSet;

/// Kills the specified instances.
pub(crate) fn kill(session: &mut Session<'_, '_>, args: &Kill) -> Outcome {
    let spec = args.spec.resolve(session)?;
    let key = &spec.key;
    let Some(wanted) = &spec.instances else {
        return Err(CommandError::parameter(
            "No instances specified: list them, as in CLUSTER/ROLE/ENV/NAME/0-3, or kill all with \"aurora job \
             killall\"",
        ));
    };
    check_limits(args.batch_size, args.max_total_failures)?;
    let config = args.config.as_ref().or(args.config_file.as_ref());
    session.read_hooks(key, config, &args.bind, args.read_json)?;
    let tasks = session.active_tasks(key)?;
    warn_about_sla_policy(session, &tasks, "Killing");
    let active = instances_of(&tasks);
    if args.strict {
        super::require_active(wanted, &active)?;
    }
    let options = KillOptions {
        key,
        batch_size: args.batch_size as usize,
        max_total_failures: args.max_total_failures,
        message: args.message.as_deref(),
    };
    if args.no_batching {
        kill_unbatched(session, &options, Some(wanted))?;
    } else {
        let found = wanted.intersection(&active).copied().collect();
        kill_in_batches(session, &options, &found, &waiting(&tasks))?;
    }
    finish(session, key, args.open_browser, "Job kill succeeded")
}

/// Kills all instances, builds and runs.
pub(crate) fn kill_all(session: &mut Session<'_, '_>, args: &KillAll) -> Outcome {
    let key = &args.key.resolve(session)?;
    let batch_size = args.batch_size.unwrap_or(1);
    let max_total_failures = args.max_total_failures.unwrap_or(0);
    check_limits(batch_size, max_total_failures)?;
    let config = args.config.as_ref().or(args.config_file.as_ref());
    session.read_hooks(key, config, &args.bind, args.read_json)?;
    let (tasks, temporary) = session.tasks_and_temporary(key, ACTIVE_STATES)?;
    warn_about_sla_policy(session, &tasks, "Killing");
    let options = KillOptions {
        key,
        batch_size: batch_size as usize,
        max_total_failures,
        message: args.message.as_deref(),
    };
    // Kill a per-host job in one request, or the scheduler would replace each killed batch.
    if args.no_batching || tasks.iter().filter_map(config_of).any(is_per_host) {
        kill_unbatched(session, &options, None)?;
    } else {
        let instances = instances_of(&tasks);
        let is_watched = args.batch_size.is_some() || args.max_total_failures.is_some();
        let unwatched = if is_watched {
            waiting(&tasks)
        } else {
            instances.clone()
        };
        if !instances.is_empty() || temporary.is_empty() {
            kill_in_batches(session, &options, &instances, &unwatched)?;
        }
        // Kill builds and runs by their own keys. A request for the whole job would turn a stopped
        // job into a killed one.
        for key in temporary.iter().map(|it| &it.key).collect::<BTreeSet<_>>() {
            send(session, &KillOptions { key, ..options }, None)?;
        }
    }
    if !temporary.is_empty() {
        await_temporary_kills(session, key, timeouts::JOB_KILL)?;
        session.ctx.print("Successfully killed builds and runs");
    }
    finish(session, key, args.open_browser, "Job killall succeeded")
}

struct KillOptions<'o> {
    key: &'o ClusterJob,
    batch_size: usize,
    max_total_failures: i64,
    message: Option<&'o str>,
}

fn finish(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    open_browser: bool,
    text: &str,
) -> Outcome {
    session.ctx.report("job", key.to_string());
    session.open_job_page(key, open_browser)?;
    session.ctx.print(text);
    Ok(Exit::Ok)
}

/// Kills the given instances, or all.
fn send(
    session: &mut Session<'_, '_>,
    options: &KillOptions<'_>,
    instances: Option<&BTreeSet<u32>>,
) -> Outcome<()> {
    let which = match instances {
        None => "Kill of all instances".to_owned(),
        Some(instances) => format!("Kill of instances {}", show_instances(instances)),
    };
    let request = Request::KillTasks(Box::new(KillTasks {
        job: Some(convert::job_key(&options.key.job)),
        instances: instances.map(wire_instances).unwrap_or_default(),
        message: options.message.map(str::to_owned),
    }));
    let heading = format!("{which} failed with error:");
    let values = json!({"instances": instances, "message": options.message});
    session.call_hooked_ok(
        &options.key.cluster,
        &request,
        Retry::ById,
        &heading,
        &HookedCall::on_job("kill_job", options.key, values),
    )
}

fn kill_unbatched(
    session: &mut Session<'_, '_>,
    options: &KillOptions<'_>,
    instances: Option<&BTreeSet<u32>>,
) -> Outcome<()> {
    // The scheduler treats an empty list as all instances, so never send one by accident.
    if instances.is_some_and(|wanted| wire_instances(wanted).is_empty()) {
        return Err(CommandError::parameter(format!(
            "No such instance of {}",
            options.key
        )));
    }
    send(session, options, instances)?;
    if wait(
        session,
        options.key,
        instances,
        TargetState::Terminal,
        Some(timeouts::JOB_KILL),
    )?
    .is_empty()
    {
        return Ok(());
    }
    let which = instances.map_or_else(
        || "All instances".to_owned(),
        |instances| format!("Instances {}", show_instances(instances)),
    );
    Err(CommandError::new(
        Exit::Timeout,
        format!("{which} were not killed in time"),
    ))
}

/// Returns the instances that are waiting for a host.
fn waiting(tasks: &[ScheduledTask]) -> BTreeSet<u32> {
    let waits = |task: &&ScheduledTask| {
        use ScheduleStatus::{Init, Pending, Throttled};
        matches!(task.status, Some(Init | Pending | Throttled))
    };
    tasks.iter().filter(waits).filter_map(instance_of).collect()
}

/// Kills instances in batches. The `unwatched` instances need no pause between batches, so a single request kills them
/// all.
fn kill_in_batches(
    session: &mut Session<'_, '_>,
    options: &KillOptions<'_>,
    instances: &BTreeSet<u32>,
    unwatched: &BTreeSet<u32>,
) -> Outcome<()> {
    if instances.is_empty() {
        // Upstream reports success here, and cleanup scripts rely on it.
        let text = format!("No tasks to kill found for job {}", options.key);
        session.ctx.print_error(&text);
        return Ok(());
    }
    let at_once: Vec<u32> = instances.intersection(unwatched).copied().collect();
    let watched: Vec<u32> = instances.difference(unwatched).copied().collect();
    let at_once = at_once.chunks(at_once.len().max(1));
    let mut errors = 0;
    for listed in at_once.chain(watched.chunks(options.batch_size)) {
        let batch: BTreeSet<u32> = listed.iter().copied().collect();
        send(session, options, Some(&batch))?;
        let goal = TargetState::Terminal;
        let late = wait(
            session,
            options.key,
            Some(&batch),
            goal,
            Some(timeouts::JOB_KILL),
        )?;
        // Scripts expect one line per batch.
        let parts = listed.chunks(options.batch_size);
        let (late, ended): (Vec<&[u32]>, Vec<_>) =
            parts.partition(|part| part.iter().any(|instance| late.contains(instance)));
        for part in ended {
            let text = format!("Successfully killed instances {}", show_instances(part));
            session.ctx.print(&text);
        }
        if late.is_empty() {
            continue;
        }
        let late = show_instances(late.into_iter().flatten());
        session
            .ctx
            .print_error(&format!("Instances {late} were not killed in time"));
        errors += 1;
        if errors > options.max_total_failures {
            return Err(CommandError::failure(
                "Exceeded maximum number of errors while killing instances",
            ));
        }
    }
    if errors > 0 {
        let message = "Errors occurred while killing instances";
        return Err(CommandError::failure(message));
    }
    Ok(())
}
