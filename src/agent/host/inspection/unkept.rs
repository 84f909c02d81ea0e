//! Finds a SQLite database among the files that end with a task.
//!
//! Data directories and volumes need no exception: they are mounted only in the task's own namespace.

use aurora_executor::confined::{Root, as_owner};
use aurora_executor::paths;
use rustix::fs::{AtFlags, Dir, FileType, OFlags, Stat, lstat, statat};
use std::collections::VecDeque;
use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

const HEADER: &[u8; 16] = b"SQLite format 3\0";
/// The search is breadth-first, because a database is rarely deep in a tree.
const ENTRIES_MAX: usize = 5_000;
/// These hold only what a program can recreate. A headless browser keeps databases in `.config` and `.pki`.
const DISPOSABLE: [&str; 10] = [
    ".cache",
    ".config",
    ".git",
    ".logs",
    ".pki",
    "__pycache__",
    "cache",
    "node_modules",
    "site-packages",
    "tmp",
];

/// Searches the sandbox in the directory `task`, and then the task's changes to its image.
pub(super) fn find(task: &Path) -> Option<String> {
    // The lock file dates the task's start: it is created after the sandbox has been filled, and is never written.
    let start = lstat(task.join(paths::LOCK)).ok()?;
    let in_sandbox = as_owner(&task.join(paths::SANDBOX), |root| {
        Ok(search(&root, Path::new(""), &start))
    });
    if let Ok(Some(path)) = in_sandbox {
        return Some(path.display().to_string());
    }
    // No `as_owner` here: the image's files belong to several users, and cannot be links to files of the host.
    let upper = Path::new(paths::LAYER).join("upper");
    let path = search(&Root::beneath(task).ok()?, &upper, &start)?;
    Some(format!("/{}", path.strip_prefix(upper).ok()?.display()))
}

fn search(root: &Root, top: &Path, start: &Stat) -> Option<PathBuf> {
    let mut pending = VecDeque::from([top.to_owned()]);
    let mut entries_left = ENTRIES_MAX;
    while let Some(parent) = pending.pop_front() {
        let Ok(directory) = root.open(&parent, OFlags::DIRECTORY | OFlags::NOFOLLOW) else {
            continue;
        };
        for entry in Dir::read_from(&directory)
            .into_iter()
            .flatten()
            .map_while(Result::ok)
        {
            entries_left = entries_left.checked_sub(1)?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name == "." || name == ".." || DISPOSABLE.iter().any(|it| name == *it) {
                continue;
            }
            let Ok(stat) = statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            let kind = FileType::from_raw_mode(stat.st_mode);
            if kind.is_dir() {
                pending.push_back(parent.join(name));
            } else if kind.is_file() && stat.st_size > 0 && is_written_since(&stat, start) {
                // Until a checkpoint, changes are only in the database's write-ahead log.
                let database = name
                    .as_bytes()
                    .strip_suffix(b"-wal")
                    .map_or(name, OsStr::from_bytes);
                let path = parent.join(database);
                if has_header(root, &path) {
                    return Some(path);
                }
            }
        }
    }
    None
}

/// Needs both times: an archive can date a file in the future, and `chmod` sets the change time.
fn is_written_since(file: &Stat, start: &Stat) -> bool {
    let start = (start.st_mtime, start.st_mtime_nsec);
    (file.st_mtime, file.st_mtime_nsec) >= start && (file.st_ctime, file.st_ctime_nsec) >= start
}

fn has_header(root: &Root, path: &Path) -> bool {
    let mut header = [0; HEADER.len()];
    let read = root
        .open_file(path)
        .and_then(|mut file| file.read_exact(&mut header));
    read.is_ok() && header == *HEADER
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use nix::sys::stat::Mode;
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;
    use std::time::UNIX_EPOCH;
    use tempfile::TempDir;

    fn task_with(databases: &[&str]) -> TempDir {
        let task = temp_dir("databases");
        fs::write(task.path().join(paths::LOCK), "").unwrap();
        for name in databases {
            let path = task.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, HEADER).unwrap();
        }
        task
    }

    #[test]
    fn databases_are_found_by_content_except_in_caches() {
        for (path, expected) in [
            ("sandbox/instance/orders", Some("instance/orders")),
            ("layer/upper/app/shop.db", Some("/app/shop.db")),
            ("sandbox/.n8n/main.db", Some(".n8n/main.db")),
            ("sandbox/.cache/index.db", None),
            ("layer/upper/var/cache/index.db", None),
        ] {
            assert_eq!(
                find(task_with(&[path]).path()).as_deref(),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn uploaded_database_counts_once_it_is_written() {
        let task = task_with(&["sandbox/shop.db"]);
        let task = task.path();
        File::open(task.join("sandbox/shop.db"))
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap();
        // A reader creates an empty log.
        fs::write(task.join("sandbox/shop.db-wal"), "").unwrap();
        assert_eq!(find(task), None);
        fs::write(task.join("sandbox/shop.db-wal"), "frame").unwrap();
        assert_eq!(find(task).as_deref(), Some("shop.db"));
    }

    #[test]
    fn symlinks_fifos_and_other_files_are_ignored() {
        let task = task_with(&["data/shop.db"]);
        let sandbox = task.path().join(paths::SANDBOX);
        fs::create_dir(&sandbox).unwrap();
        symlink("../data", sandbox.join("data")).unwrap();
        symlink("../data/shop.db", sandbox.join("shop.db")).unwrap();
        nix::unistd::mkfifo(&sandbox.join("fifo"), Mode::S_IRWXU).unwrap();
        for name in ["shop.db-wal", "fifo-wal", "other.db"] {
            fs::write(sandbox.join(name), "longer than the header").unwrap();
        }
        assert_eq!(find(task.path()), None);
    }

    #[test]
    fn search_is_bounded() {
        let task = task_with(&["sandbox/deeper/shop.db"]);
        let task = task.path();
        for number in 0..ENTRIES_MAX {
            fs::hard_link(
                task.join(paths::LOCK),
                task.join(format!("sandbox/{number}")),
            )
            .unwrap();
        }
        assert_eq!(find(task), None);
    }
}
