//! `aurora data restore`.

mod choice;
mod describe;
mod jobs;
mod plan;
mod replaced;
mod schema;
mod scope;
mod source;
mod tasks;

use crate::args::{DataRestore, DataTarget};
use crate::exit::{CommandError, Exit, Outcome};
use crate::session::Session;
use crate::tty::{InterruptNotice, block_hangup};
use aurora_thrift::api::JobState;
use jobs::Job;
use replaced::ReplacedName;
use schema::Notes;
use scope::Scope;
use std::collections::BTreeSet;
use tasks::{Part, Restore};

type Plan<'a> = (Restore<'a>, Vec<Part<'a>>);

/// Returns the restores, and the failures.
fn plan_restores<'a>(
    session: &mut Session<'_, '_>,
    scope: &'a Scope,
    args: &DataRestore,
) -> Outcome<(Vec<Plan<'a>>, Vec<String>)> {
    let without_backups = match ReplacedName::of(args) {
        Some(replaced) => Some(replaced.plan(session, scope, args)?),
        None => source::plan_copies(session, scope, args)?,
    };
    if let Some(restores) = without_backups {
        let planned = restores.into_iter().map(|it| (it, Vec::new()));
        return Ok((planned.collect(), Vec::new()));
    }
    let planned = plan::from_backups(session, scope, args)?;
    let others = scope.other_owners().join(" and ");
    if !others.is_empty() && !args.list && args.name.is_none() && args.from.is_none() {
        session.ctx.print(&format!(
            "The data of {others} stays as it is. To restore the whole application, pass its job file instead of \
             the job."
        ));
    }
    Ok(planned)
}

fn check_usage(args: &DataRestore) -> Outcome<()> {
    let is_file = matches!(args.target, Some(DataTarget::File(_)));
    let problem = if args.all == args.target.is_some() {
        "Specify either a job or --all"
    } else if args.all && args.from.is_some() {
        "--from needs a job instead of --all"
    } else if is_file
        && (args.file.is_some() || args.from.is_some() && ReplacedName::of(args).is_none())
    {
        "--file, and --from with another job, need a job instead of a job file"
    } else if !is_file && args.environment.is_some() {
        "--environment needs a job file. Name the job as ROLE/ENV/NAME instead"
    } else {
        return Ok(());
    };
    Err(CommandError::usage(problem))
}

pub(super) fn restore(session: &mut Session<'_, '_>, args: &DataRestore) -> Outcome {
    check_usage(args)?;
    let scope = Scope::read(session, args)?;
    // A SIGHUP during the restore would leave the jobs stopped, without any message to the user.
    block_hangup();
    let notice = InterruptNotice::install();
    let (planned, mut failures) = plan_restores(session, &scope, args)?;
    let is_idle = planned.is_empty() && (!args.list || scope.select(args).is_empty());
    // With `--all`, as after a disaster, a directory that cannot be restored must not hold up the others.
    if !planned.is_empty() && (args.all || failures.is_empty()) {
        let planned = confirm(session, &scope, planned, args.yes)?;
        failures.extend(apply(session, &scope, planned, args, &notice));
    }
    let stopped = scope.stopped();
    if !args.list && !stopped.is_empty() && args.file.is_some() && failures.is_empty() {
        // The data may only fit the version in the file, as after an upgrade of a database.
        session
            .ctx
            .print("Some jobs are still stopped. Deploy the job file to start them.");
    } else if !args.list && !stopped.is_empty() {
        session.ctx.print(&format!(
            "Still stopped; run: {}",
            jobs::start_commands(&stopped)
        ));
    }
    if !failures.is_empty() {
        return Err(CommandError::failure(failures.join("\n")));
    }
    if is_idle {
        session
            .ctx
            .print("None of your directories with a backup is missing.");
    }
    Ok(Exit::Ok)
}

fn not_restored(owner: &Job, instance: i32, error: &CommandError) -> String {
    format!(
        "Cannot restore {}/{instance}:\n{}",
        owner.key, error.message
    )
}

