//! Operators' methods for quotas, maintenance, reconciliation and history.

use super::query::{fetch_host, task_query};
use super::respond::{self, Refusal};
use super::{Api, Origin, Outcome};
use aurora_base::stats;
use aurora_domain::quota;
use aurora_engine::command::{AdminCommand, Command};
use aurora_model::{MaintenanceMode, SlaPolicy, TaskId};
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

/// The most machines that one call may name.
const HOSTS_MAX: usize = 100_000;

/// The longest name that a machine or a role can have.
const NAME_MAX: usize = 255;

fn refused(refusal: Refusal) -> Outcome {
    let Refusal(response) = refusal;
    Outcome::Answer(response)
}

fn names(hosts: Option<&Hosts>) -> Result<BTreeSet<String>, Refusal> {
    let Some(hosts) = hosts else {
        return Err(respond::error("hosts is not set"));
    };
    if hosts.host_names.len() > HOSTS_MAX {
        let message = format!("No more than {HOSTS_MAX} hosts may be named.");
        return Err(respond::invalid(message));
    }
    // No machine has a longer name.
    let names = hosts.host_names.iter();
    let names = names.filter(|name| name.len() <= NAME_MAX);
    Ok(names.cloned().collect())
}

fn wire_mode(mode: MaintenanceMode) -> aurora_thrift::api::MaintenanceMode {
    use aurora_thrift::api::MaintenanceMode as Wire;
    match mode {
        MaintenanceMode::None => Wire::None,
        MaintenanceMode::Scheduled => Wire::Scheduled,
        MaintenanceMode::Draining => Wire::Draining,
        MaintenanceMode::Drained => Wire::Drained,
    }
}

/// The modes of the machines that are known.
fn statuses(tables: &Tables, hosts: &BTreeSet<String>) -> Vec<HostStatus> {
    let known = hosts.iter().filter_map(|host| fetch_host(tables, host));
    let status = known.map(|host| HostStatus {
        host: Some(host.host.clone()),
        mode: Some(wire_mode(host.mode)),
    });
    status.collect()
}

impl Api {
    async fn admin(&self, origin: Origin<'_>, command: AdminCommand) -> Outcome {
        self.submit(origin, Command::Admin(command)).await
    }

    /// Submits an order about machines and answers with their modes afterwards.
    async fn on_hosts(
        &self,
        origin: Origin<'_>,
        hosts: BTreeSet<String>,
        command: AdminCommand,
        result: fn(Vec<HostStatus>) -> ResponseResult,
    ) -> Outcome {
        let outcome = self.admin(origin, command).await;
        let Outcome::Answer(response) = &outcome else {
            return outcome;
        };
        if response.response_code != Some(ResponseCode::Ok) {
            return outcome;
        }
        // The order is in the committed tables once it is answered.
        let statuses = statuses(&self.scheduler.tables(), &hosts);
        Outcome::Answer(Box::new(respond::found(result(statuses))))
    }

    pub(super) async fn start_maintenance(
        &self,
        origin: Origin<'_>,
        args: StartMaintenance,
    ) -> Outcome {
        let hosts = match names(args.hosts.as_ref()) {
            Ok(hosts) => hosts,
            Err(refusal) => return refused(refusal),
        };
        let command = AdminCommand::StartMaintenance {
            hosts: hosts.clone(),
        };
        let result =
            |statuses| ResponseResult::StartMaintenanceResult(StartMaintenanceResult { statuses });
        self.on_hosts(origin, hosts, command, result).await
    }

    pub(super) async fn end_maintenance(
        &self,
        origin: Origin<'_>,
        args: EndMaintenance,
    ) -> Outcome {
        let hosts = match names(args.hosts.as_ref()) {
            Ok(hosts) => hosts,
            Err(refusal) => return refused(refusal),
        };
        let command = AdminCommand::EndMaintenance {
            hosts: hosts.clone(),
        };
        let result =
            |statuses| ResponseResult::EndMaintenanceResult(EndMaintenanceResult { statuses });
        self.on_hosts(origin, hosts, command, result).await
    }

    pub(super) async fn drain_hosts(&self, origin: Origin<'_>, args: DrainHosts) -> Outcome {
        let nothing = SlaPolicy::Percentage {
            milli_percent: 0,
            duration_secs: 0,
        };
        self.drain(origin, args.hosts.as_ref(), nothing, 0).await
    }

