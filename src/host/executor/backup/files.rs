//! Saves the files of a directory that may be in use.
//!
//! SQLite databases are copied first, and the snapshot has those copies in [`DATABASES_DIRECTORY`] instead of the
//! originals. Restic then reads the other files at least twice. A pass is consistent if none of the files that were
//! there from the start has changed since the pass before, and none that a database may refer to is gone. One file may
//! have grown.

use super::copies::PREVIOUS_TREE;
use super::prefix::Prefix;
use super::sqlite::Copier;
use super::survey::Survey;
use super::{DATABASES_DIRECTORY, SCRATCH_DIRECTORY, Subject, say, sqlite};
use crate::confined::remove_tree;
use crate::disk_margin;
use aurora_model::BackupFault;
use aurora_protocol::inspection::SQLITE_JOURNALS;
use aurora_restic::{Error, Restic, SIZE_TAG, Snapshot};
use rustix::fs::statvfs;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Maximum number of backup passes after the first.
const EXTRA_PASSES_MAX: u32 = 4;
const EXCLUSIONS_FILE: &str = "exclusions";
/// Disk space for restic's cache and for the files that it is uploading.
const RESTIC_BYTES: u64 = 256 << 20;

/// The result of saving a directory's files.
pub(super) struct Saved {
    pub(super) is_good: bool,
    pub(super) has_sqlite: bool,
    pub(super) has_unsafe_sqlite: bool,
    /// The snapshot IDs of all passes but the last.
    pub(super) superseded: Vec<String>,
}

/// The state of a directory when its databases were copied.
struct InitialState {
    /// The directory's files, without the databases that were copied and their journals.
    survey: Survey,
    has_copies: bool,
}

/// Returns the line of an exclusion file that matches exactly `path`, if there is one.
fn exclusion_pattern(path: &Path) -> Option<String> {
    let text = path
        .to_str()
        .filter(|it| it.trim_end() == *it && !it.contains(char::is_control))?;
    let mut line = String::new();
    for character in text.chars() {
        match character {
            '$' => line.push('$'),
            '*' | '?' | '[' | '\\' => line.push('\\'),
            _ => {}
        }
        line.push(character);
    }
    Some(line)
}

pub(super) struct Passes<'a> {
    subject: &'a Subject,
    restic: &'a Restic,
    /// The restic options that set the host and the tags of all snapshots.
    options: &'a [&'a str],
    /// The IDs of the directory's snapshots, as last listed.
    known: BTreeSet<String>,
    /// The databases that could not be copied, and are read like other files.
    uncopied: BTreeSet<PathBuf>,
}

