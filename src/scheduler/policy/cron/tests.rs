//! Tests of schedule syntax, daylight saving time and due instants.

use super::*;
use aurora_model::MISSED_COUNT_MAX;
use std::time::Duration;

fn at(text: &str) -> Timestamp {
    let moment: jiff::Timestamp = text.parse().unwrap();
    Timestamp(moment.as_millisecond())
}

fn shown(at: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(at.0).unwrap().to_string()
}

fn schedule(text: &str) -> Schedule {
    Schedule::parse(text).unwrap()
}

/// The instants after `from` and up to `to`, in UTC.
fn instants(text: &str, zone: &str, from: &str, to: &str) -> Vec<String> {
    let (schedule, zone) = (schedule(text), Zone::named(zone).unwrap());
    let next = |from: &Timestamp| schedule.next_after(&zone, *from);
    std::iter::successors(next(&at(from)), next)
        .take_while(|instant| *instant <= at(to))
        .map(shown)
        .collect()
}

#[test]
fn schedules_display_in_canonical_form() {
    for (text, normal) in [
        ("* * * * *", "* * * * *"),
        ("*/15 * * * *", "0,15,30,45 * * * *"),
        ("0-59 0-23 1-31 1-12 0-6", "* * * * *"),
        ("5,1,2,3,30 4 * * *", "1-3,5,30 4 * * *"),
        ("0 9-17/4 * * MON-FRI", "0 9,13,17 * * 1-5"),
        ("0 0 1 jan,JUL *", "0 0 1 1,7 *"),
        ("0  0\t1 * *", "0 0 1 * *"),
        ("0,,30, 1 * * *", "0,30 1 * * *"),
        ("*/100 * * * sun", "0 * * * 0"),
        ("@weekly", "0 0 * * 0"),
        ("0-58/2 * * * *", &format!("{} * * * *", even())),
    ] {
        assert_eq!(schedule(text).canonical().unwrap(), normal, "{text}");
        assert_eq!(schedule(normal), schedule(text), "{text}");
    }
    for text in ["0 0 1 * 1", "0 0 */2 * 1", "0 0 1-31 * 7"] {
        assert_eq!(schedule(text).canonical(), None, "{text}");
    }
}

fn even() -> String {
    let numbers: Vec<String> = (0..30).map(|n| (2 * n).to_string()).collect();
    numbers.join(",")
}

#[test]
fn invalid_schedules_are_rejected() {
    for text in [
        "",
        "* * * *",
        "* * * * * *",
        "@reboot",
        "@",
        "60 * * * *",
        "* 24 * * *",
        "* * 0 * *",
        "* * 32 * *",
        "* * * 0 *",
        "* * * 13 *",
        "* * * * 8",
        "5-1 * * * *",
        "*/0 * * * *",
        "0-10/0 * * * *",
        "5/10 * * * *",
        "? * * * *",
        "0 0 L * *",
        "0 0 1W * *",
        "* * * * 1#2",
        "a * * * *",
        "-1 * * * *",
        "1- * * * *",
        "+1 * * * *",
        "* * * * MONDAY",
        "1-2-3 * * * *",
        ", * * * *",
        "0 0 30 FEB *",
        "0 0 31 4,6,9,11 *",
        "99999999999999999999 * * * *",
        "* * * MON *",
        "* * * * JAN",
        "*/ * * * *",
        "/5 * * * *",
        "０ * * * *",
    ] {
        let error = Schedule::parse(text).unwrap_err();
        assert_eq!(error.to_string(), format!("Invalid cron schedule: {text}"));
    }
    assert!(Schedule::parse(&format!("{} * * * *", "1,".repeat(3_000))).is_err());
}

