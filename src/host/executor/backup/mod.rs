//! The program of a backup job, which runs restic as the job's role.
//!
//! Without arguments it makes a backup. `list` prints the copies, and `list KEY` those of another directory.
//! `sizes ID...` measures copies; `files ID` and `dump ID` restore one, and `discard` gives up.

mod command;
mod copies;
mod files;
mod prefix;
mod repair;
mod restore;
mod save;
mod sqlite;
mod survey;

pub use command::{dump_or_restore_command, words};
pub use restore::has_room;
pub(crate) use survey::has_sqlite_header;

use aurora_base::clock::Timestamp;
use aurora_base::sha256::Sha256;
use aurora_model::{Backup, BackupFault, DataClaim};
use aurora_protocol::order::Order;
use aurora_restic::{Error, Repository, Restic};
use std::io::{self, Write};
use std::path::{Component, Path};
use std::process::ExitCode;
use std::{env, fs};

/// The directory that the task shares with its agent, and the files in it.
pub const EXCHANGE: &str = "/.aurora/agent";
pub const ORDER: &str = "order";
/// The file with the record of a backup, or of a restore that has found damage.
pub const RESULT: &str = "result";
/// The content of [`RESULT`] after a command of a restore has succeeded.
pub const RESTORED: &[u8] = b"done";
/// A connection starts the dump or restore command. The agent sends its three streams, and then its exit status.
pub const SOCKET: &str = "command";

/// The name of a dump in its snapshot.
const DUMP: &str = "/dump";
/// The directory at the top of a snapshot that has the copies of SQLite databases, each at its relative path.
const DATABASES_DIRECTORY: &str = "aurora-sqlite";
/// The task's own directory for temporary files.
const SCRATCH_DIRECTORY: &str = "/tmp";

/// Restic removes a lock with its own host name if it cannot see the process, which is true of every other task. Only
/// the tasks that the scheduler runs in turn therefore share a name.
pub(crate) fn host_name(order: &Order) -> String {
    let group = order
        .runtime
        .repository_secret()
        .filter(|_| order.runtime.temporary.is_none());
    let hash = Sha256::of(format!(
        "{} {} {}",
        order.hostname,
        order.role,
        group.unwrap_or(&order.task)
    ));
    format!("{:.50}-{:.8}", order.hostname, hash.hex())
}

/// The directory of this task.
struct Subject {
    /// `ROLE/ENVIRONMENT/JOB/INSTANCE/NAME`, which is the host of its snapshots.
    key: String,
    path: String,
    claim: DataClaim,
    backup: Backup,
    host_paths: Vec<String>,
    round: Option<Timestamp>,
    /// The limit on the task's own files.
    disk_bytes: Option<u64>,
}

impl Subject {
    fn read() -> Option<Self> {
        let order = Order::decode(&fs::read(Path::new(EXCHANGE).join(ORDER)).ok()?).ok()?;
        let (owner, name) = order.runtime.backed_up()?;
        Some(Self {
            key: format!(
                "{}/{}/{owner}/{}/{name}",
                order.role, order.environment, order.instance
            ),
            path: order.data_paths.first()?.1.clone(),
            claim: order.data_claims.get(name).copied().unwrap_or_default(),
            host_paths: order.runtime.host_paths().to_vec(),
            round: order.round,
            disk_bytes: (!order.runtime.burst.disk).then_some(order.disk_mb.cast_unsigned() << 20),
            backup: *order.runtime.backup?,
        })
    }

    fn restic(&self) -> Result<Restic, Error> {
        let repository = Repository::parse(&env::var(Backup::VARIABLE).unwrap_or_default())?;
        // A local repository must be in a host path. In the sandbox or /tmp, it would vanish with the task.
        if let Some(path) = repository.local_path()
            && (!self.host_paths.iter().any(|it| path.starts_with(it))
                || path.components().any(|it| it == Component::ParentDir))
        {
            return Err(Error::new(BackupFault::NotVisible, ""));
        }
        Ok(Restic::new(
            repository,
            Path::new(SCRATCH_DIRECTORY),
            Path::new("/dev/shm"),
        )?)
    }

    fn list(&self) -> Result<(), Error> {
        let restic = self.restic()?;
        restic.open()?;
        let all = restic.snapshots()?;
        let own = Vec::from_iter(all.iter().filter_map(|it| self.describe(it)));
        Ok(writeln!(io::stdout(), "{}", serde_json::json!(own))?)
    }

    fn report_snapshot_sizes(&self, ids: &[&str]) -> Result<(), Error> {
        let restic = self.restic()?;
        let sizes: Result<Vec<_>, _> = ids.iter().map(|it| restic.size(it)).collect();
        Ok(writeln!(io::stdout(), "{}", serde_json::json!(sizes?))?)
    }
}

fn say(text: &str) {
    writeln!(io::stderr(), "{}", text.trim_end()).unwrap_or_default();
}

pub(super) fn main(arguments: &[String]) -> ExitCode {
    let Some(subject) = Subject::read() else {
        say("This is not the task of a backup. Deploy its job file with a current client.");
        return ExitCode::FAILURE;
    };
    let mut record = subject.claim.backup;
    let outcome = match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        [] => save::run(&subject),
        ["list"] => subject.list(),
        ["list", key] => Subject {
            key: key.to_owned(),
            ..subject
        }
        .list(),
        ["sizes", ref ids @ ..] => subject.report_snapshot_sizes(ids),
        // Write no result file, so that the agent deletes the staged directories.
        ["discard"] => return ExitCode::SUCCESS,
        ["files", id] => subject.restore_files(id),
        ["dump", id] => subject.restore_dump(id),
        _ => Err(Error::new(
            BackupFault::Other,
            "expected list [KEY], sizes ID..., files ID, dump ID or discard",
        )),
    };
    let outcome = match outcome {
        _ if arguments.is_empty() => outcome,
        Ok(()) => fs::write(Path::new(EXCHANGE).join(RESULT), RESTORED).map_err(Error::from),
        Err(error) if error.fault == BackupFault::Damaged => {
            record.mark_damaged();
            save::report(&record).and(Err(error))
        }
        Err(error) => Err(error),
    };
    let Err(Error { fault, detail }) = outcome else {
        return ExitCode::SUCCESS;
    };
    say(format!("{detail}\nFailed: {}. {}", fault.cause(), fault.remedy()).trim_start());
    ExitCode::FAILURE
}