impl<'a> Passes<'a> {
    pub(super) fn new(
        subject: &'a Subject,
        restic: &'a Restic,
        options: &'a [&'a str],
        existing: &[Snapshot],
    ) -> Self {
        Self {
            subject,
            restic,
            options,
            known: existing.iter().map(|it| it.id.clone()).collect(),
            uncopied: BTreeSet::new(),
        }
    }

    pub(super) fn run(mut self) -> Result<Saved, Error> {
        // Restic stores a relative path at the top of the snapshot.
        env::set_current_dir(SCRATCH_DIRECTORY)?;
        let saved = self.repeat_until_good();
        // Free the space now, because the files of an ended task are retained for a while.
        remove_tree(Path::new(DATABASES_DIRECTORY)).unwrap_or_default();
        saved
    }

    fn repeat_until_good(&mut self) -> Result<Saved, Error> {
        let allows_changes = self.subject.backup.allows_changes;
        let mut start = self.copy_databases()?;
        let mut previous = self.run_backup_pass(&start, &[])?;
        let mut superseded = Vec::new();
        let mut is_good = false;
        let mut prefix = None;
        // Writes through a memory map need not change a file's times, so `--force` makes restic read the content again.
        let rereads = format!("--force={}", !allows_changes);
        for retry in 0..EXTRA_PASSES_MAX {
            // A file that changed before the first pass read it is the same in both passes, but may be inconsistent
            // with the database copies.
            let is_stale = start.has_copies && !allows_changes && start.survey.is_outdated();
            let mut earlier = None;
            if retry > 0 || is_stale {
                earlier = Some(
                    std::mem::replace(&mut start, self.copy_databases()?)
                        .survey
                        .files,
                );
            }
            let tag = format!("--tag={PREVIOUS_TREE}={}", previous.tree);
            let next = self.run_backup_pass(&start, &[&tag, &rereads])?;
            let mut changed = None;
            if next.tree != previous.tree {
                let files = &start.survey.files;
                changed = self.find_changed_file(
                    earlier.as_ref().unwrap_or(files),
                    files,
                    prefix.as_ref(),
                    [&previous, &next],
                )?;
                if changed.is_none() {
                    self.restic.confirm(&next, self.options)?;
                }
            }
            superseded.push(std::mem::replace(&mut previous, next).id);
            match changed {
                Some(path) if !allows_changes => {
                    say(&format!(
                        "Files changed during the copy, such as {:?}.",
                        self.relative(&path)
                    ));
                    // ORDER: read this before the databases are copied again, so that a later rewrite is a change.
                    prefix = Prefix::of(&path).ok();
                }
                _ => {
                    is_good = true;
                    break;
                }
            }
        }
        Ok(Saved {
            is_good,
            has_sqlite: !start.survey.databases.is_empty(),
            has_unsafe_sqlite: !self.uncopied.is_empty(),
            superseded,
        })
    }

    fn relative<'p>(&self, path: &'p Path) -> &'p Path {
        path.strip_prefix(&self.subject.path).unwrap_or(path)
    }

    /// Returns a file that makes the second of two passes inconsistent. `earlier` and `files` list the files that
    /// existed before the first and the second pass.
    fn find_changed_file(
        &self,
        earlier: &BTreeSet<PathBuf>,
        files: &BTreeSet<PathBuf>,
        prefix: Option<&Prefix>,
        [old, new]: [&Snapshot; 2],
    ) -> Result<Option<PathBuf>, Error> {
        if let Some(removed) = files.iter().find(|it| it.symlink_metadata().is_err()) {
            return Ok(Some(removed.clone()));
        }
        // Restic replaces the bytes of a name that are not UTF-8, so names are compared without them.
        let comparable = |name: &str| name.replace(char::REPLACEMENT_CHARACTER, "");
        let differences = self.restic.differences(old, new)?;
        let differences = BTreeSet::from_iter(differences.iter().map(|it| comparable(it)));
        let mut changed = Vec::from_iter(files.intersection(earlier));
        changed.retain(|it| differences.contains(&comparable(&it.to_string_lossy())));
        // Several growing files are read at different times, and one may be the index of another.
        if let Some(prefix) = prefix
            && changed == [&prefix.path]
        {
            let size = |snapshot| self.restic.file_size(snapshot, &prefix.path);
            if prefix.has_only_grown([size(old)?, size(new)?]) {
                return Ok(None);
            }
        }
        Ok(changed.into_iter().next().cloned())
    }

    /// Replaces the copies of the databases, and the list of the files that restic leaves out.
    fn copy_databases(&mut self) -> Result<InitialState, Error> {
        remove_tree(Path::new(DATABASES_DIRECTORY))?;
        let root = Path::new(&self.subject.path);
        let mut survey = Survey::of(root);
        let mut copied_bytes = 0;
        let mut exclusions = format!("{}/lost+found\n", self.subject.path);
        let mut has_copies = false;
        for database in &survey.databases {
            if self.uncopied.contains(database) {
                continue;
            }
            match self.copy_database(database, &mut copied_bytes) {
                Ok(pattern) => {
                    has_copies = true;
                    for ending in [""].into_iter().chain(SQLITE_JOURNALS) {
                        exclusions += &format!("{pattern}{ending}\n");
                        survey.files.remove(&sqlite::with_suffix(database, ending));
                    }
                }
                Err(error) => {
                    let name = self.relative(database);
                    say(&format!(
                        "Warning: the database {name:?} is copied like any other file, because {error}."
                    ));
                    self.uncopied.insert(database.clone());
                }
            }
        }
        fs::write(EXCLUSIONS_FILE, exclusions)?;
        Ok(InitialState { survey, has_copies })
    }

    /// Returns the pattern that excludes the original. `total_bytes` counts the size of all copies.
    fn copy_database(&self, database: &Path, total_bytes: &mut u64) -> io::Result<String> {
        let pattern = exclusion_pattern(database)
            .ok_or_else(|| io::Error::other("restic cannot match its name"))?;
        let log = sqlite::with_suffix(database, "-wal").metadata();
        let bytes = database.metadata()?.len() + log.map_or(0, |it| it.len());
        let disk = statvfs(SCRATCH_DIRECTORY)?;
        let size = disk.f_blocks * disk.f_frsize;
        // The host stops tasks that fill its disk, or that exceed their limit.
        if disk.f_bavail * disk.f_frsize < bytes + disk_margin(size) + RESTIC_BYTES.min(size / 20) {
            return Err(io::Error::other(
                "the disk of the host's tasks has no room for a copy",
            ));
        }
        if self
            .subject
            .disk_bytes
            .is_some_and(|limit| *total_bytes + bytes > limit / 2)
        {
            return Err(io::Error::other(
                "a copy would take more than half of the Backup's `disk`",
            ));
        }
        let copy = Path::new(DATABASES_DIRECTORY).join(self.relative(database));
        Copier::new(Path::new(SCRATCH_DIRECTORY)).copy(database, &copy)?;
        *total_bytes += bytes;
        Ok(pattern)
    }

    fn run_backup_pass(
        &mut self,
        start: &InitialState,
        options: &[&str],
    ) -> Result<Snapshot, Error> {
        let size = format!("--tag={SIZE_TAG}={}", start.survey.bytes);
        let mut arguments = vec!["backup", "--quiet", &self.subject.path];
        arguments.extend(start.has_copies.then_some(DATABASES_DIRECTORY));
        arguments.extend(["--exclude-file", EXCLUSIONS_FILE]);
        let arguments = [&arguments, self.options, options, &[size.as_str()]].concat();
        self.restic.run(&arguments, &mut io::sink())?;
        let mut own = self.subject.own_snapshots(self.restic)?;
        own.retain(|it| self.known.insert(it.id.clone()));
        own.pop()
            .ok_or_else(|| Error::new(BackupFault::Other, "the new snapshot is not listed"))
    }
}
