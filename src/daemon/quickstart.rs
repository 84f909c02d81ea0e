//! `aurora quickstart`: runs a scheduler, an agent and a first job on this host without any configuration.
//!
//! All files are in one directory, and all processes exit with the command: the daemons exit with their parent, and the
//! agent kills its tasks when it stops.

use super::exit::Failure;
use super::flags::{QUICKSTART_FLAGS, QuickstartOptions, Values, help};
use super::log_tool;
use crate::daemon::timeouts;
use async_channel::Receiver;
use aurora_agent::host::QUICKSTART_LIMITS;
use indicatif::{ProgressBar, ProgressStyle};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, Uid, User};
use std::fs;
use std::io::{Read, Seek, SeekFrom, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const EXAMPLE: &str = include_str!("../../packaging/examples/hello_world.aurora");
pub(super) const MARKER: &str = ".aurora-quickstart";
/// The environment variable that puts the agent into quickstart mode.
pub(super) const DIRECTORY_VARIABLE: &str = "AURORA_QUICKSTART_DIR";

/// The limitations of every quickstart cluster. The agent adds the limitations of its host.
const LIMITATIONS: [&str; 2] = [
    "Every user and task of this host can deploy jobs, with your rights.",
    "Other machines may reach a task that listens on all addresses.",
];

/// The data directories of jobs, which outlive a run.
const DATA: &str = "data";
/// Timeout, in polling steps, for a daemon to start serving.
const STEPS_MAX: u32 = 600;
/// Timeout for a daemon to stop before it is killed. Exceeds the time for which the agent waits for its tasks.
const STOP_STEPS_MAX: u32 = 6_000;
/// A stop that takes longer is explained.
const NOTICE_STEPS: u32 = 60;

/// Runs the command.
///
/// # Errors
///
/// Returns a one-line description of the problem. Nothing that was started is left running.
pub(crate) fn run(
    args: &[String],
    out: &mut dyn Write,
    signals: &Receiver<Signal>,
) -> Result<(), Failure> {
    let flags = Values::parse(QUICKSTART_FLAGS, args)?;
    if flags.help {
        let purpose = "Starts a scheduler, an agent and a first job on this host.";
        write!(
            out,
            "{}",
            help("aurora quickstart", purpose, QUICKSTART_FLAGS)
        )?;
        return Ok(());
    }
    let options = QuickstartOptions::new(&flags)?;
    let exits_when_running = options.once;
    let plan = Plan::new(options)?;
    let mut session = Session {
        plan,
        signals,
        children: Vec::new(),
        bar: progress(),
    };
    let result = session.start_and_show(out, exits_when_running);
    session.bar.finish_and_clear();
    let stopped = session.stop();
    result.and(stopped)
}

fn progress() -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} ({elapsed})") {
        bar.set_style(style);
    }
    bar
}

/// The validated settings of all processes.
struct Plan {
    dir: PathBuf,
    program: PathBuf,
    user: String,
    is_root: bool,
    http_port: u16,
    peer_port: u16,
    observer_port: u16,
}

impl Plan {
    fn new(options: QuickstartOptions) -> Result<Self, Failure> {
        let uid = Uid::effective();
        let user = User::from_uid(uid)
            .ok()
            .flatten()
            .map(|u| u.name)
            .ok_or_else(|| {
                Failure::new(format!(
                    "user id {uid} has no name in the user database; run as a known user"
                ))
            })?;
        let program = std::env::current_exe()
            .map_err(|e| Failure::new(format!("cannot locate the current executable: {e}")))?;
        let plan = Self {
            dir: options.dir,
            program,
            user,
            is_root: uid.is_root(),
            http_port: options.http_port,
            peer_port: options.peer_port,
            observer_port: options.observer_port,
        };
        check_python()?;
        for (port, flag) in [
            (plan.http_port, "http_port"),
            (plan.peer_port, "peer_port"),
            (plan.observer_port, "observer_port"),
        ] {
            check_port(port, flag)?;
        }
        prepare(&plan.dir)?;
        Ok(plan)
    }

    fn job(&self) -> String {
        format!("local/{}/devel/hello_world", self.user)
    }

    fn client(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(args)
            .env("AURORA_CONFIG_ROOT", &self.dir)
            .process_group(0)
            .stdin(Stdio::null());
        command
    }
}

