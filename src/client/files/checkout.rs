//! Runs Git, to find the files that a checkout ignores, tracks or lacks.
//!
//! The commands give the same results from Git 2.18 on. `ls-files --ignored --directory` does not: up to Git 2.30, it
//! omits what is ignored in an untracked directory.

use aurora_base::terminal::escape_line;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Whether a directory is the root of a Git checkout. In a submodule or a worktree, `.git` is a file.
pub(super) fn is_root(directory: &Path) -> bool {
    let git = directory.join(".git");
    git.is_file() || git.join("HEAD").exists()
}

/// Returns the root of the checkout that contains a directory, whose path is absolute and has no symlinks.
fn root_of(directory: &Path) -> Option<&Path> {
    directory.ancestors().find(|it| is_root(it))
}

pub(super) fn is_in_checkout(directory: &Path) -> bool {
    root_of(directory).is_some()
}

/// Whether the enclosing checkout's ignore rules match a directory, even if the directory has tracked files.
pub(super) fn ignores_directory(directory: &Path) -> bool {
    let Some(parent) = directory.parent().filter(|_| !is_root(directory)) else {
        return false;
    };
    let mut git = git(parent);
    git.args(["check-ignore", "--quiet", "--no-index"])
        .arg(directory);
    // If Git fails here, `Ignored::list` also fails, and reports the cause.
    git.status().is_ok_and(|it| it.success())
}

/// The paths in a directory that Git ignores and does not track, without those in nested checkouts. All paths are
/// absolute, and have no symlinks.
pub(super) struct Ignored {
    directory: PathBuf,
    /// The outermost paths that Git's rules match.
    matched: BTreeSet<PathBuf>,
    extra_names: &'static [&'static str],
    /// Empty without `extra_names`.
    tracked: BTreeSet<PathBuf>,
}

impl Ignored {
    /// Asks Git about a directory in a checkout. The `extra_names` count as further rules.
    pub(super) fn list(
        directory: &Path,
        extra_names: &'static [&'static str],
    ) -> Result<Self, String> {
        let run = |command: &str| {
            git_output(directory, &Vec::from_iter(command.split(' '))).map_err(|cause| {
                format!(
                    "Git decides what is uploaded from a checkout, but cannot read {} ({cause}). Make \"git status\" \
                     work there, or write Files(..., gitignore=False) and list what to leave out in .auroraignore",
                    directory.display()
                )
            })
        };
        let status = run(
            "--no-optional-locks status --porcelain -z --ignored=matching --untracked-files=all --no-renames \
             --ignore-submodules=all .",
        )?;
        let root = root_of(directory).unwrap_or(directory);
        let matched = tagged_paths(&status, "!! ").map(|it| root.join(it));
        let tracked = if extra_names.is_empty() {
            Vec::new()
        } else {
            run("ls-files -z")?
        };
        Ok(Self {
            directory: directory.to_owned(),
            matched: matched.collect(),
            extra_names,
            tracked: tagged_paths(&tracked, "")
                .map(|it| directory.join(it))
                .collect(),
        })
    }

    /// Whether `path` is ignored. Not meaningful below an ignored directory.
    pub(super) fn contains(&self, path: &Path) -> bool {
        let mut names = path.strip_prefix(&self.directory).into_iter().flatten();
        let has_extra_name = names.any(|name| self.extra_names.iter().any(|it| name == *it));
        let has_tracked = || {
            let mut following = self.tracked.range(path.to_owned()..);
            following.next().is_some_and(|it| it.starts_with(path))
        };
        self.matched.contains(path) || has_extra_name && !has_tracked()
    }
}

/// Returns the tracked files that a sparse checkout lacks, sorted and relative to `directory`.
pub(super) fn absent_files(directory: &Path) -> Vec<PathBuf> {
    // Git fails outside a checkout.
    let output = git_output(directory, &["ls-files", "-z", "-t"]).unwrap_or_default();
    let skipped = tagged_paths(&output, "S ");
    let absent = skipped.filter(|it| directory.join(it).symlink_metadata().is_err());
    absent.map(Path::to_owned).collect()
}

/// Whether the innermost checkout that contains a file tracks it.
pub(super) fn is_tracked(path: &Path) -> bool {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return false;
    };
    let mut git = git(&Path::new(".").join(directory));
    git.args(["--literal-pathspecs", "ls-files", "--"])
        .arg(name);
    git.output().is_ok_and(|it| !it.stdout.is_empty())
}

/// Whether Git ignores `path`. Returns `None` without Git, or outside a repository that it trusts.
pub(super) fn is_ignored(path: &Path) -> Option<bool> {
    let path = path.canonicalize().ok()?;
    let mut git = git(path.parent()?);
    let status = git.args(["check-ignore", "--quiet"]).arg(&path).status();
    let code = status.ok()?.code().filter(|it| *it <= 1)?;
    Some(code == 0)
}

/// Returns the printable paths that a Git command prints with `-z`, or none if it fails.
pub(crate) fn git_paths(directory: &Path, arguments: &[&str]) -> BTreeSet<String> {
    let output = git_output(directory, arguments).unwrap_or_default();
    let paths = tagged_paths(&output, "").filter_map(Path::to_str);
    let paths = paths.filter(|it| !it.contains(char::is_control));
    paths.map(str::to_owned).collect()
}

/// Returns the paths that follow `tag` in the output of a command with `-z`.
fn tagged_paths<'a>(output: &'a [u8], tag: &'a str) -> impl Iterator<Item = &'a Path> {
    let records = output.split(|it| *it == 0).filter(|it| !it.is_empty());
    let paths = records.filter_map(|it| it.strip_prefix(tag.as_bytes()));
    paths.map(|it| Path::new(OsStr::from_bytes(it)))
}

/// Runs Git. The error is the first line of Git's stderr.
fn git_output(directory: &Path, arguments: &[&str]) -> Result<Vec<u8>, String> {
    let output = git(directory)
        .args(arguments)
        .stderr(Stdio::piped())
        .output();
    let output = output.map_err(|error| format!("cannot run git: {error}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(escape_line(stderr.lines().next().unwrap_or("git failed")));
    }
    Ok(output.stdout)
}

fn git(directory: &Path) -> Command {
    let mut git = Command::new("git");
    git.current_dir(directory)
        .stdin(Stdio::null())
        .stderr(Stdio::null());
    // In a Git hook, these are relative to another directory.
    git.env_remove("GIT_DIR")
        .env_remove("GIT_WORK_TREE")
        .env_remove("GIT_INDEX_FILE");
    git
}
