//! Provides the result of a job's `Build` before the executor of a task starts.
//!
//! A build runs as a task that only this agent knows, so it gets the user, image, cgroup and logs of any other. Its
//! directory is named after everything that determines the result, and never moves, because shebangs contain its path.

use super::build_store::{self, BuildStore, order};
use super::directory::{History, TaskDirectory};
use super::local_task::{LocalTask, Prepared, Watcher, report};
use super::shared::Shared;
use aurora_base::missing::MissingOk;
use aurora_base::{clock, durable, format};
use aurora_executor::checkpoint::TaskStateRecord;
use aurora_executor::confined::{Root, as_user, open_as_owner};
use aurora_executor::secrets::Secrets;
use aurora_model::{Build, Exit, TaskId, TaskState};
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::FutureExt;
use futures_lite::future::Boxed;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Marks a task whose output is that of its build.
const WAITED: &str = "building";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Each report counts as progress toward the deadline of an update.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Links the outputs of the order's build into the sandbox, after building them if necessary. Returns the task's
/// outcome if its executor is not to start.
pub(super) async fn prepare(
    task: &LocalTask,
    order: &Order,
    secrets: &Secrets,
    watcher: Watcher,
) -> Option<Prepared> {
    let build = order.runtime.build.as_ref()?;
    let store = &task.shared.builds;
    store.add_user(&task.id, order);
    let directory = store.directory(&order.build_key);
    let provided = async {
        if let Some(end) = provide(task, order, secrets, watcher, &directory).await? {
            return Ok(Some(end));
        }
        if order
            .runtime
            .temporary
            .as_ref()
            .is_some_and(|it| it.is_build)
        {
            return Ok(Some(Prepared::Finished("The build is ready.".to_owned())));
        }
        fs::remove_file(task.directory.path().join(WAITED)).missing_ok()?;
        let (user, outputs) = (order.identity.clone(), build.outputs.clone());
        let (from, to) = (directory.sandbox(), task.directory.sandbox());
        let link = move |output: &String| {
            let entry = Root::beneath(&to)?.entry_with_parents(Path::new(output))?;
            entry.create_symlink(&from.join(output))
        };
        rt::unblock(move || as_user(&user, || outputs.iter().try_for_each(link))).await?;
        Ok(None)
    };
    let failed = |error: io::Error| Some(Prepared::Failed(format!("Build failed: {error}")));
    provided.await.unwrap_or_else(failed)
}

/// Returns the directory with the log of a task's build, if that belongs to the logs of `process` or of all processes.
pub(crate) fn log_directory(
    task: &TaskDirectory,
    order: &Order,
    process: Option<&str>,
) -> Option<TaskDirectory> {
    let is_wanted = process.map_or_else(
        || task.path().join(WAITED).exists(),
        |it| it == Build::PROCESS,
    );
    let work_dir = task.path().ancestors().nth(2)?;
    (is_wanted && order::is_key(&order.build_key))
        .then(|| BuildStore::new(work_dir).directory(&order.build_key))
}

/// Waits until the build is complete. One of the tasks that need it runs it; if that is killed, another starts over.
async fn provide(
    task: &LocalTask,
    order: &Order,
    secrets: &Secrets,
    watcher: Watcher,
    directory: &TaskDirectory,
) -> io::Result<Option<Prepared>> {
    let (store, key) = (&task.shared.builds, &order.build_key);
    if !store.is_claimed(key) && build_store::is_built(directory) {
        return Ok(None);
    }
    let waited = task.directory.path().join(WAITED);
    let work = async {
        let _claim = loop {
            if let Some(claim) = store.claim(key) {
                break claim;
            }
            if task.killed_at().is_some() {
                return Ok(Some(Prepared::Killed));
            }
            File::create(&waited)?;
            task.wait_or_woken(POLL_INTERVAL).await;
        };
        if build_store::is_built(directory) {
            return Ok(None);
        }
        // The tasks that waited for a build share its failure.
        let failure = directory
            .read_verdict()?
            .filter(|it| it.state == TaskStateRecord::Failed);
        if let Some(failure) = failure.filter(|it| waited.exists() && it.at_ms >= order.taken_at_ms)
        {
            return Ok(failure.message.map(Prepared::Failed));
        }
        discard(&task.shared, directory, watcher).await?;
        File::create(&waited)?;
        run(task, order, secrets, watcher, directory).await
    };
    let progress = async {
        let start = clock::now();
        report(task, order, "Building.".to_owned()).await;
        loop {
            rt::sleep(REPORT_INTERVAL).await;
            let time = format::duration(clock::now().since(start));
            report(task, order, format!("Building for {time}.")).await;
        }
    };
    work.or(progress).await
}

