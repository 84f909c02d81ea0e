//! Series for the members of the log, problems and backups.

use super::exposition::{Exposition, metrics};
use super::{flag, interleave, limit, seconds};
use aurora_middleware::state::HttpState;
use aurora_model::{JobKey, ProblemKind};

metrics! {
    MEMBER_UP "member_up" "Whether a member of the ensemble is reachable.",
    MEMBER_LAG "member_lag_entries" "Number of log entries by which a member lags the leader.",
    MEMBER_INFO "member_info" "The role and version of a member of the ensemble.",
    QUORUM "quorum_size" "Number of voters required to commit a write.",
    PROBLEM "problem" "A current problem, as listed by aurora doctor.",
    PROBLEMS "problems" "The number of current problems of each kind.",
    BACKUP "backup_last_success_timestamp_seconds" "When the leader's newest backup was written.",
}

pub(super) fn add_members_and_problems(config: &HttpState, out: &mut Exposition) {
    for member in config.member_list() {
        let label = ("member", member.address.as_deref().unwrap_or_default());
        out.add(MEMBER_UP, &[label], flag(member.is_reachable));
        if let Some(lag) = member.lag {
            out.add(MEMBER_LAG, &[label], lag as f64);
        }
        let role = member.role.map_or("", |it| it.name()).to_lowercase();
        let version = member.version.as_deref().unwrap_or_default();
        out.add(
            MEMBER_INFO,
            &[label, ("role", &role), ("version", version)],
            1.0,
        );
    }
    if let Some(log) = &config.members {
        out.add(QUORUM, &[], log.quorum().into());
    }
    let problems = config.health.problems();
    for kind in ProblemKind::ALL {
        let count = problems.iter().filter(|it| it.kind == kind).count();
        out.add(PROBLEMS, &[("kind", kind.name())], count as f64);
    }
    let (of_jobs, others): (Vec<_>, _) = problems.iter().partition(|it| it.subject.job().is_some());
    // Interleave by kind and role, so that truncation does not hide one kind or role from alert rules entirely.
    let mut of_jobs = interleave(of_jobs, |it| (it.kind, it.subject.job().map(JobKey::role)));
    limit(&mut of_jobs, "problem", out);
    // Summaries and details are not labels: they change, and the read policy may hide them.
    for problem in others.into_iter().chain(of_jobs) {
        let labels = [
            ("kind", problem.kind.name()),
            ("severity", problem.severity.name()),
            ("subject_type", problem.subject.type_name()),
            ("subject", &problem.subject.name()),
        ];
        out.add(PROBLEM, &labels, 1.0);
    }
}

pub(super) fn add_backup(config: &HttpState, out: &mut Exposition) {
    if let Some(newest) = config
        .backups
        .as_ref()
        .and_then(|it| it.backups.status().newest)
    {
        out.add(BACKUP, &[], seconds(newest));
    }
}
