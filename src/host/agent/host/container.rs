//! The container steps of the fiber that watches a task: providing the image, starting the container, and removing it.

use super::data_store::{self, id_ranges};
use super::local_task::{Cancel, LocalTask, Prepared, report};
use super::shared::Shared;
use crate::containers::{DockerError, StartOptions, holds_socket, name_of};
use crate::timeouts;
use aurora_base::sync::Mutex;
use aurora_base::{clock, durable};
use aurora_executor::confined::remove_tree;
use aurora_executor::engine::{self, EngineSpec};
use aurora_executor::layout::SandboxLayout;
use aurora_executor::root::{ImageSpec, MountSpec, RootSpec};
use aurora_executor::{paths, task_files};
use aurora_model::{Container, Image, VolumeMode};
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::FutureExt;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

const POLLS_PER_ENGINE_QUERY: u32 = 50;

fn to_prepared(error: DockerError) -> Prepared {
    match error {
        DockerError::Unavailable(reason) => {
            Prepared::Lost(format!("Task initialization failed: {reason}"))
        }
        DockerError::Invalid(reason) => Prepared::Failed(reason),
    }
}

/// Downloaded and total bytes of an image; `None` until a download starts.
type Progress = Arc<Mutex<Option<(u64, u64)>>>;

/// Waits for an image, and reports the progress to the scheduler. Returns early if the task is killed.
async fn wait_for_image<T>(
    task: &LocalTask,
    order: &Order,
    image: &str,
    progress: &Progress,
    pulling: impl Future<Output = Result<T, Prepared>>,
) -> Result<T, Prepared> {
    let reporting = async {
        while progress.lock().is_none() {
            rt::sleep(timeouts::PULL_POLL_INTERVAL).await;
        }
        report(task, order, format!("Pulling image '{image}'.")).await;
        let mut delay = timeouts::PULL_PROGRESS_DELAY;
        loop {
            rt::sleep(delay).await;
            delay *= 2;
            let (downloaded, all) = progress.lock().unwrap_or_default();
            let (downloaded, all) = (downloaded >> 20, all >> 20);
            let text = format!("Pulling image '{image}': {downloaded} of {all} MB so far.");
            report(task, order, text).await;
        }
    };
    let killed = async {
        task.wait_for_kill().await;
        Err(Prepared::Killed)
    };
    pulling.or(reporting).or(killed).await
}

/// Provides the image and root file system of a task that needs them. Returns the outcome if the task cannot proceed.
pub(super) async fn prepare(task: &LocalTask, order: &Order) -> Result<(), Prepared> {
    let (image, volumes) = match &order.container {
        plain if plain.is_plain() && !order.runtime.is_isolated() => return Ok(()),
        Container::Docker { image, .. } => return prepare_docker(task, order, image).await,
        Container::Mesos { image, volumes } => (image, volumes),
    };
    if !order.container.is_plain() && !nix::unistd::Uid::effective().is_root() {
        let reason = "Images and volumes need an agent that runs as root, but the agent on this host does not.";
        return Err(Prepared::Failed(reason.to_owned()));
    }
    let (shared, own) = (task.shared.clone(), order.clone());
    let root = rt::unblock(move || view_and_users(&shared, &own));
    let mut root = root.await.map_err(Prepared::Failed)?;
    let data_dir = &task.shared.config.data_dir;
    if let Some(
        Image::Docker { name, tag }
        | Image::Appc {
            name,
            image_id: tag,
        },
    ) = image
    {
        root.image = Some(provide(task, order, image_name(name, tag)).await?);
    }
    let socket = &task.shared.config.containers.docker_socket;
    let all = volumes.iter().map(|it| (it, false));
    for (volume, is_trusted) in all.chain(order.mounts.iter().map(|it| (it, true))) {
        let outside = PathBuf::from(&volume.host_path);
        if holds_socket(&outside, socket) {
            let path = outside.display();
            let reason =
                format!("{path} cannot be mounted: it contains the Docker engine's socket.");
            return Err(Prepared::Failed(reason));
        }
        root.volumes.push(MountSpec {
            is_data: is_trusted && data_store::is_own(order, data_dir, &outside, root.ids),
            outside,
            inside: PathBuf::from(&volume.container_path),
            is_read_only: volume.mode == VolumeMode::ReadOnly,
            is_trusted,
        });
    }
    if order.runtime.has_private_network() {
        root.exposed = task.shared.ports.exposed();
    }
    let Ok(text) = serde_json::to_vec(&root) else {
        return Err(Prepared::Failed(
            "A path of the job leads to a name that is not UTF-8.".to_owned(),
        ));
    };
    // Private, because it contains the image's environment.
    let written = task.directory.write_file(paths::ROOT, &text);
    written.map_err(|error| Prepared::Lost(error.to_string()))
}