#[test]
fn errors_explain_invalid_crontab_lines() {
    for (text, part) in [
        ("@weekly /usr/bin/x", "write only @weekly"),
        ("@reboot", "write a Service"),
        ("@every 5m", "the aliases are @hourly, @daily"),
        ("0~30 * * * *", "minute: 0~30 asks for a random value"),
        ("0 3 * *", "day of month, month and day of week), found 4"),
        ("0 0 3 * * ?", "found 6;"),
        (
            "0 3 * * * /usr/bin/backup -v",
            "no seconds, year or command",
        ),
        ("61 * * * *", "minute: 61 is neither * nor within 0-59"),
        ("0 0 L * *", "day of month: L is neither * nor within 1-31"),
        (
            "0 0 1 FOO *",
            "month: FOO is neither * nor within 1-12 or JAN-DEC",
        ),
        (
            "0 9 * * 8",
            "day of week: 8 is neither * nor within 0-7 or SUN-SAT",
        ),
        (
            "0 22-2 * * *",
            "hour: 22-2 is a descending range; use 22-23,0-2",
        ),
        (
            "5/10 * * * *",
            "minute: 5/10 has a step but no range; use the range 5-59",
        ),
        ("*/0 * * * *", "the step of */0 must be a positive integer"),
        ("0 0 31 2 *", "no such day"),
    ] {
        let message = Schedule::parse(text).unwrap_err().explained();
        let begin = format!("Invalid cron schedule: {text} (");
        assert!(
            message.starts_with(&begin) && message.contains(part),
            "{message}"
        );
    }
}

#[test]
fn crontab_schedules_equal_their_upstream_form_but_need_a_higher_level() {
    for (text, upstream) in [
        ("47 6\t* * 7", "47 6 * * 0"),
        ("0 0 * * 5-7", "0 0 * * 0,5,6"),
        ("0 0 * * 1-7/2", "0 0 * * 0,1,3,5"),
        ("0 0 * * 0-7", "0 0 * * *"),
        ("0 0 * * sat-Sun", "0 0 * * 0,6"),
        ("05 003 01 01 *\n", "05 03 01 01 *"),
        ("30 4 1-31 * FRI ", "30 4 * * FRI"),
        (" \t0   0 * * *", "0 0 * * *"),
        ("0-10/10 * * * *", "0,10 * * * *"),
        ("5-55/90 * * * *", "5 * * * *"),
        ("@hourly", "*/90 * * * *"),
        ("@daily", "0 0 * * *"),
        ("@midnight", "0 0 * * *"),
        ("@weekly", "0 0 * * SUN-SUN"),
        ("@monthly", "0 0 1 * *"),
        ("@yearly", "0 0 1 1 *"),
        ("@annually ", "0 0 1 1 *"),
    ] {
        assert_eq!(schedule(text), schedule(upstream), "{text}");
        assert_eq!(
            [text, upstream].map(Schedule::required_level),
            [10, 1],
            "{text}"
        );
    }
}

#[test]
fn day_fields_combine_as_in_cron_unless_upstream_accepts_them() {
    // February 1, 2027 is a Monday.
    let every_day = Vec::from_iter(1..=14);
    for (days, level, expected) in [
        ("2,10 * 5", 10, &[2, 5, 10, 12][..]),
        ("30 2 7", 10, &[7, 14]),
        ("1-31/2 * MON", 10, &[1, 3, 5, 7, 8, 9, 11, 13]),
        ("*/2 * MON", 10, &[1]),
        ("1-7 * */7", 10, &[7]),
        ("3 * 1-7", 10, &every_day),
        ("1-31 * MON", 1, &[1, 8]),
        ("3 * 0-6", 1, &[3]),
    ] {
        let text = format!("0 12 {days}");
        let found = instants(&text, "GMT", "2027-02-01T00:00:00Z", "2027-02-15T00:00:00Z");
        let expected = expected
            .iter()
            .map(|day| format!("2027-02-{day:02}T12:00:00Z"));
        assert_eq!(found, Vec::from_iter(expected), "{text}");
        assert_eq!(Schedule::required_level(&text), level, "{text}");
    }
    let (from, to) = ("2088-03-01T00:00:00Z", "2130-01-01T00:00:00Z");
    let leap_sundays = instants("0 0 29 2 */7", "GMT", from, to);
    assert_eq!(leap_sundays, ["2128-02-29T00:00:00Z"]);
}

