//! Runs the commands of restic.

use crate::comparison::mark_confirmed;
use crate::error::proves_damage;
use crate::snapshot::CONFIRMS_TAG;
use crate::{Error, Repository, Snapshot};
use aurora_model::BackupFault;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Restic 0.17 and later would retry an unreachable server for 15 minutes.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(45);
const LOCK_RETRIES: u32 = 6;
const LOCK_RETRY_DELAY: Duration = Duration::from_secs(5);
const STDERR_LINES_MAX: usize = 12;
/// The exit status of a backup that lacks some files.
const INCOMPLETE_EXIT_STATUS: i32 = 3;
/// Keeps a command line short, even if nothing could be deleted for years.
const IDS_PER_COMMAND: usize = 1_000;

/// Returns the installed version if it is older than `0.MINOR`.
fn installed_version_if_older(minor: u32) -> Option<String> {
    let output = Command::new("restic").arg("version").output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.split_whitespace().nth(1)?;
    let found = version.strip_prefix("0.")?.split('.').next()?;
    (found.parse::<u32>().ok()? < minor).then(|| version.to_owned())
}

/// Describes the installed restic if it is older than 0.14, which introduced the current repository format.
pub fn outdated() -> Option<String> {
    installed_version_if_older(14)
        .map(|it| format!("found restic {it}, but 0.14 or later is needed"))
}

/// The limitations of a completed restore of files.
#[derive(Debug)]
pub struct Restored {
    /// Whether runs of zeros take no space.
    pub is_sparse: bool,
    /// Restic's message, if restic could not set some extended attributes, such as ACLs.
    pub lost_attributes: Option<String>,
}

/// Runs restic on one repository.
#[derive(Debug)]
pub struct Restic {
    repository: Repository,
    ssh_option: Option<String>,
    scratch: PathBuf,
}

/// A process, and the thread that keeps the end of its stderr.
struct RunningCommand {
    child: Child,
    stderr: JoinHandle<Stderr>,
}

#[derive(Default)]
struct Stderr {
    last_lines: VecDeque<String>,
    /// Whether a file was skipped for another reason than its deletion.
    has_unreadable_file: bool,
    /// The number of restored files with an extended attribute that could not be set.
    attribute_errors: usize,
    /// Whether any line shows that the repository is damaged.
    has_damage: bool,
}

impl Stderr {
    fn read(stream: impl Read) -> Self {
        let mut found = Self::default();
        for line in BufReader::new(stream).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line).into_owned();
            found.has_unreadable_file |=
                line.starts_with("error:") && !line.contains("no such file or directory");
            if line.starts_with("ignoring error for ") && line.contains(": xattr.") {
                found.attribute_errors += 1;
            }
            found.has_damage |= proves_damage(&line);
            // The frames of a stack trace would displace the error.
            if line.starts_with('\t') || !line.contains(' ') {
                continue;
            }
            // After any failure to restore a file, restic also reports that it cannot set its times or its owner.
            let is_metadata = ["UtimesNano", "Lchown", "lchown "]
                .iter()
                .any(|it| line.contains(it));
            if is_metadata && line.contains("no such file or directory") {
                continue;
            }
            if found.last_lines.len() == STDERR_LINES_MAX {
                found.last_lines.pop_front();
            }
            found.last_lines.push_back(line);
        }
        found
    }

    fn check_outcome(self, status: ExitStatus) -> Result<(), Error> {
        let has_damage = self.has_damage;
        self.outcome(status).map_err(|error| match error.fault {
            _ if has_damage => Error::new(BackupFault::Damaged, error.detail),
            // A denied read, unlike a denied deletion, would also make a restore fail.
            BackupFault::Denied => Error::new(BackupFault::Unreadable, error.detail),
            _ => error,
        })
    }

    fn outcome(self, status: ExitStatus) -> Result<(), Error> {
        let text = Vec::from(self.last_lines).join("\n");
        match status.code() {
            // Restic 0.17 and 0.18 report success although they could not forget a snapshot.
            Some(0) if text.contains("unable to remove snapshot") => {
                Err(Error::from_output(text, BackupFault::Denied))
            }
            Some(0) => Ok(()),
            Some(INCOMPLETE_EXIT_STATUS) if self.has_unreadable_file => {
                Err(Error::new(BackupFault::Unreadable, text))
            }
            Some(INCOMPLETE_EXIT_STATUS) if text.contains("no such file or directory") => Ok(()),
            _ => Err(Error::from_output(text, BackupFault::Other)),
        }
    }
}

