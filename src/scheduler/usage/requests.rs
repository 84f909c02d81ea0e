//! The requests that the hosts have forwarded to each job.

use crate::timeouts;
use aurora_base::clock::Now;
use aurora_domain::requests::RequestLog;
use aurora_domain::update::is_same_config;
use aurora_model::{JobKey, PortTraffic, Traffic};
use aurora_storage::Tables;
use std::collections::BTreeMap;

/// The requests to one job.
#[derive(Clone, Debug, Default)]
pub struct JobRequests {
    /// All that this leader has seen, by exposed port.
    pub totals: BTreeMap<u16, Traffic>,
    /// Those that have reached a task. Other problems explain why there was none.
    pub log: RequestLog,
    /// The latest version whose requests this leader has seen from its deploy on.
    pub fresh_version: Option<u32>,
}

/// Adds the counts of one report. Returns their sum for each job.
pub(super) fn record(
    jobs: &mut BTreeMap<JobKey, JobRequests>,
    now: Now,
    tables: &Tables,
    counts: &[PortTraffic],
) -> BTreeMap<JobKey, Traffic> {
    let mut sums = BTreeMap::<JobKey, Traffic>::new();
    let mut by_version = BTreeMap::<_, Traffic>::new();
    for count in counts {
        let task = match &count.task {
            Some(task) => tables.task(task),
            None => tables.exposed_tasks().find(|it| {
                it.config
                    .runtime
                    .expose
                    .iter()
                    .any(|it| it.port == count.port)
            }),
        };
        let Some((task, record)) = task.and_then(|it| Some((it, tables.job_record(it.job())?)))
        else {
            continue;
        };
        let job = task.job();
        *sums.entry(job.clone()).or_default() += count.traffic;
        let requests = jobs.entry(job.clone()).or_default();
        *requests.totals.entry(count.port).or_default() += count.traffic;
        if now.wall.since(record.current().created) < timeouts::FRESH_VERSION {
            requests.fresh_version = Some(record.current().number);
        }
        // After a rollback or a revert, several versions can have the task's configuration.
        let mut versions = std::iter::once(record.current()).chain(record.versions().iter().rev());
        let version = versions.find(|it| is_same_config(&it.job.task, &task.config));
        if count.task.is_some() {
            let key = (
                job,
                version.map_or(0, |it| it.number),
                record.current().number,
            );
            *by_version.entry(key).or_default() += count.traffic;
        }
    }
    for ((job, version, current), traffic) in by_version {
        let log = &mut jobs.entry(job.clone()).or_default().log;
        log.record(now.mono, version, traffic, current);
    }
    sums
}
