//! Fetches the `Files` and URIs of a task.

use super::local_task::{Cancel, LocalTask, Prepared, report};
use crate::fetch::{self, FetchJob, TaskFiles, Unpacked};
use crate::timeouts;
use aurora_executor::layout::SandboxLayout;
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::FutureExt;
use std::path::PathBuf;
use std::sync::Arc;

/// Fetches the order's files into `sandbox`. The error is the task's outcome.
pub(super) async fn fetch_files(
    task: &LocalTask,
    order: &Order,
    sandbox: PathBuf,
) -> Result<Unpacked, Prepared> {
    let cancel = Cancel(Arc::default());
    let owner = if task.shared.builds.contains(&task.directory) {
        // A role's builds replace each other's cached inputs: once a result is stored, its inputs are not needed.
        Some(format!("builds of {}", order.role))
    } else {
        let job = format!("{}/{}/{}", order.role, order.environment, order.job);
        order.runtime.temporary.is_none().then_some(job)
    };
    let job = FetchJob {
        sandbox,
        layout: SandboxLayout::of(order),
        identity: order.identity.clone(),
        uris: order.uris.clone(),
        files: TaskFiles {
            role: order.role.clone(),
            owner,
            bundles: order.runtime.files.clone(),
            source: task.shared.config.bundles.clone(),
            scratch: task.directory.path().to_owned(),
        },
        disk_mb: if order.runtime.burst.disk {
            0
        } else {
            order.disk_mb
        },
        retry_delay: timeouts::FETCH_RETRY_DELAY,
        cache: task.shared.cache.clone(),
        is_cancelled: cancel.0.clone(),
    };
    let work = async {
        let permit = task.shared.fetch_permit(&order.role).await;
        let fetched = rt::unblock(move || {
            let done = fetch::fetch(&job);
            // Release the permit only now, even after a cancellation, because the fetch has occupied a thread until
            // here.
            drop(permit);
            done
        });
        let done = fetched.await;
        done.map_err(|error| Prepared::Failed(error.to_string()))
    };
    let killed = async {
        task.wait_for_kill().await;
        Err(Prepared::Killed)
    };
    let slow = async {
        if !order.runtime.files.is_empty() {
            rt::sleep(timeouts::SLOW_DOWNLOAD).await;
            report(task, order, "Downloading and unpacking Files.".to_owned()).await;
        }
        std::future::pending().await
    };
    work.or(killed).or(slow).await
}
