//! Where a restore takes its data from: the job's own backups, another job's, or that job's idle directories.

use super::jobs::Job;
use super::scope::{Scope, is_lost};
use super::tasks::Restore;
use crate::args::DataRestore;
use crate::exit::{CommandError, Outcome};
use crate::session::Session;
use aurora_base::clock::Timestamp;
use aurora_model::JobKey;
use aurora_restic::SavedCopy;
use aurora_thrift::api::{DataOrigin, DataStatus, JobState};

/// Parses `[ENV/]NAME[/INSTANCE]`. The job need not exist any more.
fn parse_job(text: &str, owner: &JobKey, instance: i32) -> Outcome<(JobKey, i32)> {
    let mut parts = Vec::from_iter(text.split('/'));
    let number = parts[1..].last().and_then(|it| it.parse::<u16>().ok());
    parts.truncate(parts.len() - usize::from(number.is_some()));
    let key = match parts[..] {
        [name] => owner.sibling(name),
        [environment, name] => JobKey::new(owner.role(), environment, name).ok(),
        [role, environment, name] | [_, role, environment, name] if role == owner.role() => {
            JobKey::new(role, environment, name).ok()
        }
        _ => None,
    };
    let invalid = || {
        CommandError::usage(format!(
            "--from: expected a job of the role {} as [ENV/]NAME[/INSTANCE], or replaced data as [NAME.]before-TIME",
            owner.role()
        ))
    };
    Ok((key.ok_or_else(invalid)?, number.map_or(instance, i32::from)))
}

/// Lists backups with the latest value of the repository's secret, which may be a correction. Falls back to the
/// deployed value: if the latest value was never deployed, only the previous repository may have backups.
fn list_backups(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    restore: &mut Restore<'_>,
    job: &Job,
    source: Option<&str>,
) -> Outcome<Vec<SavedCopy>> {
    let copies = restore.list(session, job, source);
    let is_changed = scope
        .directories_of(restore.owner)
        .any(|it| it.is_backup_changed == Some(true));
    if !is_changed || job.loaded.is_some() || copies.as_ref().is_ok_and(|it| !it.is_empty()) {
        return copies;
    }
    let key = &job.key;
    session.ctx.warn(&format!(
        "Found no backup. In case its secret has changed, trying the value that {key} was deployed with."
    ));
    restore.with_old_secret.push(key.clone());
    restore.list(session, job, source).or(copies)
}

/// Returns the backups from which the directory `name` can be restored. `job` is its backup job.
pub(super) fn restorable_backups(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    restore: &mut Restore<'_>,
    (name, job): (&String, &Job),
    args: &DataRestore,
) -> Outcome<Vec<SavedCopy>> {
    let Some(from) = &args.from else {
        return list_backups(session, scope, restore, job, None);
    };
    let (source, instance) = parse_job(from, &restore.owner.key.job, restore.request.instance)?;
    restore.is_from_other_environment = source.environment() != restore.owner.key.job.environment();
    let key = format!("{source}/{instance}/{name}");
    let mut copies = list_backups(session, scope, restore, job, Some(&key))?;
    let current = scope.find_data_directory(&source, instance, name);
    let series = current.and_then(|it| it.identity.as_deref());
    let origin = current
        .and_then(|it| it.origin.as_ref())
        .map(|it| aurora_model::DataOrigin {
            id: it.identity.cast_unsigned(),
            time: Timestamp(it.time_ms),
        });
    for copy in &mut copies {
        copy.is_of_pinned = series.is_some_and(|it| copy.belongs_to(it, origin));
    }
    Ok(copies)
}

/// The error for a directory of which [`restorable_backups`] has found none.
pub(super) fn no_backup_error(
    restore: &Restore<'_>,
    job: &Job,
    name: &str,
    args: &DataRestore,
) -> CommandError {
    let Some(from) = &args.from else {
        return CommandError::failure(format!("The repository has no backup of '{name}'."));
    };
    match parse_job(from, &restore.owner.key.job, restore.request.instance) {
        Ok((source, instance)) => CommandError::failure(format!(
            "The repository of {} has no backup of {source}/{instance}/{name}. Both jobs need the same repository, \
             and the same name for the directory.",
            job.key
        )),
        Err(error) => error,
    }
}

