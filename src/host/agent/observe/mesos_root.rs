//! Finds tasks in the work directory of a Mesos agent, which has one directory for each executor:
//! `slaves/AGENT/frameworks/FRAMEWORK/executors/EXECUTOR/runs/latest`.

use std::fs;
use std::path::{Path, PathBuf};

/// Whether a directory is the work directory of a Mesos agent.
pub(super) fn is_work_dir(path: &Path) -> bool {
    path.join("slaves").is_dir() && path.join("meta").is_dir()
}

fn below(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten();
    let mut paths: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .collect();
    paths.sort();
    paths
}

/// Returns the directories of the latest runs of all executors, or of the one whose task has this ID.
///
/// Returns nothing for the work directory of the native agent, which has links with the same names.
pub(super) fn task_directories(work_dir: &Path, task: Option<&str>) -> Vec<PathBuf> {
    if !is_work_dir(work_dir) {
        return Vec::new();
    }
    let agents = below(&work_dir.join("slaves"));
    let frameworks = agents.iter().flat_map(|it| below(&it.join("frameworks")));
    let executors = frameworks.flat_map(|it| below(&it.join("executors")));
    // An executor's ID ends with its task's ID.
    let is_wanted = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str());
        task.is_none_or(|task| name.is_some_and(|name| name.ends_with(task)))
    };
    let runs = executors.filter(is_wanted).map(|it| it.join("runs/latest"));
    // Resolve `latest`, which is a symlink, because nothing outside the directory is served.
    runs.filter_map(|run| fs::canonicalize(run).ok()).collect()
}
