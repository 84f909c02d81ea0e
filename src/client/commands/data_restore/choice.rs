//! Chooses among the backups of a directory.

use crate::exit::{CommandError, Outcome};
use crate::render::history::time;
use crate::session::Session;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_restic::SavedCopy;
use std::collections::BTreeMap;

/// The backups of one night are assumed to begin within this time.
const SAME_ROUND_MS: i64 = 3_600_000;

/// Times are shown in whole seconds.
fn is_made_by(copy: &SavedCopy, at: Option<i64>) -> bool {
    at.is_none_or(|at| copy.time_ms / 1_000 <= at / 1_000)
}

fn is_named(copy: &SavedCopy, at: Option<i64>) -> bool {
    at.is_some_and(|at| copy.time_ms / 1_000 == at / 1_000)
}

/// Returns the last copy up to `at`. Those of the pinned directory come first, since another cluster may have a job of
/// the same name, and then the good ones. The exact time of a copy always selects it.
fn choose(copies: &[SavedCopy], at: Option<i64>, allows_changes: bool) -> Option<&SavedCopy> {
    let candidates = copies.iter().filter(|it| is_made_by(it, at));
    candidates.max_by_key(|it| {
        (
            is_named(it, at),
            it.is_of_pinned,
            it.is_consistent || allows_changes,
            it.time_ms,
        )
    })
}

/// Whether `at` selects a copy of another history than the pinned directory's.
pub(super) fn names_other_history(copies: &[SavedCopy], at: Option<i64>) -> bool {
    choose(copies, at, true).is_some_and(|it| is_named(it, at) && !it.is_of_pinned)
}

/// Returns the copy that goes with another directory's, which `at` has named: the last good one of the series that was
/// current then. Returns `None` if another series has a copy between its last two, or at about that time.
fn companion(copies: &[SavedCopy], at: Option<i64>, allows_changes: bool) -> Option<&SavedCopy> {
    let series = &copies.iter().rfind(|it| is_made_by(it, at))?.series;
    let candidates = copies
        .iter()
        .filter(|it| it.series == *series && is_made_by(it, at));
    let previous = candidates.clone().rev().take(2).last()?;
    let soon_after = at.map(|it| it.saturating_add(SAME_ROUND_MS));
    let is_nearby = |it: &&SavedCopy| it.time_ms >= previous.time_ms && is_made_by(it, soon_after);
    if copies
        .iter()
        .filter(is_nearby)
        .any(|it| it.series != *series)
    {
        return None;
    }
    candidates.max_by_key(|it| (it.is_consistent || allows_changes, it.time_ms))
}

/// Like [`select`], if `at` has named another history of one of the instance's directories.
pub(super) fn select_along<'c>(
    session: &Session<'_, '_>,
    name: &str,
    copies: &'c [SavedCopy],
    at: Option<i64>,
    allows_changes: bool,
) -> Outcome<&'c SavedCopy> {
    let has_none = !copies.iter().any(|it| is_made_by(it, at));
    if has_none || copies.iter().any(|it| is_named(it, at)) {
        return select(session, name, copies, at, allows_changes);
    }
    companion(copies, at, allows_changes).ok_or_else(|| {
        CommandError::failure(format!(
            "That time does not tell which backup of '{name}' is meant. --list shows all: pass the time of the \
             directory that was saved last, or restore each with --name."
        ))
    })
}

