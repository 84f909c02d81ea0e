//! Steps of a child process before it runs its program: it enters its control groups, takes its limits and resets
//! its signals.

use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal, sigprocmask};
use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Signals with a fixed action.
const FIXED: [Signal; 2] = [Signal::SIGKILL, Signal::SIGSTOP];

/// Makes the child enter the control groups whose process lists are `cgroup_files`, and take the limits. If it
/// cannot, it does not start. It has no blocked or ignored signals: the agent blocks those that it reads from a
/// descriptor, and children would inherit that.
pub(crate) fn confine(
    command: &mut Command,
    cgroup_files: Vec<File>,
    limits: Vec<(Resource, u64)>,
) {
    let enter = move || {
        for mut file in &cgroup_files {
            file.write_all(b"0")?;
        }
        for (resource, limit) in &limits {
            setrlimit(*resource, *limit, *limit)?;
        }
        for which in Signal::iterator().filter(|which| !FIXED.contains(which)) {
            // SAFETY: the default runs no code of this program.
            unsafe { signal(which, SigHandler::SigDfl) }?;
        }
        sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)?;
        Ok(())
    };
    // SAFETY: the closure only calls write, setrlimit, sigaction and sigprocmask, and takes no lock and no memory.
    unsafe { command.pre_exec(enter) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_the_agent_blocks_is_blocked_in_its_children() {
        let mut set = SigSet::empty();
        set.add(Signal::SIGTERM);
        set.thread_block().unwrap();
        let mut command = Command::new("grep");
        command.args(["SigBlk", "/proc/self/status"]);
        confine(&mut command, Vec::new(), Vec::new());
        let output = command.output();
        set.thread_unblock().unwrap();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        assert_eq!(text.trim(), "SigBlk:\t0000000000000000");
    }
}
