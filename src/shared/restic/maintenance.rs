//! Repository maintenance after each backup: expires old snapshots, and periodically checks and prunes the repository.
//!
//! Restic's own `forget --keep-daily` cannot tell good copies from others, so the policy is applied here.

use crate::snapshot::CONFIRMS_TAG;
use crate::{Error, Restic, Snapshot};
use aurora_base::clock::{self, Timestamp};
use aurora_model::{BackupFault, BackupRecord, Retention};
use jiff::civil::Date;
use std::collections::BTreeSet;
use std::time::Duration;

/// All snapshots of this recent period are kept, so that a backup right after a mistake does not replace that day's
/// good snapshot.
const KEEP_ALL_PERIOD: Duration = Duration::from_secs(24 * 3_600);

/// How the retention policy treats a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionClass {
    /// A snapshot of another backup, which is never deleted.
    Foreign,
    Good,
    /// An inconsistent snapshot may be better than nothing, but never replaces a good snapshot.
    Inconsistent,
    /// An intermediate snapshot of a backup, which is no longer needed.
    Unneeded,
}

impl Restic {
    /// Maintains the repository, and stores the result in `record`. The snapshot is already saved, so only a damaged
    /// repository counts as a fault of the backup.
    ///
    /// # Errors
    ///
    /// Returns the failure that was stored in `record`.
    pub fn maintain(
        &self,
        keep: Retention,
        retention_class: impl Fn(&Snapshot) -> RetentionClass,
        record: &mut BackupRecord,
    ) -> Result<(), Error> {
        let now = clock::wall();
        let may_delete = keep != Retention::default();
        let mut result = Ok(());
        // Later snapshots reuse damaged data, so the earlier snapshots may be the last that can be restored.
        if may_delete && !record.is_damaged() {
            result = self.list().and_then(|all| {
                self.forget(&expired_snapshot_ids(&all, retention_class, keep, now))
            });
        }
        // A repository that forbids deletions is checked too.
        if record.is_check_due(now) {
            // ORDER: pruning a damaged repository could make it worse.
            let mut checked = self.check(record.is_damaged());
            if checked.is_ok() && record.is_damaged() {
                record.checked_at = Some(now);
            }
            if checked.is_ok() && may_delete && result.is_ok() {
                checked = self.prune();
            }
            match checked {
                Ok(()) => record.checked_at = Some(now),
                Err(error) => result = Err(error),
            }
        }
        record.maintenance_fault = None;
        match result.as_ref().map_err(|it| it.fault) {
            Err(BackupFault::Damaged) => record.mark_damaged(),
            Err(_) if record.is_damaged() => record.mark_damaged(),
            other => record.maintenance_fault = other.err(),
        }
        result
    }
}

/// Returns the IDs to forget among `all`, which are ordered by time.
fn expired_snapshot_ids(
    all: &[Snapshot],
    retention_class: impl Fn(&Snapshot) -> RetentionClass,
    keep: Retention,
    now: Timestamp,
) -> Vec<&str> {
    let mut own = Vec::new();
    let mut usable = Vec::new();
    let mut good = Vec::new();
    for snapshot in all.iter().rev() {
        let retention_class = retention_class(snapshot);
        if retention_class == RetentionClass::Foreign {
            continue;
        }
        // A confirmation stays as long as the snapshot that it confirms.
        let confirmed = snapshot.value(CONFIRMS_TAG);
        own.push((snapshot.id.as_str(), confirmed.unwrap_or(&snapshot.id)));
        if retention_class == RetentionClass::Unneeded || confirmed.is_some() || snapshot.is_empty()
        {
            continue;
        }
        usable.push(snapshot);
        if retention_class == RetentionClass::Good {
            good.push(snapshot);
        }
    }
    let kept =
        &retained_snapshot_ids(&good, keep, now) | &retained_snapshot_ids(&usable, keep, now);
    own.retain(|(_, subject)| !kept.contains(subject));
    own.into_iter().map(|(id, _)| id).collect()
}

