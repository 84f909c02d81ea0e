//! Derives the build and the processes of the project in the working directory.

use crate::args::default_file::{is_file, visible_entries};
use aurora_base::config_file;
use aurora_model::is_identifier;
use serde_json::Value;
use std::io::ErrorKind;
use std::path::Path;

const REQUIREMENTS: &str = "requirements.txt";
/// The lock files of Node.js package managers, and their install commands.
const LOCK_FILES: [(&str, &str); 3] = [
    ("package-lock.json", "npm ci"),
    ("yarn.lock", "yarn install --frozen-lockfile"),
    ("pnpm-lock.yaml", "pnpm install --frozen-lockfile"),
];

/// The content of a starter job file.
#[derive(Default)]
pub(super) struct Project {
    /// The commands of the build.
    pub install: Vec<&'static str>,
    pub inputs: Vec<String>,
    pub outputs: Vec<&'static str>,
    /// Names and commands, in deploy order.
    pub processes: Vec<(String, String)>,
    /// What the user needs to check or complete.
    pub notes: Vec<&'static str>,
}

impl Project {
    pub(super) fn detect() -> Result<Self, String> {
        let mut project = Self::default();
        let guess = project.add_python()?.or(project.add_node()?);
        project.processes = parse_procfile(&read("Procfile")?.unwrap_or_default())?;
        if project.processes.is_empty() {
            project.notes.push(match guess {
                Some(_) => "Check the command of 'web': it must listen on $PORT.",
                None => "Set the command of 'web' to a server that listens on $PORT.",
            });
            let command = guess
                .unwrap_or_else(|| "echo Set the command in the job file >&2; exit 1".to_owned());
            project.processes.push(("web".to_owned(), command));
        }
        Ok(project)
    }

    /// Adds the build of a Python project, and returns the likely command of its server.
    fn add_python(&mut self) -> Result<Option<String>, String> {
        if !is_file(REQUIREMENTS) {
            return Ok(None);
        }
        self.install
            .push("python3 -m venv .venv && .venv/bin/pip install -r requirements.txt");
        self.outputs.push(".venv");
        let requirements = self
            .add_requirements(Path::new(REQUIREMENTS))?
            .to_lowercase();
        let has = |package: &str| requirements.lines().any(|it| it.starts_with(package));
        let is_site = |it: &String| is_identifier(it) && is_file(&format!("{it}/wsgi.py"));
        let site = visible_entries().into_iter().find(is_site);
        let module = ["app", "main", "server"]
            .into_iter()
            .find(|it| is_file(&format!("{it}.py")));
        Ok(match (site, module) {
            (Some(site), _) if has("gunicorn") => Some(format!("gunicorn {site}.wsgi")),
            (_, Some(it)) if has("uvicorn") => {
                Some(format!("uvicorn {it}:app --host 0.0.0.0 --port $PORT"))
            }
            (_, Some(it)) if has("gunicorn") => Some(format!("gunicorn {it}:app")),
            (_, module) => module.map(|it| format!("python {it}.py")),
        })
    }

    /// Adds a requirements file and the paths that it references to the inputs. Returns the text of all such files.
    fn add_requirements(&mut self, path: &Path) -> Result<String, String> {
        let Some(name) = self.add_input(path) else {
            return Ok(String::new());
        };
        let text = read(&name)?.unwrap_or_default();
        let mut all = format!("{text}\n");
        for line in text.lines() {
            match Vec::from_iter(
                line.split([' ', '\t', '=', '['])
                    .filter(|it| !it.is_empty()),
            )[..]
            {
                ["-r" | "-c" | "--requirement" | "--constraint", file, ..] => {
                    all += &self.add_requirements(&path.with_file_name(file))?;
                }
                ["-e" | "-f" | "--editable" | "--find-links", local, ..]
                    if !local.contains(':') =>
                {
                    self.add_input(Path::new(local));
                }
                [local, ..]
                    if local.starts_with('.')
                        || local.contains('/') && !local.contains([':', '#']) =>
                {
                    self.add_input(Path::new(local));
                }
                _ => {}
            }
        }
        Ok(all)
    }

    /// Adds a path in the project to the inputs. Returns its normalized name if it is new.
    fn add_input(&mut self, path: &Path) -> Option<String> {
        let (root, path) = (std::env::current_dir().ok()?, path.canonicalize().ok()?);
        let name = path.strip_prefix(root).ok()?.to_str()?;
        let name = if name.is_empty() { "." } else { name }.to_owned();
        (!self.inputs.contains(&name)).then(|| {
            self.inputs.push(name.clone());
            name
        })
    }

    /// Adds the build of a Node.js project, and returns the likely command of its server.
    fn add_node(&mut self) -> Result<Option<String>, String> {
        let Some(text) = read("package.json")? else {
            return Ok(None);
        };
        let package: Value =
            serde_json::from_str(&text).map_err(|error| format!("package.json: {error}"))?;
        let has = |field: &str| package[field].as_object().is_some_and(|it| !it.is_empty());
        // Without dependencies, there would be no output.
        if has("dependencies") || has("devDependencies") {
            let lock = LOCK_FILES.into_iter().find(|(file, _)| is_file(file));
            self.install
                .push(lock.map_or("npm install", |(_, command)| command));
            self.inputs.push("package.json".to_owned());
            self.inputs.extend(lock.map(|(file, _)| file.to_owned()));
            self.outputs.push("node_modules");
        }
        let has_script = |name: &str| package["scripts"][name].is_string();
        if ["build", "postinstall", "prepare"]
            .into_iter()
            .any(has_script)
            || !package["workspaces"].is_null()
        {
            self.notes.push("package.json has build steps or workspaces: add their command, inputs and output to Build.");
        }
        if has_script("start") {
            return Ok(Some("npm start".to_owned()));
        }
        let main = ["server.js", "index.js", "app.js"]
            .into_iter()
            .find(|it| is_file(it));
        Ok(main.map(|it| format!("node {it}")))
    }
}

fn read(name: &str) -> Result<Option<String>, String> {
    match config_file::read(Path::new(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).map_err(|error| format!("{name}: {error}")),
    }
}

fn parse_procfile(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut processes: Vec<(String, String)> = Vec::new();
    let lines = text.lines().map(str::trim).zip(1..);
    for (line, number) in lines.filter(|(it, _)| !it.is_empty() && !it.starts_with('#')) {
        let (name, command) = line.split_once(':').unwrap_or_default();
        let (name, command) = (name.trim(), command.trim());
        if !is_identifier(name) || command.is_empty() || processes.iter().any(|it| it.0 == name) {
            return Err(format!(
                "Procfile, line {number}: expected NAME: COMMAND with a unique name"
            ));
        }
        processes.push((name.to_owned(), command.to_owned()));
    }
    // Migrations run before the services that need them.
    processes.sort_by_key(|(name, _)| name != "release");
    Ok(processes)
}
