//! Reports the task ports that a deploy has left open.

use super::step::Step;
use crate::session::Session;
use aurora_model::ProblemKind;
use aurora_thrift::service::GetProblems;

/// Warns if other machines can reach a task port of a deployed job.
pub(crate) fn check_open_ports(session: &mut Session<'_, '_>, step: &Step) {
    if step.runtime.expose.is_empty() {
        return;
    }
    // The job is deployed even if the call fails.
    let kind = ProblemKind::PortOpen.name();
    super::notes::warn(session, &step.key, &[kind], GetProblems::default()).unwrap_or_default();
}
