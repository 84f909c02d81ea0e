//! `aurora-agent`: the daemon that runs tasks on this host.

use super::exit::Failure;
use super::flags::{AGENT_FLAGS, AgentPlan, Values, help};
use super::notify::Notifier;
use super::{hardening, logging, open_files, signals};
use aurora_agent::session::Drain;
use aurora_base::version;
use aurora_net::rt::{self, Shutdown};
use nix::sys::signal::Signal;
use std::io::Write;
use std::path::Path;

fn log_start(flags: &Values, work_dir: &Path) {
    log::info!(
        "starting aurora-agent {} with work directory {}",
        version::version(),
        work_dir.display()
    );
    for warning in flags.warnings() {
        log::warn!("{warning}");
    }
}

/// Runs the daemon until it receives a stop signal. Its tasks keep running.
///
/// # Errors
///
/// Returns a one-line message for the operator.
pub(crate) fn run(args: &[String], out: &mut dyn Write) -> Result<(), Failure> {
    let flags = Values::parse(AGENT_FLAGS, args)?.with_join_file()?;
    if flags.help {
        let purpose = "Runs tasks on this host for the configured schedulers.";
        write!(out, "{}", help("aurora-agent", purpose, AGENT_FLAGS))?;
        return Ok(());
    }
    if aurora_agent::is_init() {
        return match aurora_agent::run_as_init(args)? {
            0 => Ok(()),
            status => Err(Failure::with_status(
                format!("the agent exited with status {status}"),
                status,
            )),
        };
    }
    rt::limit_arenas();
    let plan = AgentPlan::new(&flags)?;
    let options = plan.options;
    let signals = signals::listen_also(&[Signal::SIGPWR, Signal::SIGUSR1, Signal::SIGUSR2])?;
    logging::start(plan.log_level)?;
    log_start(&flags, &options.host.work_dir);
    hardening::mask_secrets(&flags);
    open_files::raise();
    // Tasks inherit the agent's limit.
    if !options.host.limits.allows_core_dumps {
        hardening::disable_core_dumps();
    }
    // When a container's init process exits, all its other processes are killed anyway.
    let follows = plan.exits_with_parent && !aurora_agent::is_under_init();
    if follows && !signals::follow_parent() {
        return Ok(());
    }
    let (trigger, shutdown) = Shutdown::new();
    let notifier = Notifier::from_env();
    notifier.status("Recovering the tasks on this host");
    let leaving = notifier.clone();
    let drain = options.drain.clone();
    rt::spawn("signals", async move {
        while let Ok(signal) = signals.recv().await {
            match signal {
                Signal::SIGHUP => {}
                Signal::SIGUSR1 => set_draining(&drain, true),
                Signal::SIGUSR2 => set_draining(&drain, false),
                // No STOPPING notification: it would start systemd's stop timeout, which is too short for tasks.
                Signal::SIGPWR => {
                    log::info!("{signal}: the host is shutting down; stopping all tasks");
                    leaving.status("Stopping all tasks");
                    drain.begin_host_shutdown();
                    trigger.fire();
                }
                _ => {
                    log::info!("{signal}: stopping the agent");
                    leaving.stopping();
                    trigger.fire();
                }
            }
        }
    })
    .detach();
    // Ready without a scheduler: the agent supervises its tasks, and the scheduler may start later.
    let mut is_ready = false;
    let result = rt::block_on(aurora_agent::run(options, shutdown, |text| {
        if std::mem::replace(&mut is_ready, true) {
            notifier.status(text);
        } else {
            notifier.ready(text);
        }
    }));
    logging::flush();
    result.map_err(Failure::new)
}

/// Turns draining on or off. This is controlled by signals, because any task could connect to a port.
fn set_draining(drain: &Drain, on: bool) {
    if on {
        log::info!(
            "SIGUSR1: draining this host: no resources are offered, and its tasks keep running"
        )
    } else {
        log::info!("SIGUSR2: offering this host's resources again")
    }
    if let Err(error) = drain.set(on) {
        log::error!("the drain state will be lost when the agent restarts: {error}");
    }
}
