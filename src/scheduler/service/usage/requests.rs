//! The requests that the hosts have forwarded to each job.

use super::history::Requests;
use crate::timeouts;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_model::{JobKey, Outcomes, PortTraffic, RequestExample, Traffic};
use aurora_policy::requests::RequestLog;
use aurora_policy::update::is_same_config;
use aurora_storage::Tables;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of failing requests that are counted for one job. More than are shown, so that a new one can catch up.
const EXAMPLES_MAX: usize = 32;

/// The requests to one job.
#[derive(Clone, Debug, Default)]
pub struct JobRequests {
    /// All requests that this leader has seen, by exposed port.
    pub totals: BTreeMap<u16, Traffic>,
    /// The requests that have reached a task. If no task was available, other problems report why.
    pub log: RequestLog,
    /// The version that was current at its latest request. The next two fields describe this version.
    version: u32,
    traffic: Traffic,
    /// The requests that have failed, each with the time of its last failure, and ordered by that time.
    examples: Vec<(RequestExample, Instant)>,
}

impl JobRequests {
    /// Returns the requests to a version that have failed most often, and within the last hour.
    pub fn examples(&self, now: Instant, version: u32) -> Vec<RequestExample> {
        let mut recent = Vec::new();
        for (example, failed_at) in &self.examples {
            if self.version == version && now.since(*failed_at) < timeouts::HISTORY_SPAN {
                recent.push(example.clone());
            }
        }
        recent.sort_by_key(|example| Reverse(example.count));
        recent.truncate(RequestExample::LIST_MAX);
        recent
    }

    /// Whether a version has given more responses with a status below 300 than with a 4xx status.
    pub fn has_served(&self, version: u32) -> bool {
        let [plain, _, client_errors, _] = Requests::of(&self.traffic).by_class;
        self.version == version && plain > client_errors
    }

    fn add_to_current(&mut self, now: Instant, version: u32, count: &PortTraffic) {
        if self.version != version {
            self.version = version;
            self.traffic = Traffic::default();
            self.examples.clear();
        }
        self.traffic += count.traffic;
        self.examples
            .retain(|(_, failed_at)| now.since(*failed_at) < timeouts::HISTORY_SPAN);
        for example in &count.examples {
            let mut example = example.clone();
            if let Some(at) = self
                .examples
                .iter()
                .position(|it| it.0.has_same_result(&example))
            {
                let (earlier, _) = self.examples.remove(at);
                example.count = example.count.saturating_add(earlier.count);
            } else if self.examples.len() == EXAMPLES_MAX {
                self.examples.remove(0);
            }
            self.examples.push((example, now));
        }
    }

    /// Returns the version that is failing, if the failures began with a deploy.
    pub(super) fn failing_since_deploy(&self) -> Option<u32> {
        let failing = self.log.failing()?;
        // A site in maintenance mode does not count as failing.
        let is_marked = failing.first_version.is_some() && !failing.is_maintenance();
        is_marked.then_some(failing.version)
    }
}

/// Adds the counts of one report. Returns their sum for each job. `first_report` is the time of the first report that
/// this leader received.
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

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::RequestEnd;

    fn report(requests: &mut JobRequests, failures: &[(&str, u64)]) {
        let example = |(request, count): &(&str, u64)| RequestExample {
            count: *count,
            ..RequestExample::new(request.as_bytes(), RequestEnd::Response(500))
        };
        let count = PortTraffic {
            port: 80,
            task: None,
            traffic: Traffic::default(),
            examples: failures.iter().map(example).collect(),
        };
        requests.add_to_current(Instant::ZERO, 1, &count);
    }

    #[test]
    fn new_outage_overtakes_old_failures_despite_a_scanner() {
        let mut requests = JobRequests::default();
        let old = ["GET /a", "GET /b", "GET /c", "GET /d"].map(|request| (request, 100));
        report(&mut requests, &old);
        for number in 0..10 {
            let scan = format!("GET /scan/{number}");
            report(&mut requests, &[("GET /cart", 20), (&scan, 1)]);
        }
        let shown = requests.examples(Instant::ZERO, 1);
        assert_eq!((&*shown[0].request, shown[0].count), ("GET /cart", 200));
        assert_eq!(shown.len(), RequestExample::LIST_MAX);
        assert_eq!(requests.examples(Instant::ZERO, 2), []);

        for number in 0..100 {
            report(&mut requests, &[(&format!("GET /{number}"), 1)]);
        }
        assert_eq!(requests.examples.len(), EXAMPLES_MAX);
    }
}
