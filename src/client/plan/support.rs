//! Detects schedulers that would silently drop the newer fields of a job, as Thrift does with unknown fields.

use crate::exit::{CommandError, Outcome};
use crate::jobfile::LoadedJob;
use crate::session::Session;
use crate::task::wire_runtime;
use crate::transport::scheduler::Retry;
use aurora_thrift::api::{Disposable, JobConfiguration, Resource, ResponseResult, RuntimeConfig};
use aurora_thrift::service::{PopulateJobConfig, Request};
use serde_json::Value;

const FIELDS: [&str; 6] = [
    "env",
    "files",
    "data",
    "expose",
    "cron_timezone",
    "timeout_secs",
];

const NO_CPU: Resource = Resource::NumCpus(0.0);

fn level_5_feature(runtime: &RuntimeConfig) -> Option<&'static str> {
    let has_target = runtime.expose.iter().any(|it| it.target.is_some());
    let target = has_target.then_some("an Expose with a target");
    runtime
        .image_process
        .as_ref()
        .map(|_| "no processes")
        .or(target)
}

fn level_9_feature(runtime: &RuntimeConfig) -> Option<&'static str> {
    if runtime.backup.iter().any(|it| it.database.is_some()) {
        return Some("Backup(database=...)");
    }
    let is_clean = runtime.has_clean_workdir.is_some();
    is_clean.then_some("clean_workdir=True, the default of edition 3")
}

fn level_8_feature(runtime: &RuntimeConfig) -> Option<&'static str> {
    if runtime.disposable.is_some() {
        return Some("disposable");
    }
    if runtime.backup.iter().any(|it| it.runs_in_sharer.is_some()) {
        return Some("a dump of a batch job's data");
    }
    let mut paths = runtime.data.iter().flat_map(|it| &it.path);
    let has_link = paths.any(|it| !it.starts_with('/'));
    has_link.then_some("Data with a relative path")
}

fn level_7_feature(runtime: &RuntimeConfig) -> Option<&'static str> {
    if runtime.domains.is_some() {
        return Some("a domain");
    }
    if runtime.backup.is_some() {
        return Some("a Backup");
    }
    if runtime.build_steps.is_some() {
        return Some("build_once=True, the default of edition 2");
    }
    if runtime.rebuild_id.is_some() {
        return Some("a build to repeat with --rebuild");
    }
    if runtime.isolation.is_some() {
        return Some("isolate=True, the default of edition 2");
    }
    if runtime.blocked.is_some() {
        return Some("network_allow, a default of edition 2");
    }
    let has_http = runtime.expose.iter().any(|it| it.is_http.is_some());
    has_http.then_some("an HTTP port, the default of edition 2")
}

fn level_6_feature(runtime: &RuntimeConfig) -> Option<&'static str> {
    let init = runtime.image_process.as_ref().and_then(|it| it.init);
    (runtime.stop_timeout_secs.map(|_| "stop_timeout_secs"))
        .or(runtime.network.as_ref().map(|_| "network"))
        .or(runtime.is_per_host.map(|_| "instances='per-host'"))
        .or(init.map(|_| "init"))
        .or(indirect_feature(runtime))
}

/// The features of level 6 for which the probe has a stand-in, because most need uploads, secrets or other jobs.
fn indirect_feature(runtime: &RuntimeConfig) -> Option<&'static str> {
    let files = || runtime.files.iter();
    let all = [
        (runtime.build.is_some(), "a Build"),
        (
            runtime.named_secrets.is_some(),
            "a secret in a value or file",
        ),
        (files().any(|it| it.to.is_some()), "Files(to=...)"),
        (
            files().any(|it| it.is_rendered == Some(true)),
            "Files(render=True)",
        ),
        (
            runtime.data.iter().any(|it| it.of.is_some()),
            "Data(of=...)",
        ),
        (
            runtime.has_no_new_privileges.is_some(),
            "a string command or setuid=False",
        ),
        (runtime.burst.is_some(), "no limit on cpu, ram or disk"),
    ];
    all.into_iter().find(|it| it.0).map(|it| it.1)
}

fn reserves_no_cpu(job: &LoadedJob) -> bool {
    job.config
        .task_config
        .iter()
        .any(|it| it.resources.contains(&NO_CPU))
}

