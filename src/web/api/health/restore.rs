//! Explains on both sides that a restore has replaced a scheduler.

use super::{Facts, Finding};
use crate::timeouts;
use aurora_engine::view::View;
use aurora_model::{ProblemKind, Subject};
use aurora_scheduler::succession::FormerState;

/// The problem of a scheduler that has stood down.
pub(super) fn stood_down(view: &View) -> Finding {
    let summary = "this scheduler has stood down, because its cluster was restored on another host";
    let remedy = "Its hosts end their tasks and keep their data. Run 'aurora host invite' in the restored cluster, and \
                  the command that it prints on each of these hosts.";
    Finding::of_cluster(ProblemKind::NoLeader, summary, remedy)
        .with_detail(view.obstacle.as_deref())
        .critical_if(true)
}

/// Detects another cluster, which cannot be contacted, by its backups in the same repository. Both the original and the
/// restored cluster report the problem.
pub(super) fn second_cluster_finding(facts: &Facts<'_>) -> Option<Finding> {
    let state = facts.tables.cluster_backup();
    if state.settings.is_none() || facts.tables.is_rehearsal() {
        return None;
    }
    let detail = format!("its leader is on {}", state.other_writer.as_ref()?);
    let summary = "a second cluster writes to this cluster's repository, so jobs may run twice";
    let remedy = "One was restored from a backup of the other. Stop aurora-scheduler in the one that was replaced, move \
                  its db directory away, and join its host with 'aurora host invite'. This problem then ends within \
                  three hours.";
    let finding = Finding::of_cluster(ProblemKind::FormerScheduler, summary, remedy);
    Some(finding.with_detail(Some(&detail)).critical_if(true))
}

/// Finds the lost schedulers that have returned.
pub(super) fn findings(facts: &Facts<'_>) -> impl Iterator<Item = Finding> {
    facts.leader.lost_schedulers.iter().filter_map(|(address, state)| {
        let finding = |what: &str, remedy: &str| {
            let summary = format!("the scheduler {address}, which a restore has replaced, {what}");
            let subject = Subject::Member(address.clone());
            Finding::new(ProblemKind::FormerScheduler, subject, &summary, remedy)
        };
        match state {
            FormerState::Unreachable | FormerState::Unrelated => None,
            FormerState::StoodDown => Some(finding(
                "has returned and stood down",
                "Its hosts end their tasks and keep their data, which may be newer than the backup. Join them again \
                 with 'aurora host invite', or shut them down.",
            )),
            FormerState::Live | FormerState::WithoutQuorum | FormerState::Unidentified => {
                let finding = finding(
                    "responds but does not stand down, so jobs may run twice",
                    "It has other keys, or cannot identify itself. Stop aurora-scheduler there, move its db directory away, \
                     and join the host again with 'aurora host invite'.",
                );
                Some(finding.critical_if(*state == FormerState::Live).after(timeouts::REPLAY_GRACE))
            }
        }
    })
}
