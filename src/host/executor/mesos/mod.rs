//! Runs the executor under an Apache Mesos agent.
//!
//! The agent starts it without `--task-dir` in the task directory, which Mesos calls the sandbox. It does not
//! daemonize: the agent terminates the executor with its container, and recovers it after a restart. The order arrives
//! over the agent's API, and status updates return the same way; the checkpoint is still written, for the observer.

mod agent_link;
mod assignment;
mod container;
mod disk_limit;
mod event_stream;
mod run_directory;
mod users;

pub(super) use agent_link::{AgentLink, AgentOrder, EnvironmentError};
pub(super) use disk_limit::DiskLimit;

use super::flags::ExecutorFlags;
use super::os::{interest, wait_ready};
use super::root::ImageSpec;
use super::{journal, linger, paths};
use aurora_base::clock;
use aurora_model::TaskState;
use aurora_protocol::order::Order;
use serde_json::Value;
use std::fs;
use std::io;

/// The variable that a Mesos agent sets for its executors.
pub(super) const VARIABLE: &str = "MESOS_AGENT_ENDPOINT";
/// The executor's directory, which is not the working directory in a Docker container.
const SANDBOX_VARIABLE: &str = "MESOS_SANDBOX";

/// A task whose file system this process has entered.
pub(super) struct Task {
    pub(super) order: Order,
    pub(super) image: Option<ImageSpec>,
}

/// Waits for one of the link's sockets.
fn wait(link: &AgentLink) {
    let mut fds: Vec<_> = link.fds().map(interest).collect();
    wait_ready(&mut fds, link.deadline());
}

/// Subscribes, waits for the task and prepares it. Returns `None` if no task will arrive, or after reporting its
/// failure.
pub(super) fn receive_task(link: &mut AgentLink, flags: &ExecutorFlags) -> Option<Task> {
    let mut host = String::new();
    loop {
        for order in link.poll(clock::now()) {
            match order {
                AgentOrder::Subscribed { hostname } => host = hostname,
                AgentOrder::Kill | AgentOrder::ShutDown => return None,
                AgentOrder::Launch(info) => {
                    let task = prepare(&info, &host, flags);
                    return task.inspect_err(|reason| fail(link, reason)).ok();
                }
            }
        }
        wait(link);
    }
}

fn prepare(info: &Value, host: &str, flags: &ExecutorFlags) -> Result<Task, String> {
    let order = assignment::order(info, host, flags)?;
    let prepare_directory = || -> io::Result<()> {
        if let Some(directory) = std::env::var_os(SANDBOX_VARIABLE) {
            std::env::set_current_dir(directory)?;
        }
        run_directory::prepare(&std::env::current_dir()?, &order, info)?;
        fs::write(paths::ORDER, order.encode())
    };
    prepare_directory().map_err(|error| format!("Cannot prepare the sandbox: {error}"))?;
    // ORDER: enable lingering before entering the container, which hides the host's systemd files.
    if linger::applies_to(&order.identity)
        && let Err(message) = linger::enable(&order.identity.user)
    {
        journal::note(format_args!("{message}"));
    }
    let image = container::enter(&order, info)?;
    Ok(Task { order, image })
}

/// Reports that the task cannot start, and waits for the acknowledgement.
pub(super) fn fail(link: &mut AgentLink, reason: &str) {
    link.report(TaskState::Failed, Some(reason), None, None);
    while !link.is_done() {
        link.poll(clock::now());
        if !link.is_done() {
            wait(link);
        }
    }
}
