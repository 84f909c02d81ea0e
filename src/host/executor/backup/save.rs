//! One run of a backup job: takes the snapshot, and then maintains the repository.

use super::copies::DUMP_TAG;
use super::files::Passes;
use super::{DUMP, EXCHANGE, RESULT, Subject, command, say};
use aurora_base::clock;
use aurora_base::tagged::Encoder;
use aurora_model::{BackupFault, BackupRecord};
use aurora_restic::{DATA_TAG, Error, ROUND_TAG, Restic, RetentionClass, Snapshot};
use std::fs;
use std::path::Path;

pub(super) fn run(subject: &Subject) -> Result<(), Error> {
    let mut record = BackupRecord {
        repository: subject.claim.backup.repository,
        checked_at: subject.claim.backup.checked_at,
        has_sqlite: subject.claim.backup.has_sqlite,
        ..BackupRecord::default()
    };
    let outcome = Run::open(subject).and_then(|it| it.complete(&mut record));
    if let Err(error) = &outcome {
        record.fault = Some(error.fault);
    }
    let reported = report(&record);
    outcome.and(reported)
}

pub(super) fn report(record: &BackupRecord) -> Result<(), Error> {
    let mut record = *record;
    // After damage, no snapshot counts as good until a full check has passed, and that check may be interrupted.
    if record.is_damaged() {
        record.saved_at = None;
        record.fault.get_or_insert(BackupFault::Damaged);
    }
    Ok(fs::write(
        Path::new(EXCHANGE).join(RESULT),
        Encoder::message(Vec::new()).finish(&record),
    )?)
}

struct Run<'a> {
    subject: &'a Subject,
    restic: Restic,
    /// The snapshots of this directory before the run.
    own: Vec<Snapshot>,
    /// The snapshot IDs of this run's passes, except the last.
    superseded: Vec<String>,
}

impl<'a> Run<'a> {
    fn open(subject: &'a Subject) -> Result<Self, Error> {
        let restic = subject.restic()?;
        // If a repository that was used before has vanished,
        // as when its disk is not mounted, fail instead of creating an empty one.
        if subject.claim.backup.repository == restic.address_checksum() {
            restic.open()?;
        } else if restic.open_or_create()? {
            say("Created a new repository, because none was at that address.");
        }
        Ok(Self {
            subject,
            own: subject.own_snapshots(&restic)?,
            restic,
            superseded: Vec::new(),
        })
    }

    fn complete(mut self, record: &mut BackupRecord) -> Result<(), Error> {
        let Subject { backup, key, .. } = self.subject;
        let began = clock::wall();
        let mut tags = format!("{DATA_TAG},{}", self.subject.identity_tag());
        if let Some(round) = self.subject.round {
            tags += &format!(",{ROUND_TAG}={}", round.as_ms());
        }
        let options = ["--host", key, "--tag", &tags];
        if backup.makes_dump() {
            self.restic.store_stream(
                DUMP,
                &[&options[..], &["--tag", DUMP_TAG]].concat(),
                command::drain,
            )?;
        } else {
            let saved = Passes::new(self.subject, &self.restic, &options, &self.own).run()?;
            record.fault = (!saved.is_good).then_some(BackupFault::Changed);
            record.has_sqlite = saved.has_sqlite;
            record.has_unsafe_sqlite = saved.has_unsafe_sqlite;
            self.superseded = saved.superseded;
        }
        record.repository = self.restic.address_checksum();
        match record.fault {
            Some(fault) => say(&format!(
                "Saved {key}, but {}. {}",
                fault.cause(),
                fault.remedy()
            )),
            None => {
                record.saved_at = Some(began);
                let caveat = if record.is_damaged() {
                    ", but it may depend on damaged data"
                } else {
                    ""
                };
                say(&format!("Saved {key}{caveat}."));
            }
        }
        // Report now, so that the backup is recorded even if the task is killed during the cleanup below.
        report(record)?;
        let checked_at = record.checked_at;
        match self
            .restic
            .maintain(backup.keep, |it| self.retention_class(it), record)
        {
            // A failed task would be retried, and each attempt would download the whole repository.
            Err(error) if record.is_damaged() => say(&format!("Failed: {error}")),
            Err(Error { fault, detail }) => say(&format!(
                "{detail}\nThe backup is saved, but the repository's maintenance failed: {}.",
                fault.cause()
            )),
            Ok(()) => {}
        }
        if record.checked_at != checked_at && !record.is_damaged() {
            say("Checked the repository.");
        }
        Ok(())
    }

    fn retention_class(&self, snapshot: &Snapshot) -> RetentionClass {
        // Delete no snapshots while the directory has no identity, as between `--accept` and the job's next start.
        if self.subject.claim.id == 0 || !self.subject.is_own(snapshot) {
            return RetentionClass::Foreign;
        }
        match self.subject.describe(snapshot) {
            // This is the first pass of some run, possibly of an interrupted run.
            None => RetentionClass::Unneeded,
            Some(copy) if self.superseded.contains(&copy.id) => RetentionClass::Unneeded,
            Some(copy) if copy.is_consistent || self.subject.backup.allows_changes => {
                RetentionClass::Good
            }
            Some(_) => RetentionClass::Inconsistent,
        }
    }
}
