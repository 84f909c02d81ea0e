//! The requests that the hosts have forwarded to each job.

use super::history::Requests;
use crate::timeouts;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_model::{JobKey, Outcomes, PortTraffic, RequestExample, Traffic};
use aurora_policy::requests::RequestLog;
use aurora_policy::update::is_same_config;
use aurora_storage::Tables;
use std::collections::BTreeMap;

/// The requests to one job.
#[derive(Clone, Debug, Default)]
pub struct JobRequests {
    /// All that this leader has seen, by exposed port.
    pub totals: BTreeMap<u16, Traffic>,
    /// Those that have reached a task. Other problems explain why there was none.
    pub log: RequestLog,
    /// The version that was current at the latest request to it. The next three fields are about that.
    version: u32,
    traffic: Traffic,
    /// The requests that have failed most often.
    examples: Vec<RequestExample>,
    /// When each of those has failed last.
    last_failures: Vec<(RequestExample, Instant)>,
}

impl JobRequests {
    /// Returns the requests to a version that have failed most often, and within the last hour.
    pub fn examples(&self, now: Instant, version: u32) -> Vec<RequestExample> {
        let is_recent = |example: &&RequestExample| {
            let mut all = self.last_failures.iter();
            all.any(|(it, at)| it.is_like(example) && now.since(*at) < timeouts::HISTORY_SPAN)
        };
        let examples = self.examples.iter().filter(|_| self.version == version);
        examples.filter(is_recent).cloned().collect()
    }

    /// Whether a version has given more responses with a status below 300 than with a 4xx status.
    pub fn has_served(&self, version: u32) -> bool {
        let [plain, _, client_errors, _] = Requests::of(&self.traffic).by_class;
        self.version == version && plain > client_errors
    }

    fn add_to_current(&mut self, now: Instant, version: u32, count: &PortTraffic) {
        self.examples = self.examples(now, version);
        if self.version != version {
            self.version = version;
            self.traffic = Traffic::default();
        }
        self.traffic += count.traffic;
        for example in &count.examples {
            self.last_failures.retain(|(it, _)| !it.is_like(example));
            self.last_failures.push((example.clone(), now));
            example.clone().add_to(&mut self.examples);
        }
        self.last_failures
            .retain(|(last, _)| self.examples.iter().any(|it| it.is_like(last)));
    }

    /// Returns the version that is failing, if the failures began with a deploy.
    pub(super) fn failing_since_deploy(&self) -> Option<u32> {
        let failing = self.log.failing()?;
        // A site in maintenance works.
        let is_marked = failing.first_version.is_some() && !failing.is_maintenance();
        is_marked.then_some(failing.version)
    }
}

/// Adds the counts of one report. Returns their sum for each job. `first_report` is the time of this leader's first.
pub(super) fn record(
    jobs: &mut BTreeMap<JobKey, JobRequests>,
    now: Now,
    first_report: Timestamp,
    tables: &Tables,
    counts: &[PortTraffic],
) -> BTreeMap<JobKey, Traffic> {
    let mut sums = BTreeMap::<JobKey, Traffic>::new();
    let mut by_version = BTreeMap::<_, Outcomes>::new();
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
        if record.current().created > first_report {
            requests.log.note_deploy();
        }
        // After a rollback or a revert, several versions can have the task's configuration.
        let mut versions = std::iter::once(record.current()).chain(record.versions().iter().rev());
        let version = versions.find(|it| is_same_config(&it.job.task, &task.config));
        if version.is_some_and(|it| it.number == record.current().number) {
            requests.add_to_current(now.mono, record.current().number, count);
        }
        if count.task.is_some() {
            let key = (
                job,
                version.map_or(0, |it| it.number),
                record.current().number,
            );
            *by_version.entry(key).or_default() += count.traffic.outcomes();
        }
    }
    for ((job, version, current), outcomes) in by_version {
        let log = &mut jobs.entry(job.clone()).or_default().log;
        log.record(now.mono, version, outcomes, current);
    }
    sums
}
