//! Snapshots, backups and their recovery.

use super::Admin;
use super::command::ParsedCommand;
use crate::exit::Outcome;
use crate::restore::Restore;
use crate::transport::scheduler::Retry;
use aurora_thrift::api::{ACTIVE_STATES, TaskQuery};
use aurora_thrift::api::{ListBackupsResult, QueryRecoveryResult, ScheduledTask};
use aurora_thrift::service::{
    DeleteRecoveryTasks, NoArguments, QueryRecovery, Request, StageRecovery,
};

fn plain(admin: &mut Admin<'_, '_>, request: &Request) -> Outcome<()> {
    admin.call(request, Retry::ById).map(|_| ())
}

pub(super) fn backup_now(admin: &mut Admin<'_, '_>) -> Outcome<()> {
    plain(admin, &Request::PerformBackup(Box::new(NoArguments)))
}

pub(super) fn snapshot(admin: &mut Admin<'_, '_>) -> Outcome<()> {
    plain(admin, &Request::Snapshot(Box::new(NoArguments)))
}

pub(super) fn commit(admin: &mut Admin<'_, '_>) -> Outcome<()> {
    plain(admin, &Request::CommitRecovery(Box::new(NoArguments)))
}

pub(super) fn unload(admin: &mut Admin<'_, '_>) -> Outcome<()> {
    plain(admin, &Request::UnloadRecovery(Box::new(NoArguments)))
}

pub(super) fn list_backups(admin: &mut Admin<'_, '_>) -> Outcome<()> {
    let request = Request::ListBackups(Box::new(NoArguments));
    let ListBackupsResult { mut backups } = admin.query(&request)?.unwrap_or_default();
    backups.sort();
    admin.print(&format!("{} available backups:", backups.len()));
    for backup in backups {
        admin.print(&backup);
    }
    Ok(())
}

pub(super) fn stage(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let request = Request::StageRecovery(Box::new(StageRecovery {
        backup_id: Some(given.word(1).to_owned()),
        rehearsal_backup_id: None,
    }));
    plain(admin, &request)
}

/// Stages a backup, shows its effect, prompts for confirmation and commits it.
pub(super) fn restore(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let (cluster, backup_id) = (given.word(0), given.word(1));
    let restore = Restore {
        cluster,
        backup_id,
        is_rehearsal: false,
        skips_prompt: given.is_on("yes"),
    };
    let notes = restore.stage(&mut admin.session)?;
    let tasks = staged_tasks(admin)?.len();
    let mut effects = vec![format!(
        "{backup_id} has {tasks} active task(s). Those that are still running are kept; the others are \
         restarted. All changes made after the backup are lost."
    )];
    if notes.is_empty() {
        effects.push("No running task will be killed.".to_owned());
    }
    effects.extend(notes);
    restore.complete(&mut admin.session, &effects)?;
    let running = admin.tasks_in(ACTIVE_STATES)?.len();
    admin.print(&format!(
        "Restored. The scheduler is available again, with {running} active task(s)."
    ));
    Ok(())
}

fn staged_tasks(admin: &mut Admin<'_, '_>) -> Outcome<Vec<ScheduledTask>> {
    let query = Some(TaskQuery {
        statuses: ACTIVE_STATES.to_vec(),
        ..TaskQuery::default()
    });
    let request = Request::QueryRecovery(Box::new(QueryRecovery { query }));
    let found: QueryRecoveryResult = admin.query(&request)?.unwrap_or_default();
    Ok(found.tasks)
}

pub(super) fn print_tasks(admin: &mut Admin<'_, '_>) -> Outcome<()> {
    let tasks = staged_tasks(admin)?;
    admin.info("Role\tJob\tShard\tStatus\tTask ID");
    for task in tasks {
        let status = task.status.map_or("", |status| status.name());
        let assigned = task.assigned_task.unwrap_or_default();
        let job = assigned
            .task
            .and_then(|config| config.job)
            .unwrap_or_default();
        admin.info(&format!(
            "{}\t{}\t{}\t{status}\t{}",
            job.role.unwrap_or_default(),
            job.name.unwrap_or_default(),
            assigned.instance_id,
            assigned.task_id.unwrap_or_default()
        ));
    }
    Ok(())
}

pub(super) fn delete_tasks(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let ids = given.word(1).split(',').filter(|id| !id.is_empty());
    let request = Request::DeleteRecoveryTasks(Box::new(DeleteRecoveryTasks {
        query: Some(TaskQuery {
            task_ids: ids.map(str::to_owned).collect(),
            ..TaskQuery::default()
        }),
    }));
    plain(admin, &request)
}
