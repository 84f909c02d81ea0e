//! `aurora init`: writes a starter job file for the project in the working directory.

mod project;

use crate::args::default_file;
use crate::context::Context;
use crate::env_file;
use crate::exit::{CommandError, Exit, Outcome};
use aurora_model::is_identifier;
use project::Project;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};

const IGNORE_FILE: &str = ".auroraignore";
/// Credentials, and dependencies that were installed for this machine.
const IGNORED: [&str; 6] = [".env", ".env.*", "*.env", ".venv", "/venv", "node_modules"];

pub(crate) fn init(ctx: &mut Context<'_>) -> Outcome {
    let failed =
        |reason: String| CommandError::failure(format!("Cannot create a job file: {reason}"));
    if let Some(existing) = default_file::candidates().first() {
        return Err(failed(format!(
            "{existing} already exists. Edit it, or move it away first."
        )));
    }
    let project = Project::detect().map_err(failed)?;
    let (name, secrets) = (application_name(), secret_names(ctx));
    let path = format!("{name}{}", default_file::SUFFIX);
    // ORDER: Without the patterns, the job file would upload credentials.
    let ignored = ignore(&path).map_err(|error| failed(format!("{IGNORE_FILE}: {error}")))?;
    let text = render(&name, &project, &secrets);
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
    let file = env_file::read(".env");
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
fn ignore(job_file: &str) -> io::Result<Vec<String>> {
    let text = match fs::read_to_string(IGNORE_FILE) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text?,
    };
    // As part of the upload, an edit of one job would restart all of them.
    let patterns = IGNORED
        .map(str::to_owned)
        .into_iter()
        .chain([format!("/{job_file}")]);
    let missing = Vec::from_iter(patterns.filter(|it| !text.lines().any(|line| line == it)));
    // The last matching pattern wins, so the user's exceptions must follow.
    let added: String = missing.iter().flat_map(|it| [it, "\n"]).collect();
    fs::write(IGNORE_FILE, added + text.trim_start_matches('\u{feff}'))?;
    Ok(missing)
}

fn render(name: &str, project: &Project, secrets: &[String]) -> String {
    let mut text = format!("edition = 2\napplication = '{name}'\n\napp = Job(\n  files='.',\n");
    if !project.install.is_empty() {
        let command = literal(&project.install.join(" && "));
        let (inputs, output) = (list(&project.inputs), list(&project.outputs));
        text += &format!(
            "  build=Build({command},\n              inputs={inputs}, output={output}),\n"
        );
    }
    if !secrets.is_empty() {
        text += "  env={\n";
        text.extend(
            secrets
                .iter()
                .map(|it| format!("    '{it}': Secret('{it}'),\n")),
        );
        text += "  },\n";
    }
    text += ")\n\n";
    text.extend(project.notes.iter().map(|note| format!("# {note}\n")));
    text += "jobs = [\n";
    for (name, command) in &project.processes {
        let fields = match name.as_str() {
            "release" => "",
            "web" => " service=True, expose=8000,",
            _ => " service=True,",
        };
        text += &format!(
            "  app(name='{name}',{fields} command={}),\n",
            literal(command)
        );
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
