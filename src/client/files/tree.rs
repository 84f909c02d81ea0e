//! Selects the entries that one `Files(...)` contains, and their paths in the sandbox.

use super::ignore::{self, IgnoreFile};
use super::selection::{Inclusion, Selection, is_in_gitignore, is_real_path_in_gitignore};
use super::{bytecode, checkout};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, Metadata};
use std::io;
use std::path::{Component, Path, PathBuf};

const GIT: &str = ".git";
const PLACEHOLDERS: [&str; 3] = [".gitignore", ".gitkeep", ".keep"];

/// The sandbox directory for files that are mounted into an image.
const MOUNTED: &str = ".files";

/// A file or directory to pack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tree {
    /// The directory of the job file.
    pub base: PathBuf,
    pub source: PathBuf,
    /// The path that ignore files match: `target`, as it is without `to`.
    name: PathBuf,
    /// Path in the sandbox; empty for the sandbox root.
    pub target: PathBuf,
    /// The absolute path in an image.
    pub mount: Option<PathBuf>,
    /// Sandbox paths that are left out.
    excluded: Vec<PathBuf>,
    /// Whether locally installed dependencies are left out, because they would mix with those of the build.
    pub omits_dependencies: bool,
    /// Whether the files that Git ignores are left out.
    pub uses_gitignore: bool,
    /// Whether a large tree is split into several archives.
    pub has_parts: bool,
    /// The job file to leave out. The directories in this path are not symlinks.
    job_file: Option<PathBuf>,
    /// If set, the only sandbox paths that are visited.
    only: Option<BTreeSet<PathBuf>>,
}

/// A file, directory, symbolic link or special file in a [`Tree`].
pub(super) struct Entry<'a> {
    pub source: &'a Path,
    pub target: &'a Path,
    pub metadata: &'a Metadata,
}

pub(super) type Visitor<'a> = dyn FnMut(&Entry<'_>) -> io::Result<()> + 'a;

impl Tree {
    /// Resolves the argument of `Files` in the directory `base`.
    pub(super) fn new(base: &Path, given: &str) -> Result<Self, String> {
        if given.is_empty() {
            return Err("the path is empty; use '.' for the job file's directory".to_owned());
        }
        let path = normalized(given);
        if path.iter().any(|part| part == GIT) {
            return Err(format!("{GIT} is never packed"));
        }
        let is_below = path
            .components()
            .all(|it| matches!(it, Component::Normal(_)));
        let source = base.join(&path);
        let name = if is_below {
            path
        } else {
            path.file_name().unwrap_or_default().into()
        };
        Ok(Self {
            base: base.to_owned(),
            source,
            target: name.clone(),
            name,
            mount: None,
            excluded: Vec::new(),
            omits_dependencies: false,
            uses_gitignore: false,
            has_parts: false,
            job_file: None,
            only: None,
        })
    }

    /// Applies the argument `to`. As with `cp`, a file keeps its name if `to` can only be a directory.
    pub(super) fn moved(mut self, to: &str) -> Result<Self, String> {
        let mut path = normalized(to);
        if matches!(to.rsplit('/').next(), Some("" | ".")) && !self.source.is_dir() {
            path.extend(self.source.file_name());
        }
        if to.is_empty() || path == Path::new("/") || path.iter().any(|it| it == "..") {
            return Err(format!(
                "to='{to}' must be a path in the sandbox, or below the root of an image, without '..'"
            ));
        }
        (self.target, self.mount) = match path.strip_prefix("/") {
            Ok(relative) => (Path::new(MOUNTED).join(relative), Some(path)),
            Err(_) => (path, None),
        };
        Ok(self)
    }

    /// Leaves out the sandbox paths that a build creates.
    pub(super) fn without(mut self, outputs: &[PathBuf]) -> Result<Self, String> {
        if let Some(output) = outputs.iter().find(|it| self.target.starts_with(it)) {
            return Err(format!(
                "'{}' is an output of the Build, so it cannot be uploaded too; remove one of the two",
                output.display()
            ));
        }
        let below = outputs.iter().filter(|it| it.starts_with(&self.target));
        self.excluded = below.cloned().collect();
        Ok(self)
    }

