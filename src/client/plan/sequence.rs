//! Orders the steps of a deploy.

use super::current::current_version;
use super::step::Step;
use crate::task::job_runtime;

/// Orders each job that loses a domain after the job that gains the domain, so that the domain is served throughout.
pub(crate) fn order_domain_moves(steps: &mut [Step]) {
    for at in 0..steps.len() {
        let rest = &mut steps[at..];
        match rest
            .iter()
            .position(|it| new_domain_owner(it, rest).is_none())
        {
            Some(next) => rest[..=next].rotate_right(1),
            None => rest[0]
                .warnings
                .push("the jobs swap domains, which interrupts this one's".to_owned()),
        }
        if let Some(name) = new_domain_owner(&steps[at], &steps[..at]) {
            let hint =
                format!("keeps its domain until {name} has taken it over and passed its watch");
            steps[at].hints.push(hint);
            steps[at].hands_over_domain = true;
        }
    }
}

/// Returns the name of a job among `others` that gets one of the step's domains.
fn new_domain_owner<'s>(step: &Step, others: &'s [Step]) -> Option<&'s str> {
    let old = job_runtime(current_version(step.versions.as_ref()?)?).domains;
    let mut others = others
        .iter()
        .filter(|it| it.key != step.key && it.key.cluster == step.key.cluster);
    let found = others.find(|it| !it.runtime.domains.is_disjoint(&old))?;
    Some(found.key.job.name())
}

/// Gives each step the names of the changed jobs that are still to be deployed. Unchanged jobs are recorded before any
/// change is applied.
pub(crate) fn record_remaining_jobs(steps: &mut [Step]) {
    for at in 0..steps.len() {
        let first = if steps[at].action.is_change() { at } else { 0 };
        let changes = steps[first..].iter().filter(|it| it.action.is_change());
        steps[at].remaining = steps[at].key.sibling_names(changes.map(|it| &it.key));
    }
}
