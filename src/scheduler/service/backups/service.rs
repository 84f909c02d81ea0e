//! Periodic backups, and the backup that is staged for a restore.

use super::directory::{BackupDirectory, SaveError};
use crate::Handle;
use crate::bundles::{BundleError, Bundles, references};
use async_channel::{Receiver, Sender, bounded};
use aurora_backup::LoadError;
use aurora_base::clock::{self, Timestamp};
use aurora_base::stats::{self, Counter};
use aurora_base::sync::Mutex;
use aurora_model::{ScheduledTask, TaskId};
use aurora_net::rt;
use aurora_storage::backup::Header;
use aurora_storage::{Op, RestoreRecord, Tables, TaskQuery};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// Capacity of the disk work queue.
const QUEUE: usize = 8;

/// Backup settings.
#[derive(Clone, Debug)]
pub struct BackupOptions {
    /// The backup directory and its retention.
    pub directory: BackupDirectory,
    /// Interval between automatic backups (`-backup_interval`).
    pub interval: Duration,
    /// The cluster's name.
    pub cluster: String,
}

/// An error during a restore. No state was changed.
#[derive(Debug, Error)]
pub enum RecoveryError {
    /// A backup is already staged.
    #[error("Another backup is already loaded.")]
    AlreadyStaged,
    /// No backup is staged.
    #[error("No backup loaded.")]
    NotStaged,
    /// The backup cannot be loaded.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The backup's bundles cannot be stored.
    #[error("Failed to restore the content of Files: {0}. Nothing was changed.")]
    Bundles(#[from] BundleError),
    /// The process is shutting down.
    #[error("the scheduler is shutting down")]
    Stopping,
}

/// The state of this scheduler's backups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// Time of the newest backup.
    pub newest: Option<Timestamp>,
    /// The error of the last attempt, if it failed.
    pub error: Option<String>,
    /// Whether that attempt wrote a backup that lacks bundles.
    pub is_incomplete: bool,
}

/// A loaded backup that is waiting to be committed.
#[derive(Clone, Debug)]
struct Staged {
    name: String,
    tables: Arc<Tables>,
}

#[derive(Debug)]
enum Work {
    Load {
        id: String,
        done: Sender<Result<(Tables, Header), LoadError>>,
    },
    Save {
        tables: Arc<Tables>,
        done: Sender<Result<PathBuf, SaveError>>,
    },
}

/// A handle to this scheduler's backup service. Cheap to clone.
#[derive(Clone)]
pub struct Backups {
    pub(super) options: Arc<BackupOptions>,
    staged: Arc<Mutex<Option<Staged>>>,
    status: Arc<Mutex<BackupStatus>>,
    work: Sender<Work>,
    pub(super) bundles: Option<Bundles>,
}

impl fmt::Debug for Backups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backups")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

impl Backups {
    /// Starts the worker fiber. It exits when the last clone is dropped.
    pub fn start(options: BackupOptions) -> Self {
        Self::start_with(options, None)
    }

    /// Like [`Backups::start`], but backups include the referenced bundles.
    pub fn start_with(options: BackupOptions, bundles: Option<Bundles>) -> Self {
        if let Some(bundles) = &bundles {
            bundles.repair_from(&options.directory);
        }
        let (work, queue) = bounded(QUEUE);
        let status = Arc::new(Mutex::new(BackupStatus {
            newest: options.directory.newest_time(),
            ..BackupStatus::default()
        }));
        let backups = Self {
            status: Arc::clone(&status),
            options: Arc::new(options),
            staged: Arc::new(Mutex::new(None)),
            work,
            bundles: bundles.clone(),
        };
        let working = run_worker(Arc::clone(&backups.options), bundles, status, queue);
        rt::spawn("backups", working).detach();
        backups
    }

    /// The time of the newest backup, and the result of the last attempt.
    pub fn status(&self) -> BackupStatus {
        self.status.lock().clone()
    }

    /// Returns the backup directory.
    pub fn dir(&self) -> &std::path::Path {
        &self.options.directory.dir
    }

    /// Writes a backup after every interval at whose end this scheduler leads. Never returns.
    ///
    /// As in upstream, the first backup is due one interval after the process started.
    pub async fn run_periodically(&self, scheduler: &Handle) {
        loop {
            rt::sleep(self.options.interval).await;
            if let Ok(tables) = scheduler.read().await {
                // The worker logs a failure, and records it in the status.
                drop(self.save(tables).await);
            }
        }
    }

