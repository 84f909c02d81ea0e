//! Tests of saving, verifying, pruning, loading and staging backups.

use super::directory::name_of;
use super::*;
use aurora_base::clock::Timestamp;
use aurora_model::Quota;
use aurora_net::rt;
use aurora_storage::backup::BackupError;
use aurora_storage::{Op, Tables, TaskQuery};
use aurora_testkit::{TempDir, temp_dir};
use jiff::tz::TimeZone;
use nix::unistd::{Uid, setfsuid};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const MINUTE: i64 = 60_000;

struct Scratch(TempDir);

impl Scratch {
    fn new() -> Self {
        Self(temp_dir("backups"))
    }

    fn directory(&self, keep: usize) -> BackupDirectory {
        BackupDirectory {
            dir: self.0.path().join("some/backups"),
            keep,
        }
    }

    fn backups(&self, interval: Duration) -> Backups {
        Backups::start(BackupOptions {
            directory: self.directory(3),
            interval,
            cluster: "main".into(),
        })
    }
}

/// Tables with a quota for each of these roles.
fn tables(roles: &[&str]) -> Arc<Tables> {
    let mut tables = Tables::default();
    for role in roles {
        let quota = Quota::default();
        let role = (*role).to_owned();
        tables.apply(&Op::SetQuota { role, quota }).unwrap();
    }
    tables.set_version(roles.len() as u64);
    Arc::new(tables)
}

fn roles(tables: &Tables) -> Vec<String> {
    tables.quotas().map(|(role, _)| role.clone()).collect()
}

#[test]
fn backup_name_matches_upstream_in_local_time() {
    let taken: jiff::Timestamp = "2026-03-09T23:05:59Z".parse().unwrap();
    let taken = Timestamp(taken.as_millisecond());
    let name = name_of(taken, &TimeZone::UTC);
    assert_eq!(name, "scheduler-backup-2026-03-09-23-05");
    let zone = TimeZone::get("Asia/Tokyo").unwrap();
    assert_eq!(name_of(taken, &zone), "scheduler-backup-2026-03-10-08-05");
}

#[test]
fn backup_round_trips() {
    let scratch = Scratch::new();
    let directory = scratch.directory(3);
    assert_eq!(directory.names().unwrap(), Vec::<String>::new());
    let path = directory
        .save(tables(&["a", "b"]), "main", Timestamp(0))
        .unwrap();
    let name = path.file_name().unwrap().to_str().unwrap();
    let backup = directory.load(name).unwrap();
    assert_eq!(roles(&backup.tables), ["a", "b"]);
    assert_eq!(backup.header.cluster, "main");
    assert_eq!(directory.names().unwrap(), [name]);
    // Backups contain job configurations.
    let mode = fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o007, 0);
    // A backup from the same minute replaces it.
    directory
        .save(tables(&["c"]), "main", Timestamp(1))
        .unwrap();
    assert_eq!(roles(&directory.load(name).unwrap().tables), ["c"]);
}

/// Release 0.9.0 sent this for a plain `GET /backup`.
#[test]
fn wrapped_backup_is_loaded_whole_and_its_corruption_is_detected() {
    let bytes = include_bytes!("../../../../tests/fixtures/backup_wrapped.bin");
    let scratch = Scratch::new();
    let path = scratch.0.path().join("wrapped");
    fs::write(&path, bytes).unwrap();
    let verified = aurora_backup::verify(&path).unwrap();
    assert_eq!((verified.header.tasks, verified.bundle_count), (2, 1));
    let tables = aurora_backup::load(&path).unwrap().tables;
    assert_eq!(tables.task_count(), 2);
    assert_eq!(tables.quota("www").unwrap().disk_mb, 700);
    assert_eq!(aurora_backup::referenced_by(&tables).len(), 1);
    assert!(aurora_backup::lacking_files(&path).unwrap().is_empty());

    for at in (0..bytes.len()).rev().step_by(17) {
        let mut flipped = *bytes;
        flipped[at] ^= 1;
        for corrupt in [&flipped, &bytes[..at]] {
            fs::write(&path, corrupt).unwrap();
            assert!(aurora_backup::verify(&path).is_err(), "byte {at}");
        }
    }
}

