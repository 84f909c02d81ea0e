//! Operator methods for backup and restore.

use super::query::task_query;
use super::respond::Handled;
use super::respond::{self, ReadResult, Rejection};
use super::{Api, Origin, upstream_backup};
use aurora_engine::command::{AdminCommand, Restored};
use aurora_engine::view::View;
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_scheduler::Backups;
use aurora_scheduler::backups::{LoadError, RecoveryError};
use aurora_storage::backup::BackupError;
use aurora_storage::{Tables, TaskQuery};
use aurora_thrift::api::{
    ListBackupsResult, QueryRecoveryResult, Response, ResponseCode, ResponseResult,
};
use aurora_thrift::convert;
use aurora_thrift::service::{DeleteRecoveryTasks, QueryRecovery, StageRecovery};
use aurora_thrift::stream::Rows;
use std::path::Path;

/// Maximum number of tasks listed in a response.
const UNKNOWN_MAX: usize = 1_000;

impl From<RecoveryError> for Rejection {
    fn from(error: RecoveryError) -> Self {
        respond::error(error.to_string())
    }
}

/// Returns a summary line and one line per running task that a restore would kill because the backup does not contain
/// it.
fn unknown(tables: &Tables, view: &View, staged: &Tables) -> Vec<String> {
    let is_known = |id: &TaskId| staged.task(id).is_some_and(|task| task.status.is_active());
    let running = tables.tasks().filter(|task| task.status.is_assigned());
    let stored = running.map(|task| (&task.id, task.host.as_deref().unwrap_or_default()));
    let held = view
        .unknown_tasks
        .iter()
        .map(|(task, agent)| (task, agent.as_str()));
    let all = stored.chain(held).filter(|(task, _)| !is_known(task));
    let mut lines: Vec<String> = all
        .map(|(task, host)| format!("{task} on {host}"))
        .collect();
    if lines.is_empty() {
        return lines;
    }
    let count = lines.len();
    if count > UNKNOWN_MAX {
        lines.truncate(UNKNOWN_MAX);
        lines.push(format!("and {} more", count - UNKNOWN_MAX));
    }
    let first = format!(
        "{count} running task(s) are not in this backup and will be killed soon after it is committed:"
    );
    lines.insert(0, first);
    lines
}

/// Returns the error for task ids that are not in the backup, so that a mistyped id does not look like a successful
/// deletion.
fn nothing_deleted(missing: &[&TaskId]) -> Rejection {
    let named = missing.iter().take(UNKNOWN_MAX);
    let named: Vec<String> = named.map(|id| respond::excerpt(id.as_str())).collect();
    respond::error(format!(
        "The loaded backup has no task {}; nothing was deleted.",
        named.join(", ")
    ))
}

/// Reads a backup of Apache Aurora's scheduler.
fn read_foreign(path: &Path) -> Result<Tables, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string());
    let read = bytes.and_then(|bytes| upstream_backup::read(&bytes));
    read.map_err(|reason| {
        let path = path.display();
        format!("Failed to decode backup {path}: it {reason}. Nothing was changed.")
    })
}

fn ok() -> Response {
    respond::with(ResponseCode::Ok, [])
}

impl Api {
    fn backups(&self) -> Result<&Backups, Rejection> {
        let backups = self.backups.as_ref();
        backups.ok_or_else(|| respond::error("This scheduler keeps no backups: set -backup_dir."))
    }

    /// Backs up the committed state, and responds once the backup has been written and verified.
    pub(super) async fn perform_backup(&self) -> ReadResult {
        let backups = self.backups()?;
        let tables = self.scheduler.read().await?;
        let path = backups
            .save(tables)
            .await
            .map_err(|it| respond::error(it.to_string()))?;
        log::debug!("wrote requested backup {}", path.display());
        Ok(ok())
    }

    pub(super) async fn list_backups(&self) -> ReadResult {
        let backups = self.backups()?;
        let names = backups.names().await.map_err(|error| {
            respond::error(format!(
                "failed to list {}: {error}",
                backups.dir().display()
            ))
        })?;
        Ok(respond::found(ListBackupsResult { backups: names }))
    }

