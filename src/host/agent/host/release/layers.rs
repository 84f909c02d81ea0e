//! Reads the release of a task from the layers of its uploads and its build. Everything blocks.

use super::apply::Release;
use super::record::{Content, Entries, Name};
use crate::host::build_store::manifest::{Kind, Manifest};
use crate::host::build_store::{BuildStore, Usage, order};
use crate::host::directory::TaskDirectory;
use crate::host::upload_layers::upload_keys;
use aurora_base::sha256::Sha256;
use aurora_executor::confined::Root;
use aurora_executor::layout::SandboxLayout;
use aurora_executor::paths;
use aurora_protocol::order::Order;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Python rewrites its bytecode when a source file's timestamp changes, so the build's copy would always conflict.
pub(super) const PYTHON_BYTECODE_DIRECTORY: &str = "__pycache__";

/// The layers of one task. All paths are relative to its sandbox.
pub(in crate::host) struct Layers<'a> {
    store: &'a BuildStore,
    order: &'a Order,
    layout: SandboxLayout,
    /// The layers of the uploads, lowest first. The layers in `results` are above them, in the same order.
    uploads: Vec<String>,
    results: Vec<String>,
    /// Identifies `results` on any host.
    build_id: Option<String>,
}

/// The open directories of an overlay, topmost first.
pub(super) struct OverlayDirectories(pub(super) Vec<Root>);

impl OverlayDirectories {
    /// Opens a file from the merged listing of the directories.
    pub(super) fn open_file(&self, path: &Path) -> io::Result<File> {
        for tree in &self.0 {
            if tree
                .entry(path)
                .is_ok_and(|it| it.file_type().is_some_and(|kind| kind.is_file()))
            {
                return tree.open_file(path);
            }
        }
        Err(io::Error::new(
            ErrorKind::NotFound,
            "it is missing from the host's copy of the release",
        ))
    }
}

pub(super) fn path_bytes(path: &Path) -> Name {
    path.as_os_str().as_bytes().to_vec()
}

impl<'a> Layers<'a> {
    pub(in crate::host) fn of(
        store: &'a BuildStore,
        task: &TaskDirectory,
        order: &'a Order,
    ) -> Self {
        let usage = Usage::read(task, order);
        let mut results = usage.results(order.runtime.build_steps.len());
        // Validate the keys, because root in a Docker container can write to its task's directory.
        results.retain(|it| order::is_key(it));
        Self {
            store,
            order,
            layout: SandboxLayout::of(order),
            uploads: upload_keys(
                order,
                &order::all_uploads(order, order.runtime.files.clone()),
            ),
            results,
            build_id: usage.identity.map(|it| it.1),
        }
    }

    /// Identifies the release, without reading any file.
    pub(super) fn id(&self) -> String {
        let runtime = &self.order.runtime;
        let uploads = Vec::from_iter(runtime.bundles().map(|it| (&it.digest, it.is_rendered)));
        let secret_files = Vec::from_iter(runtime.secret_files.iter().map(|it| &it.path));
        order::key_of(&json!([
            uploads,
            self.build_id,
            secret_files,
            runtime.disposable
        ]))
    }

    fn all(&self) -> impl DoubleEndedIterator<Item = &String> {
        self.uploads.iter().chain(&self.results)
    }

    pub(super) fn open(&self) -> io::Result<OverlayDirectories> {
        let open = |layer: &String| Ok(Root::beneath(&self.store.tree(layer))?.without_symlinks());
        Ok(OverlayDirectories(
            self.all().rev().map(open).collect::<io::Result<_>>()?,
        ))
    }

    pub(super) fn has_path(&self, path: &Path) -> bool {
        self.store.has_path(&self.uploads, path) || self.store.has_path(&self.results, path)
    }

