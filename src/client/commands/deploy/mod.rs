//! `aurora deploy`: plans all jobs of a file, then applies them in list order.
//!
//! The client keeps no state. Each plan is derived from the cluster, so a deploy can be interrupted and repeated.

mod apply;
pub(super) mod undo;

use crate::args::Deploy;
use crate::exit::{CommandError, Exit, Outcome};
use crate::files;
use crate::key::ClusterJob;
use crate::plan::application::Leftover;
use crate::plan::cron_job;
use crate::plan::step::{Action, Kind, Step};
use crate::plan::{
    application, data, fit, image_users, load, notes, render, secrets, sequence, settings, uploads,
};
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::Retry;
use crate::tty::InterruptNotice;
use crate::wait::rollout::service::{self, Reached};
use crate::wait::rollout::{batch, job_build, restarts};
use crate::warnings;
use apply::Rollout;
use aurora_base::rng::Rng;
use aurora_thrift::service::{Request, ScheduleCronJob};
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

/// Deploys the jobs of a file.
pub(crate) fn deploy(session: &mut Session<'_, '_>, args: &Deploy) -> Outcome {
    let timeout = args
        .timeout
        .map_or(timeouts::ROLLOUT, |it| Duration::from_secs(it.0));
    check_options(args, timeout)?;
    let file = load::jobs(session, args)?;
    let (mut steps, mut leftovers) = plan_all(session, args, file, timeout)?;
    for leftover in leftovers
        .iter_mut()
        .filter(|it| args.prune && it.is_prunable)
    {
        leftover.collect_removal_consequences(session);
    }
    session.ctx.report("jobs", render::json(&steps, &[]));
    session.ctx.report(
        "leftovers",
        render::leftovers_json(&leftovers, args.prune, 0),
    );
    let plan = render::plan(&steps, &leftovers, args.prune);
    session.ctx.print_colored(&plan);
    if args.list_files {
        uploads::list(session, &steps)?;
    }
    for step in steps.iter().filter(|step| step.kind == Kind::Cron) {
        cron_job::warn_about_time_zone(session, &step.key, &step.job.config);
    }
    notes::warn_about_clusters(session, &steps);
    let has_changes = steps.iter().any(|step| step.action.is_change())
        || steps.iter().any(|step| step.new_settings.is_some())
        || args.prune && leftovers.iter().any(|it| it.is_prunable);
    if args.dry_run {
        return Ok(Exit::Ok);
    }
    if has_changes && !args.yes {
        if is_interactive(session) && (!std::io::stdout().is_terminal() || session.ctx.json) {
            plan.iter()
                .for_each(|(_, line)| session.ctx.print_error(line));
        }
        confirm(session, "Apply this plan?")?;
    }
    let notice = InterruptNotice::install();
    let remind = |mut error: CommandError| {
        if args.rebuild {
            error.message += "\nRepeat --rebuild in the next deploy: a job that was not updated \
                              keeps its earlier results.";
        }
        error
    };
    let reused = build_all(session, &steps, timeout, &notice).map_err(remind)?;
    for step in &steps {
        application::record(session, step).map_err(remind)?;
    }
    let removals = if args.prune { &*leftovers } else { &[] };
    Rollout::new(args, &mut steps, removals, timeout, &notice)
        .run(session, &reused)
        .map_err(remind)?;
    // Last, so that a failed deploy does not remove the job that a new one was to replace.
    prune(session, &steps, removals, &notice)?;
    for step in steps.iter().filter(|it| it.action == Action::Unchanged) {
        if !step.runtime.domains.is_empty() {
            restarts::check_domain(session, &step.key)?;
        }
    }
    if let Some(ports) = render::ports(&steps) {
        session.ctx.print_block(&ports);
    }
    Ok(Exit::Ok)
}

fn check_options(args: &Deploy, timeout: Duration) -> Outcome<()> {
    if timeout.is_zero() {
        return Err(CommandError::parameter("--timeout must be at least 1s"));
    }
    // `--env NAME=VALUE`, as in Docker, is parsed as an abbreviation of `--environment`.
    if args.environment.as_ref().is_some_and(|it| it.contains('=')) {
        return Err(CommandError::parameter(
            "--environment takes a name such as staging. For variables, write env={'NAME': 'value'} in the job file.",
        ));
    }
    if args.prune && args.no_watch {
        return Err(CommandError::parameter(
            "--prune removes jobs only once all others have passed, so it cannot be combined with --no-watch",
        ));
    }
    Ok(())
}

