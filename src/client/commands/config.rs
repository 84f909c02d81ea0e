//! `aurora config`.

use crate::args::ConfigList;
use crate::defaults::KeyDefaults;
use crate::exit::{CommandError, Exit, Outcome};
use crate::jobfile;
use crate::session::{JobSource, Session};

/// Lists the jobs of a file.
pub(crate) fn list(session: &mut Session<'_, '_>, args: &ConfigList) -> Outcome {
    let source = JobSource::new(&args.config_file, &args.bind, args.read_json);
    let request = session.load_request(&source, None);
    let mut file = jobfile::read(&request, &mut session.hooks.loader).map_err(|error| {
        let message = format!("Error loading configuration file: {error}");
        CommandError::failure(message)
    })?;
    session.complete_keys(&mut file, &request, KeyDefaults::default())?;
    let keys = file.keys();
    if keys.is_empty() {
        let file = args.config_file.display();
        let text = format!("{file} defines no jobs; a job file must end with jobs = [...]");
        session.ctx.warn_block(&text);
    }
    let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
    if session.ctx.json {
        session.ctx.print_json(&serde_json::json!(keys).to_string());
    } else {
        session.ctx.print(&format!("jobs=[{}]", keys.join(", ")));
    }
    Ok(Exit::Ok)
}
