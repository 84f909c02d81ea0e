//! Fits a job to its scheduler. An old one would silently drop the fields that it does not know, as Thrift does.

use crate::exit::{CommandError, Outcome};
use crate::jobfile::LoadedJob;
use crate::session::Session;
use crate::task::wire_runtime;
use aurora_base::version::OLDEST_RELEASE;
use aurora_thrift::api::{DataStatus, GetTierConfigResult, ListHostsResult, MemberRole};
use aurora_thrift::service::Request;

/// Fails if the job has fields that Apache Aurora lacks, and its scheduler is too old. On Mesos, removes the defaults
/// that cannot run there.
pub(crate) fn fit(
    session: &mut Session<'_, '_>,
    job: &mut LoadedJob,
    scheduler: &GetTierConfigResult,
) -> Outcome<()> {
    let has_notify = job.config.task_config.iter().any(|it| it.notify.is_some());
    let has_extensions =
        wire_runtime(&job.config).is_some() || job.config.cron_timezone.is_some() || has_notify;
    match scheduler.uses_mesos {
        Some(true) => remove_defaults_for_mesos(job),
        None if has_extensions => {
            check_version(session, &job.key.cluster)?;
            // Without `switch`, a 0.9.0 leader suspects an outdated client, and lets no update give up isolation.
            if let Ok(settings) = &mut job.update {
                settings.switch.get_or_insert(false);
            }
        }
        Some(false) | None => {}
    }
    Ok(())
}

/// A field that the file states stays, so that the scheduler rejects it with the reason.
fn remove_defaults_for_mesos(job: &mut LoadedJob) {
    let task = job.config.task_config.as_mut();
    let (Some(runtime), Some(fields)) = (
        task.and_then(|it| it.runtime.as_mut()),
        job.job.as_object_mut(),
    ) else {
        return;
    };
    let omitted = &job.source.omitted;
    if omitted.isolate && !job.source.has_paths {
        runtime.isolation = None;
        fields.shift_remove("isolate");
    }
    if omitted.clean_workdir {
        runtime.has_clean_workdir = None;
        fields.shift_remove("clean_workdir");
    }
    if omitted.network_allow {
        runtime.blocked = None;
        fields.shift_remove("network_allow");
    }
}

fn check_version(session: &mut Session<'_, '_>, cluster: &str) -> Outcome<()> {
    let found: Option<ListHostsResult> =
        session.query(cluster, &Request::ListHosts(Box::default()))?;
    let hosts = found.unwrap_or_default().hosts;
    let members = hosts.into_iter().filter_map(|it| it.member);
    let schedulers = members.filter(|it| it.is_reachable && it.role != Some(MemberRole::Witness));
    let numbers = |version: &str| {
        Vec::from_iter(
            version
                .split('.')
                .map_while(|it| it.parse::<u32>().ok())
                .take(2),
        )
    };
    let is_old = |version: String| numbers(&version) < numbers(OLDEST_RELEASE);
    if schedulers.filter_map(|it| it.version).any(is_old) {
        return Err(too_old(cluster));
    }
    Ok(())
}

/// Fails unless the scheduler that has listed these directories is at the level that backups and restores need.
pub(crate) fn check_level(cluster: &str, directories: &[DataStatus]) -> Outcome<()> {
    if directories.iter().any(|it| it.has_rounds != Some(true)) {
        return Err(too_old(cluster));
    }
    Ok(())
}

fn too_old(cluster: &str) -> CommandError {
    CommandError::configuration(format!(
        "The schedulers of cluster {cluster} are too old for this client. Upgrade them as upgrade.md in the manual \
         describes, or use a client of their version."
    ))
}
