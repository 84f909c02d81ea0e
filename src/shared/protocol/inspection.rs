//! What an agent finds in running tasks, on request. The types are frozen.

use crate::task_calls::TaskResponse;
use serde::{Deserialize, Serialize};
use std::io::Read;

pub use crate::timeouts::DATABASE_SEARCH as SEARCH_TIMEOUT;

/// Maximum number of tasks in one call. The paths reported for all tasks must fit into one response.
pub const TASKS_PER_CALL: usize = 400;

/// Maximum number of paths that are reported for one task.
pub const PATHS_PER_TASK: usize = 8;

/// The start of every SQLite database.
pub const SQLITE_HEADER: &[u8; 16] = b"SQLite format 3\0";

/// The kind of the note on a database outside a data directory.
pub const DATABASE_NOTE: &str = "database_not_persistent";

/// The kind of the note on other files outside a data directory, if there is no [`Findings::database`] among them.
pub const FILES_NOTE: &str = "files_not_persistent";

/// The kind of the note on ports that a job does not declare, and that the firewall therefore leaves open.
pub const PORTS_NOTE: &str = "port_not_declared";

/// The kind of the note on an incomplete search for files outside data directories.
pub const INCOMPLETE_NOTE: &str = "files_not_checked";

/// The kind of the note on files of a kept working directory that both the program and a release have changed.
pub const CONFLICT_NOTE: &str = "release_conflict";

/// Maximum number of conflicting files that are reported for one task.
pub const CONFLICTS_PER_TASK: usize = 100;

/// The name suffixes of the files that SQLite keeps beside a database.
pub const SQLITE_JOURNALS: [&str; 3] = ["-wal", "-shm", "-journal"];

/// Whether a file has the header of an SQLite database.
pub fn is_sqlite(file: impl Read) -> bool {
    read_header(file).is_some_and(|it| it == SQLITE_HEADER)
}

/// Like [`is_sqlite`], but also accepts an empty file, which is a database without tables.
pub fn is_sqlite_or_empty(file: impl Read) -> bool {
    read_header(file).is_some_and(|it| it.is_empty() || it == SQLITE_HEADER)
}

fn read_header(file: impl Read) -> Option<Vec<u8>> {
    let mut start = file.take(SQLITE_HEADER.len() as u64);
    let mut header = Vec::new();
    start.read_to_end(&mut header).ok()?;
    Some(header)
}

/// What to look for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InspectionScope {
    /// Databases and replaced libraries.
    All,
    /// Only databases. For tasks that are about to stop, whose libraries no longer matter.
    Databases,
    /// In release 0.8.0, this scope and the next replaced `All` and `Databases`. The results are [`FindingsV2`].
    FilesAndLibrariesV2,
    FilesV2,
    /// Since release 0.9.0. The results are [`Findings`].
    FilesAndLibraries,
    Files,
}

impl InspectionScope {
    pub fn has_libraries(self) -> bool {
        matches!(
            self,
            Self::All | Self::FilesAndLibrariesV2 | Self::FilesAndLibraries
        )
    }

    /// The scopes to try in turn, until the agent supports one of them.
    pub fn with_fallbacks(self) -> [Self; 3] {
        if self.has_libraries() {
            [
                Self::FilesAndLibraries,
                Self::FilesAndLibrariesV2,
                Self::All,
            ]
        } else {
            [Self::Files, Self::FilesV2, Self::Databases]
        }
    }

    /// Returns the results in the form that goes with this scope.
    pub fn response(self, found: Vec<Findings>) -> TaskResponse {
        match self {
            Self::All | Self::Databases => {
                TaskResponse::Inspected(found.into_iter().map(Into::into).collect())
            }
            Self::FilesAndLibrariesV2 | Self::FilesV2 => {
                TaskResponse::FoundV2(found.into_iter().map(Into::into).collect())
            }
            Self::FilesAndLibraries | Self::Files => TaskResponse::Found(found),
        }
    }
}

/// A request to inspect tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectionCall {
    /// The task IDs, in the order of their inspection.
    pub tasks: Vec<String>,
    /// What to look for in each of the tasks.
    pub scope: InspectionScope,
}

