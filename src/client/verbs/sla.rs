//! `aurora sla`.

use crate::args::{JobUptime, TaskUpCount};
use crate::duration::Span;
use crate::exit::{Exit, Outcome};
use crate::session::Session;
use crate::uptime::{LIVE_STATES, reached, share_up, uptimes};
use serde_json::{Value, json};

/// Shows the uptime that given percentages of a job's instances have reached.
pub fn job_uptime(session: &mut Session<'_, '_>, args: &JobUptime) -> Outcome {
    let tasks = session.tasks(&args.job, LIVE_STATES, None, Exit::Api)?;
    let uptimes = uptimes(&tasks, session.world.time().wall());
    if session.world.json {
        let all = args.percentiles.0.iter();
        let all = all.map(|it| json!({"percentile": it, "seconds": reached(&uptimes, *it)}));
        let text = all.collect::<Value>().to_string();
        session.world.answer(&text);
        return Ok(Exit::Ok);
    }
    for percentile in &args.percentiles.0 {
        let uptime = match reached(&uptimes, *percentile) {
            Some(seconds) => format!("{:?}", seconds as f64),
            None => "0".to_owned(),
        };
        let line = format!("{percentile:?} percentile\t- {uptime} seconds");
        session.world.print(&line);
    }
    Ok(Exit::Ok)
}

/// Shows the percentage of a job's instances that have been up for given times.
pub fn task_up_count(session: &mut Session<'_, '_>, args: &TaskUpCount) -> Outcome {
    let tasks = session.tasks(&args.job, LIVE_STATES, None, Exit::Api)?;
    let uptimes = uptimes(&tasks, session.world.time().wall());
    if session.world.json {
        let share = |it: &Span| {
            let seconds = i64::try_from(it.0).unwrap_or(i64::MAX);
            let share = share_up(&uptimes, seconds, uptimes.len());
            json!({"seconds": it.0, "percent_up": share})
        };
        let text = args
            .durations
            .0
            .iter()
            .map(share)
            .collect::<Value>()
            .to_string();
        session.world.answer(&text);
        return Ok(Exit::Ok);
    }
    for duration in &args.durations.0 {
        let seconds = i64::try_from(duration.0).unwrap_or(i64::MAX);
        let share = share_up(&uptimes, seconds, uptimes.len());
        session.world.print(&format!("{duration}\t- {share:.2} %"));
    }
    Ok(Exit::Ok)
}
