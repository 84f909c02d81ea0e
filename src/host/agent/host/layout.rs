//! Symlinks that mirror Apache Mesos' directory layout, for operators, scripts and upstream's client:
//! `slaves/AGENT/frameworks/aurora/executors/thermos-TASK/runs/latest/sandbox` under the work directory.
//!
//! They are only a convenience: errors are logged and never affect a task.

use super::directory::TaskDirectory;
use super::error::HostError;
use super::identity::file_error;
use aurora_model::AgentId;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// Prefix of executor IDs, followed by the task ID.
const PREFIX: &str = "thermos-";
/// Relative path from `executors/thermos-TASK/runs` to the tasks directory.
const TO_TASKS: &str = "../../../../../../../tasks";

/// The directory that holds the symlinks.
#[derive(Debug)]
pub(super) struct Layout {
    executors: PathBuf,
}

impl Layout {
    /// Creates the directories, and removes dangling symlinks.
    pub(super) fn open(work_dir: &Path, agent: &AgentId) -> Self {
        let frameworks = work_dir
            .join("slaves")
            .join(agent.as_str())
            .join("frameworks");
        let executors = frameworks.join("aurora/executors");
        let layout = Self { executors };
        // As in the tasks directory, users can traverse it but not list it.
        let created = create_directory(&frameworks.join("aurora"), 0o755)
            .and_then(|()| create_directory(&layout.executors, 0o711));
        if let Err(error) = created {
            log::warn!(
                "cannot create the Mesos-style task links in {}: {error}",
                work_dir.display()
            );
        }
        if let Err(error) = layout.sweep() {
            log::debug!(
                "cannot remove stale links in {}: {error}",
                layout.executors.display()
            );
        }
        layout
    }

    fn sweep(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.executors)? {
            let path = entry?.path();
            if !path.join("runs/latest").exists() {
                fs::remove_dir_all(path)?;
            }
        }
        Ok(())
    }

    /// Adds the link to a task, unless it exists.
    pub(super) fn add(&self, directory: &TaskDirectory) {
        let Some((link, name)) = self.link_path(directory.entry()) else {
            return;
        };
        let runs = link.join("runs");
        let created = fs::create_dir_all(&runs)
            .and_then(|()| symlink(Path::new(TO_TASKS).join(name), runs.join("latest")));
        match created {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                log::debug!("{}: {error}", link.display());
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// Removes the link to the directory of a task.
    pub(super) fn remove(&self, directory: &Path) {
        if let Some((link, _)) = self.link_path(directory) {
            // The link may never have been created.
            fs::remove_dir_all(link).unwrap_or_default();
        }
    }

    fn link_path<'a>(&self, directory: &'a Path) -> Option<(PathBuf, &'a str)> {
        let name = directory.file_name()?.to_str()?;
        Some((self.executors.join(format!("{PREFIX}{name}")), name))
    }
}

/// Creates a directory and its missing parents. Task users must be able to traverse them, so the mode is set regardless
/// of the umask.
pub(super) fn create_directory(path: &Path, mode: u32) -> Result<(), HostError> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let created: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(mode);
    builder.create(path).map_err(file_error(path))?;
    for path in created {
        fs::set_permissions(path, Permissions::from_mode(mode)).map_err(file_error(path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::TaskId;
    use aurora_testkit::temp_dir;

    #[test]
    fn sandbox_is_reachable_at_the_mesos_path() {
        let scratch = temp_dir("layout");
        let agent = AgentId::new("a1");
        let tasks = scratch.path().join("tasks");
        let directory = TaskDirectory::of(&tasks, &TaskId::new("www-prod-web-0-x"));
        fs::create_dir_all(directory.sandbox()).unwrap();
        fs::write(directory.sandbox().join("file"), "text").unwrap();
        let layout = Layout::open(scratch.path(), &agent);
        layout.add(&directory);
        layout.add(&directory);
        let file = scratch.path().join(
            "slaves/a1/frameworks/aurora/executors/thermos-www-prod-web-0-x/runs/latest/sandbox/file",
        );
        assert_eq!(fs::read_to_string(&file).unwrap(), "text");
        // A restarted agent keeps the link as long as its target exists.
        let next = Layout::open(scratch.path(), &agent);
        assert!(file.exists());
        fs::remove_dir_all(&tasks).unwrap();
        Layout::open(scratch.path(), &agent);
        assert_eq!(fs::read_dir(&next.executors).unwrap().count(), 0);
        fs::create_dir_all(directory.sandbox()).unwrap();
        next.add(&directory);
        next.remove(directory.path());
        assert_eq!(fs::read_dir(&next.executors).unwrap().count(), 0);
    }
}