    fn merge<'l>(&self, layers: impl Iterator<Item = &'l String>) -> io::Result<Manifest> {
        let mut merged = Manifest::default();
        for layer in layers {
            merged.overlay(&self.store.manifest(layer)?);
        }
        Ok(merged)
    }

    /// Lists the release. Returns its templates and secret files separately, because each task generates its own.
    pub(super) fn list(&self) -> io::Result<(Manifest, Vec<PathBuf>)> {
        let runtime = &self.order.runtime;
        let workdir = self.layout.workdir("");
        let mut listing = self.merge(self.all())?;
        let mut task_files = Vec::from_iter(
            runtime
                .secret_files
                .iter()
                .map(|it| self.layout.resolved(&it.path)),
        );
        for upload in runtime.files.iter().filter(|it| it.is_rendered) {
            let top = if upload.path == "." {
                workdir.clone()
            } else {
                workdir.join(&upload.path)
            };
            let own = listing.get(&top).map(|it| (top.as_path(), it));
            let all = own.into_iter().chain(listing.below(&top));
            let files = all.filter(|(_, it)| matches!(it.kind, Kind::File { .. }));
            task_files.extend(files.map(|it| it.0.to_owned()));
        }
        for path in &task_files {
            listing.remove(path);
        }
        Ok((listing, task_files))
    }

    /// Returns the non-empty top-level directories that come only from the build.
    pub(in crate::host) fn build_directories(&self) -> io::Result<BTreeSet<PathBuf>> {
        Ok(self.build_directories_in(&self.merge(self.results.iter())?))
    }

    fn build_directories_in(&self, listing: &Manifest) -> BTreeSet<PathBuf> {
        let workdir = self.layout.workdir("");
        let mut found = BTreeSet::new();
        if self.results.is_empty() {
            return found;
        }
        for (path, _) in listing
            .below(&workdir)
            .filter(|it| it.0.parent() == Some(&workdir))
        {
            let mut inner = listing.below(path);
            let is_filled = inner.any(|(_, it)| !matches!(it.kind, Kind::Directory { .. }));
            if is_filled
                && !path.ends_with(PYTHON_BYTECODE_DIRECTORY)
                && !self.store.has_path(&self.uploads, path)
            {
                found.insert(path.to_owned());
            }
        }
        found
    }

    pub(super) fn release(&self) -> io::Result<Release> {
        let (listing, task_files) = self.list()?;
        let mut entries = entries_of(&listing);
        let mount_point = Content::File {
            size: 0,
            digest: Sha256::of([]).digest(),
            mode: 0o600,
        };
        for path in task_files {
            for parent in path.ancestors().skip(1).filter(|it| is_below_top_level(it)) {
                entries.insert(path_bytes(parent), Content::Directory);
            }
            entries.insert(path_bytes(&path), mount_point.clone());
        }
        // A mount drops what the program writes there, so the job must have declared that it may be lost.
        let disposable = self.disposable();
        let built = self.build_directories_in(&listing);
        let built = built.iter().map(|it| path_bytes(it));
        Ok(Release {
            id: self.id(),
            entries,
            build_directories: built.filter(|it| disposable.contains(it)).collect(),
        })
    }

    /// Returns the job's `disposable` paths. A path without `~/` applies to both the working directory and `HOME`.
    pub(super) fn disposable(&self) -> Vec<Name> {
        // The snooze file must not outlive its task, or every later release would pass its health checks.
        let mut names = vec![path_bytes(&self.layout.workdir("").join(paths::SNOOZE))];
        for path in self
            .order
            .runtime
            .disposable
            .iter()
            .filter(|it| !it.starts_with('/'))
        {
            match aurora_model::workdir::below_home(path) {
                Some(".") => {}
                Some(rest) => names.push(path_bytes(&self.layout.home("").join(rest))),
                None => names.extend(
                    self.layout
                        .directories()
                        .iter()
                        .map(|it| path_bytes(&it.join(path))),
                ),
            }
        }
        names
    }
}

/// Whether a path is inside the working directory or `HOME`, rather than one of these two directories itself.
fn is_below_top_level(path: &Path) -> bool {
    path.iter().nth(1).is_some()
}

/// Converts the listing of a sandbox with a clean working directory.
pub(super) fn entries_of(listing: &Manifest) -> Entries {
    let mut entries = Entries::new();
    for (path, item) in listing.below(Path::new("")) {
        if !is_below_top_level(path) || path.iter().any(|it| it == PYTHON_BYTECODE_DIRECTORY) {
            continue;
        }
        let content = match &item.kind {
            Kind::Directory { .. } => Content::Directory,
            Kind::File { size, digest } => Content::File {
                size: *size,
                digest: *digest,
                mode: item.mode,
            },
            Kind::Symlink(target) => Content::Symlink(target.clone()),
            Kind::HardLink(_) | Kind::Removed => continue,
        };
        entries.insert(path_bytes(path), content);
    }
    entries
}
