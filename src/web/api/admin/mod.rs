//! Operator methods for quotas, maintenance, reconciliation and history.

use super::query::{fetch_host, non_blank, task_query};
use super::respond::Handled;
use super::respond::{self, Rejection};
use super::{Api, Origin};
use aurora_base::stats;
use aurora_engine::command::{AdminCommand, Command};
use aurora_model::{MaintenanceMode, SlaPolicy, TaskId};
use aurora_policy::quota;
use aurora_storage::Tables;
use aurora_thrift::api::{
    DrainHostsResult, EndMaintenanceResult, HostStatus, Hosts, MaintenanceStatusResult, Resource,
    ResponseCode, ResponseResult, StartMaintenanceResult,
};
use aurora_thrift::convert;
use aurora_thrift::service::{
    DrainHosts, EndMaintenance, ForceTaskState, MaintenanceStatus, PruneTasks, SetQuota,
    SlaDrainHosts, StartMaintenance, TriggerExplicitTaskReconciliation,
};
use std::collections::BTreeSet;

/// Maximum number of hosts per call.
const HOSTS_MAX: usize = 100_000;

/// Maximum length of a host or role name.
const NAME_MAX: usize = 255;

/// A policy that permits every kill.
pub(super) const NO_POLICY: SlaPolicy = SlaPolicy::Percentage {
    milli_percent: 0,
    duration_secs: 0,
};

fn names(hosts: Option<&Hosts>) -> Result<BTreeSet<String>, Rejection> {
    let hosts = respond::required(hosts, "hosts")?;
    if hosts.host_names.len() > HOSTS_MAX {
        let message = format!("At most {HOSTS_MAX} hosts may be specified.");
        return Err(respond::invalid(message));
    }
    // A longer name cannot match any host.
    let names = hosts.host_names.iter();
    let names = names.filter(|name| name.len() <= NAME_MAX);
    Ok(names.cloned().collect())
}

pub(super) fn wire_mode(mode: MaintenanceMode) -> aurora_thrift::api::MaintenanceMode {
    use aurora_thrift::api::MaintenanceMode as Wire;
    match mode {
        MaintenanceMode::None => Wire::None,
        MaintenanceMode::Scheduled => Wire::Scheduled,
        MaintenanceMode::Draining => Wire::Draining,
        MaintenanceMode::Drained => Wire::Drained,
    }
}

/// Returns the maintenance modes of the known hosts.
fn statuses(tables: &Tables, hosts: &BTreeSet<String>) -> Vec<HostStatus> {
    let known = hosts.iter().filter_map(|host| fetch_host(tables, host));
    let status = known.map(|host| HostStatus {
        host: Some(host.host.clone()),
        mode: Some(wire_mode(host.mode)),
    });
    status.collect()
}

impl Api {
    pub(super) async fn admin(&self, origin: Origin<'_>, command: AdminCommand) -> Handled {
        self.submit(origin, Command::Admin(command)).await
    }

    /// Submits a host command and responds with the resulting maintenance modes.
    async fn on_hosts<R: Into<ResponseResult>>(
        &self,
        origin: Origin<'_>,
        hosts: Option<&Hosts>,
        command: impl FnOnce(BTreeSet<String>) -> AdminCommand,
        result: fn(Vec<HostStatus>) -> R,
    ) -> Handled {
        let hosts = names(hosts)?;
        let outcome = self.admin(origin, command(hosts.clone())).await?;
        if !outcome.is_ok() {
            return Ok(outcome);
        }
        // The committed tables include the command once it has been acknowledged.
        let statuses = statuses(&self.scheduler.tables(), &hosts);
        Ok(respond::found(result(statuses)).into())
    }

    pub(super) async fn start_maintenance(
        &self,
        origin: Origin<'_>,
        args: StartMaintenance,
    ) -> Handled {
        let command = |hosts| AdminCommand::StartMaintenance { hosts };
        let result = |statuses| StartMaintenanceResult { statuses };
        self.on_hosts(origin, args.hosts.as_ref(), command, result)
            .await
    }

    pub(super) async fn end_maintenance(
        &self,
        origin: Origin<'_>,
        args: EndMaintenance,
    ) -> Handled {
        let command = |hosts| AdminCommand::EndMaintenance { hosts };
        let result = |statuses| EndMaintenanceResult { statuses };
        self.on_hosts(origin, args.hosts.as_ref(), command, result)
            .await
    }

    pub(super) async fn drain_hosts(&self, origin: Origin<'_>, args: DrainHosts) -> Handled {
        self.drain(origin, args.hosts.as_ref(), NO_POLICY, 0).await
    }

