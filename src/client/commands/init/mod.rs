//! `aurora init`: writes a starter job file for the project in the working directory.

mod data;
mod deployed;
mod env;
mod go;
mod ignore;
mod node;
mod npm;
mod php;
mod project;
mod python;
mod render;
mod ruby;
mod tree;
mod version;

use crate::args::default_file::{self, is_file};
use crate::exit::{CommandError, Exit, Outcome};
use crate::plan::application::is_common_name;
use crate::session::Session;
use aurora_model::is_identifier;
use deployed::Deployed;
use project::Project;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use tree::Tree;

/// The length of the output, unless there are many urgent notes.
const LINES_MAX: usize = 8;

pub(crate) fn init(session: &mut Session<'_, '_>) -> Outcome {
    let failed =
        |reason: String| CommandError::failure(format!("Cannot create a job file: {reason}"));
    if let Some(existing) = default_file::candidates().first() {
        return Err(failed(format!(
            "{existing} already exists. Edit it, or move it away first."
        )));
    }
    let tree = Tree::list();
    let mut project = Project::detect(&tree).map_err(failed)?;
    let name = application_name();
    let deployed = Deployed::query(session, &name).unwrap_or_else(|error| {
        session.ctx.warn_block(&format!(
            "Cannot check whether the job names and ports are free: {}",
            error.message
        ));
        Deployed::default()
    });
    let ctx = &mut *session.ctx;
    project.warnings.iter().for_each(|it| ctx.warn(it));
    let path = format!("{name}{}", default_file::SUFFIX);
    // ORDER: Without the patterns, the job file would upload credentials.
    ignore::write(&mut project, &tree)
        .map_err(|error| failed(format!("{}: {error}", ignore::FILE)))?;
    let application = deployed.free_application(&name, &mut project);
    let role = deployed.choose_role(&ctx.settings.user, &mut project);
    let jobs = deployed.free_jobs(&application, &mut project);
    let text = render::job_file(&application, role.as_deref(), &project, &jobs);
    let written = File::create_new(&path).and_then(|mut it| it.write_all(text.as_bytes()));
    written.map_err(|error| failed(format!("{path}: {error}")))?;
    ctx.report("file", path.as_str());
    ctx.print_lines(summary(&path, &application, &project, &tree));
    Ok(Exit::Ok)
}

/// Returns the choice, the most important notes, and the next steps. The job file has all notes.
fn summary(path: &str, application: &str, project: &Project, tree: &Tree) -> Vec<String> {
    let values = env::production_file(tree);
    let mut commands = Vec::new();
    let mut lines = vec![format!("Created {path}: {}.", project.describe_jobs())];
    let mut notes = Vec::from_iter(project.all_notes().cloned());
    if !project.secrets.is_empty() {
        let names = Vec::from_iter(project.secrets.iter().map(String::as_str)).join(", ");
        let verb = if is_file(values) { "Check" } else { "Create" };
        lines.push(format!("{verb} {values}, and keep it out of Git. It needs the values for production of: {names}"));
        let prefix = render::secret_prefix(application);
        commands.push(format!("  aurora secret import --prefix {prefix} {values}"));
    }
    commands.push("  aurora deploy".to_owned());
    let room = LINES_MAX - lines.len() - commands.len() - 1;
    let rest = notes.split_off(room.max(project.urgent_notes.len()).min(notes.len()));
    lines.append(&mut notes);
    lines.push(if rest.is_empty() {
        "Review the job file, then run:".to_owned()
    } else {
        "Review the job file and the further notes in it, then run:".to_owned()
    });
    lines.append(&mut commands);
    lines
}

fn application_name() -> String {
    let directory = std::env::current_dir().unwrap_or_default();
    let own = directory.file_name().unwrap_or_default();
    let name = match directory.parent().and_then(Path::file_name) {
        Some(project) if is_common_name(own) => {
            format!("{}-{}", project.display(), own.display())
        }
        _ => own.display().to_string(),
    };
    let name = name.replace(|it: char| !is_identifier(&it.to_string()), "-");
    match name.trim_matches(['.', '-']) {
        "" => "app".to_owned(),
        name => name.to_owned(),
    }
}
