//! Backups of data directories, and the new content that replaces a directory.

use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use std::collections::BTreeMap;
use std::time::Duration;

/// Makes a cron job back up the one directory that it shares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Backup {
    /// Runs in the owner's task. Its output is stored instead of the files.
    pub dump: Option<String>,
    /// Reads a dump from its input, in a temporary task of the owner.
    pub restore: Option<String>,
    /// Whether that task runs without the owner's processes.
    pub is_offline: bool,
    /// Whether a copy counts even if files changed meanwhile.
    pub allows_changes: bool,
    pub keep: Retention,
    /// Whether the dump runs in a service that shares the directory, because the directory's owner is not a service.
    pub runs_in_sharer: bool,
    /// Replaces `dump` and `restore` with built-in commands. The agent supplies the commands, so that an upgrade can
    /// correct them.
    pub database: Option<DatabaseServer>,
}

/// A database server for which aurora has built-in dump and restore commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DatabaseServer {
    Postgres,
    MariaDb,
}

impl DatabaseServer {
    pub const ALL: [Self; 2] = [Self::Postgres, Self::MariaDb];

    /// The value of `database` in a job file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::MariaDb => "mariadb",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }
}

impl Backup {
    /// The path of the executor in a backup's task.
    pub const PROGRAM: &str = "/.aurora/executor";
    /// The executor's subcommand.
    pub const MODE: &str = "backup";
    /// The variable with the repository's settings.
    pub const VARIABLE: &str = "AURORA_REPOSITORY";
    /// A failing backup run is attempted at least this often, because a deploy or a reboot can make a dump fail.
    pub const ATTEMPTS: i32 = 6;
    /// The kind of the note about a batch job that last ran on data that has been replaced since.
    pub const DUE_NOTE: &str = "batch_job_due";
    /// The kind of the note about an application that a deploy has left on mixed versions.
    pub const UNFINISHED_NOTE: &str = "deploy_unfinished";
    /// How often a repository is pruned and checked. A nightly run does it on every seventh night.
    pub const CHECK_INTERVAL: Duration = Duration::from_secs(156 * 3_600);

    /// Whether the backup stores the output of a command instead of the files.
    pub fn makes_dump(&self) -> bool {
        self.dump.is_some() || self.database.is_some()
    }

    pub fn can_load_dump(&self) -> bool {
        self.restore.is_some() || self.database.is_some()
    }

    pub(crate) fn describe(&self) -> Vec<(String, String)> {
        let Retention {
            daily,
            weekly,
            monthly,
        } = self.keep;
        let fields = [
            (
                "keep",
                Some(format!("{daily} daily, {weekly} weekly, {monthly} monthly")),
            ),
            ("database", self.database.map(|it| it.name().to_owned())),
            ("dump", self.dump.clone()),
            ("restore", self.restore.clone()),
            ("offline", self.is_offline.then(|| "true".to_owned())),
            (
                "allow_changes",
                self.allows_changes.then(|| "true".to_owned()),
            ),
        ];
        fields
            .into_iter()
            .filter_map(|(name, value)| Some((format!("backup[{name}]"), value?)))
            .collect()
    }
}

/// The number of copies to keep. If all are zero, nothing is ever deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Retention {
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
}

impl Retention {
    pub const USUAL: Self = Self {
        daily: 7,
        weekly: 4,
        monthly: 12,
    };
}

/// The results of a series of backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupRecord {
    /// When the last good copy began.
    pub saved_at: Option<Timestamp>,
    /// When the repository last passed a check. Zero once damage has been found.
    pub checked_at: Option<Timestamp>,
    /// Why the last run has left no good copy.
    pub fault: Option<BackupFault>,
    /// Why the last run could not expire old copies, or check or prune the repository.
    pub maintenance_fault: Option<BackupFault>,
    /// A checksum of the address that has the last copy of a directory, or zero.
    pub repository: u32,
    /// Whether the files of the last copy included an SQLite database.
    pub has_sqlite: bool,
    /// Whether one of the SQLite databases could not be copied consistently, and was read like any other file.
    pub has_unsafe_sqlite: bool,
}

impl BackupRecord {
    /// Marks the repository as damaged until a full check passes. Later backups reuse damaged data, and a sampled check
    /// would probably miss it.
    pub fn mark_damaged(&mut self) {
        self.fault = Some(BackupFault::Damaged);
        self.checked_at = Some(Timestamp(0));
    }

    pub fn is_damaged(&self) -> bool {
        self.checked_at == Some(Timestamp(0))
    }

    pub fn is_check_due(&self, now: Timestamp) -> bool {
        self.checked_at
            .is_none_or(|at| now.since(at) >= Backup::CHECK_INTERVAL)
    }
}

/// Why a backup or a restore failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupFault {
    Other,
    NotInstalled,
    Settings,
    Missing,
    Unreachable,
    Denied,
    WrongPassword,
    Full,
    Locked,
    Damaged,
    Unreadable,
    Shared,
    NotVisible,
    NotRunning,
    Command,
    Changed,
}

