//! Fields that have no effect, or that contradict the kind of job.

use super::Job;
use crate::jobfile::AURORA_EXECUTOR;
use aurora_model::NotifyFormat;
use aurora_thrift::api::NotifyUrl;

pub(super) fn scheduled_service(job: &Job<'_>) -> Option<String> {
    let message = "has a cron_schedule, but a Service runs all the time. Write Job instead.";
    (job.task.is_service && job.is_cron()).then(|| message.to_owned())
}

pub(super) fn batch_server(job: &Job<'_>) -> Option<String> {
    let has_timeout = job.source.has_timeout || job.runtime.timeout_secs > 0;
    if job.task.is_service || job.is_cron() || job.runtime.expose.is_empty() || has_timeout {
        return None;
    }
    let message = "exposes a port, but a Job runs once, and a deploy waits for it to exit. For a server, write \
                   Service instead of Job; otherwise set timeout_secs.";
    Some(message.to_owned())
}

pub(super) fn notify_format(job: &Job<'_>) -> Option<String> {
    let Some(NotifyUrl::Url(url)) = &job.task.notify else {
        return None;
    };
    if job.task.notify_format.is_some() {
        return None;
    }
    let location = &job.source.notify_location;
    let name = NotifyFormat::suggest(url)?.name();
    Some(format!(
        "{location}: this service expects format='{name}'; set it, or format='json' to keep the default"
    ))
}

pub(super) fn deprecated_production(job: &Job<'_>) -> Option<String> {
    let message = "`production` is deprecated; set `tier` instead, for example tier = 'preferred'";
    (job.task.production && !job.source.has_tier).then(|| message.to_owned())
}

pub(super) fn ignored_fields(job: &Job<'_>) -> Vec<String> {
    let task = &job.fields.task;
    let executor = &job.fields.executor_config;
    let mut messages = Vec::new();
    if !job.fields.task_links.is_empty() {
        messages.push("`task_links` has no effect");
    }
    if task.user.is_some() {
        messages.push("`user` of the task has no effect: it runs as the job's role");
    }
    if task
        .processes
        .iter()
        .any(|process| process.resources.is_some())
    {
        messages.push("`resources` of a process have no effect: only the task's resources apply");
    }
    if executor.name == AURORA_EXECUTOR && !executor.data.is_empty() {
        messages.push(
            "`data` of executor_config has no effect: AuroraExecutor receives the job instead",
        );
    }
    messages.into_iter().map(str::to_owned).collect()
}
