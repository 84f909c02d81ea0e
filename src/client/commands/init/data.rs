//! Finds the SQLite databases and the upload directories of a project.
//!
//! These are guesses. What they miss, a deploy reports once a task has written it.

use super::env::SERVER_VARIABLES;
use super::project::Project;
use super::tree::{Tree, capture, file_name, join, parent, regex, text};
use aurora_model::is_identifier;
use regex_lite::Regex;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) const SOURCE: &str = r"\.([cm]?[jt]s|go|php|prisma|py|rb)$";
/// Paths that production does not use.
pub(super) const AUXILIARY: &str =
    r"(^|[/._-])(conftest|docs?|e2e|examples?|fixtures|specs?|tests?|testing)[/._-]";
/// A string that may be a path, or a SQLite URL with one.
const STRING: &str = r#"['"`](sqlite(?:\+\w+)?:(?:///?)?|file:)?([\w./-]+)(?:\?[\w=&]*)?['"`]"#;
const DATABASE: &str = r"\w\.(db3?|sqlite3?)$";
/// The settings of Django, Flask and Multer, and variables that are named like them.
const UPLOAD_SETTING: &str =
    r"(?i)(media_root|uploads?_?(dir|directory|folder|path))\W*\s=|multer\(.*\bdest\b";
/// The ends of expressions to which a path is appended.
const FROM_SOURCE: &str = r"(dirname|basedir|__file__\)+(\.resolve\(\))?(\.parent)?)$";
const FROM_ROOT: &str = r"(BASE_?DIR|base_dir|(?i:root(_dir)?)|cwd\(\))$";

/// Declares what the sources, the variables and the local files show, besides what the framework has.
pub(super) fn add(project: &mut Project, tree: &Tree) {
    let scanner = Scanner::new(project);
    let (source, auxiliary) = (regex(SOURCE), regex(AUXILIARY));
    let mut found = Found::default();
    let sources = tree.files.iter().filter(|it| source.is_match(it));
    for file in sources.filter(|it| !auxiliary.is_match(it)) {
        scanner.scan(file, &text(file), &mut found);
    }
    let urls = project.env.values();
    let urls = urls.filter_map(|it| scanner.path("", &format!("'{it}'"), true));
    let mut databases = BTreeSet::from_iter(urls);
    // Only the variable for the main database overrides the default in the sources.
    if !SERVER_VARIABLES
        .iter()
        .any(|it| project.env.contains_key(*it))
    {
        databases.extend(found.databases);
    }
    add_local(&mut databases, tree, project.has_migration());
    // A data path would hide a committed database, which may be only for reading, unless migrations write to it.
    if databases.len() > 1 || !project.has_migration() {
        for path in databases.intersection(&tree.committed) {
            project.note(&format!(
                "{path} is committed, so every task starts with that copy and loses its changes. If the program \
                 writes to it, declare it with Data."
            ));
        }
        databases.retain(|it| !tree.committed.contains(it));
    }
    if project.has_database_server || project.knows_databases {
        databases.clear();
    }
    let is_for_data = |directory: &str| {
        let mut files = tree.files.iter();
        let has_source =
            files.any(|it| Path::new(it).starts_with(directory) && source.is_match(it));
        !directory.is_empty() && !has_source && !tree.has_committed(directory)
    };
    let ignored = text(".gitignore");
    let ignored = ignored.lines().map(|it| it.trim().trim_matches(['/', '*']));
    let directories = tree.directories.iter().map(String::as_str).chain(ignored);
    let uploads = directories.filter(|it| file_name(it) == "uploads" && is_for_data(it));
    let uploads = uploads.filter(|it| !auxiliary.is_match(it));
    found.uploads.extend(uploads.map(str::to_owned));
    for directory in found.uploads {
        if is_for_data(&directory) && !may_be_assets(tree, &directory) {
            declare(project, &format!("{directory}/"));
        } else {
            project.note(&format!(
                "Uploads in {directory} are lost at a deploy. It also has the project's files, which Data would hide: \
                 give uploads a directory of their own, and declare that."
            ));
        }
    }
    for database in databases {
        // A directory of its own also keeps the files that the application creates beside the database.
        let directory = parent(&database);
        let mut beside = tree
            .files
            .iter()
            .filter(|it| Path::new(it).starts_with(directory));
        let has_other_files =
            beside.any(|it| !it.starts_with(&database) && !file_name(it).starts_with('.'));
        // With Git, other files that are not committed are from the local run too.
        if is_for_data(directory) && (!has_other_files || !tree.committed.is_empty()) {
            declare(project, &format!("{directory}/"));
        } else {
            declare(project, &database);
        }
    }
}

