//! Controls the packaged services through systemd if it is running, and otherwise through the init scripts.

use aurora_base::init_script::{self, has_systemd};
use std::process::{Command, Stdio};

pub(crate) const AGENT: &str = "aurora-agent";
pub(crate) const SCHEDULER: &str = "aurora-scheduler";

/// Stops the services and waits for them to exit. Tasks keep running.
pub(super) fn stop(services: &[&str]) -> Result<(), String> {
    control(&["stop"], services)
}

/// Starts the services that are not running. Does not wait until they are ready.
pub(super) fn start(services: &[&str]) -> Result<(), String> {
    control(&["start", "--no-block"], services)
}

/// Sets whether the services start at boot. The init scripts stay enabled, and check the worker marker instead.
pub(super) fn set_enabled(services: &[&str], is_enabled: bool) -> Result<(), String> {
    if !has_systemd() || services.is_empty() {
        return Ok(());
    }
    let action = if is_enabled { "enable" } else { "disable" };
    // Enabling reloads systemd, which is slow.
    let has_state = |service: &&str| {
        run(vec![systemctl(&["is-enabled", "--quiet"], &[service])]).is_ok() == is_enabled
    };
    if services.iter().all(has_state) {
        return Ok(());
    }
    run(vec![systemctl(&[action], services)])
}

/// Returns the location of a service's log, for messages.
pub(super) fn log_hint(service: &str) -> String {
    match service {
        _ if has_systemd() => format!("'journalctl -u {service}'"),
        AGENT => "/var/log/thermos/aurora-agent.log".to_owned(),
        _ => "/var/log/aurora/aurora-scheduler.log".to_owned(),
    }
}

fn systemctl(args: &[&str], services: &[&str]) -> Command {
    let mut command = Command::new("systemctl");
    let units = services.iter().map(|it| format!("{it}.service"));
    command.args(args).args(units);
    command
}

fn control(args: &[&str], services: &[&str]) -> Result<(), String> {
    if has_systemd() {
        return run(vec![systemctl(args, services)]);
    }
    let script = |service: &&str| {
        let mut command = Command::new(init_script::path(service));
        command.args(args.first());
        command
    };
    run(services.iter().map(script).collect())
}

/// Runs the commands concurrently, because an init script takes 1.5 s to start a daemon.
fn run(mut commands: Vec<Command>) -> Result<(), String> {
    let spawn = |command: &mut Command| {
        let command = command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(Stdio::piped()).spawn()
    };
    let children: Vec<_> = commands.iter_mut().map(spawn).collect();
    let mut result = Ok(());
    for (command, child) in commands.iter().zip(children) {
        let cause = match child.and_then(std::process::Child::wait_with_output) {
            Ok(output) if output.status.success() => continue,
            Ok(output) => {
                let stderr = String::from_utf8_lossy(&output.stderr);
                format!("{}: {}", output.status, stderr.trim())
            }
            Err(error) => error.to_string(),
        };
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let words: Vec<_> = words.map(|it| it.to_string_lossy()).collect();
        result = result.and(Err(format!("'{}' failed: {cause}", words.join(" "))));
    }
    result
}
