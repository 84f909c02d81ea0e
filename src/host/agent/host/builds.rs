//! Provides the result of a job's `Build` before the executor of a task starts.
//!
//! A build runs as a task that only this agent knows, so it gets the user, image, cgroup and logs of any other. Its
//! directory is named after everything that determines the result, and never moves, because shebangs contain its path.

use super::build_store::{self, BuildStore, Claim, Usage, order};
use super::directory::TaskDirectory;
use super::local_task::{LocalTask, Prepared, Watcher, report};
use super::shared::Shared;
use crate::timeouts;
use aurora_base::missing::MissingOk;
use aurora_base::{clock, format};
use aurora_executor::confined::{Root, as_user, open_as_owner};
use aurora_executor::layout::SandboxLayout;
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

/// The outcome of a task that does not get its build.
pub(super) struct Unbuilt(pub(super) Prepared);

impl From<io::Error> for Unbuilt {
    fn from(error: io::Error) -> Self {
        Self(Prepared::Failed(format!("Build failed: {error}")))
    }
}

/// Provides the build of one task.
pub(super) struct Builder<'a> {
    pub(super) task: &'a LocalTask,
    pub(super) order: &'a Order,
    pub(super) secrets: &'a Secrets,
    pub(super) watcher: Watcher,
}

/// Returns the names and directories of the build logs that belong to the logs of `process`, or of all processes.
pub(crate) fn log_directories(
    task: &TaskDirectory,
    order: &Order,
    process: Option<&str>,
) -> Vec<(String, TaskDirectory)> {
    let mut steps = Usage::read(task, order).steps;
    if order.runtime.build.is_some() {
        steps.push((order.build_key.clone(), task.path().join(WAITED).exists()));
    }
    let root = build_store::store_path_for_task(task);
    let mut all = Vec::new();
    for (number, (key, is_own)) in (1..).zip(steps) {
        let name = match number {
            1 => Build::PROCESS.to_owned(),
            _ => format!("{} {number}", Build::PROCESS),
        };
        let is_selected = match process {
            Some(process) => process == Build::PROCESS,
            // The logs of a task omit a build that it has merely reused.
            None => is_own,
        };
        if is_selected && order::is_key(&key) {
            all.push((name, TaskDirectory::at(root.join(key))));
        }
    }
    all
}

impl Builder<'_> {
    pub(super) fn store(&self) -> &BuildStore {
        &self.task.shared.builds
    }

    /// Whether the task ends once its host has the build.
    pub(super) fn only_builds(&self) -> bool {
        self.order.runtime.kind().prepares_host()
    }

    pub(super) async fn report(&self, message: String) {
        report(self.task, self.order, message).await;
    }

    /// Protects the directories in `usage` from the garbage collector, also after a restart of the agent.
    pub(super) fn save_usage(&self, usage: &Usage) -> io::Result<()> {
        self.store()
            .add_user(&self.task.id, self.order, usage.clone());
        usage.write(&self.task.directory)
    }

    /// Runs `work`, and reports now and then that it continues. Returns the task's outcome if it is not to start.
    pub(super) async fn supervise(
        &self,
        work: impl Future<Output = Result<(), Unbuilt>>,
    ) -> Option<Prepared> {
        let progress = async {
            let start = clock::now();
            loop {
                rt::sleep(timeouts::BUILD_REPORT_INTERVAL).await;
                let time = format::duration(clock::now().since(start));
                self.report(format!("Building for {time}.")).await;
            }
        };
        match work.or(progress).await {
            Ok(()) if self.only_builds() => {
                Some(Prepared::Finished("The build is ready.".to_owned()))
            }
            Ok(()) => None,
            Err(_) if self.task.killed_at().is_some() => Some(Prepared::Killed),
            Err(Unbuilt(end)) => Some(end),
        }
    }

    pub(super) async fn pause(&self, time: Duration) -> Result<(), Unbuilt> {
        if self.task.killed_at().is_some() {
            return Err(Unbuilt(Prepared::Killed));
        }
        self.task.wait_or_woken(time).await;
        Ok(())
    }

    /// Waits for the exclusive right to a directory. If its holder is killed, this task starts over.
    pub(super) async fn claim<'k>(&'k self, key: &'k str) -> Result<Claim<'k>, Unbuilt> {
        let mut delay = Duration::ZERO;
        loop {
            if let Some(claim) = self.store().claim(key) {
                return Ok(claim);
            }
            delay = timeouts::BUILD_CLAIM_BACKOFF.double(delay);
            self.pause(delay).await?;
        }
    }

    /// Runs the task of a build, whose directory exists. Returns the cause if its command fails.
    pub(super) async fn execute(
        &self,
        order: &Order,
        directory: &TaskDirectory,
    ) -> Result<Option<String>, Unbuilt> {
        let (task, id) = (self.task, TaskId::new(&order.task));
        task.shared.limiter.begin(&id, order, &directory.sandbox());
        task.shared.exposed.add_build(&id, self.order).await;
        let watched = watch(
            &task.shared,
            &id,
            directory,
            self.secrets.clone(),
            self.watcher,
        );
        let killed = async {
            task.wait_for_kill().await;
            task.shared.kill(&id);
            std::future::pending().await
        };
        match watched.or(killed).await {
            (TaskState::Finished, _) => Ok(None),
            _ if task.killed_at().is_some() => Err(Unbuilt(Prepared::Killed)),
            (TaskState::Failed, message) => {
                Ok(Some(super::isolation::explain(directory, message).await))
            }
            (_, message) => Err(Unbuilt(Prepared::Lost(format!(
                "Build interrupted. {message}"
            )))),
        }
    }

    /// Links the outputs of a build that runs on each host into the sandbox, after building them if necessary.
    pub(super) async fn link_outputs(&self, build: &Build) -> Result<(), Unbuilt> {
        let Self { task, order, .. } = self;
        self.store()
            .add_user(&task.id, order, Usage::read(&task.directory, order));
        let directory = self.store().directory(&order.build_key);
        let waited = task.directory.path().join(WAITED);
        if self.store().is_claimed(&order.build_key) || !build_store::is_built(&directory) {
            File::create(&waited)?;
            self.report("Building.".to_owned()).await;
            self.build_here(build, directory.clone()).await?;
        }
        if self.only_builds() {
            return Ok(());
        }
        fs::remove_file(waited).missing_ok()?;
        let (user, outputs) = (order.identity.clone(), build.outputs.clone());
        let (from, to) = (directory.sandbox(), task.directory.sandbox());
        // The build had one directory as its working directory and its HOME, so an output may be meant for either.
        let directories = SandboxLayout::of(order).directories();
        let link = move |output: &String| {
            for directory in &directories {
                let entry = Root::beneath(&to)?.entry_with_parents(&directory.join(output))?;
                entry.create_symlink(&from.join(output))?;
            }
            Ok(())
        };
        Ok(rt::unblock(move || as_user(&user, || outputs.iter().try_for_each(link))).await?)
    }

    async fn build_here(&self, build: &Build, directory: TaskDirectory) -> Result<(), Unbuilt> {
        let key = &self.order.build_key;
        let _claim = self.claim(key).await?;
        if build_store::is_built(&directory) {
            return Ok(());
        }
        // If another task's attempt failed while this task was waiting, report that failure instead of building again.
        if let Some(message) = self.store().failure(key, self.age_ms()) {
            return Err(Unbuilt(Prepared::Failed(message)));
        }
        let order = order::derive(self.order, build, key, &directory.sandbox());
        let order = self.create(order, &directory).await?;
        let cause = self.execute(&order, &directory).await?;
        let layout = SandboxLayout::of(&order);
        if let Some(cause) = cause.or_else(|| missing_output(build, &directory, layout, |_| false))
        {
            return Err(fail(directory, format!("Build failed. {cause}")).await);
        }
        let finished = rt::unblock(move || {
            // A task with an image mounts the result read-only, so the file modes can stay.
            if !order.container.has_image() {
                as_user(&order.identity, || make_read_only(directory.sandbox()))?;
            }
            build_store::mark_built(directory.path())
        });
        Ok(finished.await?)
    }

    pub(super) fn age_ms(&self) -> u64 {
        u64::try_from(clock::wall().as_ms() - self.order.taken_at_ms).unwrap_or(0)
    }

    /// Replaces a claimed directory with a new one for `order`.
    pub(super) async fn create(
        &self,
        order: Order,
        directory: &TaskDirectory,
    ) -> io::Result<Order> {
        discard(&self.task.shared, directory, self.watcher).await?;
        let directory = directory.clone();
        self.on_disk(move |store| store.create(&directory, &order).map(|()| order))
            .await
    }

    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&BuildStore) -> T + Send + 'static,
    ) -> T {
        let shared = self.task.shared.clone();
        rt::unblock(move || work(&shared.builds)).await
    }
}

