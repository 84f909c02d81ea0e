//! Tests of task directories.

use super::directory::TaskDirectory;
use super::layout::create_directory;
use aurora_executor::checkpoint::{Header, Record};
use aurora_executor::os::proc;
use aurora_executor::paths;
use aurora_model::TaskState;
use aurora_testkit::temp_dir;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;

#[test]
fn work_directory_mode_ignores_the_umask() {
    let scratch = temp_dir("umask");
    let tasks = scratch.path().join("work/tasks");
    // Every common umask clears write permission for others.
    create_directory(&tasks, 0o713).unwrap();
    for created in [&tasks, &scratch.path().join("work")] {
        let mode = fs::metadata(created).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o713, "{}", created.display());
    }
    // An existing directory keeps the operator's mode.
    create_directory(&tasks, 0o711).unwrap();
    assert_eq!(
        fs::metadata(&tasks).unwrap().permissions().mode() & 0o777,
        0o713
    );
}

#[test]
fn no_verdict_while_executor_holds_lock_or_has_started() {
    let scratch = temp_dir("verdict");
    let directory = TaskDirectory::at(scratch.path().to_owned());
    let verdict = || directory.store_verdict_unstarted(TaskState::Lost, "gone");
    let has_verdict = || directory.read_verdict().unwrap().is_some();
    let lock = File::create(scratch.path().join(paths::LOCK)).unwrap();
    lock.try_lock().unwrap();
    assert_eq!(verdict().unwrap(), None);
    assert!(!has_verdict());
    lock.unlock().unwrap();
    let header = Record::Header(Header {
        task: "t".to_owned(),
        pid: 1,
        start_ticks: 2,
        boot_id: String::new(),
        at_ms: 3,
    });
    let mut bytes = Vec::new();
    header.encode(&mut bytes);
    let checkpoint = scratch.path().join(paths::CHECKPOINT);
    fs::write(&checkpoint, &bytes).unwrap();
    assert_eq!(verdict().unwrap(), None);
    assert!(!has_verdict());
    // A partial header means that nothing was started.
    fs::write(&checkpoint, &bytes[..bytes.len() - 1]).unwrap();
    assert!(verdict().unwrap().is_some());
    assert!(has_verdict());
}

#[test]
fn executor_is_killed_only_if_it_matches_the_header() {
    let scratch = temp_dir("kill");
    let directory = TaskDirectory::at(scratch.path().to_owned());
    let mut child = std::process::Command::new("sleep")
        .arg("1000")
        .spawn()
        .unwrap();
    let pid = i32::try_from(child.id()).unwrap();
    let header = Header {
        task: "t".to_owned(),
        pid,
        start_ticks: proc::stat(pid).unwrap().start_ticks,
        boot_id: proc::boot_id(),
        at_ms: 3,
    };
    let lock = File::create(scratch.path().join(paths::LOCK)).unwrap();
    // The lock is free, so the process with this PID is not an executor.
    assert!(!directory.kill_executor(&header).unwrap());
    lock.try_lock().unwrap();
    let later = Header {
        start_ticks: header.start_ticks + 1,
        ..header.clone()
    };
    let before = Header {
        boot_id: "another".to_owned(),
        ..header.clone()
    };
    for other in [later, before] {
        assert!(!directory.kill_executor(&other).unwrap(), "{other:?}");
    }
    let is_alive = child.try_wait().unwrap().is_none();
    let is_killed = directory.kill_executor(&header).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(is_alive && is_killed);
}