/// Returns the copy to restore, unless nothing tells which of several directories is meant.
pub(super) fn select<'c>(
    session: &Session<'_, '_>,
    name: &str,
    copies: &'c [SavedCopy],
    at: Option<i64>,
    allows_changes: bool,
) -> Outcome<&'c SavedCopy> {
    let Some(chosen) = choose(copies, at, allows_changes) else {
        let oldest = copies
            .first()
            .map(|it| format!(" from then. The oldest is of {}", describe(session, it)));
        return Err(CommandError::failure(format!(
            "The repository has no backup of '{name}'{}.",
            oldest.unwrap_or_default()
        )));
    };
    let candidates = &copies[..copies.partition_point(|it| is_made_by(it, at))];
    let last_of_each = BTreeMap::from_iter(candidates.iter().map(|it| (&it.series, it)));
    let is_clear = if chosen.is_of_pinned {
        // A later copy may be of a restore that the cluster's own backup does not know, or that was undone.
        candidates.last().is_some_and(|it| it.is_of_pinned)
    } else {
        last_of_each.len() == 1
    };
    if is_clear || is_named(chosen, at) {
        return Ok(chosen);
    }
    let listed = last_of_each.into_values().chain([chosen]);
    let listed = BTreeMap::from_iter(listed.map(|it| ((it.time_ms, &it.id), it)));
    let lines = String::from_iter(
        listed
            .values()
            .map(|it| format!("\n  {}", describe(session, it))),
    );
    Err(CommandError::failure(format!(
        "The backups of '{name}' have more than one history, after a restore or from another cluster. Pass the time of \
         one to --at; for several directories, that of the latest. --list shows all, and these are the last of the \
         different ones:{lines}"
    )))
}

pub(super) fn describe(session: &Session<'_, '_>, copy: &SavedCopy) -> String {
    let at = time(copy.time_ms, &session.ctx.settings.zone).strftime("%Y-%m-%dT%H:%M:%S");
    let age = format::duration(session.ctx.time().wall().since(Timestamp(copy.time_ms)));
    let caveat = if copy.is_consistent {
        ""
    } else {
        "; files changed while it was made"
    };
    let size = copy
        .size
        .map(|it| format!(", {}", format::bytes(it)))
        .unwrap_or_default();
    let origin = match copy.series.as_ref().filter(|_| !copy.is_of_pinned) {
        Some(series) => format!("; of an earlier directory or another cluster, {series:.6}"),
        None => String::new(),
    };
    format!(
        "{at}{size}, {age} old (snapshot {:.8}{caveat}{origin})",
        copy.id
    )
}

/// The chosen backup may be of a directory that started empty after a loss.
pub(super) fn mention_alternatives(
    session: &mut Session<'_, '_>,
    copies: &[SavedCopy],
    at: Option<i64>,
    chosen: &SavedCopy,
) {
    let copies = &copies[..copies.partition_point(|it| is_made_by(it, at))];
    let is_restored = copies
        .iter()
        .any(|it| it.is_of_pinned && it.series != chosen.series);
    if copies.last() != Some(chosen) {
        session.ctx.warn(
            "A later copy may be inconsistent, or is of another directory. See --list and --at.",
        );
    } else if !is_restored
        && let Some(earlier) = copies.iter().rfind(|it| it.series != chosen.series)
    {
        let earlier = describe(session, earlier);
        session.ctx.print(&format!(
            "  There is also a backup of {earlier}. If this directory started empty after a loss, see --list and --at."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_directory_follows_only_a_clear_history() {
        const HOUR: i64 = 3_600_000;
        for (history, hours, expected) in [
            ("a a b b", 7, Some(6)),
            ("a a b b", 2, Some(2)),
            ("a a b b", 3, None),
            ("a b a b", 7, None),
            ("a b a a", 7, Some(6)),
        ] {
            let copy = |(index, series): (i64, &str)| SavedCopy {
                id: String::new(),
                series: Some(series.to_owned()),
                time_ms: index * 2 * HOUR,
                is_dump: false,
                is_consistent: true,
                is_of_pinned: false,
                size: None,
            };
            let copies = Vec::from_iter((0..).zip(history.split(' ')).map(copy));
            let found = companion(&copies, Some(hours * HOUR), false);
            assert_eq!(
                found.map(|it| it.time_ms / HOUR),
                expected,
                "{history} at {hours}"
            );
        }
    }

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
                size: None,
            },
        );
        let chosen = [None, Some(2_000), Some(1_000), Some(0)]
            .map(|at| Some(choose(&copies, at, true)?.time_ms));
        assert_eq!(chosen, [Some(3_500), Some(2_500), Some(1_500), None]);
        assert!(
            names_other_history(&copies, Some(4_000)) && !names_other_history(&copies, Some(2_000))
        );
        assert_eq!(choose(&copies, None, false), Some(&copies[1]));
        assert_eq!(choose(&copies, Some(4_000), false), Some(&copies[3]));
    }
}