fn check_python() -> Result<(), Failure> {
    let python = std::env::var_os("AURORA_PYTHON").unwrap_or_else(|| "python3".into());
    let mut command = Command::new(&python);
    command
        .arg("--version")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) | Err(_) => Err(Failure::new(format!(
            "{} cannot be run; .aurora files are Python: install python3 and retry",
            python.display()
        ))),
    }
}

fn check_port(port: u16, flag: &str) -> Result<(), Failure> {
    if port == 0 {
        // The kernel would pick a port that the other processes could not discover.
        return Err(Failure::new(format!(
            "-{flag}=0: choose a port from 1 to 65535"
        )));
    }
    match TcpListener::bind(("127.0.0.1", port)) {
        Ok(_) => Ok(()),
        Err(error) => Err(Failure::new(format!(
            "port {port} is unavailable ({error}); free it, or choose another one with -{flag}=PORT"
        ))),
    }
}

/// Creates the directory, or empties one left by an earlier run except for job data. Never touches other files.
fn prepare(dir: &Path) -> Result<(), Failure> {
    let failed = |what: &str, error: &std::io::Error| {
        Failure::new(format!(
            "cannot {what} {}: {error}; specify a writable directory with -dir=DIR",
            dir.display()
        ))
    };
    fs::create_dir_all(dir).map_err(|e| failed("create", &e))?;
    let marker = dir.join(MARKER);
    let mut entries = fs::read_dir(dir).map_err(|e| failed("read", &e))?;
    if entries.next().is_some() && !marker.exists() {
        return Err(Failure::new(format!(
            "{} contains files that quickstart did not create; specify another directory with -dir=DIR",
            dir.display()
        )));
    }
    let file = fs::File::create(&marker).map_err(|e| failed("write to", &e))?;
    // Held until this process exits: two runs in one directory would delete each other's files.
    match nix::fcntl::Flock::lock(file, nix::fcntl::FlockArg::LockExclusiveNonblock) {
        Ok(lock) => drop(Box::leak(Box::new(lock))),
        Err(_) => {
            return Err(Failure::new(format!(
                "another quickstart is running in {}; stop it, or specify another directory with -dir=DIR",
                dir.display()
            )));
        }
    }
    for entry in fs::read_dir(dir).map_err(|e| failed("read", &e))? {
        let path = entry.map_err(|e| failed("read", &e))?.path();
        if path == marker || path == dir.join(DATA) {
            continue;
        }
        // Build results are read-only, so `fs::remove_dir_all` could fail on them.
        aurora_executor::confined::remove_tree(&path).map_err(|e| failed("empty", &e))?;
    }
    Ok(())
}

struct Session<'a> {
    plan: Plan,
    signals: &'a Receiver<Signal>,
    /// Child processes in start order.
    children: Vec<(&'static str, Child)>,
    bar: ProgressBar,
}

