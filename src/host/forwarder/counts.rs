//! Counts the outcomes of the requests to one port: all requests for the usage report, and each task's latest requests
//! for an update that watches the task.

use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::{
    ClientHash, KnownRequests, Outcomes, PortTraffic, RequestEnd, RequestExample, TaskId,
    TaskTraffic, Traffic,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// A period lasts until it has this many classified requests, so a service with little traffic keeps an old sample.
const PERIOD_REQUESTS_MIN: u64 = 20;

/// The request counts of one port.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    latest: BTreeMap<TaskId, TaskCounts>,
    /// The requests since the last usage report, by the task that they reached.
    unsent: BTreeMap<Option<TaskId>, (Traffic, Vec<RequestExample>)>,
    known: KnownRequests,
}

/// The recent request counts of one task. Only new requests end a period, so a standby task keeps its counts from just
/// before the traffic switch.
#[derive(Debug, Default)]
struct TaskCounts {
    previous: Traffic,
    current: Traffic,
    /// The sum of all periods before `current`.
    earlier: Traffic,
    since: Instant,
    examples: Vec<RequestExample>,
    /// See [`TaskTraffic::has_responded`].
    has_responded: bool,
    is_reported: bool,
}

impl Counts {
    /// Counts requests by status and duration. Only requests passed to [`Self::classify`] affect the verdict on a
    /// version.
    pub(crate) fn add(&mut self, task: Option<&TaskId>, mut traffic: Traffic, now: Instant) {
        traffic.classified = Some(Outcomes::default());
        self.add_classified(task, traffic, now);
    }

    fn add_classified(&mut self, task: Option<&TaskId>, traffic: Traffic, now: Instant) {
        self.unsent.entry(task.cloned()).or_default().0 += traffic;
        let Some(task) = task else {
            return;
        };
        let periods = self
            .latest
            .entry(task.clone())
            .or_insert_with(|| TaskCounts {
                since: now,
                ..TaskCounts::default()
            });
        if now.since(periods.since) >= timeouts::COUNTS_PERIOD_MIN
            && periods.current.outcomes().total() >= PERIOD_REQUESTS_MIN
        {
            periods.previous = std::mem::take(&mut periods.current);
            periods.earlier += periods.previous;
            periods.since = now;
        }
        periods.current += traffic;
        periods.has_responded |= traffic.responses > 0;
        periods.is_reported = false;
    }

    /// Counts the outcome of a request, and keeps a failed request as an example.
    pub(crate) fn classify(
        &mut self,
        task: &TaskId,
        request: &[u8],
        client: ClientHash,
        end: RequestEnd,
        waited: Duration,
        now: Instant,
    ) {
        let outcomes = self.known.classify(request, client, end, waited);
        let traffic = Traffic {
            classified: Some(outcomes),
            ..Traffic::default()
        };
        self.add_classified(Some(task), traffic, now);
        let has_counted = outcomes.total() > outcomes.succeeded || outcomes.repeated > 0;
        // A failure of a page that has never worked does not count, but is still shown as an example.
        if !has_counted && outcomes.unknown_failures == 0 {
            return;
        }
        let example = RequestExample::new(request, end);
        if has_counted
            && outcomes.rejected == 0
            && let Some(periods) = self.latest.get_mut(task)
        {
            example.clone().add_to(&mut periods.examples);
        }
        example.add_to(&mut self.unsent.entry(Some(task.clone())).or_default().1);
    }

    pub(crate) fn begin_watch(&mut self) {
        for periods in self.latest.values_mut() {
            periods.has_responded = false;
            periods.examples = Vec::new();
        }
    }

    /// Ends a watch: discards the examples, and the latest requests of the tasks that are not kept.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&TaskId) -> bool) {
        self.latest.retain(|task, periods| {
            periods.examples = Vec::new();
            is_kept(task)
        });
    }

    /// Makes the next report include every task, for an agent that may have no counts yet.
    pub(crate) fn repeat(&mut self) {
        for periods in self.latest.values_mut() {
            periods.is_reported = false;
        }
    }

    /// Passes the latest counts of each task with new requests to `send`, which returns whether it delivered them.
    /// Returns whether all counts were delivered.
    pub(crate) fn report_latest(
        &mut self,
        port: u16,
        mut send: impl FnMut(TaskTraffic) -> bool,
    ) -> bool {
        for (task, periods) in self.latest.iter_mut().filter(|(_, it)| !it.is_reported) {
            let mut count = TaskTraffic {
                task: task.clone(),
                port,
                traffic: periods.previous,
                total: periods.earlier,
                examples: periods.examples.clone(),
                has_responded: periods.has_responded,
            };
            count.traffic += periods.current;
            count.total += periods.current;
            if !send(count) {
                return false;
            }
            periods.is_reported = true;
        }
        true
    }

    /// Like [`Self::report_latest`], but passes each request only once.
    pub(crate) fn report_new(
        &mut self,
        port: u16,
        mut send: impl FnMut(PortTraffic) -> bool,
    ) -> bool {
        self.unsent.retain(|task, (traffic, examples)| {
            !send(PortTraffic {
                port,
                task: task.clone(),
                traffic: *traffic,
                examples: examples.clone(),
            })
        });
        self.unsent.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(counts: &mut Counts) -> Vec<(u64, u64)> {
        let mut found = Vec::new();
        counts.report_latest(80, |it| {
            found.push((it.traffic.responses, it.total.responses));
            true
        });
        found
    }

    #[test]
    fn counts_cover_the_last_two_periods_that_had_requests() {
        let mut counts = Counts::default();
        let task = TaskId::new("t");
        for (secs, responses, expected) in [
            (0, 100, (100, 100)),
            (4, 1, (101, 101)),
            (5, 2, (103, 103)),
            (3_600, 18, (121, 121)),
            (3_601, 1, (21, 122)),
        ] {
            let traffic = Traffic {
                responses,
                classified: Some(Outcomes {
                    succeeded: responses,
                    ..Default::default()
                }),
                ..Traffic::default()
            };
            counts.add_classified(
                Some(&task),
                traffic,
                Instant::ZERO + Duration::from_secs(secs),
            );
            assert!(!counts.report_latest(80, |_| false));
            assert_eq!(reported(&mut counts), [expected]);
        }
        assert!(reported(&mut counts).is_empty());
        counts.repeat();
        assert_eq!(reported(&mut counts), [(21, 122)]);
    }

    #[test]
    fn new_requests_are_kept_until_they_are_delivered_even_if_their_task_is_gone() {
        let mut counts = Counts::default();
        let task = TaskId::new("t");
        counts.add(Some(&task), Traffic::of_response(200), Instant::ZERO);
        assert!(!counts.report_new(80, |_| false));
        counts.add(Some(&task), Traffic::of_response(500), Instant::ZERO);
        counts.retain(|_| false);
        let mut found = Vec::new();
        for _ in 0..2 {
            assert!(counts.report_new(80, |it| {
                found.push((it.traffic.responses, it.traffic.errors));
                true
            }));
        }
        assert_eq!(found, [(2, 1)]);
    }
}
