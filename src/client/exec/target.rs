//! Resolves the target task of `task exec` and `task cp`.

use crate::exit::{CommandError, Exit};
use crate::key::{ClusterJob, KeyError, TaskInstance};
use crate::names::JobName;
use crate::session::{Session, instance_of};
use crate::task::is_active;
use aurora_thrift::api::{ACTIVE_STATES, ScheduleStatus, ScheduledTask};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// `JOB[/INSTANCE]`, with a full or short job name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InstanceName {
    job: JobName,
    /// Optional if the job has only one instance.
    instance: Option<u32>,
}

impl FromStr for InstanceName {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let split = text.rsplit_once('/');
        let numbered = split.and_then(|(job, last)| Some((job.parse().ok()?, last.parse().ok()?)));
        Ok(match numbered {
            Some((job, instance)) => Self {
                job,
                instance: Some(instance),
            },
            None if text.split('/').count() > 4 => text.parse::<TaskInstance>()?.into(),
            None => Self {
                job: text.parse()?,
                instance: None,
            },
        })
    }
}

impl From<TaskInstance> for InstanceName {
    fn from(full: TaskInstance) -> Self {
        Self {
            job: JobName::Full(full.key),
            instance: Some(full.instance),
        }
    }
}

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
    ) -> Result<TargetTask, CommandError> {
        let key = self.job.resolve(session)?;
        let states = match selection {
            Selection::Active => ACTIVE_STATES,
            _ => &[],
        };
        let instances = self.instance.map(|it| BTreeSet::from([it]));
        let mut tasks = session.tasks(&key, states, instances.as_ref(), Exit::Api)?;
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
            Selection::Active => format!("{subject} is not running"),
            Selection::Latest => format!("{subject} is not running and has no earlier task"),
            Selection::Previous => format!("{subject} has no terminated task"),
            Selection::Id(id) => format!("{subject} has no task {id}; see aurora job history"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_is_optional_after_any_form_of_job_name() {
        for (text, job, instance) in [
            ("web", "web", None),
            ("7", "7", None),
            ("web/2", "web", Some(2)),
            ("r/e/web", "r/e/web", None),
            ("r/e/7", "r/e/7", None),
            ("r/e/web/2", "r/e/web", Some(2)),
            ("c/r/e/web", "c/r/e/web", None),
            ("c/r/e/web/2", "c/r/e/web", Some(2)),
        ] {
            let job = job.parse().unwrap();
            assert_eq!(text.parse(), Ok(InstanceName { job, instance }), "{text}");
        }
        for text in ["", "e/web", "c/r/e/web/x", "c/r/e/web/0-1", "/0"] {
            assert!(text.parse::<InstanceName>().is_err(), "{text}");
        }
    }
}
