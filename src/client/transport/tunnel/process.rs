//! The ssh child processes, none of which outlives the command.

use super::mux::{self, Mux};
use super::{DIAL_STDIO, Destination, GREETING};
use crate::exit::{CommandError, Exit};
use crate::timeouts;
use crate::transport::ssh_options;
use aurora_base::sync::Mutex;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};

/// The hidden command that prepares its process and then executes ssh, since `pre_exec` is unsafe.
pub(super) const EXEC_SSH: &str = "exec-ssh";
/// Exit status of [`EXEC_SSH`] if ssh cannot be executed.
const NO_SSH: u8 = 125;

/// Overrides for settings that suit an interactive session but would break the tunnel or outlive the command. An
/// existing master connection is still used.
const OPTIONS: [&str; 7] = [
    "-T",
    "-x",
    "-a",
    "-oClearAllForwardings=yes",
    "-oControlMaster=no",
    "-oConnectTimeout=15",
    "-oServerAliveInterval=15",
];

/// Maximum number of bytes skipped before the greeting.
const NOISE_BYTES_MAX: u64 = 1 << 20;

struct Running {
    pid: Pid,
    stdio: UnixStream,
    /// Disconnected once the process is reaped.
    exited: Receiver<()>,
}

static RUNNING: LazyLock<Mutex<Vec<Running>>> = LazyLock::new(Mutex::default);
static IS_BATCH: AtomicBool = AtomicBool::new(false);

/// Prevents ssh from prompting on the terminal, for shell completion.
pub(crate) fn disable_prompts() {
    IS_BATCH.store(true, Ordering::Relaxed);
}

/// Stops every ssh process and waits for it.
pub(super) fn stop_all() {
    let all = std::mem::take(&mut *RUNNING.lock());
    for it in all {
        let is_running =
            || it.exited.recv_timeout(timeouts::SSH_EXIT) == Err(RecvTimeoutError::Timeout);
        it.stdio.shutdown(Shutdown::Write).unwrap_or_default();
        for signal in [Signal::SIGTERM, Signal::SIGKILL] {
            if is_running() {
                kill(it.pid, signal).unwrap_or_default();
            }
        }
    }
}

/// Starts ssh and waits for the remote command. There is no timeout, because ssh may be prompting the user.
pub(super) fn start(destination: &Destination) -> Result<Arc<Mux>, String> {
    let failed = |error: io::Error| format!("cannot start ssh: {error}");
    let (report, started) = sync_channel(1);
    let destination = destination.clone();
    mux::spawn(move || {
        if let Err(error) = supervise(&destination, &report) {
            report.try_send(Err(failed(error))).unwrap_or_default();
        }
    })
    .map_err(failed)?;
    started.recv().map_err(|error| error.to_string())?
}

fn supervise(
    destination: &Destination,
    report: &SyncSender<Result<Arc<Mux>, String>>,
) -> io::Result<()> {
    let (stdio, theirs) = super::socket_pair()?;
    let (mux, mut input) = (
        Mux::new(stdio.try_clone()?),
        BufReader::new(stdio.try_clone()?),
    );
    let mut child = spawn(destination, theirs)?;
    let (_alive, exited) = sync_channel(0);
    let pid = Pid::from_raw(child.id().cast_signed());
    let mut running = RUNNING.lock();
    running.retain(|it| it.exited.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty));
    running.push(Running { pid, stdio, exited });
    drop(running);
    // The watchdog needs a shell, which a minimal container lacks. ssh then ends with its input, or by `stop_all`.
    let watchdog = Watchdog::start(pid).ok();
    let errors_relayed = relay_errors(&mut child)?;
    let is_greeted = skip_to_greeting(&mut input);
    if is_greeted {
        report.try_send(Ok(Arc::clone(&mux))).unwrap_or_default();
        // Every open stream reports the loss.
        mux.run(&mut input, None).unwrap_or_default();
    }
    input.get_ref().shutdown(Shutdown::Both).unwrap_or_default();
    let status = child.wait()?;
    drop(watchdog);
    // With a timeout, because a `ProxyCommand` may keep the pipe open.
    errors_relayed
        .recv_timeout(timeouts::SSH_EXIT / 4)
        .unwrap_or_default();
    if !is_greeted {
        let reason = explain(destination, status.code());
        report.try_send(Err(reason)).unwrap_or_default();
    }
    Ok(())
}

