//! Fills a new data directory with the files that the instance's last task had at that path, or else with the release's
//! files. Everything blocks.

use super::directory::KeptDirectory;
use super::layers::{Layers, OverlayDirectories, entries_of};
use super::record::Record;
use crate::host::build_store::layers::scan;
use crate::host::build_store::manifest::{Kind, Manifest, Removals};
use crate::host::directory::TaskDirectory;
use crate::host::shared::Shared;
use aurora_executor::confined::{Root, as_user};
use aurora_executor::layout::SandboxLayout;
use aurora_model::{DataLink, TaskId, workdir};
use aurora_protocol::inspection::SQLITE_JOURNALS;
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The files of a sandbox, as its task saw them.
struct SandboxView {
    listing: Manifest,
    trees: OverlayDirectories,
    layout: SandboxLayout,
}

/// An instance's last task.
struct OldTask {
    view: SandboxView,
    release: Manifest,
}

/// The entries to copy, by their path in the data directory.
#[derive(Default)]
struct Selection {
    listing: Manifest,
    sources: BTreeMap<PathBuf, PathBuf>,
}

impl Selection {
    /// Adds the entry `from` and everything below it. The empty path stands for a directory's content.
    fn add(&mut self, all: &Manifest, from: &Path, to: &Path) {
        let own = all.get(from).filter(|_| !to.as_os_str().is_empty());
        for (path, item) in own.map(|it| (from, it)).into_iter().chain(all.below(from)) {
            let mut target = to.to_owned();
            target.extend(path.strip_prefix(from).unwrap_or(path));
            self.listing.insert(&target, item.clone());
            self.sources.insert(target, path.to_owned());
        }
    }

    /// Selects what a sandbox has at the path of a `Data`, which covers both its working directory and `HOME`.
    fn at_link(view: &SandboxView, link: &DataLink) -> Option<Self> {
        let mut found: Option<Self> = None;
        for directory in view.layout.directories() {
            let from = directory.join(&link.path);
            match view.listing.get(&from).map(|it| &it.kind) {
                Some(Kind::Directory { .. }) if !link.is_file => {
                    found
                        .get_or_insert_default()
                        .add(&view.listing, &from, Path::new(""));
                }
                Some(Kind::File { .. }) if link.is_file => {
                    let selection = found.insert(Self::default());
                    for ending in [""].into_iter().chain(SQLITE_JOURNALS) {
                        let path = directory.join(format!("{}{ending}", link.path));
                        selection.add(
                            &view.listing,
                            &path,
                            Path::new(path.file_name().unwrap_or_default()),
                        );
                    }
                }
                _ => {}
            }
        }
        found
    }

    /// Selects the working directory and `HOME` of an old task from a listing of its sandbox, without the top-level
    /// entries that the new task would delete as `disposable`.
    fn of_workdir(listing: &Manifest, layout: SandboxLayout, disposable: &[String]) -> Self {
        let workdir = layout.workdir("");
        let mut selection = Self::default();
        for (path, _) in listing
            .below(&workdir)
            .filter(|it| it.0.parent() == Some(&workdir))
        {
            let name = path.file_name().unwrap_or_default();
            if disposable.iter().any(|it| name == it.as_str()) {
                continue;
            }
            // Without `clean_workdir`, one directory is both the working directory and `HOME`, so the program may look
            // for a dotfile in either.
            if !layout.is_clean() && name.as_encoded_bytes().starts_with(b".") {
                selection.add(listing, path, &Path::new(workdir::HOME).join(name));
            }
            selection.add(listing, path, &Path::new(workdir::APP).join(name));
        }
        if layout.is_clean() {
            selection.add(listing, &layout.home(""), Path::new(workdir::HOME));
        }
        selection
    }

    fn copy(&self, trees: &OverlayDirectories, to: &Root) -> io::Result<()> {
        self.listing
            .write(to, Removals::Apply, &mut |path, size, file| {
                let source = trees.open_file(&self.sources[path])?;
                io::copy(&mut source.take(size), file).map(drop)
            })
    }
}