/// Returns the recent snapshots, and the last snapshot of each retained day, week and month.
fn retained_snapshot_ids<'a>(
    newest_first: &[&'a Snapshot],
    keep: Retention,
    now: Timestamp,
) -> BTreeSet<&'a str> {
    let mut times = newest_first.iter().map(|it| it.retention_time());
    let latest = times.find(|it| *it <= now).unwrap_or(now);
    let mut kept = newest_first.to_vec();
    kept.retain(|it| latest.since(it.retention_time()) < KEEP_ALL_PERIOD);
    let mut keep_last_of = |count: u32, period: fn(Date) -> (i16, i16)| {
        let mut last_of_each = newest_first.to_vec();
        last_of_each.dedup_by_key(|it| period(it.date()));
        kept.extend(last_of_each.into_iter().take(count as usize));
    };
    keep_last_of(keep.daily, |it| (it.year(), it.day_of_year()));
    keep_last_of(keep.weekly, |it| {
        let date = it.iso_week_date();
        (date.year(), date.week().into())
    });
    keep_last_of(keep.monthly, |it| (it.year(), it.month().into()));
    kept.into_iter().map(|it| it.id.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use RetentionClass::{Foreign, Good, Inconsistent, Unneeded};

    /// Each copy is named by its month, day and hour in 2030.
    fn survivors(copies: &[(&str, RetentionClass)], [daily, weekly, monthly]: [u32; 3]) -> String {
        let all = Vec::from_iter(copies.iter().map(|(name, _)| Snapshot {
            id: (*name).to_owned(),
            time: format!("2030-{name}:00:00.5+09:00"),
            ..Snapshot::default()
        }));
        let retention_class = |it: &Snapshot| copies.iter().find(|copy| copy.0 == it.id).unwrap().1;
        let keep = Retention {
            daily,
            weekly,
            monthly,
        };
        let now = "2030-06-01T00:00Z".parse::<jiff::Timestamp>().unwrap();
        let gone =
            expired_snapshot_ids(&all, retention_class, keep, Timestamp(now.as_millisecond()));
        let left = copies.iter().map(|it| it.0).filter(|it| !gone.contains(it));
        Vec::from_iter(left).join(" ")
    }

    #[test]
    fn last_copy_of_each_period_is_kept() {
        // March 3 and 10 are Sundays.
        let names = "01-31T03 02-01T03 02-28T03 03-03T03 03-04T03 03-10T03 03-11T01 03-11T15 03-12T01 03-12T03";
        let copies = Vec::from_iter(names.split(' ').map(|it| (it, Good)));
        let recent = "03-11T15 03-12T01 03-12T03";
        for (keep, older) in [
            ([4, 0, 0], "03-04T03 03-10T03"),
            ([0, 3, 0], "03-03T03 03-10T03"),
            ([0, 0, 3], "01-31T03 02-28T03"),
        ] {
            assert_eq!(survivors(&copies, keep), format!("{older} {recent}"));
        }
    }

    #[test]
    fn inconsistent_snapshots_do_not_expire_good_snapshots() {
        let copies = [
            ("01-01T03", Foreign),
            ("03-01T03", Good),
            ("03-02T03", Good),
            ("03-02T15", Inconsistent),
            ("03-04T03", Inconsistent),
            ("03-06T02", Unneeded),
            ("03-06T03", Good),
        ];
        assert_eq!(
            survivors(&copies, [2, 0, 0]),
            "01-01T03 03-02T03 03-04T03 03-06T03"
        );
    }

    #[test]
    fn round_counts_for_the_day_of_its_start_and_keeps_its_confirmation() {
        let at = |time: &str| time.parse::<jiff::Timestamp>().unwrap().as_millisecond();
        let copy = |id: &str, time: &str, tag: String| Snapshot {
            id: id.to_owned(),
            time: format!("2030-03-{time}:00+09:00"),
            tags: vec![tag],
            ..Snapshot::default()
        };
        let round = |time: &str| format!("round={}", at(&format!("2030-03-{time}+09:00")));
        let all = [
            copy("confirms early", "01T23:00", "confirms=early".to_owned()),
            copy("early", "01T23:00", round("01T22:59")),
            copy("confirms late", "02T00:01", "confirms=late".to_owned()),
            copy("late", "02T00:01", round("01T23:59")),
            copy("next day", "02T12:00", round("02T12:00")),
            copy("last", "09T12:00", round("09T12:00")),
        ];
        let keep = Retention {
            daily: 3,
            weekly: 0,
            monthly: 0,
        };
        let gone = expired_snapshot_ids(&all, |_| Good, keep, Timestamp(at("2030-06-01T00:00Z")));
        assert_eq!(gone, ["early", "confirms early"]);
    }

    #[test]
    fn copy_from_a_wrong_clock_does_not_end_the_last_day() {
        let copies = [("03-01T03", Good), ("03-01T04", Good), ("12-01T03", Good)];
        assert_eq!(survivors(&copies, [1, 0, 0]), "03-01T03 03-01T04 12-01T03");
    }
}
