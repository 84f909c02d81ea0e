//! The directory of one task: its order, checkpoint, verdict and lock.

use super::barrier;
use super::restarts::Restarts;
use crate::fetch::Unpacked;
use crate::files::{append_private, open_private};
use aurora_base::clock::{self, Timestamp};
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_base::sha256::Sha256;
use aurora_executor::checkpoint::{
    self, Header, ProcessEvent, Record, Tail, TaskRecord, TaskStateRecord,
};
use aurora_executor::confined::acl::Access;
use aurora_executor::confined::{Root, as_user, remove_tree};
use aurora_executor::layout::SandboxLayout;
use aurora_executor::os::proc;
use aurora_executor::readiness::{self, ReadinessRecord};
use aurora_executor::{paths, states};
use aurora_model::{TaskId, TaskReport, TaskState};
use aurora_protocol::order::{Identity, Order};
use nix::unistd::{Gid, Uid, chown};
use smol::Async;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

/// Gap between the last sequence number read and that of a verdict: the executor may have sent reports whose records
/// were lost in a power failure.
const VERDICT_SEQUENCE_GAP: u64 = 1_000;
/// Read limit, larger than any valid order or verdict.
const FILE_BYTES_MAX: u64 = 32 << 20;
/// Lists the uploaded paths that the task has deleted, each followed by NUL.
const DELETED_UPLOADS: &str = "deleted-uploads";
/// A sentence that is added to the task's message if it fails.
const FAILURE_HINT: &str = "failure-hint";
/// Longest name that file systems allow.
const NAME_BYTES_MAX: usize = 255;
/// Hexadecimal digits in the short name of a directory. A collision only rejects one launch.
const SHORT_NAME_DIGITS: usize = 10;

/// The directory of a task.
///
/// The path of a Unix socket is limited to 108 bytes, and a task ID can take most of them. The directory therefore has
/// a short name, and the entry named after the task is a symlink to it.
#[derive(Clone, Debug)]
pub(crate) struct TaskDirectory {
    path: PathBuf,
    /// The symlink; `None` if the directory itself is named after the task.
    link: Option<PathBuf>,
}

/// State of a task according to its checkpoint.
#[derive(Debug, Default)]
pub(super) struct History {
    tail: Tail,
    pub(super) header: Option<Header>,
    pub(super) last: Option<TaskRecord>,
    /// Host PID and start time of the executor.
    executor: Option<(i32, u64)>,
    /// PIDs and start times of the shells, by process and run.
    running: BTreeMap<(String, u32), (i32, u64)>,
    /// The same for the latest run of each process that the checkpoint may omit.
    recent: BTreeMap<String, (i32, u64)>,
    pub(super) restarts: Restarts,
}

impl History {
    /// Returns the sessions that may still be running.
    pub(super) fn sessions(&self) -> BTreeMap<i32, u64> {
        let all = self.running.values().chain(self.recent.values());
        all.copied().collect()
    }

    /// Returns the host PID and start time of the executor in `directory`.
    pub(super) fn executor(&mut self, directory: &TaskDirectory) -> Option<(i32, u64)> {
        let header = self.header.as_ref()?;
        if self.executor.is_none() {
            self.executor = if !directory.is_contained() {
                Some((header.pid, header.start_ticks))
            } else if header.boot_id == proc::boot_id() {
                let found = proc::find(header.pid, header.start_ticks, &directory.path);
                found.map(|it| (it.pid, it.start_ticks))
            } else {
                None
            };
        }
        self.executor
    }

    fn apply(&mut self, record: Record) -> Option<TaskRecord> {
        match record {
            Record::Header(header) => self.header = Some(header),
            Record::Process(process) => {
                self.restarts.apply(&process);
                let run = (process.process, process.run);
                match process.event {
                    ProcessEvent::Running { pid, start_ticks } => {
                        self.running.insert(run, (pid, start_ticks));
                    }
                    // Children of an exited shell may still be running, so keep its session.
                    ProcessEvent::Failed { .. }
                    | ProcessEvent::Killed { .. }
                    | ProcessEvent::NotStarted { .. }
                    | ProcessEvent::Success => {}
                }
            }
            Record::Task(task) => {
                self.restarts.apply_state(&task);
                self.last = Some(task.clone());
                return Some(task);
            }
        }
        None
    }
}

