//! Operator commands.

pub(crate) mod alerts;
mod cluster_backup;
pub(crate) mod restore;
pub(crate) mod settings;

use super::hosts::{invitations, maintenance, removal};
use super::step::{Outgoing, Reason, Step};
use super::timers::Timer;
use super::{Effect, Engine};
use crate::command::AdminCommand;
use aurora_base::clock::Now;
use aurora_model::{AgentId, Cause, Quota, ScheduleStatus, ScheduledTask, TaskId};
use aurora_policy::quota;
use aurora_protocol::driver::DriverCommand;
use aurora_storage::{Op, TaskQuery};
use aurora_storage::{Reply, ReplyCode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Default number of tasks per explicit reconciliation batch.
pub(super) const RECONCILE_BATCH_SIZE: usize = 1_000;

/// Executes a command that changes the tables.
pub(super) fn run(step: &mut Step<'_>, command: &AdminCommand) -> Result<Reply, Reply> {
    match command {
        AdminCommand::ClaimInvitation { id, claim } => invitations::claim(step, *id, claim)?,
        AdminCommand::DrainHosts {
            hosts,
            default_policy,
            timeout_secs,
        } => maintenance::drain(step, hosts, default_policy, *timeout_secs),
        AdminCommand::EndMaintenance { hosts } => maintenance::end(step, hosts),
        AdminCommand::ForceTaskState { task, status, user } => {
            let reason = format!("Transition forced by {user}");
            step.transition(task, *status, Reason::new(Cause::Forced, reason).by(user));
        }
        AdminCommand::ForgetLostHosts(hosts) => {
            crate::hosts::lost::forget_disconnected(step, hosts)
        }
        AdminCommand::Invite(invitation) => invitations::create(step, invitation)?,
        AdminCommand::Keys(command) => crate::hosts::keys::run(step, command)?,
        AdminCommand::PruneTasks { query } => prune(step, query)?,
        AdminCommand::RemoveHost(removal) => return removal::remove(step, removal),
        AdminCommand::ReplaceClusterBackup { old, new } => cluster_backup::replace(step, old, new)?,
        AdminCommand::SetQuota { role, quota } => set_quota(step, role, *quota)?,
        AdminCommand::SetSetting(setting) => settings::store(step, setting),
        AdminCommand::UnsetSetting(name) => step.apply(Op::RemoveSetting { name: name.clone() }),
        AdminCommand::StartMaintenance { hosts } => maintenance::start(step, hosts),
        AdminCommand::StoreAlerts(changes) => alerts::store(step, changes)?,
        // These change no table and are handled by [`Engine::operate`].
        AdminCommand::ReconcileExplicitly { .. }
        | AdminCommand::ReconcileImplicitly
        | AdminCommand::Restore(_)
        | AdminCommand::Snapshot => {}
    }
    Ok(Reply::ok())
}

fn set_quota(step: &mut Step<'_>, role: &str, quota: Quota) -> Result<(), Reply> {
    let used = step.tables.consumption(role);
    quota::check_quota(quota, &used).map_err(|it| Reply::invalid(it.to_string()))?;
    let role = role.to_owned();
    step.apply(Op::SetQuota { role, quota });
    Ok(())
}

fn prune(step: &mut Step<'_>, query: &TaskQuery) -> Result<(), Reply> {
    let mut query = query.clone();
    if query.statuses.iter().any(|status| status.is_active()) {
        let message = "Tasks in non-terminal state cannot be pruned.";
        return Err(Reply::with(ReplyCode::Error, message));
    }
    if query.statuses.is_empty() {
        let ended = ScheduleStatus::ALL.into_iter().filter(|s| s.is_terminal());
        query.statuses = ended.collect();
    }
    query.offset = 0;
    let tasks: Vec<Arc<ScheduledTask>> = query.run(&step.tables);
    let count = tasks.len() as u64;
    step.context.count("thrift_workload_pruneTasks", count);
    step.context.count("tasks_pruned", count);
    tasks.iter().for_each(|task| step.remove(task));
    Ok(())
}

impl Engine {
    /// Executes a command that changes no table. Returns `false` for any other command.
    pub(super) fn operate(&mut self, now: Now, token: u64, command: &AdminCommand) -> bool {
        match command {
            AdminCommand::ReconcileExplicitly { batch } => {
                self.reconcile(now, batch.unwrap_or(RECONCILE_BATCH_SIZE));
            }
            AdminCommand::ReconcileImplicitly => {
                self.context.kills_unknown = true;
                self.context.unknown_tasks.clear();
                self.reconcile_implicitly();
            }
            AdminCommand::Snapshot => {
                self.begin_snapshot();
                if self.leader.snapshot.is_some() {
                    self.leader.snapshot_waiters.push(token);
                    return true;
                }
            }
            AdminCommand::DrainHosts { .. }
            | AdminCommand::EndMaintenance { .. }
            | AdminCommand::ForceTaskState { .. }
            | AdminCommand::ForgetLostHosts(_)
            | AdminCommand::PruneTasks { .. }
            | AdminCommand::RemoveHost(_)
            | AdminCommand::Restore(_)
            | AdminCommand::SetQuota { .. }
            | AdminCommand::SetSetting(_)
            | AdminCommand::UnsetSetting(_)
            | AdminCommand::ClaimInvitation { .. }
            | AdminCommand::Invite(_)
            | AdminCommand::Keys(_)
            | AdminCommand::ReplaceClusterBackup { .. }
            | AdminCommand::StoreAlerts(_)
            | AdminCommand::StartMaintenance { .. } => return false,
        }
        self.open.outbox.push(Outgoing::reply(token, Reply::ok()));
        true
    }

    /// Reconciles all committed tasks on connected agents, in batches of `batch_size` separated by a delay. Returns the
    /// total duration.
    pub(super) fn reconcile(&mut self, now: Now, batch_size: usize) -> Duration {
        self.context.count("reconciliation_explicit_runs", 1);
        let hosts = self.leader.hosts.iter().filter(|host| host.connected);
        let tasks = hosts.flat_map(|host| self.committed.tasks_on_agent(&host.agent));
        let tasks: Vec<TaskId> = tasks.map(|task| task.id.clone()).collect();
        let pauses = tasks.len().saturating_sub(1) / batch_size.max(1);
        let pause = self.context.options.reconcile_batch_delay;
        self.reconcile_some(now, tasks, batch_size);
        pause.saturating_mul(u32::try_from(pauses).unwrap_or(u32::MAX))
    }

    /// Reconciles the last `batch_size` of these tasks and schedules the rest.
    ///
    /// This is safe because their launches have been sent and agents receive orders in sequence.
    pub(super) fn reconcile_some(&mut self, now: Now, mut tasks: Vec<TaskId>, batch_size: usize) {
        let some = tasks.split_off(tasks.len().saturating_sub(batch_size.max(1)));
        let mut by_agent: BTreeMap<AgentId, Vec<TaskId>> = BTreeMap::new();
        for id in some {
            // The task may have terminated since reconciliation started.
            let task = self.committed.task(&id);
            let task = task.filter(|task| task.status.is_assigned());
            if let Some(agent) = task.and_then(|task| task.agent.clone()) {
                by_agent.entry(agent).or_default().push(id);
            }
        }
        for (agent, tasks) in by_agent {
            let order = DriverCommand::Reconcile { agent, tasks };
            self.effects.push_back(Effect::Driver(order));
        }
        if !tasks.is_empty() {
            let at = now.mono + self.context.options.reconcile_batch_delay;
            self.leader
                .timers
                .set(at, Timer::ReconcileMore { tasks, batch_size });
        }
    }

    /// Requests a report of all tasks from each connected agent. Unknown tasks are then killed.
    pub(super) fn reconcile_implicitly(&mut self) {
        self.context.count("reconciliation_implicit_runs", 1);
        for host in self.leader.hosts.iter().filter(|host| host.connected) {
            let agent = host.agent.clone();
            let tasks = Vec::new();
            self.effects
                .push_back(Effect::Driver(DriverCommand::Reconcile { agent, tasks }));
        }
    }
}
