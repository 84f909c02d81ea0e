//! Ends the task of `aurora run`, which has no process whose exit would end it.

use super::host::TaskHost;
use super::shared::{Entry, Shared};
use crate::timeouts;
use aurora_base::clock;
use aurora_model::{RuntimeConfig, TaskId, TaskKind, TaskState};
use aurora_net::rt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Counts a command of a task until dropped.
pub(crate) struct CommandGuard(Arc<Shared>, TaskId);

impl Drop for CommandGuard {
    fn drop(&mut self) {
        self.0.with(&self.1, |entry| {
            entry.commands = entry.commands.map(|it| it.saturating_sub(1));
        });
    }
}

impl TaskHost {
    /// Keeps a temporary task alive for a command.
    pub(crate) fn count_command(&self, task: &TaskId) -> CommandGuard {
        self.shared
            .with(task, |entry| *entry.commands.get_or_insert(0) += 1);
        CommandGuard(Arc::clone(&self.shared), task.clone())
    }

    /// Kills the task of a run once it is unused. Does nothing for any other task.
    pub(super) fn watch_run(&self, task: &TaskId, runtime: &RuntimeConfig) {
        match runtime.kind() {
            TaskKind::Run | TaskKind::RestoreRun | TaskKind::RestoreServe => {
                rt::spawn("run", watch(Arc::downgrade(&self.shared), task.clone())).detach();
            }
            TaskKind::Regular | TaskKind::Backup => {}
            // These kinds of task finish during their preparation.
            TaskKind::Build | TaskKind::Probe | TaskKind::RestoreInstall | TaskKind::Move => {}
        }
    }
}

async fn watch(shared: Weak<Shared>, task: TaskId) {
    let mut running_since = None;
    let mut is_needed = |entry: &mut Entry| {
        if entry.report.state != TaskState::Running {
            return !entry.report.state.is_terminal();
        }
        let now = clock::now();
        let running = now.since(*running_since.get_or_insert(now));
        let Some(reason) = end_reason(entry.commands, running) else {
            return true;
        };
        entry.kill_reason.get_or_insert(reason);
        entry.killed_at.get_or_insert(now);
        entry.wake.try_send(()).unwrap_or_default();
        false
    };
    while shared
        .upgrade()
        .and_then(|it| it.with(&task, &mut is_needed))
        == Some(true)
    {
        rt::sleep(timeouts::RUN_POLL_INTERVAL).await;
    }
}

fn end_reason(commands: Option<u32>, running: Duration) -> Option<&'static str> {
    match commands {
        Some(count) => (count == 0).then_some("The command has ended."),
        // Commands do not survive a restart of the agent, so this covers an adopted task too.
        None => (running >= timeouts::RUN_ATTACH).then_some("No client is attached."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_keeps_the_task_beyond_the_timeout() {
        assert!(end_reason(None, Duration::ZERO).is_none());
        assert!(end_reason(None, timeouts::RUN_ATTACH).is_some());
        assert!(end_reason(Some(1), timeouts::RUN_ATTACH).is_none());
        assert!(end_reason(Some(0), Duration::ZERO).is_some());
    }
}
