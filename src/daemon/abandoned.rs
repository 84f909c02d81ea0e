//! Finds the tasks and state that a changed path would leave behind.

use super::flags::Values;
use super::quickstart;
use aurora_executor::os::proc;
use aurora_replog::is_initialized;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const PACKAGED_LOG: &str = "/var/lib/aurora/scheduler/db";

/// Warns if tasks run outside the agent's work directory. It would not manage them, and they would run twice.
pub(super) fn tasks(flags: &Values) -> Option<String> {
    let resolve = |it: &Path| it.canonicalize().unwrap_or_else(|_| it.to_owned());
    let own = resolve(&Path::new(flags.text("work_dir")?).join("tasks"));
    let processes = proc::all().ok()?.into_iter();
    let mut used = processes.filter_map(|it| tasks_directory(it.pid));
    let other = used.find(|it| it.ends_with("tasks") && resolve(it) != own)?;
    Some(format!(
        "-work_dir: tasks are running in {}, where the agent would not manage them. Restore that value, and drain \
         this host before you change it. Set -data_dir to keep the job data",
        other.parent()?.display()
    ))
}

/// The parent of the task directory, if the process is an executor of a system-wide agent.
fn tasks_directory(pid: i32) -> Option<PathBuf> {
    let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    let mut arguments = arguments.split('\0');
    let task = Path::new(arguments.find_map(|it| it.strip_prefix("--task-dir="))?);
    let tasks = task.parent()?;
    // Any user can start a process with such arguments, or an agent.
    let is_system_wide =
        tasks.metadata().ok()?.uid() == 0 && !tasks.join("../..").join(quickstart::MARKER).exists();
    (is_system_wide && task.exists()).then(|| tasks.to_owned())
}

/// Warns if the scheduler would find no log, although there is one at the default path.
pub(super) fn log(flags: &Values) -> Option<String> {
    let path = flags.text("native_log_file_path")?;
    (!is_initialized(Path::new(path)) && is_initialized(Path::new(PACKAGED_LOG))).then(|| {
        format!(
            "-native_log_file_path: {path} has no log, but {PACKAGED_LOG} has one. To keep this cluster, stop the \
             scheduler and move the log and the keys beside it; do not initialize another"
        )
    })
}
