//! `aurora sla`.

use crate::args::{JobUptime, TaskUpCount};
use crate::exit::{Exit, Outcome};
use crate::session::Session;
use crate::uptime::{reached, share_up, uptimes};
use aurora_thrift::api::LIVE_STATES;
use serde_json::{Value, json};

/// Shows the uptime that given percentages of a job's instances have reached.
pub(crate) fn job_uptime(session: &mut Session<'_, '_>, args: &JobUptime) -> Outcome {
    let key = args.job.resolve(session)?;
    let tasks = session.tasks(&key, LIVE_STATES, None)?;
    let uptimes = uptimes(&tasks, session.ctx.time().wall());
    if session.ctx.json {
        let all = args.percentiles.0.iter();
        let all = all.map(|it| json!({"percentile": it, "seconds": reached(&uptimes, *it)}));
        let text = all.collect::<Value>().to_string();
        session.ctx.print_json(&text);
        return Ok(Exit::Ok);
    }
    for percentile in &args.percentiles.0 {
        let uptime = match reached(&uptimes, *percentile) {
            Some(seconds) => format!("{:?}", seconds as f64),
            None => "0".to_owned(),
        };
        let line = format!("{percentile:?} percentile\t- {uptime} seconds");
        session.ctx.print(&line);
    }
    Ok(Exit::Ok)
}

/// Shows the percentage of a job's instances that have been up for given times.
pub(crate) fn task_up_count(session: &mut Session<'_, '_>, args: &TaskUpCount) -> Outcome {
    let key = args.job.resolve(session)?;
    let tasks = session.tasks(&key, LIVE_STATES, None)?;
    let uptimes = uptimes(&tasks, session.ctx.time().wall());
    let shares = args.durations.0.iter().map(|duration| {
        let seconds = i64::try_from(duration.0).unwrap_or(i64::MAX);
        (duration, share_up(&uptimes, seconds, uptimes.len()))
    });
    if session.ctx.json {
        let all =
            shares.map(|(duration, share)| json!({"seconds": duration.0, "percent_up": share}));
        session.ctx.print_json(&all.collect::<Value>().to_string());
        return Ok(Exit::Ok);
    }
    for (duration, share) in shares {
        session.ctx.print(&format!("{duration}\t- {share:.2} %"));
    }
    Ok(Exit::Ok)
}
