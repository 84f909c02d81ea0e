//! Fixtures: a per-test directory, and a task that runs in it without an agent.

use aurora_base::clock::{self, Instant};
use aurora_executor::checkpoint::{
    ProcessEvent, ProcessRecord, Record, Tail, TaskRecord, TaskStateRecord,
};
use aurora_executor::control::Command as Control;
use aurora_executor::os::proc;
use aurora_executor::{flags, paths};
use aurora_protocol::order::{Identity, Order};
use aurora_testkit::temp_dir;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::chown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

/// No step of these tests takes longer, even in an emulated machine on a busy host.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(600);

/// A temporary directory. Dropping it kills the processes that use it, then removes it.
pub(crate) struct Directory(pub PathBuf);

impl Directory {
    pub(crate) fn new(name: &str) -> Self {
        Self(fs::canonicalize(temp_dir(name).keep()).unwrap())
    }
}

impl Drop for Directory {
    /// Kills the leftovers of a failed test: executors by their command line, other processes by their environment.
    fn drop(&mut self) {
        let directory = self.0.as_os_str().as_encoded_bytes();
        let own = std::process::id().cast_signed();
        let mentions_directory = |pid: i32, file: &str| {
            let text = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
            text.windows(directory.len()).any(|part| part == directory)
        };
        for process in proc::all().unwrap_or_default() {
            let is_ours = || {
                mentions_directory(process.pid, "cmdline")
                    || mentions_directory(process.pid, "environ")
            };
            if process.pid != own && !process.is_zombie && is_ours() {
                proc::signal(&process, nix::sys::signal::Signal::SIGKILL);
            }
        }
        fs::remove_dir_all(&self.0).unwrap_or_default();
    }
}

/// The executor that cargo built, unless `AURORA_TEST_EXECUTOR` overrides it.
pub(crate) fn executor_path() -> PathBuf {
    std::env::var_os("AURORA_TEST_EXECUTOR").map_or_else(
        || PathBuf::from(env!("CARGO_BIN_EXE_aurora-executor")),
        PathBuf::from,
    )
}

