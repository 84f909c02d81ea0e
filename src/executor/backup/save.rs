//! One run of a backup job: the copy, then the care of the repository.

use super::copies::{DUMP_TAG, PREVIOUS_TREE};
use super::{DUMP, EXCHANGE, RESULT, Subject, command, say};
use aurora_base::clock;
use aurora_base::tagged::Encoder;
use aurora_model::{BackupFault, BackupRecord};
use aurora_restic::{CLUSTER_TAG, DATA_TAG, Error, Restic, Snapshot, Standing};
use std::path::Path;
use std::{fs, io};

/// Passes after the first.
const RETRIES: u32 = 4;

pub(super) fn run(subject: &Subject) -> Result<(), Error> {
    let mut record = BackupRecord {
        repository: subject.claim.backup.repository,
        checked_at: subject.claim.backup.checked_at,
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
    // No copy is good until the complete check has passed, which may also be interrupted.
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
    /// The snapshots of this directory, as last listed.
    own: Vec<Snapshot>,
    /// The IDs of this run's passes, except the last.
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
        let mut run = Self {
            subject,
            restic,
            own: Vec::new(),
            superseded: Vec::new(),
        };
        run.refresh()?;
        Ok(run)
    }

    /// Lists the snapshots again, and returns one that is new.
    fn refresh(&mut self) -> Result<Option<Snapshot>, Error> {
        let mut all = self.restic.snapshots()?;
        if all.iter().any(|it| it.has_tag(CLUSTER_TAG)) {
            return Err(Error::new(BackupFault::Shared, ""));
        }
        all.retain(|it| self.subject.is_own(it));
        let new = all.iter().rfind(|it| !self.own.contains(it)).cloned();
        self.own = all;
        Ok(new)
    }

    fn complete(mut self, record: &mut BackupRecord) -> Result<(), Error> {
        let (Subject { backup, key, .. }, began) = (self.subject, clock::wall());
        let tags = format!("{DATA_TAG},{}", self.subject.identity_tag());
        let options = ["--host", key, "--tag", &tags];
        if backup.dump.is_some() {
            self.restic.store_stream(
                DUMP,
                &[&options[..], &["--tag", DUMP_TAG]].concat(),
                command::drain,
            )?;
        } else if !self.copy_files(&options)? {
            record.fault = Some(BackupFault::Changed);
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
            .maintain(backup.keep, |it| self.standing(it), record)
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

    /// Returns whether the copy is good.
    fn copy_files(&mut self, options: &[&str]) -> Result<bool, Error> {
        let mut previous = self.pass(options)?;
        // Writes through a memory map need not change a file's times, so `--force` makes restic read the content again.
        let rereads = format!("--force={}", !self.subject.backup.allows_changes);
        for _ in 0..RETRIES {
            let tag = format!("{PREVIOUS_TREE}={}", previous.tree);
            let next = self.pass(&[options, &["--tag", &tag, &rereads]].concat())?;
            self.superseded.push(previous.id);
            if next.tree == previous.tree || self.subject.backup.allows_changes {
                return Ok(true);
            }
            say("Files changed during the copy.");
            previous = next;
        }
        Ok(false)
    }

    fn pass(&mut self, options: &[&str]) -> Result<Snapshot, Error> {
        let path = &self.subject.path;
        let unreadable = format!("--exclude={path}/lost+found");
        self.restic.run(
            &[&["backup", "--quiet", path, &unreadable], options].concat(),
            &mut io::sink(),
        )?;
        self.refresh()?
            .ok_or_else(|| Error::new(BackupFault::Other, "the new snapshot is not listed"))
    }

    fn standing(&self, snapshot: &Snapshot) -> Standing {
        // Delete no snapshots while the directory has no identity, as between `--accept` and the job's next start.
        if self.subject.claim.id == 0 || !self.subject.is_own(snapshot) {
            return Standing::Foreign;
        }
        match self.subject.describe(snapshot) {
            // The first pass of any run, even of an interrupted one.
            None => Standing::Unneeded,
            Some(copy) if self.superseded.contains(&copy.id) => Standing::Unneeded,
            Some(copy) if copy.is_consistent || self.subject.backup.allows_changes => {
                Standing::Good
            }
            Some(_) => Standing::Inconsistent,
        }
    }
}