impl RunningCommand {
    fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id().cast_signed())
    }

    fn wait(mut self) -> io::Result<(ExitStatus, Stderr)> {
        Ok((self.child.wait()?, self.stderr.join().unwrap_or_default()))
    }

    fn finish(self) -> Result<(), Error> {
        let (status, stderr) = self.wait()?;
        stderr.outcome(status)
    }
}

/// The error of each method has the cause that restic reported.
impl Restic {
    /// `scratch` is a private directory for the cache, and `keys` a private directory for the files of ssh.
    pub fn new(repository: Repository, scratch: &Path, keys: &Path) -> io::Result<Self> {
        let ssh_option = repository.ssh_option(keys)?;
        Ok(Self {
            repository,
            ssh_option,
            scratch: scratch.to_owned(),
        })
    }

    fn start(
        &self,
        arguments: &[&str],
        stdin: Stdio,
        stdout: Stdio,
    ) -> Result<RunningCommand, Error> {
        let mut command = Command::new("restic");
        command.args(&self.ssh_option).args(arguments);
        command
            .env("RESTIC_CACHE_DIR", self.scratch.join("cache"))
            .env("TMPDIR", &self.scratch);
        command.envs(self.repository.variables());
        let spawned = command
            .stdin(stdin)
            .stdout(stdout)
            .stderr(Stdio::piped())
            .spawn();
        let mut child = spawned
            .map_err(|error| Error::new(BackupFault::NotInstalled, format!("restic: {error}")))?;
        let stream = child.stderr.take().expect("stderr is a pipe");
        let stderr = thread::Builder::new().spawn(move || Stderr::read(stream))?;
        Ok(RunningCommand { child, stderr })
    }

    /// Runs a command once, and copies its output to `output`.
    fn read(&self, arguments: &[&str], output: &mut dyn Write) -> Result<(), Error> {
        let mut running = self.start(arguments, Stdio::null(), Stdio::piped())?;
        let copied = io::copy(
            &mut running.child.stdout.take().expect("stdout is a pipe"),
            output,
        );
        let finished = running.finish();
        copied?;
        finished
    }

    /// Runs a command that locks the repository.
    pub fn run(&self, arguments: &[&str], output: &mut dyn Write) -> Result<(), Error> {
        self.with_lock_retries(|| self.read(arguments, output))
    }

    /// Repeats `attempt` for a while if the repository is locked. Removes the locks that restic considers stale: those
    /// without a refresh for 30 minutes, and those of this host name whose process is gone.
    fn with_lock_retries(
        &self,
        mut attempt: impl FnMut() -> Result<(), Error>,
    ) -> Result<(), Error> {
        for retry in 0..LOCK_RETRIES {
            match attempt() {
                Err(error) if error.fault == BackupFault::Locked => {}
                other => return other,
            }
            if retry > 0 {
                thread::sleep(LOCK_RETRY_DELAY);
            }
            self.read(&["unlock"], &mut io::sink())?;
        }
        attempt()
    }

    /// Runs a command that should end within seconds.
    fn run_with_timeout(&self, arguments: &[&str]) -> Result<(), Error> {
        let running = self.start(arguments, Stdio::null(), Stdio::null())?;
        let pid = running.pid();
        let (done, waiting) = mpsc::sync_channel::<()>(0);
        let timer = thread::Builder::new().spawn(move || {
            waiting.recv_timeout(CONTACT_TIMEOUT) == Err(RecvTimeoutError::Timeout)
                && kill(pid, Signal::SIGKILL).is_ok()
        })?;
        let finished = running.finish();
        drop(done);
        let has_timed_out = timer.join().unwrap_or_default();
        match finished {
            Err(error) if has_timed_out => {
                Err(Error::from_output(error.detail, BackupFault::Unreachable))
            }
            other => other,
        }
    }