/// The error is the task's failure message. Blocks.
fn view_and_users(shared: &Shared, order: &Order) -> Result<RootSpec, String> {
    let (mut root, data_dir) = (RootSpec::default(), &shared.config.data_dir);
    if order.runtime.is_isolated() {
        root.view = Some(super::isolation::view(&shared.config, order)?);
    }
    if order.runtime.image_process.is_some() {
        root.ids = Some(id_ranges::assign(data_dir, &order.role).map_err(|it| it.to_string())?);
    }
    if order.runtime.backup.is_some() {
        root.backup = super::backups::access(data_dir, order);
    }
    Ok(root)
}

/// Builds an image reference from a name and a tag, which may be a digest.
fn image_name(name: &str, tag: &str) -> String {
    match tag.strip_prefix('@').unwrap_or(tag) {
        "" => name.to_owned(),
        digest if digest.starts_with("sha256:") => format!("{name}@{digest}"),
        tag => format!("{name}:{tag}"),
    }
}

/// Provides an image in the local store.
async fn provide(task: &LocalTask, order: &Order, image: String) -> Result<ImageSpec, Prepared> {
    let progress = Progress::default();
    let shared_progress = progress.clone();
    let cancel = Cancel::default();
    let is_cancelled = cancel.0.clone();
    let (shared, directory) = (task.shared.clone(), task.directory.path().to_owned());
    let name = image.clone();
    let layout = SandboxLayout::of(order);
    let needs_config = order.runtime.image_process.is_some();
    let pulling = async {
        let permit = task.shared.fetch_permit(&order.role).await;
        let got = rt::unblock(move || {
            let mut on_progress = |downloaded, all| {
                *shared_progress.lock() = Some((downloaded, all));
                !is_cancelled.load(Ordering::Relaxed)
            };
            let got =
                shared
                    .images
                    .provide(&name, &directory, layout, needs_config, &mut on_progress);
            drop(permit);
            got
        });
        got.await.map_err(Prepared::Failed)
    };
    wait_for_image(task, order, &image, &progress, pulling).await
}

/// Provides the image of a Docker task, and selects its user.
async fn prepare_docker(task: &LocalTask, order: &Order, image: &str) -> Result<(), Prepared> {
    let docker = &task.shared.docker;
    let mut config = docker.image_config(image).await.map_err(to_prepared)?;
    if config.is_none() {
        pull(task, order, image).await?;
        config = docker.image_config(image).await.map_err(to_prepared)?;
    }
    let removed = || Prepared::Lost(format!("Image '{image}' was removed right after its pull."));
    let config = config.ok_or_else(removed)?;
    let directory = task.directory.path();
    // The container may have been started before an agent restart.
    if matches!(EngineSpec::read(directory), Ok(Some(_))) {
        return Ok(());
    }
    let policy = task.shared.policy.get().containers.docker_image_user;
    let spec = policy.spec(order, &config).map_err(Prepared::Failed)?;
    let is_role = spec.user.is_none() && engine::parameters(order, "user").next().is_none();
    if is_role && order.runtime.image_process.is_some() {
        let message = format!(
            "Running as user '{}'. If the image needs its own user, run \
             'sudo aurora setting set docker_image_user entrypoint', or run the image without an engine.",
            order.identity.user
        );
        report(task, order, message).await;
    }
    let text = serde_json::to_vec(&spec).expect("serializing to JSON cannot fail");
    let directory = directory.to_owned();
    // DURABILITY: after a power failure it must still mark the sandbox and the checkpoint as written by root.
    let written = rt::unblock(move || durable::write(&directory, paths::ENGINE, &text));
    written
        .await
        .map_err(|error| Prepared::Lost(error.to_string()))
}

