//! Opens the data directories of a task before it starts.

use super::data_store::store::{self, OpenError};
use super::data_store::transfer::Move;
use super::local_task::{LocalTask, Prepared, report};
use super::shared::Shared;
use crate::fetch::DataLink;
use crate::stop::StopGroup;
use crate::timeouts;
use aurora_base::sync::Mutex;
use aurora_base::{clock, durable};
use aurora_model::{TaskId, TaskKind};
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::FutureExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Marker file in a task directory: the task has opened its data directories. It holds the [`StopGroup`].
const OPENED: &str = "data";

/// Sets [`has_data`](aurora_model::TaskReport::has_data) for a task that has opened its directories.
pub(super) fn restore_flag(shared: &Shared, task: &TaskId, directory: &Path) {
    if directory.join(OPENED).exists() {
        shared.with(task, |entry| entry.report.has_data = true);
    }
}

/// Waits until the task is the only user of its directories. Returns the outcome if it cannot start.
pub(super) async fn prepare(task: &LocalTask, order: &Order) -> Option<Prepared> {
    if order.runtime.data.is_empty() {
        return None;
    }
    let (started, mut delay, mut reported) = (clock::now(), Duration::ZERO, String::new());
    let order = Arc::new(order.clone());
    let is_copy = order
        .runtime
        .incoming()
        .is_some_and(|it| it.copy_of.is_some());
    if is_copy || order.runtime.kind() == TaskKind::Move {
        return Some(receive(task, &order).await);
    }
    while task.killed_at().is_none() {
        let (shared, id, own) = (task.shared.clone(), task.id.clone(), order.clone());
        let directory = task.directory.path().to_owned();
        let opened = rt::unblock(move || {
            let is_alive = |it: &TaskId| shared.is_alive(it);
            if own.runtime.kind().installs() {
                return shared.data.install(&own, &directory, &is_alive);
            }
            shared.data.make_room(&own, &is_alive);
            shared.data.sync_copies(&own)?;
            shared.data.open(&own, &directory, &is_alive)?;
            // ORDER: before the executor starts. The marker sets `has_data` in the task's reports, without which the
            // scheduler may release the pin.
            let group = (StopGroup::of(&own.runtime) as u8).to_string();
            durable::write(&directory, OPENED, group.as_bytes())
                .map_err(store::failed(&directory))?;
            restore_flag(&shared, &id, &directory);
            Ok(())
        });
        let opened = opened.await;
        let waited = clock::now().since(started);
        let message = match opened {
            Ok(()) if order.runtime.kind().installs() => {
                return Some(Prepared::Finished("The data is in place.".to_owned()));
            }
            Ok(()) => return None,
            Err(OpenError::InUse(_)) if waited < timeouts::DATA_QUIET_WAIT => String::new(),
            Err(error @ OpenError::InUse(_)) => error.to_string(),
            // With a new pin, wait indefinitely: failing the task would release the pin, which the remedy needs.
            Err(error @ OpenError::Mismatch { .. })
                if waited < timeouts::DATA_MISSING || order.existing_data.is_empty() =>
            {
                error.to_string()
            }
            Err(error @ OpenError::Missing { .. }) if waited < timeouts::DATA_MISSING => {
                error.to_string()
            }
            Err(error) => return Some(Prepared::Failed(error.to_string())),
        };
        if !message.is_empty() && message != reported {
            log::warn!("task {}: {message}", task.id);
            report(task, &order, message.clone()).await;
            reported = message;
        }
        delay = timeouts::DATA_OPEN_BACKOFF.double(delay);
        task.wait_or_woken(delay).await;
    }
    Some(Prepared::Killed)
}

/// Copies the order's directories from their source, and reports the progress.
async fn receive(task: &LocalTask, order: &Arc<Order>) -> Prepared {
    let latest = Arc::new(Mutex::new(Some("Reading the original.".to_owned())));
    let (shared, own, progress) = (task.shared.clone(), order.clone(), latest.clone());
    let (link, directory) = (task.link(""), task.directory.clone());
    let work = rt::unblock(move || {
        let work = Move {
            store: &shared.data,
            order: &own,
            task_dir: directory.path(),
            link: &DataLink::new(link?),
            is_alive: &|it| shared.is_alive(it),
            progress: &|it| *progress.lock() = Some(it),
        };
        work.run()
    });
    let started = clock::now();
    let reporter = async {
        loop {
            let message = latest.lock().take();
            if let Some(message) = message {
                report(task, order, message).await;
            }
            // Report less often over time: each report is a replicated log entry, and their number per task is limited.
            rt::sleep(timeouts::DATA_QUIET_WAIT.max(clock::now().since(started) / 30)).await;
        }
    };
    match work.or(reporter).await {
        Ok(summary) => Prepared::Finished(summary),
        Err(_) if task.killed_at().is_some() => Prepared::Killed,
        Err(error) => Prepared::Failed(error.to_string()),
    }
}
