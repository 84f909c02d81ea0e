//! The files that the task of a backup job shares with its agent.

use super::config::HostConfig;
use super::data_store::{self, id_ranges};
use super::directory::TaskDirectory;
use aurora_base::tagged::Decoder;
use aurora_executor::backup::{EXCHANGE, ORDER, RESTORED, RESULT};
use aurora_executor::root::BackupAccess;
use aurora_model::{Backup, BackupRecord, TaskState, Volume, VolumeMode};
use aurora_protocol::order::{Identity, Order};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Path, PathBuf};

const RESULT_BYTES_MAX: u64 = 1 << 10;

/// The task can write to some files in it, but cannot replace them.
pub(super) fn exchange(task: &TaskDirectory) -> PathBuf {
    task.path().join("backup")
}

pub(super) fn give(path: &Path, user: &Identity) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    lchown(path, user.is_switched.then_some(user.uid), None)
}

/// Creates the files of a backup's task, and adds their mounts. Blocks.
pub(super) fn create_files(
    config: &HostConfig,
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
    let program = (&config.executor_path, Backup::PROGRAM, VolumeMode::ReadOnly);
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
    // The executor mounts the volume in `unmapped` with an ID map. A restore must not get that mount, through which it
    // could create files owned by the host's root.
    let is_read_only = order.runtime.incoming().is_none();
    Some(BackupAccess {
        ids,
        unmapped: (is_read_only && data_store::has_engine_owners(&path, ids)).then_some(path),
    })
}

fn read_result(task: &TaskDirectory) -> Option<Vec<u8>> {
    let file = File::open(exchange(task).join(RESULT)).ok()?;
    let mut bytes = Vec::new();
    file.take(RESULT_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Returns the result of a terminated task, if it was a backup.
pub(super) fn results(task: &TaskDirectory) -> BTreeMap<u64, BackupRecord> {
    let read = || {
        let bytes = read_result(task).filter(|it| it != RESTORED)?;
        let record = Decoder::message(&bytes).finish().ok()?;
        Some((
            task.read_order().ok()??.data_claims.values().next()?.id,
            record,
        ))
    };
    read().into_iter().collect()
}

/// Returns the order of a terminated task whose restore has failed, so that no other task continues with its incomplete
/// directories.
pub(super) fn failed_restore(task: &TaskDirectory, state: TaskState) -> Option<Order> {
    let order = task.read_order().ok()??;
    // A failed move keeps its partial copy, so that the next attempt can resume.
    if !order.runtime.kind().is_restore() {
        return None;
    }
    let has_failed = match order.runtime.backup {
        Some(_) => read_result(task).is_none_or(|it| it != RESTORED),
        None => state == TaskState::Failed,
    };
    has_failed.then_some(order)
}
