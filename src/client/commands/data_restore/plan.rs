//! Plans restores from backups: reads the repositories, and prints the rounds or the chosen copies.

use super::choice::{RoundSelection, assign_rounds, round_time_ms};
use super::jobs::Job;
use super::scope::{Scope, Wanted};
use super::tasks::{Part, Restore};
use super::{Plan, describe, not_restored, source};
use crate::args::DataRestore;
use crate::commands::logs::instant_of;
use crate::exit::{CommandError, Outcome};
use crate::session::Session;
use aurora_base::format;
use aurora_restic::SavedCopy;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

struct Directory<'a> {
    name: &'a String,
    /// The job that backs up this directory.
    job: &'a Job,
    /// The directory's backups, oldest first.
    copies: Vec<SavedCopy>,
}

impl Directory<'_> {
    fn allows_changes(&self) -> bool {
        self.job.runtime.backup.iter().any(|it| it.allows_changes)
    }
}

struct Instance<'a> {
    restore: Restore<'a>,
    directories: Vec<Directory<'a>>,
}

struct Planner<'a, 'r> {
    scope: &'a Scope,
    args: &'r DataRestore,
    planned: Vec<Plan<'a>>,
    failures: Vec<String>,
    shown: Vec<Value>,
}

/// Returns the restores, and the failures.
pub(super) fn from_backups<'a>(
    session: &mut Session<'_, '_>,
    scope: &'a Scope,
    args: &DataRestore,
) -> Outcome<(Vec<Plan<'a>>, Vec<String>)> {
    let at = args.at.map(|it| instant_of(it, session.ctx)).transpose()?;
    let wanted = scope.select(args);
    for line in scope.unrecoverable(&wanted) {
        session.ctx.warn(&line);
    }
    scope.check(&wanted, args)?;
    let mut planner = Planner {
        scope,
        args,
        planned: Vec::new(),
        failures: Vec::new(),
        shown: Vec::new(),
    };
    let mut applications: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for wanted in &wanted {
        match planner.read_instance_backups(session, wanted) {
            Ok(found) => applications
                .entry(wanted.owner.application())
                .or_default()
                .push(found),
            Err(error) => {
                planner
                    .failures
                    .push(not_restored(wanted.owner, wanted.instance, &error))
            }
        }
    }
    for mut instances in applications.into_values() {
        let directories = instances.iter_mut().flat_map(|it| &mut it.directories);
        assign_rounds(directories.map(|it| &mut it.copies));
        if args.list {
            planner.print_rounds(session, instances);
        } else {
            planner.choose_round(session, instances, at);
        }
    }
    session.ctx.report("backups", planner.shown);
    Ok((planner.planned, planner.failures))
}

