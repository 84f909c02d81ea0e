//! Finds the tasks and state that a changed path would leave behind.

use super::flags::Values;
use aurora_executor::os::proc;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const PACKAGED_EXECUTOR: [&str; 2] = [
    "/usr/bin/aurora-executor",
    "/usr/lib/aurora/aurora-executor",
];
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

/// The parent of the task directory, if the process is a packaged agent's executor.
fn tasks_directory(pid: i32) -> Option<PathBuf> {
    // Any user can start a process with such arguments.
    let process = PathBuf::from(format!("/proc/{pid}"));
    (process.metadata().ok()?.uid() == 0).then_some(())?;
    let arguments = fs::read_to_string(process.join("cmdline")).ok()?;
    let mut arguments = arguments.split('\0');
    PACKAGED_EXECUTOR
        .contains(&arguments.next()?)
        .then_some(())?;
    let directory = arguments.find_map(|it| it.strip_prefix("--task-dir="))?;
    Some(Path::new(directory).parent()?.to_owned())
}

/// Warns if the scheduler would find no log, although there is one at the default path.
pub(super) fn log(flags: &Values) -> Option<String> {
    let has_log = |path| {
        let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.any(|it| it.file_name() != "lost+found")
    };
    let path = flags.text("native_log_file_path")?;
    (!has_log(path) && has_log(PACKAGED_LOG)).then(|| {
        format!(
            "-native_log_file_path: {path} has no log, but {PACKAGED_LOG} has one. To keep this cluster, stop the \
             scheduler and move the log and the keys beside it; do not initialize another"
        )
    })
}