#[test]
fn day_and_month_fields_handle_leap_years() {
    let all = instants(
        "0 12 29 2 *",
        "GMT",
        "2096-01-01T00:00:00Z",
        "2108-01-01T00:00:00Z",
    );
    assert_eq!(all, ["2096-02-29T12:00:00Z", "2104-02-29T12:00:00Z"]);
    let all = instants(
        "30 23 31 * *",
        "GMT",
        "2026-03-31T23:30:00Z",
        "2026-08-31T23:29:59Z",
    );
    assert_eq!(all, ["2026-05-31T23:30:00Z", "2026-07-31T23:30:00Z"]);
    let all = instants(
        "0 0 * * 0",
        "GMT",
        "2026-11-21T00:00:00Z",
        "2026-11-30T00:00:00Z",
    );
    assert_eq!(all, ["2026-11-22T00:00:00Z", "2026-11-29T00:00:00Z"]);
}

#[test]
fn skipped_fixed_hour_is_delayed_by_the_gap() {
    let (from, to) = ("2026-03-29T00:00:00Z", "2026-03-29T03:00:00Z");
    let berlin = |text| instants(text, "Europe/Berlin", from, to);
    // 02:00 to 03:00 does not exist; 01:30Z is 03:30 in the new offset.
    assert_eq!(berlin("30 2 * * *"), ["2026-03-29T01:30:00Z"]);
    assert_eq!(berlin("0 2,3 * * *"), ["2026-03-29T01:00:00Z"]);
    let both = [
        "2026-03-29T01:00:00Z",
        "2026-03-29T01:30:00Z",
        "2026-03-29T02:00:00Z",
    ];
    assert_eq!(berlin("30 2 * * *").len() + berlin("0 3,4 * * *").len(), 3);
    assert_eq!(berlin("0,30 2,4 * * *")[..3], both);
    // A 30-minute transition in the southern hemisphere.
    let (from, to) = ("2026-10-03T15:00:00Z", "2026-10-03T16:30:00Z");
    let howe = |text| instants(text, "Australia/Lord_Howe", from, to);
    assert_eq!(howe("10 2 * * *"), ["2026-10-03T15:40:00Z"]);
    // A whole day: Samoa skipped December 30, 2011.
    let (from, to) = ("2011-12-30T00:00:00Z", "2011-12-31T12:00:00Z");
    let samoa = |text| instants(text, "Pacific/Apia", from, to);
    assert_eq!(samoa("0 12 30 12 *"), ["2011-12-30T22:00:00Z"]);
}

#[test]
fn repeated_fixed_hour_runs_once() {
    let (from, to) = ("2026-10-24T23:00:00Z", "2026-10-25T03:00:00Z");
    let berlin = |text| instants(text, "Europe/Berlin", from, to);
    assert_eq!(berlin("30 2 * * *"), ["2026-10-25T00:30:00Z"]);
    assert_eq!(berlin("0 3 * * *"), ["2026-10-25T02:00:00Z"]);
}

#[test]
fn wildcard_hour_follows_local_time() {
    let berlin = |from, to| instants("20 * * * *", "Europe/Berlin", from, to);
    let spring = berlin("2026-03-28T23:30:00Z", "2026-03-29T02:30:00Z");
    assert_eq!(
        spring,
        [
            "2026-03-29T00:20:00Z",
            "2026-03-29T01:20:00Z",
            "2026-03-29T02:20:00Z"
        ]
    );
    let autumn = berlin("2026-10-24T23:30:00Z", "2026-10-25T02:30:00Z");
    assert_eq!(
        autumn,
        [
            "2026-10-25T00:20:00Z",
            "2026-10-25T01:20:00Z",
            "2026-10-25T02:20:00Z"
        ]
    );
}

#[test]
fn only_valid_zone_names_are_accepted() {
    for (name, known) in [
        ("GMT", "GMT"),
        ("UTC", "UTC"),
        ("europe/berlin", "Europe/Berlin"),
        ("GMT+2", "GMT+2"),
        ("GMT-03:30", "GMT-03:30"),
        ("EST", "EST"),
    ] {
        assert_eq!(Zone::named(name).unwrap().name(), known);
    }
    for name in [
        "",
        "PDST",
        "Mars/Olympus",
        "GMT+24",
        "GMT+1:60",
        "GMT++1",
        "GMT+123",
        "../GMT",
    ] {
        let error = Zone::named(name).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("'{name}' is not a known time zone")),
            "{error}"
        );
    }
    let all = instants(
        "0 0 * * *",
        "GMT-03:30",
        "2026-01-01T00:00:00Z",
        "2026-01-02T00:00:00Z",
    );
    assert_eq!(all, ["2026-01-01T03:30:00Z"]);
}

