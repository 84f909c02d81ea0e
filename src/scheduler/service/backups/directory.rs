//! The backup directory. All functions here block.

use super::content;
use crate::bundles::store::Store;
use crate::bundles::{BundleError, BundleId};
use aurora_backup::{
    Archive, LoadError, UPLOAD_PREFIX, load, needed_files, referenced_by, summarize,
};
use aurora_base::clock::{self, Timestamp};
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_base::{advice, frame};
use aurora_storage::Tables;
use aurora_storage::backup::{Backup, BackupError, Encoder, Header};
use jiff::tz::TimeZone;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use thiserror::Error;

use crate::timeouts;

/// The name prefix of backups.
const PREFIX: &str = "scheduler-backup-";

/// The name prefix of temporary files.
const UNFINISHED: &str = "temp_";

/// Backups contain job configurations, so they must not be world-readable.
const FILE_MODE: u32 = 0o640;
const DIRECTORY_MODE: u32 = 0o750;

/// Seconds per minute, which is the resolution of backup names.
const MINUTE: i64 = 60;

/// Space budget for duplicate bundles. The newest backups that fit into it are self-contained.
const DUPLICATE_BYTES_MAX: u64 = 512 << 20;

/// An error while saving a backup. Earlier backups are unaffected.
#[derive(Debug, Error)]
pub enum SaveError {
    #[error("the scheduler is shutting down")]
    Stopping,
    /// A file system operation failed.
    #[error("failed to {what} {path}: {}", advice::explain(configured_path(path), cause), path = path.display())]
    Io {
        /// The action that failed.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying error.
        cause: io::Error,
    },
    /// The backup exists, but lacks bundles.
    #[error("{path} was written, but is missing the content of some Files: {cause}", path = path.display())]
    Incomplete {
        /// The file.
        path: PathBuf,
        /// The reason why a bundle was skipped.
        cause: BundleError,
    },
    /// The file that was read back differs from what was written.
    #[error(
        "{path} was written, but the data read back {cause}; the disk or memory may be failing",
        path = path.display()
    )]
    Unverified {
        /// The file, which has been removed.
        path: PathBuf,
        /// The corruption that was detected.
        cause: BackupError,
    },
}

/// The backup directory (`-backup_dir`) and its retention (`-max_saved_backups`).
#[derive(Clone, Debug)]
pub struct BackupDirectory {
    pub dir: PathBuf,
    /// Number of backups to keep.
    pub keep: usize,
}

impl BackupDirectory {
    /// Creates the directory if necessary and checks that it is writable.
    ///
    /// # Errors
    ///
    /// Returns the underlying I/O error.
    pub fn prepare(&self) -> Result<(), SaveError> {
        self.create_dir()?;
        let probe = self
            .dir
            .join(format!("{UNFINISHED}probe-{}", std::process::id()));
        match create(&probe) {
            // The scheduler must start, so that space can be freed. Each failed backup is reported.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(()),
            created => created.map_err(io_error("create a file in", &self.dir))?,
        };
        fs::remove_file(&probe).map_err(io_error("remove", &probe))
    }

