//! Extends `.auroraignore`, which applies on top of what Git ignores.

use super::project::Project;
use super::tree::{Tree, file_contains, file_name};
use crate::args::default_file::is_file;
use crate::files::{is_env_file, is_example};
use aurora_base::config_file;
use aurora_protocol::inspection::SQLITE_JOURNALS;
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

pub(super) const FILE: &str = ".auroraignore";
/// Credentials, and dependencies that were installed for this machine. Not every project has a `.gitignore`.
const ALWAYS_EXCLUDED: [&str; 6] = [".env", ".env.*", "*.env", ".venv", "/venv", "node_modules"];
const LOCK_FILES: &str =
    "Gemfile.lock composer.lock package-lock.json pnpm-lock.yaml poetry.lock uv.lock yarn.lock";

/// Adds the missing patterns to `.auroraignore`, and adds notes about the upload to the project.
pub(super) fn write(project: &mut Project, tree: &Tree) -> io::Result<()> {
    let mut excluded = Vec::from(ALWAYS_EXCLUDED.map(str::to_owned));
    let databases = BTreeSet::from_iter(tree.databases().map(String::as_str));
    let (directories, files): (Vec<_>, Vec<_>) = project
        .data
        .values()
        .map(String::as_str)
        .partition(|it| it.ends_with('/'));
    // A committed file stays in the upload, and provides the initial contents of the data.
    for path in BTreeSet::from_iter(files)
        .union(&databases)
        .filter(|it| !tree.has_committed(it))
    {
        excluded.push(literal_pattern(path));
        excluded.extend(SQLITE_JOURNALS.map(|it| literal_pattern(path) + it));
    }
    let env_files = tree.files.iter().map(String::as_str);
    let env_files = env_files.filter(|it| is_env_file(file_name(it)) && !is_example(file_name(it)));
    let remaining = env_files.clone().filter(|it| !is_always_excluded(it));
    excluded.extend(
        remaining
            .filter(|it| !tree.committed.contains(*it))
            .map(literal_pattern),
    );
    // Paths that are uploaded although an exclusion pattern matches them.
    let mut reincluded = BTreeSet::from_iter(
        tree.committed
            .iter()
            .filter(|it| is_always_excluded(it))
            .cloned(),
    );
    // Only Git can distinguish files that the application wrote in a local run from the project's own files.
    for directory in directories
        .iter()
        .filter(|it| !tree.committed.is_empty() && !tree.has_committed(it))
    {
        let placeholders = placeholders(directory, tree);
        // A negated pattern has no effect below an excluded directory, so exclude the directory's contents instead.
        let below = if placeholders.is_empty() { "" } else { "/**" };
        excluded.push(literal_pattern(directory.trim_end_matches('/')) + below);
        reincluded.extend(placeholders);
    }
    // The generated build steps use the lock files that exist here, even a lock file that is not committed.
    let locks = LOCK_FILES.split(' ');
    let locks = locks.filter(|it| {
        is_file(it) && !tree.committed.contains(*it) && file_contains(".gitignore", it)
    });
    reincluded.extend(locks.map(str::to_owned));
    let exceptions = reincluded
        .iter()
        .map(|it| format!("!{}", literal_pattern(it)));
    let added = prepend_missing_patterns(excluded.into_iter().chain(exceptions).collect())?;

    let describe = |heading: &str, paths: Vec<&str>| {
        (!paths.is_empty()).then(|| format!("{heading}: {}", paths.join(" ")))
    };
    let private = env_files.chain(databases.iter().copied());
    let (uploaded, local) = private.partition(|it| tree.committed.contains(*it));
    project.urgent_notes.extend(describe(
        "Uploaded as part of the repository, unless you have excluded them. Check that they are meant for production",
        uploaded,
    ));
    project.notes.extend(describe("Not uploaded", local));
    let added = added.iter().map(String::as_str);
    let added = added.take_while(|it| !it.starts_with('!'));
    project
        .notes
        .extend(describe(&format!("Added to {FILE}"), added.collect()));
    Ok(())
}

/// Returns the committed files such as `.gitkeep` that stand for subdirectories of `directory`, and their parents.
fn placeholders(directory: &str, tree: &Tree) -> Vec<String> {
    let mut paths = Vec::new();
    for file in tree.committed.iter().filter(|it| !it.contains('\n')) {
        if file
            .strip_prefix(directory)
            .is_some_and(|it| it.contains('/'))
        {
            let inner = Path::new(file)
                .ancestors()
                .take_while(|it| *it != Path::new(directory));
            paths.extend(inner.map(|it| it.display().to_string()));
        }
    }
    paths
}

/// Whether one of the patterns for env files in [`ALWAYS_EXCLUDED`] matches.
fn is_always_excluded(path: &str) -> bool {
    path.ends_with(".env") || file_name(path).starts_with(".env.")
}

/// Returns the pattern that matches only this path.
fn literal_pattern(path: &str) -> String {
    let mut pattern = "/".to_owned();
    for character in path.chars() {
        if "\\*?[".contains(character) {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    // A trailing space would be dropped.
    match pattern.strip_suffix(' ') {
        Some(rest) => format!("{rest}\\ "),
        None => pattern,
    }
}

/// Prepends the patterns that `.auroraignore` lacks, and returns them.
fn prepend_missing_patterns(mut patterns: Vec<String>) -> io::Result<Vec<String>> {
    let text = match config_file::read(Path::new(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text?,
    };
    let existing = BTreeSet::from_iter(text.lines());
    patterns.retain(|it| !existing.contains(it.as_str()));
    // The last matching pattern wins, so the user's patterns must come last.
    let added: String = patterns.iter().flat_map(|it| [it, "\n"]).collect();
    fs::write(FILE, added + &text)?;
    Ok(patterns)
}