    /// Backs up these tables now, and waits until the file is synced and verified.
    ///
    /// # Errors
    ///
    /// The backup cannot be written, or the scheduler is stopping.
    pub async fn save(&self, tables: Arc<Tables>) -> Result<PathBuf, SaveError> {
        let (done, saved) = bounded(1);
        let sent = self.work.send(Work::Save { tables, done }).await;
        sent.map_err(|_| SaveError::Stopping)?;
        saved.recv().await.map_err(|_| SaveError::Stopping)?
    }

    /// Lists the backups.
    ///
    /// # Errors
    ///
    /// Returns the underlying I/O error.
    pub async fn names(&self) -> std::io::Result<Vec<String>> {
        let directory = self.options.directory.clone();
        rt::unblock(move || directory.names()).await
    }

    /// Loads a backup and stages it until it is committed or unloaded. Returns its tables.
    ///
    /// # Errors
    ///
    /// Fails if the backup cannot be loaded or another is already staged.
    pub async fn stage(&self, id: &str) -> Result<Arc<Tables>, RecoveryError> {
        if self.staged.lock().is_some() {
            return Err(RecoveryError::AlreadyStaged);
        }
        let (done, loaded) = bounded(1);
        let id = id.to_owned();
        let load = Work::Load {
            id: id.clone(),
            done,
        };
        let sent = self.work.send(load).await;
        sent.map_err(|_| RecoveryError::Stopping)?;
        let loaded = loaded.recv().await;
        let (tables, header) = loaded.map_err(|_| RecoveryError::Stopping)??;
        log::info!(
            "staged backup {id} of cluster {} with {} tasks; nothing changes until it is committed",
            header.cluster,
            header.tasks
        );
        let tables = Arc::new(tables);
        self.import(&id, &tables).await?;
        self.stage_tables(&id, Arc::unwrap_or_clone(tables))
    }

    async fn import(&self, id: &str, tables: &Arc<Tables>) -> Result<(), BundleError> {
        let Some(bundles) = &self.bundles else {
            return Ok(());
        };
        let (directory, id) = (self.options.directory.clone(), id.to_owned());
        let wanted = references(tables).await.into_keys().collect();
        let store = Arc::clone(bundles.store());
        rt::unblock(move || directory.import(Some(&id), wanted, &store)).await
    }

    /// Returns warning lines that list the jobs of a staged backup whose files are missing.
    pub async fn missing_files(&self, staged: &Arc<Tables>) -> Vec<String> {
        let Some(bundles) = &self.bundles else {
            return Vec::new();
        };
        let jobs = aurora_backup::by_job(bundles.fetch_all(staged).await);
        if jobs.is_empty() {
            return Vec::new();
        }
        let mut lines = vec![format!(
            "The backup is missing files of {} job(s), in their current or an earlier version. Copy a newer \
             backup into {} as well, or run aurora deploy for these jobs after the restore:",
            jobs.len(),
            self.dir().display()
        )];
        lines.extend(
            jobs.into_iter()
                .map(|(job, files)| format!("{job}: {files}")),
        );
        let directory = self.options.directory.clone();
        let denials = rt::unblock(move || directory.denials()).await;
        lines.extend(denials.iter().map(LoadError::to_string));
        lines
    }

    /// Copies the staged backup's bundles to a quorum. Imports them again first, since they may have been
    /// garbage-collected.
    ///
    /// # Errors
    ///
    /// Fails if no backup is staged or the bundles cannot be stored on this scheduler.
    pub async fn replicate_staged(&self) -> Result<(), RecoveryError> {
        let staged = self.staged.lock().clone();
        let Staged { name, tables } = staged.ok_or(RecoveryError::NotStaged)?;
        self.import(&name, &tables).await?;
        if let Some(bundles) = &self.bundles {
            bundles.replicate_all(&tables).await;
        }
        Ok(())
    }

    /// Stages tables that the caller has loaded, under their file name.
    ///
    /// # Errors
    ///
    /// Fails if a backup is already staged.
    pub fn stage_tables(&self, id: &str, tables: Tables) -> Result<Arc<Tables>, RecoveryError> {
        let tables = Arc::new(tables);
        let mut slot = self.staged.lock();
        // Another backup may have been staged in the meantime.
        if slot.is_some() {
            return Err(RecoveryError::AlreadyStaged);
        }
        *slot = Some(Staged {
            name: id.to_owned(),
            tables: Arc::clone(&tables),
        });
        Ok(tables)
    }