    pub(super) fn create_dir(&self) -> Result<(), SaveError> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(DIRECTORY_MODE);
        let made = builder.create(&self.dir);
        made.map_err(io_error("create the directory", &self.dir))
    }

    /// Writes a backup of `tables` and returns its path. A backup from the same minute is replaced.
    ///
    /// The file is renamed into place only after it has been synced and read back. The oldest backups beyond the
    /// retention count are then removed, but never the new one.
    ///
    /// # Errors
    ///
    /// See [`SaveError`].
    pub fn save(
        &self,
        tables: Arc<Tables>,
        cluster: &str,
        taken: Timestamp,
    ) -> Result<PathBuf, SaveError> {
        self.save_with(tables, cluster, taken, None)
    }

    /// Like [`BackupDirectory::save`], but also includes the bundles that the tables reference.
    pub(super) fn save_with(
        &self,
        tables: Arc<Tables>,
        cluster: &str,
        taken: Timestamp,
        store: Option<&Arc<Store>>,
    ) -> Result<PathBuf, SaveError> {
        self.create_dir()?;
        let name = self.free_name(name_of(taken, &TimeZone::system()), taken);
        let (path, draft) = (
            self.dir.join(&name),
            self.dir.join(format!("{UNFINISHED}{name}")),
        );
        let header = Header::of(&tables, cluster, taken);
        let mut left_out = None;
        let created = create(&draft).and_then(|mut file| {
            if let Some(store) = store {
                let bundles = referenced_by(&tables);
                let mut skipped = content::write(&mut file, &self.dir, store, bundles.keys())?;
                let needed = needed_files(&tables, |id| skipped.contains_key(id));
                // A missing bundle is an error only if a job still needs it.
                // A stored one that cannot be copied always is.
                skipped.retain(|_, cause| !matches!(cause, BundleError::Missing));
                left_out = skipped.into_values().next();
                if !needed.is_empty() {
                    left_out.get_or_insert(BundleError::Missing);
                }
            }
            Ok(file)
        });
        let saved = created
            .map_err(io_error("create", &draft))
            .and_then(|file| write(file, &draft, Encoder::new(header, tables), taken))
            .and_then(|written| verify_written(&draft, &written))
            .and_then(|()| {
                self.correct_times(taken);
                fs::rename(&draft, &path).map_err(io_error("rename", &draft))
            })
            .and_then(|()| durable::sync_directory(&self.dir).map_err(io_error("sync", &self.dir)));
        match saved {
            Ok(()) => {
                self.prune(&name);
                let backups = self.newest_first(Some(&name));
                if let Err(error) =
                    content::deduplicate(backups, DUPLICATE_BYTES_MAX, &draft, create)
                {
                    log::warn!("failed to remove duplicate files from older backups: {error}");
                    discard(&draft);
                }
                match left_out {
                    Some(cause) => Err(SaveError::Incomplete { path, cause }),
                    None => Ok(path),
                }
            }
            Err(error) => {
                discard(&draft);
                Err(error)
            }
        }
    }

    /// The path of `first`, then those of the other backups, newest first.
    fn newest_first(&self, first: Option<&str>) -> impl Iterator<Item = PathBuf> {
        let backups = self.by_age(self.names().unwrap_or_default());
        let others = backups.into_iter().rev().map(|(_, name)| name);
        let others = others.filter(move |name| Some(name.as_str()) != first);
        let names = first.map(str::to_owned).into_iter().chain(others);
        names.map(|name| self.dir.join(name))
    }

    /// Copies the wanted bundles into the store, from backup `id` or else from the newest backup that has them.
    pub(crate) fn import(
        &self,
        id: Option<&str>,
        wanted: BTreeSet<BundleId>,
        store: &Arc<Store>,
    ) -> Result<(), BundleError> {
        content::import(self.newest_first(id), store, wanted)
    }

    /// Appends a number to the name if a backup from a different time already has it. Local times repeat when daylight
    /// saving time ends or the clock is set back.
    fn free_name(&self, name: String, taken: Timestamp) -> String {
        let now = taken.as_ms().div_euclid(MINUTE * 1_000);
        let is_free = |name: &String| {
            let found = fs::metadata(self.dir.join(name));
            found.map_or(true, |it| it.mtime().div_euclid(MINUTE) == now)
        };
        let numbered = (2..u32::MAX).map(|number| format!("{name}-{number}"));
        let mut names = std::iter::once(name.clone()).chain(numbered);
        names.find(is_free).unwrap_or(name)
    }

    /// Removes temporary files and the oldest backups beyond the retention count, except `new`.
    fn prune(&self, new: &str) {
        self.remove_uploads(timeouts::BACKUP_UPLOAD_LIFETIME);
        let Ok(names) = self.all_names() else {
            return;
        };
        for name in names.iter().filter(|name| is_unfinished(name)) {
            discard(&self.dir.join(name));
        }
        let backups = self.by_age(names);
        let surplus = backups.len().saturating_sub(self.keep.max(1));
        let old = backups.iter().filter(|(_, name)| name != new);
        for (_, name) in old.take(surplus) {
            discard(&self.dir.join(name));
        }
    }

    /// Removes uploads that are at least this old.
    pub(super) fn remove_uploads(&self, age: Duration) {
        let names = self.all_names().unwrap_or_default();
        for name in names.iter().filter(|it| it.starts_with(UPLOAD_PREFIX)) {
            let path = self.dir.join(name);
            let written = fs::metadata(&path).map_or(0, |it| it.mtime().saturating_mul(1_000));
            if clock::wall().since(Timestamp(written)) >= age {
                discard(&path);
            }
        }
    }

    /// Returns the backups among these files with their modification minute, oldest first.
    ///
    /// The modification time is used because a name contains local time, possibly from an incorrect clock. Names only
    /// break ties within a minute, for example after the directory was copied.
    fn by_age(&self, names: Vec<String>) -> Vec<(i64, String)> {
        let backups = names.into_iter().filter(|name| name.starts_with(PREFIX));
        let written = |name: &String| fs::metadata(self.dir.join(name)).map_or(0, |it| it.mtime());
        let mut backups: Vec<(i64, String)> = backups
            .map(|name| (written(&name).div_euclid(MINUTE), name))
            .collect();
        backups.sort();
        backups
    }

    /// Resets modification times that are in the future because of an incorrect clock. The files are moved to the
    /// minutes before now, in the same order, so that a new backup is the newest.
    fn correct_times(&self, now: Timestamp) {
        let names = self.all_names().unwrap_or_default();
        let mut before = now.as_ms().div_euclid(MINUTE * 1_000);
        for (minute, name) in self.by_age(names).into_iter().rev() {
            if minute < before {
                break;
            }
            before -= 1;
            let path = self.dir.join(name);
            let at = Timestamp(before * MINUTE * 1_000);
            if let Err(error) = File::open(&path).and_then(|file| set_time(&file, at)) {
                log::warn!(
                    "failed to reset the future modification time of {}: {error}",
                    path.display()
                );
            }
        }
    }

    /// Lists all files in the directory except temporary ones. As in upstream, a file that was copied there is listed
    /// regardless of its name.
    ///
    /// # Errors
    ///
    /// Returns the underlying I/O error. A missing directory counts as empty.
    pub fn names(&self) -> io::Result<Vec<String>> {
        let mut names = self.all_names()?;
        names.retain(|name| !is_unfinished(name) && !name.starts_with(UPLOAD_PREFIX));
        Ok(names)
    }

    /// Returns the modification time of the newest backup, if there is one and the directory is readable.
    pub(super) fn newest_time(&self) -> Option<Timestamp> {
        let names = self
            .names()
            .ok()?
            .into_iter()
            .filter(|it| it.starts_with(PREFIX));
        let times = names.filter_map(|it| Some(fs::metadata(self.dir.join(it)).ok()?.mtime()));
        times
            .max()
            .map(|secs| Timestamp(secs.saturating_mul(1_000)))
    }

    fn all_names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir).missing_ok()?.into_iter().flatten() {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                names.extend(entry.file_name().into_string());
            }
        }
        names.sort();
        Ok(names)
    }

    /// Reads the backup of this name.
    ///
    /// # Errors
    ///
    /// See [`LoadError`].
    pub fn load(&self, id: &str) -> Result<Backup, LoadError> {
        let mut parts = Path::new(id).components();
        let is_name = matches!(parts.next(), Some(std::path::Component::Normal(it)) if it == id);
        if !is_name || parts.next().is_some() {
            return Err(LoadError::Name {
                id: id.chars().take(300).collect(),
                dir: self.dir.clone(),
            });
        }
        load(&self.dir.join(id))
    }

    /// Returns an error for each backup that this user may not read, such as one that root has copied here.
    pub(super) fn denials(&self) -> Vec<LoadError> {
        let names = self.names().unwrap_or_default();
        let backups = names.iter().filter(|name| name.starts_with(PREFIX));
        backups.filter_map(|name| self.denial(name)).collect()
    }

    fn denial(&self, name: &str) -> Option<LoadError> {
        let path = self.dir.join(name);
        let cause = File::open(&path).err()?;
        (cause.kind() == io::ErrorKind::PermissionDenied).then_some(LoadError::Io { path, cause })
    }

    /// Returns the newest intact backup and the number of newer corrupt ones.
    ///
    /// # Errors
    ///
    /// Fails if the directory cannot be read, or a backup that may be the newest intact one.
    pub fn newest_good(&self) -> io::Result<(Option<(String, Header)>, usize)> {
        let backups = self.by_age(self.names()?);
        let mut bad = 0;
        for (_, name) in backups.into_iter().rev() {
            if let Some(error) = self.denial(&name) {
                return Err(io::Error::other(error));
            }
            match summarize(&self.dir.join(&name)) {
                Ok(summary) if summary.is_loadable() => {
                    return Ok((Some((name, summary.header)), bad));
                }
                Ok(_) | Err(_) => bad += 1,
            }
        }
        Ok((None, bad))
    }
}

