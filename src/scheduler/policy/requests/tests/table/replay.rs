//! Counts a series as the forwarders would, and passes the counts to the watch and to the log of the service.

use super::series::{Case, Request};
use crate::requests::{Incident, RequestLog};
use crate::update::{Evidence, Verdict, has_lost_page};
use aurora_base::clock::Instant;
use aurora_model::{KnownRequests, Outcomes, ProbeResult, RequestEnd, Traffic};
use std::time::Duration;

const WATCH: Duration = Duration::from_secs(10);
/// Seconds between the usage reports of a host.
const REPORT_INTERVAL: i64 = 10;
/// A forwarder keeps 20 to 40 requests of the old version.
const OLD_REQUESTS: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reaction {
    Note,
    Problem,
    Rollback,
}

/// What a forwarder counts at one time.
struct Count {
    at: f64,
    host: usize,
    is_new: bool,
    traffic: Traffic,
}

fn counts(mut requests: Vec<Request>, hosts: usize) -> Vec<Count> {
    requests.sort_by(|a, b| (a.at + a.duration).total_cmp(&(b.at + b.duration)));
    let mut known = vec![KnownRequests::default(); hosts];
    let mut counts = Vec::new();
    for request in &requests {
        let host = request.client.0 as usize % hosts;
        let is_new = request.at >= 0.0;
        let waited = Duration::from_secs_f64(request.duration);
        let is_delayed = waited >= Traffic::DELAY;
        if is_delayed {
            let at = request.at + Traffic::DELAY.as_secs_f64();
            let traffic = Traffic {
                delayed: 1,
                ..Traffic::default()
            };
            counts.push(Count {
                at,
                host,
                is_new,
                traffic,
            });
        }
        let mut traffic = Traffic::default();
        match request.end {
            RequestEnd::Response(status) => traffic = Traffic::of_response(status),
            RequestEnd::Truncated(_) => traffic = Traffic::of_response(200),
            RequestEnd::Closed if is_delayed => traffic.dropped = 1,
            RequestEnd::Closed => traffic.unanswered = 1,
            RequestEnd::GivenUp if waited < Traffic::LONG_POLL_MIN => traffic.abandoned = 1,
            RequestEnd::GivenUp => traffic.expired = 1,
        }
        traffic.durations.record(waited, traffic.responses);
        traffic.classified = Some(known[host].classify(
            request.line.as_bytes(),
            request.client,
            request.end,
            waited,
        ));
        let at = request.at + request.duration;
        counts.push(Count {
            at,
            host,
            is_new,
            traffic,
        });
    }
    counts.sort_by(|a, b| a.at.total_cmp(&b.at));
    counts
}

fn probe(case: &Case, at: f64) -> ProbeResult {
    ProbeResult {
        status: case.home_page(at),
        is_loop: false,
    }
}

/// Returns the second in which the watch rolls back, if it does.
fn watch(case: &Case, counts: &[Count], hosts: usize) -> Option<f64> {
    let mut evidence = Evidence {
        probes_home_page: !case.has("check"),
        old_probe: Some(probe(case, -1.0)),
        new_probe: Some(probe(case, 0.0)),
        ..Evidence::default()
    };
    let (before, after) = counts.split_at(counts.partition_point(|it| it.at < 0.0));
    for count in before.iter().rev().take(OLD_REQUESTS * hosts) {
        evidence.old += count.traffic;
    }
    let mut after = after.iter().filter(|it| it.is_new).peekable();
    for tenths in 1.. {
        let watched = Duration::from_millis(100 * tenths);
        while let Some(count) = after.next_if(|it| it.at <= watched.as_secs_f64()) {
            evidence.new += count.traffic;
        }
        match evidence.verdict(watched) {
            Verdict::Fails => return Some(watched.as_secs_f64()),
            Verdict::Passes if watched >= WATCH => break,
            Verdict::Passes | Verdict::Undecided => {}
        }
    }
    None
}

/// What aurora has done in one series.
#[derive(Default)]
pub(super) struct Replay {
    pub(super) strongest: Option<Reaction>,
    /// The second of the first reaction.
    pub(super) first_at: Option<f64>,
    /// Whether a problem has ended.
    pub(super) has_cleared: bool,
}

impl Replay {
    fn react(&mut self, reaction: Reaction, at: f64) {
        self.strongest = self.strongest.max(Some(reaction));
        self.first_at.get_or_insert(at);
    }
}

/// Even seeds have one host, and odd ones three.
pub(super) fn replay(case: &Case, seed: u64, visits_per_minute: f64) -> Replay {
    let mut replay = Replay::default();
    if !case.has("check") && has_lost_page(probe(case, -1.0), probe(case, 0.0)) {
        replay.react(Reaction::Rollback, 0.0);
        return replay;
    }
    let hosts = if seed.is_multiple_of(2) { 1 } else { 3 };
    let history = (3_600.0 / visits_per_minute).max(900.0);
    let until = if matches!(case.kind, "broken" | "impaired") {
        600.0
    } else {
        2.0 * history
    };
    let counts = counts(case.series(seed, visits_per_minute, -history, until), hosts);
    if case.is_watched()
        && let Some(at) = watch(case, &counts, hosts)
    {
        replay.react(Reaction::Rollback, at);
        return replay;
    }
    let mut log = RequestLog::default();
    let mut unsent = vec![[Outcomes::default(); 2]; hosts];
    let mut counts = counts.iter().peekable();
    let newest = if case.kind == "healthy" { 1 } else { 2 };
    for second in -history as i64..until as i64 {
        while let Some(count) = counts.next_if(|it| it.at <= second as f64) {
            unsent[count.host][usize::from(count.is_new)] += count.traffic.outcomes();
        }
        let Some(report) = unsent.get_mut(second.rem_euclid(REPORT_INTERVAL) as usize) else {
            continue;
        };
        let now = Instant::ZERO + Duration::from_secs_f64(second as f64 + history + 1.0);
        let current = if second < 0 { 1 } else { newest };
        for (version, outcomes) in [1, newest].into_iter().zip(std::mem::take(report)) {
            log.record(now, version, outcomes, current);
        }
        let is_current = |it: &Incident| second >= 0 && it.version == newest;
        if log.failing().is_some_and(is_current) {
            replay.react(Reaction::Problem, second as f64);
        } else {
            replay.has_cleared |= replay.strongest == Some(Reaction::Problem);
        }
        if log.rejecting().is_some_and(is_current) {
            replay.react(Reaction::Note, second as f64);
        }
    }
    replay
}
