//! `aurora job inspect`.

use crate::args::Inspect;
use crate::exit::{Exit, Outcome};
use crate::render::fields::runtime_fields;
use crate::render::inspect as render;
use crate::session::{JobSource, Session};

/// Loads a job and shows it.
pub(crate) fn inspect(session: &mut Session<'_, '_>, args: &Inspect) -> Outcome {
    let source = JobSource::new(&args.config_file, &args.bind, args.read_json);
    let key = args.key.resolve_in(session, &source)?;
    // Inspecting a file does not require a scheduler.
    let mut job = session.read_job(&key, &source)?;
    job.apply_default_tiers();
    if args.raw {
        session.ctx.print_block(&format!("{:#?}", job.config));
    } else if session.ctx.json {
        session.ctx.print_json(&job.job.to_string());
    } else {
        let runtime = job.config.task_config.as_ref().map(runtime_fields);
        let lines = render::text(&job.job, &runtime.unwrap_or_default());
        session.ctx.print_lines(lines);
    }
    Ok(Exit::Ok)
}