/// The length and the checksum of a file that was written.
struct Written {
    bytes: u64,
    sum: u32,
}

pub(super) fn create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true);
    options.mode(FILE_MODE).open(path)
}

fn write(
    mut file: File,
    path: &Path,
    encoder: Encoder,
    taken: Timestamp,
) -> Result<Written, SaveError> {
    let mut written = Written {
        bytes: 0,
        sum: frame::checksum(&[]),
    };
    for chunk in encoder {
        file.write_all(&chunk).map_err(io_error("write", path))?;
        written.bytes += chunk.len() as u64;
        written.sum = frame::checksum_append(written.sum, &chunk);
    }
    set_time(&file, taken).map_err(io_error("set the time of", path))?;
    // DURABILITY: sync before the rename, or a crash could leave an empty file under the final name.
    file.sync_all().map_err(io_error("sync", path))?;
    // Evict the file from the page cache so that reading it back checks the disk. This is best effort.
    if let Err(error) = posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED) {
        log::debug!(
            "failed to evict {} from the page cache: {error}",
            path.display()
        );
    }
    Ok(written)
}

/// Sets a file's modification time.
fn set_time(file: &File, at: Timestamp) -> io::Result<()> {
    let since = Duration::from_millis(u64::try_from(at.as_ms()).unwrap_or(0));
    file.set_modified(SystemTime::UNIX_EPOCH + since)
}

