//! `aurora cron`: schedule, deschedule, start, show.

use crate::args::{CronDeschedule, CronSchedule, CronShow, CronStart};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::files;
use crate::hooks::HookedCall;
use crate::key::ClusterJob;
use crate::plan::cron_job::{CronJob, CronStatus, warn_about_time_zone};
use crate::render::history::time;
use crate::session::{JobSource, Session};
use crate::timeouts;
use crate::transport::scheduler::{Retry, expect_ok};
use crate::wait::rollout::job_build;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_thrift::api::JobKind;
use aurora_thrift::service::{DescheduleCronJob, Request, ScheduleCronJob, StartCronJob};
use jiff::tz::TimeZone;
use serde_json::json;

/// Creates a cron job or replaces its template.
pub(crate) fn schedule(session: &mut Session<'_, '_>, args: &CronSchedule) -> Outcome {
    let source = JobSource::new(&args.config_file, &args.bind, args.read_json);
    let key = &args.key.resolve_in(session, &source)?;
    let job = session.load_job(key, &source)?;
    if job.config.cron_schedule.is_none() {
        return Err(CommandError::failure(format!(
            "{key} has no cron_schedule: use \"aurora job create\" instead of \
                 \"aurora cron schedule\""
        )));
    }
    files::upload(session, &job)?;
    job_build::provide(session, key, &job.config, timeouts::ROLLOUT)?;
    let request = Request::ScheduleCronJob(Box::new(ScheduleCronJob {
        deployment: None,
        description: Some(job.config.clone()),
    }));
    let heading = format!("Error scheduling cron job {key}:");
    session.call_ok(&key.cluster, &request, Retry::ById, &heading)?;
    warn_about_time_zone(session, key, &job.config);
    let url = session.job_page(key)?;
    session.ctx.report("job", key.to_string());
    session.ctx.report("url", url.as_str());
    session.ctx.print(&format!(
        "Cron job scheduled, status can be viewed at {url}"
    ));
    Ok(Exit::Ok)
}

/// Removes a cron job.
pub(crate) fn deschedule(session: &mut Session<'_, '_>, args: &CronDeschedule) -> Outcome {
    let key = &args.key.resolve(session)?;
    let request = Request::DescheduleCronJob(Box::new(DescheduleCronJob {
        job: Some(convert::job_key(&key.job)),
    }));
    let heading = format!("Error descheduling cron job {key}:");
    let response = session.call(&key.cluster, &request, Retry::Always)?;
    // COMPAT: the call also succeeds for a job without a schedule, but then has a message
    // (`descheduling_a_service_names_the_right_command`).
    let has_message = !response.details.is_empty();
    expect_ok(session.ctx, response, &heading)?;
    session.ctx.report("job", key.to_string());
    session.ctx.print("Cron descheduling succeeded.");
    if has_message && lacks_schedule(session, key) {
        session.ctx.warn(&format!(
            "The job has no cron_schedule, so nothing was changed. Run 'aurora stop {key}' to stop it, or 'aurora \
             remove {key}' to remove it."
        ));
    }
    Ok(Exit::Ok)
}

/// Whether a job is known to exist, and is not a cron job.
fn lacks_schedule(session: &mut Session<'_, '_>, key: &ClusterJob) -> bool {
    let status = crate::names::status(session, key);
    status.is_ok_and(|it| matches!(it.kind, Some(JobKind::Service | JobKind::Batch)))
}

/// Runs a cron job now.
pub(crate) fn start(session: &mut Session<'_, '_>, args: &CronStart) -> Outcome {
    let key = &args.key.resolve(session)?;
    let config = args.config.as_ref().or(args.config_file.as_ref());
    session.read_hooks(key, config, &args.bind, args.read_json)?;
    let request = Request::StartCronJob(Box::new(StartCronJob {
        job: Some(convert::job_key(&key.job)),
        ..StartCronJob::default()
    }));
    let heading = format!("Error starting cron job {key}:");
    let hooked = HookedCall::on_job("start_cronjob", key, json!({}));
    if let Err(mut error) =
        session.call_hooked_ok(&key.cluster, &request, Retry::ById, &heading, &hooked)
    {
        if error.exit == Exit::Api && lacks_schedule(session, key) {
            error.message +=
                &format!("\nThe job has no cron_schedule. Add one, or run 'aurora start {key}'.");
        }
        return Err(error);
    }
    session.ctx.report("job", key.to_string());
    session.open_job_page(key, args.open_browser)?;
    Ok(Exit::Ok)
}

/// Shows a cron job's schedule, time zone and next run.
pub(crate) fn show(session: &mut Session<'_, '_>, args: &CronShow) -> Outcome {
    let key = &args.key.resolve(session)?;
    let Some(CronJob { config, is_stopped }) = CronJob::find(session, key)? else {
        let message =
            format!("No cron entry found for job {key}\nGive it a cron_schedule, and deploy it.");
        return Err(CommandError::parameter(message));
    };
    let status = CronStatus::read(session, key).unwrap_or_else(|error| {
        let warning = format!("The time zone and the next run are not available: {error}");
        session.ctx.warn(&warning);
        CronStatus::default()
    });
    let ctx = &mut *session.ctx;
    let (schedule, own_zone) = (
        config.cron_schedule.unwrap_or_default(),
        config.cron_timezone,
    );
    let zone = status.timezone.as_deref().or(own_zone.as_deref());
    ctx.report("job", key.to_string());
    ctx.report("schedule", schedule.as_str());
    ctx.report("timezone", zone);
    ctx.report("scheduler_timezone", status.scheduler_timezone.as_deref());
    ctx.report("next_run", status.next_run_ms);
    ctx.report("stopped", is_stopped);
    let suffix = own_zone.as_ref().map(|it| format!(" ({it})"));
    ctx.print(&format!("{key}\t {schedule}{}", suffix.unwrap_or_default()));
    if let Some(zone) = zone {
        let default = status.other_default_zone();
        let note = default.map(|it| format!(" (the scheduler's -cron_timezone is {it})"));
        ctx.print(&format!("Time zone: {zone}{}", note.unwrap_or_default()));
    }
    if is_stopped {
        ctx.print(&format!(
            "Next run: none, the job is stopped. Resume it with \"aurora job start {key}\"."
        ));
    } else if let Some(at) = status.next_run_ms {
        let zone = zone.and_then(|name| TimeZone::get(name).ok());
        let shown = time(at, zone.as_ref().unwrap_or(&ctx.settings.zone));
        let shown = shown.strftime("%Y-%m-%d %H:%M:%S %Z");
        let wait = format::compact_duration(Timestamp(at).since(ctx.time().wall()));
        ctx.print(&format!("Next run: {shown} (in {wait})"));
    }
    if let Some(warning) = status.zone_warning(key).filter(|_| own_zone.is_none()) {
        ctx.warn(&warning);
    }
    Ok(Exit::Ok)
}