/// Terminates ssh if the client is killed. ssh does not notice the end of its input while it connects or prompts.
struct Watchdog(Child);

impl Watchdog {
    fn start(ssh: Pid) -> io::Result<Self> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &format!("read -r line; kill {ssh}")]);
        // In its own group, it survives the Ctrl-C that kills the client.
        command.process_group(0).stdin(Stdio::piped());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Self)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.0.kill().unwrap_or_default();
        drop(self.0.wait());
    }
}

/// Copies ssh's stderr to ours; the returned channel disconnects at EOF. ssh must not inherit stderr, because it would
/// make it non-blocking, and with `2>&1` stdout too.
fn relay_errors(child: &mut Child) -> io::Result<Receiver<()>> {
    let (alive, ended) = sync_channel(0);
    if let Some(mut errors) = child.stderr.take() {
        mux::spawn(move || {
            // Not `io::copy`, which would hold the lock of stderr while it waits.
            let mut buffer = [0; 1024];
            while let Ok(count @ 1..) = errors.read(&mut buffer) {
                io::stderr().write_all(&buffer[..count]).unwrap_or_default();
            }
            drop(alive);
        })?;
    }
    Ok(ended)
}

/// Spawns ssh, which opens the terminal itself for prompts.
fn spawn(destination: &Destination, stdio: UnixStream) -> io::Result<Child> {
    let mut command = if cfg!(target_os = "linux") {
        // This path still works after an upgrade has replaced the file.
        Command::new("/proc/self/exe")
    } else {
        Command::new(std::env::current_exe()?)
    };
    command.arg0("aurora").arg(EXEC_SSH).args(OPTIONS);
    command.args(ssh_options::for_ssh());
    command.stderr(Stdio::piped());
    if IS_BATCH.load(Ordering::Relaxed) {
        command.arg("-oBatchMode=yes").stderr(Stdio::null());
    }
    command
        .args(destination.arguments())
        .args(["aurora", DIAL_STDIO]);
    command.stdin(OwnedFd::from(stdio.try_clone()?));
    command.stdout(OwnedFd::from(stdio)).spawn()
}

fn skip_to_greeting(input: impl BufRead) -> bool {
    let (mut input, mut line) = (input.take(NOISE_BYTES_MAX), Vec::new());
    while !line.ends_with(GREETING) {
        line.clear();
        if input.read_until(b'\n', &mut line).unwrap_or(0) == 0 {
            return false;
        }
    }
    true
}

fn explain(destination: &Destination, status: Option<i32>) -> String {
    match status {
        Some(status) if status == i32::from(NO_SSH) => {
            "ssh:// addresses require ssh in PATH; install the OpenSSH client".to_owned()
        }
        Some(255) | None => format!("ssh cannot connect or log in to {destination}"),
        Some(126 | 127) => format!(
            "aurora is not installed on {destination}, or not in the PATH of non-interactive shells there"
        ),
        Some(status) => format!(
            "\"aurora {DIAL_STDIO}\" did not start on {destination} (exit status {status}); \
             the account needs a shell that can run it"
        ),
    }
}

/// Replaces this process with ssh.
pub(super) fn exec_ssh(args: &[String]) -> CommandError {
    // The terminal sends these to the whole process group, and `task exec` needs ssh to relay them.
    let blocked = SigSet::from_iter([Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT]);
    let error = match blocked.thread_set_mask() {
        Ok(()) => Command::new("ssh").args(args).exec(),
        Err(error) => error.into(),
    };
    CommandError::new(Exit::Child(NO_SSH), format!("ssh: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_of_shell_startup_files_is_skipped() {
        let bytes = [b"Welcome\nno newline", GREETING, b"frame"].concat();
        let mut input = &bytes[..];
        assert!(skip_to_greeting(&mut input));
        assert_eq!(input, b"frame");
        assert!(!skip_to_greeting(&b"This account is not available.\n"[..]));
    }
}
