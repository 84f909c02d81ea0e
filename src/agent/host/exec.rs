//! Ways into the tasks of this machine, for commands beside their processes.

use super::directory::History;
use super::host::TaskHost;
use super::starter::inherited;
use crate::containers::ContainerExec;
use aurora_executor::enter::ENTER;
use aurora_executor::os::proc;
use aurora_model::TaskId;
use std::io;
use std::process::Command;

/// How a command gets into a task.
#[derive(Debug)]
pub(crate) enum ExecMethod {
    /// This program takes its words as further arguments.
    Program(Command),
    /// The engine that has the task's container lets it in.
    Container(ContainerExec),
}

impl TaskHost {
    /// Returns the way into a task.
    ///
    /// # Errors
    ///
    /// The task does not run here, or its directory cannot be read.
    pub(crate) fn way_into(&self, task: &TaskId) -> io::Result<ExecMethod> {
        let directory = self.shared.with(task, |entry| {
            let is_over = entry.report.state.is_terminal();
            (!is_over).then(|| entry.directory.clone())
        });
        let not_running = || io::Error::other("it does not run now");
        let directory = directory.flatten().ok_or_else(not_running)?;
        // Before its executor has begun, files may be missing in its sandbox.
        let mut history = History::default();
        directory.read_history(&mut history)?;
        let header = history.header.ok_or_else(not_running)?;
        let order = directory.read_order()?.ok_or_else(not_running)?;
        if order.container.is_docker() {
            return Ok(ExecMethod::Container(ContainerExec {
                docker: self.shared.docker.clone(),
                task: order.task,
                directory: directory.path().to_owned(),
            }));
        }
        let executor = proc::find(header.pid, header.start_ticks, directory.path());
        let executor = executor.ok_or_else(not_running)?.pid.to_string();
        let mut command = Command::new(&self.shared.config.executor_path);
        command.arg(ENTER).arg(directory.path()).arg(executor);
        command.env_clear().envs(inherited());
        self.shared
            .limiter
            .join(task)
            .apply_to_executor(&mut command);
        Ok(ExecMethod::Program(command))
    }
}
