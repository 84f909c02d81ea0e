//! `aurora job add`.

use super::create::{report_failure, wait_until};
use super::warn_about_sla_policy;
use crate::args::Add;
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::hooks::HookedCall;
use crate::session::Session;
use crate::task::instances_of;
use crate::transport::scheduler::{COMMAND_FAILURE, Retry};
use aurora_thrift::api::InstanceKey;
use aurora_thrift::service::{AddInstances, Request};
use serde_json::json;
use std::collections::BTreeSet;

/// Adds copies of an active instance, numbered after the highest active one.
pub(crate) fn add(session: &mut Session<'_, '_>, args: &Add) -> Outcome {
    let name = &args.pattern.job;
    let instance = args.pattern.instance.ok_or_else(|| {
        CommandError::usage(format!(
            "aurora job add: specify the instance to copy, such as {name}/0"
        ))
    })?;
    let key = &name.resolve(session)?;
    let count = u32::try_from(args.count).ok().filter(|&count| count > 0);
    let count =
        count.ok_or_else(|| CommandError::parameter("The number of instances must be positive"))?;
    let config = args.config.as_ref().or(args.config_file.as_ref());
    session.read_hooks(key, config, &args.bind, args.read_json)?;
    let tasks = session.active_tasks(key)?;
    let active = instances_of(&tasks);
    let (Some(&highest), true) = (active.last(), active.contains(&instance)) else {
        let message = format!("No active instance {} of {key}", instance);
        return Err(CommandError::parameter(message));
    };
    warn_about_sla_policy(session, &tasks, "Adding");
    let request = Request::AddInstances(Box::new(AddInstances {
        key: Some(InstanceKey {
            job_key: Some(convert::job_key(&key.job)),
            instance_id: i32::try_from(instance).unwrap_or(i32::MAX),
        }),
        count: args.count,
    }));
    let values = json!({"instance_id": instance, "count": args.count});
    let hooked = HookedCall::on_job("add_instances", key, values);
    session.call_hooked_ok(
        &key.cluster,
        &request,
        Retry::ById,
        COMMAND_FAILURE,
        &hooked,
    )?;
    session.open_job_page(key, args.open_browser)?;
    let added: BTreeSet<u32> = (highest + 1..=highest + count).collect();
    session.ctx.report("job", key.to_string());
    session.ctx.report("instances", json!(added));
    wait_until(session, key, Some(&added), args.wait_until)?;
    report_failure(session, key, &added, args.wait_until)?;
    Ok(Exit::Ok)
}
