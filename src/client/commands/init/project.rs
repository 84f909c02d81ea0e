//! Derives the build and the processes of the project in the working directory.

use super::{node, python};
use crate::args::default_file::{is_file, visible_entries};
use aurora_base::config_file;
use aurora_model::is_identifier;
use regex_lite::Regex;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

/// The files of build tools for which no step is written.
const UNSUPPORTED: &str = "Cargo.toml Dockerfile Pipfile build.gradle build.gradle.kts bun.lock bun.lockb deno.json \
                           mix.exs pdm.lock poetry.lock pom.xml";

/// The kinds of build steps, in the order in which they run.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Installs dependencies, and reads only these files.
    InstallFrom(Vec<String>),
    /// Installs dependencies, and may read any file.
    Install,
    /// Runs the project's own code, which needs its variables.
    Script,
    /// Compiles a program, which may embed the results of scripts.
    Compile,
}

/// The content of a starter job file.
#[derive(Default)]
pub(super) struct Project {
    pub steps: Vec<(Stage, String)>,
    pub env: BTreeMap<&'static str, &'static str>,
    /// The programs that hosts need.
    pub tools: Vec<&'static str>,
    /// Patterns for local copies of what the build creates.
    pub ignored: Vec<&'static str>,
    /// Names and commands, in deploy order.
    pub processes: Vec<(String, String)>,
    /// What the user needs to check or complete.
    pub notes: Vec<String>,
}

impl Project {
    pub(super) fn detect() -> Result<Self, String> {
        let mut project = Self {
            processes: parse_procfile(&read("Procfile")?.unwrap_or_default())?,
            ..Self::default()
        };
        // Beside another language, Node.js usually builds assets: its script runs first, and its server counts last.
        let node = node::add(&mut project)?;
        let servers = [
            python::add(&mut project)?,
            project.add_ruby(),
            project.add_php(),
            project.add_go()?,
            node,
        ];
        project.steps.sort_by(|a, b| a.0.cmp(&b.0));
        for file in UNSUPPORTED.split(' ').filter(|it| is_file(it)) {
            project.note(&format!(
                "The build does not use {file}: add a step if the project needs it."
            ));
        }
        if project.steps.is_empty() {
            project.note("No build was inferred: set build='COMMAND' if the project needs one.");
        }
        if project
            .steps
            .iter()
            .any(|it| matches!(it.0, Stage::InstallFrom(_)))
        {
            project.note(
                "A step with inputs sees only those files: extend the list when it needs more.",
            );
        }
        if !project.tools.is_empty() {
            project.note(&format!("Hosts need: {}.", project.tools.join(", ")));
        }
        if project.processes.is_empty() {
            let guess = servers.into_iter().flatten().next();
            project.note(match guess {
                Some(_) => "Check the job's command: it must listen on $PORT.",
                None => "Set the job's command to a server that listens on $PORT.",
            });
            let command = guess
                .unwrap_or_else(|| "echo Set the command in the job file >&2; exit 1".to_owned());
            project.processes.push(("web".to_owned(), command));
        }
        let has_release = project.processes.iter().any(|it| it.0 == "release");
        if !has_release
            && ["manage.py", "bin/rails", "artisan"]
                .into_iter()
                .any(is_file)
        {
            project.note(
                "No job runs database migrations: add a batch job for them before the services.",
            );
        }
        Ok(project)
    }

    pub(super) fn step(&mut self, stage: Stage, command: &str) {
        self.steps.push((stage, command.to_owned()));
    }

    pub(super) fn note(&mut self, text: &str) {
        self.notes.push(text.to_owned());
    }

    /// Adds the build of a Ruby project, and returns the likely command of its server.
    fn add_ruby(&mut self) -> Option<String> {
        if !is_file("Gemfile") {
            return None;
        }
        self.tools.push("bundle");
        self.ignored.push("/vendor/bundle");
        self.env.insert("RACK_ENV", "production");
        // Both settings install into the tree, where `bundle exec` finds them again.
        let location = if is_file("Gemfile.lock") {
            "deployment true"
        } else {
            "path vendor/bundle"
        };
        let set = "bundle config set --local";
        self.step(
            Stage::Install,
            &format!("{set} {location} && {set} without development:test && bundle install"),
        );
        if mentions("Gemfile.lock", " propshaft ") || mentions("Gemfile.lock", " sprockets-rails ")
        {
            self.step(
                Stage::Script,
                "SECRET_KEY_BASE_DUMMY=1 bundle exec rake assets:precompile",
            );
        }
        let server = if is_file("bin/rails") {
            self.env.insert("RAILS_ENV", "production");
            "rails server"
        } else if mentions("Gemfile", "puma") {
            "puma"
        } else {
            "rackup"
        };
        is_file("config.ru").then(|| format!("bundle exec {server} --port $PORT"))
    }

    /// Adds the build of a PHP project, and returns the likely command of its server.
    fn add_php(&mut self) -> Option<String> {
        if !is_file("composer.json") {
            return None;
        }
        self.tools.push("composer");
        self.ignored.push("/vendor");
        self.step(
            Stage::Install,
            "composer install --no-dev --no-interaction --optimize-autoloader",
        );
        if mentions("Procfile", "heroku-php-") {
            self.note("The Procfile's heroku-php command is specific to Heroku: replace it with your server.");
        }
        let root = ["public", "web"]
            .into_iter()
            .find(|it| is_file(&format!("{it}/index.php")));
        let target = match root {
            Some(root) => format!("-t {root}"),
            // Use index.php as the router script. Serving the project's directory would make all its files public.
            None if is_file("index.php") => "index.php".to_owned(),
            None => return None,
        };
        if self.processes.is_empty() {
            self.note("php -S is a development server: use PHP-FPM for a public site.");
        }
        Some(format!("php -S 0.0.0.0:$PORT {target}"))
    }

    /// Adds the build of a Go project, and returns the likely command of its server.
    fn add_go(&mut self) -> Result<Option<String>, String> {
        let Some(text) = read("go.mod")? else {
            return Ok(None);
        };
        self.tools.push("go");
        self.step(Stage::Compile, "go build -o bin/ ./...");
        let mut programs = entries("cmd");
        if entries(".")
            .iter()
            .any(|it| it.ends_with(".go") && mentions(it, "\nfunc main()"))
        {
            // Go names the program after the module, without its major version.
            programs = Vec::from_iter(capture(r"(?m)^module\s+\S*?([\w.-]+)(/v\d+)?(\s|$)", &text));
        }
        for (_, command) in &mut self.processes {
            if programs
                .iter()
                .any(|it| command.split(' ').next() == Some(it))
            {
                command.insert_str(0, "bin/");
            }
        }
        Ok((programs.len() == 1).then(|| format!("bin/{}", programs[0])))
    }
}

/// Returns the sorted names in a directory that are visible and need no quotes in a command.
pub(super) fn entries(directory: &str) -> Vec<String> {
    let names = visible_entries(directory).into_iter();
    names.filter(|it| is_identifier(it)).collect()
}

/// Returns the first group of the first match.
pub(super) fn capture(pattern: &str, text: &str) -> Option<String> {
    let pattern = Regex::new(pattern).expect("the pattern is valid");
    Some(pattern.captures(text)?[1].to_owned())
}

pub(super) fn mentions(file: &str, text: &str) -> bool {
    std::fs::read_to_string(file).is_ok_and(|it| it.contains(text))
}

pub(super) fn read(name: &str) -> Result<Option<String>, String> {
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
