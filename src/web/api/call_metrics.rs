//! Call metrics and logging.

use super::Outcome;
use super::authorize::job_key;
use aurora_access::Caller;
use aurora_base::stats;
use aurora_thrift::Request;
use aurora_thrift::api::{Hosts, JobKey, JobUpdateKey, Response, ResponseResult};
use aurora_thrift::service::Scope;
use std::time::Duration;

/// Maximum length of a logged subject, in characters. A call may list ten thousand instances.
const SUBJECT_CHARS_MAX: usize = 200;

/// The method and its subject for the log, such as a job or hosts.
pub(super) fn title(request: &Request) -> String {
    let mut title = request.name().to_owned();
    let subject = subject(request).unwrap_or_default();
    if !subject.is_empty() {
        title.push(' ');
        title.extend(subject.chars().take(SUBJECT_CHARS_MAX));
        if subject.chars().nth(SUBJECT_CHARS_MAX).is_some() {
            title.push_str("...");
        }
    }
    title
}

fn subject(request: &Request) -> Option<String> {
    match request {
        Request::KillTasks(args) => args.job.as_ref().map(|key| some_of(key, &args.instances)),
        Request::RestartShards(args) => args.job.as_ref().map(|key| some_of(key, &args.shard_ids)),
        Request::AddInstances(args) => {
            let key = args.key.as_ref()?.job_key.as_ref()?;
            Some(format!("{} +{}", job(key), args.count))
        }
        Request::RevertJob(args) => Some(to(args.job.as_ref()?, args.version)),
        Request::UndoDeploy(args) => {
            let kind = if args.dry_run { "(dry run) " } else { "" };
            Some(kind.to_owned() + &Vec::from_iter(args.jobs.iter().map(job)).join(", "))
        }
        Request::ScaleJob(args) => Some(to(args.job.as_ref()?, args.instance_count)),
        Request::PauseJobUpdate(args) => args.key.as_ref().map(update),
        Request::ResumeJobUpdate(args) => args.key.as_ref().map(update),
        Request::AbortJobUpdate(args) => args.key.as_ref().map(update),
        Request::RollbackJobUpdate(args) => args.key.as_ref().map(update),
        Request::PulseJobUpdate(args) => args.key.as_ref().map(update),
        Request::RemoveData(args) => {
            let instances = some_of(args.job.as_ref()?, &args.instances);
            let forget = if args.forget { " (forget)" } else { "" };
            Some(format!("{instances}{forget} {}", args.names.join(", ")))
        }
        Request::MoveData(args) => {
            let instance = some_of(args.job.as_ref()?, [&args.instance]);
            let accept = if args.accept == Some(true) {
                " (accept)"
            } else {
                ""
            };
            Some(format!("{instance} to {}{accept}", args.host.as_ref()?))
        }
        Request::InviteHost(args) if args.is_scheduler => Some("scheduler".to_owned()),
        Request::InviteHost(_) => Some("worker".to_owned()),
        Request::RemoveHost(args) if args.is_after_restore == Some(true) => {
            Some(format!("{} lost host(s)", args.lost_hosts.len()))
        }
        Request::RemoveHost(args) => {
            let forget = if args.forget_data {
                " (forget data)"
            } else {
                ""
            };
            Some(format!("{}{forget}", args.host.as_ref()?))
        }
        Request::SetSetting(args) => super::settings::subject(args),
        Request::UnsetSetting(args) => Some(args.name.as_ref()?.escape_debug().to_string()),
        Request::SetQuota(args) => args.owner_role.clone(),
        Request::ForceTaskState(args) => {
            let status = args.status.map_or("nothing", |status| status.name());
            Some(format!("{} to {status}", args.task_id.as_ref()?))
        }
        Request::StageRecovery(args) => args
            .rehearsal_backup_id
            .clone()
            .or_else(|| args.backup_id.clone()),
        Request::StartMaintenance(args) => args.hosts.as_ref().map(hosts),
        Request::DrainHosts(args) => args.hosts.as_ref().map(hosts),
        Request::MaintenanceStatus(args) => args.hosts.as_ref().map(hosts),
        Request::EndMaintenance(args) => args.hosts.as_ref().map(hosts),
        Request::SlaDrainHosts(args) => args.hosts.as_ref().map(hosts),
        _ => super::secrets::subject(request).or_else(|| job_key(request).map(job)),
    }
}

/// Formats a job key as `role/environment/name`.
pub(super) fn job(key: &JobKey) -> String {
    let parts = [&key.role, &key.environment, &key.name];
    parts
        .map(|part| part.as_deref().unwrap_or_default())
        .join("/")
}