    /// Leaves out the job file, and decides whether Git's rules apply.
    pub(super) fn cleaned(mut self, job_file: &Path) -> Result<Self, String> {
        let base = self.base.canonicalize().map_err(at(&self.base))?;
        self.job_file = Some(base.join(job_file.file_name().unwrap_or_default()));
        let source = self.source.canonicalize().map_err(at(&self.source))?;
        // A job that names an ignored directory explicitly gets its contents, unless the directory contains the job
        // file.
        if self.uses_gitignore && source.is_dir() && !base.starts_with(&source) {
            self.uses_gitignore = !self.is_ignored_directory(&source) && self.has_files()?;
        }
        Ok(self)
    }

    /// Whether Git's rules match a directory, whose path has no symlinks.
    fn is_ignored_directory(&self, real: &Path) -> bool {
        if checkout::is_in_checkout(real) {
            checkout::ignores_directory(real)
        } else {
            is_in_gitignore(&self.base, real)
        }
    }

    /// Whether the tree has files other than placeholders such as `.gitkeep`, which are all that `dist/*` would leave.
    fn has_files(&self) -> Result<bool, String> {
        let mut has_files = false;
        let walked = self.walk(&mut |entry| {
            has_files = !entry.metadata.is_dir() && !is_placeholder(entry.target);
            if has_files {
                // Only an error ends the walk.
                return Err(io::ErrorKind::Interrupted.into());
            }
            Ok(())
        });
        if has_files {
            Ok(true)
        } else {
            walked.map(|()| false)
        }
    }

    /// Whether a path that was not packed belongs to a local file other than the job file.
    pub(super) fn leaves_out(&self, target: &Path) -> bool {
        let source = self.source_of(target);
        let is_job_file = source.canonicalize().ok() == self.job_file;
        target.starts_with(&self.target) && source.symlink_metadata().is_ok() && !is_job_file
    }

    /// The local path of the entry at `target`.
    pub(super) fn source_of(&self, target: &Path) -> PathBuf {
        let below = target.strip_prefix(&self.target).into_iter().flatten();
        self.source.iter().chain(below).collect()
    }

    /// A local path as the job file would name it.
    pub(super) fn shown(&self, source: &Path) -> String {
        source
            .strip_prefix(&self.base)
            .unwrap_or(source)
            .display()
            .to_string()
    }

