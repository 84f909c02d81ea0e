//! Puts the files of a release into data directories: at every start of a service that keeps its working directory, and
//! once into any other new directory with a path.
//!
//! The data of `Data(NAME, '.')` has these entries, so that all of it is moved, backed up and restored together:
//!
//! ```text
//! app/        the working directory
//! home/       HOME
//! .release    the record of the release that was applied last
//! .staging/   the files of a release, until they are in place
//! ```
//!
//! The task can write to all of them. They are therefore accessed only as its user, and no symlink is followed.

mod apply;
pub(super) mod conflicts;
mod directory;
pub(super) mod layers;
mod record;
mod seed;
#[cfg(test)]
mod tests;

use super::build_store::{Usage, order};
use super::builds::{Builder, Unbuilt};
use super::data_store::store;
use super::directory::TaskDirectory;
use super::local_task::Prepared;
use super::shared::Shared;
use crate::timeouts;
use apply::Applier;
use aurora_base::{clock, format};
use aurora_executor::confined::{Root, as_user};
use aurora_executor::layout::SandboxLayout;
use aurora_executor::paths;
use aurora_model::{DataDirectory, TaskId, TaskKind};
use aurora_net::rt;
use aurora_protocol::order::Order;
use directory::KeptDirectory;
use futures_lite::FutureExt;
use layers::Layers;
use record::Record;
use std::io;
use std::sync::Arc;

/// The step number that is recorded for uploads that are unpacked only to be copied, and belong to no build step.
const NO_STEP: usize = 0;

/// Stages the content of the data directories that the task is about to create.
pub(super) async fn stage_initial_data(builder: &Builder<'_>) -> Result<(), Unbuilt> {
    let Builder { task, order, .. } = *builder;
    if order
        .runtime
        .seeded_data()
        .all(|(name, _)| order.existing_data.contains(name))
    {
        return Ok(());
    }
    // The garbage collector must not delete the old sandbox during the copy.
    let copying = task.shared.ended_sandboxes.read_arc().await;
    let usage = unpack(builder).await?;
    let old = order
        .seed_task
        .as_deref()
        .map(TaskId::new)
        .filter(TaskId::is_path_safe);
    let old = old.map(|it| TaskDirectory::of(&task.shared.tasks_dir, &it));
    let old = rt::unblock(move || Some((old.as_ref()?.read_order().ok()??, old?))).await;
    if let Some((old_order, _)) = &old {
        let uploads = order::all_uploads(old_order, old_order.runtime.files.clone());
        let old_builder = Builder {
            order: old_order,
            ..*builder
        };
        old_builder
            .unpack(&uploads, NO_STEP, &mut usage.clone())
            .await?;
    } else if let Some(id) = &order.seed_task {
        log::warn!(
            "task {}: its new data starts without the files of {id}, whose sandbox is gone",
            task.id
        );
    }
    let seeded = run_with_progress(
        builder,
        "Filling the new data",
        move |shared, order, directory| {
            let _copying = copying;
            seed::stage(shared, order, directory, old)
        },
    );
    seeded.await?;
    // The new task no longer needs the uploads of the old task.
    Ok(builder.save_usage(&usage)?)
}

/// Prepares the kept working directory of a task, if it has one.
pub(super) async fn prepare_kept_workdir(builder: &Builder<'_>) -> Result<(), Unbuilt> {
    let Some(data) = builder.order.runtime.kept_workdir().cloned() else {
        return Ok(());
    };
    if applies_release(builder.order, &data) {
        unpack(builder).await?;
    }
    let activity = format!("Applying the release to data '{}'", data.name);
    run_with_progress(builder, &activity, move |shared, order, task| {
        apply_release_and_record_mounts(shared, order, task, &data)
    })
    .await
}

/// Whether a task applies its release to `data`. `aurora run` applies it only to a directory that the run creates.
fn applies_release(order: &Order, data: &DataDirectory) -> bool {
    let is_service = order.runtime.kind() == TaskKind::Regular;
    data.of.is_none() && (is_service || !order.existing_data.contains(&data.name))
}

