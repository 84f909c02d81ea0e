//! Undoes a restore, using the previous directories that the restore has renamed to `NAME.before-TIME`.

use super::Plan;
use super::scope::{Scope, is_lost};
use super::tasks::Restore;
use crate::admin::cluster::quoted;
use crate::args::{DataRestore, DataTarget};
use crate::exit::{CommandError, Outcome};
use crate::plan::current::{data_directories, job_of};
use crate::session::Session;
use crate::timeouts;
use aurora_model::Incoming;
use aurora_thrift::api::{DataOrigin, DataStatus, ListData};
use jiff::civil::DateTime;
use jiff::tz::Offset;
use std::collections::BTreeSet;

/// A name of replaced data: `NAME.before-TIME` for one directory, or `before-TIME` for all directories that were
/// replaced at or after that time.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplacedName<'a> {
    /// The directory's name before it was replaced.
    name: Option<&'a str>,
    /// `before-TIME`.
    suffix: &'a str,
    time_ms: i64,
}

impl<'a> ReplacedName<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let name = text.rsplit_once(Incoming::REPLACED_INFIX).map(|it| it.0);
        let suffix = &text[name.map_or(0, |it| it.len() + 1)..];
        let time = suffix.strip_prefix(&Incoming::REPLACED_INFIX[1..])?;
        let time = DateTime::strptime(Incoming::REPLACED_TIME, time).ok()?;
        Some(Self {
            name,
            suffix,
            time_ms: Offset::UTC.to_timestamp(time).ok()?.as_millisecond(),
        })
    }

    pub(super) fn of(args: &'a DataRestore) -> Option<Self> {
        Self::parse(args.from.as_deref()?)
    }

    fn of_directory(directory: &'a DataStatus) -> Option<Self> {
        Self::parse(directory.name.as_deref()?).filter(|it| it.name.is_some())
    }

    fn includes(&self, found: &Self) -> bool {
        match self.name {
            Some(_) => (self.name, self.time_ms) == (found.name, found.time_ms),
            None => self.time_ms <= found.time_ms,
        }
    }

    /// Prints and returns a restore for each replaced directory that this name selects.
    pub(super) fn plan<'s>(
        &self,
        session: &mut Session<'_, '_>,
        scope: &'s Scope,
        args: &DataRestore,
    ) -> Outcome<Vec<Restore<'s>>> {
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
        let mut planned = Vec::new();
        for owner in scope.deployed.iter().filter(|it| scope.is_selected(it)) {
            let mut taken = BTreeSet::new();
            // The listing is ordered by name, so the earliest replaced version of each directory comes first.
            for directory in scope.directories_of(owner) {
                let instance = directory.instance;
                let Some(found) = ReplacedName::of_directory(directory) else {
                    continue;
                };
                let name = found.name.unwrap_or_default();
                let is_wanted =
                    self.includes(&found) && args.instance().is_none_or(|it| it == instance);
                if !is_wanted || !taken.insert((instance, name)) {
                    continue;
                }
                let kept = format!("{name}.{}", found.suffix);
                session.ctx.print(&format!(
                    "'{name}' of {}/{instance}: the directory {kept}",
                    owner.key
                ));
                let mut restore = Restore::new(owner, instance, vec![name.to_owned()], args);
                restore.request.filled.push(name.to_owned());
                restore.request.returning = Some(kept);
                restore.request.origins.push(DataOrigin {
                    name: Some(name.to_owned()),
                    identity: 0,
                    time_ms: found.time_ms,
                });
                restore.needs_backup = true;
                planned.push(restore);
            }
        }
        if planned.is_empty() {
            let given = args.from.as_deref().unwrap_or_default();
            return Err(CommandError::parameter(format!(
                "The job has no directory '{given}'; see 'aurora data list'."
            )));
        }
        Ok(planned)
    }
}

/// Returns the arguments that select the restored jobs again, with one item for each undo command.
fn undo_targets(restores: &[&Restore<'_>], args: &DataRestore) -> BTreeSet<String> {
    if let Some(DataTarget::File(path)) = &args.target {
        let mut words = vec![path.clone()];
        words.extend(
            args.environment
                .iter()
                .map(|it| format!("--environment={it}")),
        );
        words.extend(
            args.bind
                .iter()
                .map(|it| format!("--bind={}={}", it.name, it.value)),
        );
        return [Vec::from_iter(words.iter().map(|it| quoted(it))).join(" ")].into();
    }
    let instance = args
        .instance()
        .map(|it| format!("/{it}"))
        .unwrap_or_default();
    restores
        .iter()
        .map(|it| format!("{}{instance}", it.owner.key))
        .collect()
}

/// Prints the command that brings back the directories which restores have set aside.
pub(super) fn print_undo(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    done: &[Plan<'_>],
    args: &DataRestore,
) {
    let mut restores = Vec::from_iter(done.iter().map(|(it, _)| it));
    restores.retain(|it| {
        scope
            .data_directory_before_restore(it)
            .is_some_and(|it| !is_lost(it))
    });
    let Some(first) = restores.first() else {
        return;
    };
    let time = session.ctx.time();
    let deadline = time.now() + timeouts::REPLACED_DATA_REPORT;
    let earliest = loop {
        let listed = data_directories(session, &first.owner.key.cluster, ListData::default())
            .unwrap_or_default();
        let found = Vec::from_iter(
            restores
                .iter()
                .filter_map(|it| first_replaced_suffix(scope, it, &listed)),
        );
        // A restore does not keep an empty directory, so some `before-TIME` directories may never appear.
        if found.len() == restores.len() || time.now() >= deadline {
            break found.into_iter().min().map(str::to_owned);
        }
        time.sleep(timeouts::DATA_POLL_INTERVAL);
    };
    let mut line = "'aurora data list' shows what was replaced.".to_owned();
    if let Some(suffix) = earliest {
        let command = |target| format!("aurora data restore {target} --from={suffix}");
        let undo =
            Vec::from_iter(undo_targets(&restores, args).into_iter().map(command)).join("; ");
        line += &format!(" To undo the restore, run: {undo}");
        session.ctx.report("undo", undo);
    }
    session.ctx.print(&line);
}

/// Returns `before-TIME` of the first directory among `listed` that a restore has set aside.
fn first_replaced_suffix<'l>(
    scope: &Scope,
    restore: &Restore<'_>,
    listed: &'l [DataStatus],
) -> Option<&'l str> {
    let job = &restore.owner.key.job;
    let instance = restore.request.instance;
    let is_new = |found: &&DataStatus| {
        let is_own = job_of(found).as_ref() == Some(job) && found.instance == instance;
        is_own
            && found
                .name
                .iter()
                .all(|it| scope.find_data_directory(job, instance, it).is_none())
    };
    let replaced = listed
        .iter()
        .filter(is_new)
        .filter_map(ReplacedName::of_directory);
    replaced.map(|it| it.suffix).min()
}
