//! `aurora host drain`: starts the scheduler's paced drain, and follows it.

use super::{agent_host, cluster, fetch, only};
use crate::args::HostDrain;
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::plan::current::{job_of, pinning_directories};
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::{Retry, expect_ok};
use crate::tty::InterruptNotice;
use crate::wait::progress::Progress;
use aurora_base::terminal::escape_line;
use aurora_thrift::api::{
    DrainWait, DrainingInstance, MaintenanceMode, PercentageSlaPolicy, ResponseCode, SlaPolicy,
};
use aurora_thrift::service::{DrainHosts, Request, SlaDrainHosts};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum number of instances in the progress line and in the final report.
const PROGRESS_MAX: usize = 3;
const REPORT_MAX: usize = 50;

fn request(host: &str, is_forced: bool) -> Request {
    let hosts = Some(only(host));
    if is_forced {
        return Request::DrainHosts(Box::new(DrainHosts { hosts }));
    }
    // Only the policies that jobs declare apply. Other jobs move one instance at a time.
    let no_policy = SlaPolicy::PercentageSlaPolicy(PercentageSlaPolicy::default());
    Request::SlaDrainHosts(Box::new(SlaDrainHosts {
        hosts,
        default_sla_policy: Some(no_policy),
        timeout_secs: timeouts::DRAIN_SLA_SECS,
    }))
}

fn name(it: &DrainingInstance) -> String {
    let job = it.job.as_ref().and_then(convert::model_key);
    let job = job.map(|job| job.to_string()).unwrap_or_default();
    format!("{job}/{}", it.instance)
}

fn reason(it: &DrainingInstance) -> String {
    let text = match it.waits_for {
        Some(DrainWait::Sla) => "is held by its SLA policy (--force overrides it)",
        Some(DrainWait::Turn) => {
            "is waiting for other instances to move, or as a per-host job for the other jobs to leave"
        }
        Some(DrainWait::Build) => "is waiting for its build on other hosts (--force overrides it)",
        Some(DrainWait::Probe) => "is waiting for other hosts to check its user, image and files",
        Some(DrainWait::Blocked) => {
            "keeps running because no other host could start it (--force stops it)"
        }
        Some(DrainWait::Stopping) => "is stopping",
        Some(DrainWait::Agent) => "cannot be stopped: the agent is not connected",
        Some(DrainWait::Starting) | None => "is starting on another host",
        Some(DrainWait::Placement) => "does not fit on any other host",
        Some(DrainWait::Data) => {
            "is pinned here by its data, and stays down until the host is activated"
        }
    };
    match &it.pending_reason {
        Some(reason) => format!("{text}: {reason}"),
        None => text.to_owned(),
    }
}

fn describe(instances: &[DrainingInstance], limit: usize) -> Vec<String> {
    let shown = instances.iter().take(limit);
    let mut lines: Vec<String> = shown
        .map(|it| format!("{} {}", name(it), reason(it)))
        .collect();
    if instances.len() > limit {
        lines.push(format!("and {} more", instances.len() - limit));
    }
    lines
}

/// The last observed state of a drain.
#[derive(Default)]
struct DrainState {
    is_drained: bool,
    instances: Vec<DrainingInstance>,
}

/// Polls until the host is empty and the replacements that can start have started, or until `timeout`.
fn follow(
    session: &mut Session<'_, '_>,
    cluster: &str,
    host: &str,
    timeout: Option<Duration>,
) -> Outcome<DrainState> {
    let time = session.ctx.time();
    let (start, mut drained_at) = (time.now(), None);
    let mut progress = Progress::new(session.ctx, true);
    let mut state = DrainState::default();
    loop {
        let mut found = fetch(session, cluster, Some(host))?;
        let mut text = "Waiting for a leader".to_owned();
        if let Some(found) = found.hosts.pop().filter(|_| found.has_leader) {
            let agent = found.agent.unwrap_or_default();
            state.is_drained = agent.mode == Some(MaintenanceMode::Drained);
            state.instances = found.draining;
            if !state.is_drained && agent.mode != Some(MaintenanceMode::Draining) {
                let message = format!("The drain of {host} was cancelled by another command");
                return Err(CommandError::failure(message));
            }
            let details = describe(&state.instances, PROGRESS_MAX).join("; ");
            text = format!("{} task(s) left: {details}", agent.tasks);
        }
        if state.is_drained {
            let waited = time.now().since(*drained_at.get_or_insert(time.now()));
            let is_starting = |it: &DrainingInstance| it.waits_for == Some(DrainWait::Starting);
            if waited >= timeouts::DRAIN_REPLACEMENT || !state.instances.iter().any(is_starting) {
                return Ok(state);
            }
        }
        if timeout.is_some_and(|timeout| time.now().since(start) >= timeout) {
            return Ok(state);
        }
        progress.show(session.ctx, &text);
        time.sleep(timeouts::HOST_POLL_INTERVAL);
    }
}

fn warn_about_data(session: &mut Session<'_, '_>, cluster: &str, host: &str) {
    let mut instances = BTreeSet::new();
    for directory in pinning_directories(session, cluster, vec![host.to_owned()]) {
        if let Some(job) = job_of(&directory) {
            instances.insert(format!("{job}/{}", directory.instance));
        }
    }
    if instances.is_empty() {
        return;
    }
    let names = Vec::from_iter(instances).join(", ");
    session.ctx.warn(&format!(
        "{names} cannot run until 'aurora host activate {host}', because data stays on its host. See also 'aurora \
         data move'."
    ));
}

/// Drains a host and waits.
pub(super) fn drain(session: &mut Session<'_, '_>, args: &HostDrain) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref())?;
    let Some(host) = agent_host(session, &cluster, &args.host)? else {
        return Ok(Exit::Ok);
    };
    warn_about_data(session, &cluster, &host);
    let (request, heading) = (request(&host, args.force), format!("Cannot drain {host}:"));
    let mut response = session.call(&cluster, &request, Retry::Always)?;
    if response.response_code == Some(ResponseCode::Ok) {
        for warning in response.details.drain(..).filter_map(|it| it.message) {
            session.ctx.warn(&warning);
        }
    }
    expect_ok(session.ctx, response, &heading)?;
    let continues = format!(
        "{host} keeps draining. Repeat this command to wait again, or cancel with 'aurora host activate {host}'."
    );
    InterruptNotice::install().set(&format!("Interrupted. {continues}"));
    session.ctx.info(&format!("Draining {host}"));
    let timeout = args.timeout.map(|span| Duration::from_secs(span.0));
    let state = follow(session, &cluster, &host, timeout)?;
    let to_json = |it: &DrainingInstance| {
        let waits_for = it.waits_for.map(DrainWait::name);
        json!({"instance": name(it), "waits_for": waits_for, "reason": reason(it)})
    };
    let waiting: Value = state.instances.iter().map(to_json).collect();
    session.ctx.report("drained", state.is_drained);
    session.ctx.report("waiting", waiting);
    let lines = describe(&state.instances, REPORT_MAX);
    if !state.is_drained {
        let lines = [format!("Timed out. {continues}")].into_iter().chain(lines);
        let message = Vec::from_iter(lines.map(|it| escape_line(&it))).join("\n  ");
        return Err(CommandError::new(Exit::Timeout, message));
    }
    for line in lines {
        session.ctx.warn(&line);
    }
    session.ctx.print(&format!("{host} is drained."));
    Ok(Exit::Ok)
}
