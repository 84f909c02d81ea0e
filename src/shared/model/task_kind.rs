//! What a task is for. The kind is not stored: it follows from the task's configuration.

use super::backup::IncomingStep;
use super::runtime::RuntimeConfig;

/// The purpose of a task. All kinds but `Backup` and `Regular` are [temporary](crate::Temporary).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskKind {
    /// Runs the processes of its job.
    Regular,
    /// Makes a backup, as an instance of a backup job.
    Backup,
    /// Finishes once its host has the job's build result.
    Build,
    /// Checks that its host has the user, the image and the files of a job without a build.
    Probe,
    /// Provides the environment in which the command of `aurora run` is executed.
    Run,
    /// Provides the environment for a command that works on the staged directories of a restore.
    RestoreRun,
    /// Like `RestoreRun`, but the job's processes run too.
    RestoreServe,
    /// Replaces an instance's directories with the restored directories.
    RestoreInstall,
    /// Copies an instance's directories from another host, and installs them.
    Move,
}

impl TaskKind {
    /// Whether the task finishes once its host could start the job.
    pub fn prepares_host(self) -> bool {
        matches!(self, Self::Build | Self::Probe)
    }

    /// Whether the task replaces directories instead of starting processes.
    pub fn installs(self) -> bool {
        matches!(self, Self::RestoreInstall | Self::Move)
    }

    pub fn is_restore(self) -> bool {
        matches!(
            self,
            Self::RestoreRun | Self::RestoreServe | Self::RestoreInstall
        )
    }

    /// The label of a temporary task in listings.
    pub fn label(self) -> Option<&'static str> {
        match self {
            Self::Regular | Self::Backup => None,
            Self::Build => Some("build"),
            Self::Probe => Some("probe"),
            Self::Run
            | Self::RestoreRun
            | Self::RestoreServe
            | Self::RestoreInstall
            | Self::Move => Some("run"),
        }
    }
}

impl RuntimeConfig {
    /// The purpose of a task with this configuration.
    pub fn kind(&self) -> TaskKind {
        let Some(temporary) = &self.temporary else {
            return match self.backup {
                Some(_) => TaskKind::Backup,
                None => TaskKind::Regular,
            };
        };
        match temporary.incoming.as_ref().map(|it| &it.step) {
            Some(IncomingStep::Run) => TaskKind::RestoreRun,
            Some(IncomingStep::Serve) => TaskKind::RestoreServe,
            Some(IncomingStep::Install) => TaskKind::RestoreInstall,
            Some(IncomingStep::Move(_)) => TaskKind::Move,
            None if !temporary.is_build => TaskKind::Run,
            None if self.has_build() => TaskKind::Build,
            None => TaskKind::Probe,
        }
    }
}