/// Provides the task's uploads as layers, even if its sandbox does not consist of them.
async fn unpack(builder: &Builder<'_>) -> Result<Usage, Unbuilt> {
    let Builder { task, order, .. } = *builder;
    let mut usage = Usage::read(&task.directory, order);
    let uploads = order::all_uploads(order, order.runtime.files.clone());
    builder.unpack(&uploads, NO_STEP, &mut usage).await?;
    Ok(usage)
}

/// Runs `work` on a thread, and periodically reports progress.
///
/// The thread is awaited even if the task is killed, so that the next task cannot open the directory meanwhile.
async fn run_with_progress(
    builder: &Builder<'_>,
    activity: &str,
    work: impl FnOnce(&Shared, &Order, &TaskDirectory) -> io::Result<()> + Send + 'static,
) -> Result<(), Unbuilt> {
    let task = builder.task;
    let shared = Arc::clone(&task.shared);
    let order = builder.order.clone();
    let directory = task.directory.clone();
    let progress = async {
        let start = clock::now();
        loop {
            rt::sleep(timeouts::BUILD_REPORT_INTERVAL).await;
            let time = format::duration(clock::now().since(start));
            builder.report(format!("{activity} for {time}.")).await;
        }
    };
    match rt::unblock(move || work(&shared, &order, &directory))
        .or(progress)
        .await
    {
        Ok(()) => Ok(()),
        Err(_) if task.killed_at().is_some() => Err(Unbuilt(Prepared::Killed)),
        Err(error) => Err(Unbuilt(Prepared::Failed(format!(
            "{activity} failed: {error}"
        )))),
    }
}

/// Opens the data directory that stores the working directory of an order's task.
fn open_kept_directory(
    shared: &Shared,
    order: &Order,
    data: &DataDirectory,
) -> io::Result<KeptDirectory> {
    let path = store::path_of(&shared.data.root, order, data);
    Ok(KeptDirectory::new(Root::beneath(&path)?))
}

/// Applies the release if this task is responsible for that, and records what the executor must mount. Blocks.
fn apply_release_and_record_mounts(
    shared: &Shared,
    order: &Order,
    task: &TaskDirectory,
    data: &DataDirectory,
) -> io::Result<()> {
    let runtime = &order.runtime;
    let user = &order.identity;
    let has_task_files =
        runtime.files.iter().any(|it| it.is_rendered) || !runtime.secret_files.is_empty();
    if has_task_files && SandboxLayout::of(order).fixed_sandbox().is_none() {
        return Err(io::Error::other(
            "it never stores templates or secret files, which need a host that isolates tasks",
        ));
    }
    let directory = open_kept_directory(shared, order, data)?;
    let mut record = match as_user(user, || Record::read(&directory)) {
        Ok(record) => record,
        // `aurora run` must still start, because the user needs it to repair the record.
        Err(_) if runtime.kind() == TaskKind::Run => {
            return as_user(user, || directory.create_layout());
        }
        Err(error) => return Err(unreadable_record_error(order, data, &error)),
    };
    if applies_release(order, data) {
        let layers = Layers::of(&shared.builds, task, order);
        let release = if layers.id() == record.id {
            None
        } else {
            Some(layers.release()?)
        };
        let trees = layers.open()?;
        let id = TaskId::new(&order.task);
        let applier = Applier {
            directory: &directory,
            content: &|path| trees.open_file(path),
            is_cancelled: &|| shared.with(&id, |it| it.killed_at.is_some()) != Some(false),
        };
        as_user(user, || {
            applier.apply(&mut record, release, &layers.disposable())
        })?;
        conflicts::store(task, &record)?;
    } else {
        as_user(user, || directory.create_layout())?;
    }
    let names = record.build_directories.iter();
    let list = Vec::from_iter(names.flat_map(|it| [it.as_slice(), b"\0"].concat()));
    task.write_file(paths::BUILD_DIRECTORIES, &list)
}

fn unreadable_record_error(order: &Order, data: &DataDirectory, error: &io::Error) -> io::Error {
    let name = &data.name;
    let job = data.of.as_deref().unwrap_or(&order.job);
    io::Error::other(format!(
        "the record of its last release, {file}, cannot be read: {error}. Without it, the program's files cannot be \
         told from old code. If the data was not created with the path '.', give it a new name. Otherwise restore it, \
         or count all its files as the program's: aurora run {job} -- truncate -s 0 {{{{data[{name}]}}}}/{file}",
        file = record::FILE
    ))
}