/// Records a failure for the other tasks that wait for the build.
pub(super) async fn fail(directory: TaskDirectory, message: String) -> Unbuilt {
    rt::unblock(
        move || match directory.store_verdict(None, TaskState::Failed, &message) {
            Ok(_) => Unbuilt(Prepared::Failed(message)),
            Err(error) => error.into(),
        },
    )
    .await
}

/// Describes a build output that is missing from the working directory and `HOME`, unless `is_earlier` accepts its
/// path.
pub(super) fn missing_output(
    build: &Build,
    directory: &TaskDirectory,
    layout: SandboxLayout,
    is_earlier: impl Fn(&Path) -> bool,
) -> Option<String> {
    let is_absent = |path: PathBuf| {
        let opened = open_as_owner(&directory.sandbox(), &path);
        opened.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) && !is_earlier(&path)
    };
    let is_missing = |output: &&String| {
        layout
            .directories()
            .iter()
            .all(|it| is_absent(it.join(output)))
    };
    let output = build.outputs.iter().find(is_missing)?;
    Some(format!(
        "Its command did not create '{output}'. Set `output` to a path that it creates in its working directory."
    ))
}

/// Protects a result. Otherwise `pip install` in one task would change it for every job and version that shares it.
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
            // Ignore failures: a hard link may lead to another user's file, whose mode cannot be changed.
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
        let task = LocalTask::new(&shared, id.clone(), directory, woken);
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
pub(super) async fn discard(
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
    rt::unblock(move || build_store::remove(&directory)).await
}

/// Removes the builds that no job is likely to need again.
pub(super) async fn collect(shared: Arc<Shared>, is_space_low: bool, watcher: Watcher) {
    let (store, host) = (&shared.builds, shared.clone());
    if !store.root.exists() {
        return;
    }
    let idle = rt::unblock(move || {
        let inputs = host.housekeeping.lock().clone();
        if let Some(deployed) = inputs.as_ref().and_then(|it| it.built_jobs.as_ref())
            && let Err(error) = host.builds.release_removed(deployed)
        {
            log::warn!("cannot release the builds of removed jobs: {error}");
        }
        host.builds.idle()
    });
    let idle = idle.await;
    for key in build_store::due(idle, clock::wall(), is_space_low) {
        let Some(_claim) = store.claim(&key) else {
            continue;
        };
        // ORDER: after the claim. A task that starts to use the build is either seen here, or waits for the claim.
        if store.is_used(&key) {
            continue;
        }
        if let Err(error) = discard(&shared, &store.directory(&key), watcher).await {
            log::warn!("cannot remove build {key}: {error}");
        }
    }
}
