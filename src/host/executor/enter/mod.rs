//! Runs a `task exec` command as the task's user, in its sandbox and namespaces.
//!
//! `aurora-executor enter DIR PID [COMMAND...]` runs it on its own standard streams; the default command is a shell.
//! `PID` is the host PID of the task's executor. If stdin is a terminal, it becomes the controlling terminal.
//!
//! Only a Docker engine can start a process with the privileges of its container. There, `aurora-executor
//! enter-container DIR SOCKET [COMMAND...]` receives the streams over a socket in the task directory, and sends the
//! exit status back over it.
//!
//! This process keeps the agent's user and supervises the command; see `reaper`.

mod reaper;

use super::confined::as_user;
use super::confinement;
use super::definition::{Definition, command_words};
use super::environment::Environment;
use super::flags::ExecutorFlags;
use super::isolation::Restrictions;
use super::os::{
    Namespaces, fork_once, reset_sigchld, scope_abstract_sockets, spawn_command, take_streams,
};
use super::paths;
use super::process_setup::ProcessSetup;
use super::root::{HostView, RootSpec, replace_proc};
use super::secrets::Secrets;
use super::startup::{close_inherited, enter_directory, shell};
use super::task_files::data_links;
use aurora_model::TaskKind;
use aurora_protocol::order::Order;
use nix::sys::prctl::{set_child_subreaper, set_no_new_privs};
use nix::sys::signal::SigSet;
use nix::unistd::{dup2_stdin, setsid};
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The subcommand that runs a command in a task.
pub const ENTER: &str = "enter";
/// The equivalent of [`ENTER`] that an engine runs inside the task's container.
pub const ENTER_CONTAINER: &str = "enter-container";

/// The conventional shell exit status for a command that cannot be executed.
const NOT_RUNNABLE: u8 = 126;
/// The exit status of a command that does not exist.
const NOT_FOUND: u8 = 127;

/// Runs the command and returns its exit status.
pub(super) fn enter(arguments: &[String]) -> ExitCode {
    close_inherited();
    let [directory, executor, words @ ..] = arguments else {
        return ExitCode::from(NOT_RUNNABLE);
    };
    let target = ExecTarget::join(Path::new(directory), Some(executor), words);
    ExitCode::from(run(target))
}

/// Runs the command in the current container and sends its exit status over the socket.
pub(super) fn enter_container(arguments: &[String]) -> ExitCode {
    close_inherited();
    let [directory, socket, words @ ..] = arguments else {
        return ExitCode::from(NOT_RUNNABLE);
    };
    let directory = Path::new(directory);
    let connected = enter_directory(directory).and_then(|()| {
        let stream = UnixStream::connect(socket)?;
        take_streams(&stream)?;
        Ok(stream)
    });
    // If the connection fails, the caller is no longer waiting for the command.
    let Ok(mut stream) = connected else {
        return ExitCode::from(NOT_RUNNABLE);
    };
    let target = ExecTarget::join(directory, None, words);
    let status = run(target);
    stream.write_all(&[status]).unwrap_or_default();
    ExitCode::from(status)
}

fn run(target: io::Result<ExecTarget>) -> u8 {
    target.and_then(ExecTarget::run).unwrap_or_else(|error| {
        report(format_args!("cannot enter the task: {error}"));
        NOT_RUNNABLE
    })
}

fn report(message: std::fmt::Arguments<'_>) {
    writeln!(io::stderr(), "aurora: {message}").unwrap_or_default();
}

/// The execution context of the command.
struct ExecTarget {
    words: Vec<String>,
    directory: PathBuf,
    shell: PathBuf,
    environment: Vec<(String, String)>,
    order: Order,
    sandbox: PathBuf,
    restrictions: Option<Restrictions>,
    /// Whether only the children of this process are in the task's PID namespace.
    is_outside: bool,
    /// Whether the executor's `/proc` shows another PID namespace than that.
    is_nested: bool,
    /// Printed if the command fails.
    advice: Option<String>,
}

