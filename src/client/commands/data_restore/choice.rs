//! Groups an application's backups into rounds, which are sets of backups that were made together, and chooses the
//! backup to restore for each directory.

use aurora_restic::SavedCopy;
use std::collections::{BTreeMap, BTreeSet};

/// Backups without a recorded round are assumed to belong to the same round if they start within this time.
const ROUND_WINDOW_MS: i64 = 3_600_000;

/// The time of the backup round that a copy belongs to, or the copy's own time if it has no round.
pub(super) fn round_time_ms(copy: &SavedCopy) -> i64 {
    copy.round_ms.unwrap_or(copy.time_ms)
}

/// Times are shown in whole seconds.
fn whole_seconds(time_ms: i64) -> i64 {
    time_ms / 1_000
}

/// Assigns a round to the backups that have none, because they were started individually or by an older release. Each
/// round gets the time of its last copy, so that it has nothing that was written much later, even after a retry.
/// `directories` has the backups of each directory of an application.
pub(super) fn assign_rounds<'c>(directories: impl Iterator<Item = &'c mut Vec<SavedCopy>>) {
    let mut all = Vec::new();
    for (index, copies) in directories.enumerate() {
        all.extend(copies.iter_mut().map(|it| (index, it)));
    }
    all.sort_by_key(|(_, copy)| copy.time_ms);
    let mut rounds = Vec::<Vec<(usize, &mut SavedCopy)>>::new();
    let mut is_open = false;
    let mut recorded = BTreeMap::<i64, Vec<_>>::new();
    for (index, copy) in all {
        if let Some(start) = copy.round_ms {
            recorded.entry(start).or_default().push((index, copy));
            is_open = false;
            continue;
        }
        match rounds.last_mut() {
            Some(round)
                if is_open
                    && round.iter().all(|it| it.0 != index)
                    && copy.time_ms - round[0].1.time_ms < ROUND_WINDOW_MS =>
            {
                round.push((index, copy));
            }
            _ => rounds.push(vec![(index, copy)]),
        }
        is_open = true;
    }
    for round in rounds.into_iter().chain(recorded.into_values()) {
        let last = round.iter().map(|it| it.1.time_ms).max();
        for (_, copy) in round {
            copy.round_ms = last;
        }
    }
}

/// The backup rounds that a restore may use.
#[derive(Debug)]
pub(super) enum RoundSelection {
    /// `--at` matches the time of this round, or of one of its copies.
    Round {
        round_ms: i64,
        is_of_pinned: bool,
        at_secs: i64,
    },
    /// The latest round, excluding the listed rounds, which were not complete at the time given with `--at`.
    Latest(BTreeSet<i64>),
}

/// Why no backup can be chosen for a directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoCopyReason<'c> {
    /// All backups of the directory are later than the requested time.
    TooEarly,
    /// The backups come from several histories, as after a restore. Holds the last copy of each history.
    AmbiguousHistory(Vec<&'c SavedCopy>),
}

impl RoundSelection {
    /// `copies` has the backups of all directories of an application.
    pub(super) fn new(copies: &[&SavedCopy], at: Option<i64>) -> Self {
        let Some(at) = at.map(whole_seconds) else {
            return Self::Latest(BTreeSet::new());
        };
        let is_round_named = |copy: &SavedCopy| whole_seconds(round_time_ms(copy)) == at;
        let named = copies
            .iter()
            .filter(|it| is_round_named(it) || whole_seconds(it.time_ms) == at);
        // Another cluster may have a job of the same name, on the same schedule.
        match named.max_by_key(|it| (is_round_named(it), it.is_of_pinned, it.time_ms)) {
            Some(copy) => Self::Round {
                round_ms: round_time_ms(copy),
                is_of_pinned: copy.is_of_pinned,
                at_secs: at,
            },
            None => {
                let later = copies.iter().filter(|it| whole_seconds(it.time_ms) > at);
                Self::Latest(later.map(|it| round_time_ms(it)).collect())
            }
        }
    }

