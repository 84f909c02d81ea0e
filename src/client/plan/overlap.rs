//! The plan's line on whether an update starts each new task before it stops the old one.

use super::request::{instances, update_diff};
use super::step::{Action, Step};
use crate::exit::Outcome;
use crate::session::Session;
use aurora_model::RuntimeConfig;
use aurora_policy::update::{exclusive_resource, first_batch, interrupts_service};
use aurora_thrift::api::OverlapForecast;
use aurora_thrift::convert::update_settings;

/// The client cannot determine whether the cluster's executors use ZooKeeper.
const ANNOUNCED: &str =
    "if the cluster uses ZooKeeper, its clients can reach a replacement before it takes over";

/// Adds a line if the update cannot use `overlap` as requested, interrupts an exposed service, or ignores its requests.
pub(crate) fn annotate(session: &mut Session<'_, '_>, step: &mut Step) -> Outcome<()> {
    if step.action != Action::Update {
        return Ok(());
    }
    let mut update = step.update()?;
    let settings = update.request.settings.get_or_insert_default();
    let mut is_requested = settings.overlap.replace(true) == Some(true);
    if exclusive_resource(&step.completed).is_some() && has_counted_requests(&step.completed) {
        // `switch` implies overlap, but such a job sets it only for the watch.
        is_requested &= step.job.job["update_config"]["overlap"] == true;
        step.hints.extend(unwatched_note(step));
    }
    let count = step.count() as usize;
    let settings = update_settings(settings).unwrap_or_default();
    // A change of the instance count avoids an outage: added instances start first, and surplus ones stop last.
    let is_interrupted =
        step.current_count == count && interrupts_service(&step.runtime, &settings, count);
    if !is_requested && !is_interrupted {
        return Ok(());
    }
    let diff = update_diff(session, &step.key.cluster, &update)?;
    let forecast = diff.overlap;
    let wanted = first_batch(&settings.strategy).min(instances(&diff.update).len());
    let room = diff.switch_room.map(|it| it.unsigned_abs() as usize);
    if let Some(room) = room
        && (1..wanted).contains(&room)
    {
        step.hints.push(format!(
            "there is room for only {room} of {wanted} additional tasks, so the instances switch in batches"
        ));
    }
    let is_announced = step.job.job["announce"].is_object();
    if is_requested && is_announced && forecast == Some(OverlapForecast::Possible) {
        step.hints.push(ANNOUNCED.to_owned());
    }
    let lines = if is_requested {
        &mut step.warnings
    } else {
        &mut step.hints
    };
    lines.extend(aurora_thrift::overlap::describe(
        is_requested,
        is_interrupted.then_some(count),
        forecast,
    ));
    Ok(())
}

/// Only forwarders count requests.
fn has_counted_requests(runtime: &RuntimeConfig) -> bool {
    let mut ports = runtime.expose.iter();
    ports.any(|it| it.speaks_http() && !runtime.bypasses_forwarder(it))
}

/// Suggests a switch for a job that has none by default, because its tasks cannot overlap.
fn unwatched_note(step: &Step) -> Option<String> {
    let update = &step.job.job["update_config"];
    // The file has decided on a switch, or has disabled something that its rollback needs.
    let needed = ["overlap", "guarded", "watch_traffic", "rollback_on_failure"];
    if !update["switch"].is_null() || needed.iter().any(|name| update[name] == false) {
        return None;
    }
    let mut note =
        "failed requests do not roll this update back. With UpdateConfig(switch=True), they do"
            .to_owned();
    if !step.completed.data.is_empty() {
        note += "; the previous version then gets the data as the new one left it";
    }
    Some(note)
}