    /// Checks that the repository exists and that the password opens it. Writes nothing.
    pub fn open(&self) -> Result<(), Error> {
        let Err(mut error) = self.run_with_timeout(&["cat", "config", "--no-lock"]) else {
            return Ok(());
        };
        // An old restic cannot read a current repository, and must not create one. Repositories that it can open keep
        // working.
        if error.fault == BackupFault::Other
            && let Some(found) = outdated()
        {
            let detail = format!("{}\n{found}", error.detail);
            return Err(Error::new(BackupFault::NotInstalled, detail));
        }
        if error.reports_absence() {
            error.fault = BackupFault::Missing;
        }
        Err(error)
    }

    /// Returns a checksum that distinguishes repositories without revealing their addresses.
    pub fn address_checksum(&self) -> u32 {
        aurora_base::frame::checksum(self.repository.address().as_bytes())
    }

    /// Creates the repository unless it exists. Returns whether the repository is new.
    pub fn open_or_create(&self) -> Result<bool, Error> {
        match self.open() {
            Err(error) if error.fault == BackupFault::Missing => {
                self.run_with_timeout(&["init"]).map(|()| true)
            }
            other => other.map(|()| false),
        }
    }

    /// Lists all snapshots, oldest first. Writes nothing.
    pub fn snapshots(&self) -> Result<Vec<Snapshot>, Error> {
        let mut all = self.list()?;
        all.retain(|it| !it.is_empty() && it.value(CONFIRMS_TAG).is_none());
        Ok(all)
    }

    pub(crate) fn list(&self) -> Result<Vec<Snapshot>, Error> {
        let mut output = Vec::new();
        self.read(&["snapshots", "--json", "--no-lock"], &mut output)?;
        let all: Option<Vec<Snapshot>> =
            serde_json::from_slice(&output).map_err(io::Error::from)?;
        let mut all = all.unwrap_or_default();
        all.sort_by_cached_key(Snapshot::time);
        mark_confirmed(&mut all);
        Ok(all)
    }

    /// Returns the size of a snapshot's files. Writes nothing.
    pub fn size(&self, id: &str) -> Result<Option<u64>, Error> {
        let mut output = Vec::new();
        self.read(&["stats", "--json", "--no-lock", id], &mut output)?;
        let stats: serde_json::Value = serde_json::from_slice(&output).map_err(io::Error::from)?;
        Ok(stats["total_size"].as_u64())
    }

    /// Stores what `produce` writes as the file `name`. If `produce` fails, no snapshot is listed.
    pub fn store_stream(
        &self,
        name: &str,
        options: &[&str],
        mut produce: impl FnMut(&mut dyn Write) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let arguments = [
            &["backup", "--quiet", "--stdin", "--stdin-filename", name],
            options,
        ]
        .concat();
        self.with_lock_retries(|| {
            // Restic treats the end of its input as success, even if this process was killed. A socket that is closed
            // with an unread byte gives restic a read error instead.
            let (mut input, mut theirs) = UnixStream::pair()?;
            theirs.write_all(b".")?;
            let running = self.start(&arguments, OwnedFd::from(theirs).into(), Stdio::null())?;
            let Err(error) = produce(&mut input) else {
                input.shutdown(Shutdown::Write)?;
                return running.finish();
            };
            let has_failed_first = input.write(&[]).is_err();
            drop(input);
            let finished = running.finish();
            if has_failed_first {
                finished?;
            }
            Err(error)
        })
    }

