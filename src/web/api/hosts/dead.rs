//! Releases the tasks and the data of dead hosts, without waiting for their timeout.

use super::{host_summary, merge};
use crate::respond::{self, Handled, Rejection};
use crate::timeouts;
use crate::{Api, Origin};
use aurora_engine::command::AdminCommand;
use aurora_model::{InstanceId, JobKey, ScheduleStatus};
use aurora_net::rt;
use aurora_thrift::api::ResponseCode;

impl Api {
    pub(super) async fn forget_lost_hosts(
        &self,
        origin: Origin<'_>,
        hosts: Vec<String>,
    ) -> Handled {
        // An agent of Mesos counts as connected only while it has an offer.
        if self.config.get().rules.is_mesos {
            let message = "On Mesos, the master decides which hosts are lost.".to_owned();
            return Ok(respond::with(ResponseCode::Ok, [message]).into());
        }
        self.admin(
            origin,
            AdminCommand::ForgetLostHosts(hosts.into_iter().collect()),
        )
        .await
    }

    /// Returns whether the data of an instance is on a dead host. If so, marks the stopping tasks that use it as lost
    /// without waiting for their timeout. The host kills them if it returns.
    pub(crate) async fn release_if_dead(
        &self,
        origin: Origin<'_>,
        job: &JobKey,
        instance: InstanceId,
    ) -> Result<bool, Rejection> {
        let tables = self.scheduler.read().await?;
        let Some(pin) = tables.data().get(job, instance).cloned() else {
            return Ok(false);
        };
        let disconnected_at = self.scheduler.view().disconnects.get(&pin.agent).copied();
        if let Some(at) = disconnected_at {
            rt::sleep_until(at + timeouts::AGENT_RESTART_GRACE).await;
        }
        let (tables, view) = (self.scheduler.read().await?, self.scheduler.view());
        let hosts = merge::merge(&tables, self.log_members());
        let host = hosts
            .into_iter()
            .find(|it| it.record.is_some_and(|it| it.agent == pin.agent));
        if !host.is_some_and(|it| host_summary(&tables, &view, it).is_dead()) {
            return Ok(false);
        }
        // Replies are cached by request ID, so leave the ID to the command that the caller submits afterwards.
        let origin = origin.without_request_id();
        for user in tables.data_users(job).into_iter().chain([job]) {
            if let Some(task) = tables.active_instance(user, instance)
                && task.status == ScheduleStatus::Killing
                && task.agent.as_ref() == Some(&pin.agent)
            {
                let command = AdminCommand::ForceTaskState {
                    task: task.id.clone(),
                    status: ScheduleStatus::Partitioned,
                    user: origin.user(),
                };
                self.admin(origin, command).await?;
            }
        }
        Ok(true)
    }
}
