//! Data directories: they outlive tasks, sandboxes and the work directory.
//!
//! ```text
//! .id-ranges                                  the user IDs of each role's images
//! ROLE/ENVIRONMENT/JOB/INSTANCE/NAME/         the directory, owned by the task's user
//!                              /.user         the last task that opened the instance's directories
//!                              /.removed-*/   a directory that is being deleted
//! ```
//!
//! Only the agent can write to the parents of a directory, so root may use their paths.

mod copies;
pub(super) mod id_ranges;
mod sizes;
mod stamp;
mod store;
#[cfg(test)]
mod tests;
mod users;

pub(super) use store::DataStore;

use super::TaskHost;
use super::container;
use super::directory::TaskDirectory;
use super::local_task::{LocalTask, Prepared};
use super::shared::Shared;
use aurora_base::backoff::Backoff;
use aurora_base::{clock, durable};
use aurora_executor::isolation::IdRange;
use aurora_model::{TaskId, Volume, VolumeMode};
use aurora_net::rt;
use aurora_protocol::data::{DIRECTORIES_PER_REPORT, DataKey, DataOrder, DataReport};
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::OpenError;

/// Marker file in a task directory: the task has opened its data directories.
const OPENED: &str = "data";
/// Backoff between attempts to open the directories.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Shorter waits for the previous task are normal, and not reported.
const QUIET_WAIT: Duration = Duration::from_secs(1);
/// How long a task waits for a missing directory, which may be on a volume that is mounted late.
const MISSING_TIMEOUT: Duration = Duration::from_secs(30);
/// How long other orders wait for a listing or a deletion.
const ORDER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long they wait for the sizes of directories. The next survey reports those that take longer.
const SIZE_TIMEOUT: Duration = Duration::from_millis(100);
/// Minimum interval between surveys that change generations.
const MARK_PAUSE: Duration = Duration::from_secs(50);
/// Maximum length of an error in a report, in characters.
const ERROR_CHARS_MAX: usize = 1_000;

/// Adds the paths of the data directories to an order, and their mounts if it has an image.
pub(super) fn add_paths(order: &mut Order, root: &Path) {
    for directory in &order.runtime.data {
        let instance = store::parent_of(root, order, directory);
        let outside = instance.join(store::escape(&directory.name));
        let mut path = outside.display().to_string();
        if order.container.has_image() {
            let host_path = path.clone();
            path = directory.path.clone().unwrap_or(path);
            order.mounts.push(Volume {
                container_path: path.clone(),
                host_path,
                mode: VolumeMode::ReadWrite,
            });
        }
        order.data_paths.push((directory.name.clone(), path));
    }
}

/// Whether a path of the host is one of the order's own data directories, or a shared one that an image already owns.
pub(super) fn is_own(order: &Order, root: &Path, path: &Path, ids: Option<IdRange>) -> bool {
    let is_mapped = || {
        path.metadata()
            .is_ok_and(|found| ids.is_some_and(|it| it.ids().contains(&found.uid())))
    };
    let mut directories = order.runtime.data.iter();
    directories.any(|it| {
        path.parent() == Some(&store::parent_of(root, order, it))
            && (it.of.is_none() || is_mapped())
    })
}

/// Sets [`has_data`](aurora_model::TaskReport::has_data) for a task that has opened its directories.
pub(super) fn restore_flag(shared: &Shared, task: &TaskId, directory: &Path) {
    if directory.join(OPENED).exists() {
        shared.with(task, |entry| entry.report.has_data = true);
    }
}

fn is_alive(shared: &Shared, task: &TaskId) -> bool {
    let alive = shared.with(task, |entry| !entry.report.state.is_terminal());
    alive.unwrap_or(false)
}

/// Waits until the task is the only user of its directories. Returns the outcome if it cannot start.
pub(super) async fn prepare(task: &LocalTask, order: &Order) -> Option<Prepared> {
    if order.runtime.data.is_empty() {
        return None;
    }
    let (started, mut delay, mut reported) = (clock::now(), Duration::ZERO, String::new());
    let order = Arc::new(order.clone());
    while task.killed_at().is_none() {
        let (shared, id, own) = (task.shared.clone(), task.id.clone(), order.clone());
        let directory = task.directory.path().to_owned();
        let opened = rt::unblock(move || {
            shared
                .data
                .open(&own, &directory, &|it| is_alive(&shared, it))?;
            // ORDER: before the executor starts. Without it, the scheduler may release the pin.
            durable::write(&directory, OPENED, b"").map_err(store::failed(&directory))?;
            restore_flag(&shared, &id, &directory);
            Ok(())
        });
        let opened = opened.await;
        let waited = clock::now().since(started);
        let message = match opened {
            Ok(()) => return None,
            Err(OpenError::InUse(_)) if waited < QUIET_WAIT => String::new(),
            Err(error @ OpenError::InUse(_)) => error.to_string(),
            // A failure would release a new pin, which the remedy needs.
            Err(error @ OpenError::Mismatch { .. })
                if waited < MISSING_TIMEOUT || order.existing_data.is_empty() =>
            {
                error.to_string()
            }
            Err(error @ OpenError::Missing { .. }) if waited < MISSING_TIMEOUT => error.to_string(),
            Err(error) => return Some(Prepared::Failed(error.to_string())),
        };
        if !message.is_empty() && message != reported {
            log::warn!("task {}: {message}", task.id);
            container::report(task, &order, message.clone()).await;
            reported = message;
        }
        delay = RETRY.double(delay);
        task.wait_or_woken(delay).await;
    }
    Some(Prepared::Killed)
}

