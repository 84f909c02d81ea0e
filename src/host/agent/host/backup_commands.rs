//! Runs the dump or restore command of a backup job in a task of the directory's owner.

use super::backups::{exchange, give};
use super::directory::TaskDirectory;
use super::host::TaskHost;
use super::sandboxes::is_service;
use super::shared::Shared;
use crate::calls::{CommandProcess, Streams};
use crate::containers::send_streams;
use crate::files::PrivateSocket;
use crate::timeouts;
use aurora_executor::backup::{self, SOCKET};
use aurora_model::{TaskId, TaskKind, TaskState};
use aurora_net::rt;
use aurora_protocol::order::Order;
use aurora_protocol::task_calls::Work;
use futures_lite::{AsyncReadExt, AsyncWriteExt};
use smol::Async;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

/// Checks for an owner that is starting, as during a deploy or after a reboot.
const OWNER_CHECKS: u32 = 30;

/// Whether the task `other` belongs to the job that owns the data directory, and can run the command of the task
/// `backup`.
fn is_owner(backup: &Order, other: &Order) -> bool {
    let job = match (backup.runtime.incoming(), other.runtime.incoming()) {
        (None, None) if other.runtime.temporary.is_none() => Some(&other.job),
        (Some(own), Some(theirs)) if own.id == theirs.id && other.runtime.backup.is_none() => {
            other.runtime.incoming_owner()
        }
        _ => return false,
    };
    job == backup.runtime.backed_up().map(|(owner, _)| owner)
}

/// Whether the task `other` belongs to a job that shares the data directory of the task `backup`.
fn shares_directory(backup: &Order, other: &Order) -> bool {
    let mut shared = other.runtime.shared_data();
    other.runtime.temporary.is_none() && shared.any(|it| Some(it) == backup.runtime.backed_up())
}

/// Returns the task in which the backup's command runs. If several tasks qualify, the first job by name wins. Blocks.
fn find_owner(shared: &Shared, backup: &Order) -> Option<Order> {
    let runtime = &backup.runtime;
    let wants_sharer =
        runtime.kind() == TaskKind::Backup && runtime.backup.iter().any(|it| it.runs_in_sharer);
    let mut candidates = Vec::new();
    for report in shared.all_reports() {
        let directory = TaskDirectory::of(&shared.tasks_dir, &report.task);
        if report.has_data
            && report.state == TaskState::Running
            && let Ok(Some(other)) = directory.read_order()
            && (&backup.role, &backup.environment, backup.instance)
                == (&other.role, &other.environment, other.instance)
        {
            let fits = if wants_sharer {
                shares_directory(backup, &other) && is_service(&directory)
            } else {
                is_owner(backup, &other)
            };
            candidates.extend(fits.then_some(other));
        }
    }
    candidates.into_iter().min_by(|a, b| a.job.cmp(&b.job))
}

impl TaskHost {
    /// Accepts the requests of a backup's task until it ends.
    pub(super) fn serve_backup(&self, task: &TaskId, directory: &TaskDirectory) {
        let listen = || {
            let order = directory.read_order()?.ok_or(io::ErrorKind::NotFound)?;
            let socket = PrivateSocket::bind(&exchange(directory), SOCKET)?;
            give(&exchange(directory).join(SOCKET), &order.identity)?;
            io::Result::Ok((order, socket))
        };
        let (order, socket) = match listen() {
            Ok(opened) => opened,
            Err(error) => return log::warn!("task {task}: cannot serve its commands: {error}"),
        };
        let (host, task) = (self.clone(), task.clone());
        let serve = async move {
            while host.shared.is_alive(&task) {
                match rt::timeout(timeouts::BACKUP_POLL_INTERVAL, socket.listener.accept()).await {
                    Ok(Ok((stream, _))) => {
                        if let Err(error) = host.run_for_backup(&order, &stream).await {
                            // The backup's task expects the streams with the first byte, so the
                            // message starts after a filler.
                            (&stream)
                                .write_all(format!("!{error}").as_bytes())
                                .await
                                .unwrap_or_default();
                        }
                    }
                    Ok(Err(_)) => rt::sleep(timeouts::BACKUP_POLL_INTERVAL).await,
                    Err(_) => {}
                }
            }
        };
        rt::spawn("backup", serve).detach();
    }

    async fn wait_for_owner(&self, order: &Order) -> io::Result<Order> {
        for _ in 0..OWNER_CHECKS {
            let (shared, order) = (self.shared.clone(), order.clone());
            if let Some(owner) = rt::unblock(move || find_owner(&shared, &order)).await {
                return Ok(owner);
            }
            rt::sleep(timeouts::BACKUP_POLL_INTERVAL).await;
        }
        Err(io::Error::other("It has no running task on this host."))
    }

    async fn run_for_backup(
        &self,
        order: &Order,
        mut stream: &Async<UnixStream>,
    ) -> io::Result<()> {
        let command = backup::dump_or_restore_command(order);
        let command = command.ok_or_else(|| io::Error::other("The Backup has no such command."))?;
        let owner = self.wait_for_owner(order).await?;
        let (host, task) = (self.clone(), TaskId::new(&owner.task));
        // If the owner is the temporary task of a restore, it ends once this guard is dropped.
        let _counted = self.count_command(&task);
        let work = Work::Run(backup::words(&owner, &command)?);
        let launch = rt::unblock(move || host.prepare_command(&task, work)).await?;
        let (own, theirs) = Streams::open(None, &launch.user)?;
        send_streams(
            stream,
            [&own.input, &own.outputs[0].1, &own.outputs[1].1].map(AsRawFd::as_raw_fd),
        )?;
        drop(own);
        let (process, exit) = CommandProcess::start(launch, None, theirs).await?;
        let hangup = async move { drop(stream.read(&mut [0]).await) };
        let status = process.wait(exit, hangup).await;
        stream
            .write_all(&[u8::try_from(status).unwrap_or(u8::MAX)])
            .await
    }
}
