//! Checks that the tasks of a planned job can be placed.

use super::step::{Action, Kind, Step};
use crate::exit::{CommandError, Outcome};
use aurora_base::terminal::escape_line;
use aurora_thrift::api::Misfit;

/// Rejects a job that cannot be placed, or adds a warning. `earlier` are the steps that have yet to be applied first.
pub(crate) fn check(mut step: Step, earlier: &[Step]) -> Outcome<Step> {
    let is_shrinking = step.action == Action::Scale && step.count() as usize <= step.current_count;
    let Some((misfit, reason)) = step.misfit.take().filter(|_| !is_shrinking) else {
        return Ok(step);
    };
    let may_free_room = |it: &Step| {
        matches!(
            it.action,
            Action::Update | Action::AwaitUpdate(_) | Action::Scale
        )
    };
    let is_rejected = match misfit {
        // A cron job runs later, and scheduling it stops nothing.
        _ if step.kind == Kind::Cron => false,
        Misfit::Permanent => true,
        // An earlier step may free the room. If it does not, the check just before this step rejects the job.
        Misfit::Occupied => !earlier.iter().any(may_free_room),
        Misfit::Temporary => false,
    };
    if is_rejected {
        return Err(CommandError::failure(format!(
            "{} {}\nCompare the job's instances, resources and constraints with 'aurora host list'.",
            step.key,
            escape_line(&reason)
        )));
    }
    step.warnings.push(format!("the job currently {reason}"));
    Ok(step)
}
