//! Snapshots, backups and their recovery.

use super::command::ParsedCommand;
use super::{Admin, AdminResult, fail};
use crate::context::Context;
use crate::exit::CommandError;
use crate::transport::scheduler::Retry;
use aurora_thrift::api::{ACTIVE_STATES, TaskQuery};
use aurora_thrift::api::{ListBackupsResult, QueryRecoveryResult, ScheduledTask};
use aurora_thrift::service::{
    DeleteRecoveryTasks, NoArguments, QueryRecovery, Request, StageRecovery,
};
use std::time::Duration;

fn plain(admin: &mut Admin<'_, '_>, request: &Request) -> AdminResult {
    admin.call(request, Retry::ById).map(|_| ())
}

pub(super) fn backup_now(admin: &mut Admin<'_, '_>) -> AdminResult {
    plain(admin, &Request::PerformBackup(Box::new(NoArguments)))
}

pub(super) fn snapshot(admin: &mut Admin<'_, '_>) -> AdminResult {
    plain(admin, &Request::Snapshot(Box::new(NoArguments)))
}

pub(super) fn commit(admin: &mut Admin<'_, '_>) -> AdminResult {
    plain(admin, &Request::CommitRecovery(Box::new(NoArguments)))
}

pub(super) fn unload(admin: &mut Admin<'_, '_>) -> AdminResult {
    plain(admin, &Request::UnloadRecovery(Box::new(NoArguments)))
}

pub(super) fn list_backups(admin: &mut Admin<'_, '_>) -> AdminResult {
    let request = Request::ListBackups(Box::new(NoArguments));
    let ListBackupsResult { mut backups } = admin.query(&request)?.unwrap_or_default();
    backups.sort();
    admin.print(&format!("{} available backups:", backups.len()));
    for backup in backups {
        admin.print(&backup);
    }
    Ok(())
}

pub(super) fn stage(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> AdminResult {
    let request = Request::StageRecovery(Box::new(StageRecovery {
        backup_id: Some(given.word(1).to_owned()),
        rehearsal_backup_id: None,
    }));
    plain(admin, &request)
}

/// Stages a backup, shows its effect, prompts for confirmation and commits it.
pub(super) fn restore(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> AdminResult {
    let backup_id = given.word(1).to_owned();
    let stage = Request::StageRecovery(Box::new(StageRecovery {
        backup_id: Some(backup_id.clone()),
        rehearsal_backup_id: None,
    }));
    let staged = admin.call_for_response(&stage, Retry::ById)?;
    let tasks = staged_tasks(admin)?.len();
    admin.print(&format!(
        "{backup_id} has {tasks} active task(s). Those that are still running are kept; the others are \
         restarted. All changes made after the backup are lost."
    ));
    let unknown: Vec<String> = staged
        .details
        .into_iter()
        .filter_map(|it| it.message)
        .collect();
    if unknown.is_empty() {
        admin.print("No running task will be killed.")
    } else {
        unknown.iter().for_each(|line| admin.print(line))
    }
    if !given.is_on("yes") {
        let reason = match is_confirmed(admin) {
            Some(true) => None,
            Some(false) => Some("nothing was changed"),
            None => {
                Some("no confirmation received, nothing was changed; pass --yes to skip the prompt")
            }
        };
        if let Some(reason) = reason {
            unload(admin)?;
            return Err(fail(reason));
        }
    }
    commit(admin)?;
    admin.print("The backup is committed to the log. The scheduler is exiting; waiting for the next leader.");
    let running = wait_for_leader(admin)?;
    admin.print(&format!(
        "Restored. The scheduler is available again, with {running} active task(s)."
    ));
    Ok(())
}

/// Maximum number of prompts while the input is neither yes nor no.
const PROMPTS_MAX: usize = 3;

/// Prompts for confirmation. Returns `None` if there is no input.
fn is_confirmed(admin: &mut Admin<'_, '_>) -> Option<bool> {
    for _ in 0..PROMPTS_MAX {
        let response = admin.session.ctx.prompt("Restore it? [y/N]")?;
        if let Some(answer) = Context::parse_answer(&response) {
            return Some(answer);
        }
        admin.print("Please answer y or n.");
    }
    Some(false)
}

/// Waits until a scheduler has started from the backup. Returns the number of its active tasks.
fn wait_for_leader(admin: &mut Admin<'_, '_>) -> Result<usize, CommandError> {
    // The old leader is exiting, but its port may stay open for a moment.
    admin.session.ctx.time().sleep(Duration::from_millis(500));
    match admin.tasks_in(ACTIVE_STATES) {
        Ok(tasks) => Ok(tasks.len()),
        Err(error) => Err(fail(format!(
            "the backup is committed to the log, but no scheduler is available yet; restart the schedulers if no \
             supervisor does, and they will load it. {}",
            error.message
        ))),
    }
}

fn staged_tasks(admin: &mut Admin<'_, '_>) -> Result<Vec<ScheduledTask>, CommandError> {
    let query = Some(TaskQuery {
        statuses: ACTIVE_STATES.to_vec(),
        ..TaskQuery::default()
    });
    let request = Request::QueryRecovery(Box::new(QueryRecovery { query }));
    let found: QueryRecoveryResult = admin.query(&request)?.unwrap_or_default();
    Ok(found.tasks)
}

pub(super) fn print_tasks(admin: &mut Admin<'_, '_>) -> AdminResult {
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

pub(super) fn delete_tasks(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> AdminResult {
    let ids = given.word(1).split(',').filter(|id| !id.is_empty());
    let request = Request::DeleteRecoveryTasks(Box::new(DeleteRecoveryTasks {
        query: Some(TaskQuery {
            task_ids: ids.map(str::to_owned).collect(),
            ..TaskQuery::default()
        }),
    }));
    plain(admin, &request)
}
