//! The plan's line on whether an update starts each new task before it stops the old one.

use super::load::exposed_ports;
use super::request::{instances, update_diff};
use super::step::{Action, Step};
use crate::exit::Outcome;
use crate::session::Session;
use aurora_thrift::api::{JobUpdateStrategy, OverlapForecast};

/// The client cannot determine whether the cluster's executors use ZooKeeper.
const ANNOUNCED: &str =
    "if the cluster uses ZooKeeper, its clients can reach a replacement before it takes over";

const UNWATCHED: &str =
    "failed requests do not roll this update back; with UpdateConfig(switch=True), they do";

/// Adds a line if the update cannot use `overlap` as requested, interrupts an exposed service, or ignores its requests.
pub(crate) fn annotate(session: &mut Session<'_, '_>, step: &mut Step) -> Outcome<()> {
    if step.action != Action::Update {
        return Ok(());
    }
    let mut update = step.update()?;
    let settings = update.request.settings.get_or_insert_default();
    let is_requested = settings.overlap.replace(true) == Some(true);
    let count = step.count() as usize;
    let first = match &settings.update_strategy {
        Some(JobUpdateStrategy::VarBatchStrategy(it)) => it.group_sizes.first(),
        _ => Some(&settings.update_group_size),
    };
    let batch = first.map_or(1, |it| it.unsigned_abs() as usize);
    // A change of the instance count avoids an outage: added instances start first, and surplus ones stop last.
    let is_interrupted =
        step.current_count == count && count <= batch && !exposed_ports(&step.job).is_empty();
    let is_unwatched = is_unwatched(step);
    if !is_requested && !is_interrupted && !is_unwatched {
        return Ok(());
    }
    let diff = update_diff(session, &step.key.cluster, &update)?;
    let forecast = diff.overlap;
    let wanted = batch.min(instances(&diff.update).len());
    let room = diff.switch_room.map(|it| it.unsigned_abs() as usize);
    if let Some(room) = room
        && (1..wanted).contains(&room)
    {
        step.hints.push(format!(
            "there is room for only {room} of {wanted} additional tasks, so the instances switch in batches"
        ));
    }
    // Whatever its batch size, a switch stops only one instance at a time.
    let is_interrupted = is_interrupted && (room.is_none() || count == 1);
    let is_announced = step.job.job["announce"].is_object();
    if is_requested && is_announced && forecast == Some(OverlapForecast::Possible) {
        step.hints.push(ANNOUNCED.to_owned());
    }
    let line = text(is_requested, is_interrupted.then_some(count), forecast);
    if is_requested {
        step.warnings.extend(line);
    } else if is_interrupted {
        step.hints.extend(line);
    }
    // For any other job, a switch would also start a second task, which its file may have ruled out on purpose.
    let is_exclusive = matches!(
        forecast,
        Some(OverlapForecast::Data | OverlapForecast::FixedPort | OverlapForecast::PerHost)
    );
    if is_unwatched && is_exclusive {
        step.hints.push(UNWATCHED.to_owned());
    }
    Ok(())
}

/// Whether a job serves HTTP without a switch, although its file has not ruled one out.
fn is_unwatched(step: &Step) -> bool {
    let config = &step.job.job["update_config"];
    if !config["switch"].is_null() || config["overlap"] == false || config["guarded"] == false {
        return false;
    }
    let mut ports = exposed_ports(&step.job).iter();
    ports.any(|port| port.is_http == Some(true) || port.check.is_some())
}

/// `interrupted` is the number of instances of an exposed service, if they all stop at once.
fn text(
    is_requested: bool,
    interrupted: Option<usize>,
    forecast: Option<OverlapForecast>,
) -> Option<String> {
    let obstacle = match forecast {
        Some(OverlapForecast::Possible) => None,
        Some(OverlapForecast::Data) => Some("two tasks cannot share Data"),
        Some(OverlapForecast::FixedPort) => Some("the task listens on a fixed port of its host"),
        Some(OverlapForecast::PerHost) => Some("each host runs only one instance"),
        Some(OverlapForecast::NoRoom) => Some("the hosts have no room for the additional tasks"),
        Some(OverlapForecast::NoQuota) => Some("the quota has no room for the additional tasks"),
        None => Some("the scheduler does not support it"),
    };
    let effect = match interrupted {
        Some(1) => "the only instance stops first, which interrupts the service",
        Some(_) => "all instances stop in one batch, which interrupts the service",
        None => "instances stop before their replacements start",
    };
    match (is_requested, obstacle) {
        (true, None) => None,
        (true, Some(obstacle)) => Some(format!("no overlap, because {obstacle}: {effect}")),
        (false, None) => Some(format!("{effect}; UpdateConfig(overlap=True) avoids that")),
        (false, Some(_)) => Some(effect.to_owned()),
    }
}
