//! The values of `--from`: another job's backups, or a directory that was set aside.

use super::jobs::Job;
use super::scope::Scope;
use super::tasks::Restore;
use crate::args::DataRestore;
use crate::exit::{CommandError, Outcome};
use crate::plan::current::job_of;
use crate::session::Session;
use aurora_model::{Incoming, JobKey};
use aurora_restic::SavedCopy;
use aurora_thrift::api::DataOrigin;
use jiff::civil::DateTime;
use jiff::tz::Offset;

/// A directory whose content a restore or a move has replaced.
pub(super) struct Replaced<'a> {
    /// Its present name, and the one that it had.
    kept: &'a str,
    name: &'a str,
    time_ms: i64,
}

impl<'a> Replaced<'a> {
    pub(super) fn of(args: &'a DataRestore) -> Option<Self> {
        let kept = args.from.as_deref()?;
        let (name, time) = kept.rsplit_once(Incoming::REPLACED_INFIX)?;
        let time =
            Offset::UTC.to_timestamp(DateTime::strptime(Incoming::REPLACED_TIME, time).ok()?);
        let time_ms = time.ok()?.as_millisecond();
        Some(Self {
            kept,
            name,
            time_ms,
        })
    }

    /// Prints and returns a restore for each selected instance that has the directory.
    pub(super) fn plan<'s>(
        &self,
        session: &mut Session<'_, '_>,
        scope: &'s Scope,
        args: &DataRestore,
    ) -> Outcome<Vec<Restore<'s>>> {
        let Self {
            kept,
            name,
            time_ms,
        } = *self;
        if args.at.is_some()
            || args.host.is_some()
            || args.name.is_some()
            || args.file.is_some()
            || args.list
        {
            return Err(CommandError::usage(
                "With a directory, --from takes none of --at, --file, --host, --list and --name",
            ));
        }
        let missing = || {
            CommandError::parameter(format!(
                "The job has no directory '{kept}'; see 'aurora data list'."
            ))
        };
        let is_target = |job: &&Job| scope.target.as_ref() == Some(&job.key);
        let owner = scope.deployed.iter().find(is_target).ok_or_else(missing)?;
        let only = args.target.as_ref().and_then(|it| it.instance);
        let mut planned = Vec::new();
        for found in scope.directories_of(owner) {
            let instance = found.instance;
            if found.name.as_deref() != Some(kept)
                || only.is_some_and(|it| it.cast_signed() != instance)
            {
                continue;
            }
            session.ctx.print(&format!(
                "'{name}' of {}/{instance}: the directory {kept}",
                owner.key
            ));
            let mut restore = Restore::new(owner, instance, vec![name.to_owned()], args);
            restore.request.filled.push(name.to_owned());
            restore.request.returning = Some(kept.to_owned());
            restore.request.origins.push(DataOrigin {
                name: Some(name.to_owned()),
                identity: 0,
                time_ms,
            });
            let is_backup = |job: &&Job| job.directory_of(&owner.key).is_some_and(|it| it == name);
            restore
                .outdated
                .extend(scope.deployed.iter().filter(is_backup));
            planned.push(restore);
        }
        if planned.is_empty() {
            return Err(missing());
        }
        Ok(planned)
    }
}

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
            "--from: expected a job of the role {} as [ENV/]NAME[/INSTANCE], or a directory as NAME.before-TIME",
            owner.role()
        ))
    };
    Ok((key.ok_or_else(invalid)?, number.map_or(instance, i32::from)))
}

/// Prefers the latest value of the repository's secret, which may be a correction. If that was never deployed, the
/// backups may only be where the previous value leads.
fn list(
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
pub(super) fn copies(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    restore: &mut Restore<'_>,
    (name, job): (&String, &Job),
    args: &DataRestore,
) -> Outcome<Vec<SavedCopy>> {
    let Some(from) = &args.from else {
        return list(session, scope, restore, job, None);
    };
    let (source, instance) = parse_job(from, &restore.owner.key.job, restore.request.instance)?;
    restore.is_from_other_environment = source.environment() != restore.owner.key.job.environment();
    let key = format!("{source}/{instance}/{name}");
    let mut copies = list(session, scope, restore, job, Some(&key))?;
    if copies.is_empty() {
        return Err(CommandError::failure(format!(
            "The repository of {} has no backup of {key}. Both jobs need the same repository, and the same name for \
             the directory.",
            job.key
        )));
    }
    let mut directories = scope.directories.iter();
    let current = directories.find(|it| {
        (job_of(it).as_ref(), it.instance, it.name.as_ref())
            == (Some(&source), instance, Some(name))
    });
    for copy in &mut copies {
        copy.is_of_pinned = current.is_some_and(|it| it.identity == copy.series);
    }
    Ok(copies)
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
