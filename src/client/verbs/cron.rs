//! `aurora cron`: schedule, deschedule, start, show.

use crate::args::{CronDeschedule, CronSchedule, CronShow, CronStart};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::files;
use crate::hooks::HookedCall;
use crate::scheduler::Retry;
use crate::session::{JobSource, Session};
use aurora_thrift::api::GetJobsResult;
use aurora_thrift::service::{DescheduleCronJob, GetJobs, Request, ScheduleCronJob, StartCronJob};
use serde_json::json;

/// Creates a cron job or replaces its template.
pub(crate) fn schedule(session: &mut Session<'_, '_>, args: &CronSchedule) -> Outcome {
    let key = &args.key;
    let source = JobSource::new(&args.config_file, &args.bind, args.read_json);
    let job = session.load_job(key, &source)?;
    if job.config.cron_schedule.is_none() {
        return Err(CommandError::failure(format!(
            "{key} has no cron_schedule: use \"aurora job create\" instead of \
                 \"aurora cron schedule\""
        )));
    }
    files::upload(session, &job)?;
    let request = Request::ScheduleCronJob(Box::new(ScheduleCronJob {
        description: Some(job.config.clone()),
    }));
    let heading = format!("Error scheduling cron job {key}:");
    session.demand(&key.cluster, &request, Retry::ById, (Exit::Api, &heading))?;
    let url = session.job_page(key)?;
    session.world.report("job", key.to_string());
    session.world.report("url", url.as_str());
    session.world.print(&format!(
        "Cron job scheduled, status can be viewed at {url}"
    ));
    Ok(Exit::Ok)
}

/// Removes a cron job.
pub(crate) fn deschedule(session: &mut Session<'_, '_>, args: &CronDeschedule) -> Outcome {
    let key = &args.key;
    let request = Request::DescheduleCronJob(Box::new(DescheduleCronJob {
        job: Some(convert::job_key(&key.job)),
    }));
    let heading = format!("Error descheduling cron job {key}:");
    session.demand(&key.cluster, &request, Retry::Always, (Exit::Api, &heading))?;
    session.world.report("job", key.to_string());
    session.world.print("Cron descheduling succeeded.");
    Ok(Exit::Ok)
}

/// Runs a cron job now.
pub(crate) fn start(session: &mut Session<'_, '_>, args: &CronStart) -> Outcome {
    let key = &args.key;
    let config = args.config.as_ref().or(args.config_file.as_ref());
    session.read_hooks(key, config, &args.bind, args.read_json)?;
    let request = Request::StartCronJob(Box::new(StartCronJob {
        job: Some(convert::job_key(&key.job)),
    }));
    let heading = format!("Error starting cron job {key}:");
    let heading = (Exit::Api, heading.as_str());
    let hooked = HookedCall::on_job("start_cronjob", key, json!({}));
    session.demand_hooked(&key.cluster, &request, Retry::ById, heading, &hooked)?;
    session.world.report("job", key.to_string());
    session.open_job_page(key, args.open_browser)?;
    Ok(Exit::Ok)
}

/// Shows a cron job's schedule.
pub(crate) fn show(session: &mut Session<'_, '_>, args: &CronShow) -> Outcome {
    let key = &args.key;
    let request = Request::GetJobs(Box::new(GetJobs {
        owner_role: Some(key.job.role().to_owned()),
    }));
    let jobs: GetJobsResult = session.query(&key.cluster, &request)?.unwrap_or_default();
    let wanted = Some(convert::job_key(&key.job));
    let mut found = jobs.configs.into_iter().filter(|job| job.key == wanted);
    let Some((schedule, zone)) =
        found.find_map(|job| Some((job.cron_schedule?, job.cron_timezone)))
    else {
        let message = format!("No cron entry found for job {key}");
        return Err(CommandError::parameter(message));
    };
    session.world.report("job", key.to_string());
    session.world.report("schedule", schedule.as_str());
    let mut line = format!("{key}\t {schedule}");
    if let Some(zone) = zone {
        line.push_str(&format!(" ({zone})"));
        session.world.report("timezone", zone);
    }
    session.world.print(&line);
    Ok(Exit::Ok)
}
