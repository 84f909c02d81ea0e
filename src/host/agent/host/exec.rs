//! Decides how a `task exec` or `task cp` command enters a task.

use super::directory::{History, TaskDirectory};
use super::host::TaskHost;
use super::starter::inherited;
use crate::containers::ContainerExec;
use crate::copy_helper::{CopyRequest, Direction};
use crate::limits::{CommandCgroup, CommandKind};
use aurora_executor::enter::ENTER;
use aurora_executor::os::proc::{self, ProcessStat};
use aurora_model::TaskId;
use aurora_protocol::order::{Identity, Order};
use aurora_protocol::task_calls::Work;
use std::io;
use std::process::Command;

/// A command that is ready to start.
#[derive(Debug)]
pub(crate) struct CommandLaunch {
    pub(crate) method: ExecMethod,
    pub(crate) kind: CommandKind,
    pub(crate) user: Identity,
}

/// How a command enters a task.
#[derive(Debug)]
pub(crate) enum ExecMethod {
    /// The agent spawns this process, which joins this cgroup.
    Program(Command, Option<CommandCgroup>),
    /// The engine runs these arguments in the task's container.
    Container(ContainerExec, Vec<String>),
}

fn not_running() -> io::Error {
    io::Error::other("the task is not running")
}

impl TaskHost {
    /// Reads the role of a task from its order. Blocks.
    pub(crate) fn role_of(&self, task: &TaskId) -> Option<String> {
        let directory = task
            .is_path_safe()
            .then(|| TaskDirectory::of(self.tasks_dir(), task))?;
        Some(directory.read_order().ok()??.role)
    }

    /// Prepares a command. Only a download works without a running executor. Blocks.
    ///
    /// # Errors
    ///
    /// The task is not running on this host, or its directory cannot be read.
    pub(crate) fn prepare_command(&self, task: &TaskId, work: Work) -> io::Result<CommandLaunch> {
        let removed =
            || io::Error::other("the task's sandbox has been removed, or was never created");
        if !task.is_path_safe() {
            return Err(removed());
        }
        let directory = TaskDirectory::of(self.tasks_dir(), task);
        let order = directory.read_order()?.ok_or_else(removed)?;
        let executor = self.find_executor(task, &directory)?;
        let copy = |direction, path| {
            let request = CopyRequest {
                direction,
                path,
                directory: directory.path().to_owned(),
                executor: executor.map(|it| (it.pid, it.start_ticks)),
            };
            self.launch_program(&order, CommandKind::Copy, request.command()?)
        };
        match (work, executor) {
            (Work::Pack(path), _) => copy(Direction::Download, path),
            (Work::Unpack(path), Some(_)) => copy(Direction::Upload, path),
            (Work::Run(words), Some(_)) if order.container.is_docker() => {
                let container = ContainerExec {
                    docker: self.shared.docker.clone(),
                    task: order.task,
                    directory: directory.path().to_owned(),
                };
                Ok(CommandLaunch {
                    method: ExecMethod::Container(container, words),
                    kind: CommandKind::Exec,
                    user: order.identity,
                })
            }
            (Work::Run(words), Some(executor)) => {
                let mut command = Command::new(&self.shared.config.executor_path);
                command.arg(ENTER).arg(directory.path());
                command.arg(executor.pid.to_string()).args(words);
                self.launch_program(&order, CommandKind::Exec, command)
            }
            _ => Err(not_running()),
        }
    }

    /// The task's executor, or `None` if the task has terminated.
    fn find_executor(
        &self,
        task: &TaskId,
        directory: &TaskDirectory,
    ) -> io::Result<Option<ProcessStat>> {
        if !self.is_alive(task) {
            return Ok(None);
        }
        // Until the executor has started, files may be missing in the sandbox.
        let mut history = History::default();
        directory.read_history(&mut history)?;
        let header = history.header.ok_or_else(not_running)?;
        let executor = proc::find(header.pid, header.start_ticks, directory.path());
        Ok(executor.filter(|it| !it.is_zombie))
    }

    fn launch_program(
        &self,
        order: &Order,
        kind: CommandKind,
        mut command: Command,
    ) -> io::Result<CommandLaunch> {
        command.env_clear().envs(inherited());
        let group = self
            .shared
            .limiter
            .confine_command(order, kind, &mut command)?;
        Ok(CommandLaunch {
            method: ExecMethod::Program(command, group),
            kind,
            user: order.identity.clone(),
        })
    }
}
