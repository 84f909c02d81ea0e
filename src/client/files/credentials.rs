//! Recognizes credentials that their owner keeps out of version control.

use super::selection::is_in_gitignore;
use aurora_base::terminal::escape_line;
use regex_lite::Regex;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

const NAME: &str = r"(?ix) ^(
    \.env([._-].*)? | \.envrc | \.dev\.vars | \.(netrc|npmrc|pypirc|pgpass|htpasswd|my\.cnf) | kubeconfig
    | id_(rsa|dsa|ecdsa|ed25519) | local_settings\.py | wp-config\.php
    | .*\.(env|key|p12|pfx|jks|keystore|keytab|tfvars|tfstate)
    | (.*[._-])? (secret|credential|password|token|api[_-]?key) s? ([_-]key)?
      (([._-].*)? \.(json|ya?ml|toml|ini|cfg|conf|txt))?
)$";

/// A private key in PEM or in JSON, but not a program that mentions one.
const KEY: &str = r#"(?m)(^|"private_key": *")-----BEGIN [A-Z ]*PRIVATE KEY"#;

/// Git ignores these as a whole, and the keys in them are published test data.
const DEPENDENCIES: [&str; 2] = ["node_modules", "site-packages"];
const EXAMPLES: [&str; 4] = [".example", ".sample", ".template", ".dist"];

/// Whether a file that starts with `head` looks like a credential, and is not in a Git repository.
pub(super) fn is_private(path: &Path, head: &str) -> bool {
    static PATTERNS: LazyLock<[Regex; 2]> =
        LazyLock::new(|| [NAME, KEY].map(|it| Regex::new(it).expect("the pattern is valid")));
    let [names, keys] = &*PATTERNS;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_public =
        head.is_empty() || EXAMPLES.iter().any(|it| name.ends_with(it)) || is_dependency(path);
    // The substring search is much faster than the pattern.
    let has_key = || head.contains("PRIVATE KEY") && keys.is_match(head);
    !is_public && (names.is_match(&name) || has_key()) && !is_tracked(path)
}

fn is_tracked(path: &Path) -> bool {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return false;
    };
    let arguments = [
        "--literal-pathspecs",
        "ls-files",
        "-z",
        "--",
        &name.to_string_lossy(),
    ];
    !git_paths(&Path::new(".").join(directory), &arguments).is_empty()
}

pub(super) fn is_dependency(path: &Path) -> bool {
    path.iter()
        .any(|part| DEPENDENCIES.iter().any(|it| part == *it))
}

/// Whether Git ignores `path`. If Git is unavailable or fails, uses the `.gitignore` files of the project in `base`.
pub(crate) fn is_git_ignored(base: &Path, path: &Path) -> bool {
    is_ignored(path).unwrap_or_else(|| is_in_gitignore(base, path))
}

/// Returns `None` without Git, or outside a repository that it trusts.
fn is_ignored(path: &Path) -> Option<bool> {
    let path = path.canonicalize().ok()?;
    // Only Git knows the tracked files and the user's global rules.
    let mut git = git(path.parent()?);
    let status = git.args(["check-ignore", "--quiet"]).arg(&path).status();
    let code = status.ok()?.code().filter(|it| *it <= 1)?;
    Some(code == 0)
}

/// Returns the printable paths that a Git command prints with `-z`, or none if it fails.
pub(crate) fn git_paths(directory: &Path, arguments: &[&str]) -> BTreeSet<String> {
    let output = git_output(directory, arguments).unwrap_or_default();
    let paths = output.split(|it| *it == 0).flat_map(str::from_utf8);
    let paths = paths.filter(|it| !it.is_empty() && !it.contains(char::is_control));
    paths.map(str::to_owned).collect()
}

/// Runs Git. The error is the first line of Git's stderr.
pub(super) fn git_output(directory: &Path, arguments: &[&str]) -> Result<Vec<u8>, String> {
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

pub(super) fn git(directory: &Path) -> Command {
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