fn verify_written(path: &Path, written: &Written) -> Result<(), SaveError> {
    let unverified = |cause| SaveError::Unverified {
        path: path.to_path_buf(),
        cause,
    };
    let summary = summarize(path).map_err(|error| match error {
        LoadError::Corrupt { cause, .. } => unverified(cause),
        LoadError::Io { cause, .. } => io_error("read", path)(cause),
        LoadError::Missing { .. } | LoadError::Name { .. } => {
            io_error("read", path)(io::ErrorKind::NotFound.into())
        }
    })?;
    let has_content = Archive::open(path).and_then(|it| it.is_intact());
    let has_content = has_content.map_err(io_error("read", path))?;
    if has_content && (summary.bytes, summary.sum) == (written.bytes, written.sum) {
        Ok(())
    } else {
        Err(unverified(BackupError::Sum))
    }
}

/// Removes a file that is no longer needed. A failure is harmless, and the next backup retries.
pub(super) fn discard(path: &Path) {
    if let Err(error) = fs::remove_file(path).missing_ok() {
        log::warn!("failed to remove {}: {error}", path.display());
    }
}

fn io_error(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SaveError {
    let path = path.to_path_buf();
    move |cause| SaveError::Io { what, path, cause }
}

/// Returns the part of a path that the operator configured: the directory rather than a file in it.
fn configured_path(path: &Path) -> &Path {
    let name = path.file_name().and_then(|name| name.to_str());
    let is_file = name.is_some_and(|name| name.starts_with(PREFIX) || is_unfinished(name));
    path.parent().filter(|_| is_file).unwrap_or(path)
}

fn is_unfinished(name: &str) -> bool {
    name.strip_prefix(UNFINISHED)
        .is_some_and(|rest| rest.starts_with(PREFIX) || rest.starts_with("probe-"))
}

/// Returns upstream's name for a backup taken at this time, to the minute and in the host's time zone.
pub(super) fn name_of(taken: Timestamp, zone: &TimeZone) -> String {
    let moment = jiff::Timestamp::from_millisecond(taken.as_ms()).unwrap_or_default();
    let local = moment.to_zoned_datetime(zone.clone());
    format!("{PREFIX}{}", local.strftime("%Y-%m-%d-%H-%M"))
}
