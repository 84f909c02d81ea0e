//! Starts, signals and kills the process of a command: an executor in `enter` mode, or the copy helper.

use crate::containers::ContainerCommand;
use crate::host::{CommandLaunch, ExecMethod};
use crate::limits::{CommandCgroup, CommandKind};
use crate::timeouts;
use aurora_base::sync::Mutex;
use aurora_executor::os::proc::{self, ProcessStat};
use aurora_net::rt;
use futures_lite::FutureExt;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::Child;

const UNKNOWN_STATUS: i32 = 255;

pub(crate) struct CommandProcess {
    /// `None` if the process exited before its status could be read.
    pub(super) stat: Option<ProcessStat>,
    kind: CommandKind,
}

/// The source of the exit status.
pub(crate) enum ProcessExit {
    Child(Child, Option<CommandCgroup>),
    Container(ContainerCommand),
}

impl CommandProcess {
    pub(crate) async fn start(
        launch: CommandLaunch,
        terminal: Option<&str>,
        streams: [OwnedFd; 3],
    ) -> io::Result<(Self, ProcessExit)> {
        let (pid, exit) = match launch.method {
            ExecMethod::Program(mut command, group) => {
                let [stdin, stdout, stderr] = streams;
                command.stdin(stdin).stdout(stdout).stderr(stderr);
                command.envs(terminal.map(|name| ("TERM", name)));
                // This also drops the agent's copies of the streams, so that EOF is detected.
                let (child, group) =
                    rt::unblock(move || command.spawn().map(|child| (child, group))).await?;
                (child.id().cast_signed(), ProcessExit::Child(child, group))
            }
            ExecMethod::Container(container, words) => {
                let command = container.start(&words, terminal, streams).await?;
                (command.pid.as_raw(), ProcessExit::Container(command))
            }
        };
        let (stat, kind) = (proc::stat(pid), launch.kind);
        Ok((Self { stat, kind }, exit))
    }

    pub(super) fn is_copy(&self) -> bool {
        self.kind == CommandKind::Copy
    }

    /// Returns the PID, unless it may have been reused.
    fn pid(&self) -> Option<i32> {
        let seen = self.stat?;
        let now = proc::stat(seen.pid)?;
        (now.start_ticks == seen.start_ticks).then_some(seen.pid)
    }

    /// Signals the whole process group, because an older executor in a container does not forward signals.
    pub(super) fn signal(&self, signal: Signal) {
        if let (Some(pid), Some(stat)) = (self.pid(), &self.stat)
            && killpg(Pid::from_raw(pid), signal).is_err()
        {
            // It has not created the group yet.
            proc::signal(stat, signal);
        }
    }

    fn descendants(&self) -> Vec<ProcessStat> {
        let found = self.pid().and_then(|pid| proc::descendants_of(pid).ok());
        found.unwrap_or_default()
    }

    /// Returns the exit status once all its processes have exited. Terminates the command when `termination` completes.
    pub(crate) async fn wait(
        &self,
        exit: ProcessExit,
        termination: impl Future<Output = ()>,
    ) -> i32 {
        // The executor kills these itself, unless it is an older one in a container.
        let descendants = Mutex::new(Vec::new());
        let escalate = async {
            termination.await;
            if self.is_copy() {
                rt::sleep(timeouts::COPY_GRACE).await;
            } else {
                descendants.lock().extend(self.descendants());
                self.signal(Signal::SIGHUP);
                rt::sleep(timeouts::EXEC_GRACE).await;
                descendants.lock().extend(self.descendants());
            }
            self.signal(Signal::SIGKILL);
            std::future::pending().await
        };
        let status = exit.wait().or(escalate).await;
        for process in descendants.into_inner() {
            proc::signal(&process, Signal::SIGKILL);
        }
        status
    }
}

impl ProcessExit {
    /// Returns the exit status, using the shell convention for signals.
    async fn wait(self) -> i32 {
        match self {
            Self::Container(command) => command.wait().await,
            Self::Child(mut child, group) => {
                let status = rt::unblock(move || {
                    let status = child.wait().ok();
                    drop(group);
                    status
                });
                let status = status.await;
                let status = status.and_then(|it| it.code().or_else(|| Some(128 + it.signal()?)));
                status.unwrap_or(UNKNOWN_STATUS)
            }
        }
    }
}