/// Pulls an image through the engine.
async fn pull(task: &LocalTask, order: &Order, image: &str) -> Result<(), Prepared> {
    let docker = &task.shared.docker;
    let progress = Progress::default();
    *progress.lock() = Some((0, 0));
    let workdir = SandboxLayout::of(order).workdir(task.directory.sandbox());
    let pulling = async {
        let on_progress = |downloaded, all| *progress.lock() = Some((downloaded, all));
        let pulled = docker.pull(image, &workdir, on_progress).await;
        pulled.map_err(to_prepared)
    };
    wait_for_image(task, order, image, &progress, pulling).await
}

/// Starts the container and waits until its executor has claimed the task.
pub(super) async fn start(
    task: &mut LocalTask,
    order: &Order,
    words: &[String],
) -> Result<(), DockerError> {
    let shared = task.shared.clone();
    let directory = task.directory.path().to_owned();
    let name = name_of(&order.task);
    // ORDER: before the container exists, so that it is removed even if this agent crashes.
    let noted = fs::write(directory.join(paths::CONTAINER), &name);
    noted.map_err(|error| DockerError::Invalid(format!("{}: {error}", directory.display())))?;
    let start = StartOptions {
        directory: &directory,
        order,
        executor: &shared.config.executor_path,
        words,
        limits: &shared.policy.get().limits,
        has_image_user: EngineSpec::has_image_user(&directory),
    };
    shared.docker.start(&start).await?;
    match shared.docker.track_disk(order, &directory).await {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            log::warn!("container {name}: only its sandbox counts toward its disk limit: {error}");
        }
        Ok(()) | Err(_) => {}
    }
    let deadline = clock::now() + timeouts::CONTAINER_START;
    for poll in 1.. {
        // The task's watcher handles an unreadable checkpoint.
        let is_over = task.publish_updates().await.unwrap_or(true);
        if is_over || task.history.header.is_some() || task.killed_at().is_some() {
            break;
        }
        if poll % POLLS_PER_ENGINE_QUERY == 0 {
            let is_running = shared.docker.is_running(&name).await;
            if !is_running.map_err(DockerError::from)? || clock::now() >= deadline {
                return Err(DockerError::Invalid(start_failure(task)));
            }
        }
        rt::sleep(timeouts::CONTAINER_POLL_INTERVAL).await;
    }
    Ok(())
}

fn start_failure(task: &LocalTask) -> String {
    let words = task.directory.last_log_line();
    let words = if words.is_empty() {
        "it logged nothing; an executor that is not statically linked runs only in images that have its libraries"
    } else {
        &words
    };
    format!("Task initialization failed: the executor did not start in the container: {words}")
}

/// Removes everything of a terminal task except its sandbox. Blocks.
pub(super) fn clean_up(shared: &Arc<Shared>, directory: &Path) {
    if let Err(error) = task_files::remove(directory) {
        log::warn!(
            "{}: cannot remove the secret files: {error}",
            directory.display()
        );
    }
    shared.images.release(directory);
    let layer = directory.join(paths::LAYER);
    if let Err(error) = remove_tree(&layer) {
        log::warn!("{}: {error}", layer.display());
    }
    remove(shared, directory);
}

/// Removes the container recorded in a task directory in the background, retrying until the engine succeeds.
fn remove(shared: &Arc<Shared>, directory: &Path) {
    let marker = directory.join(paths::CONTAINER);
    let name = match fs::read_to_string(&marker) {
        Ok(name) if !name.is_empty() => name,
        Ok(_) => return,
        Err(error) if error.kind() == ErrorKind::NotFound => return,
        Err(error) => return log::warn!("{}: {error}", marker.display()),
    };
    let (weak, docker) = (Arc::downgrade(shared), shared.docker.clone());
    let removing = async move {
        let mut delay = Duration::ZERO;
        while Weak::strong_count(&weak) > 0 {
            match docker.remove(&name).await {
                Ok(()) => {
                    let gone: io::Result<()> = fs::remove_file(&marker);
                    return gone.unwrap_or_default();
                }
                Err(error) if delay.is_zero() => {
                    log::warn!("cannot remove container {name}, retrying: {error}");
                }
                Err(error) => log::debug!("cannot remove container {name}, retrying: {error}"),
            }
            delay = timeouts::CONTAINER_REMOVE_BACKOFF.double(delay);
            rt::sleep(delay).await;
        }
    };
    rt::spawn("container", removing).detach();
}