    /// Visits the entries in sorted order, each directory before its content.
    pub(super) fn walk(&self, visit: &mut Visitor<'_>) -> Result<(), String> {
        // A symbolic link is followed only if it is the path specified in the job.
        let metadata = fs::metadata(&self.source).map_err(at(&self.source))?;
        if !metadata.is_dir() && !metadata.is_file() {
            return Err(format!(
                "{} is not a file or a directory",
                self.source.display()
            ));
        }
        let mut selection = self.selection()?;
        for target in parents(&self.target) {
            // With `to`, these parents may not exist locally. `base` stands in, as all directories are packed alike.
            let source = &self.base;
            let metadata = &fs::metadata(source).map_err(at(source))?;
            visit(&Entry {
                source,
                target,
                metadata,
            })
            .map_err(at(source))?;
        }
        let root = Entry {
            source: &self.source,
            target: &self.target,
            metadata: &metadata,
        };
        if !self.uses_gitignore || !selection.is_in_checkout() {
            return self.descend(
                &root,
                &self.name,
                Inclusion::Included,
                &mut selection,
                visit,
            );
        }
        // Git does not track empty directories, so visit a directory only when its first file is found. Every checkout
        // then produces the same upload.
        let mut waiting: Vec<(PathBuf, PathBuf, Metadata)> = Vec::new();
        let mut visit_nonempty = |entry: &Entry<'_>| {
            waiting.retain(|it| entry.target.starts_with(&it.1));
            if entry.metadata.is_dir() && entry.target != self.target {
                let source = entry.source.to_owned();
                let target = entry.target.to_owned();
                waiting.push((source, target, entry.metadata.clone()));
                return Ok(());
            }
            for (source, target, metadata) in &std::mem::take(&mut waiting) {
                visit(&Entry {
                    source,
                    target,
                    metadata,
                })?;
            }
            visit(entry)
        };
        self.descend(
            &root,
            &self.name,
            Inclusion::Included,
            &mut selection,
            &mut visit_nonempty,
        )
    }

    /// Returns the local files that would be packed without `gitignore`, by their sandbox paths. `targets` limits them.
    fn packed_without_git(&self, targets: Option<&[PathBuf]>) -> Result<Vec<PathBuf>, String> {
        let with_parents = targets.map(|it| it.iter().flat_map(|it| it.ancestors()));
        let tree = Self {
            uses_gitignore: false,
            only: with_parents.map(|it| it.map(Path::to_owned).collect()),
            ..self.clone()
        };
        let mut found = Vec::new();
        tree.walk(&mut |entry| {
            if !entry.metadata.is_dir() {
                found.push(entry.target.to_owned());
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Returns the sandbox paths that only `gitignore` may keep out of the upload, and that stand for `removed` ones.
    pub(super) fn successors_of(&self, removed: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
        // A bundler gives its output new names, so an ignored file that is gone stands for its whole directory.
        let exists = |target: &&Path| self.source_of(target).symlink_metadata().is_ok();
        let real = self.source.canonicalize().unwrap_or_default();
        let mut gone: BTreeMap<&Path, Vec<PathBuf>> = BTreeMap::new();
        for target in removed {
            if let Ok(below) = target.strip_prefix(&self.target)
                && let Some(directory) = target.ancestors().find(exists).filter(|it| it != target)
            {
                gone.entry(directory).or_default().push(real.join(below));
            }
        }
        gone.retain(|directory, files| {
            let below = directory.strip_prefix(&self.target).unwrap_or(directory);
            files
                .iter()
                .any(|it| is_real_path_in_gitignore(&self.base, it))
                || *directory != self.target && self.is_ignored_directory(&real.join(below))
        });
        let mut found = self.packed_without_git(Some(removed))?;
        if !gone.is_empty() {
            let all = self.packed_without_git(None)?.into_iter();
            found.extend(all.filter(|it| it.ancestors().any(|it| gone.contains_key(it))));
        }
        Ok(found)
    }

    /// Returns those of the `absent` local files that would be packed if they existed and Git tracked them. They are
    /// sorted, and relative to the source.
    pub(super) fn selected_among(&self, absent: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
        let tree = Self {
            uses_gitignore: false,
            omits_dependencies: self.omits_dependencies && !self.uses_gitignore,
            ..self.clone()
        };
        tree.selected_below(Path::new(""), absent, &mut tree.selection()?)
    }

    fn selected_below(
        &self,
        directory: &Path,
        files: &[PathBuf],
        selection: &mut Selection,
    ) -> Result<Vec<PathBuf>, String> {
        selection.enter(&self.source.join(directory), &self.name.join(directory))?;
        let (depth, mut found) = (directory.iter().count(), Vec::new());
        for group in files.chunk_by(|a, b| a.iter().nth(depth) == b.iter().nth(depth)) {
            let child = PathBuf::from_iter(group[0].iter().take(depth + 1));
            let (source, is_directory) = (self.source.join(&child), child != group[0]);
            let name = self.name.join(&child);
            let choice = selection.choose(&source, &name, is_directory, Inclusion::Included);
            if choice == Inclusion::Excluded || self.excluded.contains(&self.target.join(&child)) {
                continue;
            }
            if is_directory {
                found.extend(self.selected_below(&child, group, selection)?);
            } else {
                found.push(source);
            }
        }
        selection.leave();
        Ok(found)
    }

    /// Returns the ignore files that apply from outside the tree.
    fn selection(&self) -> Result<Selection, String> {
        let mut selection = Selection::new(&self.source, self.job_file.clone());
        // Exclude Finder files only on macOS. On Linux, that would change the digests of existing uploads.
        if cfg!(target_os = "macos") {
            selection.add_default(IgnoreFile::finder());
        }
        // If the job explicitly names `node_modules`, `.venv` or a path in them, do not omit dependencies.
        let names_dependencies = self.name.iter().any(|it| {
            ignore::DEPENDENCY_DIRECTORIES
                .iter()
                .any(|name| it == *name)
        });
        let omits_dependencies = self.omits_dependencies && !names_dependencies;
        if omits_dependencies && !self.uses_gitignore {
            selection.add_default(IgnoreFile::dependencies());
        }
        selection.enter(&self.base, Path::new(""))?;
        for name in parents(&self.name) {
            selection.enter(&self.base.join(name), name)?;
        }
        if self.uses_gitignore {
            selection.use_git(&self.base, omits_dependencies)?;
        }
        Ok(selection)
    }

    fn descend(
        &self,
        entry: &Entry<'_>,
        name: &Path,
        choice: Inclusion,
        selection: &mut Selection,
        visit: &mut Visitor<'_>,
    ) -> Result<(), String> {
        if !entry.metadata.is_dir() {
            return visit(entry).map_err(at(entry.source));
        }
        let names = sorted_names(entry.source).map_err(at(entry.source))?;
        selection.enter(entry.source, name)?;
        let (mut children, mut has_stale) = (Vec::new(), false);
        for child in names
            .iter()
            .filter(|it| *it != GIT && *it != ignore::FILE_NAME)
        {
            let (source, target) = (entry.source.join(child), entry.target.join(child));
            if self.only.as_ref().is_some_and(|it| !it.contains(&target)) {
                continue;
            }
            let metadata = match fs::symlink_metadata(&source) {
                // Editors and builds delete temporary files at any time.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                metadata => metadata.map_err(at(&source))?,
            };
            let name = name.join(child);
            let choice = selection.choose(&source, &name, metadata.is_dir(), choice);
            if self.excluded.contains(&target) || choice == Inclusion::Excluded {
                continue;
            }
            if metadata.is_file() && bytecode::is_stale(&source) {
                has_stale = true;
            } else {
                children.push((name, choice, source, target, metadata));
            }
        }
        // Omit a `__pycache__` with only stale bytecode, so that running the program locally keeps the digest.
        let is_only_cache = has_stale && children.is_empty() && entry.target != self.target;
        if !is_only_cache && !entry.target.as_os_str().is_empty() {
            visit(entry).map_err(at(entry.source))?;
        }
        for (name, choice, source, target, metadata) in &children {
            // It may have been deleted while its siblings were packed.
            if metadata.is_symlink() || source.try_exists().map_err(at(source))? {
                self.descend(
                    &Entry {
                        source,
                        target,
                        metadata,
                    },
                    name,
                    *choice,
                    selection,
                    visit,
                )?;
            }
        }
        selection.leave();
        Ok(())
    }
}

/// Whether a file exists only because Git needs one to keep a directory.
pub(super) fn is_placeholder(path: &Path) -> bool {
    PLACEHOLDERS.iter().any(|it| path.ends_with(it))
}

/// Removes `.` and redundant slashes.
pub(super) fn normalized(path: &str) -> PathBuf {
    let parts = Path::new(path).components();
    parts.filter(|part| *part != Component::CurDir).collect()
}

/// The directories above `path`, outermost first.
pub(super) fn parents(path: &Path) -> impl Iterator<Item = &Path> {
    let all = path
        .ancestors()
        .skip(1)
        .filter(|it| !it.as_os_str().is_empty());
    Vec::from_iter(all).into_iter().rev()
}

fn sorted_names(directory: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    Ok(names)
}

fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