fn some_of<'i>(key: &JobKey, instances: impl IntoIterator<Item = &'i i32>) -> String {
    let shown = instances.into_iter().take(SUBJECT_CHARS_MAX);
    let numbers: Vec<String> = shown.map(i32::to_string).collect();
    if numbers.is_empty() {
        job(key)
    } else {
        format!("{} [{}]", job(key), numbers.join(", "))
    }
}

fn to(key: &JobKey, target: Option<i32>) -> String {
    target.map_or_else(|| job(key), |target| format!("{} to {target}", job(key)))
}

fn update(key: &JobUpdateKey) -> String {
    let of = key.job.as_ref().map(job).unwrap_or_default();
    format!("{of} {}", key.id.as_deref().unwrap_or_default())
}

fn hosts(hosts: &Hosts) -> String {
    let names: Vec<&str> = hosts.host_names.iter().map(String::as_str).collect();
    names.join(", ")
}

/// Counts, times and logs a call, at INFO level if it is mutating. Returns the response code and messages.
pub(super) fn call(
    method: &str,
    title: &str,
    scope: Scope,
    caller: &Caller,
    outcome: &Outcome,
    took: Duration,
) -> (String, String) {
    let user = caller.name();
    let registry = stats::global();
    registry
        .sliding(&format!("scheduler_thrift_{method}"), "nanos")
        .record_nanos(took);
    let (response, streamed) = match outcome {
        Outcome::Response(response) => (response, 0),
        Outcome::Listing(response, rows) => (response, rows.count()),
        Outcome::Rejected(rejection) => {
            log::info!("{title} by {user} at {}: {rejection}", caller.peer());
            return (rejection.code().to_owned(), rejection.to_string());
        }
        Outcome::Unknown => {
            log::warn!("{title} by {user}: the outcome is unknown");
            return ("UNKNOWN".to_owned(), String::new());
        }
    };
    let code = response.response_code.map_or("none", |code| code.name());
    registry
        .counter(&format!("scheduler_thrift_response_{code}"))
        .increment();
    if let Some(work) = workload(response) {
        registry
            .counter(&format!("scheduler_thrift_workload_{method}"))
            .add((work + streamed) as u64);
    }
    let level = match scope {
        Scope::Open => log::Level::Debug,
        Scope::Job | Scope::Admin => log::Level::Info,
    };
    let details = response.details.iter();
    let messages: Vec<&str> = details.filter_map(|d| d.message.as_deref()).collect();
    let messages = messages.join("; ");
    log::log!(
        level,
        "{}",
        format!("{title} by {user}: {code} {messages}").trim_end()
    );
    (code.to_owned(), messages)
}

/// The number of elements that a read returned.
fn workload(response: &Response) -> Option<usize> {
    Some(match response.result.as_ref()? {
        ResponseResult::ScheduleStatusResult(found) => found.tasks.len(),
        ResponseResult::GetPendingReasonResult(found) => found.reasons.len(),
        ResponseResult::ConfigSummaryResult(found) => {
            found.summary.as_ref().map_or(0, |s| s.groups.len())
        }
        ResponseResult::RoleSummaryResult(found) => found.summaries.len(),
        ResponseResult::JobSummaryResult(found) => found.summaries.len(),
        ResponseResult::GetJobsResult(found) => found.configs.len(),
        ResponseResult::GetJobUpdateSummariesResult(found) => found.update_summaries.len(),
        ResponseResult::GetJobUpdateDetailsResult(found) => found.details_list.len(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::service::{DrainHosts, KillTasks, StartCronJob};

    fn key() -> Option<JobKey> {
        Some(JobKey {
            role: Some("www".to_owned()),
            environment: Some("prod".to_owned()),
            name: Some("web".to_owned()),
        })
    }

    #[test]
    fn log_title_includes_the_subject() {
        let kill = |instances: std::ops::Range<i32>| {
            let instances = instances.collect();
            let message = None;
            title(&Request::KillTasks(Box::new(KillTasks {
                job: key(),
                instances,
                message,
            })))
        };
        assert_eq!(kill(0..0), "killTasks www/prod/web");
        assert_eq!(kill(0..2), "killTasks www/prod/web [0, 1]");
        assert_eq!(
            kill(0..10_000).chars().count(),
            "killTasks ".len() + SUBJECT_CHARS_MAX + "...".len()
        );
        let start = StartCronJob::default();
        assert_eq!(
            title(&Request::StartCronJob(Box::new(start))),
            "startCronJob"
        );
        let host_names = ["a", "b"].map(str::to_owned).into_iter().collect();
        let drain = DrainHosts {
            hosts: Some(Hosts { host_names }),
        };
        assert_eq!(
            title(&Request::DrainHosts(Box::new(drain))),
            "drainHosts a, b"
        );
    }
}
