//! This program as an executor of an Apache Mesos agent.
//!
//! The agent starts it in the task's directory, which it calls the sandbox, without any argument of ours. There is
//! nothing to detach from: the agent ends the executor with its container, and finds it again after a restart. The
//! order comes over the agent's API, and states go back the same way; the checkpoint is written all the same, for
//! the observer.

mod agent_link;
mod assignment;
mod event_stream;
mod run_directory;
mod users;

pub(super) use agent_link::{AgentLink, AgentOrder, EnvironmentError};

use super::flags::ExecutorFlags;
use super::os::{interest, wait_ready};
use super::paths;
use aurora_base::clock;
use aurora_model::TaskState;
use aurora_protocol::order::Order;
use std::fs;
use std::io;
use std::path::Path;

/// The variable that a Mesos agent sets for its executors.
pub(super) const VARIABLE: &str = "MESOS_AGENT_ENDPOINT";

/// Waits for one of the link's sockets.
fn wait(link: &AgentLink) {
    let mut fds: Vec<_> = link.fds().map(interest).collect();
    wait_ready(&mut fds, link.deadline());
}

/// Subscribes and waits for the task. `None` if there will be none, or it cannot be run and the agent knows why.
pub(super) fn take_order(link: &mut AgentLink, flags: &ExecutorFlags) -> io::Result<Option<Order>> {
    let mut machine = String::new();
    loop {
        for order in link.poll(clock::now()) {
            match order {
                AgentOrder::Subscribed { hostname } => machine = hostname,
                AgentOrder::Kill | AgentOrder::ShutDown => return Ok(None),
                AgentOrder::Launch(info) => match assignment::order(&info, &machine, flags) {
                    Ok(order) => {
                        run_directory::prepare(Path::new("."), &order.identity, &info)?;
                        fs::write(paths::ORDER, order.encode())?;
                        return Ok(Some(order));
                    }
                    Err(why) => {
                        link.report(TaskState::Failed, Some(&why), None);
                        finish(link);
                        return Ok(None);
                    }
                },
            }
        }
        wait(link);
    }
}

/// Waits until the agent has acknowledged everything.
pub(super) fn finish(link: &mut AgentLink) {
    while !link.is_done() {
        link.poll(clock::now());
        if !link.is_done() {
            wait(link);
        }
    }
}
