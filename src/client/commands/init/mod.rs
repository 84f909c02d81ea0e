//! `aurora init`: writes a starter job file for the project in the working directory.

mod deployed;
mod node;
mod project;
mod python;

use crate::args::default_file;
use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use crate::secret_input;
use crate::session::Session;
use aurora_model::is_identifier;
use deployed::{Deployed, Job};
use project::{Project, Stage};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};

const IGNORE_FILE: &str = ".auroraignore";
/// Credentials, and dependencies that were installed for this machine.
const IGNORED: [&str; 6] = [".env", ".env.*", "*.env", ".venv", "/venv", "node_modules"];

pub(crate) fn init(session: &mut Session<'_, '_>) -> Outcome {
    let failed =
        |reason: String| CommandError::failure(format!("Cannot create a job file: {reason}"));
    if let Some(existing) = default_file::candidates().first() {
        return Err(failed(format!(
            "{existing} already exists. Edit it, or move it away first."
        )));
    }
    let mut project = Project::detect().map_err(failed)?;
    let name = application_name();
    let deployed = Deployed::query(session, &name).unwrap_or_else(|error| {
        session.ctx.warn_block(&format!(
            "Cannot check whether the job names and ports are free: {}",
            error.message
        ));
        Deployed::default()
    });
    let ctx = &mut *session.ctx;
    let secrets = secret_names(ctx);
    let path = format!("{name}{}", default_file::SUFFIX);
    // ORDER: Without the patterns, the job file would upload credentials.
    let ignored =
        ignore(&path, &project).map_err(|error| failed(format!("{IGNORE_FILE}: {error}")))?;
    let application = deployed.free_application(&name, &mut project);
    let jobs = deployed.free_jobs(&application, &mut project);
    let text = render(&application, &project, &jobs, &secrets);
    let written = File::create_new(&path).and_then(|mut it| it.write_all(text.as_bytes()));
    written.map_err(|error| failed(format!("{path}: {error}")))?;
    ctx.report("file", path.as_str());
    ctx.print(&format!("Created {path}."));
    if !ignored.is_empty() {
        ctx.print(&format!("Added to {IGNORE_FILE}: {}", ignored.join(" ")));
    }
    project.notes.iter().for_each(|note| ctx.print(note));
    ctx.print("Review the job file, then run:");
    if !secrets.is_empty() {
        ctx.print("  aurora secret import .env    # or a file with the values for production");
    }
    ctx.print("  aurora deploy");
    Ok(Exit::Ok)
}

fn application_name() -> String {
    let directory = std::env::current_dir().unwrap_or_default();
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let name = name.replace(|it: char| !is_identifier(&it.to_string()), "-");
    match name.trim_matches(['.', '-']) {
        "" => "app".to_owned(),
        name => name.to_owned(),
    }
}

/// Returns the variables of `.env`, except those that describe the developer's machine.
fn secret_names(ctx: &mut Context<'_>) -> Vec<String> {
    if !default_file::is_file(".env") {
        return Vec::new();
    }
    let file = secret_input::read_env_file(".env");
    let file = file.inspect_err(|reason| {
        ctx.warn(&format!(
            "The job file omits the variables of .env: {reason}"
        ))
    });
    let names = file
        .unwrap_or_default()
        .variables
        .into_iter()
        .map(|it| it.name);
    names
        .filter(|it| !["HOME", "PATH", "PORT"].contains(&it.as_str()))
        .collect()
}

/// Adds the missing patterns to the ignore file and returns them.
fn ignore(job_file: &str, project: &Project) -> io::Result<Vec<String>> {
    let text = match fs::read_to_string(IGNORE_FILE) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text?,
    };
    // Ignore the job file too: if it were uploaded, an edit of one job would restart all of them.
    let patterns = IGNORED
        .iter()
        .chain(&project.ignored)
        .map(|it| (*it).to_owned())
        .chain([format!("/{job_file}")]);
    let missing = Vec::from_iter(patterns.filter(|it| !text.lines().any(|line| line == it)));
    // The last matching pattern wins, so the user's exceptions must follow.
    let added: String = missing.iter().flat_map(|it| [it, "\n"]).collect();
    fs::write(IGNORE_FILE, added + text.trim_start_matches('\u{feff}'))?;
    Ok(missing)
}

fn render(name: &str, project: &Project, jobs: &[Job], secrets: &[String]) -> String {
    let mut text = format!("edition = 2\napplication = '{name}'\n\n");
    let values = project
        .env
        .iter()
        .map(|(name, value)| format!("  '{name}': '{value}',\n"));
    // An inferred variable wins over a secret from .env: the build depends on it, and .env has development values.
    let secrets = secrets
        .iter()
        .filter(|it| !project.env.contains_key(it.as_str()));
    let env =
        String::from_iter(values.chain(secrets.map(|it| format!("  '{it}': Secret('{it}'),\n"))));
    if env.is_empty() {
        text += "app = Job(\n  files='.',\n";
    } else {
        text += &format!("env = {{\n{env}}}\n\napp = Job(\n  files='.',\n  env=env,\n");
    }
    if !project.steps.is_empty() {
        text += "  build=[\n";
        for (stage, command) in &project.steps {
            let fields = match stage {
                Stage::InstallFrom(inputs) => format!(", inputs={}", list(inputs)),
                Stage::Script if !env.is_empty() => ", env=env".to_owned(),
                Stage::Install | Stage::Script | Stage::Compile => String::new(),
            };
            text += &format!("    Build({}{fields}),\n", literal(command));
        }
        text += "  ],\n";
    }
    text += ")\n\n";
    text.extend(project.notes.iter().map(|note| format!("# {note}\n")));
    text += "jobs = [\n";
    for job in jobs {
        let fields = match job.port {
            Some(port) => format!(" service=True, expose={port},"),
            None if job.is_service => " service=True,".to_owned(),
            None => String::new(),
        };
        let (name, command) = (&job.name, literal(&job.command));
        text += &format!("  app(name='{name}',{fields} command={command}),\n");
    }
    text + "]\n"
}

/// Formats one line of text as a Python string.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

fn list(items: &[impl AsRef<str>]) -> String {
    format!(
        "[{}]",
        Vec::from_iter(items.iter().map(|it| literal(it.as_ref()))).join(", ")
    )
}
