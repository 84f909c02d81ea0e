//! Executor startup: lock the task directory, daemonize, write the header, then run the event loop.

use super::announcer::{Announcer, read_access};
use super::checkpoint::{self, Header, Record, Tail, TaskRecord, TaskStateRecord, Writer};
use super::confined::{Root, exists_for};
use super::confinement;
use super::definition::Definition;
use super::enter::{ENTER, ENTER_CONTAINER, enter, enter_container};
use super::environment::Environment;
use super::flags::{ExecutorFlags, FlagsError};
use super::journal;
use super::layout::SandboxLayout;
use super::listener::Listener;
use super::memory::MemoryCgroup;
use super::mesos::{self, AgentLink, EnvironmentError};
use super::network::TaskNetwork;
use super::os::{Detached, Isolation, Ready, detach, proc, reset_sigchld};
use super::paths;
use super::process_setup::ProcessSetup;
use super::root::{self, RootSpec};
use super::runner::{Runner, RunnerSetup};
use super::secrets::{SecretServer, Secrets};
use super::task_files;
use crate::supervise::Supervisor;
use aurora_base::clock;
use aurora_model::mask::Mask;
use aurora_protocol::order::{Identity, Order};
use aurora_zookeeper::Access;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::Signal;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::stat::{Mode, umask};
use nix::sys::statfs::{CGROUP_SUPER_MAGIC, CGROUP2_SUPER_MAGIC, fstatfs};
use rustix::fs::OFlags;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use thiserror::Error;

