//! Checks that hosts listen on the exposed ports of a deployed job.

use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::names::find_status;
use crate::session::Session;
use aurora_base::terminal::escape_line;
use aurora_model::RuntimeConfig;
use aurora_thrift::api::JobProblemKind;

/// Fails if no host forwards a port, because later jobs would reach the wrong program. Warns if only some hosts fail to
/// forward it.
pub(crate) fn check(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    runtime: &RuntimeConfig,
    remedy: &str,
) -> Outcome<()> {
    if runtime.expose.is_empty() {
        return Ok(());
    }
    for problem in find_status(session, key)?.unwrap_or_default().problems {
        let message = escape_line(&problem.message.unwrap_or_default());
        match problem.kind {
            Some(JobProblemKind::PortUnavailable) => {
                return Err(CommandError::failure(format!("{key}: {message}\n{remedy}")));
            }
            Some(JobProblemKind::PortBlocked) => session
                .ctx
                .print_error(&format!("Warning: {key}: {message}")),
            _ => {}
        }
    }
    Ok(())
}
