//! The files that the browser shows: the working directory of a task, and its logs.
//!
//! The layers of a sandbox are mounted only in the task's namespace, so they are merged here as overlayfs does.

use super::sandbox::{Entry, Opened, open_below};
use crate::host::{TaskDirectory, is_opaque, mounted_trees};
use aurora_executor::confined::open_as_owner;
use aurora_executor::layout::SandboxLayout;
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

/// The location of a task's file: the directory tree that contains it, and its path in that tree.
pub(super) struct Location {
    pub(super) tree: PathBuf,
    pub(super) path: String,
}

/// The files of one task.
pub(super) struct MergedSandbox {
    layout: SandboxLayout,
    /// The sandbox, followed by the layers below it.
    trees: Vec<PathBuf>,
}

impl MergedSandbox {
    /// Unless the task `is_active`, the result has only the files that the task has written.
    pub(super) fn of(directory: &TaskDirectory, order: &Order, is_active: bool) -> Self {
        let layout = SandboxLayout::of(order);
        let mut trees = vec![directory.sandbox()];
        if layout.is_clean() && is_active {
            trees.extend(mounted_trees(directory, order));
        }
        Self { layout, trees }
    }

    pub(super) fn locate(&self, path: &str) -> Location {
        let path = self.in_sandbox(path);
        let tree = self.trees_with(&path).next().unwrap_or(&self.trees[0]);
        Location {
            tree: tree.clone(),
            path,
        }
    }

    /// Like [`open_below`], but a directory lists the entries of all layers.
    pub(super) fn open(&self, path: &str) -> io::Result<Opened> {
        let Location { tree, path } = self.locate(path);
        if let file @ Opened::File(_) = open_below(&tree, &path)? {
            return Ok(file);
        }
        let mut merged = BTreeMap::<String, Entry>::new();
        for tree in self.trees_with(&path) {
            if let Ok(Opened::Directory(entries)) = open_below(tree, &path) {
                for entry in entries {
                    merged.entry(entry.name.clone()).or_insert(entry);
                }
            }
        }
        // A character device marks a file of a lower layer as removed.
        merged.retain(|_, it| !it.meta.file_type().is_char_device());
        Ok(Opened::Directory(merged.into_values().collect()))
    }

    fn in_sandbox(&self, path: &str) -> String {
        // HOME is left out, because it has the shell history and the credentials of tools.
        self.layout
            .base_directory_of(path)
            .join(path)
            .display()
            .to_string()
    }

    /// Returns the trees that contain `path`, down to the first tree that hides the path in lower trees.
    fn trees_with(&self, path: &str) -> impl Iterator<Item = &PathBuf> {
        let path = Path::new(path);
        let hides = |tree: &PathBuf| path.ancestors().any(|it| hides_lower(tree, it));
        let count = self
            .trees
            .iter()
            .position(hides)
            .map_or(self.trees.len(), |at| at + 1);
        let visible = self.trees[..count].iter();
        visible.filter(move |it| open_as_owner(it, path).is_ok())
    }
}

fn hides_lower(tree: &Path, path: &Path) -> bool {
    match open_as_owner(tree, path) {
        Ok(file) => !file.metadata().is_ok_and(|it| it.is_dir()) || is_opaque(&file),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}