#[derive(Debug, Error)]
enum StartupError {
    #[error("cannot apply cgroups and resource limits: {0}")]
    Confinement(std::io::Error),
    #[error("usage: aurora-executor --task-dir=DIR [FLAGS]")]
    Usage,
    #[error(transparent)]
    Flags(#[from] FlagsError),
    #[error(transparent)]
    Mesos(#[from] EnvironmentError),
    #[error("cannot use the task's directory: {0}")]
    Directory(std::io::Error),
    #[error("cannot daemonize: {0}")]
    Detach(std::io::Error),
    #[error("cannot use '{name}' in the task's directory: {source}")]
    File {
        name: &'static str,
        source: std::io::Error,
    },
    #[error("forwarder: {0}")]
    Forwarder(std::io::Error),
    #[error("cannot receive the task's secrets from the agent: {0}")]
    Secrets(std::io::Error),
    #[error("the task is locked by another executor")]
    Locked,
    #[error("the agent has already terminated the task")]
    AlreadyTerminated,
    #[error("the task was already started and cannot be started twice")]
    AlreadyStarted,
    #[error(transparent)]
    Order(#[from] aurora_protocol::order::OrderError),
    #[error("cannot supervise the task's processes: {0}")]
    System(std::io::Error),
}

impl From<nix::Error> for StartupError {
    fn from(error: nix::Error) -> Self {
        Self::System(error.into())
    }
}

fn file_error(name: &'static str) -> impl FnOnce(std::io::Error) -> StartupError {
    move |source| StartupError::File { name, source }
}

/// Runs the executor. The parent exits with status 0 once the daemonized executor has claimed the task.
pub fn main() -> ExitCode {
    match claim_task() {
        Ok(Next::Exit(code)) => code,
        Ok(Next::Run { mut runner, _lock }) => {
            runner.run();
            // Remove the secret files now, in case the agent is down. The agent repeats the removal and logs any error.
            task_files::remove(Path::new(".")).unwrap_or_default();
            ExitCode::SUCCESS
        }
        Err(error) => {
            journal::note(format_args!("{error}"));
            ExitCode::FAILURE
        }
    }
}

/// The next step after startup.
enum Next {
    Exit(ExitCode),
    Run { runner: Box<Runner>, _lock: File },
}

/// Returns before the task runs and is not inlined, so that its large stack frames can be released.
#[inline(never)]
fn claim_task() -> Result<Next, StartupError> {
    let arguments = std::env::args_os().skip(1).map(OsString::into_string);
    let arguments: Vec<String> = arguments
        .collect::<Result<_, _>>()
        .map_err(|_| StartupError::Usage)?;
    if let Some(code) = run_other_mode(&arguments).map_err(StartupError::Forwarder)? {
        return Ok(Next::Exit(code));
    }
    let flags = ExecutorFlags::parse(&arguments)?;
    // A wrapper may not have forwarded its arguments.
    let directory = match &flags.task_dir {
        Some(directory) => OsString::from(directory),
        None => match std::env::var_os(paths::TASK_DIR_VARIABLE) {
            Some(directory) => directory,
            None if std::env::var_os(mesos::VARIABLE).is_some() => {
                return serve_mesos(&flags).map(Next::Exit);
            }
            None => return Err(StartupError::Usage),
        },
    };
    // Use relative paths from here on, because socket paths are limited in length.
    enter_directory(Path::new(&directory)).map_err(StartupError::Directory)?;
    umask(Mode::from_bits_truncate(0o077));
    close_inherited();
    let is_container_init = std::env::var_os(paths::ENGINE_VARIABLE).is_some();
    if is_container_init {
        journal::open().map_err(file_error(paths::JOURNAL))?;
    }
    let lock = open_private(paths::LOCK)?;
    // Held until the last copy of the descriptor is closed, so the parent's exit does not release it.
    lock.try_lock().map_err(|_| StartupError::Locked)?;
    // ORDER: after locking, because the agent writes the verdict under the same lock.
    if Path::new(paths::VERDICT).exists() {
        return Err(StartupError::AlreadyTerminated);
    }
    let order = Order::decode(&fs::read(paths::ORDER).map_err(file_error(paths::ORDER))?)?;
    let checkpoint = open_private(paths::CHECKPOINT)?;
    let old = Tail::default()
        .poll(&checkpoint)
        .map_err(file_error(paths::CHECKPOINT))?;
    if !old.is_empty() {
        return Err(StartupError::AlreadyStarted);
    }
    confinement::enter().map_err(StartupError::Confinement)?;
    let secrets = Secrets::receive(&order, Path::new(paths::AGENT_SECRETS));
    let secrets = secrets.map_err(StartupError::Secrets)?;
    let mut root = RootSpec::read().map_err(file_error(paths::ROOT))?;
    if let Some(root) = &mut root {
        root.layout = SandboxLayout::of(&order);
    }
    let cgroup = std::env::var_os(paths::CGROUP_VARIABLE).map(PathBuf::from);
    // ORDER: before detaching, so that the helper is neither the executor's descendant nor in its PID namespace.
    let network = create_network(&order, root.as_ref(), cgroup.as_deref());
    let detached = if is_container_init {
        // Do not fork: the container stops when its init process exits.
        Detached::Executor(Ready::noop())
    } else {
        let isolation = root.as_ref().map_or(Isolation::None, RootSpec::isolation);
        detach(cgroup.as_deref(), isolation).map_err(StartupError::Detach)?
    };
    match detached {
        Detached::Parent(code) => Ok(Next::Exit(code)),
        Detached::Executor(ready) => {
            let runner = begin(order, secrets, checkpoint, &flags, root, network, ready)?;
            let run = |runner| Next::Run {
                runner,
                _lock: lock,
            };
            Ok(runner.map_or(Next::Exit(ExitCode::SUCCESS), run))
        }
    }
}

/// Moves this process into the task's private network, if it has one. The error is the task's failure message.
fn create_network(
    order: &Order,
    root: Option<&RootSpec>,
    cgroup: Option<&Path>,
) -> Result<Option<TaskNetwork>, String> {
    if !order.runtime.has_private_network() || order.container.is_docker() {
        return Ok(None);
    }
    let root = root.filter(|it| it.image.is_some());
    let root = root.ok_or("A private network needs an image.")?;
    let network = TaskNetwork::create(order, &root.exposed, cgroup);
    let network = network.map_err(|error| format!("Cannot set up the task's network: {error}"))?;
    Ok(Some(network))
}

/// Runs the mode that the first argument selects. Returns `None` if this process is to run a task.
fn run_other_mode(arguments: &[String]) -> std::io::Result<Option<ExitCode>> {
    Ok(match arguments.split_first() {
        Some((first, rest)) if first == ENTER => Some(enter(rest)),
        Some((first, rest)) if first == ENTER_CONTAINER => Some(enter_container(rest)),
        Some((first, rest)) if first == aurora_model::Backup::MODE => {
            Some(super::backup::main(rest))
        }
        Some((first, [])) if first == aurora_forwarder::MODE => Some(forward()?),
        Some((first, [])) if first == aurora_forwarder::HELPER_MODE => {
            aurora_forwarder::serve_sockets()?;
            Some(ExitCode::SUCCESS)
        }
        Some((first, [path])) if first == root::PROBE_VIEW => {
            Some(report(root::probe_view(Path::new(path))))
        }
        Some((first, [path])) if first == root::PROBE_LAYERS => {
            Some(report(root::probe_layers(Path::new(path))))
        }
        Some((first, [path])) if first == root::PROBE_ISOLATION => {
            Some(root::probe_isolation(Path::new(path)).unwrap_or_else(|it| report(Err(it))))
        }
        Some(_) | None => None,
    })
}

fn report(outcome: std::io::Result<()>) -> ExitCode {
    let Err(error) = outcome else {
        return ExitCode::SUCCESS;
    };
    writeln!(std::io::stderr(), "{error}").unwrap_or_default();
    ExitCode::FAILURE
}

/// Runs the host's forwarder instead of a task. The agent passes the control socket as standard input.
fn forward() -> std::io::Result<ExitCode> {
    close_inherited();
    let control = std::io::stdin().as_fd().try_clone_to_owned()?;
    match detach(None, Isolation::None)? {
        Detached::Parent(code) => Ok(code),
        Detached::Executor(ready) => {
            let networks = aurora_forwarder::Networks::start()?;
            aurora_forwarder::drop_privileges()?;
            let forwarder = aurora_forwarder::Forwarder::new(control, networks)?;
            ready.notify()?;
            forwarder.run().map(|()| ExitCode::SUCCESS)
        }
    }
}

/// Enters the task's file system and prepares its runner. Returns `None` if the task has already failed.
fn begin(
    mut order: Order,
    secrets: Secrets,
    checkpoint: File,
    flags: &ExecutorFlags,
    root: Option<RootSpec>,
    network: Result<Option<TaskNetwork>, String>,
    ready: Ready,
) -> Result<Option<Box<Runner>>, StartupError> {
    // Open these while the host's file system is still visible.
    let (memory, access) = (memory_cgroup(), read_access(&flags.announcer));
    proc::boot_id();
    let setup = network.and_then(|it| enter_container_of(&mut order, &secrets, root.as_ref(), it));
    let runner = match setup {
        Ok(setup) => {
            let image = root.and_then(|it| it.image);
            let context = RunContext {
                memory,
                access,
                environment: Environment::read(flags, image, setup.image.is_some()),
                setup,
                secrets,
            };
            prepare(order, checkpoint, flags, context)?.ok()
        }
        Err(reason) => {
            fail(&order, checkpoint, &reason)?;
            None
        }
    };
    let runner = runner.map(Runner::begin).transpose();
    let runner = runner.map_err(file_error(paths::CHECKPOINT))?;
    // The task continues even if the parent has exited.
    drop(ready.notify());
    Ok(runner.map(Box::new))
}

/// Enters the task's container, if it has one, and completes its files. The error is the task's failure message.
fn enter_container_of(
    order: &mut Order,
    secrets: &Secrets,
    root: Option<&RootSpec>,
    network: Option<TaskNetwork>,
) -> Result<ProcessSetup, String> {
    let cannot_start = |error| format!("Cannot start the container: {error}");
    let mut setup = ProcessSetup::read(order).map_err(cannot_start)?;
    setup.network = network;
    let entered = root.map_or(Ok(()), |it| setup.enter_root(it, order));
    entered.map_err(|error| format!("Cannot set up the task's file system: {error}"))?;
    setup.allow_ports(order).map_err(cannot_start)?;
    setup.start_in_engine(order).map_err(cannot_start)?;
    public_directory()
        .and_then(|it| task_files::install(order, secrets, &it, setup.image_users(root), root))
        .map_err(|error| format!("Cannot create the task's files: {error}"))?;
    root.map_or(Ok(()), RootSpec::finish)
        .map_err(cannot_start)?;
    Ok(setup)
}

/// Runs the single task that a Mesos agent assigns to this executor.
fn serve_mesos(flags: &ExecutorFlags) -> Result<ExitCode, StartupError> {
    umask(Mode::from_bits_truncate(0o077));
    let mut link = AgentLink::from_environment(clock::now())?;
    // Read it while the host's file system is still visible.
    let access = read_access(&flags.announcer);
    let Some(mesos::Task { order, image }) = mesos::receive_task(&mut link, flags) else {
        return Ok(ExitCode::SUCCESS);
    };
    let lock = open_private(paths::LOCK)?;
    // The lock shows observers that the executor is alive.
    lock.try_lock().map_err(|_| StartupError::Locked)?;
    let checkpoint = open_private(paths::CHECKPOINT)?;
    let context = RunContext {
        memory: memory_cgroup(),
        access,
        setup: ProcessSetup::default(),
        environment: Environment::read(flags, image, false),
        secrets: Secrets::default(),
    };
    match prepare(order, checkpoint, flags, context)? {
        Ok(mut start) => {
            start.link = Some(link);
            let mut runner = Runner::begin(start).map_err(file_error(paths::CHECKPOINT))?;
            runner.run();
        }
        Err(reason) => mesos::fail(&mut link, &reason),
    }
    Ok(ExitCode::SUCCESS)
}

/// Changes into the task directory. Root accesses the executor's files only relative to it.
pub(super) fn enter_directory(directory: &Path) -> std::io::Result<()> {
    let private = std::env::var_os(paths::PRIVATE_DIR_VARIABLE);
    std::env::set_current_dir(private.as_ref().map_or(directory, Path::new))
}

/// The path of the task directory for the task's processes.
fn public_directory() -> std::io::Result<PathBuf> {
    let private = std::env::var_os(paths::PRIVATE_DIR_VARIABLE);
    let public = private.and(std::env::var_os(paths::TASK_DIR_VARIABLE));
    public.map_or_else(std::env::current_dir, |path| Ok(path.into()))
}

/// Opens a file in the task directory that only the executor's user may access.
fn open_private(name: &'static str) -> Result<File, StartupError> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    options.mode(0o600).open(name).map_err(file_error(name))
}

/// Closes the file descriptors inherited from the parent.
pub(super) fn close_inherited() {
    let Ok(entries) = fs::read_dir("/proc/self/fd") else {
        return;
    };
    let number =
        |entry: std::io::Result<fs::DirEntry>| entry.ok()?.file_name().to_str()?.parse().ok();
    let open: Vec<i32> = entries.filter_map(number).collect();
    for fd in open.into_iter().filter(|fd| *fd > 2) {
        // The descriptor used for the listing is already closed.
        nix::unistd::close(fd).unwrap_or_default();
    }
}

pub(super) fn shell(user: &Identity) -> PathBuf {
    let bash = Path::new("/bin/bash");
    if exists_for(user, bash) {
        bash.to_owned()
    } else {
        PathBuf::from("/bin/sh")
    }
}

/// Inputs that the executor collects from its environment at startup.
struct RunContext {
    memory: Option<MemoryCgroup>,
    /// ZooKeeper credentials and ACLs.
    access: Result<Access, String>,
    setup: ProcessSetup,
    environment: Environment,
    secrets: Secrets,
}

/// Writes the header. The inner error is the reason the task failed immediately.
fn prepare(
    order: Order,
    checkpoint: File,
    flags: &ExecutorFlags,
    context: RunContext,
) -> Result<Result<RunnerSetup, String>, StartupError> {
    reset_sigchld()?;
    set_child_subreaper(true)?;
    let mask = Signal::SIGCHLD | Signal::SIGHUP | Signal::SIGINT | Signal::SIGTERM;
    mask.thread_block()?;
    let signals = SignalFd::with_flags(&mask, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    let listener = listen(&context.secrets)?;
    let directory = public_directory().map_err(StartupError::Directory)?;
    let mut writer = Writer::create(checkpoint).map_err(file_error(paths::CHECKPOINT))?;
    writer.push(&Record::Header(header(&order)));
    let supervisor = Definition::parse(&order, flags.logger)
        .map_err(|error| error.to_string())
        .and_then(|it| {
            if let Some(variable) = context.secrets.missing(&order) {
                return Err(format!("The secret for {variable} was not delivered."));
            }
            let supervisor = Supervisor::new(it.task.clone(), clock::now());
            let announcer = Announcer::prepare(&flags.announcer, context.access, &order, &it)?;
            let supervisor = supervisor.map_err(|error| error.to_string())?;
            Ok((it, supervisor, announcer))
        });
    match supervisor {
        Ok((definition, supervisor, announcer)) => Ok(Ok(RunnerSetup {
            // The executor masks secrets only in the results of checks, so a task without checks needs no mask.
            mask: if definition.probes.is_empty() {
                Mask::default()
            } else {
                Mask::new(context.secrets.0.values())
            },
            shell: shell(&order.identity),
            environment: context
                .environment
                .with_job(&order, &definition.env, &context.secrets),
            order,
            definition,
            sandbox: directory.join(paths::SANDBOX),
            setup: context.setup,
            writer,
            listener,
            signals,
            memory: context.memory,
            supervisor,
            announcer,
            link: None,
        })),
        Err(reason) => {
            push_failure(&order, &mut writer, &reason)?;
            Ok(Err(reason))
        }
    }
}

fn listen(secrets: &Secrets) -> Result<Listener, StartupError> {
    let listener = Listener::bind(Path::new(paths::CONTROL));
    let mut listener = listener.map_err(file_error(paths::CONTROL))?;
    if !secrets.0.is_empty() {
        let server = SecretServer::bind(Path::new(paths::EXECUTOR_SECRETS), secrets.clone());
        listener.secrets = Some(server.map_err(file_error(paths::EXECUTOR_SECRETS))?);
    }
    Ok(listener)
}

/// Records the failure of a task that cannot start.
fn fail(order: &Order, checkpoint: File, reason: &str) -> Result<(), StartupError> {
    let mut writer = Writer::create(checkpoint).map_err(file_error(paths::CHECKPOINT))?;
    writer.push(&Record::Header(header(order)));
    push_failure(order, &mut writer, reason)
}

fn push_failure(order: &Order, writer: &mut Writer, reason: &str) -> Result<(), StartupError> {
    journal::note(format_args!("cannot run the task: {reason}"));
    writer.push(&Record::Task(TaskRecord {
        sequence: order.reserved_sequence + 1,
        state: TaskStateRecord::Failed,
        message: Some(checkpoint::truncate_message(reason)),
        at_ms: clock::wall().as_ms(),
        exit: None,
        failed_process: None,
        is_down: false,
    }));
    writer.flush().map_err(file_error(paths::CHECKPOINT))
}

/// Opens the counters of the memory cgroup that the agent placed this process in, if any.
fn memory_cgroup() -> Option<MemoryCgroup> {
    let cgroup = if std::env::var_os(paths::ENGINE_VARIABLE).is_some() {
        container_memory_cgroup()
    } else {
        MemoryCgroup::open_with_oom_counter(Path::new(&std::env::var_os(paths::MEMORY_VARIABLE)?))
    };
    match cgroup {
        Ok(cgroup) => Some(cgroup),
        Err(error) => {
            journal::note(format_args!("cannot open the memory cgroup: {error}"));
            None
        }
    }
}

/// Opens the cgroup that an engine mounts into a container, unless the image has covered it with a volume.
fn container_memory_cgroup() -> std::io::Result<MemoryCgroup> {
    let open = |path: &str| Root::system()?.open(Path::new(path), OFlags::PATH);
    let cgroup = open("/sys/fs/cgroup/memory").or_else(|_| open("/sys/fs/cgroup"))?;
    if ![CGROUP_SUPER_MAGIC, CGROUP2_SUPER_MAGIC].contains(&fstatfs(&cgroup)?.filesystem_type()) {
        return Err(std::io::Error::other("/sys/fs/cgroup is not a cgroup"));
    }
    MemoryCgroup::open_with_oom_counter(Path::new(&format!("/proc/self/fd/{}", cgroup.as_raw_fd())))
}

fn header(order: &Order) -> Header {
    let pid = nix::unistd::getpid().as_raw();
    Header {
        task: order.task.clone(),
        pid,
        start_ticks: proc::stat(pid).map_or(0, |stat| stat.start_ticks),
        boot_id: proc::boot_id(),
        at_ms: clock::wall().as_ms(),
    }
}
