//! Compares two snapshots, and records that a snapshot has passed a comparison.
//!
//! That record is a small snapshot of its own. `restic tag` would need an exclusive lock and the right to delete.

use crate::snapshot::CONFIRMS_TAG;
use crate::{Error, Restic, Snapshot};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

/// A line of `restic diff --json` or `restic ls --json`. The lines without a path are about the whole snapshot.
#[derive(Deserialize)]
struct Line {
    path: Option<String>,
    size: Option<u64>,
}

impl Restic {
    /// Returns the paths whose content or attributes differ, or that only one snapshot has. The paths of directories
    /// end with a slash. Writes nothing.
    ///
    /// # Errors
    ///
    /// Restic has failed.
    pub fn differences(&self, old: &Snapshot, new: &Snapshot) -> Result<Vec<String>, Error> {
        let arguments = [
            "diff",
            "--json",
            "--metadata",
            "--no-lock",
            &old.id,
            &new.id,
        ];
        let lines = self.json_lines(&arguments)?;
        Ok(lines.into_iter().filter_map(|it| it.path).collect())
    }

    /// Returns the size of a file in a snapshot, or 0 if it has no such file. Writes nothing.
    ///
    /// # Errors
    ///
    /// Restic has failed.
    pub fn file_size(&self, snapshot: &Snapshot, path: &Path) -> Result<u64, Error> {
        let path = path.to_string_lossy();
        let lines = self.json_lines(&["ls", "--json", "--no-lock", &snapshot.id, &path])?;
        let file = lines.iter().find(|it| it.path.as_deref() == Some(&*path));
        Ok(file.and_then(|it| it.size).unwrap_or(0))
    }

    fn json_lines(&self, arguments: &[&str]) -> Result<Vec<Line>, Error> {
        let mut output = Vec::new();
        self.run(arguments, &mut output)?;
        let lines = serde_json::Deserializer::from_slice(&output).into_iter();
        Ok(lines.collect::<Result<_, _>>().map_err(io::Error::from)?)
    }

    /// Makes later listings show a snapshot as [confirmed](Snapshot::is_confirmed). `options` must give the record the
    /// host and the tags by which the snapshot's backup recognizes its own.
    ///
    /// # Errors
    ///
    /// Restic has failed.
    pub fn confirm(&self, snapshot: &Snapshot, options: &[&str]) -> Result<(), Error> {
        let tag = format!("--tag={CONFIRMS_TAG}={}", snapshot.id);
        // With an earlier time, the record is never what restic calls `latest`.
        let time = snapshot
            .local_time()
            .strftime("--time=%Y-%m-%d %H:%M:%S")
            .to_string();
        self.store_stream(
            "confirmation",
            &[options, &[&tag, &time]].concat(),
            |output| Ok(writeln!(output, "Snapshot {} is consistent.", snapshot.id)?),
        )
    }
}

/// Marks the snapshots for which `all` has a confirmation.
pub(crate) fn mark_confirmed(all: &mut [Snapshot]) {
    let confirmed = all.iter().filter_map(|it| it.value(CONFIRMS_TAG));
    let confirmed = BTreeSet::from_iter(confirmed.map(str::to_owned));
    for snapshot in all {
        snapshot.is_confirmed = confirmed.contains(&snapshot.id);
    }
}