/// Corrects the guessed databases by those that a local run has left.
fn add_local(databases: &mut BTreeSet<String>, tree: &Tree, has_migration: bool) {
    let auxiliary = regex(AUXILIARY);
    let local = tree.databases().filter(|it| !tree.committed.contains(*it));
    let local = BTreeSet::from_iter(local.filter(|it| !auxiliary.is_match(it)).cloned());
    // A committed database that no migration writes to is often a template for the real one.
    if databases.is_empty() || !has_migration && databases.is_subset(&tree.committed) {
        databases.extend(local.iter().cloned());
    }
    for path in &local {
        // So is one of the same name, even with a migration.
        let mut committed = databases.intersection(&tree.committed);
        if committed.any(|it| file_name(it) == file_name(path)) {
            databases.insert(path.clone());
        }
        // A library may resolve a plain name to a directory of its own choice.
        let name = file_name(path);
        if !tree.files.iter().any(|it| it == name) && databases.remove(name) {
            databases.insert(path.clone());
        }
    }
}

/// Without Git, only its name shows whether the files in a directory are from local visitors.
fn may_be_assets(tree: &Tree, directory: &str) -> bool {
    let mut files = tree
        .files
        .iter()
        .filter(|it| !file_name(it).starts_with('.'));
    let is_for_uploads = directory.contains("upload") || file_name(directory) == "media";
    tree.committed.is_empty()
        && !is_for_uploads
        && files.any(|it| Path::new(it).starts_with(directory))
}

/// Declares a file, or a directory with a trailing slash, unless it overlaps with an earlier path.
pub(super) fn declare(project: &mut Project, path: &str) {
    let overlaps = |it: &String| Path::new(path).starts_with(it) || Path::new(it).starts_with(path);
    // Braces would be a reference in a job file, and the others are the wildcards of `.gitignore`.
    if project.data.values().any(overlaps) || path.contains(['{', '*', '?', '[', '!', '#']) {
        return;
    }
    let words = path.split(|it: char| !it.is_ascii_alphanumeric());
    let mut name = Vec::from_iter(words.filter(|it| !it.is_empty())).join("-");
    if !is_identifier(&name) || project.data.contains_key(&name) {
        name = format!("data{}", project.data.len() + 1);
    }
    project.data.insert(name, path.to_owned());
}

#[derive(Default)]
struct Found {
    databases: BTreeSet<String>,
    uploads: BTreeSet<String>,
}

/// Reads paths from lines of source code.
struct Scanner {
    string: Regex,
    database: Regex,
    upload_setting: Regex,
    /// The directory to which the framework resolves a relative SQLite URL.
    url_base: &'static str,
}

impl Scanner {
    fn new(project: &Project) -> Self {
        Self {
            string: regex(STRING),
            database: regex(DATABASE),
            upload_setting: regex(UPLOAD_SETTING),
            url_base: project.sqlite_url_base,
        }
    }

    fn scan(&self, file: &str, text: &str, found: &mut Found) {
        let lowercase = text.to_lowercase();
        let has_database = lowercase.contains("sqlite") || lowercase.contains("libsql");
        for (line, lowercase) in text.lines().zip(lowercase.lines()) {
            // The substring searches are much faster than the patterns. A long line is generated code.
            let has = |words: &[&str]| words.iter().any(|it| lowercase.contains(it));
            if line.len() > 300 || line.trim_start().starts_with(['#', '/', '*']) {
                continue;
            }
            if has_database && has(&[".db", ".sqlite"]) {
                found.databases.extend(self.path(file, line, true));
            }
            if has(&["media_root", "upload", "multer"]) && self.upload_setting.is_match(line) {
                found.uploads.extend(self.path(file, line, false));
            }
        }
    }

    /// Django's modules, such as `django.db.backends.sqlite3`, only look like databases.
    fn is_database(&self, path: &str) -> bool {
        self.database.is_match(path) && !path.starts_with("django.")
    }