/// Returns why the directories `found` of the job `source` cannot be copied for `owner`.
fn why_not_copyable(
    scope: &Scope,
    owner: &Job,
    source: &JobKey,
    found: &[&DataStatus],
    args: &DataRestore,
) -> Option<String> {
    // Environments isolate data: staging must not access production's directories.
    if source.environment() != owner.key.job.environment() {
        return Some("it is in another environment".to_owned());
    }
    if args.at.is_some() || args.list || *source == owner.key.job {
        return Some("the command asks for a backup".to_owned());
    }
    let Some(first) = found.first() else {
        return Some("it has no directory of that name any more".to_owned());
    };
    let mut users = Vec::new();
    for job in &scope.deployed {
        let shares = job
            .runtime
            .shared_data()
            .any(|(name, _)| name == source.name());
        let is_user = job.key.job == *source || shares && job.runtime.backup.is_none();
        if is_user && job.state == Some(JobState::Active) {
            users.push(job.key.job.name());
        }
    }
    if !users.is_empty() {
        return Some(format!(
            "its directories are in use. To copy those instead, first stop {}",
            users.join(" and ")
        ));
    }
    if found.iter().any(|it| is_lost(it)) || args.host.is_some() && args.host != first.host {
        return Some("its directories are lost, or on another host".to_owned());
    }
    None
}

/// Plans a copy of the directories of the job in `--from`, if they are idle. Prints which source is used.
pub(super) fn plan_copies<'s>(
    session: &mut Session<'_, '_>,
    scope: &'s Scope,
    args: &DataRestore,
) -> Outcome<Option<Vec<Restore<'s>>>> {
    let (Some(from), Some(owner)) = (
        &args.from,
        scope.jobs().iter().find(|it| scope.is_selected(it)),
    ) else {
        return Ok(None);
    };
    let mut planned = Vec::new();
    let mut lines = Vec::new();
    for instance in scope.instances(owner, args) {
        let (source, number) = parse_job(from, &owner.key.job, instance)?;
        let names = owner
            .runtime
            .own_data()
            .filter(|name| args.name.iter().all(|it| it == *name));
        let found =
            Vec::from_iter(names.filter_map(|it| scope.find_data_directory(&source, number, it)));
        // An instance that the old job never had stays as it is.
        if found.is_empty() && !planned.is_empty() {
            continue;
        }
        if let Some(reason) = why_not_copyable(scope, owner, &source, &found, args) {
            session
                .ctx
                .print(&format!("Using the backups of {source}, because {reason}."));
            return Ok(None);
        }
        let names = Vec::from_iter(found.iter().filter_map(|it| it.name.clone()));
        let mut restore = Restore::new(owner, instance, names.clone(), args);
        restore.needs_backup = true;
        restore.request.filled = names;
        restore.request.host.clone_from(&found[0].host);
        restore.request.source_job = Some(source.name().to_owned());
        restore.request.source_instance = Some(number);
        for directory in found {
            let changed_ms = directory.copy.as_ref().and_then(|it| it.changed_ms);
            restore.request.origins.push(DataOrigin {
                name: directory.name.clone(),
                identity: 0,
                time_ms: changed_ms.unwrap_or_default(),
            });
            let place = super::describe::directories(&restore, &Vec::from_iter(&directory.name));
            lines.push(format!(
                "{place}: a copy of the current directory of {source}/{number}"
            ));
        }
        planned.push(restore);
    }
    session.ctx.print_lines(lines);
    Ok((!planned.is_empty()).then_some(planned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_is_a_job_of_the_role() {
        let owner = JobKey::new("shop", "test", "spare").unwrap();
        for (text, expected) in [
            ("db", Some("shop/test/db 2")),
            ("db/0", Some("shop/test/db 0")),
            ("7", Some("shop/test/7 2")),
            ("prod/db", Some("shop/prod/db 2")),
            ("local/shop/prod/db/1", Some("shop/prod/db 1")),
            ("blog/prod/db", None),
            ("", None),
        ] {
            let found = parse_job(text, &owner, 2)
                .ok()
                .map(|(job, instance)| format!("{job} {instance}"));
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }
}