/// Runs the builds of all jobs, so that a failure stops the deploy before its first change. Returns the jobs that
/// may use a result from before this deploy.
fn build_all(
    session: &mut Session<'_, '_>,
    steps: &[Step],
    timeout: Duration,
    notice: &InterruptNotice,
) -> Outcome<Vec<ClusterJob>> {
    notice.set(
        "Interrupted. Nothing was changed. A build that nothing else needs ends within 30 seconds.",
    );
    let mut reused = Vec::new();
    for step in steps
        .iter()
        .filter(|it| job_build::has_build(&it.job.config))
    {
        let is_change = step.action.is_change();
        if !is_change && step.kind == Kind::Batch {
            continue;
        }
        files::upload(session, &step.job)?;
        match job_build::provide(session, &step.key, &step.job.config, timeout) {
            // A host may have missed the build of an unchanged job, which keeps running elsewhere.
            Err(error) if !is_change => session
                .ctx
                .print_error_block(&format!("Warning: {}", error.message)),
            Err(error) => {
                return Err(CommandError::new(
                    error.exit,
                    error.message + "\nNothing was changed.",
                ));
            }
            Ok(true)
                if step.action == Action::Create || job_build::step_count(&step.job.config) < 2 => {
            }
            Ok(_) => reused.push(step.key.clone()),
        }
    }
    Ok(reused)
}

/// Removes the prunable leftovers, if all services of the deploy are healthy.
fn prune(
    session: &mut Session<'_, '_>,
    steps: &[Step],
    leftovers: &[Leftover],
    notice: &InterruptNotice,
) -> Outcome<()> {
    let announce = |remaining| {
        let skipped = skipped(&[], remaining);
        notice.set(&format!(
            "Interrupted after all jobs were deployed.{skipped}"
        ));
        move |error: CommandError| CommandError::new(error.exit, error.message + &skipped)
    };
    let explain = announce(leftovers);
    if !leftovers.iter().any(|it| it.is_prunable) {
        return Ok(());
    }
    // A service may have begun to fail while later jobs were deployed.
    for step in steps
        .iter()
        .filter(|it| it.kind == Kind::Service && it.count() > 0)
    {
        restarts::require_healthy(session, &step.key).map_err(&explain)?;
    }
    for (done, leftover) in (1..).zip(leftovers).filter(|(_, it)| it.is_prunable) {
        let explain = announce(&leftovers[done..]);
        super::versions::remove_job(session, &leftover.key, leftover.revision.clone())
            .map_err(explain)?;
        session
            .ctx
            .report("leftovers", render::leftovers_json(leftovers, true, done));
    }
    Ok(())
}