impl Session<'_> {
    fn start_and_show(&mut self, out: &mut dyn Write, once: bool) -> Result<(), Failure> {
        self.write_files()?;
        self.start_scheduler()?;
        self.start_agent()?;
        self.create_job()?;
        if once {
            self.set_status("killing the job");
            let job = self.plan.job();
            self.client("kill the job", &["job", "killall", &job])?;
            self.bar.finish_and_clear();
            writeln!(out, "{job} reached RUNNING and has been killed")?;
            return Ok(());
        }
        self.bar.finish_and_clear();
        self.welcome(out)?;
        self.wait_for_signal()
    }

    fn set_status(&self, message: &str) {
        self.bar.set_message(message.to_owned());
        self.bar.tick();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.plan.dir.join(name)
    }

    fn write_files(&self) -> Result<(), Failure> {
        self.set_status("initializing the log");
        log_tool::initialize(&self.path("db"))?;
        let clusters = serde_json::json!([{
            "name": "local",
            "scheduler_uri": format!("http://127.0.0.1:{}", self.plan.http_port),
            "slave_root": self.path("agent"),
            "slave_run_directory": "latest",
            "auth_mechanism": "UNAUTHENTICATED",
        }]);
        fs::write(self.path("clusters.json"), format!("{clusters:#}\n"))?;
        fs::write(self.path("hello_world.aurora"), EXAMPLE)?;
        Ok(())
    }

    fn start(&mut self, name: &'static str, args: &[String]) -> Result<(), Failure> {
        let log = fs::File::create(self.path(&format!("{name}.log")))?;
        let child = Command::new(&self.plan.program)
            .arg(name)
            .args(args)
            .arg("-exit_with_parent=true")
            .env(DIRECTORY_VARIABLE, &self.plan.dir)
            // Ctrl-C in a terminal signals the whole process group. The daemons get their own group, so that we can
            // stop them in order and do not mistake their exit for a crash.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map_err(|e| Failure::new(format!("cannot start the {name}: {e}")))?;
        self.children.push((name, child));
        Ok(())
    }

    fn start_scheduler(&mut self) -> Result<(), Failure> {
        self.set_status("starting the scheduler");
        let is_root = nix::unistd::geteuid().is_root();
        let args = [
            format!("-close_task_ports={is_root}"),
            format!("-private_image_networks={is_root}"),
            "-cluster_name=local".to_owned(),
            "-ip=127.0.0.1".to_owned(),
            "-hostname=127.0.0.1".to_owned(),
            "-rotate_task_logs=true".to_owned(),
            format!("-http_port={}", self.plan.http_port),
            format!("-peer_port={}", self.plan.peer_port),
            format!("-native_log_file_path={}", self.path("db").display()),
            format!("-agent_key_file={}", self.path("agent.key").display()),
        ];
        self.start("scheduler", &args)?;
        let port = self.plan.http_port;
        self.wait("the scheduler to become leader", || {
            super::probe::status(port, "/leaderhealth") == Some(200)
        })
    }

    fn start_agent(&mut self) -> Result<(), Failure> {
        self.set_status("starting the agent");
        let mut args = vec![
            "-hostname=127.0.0.1".to_owned(),
            "-ip=127.0.0.1".to_owned(),
            format!("-observer_port={}", self.plan.observer_port),
            format!("-scheduler=127.0.0.1:{}", self.plan.peer_port),
            format!("-work_dir={}", self.path("agent").display()),
            format!("-data_dir={}", self.path(DATA).display()),
            format!("-agent_key_file={}", self.path("agent.key").display()),
            "-kill_tasks_on_exit=true".to_owned(),
        ];
        if self.plan.is_root {
            args.push("-allow_root_tasks=true".to_owned());
        }
        self.start("agent", &args)?;
        let port = self.plan.observer_port;
        self.wait("the agent to start", || {
            super::probe::status(port, "/health") == Some(200)
        })
    }

    fn create_job(&mut self) -> Result<(), Failure> {
        let job = self.plan.job();
        let file = self.path("hello_world.aurora").display().to_string();
        self.set_status(&format!("creating {job} and waiting until it is RUNNING"));
        self.client(
            "create the job",
            &["job", "create", "--wait-until=RUNNING", &job, &file],
        )
    }

    /// Waits until `done` returns true. Fails if a daemon exits, a signal arrives, or the wait times out.
    fn wait(&mut self, what: &str, done: impl Fn() -> bool) -> Result<(), Failure> {
        for _ in 0..STEPS_MAX {
            if done() {
                return Ok(());
            }
            self.check_children()?;
            self.check_signal()?;
            self.bar.tick();
            std::thread::sleep(timeouts::QUICKSTART_STEP);
        }
        Err(Failure::new(format!(
            "timed out waiting for {what}; see {}",
            self.plan.dir.display()
        )))
    }

    fn check_signal(&self) -> Result<(), Failure> {
        match self.signals.try_recv() {
            Ok(_) => Err(Failure::new("interrupted")),
            Err(_) => Ok(()),
        }
    }

    fn check_children(&mut self) -> Result<(), Failure> {
        for (name, child) in &mut self.children {
            if let Some(status) = child.try_wait()? {
                let log = self.plan.dir.join(format!("{name}.log"));
                let last = last_line(&log).unwrap_or_default();
                return Err(Failure::new(format!(
                    "the {name} has exited ({status}): {last}"
                )));
            }
        }
        Ok(())
    }

    /// Runs the client to completion, watching for signals and daemon exits.
    fn client(&mut self, what: &str, args: &[&str]) -> Result<(), Failure> {
        let log = self.path("client.log");
        let file = fs::File::create(&log)?;
        let mut command = self.plan.client(args);
        let mut child = command.stdout(file.try_clone()?).stderr(file).spawn()?;
        loop {
            if let Some(status) = child.try_wait()? {
                if status.success() {
                    return Ok(());
                }
                let last = last_line(&log).unwrap_or_default();
                return Err(Failure::new(format!("could not {what}: {last}")));
            }
            if let Err(failure) = self.check_children().and_then(|()| self.check_signal()) {
                // It may have exited in the meantime.
                if child.kill().is_ok() {
                    child.wait()?;
                }
                return Err(failure);
            }
            self.bar.tick();
            std::thread::sleep(timeouts::QUICKSTART_STEP);
        }
    }

    fn welcome(&self, out: &mut dyn Write) -> Result<(), Failure> {
        let job = self.plan.job();
        let here = std::env::current_dir().unwrap_or_default();
        let program = match self.plan.program.strip_prefix(&here) {
            Ok(short) => Path::new(".").join(short),
            Err(_) => self.plan.program.clone(),
        };
        let program = program.display();
        writeln!(out, "{job} is RUNNING\n")?;
        writeln!(
            out,
            "  web      http://127.0.0.1:{}/scheduler",
            self.plan.http_port
        )?;
        writeln!(out, "  files    {}\n", self.plan.dir.display())?;
        self.write_limitations(out)?;
        let path = std::env::var("PATH").unwrap_or_default();
        // Directories before /usr/bin, as from nvm or pyenv, override system programs, but isolation may hide them.
        let first = path
            .split(':')
            .take_while(|it| *it != "/usr/bin")
            .map(Path::new);
        let hidden =
            first.filter(|it| it.is_dir() && !aurora_model::Isolation::default().shows(it));
        let hidden = Vec::from_iter(hidden.map(|it| it.display().to_string())).join(", ");
        if !hidden.is_empty() {
            writeln!(
                out,
                "Isolated jobs use the system's programs. They see these parts of your PATH"
            )?;
            writeln!(out, "only if their `paths` have them: {hidden}\n")?;
        }
        writeln!(out, "Try next, in another terminal:\n")?;
        writeln!(
            out,
            "  export AURORA_CONFIG_ROOT='{}'",
            self.plan.dir.display()
        )?;
        writeln!(out, "  {program} job status {job}")?;
        writeln!(out, "  {program} task logs -f {job}")?;
        writeln!(out, "  {program} job restart {job}")?;
        writeln!(out, "  {program} job killall {job}")?;
        writeln!(out, "  {program} deploy FILE.aurora\n")?;
        writeln!(out, "Ctrl-C stops everything that was started here.")?;
        out.flush()?;
        Ok(())
    }

    /// Prints the limitations of the cluster. Plans and `aurora doctor` do not repeat them.
    fn write_limitations(&self, out: &mut dyn Write) -> Result<(), Failure> {
        let of_host = fs::read_to_string(self.path(QUICKSTART_LIMITS))?;
        writeln!(out, "This is a trial, not an installation:\n")?;
        for limit in LIMITATIONS.into_iter().chain(of_host.lines()) {
            writeln!(out, "  {limit}")?;
        }
        writeln!(out)?;
        Ok(())
    }

    fn wait_for_signal(&mut self) -> Result<(), Failure> {
        loop {
            self.check_children()?;
            if self.signals.try_recv().is_ok() {
                return Ok(());
            }
            std::thread::sleep(timeouts::QUICKSTART_STEP);
        }
    }

    /// Stops the daemons in reverse order, so that the agent kills its tasks before the scheduler exits.
    fn stop(&mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        while let Some((name, mut child)) = self.children.pop() {
            if let Err(error) = stop_child(&mut child, self.signals) {
                result = Err(Failure::new(format!("cannot stop the {name}: {error}")));
            }
        }
        result
    }
}

fn stop_child(child: &mut Child, signals: &Receiver<Signal>) -> std::io::Result<()> {
    if child.try_wait()?.is_some() {
        return Ok(());
    }
    if let Ok(pid) = i32::try_from(child.id()) {
        kill(Pid::from_raw(pid), Signal::SIGTERM)?;
    }
    for step in 0..STOP_STEPS_MAX {
        if child.try_wait()?.is_some() {
            return Ok(());
        }
        if step == NOTICE_STEPS {
            let notice =
                "Waiting for tasks to finish. Press Ctrl-C again to leave them in the background.";
            writeln!(std::io::stderr(), "{notice}").unwrap_or_default();
        }
        // Ignore a second signal before the notice: a supervisor may signal both the process and its group.
        if signals.try_recv().is_ok() && step > NOTICE_STEPS {
            break;
        }
        std::thread::sleep(timeouts::QUICKSTART_STEP);
    }
    child.kill()?;
    child.wait().map(|_| ())
}

/// Returns the last non-blank line of a file.
fn last_line(path: &Path) -> Option<String> {
    let mut file = fs::File::open(path).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(4096)))
        .ok()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    text.lines()
        .rev()
        .find(|l| !l.trim().is_empty())
        .map(|l| l.trim().to_owned())
}
