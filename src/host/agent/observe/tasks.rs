//! Tasks, read from their orders and their executors' checkpoints.

use super::files::MergedSandbox;
use super::mesos_root;
use crate::host::TaskDirectory;
use aurora_executor::checkpoint::{
    Header, ProcessEvent, Record, Tail, TaskRecord, TaskStateRecord,
};
use aurora_executor::paths;
use aurora_executor::recent_runs::RUNS_MAX;
use aurora_model::ImageProcess;
use aurora_model::TaskId;
use aurora_model::job_data::JobData;
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// The tasks directory in the work directory.
pub(super) const TASKS: &str = "tasks";

/// One run of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) number: u32,
    pub(super) state: RunState,
    pub(super) start_ms: Option<i64>,
    pub(super) stop_ms: Option<i64>,
    /// Start time of its shell, in clock ticks since boot.
    pub(super) start_ticks: u64,
}

/// The state of a run, with its exit status, signal, error or PID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunState {
    Failed(i32),
    Killed(i32),
    NotStarted(String),
    Running(i32),
    Success,
}

impl RunState {
    /// The state's name in upstream's observer.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Failed(_) | Self::NotStarted(_) => "FAILED",
            Self::Killed(_) => "KILLED",
            Self::Running(_) => "RUNNING",
            Self::Success => "SUCCESS",
        }
    }
}

/// A process of a task.
#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub(super) cmdline: String,
    pub(super) runs: Vec<Run>,
}

/// A task as the observer displays it.
#[derive(Debug)]
pub(super) struct TaskView {
    pub(super) order: Order,
    /// State history, oldest first.
    pub(super) states: Vec<TaskRecord>,
    pub(super) processes: BTreeMap<String, Process>,
    pub(super) sandbox: PathBuf,
    /// The executor, if one has started.
    pub(super) header: Option<Header>,
}

impl TaskView {
    pub(super) fn files(&self) -> MergedSandbox {
        let directory =
            TaskDirectory::at(self.sandbox.parent().unwrap_or(&self.sandbox).to_owned());
        MergedSandbox::of(&directory, &self.order, self.state() == "ACTIVE")
    }

    /// The current state, under its name in upstream's observer.
    pub(super) fn state(&self) -> &'static str {
        match self.states.last().map(|s| s.state) {
            None | Some(TaskStateRecord::Running | TaskStateRecord::Starting) => "ACTIVE",
            Some(TaskStateRecord::Failed) => "FAILED",
            Some(TaskStateRecord::Finished) => "SUCCESS",
            Some(TaskStateRecord::Killed) => "KILLED",
            Some(TaskStateRecord::Lost) => "LOST",
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.state() == "ACTIVE"
    }

    /// Start of the current state, in milliseconds since the epoch.
    pub(super) fn state_at_ms(&self) -> i64 {
        self.states
            .last()
            .map_or(self.order.taken_at_ms, |s| s.at_ms)
    }

    /// The job, as `role/environment/name/instance`.
    pub(super) fn job(&self) -> String {
        let order = &self.order;
        format!(
            "{}/{}/{}/{}",
            order.role, order.environment, order.job, order.instance
        )
    }
}

/// Reads all tasks, newest first, skipping unreadable ones.
pub(super) fn all(work_dir: &Path) -> Vec<TaskView> {
    let own = TaskDirectory::list(&work_dir.join(TASKS)).unwrap_or_default();
    let of_mesos = mesos_root::task_directories(work_dir, None);
    let mut tasks: Vec<TaskView> = (own.into_iter())
        .chain(of_mesos.into_iter().map(TaskDirectory::at))
        .filter_map(|directory| read_or_log(directory.entry(), &directory))
        .collect();
    tasks.sort_by_key(|it| (-it.state_at_ms(), it.order.task.clone()));
    tasks
}

/// Reads one task. `None` if it does not exist or cannot be read.
pub(super) fn one(work_dir: &Path, id: &str) -> Option<TaskView> {
    let task = TaskId::new(id);
    if !task.is_path_safe() {
        return None;
    }
    let own = TaskDirectory::of(&work_dir.join(TASKS), &task);
    let of_mesos = mesos_root::task_directories(work_dir, Some(id));
    let mut all = std::iter::once(own).chain(of_mesos.into_iter().map(TaskDirectory::at));
    all.find_map(|directory| read_or_log(Path::new(id), &directory))
        .filter(|view| view.order.task == id)
}

fn read_or_log(name: &Path, directory: &TaskDirectory) -> Option<TaskView> {
    read(directory).unwrap_or_else(|error| {
        log::debug!("cannot read task {}: {error}", name.display());
        None
    })
}

fn read(directory: &TaskDirectory) -> io::Result<Option<TaskView>> {
    let Some(order) = directory.read_order()? else {
        return Ok(None);
    };
    let processes = JobData::parse(&order.data).into_processes().map(|it| {
        let (cmdline, runs) = (it.cmdline, Vec::new());
        (it.name, Process { cmdline, runs })
    });
    let image = order.runtime.image_process.as_ref().map(|_| {
        let (cmdline, runs) = (
            "(the image's entrypoint and command)".to_owned(),
            Vec::new(),
        );
        (ImageProcess::NAME.to_owned(), Process { cmdline, runs })
    });
    let mut view = TaskView {
        processes: processes.chain(image).collect(),
        order,
        states: Vec::new(),
        sandbox: directory.sandbox(),
        header: None,
    };
    if let Some(file) = directory.open_file(paths::CHECKPOINT)? {
        let records = Tail::default().poll(&file)?.into_iter();
        let records = records.chain(directory.read_recent_runs());
        records.for_each(|r| apply_record(&mut view, r));
    }
    for Process { runs, .. } in view.processes.values_mut() {
        // The logs of older runs have been deleted.
        runs.sort_by_key(|it| it.number);
        runs.drain(..runs.len().saturating_sub(RUNS_MAX));
    }
    // The agent's verdict, for a task whose executor recorded no terminal state.
    view.states.extend(directory.read_verdict()?);
    Ok(Some(view))
}

fn apply_record(view: &mut TaskView, record: Record) {
    let record = match record {
        Record::Header(header) => return view.header = Some(header),
        Record::Task(state) => return view.states.push(state),
        Record::Process(record) => record,
    };
    let process = view.processes.entry(record.process).or_default();
    let (state, started) = match record.event {
        ProcessEvent::Running { pid, start_ticks } => (RunState::Running(pid), Some(start_ticks)),
        ProcessEvent::Success => (RunState::Success, None),
        ProcessEvent::Failed { return_code } => (RunState::Failed(return_code), None),
        ProcessEvent::Killed { signal } => (RunState::Killed(signal), None),
        ProcessEvent::NotStarted { reason } => (RunState::NotStarted(reason), None),
    };
    let at = process.runs.iter().position(|r| r.number == record.run);
    let index = at.unwrap_or_else(|| {
        process.runs.push(Run {
            number: record.run,
            state: state.clone(),
            start_ms: None,
            stop_ms: None,
            start_ticks: 0,
        });
        process.runs.len() - 1
    });
    let run = &mut process.runs[index];
    run.state = state;
    if let Some(start_ticks) = started {
        run.start_ticks = start_ticks;
        run.start_ms = Some(record.at_ms);
    } else {
        run.stop_ms = Some(record.at_ms);
    }
}
