//! Finds packaged daemons that should be running on this host but are not.

use super::{DAEMON_DOWN, UNREACHABLE, critical};
use aurora_base::init_script::{self, has_systemd};
use aurora_thrift::api::Problem;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

pub(super) const SCHEDULER: &str = "aurora-scheduler";
pub(super) const AGENT: &str = "aurora-agent";
/// Exists if the agent's package is installed.
const AGENT_STARTUP_SCRIPT: &str = "/usr/bin/aurora-agent-startup";

/// Disables the scheduler on a host that joined as a worker.
const WORKER_MARKER: &str = "/etc/aurora/joined/worker";

pub(super) fn stopped() -> Vec<Problem> {
    let is_expected = |name: &&str| *name == AGENT || !Path::new(WORKER_MARKER).exists();
    let check = if has_systemd() {
        check_unit
    } else {
        check_init_script
    };
    let expected = [SCHEDULER, AGENT].into_iter().filter(is_expected);
    expected
        .filter_map(|name| Some(down(name, &check(name)?)))
        .collect()
}

/// Reports this host's agent if it is installed but not running. This matters only if the cluster has no other agent.
pub(super) fn stopped_agent() -> Option<Problem> {
    if !Path::new(AGENT_STARTUP_SCRIPT).exists() || is_running(AGENT) {
        return None;
    }
    let mut problem = down(
        AGENT,
        "no other agent is connected, so no host can run a task",
    );
    if has_systemd() {
        problem.remedy = Some(format!("Run 'sudo systemctl enable --now {AGENT}'."));
    }
    Some(problem)
}

pub(super) fn down(name: &str, detail: &str) -> Problem {
    let remedy = if has_systemd() {
        format!("Read 'journalctl -u {name}' for the cause, then run 'systemctl start {name}'.")
    } else {
        let directory = if name == AGENT { "thermos" } else { "aurora" };
        format!(
            "Read /var/log/{directory}/{name}.log for the cause, then run '{} start'.",
            init_script::path(name).display()
        )
    };
    let summary = format!("{name} is not running on this host");
    Problem {
        subject_type: Some("daemon".to_owned()),
        subject: Some(name.to_owned()),
        ..critical(DAEMON_DOWN, &summary, detail, &remedy)
    }
}

pub(super) fn hung(address: &str) -> Problem {
    let restart = if has_systemd() {
        format!("systemctl restart {SCHEDULER}")
    } else {
        format!("{} restart", init_script::path(SCHEDULER).display())
    };
    critical(
        UNREACHABLE,
        &format!("{SCHEDULER} on this host is hung"),
        &format!("it listens at {address}, but does not respond"),
        &format!(
            "Run 'sudo {restart}'; running tasks continue. If it hangs again, look for a stalled disk or a lack \
             of memory in 'sudo dmesg'."
        ),
    )
}

fn check_unit(name: &str) -> Option<String> {
    let properties = "--property=LoadState,UnitFileState,ActiveState,SubState,Result";
    let mut command = Command::new("systemctl");
    command.args(["show", properties, &format!("{name}.service")]);
    let output = command.stdin(Stdio::null()).output().ok()?;
    unit_failure(&String::from_utf8_lossy(&output.stdout))
}

/// Describes a unit that has failed, or that is enabled but not running.
fn unit_failure(properties: &str) -> Option<String> {
    let get = |name: &str| {
        let mut pairs = properties.lines().filter_map(|it| it.split_once('='));
        pairs.find(|it| it.0 == name).map_or("", |it| it.1)
    };
    let state = match (get("ActiveState"), get("UnitFileState")) {
        _ if get("LoadState") != "loaded" => return None,
        _ if get("SubState").starts_with("auto-restart") => {
            "has exited and is waiting to be restarted"
        }
        ("failed", _) => "has failed",
        ("inactive", "enabled") => "is enabled, but stopped",
        _ => return None,
    };
    Some(format!("its unit {state} (result: {})", get("Result")))
}

fn check_init_script(name: &str) -> Option<String> {
    let links = fs::read_dir("/etc/rc3.d").ok()?.flatten();
    let mut links = links.filter_map(|it| it.file_name().into_string().ok());
    let is_enabled = links.any(|it| it.starts_with('S') && it.ends_with(name))
        && init_script::path(name).exists();
    (is_enabled && !is_running(name)).then(|| "its init script is enabled".to_owned())
}

/// Scans the process list, because other supervisors write no PID file.
fn is_running(name: &str) -> bool {
    // With hidepid, the processes of other users are invisible.
    let Ok(processes) = fs::metadata("/proc/1").and_then(|_| fs::read_dir("/proc")) else {
        return true;
    };
    let mut lines = processes
        .flatten()
        .filter_map(|it| fs::read(it.path().join("cmdline")).ok());
    lines.any(|line| is_command_of(name, &String::from_utf8_lossy(&line)))
}

/// Returns whether a command line is `aurora-NAME ...` or `aurora NAME ...`.
fn is_command_of(name: &str, cmdline: &str) -> bool {
    let mut words = cmdline.split('\0');
    let program = words.next().and_then(|it| it.rsplit('/').next());
    program == Some(name)
        || program == Some("aurora") && words.next() == name.strip_prefix("aurora-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enabled_or_failed_units_are_down() {
        for (state, is_down) in [
            ("loaded enabled active running", false),
            ("loaded enabled activating start", false),
            ("loaded disabled inactive dead", false),
            ("masked masked failed failed", false),
            ("not-found - inactive dead", false),
            ("loaded enabled inactive dead", true),
            ("loaded disabled failed failed", true),
            ("loaded enabled activating auto-restart", true),
        ] {
            let names = ["LoadState", "UnitFileState", "ActiveState", "SubState"];
            let lines = names.iter().zip(state.split(' '));
            let text: Vec<_> = lines
                .map(|(name, value)| format!("{name}={value}"))
                .collect();
            assert_eq!(unit_failure(&text.join("\n")).is_some(), is_down, "{state}");
        }
    }

    #[test]
    fn daemons_are_recognized_by_both_names() {
        assert!(is_command_of(AGENT, "/usr/sbin/aurora-agent\0-ip=::\0"));
        assert!(is_command_of(AGENT, "aurora\0agent\0"));
        assert!(!is_command_of(AGENT, "aurora\0doctor\0"));
        assert!(!is_command_of(AGENT, "less\0aurora-agent\0"));
    }
}
