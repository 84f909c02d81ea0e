//! The cgroups and resource limits that an executor applies to itself before it claims its task.
//!
//! The agent could apply them between fork and exec, but forking a large agent costs more than the rest of a launch.
//! The agent therefore spawns without forking, and the executor applies them.

use super::paths::{CGROUP_FILES_VARIABLE as CGROUP_FILES, LIMITS_VARIABLE as LIMITS};
use crate::root::named;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::ffi::{OsStr, OsString};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// Resource limits of a process; `None` inherits the agent's limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessLimits {
    /// Maximum number of open files.
    pub open_files: Option<u64>,
    /// Maximum number of processes and threads of the user.
    pub processes_of_user: Option<u64>,
    /// Whether core dumps are allowed.
    pub allows_core_dumps: bool,
    /// Whether the OOM killer prefers this task when the host runs out of memory. Current executors read this from
    /// their order; older ones need it here.
    pub is_preferred_oom_victim: bool,
}

impl ProcessLimits {
    /// Returns the limits to set, never above this process's own.
    ///
    /// # Errors
    ///
    /// This process's own limits cannot be read.
    pub fn resolve(&self) -> io::Result<Vec<(Resource, u64)>> {
        let mut limits = Vec::new();
        for (resource, limit) in [
            (Resource::RLIMIT_NOFILE, self.open_files),
            (Resource::RLIMIT_NPROC, self.processes_of_user),
            (
                Resource::RLIMIT_CORE,
                (!self.allows_core_dumps).then_some(0),
            ),
        ] {
            if let Some(limit) = limit {
                let (_, hard) = getrlimit(resource)?;
                limits.push((resource, limit.min(hard)));
            }
        }
        Ok(limits)
    }

    fn encode(&self) -> String {
        let number = |name: &str, value: Option<u64>| value.map(|it| format!("{name}={it}"));
        let all = [
            number("files", self.open_files),
            number("processes", self.processes_of_user),
            self.allows_core_dumps.then(|| "cores=1".to_owned()),
            self.is_preferred_oom_victim
                .then(|| "first_to_go=1".to_owned()),
        ];
        all.into_iter().flatten().collect::<Vec<_>>().join(",")
    }

    fn decode(text: &str) -> Option<Self> {
        let mut limits = Self::default();
        for pair in text.split(',').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=')?;
            let value = value.parse().ok()?;
            match name {
                "cores" => limits.allows_core_dumps = value == 1,
                "first_to_go" => limits.is_preferred_oom_victim = value == 1,
                "files" => limits.open_files = Some(value),
                "processes" => limits.processes_of_user = Some(value),
                _ => return None,
            }
        }
        Some(limits)
    }
}

/// Returns the environment variables that pass the cgroups and limits to an executor.
pub fn to_environment(
    cgroup_files: &[PathBuf],
    limits: &ProcessLimits,
) -> [(&'static str, OsString); 2] {
    let cgroup_files: Vec<&[u8]> = cgroup_files
        .iter()
        .map(|it| it.as_os_str().as_bytes())
        .collect();
    [
        (CGROUP_FILES, OsString::from_vec(cgroup_files.join(&b'\n'))),
        (LIMITS, OsString::from(limits.encode())),
    ]
}

/// Joins the cgroups and sets the limits that the agent passed in the environment. If there are none, a wrapper has
/// already applied them.
///
/// # Errors
///
/// Joining a cgroup or setting a limit failed; the task must not run.
pub fn enter() -> io::Result<()> {
    let cgroup_files = std::env::var_os(CGROUP_FILES).unwrap_or_default();
    let cgroup_files = cgroup_files.as_bytes().split(|byte| *byte == b'\n');
    for file in cgroup_files.filter(|file| !file.is_empty()) {
        let file = Path::new(OsStr::from_bytes(file));
        let opened = OpenOptions::new().write(true).open(file);
        let mut file = opened.map_err(named(file))?;
        // `0` means the calling process, which is single-threaded.
        file.write_all(b"0")?;
    }
    let Some(limits) = std::env::var_os(LIMITS) else {
        return Ok(());
    };
    let limits = limits.to_str().and_then(ProcessLimits::decode);
    let limits = limits.ok_or_else(|| io::Error::other(format!("invalid value for {LIMITS}")))?;
    for (resource, limit) in limits.resolve()? {
        setrlimit(resource, limit, limit)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_round_trip_and_invalid_input_is_rejected() {
        for limits in [
            ProcessLimits::default(),
            ProcessLimits {
                open_files: Some(7),
                processes_of_user: Some(u64::MAX),
                allows_core_dumps: true,
                is_preferred_oom_victim: true,
            },
        ] {
            assert_eq!(ProcessLimits::decode(&limits.encode()), Some(limits));
        }
        for bad in ["files", "files=", "files=-1", "other=1"] {
            assert_eq!(ProcessLimits::decode(bad), None, "{bad}");
        }
    }
}