impl OldTask {
    fn read(shared: &Shared, directory: &TaskDirectory, order: &Order) -> io::Result<Self> {
        if shared.is_alive(&TaskId::new(&order.task)) {
            return Err(io::Error::other(format!(
                "task {} is still running",
                order.task
            )));
        }
        let layout = SandboxLayout::of(order);
        let layers = Layers::of(&shared.builds, directory, order);
        let (release, task_files) = layers.list()?;
        // After this, even a sandbox that was a copy of the release contains only what the task has written.
        directory.remove_uploads()?;
        let mut listing = Manifest::default();
        listing.overlay(&release);
        for path in directory.deleted_uploads()? {
            listing.remove(&path);
        }
        listing.overlay(&scan(&directory.sandbox())?);
        // The sandbox has only links or mount points for other data, and for the outputs of a build on each host.
        let mut links = Vec::from_iter(order.runtime.data_links().map(|it| &it.1.path));
        links.extend(order.runtime.build.iter().flat_map(|it| &it.outputs));
        for parent in layout.directories() {
            links.iter().for_each(|it| listing.remove(&parent.join(it)));
        }
        task_files.iter().for_each(|it| listing.remove(it));
        let mut trees = layers.open()?;
        trees
            .0
            .insert(0, Root::beneath(&directory.sandbox())?.without_symlinks());
        Ok(Self {
            view: SandboxView {
                listing,
                trees,
                layout,
            },
            release,
        })
    }

    /// Fills a kept working directory, as if this task had run in it.
    fn copy_workdir(&self, to: Root, disposable: &[String]) -> io::Result<()> {
        let select = |listing| Selection::of_workdir(listing, self.view.layout, disposable);
        let directory = KeptDirectory::new(to);
        directory.create_layout()?;
        select(&self.view.listing).copy(&self.view.trees, &directory.root)?;
        let record = Record {
            entries: entries_of(&select(&self.release).listing),
            ..Record::default()
        };
        record.write(&directory)
    }
}

/// Stages the content of each directory that the order's task is about to create.
pub(super) fn stage(
    shared: &Shared,
    order: &Order,
    task: &TaskDirectory,
    old: Option<(Order, TaskDirectory)>,
) -> io::Result<()> {
    let mut new = Vec::new();
    for (name, link) in order.runtime.seeded_data() {
        if shared.data.is_new(order, name).map_err(io::Error::other)? {
            new.push((name, link));
        }
    }
    if new.is_empty() {
        return Ok(());
    }
    shared.data.discard_seeds(order, &|it| shared.is_alive(it));
    let old = old
        .map(|(order, directory)| OldTask::read(shared, &directory, &order))
        .transpose()?;
    let user = &order.identity;
    let copy = |name, selection: Selection, view: &SandboxView| {
        shared.data.seed(order, name, |to| {
            as_user(user, || selection.copy(&view.trees, &to.without_symlinks()))
        })
    };
    for (name, link) in new {
        if link.is_workdir() {
            // The release is applied to the working directory later, whether or not an old task provides files.
            if let Some(old) = &old {
                shared.data.seed(order, name, |to| {
                    as_user(user, || old.copy_workdir(to, &order.runtime.disposable))
                })?;
            }
        } else if let Some(old) = &old
            && let Some(selection) = Selection::at_link(&old.view, link)
        {
            copy(name, selection, &old.view)?;
        } else if let Some(view) = release_with(shared, order, task, link)?
            && let Some(selection) = Selection::at_link(&view, link)
        {
            copy(name, selection, &view)?;
        }
    }
    Ok(())
}

/// Lists the task's own release, unless the release has nothing at this path. The first listing reads all files of the
/// release.
fn release_with(
    shared: &Shared,
    order: &Order,
    task: &TaskDirectory,
    link: &DataLink,
) -> io::Result<Option<SandboxView>> {
    let layout = SandboxLayout::of(order);
    let layers = Layers::of(&shared.builds, task, order);
    if !layout
        .directories()
        .iter()
        .any(|it| layers.has_path(&it.join(&link.path)))
    {
        return Ok(None);
    }
    Ok(Some(SandboxView {
        listing: layers.list()?.0,
        trees: layers.open()?,
        layout,
    }))
}