/// Converts a record into a report.
pub(super) fn to_report(task: &TaskId, record: &TaskRecord) -> TaskReport {
    let (state, at) = (states::from_record(record.state), Timestamp(record.at_ms));
    TaskReport {
        message: record.message.clone(),
        exit: record.exit.filter(|_| !record.is_down),
        failed_process: record.failed_process.clone().filter(|_| !record.is_down),
        is_unready: record.is_down,
        ..TaskReport::new(task.clone(), record.sequence, state, at)
    }
}

/// Returns the directory name for a task: its ID. An overlong ID is truncated in the middle, within the job name,
/// because its suffix makes it unique. No ID contains `~`.
fn name_of(task: &TaskId) -> String {
    let id = task.as_str();
    if id.len() <= NAME_BYTES_MAX {
        return id.to_owned();
    }
    format!("{}~{}", &id[..150], &id[id.len() - 100..])
}

fn short_name_of(task: &TaskId) -> String {
    let mut name = Sha256::of(task.as_str()).hex();
    name.truncate(SHORT_NAME_DIGITS);
    name
}

fn is_short_name(name: &Path) -> bool {
    let name = name.as_os_str().as_encoded_bytes();
    name.len() == SHORT_NAME_DIGITS && name.iter().all(u8::is_ascii_hexdigit)
}

impl TaskDirectory {
    /// Returns the directory of a task whose ID is path safe.
    pub(crate) fn of(tasks: &Path, task: &TaskId) -> Self {
        Self::at(tasks.join(name_of(task)))
    }

    /// The directory for a task that is being launched. One that exists keeps its name.
    pub(super) fn for_launch(tasks: &Path, task: &TaskId) -> Self {
        let entry = tasks.join(name_of(task));
        if entry.symlink_metadata().is_ok() {
            return Self::at(entry);
        }
        Self {
            path: tasks.join(short_name_of(task)),
            link: Some(entry),
        }
    }

    /// Lists the directories in `tasks`, without duplicates.
    pub(crate) fn list(tasks: &Path) -> io::Result<Vec<Self>> {
        let entries = fs::read_dir(tasks)?.map(|entry| Ok(Self::at(entry?.path())));
        let mut all = entries.collect::<io::Result<Vec<_>>>()?;
        let linked = all.iter().filter(|it| it.link.is_some());
        let targets: BTreeSet<PathBuf> = linked.map(|it| it.path.clone()).collect();
        all.retain(|it| it.link.is_some() || !targets.contains(&it.path));
        Ok(all)
    }

    /// Returns the directory at `path`, an entry of the tasks directory.
    pub(crate) fn at(path: PathBuf) -> Self {
        match fs::read_link(&path).ok().filter(|name| is_short_name(name)) {
            Some(name) => Self {
                path: path.with_file_name(name),
                link: Some(path),
            },
            None => Self { path, link: None },
        }
    }

    /// The entry that is named after the task.
    pub(crate) fn entry(&self) -> &Path {
        self.link.as_deref().unwrap_or(&self.path)
    }

