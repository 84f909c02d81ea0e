//! Explains what the instances of a draining or drained host are waiting for.

use super::connection;
use aurora_engine::view::{DrainHold, View};
use aurora_model::{HostAttributes, MaintenanceMode, ScheduleStatus, ScheduledTask};
use aurora_storage::Tables;
use aurora_thrift::api::{AgentConnection, DrainWait, DrainingInstance};
use aurora_thrift::convert;

/// Lists the tasks that are still on the host, then the replacements that are not running yet.
pub(super) fn instances(
    tables: &Tables,
    view: &View,
    record: &HostAttributes,
) -> Vec<DrainingInstance> {
    if !matches!(
        record.mode,
        MaintenanceMode::Draining | MaintenanceMode::Drained
    ) {
        return Vec::new();
    }
    let is_connected = connection(view, record) == AgentConnection::Connected;
    let request = tables.maintenance(&record.host);
    let respects_sla = request.is_some_and(|it| it.timeout_secs > 0);
    let reasons = view.pending_reasons();
    let remaining = |task: &ScheduledTask| match task.status {
        _ if !is_connected => DrainWait::Agent,
        ScheduleStatus::Running if respects_sla && task.config.sla_policy.is_some() => {
            DrainWait::Sla
        }
        ScheduleStatus::Running => DrainWait::Turn,
        _ => DrainWait::Stopping,
    };
    let mut all = Vec::new();
    for task in tables.tasks_on_host(&record.host) {
        if task.status.is_assigned() {
            let hold = view.drain_holds.of(tables, task);
            let waits_for = match (hold, remaining(task)) {
                (Some(DrainHold::Blocked(_)), _) => DrainWait::Blocked,
                (Some(DrainHold::Build(_)), _) => DrainWait::Build,
                (Some(DrainHold::Replacement), _) => DrainWait::Starting,
                (Some(DrainHold::Probe), DrainWait::Turn) => DrainWait::Probe,
                (_, other) => other,
            };
            all.push(instance(
                task,
                waits_for,
                hold.and_then(DrainHold::failure).map(str::to_owned),
            ));
            continue;
        }
        let replacement = tables.active_instance(task.job(), task.instance);
        let Some(replacement) = replacement.filter(|it| replaces(tables, it, task)) else {
            continue;
        };
        let pin = tables.pin_of(replacement);
        let (waits_for, reason) = match replacement.status {
            // Its data binds it to this host, so capacity elsewhere would not help.
            _ if pin.is_some_and(|pin| pin.host == record.host)
                && !replacement.status.is_assigned() =>
            {
                (DrainWait::Data, None)
            }
            ScheduleStatus::Pending => match reasons.of(replacement) {
                reason if reason.is_empty() => (DrainWait::Starting, None),
                reason => (DrainWait::Placement, Some(reason)),
            },
            ScheduleStatus::Throttled | ScheduleStatus::Assigned | ScheduleStatus::Starting
                if replacement.host.as_deref() != Some(&record.host) =>
            {
                let is_retry = replacement.ancestor.as_ref() != Some(&task.id);
                (
                    DrainWait::Starting,
                    is_retry.then(|| "it has failed there; see 'aurora doctor'".to_owned()),
                )
            }
            _ => continue,
        };
        all.push(instance(replacement, waits_for, reason));
    }
    all.sort_by_key(|it| (it.waits_for != Some(DrainWait::Blocked), it.waits_for));
    all
}

/// Whether `task` follows `original`, directly or after attempts that failed on other hosts.
fn replaces(tables: &Tables, task: &ScheduledTask, original: &ScheduledTask) -> bool {
    let mut ancestor = task.ancestor.as_ref();
    while let Some(earlier) = ancestor.and_then(|it| tables.task(it)) {
        if earlier.status != ScheduleStatus::Failed || earlier.host == original.host {
            return earlier.id == original.id;
        }
        ancestor = earlier.ancestor.as_ref();
    }
    false
}

fn instance(
    task: &ScheduledTask,
    waits_for: DrainWait,
    pending_reason: Option<String>,
) -> DrainingInstance {
    DrainingInstance {
        job: Some(convert::job_key_to_wire(task.job())),
        instance: task.instance.cast_signed(),
        waits_for: Some(waits_for),
        pending_reason,
    }
}