/// Outdates the copies that were made while a task ran, and returns the new generations for its terminal report.
pub(super) async fn close(task: &LocalTask) -> BTreeMap<u64, u64> {
    if task.shared.with(&task.id, |entry| entry.report.has_data) != Some(true) {
        return BTreeMap::new();
    }
    let (shared, id, directory) = (
        task.shared.clone(),
        task.id.clone(),
        task.directory.path().to_owned(),
    );
    let closed = rt::unblock(move || {
        let order = TaskDirectory::at(directory).read_order().ok()??;
        let instance = store::instance_of(&shared.config.data_dir, &order);
        for directory in order.runtime.data.iter().filter(|it| it.of.is_some()) {
            let owner = store::parent_of(&shared.config.data_dir, &order, directory);
            shared.data.advance(&owner, false, |_| true);
        }
        // Only a survey knows whether the feature level allows new identities.
        shared.data.advance(&instance, false, |last| *last == id);
        let records = users::LastUser::read(&instance)
            .ok()??
            .records
            .into_values();
        Some(records.map(|it| (it.id, it.generation)).collect())
    });
    rt::timeout(ORDER_TIMEOUT, closed)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()
}

impl TaskHost {
    /// Lists or deletes data directories.
    pub async fn data(&self, order: DataOrder) -> Vec<DataReport> {
        match order {
            DataOrder::List => self.list_data().await,
            DataOrder::Survey { marks } => self.survey_data(marks).await,
            DataOrder::Supersede { key, generation } => {
                let shared = self.shared.clone();
                let marked = rt::unblock(move || shared.data.supersede(&key, generation));
                rt::timeout(ORDER_TIMEOUT, marked).await.unwrap_or_default();
                Vec::new()
            }
            DataOrder::Remove(key) => {
                let error = self.remove_data(key.clone()).await.err();
                let error = error.map(|it| it.to_string().chars().take(ERROR_CHARS_MAX).collect());
                vec![DataReport::Removed { key, error }]
            }
        }
    }

    async fn survey_data(&self, marks: bool) -> Vec<DataReport> {
        let Some(mut marked_at) = self.shared.data.surveying.try_lock_arc() else {
            return Vec::new();
        };
        let shared = self.shared.clone();
        let survey = rt::unblock(move || {
            // On a full disk, a directory stays due, and each new generation causes another survey.
            if marks && marked_at.is_none_or(|it| clock::now().since(it) > MARK_PAUSE) {
                *marked_at = Some(clock::now());
                shared.data.mark(&|it| is_alive(&shared, it));
            }
            let copies = shared.data.survey();
            drop(marked_at);
            copies
        });
        let Ok(mut copies) = rt::timeout(ORDER_TIMEOUT, survey).await else {
            return Vec::new();
        };
        let paths = Vec::from_iter(copies.iter().map(|it| it.path.clone().into()));
        let (shared, (done, measured)) = (self.shared.clone(), async_channel::bounded(1));
        let measure = rt::unblock(move || {
            shared.data.sizes.refresh(paths.into_iter());
            done.try_send(()).is_ok()
        });
        rt::spawn("data-sizes", measure).detach();
        rt::timeout(SIZE_TIMEOUT, measured.recv())
            .await
            .map(drop)
            .unwrap_or_default();
        for copy in &mut copies {
            copy.size = self.shared.data.sizes.get(Path::new(&copy.path));
        }
        vec![DataReport::Copies(copies)]
    }

    async fn list_data(&self) -> Vec<DataReport> {
        let shared = self.shared.clone();
        let listed = rt::timeout(ORDER_TIMEOUT, rt::unblock(move || shared.data.list())).await;
        let Ok(keys) = listed else {
            log::warn!("listing the data directories timed out");
            return Vec::new();
        };
        let parts = keys.chunks(DIRECTORIES_PER_REPORT);
        parts.map(|it| DataReport::Found(it.to_vec())).collect()
    }

    async fn remove_data(&self, key: DataKey) -> Result<(), OpenError> {
        log::info!(
            "deleting data '{}' of {}/{}",
            key.name,
            key.job,
            key.instance
        );
        let shared = self.shared.clone();
        let retired = rt::unblock(move || shared.data.retire(&key, &|it| is_alive(&shared, it)));
        let instance = retired.await?;
        let (shared, (done, result)) = (self.shared.clone(), async_channel::bounded(1));
        let purge = rt::unblock(move || done.try_send(shared.data.purge(&instance)).is_ok());
        rt::spawn("data-purge", purge).detach();
        // Deleting a large tree is slow. It has already been renamed, so the deletion can finish in the background.
        match rt::timeout(ORDER_TIMEOUT, result.recv()).await {
            Ok(Ok(purged)) => purged,
            _ => Ok(()),
        }
    }

    /// Finishes the deletions that a previous agent started.
    pub(super) fn resume_data_removals(&self) {
        let shared = self.shared.clone();
        rt::spawn("data-purge", rt::unblock(move || shared.data.purge_all())).detach();
    }
}