impl ExecTarget {
    /// Moves this process into the cgroup that the agent has chosen, and into the namespaces of `executor`.
    fn join(directory: &Path, executor: Option<&str>, words: &[String]) -> io::Result<Self> {
        let namespaces = executor
            .map(Namespaces::of)
            .transpose()?
            .unwrap_or_default();
        let is_nested = executor.map_or(Ok(false), Namespaces::is_nested)?;
        // Like the executor, change directory first: the root spec is read from a relative path.
        enter_directory(directory)?;
        let order = std::fs::read(paths::ORDER)?;
        let mut order = Order::decode(&order).map_err(io::Error::other)?;
        let flags = ExecutorFlags::of_text(&order.flags).map_err(io::Error::other)?;
        let RootSpec { image, view, .. } = RootSpec::read()?.unwrap_or_default();
        // ORDER: before entering the task's namespaces,
        // because the advice looks for host files that the task cannot see.
        let explain = |view: &HostView| {
            as_user(&order.identity, || Ok(view.explain(&words.join(" ")))).ok()?
        };
        let advice = view.as_ref().and_then(explain);
        // An older executor may be running a job that this one would reject.
        let env = if order.runtime.env.is_empty() {
            Vec::new()
        } else {
            let definition = Definition::parse(&order, flags.logger);
            definition.map_err(io::Error::other)?.env
        };
        let secrets = Secrets::receive(&order, Path::new(paths::EXECUTOR_SECRETS))
            .map_err(|error| io::Error::other(format!("cannot receive its secrets: {error}")))?;
        let setup = ProcessSetup::read(&order)?;
        setup.join_in_engine(&mut order)?;
        let restrictions = match executor {
            Some(pid) => Restrictions::of_task(Path::new("."), pid, &mut order.identity)?,
            None => None,
        };
        let variables = Environment::read(&flags, image, setup.image.is_some());
        let variables = variables.with_job(&order, &env, &secrets);
        let terminal = std::env::var("TERM").ok();
        confinement::enter()?;
        let is_outside = namespaces.has_pid_namespace();
        namespaces.enter()?;
        if view.is_some() {
            scope_abstract_sockets()?;
        }
        // For an image, the engine or the restrictions decide.
        let has_volumes = !order.container.is_plain() && !order.container.has_image();
        if has_volumes || order.runtime.has_no_new_privileges {
            // As for the task: a setuid program would trust the job's volumes.
            set_no_new_privs()?;
        }
        let sandbox = directory.join(paths::SANDBOX);
        let mut environment = variables.complete(&sandbox, &order.identity);
        environment.extend(terminal.map(|name| ("TERM".to_owned(), name)));
        Ok(Self {
            words: command_words(&order, words).map_err(io::Error::other)?,
            directory: setup.directory(&sandbox),
            shell: shell(&order.identity),
            environment,
            order,
            sandbox,
            restrictions,
            is_outside,
            is_nested,
            advice,
        })
    }

    fn run(self) -> io::Result<u8> {
        reset_sigchld()?;
        SigSet::all().thread_block()?;
        // The agent signals this process group. An engine has created it already.
        setsid().map(drop).unwrap_or_default();
        // A subreaper adopts orphans only within its own PID namespace.
        if self.is_outside {
            if let Some(child) = fork_once()? {
                dup2_stdin(io::stderr())?;
                return reaper::relay(child);
            }
            setsid()?;
        }
        if self.is_nested {
            replace_proc()?;
        }
        set_child_subreaper(true)?;
        let (program, words) = match self.words.as_slice() {
            [] => (self.shell.into_os_string(), [].as_slice()),
            [program, words @ ..] => (OsString::from(program), words),
        };
        let mut command = Command::new(&program);
        command.args(words).env_clear().envs(self.environment);
        let identity = self.order.identity.clone();
        let status = match spawn_command(command, identity, self.restrictions, self.directory) {
            Ok(child) => {
                // Only the command keeps stdin open.
                dup2_stdin(io::stderr())?;
                reaper::supervise(child)?
            }
            Err(error) => {
                report(format_args!("cannot run '{}': {error}", program.display()));
                let is_missing = error.kind() == io::ErrorKind::NotFound;
                if is_missing && program.to_string_lossy().contains(' ') {
                    report(format_args!(
                        "omit the quotes, or use a shell: -- sh -c 'COMMAND'"
                    ));
                }
                if is_missing { NOT_FOUND } else { NOT_RUNNABLE }
            }
        };
        if let Some(advice) = self.advice.filter(|_| status != 0) {
            report(format_args!("{advice}"));
        }
        if status == 0
            && self.order.runtime.kind() == TaskKind::Run
            && let Err(reason) = data_links::check_links_intact(&self.order, &self.sandbox)
        {
            report(format_args!("{reason}"));
            return Ok(1);
        }
        Ok(status)
    }
}