/// Plans every job. Reports the problems of all jobs at once, so that one round of fixes is enough.
fn plan_all(
    session: &mut Session<'_, '_>,
    args: &Deploy,
    file: load::Loaded,
    timeout: Duration,
) -> Outcome<(Vec<Step>, Vec<Leftover>)> {
    let (mut steps, mut problems) = (Vec::new(), Vec::new());
    let keys = Vec::from_iter(file.jobs.iter().map(|(key, _)| key.clone()));
    let mut warned = BTreeSet::new();
    for (key, job) in file.jobs {
        let mut step = Step::new(key.clone(), job);
        step.is_rerun = file.rerun.contains(&key);
        step.siblings = key.sibling_names(&keys);
        step.application_name = Some(file.application.name.clone());
        step.has_default_role = file.with_default_role.contains(&step.job.key);
        let planned = step.plan(session, (!args.dry_run).then_some(timeout), true);
        print_job_warnings(session, planned.as_ref().unwrap_or(&step), &mut warned);
        let planned = planned.and_then(|step| uploads::check(session, step));
        // The scheduler judges each job alone, but an earlier step may free the room that this one needs.
        match planned.and_then(|step| fit::check(step, &steps)) {
            Ok(step) => steps.push(step),
            Err(error) if matches!(error.exit, Exit::Api | Exit::CommandFailure) => {
                problems.push((key, error))
            }
            Err(error) => return Err(error),
        }
    }
    if let Some((_, first)) = problems.first() {
        let message = format!("{}\nNothing was changed.", describe(&problems));
        return Err(CommandError::new(first.exit, message));
    }
    if !args.adopt {
        file.application.check_ownership(&steps)?;
    }
    let leftovers = file.application.plan(session, &mut steps, args.prune)?;
    let mut removals = leftovers.iter().filter(|it| args.prune && it.is_prunable);
    if let Some(Leftover { key, .. }) = removals.find(|it| it.is_protected) {
        let message =
            format!("--prune needs the permission removeJob for {key}. Nothing was changed.");
        return Err(CommandError::api(message));
    }
    for step in &mut steps {
        settings::plan(session, step)?;
        data::check_former_workdir(step)?;
    }
    file.application.check_environment(&steps, &leftovers)?;
    uploads::warn_about_split_builds(&mut steps);
    sequence::order_domain_moves(&mut steps);
    data::plan(session, &file.application, &leftovers, &mut steps);
    image_users::plan(session, &mut steps);
    secrets::add_secret_warnings(session, &file.application, &mut steps);
    sequence::record_remaining_jobs(&mut steps);
    if steps.iter().any(undo::is_together) {
        let id = Rng::from_os().uuid();
        for step in &mut steps {
            step.deploy_id = Some(id.clone());
        }
    }
    Ok((steps, leftovers))
}

/// A step whose plan has failed has no deployed job, so it gets all warnings. One of them may explain the failure.
fn print_job_warnings(session: &mut Session<'_, '_>, step: &Step, printed: &mut BTreeSet<String>) {
    for warning in warnings::lines_on_load(&step.job, step.deployed()) {
        if printed.insert(warning.clone()) {
            session.ctx.print_error_block(&warning);
        }
    }
}

/// Lists each distinct problem once. A rejection by the scheduler names all jobs that it applies to.
fn describe(problems: &[(ClusterJob, CommandError)]) -> String {
    let mut groups: Vec<(&CommandError, Vec<String>)> = Vec::new();
    for (key, error) in problems {
        match groups
            .iter_mut()
            .find(|(it, _)| it.message == error.message)
        {
            Some((_, keys)) => keys.push(key.to_string()),
            None => groups.push((error, vec![key.to_string()])),
        }
    }
    let text = |(error, keys): (&CommandError, Vec<String>)| match &error.rejection {
        Some(reason) => format!("The scheduler rejected {}:\n\t{reason}", keys.join(", ")),
        None => error.message.clone(),
    };
    groups.into_iter().map(text).collect::<Vec<_>>().join("\n")
}

pub(super) fn is_interactive(session: &Session<'_, '_>) -> bool {
    session.ctx.settings.interactive && std::io::stdin().is_terminal()
}

/// Prompts for confirmation if there is a terminal.
pub(super) fn confirm(session: &mut Session<'_, '_>, question: &str) -> Outcome<()> {
    if !is_interactive(session) || session.ctx.confirm(question) == Some(true) {
        return Ok(());
    }
    Err(CommandError::failure("Cancelled. Nothing was changed."))
}

/// Applies a step against the job's current state. The plan predates the prompt and all earlier jobs, and another
/// deploy may have run the same migration since.
fn converge(
    session: &mut Session<'_, '_>,
    args: &Deploy,
    step: &mut Step,
    timeout: Duration,
) -> Outcome<Reached> {
    session
        .hooks
        .set_job(&step.job, &args.config_file, args.read_json);
    // Upload even for an unchanged job, to replace content that the schedulers have lost.
    files::upload(session, &step.job)?;
    if matches!(step.action, Action::AwaitUpdate(_) | Action::AwaitRun(_)) {
        // Do not plan again: the awaited update or run decides the outcome, even if it has finished since the plan.
        return apply(session, args, step, timeout);
    }
    let present = replan(session, step, timeout);
    let attempt = present.and_then(|present| refresh(session, step, present));
    match attempt.and_then(|()| apply(session, args, step, timeout)) {
        // A concurrent deploy may have changed the job a moment earlier.
        Err(error) if error.exit == Exit::Api && step.action.is_change() => {
            let present = replan(session, step, timeout).ok();
            let present = present.filter(|it| !it.action.is_change() || !it.has_same_basis(step));
            refresh(session, step, present.ok_or(error)?)?;
            apply(session, args, step, timeout)
        }
        result => result,
    }
}

