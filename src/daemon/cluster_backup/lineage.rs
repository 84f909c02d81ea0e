//! Tells apart the clusters that write to one repository.
//!
//! A restored cluster continues the series of its backup, and so does the original if it returns. They have different
//! logs, so each tags its snapshots with the ID of its log, and with the time of its first snapshot.

use aurora_base::clock::{self, Timestamp};
use aurora_base::format;
use aurora_restic::{CLUSTER_TAG, Snapshot};
use std::collections::BTreeMap;

const LOG_TAG: &str = "log";
const SINCE_TAG: &str = "since";

/// Identifies the cluster that wrote a snapshot. All snapshots from before feature level 8 have the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lineage {
    since: Timestamp,
    log: String,
}

impl Lineage {
    fn of(snapshot: &Snapshot) -> Self {
        let since = snapshot.value(SINCE_TAG).and_then(|it| it.parse().ok());
        Self {
            since: Timestamp(since.unwrap_or(0)),
            log: snapshot.value(LOG_TAG).unwrap_or_default().to_owned(),
        }
    }

    /// Returns the lineage of the cluster with this log ID. The lineage starts `now` if the cluster has no snapshot
    /// yet.
    pub(super) fn own(log: u128, snapshots: &[Snapshot], now: Timestamp) -> Self {
        let log = format!("{log:032x}");
        let found = snapshots.iter().map(Self::of).find(|it| it.log == log);
        found.unwrap_or(Self { since: now, log })
    }

    /// Returns the restic tags that identify this lineage, each preceded by a comma.
    pub(super) fn tags(&self) -> String {
        if self.log.is_empty() {
            return String::new();
        }
        format!(",{LOG_TAG}={},{SINCE_TAG}={}", self.log, self.since.as_ms())
    }

    /// Whether a snapshot was written by this cluster, or by an earlier cluster that this one replaced.
    pub(super) fn includes(&self, snapshot: &Snapshot) -> bool {
        snapshot.time() < self.since || Self::of(snapshot).log == self.log
    }
}

/// Returns the last snapshot of each cluster, except clusters that stopped before the newest cluster started.
pub(crate) fn concurrent_writers(snapshots: &[Snapshot]) -> Vec<&Snapshot> {
    let of_clusters = snapshots.iter().filter(|it| it.has_tag(CLUSTER_TAG));
    let last_of_each = BTreeMap::from_iter(of_clusters.map(|it| (Lineage::of(it), it)));
    let Some((newest, _)) = last_of_each.last_key_value() else {
        return Vec::new();
    };
    let is_rival = |(lineage, last): &(&Lineage, &&Snapshot)| {
        *lineage == newest || last.time() >= newest.since
    };
    last_of_each
        .iter()
        .filter(is_rival)
        .map(|it| *it.1)
        .collect()
}

/// Describes a snapshot for the operator who has to choose one.
pub(crate) fn describe(snapshot: &Snapshot) -> String {
    let age = |time| format::duration(clock::wall().since(time));
    let origin = match Lineage::of(snapshot).since {
        Timestamp(0) => "before feature level 8".to_owned(),
        since => format!("{} ago", age(since)),
    };
    format!(
        "saved by {} {} ago; that cluster's backups began {origin}",
        snapshot.hostname,
        age(snapshot.time())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each snapshot is given as its time in seconds, its log ID, and the time of that log's first snapshot.
    fn snapshots(all: &[(u8, &str, i64)]) -> Vec<Snapshot> {
        let snapshot = |(at, log, since): &(u8, &str, i64)| {
            let log = (*log).to_owned();
            let since = Timestamp(since * 1_000);
            let tags = format!("{CLUSTER_TAG}{}", Lineage { since, log }.tags());
            let time = format!("1970-01-01T00:00:{at:02}Z");
            let tags = Vec::from_iter(tags.split(','));
            serde_json::json!({"id": at.to_string(), "tree": "", "time": time, "tags": tags})
        };
        serde_json::from_value(all.iter().map(snapshot).collect()).unwrap()
    }

    #[test]
    fn cluster_that_wrote_after_its_successor_began_is_a_concurrent_writer() {
        for (all, expected) in [
            (&[(1, "", 0), (2, "", 0)][..], "2"),
            (&[(1, "", 0), (2, "a", 2), (3, "b", 3), (4, "b", 3)], "4"),
            (&[(1, "a", 1), (2, "b", 2), (3, "a", 1)], "3 2"),
            (&[(1, "", 0), (2, "b", 2), (3, "", 0), (4, "b", 2)], "3 4"),
            // The first cluster's snapshots from before the restore have expired.
            (&[(2, "b", 2), (9, "a", 1)], "9 2"),
        ] {
            let all = snapshots(all);
            let found = Vec::from_iter(concurrent_writers(&all).iter().map(|it| it.id.as_str()));
            assert_eq!(found.join(" "), expected);
        }
    }

    #[test]
    fn lineage_includes_predecessors_but_no_concurrent_writer() {
        let all = snapshots(&[(1, "a", 1), (2, "b", 2), (3, "a", 1)]);
        let included =
            |at: usize| Vec::from_iter(all.iter().map(|it| Lineage::of(&all[at]).includes(it)));
        assert_eq!(included(0), [true, false, true]);
        assert_eq!(included(1), [true, true, false]);
    }
}
