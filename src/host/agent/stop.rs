//! Stops all tasks before the agent exits.

use super::host::TaskHost;
use super::session::Drain;
use crate::timeouts;
use async_channel::Receiver;
use aurora_base::clock;
use aurora_model::{RuntimeConfig, TaskId, TaskReport, software};
use aurora_net::rt::{self, Shutdown, ShutdownTrigger};
use futures_lite::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Closes the session after `exit`. At host shutdown, first stops all tasks and lets the session report them.
pub(super) async fn close_session_on_exit(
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
pub(super) async fn kill_tasks_after_session(
    host: &TaskHost,
    reports: &Receiver<TaskReport>,
    timeout: Duration,
) {
    host.exposed_tasks().set_applied(None);
    let discard = async { while reports.recv().await.is_ok() {} };
    kill_all(host, timeout).or(discard).await;
}

/// The order in which tasks are stopped, so that each can still save its work. The `end-tasks` script reads the
/// numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StopGroup {
    WithoutData = 0,
    /// A task with data directories, such as a website with uploads, which may also use a database.
    WithData = 1,
    /// A task with data directories and a port that does not serve a website.
    Database = 2,
}

impl StopGroup {
    pub(crate) fn of(runtime: &RuntimeConfig) -> Self {
        let has_own_data = runtime.data.iter().any(|it| it.of.is_none());
        if !has_own_data || runtime.temporary.is_some() {
            Self::WithoutData
        } else if software::stops_as_database(runtime) {
            Self::Database
        } else {
            Self::WithData
        }
    }
}

/// Kills all tasks, including those that arrive in the meantime, and waits until they have exited. Even the last group
/// gets all of `timeout`.
async fn kill_all(host: &TaskHost, timeout: Duration) {
    let started = clock::now();
    host.exposed_tasks().skip_transfers();
    let groups = stop_groups(host).await;
    let group_of = |task: &TaskId| groups.get(task).copied().unwrap_or(StopGroup::WithoutData);
    let mut killed = BTreeSet::new();
    loop {
        let mut alive = host.reports();
        alive.retain(|report| !report.state.is_terminal());
        let elapsed = clock::now().since(started);
        let Some(mut due) = alive.iter().map(|it| group_of(&it.task)).min() else {
            return log::info!("killed {} tasks in {elapsed:?}", killed.len());
        };
        if elapsed >= timeouts::DATA_CLIENTS_STOP {
            due = StopGroup::Database;
        } else if elapsed >= timeouts::STATELESS_TASKS_STOP {
            due = due.max(StopGroup::WithData);
        }
        if elapsed > timeouts::DATA_CLIENTS_STOP + timeout {
            return log::error!("{} tasks did not exit within {elapsed:?}", alive.len());
        }
        for report in alive.iter().filter(|it| group_of(&it.task) <= due) {
            if killed.insert(report.task.clone())
                && let Err(error) = host.kill(&report.task).await
            {
                log::debug!("{error}");
            }
        }
        rt::sleep(timeouts::KILL_ALL_POLL_INTERVAL).await;
    }
}

/// Returns the group of each task that has opened data directories.
async fn stop_groups(host: &TaskHost) -> BTreeMap<TaskId, StopGroup> {
    let mut groups = BTreeMap::new();
    for report in host.reports().into_iter().filter(|it| it.has_data) {
        if let Some(runtime) = host.runtime(&report.task).await {
            groups.insert(report.task, StopGroup::of(&runtime));
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{DataDirectory, ExposedPort};

    #[test]
    fn website_images_are_distinguished_from_database_images() {
        for (name, target, is_public, expected) in [
            ("port80", Some(80), false, true),
            ("http", Some(3000), false, true),
            ("port3000", Some(3000), true, true),
            ("port3306", Some(3306), false, false),
            ("port5432", Some(5432), true, false),
            ("http", None, false, false),
        ] {
            let port = ExposedPort {
                name: name.to_owned(),
                port: 8000,
                is_public,
                check: None,
                uses_proxy_protocol: false,
                users: Vec::new(),
                drain_secs: 0,
                target,
                is_http: false,
            };
            let runtime = RuntimeConfig {
                data: vec![DataDirectory::new("d".to_owned(), None, None)],
                expose: vec![port],
                ..RuntimeConfig::default()
            };
            let is_website = StopGroup::of(&runtime) == StopGroup::WithData;
            assert_eq!(is_website, expected, "{runtime:?}");
        }
    }
}