fn announce(session: &mut Session<'_, '_>, scope: &Scope, planned: &[Plan<'_>], active: &[&Job]) {
    if !active.is_empty() {
        let names = Vec::from_iter(active.iter().map(|it| it.key.job.name())).join(", ");
        session.ctx.print(&format!(
            "Stopped meanwhile, and left so if this is interrupted: {names}"
        ));
    }
    let mut absent = BTreeSet::new();
    for (Restore { owner, request, .. }, _) in planned {
        let away = scope
            .directories_of(owner)
            .filter(|it| it.instance == request.instance && !it.is_host_connected);
        absent.extend(away.filter_map(|it| it.host.clone()));
    }
    if !absent.is_empty() {
        let hosts = Vec::from_iter(absent).join(", ");
        session.ctx.print(&format!(
            "This gives up the data on {hosts}. If such a host still runs, join it instead."
        ));
    }
}

fn active_users<'a>(scope: &'a Scope, planned: &[Plan<'_>]) -> Vec<&'a Job> {
    let active = scope
        .deployed
        .iter()
        .filter(|it| it.state == Some(JobState::Active));
    active
        .filter(|job| {
            planned
                .iter()
                .any(|(it, _)| job.uses_data_of(&it.owner.key))
        })
        .collect()
}

/// Returns what is still needed after the prompt, during which a host may have returned.
fn confirm<'a>(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    planned: Vec<Plan<'a>>,
    is_confirmed: bool,
) -> Outcome<Vec<Plan<'a>>> {
    let owners = Vec::from_iter(planned.iter().map(|(it, _)| it.owner));
    Notes::read(session, &scope.deployed, &owners)?.warn_about_unfinished(session);
    announce(session, scope, &planned, &active_users(scope, &planned));
    if !is_confirmed {
        super::data::confirm(
            session,
            "Restore this data? Nothing is deleted.",
            "restored",
        )?;
    }
    let mut needed = Vec::new();
    for (restore, parts) in planned {
        if restore.is_obsolete(session)? {
            let (key, instance) = (&restore.owner.key, restore.request.instance);
            session.ctx.print(&format!(
                "Skipped {key}/{instance}, because its data has returned."
            ));
        } else {
            needed.push((restore, parts));
        }
    }
    Ok(needed)
}

/// Stops the jobs, restores, and starts them again, on the old data where a restore failed. Returns the failures.
fn apply(
    session: &mut Session<'_, '_>,
    scope: &Scope,
    planned: Vec<Plan<'_>>,
    args: &DataRestore,
    notice: &InterruptNotice,
) -> Vec<String> {
    let mut active = active_users(scope, &planned);
    // A directory that was set aside or copied may itself have come from an older backup.
    let has_unknown_age = |(it, parts): &Plan<'_>| it.is_from_other_environment || parts.is_empty();
    let is_history_unknown = planned.iter().any(has_unknown_age);
    if !active.is_empty() {
        notice.set(&format!(
            "Interrupted. Nothing was deleted. To start the jobs, run: {}",
            jobs::start_commands(&active)
        ));
    }
    let mut failures = Vec::from_iter(jobs::stop(session, &active).err().map(|it| it.message));
    let is_stopped = failures.is_empty();
    let mut done = Vec::new();
    let mut failed = Vec::new();
    if is_stopped {
        (done, failed) = replace_directories(session, planned, args.all, &mut failures);
    }
    // If an instance has no earlier data to fall back on, leave its job stopped, or it would start empty.
    for restore in failed
        .iter()
        .filter(|it| scope.data_directory_before_restore(it).is_none())
    {
        active.retain(|it| it.key != restore.owner.key);
    }
    let mut restored = Vec::new();
    let mut with_verified_secret = Vec::new();
    for (restore, parts) in &done {
        restored.push(restore.owner);
        let sources = parts.iter().map(|it| &it.job.key);
        with_verified_secret.extend(sources.filter(|it| !restore.with_old_secret.contains(it)));
    }
    // ORDER: read the notes while the jobs are stopped, because the scheduler does not report a deploy as unfinished
    // while a job is changing.
    let notes = Notes::read(session, &scope.deployed, &restored).unwrap_or_else(|error| {
        failures.push(error.message);
        Notes::default()
    });
    failures.extend(jobs::start(
        session,
        &active,
        &with_verified_secret,
        |job| {
            is_stopped
                && notes.can_service_answer(job)
                && !failed.iter().any(|it| job.uses_data_of(&it.owner.key))
        },
    ));
    if done.iter().any(|(it, _)| it.needs_backup) {
        jobs::back_up(session, scope, &restored, &active);
    }
    replaced::print_undo(session, scope, &done, args);
    if is_history_unknown && !restored.is_empty() {
        let copied = done
            .iter()
            .filter_map(|(it, _)| it.request.source_job.as_deref());
        notes.report_other_batch_jobs(session, &scope.deployed, &restored, &Vec::from_iter(copied));
    }
    notes.report_due_jobs(session);
    failures
}

