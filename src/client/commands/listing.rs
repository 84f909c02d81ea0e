//! `aurora job list`, `status` and `open`: jobs by patterns.

use crate::args::{List, Open, Status, Ui};
use crate::convert::model_key;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, PartialKey};
use crate::render::status::{self, JobTasks};
use crate::session::Session;
use crate::temporary;
use crate::transport::tunnel;
use crate::wait::pending;
use aurora_thrift::api::GetJobsResult;
use aurora_thrift::service::{GetJobs, Request};
use serde_json::json;
use std::collections::BTreeSet;
use std::io::IsTerminal;

/// Lists the jobs that match.
pub(crate) fn list(session: &mut Session<'_, '_>, args: &List) -> Outcome {
    let pattern = args.key.resolve(session)?;
    let found = matching(session, &pattern)?;
    let keys: Vec<String> = found.iter().map(ToString::to_string).collect();
    if session.ctx.json {
        session.ctx.print_json(&json!(keys).to_string());
        return Ok(Exit::Ok);
    }
    for key in keys {
        session.ctx.print(&key);
    }
    Ok(Exit::Ok)
}

/// Shows the tasks of the jobs that match.
pub(crate) fn status(session: &mut Session<'_, '_>, args: &Status) -> Outcome {
    let pattern = args.key.resolve(session)?;
    let mut found = Vec::new();
    for key in matching(session, &pattern)? {
        let (tasks, temporary) = session
            .tasks_and_temporary(&key, &[])
            .map_err(|error| error.rejected_as(Exit::InvalidParameter))?;
        if tasks.is_empty() && temporary.is_empty() {
            continue;
        }
        let mut job = JobTasks::new(key.clone(), tasks);
        job.temporary = temporary;
        if job.is_pending() && !session.ctx.json {
            // Show the tasks even if the pending reasons are unavailable.
            job.explain(&pending::reasons(session, &key).unwrap_or_default());
        }
        found.push(job);
    }
    if session.ctx.json {
        let json = if found.is_empty() {
            status::nothing_json(&pattern)
        } else {
            status::json(&found)
        };
        session.ctx.print_json(&json);
        return Ok(Exit::Ok);
    }
    if found.is_empty() {
        let message = format!("Found no jobs matching {pattern}");
        return Err(CommandError::parameter(message));
    }
    let zone = session.ctx.settings.zone.clone();
    let no_message = if std::io::stdout().is_terminal() {
        ""
    } else {
        status::NO_MESSAGE
    };
    for job in &found {
        session
            .ctx
            .print_lines(status::text(job, &zone, no_message));
        if let Some(lines) = temporary::listing(&job.temporary, session.ctx.time().wall()) {
            session.ctx.print_lines(lines);
        }
    }
    Ok(Exit::Ok)
}

/// Opens a web UI page.
pub(crate) fn open(session: &mut Session<'_, '_>, args: &Open) -> Outcome {
    let page = args.page.resolve(session)?;
    let cluster = session.cluster(&page.cluster)?;
    // The scheduler's port may not be reachable from here.
    if cluster.text("proxy_url")?.is_none() && cluster.scheduler_uri()?.starts_with(tunnel::SCHEME)
    {
        let args = Ui {
            page: Some(args.page.clone()),
            port: None,
            no_browser: false,
        };
        return super::ui::ui(session, &args);
    }
    let path: Vec<&str> = page.path.iter().map(String::as_str).collect();
    let url = session.page(&page.cluster, &path)?;
    session.ctx.report("url", url.as_str());
    session.open_browser(&url);
    Ok(Exit::Ok)
}

/// Returns the jobs that match a pattern. A full job key is not looked up.
fn matching(session: &mut Session<'_, '_>, pattern: &PartialKey) -> Outcome<Vec<ClusterJob>> {
    if let Some(key) = pattern.one_job()? {
        session.cluster(&key.cluster)?;
        return Ok(vec![key]);
    }
    let clusters = match pattern.one_cluster() {
        Some(cluster) => vec![cluster.to_owned()],
        None => session.cluster_names(),
    };
    let request = Request::GetJobs(Box::new(GetJobs {
        owner_role: pattern.one_role().map(str::to_owned),
    }));
    let mut found = BTreeSet::new();
    for cluster in clusters {
        let jobs: GetJobsResult = session.query(&cluster, &request)?.unwrap_or_default();
        let keys = jobs
            .configs
            .iter()
            .filter_map(|c| model_key(c.key.as_ref()?));
        found.extend(
            keys.filter(|job| pattern.matches(job))
                .map(|job| ClusterJob::new(&cluster, job)),
        );
    }
    Ok(found.into_iter().collect())
}
