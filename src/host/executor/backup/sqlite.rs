//! Copies an SQLite database that is in use. The backup cannot write to its directory.
//!
//! Under SQLite's shared lock, a database without a write-ahead log is complete and does not change, so its bytes are
//! copied. A database with such a log needs SQLite's online backup. See <https://sqlite.org/backup.html> and
//! <https://sqlite.org/lockingv3.html>.

use super::survey::open;
use aurora_base::clock;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{F_RDLCK, F_UNLCK, flock};
use std::fs::{self, File, FileTimes};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

/// The start and the length of the byte ranges that SQLite locks.
const PENDING_LOCK: (i64, i64) = (1 << 30, 1);
const RESERVED_LOCK: (i64, i64) = (PENDING_LOCK.0 + 1, 1);
const SHARED_LOCK: (i64, i64) = (PENDING_LOCK.0 + 2, 510);
/// How long a database may stay locked.
const LOCK_TIMEOUT: Duration = Duration::from_secs(20);
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(5);
/// The online backup is retried, because it fails while another connection is still opening the write-ahead log.
const ATTEMPTS: u32 = 3;
const ATTEMPT_DELAY: Duration = Duration::from_millis(300);

/// The file name of an incomplete copy. The name needs no quoting.
const PARTIAL_COPY: &str = "partial.sqlite";
/// Without a transaction, `.backup` would start over after each write.
const SHELL_COMMANDS: [&str; 4] = [
    ".timeout 20000",
    "BEGIN",
    "PRAGMA schema_version",
    ".backup partial.sqlite",
];
const PYTHON_SCRIPT: &str = "import sqlite3, sys
original, copy = sqlite3.connect(sys.argv[1], timeout=20), sqlite3.connect('partial.sqlite')
original.execute('BEGIN').execute('PRAGMA schema_version')
original.backup(copy)
copy.close()";

/// Returns the path of a file beside a database, such as its log.
pub(super) fn with_suffix(database: &Path, ending: &str) -> PathBuf {
    let mut path = database.as_os_str().to_owned();
    path.push(ending);
    path.into()
}

fn byte_range_lock(kind: i32, (start, length): (i64, i64)) -> flock {
    flock {
        l_type: kind as _,
        l_whence: 0,
        l_start: start,
        l_len: length,
        l_pid: 0,
    }
}

