//! Finds the lost tasks that may still have processes.

use super::View;
use aurora_model::{Cause, ScheduleStatus, ScheduledTask};

impl View {
    /// Whether a task was marked as lost while its host was silent, and the host has neither confirmed its exit nor
    /// been removed since.
    pub fn may_still_run(&self, task: &ScheduledTask) -> bool {
        let (Some(cluster), Some(agent), [.., before, end]) =
            (&self.forecast, &task.agent, &task.events[..])
        else {
            return false;
        };
        let is_presumed = match end.cause {
            Some(Cause::Timeout) => true,
            Some(Cause::AgentLost) => before.status == ScheduleStatus::Partitioned,
            _ => false,
        };
        if task.status != ScheduleStatus::Lost || !is_presumed {
            return false;
        }
        // The host was removed, or another agent has taken its name.
        let stored = task.host.as_ref().and_then(|it| cluster.tables.host(it));
        if stored.is_none_or(|it| it.agent != *agent) {
            return false;
        }
        if cluster.strays.contains(agent, &task.id) {
            return true;
        }
        let Some(host) = cluster.hosts.get(agent) else {
            // A Mesos agent is known only from its offers, so its absence means nothing.
            return cluster.options.agent_reconnect_timeout.is_some();
        };
        // An agent that has been connected since the loss would have reported the task as a stray.
        let (now, left) = (cluster.taken_at, self.disconnects.get(agent));
        let was_back = left.is_some_and(|at| now.mono.since(*at) < now.wall.since(end.at));
        !host.connected && !was_back
    }
}
