//! Terminates the processes of a task: sends each its stop signal once, and kills those that remain.

use super::journal;
use super::os::proc::{self, ProcessStat};
use aurora_base::kernel_file;
use aurora_base::proc_stat::ignores_signal;
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Maximum number of processes listed in a message.
const LISTED_MAX: usize = 5;
/// Programs that wait for their commands without forwarding signals to them.
const SHELLS: [&str; 6] = ["ash", "bash", "dash", "ksh", "sh", "zsh"];

/// Tracks which processes have been sent a stop signal.
#[derive(Debug, Default)]
pub(super) struct Terminator {
    /// All descendants at the time of the first signal. Processes started later may be part of their cleanup.
    first: Option<Vec<ProcessStat>>,
    signaled: BTreeSet<(i32, u64)>,
    /// An image's process 1 that has no handler for its stop signal.
    unhandled: Option<ProcessStat>,
    /// Whether the killed processes have been logged.
    has_killed: bool,
}

impl Terminator {
    /// Signals the children of this process, which include orphans because it is the subreaper. A child that reads the
    /// output of another is signaled only after that one has exited, unless it exits on EOF.
    ///
    /// `stop_signals` replaces SIGTERM for the given sessions, whose IDs are the PIDs of their leaders. It applies to
    /// the first call only: later calls find only leftovers.
    pub(super) fn signal_children(&mut self, stop_signals: &BTreeMap<i32, Signal>) {
        let own = nix::unistd::getpid().as_raw();
        let is_first = self.first.is_none();
        let children = if is_first {
            let all = self
                .first
                .insert(proc::descendants_of(own).unwrap_or_default());
            ready_to_stop(all.iter().filter(|it| it.parent == own).copied().collect())
        } else {
            children_to_stop(own)
        };
        for process in children {
            let custom = stop_signals.get(&process.session).filter(|_| is_first);
            if is_first && proc::discards_signal(process.pid, *custom.unwrap_or(&Signal::SIGTERM)) {
                self.unhandled = Some(process);
            }
            match custom {
                Some(signal) => self.send_stop_signal(&process, *signal),
                None => self.signal_once(&process, Signal::SIGTERM),
            }
        }
        self.stop_unhandled();
    }

    /// Acts as if the stop signal had terminated process 1: signals its children, and kills it once they have exited.
    /// Killing it earlier would kill them too.
    fn stop_unhandled(&mut self) {
        let Some(process) = self.unhandled else {
            return;
        };
        let mut children = children_to_stop(process.pid);
        let first = self.first.as_deref().unwrap_or_default();
        children.retain(|child| first.iter().any(|it| it.pid == child.pid));
        if children.is_empty() {
            proc::signal(&process, Signal::SIGKILL);
        }
        for child in children {
            self.signal_once(&child, Signal::SIGTERM);
        }
    }

    /// Signals a process and, if it is a shell, its commands. SIGTERM kills a shell and so leaves its commands to the
    /// next round, but a waiting shell survives SIGINT and SIGQUIT. The children of other programs are not signaled: a
    /// server stops its own workers.
    fn send_stop_signal(&mut self, process: &ProcessStat, signal: Signal) {
        let commands = is_shell(process.pid).then(|| children_to_stop(process.pid));
        // A shell starts background commands with SIGINT and SIGQUIT ignored.
        let is_leader = process.pid == process.session;
        let is_immune =
            !is_leader && commands.is_none() && ignores_signal(process.pid, signal as i32);
        self.signal_once(process, if is_immune { Signal::SIGTERM } else { signal });
        for command in commands.into_iter().flatten() {
            self.send_stop_signal(&command, signal);
        }
    }

    /// Signals all remaining descendants that existed at the first signal.
    pub(super) fn signal_all(&mut self) {
        for process in self.first.clone().unwrap_or_default() {
            self.signal_once(&process, Signal::SIGTERM);
        }
    }

    fn signal_once(&mut self, process: &ProcessStat, signal: Signal) {
        let id = (process.pid, process.start_ticks);
        if !process.is_zombie && self.signaled.insert(id) {
            // A stopped process cannot handle the signal.
            proc::signal_in_order(process, &[signal, Signal::SIGCONT]);
        }
    }