/// Tries to lock a byte range. Returns whether another process holds a conflicting lock. The lock lasts until `file` is
/// closed.
fn has_lock_conflict(file: &File, kind: i32, bytes: (i64, i64)) -> io::Result<bool> {
    match fcntl(file, FcntlArg::F_OFD_SETLK(&byte_range_lock(kind, bytes))) {
        Ok(_) => Ok(false),
        Err(Errno::EAGAIN | Errno::EACCES) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Takes SQLite's shared lock. Like SQLite, yields to a writer that is waiting.
fn lock_shared(file: &File) -> io::Result<()> {
    let deadline = clock::now() + LOCK_TIMEOUT;
    while clock::now() < deadline {
        let is_busy = has_lock_conflict(file, F_RDLCK, PENDING_LOCK)?
            || has_lock_conflict(file, F_RDLCK, SHARED_LOCK)?;
        has_lock_conflict(file, F_UNLCK, PENDING_LOCK)?;
        if !is_busy {
            return Ok(());
        }
        thread::sleep(LOCK_RETRY_DELAY);
    }
    Err(io::Error::new(
        ErrorKind::TimedOut,
        "its program keeps it locked",
    ))
}

/// Whether a crash has left a transaction that only the journal can roll back.
fn has_hot_journal(file: &File, path: &Path) -> io::Result<bool> {
    let mut first = [0];
    let journal = open(&with_suffix(path, "-journal"));
    if journal
        .and_then(|mut it| it.read_exact(&mut first))
        .is_err()
        || first == [0]
    {
        return Ok(false);
    }
    let mut writer = byte_range_lock(F_RDLCK, RESERVED_LOCK);
    fcntl(file, FcntlArg::F_OFD_GETLK(&mut writer))?;
    Ok(i32::from(writer.l_type) == F_UNLCK)
}

pub(super) struct Copier<'a> {
    /// A directory on the file system of the copies.
    scratch: &'a Path,
    shell: &'a str,
    python: &'a str,
}

impl<'a> Copier<'a> {
    pub(super) fn new(scratch: &'a Path) -> Self {
        Self {
            scratch,
            shell: "sqlite3",
            python: "python3",
        }
    }

    /// Creates `copy` with the owner, the mode and the time of the database.
    ///
    /// # Errors
    ///
    /// The error is a clause that says why the database was not copied.
    pub(super) fn copy(&self, path: &Path, copy: &Path) -> io::Result<()> {
        let found = path.symlink_metadata()?;
        let partial = self.scratch.join(PARTIAL_COPY);
        let mut result = self.try_copy(path);
        for _ in 1..ATTEMPTS {
            if result
                .as_ref()
                .is_err_and(|it| it.kind() == ErrorKind::Other)
            {
                thread::sleep(ATTEMPT_DELAY);
                result = self.try_copy(path);
            }
        }
        if result.is_err() {
            fs::remove_file(&partial).unwrap_or_default();
            return result;
        }
        let file = File::open(&partial)?;
        file.set_times(FileTimes::new().set_modified(found.modified()?))?;
        file.set_permissions(found.permissions())?;
        // Without a user namespace, only the role's own files keep their owner, as in the rest of the backup.
        fchown(&file, Some(found.uid()), Some(found.gid())).unwrap_or_default();
        fs::create_dir_all(copy.parent().unwrap_or(self.scratch))?;
        fs::rename(partial, copy)
    }

    /// Makes one attempt to copy the database to [`PARTIAL_COPY`].
    fn try_copy(&self, path: &Path) -> io::Result<()> {
        let mut file = open(path)?;
        let log = with_suffix(path, "-wal");
        let mut partial = File::create(self.scratch.join(PARTIAL_COPY))?;
        lock_shared(&file)?;
        // The lock prevents the removal of a write-ahead log. If no log exists after the copy, no write went through a
        // log.
        if !log.exists() {
            if has_hot_journal(&file, path)? {
                return Err(io::Error::other(
                    "a crash has left an unfinished transaction in it",
                ));
            }
            let modified = file.metadata()?.modified()?;
            io::copy(&mut file, &mut partial)?;
            if !log.exists() {
                if file.metadata()?.modified()? != modified {
                    return Err(io::Error::other(
                        "its program writes without SQLite's locks",
                    ));
                }
                return Ok(());
            }
            partial.set_len(0)?;
        }
        self.back_up_online(path)
    }

    /// Runs the online backup with SQLite's shell, or else with Python's module.
    fn back_up_online(&self, path: &Path) -> io::Result<()> {
        let mut shell = Command::new(self.shell);
        let mut python = Command::new(self.python);
        shell.args(["-bail", "-readonly", "-init", "/dev/null"]);
        shell.arg(path).args(SHELL_COMMANDS);
        python.args(["-I", "-c", PYTHON_SCRIPT]).arg(path);
        for mut command in [shell, python] {
            let output = match command
                .current_dir(self.scratch)
                .stdin(Stdio::null())
                .output()
            {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                result => result?,
            };
            if output.status.success() {
                return Ok(());
            }
            let errors = String::from_utf8_lossy(&output.stderr);
            let program = command.get_program().display();
            let last = errors.lines().last();
            return Err(io::Error::other(format!(
                "{program} failed: {}",
                last.unwrap_or_default()
            )));
        }
        let missing = "this host has neither sqlite3 nor python3. Install one of them";
        Err(io::Error::new(ErrorKind::Unsupported, missing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Exits without closing the database, so that its row is only in the log.
    const WRITE: &str = "import os, sqlite3
database = sqlite3.connect('live')
database.executescript('PRAGMA journal_mode = WAL; CREATE TABLE a AS SELECT 42')
os._exit(0)";
    const READ: &str = "import sqlite3
assert sqlite3.connect('copy').execute('SELECT * FROM a').fetchall() == [(42,)]";

    #[test]
    fn backup_falls_back_to_python_and_reports_a_missing_program() {
        let scratch = tempfile::tempdir().unwrap();
        let python = |script| {
            let mut command = Command::new("python3");
            assert!(
                command
                    .args(["-c", script])
                    .current_dir(&scratch)
                    .status()
                    .unwrap()
                    .success()
            );
        };
        python(WRITE);
        let live = scratch.path().join("live");
        let copy = scratch.path().join("copy");
        let mut copier = Copier {
            scratch: scratch.path(),
            shell: "missing",
            python: "missing",
        };
        let error = copier.copy(&live, &copy).unwrap_err();
        assert!(
            error.to_string().contains("neither sqlite3 nor python3"),
            "{error}"
        );
        copier.python = "python3";
        copier.copy(&live, &copy).unwrap();
        python(READ);
    }
}
