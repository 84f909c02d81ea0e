//! The cgroup and resource limits applied to a process before it starts.

use crate::os;
use aurora_executor::confinement::{self, ProcessLimits};
use aurora_executor::paths;
use std::fs::OpenOptions;
use std::io;
use std::path::PathBuf;
use std::process::Command;

/// The cgroup and resource limits of a process that is about to start. Its children inherit both.
#[derive(Debug)]
pub(crate) struct Confinement {
    pub(super) cgroup_files: Vec<PathBuf>,
    /// The cgroup that an executor is spawned into, so that it need not join through `cgroup_files`.
    pub(super) spawn_cgroup: Option<PathBuf>,
    pub(super) memory: Option<PathBuf>,
    pub(super) limits: ProcessLimits,
}

impl Confinement {
    /// Confines an executor, which joins the cgroup itself or is spawned into it. The standard library can then spawn
    /// the command without forking the agent.
    pub(crate) fn apply_to_executor(mut self, command: &mut Command) {
        if let Some(directory) = self.spawn_cgroup.take() {
            command.env(paths::CGROUP_VARIABLE, directory);
            self.cgroup_files.clear();
        }
        command.envs(confinement::to_environment(
            &self.cgroup_files,
            &self.limits,
        ));
        if let Some(directory) = &self.memory {
            command.env(paths::MEMORY_VARIABLE, directory);
        }
    }

    /// Confines any other program: the child joins the cgroup before exec.
    ///
    /// # Errors
    ///
    /// The cgroup does not exist, or the agent's own limits cannot be read.
    pub(crate) fn apply(self, command: &mut Command) -> io::Result<()> {
        if let Some(directory) = &self.memory {
            command.env(paths::MEMORY_VARIABLE, directory);
        }
        let open = |file: &PathBuf| OpenOptions::new().write(true).open(file);
        let cgroup_files = self
            .cgroup_files
            .iter()
            .map(open)
            .collect::<io::Result<_>>()?;
        os::confine(command, cgroup_files, self.limits.resolve()?);
        Ok(())
    }
}
