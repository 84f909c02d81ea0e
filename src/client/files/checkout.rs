//! Runs Git to find the ignored paths of a checkout. All paths are absolute, and have no symlinks.

use super::credentials::{git, git_output};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Whether a directory is the root of a Git checkout. In a submodule or a worktree, `.git` is a file.
pub(super) fn is_root(directory: &Path) -> bool {
    let git = directory.join(".git");
    git.is_file() || git.join("HEAD").exists()
}

pub(super) fn is_in_checkout(directory: &Path) -> bool {
    directory.ancestors().any(is_root)
}

/// Whether the enclosing checkout's ignore rules match a directory, even if the directory has tracked files.
pub(super) fn ignores_directory(directory: &Path) -> bool {
    let Some(parent) = directory.parent().filter(|_| !is_root(directory)) else {
        return false;
    };
    let mut git = git(parent);
    git.args(["check-ignore", "--quiet", "--no-index"])
        .arg(directory);
    // If Git fails here, `ignored_paths` also fails, and reports the cause.
    git.status().is_ok_and(|it| it.success())
}

/// Returns the outermost paths in a directory that Git ignores and does not track. Nested checkouts are skipped. Git
/// also ignores the `extra_patterns`.
pub(super) fn ignored_paths(
    directory: &Path,
    extra_patterns: &[&str],
) -> Result<BTreeSet<PathBuf>, String> {
    let mut arguments = vec![
        "ls-files",
        "-z",
        "--others",
        "--ignored",
        "--exclude-standard",
        "--directory",
    ];
    arguments.extend(
        extra_patterns
            .iter()
            .flat_map(|pattern| ["--exclude", pattern]),
    );
    let output = git_output(directory, &arguments).map_err(|cause| {
        format!(
            "Git decides what is uploaded from a checkout, but cannot read {} ({cause}). Make \"git ls-files\" work \
             there, or write Files(..., gitignore=False) and list what to leave out in .auroraignore",
            directory.display()
        )
    })?;
    let names = output.split(|it| *it == 0).filter(|it| !it.is_empty());
    let mut paths = BTreeSet::from_iter(names.map(|it| directory.join(OsStr::from_bytes(it))));
    // Git also lists a directory that is not ignored itself, if all its contents are. Drop such directories, because
    // `.auroraignore` may re-include some of the contents.
    let parents = Vec::from_iter(paths.iter().filter_map(|it| Some(it.parent()?.to_owned())));
    for parent in parents {
        paths.remove(&parent);
    }
    Ok(paths)
}
