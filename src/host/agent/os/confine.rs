//! Setup of a child between fork and exec: it joins its cgroups, sets its limits and resets its signals.

use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal, sigprocmask};
use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Signals whose disposition cannot be changed.
const FIXED: [Signal; 2] = [Signal::SIGKILL, Signal::SIGSTOP];

/// Makes the child join the cgroups through `cgroup_files` and set the limits; the spawn fails if it cannot. Also
/// resets its signal mask and dispositions, because the agent blocks the signals that it reads from a signalfd and
/// children would inherit that.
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
            // SAFETY: `SIG_DFL` installs no handler.
            unsafe { signal(which, SigHandler::SigDfl) }?;
        }
        sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)?;
        Ok(())
    };
    // SAFETY: the closure only calls write, setrlimit, sigaction and sigprocmask, and neither locks nor allocates.
    unsafe { command.pre_exec(enter) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn child_does_not_inherit_blocked_signals() {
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
