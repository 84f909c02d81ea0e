//! Resolves the target task of `task exec` and `task cp`.

use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::names::InstanceName;
use crate::session::{Session, instance_of};
use crate::task::is_active;
use aurora_thrift::api::{ACTIVE_STATES, ScheduleStatus, ScheduledTask};
use std::collections::BTreeSet;
use std::fmt;

/// Selects one of the tasks of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection<'a> {
    Active,
    /// The most recent task that has started, whether or not it has terminated.
    Latest,
    /// The most recent task that has terminated.
    Previous,
    Id(&'a str),
}

/// A task and its instance.
#[derive(Clone, Debug)]
pub(crate) struct TargetTask {
    pub key: ClusterJob,
    pub instance: u32,
    pub id: String,
    pub is_active: bool,
}

impl fmt::Display for TargetTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.key, self.instance)
    }
}

/// Returns whether the task has or had a sandbox.
fn has_started(task: &ScheduledTask) -> bool {
    let mut states = task.task_events.iter().filter_map(|event| event.status);
    states.any(|it| matches!(it, ScheduleStatus::Starting | ScheduleStatus::Running))
}

impl InstanceName {
    /// Finds the task.
    ///
    /// # Errors
    ///
    /// Fails with status 6 if no task matches, or if the job has multiple instances and none is specified.
    pub(crate) fn find(
        &self,
        session: &mut Session<'_, '_>,
        selection: Selection<'_>,
    ) -> Outcome<TargetTask> {
        let key = self.job.resolve(session)?;
        let states = match selection {
            Selection::Active => ACTIVE_STATES,
            _ => &[],
        };
        let instances = self.instance.map(|it| BTreeSet::from([it]));
        let mut tasks = session.tasks(&key, states, instances.as_ref())?;
        tasks.sort_by_key(|task| {
            // Of two active tasks, the one that represents the instance comes last.
            let created = task.task_events.first().map(|it| it.timestamp);
            (is_active(task) && task.is_secondary.is_none(), created)
        });
        let describe = |task: &ScheduledTask| {
            let found = TargetTask {
                key: key.clone(),
                instance: instance_of(task)?,
                id: task.assigned_task.as_ref()?.task_id.clone()?,
                is_active: ACTIVE_STATES.contains(&task.status?),
            };
            let is_match = match selection {
                Selection::Active => true,
                Selection::Latest => has_started(task),
                Selection::Previous => has_started(task) && !found.is_active,
                Selection::Id(id) => found.id == id,
            };
            is_match.then_some(found)
        };
        let mut found: Vec<TargetTask> = tasks.iter().filter_map(describe).collect();
        if found.iter().any(|it| it.is_active) {
            found.retain(|it| it.is_active);
        }
        let newest = found.pop().ok_or_else(|| self.not_found(&key, selection))?;
        if found.iter().any(|it| it.instance != newest.instance) {
            let message = format!("{key} has several instances; specify one, such as {newest}");
            return Err(CommandError::parameter(message));
        }
        Ok(newest)
    }

    fn not_found(&self, key: &ClusterJob, selection: Selection<'_>) -> CommandError {
        let subject = match self.instance {
            Some(instance) => format!("Instance {instance} of {key}"),
            None => format!("Job {key}"),
        };
        CommandError::parameter(match selection {
            Selection::Active => format!(
                "{subject} is not running; 'aurora status' shows why. Start a stopped job with 'aurora start', or use \
                 'aurora run'"
            ),
            Selection::Latest => format!("{subject} is not running and has no earlier task"),
            Selection::Previous => format!("{subject} has no terminated task"),
            Selection::Id(id) => format!("{subject} has no task {id}; see aurora job history"),
        })
    }
}