/// Polls `check` until it returns a value, for conditions that have no event to wait on.
pub(crate) fn until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline: Instant = clock::now() + TIMEOUT;
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(clock::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns the processes whose `HOME` is the sandbox.
pub(crate) fn processes_of(sandbox: &Path) -> Vec<i32> {
    let sandbox = fs::canonicalize(sandbox).unwrap_or_else(|_| sandbox.to_owned());
    let marker = format!("HOME={}", sandbox.display()).into_bytes();
    let is_marked = |pid: i32| {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environment.split(|b| *b == 0).any(|it| it == marker)
    };
    let all = proc::all().unwrap().into_iter();
    all.filter(|it| !it.is_zombie && is_marked(it.pid))
        .map(|it| it.pid)
        .collect()
}

/// A task directory with a manually started executor.
pub(crate) struct Task {
    pub directory: PathBuf,
    flags: Vec<String>,
    control: Option<UnixStream>,
}

pub(crate) fn own_identity() -> Identity {
    Identity {
        user: "tester".to_owned(),
        uid: nix::unistd::getuid().as_raw(),
        gid: nix::unistd::getgid().as_raw(),
        groups: Vec::new(),
        home: "/".to_owned(),
        is_switched: false,
    }
}

/// The default user of tasks: unprivileged even if the tests run as root.
fn task_identity() -> Identity {
    const NOBODY: u32 = 65_534;
    let own = own_identity();
    if own.uid != 0 {
        return own;
    }
    Identity {
        uid: NOBODY,
        gid: NOBODY,
        groups: vec![NOBODY],
        is_switched: true,
        ..own
    }
}

/// Makes the default task user the owner of a file that the test created.
pub(crate) fn chown_to_task(path: &Path) {
    let Identity { uid, gid, .. } = task_identity();
    chown(path, Some(uid), Some(gid)).unwrap();
}

impl Task {
    pub(crate) fn prepare(root: &Path, data: &str, change: impl FnOnce(&mut Order)) -> Self {
        let directory = root.join("task");
        fs::create_dir_all(directory.join(paths::SANDBOX)).unwrap();
        let mut order = Order {
            task: "task".to_owned(),
            role: "tester".to_owned(),
            environment: "test".to_owned(),
            job: "job".to_owned(),
            instance: 2,
            executor: "AuroraExecutor".to_owned(),
            data: data.to_owned(),
            cpus_milli: 100,
            ram_mb: 16,
            disk_mb: 16,
            ports: vec![("http".to_owned(), 31_337)],
            hostname: "one.example".to_owned(),
            identity: task_identity(),
            kill_wait_ms: 60_000,
            ..Order::default()
        };
        change(&mut order);
        let Identity { uid, gid, .. } = order.identity;
        chown(directory.join(paths::SANDBOX), Some(uid), Some(gid)).unwrap();
        fs::write(directory.join(paths::ORDER), order.encode()).unwrap();
        Self {
            directory,
            flags: flags::split(&order.flags).unwrap(),
            control: None,
        }
    }

    pub(crate) fn start(&mut self) -> Output {
        self.start_with("TEST", "1")
    }

    pub(crate) fn start_with(&mut self, name: &str, value: &str) -> Output {
        self.start_by(&[], name, value)
    }

    /// Starts the executor through another program, which execs it.
    pub(crate) fn start_by(&mut self, program: &[&str], name: &str, value: &str) -> Output {
        let journal = File::create(self.directory.join(paths::JOURNAL)).unwrap();
        let executor = executor_path();
        let mut words = program.iter().map(OsStr::new).chain([executor.as_os_str()]);
        Command::new(words.next().unwrap())
            .args(words)
            .args(&self.flags)
            .arg(format!("--task-dir={}", self.directory.display()))
            .env(name, value)
            .stderr(journal)
            .output()
            .unwrap()
    }

    pub(crate) fn run(root: &Path, data: &str, change: impl FnOnce(&mut Order)) -> Self {
        let mut task = Self::prepare(root, data, change);
        let output = task.start();
        assert!(output.status.success(), "{}", task.journal());
        task
    }

    pub(crate) fn journal(&self) -> String {
        fs::read_to_string(self.directory.join(paths::JOURNAL)).unwrap_or_default()
    }

    pub(crate) fn records(&self) -> Vec<Record> {
        let file = File::open(self.directory.join(paths::CHECKPOINT)).unwrap();
        Tail::default().poll(&file).unwrap()
    }

    pub(crate) fn states(&self) -> Vec<TaskRecord> {
        let task = |record| match record {
            Record::Task(task) => Some(task),
            Record::Header(_) | Record::Process(_) => None,
        };
        self.records().into_iter().filter_map(task).collect()
    }

    pub(crate) fn processes(&self) -> Vec<ProcessRecord> {
        let process = |record| match record {
            Record::Process(process) => Some(process),
            Record::Header(_) | Record::Task(_) => None,
        };
        self.records().into_iter().filter_map(process).collect()
    }

    pub(crate) fn executor(&self) -> i32 {
        match self.records().first() {
            Some(Record::Header(header)) => header.pid,
            other => panic!("{other:?}"),
        }
    }

    /// Waits for a record, woken by the executor's nudges. EOF ends the wait.
    pub(crate) fn wait<T>(&mut self, what: &str, check: impl Fn(&Self) -> Option<T>) -> T {
        let control = match self.control.take() {
            Some(control) => Some(control),
            None => UnixStream::connect(self.directory.join(paths::CONTROL)).ok(),
        };
        loop {
            if let Some(value) = check(self) {
                self.control = control;
                return value;
            }
            let Some(mut stream) = control.as_ref() else {
                panic!("the executor exited before {what}: {:?}", self.records());
            };
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            let read = stream.read(&mut [0; 64]);
            let is_alive = read.as_ref().is_ok_and(|read| *read > 0);
            if !is_alive {
                let value = check(self);
                return value.unwrap_or_else(|| {
                    panic!("failed waiting for {what} ({read:?}): {:?}", self.records())
                });
            }
        }
    }

    pub(crate) fn wait_for(&mut self, state: TaskStateRecord) -> TaskRecord {
        self.wait(&format!("{state:?}"), |task| {
            task.states().into_iter().find(|it| it.state == state)
        })
    }

    pub(crate) fn wait_for_event(&mut self, process: &str, event: impl Fn(&ProcessEvent) -> bool) {
        self.wait(process, |task| {
            let mut all = task.processes().into_iter();
            all.find(|it| it.process == process && event(&it.event))
        });
    }

    pub(crate) fn kill(&mut self) {
        let mut stream = UnixStream::connect(self.directory.join(paths::CONTROL)).unwrap();
        stream.write_all(&Control::Kill.encode()).unwrap();
        self.control = Some(stream);
    }

    pub(crate) fn sandbox(&self) -> PathBuf {
        self.directory.join(paths::SANDBOX)
    }

    pub(crate) fn log(&self, process: &str, run: u32, stream: &str) -> String {
        let path = self
            .sandbox()
            .join(format!(".logs/{process}/{run}/{stream}"));
        String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned()
    }

    pub(crate) fn assert_nothing_is_left(&self) {
        assert_eq!(processes_of(&self.sandbox()), Vec::<i32>::new());
    }
}
