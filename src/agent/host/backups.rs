//! Serves the task of a backup job: its files, its result, and its command in a task of the directory's owner.

use super::data_store::{self, id_ranges};
use super::directory::TaskDirectory;
use super::host::TaskHost;
use super::shared::Shared;
use crate::calls::{CommandProcess, Streams};
use crate::containers::{ExecSocket, send_streams};
use aurora_base::tagged::Decoder;
use aurora_executor::backup::{self, EXCHANGE, ORDER, RESULT, SOCKET};
use aurora_executor::root::BackupAccess;
use aurora_model::{Backup, BackupRecord, TaskId, TaskState, Volume, VolumeMode};
use aurora_net::rt;
use aurora_protocol::order::{Identity, Order};
use aurora_protocol::task_calls::Work;
use futures_lite::{AsyncReadExt, AsyncWriteExt};
use smol::Async;
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks for an owner that is starting, as during a deploy or after a reboot.
const OWNER_CHECKS: u32 = 30;
const RESULT_BYTES_MAX: u64 = 1 << 10;

/// The task can write to some files in it, but cannot replace them.
fn exchange(task: &TaskDirectory) -> PathBuf {
    task.path().join("backup")
}

fn give(path: &Path, user: &Identity) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    lchown(path, user.is_switched.then_some(user.uid), None)
}

/// Creates the files of a backup's task, and adds their mounts. Blocks.
pub(super) fn create_files(
    shared: &Shared,
    task: &TaskDirectory,
    order: &mut Order,
) -> io::Result<()> {
    if order.runtime.backup.is_none() {
        return Ok(());
    }
    let directory = exchange(task);
    super::layout::create_directory(&directory, 0o755).map_err(io::Error::other)?;
    for (name, bytes) in [(ORDER, order.encode()), (RESULT, Vec::new())] {
        fs::write(directory.join(name), bytes)?;
        give(&directory.join(name), &order.identity)?;
    }
    let program = (
        &shared.config.executor_path,
        Backup::PROGRAM,
        VolumeMode::ReadOnly,
    );
    for (outside, inside, mode) in [program, (&directory, EXCHANGE, VolumeMode::ReadWrite)] {
        order.mounts.push(Volume {
            host_path: outside.display().to_string(),
            container_path: inside.to_owned(),
            mode,
        });
    }
    Ok(())
}

/// Returns `None` on a host that cannot run images. Blocks.
pub(super) fn access(data_dir: &Path, order: &Order) -> Option<BackupAccess> {
    if !nix::unistd::Uid::effective().is_root() {
        return None;
    }
    let ids = id_ranges::assign(data_dir, &order.role).ok()?;
    let path = data_store::store::path_of(data_dir, order, order.runtime.data.first()?);
    Some(BackupAccess {
        ids,
        unmapped: data_store::has_engine_owners(&path, ids).then_some(path),
    })
}

/// Returns the result of a terminated task, if it was a backup.
pub(super) fn results(task: &TaskDirectory) -> BTreeMap<u64, BackupRecord> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(exchange(task).join(RESULT))
            .ok()?
            .take(RESULT_BYTES_MAX)
            .read_to_end(&mut bytes)
            .ok()?;
        let record = Decoder::message(&bytes).finish().ok()?;
        Some((
            task.read_order().ok()??.data_claims.values().next()?.id,
            record,
        ))
    };
    read().into_iter().collect()
}

/// Whether the command of the task `backup` runs in the task `other`.
fn is_owner(backup: &Order, other: &Order) -> bool {
    let job = match (backup.runtime.incoming(), other.runtime.incoming()) {
        (None, None) if other.runtime.temporary.is_none() => Some(&other.job),
        (Some(own), Some(theirs)) if own.id == theirs.id && other.runtime.backup.is_none() => {
            other.runtime.incoming_owner()
        }
        _ => return false,
    };
    job == backup.runtime.backed_up().map(|(owner, _)| owner)
        && (&backup.role, &backup.environment, backup.instance)
            == (&other.role, &other.environment, other.instance)
}

/// Blocks.
fn find_owner(shared: &Shared, backup: &Order) -> Option<Order> {
    let running = shared
        .all_reports()
        .into_iter()
        .filter(|it| it.has_data && it.state == TaskState::Running);
    let mut orders = running.filter_map(|it| {
        TaskDirectory::of(&shared.tasks_dir, &it.task)
            .read_order()
            .ok()?
    });
    orders.find(|it| is_owner(backup, it))
}

impl TaskHost {
    /// Accepts the requests of a backup's task until it ends.
    pub(super) fn serve_backup(&self, task: &TaskId, directory: &TaskDirectory) {
        let listen = || {
            let order = directory.read_order()?.ok_or(io::ErrorKind::NotFound)?;
            let socket = ExecSocket::bind(&exchange(directory), SOCKET)?;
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
                match rt::timeout(CHECK_INTERVAL, socket.listener.accept()).await {
                    Ok(Ok((stream, _))) => {
                        if let Err(error) = host.run_for_backup(&order, &stream).await {
                            // The first byte takes the place of the streams.
                            (&stream)
                                .write_all(format!("!{error}").as_bytes())
                                .await
                                .unwrap_or_default();
                        }
                    }
                    Ok(Err(_)) => rt::sleep(CHECK_INTERVAL).await,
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
            rt::sleep(CHECK_INTERVAL).await;
        }
        Err(io::Error::other("It has no running task on this host."))
    }

    async fn run_for_backup(
        &self,
        order: &Order,
        mut stream: &Async<UnixStream>,
    ) -> io::Result<()> {
        let Backup { dump, restore, .. } = *order.runtime.backup.clone().unwrap_or_default();
        let command = if order.runtime.incoming().is_some() {
            restore
        } else {
            dump
        };
        let command = command.ok_or_else(|| io::Error::other("The Backup has no such command."))?;
        let owner = self.wait_for_owner(order).await?;
        let (host, task) = (self.clone(), TaskId::new(&owner.task));
        // A temporary task ends after it.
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