#[test]
fn pruning_removes_only_old_backups_and_temporary_files() {
    let scratch = Scratch::new();
    let directory = scratch.directory(2);
    directory.prepare().unwrap();
    for other in ["notes", "temp_scheduler-backup-old", "temp_notes"] {
        fs::write(directory.dir.join(other), "x").unwrap();
    }
    let saved: Vec<PathBuf> = (0..4)
        .map(|i| {
            directory
                .save(tables(&["a"]), "main", Timestamp(i * MINUTE))
                .unwrap()
        })
        .collect();
    let name = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
    let kept = ["notes".to_owned(), name(&saved[2]), name(&saved[3])];
    let mut names = directory.names().unwrap();
    names.retain(|name| name != "temp_notes");
    assert_eq!(names, kept);
    assert!(directory.dir.join("temp_notes").exists());
    assert!(!directory.dir.join("temp_scheduler-backup-old").exists());
}

#[test]
fn oldest_backups_are_pruned_despite_clock_errors() {
    const YEAR: i64 = 365 * 24 * 60 * MINUTE;
    let scratch = Scratch::new();
    let directory = scratch.directory(3);
    // The clock is correct, four years ahead, correct, three years behind, and correct again.
    let clock = [56, 60, 60, 60, 56, 56, 53, 53, 56, 56, 56];
    let mut saved: Vec<String> = Vec::new();
    for (number, years) in (1..).zip(clock) {
        let taken = Timestamp(years * YEAR + number * 60 * MINUTE);
        let path = directory.save(tables(&["a"]), "main", taken).unwrap();
        assert!(path.exists(), "{} was removed at once", path.display());
        saved.push(path.file_name().unwrap().to_str().unwrap().to_owned());
        let mut last: Vec<String> = saved.iter().rev().take(3).cloned().collect();
        last.sort();
        assert_eq!(directory.names().unwrap(), last, "backup {number}");
        let (newest, _) = directory.newest_good().unwrap();
        assert_eq!(newest.unwrap().0, saved[saved.len() - 1]);
    }
}

#[test]
fn repeated_hour_overwrites_no_backup() {
    let scratch = Scratch::new();
    let directory = scratch.directory(9);
    let save = |role, minute| {
        let path = directory.save(tables(&[role]), "main", Timestamp(minute * MINUTE));
        path.unwrap()
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .to_owned()
    };
    let first = save("a", 60);
    save("b", 59);
    let again = save("c", 60);
    assert_eq!(again, format!("{first}-2"));
    assert_eq!(roles(&directory.load(&first).unwrap().tables), ["a"]);
    assert_eq!(roles(&directory.load(&again).unwrap().tables), ["c"]);
    assert_eq!(directory.newest_good().unwrap().0.unwrap().0, again);
}

#[test]
fn files_copied_together_are_ordered_by_name() {
    let scratch = Scratch::new();
    let directory = scratch.directory(2);
    directory.prepare().unwrap();
    for day in ["07", "05", "06"] {
        let name = format!("scheduler-backup-2025-01-{day}-00-00");
        fs::write(directory.dir.join(name), "x").unwrap();
    }
    let now = aurora_base::clock::wall() + Duration::from_secs(120);
    let path = directory.save(tables(&["a"]), "main", now).unwrap();
    let new = path.file_name().unwrap().to_str().unwrap().to_owned();
    let kept = ["scheduler-backup-2025-01-07-00-00".to_owned(), new];
    assert_eq!(directory.names().unwrap(), kept);
}