/// Updates a step from a new plan. Fails if that would overwrite a change that the original plan did not see.
fn refresh(session: &mut Session<'_, '_>, step: &mut Step, present: Step) -> Outcome<()> {
    if present.action.is_change() {
        if !step.action.is_change() || !present.has_same_basis(step) {
            return Err(CommandError::failure(format!(
                "{} was changed after the plan was made. Deploy again to see the new plan.",
                step.key
            )));
        }
        step.rollback = present.rollback;
        return Ok(());
    }
    let mut warnings = std::mem::take(&mut step.warnings);
    for warning in &present.warnings {
        if !warnings.contains(warning) {
            session
                .ctx
                .print_error(&format!("Warning: {}: {warning}", step.key));
            warnings.push(warning.clone());
        }
    }
    *step = Step {
        warnings,
        // The plan of a single job lacks the hints that `plan_all` adds.
        hints: std::mem::take(&mut step.hints),
        ..present
    };
    Ok(())
}

fn replan(session: &mut Session<'_, '_>, step: &Step, timeout: Duration) -> Outcome<Step> {
    step.plan(session, Some(timeout), false)
        .and_then(|step| fit::check(step, &[]))
        .map_err(|error| CommandError::new(error.exit, describe(&[(step.key.clone(), error)])))
}

fn apply(
    session: &mut Session<'_, '_>,
    args: &Deploy,
    step: &mut Step,
    timeout: Duration,
) -> Outcome<Reached> {
    let (key, config) = (&step.key, &step.job.config);
    if let Some(update) = &step.rollback {
        // Wait for an earlier deploy's rollback to end. Its failure must not fail this deploy.
        drop(service::follow(
            session,
            key,
            update,
            Reached::End,
            timeout,
        )?);
        // The job could not be validated during the rollback.
        replan(session, step, timeout)?;
    }
    let mut deployment = step.deployment();
    deployment.message.clone_from(&args.message);
    match &step.action {
        Action::Create | Action::Start | Action::Update | Action::Scale => {
            let message = args.message.as_deref();
            let mut update = step.update()?;
            // An explicit `--timeout` takes precedence over the file's deadline.
            if let (Some(_), Some(settings)) = (&args.timeout, &mut update.request.settings) {
                settings.progress_deadline_secs = None;
            }
            step.started_update = service::start(session, key, update, message, timeout)?;
        }
        Action::AwaitUpdate(update) => step.started_update = Some(update.clone()),
        Action::Unchanged => {}
        Action::Run => batch::run(session, key, config, deployment, timeout)?,
        Action::AwaitRun(tasks) => batch::attach(session, key, step.count(), tasks, timeout)?,
        Action::Schedule => {
            let request = Request::ScheduleCronJob(Box::new(ScheduleCronJob {
                deployment: Some(deployment),
                description: Some(config.clone()),
            }));
            let heading = format!("{key} cannot be scheduled:");
            session.call_ok(&key.cluster, &request, Retry::ById, &heading)?;
        }
    }
    if let Some(update) = &step.started_update
        && service::await_serving(session, key, update, timeout)? == Reached::Serving
    {
        return Ok(Reached::Serving);
    }
    if step.kind == Kind::Service {
        service::await_running(session, key, timeout)?;
    }
    Ok(Reached::End)
}

/// Lists the changes that are left undone if the deploy stops, as lines to append to a message.
fn skipped(rest: &[Step], removals: &[Leftover]) -> String {
    let changes = rest.iter().filter(|it| it.action.is_change());
    let removals = removals.iter().filter(|it| it.is_prunable);
    job_line("Not deployed", changes.map(|it| &it.key))
        + &job_line("Not removed", removals.map(|it| &it.key))
}

/// Formats a line to append to a message, or nothing if there are no jobs.
fn job_line<'a>(heading: &str, keys: impl IntoIterator<Item = &'a ClusterJob>) -> String {
    let names = Vec::from_iter(keys.into_iter().map(|it| it.job.name()));
    if names.is_empty() {
        return String::new();
    }
    format!("\n{heading}: {}", names.join(", "))
}