async fn run(
    task: &LocalTask,
    parent: &Order,
    secrets: &Secrets,
    watcher: Watcher,
    directory: &TaskDirectory,
) -> io::Result<Option<Prepared>> {
    let order = order::derive(parent, &directory.sandbox());
    let id = TaskId::new(&order.task);
    let (shared, own) = (task.shared.clone(), directory.clone());
    let order = rt::unblock(move || shared.builds.create(&own, &order).map(|()| order)).await?;
    task.shared.limiter.begin(&id, &order, &directory.sandbox());
    task.shared.exposed.add_build(&id, parent).await;
    let watched = watch(&task.shared, &id, directory, secrets.clone(), watcher);
    let killed = async {
        task.wait_for_kill().await;
        task.shared.kill(&id);
        std::future::pending().await
    };
    let (state, message) = watched.or(killed).await;
    let cause = match (state, missing_output(parent, directory)) {
        (TaskState::Finished, None) => None,
        _ if task.killed_at().is_some() => return Ok(Some(Prepared::Killed)),
        (TaskState::Finished, Some(output)) => Some(format!(
            "Its command did not create '{output}'. Set `output` to a path that it creates in its working directory."
        )),
        (TaskState::Failed, _) => Some(message),
        _ => {
            return Ok(Some(Prepared::Lost(format!(
                "Build interrupted. {message}"
            ))));
        }
    };
    let directory = directory.clone();
    rt::unblock(move || {
        let Some(cause) = cause else {
            // An image gets a read-only mount instead.
            if !order.container.has_image() {
                as_user(&order.identity, || make_read_only(directory.sandbox()))?;
            }
            // DURABILITY: the marker must not outlive any file of the result.
            rustix::fs::syncfs(File::open(directory.path())?)?;
            return durable::write(directory.path(), build_store::BUILT, &[]).map(|()| None);
        };
        let message = format!("Build failed. {cause}");
        directory.store_verdict(None, TaskState::Failed, &message)?;
        Ok(Some(Prepared::Failed(message)))
    })
    .await
}

fn missing_output<'o>(order: &'o Order, directory: &TaskDirectory) -> Option<&'o String> {
    let open = |path: &String| open_as_owner(&directory.sandbox(), Path::new(path));
    let mut outputs = order.runtime.build.iter().flat_map(|it| &it.outputs);
    outputs.find(|it| open(it).is_err_and(|error| error.kind() == io::ErrorKind::NotFound))
}

/// Otherwise `pip install` in one task would change every job that shares the build, and every later version.
fn make_read_only(top: PathBuf) -> io::Result<()> {
    let mut pending = vec![top];
    while let Some(path) = pending.pop() {
        let meta = path.symlink_metadata()?;
        if meta.is_dir() {
            pending.extend(fs::read_dir(&path)?.flatten().map(|it| it.path()));
        }
        if !meta.is_symlink() {
            let mut permissions = meta.permissions();
            permissions.set_readonly(true);
            // A hard link may belong to another user.
            fs::set_permissions(&path, permissions).unwrap_or_default();
        }
    }
    Ok(())
}

/// Registers the task of a build. The future runs it to its end.
fn watch(
    shared: &Arc<Shared>,
    id: &TaskId,
    directory: &TaskDirectory,
    secrets: Secrets,
    watcher: Watcher,
) -> Boxed<(TaskState, String)> {
    let (shared, id, directory) = (shared.clone(), id.clone(), directory.clone());
    let woken = shared.register(&id, &directory, clock::wall());
    Box::pin(async move {
        let Some(woken) = woken else {
            shared.exposed.remove(&id);
            return (TaskState::Lost, String::new());
        };
        let task = LocalTask {
            shared: shared.clone(),
            id: id.clone(),
            directory,
            woken,
            history: History::default(),
        };
        watcher(task, secrets).await;
        let end = shared.with(&id, |entry| {
            let report = &entry.report;
            let message = match report.exit {
                Some(Exit::Status(status)) => format!("Its command exited with status {status}."),
                _ => report.message.clone().unwrap_or_default(),
            };
            (report.state, message)
        });
        shared.remove(&id);
        end.unwrap_or((TaskState::Lost, String::new()))
    })
}

/// Removes a claimed build. One that a previous agent started may still be running.
async fn discard(
    shared: &Arc<Shared>,
    directory: &TaskDirectory,
    watcher: Watcher,
) -> io::Result<()> {
    if let Some(order) = directory.read_order()? {
        let id = TaskId::new(&order.task);
        let watched = watch(shared, &id, directory, Secrets::default(), watcher);
        shared.kill(&id);
        watched.await;
    }
    let directory = directory.clone();
    rt::unblock(move || directory.remove()).await
}

/// Removes the builds that no job is likely to need again.
pub(super) async fn collect(shared: Arc<Shared>, is_space_low: bool, watcher: Watcher) {
    let (store, host) = (&shared.builds, shared.clone());
    if !store.root.exists() {
        return;
    }
    let idle = rt::unblock(move || host.builds.idle()).await;
    for key in build_store::due(idle, clock::wall(), is_space_low) {
        // ORDER: a new user either is seen here, or sees the claim.
        if let Some(_claim) = store.claim(&key).filter(|_| !store.is_used(&key))
            && let Err(error) = discard(&shared, &store.directory(&key), watcher).await
        {
            log::warn!("cannot remove build {key}: {error}");
        }
    }
}