#[test]
fn newest_intact_backup_is_found_after_corrupt_ones() {
    let scratch = Scratch::new();
    let directory = scratch.directory(9);
    assert_eq!(directory.newest_good().unwrap(), (None, 0));
    let paths: Vec<PathBuf> = (0..3)
        .map(|i| {
            directory
                .save(tables(&["a"]), "main", Timestamp(i * MINUTE))
                .unwrap()
        })
        .collect();
    let bytes = fs::read(&paths[2]).unwrap();
    fs::write(&paths[2], &bytes[..bytes.len() - 1]).unwrap();
    let (found, bad) = directory.newest_good().unwrap();
    let (name, header) = found.unwrap();
    assert_eq!(paths[1].file_name().unwrap().to_str(), Some(name.as_str()));
    assert_eq!((header.taken, bad), (Timestamp(MINUTE), 1));
    for path in &paths {
        fs::write(path, "x").unwrap();
    }
    assert_eq!(directory.newest_good().unwrap(), (None, 3));
}

#[test]
fn names_outside_the_directory_are_rejected() {
    let scratch = Scratch::new();
    let directory = scratch.directory(9);
    directory.prepare().unwrap();
    fs::write(scratch.0.path().join("some/outside"), "x").unwrap();
    for id in ["../outside", "/etc/passwd", "..", ".", "", "a/b", "./a"] {
        let error = directory.load(id).unwrap_err();
        assert!(matches!(error, LoadError::Name { .. }), "{id}: {error}");
    }
    let error = directory.load("none").unwrap_err().to_string();
    let path = directory.dir.join("none");
    assert_eq!(error, format!("Backup {} does not exist.", path.display()));
}

#[test]
fn error_names_the_directory_that_cannot_be_created() {
    let scratch = Scratch::new();
    fs::write(scratch.0.path().join("some"), "a file").unwrap();
    let directory = scratch.directory(9);
    for error in [
        directory.prepare().unwrap_err(),
        directory
            .save(tables(&["a"]), "main", Timestamp(0))
            .unwrap_err(),
    ] {
        let text = error.to_string();
        assert!(text.contains("some/backups"), "{text}");
    }
}

#[test]
fn staging_errors_match_upstream() {
    rt::block_on(async {
        let scratch = Scratch::new();
        let backups = scratch.backups(Duration::ZERO);
        let all = TaskQuery::default();
        let none = backups.staged_tasks(&all).unwrap_err();
        assert_eq!(none.to_string(), "No backup loaded.");
        assert!(backups.delete_staged(&all).is_err());
        assert!(backups.staged().is_err());
        assert_eq!(backups.unload(), None);
        let path = backups.save(tables(&["a", "b"])).await.unwrap();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        let staged = backups.stage(&name).await.unwrap();
        assert_eq!(roles(&staged), ["a", "b"]);
        let again = backups.stage(&name).await.unwrap_err();
        assert_eq!(again.to_string(), "Another backup is already loaded.");
        assert_eq!(backups.unload(), Some(name.clone()));
        let mut bytes = fs::read(&path).unwrap();
        // Corrupt a string rather than a length.
        let text = bytes.windows(4).position(|it| it == b"main");
        bytes[text.unwrap()] ^= 4;
        fs::write(&path, bytes).unwrap();
        let error = backups.stage(&name).await.unwrap_err();
        let text = error.to_string();
        assert!(text.starts_with("Failed to decode backup /"), "{text}");
        assert!(text.ends_with("Nothing was changed."), "{text}");
        let RecoveryError::Load(LoadError::Corrupt { cause, .. }) = error else {
            panic!("{error}");
        };
        assert!(matches!(cause, BackupError::Corrupt { .. }), "{cause}");
        assert!(backups.staged().is_err());
    });
}

#[test]
fn unreadable_backup_is_not_called_corrupt() {
    if !aurora_testkit::require_root() {
        return;
    }
    let scratch = Scratch::new();
    let directory = scratch.directory(9);
    let path = directory.save(tables(&["a"]), "main", Timestamp(0));
    for dir in [&directory.dir, &scratch.0.path().join("some")] {
        fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).unwrap();
    }
    fs::set_permissions(path.unwrap(), fs::Permissions::from_mode(0o600)).unwrap();
    // This changes only the current thread.
    let root = setfsuid(Uid::from_raw(65_534));
    let (newest, denials) = (directory.newest_good(), directory.denials());
    setfsuid(root);
    let error = newest.unwrap_err().to_string();
    assert!(error.contains("needs read access"), "{error}");
    assert_eq!(denials.len(), 1);
}