    /// The real path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn sandbox(&self) -> PathBuf {
        self.path.join(paths::SANDBOX)
    }

    /// Creates the directory and, if `identity` is given, a sandbox owned by it.
    ///
    /// That user can traverse it to reach the sandbox, but can read nothing else.
    pub(super) fn create(&self, identity: Option<&Identity>) -> io::Result<()> {
        // ORDER: the link is created first and removed last, so that a crash leaves no unnamed directory.
        if let (Some(link), Some(name)) = (&self.link, self.path.file_name()) {
            symlink(name, link)?;
        }
        match DirBuilder::new().mode(0o711).create(&self.path) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        fs::set_permissions(&self.path, Permissions::from_mode(0o711))?;
        let Some(identity) = identity else {
            return Ok(());
        };
        barrier::admit(&self.path, identity.uid, identity.gid, Access::Search)?;
        let sandbox = self.sandbox();
        DirBuilder::new().mode(0o700).create(&sandbox)?;
        fs::set_permissions(&sandbox, Permissions::from_mode(0o700))?;
        if identity.is_switched {
            let (uid, gid) = (Uid::from_raw(identity.uid), Gid::from_raw(identity.gid));
            chown(&sandbox, Some(uid), Some(gid))?;
        }
        Ok(())
    }

    /// Creates the working directory and `HOME` in the sandbox, unless they exist.
    fn create_layout(&self, order: &Order) -> io::Result<()> {
        let layout = SandboxLayout::of(order);
        if !layout.is_clean() {
            return Ok(());
        }
        let sandbox = Root::beneath(&self.sandbox())?;
        as_user(&order.identity, || {
            for path in layout.directories() {
                sandbox.entry(path)?.create_directory()?;
            }
            Ok(())
        })
    }

    /// Closes a directory that an earlier release has left open to other users. Its task may be running.
    pub(super) fn close(&self) {
        if barrier::is_open(&self.path)
            && let Ok(Some(Order { identity: user, .. })) = self.read_order()
            && let Err(error) = barrier::admit(&self.path, user.uid, user.gid, Access::Search)
        {
            let path = self.path.display();
            log::warn!("cannot close {path} to other users: {error}");
        }
    }

    /// Stores the order. From this point, the task is either started or gets a verdict.
    pub(super) fn store_order(&self, order: &Order) -> io::Result<()> {
        self.create_layout(order)?;
        // Created here, so that a single sync of the directory covers it too.
        append_private(&self.path.join(paths::CHECKPOINT))?;
        durable::write(&self.path, paths::ORDER, &order.encode())?;
        match self.path.parent() {
            Some(parent) => durable::sync_directory(parent),
            None => Ok(()),
        }
    }

    /// Records that the sandbox is complete.
    pub(super) fn mark_fetched(&self, unpacked: &Unpacked) -> io::Result<()> {
        self.write_file(paths::FETCHED, &unpacked.0)
    }

    /// Writes a private file that is not needed after a power failure.
    pub(super) fn write_file(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let entry = Root::beneath(&self.path.join("."))?.entry(Path::new(name))?;
        entry.create_file(0o600)?.write_all(bytes)
    }

    /// Removes the uploaded files that a terminated task has not modified.
    pub(super) fn remove_uploads(&self) -> io::Result<()> {
        let unpacked = Unpacked(self.read_file(paths::FETCHED)?);
        if unpacked.0.is_empty() {
            return Ok(());
        }
        // ORDER: write this list first, and only once. Afterwards nothing else shows which files the task itself has
        // deleted.
        if !self.path.join(DELETED_UPLOADS).exists() {
            self.write_file(DELETED_UPLOADS, &unpacked.list_deleted(&self.sandbox())?)?;
        }
        unpacked.remove_unmodified(&self.sandbox())?;
        self.mark_fetched(&Unpacked::default())
    }

    /// Returns the uploaded paths that a terminated task has deleted from its own copy. Valid after
    /// [`Self::remove_uploads`].
    pub(super) fn deleted_uploads(&self) -> io::Result<Vec<PathBuf>> {
        let list = self.read_file(DELETED_UPLOADS)?;
        let names = list.split(|it| *it == 0).filter(|it| !it.is_empty());
        Ok(names
            .map(|it| PathBuf::from(OsStr::from_bytes(it)))
            .collect())
    }

    pub(super) fn set_failure_hint(&self, hint: &str) -> io::Result<()> {
        self.write_file(FAILURE_HINT, hint.as_bytes())
    }

    pub(super) fn add_failure_hint(&self, message: String) -> String {
        let hint = self.read_file(FAILURE_HINT).unwrap_or_default();
        if hint.is_empty() {
            return message;
        }
        format!(
            "{}. {}",
            message.trim_end_matches('.'),
            String::from_utf8_lossy(&hint)
        )
    }

    /// Removes the directory. The order is removed first, so that a partial directory is never started.
    pub(super) fn remove(&self) -> io::Result<()> {
        match fs::remove_file(self.path.join(paths::ORDER)) {
            Ok(()) => durable::sync_directory(&self.path)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        remove_tree(&self.path)?;
        self.link.as_deref().map_or(Ok(()), remove_tree)
    }

    /// Opens one of the executor's files, if it exists. Under Mesos, a job can put links and FIFOs in their place.
    pub(crate) fn open_file(&self, name: &str) -> io::Result<Option<File>> {
        // The directory itself is trusted, and may be named by a symlink.
        let root = Root::beneath(&self.path.join("."));
        let opened = root.and_then(|root| root.open_file(Path::new(name)));
        opened.missing_ok()
    }

    /// Connects to a socket of the executor. Root in a Docker container can replace it with a symlink.
    pub(crate) async fn connect(&self, socket: &str) -> io::Result<Async<UnixStream>> {
        let root = Root::beneath(&self.path.join("."))?;
        // The path of a socket is limited in length, and the work directory may exceed that.
        let anchor = root.open(Path::new(socket), rustix::fs::OFlags::PATH)?;
        Async::<UnixStream>::connect(format!("/proc/self/fd/{}", anchor.as_raw_fd())).await
    }

    /// Reads one of the executor's files; a missing one is empty.
    pub(super) fn read_file(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        if let Some(file) = self.open_file(name)? {
            file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        }
        Ok(bytes)
    }

    pub(super) fn has_order(&self) -> bool {
        self.path.join(paths::ORDER).exists()
    }

    /// Reads the order; returns `None` if it is missing or corrupt.
    pub(crate) fn read_order(&self) -> io::Result<Option<Order>> {
        Ok(Order::decode(&self.read_file(paths::ORDER)?).ok())
    }

    /// Reads the verdict, a terminal state decided by the agent, if there is one.
    pub(crate) fn read_verdict(&self) -> io::Result<Option<TaskRecord>> {
        let bytes = self.read_file(paths::VERDICT)?;
        Ok(match Record::decode(&bytes, 0) {
            Some((Record::Task(record), _)) => Some(record),
            Some((Record::Header(_) | Record::Process(_), _)) | None => None,
        })
    }

    /// Stores a verdict, a terminal state decided by the agent. Nothing is started in this directory afterwards.
    pub(super) fn store_verdict(
        &self,
        last: Option<&TaskRecord>,
        state: TaskState,
        message: &str,
    ) -> io::Result<TaskRecord> {
        let record = TaskRecord {
            sequence: last.map_or(0, |last| last.sequence) + VERDICT_SEQUENCE_GAP,
            state: states::to_record(state),
            message: Some(checkpoint::truncate_message(message)),
            at_ms: clock::wall().as_ms(),
            exit: None,
            failed_process: None,
            is_down: false,
        };
        let mut bytes = Vec::new();
        Record::Task(record.clone()).encode(&mut bytes);
        match durable::write(&self.path, paths::VERDICT, &bytes) {
            // On a full disk, report the verdict without storing it, or the task's data could not be removed to free
            // space. That is safe if the task has started: it never starts again, even after an agent restart.
            Err(error) if error.kind() == io::ErrorKind::StorageFull && last.is_some() => {
                return Ok(record);
            }
            written => written?,
        }
        if let Some(parent) = self.path.parent() {
            durable::sync_directory(parent)?;
        }
        Ok(record)
    }

    /// Stores the verdict for a task that was never started. Returns `None` if an executor won the race: one spawned by
    /// a crashed agent may start at any time.
    pub(super) fn store_verdict_unstarted(
        &self,
        state: TaskState,
        message: &str,
    ) -> io::Result<Option<TaskRecord>> {
        // ORDER: under the lock, so that an executor that acquires it later finds the verdict.
        let stored = self.while_unstarted(|| self.store_verdict(None, state, message))?;
        stored.transpose()
    }

    /// Runs `work` while no executor can start. Returns `None` if one has already started.
    pub(super) fn while_unstarted<T>(&self, work: impl FnOnce() -> T) -> io::Result<Option<T>> {
        let lock = open_private(&self.path.join(paths::LOCK))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let mut history = History::default();
        let states = self.read_history(&mut history);
        let done = states.map(|_| history.header.is_none().then(work));
        lock.unlock()?;
        done
    }

    /// Reads the new records, and returns the new states of the task in order.
    pub(super) fn read_history(&self, history: &mut History) -> io::Result<Vec<TaskRecord>> {
        let Some(file) = File::open(self.path.join(paths::CHECKPOINT)).missing_ok()? else {
            return Ok(Vec::new());
        };
        for record in self.read_recent_runs() {
            if let Record::Process(record) = record
                && let ProcessEvent::Running { pid, start_ticks } = record.event
            {
                history.restarts.count_run(&record);
                history.recent.insert(record.process, (pid, start_ticks));
            }
        }
        let records = history.tail.poll(&file)?;
        Ok(records
            .into_iter()
            .filter_map(|it| history.apply(it))
            .collect())
    }

    /// Returns when the task first became ready. The task's status report has the time of the latest change of
    /// readiness instead.
    pub(super) fn running_since(&self) -> Option<Timestamp> {
        let states = self.read_history(&mut History::default()).ok()?;
        let running = states
            .iter()
            .find(|it| it.state == TaskStateRecord::Running)?;
        Some(Timestamp(running.at_ms))
    }

    /// Reads the latest runs of daemon processes. Errors are ignored, because no state of the task depends on them.
    pub(crate) fn read_recent_runs(&self) -> Vec<Record> {
        let file = self.open_file(paths::RECENT_RUNS).ok().flatten();
        let records = file.and_then(|it| Tail::default().poll(&it).ok());
        records.unwrap_or_default()
    }

    /// Returns a report if the readiness of a running task is newer than its `history`.
    pub(super) fn read_readiness(
        &self,
        task: &TaskId,
        history: &mut History,
    ) -> io::Result<Option<TaskReport>> {
        let last = history.last.as_mut();
        let Some(last) = last.filter(|it| it.state == TaskStateRecord::Running) else {
            return Ok(None);
        };
        let bytes = fs::read(self.path.join(paths::READINESS)).missing_ok()?;
        let record = bytes.as_deref().and_then(ReadinessRecord::decode);
        let Some(record) = record.filter(|it| it.sequence > last.sequence) else {
            return Ok(None);
        };
        // A verdict must be numbered after it.
        last.sequence = record.sequence;
        Ok(Some(TaskReport {
            is_unready: record.is_unready,
            at: clock::wall(),
            ..to_report(task, last)
        }))
    }

    /// Returns why the last probe failed, while the task is starting or not ready.
    pub(super) fn read_last_probe(&self) -> Option<String> {
        readiness::last_probe(&self.read_readiness_file())
    }

    /// Returns no bytes if the task has no such file.
    pub(super) fn read_readiness_file(&self) -> Vec<u8> {
        fs::read(self.path.join(paths::READINESS)).unwrap_or_default()
    }

    /// Whether an executor holds the lock. Must not be called while one is being started.
    pub(super) fn is_executor_alive(&self) -> io::Result<bool> {
        let Some(lock) = File::open(self.path.join(paths::LOCK)).missing_ok()? else {
            return Ok(false);
        };
        match lock.try_lock() {
            Ok(()) => {
                // Unlock explicitly: a forked child that has not yet called exec may hold a copy of the descriptor.
                lock.unlock()?;
                Ok(false)
            }
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Whether the executor is in a container, where its PID differs from its host PID.
    fn is_contained(&self) -> bool {
        let notes = [paths::CONTAINER, paths::ROOT];
        notes.iter().any(|name| self.path.join(name).exists())
    }

    /// Sends SIGKILL to the executor, if it is still the one that wrote the header.
    pub(super) fn kill_executor(&self, header: &Header) -> io::Result<bool> {
        if header.boot_id != proc::boot_id() || !self.is_executor_alive()? {
            return Ok(false);
        }
        let stat = proc::find(header.pid, header.start_ticks, &self.path);
        Ok(stat.is_some_and(|it| proc::signal(&it, nix::sys::signal::Signal::SIGKILL)))
    }

    /// Opens the executor's own log for appending.
    pub(super) fn open_journal(&self) -> io::Result<File> {
        append_private(&self.path.join(paths::JOURNAL))
    }

    /// The last line of the executor's own log.
    pub(super) fn last_log_line(&self) -> String {
        let journal = fs::read(self.path.join(paths::JOURNAL)).unwrap_or_default();
        let journal = String::from_utf8_lossy(&journal);
        journal.lines().last().unwrap_or_default().to_owned()
    }
}
