//! Finds and kills the processes that a dead executor left behind.
//!
//! A process belongs to the task if its environment names the sandbox, which the executor sets and children inherit; or
//! if it is in a session that the executor recorded and whose ID has not been reused; or if it descends from such a
//! process. A PID alone proves nothing, because PIDs are reused.

use aurora_executor::os::proc::{self, ProcessStat};
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The criteria that identify the processes of one task.
#[derive(Clone, Debug)]
pub(crate) struct OrphanProcesses {
    sandbox: PathBuf,
    markers: [Vec<u8>; 2],
    /// Session leaders and when they started, in clock ticks since boot.
    sessions: BTreeMap<i32, u64>,
    /// Start time of the executor; no older process belongs to the task.
    since_ticks: u64,
}

impl OrphanProcesses {
    /// Describes the processes of the task in `sandbox`, whose executor started at `since_ticks` and recorded these
    /// `sessions`.
    pub(crate) fn new(sandbox: &Path, sessions: BTreeMap<i32, u64>, since_ticks: u64) -> Self {
        let marker = |name: &str| {
            [
                name.as_bytes(),
                b"=",
                sandbox.as_os_str().as_encoded_bytes(),
            ]
            .concat()
        };
        Self {
            sandbox: sandbox.to_owned(),
            markers: ["HOME", aurora_executor::paths::SANDBOX_VARIABLE].map(marker),
            sessions,
            since_ticks,
        }
    }

    /// Sends SIGKILL to all processes of the task, and returns their number.
    ///
    /// # Errors
    ///
    /// `/proc` cannot be read.
    pub(crate) fn kill(&self) -> io::Result<usize> {
        let all = proc::all()?;
        let roots = all.iter().filter(|it| self.is_ours(it, &all));
        let targets = proc::with_descendants(&all, roots.map(|it| it.pid).collect());
        let own = std::process::id();
        let targets: Vec<&ProcessStat> = all
            .iter()
            .filter(|it| targets.contains(&it.pid) && !it.is_zombie)
            .filter(|it| u32::try_from(it.pid) != Ok(own))
            .collect();
        for process in &targets {
            proc::signal(process, Signal::SIGKILL);
        }
        Ok(targets.len())
    }

    fn is_ours(&self, process: &ProcessStat, all: &[ProcessStat]) -> bool {
        if process.start_ticks < self.since_ticks || process.is_zombie {
            return false;
        }
        self.is_marked(process.pid) || self.is_in_session(process, all)
    }

    fn is_marked(&self, pid: i32) -> bool {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environment
            .split(|byte| *byte == 0)
            .any(|pair| self.markers.iter().any(|it| it == pair))
    }

    fn is_in_session(&self, process: &ProcessStat, all: &[ProcessStat]) -> bool {
        let Some(started) = self.sessions.get(&process.session) else {
            return false;
        };
        match all.iter().find(|it| it.pid == process.session) {
            Some(leader) => leader.start_ticks == *started,
            // The session ID may have been reused, so the working directory must also match.
            None => fs::read_link(format!("/proc/{}/cwd", process.pid))
                .is_ok_and(|directory| directory.starts_with(&self.sandbox)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Child, Command};

    /// Spawns a session leader with this `HOME`.
    fn leader(home: &Path) -> (Child, ProcessStat) {
        let mut command = Command::new("setsid");
        let child = command.args(["sleep", "1000"]).env("HOME", home).spawn();
        let child = child.unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        loop {
            // Wait for the exec to complete: the name changes before the environment.
            let read = |name: &str| fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap();
            let is_named = read("comm").trim() == "sleep";
            let has_home = read("environ").contains(&format!("HOME={}", home.display()));
            match proc::stat(pid) {
                Some(stat) if is_named && has_home => return (child, stat),
                _ => std::thread::yield_now(),
            }
        }
    }

    /// Whether a process with this `HOME` is killed by these criteria.
    fn is_found(home: &Path, of: impl FnOnce(&ProcessStat) -> OrphanProcesses) -> bool {
        let (mut child, stat) = leader(home);
        let found = of(&stat).kill().unwrap();
        let is_alive = child.try_wait().unwrap().is_none() && found == 0;
        child.kill().unwrap();
        child.wait().unwrap();
        !is_alive
    }

    #[test]
    fn process_is_matched_by_home_or_session_not_by_pid() {
        let (ours, other) = (Path::new("/no/such/sandbox"), Path::new("/no/other"));
        let none = BTreeMap::new;
        // Matched by `HOME`, unless it is older than the executor.
        let since = |home, later: u64| {
            is_found(home, |it| {
                OrphanProcesses::new(ours, none(), it.start_ticks + later)
            })
        };
        assert!(since(ours, 0));
        assert!(!since(ours, 1));
        assert!(!since(other, 0));
        // Matched by session, if the leader's start time is the recorded one.
        let started = |later: u64| {
            is_found(other, |it| {
                let sessions = BTreeMap::from([(it.pid, it.start_ticks + later)]);
                OrphanProcesses::new(ours, sessions, it.start_ticks)
            })
        };
        assert!(started(0));
        assert!(!started(1));
    }
}