    pub(super) async fn sla_drain_hosts(&self, origin: Origin<'_>, args: SlaDrainHosts) -> Outcome {
        let Some(policy) = &args.default_sla_policy else {
            return refused(respond::error("defaultSlaPolicy is not set"));
        };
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
    ) -> Outcome {
        let hosts = match names(hosts) {
            Ok(hosts) => hosts,
            Err(refusal) => return refused(refusal),
        };
        let command = AdminCommand::DrainHosts {
            hosts: hosts.clone(),
            default_policy,
            timeout_secs,
        };
        let result = |statuses| ResponseResult::DrainHostsResult(DrainHostsResult { statuses });
        self.on_hosts(origin, hosts, command, result).await
    }

    pub(super) async fn maintenance_status(&self, args: &MaintenanceStatus) -> respond::ReadResult {
        let hosts = names(args.hosts.as_ref())?;
        stats::global()
            .counter("thrift_workload_maintenanceStatus")
            .add(hosts.len() as u64);
        let tables = self.scheduler.read().await?;
        let statuses = statuses(&tables, &hosts);
        Ok(respond::found(ResponseResult::MaintenanceStatusResult(
            MaintenanceStatusResult { statuses },
        )))
    }

    pub(super) async fn set_quota(&self, origin: Origin<'_>, args: SetQuota) -> Outcome {
        match quota_command(&args) {
            Ok(command) => self.admin(origin, command).await,
            Err(refusal) => refused(refusal),
        }
    }

    pub(super) async fn force_task_state(
        &self,
        origin: Origin<'_>,
        args: ForceTaskState,
    ) -> Outcome {
        let task = args.task_id.filter(|task| !task.trim().is_empty());
        let (Some(task), Some(status)) = (task, args.status) else {
            return refused(respond::error("taskId and status must be set"));
        };
        let task = TaskId::new(&task);
        let is_known = self.scheduler.tables().task(&task).is_some();
        let command = AdminCommand::ForceTaskState {
            task: task.clone(),
            status: convert::schedule_status(status),
            user: origin.user(),
        };
        let outcome = self.admin(origin, command).await;
        match outcome {
            // COMPAT: an unknown task is no error, but whoever mistyped an id wants to know.
            Outcome::Answer(response)
                if !is_known && response.response_code == Some(ResponseCode::Ok) =>
            {
                let shown: String = task.as_str().chars().take(300).collect();
                let message = format!("There is no task {shown}.");
                Outcome::Answer(Box::new(respond::with(ResponseCode::Ok, [message])))
            }
            outcome => outcome,
        }
    }

    pub(super) async fn prune_tasks(&self, origin: Origin<'_>, args: PruneTasks) -> Outcome {
        match task_query(args.query.as_ref()) {
            Ok(query) => self.admin(origin, AdminCommand::PruneTasks { query }).await,
            Err(refusal) => refused(refusal),
        }
    }

    pub(super) async fn reconcile(
        &self,
        origin: Origin<'_>,
        args: TriggerExplicitTaskReconciliation,
    ) -> Outcome {
        let Some(settings) = args.settings else {
            return refused(respond::error("settings is not set"));
        };
        let batch = match settings.batch_size {
            None => None,
            Some(size) => match usize::try_from(size) {
                Ok(size) if size > 0 => Some(size),
                _ => {
                    let message = "Batch size must be greater than zero.";
                    return refused(respond::invalid(message));
                }
            },
        };
        self.admin(origin, AdminCommand::ReconcileExplicitly { batch })
            .await
    }

    pub(super) async fn reconcile_implicitly(&self, origin: Origin<'_>) -> Outcome {
        self.admin(origin, AdminCommand::ReconcileImplicitly).await
    }

    pub(super) async fn snapshot(&self, origin: Origin<'_>) -> Outcome {
        self.admin(origin, AdminCommand::Snapshot).await
    }
}

fn quota_command(args: &SetQuota) -> Result<AdminCommand, Refusal> {
    let role = args.owner_role.as_deref().unwrap_or_default();
    if role.trim().is_empty() {
        return Err(respond::error("ownerRole is not set"));
    }
    if !aurora_model::is_identifier(role) {
        let shown: String = role.chars().take(300).collect();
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
    quota::check_positive(quota).map_err(respond::invalid)?;
    let role = role.to_owned();
    Ok(AdminCommand::SetQuota { role, quota })
}

#[cfg(test)]
mod tests;