/// Replaces the directories, and returns the successful and the failed restores. No directory is installed unless all
/// could be filled, because the jobs must not start on part of a backup round. With `are_independent`, as in disaster
/// recovery, each restore succeeds or fails separately.
fn replace_directories<'a>(
    session: &mut Session<'_, '_>,
    mut planned: Vec<Plan<'a>>,
    are_independent: bool,
    failures: &mut Vec<String>,
) -> (Vec<Plan<'a>>, Vec<Restore<'a>>) {
    let mut done = Vec::new();
    let mut failed = Vec::new();
    while !planned.is_empty() {
        let count = if are_independent { 1 } else { planned.len() };
        let mut batch = Vec::from_iter(planned.drain(..count));
        let mut result = batch.iter_mut().try_for_each(|(restore, parts)| {
            let filled = restore.fill_new_directories(session, parts);
            filled.map_err(|error| not_restored(restore.owner, restore.request.instance, &error))
        });
        for (mut restore, parts) in batch {
            let (owner, instance) = (restore.owner, restore.request.instance);
            if result.is_ok() {
                result = restore
                    .install(session)
                    .map_err(|error| not_restored(owner, instance, &error));
            }
            if result.is_ok() {
                session
                    .ctx
                    .print(&format!("Restored {}/{instance}.", owner.key));
                done.push((restore, parts));
            } else {
                restore.discard(session, &parts);
                failed.push(restore);
            }
        }
        failures.extend(result.err());
    }
    (done, failed)
}

/// Waits for all services of a restored cluster, and fails with the causes if some do not become ready.
pub(super) fn await_recovery(session: &mut Session<'_, '_>, cluster: &str) -> Outcome<()> {
    let deployed = jobs::deployed(session, cluster, None)?;
    let active = Vec::from_iter(
        deployed
            .iter()
            .filter(|it| it.state == Some(JobState::Active)),
    );
    let notes = Notes::read(session, &deployed, &active)?;
    let readiness_failures =
        jobs::await_services(session, &active, |it| notes.can_service_answer(it));
    // List port conflicts first: an unreachable database causes the failures of other services.
    let failures = [jobs::port_conflicts(session, &active), readiness_failures].concat();
    if !failures.is_empty() {
        return Err(CommandError::failure(failures.join("\n")));
    }
    let skipped = active
        .iter()
        .filter(|it| it.is_service && !notes.can_service_answer(it));
    let skipped = Vec::from_iter(skipped.map(|it| it.key.job.name())).join(", ");
    if skipped.is_empty() {
        session.ctx.print("The services are running.");
    } else {
        session.ctx.print(&format!(
            "Did not wait for {skipped}, whose data may lack a migration. 'aurora doctor' has the command to run."
        ));
    }
    Ok(())
}
