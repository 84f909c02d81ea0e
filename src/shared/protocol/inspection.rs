//! What an agent finds in running tasks, on request. The types are frozen.

use crate::task_calls::DecodeError;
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

/// What to look for. It is sent as its discriminant; those below 4 are retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "u8", try_from = "u8")]
pub enum InspectionScope {
    /// Files and replaced libraries.
    FilesAndLibraries = 4,
    /// Only files. For tasks that are about to stop, whose libraries no longer matter.
    Files = 5,
}

impl InspectionScope {
    pub fn has_libraries(self) -> bool {
        self == Self::FilesAndLibraries
    }
}

impl From<InspectionScope> for u8 {
    fn from(scope: InspectionScope) -> Self {
        scope as Self
    }
}

impl TryFrom<u8> for InspectionScope {
    type Error = DecodeError;

    fn try_from(number: u8) -> Result<Self, DecodeError> {
        let mut all = [Self::FilesAndLibraries, Self::Files].into_iter();
        all.find(|it| *it as u8 == number).ok_or(DecodeError)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task_calls::{TaskCall, TaskResponse};

    #[test]
    fn variants_keep_their_numbers() {
        use InspectionScope::{Files, FilesAndLibraries};
        for (scope, number) in [(FilesAndLibraries, 4), (Files, 5)] {
            let tasks = Vec::new();
            let call = TaskCall::Inspect(InspectionCall { tasks, scope });
            assert_eq!(call.encode(), [0, 6, 0, number]);
            assert_eq!(TaskCall::decode(&call.encode()), Ok(call));
        }
        assert_eq!(TaskCall::decode(&[0, 6, 0, 3]), Err(DecodeError));
        assert_eq!(TaskResponse::Found(Vec::new()).encode(), [0, 7, 0]);
        assert_eq!(TaskResponse::decode(&[0, 6, 0]), Err(DecodeError));
    }
}