    /// Returns the staged tasks that match a query.
    ///
    /// # Errors
    ///
    /// Fails if no backup is staged.
    pub fn staged_tasks(
        &self,
        query: &TaskQuery,
    ) -> Result<Vec<Arc<ScheduledTask>>, RecoveryError> {
        let tables = self.staged()?;
        Ok(query.run(&tables))
    }

    /// Removes the staged tasks that match a query.
    ///
    /// # Errors
    ///
    /// Fails if no backup is staged.
    pub fn delete_staged(&self, query: &TaskQuery) -> Result<(), RecoveryError> {
        let mut slot = self.staged.lock();
        let staged = slot.as_mut().ok_or(RecoveryError::NotStaged)?;
        let found = query.run(&staged.tables);
        let ids: Vec<TaskId> = found.iter().map(|task| task.id.clone()).collect();
        let tables = Arc::make_mut(&mut staged.tables);
        for task in ids {
            let removed = tables.apply(&Op::RemoveTask { task });
            removed.expect("the task was just found in these tables");
        }
        Ok(())
    }

    /// Replaces the staged backup's record of restores.
    ///
    /// # Errors
    ///
    /// Fails if no backup is staged.
    pub fn set_staged_record(&self, record: RestoreRecord) -> Result<(), RecoveryError> {
        let mut slot = self.staged.lock();
        let staged = slot.as_mut().ok_or(RecoveryError::NotStaged)?;
        let set = Arc::make_mut(&mut staged.tables).apply(&Op::SetRestore(Arc::new(record)));
        set.expect("this op has no preconditions");
        Ok(())
    }

    /// Returns the staged tables.
    ///
    /// # Errors
    ///
    /// Fails if no backup is staged.
    pub fn staged(&self) -> Result<Arc<Tables>, RecoveryError> {
        let slot = self.staged.lock();
        let staged = slot.as_ref().ok_or(RecoveryError::NotStaged)?;
        Ok(Arc::clone(&staged.tables))
    }

    /// Drops the staged backup and returns its name, if there is one.
    pub fn unload(&self) -> Option<String> {
        self.staged.lock().take().map(|staged| staged.name)
    }
}

/// Processes the work queue in order.
async fn run_worker(
    options: Arc<BackupOptions>,
    bundles: Option<Bundles>,
    status: Arc<Mutex<BackupStatus>>,
    queue: Receiver<Work>,
) {
    let success = stats::global().counter("scheduler_backup_success");
    let failed = stats::global().counter("scheduler_backup_failed");
    while let Ok(work) = queue.recv().await {
        match work {
            Work::Load { id, done } => {
                let directory = options.directory.clone();
                let loaded = rt::unblock(move || directory.load(&id)).await;
                let loaded = loaded.map(|backup| (backup.tables, backup.header));
                if done.send(loaded).await.is_err() {
                    log::debug!("a backup was loaded, but the request was canceled");
                }
            }
            Work::Save { tables, done } => {
                let options = Arc::clone(&options);
                if let Some(bundles) = &bundles {
                    // ORDER: repair first, because this backup may replace the one with the last intact copy.
                    bundles.verify_all(&tables).await;
                    bundles.fetch_all(&tables).await;
                }
                let store = bundles.as_ref().map(|it| Arc::clone(it.store()));
                let save = move || {
                    let taken = clock::wall();
                    options
                        .directory
                        .save_with(tables, &options.cluster, taken, store.as_ref())
                };
                let saved = rt::unblock(save).await;
                log_result(&saved, &success, &failed);
                match &saved {
                    Ok(_) => {
                        *status.lock() = BackupStatus {
                            newest: Some(clock::wall()),
                            ..BackupStatus::default()
                        }
                    }
                    Err(error) => {
                        let mut status = status.lock();
                        status.error = Some(error.to_string());
                        status.is_incomplete = matches!(error, SaveError::Incomplete { .. });
                    }
                }
                if done.send(saved).await.is_err() {
                    log::debug!("a requested backup has finished, but the request was canceled");
                }
            }
        }
    }
}

fn log_result(saved: &Result<PathBuf, SaveError>, success: &Counter, failed: &Counter) {
    match saved {
        Ok(path) => {
            success.increment();
            log::info!("wrote and verified backup {}", path.display());
        }
        Err(error @ SaveError::Incomplete { .. }) => {
            failed.increment();
            log::error!("backup {error}");
        }
        Err(error) => {
            failed.increment();
            log::error!(
                "no backup was written: {error}. Free disk space or fix this error; the backup is retried after \
                 -backup_interval, or with aurora_admin scheduler_backup_now"
            );
        }
    }
}
