//! Finds the programs of running processes that the host no longer has, so that their task could not start again.
//!
//! A removed executable alone proves nothing: after an upgrade, `python3` is a link to another file. What counts is the
//! path by which the process was started.

use super::libraries::PROCESSES_MAX;
use aurora_executor::confined::Root;
use aurora_executor::os::first_program;
use aurora_executor::paths::HOST_SANDBOX_ALIAS;
use aurora_model::job_data::JobData;
use aurora_protocol::order::Order;
use nix::libc::AT_EXECFN;
use rustix::fs::OFlags;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Programs unpack or compile other programs into these directories, and delete them again.
const TEMPORARY_DIRECTORIES: [&str; 5] = ["/dev", "/proc", "/run", "/tmp", "/var/tmp"];
const PATH_BYTES_MAX: usize = 4_096;
/// The kernel reads no more of a `#!` line.
const SHEBANG_BYTES_MAX: u64 = 256;

pub(super) fn find_missing_program(pids: &[i32], work_dir: &Path) -> Option<String> {
    let is_of_host = |path: &PathBuf| {
        !path.starts_with(work_dir)
            && !path.starts_with(HOST_SANDBOX_ALIAS)
            && !path.starts_with(aurora_model::workdir::HOST_MOUNT)
            && !TEMPORARY_DIRECTORIES.iter().any(|it| path.starts_with(it))
            && !path.as_os_str().as_bytes().starts_with(b"/memfd:")
    };
    let mut missing = pids
        .iter()
        .take(PROCESSES_MAX)
        .filter_map(|it| missing_program(*it));
    Some(missing.find(is_of_host)?.display().to_string())
}

/// Returns the program of the job's `command`, if it is missing. A launcher script cannot be found through its process
/// after it has called `exec`.
pub(super) fn find_missing_command(pids: &[i32], order: &Order) -> Option<String> {
    let runtime = &order.runtime;
    let processes = Vec::from_iter(JobData::parse(&order.data).into_processes());
    let [process] = processes.as_slice() else {
        return None;
    };
    let program = first_program(&process.cmdline)?;
    let has_path_of_host =
        runtime.is_short_form() && !runtime.has_build_steps() && !runtime.env.contains_key("PATH");
    let candidates = if program.starts_with('/') {
        vec![PathBuf::from(program)]
    } else if has_path_of_host && !program.contains('/') {
        let directories = std::env::var_os("PATH")?;
        Vec::from_iter(std::env::split_paths(&directories).map(|it| it.join(program)))
    } else {
        return None;
    };
    // Uploads and data can be mounted at a path that only the task has.
    let roots = pids.iter().take(PROCESSES_MAX);
    let roots = Vec::from_iter(roots.filter_map(|it| open_process_root(*it)));
    let is_gone = |path: &PathBuf| {
        path.try_exists().is_ok_and(|it| !it) && roots.iter().all(|root| is_missing(root, path))
    };
    (!roots.is_empty() && candidates.iter().all(is_gone)).then(|| program.to_owned())
}

fn open_process_root(pid: i32) -> Option<Root> {
    Root::chroot(Path::new(&format!("/proc/{pid}/root/."))).ok()
}

fn is_missing(root: &Root, path: &Path) -> bool {
    let opened = root.open(path, OFlags::PATH);
    opened.is_err_and(|it| it.kind() == ErrorKind::NotFound)
}

fn missing_program(pid: i32) -> Option<PathBuf> {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let started = execve_path(&process)?;
    let root = open_process_root(pid)?;
    let directory = fs::read_link(process.join("cwd")).ok()?;
    let path = directory.join(&started);
    let lacks_interpreter = interpreter(&root, &path).is_some_and(|it| is_missing(&root, &it));
    if !is_missing(&root, &path) && !lacks_interpreter {
        return None;
    }
    // A virtual environment's symlink may point to the executable that was removed.
    let executable = fs::read_link(process.join("exe")).ok()?;
    let deleted = executable
        .as_os_str()
        .as_bytes()
        .strip_suffix(b" (deleted)");
    let program = deleted.map_or(started, |it| OsStr::from_bytes(it).into());
    // The process may have changed its working directory or its root since it started.
    let is_gone = program.is_absolute() && program.try_exists().is_ok_and(|it| !it);
    is_gone.then_some(program)
}

/// Returns the path that was passed to `execve`. Unlike the command line, it survives a change of the process title.
fn execve_path(process: &Path) -> Option<PathBuf> {
    let vector = fs::read(process.join("auxv")).ok()?;
    let (words, _) = vector.as_chunks::<8>();
    let (entries, _) = words.as_chunks::<2>();
    let [_, address] = entries
        .iter()
        .find(|[key, _]| u64::from_ne_bytes(*key) == AT_EXECFN)?;
    let mut buffer = vec![0; PATH_BYTES_MAX];
    let memory = File::open(process.join("mem")).ok()?;
    memory
        .read_at(&mut buffer, u64::from_ne_bytes(*address))
        .ok()?;
    let path = buffer.split(|it| *it == 0).next()?;
    (!path.is_empty()).then(|| OsStr::from_bytes(path).into())
}

fn interpreter(root: &Root, script: &Path) -> Option<PathBuf> {
    let mut head = Vec::new();
    let file = root.open_file(script).ok()?;
    file.take(SHEBANG_BYTES_MAX).read_to_end(&mut head).ok()?;
    let line = head.strip_prefix(b"#!")?.trim_ascii_start();
    let path = line.split(u8::is_ascii_whitespace).next()?;
    Some(OsStr::from_bytes(path).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;
    use std::process::{Command, Stdio};

    /// Starts `started` in a directory that `prepare` has filled, and removes `old/sh` while it runs.
    fn missing_after_upgrade(prepare: &str, started: &str) -> Option<PathBuf> {
        let directory = aurora_testkit::temp_dir("programs");
        let directory = directory.path().canonicalize().unwrap();
        let script = format!("mkdir old && cp /bin/sh old/sh && {prepare} && exec {started}");
        let mut child = Command::new("sh")
            .args(["-c", &script])
            .current_dir(&directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let pid = child.id().cast_signed();
        assert_eq!(missing_program(pid), None);
        fs::remove_dir_all(directory.join("old")).unwrap();
        if fs::remove_file(directory.join("current")).is_ok() {
            symlink("/bin/sh", directory.join("current")).unwrap();
        }
        let missing = missing_program(pid);
        drop(child.stdin.take());
        child.wait().unwrap();
        missing.map(|it| it.strip_prefix(&directory).unwrap().to_owned())
    }

    #[test]
    fn program_is_missing_only_if_its_start_would_fail() {
        let script = r#"printf '#!%s\necho; read a' "$PWD/venv" > app && chmod +x app"#;
        for (prepare, started, is_missing) in [
            ("true", "$PWD/old/sh -c 'echo; read a'", true),
            ("ln -s old/sh venv", "./venv -c 'echo; read a'", true),
            (&format!("ln -s old/sh venv && {script}"), "./app", true),
            (
                "ln -s old/sh current",
                "$PWD/current -c 'echo; read a'",
                false,
            ),
            (
                "ln -s /bin/sh other",
                "./other -c 'cd /; echo; read a'",
                false,
            ),
        ] {
            let expected = is_missing.then(|| PathBuf::from("old/sh"));
            assert_eq!(
                missing_after_upgrade(prepare, started),
                expected,
                "{started}"
            );
        }
    }
}
