//! Prepares a task before its executor starts: files for the sandbox, and the wrapper if the cluster has one.

use super::build_steps::Steps;
use super::builds::Builder;
use super::container;
use super::data_access;
use super::local_task::{LocalTask, Prepared, Watcher};
use super::uploads::fetch_files;
use super::{ports, release, wrapper};
use crate::timeouts;
use aurora_base::clock;
use aurora_executor::layout::SandboxLayout;
use aurora_executor::paths;
use aurora_executor::secrets::Secrets;
use aurora_model::TaskKind;
use aurora_net::rt;
use aurora_protocol::order::Order;
use std::borrow::Cow;
use std::io;

/// Provides everything that the order requires. Can be repeated after any interruption.
pub(super) async fn prepare(
    task: &LocalTask,
    secrets: &Secrets,
    watcher: Watcher,
) -> io::Result<Prepared> {
    while task.shared.config.settings.is_awaited() {
        if task.killed_at().is_some() {
            return Ok(Prepared::Killed);
        }
        task.wait_or_woken(timeouts::SETTINGS_POLL_INTERVAL).await;
    }
    provide(task, secrets, watcher).await
}

async fn provide(task: &LocalTask, secrets: &Secrets, watcher: Watcher) -> io::Result<Prepared> {
    let directory = task.directory.clone();
    let order = rt::unblock(move || directory.read_order()).await?;
    let corrupt = || io::Error::other("the task's order file is corrupt");
    let order = Box::new(order.ok_or_else(corrupt)?);
    if order.runtime.kind().installs() {
        return data_access::prepare(task, &order).await.ok_or_else(corrupt);
    }
    super::lingering::prepare(
        &task.shared.lingering,
        &task.id,
        &order,
        task.directory.path(),
    )
    .await;
    let builder = Builder {
        task,
        order: &order,
        secrets,
        watcher,
    };
    if let Some(end) = fill_sandbox(&builder).await? {
        return Ok(end);
    }
    if let Err(end) = container::prepare(task, &order).await {
        return Ok(end);
    }
    if let Some(end) = provide_build(&builder).await {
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
    let has_ports = !order.ports.is_empty() || !order.runtime.job_targets().is_empty();
    if has_ports || order.runtime.closes_other_ports || super::exposed::has_other_uids(&order) {
        task.shared.exposed.wait_until_applied().await;
    }
    // Last, so that a task that fails earlier does not pin its instance.
    if let Some(end) = provide_data(&builder).await {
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

/// Provides the uploads, unless that is left to the build steps. Returns an outcome only if the task must not start.
async fn fill_sandbox(builder: &Builder<'_>) -> io::Result<Option<Prepared>> {
    let Builder { task, order, .. } = *builder;
    let shares_uploads = builder.shares_uploads().await;
    let mut own = Cow::Borrowed(order);
    // Without a mount namespace, the links to a kept working directory replace all files of the sandbox.
    let is_replaced = order.runtime.kept_workdir().is_some()
        && SandboxLayout::of(order).fixed_sandbox().is_none();
    if shares_uploads || is_replaced {
        own.to_mut().runtime.files.clear();
    }
    let has_files = !own.uris.is_empty() || !own.runtime.files.is_empty();
    if has_files && !task.directory.path().join(paths::FETCHED).exists() {
        match fetch_files(task, &own, task.directory.sandbox()).await {
            Ok(unpacked) => task.directory.mark_fetched(&unpacked)?,
            Err(end) => return Ok(Some(end)),
        }
    }
    if shares_uploads && !order.runtime.has_build_steps() {
        return Ok(builder.provide_uploads().await.err().map(|it| it.0));
    }
    Ok(None)
}

/// Returns the task's outcome if its executor is not to start.
async fn provide_build(builder: &Builder<'_>) -> Option<Prepared> {
    let order = builder.order;
    if order.runtime.kind() == TaskKind::Probe {
        return Some(finish_probe(builder.task, order));
    }
    if order.runtime.has_build_steps() && !order.is_build_step {
        return builder
            .supervise(Box::pin(Steps::new(builder).provide()))
            .await;
    }
    builder
        .supervise(builder.link_outputs(order.runtime.build.as_ref()?))
        .await
}

/// Returns the task's outcome if it does not get its data directories.
async fn provide_data(builder: &Builder<'_>) -> Option<Prepared> {
    if let Err(end) = Box::pin(release::stage_initial_data(builder)).await {
        return Some(end.0);
    }
    if let Some(end) = data_access::prepare(builder.task, builder.order).await {
        return Some(end);
    }
    Box::pin(release::prepare_kept_workdir(builder))
        .await
        .err()
        .map(|it| it.0)
}

fn finish_probe(task: &LocalTask, order: &Order) -> Prepared {
    // A listener on an exposed port is no conflict: the forwarder releases the port when a task needs it.
    let exposed = task.shared.ports.exposed().all;
    for port in order.runtime.job_targets() {
        if !exposed.contains(&port) && ports::is_listening(port) {
            return Prepared::Failed(format!(
                "Port {port}, the target of Expose, is in use by another program."
            ));
        }
    }
    Prepared::Finished("The host can start the job.".to_owned())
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
    let deadline = clock::now() + timeouts::FIXED_PORT;
    loop {
        let port = all.iter().find(|port| ports::is_listening(**port))?;
        if task.killed_at().is_some() {
            return Some(Prepared::Killed);
        }
        if clock::now() >= deadline {
            // Only a busy fixed port fails the task. It may never listen on a port from `take_back`.
            fixed.contains(port).then_some(())?;
            if ports::is_edge(order) {
                return Some(Prepared::Failed(format!(
                    "Another program uses port {port} on {}. If it is Caddy's own service, run \
                     'sudo systemctl disable --now caddy' there; \"sudo ss -ltnp 'sport = :{port}'\" names it.",
                    order.hostname
                )));
            }
            return Some(Prepared::Failed(format!(
                "Port {port}, the target of Expose, is in use by another program on {}. Find it with \
                 \"sudo ss -ltnp 'sport = :{port}'\" and stop it, or make the task listen on another port.",
                order.hostname
            )));
        }
        task.wait_or_woken(timeouts::FIXED_PORT_POLL_INTERVAL).await;
    }
}