    pub(super) async fn sla_drain_hosts(&self, origin: Origin<'_>, args: SlaDrainHosts) -> Handled {
        let policy = respond::required(args.default_sla_policy.as_ref(), "defaultSlaPolicy")?;
        let (policy, timeout) = (convert::sla_policy(policy), args.timeout_secs);
        self.drain(origin, args.hosts.as_ref(), policy, timeout)
            .await
    }

    async fn drain(
        &self,
        origin: Origin<'_>,
        hosts: Option<&Hosts>,
        default_policy: SlaPolicy,
        timeout_secs: i64,
    ) -> Handled {
        let command = |hosts| AdminCommand::DrainHosts {
            hosts,
            default_policy,
            timeout_secs,
        };
        let result = |statuses| DrainHostsResult { statuses };
        let warnings = crate::drain_warnings(&self.scheduler.tables(), &names(hosts)?);
        let outcome = self.on_hosts(origin, hosts, command, result).await?;
        if !outcome.is_ok() {
            return Ok(outcome);
        }
        Ok(outcome.with_notes(warnings))
    }

    pub(super) async fn maintenance_status(&self, args: &MaintenanceStatus) -> respond::ReadResult {
        let hosts = names(args.hosts.as_ref())?;
        stats::global()
            .counter("thrift_workload_maintenanceStatus")
            .add(hosts.len() as u64);
        let tables = self.scheduler.read().await?;
        let statuses = statuses(&tables, &hosts);
        Ok(respond::found(MaintenanceStatusResult { statuses }))
    }

    pub(super) async fn set_quota(&self, origin: Origin<'_>, args: SetQuota) -> Handled {
        self.admin(origin, quota_command(&args)?).await
    }

    pub(super) async fn force_task_state(
        &self,
        origin: Origin<'_>,
        args: ForceTaskState,
    ) -> Handled {
        let task = args.task_id.filter(|task| !task.trim().is_empty());
        let (Some(task), Some(status)) = (task, args.status) else {
            return Err(respond::error("taskId and status must be set"));
        };
        let task = TaskId::new(&task);
        let is_known = self.scheduler.tables().task(&task).is_some();
        let command = AdminCommand::ForceTaskState {
            task: task.clone(),
            status: convert::schedule_status(status),
            user: origin.user(),
        };
        let outcome = self.admin(origin, command).await?;
        if is_known || !outcome.is_ok() {
            return Ok(outcome);
        }
        // COMPAT: an unknown task is not an error, but a message helps users who mistyped the id.
        let shown = respond::excerpt(task.as_str());
        let message = format!("There is no task {shown}.");
        Ok(respond::with(ResponseCode::Ok, [message]).into())
    }

    pub(super) async fn prune_tasks(&self, origin: Origin<'_>, args: PruneTasks) -> Handled {
        let query = task_query(args.query.as_ref())?;
        self.admin(origin, AdminCommand::PruneTasks { query }).await
    }

    pub(super) async fn reconcile(
        &self,
        origin: Origin<'_>,
        args: TriggerExplicitTaskReconciliation,
    ) -> Handled {
        let settings = respond::required(args.settings, "settings")?;
        if settings.batch_size.is_some_and(|size| size <= 0) {
            return Err(respond::invalid("Batch size must be greater than zero."));
        }
        let batch = settings.batch_size.map(|size| size as usize);
        self.admin(origin, AdminCommand::ReconcileExplicitly { batch })
            .await
    }
}

fn quota_command(args: &SetQuota) -> Result<AdminCommand, Rejection> {
    let role = non_blank(args.owner_role.as_deref());
    let role = respond::required(role, "ownerRole")?;
    if !aurora_model::is_identifier(role) {
        let shown = respond::excerpt(role);
        let message = format!("Role contains illegal characters: {shown}");
        return Err(respond::invalid(message));
    }
    let resources = args.quota.as_ref().map(|quota| quota.resources.as_slice());
    let resources = resources.unwrap_or_default();
    if resources.len() > 3 {
        return Err(respond::error("Too many resource values in quota."));
    }
    let kind = |resource: &Resource| match resource {
        Resource::NumCpus(_) => Some(0),
        Resource::RamMb(_) => Some(1),
        Resource::DiskMb(_) => Some(2),
        Resource::NamedPort(_) | Resource::NumGpus(_) => None,
    };
    let kinds: BTreeSet<_> = resources.iter().map(kind).collect();
    if kinds.len() != 3 || kinds.contains(&None) {
        let message = "Quota resources must be exactly: [CPUS, RAM_MB, DISK_MB]";
        return Err(respond::error(message));
    }
    let quota = convert::resource_amounts(resources);
    quota::check_positive(quota).map_err(|it| respond::invalid(it.to_string()))?;
    let role = role.to_owned();
    Ok(AdminCommand::SetQuota { role, quota })
}

#[cfg(test)]
mod tests;
