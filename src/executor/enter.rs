//! Runs a command beside the processes of a task: as its user, in its sandbox, its container, its control groups and
//! its limits.
//!
//! `aurora-executor enter DIR PID [COMMAND...]` does that with the streams and the environment that it has; without a
//! command it runs a shell. `PID` is the task's executor, as the machine calls it. If the input is a terminal, that
//! becomes the command's own.
//!
//! In the container of an engine, which alone can start something with the rights that the container has,
//! `aurora-executor enter-container DIR SOCKET [COMMAND...]` does the same with the streams that it gets over a socket
//! in the task's directory. The exit status goes back over that.

use super::confinement;
use super::definition::Definition;
use super::environment::Environment;
use super::flags::ExecutorFlags;
use super::os::{ExecContext, Namespaces, become_visitor, take_streams};
use super::paths;
use super::root::RootSpec;
use super::secrets::Secrets;
use super::startup::{close_inherited, enter_directory, shell};
use aurora_protocol::order::Order;
use nix::sys::prctl::set_no_new_privs;
use nix::sys::signal::SigSet;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The first argument of an executor that is to do this.
pub const ENTER: &str = "enter";
/// The same for one that an engine starts in the task's container.
pub const ENTER_CONTAINER: &str = "enter-container";

/// The exit status of a command that cannot be run, as shells have it.
const NOT_RUNNABLE: u8 = 126;
/// The exit status of a command that does not exist.
const NOT_FOUND: u8 = 127;

/// Runs the command and returns its exit status. Most often it takes the place of this program.
pub(super) fn enter(arguments: &[String]) -> ExitCode {
    close_inherited();
    let [directory, executor, words @ ..] = arguments else {
        return ExitCode::from(NOT_RUNNABLE);
    };
    let place = Namespaces::of(executor).and_then(|it| ExecTarget::take(Path::new(directory), it));
    ExitCode::from(run(place, words))
}

/// Runs the command in the container in which this program is, and tells its exit status to whoever listens.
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
    // Without it, nobody waits for the command any more.
    let Ok(mut stream) = connected else {
        return ExitCode::from(NOT_RUNNABLE);
    };
    let place = ExecTarget::take(directory, Namespaces::default()).map(|mut place| {
        place.is_parent = true;
        place
    });
    let status = run(place, words);
    stream.write_all(&[status]).unwrap_or_default();
    ExitCode::from(status)
}

fn run(place: io::Result<ExecTarget>, words: &[String]) -> u8 {
    let (status, why) = match place {
        Ok(place) => match place.run(words) {
            Ok(status) => return status,
            Err(failed) => failed,
        },
        Err(error) => (NOT_RUNNABLE, format!("cannot enter the task: {error}")),
    };
    // Whoever started it has this as the command's stderr.
    writeln!(io::stderr(), "aurora: {why}").unwrap_or_default();
    status
}

/// Runs the command as a child, which alone is among the processes of the container.
fn wait(command: &mut Command) -> io::Result<u8> {
    let mut child = command.spawn()?;
    // Signals are for the child, which gets them too. It would inherit the mask, so that is set only now.
    SigSet::all().thread_block()?;
    let status = child.wait()?;
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    Ok(code.and_then(|it| u8::try_from(it).ok()).unwrap_or(u8::MAX))
}

/// Where the command runs.
struct ExecTarget {
    sandbox: PathBuf,
    shell: PathBuf,
    environment: Vec<(String, String)>,
    /// Whether this process itself stays outside.
    is_parent: bool,
}

impl ExecTarget {
    /// Makes this process one of the task's, in these namespaces.
    fn take(directory: &Path, namespaces: Namespaces) -> io::Result<Self> {
        // As the executor does, for the file that describes the file system.
        enter_directory(directory)?;
        let order = std::fs::read(paths::ORDER)?;
        let order = Order::decode(&order).map_err(io::Error::other)?;
        let flags = ExecutorFlags::of_text(&order.flags).map_err(io::Error::other)?;
        let image = RootSpec::read()?.and_then(|it| it.image);
        // An older executor may be running a job that this one would reject.
        let env = if order.runtime.env.is_empty() {
            Vec::new()
        } else {
            let definition = Definition::parse(&order, flags.logger);
            definition.map_err(io::Error::other)?.env
        };
        let secrets = Secrets::receive(&order, Path::new(paths::EXECUTOR_SECRETS))
            .map_err(|error| io::Error::other(format!("cannot receive its secrets: {error}")))?;
        let variables = Environment::read(&flags, image).with_job(&env, &secrets);
        let terminal = std::env::var("TERM").ok();
        confinement::enter()?;
        let is_parent = namespaces.has_processes();
        become_visitor(ExecContext {
            identity: &order.identity,
            oom_score: super::runner::oom_score(&order),
            namespaces,
        })?;
        if !order.container.is_plain() {
            // As for the task: a setuid program would trust the job's image or volumes.
            set_no_new_privs()?;
        }
        let sandbox = directory.join(paths::SANDBOX);
        let mut environment = variables.complete(&sandbox, &order.identity);
        environment.extend(terminal.map(|name| ("TERM".to_owned(), name)));
        Ok(Self {
            sandbox,
            shell: shell(&order.identity),
            environment,
            is_parent,
        })
    }

    fn run(self, words: &[String]) -> Result<u8, (u8, String)> {
        let (program, words) = match words {
            [] => (self.shell.into_os_string(), [].as_slice()),
            [program, words @ ..] => (OsString::from(program), words),
        };
        let mut command = Command::new(&program);
        command.args(words).current_dir(&self.sandbox);
        command.env_clear().envs(self.environment);
        let error = if self.is_parent {
            match wait(&mut command) {
                Ok(status) => return Ok(status),
                Err(error) => error,
            }
        } else {
            command.exec()
        };
        let status = if error.kind() == io::ErrorKind::NotFound {
            NOT_FOUND
        } else {
            NOT_RUNNABLE
        };
        let why = format!("cannot run '{}': {error}", program.display());
        Err((status, why))
    }
}
