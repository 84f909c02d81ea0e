//! Chooses how a project keeps its data: in the working directory of one service, or at the paths that its framework's
//! configuration names, which several jobs can share.

use super::env::NON_PRODUCTION_PATHS;
use super::project::Project;
use super::tree::{Tree, join_within_project, regex};
use aurora_model::is_identifier;
use std::path::Path;

/// A quoted path, or a SQLite URL with one.
const QUOTED_PATH_PATTERN: &str =
    r#"['"](sqlite(?:\+\w+)?:(?:///?)?|file:)?([\w./-]*)(?:\?[\w=&]*)?['"]"#;
const SQLITE_FILE_PATTERN: &str = r"\w\.(db3?|sqlite3?)$";

/// Chooses between one service that keeps its working directory and separate jobs. For separate jobs, declares the
/// SQLite databases that were not found yet.
pub(super) fn add_data_paths(project: &mut Project, tree: &Tree) {
    let needs_separate_jobs =
        project.is_static || project.has_database_server || project.processes.len() > 1;
    if !needs_separate_jobs {
        project.keeps_workdir = true;
        project.data.clear();
        return;
    }
    if project.is_static || project.has_database_server {
        return;
    }
    for (name, value) in project.variables.clone() {
        // A host name can end in `.db` too.
        if !name.contains("HOST") {
            declare_database(project, &format!("'{value}'"));
        }
    }
    // If no framework setting names the database, use the database files that a local run has left.
    if !project.knows_databases {
        let auxiliary = regex(NON_PRODUCTION_PATHS);
        for path in tree.databases() {
            if !tree.committed.contains(path) && !auxiliary.is_match(path) {
                declare_data_path(project, path);
            }
        }
    }
}

/// Returns the value of each assignment to a setting in a configuration file. `name` is a pattern.
pub(super) fn setting_values(name: &str, configuration: &str) -> Vec<String> {
    let assignment = regex(&format!(
        r#"(?m)^[^#\n]*\b(?:{name})['"]?\]?\s*[:=]((?:.*\\\r?\n)*.*)"#
    ));
    let found = assignment.captures_iter(configuration);
    found.map(|it| it[1].to_owned()).collect()
}

/// Returns the path in the project that an expression such as `BASE_DIR / 'var' / 'a.db'` builds.
fn path_in_expression(expression: &str, url_base: &str) -> Option<String> {
    let mut path = String::new();
    for string in regex(QUOTED_PATH_PATTERN).captures_iter(expression) {
        let name = &string[2];
        if name.starts_with('/') {
            return None;
        }
        // An uppercase string is the name of an environment variable, not a path.
        if !name.contains(char::is_lowercase) {
            continue;
        }
        if string.get(1).is_some() {
            return join_within_project(url_base, name);
        }
        path = format!("{path}/{name}");
    }
    join_within_project("", &path)
}

/// Declares the SQLite database that a setting has as its value, unless production uses a server.
pub(super) fn declare_database(project: &mut Project, expression: &str) {
    let path = path_in_expression(expression, project.sqlite_url_base)
        .filter(|it| regex(SQLITE_FILE_PATTERN).is_match(it));
    if let Some(path) = path.filter(|_| !project.has_database_server) {
        declare_data_path(project, &path);
        project.knows_databases = true;
    }
}

/// Declares the directory that a setting has as its value.
pub(super) fn declare_directory(project: &mut Project, expression: &str) {
    if let Some(path) = path_in_expression(expression, "") {
        declare_data_path(project, &format!("{path}/"));
    }
}

/// Declares a file, or a directory with a trailing slash, unless it overlaps with an earlier path.
pub(super) fn declare_data_path(project: &mut Project, path: &str) {
    let overlaps = |it: &String| Path::new(path).starts_with(it) || Path::new(it).starts_with(path);
    // Braces would be a template reference in a job file. The other characters are special in `.gitignore`.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_read_from_settings() {
        for (line, expected) in [
            ("'NAME': BASE_DIR / 'db.sqlite3',", "db.sqlite3"),
            ("'NAME': BASE_DIR / 'var' / 'a.db',", "var/a.db"),
            ("NAME = getenv('DB_NAME', BASE_DIR / 'a.db')", "a.db"),
            (
                "NAME = get('URL') or \\\r\n 'sqlite:///' + join(basedir, 'a.db')",
                "a.db",
            ),
            ("config['NAME'] = 'sqlite:///a.db'", "instance/a.db"),
            ("NAME = os.path.join(BASE_DIR, 'media')", "media"),
            ("NAME = os.environ['MEDIA_ROOT']", ""),
            ("NAME = '/srv/media'", ""),
            ("NAME = 'sqlite:////srv/a.db'", ""),
            ("NAME = '../a.db'", ""),
            ("OTHER_NAME = 'a.db'", ""),
            ("# NAME = 'a.db'", ""),
        ] {
            let values = setting_values("NAME", line);
            let paths = String::from_iter(
                values
                    .iter()
                    .filter_map(|it| path_in_expression(it, "instance")),
            );
            assert_eq!(paths, expected, "{line}");
        }
    }
}
