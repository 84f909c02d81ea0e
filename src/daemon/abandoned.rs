//! Finds the tasks and state that a configured path would leave behind or lose.

use super::flags::{DEFAULT_DATA_DIR, DEFAULT_WORK_DIR, Values};
use super::quickstart;
use aurora_agent::host::HostConfig;
use aurora_executor::os::proc;
use aurora_replog::is_initialized;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const PACKAGED_LOG: &str = "/var/lib/aurora/scheduler/db";
/// The system deletes files in these, at a boot or when they are old.
const TEMPORARY: [&str; 4] = ["/dev/shm", "/run", "/tmp", "/var/tmp"];
const REMEDY: &str =
    "Restore that value and directory, and see \"Move the agent to another disk\" in install.md";

/// Warns about the agent's directories.
pub(super) fn agent(host: &HostConfig) -> Vec<String> {
    let mut warnings = Vec::from_iter(tasks(&host.work_dir).or_else(|| identity(&host.work_dir)));
    warnings.extend(data(&host.data_dir));
    for (flag, path) in [("work_dir", &host.work_dir), ("data_dir", &host.data_dir)] {
        let resolved = resolve(path);
        let temporary = TEMPORARY.iter().find(|it| resolved.starts_with(it));
        warnings.extend(temporary.map(|it| {
            format!(
                "-{flag}: the system deletes files in {it}; use a directory below /var/lib or /srv"
            )
        }));
    }
    warnings
}

fn resolve(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Warns if tasks run outside the agent's work directory. It would not manage them, and they would run twice.
fn tasks(work_dir: &Path) -> Option<String> {
    let own = resolve(&work_dir.join("tasks"));
    let processes = proc::all().ok()?.into_iter();
    let mut used = processes.filter_map(|it| tasks_directory(it.pid));
    let other = used.find(|it| it.ends_with("tasks") && resolve(it) != own)?;
    Some(format!(
        "-work_dir: tasks are running in {}, where the agent would not manage them. {REMEDY}",
        other.parent()?.display()
    ))
}

/// Warns if the agent would start as a new host, beside the forwarder of the old one.
fn identity(work_dir: &Path) -> Option<String> {
    let has_id = |it: &Path| it.join("agent_id").exists();
    (!has_id(work_dir) && has_id(Path::new(DEFAULT_WORK_DIR))).then(|| {
        format!(
            "-work_dir: this host's identity and exposed ports would stay behind in {DEFAULT_WORK_DIR}. {REMEDY}"
        )
    })
}

/// Warns if the agent would find no job data, although there is some at the default path.
fn data(data_dir: &Path) -> Option<String> {
    let has_data = |path: &Path| {
        let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.any(|it| it.file_name() != "lost+found")
    };
    (!has_data(data_dir) && has_data(Path::new(DEFAULT_DATA_DIR))).then(|| {
        format!(
            "-data_dir: {} has no job data, but {DEFAULT_DATA_DIR} has. Stop the jobs and move the data, or set \
             -data_dir={DEFAULT_DATA_DIR}",
            data_dir.display()
        )
    })
}

/// The parent of the task directory, if the process is an executor of a system-wide agent.
fn tasks_directory(pid: i32) -> Option<PathBuf> {
    let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    let mut arguments = arguments.split('\0');
    let task = Path::new(arguments.find_map(|it| it.strip_prefix("--task-dir="))?);
    let tasks = task.parent()?;
    // Any user can fake these arguments or run an agent of their own, so require that root is the owner.
    let is_system_wide = match tasks.metadata() {
        Ok(found) => {
            let is_quickstart = tasks.join("../..").join(quickstart::MARKER).exists();
            found.uid() == 0 && task.is_dir() && !is_quickstart
        }
        // The directory was moved while its tasks ran, or exists only in a container, whose root differs from ours.
        Err(_) => {
            let id = |path: &str| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
            fs::metadata(format!("/proc/{pid}")).ok()?.uid() == 0
                && id(&format!("/proc/{pid}/root")) == id("/")
        }
    };
    is_system_wide.then(|| tasks.to_owned())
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
