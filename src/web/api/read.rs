//! Methods that read tasks, quotas and tiers.

use super::application::check_second_copy;
use super::query::{fetch, non_blank, show, task_query};
use super::respond::{self, Listing, ReadResult};
use super::{Api, redact};
use aurora_access::Caller;
use aurora_model::{Quota, ScheduleStatus, ScheduledTask};
use aurora_policy::temporary::parent;
use aurora_policy::validate::Invalid;
use aurora_thrift::api::*;
use aurora_thrift::convert::{quota_to_wire, scheduled_task_to_wire, task_config_to_wire};
use aurora_thrift::service::{
    GetPendingReason, GetQuota, GetTasksStatus, GetTasksWithoutConfigs, PopulateJobConfig,
};
use aurora_thrift::stream::Rows;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Api {
    async fn list_tasks(
        &self,
        caller: &Caller,
        query: Option<&TaskQuery>,
        to_wire: fn(&ScheduledTask) -> aurora_thrift::api::ScheduledTask,
    ) -> Listing {
        let with_temporary = query.is_some_and(|it| it.with_temporary == Some(true));
        let (mut query, tables) = (task_query(query)?, self.scheduler.read().await?);
        if with_temporary {
            let tasks = query
                .jobs
                .iter()
                .flat_map(|it| tables.temporary_tasks_of(it));
            let keys: Vec<_> = tasks.map(|it| it.job().clone()).collect();
            query.jobs.extend(keys);
        }
        let found = fetch(&query, &tables);
        let parents: Vec<_> = found.iter().filter_map(|it| parent(&it.config)).collect();
        let hidden = self
            .hidden(caller, found.iter().map(job_of).chain(&parents))
            .await?;
        let usage = self.scheduler.usage().clone();
        let readiness = Arc::clone(&self.scheduler.view().readiness);
        let rows = Rows::new(found, move |task| {
            let mut wire = to_wire(task);
            wire.last_probe = usage.last_probe(task, &readiness);
            if hidden.contains(parent(&task.config).as_ref().unwrap_or(task.job())) {
                redact::task(&mut wire);
            }
            wire
        });
        let empty = ScheduleStatusResult::default();
        Ok((ResponseResult::ScheduleStatusResult(empty), rows))
    }

    pub(super) async fn get_tasks_status(&self, caller: &Caller, args: &GetTasksStatus) -> Listing {
        self.list_tasks(caller, args.query.as_ref(), scheduled_task_to_wire)
            .await
    }

    pub(super) async fn get_tasks_without_configs(
        &self,
        caller: &Caller,
        args: &GetTasksWithoutConfigs,
    ) -> Listing {
        self.list_tasks(caller, args.query.as_ref(), without_data)
            .await
    }

    pub(super) async fn get_pending_reason(&self, args: &GetPendingReason) -> Listing {
        let mut query = task_query(args.query.as_ref())?;
        let given = || args.query.as_ref().map(show).unwrap_or_default();
        if !query.hosts.is_empty() {
            let message = format!("SlaveHosts are not supported in {}", given());
            return Err(respond::invalid(message));
        }
        if !query.statuses.is_empty() {
            let message = format!("Statuses is not supported in {}", given());
            return Err(respond::invalid(message));
        }
        query.statuses.insert(ScheduleStatus::Pending);
        let found = fetch(&query, &*self.scheduler.read().await?);
        let view = self.scheduler.view();
        // Tasks of one configuration share a reason unless they have data, and there may be very many of them.
        let waiting = view.pending_reasons();
        let forecast = view
            .forecast
            .as_ref()
            .filter(|_| args.forecast == Some(true));
        let mut reasons = BTreeMap::new();
        let with_reason = |task: &Arc<ScheduledTask>| {
            let own = (!task.config.runtime.data.is_empty()).then_some(task.instance);
            let entry = reasons.entry((Arc::as_ptr(&task.config), own));
            let reason = entry.or_insert_with(|| {
                Arc::new(PendingReason {
                    task_id: None,
                    reason: Some(waiting.without_amounts(task)),
                    is_temporary: forecast.map(|it| it.will_place(task)),
                    amounts: waiting.amounts(task),
                })
            });
            (task.id.clone(), Arc::clone(reason))
        };
        let found: Vec<_> = found.iter().map(with_reason).collect();
        let rows = Rows::new(found, |(id, reason)| PendingReason {
            task_id: Some(id.as_str().to_owned()),
            ..PendingReason::clone(reason)
        });
        let empty = GetPendingReasonResult::default();
        Ok((ResponseResult::GetPendingReasonResult(empty), rows))
    }

    pub(super) async fn get_quota(&self, args: &GetQuota) -> ReadResult {
        let role = non_blank(args.owner_role.as_deref());
        let role = respond::required(role, "ownerRole")?;
        let tables = self.scheduler.read().await?;
        let used = tables.consumption(role);
        let aggregate = |quota: Quota| Some(quota_to_wire(quota));
        Ok(respond::found(GetQuotaResult {
            quota: aggregate(tables.quota(role).unwrap_or_default()),
            prod_shared_consumption: aggregate(used.prod_shared),
            non_prod_shared_consumption: aggregate(used.non_prod_shared),
            prod_dedicated_consumption: aggregate(used.prod_dedicated),
            non_prod_dedicated_consumption: aggregate(used.non_prod_dedicated),
        }))
    }

    pub(super) fn get_tier_configs(&self) -> Response {
        let tiers = &self.config.get().rules.tiers;
        let settings = |preemptible: bool, revocable: bool| {
            BTreeMap::from([
                ("preemptible".to_owned(), preemptible.to_string()),
                ("revocable".to_owned(), revocable.to_string()),
            ])
        };
        let all = tiers.iter().map(|(name, tier)| TierConfig {
            name: Some(name.to_owned()),
            settings: settings(tier.preemptible, tier.revocable),
        });
        respond::found(GetTierConfigResult {
            default_tier_name: Some(tiers.default_name().to_owned()),
            tiers: all.collect(),
            uses_mesos: Some(self.config.get().rules.is_mesos),
        })
    }

    pub(super) async fn populate_job_config(&self, args: &PopulateJobConfig) -> ReadResult {
        let description = respond::required(args.description.as_ref(), "description")?;
        let mut job = self.validate_job(description).map_err(|invalid| Invalid {
            message: format!("Invalid configuration: {invalid}"),
            ..invalid
        })?;
        if let Some(deployment) = &args.deployment {
            check_second_copy(&self.scheduler.tables(), &job.task, deployment)?;
        }
        self.check_exposed_ports(&job.task)?;
        self.resolve_secrets(&mut job.task).await?;
        Ok(respond::found(PopulateJobResult {
            task_config: Some(task_config_to_wire(&job.task)),
            ..PopulateJobResult::default()
        }))
    }
}

fn job_of(task: &Arc<ScheduledTask>) -> &aurora_model::JobKey {
    &task.config.job
}

fn without_data(task: &ScheduledTask) -> aurora_thrift::api::ScheduledTask {
    let mut wire = scheduled_task_to_wire(task);
    let config = wire.assigned_task.as_mut().and_then(|t| t.task.as_mut());
    if let Some(executor) = config.and_then(|config| config.executor_config.as_mut()) {
        executor.data = None;
    }
    wire
}