    /// Stages a backup for a restore. Only the leader does this, because only the leader can commit it.
    pub(super) async fn stage_recovery(&self, args: &StageRecovery) -> ReadResult {
        let backups = self.backups()?;
        let rehearsed = args.rehearsal_backup_id.as_deref();
        let id = rehearsed
            .or(args.backup_id.as_deref())
            .filter(|id| !id.is_empty());
        let id = respond::required(id, "backupId")?;
        let tables = self.scheduler.read().await?;
        let staged = match backups.stage(id).await {
            Err(RecoveryError::Load(LoadError::Corrupt {
                path,
                cause: BackupError::Foreign,
            })) => {
                let tables = rt::unblock(move || read_foreign(&path)).await;
                backups.stage_tables(id, tables.map_err(respond::error)?)?
            }
            staged => staged?,
        };
        let review = self
            .review_restore(&tables, &staged, rehearsed.is_some())
            .await;
        let review = review.inspect_err(|_| drop(backups.unload()))?;
        backups.set_staged_record(review.record)?;
        let mut notes = unknown(&tables, &self.scheduler.view(), &staged);
        let mut warnings = self.unreadable_secrets(&staged);
        warnings.extend(backups.missing_files(&staged).await);
        warnings.extend(review.notes);
        if notes.is_empty() && !warnings.is_empty() {
            // The client prints this only for a response without messages.
            notes.push("No running task will be killed.".to_owned());
        }
        notes.append(&mut warnings);
        Ok(respond::with(ResponseCode::Ok, notes))
    }

    pub(super) fn query_recovery(&self, args: &QueryRecovery) -> respond::Listing {
        let query = task_query(args.query.as_ref())?;
        let tasks = self.backups()?.staged_tasks(&query)?;
        let rows = Rows::new(tasks, |task| convert::scheduled_task_to_wire(task));
        let empty = QueryRecoveryResult::default();
        Ok((ResponseResult::QueryRecoveryResult(empty), rows))
    }

    pub(super) fn delete_recovery_tasks(&self, args: &DeleteRecoveryTasks) -> ReadResult {
        let query: TaskQuery = task_query(args.query.as_ref())?;
        let backups = self.backups()?;
        let staged = backups.staged()?;
        if query == TaskQuery::default() {
            let message = "The query is empty and would delete all tasks of the backup.";
            return Err(respond::error(message));
        }
        let is_missing = |id: &&TaskId| staged.task(id).is_none();
        let missing: Vec<&TaskId> = query.task_ids.iter().filter(is_missing).collect();
        if !missing.is_empty() {
            return Err(nothing_deleted(&missing));
        }
        if query.run(&staged).is_empty() {
            return Err(respond::error("The loaded backup has no such task."));
        }
        drop(staged);
        backups.delete_staged(&query)?;
        Ok(ok())
    }

    /// COMPAT: succeeds with a message even if no backup is loaded.
    pub(super) fn unload_recovery(&self) -> ReadResult {
        let unloaded = self.backups()?.unload();
        let none = || RecoveryError::NotStaged.to_string();
        let message = unloaded.is_none().then(none);
        Ok(respond::with(ResponseCode::Ok, message))
    }

    /// Replaces all state with the staged backup.
    ///
    /// A retry reaches another leader or a restarted scheduler, where nothing is staged. It gets the original reply,
    /// which the restore has stored.
    pub(super) async fn commit_recovery(&self, origin: Origin<'_>) -> Handled {
        let staged = self.backups().and_then(|backups| Ok(backups.staged()?));
        let tables = match staged {
            Ok(tables) => tables,
            Err(rejection) => {
                let tables = self.scheduler.tables();
                let known = origin
                    .request_id
                    .and_then(|request| tables.cached_reply(request));
                return Ok(respond::replied(known.ok_or(rejection)?.reply.clone()).into());
            }
        };
        self.backups()?.replicate_staged().await?;
        // The former cluster may have returned since the backup was staged.
        self.review_restore(&self.scheduler.tables(), &tables, tables.is_rehearsal())
            .await?;
        log::warn!(
            "committing a recovery: replacing all state with a backup of {} tasks",
            tables.task_count()
        );
        let command = AdminCommand::Restore(Restored(tables));
        // ORDER: before the command, because the scheduler exits after it.
        self.backups()?.remove_uploads().await;
        self.admin(origin, command).await
    }
}
