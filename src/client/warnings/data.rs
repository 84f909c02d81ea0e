//! Data directories and backups that would lose what is stored in them.

use super::Job;
use aurora_model::software;
use std::path::Path;

/// Warns about each `Files` or secret file whose destination is in a data directory.
pub(super) fn files_in_data_directories(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    for path in job.destinations() {
        // Data at a relative path has no mount point. It hides uploads instead, which the plan reports.
        let contains_path = |mount: &String| Path::new(path).starts_with(mount);
        let mut directories = job.runtime.data.iter();
        if let Some(data) = directories.find(|data| data.path.as_ref().is_some_and(contains_path)) {
            messages.push(format!(
                "{path} is in Data('{}'), so every start overwrites the stored files of the same name. To keep them, \
                 choose another path.",
                data.name
            ));
        }
    }
    messages
}

/// Warns about each `Data` that is a single file, unless its name is that of a SQLite database.
pub(super) fn single_files(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    for data in &job.runtime.data {
        let Some(link) = &data.link else {
            continue;
        };
        if link.is_file && !software::has_sqlite_extension(&link.path) {
            messages.push(format!(
                "Data('{}') is the single file {}. A program that saves it by renaming a new file, as many do, cannot \
                 save its changes there. Keep the file in a directory, and declare that. If it is a directory, add a \
                 slash.",
                data.name, link.path
            ));
        }
    }
    messages
}

pub(super) fn hidden_backup_failures(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    for backup in &job.source.backups {
        for (field, command) in [("dump", &backup.dump), ("restore", &backup.restore)] {
            if command.as_deref().is_some_and(hides_failure) {
                messages.push(format!(
                    "in `{field}`, a failure before && goes unnoticed if another command follows. Use ; instead"
                ));
            }
        }
    }
    messages
}

/// Even `set -e` ignores a failure of `a` in `a && b; c`.
fn hides_failure(command: &str) -> bool {
    let parts = command.trim().split_once("&&");
    parts.is_some_and(|(_, rest)| rest.trim().contains([';', '\n']))
}

pub(super) fn partial_dumps(job: &Job<'_>) -> Vec<String> {
    let message = "pg_dump omits other databases and all users, and one GRANT makes its restore fail. Replace `dump` \
                   and `restore` with database='postgres', and start a backup. That loads an earlier one only if it \
                   is a plain dump of the default database, so keep your old `restore` for others";
    let mut messages = Vec::new();
    for backup in &job.source.backups {
        if backup.dump.as_deref().is_some_and(omits_users) {
            messages.push(message.to_owned());
        }
    }
    messages
}

/// Whether a command dumps one PostgreSQL database with its grants, which need users that it omits.
fn omits_users(dump: &str) -> bool {
    let is_separator = |character: char| character.is_whitespace() || "/;|&(".contains(character);
    let words = Vec::from_iter(dump.split(is_separator));
    let remedies = ["pg_dumpall", "--no-acl", "--no-privileges", "-x"];
    words.contains(&"pg_dump") && !remedies.iter().any(|remedy| words.contains(remedy))
}

pub(super) fn dump_without_service(job: &Job<'_>) -> Option<String> {
    let message = "its dump runs in a service that shares the directory, and this file has none. Add one, or \
                   omit `dump`";
    job.source.lacks_dump_service.then(|| message.to_owned())
}
