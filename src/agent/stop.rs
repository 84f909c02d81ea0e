//! Stops all tasks before the agent exits.

use super::host::TaskHost;
use super::session::Drain;
use crate::timeouts;
use async_channel::Receiver;
use aurora_base::clock;
use aurora_model::TaskReport;
use aurora_net::rt::{self, Shutdown, ShutdownTrigger};
use futures_lite::FutureExt;
use std::collections::BTreeSet;
use std::time::Duration;

/// Closes the session after `exit`. At host shutdown, first stops all tasks and lets the session report them.
pub(super) async fn before_exit(
    exit: Shutdown,
    drain: &Drain,
    host: &TaskHost,
    kill_timeout: Duration,
    session: ShutdownTrigger,
) {
    exit.wait().await;
    if drain.is_host_shutting_down() {
        for report in host.reports() {
            host.set_kill_reason(&report.task, "The host is shutting down.");
        }
        kill_all(host, kill_timeout).await;
        // The host forgets a task once the scheduler has stored its terminal state.
        let acknowledged = async {
            while !host.reports().is_empty() {
                rt::sleep(timeouts::KILL_ALL_POLL_INTERVAL).await;
            }
        };
        if rt::timeout(timeouts::SHUTDOWN_ACKNOWLEDGEMENT, acknowledged)
            .await
            .is_err()
        {
            log::warn!(
                "no scheduler acknowledged the stopped tasks; they are reported after the next start"
            );
        }
    }
    session.fire();
}

/// Kills all tasks once neither the session nor the forwarder's supervisor runs.
pub(super) async fn after_session(
    host: &TaskHost,
    reports: &Receiver<TaskReport>,
    timeout: Duration,
) {
    host.exposed_tasks().set_applied(None);
    let discard = async { while reports.recv().await.is_ok() {} };
    kill_all(host, timeout).or(discard).await;
}

/// Kills all tasks, including those that arrive in the meantime, and waits until they have exited.
async fn kill_all(host: &TaskHost, timeout: Duration) {
    let started = clock::now();
    let mut killed = BTreeSet::new();
    loop {
        let mut alive = host.reports();
        alive.retain(|report| !report.state.is_terminal());
        let elapsed = clock::now().since(started);
        if alive.is_empty() {
            return log::info!("killed {} tasks in {elapsed:?}", killed.len());
        }
        if elapsed > timeout {
            return log::error!("{} tasks did not exit within {timeout:?}", alive.len());
        }
        for report in alive {
            if killed.insert(report.task.clone())
                && let Err(error) = host.kill(&report.task).await
            {
                log::debug!("{error}");
            }
        }
        rt::sleep(timeouts::KILL_ALL_POLL_INTERVAL).await;
    }
}
