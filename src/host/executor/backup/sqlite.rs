//! Copies an SQLite database that is in use. The backup cannot write to its directory.
//!
//! Between two writes, a database without a write-ahead log is complete, so its bytes are copied. If it is written too
//! often for that, SQLite's shared lock makes the writers wait. A database with such a log needs SQLite's online
//! backup. See <https://sqlite.org/backup.html> and <https://sqlite.org/lockingv3.html>.

use super::survey::open;
use aurora_base::clock;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{F_RDLCK, F_UNLCK, flock};
use std::fs::{self, File, FileTimes};
use std::io::{self, ErrorKind, Read, Seek};
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, SystemTime};

/// The start and the length of the byte ranges that SQLite locks.
const PENDING_LOCK: (i64, i64) = (1 << 30, 1);
const RESERVED_LOCK: (i64, i64) = (PENDING_LOCK.0 + 1, 1);
const SHARED_LOCK: (i64, i64) = (PENDING_LOCK.0 + 2, 510);
/// The header ends here with the counter of commits. A database in WAL mode has another write version, and no counter.
const HEADER_BYTES: usize = 28;
const WRITE_VERSION_OFFSET: usize = 18;
const JOURNAL_WRITE_VERSION: u8 = 1;
/// How long to try without a lock, which fails the writes of a program that has no busy timeout.
const UNLOCKED_TIMEOUT: Duration = Duration::from_secs(5);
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
    Ok(!is_write_locked(file, RESERVED_LOCK)?)
}

/// Tests a byte range without locking it.
fn is_write_locked(file: &File, bytes: (i64, i64)) -> io::Result<bool> {
    let mut writer = byte_range_lock(F_RDLCK, bytes);
    fcntl(file, FcntlArg::F_OFD_GETLK(&mut writer))?;
    Ok(i32::from(writer.l_type) != F_UNLCK)
}

/// Returns the header, which every commit changes, and the modification time, which a rollback changes too.
fn version(file: &File) -> io::Result<([u8; HEADER_BYTES], SystemTime)> {
    let mut header = [0; HEADER_BYTES];
    file.read_exact_at(&mut header, 0)?;
    Ok((header, file.metadata()?.modified()?))
}

/// Replaces the content of `copy`.
fn copy_bytes(mut file: &File, mut copy: &File) -> io::Result<()> {
    file.rewind()?;
    copy.rewind()?;
    copy.set_len(0)?;
    io::copy(&mut file, &mut copy).map(drop)
}

/// Copies a database without a lock. Returns whether nothing was written meanwhile.
fn copy_between_writes(file: &File, path: &Path, copy: &File) -> io::Result<bool> {
    let is_complete =
        || io::Result::Ok(!is_write_locked(file, SHARED_LOCK)? && !has_hot_journal(file, path)?);
    let deadline = clock::now() + UNLOCKED_TIMEOUT;
    while clock::now() < deadline {
        // ORDER: read the version outside both tests of the lock, so that a commit that overlaps the copy fails one of
        // the three.
        let before = version(file)?;
        if before.0[WRITE_VERSION_OFFSET] != JOURNAL_WRITE_VERSION {
            break;
        }
        if is_complete()? {
            copy_bytes(file, copy)?;
            if is_complete()? && version(file)? == before {
                return Ok(true);
            }
        }
        thread::sleep(LOCK_RETRY_DELAY);
    }
    Ok(false)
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
        let file = open(path)?;
        let log = with_suffix(path, "-wal");
        let partial = File::create(self.scratch.join(PARTIAL_COPY))?;
        if copy_between_writes(&file, path, &partial)? {
            return Ok(());
        }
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
            copy_bytes(&file, &partial)?;
            if !log.exists() {
                if file.metadata()?.modified()? != modified {
                    return Err(io::Error::other(
                        "its program writes without SQLite's locks",
                    ));
                }
                return Ok(());
            }
        }
        partial.set_len(0)?;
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

    /// Has no busy timeout, and writes until the file `stop` exists. Each commit changes both ends of the database.
    const IMPATIENT_WRITER: &str = "import os, sqlite3, time
database = sqlite3.connect('live', timeout=0, isolation_level=None)
database.executescript('PRAGMA synchronous = OFF; CREATE TABLE a AS SELECT 0 AS n')
database.executescript('CREATE TABLE filler AS SELECT zeroblob(2000000); CREATE TABLE b AS SELECT 0 AS n')
print(flush=True)
while not os.path.exists('stop'):
    database.executescript('BEGIN; UPDATE a SET n = n + 1; UPDATE b SET n = n + 1; COMMIT')
    time.sleep(0.01)";
    const CHECK_COPIES: &str = "import glob, sqlite3
for name in glob.glob('copy-*'):
    assert sqlite3.connect(name).execute('SELECT a.n = b.n FROM a, b').fetchall() == [(1,)]";

    #[test]
    fn copy_fails_no_write_of_a_program_without_a_busy_timeout() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path();
        let python = |script| {
            let mut command = Command::new("python3");
            command.args(["-c", script]).current_dir(directory);
            command.stdout(Stdio::piped()).spawn().unwrap()
        };
        let mut writer = python(IMPATIENT_WRITER);
        let output = writer.stdout.as_mut().unwrap();
        output.read_exact(&mut [0]).unwrap();
        let copy = |number| {
            let target = directory.join(format!("copy-{number}"));
            Copier::new(directory).copy(&directory.join("live"), &target)
        };
        let copied = (0..50).try_for_each(copy);
        fs::write(directory.join("stop"), "").unwrap();
        assert!(writer.wait().unwrap().success());
        copied.unwrap();
        assert!(python(CHECK_COPIES).wait().unwrap().success());
    }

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