impl BackupFault {
    /// A clause that reveals nothing about the repository.
    pub fn cause(self) -> &'static str {
        match self {
            Self::Other => "restic failed",
            Self::NotInstalled => "restic 0.14 or later is not installed",
            Self::Settings => "the repository's settings are invalid",
            Self::Missing => "there is no repository at that address",
            Self::Unreachable => "the repository is unreachable",
            Self::Denied => "access to the repository was denied",
            Self::WrongPassword => "the password does not open the repository",
            Self::Full => "the repository or the local disk is full",
            Self::Locked => "the repository is locked",
            Self::Damaged => "the repository is damaged",
            Self::Unreadable => "some files are unreadable",
            Self::Shared => "the cluster and a job share the repository",
            Self::NotVisible => "the repository is a directory outside the backup's paths",
            Self::NotRunning => "the instance that runs the command is not ready",
            Self::Command => "the dump or restore command failed",
            Self::Changed => "files kept changing during the copy, so it may be inconsistent",
        }
    }

    pub fn remedy(self) -> &'static str {
        match self {
            Self::Other => "Its output has the reason.",
            Self::NotInstalled => {
                "Install the package restic on that host. If that is too old, as on Ubuntu 22.04, save the \
                 program from https://github.com/restic/restic/releases as /usr/local/bin/restic."
            }
            Self::Settings => {
                "They need the lines RESTIC_REPOSITORY=ADDRESS and RESTIC_PASSWORD=PASSWORD."
            }
            Self::Missing => {
                "Check RESTIC_REPOSITORY and its mount. Replace a lost one with 'restic init'."
            }
            Self::Unreachable => {
                "Check its address, its server and the network; for SFTP, also the user and the key."
            }
            Self::Denied => {
                "Check its credentials and permissions; SFTP needs SSH_KEY and SSH_KNOWN_HOSTS."
            }
            Self::WrongPassword => "Correct RESTIC_PASSWORD.",
            Self::Full => "Free some space, or keep fewer copies.",
            Self::Locked => {
                "A stale lock expires after 30 minutes. If nothing else uses the repository, run \
                 'restic unlock --remove-all'."
            }
            Self::Damaged => {
                "Run 'restic check --read-data', follow its advice, and back up to another repository meanwhile."
            }
            Self::Unreadable => {
                "The output names them; correct their owners, or the permissions on the storage server."
            }
            Self::Shared => "Any password opens all of it, so give each its own.",
            Self::NotVisible => {
                "Use an absolute path, and list it: Backup(paths=['/mnt/backups'])."
            }
            Self::NotRunning => "Start its job, or see its logs.",
            Self::Command => "Its output has the reason.",
            Self::Changed => {
                "The output names them. For PostgreSQL or MariaDB, set database=; for another server, dump=. For \
                 files that do not depend on each other, such as logs, set allow_changes=True."
            }
        }
    }
}

/// The backup from which a data directory was restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DataOrigin {
    /// The identity of the directory that was backed up, or zero.
    pub id: u64,
    pub time: Timestamp,
}

/// Makes a temporary task work on new directories beside those of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Incoming {
    /// A random number that the tasks of one restore share.
    pub id: u64,
    pub step: IncomingStep,
    /// The directories that earlier tasks have completed. Any other starts empty.
    pub filled: Vec<String>,
    /// The backup from which each `filled` directory is restored, if the client has reported it.
    pub origins: BTreeMap<String, DataOrigin>,
    /// A directory that was set aside earlier, and is now installed as the `filled` directory.
    pub returning: Option<String>,
    /// The idle instance on the same host from which the `filled` directories are copied before they are installed.
    pub copy_of: Option<SiblingInstance>,
}

/// An instance of another job of the same role and environment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SiblingInstance {
    pub job: String,
    pub instance: crate::InstanceId,
}

impl Incoming {
    /// The generation of an installed directory.
    pub const GENERATION: u64 = 1;
    /// Separates the name of a replaced directory from the time at which it was set aside.
    pub const REPLACED_INFIX: &str = ".before-";
    /// The format of the UTC timestamp that follows [`Self::REPLACED_INFIX`].
    pub const REPLACED_TIME: &str = "%Y%m%d-%H%M%S";

    /// The agent that a move copies from.
    pub fn source(&self) -> Option<&crate::AgentId> {
        match &self.step {
            IncomingStep::Move(source) => Some(source),
            IncomingStep::Run | IncomingStep::Serve | IncomingStep::Install => None,
        }
    }

    /// Each installed directory gets a new identity, so that no other copy can pass for it.
    pub fn identities(&self) -> impl Iterator<Item = (&String, u64)> {
        self.filled
            .iter()
            .zip((0..).map(|at| self.id.wrapping_add(2 * at) | 1))
    }
}

/// What a task does with the new directories.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum IncomingStep {
    /// Hosts a command.
    Run,
    /// Hosts a command beside the job's processes, which get no traffic.
    Serve,
    /// Replaces the instance's directories with the `filled` ones, and finishes. The pin then follows.
    Install,
    /// Like `Install`, after it has copied the `filled` directories from this agent. They keep their identity.
    Move(crate::AgentId),
}

tagged_struct! {
    Backup optional {
        0 dump, 1 restore, 2 is_offline, 3 allows_changes, 4 keep, 5 runs_in_sharer since 8, 6 database since 9,
    }
    Retention optional { 0 daily, 1 weekly, 2 monthly }
    BackupRecord optional {
        0 saved_at, 1 checked_at, 2 fault, 3 repository, 4 maintenance_fault since 8, 5 has_sqlite since 9,
        6 has_unsafe_sqlite since 9,
    }
    Incoming { 0 id, 1 step, 2 filled, 3 origins since 8, 4 returning since 8, 5 copy_of since 9 }
    SiblingInstance { 0 job, 1 instance }
    DataOrigin { 0 id, 1 time }
}
tagged_enum! {
    DatabaseServer { 0 Postgres, 1 MariaDb }
    IncomingStep { 0 Run, 1 Serve, 2 Install, 3 Move(source) }
    BackupFault {
        0 Other, 1 NotInstalled, 2 Settings, 3 Missing, 4 Unreachable, 5 Denied,
        6 WrongPassword, 7 Full, 8 Locked, 9 Damaged, 10 Unreadable, 11 Shared,
        12 NotVisible, 13 NotRunning, 14 Command, 15 Changed,
    }
}