/// The result for one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// The task ID.
    pub task: String,
    /// The paths that the task has written, and that are lost when the task is replaced. Databases come first.
    pub ephemeral_paths: Vec<EphemeralPath>,
    /// A path outside the data directories that the task has written after its start-up, which a new task would not
    /// recreate.
    pub written_while_serving: Option<String>,
    /// A library or program of the host that was replaced after the task loaded it.
    pub replaced_library: Option<String>,
    /// The TCP ports that the task has opened to other machines, and that its job does not declare.
    pub undeclared_ports: Vec<u16>,
    /// Whether the search for `ephemeral_paths` reached a limit before it had seen everything.
    pub is_incomplete: bool,
    /// A program that the task runs, or one of the job's `paths`, that the host no longer has.
    pub missing_path: Option<String>,
    /// The top-level directories that belong to the task's build. Set only if the task has `ephemeral_paths`.
    pub build_directories: Vec<String>,
    /// The first files in the task's kept working directory for which the program's version was kept instead of the
    /// release's.
    pub conflicts: Vec<String>,
    /// The total number of conflicts, including those that `conflicts` omits.
    pub conflict_count: usize,
}

impl Findings {
    pub fn database(&self) -> Option<&String> {
        let first = self.ephemeral_paths.first();
        Some(
            &first
                .filter(|it| {
                    matches!(
                        it.kind,
                        EphemeralKind::Database | EphemeralKind::ServerDatabase
                    )
                })?
                .path,
        )
    }

    /// Returns the path that most likely holds the data of the service's users.
    pub fn user_data(&self) -> Option<&String> {
        self.database().or(self.written_while_serving.as_ref())
    }
}

/// A path outside the data directories to which a task has written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EphemeralPath {
    pub kind: EphemeralKind,
    /// The path: relative to the working directory, starting with `~/`, or absolute in an image.
    pub path: String,
}

/// The kinds of path that a task has written, most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EphemeralKind {
    /// A SQLite database.
    Database,
    /// The directory of a database server.
    ServerDatabase,
    /// The outermost directory without deployed files.
    Directory,
    /// The common parent of the files that were written beside deployed ones, in one top-level directory.
    MixedDirectory,
    File,
}

/// The form of [`Findings`] in release 0.8.0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingsV2 {
    task: String,
    ephemeral_paths: Vec<EphemeralPath>,
    written_while_serving: Option<String>,
    replaced_library: Option<String>,
    undeclared_ports: Vec<u16>,
}

impl From<Findings> for FindingsV2 {
    fn from(found: Findings) -> Self {
        Self {
            task: found.task,
            ephemeral_paths: found.ephemeral_paths,
            written_while_serving: found.written_while_serving,
            replaced_library: found.replaced_library,
            undeclared_ports: found.undeclared_ports,
        }
    }
}

impl From<FindingsV2> for Findings {
    fn from(found: FindingsV2) -> Self {
        Self {
            task: found.task,
            ephemeral_paths: found.ephemeral_paths,
            written_while_serving: found.written_while_serving,
            replaced_library: found.replaced_library,
            undeclared_ports: found.undeclared_ports,
            ..Self::default()
        }
    }
}

/// The form of [`Findings`] before release 0.8.0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    /// The task ID.
    pub task: String,
    /// A SQLite database that the task has written, and that is lost when the task is replaced.
    pub database: Option<String>,
    /// A library or program of the host that was replaced after the task loaded it.
    pub replaced_library: Option<String>,
}

impl From<Findings> for Inspection {
    fn from(found: Findings) -> Self {
        Self {
            database: found.database().cloned(),
            task: found.task,
            replaced_library: found.replaced_library,
        }
    }
}

impl From<Inspection> for Findings {
    fn from(found: Inspection) -> Self {
        let kind = EphemeralKind::Database;
        Self {
            task: found.task,
            ephemeral_paths: Vec::from_iter(
                found.database.map(|path| EphemeralPath { kind, path }),
            ),
            replaced_library: found.replaced_library,
            ..Self::default()
        }
    }
}