    /// Kills all descendants of this process, in any session. The supervisor repeats this until none is left.
    pub(super) fn kill_all(&mut self) {
        let own = nix::unistd::getpid().as_raw();
        let mut all = proc::descendants_of(own).unwrap_or_default();
        all.retain(|process| !process.is_zombie);
        if !all.is_empty() && !std::mem::replace(&mut self.has_killed, true) {
            journal::note(format_args!(
                "killing processes that did not exit: {}",
                describe(&all)
            ));
        }
        for process in &all {
            proc::signal(process, Signal::SIGKILL);
        }
    }
}

fn children_to_stop(parent: i32) -> Vec<ProcessStat> {
    ready_to_stop(proc::children_of(parent).unwrap_or_default())
}

/// Keeps the live children, except those that read the output of another one.
fn ready_to_stop(mut children: Vec<ProcessStat>) -> Vec<ProcessStat> {
    children.retain(|process| !process.is_zombie);
    if children.len() > 1 {
        let listeners = pipe_readers(&children);
        children.retain(|process| !listeners.contains(&process.pid));
    }
    children
}

/// Checks `argv[0]`, which is the interpreter for a script and is readable without privileges.
fn is_shell(pid: i32) -> bool {
    let arguments = kernel_file::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let program = arguments.split(|byte| *byte == 0).next();
    let name = program.and_then(|path| path.rsplit(|byte| *byte == b'/').next());
    SHELLS.iter().any(|shell| Some(shell.as_bytes()) == name)
}

/// Whether a process in `session` is still draining the output of its exited leader, from a pipe that has no other
/// writer and will therefore reach EOF. Right after the leader's exit (`is_early`) every process counts, as it may not
/// have set up its pipe yet.
pub(super) fn is_draining_output(session: i32, is_early: bool) -> bool {
    let own = nix::unistd::getpid().as_raw();
    let mut left = proc::children_of(own).unwrap_or_default();
    left.retain(|process| process.session == session && !process.is_zombie);
    let writes_to = |pipe: &PathBuf, reader: i32| {
        let others = left.iter().filter(|it| it.pid != reader);
        let mut ends = others.flat_map(|it| [1, 2].map(|end| proc::pipe_of(it.pid, end)));
        ends.any(|end| end.as_ref() == Some(pipe))
    };
    left.iter().any(|it| {
        is_early || proc::pipe_of(it.pid, 0).is_some_and(|pipe| !writes_to(&pipe, it.pid))
    })
}

/// Returns the members of `processes` that read the output of another member. If `tee` exited first, a terminating
/// program would lose its final output or fail to write it. Processes that only form a cycle of pipes are not included.
fn pipe_readers(processes: &[ProcessStat]) -> BTreeSet<i32> {
    let mut readers = BTreeMap::<PathBuf, Vec<i32>>::new();
    for process in processes {
        if let Some(pipe) = proc::pipe_of(process.pid, 0) {
            readers.entry(pipe).or_default().push(process.pid);
        }
    }
    let mut readers_of = BTreeMap::<i32, Vec<i32>>::new();
    if !readers.is_empty() {
        for process in processes {
            let pipes = [1, 2].map(|descriptor| proc::pipe_of(process.pid, descriptor));
            let found = pipes
                .into_iter()
                .flatten()
                .filter_map(|it| readers.get(&it));
            let others = found.flatten().copied().filter(|pid| *pid != process.pid);
            readers_of.entry(process.pid).or_default().extend(others);
        }
    }
    let all_readers: BTreeSet<i32> = readers_of.values().flatten().copied().collect();
    let is_first = |pid: &i32| !all_readers.contains(pid);
    let first: BTreeSet<i32> = readers_of.keys().copied().filter(is_first).collect();
    let next = |writer| readers_of.remove(&writer).unwrap_or_default();
    &proc::reachable(first.clone(), next) - &first
}

/// Lists the first few processes by name and PID.
fn describe(processes: &[ProcessStat]) -> String {
    let name = |process: &ProcessStat| {
        let name = kernel_file::read_text(format!("/proc/{}/comm", process.pid));
        format!("{} ({})", name.unwrap_or_default().trim(), process.pid)
    };
    let mut names: Vec<String> = processes.iter().take(LISTED_MAX).map(name).collect();
    if processes.len() > LISTED_MAX {
        names.push(format!("{} more", processes.len() - LISTED_MAX));
    }
    names.join(", ")
}