impl<'a> Planner<'a, '_> {
    fn read_instance_backups(
        &mut self,
        session: &mut Session<'_, '_>,
        wanted: &Wanted<'a>,
    ) -> Outcome<Instance<'a>> {
        let names = wanted.backups.keys().map(|it| (*it).clone()).collect();
        let mut restore = Restore::new(wanted.owner, wanted.instance, names, self.args);
        let mut directories = Vec::new();
        for (name, job) in wanted.backups.clone() {
            let copies = source::restorable_backups(
                session,
                self.scope,
                &mut restore,
                (name, job),
                self.args,
            )?;
            directories.push(Directory { name, job, copies });
        }
        for Directory { name, job, .. } in directories.iter().filter(|it| it.copies.is_empty()) {
            let mut error = source::no_backup_error(&restore, job, name, self.args);
            if self.args.list {
                self.failures
                    .push(not_restored(wanted.owner, wanted.instance, &error));
                continue;
            }
            if directories.iter().any(|it| !it.copies.is_empty()) {
                error.message += " To restore another directory without it, pass --name.";
            }
            return Err(error);
        }
        Ok(Instance {
            restore,
            directories,
        })
    }

    /// Prints a line for each backup round of an application.
    fn print_rounds(&mut self, session: &mut Session<'_, '_>, mut instances: Vec<Instance<'a>>) {
        for Instance {
            restore,
            directories,
        } in &mut instances
        {
            for Directory { name, job, copies } in directories {
                restore.fetch_sizes(session, job, copies);
                self.shown
                    .extend(copies.iter().map(|it| describe::to_json(restore, name, it)));
            }
        }
        let mut rounds = Vec::from_iter(all_copies(&instances).into_iter().map(round_time_ms));
        rounds.sort_unstable();
        rounds.dedup();
        for round_ms in rounds {
            let mut places = Vec::new();
            let mut copies = Vec::new();
            for Instance {
                restore,
                directories,
            } in &instances
            {
                let mut names = Vec::new();
                for directory in directories {
                    let own = directory
                        .copies
                        .iter()
                        .filter(|it| round_time_ms(it) == round_ms);
                    if let Some(best) =
                        own.max_by_key(|it| it.is_consistent || directory.allows_changes())
                    {
                        names.push(directory.name);
                        copies.push(best);
                    }
                }
                if !names.is_empty() {
                    places.push(describe::directories(restore, &names));
                }
            }
            let round = describe::round(session, &copies);
            session
                .ctx
                .print(&format!("{}: backup of {round}", places.join("; ")));
        }
    }

    /// Plans the restore of an application, and warns about directories whose backup is from another round.
    fn choose_round(
        &mut self,
        session: &mut Session<'_, '_>,
        instances: Vec<Instance<'a>>,
        at: Option<i64>,
    ) {
        let selection = RoundSelection::new(&all_copies(&instances), at);
        let first = self.planned.len();
        for Instance {
            mut restore,
            directories,
        } in instances
        {
            let parts = directories
                .iter()
                .map(|it| self.choose_copy(session, &mut restore, it, &selection));
            match parts.collect() {
                Ok(parts) => self.planned.push((restore, parts)),
                Err(error) => self.failures.push(not_restored(
                    restore.owner,
                    restore.request.instance,
                    &error,
                )),
            }
        }
        let planned = &self.planned[first..];
        let round_ms = match selection {
            RoundSelection::Round { round_ms, .. } => round_ms,
            RoundSelection::Latest(_) => {
                let parts = planned.iter().flat_map(|(_, parts)| parts);
                parts
                    .map(|it| round_time_ms(&it.copy))
                    .max()
                    .unwrap_or_default()
            }
        };
        for (restore, parts) in planned {
            for part in parts
                .iter()
                .filter(|it| round_time_ms(&it.copy) != round_ms)
            {
                warn_about_other_round(session, restore, part, round_ms);
            }
        }
    }

    /// Chooses and prints the copy of one directory.
    fn choose_copy(
        &mut self,
        session: &mut Session<'_, '_>,
        restore: &mut Restore<'a>,
        directory: &Directory<'a>,
        selection: &RoundSelection,
    ) -> Outcome<Part<'a>> {
        let Directory {
            name,
            job,
            ref copies,
        } = *directory;
        let chosen = selection
            .choose(copies, directory.allows_changes())
            .map_err(|it| describe::no_copy_error(session, name, copies, &it))?;
        if chosen.is_dump && !job.runtime.backup.iter().any(|it| it.can_load_dump()) {
            return Err(CommandError::failure(format!(
                "The backup of '{name}' is a dump, so its Backup needs `database`, or the `restore` that it had then."
            )));
        }
        let mut copy = chosen.clone();
        // A dump's size is quick to read, and reveals a dump that holds only an error message.
        if copy.is_dump {
            restore.fetch_sizes(session, job, std::slice::from_mut(&mut copy));
        }
        let place = describe::directories(restore, &[name]);
        let round = describe::round(session, &[&copy]);
        session.ctx.print(&format!("{place}: backup of {round}"));
        self.shown.push(describe::to_json(restore, name, &copy));
        if !copy.is_consistent && !directory.allows_changes() {
            session.ctx.warn(&format!(
                "This copy of '{name}' may be inconsistent. --list shows the other rounds."
            ));
        }
        describe::mention_alternatives(session, &selection.candidates(copies), chosen);
        let later = self
            .scope
            .hosts_with_later(restore, name, copy.time_ms)
            .join(", ");
        if !later.is_empty() {
            session.ctx.print(&format!(
                "  The copy on {later} has later changes. It is kept; see 'aurora data list'."
            ));
        }
        restore.needs_backup |= self.args.from.is_some() || copies.last() != Some(chosen);
        Ok(Part { name, job, copy })
    }
}

fn all_copies<'i>(instances: &'i [Instance<'_>]) -> Vec<&'i SavedCopy> {
    let directories = instances.iter().flat_map(|it| &it.directories);
    directories.flat_map(|it| &it.copies).collect()
}

fn warn_about_other_round(
    session: &mut Session<'_, '_>,
    restore: &Restore<'_>,
    part: &Part<'_>,
    round_ms: i64,
) {
    let own_ms = round_time_ms(&part.copy);
    let [round, own] =
        [round_ms, own_ms].map(|it| describe::unambiguous_time(it, &session.ctx.settings.zone));
    let distance = format::duration(Duration::from_millis(round_ms.abs_diff(own_ms)));
    let direction = if own_ms < round_ms {
        "earlier"
    } else {
        "later"
    };
    session.ctx.warn(&format!(
        "The round of {round} has no good copy of '{}' of {}/{}, which therefore comes from {own}, {distance} \
         {direction}. --list shows the rounds.",
        part.name, restore.owner.key, restore.request.instance
    ));
}
