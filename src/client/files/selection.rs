//! Combines the ignore files above an entry into the decision whether it is uploaded.

use super::checkout::{self, Ignored};
use super::ignore::{self, IgnoreFile};
use std::path::{Path, PathBuf};

/// Whether the ignore files include an entry in the upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Inclusion {
    Included,
    Excluded,
    /// A directory that Git ignores, but in which `.auroraignore` re-includes some paths.
    Partial,
}

/// The ignore files of a directory and its parents, outermost first.
#[derive(Default)]
pub(super) struct Selection {
    /// `.auroraignore` files and defaults, which take precedence over Git's.
    own: Vec<IgnoreFile>,
    /// The `.gitignore` files, or `None` if they do not apply. They match local paths, because a source can be
    /// anywhere.
    git: Option<Vec<IgnoreFile>>,
    /// Set if Git itself is run to find the ignored paths of checkouts. Has an item for each entered directory, which
    /// holds the ignored paths if Git was run in that directory.
    checkouts: Option<Vec<Option<Ignored>>>,
    /// Names that are ignored as if by Git's own rules, so that they do not apply to tracked files.
    extra_names: &'static [&'static str],
    /// The job file, which is excluded unless `.auroraignore` re-includes it.
    job_file: Option<PathBuf>,
    /// The source of the upload, as given and without symlinks.
    source: PathBuf,
    real_source: PathBuf,
}

impl Selection {
    pub(super) fn new(source: &Path, job_file: Option<PathBuf>) -> Self {
        Self {
            job_file,
            source: source.to_owned(),
            real_source: source.canonicalize().unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Applies Git's rules, for a job file in the directory `base`. Git itself decides in a checkout, and `.gitignore`
    /// files elsewhere.
    pub(super) fn use_git(&mut self, base: &Path, omits_dependencies: bool) -> Result<(), String> {
        let files = self.git.insert(git_files_above(base, &self.real_source)?.0);
        if omits_dependencies {
            self.extra_names = &ignore::DEPENDENCY_DIRECTORIES;
            files.push(IgnoreFile::dependencies());
        }
        let source = &self.real_source;
        // `enter` runs Git at the root of a checkout. If a checkout ignores the whole source, its rules do not apply to
        // the source's contents.
        let is_below_root =
            source.is_dir() && !checkout::is_root(source) && checkout::is_in_checkout(source);
        let mut checkouts = Vec::new();
        if is_below_root && !checkout::ignores_directory(source) {
            checkouts.push(Some(Ignored::list(source, self.extra_names)?));
        }
        self.checkouts = Some(checkouts);
        Ok(())
    }

    /// Whether the upload's source is in a checkout whose ignore rules apply.
    pub(super) fn is_in_checkout(&self) -> bool {
        self.checkouts.iter().any(|it| !it.is_empty()) || checkout::is_root(&self.real_source)
    }

    /// Returns a path in the upload as Git sees it.
    fn resolved_path(&self, source: &Path) -> PathBuf {
        let below = source.strip_prefix(&self.source).into_iter().flatten();
        self.real_source.iter().chain(below).collect()
    }

    pub(super) fn add_default(&mut self, file: IgnoreFile) {
        self.own.push(file);
    }

    /// Adds the ignore files of `directory`. `name` is the directory's path as `.auroraignore` patterns match it.
    pub(super) fn enter(&mut self, directory: &Path, name: &Path) -> Result<(), String> {
        self.own.push(IgnoreFile::load(directory, name)?);
        let real = self.resolved_path(directory);
        if let Some(files) = &mut self.git {
            files.push(IgnoreFile::load_gitignore(directory, &real)?);
        }
        if let Some(checkouts) = &mut self.checkouts {
            let ignored = checkout::is_root(&real).then(|| Ignored::list(&real, self.extra_names));
            checkouts.push(ignored.transpose()?);
        }
        Ok(())
    }

    pub(super) fn leave(&mut self) {
        self.own.pop();
        if let Some(files) = &mut self.git {
            files.pop();
        }
        if let Some(checkouts) = &mut self.checkouts {
            checkouts.pop();
        }
    }

    /// Decides whether a directory entry is uploaded. `parent` is the decision for the containing directory.
    pub(super) fn choose(
        &self,
        source: &Path,
        name: &Path,
        is_directory: bool,
        parent: Inclusion,
    ) -> Inclusion {
        match ignore::excludes(&self.own, name, is_directory) {
            Some(true) => return Inclusion::Excluded,
            Some(false) => return Inclusion::Included,
            None => {}
        }
        let real = self.resolved_path(source);
        if self.job_file.as_ref() == Some(&real) {
            return Inclusion::Excluded;
        }
        let is_ignored = parent == Inclusion::Partial || self.is_git_ignored(&real, is_directory);
        if !is_ignored {
            Inclusion::Included
        } else if is_directory && self.own.iter().any(|it| it.reincludes_below(name)) {
            Inclusion::Partial
        } else {
            Inclusion::Excluded
        }
    }

    fn is_git_ignored(&self, real: &Path, is_directory: bool) -> bool {
        let mut answers = self.checkouts.iter().flatten().flatten();
        // Git lists nothing below an ignored directory, but `.auroraignore` may have re-included that directory.
        if let Some(innermost) = answers.next_back()
            && !real.ancestors().skip(1).any(|it| innermost.contains(it))
        {
            return innermost.contains(real);
        }
        let files = self.git.as_deref().unwrap_or_default();
        ignore::excludes(files, real, is_directory) == Some(true)
    }
}

/// Whether Git ignores `path`. If Git is unavailable or fails, uses the `.gitignore` files of the project in `base`.
pub(crate) fn is_git_ignored(base: &Path, path: &Path) -> bool {
    // Only Git knows the tracked files and the user's global rules.
    checkout::is_ignored(path).unwrap_or_else(|| is_in_gitignore(base, path))
}

/// Whether `.gitignore` files exclude a file, for a job file in the directory `base`.
pub(super) fn is_in_gitignore(base: &Path, source: &Path) -> bool {
    is_real_path_in_gitignore(base, &source.canonicalize().unwrap_or_default())
}

/// Like [`is_in_gitignore`], for a path without symlinks. It need not exist.
pub(super) fn is_real_path_in_gitignore(base: &Path, real: &Path) -> bool {
    git_files_above(base, real).is_ok_and(|(_, is_ignored)| is_ignored)
}

/// Returns the root of the Git checkout that contains `path`, which must have no symlinks.
fn repository_of(path: &Path) -> Option<&Path> {
    path.ancestors().find(|it| it.join(".git").exists())
}

/// Returns the `.gitignore` files above `path`, and whether they ignore `path`, which must have no symlinks.
fn git_files_above(base: &Path, path: &Path) -> Result<(Vec<IgnoreFile>, bool), String> {
    let repository = repository_of(path);
    // An exported source tree has no `.git`, so fall back to the job file's directory.
    let base = base.canonicalize().unwrap_or_default();
    let top = repository.unwrap_or(&base);
    let mut files = Vec::new();
    let mut is_ignored = false;
    let below_top = Vec::from_iter(path.ancestors().take_while(|it| it.starts_with(top)));
    for pair in below_top.windows(2).rev() {
        let child = pair[0];
        let directory = pair[1];
        files.push(IgnoreFile::load_gitignore(directory, directory)?);
        if ignore::excludes(&files, child, child.is_dir()) == Some(true) {
            // Rules that ignore a whole directory do not apply to its contents. For example, a repository in the home
            // directory may ignore every project.
            files.clear();
            is_ignored = true;
        }
    }
    Ok((files, is_ignored))
}
