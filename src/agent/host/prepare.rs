//! Prepares a task before its executor starts: files for the sandbox, and the wrapper if the cluster has one.

use super::container;
use super::data_access;
use super::local_task::{Cancel, LocalTask, Prepared, Watcher, report};
use super::{builds, ports, wrapper};
use crate::fetch::{self, FetchJob, RETRY_DELAY, TaskFiles, Unpacked};
use aurora_base::clock;
use aurora_executor::paths;
use aurora_executor::secrets::Secrets;
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::FutureExt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A longer download is reported, because the scheduler times out a task that stays ASSIGNED.
const SLOW_DOWNLOAD: Duration = Duration::from_secs(2);
/// How long a task waits for a fixed port, and the interval between checks.
const FIXED_PORT_TIMEOUT: Duration = Duration::from_secs(5);
const FIXED_PORT_INTERVAL: Duration = Duration::from_millis(20);

/// Provides everything that the order requires. Can be repeated after any interruption.
pub(super) async fn prepare(
    task: &LocalTask,
    secrets: &Secrets,
    watcher: Watcher,
) -> io::Result<Prepared> {
    let directory = task.directory.clone();
    let order = rt::unblock(move || directory.read_order()).await?;
    let corrupt = || io::Error::other("the task's order file is corrupt");
    let order = Box::new(order.ok_or_else(corrupt)?);
    super::lingering::prepare(
        &task.shared.lingering,
        &task.id,
        &order,
        task.directory.path(),
    )
    .await;
    let fetched = task.directory.path().join(paths::FETCHED);
    let has_files = !order.uris.is_empty() || !order.runtime.files.is_empty();
    if has_files && !fetched.exists() {
        match fetch_files(task, &order).await {
            None => return Ok(Prepared::Killed),
            Some(Err(message)) => return Ok(Prepared::Failed(message)),
            Some(Ok(unpacked)) => task.directory.mark_fetched(&unpacked)?,
        }
    }
    if let Some(end) = container::prepare(task, &order).await {
        return Ok(end);
    }
    if let Some(end) = builds::prepare(task, &order, secrets, watcher).await {
        return Ok(end);
    }
    // After the downloads, during which another program may take a port.
    if let Some(end) = claim_ports(task, &order).await {
        return Ok(end);
    }
    if let Some(end) = claim_fixed_ports(task, &order).await {
        return Ok(end);
    }
    task.shared.exposed.add(&task.id, &order, &task.directory);
    if !order.ports.is_empty() || !order.runtime.job_targets().is_empty() {
        task.shared.exposed.wait_until_applied().await;
    }
    // Last, so that a task that fails earlier does not pin its instance.
    if let Some(end) = data_access::prepare(task, &order).await {
        return Ok(end);
    }
    if order.wrapper.is_none() {
        return Ok(Prepared::Ready(order));
    }
    let directory = task.directory.clone();
    let staged = rt::unblock(move || {
        let wrapper_dir = directory.path().join(paths::WRAPPER);
        // A wrapper started by a previous agent must not start a second executor.
        let killed = directory.while_unstarted(|| wrapper::kill(&wrapper_dir))?;
        killed.transpose()?;
        let staged = wrapper::stage(&wrapper_dir, &order);
        Ok::<_, io::Error>(match staged {
            Ok(()) => Prepared::Ready(order),
            Err(message) => Prepared::Failed(message),
        })
    });
    staged.await
}

/// Reserves the task's ports. Returns the task's outcome if another program holds one.
async fn claim_ports(task: &LocalTask, order: &Order) -> Option<Prepared> {
    let ports = ports::host_ports(order);
    if ports.is_empty() {
        return None;
    }
    let (monitor, id) = (task.shared.ports.clone(), task.id.clone());
    let port = rt::unblock(move || monitor.claim(&id, ports)).await.err()?;
    task.shared
        .with(&task.id, |entry| entry.has_port_conflict = true);
    Some(Prepared::Lost(format!(
        "Port {port} is in use by another program on {}. The task will be rescheduled with different ports.",
        order.hostname
    )))
}

/// Waits until the forwarder and the previous task have closed the task's fixed ports. Returns the task's outcome if
/// one stays in use.
async fn claim_fixed_ports(task: &LocalTask, order: &Order) -> Option<Prepared> {
    let fixed: Vec<u16> = order.runtime.fixed_ports().collect();
    task.shared.ports.reserve_fixed(&task.id, fixed.clone());
    let all = [fixed.clone(), task.shared.ports.take_back(&task.id, order)].concat();
    let deadline = clock::now() + FIXED_PORT_TIMEOUT;
    loop {
        let port = all.iter().find(|port| ports::is_listening(**port))?;
        if task.killed_at().is_some() {
            return Some(Prepared::Killed);
        }
        if clock::now() >= deadline {
            // The task may not need a port that it only takes back.
            fixed.contains(port).then_some(())?;
            return Some(Prepared::Failed(format!(
                "Port {port}, the target of Expose, is in use by another program on {}. Find it with \
                 \"sudo ss -ltnp 'sport = :{port}'\" and stop it, or make the task listen on another port.",
                order.hostname
            )));
        }
        task.wait_or_woken(FIXED_PORT_INTERVAL).await;
    }
}

/// Fetches the order's files. Returns `None` if the task is killed in the meantime.
async fn fetch_files(task: &LocalTask, order: &Order) -> Option<Result<Unpacked, String>> {
    let cancel = Cancel(Arc::default());
    let owner = if task.shared.builds.contains(&task.directory) {
        // The result is kept, so earlier inputs are not needed again.
        Some(format!("builds of {}", order.role))
    } else {
        let job = format!("{}/{}/{}", order.role, order.environment, order.job);
        order.runtime.temporary.is_none().then_some(job)
    };
    let job = FetchJob {
        sandbox: task.directory.sandbox(),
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
        retry_delay: RETRY_DELAY,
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
        Some(done.map_err(|error| error.to_string()))
    };
    let killed = async {
        task.wait_for_kill().await;
        None
    };
    let slow = async {
        if !order.runtime.files.is_empty() {
            rt::sleep(SLOW_DOWNLOAD).await;
            report(task, order, "Downloading and unpacking Files.".to_owned()).await;
        }
        std::future::pending().await
    };
    work.or(killed).or(slow).await
}
