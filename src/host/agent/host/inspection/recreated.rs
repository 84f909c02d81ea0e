//! Recognizes, by path, the files that a program can recreate, so that their loss needs no warning.

use std::path::Path;

/// The names of caches and temporary directories. Even databases in them are ignored: a headless browser keeps some in
/// `.config` and `.pki`.
const TRANSIENT_NAMES: [&str; 7] = [
    ".config",
    ".git",
    ".logs",
    ".pki",
    "__pycache__",
    "node_modules",
    "site-packages",
];
/// The names of directories that hold logs, build output, or the state of tools.
const OUTPUT_DIRECTORIES: &str = ".bundle .files .gunicorn .m2 .next .npm .nuxt .output .pm2 .svelte-kit .venv .yarn \
                                  _build build dist log logs out staticfiles target temp vendor venv";
/// Like [`OUTPUT_DIRECTORIES`], but matched by the whole path. Laravel has compiled views and sessions in
/// `storage/framework`.
const OUTPUT_PATHS: &str =
    "/etc /run /var/lock /var/run /var/spool public/assets public/packs storage/framework";
const OUTPUT_EXTENSIONS: &str = "lock log mo out pid pyc tmp tsbuildinfo";

/// Whether an entry is a cache or temporary, along with everything in it.
pub(super) fn is_transient(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_cache = name.rsplit(['.', '-', '_']).next() == Some("cache");
    // Some frameworks keep their database in `tmp` by default. The temporary databases of browsers and backups have
    // other names.
    let is_temporary = is_in_tmp(path) && !name.contains(".db") && !name.contains(".sqlite");
    is_cache
        || is_temporary
        || name.starts_with("celerybeat-schedule")
        || TRANSIENT_NAMES.contains(&&*name)
}

/// Whether a file is a log, build output or the state of a tool.
pub(super) fn is_output(path: &Path) -> bool {
    let is_listed = |list: &str, name: &str| list.split(' ').any(|it| it == name);
    let text = path.to_string_lossy();
    let (directory, name) = text.rsplit_once('/').unwrap_or(("", &text));
    // A rotated log has a further extension.
    if name.starts_with('.')
        || path.iter().any(|it| it == "tmp")
        || name
            .split('.')
            .skip(1)
            .any(|it| is_listed(OUTPUT_EXTENSIONS, it))
    {
        return true;
    }
    // A compiled program may store uploads beside itself.
    if directory.split('/').any(|it| it == "uploads") {
        return false;
    }
    directory
        .split('/')
        .any(|it| is_listed(OUTPUT_DIRECTORIES, it))
        || OUTPUT_PATHS.split(' ').any(|it| path.starts_with(it))
}

fn is_in_tmp(path: &Path) -> bool {
    path.parent().is_some_and(|it| it.ends_with("tmp"))
}
