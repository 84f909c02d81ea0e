//! Lists and reads the files of the project in the working directory.

use crate::args::default_file::visible_entries;
use aurora_base::config_file;
use aurora_model::is_identifier;
use aurora_protocol::inspection::is_sqlite_or_empty;
use regex_lite::Regex;
use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

/// Directories of dependencies, build output and caches.
const GENERATED_DIRECTORIES: &str =
    "__pycache__ build cache dist node_modules site-packages target tmp vendor";
const ENTRIES_MAX: usize = 20_000;

/// The files of the project.
#[derive(Default)]
pub(super) struct Tree {
    /// The regular files nearest to the top, except those in hidden and generated directories.
    pub files: Vec<String>,
    /// The files that Git tracks. Empty without Git or a repository.
    pub committed: BTreeSet<String>,
}

impl Tree {
    pub(super) fn list() -> Self {
        let mut tree = Self {
            committed: git_paths(&["ls-files", "-z"]),
            ..Self::default()
        };
        let mut directories = 0;
        let mut queue = VecDeque::from([String::new()]);
        while let Some(directory) = queue.pop_front()
            && tree.files.len() + directories < ENTRIES_MAX
        {
            let entries = fs::read_dir(format!("./{directory}")).into_iter().flatten();
            for entry in entries.flatten() {
                let (Ok(name), Ok(kind)) = (entry.file_name().into_string(), entry.file_type())
                else {
                    continue;
                };
                let path = format!("{directory}{name}");
                if kind.is_file() && is_one_line(&name) {
                    tree.files.push(path);
                } else if kind.is_dir() && is_one_line(&name) && !is_generated(&name, &path) {
                    queue.push_back(format!("{path}/"));
                    directories += 1;
                }
            }
        }
        tree.files.sort();
        tree
    }

    /// Returns the SQLite databases.
    pub(super) fn databases(&self) -> impl Iterator<Item = &String> {
        let suffixes = [".db", ".db3", ".sqlite", ".sqlite3"];
        let files = self.files.iter();
        files.filter(move |path| {
            suffixes.iter().any(|it| path.ends_with(it))
                && File::open(path).is_ok_and(is_sqlite_or_empty)
        })
    }

    /// Whether Git tracks this file, or a file in this directory other than a hidden one such as `.gitkeep`.
    pub(super) fn has_committed(&self, path: &str) -> bool {
        let mut files = self.committed.iter();
        files.any(|it| Path::new(it).starts_with(path) && !file_name(it).starts_with('.'))
    }
}

fn is_generated(name: &str, path: &str) -> bool {
    let is_virtualenv = Path::new(path).join("pyvenv.cfg").exists();
    name.starts_with('.') || GENERATED_DIRECTORIES.split(' ').any(|it| it == name) || is_virtualenv
}

/// Neither a pattern nor a comment can hold a line break.
fn is_one_line(name: &str) -> bool {
    !name.contains(char::is_control)
}

/// Returns the paths that a Git command prints with `-z`, or none if it fails.
pub(super) fn git_paths(arguments: &[&str]) -> BTreeSet<String> {
    crate::files::git_paths(Path::new("."), arguments)
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |it| it.1)
}

/// Returns the normalized path, or `None` unless it is below the project's directory.
pub(super) fn join_within_project(base: &str, path: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in base.split('/').chain(path.split('/')) {
        match name {
            "" | "." => {}
            ".." => _ = names.pop()?,
            name => names.push(name),
        }
    }
    (!names.is_empty()).then(|| names.join("/"))
}

/// Returns the sorted names in a directory that are visible and need no quotes in a command.
pub(super) fn visible_names(directory: &str) -> Vec<String> {
    let names = visible_entries(directory).into_iter();
    names.filter(|it| is_identifier(it)).collect()
}

pub(super) fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// Returns the first group of the first match.
pub(super) fn first_capture(pattern: &str, text: &str) -> Option<String> {
    Some(regex(pattern).captures(text)?[1].to_owned())
}

/// Returns the text of a file that only gives hints, so that neither its absence nor its encoding is an error.
pub(super) fn read_or_empty(file: &str) -> String {
    config_file::read_lossy(Path::new(file)).unwrap_or_default()
}

pub(super) fn file_contains(file: &str, wanted: &str) -> bool {
    read_or_empty(file).contains(wanted)
}

pub(super) fn read(name: &str) -> Result<Option<String>, String> {
    match config_file::read(Path::new(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).map_err(|error| format!("{name}: {error}")),
    }
}