    /// Writes the files of a snapshot below `top` to their paths below `target`. Takes no lock, so that it works with
    /// read-only credentials, and after a backup was cut off.
    pub fn restore(&self, id: &str, top: &str, target: &str) -> Result<Restored, Error> {
        let is_sparse = installed_version_if_older(15).is_none();
        let mut arguments = vec![
            "restore",
            id,
            "--no-lock",
            "--include",
            top,
            "--target",
            target,
        ];
        arguments.extend(is_sparse.then_some("--sparse"));
        let (status, stderr) = self
            .start(&arguments, Stdio::null(), Stdio::null())?
            .wait()?;
        let mut lines = Vec::from(stderr.last_lines);
        // Since 0.17.1, restic fails if it cannot set an attribute, but only after it has restored everything else.
        let total = format!("Fatal: There were {} errors", stderr.attribute_errors);
        let has_only_those = lines.pop_if(|it| it.trim() == total).is_some();
        if !status.success() && !has_only_those {
            return Err(Error::from_output(lines.join("\n"), BackupFault::Other).or_damage());
        }
        Ok(Restored {
            is_sparse,
            lost_attributes: has_only_those.then(|| lines.join("\n")),
        })
    }

    /// Copies one file of a snapshot to `output`. Takes no repository lock.
    pub fn dump(&self, id: &str, path: &str, output: &mut dyn Write) -> Result<(), Error> {
        self.read(&["dump", "--no-lock", id, path], output)
            .map_err(Error::or_damage)
    }

    pub(crate) fn forget(&self, ids: &[&str]) -> Result<(), Error> {
        for ids in ids.chunks(IDS_PER_COMMAND) {
            self.run(&[&["forget"], ids].concat(), &mut io::sink())?;
        }
        Ok(())
    }

    /// Deletes the data that no snapshot uses.
    pub(crate) fn prune(&self) -> Result<(), Error> {
        self.run(&["prune"], &mut io::sink())
    }

    /// Checks the repository's structure, and all or a random part of its data.
    pub(crate) fn check(&self, reads_all: bool) -> Result<(), Error> {
        let extent = if reads_all {
            "--read-data"
        } else {
            "--read-data-subset=5%"
        };
        let arguments = ["check", extent];
        self.with_lock_retries(|| {
            let running = self.start(&arguments, Stdio::null(), Stdio::null())?;
            let (status, stderr) = running.wait()?;
            stderr.check_outcome(status)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_during_a_restore_is_not_reported_as_damage() {
        let output = "ignoring error for /a: unexpected HTTP response (500)\n\
                      ignoring error for /a: UtimesNano: no such file or directory\n";
        let lines = Vec::from(Stderr::read(output.as_bytes()).last_lines);
        let error = Error::from_output(lines.join("\n"), BackupFault::Other).or_damage();
        assert_eq!(error.fault, BackupFault::Other, "{error}");
    }

    /// The lines have the form of restic 0.14 and 0.18.
    #[test]
    fn check_reports_damage_only_with_evidence() {
        use BackupFault::{Damaged, Other, Unreachable};
        use std::os::unix::process::ExitStatusExt;
        let retries = "Load(<data/3a>, 200, 0) returned error, retrying after 2s: EOF\n".repeat(20);
        for (line, expected) in [
            (
                "pack 3a failed to download: StreamPack: unexpected HTTP response (500)",
                Other,
            ),
            ("download error: unexpected HTTP response (500)", Other),
            (
                "Load(<lock/3a>, 0, 0) failed: <lock/3a> does not exist",
                Other,
            ),
            ("signal terminated received, cleaning up", Other),
            ("Pack ID does not match, want 3a, got 23", Damaged),
            (
                "pack 3a contains 1 errors: [unexpected pack id 87]",
                Damaged,
            ),
            (
                "pack 3a: unexpected file size: got 1000, expected 200124",
                Damaged,
            ),
            ("pack 3a: does not exist", Damaged),
            ("  id ff not found in repository", Damaged),
            ("error: load <snapshot/ae>: invalid data returned", Damaged),
        ] {
            for (last, otherwise) in [("", Other), ("Fatal: connection refused\n", Unreachable)] {
                let output = format!("{line}\n{retries}{last}Fatal: repository contains errors\n");
                let outcome =
                    Stderr::read(output.as_bytes()).check_outcome(ExitStatus::from_raw(1 << 8));
                let expected = if expected == Damaged {
                    Damaged
                } else {
                    otherwise
                };
                assert_eq!(outcome.unwrap_err().fault, expected, "{line}");
            }
        }
    }
}
