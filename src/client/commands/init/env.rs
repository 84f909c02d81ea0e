//! Derives a job's variables and secrets from the project's env files.

use super::project::Project;
use super::tree::{Tree, regex};
use crate::args::default_file::is_file;
use crate::secret_input::{is_debug, is_reserved, read_env_file};
use std::collections::BTreeMap;

/// Paths that production does not use.
pub(super) const NON_PRODUCTION_PATHS: &str =
    r"(^|[/._-])(conftest|docs?|e2e|examples?|fixtures|specs?|tests?|testing)[/._-]";
const SERVER_URL: &str = r"^(mariadb|mongodb|mysql|postgres)[\w+]*://";
/// The variables that select a database server, unless they name a file.
const SERVER_VARIABLES: [&str; 3] = ["DATABASE_URL", "DB_HOST", "SQLALCHEMY_DATABASE_URI"];
/// A SQLite database in the project. Its path is no secret, and the job must agree with its `Data`.
const SQLITE_URL: &str = r"(?x) ^( (sqlite(\+\w+)?:(///?)?|file:) [\w.][\w./-]* | [\w.][\w./-]*\.(db3?|sqlite3?) )
                            (\?[\w=&]*)? $";

/// Returns the file for the values of the secrets, which must not be in Git.
pub(super) fn production_file(tree: &Tree) -> &'static str {
    if tree.committed.contains(".env.production") {
        ".env.production.local"
    } else {
        ".env.production"
    }
}

/// Reads the env files that apply. Returns the value of each variable, and the last file that sets it.
fn read_all(project: &mut Project, tree: &Tree) -> BTreeMap<String, (String, &'static str)> {
    let production = production_file(tree);
    let mut files = vec![".env.production", production];
    files.dedup();
    if !is_file(production) {
        files.splice(0..0, [".env", ".env.local"]);
    }
    let mut all = BTreeMap::new();
    for file in files.into_iter().filter(|it| is_file(it)) {
        let parsed = read_env_file(file).inspect_err(|reason| {
            project.warnings.push(format!(
                "The job file omits the variables of {file}: {reason}"
            ));
        });
        for variable in parsed.unwrap_or_default().variables {
            all.insert(variable.name, (variable.value.0, file));
        }
    }
    all
}

/// Adds the variables of the file for production, or else those for development.
pub(super) fn add_variables(project: &mut Project, tree: &Tree) {
    let mut omitted = Vec::new();
    let (sqlite_url, server_url) = (regex(SQLITE_URL), regex(SERVER_URL));
    for (name, (value, file)) in read_all(project, tree) {
        // A host name can end in `.db` too.
        let is_sqlite_path = sqlite_url.is_match(&value) && !name.contains("HOST");
        let is_sqlite = is_sqlite_path || value.starts_with("sqlite") || value.starts_with("file:");
        let selects_server =
            SERVER_VARIABLES.contains(&name.as_str()) && !is_sqlite && !value.is_empty();
        project.has_database_server |= selects_server || server_url.is_match(&value);
        // An empty value names no database, so the application's default must still get its `Data`.
        if !value.is_empty() {
            project.variables.insert(name.clone(), value.clone());
        }
        if file == production_file(tree) {
            if name == "NODE_ENV" {
                project.node_env = Some(value);
            } else if !is_reserved(&name) {
                project.imported.insert(name.clone());
                project.secrets.insert(name);
            }
        } else if is_sqlite_path {
            project.set_variable(&name, &value);
            project.note(&format!("{name} is the SQLite database of {file}. To use a server, change it in the job file."));
        } else if tree.committed.contains(file) || is_reserved(&name) {
            // A committed file is uploaded, so the application reads it as it does on the developer's machine.
        } else if is_debug(&name) && is_off(&value) {
            // Without it, the application may fall back to debugging.
            project.set_variable(&name, &value);
        } else if is_for_development(&name, &value) {
            omitted.push(name);
        } else {
            project.secrets.insert(name);
        }
    }
    if !omitted.is_empty() {
        project.note(&format!(
            "These development settings are not taken over: {}. If production needs one, add it to the job file.",
            omitted.join(", ")
        ));
    }
}

/// Points out a template of variables, if no env file was made from it.
pub(super) fn note_env_template(project: &mut Project) {
    let own = [".env", ".env.local", ".env.production"];
    let examples = [".env.example", ".env.sample", ".env.template", ".env.dist"];
    if let Some(example) = examples.into_iter().find(|it| is_file(it))
        && !own.into_iter().any(is_file)
    {
        project.note(&format!(
            "{example} lists the project's variables: add those that production needs to env, with Secret('NAME') \
             for a password or a key."
        ));
    }
}

fn is_for_development(name: &str, value: &str) -> bool {
    let modes = ["debug", "dev", "development", "local"];
    let has = |words: &[&str]| name.split('_').any(|it| words.contains(&it));
    // Without a key that has a placeholder, the application may fall back to one from its repository.
    let is_credential = has(&["KEY", "PASS", "PASSWORD", "SECRET", "TOKEN"]);
    is_debug(name) || modes.contains(&value.to_lowercase().as_str()) && !is_credential
}

fn is_off(value: &str) -> bool {
    ["", "0", "false", "no", "off"].contains(&value.to_lowercase().as_str())
}