/// Returns a variant of the job that any scheduler accepts, and from which it drops what it does not know.
fn probe(job: &LoadedJob, runtime: Option<&RuntimeConfig>) -> JobConfiguration {
    if runtime.is_none() && job.config.cron_timezone.is_none() {
        // Only `notify` needs checking. It also works with custom executors, for which `PROBE` would be rejected.
        return job.config.clone();
    }
    let domains = runtime.and_then(|it| it.domains.clone());
    // The response has only the task configuration, so the variable `PROBE` stands in for the job's extension fields: a
    // scheduler that lacks them drops it.
    let mut probe = job.config.clone();
    let task = probe.task_config.get_or_insert_default();
    if let Some(cpus) = task.resources.iter_mut().find(|it| **it == NO_CPU) {
        *cpus = Resource::NumCpus(1.0);
    }
    let has_stand_in = reserves_no_cpu(job) || runtime.is_some_and(|it| it.build_steps.is_some());
    task.runtime = Some(RuntimeConfig {
        env: [("PROBE".to_owned(), String::new())].into(),
        image_process: runtime.and_then(|it| it.image_process.clone()),
        stop_timeout_secs: runtime.and_then(|it| it.stop_timeout_secs),
        network: runtime.and_then(|it| it.network.clone()),
        // `rebuild_id` also tests support for `cpu=0` and for build steps, which may need uploads and secrets.
        rebuild_id: runtime
            .and_then(|it| it.rebuild_id)
            .or(has_stand_in.then_some(1)),
        isolation: runtime.and_then(|it| it.isolation.clone()),
        blocked: runtime.and_then(|it| it.blocked.clone()),
        is_per_host: runtime.and_then(|it| it.is_per_host),
        has_no_new_privileges: runtime.and_then(indirect_feature).map(|_| true),
        expose: runtime
            .iter()
            .flat_map(|it| &it.expose)
            .filter(|it| it.target.is_some() || it.is_http.is_some() || domains.is_some())
            .cloned()
            .collect(),
        domains,
        has_clean_workdir: runtime.and_then(level_9_feature).map(|_| true),
        disposable: runtime.and_then(level_8_feature).map(|_| Disposable {
            paths: vec!["PROBE".to_owned()],
        }),
        ..RuntimeConfig::default()
    });
    probe
}

/// Fails if the job uses fields that its scheduler does not support.
pub(crate) fn check(session: &mut Session<'_, '_>, job: &LoadedJob) -> Outcome<()> {
    let runtime = wire_runtime(&job.config);
    let has_notify = job.config.task_config.iter().any(|it| it.notify.is_some());
    if runtime.is_none() && job.config.cron_timezone.is_none() && !has_notify {
        return Ok(());
    }
    let request = Request::PopulateJobConfig(Box::new(PopulateJobConfig {
        description: Some(probe(job, runtime)),
        ..PopulateJobConfig::default()
    }));
    let response = session.call(&job.key.cluster, &request, Retry::Always)?;
    // A job that is rejected here is also rejected when it is submitted, with the reason.
    let Some(ResponseResult::PopulateJobResult(result)) = response.result else {
        return Ok(());
    };
    let known = result.task_config.unwrap_or_default();
    let dropped_notify = (has_notify && known.notify.is_none()).then_some("notify");
    let has_format = job.job["notify"]["format"].is_string();
    let dropped_format =
        (has_format && known.notify_format.is_none()).then_some("Notify(format=...)");
    let known = known.runtime;
    let dropped = |feature: fn(&RuntimeConfig) -> Option<&'static str>| {
        runtime
            .and_then(feature)
            .filter(|_| known.as_ref().and_then(feature).is_none())
    };
    let level_6 = dropped(level_6_feature)
        .or(dropped_format)
        .zip(Some("0.6.0"));
    let level_5 = dropped(level_5_feature)
        .or(dropped_notify)
        .zip(Some("0.5.0"));
    let needs_cpu = reserves_no_cpu(job) && known.as_ref().and_then(level_7_feature).is_none();
    let level_7 = dropped(level_7_feature)
        .or(needs_cpu.then_some("cpu=0, the default of edition 2"))
        .zip(Some("0.7.0"));
    let level_8 = dropped(level_8_feature).zip(Some("0.8.0"));
    let level_9 = dropped(level_9_feature).zip(Some("0.9.0"));
    if let Some((feature, release)) = level_9.or(level_8).or(level_7).or(level_6).or(level_5) {
        let message = format!(
            "The scheduler of cluster {} is too old for {}, which has {feature}. Upgrade it to {release} or later.",
            job.key.cluster, job.key
        );
        return Err(CommandError::configuration(message));
    }
    if known.is_some() || runtime.is_none() && has_notify {
        return Ok(());
    }
    Err(level_3_error(job, runtime))
}

fn level_3_error(job: &LoadedJob, runtime: Option<&RuntimeConfig>) -> CommandError {
    let is_used = |name: &&str| {
        job.job
            .get(name)
            .is_some_and(|it| *it != Value::Array(Vec::new()))
    };
    let mut used: Vec<_> = FIELDS.into_iter().filter(is_used).collect();
    used.extend(
        runtime
            .filter(|it| it.has_stop_signal)
            .map(|_| "stop_signal"),
    );
    let message = format!(
        "The scheduler of cluster {} is too old for these fields of {}: {}. Upgrade it to 0.3.0 or later, or \
         remove them.",
        job.key.cluster,
        job.key,
        used.join(", ")
    );
    CommandError::configuration(message)
}
