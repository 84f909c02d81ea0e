//! Chooses among the backups of a directory.

use crate::render::history::time;
use crate::session::Session;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_restic::SavedCopy;

/// Times are shown in whole seconds.
pub(super) fn is_made_by(copy: &SavedCopy, at: Option<i64>) -> bool {
    at.is_none_or(|at| copy.time_ms / 1_000 <= at / 1_000)
}

/// Returns the last copy up to `at`. Those of the pinned directory come first, since another cluster may have a job of
/// the same name, and then the good ones. The exact time of a copy always selects it.
pub(super) fn choose(
    copies: &[SavedCopy],
    at: Option<i64>,
    allows_changes: bool,
) -> Option<&SavedCopy> {
    let candidates = copies.iter().filter(|it| is_made_by(it, at));
    candidates.max_by_key(|it| {
        let is_named = at.is_some_and(|at| it.time_ms / 1_000 == at / 1_000);
        (
            is_named,
            it.is_of_pinned,
            it.is_consistent || allows_changes,
            it.time_ms,
        )
    })
}

pub(super) fn describe(session: &Session<'_, '_>, copy: &SavedCopy) -> String {
    let at = time(copy.time_ms, &session.ctx.settings.zone).strftime("%Y-%m-%dT%H:%M:%S");
    let age = format::duration(session.ctx.time().wall().since(Timestamp(copy.time_ms)));
    let caveat = if copy.is_consistent {
        ""
    } else {
        "; files changed while it was made"
    };
    format!("{at}, {age} old (snapshot {:.8}{caveat})", copy.id)
}

/// The chosen backup may be of a directory that started empty after a loss.
pub(super) fn mention_alternatives(
    session: &mut Session<'_, '_>,
    copies: &[SavedCopy],
    chosen: &SavedCopy,
) {
    if copies.last() != Some(chosen) {
        session.ctx.warn(
            "A later copy may be inconsistent, or is of another directory. See --list and --at.",
        );
    } else if let Some(earlier) = copies.iter().rfind(|it| it.series != chosen.series) {
        let earlier = describe(session, earlier);
        session.ctx.print(&format!(
            "  The directory was replaced after the backup of {earlier}. That is expected after a restore; if it \
             started empty instead, choose that backup with --at."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_of_the_pinned_directory_come_first() {
        let copies = [(1_500, false), (2_500, true), (3_500, true), (4_500, false)].map(
            |(time_ms, is_of_pinned)| SavedCopy {
                id: String::new(),
                series: None,
                time_ms,
                is_dump: false,
                is_consistent: time_ms != 3_500,
                is_of_pinned,
            },
        );
        let chosen = [None, Some(2_000), Some(1_000), Some(0)]
            .map(|at| Some(choose(&copies, at, true)?.time_ms));
        assert_eq!(chosen, [Some(3_500), Some(2_500), Some(1_500), None]);
        assert_eq!(choose(&copies, None, false), Some(&copies[1]));
        assert_eq!(choose(&copies, Some(4_000), false), Some(&copies[3]));
    }
}
