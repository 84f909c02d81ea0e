mod table;

use super::*;
use aurora_base::clock::Instant;
use aurora_model::{ClientHash, KnownRequests, RequestEnd, Traffic};
use std::time::Duration;

/// Parses the results of a request that has succeeded before, such as `200x3 500 hangs`.
pub(crate) fn traffic(text: &str) -> Traffic {
    let mut known = KnownRequests::default();
    let (regular, other) = (ClientHash(0), ClientHash(1));
    for (client, status) in [(regular, 200), (regular, 404), (other, 500)] {
        known.classify(
            b"GET /page",
            client,
            RequestEnd::Response(status),
            Duration::ZERO,
        );
    }
    let mut all = Traffic::default();
    for word in text.split_whitespace() {
        let (result, count) = word.split_once('x').unwrap_or((word, "1"));
        let mut one = Traffic {
            delayed: matches!(result, "hangs" | "abandoned").into(),
            abandoned: (result == "abandoned").into(),
            ..Traffic::default()
        };
        let end = match result {
            "hangs" => None,
            "abandoned" => Some(RequestEnd::GivenUp),
            "closed" | "repeated" | "unknown" => Some(RequestEnd::Closed),
            "truncated" => Some(RequestEnd::Truncated(200)),
            status => {
                one = Traffic::of_response(status.parse().unwrap());
                Some(RequestEnd::Response(status.parse().unwrap()))
            }
        };
        let request = if result == "unknown" {
            "GET /new"
        } else {
            "GET /page"
        };
        let client = if result == "repeated" { other } else { regular };
        one.classified = end.map(|end| {
            known
                .clone()
                .classify(request.as_bytes(), client, end, Duration::ZERO)
        });
        (0..count.parse().unwrap()).for_each(|_| all += one);
    }
    all
}

/// A service whose host reports every ten seconds.
struct Service {
    log: RequestLog,
    secs: u64,
    version: u32,
}

impl Service {
    fn new() -> Self {
        Self {
            log: RequestLog::default(),
            secs: 0,
            version: 1,
        }
    }

    /// Repeats the reports, which `|` separates, for `secs`. Returns the seconds after which the state first changed.
    fn serve(&mut self, reports: &str, secs: u64) -> Option<u64> {
        let was_failing = self.log.failing().is_some();
        let mut changed = None;
        for (report, elapsed) in reports.split('|').cycle().zip((10..=secs).step_by(10)) {
            self.secs += 10;
            let now = Instant::ZERO + Duration::from_secs(self.secs);
            self.log
                .record(now, self.version, traffic(report).outcomes(), self.version);
            if self.log.failing().is_some() == was_failing {
                assert_eq!(changed, None, "{reports} flaps after {elapsed} s");
            } else {
                changed.get_or_insert(elapsed);
            }
        }
        changed
    }
}

#[test]
fn problem_lasts_until_requests_succeed() {
    for (usual, broken) in [
        ("200x5", "500x5"),
        ("200x5", "abandonedx2"),
        ("200x100", "500x20 200x80"),
        ("500x20 200x80", "closedx100"),
    ] {
        let mut service = Service::new();
        assert_eq!(service.serve(usual, 600), None, "{usual}");
        let found = service.serve(broken, 3_600);
        assert!(
            found.is_some_and(|it| (40..=90).contains(&it)),
            "{broken}: {found:?}"
        );
        assert_eq!(service.serve("", 86_400), None, "{broken}");
        let ended = service.serve(usual, 3_600);
        assert!(ended.is_some_and(|it| it <= 50), "{broken}: {ended:?}");
        assert!(
            service.serve(broken, 90).is_some(),
            "{broken} has become usual"
        );
    }
}

#[test]
fn new_log_knows_that_a_service_works_only_from_its_requests() {
    for (reports, expected) in [
        ("", false),
        ("500x3 200x7", false),
        ("hangs", false),
        ("200", false),
        ("200x9", true),
    ] {
        let mut service = Service::new();
        service.serve(reports, 30);
        assert_eq!(service.log.is_working(1), expected, "{reports}");
    }
}

#[test]
fn deploy_is_named_only_if_the_failures_began_with_it() {
    for (old, working_secs, expected) in [
        ("200", 0, Some(2)),
        ("200", 120, Some(2)),
        ("200", 180, None),
        ("", 0, None),
        ("200|200|200|200|200|200|200|200|500|500", 0, None),
    ] {
        let mut service = Service::new();
        service.serve(old, 100);
        service.version = 2;
        service.serve("200", working_secs);
        service.serve("500x5", 100).unwrap();
        let failing = service.log.failing().unwrap();
        assert_eq!(failing.first_version, expected, "{old}, {working_secs}");
    }
}

#[test]
fn problem_moves_to_a_version_that_has_not_helped() {
    let mut service = Service::new();
    service.serve("200x100", 100);
    service.version = 2;
    service.serve("500x100", 100).unwrap();
    service.version = 3;
    assert_eq!(service.serve("500", 20), None);
    assert_eq!(service.log.failing().unwrap().version, 2);
    assert_eq!(service.serve("500", 80), None);
    let failing = service.log.failing().unwrap();
    assert_eq!(
        (
            failing.version,
            failing.first_version,
            failing.tally().failures
        ),
        (3, Some(2), 10)
    );
    service.version = 4;
    assert_eq!(service.serve("200x30", 100), Some(10));
}

#[test]
fn failures_are_evidence_against_a_version_only_if_they_are_new() {
    for (old, old_secs, new, may_predate) in [
        ("200x20", 60, "500x20", false),
        ("500x20", 10, "500x20", true),
        ("500x20", 120, "500x20", true),
        ("200x20", 60, "503x20", true),
        ("200x8 500x12", 120, "500x20", true),
        ("200x15 500x5", 120, "500x20", false),
        ("200x20", 60, "500x15 503x5", false),
    ] {
        let mut service = Service::new();
        service.serve(old, old_secs);
        service.version += 1;
        service.serve(new, 120);
        let failing = service.log.failing().unwrap();
        assert_eq!(failing.version, service.version);
        assert_eq!(failing.may_predate_version(), may_predate, "{old}, {new}");
    }
}

#[test]
fn rejections_are_no_problem_and_become_usual_with_the_next_version() {
    let mut service = Service::new();
    service.serve("200x20", 300);
    assert_eq!(service.serve("200x10 401x10", 300), None);
    assert!(service.log.rejecting().is_some());
    service.version += 1;
    service.serve("200x10 401x10", 300);
    assert_eq!(service.log.rejecting(), None);
}

#[test]
fn later_version_that_rejects_far_more_is_noted_again() {
    let mut service = Service::new();
    service.serve("200x20", 300);
    service.serve("200x16 401x4", 300);
    assert_eq!(service.log.rejecting().unwrap().version, 1);
    service.version += 1;
    service.serve("401x20", 300);
    assert_eq!(service.log.rejecting().unwrap().version, 2);
}

#[test]
fn problem_outlasts_the_memory_of_a_host() {
    let mut service = Service::new();
    service.serve("200x30", 300);
    service.serve("500x10 200x20", 300).unwrap();
    assert_eq!(service.serve("unknownx10 200x20", 3_600), None);

    let mut new_leader = Service::new();
    assert_eq!(new_leader.serve("unknownx3 200x27", 3_600), None);
    assert!(!new_leader.log.is_working(1));
}

#[test]
fn deploy_is_named_without_a_request_to_the_version_before() {
    let mut service = Service::new();
    service.log.note_deploy();
    service.serve("500x5", 100).unwrap();
    assert_eq!(service.log.failing().unwrap().first_version, Some(1));
}