/// Classifies the due instants of a schedule in GMT, with a catch-up window in minutes.
fn due_in_gmt(text: &str, cursor: &str, now: &str, minutes: u64) -> Due {
    let window = Duration::from_secs(60 * minutes);
    let gmt = Zone::named("GMT").unwrap();
    due(&schedule(text), &gmt, at(cursor), at(now), window)
}

fn missed(first: &str, last: &str, count: u32) -> Option<Missed> {
    let (first, last) = (at(first), at(last));
    Some(Missed { first, last, count })
}

#[test]
fn only_latest_instant_runs_within_catch_up_window() {
    let midnight = "2026-01-01T00:00:00Z";
    // On time, even without a window.
    let one = due_in_gmt("* * * * *", midnight, "2026-01-01T00:01:02Z", 0);
    let run = Some(at("2026-01-01T00:01:00Z"));
    assert_eq!(one, Due { run, missed: None });
    // Nothing is due early, or again after the clock was set back.
    for now in ["2026-01-01T00:00:59.999Z", "2025-01-01T00:00:00Z"] {
        assert_eq!(due_in_gmt("* * * * *", midnight, now, 15), Due::default());
    }
    let three = "2026-01-01T03:00:00Z";
    let young = due_in_gmt("0 3 * * *", midnight, "2026-01-01T03:15:00Z", 15);
    let run = Some(at(three));
    assert_eq!(young, Due { run, missed: None });
    let old = due_in_gmt("0 3 * * *", midnight, "2026-01-01T03:15:01Z", 15);
    let missed = missed(three, three, 1);
    assert_eq!(old, Due { run: None, missed });
}

#[test]
fn one_run_covers_all_missed_instants() {
    let midnight = "2026-01-01T00:00:00Z";
    let three = due_in_gmt("*/5 * * * *", midnight, "2026-01-01T00:16:00Z", 15);
    let expected = Due {
        run: Some(at("2026-01-01T00:15:00Z")),
        missed: missed("2026-01-01T00:05:00Z", "2026-01-01T00:10:00Z", 2),
    };
    assert_eq!(three, expected);
    // After years of downtime the count is capped, and `last` is the latest due instant.
    let long = due_in_gmt(
        "* * * * *",
        "2020-01-01T00:00:00Z",
        "2026-01-01T00:00:30Z",
        1,
    );
    let expected = Due {
        run: Some(at(midnight)),
        missed: missed("2020-01-01T00:01:00Z", midnight, MISSED_COUNT_MAX),
    };
    assert_eq!(long, expected);
}

#[test]
fn collision_policy_determines_verdict() {
    use aurora_model::CronCollisionPolicy as Policy;
    let all = [Policy::KillExisting, Policy::CancelNew, Policy::RunOverlap];
    for policy in all {
        assert_eq!(collide(policy, false, false), Verdict::Start);
        for active in [false, true] {
            assert_eq!(collide(policy, true, active), Verdict::Overtake);
        }
    }
    let verdicts = all.map(|policy| collide(policy, false, true));
    assert_eq!(
        verdicts,
        [Verdict::KillFirst, Verdict::Cancel, Verdict::RejectOverlap]
    );
}

#[test]
fn zones_with_permanent_rule_changes_are_handled() {
    // The offset changed from -6 to -7 at the end of 2022-11-29, so 23:59 occurred twice.
    let all = instants(
        "59 23 * * *",
        "America/Ciudad_Juarez",
        "2022-11-30T00:00:00Z",
        "2022-12-01T12:00:00Z",
    );
    assert_eq!(all, ["2022-11-30T05:59:00Z", "2022-12-01T06:59:00Z"]);
}