    /// Returns the path of the project that a line builds: that of a database, or else the one that it ends with.
    fn path(&self, file: &str, line: &str, is_database: bool) -> Option<String> {
        let line = line.replace("{BASE_DIR}/", "");
        let mut strings = Vec::from_iter(self.string.captures_iter(&line));
        if is_database {
            let last = strings.iter().position(|it| self.is_database(&it[2]))?;
            strings.truncate(last + 1);
        }
        // A string in capitals names a variable or a setting.
        let last = strings
            .pop()
            .filter(|it| it[2].contains(char::is_lowercase))?;
        let (mut path, mut start) = (last[2].to_owned(), last.get(0)?.start());
        if last.get(1).is_some() {
            return join(self.url_base, &path).filter(|_| !path.starts_with('/'));
        }
        let is_joined = ["join(", "Join(", "resolve(", " / "]
            .iter()
            .any(|it| line.contains(it));
        // An earlier string is a directory, or names something else, such as a variable or a driver.
        while let Some(earlier) = strings.pop()
            && [",", "/"].contains(&line[earlier.get(0)?.end()..start].trim())
        {
            if is_joined && !earlier[2].contains(char::is_uppercase) {
                path = format!("{}/{path}", &earlier[2]);
            }
            start = earlier.get(0)?.start();
        }
        let before = line[..start].trim_end();
        if path.starts_with('/') && !before.ends_with('+') {
            return None;
        }
        let base = match before.strip_suffix([',', '/', '+']).map(str::trim_end) {
            Some(it) if it.ends_with("instance_path") => "instance".to_owned(),
            Some(it) if regex(FROM_SOURCE).is_match(it) => parent(file).to_owned(),
            Some(it) if regex(FROM_ROOT).is_match(it) => String::new(),
            Some(_) => return None,
            // A helper such as `tmpPath` adds a directory that only the framework knows.
            None if regex(r"[a-z]Path\($").is_match(before) => return None,
            // Session stores take the directory as an option of its own.
            None => capture(r#"\bdir: *['"]([\w.][\w./-]*)"#, &line).unwrap_or_default(),
        };
        join(&base, &path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_read_from_source_lines() {
        let scanner = Scanner::new(&Project {
            sqlite_url_base: "instance",
            ..Project::default()
        });
        for (line, expected) in [
            ("'NAME': BASE_DIR / 'db.sqlite3',", "db.sqlite3"),
            ("'NAME': BASE_DIR / 'var' / 'a.db',", "var/a.db"),
            ("NAME = getenv('DB_NAME', BASE_DIR / 'a.db')", "a.db"),
            ("connect(environ.get('DB', 'a.db'))", "a.db"),
            ("'sqlite:///' + os.path.join(basedir, 'a.db')", "src/a.db"),
            ("os.path.join(app.instance_path, 'a.db')", "instance/a.db"),
            ("URI = 'sqlite:///a.db'", "instance/a.db"),
            ("open(join(__dirname, '..', 'data', 'a.db'))", "data/a.db"),
            ("open(__dirname + '/a.db')", "src/a.db"),
            ("Store({ db: 'a.db', dir: './var/db' })", "var/db/a.db"),
            ("sql.Open(\"sqlite3\", \"./a.db\")", "a.db"),
            ("MEDIA_ROOT = os.path.join(BASE_DIR, 'media')", "media"),
            ("app.config['UPLOAD_FOLDER'] = 'static/in'", "static/in"),
            ("const upload = multer({ dest: 'uploads/' })", "uploads"),
            ("MEDIA_ROOT = os.environ['MEDIA_ROOT']", ""),
            ("MEDIA_ROOT = '/srv/media'", ""),
            ("URI = 'sqlite:////srv/a.db'", ""),
            ("open('../a.db')", ""),
            ("filename: app.tmpPath('a.db'),", ""),
            ("connect(Path('a.db'))", "a.db"),
            ("open(join(unknown, 'a.db'))", ""),
            ("'ENGINE': 'django.db.backends.sqlite3',", ""),
            ("# connect('a.db')", ""),
        ] {
            let mut found = Found::default();
            scanner.scan("src/app", &format!("import sqlite3\n{line}"), &mut found);
            let paths = String::from_iter(found.databases.into_iter().chain(found.uploads));
            assert_eq!(paths, expected, "{line}");
        }
    }
}