    /// Returns the copies of a directory that are not later than the selected round, oldest first.
    pub(super) fn candidates<'c>(&self, copies: &'c [SavedCopy]) -> Vec<&'c SavedCopy> {
        let is_early_enough = |copy: &&SavedCopy| match self {
            Self::Round { round_ms, .. } => round_time_ms(copy) <= *round_ms,
            Self::Latest(rounds) => !rounds.contains(&round_time_ms(copy)),
        };
        copies.iter().filter(is_early_enough).collect()
    }

    /// Chooses among the copies of a directory, which are ordered by time.
    pub(super) fn choose<'c>(
        &self,
        copies: &'c [SavedCopy],
        allows_changes: bool,
    ) -> Result<&'c SavedCopy, NoCopyReason<'c>> {
        let candidates = self.candidates(copies);
        let is_good = |copy: &SavedCopy| copy.is_consistent || allows_changes;
        if let Self::Round {
            round_ms,
            is_of_pinned,
            at_secs,
        } = *self
        {
            let best = candidates.into_iter().max_by_key(|it| {
                (
                    round_time_ms(it) == round_ms,
                    it.is_of_pinned == is_of_pinned,
                    is_good(it),
                    whole_seconds(it.time_ms) == at_secs,
                    it.time_ms,
                )
            });
            // A directory that was added later has only later copies.
            return best.or(copies.first()).ok_or(NoCopyReason::TooEarly);
        }
        let best = candidates
            .iter()
            .max_by_key(|it| (it.is_of_pinned, is_good(it), it.time_ms));
        let best = *best.ok_or(NoCopyReason::TooEarly)?;
        let last_of_each = BTreeMap::from_iter(candidates.iter().map(|it| (&it.series, *it)));
        let is_unambiguous = if best.is_of_pinned {
            // A later copy of another directory may come from a restore that was undone, or that is missing from the
            // backup of the cluster's state.
            candidates.last().is_some_and(|it| it.is_of_pinned)
        } else {
            last_of_each.len() == 1
        };
        if is_unambiguous {
            return Ok(best);
        }
        let mut listed = Vec::from_iter(last_of_each.into_values().chain([best]));
        listed.sort_by_key(|it| (it.time_ms, &it.id));
        listed.dedup();
        Err(NoCopyReason::AmbiguousHistory(listed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    /// Times are in seconds. The series `own` is that of the pinned directory.
    fn copy(time: i64, round: Option<i64>, series: &str) -> SavedCopy {
        SavedCopy {
            series: Some(series.to_owned()),
            time_ms: time * 1_000 + 500,
            round_ms: round.map(|it| it * 1_000),
            is_consistent: true,
            is_of_pinned: series == "own",
            ..SavedCopy::default()
        }
    }

    fn chosen(directories: &[Vec<SavedCopy>], at: Option<i64>) -> Vec<Option<i64>> {
        let mut directories = directories.to_vec();
        assign_rounds(directories.iter_mut());
        let selection = RoundSelection::new(
            &Vec::from_iter(directories.iter().flatten()),
            at.map(|it| it * 1_000),
        );
        let time = |copies: &Vec<SavedCopy>| {
            Some(whole_seconds(selection.choose(copies, false).ok()?.time_ms))
        };
        directories.iter().map(time).collect()
    }

    #[test]
    fn each_time_of_a_round_selects_all_its_copies() {
        for is_tagged in [true, false] {
            let nightly = |delay| {
                let night = |start: i64| copy(start + delay, is_tagged.then_some(start), "own");
                vec![night(DAY), night(2 * DAY)]
            };
            let directories = [nightly(0), nightly(14)];
            let second_night = [Some(2 * DAY), Some(2 * DAY + 14)];
            for at in [None, Some(2 * DAY), Some(2 * DAY + 14), Some(3 * DAY)] {
                assert_eq!(chosen(&directories, at), second_night, "{at:?}");
            }
            // No copy later than `--at` is chosen, nor any copy of a round that was in progress at that time.
            assert_eq!(
                chosen(&directories, Some(2 * DAY + 7)),
                [Some(DAY), Some(DAY + 14)]
            );
            assert_eq!(chosen(&directories, Some(DAY - 1)), [None, None]);
        }
    }

    #[test]
    fn retried_round_is_not_restored_for_the_time_of_its_first_attempt() {
        let mut directories = [vec![copy(10, Some(10), "own"), copy(900, Some(20), "own")]];
        assert_eq!(chosen(&directories, Some(20)), [Some(10)]);
        directories[0].insert(1, copy(21, Some(20), "own"));
        assert_eq!(chosen(&directories, Some(21)), [Some(21)]);
        assert_eq!(chosen(&directories, Some(900)), [Some(900)]);
        assign_rounds(directories.iter_mut());
        assert_eq!(whole_seconds(round_time_ms(&directories[0][1])), 900);
    }

    #[test]
    fn printed_time_of_an_untagged_round_also_selects_one_directory_alone() {
        let mut directories = [0, 14].map(|delay| vec![copy(DAY + delay, None, "own")]);
        let later = directories[1].clone();
        assign_rounds(directories.iter_mut());
        let printed = whole_seconds(round_time_ms(&directories[0][0]));
        assert_eq!(chosen(&[later], Some(printed)), [Some(DAY + 14)]);
    }

    #[test]
    fn directory_that_a_round_lacks_gets_its_last_good_copy_or_else_its_first() {
        let database = Vec::from_iter([10, 20, 30, 40].map(|it| copy(it, Some(it), "own")));
        let mut files = vec![copy(21, Some(20), "own"), copy(41, Some(40), "own")];
        files[1].is_consistent = false;
        let directories = [database, files];
        assert_eq!(chosen(&directories, Some(10)), [Some(10), Some(21)]);
        assert_eq!(chosen(&directories, Some(30)), [Some(30), Some(21)]);
        assert_eq!(chosen(&directories, None), [Some(40), Some(21)]);
        assert_eq!(chosen(&directories, Some(41)), [Some(40), Some(41)]);
    }

    #[test]
    fn other_history_is_restored_only_by_its_time() {
        let history = |delay| {
            let series = [(10, "lost"), (20, "own"), (30, "other")];
            Vec::from_iter(series.map(|(start, series)| copy(start + delay, Some(start), series)))
        };
        let directories = [history(1), history(2)];
        assert_eq!(chosen(&directories, None), [None, None]);
        assert_eq!(chosen(&directories, Some(25)), [Some(21), Some(22)]);
        for start in [10, 20, 30] {
            assert_eq!(
                chosen(&directories, Some(start + 2)),
                [Some(start + 1), Some(start + 2)]
            );
        }
    }
}
